//! `/api/v1/admin/keys`: creates, lists, shows, updates, rotates and revokes API keys. A plaintext key appears in only
//! one response.

use super::fields::{Fields, PathName, day, version};
use super::owners::{self, effective_team, team_id, user_id};
use super::principal::{Action, AdminPrincipal};
use super::time_rules;
use super::{Admin, key_grants, member_keys, permissions, quotas};
use crate::error::{AdminError, json};
use axum::extract::{Request, State};
use axum::response::Response;
use base::clock::cluster_wall_us;
use gateway_config::calendar::Calendar;
use http::StatusCode;
use ledger::model::{Credential, Priority, Scope, ScopeKind};
use serde::Serialize;
use store::format::rfc3339;
use store::identity::{
    IdempotentRequest, Key, KeyChange, KeyHash, KeyRef, Limits, ListPage, NewKey, OwnerRef, PAGE_SIZE, Role,
    RouteGroup, Scopes, StoreError, Tier, parse_id,
};
use store::usage::last_used;

/// The default time for which the old secret stays valid after a rotation. `OVERLAP_S_MAX` is the maximum.
const OVERLAP_S: u64 = 24 * 3_600;
const OVERLAP_S_MAX: u64 = 90 * 24 * 3_600;
const EXPIRES_S_MAX: u64 = 100 * 366 * 24 * 3_600;

/// The admin API representation of an API key. A limit of 0 means unlimited.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(crate) struct KeyView {
    /// The key's ID, as 32 hexadecimal digits.
    pub id: String,
    /// The first 12 characters of the key.
    pub prefix: String,
    /// The key's name.
    pub name: String,
    /// The key's tier.
    pub tier: Tier,
    /// The priority of the key's requests.
    pub priority: u8,
    /// The highest priority that the key's requests can ask for.
    pub priority_ceiling: u8,
    /// The key's limits.
    #[serde(flatten)]
    pub limits: Limits,
    /// The ID of the key's user.
    pub user_id: Option<String>,
    /// The name of the key's user.
    pub user: Option<String>,
    /// The ID of the key's team, or of its user's team.
    pub team_id: Option<String>,
    /// The name of the team in `team_id`.
    pub team: Option<String>,
    /// The route groups that the key can use. An empty list allows all but the admin routes.
    pub scopes: Vec<String>,
    /// The models that the key can use. An empty list allows all models.
    pub models: Vec<String>,
    /// The tag under which usage is reported if a request does not specify one.
    pub tag: Option<String>,
    /// The version, which every change increments.
    pub version: u64,
    /// The time at which the previous secret expires, during the grace period of a rotation.
    pub previous_until: Option<String>,
    /// The time at which the key was created, in RFC 3339 format.
    pub created_at: String,
    /// The time at which the key expires.
    pub expires_at: Option<String>,
    /// The time at which the key was revoked.
    pub revoked_at: Option<String>,
    /// The time at which the key was suspended. The key is rejected until it is resumed.
    pub suspended_at: Option<String>,
    /// The last day on which the key was used, in `quotas.time_zone`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_used_on: Option<String>,
    /// The profile that provides the key's limits.
    pub profile: Option<String>,
    /// The source from which the key was imported, e.g. `litellm:ID`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub origin: Option<String>,
    /// The part of a request that identifies the end user: a header name, or `user` for the body field.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub people_by: Option<String>,
    /// The profile that each of the key's end users gets.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub people_profile: Option<String>,
    /// The networks that the key's requests must come from. An empty list allows any network.
    pub allowed_ips: Vec<String>,
    /// The role of the key's creator; null for a key from an earlier release.
    pub created_by_role: Option<&'static str>,
    /// The quota with the highest utilization. This is present only in a list that was requested with `used`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub fullest_quota: Option<serde_json::Value>,
    /// Warnings about settings that are valid but may be a mistake.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub notes: Vec<String>,
}

