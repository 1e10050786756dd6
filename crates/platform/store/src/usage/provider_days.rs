//! Daily usage by model and target, grouped for comparison with a provider's invoice.

use super::summary::{COST_MAX, IS_CALL, TOKENS_MAX, capped_sum_sql};
use crate::db::Database;
use crate::db::sql::{Row, dynamic_sql};

/// The usage totals of one day's attempts that have the same model, target, service tier and billing status, for
/// comparison with a provider's invoice.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ProviderDay {
    /// The provider's name for the model, or the requested model if `legacy_pool` is set.
    pub model: String,
    /// The configured model that served the attempts, if an earlier release recorded them without an upstream name.
    pub legacy_pool: Option<String>,
    /// The target that was called.
    pub provider: String,
    /// The service tier.
    pub class: String,
    /// Whether some of the usage of these attempts had no known price.
    pub is_unpriced: bool,
    /// Whether the responses were interrupted or did not report their usage.
    pub is_incomplete: bool,
    /// The number of attempts.
    pub calls: u64,
    /// The number of charged tokens.
    pub tokens: u64,
    /// The cost in nano-USD. It includes later price corrections of these attempts, even corrections that were recorded
    /// in another month.
    pub cost_nano_usd: i64,
}

/// Returns the usage of the attempts that started in the time range `from..to` (wall-clock microseconds), for
/// comparison with a provider's invoice. There is one total per model, target, service tier and billing status.
pub async fn load_provider_day(database: &Database, [from, to]: [u64; 2]) -> Result<Vec<ProviderDay>, sqlx::Error> {
    let classes = gateway_config::prices::ServiceClass::ALL
        .map(|class| format!("WHEN billed LIKE '%class={0}' THEN '{0}'", class.name()))
        .join(" ");
    let text = format!(
        "SELECT coalesce(upstream_model, served_model, model) AS name, provider, \
         CASE WHEN served_model IS NULL THEN pool END AS legacy_pool, CASE {classes} ELSE 'standard' END AS class, \
         CASE WHEN incomplete = 'unpriced' AND carried_nano_usd IS NULL THEN 'unpriced' \
         WHEN status <> 'ok' OR incomplete <> 'unpriced' THEN 'broken' ELSE '' END AS flaw, \
         count(*) AS calls, {}, {}, CAST(coalesce(sum(carried_nano_usd), 0) AS BIGINT) AS carried \
         FROM usage_entries WHERE started_at >= $1 AND started_at < $2 AND {IS_CALL} GROUP BY 1, 2, 3, 4, 5",
        capped_sum_sql("charged_tokens", TOKENS_MAX),
        capped_sum_sql("cost_nano_usd", COST_MAX),
    );
    let read = |row: &Row| {
        let flaw = row.text("flaw")?;
        Ok(ProviderDay {
            model: row.text("name")?,
            legacy_pool: row.optional_text("legacy_pool")?,
            provider: row.text("provider")?,
            class: row.text("class")?,
            is_unpriced: flaw == "unpriced",
            is_incomplete: flaw == "broken",
            calls: row.unsigned("calls")?,
            tokens: row.unsigned("charged_tokens")?,
            cost_nano_usd: row.signed("cost_nano_usd")? + row.signed("carried")?,
        })
    };
    database.fetch_all(dynamic_sql(text).bind(from).bind(to)).await?.iter().map(read).collect()
}
