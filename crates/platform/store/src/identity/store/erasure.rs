//! Erases a user's names from the database. IDs and usage totals are preserved.

use super::name_history::{HeldName, held_names};
use super::{Store, commit};
use crate::audit::{self, Actor, Target};
use crate::db::DbTransaction;
use crate::db::sql::{dynamic_sql, sql};
use crate::error::StoreError;
use crate::format;
use crate::identity::source::hashed_origin;
use crate::usage::request_log::TagReplacement;
use ledger::model::{KeyId, Scope, ScopeKind, UserId};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use tenants::owner::Owner;

impl Store {
    /// Erases the personal data of deleted users in one transaction. Returns the other keys, users and teams whose name
    /// or tag matches one of the erased names.
    pub(in crate::identity) async fn anonymize_users(
        &self,
        users: &[Owner],
        actor: &Actor,
    ) -> Result<Vec<Scope>, StoreError> {
        let mut tx = self.begin().await?;
        // Record all events first, so that they are anonymized too if the actor is one of these users.
        for user in users {
            let target = Target { kind: "user", id: &hex::encode(user.scope.id), name: &placeholder(user) };
            audit::record_event(&mut tx, actor, "user.forget", target, &json!({})).await?;
        }
        let mut names = BTreeSet::new();
        for user in users {
            names.extend(anonymize_user(&mut tx, user).await?);
        }
        let matches = find_name_matches(&mut tx, &names).await?;
        commit(tx).await?;
        Ok(matches)
    }
}

/// Returns the name that replaces the name of an erased user.
fn placeholder(user: &Owner) -> String {
    format!("forgotten {}", hex::encode(&user.scope.id[..6]))
}

/// Erases one user's personal data. Returns all names and email addresses that the user has ever had.
async fn anonymize_user(tx: &mut DbTransaction, owner: &Owner) -> Result<BTreeSet<String>, StoreError> {
    let user = UserId(owner.scope.id);
    let replacement = placeholder(owner);
    let mut names = former_names(tx, owner.scope, &owner.name, &replacement).await?;
    names.extend(owner.email.clone());
    if owner.scope.is_end_user() {
        let base_names = names.iter().filter_map(|name| Some(name.rsplit_once(" (")?.0.to_owned()));
        names.extend(base_names.collect::<Vec<_>>());
    }
    let held = held_names(tx, owner.scope, names.clone()).await?;
    rename_in_audit(tx, owner.scope, &held, &replacement).await?;
    // An origin can contain the email address. Its hash is enough to keep a later import from creating the user again.
    // An end user's origin is only a key ID, which a repeated erasure needs.
    let origin = owner.source.as_ref().map(|source| match owner.end_user_key() {
        Some(_) => source.origin.clone(),
        None => hashed_origin(&source.origin),
    });
    let clear = "UPDATE users SET name = $2, email = NULL, tag = NULL, origin = $3, origin_said = NULL WHERE id = $1";
    tx.run(sql(clear).bind(user).bind(replacement.as_str()).bind(origin.as_deref())).await?;
    tx.run(sql("DELETE FROM device_sign_ins WHERE user_id = $1").bind(user)).await?;
    // Deleting the user removed its SCIM attributes, but a rejection can still contain any of them.
    tx.run(sql("UPDATE scim_activity SET rejections = '[]'")).await?;
    crate::db::config_plans::erase_user(tx, user).await?;
    crate::mcp_cleanup::remove_user_tokens(tx, user).await?;
    // A client's name can identify its user.
    let clients = sql("UPDATE audit_events SET detail = '{}' WHERE target_id = $1 AND action LIKE 'user.%_mcp_client'");
    tx.run(clients.bind(hex::encode(user).as_str())).await?;
    anonymize_keys(tx, user, &replacement).await?;
    rename_tags(tx, user, &held, &replacement).await?;
    if !owner.scope.is_end_user() {
        crate::db::import_baselines::record_erasure(tx, &names).await?;
    }
    Ok(names)
}

