//! `gateway key`: API keys.

mod name;
#[cfg(test)]
mod spelling_tests;

pub(super) use name::NewName;

use super::Context;
use super::client::Call;
use super::describe::{amount, limits, render_fields};
use super::failure::Failure;
use super::limits::Limits;
use super::output::{cell, table};
use base::format::plural;
use clap::{Args, Subcommand, ValueEnum};
use serde::Serialize;
use serde_json::Value;
use std::str::FromStr;
use std::time::Duration;
use store::priority_names;

/// The help heading of the options that restrict access.
pub(super) const ACCESS_HEADING: &str = "Access options";
const PRIORITY_HEADING: &str = "Priority options";
const END_USERS_HEADING: &str = "End user options";

#[derive(Debug, Subcommand)]
pub(super) enum KeyCommand {
    /// Create an API key. The secret is shown only once.
    #[command(after_help = "Examples:\n  \
                            gateway key create support-bot --team support --budget-usd 50\n  \
                            gateway key create ci --rpm 60 --tpm 100k --models gpt-5-mini --expires 30d")]
    Create(Box<NewKey>),
    /// List API keys.
    List {
        /// Include revoked keys.
        #[arg(long)]
        revoked: bool,
        /// Show only keys imported from another gateway, along with the date each key was last used.
        #[arg(long = "imported", alias = "taken-over")]
        taken_over: bool,
        /// Show only keys whose name contains this text.
        #[arg(long, value_name = "TEXT")]
        find: Option<String>,
    },
    /// Set an expiration date on all API keys imported from another gateway.
    #[command(after_help = "Examples:\n  \
                            gateway key expire-imported --on 2027-03-31")]
    #[command(alias = "end-taken-over")]
    ExpireImported {
        /// Last day on which the imported keys are valid, e.g. 2027-03-31.
        #[arg(long, value_name = "DAY", value_parser = day)]
        on: String,
    },
    /// Suspend an API key. Its requests are rejected until you reactivate the key with `gateway key resume`.
    Suspend {
        /// API key name, ID or prefix (the first 12 characters of the secret).
        key: String,
    },
    /// Reactivate a suspended API key.
    Resume {
        /// API key name, ID or prefix (the first 12 characters of the secret).
        key: String,
    },
    /// Show an API key's details and limits.
    Show {
        /// API key name, ID or prefix (the first 12 characters of the secret).
        key: String,
    },
    /// Update an API key. Only the settings that you specify are changed.
    #[command(after_help = "Examples:\n  \
                            gateway key update support-bot --rpm 120 --budget-usd 100\n  \
                            gateway key update support-bot --tpm none")]
    Update(Box<KeyUpdateArgs>),
    /// Generate a new secret for an API key. The old secret remains valid for a grace period, which you can set with
    /// `--overlap`.
    #[command(after_help = "Examples:\n  \
                            gateway key rotate support-bot\n  \
                            gateway key rotate support-bot --overlap 0s")]
    Rotate {
        /// API key name, ID or prefix (the first 12 characters of the secret).
        key: String,
        /// How long the old secret remains valid, e.g. 24h. Use 0s to invalidate it immediately.
        #[arg(long, value_name = "DURATION", default_value = "24h", value_parser = crate::duration::parse)]
        overlap: Duration,
    },
    /// Permanently revoke an API key.
    #[command(after_help = "Examples:\n  \
                            gateway key revoke support-bot")]
    Revoke {
        /// API key name, ID or prefix (the first 12 characters of the secret).
        key: String,
    },
}

