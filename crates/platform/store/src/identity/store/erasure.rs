//! Erases a user's names from the database. IDs and usage totals are preserved.

use super::audit::{self, Actor, Target};
use super::{Store, StoreError, commit};
use crate::db::DbTransaction;
use crate::db::sql::{dynamic_sql, sql};
use crate::identity::key::hashed_origin;
use crate::identity::owners::Owner;
use serde_json::{Value, json};
use std::collections::BTreeSet;

impl Store {
    /// Erases the personal data of a removed user.
    pub(in crate::identity) async fn anonymize_user(&self, owner: &Owner, actor: &Actor) -> Result<(), StoreError> {
        let user = owner.scope.id;
        let id = hex::encode(owner.scope.id);
        let replacement = format!("forgotten {}", &id[..12]);
        let mut tx = self.begin().await?;
        audit::record_event(
            &mut tx,
            actor,
            "user.forget",
            Target { kind: "user", id: &id, name: &replacement },
            &json!({}),
        )
        .await?;
        let mut names = rename_in_audit(&mut tx, "user", &id, &owner.name, &replacement).await?;
        names.extend(owner.email.clone());
        if owner.scope.is_end_user() {
            names.extend(owner.name.rsplit_once(" (").map(|(base_name, _)| base_name.to_owned()));
        }
        // An origin can contain the email address. Its hash is enough to keep a later import from creating the user again.
        let origin = owner.source.as_ref().map(|source| hashed_origin(&source.origin));
        let clear =
            "UPDATE users SET name = $2, email = NULL, tag = NULL, origin = $3, origin_said = NULL WHERE id = $1";
        tx.run(sql(clear).bind(user).bind(replacement.as_str()).bind(origin.as_deref())).await?;
        // Keys are often named after their owner.
        for row in tx.fetch_all(sql("SELECT id, name FROM api_keys WHERE user_id = $1").bind(user)).await? {
            let key: [u8; 16] = row.bytes("id")?;
            let replacement = format!("{replacement} key {}", hex::encode(&key[..4]));
            rename_in_audit(&mut tx, "key", &hex::encode(key), &row.text("name")?, &replacement).await?;
            let clear = sql("UPDATE api_keys SET name = $2, tag = NULL, origin_said = NULL WHERE id = $1");
            tx.run(clear.bind(key).bind(replacement.as_str())).await?;
            tx.run(sql("DELETE FROM responses WHERE key_id = $1").bind(key)).await?;
        }
        rename_tags(&mut tx, user, &names, &replacement).await?;
        commit(tx).await
    }
}

/// Replaces the name of a user or key with `replacement` in all audit events in which it is the target or the actor.
/// Returns all names and email addresses that the user or key has ever had.
async fn rename_in_audit(
    tx: &mut DbTransaction,
    kind: &str,
    id: &str,
    name: &str,
    replacement: &str,
) -> Result<BTreeSet<String>, StoreError> {
    let scope = format!("{kind}:{id}");
    let mut names = BTreeSet::from([name.to_owned()]);
    let events = sql("SELECT id, target_name, detail FROM audit_events WHERE target_id = $1 OR target_id = $2");
    for row in tx.fetch_all(events.bind(id).bind(scope.as_str())).await? {
        names.insert(row.text("target_name")?);
        let mut detail: Value = serde_json::from_str(&row.text("detail")?).unwrap_or_default();
        for pointer in ["", "/before"] {
            let Some(Value::Object(fields)) = detail.pointer_mut(pointer) else { continue };
            names.extend(fields.remove("email").and_then(|email| email.as_str().map(str::to_owned)));
            fields.remove("tag");
        }
        let update = sql("UPDATE audit_events SET target_name = $2, detail = $3 WHERE id = $1");
        tx.run(update.bind(row.unsigned("id")?).bind(replacement).bind(detail.to_string().as_str())).await?;
    }
    names.retain(|name| !name.is_empty() && name != replacement && *name != scope);
    // Skip a name that now belongs to a different user or key.
    let table = if kind == "user" { "users" } else { "api_keys" };
    for name in &names {
        let holders =
            tx.fetch_all(dynamic_sql(format!("SELECT id FROM {table} WHERE name = $1")).bind(name.as_str())).await?;
        if !holders.is_empty()
            && holders.iter().all(|row| row.bytes::<16>("id").is_ok_and(|own| hex::encode(own) != id))
        {
            continue;
        }
        let acted = sql("UPDATE audit_events SET actor = $2 WHERE substr(actor, 1, length($1)) = $1");
        tx.run(acted.bind(format!("{name} (").as_str()).bind(replacement)).await?;
        // Schedule and guardrail rules refer to their subjects by name.
        let [old, new] = [name, replacement].map(|name| Value::from(format!("{kind}:{name}")).to_string());
        let named =
            sql("UPDATE audit_events SET detail = replace(detail, $1, $2) WHERE detail <> replace(detail, $1, $2)");
        tx.run(named.bind(old.as_str()).bind(new.as_str())).await?;
    }
    Ok(names)
}

/// Anonymizes the tags in usage records that match one of a user's `names`. An email address is replaced in all
/// records, and any other name only in the user's own records.
async fn rename_tags(
    tx: &mut DbTransaction,
    user: [u8; 16],
    names: &BTreeSet<String>,
    replacement: &str,
) -> Result<(), StoreError> {
    for name in names {
        let found = sql(
            "SELECT id, tag, user_id FROM usage_groups WHERE lower(tag) = lower($1) AND (user_id = $2 OR $1 LIKE '%@%')",
        );
        let mut done = BTreeSet::new();
        for row in tx.fetch_all(found.bind(name.as_str()).bind(user)).await? {
            let tag = row.text("tag")?;
            if !done.insert(tag.clone()) {
                continue;
            }
            // Each spelling gets a separate tag, because two aggregate rows must not end up with the same dimensions.
            let new = format!("{replacement} tag {}", row.unsigned("id")?);
            for table in ["usage_groups", "usage_entries"] {
                let update = dynamic_sql(format!(
                    "UPDATE {table} SET tag = $3 WHERE tag = $1 AND (user_id = $2 OR $1 LIKE '%@%')"
                ));
                tx.run(update.bind(tag.as_str()).bind(user).bind(new.as_str())).await?;
            }
        }
    }
    Ok(())
}
