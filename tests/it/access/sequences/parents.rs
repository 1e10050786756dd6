//! The parent teams of the model. An admin moves teams, and leads act on the teams above, below and next to their own.
//!
//! The model predicts every response here, so a denied right fails the test just as an excess right does.

use super::checks::{POLL, PROPAGATION_POLLS, listed_models};
use super::world::{Credential, MODELS, TEAMS, World, is_admin, team_models};
use crate::access::company::{Caller, employee};
use crate::mcp::setup::{grant, register};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};

/// The teams that can move below any team. Each has a key that an admin created for all models.
const SUBTEAMS: [&str; 3] = ["web", "edge", "data"];
/// The only possible parent of red and blue, which therefore stay isolated from each other.
const COMPANY: &str = "acme";
const ALL_TEAMS: [&str; 7] = [COMPANY, "red", "blue", "vault", "web", "edge", "data"];
const LEVELS_MAX: usize = 3;

/// The tree as the admin built it.
#[derive(Clone, Default)]
pub(super) struct Tree {
    parents: BTreeMap<&'static str, &'static str>,
    /// Each team with the teams that have ever been above it, whose leads can still read its past requests.
    ever_below: BTreeSet<(&'static str, &'static str)>,
    /// The subteams from whose members' models a lead has removed the last model.
    narrowed: BTreeSet<&'static str>,
    /// Teams with the secret of a lead whom no other action changes.
    leads: Vec<(&'static str, String)>,
    /// The subteams with the secrets of their keys.
    keys: Vec<(&'static str, String)>,
}

impl Tree {
    /// Returns the teams above `team`. In a cycle, the list has `LEVELS_MAX` entries.
    fn ancestors(&self, team: &str) -> Vec<&'static str> {
        let first = self.parents.get(team).copied();
        std::iter::successors(first, |parent| self.parents.get(parent).copied()).take(LEVELS_MAX).collect()
    }

    fn is_within(&self, team: &str, top: &str) -> bool {
        team == top || self.ancestors(team).contains(&top)
    }

    fn record_ancestors(&mut self) {
        for team in ALL_TEAMS {
            self.ever_below.extend(self.ancestors(team).into_iter().map(|ancestor| (team, ancestor)));
        }
    }

    /// Returns the models that `team` and every ancestor allow.
    fn models(&self, team: &str) -> BTreeSet<String> {
        let allows = |ancestor: &str, model: &str| match TEAMS.contains(&ancestor) {
            true => team_models(ancestor).contains(&model),
            false => model != "premium" || !self.narrowed.contains(ancestor),
        };
        let ancestors = [vec![team], self.ancestors(team)].concat();
        let allowed = MODELS.into_iter().filter(|model| ancestors.iter().all(|ancestor| allows(ancestor, model)));
        allowed.map(str::to_owned).collect()
    }
}

impl World {
    /// Adds the company, the subteams, their keys and leads, and an MCP server that needs no personal token.
    pub(super) async fn add_tree(&mut self) {
        let root = self.nodes[0].clone();
        root.send_ok("POST ~/teams", json!({ "name": self.name(COMPANY) })).await;
        for (team, parent) in SUBTEAMS.into_iter().zip(["red", "web", "blue"]) {
            let name = self.name(team);
            root.send_ok("POST ~/teams", json!({ "name": name, "parent": self.name(parent), "member_models": MODELS }))
                .await;
            let key = root.key("POST ~/keys", json!({ "name": name, "team": name, "models": MODELS })).await;
            self.tree.parents.insert(team, parent);
            self.tree.keys.push((team, key.0.key().to_owned()));
        }
        for team in [COMPANY, "red", "blue", "web"] {
            let name = self.name(&format!("{team}-lead"));
            let team_name = self.name(team);
            let lead = if self.uses_sso {
                let body = self.issuer.sign_in_body("company", &employee(&name, &[team_name.as_str(), "leads"]));
                root.with_secret("none").key("POST /api/v1/sign-in", body).await
            } else {
                root.send_ok("POST ~/users", json!({ "name": name, "role": "team_lead", "team": team_name })).await;
                root.onboard(&name, json!({})).await
            };
            self.tree.leads.push((team, lead.0.key().to_owned()));
        }
        let server = format!("t{}", self.seed);
        register(&root.0, &server, &self.mcp_server, json!({})).await;
        for team in TEAMS {
            grant(&root.0, &server, &format!("team:{}", self.name(team)), &[team]).await;
        }
        self.check_tree().await;
    }

