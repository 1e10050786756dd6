//! The routes for the cluster, telemetry and the marketplace.

use crate::routes::route::{Kind, Route, route};
use crate::routes::{cluster, database, events, marketplace};
use axum::routing::{delete, get, post, put};

pub(super) fn routes() -> Vec<Route> {
    use Kind::{Flag, Text, Texts, Whole};
    vec![
        route("get", "/database", "Show which database each node uses", get(database::show)),
        route("get", "/events", "List or follow the cluster's event log", get(events::list)).query(&[
            ("from", Whole),
            ("last", Whole),
            ("wait_ms", Whole),
        ]),
        route("get", "/events/{index}", "Get the cluster state at a log index or time", get(events::ledger_at)),
        route(
            "get",
            "/telemetry",
            "Show the telemetry data that is sent to the gateway's developers",
            get(cluster::telemetry),
        ),
        route(
            "get",
            "/marketplace",
            "Get the marketplace agreement and the models offered for sale",
            get(marketplace::show),
        ),
        route("post", "/marketplace/account", "Create a marketplace account", post(marketplace::sign_up))
            .body(&[("terms", Text), ("email", Text), ("name", Text), ("id", Text), ("code", Text)])
            .root_only()
            .audit_as("marketplace.account"),
        route(
            "post",
            "/marketplace/account/key",
            "Rotate the marketplace account's API key",
            post(marketplace::rotate_key),
        )
        .root_only()
        .audit_as("marketplace.key"),
        route(
            "put",
            "/marketplace/agreement",
            "Accept or decline the marketplace terms for buying or selling",
            put(marketplace::agree),
        )
        .body(&[("buying", Flag), ("selling", Flag), ("terms", Text)])
        .root_only()
        .audit_as("marketplace.agree"),
        route(
            "put",
            "/marketplace/access/{scope}",
            "Set the marketplace suppliers that a key or team can use",
            put(marketplace::allow),
        )
        .body(&[("external_suppliers", Texts)])
        .audit_as("marketplace.allow"),
        route(
            "put",
            "/marketplace/pools/{*pool}",
            "Offer a model's spare capacity on the marketplace",
            put(marketplace::publish),
        )
        .body(&[
            ("input_usd_per_million", Text),
            ("output_usd_per_million", Text),
            ("region", Text),
            ("share_percent", Whole),
            ("tokens_per_sec", Whole),
        ])
        .root_only()
        .audit_as("marketplace.publish"),
        route(
            "delete",
            "/marketplace/pools/{*pool}",
            "Stop offering a model on the marketplace",
            delete(marketplace::unpublish),
        )
        .root_only()
        .audit_as("marketplace.unpublish"),
        route(
            "get",
            "/marketplace/suppliers/{*model}",
            "List the marketplace suppliers for a model",
            get(marketplace::suppliers),
        ),
        route("get", "/marketplace/spend", "Get daily marketplace purchases and sales", get(marketplace::spend))
            .for_finance(),
        route("get", "/cluster", "Get the cluster status", get(cluster::status)).query(&[("thorough", Flag)]),
        route("get", "/cluster/backup", "Download a backup of the cluster state from this node", get(cluster::backup))
            .query(&[("whole", Flag)])
            .root_only(),
        route("post", "/cluster/members", "Add a node to the cluster as a non-voting member", post(cluster::add))
            .body(&[("id", Whole), ("addr", Text)])
            .root_only()
            .audit_as("cluster.add"),
        route("delete", "/cluster/members/{id}", "Remove a node from the cluster", delete(cluster::remove))
            .root_only()
            .audit_as("cluster.remove"),
        route(
            "post",
            "/cluster/members/{id}/promote",
            "Promote a non-voting member to a voter",
            post(cluster::promote),
        )
        .root_only()
        .audit_as("cluster.promote"),
        route("put", "/cluster/members/{id}/drain", "Drain a node before maintenance", put(cluster::drain))
            .root_only()
            .audit_as("cluster.drain"),
        route("delete", "/cluster/members/{id}/drain", "Return a drained node to service", delete(cluster::undrain))
            .root_only()
            .audit_as("cluster.undrain"),
        route(
            "post",
            "/cluster/members/{id}/fence",
            "Immediately release the capacity reserved by a failed node",
            post(cluster::fence),
        )
        .root_only()
        .audit_as("cluster.fence"),
        route(
            "post",
            "/cluster/upgrade",
            "Finalize an upgrade and enable the new version's features",
            post(cluster::finalize),
        )
        .root_only(),
        route("post", "/cluster/leader", "Transfer leadership to another voter", post(cluster::transfer))
            .body(&[("id", Whole)])
            .root_only()
            .audit_as("cluster.transfer"),
    ]
}
