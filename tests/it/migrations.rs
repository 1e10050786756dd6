//! Tests migrations: from LiteLLM, from one database to another under traffic, and from a spreadsheet month after
//! month.

use crate::command::{cli_json, command, gateway, output_text, run};
use crate::rig::{GATEWAYD, TEST_TIMEOUT, app, sized_body, speed_aim, usage_rows, wait_until};
use reqwest::Method;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use std::io::Write;
use std::os::unix::fs::PermissionsExt;
use std::process::Output;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;
use support::{Cluster, ClusterBuilder, GatewayClient, PostgresServer};
use tokio::io::AsyncBufReadExt;

const PROXY: &str = r#"
model_list:
  - model_name: chat
    litellm_params: { model: openai/behind, api_base: os.environ/UPSTREAM_URL, api_key: os.environ/UPSTREAM_KEY, rpm: 6000 }
    model_info: { input_cost_per_token: 0.000001, output_cost_per_token: 0.000002, access_groups: [all-day] }
  - model_name: "openai/*"
    litellm_params: { model: "openai/*", api_base: os.environ/UPSTREAM_URL, api_key: os.environ/UPSTREAM_KEY }
router_settings:
  model_group_alias: { old-name: chat }
  fallbacks: [ { chat: [made-in-pages] } ]
general_settings: { master_key: sk-the-master, database_url: os.environ/NOT_HERE }
"#;

/// Creates the LiteLLM proxy's database and returns its URL. Each key in the SQL fixture is replaced with its hash.
pub(crate) fn proxy_database(server: &PostgresServer) -> String {
    let url = server.create_database("litellm").unwrap();
    let mut sql = include_str!("migrations/litellm.sql").to_owned();
    while let Some(at) = sql.rfind("{HASH:sk-") {
        let end = at + sql[at..].find('}').unwrap();
        let hash = hex::encode(Sha256::digest(&sql[at + 6..end]));
        sql.replace_range(at..=end, &hash);
    }
    server.sql("litellm", &sql).unwrap();
    url
}

/// Runs `gateway import litellm` against a node.
async fn import(cluster: &Cluster, database: &str, more: &[&str]) -> Output {
    let file = cluster.dir().join("config.yaml");
    std::fs::write(&file, PROXY).unwrap();
    let node = &cluster.nodes[1];
    let upstream = cluster.upstream.base_url();
    let args = ["import", "litellm", file.to_str().unwrap(), "--database", database, "--output", "json"];
    let mut command = command(&[&args, more].concat());
    command.env("TOKLIGENCE_ENDPOINT", node.base_url()).env("TOKLIGENCE_ADMIN_KEY", node.admin_key().unwrap());
    command.env("UPSTREAM_URL", upstream).env("UPSTREAM_KEY", "sk-up").env("LITELLM_SALT_KEY", "sk-salt-of-a-test");
    tokio::time::timeout(TEST_TIMEOUT * 3, command.output()).await.unwrap().unwrap()
}

