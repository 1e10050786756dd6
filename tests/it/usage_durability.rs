//! Tests usage recording while three nodes are killed in turn and Postgres restarts.
//!
//! Each acknowledged response has exactly one usage record, nothing that the upstream counted is missing, and the
//! ledger's totals agree with the records.

use crate::rig::{GATEWAYD, report, request_id_of, sized_body, wait_until};
use reqwest::Method;
use serde_json::{Value, json};
use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use support::{Cluster, ClusterBuilder, GatewayClient, PostgresServer, Reply};

/// The default number of requests. Set `BOOKS_REQUESTS=10000` for the full run.
const REQUESTS: u64 = 1_000;
const CLIENTS: u64 = 24;
const LONG_TIMEOUT: Duration = Duration::from_secs(120);
/// The base cost of a request. An amount derived from the request's number is added, which makes the totals distinct.
const COST: u64 = 40;

/// The current client of each node. A restarted node listens on a new port.
type Clients = Arc<Mutex<Vec<GatewayClient>>>;

fn cost(number: u64) -> u64 {
    COST + number % 50
}

/// Sends requests with alternating keys until none are left. Returns the ID and cost of each complete response.
async fn client(clients: Clients, keys: [String; 2], next: Arc<AtomicU64>, until: u64) -> Vec<(String, u64)> {
    let mut complete = Vec::new();
    loop {
        let number = next.fetch_add(1, Ordering::Relaxed);
        if number >= until {
            return complete;
        }
        let gateway = {
            let clients = clients.lock().unwrap();
            let number = usize::try_from(number).unwrap();
            clients[number % clients.len()].with_key(&keys[number / clients.len() % 2])
        };
        let body = sized_body("m", &format!("{number:06}"), cost(number));
        let id = if number.is_multiple_of(2) {
            let Ok(reply) = gateway.chat(&body).await else { continue };
            (reply.status == 200).then(|| reply.header("x-request-id").to_owned())
        } else {
            let Ok(stream) = gateway.open_stream(&body, &[]).await else { continue };
            let reply = stream.finish().await;
            reply.is_done().then(|| reply.header("x-request-id").to_owned())
        };
        complete.extend(id.map(|id| (id, cost(number))));
    }
}

async fn rows(client: &GatewayClient) -> Vec<Value> {
    let (status, rows) = client.admin(Method::GET, "/usage?format=json", None).await.unwrap();
    assert_eq!(status, 200, "{rows}");
    rows.as_array().unwrap().clone()
}

