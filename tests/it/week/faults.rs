//! Defines the faults: how each is injected, how it must be diagnosed, and how it is fixed.

use super::site::{Site, well};
use futures_util::future::BoxFuture;
use std::time::Duration;
use support::{GatewayClient, Reply, Script};

type Work = for<'a> fn(&'a mut Site) -> BoxFuture<'a, ()>;

pub(super) struct Fault {
    pub(super) name: &'static str,
    pub(super) strike: Work,
    /// The kind of finding that must be reported, and text that the finding must contain.
    pub(super) named: (&'static str, &'static str),
    /// Other kinds of findings that may correctly be reported at the same time.
    pub(super) also: &'static [&'static str],
    pub(super) fix: Remedy,
    /// The number of requests that may fail despite retries.
    pub(super) may_fail: u64,
    pub(super) is_quick: bool,
}

pub(super) enum Remedy {
    By(Work),
    /// Runs the first command that the finding suggests, with these values for its uppercase placeholders.
    Typed(&'static [(&'static str, &'static str)]),
}

/// The default values for the fields that a fault does not specify.
const PLAIN: Fault = Fault {
    name: "",
    strike: |_| Box::pin(async {}),
    named: ("", ""),
    also: &[],
    fix: Remedy::Typed(&[]),
    may_fail: 0,
    is_quick: false,
};

/// The findings for an unavailable node: one from the other nodes, and one from the client that queries it.
const GONE: &[&str] = &["node_down", "node_unreachable"];

fn provider(site: &mut Site, reply: Reply) {
    site.cluster.upstream.set(Script { otherwise: well().otherwise, ..Script::default().on_model("sick", reply) });
    let client = site.client.clone();
    site.ask_for(&client, "sick", 3);
}

fn provider_is_well(site: &mut Site) -> BoxFuture<'_, ()> {
    // The clients keep sending requests, which is how the recovery is detected.
    Box::pin(async { site.cluster.upstream.set(well()) })
}

async fn kill(site: &mut Site, node: usize) {
    site.struck = node;
    site.cluster.nodes[node - 1].kill9().await.unwrap();
}

fn start_again(site: &mut Site) -> BoxFuture<'_, ()> {
    Box::pin(async { site.restart(site.struck).await })
}

async fn with_key(site: &Site, fields: serde_json::Value) -> GatewayClient {
    let key = site.client.create_key(&fields).await.unwrap();
    site.client.with_key(&key)
}

