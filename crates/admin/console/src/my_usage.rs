//! The My usage page: the user's usage and remaining limits, available models and their prices, and the user's own
//! keys.

use crate::explanation;
use crate::formatting::{cost, count, decimal_price, rate_limits, time, time_or_dash};
use crate::layout::{Page, button, field, form, items, table};
use crate::outcomes;
use crate::tenant_page::quota_gauges;
use crate::view::View;
use admin_api::access::me::{self, CallerLimit, CallerUsage, Me, PersonalKeyList};
use admin_api::diagnostics::explanations::{self, ExplainRequestQuery};
use admin_api::limits::quotas::QuotaStatus;
use maud::{Markup, html};

pub(crate) async fn page(view: &View) -> Page {
    if let Some(id_or_time) = view.param("why") {
        return explanation_page(view, id_or_time).await;
    }
    let me = view.admin.fetch_optional(me::GET.request()).await;
    let models = models_table(me.as_ref());
    let me = me.unwrap_or_default();
    let can_create_keys = me.makes_keys == Some(true);
    let keys = if can_create_keys { view.admin.fetch_optional(me::LIST_KEYS.request()).await } else { None };
    let live = html! {
        p.quiet { @if let Some(user) = me.user.value() { "Signed in as " (user) ". " }
            @if let Some(team) = me.team.value() { "Your requests are charged to team " strong { (team) } "." } }
        @if me.admin { p { "The admin key has no limits." } }
        @for (kind, title) in [("key", "This key"), ("user", "All your keys combined"), ("team", "Your team")] {
            @let limits: Vec<&CallerLimit> = me.limits.iter().filter(|limit| limit.whose.of == kind).collect();
            @let quotas: Vec<QuotaStatus> = limits.iter().copied().filter_map(quota_status).collect();
            @let rates = rate_limits(|name| Some(limits.iter().find(|limit| limit.limit_of.as_deref() == Some(name))?.limit));
            @if !limits.is_empty() { h2 { (title) } }
            @if let Some(rates) = rates { p { "Rate limits: " (rates) } }
            @if !quotas.is_empty() { (quota_gauges(&quotas, "")) }
        }
        @if !me.admin { h2 { "Usage this month" } (usage_summary(me.used.value())) }
        @if can_create_keys { h2 { "Your keys" } (own_keys_table(view, keys.as_ref())) }
        h2 { "Available models" } (models)
    };
    let forms = html! {
        section { h2 { "Explain a rejected or slow request" } (explanation::search_form("/console/me", None)) }
        @if can_create_keys { (billing_team_form(view, &me)) (new_key_form(view, &keys.unwrap_or_default())) }
    };
    Page::new("My usage", live).with_static(forms).refresh_every(10)
}

/// Converts one of the caller's limits to a `QuotaStatus` if it is a budget or quota. Returns `None` for a rate limit.
fn quota_status(limit: &CallerLimit) -> Option<QuotaStatus> {
    Some(QuotaStatus {
        quota: limit.quota.clone()?,
        limit: limit.limit,
        soft: limit.soft.unwrap_or_default(),
        used: limit.used.unwrap_or_default(),
        pending: limit.pending.unwrap_or_default(),
        left: limit.left.unwrap_or_default(),
        window: limit.window.unwrap_or_default(),
        used_before: limit.used_before.unwrap_or_default(),
        resets_at: limit.resets_at.value().cloned(),
        spent_at_this_pace: limit.spent_at_this_pace.value().cloned(),
        models: limit.models.clone(),
        extra: None,
    })
}

