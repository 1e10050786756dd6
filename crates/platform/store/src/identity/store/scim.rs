//! SQL storage for SCIM resources. Each change updates the affected gateway users in the same transaction.

mod accounts;
mod activity;
mod memberships;
mod user_row;

pub(super) use accounts::record_split;

use super::{Store, commit, new_id, team_names};
use crate::audit::{self, Actor, Target};
use crate::db::sql::{Query, Row, Value, dynamic_sql, sql};
use crate::db::{DbTransaction, Lane};
use crate::error::StoreError;
use crate::identity::scim::{ScimCondition, ScimDirectory, ScimEdit, ScimKind, ScimPage, ScimQuery, ScimResource};
use base::clock::wall_us;
use ledger::model::UserId;
use serde_json::json;
use std::collections::BTreeSet;

impl Store {
    pub(in crate::identity) async fn scim_resources(
        &self,
        issuer: &str,
        query: &ScimQuery,
    ) -> Result<ScimPage, StoreError> {
        let mut values: Vec<Value> = vec![issuer.into(), query.kind.as_str().into()];
        let mut from = "FROM scim_resources WHERE issuer = $1 AND kind = $2".to_owned();
        for condition in &query.conditions {
            let (text, value) = condition_sql(condition);
            values.push(value);
            from += &text.replace('?', &format!("${}", values.len()));
        }
        let count = dynamic_sql(format!("SELECT count(*) AS total {from}")).bind_all(values.clone());
        let total = self.database.fetch_optional(count).await?.map_or(Ok(0), |row| row.unsigned("total"))?;
        let range = format!("LIMIT ${} OFFSET ${}", values.len() + 1, values.len() + 2);
        let page = dynamic_sql(format!("SELECT * {from} ORDER BY created_at, id {range}")).bind_all(values);
        let mut resources = Vec::new();
        for row in self.fetch_all(page.bind(query.limit).bind(query.offset)).await? {
            let mut resource = read_resource(&row)?;
            if query.kind == ScimKind::Group && query.with_members {
                resource.members = read_members(&self.fetch_all(members_query(resource.id)).await?)?;
            }
            resources.push(resource);
        }
        Ok(ScimPage { resources, total })
    }

    pub(in crate::identity) async fn save_scim_resource(
        &self,
        directory: &ScimDirectory,
        kind: ScimKind,
        id: Option<[u8; 16]>,
        edit: ScimEdit<'_>,
    ) -> Result<ScimResource, StoreError> {
        let mut tx = match id {
            Some(id) if kind == ScimKind::User && self.is_deactivation(id, edit).await? => {
                self.begin_deactivation().await?
            }
            _ => self.begin_directory_change(directory).await?,
        };
        let old = match id {
            Some(id) => load(&mut tx, directory, kind, id).await?,
            None => ScimResource { id: new_id()?, created_at: wall_us(), ..ScimResource::default() },
        };
        let mut new = old.clone();
        edit(&mut new)?;
        check_name_is_free(&mut tx, directory, kind, &new).await?;
        if kind == ScimKind::User {
            new.user = Some(accounts::provision(&mut tx, directory, &old, &new).await?);
        }
        if new != old {
            new.updated_at = wall_us();
            write(&mut tx, directory, kind, &new).await?;
            memberships::update(&mut tx, directory, &old, &mut new).await?;
            record_audit(&mut tx, directory, if id.is_some() { "update" } else { "create" }, &new).await?;
        }
        commit(tx).await?;
        Ok(new)
    }

    pub(in crate::identity) async fn delete_scim_resource(
        &self,
        directory: &ScimDirectory,
        kind: ScimKind,
        id: [u8; 16],
    ) -> Result<ScimResource, StoreError> {
        if kind == ScimKind::User {
            // Access ends first, because the rest can wait for the directory's other changes.
            let mut tx = self.begin_deactivation().await?;
            if let Some(user) = load(&mut tx, directory, kind, id).await?.user {
                accounts::set_active(&mut tx, directory, user, false).await?;
            }
            commit(tx).await?;
        }
        let mut tx = self.begin_directory_change(directory).await?;
        let old = load(&mut tx, directory, kind, id).await?;
        if let Some(user) = old.user {
            // Another request can have reactivated the user in between.
            accounts::set_active(&mut tx, directory, user, false).await?;
        }
        tx.run(sql("DELETE FROM scim_members WHERE group_id = $1 OR member_id = $1").bind(id)).await?;
        for member in old.members.iter().chain(old.user.is_some().then_some(&id)) {
            memberships::apply_groups(&mut tx, directory, *member, false).await?;
        }
        tx.run(sql("DELETE FROM scim_resources WHERE id = $1").bind(id)).await?;
        let unlink = sql("DELETE FROM directory_groups WHERE id = $1 RETURNING name, team_id");
        if let Some(link) = tx.fetch_optional(unlink.bind(id)).await?
            && let Some(team) = link.optional_id("team_id")?
        {
            // The name that a rename added must not give the team to another group.
            let name = link.text("name")?;
            let alias = old.text("displayName").filter(|alias| *alias != name);
            team_names::replace_alias(&mut tx, team, alias, None).await?;
        }
        record_audit(&mut tx, directory, "remove", &old).await?;
        commit(tx).await?;
        Ok(old)
    }

