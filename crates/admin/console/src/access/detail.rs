//! The page of an API key, user or team: its summary, tabs and dialogs.

use super::parts::{can_edit, can_manage, date, dialog_button, owner_link, parent_link, status_badge};
use super::{cache, dialogs, invitations, limit_dialogs, limits, list, settings};
use crate::admin::ConsoleError;
use crate::form_action::FormAction;
use crate::formatting::{money, rate_limits, time};
use crate::layout::{Page, button};
use crate::shell::role_title;
use crate::tenant;
use crate::tenant::Tenant;
use crate::traffic::{Filter, LimitCharts, Traffic};
use crate::ui::{Dialog, RangePreset, Tabs, TimeRange, dialog_link};
use crate::view::View;
use admin_api::access::{invitations as invitation_api, keys};
use admin_api::diagnostics::stats::StatsGrouping;
use base::clock::wall_us;
use icondata_lu::LuSlidersHorizontal;
use ledger::model::TenantKind;
use maud::{Markup, html};

const USAGE: (&str, &str) = ("usage", "Usage");
const LIMITS: (&str, &str) = ("limits", "Limits");
const KEYS: (&str, &str) = ("keys", "API keys");
const SETTINGS: (&str, &str) = ("settings", "Settings");

pub(crate) async fn page(view: &View, kind: TenantKind, name: &str) -> Result<Page, ConsoleError> {
    let tenant = tenant::fetch(kind, &view.admin, name).await?;
    let can_edit = can_edit(view, &tenant).await;
    let tabs: &[(&str, &str)] = match kind {
        TenantKind::Key => &[USAGE, LIMITS, SETTINGS],
        TenantKind::User => &[USAGE, LIMITS, KEYS, SETTINGS],
        TenantKind::Team => &[USAGE, LIMITS, KEYS, ("members", "Members"), ("subteams", "Subteams"), SETTINGS],
    };
    let tabs = Tabs::new(view, tabs);
    let tab = tabs.selected();
    let range = TimeRange::new(view, RangePreset::DAY, wall_us());
    let content = async {
        match tab {
            "usage" => usage(view, &tenant, &range).await,
            "limits" => limits::tab(view, &tenant, can_edit).await,
            "keys" => list::table(view, TenantKind::Key, Some(&tenant)).await,
            "members" => list::table(view, TenantKind::User, Some(&tenant)).await,
            "subteams" => list::table(view, TenantKind::Team, Some(&tenant)).await,
            _ => settings::tab(view, &tenant, can_edit).await,
        }
    };
    let (content, dialog) = tokio::join!(content, Box::pin(dialog(view, &tenant, can_edit)));
    let header = html! {
        (summary(view, &tenant))
        (tabs)
        @if tab == "usage" { div.access-range { (range) } }
    };
    let refresh_s = match tab {
        "usage" => 30,
        "limits" => 10,
        _ => 0,
    };
    Ok(Page::new(tenant.name(), content)
        .with_header(header)
        .with_actions(actions(view, &tenant, can_edit))
        .with_dialog(dialog)
        .refresh_every(refresh_s))
}

fn actions(view: &View, tenant: &Tenant, can_edit: bool) -> Markup {
    let kind = tenant.kind();
    let can_add = !tenant.is_removed() && kind != TenantKind::Key && can_manage(view, TenantKind::Key);
    html! {
        @if view.offers_page("logs") {
            a.button href={ "/console/logs?" (kind.name()) "=" (tenant.id()) } { "View logs" }
        }
        @if can_add && kind == TenantKind::User && !view.is_lead() {
            (button(view, &FormAction::new(&invitation_api::CREATE), &[("users:lines", tenant.id())], "Create sign-in link"))
        }
        @if can_add && view.param("tab") == Some("members") {
            (dialog_button(view, "create-user", "Create user")) (dialog_button(view, "invite", "Invite users"))
        } @else if can_add { (dialog_button(view, "create-key", "Create key")) }
        @if can_edit {
            @if kind == TenantKind::Key { (dialog_button(view, "rotate", "Rotate key")) }
            (dialog_link(view, "limits", LuSlidersHorizontal, "Edit limits"))
        }
    }
}

