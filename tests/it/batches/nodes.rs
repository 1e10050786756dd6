//! Tests batches on a three-node cluster while nodes or the database crash. `make batches` runs the first test at full
//! length.

use super::{
    batch_path, call, create, create_with, has_ended, lines, results, upload, wait_for_batch, wait_for_end,
    wait_for_release,
};
use crate::rig::{GATEWAYD, app, report, sized_body, upstream_prompts, wait_until};
use reqwest::Method;
use serde_json::{Value, json};
use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use support::{Cluster, ClusterBuilder, Distance, GatewayClient, Link, PostgresServer, Reply, clock};
use tokio::time::{Instant, sleep};

/// The model's rate limit, in requests per second. Interactive traffic cycles through `INTERACTIVE_RATES` (same
/// unit), and stays at each rate for `PHASE`.
const LIMIT: u32 = 80;
const INTERACTIVE_RATES: [u32; 4] = [4, 24, 56, 12];
const PHASE: Duration = Duration::from_secs(3);

/// The model's response time.
const RESPONSE_TIME: Duration = Duration::from_millis(200);

/// A generator of interactive requests that runs until it is dropped.
struct InteractiveLoad {
    clients: Arc<Mutex<Vec<GatewayClient>>>,
    /// Two measurements per request, in milliseconds: the time spent waiting for capacity, and the total latency beyond
    /// the model's response time.
    waits: Arc<Mutex<Vec<[f64; 2]>>>,
    task: tokio::task::JoinHandle<()>,
}

impl InteractiveLoad {
    fn start(cluster: &Cluster, key: &str) -> Self {
        let clients = Arc::new(Mutex::new(cluster.clients.clone()));
        let waits = Arc::<Mutex<Vec<[f64; 2]>>>::default();
        let known = clients.clone();
        let noted = waits.clone();
        let key = key.to_owned();
        let asking = tokio::spawn(async move {
            let mut next = Instant::now();
            let gaps = INTERACTIVE_RATES
                .iter()
                .cycle()
                .flat_map(|rate| (0..rate * PHASE.as_secs() as u32).map(|_| Duration::from_secs(1) / *rate));
            for (count, gap) in gaps.enumerate() {
                next += gap;
                tokio::time::sleep_until(next).await;
                let clients = known.lock().unwrap().clone();
                let noted = noted.clone();
                let key = key.clone();
                tokio::spawn(async move {
                    // Try the next node if a node is down, as a load balancer would.
                    for node in 0..3 {
                        if let Ok(reply) =
                            clients[(count + node) % 3].with_key(&key).chat(&sized_body("m", "person", 100)).await
                        {
                            let times = [
                                reply.queue_wait_ms(),
                                reply.elapsed().saturating_sub(RESPONSE_TIME).as_millis() as f64,
                            ];
                            return noted.lock().unwrap().push(if reply.status == 200 {
                                times
                            } else {
                                [f64::INFINITY; 2]
                            });
                        }
                    }
                });
            }
        });
        Self { clients, waits, task: asking }
    }

    /// Returns the median and the 90th, 95th and 99th percentiles of both measurements since the previous call.
    fn take_waits(&self) -> [[f64; 4]; 2] {
        let mut waits = std::mem::take(&mut *self.waits.lock().unwrap());
        [0, 1].map(|which| {
            waits.sort_by(|one, other| one[which].total_cmp(&other[which]));
            [50, 90, 95, 99].map(|percent| waits[waits.len() * percent / 100][which])
        })
    }
}

