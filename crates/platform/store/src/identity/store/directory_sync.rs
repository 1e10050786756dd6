//! Applies the issuers' mappings to the stored groups when a node starts, converts the data of 0.3.0, and lists the
//! groups and users that need an admin's attention.

use super::placement::{Report, place};
use super::{Store, commit, group_links, owners, rows, scim};
use crate::audit::Actor;
use crate::db::Lane;
use crate::db::sql::{Row, dynamic_sql, sql};
use crate::error::StoreError;
use crate::format::parse_id;
use crate::identity::federated::team_for_group;
use crate::identity::{Identity, ScimDirectory};
use ledger::model::{ScopeKind, UserId};
use serde_json::Value;
use std::collections::BTreeMap;
use tenants::resolve::has_access;

/// The number of users or groups in one transaction, which blocks SQLite's other writers.
const BATCH: usize = 50;

/// The longest time between two audit events of one transaction.
const TRANSACTION_US_MAX: u64 = 10_000_000;

/// The names of the groups and users that the directory's rules leave without access or without a role.
#[derive(Clone, Debug)]
pub struct DirectoryGaps {
    /// The groups that match neither a team nor a role.
    pub unmatched_groups: Vec<String>,
    /// The users who have no role because it is unclear which team they lead.
    pub ambiguous_leads: Vec<String>,
    /// The people who have no team, profile or budget.
    pub users_without_access: Vec<String>,
}

impl Identity {
    /// Updates all users from their stored groups. `claim_mappings` has the `teams` setting of each issuer whose tokens
    /// specify teams.
    pub async fn sync_directories(
        &self,
        directories: &[&ScimDirectory],
        claim_mappings: &[(&str, &BTreeMap<String, String>)],
    ) -> Result<(), StoreError> {
        let store = self.store();
        self.write(async {
            store.convert_audit_log().await?;
            for directory in directories {
                let query = sql("SELECT id, kind FROM scim_resources WHERE issuer = $1 ORDER BY kind, user_id");
                for rows in store.fetch_all(query.bind(directory.issuer.as_str())).await?.chunks(BATCH) {
                    let mut tx = store.begin().await?;
                    for row in rows {
                        scim::sync(&mut tx, directory, row.bytes("id")?, row.text("kind")? == "Group").await?;
                    }
                    commit(tx).await?;
                }
            }
            store.sync_claimed_groups(claim_mappings).await
        })
        .await
    }

    /// Returns the groups and users that an admin should review.
    pub async fn directory_gaps(&self) -> Result<DirectoryGaps, StoreError> {
        let names = |rows: Vec<Row>| rows.iter().map(|row| row.text("name")).collect::<Result<Vec<_>, _>>();
        // Tokens list many groups that are unrelated to the gateway.
        let groups = sql("SELECT name FROM directory_groups AS g WHERE needs_team = 1 \
             AND NOT EXISTS (SELECT 1 FROM teams WHERE id = coalesce(g.team_id, NULL) AND disabled_at IS NULL) \
             AND (EXISTS (SELECT 1 FROM scim_resources WHERE id = coalesce(g.id, NULL)) OR id IN (SELECT group_id FROM directory_members \
             WHERE user_id IN (SELECT id FROM users WHERE team_id IS NULL AND role = 'gateway_user'))) ORDER BY name");
        let leads = sql("SELECT name FROM users WHERE role = 'gateway_user' AND suspended_at IS NULL \
                         AND id IN (SELECT coalesce(user_id, NULL) FROM directory_users WHERE is_lead = 1) ORDER BY name");
        let without_team = dynamic_sql(format!(
            "{} WHERE u.team_id IS NULL AND u.profile IS NULL AND u.disabled_at IS NULL AND u.suspended_at IS NULL \
             AND u.role IN ('gateway_user', 'team_lead') AND (u.sign_in IS NOT NULL \
             OR EXISTS (SELECT 1 FROM scim_resources WHERE user_id = u.id) \
             OR EXISTS (SELECT 1 FROM api_keys WHERE user_id = u.id AND origin = 'sign-in:link')) ORDER BY u.name",
            owners::select_sql(ScopeKind::User)
        ));
        let mut users_without_access = Vec::new();
        for row in self.read(self.store().fetch_all(without_team)).await? {
            let user = rows::read_owner(ScopeKind::User, &row)?.settings;
            users_without_access.extend((!has_access(&user)).then_some(user.name));
        }
        Ok(DirectoryGaps {
            unmatched_groups: names(self.read(self.store().fetch_all(groups)).await?)?,
            ambiguous_leads: names(self.read(self.store().fetch_all(leads)).await?)?,
            users_without_access,
        })
    }
}

