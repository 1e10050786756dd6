//! `gateway user` and `gateway team`: manage the owners of API keys.

mod sync;

use super::Context;
use super::client::Call;
use super::describe::{limits, render_fields};
use super::failure::Failure;
use super::key::{ACCESS_HEADING, NewName, serialize_clearable, set_suspended};
use super::limits::Limits;
use super::output::{cell, table};
use super::sheet::{self, Sheet};
use base::format::plural;
use clap::{Args, Subcommand, ValueEnum};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::collections::HashMap;
use std::path::PathBuf;
use unicode_normalization::UnicodeNormalization;

#[derive(Debug, Subcommand)]
pub(super) enum UserCommand {
    /// Create a user.
    #[command(after_help = "Examples:\n  \
                            gateway user create ann --email ann@example.com --team search\n  \
                            gateway user create bob --role team_lead --team search --budget-usd 100")]
    Create(Box<NewUser>),
    /// Create users from a CSV or spreadsheet file. If any row is invalid, no users are created.
    #[command(after_help = "Examples:\n  \
                            gateway user import users.csv")]
    Import {
        /// CSV or spreadsheet file to import. It must have a `name` column, and can also have columns for `email`,
        /// `role`, `team` and limits.
        file: PathBuf,
    },
    /// Create and update users from a CSV or spreadsheet file. The command previews the changes before applying them.
    /// You can safely run it more than once.
    #[command(after_help = "Examples:\n  \
                            gateway user sync users.csv --dry-run\n  \
                            gateway user sync users.xlsx --suspend-missing --keys new-keys.csv")]
    Sync(sync::SyncArgs),
    /// Suspend a user. Their API keys stop working until you reactivate the user with `gateway user resume`.
    Suspend {
        /// User name, ID or email address.
        user: String,
    },
    /// Reactivate a suspended user so that their API keys work again.
    Resume {
        /// User name, ID or email address.
        user: String,
    },
    /// List users.
    List {
        /// Show only users whose name contains this text.
        #[arg(long, value_name = "TEXT")]
        find: Option<String>,
    },
    /// Show a user's details and limits.
    Show {
        /// User name, ID or email address.
        user: String,
    },
    /// Update a user. Only the settings that you specify are changed.
    #[command(after_help = "Examples:\n  \
                            gateway user update ann --budget-usd 200 --rpm 120\n  \
                            gateway user update ann --role auditor")]
    Update(Box<UserUpdateArgs>),
    /// Delete a user and erase their name and email address from usage records, reports and the audit log. Usage totals
    /// are kept.
    Forget {
        /// User name, ID or email address.
        user: String,
    },
    /// Unlink a user from their identity provider account and sign them out. The user is linked again the next time
    /// they sign in with their verified email address.
    Unlink {
        /// User name, ID or email address.
        user: String,
    },
    /// Permanently delete a user and revoke their API keys.
    #[command(alias = "remove")]
    Delete {
        /// User name, ID or email address.
        user: String,
    },
}

/// A user that is to be made.
#[derive(Debug, Args, Serialize)]
pub(super) struct NewUser {
    #[command(flatten)]
    name: NewName,
    /// Email address of the user.
    #[arg(long)]
    #[serde(skip_serializing_if = "Option::is_none")]
    email: Option<String>,
    /// Role that determines what the user can do in the admin API, the CLI and the console.
    #[arg(long, value_enum)]
    #[serde(skip_serializing_if = "Option::is_none")]
    role: Option<Role>,
    /// Name or ID of the user's team.
    #[arg(long)]
    #[serde(skip_serializing_if = "Option::is_none")]
    team: Option<String>,
    /// Default tag for usage reports, used when neither the request nor the API key has a tag.
    #[arg(long)]
    #[serde(skip_serializing_if = "Option::is_none")]
    tag: Option<String>,
    /// Limit profile (a reusable set of limits) to apply. To see the profiles, run `gateway profile list`.
    #[arg(long)]
    #[serde(skip_serializing_if = "Option::is_none")]
    profile: Option<String>,
    #[command(flatten)]
    #[serde(flatten)]
    limits: Limits,
}

