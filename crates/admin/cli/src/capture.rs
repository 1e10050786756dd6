//! `gateway capture`: records the prompts and responses of keys and teams, and reads or exports them.

mod display;

pub(super) use display::render_notice;

use super::Context;
use super::failure::Failure;
use super::output::{self, sanitize};
use super::scope::ScopeArgs;
use super::time_range::{PastTime, range_between};
use admin_api::Request;
use admin_api::capture::{self, CaptureQuery, CaptureSubject, SetCapturePolicyRequest};
use base::format::plural;
use clap::{Args, Subcommand};
use std::time::Duration;

#[derive(Debug, Subcommand)]
pub(super) enum CaptureCommand {
    /// Show which keys and teams are recorded, who can read the content, and how many requests were stored or lost.
    Status,
    /// Start recording the prompts and responses of an API key or team. Replaces any earlier settings.
    #[command(after_help = "Examples:\n  \
                            gateway capture on key:support-bot --for 1h\n  \
                            gateway capture on team:search --sample-percent 10")]
    On {
        #[command(flatten)]
        scope: ScopeArgs<false>,
        /// Percentage of requests to record, from 1 to 100. Defaults to 100.
        #[arg(long, value_name = "PERCENT", value_parser = clap::value_parser!(u8).range(1..=100))]
        sample_percent: Option<u8>,
        /// Time after which recording stops, e.g. 1h. By default, recording continues until you turn it off.
        #[arg(long = "for", value_name = "DURATION", value_parser = crate::duration::parse, conflicts_with = "until")]
        duration: Option<Duration>,
        /// Time at which recording stops, e.g. 18:00, 'tomorrow 6am' or 2026-12-29T22:00:00Z.
        #[arg(long, value_name = "TIME")]
        until: Option<String>,
    },
    /// Stop recording an API key or team. Captured content is kept until it expires.
    Off {
        #[command(flatten)]
        scope: ScopeArgs<false>,
    },
    /// Permit an API key or a user's SSO sessions to read captured content.
    #[command(after_help = "Examples:\n  gateway capture grant user:ada\n  gateway capture grant key:ada-review")]
    Grant {
        /// API key or user, as key:NAME or user:NAME.
        reader: String,
    },
    /// Revoke the permission to read captured content.
    Revoke {
        /// API key or user, as key:NAME or user:NAME.
        reader: String,
    },
    /// List captured requests without their content, newest first.
    #[command(after_help = "Examples:\n  gateway capture list --key support-bot --since 1h")]
    List {
        #[command(flatten)]
        filters: Filters,
        /// Maximum number of requests to list, from 1 to 500.
        #[arg(long, value_name = "COUNT", default_value_t = 50, value_parser = clap::value_parser!(u64).range(1..=500))]
        limit: u64,
        /// Request ID from which to continue an earlier list.
        #[arg(long, value_name = "REQUEST_ID")]
        after: Option<String>,
    },
    /// Show the prompt and response of a captured request.
    ///
    /// Requires the permission from `gateway capture grant`. The read is recorded in the audit log.
    Show {
        /// Request ID, from the `x-request-id` response header or from `gateway capture list`.
        request: String,
    },
    /// Write captured requests to standard output as JSON Lines, newest first.
    ///
    /// Requires the permission from `gateway capture grant`. The export is recorded in the audit log. Exits with code 1
    /// if the content of any request is unavailable.
    #[command(after_help = "Examples:\n  gateway capture export --team search --since 24h > search.jsonl")]
    Export {
        #[command(flatten)]
        filters: Filters,
    },
}

