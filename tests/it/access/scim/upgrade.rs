//! Tests the conversion of the accounts and teams that 0.3.0 stored.

use super::{Directory, SETTINGS, person, restart_with, team_and_role};
use crate::access::company::Company;
use crate::rig::wait_until;
use crate::stores::Stores;
use serde_json::{Value, json};

/// Removes what 0.3.0 does not store. Bob has left his last group, and SCIM has taken the address of each account whose
/// name starts with `old-`.
const AS_IN_0_3_0: &str = "DELETE FROM directory_users; DELETE FROM directory_members; DELETE FROM directory_groups; \
    DELETE FROM more_teams WHERE user_id = (SELECT id FROM users WHERE name = 'bob'); \
    DELETE FROM scim_members WHERE member_id = (SELECT id FROM scim_resources WHERE external_id = 'id-bob'); \
    UPDATE audit_events SET actor = 'SCIM (company)', detail = replace(detail, 'released.example', 'example.com') \
    WHERE action = 'user.update' AND target_name LIKE 'old-%'";

#[tokio::test]
async fn split_accounts_end_with_their_person_and_a_kept_team_is_removed() {
    let stores = Stores::start();
    let url = stores.postgres.url("gateway");
    let mut company = Company::start_with(SETTINGS, |app| app.set("identity.database_url", url)).await;
    let directory = Directory::new(&company);
    let mut secrets = Vec::new();
    let mut users = Vec::new();
    for name in ["ann", "bob", "cy", "di"] {
        let old = format!("old-{name}");
        let account = json!({ "name": old, "email": format!("{name}@released.example"), "team": "red" });
        company.root.send_ok("POST ~/users", account).await;
        secrets.push(company.root.key("POST ~/keys", json!({ "name": old, "user": old })).await.0.key().to_owned());
        company.root.send_ok(&format!("PATCH ~/users/{old}"), json!({ "email": null })).await;
        users.push(directory.create("/Users", person(name)).await);
    }
    directory.create_group("Engineering", &[&users[0], &users[1]]).await;
    directory.set_active(&users[2], false).await;
    stores.postgres.sql("gateway", AS_IN_0_3_0).unwrap();
    restart_with(&mut company, SETTINGS).await;

    let status = async |at: usize| company.root.with_secret(&secrets[at]).chat("small", &[]).await;
    wait_until(async || status(2).await == 401 && team_and_role(&company, "bob").await[0].is_null()).await;
    assert_eq!([status(0).await, status(1).await, status(3).await], [200; 3]);
    assert_eq!(team_and_role(&company, "ann").await[0], "red");
    for (is_active, expected) in [(false, 401), (true, 200)] {
        Directory::new(&company).set_active(&users[0], is_active).await;
        wait_until(async || status(0).await == expected).await;
    }
    company.root.send_ok("POST ~/users/di@example.com/forget", json!({})).await;
    assert_eq!([status(1).await, status(3).await], [200, 401]);
    assert!(!company.root.get("~/audit").await.to_string().contains("old-di"));
    company.root.send_ok("DELETE ~/users/bob", Value::Null).await;
    wait_until(async || status(1).await == 401).await;
}
