//! Derives a user's teams and role from the groups that SSO or SCIM has reported. The order of the groups has no effect.
//!
//! `more_teams` lists the resulting teams, so a primary team that is missing there was assigned by an admin or a lead.

use super::{outbox, rows};
use crate::audit::{self, Actor, Target};
use crate::db::DbTransaction;
use crate::db::sql::{Query, sql, sql_with_list};
use crate::error::StoreError;
use crate::role::Role;
use base::clock::wall_us;
use ledger::model::{TeamId, UserId};
use serde_json::json;
use std::collections::BTreeSet;

/// A directory's report about a user. A part that is `None` keeps its stored value.
#[derive(Default)]
pub(super) struct Report {
    /// The IDs of the user's rows in `directory_groups`.
    pub(super) groups: Option<BTreeSet<[u8; 16]>>,
    pub(super) role: Option<Role>,
    /// The teams that the user's lead roles specify, as in `team_lead:search`.
    pub(super) lead_teams: BTreeSet<String>,
    /// Whether the directory has changed nothing, so that an admin's later change of the role remains.
    pub(super) is_repeated: bool,
}

/// A user's primary team and role.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Placement {
    pub(super) team: Option<TeamId>,
    pub(super) role: Role,
}

/// A row of `directory_users`. The migration describes the columns.
#[derive(Clone, Default, PartialEq, Eq)]
struct Record {
    role: Option<Role>,
    lead_teams: String,
    is_lead: bool,
    led_team: Option<TeamId>,
    assigned_team: Option<TeamId>,
    default_team: Option<TeamId>,
}

/// Stores `report`, and updates the user to match. Returns the result, or `None` if the user was deleted.
pub(super) async fn place(
    tx: &mut DbTransaction,
    user: UserId,
    report: &Report,
    actor: &Actor,
) -> Result<Option<Placement>, StoreError> {
    let lock =
        sql("UPDATE users SET name = name WHERE id = $1 AND disabled_at IS NULL RETURNING name, email, role, team_id");
    let Some(row) = tx.fetch_optional(lock.bind(user)).await? else { return Ok(None) };
    let role = rows::optional_role(&row, "role")?.unwrap_or(Role::GatewayUser);
    let old = Placement { team: row.optional_id("team_id")?, role };
    let old_teams: BTreeSet<TeamId> =
        ids(tx, sql("SELECT team_id AS id FROM more_teams WHERE user_id = $1").bind(user)).await?;
    let assigned = old.team.filter(|team| !old_teams.contains(team));
    let stored = load(tx, user).await?;
    let mut record = stored.clone().unwrap_or_else(|| Record { default_team: assigned, ..Record::default() });
    if assigned.is_some() || old.team.is_none() {
        record.assigned_team = assigned;
    }
    match &report.groups {
        Some(groups) => set_groups(tx, user, groups).await?,
        None if stored.is_none() => adopt_teams(tx, user, &old_teams).await?,
        None => {}
    }
    let role = record.apply_role(report, old, stored.is_none());
    let (new, teams) = derive(tx, user, &mut record, Placement { role, ..old }).await?;
    if stored.as_ref() != Some(&record) {
        save(tx, user, &record).await?;
    }
    if (new, &teams) == (old, &old_teams) {
        return Ok(Some(new));
    }
    tx.run(sql("DELETE FROM more_teams WHERE user_id = $1").bind(user)).await?;
    for team in teams {
        tx.run(sql("INSERT INTO more_teams (user_id, team_id) VALUES ($1, $2)").bind(user).bind(team)).await?;
    }
    if old.team.is_some() && new.team.is_none() {
        // An admin's key that followed the user's team would have no limits now. Like a member's key, it needs a team.
        let restrict = "UPDATE api_keys SET creator_role = 'gateway_user' WHERE user_id = $1 AND team_id IS NULL \
            AND team_fixed IS NULL AND revoked_at IS NULL AND coalesce(creator_role, '') <> 'team_lead' \
            AND coalesce(origin, '') NOT LIKE 'sign-in%'";
        tx.run(sql(restrict).bind(user)).await?;
    }
    outbox::increment_version(tx, user.scope()).await?;
    if new != old {
        let update = sql("UPDATE users SET role = $2, team_id = $3, updated_at = $4 WHERE id = $1").bind(user);
        tx.run(update.bind(new.role.as_str()).bind(new.team).bind(wall_us())).await?;
        let email = row.optional_text("email")?;
        let fields =
            |it: Placement| json!({ "email": email, "role": it.role.as_str(), "team": it.team.map(hex::encode) });
        let target = Target { kind: "user", id: &hex::encode(user), name: &row.text("name")? };
        audit::record_event(tx, actor, "user.update", target, &audit::with_before(fields(new), &fields(old))).await?;
    }
    Ok(Some(new))
}

/// Updates the users whose `id` the query returns, from their stored groups.
pub(super) async fn place_all(tx: &mut DbTransaction, users: Query, actor: &Actor) -> Result<(), StoreError> {
    for user in ids(tx, users).await? {
        place(tx, user, &Report::default(), actor).await?;
    }
    Ok(())
}