/// A key that is to be made. What is not given is the gateway's default.
#[derive(Debug, Args, Serialize)]
pub(super) struct NewKey {
    #[command(flatten)]
    name: NewName,
    /// Service tier, which sets the default priority: internal is 1 (urgent), partner is 3 (elevated), standard is 5
    /// (normal) and external is 7 (low).
    #[arg(long, value_enum, help_heading = PRIORITY_HEADING)]
    #[serde(skip_serializing_if = "Option::is_none")]
    tier: Option<Tier>,
    /// Request priority, which overrides the tier's default. Use a number from 0 (highest) to 9 (lowest), or one of
    /// these names: critical, urgent, high, elevated, above_normal, normal, below_normal, low, bulk or background.
    #[arg(long, value_name = "PRIORITY", value_parser = priority, help_heading = PRIORITY_HEADING)]
    #[serde(skip_serializing_if = "Option::is_none")]
    priority: Option<u8>,
    /// Highest priority that a client can request with the X-Tokligence-Priority header.
    #[arg(long, value_name = "PRIORITY", value_parser = priority, help_heading = PRIORITY_HEADING)]
    #[serde(skip_serializing_if = "Option::is_none")]
    priority_ceiling: Option<u8>,
    /// Name, ID or email address of the user who owns the key.
    #[arg(long)]
    #[serde(skip_serializing_if = "Option::is_none")]
    user: Option<String>,
    /// Name or ID of the team that the key belongs to [default: the user's team].
    #[arg(long)]
    #[serde(skip_serializing_if = "Option::is_none")]
    team: Option<String>,
    #[command(flatten)]
    #[serde(flatten)]
    limits: Limits,
    /// Comma-separated list of scopes (permissions): chat, embeddings, images, audio, models, admin or own. The `own`
    /// scope lets the key create other keys for the same user. By default, a key has every scope except `admin` and
    /// `own`.
    #[arg(long = "scope", value_name = "SCOPE", value_delimiter = ',', help_heading = ACCESS_HEADING)]
    #[serde(serialize_with = "serialize_names", skip_serializing_if = "Vec::is_empty")]
    scopes: Vec<String>,
    /// Comma-separated list of models that the key can use. Each name can contain one `*` wildcard. Defaults to all
    /// models.
    #[arg(long, value_name = "PATTERN,..", value_delimiter = ',', help_heading = ACCESS_HEADING)]
    #[serde(serialize_with = "serialize_names", skip_serializing_if = "Vec::is_empty")]
    models: Vec<String>,
    /// Default tag for requests that do not specify a tag. To group usage by tag, run `gateway usage export --by tag`.
    #[arg(long)]
    #[serde(skip_serializing_if = "Option::is_none")]
    tag: Option<String>,
    /// Limit profile (a reusable set of limits) to apply. To see the profiles, run `gateway profile list`.
    #[arg(long)]
    #[serde(skip_serializing_if = "Option::is_none")]
    profile: Option<String>,
    /// Allow requests only from these IP addresses or CIDR ranges, e.g. 10.0.0.0/8,192.0.2.7. Use `none` to allow any
    /// address.
    #[arg(long, value_name = "CIDR,..", value_delimiter = ',', help_heading = ACCESS_HEADING)]
    #[serde(serialize_with = "serialize_names", skip_serializing_if = "Vec::is_empty")]
    allowed_ips: Vec<String>,
    #[command(flatten)]
    #[serde(flatten)]
    people: EndUserArgs,
    /// When the key expires, as a duration (e.g. 30d) or a date (e.g. 2027-01-31). If you specify a date, the key is
    /// valid through the end of that day in the team's time zone.
    #[arg(long, value_name = "DURATION|DAY", help_heading = ACCESS_HEADING)]
    #[serde(flatten)]
    expires: Option<Expiry>,
}

