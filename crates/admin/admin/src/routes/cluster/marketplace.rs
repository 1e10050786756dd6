//! `/api/v1/admin/marketplace`: the marketplace agreement, access to suppliers, the models offered for sale, and
//! marketplace spend.

use crate::auth::principal::AdminPrincipal;
use crate::changes::{audit, authorize};
use crate::dependents;
use crate::error::AdminError;
use crate::input::fields::PathName;
use crate::input::handler::{BodyInput, Input, Outcome, Reply};
use crate::routes::shared::limit_fields::parse_dollars;
use crate::state::Admin;
use crate::tenants::find_tenant;
use admin_api::Dollars;
use admin_api::cluster::marketplace::{
    self, CreateMarketplaceAccountRequest, MarketplaceSignUp, MarketplaceStatus, PublishMarketplaceModelRequest,
    SetMarketplaceAccessRequest, SetMarketplaceAgreementRequest,
};
use admin_api::cluster::marketplace_trades::{MarketplaceSpend, MarketplaceSupplierList};
use axum::extract::State;
use engine::marketplace::{AccountError, Agreement, AgreementError, SignUpOutcome, TERMS_VERSION, TermsReply};
use gateway_config::Publication;
use http::StatusCode;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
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

/// Deserializes marketplace JSON from the `engine` crate into the typed admin API response `T`.
fn from_engine<T: DeserializeOwned + Serialize>(json: &Value) -> Result<T, AdminError> {
    let response = T::deserialize(json).map_err(|cause| {
        tracing::error!(%cause, "the marketplace data does not match its response type");
        AdminError::Internal
    })?;
    debug_assert_eq!(serde_json::to_value(&response).ok().as_ref(), Some(json), "the response type is out of date");
    Ok(response)
}

fn current_status(admin: &Admin) -> Result<MarketplaceStatus, AdminError> {
    from_engine(&admin.app.marketplace.status_json())
}

async fn update_agreement(admin: &Admin, edit: impl Fn(&mut Agreement)) -> Outcome<MarketplaceStatus> {
    admin.app.marketplace.update_agreement(edit).await?;
    Ok(Reply::ok(&current_status(admin)?))
}

pub(crate) async fn status(State(admin): State<Admin>, _: Input) -> Outcome<MarketplaceStatus> {
    Ok(Reply::ok(&current_status(&admin)?))
}

/// Records whether the operator accepts the marketplace terms.
pub(crate) async fn set_agreement(
    State(admin): State<Admin>,
    principal: AdminPrincipal,
    mut input: BodyInput<SetMarketplaceAgreementRequest>,
) -> Outcome<MarketplaceStatus> {
    let SetMarketplaceAgreementRequest { buying, selling, terms } = input.body().await?;
    let buying = buying.into_value_or_empty();
    let selling = selling.into_value_or_empty();
    let agrees = buying == Some(true) || selling == Some(true);
    if agrees && terms.as_deref() != Some(TERMS_VERSION) {
        return Err(AdminError::invalid(
            "terms",
            format!(
                "You must accept version {TERMS_VERSION} of the marketplace terms. Read them with `gateway \
                 marketplace status`, then set `terms` to \"{TERMS_VERSION}\" (CLI: --accept-terms)."
            ),
        ));
    }
    if buying == Some(true) && admin.app.marketplace.is_max_price_unset() {
        return Err(AdminError::Conflict {
            field: "provider.marketplace.max_price_usd_per_million".to_owned(),
            problem: "Before you enable buying, set `provider.marketplace.max_price_usd_per_million` on every node. \
                This setting is the highest price that you are willing to pay per million tokens."
                .to_owned(),
        });
    }
    let by = principal.actor.to_string();
    let at_us = base::clock::wall_us();
    let reply = |agrees: bool| TermsReply { agrees, terms: TERMS_VERSION.to_owned(), by: by.clone(), at_us };
    update_agreement(&admin, |agreement| {
        buying.into_iter().for_each(|agrees| agreement.buying = Some(reply(agrees)));
        selling.into_iter().for_each(|agrees| agreement.selling = Some(reply(agrees)));
    })
    .await
}

/// Creates a marketplace account or verifies its email address, and stores the account's API key on all nodes.
pub(crate) async fn sign_up(
    State(admin): State<Admin>,
    principal: AdminPrincipal,
    mut input: BodyInput<CreateMarketplaceAccountRequest>,
) -> Outcome<MarketplaceSignUp> {
    let CreateMarketplaceAccountRequest { terms, email, name, id, code } = input.body().await?;
    let market = &admin.app.marketplace;
    let outcome = match (id, code) {
        (Some(id), Some(code)) => market.verify_email(&id, &code).await.map(SignUpOutcome::Created),
        (None, None) => market.sign_up(&terms.unwrap_or_default(), email.as_deref(), name.as_deref()).await,
        _ => {
            return Err(AdminError::invalid(
                "code",
                "To verify a marketplace account, provide both the account `id` and the verification `code`.",
            ));
        }
    };
    match outcome.map_err(marketplace_error)? {
        SignUpOutcome::AwaitingVerification(id) => {
            let pending = MarketplaceSignUp { account: false, waits_for_code: Some(id), settings: None };
            Ok(Reply::with_status(StatusCode::ACCEPTED, &pending))
        }
        SignUpOutcome::Created(account) => {
            admin.settings.target_keys.store_account(account, principal.actor.to_string()).await?;
            let MarketplaceStatus { account, settings } = current_status(&admin)?;
            Ok(Reply::ok(&MarketplaceSignUp { account, waits_for_code: None, settings: Some(settings) }))
        }
    }
}

