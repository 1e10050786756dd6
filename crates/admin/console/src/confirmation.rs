//! What is asked before a change that would refuse running traffic: how many calls of the last hour used it, and whose.

use crate::admin::{Admin, part};
use crate::frame::entries;
use crate::written::{count, money, text};
use base::clock::wall_us;
use http::Method;
use serde_json::{Map, Value};
use store::identity::LIMITS;
use store::written::moment;

/// Kinds of scopes, where their routes are, and how usage is summed by them.
pub(crate) const LISTS: [(&str, &str, &str); 3] =
    [("key", "keys", "key"), ("user", "users", "user"), ("team", "teams", "team")];
const HOUR_US: u64 = 3_600_000_000;
/// Keys of a team or a person that are named.
const NAMED: usize = 20;

/// The calls of the last hour by what they are summed by.
async fn sums(admin: &Admin, by: &str) -> Value {
    // Whole quarters of an hour are there as sums already.
    let from = (wall_us() - HOUR_US) / (HOUR_US / 4) * (HOUR_US / 4);
    admin.get(&format!("/usage/summary?by={by}&from={}", part(&moment(from)))).await
}

fn calls_of(sums: &Value, id: &str) -> Option<u64> {
    let found = entries(sums, "sums").find(|sum| sum["of"] == id || sum["name"] == id);
    (!sums.is_null()).then(|| found.and_then(|sum| sum["calls"].as_u64()).unwrap_or(0))
}

/// How many calls of the last hour were made by a key, a person or a team, or to a model; none where that is unknown.
pub(crate) async fn used_lately(admin: &Admin, by: &str, id: &str) -> Option<u64> {
    calls_of(&sums(admin, by).await, id)
}

/// What is to be asked before a call, if anything is.
pub(crate) async fn before(admin: &Admin, method: &Method, path: &str, body: &Map<String, Value>) -> Option<String> {
    let (list, which) = path.strip_prefix('/')?.split_once('/')?;
    let is_end = *method == Method::DELETE;
    if list == "me" && is_end {
        return Some("All requests with this key will be refused, for ever.".to_owned());
    }
    if let ("users", Some(id)) = (list, which.strip_suffix("/forget")) {
        return Some(format!(
            "The person is removed, and nobody can say afterwards who it was. Sums stay.{}",
            keys(admin, id).await
        ));
    }
    if let ("quotas", Some((kind, id)), Some(models)) = (list, which.split_once(':'), body.get("models")) {
        let calls = used_lately(admin, kind, id).await.filter(|calls| *calls > 0 && is_lowered(&Value::Null, body))?;
        return Some(format!(
            "It made {} calls in the last hour. With this limit some to {} may be refused.",
            count(calls),
            text(models)
        ));
    }
    if path == "/usage/closed" {
        return Some(
            "This month and all before it never change again: what corrects them will be a line in the open month."
                .to_owned(),
        );
    }
    if list == "prices" && body.contains_key("from") {
        return before_price(admin, path, body).await;
    }
    if list == "pools" && *method == Method::PUT {
        return before_pool(admin, which, body).await;
    }
    if let Some((kind, ..)) = LISTS.iter().find(|(_, known, _)| *known == list) {
        if which.contains('/') {
            return None;
        }
        let one = admin.see(path).await.ok()?;
        let is_suspended = body.get("suspended").is_some_and(|suspended| *suspended == true);
        if !is_end && !is_suspended && !is_lowered(&one, body) {
            return None;
        }
        let (id, name) = (text(&one["id"]), text(&one["name"]));
        let then = if is_end {
            "All its requests will be refused, for ever."
        } else if is_suspended {
            "All its requests will be refused, until it is let in again."
        } else {
            "With this limit some would be refused."
        };
        let then = if is_end && *kind == "user" { then.to_owned() + &keys(admin, &id).await } else { then.to_owned() };
        let calls = used_lately(admin, kind, &id).await;
        let whose = if *kind == "key" { String::new() } else { whose(admin, kind, &id).await };
        return match calls {
            Some(0) if !is_end && !is_suspended => None,
            Some(calls) => Some(format!("{name} made {} calls in the last hour{whose}. {then}", count(calls))),
            None => Some(format!("How much {name} was used in the last hour is unknown for now. {then}")),
        };
    }
    if list == "models" && is_end {
        let name = percent_encoding::percent_decode_str(which).decode_utf8_lossy().into_owned();
        let calls = used_lately(admin, "model", &name).await;
        let calls = calls.map_or_else(|| "an unknown number of".to_owned(), count);
        return Some(format!("{calls} calls of the last hour went to {name}. Without it they are refused."));
    }
    (list == "cluster" && path.ends_with("/drain") && !is_end)
        .then(|| "The node takes no new requests to keep until it is told to take part again.".to_owned())
}

