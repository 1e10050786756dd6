//! Test setup: a gateway with the teams red and blue, an identity provider, and shorthand functions for requests.

use super::issuer::Issuer;
use crate::rig::{app, sized_body};
use reqwest::Method;
use serde_json::{Value, json};
use support::{ChatReply, GatewayClient, TestApp, TestAppBuilder};

/// The issuer's settings: groups name teams and roles.
pub(crate) const GROUPS: &str = "domains = ['example.com']\nteam = 'groups'\nrole = 'groups'\n\
    roles = { owners = 'root_admin', platform = 'gateway_admin', leads = 'team_lead', audit = 'auditor', controlling = 'finance' }";

/// A client with one credential.
#[derive(Clone, Debug)]
pub(crate) struct Caller(pub(crate) GatewayClient);

impl Caller {
    pub(crate) fn with_secret(&self, secret: &str) -> Self {
        Self(self.0.with_key(secret))
    }

    /// Sends `METHOD PATH`, where a leading `~` stands for the admin API's prefix.
    pub(crate) async fn send(&self, route: &str, body: &Value, headers: &[(&str, &str)]) -> ChatReply {
        let (method, path) = route.split_once(' ').unwrap();
        let path = path.strip_prefix('~').map_or_else(|| path.to_owned(), |path| format!("/api/v1/admin{path}"));
        let mut request = self.0.request(Method::from_bytes(method.as_bytes()).unwrap(), &path);
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        self.0.send(if body.is_null() { request } else { request.json(body) }).await.unwrap()
    }

    pub(crate) async fn status(&self, route: &str) -> u16 {
        self.send(route, &Value::Null, &[]).await.status
    }

    pub(crate) async fn get(&self, path: &str) -> Value {
        self.send_ok(&format!("GET {path}"), Value::Null).await
    }

    /// Sends a request that must succeed.
    pub(crate) async fn send_ok(&self, route: &str, body: Value) -> Value {
        let reply = self.send(route, &body, &[]).await;
        assert!(reply.status < 300, "{route} {body}: {} {}", reply.status, reply.json());
        reply.json()
    }

    /// Sends a request that must be rejected with this status and a message that contains this text.
    pub(crate) async fn expect_rejection(&self, route: &str, body: Value, status: u16, text: &str) {
        assert_rejected(&self.send(route, &body, &[]).await, status, text);
    }

    /// Sends a request that must return a secret, and returns a client with that secret.
    pub(crate) async fn key(&self, route: &str, body: Value) -> Self {
        self.with_secret(self.send_ok(route, body).await["key"].as_str().unwrap())
    }

    /// Requests a chat completion and returns the status.
    pub(crate) async fn chat(&self, model: &str, headers: &[(&str, &str)]) -> u16 {
        self.0.chat_with(&sized_body(model, "x", 30), headers).await.unwrap().status
    }
}

#[track_caller]
pub(crate) fn assert_rejected(reply: &ChatReply, status: u16, text: &str) {
    let body = String::from_utf8_lossy(&reply.body);
    assert!(reply.status == status && body.contains(text), "expected {status} with `{text}`: {} {body}", reply.status);
}

/// Returns the claims of an employee with a verified address.
pub(crate) fn employee(name: &str, groups: &[&str]) -> Value {
    json!({ "sub": format!("id-{name}"), "name": name, "email": format!("{name}@example.com"), "email_verified": true, "groups": groups })
}

pub(crate) struct Company {
    pub(crate) app: TestApp,
    pub(crate) issuer: Issuer,
    pub(crate) root: Caller,
}

impl Company {
    pub(crate) async fn start() -> Self {
        Self::start_with(GROUPS, |app| app).await
    }

