//! User offboarding: lists the keys that would be revoked or kept, and erases the user's personal data.

use super::view::user_view;
use super::{find, find_visible, remove_owner};
use crate::auth::principal::AdminPrincipal;
use crate::doctor::rejections;
use crate::error::AdminError;
use crate::input::fields::PathName;
use crate::input::handler::{Input, Outcome, Reply};
use crate::personal_data::{self, Leftovers};
use crate::state::Admin;
use admin_api::access::users::{AccountSummary, KeySummary, User, UserAccounts, UserErasure, UserKeys};
use axum::extract::State;
use base::clock::cluster_wall_us;
use ledger::model::{Credential, ScopeKind, UserId};
use store::batches::BatchStore;
use store::capture::CaptureIndex;
use store::error::StoreError;
use store::identity::{Key, ListPage, Owner, OwnerRef, PAGE_SIZE};

/// Lists the API keys to review when a user leaves. The user's own keys are revoked when the user is deleted. The
/// shared keys of the user's teams stay valid, even though the user may know their secrets.
pub(crate) async fn list_keys(
    State(admin): State<Admin>,
    principal: AdminPrincipal,
    PathName(reference): PathName,
    _: Input,
) -> Outcome<UserKeys> {
    let user = find_visible(&admin, &principal, ScopeKind::User, &reference).await?;
    let own_page = ListPage {
        user: Some(UserId(user.scope.id)),
        team: principal.restricted_team()?,
        with_subteams: true,
        ..ListPage::default()
    };
    let stop = collect_keys(&admin, own_page, |_| true).await?;
    let mut kept = Vec::new();
    for (team, _) in admin.identity.user_teams(UserId(user.scope.id)).await? {
        if principal.require_view(Some(team)).is_ok() {
            let team_keys = ListPage { team: Some(team), ..ListPage::default() };
            kept.extend(collect_keys(&admin, team_keys, |key| key.caller.user().is_none()).await?);
        }
    }
    Ok(Reply::ok(&UserKeys { user: user.settings.name, stop, stay: kept }))
}

async fn collect_keys(
    admin: &Admin,
    mut page: ListPage,
    include: fn(&Key) -> bool,
) -> Result<Vec<KeySummary>, AdminError> {
    let mut all = Vec::new();
    loop {
        let keys = admin.identity.list_keys(false, page.clone()).await?;
        let summary = |key: &Key| KeySummary {
            id: hex::encode(key.caller.key_id()),
            name: key.caller.key_name.to_string(),
            team: key.team_name(),
        };
        all.extend(keys.iter().filter(|key| include(key)).map(summary));
        if keys.len() < PAGE_SIZE as usize {
            return Ok(all);
        }
        page.after = keys.last().map(|key| key.caller.key_id().0);
    }
}

/// Lists the accounts that [`erase`] would erase.
pub(crate) async fn list_accounts(
    State(admin): State<Admin>,
    PathName(reference): PathName,
    _: Input,
) -> Outcome<UserAccounts> {
    let summary = |user: Owner| AccountSummary {
        id: hex::encode(user.scope.id),
        end_user: user.scope.is_end_user(),
        deleted: user.removed_at.is_some(),
        name: user.name.clone(),
    };
    let accounts = find_accounts(&admin, &reference).await?.into_iter().map(summary).collect();
    Ok(Reply::ok(&UserAccounts { accounts }))
}

async fn find_accounts(admin: &Admin, reference: &str) -> Result<Vec<Owner>, AdminError> {
    admin.identity.personal_accounts(&OwnerRef::parse(reference)).await.map_err(AdminError::from_lookup(reference))
}

/// Deletes a person's user records, unless already deleted, erases their data, and lists the data that remains.
///
/// Names are erased last, so that a request that fails midway can be repeated with the same name or email address.
pub(crate) async fn erase(
    State(admin): State<Admin>,
    principal: AdminPrincipal,
    PathName(reference): PathName,
    _: Input,
) -> Outcome<UserErasure> {
    let accounts = find_accounts(&admin, &reference).await?;
    let mut ids: Vec<String> = accounts.iter().map(|user| hex::encode(user.scope.id)).collect();
    let mut notes = Vec::new();
    for id in &ids {
        let (_, removed_settings) = remove_owner(&admin, &principal, ScopeKind::User, id).await?;
        notes.extend(removed_settings);
    }
    let batches = BatchStore::new(admin.identity.clone());
    let captures = CaptureIndex::new(admin.identity.clone());
    let mut leftovers = Leftovers::default();
    for user in &accounts {
        leftovers.running_batches += batches.erase_user(user, cluster_wall_us()).await.map_err(StoreError::Down)?;
        captures.erase_user(UserId(user.scope.id), cluster_wall_us()).await.map_err(StoreError::Down)?;
        notes.extend(rejections::erase_user(&admin.app, admin.capacity.leader(), UserId(user.scope.id)).await);
        if let Some(key) = user.end_user_key() {
            let unknown = admin.app.conversations.remove_for_end_user(key, UserId(user.scope.id)).await;
            leftovers.unattributed_responses += unknown.map_err(StoreError::Down)?;
            let files = batches.count_unattributed_files(key, cluster_wall_us()).await;
            leftovers.unattributed_files += files.map_err(StoreError::Down)?;
        }
    }
    leftovers.name_matches = admin.identity.anonymize_users(&accounts, &principal.actor).await?;
    let user = user_view(&find_visible(&admin, &principal, ScopeKind::User, &ids.remove(0)).await?);
    let remaining = personal_data::remaining(&leftovers);
    Ok(Reply::ok(&UserErasure { user: User { notes, ..user }, also_erased: ids, remaining }))
}

/// Removes a user's link to an identity provider account, and revokes the user's sign-ins and tokens. The next sign-in with the user's
/// verified email address creates a new link.
pub(crate) async fn unlink(
    State(admin): State<Admin>,
    principal: AdminPrincipal,
    PathName(reference): PathName,
    _: Input,
) -> Outcome<User> {
    let user = find(&admin, ScopeKind::User, &reference).await?;
    let keys = admin.identity.sign_in_keys(UserId(user.scope.id)).await?.into_iter();
    let keys: Vec<Credential> = keys.map(|id| Credential::Scope(id.scope())).collect();
    if !keys.is_empty() {
        admin.keys.revoke(keys, None).await?;
        admin.identity.invalidate_outdated();
    }
    admin.identity.unlink_user(&user, &principal.actor).await?;
    Ok(Reply::ok(&user_view(&find_visible(&admin, &principal, ScopeKind::User, &hex::encode(user.scope.id)).await?)))
}
