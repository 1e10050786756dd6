//! Builds a scenario from the changes in a preview request. Each change is written as the admin API call that would
//! make it. Nothing is actually changed.

use crate::auth::principal::AdminPrincipal;
use crate::error::AdminError;
use crate::input::validation::{RequestType, parse, request_schema};
use crate::limits::tenant_cache::{Tenant, TenantCache};
use crate::limits::time_rule_views::changed_kinds;
use crate::reports::replays::{CurrentLimits, Scenario};
use crate::routes::access::keys::stored_tier;
use crate::routes::limits::pools;
use crate::routes::shared::limit_fields;
use crate::state::Admin;
use crate::tenants;
use admin_api::access::keys::Tier;
use admin_api::limits::pools::UpdateModelLimitsRequest;
use admin_api::limits::quotas::SetQuotasRequest;
use admin_api::{JsonObject, LimitsUpdate};
use ledger::model::{PoolLimits, TimedKind, TimedSubject};
use schemars::JsonSchema;
use serde::Deserialize;
use store::identity::{LIMITS, Limits, LimitsChange, ModelQuotas};

const UNSUPPORTED_MESSAGE: &str = "This change cannot be previewed. You can only preview changes to quotas, \
     profiles, schedules, and the limits of a model, API key, user or team.";

/// The optional `version` field in the body of a previewed change. A preview accepts the field but ignores its value.
#[derive(Deserialize, JsonSchema)]
struct VersionField {
    #[serde(rename = "version")]
    #[schemars(range(max = u64::MAX))]
    _version: Option<u64>,
}

/// The fields of a key, user or team update that a replay can simulate.
#[derive(Deserialize, JsonSchema)]
struct LimitFields {
    #[serde(flatten)]
    limits: LimitsUpdate,
    #[serde(default)]
    keep: bool,
}

/// The priority fields of an API key update, which a replay can simulate in addition to `LimitFields`.
#[derive(Deserialize, JsonSchema)]
struct PriorityFields {
    tier: Option<Tier>,
    #[schemars(range(max = 9))]
    priority: Option<u8>,
    #[schemars(range(max = 9))]
    priority_ceiling: Option<u8>,
}

/// Builds a replay `Scenario` from the changes in a preview request.
pub(super) struct ScenarioBuilder<'a> {
    pub(super) admin: &'a Admin,
    pub(super) principal: &'a AdminPrincipal,
    pub(super) current_limits: &'a CurrentLimits,
    pub(super) scenario: Scenario,
    /// The changed fields that a replay cannot simulate.
    pub(super) ignored_fields: Vec<String>,
}