impl From<&Key> for KeyView {
    fn from(key: &Key) -> Self {
        let caller = &key.caller;
        let [priority, ceiling] = key.effective_priorities();
        Self {
            id: hex::encode(caller.key_id),
            prefix: caller.key_prefix.to_string(),
            name: caller.key_name.to_string(),
            tier: caller.tier,
            priority: priority.0,
            priority_ceiling: ceiling.0,
            limits: key.limits,
            user_id: caller.user.map(hex::encode),
            user: key.user_name.clone(),
            team_id: caller.team.map(hex::encode),
            team: key.team_name.clone(),
            scopes: caller.scopes.names().map(str::to_owned).collect(),
            models: caller.models.iter().map(str::to_owned).collect(),
            tag: key.tag.clone(),
            version: key.version,
            previous_until: key.previous_until.filter(|until| *until > cluster_wall_us()).map(rfc3339),
            created_at: rfc3339(key.created_at),
            expires_at: caller.expires_at.map(rfc3339),
            revoked_at: key.revoked_at.map(rfc3339),
            suspended_at: key.suspended_at.map(rfc3339),
            last_used_on: None,
            profile: key.profile.clone(),
            origin: key.source.as_ref().map(|source| source.origin.clone()),
            people_by: caller.end_user_source().map(str::to_owned),
            people_profile: key.people_profile.clone(),
            allowed_ips: key.allowed_ips.to_strings(),
            created_by_role: key.delegation.creator.map(Role::as_str),
            fullest_quota: None,
            notes: Vec::new(),
        }
    }
}

/// The response for a new key or a new secret. This is the only response that contains the plaintext key.
#[derive(Serialize)]
pub(super) struct CreatedKeyView<'a> {
    pub(super) key: &'a str,
    #[serde(flatten)]
    pub(super) view: KeyView,
}

pub(super) async fn create(
    State(admin): State<Admin>,
    who: AdminPrincipal,
    request: Request,
) -> Result<Response, AdminError> {
    let (head, body) = request.into_parts();
    let (mut fields, bytes) = Fields::with_bytes(body).await?;
    let once = who.idempotency_token(&head.headers, "keys", &bytes)?;
    if let Some(answer) = replay_response(&admin, once.as_ref()).await? {
        return Ok(answer);
    }
    let mut new = NewKey::named(&fields.text("name")?.ok_or_else(|| AdminError::invalid("name", "is required"))?);
    let mut change = read_change(&admin, &who, None, &mut fields).await?;
    fields.finish()?;
    if let Some(own) = who.team()? {
        // A lead's key stays in her team, whichever teams its user has or joins.
        change.team = Some(Some(own));
    }
    let team = effective_team(&admin, change.team.flatten(), change.user.flatten()).await?;
    let has_team_priority = team.as_ref().is_some_and(|team| team.members.priority.is_some());
    new.delegation = key_grants::for_new_key(&admin, &who, has_team_priority && !key_grants::sets_priority(&change));
    if let Some(team) = team {
        member_keys::apply_defaults(&mut change, &team.members);
        if who.team()?.is_some() {
            member_keys::check_team_bounds(&admin, &team, &change)?;
        }
    }
    let mut notes = model_warnings(&admin, change.models.as_deref());
    (new.user, new.team) = (change.user.flatten(), change.team.flatten());
    apply_settings(&admin, &mut new, change);
    let (key, secret) = admin.identity.create_key(&new, once.as_ref(), &who.actor).await?;
    notes.extend(super::unpriced::note_for_key(&admin, &key.caller));
    let view = KeyView { notes, ..KeyView::from(&key) };
    Ok(json(StatusCode::CREATED, &CreatedKeyView { key: secret.expose(), view }))
}

/// Copies the requested settings to a new key, except for its owner.
pub(super) fn apply_settings(admin: &Admin, new: &mut NewKey, change: KeyChange) {
    new.tier = change.tier.unwrap_or(new.tier);
    // An explicit priority overrides the tier's priority. An explicitly chosen tier overrides the configured default.
    let default = change.tier.is_none().then_some(Priority(admin.default_priority));
    (new.priority, new.ceiling) = (change.priority.or(default), change.ceiling);
    new.limits = change.limits.apply_to(new.limits);
    new.scopes = change.scopes.unwrap_or_default();
    new.models = change.models.unwrap_or_default();
    new.tag = change.tag.unwrap_or_default();
    new.expires_at = change.expires_at.flatten();
    new.profile = change.profile.unwrap_or_default();
    new.people_by = change.people_by.unwrap_or_default();
    new.people_profile = change.people_profile.unwrap_or_default();
    new.allowed_ips = change.allowed_ips.unwrap_or_default();
    new.suspended_at = change.suspended.unwrap_or(false).then(cluster_wall_us);
}

