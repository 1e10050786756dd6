//! `gateway key`: API keys.

mod settings;

use super::describe::render_fields;
use super::failure::Failure;
use super::output::{cell, is_sorted_by, parse_timestamp_us, table, text_cell};
use super::{Context, spend};
use admin_api::access::keys::{
    self, ApiKey, KeySettings, KeyWithSecret, ListKeysQuery, RotateKeyRequest, UpdateKeyRequest,
};
use admin_api::{Patch, Request, Response};
use base::format::plural;
use clap::Subcommand;
use serde::Serialize;
use serde::de::DeserializeOwned;
use settings::{KeyUpdateArgs, NewKey};
use std::time::Duration;
use store::priority_names;

/// The help heading of the options that restrict access.
pub(super) const ACCESS_HEADING: &str = "Access options";

#[derive(Debug, Subcommand)]
pub(super) enum KeyCommand {
    /// Create an API key. The secret is shown only once.
    #[command(after_help = "Examples:\n  \
                            gateway key create support-bot --team support --budget-usd 50\n  \
                            gateway key create ci --rpm 60 --tpm 100k --models gpt-6-luna --expires 30d")]
    Create(Box<NewKey>),
    /// List API keys with this month's spend and budget.
    List {
        /// Show only the keys of this team.
        #[arg(long)]
        team: Option<String>,
        /// Include revoked keys.
        #[arg(long)]
        revoked: bool,
        /// Show only keys imported from another gateway, along with the date each key was last used.
        #[arg(long)]
        imported: bool,
        /// Show only keys whose name contains this text.
        #[arg(long, value_name = "TEXT")]
        find: Option<String>,
        /// Field to sort by: name, status, team, spend, rpm, last_used, expires or created.
        /// Prefix it with - for descending order, e.g. -spend.
        #[arg(long, value_name = "FIELD", allow_hyphen_values = true)]
        sort: Option<String>,
    },
    /// Set an expiration date on all API keys imported from another gateway.
    #[command(after_help = "Examples:\n  \
                            gateway key expire-imported --on 2027-03-31")]
    ExpireImported {
        /// Last day on which the imported keys are valid, e.g. 2027-03-31.
        #[arg(long, value_name = "DAY", value_parser = parse_day)]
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
    /// Show an API key's details, its effective rules, and whether it can make requests.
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
        /// Grace period during which the old secret still works, e.g. 24h. Use 0s to invalidate it immediately.
        #[arg(long, value_name = "DURATION", default_value = "24h", value_parser = crate::duration::parse)]
        overlap: Duration,
        /// Print only the secret, for scripts.
        #[arg(long, short)]
        quiet: bool,
    },
    /// Permanently revoke an API key. Its usage records are kept.
    #[command(after_help = "Examples:\n  \
                            gateway key delete support-bot")]
    #[command(name = "delete", visible_alias = "revoke")]
    Revoke {
        /// API key name, ID or prefix (the first 12 characters of the secret).
        key: String,
    },
}

/// Parses a priority from a number between 0 (highest) and 9 (lowest), or from a name such as `high`.
pub(super) fn parse_priority(text: &str) -> Result<u8, String> {
    priority_names::parse(text, 9).map(|priority| priority.0).map_err(|error| error.to_string())
}

/// Checks that `text` is a date, and returns it in `YYYY-MM-DD` format.
fn parse_day(text: &str) -> Result<String, String> {
    let day = jiff::civil::Date::strptime("%F", text);
    day.map(|day| day.to_string()).map_err(|_| "expected a date such as 2027-01-31".to_owned())
}

/// The keyword that users pass to a CLI option to remove a restriction or limit, e.g. `--models none` or `--rpm none`.
const NONE: &str = "none";

/// Converts the `--allowed-ips` option of a team or profile to an admin API field. `none` or an empty value clears the
/// list, and an omitted option leaves it unchanged.
pub(super) fn allowed_ips(entries: Option<Vec<String>>) -> Patch<Vec<String>> {
    match entries.as_deref() {
        Some([only]) if only == NONE || only.is_empty() => Patch::Set(Vec::new()),
        _ => Patch::set_if_some(entries),
    }
}

/// Converts a string option to an admin API field. `none` becomes an empty string, which clears the setting, and an
/// omitted option leaves it unchanged.
pub(super) fn clearable_field(name: Option<String>) -> Patch<String> {
    Patch::set_if_some(name.map(|name| if name == NONE { String::new() } else { name }))
}

