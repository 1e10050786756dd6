//! Resolves the parents of the teams in a sync.

use super::rows::SourceRow;
use super::{FieldChanges, SyncPlanner};
use crate::error::AdminError;
use admin_api::{JsonObject, Row};
use ledger::model::{ANCESTORS_MAX, ScopeKind, TeamId};
use std::collections::{HashMap, HashSet};
use store::identity::Owner;

/// Sorts the rows, each with its index in the request, so that a parent is written before its subteams.
fn sort_parents_first(rows: &mut [(usize, SourceRow)]) {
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

/// Returns the users or teams that a row can match by name. A new team can take over the name of a team that another
/// row renames, so a team that a row matches by its origin is omitted.
pub(super) fn names_to_match<'a>(
    kind: ScopeKind,
    known: &'a [Owner],
    rows: &[(usize, SourceRow)],
) -> HashMap<&'a str, &'a Owner> {
    let origins: HashSet<&str> = rows.iter().filter_map(|(_, row)| row.origin.as_deref()).collect();
    let is_matched =
        |owner: &Owner| owner.source.as_ref().is_some_and(|source| origins.contains(source.origin.as_str()));
    let free = known.iter().filter(|owner| kind != ScopeKind::Team || !is_matched(owner));
    free.map(|owner| (owner.name.as_str(), owner)).collect()
}

impl SyncPlanner<'_> {
    /// Returns the rows in the order in which they are written, each with its index in the request.
    pub(super) fn ordered_rows<T>(&self, kind: ScopeKind, rows: Vec<Row<T>>) -> Vec<(usize, SourceRow)> {
        let mut rows: Vec<_> =
            rows.into_iter().map(|row| SourceRow::new(&self.source_name, row.fields)).enumerate().collect();
        if kind == ScopeKind::Team {
            sort_parents_first(&mut rows);
        }
        rows
    }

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
        Ok(Some(parent))
    }
}
