//! Tests the commands that explain decisions about requests (`why`, `preview`, `advise` and `damage`), as users and
//! scripts run them.

use crate::command::{cli_json, gateway, output_text, run};
use crate::rig::{
    GATEWAYD, app, client_with, join_replies, prompt_tokens, sized_body, spawn_chat, usage_rows, wait_for_queued,
    wait_until,
};
use reqwest::Method;
use serde_json::{Value, json};
use std::time::Duration;
use support::{ChatReply, ClusterBuilder, GatewayClient, GatewayProcess, PostgresServer, Reply, TestApp};

/// The price of one cent per token, in nano-USD per 1,000 tokens. A request of 100 tokens costs one dollar.
const CENT: i64 = 10_000_000_000;

fn hundred_token_reply() -> Reply {
    Reply::tokens(100 - prompt_tokens("x")).prompt_tokens(prompt_tokens("x"))
}

async fn start_with_prices(reply: Reply) -> TestApp {
    let app = app().pool("m", |pool| pool).script(reply).set("prices.m.input_nano_usd_per_1k", CENT);
    app.set("prices.m.output_nano_usd_per_1k", CENT).start().await.unwrap()
}

async fn send_chat(client: &GatewayClient) -> ChatReply {
    client.chat(&sized_body("m", "x", 100)).await.unwrap()
}

fn id(reply: &ChatReply) -> &str {
    reply.header("x-request-id")
}

fn explanation_text(explanation: &Value) -> String {
    let all: Vec<&str> = explanation["sentences"].as_array().unwrap().iter().map(|one| one.as_str().unwrap()).collect();
    assert_eq!(all.len(), 3, "{explanation}");
    all.join(" ")
}

/// Maps each line's key to the line's value of `field`. A line without a key is listed as `others`.
fn field_by_key(lines: &Value, field: &str) -> Value {
    let lines = lines.as_array().unwrap().iter();
    lines.map(|line| (line["key"].as_str().unwrap_or("others").to_owned(), line[field].clone())).collect()
}

/// Runs `gateway` with an ordinary API key instead of an admin key, and returns the output.
async fn run_as_caller(node: &GatewayProcess, key: &str, args: &[&str]) -> String {
    output_text(&run(&[args, &["--endpoint", &node.base_url(), "--api-key", key]].concat()).await)
}

