//! A nemesis that changes a key's quota and a pool's rate limit under load, and then changes them back.
//!
//! Only nemeses use this key and pool. The nemesis itself counts the requests that all nodes serve under each limit.

use super::super::membership::again;
use super::super::{Case, Needs, Nemesis, always};
use super::{POOL, TAKE, ask};
use crate::client::ChatClient;
use crate::history::Outcome;
use crate::rng::Chance;
use anyhow::{Context, ensure};
use reqwest::Method;
use serde_json::json;
use std::time::Duration;

/// The successive sizes of the quota, in requests.
const QUOTAS: [u64; 3] = [5, 8, 6];
/// The pool's burst capacity in requests, while its rate is one request per minute.
const SAVED: u64 = 4;
/// A rate, in requests per minute, that refills the pool's bucket almost immediately.
const FAST: u64 = 60_000;
/// A number of requests that exceeds all of these limits.
const TRIES: u64 = 30;
const NO_LIMIT: u64 = 1_000_000_000;
/// The time allowed for a quota change to apply. The leader writes the change to the ledger within 200 ms, or later on
/// a busy machine.
const TOLD_WITHIN: Duration = Duration::from_secs(3);
const AGAIN: Duration = Duration::from_millis(100);

/// The nemesis that changes limits under load.
pub(in crate::nemesis) const LIMITS: Nemesis = Nemesis {
    name: "limits",
    about: "a key's quota and a pool's rate are set, raised, lowered and lifted; as many requests pass as each allows",
    cannot: always,
    needs: Needs::Pool,
    strike: |case, chance| {
        Box::pin(async move {
            let name = format!("limited-{}", case.fault);
            let http = ChatClient::new()?;
            let limit = |requests| json!({"tokens_per_day": requests * TAKE});
            let mut fields = limit(QUOTAS[0]);
            (fields["name"], fields["priority_ceiling"]) = (name.clone().into(), 0.into());
            let secret = case.scene.db.admin().create_key(&fields).await?.key;
            let key = (name.as_str(), secret.as_str());
            let path = format!("/quotas/key:{name}");
            let mut before = Passed::default();
            for quota in QUOTAS {
                again(case, Method::PUT, &path, Some(&limit(quota))).await?;
                tokio::time::sleep(TOLD_WITHIN).await;
                let passed = served(case, chance, (&http, key), "429 insufficient_quota").await?;
                let left = |used: u64| quota.saturating_sub(used);
                passed.judge(case, "a quota", left(before.served + before.unsure), left(before.served));
                before = Passed { served: before.served + passed.served, unsure: before.unsure + passed.unsure };
            }
            again(case, Method::PUT, &path, Some(&limit(NO_LIMIT))).await?;
            let pool = format!("/pools/{POOL}");
            let rate = json!({"rpm": 1, "burst_requests": SAVED});
            again(case, Method::PUT, &pool, Some(&rate)).await?;
            let under_rate = served(case, chance, (&http, key), "429 rate_limit_exceeded").await;
            // Lift the limit regardless of the outcome. A lifted limit keeps refilling at its last rate, so set a high
            // rate first to leave the bucket full for the next turn.
            for requests in [FAST, 0] {
                let rate = json!({"rpm": requests, "burst_requests": SAVED.min(requests)});
                again(case, Method::PUT, &pool, Some(&rate)).await?;
            }
            // Capacity that a node still has when its lease expires is lost, so fewer requests may pass.
            under_rate?.judge(case, "a pool", 1, SAVED + 1);
            let node = chance.pick(&case.scene.db.nodes).context("there is no node")?;
            let after = ask(case, &http, node, key).await;
            ensure!(matches!(after, Outcome::Ok(_)), "without the limit a request ends with {after:?}");
            case.struck(&[], format!("{} requests passed a quota that changed twice", before.served));
            Ok(())
        })
    },
};

/// The requests that passed before a limit rejected one.
#[derive(Default)]
struct Passed {
    served: u64,
    /// The number of requests that may have been counted without being served, because a node had a fault.
    unsure: u64,
}

impl Passed {
    /// Reports a violation if the number of served requests is outside the expected range.
    fn judge(&self, case: &Case<'_>, what: &str, least: u64, most: u64) {
        let Self { served, unsure } = *self;
        if served > most || served + unsure < least {
            case.broken(format!("{what} for {least} to {most} more let {served} through, and {unsure} may count"));
        }
    }
}

/// Sends requests to random nodes until one is rejected with the given error.
async fn served(
    case: &Case<'_>,
    chance: &mut Chance,
    (http, key): (&ChatClient, (&str, &str)),
    refusal: &str,
) -> anyhow::Result<Passed> {
    let mut passed = Passed { served: 0, unsure: 0 };
    for _ in 0..TRIES {
        let node = chance.pick(&case.scene.db.nodes).context("there is no node")?;
        match ask(case, http, node, key).await {
            Outcome::Ok(_) => passed.served += 1,
            Outcome::Fail(why) if why == refusal => return Ok(passed),
            Outcome::Fail(why) if why == "not connected" => tokio::time::sleep(AGAIN).await,
            Outcome::Fail(_) | Outcome::Unknown(_) => {
                passed.unsure += 1;
                tokio::time::sleep(AGAIN).await;
            }
        }
    }
    Ok(passed)
}
