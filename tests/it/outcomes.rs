//! Every view of usage gives the same numbers as the usage records, by outcome and in the days of `quotas.time_zone`.

use crate::command::{cli_json, gateway, output_text};
use crate::console::signed_in;
use crate::rig::{app, client_with, sized_body, usage_rows, wait_until};
use calamine::{Reader, Xlsx};
use gateway_config::calendar::Calendar;
use reqwest::Method;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use support::{GatewayClient, Reply, Script, TestApp};

const FIELDS: [&str; 8] =
    ["calls", "charged_tokens", "cost_nano_usd", "ok", "provider_errors", "interrupted", "rejected", "unreachable"];
const TEAMS: [(&str, u64); 2] = [("red", 1), ("blue", 2)];

/// The numbers under [`FIELDS`].
type Numbers = [u64; 8];
type Row = BTreeMap<String, String>;

/// Returns a zone whose date differs from the UTC date, and that is at least an hour away from midnight.
fn far_zone() -> &'static str {
    if base::clock::wall_us() / 3_600_000_000 % 24 < 11 { "Etc/GMT+12" } else { "Pacific/Kiritimati" }
}

fn numbers(row: &Value) -> Numbers {
    FIELDS.map(|field| row[field].as_u64().unwrap_or_else(|| panic!("no {field} in {row}")))
}

fn total(all: impl IntoIterator<Item = Numbers>) -> Numbers {
    all.into_iter().fold([0; 8], |sum, one| std::array::from_fn(|at| sum[at] + one[at]))
}

async fn export(app: &TestApp, args: &[&str]) -> String {
    let output = gateway(&app.gateway, &[&["usage", "export"], args].concat()).await;
    assert!(output.status.success(), "{args:?}: {}", output_text(&output));
    String::from_utf8(output.stdout).unwrap()
}

fn csv_rows(text: &str) -> Vec<Row> {
    csv::Reader::from_reader(text.as_bytes()).deserialize().map(Result::unwrap).collect()
}

async fn get(client: &GatewayClient, path: &str) -> Value {
    client.request(Method::GET, path).send().await.unwrap().json().await.unwrap()
}

/// Returns the text of the table row with this link, without markup.
fn console_row(page: &str, name: &str) -> Vec<String> {
    let row = page.split("<tr>").find(|row| row.contains(&format!(">{name}</a>"))).unwrap();
    let texts = row.split("</tr>").next().unwrap().split('<').filter_map(|part| part.split_once('>'));
    texts.map(|(_, text)| text.to_owned()).filter(|text| !text.is_empty()).collect()
}

/// Sends `times` of each outcome, and twice as many successes.
async fn send_mix(client: &GatewayClient, times: u64) {
    for _ in 0..times {
        for (model, text, status) in [
            ("m", "fine", 200),
            ("m", "also fine", 200),
            ("m", "say400", 400),
            ("m", "say500", 500),
            ("forbidden", "x", 403),
            ("down", "x", 502),
        ] {
            assert_eq!(client.chat(&sized_body(model, text, 60)).await.unwrap().status, status, "{model} {text}");
        }
        assert!(!client.chat_stream(&sized_body("m", "interrupt", 60)).await.unwrap().is_done());
        let over_the_quota = sized_body("m", &"x".repeat(10_000), 10_060);
        assert_eq!(client.chat(&over_the_quota).await.unwrap().status / 100, 4);
    }
}

