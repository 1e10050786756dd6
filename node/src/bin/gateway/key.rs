//! `gateway key`: API keys.

use super::Context;
use super::client::Call;
use super::describe::{amount, described, limits};
use super::failure::Failure;
use super::limits::Limits;
use super::output::{cell, table};
use clap::{Args, Subcommand, ValueEnum};
use serde::Serialize;
use serde_json::Value;
use std::str::FromStr;
use std::time::Duration;
use store::priority_names;

#[derive(Debug, Subcommand)]
pub(super) enum KeyCommand {
    /// Make a key; it is shown once.
    Create(Box<NewKey>),
    /// List the keys.
    List {
        /// Revoked ones too.
        #[arg(long)]
        revoked: bool,
        /// Only those that were taken over from another gateway, with the last day on which each was used.
        #[arg(long)]
        taken_over: bool,
        /// Only those with this in their names.
        #[arg(long, value_name = "TEXT")]
        find: Option<String>,
    },
    /// Have all keys end on a day that were taken over from another gateway.
    EndTakenOver {
        /// Their last day, as 2027-03-31.
        #[arg(long, value_name = "DAY", value_parser = day)]
        on: String,
    },
    /// Refuse a key until it is resumed.
    Suspend {
        /// Its id, its first 12 characters or its name.
        key: String,
    },
    /// Let a suspended key in again.
    Resume {
        /// Its id, its first 12 characters or its name.
        key: String,
    },
    /// Show a key.
    Show {
        /// Its id, its first 12 characters or its name.
        key: String,
    },
    /// Change a key; what is not named stays.
    Update(Box<ChangedKey>),
    /// Give a key a new secret, shown once; the one before is good for a while.
    Rotate {
        /// Its id, its first 12 characters or its name.
        key: String,
        /// How long the secret before is good, as in 24h; 0s ends it now.
        #[arg(long, value_name = "DURATION", default_value = "24h", value_parser = humantime::parse_duration)]
        overlap: Duration,
    },
    /// Take a key back, for ever.
    Revoke {
        /// Its id, its first 12 characters or its name.
        key: String,
    },
}

/// A key that is to be made. What is not given is the gateway's default.
#[derive(Debug, Args, Serialize)]
pub(super) struct NewKey {
    /// Its name.
    #[arg(long)]
    name: String,
    /// Its class, which gives its priority: internal 1 (urgent), partner 3 (elevated), standard 5 (normal), external 7 (low).
    #[arg(long, value_enum)]
    #[serde(skip_serializing_if = "Option::is_none")]
    tier: Option<Tier>,
    /// Its priority when it is not its class's: 0 (first) to 9, or critical, urgent, high, elevated, above_normal, normal, below_normal,
    /// low, bulk, background.
    #[arg(long, value_name = "P", value_parser = priority)]
    #[serde(skip_serializing_if = "Option::is_none")]
    priority: Option<u8>,
    /// How far its requests may raise themselves.
    #[arg(long, value_name = "P", value_parser = priority)]
    #[serde(skip_serializing_if = "Option::is_none")]
    priority_ceiling: Option<u8>,
    /// Its user, by id, name or e-mail address.
    #[arg(long)]
    #[serde(skip_serializing_if = "Option::is_none")]
    user: Option<String>,
    /// Its team, by id or name, where it is not its user's.
    #[arg(long)]
    #[serde(skip_serializing_if = "Option::is_none")]
    team: Option<String>,
    #[command(flatten)]
    #[serde(flatten)]
    limits: Limits,
    /// What it may be used for: chat, embeddings, images, audio, models, admin, own (makes keys of its user). Without any: the first five.
    #[arg(long = "scope", value_name = "SCOPE", value_delimiter = ',')]
    #[serde(serialize_with = "names", skip_serializing_if = "Vec::is_empty")]
    scopes: Vec<String>,
    /// The models that it may use: names, or patterns with one `*`.
    #[arg(long, value_name = "PATTERN,..", value_delimiter = ',')]
    #[serde(serialize_with = "names", skip_serializing_if = "Vec::is_empty")]
    models: Vec<String>,
    /// What its calls are reported under (`usage export --by tag`) where their requests say nothing.
    #[arg(long)]
    #[serde(skip_serializing_if = "Option::is_none")]
    tag: Option<String>,
    /// The profile that gives it limits.
    #[arg(long)]
    #[serde(skip_serializing_if = "Option::is_none")]
    profile: Option<String>,
    /// Addresses or networks that its requests must come from, e.g. 10.0.0.0/8,192.0.2.7; none allows any.
    #[arg(long, value_name = "CIDR,..", value_delimiter = ',')]
    #[serde(serialize_with = "names", skip_serializing_if = "Vec::is_empty")]
    allowed_ips: Vec<String>,
    #[command(flatten)]
    #[serde(flatten)]
    people: People,
    /// When it ends: from now on, as 30d, or its last day, as 2027-01-31, where its team is.
    #[arg(long, value_name = "DURATION|DAY")]
    #[serde(flatten)]
    expires: Option<End>,
}