/// Kills each node once and then Postgres, when one, two, three and four fifths of the requests have been sent.
async fn inject_crashes(
    cluster: &mut Cluster,
    clients: &Clients,
    postgres: &mut PostgresServer,
    next: &AtomicU64,
    all: u64,
) {
    let comes_to = async |fifth: u64| {
        while next.load(Ordering::Relaxed) < all * fifth / 5 {
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
    };
    for node in 1..=3 {
        comes_to(node as u64).await;
        cluster.nodes[node - 1].kill9().await.unwrap();
        cluster.restart(node).await.unwrap();
        *clients.lock().unwrap() = cluster.clients.clone();
    }
    comes_to(4).await;
    postgres.restart().unwrap();
}

#[tokio::test]
async fn each_acked_response_has_one_row_matching_the_ledger_despite_node_and_db_crashes() {
    let all = std::env::var("BOOKS_REQUESTS").map_or(REQUESTS, |count| count.parse().unwrap());
    let mut postgres = PostgresServer::start().unwrap();
    let url = postgres.create_database("gateway").unwrap();
    let price = 1_000_000;
    // The upstream reports the actual input size and generates all the requested output tokens.
    let reply =
        Reply::default().prompt_tokens(crate::rig::prompt_tokens("000000")).spread(Duration::from_millis(5), 20);
    let cluster = ClusterBuilder::new(GATEWAYD, 3).pool("m", |pool| pool.concurrent(100)).script(reply);
    let cluster = cluster.set("identity.database_url", url).set("prices.m.input_nano_usd_per_1k", price);
    let mut cluster = cluster.set("prices.m.output_nano_usd_per_1k", price).start().await.unwrap();
    let admin = cluster.clients[0].clone();
    for (path, body) in [
        ("/teams", json!({ "name": "core", "tokens_per_month": 1_000_000_000 })),
        ("/users", json!({ "name": "ann", "team": "core", "budget_nano_usd": 1_000_000_000_000_u64 })),
    ] {
        let (status, created) = admin.admin(Method::POST, path, Some(&body)).await.unwrap();
        assert_eq!(status, 201, "{created}");
    }
    // The leader admits each request of the first key. For the second key, nodes hold quota slices and are killed while
    // holding them.
    let direct = json!({ "name": "books", "user": "ann", "tokens_per_day": 1_000_000_000 });
    let lent = json!({ "name": "lent", "team": "core", "tokens_per_day": 1_000_000_000 });
    let keys = [admin.create_key(&direct).await.unwrap(), admin.create_key(&lent).await.unwrap()];
    let clients: Clients = Arc::new(Mutex::new(cluster.clients.clone()));
    let next = Arc::new(AtomicU64::new(0));
    let load: Vec<_> =
        (0..CLIENTS).map(|_| tokio::spawn(client(clients.clone(), keys.clone(), next.clone(), all))).collect();
    inject_crashes(&mut cluster, &clients, &mut postgres, &next, all).await;
    let mut complete = Vec::new();
    for client in load {
        complete.extend(client.await.unwrap());
    }
    let admin = cluster.clients[0].clone();
    let verified = async {
        loop {
            let (_, found) = admin.admin(Method::GET, "/usage/verify", None).await.unwrap();
            if found["agree"] == true {
                return found;
            }
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
    };
    let verified = tokio::time::timeout(LONG_TIMEOUT, verified).await;
    let last = admin.admin(Method::GET, "/usage/verify", None).await.unwrap().1;
    let verified = verified.unwrap_or_else(|_| panic!("rows and ledger differ: {last}"));
    assert_eq!(verified["windows"], 4, "two keys' days, a user's month of money, a team's month of tokens: {verified}");

    let rows = rows(&admin).await;
    let mut known: HashMap<&str, Vec<&Value>> = HashMap::new();
    for row in &rows {
        known.entry(request_id_of(row)).or_default().push(row);
    }
    for (id, cost) in &complete {
        let calls = known.get(id.as_str()).unwrap_or_else(|| panic!("{id} has no row"));
        let ok: Vec<_> = calls.iter().filter(|row| row["status"] == "ok").collect();
        assert_eq!(ok.len(), 1, "{id}: {calls:?}");
        let tokens = ok[0]["prompt_tokens"].as_u64().unwrap() + ok[0]["completion_tokens"].as_u64().unwrap();
        assert_eq!((tokens, &ok[0]["charged_tokens"]), (*cost, &json!(cost)), "{id}");
        assert_eq!(ok[0]["cost_nano_usd"], cost * price as u64 / 1_000, "{id}");
    }
    let charged: u64 = rows.iter().map(|row| row["charged_tokens"].as_u64().unwrap()).sum();
    let stats = cluster.upstream.stats();
    let upstreams = u64::try_from(stats.prompt_tokens + stats.completion_tokens).unwrap();
    let count = |status: &str| rows.iter().filter(|row| row["status"] == status).count();
    report(&format!(
        "{} of {all} replies complete; {} ok, {} cut, {} lost rows; charged {charged}, upstream {upstreams}",
        complete.len(),
        count("ok"),
        count("cut"),
        count("lost"),
    ));
    assert!(charged >= upstreams, "charged {charged}, the upstream counted {upstreams}");
    assert!(complete.len() as u64 > all / 2, "{} of {all}", complete.len());
}

#[tokio::test]
async fn usage_rows_newer_than_a_restored_dump_are_recovered_automatically() {
    let postgres = PostgresServer::start().unwrap();
    let url = postgres.create_database("gateway").unwrap();
    let app = crate::rig::app().pool("m", |pool| pool).set("identity.database_url", url).start().await.unwrap();
    let count = || postgres.sql("gateway", "SELECT count(*) FROM usage_entries").unwrap();
    let ask = async |times: u64| {
        for _ in 0..times {
            assert_eq!(app.client.chat(&sized_body("m", "x", 30)).await.unwrap().status, 200);
        }
    };
    ask(3).await;
    wait_until(async || count() == "3").await;
    let dump = postgres.dump("gateway").unwrap();
    ask(4).await;
    wait_until(async || count() == "7").await;
    // The node can recover the rows before the test counts them. The test therefore counts the rows of the dump in
    // another database, and checks that the restore replaced the table.
    postgres.create_database("copy").unwrap();
    postgres.restore("copy", &dump).unwrap();
    assert_eq!(postgres.sql("copy", "SELECT count(*) FROM usage_entries").unwrap(), "3");
    let table_id = || postgres.sql("gateway", "SELECT 'usage_entries'::regclass::oid").unwrap();
    let replaced_table = table_id();
    postgres.restore("gateway", &dump).unwrap();
    assert_ne!(table_id(), replaced_table);
    // No further request is sent. The node must detect on its own that the database was restored to an older state.
    wait_until(async || count() == "7").await;
    ask(1).await;
    wait_until(async || count() == "8").await;
    let (_, found) = app.client.admin(Method::GET, "/usage/verify", None).await.unwrap();
    assert_eq!(found["gaps"], json!([]));
}
