//! Runs the CI workflow of the configuration guide against a cluster that is in use.

use crate::access::company::{Caller, GROUPS, employee};
use crate::access::issuer::Issuer;
use crate::command::{GATEWAY, cli_json, gateway, output_text};
use crate::rig::{GATEWAYD, TEST_TIMEOUT, app, wait_until};
use serde_json::{Value, json};
use std::path::Path;
use support::{Cluster, ClusterBuilder, GatewayClient};
use tempfile::TempDir;

const SCIM_TOKEN: &str = "scim-token-0123456789abcdef0123456789";

/// The positions of the guide's shell blocks.
const SET_UP: usize = 0;
const PULL_REQUEST: usize = 1;
const MERGE: usize = 2;

fn guide_block(language: &str, position: usize) -> String {
    let guide = std::fs::read_to_string(repository::root().join("docs/operations/configuration-as-code.md")).unwrap();
    let block = guide.split(&format!("```{language}\n")).nth(position + 1).unwrap();
    block.split_once("```").unwrap().0.to_owned()
}

fn root(client: &GatewayClient) -> Caller {
    Caller(client.with_key(client.admin_key()))
}

async fn sign_in(root: &Caller, issuer: &Issuer, name: &str, group: &str) -> Caller {
    let body = issuer.sign_in_body("company", &employee(name, &[group]));
    root.with_secret("none").key("POST /api/v1/sign-in", body).await
}

/// A cluster, and a checkout of the repository that configures it.
struct Platform {
    cluster: Cluster,
    checkout: TempDir,
    secrets: Vec<(&'static str, String)>,
}

impl Platform {
    /// Runs a shell block of the guide against one node. Returns the output as an error if a command fails.
    async fn run(&self, block: usize, node: usize) -> Result<String, String> {
        let programs = Path::new(GATEWAY).parent().unwrap().display();
        let mut shell = tokio::process::Command::new("sh");
        shell.args(["-ec", &guide_block("sh", block)]).current_dir(self.checkout.path()).kill_on_drop(true);
        shell.env_clear().env("PATH", format!("{programs}:{}", std::env::var("PATH").unwrap()));
        shell.env("HOME", self.checkout.path()).env("TOKLIGENCE_ENDPOINT", self.cluster.nodes[node].base_url());
        let output = shell.envs(self.secrets.clone()).output();
        let output = tokio::time::timeout(4 * TEST_TIMEOUT, output).await.unwrap().unwrap();
        if output.status.success() { Ok(output_text(&output)) } else { Err(output_text(&output)) }
    }

    async fn set_up(cluster: Cluster) -> Self {
        let secrets = vec![("TOKLIGENCE_ADMIN_KEY", cluster.clients[0].admin_key().to_owned())];
        let mut platform = Self { cluster, checkout: tempfile::tempdir().unwrap(), secrets };
        platform.run(SET_UP, 0).await.unwrap();
        platform.secrets.clear();
        for (variable, name) in [("REVIEW_KEY", "ci-review"), ("APPLY_KEY", "ci-apply")] {
            let rotated = cli_json(&platform.cluster.nodes[0], &["key", "rotate", name, "--yes"]).await;
            let secret = rotated["key"].as_str().unwrap();
            for client in &platform.cluster.clients {
                wait_until(async || Caller(client.with_key(secret)).status("GET ~/teams").await == 200).await;
            }
            platform.secrets.push((variable, secret.to_owned()));
        }
        std::fs::create_dir(platform.checkout.path().join("gateway/teams")).unwrap();
        platform
    }

    fn commit(&self, team: &str, text: &str) {
        std::fs::write(self.checkout.path().join(format!("gateway/teams/{team}.toml")), text).unwrap();
    }

    /// Creates a developer's key and a member of the directory's `group`, both with this name. Returns the key's client.
    async fn work(&self, developer: &Caller, group: &str, name: String) -> Caller {
        let directory = Caller(self.cluster.clients[2].with_key(SCIM_TOKEN));
        let user = json!({ "userName": format!("{name}@example.org"), "externalId": name, "displayName": name });
        let key = developer.key("POST /api/v1/me/keys", json!({ "name": name }));
        let push = async {
            let id = directory.send_ok("POST /scim/v2/Users", user).await["id"].take();
            let patch = json!({
                "schemas": ["urn:ietf:params:scim:api:messages:2.0:PatchOp"],
                "Operations": [{ "op": "add", "path": "members", "value": [{ "value": id }] }],
            });
            directory.send_ok(&format!("PATCH /scim/v2/Groups/{group}"), patch).await
        };
        tokio::join!(key, push).0
    }

