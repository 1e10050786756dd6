//! A user is identified by issuer and subject. An email address links the user to an identity only once, and linking
//! grants no rights to existing keys.

use super::company::{Caller, Company, GROUPS, assert_rejected, employee};
use super::issuer::{Issuer, merged, now_s};
use crate::command::cli_json;
use crate::mcp::setup::{add_server, grant};
use crate::rig::wait_until;
use crate::stores::Stores;
use serde_json::{Value, json};
use support::mcp::Generation;

const BLUE: [(&str, &str); 1] = [("x-tokligence-team", "blue")];

#[tokio::test]
async fn a_link_gives_no_role_or_team_to_keys_that_others_created() {
    let company = Company::start().await;
    let lea = company.sign_in("lea", &["red", "leads"]).await;
    let adam = company.sign_in("adam", &["platform"]).await;
    lea.expect_rejection("PATCH ~/users/lea", json!({ "email": "olga@example.com" }), 403, "Only an admin").await;

    adam.send_ok("POST ~/users", json!({ "name": "olga", "email": "olga@example.com", "role": "auditor" })).await;
    let prepared =
        adam.key("POST ~/keys", json!({ "name": "prepared", "user": "olga", "scopes": ["admin", "chat"] })).await;
    let olga = company.sign_in("olga", &["owners", "blue"]).await;
    assert_eq!(olga.status("GET ~/cluster/backup").await, 200);
    let me = prepared.get("/me").await;
    assert_eq!((&me["user"], &me["role"], &me["team"]), (&json!("olga"), &json!("auditor"), &Value::Null), "{me}");
    assert_eq!([prepared.status("GET ~/cluster/backup").await, prepared.chat("small", &BLUE).await], [403; 2]);

    // An address that a lead entered links the same account, but the lead's keys stay in her team.
    for name in ["nina", "rita"] {
        lea.send_ok("POST ~/users", json!({ "name": name, "email": format!("{name}@example.com") })).await;
    }
    lea.send_ok("POST ~/users", json!({ "name": "guest", "email": "guest@elsewhere.org" })).await;
    let guest = merged(employee("guest", &["red"]), &json!({ "email": "guest@elsewhere.org" }));
    assert_rejected(&company.try_sign_in(&guest).await, 403, "`domains`");
    let for_rita = lea.key("POST ~/keys", json!({ "name": "for-rita", "user": "rita" })).await;
    let nina = company.sign_in("nina", &["blue"]).await.get("/me").await;
    assert_eq!((&nina["user"], &nina["team"]), (&json!("nina"), &json!("blue")));
    assert_eq!(company.sign_in("rita", &["blue", "red"]).await.get("/me").await["user"], "rita");
    assert_eq!([for_rita.chat("small", &[]).await, for_rita.chat("small", &BLUE).await], [200, 403]);

    // A user's name is never matched in place of another user's email address.
    lea.send_ok("PATCH ~/users/lea", json!({ "name": "Olga Berg" })).await;
    let rows = json!({ "users": [{ "name": "Olga Berg", "email": "berg@example.com", "role": "root_admin" }] });
    assert_eq!(company.root.send_ok("PUT ~/people", rows).await["refused"], 1);
}

