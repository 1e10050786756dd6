//! The routes for prices, usage reports, corrections and invoices.

pub(crate) mod builtin_prices;
pub(crate) mod corrections;
pub(crate) mod external_spend;
pub(crate) mod focus_export;
pub(crate) mod invoices;
pub(crate) mod price_fields;
pub(crate) mod price_import;
pub(crate) mod prices;
pub(crate) mod usage;
pub(crate) mod usage_report;
pub(crate) mod usage_summary;
pub(crate) mod usage_trend;
pub(crate) mod usage_verification;

use crate::state::Admin;

/// Reloads the prices so that a change takes effect on this node immediately. Other nodes apply the change when they
/// next read the database.
pub(crate) async fn reload_prices(admin: &Admin) {
    if let Err(error) = admin.prices.refresh(&admin.identity).await {
        tracing::warn!(%error, "failed to reload prices, so the new price is not in effect on this node yet");
    }
}
