//! Shows the effective rules of a key, user or team, where each is set, and whether requests can be made now.

use crate::error::AdminError;
use crate::routes::limits::quotas;
use crate::routes::shared::limit_fields;
use crate::state::Admin;
use crate::tenants::{member_key, team_with_ancestors};
use admin_api::access::effective::{EffectiveRules, InheritedLimits, InheritedRule};
use base::clock::cluster_wall_us;
use firewall::rules::{RuleScope, RuleSubject};
use ledger::model::Scope;
use std::sync::Arc;
use store::format::{self, shell_quote};
use store::identity::{Key, Limits, ListPage, Owner, Owners, quota_name};
use tenants::allowed_ips::AllowedIps;
use tenants::resolve::{Stop, has_access};

/// The settings of a key or of one of its owners.
struct Level<'a> {
    scope: Scope,
    /// The level as `TYPE:NAME`.
    source: String,
    limits: Limits,
    models: &'a [String],
    regions: &'a [String],
    allowed_ips: &'a AllowedIps,
    profile: &'a str,
    profile_allowed_ips: &'a AllowedIps,
}

/// Returns the rules that a member's key would have under the user or team `owner`.
pub(crate) async fn for_owner(admin: &Admin, owner: &Owner) -> Result<EffectiveRules, AdminError> {
    let teams = team_with_ancestors(admin, owner.scope.team().or(owner.team)).await?;
    let user = owner.scope.user().map(|_| Arc::new(owner.clone()));
    let owners = Owners { user, teams, is_incomplete: false };
    let mut rules = for_key(admin, &member_key(admin, owners));
    let Some(user) = owner.scope.user() else { return Ok(rules) };
    // A user who cannot sign in has only keys from admins, which need no team.
    let can_use_sso = owner.is_linked || owner.email.is_some() && admin.issuers.has_sso();
    if !has_access(owner) && (can_use_sso || !admin.identity.sign_in_keys(user).await?.is_empty()) {
        rules.can_make_requests = false;
        rules.reason = Some(describe(Stop::NoAccess));
        rules.models.clear();
    }
    rules.team_bound_keys = team_bound_keys(admin, owner, None).await?;
    Ok(rules)
}

/// Returns the names of the user's keys that work only in the user's team, and whose current state is `stop`.
async fn team_bound_keys(admin: &Admin, user: &Owner, stop: Option<Stop<'_>>) -> Result<Vec<String>, AdminError> {
    let keys = admin.identity.list_keys(false, ListPage { user: user.scope.user(), ..ListPage::default() }).await?;
    let is_bound = |key: &&Key| key.team.is_some() && key.team == user.team && key.needs_membership();
    let bound = keys.iter().filter(is_bound).filter(|key| key.stop(cluster_wall_us()) == stop);
    Ok(bound.map(|key| key.name.clone()).collect())
}

/// Returns a note about the keys that have stopped because a user changed from `before` to `after`.
pub(crate) async fn stopped_keys_note(admin: &Admin, before: &Owner, after: &Owner) -> Option<String> {
    if before.team == after.team {
        return None;
    }
    let names = team_bound_keys(admin, before, Some(Stop::NotInTeam)).await.ok().filter(|names| !names.is_empty())?;
    Some(format!(
        "These keys and sessions have stopped, because a lead of the former team can know their secrets: {}. The user \
         can create new keys after signing in again. Without SSO, run `gateway user invite {}`.",
        names.join(", "),
        shell_quote(&after.name)
    ))
}

/// Returns the rules of `key`. They come from the same caller and the same check of destinations as a request's.
pub(crate) fn for_key(admin: &Admin, key: &Key) -> EffectiveRules {
    let levels = levels(key);
    let models = usable_models(admin, key);
    let no_models = "No model is allowed by all of the model lists and regions. Ask an admin to change one of them.";
    let reason = key.stop(cluster_wall_us()).map(describe).or_else(|| exhausted_quota(admin, key, &levels));
    let reason = reason.or_else(|| models.is_empty().then(|| no_models.to_owned()));
    let limited = levels.iter().filter(|level| level.limits != Limits::default());
    let limits =
        |level: &Level<'_>| InheritedLimits { source: level.source.clone(), limits: limit_fields::view(&level.limits) };
    EffectiveRules {
        can_make_requests: reason.is_none(),
        reason,
        models,
        regions: key.caller.regions().map(|regions| regions.to_vec()),
        priority_ceiling: key.caller.ceiling.0,
        rules: levels.iter().flat_map(lists).chain([priority(key)]).chain(guardrails(admin, key, &levels)).collect(),
        limits: limited.map(limits).collect(),
        team_bound_keys: Vec::new(),
    }
}

fn source(scope: Scope, name: &str) -> String {
    format!("{}:{name}", format::kind(scope.kind))
}

fn levels(key: &Key) -> Vec<Level<'_>> {
    let own = Level {
        scope: key.id.scope(),
        source: source(key.id.scope(), &key.name),
        limits: key.limits,
        models: &key.models,
        regions: &[],
        allowed_ips: &key.allowed_ips,
        profile: &key.profile,
        profile_allowed_ips: &key.profile_rules.allowed_ips,
    };
    let owners = key.owners.iter().map(|owner| Level {
        scope: owner.scope,
        source: source(owner.scope, &owner.name),
        limits: owner.limits,
        models: &owner.members.models,
        regions: &owner.regions,
        allowed_ips: &owner.allowed_ips,
        profile: &owner.profile,
        profile_allowed_ips: &owner.profile_rules.allowed_ips,
    });
    [own].into_iter().chain(owners).collect()
}

