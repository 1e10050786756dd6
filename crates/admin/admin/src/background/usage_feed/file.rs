//! The name and content of a feed file, as `docs/reference/usage-feed.md` specifies them.

use flate2::Compression;
use flate2::write::GzEncoder;
use gateway_config::calendar::Calendar;
use serde::Serialize;
use std::io::{self, BufWriter, Write};
use store::format::rfc3339;
use store::usage::UsageRow;

/// The version of the format. Adding a field does not change it.
const SCHEMA_VERSION: u32 = 1;

#[derive(Serialize)]
struct Line<'a> {
    schema_version: u32,
    revision: u64,
    date: String,
    #[serde(flatten)]
    record: &'a UsageRow,
}

/// Returns the file's name. The totals are in the name, so that every line is a record and one write is enough.
pub(super) fn name(now_us: u64, revision: u64, records: &[UsageRow]) -> String {
    let time = rfc3339(now_us);
    let date = time.split('T').next().unwrap_or_default();
    let cost: i128 = records.iter().filter_map(|record| record.cost_nano_usd).map(i128::from).sum();
    format!("usage-v{SCHEMA_VERSION}-{date}-{revision}.rows{}.cost{cost}.jsonl.gz", records.len())
}

/// Returns the records as compressed JSON Lines.
pub(super) fn encode(revision: u64, records: &[UsageRow], calendar: &Calendar) -> io::Result<Vec<u8>> {
    let mut writer = BufWriter::new(GzEncoder::new(Vec::new(), Compression::default()));
    for record in records {
        let line = Line { schema_version: SCHEMA_VERSION, revision, date: record.date(calendar), record };
        serde_json::to_writer(&mut writer, &line)?;
        writer.write_all(b"\n")?;
    }
    writer.into_inner()?.finish()
}
