//! Reads a LiteLLM proxy's configuration file and database, and the secrets needed to decrypt them.
//!
//! Source of all formats: a database written by litellm 1.108.

use super::input::{Input, Reads, parse_number};
use super::report::ImportReport;
use super::secrets::SaltKey;
use super::unused;
use super::yaml::ConfigFile;
use crate::failure::Failure;
use serde_json::Value;
use std::collections::BTreeSet;
use std::path::Path;

/// The LiteLLM tables that contain settings, spend or daily usage. Those that the importer does not use are reported if
/// they have rows. LiteLLM's other tables contain logs, statistics and the data of its other features.
const TABLES: [&str; 30] = [
    "LiteLLM_VerificationToken",
    "LiteLLM_DeprecatedVerificationToken",
    "LiteLLM_TeamTable",
    "LiteLLM_TeamMembership",
    "LiteLLM_UserTable",
    "LiteLLM_BudgetTable",
    "LiteLLM_BudgetWindowSpend",
    "LiteLLM_OrganizationTable",
    "LiteLLM_ModelTable",
    "LiteLLM_ProxyModelTable",
    "LiteLLM_CredentialsTable",
    "LiteLLM_Config",
    "LiteLLM_EndUserTable",
    "LiteLLM_TagTable",
    "LiteLLM_DailyUserSpend",
    "LiteLLM_DailyEndUserSpend",
    "LiteLLM_ObjectPermissionTable",
    "LiteLLM_PolicyAttachmentTable",
    "LiteLLM_ProjectTable",
    "LiteLLM_AccessGroupTable",
    "LiteLLM_ModelAccessGroupBudgetTable",
    "LiteLLM_GuardrailsTable",
    "LiteLLM_PolicyTable",
    "LiteLLM_MCPServerTable",
    "LiteLLM_AgentsTable",
    "LiteLLM_PromptTable",
    "LiteLLM_JWTKeyMapping",
    "LiteLLM_SSOConfig",
    "LiteLLM_CacheConfig",
    "LiteLLM_ConfigOverrides",
];

/// The number of [`TABLES`], from the first, that determine the current spend.
const SPEND_TABLES: usize = 8;

/// The sections that can be in the configuration file and in the database.
const SECTIONS: [&str; 4] = ["litellm_settings", "router_settings", "general_settings", "environment_variables"];

/// The columns that record when and by whom a row was written.
const AUDIT_COLUMNS: [&str; 4] = ["created_at", "created_by", "updated_at", "updated_by"];

/// The prefix of a value that refers to an environment variable.
const ENV_PREFIX: &str = "os.environ/";

/// The configuration file and database contents of the LiteLLM proxy that is being imported.
#[derive(Debug, Default)]
pub(super) struct Source {
    // The documents are boxed because `reads` identifies their values by address.
    file: Box<Value>,
    /// The rows of each table, by table name. Null if the database has not been read.
    database: Box<Value>,
    reads: Reads,
    replaced_keys: Vec<String>,
    has_salt: bool,
}

impl Source {
    /// Reads the configuration file and the files that it includes.
    pub(super) fn from_file(path: &Path) -> Result<Self, Failure> {
        let ConfigFile { settings, replaced_keys } = ConfigFile::load(path)?;
        if !SECTIONS.iter().chain(&["model_list"]).any(|key| settings.contains_key(*key)) {
            return Err(Failure::rejected(format!(
                "{} is not a LiteLLM proxy config file. It must contain at least one of these sections: \
                 model_list, {}.",
                path.display(),
                SECTIONS.join(", ")
            )));
        }
        Ok(Self { file: Box::new(settings.into()), replaced_keys, ..Self::default() })
    }

    /// Returns `general_settings.database_url` from LiteLLM's configuration file, or `None` if the URL is missing, is
    /// empty or refers to an unset environment variable.
    pub(super) fn database_url(&self) -> Option<String> {
        self.resolve(self.setting("general_settings", "database_url")).ok().filter(|url| !url.trim().is_empty())
    }