/// Erases the tags, IP allow-lists and stored responses of a user's keys, and their names, which often name the user.
async fn anonymize_keys(tx: &mut DbTransaction, user: UserId, user_name: &str) -> Result<(), StoreError> {
    for row in tx.fetch_all(sql("SELECT id, name, key_prefix FROM api_keys WHERE user_id = $1").bind(user)).await? {
        let key: KeyId = row.id("id")?;
        let replacement = format!("{user_name} key {}", hex::encode(&key.0[..4]));
        let scope = key.scope();
        let names = former_names(tx, scope, &row.text("name")?, &replacement).await?;
        let held = held_names(tx, scope, names).await?;
        rename_in_audit(tx, scope, &held, &replacement).await?;
        rename_actors(tx, &held, &row.text("key_prefix")?, &replacement).await?;
        let clear = sql("UPDATE api_keys SET name = $2, tag = NULL, origin_said = NULL, allowed_ips = NULL, \
                         admin_settings = NULL WHERE id = $1");
        tx.run(clear.bind(key).bind(replacement.as_str())).await?;
        for table in ["responses", "responses_held"] {
            tx.run(dynamic_sql(format!("DELETE FROM {table} WHERE key_id = $1")).bind(key)).await?;
        }
    }
    Ok(())
}

/// The tables whose `actor` column identifies the key that made a change, each with the column that holds the time.
const ACTOR_TABLES: [(&str, &str); 2] = [("audit_events", "at"), ("price_corrections", "id")];

/// Returns the audit events whose target is the user or key `scope`, as `(event ID, target name, detail)`.
async fn events_about(tx: &mut DbTransaction, scope: Scope) -> Result<Vec<(u64, String, Value)>, StoreError> {
    let events = sql("SELECT id, target_name, detail FROM audit_events WHERE target_id = $1 OR target_id = $2");
    let mut found = Vec::new();
    for row in tx.fetch_all(events.bind(hex::encode(scope.id).as_str()).bind(format::scope(scope).as_str())).await? {
        let detail = serde_json::from_str(&row.text("detail")?).unwrap_or_default();
        found.push((row.unsigned("id")?, row.text("target_name")?, detail));
    }
    Ok(found)
}

/// Returns all names and email addresses that a user or key has ever had, including its current `name`.
async fn former_names(
    tx: &mut DbTransaction,
    scope: Scope,
    name: &str,
    replacement: &str,
) -> Result<BTreeSet<String>, StoreError> {
    let mut names = BTreeSet::from([name.to_owned()]);
    for (_, target_name, detail) in events_about(tx, scope).await? {
        names.insert(target_name);
        let emails = [&detail["email"], &detail["before"]["email"]];
        names.extend(emails.into_iter().filter_map(Value::as_str).map(str::to_owned));
    }
    let id = format::scope(scope);
    names.retain(|name| !name.is_empty() && name != replacement && *name != id);
    Ok(names)
}

/// Replaces the `names` of a user or key with `replacement` in all audit events that are about it or refer to it.
async fn rename_in_audit(
    tx: &mut DbTransaction,
    scope: Scope,
    names: &[HeldName],
    replacement: &str,
) -> Result<(), StoreError> {
    for (event, _, mut detail) in events_about(tx, scope).await? {
        for pointer in ["", "/before"] {
            let Some(Value::Object(fields)) = detail.pointer_mut(pointer) else { continue };
            fields.retain(|field, _| !["email", "tag", "allowed_ips"].contains(&field.as_str()));
        }
        let update = sql("UPDATE audit_events SET target_name = $2, detail = $3 WHERE id = $1");
        tx.run(update.bind(event).bind(replacement).bind(detail.to_string().as_str())).await?;
    }
    // Changes to caches, schedules and guardrail rules record their subjects as the admin entered them.
    for HeldName { name, periods } in names {
        let subjects = [name.as_str(), replacement].map(|name| format!("{}:{name}", format::kind(scope.kind)));
        let quoted = subjects.each_ref().map(|subject| Value::from(subject.as_str()).to_string());
        let target = "UPDATE audit_events SET target_id = $2, target_name = $2 WHERE target_id = $1 \
                      AND at >= $3 AND at < $4";
        let detail = "UPDATE audit_events SET detail = replace(detail, $1, $2) \
                      WHERE detail <> replace(detail, $1, $2) AND at >= $3 AND at < $4";
        for period in periods {
            for (update, [old, new]) in [(target, &subjects), (detail, &quoted)] {
                tx.run(sql(update).bind(old.as_str()).bind(new.as_str()).bind(period.start).bind(period.end)).await?;
            }
        }
    }
    Ok(())
}

