//! SQL storage for users and teams.

use super::admin_settings::{self, Update};
use super::rows::{self, LIMIT_COLUMNS, PARENT_COLUMNS, TEAM_NAME_COLUMN};
use super::{
    IdempotentRequest, ListPage, PAGE_SIZE, Store, check_version, commit, idempotency, name_filter, new_id, outbox,
    page_cursor, parents, profiles, team_filter,
};
use super::{group_links, placement};
use crate::audit::{self, Actor, Target};
use crate::db::DbTransaction;
use crate::db::sql::{Query, Row, dynamic_sql, insert_sql, sql, sql_with_list};
use crate::error::StoreError;
use crate::format;
use crate::role::Role;
use base::clock::{cluster_wall_us, wall_us};
use ledger::model::{Scope, ScopeKind, TeamId, UserId};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::LazyLock;
use tenants::change::Change;
use tenants::fields::non_empty;
use tenants::limits::{Limits, LimitsChange};
use tenants::owner::{MemberKeys, Owner, OwnerPatch, OwnerRef, OwnerSettings};

static USERS: LazyLock<String> = LazyLock::new(|| {
    let from = "FROM users AS u LEFT JOIN tenant_limits ON scope_kind = 'user' AND scope_id = u.id";
    format!("SELECT u.*, {}, {}, {TEAM_NAME_COLUMN} {from}", *LIMIT_COLUMNS, rows::profile_columns("u.profile"))
});
static TEAMS: LazyLock<String> = LazyLock::new(|| {
    let from = "FROM teams AS t LEFT JOIN tenant_limits ON scope_kind = 'team' AND scope_id = t.id";
    format!("SELECT t.*, {}, {}, {PARENT_COLUMNS} {from}", *LIMIT_COLUMNS, rows::profile_columns("t.profile"))
});

impl Store {
    /// Returns the names of these keys, users and teams. Scopes without a name are omitted.
    pub(in crate::identity) async fn names(&self, scopes: &[Scope]) -> Result<BTreeMap<Scope, String>, StoreError> {
        let mut names = BTreeMap::new();
        for (kind, text) in [
            (ScopeKind::Key, "SELECT id, name FROM api_keys WHERE id IN ({})"),
            (ScopeKind::User, "SELECT id, name FROM users WHERE id IN ({})"),
            (ScopeKind::Team, "SELECT id, name FROM teams WHERE id IN ({})"),
        ] {
            let ids: Vec<_> = scopes.iter().filter(|scope| scope.kind == kind).map(|scope| scope.id).collect();
            for ids in ids.chunks(PAGE_SIZE as usize) {
                for row in self.fetch_all(sql_with_list(text, ids.iter().copied())).await? {
                    names.insert(Scope { kind, id: row.bytes("id")? }, row.text("name")?);
                }
            }
        }
        for scope in scopes.iter().filter(|scope| scope.is_per_model()) {
            if let Some(owner) = self.model_quota_owner(*scope).await? {
                names.insert(*scope, format!("{} for {}", owner.name, owner.models.join(", ")));
            }
        }
        Ok(names)
    }

    pub(in crate::identity) async fn create_owner(
        &self,
        new: OwnerSettings,
        idempotency: Option<&IdempotentRequest>,
        actor: &Actor,
    ) -> Result<Owner, StoreError> {
        let new = new.validate()?;
        let mut tx = self.begin().await?;
        let id = new_id()?;
        insert(&mut tx, id, &new, actor).await?;
        idempotency::record_result(&mut tx, idempotency, &hex::encode(id)).await?;
        commit(tx).await?;
        self.owner(new.kind, &OwnerRef::Id(id)).await
    }

