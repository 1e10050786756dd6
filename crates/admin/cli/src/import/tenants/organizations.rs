//! Converts a LiteLLM proxy's organizations to parent teams.

use super::{DERIVED_COLUMNS, Reader, UniqueNames};
use crate::import::input::Input;
use crate::import::limits::{RowLimits, Spend};
use crate::import::model_access::ModelAccess;
use crate::import::unused::report_restrictions;

pub(super) const TABLE: &str = "LiteLLM_OrganizationTable";

/// Returns the ID under which an organization is imported. LiteLLM lets a team have the same ID as an organization.
fn team_id(organization_id: &str) -> String {
    format!("organization:{organization_id}")
}

impl Reader<'_, '_> {
    /// Returns the ID under which the organization of a team or key is imported, if the row has an organization.
    pub(super) fn organization_of(&self, row: Input<'_>) -> Option<String> {
        row.get("organization_id").text().filter(|id| self.organizations.contains(*id)).map(team_id)
    }

    /// Reads the organizations. `names` contains the names of the teams, which keep a name that both have.
    pub(super) fn read_organizations(&mut self, names: &mut UniqueNames) {
        let mut teams = Vec::new();
        for row in self.source.rows(TABLE) {
            let Some(id) = row.get("organization_id").text() else { continue };
            let alias = row.get("organization_alias").text().unwrap_or(id);
            let suffix = if names.0.contains(alias) { " (organization)" } else { "" };
            let name = names.assign(&format!("{alias}{suffix}"), id);
            let subject = &format!("organization {name}");
            row.describe(subject).consume_members(&DERIVED_COLUMNS);
            self.report.add_exact(subject, "organization_id", "Imported as a parent team");
            // Opening the metadata makes its unused members visible one by one.
            row.get("metadata").describe(subject);
            let mut limits = RowLimits::default();
            match row.get("budget_id").text().and_then(|id| self.budgets.get(id)).copied() {
                Some(budget) => {
                    limits.add_row(budget, Spend::read(row, budget), subject, self.report);
                    report_restrictions(budget, subject, self.report);
                }
                None => row.get("spend").consume(),
            }
            let access = ModelAccess::read(row.get("models"), self.models);
            teams.push(self.finish_team(row, (&team_id(id), &name), &limits, &access, subject));
        }
        // An organization must be renamed before a new team can take its name.
        teams.append(&mut self.tenants.teams);
        self.tenants.teams = teams;
    }
}
