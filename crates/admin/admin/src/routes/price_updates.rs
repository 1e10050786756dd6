//! Prices that keep themselves up to date by a public catalogue: those that people set stay, and one that would move by more than half waits for an
//! admin.

use super::Admin;
use super::fields::Fields;
use super::price_import::{Choice, put};
use super::who::Who;
use crate::error::{AdminError, json};
use axum::extract::{Request, State};
use axum::response::Response;
use engine::download;
use http::StatusCode;
use jobs::{Job, Schedule};
use serde_json::{Value, json as value};
use std::time::Duration;
use store::identity::Actor;
use store::price_catalogue::{Catalogue, Selection, ServedModel};

/// A price that would move by more percent waits.
const HELD_FROM: u64 = 50;

/// The kind of finding that says so.
const FINDING: &str = "price_held";

/// The longest catalogue; today's has two MB.
const BYTES_MAX: usize = 64 << 20;

/// How long it may take to come.
const WITHIN: Duration = Duration::from_secs(60);

/// The delay before the first update, and before the first retry of a failed update.
const FIRST: Duration = Duration::from_secs(30);
const FIRST_RETRY: Duration = Duration::from_secs(60);
const HOUR: Duration = Duration::from_secs(3_600);

/// Starts the job with which the leader updates prices from the catalog, if one is configured.
pub(super) fn start(admin: &Admin) {
    if admin.price_catalogue.url.is_empty() {
        return;
    }
    let interval = HOUR.saturating_mul(u32::try_from(admin.price_catalogue.every_hours).unwrap_or(24));
    let schedule = Schedule::every(interval).first_after(FIRST).retry(FIRST_RETRY, interval);
    let job = Job::new("price-catalog").leader_only().needs_database();
    admin.app.jobs().schedule(job, schedule, admin.clone(), |admin| {
        Box::pin(async move {
            let changes = update(admin, false, &Actor::node()).await?;
            tracing::info!(changes = set(&changes), "prices were compared with the catalogue");
            Ok(())
        })
    });
}

fn set(changes: &[Value]) -> usize {
    changes.iter().filter(|change| ["new", "changed"].iter().any(|word| change["change"] == *word)).count()
}

/// `POST /api/v1/admin/price-updates`: reads it now, and takes what waits where that is accepted.
pub(super) async fn now(State(admin): State<Admin>, who: Who, request: Request) -> Result<Response, AdminError> {
    let mut fields = Fields::of_body(request.into_body()).await?;
    let accept = fields.flag("accept")?;
    fields.done()?;
    if admin.price_catalogue.url.is_empty() {
        let problem = "no catalogue is configured: set `price_catalogue.url`, or `gateway price import FILE`";
        return Err(AdminError::Conflict { field: "price_catalogue.url".to_owned(), problem: problem.to_owned() });
    }
    let changes = update(&admin, accept, &who.actor).await?;
    Ok(json(StatusCode::OK, &value!({ "changes": changes, "dry_run": false })))
}

async fn update(admin: &Admin, accept: bool, actor: &Actor) -> Result<Vec<Value>, AdminError> {
    let text = download::text(&admin.price_catalogue.url, WITHIN, BYTES_MAX)
        .await
        .map_err(|why| AdminError::Unavailable(format!("the catalogue of prices ({why})")))?;
    let served = serde_json::to_value(admin.prices.served()).and_then(serde_json::from_value::<Vec<ServedModel>>);
    let served = served.map_err(|_| AdminError::Internal)?;
    // It is long, and read whole.
    let selected = tokio::task::spawn_blocking(move || Selection::of_served(&Catalogue::of(&text)?, &served)).await;
    let selected = selected.map_err(|_| AdminError::Internal)?;
    let selected = selected.map_err(|why| AdminError::Unavailable(format!("a catalogue that can be read ({why})")))?;
    let choice = Choice { held: (!accept).then_some(HELD_FROM), ..Choice::default() };
    let changes = put(admin, selected.prices, choice, actor).await?;
    let held = changes.iter().filter(|change| change["change"] == "held");
    let sentence = |change: &Value| {
        let cost = |side: &str| {
            let per_million = |field: &str| change[side][field].as_u64().unwrap_or(0) as f64 / 1e6;
            format!("${} and ${}", per_million("input_nano_usd_per_1k"), per_million("output_nano_usd_per_1k"))
        };
        let model = change["model"].as_str().unwrap_or_default();
        format!(
            "the catalogue has another price for {model}: {} for a million tokens, and until now {}",
            cost("catalogue"),
            cost("before")
        )
    };
    admin.app.set_notices(FINDING, held.map(sentence).collect());
    Ok(changes)
}
