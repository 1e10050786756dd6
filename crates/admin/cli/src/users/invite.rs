//! The commands of `gateway user` that create, list and cancel invitations.

use crate::Context;
use crate::failure::Failure;
use crate::output::{table, text_cell};
use crate::users::Role;
use admin_api::Patch;
use admin_api::access::invitations::{self, InvitationList, InviteRequest};
use admin_api::access::owners::OwnerSettings;
use clap::Args;

/// The arguments of `gateway user invite`.
#[derive(Debug, Args)]
pub(crate) struct InviteArgs {
    /// Email addresses of the people, or names of existing users. The limit is 1,000.
    #[arg(required = true)]
    people: Vec<String>,
    /// Role of the new users.
    #[arg(long, value_enum)]
    role: Option<Role>,
    /// Name or ID of the new users' team. The default is a team lead's own team, or else the only team.
    #[arg(long)]
    team: Option<String>,
    /// Limit profile (a reusable set of limits) for each new user.
    #[arg(long)]
    profile: Option<String>,
}

impl InviteArgs {
    pub(super) async fn run(self, context: &Context) -> Result<(), Failure> {
        let Self { people, role, team, profile } = self;
        let owner = OwnerSettings { profile: Patch::set_if_some(profile), ..OwnerSettings::default() };
        let body = InviteRequest { users: people, role: role.map(Into::into), team, owner };
        let list = context.client.call(invitations::CREATE.with_body(&body)).await?;
        context.output.show(&list, |list| render(list))?;
        let expiry = text_cell(list.invitations.first().map(|invitation| invitation.expires_at.as_str()));
        context.output.progress(&format!("Send each link only to its person. It works once, until {expiry}."))?;
        context.output.print_notes(&list.notes)
    }
}

pub(super) async fn list(context: &Context) -> Result<(), Failure> {
    let list = context.client.call(invitations::LIST.request()).await?;
    context.output.show(&list, |list| {
        let rows = list
            .invitations
            .iter()
            .map(|it| [Some(&*it.user), Some(&*it.role), it.team.as_deref(), Some(&*it.expires_at)].map(text_cell));
        table(&["USER", "ROLE", "TEAM", "EXPIRES"], rows)
    })
}

pub(super) async fn cancel(context: &Context, user: &str) -> Result<(), Failure> {
    let list = context.client.call(invitations::CANCEL.request().at(user)).await?;
    context.output.show(&list, |_| format!("Canceled the invitation of {}.", text_cell(user)))?;
    context.output.print_notes(&list.notes)
}

/// A table would wrap the links in a narrow terminal.
fn render(list: &InvitationList) -> String {
    let lines = list.invitations.iter().map(|invitation| {
        let person = invitation.email.as_ref().unwrap_or(&invitation.user);
        format!("{}  {}", text_cell(invitation.url.as_deref()), text_cell(person.as_str()))
    });
    lines.collect::<Vec<_>>().join("\n")
}
