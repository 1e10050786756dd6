//! Tests finance workflows: reconciling an invoice with recorded usage, correcting a price retroactively, closing a
//! month, and getting the monthly report.

use crate::command::{cli_json, gateway, output_text};
use crate::rig::{app, client_with, prompt_tokens, sized_body, usage_rows, wait_until};
use crate::stores::Stores;
use gateway_config::calendar::Calendar;
use serde_json::{Value, json};
use store::usage::Month;
use support::{Reply, WebhookReceiver};

#[tokio::test]
async fn an_invoice_reveals_a_wrong_price_and_the_correction_updates_reports_and_budgets() {
    let app =
        app().pool("m", |pool| pool).script(Reply::tokens(100 - prompt_tokens("x")).prompt_tokens(prompt_tokens("x")));
    let app = app.start().await.unwrap();
    let node = &app.gateway;
    cli_json(
        node,
        &["team", "create", "core", "--budget-usd", "100", "--budget-usd-per-hour", "50", "--time-zone", "Asia/Tokyo"],
    )
    .await;
    cli_json(node, &["budget", "set", "team:core", "--models", "m", "--budget-usd", "7"]).await;
    let client = client_with(&app, json!({ "name": "app", "team": "core", "budget_usd": 30 })).await;
    for _ in 0..4 {
        assert_eq!(client.chat(&sized_body("m", "x", 100)).await.unwrap().status, 200);
    }
    let at = usage_rows(&app.client, 4).await[0]["started_at"].as_u64().unwrap();
    let bill = tempfile::NamedTempFile::new().unwrap();
    let day = store::format::rfc3339(at)[..10].to_owned();
    std::fs::write(
        &bill,
        format!("start_time,amount_value,quantity,line_item\n{},4.0,400.0,\"m-2026-01-01, input\"\n", at / 1_000_000),
    )
    .unwrap();
    let reconcile = async || gateway(node, &["usage", "reconcile", "openai", bill.path().to_str().unwrap()]).await;
    let differs = reconcile().await;
    assert!(
        differs.status.code() == Some(3) && output_text(&differs).contains("4 requests had no price"),
        "{}",
        output_text(&differs)
    );

    let set = |usd: &'static str| {
        vec!["model", "price", "set", "m", "--input-price", usd, "--output-price", usd, "--from", &day]
    };
    let preview = output_text(&gateway(node, &[set("20000"), vec!["--dry-run"]].concat()).await);
    assert!(
        preview.contains("team:core for m") && preview.contains("$8.00") && !preview.contains("key:app"),
        "{preview}"
    );
    let cost = async || cli_json(node, &["usage", "export", "--by", "team"]).await["sums"][0]["cost_nano_usd"].clone();
    assert_eq!(cost().await, 0);

    for (usd, expected) in [("20000", 8_000_000_000_u64), ("10000", 4_000_000_000)] {
        assert_eq!(cli_json(node, &set(usd)).await["corrected"]["months"][0]["after_nano_usd"], expected);
        assert_eq!(cost().await, expected);
        assert_eq!(cli_json(node, &["usage", "verify"]).await["agree"], true);
        let team = cli_json(node, &["budget", "show", "team:core"]).await;
        assert_eq!([&team["quotas"][0]["used"], &team["model_quotas"][0]["used"]], [expected; 2], "{team}");
        if usd == "20000" {
            assert!(
                output_text(&reconcile().await).contains(
                    "the same tokens cost $10,000.00 per million on the invoice, but $20,000.00 in the gateway"
                )
            );
            assert_eq!(client.chat(&sized_body("m", "x", 100)).await.unwrap().status, 429);
        }
    }
    assert_eq!(reconcile().await.status.code(), Some(0));
    wait_until(async || client.chat(&sized_body("m", "x", 100)).await.unwrap().status == 200).await;
    assert!(output_text(&gateway(node, &["usage", "corrections"]).await).contains("-$4.00"));
    assert!(
        output_text(&gateway(node, &["usage", "close", &day[..7], "--yes"]).await).contains("after the month ends")
    );
}

