//! Invitations: links that sign a user in once, and the sessions that they start on a gateway without SSO.
//!
//! The inviter sees the link and could accept it. The session therefore never has more rights than the inviter, just
//! like an API key that the inviter creates.

use super::invitation_rules::{INVITATIONS, IS_VALID, LINK_US};
use super::linking::retire_key;
use super::sign_ins::{SecretRecipient, new_secret};
use super::{Store, commit, new_id, owners, rows};
use crate::audit::{self, Actor, Target};
use crate::db::DbTransaction;
use crate::db::sql::{Query, Row, dynamic_sql, sql};
use crate::error::StoreError;
use crate::identity::Identity;
use crate::identity::secret::{KeyHash, Secret};
use crate::role::Role;
use crate::team_tree::with_subteams_sql;
use base::clock::{HOUR_US, cluster_wall_us};
use ledger::model::{KeyId, TeamId, UserId};
use serde_json::json;
use tenants::delegation::Delegation;
use tenants::fields::{NAME_CHARS_MAX, sanitize_name};
use tenants::owner::{Owner, OwnerSettings};
use tenants::tier::Tier;

/// The time for which a session lasts after its last use, in microseconds.
pub const SESSION_US: u64 = 30 * 24 * HOUR_US;

/// Selects the keys that the user `$1` created with a session from a team lead's link.
const KEYS_FROM_LEADS_LINK: &str = "SELECT id, name FROM api_keys WHERE user_id = $1 AND revoked_at IS NULL \
    AND creator_role = 'gateway_user' AND secret_private IS NULL AND created_at >= (SELECT min(created_at) \
    FROM api_keys WHERE user_id = $1 AND origin = 'sign-in:link' AND creator_role = 'team_lead') ORDER BY name";

/// A person to invite.
#[derive(Clone, Debug)]
pub enum Invitee {
    /// A person who gets a new user account.
    New(Box<OwnerSettings>),
    /// A user who gets a new link.
    Existing(Box<Owner>),
}

/// An invitation that can be accepted.
#[derive(Clone, Debug)]
pub struct Invitation {
    /// The user's ID.
    pub user: UserId,
    /// Whether the invitation is all that the user has: the account is named after its address, and has never had a
    /// key, an SSO identity or a directory entry.
    pub is_unused_account: bool,
    /// The user's name.
    pub name: String,
    /// The user's email address.
    pub email: Option<String>,
    /// The user's role.
    pub role: Role,
    /// The name of the user's team.
    pub team_name: Option<String>,
    /// The time at which the link expires, in microseconds since the Unix epoch.
    pub expires_at: u64,
}

impl Identity {
    /// Invites all `invitees` or none, and returns the invitation and the token of each. A user's earlier link stops
    /// working. `inviter` is the user behind `actor`, if there is one.
    pub async fn invite(
        &self,
        invitees: Vec<Invitee>,
        inviter: Option<UserId>,
        actor: &Actor,
    ) -> Result<Vec<(Invitation, String)>, StoreError> {
        self.write(async {
            let mut tx = self.store().begin().await?;
            let mut issued = Vec::new();
            for invitee in invitees {
                issued.push(invite(&mut tx, invitee, inviter, actor).await?);
            }
            commit(tx).await.map(|()| issued)
        })
        .await
    }

    /// Returns whether a team lead created `user`, the user has never signed in, and no admin has given the account a
    /// role, a key or a link.
    pub async fn awaits_leads_invitation(&self, user: UserId) -> Result<bool, StoreError> {
        let query = sql("SELECT id FROM users WHERE id = $1 AND creator_role = 'team_lead' AND role = 'gateway_user' \
            AND sign_in IS NULL AND NOT EXISTS (SELECT 1 FROM invitations WHERE user_id = $1 AND inviter_role <> 'team_lead') \
            AND NOT EXISTS (SELECT 1 FROM api_keys WHERE user_id = $1 \
            AND (coalesce(creator_role, '') <> 'team_lead' OR origin LIKE 'sign-in%'))");
        Ok(!self.read(self.store().fetch_all(query.bind(user))).await?.is_empty())
    }

    /// Returns the names of the keys that are revoked when `user` accepts a link.
    pub async fn keys_from_leads_link(&self, user: UserId) -> Result<Vec<String>, StoreError> {
        let rows = self.read(self.store().fetch_all(sql(KEYS_FROM_LEADS_LINK).bind(user))).await?;
        Ok(rows.iter().map(|row| row.text("name")).collect::<Result<_, _>>()?)
    }

