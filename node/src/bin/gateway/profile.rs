//! `gateway profile`: sets of limits that keys, users and teams have in common.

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
    /// Make a profile, or change it with all who have it; what is not named stays.
    Set {
        /// Its name.
        profile: String,
        /// Addresses or networks that requests must come from, e.g. 10.0.0.0/8,192.0.2.7; none allows any.
        #[arg(long, value_name = "CIDR,..", value_delimiter = ',')]
        allowed_ips: Option<Vec<String>>,
        #[command(flatten)]
        limits: Limits,
    },
    /// List the profiles, and how many have them.
    List,
    /// Remove a profile that nobody has.
    Remove {
        /// Its name.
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
                context.output.show(&set, |set| listed(std::slice::from_ref(set)))
            }
            ProfileCommand::List => {
                let all: Value = context.client.json(Call::get(&["profiles"])).await?;
                context.output.show(&all, |all| listed(all["profiles"].as_array().map_or(&[], Vec::as_slice)))
            }
            ProfileCommand::Remove { profile } => {
                let removed: Value = context.client.json(Call::delete(&["profiles", &profile])).await?;
                context.output.show(&removed, |_| format!("{profile}: removed"))
            }
        }
    }
}

fn listed(profiles: &[Value]) -> String {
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
