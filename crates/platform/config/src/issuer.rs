//! The `[issuers.NAME]` sections: trusted token issuers, and the mapping of their claims to users, teams and roles.

use super::{Problem, Secret};
use reqwest::Url;
use reqwest::header::HeaderMap;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::net::IpAddr;

/// The special value of the `issuer` setting that selects the Kubernetes cluster in which the nodes run as the token
/// issuer.
pub const KUBERNETES: &str = "kubernetes";

/// The roles that an issuer can assign.
pub const ROLES: [&str; 6] = ["gateway_user", "gateway_admin", "root_admin", "team_lead", "auditor", "finance"];

/// The settings of one token issuer, such as a company's identity provider or a Kubernetes cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Issuer {
    /// The issuer URL, as it appears in the `iss` claim. The special value `kubernetes` selects the Kubernetes cluster
    /// in which the node runs.
    pub issuer: String,
    /// The accepted values of the `aud` claim. A token with one of these audiences can be used instead of an API key.
    pub audiences: Vec<String>,
    /// The gateway's client ID at the issuer, which is used for user sign-in.
    pub client_id: String,
    /// The client secret, if the client has one.
    pub client_secret: Secret,
    /// The token with which the issuer's directory calls the SCIM endpoints. SCIM is off if it is empty.
    pub scim_token: Secret,
    /// The scopes that are requested when a user signs in.
    pub scopes: Vec<String>,
    /// The console's URL as seen by browsers, for deployments in which it cannot be derived from the request.
    pub address: String,
    /// Claims that every token and sign-in must have, each with its allowed values.
    pub required_claims: BTreeMap<String, ClaimValues>,
    /// The name of the token claim that contains the permanent ID of a user or a service, e.g. `sub`.
    pub subject: String,
    /// Whether an email address counts as verified when the token does not mark it as verified.
    pub trust_email: bool,
    /// The claim that contains the user's email address.
    pub email: String,
    /// The name of the token claim that contains the user's display name.
    pub name: String,
    /// The name of the token claim that contains the user's team or teams. Dots in the name select nested fields.
    pub team: String,
    /// The mapping from the issuer's team names to this gateway's team names. If it has entries, other names give no
    /// team.
    pub teams: BTreeMap<String, String>,
    /// Whether unknown teams are created automatically.
    pub new_teams: bool,
    /// The name of the token claim that contains the user's role or groups.
    pub role: String,
    /// The mapping from values of the role claim to this gateway's roles. A lead's role can specify its team, as in
    /// `team_lead:search`.
    pub roles: BTreeMap<String, String>,
    /// The name of the token claim that contains the caller's scheduling priority.
    pub priority: String,
    /// The email domains whose users are created automatically on first access.
    pub domains: Vec<String>,
    /// The name of the limits profile that is applied to automatically created users.
    pub user_profile: String,
    /// The name of the limits profile that is applied to automatically created teams.
    pub team_profile: String,
    /// The number of hours for which a sign-in is valid.
    pub sign_in_hours: u64,
    /// The number of days after a user's last sign-in at which the user's API keys stop working. 0 means never. If
    /// unset, the default that the database stores applies, or else 30.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub away_days: Option<u64>,
    /// The certificate file of the issuer's CA, if the nodes do not already trust that CA.
    pub ca_file: String,
    /// The path of a file with the token that the gateway sends when it fetches the issuer's signing keys, for issuers
    /// that require authentication.
    pub token_file: String,
}

/// The allowed values of a required claim.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(untagged, expecting = "must be a string or a list of strings; put numbers in quotes")]
pub enum ClaimValues {
    /// One value.
    One(String),
    /// Any of these values.
    Any(Vec<String>),
}

impl ClaimValues {
    /// Returns the allowed claim values. Each value can contain one `*` wildcard.
    pub fn patterns(&self) -> &[String] {
        match self {
            Self::One(value) => std::slice::from_ref(value),
            Self::Any(values) => values,
        }
    }
}

impl Issuer {
    /// Splits a value of `roles` into the role and the team that a lead's role specifies.
    pub fn split_role(value: &str) -> (&str, Option<&str>) {
        let team = value.strip_prefix("team_lead:").map(str::trim).filter(|team| !team.is_empty());
        (if team.is_some() { "team_lead" } else { value }, team)
    }
}