pub(super) const FAULTS: &[Fault] = &[
    Fault {
        name: "a follower dies",
        strike: |site| {
            Box::pin(async {
                let leader = site.cluster.leader().await.unwrap();
                kill(site, leader % 3 + 1).await;
            })
        },
        named: ("node_down", "does not respond"),
        also: GONE,
        fix: Remedy::By(start_again),
        is_quick: true,
        ..PLAIN
    },
    Fault {
        name: "the leader dies",
        strike: |site| {
            Box::pin(async {
                let leader = site.cluster.leader().await.unwrap();
                kill(site, leader).await;
            })
        },
        named: ("node_down", "does not respond"),
        also: GONE,
        fix: Remedy::By(start_again),
        ..PLAIN
    },
    Fault {
        name: "two of three nodes die",
        strike: |site| {
            Box::pin(async {
                kill(site, 1).await;
                kill(site, 2).await;
            })
        },
        named: ("not_ready", "Node 3 is not ready"),
        also: &["peers_unreachable", "node_down", "node_unreachable", "no_majority"],
        fix: Remedy::By(|site| {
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
        may_fail: u64::MAX,
        ..PLAIN
    },
    Fault {
        name: "a node stands still for 15 s",
        strike: |site| {
            Box::pin(async {
                site.struck = site.cluster.leader().await.unwrap() % 3 + 1;
                site.cluster.nodes[site.struck - 1].pause().unwrap();
                // This is the duration of the stall.
                tokio::time::sleep(Duration::from_secs(15)).await;
                site.cluster.nodes[site.struck - 1].resume().unwrap();
            })
        },
        named: ("stood_still", "stalled for"),
        also: GONE,
        fix: Remedy::By(|_| Box::pin(async {})),
        // Requests that the paused node had already started may fail.
        may_fail: 10,
        ..PLAIN
    },
    Fault {
        name: "a node is cut off from the others",
        strike: |site| {
            Box::pin(async {
                site.struck = site.cluster.leader().await.unwrap() % 3 + 1;
                site.cluster.isolate(site.struck, true);
            })
        },
        named: ("node_cut_off", "is running"),
        also: &["peers_unreachable", "not_ready", "no_majority"],
        fix: Remedy::By(|site| Box::pin(async { site.cluster.isolate(site.struck, false) })),
        ..PLAIN
    },
    Fault {
        name: "PostgreSQL dies",
        strike: |site| Box::pin(async { site.postgres.kill().unwrap() }),
        named: ("database_down", "Start the database"),
        fix: Remedy::By(|site| Box::pin(async { site.postgres.restart().unwrap() })),
        is_quick: true,
        ..PLAIN
    },
    Fault {
        name: "PostgreSQL hangs",
        strike: |site| Box::pin(async { site.postgres.pause().unwrap() }),
        named: ("database_down", "is not responding"),
        fix: Remedy::By(|site| Box::pin(async { site.postgres.resume().unwrap() })),
        ..PLAIN
    },
    Fault {
        name: "Redis dies",
        strike: |site| Box::pin(async { site.redis.kill().unwrap() }),
        named: ("redis_down", "Start Redis"),
        fix: Remedy::By(|site| Box::pin(async { site.redis.restart().unwrap() })),
        ..PLAIN
    },
    Fault {
        name: "Redis is full",
        strike: |site| {
            Box::pin(async {
                site.redis.fill().unwrap();
                // The fault is detected when the next key is written to Redis.
                for name in ["one more", "and another"] {
                    let client = with_key(site, serde_json::json!({ "name": name })).await;
                    let _ = client.chat(&crate::rig::sized("m", "x", 40)).await;
                }
            })
        },
        named: ("redis_down", "maxmemory"),
        fix: Remedy::By(|site| Box::pin(async { site.redis.restart().unwrap() })),
        ..PLAIN
    },
    Fault {
        name: "a provider answers 503",
        strike: |site| Box::pin(async { provider(site, Reply::status(503)) }),
        named: ("provider_down", "HTTP status 503"),
        fix: Remedy::By(provider_is_well),
        is_quick: true,
        ..PLAIN
    },
    Fault {
        name: "a provider refuses the gateway's key",
        strike: |site| Box::pin(async { provider(site, Reply::status(401)) }),
        named: ("provider_down", "gateway model target key set sick"),
        fix: Remedy::By(provider_is_well),
        ..PLAIN
    },
    Fault {
        name: "a provider takes requests and answers none",
        strike: |site| {
            Box::pin(async {
                let client = site.client.clone();
                site.ask_for(&client, "sick", 6);
                // Run healthy traffic before the fault.
                tokio::time::sleep(Duration::from_secs(2)).await;
                provider(site, Reply::hang());
            })
        },
        named: ("provider_silent", "\"sick\" accepts requests but has not responded"),
        fix: Remedy::By(provider_is_well),
        ..PLAIN
    },
    Fault {
        name: "a provider is slow",
        strike: |site| {
            Box::pin(async {
                let client = site.client.clone();
                site.ask_for(&client, "sick", 10);
                // Establish a latency baseline before the fault.
                tokio::time::sleep(Duration::from_secs(10)).await;
                provider(site, Reply::tokens(5).head_delay(Duration::from_secs(4)));
            })
        },
        named: ("provider_slow", "\"sick\" takes"),
        fix: Remedy::By(provider_is_well),
        ..PLAIN
    },
    Fault {
        name: "an operator opened a circuit, and forgot",
        strike: |site| Box::pin(async { site.gateway(&["circuit", "open", "sick"].map(str::to_owned)).await.unwrap() }),
        named: ("provider_down", "an operator opened its circuit breaker"),
        is_quick: true,
        ..PLAIN
    },
    Fault {
        name: "a model is full",
        strike: |site| {
            Box::pin(async {
                let client = site.client.clone();
                site.ask_for(&client, "slim", 12);
            })
        },
        named: (
            "capacity_full",
            "its request rate limit has been reached; Raise the limit with `gateway model limits update slim",
        ),
        fix: Remedy::Typed(&[("N", "1000")]),
        ..PLAIN
    },
    Fault {
        name: "a team is at its limit",
        strike: |site| {
            Box::pin(async {
                let make = ["team", "create", "--name", "core", "--rpm", "1"].map(str::to_owned);
                site.gateway(&make).await.unwrap();
                let client = with_key(site, serde_json::json!({ "name": "of core", "team": "core" })).await;
                site.ask_for(&client, "m", 1);
            })
        },
        named: ("limit_reached", "team:core has reached a rate limit"),
        fix: Remedy::By(|site| Box::pin(async { site.stop_asking() })),
        ..PLAIN
    },
    Fault {
        name: "a client asks for what it may not have, again and again",
        strike: |site| {
            Box::pin(async {
                let client = with_key(site, serde_json::json!({ "name": "looping", "models": ["other"] })).await;
                site.ask_for(&client, "m", 5);
            })
        },
        named: ("client_loops", "key:looping keeps sending requests that are rejected"),
        fix: Remedy::By(|site| Box::pin(async { site.stop_asking() })),
        ..PLAIN
    },
    Fault {
        name: "a node's clock is an hour ahead",
        strike: |site| Box::pin(async { site.clock.as_ref().unwrap().set_ahead(Duration::from_secs(3_600)).unwrap() }),
        named: ("clock_off", "Node 3"),
        fix: Remedy::By(|site| Box::pin(async { site.clock.as_ref().unwrap().set_ahead(Duration::ZERO).unwrap() })),
        ..PLAIN
    },
    Fault {
        name: "a node's certificate has ended",
        strike: |site| {
            Box::pin(async {
                let authority = site.cluster.authority().unwrap();
                let dir = site.cluster.dir().join("tls2");
                authority.write_expiring(&dir, 2, Duration::from_secs(8)).unwrap();
            })
        },
        named: ("certificate_expired", "Node 2"),
        also: &[
            "certificate_expires_soon",
            "node_cut_off",
            "peers_unreachable",
            "not_ready",
            "no_majority",
            "node_refused",
        ],
        fix: Remedy::By(|site| {
            Box::pin(async {
                let authority = site.cluster.authority().unwrap();
                let dir = site.cluster.dir().join("tls2");
                authority.write(&dir, 2).unwrap();
            })
        }),
        ..PLAIN
    },
];
