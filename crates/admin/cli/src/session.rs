//! `gateway session`: lists agent sessions and their budget usage, and ends sessions.

use super::Context;
use super::client::Call;
use super::describe::amount;
use super::failure::Failure;
use super::limits::nano_usd;
use super::output::{cell, table};
use clap::{Args, Subcommand};
use serde_json::{Value, json};

#[derive(Debug, Subcommand)]
pub(super) enum SessionCommand {
    /// List agent sessions (single runs of an AI agent) with their spend and limits.
    List {
        /// Show only the sessions of this API key.
        #[arg(long)]
        key: Option<String>,
    },
    /// Show an agent session's state, spend and limits.
    Show(SessionSelector),
    /// Stop an agent session. New requests are rejected, and requests in progress finish normally.
    Stop(SessionSelector),
    /// Raise an agent session's limits, or resume a session that was stopped or has reached its limit.
    #[command(after_help = "Examples:\n  \
                            gateway session extend nightly --budget-usd 5")]
    Extend {
        #[command(flatten)]
        which: SessionSelector,
        /// Amount to add to the session's budget in US dollars, e.g. 5 or 0.5.
        #[arg(long, value_name = "USD", value_parser = nano_usd)]
        budget_usd: Option<u64>,
        /// Number of tokens to add to the session's quota.
        #[arg(long, value_name = "N")]
        tokens: Option<u64>,
    },
}

/// A session.
#[derive(Debug, Args)]
pub(super) struct SessionSelector {
    /// Session name or ID.
    session: String,
    /// API key that the session belongs to. Required if several keys have a session with this name.
    #[arg(long)]
    key: Option<String>,
}

impl SessionCommand {
    pub(super) async fn run(self, context: &Context) -> Result<(), Failure> {
        let client = &context.client;
        let shown: Value = match self {
            SessionCommand::List { key } => {
                let sessions = list(context, key).await?;
                return context.output.show(&sessions, |sessions| render_list(sessions));
            }
            SessionCommand::Show(SessionSelector { session, key }) => {
                client.json(Call::get(&["sessions", &session]).query("key", key)).await?
            }
            SessionCommand::Stop(SessionSelector { session, key }) => {
                client.json(Call::delete(&["sessions", &session]).query("key", key)).await?
            }
            SessionCommand::Extend { which: SessionSelector { session, key }, budget_usd, tokens } => {
                let body = json!({ "budget_nano_usd": budget_usd, "tokens": tokens });
                client.json(Call::put(&["sessions", &session], &body).query("key", key)).await?
            }
        };
        context.output.show(&shown, |shown| render_list(std::slice::from_ref(shown)))
    }
}

/// Fetches all sessions, oldest first.
async fn list(context: &Context, key: Option<String>) -> Result<Vec<Value>, Failure> {
    let mut all = context.client.pages("sessions", || Call::get(&["sessions"]).query("key", key.clone())).await?;
    all.sort_by(|one, other| one["began_at"].as_str().cmp(&other["began_at"].as_str()));
    Ok(all)
}

fn render_list(sessions: &[Value]) -> String {
    let rows = sessions.iter().map(|session| {
        let of = |quota: &str| {
            let [used, limit] = ["used", "limit"].map(|field| amount(quota, &session[quota][field]));
            if session[quota].is_null() { "-".to_owned() } else { format!("{used} of {limit}") }
        };
        [
            cell(&session["name"]),
            cell(&session["key"]),
            cell(&session["state"]),
            of("budget_nano_usd"),
            of("tokens"),
            cell(&session["in_flight"]),
            cell(&session["began_at"]),
            cell(&session["id"]),
        ]
    });
    table(&["SESSION", "KEY", "STATE", "SPEND", "TOKENS", "IN FLIGHT", "STARTED", "ID"], rows)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn spend_is_shown_next_to_the_budget() {
        let session = json!({ "name": "nightly", "key": "agents", "state": "open", "in_flight": 5, "id": "0a",
            "budget_nano_usd": { "used": 1_250_000_000, "limit": 5_000_000_000_u64 }, "tokens": null,
            "began_at": "2026-12-20T01:00:00Z" });
        let text = render_list(&[session]);
        let words = text.split_whitespace().collect::<Vec<_>>().join(" ");
        let started = cell(&json!("2026-12-20T01:00:00Z"));
        assert!(words.ends_with(&format!("nightly agents open $1.25 of $5.00 - 5 {started} 0a")), "{text}");
    }
}