/// The changes to a key. Omitted settings keep their values.
#[derive(Debug, Args, Serialize)]
pub(super) struct KeyUpdateArgs {
    /// API key name, ID or prefix (the first 12 characters of the secret).
    #[serde(skip)]
    key: String,
    /// New name for the key.
    #[arg(long)]
    #[serde(skip_serializing_if = "Option::is_none")]
    name: Option<String>,
    /// Service tier, which sets the default priority: internal is 1 (urgent), partner is 3 (elevated), standard is 5
    /// (normal) and external is 7 (low).
    #[arg(long, value_enum, help_heading = PRIORITY_HEADING)]
    #[serde(skip_serializing_if = "Option::is_none")]
    tier: Option<Tier>,
    /// Request priority: 0 (highest) to 9 (lowest), or a name such as `high`.
    #[arg(long, value_name = "PRIORITY", value_parser = priority, help_heading = PRIORITY_HEADING)]
    #[serde(skip_serializing_if = "Option::is_none")]
    priority: Option<u8>,
    /// Highest priority that a client can request with the X-Tokligence-Priority header.
    #[arg(long, value_name = "PRIORITY", value_parser = priority, help_heading = PRIORITY_HEADING)]
    #[serde(skip_serializing_if = "Option::is_none")]
    priority_ceiling: Option<u8>,
    /// Name, ID or email address of the user who owns the key. Pass an empty string to remove the owner.
    #[arg(long)]
    #[serde(skip_serializing_if = "Option::is_none")]
    user: Option<String>,
    /// Name or ID of the team that the key belongs to. Pass an empty string to inherit the user's team.
    #[arg(long)]
    #[serde(skip_serializing_if = "Option::is_none")]
    team: Option<String>,
    #[command(flatten)]
    #[serde(flatten)]
    limits: Limits,
    /// Prevent schedules from overriding the limits and priority that you set, until you update them again. By default,
    /// your change lasts only until the next scheduled change.
    #[arg(long)]
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    keep: bool,
    /// Comma-separated list of scopes (permissions): chat, embeddings, images, audio, models, admin or own. The `own`
    /// scope lets the key create other keys for the same user. Use `none` to restore the default.
    #[arg(long = "scope", value_name = "SCOPE", value_delimiter = ',', help_heading = ACCESS_HEADING)]
    #[serde(serialize_with = "serialize_names", skip_serializing_if = "Vec::is_empty")]
    scopes: Vec<String>,
    /// Comma-separated list of models that the key can use. Each name can contain one `*` wildcard. Use `none` to allow
    /// all models.
    #[arg(long, value_name = "PATTERN,..", value_delimiter = ',', help_heading = ACCESS_HEADING)]
    #[serde(serialize_with = "serialize_names", skip_serializing_if = "Vec::is_empty")]
    models: Vec<String>,
    /// Default tag for requests that do not specify a tag. Pass an empty string to remove the tag.
    #[arg(long)]
    #[serde(skip_serializing_if = "Option::is_none")]
    tag: Option<String>,
    /// Limit profile (a reusable set of limits) to apply. Use `none` to remove the profile and its limits.
    #[arg(long)]
    #[serde(serialize_with = "serialize_clearable", skip_serializing_if = "Option::is_none")]
    profile: Option<String>,
    /// Allow requests only from these IP addresses or CIDR ranges, e.g. 10.0.0.0/8,192.0.2.7. Use `none` to allow any
    /// address.
    #[arg(long, value_name = "CIDR,..", value_delimiter = ',', help_heading = ACCESS_HEADING)]
    #[serde(serialize_with = "serialize_names", skip_serializing_if = "Vec::is_empty")]
    allowed_ips: Vec<String>,
    #[command(flatten)]
    #[serde(flatten)]
    people: EndUserArgs,
    /// When the key expires, as a duration (e.g. 30d) or a date (e.g. 2027-01-31). If you specify a date, the key is
    /// valid through the end of that day in the team's time zone. Use `none` to remove the expiration.
    #[arg(long, value_name = "DURATION|DAY", help_heading = ACCESS_HEADING)]
    #[serde(flatten)]
    expires: Option<Expiry>,
    /// Update the key only if its current version matches this number. Exits with code 6 if the versions differ.
    #[arg(long, value_name = "VERSION")]
    #[serde(rename = "version", skip_serializing_if = "Option::is_none")]
    if_version: Option<u64>,
}

/// The people behind the key of a chat server.
#[derive(Debug, Args, Serialize)]
struct EndUserArgs {
    /// Request header that identifies the end user, e.g. X-OpenWebUI-User-Email. Pass `user` to read the `user` field
    /// in the request body instead. Use `none` to stop tracking end users.
    #[arg(long = "end-user-from", alias = "people-by", value_name = "HEADER|user", help_heading = END_USERS_HEADING)]
    #[serde(serialize_with = "serialize_clearable", skip_serializing_if = "Option::is_none")]
    people_by: Option<String>,
    /// Limit profile (a reusable set of limits) to apply to each new end user. Use `none` to stop applying a profile.
    #[arg(long = "end-user-profile", alias = "people-profile", value_name = "PROFILE", help_heading = END_USERS_HEADING)]
    #[serde(serialize_with = "serialize_clearable", skip_serializing_if = "Option::is_none")]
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

/// Parses a key's priority from a number or a name.
pub(super) fn priority(text: &str) -> Result<u8, String> {
    priority_names::parse(text, 9).map(|priority| priority.0)
}

/// The expiration of a key, with one variant per request field.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(super) enum Expiry {
    /// The key expires after this many seconds, or never.
    #[serde(rename = "expires_in_s")]
    In(Option<u64>),
    /// The key expires on this date.
    #[serde(rename = "expires_on")]
    On(String),
}

