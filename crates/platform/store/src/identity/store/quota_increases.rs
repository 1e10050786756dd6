//! Temporary quota increases, which are reverted automatically when they expire. If the quota is changed manually or
//! through a profile in the meantime, the new value is kept.

use super::keys::update_key;
use super::owners::update;
use super::{Store, commit, outbox};
use crate::audit::{self, Actor, Target};
use crate::db::DbTransaction;
use crate::db::sql::{Row, sql};
use crate::error::StoreError;
use crate::format;
use crate::identity::{parse_quota, quota_name};
use crate::role::Role;
use ledger::model::{KeyId, QuotaKind, Scope, ScopeKind};
use serde_json::json;
use tenants::key::{KeyPatch, KeyRef};
use tenants::limits::{Limits, LimitsChange};
use tenants::owner::{OwnerPatch, OwnerRef};

/// A temporary increase of a quota.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QuotaIncrease {
    /// The key, user or team whose quota is increased.
    pub scope: Scope,
    /// The quota that is increased.
    pub quota: QuotaKind,
    /// The size of the increase, in the quota's unit (tokens, requests or nano-USD).
    pub amount: u64,
    /// The time at which the increase expires, in microseconds since the Unix epoch.
    pub ends_at: u64,
    /// The value to which the quota was raised. On expiry, the increase is reverted only if the quota still has this
    /// value.
    pub raised_to: u64,
}

impl Store {
    /// Returns the temporary quota increases of a key, user or team.
    pub(in crate::identity) async fn quota_increases(&self, tenant: Scope) -> Result<Vec<QuotaIncrease>, StoreError> {
        let query = sql("SELECT scope_kind, scope_id, quota, amount, ends_at, raised_to FROM extra_limits \
                         WHERE scope_kind = $1 AND scope_id = $2 ORDER BY quota");
        self.fetch_all(query.bind(format::kind(tenant.kind)).bind(tenant.id)).await?.iter().map(read).collect()
    }

    /// Returns the temporary quota increases of all keys, users and teams.
    pub(in crate::identity) async fn all_quota_increases(&self) -> Result<Vec<QuotaIncrease>, StoreError> {
        let query = sql("SELECT scope_kind, scope_id, quota, amount, ends_at, raised_to FROM extra_limits \
                         ORDER BY scope_kind, scope_id, quota LIMIT 10000");
        self.fetch_all(query).await?.iter().map(read).collect()
    }

    /// Temporarily raises the `quota` of `tenant` by `amount`, until `ends_at` in microseconds since the Unix epoch.
    /// Replaces any existing increase of that quota.
    pub(in crate::identity) async fn grant_increase(
        &self,
        tenant: Scope,
        quota: QuotaKind,
        amount: u64,
        ends_at: u64,
        actor: &Actor,
    ) -> Result<(), StoreError> {
        let mut tx = self.begin().await?;
        grant(&mut tx, tenant, quota, amount, ends_at, actor).await?;
        commit(tx).await
    }

    /// Reverts the temporary quota increases that have expired by `now`, and returns how many there were. If an
    /// increase cannot be reverted, it stays for the next call and the other increases are still reverted.
    pub(in crate::identity) async fn expire_increases(&self, now: u64, actor: &Actor) -> Result<usize, StoreError> {
        let due =
            sql("SELECT scope_kind, scope_id, quota, amount, ends_at, raised_to FROM extra_limits WHERE ends_at <= $1");
        let due: Vec<QuotaIncrease> =
            self.fetch_all(due.bind(now)).await?.iter().map(read).collect::<Result<_, _>>()?;
        let mut outcome = Ok(due.len());
        for increase in &due {
            match self.expire_increase(increase, actor).await {
                Ok(()) => {}
                Err(error @ (StoreError::Down(_) | StoreError::Indeterminate(_))) => return Err(error),
                Err(error) => outcome = Err(error),
            }
        }
        outcome
    }

    async fn expire_increase(&self, increase: &QuotaIncrease, actor: &Actor) -> Result<(), StoreError> {
        let mut tx = self.begin().await?;
        // Another node may already have reverted the increase.
        if find(&mut tx, increase.scope, increase.quota).await?.as_ref() != Some(increase) {
            return Ok(());
        }
        revert_increase(&mut tx, increase, actor).await?;
        let detail = json!({ quota_name(increase.quota): increase.amount });
        record_audit(&mut tx, "extra.end", increase.scope, &detail, actor).await?;
        commit(tx).await
    }
}

