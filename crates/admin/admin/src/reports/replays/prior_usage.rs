//! What was used of quotas when a replay begins: a budget of the month does not begin with the last seven days.

use crate::error::AdminError;
use crate::quota_sums::{counted_of, sums_between, window_at, window_begins_us};
use crate::quotas::QuotaLedger;
use ledger::model::{QuotaKind, Scope, ScopeKind, TenantLimits};
use replay::UsedBefore;
use std::collections::HashMap;
use store::identity::{Identity, ModelQuotas, Size};
use store::usage::{By, Only, UsageSum};

/// What each key, user or team used of each model in some time, by its id.
type Sums = HashMap<String, Vec<(String, UsageSum)>>;

/// The sums that were read so far.
pub(super) struct UsedBefores<'a> {
    identity: &'a Identity,
    quotas: &'a QuotaLedger,
    begins_us: u64,
    known: HashMap<(ScopeKind, u64, u64), Sums>,
}

impl<'a> UsedBefores<'a> {
    pub(super) fn new(identity: &'a Identity, quotas: &'a QuotaLedger, begins_us: u64) -> Self {
        Self { identity, quotas, begins_us, known: HashMap::new() }
    }

    /// Of the quotas of a key, a user or a team, or of one of its groups of models.
    pub(super) async fn of(
        &mut self,
        owner: Scope,
        limits: &TenantLimits,
        group: Option<&ModelQuotas>,
    ) -> Result<Vec<UsedBefore>, AdminError> {
        let (mut all, begins_us, calendar) = (Vec::new(), self.begins_us, &self.quotas.calendar);
        for (kind, _) in limits.quotas.iter().filter(|(_, limit)| !limit.soft) {
            let window = window_at(calendar, limits.clock, kind, begins_us);
            let open = self.quotas.of(limits.scope).into_iter().find(|used| (used.kind, used.window) == (kind, window));
            let used = match open {
                // The ledger knows of what was given back, and since when the quota counts.
                Some(open) => open.used.saturating_sub(self.sum(owner, group, kind, begins_us, u64::MAX).await?),
                // It would count from the moment at which it is set.
                None if kind.is_total() => 0,
                None => {
                    let from_us = window_begins_us(calendar, limits.clock, kind, begins_us);
                    self.sum(owner, group, kind, from_us, begins_us).await?
                }
            };
            all.extend((used > 0).then_some(UsedBefore { limits: *limits, kind, window, used }));
        }
        Ok(all)
    }

    async fn sum(
        &mut self,
        owner: Scope,
        group: Option<&ModelQuotas>,
        kind: QuotaKind,
        from_us: u64,
        to_us: u64,
    ) -> Result<u64, AdminError> {
        let place = (owner.kind, from_us, to_us);
        if !self.known.contains_key(&place) {
            self.known.insert(place, self.read(place).await?);
        }
        let sums = self.known[&place].get(&hex::encode(owner.id)).into_iter().flatten();
        let counted = sums.filter(|(model, _)| group.is_none_or(|group| group.patterns().allows(model)));
        Ok(counted.map(|(_, sum)| counted_of(kind, sum)).fold(0, u64::saturating_add))
    }

    async fn read(&self, (kind, from_us, to_us): (ScopeKind, u64, u64)) -> Result<Sums, AdminError> {
        let by = match kind {
            ScopeKind::Team => By::Team,
            ScopeKind::User => By::User,
            ScopeKind::Key | ScopeKind::Session => By::Key,
        };
        let calendar = self.quotas.calendar.clone();
        let rows = self.identity.report(Size::Sum, async move |database| {
            sums_between(&database, &[by, By::Model], &Only::default(), from_us..to_us, &calendar).await
        });
        let mut sums = Sums::new();
        for mut row in rows.await? {
            let (model, id) = (row.of.pop().unwrap_or_default(), row.of.pop().unwrap_or_default());
            sums.entry(id).or_default().push((model, row.sum));
        }
        Ok(sums)
    }
}