/// Records that an admin or a lead has changed a user's role, or has moved the user from `old` to `new`.
pub(super) async fn user_changed(
    tx: &mut DbTransaction,
    user: UserId,
    [old, new]: [Option<TeamId>; 2],
    actor: &Actor,
) -> Result<(), StoreError> {
    let release = sql("UPDATE directory_users SET is_lead = 0, led_team = NULL WHERE user_id = $1");
    if tx.run(release.bind(user)).await? == 0 || old == new {
        return Ok(());
    }
    // The groups of a token are older than the move. SCIM groups are always current.
    let outdated = "DELETE FROM directory_members WHERE user_id = $1 \
                    AND NOT EXISTS (SELECT 1 FROM scim_resources WHERE id = coalesce(group_id, NULL))";
    for text in [outdated, "UPDATE directory_users SET default_team = NULL WHERE user_id = $1"] {
        tx.run(sql(text).bind(user)).await?;
    }
    if place(tx, user, &Report::default(), actor).await?.is_some_and(|placed| placed.team != new) {
        let problem = "The SCIM directory assigns this user to a team that the change would leave. Change the user's \
                       groups in the directory.";
        return Err(StoreError::Conflict { field: "team", problem: problem.to_owned() });
    }
    Ok(())
}

impl Record {
    /// Records the role in `report`, and returns the user's role before a lead's team is determined.
    fn apply_role(&mut self, report: &Report, current: Placement, is_new: bool) -> Role {
        let Some(role) = report.role else { return current.role };
        let lead_teams = report.lead_teams.iter().map(String::as_str).collect::<Vec<_>>().join("\n");
        let is_same = (role, &lead_teams) == (self.role.unwrap_or(Role::GatewayUser), &self.lead_teams);
        self.role = Some(role);
        self.lead_teams = lead_teams;
        if report.is_repeated && if is_new { role != current.role } else { is_same } {
            return current.role;
        }
        self.is_lead = role == Role::TeamLead;
        let led_team = current.team.filter(|_| current.role == Role::TeamLead).or(self.led_team);
        self.led_team = led_team.filter(|_| self.is_lead);
        // A user who is not a lead yet must not count as the lead of their current team.
        if self.is_lead { Role::GatewayUser } else { role }
    }
}

/// Returns the user's new placement and all of the user's teams, and updates `record` to match.
async fn derive(
    tx: &mut DbTransaction,
    user: UserId,
    record: &mut Record,
    current: Placement,
) -> Result<(Placement, BTreeSet<TeamId>), StoreError> {
    let query = sql("SELECT team_id AS id FROM directory_groups WHERE team_id IS NOT NULL \
                     AND id IN (SELECT group_id FROM directory_members WHERE user_id = $1)");
    let granted: BTreeSet<TeamId> = ids(tx, query.bind(user)).await?;
    // The directory takes over a team that it grants too, so that leaving the group removes the team.
    record.assigned_team = record.assigned_team.filter(|team| !granted.contains(team));
    let teams = Teams::load(tx, granted.iter().copied().chain(record.assigned_team).collect()).await?;
    let mut defaults: Vec<TeamId> = teams.lowest.iter().copied().filter(|team| granted.contains(team)).collect();
    if defaults.is_empty() {
        defaults.clone_from(&teams.lowest);
    }
    let is_mapped_lead = record.is_lead && matches!(current.role, Role::GatewayUser | Role::TeamLead);
    let led = match is_mapped_lead {
        true => mapped_lead_team(tx, record, &teams.all, &defaults).await?,
        false => current.team.filter(|team| current.role == Role::TeamLead && teams.all.contains(team)),
    };
    record.led_team = led.filter(|_| is_mapped_lead).or(record.led_team);
    let chosen = current.team.filter(|team| Some(*team) != record.default_team && teams.lowest.contains(team));
    let mut team = led.or(chosen).or(defaults.first().copied());
    record.default_team = team.filter(|_| team != chosen && (is_mapped_lead || led.is_none()));
    if team.is_none() && Teams::load(tx, current.team.into_iter().collect()).await?.all.is_empty() {
        // The members of a deleted team are rejected until they join another team, even if they have a profile.
        team = current.team;
    }
    let role = match current.role {
        _ if led.is_some() => Role::TeamLead,
        // A user whom an admin appointed to lead one team does not become the lead of their next team.
        Role::TeamLead if is_mapped_lead || team != current.team => Role::GatewayUser,
        role => role,
    };
    Ok((Placement { team, role }, teams.lowest.into_iter().chain(led).collect()))
}