impl FromStr for Expiry {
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
            .map_err(|_| "expected a duration such as 30d, or a date such as 2027-01-31".to_owned())
    }
}

/// Validates a date in the format that the gateway accepts.
fn day(text: &str) -> Result<String, String> {
    let format = time::macros::format_description!("[year]-[month]-[day]");
    time::Date::parse(text, format)
        .map(|_| text.to_owned())
        .map_err(|_| "expected a date such as 2027-01-31".to_owned())
}

/// The value that removes a restriction, as it does for a limit.
const NONE: &str = "none";

fn serialize_names<S: serde::Serializer>(names: &Vec<String>, serializer: S) -> Result<S::Ok, S::Error> {
    let is_lifted = names.iter().all(|name| name == NONE);
    (if is_lifted { &[] } else { names.as_slice() }).serialize(serializer)
}

/// Returns the JSON list for `--allowed-ips`, where `none` or an empty value removes the list.
pub(super) fn allowed_ips(entries: Vec<String>) -> Value {
    let is_removed = matches!(entries.as_slice(), [only] if only == NONE || only.is_empty());
    if is_removed { Value::Array(Vec::new()) } else { entries.into() }
}

/// Serializes a name, with `none` as the empty string.
#[expect(clippy::ref_option, reason = "serde gives a reference to the field")]
pub(super) fn serialize_clearable<S: serde::Serializer>(
    name: &Option<String>,
    serializer: S,
) -> Result<S::Ok, S::Error> {
    name.as_deref().filter(|name| *name != NONE).unwrap_or_default().serialize(serializer)
}

impl KeyCommand {
    pub(super) async fn run(self, context: &Context) -> Result<(), Failure> {
        match self {
            KeyCommand::Create(new) => {
                let made: Value = context.client.json(Call::post(&["keys"], &new)).await?;
                context.output.show(&made, render_created)?;
                context.output.notes(&made)
            }
            KeyCommand::List { revoked, taken_over, find } => {
                let call =
                    || Call::get(&["keys"]).query("revoked", revoked.then_some(true)).query("find", find.as_ref());
                let mut keys = context.client.pages("keys", call).await?;
                if taken_over {
                    keys.retain(|key| key["origin"].is_string());
                    return context.output.show(&keys, |keys| render_imported(keys));
                }
                context.output.show(&keys, |keys| render_list(keys))
            }
            KeyCommand::ExpireImported { on } => {
                let keys = context.client.pages("keys", || Call::get(&["keys"])).await?;
                let old: Vec<&str> =
                    keys.iter().filter(|key| key["origin"].is_string()).filter_map(|key| key["id"].as_str()).collect();
                let body = serde_json::json!({ "expires_on": on });
                for id in &old {
                    context.client.json::<Value>(Call::patch(&["keys", id], &body)).await?;
                }
                let count = old.len();
                context.output.show(&serde_json::json!({ "keys": count, "last_day": on }), |_| {
                    format!("Set {} to expire at the end of {on}.", plural(count as u64, "imported API key"))
                })
            }
            KeyCommand::Suspend { key } => set_suspended(context, "keys", &key, true).await,
            KeyCommand::Resume { key } => set_suspended(context, "keys", &key, false).await,
            KeyCommand::Show { key } => {
                let shown: Value = context.client.json(Call::get(&["keys", &key])).await?;
                context.output.show(&shown, render_fields)
            }
            KeyCommand::Update(change) => {
                let changed: Value = context.client.json(Call::patch(&["keys", &change.key], &change)).await?;
                context.output.show(&changed, render_fields)?;
                context.output.notes(&changed)
            }
            KeyCommand::Rotate { key, overlap } => {
                let body = serde_json::json!({ "overlap_s": overlap.as_secs() });
                let rotated: Value = context.client.json(Call::post(&["keys", &key, "rotate"], &body)).await?;
                context.output.show(&rotated, render_created)
            }
            KeyCommand::Revoke { key } => {
                context.confirm(&format!("This permanently revokes API key \"{key}\""), &key)?;
                let revoked: Value = context.client.json(Call::delete(&["keys", &key])).await?;
                context.output.show(&revoked, |_| format!("Revoked API key \"{key}\"."))
            }
        }
    }
}

