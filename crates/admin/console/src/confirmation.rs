//! Builds the confirmation prompt for a change that could reject live traffic. The prompt shows how many requests of
//! the last hour are affected, and from which keys.

use crate::admin::{Admin, url_segment};
use crate::formatting::{money, plural, text};
use crate::layout::entries;
use base::clock::wall_us;
use http::Method;
use serde_json::{Map, Value};
use store::format::rfc3339;
use store::identity::LIMITS;

/// The scope types, each with its route and its usage grouping.
pub(crate) const LISTS: [(&str, &str, &str); 3] =
    [("key", "keys", "key"), ("user", "users", "user"), ("team", "teams", "team")];
const HOUR_US: u64 = 3_600_000_000;
/// The maximum number of a team's or user's keys that a prompt lists.
const LISTED_MAX: usize = 20;

/// Fetches the usage totals of the last hour, grouped by `by`.
async fn recent_totals(admin: &Admin, by: &str) -> Value {
    // Round down to a quarter of an hour, for which totals are precomputed.
    let from = (wall_us() - HOUR_US) / (HOUR_US / 4) * (HOUR_US / 4);
    admin.get(&format!("/usage/summary?by={by}&from={}", url_segment(&rfc3339(from)))).await
}

fn request_count(sums: &Value, id: &str) -> Option<u64> {
    let found = entries(sums, "sums").find(|sum| sum["of"] == id || sum["name"] == id);
    (!sums.is_null()).then(|| found.and_then(|sum| sum["calls"].as_u64()).unwrap_or(0))
}

/// Returns the number of requests in the last hour for a key, user, team or model, or `None` if it is unavailable.
pub(crate) async fn recent_requests(admin: &Admin, by: &str, id: &str) -> Option<u64> {
    request_count(&recent_totals(admin, by).await, id)
}

/// Returns the confirmation prompt for a call, if it needs one.
pub(crate) async fn prompt_for(
    admin: &Admin,
    method: &Method,
    path: &str,
    body: &Map<String, Value>,
) -> Option<String> {
    let (list, which) = path.strip_prefix('/')?.split_once('/')?;
    let is_end = *method == Method::DELETE;
    if list == "me" && is_end {
        return Some("All requests with this key will be rejected. This cannot be undone.".to_owned());
    }
    if let ("users", Some(id)) = (list, which.strip_suffix("/forget")) {
        return Some(format!(
            "This permanently deletes the user and erases their personal data. Usage totals are kept.{}",
            keys(admin, id).await
        ));
    }
    if let ("quotas", Some((kind, id)), Some(models)) = (list, which.split_once(':'), body.get("models")) {
        let calls =
            recent_requests(admin, kind, id).await.filter(|calls| *calls > 0 && is_lowered(&Value::Null, body))?;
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
        return pool_prompt(admin, which, body).await;
    }
    if let Some((kind, ..)) = LISTS.iter().find(|(_, known, _)| *known == list) {
        if which.contains('/') {
            return None;
        }
        let one = admin.fetch(path).await.ok()?;
        let is_suspended = body.get("suspended").is_some_and(|suspended| *suspended == true);
        if !is_end && !is_suspended && !is_lowered(&one, body) {
            return None;
        }
        let id = text(&one["id"]);
        let name = text(&one["name"]);
        let then = if is_end {
            "All of its requests will be rejected. This cannot be undone."
        } else if is_suspended {
            "All of its requests will be rejected until you resume it."
        } else {
            "With this limit, some requests may be rejected."
        };
        let then = if is_end && *kind == "user" { then.to_owned() + &keys(admin, &id).await } else { then.to_owned() };
        let calls = recent_requests(admin, kind, &id).await;
        let whose = if *kind == "key" { String::new() } else { describe_top_keys(admin, kind, &id).await };
        return match calls {
            Some(0) if !is_end && !is_suspended => None,
            Some(calls) => Some(format!("{name} made {} in the last hour{whose}. {then}", plural(calls, "request"))),
            None => Some(format!("Recent usage for {name} is unavailable right now. {then}")),
        };
    }
    if list == "models" && is_end {
        let name = percent_encoding::percent_decode_str(which).decode_utf8_lossy().into_owned();
        let calls = recent_requests(admin, "model", &name).await;
        let calls = calls.map_or_else(|| "an unknown number of requests".to_owned(), |calls| plural(calls, "request"));
        return Some(format!(
            "{name} received {calls} in the last hour. If you delete it, its requests will be rejected."
        ));
    }
    (list == "cluster" && path.ends_with("/drain") && !is_end)
        .then(|| "The node will report that it is not ready, so load balancers will stop sending it requests until you undrain it.".to_owned())
}