/// Rotates the API key of the gateway's marketplace account. The previous key stops working.
pub(crate) async fn rotate_key(
    State(admin): State<Admin>,
    principal: AdminPrincipal,
    _: Input,
) -> Outcome<MarketplaceStatus> {
    let account = admin.app.marketplace.rotate_key().await.map_err(marketplace_error)?;
    admin.settings.target_keys.store_account(account, principal.actor.to_string()).await?;
    Ok(Reply::ok(&current_status(&admin)?))
}

/// Sets the suppliers that a key or team can use. An empty list revokes the access.
pub(crate) async fn set_access(
    admin: &Admin,
    principal: &AdminPrincipal,
    scope: &str,
    request: SetMarketplaceAccessRequest,
) -> Result<MarketplaceStatus, AdminError> {
    authorize(principal, &marketplace::SET_ACCESS.operation)?;
    let detail = serde_json::json!(request);
    let suppliers: BTreeSet<String> = request.external_suppliers.into_iter().collect();
    if !scope.starts_with("key:") && !scope.starts_with("team:") {
        return Err(AdminError::invalid("scope", "must be `key:NAME` or `team:NAME`"));
    }
    let tenant = find_tenant(admin, scope, None).await?.scope;
    if !suppliers.is_empty() {
        dependents::reject_deleted(admin, "scope", tenant).await?;
    }
    let edit = |agreement: &mut Agreement| {
        agreement.allowed.insert(format::scope(tenant), suppliers.clone());
        agreement.allowed.retain(|_, suppliers| !suppliers.is_empty());
    };
    admin.app.marketplace.update_agreement(edit).await?;
    audit(admin, principal, "marketplace.allow", "marketplace", scope, detail).await;
    current_status(admin)
}

pub(crate) async fn publish(
    State(admin): State<Admin>,
    PathName(pool): PathName,
    mut input: BodyInput<PublishMarketplaceModelRequest>,
) -> Outcome<MarketplaceStatus> {
    let PublishMarketplaceModelRequest {
        input_usd_per_million,
        output_usd_per_million,
        region,
        share_percent,
        tokens_per_sec,
        reference,
    } = input.body().await?;
    let usd = |field: &str, price: Option<Dollars>| {
        price.map_or(Ok(0), |price| parse_dollars(field, &price)).map(|nano| nano as f64 / 1e9)
    };
    let publication = Publication {
        pool: pool.clone(),
        input_usd_per_million: usd("input_usd_per_million", input_usd_per_million)?,
        output_usd_per_million: usd("output_usd_per_million", output_usd_per_million)?,
        region: region.unwrap_or_default(),
        share_percent: share_percent.unwrap_or(Publication::default().share_percent),
        tokens_per_sec: tokens_per_sec.unwrap_or(0),
        reference: reference.unwrap_or_default(),
    };
    if let Some((field, problem)) = admin.app.marketplace.validate_publication(&publication) {
        return Err(AdminError::invalid(field, problem));
    }
    update_agreement(&admin, |agreement| drop(agreement.sold.insert(pool.clone(), Some(publication.clone())))).await
}

pub(crate) async fn unpublish(
    State(admin): State<Admin>,
    PathName(pool): PathName,
    _: Input,
) -> Outcome<MarketplaceStatus> {
    update_agreement(&admin, |agreement| drop(agreement.sold.insert(pool.clone(), None))).await
}

fn marketplace_error(error: AccountError) -> AdminError {
    AdminError::Conflict { field: "marketplace".to_owned(), problem: error.to_string() }
}

pub(crate) async fn suppliers(
    State(admin): State<Admin>,
    PathName(model): PathName,
    _: Input,
) -> Outcome<MarketplaceSupplierList> {
    let suppliers = admin.app.marketplace.list_suppliers(&model).await.map_err(marketplace_error)?;
    Ok(Reply::ok(&MarketplaceSupplierList { model, suppliers: from_engine(&suppliers.into())? }))
}

/// Returns the spend report from the marketplace service unchanged, so that fields unknown to this release are
/// preserved.
pub(crate) async fn spend(State(admin): State<Admin>, _: Input) -> Outcome<MarketplaceSpend> {
    let report = admin.app.marketplace.spend_summary().await.map_err(marketplace_error)?;
    Ok(Reply::raw(crate::error::json(StatusCode::OK, &report)))
}