async fn grant(
    tx: &mut DbTransaction,
    tenant: Scope,
    quota: QuotaKind,
    amount: u64,
    ends_at: u64,
    actor: &Actor,
) -> Result<(), StoreError> {
    if let Some(before) = find(tx, tenant, quota).await? {
        revert_increase(tx, &before, actor).await?;
    }
    if amount > 0 {
        let now = load_limits(tx, tenant).await?.quota(quota);
        if now == 0 {
            let problem = format!(
                "The quota `{}` is not set, so it cannot be temporarily increased. Set the quota first.",
                quota_name(quota)
            );
            return Err(StoreError::Invalid { field: "quota", problem });
        }
        let raised_to = now.saturating_add(amount);
        set_quota(tx, tenant, quota, raised_to, actor).await?;
        let insert = sql("INSERT INTO extra_limits (scope_kind, scope_id, quota, amount, ends_at, raised_to) \
                          VALUES ($1, $2, $3, $4, $5, $6)");
        let insert = insert.bind(format::kind(tenant.kind)).bind(tenant.id).bind(quota_name(quota));
        tx.run(insert.bind(amount).bind(ends_at).bind(raised_to)).await?;
    }
    record_audit(tx, "extra.give", tenant, &json!({ quota_name(quota): amount, "until": ends_at }), actor).await
}

/// Adds `amount` to a quota's temporary increase. The combined increase expires at the later of the two times.
pub(super) async fn grant_on_top(
    tx: &mut DbTransaction,
    tenant: Scope,
    quota: QuotaKind,
    amount: u64,
    ends_at: u64,
    actor: &Actor,
) -> Result<(), StoreError> {
    // The write locks the owner's row, so that a concurrent increase cannot replace this one.
    outbox::increment_version(tx, tenant).await?;
    let current = load_limits(tx, tenant).await?.quota(quota);
    let before = find(tx, tenant, quota).await?.filter(|before| before.raised_to == current);
    let (earlier, earlier_end) = before.map_or((0, 0), |before| (before.amount, before.ends_at));
    grant(tx, tenant, quota, amount.saturating_add(earlier), ends_at.max(earlier_end), actor).await
}

/// Raises a quota as a user with `role`, without an audit event, to find out whether that role is allowed to.
pub(super) async fn try_raise(
    tx: &mut DbTransaction,
    tenant: Scope,
    quota: QuotaKind,
    role: Role,
) -> Result<(), StoreError> {
    let raised = load_limits(tx, tenant).await?.quota(quota).saturating_add(1);
    set_quota(tx, tenant, quota, raised, &Actor::node().with_role(role)).await
}

/// Deletes an increase and restores the quota's previous value, unless the quota has been changed since or its
/// key, user or team has been deleted.
async fn revert_increase(tx: &mut DbTransaction, increase: &QuotaIncrease, actor: &Actor) -> Result<(), StoreError> {
    let delete = sql("DELETE FROM extra_limits WHERE scope_kind = $1 AND scope_id = $2 AND quota = $3")
        .bind(format::kind(increase.scope.kind))
        .bind(increase.scope.id)
        .bind(quota_name(increase.quota));
    tx.run(delete).await?;
    if exists(tx, increase.scope).await?
        && load_limits(tx, increase.scope).await?.quota(increase.quota) == increase.raised_to
    {
        set_quota(tx, increase.scope, increase.quota, increase.raised_to.saturating_sub(increase.amount), actor)
            .await?;
    }
    Ok(())
}

/// Returns whether the key, user or team exists and has not been revoked or deleted.
async fn exists(tx: &mut DbTransaction, tenant: Scope) -> Result<bool, StoreError> {
    let query = sql(match tenant.kind {
        ScopeKind::Key => "SELECT id FROM api_keys WHERE id = $1 AND revoked_at IS NULL",
        ScopeKind::Team => "SELECT id FROM teams WHERE id = $1 AND disabled_at IS NULL",
        _ => "SELECT id FROM users WHERE id = $1 AND disabled_at IS NULL",
    });
    Ok(tx.fetch_optional(query.bind(tenant.id)).await?.is_some())
}

async fn set_quota(
    tx: &mut DbTransaction,
    tenant: Scope,
    quota: QuotaKind,
    value: u64,
    actor: &Actor,
) -> Result<(), StoreError> {
    let mut limits = LimitsChange::default();
    limits.set(quota_name(quota), Some(value));
    limits.beyond_profile = true;
    match tenant.kind {
        ScopeKind::Key => {
            let requested = KeyPatch { limits, ..KeyPatch::default() };
            update_key(tx, &KeyRef::Id(KeyId(tenant.id)), &requested, actor).await?;
        }
        kind => {
            let requested = OwnerPatch { limits, ..OwnerPatch::default() };
            update(tx, kind, &OwnerRef::Id(tenant.id), &requested, actor).await?;
        }
    }
    Ok(())
}

