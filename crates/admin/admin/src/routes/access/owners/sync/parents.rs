//! Resolves the parents of the teams in a sync.

use super::rows::SourceRow;
use super::{FieldChanges, SyncPlanner};
use crate::error::AdminError;
use crate::routes::access::owners::settings::require_parents;
use admin_api::JsonObject;
use ledger::model::{ANCESTORS_MAX, ScopeKind, TeamId};
use std::collections::HashMap;
use store::identity::Owner;

/// Sorts the rows, each with its index in the request, so that a parent is written before its subteams.
pub(super) fn sort_parents_first(rows: &mut [(usize, SourceRow)]) {
    let text = |row: &SourceRow, field: &str| Some(row.fields.get(field)?.as_str()?.to_owned());
    let by_name = rows.iter().filter_map(|(_, row)| Some((text(row, "name")?, text(row, "parent"))));
    let by_id = rows.iter().filter_map(|(_, row)| {
        let (_, source_id) = row.origin.as_deref()?.split_once(':')?;
        Some((source_id.to_owned(), text(row, "parent")))
    });
    let parents: HashMap<String, Option<String>> = by_name.chain(by_id).collect();
    rows.sort_by_cached_key(|(_, row)| {
        let ancestors = std::iter::successors(text(row, "parent"), |team| parents.get(team)?.clone());
        // The limit ends a cycle, which is rejected later.
        ancestors.take(ANCESTORS_MAX + 1).count()
    });
}

impl SyncPlanner<'_> {
    /// Removes `parent` from a team's `fields` and returns its ID, if it refers to a team of this sync. Such a team may
    /// not be in the database yet.
    pub(super) fn take_parent(
        &self,
        fields: &mut JsonObject,
        changes: &mut FieldChanges,
        found: Option<&Owner>,
    ) -> Result<Option<TeamId>, AdminError> {
        if self.refers_to_removed(fields, "parent", ScopeKind::Team) {
            fields.remove("parent");
            changes.remove("parent");
        }
        let by_source_id = self.take_id(fields, "parent", ScopeKind::Team);
        let by_name = || self.team_ids.get(fields.get("parent")?.as_str()?).copied();
        let Some(parent) = by_source_id.or_else(by_name).map(TeamId) else { return Ok(None) };
        fields.remove("parent");
        if found.is_some_and(|team| team.parent == Some(parent)) {
            changes.remove("parent");
            return Ok(None);
        }
        require_parents(self.admin)?;
        Ok(Some(parent))
    }
}