    /// Returns the invitations that can be accepted, newest first. A `team` includes its subteams.
    pub async fn pending_invitations(&self, team: Option<TeamId>) -> Result<Vec<Invitation>, StoreError> {
        let order = "ORDER BY i.expires_at DESC, u.name";
        let query = match team {
            Some(team) => pending(&format!("AND u.team_id IN ({}) {order}", with_subteams_sql("$2"))).bind(team),
            None => pending(order),
        };
        self.read(self.store().fetch_all(query)).await?.iter().map(read).collect()
    }

    /// Returns the invitation of `user`, or `None` if there is none that can be accepted.
    pub async fn pending_invitation(&self, user: UserId) -> Result<Option<Invitation>, StoreError> {
        self.read(self.store().fetch_all(pending("AND u.id = $2").bind(user))).await?.first().map(read).transpose()
    }

    /// Deletes the link of `invitation`.
    pub async fn cancel_invitation(&self, invitation: &Invitation, actor: &Actor) -> Result<(), StoreError> {
        self.write(async {
            let mut tx = self.store().begin().await?;
            tx.run(sql("DELETE FROM invitations WHERE user_id = $1").bind(invitation.user)).await?;
            let target = Target { kind: "user", id: &hex::encode(invitation.user), name: &invitation.name };
            audit::record_event(&mut tx, actor, "user.cancel_invitation", target, &json!({})).await?;
            commit(tx).await
        })
        .await
    }

    /// Returns the invitation with this token, or `None` if it cannot be accepted.
    pub async fn invitation(&self, token: &str) -> Result<Option<Invitation>, StoreError> {
        self.read(self.store().fetch_all(by_token(token))).await?.first().map(read).transpose()
    }

    /// Accepts an invitation, and returns it with the secret of a new session. The session of the user's previous
    /// invitation ends. Returns `None` if the invitation cannot be accepted.
    pub async fn accept_invitation(&self, token: &str) -> Result<Option<(Invitation, Secret)>, StoreError> {
        // Any client can send a token, so take no lock for an unknown one.
        if self.invitation(token).await?.is_none() {
            return Ok(None);
        }
        self.write(self.store().accept_invitation(token)).await
    }

    /// Extends the session that `secret` belongs to, if an invitation started it. `key` is the session's key.
    pub async fn renew_invited_session(&self, key: KeyId, secret: &str) {
        // A session that is not renewed now is renewed by its next use.
        if self.write(async { Ok(self.database().run(renewal(key)).await?) }).await.is_ok_and(|rows| rows > 0) {
            self.evict_from_caches(&[KeyHash::from_secret(secret)]).await;
        }
    }

    /// Ends the session whose key is `key` and the access of its programs, if an invitation started the session.
    pub async fn end_invited_session(&self, key: KeyId, actor: &Actor) -> Result<(), StoreError> {
        self.write(async {
            let mut tx = self.store().begin().await?;
            let query = "SELECT user_id FROM api_keys WHERE id = $1 AND origin = 'sign-in:link' AND revoked_at IS NULL";
            let Some(row) = tx.fetch_optional(sql(query).bind(key)).await? else { return Ok(()) };
            end_session(&mut tx, row.id("user_id")?, actor).await?;
            commit(tx).await
        })
        .await
    }
}

impl Store {
    async fn accept_invitation(&self, token: &str) -> Result<Option<(Invitation, Secret)>, StoreError> {
        let mut tx = self.begin().await?;
        let Some(row) = tx.fetch_optional(by_token(token)).await? else { return Ok(None) };
        let take = sql("DELETE FROM invitations WHERE token_hash = $1").bind(KeyHash::from_secret(token).0);
        if tx.run(take).await? == 0 {
            return Ok(None);
        }
        let invitation = read(&row)?;
        let user = invitation.user;
        let inviter = rows::optional_role(&row, "inviter_role")?.unwrap_or(Role::TeamLead);
        let caps = Delegation { creator: Some(inviter), ..Delegation::default() }
            .restricted_to(inviter, Tier::Standard.priority())
            .with_role_limit(invitation.role);
        let team = row.optional_id("team_id")?.filter(|_| caps.team_fixed);
        let actor = Actor::user("sign-in", "invitation");
        end_session(&mut tx, user, &actor).await?;
        // The lead could have accepted that link.
        for key in tx.fetch_all(sql(KEYS_FROM_LEADS_LINK).bind(user)).await? {
            retire_key(&mut tx, key.id("id")?, &actor).await?;
        }
        let ends_at = cluster_wall_us() + SESSION_US + HOUR_US;
        let (_, secret) = new_secret(&mut tx, user, SecretRecipient::Invitee(caps, team), ends_at, &actor).await?;
        let target = Target { kind: "user", id: &hex::encode(user), name: &invitation.name };
        audit::record_event(&mut tx, &actor, "user.join", target, &json!({})).await?;
        commit(tx).await?;
        Ok(Some((invitation, secret)))
    }
}