    async fn export(&self, flags: &[&str]) -> String {
        let output = gateway(&self.cluster.nodes[1], &[&["config", "export"], flags].concat()).await;
        assert!(output.status.success(), "{}", output_text(&output));
        String::from_utf8(output.stdout).unwrap()
    }
}

#[tokio::test]
async fn the_guides_workflow_changes_only_what_the_files_name() {
    let issuer = Issuer::start().await;
    let sso = issuer.table(GROUPS);
    // SCIM groups assign teams only for an issuer without a team claim.
    let directory =
        format!("domains = ['example.org']\nscim_token = '{SCIM_TOKEN}'\nteams = {{ Staff = 'discovery' }}");
    let directory = Issuer::start().await.table(&directory);
    let cluster = ClusterBuilder::new(GATEWAYD, 3).pool("chat", |pool| pool).pool("large", |pool| pool);
    let cluster =
        cluster.set("issuers.company", sso.clone()).set("issuers.directory", directory).start().await.unwrap();
    let operator = root(&cluster.clients[1]);
    let team = json!({ "name": "search", "member_keys": 9, "member_models": ["chat"], "budget_usd": "12.345678901" });
    operator.send_ok("POST ~/teams", team).await;
    operator.send_ok("PATCH ~/teams/search", json!({ "name": "discovery" })).await;
    let leaked = operator.key("POST ~/keys", json!({ "name": "leaked", "team": "discovery", "rpm": 600 })).await;
    let platform = Platform::set_up(cluster).await;
    let developer = sign_in(&operator, &issuer, "ann", "search").await;
    let group = json!({ "displayName": "Staff" });
    let group = operator.with_secret(SCIM_TOKEN).send_ok("POST /scim/v2/Groups", group).await;
    let group = group["id"].as_str().unwrap();
    let without_team = json!({ "userName": "new@example.org", "externalId": "new" });
    operator.with_secret(SCIM_TOKEN).send_ok("POST /scim/v2/Users", without_team).await;

    let legal = guide_block("toml", 0);
    let mut keys = Vec::new();
    for (node, (team, text, expected)) in [
        ("legal", legal.as_str(), "+ budget_usd = 200\n"),
        ("interns", "[teams.interns]\nrpm = 5\n", "team interns added"),
        ("interns", "", "team interns removed"),
    ]
    .into_iter()
    .enumerate()
    {
        platform.commit(team, text);
        let (plan, key) =
            tokio::join!(platform.run(PULL_REQUEST, node), platform.work(&developer, group, format!("early{node}")));
        let plan = plan.unwrap();
        assert!(plan.contains(expected) && !plan.contains("Drift"), "{plan}");
        keys.push(key);
        if node == 0 {
            operator.send_ok("PATCH ~/keys/leaked", json!({ "suspended": true })).await;
        }
        let (merge, key) =
            tokio::join!(platform.run(MERGE, (node + 1) % 3), platform.work(&developer, group, format!("late{node}")));
        assert!(merge.as_ref().is_ok_and(|output| output.contains(expected)), "{merge:?}");
        keys.push(key);
    }
    assert_eq!(super::names(&operator.0, "teams").await, ["discovery", "legal"]);
    assert!(operator.get("~/keys/leaked").await["suspended_at"].is_string());
    assert_ne!(leaked.chat("chat", &[]).await, 200);
    for key in &keys {
        wait_until(async || key.chat("chat", &[]).await == 200).await;
    }
    let names: Vec<_> = (0..3).flat_map(|node| [format!("early{node}"), format!("late{node}")]).collect();
    for name in &names {
        let user = operator.get(&format!("~/users/{name}@example.org")).await;
        assert_eq!([&user["team"], &user["suspended_at"]], [&json!("discovery"), &Value::Null]);
    }
    check_a_stale_review_is_rejected(&platform, &operator).await;
    check_a_copy_has_the_same_policies(&platform, &issuer, sso, &names).await;
}

async fn check_a_stale_review_is_rejected(platform: &Platform, operator: &Caller) {
    platform.commit("legal", &guide_block("toml", 0).replace("200", "300"));
    platform.run(PULL_REQUEST, 0).await.unwrap();
    operator.send_ok("PATCH ~/teams/legal", json!({ "budget_usd": 50 })).await;
    let rejection = platform.run(MERGE, 0).await.unwrap_err();
    assert_eq!(operator.get("~/teams/legal").await["budget_nano_usd"], 50_000_000_000_u64, "{rejection}");
}

async fn check_a_copy_has_the_same_policies(platform: &Platform, issuer: &Issuer, sso: toml::Value, names: &[String]) {
    let export = platform.export(&[]).await;
    assert!(["ann@", "early0", "late2"].iter().all(|personal| !export.contains(personal)), "{export}");
    let copy = app().pool("chat", |pool| pool).pool("large", |pool| pool).set("issuers.company", sso);
    let copy = copy.start().await.unwrap();
    super::apply(&copy.gateway, &[], &platform.export(&["--people"]).await).await;
    let roots = [root(&platform.cluster.clients[1]), root(&copy.client)];
    let personal = names.iter().flat_map(|name| [format!("keys/{name}"), format!("users/{name}@example.org")]);
    let others = "keys/leaked keys/contracts keys/test users/ann@example.com users/new@example.org users/ci-apply \
                  teams/discovery teams/legal";
    for path in personal.chain(others.split(' ').map(str::to_owned)) {
        assert_same_policy(&roots, &path).await;
    }
    for root in &roots {
        // The identity provider still uses the team's former name.
        for name in ["ann", "max"] {
            let member = sign_in(root, issuer, name, "search").await;
            assert_eq!([member.chat("chat", &[]).await, member.chat("large", &[]).await], [200, 403], "{name}");
        }
    }
    for path in names.iter().map(|name| format!("keys/{name}")).chain(["users/max@example.com".to_owned()]) {
        assert_same_policy(&roots, &path).await;
    }
}

async fn assert_same_policy(roots: &[Caller; 2], path: &str) {
    let policy = async |root: &Caller| {
        let found = root.get(&format!("~/{path}")).await;
        assert!(found["effective"].is_object(), "{path}: {found}");
        json!([found["effective"], found["role"], found["team"], found["suspended_at"].is_string()])
    };
    assert_eq!(policy(&roots[0]).await, policy(&roots[1]).await, "{path}");
}