#[tokio::test]
async fn any_node_explains_a_rejection_after_a_crash_naming_others_only_to_leads_and_admins() {
    let database = PostgresServer::start().unwrap();
    let cluster = ClusterBuilder::new(GATEWAYD, 3).pool("m", |pool| pool).script(hundred_token_reply());
    let cluster = cluster.set("prices.m.input_nano_usd_per_1k", CENT).set("prices.m.output_nano_usd_per_1k", CENT);
    let mut cluster =
        cluster.set("identity.database_url", database.create_database("why").unwrap()).start().await.unwrap();
    let admin = cluster.clients[0].clone();
    cli_json(&cluster.nodes[0], &["team", "create", "core", "--budget-usd-per-day", "4"]).await;
    cli_json(&cluster.nodes[0], &["team", "create", "sales"]).await;
    let mut keys = Vec::new();
    for (name, team) in [("looper", "core"), ("search", "core"), ("stranger", "sales")] {
        keys.push(admin.create_key(&json!({ "name": name, "team": team })).await.unwrap());
    }
    let mut answered = Vec::new();
    for (node, key) in [(0, 0), (1, 0), (2, 0), (0, 1)] {
        answered.push(send_chat(&cluster.clients[node].with_key(&keys[key])).await);
    }
    let rejected = send_chat(&cluster.clients[2].with_key(&keys[1])).await;
    assert_eq!((answered.iter().filter(|reply| reply.status == 200).count(), rejected.status), (4, 429));
    assert!(rejected.json()["error"]["message"].as_str().unwrap().ends_with(&format!("(request {})", id(&rejected))));
    // Kill the nodes before they ship any records.
    for node in &mut cluster.nodes {
        node.kill9().await.unwrap();
    }
    futures_util::future::join_all(cluster.nodes.iter_mut().map(|node| node.restart()))
        .await
        .into_iter()
        .for_each(Result::unwrap);
    let node = &cluster.nodes[1];
    for reply in answered.iter().chain([&rejected]) {
        wait_until(async || gateway(node, &["why", id(reply)]).await.status.success()).await;
    }

    let explanation = cli_json(node, &["why", id(&rejected)]).await;
    let text = explanation_text(&explanation);
    assert!(
        text.starts_with("On 20")
            && text.contains(" UTC, the request from key \"search\" to model \"m\" was rejected with status 429"),
        "{text}"
    );
    let reason = "Team \"core\" has a limit of $4.00 per day. At that time, $4.00 had already been used (25% by this \
               caller), and this request needed $1.00. The limit resets on";
    assert!(
        text.contains(reason)
            && text.ends_with("at 00:00 UTC. To raise the limit, ask an admin.")
            && !text.contains("looper"),
        "{text}"
    );
    assert_eq!(
        (&explanation["node"], field_by_key(&explanation["held_by"], "in_words")),
        (&json!(3), json!({ "looper": "$3.00", "search": "$1.00" }))
    );
    let first = cli_json(node, &["why", id(&answered[0])]).await;
    let tried = &first["tries"][0];
    assert_eq!((&first["outcome"], &tried["charged"]["cost_nano_usd"]), (&json!("served"), &json!(1_000_000_000)));
    assert_eq!((&tried["reserved"]["tokens"], &tried["price"]["input_nano_usd_per_1k"]), (&json!(100), &json!(CENT)));
    // Look up the request by key and time, and by pasting the error message that the client received.
    assert_eq!(cli_json(node, &["why", "search", "1s", "ago"]).await["id"], id(&rejected));
    let pasted = output_text(&gateway(node, &["why", &format!("(request {})", id(&rejected))]).await);
    assert!(
        pasted.contains("API keys that used the limit since") && pasted.lines().any(|line| line.starts_with("looper ")),
        "{pasted}"
    );

    let caller_view = run_as_caller(node, &keys[1], &["why", id(&rejected), "--output", "json"]).await;
    assert!(
        caller_view.contains("$4.00 per day") && !caller_view.contains("looper") && !caller_view.contains("held_by"),
        "{caller_view}"
    );
    assert!(run_as_caller(node, &keys[1], &["why", "now"]).await.contains("was rejected with status 429"));
    assert!(
        run_as_caller(node, &keys[2], &["why", id(&rejected)])
            .await
            .contains(&format!("Request {} was not found among your requests", id(&rejected)))
    );
    for (team, sees) in [("core", true), ("sales", false)] {
        cli_json(node, &["user", "create", team, "--team", team, "--role", "team_lead"]).await;
        let lead =
            cli_json(node, &["key", "create", &format!("lead-{team}"), "--user", team, "--scope", "admin"]).await;
        let args = ["why", id(&rejected), "--endpoint", &node.base_url(), "--admin-key", lead["key"].as_str().unwrap()];
        assert_eq!(output_text(&run(&args).await).contains("looper"), sees, "{team}");
    }
}

#[tokio::test]
async fn a_caller_sees_that_a_request_was_too_large_but_not_the_limit_of_the_model() {
    let app = app().pool("m", |pool| pool.tokens_per_sec(5).burst_tokens(5)).start().await.unwrap();
    let rejected = app.client.chat(&sized_body("m", &"x".repeat(400), 1_000)).await.unwrap();
    assert_eq!((rejected.status, rejected.json()["error"]["code"].as_str()), (400, Some("request_exceeds_limit")));
    wait_until(async || gateway(&app.gateway, &["why", id(&rejected)]).await.status.success()).await;
    let view = run_as_caller(&app.gateway, app.client.key(), &["why", id(&rejected), "--output", "json"]).await;
    assert_eq!(
        serde_json::from_str::<Value>(&view).unwrap()["limit"],
        json!({ "of": "m", "in_words": "the request was too large for the model's limits" })
    );
}

