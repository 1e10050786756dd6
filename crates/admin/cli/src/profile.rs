//! `gateway profile`: manages sets of limits that keys, users and teams share.

use super::Context;
use super::describe::limits_cell;
use super::failure::Failure;
use super::limits::Limits;
use super::output::{list_cell, table, text_cell};
use admin_api::LimitsUpdate;
use admin_api::access::profiles::{self, LimitProfile, SetProfileRequest};
use clap::Subcommand;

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
    Delete {
        /// Profile name.
        profile: String,
    },
}

impl ProfileCommand {
    pub(super) async fn run(self, context: &Context) -> Result<(), Failure> {
        match self {
            ProfileCommand::Set { profile, allowed_ips, limits } => {
                let body = SetProfileRequest {
                    allowed_ips: super::key::allowed_ips(allowed_ips),
                    limits: LimitsUpdate::from(&limits),
                };
                let profile = context.client.call(profiles::SET.with_body(&body).at(profile)).await?;
                context.output.show(&profile, |profile| render_list(std::slice::from_ref(&**profile)))
            }
            ProfileCommand::List => {
                let list = context.client.call(profiles::LIST.request()).await?;
                context.output.show(&list, |list| render_list(&list.profiles))
            }
            ProfileCommand::Delete { profile } => {
                let deleted = context.client.call(profiles::DELETE.request().at(&profile)).await?;
                context.output.show(&deleted, |_| format!("Deleted profile \"{profile}\"."))
            }
        }
    }
}

fn render_list(profiles: &[LimitProfile]) -> String {
    let rows = profiles.iter().map(|profile| {
        [
            text_cell(profile.name.as_str()),
            limits_cell(&profile.limits),
            profile.had_by.keys.to_string(),
            profile.had_by.users.to_string(),
            profile.had_by.teams.to_string(),
            list_cell(&profile.allowed_ips),
        ]
    });
    table(&["PROFILE", "LIMITS", "KEYS", "USERS", "TEAMS", "ALLOWED IPS"], rows)
}
