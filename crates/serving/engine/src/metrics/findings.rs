//! What a node finds wrong with itself, and how much room it has.

use super::text::Family;
use store::usage::Journal;

/// Writes a gauge for each kind that stands, so that alerts go by it.
pub fn write(out: &mut Vec<u8>, kinds: &[String], journal: &Journal) {
    let mut family = Family::gauge(out, "tokligence_finding", "1 while `gateway doctor` finds this wrong");
    for kind in kinds {
        family.put(&[("kind", kind)], 1);
    }
    let mut family = Family::gauge(out, "tokligence_disk_free_bytes", "room left on the disk of data_dir");
    family.put(&[("of", "data_dir")], journal.disk().map_or(0, |(free, _)| free));
    let mut family =
        Family::gauge(out, "tokligence_usage_waiting_bytes", "what of the journal the database has not taken");
    family.put(&[("of", "journal")], journal.waiting_bytes());
    let open = jobs::blocking::in_place(|| std::fs::read_dir("/proc/self/fd").map_or(0, Iterator::count));
    let mut family = Family::gauge(out, "tokligence_open_files", "files and connections that the process has open");
    family.put(&[("of", "process")], open);
}
