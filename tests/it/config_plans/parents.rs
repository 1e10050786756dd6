//! Tests that an apply and its rollback can turn any tree of teams into any other.

use super::{apply, export, get, run_on_file};
use crate::command::cli_json;
use crate::rig::app;
use std::collections::BTreeSet;
use support::TestApp;

/// Returns the file for a list of teams such as `a b<a`, in which `b` is a subteam of `a`.
fn file(teams: &str) -> String {
    let entry = |team: &str| match team.split_once('<') {
        Some((name, parent)) => format!("[teams.{name}]\nparent = \"{parent}\"\n"),
        None => format!("[teams.{team}]\n"),
    };
    format!("format = 2\n[teams]\n{}", teams.split_whitespace().map(entry).collect::<String>())
}

/// Returns the cluster's teams in the notation of [`file`].
async fn tree(app: &TestApp) -> String {
    let list = get(&app.client, "/teams").await;
    let teams = list["teams"].as_array().unwrap().iter().map(|team| {
        let parent = team["parent"].as_str().map(|parent| format!("<{parent}")).unwrap_or_default();
        format!("{}{parent}", team["name"].as_str().unwrap())
    });
    Vec::from_iter(BTreeSet::from_iter(teams)).join(" ")
}

#[tokio::test]
async fn teams_are_created_moved_and_pruned_in_a_valid_order() {
    let app = app().pool("m", |pool| pool).start().await.unwrap();
    let mut previous = "";
    for teams in [
        "a<b b<c c",
        "a b<a c<b",
        // `a` fits below `d` only after `c` has left.
        "a<d b<a c<d d",
        "a b<a c<b d",
        // The same, but `c` is deleted, which happens last.
        "a<d b<a d",
        "",
    ] {
        apply(&app.gateway, &["--prune"], &file(teams)).await;
        assert_eq!(tree(&app).await, teams);
        let report = cli_json(&app.gateway, &["config", "rollback"]).await;
        assert_eq!(tree(&app).await, previous, "{report}");
        apply(&app.gateway, &["--prune"], &file(teams)).await;
        previous = teams;
    }
}

#[tokio::test]
async fn an_export_has_parents_and_an_invalid_tree_fails_the_preview() {
    let app = app().pool("m", |pool| pool).start().await.unwrap();
    apply(&app.gateway, &[], &file("a<b b")).await;
    let exported = export(&app.gateway).await;
    assert!(exported.contains("parent = \"b\""), "{exported}");
    for (teams, expected) in [
        ("a<b b<a", "its own ancestor"),
        ("a<b b<c c<d d", "at most 3 levels"),
        ("a<b", "does not exist or would be deleted"),
    ] {
        let (code, output) = run_on_file(&app.gateway, &["diff", "--prune"], &file(teams)).await;
        assert!(code != 0 && output.contains(expected), "{teams}: {output}");
    }
}