impl Store {
    async fn sync_claimed_groups(&self, mappings: &[(&str, &BTreeMap<String, String>)]) -> Result<(), StoreError> {
        for (issuer, mapping) in mappings {
            let query = sql("SELECT id, name FROM directory_groups AS g WHERE issuer = $1 \
                             AND NOT EXISTS (SELECT 1 FROM scim_resources WHERE id = coalesce(g.id, NULL)) ORDER BY name");
            for rows in self.fetch_all(query.bind(*issuer)).await?.chunks(BATCH) {
                let mut tx = self.begin().await?;
                for row in rows {
                    let name = row.text("name")?;
                    let team = team_for_group(mapping, &name);
                    group_links::link_claimed(&mut tx, issuer, row.bytes("id")?, &name, team).await?;
                }
                commit(tx).await?;
            }
        }
        let unconverted = sql("SELECT DISTINCT user_id FROM more_teams AS m \
                               WHERE NOT EXISTS (SELECT 1 FROM directory_users WHERE user_id = m.user_id) ORDER BY user_id");
        for rows in self.fetch_all(unconverted).await?.chunks(BATCH) {
            let mut tx = self.begin().await?;
            for row in rows {
                place(&mut tx, row.id("user_id")?, &Report::default(), &Actor::node()).await?;
            }
            commit(tx).await?;
        }
        Ok(())
    }

    /// Recovers two facts that 0.3.0 recorded only in the audit log: the accounts that it split, and the teams that
    /// users kept after they had left their last group.
    async fn convert_audit_log(&self) -> Result<(), StoreError> {
        let query = sql("SELECT at, action, actor, target_id, detail FROM audit_events \
             WHERE action IN ('user.create', 'user.update') AND (actor LIKE 'SCIM (%' OR actor LIKE 'sign-in (%') ORDER BY id");
        let mut last_teams = BTreeMap::new();
        let mut released = Vec::<(Row, UserId, Value)>::new();
        for row in self.database.with_lane(Lane::Reports).fetch_all(query).await? {
            let Some(user) = parse_id(&row.text("target_id")?).map(UserId) else { continue };
            let detail: Value = serde_json::from_str(&row.text("detail")?).unwrap_or_default();
            let is_new = row.text("action")? == "user.create";
            if is_new || detail["before"].get("team").is_some() {
                last_teams.insert(user, detail["team"].as_str().and_then(parse_id));
            }
            if !is_new && detail["email"].is_null() && detail["before"]["email"].is_string() {
                released.push((row, user, detail["before"]["email"].clone()));
                continue;
            }
            // The same transaction created the new account. An erasure has removed its address from the event.
            let actor = row.text("actor")?;
            let now = row.unsigned("at")?;
            released.retain(|(event, ..)| event.unsigned("at").is_ok_and(|at| at + TRANSACTION_US_MAX >= now));
            let is_origin = |(event, _, email): &(Row, UserId, Value)| {
                event.text("actor").is_ok_and(|it| it == actor) && detail.get("email").is_none_or(|it| it == email)
            };
            if let Some(at) = released.iter().rposition(|event| is_new && is_origin(event)) {
                let mut tx = self.begin().await?;
                scim::record_split(&mut tx, released.remove(at).1, user).await?;
                commit(tx).await?;
            }
        }
        let query = sql("SELECT id, team_id FROM users AS u WHERE team_id IS NOT NULL AND disabled_at IS NULL \
             AND role IN ('gateway_user', 'team_lead') AND NOT EXISTS (SELECT 1 FROM more_teams WHERE user_id = u.id) \
             AND NOT EXISTS (SELECT 1 FROM directory_users WHERE user_id = u.id)");
        for row in self.fetch_all(query).await? {
            let user = row.id("id")?;
            let team = row.bytes("team_id")?;
            if last_teams.get(&user) == Some(&Some(team)) {
                let mut tx = self.begin().await?;
                let grant = sql("INSERT INTO more_teams (user_id, team_id) VALUES ($1, $2) ON CONFLICT DO NOTHING");
                tx.run(grant.bind(user).bind(team)).await?;
                let report = Report { groups: Some([].into()), ..Report::default() };
                place(&mut tx, user, &report, &Actor::node()).await?;
                commit(tx).await?;
            }
        }
        Ok(())
    }
}
