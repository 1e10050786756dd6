//! Tests what `gateway config apply` accepts, rejects and reports before it changes anything.

use super::{apply, export, get, run_on_file, send};
use crate::command::cli_json;
use crate::rig::{app, client_with};
use reqwest::Method;
use serde_json::json;
use support::client::chat_body;

#[tokio::test]
async fn an_outdated_file_creates_users_and_keys_with_a_warning() {
    let app = app().pool("m", |pool| pool).start().await.unwrap();
    send(&app.client, Method::POST, "/users", json!({ "name": "ann", "email": "ann@example.com" })).await;
    let bot = client_with(&app, json!({ "name": "bot" })).await;
    let file = export(&app.gateway).await;
    cli_json(&app.gateway, &["user", "delete", "ann", "--yes"]).await;
    cli_json(&app.gateway, &["key", "revoke", "bot", "--yes"]).await;
    let (_, preview) = run_on_file(&app.gateway, &["apply", "--dry-run"], &file).await;
    assert!(preview.contains("new users: \"ann\"") && preview.contains("need a secret: bot."), "{preview}");
    apply(&app.gateway, &[], &file).await;
    assert_eq!(bot.chat(&chat_body("m", "x", 5)).await.unwrap().status, 401);
}

#[tokio::test]
async fn a_dry_run_rejects_what_the_routes_would_reject() {
    let app = app().pool("m", |pool| pool).start().await.unwrap();
    for (text, problem) in [
        ("[users.a]\nemail = \"nope\"", "email address is invalid"),
        ("[users.a]\nemail = \"a@example.com\"\n[users.b]\nemail = \"A@example.com\"", "\"a\" has the same email"),
        ("[time_rules.n]\nfrom = \"25:00\"\nto = \"06:00\"\nset = [{ of = \"m\", max_rpm = 5 }]", "`time_rules`"),
        ("[teams.t]\nmodel_quotas = [{ models = [\"m\"], rpm = 5 }]", "Move `rpm` out of `model_quotas`"),
        ("[keys.k]\nmodels = [\"*a*\"]", "at most one `*`"),
        ("[model_limits.m]\nrpm = 5\nmax_rpm = 6", "are the same limit"),
    ] {
        let (code, output) = run_on_file(&app.gateway, &["apply", "--dry-run"], &format!("format = 2\n{text}\n")).await;
        assert!(code == 1 && output.contains(problem), "{text}: {output}");
    }
}

#[tokio::test]
async fn an_apply_warns_about_ignored_settings_and_unknown_names() {
    let app = app().pool("m", |pool| pool).start().await.unwrap();
    let url = app.upstream.base_url();
    let file = format!(
        "format = 2\n[provider.local.chat]\napi_key = \"sk-1\"\n\
         targets = [{{ name = \"east\", base_url = \"{url}\", region = \"eu\" }}]\n\
         [teams.t]\nregions = [\"eu\", \"ue\"]\n[keys.k]\nmodels = [\"chat\", \"chatt\"]\n"
    );
    let output = apply(&app.gateway, &[], &file).await;
    for warning in ["Model \"chat\": `api_key`", "\"chatt\" was not found. Did you mean \"chat\"?", "region \"ue\""] {
        assert!(output.contains(warning), "{warning}: {output}");
    }
    assert!(!output.contains("\"chat\" was not found") && !output.contains("in region \"eu\""), "{output}");
}

#[tokio::test]
async fn a_file_can_use_toml_dates_model_limit_names_and_ambiguous_model_names() {
    let app = app().pool("m", |pool| pool).start().await.unwrap();
    let file = "format = 2\n[provider.local.\"team:x\"]\ndialect = \"loopback\"\n[model_limits.m]\nmax_rpm = 600\n\
                [keys.k]\nexpires_on = 2090-01-31\n[firewall.ww]\nwords = [\"alpha\"]\n\
                [time_rules.n]\nfrom = 22:00:00\nto = \"06:00\"\nset = [{ of = \"team:x\", max_rpm = 5 }]\n";
    apply(&app.gateway, &[], file).await;
    let settings = get(&app.client, "/config/settings").await["settings"].take();
    assert_eq!(settings["model_limits"]["m"]["rpm"], 600);
    assert!(settings["keys"]["k"]["expires_at"].as_str().unwrap().starts_with("2090-02-01"), "{settings}");
    assert_eq!(settings["time_rules"]["n"]["from"], "22:00");
    assert_eq!(settings["time_rules"]["n"]["set"], json!([{ "of": "team:x", "max_rpm": 5 }]));
    let output = apply(&app.gateway, &[], &file.replace("alpha", "bravo")).await;
    assert!(output.contains("words changed") && !output.contains("bravo"), "{output}");
}