    /// Loads the tables of LiteLLM's database at `url`. `secret` is LiteLLM's salt key, which decrypts the stored
    /// secrets, and defaults to the master key. A source without a file loads only the current spend.
    pub(super) async fn read_database(&mut self, url: &str, secret: Option<String>) -> Result<(), Failure> {
        let names = if self.file.is_null() { &TABLES[..SPEND_TABLES] } else { &TABLES };
        let mut tables = store::db::read_tables(url, names).await.map_err(|error| {
            Failure::rejected(format!("Cannot read LiteLLM's database: {}.", error.to_string().trim_end_matches('.')))
        })?;
        let tenants = ["LiteLLM_VerificationToken", "LiteLLM_UserTable", "LiteLLM_TeamTable"];
        if tenants.iter().all(|table| tables.get(table).is_none_or(Vec::is_empty)) {
            return Err(Failure::rejected(
                "The database contains no LiteLLM keys, users or teams. Check the URL in `--database`.".to_owned(),
            ));
        }
        let salt = self.salt_secret(secret).map(|secret| SaltKey::from_secret(&secret));
        self.has_salt = salt.is_some();
        for (table, rows) in &mut tables {
            // An update moves a row, and the order decides which of two objects with the same name keeps the name.
            rows.sort_by_cached_key(|row| {
                ["created_at", "token", "team_id", "user_id", "model_id", "organization_id"]
                    .map(|column| row[column].to_string())
            });
            for row in rows {
                decrypt_row(table, row, salt.as_ref());
            }
        }
        *self.database = tables.into_iter().collect();
        Ok(())
    }

    fn salt_secret(&self, given: Option<String>) -> Option<String> {
        let variable = |name: &str| self.variable(name).ok().flatten();
        // This read is not tracked, so that the report still says that the master key is not imported.
        let untracked = Reads::default();
        let master_key = self.resolve(Input::new(&self.file["general_settings"]["master_key"], &untracked)).ok();
        let secrets = [given, variable("LITELLM_SALT_KEY"), master_key, variable("LITELLM_MASTER_KEY")];
        secrets.into_iter().flatten().find(|secret| !secret.is_empty())
    }

    /// Returns whether the key for decrypting the secrets in LiteLLM's database is available. LiteLLM calls it the salt
    /// key.
    pub(super) fn has_salt(&self) -> bool {
        self.has_salt
    }