impl KeyCommand {
    pub(super) async fn run(self, context: &Context) -> Result<(), Failure> {
        let client = &context.client;
        match self {
            KeyCommand::Create(args) => {
                let is_quiet = args.quiet;
                let created = client.call(keys::CREATE.with_body(&args.into_request())).await?;
                print_secret(context, &created, is_quiet)?;
                context.output.print_notes(&created.details.notes)
            }
            KeyCommand::List { team, revoked, imported, find, sort } => {
                let spend = context.output.is_table() || is_sorted_by(sort.as_deref(), "spend");
                let sort_column = SORT_COLUMNS.into_iter().find(|(name, ..)| is_sorted_by(sort.as_deref(), name));
                let query = ListKeysQuery { team, revoked, find, sort, spend, ..ListKeysQuery::default() };
                let mut keys = client.list(keys::LIST.with_query(&query)).await?;
                if imported {
                    keys.retain(|key| key.origin.is_some());
                    return context.output.show(&keys, |keys| render_imported(keys));
                }
                context.output.show(&keys, |keys| render_list(keys, sort_column))
            }
            KeyCommand::ExpireImported { on } => expire_imported(context, on).await,
            KeyCommand::Suspend { key } => suspend(context, &key, true).await,
            KeyCommand::Resume { key } => suspend(context, &key, false).await,
            KeyCommand::Show { key } => {
                let key = client.call(keys::GET.request().at(key)).await?;
                spend::show(context, &key, keys::LIST.request(), &[]).await
            }
            KeyCommand::Update(args) => {
                let key = args.key.clone();
                let updated = client.call(keys::UPDATE.with_body(&args.into_request()).at(key)).await?;
                context.output.show(&updated, |key| render_fields(key.json()))?;
                context.output.print_notes(&updated.notes)
            }
            KeyCommand::Rotate { key, overlap, quiet } => {
                let body = RotateKeyRequest { overlap_s: Some(overlap.as_secs()) };
                let rotated = client.call(keys::ROTATE.with_body(&body).at(key)).await?;
                print_secret(context, &rotated, quiet)
            }
            KeyCommand::Revoke { key } => {
                context.confirm(&format!("This permanently revokes API key \"{key}\""), &key)?;
                let revoked = client.call(keys::REVOKE.request().at(&key)).await?;
                context.output.show(&revoked, |_| format!("Revoked API key \"{key}\"."))?;
                revoked.details.as_ref().map_or(Ok(()), |details| context.output.print_notes(&details.notes))
            }
        }
    }
}

fn update_request(key: &str, settings: KeySettings) -> Request<ApiKey> {
    keys::UPDATE.with_body(&UpdateKeyRequest { settings, ..UpdateKeyRequest::default() }).at(key)
}

/// The output of `gateway key expire-imported`.
#[derive(Serialize)]
struct ExpiryReport {
    keys: u64,
    last_day: String,
}

async fn expire_imported(context: &Context, last_day: String) -> Result<(), Failure> {
    let mut keys = context.client.list(keys::LIST.request()).await?;
    keys.retain(|key| key.origin.is_some());
    let settings = KeySettings { expires_on: Some(last_day.clone()), ..KeySettings::default() };
    for key in &keys {
        context.client.call(update_request(&key.id, settings.clone())).await?;
    }
    context.output.show(&ExpiryReport { keys: keys.len() as u64, last_day }, |report| {
        format!("Set {} to expire at the end of {}.", plural(report.keys, "imported API key"), report.last_day)
    })
}

async fn suspend(context: &Context, key: &str, suspended: bool) -> Result<(), Failure> {
    let request = update_request(key, KeySettings { suspended: Some(suspended), ..KeySettings::default() });
    send_suspension(context, request, &format!("API key \"{key}\""), suspended).await
}

/// Sends a request that suspends or resumes a key, user or team, and prints the result.
pub(super) async fn send_suspension<R: DeserializeOwned>(
    context: &Context,
    request: Request<R>,
    subject: &str,
    suspended: bool,
) -> Result<(), Failure> {
    let updated = context.client.call(request).await?;
    context.output.show(&updated, |_| match suspended {
        true => format!("Suspended {subject}. Requests will be rejected until you resume it."),
        false => format!("Resumed {subject}."),
    })
}

