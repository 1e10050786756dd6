//! The quota usage at the start of a replay. For example, a monthly budget is already partly spent when a replay of the
//! last seven days starts.

use crate::error::AdminError;
use crate::limits::quota_history::{quota_amount, totals_between, window_at, window_start_us};
use crate::limits::quotas::QuotaLedger;
use ledger::model::{QuotaKind, Scope, ScopeKind, TeamId, TenantLimits};
use replay::PriorUsage;
use std::collections::HashMap;
use store::identity::{Identity, ModelQuotas, ReportSize};
use store::team_history::TeamHistory;
use store::team_tree::TeamLinks;
use store::usage::{GroupBy, ReportFilter, UsageSum};

/// Maps a key, user or team ID to its usage in one time range, as pairs of model name and usage totals.
type TotalsByTenant = HashMap<String, Vec<(String, UsageSum)>>;

/// The kind of tenant, a team whose history restricts the usage, and the start and end of the time range.
type TotalsQuery = (ScopeKind, Option<TeamId>, u64, u64);

/// Computes how much of each quota was already used when a replay starts, and caches the usage totals that it reads
/// from the database.
pub(super) struct PriorUsageCache<'a> {
    identity: &'a Identity,
    quotas: &'a QuotaLedger,
    tree: &'a TeamLinks,
    start_us: u64,
    cached: HashMap<TotalsQuery, TotalsByTenant>,
}

impl<'a> PriorUsageCache<'a> {
    pub(super) fn new(identity: &'a Identity, quotas: &'a QuotaLedger, tree: &'a TeamLinks, start_us: u64) -> Self {
        Self { identity, quotas, tree, start_us, cached: HashMap::new() }
    }

    /// Returns how much of each hard quota in `limits` was already used when the replay starts. `owner` is a key, user
    /// or team. If `group` is set, only the usage of that group's models counts.
    pub(super) async fn get(
        &mut self,
        owner: Scope,
        limits: &TenantLimits,
        group: Option<&ModelQuotas>,
    ) -> Result<Vec<PriorUsage>, AdminError> {
        let mut all = Vec::new();
        let start_us = self.start_us;
        let calendar = &self.quotas.calendar;
        for (kind, _) in limits.quotas.iter().filter(|(_, limit)| !limit.soft) {
            let window = window_at(calendar, limits.clock, kind, start_us);
            let open =
                self.quotas.usage(limits.scope).into_iter().find(|used| (used.kind, used.window) == (kind, window));
            let used = match open {
                // Prefer the ledger, which accounts for refunds and for the time at which the quota started counting.
                Some(open) => {
                    open.used.saturating_sub(self.usage_between(owner, group, kind, start_us, u64::MAX).await?)
                }
                // A lifetime quota would only count from the moment at which it is set.
                None if kind.is_lifetime() => 0,
                None => {
                    let from_us = window_start_us(calendar, limits.clock, kind, start_us);
                    self.usage_between(owner, group, kind, from_us, start_us).await?
                }
            };
            all.extend((used > 0).then_some(PriorUsage { limits: *limits, kind, window, used }));
        }
        Ok(all)
    }

    async fn usage_between(
        &mut self,
        owner: Scope,
        group: Option<&ModelQuotas>,
        kind: QuotaKind,
        from_us: u64,
        to_us: u64,
    ) -> Result<u64, AdminError> {
        let history = owner.team().map(|team| TeamHistory::new(team, self.tree));
        // All teams whose subteams never changed can share one query.
        let has_moves = history.as_ref().is_some_and(|history| !history.moves().is_empty());
        let cache_key = (owner.kind, owner.team().filter(|_| has_moves), from_us, to_us);
        if !self.cached.contains_key(&cache_key) {
            self.cached.insert(cache_key, self.read_totals(cache_key).await?);
        }
        let ids = history.map_or(vec![owner.id], |history| history.teams().map(|team| team.0).collect());
        let sums = ids.iter().filter_map(|id| self.cached[&cache_key].get(&hex::encode(id))).flatten();
        let counted = sums.filter(|(model, _)| group.is_none_or(|group| group.patterns().allows(model)));
        Ok(counted.map(|(_, sum)| quota_amount(kind, sum)).fold(0, u64::saturating_add))
    }

    async fn read_totals(&self, (kind, team, from_us, to_us): TotalsQuery) -> Result<TotalsByTenant, AdminError> {
        let by = match kind {
            ScopeKind::Team => GroupBy::Team,
            ScopeKind::User => GroupBy::User,
            ScopeKind::Key | ScopeKind::Session => GroupBy::Key,
        };
        let calendar = self.quotas.calendar.clone();
        let only =
            ReportFilter { teams: team.map(|team| TeamHistory::new(team, self.tree)), ..ReportFilter::default() };
        let rows = self.identity.run_report(ReportSize::Aggregation, async move |database| {
            totals_between(&database, &[by, GroupBy::Model], &only, from_us..to_us, &calendar).await
        });
        let mut sums = TotalsByTenant::new();
        for mut row in rows.await? {
            let model = row.group.pop().unwrap_or_default();
            let id = row.group.pop().unwrap_or_default();
            sums.entry(id).or_default().push((model, row.sum));
        }
        Ok(sums)
    }
}
