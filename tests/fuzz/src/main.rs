//! A single binary that contains all fuzz targets, because building takes most of the time.
//!
//! `FUZZ_TARGET` selects the parser, e.g. `requests/chat`. The correctness checks are in `crates/core/dialects/src/fuzzing.rs`, and
//! the memory and time checks are in `cost.rs`. `run.sh` builds and runs each target.

#![no_main]

mod cost;
#[path = "../../../crates/core/dialects/tests/cost/inflate.rs"]
mod inflate;

use dialects::fuzzing;
use std::path::Path;
use std::sync::LazyLock;

/// The parser to fuzz, as a pair of input type and API format.
static TARGET: LazyLock<(String, String)> = LazyLock::new(|| {
    let target = std::env::var("FUZZ_TARGET").expect("FUZZ_TARGET names the reader, as in requests/chat");
    let (what, dialect) = target.split_once('/').expect("it is WHAT/DIALECT");
    (what.to_owned(), dialect.to_owned())
});

libfuzzer_sys::fuzz_target!(init: plant(), |data: &[u8]| cost::check(data, read));

/// Writes seed inputs from the fixtures into the `FUZZ_SEEDS` directory.
fn plant() {
    let (what, dialect) = &*TARGET;
    let Some(folder) = std::env::var_os("FUZZ_SEEDS") else { return };
    for (number, seed) in fuzzing::seeds(what, dialect).into_iter().enumerate() {
        std::fs::write(Path::new(&folder).join(format!("fixture-{number}")), seed).expect("the folder can be written");
    }
}

fn read(data: &[u8]) {
    let (what, dialect) = &*TARGET;
    match what.as_str() {
        "requests" if dialect == "embeddings" => fuzzing::embeddings(data),
        "requests" => fuzzing::request(dialect, data),
        "answers" => fuzzing::response(dialect, data),
        // The input determines the offsets at which the stream is split into chunks.
        "streams" => fuzzing::stream(dialect, data, &[data.len() / 2, usize::from(data.first().copied().unwrap_or(0))]),
        other => panic!("there are no {other}"),
    }
}
