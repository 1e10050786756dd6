//! SCIM provisioning: the setup that its tests share, the token, and the reports of a directory's requests.

mod accounts;
mod busy_database;
mod database_restore;
mod deactivation;
mod groups;
mod orders;
mod request_forms;
mod upgrade;

use super::company::{Caller, Company};
use crate::command::{gateway, output_text};
use serde_json::{Value, json};

pub(super) const TOKEN: &str = "scim-token-0123456789abcdef0123456789";

/// The issuer's settings. Its tokens have no teams or roles, so the directory's groups assign both.
const SETTINGS: &str = "domains = ['example.com']\nscim_token = 'scim-token-0123456789abcdef0123456789'\n\
    teams = { red = 'red', blue = 'blue', Engineering = 'red', 'object-id-7' = 'blue' }\n\
    roles = { owners = 'root_admin', platform = 'gateway_admin', leads = 'team_lead' }";

/// A client with the SCIM token. Its paths are relative to `/scim/v2`.
pub(super) struct Directory(pub(super) Caller);

impl Directory {
    fn new(company: &Company) -> Self {
        Self(company.root.with_secret(TOKEN))
    }

    /// Sends a request that must get this status, and returns the response.
    pub(super) async fn expect(&self, status: u16, route: &str, body: Value) -> Value {
        let route = route.replacen(' ', " /scim/v2", 1);
        let reply = self.0.send(&route, &body, &[("content-type", "application/scim+json; charset=utf-8")]).await;
        assert_eq!(reply.status, status, "{route} {body}: {}", reply.json());
        assert!(status == 204 || reply.headers["content-type"] == "application/scim+json", "{route}");
        reply.json()
    }

    /// Creates a resource and returns its path.
    pub(super) async fn create(&self, collection: &str, body: Value) -> String {
        format!("{collection}/{}", self.expect(201, &format!("POST {collection}"), body).await["id"].as_str().unwrap())
    }

    async fn create_group(&self, name: &str, users: &[&str]) -> String {
        self.create("/Groups", json!({ "displayName": name, "members": members(users) })).await
    }

    /// Returns the paths of the resources that match a filter.
    pub(super) async fn find(&self, collection: &str, filter: &str) -> Vec<String> {
        let encoded: String = filter.bytes().map(|byte| format!("%{byte:02x}")).collect();
        let list = self.expect(200, &format!("GET {collection}?filter={encoded}"), Value::Null).await;
        let resources = list["Resources"].as_array().unwrap().iter();
        resources.map(|resource| format!("{collection}/{}", resource["id"].as_str().unwrap())).collect()
    }

    pub(super) async fn patch(&self, path: &str, operations: Value) -> Value {
        self.expect(200, &format!("PATCH {path}"), patch_body(&operations)).await
    }

    async fn set_member(&self, group: &str, user: &str, is_member: bool) {
        let operation = if is_member { "add" } else { "remove" };
        self.patch(group, json!([{ "op": operation, "path": "members", "value": members(&[user]) }])).await;
    }

    async fn rename(&self, group: &str, name: &str) {
        self.patch(group, json!([{ "op": "replace", "path": "displayName", "value": name }])).await;
    }

    async fn set_active(&self, user: &str, is_active: bool) {
        self.patch(user, json!([{ "op": "replace", "path": "active", "value": is_active }])).await;
    }
}

fn patch_body(operations: &Value) -> Value {
    json!({ "schemas": ["urn:ietf:params:scim:api:messages:2.0:PatchOp"], "Operations": operations })
}

/// Returns the ID at the end of a resource's path.
fn id(path: &str) -> &str {
    path.rsplit('/').next().unwrap()
}

pub(super) fn members(users: &[&str]) -> Value {
    users.iter().map(|user| json!({ "value": id(user) })).collect()
}

/// Returns the SCIM user for the claims of `company::employee`.
pub(super) fn person(name: &str) -> Value {
    json!({ "userName": format!("{name}@example.com"), "externalId": format!("id-{name}"), "displayName": name })
}

