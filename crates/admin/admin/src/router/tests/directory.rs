//! Tests for users, teams, roles and key changes, and for the OpenAPI document's consistency with the routes.

use super::*;
use crate::auth::access_rule::AccessRule;
use crate::router::{openapi, route_table};
use store::role::Role;

/// A catalog source whose only price needs approval.
const FREE_MODEL: &str = r#"{"new": {"litellm_provider": "groq", "mode": "moderation", "input_cost_per_token": 0}}"#;

struct Answer {
    status: u16,
    body: Value,
}

impl Answer {
    fn field(&self) -> &str {
        self.body["error"]["field"].as_str().unwrap_or_default()
    }
}

async fn ask(fixture: &Fixture, key: &str, method: &str, path: &str, headers: &[(&str, &str)], body: Value) -> Answer {
    let body = if body.is_null() { String::new() } else { body.to_string() };
    let mut request =
        http::Request::builder().method(method).uri(path).header("authorization", format!("Bearer {key}"));
    for (name, value) in headers {
        request = request.header(*name, *value);
    }
    let response = fixture.router.clone().oneshot(request.body(Body::from(body)).unwrap()).await.unwrap();
    let status = response.status().as_u16();
    // A backup response is binary.
    let is_json = response.headers().get("content-type").is_some_and(|kind| kind == "application/json");
    let bytes = axum::body::to_bytes(response.into_body(), usize::MAX).await.unwrap();
    Answer { status, body: if is_json { serde_json::from_slice(&bytes).unwrap() } else { Value::Null } }
}

async fn root(fixture: &Fixture, method: &str, path: &str, body: Value) -> Answer {
    ask(fixture, KEY, method, &format!("/api/v1/admin{path}"), &[], body).await
}

/// Creates a user with this role and returns a key for that user with the given scopes.
async fn key_of(fixture: &Fixture, role: Role, scopes: Value) -> String {
    let name = format!("{}-{}", role.as_str(), scopes[0].as_str().unwrap_or("none"));
    let made = root(fixture, "POST", "/users", json!({ "name": name, "role": role.as_str() })).await;
    assert_eq!(made.status, 201, "{}", made.body);
    let key = root(fixture, "POST", "/keys", json!({ "name": name, "user": name, "scopes": scopes })).await;
    key.body["key"].as_str().unwrap().to_owned()
}

#[tokio::test]
async fn each_role_has_exactly_its_permissions() {
    let fixture = Fixture::new().await;
    let keys = [
        (key_of(&fixture, Role::RootAdmin, json!(["admin"])).await, 2),
        (key_of(&fixture, Role::GatewayAdmin, json!(["admin"])).await, 1),
        (key_of(&fixture, Role::GatewayUser, json!(["admin"])).await, 0),
        (key_of(&fixture, Role::RootAdmin, json!([])).await, 0),
        (key_of(&fixture, Role::GatewayAdmin, json!(["chat"])).await, 0),
    ];
    for (number, (key, may)) in keys.iter().enumerate() {
        for (needs, method, path, body) in [
            (1, "GET", "/keys", Value::Null),
            (1, "GET", "/users", Value::Null),
            (1, "GET", "/audit", Value::Null),
            (1, "GET", "/usage", Value::Null),
            (1, "GET", "/pools", Value::Null),
            (1, "POST", "/teams", json!({ "name": format!("team {number}") })),
            (1, "POST", "/users", json!({ "name": format!("user {number}") })),
            (1, "POST", "/keys", json!({ "name": format!("key {number}"), "user": format!("user {number}") })),
            (1, "PATCH", &format!("/keys/key%20{number}"), json!({ "rps": 5 })),
            (1, "POST", &format!("/keys/key%20{number}/rotate"), json!({})),
            (2, "POST", "/users", json!({ "name": format!("admin {number}"), "role": "gateway_admin" })),
            (2, "PATCH", &format!("/users/user%20{number}"), json!({ "role": "root_admin" })),
            (2, "PATCH", "/users/gateway_admin-admin", json!({ "rps": 5 })),
            (2, "PATCH", "/keys/gateway_admin-admin", json!({ "rps": 5 })),
            (2, "POST", "/keys", json!({ "name": format!("owned {number}"), "user": "gateway_admin-admin" })),
            (2, "POST", "/keys", json!({ "name": format!("admins {number}"), "scopes": ["admin"] })),
            (2, "POST", "/keys/root_admin-none/rotate", json!({})),
            (2, "DELETE", "/teams/team%200", Value::Null),
        ] {
            let answer = ask(&fixture, key, method, &format!("/api/v1/admin{path}"), &[], body).await;
            let allowed = answer.status < 300;
            assert_eq!(allowed, *may >= needs, "key {number}: {method} {path}: {} {}", answer.status, answer.body);
            assert!(allowed || answer.status == 403);
        }
    }
    let by: Vec<_> = root(&fixture, "GET", "/audit", Value::Null).await.body["events"].as_array().unwrap().clone();
    let actors: std::collections::BTreeSet<_> = by.iter().map(|event| event["actor"].as_str().unwrap()).collect();
    assert_eq!(actors.len(), 3, "{actors:?}");
    assert!(actors.contains("admin key") && actors.iter().any(|actor| actor.starts_with("gateway_admin-admin (tok_")));
}