/// Replaces a key as the author of changes. An author is recorded as `NAME (PREFIX)`. The key's current `prefix` always
/// identifies it. The prefixes from before a rotation are not stored, so these changes are found by name and time.
async fn rename_actors(
    tx: &mut DbTransaction,
    names: &[HeldName],
    prefix: &str,
    replacement: &str,
) -> Result<(), StoreError> {
    for HeldName { name, periods } in names {
        let actor = Actor::user(name, prefix).to_string();
        let start = format!("{name} (");
        for (table, time) in ACTOR_TABLES {
            let by_prefix = dynamic_sql(format!("UPDATE {table} SET actor = $2 WHERE actor = $1"));
            tx.run(by_prefix.bind(actor.as_str()).bind(replacement)).await?;
            for period in periods {
                // A second parenthesis means that the actor is another key, such as `NAME (work)`.
                let by_name = dynamic_sql(format!(
                    "UPDATE {table} SET actor = $2 WHERE substr(actor, 1, length($1)) = $1 \
                     AND substr(actor, length($1) + 1) NOT LIKE '%(%' AND {time} >= $3 AND {time} < $4"
                ));
                tx.run(by_name.bind(start.as_str()).bind(replacement).bind(period.start).bind(period.end)).await?;
            }
        }
    }
    Ok(())
}

/// Returns the keys, users and teams whose name or tag is one of `names`, or whose name contains one of the email
/// addresses among them. End users match by the part of their name before the key.
async fn find_name_matches(tx: &mut DbTransaction, names: &BTreeSet<String>) -> Result<Vec<Scope>, StoreError> {
    let mut matches = BTreeSet::new();
    for (kind, table, other_condition) in [
        (ScopeKind::Key, "api_keys", ""),
        (ScopeKind::User, "users", "OR email = lower($1)"),
        (ScopeKind::Team, "teams", ""),
    ] {
        for name in names {
            let query = dynamic_sql(format!(
                "SELECT id FROM {table} WHERE lower(name) = lower($1) OR lower(tag) = lower($1) \
                 OR lower(substr(name, 1, length($1) + 2)) = lower($1) || ' (' \
                 OR ($1 LIKE '%@%' AND replace(lower(name), lower($1), '') <> lower(name)) {other_condition}"
            ));
            for row in tx.fetch_all(query.bind(name.as_str())).await? {
                matches.insert(Scope { kind, id: row.bytes("id")? });
            }
        }
    }
    Ok(matches.into_iter().collect())
}

/// Replaces the reporting tags in usage records and in the request log that equal one of a user's `names` with a tag
/// derived from `replacement`. An email address is replaced in all records, unless it has passed to another user. Any
/// other name is replaced only in the user's own records.
async fn rename_tags(
    tx: &mut DbTransaction,
    user: UserId,
    names: &[HeldName],
    replacement: &str,
) -> Result<(), StoreError> {
    for held in names {
        let name = &held.name;
        let only_user = (!name.contains('@') || !held.is_last_holder()).then_some(user);
        // Both conditions use `$2`, so that they take the same parameters.
        let records = if only_user.is_some() { "user_id = $2" } else { "(user_id = $2 OR TRUE)" };
        let found = dynamic_sql(format!("SELECT id, tag FROM usage_groups WHERE lower(tag) = lower($1) AND {records}"));
        let mut done = BTreeSet::new();
        for row in tx.fetch_all(found.bind(name.as_str()).bind(user)).await? {
            let tag = row.text("tag")?;
            if !done.insert(tag.clone()) {
                continue;
            }
            // Each spelling gets a separate tag, because two aggregate rows must not end up with the same dimensions.
            let new = format!("{replacement} tag {}", row.unsigned("id")?);
            for table in ["usage_groups", "usage_entries", "usage_rejections"] {
                let update = dynamic_sql(format!("UPDATE {table} SET tag = $3 WHERE tag = $1 AND {records}"));
                tx.run(update.bind(tag.as_str()).bind(user).bind(new.as_str())).await?;
            }
            TagReplacement { old: tag.into(), new: new.into(), user: only_user }.apply_to_log(tx).await?;
        }
    }
    Ok(())
}