async fn invite(
    tx: &mut DbTransaction,
    invitee: Invitee,
    inviter: Option<UserId>,
    actor: &Actor,
) -> Result<(Invitation, String), StoreError> {
    let (id, user) = match invitee {
        Invitee::Existing(user) => (user.scope.id, user.settings.clone()),
        Invitee::New(new) => {
            let id = new_id()?;
            let new = OwnerSettings { name: sanitize_name(&new.name, NAME_CHARS_MAX), ..*new }.validate()?;
            owners::insert(tx, id, &new, actor).await?;
            (id, new)
        }
    };
    let token = Secret::generate().map_err(StoreError::Random)?.expose().replacen("tok_", "inv_", 1);
    tx.run(sql("DELETE FROM invitations WHERE user_id = $1").bind(id)).await?;
    let insert =
        sql("INSERT INTO invitations (user_id, token_hash, role, team_id, inviter_id, inviter_role, expires_at) \
                      VALUES ($1, $2, $3, $4, $5, $6, $7)");
    let insert = insert.bind(id).bind(KeyHash::from_secret(&token).0).bind(user.role.as_str()).bind(user.team);
    tx.run(insert.bind(inviter).bind(actor.stored_role().as_str()).bind(cluster_wall_us() + LINK_US)).await?;
    let target = Target { kind: "user", id: &hex::encode(id), name: &user.name };
    audit::record_event(tx, actor, "user.invite", target, &json!({ "role": user.role.as_str() })).await?;
    let unusable = || {
        StoreError::Forbidden(format!(
            "\"{}\" cannot be invited with this credential. Sign in with your own account, or ask a root admin.",
            user.name
        ))
    };
    let row = tx.fetch_optional(by_token(&token)).await?.ok_or_else(unusable)?;
    Ok((read(&row)?, token))
}

/// Selects the invitations that can be accepted. The parameters in `rest` start at `$2`.
fn pending(rest: &str) -> Query {
    let select = format!(
        "SELECT i.user_id, i.role, i.inviter_role, i.expires_at, u.name, u.email, u.team_id, t.name AS team_name, \
         (SELECT count(*) FROM api_keys WHERE user_id = u.id) AS key_count, u.sign_in, \
         (SELECT count(*) FROM scim_resources WHERE user_id = u.id) AS directory_count \
         FROM {INVITATIONS} LEFT JOIN teams AS t ON t.id = u.team_id WHERE {IS_VALID} AND i.expires_at > $1 {rest}"
    );
    dynamic_sql(select).bind(cluster_wall_us())
}

fn by_token(token: &str) -> Query {
    pending("AND i.token_hash = $2").bind(KeyHash::from_secret(token).0)
}

fn read(row: &Row) -> Result<Invitation, StoreError> {
    let name = row.text("name")?;
    let email = row.optional_text("email")?;
    Ok(Invitation {
        user: row.id("user_id")?,
        is_unused_account: email.as_ref().is_some_and(|email| sanitize_name(email, NAME_CHARS_MAX) == name)
            && row.unsigned("key_count")? + row.unsigned("directory_count")? == 0
            && row.optional_text("sign_in")?.is_none(),
        name,
        email,
        role: rows::optional_role(row, "role")?.unwrap_or(Role::GatewayUser),
        team_name: row.optional_text("team_name")?,
        expires_at: row.unsigned("expires_at")?,
    })
}

/// Returns the statement that extends an invited session. The extra hour limits these writes to one per hour.
pub(super) fn renewal(key: KeyId) -> Query {
    let now = cluster_wall_us();
    let renew = sql("UPDATE api_keys SET expires_at = $4 WHERE id = $1 AND origin = 'sign-in:link' \
                     AND revoked_at IS NULL AND expires_at > $2 AND expires_at < $3");
    renew.bind(key).bind(now).bind(now + SESSION_US).bind(now + SESSION_US + HOUR_US)
}

/// Revokes the keys of a user's invited session and of the programs that it authorized.
async fn end_session(tx: &mut DbTransaction, user: UserId, actor: &Actor) -> Result<(), StoreError> {
    let keys = sql("SELECT id FROM api_keys WHERE user_id = $1 AND origin LIKE 'sign-in:link%' AND revoked_at IS NULL");
    for row in tx.fetch_all(keys.bind(user)).await? {
        retire_key(tx, row.id("id")?, actor).await?;
    }
    Ok(())
}
