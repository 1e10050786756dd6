//! `/api/v1/admin/keys`: creates, lists, shows, updates, rotates and revokes API keys. A plaintext key appears in only
//! one response.

mod settings;

pub(crate) use settings::{export, new_key, parse_settings, stored_tier, view};

use super::listing::{ListRequest, Listing};
use super::{effective, key_grants, lead_changes, member_keys};
use crate::auth::permissions;
use crate::auth::principal::{Action, AdminPrincipal};
use crate::dependents;
use crate::error::AdminError;
use crate::input::fields::{PathName, expected_version};
use crate::input::handler::{BodyInput, Input, Outcome, Reply, UnvalidatedBody};
use crate::routes::limits::{quotas, time_rules};
use crate::routes::models::rule_tenants;
use crate::routes::shared::{fallback_access, new_quotas, unpriced};
use crate::state::Admin;
use crate::tenants::effective_team;
use admin_api::access::keys::{
    ApiKey, CreateKeyRequest, KeyList, KeyRevocation, KeyWithSecret, ListKeysQuery, PendingRevocation,
    RotateKeyRequest, UpdateKeyRequest,
};
use admin_api::access::owners::ListOwnersQuery;
use axum::extract::State;
use base::clock::{cluster_wall_us, wall_us};
use http::{HeaderMap, StatusCode};
use ledger::model::{Credential, KeyId, Priority, ScopeKind};
use store::db::for_revocation;
use store::error::StoreError;
use store::format::{parse_id, rfc3339};
use store::identity::{IdempotentRequest, Key, KeyHash, KeyPatch, KeyRef};
use store::role::Role;
use store::usage::last_used;

/// The default time for which an API key's old secret stays valid after a rotation, in seconds.
const OVERLAP_S: u64 = 24 * 3_600;

pub(crate) async fn create(
    State(admin): State<Admin>,
    principal: AdminPrincipal,
    mut input: BodyInput<CreateKeyRequest>,
) -> Outcome<KeyWithSecret> {
    let (CreateKeyRequest { name, settings }, bytes) = input.body_with_bytes().await?;
    let idempotency = principal.idempotency_token(&input.head.headers, "keys", &bytes)?;
    if let Some(reply) = response_for_retry(&admin, idempotency.as_ref()).await? {
        return Ok(reply);
    }
    let mut change = parse_settings(&admin, &principal, None, settings).await?;
    if principal.restricted_team()?.is_some() {
        // A key that a team lead creates stays in one of the lead's teams, whichever teams its user has or joins.
        let team = effective_team(&admin, change.team.flatten(), change.user.flatten()).await?;
        change.team = Some(principal.restricted_to(team.and_then(|team| team.scope.team()))?);
    }
    let team = effective_team(&admin, change.team.flatten(), change.user.flatten()).await?;
    let has_team_priority = team.as_ref().is_some_and(|team| team.members.priority.is_some());
    let delegation =
        key_grants::new_key_delegation(&admin, &principal, has_team_priority && !key_grants::sets_priority(&change));
    if let Some(team) = team {
        member_keys::apply_defaults(&mut change, &team.members);
        if principal.restricted_team()?.is_some() {
            member_keys::check_team_bounds(&admin, &team, &change)?;
        }
    }
    let mut notes = model_warnings(&admin, change.models.as_deref());
    let new = new_key(&admin, &name, change, delegation);
    let (key, secret) = admin.identity.create_key(&new, idempotency.as_ref(), &principal.actor).await?;
    notes.extend(unpriced::note_for_key(&admin, &key.caller));
    notes.extend(fallback_access::notes_for_key(&admin, &key.caller));
    Ok(Reply::with_status(StatusCode::CREATED, &with_secret(ApiKey { notes, ..view(&key) }, secret.expose())))
}

/// Builds the response to creating or rotating an API key, from the key's `details` and its plaintext `secret`. No
/// other response contains the secret.
pub(crate) fn with_secret(details: ApiKey, secret: &str) -> KeyWithSecret {
    KeyWithSecret { key: Some(secret.to_owned()), details }
}

/// Returns the response for a retried request whose `Idempotency-Key` has already been processed, or `None` if the
/// request is new.
///
/// The response omits the API key's secret, which only the first response contained. A client that lost the first
/// response must rotate the API key.
pub(crate) async fn response_for_retry(
    admin: &Admin,
    idempotency: Option<&IdempotentRequest>,
) -> Result<Option<Reply<KeyWithSecret>>, AdminError> {
    let Some(idempotency) = idempotency else { return Ok(None) };
    let Some(id) = admin.identity.find_idempotent_result(idempotency).await? else { return Ok(None) };
    Ok(Some(Reply::ok(&KeyWithSecret { key: None, details: view(&find(admin, &id).await?) })))
}

