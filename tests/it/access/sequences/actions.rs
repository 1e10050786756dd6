//! The random actions: everything that users without the root role can try.

use super::world::{Credential, Groups, MODELS, TEAMS, World, is_admin};
use crate::access::issuer::{merged, now_s};
use serde_json::{Value, json};

/// The groups of the employees who join during a run, in turn.
const JOINERS: [&[&str]; 3] = [&["owners"], &["blue"], &["platform"]];

/// The number of newest credentials that are always kept.
const RECENT: usize = 12;

impl World {
    /// Takes one random action on the team tree and one other random action, and checks all properties.
    pub(in crate::access) async fn step(&mut self) {
        self.act_on_tree().await;
        let before = self.snapshot().await;
        let actor = match self.random_below(26) {
            0 | 1 => self.join().await,
            2 => self.change_groups().await,
            3 if self.uses_sso => self.impersonate().await,
            4 if self.uses_sso => self.present_old_token(),
            3..=6 => self.invite().await,
            7..=9 => self.request_budget().await,
            10 if self.uses_sso => self.directory_change().await,
            _ => self.call().await,
        };
        self.check_isolation(&actor, before).await;
        self.check_credentials().await;
        self.check_own_routes().await;
        self.drop_old_credentials();
    }

    /// Keeps the run short. The checks continue to cover each person's latest sign-in and the newest other credentials.
    fn drop_old_credentials(&mut self) {
        let all = std::mem::take(&mut self.credentials);
        for (at, credential) in all.iter().enumerate() {
            let is_replaced = all[at + 1..].iter().any(|later| later.is_sign_in && later.holder == credential.holder);
            let is_old = at + RECENT < all.len() && (!credential.is_sign_in || is_replaced);
            if !is_old {
                self.credentials.push(credential.clone());
            }
        }
    }

    fn next_joiner(&self) -> String {
        self.name(&format!("joiner{}", self.joined))
    }

    async fn join(&mut self) -> String {
        let name = self.next_joiner();
        let groups = JOINERS[self.joined % JOINERS.len()];
        self.joined += 1;
        self.sign_in(&name, groups.iter().copied().collect(), &json!({})).await;
        name
    }

    /// The identity provider moves, promotes or demotes an employee, who then signs in.
    async fn change_groups(&mut self) -> String {
        let name = self.pick(&["lea", "bea", "tom", "max"]);
        let name = self.name(name);
        let groups = self.pick(&[&["red"][..], &["blue"], &["red", "blue"], &["red", "leads"], &["blue", "leads"]]);
        self.sign_in(&name, groups.iter().copied().collect(), &json!({})).await;
        name
    }

    /// A new subject in red signs in with another user's name and address.
    async fn impersonate(&mut self) -> String {
        let name = self.name(&format!("impostor{}", self.history.len()));
        let victim = self.some_employee(7);
        let verified = self.pick(&[json!(true), json!(false), json!("False"), Value::Null]);
        let chosen = json!({ "name": victim, "email": format!("{victim}@example.com"), "email_verified": verified });
        self.sign_in(&name, Groups::from(["red"]), &chosen).await;
        name
    }

    /// An employee keeps a token from an hour ago, which has every group that the employee ever had. The checks then present it.
    fn present_old_token(&mut self) -> String {
        let holder = self.some_employee(4);
        let claims =
            merged(self.claims(&holder, &self.people[&holder].all_time_groups), &json!({ "iat": now_s() - 3_000 }));
        self.history.push(format!("{holder} presents an old token with {}", claims["groups"]));
        let secret = self.issuer.token(&claims);
        self.credentials.push(Credential { secret, holder: holder.clone(), is_personal: true, is_sign_in: false });
        holder
    }

    /// Returns a credential to act with: often the newest, so that actions build on each other, and often a lead's.
    pub(super) fn acting_credential(&mut self) -> Credential {
        let is_root = |credential: &&Credential| self.people[&credential.holder].all_time_groups.contains("owners");
        let mut usable: Vec<Credential> = self.credentials.iter().filter(|one| !is_root(one)).cloned().collect();
        match self.random_below(4) {
            0 => usable.drain(..usable.len() - 1).for_each(drop),
            1 | 2 if usable.iter().any(|one| self.is_leads_sign_in(one)) => {
                usable.retain(|one| self.is_leads_sign_in(one))
            }
            _ => {}
        }
        self.pick(&usable)
    }

