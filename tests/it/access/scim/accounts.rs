//! Tests the links from SCIM users to gateway users and SSO subjects, and the teams and roles that groups assign.

use super::{Directory, TOKEN, members, patch_body, person, start, team_and_role};
use crate::access::company::{Company, GROUPS, employee};
use crate::access::issuer::merged;
use serde_json::{Value, json};

#[tokio::test]
async fn users_are_linked_by_their_stable_id_in_either_order() {
    let (company, directory) = start().await;
    let ann = directory.create("/Users", person("ann")).await;
    let other_address = json!({ "email": "lee@example.com", "email_verified": null });
    let ann_session = company.sign_in_with(&merged(employee("ann", &[]), &other_address)).await;
    let bob_session = company.sign_in("bob", &[]).await;
    let bob = directory.create("/Users", merged(person("bob"), &json!({ "userName": "robert" }))).await;
    assert_eq!(company.root.get("~/users").await["users"].as_array().unwrap().len(), 2);
    directory.create_group("red", &[&ann, &bob]).await;
    for (user, session) in [(&ann, &ann_session), (&bob, &bob_session)] {
        crate::rig::wait_until(async || session.chat("small", &[]).await == 200).await;
        directory.set_active(user, false).await;
        assert_eq!(session.chat("small", &[]).await, 401);
    }
    assert!(company.audit_actions().await.contains(&"scim.user.create".to_owned()));
}

#[tokio::test]
async fn a_subject_cannot_change_after_its_first_sign_in() {
    let (company, directory) = start().await;
    let set_id = |id: &str| json!([{ "op": "replace", "path": "externalId", "value": id }]);
    let ann = directory.create("/Users", merged(person("ann"), &json!({ "externalId": "nickname" }))).await;
    assert_eq!(company.try_sign_in(&employee("ann", &[])).await.status, 403);
    directory.patch(&ann, set_id("id-ann")).await;
    company.sign_in("ann", &[]).await;
    directory.expect(409, &format!("PATCH {ann}"), patch_body(&set_id("id-eve"))).await;
    company.sign_in("bob", &[]).await;
    directory.expect(409, "POST /Users", merged(person("bob"), &json!({ "externalId": "id-eve" }))).await;
}

#[tokio::test]
async fn an_address_links_a_leads_user_and_gives_the_lead_none_of_its_later_rights() {
    let (company, directory) = start().await;
    let lea = directory.create("/Users", person("lea")).await;
    directory.create_group("red", &[&lea]).await;
    directory.create_group("leads", &[&lea]).await;
    let lead = company.sign_in("lea", &[]).await;
    lead.send_ok("POST ~/users", json!({ "name": "decoy", "email": "ann@example.com" })).await;
    let key = lead.key("POST ~/keys", json!({ "name": "kept", "user": "decoy" })).await;
    company.root.send_ok("POST ~/users", json!({ "name": "robert", "email": "bob@example.com" })).await;
    let ann = directory.create("/Users", person("ann")).await;
    let bob = directory.create("/Users", person("bob")).await;
    directory.create_group("platform", &[&ann, &bob]).await;
    directory.create_group("blue", &[&ann, &bob]).await;
    for name in ["decoy", "robert"] {
        assert_eq!(team_and_role(&company, name).await, json!(["blue", "gateway_admin"]), "{name}");
    }
    assert_eq!(company.sign_in("ann", &[]).await.get("/me").await["teams"], json!(["blue", "red"]));
    let me = key.get("/me").await;
    assert_eq!((&me["team"], &me["role"]), (&json!("red"), &json!("gateway_user")));
    assert_eq!(key.chat("small", &[("x-tokligence-team", "blue")]).await, 403);
    assert_eq!(lead.send("POST ~/keys", &json!({ "name": "later", "user": "decoy" }), &[]).await.status / 100, 4);
}

#[tokio::test]
async fn an_invited_user_whose_role_no_group_assigns_can_be_deactivated() {
    let (company, directory) = start().await;
    let auditor = json!({ "name": "aud", "email": "o'neil@example.com", "role": "auditor", "team": "red" });
    company.root.send_ok("POST ~/users", auditor).await;
    let user = directory.create("/Users", person("o'neil")).await;
    let other_address = merged(employee("o'neil", &[]), &json!({ "email": "eve@example.com", "sub": "id-eve" }));
    assert_ne!(company.sign_in_with(&other_address).await.get("/me").await["user"], "aud");
    let session = company.sign_in("o'neil", &[]).await;
    assert_eq!(session.get("/me").await["user"], "aud");
    directory.set_active(&user, false).await;
    assert_eq!(session.chat("small", &[]).await, 401);
}