/// Suspends or resumes a key, user or team. Requests with suspended keys are rejected.
pub(super) async fn set_suspended(context: &Context, list: &str, name: &str, on: bool) -> Result<(), Failure> {
    let body = serde_json::json!({ "suspended": on });
    let changed: Value = context.client.json(Call::patch(&[list, name], &body)).await?;
    let noun = if list == "keys" { "API key" } else { list.trim_end_matches('s') };
    context.output.show(&changed, |_| match on {
        true => format!("Suspended {noun} \"{name}\". Requests will be rejected until you resume it."),
        false => format!("Resumed {noun} \"{name}\"."),
    })
}

fn render_imported(keys: &[Value]) -> String {
    let rows = keys.iter().map(|key| {
        let used =
            if key["last_used_on"].is_null() { "not since import".to_owned() } else { cell(&key["last_used_on"]) };
        // The part after the colon is the key's ID in the source system, which only the JSON output shows.
        let from = cell(&key["origin"]).split(':').next().unwrap_or_default().to_owned();
        [cell(&key["name"]), cell(&key["prefix"]), from, used, cell(&key["expires_at"])]
    });
    table(&["NAME", "PREFIX", "IMPORTED FROM", "LAST USED", "EXPIRES"], rows)
}

pub(super) fn render_created(made: &Value) -> String {
    let secret = cell(&made["key"]);
    format!("{}\n\nkey  {secret}\n\nSave this key now. It will not be shown again.", render_fields(made))
}

fn render_list(keys: &[Value]) -> String {
    let columns =
        ["id", "prefix", "name", "tier", "priority", "user", "team", "limits", "models", "expires_at", "revoked_at"];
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
    struct KeyTestCli {
        #[command(subcommand)]
        run: KeyCommand,
    }

    #[test]
    fn only_specified_fields_are_sent() {
        let line = "key create app --tier partner --rps 10 --models gpt-*,a --expires 30d";
        let KeyCommand::Create(new) = KeyTestCli::try_parse_from(line.split(' ')).unwrap().run else {
            panic!("not create")
        };
        let expected =
            json!({ "name": "app", "tier": "partner", "rps": 10, "models": ["gpt-*", "a"], "expires_in_s": 2_592_000 });
        assert_eq!(serde_json::to_value(new).unwrap(), expected);
    }

    #[test]
    fn a_priority_may_be_given_by_its_name() {
        let line = "key create --name app --priority Background --priority-ceiling above-normal";
        let KeyCommand::Create(new) = KeyTestCli::try_parse_from(line.split(' ')).unwrap().run else {
            panic!("not create")
        };
        let expected = json!({ "name": "app", "priority": 9, "priority_ceiling": 4 });
        assert_eq!(serde_json::to_value(new).unwrap(), expected);
        let error = KeyTestCli::try_parse_from("key update app --priority hihg".split(' ')).unwrap_err().to_string();
        assert!(error.contains("such as `high`"), "{error}");
        assert!(render_list(&[json!({ "name": "app", "priority": 0 })]).contains("0 critical"));
    }

    #[test]
    fn none_lifts_every_restriction() {
        let line = "key update app --rps none --models none --scope none --expires none";
        let KeyCommand::Update(change) = KeyTestCli::try_parse_from(line.split(' ')).unwrap().run else {
            panic!("not update")
        };
        let expected = json!({ "rps": 0, "models": [], "scopes": [], "expires_in_s": null });
        assert_eq!(serde_json::to_value(change).unwrap(), expected);
    }

    #[test]
    fn a_zero_limit_is_rejected() {
        let error = KeyTestCli::try_parse_from("key create --name app --rps 0".split(' ')).unwrap_err().to_string();
        assert!(error.contains("must be greater than 0; use `none` for no limit"), "{error}");
    }

    #[test]
    fn the_secret_is_shown_separately() {
        let text = render_created(&json!({ "id": "0a", "key": "tok_x", "name": "app", "rps": 0 }));
        assert_eq!(text, "name  app\nid    0a\n\nkey  tok_x\n\nSave this key now. It will not be shown again.");
    }
}