    /// Creates users in one transaction, which is committed only if `should_commit` is set and no user is rejected.
    /// Each user in `new` is paired with its position in the input. Returns the position and the error of each rejected
    /// user.
    pub(in crate::identity) async fn create_users(
        &self,
        new: Vec<(usize, OwnerSettings)>,
        should_commit: bool,
        actor: &Actor,
    ) -> Result<Vec<(usize, StoreError)>, StoreError> {
        let mut tx = self.begin().await?;
        let mut rejected = Vec::new();
        for (at, new) in new {
            // Check for conflicts before inserting, because PostgreSQL aborts the transaction when it rejects a row.
            // The check also sees earlier users of this batch, so it finds duplicate names.
            let result = match new.validate() {
                Ok(new) => match conflicting_field(&mut tx, None, &new).await? {
                    None => insert(&mut tx, new_id()?, &new, actor).await,
                    Some(field) => Err(StoreError::duplicate(field, new.kind, &new.name)),
                },
                Err(error) => Err(error.into()),
            };
            match result {
                Ok(()) => {}
                Err(error @ (StoreError::Invalid { .. } | StoreError::Conflict { .. })) => rejected.push((at, error)),
                Err(error) => return Err(error),
            }
        }
        if should_commit && rejected.is_empty() {
            commit(tx).await?;
        }
        Ok(rejected)
    }

    /// Returns the ID and name of each team to which a user can bill requests, starting with the user's current team.
    pub(in crate::identity) async fn user_teams(&self, user: UserId) -> Result<Vec<(TeamId, String)>, StoreError> {
        let query = sql(
            "SELECT t.id, t.name FROM teams AS t JOIN users AS u ON u.id = $1 WHERE t.disabled_at IS NULL AND (t.id = u.team_id \
                         OR t.id IN (SELECT team_id FROM more_teams WHERE user_id = $1)) ORDER BY CASE WHEN t.id = u.team_id THEN 0 ELSE 1 END, t.name",
        );
        self.fetch_all(query.bind(user)).await?.iter().map(|row| Ok((row.id("id")?, row.text("name")?))).collect()
    }

    pub(in crate::identity) async fn owner(&self, kind: ScopeKind, which: &OwnerRef) -> Result<Owner, StoreError> {
        rows::read_owner(kind, &single_row(self.fetch_all(owner_query(kind, which)).await?, kind)?)
    }

    pub(super) async fn find_owner(&self, scope: Scope) -> Result<Option<Owner>, StoreError> {
        let rows = self.fetch_all(owner_query(scope.kind, &OwnerRef::Id(scope.id))).await?;
        rows.first().map(|row| rows::read_owner(scope.kind, row)).transpose()
    }

    /// Returns the users or teams with these IDs, in any order. `ids` must not be empty.
    pub(in crate::identity) async fn owners_by_id(
        &self,
        kind: ScopeKind,
        ids: &[[u8; 16]],
    ) -> Result<Vec<Owner>, StoreError> {
        static QUERIES: LazyLock<[String; 2]> =
            LazyLock::new(|| [&*USERS, &*TEAMS].map(|select| format!("{select} WHERE id IN ({{}})")));
        let query = sql_with_list(&QUERIES[usize::from(kind == ScopeKind::Team)], ids.iter().copied());
        self.fetch_all(query).await?.iter().map(|row| rows::read_owner(kind, row)).collect()
    }

    pub(in crate::identity) async fn owners(&self, kind: ScopeKind, page: &ListPage) -> Result<Vec<Owner>, StoreError> {
        let made = match kind {
            ScopeKind::Team => "SELECT created_at FROM teams WHERE id = $1",
            _ => "SELECT created_at FROM users WHERE id = $1",
        };
        let (made, id) = page_cursor(self, made, page.after).await?;
        let (name_condition, mut values) = name_filter(&page.name_contains);
        let team_condition = team_filter(if kind == ScopeKind::Team { "id" } else { "team_id" }, page, &mut values);
        let query = dynamic_sql(format!(
            "{} WHERE (created_at, id) > ($1, $2) AND disabled_at IS NULL {name_condition}{team_condition}ORDER BY created_at, id LIMIT $3",
            select_sql(kind)
        ));
        let rows = self.fetch_all(query.bind(made).bind(id).bind(u64::from(PAGE_SIZE)).bind_all(values)).await?;
        rows.iter().map(|row| rows::read_owner(kind, row)).collect()
    }

    pub(in crate::identity) async fn update_owner(
        &self,
        kind: ScopeKind,
        which: &OwnerRef,
        requested: &OwnerPatch,
        actor: &Actor,
    ) -> Result<Owner, StoreError> {
        let mut tx = self.begin().await?;
        let id = update(&mut tx, kind, which, requested, actor).await?;
        commit(tx).await?;
        self.owner(kind, &OwnerRef::Id(id)).await
    }

