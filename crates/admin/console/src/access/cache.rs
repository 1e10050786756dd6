//! The response cache of a key or team: its card on the Settings tab, and its dialog.

use super::fields;
use super::parts::{can_change, card, dialog_button, list_or};
use crate::form_action::FormAction;
use crate::formatting::{count, time};
use crate::layout::button;
use crate::tenant::Tenant;
use crate::ui::{Dialog, Field, Tone, badge};
use crate::view::View;
use admin_api::limits::caches::{self, ResponseCache};
use ledger::model::TenantKind;
use maud::{Markup, html};

/// Returns `Some(None)` if caching is off. Returns `None` for a user, who has no cache, for a team lead, who cannot
/// read caches, and if the data is unavailable.
async fn fetch(view: &View, tenant: &Tenant) -> Option<Option<ResponseCache>> {
    if tenant.kind() == TenantKind::User || view.is_lead() {
        return None;
    }
    let list = view.admin.fetch_optional(caches::LIST.request()).await?;
    let scope = tenant.scope();
    Some(list.caches.into_iter().find(|cache| cache.scope == scope))
}

pub(super) async fn section(view: &View, tenant: &Tenant) -> Markup {
    let Some(cache) = fetch(view, tenant).await else { return html! {} };
    let scope = tenant.scope();
    let actions = html! { @if can_change(view, tenant) {
        @if cache.is_some() {
            (button(view, &FormAction::at(&caches::CLEAR, &scope), &[], "Clear cache"))
            (button(view, &FormAction::at(&caches::DELETE, &scope), &[], "Disable cache"))
        }
        (dialog_button(view, "cache", if cache.is_some() { "Edit cache" } else { "Enable cache" }))
    } };
    let rows = match cache {
        None => vec![("Status", badge(Tone::Neutral, "Off"))],
        Some(cache) => vec![
            ("Status", badge(Tone::Success, "On")),
            ("Cached responses", html! { (count(cache.answers)) " since " (time(&cache.begun_at)) }),
            ("TTL", html! { (count(cache.ttl_s)) " s" }),
            ("Price of a cache hit", html! { (cache.price_percent) "%" }),
            ("Models", list_or(&cache.models, "All")),
        ],
    };
    card("Response cache", &actions, &rows)
}

pub(super) async fn dialog<'a>(view: &'a View, tenant: &Tenant) -> Option<Dialog<'a>> {
    let cache = fetch(view, tenant).await?;
    let cache = cache.as_ref();
    let fields = html! {
        div.field-row {
            (Field::input("TTL (seconds)", "ttl_s:count").current(cache.map(|cache| cache.ttl_s)).placeholder("86400"))
            (Field::input("Price of a cache hit (%)", "price_percent:count")
                .current(cache.map(|cache| cache.price_percent)).placeholder("0"))
        }
        (fields::list("Models", "models", cache.map_or(&[], |cache| &cache.models)).placeholder("All"))
    };
    let dialog = Dialog::new(view, "Response cache", &FormAction::at(&caches::SET, &tenant.scope()), fields)
        .description("Identical requests are served from the cache. Requests with tools are never cached.");
    Some(dialog.submit_label(if cache.is_some() { "Save and clear cache" } else { "Enable cache" }))
}
