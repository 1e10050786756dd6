//! Describes the plan of a sync row by row.

use crate::plans::draft::Draft;
use crate::plans::entries::{NAME, Place, Section, Step};
use crate::plans::tenants::default_value;
use admin_api::access::sync::{SyncChange, SyncResult, SyncStep};
use serde_json::Value;
use std::collections::HashMap;

/// The result of reading one row, or a user who is suspended for having no row.
pub(super) struct RowReport {
    pub(super) section: Section,
    pub(super) at: Option<usize>,
    pub(super) name: String,
    pub(super) state: RowState,
}

/// The effect of a row on the document.
pub(super) enum RowState {
    /// The row is the entry with this name.
    Entry(String),
    Skipped(&'static str),
    Rejected(String),
}

impl RowReport {
    pub(super) fn step(&self, action: &str, changes: Vec<SyncChange>, why: Option<String>) -> SyncStep {
        let kind = self.section.tenant_kind().unwrap_or_default().to_owned();
        SyncStep { kind, at: self.at, name: self.name.clone(), did: action.to_owned(), changes, why }
    }
}

/// The rows of a sync, and the parts of its result that do not depend on the plan.
#[derive(Default)]
pub(super) struct Report {
    pub(super) rows: Vec<RowReport>,
    pub(super) result: SyncResult,
}

impl Report {
    /// Returns the outcome of each row. Takes the rejections of the rows out of `draft`.
    pub(super) fn finish(self, draft: &mut Draft) -> SyncResult {
        let Self { rows, mut result } = self;
        let steps: HashMap<Place, &Step> = draft.steps.iter().map(|step| (step.place(), step)).collect();
        for mut row in rows {
            let mut step = None;
            if let RowState::Entry(name) = &row.state {
                let place = (row.section, name.clone());
                step = steps.get(&place);
                if let Some(error) = draft.rejections.remove(&place) {
                    row.state = RowState::Rejected(error.to_string());
                } else if draft.target.erased.contains(&place) {
                    row.state = RowState::Skipped("The user was erased from this gateway, so it is not created again.");
                }
            }
            let (count, action) = match (&row.state, step) {
                (RowState::Rejected(why), _) => {
                    result.refused += 1;
                    result.steps.push(row.step("refuse", Vec::new(), Some(why.clone())));
                    continue;
                }
                (RowState::Skipped(why), _) => {
                    result.skipped.push(row.step("same", Vec::new(), Some((*why).to_owned())));
                    (&mut result.same, None)
                }
                (_, None) => (&mut result.same, None),
                (_, Some(_)) if row.at.is_none() => (&mut result.suspended, Some(("suspend", Vec::new()))),
                (_, Some(step)) if step.before.is_none() => (&mut result.made, Some(("make", changes(step)))),
                (_, Some(step)) => (&mut result.changed, Some(("change", changes(step)))),
            };
            *count += 1;
            result.steps.extend(action.map(|(action, changes)| row.step(action, changes, None)));
        }
        result
    }
}

fn changes(step: &Step) -> Vec<SyncChange> {
    let value = |field: &str, value: Option<&Value>| value.cloned().unwrap_or_else(|| default_value(field));
    let change = |field: &String| SyncChange {
        field: field.clone(),
        was: if step.before.is_none() { Value::Null } else { value(field, step.old(field)) },
        now: value(field, step.updated(field)),
    };
    let mut all: Vec<SyncChange> = step.changed_fields().map(change).collect();
    if step.before.is_none() && !step.changes(NAME) {
        all.push(SyncChange { field: NAME.to_owned(), was: Value::Null, now: step.name.as_str().into() });
    }
    all.sort_by(|one, other| one.field.cmp(&other.field));
    all
}
