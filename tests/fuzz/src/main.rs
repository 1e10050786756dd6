//! Every fuzz target in one program, since most of the time goes into building it: `FUZZ_TARGET` names the reader, as in
//! `requests/chat`. The checks are in `dialects/src/fuzzing.rs`, and those of memory and time in `cost.rs`. `run.sh` builds and runs each target.

#![no_main]

mod cost;
#[path = "../../dialects/tests/cost/inflate.rs"]
mod inflate;

use dialects::fuzzing;
use std::path::Path;
use std::sync::LazyLock;

/// Which reader.
static TARGET: LazyLock<(String, String)> = LazyLock::new(|| {
    let target = std::env::var("FUZZ_TARGET").expect("FUZZ_TARGET names the reader, as in requests/chat");
    let (what, dialect) = target.split_once('/').expect("it is WHAT/DIALECT");
    (what.to_owned(), dialect.to_owned())
});

libfuzzer_sys::fuzz_target!(init: plant(), |data: &[u8]| cost::check(data, read));

/// Writes what the fixtures say into the folder of inputs.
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
        "answers" => fuzzing::answer(dialect, data),
        // Cut at places that the input itself chooses.
        "streams" => fuzzing::stream(dialect, data, &[data.len() / 2, usize::from(data.first().copied().unwrap_or(0))]),
        other => panic!("there are no {other}"),
    }
}