/// Returns the confirmation prompt for adding or lowering a model's limit.
async fn pool_prompt(admin: &Admin, which: &str, body: &Map<String, Value>) -> Option<String> {
    let now = admin.fetch(&format!("/pools/{which}?stale=true")).await.unwrap_or_default();
    let is_lower = |(name, new): (&String, &Value)| {
        new.as_u64().is_some_and(|new| new > 0 && now["limits"][name].as_u64().is_none_or(|old| old == 0 || new < old))
    };
    if !body.iter().any(is_lower) {
        return None;
    }
    let sums = recent_totals(admin, &format!("key&model={which}")).await;
    let calls: u64 = entries(&sums, "sums").filter_map(|sum| sum["calls"].as_u64()).sum();
    let then = "With this limit, some requests may be queued or rejected.";
    (calls > 0).then(|| {
        format!("This model received {} in the last hour{}. {then}", plural(calls, "request"), format_busiest(&sums))
    })
}

/// Returns the confirmation prompt for a backdated price: the change in cost and the budgets that it would exhaust.
async fn price_prompt(admin: &Admin, path: &str, body: &Map<String, Value>) -> Option<String> {
    let mut body = Value::from(body.clone());
    body["dry_run"] = true.into();
    let preview = match admin.call(Method::PUT, path, Some(&body)).await {
        Ok(mut answer) => answer["preview"].take(),
        Err(refused) => {
            return refused
                .status
                .is_server_error()
                .then(|| "The effect of this price on past requests is unavailable right now.".to_owned());
        }
    };
    let [calls, before, after] = ["calls", "before_nano_usd", "after_nano_usd"]
        .map(|name| entries(&preview, "months").filter_map(|month| month[name].as_u64()).sum());
    let ended: Vec<String> = entries(&preview, "ended_budgets").map(|budget| text(&budget["name"])).collect();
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

/// Describes which keys stop working when a user is deleted, and which keep working.
async fn keys(admin: &Admin, id: &str) -> String {
    let Ok(keys) = admin.fetch(&format!("/users/{id}/keys")).await else { return String::new() };
    let [stop, stay] =
        ["stop", "stay"].map(|list| text(&entries(&keys, list).map(|key| key["name"].clone()).collect()));
    format!(" Keys that will stop working: {stop}. Team keys that will keep working: {stay}.")
}

/// Returns whether a change adds a limit or lowers an existing limit.
fn is_lowered(one: &Value, body: &Map<String, Value>) -> bool {
    LIMITS.iter().any(|row| {
        let now = one[row.name].as_u64().filter(|limit| *limit > 0).unwrap_or(u64::MAX);
        body.get(row.name).and_then(Value::as_u64).is_some_and(|limit| limit > 0 && limit < now)
    })
}

/// Describes the busiest keys of a user or team.
async fn describe_top_keys(admin: &Admin, kind: &str, id: &str) -> String {
    format_busiest(&recent_totals(admin, &format!("key&{kind}={id}")).await)
}

fn format_busiest(sums: &Value) -> String {
    let mut keys: Vec<&Value> = entries(sums, "sums").collect();
    keys.sort_by_key(|sum| std::cmp::Reverse(sum["calls"].as_u64()));
    let named: Vec<String> = keys
        .iter()
        .take(LISTED_MAX)
        .map(|sum| format!("{} from {}", text(&sum["calls"]), text(&sum["name"])))
        .collect();
    if named.is_empty() { String::new() } else { format!(": {}", named.join(", ")) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_limit_counts_as_lowered_if_it_was_unset_or_higher() {
        let one = json!({ "rpm": 0, "tokens_per_day": 100 });
        let is = |body: Value| is_lowered(&one, body.as_object().unwrap());
        assert!(is(json!({ "rpm": 5 })) && is(json!({ "tokens_per_day": 99 })));
        assert!(!is(json!({ "rpm": 0 })) && !is(json!({ "tokens_per_day": 100 })) && !is(json!({ "name": "a" })));
    }
}
