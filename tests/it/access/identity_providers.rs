//! The manual's recipes, with tokens and endpoints shaped as each provider documents them.

use super::company::{Company, assert_rejected};
use super::issuer::{CLIENT_ID, merged};
use serde_json::{Value, json};

#[tokio::test]
async fn google_users_of_the_companys_workspace_sign_in() {
    let company = Company::start_with(
        "domains = ['example.com']\nrequired_claims = { hd = 'example.com' }\naway_days = 0",
        |app| app,
    )
    .await;
    let ann = json!({
        "azp": CLIENT_ID, "sub": "110169484474386276334", "hd": "example.com", "email": "ann@example.com", "email_verified": true, "name": "Ann",
    });
    assert_eq!(company.sign_in_with(&ann).await.get("/me").await["user"], "Ann");
    assert!(company.root.get("~/users/Ann").await["signed_in_until"].is_null());
    let personal = json!({ "azp": CLIENT_ID, "sub": "2", "email": "bob@example.com", "email_verified": true });
    assert_rejected(&company.try_sign_in(&personal).await, 403, "required_claims");
    let other_client = merged(ann, &json!({ "aud": [CLIENT_ID, "other"], "azp": "other" }));
    assert_rejected(&company.try_sign_in(&other_client).await, 403, "for a different client");
}

#[tokio::test]
async fn entra_users_sign_in_without_email_verified_and_with_groups_overage() {
    const RED: &str = "0760b6cf-170e-4a14-91b3-4b78e0739963";
    const ADMINS: &str = "3b2b0c93-acd8-4208-8eba-7a48db1cd4c0";
    let settings = format!(
        "domains = ['example.com']\nsubject = 'oid'\nteam = 'groups'\nrole = 'groups'\nteams = {{ {RED} = 'red' }}\nroles = {{ {ADMINS} = 'gateway_admin' }}"
    );
    let company = Company::start_with(&settings, |app| app).await;
    let user = |name: &str| json!({ "ver": "2.0", "tid": "t", "oid": format!("oid-{name}"), "sub": format!("pairwise-{name}"), "name": name, "email": format!("{name}@example.com") });
    let with_groups = |name: &str| merged(user(name), &json!({ "groups": [RED, ADMINS] }));
    company.sign_in_with(&with_groups("ann")).await;

    company.root.send_ok("POST ~/users", json!({ "name": "bob", "email": "bob@example.com" })).await;
    assert_rejected(&company.try_sign_in(&with_groups("bob")).await, 403, "trust_email");
    company.sign_in_with(&merged(with_groups("bob"), &json!({ "xms_edov": true }))).await;

    // An access token for another application has a different `sub` and the same `oid`.
    let access_token = json!({ "oid": "oid-ann", "sub": "pairwise-api", "scp": "access", "groups": [RED, ADMINS] });
    assert_eq!(company.token(&access_token).get("/me").await["user"], "ann");

    let overage = json!({ "_claim_names": { "groups": "src1" }, "_claim_sources": { "src1": { "endpoint": "https://graph.invalid/" } } });
    let in_many_groups = merged(user("ann"), &overage);
    assert_rejected(&company.try_sign_in(&in_many_groups).await, 403, "groups overage");
    company.token(&in_many_groups).expect_rejection("GET /v1/models", Value::Null, 401, "groups overage").await;
    assert_eq!(company.root.get("~/users/ann").await["role"], "gateway_admin");
    for (groups, role) in [(vec![RED, ADMINS], "gateway_admin"), (vec![RED], "gateway_user")] {
        *company.issuer.graph_groups.lock().unwrap() = Some(groups);
        let me = company.sign_in_with(&in_many_groups).await.get("/me").await;
        assert_eq!((&me["role"], &me["team"]), (&json!(role), &json!("red")));
    }
}

