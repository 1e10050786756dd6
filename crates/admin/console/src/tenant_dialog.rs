//! The dialogs that create and edit an API key, a user or a team.

use crate::tenant::{Tenant, TenantKind};
use crate::ui::{Dialog, Field};
use crate::view::View;
use admin_api::access::owners::ListOwnersQuery;
use admin_api::models::definitions;
use maud::{Markup, html};
use store::identity::Dollars;

pub(crate) async fn create(view: &View, kind: TenantKind) -> Dialog<'_> {
    let owner = async |label: &str, owner: TenantKind| {
        let list = owner.list(&view.admin, &ListOwnersQuery::default()).await;
        let names = list.iter().flat_map(|list| &list.tenants).map(|tenant| tenant.name().to_owned());
        Field::picker(label, owner.name(), names.collect()).placeholder("None")
    };
    let fields = html! {
        (Field::input("Name", "name").required())
        @match kind {
            TenantKind::Key => div.field-row {
                (owner("Team", TenantKind::Team).await) (owner("User", TenantKind::User).await)
            },
            TenantKind::User => div.field-row {
                (Field::input("Email", "email")) (owner("Team", TenantKind::Team).await)
            },
            TenantKind::Team => {}
        }
        (limit_fields(None))
        @if kind == TenantKind::Key {
            (models_field(view, None).await)
            (Field::input("Expires after (days)", "expires_in_s:days").placeholder("Never"))
        }
    };
    let title = format!("Create {}", kind.name());
    Dialog::new(view, &title, &format!("post /{}s", kind.name()), fields).submit_label(&title)
}

pub(crate) async fn edit<'a>(view: &'a View, tenant: &Tenant) -> Dialog<'a> {
    let kind = tenant.kind().name();
    let fields = html! {
        (Field::input("Name", "name").current(Some(tenant.name())).required())
        (limit_fields(Some(tenant)))
        @if let Tenant::Key(key) = tenant { (models_field(view, Some(&key.models)).await) }
    };
    Dialog::new(view, &format!("Edit {kind}"), &format!("patch /{kind}s/{}", tenant.id()), fields)
}

fn limit_fields(tenant: Option<&Tenant>) -> Markup {
    let field = |label: &str, name: &str, kind: &str| {
        let field = Field::input(label, &format!("{name}:{kind}")).placeholder("No limit");
        let Some(tenant) = tenant else { return field };
        let limit = tenant.limits().get(name).filter(|limit| *limit > 0);
        if kind == "dollars" { field.current(limit.map(Dollars)) } else { field.current(limit) }
    };
    html! { div.field-row {
        (field("Monthly budget ($)", "budget_nano_usd", "dollars"))
        (field("Tokens per day", "tokens_per_day", "count"))
        (field("Requests per minute", "rpm", "count"))
        (field("Tokens per minute", "tpm", "count"))
    } }
}

/// Returns the field for a key's allowed models. A role that cannot list the models types their names instead.
async fn models_field(view: &View, current: Option<&[String]>) -> Field {
    let list =
        if view.offers_page("models") { view.admin.fetch_optional(definitions::LIST.request()).await } else { None };
    let Some(list) = list else {
        let field = Field::input("Allowed models (comma-separated)", "models:texts").placeholder("All models");
        return if let Some(models) = current { field.current(Some(models.join(", "))) } else { field };
    };
    let names = list.models.into_iter().map(|model| model.summary.name).collect();
    let field = Field::checklist("Allowed models", "models", names).hint("Select none to allow all models.");
    if let Some(models) = current { field.current(models) } else { field }
}
