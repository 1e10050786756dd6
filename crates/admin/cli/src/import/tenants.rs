//! Converts a LiteLLM proxy's teams and users to the format of `PUT /people`, and collects their spend.

mod keys;
mod organizations;
mod restrictions;

use super::input::Input;
use super::limits::{RowLimits, Spend};
use super::model_access::ModelAccess;
use super::models::Models;
use super::report::ImportReport;
use super::source::Source;
use super::unused::report_restrictions;
use admin_api::access::sync::{SyncKey, SyncTeam, SyncUser};
use admin_api::spend::external_usage::ExternalSpend;
use admin_api::{LimitsUpdate, Patch};
use gateway_config::calendar::Calendar;
use std::collections::{BTreeMap, BTreeSet};

/// The IDs in LiteLLM's user table that do not represent real users. The first stands for the proxy-wide budget, and
/// the second for the master key.
const PSEUDO_USERS: [&str; 2] = ["litellm-proxy-budget", "default_user_id"];
const NAME_CHARS_MAX: usize = 64;

/// The columns that only repeat other columns, or that contain statistics.
const DERIVED_COLUMNS: [&str; 3] = ["total_spend", "model_spend", "members"];

/// The teams, users and API keys read from LiteLLM, converted to the gateway's format.
#[derive(Debug, Default)]
pub(super) struct Tenants {
    pub(super) teams: Vec<SyncTeam>,
    pub(super) users: Vec<SyncUser>,
    pub(super) keys: Vec<SyncKey>,
    /// The limit profiles to create, by name. Each one comes from a named LiteLLM budget that API keys share.
    pub(super) profiles: BTreeMap<String, LimitsUpdate>,
    /// The spend that LiteLLM has already counted against each imported budget, so that the budgets do not restart at
    /// zero.
    pub(super) spend: Vec<TenantSpend>,
}

/// The spend against one budget of a LiteLLM team, user or key.
#[derive(Debug)]
pub(super) struct TenantSpend {
    /// `team`, `user` or `key`.
    pub(super) kind: &'static str,
    /// The owner's ID in LiteLLM.
    pub(super) id: String,
    /// The spend. Its scope has the owner's name in LiteLLM, which can differ from the name in this gateway.
    pub(super) row: ExternalSpend,
}

/// The state of reading [`Tenants`].
struct Reader<'a, 'r> {
    source: &'a Source,
    models: &'r mut Models,
    report: &'r mut ImportReport,
    tenants: Tenants,
    /// The time zone in which LiteLLM resets budgets, if it differs from the gateway's time zone.
    time_zone: Option<String>,
    budgets: BTreeMap<&'a str, Input<'a>>,
    /// The spend against each of the `budget_limits`, by the owner's ID and the budget's duration.
    window_spend: BTreeMap<(&'a str, &'a str), f64>,
    /// The IDs of the organizations.
    organizations: BTreeSet<&'a str>,
    /// The row and the allowed models of each team, by ID.
    teams: BTreeMap<&'a str, (Input<'a>, ModelAccess)>,
    /// The allowed models of each user, by ID.
    users: BTreeMap<&'a str, ModelAccess>,
    /// The allowed models of each team member with a budget, and whether the budget was imported, by team and user ID.
    members: BTreeMap<(&'a str, &'a str), (ModelAccess, bool)>,
    /// The references to restrictions in other tables, as the referring setting and its value.
    restricted: BTreeSet<(&'static str, &'a str)>,
}

impl Tenants {
    /// Reads all teams, users and keys. `gateway_zone` is the time zone in which the gateway resets budgets by default.
    pub(super) fn read(source: &Source, gateway_zone: &str, models: &mut Models, report: &mut ImportReport) -> Self {
        let mut reader = Reader {
            source,
            models,
            time_zone: Some(read_time_zone(source, gateway_zone, report)).filter(|zone| zone != gateway_zone),
            report,
            tenants: Self::default(),
            budgets: BTreeMap::new(),
            window_spend: BTreeMap::new(),
            organizations: source
                .rows(organizations::TABLE)
                .filter_map(|row| row.get("organization_id").text())
                .collect(),
            teams: BTreeMap::new(),
            users: BTreeMap::new(),
            members: BTreeMap::new(),
            restricted: BTreeSet::new(),
        };
        for row in source.rows("LiteLLM_BudgetTable") {
            let Some(id) = row.get("budget_id").text() else { continue };
            row.describe(&format!("budget {id}")).get("budget_reset_at").consume();
            reader.budgets.insert(id, row);
        }
        for row in source.rows("LiteLLM_BudgetWindowSpend") {
            row.describe("budget windows").consume_members(&["entity_type", "window_start"]);
            let [id, duration] = ["entity_id", "window_duration"].map(|name| row.get(name).text().unwrap_or_default());
            reader.window_spend.insert((id, duration), row.get("spend").number().unwrap_or(0.0));
        }
        reader.read_restrictions();
        reader.read_teams();
        reader.read_users();
        reader.read_keys();
        reader.tenants
    }
}

