//! Identities, sessions and spend after `config apply` and after a restore from a backup.

use super::{
    COST, all_day, assert_statuses, export, preview, reconnect, red_senders, restore_from_backup, run_preview, start,
    wait_for_spend, wait_for_value,
};
use crate::access::company::{assert_rejected, employee};
use crate::command::{cli_json, gateway, output_text};
use serde_json::{Value, json};

#[tokio::test]
async fn applying_an_export_keeps_sign_ins_end_users_sessions_and_spend() {
    let company = start().await;
    let root = &company.root;
    let node = &company.app.gateway;
    root.send_ok("PATCH ~/teams/red", json!({ "budget_nano_usd": 14 * COST })).await;
    let senders = red_senders(&company).await;
    assert_statuses(&senders, "small", 200).await;
    let entries = ["user:eve@example.com (webui)", "key:ann (signed in)"].map(|of| json!({ "of": of, "tpm": 9_000 }));
    root.send_ok("PUT ~/time-rules/night", all_day(&json!(entries))).await;
    let file = export(&company).await;
    let unchanged = gateway(node, &["config", "diff", "--prune", &file]).await;
    assert_eq!(unchanged.status.code(), Some(0), "{}", output_text(&unchanged));

    root.send_ok("PATCH ~/teams/red", json!({ "budget_nano_usd": COST })).await;
    root.send_ok("PATCH ~/keys/agent", json!({ "session_budget_nano_usd": COST })).await;
    root.send_ok("DELETE ~/time-rules/night", Value::Null).await;
    cli_json(node, &["config", "apply", "--prune", &file]).await;
    assert_eq!(root.get("~/time-rules/night").await["set"], json!(entries));
    assert_statuses(&senders, "small", 200).await;
    assert_eq!(senders[0].chat("small").await, 429);
    wait_for_spend(root, "user:eve@example.com%20(webui)", 2).await;
    wait_for_value(root, "~/sessions/run", "/budget_nano_usd/used", json!(2 * COST)).await;
    // A preview starts from the applied budget.
    let replay = run_preview(root, &preview("PATCH", "/teams/red", &json!({ "budget_nano_usd": 15 * COST })), 15).await;
    assert_eq!(replay["all"]["served_after_all"], 1, "{replay}");
}

#[tokio::test]
async fn a_restored_cluster_keeps_sign_ins_end_users_sessions_and_spend() {
    let mut company = start().await;
    let root = &company.root;
    root.send_ok("PATCH ~/teams/red", json!({ "budget_nano_usd": 16 * COST })).await;
    let mut senders = red_senders(&company).await;
    assert_statuses(&senders, "small", 200).await;
    let suspended = [("x-person", "sam@example.com")];
    let stopped = [("x-tokligence-session", "stopped")];
    assert_eq!(senders[5].caller.chat("small", &suspended).await, 200);
    assert_eq!(senders[6].caller.chat("small", &stopped).await, 200);
    root.send_ok("PATCH ~/users/sam@example.com%20(webui)", json!({ "suspended": true })).await;
    root.send_ok("DELETE ~/sessions/stopped", Value::Null).await;
    company.sign_in("zenobia", &["red"]).await;
    root.send_ok("POST ~/users/zenobia/forget", json!({})).await;
    let signed_out = company.sign_in("ann", &["red"]).await;
    signed_out.send_ok("DELETE /api/v1/sign-in", Value::Null).await;
    wait_for_spend(root, "team:red", 9).await;

    restore_from_backup(&mut company).await;
    reconnect(&company, &mut senders);
    let root = &company.root;
    let empty = root.send_ok("POST ~/preview", preview("PATCH", "/teams/red", &json!({ "rpm": 6 }))).await;
    assert_eq!(empty["all"]["requests"], 0, "a backup has no recorded requests: {empty}");
    assert_eq!(senders[5].caller.chat("small", &suspended).await, 403);
    assert_eq!(senders[6].caller.chat("small", &stopped).await, 402);
    assert_eq!(root.with_secret(signed_out.0.key()).chat("small", &[]).await, 401);
    assert_rejected(&company.try_sign_in(&employee("zenobia", &["red"])).await, 403, "was deleted");
    let mut impostor = employee("ann", &["red"]);
    impostor["sub"] = "other".into();
    assert_rejected(&company.try_sign_in(&impostor).await, 403, "linked to a different identity");
    assert_statuses(&senders, "small", 200).await;
    assert_statuses(&senders, "small", 429).await;
    wait_for_spend(root, "user:eve@example.com%20(webui)", 2).await;
    wait_for_value(root, "~/sessions/run", "/budget_nano_usd/used", json!(2 * COST)).await;
}
