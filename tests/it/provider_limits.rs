//! Tests that a provider's own rate limits apply across all nodes. Requests that the provider would reject, or has
//! rejected, wait in the gateway.

use crate::rig::{GATEWAYD, has_speed_aims, report, sized_body, wait_until};
use reqwest::Method;
use serde_json::{Value as Json, json};
use std::time::Duration;
use support::{Call, Cluster, ClusterBuilder, Pool, ProviderLimits, Reply, Script, Usage, clock};

/// The number of concurrent requests per node.
const CLIENTS: usize = 12;

/// The duration of the load. Measurement starts after `WARM_UP`.
const LOAD: Duration = Duration::from_secs(14);
const WARM_UP: Duration = Duration::from_secs(4);

/// Starts three nodes that share one provider API key.
async fn start_cluster(script: Script, pool: fn(Pool) -> Pool) -> Cluster {
    ClusterBuilder::new(GATEWAYD, 3).pool("m", pool).script(script).start().await.unwrap()
}

/// Returns the minimum share of the provider's limit that must be used, and the maximum share of requests that the
/// provider may reject.
///
/// The default bounds are loose, because a machine that is busy with other tests stalls for longer than the allowed gap
/// between requests. `make bench-timing` checks the real targets.
fn bounds() -> (f64, f64) {
    if has_speed_aims() { (0.95, 0.01) } else { (0.8, 0.1) }
}

fn assert_within_bounds(calls: &[Call], per_sec: f64) {
    let (used, rejected) = used_and_rejected_shares(calls, per_sec);
    report(&format!("used {:.1} % of what the provider allows; {:.2} % rejected", used * 100.0, rejected * 100.0));
    let (used_min, refused_max) = bounds();
    assert!(used >= used_min && rejected < refused_max, "{used}, {rejected}");
}

/// Keeps every node busy, and returns the requests that the provider received after the warm-up.
async fn load(cluster: &Cluster, ask: impl Fn(usize) -> Json) -> Vec<Call> {
    let started = clock::boot_us();
    let clients = cluster.clients.iter().flat_map(|client| (0..CLIENTS).map(move |_| client));
    let busy = clients.enumerate().map(|(number, client)| {
        let ask = &ask;
        async move {
            while clock::elapsed_since(started) < LOAD {
                let reply = client.chat(&ask(number)).await.unwrap();
                assert_eq!(reply.status, 200, "{}", reply.json());
            }
        }
    });
    futures_util::future::join_all(busy).await;
    let warm = started + u64::try_from(WARM_UP.as_micros()).unwrap();
    let until = started + u64::try_from(LOAD.as_micros()).unwrap();
    cluster.upstream.calls().into_iter().filter(|call| (warm..until).contains(&call.arrived_us)).collect()
}

fn used_and_rejected_shares(calls: &[Call], per_sec: f64) -> (f64, f64) {
    let served = calls.iter().filter(|call| call.status == 200).count() as f64;
    let rejected = calls.len() as f64 - served;
    (served / (per_sec * (LOAD - WARM_UP).as_secs_f64()), rejected / calls.len() as f64)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn three_nodes_use_a_providers_limit_and_rarely_exceed_it() {
    let allowance = ProviderLimits { requests_per_min: 2_400, begins_with_s: 2, ..ProviderLimits::default() };
    let cluster = start_cluster(Script::from(Reply::tokens(2)).with_limits(allowance), |pool| pool).await;
    let calls = load(&cluster, |number| sized_body("m", &format!("hello {number}"), 50)).await;
    assert_within_bounds(&calls, 40.0);
}

/// Nine tenths of an agent's input tokens are cache reads, which do not count toward Anthropic's rate limits.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn agent_turns_use_the_limit_of_a_provider_that_excludes_cache_reads() {
    let each = 500;
    let allowance = ProviderLimits {
        input_tokens_per_min: 600_000,
        input_tokens_each: each,
        begins_with_s: 2,
        ..ProviderLimits::default()
    };
    let usage = json!({ "prompt_tokens": each, "cache_read_input_tokens": 9 * each, "completion_tokens": 20 });
    let script = Script::from(Reply::tokens(20).usage(Usage::Raw(usage))).with_limits(allowance);
    let cluster = start_cluster(script, |pool| pool.set("dialect", "anthropic")).await;
    let prompt = "word ".repeat(4_990);
    // Like an agent, the request specifies an output limit that it never reaches.
    let calls = load(&cluster, |number| sized_body("m", &format!("{number} {prompt}"), 32_000)).await;
    assert_within_bounds(&calls, 20.0);
}

#[tokio::test]
async fn a_provider_rejection_on_one_node_queues_requests_on_all_nodes() {
    let cluster = start_cluster(Script::default().first(1, Reply::rate_limited(2)), |pool| pool).await;
    let body = sized_body("m", "hello", 50);
    let ask = |node: usize| cluster.clients[node].chat(&body);
    let first = ask(0);
    let others = async {
        cluster.upstream.wait_ended(1).await;
        // The other nodes learn about the rejection through the log, like any other entry.
        for client in &cluster.clients[1..] {
            let has_learned = async || {
                let (_, pool) = client.admin(Method::GET, "/pools/m?stale=true", None).await.unwrap();
                // On a stalled machine, the backoff can end before it is seen.
                pool["provider_rests_ms"].is_u64() || cluster.upstream.stats().requests > 1
            };
            wait_until(has_learned).await;
        }
        futures_util::future::join_all([1, 2, 1, 2].map(ask)).await
    };
    let (first, others) = tokio::join!(first, others);
    assert!(others.into_iter().chain([first]).all(|reply| reply.unwrap().status == 200));
    let arrived: Vec<u64> = cluster.upstream.calls().iter().map(|call| call.arrived_us / 1_000).collect();
    let after: Vec<u64> = arrived.iter().map(|at| at - arrived[0]).collect();
    assert_eq!(after.len(), 6, "{after:?}");
    assert!(after[1] >= 1_950, "nothing goes there while it rests: {after:?}");
    assert!(after[2] >= after[1] + 950, "one goes first: {after:?}");
}