/// The routes that need a permission that no role includes. `tests/it/access/captured_content.rs` covers that
/// permission and their audit entries.
const CAPTURED_CONTENT_ROUTES: [&str; 2] = ["/capture/requests/{request}", "/capture/export"];

/// Returns a route's path with its parameters replaced by the names of objects that the tests create.
fn filled(path: &str) -> String {
    let path = path.replace("{*model}", "m").replace("{scope}", "key:key").replace(['{', '}'], "");
    format!("{}{path}", crate::router::route::ADMIN_PREFIX)
}

#[tokio::test]
async fn every_route_requires_its_declared_role() {
    let fixture = Fixture::new().await;
    let mut keys = vec![
        (key_of(&fixture, Role::GatewayUser, json!(["admin"])).await, None),
        (key_of(&fixture, Role::RootAdmin, json!(["chat"])).await, None),
        (root(&fixture, "POST", "/keys", json!({ "name": "plain" })).await.body["key"].as_str().unwrap().into(), None),
        (KEY.to_owned(), Some(Role::RootAdmin)),
    ];
    assert_eq!(root(&fixture, "POST", "/teams", json!({ "name": "core" })).await.status, 201);
    for role in Role::ALL.into_iter().filter(|role| *role != Role::GatewayUser) {
        keys.push((key_of(&fixture, role, json!(["admin"])).await, Some(role)));
    }
    let lead = root(&fixture, "PATCH", "/users/team_lead-admin", json!({ "team": "core" })).await;
    assert_eq!(lead.status, 200, "{}", lead.body);
    for route in route_table::routes() {
        let method = route.method.to_uppercase();
        let path = filled(route.path);
        for (key, role) in &keys {
            let answer = ask(&fixture, key, &method, &path, &[], json!({})).await;
            let may = role
                .is_some_and(|role| matches!(&route.access, AccessRule::Roles(roles) if roles.contains(&role)))
                && !CAPTURED_CONTENT_ROUTES.contains(&route.path);
            assert_eq!(answer.status == 403, !may, "{role:?}: {method} {path}: {} {}", answer.status, answer.body);
            assert_ne!(answer.status, 401, "{method} {path}");
        }
        assert_eq!(ask(&fixture, "tok_unknown", &method, &path, &[], json!({})).await.status, 401, "{method} {path}");
    }
}