#[tokio::test]
async fn groups_assign_existing_teams_and_mapped_roles() {
    let (company, directory) = start().await;
    let ann = directory.create("/Users", person("ann")).await;
    let session = company.sign_in("ann", &[]).await;
    let red = directory.create_group("Engineering", &[&ann]).await;
    directory.create_group("unknown", &[&ann]).await;
    directory.create_group("leads", &[&ann]).await;
    assert_eq!(team_and_role(&company, "ann").await, json!(["red", "team_lead"]));
    assert_eq!(company.root.status("GET ~/teams/unknown").await, 404);

    let by_id = json!({ "displayName": "Design", "externalId": "object-id-7", "members": members(&[&ann]) });
    let blue = directory.create("/Groups", by_id).await;
    directory.patch(&red, json!([{ "op": "remove", "path": "members" }])).await;
    company.sign_in("ann", &[]).await;
    assert_eq!(team_and_role(&company, "ann").await, json!(["blue", "team_lead"]));
    crate::rig::wait_until(async || session.chat("small", &[("x-tokligence-team", "red")]).await == 403).await;
    directory.expect(204, &format!("DELETE {blue}"), Value::Null).await;
    assert_eq!(team_and_role(&company, "ann").await, json!([null, "gateway_user"]));
}

#[tokio::test]
async fn a_group_named_after_another_groups_object_id_gets_no_role() {
    let object_id = "3c9d51e2-7b40-4a6f-9e18-5d2f0c7a84b6";
    let settings = format!("scim_token = '{TOKEN}'\nroles = {{ '{object_id}' = 'gateway_admin' }}");
    let company = Company::start_with(&settings, |app| app).await;
    let directory = Directory::new(&company);
    let ann = directory.create("/Users", person("ann")).await;
    for (name, external_id, role) in [(object_id, "other", "gateway_user"), ("Admins", object_id, "gateway_admin")] {
        let group = json!({ "displayName": name, "externalId": external_id, "members": members(&[&ann]) });
        directory.create("/Groups", group).await;
        assert_eq!(team_and_role(&company, "ann").await[1], role);
    }
}

#[tokio::test]
async fn groups_change_nothing_that_the_issuers_tokens_assign() {
    let company = Company::start_with(&format!("{GROUPS}\nscim_token = '{TOKEN}'"), |app| app).await;
    let directory = Directory::new(&company);
    company.sign_in("lea", &["red", "leads"]).await;
    let lea = directory.create("/Users", person("lea")).await;
    directory.create_group("blue", &[&lea]).await;
    directory.create_group("platform", &[&lea]).await;
    assert_eq!(team_and_role(&company, "lea").await, json!(["red", "team_lead"]));
}

#[tokio::test]
async fn the_directory_cannot_create_capture_or_change_a_root_admin() {
    let (company, directory) = start().await;
    let ann = directory.create("/Users", person("ann")).await;
    directory.create_group("owners", &[&ann]).await;
    assert_eq!(team_and_role(&company, "ann").await[1], "gateway_user");

    let root = json!({ "name": "olga", "email": "olga@example.com", "role": "root_admin" });
    company.root.send_ok("POST ~/users", root).await;
    directory.expect(409, "POST /Users", person("olga")).await;
    let session = company.sign_in("olga", &[]).await;
    let olga = directory.create("/Users", person("olga")).await;
    directory.create_group("red", &[&olga]).await;
    directory.expect(403, &format!("PUT {olga}"), merged(person("olga"), &json!({ "active": false }))).await;
    directory.expect(403, &format!("DELETE {olga}"), Value::Null).await;
    assert_eq!(team_and_role(&company, "olga").await, json!([null, "root_admin"]));
    assert_eq!(session.status("GET ~/users").await, 200);
}

#[tokio::test]
async fn forgetting_a_user_erases_its_scim_attributes() {
    let (company, directory) = start().await;
    let user = directory.create("/Users", person("zenobia")).await;
    let group = directory.create_group("red", &[&user]).await;
    directory.expect(409, "POST /Users", person("zenobia")).await;
    company.root.send_ok("POST ~/users/zenobia/forget", json!({})).await;
    assert_eq!(directory.expect(200, &format!("GET {group}"), Value::Null).await["members"], json!([]));
    for (caller, path) in [(&directory.0, "/scim/v2/Users"), (&company.root, "~/scim"), (&company.root, "~/audit")] {
        assert!(!caller.get(path).await.to_string().contains("zenobia"), "{path}");
    }
    directory.expect(409, "POST /Users", person("zenobia")).await;
    assert!(!company.root.get("~/scim").await.to_string().contains("zenobia"));
}