/// The changes to a user.
#[derive(Debug, Args, Serialize)]
pub(super) struct UserUpdateArgs {
    /// User name, ID or email address.
    #[serde(skip)]
    user: String,
    /// New name for the user.
    #[arg(long)]
    #[serde(skip_serializing_if = "Option::is_none")]
    name: Option<String>,
    /// New email address. Pass an empty string to remove the address.
    #[arg(long)]
    #[serde(skip_serializing_if = "Option::is_none")]
    email: Option<String>,
    /// Role that determines what the user can do in the admin API, the CLI and the console.
    #[arg(long, value_enum)]
    #[serde(skip_serializing_if = "Option::is_none")]
    role: Option<Role>,
    /// Name or ID of the user's team. Pass an empty string to remove the user from their team.
    #[arg(long)]
    #[serde(skip_serializing_if = "Option::is_none")]
    team: Option<String>,
    /// Default tag for usage reports, used when neither the request nor the API key has a tag. Use `none` to remove the
    /// tag.
    #[arg(long)]
    #[serde(serialize_with = "serialize_clearable", skip_serializing_if = "Option::is_none")]
    tag: Option<String>,
    /// Limit profile (a reusable set of limits) to apply. Use `none` to remove the profile and its limits.
    #[arg(long)]
    #[serde(serialize_with = "serialize_clearable", skip_serializing_if = "Option::is_none")]
    profile: Option<String>,
    /// Update the user only if the current version of the user record matches this number. Exits with code 6 if the
    /// versions differ.
    #[arg(long, value_name = "VERSION")]
    #[serde(rename = "version", skip_serializing_if = "Option::is_none")]
    if_version: Option<u64>,
    /// Prevent schedules from overriding these limits until you update them again. By default, your change lasts only
    /// until the next scheduled change.
    #[arg(long)]
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    keep: bool,
    #[command(flatten)]
    #[serde(flatten)]
    limits: Limits,
}

/// A user's permissions in the admin API.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum, Serialize)]
#[serde(rename_all = "snake_case")]
#[value(rename_all = "snake_case")]
pub(super) enum Role {
    /// Full access.
    RootAdmin,
    /// Can manage users, teams, API keys, limits and prices, and view usage.
    GatewayAdmin,
    /// Can manage the users, API keys and budgets of their own team.
    TeamLead,
    /// Read-only access to everything that admins can see.
    Auditor,
    /// Can view usage, prices and budgets.
    Finance,
    /// Can access only their own API keys and usage.
    GatewayUser,
}

const MEMBER_KEYS_HEADING: &str = "Member key options";

/// A team's default settings for its members' keys.
#[derive(Clone, Debug, Default, Args)]
pub(super) struct MemberKeys {
    /// Default limit profile (a reusable set of limits) for team members' API keys. Use `none` to remove it.
    #[arg(long, value_name = "PROFILE", help_heading = MEMBER_KEYS_HEADING)]
    member_profile: Option<String>,
    /// Comma-separated list of models that team members' API keys can use. Pass an empty string to allow all models.
    #[arg(long, value_name = "MODELS", value_delimiter = ',', help_heading = MEMBER_KEYS_HEADING)]
    member_models: Option<Vec<String>>,
    /// Default priority of team members' API keys: 0 (highest) to 9 (lowest), or a name such as `high`.
    #[arg(long, value_name = "PRIORITY", value_parser = crate::key::priority, help_heading = MEMBER_KEYS_HEADING)]
    member_priority: Option<u8>,
    /// Maximum number of API keys that each team member can create for themselves.
    #[arg(long, value_name = "N", help_heading = MEMBER_KEYS_HEADING)]
    member_keys: Option<u64>,
    /// Send the team's requests only to targets (provider endpoints) in these regions, e.g. eu or eu,uk. Pass an empty
    /// string to allow any region.
    #[arg(long, value_name = "REGIONS", value_delimiter = ',', help_heading = ACCESS_HEADING)]
    regions: Option<Vec<String>>,
    /// Allow the team's requests only from these IP addresses or CIDR ranges, e.g. 10.0.0.0/8,192.0.2.7. Use `none` to
    /// allow any address.
    #[arg(long, value_name = "CIDR,..", value_delimiter = ',', help_heading = ACCESS_HEADING)]
    allowed_ips: Option<Vec<String>>,
}

