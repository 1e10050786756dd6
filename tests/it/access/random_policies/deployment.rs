//! Sets up a scenario on a real gateway, as its admin, leads and members would.

use super::scenario::{Creator, Model, Name, OFFICE, Owner, SERVERS, Scenario, Team, UPPER_TEAMS};
use crate::access::company::{Caller, Company, GROUPS};
use crate::mcp::setup::{add_server, grant};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use support::mcp::{Generation, McpServer};
use support::{Reply, Script, Upstream};

/// The context window of a small model. A token is one byte.
pub(super) const SMALL_CONTEXT_TOKENS: usize = 500;

pub(super) struct Deployment {
    company: Company,
    /// The provider of all targets. Each target's upstream model name is the target's name.
    pub(super) provider: Upstream,
    pub(super) servers: Vec<(Name, McpServer)>,
    pub(super) keys: BTreeMap<String, Caller>,
}

impl Deployment {
    pub(super) async fn start(scenario: &Scenario) -> Self {
        let provider = Upstream::start().await;
        let models = scenario.models.iter().map(|(name, model)| ((*name).to_owned(), model_config(model, &provider)));
        let mut local = Value::Object(models.collect());
        local["enabled"] = true.into();
        let company = Company::start_with(GROUPS, |app| {
            app.set("provider.local", toml::Value::try_from(local).unwrap())
                .set("aliases", toml::Value::try_from(&scenario.aliases).unwrap())
                .set("routing.search_tool", format!("{}__echo", SERVERS[scenario.search_server].0))
                .set("http.trusted_proxies", vec![OFFICE])
                .set("upstream.retry_budget_percent", 100)
        });
        let mut deployment = Self { company: company.await, provider, servers: Vec::new(), keys: BTreeMap::new() };
        // Leads and members could not create keys that exceed a team's rules, so the rules come after the keys.
        deployment.create_keys(scenario).await;
        let root = &deployment.company.root;
        for (name, team) in &scenario.teams {
            update_team(root, name, team).await;
        }
        for (scope, mode) in &scenario.modes {
            let rule = json!({ "for": scope, "mode": format!("{mode:?}").to_lowercase(), "unreadable": "pass" });
            root.send_ok("PUT ~/firewall/rules/email", rule).await;
        }
        for (name, region) in SERVERS {
            let settings = region.map_or(json!({}), |region| json!({ "region": region }));
            deployment.servers.push((name, add_server(&root.0, name, Generation::Modern, settings).await));
            for team in UPPER_TEAMS {
                grant(&root.0, name, &format!("team:{team}"), &["echo"]).await;
            }
        }
        deployment
    }

    async fn create_keys(&mut self, scenario: &Scenario) {
        let root = &self.company.root;
        for name in scenario.teams.keys() {
            // The company already has the teams red and blue.
            let route = if ["red", "blue"].contains(name) { &format!("PATCH ~/teams/{name}") } else { "POST ~/teams" };
            root.send_ok(route, json!({ "name": name, "member_keys": scenario.keys.len() })).await;
        }
        let mut sessions = BTreeMap::new();
        for (user, teams) in &scenario.users {
            sessions.insert(user, self.company.sign_in(user, teams).await);
        }
        for (name, key) in &scenario.keys {
            let mut body = json!({ "name": name, "models": key.models });
            if key.creator != Creator::Member {
                body["allowed_ips"] = json!(key.addresses);
                match key.owner {
                    Owner::Team(team) => body["team"] = team.into(),
                    Owner::User(user) => body["user"] = user.into(),
                }
            }
            let client = match (key.creator, key.owner) {
                (Creator::Member, Owner::User(user)) => sessions[&user].key("POST /api/v1/me/keys", body).await,
                (Creator::Lead, Owner::Team(team)) => {
                    let lead = self.company.sign_in(&format!("{team}-lead"), &[team, "leads"]).await;
                    lead.key("POST ~/keys", body).await
                }
                _ => root.key("POST ~/keys", body).await,
            };
            self.keys.insert(name.clone(), client);
        }
    }

    /// Applies the differences between two states of the scenario. The gateway's caches stay warm.
    pub(super) async fn update(&self, before: &Scenario, after: &Scenario) {
        let root = &self.company.root;
        for (name, team) in after.teams.iter().filter(|(name, team)| before.teams[*name] != **team) {
            update_team(root, name, team).await;
        }
        for (user, teams) in after.users.iter().filter(|(user, teams)| before.users[*user] != **teams) {
            self.company.sign_in(user, teams).await;
        }
        for (name, key) in after.keys.iter().filter(|(name, key)| before.keys[*name] != **key) {
            let Owner::Team(team) = key.owner else { unreachable!("only a team's keys move") };
            root.send_ok(&format!("PATCH ~/keys/{name}"), json!({ "team": team })).await;
        }
        let failing = after.models.values().flat_map(|model| &model.targets).filter(|target| target.is_down);
        let healthy = Script::from(Reply::tokens(2));
        self.provider.set(failing.fold(healthy, |script, target| script.on_model(&target.name, Reply::status(500))));
    }
}

async fn update_team(root: &Caller, name: &str, team: &Team) {
    let Team { parent, models, regions, addresses } = team;
    let body = json!({ "parent": parent, "member_models": models, "regions": regions, "allowed_ips": addresses });
    root.send_ok(&format!("PATCH ~/teams/{name}"), body).await;
}

fn model_config(model: &Model, provider: &Upstream) -> Value {
    let targets = model.targets.iter().map(|target| {
        let region = target.region.unwrap_or_default();
        json!({ "name": target.name, "upstream_model": target.name, "region": region, "base_url": provider.base_url() })
    });
    json!({
        "targets": Vec::from_iter(targets),
        "tokenizer": "bytes",
        "max_context_length": if model.is_small { SMALL_CONTEXT_TOKENS } else { 100 * SMALL_CONTEXT_TOKENS },
        "larger_model": model.larger.unwrap_or_default(),
        "fallback": model.fallbacks,
        "rules": Vec::from_iter(model.rule.map(|next| json!({ "name": "always", "use_model": next }))),
    })
}
