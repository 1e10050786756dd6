//! `gateway user` and `gateway team`: manage the owners of API keys.

mod columns;
mod erasure;
mod import;
mod invite;
mod key_file;
mod names;
mod rows;
mod sync;
mod team;

pub(super) use team::TeamCommand;

use super::describe::render_fields;
use super::failure::Failure;
use super::key::{clearable_field, send_suspension};
use super::limits::Limits;
use super::output::{is_sorted_by, table, text_cell};
use super::{Context, spend};
use admin_api::access::owners::{ListOwnersQuery, OwnerSettings};
use admin_api::access::users::{self, CreateUserRequest, UpdateUserRequest, User, UserSettings};
use admin_api::{LimitsUpdate, Patch, Request, Response};
use clap::{Args, Subcommand, ValueEnum};
use std::path::PathBuf;

#[derive(Debug, Subcommand)]
pub(super) enum UserCommand {
    /// Create a user.
    #[command(after_help = "Examples:\n  \
                            gateway user create ann --email ann@example.com --team search\n  \
                            gateway user create bob --role team_lead --team search --budget-usd 100")]
    Create(Box<NewUser>),
    /// Invite people, or create a new sign-in link for a user. Prints a link for each person, which works once.
    #[command(after_help = "Examples:\n  \
                            gateway user invite lena@example.com --team search --role team_lead\n  \
                            gateway user invite ann@example.com bo@example.com --team search --profile developer")]
    Invite(invite::InviteArgs),
    /// List the invitations that have not been accepted.
    Invitations,
    /// Cancel an invitation. An invited user who has no keys and has never signed in is deleted.
    CancelInvitation {
        /// User name, ID or email address.
        user: String,
    },
    /// Create users from a CSV or spreadsheet file. If any row is invalid, no users are created.
    #[command(after_help = "Examples:\n  \
                            gateway user import users.csv")]
    Import {
        /// CSV or spreadsheet file to import. It must have a `name` column, and can also have columns for `email`,
        /// `role`, `team` and limits such as `rpm` or `budget_usd`. Other columns are reported and ignored.
        file: PathBuf,
        /// Name of the sheet to read. It is required if several visible sheets of a spreadsheet contain a matching
        /// table.
        #[arg(long, value_name = "NAME")]
        sheet: Option<String>,
    },
    /// Create and update users from a CSV or spreadsheet file. The command previews the changes before applying them.
    /// You can safely run it more than once.
    #[command(after_help = "Examples:\n  \
                            gateway user sync users.csv --dry-run\n  \
                            gateway user sync users.xlsx --suspend-missing --keys new-keys.csv")]
    Sync(sync::SyncArgs),
    /// Suspend a user. Their API keys stop working until you reactivate the user with `gateway user resume`.
    Suspend {
        /// User name, ID or email address.
        user: String,
    },
    /// Reactivate a suspended user so that their API keys work again.
    Resume {
        /// User name, ID or email address.
        user: String,
    },
    /// List users with this month's spend and budget.
    List {
        /// Show only the members of this team.
        #[arg(long)]
        team: Option<String>,
        /// Show only users whose name contains this text.
        #[arg(long, value_name = "TEXT")]
        find: Option<String>,
        /// Field to sort by: name, status, team, role, spend, rpm or created.
        /// Prefix it with - for descending order, e.g. -spend.
        #[arg(long, value_name = "FIELD", allow_hyphen_values = true)]
        sort: Option<String>,
    },
    /// Show a user's details, their effective rules, and whether they can make requests.
    Show {
        /// User name, ID or email address.
        user: String,
    },
    /// Update a user. Only the settings that you specify are changed.
    #[command(after_help = "Examples:\n  \
                            gateway user update ann --budget-usd 200 --rpm 120\n  \
                            gateway user update ann --role auditor")]
    Update(Box<UserUpdateArgs>),
    /// Delete a user, erase their personal data, and list the data that remains. Also erases end users and deleted
    /// users with the same email address. Usage totals are kept.
    Forget {
        /// User name, ID or email address.
        user: String,
    },
    /// Unlink a user from their identity provider account and sign them out. The user is linked again the next time
    /// they sign in with their verified email address.
    Unlink {
        /// User name, ID or email address.
        user: String,
    },
    /// Permanently delete a user and revoke their API keys.
    Delete {
        /// User name, ID or email address.
        user: String,
    },
}

