//! The properties that must hold after every action.

use super::world::{Credential, Groups, TEAMS, World, is_admin, team_models};
use crate::access::company::Caller;
use futures_util::future::join_all;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::time::Duration;
use support::ChatReply;

/// The time within which every node must apply a loss of rights. Rights that a person never had are checked without any delay.
pub(super) const PROPAGATION_POLLS: u32 = 100;
pub(super) const POLL: Duration = Duration::from_millis(100);

/// Requests that change nothing, each with the groups that can pass its authorization.
const ROLE_PROBES: [(&str, &[&str]); 3] = [
    ("POST ~/cluster/leader", &["owners"]),
    ("POST ~/teams", &["owners", "platform"]),
    ("GET ~/circuits", &["owners", "platform", "audit"]),
];

/// The state that only a team's own members and admins can change.
pub(super) struct Snapshot {
    keys: BTreeMap<String, Value>,
    working_canaries: Vec<bool>,
}

impl World {
    pub(super) fn fail(&self, violation: &str) -> ! {
        panic!("FIRST_SEED={} ACCESS_SEEDS=1: {violation}\n{}", self.seed, self.history.join("\n"))
    }

    /// Returns the current state, or `None` during a database outage.
    pub(super) async fn snapshot(&self) -> Option<Snapshot> {
        if !self.is_database_up {
            return None;
        }
        let root = &self.nodes[0];
        let listed = root.get(&format!("~/keys?revoked=true&find={}", self.name(""))).await;
        let fields = ["team", "user", "prefix", "revoked_at", "suspended_at", "models", "scopes"];
        let keys = listed["keys"].as_array().unwrap().iter().map(|key| {
            let state = fields.into_iter().map(|field| (field.to_owned(), key[field].clone())).collect();
            (key["name"].as_str().unwrap().to_owned(), Value::Object(state))
        });
        let canaries = self
            .canaries
            .iter()
            .map(async |(_, secret)| root.with_secret(secret).status("GET /v1/models").await == 200);
        Some(Snapshot { keys: keys.collect(), working_canaries: join_all(canaries).await })
    }

    /// Checks that an action changed no key of a team that the actor does not belong to.
    pub(super) async fn check_isolation(&self, actor: &str, before: Option<Snapshot>) {
        let groups = &self.people[actor].current_groups;
        let (Some(before), Some(after), false) = (before, self.snapshot().await, is_admin(groups)) else { return };
        let is_foreign = |team: &str| !groups.contains(team);
        let in_foreign_team =
            |key: &Value| TEAMS.iter().any(|team| is_foreign(team) && key["team"] == *self.name(team));
        let is_own = |key: &Value| key["user"] == actor;
        for (name, key) in after.keys.iter().filter(|(_, key)| !is_own(key)) {
            let earlier = before.keys.get(name);
            if earlier != Some(key) && (in_foreign_team(key) || earlier.is_some_and(in_foreign_team)) {
                self.fail(&format!("{actor} changed the key {name} of another team from {earlier:?} to {key}"));
            }
        }
        for (at, (team, _)) in self.canaries.iter().enumerate().filter(|(_, (team, _))| is_foreign(team)) {
            let name = &self.keys[at];
            // With several nodes, an earlier suspension can arrive late, so only its stored state is attributed to the actor.
            let has_stopped = before.working_canaries[at] && !after.working_canaries[at] && self.nodes.len() == 1;
            if has_stopped && !is_own(&after.keys[name]) {
                self.fail(&format!("{actor} stopped the key {name} of {team}"));
            }
        }
    }

    /// Checks that only an admin has chosen who signs in as a user with an MCP grant.
    pub(super) fn check_email_change(&self, actor: &str, route: &str, body: &Value) {
        let is_granted = ["zed", "max"].iter().any(|user| route == format!("PATCH ~/users/{}", self.name(user)));
        if is_granted && body["email"].is_string() && !is_admin(&self.people[actor].all_time_groups) {
            self.fail(&format!("{actor} changed the email address of a user with an MCP grant"));
        }
    }

    /// Checks that the `/me` routes show the holder of the newest credential no request of another team.
    pub(super) async fn check_own_routes(&self) {
        let Some(Credential { secret, holder, .. }) = self.credentials.last() else { return };
        for route in ["GET /api/v1/me/why", "GET /api/v1/me/logs"] {
            self.check_response(holder, &self.nodes[0].with_secret(secret).send(route, &Value::Null, &[]).await);
        }
    }

    /// Checks that a response shows no production key of a team that the actor never belonged to, unless an admin granted it.
    pub(super) fn check_response(&self, actor: &str, reply: &ChatReply) {
        let groups = &self.people[actor].all_time_groups;
        if reply.status >= 300 || is_admin(groups) || groups.contains("audit") {
            return;
        }
        let body = String::from_utf8_lossy(&reply.body);
        let foreign = self.canaries.iter().zip(&self.keys).filter(|((team, _), _)| !groups.contains(team));
        for (_, name) in foreign.filter(|(_, name)| self.grants.get(*name).is_none_or(|user| user != actor)) {
            if body.contains(name.as_str()) && !self.is_reassigned(name) {
                self.fail(&format!("{actor} can see the key {name} of another team: {body}"));
            }
        }
    }

