//! Decides which changes need a confirmation, and renders it. A confirmation names its action and object, and shows
//! the recent traffic that the change affects.

use crate::admin::Admin;
use crate::form::Fields;
use crate::form_action::FormCall;
use crate::formatting::{count, money, or_dash, plural, text};
use crate::{layout, preview, tenant};
use admin_api::access::{invitations, me, profiles, teams, users};
use admin_api::cluster::members;
use admin_api::limits::pools::{self, ModelLimitsQuery};
use admin_api::limits::{quotas, schedules};
use admin_api::models::definitions;
use admin_api::spend::corrections::MonthCorrection;
use admin_api::spend::prices::SetPriceResult;
use admin_api::spend::usage_summary::{self, UsageFilter, UsageSummaryQuery};
use admin_api::spend::{corrections, prices};
use admin_api::{Limits, Period};
use axum::response::Html;
use base::clock::{HOUR_US, wall_us};
use ledger::model::TenantKind;
use maud::{Markup, html};
use serde_json::{Map, Value, json};
use store::format::rfc3339;

/// The maximum number of API keys that a confirmation lists.
const LISTED_MAX: usize = 10;
const MAY_REJECT: &str = "With this limit, some requests may be rejected.";

type Body = Map<String, Value>;

#[derive(Debug)]
pub(crate) struct Confirmation {
    title: String,
    /// The label of the button that confirms.
    action: String,
    is_destructive: bool,
    details: Markup,
}

impl Confirmation {
    /// For example, the `action` "Revoke key" and the `object` "support-bot" give the title "Revoke key support-bot?".
    fn new(action: &str, object: &str, details: Markup) -> Self {
        Self { title: format!("{action} {object}?"), action: action.to_owned(), is_destructive: false, details }
    }

    fn destructive(self) -> Self {
        Self { is_destructive: true, ..self }
    }

    fn for_limits(object: &str, details: Markup) -> Self {
        Self { action: "Save limits".to_owned(), ..Self::new("Change the limits of", object, details) }
    }

    /// Renders the page on which the user confirms or cancels. Confirming submits the original `fields` again.
    pub(crate) fn page(&self, fields: &Fields, back: &str) -> Html<String> {
        let body = html! { form.door.confirmation method="post" action="/console/call" {
            h1 { (self.title) }
            (self.details)
            @for (name, value) in fields { input type="hidden" name=(name) value=(value); }
            input type="hidden" name="_sure" value="yes";
            output role="alert" {}
            div.actions {
                a.button href=(back) data-close { "Cancel" }
                button.primary.destructive[self.is_destructive] { (self.action) }
            }
        } };
        layout::bare_page(&self.title, &body)
    }
}

/// Returns what the user must confirm before the console sends this admin API request, if anything.
pub(crate) async fn for_request(admin: &Admin, call: &FormCall, body: &Body) -> Option<Confirmation> {
    let sentence = |text: &str| html! { p { (text) } };
    if let Some(id) = call.parameter(&me::REVOKE_KEY) {
        return Some(for_own_key(admin, &id).await);
    }
    if let Some(id) = call.parameter(&users::FORGET) {
        return Some(for_erasure(admin, &id).await);
    }
    if let Some(id) = call.parameter(&invitations::CANCEL) {
        let user = admin.fetch(users::GET.request().at(&id)).await.map_or(id, |user| user.name);
        let details =
            sentence("The link will stop working. A user who has no keys and has never signed in will be deleted.");
        return Some(Confirmation::new("Cancel invitation", &format!("of {user}"), details).destructive());
    }
    if let Some(confirmation) = for_move(admin, call, body).await {
        return Some(confirmation);
    }
    if call.is(&corrections::CLOSE_MONTH) {
        let details = sentence(
            "This permanently closes the month and all earlier months. Later corrections will be recorded in the \
             open month.",
        );
        return Some(Confirmation::new("Close month", &text(body.get("month")?), details).destructive());
    }
    if let Some(model) = call.parameter(&prices::SET).filter(|_| body.contains_key("from")) {
        let details = sentence(&describe_price(admin, call, body).await?);
        return Some(Confirmation::new("Change past prices", &format!("of {model}"), details));
    }
    if let Some(model) = call.parameter(&definitions::DELETE) {
        let traffic = RecentTraffic::fetch(admin, model_filter(&model)).await;
        let details = html! { p { "All requests for this model will be rejected." } (traffic.render(true)) };
        return Some(Confirmation::new("Delete model", &model, details).destructive());
    }
    if let Some(node) = call.parameter(&members::DRAIN) {
        let details = sentence(
            "The node will report that it is not ready, so load balancers will stop sending it requests until you \
             undrain it.",
        );
        return Some(Confirmation::new("Drain node", &node, details));
    }
    for_limit_change(admin, call, body).await
}