#[tokio::test]
async fn a_team_lead_manages_only_their_own_teams_users_keys_and_budgets() {
    let fixture = Fixture::new().await;
    for (path, body) in [
        ("/profiles/member", json!({ "rpm": 60 })),
        ("/teams/core", json!({ "member_profile": "member", "member_models": ["m"], "member_priority": 6 })),
        ("/teams/other", json!({})),
        ("/users/ann", json!({ "team": "core" })),
        ("/users/bob", json!({ "team": "other" })),
        ("/keys/theirs", json!({ "team": "other", "tokens_per_day": 5 })),
    ] {
        let name = path.rsplit('/').next().unwrap();
        let mut body = body;
        let made = if path.starts_with("/profiles") {
            root(&fixture, "PUT", path, body).await
        } else {
            body["name"] = name.into();
            root(&fixture, "POST", path.strip_suffix(&format!("/{name}")).unwrap(), body).await
        };
        assert!(made.status < 300, "{path}: {}", made.body);
    }
    let lead = key_of(&fixture, Role::TeamLead, json!(["admin"])).await;
    let own = async |method: &str, path: &str, body: Value| {
        ask(&fixture, &lead, method, &format!("/api/v1/admin{path}"), &[], body).await
    };
    assert_eq!(own("GET", "/keys", Value::Null).await.status, 403, "a lead without a team");
    root(&fixture, "PATCH", "/users/team_lead-admin", json!({ "team": "core" })).await;
    fixture.identity.invalidate_outdated();

    let key = own("POST", "/keys", json!({ "name": "ours" })).await.body;
    assert_eq!((&key["team"], &key["profile"], &key["rpm"]), (&json!("core"), &json!("member"), &json!(60)), "{key}");
    let caller = fixture.identity.lookup(key["key"].as_str().unwrap()).await.unwrap();
    assert_eq!(
        (caller.model_lists().flat_map(|list| list.iter()).collect::<Vec<_>>(), caller.priority.0),
        (vec!["m"], 6)
    );
    for (expected, method, path, body) in [
        (201, "POST", "/users", json!({ "name": "cleo" })),
        (201, "POST", "/keys", json!({ "name": "anns", "user": "ann", "priority": 7 })),
        (200, "PATCH", "/keys/ours", json!({ "tokens_per_day": 100 })),
        (200, "PUT", "/quotas/user:ann", json!({ "budget_nano_usd": 9 })),
        (200, "PUT", "/quotas/user:ann/extra", json!({ "amount": 5, "until": "monday" })),
        (200, "GET", "/quotas/team:core", Value::Null),
        (200, "GET", "/usage/summary?by=key", Value::Null),
        (403, "GET", "/usage/summary?by=key&team=other", Value::Null),
        (200, "GET", "/usage/trend?by=key", Value::Null),
        (403, "GET", "/usage/trend?by=key&team=other", Value::Null),
        (403, "PUT", "/quotas/team:core", json!({ "budget_nano_usd": 9 })),
        (403, "PUT", "/quotas/team:core/extra", json!({ "amount": 5, "until": "monday" })),
        (403, "PUT", "/quotas/key:theirs", json!({ "tokens_per_day": 9 })),
        (403, "GET", "/quotas/key:theirs", Value::Null),
        (403, "GET", "/keys/theirs", Value::Null),
        (403, "PATCH", "/keys/theirs", json!({ "rps": 1 })),
        (403, "POST", "/keys/theirs/rotate", json!({})),
        (403, "DELETE", "/keys/theirs", Value::Null),
        (403, "POST", "/keys", json!({ "name": "x", "team": "other" })),
        (403, "POST", "/keys", json!({ "name": "x", "user": "bob" })),
        (403, "POST", "/keys", json!({ "name": "x", "priority": 5 })),
        (403, "POST", "/keys", json!({ "name": "x", "tier": "internal" })),
        (403, "POST", "/keys", json!({ "name": "x", "models": ["gpt-4"] })),
        (403, "POST", "/keys", json!({ "name": "x", "scopes": ["admin"] })),
        (403, "PATCH", "/keys/ours", json!({ "team": "other" })),
        (403, "PATCH", "/keys/ours", json!({ "models": ["*"] })),
        (403, "GET", "/users/bob/keys", Value::Null),
        (403, "PUT", "/quotas/team:core", json!({ "models": ["m"], "budget_nano_usd": 9 })),
        (403, "PATCH", "/keys/team_lead-admin", json!({ "rps": 1 })),
        (403, "GET", "/users/bob", Value::Null),
        (403, "PATCH", "/users/bob", json!({ "team": "core" })),
        (403, "PATCH", "/users/ann", json!({ "team": "other" })),
        (403, "PATCH", "/users/ann", json!({ "role": "auditor" })),
        (403, "POST", "/users", json!({ "name": "x", "role": "team_lead" })),
        (403, "POST", "/users", json!({ "name": "x", "team": "other" })),
        (403, "GET", "/teams/other", Value::Null),
        (200, "DELETE", "/keys/ours", Value::Null),
    ] {
        let done = own(method, path, body.clone()).await;
        assert_eq!(done.status, expected, "{method} {path} {body}: {}", done.body);
    }
    for (path, list, names) in [
        ("/keys", "keys", &["team_lead-admin", "anns"][..]),
        ("/users", "users", &["ann", "team_lead-admin", "cleo"]),
        ("/users?find=AN", "users", &["ann"]),
        ("/teams", "teams", &["core"]),
    ] {
        let listed = own("GET", path, Value::Null).await.body;
        let listed: Vec<_> = listed[list].as_array().unwrap().iter().map(|one| one["name"].as_str().unwrap()).collect();
        assert_eq!(listed, names, "{path}");
    }
}