impl MemberKeys {
    fn apply_to(self, body: &mut Value) {
        let Self { member_profile, member_models, member_priority, member_keys, regions, allowed_ips } = self;
        if let Some(entries) = allowed_ips {
            body["allowed_ips"] = super::key::allowed_ips(entries);
        }
        if let Some(profile) = member_profile {
            body["member_profile"] = if profile == "none" { Value::Null } else { profile.into() };
        }
        if let Some(models) = member_models {
            body["member_models"] = models.into_iter().filter(|model| !model.is_empty()).collect();
        }
        if let Some(priority) = member_priority {
            body["member_priority"] = priority.into();
        }
        if let Some(keys) = member_keys {
            body["member_keys"] = keys.into();
        }
        if let Some(regions) = regions {
            body["regions"] = regions.into_iter().filter(|region| !region.is_empty()).collect();
        }
    }
}

#[derive(Debug, Subcommand)]
pub(super) enum TeamCommand {
    /// Create a team.
    #[command(after_help = "Examples:\n  \
                            gateway team create search --budget-usd 500\n  \
                            gateway team create support --rpm 600 --tpm 200k --member-keys 3")]
    Create {
        #[command(flatten)]
        name: NewName,
        /// Default tag for usage reports, such as a cost center. Used when neither the request nor the API key has a
        /// tag.
        #[arg(long)]
        tag: Option<String>,
        /// Limit profile (a reusable set of limits) to apply. To see the profiles, run `gateway profile list`.
        #[arg(long)]
        profile: Option<String>,
        #[command(flatten)]
        members: MemberKeys,
        #[command(flatten)]
        limits: Limits,
    },
    /// Suspend a team. Its API keys stop working until you reactivate the team with `gateway team resume`.
    Suspend {
        /// Team name or ID.
        team: String,
    },
    /// Reactivate a suspended team so that its API keys work again.
    Resume {
        /// Team name or ID.
        team: String,
    },
    /// List teams.
    List {
        /// Show only teams whose name contains this text.
        #[arg(long, value_name = "TEXT")]
        find: Option<String>,
    },
    /// Show a team's details and limits.
    Show {
        /// Team name or ID.
        team: String,
    },
    /// Update a team. Only the settings that you specify are changed.
    #[command(after_help = "Examples:\n  \
                            gateway team update search --budget-usd 1000\n  \
                            gateway team update legal --regions eu")]
    Update {
        /// Team name or ID.
        team: String,
        /// New name for the team.
        #[arg(long)]
        name: Option<String>,
        /// Default tag for usage reports, such as a cost center. Used when neither the request nor the API key has a
        /// tag. Use `none` to remove the tag.
        #[arg(long)]
        tag: Option<String>,
        /// Limit profile (a reusable set of limits) to apply. Use `none` to remove the profile and its limits.
        #[arg(long)]
        profile: Option<String>,
        /// Update the team only if its current version matches this number. Exits with code 6 if the versions differ.
        #[arg(long, value_name = "VERSION")]
        if_version: Option<u64>,
        /// Prevent schedules from overriding these limits until you update them again. By default, your change lasts
        /// only until the next scheduled change.
        #[arg(long)]
        keep: bool,
        #[command(flatten)]
        members: MemberKeys,
        #[command(flatten)]
        limits: Limits,
    },
    /// Permanently delete a team and revoke all of its API keys.
    #[command(alias = "remove")]
    Delete {
        /// Team name or ID.
        team: String,
    },
}