#[tokio::test]
async fn a_rejected_burst_is_explained_by_the_burst_allowance() {
    let app = start_with_prices(hundred_token_reply()).await;
    let client = client_with(&app, json!({ "name": "app", "rpm": 30 })).await;
    let burst = join_replies((0..8).map(|_| spawn_chat(&client, sized_body("m", "x", 100), &[])).collect()).await;
    let rejected: Vec<_> = burst.iter().filter(|reply| reply.status == 429).collect();
    assert!(!rejected.is_empty());
    for reply in rejected {
        let explanation = explanation_text(&cli_json(&app.gateway, &["why", id(reply)]).await);
        assert!(explanation.contains("its burst allowance was exhausted"), "{explanation}");
    }
}

#[tokio::test]
async fn a_provider_error_is_explained_as_an_upstream_error() {
    let app = start_with_prices(Reply::status(400)).await;
    let explanation = explanation_text(&cli_json(&app.gateway, &["why", id(&send_chat(&app.client).await)]).await);
    assert!(explanation.contains("failed with an upstream error (status 400)"), "{explanation}");
}

#[tokio::test]
async fn a_wait_is_explained_by_who_occupied_the_model_and_who_went_first() {
    let app = app().pool("m", |pool| pool.concurrent(1)).script(hundred_token_reply().held()).start().await.unwrap();
    let mut clients = Vec::new();
    for (name, tier) in [("holder", "standard"), ("batch", "external"), ("chat", "internal")] {
        clients.push(client_with(&app, json!({ "name": name, "tier": tier })).await);
    }
    let mut pending = vec![spawn_chat(&clients[0], sized_body("m", "x", 100), &[])];
    app.upstream.wait_arrived(1).await;
    for (count, client) in [(1, 1), (2, 2), (3, 2)] {
        pending.push(spawn_chat(&clients[client], sized_body("m", "x", 100), &[]));
        wait_for_queued(&app.client, count).await;
    }
    let late = clients[1].chat_with(&sized_body("m", "x", 100), &[("x-tokligence-timeout-ms", "200")]).await.unwrap();
    let leaves = spawn_chat(&clients[0], sized_body("m", "x", 100), &[]);
    wait_for_queued(&app.client, 4).await;
    leaves.abort();
    wait_for_queued(&app.client, 3).await;
    let timed_out = cli_json(&app.gateway, &["why", id(&late)]).await;
    assert!(
        explanation_text(&timed_out)
            .contains("The model was at capacity. The gateway returned: the request timed out in the queue."),
        "{timed_out}"
    );
    assert_eq!(
        (&timed_out["limit"]["in_words"], &timed_out["holders_unknown"]),
        (&json!("1 request at a time"), &json!(1))
    );
    app.upstream.open();
    let responses = join_replies(pending).await;
    usage_rows(&app.client, 4).await;

    let explanation = cli_json(&app.gateway, &["why", id(&responses[1])]).await;
    let text = explanation_text(&explanation);
    assert!(
        text.contains("succeeded after waiting")
            && text.contains("The model was at capacity, with 2 requests ahead of it."),
        "{text}"
    );
    assert_eq!(
        [field_by_key(&explanation["held_by"], "requests"), field_by_key(&explanation["went_first"], "requests")],
        [json!({ "holder": 1 }), json!({ "chat": 2 })]
    );
    assert!(
        (explanation["wait_us"].as_f64().unwrap() / 1_000.0 - responses[1].queue_wait_ms()).abs() < 100.0,
        "{explanation}"
    );
    let caller_view = run_as_caller(&app.gateway, clients[1].key(), &["why", id(&responses[1])]).await;
    assert!(
        caller_view.contains("m: the model was at capacity")
            && !caller_view.contains("chat")
            && !caller_view.contains("at a time"),
        "{caller_view}"
    );
    let left = cli_json(&app.gateway, &["why", "holder"]).await;
    assert!(explanation_text(&left).contains("was canceled by the client after waiting"), "{left}");

    let advice = cli_json(&app.gateway, &["advise"]).await;
    assert!(
        advice["binds_daily"][0]["sentence"]
            .as_str()
            .unwrap()
            .starts_with("The limit of 1 request at a time for m: reached on 1 of 1 day. It "),
        "{advice}"
    );
    let behind = advice["waits_behind"].as_array().unwrap().iter().find(|line| line["key"] == "batch").unwrap();
    assert_eq!(behind["behind"][0]["key"], "chat", "{advice}");
    let more = &advice["would_save"][0];
    assert!(
        more["model"] == "m" && more["changed"]["wait_total_ms"].as_u64() < more["today"]["wait_total_ms"].as_u64(),
        "{advice}"
    );
    assert!(
        output_text(&gateway(&app.gateway, &["advise"]).await).contains("gateway key update batch --tier standard")
    );
}