fn render_imported(keys: &[Response<ApiKey>]) -> String {
    let rows = keys.iter().map(|key| {
        // The part after the colon is the key's ID in the source system, which only the JSON output shows.
        let source = key.origin.as_deref().and_then(|origin| origin.split(':').next());
        let last_used = key.last_used_on.as_deref().or(Some("not since import"));
        [
            Some(key.name.as_str()),
            Some(key.prefix.as_str()),
            source,
            last_used,
            key.expires_at.as_deref(),
            key.suspended_at.as_deref(),
        ]
        .map(text_cell)
    });
    table(&["NAME", "PREFIX", "IMPORTED FROM", "LAST USED", "EXPIRES", "SUSPENDED"], rows)
}

pub(super) fn render_created(created: &Response<KeyWithSecret>) -> String {
    let secret = text_cell(created.key.as_deref());
    format!("{}\n\nkey  {secret}\n\nSave this key now. It will not be shown again.", render_fields(created.json()))
}

/// Prints a key with its new secret, or with `is_quiet`, only the secret.
fn print_secret(context: &Context, key: &Response<KeyWithSecret>, is_quiet: bool) -> Result<(), Failure> {
    if is_quiet {
        context.output.line(&text_cell(key.key.as_deref()))
    } else {
        context.output.show(key, render_created)
    }
}

/// The columns that a list has only if it is sorted by them, each as its sort field, heading and JSON field.
const SORT_COLUMNS: [(&str, &str, &str); 2] =
    [("last_used", "LAST USED", "last_used_on"), ("expires", "EXPIRES", "expires_at")];

fn render_list(keys: &[Response<ApiKey>], sort_column: Option<(&str, &str, &str)>) -> String {
    let rows = keys.iter().map(|key| {
        let status = match key.expires_at.as_deref().and_then(parse_timestamp_us) {
            _ if key.revoked_at.is_some() => "revoked".to_owned(),
            Some(end_us) if end_us <= base::clock::wall_us() => "expired".to_owned(),
            _ => spend::status(key.suspended_at.as_ref()),
        };
        let names = [Some(&*key.name), Some(&*key.prefix), Some(&*status), key.team.as_deref(), key.user.as_deref()];
        let cells = names.map(text_cell).into_iter().chain(spend::cells(key.month_spend_nano_usd, &key.limits));
        cells.chain(sort_column.map(|(.., field)| cell(&key.json()[field])))
    });
    let head = ["NAME", "PREFIX", "STATUS", "TEAM", "USER"].into_iter().chain(spend::COLUMNS);
    table(&head.chain(sort_column.map(|(_, heading, _)| heading)).collect::<Vec<_>>(), rows)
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
        assert_eq!(serde_json::to_value(new.into_request()).unwrap(), expected);
    }

    #[test]
    fn a_priority_may_be_given_by_its_name() {
        let line = "key create app --priority Background --priority-ceiling above-normal";
        let KeyCommand::Create(new) = KeyTestCli::try_parse_from(line.split(' ')).unwrap().run else {
            panic!("not create")
        };
        let expected = json!({ "name": "app", "priority": 9, "priority_ceiling": 4 });
        assert_eq!(serde_json::to_value(new.into_request()).unwrap(), expected);
        let error = KeyTestCli::try_parse_from("key update app --priority hihg".split(' ')).unwrap_err().to_string();
        assert!(error.contains("such as `high`"), "{error}");
    }

    #[test]
    fn none_lifts_every_restriction() {
        let line = "key update app --rps none --models none --scope none --expires none";
        let KeyCommand::Update(change) = KeyTestCli::try_parse_from(line.split(' ')).unwrap().run else {
            panic!("not update")
        };
        let expected = json!({ "rps": 0, "models": [], "scopes": [], "expires_in_s": null });
        assert_eq!(serde_json::to_value(change.into_request()).unwrap(), expected);
    }

    #[test]
    fn a_zero_limit_is_rejected() {
        let error = KeyTestCli::try_parse_from("key create app --rps 0".split(' ')).unwrap_err().to_string();
        assert!(error.contains("must be greater than 0; use `none` for no limit"), "{error}");
    }

    #[test]
    fn the_secret_is_shown_separately() {
        let text = render_created(&json!({ "id": "0a", "key": "tok_x", "name": "app", "rps": 0 }).try_into().unwrap());
        assert_eq!(text, "name  app\nid    0a\n\nkey  tok_x\n\nSave this key now. It will not be shown again.");
    }
}