    pub(crate) async fn start_with(settings: &str, change: impl FnOnce(TestAppBuilder) -> TestAppBuilder) -> Self {
        let issuer = Issuer::start().await;
        let app =
            app().pool("small", |pool| pool).pool("large", |pool| pool).set("issuers.company", issuer.table(settings));
        let app = change(app).start().await.unwrap();
        let root = Caller(app.client.with_key(app.client.admin_key()));
        for team in ["red", "blue"] {
            root.send_ok("POST ~/teams", json!({ "name": team, "member_keys": 3 })).await;
        }
        Self { app, issuer, root }
    }

    pub(crate) async fn try_sign_in(&self, claims: &Value) -> ChatReply {
        self.root
            .with_secret("none")
            .send("POST /api/v1/sign-in", &self.issuer.sign_in_body("company", claims), &[])
            .await
    }

    pub(crate) async fn sign_in_with(&self, claims: &Value) -> Caller {
        self.root.with_secret("none").key("POST /api/v1/sign-in", self.issuer.sign_in_body("company", claims)).await
    }

    pub(crate) async fn sign_in(&self, name: &str, groups: &[&str]) -> Caller {
        self.sign_in_with(&employee(name, groups)).await
    }

    pub(crate) fn token(&self, claims: &Value) -> Caller {
        self.root.with_secret(&self.issuer.token(claims))
    }

    /// Returns the actions in the audit log.
    pub(crate) async fn audit_actions(&self) -> Vec<String> {
        let audit = self.root.get("~/audit").await;
        audit["events"].as_array().unwrap().iter().map(|event| event["action"].as_str().unwrap().to_owned()).collect()
    }
}

impl Caller {
    /// Invites one person, and returns the token in the link.
    pub(crate) async fn invite(&self, person: &str, more: Value) -> String {
        let body = super::issuer::merged(json!({ "users": [person] }), &more);
        let list = self.send_ok("POST ~/invitations", body).await;
        list["invitations"][0]["url"].as_str().unwrap().rsplit_once("/console/join/").unwrap().1.to_owned()
    }

    /// Invites one person, accepts the invitation, and returns the session.
    pub(crate) async fn onboard(&self, person: &str, more: Value) -> Self {
        self.key(&format!("POST /api/v1/invitations/{}", self.invite(person, more).await), Value::Null).await
    }

    /// Posts a form to an OAuth endpoint.
    pub(crate) async fn post_form(&self, path: &str, form: String) -> ChatReply {
        let request = self.0.request(Method::POST, path).header("content-type", "application/x-www-form-urlencoded");
        self.0.send(request.body(form)).await.unwrap()
    }

    /// Approves a device login in this session, and returns the program's token response.
    pub(crate) async fn device_login(&self) -> Value {
        let started = self.send_ok("POST /oauth/device_authorization", Value::Null).await;
        self.send_ok("POST /api/v1/me/devices", json!({ "code": started["user_code"] })).await;
        let code = started["device_code"].as_str().unwrap();
        let form = format!("grant_type=urn:ietf:params:oauth:grant-type:device_code&device_code={code}");
        self.post_form("/oauth/token", form).await.json()
    }

    /// Returns a client with the access token of a token response.
    pub(crate) fn with_tokens(&self, tokens: &Value) -> Self {
        self.with_secret(tokens["access_token"].as_str().unwrap())
    }

    /// Presents the refresh token of a token response.
    pub(crate) async fn refresh(&self, tokens: &Value) -> ChatReply {
        let token = tokens["refresh_token"].as_str().unwrap();
        self.post_form("/oauth/token", format!("grant_type=refresh_token&refresh_token={token}")).await
    }
}

/// Starts a gateway without SSO that has the teams red and blue. Also returns a client with the admin key.
pub(crate) async fn without_sso(change: impl FnOnce(TestAppBuilder) -> TestAppBuilder) -> (TestApp, Caller) {
    let app = change(app().pool("small", |pool| pool)).start().await.unwrap();
    let root = Caller(app.client.with_key(app.client.admin_key()));
    for team in ["red", "blue"] {
        root.send_ok("POST ~/teams", json!({ "name": team, "member_keys": 3 })).await;
    }
    (app, root)
}
