//! Checks that the memory and time for an input are linear in its size. Fuzz inputs are too small for quadratic growth to show, so some are
//! also inflated: one element is repeated, and one string is made long.

use crate::inflate::{elements, inflate};
use dialects::json_limits::{self, Input, Shape};
use stats_alloc::{INSTRUMENTED_SYSTEM, Region, StatsAlloc};
use std::alloc::System;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::time::Duration;

#[global_allocator]
static ALLOCATOR: &StatsAlloc<System> = &INSTRUMENTED_SYSTEM;

/// One input in this many is inflated, which takes hundreds of times as long.
const INFLATED_EVERY: u64 = 64;
const COPIES: usize = 1_000;
const LONG_STRING_BYTES: usize = 256 << 10;
const ELEMENT_BYTES_MAX: usize = 256;

/// Runs `read` on the input, and on an inflated form of some inputs.
pub(crate) fn check(data: &[u8], read: fn(&[u8])) {
    within_budget(data, read);
    let mut hasher = DefaultHasher::new();
    data.hash(&mut hasher);
    // The input selects its own inflation, so that a saved input reproduces its failure.
    let choice = hasher.finish();
    if choice.is_multiple_of(INFLATED_EVERY)
        && let Some(inflated) = inflated(data, (choice >> 16) as u16, (choice >> 32) as u16)
    {
        within_budget(&inflated, read);
    }
}

fn inflated(data: &[u8], string: u16, element: u16) -> Option<Vec<u8>> {
    let mut text: Vec<u8> = data.iter().copied().filter(|byte| *byte != b'~').collect();
    let closing_quotes: Vec<usize> = (0..text.len()).filter(|at| text[*at] == b'"').skip(1).step_by(2).collect();
    text.insert(closing_quotes[usize::from(string).checked_rem(closing_quotes.len())?], b'~');
    let mut elements = elements(&text);
    elements.retain(|element| element.len() <= ELEMENT_BYTES_MAX);
    Some(inflate(&text, &elements[usize::from(element).checked_rem(elements.len())?], COPIES, LONG_STRING_BYTES))
}

/// A target writes its input in four formats and checks each result, so its budget is many times the cost of one request. The fixed part
/// covers static tables, and the text that translation may repeat.
fn within_budget(data: &[u8], read: fn(&[u8])) {
    let _ = json_limits::check(Input::Texts, data);
    let structure = Shape::measure(Input::Admin, data).map_or(0, |shape| shape.parsed_bytes());
    let bytes_max = (64 << 20) + 128 * data.len() + 16 * structure;
    let time_max = Duration::from_secs(1) + Duration::from_nanos(5_000 * data.len() as u64 + 200 * structure as u64);
    let region = Region::new(ALLOCATOR);
    let started = cpu_time();
    read(data);
    let time = cpu_time() - started;
    let bytes = region.change().bytes_allocated;
    assert!(bytes <= bytes_max, "an input of {} bytes allocated {bytes} bytes, and the budget is {bytes_max}", data.len());
    assert!(time <= time_max, "an input of {} bytes took {time:?}, and the budget is {time_max:?}", data.len());
}

/// Returns this thread's CPU time, which other processes on the machine do not affect. It is zero outside Linux.
fn cpu_time() -> Duration {
    let times = std::fs::read_to_string("/proc/thread-self/schedstat").unwrap_or_default();
    Duration::from_nanos(times.split(' ').next().and_then(|time| time.parse().ok()).unwrap_or(0))
}
