//! How a batch stands, in words for people.

use crate::output::{cell, plain};
use jiff::Timestamp;
use serde_json::Value;
use store::identity::Amount;

pub(super) fn has_ended(batch: &Value) -> bool {
    matches!(batch["status"].as_str(), Some("completed" | "failed" | "expired" | "cancelled"))
}

pub(super) fn state(batch: &Value) -> String {
    if batch["tokligence"]["paused"].is_string() {
        "paused".to_owned()
    } else {
        cell(&batch["status"]).replace('_', " ")
    }
}

/// Why it is paused, or has failed.
pub(super) fn why(batch: &Value) -> Option<String> {
    batch["tokligence"]["paused"].as_str().or(batch["errors"]["data"][0]["message"].as_str()).map(plain)
}

/// Its lines: all, those with an answer, those with an error.
pub(super) fn counts(batch: &Value) -> [u64; 3] {
    ["total", "completed", "failed"].map(|of| batch["request_counts"][of].as_u64().unwrap_or(0))
}

pub(super) fn lines(batch: &Value) -> String {
    match counts(batch) {
        [total, answered, 0] => format!("{answered} of {total}"),
        [total, answered, failed] => format!("{answered} of {total}, {failed} failed"),
    }
}

/// To a hundredth of a cent, where it is as much.
pub(super) fn money(nano_usd: i64) -> String {
    const STEP: i64 = 100_000;
    Amount(if nano_usd < STEP { nano_usd } else { nano_usd.saturating_add(STEP / 2) / STEP * STEP }).to_string()
}

pub(super) fn cost(batch: &Value) -> String {
    let own = &batch["tokligence"];
    let so_far = money(own["cost_nano_usd"].as_i64().unwrap_or(0));
    match own["estimate_nano_usd"].as_i64().filter(|all| *all > 0 && batch["status"] != "completed") {
        Some(all) => format!("{so_far} of about {}", money(all)),
        None => so_far,
    }
}

pub(super) fn end(batch: &Value) -> String {
    end_at(batch, (base::clock::wall_us() / 1_000_000).cast_signed())
}

fn end_at(batch: &Value, now_s: i64) -> String {
    let until = |at: &Value| {
        let at = at.as_i64().or_else(|| Some(at.as_str()?.parse::<Timestamp>().ok()?.as_second()))?;
        Some(span(at - now_s))
    };
    let forecast = &batch["tokligence"]["forecast"];
    let window = until(&batch["expires_at"]).unwrap_or_default();
    match ["earliest", "likely", "latest"].map(|at| until(&forecast[at])) {
        _ if batch["status"] != "in_progress" => "-".to_owned(),
        [_, Some(likely), _] if forecast["is_in_time"] == false => {
            format!("needs about {likely}; the rest expires in {window}")
        }
        [Some(earliest), Some(likely), Some(latest)] => format!("in about {likely} ({earliest} to {latest})"),
        _ => format!("within {window}"),
    }
}

fn span(seconds: i64) -> String {
    match seconds.max(0) {
        seconds @ ..120 => format!("{seconds} s"),
        seconds @ ..7_200 => format!("{} min", (seconds + 30) / 60),
        seconds @ ..172_800 => format!("{} h", (seconds + 1_800) / 3_600),
        seconds => format!("{} days", (seconds + 43_200) / 86_400),
    }
}

/// What a provider's batch service does for it.
pub(super) fn service(batch: &Value) -> Option<String> {
    let service = &batch["tokligence"]["provider_service"];
    let begin = format!("the batch service of {}", plain(service["target"].as_str()?));
    Some(match service["ended"].as_str() {
        None if has_ended(batch) => format!("{begin} has answered {} at its lower price", service["answered"]),
        None => format!("{begin} answers it at its lower price, which may take hours"),
        Some(why) => format!("{begin} has answered {}; {}", service["answered"], plain(why)),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn the_end_is_told_with_its_range_or_with_the_window_that_is_too_short() {
        let forecast = json!({ "earliest": "1970-01-01T00:01:30Z", "likely": "1970-01-01T00:10:00Z",
            "latest": "1970-01-01T03:00:00Z", "is_in_time": true });
        let mut batch = json!({ "status": "in_progress", "expires_at": 300, "tokligence": { "forecast": forecast } });
        assert_eq!(end_at(&batch, 0), "in about 10 min (90 s to 3 h)");
        batch["tokligence"]["forecast"]["is_in_time"] = false.into();
        assert_eq!(end_at(&batch, 0), "needs about 10 min; the rest expires in 5 min");
        batch["tokligence"] = json!({ "cost_nano_usd": 12_345_678, "estimate_nano_usd": 4_201_000_000_u64 });
        assert_eq!((end_at(&batch, 0), cost(&batch)), ("within 5 min".to_owned(), "$0.0123 of about $4.20".to_owned()));
    }
}