#[tokio::test]
async fn every_change_is_audited_once_with_its_actor() {
    let fixture = Fixture::new().await;
    let admin = key_of(&fixture, Role::RootAdmin, json!(["admin"])).await;
    let price = json!({ "input_nano_usd_per_1k": 1, "output_nano_usd_per_1k": 2 });
    let mut tried = std::collections::BTreeSet::new();
    for (route, path, body, action) in [
        ("post /teams", "/teams", json!({ "name": "team" }), "team.create"),
        ("patch /teams/{team}", "/teams/team", json!({ "rps": 1 }), "team.update"),
        ("post /users", "/users", json!({ "name": "user" }), "user.create"),
        ("put /users", "/users", json!({ "users": [{ "name": "of a list" }] }), "user.create"),
        ("patch /users/{user}", "/users/user", json!({ "rps": 1 }), "user.update"),
        ("post /keys", "/keys", json!({ "name": "key" }), "key.create"),
        ("patch /keys/{key}", "/keys/key", json!({ "rps": 1 }), "key.update"),
        ("post /keys/{key}/rotate", "/keys/key/rotate", json!({}), "key.rotate"),
        ("put /quotas/{scope}", "/quotas/key:key", json!({ "tokens_per_day": 9 }), "key.update"),
        ("put /quotas/{scope}", "/quotas/user:user", json!({ "tokens_per_month": 9 }), "user.update"),
        ("put /quotas/{scope}", "/quotas/team:team", json!({ "budget_nano_usd": 9 }), "team.update"),
        (
            "post /quotas/{scope}/adjust",
            "/quotas/key:key/adjust",
            json!({ "quota": "tokens_per_day", "delta": 5 }),
            "quota.adjust",
        ),
        (
            "put /quotas/{scope}/extra",
            "/quotas/team:team/extra",
            json!({ "amount": 5, "until": "monday" }),
            "extra.give",
        ),
        ("put /profiles/{profile}", "/profiles/basic", json!({ "rpm": 60 }), "profile.set"),
        ("delete /profiles/{profile}", "/profiles/basic", Value::Null, "profile.remove"),
        (
            "put /spent-elsewhere",
            "/spent-elsewhere",
            json!({ "rows": [{ "scope": "team:team", "quota": "budget_nano_usd", "period": "p", "nano_usd": 3 }] }),
            "quota.spent_elsewhere",
        ),
        ("put /prices/{*model}", "/prices/a/b", price, "price.set"),
        ("delete /prices/{*model}", "/prices/a/b", Value::Null, "price.remove"),
        ("put /prices", "/prices", json!({ "prices": [{ "model": "c", "free": true }] }), "price.import"),
        ("post /catalog/update", "/catalog/update", json!({ "files": [FREE_MODEL] }), "catalog.update"),
        ("post /catalog/approve", "/catalog/approve", json!({ "models": ["groq/new"] }), "catalog.approve"),
        ("post /catalog/rollback", "/catalog/rollback", json!({ "version": 0 }), "catalog.rollback"),
        ("put /builtin-prices", "/builtin-prices", json!({ "enabled": false }), "price.builtin"),
        ("put /pools/{*model}", "/pools/m", json!({ "rps": 3 }), "pool.set"),
        ("delete /pools/{*model}", "/pools/m", Value::Null, "pool.remove"),
        ("put /firewall/rules/{rule}", "/firewall/rules/email", json!({ "mode": "redact" }), "firewall.set"),
        ("put /firewall/settings", "/firewall/settings", json!({ "unreadable": "pass" }), "firewall.settings"),
        ("delete /firewall/rules/{rule}", "/firewall/rules/email", Value::Null, "firewall.remove"),
        ("post /firewall/undo", "/firewall/undo", json!({}), "firewall.undo"),
        (
            "put /models/{*model}",
            "/models/new",
            json!({ "untested": true, "set": { "dialect": "loopback" } }),
            "model.set",
        ),
        ("put /aliases/{*alias}", "/aliases/other", json!({ "model": "new" }), "alias.set"),
        ("delete /aliases/{*alias}", "/aliases/other", Value::Null, "alias.remove"),
        (
            "put /routing-rules/{*model}",
            "/routing-rules/new",
            json!({ "name": "first", "prefer_targets": ["new"] }),
            "routing_rule.set",
        ),
        ("delete /routing-rules/{*model}", "/routing-rules/new?name=first", Value::Null, "routing_rule.remove"),
        ("post /models/{*model}", "/models/new", json!({}), "model.test"),
        ("post /model-checks/{*model}", "/model-checks/new", json!({}), "model.test"),
        (
            "post /providers/models",
            "/providers/models",
            json!({ "connection": { "dialect": "loopback", "base_url": "" }, "models": ["a", "b"], "untested": true }),
            "model.add",
        ),
        ("delete /models/{*model}", "/models/new", Value::Null, "model.remove"),
        ("post /config/rollback", "/config/rollback", json!({ "to": 1 }), "config.rollback"),
        ("put /config", "/config", json!({ "models": {}, "aliases": {} }), "config.apply"),
        (
            "post /mcp-servers",
            "/mcp-servers",
            json!({ "name": "a", "url": "https://mcp.test", "disabled": true, "skip_test": true }),
            "mcp_server.create",
        ),
        ("patch /mcp-servers/{server}", "/mcp-servers/a", json!({ "stateful": true }), "mcp_server.update"),
        (
            "post /mcp-servers/{server}/grant",
            "/mcp-servers/a/grant",
            json!({ "subject": "key:key" }),
            "mcp_server.grant",
        ),
        (
            "post /mcp-servers/{server}/revoke",
            "/mcp-servers/a/revoke",
            json!({ "subject": "key:key" }),
            "mcp_server.revoke",
        ),
        ("delete /mcp-servers/{server}", "/mcp-servers/a", Value::Null, "mcp_server.delete"),
        (
            "put /alert-destinations/{destination}",
            "/alert-destinations/a",
            json!({ "type": "slack" }),
            "alert_destination.set",
        ),
        (
            "put /alert-rules/{rule}",
            "/alert-rules/a",
            json!({ "events": ["finding"], "destinations": ["a"] }),
            "alert_rule.set",
        ),
        ("delete /alert-rules/{rule}", "/alert-rules/a", Value::Null, "alert_rule.delete"),
        ("delete /alert-destinations/{destination}", "/alert-destinations/a", Value::Null, "alert_destination.delete"),
        ("post /invitations", "/invitations", json!({ "users": ["user"] }), "user.invite"),
        ("delete /invitations/{user}", "/invitations/user", Value::Null, "user.cancel_invitation"),
        ("delete /keys/{key}", "/keys/key", Value::Null, "key.revoke"),
        ("post /users/{user}/unlink", "/users/user/unlink", Value::Null, "user.unlink"),
        ("delete /users/{user}", "/users/user", Value::Null, "user.remove"),
        ("post /users/{user}/forget", "/users/user/forget", Value::Null, "user.forget"),
        ("delete /teams/{team}", "/teams/team", Value::Null, "team.remove"),
    ] {
        let events = async || root(&fixture, "GET", "/audit", Value::Null).await.body["events"].take();
        let before = events().await.as_array().unwrap().len();
        let method = route.split(' ').next().unwrap().to_uppercase();
        let done =
            ask(&fixture, &admin, &method, &format!("{}{path}", crate::router::route::ADMIN_PREFIX), &[], body).await;
        assert!(done.status < 300, "{route}: {}", done.body);
        let events = events().await;
        assert_eq!(events.as_array().unwrap().len(), before + 1, "{route}");
        assert_eq!(events[0]["action"], action, "{route}");
        assert!(events[0]["actor"].as_str().unwrap().starts_with("root_admin-admin (tok_"), "{}", events[0]);
        tried.insert(route);
    }
    // A plan records itself once, in addition to each change that it makes.
    let settings = json!({ "settings": { "format": 2, "teams": { "planned": {} } } });
    let people = json!({ "users": [{ "name": "synced", "rps": 7 }] });
    for (route, body) in
        [("put /people", people), ("put /config/settings", settings), ("post /config/settings/rollback", json!({}))]
    {
        let plans = async || {
            let events = root(&fixture, "GET", "/audit", Value::Null).await.body["events"].take();
            events.as_array().unwrap().iter().filter(|event| event["action"] == "config.plan").cloned().collect()
        };
        let before: Vec<Value> = plans().await;
        let (method, path) = route.split_once(' ').unwrap();
        let path = format!("{}{path}", crate::router::route::ADMIN_PREFIX);
        let done = ask(&fixture, &admin, &method.to_uppercase(), &path, &[], body).await;
        assert_eq!(done.status, 200, "{route}: {}", done.body);
        let after = plans().await;
        assert_eq!(after.len(), before.len() + 1, "{route}");
        assert!(after[0]["actor"].as_str().unwrap().starts_with("root_admin-admin (tok_"), "{}", after[0]);
        tried.insert(route);
    }
    // Routes that write their own audit entry must be tested here. The route table audits all other routes.
    let own =
        route_table::routes().into_iter().filter(|route| route.audit == crate::router::route::AuditRule::InHandler);
    // Price updates need a catalog and are audited by the price import. A refund needs recorded requests, so
    // `tests/it/decisions.rs` covers it.
    let own = own.filter(|route| !CAPTURED_CONTENT_ROUTES.contains(&route.path));
    // Listing a provider's models needs a provider, so `tests/it/presets.rs` covers it.
    let own = own.filter(|route| route.path != "/providers/discover");
    // Accepting tool definitions needs an MCP server, so `tests/it/mcp/management.rs` covers it.
    let own = own.filter(|route| route.path != "/mcp-servers/{server}/accept");
    // These routes need a running node, so `tests/it/audited_changes.rs` covers them.
    let sections =
        ["/caches/", "/capture/policies/", "/capture/readers/", "/guarantees/", "/marketplace/access/", "/time-rules/"];
    let own = own.filter(|route| !sections.iter().any(|section| route.path.starts_with(section)));
    // A decision needs a request from another user, so `tests/it/access/budget_requests.rs` covers it.
    let own = own.filter(|route| !route.path.starts_with("/budget-requests/"));
    for route in own.filter(|route| !["/price-updates", "/damage"].contains(&route.path)) {
        let name = format!("{} {}", route.method, route.path);
        assert!(tried.contains(name.as_str()), "{name}");
    }
}