#[tokio::test]
#[ignore = "long"]
async fn imported_litellm_keys_work_unchanged_on_every_node() {
    let server = PostgresServer::start().unwrap();
    let database = proxy_database(&server);
    let cluster = ClusterBuilder::new(GATEWAYD, 3).start().await.unwrap();
    let read = |output: &Output| -> Value {
        assert_eq!(output.status.code(), Some(0), "{}", output_text(output));
        serde_json::from_slice(&output.stdout).unwrap()
    };
    let planned = read(&import(&cluster, &database, &["--dry-run"]).await);
    assert_eq!((&planned["people"]["made"], &planned["people"]["done"]), (&json!(11), &json!(false)), "{planned}");
    let (_, keys) = cluster.clients[0].admin(Method::GET, "/keys", None).await.unwrap();
    assert_eq!(keys["keys"].as_array().unwrap().len(), 1, "nothing was changed yet");

    let taken = read(&import(&cluster, &database, &[]).await);
    assert_eq!((&taken["people"]["made"], &taken["spent"]["counted"]), (&json!(11), &json!(4)), "{taken}");
    let text = taken.to_string();
    assert!(!text.contains("sk-up") && !text.contains("sk-of-the-provider"), "secrets are shown nowhere: {text}");
    // Wait until every node has the imported models and the exhausted budgets.
    for client in &cluster.clients {
        wait_until(async || client.chat(&sized_body("made-in-pages", "x", 60)).await.unwrap().status == 200).await;
        let spent = client.with_key("sk-spent-000000000003");
        wait_until(async || spent.chat(&sized_body("chat", "x", 60)).await.unwrap().status == 429).await;
    }
    for (key, model, expected) in [
        ("sk-of-the-team-000001", "chat", 200),
        ("sk-of-the-team-000001", "openai/gpt-9", 403),
        ("sk-of-ida-00000000002", "quick", 200),
        ("sk-of-ida-00000000002", "made-in-pages", 403),
        ("sk-1234", "old-name", 200),
        ("sk-1234", "openai/gpt-9", 200),
        ("sk-blocked-0000000004", "chat", 401),
        ("sk-expired-0000000005", "chat", 401),
        ("sk-of-closed-00000006", "chat", 401),
        ("sk-new-00000000000007", "chat", 200),
        ("sk-old-00000000000007", "chat", 200),
        ("sk-the-master", "chat", 401),
    ] {
        for client in &cluster.clients {
            let reply = client.with_key(key).chat(&sized_body(model, "x", 60)).await.unwrap();
            assert_eq!(reply.status, expected, "{key} {model}");
        }
    }
    let upstream_models: Vec<String> =
        cluster.upstream.calls().iter().map(|call| call.json()["model"].to_string()).collect();
    assert!(upstream_models.contains(&"\"gpt-9\"".to_owned()), "a pattern drops its prefix: {upstream_models:?}");
    let quota = cli_json(&cluster.nodes[0], &["budget", "show", "key:maps-backend"]).await;
    let used = quota["quotas"][0]["used"].as_u64().unwrap();
    assert!((3_000_000_000..3_100_000_000).contains(&used), "what was spent there counts here: {quota}");
    let report = cli_json(
        &cluster.nodes[0],
        &["usage", "export", "--by", "key", "--since", "2026-11-01", "--until", "2026-11-30"],
    )
    .await;
    let ida = report["sums"].as_array().unwrap().iter().find(|row| row["name"] == "ida").unwrap().clone();
    assert_eq!((&ida["calls"], &ida["cost_nano_usd"]), (&json!(7), &json!(4_000_000_000_u64)), "{report}");

    // A second import applies what has changed in LiteLLM since, and keeps the changes made in the gateway.
    cli_json(&cluster.nodes[0], &["key", "update", "ida", "--rpm", "77"]).await;
    let hash = |key: &str| hex::encode(Sha256::digest(key));
    let changes = format!(
        "UPDATE \"LiteLLM_VerificationToken\" SET max_budget = 9, spend = 4 WHERE token = '{}'; \
         DELETE FROM \"LiteLLM_VerificationToken\" WHERE key_alias = 'chosen'",
        hash("sk-of-the-team-000001")
    );
    server.sql("litellm", &changes).unwrap();
    let again = read(&import(&cluster, &database, &[]).await);
    assert_eq!((&again["people"]["made"], &again["people"]["changed"]), (&json!(0), &json!(1)), "{again}");
    assert_eq!((&again["spent"]["counted"], &again["models"]["changes"]), (&json!(1), &json!([])), "{again}");
    let budget = cli_json(&cluster.nodes[2], &["key", "show", "maps-backend"]).await;
    assert_eq!(budget["budget_day_nano_usd"], json!(9_000_000_000_u64));
    assert_eq!(cli_json(&cluster.nodes[2], &["key", "show", "ida"]).await["rpm"], 77);
    for client in &cluster.clients {
        let gone = client.with_key("sk-1234");
        wait_until(async || gone.chat(&sized_body("chat", "x", 60)).await.unwrap().status == 401).await;
    }
    // The imported keys get an expiration date.
    let listed = output_text(&gateway(&cluster.nodes[0], &["key", "list", "--imported"]).await);
    assert!(listed.contains("maps-backend") && !listed.contains("test"), "{listed}");
    cli_json(&cluster.nodes[0], &["key", "expire-imported", "--on", "2036-01-31"]).await;
    let ends = cli_json(&cluster.nodes[0], &["key", "show", "ida"]).await["expires_at"].to_string();
    assert!(ends.contains("2036-02-01T00:00:00"), "{ends}");
}

