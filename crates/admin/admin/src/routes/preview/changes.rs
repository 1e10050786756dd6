//! Builds a scenario from the changes in a preview request. Each change is written as the admin API call that would
//! make it. Nothing is actually changed.

use crate::error::AdminError;
use crate::limits::tenant_cache::{Tenant, Tenants};
use crate::limits::time_rule_views::changed_kinds;
use crate::reports::replays::{CurrentLimits, Scenario};
use crate::routes::fields::Fields;
use crate::routes::principal::AdminPrincipal;
use crate::routes::{Admin, keys, pools, quotas, time_rules};
use ledger::model::{PoolLimits, TimedKind, TimedSubject};
use store::identity::{LIMITS, Limits, LimitsChange, ModelQuotas, Tier};

const UNSUPPORTED_MESSAGE: &str = "You can only preview changes to the limits of models, keys, users, teams, quotas, profiles and \
    schedules.";

/// A scenario under construction.
pub(super) struct Changes<'a> {
    pub(super) admin: &'a Admin,
    pub(super) who: &'a AdminPrincipal,
    pub(super) today: &'a CurrentLimits,
    pub(super) scenario: Scenario,
    /// The changed fields that a replay cannot simulate.
    pub(super) left_out: Vec<String>,
}

impl Changes<'_> {
    /// Adds one change, which consists of a `method`, a `path` relative to the admin API, and a `body`.
    pub(super) async fn add(&mut self, mut change: Fields) -> Result<(), AdminError> {
        let mut text = |field| change.text(field)?.ok_or_else(|| AdminError::invalid(field, "is required"));
        let method = text("method")?.to_lowercase();
        let path = text("path")?;
        let mut body = Fields::from_object(change.table("body")?.unwrap_or_default());
        change.finish()?;
        body.unsigned("version", u64::MAX)?;
        let (list, name) = path.trim_start_matches('/').split_once('/').unwrap_or_default();
        let name = percent_encoding::percent_decode_str(name).decode_utf8_lossy();
        if self.who.team()?.is_some() && !["keys", "users", "teams", "quotas"].contains(&list) {
            return Err(AdminError::Forbidden("A team lead can only preview changes to their own team.".to_owned()));
        }
        match (method.as_str(), list) {
            ("put", "pools") => self.pool(&name, Some(body)),
            ("delete", "pools") => self.pool(&name, None),
            ("patch", "keys" | "users" | "teams") => {
                self.tenant(&format!("{}:{name}", list.trim_end_matches('s')), body, false).await
            }
            ("put", "quotas") => self.tenant(&name, body, true).await,
            ("put", "profiles") => {
                let limits = body.limits()?;
                self.scenario.profiles.insert(name.into_owned(), limits);
                self.ignore_session_limits(&limits);
                body.finish()
            }
            ("put", "time-rules") => {
                let rule = self.admin.time_rules.preview_edit(&name, time_rules::edit(body)?).await?;
                self.scenario.rules.insert(rule.name.clone(), Some(rule));
                Ok(())
            }
            ("delete", "time-rules") if self.admin.time_rules.list().iter().any(|rule| rule.name == name) => {
                self.scenario.rules.insert(name.into(), None);
                Ok(())
            }
            ("delete", "time-rules") => Err(AdminError::not_found("schedule", &name)),
            _ => Err(AdminError::invalid("changes", UNSUPPORTED_MESSAGE)),
        }
    }

    fn pool(&mut self, label: &str, body: Option<Fields>) -> Result<(), AdminError> {
        let seeds = self.admin.capacity.seeds.all();
        if !seeds.contains_key(label) {
            let nearest = gateway_config::nearest(label, seeds.keys().map(|name| &**name)).map(str::to_owned);
            return Err(AdminError::UnknownPool { name: label.to_owned(), nearest });
        }
        let mut limits = PoolLimits::default();
        if let Some(change) = body.map(pools::read).transpose()? {
            limits = change.apply_to(self.today.own_limits(&self.scenario, label).unwrap_or_default())?;
            let others = [("context", change.context.is_some()), ("degraded_mode", change.degraded_mode.is_some())];
            self.left_out.extend(others.into_iter().filter(|(_, is_set)| *is_set).map(|(name, _)| name.to_owned()));
            self.pin_limits(change.keep == Some(true), &TimedSubject::Pool(label.into()), changed_kinds(&change));
        }
        self.scenario.pools.insert(label.into(), limits);
        Ok(())
    }

    /// Adds a change to `key:NAME`, `user:NAME` or `team:NAME`. If `is_of_quotas` is set, the `models` field selects a
    /// per-model quota. Otherwise, it lists the models that a key can use.
    async fn tenant(&mut self, named: &str, mut body: Fields, is_of_quotas: bool) -> Result<(), AdminError> {
        let found = quotas::find(self.admin, named, None).await?;
        self.who.require_view(found.team)?;
        let mut tenant = match self.scenario.tenants.remove(&found.scope) {
            Some(changed) => changed,
            None => {
                let today = Tenants::new(&self.admin.identity).get(found.scope).await?;
                Tenant::clone(&*today.ok_or_else(|| AdminError::Unknown(format!("\"{named}\" was not found.")))?)
            }
        };
        let change = body.limits()?;
        let is_kept = body.flag("keep")?;
        let mut models = if is_of_quotas { body.texts("models")? } else { Vec::new() };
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
            let tier = keys::tier(&mut body)?;
            let own = keys::priority(&mut body, "priority")?;
            let own = own.or(tier.map(Tier::priority)).map(|priority| priority.0);
            kinds.extend(own.map(|_| TimedKind::Priority));
            (key.own, key.tier) = (own.unwrap_or(key.own), tier.unwrap_or(key.tier));
            key.ceiling =
                keys::priority(&mut body, "priority_ceiling")?.map_or(key.ceiling.min(key.own), |ceiling| ceiling.0);
        }
        self.pin_limits(is_kept, &TimedSubject::Tenant(found.scope), kinds);
        self.ignore_session_limits(&change);
        self.left_out
            .extend(body.into_members().into_iter().filter(|(_, value)| !value.is_null()).map(|(name, _)| name));
        self.scenario.tenants.insert(found.scope, tenant);
        Ok(())
    }

    fn pin_limits(&mut self, is_kept: bool, of: &TimedSubject, kinds: Vec<TimedKind>) {
        self.scenario.kept.extend(kinds.into_iter().filter(|_| is_kept).map(|kind| (of.clone(), kind)));
    }

    /// Records changed session limits as ignored, because sessions are not replayed.
    fn ignore_session_limits(&mut self, change: &LimitsChange) {
        let set = change.apply_to(Limits::default());
        let rows = LIMITS.iter().filter(|row| row.name.starts_with("session") && row.get(&set) > 0);
        self.left_out.extend(rows.map(|row| row.name.to_owned()));
    }
}