/// What is to change of a key; what is not given stays.
#[derive(Debug, Args, Serialize)]
pub(super) struct ChangedKey {
    /// Its id, its first 12 characters or its name.
    #[serde(skip)]
    key: String,
    /// Its new name.
    #[arg(long)]
    #[serde(skip_serializing_if = "Option::is_none")]
    name: Option<String>,
    /// Its class.
    #[arg(long, value_enum)]
    #[serde(skip_serializing_if = "Option::is_none")]
    tier: Option<Tier>,
    /// Its priority: 0 (first) to 9, or its name.
    #[arg(long, value_name = "P", value_parser = priority)]
    #[serde(skip_serializing_if = "Option::is_none")]
    priority: Option<u8>,
    /// How far its requests may raise themselves.
    #[arg(long, value_name = "P", value_parser = priority)]
    #[serde(skip_serializing_if = "Option::is_none")]
    priority_ceiling: Option<u8>,
    /// Its user, by id, name or e-mail address; empty for none.
    #[arg(long)]
    #[serde(skip_serializing_if = "Option::is_none")]
    user: Option<String>,
    /// Its team, by id or name; empty for its user's.
    #[arg(long)]
    #[serde(skip_serializing_if = "Option::is_none")]
    team: Option<String>,
    #[command(flatten)]
    #[serde(flatten)]
    limits: Limits,
    /// Rules by time leave these limits and the priority until they are set again, and not only until the next change.
    #[arg(long)]
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    keep: bool,
    /// What it may be used for; none lifts the restriction.
    #[arg(long = "scope", value_name = "SCOPE", value_delimiter = ',')]
    #[serde(serialize_with = "names", skip_serializing_if = "Vec::is_empty")]
    scopes: Vec<String>,
    /// The models that it may use; none lifts the restriction.
    #[arg(long, value_name = "PATTERN,..", value_delimiter = ',')]
    #[serde(serialize_with = "names", skip_serializing_if = "Vec::is_empty")]
    models: Vec<String>,
    /// What its calls are reported under where their requests say nothing; empty for nothing.
    #[arg(long)]
    #[serde(skip_serializing_if = "Option::is_none")]
    tag: Option<String>,
    /// The profile that gives it limits; none takes it off, with its limits.
    #[arg(long)]
    #[serde(serialize_with = "some", skip_serializing_if = "Option::is_none")]
    profile: Option<String>,
    /// Addresses or networks that its requests must come from, e.g. 10.0.0.0/8,192.0.2.7; none allows any.
    #[arg(long, value_name = "CIDR,..", value_delimiter = ',')]
    #[serde(serialize_with = "names", skip_serializing_if = "Vec::is_empty")]
    allowed_ips: Vec<String>,
    #[command(flatten)]
    #[serde(flatten)]
    people: People,
    /// When it ends: from now on, as 30d, or its last day, as 2027-01-31, where its team is; none for never.
    #[arg(long, value_name = "DURATION|DAY")]
    #[serde(flatten)]
    expires: Option<End>,
    /// Change this version only; exit 6 when it is not the present one.
    #[arg(long, value_name = "VERSION")]
    #[serde(rename = "version", skip_serializing_if = "Option::is_none")]
    if_version: Option<u64>,
}

/// The people behind the key of a chat server.
#[derive(Debug, Args, Serialize)]
struct People {
    /// Where its requests name the person who asks: a header, as X-OpenWebUI-User-Email, or `user` for the body; none for nowhere.
    #[arg(long, value_name = "HEADER|user")]
    #[serde(serialize_with = "some", skip_serializing_if = "Option::is_none")]
    people_by: Option<String>,
    /// The profile that gives each new person limits; none for none.
    #[arg(long, value_name = "PROFILE")]
    #[serde(serialize_with = "some", skip_serializing_if = "Option::is_none")]
    people_profile: Option<String>,
}

