//! Exports the issues that a node has detected in itself, and its disk and file usage.

use super::text::Family;
use store::usage::Journal;

/// Writes a Prometheus gauge for each kind of active operational issue in `kinds`, for use in alerts. Also writes
/// gauges for free disk space, for open files, and for the size of the usage records that are not yet in the database.
pub fn write(out: &mut Vec<u8>, kinds: &[String], journal: &Journal) {
    let mut family = Family::gauge(
        out,
        "tokligence_finding",
        "Active issues that `gateway doctor` reports. Each kind of issue has a series with the value 1 while it lasts.",
    );
    for kind in kinds {
        family.write_series(&[("kind", kind)], 1);
    }
    let mut family =
        Family::gauge(out, "tokligence_disk_free_bytes", "Free space on the disk that contains the data directory.");
    family.write_series(&[("of", "data_dir")], journal.disk_free_and_total().map_or(0, |(free, _)| free));
    let mut family = Family::gauge(
        out,
        "tokligence_usage_waiting_bytes",
        "Size of the usage records that have not been written to the database yet.",
    );
    family.write_series(&[("of", "journal")], journal.unshipped_bytes());
    let open = jobs::blocking::in_place(base::os::open_file_count);
    let mut family = Family::gauge(out, "tokligence_open_files", "Files and connections that the process has open.");
    family.write_series(&[("of", "process")], open);
}
