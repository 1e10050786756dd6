//! The My usage page: how to connect a client, and the user's limits, requests, keys and models.

use super::limit_table::{self, quota_row, rate_row};
use super::parts::{date, dialog_button, section_heading, status_badge};
use super::{budget_requests, code_samples, dialogs, fields, my_requests};
use crate::explanation;
use crate::form_action::FormAction;
use crate::formatting::{cost, count, decimal_price, time};
use crate::layout::{Page, button};
use crate::tenant::Tenant;
use crate::traffic::{Filter, Traffic};
use crate::ui::{Cell, Column, Dialog, EmptyState, Field, RangePreset, Table, TimeRange, dialog_link, icon};
use crate::view::View;
use admin_api::access::keys::ApiKey;
use admin_api::access::me::{self, CallerLimit, CallerModel, Me, PersonalKeyList};
use admin_api::capture::CapturePolicy;
use admin_api::diagnostics::explanations::{self, ExplainRequestQuery};
use admin_api::diagnostics::stats::StatsGrouping;
use admin_api::limits::quotas::QuotaStatus;
use admin_api::spend::usage_summary::UsageTotals;
use base::clock::wall_us;
use icondata_lu::{LuBox, LuKeyRound, LuPlus, LuSearch};
use maud::{Markup, html};
use std::collections::BTreeMap;

const KEY_COLUMNS: [Column; 5] = [
    Column::text("Name"),
    Column::text("Status"),
    Column::text("Created"),
    Column::text("Expires"),
    Column::number("Actions"),
];
const MODEL_COLUMNS: [Column; 7] = [
    Column::text("Model").sortable("name"),
    Column::number("Input ($ per 1M)"),
    Column::number("Output ($ per 1M)"),
    Column::number("Requests this month").sortable("requests"),
    Column::number("Errors").sortable("errors"),
    Column::number("Tokens").sortable("tokens"),
    Column::number("Spend").sortable("spend"),
];

pub(crate) async fn page(view: &View, request_table: my_requests::RequestTable) -> Page {
    if let Some(id_or_time) = view.param("why") {
        return explanation_page(view, id_or_time).await;
    }
    let range = TimeRange::new(view, RangePreset::WEEK, wall_us());
    let activity = async {
        // The admin key sends no model requests.
        view.account.role.as_ref()?;
        let filter = Filter { is_own: true, ..Filter::default() };
        let traffic = Traffic::fetch(view, &range, &filter, Some(StatsGrouping::Model));
        Some(tokio::join!(traffic, my_requests::fetch(view), budget_requests::own_section(view)))
    };
    let (me, activity) = tokio::join!(view.admin.fetch_optional(me::GET.request()), activity);
    let requests = activity.as_ref().and_then(|(_, requests, _)| requests.as_deref());
    let has_keys = me.as_ref().is_some_and(|me| me.makes_keys == Some(true));
    let keys = if has_keys { view.admin.fetch_optional(me::LIST_KEYS.request()).await } else { None };
    let limits = me.as_ref().map_or(&[][..], |me| &me.limits);
    let live = html! {
        @if let Some(requests) = requests { (my_requests::connection_status(requests)) }
        @for policy in me.iter().flat_map(|me| &me.capture) { (capture_notice(policy)) }
        (section_heading("Limits", &budget_requests::button(view, limits)))
        (budget_requests::warning(view, limits))
        (limit_table::render(view, me.as_ref().map(|_| limits.iter().map(limit_row).collect())))
        @if let Some((traffic, _, budget_requests)) = &activity {
            (budget_requests)
            (my_requests::sections(view, requests.unwrap_or_default(), request_table))
            (section_heading("Usage", &html! { (range) }))
            (traffic.tiles())
            @if !traffic.is_empty() { div.charts { (traffic.requests_chart()) (traffic.spend_chart()) } }
        }
        @if has_keys { (keys_section(view, keys.as_ref())) }
        (section_heading("Available models", &html! {}))
        (models_table(view, me.as_ref()))
    };
    let me = me.unwrap_or_default();
    let connect = html! {
        @if let Some(reason) = &me.no_access { p.notice { (reason) } }
        (section_heading("Connect", &create_key_action(view, keys.as_ref())))
        div.access-card.connect { (code_samples::render_with_agents(&view.base_url, &me.models, None)) }
    };
    let can_choose_team = has_keys && me.teams.as_ref().is_some_and(|teams| teams.len() > 1);
    let actions = html! {
        (search_form(None))
        @if can_choose_team { (dialog_button(view, "team", "Change billing team")) }
    };
    let description = match me.team.value() {
        Some(team) => format!("Your requests are charged to team {team}."),
        None => "Your requests, limits and models.".to_owned(),
    };
    Page::new("My usage", live)
        .with_description(&description)
        .with_actions(actions)
        .with_dialog(budget_requests::dialog(view, &me.limits).or_else(|| dialog(view, &me, keys.as_ref())))
        .with_header(connect)
        .refresh_every(if requests.is_some_and(<[_]>::is_empty) { 3 } else { 30 })
}

