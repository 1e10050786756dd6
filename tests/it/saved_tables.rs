//! Tests that commands read tables in the forms in which people save them.

use crate::command::{cli_json, command, gateway, output_text};
use crate::rig::app;
use serde_json::{Value, json};
use std::process::Output;
use support::TestApp;
use tempfile::TempDir;

/// A gateway, and a folder for the files that its commands read and write.
struct Office {
    app: TestApp,
    folder: TempDir,
}

impl Office {
    async fn start() -> Self {
        Self { app: app().pool("m", |pool| pool).start().await.unwrap(), folder: tempfile::tempdir().unwrap() }
    }

    fn path(&self, name: &str) -> String {
        self.folder.path().join(name).to_str().unwrap().to_owned()
    }

    fn save(&self, table: &str) -> String {
        let path = self.path("table.csv");
        std::fs::write(&path, table).unwrap();
        path
    }

    async fn json(&self, line: &str) -> Value {
        cli_json(&self.app.gateway, &line.split(' ').collect::<Vec<_>>()).await
    }

    async fn sync(&self, table: &str, options: &[&str]) -> Output {
        gateway(&self.app.gateway, &[&["user", "sync", &self.save(table), "--yes"], options].concat()).await
    }

    async fn sync_json(&self, table: &str) -> Value {
        serde_json::from_slice(&self.sync(table, &["--output", "json"]).await.stdout).unwrap()
    }

    async fn user_names(&self) -> Vec<String> {
        let users = self.json("user list").await;
        let mut names: Vec<_> =
            users.as_array().unwrap().iter().map(|user| user["name"].as_str().unwrap().to_owned()).collect();
        names.sort();
        names
    }
}

#[track_caller]
fn assert_output(output: &Output, code: i32, expected: &str) {
    let text = output_text(output);
    assert!(output.status.code() == Some(code) && text.contains(expected), "{}: {text}", output.status);
}

#[tokio::test]
async fn formatted_amounts_capitals_and_extra_columns_are_read() {
    let office = Office::start().await;
    office.json("team create core").await;
    office.json("profile set basic --rpm 60").await;
    let table = "Name,Team,Profile,Role,Budget ($),Remarks\nann,Core,BASIC,Team Lead,\"$1,200.75\",new\n";
    let imported = gateway(&office.app.gateway, &["user", "import", &office.save(table)]).await;
    assert_output(&imported, 0, "Column \"remarks\" is ignored");
    let ann = office.json("user show ann").await;
    assert_eq!(
        json!([ann["team"], ann["profile"], ann["role"], ann["budget_nano_usd"]]),
        json!(["core", "basic", "team_lead", 1_200_750_000_000_u64])
    );

    let report = office.sync_json("name;team;budget_usd;remarks\nAnn;CORE;1 200,75;unchanged\n").await;
    assert_eq!((&report["same"], &report["changes"]), (&json!(1), &json!([])), "{report}");
    let notes = [
        "Column \"remarks\" is ignored because it is not a user setting.",
        "\"Ann\" matches the existing user \"ann\".",
        "\"CORE\" matches the existing team \"core\".",
    ];
    assert_eq!(report["notes"], json!(notes));
}

#[tokio::test]
async fn a_column_that_resembles_a_limit_rejects_the_file() {
    let office = Office::start().await;
    let file = office.save("name,Monthly limit,phone\nann,50,123\n");
    for [noun, verb] in [["user", "import"], ["user", "sync"], ["team", "sync"]] {
        assert_output(&gateway(&office.app.gateway, &[noun, verb, &file, "--yes"]).await, 1, "named \"budget_usd\"");
        assert_eq!(office.json(&format!("{noun} list")).await, json!([]));
    }
}

