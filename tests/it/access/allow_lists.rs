//! IP allow-lists on keys, teams, profiles and the admin API use the client's address behind trusted proxies.

use super::company::{Caller, Company, GROUPS, assert_rejected};
use crate::command::{cli_json, gateway, output_text};
use crate::rig::wait_until;
use crate::stores::Stores;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use serde_json::{Value, json};
use std::net::IpAddr;
use support::{HttpVersion, Nginx};
use toml::Value as Toml;

const OFFICE: [(&str, &str); 1] = [("x-forwarded-for", "10.1.2.3")];
const HOME: [(&str, &str); 1] = [("x-forwarded-for", "192.0.2.7")];
/// The client has added an allowed address in front of the one that the proxy saw.
const FORGED: [(&str, &str); 1] = [("x-forwarded-for", "10.1.2.3, 192.0.2.7")];

async fn statuses_from_office_and_home(caller: &Caller) -> [u16; 2] {
    [caller.chat("small", &OFFICE).await, caller.chat("small", &HOME).await]
}

#[tokio::test]
async fn every_allow_list_of_a_key_applies() {
    let stores = Stores::start();
    let mut company = Company::start_with(GROUPS, |app| {
        let app = app
            .set("identity.database_url", stores.postgres.url("gateway"))
            .set("identity.redis_url", stores.redis.url());
        let admin_networks = vec![Toml::from("127.0.0.1"), Toml::from("10.0.0.0/8")];
        app.set("http.trusted_proxies", vec![Toml::from("127.0.0.1")]).set("http.admin_allowed_ips", admin_networks)
    })
    .await;
    let root = &company.root;
    let node = &company.app.gateway;
    let created = cli_json(node, &["key", "create", "app", "--allowed-ips", "10.0.0.0/8,2001:db8::/32"]).await;
    let key = root.with_secret(created["key"].as_str().unwrap());
    assert_eq!(statuses_from_office_and_home(&key).await, [200, 403]);
    for route in ["GET /v1/models", "GET /v1/files", "GET /v1/responses/resp_1", "GET /me", "GET /key/info"] {
        assert_rejected(&key.send(route, &Value::Null, &FORGED).await, 403, "192.0.2.7");
    }
    root.expect_rejection("PATCH ~/keys/app", json!({ "allowed_ips": ["10.0.0.5/8"] }), 400, "ambiguous").await;

    let tom = company.sign_in("tom", &["red", "blue"]).await;
    cli_json(node, &["team", "update", "blue", "--allowed-ips", "10.0.0.0/8"]).await;
    assert_eq!(statuses_from_office_and_home(&tom).await, [200, 200]);
    let paid_by_blue =
        async |from: [(&str, &str); 1]| tom.chat("small", &[from[0], ("x-tokligence-team", "blue")]).await;
    assert_eq!([paid_by_blue(OFFICE).await, paid_by_blue(HOME).await], [200, 403]);
    let files = tom.send("GET /v1/files", &Value::Null, &[HOME[0], ("x-tokligence-team", "blue")]).await;
    assert_rejected(&files, 403, "ip_not_allowed");

    cli_json(node, &["profile", "set", "onsite", "--allowed-ips", "10.0.0.0/8"]).await;
    for holder in ["users/tom", "teams/red", "keys/tom%20(signed%20in)"] {
        root.send_ok(&format!("PATCH ~/{holder}"), json!({ "profile": "onsite" })).await;
        wait_until(async || statuses_from_office_and_home(&tom).await == [200, 403]).await;
        cli_json(node, &["profile", "set", "onsite", "--allowed-ips", "192.0.2.0/24"]).await;
        wait_until(async || statuses_from_office_and_home(&tom).await == [403, 200]).await;
        root.send_ok(&format!("PATCH ~/{holder}"), json!({ "profile": null })).await;
        wait_until(async || statuses_from_office_and_home(&tom).await == [200, 200]).await;
        cli_json(node, &["profile", "set", "onsite", "--allowed-ips", "10.0.0.0/8"]).await;
    }

    // Outside the admin networks, an admin is an ordinary user.
    let adam = company.sign_in("adam", &["platform", "red"]).await;
    for caller in [root, &adam] {
        assert_eq!(caller.send("GET ~/keys", &Value::Null, &OFFICE).await.status, 200);
        assert_rejected(&caller.send("GET ~/keys", &Value::Null, &HOME).await, 403, "http.admin_allowed_ips");
        assert_ne!(caller.send("GET /key/info?key=app", &Value::Null, &HOME).await.status, 200);
    }
    assert_eq!(adam.chat("small", &HOME).await, 200);
    adam.expect_rejection("PATCH ~/teams/red", json!({ "allowed_ips": ["192.0.2.1"] }), 403, "lock out an admin").await;

    // An export carries the lists, and a restart keeps them.
    let export = output_text(&gateway(node, &["config", "export"]).await);
    assert_eq!(export.matches("\"10.0.0.0/8\"").count(), 3, "{export}");
    let secret = key.0.key().to_owned();
    company.app.restart().await.unwrap();
    let key = Caller(company.app.client.with_key(&secret));
    assert_eq!(statuses_from_office_and_home(&key).await, [200, 403]);
    cli_json(&company.app.gateway, &["key", "update", "app", "--allowed-ips", "none"]).await;
    assert_eq!(statuses_from_office_and_home(&key).await, [200, 200]);
}

