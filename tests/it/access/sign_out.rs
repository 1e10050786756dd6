//! Signing out revokes a sign-in or a console session on all nodes.

use super::company::{Caller, GROUPS, employee};
use super::issuer::Issuer;
use crate::command::{command, output_text};
use crate::rig::{GATEWAYD, wait_until};
use reqwest::redirect::Policy;
use serde_json::{Value, json};
use support::{ClusterBuilder, PostgresServer};

/// Approves a device login with this sign-in, and returns the program's credential.
async fn approve_device(user: &Caller) -> Caller {
    user.with_tokens(&user.device_login().await)
}

#[tokio::test]
async fn signing_out_revokes_on_all_nodes() {
    let mut postgres = PostgresServer::start().unwrap();
    let issuer = Issuer::start().await;
    let cluster =
        ClusterBuilder::new(GATEWAYD, 3).pool("small", |pool| pool).set("issuers.company", issuer.table(GROUPS));
    let mut cluster =
        cluster.set("identity.database_url", postgres.create_database("gateway").unwrap()).start().await.unwrap();
    let root = Caller(cluster.clients[0].with_key(cluster.clients[0].admin_key()));
    root.send_ok("POST ~/teams", json!({ "name": "red" })).await;
    let sign_in = async || {
        root.key("POST /api/v1/sign-in", issuer.sign_in_body("company", &employee("adam", &["platform", "red"]))).await
    };
    let [laptop, desktop, phone] = [sign_in().await, sign_in().await, sign_in().await];
    let [laptop_program, desktop_program] = [approve_device(&laptop).await, approve_device(&desktop).await];
    let everywhere = async |clients: &[support::GatewayClient], caller: &Caller, status: u16| {
        for client in clients {
            wait_until(async || Caller(client.with_key(caller.0.key())).status("GET /v1/models").await == status).await;
        }
    };
    for caller in [&laptop, &laptop_program, &desktop, &desktop_program] {
        everywhere(&cluster.clients, caller, 200).await;
    }

    let home = tempfile::tempdir().unwrap();
    let endpoint = cluster.nodes[1].base_url();
    let file = home.path().join(".config/tokligence/sign-ins.json");
    std::fs::create_dir_all(file.parent().unwrap()).unwrap();
    std::fs::write(&file, json!({ &endpoint: { "key": laptop.0.key(), "ends_at": "2999" } }).to_string()).unwrap();
    let logout = command(&["--endpoint", &endpoint, "logout"]).env("HOME", home.path()).output().await.unwrap();
    assert_eq!((logout.status.code(), output_text(&logout).trim()), (Some(0), "Signed out."));
    for (caller, status) in [(&laptop, 401), (&laptop_program, 401), (&desktop, 200), (&desktop_program, 200)] {
        everywhere(&cluster.clients, caller, status).await;
    }
    Caller(cluster.clients[0].clone())
        .expect_rejection("DELETE /api/v1/sign-in", Value::Null, 400, "Cannot sign out")
        .await;

    // A console session that holds the admin key is revoked, and the key is not.
    let browser = reqwest::Client::builder().redirect(Policy::none()).no_proxy().build().unwrap();
    let post = |path: &str| browser.post(cluster.clients[0].url(path)).header("sec-fetch-site", "same-origin");
    let new_cookie = async || {
        let form = post("/console/sign-in").header("content-type", "application/x-www-form-urlencoded");
        let response = form.body(format!("key={}", root.0.key())).send().await.unwrap();
        response.headers()["set-cookie"].to_str().unwrap().split(';').next().unwrap().to_owned()
    };
    let [cookie, other_cookie] = [new_cookie().await, new_cookie().await];
    let page =
        async |url: String, cookie: &str| browser.get(url).header("cookie", cookie).send().await.unwrap().status();
    let as_link = format!("/console/enter/{}", cookie.split_once('=').unwrap().1);
    assert_eq!(page(cluster.clients[0].url(&as_link), "").await, 401, "a cookie cannot renew itself");
    assert_eq!(post("/console/sign-out").header("cookie", &cookie).send().await.unwrap().status(), 303);
    cluster.nodes[2].kill9().await.unwrap();
    cluster.restart(3).await.unwrap();
    for client in &cluster.clients {
        wait_until(async || page(client.url("/console/keys"), &cookie).await == 401).await;
        assert_eq!(page(client.url("/console/keys"), &other_cookie).await, 200);
    }

    // Signing out does not need the database.
    everywhere(&cluster.clients, &phone, 200).await;
    postgres.kill().unwrap();
    wait_until(async || phone.status("DELETE /api/v1/sign-in").await == 200).await;
    everywhere(&cluster.clients, &phone, 401).await;
}
