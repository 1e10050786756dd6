//! Converts a stored API key to its API form.

use crate::routes::shared::limit_fields;
use admin_api::access::keys::{ApiKey, KeyWithSecret};
use base::clock::cluster_wall_us;
use store::format::rfc3339;
use store::identity::Key;

/// Converts a stored API key to its admin API representation. `last_used_on`, `fullest_quota` and `notes` are left
/// empty, because only some endpoints fill them in.
pub(crate) fn view(key: &Key) -> ApiKey {
    // Every field is listed, so that a new setting cannot be left out of the response by accident.
    let Key {
        caller,
        limits,
        user_name,
        team_name,
        tag,
        version,
        created_at,
        previous_until,
        revoked_at,
        profile,
        suspended_at,
        source,
        end_user_profile: people_profile,
        allowed_ips,
        delegation,
        own_team: _,
        updated_at: _,
        disabled: _,
        rejected_since: _,
        model_quotas: _,
        admin_settings: _,
        team_members: _,
        owner_is_member: _,
    } = key;
    let [priority, ceiling] = key.effective_priorities();
    ApiKey {
        id: hex::encode(caller.key_id()),
        prefix: caller.key_prefix.to_string(),
        name: caller.key_name.to_string(),
        tier: caller.tier.as_str().to_owned(),
        priority: priority.0,
        priority_ceiling: ceiling.0,
        limits: limit_fields::view(limits),
        user_id: caller.user().map(hex::encode),
        user: user_name.clone(),
        team_id: caller.team().map(hex::encode),
        team: team_name.clone(),
        scopes: caller.scopes.names().map(str::to_owned).collect(),
        models: caller.models.iter().map(str::to_owned).collect(),
        tag: tag.clone(),
        version: *version,
        previous_until: previous_until.filter(|until| *until > cluster_wall_us()).map(rfc3339),
        created_at: rfc3339(*created_at),
        expires_at: caller.expires_at.map(rfc3339),
        revoked_at: revoked_at.map(rfc3339),
        suspended_at: suspended_at.map(rfc3339),
        last_used_on: None,
        profile: profile.clone(),
        origin: source.as_ref().map(|source| source.origin.clone()),
        people_by: caller.end_user_source().map(str::to_owned),
        people_profile: people_profile.clone(),
        allowed_ips: allowed_ips.to_strings(),
        created_by_role: delegation.creator.map(|role| role.as_str().to_owned()),
        fullest_quota: None,
        month_spend_nano_usd: None,
        notes: Vec::new(),
    }
}

/// Builds the response to creating or rotating an API key, from the key's `details` and its plaintext `secret`. No
/// other response contains the secret.
pub(crate) fn with_secret(details: ApiKey, secret: &str) -> KeyWithSecret {
    KeyWithSecret { key: Some(secret.to_owned()), details }
}
