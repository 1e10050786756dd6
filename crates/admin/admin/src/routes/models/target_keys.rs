//! `/api/v1/admin/target-keys`: replaces provider API keys while their targets are serving. No response contains a key.

use crate::auth::principal::AdminPrincipal;
use crate::error::AdminError;
use crate::input::fields::PathName;
use crate::input::handler::{BodyInput, Input, Outcome, Reply};
use crate::state::Admin;
use crate::targets::key_view::TargetKeyChange;
use admin_api::models::target_keys::{SetTargetKeyRequest, TargetKeyList, TargetKeyOptions, TargetKeyOutcome};
use axum::extract::State;
use gateway_config::Secret;
use store::audit::ExternalChange;

pub(crate) async fn list(State(admin): State<Admin>, _: Input) -> Outcome<TargetKeyList> {
    Ok(Reply::ok(&TargetKeyList { target_keys: admin.settings.target_keys.list().await }))
}

pub(crate) async fn set(
    State(admin): State<Admin>,
    PathName(target): PathName,
    principal: AdminPrincipal,
    mut input: BodyInput<SetTargetKeyRequest>,
) -> Outcome<TargetKeyOutcome> {
    let SetTargetKeyRequest { key, options: TargetKeyOptions { only, untested } } = input.body().await?;
    let key = key
        .filter(|key| !key.is_empty())
        .ok_or_else(|| AdminError::invalid("key", "Specify the new provider API key in `key`."))?;
    if Secret::is_local_source(&key) || Secret::new(&*key).provider_key().is_empty() {
        let problem = "The provider API key cannot be a reference to an environment variable, a file or a secret. \
             Send the key itself.";
        return Err(AdminError::invalid("key", problem));
    }
    change(
        &admin,
        &principal,
        TargetKeyChange {
            target,
            key: Some(key),
            only_this_target: only,
            skip_test: untested,
            by: principal.actor.to_string(),
        },
    )
    .await
}

pub(crate) async fn unset(
    State(admin): State<Admin>,
    PathName(target): PathName,
    principal: AdminPrincipal,
    input: Input<TargetKeyOptions>,
) -> Outcome<TargetKeyOutcome> {
    let TargetKeyOptions { only, untested } = input.query()?;
    change(
        &admin,
        &principal,
        TargetKeyChange {
            target,
            key: None,
            only_this_target: only,
            skip_test: untested,
            by: principal.actor.to_string(),
        },
    )
    .await
}

async fn change(admin: &Admin, principal: &AdminPrincipal, change: TargetKeyChange) -> Outcome<TargetKeyOutcome> {
    // The route audits only a successful change, but a rejected key has also reached the provider.
    let audit_test = admin.identity.record_audit(ExternalChange {
        actor: principal.actor.clone(),
        action: "target_key.test".to_owned(),
        target_kind: "target-key",
        target_name: change.target.clone(),
        detail: serde_json::json!({}),
    });
    Ok(Reply::ok(&admin.settings.target_keys.change(change, audit_test).await?))
}