/// Returns the API key whose name, ID or prefix is `reference`.
pub(crate) async fn find(admin: &Admin, reference: &str) -> Result<Key, AdminError> {
    admin.identity.key(&KeyRef::parse(reference)?).await.map_err(AdminError::from_lookup(reference))
}

pub(crate) async fn update(
    State(admin): State<Admin>,
    principal: AdminPrincipal,
    PathName(reference): PathName,
    mut input: BodyInput<UpdateKeyRequest>,
) -> Outcome<ApiKey> {
    // Permissions are checked after the body has arrived, so that a slow client cannot act on an outdated check.
    let body = input.unvalidated_body().await?;
    body.handle(|body| apply_update(admin, principal, reference, input.head.headers, body)).await
}

async fn apply_update(
    admin: Admin,
    principal: AdminPrincipal,
    reference: String,
    headers: HeaderMap,
    body: UnvalidatedBody<UpdateKeyRequest>,
) -> Outcome<ApiKey> {
    let current = find(&admin, &reference).await?;
    permissions::check_key_change(&admin, &principal, &current).await?;
    let UpdateKeyRequest { name, version, keep, settings } = body.validate()?;
    let version = expected_version(version, &headers)?;
    let mut change = KeyPatch { name, version, ..parse_settings(&admin, &principal, Some(&current), settings).await? };
    let mut notes = model_warnings(&admin, change.models.as_deref());
    let id = current.caller.key_id();
    let sets_priority = change.priority.is_some() || change.tier.is_some();
    authorize_change(&admin, &principal, &current, &mut change, keep).await?;
    if change.name.as_deref().is_some_and(|name| name != &*current.caller.key_name) {
        let scope = id.scope();
        notes.extend(rule_tenants::pin_name(&admin, &principal, scope, &current.caller.key_name).await?);
    }
    let key = admin.identity.update_key(&KeyRef::Id(id), &change, &principal.actor).await?;
    time_rules::pin_limits(&admin, id.scope(), &change.limits, sets_priority, keep, &principal).await?;
    notes.extend(new_quotas::note((id.scope(), &key.caller.key_name), &current.limits, &key.limits));
    notes.extend(unpriced::note_for_key(&admin, &key.caller));
    notes.extend(fallback_access::notes_for_key(&admin, &key.caller));
    Ok(Reply::ok(&ApiKey { notes, ..view(&key) }))
}

/// Authorizes a change to a key, for a route or a plan, and adds the restrictions that follow from the caller's role.
pub(crate) async fn authorize_change(
    admin: &Admin,
    principal: &AdminPrincipal,
    current: &Key,
    change: &mut KeyPatch,
    keep: bool,
) -> Result<(), AdminError> {
    if current.is_sign_in() && (change.user.is_some() || change.expires_at.is_some()) {
        return Err(AdminError::invalid(
            "id",
            "This key belongs to an SSO session, so you cannot change its user or its expiration time.",
        ));
    }
    if (current.is_disabled() || current.revoked_at.is_none()) && (change.user.is_some() || change.team.is_some()) {
        dependents::reject_reassignment(admin, current.caller.key_id()).await?;
    }
    if let Some(own_team) = principal.restricted_to(change.team.flatten().or(current.caller.team()))? {
        if current.is_sign_in() && change.team.is_some() {
            principal.require_root("Only an admin can change the team of a key that belongs to an SSO session.")?;
        }
        let team = effective_team(admin, Some(own_team), None).await?;
        team.map_or(Ok(()), |team| member_keys::check_team_bounds(admin, &team, change))?;
    }
    time_rules::check_keep(principal, keep)?;
    key_grants::update_delegation(admin, principal, current, change)?;
    lead_changes::check_key_change(admin, principal, current, change).await
}

