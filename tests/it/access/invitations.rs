//! Invitations: who can create a link, what it gives, and when it and its session end.

use super::company::{Caller, Company, employee, without_sso};
use crate::command::{command, output_text};
use crate::rig::{GATEWAYD, wait_until};
use futures_util::future::join_all;
use serde_json::{Value, json};
use std::time::Duration;
use support::{ClusterBuilder, PostgresServer, WallClock};

const DAY: Duration = Duration::from_secs(86_400);

fn accept(token: &str) -> String {
    format!("POST /api/v1/invitations/{token}")
}

#[tokio::test]
async fn a_link_gives_exactly_its_role_and_nobody_invites_beyond_their_rights() {
    let (_app, root) = without_sso(|app| app).await;
    let lead = root.onboard("lena@example.com", json!({ "team": "red", "role": "team_lead" })).await;
    let admin = root.onboard("adam@example.com", json!({ "role": "gateway_admin" })).await;
    assert_eq!([lead.status("GET ~/teams/red").await, lead.status("GET ~/teams/blue").await], [200, 403]);
    for (inviter, person, more) in [
        (&lead, "x@example.com", json!({ "team": "blue" })),
        (&lead, "x@example.com", json!({ "role": "team_lead" })),
        (&lead, "adam@example.com", json!({})),
        (&admin, "x@example.com", json!({ "role": "gateway_admin" })),
        (&admin, "adam@example.com", json!({})),
    ] {
        let body = super::issuer::merged(json!({ "users": [person] }), &more);
        assert_eq!(inviter.send("POST ~/invitations", &body, &[]).await.status, 403, "{body}");
    }

    // A lead can replace a link that nobody has used, but cannot get into the account afterward.
    let first = lead.invite("ann@example.com", json!({})).await;
    let ann = lead.onboard("ann@example.com", json!({})).await;
    assert_eq!(root.status(&accept(&first)).await, 404);
    let again = json!({ "users": ["ann@example.com"] });
    lead.expect_rejection("POST ~/invitations", again, 403, "already has an account").await;
    assert_eq!((ann.get("/me").await["team"].clone(), ann.status("GET ~/keys").await), (json!("red"), 403));
    assert_eq!(ann.key("POST /api/v1/me/keys", json!({ "name": "own" })).await.chat("small", &[]).await, 200);

    // The lead could have accepted that link, so its session gets nothing that an admin grants later.
    root.send_ok("POST ~/keys", json!({ "name": "urgent", "user": "ann@example.com", "priority": 0 })).await;
    assert_eq!(ann.send("POST /api/v1/me/keys/urgent/rotate", &json!({}), &[]).await.status, 403);
    root.send_ok("PATCH ~/users/ann@example.com", json!({ "role": "gateway_admin" })).await;
    assert_eq!(ann.status("GET ~/keys").await, 403);
    let promoted = root.onboard("ann@example.com", json!({})).await;
    assert_eq!(promoted.status("GET ~/teams/blue").await, 200);
    wait_until(async || ann.status("GET /me").await == 401).await;

    // A link is void once the account has been given more, or once its inviter has left.
    let [granted, orphaned] =
        [lead.invite("bo@example.com", json!({})).await, lead.invite("cy@example.com", json!({})).await];
    root.send_ok("POST ~/keys", json!({ "name": "bo", "user": "bo@example.com" })).await;
    assert_eq!(root.status(&accept(&granted)).await, 404);
    assert_eq!(root.status(&format!("GET /api/v1/invitations/{orphaned}")).await, 200);
    root.send_ok("DELETE ~/users/lena@example.com", Value::Null).await;
    assert_eq!([root.status(&accept(&orphaned)).await, lead.status("GET /me").await], [404, 401]);
}

#[tokio::test]
async fn a_list_is_invited_completely_or_not_at_all() {
    let (app, root) = without_sso(|app| app.set("http.public_url", "https://llm.example.com/")).await;
    let mut people: Vec<String> = (0..500).map(|number| format!("dev{number}@example.com")).collect();
    let with_title = json!({ "users": ([&people[..], &["Email".to_owned()]].concat()), "team": "red" });
    root.expect_rejection("POST ~/invitations", with_title, 400, "Email").await;
    assert_eq!(root.get("~/users").await["users"], json!([]));
    let mut arguments = vec!["--endpoint".to_owned(), app.gateway.base_url()];
    arguments.extend(["user", "invite", "--team", "red"].map(str::to_owned));
    arguments.append(&mut people);
    let mut invite = command(&arguments.iter().map(String::as_str).collect::<Vec<_>>());
    let text = output_text(&invite.env("TOKLIGENCE_ADMIN_KEY", root.0.key()).output().await.unwrap());
    let links: Vec<&str> =
        text.lines().filter_map(|line| line.strip_prefix("https://llm.example.com/console/join/")).collect();
    assert_eq!(links.len(), 500, "{text}");
    let (token, person) = links[499].split_once("  ").unwrap();
    assert_eq!(root.key(&accept(token), Value::Null).await.get("/me").await["user"], person);
    assert!(!root.get("~/audit").await.to_string().contains(token));
}