impl Default for Issuer {
    fn default() -> Self {
        Self {
            issuer: String::new(),
            audiences: Vec::new(),
            client_id: String::new(),
            client_secret: Secret::default(),
            scim_token: Secret::default(),
            scopes: ["openid", "email", "profile"].map(str::to_owned).into(),
            address: String::new(),
            required_claims: BTreeMap::new(),
            subject: "sub".to_owned(),
            trust_email: false,
            email: "email".to_owned(),
            name: "name".to_owned(),
            team: String::new(),
            teams: BTreeMap::new(),
            new_teams: false,
            role: String::new(),
            roles: BTreeMap::new(),
            priority: String::new(),
            domains: Vec::new(),
            user_profile: String::new(),
            team_profile: String::new(),
            sign_in_hours: 12,
            away_days: None,
            ca_file: String::new(),
            token_file: String::new(),
        }
    }
}

/// Validates the issuers and appends any problems to `found`.
pub(super) fn check(issuers: &BTreeMap<String, Issuer>, found: &mut Vec<Problem>) {
    let is_address = |text: &str| Url::parse(text).is_ok_and(|url| matches!(url.scheme(), "http" | "https"));
    for (name, issuer) in issuers {
        let mut report = |key: &str, problem: &str| found.push(Problem::new(format!("issuers.{name}.{key}"), problem));
        if issuer.issuer != KUBERNETES && !is_address(&issuer.issuer) {
            report("issuer", "must be \"kubernetes\" or the issuer URL from the `iss` claim of its tokens");
        }
        if Url::parse(&issuer.issuer)
            .is_ok_and(|url| url.scheme() == "http" && !is_loopback(url.host_str().unwrap_or_default()))
        {
            report(
                "issuer",
                "must start with https://, because without TLS an attacker could replace the signing keys and sign in \
                 as any user",
            );
        }
        if issuer.audiences.is_empty() && issuer.client_id.is_empty() {
            report("audiences", "must list the accepted token audiences, unless `client_id` is set for single sign-on");
        }
        if !issuer.address.is_empty() && !is_address(&issuer.address) {
            report("address", "must be the gateway's public URL, e.g. https://gateway.example.com");
        }
        if issuer.subject.is_empty() {
            report("subject", "must be the name of a claim, e.g. sub");
        }
        for (claim, values) in &issuer.required_claims {
            let is_valid = |value: &String| !value.is_empty() && value.matches('*').count() <= 1;
            if values.patterns().is_empty() || !values.patterns().iter().all(is_valid) {
                report(
                    "required_claims",
                    &format!("`{claim}` must list at least one value, each with at most one `*`"),
                );
            }
        }
        if issuer.sign_in_hours == 0 {
            report("sign_in_hours", "must be at least 1");
        }
        let unknown = |role: &&String| !ROLES.contains(&Issuer::split_role(role).0);
        if let Some(role) = issuer.roles.values().find(unknown) {
            let names = ROLES.join(", ");
            report("roles", &format!("`{role}` is not a valid role; valid roles are {names} and team_lead:TEAM"));
        }
    }
}

fn is_loopback(host: &str) -> bool {
    host == "localhost" || host.trim_matches(['[', ']']).parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback())
}

/// Derives the gateway's public URL from a request's `Host` and `X-Forwarded-*` headers, for use when the issuer's
/// `address` is not set. Trusting these headers is safe, because an issuer redirects users only to URLs that are
/// registered with it.
pub fn request_base_url(headers: &HeaderMap, authority: Option<&str>) -> String {
    let text = |name: &str| headers.get(name)?.to_str().ok()?.split(',').next().map(str::trim);
    let host = text("x-forwarded-host").or_else(|| text("host")).or(authority).unwrap_or("localhost");
    let is_local = is_loopback(host.rsplit_once(':').map_or(host, |(name, _)| name));
    format!("{}://{host}", text("x-forwarded-proto").unwrap_or(if is_local { "http" } else { "https" }))
}
