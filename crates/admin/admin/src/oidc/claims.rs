//! Maps an issuer's verified claims to a user or a program, with its teams, role and priority.

use super::vendors;
use gateway_config::{Issuer, KUBERNETES};
use serde_json::Value;
use store::identity::{FederatedIdentity, map_group, team_for_group};
use store::model_patterns::ModelPatterns;
use store::role::Role;

/// The Kubernetes claim that contains a pod's namespace. Source: kubernetes.io, "Managing Service Accounts", 2026-12.
const NAMESPACE: &str = "kubernetes.io.namespace";

/// The roles from the least to the most privileged.
pub(super) const ROLE_ORDER: [Role; 6] =
    [Role::GatewayUser, Role::Finance, Role::Auditor, Role::TeamLead, Role::GatewayAdmin, Role::RootAdmin];

/// Maps a token's verified claims to the identity of a user or service, or returns the reason why the claims are
/// rejected.
pub(super) fn to_identity(issuer: &str, config: &Issuer, claims: &Value) -> Result<FederatedIdentity, &'static str> {
    let text = |path: &str| claim_strings(claims, path).into_iter().next();
    let sub = claims["sub"].as_str().filter(|sub| !sub.is_empty()).ok_or("the token has no `sub` claim")?;
    check_required(config, claims)?;
    if vendors::has_groups_overage(config, claims) {
        return Err(vendors::GROUPS_OVERAGE);
    }
    let okta_user = vendors::okta_user_id(claims);
    let subject = match config.subject.as_str() {
        "sub" => okta_user.unwrap_or(sub).to_owned(),
        claim => text(claim).ok_or("the token lacks the claim that the issuer's `subject` setting specifies")?,
    };
    // The `sub` of an Okta access token is the user's login, which is usually the email address.
    let claimed_email = text(&config.email).or_else(|| okta_user.filter(|_| sub.contains('@')).map(|_| sub.to_owned()));
    let verification = claimed_email.as_deref().and_then(|email| email_verification(config, claims, email));
    let email = claimed_email.as_deref().filter(|_| verification != Some(false)).map(str::to_lowercase);
    let name = text(&config.name).or_else(|| email.clone()).unwrap_or_else(|| sub.to_owned());
    let is_kubernetes = config.issuer == KUBERNETES || claims.get("kubernetes.io").is_some();
    let team_claim = if is_kubernetes && config.team.is_empty() { NAMESPACE } else { &config.team };
    vendors::check_github_owner(config, claims)?;
    let groups = claim_strings(claims, team_claim);
    let with_team = |group: &String| Some((group.clone(), team_for_group(&config.teams, group)?.to_owned()));
    let role_groups = claim_strings(claims, &config.role);
    let roles = role_groups.iter().filter_map(|name| map_group(&config.roles, name)).map(Issuer::split_role);
    let iss =
        if vendors::is_google(config) { &config.issuer } else { claims["iss"].as_str().unwrap_or(&config.issuer) };
    Ok(FederatedIdentity {
        issuer: issuer.to_owned(),
        id: format!("{iss} {subject}"),
        former_id: (subject != sub).then(|| format!("{iss} {sub}")),
        issued_at_s: claims["iat"].as_f64().filter(|at| *at >= 0.0).map(|at| at as u64),
        is_interactive: false,
        name: name.strip_prefix("system:serviceaccount:").unwrap_or(&name).trim().chars().take(64).collect(),
        is_email_verified: verification.unwrap_or(config.trust_email),
        is_other_issuers_domain: false,
        has_domains: !config.domains.is_empty(),
        may_be_new: email.as_deref().is_some_and(|email| has_domain(config, email)),
        email,
        is_person: claimed_email.is_some() || okta_user.is_some(),
        names_teams: !team_claim.is_empty(),
        user_profile: config.user_profile.clone(),
        team_profile: config.team_profile.clone(),
        has_groups: !groups.is_empty(),
        groups: groups.iter().filter_map(with_team).collect(),
        lead_teams: roles.clone().filter_map(|(_, team)| team.map(str::to_owned)).collect(),
        new_teams: config.new_teams,
        role: (!config.role.is_empty()).then(|| highest_role(roles.filter_map(|(role, _)| Role::parse(role))).as_str()),
        priority: text(&config.priority).and_then(|level| level.parse().ok()).filter(|level| *level <= 9),
    })
}