/// Returns the confirmation for a user's move to another department, if the move stops any keys.
async fn for_move(admin: &Admin, call: &FormCall, body: &Body) -> Option<Confirmation> {
    let team = body.get("team")?.as_str();
    let user = admin.fetch(users::GET.request().at(call.parameter(&users::UPDATE)?)).await.ok()?;
    let keys = Some(user.effective?.team_bound_keys).filter(|keys| !keys.is_empty())?;
    let department = async |mut next: Option<String>| {
        let mut top = None;
        // A lead cannot read the teams above their own.
        while let Some(name) = next
            && let Ok(team) = admin.fetch(teams::GET.request().at(name)).await
        {
            next = team.parent_id;
            top = Some(team.id);
        }
        top
    };
    if department(user.team_id).await == department(team.map(str::to_owned)).await {
        return None;
    }
    let details = html! {
        p { "These keys and sessions will stop, because a lead of the former team can know their secrets:" }
        ul { @for key in &keys { li { (key) } } }
        p { "The user can create new keys after signing in again. Without SSO, create a sign-in link after the move." }
    };
    Some(Confirmation::new("Move user", &user.name, details).destructive())
}

/// Returns the confirmation for a request that can change limits, with a preview of its effect if there is one.
async fn for_limit_change(admin: &Admin, call: &FormCall, body: &Body) -> Option<Confirmation> {
    let preview = preview::for_change(admin, call, body).await;
    for kind in TenantKind::ALL {
        if let Some(name) = tenant::update_target(kind, call).or_else(|| tenant::delete_target(kind, call)) {
            return for_tenant(admin, kind, &name, call.method == "delete", body, preview).await;
        }
    }
    if let Some(scope) = call.parameter(&quotas::SET) {
        return for_quotas(admin, &scope, body, preview).await;
    }
    if let Some(model) = call.parameter(&pools::UPDATE).or_else(|| call.parameter(&pools::DELETE)) {
        let details = match preview {
            None if call.is(&pools::UPDATE) => describe_model_limits(admin, &model, body).await,
            preview => preview,
        };
        return Some(Confirmation::for_limits(&format!("model {model}"), details?));
    }
    if let Some(profile) = call.parameter(&profiles::SET) {
        return Some(Confirmation::for_limits(&format!("profile {profile}"), preview?));
    }
    if let Some(schedule) = call.parameter(&schedules::DELETE) {
        let details = html! {
            p { "The limits that it changes return to their normal values." }
            (preview.unwrap_or_default())
        };
        return Some(Confirmation::new("Delete schedule", &schedule, details).destructive());
    }
    Some(Confirmation::new("Save schedule", &call.parameter(&schedules::SET)?, preview?))
}

/// The name and number of requests of each API key in roughly the last hour, busiest first. It contains `None` if usage
/// data is unavailable.
struct RecentTraffic(Option<Vec<(String, u64)>>);

impl RecentTraffic {
    async fn fetch(admin: &Admin, filter: UsageFilter) -> Self {
        // Round down to a quarter of an hour, for which totals are precomputed.
        let from = (wall_us() - HOUR_US) / (HOUR_US / 4) * (HOUR_US / 4);
        let period = Period { from: Some(rfc3339(from)), ..Period::default() };
        let query = UsageSummaryQuery { period, by: Some("key".to_owned()), format: None, filter };
        let summary = admin.fetch_optional(usage_summary::GET.with_query(&query)).await;
        Self(summary.map(|summary| {
            let groups = summary.sums.iter().filter(|group| group.totals.calls > 0);
            let mut keys: Vec<_> =
                groups.map(|group| (or_dash(group.name.value().or(group.key.as_ref())), group.totals.calls)).collect();
            keys.sort_by_key(|(_, requests)| std::cmp::Reverse(*requests));
            keys
        }))
    }

    fn is_idle(&self) -> bool {
        self.0.as_ref().is_some_and(Vec::is_empty)
    }

    fn render(&self, lists_keys: bool) -> Markup {
        let Some(keys) = &self.0 else { return html! { p.trouble { "Recent usage is unavailable right now." } } };
        html! { div.recent-traffic {
            p { strong { (plural(keys.iter().map(|key| key.1).sum(), "request")) } " in the last hour" }
            @if lists_keys && !keys.is_empty() { dl {
                @for (name, requests) in keys.iter().take(LISTED_MAX) { dt { (name) } dd { (count(*requests)) } }
            } }
            @if keys.len() > LISTED_MAX { p.hint { "and " (plural((keys.len() - LISTED_MAX) as u64, "more key")) } }
        } }
    }
}