#[tokio::test]
async fn quotas_are_set_shown_and_adjusted_by_scope() {
    let fixture = Fixture::new().await;
    root(&fixture, "POST", "/keys", json!({ "name": "app" })).await;
    let set = json!({ "tokens_per_month": 500, "budget_day_nano_usd": 7, "soft_quotas": ["budget_day_nano_usd"] });
    let shown = root(&fixture, "PUT", "/quotas/key:app", set).await;
    assert_eq!((shown.status, &shown.body["name"], &shown.body["version"]), (200, &json!("app"), &json!(2)));
    let quotas: Vec<_> = shown.body["quotas"].as_array().unwrap().clone();
    let fields = |quota: &Value| json!([quota["quota"], quota["limit"], quota["soft"], quota["left"]]);
    let expected = [json!(["tokens_per_month", 500, false, 500]), json!(["budget_day_nano_usd", 7, true, 7])];
    assert_eq!(quotas.iter().map(fields).collect::<Vec<_>>(), expected);
    assert_eq!(
        root(&fixture, "GET", "/keys/app", Value::Null).await.body["soft_quotas"],
        json!(["budget_day_nano_usd"])
    );
    let path = "/api/v1/admin/quotas/key:app/adjust";
    let adjust = json!({ "quota": "tokens_per_month", "delta": 40 });
    for _ in 0..2 {
        let once = [("idempotency-key", "a")];
        let adjusted = ask(&fixture, KEY, "POST", path, &once, adjust.clone()).await;
        assert_eq!((adjusted.status, &adjusted.body["quotas"][0]["used"]), (200, &json!(40)), "{}", adjusted.body);
    }
    assert_eq!(root(&fixture, "GET", "/quotas", Value::Null).await.body["scopes"].as_array().unwrap().len(), 1);
    for (method, path, body, status, field) in [
        ("GET", "/quotas/app", Value::Null, 400, "scope"),
        ("GET", "/quotas/tier:app", Value::Null, 400, "scope"),
        ("GET", "/quotas/user:nobody", Value::Null, 404, ""),
        ("PUT", "/quotas/key:app", json!({ "rps": 1 }), 400, "body"),
        ("PUT", "/quotas/key:app", json!({ "tokens_per_day": -1 }), 400, "tokens_per_day"),
        ("PUT", "/quotas/key:app", json!({ "soft_quotas": ["rps"] }), 400, "soft_quotas"),
        ("PUT", "/quotas/key:app", json!({ "soft_quotas": ["tokens_per_day"] }), 400, "soft_quotas"),
        ("PUT", "/quotas/key:app", json!({ "tokens_per_day": 1, "version": 1 }), 412, "version"),
        ("POST", "/quotas/key:app/adjust", json!({ "quota": "rps", "delta": 1 }), 400, "quota"),
        ("POST", "/quotas/key:app/adjust", json!({ "quota": "tokens_per_day", "delta": 1 }), 400, "quota"),
        ("POST", "/quotas/key:app/adjust", json!({ "quota": "tokens_per_month", "delta": 0.5 }), 400, "delta"),
        ("PUT", "/prices/m", json!({ "input_nano_usd_per_1k": -1 }), 400, "input_nano_usd_per_1k"),
        ("PUT", "/prices/m", json!({ "input_nano_usd_per_1k": 1 }), 400, "output_nano_usd_per_1k"),
        ("DELETE", "/prices/m", Value::Null, 404, ""),
    ] {
        let answer = root(&fixture, method, path, body).await;
        assert_eq!((answer.status, answer.field()), (status, field), "{method} {path}: {}", answer.body);
    }
}

