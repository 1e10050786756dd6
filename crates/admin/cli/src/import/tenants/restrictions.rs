//! Finds the keys and teams that a row in another LiteLLM table restricts, and suspends every key, user and team with a
//! restriction that the gateway cannot enforce.

use super::{Reader, Tenants};
use crate::import::input::Input;
use crate::import::report::ImportReport;
use std::collections::BTreeSet;

const END_USERS: &str = "Limit them with `gateway key update KEY --end-user-from user --end-user-profile PROFILE`";
const SHARED_BUDGET: &str = "It has a shared budget or a model list. Set limits on the API keys or their team instead";

impl Reader<'_, '_> {
    /// Reads the tables whose rows restrict the keys and teams that use them.
    pub(super) fn read_restrictions(&mut self) {
        for (table, id, field) in [
            ("LiteLLM_EndUserTable", "user_id", "end user"),
            ("LiteLLM_TagTable", "tag_name", "metadata.tags"),
            ("LiteLLM_ModelAccessGroupBudgetTable", "access_group_name", "models"),
            ("LiteLLM_ObjectPermissionTable", "object_permission_id", "object_permission_id"),
        ] {
            let columns = ["budget_id", "blocked", "models", "allowed_model_region", "vector_stores"];
            let rows = self.source.rows(table).inspect(|row| row.consume());
            let rows = rows.filter(|row| columns.iter().any(|column| !row.get(column).is_off()));
            let ids: Vec<&str> = rows.filter_map(|row| row.get(id).text()).collect();
            // LiteLLM adds a row for each end user and tag that it sees, so the rows are counted, not listed.
            if !ids.is_empty() {
                let note = "Not imported. The API keys and teams that use these rows are imported as suspended";
                self.report.add_manual(&base::format::plural(ids.len() as u64, "row"), table, note);
            }
            self.restricted.extend(ids.into_iter().map(|id| (field, id)));
        }
        for day in self.source.rows("LiteLLM_DailyEndUserSpend").inspect(|day| day.consume()).map(Input::peek) {
            if day["end_user_id"].as_str().is_some_and(|id| self.restricted.contains(&("end user", id))) {
                self.restricted.extend(day["api_key"].as_str().map(|hash| ("end users", hash)));
            }
        }
    }

    /// Reports each restriction in another table that applies to the key, user, team or organization in `row`.
    pub(super) fn check_references(&mut self, row: Input<'_>, subject: &str) {
        let row = row.peek();
        for (field, value, step) in [
            ("end users", &row["token"], END_USERS),
            ("metadata.tags", &row["metadata"]["tags"], SHARED_BUDGET),
            ("models", &row["models"], SHARED_BUDGET),
            ("object_permission_id", &row["object_permission_id"], "It limits models or vector stores"),
        ] {
            let mut ids = value.as_array().into_iter().flatten().chain([value]).filter_map(|id| id.as_str());
            if ids.any(|id| self.restricted.contains(&(field, id))) {
                self.report.add_unenforced(subject, field, step);
            }
        }
    }
}

impl Tenants {
    /// Suspends each key, user and team that has a restriction that the gateway cannot enforce.
    pub(in crate::import) fn suspend_unenforced(&mut self, report: &ImportReport) {
        let subjects: BTreeSet<&str> = report.unenforced().map(|(subject, _)| subject).collect();
        let keys = self.keys.iter_mut().map(|key| (&["key"][..], &key.name, &mut key.settings.suspended));
        let users = self.users.iter_mut().map(|one| (&["user"][..], &one.name, &mut one.settings.owner.suspended));
        let kinds = &["team", "organization"][..];
        let teams = self.teams.iter_mut().map(|team| (kinds, &team.name, &mut team.settings.owner.suspended));
        for (kinds, name, suspended) in keys.chain(users).chain(teams) {
            let name = name.as_deref().unwrap_or_default();
            if kinds.iter().any(|kind| subjects.contains(format!("{kind} {name}").as_str())) {
                *suspended = Some(true);
            }
        }
    }
}