impl UserCommand {
    pub(super) async fn run(self, context: &Context) -> Result<(), Failure> {
        match self {
            UserCommand::Create(new) => show(context, Call::post(&["users"], &new)).await,
            UserCommand::Import { file } => import(context, &file).await,
            UserCommand::Sync(args) => args.run(context).await,
            UserCommand::Suspend { user } => set_suspended(context, "users", &user, true).await,
            UserCommand::Resume { user } => set_suspended(context, "users", &user, false).await,
            UserCommand::List { find } => {
                list(context, "users", find, &["id", "name", "email", "role", "team", "limits"]).await
            }
            UserCommand::Show { user } => show(context, Call::get(&["users", &user])).await,
            UserCommand::Update(change) => show(context, Call::patch(&["users", &change.user], &change)).await,
            UserCommand::Forget { user } => {
                print_affected_keys(context, &user).await?;
                let warning =
                    format!("This deletes user \"{user}\" and permanently erases their identity from all records");
                context.confirm(&warning, &user)?;
                show(context, Call::post(&["users", &user, "forget"], &json!({}))).await
            }
            UserCommand::Unlink { user } => {
                context.confirm(
                    "The next account that signs in with this user's email address will get the user's role and API \
                     keys",
                    &user,
                )?;
                show(context, Call::post(&["users", &user, "unlink"], &json!({}))).await
            }
            UserCommand::Delete { user } => {
                print_affected_keys(context, &user).await?;
                context
                    .confirm(&format!("This permanently deletes user \"{user}\" and revokes their API keys"), &user)?;
                show(context, Call::delete(&["users", &user])).await
            }
        }
    }
}

impl TeamCommand {
    pub(super) async fn run(self, context: &Context) -> Result<(), Failure> {
        match self {
            TeamCommand::Create { name, tag, profile, members, limits } => {
                let mut body = body(Some(name.as_str().to_owned()), [("tag", tag), ("profile", profile)], None, limits);
                members.apply_to(&mut body);
                show(context, Call::post(&["teams"], &body)).await
            }
            TeamCommand::Suspend { team } => set_suspended(context, "teams", &team, true).await,
            TeamCommand::Resume { team } => set_suspended(context, "teams", &team, false).await,
            TeamCommand::List { find } => list(context, "teams", find, &["id", "name", "limits"]).await,
            TeamCommand::Show { team } => show(context, Call::get(&["teams", &team])).await,
            TeamCommand::Update { team, name, tag, profile, if_version, keep, members, limits } => {
                let mut body = body(name, [("tag", tag), ("profile", profile)], if_version, limits);
                members.apply_to(&mut body);
                if keep {
                    body["keep"] = true.into();
                }
                show(context, Call::patch(&["teams", &team], &body)).await
            }
            TeamCommand::Delete { team } => {
                context
                    .confirm(&format!("This permanently deletes team \"{team}\" and revokes its API keys"), &team)?;
                show(context, Call::delete(&["teams", &team])).await
            }
        }
    }
}

/// Prints which keys are revoked with a user and which stay active, if the gateway can report them.
async fn print_affected_keys(context: &Context, user: &str) -> Result<(), Failure> {
    let Ok(keys) = context.client.json::<Value>(Call::get(&["users", user, "keys"])).await else { return Ok(()) };
    for (list, what) in [
        ("stop", "API keys that will be revoked"),
        ("stay", "Team API keys that will stay active (rotate any that this user has seen)"),
    ] {
        let names: Vec<String> = keys[list].as_array().into_iter().flatten().map(|key| cell(&key["name"])).collect();
        context
            .output
            .progress(&format!("{what}: {}", if names.is_empty() { "none".to_owned() } else { names.join(", ") }))?;
    }
    Ok(())
}

fn body(name: Option<String>, texts: [(&str, Option<String>); 2], version: Option<u64>, limits: Limits) -> Value {
    let mut body = serde_json::to_value(limits).expect("limits are plain numbers");
    for (field, text) in texts {
        if let Some(text) = text {
            body[field] = if text == "none" { Value::Null } else { text.into() };
        }
    }
    if let Some(name) = name {
        body["name"] = name.into();
    }
    if let Some(version) = version {
        body["version"] = version.into();
    }
    body
}

async fn show(context: &Context, call: Call) -> Result<(), Failure> {
    let shown: Value = context.client.json(call).await?;
    context.output.show(&shown, render_fields)?;
    context.output.notes(&shown)
}