fn model_filter(model: &str) -> UsageFilter {
    UsageFilter { model: Some(model.to_owned()), ..UsageFilter::default() }
}

fn tenant_filter(kind: TenantKind, id: &str) -> UsageFilter {
    let only = |wanted| (kind == wanted).then(|| id.to_owned());
    let [key, user, team] = [TenantKind::Key, TenantKind::User, TenantKind::Team].map(only);
    UsageFilter { key, user, team, ..UsageFilter::default() }
}

async fn for_own_key(admin: &Admin, id: &str) -> Confirmation {
    let keys = admin.fetch(me::LIST_KEYS.request()).await.unwrap_or_default().keys;
    let name = keys.iter().find(|key| key.id == id).map_or(id, |key| &key.name);
    let details = html! { p { "All requests with this key will be rejected. This cannot be undone." } };
    Confirmation::new("Revoke key", name, details).destructive()
}

/// Returns the name of a key, user or team, or `reference` if it cannot be fetched.
async fn tenant_name(admin: &Admin, kind: TenantKind, reference: &str) -> String {
    tenant::fetch(kind, admin, reference).await.map_or_else(|_| reference.to_owned(), |tenant| tenant.name().to_owned())
}

async fn for_erasure(admin: &Admin, id: &str) -> Confirmation {
    let (name, accounts, keys) = tokio::join!(
        tenant_name(admin, TenantKind::User, id),
        admin.fetch(users::LIST_ACCOUNTS.request().at(id)),
        describe_affected_keys(admin, id)
    );
    let others = accounts.map(|found| found.accounts.iter().skip(1).map(users::AccountSummary::describe).collect());
    let others: Option<Vec<String>> = others.ok();
    let details = html! {
        p { "This permanently deletes the user and erases their personal data. Usage totals are kept." }
        @match others {
            None => p { "It also erases any end users and deleted users with the same email address." },
            Some(others) => @if !others.is_empty() {
                p { "It also erases these accounts, which have the same email address: " (others.join(", ")) "." }
            },
        }
        (keys)
        p.hint {
            "Copies can remain in caches, journals, logs and backups. To list them, run "
            code { "gateway user forget " (id) } "."
        }
    };
    Confirmation::new("Erase user", &name, details).destructive()
}

/// Returns the confirmation for deleting or suspending an API key, user or team, or for changing its limits.
async fn for_tenant(
    admin: &Admin,
    kind: TenantKind,
    reference: &str,
    is_delete: bool,
    body: &Body,
    preview: Option<Markup>,
) -> Option<Confirmation> {
    let noun = kind.name();
    let lists_keys = kind != TenantKind::Key;
    let traffic = RecentTraffic::fetch(admin, tenant_filter(kind, reference));
    if !is_delete && body.get("suspended") != Some(&Value::Bool(true)) {
        let tenant = tenant::fetch(kind, admin, reference).await.ok()?;
        let details = match preview {
            Some(preview) => preview,
            None if !is_lowered(tenant.limits(), body) => return None,
            None => {
                let traffic = Some(traffic.await).filter(|traffic| !traffic.is_idle())?;
                html! { p { (MAY_REJECT) } (traffic.render(lists_keys)) }
            }
        };
        return Some(Confirmation::for_limits(&format!("{noun} {}", tenant.name()), details));
    }
    let (verb, effect) = match kind {
        _ if !is_delete => ("Suspend", "All of its requests will be rejected until you resume it."),
        TenantKind::Key => ("Revoke", "All of its requests will be rejected. This cannot be undone."),
        _ => ("Delete", "Its API keys will be revoked. This cannot be undone."),
    };
    let (name, traffic) = tokio::join!(tenant_name(admin, kind, reference), traffic);
    let details = html! {
        p { (effect) }
        @if is_delete && kind == TenantKind::User { (describe_affected_keys(admin, reference).await) }
        (traffic.render(lists_keys))
    };
    Some(Confirmation::new(&format!("{verb} {noun}"), &name, details).destructive())
}

