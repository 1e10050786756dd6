//! Converts a LiteLLM proxy's API keys to the format of `PUT /people`.

use super::{DERIVED_COLUMNS, PSEUDO_USERS, Reader, UniqueNames};
use crate::import::input::Input;
use crate::import::limits::{LIFETIME_BUDGET, RowLimits, Spend, to_nano_usd, utc_timestamp};
use crate::import::model_access::ModelAccess;
use crate::import::unused::report_restrictions;
use admin_api::Patch;
use admin_api::access::sync::{PreviousSecret, SyncKey, SyncKeySecrets};
use std::collections::BTreeMap;

/// The ID of the internal team that owns the session keys of LiteLLM's admin UI. These keys are not imported.
const DASHBOARD_TEAM: &str = "litellm-dashboard";
/// The length of a UUID, which is the ID of a budget that has no name.
const UUID_CHARS: usize = 36;

/// The columns that record a key's history. `key_type` only selects the key's `allowed_routes`.
const HISTORY_COLUMNS: [&str; 6] =
    ["last_active", "settings_updated_at", "rotation_count", "last_rotation_at", "soft_budget_cooldown", "key_type"];

impl<'a> Reader<'a, '_> {
    pub(super) fn read_keys(&mut self) {
        let mut earlier: BTreeMap<&str, Vec<PreviousSecret>> = BTreeMap::new();
        for row in self.source.rows("LiteLLM_DeprecatedVerificationToken") {
            row.describe("rotated keys").get("id").consume();
            let sha256 = row.get("token").text().map(str::to_owned);
            let old = PreviousSecret { sha256, until: row.get("revoke_at").text().map(utc_timestamp) };
            earlier.entry(row.get("active_token_id").text().unwrap_or_default()).or_default().push(old);
        }
        let mut names = UniqueNames::default();
        for row in self.source.rows("LiteLLM_VerificationToken") {
            let hash = row.get("token").text().unwrap_or_default();
            let alias = row.get("key_alias").text();
            if row.get("team_id").text() == Some(DASHBOARD_TEAM) {
                self.report.add_skipped("the proxy", "token", "Sessions of LiteLLM's admin UI are not imported");
                row.consume();
            } else if hash.len() != 64 || !hash.bytes().all(|byte| byte.is_ascii_hexdigit()) {
                let note = "Not imported, because the token is not a SHA-256 hash. Create a new key";
                self.report.add_manual(&format!("key {}", alias.unwrap_or("without a name")), "token", note);
                row.consume();
            } else {
                let name = names.assign(alias.unwrap_or(&format!("litellm {}", &hash[..8])), hash);
                let key = self.read_key(row, hash, name, earlier.remove(hash).unwrap_or_default());
                self.tenants.keys.push(key);
            }
        }
    }

    fn read_key(&mut self, row: Input<'a>, hash: &'a str, name: String, earlier: Vec<PreviousSecret>) -> SyncKey {
        let subject = &format!("key {name}");
        row.describe(subject).consume_members(&DERIVED_COLUMNS);
        row.consume_members(&HISTORY_COLUMNS);
        self.report.add_exact(subject, "token", "The API key keeps working");
        if !earlier.is_empty() {
            let note = "The previous secret stays valid until the same time as in LiteLLM";
            self.report.add_exact(subject, "rotated", note);
        }
        let shown = Some(row.get("key_name").text().unwrap_or("sk-...").to_owned());
        let secrets = SyncKeySecrets { sha256: Some(hash.to_owned()), shown, earlier };
        let mut key = SyncKey { id: Some(hash.to_owned()), secrets, ..SyncKey::default() };
        self.check_references(row, subject);
        self.import_access(row, &mut key, subject);
        self.import_limits(row, (hash, &name), &mut key, subject);
        self.import_settings(row, &mut key, subject);
        SyncKey { name: Some(name), ..key }
    }

    /// Imports a key's user, team and allowed models.
    fn import_access(&mut self, row: Input<'a>, key: &mut SyncKey, subject: &str) {
        let user_id = row.get("user_id").text().filter(|id| !PSEUDO_USERS.contains(id));
        let user = user_id.and_then(|id| self.users.get_key_value(id));
        if user_id.is_some() && user.is_none() {
            self.report.add_skipped(subject, "user_id", "The key's user does not exist in LiteLLM");
        }
        let team_id = row.get("team_id").text();
        let team = team_id.and_then(|id| self.teams.get_key_value(id));
        if team_id.is_some() && team.is_none() {
            self.report.add_manual(subject, "team_id", "Imported as suspended, because the key's team does not exist");
            key.settings.suspended = Some(true);
        }
        key.settings.user = Patch::set_if_some(user.map(|(id, _)| (*id).to_owned()));
        let organization = self.organization_of(row);
        if organization.is_some() && team.is_some_and(|(_, (team, _))| self.organization_of(*team) != organization) {
            self.report.add_unenforced(subject, "organization_id", "The key's team is not in this organization");
        }
        key.settings.team = Patch::set_if_some(team.map(|(id, _)| (*id).to_owned()).or(organization));
        let mut access = ModelAccess::read(row.get("models"), self.models);
        if let Some(inherited) = team.map(|(_, (_, access))| access).or(user.map(|(_, access)| access)) {
            access = access.intersect(inherited);
        }
        if let Some(((team_id, (team, _)), user_id)) = team.zip(row.get("user_id").text()) {
            let member = self.members.get(&(*team_id, user_id));
            access = member.iter().fold(access, |access, (models, _)| access.intersect(models));
            let has_default = team.get("metadata").get("team_member_budget_id").is_set();
            if member.map_or(has_default, |(_, is_imported)| !is_imported) {
                let step = "Set a budget on this key instead";
                self.report.add_unenforced(subject, "budget as a member", step);
            }
        }
        for (alias, model) in row.get("aliases").members() {
            let model = model.text().unwrap_or_default();
            if self.models.add_alias(subject, alias, model, self.report) && access.allows(model) {
                access.allow(alias);
            }
        }
        key.settings.models = access.to_setting(subject, self.report);
    }

    fn import_limits(&mut self, row: Input<'a>, (hash, name): (&'a str, &str), key: &mut SyncKey, subject: &str) {
        let mut limits = RowLimits::default();
        limits.add_row(row, Spend::read(row, row), subject, self.report);
        self.add_budget_windows(row, hash, &mut limits, subject);
        let mut shared = RowLimits::default();
        let budget = row.get("budget_id").text().and_then(|id| Some((id, *self.budgets.get(id)?)));
        if let Some((_, budget)) = budget {
            shared.add_row(budget, Spend::read(row, budget), subject, self.report);
            report_restrictions(budget, subject, self.report);
            if !budget.get("max_budget").is_set()
                && !limits.values.contains_key(LIFETIME_BUDGET)
                && let Some(usd) = budget.get("soft_budget").number()
            {
                self.report.add_exact(subject, "soft_budget", "Imported as a soft budget, which only warns");
                limits.tighten(LIFETIME_BUDGET, to_nano_usd(usd));
                key.settings.limits.soft_quotas = Patch::Set(vec![LIFETIME_BUDGET.to_owned()]);
            }
        }
        let concurrency = self.source.number(self.source.setting("general_settings", "max_parallel_requests"));
        if let Some(limit) = concurrency.filter(|limit| *limit >= 1.0 && !shared.values.contains_key("concurrency")) {
            limits.values.entry("concurrency").or_insert(limit as u64);
        }
        // The key's own limits take precedence over its budget's limits.
        shared.spend.retain(|quota, _| !limits.values.contains_key(quota));
        let mut all = shared.clone();
        all.values.extend(&limits.values);
        all.spend.extend(limits.spend.clone());
        let mut update = self.finish_limits(("key", hash, name), &all);
        // A budget with a custom name is shared, so it becomes a profile.
        if let Some((id, _)) = budget.filter(|(id, _)| id.len() < UUID_CHARS && !shared.values.is_empty()) {
            self.report.add_exact(subject, "budget_id", "profile");
            self.tenants.profiles.insert(id.to_owned(), shared.to_update());
            key.settings.profile = Patch::Set(id.to_owned());
            update = admin_api::LimitsUpdate { time_zone: update.time_zone, ..limits.to_update() };
        }
        update.soft_quotas = std::mem::take(&mut key.settings.limits.soft_quotas);
        key.settings.limits = update;
        if limits.is_blocked || shared.is_blocked {
            key.settings.suspended = Some(true);
        }
    }

    /// Imports a key's suspension, expiration time, IP addresses, tag and scopes.
    fn import_settings(&mut self, row: Input<'a>, key: &mut SyncKey, subject: &str) {
        let report = &mut *self.report;
        if row.get("blocked").is_true() {
            report.add_exact(
                subject,
                "blocked",
                "Imported as suspended. Run `gateway key resume` to reactivate the key",
            );
            key.settings.suspended = Some(true);
        }
        if let Some(time) = row.get("expires").text() {
            report.add_exact(subject, "expires", "Imported as the key's expiration time");
            key.expires_at = Patch::Set(utc_timestamp(time));
        }
        // A key has only one list. If the proxy has a list too, the key's list stays unused and suspends the key.
        let proxy_ips = self.source.setting("general_settings", "allowed_ips");
        let ips = if proxy_ips.is_off() { row.get("allowed_ips") } else { proxy_ips }.texts();
        if !ips.is_empty() {
            report.add_exact(subject, "allowed_ips", "allowed_ips");
            key.settings.allowed_ips = Patch::Set(ips);
        }
        let tags = row.get("metadata").get("tags").texts();
        key.settings.tag = Patch::set_if_some(tags.first().cloned());
        match tags.len() {
            0 => {}
            1 => report.add_exact(subject, "tags", "Imported as the key's tag"),
            _ => report.add_approximate(subject, "tags", "Each request has a single tag, so the first one is used"),
        }
        let routes = row.get("allowed_routes").texts();
        if routes.is_empty() || routes.iter().any(|route| route.contains("llm_api") || route == "openai_routes") {
            return;
        }
        let mut scopes = Vec::new();
        for scope in ["chat", "embeddings", "images", "audio"] {
            scopes.extend(routes.iter().any(|route| route.contains(scope)).then(|| scope.to_owned()));
        }
        scopes.push("models".to_owned());
        report.add_approximate(subject, "allowed_routes", format!("Imported as the scopes {}", scopes.join(", ")));
        key.settings.scopes = Patch::Set(scopes);
    }
}
