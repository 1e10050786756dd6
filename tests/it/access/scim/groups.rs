//! Tests the teams and roles that follow from groups, where teams have parents, admins assign teams and mappings change.

use super::{Directory, TOKEN, person, restart_with, team_and_role};
use crate::access::company::{Company, assert_rejected, employee};
use crate::rig::wait_until;
use serde_json::{Value, json};

const ROLES: &str = "domains = ['example.com']\nroles = { leads = 'team_lead', heads = 'team_lead:eng' }";

/// Starts a company whose team red is below eng.
async fn start(settings: &str) -> (Company, Directory) {
    let company = Company::start_with(&format!("{ROLES}\n{settings}"), |app| app).await;
    company.root.send_ok("POST ~/teams", json!({ "name": "eng" })).await;
    company.root.send_ok("PATCH ~/teams/red", json!({ "parent": "eng" })).await;
    let directory = Directory::new(&company);
    (company, directory)
}

/// Returns the summary of a finding of `gateway doctor`, or an empty string.
async fn finding(company: &Company, kind: &str) -> String {
    let report = company.root.get("~/doctor").await;
    let found = report["findings"].as_array().unwrap().iter().find(|finding| finding["kind"] == kind);
    found.map(|finding| finding["what"].as_str().unwrap().to_owned()).unwrap_or_default()
}

#[tokio::test]
async fn a_tokens_groups_give_the_lowest_team_and_only_an_unambiguous_lead_role() {
    let (company, _) = start("team = 'groups'\nrole = 'groups'").await;
    for (name, groups, teams, role) in [
        ("ann", ["eng", "red", "leads"], json!(["red"]), "team_lead"),
        ("bob", ["leads", "red", "eng"], json!(["red"]), "team_lead"),
        ("cy", ["blue", "red", "leads"], json!(["red", "blue"]), "gateway_user"),
        ("di", ["red", "eng", "heads"], json!(["eng", "red"]), "team_lead"),
        ("ed", ["blue", "other", "heads"], json!(["blue"]), "gateway_user"),
        ("flo", ["eng", "other", "leads"], json!(["eng"]), "team_lead"),
        // Leaving the subteam's group is no promotion.
        ("ann", ["eng", "other", "leads"], json!(["eng"]), "gateway_user"),
    ] {
        let me = company.sign_in(name, &groups).await.get("/me").await;
        assert_eq!((&me["teams"], &me["role"]), (&teams, &json!(role)), "{name} {groups:?}");
    }
    assert!(finding(&company, "ambiguous_leads").await.ends_with(r#": "ann", "cy", "ed""#));
    company.root.send_ok("PATCH ~/users/ann", json!({ "role": "team_lead" })).await;
    assert_eq!(company.sign_in("ann", &["eng", "leads"]).await.get("/me").await["role"], "team_lead");

    let member = company.sign_in("gus", &["eng", "red"]).await;
    let bill_parent = async || member.chat("small", &[("x-tokligence-team", "eng")]).await;
    assert_eq!(bill_parent().await, 403);
    company.root.send_ok("PATCH ~/teams/red", json!({ "parent": null })).await;
    wait_until(async || bill_parent().await == 200).await;
    assert_rejected(&company.try_sign_in(&employee("gus", &["other"])).await, 403, "has no team");
    wait_until(async || member.chat("small", &[]).await == 403).await;
}

#[tokio::test]
async fn the_directory_removes_only_the_teams_that_it_granted() {
    let (company, directory) = start(&format!("scim_token = '{TOKEN}'")).await;
    let ann = directory.create("/Users", person("ann")).await;
    let red = directory.create_group("red", &[&ann]).await;
    for team in [json!("eng"), Value::Null] {
        company.root.expect_rejection("PATCH ~/users/ann", json!({ "team": team }), 409, "SCIM directory").await;
    }
    let moved = company.root.send_ok("PATCH ~/users/ann", json!({ "team": "blue" })).await;
    assert!(moved["notes"].to_string().contains("can still bill"), "{moved}");
    assert_eq!(company.root.get("~/users/ann").await["other_teams"], json!(["red"]));
    assert_eq!(company.sign_in("ann", &[]).await.get("/me").await["teams"], json!(["blue", "red"]));
    directory.set_member(&red, &ann, false).await;
    let session = company.sign_in("ann", &[]).await;
    assert_eq!(session.get("/me").await["teams"], json!(["blue"]));
    let from_admin = company.root.key("POST ~/keys", json!({ "name": "from-admin", "user": "ann" })).await;
    let blue = directory.create_group("blue", &[&ann]).await;
    directory.set_member(&blue, &ann, false).await;
    assert_eq!(team_and_role(&company, "ann").await, json!([null, "gateway_user"]));
    for caller in [&session, &from_admin] {
        wait_until(async || caller.chat("small", &[]).await == 403).await;
    }
    directory.set_member(&red, &ann, true).await;
    wait_until(async || from_admin.chat("small", &[]).await == 200).await;
}

#[tokio::test]
async fn a_mapping_confines_the_issuer_and_applies_at_the_next_start() {
    let scim = format!("scim_token = '{TOKEN}'");
    let (mut company, directory) = start(&scim).await;
    let ann = directory.create("/Users", person("ann")).await;
    let bob = directory.create("/Users", person("bob")).await;
    directory.create_group("red", &[&ann]).await;
    directory.create_group("<Contractors>", &[&bob]).await;
    directory.create_group("leads", &[]).await;
    assert!(finding(&company, "unmatched_groups").await.ends_with(r#": "<Contractors>""#));
    assert!(finding(&company, "users_without_access").await.ends_with(r#": "bob""#));
    let (_, page) = crate::console::signed_in(&company.app).await.get("/console/alerts").await;
    assert!(page.contains("&lt;Contractors&gt;") && page.contains("no team, profile or budget"), "{page}");

    restart_with(&mut company, &format!("{ROLES}\n{scim}\nteams = {{ '<Contractors>' = 'blue' }}")).await;
    wait_until(async || team_and_role(&company, "bob").await[0] == "blue").await;
    wait_until(async || team_and_role(&company, "ann").await[0].is_null()).await;
    company.root.send_ok("PATCH ~/users/ann", json!({ "budget_nano_usd": 1_000_000 })).await;
    assert_eq!(finding(&company, "users_without_access").await, "");
}

#[tokio::test]
async fn a_changed_mapping_applies_to_users_who_do_not_sign_in_again() {
    let (mut company, _) = start("team = 'groups'").await;
    company.sign_in("ann", &["red", "green"]).await;
    restart_with(&mut company, &format!("{ROLES}\nteam = 'groups'\nteams = {{ green = 'lime' }}")).await;
    wait_until(async || team_and_role(&company, "ann").await[0].is_null()).await;
    company.root.send_ok("POST ~/teams", json!({ "name": "lime" })).await;
    assert_eq!(team_and_role(&company, "ann").await[0], "lime");
}

#[tokio::test]
async fn a_deleted_groups_last_name_gives_no_team_to_a_new_group() {
    let (company, directory) = start(&format!("scim_token = '{TOKEN}'")).await;
    let ann = directory.create("/Users", person("ann")).await;
    let group = directory.create_group("red", &[]).await;
    directory.rename(&group, "contractors").await;
    directory.expect(204, &format!("DELETE {group}"), Value::Null).await;
    directory.create_group("contractors", &[&ann]).await;
    assert_eq!(team_and_role(&company, "ann").await[0], Value::Null);
    company.root.send_ok("POST ~/teams", json!({ "name": "contractors" })).await;
    assert_eq!(team_and_role(&company, "ann").await[0], "contractors");
}