#[tokio::test]
async fn a_sync_sets_restrictions_and_can_be_rolled_back() {
    let office = Office::start().await;
    office.json("team create legal --regions us").await;
    office.json("profile set basic --rpm 60").await;
    let table = "Name,Regions,Member models,Allowed IPs,Member priority,Member keys,Member profile\n\
                 legal,\"EU, ch\",m; gpt-*,10.0.0.0/8,0,3,Basic\nsales,any,,,none,0,\n";
    let sync = ["team", "sync", &office.save(table), "--yes"];
    assert_output(&gateway(&office.app.gateway, &sync).await, 0, "run `gateway config rollback ");
    let team = office.json("team show legal").await;
    let fields = ["regions", "member_models", "allowed_ips", "member_priority", "member_keys", "member_profile"];
    assert_eq!(
        json!(fields.map(|field| &team[field])),
        json!([["eu", "ch"], ["m", "gpt-*"], ["10.0.0.0/8"], 0, 3, "basic"])
    );
    assert_output(&gateway(&office.app.gateway, &sync).await, 0, "2 teams unchanged");
    assert_output(&gateway(&office.app.gateway, &["config", "history"]).await, 0, "2 in teams, (sync: applied)");

    office.json("config rollback").await;
    let teams = office.json("team list").await;
    assert_eq!(
        json!([teams.as_array().unwrap().len(), teams[0]["regions"], teams[0]["allowed_ips"]]),
        json!([1, ["us"], []])
    );
}

#[tokio::test]
async fn a_sync_and_its_rollback_report_what_the_rollback_keeps() {
    let office = Office::start().await;
    office.json("user create bob").await;
    let output = office.sync("name\nann\n", &["--suspend-missing", "--keys", &office.path("keys.csv")]).await;
    assert_output(&output, 0, "To lift a suspension, run `gateway user resume NAME`.");
    let rollback = gateway(&office.app.gateway, &["config", "rollback"]).await;
    assert_output(&rollback, 0, "user \"ann\" is not deleted");
    assert_output(&rollback, 0, "Suspensions stay in effect for user \"bob\"");
}

#[tokio::test]
async fn an_erased_user_is_skipped_and_gets_no_key() {
    let office = Office::start().await;
    office.sync_json("name,email\nann,ann@example.com\n").await;
    office.json("user suspend ann").await;
    office.json("user forget ann --yes").await;
    let keys = office.path("keys.csv");
    let output = office.sync("name,email\nann,ann@example.com\nbob,\n", &["--keys", &keys]).await;
    assert_output(&output, 0, "Row \"ann\" is skipped.");
    assert_output(&output, 0, "Wrote 1 API key to");
    assert_eq!(office.user_names().await, ["bob"]);
}

#[tokio::test]
async fn a_similar_name_matches_only_if_it_is_unambiguous() {
    let office = Office::start().await;
    for line in ["team create core", "team create Core", "user create kim --email kim@example.com", "user create lee"] {
        office.json(line).await;
    }
    assert_output(&office.sync("name,team\nlee,CORE\n", &[]).await, 1, "several teams: \"Core\", \"core\"");
    // `Kim` has a different address than `kim`, and `lee` has a separate row.
    let table = "name,email,team\nKim,other@example.com,\nlee,,Core\nLee,,\n";
    assert_output(&office.sync(table, &[]).await, 0, "2 created, 1 updated");
    assert_eq!(office.user_names().await, ["Kim", "Lee", "kim", "lee"]);
    assert_eq!(office.json("user show lee").await["team"], "Core");
    assert_eq!(office.json("user show kim").await["email"], "kim@example.com");
    assert_output(&office.sync("name\nLEE\n", &[]).await, 1, "several users: \"Lee\", \"lee\"");
}

#[tokio::test]
async fn the_preview_shows_flags_lists_and_removed_settings() {
    let office = Office::start().await;
    let header = "name,budget_usd,soft_quotas,suspended,tag";
    let created = office.sync(&format!("{header}\nann,5,budget_nano_usd,yes,x\n"), &[]).await;
    assert_output(&created, 0, "budget_usd $5.00, soft_quotas budget_nano_usd, suspended true, tag x");
    let cleared = format!("{header}\nann,none,none,no,none\n");
    let changes = "budget_usd $5.00 → none, soft_quotas budget_nano_usd → none, suspended true → false, tag x → none";
    assert_output(&office.sync(&cleared, &[]).await, 0, changes);
    assert_eq!(office.sync_json(&cleared).await["same"], 1);
}