#[tokio::test]
async fn a_link_works_once_across_nodes_and_removal_ends_everything() {
    let postgres = PostgresServer::start().unwrap();
    let cluster = ClusterBuilder::new(GATEWAYD, 3).pool("small", |pool| pool);
    let cluster =
        cluster.set("identity.database_url", postgres.create_database("gateway").unwrap()).start().await.unwrap();
    let nodes: Vec<Caller> = cluster.clients.iter().map(|client| Caller(client.with_key(client.admin_key()))).collect();
    nodes[0].send_ok("POST ~/teams", json!({ "name": "red" })).await;
    let route = accept(&nodes[0].invite("ann@example.com", json!({})).await);
    let replies = join_all(nodes.iter().chain(&nodes).map(|node| node.send(&route, &Value::Null, &[]))).await;
    let sessions: Vec<Value> = replies.iter().filter(|reply| reply.status != 404).map(|reply| reply.json()).collect();
    assert_eq!(sessions.len(), 1, "{sessions:?}");
    let ann = nodes[1].with_secret(sessions[0]["key"].as_str().unwrap());
    let tokens = ann.device_login().await;
    let refreshes = join_all(nodes.iter().map(|node| node.refresh(&tokens))).await;
    let refreshed: Vec<Value> = refreshes.iter().map(|reply| reply.json()).collect();
    assert!(refreshed.iter().all(|it| it["refresh_token"] == refreshed[0]["refresh_token"]), "{refreshed:?}");
    assert_eq!(nodes[2].with_tokens(&refreshed[0]).chat("small", &[]).await, 200);

    let unused = nodes[0].invite("ann@example.com", json!({})).await;
    nodes[0].send_ok("DELETE ~/users/ann@example.com", Value::Null).await;
    for node in &nodes {
        wait_until(async || node.with_tokens(&refreshed[0]).status("GET /me").await == 401).await;
        wait_until(async || node.with_secret(ann.0.key()).status("GET /me").await == 401).await;
        assert_eq!([node.status(&accept(&unused)).await, node.refresh(&refreshed[0]).await.status], [404, 401]);
    }
}

#[tokio::test]
async fn a_link_lasts_a_week_and_a_session_30_days_from_its_last_use() {
    let clock = WallClock::new().unwrap();
    let (mut app, root) = without_sso(|app| app).await;
    let late = root.invite("late@example.com", json!({ "team": "red" })).await;
    let mut sessions = Vec::new();
    for person in ["console@example.com", "agent@example.com", "away@example.com"] {
        sessions.push(root.onboard(person, json!({ "team": "red" })).await.0.key().to_owned());
    }
    let tokens = root.with_secret(&sessions[1]).device_login().await;
    clock.env().iter().for_each(|(name, value)| app.gateway.set_env(name, value));
    let mut after = async |days: u32| {
        clock.set_ahead(DAY * days).unwrap();
        app.gateway.restart().await.unwrap();
        Caller(support::GatewayClient::new(&app.gateway.base_url(), root.0.key(), root.0.key()))
    };
    let node = after(20).await;
    assert_eq!(node.status(&accept(&late)).await, 404);
    assert_eq!(node.with_secret(&sessions[0]).status("GET /me").await, 200);
    assert_eq!(node.refresh(&tokens).await.status, 200);
    let node = after(45).await;
    let statuses = join_all(sessions.iter().map(async |secret| node.with_secret(secret).status("GET /me").await)).await;
    assert_eq!(statuses, [200, 200, 401]);
    assert_eq!(after(76).await.with_secret(&sessions[0]).status("GET /me").await, 401);
}

#[tokio::test]
async fn with_sso_only_the_identity_provider_signs_an_invited_user_in() {
    let company = Company::start_with("domains = ['example.com']", |app| app).await;
    let token = company.root.invite("lena@example.com", json!({ "team": "red", "role": "team_lead" })).await;
    company.root.expect_rejection(&accept(&token), Value::Null, 403, "SSO").await;
    let lead = company.sign_in_with(&employee("lena", &[])).await;
    assert_eq!([lead.status("GET ~/teams/red").await, lead.status("GET ~/teams/blue").await], [200, 403]);
    assert_eq!(company.root.status(&format!("GET /api/v1/invitations/{token}")).await, 404);
}

#[tokio::test]
async fn only_a_root_admins_link_carries_the_permission_to_read_content() {
    let (_app, root) = without_sso(|app| app).await;
    let admin = root.onboard("adam@example.com", json!({ "role": "gateway_admin" })).await;
    let auditor = root.onboard("aud@example.com", json!({ "role": "auditor" })).await;
    root.send_ok("PUT ~/capture/readers/user:aud@example.com", Value::Null).await;
    let read = format!("GET ~/capture/requests/req_{}", "0".repeat(32));
    assert_eq!([auditor.status(&read).await, root.status(&read).await], [404, 403]);
    assert_eq!(admin.onboard("aud@example.com", json!({})).await.status(&read).await, 403);
}