    /// Permanently removes a user or a team, and revokes its keys. A team's members keep their own keys.
    pub(in crate::identity) async fn remove_owner(
        &self,
        scope: Scope,
        name: &str,
        actor: &Actor,
    ) -> Result<(), StoreError> {
        let query = match scope.kind {
            ScopeKind::Team => {
                "UPDATE teams SET disabled_at = $2, version = version + 1 WHERE id = $1 AND disabled_at IS NULL"
            }
            _ => {
                "UPDATE users SET disabled_at = $2, email = NULL, version = version + 1 WHERE id = $1 AND disabled_at IS NULL"
            }
        };
        let mut tx = self.begin().await?;
        if tx.run(sql(query).bind(scope.id).bind(wall_us())).await? > 0 {
            if let Some(team) = scope.team() {
                parents::detach(&mut tx, team).await?;
                group_links::team_moved(&mut tx, team, actor).await?;
            }
            // The key that represents an issuer's tokens is not revoked, because the next token can name another team.
            let revoke = sql("UPDATE api_keys SET revoked_at = $2 WHERE (user_id = $1 OR team_id = $1) \
                              AND revoked_at IS NULL AND coalesce(origin, '') NOT LIKE 'issuer:%'");
            tx.run(revoke.bind(scope.id).bind(cluster_wall_us())).await?;
            crate::mcp_cleanup::remove_user_tokens(&mut tx, UserId(scope.id)).await?;
            for table in [
                "invitations",
                "device_sign_ins",
                "oauth_grants",
                "scim_resources",
                "directory_members",
                "directory_users",
            ] {
                tx.run(dynamic_sql(format!("DELETE FROM {table} WHERE user_id = $1")).bind(scope.id)).await?;
            }
            tx.run(sql("DELETE FROM budget_requests WHERE requester_id = $1 OR scope_id = $1").bind(scope.id)).await?;
            record_audit(&mut tx, actor, "remove", scope, name, &json!({})).await?;
        }
        commit(tx).await
    }
}

pub(super) async fn insert(
    tx: &mut DbTransaction,
    id: [u8; 16],
    new: &OwnerSettings,
    actor: &Actor,
) -> Result<(), StoreError> {
    let scope = Scope { kind: new.kind, id };
    check_team_exists(tx, new.team).await?;
    profiles::check_exists(tx, "member_profile", &new.members.profile).await?;
    if new.parent.is_some() {
        parents::set_parent(tx, TeamId(id), new.parent, 0).await?;
    }
    release_name(tx, new.kind, &new.name).await?;
    let profile = non_empty(&new.profile);
    let limits = profiles::apply_profile(tx, [None, profile], &LimitsChange::default(), new.limits).await?;
    let insert = sql(match new.kind {
        ScopeKind::Team => {
            "INSERT INTO teams (id, name, version, created_at, updated_at, profile, suspended_at, tag, member_profile, member_models, \
             member_priority, member_keys, regions, allowed_ips) VALUES ($1, $2, 1, $3, $3, $4, $5, $6, $7, $8, $9, $10, $11, $12)"
        }
        _ => {
            "INSERT INTO users (id, name, version, created_at, updated_at, profile, suspended_at, tag, email, role, team_id, \
             admin_settings, creator_role, email_set_by) VALUES ($1, $2, 1, $3, $3, $4, $5, $6, $7, $8, $9, $10, $11, $11)"
        }
    });
    let insert = insert.bind(scope.id).bind(new.name.as_str()).bind(wall_us()).bind(profile).bind(new.suspended_at);
    let insert = insert.bind(non_empty(&new.tag));
    let mut insert = bind_owner_fields(insert, new);
    if new.kind == ScopeKind::User {
        let settings = admin_settings::initial(&new.restrictions(), actor);
        insert = insert.bind(settings.encode().as_str()).bind(actor.stored_role().as_str());
    }
    tx.run(insert).await.map_err(|error| StoreError::for_write(error, new.kind, &new.name))?;
    if new.kind == ScopeKind::Team {
        super::team_names::record(tx, id, None, &new.name).await?;
        group_links::team_named(tx, &new.name, actor).await?;
    }
    set_limits(tx, scope, &limits, 1).await?;
    record_audit(tx, actor, "create", scope, &new.name, &json!(new)).await
}