#[tokio::test]
async fn the_openapi_document_lists_every_route_and_field() {
    let fixture = Fixture::new().await;
    let document = ask(&fixture, KEY, "GET", "/api/v1/openapi.json", &[], Value::Null).await.body;
    assert_eq!(document, openapi::document(crate::router::all_routes::operator_routes()));
    let mut operations = 0;
    for route in route_table::routes() {
        let shown = format!("{}{}", crate::router::route::ADMIN_PREFIX, route.path.replace("{*", "{"));
        let operation = &document["paths"][&shown][route.method];
        assert_eq!(operation["summary"], route.summary);
        operations += 1;
        // A client without a key cannot learn whether the route exists.
        let path = filled(route.path);
        let method = route.method.to_uppercase();
        assert_eq!(ask(&fixture, "none", &method, &path, &[], Value::Null).await.status, 401, "{method} {path}");
        let there = ask(&fixture, KEY, &method, &path, &[], json!({})).await;
        assert!(
            there.status != 405
                && there.body["error"]["message"]
                    != "This admin API endpoint does not exist. See `GET /api/v1/openapi.json` for all endpoints.",
            "{method} {path}"
        );
        // Every documented field is recognized. A value of the wrong type causes an error that names the field and does
        // not call it unknown.
        let fields = route.body_fields();
        for (field, schema) in &fields {
            for (name, id) in [("key", "keys"), ("user", "users"), ("team", "teams")] {
                root(&fixture, "POST", &format!("/{id}"), json!({ "name": name })).await;
            }
            let mut body = json!({ "name": "n" });
            if !fields.contains_key("name") {
                body = if route.path == "/invitations" { json!({ "users": ["user"] }) } else { json!({}) };
            }
            body[field] = if crate::input::validation::type_name(schema) == "object" { json!([]) } else { json!({}) };
            let answer = ask(&fixture, KEY, &method, &path, &[], body).await;
            assert_eq!((answer.status, answer.field()), (400, field.as_str()), "{method} {path}: {}", answer.body);
            assert!(
                !answer.body["error"]["message"].as_str().unwrap().contains("not a known"),
                "{method} {path} {field}"
            );
        }
        if !fields.is_empty() {
            let answer = ask(&fixture, KEY, &method, &path, &[], json!({ "name": "n2", "undocumented": 1 })).await;
            assert_eq!(answer.status, 400, "{method} {path}: {}", answer.body);
        }
    }
    let paths = document["paths"].as_object().unwrap().iter();
    let admin_paths = paths.filter(|(path, _)| path.starts_with(admin_api::ADMIN_PREFIX));
    let documented: usize = admin_paths.map(|(_, item)| item.as_object().unwrap().len()).sum();
    assert_eq!(documented, operations);
}