/// The arguments of `gateway user create`.
#[derive(Debug, Args)]
pub(super) struct NewUser {
    /// Name to assign. You use this name in other commands, and it appears in usage reports.
    name: String,
    /// Email address of the user.
    #[arg(long)]
    email: Option<String>,
    /// Role that determines what the user can do in the admin API, the CLI and the console.
    #[arg(long, value_enum)]
    role: Option<Role>,
    /// Name or ID of the user's team.
    #[arg(long)]
    team: Option<String>,
    /// Default tag for usage reports, used when neither the request nor the API key has a tag.
    #[arg(long)]
    tag: Option<String>,
    /// Limit profile (a reusable set of limits) to apply. To see the profiles, run `gateway profile list`.
    #[arg(long)]
    profile: Option<String>,
    #[command(flatten)]
    limits: Limits,
}

/// The arguments of `gateway user update`. Omitted settings keep their values.
#[derive(Debug, Args)]
pub(super) struct UserUpdateArgs {
    /// User name, ID or email address.
    user: String,
    /// New name for the user.
    #[arg(long)]
    name: Option<String>,
    /// New email address. Pass an empty string to remove the address.
    #[arg(long)]
    email: Option<String>,
    /// Role that determines what the user can do in the admin API, the CLI and the console.
    #[arg(long, value_enum)]
    role: Option<Role>,
    /// Name or ID of the user's team. Pass an empty string to remove the user from their team.
    #[arg(long)]
    team: Option<String>,
    /// Default tag for usage reports, used when neither the request nor the API key has a tag. Use `none` to remove the
    /// tag.
    #[arg(long)]
    tag: Option<String>,
    /// Limit profile (a reusable set of limits) to apply. Use `none` to remove the profile and its limits.
    #[arg(long)]
    profile: Option<String>,
    /// Update the user only if the user's version still equals this number, so that you do not overwrite someone else's
    /// change. `gateway user show` prints the version. Exits with code 6 if the versions differ.
    #[arg(long, value_name = "VERSION")]
    if_version: Option<u64>,
    /// Prevent schedules (see `gateway schedule`) from overriding these limits. The values that you set stay in effect
    /// until you update them again. Without this option, a schedule can override your values the next time it starts or
    /// ends.
    #[arg(long)]
    keep: bool,
    #[command(flatten)]
    limits: Limits,
}

/// A user's permissions in the admin API.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
#[value(rename_all = "snake_case")]
pub(super) enum Role {
    /// Full access.
    RootAdmin,
    /// Can manage users, teams, API keys, limits and prices, and view usage.
    GatewayAdmin,
    /// Can manage the users, API keys and budgets of their own team.
    TeamLead,
    /// Read-only access to everything that admins can see.
    Auditor,
    /// Can view usage, prices and budgets.
    Finance,
    /// Can access only their own API keys and usage.
    GatewayUser,
}

impl From<Role> for users::Role {
    fn from(role: Role) -> Self {
        match role {
            Role::RootAdmin => Self::RootAdmin,
            Role::GatewayAdmin => Self::GatewayAdmin,
            Role::TeamLead => Self::TeamLead,
            Role::Auditor => Self::Auditor,
            Role::Finance => Self::Finance,
            Role::GatewayUser => Self::GatewayUser,
        }
    }
}

impl NewUser {
    pub(super) fn into_request(self) -> CreateUserRequest {
        let Self { name, email, role, team, tag, profile, limits } = self;
        let owner = OwnerSettings {
            tag: Patch::set_if_some(tag),
            profile: Patch::set_if_some(profile),
            suspended: None,
            limits: LimitsUpdate::from(&limits),
        };
        let settings = UserSettings {
            email: Patch::set_if_some(email),
            role: role.map(users::Role::from),
            team: Patch::set_if_some(team),
            owner,
        };
        CreateUserRequest { name, settings }
    }
}

impl UserUpdateArgs {
    fn into_request(self) -> Request<User> {
        let Self { user, name, email, role, team, tag, profile, if_version, keep, limits } = self;
        let owner = OwnerSettings {
            tag: clearable_field(tag),
            profile: clearable_field(profile),
            suspended: None,
            limits: LimitsUpdate::from(&limits),
        };
        let settings = UserSettings {
            email: Patch::set_if_some(email),
            role: role.map(users::Role::from),
            team: Patch::set_if_some(team),
            owner,
        };
        users::UPDATE.with_body(&UpdateUserRequest { name, version: if_version, keep, settings }).at(user)
    }
}

