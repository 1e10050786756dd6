//! Reads the changes of a preview, which are the calls of admin routes that would make them, into a scenario. Nothing is changed.

use crate::admin::fields::Fields;
use crate::admin::who::Who;
use crate::admin::{Admin, keys, pools, quotas, time_rules};
use crate::error::AdminError;
use crate::replays::{Scenario, Today};
use crate::tenants::{Tenant, Tenants};
use crate::time_rule_views::kinds_of;
use ledger::model::{PoolLimits, TimedKind, TimedSubject};
use store::identity::{LIMITS, Limits, LimitsChange, ModelQuotas, Tier};

const KNOWN: &str =
    "a preview takes changes of limits: of pools, keys, users, teams, quotas, profiles and rules by time";

/// A scenario as it is read.
pub(super) struct Changes<'a> {
    pub(super) admin: &'a Admin,
    pub(super) who: &'a Who,
    pub(super) today: &'a Today,
    pub(super) scenario: Scenario,
    /// What the changes say that no replay can tell anything of.
    pub(super) left_out: Vec<String>,
}

impl Changes<'_> {
    /// Takes in one change: `method`, `path` below the admin routes, and `body`.
    pub(super) async fn add(&mut self, mut change: Fields) -> Result<(), AdminError> {
        let mut text = |field| change.text(field)?.ok_or_else(|| AdminError::invalid(field, "is missing"));
        let (method, path) = (text("method")?.to_lowercase(), text("path")?);
        let mut body = Fields::of_object(change.table("body")?.unwrap_or_default());
        change.done()?;
        body.whole("version", u64::MAX)?;
        let (list, name) = path.trim_start_matches('/').split_once('/').unwrap_or_default();
        let name = percent_encoding::percent_decode_str(name).decode_utf8_lossy();
        if self.who.team()?.is_some() && !["keys", "users", "teams", "quotas"].contains(&list) {
            return Err(AdminError::Forbidden("a lead previews changes within the team".to_owned()));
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
                self.note_sessions(&limits);
                body.done()
            }
            ("put", "time-rules") => {
                let rule = self.admin.time_rules.edited(&name, time_rules::edit(body)?).await?;
                self.scenario.rules.insert(rule.name.clone(), Some(rule));
                Ok(())
            }
            ("delete", "time-rules") if self.admin.time_rules.list().iter().any(|rule| rule.name == name) => {
                self.scenario.rules.insert(name.into(), None);
                Ok(())
            }
            ("delete", "time-rules") => Err(AdminError::NotFound("rule by time".to_owned())),
            _ => Err(AdminError::invalid("changes", KNOWN)),
        }
    }

    fn pool(&mut self, label: &str, body: Option<Fields>) -> Result<(), AdminError> {
        let seeds = self.admin.capacity.seeds.all();
        if !seeds.contains_key(label) {
            let nearest = store::nearest(label, seeds.keys().map(|name| &**name)).map(str::to_owned);
            return Err(AdminError::UnknownPool { name: label.to_owned(), nearest });
        }
        let mut limits = PoolLimits::default();
        if let Some(change) = body.map(pools::read).transpose()? {
            limits = change.over(self.today.own_limits(&self.scenario, label).unwrap_or_default())?;
            let others = [("context", change.context.is_some()), ("degraded_mode", change.degraded_mode.is_some())];
            self.left_out.extend(others.into_iter().filter(|(_, is_set)| *is_set).map(|(name, _)| name.to_owned()));
            self.keep(change.keep == Some(true), &TimedSubject::Pool(label.into()), kinds_of(&change));
        }
        self.scenario.pools.insert(label.into(), limits);
        Ok(())
    }

    /// Of `key:NAME`, `user:NAME` or `team:NAME`; `models` are those of a quota, or else those that a key may use.
    async fn tenant(&mut self, named: &str, mut body: Fields, is_of_quotas: bool) -> Result<(), AdminError> {
        let found = quotas::find(self.admin, named, None).await?;
        self.who.sees(found.team)?;
        let mut tenant = match self.scenario.tenants.remove(&found.scope) {
            Some(changed) => changed,
            None => {
                let today = Tenants::new(&self.admin.identity).get(found.scope).await?;
                Tenant::clone(&*today.ok_or_else(|| AdminError::NotFound(named.to_owned()))?)
            }
        };
        let (change, is_kept) = (body.limits()?, body.flag("keep")?);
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
        *limits = change.over(*limits);
        limits.check()?;
        let mut kinds: Vec<TimedKind> = change.by_time().into_iter().collect();
        if let Some(key) = &mut tenant.priority {
            let (tier, own) = (keys::tier(&mut body)?, keys::priority(&mut body, "priority")?);
            let own = own.or(tier.map(Tier::priority)).map(|priority| priority.0);
            kinds.extend(own.map(|_| TimedKind::Priority));
            (key.own, key.tier) = (own.unwrap_or(key.own), tier.unwrap_or(key.tier));
            key.ceiling =
                keys::priority(&mut body, "priority_ceiling")?.map_or(key.ceiling.min(key.own), |ceiling| ceiling.0);
        }
        self.keep(is_kept, &TimedSubject::Tenant(found.scope), kinds);
        self.note_sessions(&change);
        self.left_out
            .extend(body.into_members().into_iter().filter(|(_, value)| !value.is_null()).map(|(name, _)| name));
        self.scenario.tenants.insert(found.scope, tenant);
        Ok(())
    }

    fn keep(&mut self, is_kept: bool, of: &TimedSubject, kinds: Vec<TimedKind>) {
        self.scenario.kept.extend(kinds.into_iter().filter(|_| is_kept).map(|kind| (of.clone(), kind)));
    }

    /// Sessions are not replayed.
    fn note_sessions(&mut self, change: &LimitsChange) {
        let set = change.over(Limits::default());
        let rows = LIMITS.iter().filter(|row| row.name.starts_with("session") && row.of(&set) > 0);
        self.left_out.extend(rows.map(|row| row.name.to_owned()));
    }
}