#[tokio::test]
async fn a_non_limit_outcome_is_explained_with_every_target_and_without_the_prompt() {
    let closed = format!("http://{}/v1", support::free_addresses(1).unwrap()[0]);
    let app = app().pool("m", move |pool| pool.set("base_url", closed).set("fallback", vec!["spare"]));
    let mut app = app.pool("spare", |pool| pool).start().await.unwrap();
    let served = app.client.chat(&sized_body("m", "my secret", 100)).await.unwrap();
    let explanation = cli_json(&app.gateway, &["why", id(&served)]).await;
    let tries = explanation["tries"].as_array().unwrap();
    assert_eq!(
        (&tries[0]["outcome"], &tries[tries.len() - 1]["model"]),
        (&json!("unreached"), &json!("spare")),
        "{explanation}"
    );
    assert!(explanation_text(&explanation).contains("could not be reached; then"), "{explanation}");

    let invalid_body =
        json!({ "model": "m", "max_tokens": "my secret", "messages": [{ "role": "user", "content": "my secret" }] });
    let invalid = app.client.chat(&invalid_body).await.unwrap();
    assert!(
        explanation_text(&cli_json(&app.gateway, &["why", id(&invalid)]).await)
            .contains("The error was not caused by a limit. ")
    );
    let mut unknown = Vec::new();
    for _ in 0..30 {
        unknown.push(app.client.with_key("tok_wrong").chat(&invalid_body).await.unwrap());
    }
    cli_json(&app.gateway, &["why", id(&unknown[29])]).await;
    let ends = [
        cli_json(&app.gateway, &["why", id(&unknown[0])]).await,
        cli_json(&app.gateway, &["why", id(&unknown[29])]).await,
    ];
    // The rejections may span two ten-second intervals.
    let [first, last] = ends.each_ref().map(|explanation| explanation["equal_refusals"].as_u64().unwrap());
    assert!(first == 30 || first + last == 30, "{ends:?}");
    assert!(
        explanation_text(&ends[0]).contains("without a valid API key")
            && explanation_text(&ends[0]).contains("`invalid_api_key`")
    );
    for (args, problem) in
        [(&["why", "req_1"][..], "32 hexadecimal digits"), (&["why", "nobody"], "API key \"nobody\" was not found")]
    {
        assert!(output_text(&gateway(&app.gateway, args).await).contains(problem), "{args:?}");
    }
    app.gateway.kill9().await.unwrap();
    let folders = [app.gateway.data_dir().to_owned(), app.gateway.data_dir().join("usage")];
    for file in folders.iter().flat_map(|folder| std::fs::read_dir(folder).unwrap()) {
        let bytes = std::fs::read(file.as_ref().unwrap().path()).unwrap_or_default();
        assert!(!bytes.windows(9).any(|part| part == b"my secret"), "{file:?}");
    }
}