impl Drop for InteractiveLoad {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// Kills and restarts a node. Every other call picks the leader.
async fn kill(cluster: &mut Cluster, load: &InteractiveLoad, count: usize) {
    let leader = cluster.leader().await.unwrap();
    let victim = if count.is_multiple_of(2) { leader } else { leader % 3 + 1 };
    cluster.nodes[victim - 1].kill9().await.unwrap();
    // Keep the node down for a while under load.
    sleep(Duration::from_secs(2)).await;
    cluster.restart(victim).await.unwrap();
    load.clients.lock().unwrap().clone_from(&cluster.clients);
}

async fn recorded_calls(client: &GatewayClient, key: &str) -> u64 {
    let sums = client.admin(Method::GET, "/usage/summary?by=key", None).await.unwrap().1;
    let key_totals = sums["sums"].as_array().into_iter().flatten().find(|sum| sum["name"] == key);
    key_totals.and_then(|sum| sum["calls"].as_u64()).unwrap_or(0)
}

#[tokio::test]
#[ignore = "long"]
async fn each_line_has_one_result_under_interactive_load_and_rolling_node_kills() {
    let whole: Option<usize> = std::env::var("BATCH_LINES").ok().map(|lines| lines.parse().unwrap());
    let count = whole.unwrap_or(800);
    let between_kills = Duration::from_secs(if whole.is_some() { 25 } else { 4 });
    let server = PostgresServer::start().unwrap();
    let cluster = ClusterBuilder::new(GATEWAYD, 3)
        .pool("m", |pool| pool.rps(LIMIT))
        .script(Reply::tokens(5).head_delay(RESPONSE_TIME));
    let mut cluster =
        cluster.set("identity.database_url", server.create_database("batches").unwrap()).start().await.unwrap();
    let load =
        InteractiveLoad::start(&cluster, &cluster.clients[0].create_key(&json!({ "name": "people" })).await.unwrap());
    let mut without = None;
    if whole.is_some() {
        for count in 0..4 {
            sleep(between_kills).await;
            kill(&mut cluster, &load, count).await;
        }
        without = Some(load.take_waits());
    }

    let batch = create(&cluster.clients[0], &lines(count)).await;
    let started_us = clock::boot_us();
    let mut last_kill = Instant::now();
    let mut kills = 0;
    let mut forecasts = Vec::new();
    let shown = loop {
        let shown = call(&cluster.clients[kills % 3], Method::GET, &batch).await.json();
        if has_ended(&shown) {
            break shown;
        }
        assert!(clock::elapsed_since(started_us).as_secs() < 60 + count as u64 / 20, "{shown}");
        if last_kill.elapsed() >= between_kills {
            forecasts.push(shown["tokligence"]["forecast"].clone());
            kill(&mut cluster, &load, kills).await;
            (last_kill, kills) = (Instant::now(), kills + 1);
        }
        sleep(Duration::from_millis(250)).await;
    };
    let with = load.take_waits();
    drop(load);

    let [responses, errors] = results(&cluster.clients[0], &shown).await;
    assert!(kills >= 1 && errors.iter().all(|error| error["error"]["code"] == "request_lost"), "{errors:?}");
    let mut calls: HashMap<String, u64> = HashMap::new();
    upstream_prompts(&cluster.upstream)
        .into_iter()
        .filter(|text| text != "person")
        .for_each(|text| *calls.entry(text).or_default() += 1);
    let total_calls: u64 = calls.values().sum();
    assert!(calls.values().all(|calls| *calls <= 2), "{:?}", calls.iter().max_by_key(|(_, calls)| **calls));
    // A node can be killed while it retries the lines of the previously killed node, or after it commits a line but
    // before it sends the upstream request.
    let lost_unsent = errors.len().saturating_sub(calls.values().filter(|calls| **calls == 2).count());
    assert!(lost_unsent <= 2 && errors.len() <= LIMIT as usize / 2, "{} were lost twice", errors.len());
    wait_until(async || recorded_calls(&cluster.clients[0], "test").await >= total_calls).await;

    // Measure utilization from the batch's first line to the last line that waited for capacity.
    let all = cluster.upstream.calls();
    let of_lines: Vec<u64> = all
        .iter()
        .filter(|call| call.json()["messages"][0]["content"] != "person")
        .map(|call| call.arrived_us)
        .collect();
    let time = of_lines[0]..of_lines[of_lines.len() - 1];
    let seconds = (time.end - time.start) as f64 / 1e6;
    let used = all.iter().filter(|call| time.contains(&call.arrived_us)).count() as f64 / (f64::from(LIMIT) * seconds);
    let end = jiff::Timestamp::from_second(shown["completed_at"].as_i64().unwrap()).unwrap();
    let at = |forecast: &Value, which: &str| forecast[which].as_str().map(|at| at.parse::<jiff::Timestamp>().unwrap());
    let held =
        forecasts.iter().filter(|one| at(one, "earliest") <= Some(end) && Some(end) <= at(one, "latest")).count();
    report(&format!(
        "{count} lines in {seconds:.0} s, {kills} kills: {} answers, {} errors, {} calls made again; {:.1} % of the limit used; people waited \
         {with:?} ms (for capacity, in all; median, 90, 95, 99 %), without the batch {without:?}; {held} of {} forecasts held the end",
        responses.len(),
        errors.len(),
        total_calls as usize - calls.len(),
        100.0 * used,
        forecasts.len(),
    ));
    if let Some(without) = without {
        assert!(used >= 0.95 && with[0][1] <= without[0][1] + 10.0 && with[1][0] <= without[1][0] + 2.0);
    }
}

#[tokio::test]
#[ignore = "long"]
async fn a_permanently_dead_node_loses_no_file_and_its_requests_are_retried_once() {
    let cluster =
        ClusterBuilder::new(GATEWAYD, 3).pool("m", |pool| pool).set("batches.max_concurrent_without_limits", 2);
    let mut cluster = cluster.script(Reply::tokens(1).held()).start().await.unwrap();
    let victim = cluster.leader().await.unwrap() - 1;
    let file = upload(&cluster.clients[victim], "kept").await;
    let holders = |cluster: &Cluster| {
        let has = |node: &&support::GatewayProcess| {
            node.data_dir().join("files").join(&file["file-".len()..]).join("0").exists()
        };
        cluster.nodes.iter().filter(has).count()
    };
    assert_eq!(holders(&cluster), 2);
    let batch = create(&cluster.clients[victim], &lines(200)).await;
    cluster.upstream.wait_in_flight(6).await;
    cluster.nodes[victim].kill9().await.unwrap();
    cluster.upstream.open();
    let client = &cluster.clients[(victim + 1) % 3];
    let batch = wait_for_end(client, &batch).await;
    assert_eq!((results(client, &batch).await[0].len(), cluster.upstream.stats().requests), (200, 202));
    for node in [1, 2] {
        assert_eq!(
            call(&cluster.clients[(victim + node) % 3], Method::GET, &format!("/v1/files/{file}/content")).await.body,
            "kept"
        );
    }
    // The file is replicated to a second live node again.
    let recovered = async {
        while holders(&cluster) < 3 {
            sleep(Duration::from_millis(200)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(45), recovered).await.unwrap();
    cluster.restart(victim + 1).await.unwrap();
    wait_until(async || recorded_calls(&cluster.clients[0], "test").await == 202).await;
}

#[tokio::test]
async fn a_line_lost_twice_fails_and_a_graceful_stop_loses_none() {
    let mut app = app().pool("m", |pool| pool.concurrent(1)).script(Reply::tokens(1).held()).start().await.unwrap();
    let batch = create(&app.client, &lines(1)).await;
    for calls in 1..=2 {
        app.upstream.wait_arrived(calls).await;
        app.gateway.kill9().await.unwrap();
        app.restart().await.unwrap();
    }
    let batch = wait_for_end(&app.client, &batch).await;
    assert_eq!(results(&app.client, &batch).await[1][0]["error"]["code"], "request_lost");
    assert_eq!(app.upstream.stats().requests, 2);

    let batch = create(&app.client, &lines(20)).await;
    app.upstream.wait_arrived(3).await;
    app.gateway.sigterm().unwrap();
    wait_for_release(&app, 1).await;
    app.upstream.open();
    app.gateway.wait_exit(crate::rig::TEST_TIMEOUT).await.unwrap();
    assert_eq!(app.upstream.stats().requests, 3);
    app.restart().await.unwrap();
    assert_eq!(
        (&wait_for_end(&app.client, &batch).await["request_counts"]["completed"], app.upstream.stats().requests),
        (&json!(20), 22)
    );
}

#[tokio::test]
async fn a_line_only_queued_on_a_dead_node_keeps_both_attempts() {
    let mut app = app().pool("m", |pool| pool.concurrent(1)).script(Reply::tokens(1).held()).start().await.unwrap();
    let batch = create(&app.client, &lines(8)).await;
    // Each process owns all the lines and sends an upstream request for one line.
    for calls in 1..=4 {
        app.upstream.wait_arrived(calls).await;
        app.gateway.kill9().await.unwrap();
        app.restart().await.unwrap();
    }
    app.upstream.open();
    let [responses, errors] = results(&app.client, &wait_for_end(&app.client, &batch).await).await;
    // Four upstream requests were lost. Each line that ended in an error accounts for two of them.
    assert!(errors.len() <= 2 && responses.len() + errors.len() == 8, "{errors:?}");
    assert_eq!(app.upstream.stats().requests as usize, 4 + responses.len());
}

/// Marking a line as sent takes three round trips, which is longer than its admission is valid.
#[tokio::test]
#[ignore = "long"]
async fn with_a_distant_database_only_the_running_line_is_marked_as_sent() {
    let server = PostgresServer::start().unwrap();
    let link = Link::start(server.address()).await.unwrap();
    let url = server.create_database("batches").unwrap();
    let url = url.replace(&server.address().to_string(), &link.address().to_string());
    let app = app().pool("m", |pool| pool.concurrent(1)).set("identity.database_url", url);
    let app = app.script(Reply::tokens(1).held()).start().await.unwrap();
    link.set_distance(Distance::ms(50));
    let batch = create(&app.client, &lines(8)).await;
    app.upstream.wait_arrived(1).await;
    assert_eq!(server.sql("batches", "SELECT count(*) FROM batch_lines WHERE is_sent = 1").unwrap(), "1");
    app.upstream.open();
    let batch = wait_for_end(&app.client, &batch).await;
    assert_eq!((&batch["request_counts"]["completed"], app.upstream.stats().requests), (&json!(8), 8));
}

#[tokio::test]
async fn the_forecast_uses_past_weeks_and_a_database_failure_costs_no_attempt() {
    let mut server = PostgresServer::start().unwrap();
    let app =
        app().pool("m", |pool| pool.rps(20)).set("identity.database_url", server.create_database("batches").unwrap());
    let app = app.script(Reply::tokens(1).held()).start().await.unwrap();
    // Record 19 interactive requests per second for the whole day one week ago.
    let last_week = "INSERT INTO usage_groups (key_id, user_id, team_id, model, provider, tag, last_day) VALUES ('k', '', '', 'm', 'm', '', 0); \
        INSERT INTO usage_quarters SELECT extract(epoch FROM now())::bigint / 900 - 7 * 96 + later, id, 0, 19 * 900, 0, 0, 0, 0, 0, 0, 0 \
        FROM usage_groups, generate_series(-8, 104) AS later";
    server.sql("batches", last_week).unwrap();
    let batch = batch_path(&create_with(&app.client, &lines(120), "1m", &[]).await);
    let shown = wait_for_batch(&app.client, &batch, |batch| batch["tokligence"]["forecast"].is_object()).await;
    let forecast = &shown["tokligence"]["forecast"];
    let likely = forecast["likely"].as_str().unwrap().parse::<jiff::Timestamp>().unwrap().as_second()
        - shown["created_at"].as_i64().unwrap();
    assert!((120..150).contains(&likely) && forecast["past_weeks"] == 1 && forecast["is_in_time"] == false, "{shown}");

    app.upstream.wait_arrived(20).await;
    server.kill().unwrap();
    app.upstream.open();
    assert_eq!(call(&app.client, Method::GET, &batch).await.status, 503);
    assert_eq!(app.client.chat(&sized_body("m", "person", 50)).await.unwrap().status, 200);
    // Let the database outage last while the running lines complete.
    sleep(Duration::from_secs(6)).await;
    server.restart().unwrap();
    let batch = wait_for_end(&app.client, &batch).await;
    assert_eq!((results(&app.client, &batch).await[0].len(), app.upstream.stats().requests), (120, 121));
}

#[tokio::test]
async fn with_per_node_databases_the_node_that_knows_the_key_runs_the_batch() {
    let mut cluster = ClusterBuilder::new(GATEWAYD, 3).pool("m", |pool| pool.concurrent(4)).start().await.unwrap();
    let node = &mut cluster.nodes[2];
    node.kill9().await.unwrap();
    node.set_config(node.config().unwrap().clone().set("identity.database_url", ""));
    cluster.restart(3).await.unwrap();
    cluster.leader().await.unwrap();
    let client = cluster.clients[2].with_key(&cluster.clients[2].create_key(&json!({ "name": "here" })).await.unwrap());
    let batch = wait_for_end(&client, &create(&client, &lines(30)).await).await;
    assert_eq!(results(&client, &batch).await[0].len(), 30);
}