#[tokio::test]
async fn an_okta_access_token_belongs_to_its_user() {
    let company = Company::start_with("domains = ['example.com']\nteam = 'groups'", |app| app).await;
    let id_token = json!({ "ver": 1, "sub": "00u1", "name": "Ann", "email": "ann@example.com", "email_verified": true, "groups": ["red"] });
    company.sign_in_with(&id_token).await;
    let access_token = |jti: &str| {
        company.token(&json!({ "ver": 1, "jti": jti, "cid": "0oa1", "uid": "00u1", "sub": "ann@example.com", "scp": ["openid"], "groups": ["red"] }))
    };
    assert_eq!(access_token("AT.1").get("/me").await["user"], "Ann");
    let service = company.token(&json!({ "ver": 1, "cid": "0oa2", "sub": "0oa2", "scp": ["llm"], "groups": ["red"] }));
    let me = service.get("/me").await;
    assert_eq!((&me["user"], &me["team"]), (&Value::Null, &json!("red")));
    company.root.send_ok("DELETE ~/users/Ann", Value::Null).await;
    access_token("AT.2").expect_rejection("GET /v1/models", Value::Null, 401, "was deleted").await;
}

#[tokio::test]
async fn a_service_account_keeps_its_settings_when_its_team_is_deleted() {
    let company = Company::start_with("domains = ['example.com']\nteam = 'groups'", |app| app).await;
    let service = |team: &str| company.token(&json!({ "ver": 1, "cid": "0oa2", "sub": "0oa2", "groups": [team] }));
    assert_eq!(service("red").get("/me").await["team"], "red");
    let keys = company.root.get("~/keys").await;
    let key = keys["keys"].as_array().unwrap().iter().find(|key| key["name"] == "company: 0oa2").unwrap();
    company.root.send_ok(&format!("PUT ~/caches/key:{}", key["id"].as_str().unwrap()), json!({})).await;
    company.root.send_ok("DELETE ~/teams/red", Value::Null).await;
    assert_eq!(service("blue").get("/me").await["team"], "blue");
    assert_eq!(company.root.get("~/caches").await["caches"][0]["name"], "company: 0oa2");
}

#[tokio::test]
async fn keycloak_group_paths_name_teams_and_roles() {
    let settings = "domains = ['example.com']\nteam = 'groups'\nrole = 'groups'\nteams = { red = 'red', '/eng/search' = 'blue' }\nroles = { platform = 'gateway_admin' }";
    let company = Company::start_with(settings, |app| app).await;
    let user = |groups: &[&str]| json!({ "typ": "ID", "azp": CLIENT_ID, "sub": "f3a1", "email": "ann@example.com", "email_verified": true, "groups": groups });
    let me = company.sign_in_with(&user(&["/red", "/eng/search", "/platform"])).await.get("/me").await;
    assert_eq!((&me["teams"], &me["role"]), (&json!(["red", "blue"]), &json!("gateway_admin")));
    // A subgroup is not the top-level group of the same name.
    assert_rejected(&company.try_sign_in(&user(&["/guests/red", "/guests/platform"])).await, 403, "has no team");
}

#[tokio::test]
async fn github_actions_tokens_are_bound_to_one_organization() {
    let settings = "team = 'repository'\nteams = { 'acme/app' = 'red' }\nrequired_claims = { repository_owner_id = '65', ref = ['refs/heads/main', 'refs/tags/*'] }";
    let company = Company::start_with(settings, |app| app).await;
    let workflow = |owner_id: &str, git_ref: &str| {
        company.token(&json!({
            "sub": format!("repo:acme/app:ref:{git_ref}"), "repository": "acme/app", "repository_owner": "acme",
            "repository_owner_id": owner_id, "ref": git_ref, "actor": "octocat",
        }))
    };
    assert_eq!(workflow("65", "refs/heads/main").get("/me").await["team"], "red");
    assert_eq!(workflow("65", "refs/tags/v1").chat("small", &[]).await, 200);
    for token in [workflow("66", "refs/heads/main"), workflow("65", "refs/heads/fork")] {
        token.expect_rejection("GET /v1/models", Value::Null, 401, "required_claims").await;
    }
}
