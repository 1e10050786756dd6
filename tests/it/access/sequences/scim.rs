//! The SCIM part of the model: a directory that deletes an employee, and provisions the employee again with new groups.

use super::world::World;
use crate::access::scim::{Directory, TOKEN, members, person};
use crate::rig::wait_until;
use serde_json::{Value, json};

/// The settings of a second table for the same issuer. It reads no team or role claim, so its SCIM groups assign both,
/// and the directory competes with the sign-ins for the same users.
pub(super) const DIRECTORY: &str =
    "scim_token = 'scim-token-0123456789abcdef0123456789'\nroles = { leads = 'team_lead', owners = 'root_admin' }";

impl World {
    /// Provisions an employee again, and returns the employee's name. The group `owners` must give no rights.
    pub(super) async fn directory_change(&mut self) -> String {
        let name = self.pick(&["lea", "bea", "tom", "max"]);
        let name = self.name(name);
        let groups = self.pick(&[&["red"][..], &["blue"], &["red", "blue"], &["red", "leads"], &["blue", "leads"]]);
        let directory = Directory(self.client(TOKEN));
        if !self.is_database_up {
            return name;
        }
        // The directory cannot provision a user whom a lead has deleted.
        let status = directory.0.send("POST /scim/v2/Users", &person(&name), &[]).await.status;
        self.history.push(format!("the directory provisions {name} with {groups:?}: {status}"));
        let Some(old) = directory.find("/Users", &format!("externalId eq id-{name}")).await.pop() else { return name };
        let was_suspended = self.is_suspended(&name).await;
        directory.expect(204, &format!("DELETE {old}"), Value::Null).await;
        self.wait_until_signed_out(&name).await;
        let user = directory.create("/Users", person(&name)).await;
        self.accepted += 1;
        assert_eq!(self.is_suspended(&name).await, was_suspended, "{}", self.history.join("\n"));
        for group in groups.iter().chain(&["owners"]) {
            self.join_group(&directory, group, &user).await;
        }
        let person = self.people.get_mut(&name).unwrap();
        person.current_groups = groups.iter().copied().collect();
        person.all_time_groups.extend(groups);
        name
    }

    async fn is_suspended(&self, name: &str) -> bool {
        self.nodes[0].get(&format!("~/users/{name}")).await["suspended_at"].is_string()
    }

    async fn wait_until_signed_out(&self, name: &str) {
        for session in self.credentials.iter().filter(|credential| credential.is_sign_in && credential.holder == name) {
            for node in &self.nodes {
                wait_until(async || node.with_secret(&session.secret).status("GET /v1/models").await == 401).await;
            }
        }
    }

    /// Adds a user to a group of this seed. Its name maps to a team, or its `externalId` to a role.
    async fn join_group(&self, directory: &Directory, group: &str, user: &str) {
        let name = self.name(group);
        let path = match directory.find("/Groups", &format!("displayName eq {name}")).await.pop() {
            Some(path) => path,
            None => directory.create("/Groups", json!({ "displayName": name, "externalId": group })).await,
        };
        directory.patch(&path, json!([{ "op": "add", "path": "members", "value": members(&[user]) }])).await;
    }
}