#[tokio::test]
async fn an_address_links_once_and_only_a_root_admin_can_unlink() {
    let stores = Stores::start();
    let partner = Issuer::start().await;
    let company = Company::start_with(GROUPS, |app| {
        let app = app
            .set("identity.database_url", stores.postgres.url("gateway"))
            .set("identity.redis_url", stores.redis.url());
        app.set("issuers.partner", partner.table("domains = ['partner.example']"))
    })
    .await;
    company.root.send_ok("POST ~/users", json!({ "name": "ann", "email": "ann@example.com", "team": "red" })).await;
    let claims = employee("ann", &["red"]);
    for flag in [json!(null), json!(0), json!("False"), json!(false)] {
        let reply = company.try_sign_in(&merged(claims.clone(), &json!({ "email_verified": flag }))).await;
        assert_rejected(&reply, 403, "verified");
    }
    company
        .root
        .expect_rejection(
            "POST /api/v1/sign-in",
            partner.sign_in_body("partner", &claims),
            403,
            "cannot sign in the user",
        )
        .await;

    let first = company.sign_in_with(&claims).await;
    let token = company.token(&claims);
    assert_eq!(token.chat("small", &[]).await, 200);
    let successor = merged(claims.clone(), &json!({ "sub": "another" }));
    assert_rejected(&company.try_sign_in(&successor).await, 403, "gateway user unlink");
    company
        .sign_in("adam", &["platform"])
        .await
        .expect_rejection("POST ~/users/ann/unlink", json!({}), 403, "root_admin")
        .await;

    assert_eq!(cli_json(&company.app.gateway, &["user", "unlink", "ann", "--yes"]).await["linked"], false);
    assert_eq!([first.chat("small", &[]).await, token.chat("small", &[]).await], [401; 2]);
    assert_eq!(company.sign_in_with(&successor).await.get("/me").await["user"], "ann");
    assert_eq!(company.token(&successor).chat("small", &[]).await, 200);
    assert_rejected(&company.try_sign_in(&claims).await, 403, "linked to a different identity");
    let audited = company.audit_actions().await;
    assert!(["user.link", "user.unlink"].iter().all(|action| audited.contains(&(*action).to_owned())), "{audited:?}");

    // A lead cannot bring a removed user back, and an admin can.
    let lea = company.sign_in("lea", &["red", "leads"]).await;
    lea.send_ok("DELETE ~/users/ann", Value::Null).await;
    lea.send_ok("POST ~/users", json!({ "name": "ann", "email": "ann@example.com" })).await;
    assert_rejected(&company.try_sign_in(&successor).await, 403, "was deleted");
    company.root.send_ok("PATCH ~/users/ann", json!({ "email": "ann@example.com" })).await;
    assert_eq!(company.token(&merged(successor, &json!({ "jti": "new" }))).chat("small", &[]).await, 200);
}

#[tokio::test]
async fn an_older_token_does_not_undo_a_newer_change() {
    let company = Company::start().await;
    let token = |groups: &[&str], age_s: u64| {
        company.token(&merged(employee("adam", groups), &json!({ "iat": now_s() - age_s })))
    };
    let role = async || company.root.get("~/users/adam").await["role"].clone();
    assert_eq!(token(&["red"], 500).chat("small", &[]).await, 200);
    // A token with the same claims still counts as newer.
    assert_eq!(token(&["red"], 300).chat("small", &[]).await, 200);
    let outdated = token(&["red", "platform"], 400);
    assert_eq!([outdated.chat("small", &[]).await, outdated.status("GET ~/audit").await], [200, 403]);
    assert_eq!(role().await, "gateway_user");

    let promoted = token(&["red", "platform"], 200);
    assert_eq!(promoted.status("GET ~/audit").await, 200);
    company.root.send_ok("PATCH ~/users/adam", json!({ "role": "gateway_user" })).await;
    assert_eq!(token(&["red", "platform"], 100).status("GET ~/audit").await, 403);

    // A sign-in that is rejected for lack of a team still removes the role.
    let signed_in = company.sign_in("adam", &["red", "platform"]).await;
    assert_eq!(signed_in.status("GET ~/audit").await, 200);
    assert_rejected(&company.try_sign_in(&employee("adam", &[])).await, 403, "has no team");
    wait_until(async || signed_in.status("GET ~/audit").await == 403).await;
}

#[tokio::test]
async fn an_import_does_not_restore_a_removed_or_erased_user() {
    let company = Company::start().await;
    let hash = |secret: &str| hex::encode(store::identity::KeyHash::from_secret(secret).0);
    let import = |secrets: &[&str]| {
        let keys = secrets
            .iter()
            .map(|secret| json!({ "id": secret, "name": secret, "sha256": hash(secret), "user": &secret[3..7] }));
        let users =
            ["mara", "nils"].map(|name| json!({ "id": name, "name": name, "email": format!("{name}@example.com") }));
        json!({ "from": "litellm", "users": users, "keys": keys.collect::<Vec<_>>() })
    };
    company.root.send_ok("PUT ~/people", import(&["sk-mara-1", "sk-nils-1"])).await;
    assert_eq!(company.root.with_secret("sk-mara-1").chat("small", &[]).await, 200);
    company.root.send_ok("POST ~/users/mara/forget", json!({})).await;
    company.root.send_ok("DELETE ~/users/nils", Value::Null).await;
    let secrets = ["sk-mara-1", "sk-nils-1", "sk-mara-2"];
    let again = company.root.send_ok("PUT ~/people", import(&secrets)).await;
    assert_eq!((&again["made"], again["skipped"].as_array().unwrap().len()), (&json!(0), 5), "{again}");
    company.root.expect_rejection("PATCH ~/keys/sk-nils-1", json!({ "user": null }), 409, "permanently disabled").await;
    for secret in secrets {
        assert_eq!(company.root.with_secret(secret).chat("small", &[]).await, 401, "{secret}");
    }
}

