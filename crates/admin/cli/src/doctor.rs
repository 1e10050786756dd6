//! `gateway doctor`: lists active issues with their start time, impact and next step, most severe first.
//!
//! Every endpoint is queried, because each node detects its own faults best. `gateway rejections` lists rejected
//! requests, and `gateway audit` lists who changed what.

mod production;

use super::Context;
use super::client::Client;
use super::failure::Failure;
use super::output::{sanitize, table, text_cell, time_text};
use admin_api::Response;
use admin_api::access::audit::{self, AuditEntry, ListAuditQuery};
use admin_api::access::scim;
use admin_api::diagnostics::doctor::{self, DoctorReport, Issue};
use admin_api::diagnostics::rejections::{self, ListRejectionsQuery, Rejection};
use admin_api::limits::pools;
use admin_api::models::{definitions, target_keys};
use admin_shared::issues::merge_issues;
use clap::Args;
use serde::Deserialize;
use std::collections::BTreeSet;

const DOCTOR_EXAMPLES: &str = "Examples:
  gateway doctor
  gateway doctor --jobs
  gateway doctor --production --skip heartbeat";

const REJECTIONS_EXAMPLES: &str = "Examples:
  gateway rejections --key my-app
  gateway rejections --reason rate_limit_exceeded --limit 200";

#[derive(Debug, Args)]
#[command(after_help = DOCTOR_EXAMPLES)]
pub(super) struct DoctorArgs {
    /// List each node's background jobs instead of diagnosing issues. Shows when each job last succeeded and how many
    /// times it has failed.
    #[arg(long)]
    jobs: bool,
    /// Check every node against the production checklist instead of diagnosing issues. Exits with code 3 if a check
    /// fails or cannot be completed.
    #[arg(long, conflicts_with = "jobs")]
    production: bool,
    /// Production checks that do not affect the exit code, e.g. `heartbeat,usage_retention`.
    #[arg(long, value_name = "CHECKS", value_delimiter = ',', requires = "production", conflicts_with = "jobs")]
    skip: Vec<String>,
}

impl DoctorArgs {
    pub(super) async fn run(self, context: &Context) -> Result<(), Failure> {
        if self.production {
            production::run(context, &self.skip).await
        } else if self.jobs {
            super::job_list::run(context).await
        } else {
            show_issues(context).await
        }
    }
}

#[derive(Debug, Args)]
#[command(after_help = REJECTIONS_EXAMPLES)]
pub(super) struct RejectionsArgs {
    /// Request ID to look up, from the `x-request-id` response header.
    #[arg(value_name = "REQUEST")]
    id: Option<String>,
    /// Show only requests made with this API key (name or ID).
    #[arg(long, value_name = "KEY")]
    key: Option<String>,
    /// Show only rejections with this error code, e.g. `rate_limit_exceeded`.
    #[arg(long, value_name = "CODE")]
    reason: Option<String>,
    /// Maximum number of rejections to show. The limit is 10,000.
    #[arg(long = "limit", value_name = "N", default_value_t = 50)]
    last: u64,
    /// Maximum age of the rejections, e.g. 1h.
    #[arg(long, value_name = "DURATION", value_parser = crate::duration::parse)]
    since: Option<std::time::Duration>,
}

#[derive(Debug, Args)]
pub(super) struct AuditArgs {
    /// Number of most recent audit log entries to show.
    #[arg(long = "limit", value_name = "N", default_value_t = 50)]
    last: usize,
    /// Start of the time range, e.g. 24h, 'yesterday at 14:10' or 2026-12-24T14:10:00Z.
    #[arg(long, value_name = "TIME", value_parser = crate::time_range::parse_absolute)]
    since: Option<String>,
}

