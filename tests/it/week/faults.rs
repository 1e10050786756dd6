//! Defines the faults: how each is injected, how it must be diagnosed, and how it is fixed.

use super::site::{Site, healthy_script};
use futures_util::future::BoxFuture;
use std::time::Duration;
use support::{GatewayClient, Reply, Script};

type SiteAction = for<'a> fn(&'a mut Site) -> BoxFuture<'a, ()>;

pub(super) struct Fault {
    pub(super) name: &'static str,
    pub(super) inject: SiteAction,
    /// The kind of finding that must be reported, and text that the finding must contain.
    pub(super) expected_finding: (&'static str, &'static str),
    /// Other kinds of findings that may correctly be reported at the same time.
    pub(super) allowed_findings: &'static [&'static str],
    pub(super) fix: Remedy,
    /// The number of requests that may fail despite retries.
    pub(super) failures_max: u64,
    pub(super) is_quick: bool,
}

pub(super) enum Remedy {
    Action(SiteAction),
    /// Runs the first command that the finding suggests, with these values for its uppercase placeholders.
    SuggestedCommand(&'static [(&'static str, &'static str)]),
}

/// The default values for the fields that a fault does not specify.
const DEFAULT_FAULT: Fault = Fault {
    name: "",
    inject: |_| Box::pin(async {}),
    expected_finding: ("", ""),
    allowed_findings: &[],
    fix: Remedy::SuggestedCommand(&[]),
    failures_max: 0,
    is_quick: false,
};

/// The findings for an unavailable node: one from the other nodes, and one from the client that queries it.
const NODE_DOWN_FINDINGS: &[&str] = &["node_down", "node_unreachable"];

fn break_provider(site: &mut Site, reply: Reply) {
    site.cluster
        .upstream
        .set(Script { otherwise: healthy_script().otherwise, ..Script::default().on_model("sick", reply) });
    let client = site.client.clone();
    site.start_load(&client, "sick", 3);
}

fn restore_provider(site: &mut Site) -> BoxFuture<'_, ()> {
    // The clients keep sending requests, which is how the recovery is detected.
    Box::pin(async { site.cluster.upstream.set(healthy_script()) })
}

async fn kill(site: &mut Site, node: usize) {
    site.affected_node = node;
    site.cluster.nodes[node - 1].kill9().await.unwrap();
}

fn restart_affected_node(site: &mut Site) -> BoxFuture<'_, ()> {
    Box::pin(async { site.restart(site.affected_node).await })
}

async fn with_key(site: &Site, fields: serde_json::Value) -> GatewayClient {
    let key = site.client.create_key(&fields).await.unwrap();
    site.client.with_key(&key)
}

