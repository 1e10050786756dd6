//! Finds active keys that have a budget, for warnings about models without a price.

use super::keys::keys_where;
use super::{Store, rows};
use crate::error::StoreError;
use crate::identity::Caller;
use ledger::model::{Scope, ScopeKind};
use std::sync::Arc;

/// The number of keys that one query reads.
const PAGE_SIZE: u64 = 1_000;

/// The columns of a key, user or team that can hold a budget.
const BUDGET_COLUMNS: [&str; 6] = [
    "budget_hour_nano_usd",
    "budget_day_nano_usd",
    "budget_week_nano_usd",
    "budget_nano_usd",
    "budget_total_nano_usd",
    "session_budget_nano_usd",
];

impl Store {
    pub(in crate::identity) async fn keys_with_budgets(
        &self,
        owner: Option<Scope>,
        is_wanted: &(dyn Fn(&Caller) -> bool + Sync),
        limit: usize,
    ) -> Result<Vec<Arc<Caller>>, StoreError> {
        let budget_condition = |prefix: &str| {
            let budgets = BUDGET_COLUMNS.map(|column| format!("{prefix}{column} > 0")).join(" OR ");
            format!("{budgets} OR {prefix}model_quotas IS NOT NULL")
        };
        let has_budget = ["", "user_", "team_", "parent_", "grandparent_"].map(budget_condition).join(" OR ");
        let owner_condition = match owner.map(|owner| owner.kind) {
            None => "",
            Some(ScopeKind::User) => "AND user_id = $4",
            Some(ScopeKind::Team) => "AND $4 IN (team_id, parent_id, grandparent_id)",
            Some(ScopeKind::Key | ScopeKind::Session) => "AND id = $4",
        };
        let condition = format!(
            "id > $1 AND revoked_at IS NULL AND disabled_at IS NULL AND (expires_at IS NULL OR expires_at > $3) {owner_condition} \
             AND ({has_budget}) ORDER BY id LIMIT $2"
        );
        let mut found = Vec::new();
        let mut after = [0_u8; 16];
        while found.len() < limit {
            let query = keys_where(&condition).bind(after).bind(PAGE_SIZE).bind(base::clock::wall_us());
            let page = self.fetch_all(query.bind_all(owner.map(|owner| owner.id.into()))).await?;
            let Some(last) = page.last() else { break };
            after = last.bytes("id")?;
            let keys = page.iter().filter_map(|row| rows::key(row).ok()).map(|key| key.caller);
            found.extend(keys.filter(|key| key.has_budget() && is_wanted(key)).take(limit - found.len()));
        }
        Ok(found)
    }
}
