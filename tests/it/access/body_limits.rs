//! Every route enforces its body limit in the route table, and reads no body before it has checked the credential.

use super::company::Company;
use super::route_table::request_line;
use super::scim;
use crate::rig::TEST_TIMEOUT;
use crate::route_rules::route_rules;
use admin_shared::route_rules::{BodyLimit, Requirement};
use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

/// The status with which a server invites a body when it starts to read.
const CONTINUE: u16 = 100;
const DEFAULT_BYTES_MAX: usize = 64 << 10;
const PUBLIC_BYTES_MAX: usize = 16 << 10;

/// One route of a server, with the header line of a credential.
struct Probe<'a> {
    address: &'a str,
    route: &'a str,
    credential: &'a str,
}

impl Probe<'_> {
    /// Returns the first status that the server sends.
    async fn send(&self, framing: &str, body: &[&[u8]]) -> u16 {
        let Self { address, route, credential } = self;
        let mut socket = TcpStream::connect(address).await.unwrap();
        let head = format!(
            "{route} HTTP/1.1\r\nHost: {address}\r\nSec-Fetch-Site: same-origin\r\n\
             Content-Type: application/x-www-form-urlencoded\r\n{credential}\r\n{framing}\r\n\r\n"
        );
        let exchange = async {
            for part in [head.as_bytes()].iter().chain(body) {
                socket.write_all(part).await.unwrap();
            }
            let mut line = [0; 12];
            socket.read_exact(&mut line).await.unwrap();
            std::str::from_utf8(&line[9..]).unwrap().parse().unwrap()
        };
        tokio::time::timeout(TEST_TIMEOUT, exchange).await.unwrap_or_else(|_| panic!("{route} does not respond"))
    }

    /// Announces a body without sending it.
    async fn announce(&self, bytes: usize) -> u16 {
        self.send(&format!("Content-Length: {bytes}\r\nExpect: 100-continue"), &[]).await
    }

    async fn whole(&self, bytes: usize) -> u16 {
        self.send(&format!("Content-Length: {bytes}"), &[&vec![b'x'; bytes]]).await
    }

    /// Sends a body without a `Content-Length`, and never ends it.
    async fn endless(&self, bytes: usize) -> u16 {
        self.send("Transfer-Encoding: chunked", &[format!("{bytes:x}\r\n").as_bytes(), &vec![b'x'; bytes], b"\r\n"])
            .await
    }
}

fn bearer(secret: &str) -> String {
    format!("Authorization: Bearer {secret}")
}

#[tokio::test]
async fn no_route_reads_more_than_a_small_body_without_its_credential() {
    let company = Company::start().await;
    let address = company.app.gateway.base_url().replace("http://", "");
    let credential = &bearer(&format!("tok_{:043}", 0));
    for rule in route_rules() {
        let route = &request_line(&rule);
        let probe = Probe { address: &address, route, credential };
        match rule.body_limit {
            BodyLimit::Bytes(bytes) if rule.requirement == Requirement::None => {
                assert_eq!(bytes, PUBLIC_BYTES_MAX, "{route}");
                assert_eq!([probe.announce(bytes + 1).await, probe.endless(bytes + 1).await], [413; 2], "{route}");
                assert_ne!(probe.whole(bytes).await, 413, "{route}");
            }
            _ => assert_ne!(probe.announce(100).await, CONTINUE, "{route}"),
        }
        // The table lists only one method for each path of the inference API.
        if let Some(path) = route.strip_prefix("GET /v1/") {
            let route = &format!("POST /v1/{path}");
            assert_ne!(Probe { route, ..probe }.announce(100).await, CONTINUE, "{route}");
        }
    }
}

#[tokio::test]
async fn every_route_with_a_credential_rejects_a_body_over_its_limit() {
    let (company, _) = scim::start().await;
    let address = company.app.gateway.base_url().replace("http://", "");
    let root = bearer(company.app.client.admin_key());
    let key = bearer(company.app.client.key());
    let session = bearer(company.sign_in("ann", &[]).await.0.key());
    let directory = bearer(scim::TOKEN);
    let browser = reqwest::Client::builder().redirect(reqwest::redirect::Policy::none()).build().unwrap();
    let sign_in = browser.post(company.app.client.url("/console/sign-in")).header("sec-fetch-site", "same-origin");
    let sign_in = sign_in.header("content-type", "application/x-www-form-urlencoded");
    let signed_in = sign_in.body(format!("key={}", company.app.client.key())).send().await.unwrap();
    let cookie = format!("Cookie: {}", signed_in.headers()["set-cookie"].to_str().unwrap().split(';').next().unwrap());
    for rule in route_rules() {
        let credential = match rule.requirement {
            Requirement::None => continue,
            Requirement::Roles(_) => &root,
            Requirement::Credential("A SCIM token") => &directory,
            Requirement::Credential("A console session") => &cookie,
            Requirement::Credential(text) if text.contains("SSO session") => &session,
            Requirement::Credential(_) => &key,
        };
        let route = &request_line(&rule);
        let probe = Probe { address: &address, route, credential };
        match rule.body_limit {
            BodyLimit::Unread => {}
            BodyLimit::Configured => assert_ne!(probe.announce(1 << 40).await, CONTINUE, "{route}"),
            // A body within this limit would run commands that need no input.
            BodyLimit::Bytes(bytes @ DEFAULT_BYTES_MAX) => {
                assert_eq!([probe.whole(bytes + 1).await, probe.endless(bytes + 1).await], [413; 2], "{route}");
            }
            BodyLimit::Bytes(bytes) => {
                assert_eq!([probe.announce(bytes + 1).await, probe.endless(bytes + 1).await], [413; 2], "{route}");
                assert_ne!(probe.whole(bytes).await, 413, "{route}");
            }
        }
    }
    let padding = DEFAULT_BYTES_MAX - json!({ "name": "" }).to_string().len();
    company.root.expect_rejection("POST ~/keys", json!({ "name": "x".repeat(padding) }), 400, "name").await;
    company.root.expect_rejection("POST ~/keys", json!({ "name": "x".repeat(padding + 1) }), 413, "64 KiB").await;
}