/// Updates a user or a team and returns its ID.
pub(super) async fn update(
    tx: &mut DbTransaction,
    kind: ScopeKind,
    which: &OwnerRef,
    requested: &OwnerPatch,
    actor: &Actor,
) -> Result<[u8; 16], StoreError> {
    let old = rows::read_owner(kind, &single_row(tx.fetch_all(owner_query(kind, which)).await?, kind)?)?;
    check_version(requested.version, old.version)?;
    let mut new = requested.apply_to(old.settings.clone(), wall_us());
    let profile = non_empty(&new.profile).map(str::to_owned);
    new.limits =
        profiles::apply_profile(tx, [non_empty(&old.profile), profile.as_deref()], &requested.limits, old.limits)
            .await?;
    // An address that an earlier release accepted must not block other changes.
    let stored_email = new.email.take_if(|email| Some(&*email) == old.email.as_ref());
    let mut new = new.validate()?;
    new.email = new.email.or(stored_email);
    // A temporary quota increase must expire even if the user's team has been deleted.
    if !requested.limits.beyond_profile {
        check_team_exists(tx, new.team).await?;
    }
    profiles::check_exists(tx, "member_profile", &new.members.profile).await?;
    release_name(tx, kind, &new.name).await?;
    let update = sql(match kind {
        ScopeKind::Team => {
            "UPDATE teams SET name = $3, updated_at = $4, profile = $5, suspended_at = $6, tag = $7, member_profile = $8, \
             member_models = $9, member_priority = $10, member_keys = $11, regions = $12, allowed_ips = $13, version = version + 1 \
             WHERE id = $1 AND version = $2 AND disabled_at IS NULL"
        }
        _ => {
            "UPDATE users SET name = $3, updated_at = $4, profile = $5, suspended_at = $6, tag = $7, email = $8, role = $9, team_id = $10, \
             version = version + 1 WHERE id = $1 AND version = $2 AND disabled_at IS NULL"
        }
    });
    let update = update.bind(old.scope.id).bind(old.version).bind(new.name.as_str()).bind(wall_us());
    let update = update.bind(profile.as_deref()).bind(new.suspended_at).bind(non_empty(&new.tag));
    let updated = tx.run(bind_owner_fields(update, &new)).await;
    check_updated(updated.map_err(|error| StoreError::for_write(error, kind, &new.name))?, old.version)?;
    if kind == ScopeKind::User {
        record_admin_settings(tx, &old, &new, requested, actor).await?;
    } else {
        super::team_names::record(tx, old.scope.id, Some(&old.name), &new.name).await?;
    }
    if new.parent != old.parent {
        parents::set_parent(tx, TeamId(old.scope.id), new.parent, wall_us()).await?;
    }
    super::moves::move_keys(tx, &old, new.team, actor).await?;
    set_limits(tx, old.scope, &new.limits, old.version + 1).await?;
    if !requested.keeps_teams {
        update_memberships(tx, &old, &new, actor).await?;
    }
    if !requested.limits.beyond_profile {
        let change = Change { old: old.settings, new };
        record_audit(tx, actor, "update", old.scope, &change.new.name, &change.audit_detail()).await?;
    }
    Ok(old.scope.id)
}

/// Updates the teams and roles that directories assign, after the change of a user or team from `old` to `new`.
async fn update_memberships(
    tx: &mut DbTransaction,
    old: &Owner,
    new: &OwnerSettings,
    actor: &Actor,
) -> Result<(), StoreError> {
    if new.team != old.team {
        tx.run(sql("DELETE FROM more_teams WHERE user_id = $1").bind(old.scope.id)).await?;
    }
    if new.team != old.team || new.role != old.role {
        placement::user_changed(tx, UserId(old.scope.id), [old.team, new.team], actor).await?;
    }
    if new.kind == ScopeKind::Team && new.name != old.name {
        group_links::team_named(tx, &new.name, actor).await?;
    }
    if new.parent != old.parent {
        group_links::team_moved(tx, TeamId(old.scope.id), actor).await?;
    }
    Ok(())
}