    /// Returns a top-level value of the configuration file.
    pub(super) fn file(&self, name: &str) -> Input<'_> {
        Input::new(&self.file, &self.reads).get(name)
    }

    /// Returns all rows of the LiteLLM database table `table`, or an empty slice if the table was not read.
    pub(super) fn rows(&self, table: &str) -> impl Iterator<Item = Input<'_>> + use<'_> {
        self.table(table).items().inspect(|row| row.consume_members(&AUDIT_COLUMNS))
    }

    fn table(&self, table: &str) -> Input<'_> {
        Input::new(&self.database, &self.reads).get(table)
    }

    /// Returns a setting from the configuration file, or else the value that was saved through LiteLLM's admin UI.
    pub(super) fn setting(&self, section: &str, name: &str) -> Input<'_> {
        let in_file = self.file(section).get(name);
        self.stored_section(section).map_or(in_file, |stored| in_file.or(stored.get(name)))
    }

    fn stored_section(&self, section: &str) -> Option<Input<'_>> {
        let row = self.rows("LiteLLM_Config").find(|row| row.peek()["param_name"] == section)?;
        Some(row.get("param_value"))
    }

    /// Returns a setting as a string, which is empty if the setting is missing. A value of the form `os.environ/NAME`
    /// is replaced with the value of that environment variable.
    ///
    /// # Errors
    /// Returns the variable's name if the variable is not set on this machine.
    pub(super) fn resolve(&self, setting: Input<'_>) -> Result<String, String> {
        let text = setting.text().unwrap_or_default();
        let Some(name) = text.strip_prefix(ENV_PREFIX) else { return Ok(text.to_owned()) };
        self.variable(name)?.ok_or_else(|| name.to_owned())
    }

    /// Returns a setting as a number that is not negative. The setting can refer to an environment variable.
    pub(super) fn number(&self, setting: Input<'_>) -> Option<f64> {
        let number = match setting.peek() {
            Value::Null => return None,
            Value::String(text) => match text.strip_prefix(ENV_PREFIX).map(|name| (name, self.variable(name))) {
                None => parse_number(text),
                Some((_, Ok(Some(value)))) => parse_number(&value),
                Some((name, _)) => {
                    setting.reject(format!("{name} is not set. Set it and import again"));
                    return None;
                }
            },
            other => other.as_f64(),
        };
        let number = number.filter(|number| *number >= 0.0);
        match number {
            Some(_) => setting.consume(),
            None => setting.reject("The value must be a number of 0 or more. Fix it and import again".to_owned()),
        }
        number
    }

    /// Returns the value that the environment variable `name` has for LiteLLM, or `None` if it is not set. The
    /// `environment_variables` settings in LiteLLM's configuration file and database take precedence over this
    /// process's environment.
    ///
    /// # Errors
    /// If LiteLLM defines the variable but its value cannot be read, returns the name of the variable that the user
    /// must set on this machine.
    pub(super) fn variable(&self, name: &str) -> Result<Option<String>, String> {
        let outside_file = |name: &str| {
            let stored = self.stored_section("environment_variables").map(|variables| variables.get(name));
            let stored = stored.filter(|stored| stored.is_set()).inspect(|stored| stored.consume());
            match (stored.map(Input::peek), std::env::var(name).ok()) {
                (Some(Value::String(stored)), _) => Ok(Some(stored.clone())),
                (Some(_), None) => Err(name.to_owned()),
                (_, value) => Ok(value),
            }
        };
        let in_file = self.file("environment_variables").get(name);
        in_file.consume();
        match in_file.peek() {
            Value::Null => outside_file(name),
            Value::String(text) => match text.strip_prefix(ENV_PREFIX) {
                Some(other) => outside_file(other)?.map(Some).ok_or_else(|| other.to_owned()),
                None => Ok(Some(text.clone())),
            },
            other => Ok(Some(other.to_string())),
        }
    }

    /// Adds every value that has not been read to `report`. Call it after everything else has read the source.
    pub(super) fn report_unused(&self, report: &mut ImportReport) {
        for section in SECTIONS {
            let subject = if section == "environment_variables" { unused::VARIABLES } else { "the proxy" };
            self.file(section).describe(subject);
            if let Some(stored) = self.stored_section(section) {
                stored.describe(subject).members().for_each(|(name, _)| _ = self.setting(section, name));
            }
        }
        // Stored guardrails can apply to every request. As for other settings, `false` in the file overrides them.
        let mut guardrails = self.database["LiteLLM_GuardrailsTable"].as_array().into_iter().flatten();
        let has_guardrails = guardrails.any(|row| row["litellm_params"]["default_on"] == true);
        let has_policies = !self.table("LiteLLM_PolicyAttachmentTable").is_off();
        for (name, is_in_use) in [("guardrails", has_guardrails), ("policies", has_policies)] {
            if is_in_use && self.file[name] != false {
                report.add_unenforced("the proxy", name, "Set up guardrails with `gateway guardrail set`");
            }
        }
        for row in self.rows("LiteLLM_Config") {
            row.consume_members(&["last_run_at", "reload_revision"]);
            row.describe(&format!("setting {}", row.get("param_name").text().unwrap_or_default()));
        }
        let mut values = BTreeSet::new();
        for (document, has_defaults) in [(&self.file, false), (&self.database, true)] {
            Input::new(document, &self.reads).visit_unused(has_defaults, &mut |value| _ = values.insert(value));
        }
        for value in values {
            unused::report(&value, report);
        }
        for key in self.replaced_keys.iter().collect::<BTreeSet<_>>() {
            report.add_skipped("the proxy", key, "The key is repeated. Only its last value is used, as in LiteLLM");
        }
    }
}

/// Decrypts the secrets in a row. A variable that cannot be decrypted becomes `true`, and the parameters of a
/// deployment or credential become null.
fn decrypt_row(table: &str, row: &mut Value, salt: Option<&SaltKey>) {
    let column = match table {
        "LiteLLM_ProxyModelTable" => "litellm_params",
        "LiteLLM_CredentialsTable" => "credential_values",
        "LiteLLM_Config" if row["param_name"] == "environment_variables" => "param_value",
        _ => return,
    };
    let Some(cell) = row.get_mut(column) else { return };
    let mut is_complete = true;
    for value in cell.as_object_mut().into_iter().flat_map(|members| members.values_mut()) {
        let Some(encrypted) = value.as_str() else { continue };
        let plain = salt.and_then(|salt| salt.decrypt(encrypted));
        is_complete &= plain.is_some();
        *value = plain.map_or(Value::Bool(true), Value::from);
    }
    if !is_complete && table != "LiteLLM_Config" {
        *cell = Value::Null;
    }
}
