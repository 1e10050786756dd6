//! Automatic price updates from a public catalog. Manually set prices are kept, and a change of more than 50% waits for
//! an admin's approval.

use crate::auth::principal::AdminPrincipal;
use crate::download;
use crate::error::AdminError;
use crate::input::handler::{BodyInput, Outcome, Reply};
use crate::routes::spend::price_import::{ImportOptions, apply_catalog};
use crate::state::Admin;
use admin_api::spend::price_imports::{PriceChange, PriceImport, UpdatePricesRequest};
use admin_api::spend::prices::ModelPrice;
use axum::extract::State;
use gateway_config::price_catalogue::{Catalogue, Selection, ServedModel};
use jobs::{Job, Schedule};
use std::time::Duration;
use store::audit::Actor;

/// The size of a price change, in percent, above which an update from the price catalog is not applied until an admin
/// approves it.
const APPROVAL_PERCENT: u64 = 50;

/// The `kind` of the `gateway doctor` finding that reports a price update that is waiting for approval.
const FINDING: &str = "price_held";

/// The maximum size of a downloaded price catalog, in bytes. The current catalog is 2 MB.
const BYTES_MAX: usize = 64 << 20;

/// The timeout for downloading the catalog.
const DOWNLOAD_TIMEOUT: Duration = Duration::from_secs(60);

/// The delay between startup and the first automatic price update.
const INITIAL_DELAY: Duration = Duration::from_secs(30);
const INITIAL_BACKOFF: Duration = Duration::from_secs(60);
const HOUR: Duration = Duration::from_secs(3_600);

/// Starts the leader-only background job that periodically updates prices from the price catalog, if a catalog URL is
/// configured.
pub(crate) fn start(admin: &Admin) {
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

fn count_applied(changes: &[PriceChange]) -> usize {
    changes.iter().filter(|change| ["new", "changed"].contains(&change.change.as_str())).count()
}

/// Handles `POST /api/v1/admin/price-updates`, which updates prices from the catalog immediately. If the request sets
/// `accept`, changes larger than `APPROVAL_PERCENT` percent are applied too.
pub(crate) async fn update_now(
    State(admin): State<Admin>,
    principal: AdminPrincipal,
    mut input: BodyInput<UpdatePricesRequest>,
) -> Outcome<PriceImport> {
    let UpdatePricesRequest { accept } = input.body().await?;
    if admin.price_catalogue.url.is_empty() {
        let problem = "No price catalog is configured. Set `price_catalogue.url`, or import a file with `gateway \
            model price import FILE`.";
        return Err(AdminError::Conflict { field: "price_catalogue.url".to_owned(), problem: problem.to_owned() });
    }
    let changes = update(&admin, accept, &principal.actor).await?;
    Ok(Reply::ok(&PriceImport { changes, dry_run: false }))
}

async fn update(admin: &Admin, accept: bool, actor: &Actor) -> Result<Vec<PriceChange>, AdminError> {
    let text = download::fetch_text(&admin.price_catalogue.url, DOWNLOAD_TIMEOUT, BYTES_MAX)
        .await
        .map_err(|error| AdminError::Unavailable(format!("the price catalog ({error})")))?;
    let served =
        serde_json::to_value(admin.prices.served_models()).and_then(serde_json::from_value::<Vec<ServedModel>>);
    let served = served.map_err(|_| AdminError::Internal)?;
    // The catalog is large and is parsed in full, so use a blocking thread.
    let selected = jobs::blocking::try_run(move || Selection::for_served(&Catalogue::parse(&text)?, &served)).await;
    let selected = selected.map_err(|_| AdminError::Internal)?;
    let selected = selected.map_err(|error| AdminError::Unavailable(format!("a valid price catalog ({error})")))?;
    let options =
        ImportOptions { change_percent_max: (!accept).then_some(APPROVAL_PERCENT), ..ImportOptions::default() };
    let changes = apply_catalog(admin, selected.prices, options, actor).await?;
    let held = changes.iter().filter(|change| change.change == "held");
    admin.app.set_notices(FINDING, held.map(approval_notice).collect());
    Ok(changes)
}

fn approval_notice(change: &PriceChange) -> String {
    let describe = |price: Option<&ModelPrice>| {
        let nano_per_1k = price.map_or([0; 2], |price| [price.input_nano_usd_per_1k, price.output_nano_usd_per_1k]);
        let [input, output] = nano_per_1k.map(base::format::price_per_million);
        format!("{input} input and {output} output")
    };
    format!(
        "The catalog price of model \"{}\" changed to {} per million tokens (currently {}), and the change needs your \
         approval",
        change.model,
        describe(change.catalogue.as_ref()),
        describe(change.before.as_ref())
    )
}
