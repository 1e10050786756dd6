//! The Cluster page: the status of each node, with buttons to drain a node and to back up the cluster state.

use crate::formatting::{count, or_dash};
use crate::layout::{Page, button, items, table};
use crate::ui::{Tone, badge, icon};
use crate::view::View;
use admin_api::cluster::database::{self, DatabaseNode};
use admin_api::cluster::members::{self, ClusterStatus};
use icondata_lu::LuDownload;
use maud::{Markup, html};

pub(crate) async fn page(view: &View) -> Page {
    let (cluster, databases) = tokio::join!(
        view.admin.fetch_optional(members::STATUS.request()),
        view.admin.fetch_optional(database::STATUS.request()),
    );
    let backup = html! {
        a.button href="/console/files/ledger.backup" download { (icon(LuDownload)) "Back up cluster state" }
    };
    Page::new("Cluster", nodes_table(view, cluster.as_ref(), &databases.unwrap_or_default().nodes))
        .with_description("The nodes that serve requests and share limits.")
        .with_actions(backup)
        .refresh_every(3)
}

fn nodes_table(view: &View, cluster: Option<&ClusterStatus>, databases: &[DatabaseNode]) -> Markup {
    let nodes = items(cluster, |cluster| &cluster.nodes);
    let several = nodes.len() > 1;
    let rows: Vec<Vec<Markup>> = nodes.iter().map(|node| {
        let id = node.id;
        // `draining`, `drained` or `fenced`. The field is absent while the node is in service.
        let part = node.part.as_ref();
        let is_leader = cluster.is_some_and(|cluster| cluster.leader_id == Some(id));
        let indexes = cluster.map(|cluster| cluster.committed_index).zip(node.applied_index);
        let database = databases.iter().find(|database| database.node == id);
        vec![
            html! { (id) @if is_leader { " " (badge(Tone::Info, "Leader")) } },
            html! { (node.addr) },
            html! {
                @if node.alive {
                    (badge(Tone::Success, "Healthy")) @if let Some(part) = part { " " (badge(Tone::Warning, part)) }
                } @else { (badge(Tone::Danger, "Not responding")) }
            },
            html! {
                @if let Some((committed, applied)) = indexes {
                    (count(committed.saturating_sub(applied))) " entries"
                } @else { "–" }
            },
            html! { (or_dash(node.version.as_ref())) },
            html! { (or_dash(database.and_then(|database| database.name.as_ref()))) },
            html! { @if several {
                @if part.is_some() { (button(view, &format!("delete /cluster/members/{id}/drain"), &[], "Undrain")) }
                @else { (button(view, &format!("put /cluster/members/{id}/drain"), &[], "Drain")) }
            } },
        ]
    }).collect();
    table(
        &["Node", "Address", "Status", "Replication lag", "Version", "Database", ""],
        cluster.is_some(),
        &rows,
        &html! { "No nodes found." },
    )
}