/// What is asked before a model gets a limit, or a lower one.
async fn before_pool(admin: &Admin, which: &str, body: &Map<String, Value>) -> Option<String> {
    let now = admin.see(&format!("/pools/{which}?stale=true")).await.unwrap_or_default();
    let is_lower = |(name, new): (&String, &Value)| {
        new.as_u64().is_some_and(|new| new > 0 && now["limits"][name].as_u64().is_none_or(|old| old == 0 || new < old))
    };
    if !body.iter().any(is_lower) {
        return None;
    }
    let sums = sums(admin, &format!("key&model={which}")).await;
    let calls: u64 = entries(&sums, "sums").filter_map(|sum| sum["calls"].as_u64()).sum();
    let then = "With this limit some may wait, or be refused.";
    (calls > 0).then(|| format!("{} calls of the last hour went to this model{}. {then}", count(calls), busiest(&sums)))
}

/// What a price from a past day would change, and whose budget it would end.
async fn before_price(admin: &Admin, path: &str, body: &Map<String, Value>) -> Option<String> {
    let mut body = Value::from(body.clone());
    body["dry_run"] = true.into();
    let preview = match admin.call(Method::PUT, path, Some(&body)).await {
        Ok(mut answer) => answer["preview"].take(),
        Err(refused) => {
            return refused
                .status
                .is_server_error()
                .then(|| "What this price would change is unknown for now.".to_owned());
        }
    };
    let [calls, before, after] = ["calls", "before_nano_usd", "after_nano_usd"]
        .map(|name| entries(&preview, "months").filter_map(|month| month[name].as_u64()).sum());
    let ended: Vec<String> = entries(&preview, "ended_budgets").map(|budget| text(&budget["name"])).collect();
    let ended = if ended.is_empty() { "no budget".to_owned() } else { format!("the budget of {}", ended.join(", ")) };
    (calls > 0).then(|| {
        format!(
            "{} past calls would cost {} instead of {}. That ends {ended}.",
            count(calls),
            money(after),
            money(before)
        )
    })
}

/// Which keys stop with a person, and which stay.
async fn keys(admin: &Admin, id: &str) -> String {
    let Ok(keys) = admin.see(&format!("/users/{id}/keys")).await else { return String::new() };
    let [stop, stay] =
        ["stop", "stay"].map(|list| text(&entries(&keys, list).map(|key| key["name"].clone()).collect()));
    format!(" Keys that stop: {stop}. Keys of the team that stay: {stay}.")
}

/// Whether a change sets a limit where there was none, or a lower one.
fn is_lowered(one: &Value, body: &Map<String, Value>) -> bool {
    LIMITS.iter().any(|row| {
        let now = one[row.name].as_u64().filter(|limit| *limit > 0).unwrap_or(u64::MAX);
        body.get(row.name).and_then(Value::as_u64).is_some_and(|limit| limit > 0 && limit < now)
    })
}

/// The busiest keys of a person or a team.
async fn whose(admin: &Admin, kind: &str, id: &str) -> String {
    busiest(&sums(admin, &format!("key&{kind}={id}")).await)
}

fn busiest(sums: &Value) -> String {
    let mut keys: Vec<&Value> = entries(sums, "sums").collect();
    keys.sort_by_key(|sum| std::cmp::Reverse(sum["calls"].as_u64()));
    let named: Vec<String> =
        keys.iter().take(NAMED).map(|sum| format!("{} of {}", text(&sum["calls"]), text(&sum["name"]))).collect();
    if named.is_empty() { String::new() } else { format!(": {}", named.join(", ")) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_limit_is_lowered_where_there_was_none_or_more() {
        let one = json!({ "rpm": 0, "tokens_per_day": 100 });
        let is = |body: Value| is_lowered(&one, body.as_object().unwrap());
        assert!(is(json!({ "rpm": 5 })) && is(json!({ "tokens_per_day": 99 })));
        assert!(!is(json!({ "rpm": 0 })) && !is(json!({ "tokens_per_day": 100 })) && !is(json!({ "name": "a" })));
    }
}