/// Returns the response for a repeated idempotent request, if the request has already completed.
///
/// Only the first response contained the plaintext key. A client that lost that response must rotate the key.
pub(super) async fn replay_response(
    admin: &Admin,
    once: Option<&IdempotentRequest>,
) -> Result<Option<Response>, AdminError> {
    let Some(once) = once else { return Ok(None) };
    let Some(id) = admin.identity.find_completed(once).await? else { return Ok(None) };
    let key = admin.identity.key(&KeyRef::parse(&id)?).await.map_err(AdminError::with_name(&id))?;
    Ok(Some(json(StatusCode::OK, &KeyView::from(&key))))
}

pub(super) async fn update(
    State(admin): State<Admin>,
    who: AdminPrincipal,
    PathName(which): PathName,
    request: Request,
) -> Result<Response, AdminError> {
    let (head, body) = request.into_parts();
    let mut fields = Fields::from_body(body).await?;
    let now = admin.identity.key(&KeyRef::parse(&which)?).await.map_err(AdminError::with_name(&which))?;
    permissions::change_key(&admin, &who, &now).await?;
    let name = fields.text("name")?;
    let version = version(&mut fields, &head.headers)?;
    let keep = fields.flag("keep")?;
    let mut change = KeyChange { name, version, ..read_change(&admin, &who, Some(&now), &mut fields).await? };
    fields.finish()?;
    if now.is_sign_in() && (change.user.is_some() || change.expires_at.is_some()) {
        return Err(AdminError::invalid(
            "id",
            "This key belongs to an SSO session, so you cannot change its user or its expiration time.",
        ));
    }
    if let Some(own) = who.team()? {
        if now.is_sign_in() && change.team.is_some() {
            who.require_root("Only an admin can change the team of a sign-in key.")?;
        }
        let team = effective_team(&admin, Some(own), None).await?;
        team.map_or(Ok(()), |team| member_keys::check_team_bounds(&admin, &team, &change))?;
    }
    time_rules::check_keep(&who, keep)?;
    let mut notes = model_warnings(&admin, change.models.as_deref());
    let id = now.caller.key_id;
    let sets_priority = change.priority.is_some() || change.tier.is_some();
    key_grants::for_change(&admin, &who, &now, &mut change)?;
    let key = admin.identity.update_key(&KeyRef::Id(id), &change, &who.actor).await?;
    time_rules::pin_limits(&admin, Scope { kind: ScopeKind::Key, id }, &change.limits, sets_priority, keep, &who)
        .await?;
    notes.extend(super::unpriced::note_for_key(&admin, &key.caller));
    Ok(json(StatusCode::OK, &KeyView { notes, ..KeyView::from(&key) }))
}

pub(super) async fn rotate(
    State(admin): State<Admin>,
    who: AdminPrincipal,
    PathName(which): PathName,
    request: Request,
) -> Result<Response, AdminError> {
    let rotation = Rotation::read(&who, &which, request).await?;
    if let Some(response) = replay_response(&admin, rotation.once.as_ref()).await? {
        return Ok(response);
    }
    let now = admin.identity.key(&KeyRef::parse(&which)?).await.map_err(AdminError::with_name(&which))?;
    permissions::change_key(&admin, &who, &now).await?;
    if now.is_sign_in() {
        return Err(AdminError::invalid(
            "id",
            "This key belongs to an SSO session and cannot be rotated. Revoke it to sign the user out everywhere.",
        ));
    }
    let default_priority = Priority(admin.default_priority);
    who.authorize(Action::ReissueKey(&now, default_priority))?;
    let delegation = now.delegation.restricted_to(who.role, default_priority);
    key_grants::restrict(&admin, &who, &now, delegation, who.team()?).await?;
    rotate_secret(&admin, &who, &now, rotation).await
}