fn lists(level: &Level<'_>) -> impl Iterator<Item = InheritedRule> + use<> {
    let all = [
        ("models", level.models.to_vec(), level.source.clone()),
        ("regions", level.regions.to_vec(), level.source.clone()),
        ("allowed_ips", level.allowed_ips.to_strings(), level.source.clone()),
        ("allowed_ips", level.profile_allowed_ips.to_strings(), format!("profile:{}", level.profile)),
    ];
    let set = all.into_iter().filter(|(_, values, _)| !values.is_empty());
    set.map(|(rule, values, source)| InheritedRule { rule: rule.to_owned(), values, source })
}

/// Returns the priority ceiling with the narrowest level that sets it.
fn priority(key: &Key) -> InheritedRule {
    let ceiling = key.caller.ceiling;
    let own = (!key.name.is_empty() && key.ceiling == ceiling).then(|| source(key.id.scope(), &key.name));
    let mut teams = key.owners.teams.iter().skip(usize::from(key.delegation.fallback_priority.is_none()));
    let team = teams.find(|team| team.members.priority == Some(ceiling)).map(|team| source(team.scope, &team.name));
    let source = own.or(team).unwrap_or_else(|| "cluster".to_owned());
    InheritedRule { rule: "priority_ceiling".to_owned(), values: vec![ceiling.0.to_string()], source }
}

/// Returns the mode of each guardrail, and the stricter or looser modes that some of the key's models have.
fn guardrails(admin: &Admin, key: &Key, levels: &[Level<'_>]) -> Vec<InheritedRule> {
    let active = admin.app.firewall.active_rules();
    let Some(rules) = active.document.as_ref().map(|document| &document.rules) else { return Vec::new() };
    let subject =
        RuleSubject { key: key.id, team: key.caller.team(), ancestors: key.caller.ancestors(), ..Default::default() };
    let mut modes = rules.effective_modes(subject);
    for scope in rules.rules.values().flat_map(|rule| rule.modes.keys()) {
        let RuleScope::Model(model) = scope else { continue };
        let of_model = rules.effective_modes(RuleSubject { model: [model; 3], ..subject });
        let more: Vec<_> = of_model.into_iter().filter(|mode| !modes.contains(mode)).collect();
        modes.extend(more);
    }
    let source = |scope: &RuleScope| {
        let level = levels.iter().find(|level| *scope == RuleScope::Tenant(level.scope));
        level.map_or_else(|| scope.to_string(), |level| level.source.clone())
    };
    let rules = modes.iter().map(|mode| InheritedRule {
        rule: format!("guardrail:{}", mode.rule),
        values: vec![mode.mode.as_str().to_owned()],
        source: source(&mode.scope),
    });
    rules.collect()
}

/// Returns the configured models that `key` can use, and the names in its lists that a pattern serves.
fn usable_models(admin: &Admin, key: &Key) -> Vec<String> {
    let pools = &admin.app.pools;
    let configured = pools.all().into_iter().map(|pool| pool.label.to_string());
    let names = configured.chain(key.caller.model_lists().flat_map(|list| list.iter()).map(str::to_owned));
    let usable = names.filter_map(|name| pools.find(&name));
    let usable = usable.filter(|found| key.caller.has_access() && admin.app.can_use_model(&key.caller, found));
    Vec::from_iter(usable.map(|found| found.model.to_string()).collect::<std::collections::BTreeSet<_>>())
}

fn exhausted_quota(admin: &Admin, key: &Key, levels: &[Level<'_>]) -> Option<String> {
    key.caller.tenants.iter().find_map(|tenant| {
        let used = quotas::quota_usage(admin, tenant).into_iter().find(|used| !used.soft && used.used >= used.limit)?;
        let source = &levels.iter().find(|level| level.scope == tenant.scope)?.source;
        let noun = if used.kind.is_budget() { "budget" } else { "quota" };
        let name = quota_name(used.kind).replace("nano_", "");
        Some(format!(
            "The {noun} `{name}` of {source} is exhausted. Wait until it resets, or run `gateway budget extra`."
        ))
    })
}

fn describe(stop: Stop<'_>) -> String {
    let text = match stop {
        Stop::Suspended(Some(owner)) => {
            let kind = format::kind(owner.scope.kind);
            return format!("The {kind} \"{}\" is suspended. Resume it with `gateway {kind} resume`.", owner.name);
        }
        Stop::Suspended(None) => "The key is suspended. Resume it with `gateway key resume`.",
        Stop::Revoked => "The key was revoked. Create a new key.",
        Stop::OwnerDeleted => "The user or team was deleted. Use another user or team.",
        Stop::Expired => "The key has expired. Extend it with `gateway key update --expires`, or create a new key.",
        Stop::SignInLapsed => "The user has not signed in with SSO for too long, and must sign in again.",
        Stop::NotInTeam => "The key's user is not in the key's team. Add the user to the team, or create a new key.",
        Stop::NoAccess => "The user is not in a team. Assign one with `gateway user update --team`.",
    };
    text.to_owned()
}