impl UserCommand {
    pub(super) async fn run(self, context: &Context) -> Result<(), Failure> {
        match self {
            UserCommand::Create(args) => show(context, users::CREATE.with_body(&args.into_request())).await,
            UserCommand::Invite(args) => args.run(context).await,
            UserCommand::Invitations => invite::list(context).await,
            UserCommand::CancelInvitation { user } => invite::cancel(context, &user).await,
            UserCommand::Import { file, sheet } => import::run(context, &file, sheet.as_deref()).await,
            UserCommand::Sync(args) => args.run(context).await,
            UserCommand::Suspend { user } => suspend(context, &user, true).await,
            UserCommand::Resume { user } => suspend(context, &user, false).await,
            UserCommand::List { team, find, sort } => {
                let spend = context.output.is_table() || is_sorted_by(sort.as_deref(), "spend");
                let query = ListOwnersQuery { team, find, sort, spend, ..ListOwnersQuery::default() };
                let users = context.client.list(users::LIST.with_query(&query)).await?;
                context.output.show(&users, |users| render_list(users))
            }
            UserCommand::Show { user } => {
                let user = context.client.call(users::GET.request().at(user)).await?;
                spend::show(context, &user, users::LIST.request(), &[]).await?;
                context.output.print_notes(&user.notes)
            }
            UserCommand::Update(args) => show(context, args.into_request()).await,
            UserCommand::Forget { user } => erasure::run(context, &user).await,
            UserCommand::Unlink { user } => {
                context.confirm(
                    "The next account that signs in with this user's email address will get the user's role and API \
                     keys",
                    &user,
                )?;
                show(context, users::UNLINK.request().at(user)).await
            }
            UserCommand::Delete { user } => {
                print_affected_keys(context, &user).await?;
                context
                    .confirm(&format!("This permanently deletes user \"{user}\" and revokes their API keys"), &user)?;
                show(context, users::DELETE.request().at(user)).await
            }
        }
    }
}

async fn show(context: &Context, request: Request<User>) -> Result<(), Failure> {
    let user = context.client.call(request).await?;
    print_details(context, &user, &user.notes)
}

/// Prints all fields of a user or team, followed by the `notes` that the gateway returned about it.
fn print_details<T>(context: &Context, owner: &Response<T>, notes: &[String]) -> Result<(), Failure> {
    context.output.show(owner, |owner| render_fields(owner.json()))?;
    context.output.print_notes(notes)
}

async fn suspend(context: &Context, user: &str, suspended: bool) -> Result<(), Failure> {
    let mut body = UpdateUserRequest::default();
    body.settings.owner.suspended = Some(suspended);
    send_suspension(context, users::UPDATE.with_body(&body).at(user), &format!("user \"{user}\""), suspended).await
}

/// Prints which API keys will be revoked when `user` is deleted, and which team keys will stay active. Prints nothing
/// if the gateway cannot list the keys.
async fn print_affected_keys(context: &Context, user: &str) -> Result<(), Failure> {
    let Ok(affected) = context.client.call(users::LIST_KEYS.request().at(user)).await else { return Ok(()) };
    for (keys, title) in [
        (&affected.stop, "API keys that will be revoked"),
        (&affected.stay, "Team API keys that will stay active (rotate any that this user has seen)"),
    ] {
        let names: Vec<String> = keys.iter().map(|key| text_cell(key.name.as_str())).collect();
        let names = if names.is_empty() { "none".to_owned() } else { names.join(", ") };
        context.output.progress(&format!("{title}: {names}"))?;
    }
    Ok(())
}

fn render_list(users: &[Response<User>]) -> String {
    let rows = users.iter().map(|user| {
        let status = spend::status(user.suspended_at.as_ref());
        let names = [Some(&*user.name), user.email.as_deref(), Some(&*status), Some(&*user.role), user.team.as_deref()];
        names.map(text_cell).into_iter().chain(spend::cells(user.month_spend_nano_usd, &user.limits))
    });
    table(&[&["NAME", "EMAIL", "STATUS", "ROLE", "TEAM"][..], &spend::COLUMNS].concat(), rows)
}