fn create_key_action(view: &View, list: Option<&PersonalKeyList>) -> Markup {
    html! { @match list {
        None => {},
        Some(list) if list.most == 0 && !view.is_read_only() => a.button href="/console/keys?dialog=create" { "Create key" },
        Some(list) if list.most == 0 => span.quiet { "Ask your team lead to create a key for you." },
        Some(list) if list.keys.len() as u64 >= list.most => span.quiet {
            "You have the maximum number of keys. Revoke one first."
        },
        Some(_) => (dialog_link(view, "create", LuPlus, "Create key")),
    } }
}

fn capture_notice(policy: &CapturePolicy) -> Markup {
    let (kind, _) = policy.subject.scope.split_once(':').unwrap_or_default();
    html! { p.notice {
        strong { "Content capture is on for " (kind) " " (policy.subject.name) ". " }
        "The prompts and responses of " (policy.sample_percent) "% of requests are recorded and kept for "
        (count(policy.retention_hours)) " hours."
        @if let Some(until) = &policy.until { " Recording ends at " (time(until)) "." }
    } }
}

fn limit_row(limit: &CallerLimit) -> Vec<Cell> {
    let holder = html! { @match limit.whose.of.as_str() {
        "key" => "This key",
        "user" => "All your keys",
        _ => { "Team " (limit.whose.name) },
    } };
    let Some(quota) = limit.quota.clone() else {
        return rate_row(&holder, limit.limit_of.as_deref().unwrap_or_default(), limit.limit, None);
    };
    let status = QuotaStatus {
        quota,
        limit: limit.limit,
        soft: limit.soft.unwrap_or_default(),
        used: limit.used.unwrap_or_default(),
        pending: limit.pending.unwrap_or_default(),
        resets_at: limit.resets_at.value().cloned(),
        spent_at_this_pace: limit.spent_at_this_pace.value().cloned(),
        models: limit.models.clone(),
        ..QuotaStatus::default()
    };
    quota_row(&holder, &status)
}

fn keys_section(view: &View, list: Option<&PersonalKeyList>) -> Markup {
    let row = |key: &ApiKey| {
        let rotate = view.url_with(&[("dialog", &format!("rotate-{}", key.id))]);
        let revoke = button(view, &FormAction::at(&me::REVOKE_KEY, &key.id), &[], "Revoke key");
        vec![
            Cell::markup(html! { (key.name) div.small { code { (key.prefix) "…" } } }),
            Cell::markup(status_badge(&Tenant::Key(key.clone().into()))),
            Cell::text(&date(view, &key.created_at)),
            Cell::optional(key.expires_at.as_ref().map(|at| date(view, at)).as_deref()),
            Cell::markup(html! { div.key-actions { a.button href=(rotate) { "Rotate key" } (revoke) } }),
        ]
    };
    let empty = EmptyState::new(LuKeyRound, "No keys yet", "Your personal API keys will appear here.");
    let rows = list.map(|list| list.keys.iter().map(row).collect());
    html! {
        (section_heading("Your keys", &html! {}))
        div.limit-table { (Table::new(view, "Your keys", &KEY_COLUMNS, rows).prefix("keys_").empty(empty)) }
    }
}

