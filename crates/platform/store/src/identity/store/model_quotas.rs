//! SQL storage for per-model quotas. They are a column of their key, user or team, and share its version.

use super::{Store, commit, outbox, rows};
use crate::audit::{self, Actor, Target};
use crate::db::DbTransaction;
use crate::db::sql::dynamic_sql;
use crate::error::StoreError;
use crate::format;
use crate::role::Role;
use base::clock::wall_us;
use ledger::model::{Scope, ScopeKind};
use serde_json::json;
use tenants::limits::{Limits, LimitsChange};
use tenants::model_quotas;

/// The key, user or team that a per-model quota belongs to, with the models that the quota covers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ModelQuotaOwner {
    /// The key, user or team that owns the quotas.
    pub scope: Scope,
    /// The owner's name.
    pub name: String,
    /// The models to which the quotas apply.
    pub models: Vec<String>,
}

fn table(kind: ScopeKind) -> &'static str {
    match kind {
        ScopeKind::Team => "teams",
        ScopeKind::User => "users",
        ScopeKind::Key | ScopeKind::Session => "api_keys",
    }
}

impl Store {
    pub(in crate::identity) async fn set_model_quotas(
        &self,
        owner: Scope,
        models: &[String],
        requested: &LimitsChange,
        actor: &Actor,
    ) -> Result<(), StoreError> {
        let table = table(owner.kind);
        let mut tx = self.begin().await?;
        // A no-op update locks the row.
        let lock = dynamic_sql(format!("UPDATE {table} SET name = name WHERE id = $1 RETURNING name, model_quotas"));
        let row =
            tx.fetch_optional(lock.bind(owner.id)).await?.ok_or(StoreError::NotFound(format::kind(owner.kind)))?;
        let mut all = rows::model_quotas(&row)?;
        let [old, new] = model_quotas::set(&mut all, owner, models, requested, wall_us())?;
        if owner.kind != ScopeKind::Team {
            record_admin_quotas(&mut tx, owner, models, [&old, &new], requested, actor).await?;
        }
        let update = dynamic_sql(format!("UPDATE {table} SET model_quotas = $2 WHERE id = $1"));
        tx.run(update.bind(owner.id).bind(model_quotas::encode(&all).as_deref())).await?;
        outbox::increment_version(&mut tx, owner).await?;
        let mut detail = audit::with_before(json!({ "models": models, "limits": new }), &json!({ "limits": old }));
        if let Some(before) = detail.get_mut("before") {
            before["models"] = models.into();
        }
        let target = Target { kind: "quota", id: &format::scope(owner), name: &row.text("name")? };
        audit::record_event(&mut tx, actor, "quota.set", target, &detail).await?;
        commit(tx).await
    }

    /// Returns the key, user or team that owns a set of per-model quotas. `quota_scope` is the scope under which usage
    /// of those quotas is counted. Returns `None` if the quotas no longer exist.
    pub(in crate::identity) async fn model_quota_owner(
        &self,
        quota_scope: Scope,
    ) -> Result<Option<ModelQuotaOwner>, StoreError> {
        let [first, last] = quota_scope.owner_id_range();
        let query = dynamic_sql(format!(
            "SELECT id, name, model_quotas FROM {} WHERE id >= $1 AND id <= $2",
            table(quota_scope.kind)
        ));
        for row in self.fetch_all(query.bind(first).bind(last)).await? {
            let scope = Scope { kind: quota_scope.kind, id: row.bytes("id")? };
            if let Some(group) = rows::model_quotas(&row)?.into_iter().find(|group| group.scope(scope) == quota_scope) {
                return Ok(Some(ModelQuotaOwner { scope, name: row.text("name")?, models: group.models }));
            }
        }
        Ok(None)
    }
}

/// Records which of the per-model quotas for `models` were set by an admin, so that team leads cannot loosen them
/// later. Fails if `actor` is a team lead and the change from `old` to `new` loosens an admin-set quota.
async fn record_admin_quotas(
    tx: &mut DbTransaction,
    owner: Scope,
    models: &[String],
    [old, new]: [&Limits; 2],
    requested: &LimitsChange,
    actor: &Actor,
) -> Result<(), StoreError> {
    let table = table(owner.kind);
    let role = if owner.kind == ScopeKind::User { "role" } else { "CAST(NULL AS TEXT) AS role" };
    let query = dynamic_sql(format!("SELECT admin_settings, suspended_at, {role} FROM {table} WHERE id = $1"));
    let row = tx.fetch_optional(query.bind(owner.id)).await?.ok_or(StoreError::NotFound(format::kind(owner.kind)))?;
    let mut settings = rows::admin_settings(&row)?;
    let prefix = format!("{}\n", model_quotas::normalize(models).join("\n"));
    if actor.is_team_lead() {
        let is_lead = rows::optional_role(&row, "role")? == Some(Role::TeamLead);
        let mut binding = settings.clone();
        binding.record_limits(&prefix, old, |_| is_lead);
        binding.check_limits(&prefix, old, new)?;
    }
    settings.record_limits(&prefix, new, |name| actor.is_admin() && requested.sets(name));
    let update = dynamic_sql(format!("UPDATE {table} SET admin_settings = $2 WHERE id = $1"));
    tx.run(update.bind(owner.id).bind(settings.encode().as_str())).await?;
    Ok(())
}
