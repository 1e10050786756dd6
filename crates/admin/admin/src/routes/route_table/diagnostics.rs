//! The routes for active issues, explanations and previews.

use crate::routes::route::{Kind, Route, route, serve};
use crate::routes::{advice, alerts, doctor, explain_request, limit_impact, preview};
use admin_api::diagnostics as api;
use axum::routing::{get, post};

pub(super) fn routes() -> Vec<Route> {
    use Kind::{Flag, Objects, Text, Whole};
    const TIME_FIELDS: [(&str, Kind); 3] = [("last_s", Whole), ("from", Text), ("to", Text)];
    let damaged = [&TIME_FIELDS[..], &[("limit", Text), ("key", Text)]].concat();
    vec![
        route("get", "/doctor", "List active issues with their impact and suggested fixes", get(doctor::findings)),
        serve(api::alerts::TEST, alerts::test).read_only(),
        route(
            "get",
            "/refusals",
            "List recently rejected requests on this node or on all nodes",
            get(doctor::list_rejections),
        )
        .query(&[("id", Text), ("key", Text), ("reason", Text), ("limit", Whole), ("all_nodes", Flag)]),
        route(
            "get",
            "/activity",
            "List the keys with the most running, queued and rejected requests",
            get(doctor::activity),
        )
        .query(&[("all_nodes", Flag)]),
        route(
            "get",
            "/why",
            "Explain why a request was served, delayed or rejected",
            get(explain_request::explain_any),
        )
        .for_lead()
        .query(&[("id", Text), ("key", Text), ("at", Text)]),
        route(
            "post",
            "/preview",
            "Preview how limit changes would have affected past requests",
            post(preview::preview),
        )
        .for_lead()
        .body(&[&TIME_FIELDS[..], &[("changes", Objects), ("requests_max", Whole)]].concat())
        .read_only(),
        route(
            "get",
            "/advice",
            "Get recommendations for limits that are never reached or often reached",
            get(advice::advice),
        )
        .query(&[&TIME_FIELDS[..], &[("requests_max", Whole)]].concat()),
        route("get", "/damage", "Show which keys were rejected or charged under a limit", get(limit_impact::show))
            .query(&damaged),
        route(
            "post",
            "/damage",
            "Refund usage that was charged under a limit to the current quota periods",
            post(limit_impact::refund),
        )
        .body(&damaged)
        .self_audited(),
    ]
}
