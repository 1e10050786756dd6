//! A deactivation stops every credential of a user, and is independent of other suspensions.

use super::{Directory, SETTINGS, TOKEN, person, start};
use crate::access::company::{Caller, Company, employee};
use crate::access::issuer::Issuer;
use crate::matrix::access::restore_from_backup;
use crate::mcp::setup::McpClient;
use crate::rig::{GATEWAYD, wait_until};
use crate::stores::Stores;
use base::clock::boot_us;
use serde_json::{Value, json};
use support::ClusterBuilder;

async fn is_suspended(company: &Company) -> bool {
    company.root.get("~/users/ann").await["suspended_at"].is_string()
}

#[tokio::test]
async fn a_deactivation_stops_every_credential_on_three_nodes_within_five_seconds() {
    let stores = Stores::start();
    let issuer = Issuer::start().await;
    let cluster = ClusterBuilder::new(GATEWAYD, 3).pool("small", |pool| pool);
    let cluster = cluster.set("issuers.company", issuer.table(SETTINGS)).set("identity.redis_url", stores.redis.url());
    let cluster = cluster.set("identity.database_url", stores.postgres.url("gateway")).start().await.unwrap();
    let nodes: Vec<Caller> = cluster.clients.iter().map(|node| Caller(node.with_key(node.admin_key()))).collect();
    let directory = Directory(nodes[0].with_secret(TOKEN));
    nodes[0].send_ok("POST ~/teams", json!({ "name": "red" })).await;
    let ann = directory.create("/Users", person("ann")).await;
    directory.create_group("red", &[&ann]).await;
    assert_eq!(directory.find("/Users", r#"externalId eq "id-ann""#).await, [ann.as_str()]);

    let session = nodes[0].key("POST /api/v1/sign-in", issuer.sign_in_body("company", &employee("ann", &[]))).await;
    let tokens = session.device_login().await;
    let key = nodes[0].key("POST ~/keys", json!({ "name": "laptop", "user": "ann" })).await;
    let jwt = session.with_secret(&issuer.token(&employee("ann", &[])));
    let credentials = [session.with_tokens(&tokens), session, key, jwt];
    let on_node = |node: &Caller| credentials.each_ref().map(|credential| node.with_secret(credential.0.key()));
    let callers: Vec<Caller> = nodes.iter().flat_map(on_node).collect();
    for caller in &callers {
        wait_until(async || caller.chat("small", &[]).await == 200).await;
    }

    let start_us = boot_us();
    directory.set_active(&ann, false).await;
    for caller in &callers {
        wait_until(async || caller.status("GET /v1/models").await == 401).await;
    }
    assert!(boot_us() - start_us < 5_000_000);
    for caller in &callers {
        assert_eq!(caller.chat("small", &[]).await, 401);
        assert_eq!(McpClient::modern(&caller.0, "/mcp").request("tools/list", json!({})).await.status, 401);
    }
    assert!(nodes[1].refresh(&tokens).await.status >= 400);
    assert!(nodes[2].get("~/scim").await["directories"][0]["last_request_at"].is_string());
}

#[tokio::test]
async fn reactivating_does_not_undo_a_suspension_by_an_admin_or_a_lead() {
    let (company, directory) = start().await;
    let ann = directory.create("/Users", person("ann")).await;
    let lea = directory.create("/Users", person("lea")).await;
    directory.create_group("red", &[&ann, &lea]).await;
    directory.create_group("leads", &[&lea]).await;
    let lead = company.sign_in("lea", &[]).await;
    let resume = json!({ "suspended": false });
    for (caller, is_directory_first) in [(&company.root, true), (&company.root, false), (&lead, true), (&lead, false)] {
        directory.set_active(&ann, !is_directory_first).await;
        caller.send_ok("PATCH ~/users/ann", json!({ "suspended": true })).await;
        directory.set_active(&ann, false).await;
        caller.expect_rejection("PATCH ~/users/ann", resume.clone(), 403, "").await;
        directory.set_active(&ann, true).await;
        assert!(is_suspended(&company).await);
        caller.send_ok("PATCH ~/users/ann", resume.clone()).await;
    }

    directory.set_active(&ann, false).await;
    lead.expect_rejection("PATCH ~/users/ann", resume.clone(), 403, "SCIM directory").await;
    assert_eq!(lead.status("DELETE ~/users/ann").await, 403);
    directory.set_active(&ann, true).await;
    directory.expect(204, &format!("DELETE {ann}"), Value::Null).await;
    company.root.expect_rejection("PATCH ~/users/ann", resume.clone(), 403, "SCIM directory").await;
    assert_eq!(company.try_sign_in(&employee("ann", &[])).await.status, 403);
    let ann = directory.create("/Users", person("ann")).await;
    assert!(!is_suspended(&company).await);

    directory.set_active(&ann, false).await;
    company.root.send_ok("POST ~/users/ann/unlink", json!({})).await;
    company.root.send_ok("PATCH ~/users/ann", resume).await;
}

#[tokio::test]
async fn a_user_whose_team_was_deleted_can_be_deactivated() {
    let (company, directory) = start().await;
    let ann = directory.create("/Users", person("ann")).await;
    directory.create_group("red", &[&ann]).await;
    company.root.send_ok("DELETE ~/teams/red", Value::Null).await;
    directory.set_active(&ann, false).await;
    assert!(is_suspended(&company).await);
}

#[tokio::test]
async fn a_restored_cluster_keeps_users_groups_and_the_source_of_a_suspension() {
    let (mut company, directory) = start().await;
    let ann = directory.create("/Users", person("ann")).await;
    let group = directory.create_group("red", &[&ann]).await;
    directory.set_active(&ann, false).await;
    restore_from_backup(&mut company).await;
    let directory = Directory::new(&company);
    let restored = directory.expect(200, &format!("GET {group}"), Value::Null).await;
    assert_eq!(restored["members"][0]["value"], super::id(&ann));
    assert!(is_suspended(&company).await);
    directory.set_active(&ann, true).await;
    assert_eq!(company.sign_in("ann", &[]).await.chat("small", &[]).await, 200);
}

#[tokio::test]
async fn a_deactivation_during_a_database_outage_fails_and_can_be_retried() {
    let mut stores = Stores::start();
    let url = stores.postgres.url("gateway");
    let company = Company::start_with(SETTINGS, |app| app.set("identity.database_url", url)).await;
    let directory = Directory::new(&company);
    let delete = format!("DELETE /scim/v2{}", directory.create("/Users", person("ann")).await);
    stores.postgres.kill().unwrap();
    assert!([503, 504].contains(&directory.0.status(&delete).await));
    stores.postgres.restart().unwrap();
    wait_until(async || directory.0.status(&delete).await == 204).await;
    assert!(is_suspended(&company).await);
}

#[tokio::test]
async fn an_apply_succeeds_and_keeps_the_directorys_suspension() {
    let (company, directory) = start().await;
    let ann = directory.create("/Users", person("ann")).await;
    let mut settings = company.root.get("~/config/settings").await["settings"].take();
    directory.set_active(&ann, false).await;
    for (field, value) in [("rpm", json!(60)), ("suspended", json!(false))] {
        settings["users"]["ann"][field] = value;
        company.root.send_ok("PUT ~/config/settings", json!({ "settings": settings })).await;
        assert!(is_suspended(&company).await && company.root.get("~/users/ann").await["rpm"] == 60);
    }
    directory.set_active(&ann, true).await;
    assert!(!is_suspended(&company).await);
}
