//! Tests finance reports: grouped by several dimensions, filtered by month or team, exported as a file, and shown in
//! the console.

use crate::command::{gateway, output_text};
use crate::rig::{app, client_with, sized_body, usage_rows};
use reqwest::Method;
use serde_json::{Value, json};

#[tokio::test]
async fn a_month_is_reported_by_team_and_model_and_exported_for_finance() {
    let app = app().pool("a", |pool| pool).pool("b", |pool| pool);
    let app = app.set("prices.a.input_nano_usd_per_1k", 1_000_000).set("prices.a.output_nano_usd_per_1k", 1_000_000);
    let app = app.start().await.unwrap();
    for team in ["S\u{fc}d", "core"] {
        let centre = format!("centre {team}");
        app.client.admin(Method::POST, "/teams", Some(&json!({ "name": team, "tag": centre }))).await.unwrap();
        let client = client_with(&app, json!({ "name": format!("{team} app"), "team": team })).await;
        for model in ["a", "b", "a"] {
            assert_eq!(client.chat(&sized_body(model, "x", 60)).await.unwrap().status, 200);
        }
    }
    usage_rows(&app.client, 6).await;
    let export = async |args: &[&str]| gateway(&app.gateway, &[&["usage", "export"], args].concat()).await;
    let read = async |args: &[&str]| -> Vec<Value> {
        let output = export(&[args, &["--output", "json"]].concat()).await;
        assert!(output.status.success(), "{args:?}: {}", output_text(&output));
        serde_json::from_slice::<Value>(&output.stdout).unwrap()["sums"].as_array().unwrap().clone()
    };
    let today: String = store::format::rfc3339(base::clock::wall_us()).chars().take(10).collect();
    let month = &today[..7];

    let rows = read(&["--by", "month,team,model", "--month", month]).await;
    let row = |team: &str, model: &str| {
        let row = rows.iter().find(|row| row["team"] == team && row["model"] == model);
        row.unwrap_or_else(|| panic!("{team} {model}: {rows:?}")).clone()
    };
    assert_eq!((rows.len(), &row("core", "b")["calls"]), (4, &json!(1)));
    assert!(row("S\u{fc}d", "a")["calls"] == 2 && row("S\u{fc}d", "a")["month"] == month);
    // The rows add up to the total.
    let whole = read(&["--by", "month"]).await[0]["cost_nano_usd"].as_u64().unwrap();
    assert_eq!(rows.iter().map(|row| row["cost_nano_usd"].as_u64().unwrap()).sum::<u64>(), whole);
    let core = read(&["--by", "model", "--team", "core", "--since", &today, "--through", &today]).await;
    assert_eq!((core.len(), &core[0]["of"], &core[0]["calls"]), (2, &json!("a"), &json!(2)), "{core:?}");

    let teams = read(&["--by", "team"]).await;
    let max_cost = teams.iter().map(|team| team["cost_nano_usd"].as_u64()).max().unwrap();
    let first = read(&["--by", "team", "--top", "1"]).await;
    assert!(teams.len() == 2 && first.len() == 1 && first[0]["cost_nano_usd"].as_u64() == max_cost, "{first:?}");

    let centres = read(&["--by", "tag"]).await;
    assert!(centres.len() == 2 && centres[0]["of"].as_str().unwrap().starts_with("centre "), "{centres:?}");

    let csv = output_text(&export(&["--by", "team,model", "--format", "csv"]).await);
    assert!(csv.starts_with("team,model,calls,") && csv.contains("S\u{fc}d,a,2,"), "{csv}");
    let table = output_text(&export(&["--by", "team", "--format", "table"]).await);
    assert!(
        table.contains("S\u{fc}d") && table.trim_end().lines().last().unwrap().contains(&base::format::money(whole)),
        "{table}"
    );
    let focus = output_text(&export(&["--format", "focus", "--month", month]).await);
    assert!(
        focus.starts_with("BilledCost,") && focus.lines().count() == 5 && focus.contains("Generative AI"),
        "{focus}"
    );

    for (args, problem) in [
        (&["--team", "core"][..], "works only for a report of grouped totals"),
        (&["--by", "session,team"], "A report grouped by `session` does not support"),
        (&["--by", "month", "--month", "2026"], "must be in YYYY-MM format, e.g. 2026-12"),
        (&["--by", "month", "--team", "nobody"], "team"),
    ] {
        let rejected = export(args).await;
        assert!(
            !rejected.status.success() && output_text(&rejected).contains(problem),
            "{args:?}: {}",
            output_text(&rejected)
        );
    }
}

#[tokio::test]
async fn a_key_holder_sees_only_its_own_remaining_quota() {
    let app = app().pool("m", |pool| pool).pool("other", |pool| pool).set("prices.m.input_nano_usd_per_1k", 3_000_000);
    let app = app.set("prices.m.output_nano_usd_per_1k", 15_000_000).start().await.unwrap();
    app.client.admin(Method::POST, "/teams", Some(&json!({ "name": "core", "tokens_per_day": 9_000 }))).await.unwrap();
    let fields =
        json!({ "name": "app", "team": "core", "models": ["m"], "budget_nano_usd": 5_000_000_000_u64, "rpm": 60 });
    let client = client_with(&app, fields).await;
    let unused = client.request(Method::GET, "/me").send().await.unwrap().json::<Value>().await.unwrap();
    assert_eq!(unused["limits"][0]["limit"], 5_000_000_000_u64, "{unused}");
    assert_eq!(client.chat(&sized_body("m", "x", 60)).await.unwrap().status, 200);
    usage_rows(&app.client, 1).await;
    let response = client.request(Method::GET, "/me").send().await.unwrap();
    let me: Value = response.json().await.unwrap();
    assert_eq!((&me["key"]["name"], &me["team"]), (&json!("app"), &json!("core")), "{me}");
    let models = json!([{ "name": "m", "input_usd_per_million": "3", "output_usd_per_million": "15" }]);
    assert_eq!(me["models"], models, "only those that it may ask: {me}");
    let quota =
        |name: &str| me["limits"].as_array().unwrap().iter().find(|limit| limit["quota"] == name).unwrap().clone();
    assert!(
        quota("budget_nano_usd")["used"].as_u64() > Some(0) && quota("tokens_per_day")["whose"]["of"] == "team",
        "{me}"
    );
    let unknown_key = client.with_key("tok_nobody").request(Method::GET, "/me").send().await.unwrap();
    assert_eq!(unknown_key.status(), 401);

    let mut command = crate::command::command(&["me"]);
    command.env("TOKLIGENCE_ENDPOINT", app.gateway.base_url()).env("TOKLIGENCE_API_KEY", client.key());
    let shown = output_text(&command.output().await.unwrap());
    for part in ["API key: app", "team: core", "budget_usd", "$5", "rpm"] {
        assert!(shown.contains(part), "{part}: {shown}");
    }
}