#[tokio::test]
async fn a_preview_changes_nothing_and_predicts_the_outcome() {
    let app = start_with_prices(hundred_token_reply().head_delay(Duration::from_millis(100))).await;
    cli_json(&app.gateway, &["team", "create", "core"]).await;
    let client = client_with(&app, json!({ "name": "search", "team": "core" })).await;
    let other = client_with(&app, json!({ "name": "other", "rpm": 6_000 })).await;
    let day = async || {
        let mut rejected = 0;
        for _ in 0..12 {
            rejected += u64::from(send_chat(&client).await.status != 200);
            assert_eq!(send_chat(&other).await.status, 200);
        }
        rejected
    };
    assert_eq!(day().await, 0);
    usage_rows(&app.client, 24).await;
    let preview = async |commands: &[&str]| cli_json(&app.gateway, &[&["preview"], commands].concat()).await;
    for (command, rejected) in [
        ("budget set team:core --budget-usd-per-day 5", 7),
        ("gateway budget set key:search --models 'm*' --tokens-per-month 0.9k", 3),
        ("key update search --rpm 1 --burst-requests 2", 10),
        ("team update core --requests-per-hour 4", 8),
        ("schedule set always --from 00:00 --to 24:00 --set key:search.requests_per_day=1", 11),
        ("model limits update m --tpm 2M", 0),
    ] {
        let previewed = preview(&[command]).await;
        assert_eq!(
            field_by_key(&previewed["keys"], "more_refused"),
            json!({ "search": rejected, "other": 0 }),
            "{command}: {previewed}"
        );
        assert_eq!(
            (&previewed["is_confirmed"], &previewed["all"]["changed"]["cost_nano_usd"]),
            (&json!(true), &json!((24 - rejected) * 1_000_000_000_u64))
        );
    }
    let slow = preview(&["model limits update m --rpm 120 --burst-requests 1", "key update other --models m"]).await;
    assert!(
        slow["all"]["changed"]["wait_median_ms"].as_u64().unwrap() > 500 && slow["all"]["today"]["waited"] == 0,
        "{slow}"
    );
    assert_eq!(slow["notes"][0], "The preview ignores changes to models, because it cannot simulate them.");
    let for_people = output_text(
        &gateway(&app.gateway, &["preview", "budget set team:core --budget-usd-per-day 5", "--since", "7d"]).await,
    );
    let summary = "Out of 24 recorded requests, this change would have rejected 7 more requests (7 from key \"search\"). \
                   Queue times would not change. The cost would have been $17.00 instead of $24.00.";
    assert!(for_people.contains(summary) && for_people.contains("0 -> 7"), "{for_people}");
    for (command, problem) in [
        ("key revoke search", "does not change a limit"),
        ("model limits update n --rpm 1", "Model \"n\" was not found"),
        ("model limits update m --rpm x", "2M"),
    ] {
        assert!(output_text(&gateway(&app.gateway, &["preview", command]).await).contains(problem), "{command}");
    }
    assert_eq!(cli_json(&app.gateway, &["schedule", "list"]).await, json!([]));
    let never = &cli_json(&app.gateway, &["advise"]).await["never_binds"];
    assert_eq!(
        never[0]["sentence"],
        "The limit of 6,000 requests per minute for key:other: never reached. Peak usage was 1% over 1 day."
    );

    let from = store::format::rfc3339(support::clock::wall_us());
    cli_json(&app.gateway, &["budget", "set", "team:core", "--budget-usd-per-day", "5"]).await;
    assert_eq!(day().await, 7);
    usage_rows(&app.client, 24 + 17).await;
    // Preview the reverse change, under which the rejected requests would have been served.
    let back = preview(&["budget set team:core --budget-usd-per-day none", "--since", &from]).await;
    assert_eq!(
        (&back["all"]["served_after_all"], &back["all"]["changed"]["cost_nano_usd"]),
        (&json!(7), &json!(24_000_000_000_u64)),
        "{back}"
    );
    assert_eq!((&back["is_close"], &back["all"]["range"]["refused"]), (&json!(true), &json!([0, 0])), "{back}");
    // Over the two days, the limits differed from the current limits.
    let both = preview(&["model limits update m --concurrency 9"]).await;
    assert!(
        both["notes"][0].as_str().unwrap().starts_with("The results for search may be unreliable")
            && both["is_confirmed"] == false,
        "{both}"
    );
}