/// Records who set the user's restrictions and email address in this update. If an admin changed the user's role or
/// team, also stores the time of the change, so that SSO tokens issued earlier cannot undo it.
async fn record_admin_settings(
    tx: &mut DbTransaction,
    old: &Owner,
    new: &OwnerSettings,
    requested: &OwnerPatch,
    actor: &Actor,
) -> Result<(), StoreError> {
    let restrictions = Update {
        settings: &old.admin_settings,
        old: old.restrictions(),
        new: new.restrictions(),
        user_role: Some(old.role),
    };
    let settings = restrictions.apply(tx, actor, |name| requested.sets(name)).await?;
    let sets_email = new.email != old.email || requested.email.is_some() && actor.is_admin();
    let email_set_by = if sets_email { Some(actor.stored_role()) } else { old.email_set_by };
    let changes_rights = actor.is_admin() && (new.role != old.role || new.team != old.team);
    let update = sql(
        "UPDATE users SET admin_settings = $2, email_set_by = $3, claims_after = coalesce($4, claims_after) WHERE id = $1",
    );
    let update = update.bind(old.scope.id).bind(settings.encode().as_str()).bind(email_set_by.map(Role::as_str));
    tx.run(update.bind(changes_rights.then(|| cluster_wall_us() / 1_000_000 + 1))).await?;
    Ok(())
}

/// Returns the limits of a user or a team.
pub(super) async fn load_limits(tx: &mut DbTransaction, kind: ScopeKind, id: [u8; 16]) -> Result<Limits, StoreError> {
    Ok(load(tx, kind, id).await?.limits)
}

pub(super) async fn load(tx: &mut DbTransaction, kind: ScopeKind, id: [u8; 16]) -> Result<Owner, StoreError> {
    rows::read_owner(kind, &single_row(tx.fetch_all(owner_query(kind, &OwnerRef::Id(id))).await?, kind)?)
}

/// Binds the user-only or team-only columns of `new`, depending on its kind, as the next parameters of `query`. The
/// caller must already have bound the columns that users and teams share.
fn bind_owner_fields(query: Query, new: &OwnerSettings) -> Query {
    match new.kind {
        ScopeKind::Team => {
            let MemberKeys { profile, models, priority, max_keys: most } = &new.members;
            let list = |names: &Vec<String>| (!names.is_empty()).then(|| Value::from(names.clone()).to_string());
            let models = list(models);
            let regions = list(&new.regions);
            query
                .bind(non_empty(profile))
                .bind(models.as_deref())
                .bind(priority.map(|priority| u64::from(priority.0)))
                .bind(Some(*most).filter(|most| *most > 0))
                .bind(regions.as_deref())
                .bind(new.allowed_ips.encode().as_deref())
        }
        _ => query.bind(new.email.as_deref()).bind(new.role.as_str()).bind(new.team),
    }
}

/// Checks whether the name or email address in `new` is already used by a user or team other than `id`. Returns the
/// conflicting field (`"name"` or `"email"`), or `None` if there is no conflict.
pub(super) async fn conflicting_field(
    tx: &mut DbTransaction,
    id: Option<[u8; 16]>,
    new: &OwnerSettings,
) -> Result<Option<&'static str>, StoreError> {
    let is_other = |row: Row| row.bytes::<16>("id").map(|other| Some(other) != id);
    let name_query = sql(match new.kind {
        ScopeKind::Team => "SELECT id FROM teams WHERE name = $1 AND disabled_at IS NULL",
        _ => "SELECT id FROM users WHERE name = $1 AND disabled_at IS NULL",
    });
    if tx.fetch_optional(name_query.bind(new.name.as_str())).await?.map_or(Ok(false), is_other)? {
        return Ok(Some("name"));
    }
    let Some(email) = new.email.as_deref() else { return Ok(None) };
    let email_query = tx.fetch_optional(sql("SELECT id FROM users WHERE email = $1").bind(email)).await?;
    Ok(email_query.map_or(Ok(false), is_other)?.then_some("email"))
}

