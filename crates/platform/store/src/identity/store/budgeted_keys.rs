//! Finds active keys that have a budget, for warnings about models without a price.

use super::key_query::keys_where;
use super::{KEY_TEAM, Store};
use crate::error::StoreError;
use crate::identity::Caller;
use crate::team_tree::with_subteams_sql;
use ledger::model::{Scope, ScopeKind};
use std::sync::Arc;

/// The number of keys that one query reads.
const PAGE_SIZE: u64 = 1_000;

impl Store {
    pub(in crate::identity) async fn keys_with_budgets(
        &self,
        owner: Option<Scope>,
        is_wanted: &(dyn Fn(&Caller) -> bool + Sync),
        limit: usize,
    ) -> Result<Vec<Arc<Caller>>, StoreError> {
        let owner_condition = match owner.map(|owner| owner.kind) {
            None => String::new(),
            Some(ScopeKind::User) => "AND user_id = $4".to_owned(),
            Some(ScopeKind::Team) => format!("AND {KEY_TEAM} IN ({})", with_subteams_sql("$4")),
            Some(ScopeKind::Key | ScopeKind::Session) => "AND id = $4".to_owned(),
        };
        let condition = format!(
            "id > $1 AND revoked_at IS NULL AND (expires_at IS NULL OR expires_at > $3) {owner_condition} ORDER BY id LIMIT $2"
        );
        let mut found = Vec::new();
        let mut after = [0_u8; 16];
        while found.len() < limit {
            let query = keys_where(&condition).bind(after).bind(PAGE_SIZE).bind(base::clock::wall_us());
            let page = self.keys(query.bind_all(owner.map(|owner| owner.id.into()))).await?;
            let Some(last) = page.iter().map(|key| key.id.0).max() else { break };
            after = last;
            let keys = page.into_iter().filter(|key| !key.is_disabled()).map(|key| key.caller);
            found.extend(keys.filter(|key| key.has_budget() && is_wanted(key)).take(limit - found.len()));
        }
        Ok(found)
    }
}
