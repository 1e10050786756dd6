//! Determines the budgets and windows against which a request was counted.

use super::plan::Call;
use crate::error::StoreError;
use crate::identity::{Identity, KeyRef, ModelQuotas, OwnerRef};
use crate::team_tree::TeamLinks;
use base::clock::wall_us;
use ledger::model::{CountedQuotas, KeyId, QuotaKind, Scope, ScopeKind, TeamId, TeamQuotas, TenantLimits, Windows};
use std::collections::hash_map::Entry;
use std::collections::{BTreeSet, HashMap};

pub(super) const KINDS: [ScopeKind; 3] = [ScopeKind::Key, ScopeKind::User, ScopeKind::Team];

/// Identifies one budget of a key, user or team in one time window, such as a team's budget for a particular month.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct BudgetWindow {
    /// The key, user or team that owns the budget.
    pub owner: Scope,
    /// The scope in which the ledger tracks the budget. It equals `owner`, unless the budget applies only to a group of
    /// models.
    pub scope: Scope,
    /// The type of budget.
    pub kind: QuotaKind,
    /// The index of the budget's time window, e.g. days since 1970 for a daily budget.
    pub window: u64,
}

type CachedLimits = Option<(TenantLimits, Vec<ModelQuotas>)>;

/// A cache of the limits of keys, users and teams, each read from the database once.
#[derive(Debug)]
pub struct Budgets<'a> {
    identity: &'a Identity,
    cache: HashMap<Scope, CachedLimits>,
    links: Option<TeamLinks>,
}

impl<'a> Budgets<'a> {
    /// Creates an empty cache.
    pub fn new(identity: &'a Identity) -> Self {
        Self { identity, cache: HashMap::new(), links: None }
    }

    /// Returns the limits that the ledger enforces for a budget's tenant, or `None` if the tenant no longer exists.
    pub async fn limits(&mut self, budget: &BudgetWindow) -> Result<Option<TenantLimits>, StoreError> {
        let Some((own, groups)) = self.load(budget.owner).await? else { return Ok(None) };
        Ok(groups
            .iter()
            .map(|group| group.to_tenant_limits(own))
            .chain([*own])
            .find(|limits| limits.scope == budget.scope))
    }

    /// Returns the budget windows that the request `call` counted against, omitting those that can no longer be
    /// corrected. Only the current and the previous window as of `now` can be corrected. `names` contains the names of
    /// the request's model, for matching per-model budgets.
    pub(super) async fn open_windows(
        &mut self,
        call: &Call,
        names: &[&str],
        now: Windows,
    ) -> Result<Vec<BudgetWindow>, StoreError> {
        let mut all = Vec::new();
        if call.counted == CountedQuotas::default() {
            return Ok(all);
        }
        let mut owners: Vec<Scope> =
            KINDS.into_iter().zip(call.owners).filter_map(|(kind, id)| Some(Scope { kind, id: id? })).collect();
        let direct = owners.len();
        owners.extend(self.ancestors(call).await?);
        for (index, owner) in owners.into_iter().enumerate() {
            let is_counted = |kind| match index < direct {
                true => call.counted.quotas & CountedQuotas::bit(owner.kind, kind) != 0,
                false => {
                    call.counted.listed_teams().any(|it| it.team.0 == owner.id && it.kinds & TeamQuotas::bit(kind) != 0)
                }
            };
            let Some((own, groups)) = self.load(owner).await? else { continue };
            let [counted_windows, now] = [call.counted.windows, now]
                .map(|windows| own.clock.map_or(windows, |clock| windows.with_offset(clock.ahead)));
            for kind in QuotaKind::ALL
                .into_iter()
                .filter(|kind| kind.is_budget() && counted_windows.number_for(*kind) + 1 >= now.number_for(*kind))
            {
                let has_counted = |group: &&ModelQuotas| {
                    group.counted_since(kind).is_some_and(|since| since <= call.cursor.started_at)
                        && names.iter().any(|name| group.patterns().allows(name))
                };
                let own = is_counted(kind).then_some(owner);
                let scopes = groups.iter().filter(has_counted).map(|group| group.scope(owner)).chain(own);
                all.extend(scopes.map(|scope| BudgetWindow {
                    owner,
                    scope,
                    kind,
                    window: counted_windows.number_for(kind),
                }));
            }
        }
        Ok(all)
    }

    /// Returns the ancestors of the request's team at the time of the request. The record itself lists only those with
    /// general quotas.
    async fn ancestors(&mut self, call: &Call) -> Result<BTreeSet<Scope>, StoreError> {
        if self.links.is_none() {
            self.links = Some(TeamLinks::load_all(self.identity.database()).await?);
        }
        let linked = self
            .links
            .iter()
            .zip(call.owners[2])
            .flat_map(|(links, team)| links.ancestors(TeamId(team), call.cursor.started_at));
        Ok(linked.chain(call.counted.listed_teams().map(|it| it.team)).map(TeamId::scope).collect())
    }

    async fn load(&mut self, owner: Scope) -> Result<&CachedLimits, StoreError> {
        let vacant = match self.cache.entry(owner) {
            Entry::Occupied(known) => return Ok(known.into_mut()),
            Entry::Vacant(vacant) => vacant,
        };
        let found = match owner.kind {
            ScopeKind::Key => self
                .identity
                .key(&KeyRef::Id(KeyId(owner.id)))
                .await
                .map(|key| (key.limits, key.version, key.stored.model_quotas)),
            kind => self
                .identity
                .owner(kind, &OwnerRef::Id(owner.id))
                .await
                .map(|one| (one.limits, one.version, one.model_quotas)),
        };
        Ok(vacant.insert(match found {
            Ok((limits, version, groups)) => Some((limits.to_tenant_limits(owner, version, wall_us()), groups)),
            Err(StoreError::NotFound(_)) => None,
            Err(error) => return Err(error),
        }))
    }
}