/// Returns whether the domain of `email` is listed in the issuer's `domains` setting.
pub(super) fn has_domain(config: &Issuer, email: &str) -> bool {
    let domain = email.rsplit_once('@').map(|(_, domain)| domain);
    domain.is_some_and(|domain| config.domains.iter().any(|known| known.eq_ignore_ascii_case(domain)))
}

fn check_required(config: &Issuer, claims: &Value) -> Result<(), &'static str> {
    for (claim, allowed) in &config.required_claims {
        let allowed = ModelPatterns::new(allowed.patterns());
        if !claim_strings(claims, claim).iter().any(|value| allowed.allows(value)) {
            return Err("the token's claims do not match the issuer's `required_claims`");
        }
    }
    Ok(())
}

/// Returns whether the issuer has verified that `email` belongs to the user, or `None` if the claims do not specify it.
///
/// `email_verified` (OpenID Connect Core 1.0, 5.1) and Entra ID's `xms_edov` describe only the standard `email` claim.
fn email_verification(config: &Issuer, claims: &Value, email: &str) -> Option<bool> {
    let flags = ["email_verified", "xms_edov"].map(|name| &claims[name]).into_iter().filter(|flag| !flag.is_null());
    let is_true = |flag: &Value| *flag == true || flag.as_str().is_some_and(|text| text.eq_ignore_ascii_case("true"));
    let is_verified = flags.map(is_true).reduce(|one, other| one && other)?;
    if !is_verified || vendors::is_unmanaged_google_account(config, claims, email) {
        return Some(false);
    }
    claims["email"].as_str().is_some_and(|standard| standard.trim().eq_ignore_ascii_case(email)).then_some(true)
}

/// Returns the most privileged role in `roles`, or `GatewayUser` if there are none.
fn highest_role(roles: impl Iterator<Item = Role>) -> Role {
    let rank = |role: &Role| ROLE_ORDER.iter().position(|other| other == role);
    roles.max_by_key(rank).unwrap_or(Role::GatewayUser)
}