async fn load_limits(tx: &mut DbTransaction, tenant: Scope) -> Result<Limits, StoreError> {
    match tenant.kind {
        ScopeKind::Key => super::keys::load_limits(tx, KeyId(tenant.id)).await,
        kind => super::owners::load_limits(tx, kind, tenant.id).await,
    }
}

async fn find(tx: &mut DbTransaction, tenant: Scope, quota: QuotaKind) -> Result<Option<QuotaIncrease>, StoreError> {
    let query = sql("SELECT scope_kind, scope_id, quota, amount, ends_at, raised_to FROM extra_limits \
                     WHERE scope_kind = $1 AND scope_id = $2 AND quota = $3")
    .bind(format::kind(tenant.kind))
    .bind(tenant.id)
    .bind(quota_name(quota));
    tx.fetch_optional(query).await?.as_ref().map(read).transpose()
}

fn read(row: &Row) -> Result<QuotaIncrease, StoreError> {
    let kind = row.text("scope_kind")?;
    let kind =
        [ScopeKind::Key, ScopeKind::User, ScopeKind::Team].into_iter().find(|known| format::kind(*known) == kind);
    let kind = kind.ok_or_else(|| StoreError::Corrupt("a temporary quota increase has no owner".to_owned()))?;
    Ok(QuotaIncrease {
        scope: Scope { kind, id: row.bytes("scope_id")? },
        quota: parse_quota("quota", &row.text("quota")?)?,
        amount: row.unsigned("amount")?,
        ends_at: row.unsigned("ends_at")?,
        raised_to: row.unsigned("raised_to")?,
    })
}

pub(super) async fn record_audit(
    tx: &mut DbTransaction,
    action: &str,
    tenant: Scope,
    detail: &serde_json::Value,
    actor: &Actor,
) -> Result<(), StoreError> {
    let scope = format::scope(tenant);
    audit::record_event(tx, actor, action, Target { kind: "quota", id: &scope, name: &scope }, detail).await
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::identity::{Identity, KeySettings, OwnerSettings};
    use ledger::model::QuotaWindow;
    use ledger::model::TeamId;

    #[tokio::test]
    async fn increases_expire_despite_deleted_owners_and_an_unreadable_key_is_retried() {
        let dir = tempfile::tempdir().unwrap();
        let identity = Identity::open(&format!("sqlite:{}", dir.path().join("identity.db").display())).await.unwrap();
        identity.database().prepare().await.unwrap();
        let actor = Actor::node();
        let quota = QuotaWindow::Day.tokens();
        let limits = Limits::default().with_quota(quota, 100);
        let team = OwnerSettings { limits, ..OwnerSettings::named(ScopeKind::Team, "deleted") };
        let team = identity.create_owner(team, None, &actor).await.unwrap();
        let user = OwnerSettings {
            limits,
            team: Some(TeamId(team.scope.id)),
            ..OwnerSettings::named(ScopeKind::User, "member")
        };
        let user = identity.create_owner(user, None, &actor).await.unwrap().scope;
        let mut keys = Vec::new();
        for (name, team) in [("unreadable", None), ("orphan", Some(team.scope.id))] {
            let new = KeySettings { limits, team: team.map(TeamId), ..KeySettings::named(name) };
            let (key, _) = identity.create_key(&new, None, &actor).await.unwrap();
            keys.push(key.caller.key_id().scope());
        }
        for (ends_at, scope) in (1..).zip([keys[0], team.scope, user, keys[1]]) {
            identity.grant_increase(scope, quota, 50, ends_at, &actor).await.unwrap();
        }
        identity.remove_owner(&team, &actor).await.unwrap();
        // Earlier releases did not revoke a deleted team's keys.
        identity.database().run(sql("UPDATE api_keys SET revoked_at = NULL")).await.unwrap();
        let set_models = async |models: &str| {
            let update = sql("UPDATE api_keys SET models = $1 WHERE name = 'unreadable'").bind(models);
            identity.database().run(update).await.unwrap();
        };
        let key_quota = async |key: Scope| identity.key(&KeyRef::Id(KeyId(key.id))).await.unwrap().limits.quota(quota);

        set_models("7").await;
        identity.expire_increases(9).await.unwrap_err();
        let pending = identity.all_quota_increases().await.unwrap();
        assert_eq!(pending.iter().map(|increase| increase.scope).collect::<Vec<_>>(), [keys[0]]);
        assert_eq!(identity.owner(ScopeKind::User, &OwnerRef::Id(user.id)).await.unwrap().limits.quota(quota), 100);
        assert_eq!(key_quota(keys[1]).await, 100);

        set_models("[]").await;
        assert_eq!(identity.expire_increases(9).await.unwrap(), 1);
        assert_eq!(key_quota(keys[0]).await, 100);
    }
}
