//! The dialogs that create and edit an API key, a user or a team, and that rotate a key.

use super::fields;
use super::parts::date;
use crate::form_action::FormAction;
use crate::navigation::scope_url;
use crate::shell::role_title;
use crate::tenant::{Tenant, create_action};
use crate::ui::{Dialog, Field};
use crate::view::View;
use admin_api::access::keys::ApiKey;
use admin_api::access::teams::Team;
use admin_api::access::users::User;
use ledger::model::TenantKind;
use maud::{Markup, html};
use store::role::Role;

const TIERS: [(&str, &str); 4] =
    [("internal", "Internal"), ("partner", "Partner"), ("standard", "Standard"), ("external", "External")];

/// Returns the dialog that creates a key, user or team. `owner` is the user or team to which it will belong.
pub(super) async fn create<'a>(view: &'a View, kind: TenantKind, owner: Option<&Tenant>) -> Dialog<'a> {
    let picker = async |wanted: TenantKind| {
        let field = fields::owner(view, wanted).await;
        owner.filter(|owner| owner.kind() == wanted).into_iter().fold(field, |field, owner| field.initial(owner.name()))
    };
    let limits = |names: [&str; 2]| html! { div.field-row { @for name in names { (fields::limit(name, None)) } } };
    let [common, other] = [["budget_nano_usd", "rpm"], ["tpm", "tokens_per_day"]].map(limits);
    let advanced = |fields: Markup| crate::models::more_fields("Advanced settings", &html! { (other) (fields) });
    let rest = match kind {
        TenantKind::Key => {
            let (team, user, models) =
                tokio::join!(picker(TenantKind::Team), picker(TenantKind::User), fields::model_names(view));
            html! {
                div.field-row { (team) (user) }
                (common)
                (advanced(html! {
                    (fields::models("models", models, None))
                    (Field::input("Expires after (days)", "expires_in_s:days").placeholder("Never"))
                }))
            }
        }
        TenantKind::User => html! {
            div.field-row { (Field::input("Email", "email")) (picker(TenantKind::Team).await) }
            @if !view.is_lead() { (role_field().initial(Role::GatewayUser.as_str())) }
            (common) (advanced(html! {}))
        },
        TenantKind::Team => html! {
            (fields::parent(view).await)
            (common)
            (Field::input("Personal keys per member", "member_keys:count").initial("3"))
            (advanced(html! {}))
        },
    };
    let title = format!("Create {}", kind.name());
    let fields = html! { (Field::input("Name", "name").required()) (rest) };
    Dialog::new(view, &title, &create_action(kind), fields).submit_label(&title)
}

pub(super) fn role_field() -> Field {
    Field::select("Role", "role", &Role::ALL.map(|role| (role.as_str(), role_title(role.as_str()))))
}

/// Returns the dialog for all settings except limits.
pub(super) async fn edit<'a>(view: &'a View, tenant: &Tenant) -> Dialog<'a> {
    let rest = match tenant {
        Tenant::Key(key) => key_fields(view, key).await,
        Tenant::User(user) => user_fields(view, user).await,
        Tenant::Team(team) => team_fields(view, team).await,
    };
    let fields = html! {
        // The page's URL can contain the old name.
        input type="hidden" name="_then" value={ (scope_url(&tenant.scope())) (view.query_with(&[])) };
        @if !view.is_lead() || tenant.kind() != TenantKind::Team {
            (Field::input("Name", "name").current(Some(tenant.name())).required())
        }
        (rest)
    };
    Dialog::new(view, &format!("Edit {}", tenant.kind().name()), &tenant.update_action(), fields)
}

fn tag_field(tag: Option<&String>) -> Field {
    Field::input("Tag", "tag").current(tag).placeholder("None")
}

fn addresses_field(addresses: &[String]) -> Field {
    fields::list("Allowed IP addresses", "allowed_ips", addresses).placeholder("Any")
}

async fn key_fields(view: &View, key: &ApiKey) -> Markup {
    let (team, user, models, profiles) = tokio::join!(
        fields::owner(view, TenantKind::Team),
        fields::owner(view, TenantKind::User),
        fields::model_names(view),
        fields::profile_names(view)
    );
    let expiry = key.expires_at.as_ref().map_or_else(|| "Never".to_owned(), |at| format!("On {}", date(view, at)));
    let mut expiries = vec![
        ("", expiry.as_str()),
        ("604800", "In 7 days"),
        ("2592000", "In 30 days"),
        ("7776000", "In 90 days"),
        ("31536000", "In 1 year"),
    ];
    expiries.extend(key.expires_at.is_some().then_some(("null", "Never")));
    html! {
        div.field-row { (team.current(&key.team)) (user.current(&key.user)) }
        (fields::models("models", models, Some(&key.models)))
        div.field-row {
            (Field::select("Expires", "expires_in_s:json", &expiries))
            (Field::select("Priority tier", "tier", &TIERS).current(Some(&key.tier)))
            (tag_field(key.tag.as_ref()))
            (addresses_field(&key.allowed_ips))
        }
        @if key.user.is_none() {
            (Field::input("End user header", "people_by").current(&key.people_by).placeholder("Not tracked")
                .hint("The header that identifies each end user, or \"user\" for the field in the request body."))
            (fields::profile("Profile for each end user", "people_profile", &profiles, key.people_profile.as_deref()))
        }
    }
}

async fn user_fields(view: &View, user: &User) -> Markup {
    html! { div.field-row {
        (Field::input("Email", "email").current(&user.email))
        (fields::owner(view, TenantKind::Team).await.current(&user.team))
        @if !view.is_lead() { (role_field().current(Some(&user.role))) }
        (tag_field(user.tag.as_ref()))
    } }
}

async fn team_fields(view: &View, team: &Team) -> Markup {
    let (models, profiles, parent) =
        tokio::join!(fields::model_names(view), fields::profile_names(view), fields::parent(view));
    html! {
        @if !view.is_lead() { (parent.current(&team.parent)) }
        (fields::models("member_models", models, Some(&team.member_models)))
        div.field-row {
            (Field::input("Personal keys per member", "member_keys:count").current(Some(team.member_keys)).required())
            (Field::input("Key priority (0 is highest)", "member_priority:count").current(team.member_priority)
                .placeholder("Default"))
            (fields::list("Allowed regions", "regions", &team.regions).placeholder("Any"))
            (addresses_field(&team.allowed_ips))
            (tag_field(team.tag.as_ref()))
            @if !view.is_lead() {
                (fields::profile("Profile for new keys", "member_profile", &profiles, team.member_profile.as_deref()))
            }
        }
    }
}

/// Returns the dialog that rotates the key `name` through `action`.
pub(super) fn rotate<'a>(view: &'a View, action: &FormAction, name: &str) -> Dialog<'a> {
    let overlaps = [
        ("0", "Immediately"),
        ("3600", "In 1 hour"),
        ("86400", "In 24 hours"),
        ("604800", "In 7 days"),
        ("2592000", "In 30 days"),
    ];
    let field = Field::select("The current secret expires", "overlap_s:count", &overlaps)
        .initial("86400")
        .hint("Both secrets work until then. If the secret has leaked, select Immediately.");
    Dialog::new(view, &format!("Rotate key {name}?"), action, html! { (field) })
        .description("The key gets a new secret and keeps its limits and usage.")
        .submit_label("Rotate key")
}