/// Queries every gateway URL in `--endpoint` for its active `doctor` issues, and returns the merged issues, most severe
/// first.
pub(super) async fn fetch_issues(context: &Context) -> Result<Vec<Issue>, Failure> {
    let clients: Vec<Client> = context.client.per_endpoint().collect();
    let requests = clients.iter().map(|client| client.call(doctor::LIST_ISSUES.request()));
    let responses = futures_util::future::join_all(requests).await;
    if let Some(Err(failure)) = responses.iter().find(|response| matches!(response, Err(Failure::NotAllowed(_)))) {
        return Err(failure.clone());
    }
    if responses.iter().all(Result::is_err) {
        return Err(responses.into_iter().find_map(Result::err).unwrap_or(Failure::Unreachable(String::new())));
    }
    let mut all: Vec<Issue> = Vec::new();
    let mut running = BTreeSet::new();
    for (client, response) in clients.iter().zip(responses) {
        match response {
            Ok(report) => {
                let DoctorReport { node_id, findings, .. } = report.into_inner();
                running.insert(node_id);
                all.extend(findings);
            }
            Err(failure) => all.push(Issue {
                kind: "node_unreachable".to_owned(),
                severity: "critical".to_owned(),
                what: format!("The node at {} could not be checked. {failure}", client.display_endpoints()),
                hits: "Requests to this address may fail.".to_owned(),
                next: "Start the node, or check the network connection to it.".to_owned(),
                ..Issue::default()
            }),
        }
    }
    Ok(merge_issues(all, &running))
}

/// Prints the active issues, and fails with exit code 3 if there are any.
async fn show_issues(context: &Context) -> Result<(), Failure> {
    let all = fetch_issues(context).await?;
    let mut notes = String::new();
    if context.output.is_table() {
        notes += &fetch_override_notes(context).await;
        notes += &fetch_scim_notes(context).await;
    }
    context.output.show(&all, |all| format!("{}{notes}", render_issues(all)))?;
    match all.len() {
        0 => Ok(()),
        1 => Err(Failure::Unhealthy("Found 1 active issue.".to_owned())),
        many => Err(Failure::Unhealthy(format!("Found {many} active issues. The most severe is listed first."))),
    }
}

/// Returns a note with the time of each SCIM directory's last request. An idle directory sends none, so it is no issue.
async fn fetch_scim_notes(context: &Context) -> String {
    let status = context.client.call(scim::GET_STATUS.request()).await.unwrap_or_default();
    let note = |directory: &scim::DirectoryStatus| {
        let time = directory.last_request_at.as_deref().map_or_else(|| "never".to_owned(), time_text);
        format!("\n\nLast SCIM request from \"{}\": {time}.", sanitize(&directory.issuer))
    };
    status.directories.iter().map(note).collect()
}

/// Returns notes about the limits, model settings and provider API keys that were changed at runtime and override the
/// configuration files. These are not problems, but they would surprise someone who reads only the files.
async fn fetch_override_notes(context: &Context) -> String {
    let client = &context.client;
    let limits = client.call(pools::LIST.request()).await.unwrap_or_default();
    let models = client.call(definitions::LIST.request()).await.unwrap_or_default();
    let keys = client.call(target_keys::LIST.request()).await.unwrap_or_default();
    let limits = limits.pools.iter().filter(|limits| limits.in_file.is_some());
    let models = models.models.iter().map(|model| &model.summary).filter(|model| model.from == "cluster_over_file");
    [
        override_note("Limits", limits.map(|limits| &*limits.model), "gateway model limits list"),
        override_note("Model settings", models.map(|model| &*model.name), "gateway model show MODEL"),
        override_note(
            "Provider API keys",
            keys.target_keys.iter().map(|key| &*key.target),
            "gateway model target key list",
        ),
    ]
    .concat()
}

/// Returns a note that reports runtime changes to one type of settings, e.g. "Limits", for the models or targets in
/// `names`. The note suggests `command` for details. Returns an empty string if `names` is empty.
fn override_note<'a>(settings: &str, names: impl Iterator<Item = &'a str>, command: &str) -> String {
    let names = names.map(text_cell).collect::<Vec<_>>().join(", ");
    if names.is_empty() {
        return String::new();
    }
    format!("\n\n{settings} changed at runtime override the configuration file for: {names}. See `{command}`.")
}

fn render_issues(all: &[Issue]) -> String {
    if all.is_empty() {
        return "No active issues.".to_owned();
    }
    let texts = all.iter().map(|finding| {
        let Issue { kind, severity, since, what: summary, hits: impact, next, .. } = finding;
        let since = if since.is_empty() { String::new() } else { format!(", since {}", time_text(since)) };
        let summary = sanitize(summary);
        let impact = sanitize(impact);
        let next = sanitize(next);
        format!("{severity}  {kind}{since}\n  {summary}\n  Impact: {impact}\n  Next step: {next}")
    });
    texts.collect::<Vec<_>>().join("\n\n")
}