/// A key's named class.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum, Serialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Tier {
    Internal,
    Partner,
    Standard,
    External,
}

/// A key's priority, by its number or its name.
pub(super) fn priority(text: &str) -> Result<u8, String> {
    priority_names::parse(text, 9).map(|priority| priority.0)
}

/// When a key ends, by the field that says so.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(super) enum End {
    /// So many seconds from now on, or never.
    #[serde(rename = "expires_in_s")]
    In(Option<u64>),
    /// With this day.
    #[serde(rename = "expires_on")]
    On(String),
}

impl FromStr for End {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        if text == NONE {
            return Ok(Self::In(None));
        }
        if let Ok(day) = day(text) {
            return Ok(Self::On(day));
        }
        let after = humantime::parse_duration(text);
        after
            .map(|after| Self::In(Some(after.as_secs())))
            .map_err(|_| "must be like 30d, or a day like 2027-01-31".to_owned())
    }
}

/// A day, as the gateway reads it.
fn day(text: &str) -> Result<String, String> {
    let format = time::macros::format_description!("[year]-[month]-[day]");
    time::Date::parse(text, format).map(|_| text.to_owned()).map_err(|_| "must be a day like 2027-01-31".to_owned())
}

/// Lifts a restriction, as it lifts a limit.
const NONE: &str = "none";

fn names<S: serde::Serializer>(names: &Vec<String>, serializer: S) -> Result<S::Ok, S::Error> {
    let is_lifted = names.iter().all(|name| name == NONE);
    (if is_lifted { &[] } else { names.as_slice() }).serialize(serializer)
}

/// Returns the JSON list for `--allowed-ips`, where `none` or an empty value removes the list.
pub(super) fn allowed_ips(entries: Vec<String>) -> Value {
    let is_removed = matches!(entries.as_slice(), [only] if only == NONE || only.is_empty());
    if is_removed { Value::Array(Vec::new()) } else { entries.into() }
}

/// A name, where `none` is none.
#[expect(clippy::ref_option, reason = "serde gives a reference to the field")]
pub(super) fn some<S: serde::Serializer>(name: &Option<String>, serializer: S) -> Result<S::Ok, S::Error> {
    name.as_deref().filter(|name| *name != NONE).unwrap_or_default().serialize(serializer)
}

impl KeyCommand {
    pub(super) async fn run(self, context: &Context) -> Result<(), Failure> {
        match self {
            KeyCommand::Create(new) => {
                let made: Value = context.client.json(Call::post(&["keys"], &new)).await?;
                context.output.show(&made, created)?;
                context.output.notes(&made)
            }
            KeyCommand::List { revoked, taken_over, find } => {
                let call =
                    || Call::get(&["keys"]).query("revoked", revoked.then_some(true)).query("find", find.as_ref());
                let mut keys = context.client.pages("keys", call).await?;
                if taken_over {
                    keys.retain(|key| key["origin"].is_string());
                    return context.output.show(&keys, |keys| taken_over_listed(keys));
                }
                context.output.show(&keys, |keys| listed(keys))
            }
            KeyCommand::EndTakenOver { on } => {
                let keys = context.client.pages("keys", || Call::get(&["keys"])).await?;
                let old: Vec<&str> =
                    keys.iter().filter(|key| key["origin"].is_string()).filter_map(|key| key["id"].as_str()).collect();
                let body = serde_json::json!({ "expires_on": on });
                for id in &old {
                    context.client.json::<Value>(Call::patch(&["keys", id], &body)).await?;
                }
                let count = old.len();
                context.output.show(&serde_json::json!({ "keys": count, "last_day": on }), |_| {
                    format!("{count} keys end with {on}")
                })
            }
            KeyCommand::Suspend { key } => suspended(context, "keys", &key, true).await,
            KeyCommand::Resume { key } => suspended(context, "keys", &key, false).await,
            KeyCommand::Show { key } => {
                let shown: Value = context.client.json(Call::get(&["keys", &key])).await?;
                context.output.show(&shown, described)
            }
            KeyCommand::Update(change) => {
                let changed: Value = context.client.json(Call::patch(&["keys", &change.key], &change)).await?;
                context.output.show(&changed, described)?;
                context.output.notes(&changed)
            }
            KeyCommand::Rotate { key, overlap } => {
                let body = serde_json::json!({ "overlap_s": overlap.as_secs() });
                let rotated: Value = context.client.json(Call::post(&["keys", &key, "rotate"], &body)).await?;
                context.output.show(&rotated, created)
            }
            KeyCommand::Revoke { key } => {
                context.confirm("This takes the key back for ever", &key)?;
                let revoked: Value = context.client.json(Call::delete(&["keys", &key])).await?;
                context.output.show(&revoked, |_| format!("{key}: revoked"))
            }
        }
    }
}

