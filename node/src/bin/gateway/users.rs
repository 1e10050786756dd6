//! `gateway user` and `gateway team`: who keys belong to.

mod sync;

use super::Context;
use super::client::Call;
use super::describe::{described, limits};
use super::failure::Failure;
use super::key::{some, suspended};
use super::limits::Limits;
use super::output::{cell, table};
use super::sheet::{self, Sheet};
use clap::{Args, Subcommand, ValueEnum};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::collections::HashMap;
use std::path::PathBuf;
use unicode_normalization::UnicodeNormalization;

#[derive(Debug, Subcommand)]
pub(super) enum UserCommand {
    /// Make a user.
    Create(Box<NewUser>),
    /// Make the users of a table, all or nobody: CSV, or as a spreadsheet saves it, with the columns name, email, role, team and limits.
    Import {
        /// The file.
        file: PathBuf,
    },
    /// Bring people in line with a table, next month again: new ones are made, and what it says of the others is changed, after a preview.
    Sync(sync::SyncArgs),
    /// Refuse all keys of a user until it is resumed.
    Suspend {
        /// Its id, its name or its e-mail address.
        user: String,
    },
    /// Let the keys of a suspended user in again.
    Resume {
        /// Its id, its name or its e-mail address.
        user: String,
    },
    /// List the users.
    List {
        /// Only those with this in their names.
        #[arg(long, value_name = "TEXT")]
        find: Option<String>,
    },
    /// Show a user.
    Show {
        /// Its id, its name or its e-mail address.
        user: String,
    },
    /// Change a user; what is not named stays.
    Update(Box<ChangedUser>),
    /// Remove a user, and take the name and address out of records, reports and audit; all sums stay.
    Forget {
        /// Its id, its name or its e-mail address.
        user: String,
    },
    /// Unlink a user from its identity provider account and sign it out. The next sign-in with its verified email address links it again.
    Unlink {
        /// The user's ID, name or email address.
        user: String,
    },
    /// Remove a user, with all keys, for ever.
    Remove {
        /// Its id, its name or its e-mail address.
        user: String,
    },
}

/// A user that is to be made.
#[derive(Debug, Args, Serialize)]
pub(super) struct NewUser {
    /// Its name.
    #[arg(long)]
    name: String,
    /// Its e-mail address.
    #[arg(long)]
    #[serde(skip_serializing_if = "Option::is_none")]
    email: Option<String>,
    /// What it may do on the admin routes.
    #[arg(long, value_enum)]
    #[serde(skip_serializing_if = "Option::is_none")]
    role: Option<Role>,
    /// Its team, by id or name.
    #[arg(long)]
    #[serde(skip_serializing_if = "Option::is_none")]
    team: Option<String>,
    /// What its calls are tagged with in reports, where neither they nor their key have a tag.
    #[arg(long)]
    #[serde(skip_serializing_if = "Option::is_none")]
    tag: Option<String>,
    /// The profile that gives it limits.
    #[arg(long)]
    #[serde(skip_serializing_if = "Option::is_none")]
    profile: Option<String>,
    #[command(flatten)]
    #[serde(flatten)]
    limits: Limits,
}

/// What is to change of a user.
#[derive(Debug, Args, Serialize)]
pub(super) struct ChangedUser {
    /// Its id, its name or its e-mail address.
    #[serde(skip)]
    user: String,
    /// Its new name.
    #[arg(long)]
    #[serde(skip_serializing_if = "Option::is_none")]
    name: Option<String>,
    /// Its new e-mail address; empty for none.
    #[arg(long)]
    #[serde(skip_serializing_if = "Option::is_none")]
    email: Option<String>,
    /// What it may do on the admin routes.
    #[arg(long, value_enum)]
    #[serde(skip_serializing_if = "Option::is_none")]
    role: Option<Role>,
    /// Its team, by id or name; empty for none.
    #[arg(long)]
    #[serde(skip_serializing_if = "Option::is_none")]
    team: Option<String>,
    /// What its calls are tagged with in reports, where neither they nor their key have a tag; none takes it off.
    #[arg(long)]
    #[serde(serialize_with = "some", skip_serializing_if = "Option::is_none")]
    tag: Option<String>,
    /// The profile that gives it limits; none takes it off, with its limits.
    #[arg(long)]
    #[serde(serialize_with = "some", skip_serializing_if = "Option::is_none")]
    profile: Option<String>,
    /// Change this version only; exit 6 when it is not the present one.
    #[arg(long, value_name = "VERSION")]
    #[serde(rename = "version", skip_serializing_if = "Option::is_none")]
    if_version: Option<u64>,
    /// Rules by time leave these limits until they are set again, and not only until the next change.
    #[arg(long)]
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    keep: bool,
    #[command(flatten)]
    #[serde(flatten)]
    limits: Limits,
}