pub(crate) async fn rotate(
    State(admin): State<Admin>,
    principal: AdminPrincipal,
    PathName(reference): PathName,
    input: BodyInput<RotateKeyRequest>,
) -> Outcome<KeyWithSecret> {
    let rotation = Rotation::read(&principal, &reference, input).await?;
    if let Some(response) = response_for_retry(&admin, rotation.idempotency.as_ref()).await? {
        return Ok(response);
    }
    let current = find(&admin, &reference).await?;
    permissions::check_key_change(&admin, &principal, &current).await?;
    if current.is_sign_in() {
        return Err(AdminError::invalid(
            "id",
            "This key belongs to an SSO session and cannot be rotated. Revoke it to sign the user out everywhere.",
        ));
    }
    let default_priority = Priority(admin.default_priority);
    principal.authorize(Action::ReissueKey(&current, default_priority))?;
    super::mcp_delegation::check_reissue(&admin, &principal, &current).await?;
    lead_changes::check_reissue(&admin, &principal, &current)?;
    let delegation = current.delegation.restricted_to(principal.role, default_priority);
    let team = principal.restricted_to(current.caller.team())?;
    key_grants::restrict_delegation(&admin, &principal, &current, delegation, team).await?;
    rotate_secret(&admin, &principal, &current, rotation).await
}

/// The options for rotating an API key: the request's idempotency key, if any, and the time for which the old secret
/// stays valid.
pub(crate) struct Rotation {
    pub(crate) idempotency: Option<IdempotentRequest>,
    overlap_s: u64,
}

impl Rotation {
    pub(crate) async fn read(
        principal: &AdminPrincipal,
        reference: &str,
        mut input: BodyInput<RotateKeyRequest>,
    ) -> Result<Self, AdminError> {
        let (RotateKeyRequest { overlap_s }, bytes) = input.body_with_bytes().await?;
        let idempotency = principal.idempotency_token(&input.head.headers, &format!("rotate {reference}"), &bytes)?;
        Ok(Self { idempotency, overlap_s: overlap_s.unwrap_or(OVERLAP_S) })
    }
}

/// Replaces an API key's secret and returns the new secret. Does not check permissions, so the request must already be
/// authorized.
pub(crate) async fn rotate_secret(
    admin: &Admin,
    principal: &AdminPrincipal,
    current: &Key,
    Rotation { idempotency: once, overlap_s }: Rotation,
) -> Outcome<KeyWithSecret> {
    let until = cluster_wall_us() + overlap_s * 1_000_000;
    let id = KeyRef::Id(current.caller.key_id());
    let before = if overlap_s == 0 { admin.identity.key_with_hashes(&id).await?.1 } else { Vec::new() };
    let (key, secret) = admin.identity.rotate_key(&id, until, once.as_ref(), &principal.actor).await?;
    if !before.is_empty() {
        // The ledger also receives this revocation through the database, but all nodes must reject the old secrets
        // immediately.
        let old_secrets = before.iter().map(|hash| Credential::Hash(hash.0)).collect();
        if let Err(error) = admin.keys.revoke(old_secrets, None).await {
            tracing::warn!(%error, "failed to revoke the old secrets of a rotated key immediately; other nodes will \
                reject them after a delay");
        }
        admin.identity.invalidate_outdated();
    }
    let key = if overlap_s == 0 { key_grants::mark_secret_private(admin, principal, key).await } else { key };
    Ok(Reply::ok(&with_secret(view(&key), secret.expose())))
}

pub(crate) async fn list(
    State(admin): State<Admin>,
    principal: AdminPrincipal,
    input: Input<ListKeysQuery>,
) -> Outcome<KeyList> {
    let ListKeysQuery { revoked, after, find, used, sort, limit, spend, team, user } = input.query()?;
    let query = ListOwnersQuery { after, find, used, sort, limit, spend, team };
    let request = ListRequest::new(&admin, &principal, ScopeKind::Key, query, user).await?;
    let Listing { items, next, total } = request.keys(revoked).await?;
    let fullest = |key: &Key| {
        let scope = key.caller.key_id().scope();
        quotas::fullest_quota(&admin, &key.limits.to_tenant_limits(scope, key.version, wall_us()), &key.model_quotas)
    };
    let with_usage = |(key, month_spend_nano_usd)| ApiKey {
        fullest_quota: used.then(|| fullest(&key)).flatten(),
        month_spend_nano_usd,
        ..view(&key)
    };
    let mut keys: Vec<ApiKey> = items.into_iter().map(with_usage).collect();
    fill_last_used(&admin, &mut keys).await;
    Ok(Reply::ok(&KeyList { keys, next, total }))
}

pub(crate) async fn show(
    State(admin): State<Admin>,
    principal: AdminPrincipal,
    PathName(reference): PathName,
    _: Input,
) -> Outcome<ApiKey> {
    let key = find(&admin, &reference).await?;
    principal.require_view(key.caller.team())?;
    let mut views = [ApiKey { effective: Some(effective::for_key(&admin, &key)), ..view(&key) }];
    fill_last_used(&admin, &mut views).await;
    Ok(Reply::ok(&views[0]))
}

