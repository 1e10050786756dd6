//! Nemeses that make the upstream reject requests, truncate responses, misreport usage or send invalid HTTP.

use super::{Case, Needs, Nemesis, always};
use crate::db::PROMPT_TOKENS;
use serde_json::{Value, json};
use std::time::Duration;

/// The largest amount by which usage is overstated. The gateway does not accept more than ten times the reservation.
const MUCH: u64 = 300;
const HOLD: Duration = Duration::from_secs(2);

/// The nemesis that makes the upstream fail intermittently.
pub(super) const FLAPS: Nemesis = Nemesis {
    name: "upstream-flaps",
    about: "the next requests are refused, cut off in the middle, or answered by what is no HTTP",
    cannot: always,
    needs: Needs::Nothing,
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
            let times = replies.into_iter().map(|reply| (chance.within(1, 4), reply)).collect();
            answer(case, times).await
        })
    },
};

/// The nemesis that makes the upstream report incorrect usage.
pub(super) const LIES: Nemesis = Nemesis {
    name: "upstream-lies",
    about: "the next answers say nothing of their usage, too little, too much, or what is no usage",
    cannot: always,
    needs: Needs::Nothing,
    strike: |case, chance| {
        Box::pin(async move {
            let few = i64::try_from(chance.within(1, 10))?;
            let much = i64::try_from(chance.within(1, MUCH))?;
            let mut lies =
                vec![json!("missing"), json!({"off": -few}), json!({"off": much}), json!({"raw": "quite a lot"})];
            chance.shuffle(&mut lies);
            let reply = |usage| json!({"prompt_tokens": PROMPT_TOKENS, "usage": usage});
            let times = lies.into_iter().map(|usage| (chance.within(1, 10), reply(usage))).collect();
            answer(case, times).await
        })
    },
};

async fn answer(case: &Case<'_>, times: Vec<(u64, Value)>) -> anyhow::Result<()> {
    let upstream = &case.scene.db.upstream;
    let before = upstream.arrived().await?;
    upstream.misbehave(&times).await?;
    tokio::time::sleep(HOLD).await;
    upstream.behave().await?;
    let came = upstream.arrived().await? - before;
    anyhow::ensure!(came > 0, "nobody asked");
    case.struck(&[], format!("{came} requests met it or what came after"));
    Ok(())
}