fn read_time_zone(source: &Source, gateway_zone: &str, report: &mut ImportReport) -> String {
    let problem = match source.resolve(source.setting("litellm_settings", "timezone")) {
        Ok(zone) if zone.is_empty() => return "UTC".to_owned(),
        Ok(zone) if zone == gateway_zone => {
            report.add_exact("the proxy", "timezone", "quotas.time_zone");
            return zone;
        }
        Ok(zone) if Calendar::for_zone(&zone).is_ok() => {
            let note =
                format!("Imported budgets reset in {zone}. Set `quotas.time_zone` to use it for new budgets too");
            report.add_approximate("the proxy", "timezone", note);
            return zone;
        }
        Ok(zone) => format!("The time zone \"{zone}\" is unknown"),
        Err(variable) => format!("{variable} is not set"),
    };
    report.add_manual("the proxy", "timezone", format!("{problem}, so imported budgets reset in UTC"));
    "UTC".to_owned()
}

impl<'a> Reader<'a, '_> {
    fn read_teams(&mut self) {
        let rows = self.source.rows("LiteLLM_ModelTable");
        let aliases: BTreeMap<i64, Input<'_>> =
            rows.filter_map(|row| Some((row.get("id").number()? as i64, row.get("aliases")))).collect();
        let mut names = UniqueNames::default();
        for row in self.source.rows("LiteLLM_TeamTable") {
            let Some(id) = row.get("team_id").text() else { continue };
            let name = names.assign(row.get("team_alias").text().unwrap_or(id), id);
            let subject = &format!("team {name}");
            row.describe(subject).consume_members(&DERIVED_COLUMNS);
            // The budget that this setting refers to is read with the team's members.
            row.get("metadata").get("team_member_budget_id").consume();
            let mut access = ModelAccess::read(row.get("models"), self.models);
            let own_aliases = row.get("model_id").number().and_then(|id| aliases.get(&(id as i64)));
            for (alias, model) in own_aliases.into_iter().flat_map(|aliases| aliases.members()) {
                if self.models.add_alias(subject, alias, model.text().unwrap_or_default(), self.report) {
                    access.allow(alias);
                }
            }
            let mut limits = RowLimits::default();
            limits.add_row(row, Spend::read(row, row), subject, self.report);
            self.add_budget_windows(row, id, &mut limits, subject);
            if row.get("blocked").is_true() {
                let note = "Imported as suspended. Run `gateway team resume` to reactivate the team";
                self.report.add_exact(subject, "blocked", note);
                limits.is_blocked = true;
            }
            let mut team = self.finish_team(row, (id, &name), &limits, &access, subject);
            team.settings.parent = Patch::set_if_some(self.organization_of(row));
            self.teams.insert(id, (row, access));
            self.tenants.teams.push(team);
        }
        self.read_organizations(&mut names);
    }

    /// Returns the team that the team or organization in `row` is imported as.
    fn finish_team(
        &mut self,
        row: Input<'_>,
        (id, name): (&str, &str),
        limits: &RowLimits,
        access: &ModelAccess,
        subject: &str,
    ) -> SyncTeam {
        self.check_references(row, subject);
        let mut team = SyncTeam { id: Some(id.to_owned()), name: Some(name.to_owned()), ..SyncTeam::default() };
        team.settings.owner.suspended = limits.is_blocked.then_some(true);
        team.settings.owner.limits = self.finish_limits(("team", id, name), limits);
        team.settings.member_models = access.to_setting(subject, self.report);
        team
    }

    fn read_users(&mut self) {
        let mut memberships: BTreeMap<&str, Vec<Input<'a>>> = BTreeMap::new();
        for row in self.source.rows("LiteLLM_TeamMembership") {
            row.describe("memberships").consume_members(&["team_id", "budget_id", "spend", "total_spend"]);
            memberships.entry(row.get("user_id").text().unwrap_or_default()).or_default().push(row);
        }
        let keys = self.source.rows("LiteLLM_VerificationToken").map(Input::peek);
        let with_personal_keys: BTreeSet<&str> =
            keys.filter(|key| key["team_id"].is_null()).filter_map(|key| key["user_id"].as_str()).collect();
        let mut names = UniqueNames::default();
        for row in self.source.rows("LiteLLM_UserTable") {
            let Some(id) = row.get("user_id").text().filter(|id| !PSEUDO_USERS.contains(id)) else {
                self.report.add_skipped("the proxy", "user_id", "LiteLLM's built-in users are not imported");
                row.consume();
                continue;
            };
            let email = row.get("user_email").text();
            let name = names.assign(row.get("user_alias").text().or(email).unwrap_or(id), id);
            let subject = &format!("user {name}");
            row.describe(subject).consume_members(&DERIVED_COLUMNS);
            let mut user = SyncUser { id: Some(id.to_owned()), name: Some(name.clone()), ..SyncUser::default() };
            user.settings.email = Patch::set_if_some(email.map(str::to_owned));
            let mut teams = row.get("teams").texts();
            teams.retain(|team| self.teams.contains_key(team.as_str()));
            user.settings.team = self.select_team(&teams, with_personal_keys.contains(id), subject);
            let mut limits = RowLimits::default();
            limits.add_row(row, Spend::read(row, row), subject, self.report);
            self.add_budget_windows(row, id, &mut limits, subject);
            self.check_references(row, subject);
            let has_budget = row.get("max_budget").is_set() || !row.get("budget_limits").is_off();
            if has_budget {
                let note = "The budget applies to all of the user's API keys, including team keys";
                self.report.add_approximate(subject, "max_budget", note);
            }
            for member in memberships.remove(id).unwrap_or_default() {
                self.add_member_budget(member, (!has_budget && teams.len() == 1).then_some(&mut limits), subject);
            }
            let is_deactivated = row.get("metadata").get("scim_active").peek() == false;
            user.settings.owner.suspended = (limits.is_blocked || is_deactivated).then_some(true);
            user.settings.owner.limits = self.finish_limits(("user", id, &name), &limits);
            self.report_role(row, &name, subject);
            let access = ModelAccess::read(row.get("models"), self.models);
            if access.0.is_some() {
                let note = "The user's allowed models are copied to each of their API keys that has no team";
                self.report.add_approximate(subject, "models", note);
            }
            self.users.insert(id, access);
            self.tenants.users.push(user);
        }
    }

    /// Adds a user's budget as a team member to `limits`. If `limits` is `None`, the budget is not imported.
    fn add_member_budget(&mut self, member: Input<'a>, mut limits: Option<&mut RowLimits>, subject: &str) {
        let find = |id: Input<'_>| self.budgets.get(id.text()?).copied();
        let own = find(member.get("budget_id"));
        let team = member.get("team_id").text().and_then(|id| self.teams.get(id));
        let default = team.and_then(|(team, _)| find(team.get("metadata").get("team_member_budget_id")));
        // The team's default applies if it is above 0 and the member has no amount of their own.
        let default = default.filter(|budget| budget.get("max_budget").number().is_some_and(|usd| usd > 0.0));
        let default = default.filter(|_| own.is_none_or(|own| !own.get("max_budget").is_set()));
        let access = ModelAccess::read(own.map_or(member.missing(), |own| own.get("allowed_models")), self.models);
        let mut unused = RowLimits::default();
        let mut discarded = ImportReport::default();
        for budget in own.into_iter().chain(default) {
            let (limits, report) = match limits.as_deref_mut() {
                Some(limits) => (limits, &mut *self.report),
                None => (&mut unused, &mut discarded),
            };
            limits.add_row(budget, Spend::read(member, budget), subject, report);
            report.add_approximate(subject, "budget as a member", "Imported as the user's own budget");
            report_restrictions(budget, subject, self.report);
        }
        let is_imported = unused.values.is_empty() && !unused.is_blocked;
        if !is_imported {
            let note = "A user has one budget across all teams. Review it with `gateway budget show`";
            self.report.add_manual(subject, "budget as a member", note);
        }
        let [team, user] = ["team_id", "user_id"].map(|column| member.get(column).text().unwrap_or_default());
        self.members.insert((team, user), (access, is_imported));
    }

    /// Adds the `budget_limits` of a team, user or key, which is a list of budgets with different reset periods.
    fn add_budget_windows(&mut self, row: Input<'a>, id: &'a str, limits: &mut RowLimits, subject: &str) {
        for budget in row.get("budget_limits").items() {
            let duration = budget.get("budget_duration").text().unwrap_or_default();
            let usd = self.window_spend.get(&(id, duration)).copied().unwrap_or(0.0);
            limits.add_budget(budget, Spend { usd, reset_at: budget.get("reset_at").text() }, subject, self.report);
        }
    }

    /// Records the spend of a team, user or key, and returns its limits in the format of the admin API.
    fn finish_limits(&mut self, (kind, id, name): (&'static str, &str, &str), limits: &RowLimits) -> LimitsUpdate {
        for (quota, (period, nano_usd)) in &limits.spend {
            let row = ExternalSpend {
                scope: format!("{kind}:{name}"),
                quota: (*quota).to_owned(),
                period: Some(period.clone()),
                nano_usd: *nano_usd,
            };
            self.tenants.spend.push(TenantSpend { kind, id: id.to_owned(), row });
        }
        LimitsUpdate { time_zone: self.time_zone_for(limits), ..limits.to_update() }
    }

    fn time_zone_for(&self, limits: &RowLimits) -> Patch<String> {
        Patch::set_if_some(self.time_zone.clone().filter(|_| limits.depends_on_time_zone()))
    }

    /// Returns the first of a user's LiteLLM teams. A user who has API keys outside any team stays unassigned, because
    /// the team's limits would otherwise apply to those keys.
    fn select_team(&mut self, teams: &[String], has_personal_keys: bool, subject: &str) -> Patch<String> {
        match teams {
            [] => return Patch::Keep,
            _ if has_personal_keys => {
                let note = "The user is not assigned to a team, so personal keys stay outside team limits. Team keys \
                            keep their team";
                self.report.add_approximate(subject, "teams", note);
                return Patch::Keep;
            }
            [_] => self.report.add_exact(subject, "teams", "Imported as the user's team"),
            _ => {
                let note = "The user is assigned to the first team. API keys keep their own team";
                self.report.add_approximate(subject, "teams", note);
            }
        }
        Patch::Set(teams[0].clone())
    }

    /// Reports a user's role, which is not imported, with the command that assigns the closest gateway role.
    fn report_role(&mut self, row: Input<'_>, name: &str, subject: &str) {
        match row.get("user_role").text() {
            None | Some("internal_user") => {}
            Some("proxy_admin") => {
                let command = format!("gateway user update {} --role gateway_admin", store::format::shell_quote(name));
                self.report.add_manual(subject, "user_role", format!("Run `{command}` to make this user an admin"));
            }
            Some("proxy_admin_viewer") => {
                let note = "Roles are not imported. For read-only access, assign the `auditor` role with `gateway user \
                            update`";
                self.report.add_skipped(subject, "user_role", note);
            }
            Some(_) => self.report.add_skipped(subject, "user_role", "Imported with the `gateway_user` role"),
        }
    }
}

/// The names assigned so far, used to generate names that are valid and unique in the gateway.
#[derive(Debug, Default)]
struct UniqueNames(BTreeSet<String>);

impl UniqueNames {
    fn assign(&mut self, name: &str, id: &str) -> String {
        let is_allowed = |c: char| c.is_alphanumeric() || "-_.@: ',&()+#!".contains(c);
        let name: String =
            name.trim().chars().map(|c| if is_allowed(c) { c } else { '-' }).take(NAME_CHARS_MAX - 10).collect();
        let mut name = name.trim().to_owned();
        let looks_like_an_id = name.is_empty()
            || name.starts_with("tok_")
            || name.len() == 32 && name.bytes().all(|byte| byte.is_ascii_hexdigit());
        let short: String = id.chars().take(8).collect();
        if looks_like_an_id {
            name = format!("litellm {short}");
        }
        if !self.0.insert(name.clone()) {
            name = format!("{name} {short}");
            self.0.insert(name.clone());
        }
        name
    }
}