pub(super) const FAULTS: &[Fault] = &[
    Fault {
        name: "a follower dies",
        inject: |site| {
            Box::pin(async {
                let leader = site.cluster.leader().await.unwrap();
                kill(site, leader % 3 + 1).await;
            })
        },
        expected_finding: ("node_down", "does not respond"),
        allowed_findings: NODE_DOWN_FINDINGS,
        fix: Remedy::Action(restart_affected_node),
        is_quick: true,
        ..DEFAULT_FAULT
    },
    Fault {
        name: "the leader dies",
        inject: |site| {
            Box::pin(async {
                let leader = site.cluster.leader().await.unwrap();
                kill(site, leader).await;
            })
        },
        expected_finding: ("node_down", "does not respond"),
        allowed_findings: NODE_DOWN_FINDINGS,
        fix: Remedy::Action(restart_affected_node),
        ..DEFAULT_FAULT
    },
    Fault {
        name: "two of three nodes die",
        inject: |site| {
            Box::pin(async {
                kill(site, 1).await;
                kill(site, 2).await;
            })
        },
        expected_finding: ("not_ready", "Node 3 is not ready"),
        allowed_findings: &["peers_unreachable", "node_down", "node_unreachable", "no_majority"],
        fix: Remedy::Action(|site| {
            Box::pin(async {
                // Restart both nodes concurrently, because each waits for the other before it becomes ready.
                let (first, rest) = site.cluster.nodes.split_at_mut(1);
                let (one, two) = tokio::join!(first[0].restart(), rest[0].restart());
                one.and(two).unwrap();
                site.cluster.refresh_clients();
                for node in [1, 2] {
                    site.balancer.set_address(node - 1, site.cluster.nodes[node - 1].address().parse().unwrap());
                }
            })
        }),
        failures_max: u64::MAX,
        ..DEFAULT_FAULT
    },
    Fault {
        name: "a node stalls for 15 s",
        inject: |site| {
            Box::pin(async {
                site.affected_node = site.cluster.leader().await.unwrap() % 3 + 1;
                site.cluster.nodes[site.affected_node - 1].pause().unwrap();
                // This is the duration of the stall.
                tokio::time::sleep(Duration::from_secs(15)).await;
                site.cluster.nodes[site.affected_node - 1].resume().unwrap();
            })
        },
        expected_finding: ("stood_still", "stalled for"),
        allowed_findings: NODE_DOWN_FINDINGS,
        fix: Remedy::Action(|_| Box::pin(async {})),
        // Requests that the paused node had already started may fail.
        failures_max: 10,
        ..DEFAULT_FAULT
    },
    Fault {
        name: "a node is cut off from the others",
        inject: |site| {
            Box::pin(async {
                site.affected_node = site.cluster.leader().await.unwrap() % 3 + 1;
                site.cluster.isolate(site.affected_node, true);
            })
        },
        expected_finding: ("node_cut_off", "is running"),
        allowed_findings: &["peers_unreachable", "not_ready", "no_majority"],
        fix: Remedy::Action(|site| Box::pin(async { site.cluster.isolate(site.affected_node, false) })),
        ..DEFAULT_FAULT
    },
    Fault {
        name: "PostgreSQL dies",
        inject: |site| Box::pin(async { site.postgres.kill().unwrap() }),
        expected_finding: ("database_down", "Start the database"),
        fix: Remedy::Action(|site| Box::pin(async { site.postgres.restart().unwrap() })),
        is_quick: true,
        ..DEFAULT_FAULT
    },
    Fault {
        name: "PostgreSQL hangs",
        inject: |site| Box::pin(async { site.postgres.pause().unwrap() }),
        expected_finding: ("database_down", "is not responding"),
        fix: Remedy::Action(|site| Box::pin(async { site.postgres.resume().unwrap() })),
        ..DEFAULT_FAULT
    },
    Fault {
        name: "Redis dies",
        inject: |site| Box::pin(async { site.redis.kill().unwrap() }),
        expected_finding: ("redis_down", "Start Redis"),
        fix: Remedy::Action(|site| Box::pin(async { site.redis.restart().unwrap() })),
        ..DEFAULT_FAULT
    },
    Fault {
        name: "Redis is full",
        inject: |site| {
            Box::pin(async {
                site.redis.simulate_full_memory().unwrap();
                // The fault is detected when the next key is written to Redis.
                for name in ["one more", "and another"] {
                    let client = with_key(site, serde_json::json!({ "name": name })).await;
                    let _ = client.chat(&crate::rig::sized_body("m", "x", 40)).await;
                }
            })
        },
        expected_finding: ("redis_down", "maxmemory"),
        fix: Remedy::Action(|site| Box::pin(async { site.redis.restart().unwrap() })),
        ..DEFAULT_FAULT
    },
    Fault {
        name: "a provider answers 503",
        inject: |site| Box::pin(async { break_provider(site, Reply::status(503)) }),
        expected_finding: ("provider_down", "HTTP status 503"),
        fix: Remedy::Action(restore_provider),
        is_quick: true,
        ..DEFAULT_FAULT
    },
    Fault {
        name: "a provider refuses the gateway's key",
        inject: |site| Box::pin(async { break_provider(site, Reply::status(401)) }),
        expected_finding: ("provider_key_rejected", "gateway model target key set sick"),
        // The rejections also open the target's circuit breaker.
        allowed_findings: &["provider_down"],
        fix: Remedy::Action(restore_provider),
        ..DEFAULT_FAULT
    },
    Fault {
        name: "a provider takes requests and answers none",
        inject: |site| {
            Box::pin(async {
                let client = site.client.clone();
                site.start_load(&client, "sick", 6);
                // Run healthy traffic before the fault.
                tokio::time::sleep(Duration::from_secs(2)).await;
                break_provider(site, Reply::hang());
            })
        },
        expected_finding: ("provider_silent", "\"sick\" accepts requests but has not responded"),
        fix: Remedy::Action(restore_provider),
        ..DEFAULT_FAULT
    },
    Fault {
        name: "a provider is slow",
        inject: |site| {
            Box::pin(async {
                let client = site.client.clone();
                site.start_load(&client, "sick", 10);
                // Establish a latency baseline before the fault.
                tokio::time::sleep(Duration::from_secs(10)).await;
                break_provider(site, Reply::tokens(5).head_delay(Duration::from_secs(4)));
            })
        },
        expected_finding: ("provider_slow", "\"sick\" takes"),
        fix: Remedy::Action(restore_provider),
        ..DEFAULT_FAULT
    },
    Fault {
        name: "an operator opened a circuit, and forgot",
        inject: |site| {
            Box::pin(async { site.gateway(&["model", "circuit", "open", "sick"].map(str::to_owned)).await.unwrap() })
        },
        expected_finding: ("provider_down", "an operator opened its circuit breaker"),
        is_quick: true,
        ..DEFAULT_FAULT
    },
    Fault {
        name: "a model is full",
        inject: |site| {
            Box::pin(async {
                let client = site.client.clone();
                site.start_load(&client, "slim", 12);
            })
        },
        expected_finding: (
            "capacity_full",
            "its request rate limit has been reached; Raise the limit with `gateway model limits update slim",
        ),
        fix: Remedy::SuggestedCommand(&[("N", "1000")]),
        ..DEFAULT_FAULT
    },
    Fault {
        name: "a team is at its limit",
        inject: |site| {
            Box::pin(async {
                let make = ["team", "create", "core", "--rpm", "1"].map(str::to_owned);
                site.gateway(&make).await.unwrap();
                let client = with_key(site, serde_json::json!({ "name": "of core", "team": "core" })).await;
                site.start_load(&client, "m", 1);
            })
        },
        expected_finding: ("limit_reached", "team:core has reached a rate limit"),
        fix: Remedy::Action(|site| Box::pin(async { site.stop_load() })),
        ..DEFAULT_FAULT
    },
    Fault {
        name: "a client asks for what it may not have, again and again",
        inject: |site| {
            Box::pin(async {
                let client = with_key(site, serde_json::json!({ "name": "looping", "models": ["other"] })).await;
                site.start_load(&client, "m", 5);
            })
        },
        expected_finding: ("client_loops", "key:looping keeps sending requests that are rejected"),
        fix: Remedy::Action(|site| Box::pin(async { site.stop_load() })),
        ..DEFAULT_FAULT
    },
    Fault {
        name: "a node's clock is an hour ahead",
        inject: |site| Box::pin(async { site.clock.as_ref().unwrap().set_ahead(Duration::from_secs(3_600)).unwrap() }),
        expected_finding: ("clock_off", "Node 3"),
        fix: Remedy::Action(|site| Box::pin(async { site.clock.as_ref().unwrap().set_ahead(Duration::ZERO).unwrap() })),
        ..DEFAULT_FAULT
    },
    Fault {
        name: "a node's certificate has ended",
        inject: |site| {
            Box::pin(async {
                let authority = site.cluster.ca().unwrap();
                let dir = site.cluster.dir().join("tls2");
                authority.write_expiring(&dir, 2, Duration::from_secs(8)).unwrap();
            })
        },
        expected_finding: ("certificate_expired", "Node 2"),
        allowed_findings: &[
            "certificate_expires_soon",
            "node_cut_off",
            "peers_unreachable",
            "not_ready",
            "no_majority",
            "node_refused",
        ],
        fix: Remedy::Action(|site| {
            Box::pin(async {
                let authority = site.cluster.ca().unwrap();
                let dir = site.cluster.dir().join("tls2");
                authority.write(&dir, 2).unwrap();
            })
        }),
        ..DEFAULT_FAULT
    },
];