/// A request to rotate a key.
pub(super) struct Rotation {
    pub(super) once: Option<IdempotentRequest>,
    overlap_s: u64,
}

impl Rotation {
    pub(super) async fn read(who: &AdminPrincipal, which: &str, request: Request) -> Result<Self, AdminError> {
        let (head, body) = request.into_parts();
        let (mut fields, bytes) = Fields::with_bytes(body).await?;
        let once = who.idempotency_token(&head.headers, &format!("rotate {which}"), &bytes)?;
        let overlap_s = fields.unsigned("overlap_s", OVERLAP_S_MAX)?.unwrap_or(OVERLAP_S);
        fields.finish()?;
        Ok(Self { once, overlap_s })
    }
}

/// Gives a key a new secret. The caller has authorized this.
pub(super) async fn rotate_secret(
    admin: &Admin,
    who: &AdminPrincipal,
    now: &Key,
    Rotation { once, overlap_s }: Rotation,
) -> Result<Response, AdminError> {
    let until = cluster_wall_us() + overlap_s * 1_000_000;
    let id = KeyRef::Id(now.caller.key_id);
    let before = if overlap_s == 0 { admin.identity.secrets(&id).await?.1 } else { Vec::new() };
    let (key, secret) = admin.identity.rotate_key(&id, until, once.as_ref(), &who.actor).await?;
    if !before.is_empty() {
        // The ledger also receives this revocation through the database, but all nodes must reject the old secrets
        // immediately.
        let ended = before.iter().map(|hash| Credential::Hash(hash.0)).collect();
        if let Err(error) = admin.keys.revoke(ended, None).await {
            tracing::warn!(%error, "failed to revoke the old secrets of a rotated key immediately; other nodes will \
                reject them after a delay");
        }
        admin.identity.drop_revoked();
    }
    Ok(json(StatusCode::OK, &CreatedKeyView { key: secret.expose(), view: KeyView::from(&key) }))
}

pub(super) async fn list(
    State(admin): State<Admin>,
    who: AdminPrincipal,
    request: Request,
) -> Result<Response, AdminError> {
    let mut fields = Fields::from_query(request.uri())?;
    let revoked = fields.flag("revoked")?;
    let after = fields.text("after")?;
    let part = fields.text("find")?.unwrap_or_default();
    let used = fields.flag("used")?;
    fields.finish()?;
    let unknown = || AdminError::invalid("after", "must be an API key ID");
    let after = after.map(|text| parse_id(&text).ok_or_else(unknown)).transpose()?;
    let keys = admin.identity.list_keys(revoked, ListPage { after, part, team: who.team()?, user: None }).await?;
    let fullest = |key: &Key| {
        let scope = Scope { kind: ScopeKind::Key, id: key.caller.key_id };
        quotas::most_used_quota(&admin, &key.limits.tenant(scope, key.version), &key.model_quotas)
    };
    let shown = |key| KeyView { fullest_quota: used.then(|| fullest(key)).flatten(), ..KeyView::from(key) };
    let mut keys: Vec<KeyView> = keys.iter().map(shown).collect();
    fill_last_used(&admin, &mut keys).await;
    let next = if keys.len() == PAGE_SIZE as usize { keys.last().map(|key| key.id.clone()) } else { None };
    Ok(json(StatusCode::OK, &serde_json::json!({ "keys": keys, "next": next })))
}

pub(super) async fn show(
    State(admin): State<Admin>,
    who: AdminPrincipal,
    PathName(which): PathName,
) -> Result<Response, AdminError> {
    let key = admin.identity.key(&KeyRef::parse(&which)?).await.map_err(AdminError::with_name(&which))?;
    who.require_view(key.caller.team)?;
    let mut shown = [KeyView::from(&key)];
    fill_last_used(&admin, &mut shown).await;
    Ok(json(StatusCode::OK, &shown[0]))
}

