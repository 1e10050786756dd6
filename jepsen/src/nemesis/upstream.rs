//! Nemeses that make the upstream reject requests, truncate responses, misreport usage or send invalid HTTP.

use super::{Injection, Nemesis, Requirement, never_skip};
use crate::db::PROMPT_TOKENS;
use serde_json::{Value, json};
use std::time::Duration;

/// The largest amount by which usage is overstated. The gateway does not accept more than ten times the reservation.
const EXCESS_TOKENS_MAX: u64 = 300;
const FAULT_DURATION: Duration = Duration::from_secs(2);

/// The nemesis that makes the upstream fail intermittently.
pub(super) const FLAPS: Nemesis = Nemesis {
    name: "upstream-flaps",
    about: "the next requests are refused, cut off in the middle, or answered by what is no HTTP",
    cannot: never_skip,
    needs: Requirement::Nothing,
    strike: |case, chance| {
        Box::pin(async move {
            let mut replies = vec![
                json!({"act": {"status": {"status": 503, "body": null}}}),
                json!({"act": {"cut_after": {"chunks": 1, "reset": true}}}),
                json!({"act": {"error_after": {"chunks": 1}}}),
                json!({"act": "close"}),
                json!({"act": {"raw": {"bytes": b"\x16\x03 no HTTP\r\n\r\n"}}}),
            ];
            chance.shuffle(&mut replies);
            let times = replies.into_iter().map(|reply| (chance.range(1, 4), reply)).collect();
            inject_responses(case, times).await
        })
    },
};

/// The nemesis that makes the upstream report incorrect usage.
pub(super) const WRONG_USAGE: Nemesis = Nemesis {
    name: "upstream-lies",
    about: "the next answers say nothing of their usage, too little, too much, or what is no usage",
    cannot: never_skip,
    needs: Requirement::Nothing,
    strike: |case, chance| {
        Box::pin(async move {
            let few = i64::try_from(chance.range(1, 10))?;
            let much = i64::try_from(chance.range(1, EXCESS_TOKENS_MAX))?;
            let mut lies =
                vec![json!("missing"), json!({"off": -few}), json!({"off": much}), json!({"raw": "quite a lot"})];
            chance.shuffle(&mut lies);
            let reply = |usage| json!({"prompt_tokens": PROMPT_TOKENS, "usage": usage});
            let times = lies.into_iter().map(|usage| (chance.range(1, 10), reply(usage))).collect();
            inject_responses(case, times).await
        })
    },
};

async fn inject_responses(case: &Injection<'_>, times: Vec<(u64, Value)>) -> anyhow::Result<()> {
    let upstream = &case.scene.db.upstream;
    let before = upstream.arrival_count().await?;
    upstream.inject_responses(&times).await?;
    tokio::time::sleep(FAULT_DURATION).await;
    upstream.reset_script().await?;
    let came = upstream.arrival_count().await? - before;
    anyhow::ensure!(came > 0, "nobody asked");
    case.record_effect(&[], format!("{came} requests met it or what came after"));
    Ok(())
}