/// Lists the models that the user can call or has called this month.
fn models_table(view: &View, me: Option<&Me>) -> Markup {
    let rows = me.map(|me| {
        let mut models = BTreeMap::<&str, (Option<&CallerModel>, UsageTotals)>::new();
        for model in &me.models {
            models.entry(&model.name).or_default().0 = Some(model);
        }
        for group in me.used.value().iter().flat_map(|usage| &usage.models) {
            if let Some(name) = group.model.as_deref().filter(|name| !name.is_empty()) {
                models.entry(name).or_default().1 = group.totals.clone();
            }
        }
        let has_usage = me.used.value().is_some();
        let row = |(name, (model, totals)): (&str, (Option<&CallerModel>, UsageTotals))| {
            let price = |price: Option<&str>| Cell::optional(price.map(|_| decimal_price(price)).as_deref());
            let figure = |cell| if has_usage { cell } else { Cell::optional(None) };
            let number = |number: u64| figure(Cell::number(number, &count(number)));
            vec![
                Cell::text(name).display(html! { (name) @if model.is_none() { div.small { "Not available" } } }),
                price(model.and_then(|model| model.input_usd_per_million.as_deref())),
                price(model.and_then(|model| model.output_usd_per_million.as_deref())),
                number(totals.calls),
                number(totals.provider_errors + totals.interrupted),
                number(totals.charged_tokens),
                figure(Cell::number(totals.cost_nano_usd, &cost(totals.cost_nano_usd))),
            ]
        };
        models.into_iter().map(row).collect()
    });
    let empty = EmptyState::new(LuBox, "No models", "Ask an admin for access to a model.");
    html! { div.limit-table { (Table::new(view, "Available models", &MODEL_COLUMNS, rows).empty(empty)) } }
}

fn dialog<'a>(view: &'a View, me: &Me, keys: Option<&PersonalKeyList>) -> Option<Dialog<'a>> {
    let keys = &keys?.keys;
    if view.is_dialog_open("create") {
        let fields = html! {
            (Field::input("Name", "name").required())
            (fields::models("models", me.models.iter().map(|model| model.name.clone()).collect(), None))
            (Field::input("Expires after (days)", "expires_in_s:days").placeholder("Never"))
        };
        return Some(
            Dialog::new(view, "Create key", &FormAction::new(&me::CREATE_KEY), fields).submit_label("Create key"),
        );
    }
    if view.is_dialog_open("team") {
        let teams: Vec<(&str, &str)> = me.teams.iter().flatten().map(|team| (team.as_str(), team.as_str())).collect();
        let field = Field::select("Team", "team", &teams).initial(me.team.value().map_or("", String::as_str));
        return Some(Dialog::new(view, "Change billing team", &FormAction::new(&me::CHOOSE_TEAM), html! { (field) }));
    }
    let key = keys.iter().find(|key| view.is_dialog_open(&format!("rotate-{}", key.id)))?;
    Some(dialogs::rotate(view, &FormAction::at(&me::ROTATE_KEY, &key.id), &key.name))
}

fn search_form(value: Option<&str>) -> Markup {
    let hint = "Explain a request by ID or time";
    html! { form.search.explain method="get" action="/console/me" role="search" aria-label="Requests" data-plain {
        (icon(LuSearch))
        input type="search" name="why" value=[value] aria-label=(hint) placeholder=(hint) autocomplete="off" required;
    } }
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
    Page::new("Request details", live).with_actions(search_form(Some(id_or_time))).refresh_every(0)
}