/// Makes `name` available again if it belongs to a removed user or team. The removed user or team is renamed, and
/// appears as `NAME (removed ID)` in reports from then on.
async fn release_name(tx: &mut DbTransaction, kind: ScopeKind, name: &str) -> Result<(), StoreError> {
    let (find, rename) = match kind {
        ScopeKind::Team => (
            "SELECT id FROM teams WHERE name = $1 AND disabled_at IS NOT NULL",
            "UPDATE teams SET name = $2 WHERE id = $1",
        ),
        _ => (
            "SELECT id FROM users WHERE name = $1 AND disabled_at IS NOT NULL",
            "UPDATE users SET name = $2 WHERE id = $1",
        ),
    };
    let Some(row) = tx.fetch_optional(sql(find).bind(name)).await? else { return Ok(()) };
    let id: [u8; 16] = row.bytes("id")?;
    let replacement = format!("{name} (removed {})", &hex::encode(id)[..8]);
    tx.run(sql(rename).bind(id).bind(replacement.as_str())).await?;
    Ok(())
}

pub(super) fn select_sql(kind: ScopeKind) -> &'static str {
    if kind == ScopeKind::Team { &TEAMS } else { &USERS }
}

fn owner_query(kind: ScopeKind, which: &OwnerRef) -> Query {
    let select = select_sql(kind);
    match which {
        OwnerRef::Id(id) => dynamic_sql(format!("{select} WHERE id = $1")).bind(*id),
        OwnerRef::Email(email) if kind == ScopeKind::User => {
            // An email address takes precedence over a name, because a team lead can give a user any name.
            let order = "ORDER BY CASE WHEN email = $1 THEN 0 ELSE 1 END";
            dynamic_sql(format!("{select} WHERE email = $1 OR name = $1 {order} LIMIT 1")).bind(email.as_str())
        }
        OwnerRef::Name(name) | OwnerRef::Email(name) => {
            dynamic_sql(format!("{select} WHERE name = $1")).bind(name.as_str())
        }
    }
}

fn single_row(mut rows: Vec<Row>, kind: ScopeKind) -> Result<Row, StoreError> {
    if rows.is_empty() { Err(StoreError::NotFound(format::kind(kind))) } else { Ok(rows.remove(0)) }
}

/// Returns a `Stale` error if an update affected no `rows`, which means that a concurrent update changed the version
/// first.
fn check_updated(rows: u64, version: u64) -> Result<(), StoreError> {
    if rows == 0 { Err(StoreError::Stale { now: version + 1 }) } else { Ok(()) }
}

async fn check_team_exists(tx: &mut DbTransaction, team: Option<TeamId>) -> Result<(), StoreError> {
    let Some(team) = team else { return Ok(()) };
    let query = sql("SELECT id FROM teams WHERE id = $1 AND disabled_at IS NULL").bind(team);
    tx.fetch_optional(query)
        .await?
        .ok_or_else(|| {
            StoreError::invalid("team", "The specified team does not exist. Create it with `gateway team create NAME`.")
        })
        .map(drop)
}

async fn set_limits(tx: &mut DbTransaction, scope: Scope, limits: &Limits, version: u64) -> Result<(), StoreError> {
    let kind = format::kind(scope.kind);
    let delete = sql("DELETE FROM tenant_limits WHERE scope_kind = $1 AND scope_id = $2");
    tx.run(delete.bind(kind).bind(scope.id)).await?;
    let insert = insert_sql("tenant_limits", &["scope_kind, scope_id", &LIMIT_COLUMNS].join(", "));
    tx.run(insert.bind(kind).bind(scope.id).bind_all(rows::limit_values(limits))).await?;
    outbox::enqueue_limits_change(tx, scope, version).await
}

async fn record_audit(
    tx: &mut DbTransaction,
    actor: &Actor,
    action: &str,
    scope: Scope,
    name: &str,
    detail: &Value,
) -> Result<(), StoreError> {
    let kind = format::kind(scope.kind);
    let target = Target { kind, id: &hex::encode(scope.id), name };
    audit::record_event(tx, actor, &format!("{kind}.{action}"), target, detail).await
}
