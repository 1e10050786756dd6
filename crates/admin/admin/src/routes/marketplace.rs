//! `/api/v1/admin/marketplace`: the marketplace agreement, access to suppliers, the models offered for sale, and
//! marketplace spend.

use super::Admin;
use super::fields::{Fields, PathName};
use super::principal::AdminPrincipal;
use super::quotas::find;
use crate::error::{AdminError, json};
use axum::body::Body;
use axum::extract::State;
use axum::response::Response;
use engine::marketplace::{Agreement, AgreementError, SignUpOutcome, TERMS_VERSION, TermsReply};
use gateway_config::Publication;
use http::StatusCode;
use serde_json::json as value;
use std::collections::BTreeSet;
use store::format;

impl From<AgreementError> for AdminError {
    fn from(cause: AgreementError) -> Self {
        match cause {
            AgreementError::NoAccount => Self::Conflict {
                field: "provider.marketplace.api_key".to_owned(),
                problem: "This gateway has no marketplace account. Run `gateway marketplace enable` to create one, or \
                    set `provider.marketplace.api_key` on every node."
                    .to_owned(),
            },
            AgreementError::Database(cause) => {
                tracing::warn!(%cause, "failed to save the marketplace settings");
                Self::Unavailable("the database".to_owned())
            }
        }
    }
}

async fn update_agreement(admin: &Admin, edit: impl Fn(&mut Agreement)) -> Result<Response, AdminError> {
    admin.app.marketplace.update_agreement(edit).await?;
    Ok(json(StatusCode::OK, &admin.app.marketplace.status_json()))
}

pub(super) async fn show(State(admin): State<Admin>) -> Response {
    json(StatusCode::OK, &admin.app.marketplace.status_json())
}

/// Records whether the operator accepts the marketplace terms.
pub(super) async fn agree(State(admin): State<Admin>, who: AdminPrincipal, body: Body) -> Result<Response, AdminError> {
    let mut fields = Fields::from_body(body).await?;
    let said = |fields: &mut Fields, field: &str| match fields.has(field) {
        true => fields.flag(field).map(Some),
        false => Ok(None),
    };
    let buying = said(&mut fields, "buying")?;
    let selling = said(&mut fields, "selling")?;
    let terms = fields.text("terms")?;
    fields.finish()?;
    let agrees = buying == Some(true) || selling == Some(true);
    if agrees && terms.as_deref() != Some(TERMS_VERSION) {
        return Err(AdminError::invalid(
            "terms",
            format!("You must accept the current version of the marketplace terms, which is {TERMS_VERSION}."),
        ));
    }
    if buying == Some(true) && admin.app.marketplace.is_max_price_unset() {
        return Err(AdminError::Conflict {
            field: "provider.marketplace.max_price_usd_per_million".to_owned(),
            problem: "Before you enable buying, set `provider.marketplace.max_price_usd_per_million` on every node to \
                the highest price that you will pay per million tokens."
                .to_owned(),
        });
    }
    let by = who.actor.to_string();
    let at_us = base::clock::wall_us();
    let reply = |agrees: bool| TermsReply { agrees, terms: TERMS_VERSION.to_owned(), by: by.clone(), at_us };
    update_agreement(&admin, |it| {
        buying.into_iter().for_each(|agrees| it.buying = Some(reply(agrees)));
        selling.into_iter().for_each(|agrees| it.selling = Some(reply(agrees)));
    })
    .await
}

/// Creates a marketplace account or verifies its email address, and stores the account's API key on all nodes.
pub(super) async fn sign_up(
    State(admin): State<Admin>,
    who: AdminPrincipal,
    body: Body,
) -> Result<Response, AdminError> {
    let mut fields = Fields::from_body(body).await?;
    let mut text = |field: &str| fields.text(field);
    let terms = text("terms")?;
    let email = text("email")?;
    let name = text("name")?;
    let id = text("id")?;
    let code = text("code")?;
    fields.finish()?;
    let market = &admin.app.marketplace;
    let made = match (id, code) {
        (Some(id), Some(code)) => market.verify_email(&id, &code).await.map(SignUpOutcome::Made),
        (None, None) => market.sign_up(&terms.unwrap_or_default(), email.as_deref(), name.as_deref()).await,
        _ => {
            return Err(AdminError::invalid(
                "code",
                "To verify a marketplace account, provide both the account `id` and the verification `code`.",
            ));
        }
    };
    match made.map_err(marketplace_error)? {
        SignUpOutcome::WaitsForCode(id) => {
            Ok(json(StatusCode::ACCEPTED, &value!({ "account": false, "waits_for_code": id })))
        }
        SignUpOutcome::Made(account) => {
            admin.settings.target_keys.store_account(account, who.actor.to_string()).await?;
            Ok(json(StatusCode::OK, &admin.app.marketplace.status_json()))
        }
    }
}