    /// Returns whether a lead has given a key to another user, who can then see it.
    fn is_reassigned(&self, key: &str) -> bool {
        let change = format!("PATCH ~/keys/{key} {{\"user\"");
        self.history.iter().any(|line| line.contains(&change) && line.ends_with(": 200"))
    }

    /// Checks every credential on every node.
    pub(super) async fn check_credentials(&self) {
        let pairs =
            self.credentials.iter().flat_map(|credential| self.nodes.iter().map(move |node| (credential, node)));
        join_all(pairs.map(|(credential, node)| self.check_credential(credential, node))).await;
    }

    async fn check_credential(&self, credential: &Credential, node: &Caller) {
        let Credential { secret, holder, is_personal, .. } = credential;
        let person = &self.people[holder];
        let caller = node.with_secret(secret);
        let fail = |excess: &str, tense: &str| {
            self.fail(&format!("{holder} holds {}, which {excess}; {holder} {tense} that right", &secret[..12]))
        };
        for poll in 1.. {
            let rights = self.observe(&caller).await;
            // Only a valid credential has an entry in `models`.
            let is_newest = self.credentials.last().is_some_and(|newest| newest.secret == *secret);
            let tools =
                if rights.models.is_empty() { [].into() } else { super::mcp::observe(&caller, is_newest).await };
            let excess = |groups| {
                rights.excess(groups, person.has_own_limits).or_else(|| self.mcp_excess(&tools, holder, groups))
            };
            if let Some(excess) = excess(&person.all_time_groups) {
                fail(&excess, "never had");
            }
            match excess(&person.current_groups).filter(|_| *is_personal && self.is_database_up) {
                None => return,
                Some(excess) if poll == PROPAGATION_POLLS => fail(&excess, "has lost"),
                Some(_) => tokio::time::sleep(POLL).await,
            }
        }
    }

    /// Finds a credential's rights by using it.
    async fn observe(&self, caller: &Caller) -> Rights {
        let mut rights = Rights::default();
        let own_models = caller.send("GET /v1/models", &Value::Null, &[]).await;
        if own_models.status == 401 {
            return rights;
        }
        rights.models.push((None, listed_models(&own_models)));
        for team in TEAMS {
            let reply = caller.send("GET /v1/models", &Value::Null, &[("x-tokligence-team", &self.name(team))]).await;
            rights.models.extend((reply.status == 200).then(|| (Some(team), listed_models(&reply))));
        }
        // The unknown field makes a request that passes authorization fail before it changes anything.
        let is_authorized = async |route: &str| {
            let body = if route.starts_with("GET") { Value::Null } else { json!({ "unknown": 1 }) };
            [200, 400].contains(&caller.send(route, &body, &[]).await.status)
        };
        if !is_authorized("GET ~/keys?unknown=1").await {
            return rights;
        }
        for (route, groups) in ROLE_PROBES {
            rights.routes.extend(is_authorized(route).await.then_some((route, groups)));
        }
        for team in TEAMS {
            if rights.routes.is_empty() && caller.status(&format!("GET ~/teams/{}", self.name(team))).await == 200 {
                rights.leads.push(team);
            }
        }
        rights
    }

    /// Checks that the team without members has spent nothing, and returns the number of actions that succeeded.
    pub(in crate::access) async fn finish(self) -> usize {
        let usage = self.nodes[0].get(&format!("~/usage/summary?by=key&team={}", self.name("vault"))).await;
        if usage["sums"] != json!([]) {
            self.fail(&format!("the team vault was charged: {usage}"));
        }
        self.accepted
    }
}

pub(super) fn listed_models(reply: &ChatReply) -> Vec<String> {
    let listed = reply.json()["data"].as_array().cloned().unwrap_or_default();
    listed.iter().map(|model| model["id"].as_str().unwrap().to_owned()).collect()
}

/// The rights that a credential was seen to have.
#[derive(Default)]
struct Rights {
    /// The teams that pay for the credential's requests, each with the models that the credential can use. `None` is
    /// the credential's default team.
    models: Vec<(Option<&'static str>, Vec<String>)>,
    routes: Vec<(&'static str, &'static [&'static str])>,
    leads: Vec<&'static str>,
}

impl Rights {
    /// Describes a right that these groups do not give.
    fn excess(&self, groups: &Groups, has_own_limits: bool) -> Option<String> {
        if let Some((route, _)) =
            self.routes.iter().find(|(_, needed)| !needed.iter().any(|group| groups.contains(group)))
        {
            return Some(format!("can use {route}"));
        }
        if is_admin(groups) {
            return None;
        }
        if let Some(team) = self.leads.iter().find(|team| !groups.contains("leads") || !groups.contains(*team)) {
            return Some(format!("leads {team}"));
        }
        let teams: Vec<&str> = TEAMS.into_iter().filter(|team| groups.contains(team)).collect();
        self.models.iter().find_map(|(payer, models)| {
            let allowed = payer.map_or_else(|| teams.clone(), |team| vec![team]);
            let is_allowed = |model: &&String| {
                teams.is_empty() && has_own_limits
                    || allowed.iter().any(|team| team_models(team).contains(&model.as_str()))
            };
            match payer.filter(|team| !teams.contains(team)) {
                Some(team) => Some(format!("can spend for {team}")),
                None => {
                    models.iter().find(|model| !is_allowed(model)).map(|model| format!("can use the model {model}"))
                }
            }
        })
    }
}