    /// Suspends the earlier account of `user`, if 0.3.0 split one off.
    pub(in crate::identity) async fn suspend_split(&self, user: UserId, actor: &Actor) -> Result<(), StoreError> {
        let mut tx = self.begin().await?;
        accounts::set_split_active(&mut tx, actor, user, false).await?;
        commit(tx).await
    }

    /// Returns whether `edit` leaves the user `id` inactive, and keeps the attributes that identify the user. Such a
    /// change cannot conflict with the directory's changes to other resources.
    async fn is_deactivation(&self, id: [u8; 16], edit: ScimEdit<'_>) -> Result<bool, StoreError> {
        let query = sql("SELECT * FROM scim_resources WHERE id = $1").bind(id);
        let Some(row) = self.database.with_lane(Lane::Keys).fetch_optional(query).await? else { return Ok(false) };
        let old = read_resource(&row)?;
        let mut new = old.clone();
        Ok(edit(&mut new).is_ok()
            && new.attributes.get("active") == Some(&json!(false))
            && ["userName", "externalId"].into_iter().all(|name| new.text(name) == old.text(name)))
    }

    /// Starts a transaction that waits only for other changes to the same user.
    async fn begin_deactivation(&self) -> Result<DbTransaction, StoreError> {
        Ok(self.database.with_lane(Lane::Deactivation).begin().await?)
    }

    async fn begin_directory_change(&self, directory: &ScimDirectory) -> Result<DbTransaction, StoreError> {
        let mut tx = self.database.with_lane(Lane::Directory).begin().await?;
        activity::lock_directory(&mut tx, &directory.issuer).await?;
        Ok(tx)
    }
}

/// Applies the directory's current settings to the stored group or user `id`.
pub(super) async fn sync(
    tx: &mut DbTransaction,
    directory: &ScimDirectory,
    id: [u8; 16],
    is_group: bool,
) -> Result<(), StoreError> {
    match is_group {
        true => memberships::link_group(tx, directory, id).await.map(drop),
        false => memberships::apply_groups(tx, directory, id, true).await,
    }
}

/// Sets `active` to false in a user's SCIM resource. The directory's next change would otherwise reactivate the user.
pub(super) async fn mark_inactive(tx: &mut DbTransaction, user: [u8; 16]) -> Result<(), StoreError> {
    for row in tx.fetch_all(sql("SELECT * FROM scim_resources WHERE user_id = $1").bind(user)).await? {
        let mut resource = read_resource(&row)?;
        resource.attributes.insert("active".to_owned(), false.into());
        let update = sql("UPDATE scim_resources SET attributes = $2 WHERE id = $1").bind(resource.id);
        tx.run(update.bind(json!(resource.attributes).to_string().as_str())).await?;
    }
    Ok(())
}

/// Returns the SQL for a condition, in which `?` stands for the returned value.
fn condition_sql(condition: &ScimCondition) -> (&'static str, Value) {
    match condition {
        ScimCondition::Id(id) => (" AND id = ?", (*id).into()),
        ScimCondition::Name(name) => (" AND lowercase_name = ?", name.to_lowercase().as_str().into()),
        ScimCondition::ExternalId(id) => (" AND external_id = ?", id.as_str().into()),
        ScimCondition::Email(email) => (" AND email = ?", email.to_lowercase().as_str().into()),
        ScimCondition::Member(id) => {
            (" AND id IN (SELECT group_id FROM scim_members WHERE member_id = ?)", (*id).into())
        }
    }
}

