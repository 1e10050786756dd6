//! The Search page, which finds keys, users, teams, models and requests by name or ID.

use crate::admin::url_segment;
use crate::formatting::or_dash;
use crate::layout::{Page, items, table};
use crate::navigation::scope_url;
use crate::requests;
use crate::tenant::TenantKind;
use crate::view::View;
use admin_api::access::owners::ListOwnersQuery;
use admin_api::models::definitions;
use futures_util::future::join_all;
use maud::{Markup, html};

/// The maximum number of search results to show for each type of object (keys, users, teams and models). To see all
/// matches, the user opens the list page for that type.
const RESULTS_MAX: usize = 10;

pub(crate) async fn page(view: &View) -> Page {
    let Some(term) = view.param("q") else {
        return Page::new("Search", html! { p.quiet { "Enter part of a name, or a request ID." } }).refresh_every(0);
    };
    if term.starts_with("req_") && view.offers_page("logs") {
        return requests::detail_page(view, term).await;
    }
    let query = ListOwnersQuery { after: None, find: Some(term.to_owned()), used: false };
    let lists = join_all(TenantKind::ALL.map(|kind| kind.list(&view.admin, &query)));
    let models = async {
        if view.offers_page("models") { view.admin.fetch_optional(definitions::LIST.request()).await } else { None }
    };
    let (lists, models) = tokio::join!(lists, models);
    let mut rows: Vec<Vec<Markup>> = Vec::new();
    for (kind, list) in TenantKind::ALL.map(TenantKind::name).into_iter().zip(&lists) {
        let tenants = items(list.as_ref(), |list| &list.tenants);
        for tenant in tenants.iter().take(RESULTS_MAX) {
            let address = scope_url(&tenant.scope());
            rows.push(vec![
                html! { a href=(address) { (tenant.name()) } },
                html! { (kind) },
                html! { (or_dash(tenant.team())) },
            ]);
        }
        if tenants.len() > RESULTS_MAX {
            let address = format!("/console/{kind}s?find={}", url_segment(term));
            rows.push(vec![html! { a href=(address) { "Show all matches" } }, html! { (kind) }, html! {}]);
        }
    }
    let names = items(models.as_ref(), |list| &list.models).iter().map(|model| &model.summary.name);
    let wanted = term.to_lowercase();
    for name in names.filter(|name| name.to_lowercase().contains(&wanted)).take(RESULTS_MAX) {
        let link = html! { a href=(format!("/console/models/{}", url_segment(name))) { (name) } };
        rows.push(vec![link, html! { "model" }, html! { "–" }]);
    }
    let empty = html! { "No key, user, team or model has " strong { (term) } " in its name." };
    Page::new("Search", table(&["Name", "Type", "Team"], lists[0].is_some(), &rows, &empty)).refresh_every(0)
}