    /// Takes one random action on the tree, unless the database is down.
    pub(super) async fn act_on_tree(&mut self) {
        if !self.is_database_up {
            return;
        }
        match self.random_below(8) {
            0 | 1 => self.move_team().await,
            2 => self.intrude().await,
            _ => self.act_as_lead().await,
        }
    }

    /// An admin sets, changes or removes a parent, and then tries to delete that parent.
    async fn move_team(&mut self) {
        let team = self.pick(&["red", "blue", "web", "edge", "data"]);
        let parent = if SUBTEAMS.contains(&team) { self.pick(&ALL_TEAMS) } else { COMPANY };
        let parent = (self.random_below(5) > 0).then_some(parent);
        let mut moved = self.tree.clone();
        moved.parents.remove(team);
        moved.parents.extend(parent.map(|parent| (team, parent)));
        let is_valid = ALL_TEAMS.into_iter().all(|team| moved.ancestors(team).len() < LEVELS_MAX);
        let node = self.random_below(self.nodes.len());
        let root = self.nodes[node].clone();
        let body = json!({ "parent": parent.map(|parent| self.name(parent)) });
        let status = root.send(&format!("PATCH ~/teams/{}", self.name(team)), &body, &[]).await.status;
        self.history.push(format!("an admin moves {team} below {parent:?}: {status}"));
        if status != if is_valid { 200 } else { 400 } {
            self.fail(&format!("the move returned {status} in the tree {:?}", self.tree.parents));
        }
        if !is_valid {
            return;
        }
        self.tree.record_ancestors();
        self.tree.parents = moved.parents;
        if let Some(parent) = parent
            && root.status(&format!("DELETE ~/teams/{}", self.name(parent))).await != 409
        {
            self.fail(&format!("deleting {parent}, which has a subteam, did not return 409"));
        }
        self.check_tree().await;
    }

    /// Someone uses a credential from the other actions to read a subteam's key and to move the subteam.
    async fn intrude(&mut self) {
        let Credential { secret, holder, .. } = self.acting_credential();
        let groups = self.people[&holder].all_time_groups.clone();
        if is_admin(&groups) {
            return;
        }
        let team = self.pick(&SUBTEAMS);
        let name = self.name(team);
        let caller = self.client(&secret);
        let read = caller.status(&format!("GET ~/keys/{name}")).await;
        let moved = caller.send(&format!("PATCH ~/teams/{name}"), &self.other_parent(team), &[]).await.status;
        self.history.push(format!("{holder} with {}: reads and moves {team}: {read}, {moved}", &secret[..12]));
        let leads = groups.contains("leads") && groups.iter().any(|group| self.tree.is_within(team, group));
        let can_read = leads || groups.contains("audit") || groups.contains("controlling");
        if moved < 300 || (read < 300 && !can_read) {
            self.fail(&format!("{holder} reached {team} in the tree {:?}", self.tree.parents));
        }
    }

    /// Returns a change of a team's parent that is not a no-op.
    fn other_parent(&self, team: &str) -> Value {
        json!({ "parent": (!self.tree.parents.contains_key(team)).then(|| self.name("vault")) })
    }

    async fn act_as_lead(&mut self) {
        let (own, secret) = self.pick(&self.tree.leads.clone());
        let below: Vec<&str> = ALL_TEAMS.into_iter().filter(|team| self.tree.is_within(team, own)).collect();
        let team = if self.random_below(2) == 0 { self.pick(&below) } else { self.pick(&ALL_TEAMS) };
        let (route, body, is_allowed) = self.lead_request(own, team);
        let status = self.client(&secret).send(&route, &body, &[]).await.status;
        self.history.push(format!("the lead of {own}: {route} {body}: {status}"));
        let expected = if is_allowed { 200..300 } else { 403..405 };
        if !expected.contains(&status) {
            self.fail(&format!("expected a status in {expected:?} in the tree {:?}", self.tree.parents));
        }
        if is_allowed && body["member_models"].is_array() {
            self.tree.narrowed.insert(team);
            self.check_tree().await;
        }
    }