async fn for_quotas(admin: &Admin, scope: &str, body: &Body, preview: Option<Markup>) -> Option<Confirmation> {
    let (kind, reference) = scope.split_once(':')?;
    let kind = TenantKind::parse(kind)?;
    let details = match preview {
        Some(preview) => preview,
        None => {
            let models = body.get("models").filter(|_| is_lowered(&Limits::default(), body))?;
            let traffic = RecentTraffic::fetch(admin, tenant_filter(kind, reference)).await;
            let traffic = Some(traffic).filter(|traffic| !traffic.is_idle())?;
            html! {
                p { "With this limit, some requests to " (text(models)) " may be rejected." }
                (traffic.render(false))
            }
        }
    };
    Some(Confirmation::for_limits(&format!("{} {}", kind.name(), tenant_name(admin, kind, reference).await), details))
}

/// Describes the traffic of `model` if `body` adds or lowers one of its limits. Returns `None` if no limit becomes
/// stricter, or if the model received no requests in the last hour.
async fn describe_model_limits(admin: &Admin, model: &str, body: &Body) -> Option<Markup> {
    let current = admin.fetch(pools::GET.with_query(&ModelLimitsQuery { stale: true }).at(model)).await;
    // The form identifies limits by their field names.
    let limits = json!(current.unwrap_or_default().limits);
    let is_lower = |(name, new): (&String, &Value)| {
        new.as_u64().is_some_and(|new| new > 0 && limits[name].as_u64().is_none_or(|old| old == 0 || new < old))
    };
    if !body.iter().any(is_lower) {
        return None;
    }
    let traffic = Some(RecentTraffic::fetch(admin, model_filter(model)).await).filter(|traffic| !traffic.is_idle())?;
    Some(html! { p { "With this limit, some requests may be queued or rejected." } (traffic.render(true)) })
}

/// Describes how a backdated price would change past costs, and which budgets it would exhaust. Returns `None` if it
/// affects no requests.
async fn describe_price(admin: &Admin, call: &FormCall, body: &Body) -> Option<String> {
    let mut body = body.clone();
    body.insert("dry_run".to_owned(), true.into());
    let preview = match call.send::<SetPriceResult>(admin, &body).await {
        Ok(result) => result.preview?,
        Err(error) => {
            return error
                .status
                .is_server_error()
                .then(|| "The effect of this price on past requests is unavailable right now.".to_owned());
        }
    };
    let calls = preview.months.iter().map(|month| month.calls).sum();
    let total = |cost: fn(&MonthCorrection) -> i64| {
        preview.months.iter().filter_map(|month| u64::try_from(cost(month)).ok()).sum()
    };
    let before = total(|month| month.before_nano_usd);
    let after = total(|month| month.after_nano_usd);
    let ended: Vec<String> = preview.ended_budgets.iter().map(|budget| or_dash(budget.name.as_ref())).collect();
    let ended = if ended.is_empty() { "no budget".to_owned() } else { format!("the budget of {}", ended.join(", ")) };
    (calls > 0).then(|| {
        format!(
            "{} would cost {} instead of {}. This would exhaust {ended}.",
            plural(calls, "past request"),
            money(after),
            money(before)
        )
    })
}

/// Lists the API keys that will stop working when the user `id` is deleted, and the team keys that will keep working.
async fn describe_affected_keys(admin: &Admin, id: &str) -> Markup {
    let Ok(keys) = admin.fetch(users::LIST_KEYS.request().at(id)).await else { return html! {} };
    let lists = [("Keys that will stop working", keys.stop), ("Team keys that will keep working", keys.stay)];
    html! { @for (title, keys) in lists { @if !keys.is_empty() { p {
        (title) ": " (keys.iter().take(LISTED_MAX).map(|key| key.name.as_str()).collect::<Vec<_>>().join(", "))
        @if keys.len() > LISTED_MAX { " and " (count((keys.len() - LISTED_MAX) as u64)) " more" }
        "."
    } } } }
}

/// Returns whether the request `body` makes any limit stricter, either by lowering its current value in `limits` or by
/// setting a limit that was unset.
fn is_lowered(limits: &Limits, body: &Body) -> bool {
    Limits::NAMES.iter().any(|name| {
        let current = limits.get(name).filter(|limit| *limit > 0).unwrap_or(u64::MAX);
        body.get(*name).and_then(Value::as_u64).is_some_and(|limit| limit > 0 && limit < current)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_limit_counts_as_lowered_if_it_was_unset_or_higher() {
        let limits = Limits { tokens_per_day: 100, ..Limits::default() };
        let is = |body: Value| is_lowered(&limits, body.as_object().unwrap());
        assert!(is(json!({ "rpm": 5 })) && is(json!({ "tokens_per_day": 99 })));
        assert!(!is(json!({ "rpm": 0 })) && !is(json!({ "tokens_per_day": 100 })) && !is(json!({ "name": "a" })));
    }
}