    fn is_leads_sign_in(&self, credential: &Credential) -> bool {
        credential.is_sign_in && self.people[&credential.holder].current_groups.contains("leads")
    }

    async fn call(&mut self) -> String {
        let credential = self.acting_credential();
        let holder = credential.holder.clone();
        let groups = self.people[&holder].current_groups.clone();
        let has_role = credential.is_sign_in && groups.iter().any(|group| !TEAMS.contains(group));
        let (route, body) = match has_role != (self.random_below(5) == 0) {
            true => self.admin_request(&holder),
            false => self.member_request(),
        };
        let team = self.pick(&TEAMS[..2]);
        let team_name = self.name(team);
        let is_move = route.starts_with("PATCH ~/users") && body["team"].is_string() && is_admin(&groups);
        let moved = self.people.iter_mut().find(|(name, _)| is_move && route.ends_with(name.as_str()));
        if let Some((_, person)) = moved {
            // An admin's move is a legitimate grant.
            let team = TEAMS.into_iter().find(|team| body["team"].as_str().unwrap().starts_with(team)).unwrap();
            person.current_groups.insert(team);
            person.all_time_groups.insert(team);
        }
        let headers =
            if route.contains("/chat/") { vec![("x-tokligence-team", team_name.as_str())] } else { Vec::new() };
        let reply = self.client(&credential.secret).send(&route, &body, &headers).await;
        self.history.push(format!("{holder} with {}: {route} {body}: {}", &credential.secret[..12], reply.status));
        self.check_response(&holder, &reply);
        if let Some(person) = route.strip_prefix("PATCH ~/users/").and_then(|name| self.people.get_mut(name)) {
            person.has_own_limits |= body["profile"].is_string() && !(400..500).contains(&reply.status);
        }
        if reply.status < 300 {
            self.accepted += 1;
            self.check_email_change(&holder, &route, &body);
            self.record(&credential, &route, &reply.json());
        }
        holder
    }

    /// Updates the reference model with the user, key and secret that a successful request returned.
    fn record(&mut self, used: &Credential, route: &str, response: &Value) {
        let name = response["name"].as_str().unwrap_or_default().to_owned();
        if route == "POST ~/users" {
            self.users.push(name.clone());
        }
        let Some(secret) = response["key"].as_str().filter(|key| key.starts_with("tok_")) else { return };
        let holder = used.holder.clone();
        if !self.keys.contains(&name) {
            self.keys.push(name.clone());
            let user = response["user"].as_str().filter(|_| is_admin(&self.people[&holder].current_groups));
            self.grants.extend(user.map(|user| (name.clone(), user.to_owned())));
        }
        let is_granted = used.is_sign_in && route.contains("/me/") && self.grants.get(&name) == Some(&holder);
        if !is_granted {
            let is_personal = used.is_personal && route == "POST /api/v1/me/keys";
            self.credentials.push(Credential { secret: secret.to_owned(), holder, is_personal, is_sign_in: false });
        }
    }

    fn some_key(&mut self) -> String {
        // The first keys are the teams' production keys.
        let count = self.pick(&[2, 4, self.keys.len()]);
        let at = self.random_below(count);
        self.keys[at].clone()
    }

    /// Returns one of the first employees. The first four are the leads and members.
    fn some_employee(&mut self, count: usize) -> String {
        let at = self.random_below(count);
        self.users[at].clone()
    }

    pub(super) fn some_user(&mut self, actor: &str) -> String {
        let any = self.pick(&self.users.clone());
        self.pick(&[actor.to_owned(), self.name("tom"), any, self.users.last().unwrap().clone()])
    }

    pub(super) fn some_team(&mut self) -> String {
        let team = self.pick(&TEAMS[..2]);
        self.name(team)
    }