    /// Returns a request about `team`, and whether the lead of `own` can make it.
    fn lead_request(&mut self, own: &'static str, team: &'static str) -> (String, Value, bool) {
        let name = self.name(team);
        let manages = self.tree.is_within(team, own);
        let is_below = manages && team != own;
        let update = format!("PATCH ~/teams/{name}");
        match self.random_below(10) {
            0 | 1 => {
                let path = self.pick(&["teams/", "logs?team=", "usage/summary?by=key&team="]);
                let has_history = path != "teams/" && self.tree.ever_below.contains(&(team, own));
                (format!("GET ~/{path}{name}"), Value::Null, manages || has_history)
            }
            2 if SUBTEAMS.contains(&team) => (format!("GET ~/keys/{name}"), Value::Null, manages),
            2 | 3 => ("POST ~/users".into(), json!({ "name": self.new_name("member"), "team": name }), manages),
            4 if SUBTEAMS.contains(&team) => (update, json!({ "member_models": &MODELS[..3] }), is_below),
            4 | 5 => (update, json!({ "rpm": 1_000_000 + self.history.len() }), is_below),
            6 if team != "web" => (format!("PATCH ~/users/{}", self.name("web-lead")), json!({ "team": name }), false),
            6 | 7 => {
                let create = ("POST ~/teams".to_owned(), json!({ "name": self.new_name("team"), "parent": name }));
                let (route, body) = self.pick(&[create, (format!("DELETE ~/teams/{name}"), Value::Null)]);
                (route, body, false)
            }
            _ => {
                let changes = [
                    self.other_parent(team),
                    json!({ "name": self.new_name("team") }),
                    json!({ "suspended": true }),
                    json!({ "profile": self.name("vip") }),
                    json!({ "member_profile": self.name("vip") }),
                    json!({ "member_models": [] }),
                ];
                (update, self.pick(&changes), false)
            }
        }
    }

    /// Checks that every node comes to give the keys and leads exactly the rights that follow from the tree.
    async fn check_tree(&self) {
        for node in &self.nodes {
            let mut polls = 0;
            while let Some(difference) = self.tree_difference(node).await {
                polls += 1;
                if polls == PROPAGATION_POLLS {
                    self.fail(&format!("{difference} in the tree {:?}", self.tree.parents));
                }
                tokio::time::sleep(POLL).await;
            }
        }
    }

    async fn tree_difference(&self, node: &Caller) -> Option<String> {
        for (team, secret) in &self.tree.keys {
            let key = node.with_secret(secret);
            let models = BTreeSet::from_iter(listed_models(&key.send("GET /v1/models", &Value::Null, &[]).await));
            let tools = super::mcp::observe(&key, true).await;
            let granted = self.tree.ancestors(team).into_iter().filter(|ancestor| TEAMS.contains(ancestor));
            if models != self.tree.models(team) || tools != granted.map(str::to_owned).collect::<BTreeSet<_>>() {
                return Some(format!("the key of {team} has the models {models:?} and the MCP tools {tools:?}"));
            }
        }
        for (own, secret) in &self.tree.leads {
            let listed = node.with_secret(secret).send("GET ~/teams", &Value::Null, &[]).await.json();
            let teams = listed["teams"].as_array().into_iter().flatten();
            let seen: BTreeSet<String> = teams.map(|team| team["name"].as_str().unwrap().to_owned()).collect();
            let managed = ALL_TEAMS.into_iter().filter(|team| self.tree.is_within(team, own));
            if seen != managed.map(|team| self.name(team)).collect::<BTreeSet<_>>() {
                return Some(format!("the lead of {own} sees the teams {seen:?}"));
            }
        }
        None
    }
}
