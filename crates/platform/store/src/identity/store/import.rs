//! People, teams and keys as another source has them, a sheet or another gateway: made and changed in one transaction, all or nothing.

use super::audit::Actor;
use super::keys::{insert_key, update_key};
use super::people::{in_the_way, insert, update};
use super::{Store, StoreError, commit};
use crate::db::Change;
use crate::db::sql::sql;
use crate::identity::key::{KeyChange, KeyRef, NewKey, Source};
use crate::identity::people::{NewOwner, OwnerChange, OwnerRef};
use crate::identity::secret::KeyHash;
use base::clock::{agreed_us, wall_us};
use ledger::model::ScopeKind;

/// One of them.
#[derive(Clone, Debug)]
pub enum Taken {
    /// A user or a team.
    Owner(Box<TakenOwner>),
    /// A key, whose secret stays what it is.
    Key(Box<TakenKey>),
}

/// A user or a team that is made, or changed.
#[derive(Clone, Debug)]
pub struct TakenOwner {
    /// Which of the two.
    pub kind: ScopeKind,
    /// Its id, also of one that is to be made: what comes behind it may name it.
    pub id: [u8; 16],
    /// Whether it is to be made.
    pub is_new: bool,
    /// What it is to be.
    pub change: OwnerChange,
    /// Where it is from.
    pub source: Option<Source>,
}

/// A key that is made, or changed.
#[derive(Clone, Debug)]
pub struct TakenKey {
    /// Its id, also of one that is to be made.
    pub id: [u8; 16],
    /// Of one that is to be made: the hash of its secret, and how people tell it from others.
    pub secret: Option<(KeyHash, String)>,
    /// What it is to be. One that is to be made ends when this says so.
    pub change: KeyChange,
    /// Secrets of before, which are good until then.
    pub earlier: Vec<(KeyHash, u64)>,
    /// Where it is from.
    pub source: Option<Source>,
}

impl Store {
    /// What was spent elsewhere of a quota and counts here already: the period that it was spent in, and how much.
    pub(in crate::identity) async fn spent_elsewhere(&self, scope: &str) -> Result<Option<(String, u64)>, StoreError> {
        let query = sql("SELECT period, nano_usd FROM spent_elsewhere WHERE scope = $1").bind(scope);
        let row = self.database.first(query).await?;
        row.map(|row| Ok((row.text("period")?, row.whole("nano_usd")?))).transpose()
    }

    /// Notes that.
    pub(in crate::identity) async fn note_spent_elsewhere(
        &self,
        scope: &str,
        period: &str,
        nano_usd: u64,
    ) -> Result<(), StoreError> {
        let note =
            sql("INSERT INTO spent_elsewhere (scope, period, nano_usd) VALUES ($1, $2, $3) ON CONFLICT (scope) \
                        DO UPDATE SET period = excluded.period, nano_usd = excluded.nano_usd");
        self.database.run(note.bind(scope).bind(period).bind(nano_usd)).await?;
        Ok(())
    }

    /// Makes and changes all of them, if `is_meant` and none is refused; gives those that are, by their places.
    pub(in crate::identity) async fn take_over(
        &self,
        all: &[Taken],
        is_meant: bool,
        actor: &Actor,
    ) -> Result<Vec<(usize, StoreError)>, StoreError> {
        let mut change = self.begin().await?;
        let mut refused = Vec::new();
        for (at, taken) in all.iter().enumerate() {
            let done = match taken {
                Taken::Owner(owner) => take_owner(&mut change, owner, actor).await,
                Taken::Key(key) => take_key(&mut change, key, actor).await,
            };
            match done {
                Ok(()) => {}
                Err(error @ (StoreError::Invalid { .. } | StoreError::Conflict { .. })) => refused.push((at, error)),
                Err(error) => return Err(error),
            }
        }
        if is_meant && refused.is_empty() {
            commit(change).await?;
        }
        Ok(refused)
    }
}

async fn take_owner(change: &mut Change, owner: &TakenOwner, actor: &Actor) -> Result<(), StoreError> {
    let (kind, id) = (owner.kind, owner.id);
    // Postgres goes on behind no row that it refuses: so it is asked before.
    let new = owner.change.over(NewOwner::named(kind, ""), wall_us());
    if owner.is_new {
        let new = new.checked()?;
        free(in_the_way(change, None, &new).await?)?;
        insert(change, id, &new, actor).await?;
    } else {
        let named = owner.change.name.is_some() || owner.change.email.is_some();
        free(if named { in_the_way(change, Some(id), &new).await? } else { None })?;
        update(change, kind, &OwnerRef::Id(id), &owner.change, actor).await?;
    }
    let note = sql(match kind {
        ScopeKind::Team => "UPDATE teams SET origin = $2, origin_said = $3 WHERE id = $1",
        _ => "UPDATE users SET origin = $2, origin_said = $3 WHERE id = $1",
    });
    if let Some(source) = &owner.source {
        change.run(note.bind(id).bind(source.origin.as_str()).bind(source.said.as_str())).await?;
    }
    Ok(())
}

async fn take_key(change: &mut Change, key: &TakenKey, actor: &Actor) -> Result<(), StoreError> {
    if let Some(name) = &key.change.name {
        let named = sql("SELECT id FROM api_keys WHERE name = $1 AND revoked_at IS NULL").bind(name.as_str());
        let other = change.first(named).await?.map(|row| row.bytes::<16>("id")).transpose()?;
        free(other.filter(|other| *other != key.id).map(|_| "name"))?;
    }
    if let Some((hash, shown)) = &key.secret {
        let asked = &key.change;
        let new = NewKey {
            tier: asked.tier.unwrap_or(crate::identity::Tier::Standard),
            priority: asked.priority,
            ceiling: asked.ceiling,
            limits: asked.limits.over(crate::identity::Limits::default()),
            user: asked.user.flatten(),
            team: asked.team.flatten(),
            scopes: asked.scopes.unwrap_or_default(),
            models: asked.models.clone().unwrap_or_default(),
            tag: asked.tag.clone().unwrap_or_default(),
            expires_at: asked.expires_at.flatten(),
            profile: asked.profile.clone().unwrap_or_default(),
            suspended_at: asked.suspended.unwrap_or(false).then(agreed_us),
            allowed_ips: asked.allowed_ips.clone().unwrap_or_default(),
            ..NewKey::named(asked.name.as_deref().unwrap_or_default())
        };
        new.check_without_end()?;
        insert_key(change, key.id, hash, shown, &new, actor).await?;
    } else {
        update_key(change, &KeyRef::Id(key.id), &key.change, actor).await?;
    }
    for (hash, ends_at) in &key.earlier {
        let keep = sql("INSERT INTO earlier_secrets (key_hash, key_id, ends_at) VALUES ($1, $2, $3) \
                        ON CONFLICT (key_hash) DO UPDATE SET ends_at = excluded.ends_at");
        change.run(keep.bind(hash.0).bind(key.id).bind(*ends_at)).await?;
    }
    if let Some(source) = &key.source {
        let note = sql("UPDATE api_keys SET origin = $2, origin_said = $3 WHERE id = $1");
        change.run(note.bind(key.id).bind(source.origin.as_str()).bind(source.said.as_str())).await?;
    }
    Ok(())
}

fn free(taken: Option<&'static str>) -> Result<(), StoreError> {
    taken.map_or(Ok(()), |field| Err(StoreError::Conflict { field, problem: "another one has it" }))
}
