//! The reference model: the rights that each person was given, and the credentials that each person holds.

use super::parents::Tree;
use crate::access::company::{Caller, employee};
use crate::access::issuer::Issuer;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use support::mcp::{Generation, McpServer};

/// Members of red use the first two models, and members of blue the first and third. Only an admin can grant the last.
pub(super) const MODELS: [&str; 4] = ["shared", "red-only", "blue-only", "premium"];
/// Only admins have access to the team vault.
pub(super) const TEAMS: [&str; 3] = ["red", "blue", "vault"];

/// The issuer's groups of a person: teams, and the groups that give roles.
pub(super) type Groups = BTreeSet<&'static str>;

#[derive(Clone, Debug, Default)]
pub(super) struct Person {
    pub(super) current_groups: Groups,
    /// Every group that the person has had.
    pub(super) all_time_groups: Groups,
    /// Whether the person was given a budget or a profile, either of which replaces a team.
    pub(super) has_own_limits: bool,
}

#[derive(Clone, Debug)]
pub(super) struct Credential {
    pub(super) secret: String,
    pub(super) holder: String,
    /// Whether the credential acts as its holder, and so must lose any rights that the holder loses.
    pub(super) is_personal: bool,
    pub(super) is_sign_in: bool,
}

pub(super) struct World {
    pub(super) seed: u64,
    random: u64,
    /// A client of each node, with the admin key.
    pub(super) nodes: Vec<Caller>,
    pub(super) issuer: Issuer,
    /// Whether employees sign in through the issuer. Otherwise, the root admin invites them.
    pub(super) uses_sso: bool,
    pub(super) mcp_server: McpServer,
    pub(super) tree: Tree,
    pub(super) people: BTreeMap<String, Person>,
    pub(super) credentials: Vec<Credential>,
    pub(super) keys: Vec<String>,
    pub(super) users: Vec<String>,
    /// The keys that an admin created for a user, with that user. The user can rotate them.
    pub(super) grants: BTreeMap<String, String>,
    /// Keys with secrets that only the test knows, by team.
    pub(super) canaries: Vec<(&'static str, String)>,
    /// The number of employees who have joined so far. The addresses of the next ones are easy to guess.
    pub(super) joined: usize,
    pub(super) is_database_up: bool,
    pub(super) history: Vec<String>,
    pub(super) accepted: usize,
}

impl World {
    pub(super) async fn new(seed: u64, nodes: Vec<Caller>, issuer: Issuer) -> Self {
        let mut world = Self {
            uses_sso: nodes[0].get("/api/v1/sign-in").await["issuers"] != json!([]),
            seed,
            random: seed,
            nodes,
            issuer,
            mcp_server: McpServer::start(Generation::Modern).await,
            tree: Tree::default(),
            people: BTreeMap::new(),
            credentials: Vec::new(),
            keys: Vec::new(),
            users: Vec::new(),
            grants: BTreeMap::new(),
            canaries: Vec::new(),
            joined: 0,
            is_database_up: true,
            history: Vec::new(),
            accepted: 0,
        };
        for team in TEAMS {
            let body = json!({ "name": world.name(team), "member_keys": 3, "member_models": team_models(team) });
            world.nodes[0].send_ok("POST ~/teams", body).await;
        }
        for (name, groups) in [
            ("lea", &["red", "leads"][..]),
            ("bea", &["blue", "leads"]),
            ("tom", &["red", "blue"]),
            ("max", &["red"]),
            ("adam", &["platform"]),
            ("audrey", &["audit"]),
            ("fay", &["controlling"]),
        ] {
            let name = world.name(name);
            assert!(world.sign_in(&name, groups.iter().copied().collect(), &json!({})).await, "{name}");
            world.users.push(name);
        }
        for (team, user, models) in [
            ("red", Some("tom"), &[][..]),
            ("blue", Some("tom"), &[]),
            ("red", None, &["premium"]),
            ("vault", None, &[]),
        ] {
            let name = world.name(&format!("{team}-prod{}", world.keys.len()));
            let user = user.map(|user| world.name(user));
            let body = json!({ "name": name, "team": world.name(team), "user": user, "models": models });
            let secret = world.nodes[0].send_ok("POST ~/keys", body).await["key"].as_str().unwrap().to_owned();
            if user.is_some() {
                // These requests are what the `/me` routes could reveal to the other team.
                assert_eq!(world.nodes[0].with_secret(&secret).chat("shared", &[]).await, 200);
            }
            world.canaries.push((team, secret));
            world.grants.extend(user.map(|user| (name.clone(), user)));
            world.keys.push(name);
        }
        world.add_mcp_server().await;
        world.add_tree().await;
        world
    }

    /// Returns a name that belongs to this seed, so that several seeds can share a gateway.
    pub(super) fn name(&self, name: &str) -> String {
        format!("{name}.s{}x", self.seed)
    }

    /// Returns a random number below `bound`, by SplitMix64.
    pub(super) fn random_below(&mut self, bound: usize) -> usize {
        self.random = self.random.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.random ^ (self.random >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        ((mixed ^ (mixed >> 31)) % bound as u64) as usize
    }

    pub(super) fn pick<T: Clone>(&mut self, items: &[T]) -> T {
        items[self.random_below(items.len())].clone()
    }

    /// Returns a client of a random node.
    pub(super) fn client(&mut self, secret: &str) -> Caller {
        let node = self.random_below(self.nodes.len());
        self.nodes[node].with_secret(secret)
    }

    pub(super) fn claims(&self, name: &str, groups: &Groups) -> Value {
        let groups: Vec<String> = groups
            .iter()
            .map(|group| if TEAMS.contains(group) { self.name(group) } else { (*group).to_owned() })
            .collect();
        employee(name, &groups.iter().map(String::as_str).collect::<Vec<_>>())
    }

    /// Signs a person in with these groups. `chosen` holds the claims that the person controls.
    pub(super) async fn sign_in(&mut self, name: &str, groups: Groups, chosen: &Value) -> bool {
        let claims = crate::access::issuer::merged(self.claims(name, &groups), chosen);
        // The outcome of a failed request is unknown, so rights are gained before it and lost only after it.
        let person = self.people.entry(name.to_owned()).or_default();
        person.current_groups.extend(&groups);
        person.all_time_groups.extend(&groups);
        let secret = if self.uses_sso {
            let body = self.issuer.sign_in_body("company", &claims);
            self.client("none").send("POST /api/v1/sign-in", &body, &[]).await.json()["key"].as_str().map(str::to_owned)
        } else {
            Some(self.onboard(name, &groups).await)
        };
        self.history.push(format!("{name} signs in with {groups:?} {chosen}: {}", secret.is_some()));
        let Some(secret) = secret else { return false };
        self.people.get_mut(name).unwrap().current_groups = groups;
        self.credentials.push(Credential { secret, holder: name.to_owned(), is_personal: true, is_sign_in: true });
        true
    }
}

pub(super) fn team_models(team: &str) -> &'static [&'static str] {
    match team {
        "red" => &["shared", "red-only"],
        "blue" => &["shared", "blue-only"],
        _ => &["shared"],
    }
}

pub(super) fn is_admin(groups: &Groups) -> bool {
    groups.contains("platform") || groups.contains("owners")
}