/// Builds the page that explains why one of the user's requests was served, delayed or rejected. `id_or_time` is a
/// request ID or a time. Team leads can also look up their team's requests by ID.
async fn explanation_page(view: &View, id_or_time: &str) -> Page {
    let by_id = ExplainRequestQuery { id: Some(id_or_time.to_owned()), ..Default::default() };
    let by_time = ExplainRequestQuery { at: Some(id_or_time.to_owned()), ..Default::default() };
    let request = match id_or_time.contains("req_") {
        true if view.is_lead() => explanations::EXPLAIN.with_query(&by_id),
        true => explanations::EXPLAIN_OWN.with_query(&by_id),
        false => explanations::EXPLAIN_OWN.with_query(&by_time),
    };
    let live = match view.admin.call(request).await {
        Ok(explanation) => explanation::render(&explanation),
        Err(error) => html! { p.trouble { (error.message) } },
    };
    let search = explanation::search_form("/console/me", Some(id_or_time));
    Page::new("Request details", live).with_header(search).refresh_every(0)
}

fn usage_summary(usage: Option<&CallerUsage>) -> Markup {
    let rows: Vec<Vec<Markup>> = items(usage, |usage| &usage.models)
        .iter()
        .map(|group| {
            let cells = vec![
                html! { (group.model.as_deref().filter(|name| !name.is_empty()).unwrap_or("(none)")) },
                html! { (cost(group.totals.cost_nano_usd)) },
                html! { (count(group.totals.charged_tokens)) },
                html! { (count(group.totals.calls)) },
            ];
            outcomes::row(cells, &group.totals)
        })
        .collect();
    table(&outcomes::head(&["Model", "Cost", "Tokens", "Requests"]), usage.is_some(), &rows, &html! { "Nothing yet." })
}

fn own_keys_table(view: &View, keys: Option<&PersonalKeyList>) -> Markup {
    let rows: Vec<Vec<Markup>> = items(keys, |list| &list.keys).iter().map(|key| {
        let address = format!("/me/keys/{}", key.id);
        vec![
            html! { (key.name) @if key.suspended_at.is_some() { " " span.badge.warn { "suspended" } } },
            html! { code { (key.prefix) "…" } },
            time(&key.created_at),
            time_or_dash(key.expires_at.as_ref()),
            html! { div.row { (button(view, &format!("post {address}/rotate"), &[], "Rotate key")) (button(view, &format!("delete {address}"), &[], "Revoke key")) } },
        ]
    }).collect();
    table(&["Name", "Prefix", "Created", "Expires", ""], keys.is_some(), &rows, &html! { "You have no keys yet." })
}

fn new_key_form(view: &View, list: &PersonalKeyList) -> Markup {
    html! { section { h2 { "New key" }
        @if list.most == 0 { p.quiet { "Ask your team lead to create a key for you." } }
        @else if list.keys.len() as u64 >= list.most { p.quiet { "You have the maximum number of keys that your team allows. Revoke one first." } }
        @else { (form(view, "post /me/keys", &html! { div.fields {
            (field("Name", "name", "my-editor"))
            (field("Allowed models (comma-separated)", "models:texts", "all of the team's models"))
            (field("Expires after (days)", "expires_in_s:days", "never"))
        } button.primary { "Create key" } })) }
    } }
}

fn models_table(me: Option<&Me>) -> Markup {
    let rows: Vec<Vec<Markup>> = items(me, |me| &me.models)
        .iter()
        .map(|model| {
            vec![
                html! { (model.name) },
                html! { (decimal_price(model.input_usd_per_million.as_deref())) },
                html! { (decimal_price(model.output_usd_per_million.as_deref())) },
            ]
        })
        .collect();
    table(
        &["Model", "Input price per million tokens", "Output price per million tokens"],
        me.is_some(),
        &rows,
        &html! { "None yet." },
    )
}

/// Renders the form in which a user chooses which of their teams is billed for their requests. Renders nothing unless
/// the user belongs to several teams.
fn billing_team_form(view: &View, me: &Me) -> Markup {
    let teams = me.teams.as_deref().unwrap_or_default();
    html! { @if teams.len() > 1 {
        section { h2 { "Billing team" } (form(view, "post /me/team", &html! { div.row {
            label { "Team" select name="team" { @for team in teams { option selected[me.team.value() == Some(team)] { (team) } } } }
            button { "Save" }
        } })) }
    } }
}
