//! Builds the confirmation prompt for a change that could reject live traffic. The prompt shows how many requests of
//! the last hour are affected, and from which keys.

use crate::admin::Admin;
use crate::formatting::{list_or_dash, money, or_dash, plural, text};
use crate::tenant::TenantKind;
use admin_api::access::users;
use admin_api::limits::pools::{self, ModelLimitsQuery};
use admin_api::spend::corrections::MonthCorrection;
use admin_api::spend::prices::SetPriceResult;
use admin_api::spend::usage_summary::{self, UsageFilter, UsageGroup, UsageSummaryQuery};
use admin_api::{Limits, Period};
use base::clock::wall_us;
use http::Method;
use percent_encoding::percent_decode_str;
use serde_json::{Map, Value, json};
use store::format::rfc3339;

const HOUR_US: u64 = 3_600_000_000;
/// The maximum number of API keys that a confirmation prompt lists. The prompt shows the keys with the most requests in
/// the last hour.
const LISTED_MAX: usize = 20;

/// Fetches the usage totals for roughly the last hour, grouped by the field named in `by`, e.g. `key` or `model`.
/// Returns `None` if usage data is unavailable.
async fn recent_totals(admin: &Admin, by: &str, filter: UsageFilter) -> Option<Vec<UsageGroup>> {
    // Round down to a quarter of an hour, for which totals are precomputed.
    let from = (wall_us() - HOUR_US) / (HOUR_US / 4) * (HOUR_US / 4);
    let period = Period { from: Some(rfc3339(from)), ..Period::default() };
    let query = UsageSummaryQuery { period, by: Some(by.to_owned()), format: None, filter };
    Some(admin.fetch_optional(usage_summary::GET.with_query(&query)).await?.sums)
}

/// Returns the number of requests in the last hour for one API key, user, team or model, or `None` if usage data is
/// unavailable. `by` is the entity type, e.g. `team`, and `id` is its ID or name.
pub(crate) async fn recent_requests(admin: &Admin, by: &str, id: &str) -> Option<u64> {
    let groups = recent_totals(admin, by, UsageFilter::default()).await?;
    let is_match = |group: &&UsageGroup| group.of.iter().chain(group.name.value()).any(|name| name == id);
    Some(groups.iter().find(is_match).map_or(0, |group| group.totals.calls))
}

/// Returns the warning that the user must confirm before the console sends this admin API request, or `None` if the
/// request needs no confirmation.
pub(crate) async fn prompt_for(
    admin: &Admin,
    method: &Method,
    path: &str,
    body: &Map<String, Value>,
) -> Option<String> {
    let (list, item) = path.strip_prefix('/')?.split_once('/')?;
    let decode = |segment: &str| percent_decode_str(segment).decode_utf8_lossy().into_owned();
    let is_delete = *method == Method::DELETE;
    if list == "me" && is_delete {
        return Some("All requests with this key will be rejected. This cannot be undone.".to_owned());
    }
    if let ("users", Some(id)) = (list, item.strip_suffix("/forget")) {
        return Some(format!(
            "This permanently deletes the user and erases their personal data.{} Usage totals are kept. Copies can \
             remain in caches, journals, logs and backups. To list them, run `gateway user forget` with the user's \
             ID.{}",
            describe_other_accounts(admin, &decode(id)).await,
            describe_affected_keys(admin, &decode(id)).await
        ));
    }
    if let ("quotas", Some((kind, id)), Some(models)) = (list, item.split_once(':'), body.get("models")) {
        let calls = recent_requests(admin, kind, id)
            .await
            .filter(|calls| *calls > 0 && is_lowered(&Limits::default(), body))?;
        return Some(format!(
            "This {kind} made {} in the last hour. With this limit, some requests to {} may be rejected.",
            plural(calls, "request"),
            text(models)
        ));
    }
    if path == "/usage/closed" {
        return Some(
            "This permanently closes the month and all earlier months. Later corrections will be recorded in the open month."
                .to_owned(),
        );
    }
    if list == "prices" && body.contains_key("from") {
        return price_prompt(admin, path, body).await;
    }
    if list == "pools" && *method == Method::PUT {
        return model_limit_prompt(admin, &decode(item), body).await;
    }
    if let Some(kind) = TenantKind::parse_plural(list) {
        if item.contains('/') {
            return None;
        }
        return tenant_prompt(admin, kind, &decode(item), is_delete, body).await;
    }
    if list == "models" && is_delete {
        let name = decode(item);
        let calls = recent_requests(admin, "model", &name).await;
        let calls = calls.map_or_else(|| "an unknown number of requests".to_owned(), |calls| plural(calls, "request"));
        return Some(format!(
            "{name} received {calls} in the last hour. If you delete it, its requests will be rejected."
        ));
    }
    (list == "cluster" && path.ends_with("/drain") && !is_delete)
        .then(|| "The node will report that it is not ready, so load balancers will stop sending it requests until you undrain it.".to_owned())
}

/// Returns a sentence that lists the accounts that are erased with the user `id`. It is empty if there are none.
async fn describe_other_accounts(admin: &Admin, id: &str) -> String {
    let Ok(found) = admin.fetch(users::LIST_ACCOUNTS.request().at(id)).await else {
        return " It also erases any end users and deleted users with the same email address.".to_owned();
    };
    let others: Vec<String> = found.accounts.iter().skip(1).map(users::AccountSummary::describe).collect();
    if others.is_empty() {
        return String::new();
    }
    format!(" It also erases these accounts, which have the same email address: {}.", others.join(", "))
}