/// What a user may do on the admin routes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum, Serialize)]
#[serde(rename_all = "snake_case")]
#[value(rename_all = "snake_case")]
pub(super) enum Role {
    /// Everything.
    RootAdmin,
    /// Users, teams, keys, limits, prices and usage.
    GatewayAdmin,
    /// People, keys and budgets of the own team.
    TeamLead,
    /// Sees what admins see, and changes nothing.
    Auditor,
    /// Sees usage, prices and budgets.
    Finance,
    /// What is their own.
    GatewayUser,
}

/// What a team gives the keys of its members, where nothing else is said of them.
#[derive(Clone, Debug, Default, Args)]
pub(super) struct MemberKeys {
    /// The profile that gives them limits; none for none.
    #[arg(long, value_name = "PROFILE")]
    member_profile: Option<String>,
    /// The models that they may use, and no other; empty for all.
    #[arg(long, value_name = "MODELS", value_delimiter = ',')]
    member_models: Option<Vec<String>>,
    /// How urgent their requests are: 0 to 9, 0 is first, or a name as high.
    #[arg(long, value_name = "PRIORITY", value_parser = crate::key::priority)]
    member_priority: Option<u8>,
    /// How many keys each member may make alone.
    #[arg(long, value_name = "KEYS")]
    member_keys: Option<u64>,
    /// The regions that no request of the team leaves, as eu or eu,uk; empty for anywhere.
    #[arg(long, value_name = "REGIONS", value_delimiter = ',')]
    regions: Option<Vec<String>>,
    /// Addresses or networks that the team's requests must come from, e.g. 10.0.0.0/8,192.0.2.7; none allows any.
    #[arg(long, value_name = "CIDR,..", value_delimiter = ',')]
    allowed_ips: Option<Vec<String>>,
}

