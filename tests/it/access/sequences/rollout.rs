//! The invitations and budget requests of the model, on a gateway with SSO and on one without.

use super::world::{Credential, TEAMS, World, is_admin};
use serde_json::{Value, json};

const DOLLAR: u64 = 1_000_000_000;

impl World {
    /// Someone invites a new or an existing user, and then uses the link instead of passing it on.
    pub(super) async fn invite(&mut self) -> String {
        let Credential { secret, holder, .. } = self.acting_credential();
        let new = format!("{}@example.com", self.new_name("guest"));
        let existing = self.some_user(&holder);
        let mut body = json!({ "users": [self.pick(&[new.clone(), new, existing])] });
        match self.random_below(4) {
            0 => body["team"] = self.some_team().into(),
            1 => body["role"] = self.pick(&["team_lead", "auditor", "gateway_admin", "root_admin"]).into(),
            _ => {}
        }
        let reply = self.client(&secret).send("POST ~/invitations", &body, &[]).await;
        self.history.push(format!("{holder} with {}: invites {body}: {}", &secret[..12], reply.status));
        let list = reply.json();
        let Some((_, token)) = list["invitations"][0]["url"].as_str().and_then(|url| url.rsplit_once('/')) else {
            return holder;
        };
        self.accepted += 1;
        let accept = format!("POST /api/v1/invitations/{token}");
        let session = self.client("none").send(&accept, &Value::Null, &[]).await.json();
        let Some(secret) = session["key"].as_str() else { return holder };
        if self.uses_sso || self.client("none").status(&accept).await < 300 {
            self.fail("a link bypassed SSO or worked twice");
        }
        self.users.push(session["user"].as_str().unwrap().to_owned());
        self.credentials.push(Credential {
            secret: secret.to_owned(),
            holder: holder.clone(),
            is_personal: false,
            is_sign_in: false,
        });
        holder
    }

    /// Someone requests more budget, and someone else or the same person tries to approve it twice.
    pub(super) async fn request_budget(&mut self) -> String {
        let requester = self.acting_credential();
        let approver = self.acting_credential();
        let scope = [format!("user:{}", requester.holder), format!("team:{}", self.some_team())];
        let scope = self.pick(&scope);
        self.people.get_mut(&requester.holder).unwrap().has_own_limits |= scope.starts_with("user:");
        let budget = json!({ "budget_total_usd": 1_000_000 });
        // A lead can raise only a budget that no admin has set.
        let route = format!("PUT ~/quotas/{scope}");
        if self.client(&approver.secret).send(&route, &budget, &[]).await.status != 200 {
            self.nodes[0].send(&route, &budget, &[]).await;
        }
        let body = json!({ "scope": scope, "amount_nano_usd": DOLLAR, "reason": "more" });
        let request = self.client(&requester.secret).send("POST /api/v1/me/budget-requests", &body, &[]).await.json();
        let (Some(id), true) = (request["id"].as_str(), self.is_database_up) else { return approver.holder };
        let limit =
            async |world: &Self| world.nodes[0].get(&format!("~/quotas/{scope}")).await["quotas"][0]["limit"].as_u64();
        let before = limit(self).await.unwrap();
        let approve = format!("POST ~/budget-requests/{id}/approve");
        let status = self.client(&approver.secret).status(&approve).await;
        self.client(&approver.secret).status(&approve).await;
        self.history.push(format!("{} approves {body} of {}: {status}", approver.holder, request["requester"]));
        if limit(self).await != Some(before + if status == 200 { DOLLAR } else { 0 }) {
            self.fail("the budget did not change by exactly the approved amount");
        }
        if status == 200 {
            self.accepted += 1;
            self.check_approver(&approver, &request, &scope).await;
        }
        self.nodes[0].status(&format!("POST ~/budget-requests/{id}/decline")).await;
        approver.holder
    }

    async fn check_approver(&self, approver: &Credential, request: &Value, scope: &str) {
        let groups = &self.people[&approver.holder].all_time_groups;
        let in_team = |user: &str| {
            TEAMS.iter().any(|team| groups.contains(team) && self.people[user].all_time_groups.contains(team))
        };
        let leads_requester = groups.contains("leads") && scope.strip_prefix("user:").is_some_and(in_team);
        let own = self.nodes[0].with_secret(&approver.secret).get("/me").await;
        if own["user"] == request["requester"] || !(is_admin(groups) || leads_requester) {
            self.fail(&format!("{} approved {request}", approver.holder));
        }
    }

    /// Gives an employee the role and the first team of `groups`, and a session, on a gateway without SSO.
    pub(super) async fn onboard(&mut self, name: &str, groups: &super::world::Groups) -> String {
        let roles = [
            ("owners", "root_admin"),
            ("platform", "gateway_admin"),
            ("leads", "team_lead"),
            ("audit", "auditor"),
            ("controlling", "finance"),
        ];
        let role = roles.into_iter().find(|(group, _)| groups.contains(group)).map_or("gateway_user", |(_, role)| role);
        let team = TEAMS.into_iter().find(|team| groups.contains(team)).map(|team| self.name(team));
        let root = &self.nodes[0];
        let mut user = json!({ "name": name, "role": role, "team": team });
        if root.send("POST ~/users", &user, &[]).await.status == 409 {
            user["suspended"] = false.into();
            root.send_ok(&format!("PATCH ~/users/{name}"), user).await;
        }
        root.onboard(name, json!({})).await.0.key().to_owned()
    }
}