/// Fills in the day on which each key was last used, if the database is available.
async fn fill_last_used(admin: &Admin, keys: &mut [KeyView]) {
    let ids: Vec<[u8; 16]> = keys.iter().filter_map(|key| parse_id(&key.id)).collect();
    let Ok(times) = admin.identity.while_up(last_used(admin.identity.database(), &ids)).await else { return };
    for key in keys {
        let at = parse_id(&key.id).and_then(|id| times.get(&id));
        key.last_used_on = at.map(|at| admin.calendar().date(*at).to_string());
    }
}

pub(super) async fn revoke(
    State(admin): State<Admin>,
    who: AdminPrincipal,
    PathName(name): PathName,
) -> Result<Response, AdminError> {
    let which = KeyRef::parse(&name)?;
    let (id, expires_at, hashes) = match (admin.identity.key_to_revoke(&which).await, &which) {
        (Ok((caller, hashes)), _) => {
            who.authorize(Action::ChangeKey(&caller))?;
            // A lead can revoke her team's keys during a database outage, when these details are unknown.
            if who.role == Role::TeamLead
                && let Ok(key) = admin.identity.key(&KeyRef::Id(caller.key_id)).await
            {
                permissions::change_key(&admin, &who, &key).await?;
                who.authorize(Action::RevokeKey(&key))?;
            }
            (caller.key_id, caller.expires_at, hashes)
        }
        // The ledger needs only the key's ID.
        (Err(StoreError::Down(_)), KeyRef::Id(id)) => {
            who.require_root(
                "While the database is unavailable, only a root_admin can revoke a key that the gateway has not \
                 cached.",
            )?;
            (*id, None, Vec::new())
        }
        (Err(error), _) => return Err(AdminError::with_name(&name)(error)),
    };
    revoke_everywhere(&admin, who, id, expires_at, &hashes).await
}

/// Revokes a key in the cluster and in the database. The caller has authorized this.
pub(super) async fn revoke_everywhere(
    admin: &Admin,
    who: AdminPrincipal,
    id: [u8; 16],
    expires_at: Option<u64>,
    hashes: &[KeyHash],
) -> Result<Response, AdminError> {
    let key = Credential::Scope(Scope { kind: ScopeKind::Key, id });
    let secrets = hashes.iter().map(|hash| Credential::Hash(hash.0));
    // Revoke in the ledger first. It takes precedence over every store, regardless of what happens to the stores.
    admin.keys.revoke(secrets.chain([key]).collect(), expires_at).await?;
    admin.identity.drop_revoked();
    match admin.identity.revoke_key(&KeyRef::Id(id), &who.actor).await {
        Ok(key) => Ok(json(StatusCode::OK, &KeyView::from(&key))),
        Err(StoreError::Down(_) | StoreError::Indeterminate(_)) => {
            admin.identity.revoke_later(id, who.actor);
            let now = rfc3339(cluster_wall_us());
            Ok(json(
                StatusCode::OK,
                &serde_json::json!({ "id": hex::encode(id), "revoked_at": now, "pending": "database" }),
            ))
        }
        Err(error) => Err(error.into()),
    }
}

/// Returns a warning for each model that is not served, with the closest existing name. A key may refer to a model that
/// will be added later.
fn model_warnings(admin: &Admin, models: Option<&[String]>) -> Vec<String> {
    models.unwrap_or_default().iter().filter_map(|model| admin.unknown_model(model)).collect()
}