/// Tries one node after another, like a load balancer, until a node accepts the connection.
async fn ask_any(clients: &[GatewayClient]) -> u16 {
    for _ in 0..200 {
        for client in clients {
            if let Ok(reply) = client.chat(&sized_body("m", "x", 60)).await {
                return reply.status;
            }
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    0
}

/// Fills a database that has one user, one key and one usage record with many copies of each.
fn fill(server: &PostgresServer, users: u64, rows: u64) {
    let copies = |table: &str, overrides: &str, count: u64| {
        format!(
            "INSERT INTO {table} SELECT made.* FROM (SELECT one FROM {table} AS one LIMIT 1) AS first, generate_series(1, {count}) AS n, \
             LATERAL json_populate_record(first.one, json_build_object({overrides})) AS made;"
        )
    };
    let id = "'id', '\\x' || lpad(to_hex(n), 32, '0')";
    let statements = [
        copies("users", &format!("{id}, 'name', 'person-' || n, 'email', n || '@example.com'"), users),
        copies("api_keys", &format!("{id}, 'name', 'key-' || n, 'key_hash', sha256(n::text::bytea)::text"), users),
        copies(
            "usage_entries",
            "'request_id', 'req_' || lpad(to_hex(n), 32, '0'), 'started_at', (first.one).started_at - n::bigint * 1000000",
            rows,
        ),
    ];
    server.sql("old", &statements.concat()).unwrap();
}

/// Switches three nodes to another database under traffic.
///
/// By default, the source is an embedded database with a few rows. With `MOVE_ROWS` and `MOVE_PEOPLE` (`make move`), it
/// is a PostgreSQL database with that many rows and users.
#[tokio::test]
async fn three_nodes_switch_databases_without_rejecting_requests() {
    let size = |name: &str| std::env::var(name).ok().map(|size| size.parse::<u64>().unwrap());
    let many = size("MOVE_ROWS").map(|rows| (size("MOVE_PEOPLE").unwrap_or(10), rows));
    let server = PostgresServer::start().unwrap();
    let url = server.create_database("next").unwrap();
    let cluster = ClusterBuilder::new(GATEWAYD, 3).pool("m", |pool| pool);
    let cluster = match many {
        Some(_) => cluster.set("identity.database_url", server.create_database("old").unwrap()),
        None => cluster,
    };
    let mut cluster = cluster.start().await.unwrap();
    let old = match many {
        Some(_) => server.url("old"),
        None => format!("sqlite:{}", cluster.dir().join("identity.db").display()),
    };
    for client in &cluster.clients {
        assert_eq!(client.chat(&sized_body("m", "x", 60)).await.unwrap().status, 200);
    }
    usage_rows(&cluster.clients[0], 3).await;
    if let Some((users, rows)) = many {
        cli_json(&cluster.nodes[0], &["user", "create", "ann", "--email", "ann@example.com"]).await;
        fill(&server, users, rows);
    }
    let stop = Arc::new(AtomicBool::new(false));
    let sent = Arc::new(AtomicU64::new(0));
    let longest = Arc::new(AtomicU64::new(0));
    let clients = Arc::new(std::sync::Mutex::new(cluster.clients.clone()));
    let traffic = tokio::spawn({
        let stop = stop.clone();
        let sent = sent.clone();
        let longest = longest.clone();
        let clients = clients.clone();
        async move {
            while !stop.load(Ordering::Relaxed) {
                let now = clients.lock().unwrap().clone();
                let since = support::clock::boot_us();
                assert_eq!(ask_any(&now).await, 200, "a request was rejected");
                longest.fetch_max(support::clock::elapsed_since(since).as_millis() as u64, Ordering::Relaxed);
                sent.fetch_add(1, Ordering::Relaxed);
            }
        }
    });
    let endpoints: Vec<String> = cluster.nodes.iter().map(support::GatewayProcess::base_url).collect();
    let endpoints = endpoints.join(",");
    let key = cluster.nodes[0].admin_key().unwrap();
    let args = ["database", "move", "--from", &old, "--to", &url, "--endpoint", &endpoints, "--admin-key", &key];
    let started = support::clock::boot_us();
    let mut moving =
        command(&args).stdout(std::process::Stdio::piped()).stderr(std::process::Stdio::piped()).spawn().unwrap();
    let mut output = tokio::io::BufReader::new(moving.stdout.take().unwrap()).lines();
    let wait = TEST_TIMEOUT * if many.is_some() { 60 } else { 1 };
    let first = tokio::time::timeout(wait, output.next_line()).await.unwrap().unwrap();
    assert!(first.as_ref().is_some_and(|line| line.contains("Copied all data to")), "{first:?}");
    let copied = support::clock::elapsed_since(started);
    // A key is created while the nodes switch over.
    let late = cluster.clients[0].create_key(&json!({ "name": "late" })).await.unwrap();
    for node in 1..=3 {
        let config = cluster.nodes[node - 1].config().unwrap().clone().set("identity.database_url", url.as_str());
        let listen = cluster.nodes[node - 1].address().to_owned();
        cluster.nodes[node - 1].set_config(config.set("http.listen", listen));
        cluster.nodes[node - 1].sigterm().unwrap();
        cluster.nodes[node - 1].wait_exit(TEST_TIMEOUT).await.unwrap();
        cluster.restart(node).await.unwrap();
        (*clients.lock().unwrap()).clone_from(&cluster.clients);
        cluster.leader().await.unwrap();
    }
    let ended = tokio::time::timeout(TEST_TIMEOUT * 2, moving.wait()).await;
    assert!(ended.unwrap().unwrap().success(), "the process exits automatically");
    stop.store(true, Ordering::Relaxed);
    traffic.await.unwrap();
    let sent = sent.load(Ordering::Relaxed);
    assert!(sent > 20);
    for client in &cluster.clients {
        assert_eq!(client.with_key(&late).chat(&sized_body("m", "x", 60)).await.unwrap().status, 200);
    }
    // Every request has a usage record, including the requests that were recorded in the old database.
    let all = sent + 3 + 3 + many.map_or(0, |(_, rows)| rows);
    let count = "SELECT count(*) FROM usage_entries";
    wait_until(async || server.sql("next", count).is_ok_and(|count| count.trim() == all.to_string())).await;
    let used = cli_json(&cluster.nodes[0], &["database", "status"]).await;
    let names: Vec<&str> = used["nodes"].as_array().unwrap().iter().filter_map(|node| node["name"].as_str()).collect();
    assert!(names.len() == 3 && names.iter().all(|name| name.ends_with("/next")), "{used}");
    if let Some((users, rows)) = many {
        let copied = copied.as_secs_f64();
        let longest = longest.load(Ordering::Relaxed);
        let _ = writeln!(
            std::io::stderr(),
            "{users} people, {rows} usage rows: there after {copied:.0} s; {sent} requests meanwhile, none refused, the longest {longest} ms"
        );
    }
}

#[tokio::test]
async fn a_spreadsheet_stays_the_source_of_truth_across_monthly_imports() {
    let app = app().pool("m", |pool| pool).start().await.unwrap();
    cli_json(&app.gateway, &["team", "create", "Süd"]).await;
    let file = app.gateway.data_dir().with_extension("csv");
    let keys = app.gateway.data_dir().with_extension("keys");
    let sync = async |text: &str, more: &[&str]| {
        std::fs::write(&file, text).unwrap();
        let args = ["user", "sync", file.to_str().unwrap()];
        gateway(&app.gateway, &[&args, more].concat()).await
    };
    let first =
        "Name;E-Mail;Team;Budget USD\nAnn Lee;ann@example.com;Süd;75,50\nTom Weiß;tom@example.com;Süd;1.000,00\n";
    let ambiguous = output_text(&sync(&first.replace(",00", ""), &["--dry-run"]).await);
    assert!(ambiguous.contains("could mean 1000 or 1.000"), "{ambiguous}");
    let planned = output_text(&sync(first, &["--dry-run"]).await);
    assert!(planned.contains("Tom Weiß") && planned.contains("$1,000.00"), "{planned}");
    assert!(output_text(&sync(first, &[]).await).contains("not confirmed"), "no user is changed without confirmation");
    let applied = sync(first, &["--yes", "--keys", keys.to_str().unwrap()]).await;
    assert!(output_text(&applied).contains("2 created") && applied.status.success(), "{}", output_text(&applied));
    let mode = std::fs::metadata(&keys).unwrap().permissions().mode();
    let text = std::fs::read_to_string(&keys).unwrap();
    assert_eq!(mode & 0o777, 0o600);
    let key = text.lines().find(|line| line.starts_with("Tom")).unwrap().rsplit(',').next().unwrap().to_owned();
    let toms = app.client.with_key(&key);
    assert_eq!(toms.chat(&sized_body("m", "x", 60)).await.unwrap().status, 200);

    let next = "Name;E-Mail;Team;Budget USD\nAnn Lee;ann@example.com;Süd;80\nKim;kim@example.com;;\n";
    let changed = output_text(&sync(next, &["--yes", "--suspend-missing"]).await);
    assert!(changed.contains("1 created, 1 updated, 1 suspended"), "{changed}");
    wait_until(async || toms.chat(&sized_body("m", "x", 60)).await.unwrap().status == 401).await;
    cli_json(&app.gateway, &["user", "resume", "Tom Weiß"]).await;
    wait_until(async || toms.chat(&sized_body("m", "x", 60)).await.unwrap().status == 200).await;
    let again = output_text(&sync(next, &["--yes"]).await);
    assert!(again.contains("2 users unchanged"), "{again}");
    let invalid = sync("Name;Budget USD\nAnn Lee;0\nSumme;80\n", &["--yes"]).await;
    let invalid_output = output_text(&invalid);
    assert!(
        invalid_output.contains("0 is not a valid limit") && invalid_output.contains("a totals row"),
        "{invalid_output}"
    );
    assert!(!invalid.status.success());
}

#[tokio::test]
async fn litellm_request_fields_are_handled_or_reported_and_never_forwarded() {
    let app = app().pool("m", |pool| pool).set("prices.m.input_nano_usd_per_1k", 1_000_000).start().await.unwrap();
    let mut body = sized_body("m", "x", 60);
    body["metadata"] = json!({ "tags": ["search"], "run": "7" });
    body["num_retries"] = json!(3);
    let reply = app.client.chat_with(&body, &[("x-litellm-timeout", "3")]).await.unwrap();
    assert_eq!(reply.status, 200);
    let left_out = reply.headers.get("x-tokligence-left-out").unwrap().to_str().unwrap();
    assert_eq!(left_out, "num_retries, x-litellm-timeout");
    let sent = app.upstream.calls().last().unwrap().json();
    assert_eq!((&sent["metadata"], &sent["num_retries"]), (&json!({ "run": "7" }), &Value::Null));
    let tagged = app.client.chat_with(&sized_body("m", "x", 60), &[("x-litellm-tags", "eu,b")]).await.unwrap();
    assert_eq!(tagged.status, 200);
    let rows = usage_rows(&app.client, 2).await;
    let tags: Vec<&str> = rows.iter().filter_map(|row| row["tag"].as_str()).collect();
    assert!(tags.contains(&"search") && tags.contains(&"eu"), "{rows:?}");

    // A key can read its own details the way scripts request them, but cannot read those of other keys.
    let key =
        app.client.create_key(&json!({ "name": "asks", "budget_nano_usd": 2_000_000_000, "rpm": 60 })).await.unwrap();
    let ask = async |client: &GatewayClient, path: &str| {
        let response = client.request(Method::GET, path).send().await.unwrap();
        (response.status().as_u16(), response.json::<Value>().await.unwrap())
    };
    let key_client = app.client.with_key(&key);
    let (status, info) = ask(&key_client, "/key/info").await;
    assert_eq!(
        (status, &info["info"]["max_budget"], &info["info"]["key_alias"]),
        (200, &json!(2.0), &json!("asks")),
        "{info}"
    );
    assert_eq!(ask(&key_client, &format!("/key/info?key={}", app.client.key())).await.0, 403);
    let admin = app.client.with_key(app.client.admin_key());
    let (status, other) = ask(&admin, &format!("/key/info?key={key}")).await;
    assert!(status == 200 && !other.to_string().contains(&key), "{other}");
    let today: String = store::format::rfc3339(base::clock::wall_us()).chars().take(10).collect();
    let (status, spent) = ask(&admin, &format!("/spend/logs?start_date={today}&end_date={today}")).await;
    assert!(status == 200 && spent[0]["spend"].as_f64() > Some(0.0) && spent[0]["startTime"] == *today, "{spent}");
}

#[tokio::test]
async fn a_profile_and_a_suspension_apply_on_all_nodes_within_a_second() {
    let cluster = ClusterBuilder::new(GATEWAYD, 3).pool("m", |pool| pool).start().await.unwrap();
    cli_json(&cluster.nodes[0], &["profile", "set", "basic", "--requests-per-day", "100"]).await;
    let key = cluster.clients[0].create_key(&json!({ "name": "app", "profile": "basic" })).await.unwrap();
    let clients: Vec<GatewayClient> = cluster.clients.iter().map(|client| client.with_key(&key)).collect();
    let all = async |expected: u16| {
        for client in &clients {
            wait_until(async || client.chat(&sized_body("m", "x", 60)).await.unwrap().status == expected).await;
        }
    };
    all(200).await;
    for (args, expected) in [
        (&["profile", "set", "basic", "--requests-per-day", "1"][..], 429),
        (&["profile", "set", "basic", "--requests-per-day", "1000"], 200),
        (&["key", "suspend", "app"], 401),
        (&["key", "resume", "app"], 200),
    ] {
        cli_json(&cluster.nodes[1], args).await;
        let since = support::clock::boot_us();
        all(expected).await;
        let took = support::clock::elapsed_since(since);
        speed_aim(took < Duration::from_secs(2), (args, took));
    }
    let rejected = run(&["key", "create", "x", "--expires", "tomorrow"]).await;
    assert!(output_text(&rejected).contains("a date such as 2027-01-31"));
}
