//! The fields, dialogs and table of the credentials with which the gateway calls an MCP server.

use super::parts::{dialog_button, heading};
use crate::form_action::FormAction;
use crate::formatting::plural;
use crate::ui::{Cell, Choices, Column, Dialog, EmptyState, Field, Table};
use crate::view::View;
use admin_api::mcp::servers;
use admin_api::mcp::servers::McpServer;
use admin_api::mcp::settings::{McpOAuthClient, McpPersonalTokenSettings, McpUserOAuth};
use icondata_lu::LuKeyRound;
use maud::{Markup, html};
use serde_json::json;

const COLUMNS: [Column; 3] = [Column::text("Type"), Column::text("Details"), Column::number("Actions")];
const STORED_SECRET: &str = "The value is stored encrypted and is never shown.";

/// Renders the choice of one credential.
pub(super) fn choices() -> Choices {
    kinds(Choices::one("Authentication", "_auth").option("none", "None", "The server needs no credential."))
        .selected(["none"])
}

fn kinds(choices: Choices) -> Choices {
    choices
        .option("header", "Header", "All callers share one API key or token.")
        .fields(header_fields("Authorization"))
        .option("oauth", "OAuth client", "The gateway gets tokens with the client credentials grant.")
        .fields(oauth_fields(None))
        .option("personal", "Personal tokens", "Each user stores a token and acts as themselves.")
        .fields(personal_token_fields(None))
        .option("user-oauth", "User sign-in", "Each user connects their own account with OAuth.")
        .fields(user_oauth_fields(&McpUserOAuth::default()))
}

fn header_fields(name: &str) -> Markup {
    html! {
        (Field::input("Header name", "header_name").initial(name).required())
        (Field::secret("Header value", "header_value").placeholder("Bearer …").required().hint(STORED_SECRET))
    }
}

fn oauth_fields(client: Option<&McpOAuthClient>) -> Markup {
    let secret = Field::secret("Client secret", "client_secret").hint(STORED_SECRET);
    let secret = if client.is_some() { secret.placeholder("Unchanged") } else { secret.required() };
    let McpOAuthClient { client_id, token_url, scopes } = client.cloned().unwrap_or_default();
    html! {
        (Field::input("Client ID", "oauth.client_id").initial(&client_id).required())
        (secret)
        (Field::input("Token URL", "oauth.token_url").initial(&token_url.unwrap_or_default())
            .placeholder("From the server's metadata"))
        (Field::input("Scopes", "oauth.scopes:texts").initial(&scopes.join(", ")).placeholder("None")
            .hint("Separate scopes with commas."))
    }
}

fn personal_token_fields(settings: Option<&McpPersonalTokenSettings>) -> Markup {
    let McpPersonalTokenSettings { header, scheme, help_url, .. } = settings.cloned().unwrap_or_default();
    html! {
        div.field-row {
            (Field::input("Token header", "personal_token.header").required()
                .initial(header.as_deref().unwrap_or("Authorization")))
            (Field::input("Scheme", "personal_token.scheme").initial(&scheme.unwrap_or_default())
                .placeholder("Default"))
        }
        (Field::input("Help URL", "personal_token.help_url").initial(&help_url.unwrap_or_default()).placeholder("None")
            .hint("The page where users create a token."))
    }
}

fn user_oauth_fields(client: &McpUserOAuth) -> Markup {
    html! {
        input type="hidden" name="uses_user_oauth" value="yes";
        (Field::input("Registered client ID", "user_oauth.client_id").placeholder("Automatic")
            .initial(client.client_id.as_deref().unwrap_or_default())
            .hint("Only for servers that require registration. The redirect URI is /console/connect/NAME on this gateway."))
        (Field::secret("Registered client secret", "user_oauth_secret").hint(STORED_SECRET))
        (Field::input("Allowed scopes", "user_oauth.scopes:texts").initial(&client.scopes.join(", "))
            .placeholder("From the server"))
    }
}

/// One stored credential.
struct Credential {
    /// The name of its edit dialog.
    id: String,
    kind: &'static str,
    details: String,
    fields: Markup,
    /// The name and the value of the form field that removes it.
    removal: (&'static str, String),
    removal_effect: &'static str,
}

fn list(server: &McpServer) -> Vec<Credential> {
    let header = |name: &String| Credential {
        id: format!("header:{name}"),
        kind: "Header",
        details: name.clone(),
        fields: header_fields(name),
        removal: ("headers:json", json!({ name: null }).to_string()),
        removal_effect: "The stored value will be deleted permanently.",
    };
    let oauth = |client: &McpOAuthClient| Credential {
        id: "oauth".to_owned(),
        kind: "OAuth client",
        details: client.client_id.clone(),
        fields: oauth_fields(Some(client)),
        removal: ("oauth:json", "null".to_owned()),
        removal_effect: "The stored client secret will be deleted permanently.",
    };
    let personal = |settings: &McpPersonalTokenSettings| Credential {
        id: "personal".to_owned(),
        kind: if settings.oauth.is_some() { "User sign-in" } else { "Personal tokens" },
        details: format!("Stored by {}", plural(server.token_count, "user")),
        fields: settings.oauth.as_ref().map_or_else(|| personal_token_fields(Some(settings)), user_oauth_fields),
        removal: ("personal_token:json", "null".to_owned()),
        removal_effect: "The tokens of all users will be deleted permanently.",
    };
    let settings = &server.settings;
    let headers = settings.header_names.iter().flatten().map(header);
    headers.chain(settings.oauth.value().map(oauth)).chain(settings.personal_token.value().map(personal)).collect()
}

pub(super) fn section(view: &View, server: &McpServer) -> Markup {
    let row = |credential: &Credential| {
        vec![
            Cell::text(credential.kind),
            Cell::text(&credential.details),
            Cell::markup(html! { div.cell-actions {
                (dialog_button(view, true, &credential.id, "Edit"))
                (dialog_button(view, true, &format!("remove:{}", credential.id), "Remove"))
            } }),
        ]
    };
    let columns = &COLUMNS[..COLUMNS.len() - usize::from(!view.is_root())];
    let advice = "The gateway calls this server without a credential. It never forwards the caller's credential.";
    html! {
        (heading("Credentials", &dialog_button(view, view.is_root(), "credential", "Add credential")))
        (Table::new(view, "Credentials", columns, Some(list(server).iter().map(row).collect()))
            .empty(EmptyState::new(LuKeyRound, "No credentials", advice)))
    }
}

pub(super) fn dialog<'a>(view: &'a View, server: &McpServer) -> Option<Dialog<'a>> {
    let call = FormAction::at(&servers::UPDATE, &server.name);
    if view.is_dialog_open("credential") {
        let fields = html! { (kinds(Choices::one("Type", "_auth")).selected(["header"])) };
        return Some(Dialog::new(view, "Add credential", &call, fields).submit_label("Test and save"));
    }
    list(server).into_iter().find_map(|Credential { id, kind, fields, removal, removal_effect, .. }| {
        if view.is_dialog_open(&id) {
            return Some(Dialog::new(view, kind, &call, fields).submit_label("Test and save"));
        }
        // The server can fail without the credential, which must not prevent its removal.
        let fields = html! {
            p { (removal_effect) }
            input type="hidden" name=(removal.0) value=(removal.1);
            input type="hidden" name="skip_test:flag" value="yes";
        };
        let dialog = Dialog::new(view, "Remove this credential?", &call, fields).submit_label("Remove credential");
        view.is_dialog_open(&format!("remove:{id}")).then_some(dialog)
    })
}
