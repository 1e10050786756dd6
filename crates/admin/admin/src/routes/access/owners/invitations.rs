//! Creates, lists and cancels invitations, and accepts them on a gateway without SSO.

use super::settings::parse_user_settings;
use super::{find, new_owner, remove_owner};
use crate::auth::permissions;
use crate::auth::principal::{Action, AdminPrincipal};
use crate::error::AdminError;
use crate::input::fields::PathName;
use crate::input::handler::{BodyInput, Input, Outcome, Reply};
use crate::routes::access::mcp_delegation;
use crate::state::Admin;
use crate::tenants::effective_team;
use admin_api::Patch;
use admin_api::access::invitations::{self as api, InvitationList, InviteRequest};
use admin_api::access::sign_in::SsoSession;
use admin_api::access::users::UserSettings;
use axum::extract::State;
use base::clock::cluster_wall_us;
use base::format::plural;
use http::StatusCode;
use ledger::model::{ScopeKind, UserId};
use std::collections::BTreeSet;
use store::error::StoreError;
use store::format::{rfc3339, shell_quote};
use store::identity::{Invitation, Invitee, ListPage, Owner, OwnerPatch, OwnerRef, OwnerSettings, SESSION_US};
use store::role::Role;
use tenants::resolve::has_access;

/// The maximum number of people in one request, which is one database transaction.
const PEOPLE_MAX: usize = 1_000;

pub(crate) async fn create(
    State(admin): State<Admin>,
    principal: AdminPrincipal,
    mut input: BodyInput<InviteRequest>,
) -> Outcome<InvitationList> {
    let InviteRequest { users, role, team, owner } = input.body().await?;
    let settings = UserSettings { email: Patch::Keep, role, team: Patch::set_if_some(team), owner };
    let change = parse_user_settings(&admin, settings).await?;
    let mut template = new_owner(&principal, ScopeKind::User, "", &change)?;
    // The other roles have a purpose without access to models.
    let needs_access = matches!(template.role, Role::GatewayUser | Role::TeamLead);
    if needs_access
        && template.team.is_none()
        && let [only] = &admin.identity.owners(ScopeKind::Team, ListPage::default()).await?[..]
    {
        template.team = only.scope.team();
    }
    mcp_delegation::check_profile(&admin, &principal, None, Some(&template.profile)).await?;
    let mut invitees = Vec::new();
    for person in parse_people(&users)? {
        invitees.push(match find_user(&admin, &person).await? {
            Some(user) => {
                check_existing(&admin, &principal, &user, &change).await.map_err(|error| name_in(error, &person))?;
                Invitee::Existing(user.into())
            }
            None if needs_access && !has_access(&template) => {
                let problem = "New users need a team or a limit profile. Choose one, e.g. with `--team NAME`.";
                return Err(AdminError::invalid("team", problem));
            }
            None => {
                Invitee::New(OwnerSettings { name: person.clone(), email: Some(person), ..template.clone() }.into())
            }
        });
    }
    let notes = notes(&admin, &invitees, &template).await?;
    let inviter = principal.caller.as_ref().and_then(|caller| caller.user());
    let address = admin.app.public_url.for_request(&input.head.headers, &input.head.uri);
    let issued = admin.identity.invite(invitees, inviter, &principal.actor).await?;
    let with_link = |(invitation, token)| view(invitation, Some(format!("{address}/console/join/{token}")));
    let invitations = issued.into_iter().map(with_link).collect();
    Ok(Reply::with_status(StatusCode::CREATED, &InvitationList { invitations, notes }))
}

pub(crate) async fn list(State(admin): State<Admin>, principal: AdminPrincipal, _: Input) -> Outcome<InvitationList> {
    let pending = admin.identity.pending_invitations(principal.restricted_team()?).await?;
    let invitations = pending.into_iter().map(|invitation| view(invitation, None)).collect();
    Ok(Reply::ok(&InvitationList { invitations, notes: Vec::new() }))
}

