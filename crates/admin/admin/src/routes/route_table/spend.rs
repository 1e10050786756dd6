//! The routes for usage reports and prices.

use crate::routes::route::{Kind, Route, route};
use crate::routes::{
    builtin_prices, corrections, external_spend, invoices, price_import, price_updates, prices, usage,
};
use axum::routing::{delete, get, post, put};
use gateway_config::prices::OPTIONAL_PRICES;

pub(super) fn routes() -> Vec<Route> {
    use Kind::{Flag, Objects, Text, Texts, Whole};
    const PERIOD_FIELDS: [(&str, Kind); 4] = [("from", Text), ("to", Text), ("month", Text), ("through", Text)];
    let price = [
        ("dry_run", Flag),
        ("input_nano_usd_per_1k", Whole),
        ("output_nano_usd_per_1k", Whole),
        ("cached_input_nano_usd_per_1k", Whole),
        ("cache_write_nano_usd_per_1k", Whole),
        ("cache_write_1h_nano_usd_per_1k", Whole),
        ("free", Flag),
        ("rates", Objects),
        ("images", Objects),
        ("from", Text),
    ];
    let price: Vec<_> = price.into_iter().chain(OPTIONAL_PRICES.iter().map(|field| (field.name, Whole))).collect();
    vec![
        route(
            "put",
            "/spent-elsewhere",
            "Count spend from another gateway toward budgets",
            put(external_spend::record_spend),
        )
        .body(&[("rows", Objects)])
        .root_only()
        .self_audited(),
        route(
            "put",
            "/used-elsewhere",
            "Import usage history from another gateway into reports",
            put(external_spend::import_usage),
        )
        .body(&[("from", Text), ("rows", Objects)])
        .root_only()
        .audit_as("usage.elsewhere"),
        route("get", "/usage", "List or export usage records", get(usage::rows)).for_finance().query(
            &[
                &PERIOD_FIELDS[..],
                &[
                    ("after", Text),
                    ("limit", Whole),
                    ("format", Text),
                    ("latest", Flag),
                    ("key", Text),
                    ("model", Text),
                ],
            ]
            .concat(),
        ),
        route(
            "get",
            "/usage/summary",
            "Summarize usage by key, user, team, model, provider, tag, session, day or month",
            get(usage::summary),
        )
        .for_lead_and_finance()
        .query(
            &[
                &PERIOD_FIELDS[..],
                &[
                    ("by", Text),
                    ("format", Text),
                    ("key", Text),
                    ("user", Text),
                    ("team", Text),
                    ("model", Text),
                    ("provider", Text),
                    ("tag", Text),
                    ("top", Whole),
                ],
            ]
            .concat(),
        ),
        route("get", "/usage/verify", "Check usage records against the cluster's quota counters", get(usage::verify))
            .for_finance(),
        route("get", "/usage/corrections", "List price corrections and closed months", get(corrections::list))
            .for_finance(),
        route("put", "/usage/closed", "Permanently close a month and all earlier months", put(corrections::close))
            .for_finance()
            .body(&[("month", Text)])
            .audit_as("usage.close"),
        route("post", "/usage/reconcile", "Compare a provider's invoice with recorded usage", post(invoices::compare))
            .for_finance()
            .body(&[("vendor", Text), ("providers", Texts), ("time_zone", Text), ("lines", Objects)])
            .read_only(),
        route("get", "/usage/{request}", "Get the usage records for a request ID", get(usage::list_attempts)),
        route("get", "/prices", "List model prices", get(prices::list)).for_finance(),
        route("put", "/prices", "Import prices from a catalog, keeping manually set prices", put(price_import::import))
            .body(&[("prices", Objects), ("replace", Flag), ("dry_run", Flag)])
            .self_audited(),
        route("put", "/prices/{*model}", "Set a model's price", put(prices::set)).body(&price).self_audited(),
        route("delete", "/prices/{*model}", "Delete a model's prices", delete(prices::remove)).self_audited(),
        route("get", "/builtin-prices", "Show whether built-in list prices are enabled", get(builtin_prices::show))
            .for_finance(),
        route("put", "/builtin-prices", "Enable or disable built-in list prices", put(builtin_prices::set))
            .body(&[("enabled", Flag)])
            .self_audited(),
        route(
            "post",
            "/price-updates",
            "Update prices from the configured catalog now",
            post(price_updates::update_now),
        )
        .body(&[("accept", Flag)])
        .self_audited(),
    ]
}