/// The options that select captured requests.
#[derive(Debug, Args)]
pub(super) struct Filters {
    /// Name or ID of the API key that sent the requests.
    #[arg(long, value_name = "NAME")]
    key: Option<String>,
    /// Name or ID of the user who sent the requests.
    #[arg(long, value_name = "NAME")]
    user: Option<String>,
    /// Name or ID of the team that was billed for the requests.
    #[arg(long, value_name = "NAME")]
    team: Option<String>,
    /// Start of the time range, as a duration before now or as a time, e.g. 1h, 14:10, 'yesterday at 14:10' or
    /// 2026-12-24T14:10:00Z. If you omit the time zone, the `quotas.time_zone` setting is used.
    #[arg(long, value_name = "TIME")]
    since: Option<PastTime>,
    /// End of the time range, in the same formats as --since.
    #[arg(long, value_name = "TIME")]
    until: Option<PastTime>,
}

impl Filters {
    fn into_query(self) -> CaptureQuery {
        let Self { key, user, team, since, until } = self;
        CaptureQuery { key, user, team, range: range_between(since, until), limit: None, after: None }
    }
}

impl CaptureCommand {
    pub(super) async fn run(self, context: &Context) -> Result<(), Failure> {
        let Context { client, output, .. } = context;
        match self {
            Self::Status => {
                output.show(&client.call(capture::STATUS.request()).await?, |status| display::render_status(status))
            }
            Self::On { scope, sample_percent, duration, until } => {
                let duration_s = duration.map(|duration| duration.as_secs());
                let body = SetCapturePolicyRequest { sample_percent, duration_s, until };
                let policy = client.call(capture::SET_POLICY.with_body(&body).at(scope.text())).await?;
                output.show(&policy, |policy| render_notice(policy))?;
                output.print_notes(&policy.subject.notes)
            }
            Self::Off { scope } => {
                change(context, capture::DELETE_POLICY.request().at(scope.text()), "Turned off content capture for")
                    .await
            }
            Self::Grant { reader } => {
                change(context, capture::GRANT.request().at(reader), "Granted access to captured content to").await
            }
            Self::Revoke { reader } => {
                change(context, capture::REVOKE.request().at(reader), "Revoked access to captured content from").await
            }
            Self::List { filters, limit, after } => {
                let query = CaptureQuery { limit: Some(limit), after, ..filters.into_query() };
                let list = client.call(capture::LIST.with_query(&query)).await?;
                output.show(&list, |list| display::render_list(&list.requests))?;
                let hint = list.next.as_ref().map(|next| format!("To list older requests, add `--after {next}`."));
                output.print_notes(hint.as_slice())
            }
            Self::Show { request } => {
                let content = client.call_slow(capture::GET.request().at(request)).await?;
                output.show(&content, |content| display::render_content(content))
            }
            Self::Export { filters } => export(context, filters).await,
        }
    }
}

async fn change(context: &Context, request: Request<CaptureSubject>, result: &str) -> Result<(), Failure> {
    let subject = context.client.call(request).await?;
    context.output.show(&subject, |subject| format!("{result} {}.", display::subject_name(subject)))?;
    context.output.print_notes(&subject.notes)
}

/// Writes each page as it arrives, so that the size of an export is not limited by memory.
async fn export(context: &Context, filters: Filters) -> Result<(), Failure> {
    // The start must not move while the pages are fetched.
    let mut query = Filters { since: filters.since.map(PastTime::pin), ..filters }.into_query();
    query.limit = Some(200);
    let mut total = 0;
    let mut unavailable = 0;
    let mut reason = None;
    loop {
        let page = context.client.call_slow(capture::EXPORT.with_query(&query)).await?;
        for request in page.json()["requests"].as_array().into_iter().flatten() {
            output::write(format!("{request}\n").as_bytes())?;
        }
        total += page.requests.len() as u64;
        for problem in page.requests.iter().filter_map(|request| request.unavailable.as_deref()) {
            unavailable += 1;
            reason.get_or_insert_with(|| sanitize(problem));
        }
        query.after.clone_from(&page.next);
        if query.after.is_none() {
            break;
        }
    }
    let total = plural(total, "request");
    match reason {
        None => context.output.progress(&format!("Exported {total}.")),
        Some(reason) => Err(Failure::rejected(format!(
            "The export lacks the content of {unavailable} of {total}. Their lines have an `unavailable` field. \
             {reason}"
        ))),
    }
}