async fn team_and_role(company: &Company, name: &str) -> Value {
    let user = company.root.get(&format!("~/users/{name}")).await;
    json!([user["team"], user["role"]])
}

/// Restarts the gateway with other settings for its issuer.
async fn restart_with(company: &mut Company, settings: &str) {
    let config = company.app.gateway.config().unwrap().clone();
    company.app.gateway.set_config(config.set("issuers.company", company.issuer.table(settings)));
    company.app.restart().await.unwrap();
    company.root.0 = company.app.client.with_key(company.app.client.admin_key());
}

pub(super) async fn start() -> (Company, Directory) {
    let company = Company::start_with(SETTINGS, |app| app).await;
    let directory = Directory::new(&company);
    (company, directory)
}

#[tokio::test]
async fn the_token_works_only_for_scim_and_no_other_credential_does() {
    let (company, directory) = start().await;
    let session = company.sign_in("ann", &[]).await;
    for caller in [&company.root, &session, &company.root.with_secret(""), &company.root.with_secret(&TOKEN[1..])] {
        Directory(caller.clone()).expect(401, "POST /Users", person("eve")).await;
    }
    assert_eq!(company.root.get("~/scim").await["directories"][0]["last_request_at"], Value::Null);
    for route in ["GET ~/users", "GET ~/scim", "GET /api/v1/me", "GET /v1/models", "POST /mcp"] {
        assert_eq!(directory.0.status(route).await, 401, "{route}");
    }
    assert_eq!(directory.expect(200, "GET /Users", Value::Null).await["totalResults"], 0);
}

#[tokio::test]
async fn a_short_token_is_rejected_and_reported() {
    let company = Company::start_with("scim_token = 'short'", |app| app).await;
    Directory(company.root.with_secret("short")).expect(401, "GET /Users", Value::Null).await;
    assert!(company.root.get("~/doctor").await.to_string().contains("scim_token_invalid"));
}

#[tokio::test]
async fn directories_cannot_see_or_change_each_others_users() {
    let token = "partner-token-0123456789abcdef0123456789";
    let partner = super::issuer::Issuer::start().await.table(&format!("scim_token = '{token}'"));
    let company = Company::start_with(SETTINGS, |app| app.set("issuers.partner", partner)).await;
    let ann = Directory::new(&company).create("/Users", person("ann")).await;
    let partner = Directory(company.root.with_secret(token));
    partner.expect(404, &format!("DELETE {ann}"), Value::Null).await;
    let group = partner.create_group("red", &[&ann]).await;
    assert_eq!(partner.expect(200, &format!("GET {group}"), Value::Null).await["members"], json!([]));
    company.root.send_ok("POST ~/users", json!({ "name": "bob", "email": "bob@example.com" })).await;
    partner.set_active(&partner.create("/Users", person("bob")).await, false).await;
    assert_eq!(company.root.get("~/users/bob").await["suspended_at"], Value::Null);
}

#[tokio::test]
async fn doctor_and_the_console_show_the_last_request_and_the_rejections() {
    let (company, directory) = start().await;
    directory.create("/Users", person("ann")).await;
    directory.expect(404, &format!("GET /Users{}", "/missing"), Value::Null).await;
    for _ in 0..3 {
        assert_eq!(directory.expect(409, "POST /Users", person("ann")).await["scimType"], "uniqueness");
    }
    let status = company.root.get("~/scim").await;
    assert_eq!(status["directories"][0]["rejections"].as_array().unwrap().len(), 1, "{status}");
    let doctor = output_text(&gateway(&company.app.gateway, &["doctor"]).await);
    assert!(doctor.contains("POST /Users") && doctor.contains("Last SCIM request from \"company\""), "{doctor}");
    let (_, page) = crate::console::signed_in(&company.app).await.get("/console/users").await;
    assert!(page.contains("Last request: <time") && page.contains("is already in use"), "{page}");
}