/// Fills in the day on which each key was last used, if the database is available.
async fn fill_last_used(admin: &Admin, keys: &mut [ApiKey]) {
    let ids: Vec<KeyId> = keys.iter().filter_map(|key| parse_id(&key.id).map(KeyId)).collect();
    let Ok(times) = admin.identity.run_while_up(last_used(admin.identity.database(), &ids)).await else { return };
    for key in keys {
        let at = parse_id(&key.id).and_then(|id| times.get(&KeyId(id)));
        key.last_used_on = at.map(|at| admin.calendar().date(*at).to_string());
    }
}

pub(crate) async fn revoke(
    State(admin): State<Admin>,
    principal: AdminPrincipal,
    PathName(name): PathName,
    _: Input,
) -> Outcome<KeyRevocation> {
    revoke_key(&admin, &principal, &name).await
}

/// Authorizes and revokes the key whose name, ID or prefix is `name`.
pub(crate) async fn revoke_key(admin: &Admin, principal: &AdminPrincipal, name: &str) -> Outcome<KeyRevocation> {
    let reference = KeyRef::parse(name)?;
    let (id, expires_at, hashes) = match (admin.identity.key_to_revoke(&reference).await, &reference) {
        (Ok((caller, hashes)), _) => {
            principal.authorize(Action::ChangeKey(&caller, caller.role))?;
            // A lead can revoke the team's keys during a database outage, when these details are unknown.
            if principal.role == Role::TeamLead
                && let Ok((key, _)) = admin.identity.key_with_hashes(&KeyRef::Id(caller.key_id())).await
            {
                for_revocation(permissions::check_key_change(admin, principal, &key)).await?;
                principal.authorize(Action::RevokeKey(&key))?;
            }
            (caller.key_id(), caller.expires_at, hashes)
        }
        // The ledger needs only the key's ID.
        (Err(StoreError::Down(_)), KeyRef::Id(id)) => {
            principal.require_root(
                "While the database is unavailable, only a root_admin can revoke a key that the gateway has not \
                 cached.",
            )?;
            (*id, None, Vec::new())
        }
        (Err(error), _) => return Err(AdminError::from_lookup(name)(error)),
    };
    revoke_everywhere(admin, principal.clone(), id, expires_at, &hashes).await
}

/// Revokes an API key, first in the replicated cluster state and then in the database. Does not check permissions, so
/// the request must already be authorized.
pub(crate) async fn revoke_everywhere(
    admin: &Admin,
    principal: AdminPrincipal,
    id: KeyId,
    expires_at: Option<u64>,
    hashes: &[KeyHash],
) -> Outcome<KeyRevocation> {
    let key = Credential::Scope(id.scope());
    let secrets = hashes.iter().map(|hash| Credential::Hash(hash.0));
    // Revoke in the ledger first. It takes precedence over every store, regardless of what happens to the stores.
    admin.keys.revoke(secrets.chain([key]).collect(), expires_at).await?;
    admin.identity.invalidate_outdated();
    match for_revocation(admin.identity.revoke_key(&KeyRef::Id(id), &principal.actor)).await {
        Ok(key) => {
            let scope = id.scope();
            let mut notes =
                for_revocation(rule_tenants::pin_deleted(admin, &principal, scope, &key.caller.key_name)).await;
            notes.extend(for_revocation(dependents::remove(admin, &principal, scope)).await);
            Ok(Reply::ok(&KeyRevocation { details: Some(ApiKey { notes, ..view(&key) }), pending: None }))
        }
        Err(StoreError::Down(_) | StoreError::Indeterminate(_)) => {
            admin.identity.revoke_later(id, principal.actor);
            let revoked_at = rfc3339(cluster_wall_us());
            let pending = PendingRevocation { id: hex::encode(id), revoked_at, pending: "database".to_owned() };
            Ok(Reply::ok(&KeyRevocation { details: None, pending: Some(pending) }))
        }
        Err(error) => Err(error.into()),
    }
}

/// Returns a warning, with a spelling suggestion, for each entry of `models` that matches no served model. This is not
/// an error, because a key may refer to a model that will be added later.
fn model_warnings(admin: &Admin, models: Option<&[String]>) -> Vec<String> {
    models.unwrap_or_default().iter().filter_map(|model| admin.unknown_model_warning(model)).collect()
}
