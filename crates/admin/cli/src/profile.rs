//! `gateway profile`: manages sets of limits that keys, users and teams share.

use super::Context;
use super::client::Call;
use super::describe::limits;
use super::failure::Failure;
use super::limits::Limits;
use super::output::{cell, table};
use clap::Subcommand;
use serde_json::Value;

#[derive(Debug, Subcommand)]
pub(super) enum ProfileCommand {
    /// Create or update a limit profile (a reusable set of limits). Changes apply to every API key, user and team that
    /// uses the profile.
    #[command(after_help = "Examples:\n  \
                            gateway profile set engineer --rpm 120 --budget-usd 50")]
    Set {
        /// Profile name.
        profile: String,
        /// Allow requests only from these IP addresses or CIDR ranges, e.g. 10.0.0.0/8,192.0.2.7. Use `none` to allow
        /// any address.
        #[arg(long, value_name = "CIDR,..", value_delimiter = ',')]
        allowed_ips: Option<Vec<String>>,
        #[command(flatten)]
        limits: Limits,
    },
    /// List limit profiles and the number of API keys, users and teams that use each one.
    List,
    /// Delete a limit profile that is no longer in use.
    #[command(alias = "remove")]
    Delete {
        /// Profile name.
        profile: String,
    },
}

impl ProfileCommand {
    pub(super) async fn run(self, context: &Context) -> Result<(), Failure> {
        match self {
            ProfileCommand::Set { profile, allowed_ips, limits } => {
                let mut body = serde_json::to_value(limits).expect("limits are plain numbers");
                if let Some(entries) = allowed_ips {
                    body["allowed_ips"] = super::key::allowed_ips(entries);
                }
                let set: Value = context.client.json(Call::put(&["profiles", &profile], &body)).await?;
                context.output.show(&set, |set| render_list(std::slice::from_ref(set)))
            }
            ProfileCommand::List => {
                let all: Value = context.client.json(Call::get(&["profiles"])).await?;
                context.output.show(&all, |all| render_list(all["profiles"].as_array().map_or(&[], Vec::as_slice)))
            }
            ProfileCommand::Delete { profile } => {
                let removed: Value = context.client.json(Call::delete(&["profiles", &profile])).await?;
                context.output.show(&removed, |_| format!("Deleted profile \"{profile}\"."))
            }
        }
    }
}

fn render_list(profiles: &[Value]) -> String {
    let rows = profiles.iter().map(|profile| {
        let count = |kind: &str| cell(&profile["had_by"][kind]);
        [
            cell(&profile["name"]),
            limits(profile),
            count("keys"),
            count("users"),
            count("teams"),
            cell(&profile["allowed_ips"]),
        ]
    });
    table(&["PROFILE", "LIMITS", "KEYS", "USERS", "TEAMS", "ALLOWED IPS"], rows)
}