async fn dialog<'a>(view: &'a View, tenant: &Tenant, can_edit: bool) -> Option<Dialog<'a>> {
    let is_open = |name| view.is_dialog_open(name);
    let kind = tenant.kind();
    if kind == TenantKind::Team && is_open("invite") {
        return Some(invitations::dialog(view, Some(tenant.name())).await);
    }
    if kind != TenantKind::Key && !tenant.is_removed() {
        for (name, created) in [("create-key", TenantKind::Key), ("create-user", TenantKind::User)] {
            if is_open(name) && created != kind {
                return Some(dialogs::create(view, created, Some(tenant)).await);
            }
        }
    }
    Some(match tenant {
        _ if !can_edit => return None,
        Tenant::Key(key) if is_open("rotate") => {
            dialogs::rotate(view, &FormAction::at(&keys::ROTATE, &key.id), &key.name)
        }
        _ if is_open("edit") => dialogs::edit(view, tenant).await,
        _ if is_open("limits") => limit_dialogs::limits(view, tenant).await,
        _ if is_open("increase") => limit_dialogs::increase(view, tenant)?,
        _ if is_open("model-budget") => limit_dialogs::model_budget(view, tenant),
        _ if is_open("schedule") => limit_dialogs::schedule(view, tenant).await?,
        _ if is_open("cache") => cache::dialog(view, tenant).await?,
        _ => return None,
    })
}

fn summary(view: &View, tenant: &Tenant) -> Markup {
    let link = |kind, id: &Option<String>, name: &Option<String>| owner_link(kind, id.as_deref(), name.as_deref());
    let text = |text: &str| html! { (text) };
    let mut facts = match tenant {
        Tenant::Key(key) => vec![
            ("Key", Some(html! { code { (key.prefix) "…" } })),
            ("Team", link(TenantKind::Team, &key.team_id, &key.team)),
            ("User", link(TenantKind::User, &key.user_id, &key.user)),
            ("Last used", Some(text(key.last_used_on.as_deref().unwrap_or("Never")))),
            ("Expires", key.expires_at.as_ref().map(|at| text(&date(view, at)))),
            ("Previous secret works until", key.previous_until.as_deref().map(time)),
        ],
        Tenant::User(user) => vec![
            ("Role", Some(text(role_title(&user.role)))),
            ("Team", link(TenantKind::Team, &user.team_id, &user.team)),
            ("Other teams", (!user.other_teams.is_empty()).then(|| text(&user.other_teams.join(", ")))),
            ("Email", user.email.as_deref().map(text)),
        ],
        Tenant::Team(team) => {
            vec![("Parent team", parent_link(view, team)), ("Created", Some(text(&date(view, tenant.created_at()))))]
        }
    };
    let limits = tenant.limits();
    facts.push(("Monthly budget", (limits.budget_nano_usd > 0).then(|| text(&money(limits.budget_nano_usd)))));
    facts.push(("Rate limits", rate_limits(|name| limits.get(name)).as_deref().map(text)));
    let noun = tenant.kind().name();
    html! {
        ul.access-facts {
            li { (status_badge(tenant)) }
            @for (label, value) in facts { @if let Some(value) = value { li { span { (label) } " " (value) } } }
        }
        @if tenant.is_suspended() && !tenant.is_removed() {
            p.notice { "This " (noun) " is suspended. All of its requests are rejected." }
        }
    }
}

async fn usage(view: &View, tenant: &Tenant, range: &TimeRange<'_>) -> Markup {
    let [key, user, team] = TenantKind::ALL.map(|kind| (kind == tenant.kind()).then(|| tenant.id().to_owned()));
    let by = if key.is_some() { StatsGrouping::Model } else { StatsGrouping::Key };
    let filter = Filter { key, user, team, ..Filter::default() };
    let (traffic, limits) =
        tokio::join!(Traffic::fetch(view, range, &filter, Some(by)), LimitCharts::fetch(view, range, &filter));
    if traffic.stats.is_none() || traffic.is_empty() {
        return html! { (traffic) };
    }
    html! {
        (traffic.tiles())
        div.charts { (traffic.requests_chart()) (traffic.spend_chart()) }
        @if limits.stats.is_some() && !limits.is_empty() { h2 { "Usage against limits" } (limits) }
        h2 { "Performance" }
        div.charts {
            (traffic.latency_chart()) (traffic.ttft_chart()) (traffic.tokens_chart()) (traffic.rejections_chart())
        }
    }
}