#[tokio::test]
async fn every_view_agrees_with_the_usage_records() {
    let zone = far_zone();
    let script = Script::from(Reply::tokens(5)).on_body("say400", Reply::status(400));
    let script = script.on_body("say500", Reply::status(500)).on_body("interrupt", Reply::cut_after(2));
    // A socket that is bound but does not listen refuses connections, and no other test can take its port.
    let closed = tokio::net::TcpSocket::new_v4().unwrap();
    closed.bind("127.0.0.1:0".parse().unwrap()).unwrap();
    let nowhere = format!("http://{}/v1", closed.local_addr().unwrap());
    let app =
        app().pool("m", |pool| pool).pool("forbidden", |pool| pool).pool("down", |pool| pool.set("base_url", nowhere));
    let app = app.set("prices.m.input_nano_usd_per_1k", 1_000_000).set("prices.m.output_nano_usd_per_1k", 3_000_000);
    let mut app = app.set("quotas.time_zone", zone).set("circuit.failures", 0).script(script).start().await.unwrap();
    let mut keys = Vec::new();
    for (team, times) in TEAMS {
        cli_json(&app.gateway, &["team", "create", team]).await;
        let fields =
            json!({ "name": team, "team": team, "tag": team, "models": ["m", "down"], "tokens_per_day": 9_000 });
        let client = client_with(&app, fields).await;
        send_mix(&client, times).await;
        keys.push(client.key().to_owned());
    }
    assert_eq!(app.client.with_key("tok_unknown").chat(&sized_body("m", "x", 60)).await.unwrap().status, 401);
    let records = usage_rows(&app.client, 15).await;
    let by_team = async |app: &TestApp| app.client.admin(Method::GET, "/usage/summary?by=team", None).await.unwrap().1;
    wait_until(async || total(by_team(&app).await["sums"].as_array().unwrap().iter().map(numbers))[6] == 7).await;
    // Neither the records nor the rejections count again after a restart.
    app.restart().await.unwrap();

    let expected: BTreeMap<&str, Numbers> = TEAMS
        .into_iter()
        .map(|(team, times)| {
            let sum = |field: &str| {
                records.iter().filter(|row| row["tag"] == team).map(|row| row[field].as_u64().unwrap()).sum()
            };
            let count = |statuses: &[&str]| {
                records
                    .iter()
                    .filter(|row| row["tag"] == team && statuses.contains(&row["status"].as_str().unwrap()))
                    .count() as u64
            };
            let outcomes = [count(&["ok"]), count(&["refused", "failed"]), count(&["cut", "lost"])];
            assert_eq!(outcomes, [2 * times, 2 * times, times], "{records:?}");
            let [ok, errors, interrupted] = outcomes;
            (team, [5 * times, sum("charged_tokens"), sum("cost_nano_usd"), ok, errors, interrupted, 2 * times, times])
        })
        .collect();
    let all = total(expected.values().copied().chain([[0, 0, 0, 0, 0, 0, 1, 0]]));
    let today = Calendar::for_zone(zone).unwrap().date(base::clock::wall_us()).to_string();

    check_groupings(&app, all, &today).await;
    for ((team, _), key) in TEAMS.into_iter().zip(&keys) {
        check_files(&app, team, expected[team]).await;
        check_own_views(&app, &app.client.with_key(key), expected[team], &today).await;
        assert_eq!(cli_json(&app.gateway, &["key", "show", team]).await["last_used_on"], *today);
    }
    let page = signed_in(&app).await.get("/console/usage?by=team&tab=requests").await.1;
    assert!(page.contains(&format!("Time zone: {zone}")), "{page}");
    for (team, numbers) in &expected {
        assert_eq!(console_row(&page, team)[2..], numbers.map(|number| number.to_string())[3..], "{page}");
    }

    let price = ["model", "price", "set", "m", "--input-price", "2", "--output-price", "8", "--from", "2099-02-01"];
    let midnight = if zone == "Etc/GMT+12" { "2099-02-01T12:00:00Z" } else { "2099-01-31T10:00:00Z" };
    assert_eq!(cli_json(&app.gateway, &price).await["from"], midnight);
}