fn read_resource(row: &Row) -> Result<ScimResource, StoreError> {
    let attributes = serde_json::from_str(&row.text("attributes")?);
    Ok(ScimResource {
        id: row.bytes("id")?,
        attributes: attributes.map_err(|_| StoreError::Corrupt("scim_resources.attributes".into()))?,
        members: BTreeSet::new(),
        user: row.optional_id("user_id")?,
        created_at: row.unsigned("created_at")?,
        updated_at: row.unsigned("updated_at")?,
    })
}

fn members_query(group: [u8; 16]) -> Query {
    sql("SELECT member_id FROM scim_members WHERE group_id = $1").bind(group)
}

fn read_members(rows: &[Row]) -> Result<BTreeSet<[u8; 16]>, StoreError> {
    rows.iter().map(|row| Ok(row.bytes("member_id")?)).collect()
}

async fn load(
    tx: &mut DbTransaction,
    directory: &ScimDirectory,
    kind: ScimKind,
    id: [u8; 16],
) -> Result<ScimResource, StoreError> {
    // A deactivation does not lock the directory, so the user's row orders it with other changes to the resource.
    let lock = "UPDATE users SET name = name WHERE id = (SELECT user_id FROM scim_resources WHERE id = $1)";
    tx.run(sql(lock).bind(id)).await?;
    let query = sql("SELECT * FROM scim_resources WHERE id = $1 AND issuer = $2 AND kind = $3");
    let row = tx.fetch_optional(query.bind(id).bind(directory.issuer.as_str()).bind(kind.as_str())).await?;
    let resource = read_resource(&row.ok_or(StoreError::NotFound("resource"))?)?;
    Ok(ScimResource { members: read_members(&tx.fetch_all(members_query(id)).await?)?, ..resource })
}

async fn check_name_is_free(
    tx: &mut DbTransaction,
    directory: &ScimDirectory,
    kind: ScimKind,
    resource: &ScimResource,
) -> Result<(), StoreError> {
    let field = kind.name_attribute();
    let name = resource.text(field).ok_or_else(|| StoreError::invalid(field, format!("`{field}` is required.")))?;
    let query =
        sql("SELECT id FROM scim_resources WHERE issuer = $1 AND kind = $2 AND lowercase_name = $3 AND id <> $4");
    let query = query.bind(directory.issuer.as_str()).bind(kind.as_str()).bind(name.to_lowercase().as_str());
    match tx.fetch_optional(query.bind(resource.id)).await? {
        Some(_) => Err(StoreError::Conflict { field, problem: format!("The `{field}` {name:?} is already in use.") }),
        None => Ok(()),
    }
}

async fn write(
    tx: &mut DbTransaction,
    directory: &ScimDirectory,
    kind: ScimKind,
    resource: &ScimResource,
) -> Result<(), StoreError> {
    let upsert =
        sql("INSERT INTO scim_resources (id, issuer, kind, lowercase_name, external_id, email, attributes, user_id, \
         created_at, updated_at) VALUES ($1, $2, $3, $4, $5, $6, $7, $8, $9, $10) ON CONFLICT (id) DO UPDATE \
         SET lowercase_name = $4, external_id = $5, email = $6, attributes = $7, updated_at = $10")
        .bind(resource.id)
        .bind(directory.issuer.as_str())
        .bind(kind.as_str())
        .bind(resource.text(kind.name_attribute()).map(str::to_lowercase).as_deref())
        .bind(resource.text("externalId"))
        .bind(resource.email().map(str::to_lowercase).as_deref())
        .bind(json!(resource.attributes).to_string().as_str())
        .bind(resource.user)
        .bind(resource.created_at)
        .bind(resource.updated_at);
    tx.run(upsert).await?;
    Ok(())
}

/// Records a change without a user's attributes, under the gateway user's name, which an erasure replaces.
async fn record_audit(
    tx: &mut DbTransaction,
    directory: &ScimDirectory,
    action: &str,
    resource: &ScimResource,
) -> Result<(), StoreError> {
    let (kind, id, name) = match resource.user {
        Some(user) => ("user", user.0, user_row::lock(tx, user).await?.settings.name),
        None => ("group", resource.id, resource.text("displayName").unwrap_or_default().to_owned()),
    };
    let target = Target { kind, id: &hex::encode(id), name: &name };
    audit::record_event(tx, &directory.actor(), &format!("scim.{kind}.{action}"), target, &json!({})).await
}