#[tokio::test]
async fn keys_expire_on_new_installs_and_doctor_reports_what_an_upgraded_install_keeps() {
    let stores = Stores::start();
    let mut company =
        Company::start_with(GROUPS, |app| app.set("identity.database_url", stores.postgres.url("gateway"))).await;
    company.sign_in("ann", &["red"]).await;
    let in_30_days = store::format::rfc3339(base::clock::wall_us() + 30 * 86_400_000_000);
    let until_shown = company.root.get("~/users/ann").await["signed_in_until"].as_str().unwrap().to_owned();
    assert!(
        until_shown <= in_30_days && until_shown > store::format::rfc3339(base::clock::wall_us() + 29 * 86_400_000_000)
    );
    let old_key = company.app.client.create_key(&json!({ "name": "old", "user": "ann", "priority": 1 })).await.unwrap();
    company.root.send_ok("PATCH ~/teams/red", json!({ "member_priority": 5 })).await;
    assert_eq!(company.root.get("~/doctor").await["findings"], json!([]));

    // Migration 35 leaves these columns empty in the rows of earlier releases.
    let downgrade = "UPDATE users SET creator_role = NULL, email_set_by = NULL, claims_after = NULL, admin_settings = NULL; \
                     UPDATE api_keys SET creator_role = NULL, fallback_priority = NULL, admin_settings = NULL; \
                     DELETE FROM _sqlx_migrations WHERE version = 38";
    stores.postgres.sql("gateway", downgrade).unwrap();
    company.app.restart().await.unwrap();
    company.root.0 = company.app.client.with_key(company.app.client.admin_key());
    company.sign_in_with(&merged(employee("ann", &["red"]), &json!({ "email_verified": null }))).await;
    assert!(company.root.get("~/users/ann").await["signed_in_until"].is_null());
    assert_eq!(company.root.with_secret(&old_key).chat("large", &[]).await, 200);
    let findings = company.root.get("~/doctor").await["findings"].to_string();
    assert!(
        findings.contains("personal_keys_never_expire") && findings.contains(r#"\"old\" (team \"red\")"#),
        "{findings}"
    );
    company.root.send_ok("PATCH ~/keys/old", json!({ "priority": 1 })).await;
    assert!(!company.root.get("~/doctor").await.to_string().contains("keys_exceed_team"));
}

#[tokio::test]
async fn users_keep_their_link_when_the_subject_claim_is_changed() {
    let mut company = Company::start().await;
    let claims = merged(employee("ann", &["red"]), &json!({ "oid": "oid-ann" }));
    company.sign_in_with(&claims).await;
    let key = company.token(&claims).get("/me").await["key"]["name"].clone();
    let config = company.app.gateway.config().unwrap().clone();
    company.app.gateway.set_config(config.set("issuers.company.subject", "oid"));
    company.app.restart().await.unwrap();
    company.root.0 = company.app.client.with_key(company.app.client.admin_key());
    assert_eq!(company.token(&claims).get("/me").await["key"]["name"], key);
    assert_eq!(
        company.sign_in_with(&merged(claims, &json!({ "sub": "other-app" }))).await.get("/me").await["user"],
        "ann"
    );
}

#[tokio::test]
async fn the_next_subject_of_an_unlinked_user_gets_no_mcp_account() {
    let company = Company::start().await;
    add_server(&company.root.0, "wiki", Generation::Legacy, json!({ "personal_token": {} })).await;
    grant(&company.root.0, "wiki", "team:red", &["echo"]).await;
    let status =
        async |caller: &Caller| caller.get("/api/v1/me/mcp-servers").await["servers"][0]["token_status"].take();
    let ann = company.sign_in("ann", &["red"]).await;
    ann.send_ok("PUT /api/v1/me/mcp-servers/wiki/token", json!({ "token": "t" })).await;
    assert_eq!(status(&ann).await, "stored");
    company.root.send_ok("POST ~/users/ann/unlink", json!({})).await;
    let successor = company.sign_in_with(&merged(employee("ann", &["red"]), &json!({ "sub": "another" }))).await;
    wait_until(async || status(&successor).await == "missing").await;
}