async fn check_groupings(app: &TestApp, all: Numbers, today: &str) {
    for by in ["key", "user", "team", "model", "provider", "tag", "session", "day", "month", "day,team,model"] {
        let path = format!("/usage/summary?by={by}&from={today}&through={today}");
        let shown = app.client.admin(Method::GET, &path, None).await.unwrap().1;
        let rows = shown["sums"].as_array().unwrap();
        assert_eq!(total(rows.iter().map(numbers)), all, "{shown}");
        let row = |name: &str| numbers(rows.iter().find(|row| row["of"] == name).unwrap());
        match by {
            "day" => assert_eq!(row(today), all),
            "model" => assert_eq!([row("m")[6], row("forbidden")[6], row("")[6], row("down")[7]], [3, 3, 1, 3]),
            "provider" => assert_eq!([row("")[6], row("down")[7]], [7, 3]),
            "tag" => assert_eq!([row("red")[6], row("blue")[6]], [2, 4]),
            _ => {}
        }
    }
}

async fn check_files(app: &TestApp, team: &str, expected: Numbers) {
    let csv = export(app, &["--by", "team", "--format", "csv"]).await;
    assert!(csv.starts_with(
        "team,name,calls,ok,cut,lost,prompt_tokens,completion_tokens,charged_tokens,cost_nano_usd,incomplete,"
    ));
    let row = csv_rows(&csv).into_iter().find(|row| row["name"] == team).unwrap();
    assert_eq!(FIELDS.map(|field| row[field].parse::<u64>().unwrap()), expected, "{csv}");

    let table = export(app, &["--by", "team", "--format", "table"]).await;
    let line: Vec<&str> = table.lines().find(|line| line.contains(team)).unwrap().split_whitespace().collect();
    assert_eq!(line[4..], expected.map(|number| number.to_string())[3..], "{table}");

    let file = tempfile::NamedTempFile::new().unwrap();
    export(app, &["--by", "team", "--team", team, "--format", "xlsx", "--out", file.path().to_str().unwrap()]).await;
    let sheet = Xlsx::new(file.reopen().unwrap()).unwrap().worksheet_range_at(0).unwrap().unwrap();
    let cells: Vec<Vec<String>> = sheet.rows().map(|row| row.iter().map(ToString::to_string).collect()).collect();
    let row: Row = cells[0].iter().cloned().zip(cells[1].iter().cloned()).collect();
    for (field, number) in FIELDS.into_iter().zip(expected).filter(|(field, _)| *field != "cost_nano_usd") {
        assert_eq!(row[field], number.to_string(), "{row:?}");
    }

    let focus = csv_rows(&export(app, &["--format", "focus", "--team", team]).await);
    let [charge] = &focus[..] else { panic!("unsent requests are not charges: {focus:?}") };
    assert_eq!(charge["PricingQuantity"], format!("{}E0", expected[1]));
    assert_eq!(nano(charge["BilledCost"].parse().unwrap()), expected[2]);
}

async fn check_own_views(app: &TestApp, client: &GatewayClient, expected: Numbers, today: &str) {
    let me = get(client, "/me").await;
    assert_eq!(total(me["used"]["models"].as_array().unwrap().iter().map(numbers)), expected, "{me}");
    let mut command = crate::command::command(&["me"]);
    command.env("TOKLIGENCE_ENDPOINT", app.gateway.base_url()).env("TOKLIGENCE_API_KEY", client.key());
    let shown = output_text(&command.output().await.unwrap());
    assert!(shown.contains("UPSTREAM ERRORS") && shown.contains("forbidden"), "{shown}");

    let info = get(client, "/key/info").await;
    assert_eq!(nano(info["info"]["spend"].as_f64().unwrap()), expected[2], "{info}");
    let logs = get(client, &format!("/spend/logs?start_date={today}&end_date={today}")).await;
    assert_eq!(nano(logs[0]["spend"].as_f64().unwrap()), expected[2], "{logs}");
    assert_eq!(logs[0]["models"].as_object().unwrap().len(), 1, "{logs}");
}

fn nano(dollars: f64) -> u64 {
    (dollars * 1e9).round() as u64
}