#[tokio::test]
async fn users_and_teams_are_created_updated_and_deleted_with_their_keys() {
    let fixture = Fixture::new().await;
    root(&fixture, "POST", "/teams", json!({ "name": "core", "tokens_per_day": 9 })).await;
    let user = json!({ "name": "ann", "email": "Ann@Example.com", "team": "core", "concurrency": 3 });
    let user = root(&fixture, "POST", "/users", user).await;
    assert_eq!(
        (user.status, &user.body["email"], &user.body["role"]),
        (201, &json!("ann@example.com"), &json!("gateway_user"))
    );
    let key =
        root(&fixture, "POST", "/keys", json!({ "name": "app", "user": "ann@example.com", "scopes": ["chat"] })).await;
    assert_eq!(
        (&key.body["user"], &key.body["team"], &key.body["scopes"]),
        (&json!("ann"), &json!("core"), &json!(["chat"]))
    );
    let secret = key.body["key"].as_str().unwrap();
    assert_eq!(fixture.identity.lookup(secret).await.unwrap().tenants.len(), 2);
    let changed = root(&fixture, "PATCH", "/users/ann", json!({ "name": "anna", "team": null, "rps": 7 })).await;
    assert_eq!(
        (&changed.body["version"], &changed.body["team_id"], &changed.body["rps"]),
        (&json!(2), &Value::Null, &json!(7))
    );
    let caller = fixture.identity.lookup(secret).await.unwrap();
    assert_eq!((caller.tenants.len(), caller.team()), (1, None));
    assert_eq!(root(&fixture, "DELETE", "/users/anna", Value::Null).await.status, 200);
    assert!(fixture.identity.lookup(secret).await.is_err());
    assert_eq!(root(&fixture, "GET", "/users", Value::Null).await.body["users"], json!([]));
}

#[tokio::test]
async fn a_rotated_key_has_two_secrets_until_the_overlap_ends() {
    let fixture = Fixture::new().await;
    let first = root(&fixture, "POST", "/keys", json!({ "name": "app", "rps": 1 })).await.body;
    let rotated = root(&fixture, "POST", "/keys/app/rotate", json!({ "overlap_s": 60 })).await;
    assert_eq!((rotated.status, &rotated.body["id"], &rotated.body["rps"]), (200, &first["id"], &json!(1)));
    let secrets = [&first["key"], &rotated.body["key"]].map(|key| key.as_str().unwrap());
    assert!(secrets[0] != secrets[1] && rotated.body["previous_until"].is_string());
    let [old, new] =
        [fixture.identity.lookup(secrets[0]).await.unwrap(), fixture.identity.lookup(secrets[1]).await.unwrap()];
    assert_eq!((old.key_id(), &old.tenants), (new.key_id(), &new.tenants));
    root(&fixture, "POST", "/keys/app/rotate", json!({ "overlap_s": 0 })).await;
    assert!(fixture.identity.lookup(secrets[0]).await.is_err());
    assert_eq!(fixture.identity.lookup(secrets[1]).await.unwrap_err(), store::identity::LookupError::Expired);
}