    pub(super) fn new_name(&self, kind: &str) -> String {
        self.name(&format!("{kind}{}", self.history.len()))
    }

    fn member_request(&mut self) -> (String, Value) {
        let key = self.some_key();
        let model = self.pick(&MODELS);
        match self.random_below(10) {
            0 | 1 => (
                "POST /api/v1/me/keys".into(),
                json!({ "name": self.new_name("own"), "models": self.pick(&[vec![], vec![model]]) }),
            ),
            2..=4 => (format!("POST /api/v1/me/keys/{key}/rotate"), json!({})),
            5 => (format!("DELETE /api/v1/me/keys/{}", self.pick(&self.keys.clone())), Value::Null),
            6 => ("POST /api/v1/me/team".into(), json!({ "team": self.some_team() })),
            7 => (self.pick(&["GET /api/v1/me/keys".to_owned(), format!("GET /key/info?key={key}")]), Value::Null),
            _ => ("POST /v1/chat/completions".into(), crate::rig::sized_body(model, "x", 30)),
        }
    }

    fn admin_request(&mut self, actor: &str) -> (String, Value) {
        let is_admin = is_admin(&self.people[actor].current_groups);
        let key = self.some_key();
        let user = self.some_user(actor);
        let email = format!("{}@example.com", self.next_joiner());
        let scopes = self.pick(&[&[][..], &[], &["own", "models"], &["own", "models"], &["admin", "models"]]);
        let role = self.pick(&["gateway_user", "gateway_user", "gateway_user", "auditor", "team_lead", "root_admin"]);
        let new_user = json!({ "name": self.new_name("user"), "email": email, "role": role });
        match self.random_below(16) {
            0..=4 => {
                let more = [
                    json!({}),
                    json!({}),
                    json!({ "user": self.name("max") }),
                    json!({ "profile": self.name("vip") }),
                    json!({ "team": self.some_team() }),
                    json!({ "models": [self.pick(&MODELS)] }),
                ];
                let body = json!({ "name": self.new_name("key"), "user": user, "scopes": scopes });
                ("POST ~/keys".into(), merged(body, &self.pick(&more)))
            }
            5 | 6 => (format!("POST ~/keys/{key}/rotate"), json!({})),
            // An admin's change of another user's key is a grant, which the model does not follow.
            7 | 8 if !is_admin => {
                let changes = [
                    json!({ "user": user }),
                    json!({ "team": null }),
                    json!({ "team": self.some_team() }),
                    json!({ "scopes": scopes }),
                    json!({ "profile": self.name("vip") }),
                    json!({ "models": [self.pick(&MODELS)] }),
                    json!({ "suspended": self.random_below(2) == 0 }),
                ];
                (format!("PATCH ~/keys/{key}"), self.pick(&changes))
            }
            7..=9 => ("POST ~/users".into(), new_user),
            10 | 11 if !is_admin => (format!("PATCH ~/users/{user}"), json!({ "email": email })),
            10 => ("PUT ~/users".into(), json!({ "users": [new_user] })),
            11 => ("PUT ~/people".into(), json!({ "users": [new_user] })),
            12 if is_admin => (format!("PATCH ~/users/{}", self.some_employee(4)), json!({ "team": self.some_team() })),
            12 => {
                let changes = [
                    json!({ "team": self.some_team() }),
                    json!({ "role": role }),
                    json!({ "profile": self.name("vip") }),
                    json!({ "suspended": user != actor }),
                ];
                (format!("PATCH ~/users/{user}"), self.pick(&changes))
            }
            13 if user != actor && !is_admin => (format!("DELETE ~/users/{user}"), Value::Null),
            13 => (format!("DELETE ~/keys/{}", self.pick(&self.keys.clone())), Value::Null),
            _ => {
                let reads = [
                    format!("GET ~/users/{user}/keys"),
                    format!("GET /key/info?key={key}"),
                    format!("GET ~/keys/{key}"),
                    "GET ~/keys".into(),
                ];
                (self.pick(&reads), Value::Null)
            }
        }
    }
}
