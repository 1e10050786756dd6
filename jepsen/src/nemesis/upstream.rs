//! Nemeses that make the upstream reject requests, truncate responses, misreport usage or send invalid HTTP.

use super::{Injection, Nemesis, Requirement, never_skip};
use crate::db::PROMPT_TOKENS;
use serde_json::{Value, json};
use std::time::Duration;

/// The maximum number of tokens by which the mock upstream overstates usage. The value is small because the gateway
/// does not accept reported usage above ten times the reserved tokens.
const EXCESS_TOKENS_MAX: u64 = 300;
const FAULT_DURATION: Duration = Duration::from_secs(2);

/// The nemesis that makes the upstream fail intermittently.
pub(super) const FLAPS: Nemesis = Nemesis {
    name: "upstream-flaps",
    description: "the upstream rejects the next requests, truncates their responses, or returns invalid HTTP",
    skip_reason: never_skip,
    needs: Requirement::Nothing,
    inject: |injection, rng| {
        Box::pin(async move {
            let mut replies = vec![
                json!({"act": {"status": {"status": 503, "body": null}}}),
                json!({"act": {"cut_after": {"chunks": 1, "reset": true}}}),
                json!({"act": {"error_after": {"chunks": 1}}}),
                json!({"act": "close"}),
                json!({"act": {"raw": {"bytes": b"\x16\x03 no HTTP\r\n\r\n"}}}),
            ];
            rng.shuffle(&mut replies);
            let times = replies.into_iter().map(|reply| (rng.range(1, 4), reply)).collect();
            inject_responses(injection, times).await
        })
    },
};

/// The nemesis that makes the upstream report incorrect usage.
pub(super) const WRONG_USAGE: Nemesis = Nemesis {
    name: "upstream-lies",
    description: "the next responses report missing, understated, overstated or malformed usage",
    skip_reason: never_skip,
    needs: Requirement::Nothing,
    inject: |injection, rng| {
        Box::pin(async move {
            let few = i64::try_from(rng.range(1, 10))?;
            let much = i64::try_from(rng.range(1, EXCESS_TOKENS_MAX))?;
            let mut lies =
                vec![json!("missing"), json!({"off": -few}), json!({"off": much}), json!({"raw": "quite a lot"})];
            rng.shuffle(&mut lies);
            let reply = |usage| json!({"prompt_tokens": PROMPT_TOKENS, "usage": usage});
            let times = lies.into_iter().map(|usage| (rng.range(1, 10), reply(usage))).collect();
            inject_responses(injection, times).await
        })
    },
};

async fn inject_responses(injection: &Injection<'_>, times: Vec<(u64, Value)>) -> anyhow::Result<()> {
    let upstream = &injection.env.db.upstream;
    let before = upstream.arrival_count().await?;
    upstream.inject_responses(&times).await?;
    tokio::time::sleep(FAULT_DURATION).await;
    upstream.reset_script().await?;
    let arrived = upstream.arrival_count().await? - before;
    anyhow::ensure!(arrived > 0, "no request reached the upstream");
    injection.record_effect(&[], format!("{arrived} requests arrived during or after the fault"));
    Ok(())
}