impl MemberKeys {
    fn over(self, body: &mut Value) {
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
    /// Make a team.
    Create {
        /// Its name.
        #[arg(long)]
        name: String,
        /// Its cost centre: the tag of its calls in reports, where neither they nor their key have one.
        #[arg(long)]
        tag: Option<String>,
        /// The profile that gives it limits.
        #[arg(long)]
        profile: Option<String>,
        #[command(flatten)]
        members: MemberKeys,
        #[command(flatten)]
        limits: Limits,
    },
    /// Refuse all keys of a team until it is resumed.
    Suspend {
        /// Its id or its name.
        team: String,
    },
    /// Let the keys of a suspended team in again.
    Resume {
        /// Its id or its name.
        team: String,
    },
    /// List the teams.
    List {
        /// Only those with this in their names.
        #[arg(long, value_name = "TEXT")]
        find: Option<String>,
    },
    /// Show a team.
    Show {
        /// Its id or its name.
        team: String,
    },
    /// Change a team; what is not named stays.
    Update {
        /// Its id or its name.
        team: String,
        /// Its new name.
        #[arg(long)]
        name: Option<String>,
        /// Its cost centre: the tag of its calls in reports, where neither they nor their key have one; none takes it off.
        #[arg(long)]
        tag: Option<String>,
        /// The profile that gives it limits; none takes it off, with its limits.
        #[arg(long)]
        profile: Option<String>,
        /// Change this version only; exit 6 when it is not the present one.
        #[arg(long, value_name = "VERSION")]
        if_version: Option<u64>,
        /// Rules by time leave these limits until they are set again, and not only until the next change.
        #[arg(long)]
        keep: bool,
        #[command(flatten)]
        members: MemberKeys,
        #[command(flatten)]
        limits: Limits,
    },
    /// Remove a team, with all of its keys, for ever.
    Remove {
        /// Its id or its name.
        team: String,
    },
}

impl UserCommand {
    pub(super) async fn run(self, context: &Context) -> Result<(), Failure> {
        match self {
            UserCommand::Create(new) => show(context, Call::post(&["users"], &new)).await,
            UserCommand::Import { file } => import(context, &file).await,
            UserCommand::Sync(args) => args.run(context).await,
            UserCommand::Suspend { user } => suspended(context, "users", &user, true).await,
            UserCommand::Resume { user } => suspended(context, "users", &user, false).await,
            UserCommand::List { find } => {
                list(context, "users", find, &["id", "name", "email", "role", "team", "limits"]).await
            }
            UserCommand::Show { user } => show(context, Call::get(&["users", &user])).await,
            UserCommand::Update(change) => show(context, Call::patch(&["users", &change.user], &change)).await,
            UserCommand::Forget { user } => {
                tell_keys(context, &user).await?;
                context.confirm("This removes the user, and nobody can say afterwards who it was", &user)?;
                show(context, Call::post(&["users", &user, "forget"], &json!({}))).await
            }
            UserCommand::Unlink { user } => {
                context.confirm(
                    "The next account that signs in with this user's email address gets the user's role and keys",
                    &user,
                )?;
                show(context, Call::post(&["users", &user, "unlink"], &json!({}))).await
            }
            UserCommand::Remove { user } => {
                tell_keys(context, &user).await?;
                context.confirm("This removes the user and refuses all of its keys for ever", &user)?;
                show(context, Call::delete(&["users", &user])).await
            }
        }
    }
}

impl TeamCommand {
    pub(super) async fn run(self, context: &Context) -> Result<(), Failure> {
        match self {
            TeamCommand::Create { name, tag, profile, members, limits } => {
                let mut body = body(Some(name), [("tag", tag), ("profile", profile)], None, limits);
                members.over(&mut body);
                show(context, Call::post(&["teams"], &body)).await
            }
            TeamCommand::Suspend { team } => suspended(context, "teams", &team, true).await,
            TeamCommand::Resume { team } => suspended(context, "teams", &team, false).await,
            TeamCommand::List { find } => list(context, "teams", find, &["id", "name", "limits"]).await,
            TeamCommand::Show { team } => show(context, Call::get(&["teams", &team])).await,
            TeamCommand::Update { team, name, tag, profile, if_version, keep, members, limits } => {
                let mut body = body(name, [("tag", tag), ("profile", profile)], if_version, limits);
                members.over(&mut body);
                if keep {
                    body["keep"] = true.into();
                }
                show(context, Call::patch(&["teams", &team], &body)).await
            }
            TeamCommand::Remove { team } => {
                context.confirm("This removes the team and refuses all of its keys for ever", &team)?;
                show(context, Call::delete(&["teams", &team])).await
            }
        }
    }
}

/// Says which keys stop with a person and which stay, where the gateway can say it.
async fn tell_keys(context: &Context, user: &str) -> Result<(), Failure> {
    let Ok(keys) = context.client.json::<Value>(Call::get(&["users", user, "keys"])).await else { return Ok(()) };
    for (list, what) in
        [("stop", "keys that stop"), ("stay", "keys of the team that stay (rotate those that the person knows)")]
    {
        let names: Vec<String> = keys[list].as_array().into_iter().flatten().map(|key| cell(&key["name"])).collect();
        context
            .output
            .say(&format!("{what}: {}", if names.is_empty() { "none".to_owned() } else { names.join(", ") }))?;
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

async fn show(context: &Context, call: Call<'_>) -> Result<(), Failure> {
    let shown: Value = context.client.json(call).await?;
    context.output.show(&shown, described)?;
    context.output.notes(&shown)
}

/// Reads and shows all pages.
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

/// Makes a user for each row, or nobody when a row is refused.
async fn import(context: &Context, file: &std::path::Path) -> Result<(), Failure> {
    let Sheet { head, rows } = sheet::read(file, "name")?;
    let (users, mut refused) = users_of(&head, &rows);
    let bodies: Vec<&Value> = users.iter().map(|(_, user)| user).collect();
    // Also where a row is refused here, so that all that are refused are shown at once.
    let body = json!({ "users": bodies, "dry_run": !refused.is_empty() });
    let Imported { made, refused: others } = context.client.json(Call::put(&["users"], &body)).await?;
    refused.extend(others.into_iter().filter_map(|row| {
        let (line, user) = users.get(row.at)?;
        Some(json!({ "line": line, "name": user["name"], "why": row.why }))
    }));
    refused.sort_by_key(|row| row["line"].as_u64());
    context.output.show(&json!({ "made": made, "refused": refused }), |_| {
        let rows = refused.iter().map(|row| ["line", "name", "why"].map(|name| cell(&row[name])));
        let table = if refused.is_empty() {
            String::new()
        } else {
            format!("\n\n{}", table(&["LINE", "NAME", "REFUSED"], rows))
        };
        format!("made {made}, refused {}{table}", refused.len())
    })?;
    match refused.len() {
        0 => Ok(()),
        rows => Err(Failure::Refused(format!("nobody was made: mend the {rows} rows above and import the file again"))),
    }
}

/// The request for each row with its line, and the rows that are refused.
fn users_of<'a>(head: &[String], rows: &'a [(u64, Vec<String>)]) -> (Vec<(&'a u64, Value)>, Vec<Value>) {
    let (mut users, mut refused) = (Vec::new(), Vec::new());
    let is_text =
        |name: &String| ["name", "email", "role", "team", "tag", "profile", "time_zone"].contains(&name.as_str());
    let numbers = rows.iter().flat_map(|(_, row)| head.iter().zip(row).filter(|(name, _)| !is_text(name)));
    let decimal = sheet::decimal_sign(numbers.map(|(_, cell)| cell.as_str()));
    let mut spelled: HashMap<String, (String, u64)> = HashMap::new();
    for (line, row) in rows {
        let written =
            head.iter().position(|name| name == "name").and_then(|at| row.get(at)).cloned().unwrap_or_default();
        let known = spelled.entry(written.nfc().collect()).or_insert_with(|| (written.clone(), *line));
        let read = match known.0 == written {
            true => {
                let plain = |(name, cell): (&String, &String)| match is_text(name) {
                    true => cell.clone(),
                    false => sheet::without_thousands(cell, decimal),
                };
                user_of(head, &head.iter().zip(row).map(plain).collect::<Vec<_>>())
            }
            false => Err((
                written,
                format!("looks like the name in line {}, and has other letters: write both alike", known.1),
            )),
        };
        match read {
            Ok(user) => users.push((line, user)),
            Err((name, why)) => refused.push(json!({ "line": line, "name": name, "why": why })),
        }
    }
    (users, refused)
}

/// What became of a list of users.
#[derive(Debug, Deserialize)]
struct Imported {
    made: u64,
    refused: Vec<RefusedRow>,
}

#[derive(Debug, Deserialize)]
struct RefusedRow {
    at: usize,
    why: String,
}

/// The request for a row, or its name and what is wrong with it.
fn user_of(head: &[String], row: &[String]) -> Result<Value, (String, String)> {
    let named = || head.iter().position(|name| name == "name").and_then(|at| row.get(at)).cloned().unwrap_or_default();
    let has_email = head.iter().zip(row).any(|(name, value)| name == "email" && !value.is_empty());
    if !has_email && sheet::is_sum(&named()) {
        return Err((named(), "this is a line of sums: take it out".to_owned()));
    }
    let said = head.iter().zip(row).filter(|(name, value)| !name.is_empty() && !value.is_empty());
    let fields = said.map(|(name, value)| {
        let value = match name.as_str() {
            // Letters with marks have two spellings that look alike: one of them is kept.
            "name" | "team" | "profile" => value.nfc().collect::<String>().into(),
            "email" | "role" => Value::from(value.as_str()),
            name if sheet::whole(value) == Some(0) || value.trim_matches(['0', '.', ',']).is_empty() => {
                return Err(format!("{name}: 0 is no limit: leave the cell empty; `none` takes a limit away"));
            }
            _ if value == "none" => 0.into(),
            name if name.ends_with("_usd") && !name.ends_with("_nano_usd") => {
                sheet::amount(value).map_err(|why| format!("{name}: {why}"))?.into()
            }
            // What looks like a number is a limit.
            name => match sheet::whole(value) {
                Some(number) => number.into(),
                None if sheet::has_thousands(value) => {
                    return Err(format!(
                        "{name}: `{value}` may have thousands or decimals: write it without `,` and `.`"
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
    fn a_row_becomes_a_user_and_an_empty_cell_is_not_said() {
        let head = ["name", "email", "team", "tokens_per_day"].map(str::to_owned);
        let row = ["007", "", "core", "1000"].map(str::to_owned);
        assert_eq!(user_of(&head, &row), Ok(json!({ "name": "007", "team": "core", "tokens_per_day": 1_000 })));
        let refused = user_of(&head, &["a", "", "", "70,000"].map(str::to_owned)).unwrap_err();
        assert!(refused.1.starts_with("tokens_per_day: `70,000` may have thousands"), "{refused:?}");
        let head = ["name", "budget_usd"].map(str::to_owned);
        assert_eq!(user_of(&head, &["a", "2,5"].map(str::to_owned)), Ok(json!({ "name": "a", "budget_usd": "2.5" })));
        let refused = user_of(&head, &["a", "1,250"].map(str::to_owned)).unwrap_err();
        assert!(refused.0 == "a" && refused.1.starts_with("budget_usd: `1,250` may be"), "{refused:?}");
        for nothing in ["0", "0,00"] {
            let refused = user_of(&head, &["a", nothing].map(str::to_owned)).unwrap_err();
            assert!(refused.1.contains("0 is no limit"), "{refused:?}");
        }
        assert_eq!(user_of(&head, &["a", "none"].map(str::to_owned)), Ok(json!({ "name": "a", "budget_usd": 0 })));
        assert!(user_of(&head, &["Summe", "4815"].map(str::to_owned)).unwrap_err().1.contains("line of sums"));
    }

    #[test]
    fn two_spellings_of_one_name_are_refused() {
        let rows = [(2, vec!["Mu\u{308}ller".to_owned()]), (3, vec!["M\u{fc}ller".to_owned()])];
        let (users, refused) = users_of(&["name".to_owned()], &rows);
        assert_eq!((users[0].1["name"].as_str(), refused.len()), (Some("M\u{fc}ller"), 1));
        assert!(refused[0]["why"].as_str().unwrap().contains("line 2"));
    }
}
