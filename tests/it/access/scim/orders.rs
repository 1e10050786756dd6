//! A seeded property test. Invitations, sign-ins, SCIM calls, renames and moves in any order end with the same access, and
//! a deactivated person has no working credential.

use super::{Directory, TOKEN, person};
use crate::access::company::{Caller, Company, employee};
use crate::access::sequences::seeds;
use crate::rig::wait_until;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use store::identity::KeyHash;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    CreateTeam(&'static str),
    RenameTeam(&'static str),
    /// Moves a team below eng.
    MoveTeam(&'static str),
    CreateGroup(&'static str),
    RenameGroup(&'static str),
    /// The lead of search invites a person, and creates a key for them.
    Invite(&'static str),
    /// An admin moves a person to ads.
    MoveUser(&'static str),
    SignIn(&'static str),
    Provision(&'static str),
    Join(&'static str, &'static str),
    Leave(&'static str, &'static str),
    Deactivate(&'static str),
}

use Step::*;

/// The teams. The groups have the same names, and `leads` gives the lead role.
const TEAMS: [&str; 3] = ["eng", "search", "ads"];

type Names = &'static [&'static str];

/// Each person's groups, the groups that the person leaves again, and the resulting teams and role.
const PEOPLE: [(&str, Names, Names, Names, &str); 7] = [
    ("ann", &["eng", "search", "leads"], &[], &["search"], "team_lead"),
    ("o'neil", &["eng", "search"], &["ads", "leads"], &["search"], "gateway_user"),
    ("cy", &["search", "ads", "leads"], &[], &["search", "ads"], "gateway_user"),
    ("di", &[], &["eng", "ads"], &[], "gateway_user"),
    ("ed", &["eng"], &["search"], &["ads"], "gateway_user"),
    ("flo", &["eng"], &["ads"], &["eng"], "gateway_user"),
    ("leaver", &["search"], &[], &[], ""),
];

/// Returns all steps, each with the steps that must precede it.
fn steps() -> Vec<(Step, Vec<Step>)> {
    let mut steps = vec![(CreateGroup("leads"), vec![]), (RenameGroup("leads"), vec![CreateGroup("leads")])];
    for team in TEAMS {
        // The oldest team is the default, and a group needs its team's name until both exist.
        steps.push((CreateTeam(team), if team == "ads" { vec![CreateTeam("search")] } else { vec![] }));
        steps.push((CreateGroup(team), vec![]));
        steps.push((RenameTeam(team), vec![CreateTeam(team)]));
        steps.push((RenameGroup(team), vec![CreateTeam(team), CreateGroup(team)]));
    }
    steps.extend(["search", "ads"].map(|team| (MoveTeam(team), vec![CreateTeam(team), CreateTeam("eng")])));
    for (name, groups, left, ..) in PEOPLE {
        steps.extend([SignIn(name), SignIn(name), Provision(name)].map(|step| (step, vec![])));
        let join = |group: &&'static str| (Join(name, group), vec![Provision(name), CreateGroup(group)]);
        steps.extend(groups.iter().chain(left).map(join));
        steps.extend(left.iter().map(|group| (Leave(name, group), vec![Join(name, group)])));
    }
    steps.extend(["ann", "o'neil", "cy", "leaver"].map(|name| (Invite(name), vec![CreateTeam("search")])));
    steps.push((MoveUser("ed"), vec![Provision("ed"), CreateTeam("ads")]));
    steps.push((Deactivate("leaver"), vec![Provision("leaver")]));
    steps
}

struct Run<'a> {
    company: &'a Company,
    directory: Directory,
    seed: u64,
    done: Vec<Step>,
    team_ids: BTreeMap<&'static str, String>,
    /// The paths of the SCIM users and groups.
    paths: BTreeMap<&'static str, String>,
    lead: Option<Caller>,
    leaver_credentials: Vec<Caller>,
}

impl Run<'_> {
    /// Returns a name that belongs to this seed, so that the seeds can share a gateway.
    fn name(&self, name: &str) -> String {
        format!("{name}.{}", self.seed)
    }

    fn user_path(&self, name: &str) -> String {
        format!("~/users/{}@example.com", self.name(name))
    }

    async fn apply(&mut self, step: Step) {
        let root = &self.company.root;
        let change_team = async |team: &str, body: Value| {
            root.send_ok(&format!("PATCH ~/teams/{}", self.team_ids[team]), body).await;
        };
        match step {
            CreateTeam(team) => {
                let created = root.send_ok("POST ~/teams", json!({ "name": self.name(team), "member_keys": 9 })).await;
                self.team_ids.insert(team, created["id"].as_str().unwrap().to_owned());
            }
            RenameTeam(team) => change_team(team, json!({ "name": self.name(&format!("team-{team}")) })).await,
            MoveTeam(team) => change_team(team, json!({ "parent": self.team_ids["eng"] })).await,
            CreateGroup(group) => {
                let body = json!({ "displayName": self.name(group), "externalId": group });
                self.paths.insert(group, self.directory.create("/Groups", body).await);
            }
            RenameGroup(group) => self.directory.rename(&self.paths[group], &self.name(&format!("New {group}"))).await,
            Invite(name) => self.invite(name).await,
            MoveUser(name) => {
                root.send_ok(&format!("PATCH {}", self.user_path(name)), json!({ "team": self.team_ids["ads"] })).await;
            }
            SignIn(name) => self.sign_in(name).await,
            Provision(name) => {
                self.paths.insert(name, self.directory.create("/Users", person(&self.name(name))).await);
            }
            Join(name, group) => self.directory.set_member(&self.paths[group], &self.paths[name], true).await,
            Leave(name, group) => self.directory.set_member(&self.paths[group], &self.paths[name], false).await,
            Deactivate(name) => self.directory.set_active(&self.paths[name], false).await,
        }
        self.done.push(step);
    }

    /// An invitation is rejected if the person already has an account.
    async fn invite(&mut self, name: &str) {
        if self.lead.is_none() {
            let root = &self.company.root;
            let lea = self.name("lea");
            root.send_ok("POST ~/users", json!({ "name": lea, "role": "team_lead", "team": self.team_ids["search"] }))
                .await;
            self.lead = Some(root.key("POST ~/keys", json!({ "name": lea, "user": lea, "scopes": ["admin"] })).await);
        }
        let lead = self.lead.as_ref().unwrap();
        let address = format!("{}@example.com", self.name(name));
        let reply = lead.send("POST ~/invitations", &json!({ "users": [address] }), &[]).await;
        let exists = self.done.iter().any(|step| matches!(step, SignIn(it) | Provision(it) if *it == name));
        assert!(exists || reply.status < 300, "{}: {}", self.history(), reply.json());
        if !exists && name == "leaver" {
            let key = lead.key("POST ~/keys", json!({ "name": self.name("from-lead"), "user": address })).await;
            assert_eq!(key.chat("small", &[]).await, 200);
            self.leaver_credentials.push(key);
        }
    }

    async fn sign_in(&mut self, name: &'static str) {
        let claims = employee(&self.name(name), &[]);
        if self.done.contains(&Deactivate(name)) {
            assert_eq!(self.company.try_sign_in(&claims).await.status, 403, "{}", self.history());
            return;
        }
        let session = self.company.sign_in_with(&claims).await;
        if name == "leaver" {
            let program = session.with_tokens(&session.device_login().await);
            self.leaver_credentials.extend([self.company.token(&claims), program, session]);
        }
    }

    async fn check(&self) {
        let root = &self.company.root;
        let users = root.get(&format!("~/users?find={}", self.name(""))).await["users"].take();
        let accounts = users.as_array().unwrap().iter();
        let is_of_seed =
            |user: &&Value| user["name"].as_str().unwrap().split('@').next().unwrap().ends_with(&self.name(""));
        assert_eq!(accounts.filter(is_of_seed).count(), PEOPLE.len() + 1, "{}: {users}", self.history());
        for (name, _, _, teams, role) in PEOPLE.into_iter().filter(|person| person.0 != "leaver") {
            let session = self.company.sign_in(&self.name(name), &[]).await;
            let me = session.get("/me").await;
            let teams: Vec<String> = teams.iter().map(|team| self.name(&format!("team-{team}"))).collect();
            let listed = me["teams"].as_array().cloned().unwrap_or_default();
            assert_eq!(json!([listed, me["role"]]), json!([teams, role]), "{name}, {}", self.history());
            assert_eq!(session.chat("small", &[]).await, if teams.is_empty() { 403 } else { 200 }, "{name}");
            for team in TEAMS.map(|team| self.name(&format!("team-{team}"))) {
                let status = session.chat("small", &[("x-tokligence-team", &team)]).await;
                assert_eq!(status == 200, teams.contains(&team), "{name} bills {team}, {}", self.history());
            }
        }
        for credential in &self.leaver_credentials {
            wait_until(async || credential.status("GET /me").await == 401).await;
            assert_eq!(credential.chat("small", &[]).await, 401, "{}", self.history());
        }
    }

    fn history(&self) -> String {
        format!("FIRST_SEED={} ACCESS_SEEDS=1: {:?}", self.seed, self.done)
    }
}

#[tokio::test]
async fn the_same_final_directory_gives_the_same_access_in_any_order() {
    let settings = format!("domains = ['example.com']\nscim_token = '{TOKEN}'\nroles = {{ leads = 'team_lead' }}");
    let company = Company::start_with(&settings, |app| app).await;
    for seed in seeds(4) {
        let mut run = Run {
            company: &company,
            directory: Directory::new(&company),
            seed,
            done: Vec::new(),
            team_ids: BTreeMap::new(),
            paths: BTreeMap::new(),
            lead: None,
            leaver_credentials: Vec::new(),
        };
        let mut pending = steps();
        while !pending.is_empty() {
            let is_ready = |at: &usize| pending[*at].1.iter().all(|earlier| run.done.contains(earlier));
            // Every other seed invites as early as possible, because an invitation has no effect on an existing account.
            let rank = |at: &usize| {
                let is_early = seed % 2 == 0 && matches!(pending[*at].0, Invite(_) | CreateTeam("search"));
                (!is_early, KeyHash::from_secret(&format!("{seed} {} {at}", pending.len())).0)
            };
            let next = (0..pending.len()).filter(is_ready).min_by_key(rank).unwrap();
            run.apply(pending.remove(next).0).await;
        }
        run.check().await;
    }
}
