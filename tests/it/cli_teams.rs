//! Tests how the CLI sets, imports and shows the parents of teams.

use crate::command::{cli_json, gateway, output_text};
use crate::rig::app;
use serde_json::{Value, json};
use support::TestApp;

async fn text(app: &TestApp, line: &str) -> String {
    let output = gateway(&app.gateway, &line.split(' ').collect::<Vec<_>>()).await;
    assert!(output.status.success(), "{line}: {}", output_text(&output));
    String::from_utf8(output.stdout).unwrap()
}

async fn parent(app: &TestApp, team: &str) -> Value {
    cli_json(&app.gateway, &["team", "show", team]).await["parent"].clone()
}

/// Runs `gateway team sync` on a CSV file. Returns whether it succeeded, and its output.
async fn sync(app: &TestApp, table: &str) -> (bool, String) {
    let file = app.gateway.data_dir().with_extension("csv");
    std::fs::write(&file, table).unwrap();
    let output = gateway(&app.gateway, &["team", "sync", file.to_str().unwrap(), "--yes"]).await;
    (output.status.success(), output_text(&output))
}

#[tokio::test]
async fn a_parent_is_set_shown_and_removed() {
    let app = app().pool("m", |pool| pool).start().await.unwrap();
    text(&app, "team create research --budget-usd 500").await;
    assert!(!text(&app, "team list").await.contains("PARENT"));
    text(&app, "team create search --parent research --budget-usd 20").await;
    assert!(text(&app, "team list").await.contains("PARENT"));
    let shown = text(&app, "team show search").await;
    assert!(shown.contains("research") && !shown.contains("parent_id"), "{shown}");

    let secret = text(&app, "key create bot --team search --quiet").await;
    let me = text(&app, &format!("me --api-key {}", secret.trim())).await;
    for (team, budget) in [("team search", "$20.00"), ("team research", "$500.00")] {
        assert!(me.lines().any(|line| line.starts_with(team) && line.contains(budget)), "{me}");
    }
    text(&app, "team update search --parent none").await;
    assert_eq!(parent(&app, "search").await, Value::Null);
}

#[tokio::test]
async fn a_spreadsheet_can_list_a_parent_after_its_subteams() {
    let app = app().pool("m", |pool| pool).start().await.unwrap();
    let table = "name,parent,budget_usd\nsearch,Research,20\nresearch,company,500\ncompany,,900\n";
    for expected in ["Teams: 3 created", "3 teams unchanged"] {
        let (is_done, output) = sync(&app, table).await;
        assert!(is_done && output.contains(expected), "{output}");
    }
    assert_eq!(json!([parent(&app, "search").await, parent(&app, "research").await]), json!(["research", "company"]));

    for invalid in ["name,parent\ncompany,search\n", "name,parent\na,b\nb,a\n", "name,parent\na,absent\n"] {
        let (is_done, output) = sync(&app, invalid).await;
        assert!(!is_done && output.contains("Nothing was changed"), "{invalid}: {output}");
    }
    let (is_done, output) = sync(&app, "name,parent\ncompany,research\nresearch,none\n").await;
    assert!(is_done, "{output}");
    assert_eq!(json!([parent(&app, "company").await, parent(&app, "research").await]), json!(["research", null]));
}