/// Returns the claim at `path` as a list of strings. A dot in `path` either separates nested objects or is part of a
/// key, and both readings are tried.
fn claim_strings(claims: &Value, path: &str) -> Vec<String> {
    fn lookup_path<'a>(value: &'a Value, path: &str) -> Option<&'a Value> {
        let table = value.as_object()?;
        if let Some(found) = table.get(path) {
            return Some(found);
        }
        let mut cuts = path.match_indices('.');
        cuts.find_map(|(cut, _)| lookup_path(table.get(&path[..cut])?, &path[cut + 1..]))
    }
    let written = |value: &Value| match value {
        Value::String(text) => Some(text.trim().to_owned()).filter(|text| !text.is_empty()),
        Value::Number(number) => Some(number.to_string()),
        Value::Bool(flag) => Some(flag.to_string()),
        _ => None,
    };
    match lookup_path(claims, path) {
        Some(Value::Array(all)) => all.iter().filter_map(written).collect(),
        Some(one) => written(one).into_iter().collect(),
        None => Vec::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn claims_map_to_a_user_with_teams_and_a_role() {
        let config = Issuer {
            team: "realm.groups".into(),
            teams: [("ml-engineers".to_owned(), "research".to_owned())].into(),
            role: "realm.groups".into(),
            roles: [("llm-admins", "gateway_admin"), ("ml-engineers", "team_lead")]
                .map(|(a, b)| (a.into(), b.into()))
                .into(),
            domains: vec!["example.com".into()],
            ..Issuer::default()
        };
        let claims = json!({
            "iss": "https://login", "sub": "17", "email": "Ann@Example.com", "name": " Ann Lee ",
            "realm": { "groups": ["ml-engineers", "llm-admins", "ops"] },
        });
        let ann = to_identity("company", &config, &claims).unwrap();
        assert_eq!((ann.id.as_str(), ann.name.as_str()), ("https://login 17", "Ann Lee"));
        assert_eq!((ann.email.as_deref(), ann.may_be_new), (Some("ann@example.com"), true));
        assert_eq!(
            (ann.groups, ann.role),
            ([("ml-engineers".into(), "research".into())].into(), Some("gateway_admin"))
        );
        let unseen = json!({ "sub": "17", "email": "ann@example.com", "email_verified": false });
        let unseen = to_identity("company", &config, &unseen).unwrap();
        assert_eq!((unseen.email, unseen.may_be_new, unseen.role), (None, false, Some("gateway_user")));
        assert_eq!(to_identity("company", &config, &json!({ "email": "a@b.c" })), Err("the token has no `sub` claim"));
    }

    #[test]
    fn an_email_address_is_verified_only_if_the_issuer_says_so_or_is_trusted() {
        let verified = |config: &Issuer, mut claims: Value| {
            claims["sub"] = "17".into();
            claims["email"] = "ann@example.com".into();
            let ann = to_identity("company", config, &claims).unwrap();
            ann.email.map(|_| ann.is_email_verified)
        };
        let plain = Issuer::default();
        let trusted = Issuer { trust_email: true, ..Issuer::default() };
        let custom = Issuer { email: "upn".into(), ..Issuer::default() };
        let google = Issuer { issuer: "https://accounts.google.com".into(), ..Issuer::default() };
        for (config, claims, expected) in [
            (&plain, json!({ "email_verified": true }), Some(true)),
            (&plain, json!({ "email_verified": "true" }), Some(true)),
            (&plain, json!({ "xms_edov": true }), Some(true)),
            (&plain, json!({}), Some(false)),
            (&plain, json!({ "email_verified": null }), Some(false)),
            (&plain, json!({ "email_verified": 0 }), None),
            (&plain, json!({ "email_verified": "False" }), None),
            (&plain, json!({ "email_verified": true, "xms_edov": false }), None),
            (&trusted, json!({}), Some(true)),
            (&trusted, json!({ "xms_edov": false }), None),
            (&custom, json!({ "email_verified": true, "upn": "olga@example.com" }), Some(false)),
            (&google, json!({ "email_verified": true, "hd": "example.com" }), Some(true)),
            (&google, json!({ "email_verified": true }), None),
        ] {
            assert_eq!(verified(config, claims.clone()), expected, "{claims}");
        }
    }

    #[test]
    fn githubs_shared_issuer_must_be_bound_to_an_organization() {
        let github = Issuer { issuer: "https://token.actions.githubusercontent.com".into(), ..Issuer::default() };
        let claims =
            json!({ "sub": "repo:other/app:environment:ci", "repository_owner": "other", "environment": "ci" });
        let by_environment = Issuer { team: "environment".into(), ..github.clone() };
        assert!(to_identity("github", &by_environment, &claims).unwrap_err().contains("required_claims"));
        let by_owner = Issuer { team: "repository_owner".into(), ..github };
        assert!(to_identity("github", &by_owner, &claims).unwrap_err().contains("required_claims"));
        let mapped = Issuer { teams: [("ours".to_owned(), "ci".to_owned())].into(), ..by_owner };
        assert!(to_identity("github", &mapped, &claims).unwrap().groups.is_empty());
    }

    #[test]
    fn a_pod_belongs_to_its_namespace() {
        let config = Issuer { issuer: KUBERNETES.into(), ..Issuer::default() };
        let claims = json!({
            "iss": "https://kubernetes.default.svc.cluster.local", "sub": "system:serviceaccount:shop:checkout",
            "kubernetes.io": { "namespace": "shop", "serviceaccount": { "name": "checkout" } },
        });
        let pod = to_identity("cluster", &config, &claims).unwrap();
        assert_eq!((pod.name.as_str(), pod.email, pod.groups["shop"].as_str()), ("shop:checkout", None, "shop"));
    }
}
