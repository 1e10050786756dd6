//! User offboarding: lists the keys that would be revoked or kept, and erases the user's identity.

use super::{Users, remove, show};
use crate::error::{AdminError, json};
use crate::routes::Admin;
use crate::routes::fields::PathName;
use crate::routes::principal::AdminPrincipal;
use axum::extract::State;
use axum::response::Response;
use http::StatusCode;
use ledger::model::{Credential, Scope, ScopeKind};
use serde_json::{Value, json as value};
use store::identity::{Key, ListPage, OwnerRef, PAGE_SIZE};

/// Lists the user's own keys, which are revoked with the user, and the team's application keys, which the user may know
/// but which stay valid.
pub(in crate::routes) async fn list_keys(
    State(admin): State<Admin>,
    who: AdminPrincipal,
    PathName(which): PathName,
) -> Result<Response, AdminError> {
    let person =
        admin.identity.owner(ScopeKind::User, &OwnerRef::parse(&which)).await.map_err(AdminError::with_name(&which))?;
    who.require_view_owner(&person)?;
    let own = ListPage { user: Some(person.scope.id), team: who.team()?, ..ListPage::default() };
    let stop = collect_keys(&admin, own, |_| true).await?;
    let mut stay = Vec::new();
    for (team, _) in admin.identity.user_teams(person.scope.id).await? {
        if who.require_view(Some(team)).is_ok() {
            let of_team = ListPage { team: Some(team), ..ListPage::default() };
            stay.extend(collect_keys(&admin, of_team, |key| key.caller.user.is_none()).await?);
        }
    }
    Ok(json(StatusCode::OK, &value!({ "user": person.name, "stop": stop, "stay": stay })))
}

async fn collect_keys(admin: &Admin, mut page: ListPage, is_meant: fn(&Key) -> bool) -> Result<Vec<Value>, AdminError> {
    let mut all = Vec::new();
    loop {
        let keys = admin.identity.list_keys(false, page.clone()).await?;
        let shown = |key: &Key| value!({ "id": hex::encode(key.caller.key_id), "name": &*key.caller.key_name, "team": key.team_name });
        all.extend(keys.iter().filter(|key| is_meant(key)).map(shown));
        if keys.len() < PAGE_SIZE as usize {
            return Ok(all);
        }
        page.after = keys.last().map(|key| key.caller.key_id);
    }
}

/// Deletes a user if necessary, and erases the user's names from the database.
pub(in crate::routes) async fn erase(
    State(admin): State<Admin>,
    who: AdminPrincipal,
    PathName(which): PathName,
) -> Result<Response, AdminError> {
    let person =
        admin.identity.owner(ScopeKind::User, &OwnerRef::parse(&which)).await.map_err(AdminError::with_name(&which))?;
    let id = hex::encode(person.scope.id);
    remove::<Users>(State(admin.clone()), who.clone(), PathName(id.clone())).await?;
    admin.identity.anonymize_user(&person, &who.actor).await?;
    show::<Users>(State(admin), who, PathName(id)).await
}

/// Removes a user's link to an identity provider account, and revokes the user's sign-ins and tokens. The next sign-in with the user's
/// verified email address creates a new link.
pub(in crate::routes) async fn unlink(
    State(admin): State<Admin>,
    who: AdminPrincipal,
    PathName(which): PathName,
) -> Result<Response, AdminError> {
    let user =
        admin.identity.owner(ScopeKind::User, &OwnerRef::parse(&which)).await.map_err(AdminError::with_name(&which))?;
    let keys = admin.identity.sign_in_keys(user.scope.id).await?.into_iter();
    let keys: Vec<Credential> = keys.map(|id| Credential::Scope(Scope { kind: ScopeKind::Key, id })).collect();
    if !keys.is_empty() {
        admin.keys.revoke(keys, None).await?;
        admin.identity.drop_revoked();
    }
    admin.identity.unlink_user(&user, &who.actor).await?;
    show::<Users>(State(admin), who, PathName(hex::encode(user.scope.id))).await
}