#[tokio::test]
#[ignore = "long"]
async fn the_monthly_report_is_sent_automatically_and_closes_the_month() {
    let stores = Stores::start();
    let hook = WebhookReceiver::start(&[500, 200]).await.unwrap();
    let folder = tempfile::tempdir().unwrap();
    let month = Month::from_wall_us(base::clock::wall_us() - store::usage::CLOSED_AFTER_US, &Calendar::utc()).unwrap();
    let month = month.add_months(-1, &Calendar::utc()).unwrap();
    let database = store::db::Database::open(&stores.postgres.url("gateway")).await.unwrap();
    database.prepare().await.unwrap();
    let call = "INSERT INTO usage_entries (request_id, status, incarnation, key_id, pool, model, provider, priority, reserved_tokens, prompt_tokens, \
                completion_tokens, charged_tokens, cost_nano_usd, http_status, streamed, latency_us, queue_wait_us, billed, tag, started_at) \
                VALUES ('req_1', 'ok', 1, '0123456789abcdef', 'm', 'm', 'm', 5, 0, 1000000, 0, 1000000, 12500000000, 200, 0, 0, 0, '', '=4711', $1)";
    database.run(store::db::sql::sql(call).bind(month.period.from.wall_us)).await.unwrap();
    let app = stores
        .app()
        .set("monthly_report.folder", folder.path().to_str().unwrap())
        .set("monthly_report.url", hook.url());
    let app = app.set("monthly_report.close", true).start().await.unwrap();

    let sent: Value = serde_json::from_slice(&hook.wait_calls(2).await[1].body).unwrap();
    assert_eq!(
        (&sent["what"], &sent["sums"][0]["tag"]),
        (&json!(format!("Spend for {month}: $12.50 across 1 request.")), &json!("=4711"))
    );
    assert_eq!(
        ["ok", "provider_errors", "interrupted", "rejected"].map(|name| sent[name].as_u64()),
        [1, 0, 0, 0].map(Some)
    );
    let file = |end: &str| std::fs::read(folder.path().join(format!("usage-{month}{end}"))).unwrap();
    assert!(file(".xlsx").starts_with(b"PK") && String::from_utf8(file(".csv")).unwrap().contains("12500000000"));

    let node = &app.gateway;
    let month = month.to_string();
    cli_json(
        node,
        &["model", "price", "set", "m", "--input-price", "10", "--output-price", "10", "--from", "2020-01-01"],
    )
    .await;
    assert_eq!(
        gateway(node, &["usage", "export", "--format", "focus", "--month", &month]).await.stdout,
        file("-focus.csv")
    );
    let all = output_text(&gateway(node, &["usage", "export", "--format", "focus"]).await);
    assert!(
        all.lines().any(
            |line| line.starts_with("-25E-1,") && line.contains(&format!(",Correction,m (correction of {month}),"))
        ),
        "{all}"
    );
    assert_eq!(hook.calls().len(), 2, "it is sent until it has arrived, and no more");
}

#[tokio::test]
async fn a_price_starts_at_local_midnight_and_key_info_includes_corrections_of_closed_months() {
    let zone = "America/Los_Angeles";
    let calendar = Calendar::for_zone(zone).unwrap();
    let month = Month::from_wall_us(base::clock::wall_us(), &calendar).unwrap().add_months(-2, &calendar).unwrap();
    let app = app().pool("m", |pool| pool).set("quotas.time_zone", zone).start().await.unwrap();
    let node = &app.gateway;
    let key = cli_json(node, &["key", "create", "app"]).await;
    let url = format!("sqlite:{}", node.data_dir().join("identity.db").display());
    let database = store::db::Database::open(&url).await.unwrap();
    // Two requests cost $12.50 each. The first is on the evening before the month, which is already the 1st in UTC.
    for (id, started_at) in [("req_1", month.period.from.wall_us - 3_600_000_000), ("req_2", month.period.from.wall_us)]
    {
        let insert = store::db::sql::sql(
            "INSERT INTO usage_entries (request_id, status, incarnation, key_id, pool, model, provider, priority, \
             reserved_tokens, prompt_tokens, completion_tokens, charged_tokens, cost_nano_usd, http_status, streamed, \
             latency_us, queue_wait_us, billed, started_at) \
             VALUES ($1, 'ok', 1, $2, 'm', 'm', 'm', 5, 0, 1000000, 0, 1000000, 12500000000, 200, 0, 0, 0, '', $3)",
        );
        let key_id = store::format::parse_id(key["id"].as_str().unwrap()).unwrap();
        database.run(insert.bind(id).bind(key_id).bind(started_at)).await.unwrap();
    }
    database.close().await;
    cli_json(node, &["usage", "close", &month.to_string(), "--yes"]).await;
    let from = format!("{month}-01");
    let prices = ["--input-price", "10", "--output-price", "10"];
    let price = cli_json(node, &[&["model", "price", "set", "m", "--from", &from][..], &prices].concat()).await;
    assert_eq!(price["from"], store::format::rfc3339(month.period.from.wall_us));

    let client = app.client.with_key(key["key"].as_str().unwrap());
    let info = client.send(client.request(reqwest::Method::GET, "/key/info")).await.unwrap().json();
    assert_eq!(info["info"]["spend"], 22.5, "{info}");
}
