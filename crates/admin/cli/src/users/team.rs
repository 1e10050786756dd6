//! `gateway team`: manages teams and the defaults for their members' keys.

use super::print_details;
use super::sync::{SyncArgs, TeamSyncArgs};
use crate::failure::Failure;
use crate::key::{self, ACCESS_HEADING, send_suspension};
use crate::limits::Limits;
use crate::output::{is_sorted_by, table, text_cell};
use crate::{Context, spend};
use admin_api::access::owners::{ListOwnersQuery, OwnerSettings};
use admin_api::access::teams::{self, CreateTeamRequest, Team, TeamSettings, UpdateTeamRequest};
use admin_api::access::{keys, users};
use admin_api::{LimitsUpdate, Patch, Request, Response};
use clap::{Args, Subcommand};

const MEMBER_KEYS_HEADING: &str = "Member key options";

/// The options that control the API keys and requests of a team's members, such as their default limits and allowed
/// models.
#[derive(Clone, Debug, Default, Args)]
struct MemberKeys {
    /// Default limit profile (a reusable set of limits) for team members' API keys. Use `none` to remove it.
    #[arg(long, value_name = "PROFILE", help_heading = MEMBER_KEYS_HEADING)]
    member_profile: Option<String>,
    /// Comma-separated list of models that team members' API keys can use. Pass an empty string to allow all models.
    #[arg(long, value_name = "MODELS", value_delimiter = ',', help_heading = MEMBER_KEYS_HEADING)]
    member_models: Option<Vec<String>>,
    /// Default priority of team members' API keys: 0 (highest) to 9 (lowest), or a name such as `high`.
    #[arg(long, value_name = "PRIORITY", value_parser = key::parse_priority, help_heading = MEMBER_KEYS_HEADING)]
    member_priority: Option<u8>,
    /// Maximum number of API keys that each team member can create for themselves.
    #[arg(long, value_name = "N", help_heading = MEMBER_KEYS_HEADING)]
    member_keys: Option<u64>,
    /// Send the team's requests only to targets (provider endpoints) in these regions, e.g. eu or eu,uk. Pass an empty
    /// string to allow any region.
    #[arg(long, value_name = "REGIONS", value_delimiter = ',', help_heading = ACCESS_HEADING)]
    regions: Option<Vec<String>>,
    /// Allow the team's requests only from these IP addresses or CIDR ranges, e.g. 10.0.0.0/8,192.0.2.7. Use `none` to
    /// allow any address.
    #[arg(long, value_name = "CIDR,..", value_delimiter = ',', help_heading = ACCESS_HEADING)]
    allowed_ips: Option<Vec<String>>,
}

impl MemberKeys {
    fn into_settings(
        self,
        parent: Option<String>,
        tag: Option<String>,
        profile: Option<String>,
        limits: &Limits,
    ) -> TeamSettings {
        let Self { member_profile, member_models, member_priority, member_keys, regions, allowed_ips } = self;
        TeamSettings {
            parent: nullable(parent),
            member_profile: nullable(member_profile),
            member_models: list_field(member_models),
            member_priority: Patch::set_if_some(member_priority),
            member_keys,
            regions: list_field(regions),
            allowed_ips: key::allowed_ips(allowed_ips),
            owner: OwnerSettings {
                tag: nullable(tag),
                profile: nullable(profile),
                suspended: None,
                limits: LimitsUpdate::from(limits),
            },
        }
    }
}

/// Converts a string option to an admin API field. `none` clears the setting, and an omitted option leaves it
/// unchanged.
fn nullable(text: Option<String>) -> Patch<String> {
    if text.as_deref() == Some("none") { Patch::Clear } else { Patch::set_if_some(text) }
}

/// Converts a list option to an admin API field. An empty string yields an empty list, which removes the restriction,
/// and an omitted option leaves the setting unchanged.
fn list_field(names: Option<Vec<String>>) -> Patch<Vec<String>> {
    Patch::set_if_some(names.map(|names| names.into_iter().filter(|name| !name.is_empty()).collect()))
}

#[derive(Debug, Subcommand)]
pub(crate) enum TeamCommand {
    /// Create a team.
    #[command(after_help = "Examples:\n  \
                            gateway team create search --budget-usd 500\n  \
                            gateway team create support --rpm 600 --tpm 200k --member-keys 3")]
    Create(Box<NewTeam>),
    /// Suspend a team. Its API keys stop working until you reactivate the team with `gateway team resume`.
    Suspend {
        /// Team name or ID.
        team: String,
    },
    /// Reactivate a suspended team so that its API keys work again.
    Resume {
        /// Team name or ID.
        team: String,
    },
    /// List teams with this month's spend and budget.
    List {
        /// Show only teams whose name contains this text.
        #[arg(long, value_name = "TEXT")]
        find: Option<String>,
        /// Field to sort by: name, status, spend, rpm or created.
        /// Prefix it with - for descending order, e.g. -spend.
        #[arg(long, value_name = "FIELD", allow_hyphen_values = true)]
        sort: Option<String>,
    },
    /// Show a team's details, its effective rules, and whether its members can make requests.
    Show {
        /// Team name or ID.
        team: String,
    },
    /// Update a team. Only the settings that you specify are changed.
    #[command(after_help = "Examples:\n  \
                            gateway team update search --budget-usd 1000\n  \
                            gateway team update legal --regions eu")]
    Update(Box<TeamUpdateArgs>),
    /// Create and update teams from a CSV or spreadsheet file. Shows a preview first and is safe to run again.
    Sync(TeamSyncArgs),
    /// Permanently delete a team and revoke all of its API keys.
    Delete {
        /// Team name or ID.
        team: String,
    },
}