/// Returns the confirmation prompt for deleting or suspending an API key, user or team, or for lowering one of its
/// limits. Returns `None` if the change needs no confirmation.
async fn tenant_prompt(
    admin: &Admin,
    kind: TenantKind,
    name: &str,
    is_delete: bool,
    body: &Map<String, Value>,
) -> Option<String> {
    let tenant = kind.fetch(admin, name).await.ok()?;
    let is_suspended = body.get("suspended").is_some_and(|suspended| *suspended == true);
    if !is_delete && !is_suspended && !is_lowered(tenant.limits(), body) {
        return None;
    }
    let id = tenant.id();
    let name = tenant.name();
    let then = if is_delete {
        "All of its requests will be rejected. This cannot be undone."
    } else if is_suspended {
        "All of its requests will be rejected until you resume it."
    } else {
        "With this limit, some requests may be rejected."
    };
    let affected_keys =
        if is_delete && kind == TenantKind::User { describe_affected_keys(admin, id).await } else { String::new() };
    let then = format!("{then}{affected_keys}");
    let calls = recent_requests(admin, kind.name(), id).await;
    let top_keys = describe_top_keys(admin, kind, id).await;
    match calls {
        Some(0) if !is_delete && !is_suspended => None,
        Some(calls) => Some(format!("{name} made {} in the last hour{top_keys}. {then}", plural(calls, "request"))),
        None => Some(format!("Recent usage for {name} is unavailable right now. {then}")),
    }
}

/// Returns the confirmation prompt for a request `body` that adds or lowers a limit of `model`. Returns `None` if no
/// limit becomes stricter, or if the model received no requests in the last hour or its usage cannot be read.
async fn model_limit_prompt(admin: &Admin, model: &str, body: &Map<String, Value>) -> Option<String> {
    let current = admin.fetch(pools::GET.with_query(&ModelLimitsQuery { stale: true }).at(model)).await;
    // The form identifies limits by their field names.
    let limits = json!(current.unwrap_or_default().limits);
    let is_lower = |(name, new): (&String, &Value)| {
        new.as_u64().is_some_and(|new| new > 0 && limits[name].as_u64().is_none_or(|old| old == 0 || new < old))
    };
    if !body.iter().any(is_lower) {
        return None;
    }
    let sums = recent_totals(admin, "key", UsageFilter { model: Some(model.to_owned()), ..Default::default() }).await?;
    let calls: u64 = sums.iter().map(|sum| sum.totals.calls).sum();
    let then = "With this limit, some requests may be queued or rejected.";
    (calls > 0).then(|| {
        format!("This model received {} in the last hour{}. {then}", plural(calls, "request"), format_busiest(sums))
    })
}

/// Returns the confirmation prompt for setting a backdated price. The prompt shows how past costs would change and
/// which budgets would be exhausted. Returns `None` if no confirmation is needed.
async fn price_prompt(admin: &Admin, path: &str, body: &Map<String, Value>) -> Option<String> {
    let mut body = Value::from(body.clone());
    body["dry_run"] = true.into();
    let preview = match admin.forward_form::<SetPriceResult>(Method::PUT, path, Some(&body)).await {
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

/// Returns a message that lists the API keys that will stop working when the user `id` is deleted, and the team keys
/// that will keep working. The message is empty if the keys cannot be fetched.
async fn describe_affected_keys(admin: &Admin, id: &str) -> String {
    let Ok(keys) = admin.fetch(users::LIST_KEYS.request().at(id)).await else { return String::new() };
    let [revoked, kept] =
        [keys.stop, keys.stay].map(|keys| list_or_dash(&keys.into_iter().map(|key| key.name).collect::<Vec<_>>()));
    format!(" Keys that will stop working: {revoked}. Team keys that will keep working: {kept}.")
}

/// Returns whether the request `body` makes any limit stricter, either by lowering its current value in `limits` or by
/// setting a limit that was unset.
fn is_lowered(limits: &Limits, body: &Map<String, Value>) -> bool {
    Limits::NAMES.iter().any(|name| {
        let current = limits.get(name).filter(|limit| *limit > 0).unwrap_or(u64::MAX);
        body.get(*name).and_then(Value::as_u64).is_some_and(|limit| limit > 0 && limit < current)
    })
}

/// Lists the API keys of a user or team that made the most requests in the last hour, as a suffix for a confirmation
/// prompt. Returns an empty string if `kind` is a key.
async fn describe_top_keys(admin: &Admin, kind: TenantKind, id: &str) -> String {
    let filter = match kind {
        TenantKind::Key => return String::new(),
        TenantKind::User => UsageFilter { user: Some(id.to_owned()), ..Default::default() },
        TenantKind::Team => UsageFilter { team: Some(id.to_owned()), ..Default::default() },
    };
    format_busiest(recent_totals(admin, "key", filter).await.unwrap_or_default())
}

fn format_busiest(mut keys: Vec<UsageGroup>) -> String {
    keys.sort_by_key(|key| std::cmp::Reverse(key.totals.calls));
    let named: Vec<String> = keys
        .iter()
        .take(LISTED_MAX)
        .map(|key| format!("{} from {}", key.totals.calls, or_dash(key.name.value())))
        .collect();
    if named.is_empty() { String::new() } else { format!(": {}", named.join(", ")) }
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