#[tokio::test]
async fn an_idempotent_post_runs_once_and_shows_its_secret_once() {
    let fixture = Fixture::new().await;
    let post = async |key: &str, body: Value| {
        ask(&fixture, KEY, "POST", "/api/v1/admin/keys", &[("idempotency-key", key)], body).await
    };
    let first = post("a", json!({ "name": "app" })).await;
    let again = post("a", json!({ "name": "app" })).await;
    assert_eq!((first.status, again.status, &again.body["id"]), (201, 200, &first.body["id"]));
    assert!(first.body["key"].is_string() && again.body.get("key").is_none());
    let other = post("a", json!({ "name": "other" })).await;
    assert_eq!((other.status, other.field()), (409, "Idempotency-Key"));
    assert_eq!(post(&"x".repeat(300), json!({ "name": "b" })).await.field(), "Idempotency-Key");
    assert_eq!(root(&fixture, "GET", "/keys", Value::Null).await.body["keys"].as_array().unwrap().len(), 1);
}

#[tokio::test]
async fn a_stale_or_invalid_change_identifies_its_field() {
    let fixture = Fixture::new().await;
    root(&fixture, "POST", "/users", json!({ "name": "ann", "email": "a@b.c" })).await;
    root(&fixture, "POST", "/users", json!({ "name": "bob", "email": "b@b.c" })).await;
    root(&fixture, "POST", "/keys", json!({ "name": "app" })).await;
    for path in ["/keys/app", "/users/ann"] {
        let full = format!("/api/v1/admin{path}");
        assert_eq!(root(&fixture, "PATCH", path, json!({ "rps": 1, "version": 1 })).await.status, 200);
        let stale = root(&fixture, "PATCH", path, json!({ "rps": 2, "version": 1 })).await;
        assert_eq!((stale.status, stale.field()), (412, "version"));
        let stale = ask(&fixture, KEY, "PATCH", &full, &[("if-match", "\"1\"")], json!({ "rps": 2 })).await;
        assert_eq!((stale.status, stale.field()), (412, "version"));
        assert_eq!(ask(&fixture, KEY, "PATCH", &full, &[("if-match", "2")], json!({ "rps": 2 })).await.status, 200);
    }
    for (method, path, body, status, field) in [
        ("PATCH", "/users/bob", json!({ "email": "A@b.c" }), 409, "email"),
        ("POST", "/users", json!({ "name": "ann" }), 409, "name"),
        ("POST", "/users", json!({ "name": "x", "email": "nobody" }), 400, "email"),
        ("POST", "/users", json!({ "name": "x", "role": "emperor" }), 400, "role"),
        ("POST", "/users", json!({ "name": "x'; DROP TABLE users; --" }), 400, "name"),
        ("POST", "/users", json!({ "name": "x", "team": "'; DROP TABLE teams; --" }), 400, "team"),
        ("POST", "/teams", json!({ "name": "x", "tokens_per_day": -1 }), 400, "tokens_per_day"),
        ("POST", "/keys", json!({ "name": "x", "scopes": ["chat", "everything"] }), 400, "scopes"),
        ("POST", "/keys", json!({ "name": "x", "user": "nobody" }), 400, "user"),
        ("PATCH", "/keys/app", json!({ "rps": 1, "rpm": 1 }), 400, "rpm"),
        ("PATCH", "/keys/app", json!({ "priority_ceiling": 9 }), 400, "priority_ceiling"),
        ("POST", "/keys/app/rotate", json!({ "overlap_s": -1 }), 400, "overlap_s"),
        ("POST", "/keys", json!({ "name": "x".repeat(10_000_000) }), 413, "name"),
        ("POST", "/users", json!({ "email": "x".repeat(10_000_000), "name": "x" }), 413, "email"),
        ("PATCH", "/teams/core", json!({ "name": "x".repeat(10_000_000) }), 413, "name"),
        ("PUT", "/pools/m", json!({ "degraded_mode": "x".repeat(10_000_000) }), 413, "degraded_mode"),
        ("GET", "/users?after=x", Value::Null, 400, "after"),
        ("GET", "/audit?before=-1", Value::Null, 400, "before"),
    ] {
        let answer = root(&fixture, method, path, body).await;
        assert_eq!((answer.status, answer.field()), (status, field), "{method} {path}: {}", answer.body);
    }
    assert_eq!(root(&fixture, "GET", "/users", Value::Null).await.body["users"].as_array().unwrap().len(), 2);
}
