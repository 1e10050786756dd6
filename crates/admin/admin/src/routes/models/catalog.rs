//! `/api/v1/admin/catalog`: updates, approvals and rollbacks of the provider catalog.

use crate::auth::principal::AdminPrincipal;
use crate::catalog::{self, StoredCatalog};
use crate::error::AdminError;
use crate::input::handler::{BodyInput, Input, Outcome, Reply};
use crate::state::Admin;
use admin_api::models::catalog::{ApproveCatalogRequest, CatalogStatus, RollBackCatalogRequest, UpdateCatalogRequest};
use axum::extract::State;
use base::format::plural;
use gateway_config::catalog::Catalog;
use std::collections::BTreeSet;

pub(crate) async fn show(State(admin): State<Admin>, _: Input) -> Outcome<CatalogStatus> {
    let stored = StoredCatalog::load(&admin).await?;
    Ok(Reply::ok(&stored.status(&stored.catalog)))
}

pub(crate) async fn update(
    State(admin): State<Admin>,
    principal: AdminPrincipal,
    mut input: BodyInput<UpdateCatalogRequest>,
) -> Outcome<CatalogStatus> {
    let UpdateCatalogRequest { files, dry_run } = input.body().await?;
    Ok(Reply::ok(&catalog::update(&admin, files, dry_run, &principal.actor).await?))
}

pub(crate) async fn approve(
    State(admin): State<Admin>,
    principal: AdminPrincipal,
    mut input: BodyInput<ApproveCatalogRequest>,
) -> Outcome<CatalogStatus> {
    let mut models = BTreeSet::from_iter(input.body().await?.models);
    let mut stored = StoredCatalog::load(&admin).await?;
    let mut next = Catalog::clone(&stored.catalog);
    if models.is_empty() {
        // The admin has seen only these changes.
        models.extend(stored.status(&next).held.into_iter().map(|change| change.model));
    }
    if let Some(model) = models.iter().find(|model| !next.approve(model)) {
        let problem = format!("No price of \"{model}\" needs approval. Use a name from `gateway catalog show`.");
        return Err(AdminError::invalid("models", problem));
    }
    let summary = format!("Approval of the prices of {}", plural(models.len() as u64, "model"));
    stored.save(&admin, &next, ("catalog.approve", summary), &principal.actor).await?;
    Ok(Reply::ok(&stored.status(&next)))
}

pub(crate) async fn roll_back(
    State(admin): State<Admin>,
    principal: AdminPrincipal,
    mut input: BodyInput<RollBackCatalogRequest>,
) -> Outcome<CatalogStatus> {
    let wanted = input.body().await?.version;
    let mut stored = StoredCatalog::load(&admin).await?;
    let earlier = admin.identity.catalog_version(wanted.unwrap_or(stored.version().saturating_sub(1))).await?;
    let summary = format!("Rollback to version {}", earlier.number);
    let next = jobs::blocking::run(move || earlier.catalog()).await;
    stored.save(&admin, &next, ("catalog.rollback", summary), &principal.actor).await?;
    Ok(Reply::ok(&stored.status(&next)))
}