pub(crate) async fn cancel(
    State(admin): State<Admin>,
    principal: AdminPrincipal,
    PathName(reference): PathName,
    _: Input,
) -> Outcome<InvitationList> {
    let user = find(&admin, ScopeKind::User, &reference).await?;
    permissions::check_owner_change(&admin, &principal, &user).await?;
    let invitation = admin.identity.pending_invitation(UserId(user.scope.id)).await?.ok_or_else(|| {
        let message = format!("User \"{}\" has no pending invitation. Run `gateway user invitations`.", user.name);
        AdminError::NotFoundWithMessage(message)
    })?;
    let mut notes = Vec::new();
    if invitation.is_unused_account {
        // With SSO, the account would admit the person without the link.
        (_, notes) = remove_owner(&admin, &principal, ScopeKind::User, &hex::encode(user.scope.id)).await?;
        notes.push(format!("User \"{}\" had never signed in, and was deleted.", user.name));
    } else {
        admin.identity.cancel_invitation(&invitation, &principal.actor).await?;
    }
    Ok(Reply::ok(&InvitationList { invitations: vec![view(invitation, None)], notes }))
}

/// Returns each email address in `entries` once, however a mail program or a spreadsheet separated them. An entry
/// without an address is the name or ID of a user.
fn parse_people(entries: &[String]) -> Result<Vec<String>, AdminError> {
    let mut people = Vec::new();
    for entry in entries.iter().map(|entry| entry.trim()).filter(|entry| !entry.is_empty()) {
        let words = entry.split(|c: char| c.is_whitespace() || ",;:<>()\"\u{feff}".contains(c));
        let addresses: Vec<String> = words.filter(|word| word.contains('@')).map(str::to_lowercase).collect();
        people.extend(if addresses.is_empty() { vec![entry.to_owned()] } else { addresses });
    }
    let mut seen = BTreeSet::new();
    people.retain(|person| seen.insert(person.clone()));
    if !(1..=PEOPLE_MAX).contains(&people.len()) {
        return Err(AdminError::invalid("users", format!("must list 1 to 1,000 people, but lists {}", people.len())));
    }
    Ok(people)
}

/// Returns the user that `person` refers to, or `None` for an email address that no user has.
async fn find_user(admin: &Admin, person: &str) -> Result<Option<Owner>, AdminError> {
    let reference = OwnerRef::parse(person);
    let found = match admin.identity.owner(ScopeKind::User, &reference).await {
        Ok(user) => Some(user).filter(|user| user.removed_at.is_none() && !user.scope.is_end_user()),
        Err(StoreError::NotFound(_)) => None,
        Err(error) => return Err(error.into()),
    };
    match reference {
        // A team lead can give any user a name that looks like this address.
        OwnerRef::Email(email) => Ok(found.filter(|user| user.email.as_ref() == Some(&email))),
        _ if found.is_some() => Ok(found),
        _ => {
            Err(AdminError::invalid("users", format!("\"{person}\" is neither an email address nor an existing user.")))
        }
    }
}

/// Checks that the caller can create a link for an existing user, and that the link gives the requested role and team.
async fn check_existing(
    admin: &Admin,
    principal: &AdminPrincipal,
    user: &Owner,
    change: &OwnerPatch,
) -> Result<(), AdminError> {
    let is_unused = admin.identity.awaits_leads_invitation(UserId(user.scope.id)).await?;
    principal.authorize(Action::InviteAgain(user, is_unused))?;
    let problem =
        if change.role.is_some_and(|role| role != user.role) || change.team.is_some_and(|team| team != user.team) {
            "This user already exists with another role or team. Change the user first, or invite the user separately."
        } else if user.suspended_at.is_some() {
            "This user is suspended. Resume the user first."
        } else if admin.issuers.has_sso() && user.email.is_none() {
            "This user has no email address, which SSO needs to find the account. Add the address first."
        } else {
            return Ok(());
        };
    Err(AdminError::invalid("users", problem))
}

