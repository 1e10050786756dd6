//! The section of the Cluster page that shows which key backups need, and the status of scheduled backups.

use crate::formatting::{count, time, with_code_spans};
use crate::ui::{Cell, Column, EmptyState, Table, Tone, badge};
use crate::view::View;
use admin_api::cluster::backups::{self, BackupStatus, ScheduledBackup};
use icondata_lu::LuArchive;
use maud::{Markup, html};

const COLUMNS: [Column; 4] =
    [Column::text("File"), Column::text("Created"), Column::number("Node"), Column::number("Size")];

/// The number of backups that are listed. They fit on one page, because the page's tables share their page number.
const LISTED_MAX: usize = 5;

pub(super) fn section(view: &View, status: Option<&BackupStatus>) -> Markup {
    let known = status.filter(|status| status.state != backups::UNKNOWN);
    let rows = known.map(|status| status.backups.iter().take(LISTED_MAX).map(row).collect());
    let empty = if status.is_some_and(|status| status.state == backups::DISABLED) {
        let advice = "To schedule backups, add a [backups] section to every node's configuration file.";
        EmptyState::new(LuArchive, "Backups are not scheduled", advice)
    } else {
        EmptyState::new(LuArchive, "No backups yet", "Completed backups will appear here.")
    };
    html! {
        h2 { "Backups" }
        @if let Some(status) = status {
            p {
                "Backups are encrypted. To restore a backup, you need " (with_code_spans(&status.required_key))
                ". Keep a copy outside the cluster."
            }
        }
        @if let Some(status) = known { (summary(status)) }
        (Table::new(view, "Recent backups", &COLUMNS, rows).empty(empty))
    }
}

fn summary(status: &BackupStatus) -> Markup {
    let (Some(destination), Some(next_at)) = (&status.destination, &status.next_at) else { return html! {} };
    let (tone, label) = match status.state.as_str() {
        backups::CURRENT => (Tone::Success, "Current"),
        backups::MISSED => (Tone::Danger, "Missed"),
        backups::FAILING => (Tone::Warning, "Failing"),
        _ => (Tone::Neutral, "Pending"),
    };
    html! {
        p {
            (badge(tone, label)) " Every " (status.every_hours) " h to " code { (destination) }
            ". Next backup due: " (time(next_at)) "."
            @if status.backups.len() > LISTED_MAX {
                " To list older backups, run " code { "gateway cluster backup-status" } "."
            }
        }
        @if let Some(error) = &status.last_error { p.notice { (with_code_spans(error)) } }
    }
}

fn row(backup: &ScheduledBackup) -> Vec<Cell> {
    vec![
        Cell::text(&backup.name),
        Cell::markup(time(&backup.created_at)),
        Cell::number(backup.node, &backup.node.to_string()),
        Cell::number(backup.bytes, &format!("{} KiB", count(backup.bytes.div_ceil(1_024)))),
    ]
}
