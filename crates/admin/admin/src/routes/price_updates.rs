//! Automatic price updates from a public catalog. Manually set prices are kept, and a change of more than 50% waits for
//! an admin's approval.

use super::Admin;
use super::fields::Fields;
use super::price_import::{ImportOptions, put};
use super::principal::AdminPrincipal;
use crate::download;
use crate::error::{AdminError, json};
use axum::extract::{Request, State};
use axum::response::Response;
use gateway_config::price_catalogue::{Catalogue, Selection, ServedModel};
use http::StatusCode;
use jobs::{Job, Schedule};
use serde_json::{Value, json as value};
use std::time::Duration;
use store::identity::Actor;

/// The change, in percent, above which a price update needs approval.
const APPROVAL_PERCENT: u64 = 50;

/// The finding kind for a price update that needs approval.
const FINDING: &str = "price_held";

/// The maximum size of the catalog. The current catalog is 2 MB.
const BYTES_MAX: usize = 64 << 20;

/// The timeout for downloading the catalog.
const DOWNLOAD_TIMEOUT: Duration = Duration::from_secs(60);

/// The delay before the first update, and before the first retry of a failed update.
const INITIAL_DELAY: Duration = Duration::from_secs(30);
const INITIAL_BACKOFF: Duration = Duration::from_secs(60);
const HOUR: Duration = Duration::from_secs(3_600);

/// Starts the job with which the leader updates prices from the catalog, if one is configured.
pub(super) fn start(admin: &Admin) {
    if admin.price_catalogue.url.is_empty() {
        return;
    }
    let interval = HOUR.saturating_mul(u32::try_from(admin.price_catalogue.every_hours).unwrap_or(24));
    let schedule = Schedule::every(interval).first_after(INITIAL_DELAY).retry(INITIAL_BACKOFF, interval);
    let job = Job::new("price-catalog").leader_only().needs_database();
    admin.app.jobs().schedule(job, schedule, admin.clone(), |admin| {
        Box::pin(async move {
            let changes = update(admin, false, &Actor::node()).await?;
            tracing::info!(changes = count_applied(&changes), "compared prices with the catalog");
            Ok(())
        })
    });
}

fn count_applied(changes: &[Value]) -> usize {
    changes.iter().filter(|change| ["new", "changed"].iter().any(|word| change["change"] == *word)).count()
}

/// `POST /api/v1/admin/price-updates`: updates prices from the catalog now. With `accept`, also applies the changes
/// that need approval.
pub(super) async fn update_now(
    State(admin): State<Admin>,
    who: AdminPrincipal,
    request: Request,
) -> Result<Response, AdminError> {
    let mut fields = Fields::from_body(request.into_body()).await?;
    let accept = fields.flag("accept")?;
    fields.finish()?;
    if admin.price_catalogue.url.is_empty() {
        let problem = "No price catalog is configured. Set `price_catalogue.url`, or import a file with `gateway \
            model price import FILE`.";
        return Err(AdminError::Conflict { field: "price_catalogue.url".to_owned(), problem: problem.to_owned() });
    }
    let changes = update(&admin, accept, &who.actor).await?;
    Ok(json(StatusCode::OK, &value!({ "changes": changes, "dry_run": false })))
}

async fn update(admin: &Admin, accept: bool, actor: &Actor) -> Result<Vec<Value>, AdminError> {
    let text = download::fetch_text(&admin.price_catalogue.url, DOWNLOAD_TIMEOUT, BYTES_MAX)
        .await
        .map_err(|why| AdminError::Unavailable(format!("the price catalog ({why})")))?;
    let served =
        serde_json::to_value(admin.prices.served_models()).and_then(serde_json::from_value::<Vec<ServedModel>>);
    let served = served.map_err(|_| AdminError::Internal)?;
    // The catalog is large and is parsed in full, so use a blocking thread.
    let selected = tokio::task::spawn_blocking(move || Selection::for_served(&Catalogue::parse(&text)?, &served)).await;
    let selected = selected.map_err(|_| AdminError::Internal)?;
    let selected = selected.map_err(|why| AdminError::Unavailable(format!("a valid price catalog ({why})")))?;
    let choice = ImportOptions { held: (!accept).then_some(APPROVAL_PERCENT), ..ImportOptions::default() };
    let changes = put(admin, selected.prices, choice, actor).await?;
    let held = changes.iter().filter(|change| change["change"] == "held");
    let sentence = |change: &Value| {
        let cost = |side: &str| {
            let per_million = |field: &str| change[side][field].as_u64().unwrap_or(0) as f64 / 1e6;
            format!(
                "${} input and ${} output",
                per_million("input_nano_usd_per_1k"),
                per_million("output_nano_usd_per_1k")
            )
        };
        let model = change["model"].as_str().unwrap_or_default();
        format!(
            "The catalog price of model \"{model}\" changed to {} per million tokens (currently {}), and the change \
             needs your approval",
            cost("catalogue"),
            cost("before")
        )
    };
    admin.app.set_notices(FINDING, held.map(sentence).collect());
    Ok(changes)
}