/// The arguments of `gateway team create`.
#[derive(Debug, Args)]
pub(crate) struct NewTeam {
    /// Name to assign. You use this name in other commands, and it appears in usage reports.
    name: String,
    /// Name or ID of the parent team, such as a department. The parent's limits and rules also apply to this team.
    #[arg(long, value_name = "TEAM")]
    parent: Option<String>,
    /// Default tag for usage reports, such as a cost center. Used when neither the request nor the API key has a
    /// tag.
    #[arg(long)]
    tag: Option<String>,
    /// Limit profile (a reusable set of limits) to apply. To see the profiles, run `gateway profile list`.
    #[arg(long)]
    profile: Option<String>,
    #[command(flatten)]
    members: MemberKeys,
    #[command(flatten)]
    limits: Limits,
}

impl NewTeam {
    pub(crate) fn into_request(self) -> CreateTeamRequest {
        let Self { name, parent, tag, profile, members, limits } = self;
        CreateTeamRequest { name, settings: members.into_settings(parent, tag, profile, &limits) }
    }
}

/// The arguments of `gateway team update`. Omitted settings keep their values.
#[derive(Debug, Args)]
pub(crate) struct TeamUpdateArgs {
    /// Team name or ID.
    team: String,
    /// New name for the team.
    #[arg(long)]
    name: Option<String>,
    /// Name or ID of the parent team, whose limits and rules also apply to this team. Use `none` to remove the parent.
    #[arg(long, value_name = "TEAM")]
    parent: Option<String>,
    /// Default tag for usage reports, such as a cost center. Used when neither the request nor the API key has a
    /// tag. Use `none` to remove the tag.
    #[arg(long)]
    tag: Option<String>,
    /// Limit profile (a reusable set of limits) to apply. Use `none` to remove the profile and its limits.
    #[arg(long)]
    profile: Option<String>,
    /// Update the team only if its version still equals this number, so that you do not overwrite someone else's
    /// change. `gateway team show` prints the version. Exits with code 6 if the versions differ.
    #[arg(long, value_name = "VERSION")]
    if_version: Option<u64>,
    /// Prevent schedules (see `gateway schedule`) from overriding these limits. The values that you set stay in effect
    /// until you update them again. Without this option, a schedule can override your values the next time it starts or
    /// ends.
    #[arg(long)]
    keep: bool,
    #[command(flatten)]
    members: MemberKeys,
    #[command(flatten)]
    limits: Limits,
}

impl TeamCommand {
    pub(crate) async fn run(self, context: &Context) -> Result<(), Failure> {
        match self {
            TeamCommand::Create(args) => show(context, teams::CREATE.with_body(&args.into_request())).await,
            TeamCommand::Suspend { team } => suspend(context, &team, true).await,
            TeamCommand::Resume { team } => suspend(context, &team, false).await,
            TeamCommand::List { find, sort } => {
                let spend = context.output.is_table() || is_sorted_by(sort.as_deref(), "spend");
                let query = ListOwnersQuery { find, sort, spend, ..ListOwnersQuery::default() };
                let teams = context.client.list(teams::LIST.with_query(&query)).await?;
                context.output.show(&teams, |teams| render_list(teams))
            }
            TeamCommand::Show { team } => show_with_usage(context, team).await,
            TeamCommand::Update(args) => {
                let TeamUpdateArgs { team, name, parent, tag, profile, if_version, keep, members, limits } = *args;
                let settings = members.into_settings(parent, tag, profile, &limits);
                let body = UpdateTeamRequest { name, version: if_version, keep, settings };
                show(context, teams::UPDATE.with_body(&body).at(team)).await
            }
            TeamCommand::Sync(args) => SyncArgs::from(args).run(context).await,
            TeamCommand::Delete { team } => {
                context
                    .confirm(&format!("This permanently deletes team \"{team}\" and revokes its API keys"), &team)?;
                show(context, teams::DELETE.request().at(team)).await
            }
        }
    }
}

async fn show(context: &Context, request: Request<Team>) -> Result<(), Failure> {
    let team = context.client.call(request).await?;
    print_details(context, &team, &team.notes)
}

async fn suspend(context: &Context, team: &str, suspended: bool) -> Result<(), Failure> {
    let mut body = UpdateTeamRequest::default();
    body.settings.owner.suspended = Some(suspended);
    send_suspension(context, teams::UPDATE.with_body(&body).at(team), &format!("team \"{team}\""), suspended).await
}

async fn show_with_usage(context: &Context, team: String) -> Result<(), Failure> {
    let team = context.client.call(teams::GET.request().at(team)).await?;
    let mut counts = Vec::new();
    if context.output.is_table() {
        let members = ListOwnersQuery { team: Some(team.id.clone()), ..ListOwnersQuery::default() };
        let owned = keys::ListKeysQuery { team: Some(team.id.clone()), ..Default::default() };
        counts.push(("members", context.client.list(users::LIST.with_query(&members)).await?.len()));
        counts.push(("keys", context.client.list(keys::LIST.with_query(&owned)).await?.len()));
    }
    spend::show(context, &team, teams::LIST.request(), &counts).await?;
    context.output.print_notes(&team.notes)
}

fn render_list(teams: &[Response<Team>]) -> String {
    let has_parents = teams.iter().any(|team| team.parent.is_some());
    let rows = teams.iter().map(|team| {
        let parent = has_parents.then(|| text_cell(team.parent.as_deref()));
        let names = [text_cell(team.name.as_str()), spend::status(team.suspended_at.as_ref())];
        names.into_iter().chain(parent).chain(spend::cells(team.month_spend_nano_usd, &team.limits))
    });
    let head = ["NAME", "STATUS"].into_iter().chain(has_parents.then_some("PARENT")).chain(spend::COLUMNS);
    table(&head.collect::<Vec<_>>(), rows)
}