impl ScenarioBuilder<'_> {
    /// Adds the effect of one admin API call to the scenario, without executing the call. `path` is relative to
    /// `/api/v1/admin`.
    pub(super) async fn add(&mut self, method: &str, path: &str, mut body: JsonObject) -> Result<(), AdminError> {
        take_fields::<VersionField>(&mut body)?;
        let (list, name) = path.trim_start_matches('/').split_once('/').unwrap_or_default();
        let name = percent_encoding::percent_decode_str(name).decode_utf8_lossy();
        if self.principal.restricted_team()?.is_some() && !["keys", "users", "teams", "quotas"].contains(&list) {
            return Err(AdminError::Forbidden("A team lead can only preview changes to their own team.".to_owned()));
        }
        match (method.to_lowercase().as_str(), list) {
            ("put", "pools") => self.add_pool_change(&name, Some(body)),
            ("delete", "pools") => self.add_pool_change(&name, None),
            ("patch", "keys" | "users" | "teams") => {
                self.add_tenant_change(&format!("{}:{name}", list.trim_end_matches('s')), body, false).await
            }
            ("put", "quotas") => self.add_tenant_change(&name, body, true).await,
            ("put", "profiles") => {
                let limits = limit_fields::parse(&parse(body)?)?;
                self.scenario.profiles.insert(name.into_owned(), limits);
                self.ignore_session_limits(&limits);
                Ok(())
            }
            ("put", "time-rules") => {
                let rule = self.admin.time_rules.preview_edit(&name, parse(body)?).await?;
                self.scenario.rules.insert(rule.name.clone(), Some(rule));
                Ok(())
            }
            ("delete", "time-rules") => {
                self.admin.time_rules.get(&name).await?;
                self.scenario.rules.insert(name.into(), None);
                Ok(())
            }
            _ => Err(AdminError::invalid("changes", UNSUPPORTED_MESSAGE)),
        }
    }

    fn add_pool_change(&mut self, label: &str, body: Option<JsonObject>) -> Result<(), AdminError> {
        let seeds = self.admin.capacity.seeds.all();
        if !seeds.contains_key(label) {
            let nearest = gateway_config::nearest(label, seeds.keys().map(|name| &**name)).map(str::to_owned);
            return Err(AdminError::UnknownPool { name: label.to_owned(), nearest });
        }
        let mut limits = PoolLimits::default();
        if let Some(body) = body {
            let UpdateModelLimitsRequest { limits: values, version: _, keep } = parse(body)?;
            let change = pools::parse_change(values, keep)?;
            limits =
                change.apply_to(self.current_limits.configured_limits(&self.scenario, label).unwrap_or_default())?;
            let others = [("context", change.context.is_some()), ("degraded_mode", change.degraded_mode.is_some())];
            self.ignored_fields
                .extend(others.into_iter().filter(|(_, is_set)| *is_set).map(|(name, _)| name.to_owned()));
            self.pin_limits(keep, &TimedSubject::Pool(label.into()), changed_kinds(&change));
        }
        self.scenario.pools.insert(label.into(), limits);
        Ok(())
    }

    /// Adds a limit change for `named` (`key:NAME`, `user:NAME` or `team:NAME`) to the scenario. If `is_quota_change`
    /// is true, the body's `models` field selects a per-model quota. Otherwise, that field lists the models that a key
    /// can use, which is not simulated.
    async fn add_tenant_change(
        &mut self,
        named: &str,
        mut body: JsonObject,
        is_quota_change: bool,
    ) -> Result<(), AdminError> {
        let found = tenants::find_tenant(self.admin, named, None).await?;
        self.principal.require_view(found.team)?;
        let mut tenant = match self.scenario.tenants.remove(&found.scope) {
            Some(changed) => changed,
            None => {
                let current = TenantCache::new(&self.admin.identity).get(found.scope).await?;
                Tenant::clone(
                    &*current.ok_or_else(|| AdminError::NotFoundWithMessage(format!("\"{named}\" was not found.")))?,
                )
            }
        };
        let (update, keep, mut models) = if is_quota_change {
            let SetQuotasRequest { limits, models, version: _, keep } = take_fields(&mut body)?;
            (limits, keep, models)
        } else {
            let LimitFields { limits, keep } = take_fields(&mut body)?;
            (limits, keep, Vec::new())
        };
        let change = limit_fields::parse(&update)?;
        models.sort_unstable();
        let limits = match tenant.groups.iter().position(|(group, _)| group.models == models) {
            _ if models.is_empty() => &mut tenant.limits,
            Some(known) => &mut tenant.groups[known].1,
            None => {
                let mut group = ModelQuotas::default();
                group.models = models;
                tenant.groups.push((group, Limits::default()));
                &mut tenant.groups.last_mut().expect("one was just added").1
            }
        };
        *limits = change.apply_to(*limits);
        limits.check()?;
        let mut kinds: Vec<TimedKind> = change.timed_kinds().into_iter().collect();
        if let Some(key) = &mut tenant.priority {
            let PriorityFields { tier, priority, priority_ceiling } = take_fields(&mut body)?;
            let tier = tier.map(stored_tier);
            let key_priority = priority.or(tier.map(|tier| tier.priority().0));
            kinds.extend(key_priority.map(|_| TimedKind::Priority));
            (key.default, key.tier) = (key_priority.unwrap_or(key.default), tier.unwrap_or(key.tier));
            key.ceiling = priority_ceiling.unwrap_or(key.ceiling.min(key.default));
        }
        self.pin_limits(keep, &TimedSubject::Tenant(found.scope), kinds);
        self.ignore_session_limits(&change);
        self.ignored_fields.extend(body.into_iter().filter(|(_, value)| !value.is_null()).map(|(name, _)| name));
        self.scenario.tenants.insert(found.scope, tenant);
        Ok(())
    }

    fn pin_limits(&mut self, is_kept: bool, subject: &TimedSubject, kinds: Vec<TimedKind>) {
        self.scenario.pinned.extend(kinds.into_iter().filter(|_| is_kept).map(|kind| (subject.clone(), kind)));
    }

    /// Adds any session limits in `change` to `ignored_fields`, because a replay does not simulate sessions.
    fn ignore_session_limits(&mut self, change: &LimitsChange) {
        let set = change.apply_to(Limits::default());
        let rows = LIMITS.iter().filter(|row| row.name.starts_with("session") && row.get(&set) > 0);
        self.ignored_fields.extend(rows.map(|row| row.name.to_owned()));
    }
}

/// Removes the fields of `T` from `body` and parses them.
fn take_fields<T: RequestType>(body: &mut JsonObject) -> Result<T, AdminError> {
    let schema = request_schema::<T>();
    let names = schema["properties"].as_object().into_iter().flat_map(JsonObject::keys);
    parse(names.filter_map(|name| body.remove_entry(name)).collect())
}