#[tokio::test]
async fn a_forwarded_address_counts_only_from_a_trusted_proxy() {
    let company = Company::start().await;
    let key = company.root.key("POST ~/keys", json!({ "name": "app", "allowed_ips": ["10.0.0.0/8"] })).await;
    assert_eq!(key.chat("small", &OFFICE).await, 403);
}

#[tokio::test]
async fn no_header_of_a_client_behind_nginx_gives_it_the_proxys_address() {
    let company = Company::start_with(GROUPS, |app| {
        let networks = || vec![Toml::from("127.0.0.1"), Toml::from("127.0.0.2")];
        app.set("http.trusted_proxies", vec![Toml::from("127.0.0.1")]).set("http.admin_allowed_ips", networks())
    })
    .await;
    let key = company.root.key("POST ~/keys", json!({ "name": "app", "allowed_ips": ["127.0.0.0/30"] })).await;
    let append = "proxy_set_header X-Forwarded-For $proxy_add_x_forwarded_for;";
    let nginx = Nginx::start(company.app.gateway.address().parse().unwrap(), HttpVersion::Http1, append).unwrap();
    let authority = CertificateDer::from_pem_file(nginx.ca_file()).unwrap();
    let routes = [("/v1/models", key.0.key()), ("/api/v1/admin/keys", company.root.0.admin_key())];
    for (source, status) in [([127, 0, 0, 2], 200), ([127, 0, 0, 9], 403)] {
        let tls = net::tls::config_with(std::slice::from_ref(&authority)).unwrap();
        let client = reqwest::Client::builder().tls_backend_preconfigured(tls).local_address(IpAddr::from(source));
        let client = client.no_proxy().build().unwrap();
        for forged in [&b"\xe9"[..], b"127.0.0.2\xe9", b"127.0.0.2", b"unknown", b"\"", b","] {
            for (path, secret) in routes {
                let request = client.get(format!("https://{}{path}", nginx.address())).bearer_auth(secret);
                let response = request.header("x-forwarded-for", forged).send().await.unwrap();
                assert_eq!(response.status(), status, "{source:?} {path} {}", forged.escape_ascii());
            }
        }
    }

    // A proxy that cannot name its client does not lend it its own address.
    let unnamed = [("x-forwarded-for", "unknown")];
    assert_rejected(&key.send("GET /v1/models", &Value::Null, &unnamed).await, 403, "an unknown address");
    assert_rejected(&company.root.send("GET ~/keys", &Value::Null, &unnamed).await, 403, "an unknown address");
}