/// Reads a key's settings from a request, except for its name and version.
pub(super) async fn read_change(
    admin: &Admin,
    who: &AdminPrincipal,
    now: Option<&Key>,
    fields: &mut Fields,
) -> Result<KeyChange, AdminError> {
    let mut change = KeyChange { limits: fields.limits()?, ..KeyChange::default() };
    change.tier = tier(fields)?;
    change.priority = priority(fields, "priority")?;
    change.ceiling = priority(fields, "priority_ceiling")?;
    if fields.has("scopes") {
        let scopes = Scopes::parse(fields.texts("scopes")?)?;
        change.scopes = Some(scopes);
    }
    if fields.has("models") {
        change.models = Some(fields.texts("models")?);
    }
    change.tag = fields.nullable_text("tag")?.map(Option::unwrap_or_default);
    if fields.has("expires_in_s") {
        change.expires_at = Some(match fields.unsigned("expires_in_s", EXPIRES_S_MAX)? {
            Some(0) => {
                return Err(AdminError::invalid(
                    "expires_in_s",
                    "must be at least 1, or null for a key that never expires",
                ));
            }
            seconds => seconds.map(|seconds| cluster_wall_us() + seconds * 1_000_000),
        });
    }
    change.user = match fields.nullable_text("user")? {
        Some(Some(user)) => Some(Some(user_id(admin, who, &user).await?)),
        other => other.map(|_| None),
    };
    change.team = match fields.nullable_text("team")? {
        Some(Some(team)) => {
            let team = team_id(admin, &team).await?;
            who.require_view(Some(team))?;
            Some(Some(team))
        }
        other => other.map(|_| None),
    };
    if change.scopes.is_some_and(|scopes| scopes.allows(RouteGroup::Admin)) {
        let user = change.user.unwrap_or(now.and_then(|key| key.caller.user));
        let role = match user {
            Some(user) => Some(admin.identity.owner(ScopeKind::User, &OwnerRef::Id(user)).await?.role),
            None => None,
        };
        who.authorize(Action::GrantScope(RouteGroup::Admin, role))?;
    }
    (change.profile, change.suspended) = (owners::profile(fields)?, fields.optional_bool("suspended")?);
    change.people_by = fields.nullable_text("people_by")?.map(|by| by.unwrap_or_default().trim().to_lowercase());
    change.people_profile = fields.nullable_text("people_profile")?.map(Option::unwrap_or_default);
    if change.people_by.as_ref().is_some_and(|by| !by.is_empty()) {
        admin.require_upgrade("keys that identify end users")?;
    }
    if change.scopes.is_some_and(|scopes| scopes.allows(RouteGroup::Own)) {
        if !now.is_some_and(|key| key.caller.scopes.allows(RouteGroup::Own)) {
            who.authorize(Action::GrantScope(RouteGroup::Own, None))?;
        }
        admin.require_upgrade("keys with the scope `own`")?;
    }
    change.allowed_ips = admin.read_allowed_ips(fields)?;
    if let Some(day) = day(fields, "expires_on")? {
        let of_now = now.map(|key| (key.caller.team, key.caller.user)).unwrap_or_default();
        let team = change.team.unwrap_or(of_now.0);
        let user = change.user.unwrap_or(of_now.1);
        change.expires_at = Some(Some(end_of_day(admin, day, team, user).await?));
    }
    Ok(change)
}

/// Returns the end of a day in the time zone of the key's team, or else in the time zone in which quotas reset.
async fn end_of_day(
    admin: &Admin,
    day: time::Date,
    team: Option<[u8; 16]>,
    user: Option<[u8; 16]>,
) -> Result<u64, AdminError> {
    let team = effective_team(admin, team, user).await?;
    let zone = team.and_then(|team| team.limits.time_zone.name().map(str::to_owned));
    let calendar = zone.and_then(|zone| Calendar::for_zone(&zone).ok());
    let calendar = calendar.as_ref().unwrap_or(&admin.quotas.calendar);
    let end = calendar.end_of_day(day.year(), u8::from(day.month()), day.day());
    let end = end.filter(|end| *end > cluster_wall_us());
    end.ok_or_else(|| AdminError::invalid("expires_on", "The expiration date must be today or later."))
}

pub(super) fn tier(fields: &mut Fields) -> Result<Option<Tier>, AdminError> {
    let wrong = || AdminError::invalid("tier", format!("must be one of {}", Tier::ALL.map(Tier::as_str).join(", ")));
    fields.text("tier")?.map(|tier| Tier::parse(&tier).ok_or_else(wrong)).transpose()
}

pub(super) fn priority(fields: &mut Fields, field: &str) -> Result<Option<Priority>, AdminError> {
    Ok(fields.unsigned(field, 9)?.and_then(|level| u8::try_from(level).ok()).map(Priority))
}