#[tokio::test]
async fn a_sync_keeps_a_temporary_increase_unless_the_budget_changes() {
    let office = Office::start().await;
    let budget = async || office.json("user show ann").await["budget_nano_usd"].as_u64().unwrap() / 1_000_000_000;
    office.sync_json("name,budget_usd\nann,10\n").await;
    let next_week = store::format::rfc3339(base::clock::wall_us() + 7 * 86_400_000_000);
    office.json(&format!("budget extra user:ann --extra-usd 5 --until {}", &next_week[..10])).await;
    let report = office.sync_json("name,budget_usd\nann,10\n").await;
    assert_eq!((&report["changes"], budget().await), (&json!([]), 15));
    let report = office.sync_json("name,budget_usd,rpm\nann,10,60\n").await;
    let changes = json!([{ "field": "rpm", "was": 0, "now": 60 }]);
    assert_eq!((&report["changes"][0]["changes"], budget().await), (&changes, 15));
    // The earlier increase does not apply to a budget that has changed since.
    for dollars in [20, 10] {
        office.sync_json(&format!("name,budget_usd\nann,{dollars}\n")).await;
        assert_eq!(budget().await, dollars);
    }
}

#[tokio::test]
async fn a_key_file_is_never_overwritten_and_is_checked_before_any_change() {
    let office = Office::start().await;
    let path = office.path("keys.csv");
    assert_output(&office.sync("name,email\nann,a@example.com\n", &["--keys", &path]).await, 0, "Wrote 1 API key");
    let saved = std::fs::read_to_string(&path).unwrap();
    for table in ["name,email\nann,a@example.com\n", "name,email\nanna,a@example.com\n"] {
        assert_output(&office.sync(table, &["--keys", &path]).await, 0, "no keys were created");
    }
    assert_output(&office.sync("name\nanna\nbob\n", &["--keys", &path]).await, 1, "Cannot save 1 new API key");
    let missing = office.path("missing/keys.csv");
    assert_output(&office.sync("name\nanna\nbob\n", &["--keys", &missing]).await, 1, "Nothing was changed");
    assert_eq!(office.user_names().await, ["anna"]);
    assert_eq!(std::fs::read_to_string(&path).unwrap(), saved);
}

#[tokio::test]
async fn every_command_reports_an_unclosed_quotation_mark_and_a_missing_sheet() {
    let office = Office::start().await;
    let file = office.save("name,prompt,start_time\na,First,1\nb,\"Who said it?,2\nc,Third,3\n");
    let out = office.path("answers.csv");
    for args in [
        &["user", "import", &file][..],
        &["user", "sync", &file],
        &["usage", "reconcile", "openai", &file],
        &["batch", "run", &file, "--model", "m", "--out", &out],
    ] {
        for (options, expected) in [(&[][..], "on line 3 is not closed"), (&["--sheet", "May"][..], "has no sheets")] {
            let mut run = command(&[args, options].concat());
            run.env("TOKLIGENCE_ENDPOINT", office.app.gateway.base_url());
            run.env("TOKLIGENCE_API_KEY", office.app.client.key());
            assert_output(&run.output().await.unwrap(), 2, expected);
        }
    }
    assert_eq!(office.app.upstream.stats().requests, 0);
}

#[tokio::test]
async fn lists_show_that_keys_users_and_teams_are_suspended() {
    let office = Office::start().await;
    for kind in ["key", "user", "team"] {
        office.json(&format!("{kind} create paused")).await;
        let suspended_cell = async || {
            let list = output_text(&gateway(&office.app.gateway, &[kind, "list"]).await);
            let row = list.lines().find(|line| line.contains("paused")).unwrap();
            row[list.find("STATUS").unwrap()..].split(' ').next().unwrap().to_owned()
        };
        assert_eq!(suspended_cell().await, "active", "{kind}");
        office.json(&format!("{kind} suspend paused")).await;
        assert_eq!(suspended_cell().await, "suspended", "{kind}");
    }
}