/// Adds the person to an error about one entry of a list.
fn name_in(error: AdminError, person: &str) -> AdminError {
    match error {
        AdminError::Forbidden(problem) => AdminError::Forbidden(format!("Cannot invite {person}. {problem}")),
        AdminError::Invalid { field, problem } => {
            AdminError::invalid(&field, format!("Cannot invite {person}. {problem}"))
        }
        other => other,
    }
}

async fn notes(admin: &Admin, invitees: &[Invitee], template: &OwnerSettings) -> Result<Vec<String>, AdminError> {
    let existing = invitees.iter().filter(|invitee| matches!(invitee, Invitee::Existing(_))).count();
    let mut notes = Vec::new();
    if existing > 0 {
        let users = plural(existing as u64, "existing user");
        notes.push(format!("The links for {users} replace earlier links. No settings were changed."));
    }
    for invitee in invitees.iter().filter(|_| !admin.issuers.has_sso()) {
        let Invitee::Existing(user) = invitee else { continue };
        let keys = admin.identity.keys_from_leads_link(UserId(user.scope.id)).await?.join(", ");
        notes.extend((!keys.is_empty()).then(|| {
            format!("When {} accepts, these keys from a team lead's invitation will be revoked: {keys}.", user.name)
        }));
    }
    if existing < invitees.len() && matches!(template.role, Role::GatewayUser | Role::TeamLead) {
        notes.extend(match effective_team(admin, template.team, None).await? {
            None => Some("The new users have no team, so they cannot create API keys.".to_owned()),
            Some(team) => (team.members.max_keys == 0).then(|| {
                let command = format!("gateway team update {} --member-keys 3", shell_quote(&team.name));
                format!("Members of team \"{}\" cannot create API keys. An admin can run `{command}`.", team.name)
            }),
        });
    }
    Ok(notes)
}

pub(crate) async fn show(State(admin): State<Admin>, PathName(token): PathName, _: Input) -> Outcome<api::Invitation> {
    Ok(Reply::ok(&view(admin.identity.invitation(&token).await?.ok_or_else(invalid_link)?, None)))
}

pub(crate) async fn accept(State(admin): State<Admin>, PathName(token): PathName, _: Input) -> Outcome<SsoSession> {
    if admin.issuers.has_sso() {
        let problem = "This gateway uses SSO. To accept the invitation, sign in with your identity provider.";
        return Err(AdminError::Forbidden(problem.to_owned()));
    }
    let (invitation, secret) = admin.identity.accept_invitation(&token).await?.ok_or_else(invalid_link)?;
    let session = SsoSession {
        key: secret.expose().to_owned(),
        user: invitation.name,
        teams: invitation.team_name.iter().cloned().collect(),
        team: invitation.team_name,
        role: invitation.role.as_str().to_owned(),
        ends_at: rfc3339(cluster_wall_us() + SESSION_US),
    };
    Ok(Reply::with_status(StatusCode::CREATED, &session))
}

fn invalid_link() -> AdminError {
    let message =
        "This link has expired, was canceled or replaced, or has already been used. Ask an admin for a new link.";
    AdminError::NotFoundWithMessage(message.to_owned())
}

fn view(invitation: Invitation, url: Option<String>) -> api::Invitation {
    api::Invitation {
        user: invitation.name,
        user_id: hex::encode(invitation.user),
        email: invitation.email,
        role: invitation.role.as_str().to_owned(),
        team: invitation.team_name,
        url,
        expires_at: rfc3339(invitation.expires_at),
    }
}

#[cfg(test)]
mod tests {
    use super::parse_people;

    #[test]
    fn lists_from_mail_programs_and_spreadsheets_give_each_address_once() {
        let entries = [
            "\u{feff}Ann@Example.com\r",
            "",
            "\"Lee, Bo\" <bo@example.com>; mailto:cy@example.com,ann@example.com",
            "Di Wu\tdi@example.com\tsearch",
            " Ed Po ",
        ];
        let people = parse_people(&entries.map(str::to_owned)).unwrap();
        assert_eq!(people, ["ann@example.com", "bo@example.com", "cy@example.com", "di@example.com", "Ed Po"]);
    }
}