/// Fetches and prints all pages of a list.
async fn list(context: &Context, what: &str, find: Option<String>, columns: &[&str]) -> Result<(), Failure> {
    let path = [what];
    let all = context.client.pages(what, || Call::get(&path).query("find", find.as_ref())).await?;
    context.output.show(&all, |all| {
        let head: Vec<String> = columns.iter().map(|name| name.to_uppercase()).collect();
        let head: Vec<&str> = head.iter().map(String::as_str).collect();
        let shown = |row: &Value, name: &str| if name == "limits" { limits(row) } else { cell(&row[name]) };
        table(&head, all.iter().map(|row| columns.iter().map(|name| shown(row, name)).collect::<Vec<_>>()))
    })
}

/// Creates a user for each row. If any row is rejected, no users are created.
async fn import(context: &Context, file: &std::path::Path) -> Result<(), Failure> {
    let Sheet { head, rows } = sheet::read(file, "name")?;
    let (users, mut refused) = parse_users(&head, &rows);
    let bodies: Vec<&Value> = users.iter().map(|(_, user)| user).collect();
    // Send the request even if a row was rejected locally, so that all rejected rows are reported together.
    let body = json!({ "users": bodies, "dry_run": !refused.is_empty() });
    let UserImportResult { made, refused: others } = context.client.json(Call::put(&["users"], &body)).await?;
    refused.extend(others.into_iter().filter_map(|row| {
        let (line, user) = users.get(row.at)?;
        Some(json!({ "line": line, "name": user["name"], "why": row.why }))
    }));
    refused.sort_by_key(|row| row["line"].as_u64());
    context.output.show(&json!({ "made": made, "refused": refused }), |_| {
        let rows = refused.iter().map(|row| ["line", "name", "why"].map(|name| cell(&row[name])));
        let table =
            if refused.is_empty() { String::new() } else { format!("\n\n{}", table(&["LINE", "NAME", "ERROR"], rows)) };
        format!("Created {}, rejected {}.{table}", plural(made, "user"), plural(refused.len() as u64, "row"))
    })?;
    match refused.len() {
        0 => Ok(()),
        rows => Err(Failure::Refused(format!(
            "No users were created. Fix the {} listed above and import the file again.",
            plural(rows as u64, "row")
        ))),
    }
}

