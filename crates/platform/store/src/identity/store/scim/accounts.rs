//! Finds or creates the gateway user of a SCIM user, links it to its SSO subject, and suspends or resumes it.

use super::user_row;
use crate::audit::Actor;
use crate::db::DbTransaction;
use crate::db::sql::sql;
use crate::error::StoreError;
use crate::identity::federated::subject_hash;
use crate::identity::scim::{ScimDirectory, ScimResource};
use crate::identity::secret::KeyHash;
use crate::identity::store::federated::insert_user;
use crate::identity::store::linking::{bind_subject, pin_existing_keys};
use crate::identity::store::owners;
use crate::identity::store::personal_accounts::SPLIT_ACCOUNT;
use crate::role::Role;
use base::clock::wall_us;
use ledger::model::{ScopeKind, UserId};
use serde_json::Value;
use tenants::owner::{Owner, OwnerSettings};

/// Updates the gateway user for the change of a SCIM user from `old` to `new`, and returns its ID.
pub(super) async fn provision(
    tx: &mut DbTransaction,
    directory: &ScimDirectory,
    old: &ScimResource,
    new: &ScimResource,
) -> Result<UserId, StoreError> {
    let subject = new.text("externalId").map(|id| subject_hash(&format!("{} {id}", directory.issuer_url)));
    let email = directory.email(new);
    let id = match old.user {
        Some(id) => id,
        None => find_or_create(tx, directory, new, subject).await?,
    };
    if let Some(subject) = subject.filter(|_| new.text("externalId") != old.text("externalId")) {
        link(tx, directory, id, &subject).await?;
    }
    if let Some(email) = email.filter(|email| Some(email) != directory.email(old).as_ref()) {
        set_email(tx, directory, id, email).await?;
    }
    // A request that omits `active` must not reactivate a user.
    let is_active = new.attributes.get("active").and_then(Value::as_bool).or(old.user.is_none().then_some(true));
    if let Some(is_active) = is_active {
        set_active(tx, directory, id, is_active).await?;
    }
    Ok(id)
}

fn conflict(name: &str, problem: &str) -> StoreError {
    StoreError::Conflict { field: "externalId", problem: format!("The gateway user {name:?} {problem}") }
}

/// The user who is linked to an SSO subject.
struct SubjectHolder {
    id: UserId,
    name: String,
    is_removed: bool,
}

async fn subject_holder(tx: &mut DbTransaction, subject: &KeyHash) -> Result<Option<SubjectHolder>, StoreError> {
    let query = sql("SELECT id, name, disabled_at FROM users WHERE sign_in = $1");
    let Some(row) = tx.fetch_optional(query.bind(hex::encode(subject.0).as_str())).await? else { return Ok(None) };
    let is_removed = row.optional_unsigned("disabled_at")?.is_some();
    Ok(Some(SubjectHolder { id: row.id("id")?, name: row.text("name")?, is_removed }))
}

async fn email_holder(tx: &mut DbTransaction, email: Option<&str>) -> Result<Option<UserId>, StoreError> {
    let row = tx.fetch_optional(sql("SELECT id FROM users WHERE email = $1").bind(email)).await?;
    Ok(row.map(|row| row.id("id")).transpose()?)
}

async fn find_or_create(
    tx: &mut DbTransaction,
    directory: &ScimDirectory,
    resource: &ScimResource,
    subject: Option<KeyHash>,
) -> Result<UserId, StoreError> {
    let holder = match &subject {
        Some(subject) => subject_holder(tx, subject).await?,
        None => None,
    };
    let email = directory.email(resource);
    let known = match &holder {
        Some(holder) if !holder.is_removed => Some(holder.id),
        _ => find_by_email(tx, directory, email.as_deref()).await?,
    };
    if let Some(id) = known {
        let name = user_row::lock(tx, id).await?.settings.name;
        let provisioned = tx.fetch_optional(sql("SELECT id FROM scim_resources WHERE user_id = $1").bind(id)).await?;
        return provisioned.map_or(Ok(id), |_| Err(conflict(&name, "already belongs to another SCIM user.")));
    }
    if let Some(holder) = holder {
        return Err(conflict(&holder.name, "was deleted. Ask an admin to create a user with the same email address."));
    }
    let name = resource.text("displayName").or(resource.text("userName")).unwrap_or_default();
    let new =
        OwnerSettings { email, profile: directory.user_profile.clone(), ..OwnerSettings::named(ScopeKind::User, name) };
    insert_user(tx, new, &directory.actor()).await
}

/// Returns the user who was created or invited with this address, and who has not been linked to an SSO subject.
async fn find_by_email(
    tx: &mut DbTransaction,
    directory: &ScimDirectory,
    email: Option<&str>,
) -> Result<Option<UserId>, StoreError> {
    let Some(id) = email_holder(tx, email).await? else { return Ok(None) };
    let user = user_row::lock(tx, id).await?;
    if user.is_linked {
        let problem = "has the same email address, but another SSO subject. Send that subject as `externalId`. If the \
                       subject has changed, ask a root admin to run `gateway user unlink` and to resume the user.";
        return Err(conflict(&user.name, problem));
    }
    if user.role.is_admin() && !directory.can_grant(user.role) {
        return Err(conflict(&user.name, "has a role that no group assigns, and must sign in with SSO first."));
    }
    Ok(Some(id))
}