/// Returns the team that a directory's lead role refers to, or `None` if that is ambiguous.
async fn mapped_lead_team(
    tx: &mut DbTransaction,
    record: &Record,
    all: &[TeamId],
    defaults: &[TeamId],
) -> Result<Option<TeamId>, StoreError> {
    let mut named = BTreeSet::new();
    for name in record.lead_teams.lines() {
        named.extend(super::team_names::find_live(tx, name).await?.filter(|team| all.contains(team)));
    }
    if !record.lead_teams.is_empty() {
        return Ok(named.first().copied().filter(|_| named.len() == 1));
    }
    let [team] = *defaults else { return Ok(None) };
    // A lead who leaves a subteam's group and stays in the department's group has not been promoted.
    let above = sql("SELECT level FROM team_ancestors WHERE team_id = $1 AND ancestor_id = $2 LIMIT 1");
    Ok(tx.fetch_optional(above.bind(record.led_team).bind(team)).await?.is_none().then_some(team))
}

/// A set of existing teams. The oldest is first, because neither a rename nor the order of groups changes that.
#[derive(Default)]
pub(super) struct Teams {
    all: Vec<TeamId>,
    /// The teams that have no subteam in the set. An ancestor would let a member avoid the subteam's rules.
    pub(super) lowest: Vec<TeamId>,
}

impl Teams {
    pub(super) async fn load(tx: &mut DbTransaction, ids: Vec<TeamId>) -> Result<Self, StoreError> {
        let mut teams = Self::default();
        if ids.is_empty() {
            return Ok(teams);
        }
        let query = "SELECT t.id, a.ancestor_id FROM teams AS t LEFT JOIN team_ancestors AS a \
                     ON a.team_id = t.id AND a.ended_at IS NULL \
                     WHERE t.id IN ({}) AND t.disabled_at IS NULL ORDER BY t.created_at, t.id";
        let mut ancestors = BTreeSet::<TeamId>::new();
        for row in tx.fetch_all(sql_with_list(query, ids)).await? {
            teams.all.push(row.id("id")?);
            ancestors.extend(row.optional_id::<TeamId>("ancestor_id")?);
        }
        teams.all.dedup();
        teams.lowest = teams.all.iter().copied().filter(|team| !ancestors.contains(team)).collect();
        Ok(teams)
    }
}

/// Returns the column `id` of the query's rows.
pub(super) async fn ids<I: From<[u8; 16]> + Ord>(
    tx: &mut DbTransaction,
    query: Query,
) -> Result<BTreeSet<I>, StoreError> {
    tx.fetch_all(query).await?.iter().map(|row| Ok(row.id("id")?)).collect()
}

async fn set_groups(tx: &mut DbTransaction, user: UserId, new: &BTreeSet<[u8; 16]>) -> Result<(), StoreError> {
    let old = ids(tx, sql("SELECT group_id AS id FROM directory_members WHERE user_id = $1").bind(user)).await?;
    for group in old.symmetric_difference(new) {
        let change = sql(match new.contains(group) {
            true => "INSERT INTO directory_members (user_id, group_id) VALUES ($1, $2)",
            false => "DELETE FROM directory_members WHERE user_id = $1 AND group_id = $2",
        });
        tx.run(change.bind(user).bind(*group)).await?;
    }
    Ok(())
}

/// 0.3.0 stored the teams of a sign-in without their groups. Each team stands for a group until the next sign-in.
async fn adopt_teams(tx: &mut DbTransaction, user: UserId, teams: &BTreeSet<TeamId>) -> Result<(), StoreError> {
    for team in teams {
        let insert = sql("INSERT INTO directory_groups (id, issuer, name, team_id, needs_team) \
                          VALUES ($1, '', '', $1, 0) ON CONFLICT DO NOTHING");
        tx.run(insert.bind(*team)).await?;
    }
    set_groups(tx, user, &teams.iter().map(|team| team.0).collect()).await
}

async fn load(tx: &mut DbTransaction, user: UserId) -> Result<Option<Record>, StoreError> {
    let query = sql("SELECT * FROM directory_users WHERE user_id = $1").bind(user);
    let Some(row) = tx.fetch_optional(query).await? else { return Ok(None) };
    Ok(Some(Record {
        role: rows::optional_role(&row, "role")?,
        lead_teams: row.text("lead_teams")?,
        is_lead: row.unsigned("is_lead")? == 1,
        led_team: row.optional_id("led_team")?,
        assigned_team: row.optional_id("assigned_team")?,
        default_team: row.optional_id("default_team")?,
    }))
}

async fn save(tx: &mut DbTransaction, user: UserId, record: &Record) -> Result<(), StoreError> {
    let upsert = sql("INSERT INTO directory_users (user_id, role, lead_teams, is_lead, led_team, assigned_team, \
         default_team) VALUES ($1, $2, $3, $4, $5, $6, $7) ON CONFLICT (user_id) DO UPDATE \
         SET role = $2, lead_teams = $3, is_lead = $4, led_team = $5, assigned_team = $6, default_team = $7");
    let upsert = upsert.bind(user).bind(record.role.map(Role::as_str)).bind(record.lead_teams.as_str());
    let upsert = upsert.bind(u64::from(record.is_lead)).bind(record.led_team);
    tx.run(upsert.bind(record.assigned_team).bind(record.default_team)).await?;
    Ok(())
}
