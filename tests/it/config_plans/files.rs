//! Tests folders of settings files, the offline check, and what an auditor can do with them.

use super::{get, names, send};
use crate::command::{command, output_text};
use crate::rig::app;
use reqwest::Method;
use serde_json::{Value, json};
use tempfile::TempDir;

/// A folder of settings files, and the environment of the commands that run in it.
struct Folder {
    dir: TempDir,
    env: Vec<(&'static str, String)>,
}

impl Folder {
    fn new(files: &[(&str, &str)]) -> Self {
        let folder = Self { dir: tempfile::tempdir().unwrap(), env: Vec::new() };
        files.iter().for_each(|(name, text)| folder.write(name, text));
        folder
    }

    fn write(&self, name: &str, text: &str) {
        let path = self.dir.path().join(name);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(path, text).unwrap();
    }

    fn connect(&mut self, endpoint: String, key: &str) {
        self.env = vec![("TOKLIGENCE_ENDPOINT", endpoint), ("TOKLIGENCE_ADMIN_KEY", key.to_owned())];
    }

    /// Runs `gateway config` in the folder, checks its exit code and a part of its output, and returns the output.
    async fn expect(&self, line: &str, code: i32, expected: &str) -> String {
        let mut config = command(&["config"]);
        let output = config.args(line.split(' ')).current_dir(self.dir.path()).envs(self.env.clone()).output();
        let output = output.await.unwrap();
        let text = output_text(&output);
        assert!(output.status.code() == Some(code) && text.contains(expected), "{line}: {}: {text}", output.status);
        text
    }
}

#[tokio::test]
async fn the_offline_check_names_the_file_of_each_mistake() {
    let valid = "format = 2\n[provider.local.chat]\nbase_url = 'http://10.0.0.5/v1'\napi_key = 'secret:chat'\n\
                 fallback = ['in-the-node-file']\n[provider.local.big]\nover_file = true\nburst_requests = 5\n\
                 [model_limits.m]\nmax_rpm = 0\n[teams.a]\nbudget_usd = 0.5\nkeep = true\nmember_priority = ''\n";
    let base =
        [("all.toml", valid), ("README.md", "# Settings\nAsk us."), (".ci/job.yaml", "a: 1"), (".old.toml", "[")];
    Folder::new(&base).expect("check .", 0, "No problems found.").await;
    for (name, text, expected) in [
        ("teams/b.toml", "[teams.b", "line 1"),
        ("b.toml", "[team.b]", "`team` is not a section"),
        ("b.toml", "[teams.a]", "[teams.a] is also defined in ./all.toml"),
        ("b.toml", "format = 1", "`format` has another value in ./all.toml"),
        ("b.toml", "[teams.b]\nbudgt_usd = 5", "`budgt_usd` is not a known field; did you mean `budget_usd`?"),
        ("b.toml", "[teams.b]\nbudget_usd = 5\nbudget_nano_usd = 5", "set the same amount"),
        ("b.toml", "[teams.b]\nrpm = nan", "`rpm` must be a whole number"),
        ("b.toml", "[keys.b]\npriority = 10", "[keys.b] `priority` must be a whole number from 0 to 9"),
        ("b.toml", "[teams.b]\nbudget_usd = 0.0", "in [teams.b], `budget_usd` cannot be 0"),
        ("b.toml", "[keys.b]\nmodel_quotas = [{ models = ['m'], tokens_per_day = '0' }]", "cannot be 0"),
        ("b.toml", "[keys.b]\nscopes = ['chatt']", "[keys.b] `scopes`: "),
        ("b.toml", "[profiles.b]\nallowed_ips = ['10.0.0.0/99']", "[profiles.b] `allowed_ips`: "),
        ("b.toml", "[aliases]\nbest = 1", "must be a model name"),
        ("b.toml", "[provider.local.b]\nmax_rsp = 1", "did you mean `max_rps`?"),
        ("b.toml", "[provider.local.b]\nmax_rps = 'x'", "`max_rps`: invalid type"),
        (
            "b.toml",
            "[provider.local.b]\ntargets = [{ name = 'a', weight = 0 }]",
            "`targets[1].weight`: must be between",
        ),
        ("b.yaml", "teams: {}", "only `*.toml` files"),
        ("b.TOML", "", "only `*.toml` files"),
        ("b.txt", "[teams.b]", "only `*.toml` files"),
    ] {
        let folder = Folder::new(&base);
        folder.write(name, text);
        let output = folder.expect("check .", 1, expected).await;
        assert!(output.contains(&format!("./{name}: ")), "{output}");
    }
    Folder::new(&[("a.toml", "[teams.a]")]).expect("check .", 1, "`format = 2` is required").await;
}

#[tokio::test]
async fn a_folder_prunes_only_its_own_entries() {
    let app = app().pool("m", |pool| pool).start().await.unwrap();
    let mut folder = Folder::new(&[("a.toml", "format = 2\n[teams.a]"), ("sub/b.toml", "format = 2\n[teams.b]")]);
    folder.connect(app.gateway.base_url(), app.client.admin_key());
    folder.expect("apply .", 0, "team b added").await;
    folder.write("sub/b.toml", "format = 2\n[users.ann]\nteam = 'absent'");
    folder.expect("apply .", 1, "The entry is in ./sub/b.toml.").await;
    folder.write("sub/b.toml", "format = 2");
    folder.expect("apply sub --prune", 0, "No changes.").await;
    // `.` and the folder's full path have the same owner.
    folder.expect(&format!("apply {} --prune", folder.dir.path().display()), 0, "team b removed").await;
    assert_eq!(names(&app.client, "teams").await, ["a"]);
}

#[tokio::test]
async fn a_schedule_has_no_differences_in_either_unit() {
    let app = app().pool("m", |pool| pool).start().await.unwrap();
    send(&app.client, Method::POST, "/teams", json!({ "name": "a" })).await;
    for (name, mut line) in
        [("day", json!({ "budget_usd": "2.50" })), ("night", json!({ "budget_nano_usd": 7_000_000 }))]
    {
        line["of"] = "team:a".into();
        let schedule = json!({ "from": "08:00", "to": "09:00", "set": [line] });
        send(&app.client, Method::PUT, &format!("/time-rules/{name}"), schedule).await;
    }
    let file = super::export(&app.gateway).await;
    assert!(file.contains("budget_usd = 0.007\n") && !file.contains("nano_usd"), "{file}");
    let (code, output) = super::run_on_file(&app.gateway, &["diff"], &file).await;
    assert_eq!(code, 0, "{output}");
}

#[tokio::test]
async fn an_auditor_sees_changes_and_drift_but_changes_nothing() {
    let app = app().pool("m", |pool| pool).start().await.unwrap();
    let mut folder = Folder::new(&[("a.toml", "format = 2\n[users.audit]\nrole = 'auditor'")]);
    folder.connect(app.gateway.base_url(), app.client.admin_key());
    folder.expect("apply a.toml", 0, "user audit added").await;
    let key = app.client.create_key(&json!({ "name": "audit", "user": "audit", "scopes": ["admin"] })).await.unwrap();
    folder.connect(app.gateway.base_url(), &key);
    let report = folder.expect("diff a.toml --output json", 0, "").await;
    assert_ne!(serde_json::from_str::<Value>(&report).unwrap()["reviewed_version"].as_str().unwrap(), "");

    send(&app.client, Method::POST, "/users", json!({ "name": "eve", "role": "root_admin" })).await;
    let output = folder.expect("diff a.toml", 3, "No changes.").await;
    assert!(output.lines().any(|line| line.starts_with("Drift: ") && line.contains("eve")), "{output}");

    let before = get(&app.client, "/config/settings").await;
    folder.write("a.toml", "format = 2\n[users.audit]\nrole = 'root_admin'");
    folder.expect("diff a.toml --prune", 3, "+ role = root_admin").await;
    for line in ["apply a.toml", "apply a.toml --dry-run", "rollback"] {
        folder.expect(line, 7, "").await;
    }
    assert_eq!(get(&app.client, "/config/settings").await, before);
    folder.connect(app.gateway.base_url(), app.client.admin_key());
    folder.expect("apply a.toml", 0, "Drift: ").await;
}