/// Links a user to `subject`. A wrong `externalId` can be corrected until the user first signs in.
async fn link(
    tx: &mut DbTransaction,
    directory: &ScimDirectory,
    id: UserId,
    subject: &KeyHash,
) -> Result<(), StoreError> {
    let user = user_row::lock(tx, id).await?;
    match subject_holder(tx, subject).await? {
        Some(holder) if holder.id == id => return Ok(()),
        Some(holder) if !holder.is_removed => return Err(conflict(&holder.name, "already has this `externalId`.")),
        _ => {}
    }
    let sign_ins = sql("SELECT id FROM api_keys WHERE user_id = $1 AND revoked_at IS NULL \
                        AND (origin LIKE 'issuer:%' OR origin = 'sign-in') LIMIT 1");
    if user.is_linked && tx.fetch_optional(sign_ins.bind(id)).await?.is_some() {
        let problem = "has signed in with another SSO subject. Ask a root admin to run `gateway user unlink`.";
        return Err(conflict(&user.name, problem));
    }
    let can_bind = directory.can_grant(user.role);
    if !can_bind && (user.is_linked || user.role.is_admin()) {
        return Err(conflict(&user.name, "must sign in with SSO before the directory can set `externalId`."));
    }
    // Groups can give the user a role or a team at any time, and an inviter can have the user's earlier keys.
    pin_existing_keys(tx, id, user.role, true, &directory.actor()).await?;
    // The directory does not decide who gets a role that it cannot assign. The first sign-in links such a user.
    if can_bind { bind_subject(tx, id, subject).await } else { Ok(()) }
}

/// Sets a user's email address, unless another user has it. A conflict must not block a deactivation.
async fn set_email(
    tx: &mut DbTransaction,
    directory: &ScimDirectory,
    id: UserId,
    email: String,
) -> Result<(), StoreError> {
    let user = user_row::lock(tx, id).await?;
    if !directory.can_grant(user.role) || email_holder(tx, Some(&email)).await?.is_some() {
        if user.email.as_ref() != Some(&email) {
            tracing::warn!(
                user = hex::encode(id),
                "ignored a SCIM user's new email address; ask an admin to change it"
            );
        }
        return Ok(());
    }
    let email_set_by = user.email_set_by.or(Some(Role::GatewayUser));
    let settings = OwnerSettings { email: Some(email), ..user.settings.clone() };
    user_row::save(tx, &directory.actor(), &user, &Owner { settings, email_set_by, ..user.clone() }).await
}

/// Adds or lifts the directory's suspension of a user. A suspension by an admin or a team lead remains.
pub(super) async fn set_active(
    tx: &mut DbTransaction,
    directory: &ScimDirectory,
    id: UserId,
    is_active: bool,
) -> Result<(), StoreError> {
    set_account_active(tx, &directory.actor(), id, is_active).await?;
    set_split_active(tx, &directory.actor(), id, is_active).await
}

/// Suspends or resumes the earlier account of the user `id`, if 0.3.0 split one off.
pub(super) async fn set_split_active(
    tx: &mut DbTransaction,
    actor: &Actor,
    id: UserId,
    is_active: bool,
) -> Result<(), StoreError> {
    match tx.fetch_optional(sql(SPLIT_ACCOUNT).bind(id)).await? {
        Some(row) if row.optional_unsigned("disabled_at")?.is_none() => {
            set_account_active(tx, actor, row.id("id")?, is_active).await
        }
        _ => Ok(()),
    }
}

/// Records that 0.3.0 moved the address of `user` to `successor`, and suspends `user` if the person has already left.
pub(in crate::identity::store) async fn record_split(
    tx: &mut DbTransaction,
    user: UserId,
    successor: UserId,
) -> Result<(), StoreError> {
    let insert = sql("INSERT INTO split_accounts (successor_id, user_id) VALUES ($1, $2) ON CONFLICT DO NOTHING");
    if tx.run(insert.bind(successor).bind(user)).await? > 0 {
        let person = owners::load(tx, ScopeKind::User, successor.0).await?;
        if person.removed_at.is_some() || person.admin_settings.has_directory_suspension() {
            set_split_active(tx, &Actor::node(), successor, false).await?;
        }
    }
    Ok(())
}

async fn set_account_active(
    tx: &mut DbTransaction,
    actor: &Actor,
    id: UserId,
    is_active: bool,
) -> Result<(), StoreError> {
    let old = user_row::lock(tx, id).await?;
    if old.role == Role::RootAdmin {
        let problem = format!("SCIM cannot deactivate the root admin {:?}. Ask a root admin to do it.", old.name);
        return if is_active { Ok(()) } else { Err(StoreError::Forbidden(problem)) };
    }
    let mut new = old.clone();
    if !is_active {
        new.admin_settings.add_directory_suspension(old.suspended_at.is_some());
        new.suspended_at = old.suspended_at.or(Some(wall_us()));
    } else if new.admin_settings.remove_directory_suspension() {
        new.suspended_at = None;
    }
    user_row::save(tx, actor, &old, &new).await
}