/// Rotates the account's API key. The previous key is rejected from then on.
pub(super) async fn rotate_key(State(admin): State<Admin>, who: AdminPrincipal) -> Result<Response, AdminError> {
    let account = admin.app.marketplace.rotate_key().await.map_err(marketplace_error)?;
    admin.settings.target_keys.store_account(account, who.actor.to_string()).await?;
    Ok(json(StatusCode::OK, &admin.app.marketplace.status_json()))
}

/// Sets the suppliers that a key or team can use. An empty list revokes the access.
pub(super) async fn allow(
    State(admin): State<Admin>,
    PathName(scope): PathName,
    body: Body,
) -> Result<Response, AdminError> {
    let mut fields = Fields::from_body(body).await?;
    let suppliers: BTreeSet<String> = fields.texts("external_suppliers")?.into_iter().collect();
    fields.finish()?;
    if !scope.starts_with("key:") && !scope.starts_with("team:") {
        return Err(AdminError::invalid("scope", "must be `key:NAME` or `team:NAME`"));
    }
    let scope = format::scope(find(&admin, &scope, None).await?.scope);
    update_agreement(&admin, |it| {
        it.allowed.insert(scope.clone(), suppliers.clone());
        it.allowed.retain(|_, suppliers| !suppliers.is_empty());
    })
    .await
}

pub(super) async fn publish(
    State(admin): State<Admin>,
    PathName(pool): PathName,
    body: Body,
) -> Result<Response, AdminError> {
    let mut fields = Fields::from_body(body).await?;
    let mut usd = |field: &str| fields.dollars(field).map(|nano| nano.unwrap_or(0) as f64 / 1e9);
    let input_usd_per_million = usd("input_usd_per_million")?;
    let output_usd_per_million = usd("output_usd_per_million")?;
    let usual = Publication::default();
    let share = fields.unsigned("share_percent", 100)?.and_then(|share| u8::try_from(share).ok());
    let publication = Publication {
        pool: pool.clone(),
        input_usd_per_million,
        output_usd_per_million,
        region: fields.text("region")?.unwrap_or_default(),
        share_percent: share.unwrap_or(usual.share_percent),
        tokens_per_sec: fields.limit("tokens_per_sec")?.unwrap_or(0),
        reference: fields.text("reference")?.unwrap_or_default(),
    };
    fields.finish()?;
    if let Some((field, problem)) = admin.app.marketplace.validate_publication(&publication) {
        return Err(AdminError::invalid(field, problem));
    }
    update_agreement(&admin, |it| drop(it.sold.insert(pool.clone(), Some(publication.clone())))).await
}

pub(super) async fn unpublish(State(admin): State<Admin>, PathName(pool): PathName) -> Result<Response, AdminError> {
    update_agreement(&admin, |it| drop(it.sold.insert(pool.clone(), None))).await
}

fn marketplace_error(problem: String) -> AdminError {
    AdminError::Conflict { field: "marketplace".to_owned(), problem }
}

pub(super) async fn suppliers(State(admin): State<Admin>, PathName(model): PathName) -> Result<Response, AdminError> {
    let found = admin.app.marketplace.list_suppliers(&model).await.map_err(marketplace_error)?;
    Ok(json(StatusCode::OK, &value!({ "model": model, "suppliers": found })))
}

pub(super) async fn spend(State(admin): State<Admin>) -> Result<Response, AdminError> {
    Ok(json(StatusCode::OK, &admin.app.marketplace.spend_summary().await.map_err(marketplace_error)?))
}