/// Refuses a key, or those of a user or a team, until they are resumed.
pub(super) async fn suspended(context: &Context, list: &str, name: &str, on: bool) -> Result<(), Failure> {
    let body = serde_json::json!({ "suspended": on });
    let changed: Value = context.client.json(Call::patch(&[list, name], &body)).await?;
    let what = if on { "suspended: refused until it is resumed" } else { "let in again" };
    context.output.show(&changed, |_| format!("{name}: {what}"))
}

fn taken_over_listed(keys: &[Value]) -> String {
    let rows = keys.iter().map(|key| {
        let used = if key["last_used_on"].is_null() { "never here".to_owned() } else { cell(&key["last_used_on"]) };
        // Behind the colon stands its id there, which JSON has.
        let from = cell(&key["origin"]).split(':').next().unwrap_or_default().to_owned();
        [cell(&key["name"]), cell(&key["prefix"]), from, used, cell(&key["expires_at"])]
    });
    table(&["NAME", "KEY", "FROM", "LAST USED", "EXPIRES"], rows)
}

pub(super) fn created(made: &Value) -> String {
    let secret = cell(&made["key"]);
    format!("{}\n\nkey  {secret}\n\nKeep it now: it is not shown again.", described(made))
}

fn listed(keys: &[Value]) -> String {
    let columns = ["id", "prefix", "name", "tier", "priority", "user", "limits", "models", "expires_at", "revoked_at"];
    let head = columns.map(|name| name.trim_end_matches("_at").to_uppercase());
    let rows = keys
        .iter()
        .map(|key| columns.map(|name| if name == "limits" { limits(key) } else { amount(name, &key[name]) }));
    table(&head.each_ref().map(String::as_str), rows)
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::Parser;
    use serde_json::json;

    #[derive(Debug, Parser)]
    struct Line {
        #[command(subcommand)]
        run: KeyCommand,
    }

    #[test]
    fn only_what_was_given_is_sent() {
        let line = "key create --name app --tier partner --rps 10 --models gpt-*,a --expires 30d";
        let KeyCommand::Create(new) = Line::try_parse_from(line.split(' ')).unwrap().run else { panic!("not create") };
        let expected =
            json!({ "name": "app", "tier": "partner", "rps": 10, "models": ["gpt-*", "a"], "expires_in_s": 2_592_000 });
        assert_eq!(serde_json::to_value(new).unwrap(), expected);
    }

    #[test]
    fn a_priority_may_be_given_by_its_name() {
        let line = "key create --name app --priority Background --priority-ceiling above-normal";
        let KeyCommand::Create(new) = Line::try_parse_from(line.split(' ')).unwrap().run else { panic!("not create") };
        let expected = json!({ "name": "app", "priority": 9, "priority_ceiling": 4 });
        assert_eq!(serde_json::to_value(new).unwrap(), expected);
        let error = Line::try_parse_from("key update app --priority hihg".split(' ')).unwrap_err().to_string();
        assert!(error.contains("the nearest one is `high`"), "{error}");
        assert!(listed(&[json!({ "name": "app", "priority": 0 })]).contains("0 critical"));
    }

    #[test]
    fn none_lifts_every_restriction() {
        let line = "key update app --rps none --models none --scope none --expires none";
        let KeyCommand::Update(change) = Line::try_parse_from(line.split(' ')).unwrap().run else {
            panic!("not update")
        };
        let expected = json!({ "rps": 0, "models": [], "scopes": [], "expires_in_s": null });
        assert_eq!(serde_json::to_value(change).unwrap(), expected);
    }

    #[test]
    fn a_limit_of_nothing_is_refused() {
        let error = Line::try_parse_from("key create --name app --rps 0".split(' ')).unwrap_err().to_string();
        assert!(error.contains("must be above 0; without a limit, leave the option out, or say none"), "{error}");
    }

    #[test]
    fn the_key_itself_stands_apart() {
        let text = created(&json!({ "id": "0a", "key": "tok_x", "name": "app", "rps": 0 }));
        assert_eq!(text, "name  app\nid    0a\n\nkey  tok_x\n\nKeep it now: it is not shown again.");
    }
}
