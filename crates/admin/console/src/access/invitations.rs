//! Invitations: the dialog that invites people, their links, the pending list, and the page that a link opens.

use super::dialogs::role_field;
use super::fields;
use super::parts::{date, section_heading};
use crate::admin::{Admin, ConsoleError};
use crate::cookie_auth::{self, SessionLength};
use crate::form_action::FormAction;
use crate::formatting::{time, with_code_spans};
use crate::shell::role_title;
use crate::ui::{Cell, Column, Dialog, Field, Table, code_block};
use crate::view::{Account, View};
use crate::{Caller, Console, layout};
use admin_api::access::invitations::{self as api, Invitation, InvitationList};
use axum::Extension;
use axum::extract::{Path, State};
use axum::response::{Html, IntoResponse, Response};
use http::{HeaderMap, StatusCode};
use ledger::model::TenantKind;
use maud::{Markup, html};
use store::role::Role;

/// Returns the dialog that invites people, by default to `team`.
pub(super) async fn dialog<'a>(view: &'a View, team: Option<&str>) -> Dialog<'a> {
    let (teams, profiles) = tokio::join!(fields::owner(view, TenantKind::Team), fields::profile_names(view));
    let fields = html! {
        (Field::text_area("Email addresses", "users:lines").required().hint("Paste up to 1,000 addresses."))
        div.field-row {
            (teams.initial(team.unwrap_or_default()).placeholder(if view.is_lead() { "Your team" } else { "Select a team" }))
            @if !view.is_lead() { (role_field().initial(Role::GatewayUser.as_str())) }
        }
        div.field-row {
            (fields::limit("budget_nano_usd", None))
            (fields::profile("Limit profile", "profile", &profiles, None))
        }
    };
    Dialog::new(view, "Invite users", &FormAction::new(&api::CREATE), fields)
        .description("You get a link to send to each person. The limits apply to each person separately.")
        .submit_label("Create links")
}

/// Renders the invitations that have not been accepted, if there are any.
pub(super) async fn pending(view: &View) -> Markup {
    const COLUMNS: [Column; 5] = [
        Column::text("User"),
        Column::text("Team"),
        Column::text("Role"),
        Column::text("Expires"),
        Column::number("Actions"),
    ];
    // The finance role can open the page, but cannot read the list.
    let list = view.admin.fetch(api::LIST.request()).await.unwrap_or_default();
    let row = |invitation: &Invitation| {
        let cancel = FormAction::at(&api::CANCEL, &invitation.user_id);
        vec![
            Cell::text(&invitation.user),
            Cell::optional(invitation.team.as_deref()),
            Cell::text(role_title(&invitation.role)),
            Cell::text(&date(view, &invitation.expires_at)),
            Cell::markup(
                html! { @if !view.is_read_only() { (layout::button(view, &cancel, &[], "Cancel invitation")) } },
            ),
        ]
    };
    let rows = list.invitations.iter().map(row).collect();
    html! { @if !list.invitations.is_empty() {
        (section_heading("Pending invitations", &html! {}))
        (Table::new(view, "Pending invitations", &COLUMNS, Some(rows)).prefix("invited_"))
    } }
}

/// Renders the new links, which are never shown again.
pub(crate) fn links_page(list: &InvitationList, done: &str) -> Html<String> {
    let url = |invitation: &Invitation| invitation.url.clone().unwrap_or_default();
    let row = |invitation: &Invitation| {
        let person = invitation.email.as_ref().unwrap_or(&invitation.user);
        // A spreadsheet would run such a cell as a formula.
        let guard = if person.starts_with(['=', '+', '-', '@']) { "'" } else { "" };
        format!("{guard}{person}\t{}", url(invitation))
    };
    let body = html! { div.door.new-key.invitation-links {
        @match &list.invitations[..] {
            [one] => { h1 { "Link for " (one.user) } div.secret { (code_block(&url(one), "link")) } },
            all => {
                h1 { (all.len()) " links" }
                div.secret { (code_block(&all.iter().map(row).collect::<Vec<_>>().join("\n"), "links")) }
                p.hint { "Paste the list into a spreadsheet to get one row for each person." }
            },
        }
        @if let Some(first) = list.invitations.first() { p {
            "Send each link only to its person. It works once, expires at " (time(&first.expires_at))
            ", and will not be shown again."
        } }
        @for note in &list.notes { p.notice { (with_code_spans(note)) } }
        div.actions { a.button.primary href=(done) data-done { "Done" } }
    } };
    layout::bare_page("Invitations", &body)
}

fn anonymous(console: &Console, caller: Caller) -> Admin {
    Admin::new(console.routes.clone(), console.cache.clone(), String::new(), caller)
}

async fn rejected(console: &Console, error: &ConsoleError) -> Response {
    cookie_auth::render_sign_in(console, "/console", Some(&error.message), error.status).await
}

/// Shows an invitation. Only the button accepts it, because chat and mail programs open links to preview them.
pub(crate) async fn show(
    State(console): State<Console>,
    Extension(caller): Extension<Caller>,
    Path(token): Path<String>,
) -> Response {
    let invitation = match anonymous(&console, caller).call(api::GET.request().at(token)).await {
        Ok(invitation) => invitation,
        Err(error) => return rejected(&console, &error).await,
    };
    let team = invitation.team.as_ref().map(|team| format!(" in team {team}")).unwrap_or_default();
    let person = invitation.email.as_ref().unwrap_or(&invitation.user);
    let summary = format!("You are invited as {person}, with the role {}{team}.", role_title(&invitation.role));
    if !console.issuers().await.is_empty() {
        let message = format!("{summary} To accept, sign in with that address.");
        return cookie_auth::render_sign_in(&console, "/console", Some(&message), StatusCode::OK).await;
    }
    let body = html! { form.door method="post" data-plain {
        h1 { "Join the gateway" }
        p { (summary) }
        button.primary autofocus { "Accept invitation" }
        p.hint { "This browser stays signed in until you sign out, or until 30 days after you last use it. After that, ask an admin for a new link." }
    } };
    layout::bare_page("Invitation", &body).into_response()
}

pub(crate) async fn accept(
    State(console): State<Console>,
    Extension(caller): Extension<Caller>,
    Path(token): Path<String>,
    headers: HeaderMap,
) -> Response {
    match anonymous(&console, caller).call(api::ACCEPT.request().at(token)).await {
        Ok(session) => {
            let account = Account { role: Some(session.role), name: Some(session.user) };
            let is_https = cookie_auth::is_https(&headers);
            console.auth.start_session(&session.key, &account, SessionLength::WhileUsed, is_https, "/console")
        }
        Err(error) => rejected(&console, &error).await,
    }
}