/// Returns the request body and line number of each valid row, and the rejected rows.
fn parse_users<'a>(head: &[String], rows: &'a [(u64, Vec<String>)]) -> (Vec<(&'a u64, Value)>, Vec<Value>) {
    let mut users = Vec::new();
    let mut refused = Vec::new();
    let is_text =
        |name: &String| ["name", "email", "role", "team", "tag", "profile", "time_zone"].contains(&name.as_str());
    let numbers = rows.iter().flat_map(|(_, row)| head.iter().zip(row).filter(|(name, _)| !is_text(name)));
    let decimal = sheet::decimal_separator(numbers.map(|(_, cell)| cell.as_str()));
    let mut spelled: HashMap<String, (String, u64)> = HashMap::new();
    for (line, row) in rows {
        let written =
            head.iter().position(|name| name == "name").and_then(|at| row.get(at)).cloned().unwrap_or_default();
        let known = spelled.entry(written.nfc().collect()).or_insert_with(|| (written.clone(), *line));
        let read = match known.0 == written {
            true => {
                let plain = |(name, cell): (&String, &String)| match is_text(name) {
                    true => cell.clone(),
                    false => sheet::strip_thousands(cell, decimal),
                };
                parse_user(head, &head.iter().zip(row).map(plain).collect::<Vec<_>>())
            }
            false => Err((
                written,
                format!(
                    "the name looks the same as the one on line {} but uses different Unicode characters; spell \
                     both the same way",
                    known.1
                ),
            )),
        };
        match read {
            Ok(user) => users.push((line, user)),
            Err((name, why)) => refused.push(json!({ "line": line, "name": name, "why": why })),
        }
    }
    (users, refused)
}

/// The result of importing a list of users.
#[derive(Debug, Deserialize)]
struct UserImportResult {
    made: u64,
    refused: Vec<InvalidRow>,
}

#[derive(Debug, Deserialize)]
struct InvalidRow {
    at: usize,
    why: String,
}

/// Returns the request body for a row, or the row's name and its problem.
fn parse_user(head: &[String], row: &[String]) -> Result<Value, (String, String)> {
    let named = || head.iter().position(|name| name == "name").and_then(|at| row.get(at)).cloned().unwrap_or_default();
    let has_email = head.iter().zip(row).any(|(name, value)| name == "email" && !value.is_empty());
    if !has_email && sheet::is_total_label(&named()) {
        return Err((named(), "this row looks like a totals row; remove it from the file".to_owned()));
    }
    let said = head.iter().zip(row).filter(|(name, value)| !name.is_empty() && !value.is_empty());
    let fields = said.map(|(name, value)| {
        let value = match name.as_str() {
            // Accented letters have two Unicode forms that look the same, so normalize to NFC.
            "name" | "team" | "profile" => value.nfc().collect::<String>().into(),
            "email" | "role" => Value::from(value.as_str()),
            name if sheet::parse_integer(value) == Some(0) || value.trim_matches(['0', '.', ',']).is_empty() => {
                return Err(format!(
                    "{name}: 0 is not a valid limit; leave the cell empty, or use `none` to remove the limit"
                ));
            }
            _ if value == "none" => 0.into(),
            name if name.ends_with("_usd") && !name.ends_with("_nano_usd") => {
                sheet::amount(value).map_err(|why| format!("{name}: {why}"))?.into()
            }
            // A numeric value is a limit.
            name => match sheet::parse_integer(value) {
                Some(number) => number.into(),
                None if sheet::has_thousands(value) => {
                    return Err(format!(
                        "{name}: \"{value}\" is ambiguous; write the number without commas or periods"
                    ));
                }
                None => value.as_str().into(),
            },
        };
        Ok((name.clone(), value))
    });
    let user: Result<_, String> = fields.collect();
    user.map(Value::Object).map_err(|why| (named(), why))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_row_becomes_a_user_and_empty_cells_are_omitted() {
        let head = ["name", "email", "team", "tokens_per_day"].map(str::to_owned);
        let row = ["007", "", "core", "1000"].map(str::to_owned);
        assert_eq!(parse_user(&head, &row), Ok(json!({ "name": "007", "team": "core", "tokens_per_day": 1_000 })));
        let refused = parse_user(&head, &["a", "", "", "70,000"].map(str::to_owned)).unwrap_err();
        assert!(refused.1.starts_with("tokens_per_day: \"70,000\" is ambiguous"), "{refused:?}");
        let head = ["name", "budget_usd"].map(str::to_owned);
        assert_eq!(
            parse_user(&head, &["a", "2,5"].map(str::to_owned)),
            Ok(json!({ "name": "a", "budget_usd": "2.5" }))
        );
        let refused = parse_user(&head, &["a", "1,250"].map(str::to_owned)).unwrap_err();
        assert!(refused.0 == "a" && refused.1.starts_with("budget_usd: \"1,250\" could mean"), "{refused:?}");
        for nothing in ["0", "0,00"] {
            let refused = parse_user(&head, &["a", nothing].map(str::to_owned)).unwrap_err();
            assert!(refused.1.contains("0 is not a valid limit"), "{refused:?}");
        }
        assert_eq!(parse_user(&head, &["a", "none"].map(str::to_owned)), Ok(json!({ "name": "a", "budget_usd": 0 })));
        assert!(parse_user(&head, &["Summe", "4815"].map(str::to_owned)).unwrap_err().1.contains("totals row"));
    }

    #[test]
    fn two_spellings_of_one_name_are_rejected() {
        let rows = [(2, vec!["Mu\u{308}ller".to_owned()]), (3, vec!["M\u{fc}ller".to_owned()])];
        let (users, refused) = parse_users(&["name".to_owned()], &rows);
        assert_eq!((users[0].1["name"].as_str(), refused.len()), (Some("M\u{fc}ller"), 1));
        assert!(refused[0]["why"].as_str().unwrap().contains("line 2"));
    }
}
