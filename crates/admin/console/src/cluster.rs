//! The Cluster page: the status of each node and of backups, with buttons to drain a node and to download a backup.

mod backups;
mod checklist;

use crate::form_action::FormAction;
use crate::formatting::{count, took};
use crate::layout::{Page, button, items};
use crate::ui::{Cell, Column, Table, Tabs, Tile, Tone, Unit, badge, icon};
use crate::view::View;
use admin_api::cluster::database::{self, DatabaseNode};
use admin_api::cluster::members::{self, ClusterNode, ClusterStatus};
use icondata_lu::{LuDownload, LuServer};
use maud::{Markup, html};

const TABS: [(&str, &str); 2] = [("status", "Status"), ("checklist", "Production checklist")];
const COLUMNS: [Column; 8] = [
    Column::text("Node"),
    Column::text("Status"),
    Column::text("Role"),
    Column::text("Version"),
    Column::text("Database"),
    Column::number("Round trip"),
    Column::number("Replication lag"),
    Column::number("Actions"),
];

pub(crate) async fn page(view: &View) -> Page {
    let tabs = Tabs::new(view, &TABS);
    let page = match tabs.selected() {
        "checklist" => checklist::tab(view).await,
        _ => status_tab(view).await,
    };
    page.with_description("The nodes that serve requests and share limits.").with_header(html! { (tabs) })
}

async fn status_tab(view: &View) -> Page {
    let (cluster, databases, backup_status) = tokio::join!(
        view.admin.fetch_optional(members::STATUS.request()),
        view.admin.fetch_optional(database::STATUS.request()),
        view.admin.fetch_optional(admin_api::cluster::backups::STATUS.request()),
    );
    let databases = items(databases.as_ref(), |status| &status.nodes);
    let can_drain = view.is_root() && cluster.as_ref().is_some_and(|cluster| cluster.nodes.len() > 1);
    let rows =
        cluster.as_ref().map(|cluster| cluster.nodes.iter().map(|node| row(view, cluster, node, databases)).collect());
    let content = html! {
        @if let Some(cluster) = &cluster { (summary(cluster)) }
        (Table::new(view, "Nodes", &COLUMNS[..COLUMNS.len() - usize::from(!can_drain)], rows))
        (backups::section(view, backup_status.as_ref()))
    };
    let backup = html! { @if view.is_root() {
        // Without the attribute `download`, the browser shows an error page instead of a failed download.
        a.button href="/console/files/gateway.backup" { (icon(LuDownload)) "Download backup" }
    } };
    Page::new("Cluster", content).with_actions(backup).refresh_every(3)
}

fn summary(cluster: &ClusterStatus) -> Markup {
    let nodes = |is_counted: fn(&ClusterNode) -> bool| cluster.nodes.iter().filter(|node| is_counted(node)).count();
    let voters = nodes(|node| node.role != "learner");
    let spare = nodes(|node| node.role != "learner" && node.alive).saturating_sub(voters / 2 + 1);
    let tile = |label, value: usize| Tile::new(label, Unit::Count, Some(value as f64));
    html! {
        @if cluster.leader_id.is_none() || !cluster.reaches_majority() {
            p.notice { "This node cannot reach a leader and a majority of the cluster. Check the nodes below." }
        }
        @for difference in &cluster.file_differences { p.notice { (difference) } }
        div.tiles {
            (tile("Nodes", cluster.nodes.len()))
            (tile("In service", nodes(|node| node.alive && node.part.is_none())))
            (tile("Not responding", nodes(|node| !node.alive)))
            (tile("Node failures tolerated", spare))
        }
    }
}

fn row(view: &View, cluster: &ClusterStatus, node: &ClusterNode, databases: &[DatabaseNode]) -> Vec<Cell> {
    let role = match node.role.as_str() {
        _ if cluster.leader_id == Some(node.id) => "Leader",
        "learner" => "Non-voting",
        _ => "Follower",
    };
    let database = databases.iter().find(|database| database.node == node.id);
    let lag = node.applied_index.map(|applied| cluster.committed_index.saturating_sub(applied));
    let number = |value: Option<u64>, format: fn(u64) -> String| {
        value.map_or_else(|| Cell::optional(None), |value| Cell::number(value, &format(value)))
    };
    let id = node.id.to_string();
    let (action, label) = match node.part {
        Some(_) => (FormAction::at(&members::UNDRAIN, &id), "Undrain"),
        None => (FormAction::at(&members::DRAIN, &id), "Drain"),
    };
    vec![
        Cell::markup(html! { div.cell-with-icon {
            span.cell-icon { (icon(LuServer)) }
            div { "Node " (node.id) div.small { (node.addr) @if node.id == cluster.node_id { " (this node)" } } }
        } }),
        Cell::markup(status(node)),
        Cell::text(role),
        Cell::optional(node.version.as_deref()),
        Cell::optional(database.and_then(|database| database.name.as_deref())),
        number(node.round_trip_ms, |ms| took(ms * 1_000)),
        number(lag, |entries| format!("{} {}", count(entries), if entries == 1 { "entry" } else { "entries" })),
        Cell::markup(html! { div.cell-actions {
            (button(view, &action, &[], label))
        } }),
    ]
}

fn status(node: &ClusterNode) -> Markup {
    let (tone, status) = match node.part.as_deref() {
        Some("fenced") => (Tone::Danger, "Fenced"),
        _ if !node.alive => (Tone::Danger, "Not responding"),
        Some("drained") => (Tone::Neutral, "Drained"),
        Some(_) => (Tone::Warning, "Draining"),
        None => (Tone::Success, "Healthy"),
    };
    html! {
        (badge(tone, status))
        @if let Some(problem) = &node.refused { div.small.bad { (problem) } }
        @for warning in &node.warnings { div.small.warn { @match warning.as_str() {
            "certificate_expired" => "The certificate has expired.",
            "certificate_expires_soon" => "The certificate expires soon.",
            "clock_off" | "clocks_differ" => "The clock differs from other nodes.",
            other => (other),
        } } }
    }
}