impl RejectionsArgs {
    pub(super) async fn run(self, context: &Context) -> Result<(), Failure> {
        let Self { id, key, reason, last, since } = self;
        let query = ListRejectionsQuery { id, key, reason, limit: Some(last), all_nodes: true };
        let clients: Vec<Client> = context.client.per_endpoint().collect();
        let requests = clients.iter().map(|client| client.call(rejections::LIST.with_query(&query)));
        let responses = futures_util::future::join_all(requests).await;
        if responses.iter().all(Result::is_err) {
            return Err(responses.into_iter().find_map(Result::err).unwrap_or(Failure::Unreachable(String::new())));
        }
        let mut all = Vec::new();
        for list in responses.iter().flatten() {
            // Keep each rejection's original JSON for `--output json`.
            let rejections = Vec::<Response<Rejection>>::deserialize(&list.json()["refusals"]);
            all.extend(rejections.map_err(|error| Failure::unexpected_response(&error))?);
        }
        if responses.iter().flatten().all(|list| list.is_partial) {
            context.output.progress(
                "Note: Older rejections may be missing, because the request log could not be searched completely. \
                 To search it, run `gateway logs --errors`.",
            )?;
        }
        // Each queried node has also queried its peers, so remove duplicates.
        let mut seen = BTreeSet::new();
        all.retain(|rejection| seen.insert((rejection.node, rejection.id.clone())));
        let age_us =
            |at: &str| base::clock::wall_us().saturating_sub(crate::output::parse_timestamp_us(at).unwrap_or(0));
        all.retain(|rejection| since.is_none_or(|since| u128::from(age_us(&rejection.at)) <= since.as_micros()));
        all.sort_by(|a, b| b.at.cmp(&a.at));
        all.truncate(usize::try_from(last).unwrap_or(usize::MAX));
        context.output.show(&all, |all| {
            let head = ["TIME", "REQUEST", "KEY", "STATUS", "REASON", "LIMIT SCOPE", "MODEL", "MESSAGE"];
            table(&head, all.iter().map(|rejection| rejection_row(rejection)))
        })
    }
}

fn rejection_row(rejection: &Rejection) -> [String; 8] {
    [
        text_cell(&*rejection.at),
        text_cell(&*rejection.id),
        text_cell(rejection.key.as_deref()),
        rejection.status.to_string(),
        text_cell(&*rejection.reason),
        text_cell(rejection.limit_of.as_deref()),
        text_cell(rejection.model.as_deref()),
        text_cell(&*rejection.message),
    ]
}

impl AuditArgs {
    pub(super) async fn run(self, context: &Context) -> Result<(), Failure> {
        let mut all: Vec<Response<AuditEntry>> = Vec::new();
        let mut before = None;
        while all.len() < self.last {
            let query = ListAuditQuery { before, from: self.since.clone(), ..ListAuditQuery::default() };
            let page = context.client.call(audit::LIST.with_query(&query)).await?;
            // Keep each entry's original JSON for `--output json`.
            let entries = Vec::<Response<AuditEntry>>::deserialize(&page.json()["events"]);
            all.extend(entries.map_err(|error| Failure::unexpected_response(&error))?);
            before = page.next;
            if before.is_none() {
                break;
            }
        }
        all.truncate(self.last);
        context.output.show(&all, |all| {
            let rows = all.iter().map(|entry| {
                let name = entry.name.as_ref().unwrap_or(&entry.target_name);
                let detail = admin_shared::audit_format::describe_change(&entry.detail);
                [&entry.at, &entry.actor, &entry.action, name, &detail].map(|text| text_cell(text.as_str()))
            });
            table(&["TIME", "ACTOR", "ACTION", "OBJECT", "DETAILS"], rows)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_finding_shows_its_impact_and_next_step() {
        let finding = Issue {
            kind: "database_down".into(),
            severity: "critical".into(),
            since: "2026-12-21T08:00:00.5Z".into(),
            what: "the database does not answer".into(),
            hits: "new keys".into(),
            next: "start it".into(),
            ..Issue::default()
        };
        let text = "critical  database_down, since 2026-12-21 08:00:00 UTC\n  the database does not answer\n  \
                    Impact: new keys\n  Next step: start it";
        assert_eq!(render_issues(&[finding]), text);
    }
}