#[tokio::test]
#[ignore = "long"]
async fn the_spend_of_a_loop_is_refunded_once_and_recorded() {
    let app = start_with_prices(hundred_token_reply()).await;
    let node = &app.gateway;
    cli_json(node, &["team", "create", "core", "--budget-usd", "6"]).await;
    cli_json(node, &["budget", "set", "team:core", "--models", "m", "--tokens-per-day", "9000"]).await;
    let search = client_with(&app, json!({ "name": "search", "team": "core" })).await;
    let looper = client_with(&app, json!({ "name": "looper", "team": "core" })).await;
    for (client, times) in [(&search, 1), (&looper, 9), (&search, 2)] {
        for _ in 0..times {
            send_chat(client).await;
        }
    }
    let damage = ["impact", "team:core", "--since", "1h", "--key", "looper"];
    wait_until(async || {
        field_by_key(&cli_json(node, &damage).await["keys"], "refused") == json!({ "looper": 4, "search": 2 })
    })
    .await;
    let found = cli_json(node, &damage).await;
    assert_eq!(field_by_key(&found["keys"], "calls"), json!({ "looper": 5, "search": 1 }));
    let mut back: Vec<&str> =
        found["gives_back"].as_array().unwrap().iter().map(|one| one["in_words"].as_str().unwrap()).collect();
    back.sort_unstable();
    assert_eq!(back, ["$5.00", "500 tokens"]);
    assert!(output_text(&gateway(node, &[&damage[..], &["--refund"]].concat()).await).contains("not confirmed"));
    assert_eq!(send_chat(&search).await.status, 429);

    assert_eq!(cli_json(node, &[&damage[..], &["--refund", "--yes"]].concat()).await["is_repaired"], true);
    let used = async || cli_json(node, &["budget", "show", "team:core"]).await["quotas"][0]["used"].clone();
    assert_eq!(used().await, 1_000_000_000);
    // Select the same requests in a different way.
    let again = json!({ "limit": "key:looper", "last_s": 7_200 });
    let (_, again) = app.client.admin(Method::POST, "/damage", Some(&again)).await.unwrap();
    assert_eq!(
        (&again["calls_given_back_before"], &again["gives_back"], used().await),
        (&json!(5), &json!([]), json!(1_000_000_000))
    );
    assert_eq!(send_chat(&search).await.status, 200);
    let audit = output_text(&gateway(node, &["audit"]).await);
    assert_eq!(
        audit.lines().filter(|line| line.contains("damage.repair") && line.contains("core")).count(),
        1,
        "{audit}"
    );
    wait_until(async || cli_json(node, &["usage", "verify"]).await["agree"] == true).await;
    assert_eq!(
        cli_json(node, &["impact", "m", "--since", "1h ago"]).await["keys"][0]["cost_nano_usd"],
        5_000_000_000_u64
    );
}

#[tokio::test]
async fn zero_retention_days_disables_recording_and_the_commands_report_it() {
    let app = app().pool("m", |pool| pool).set("usage.decisions_days", 0).start().await.unwrap();
    let reply = send_chat(&app.client).await;
    usage_rows(&app.client, 1).await;
    let explanation = output_text(&gateway(&app.gateway, &["why", id(&reply)]).await);
    assert!(
        explanation.contains("`gateway usage show req_") && explanation.contains("`usage.decisions_days` is 0"),
        "{explanation}"
    );
    assert!(output_text(&gateway(&app.gateway, &["advise"]).await).contains("`usage.decisions_days` is 0"));
}
