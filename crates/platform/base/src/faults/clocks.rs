//! Clocks of a machine of its own, though the process shares one with others: the boot clock stands elsewhere and runs at
//! another rate, the wall clock is set by somebody. A file says how, and may change while the process runs.

use std::path::PathBuf;
use std::sync::{Mutex, OnceLock, PoisonError};

/// The environment variable that names the file: four numbers, see [`Clocks`]. What is obeyed is written beside it, into a
/// file of the same name that ends in `.heard`.
const FILE: &str = "GATEWAYD_CLOCKS";

/// How long a change of the file may go unnoticed.
const LOOKS_US: u64 = 10_000;

/// How far the clocks are off.
#[derive(Clone, Copy, Debug, Default)]
struct Clocks {
    /// The boot clock's true time at which the file was written.
    from_us: u64,
    /// What the boot clock was ahead then.
    ahead_us: i64,
    /// What it gains since, in millionths.
    rate_ppm: i64,
    /// What the wall clock is ahead.
    wall_ahead_us: i64,
}

#[derive(Debug, Default)]
struct State {
    looked_us: u64,
    text: String,
    clocks: Clocks,
    /// The boot clock never goes back.
    last_us: u64,
}

/// The boot clock of this machine's own.
pub(crate) fn boot(true_us: u64) -> u64 {
    with(true_us, |state| {
        let Clocks { from_us, ahead_us, rate_ppm, .. } = state.clocks;
        let gained_us = i128::from(true_us.saturating_sub(from_us)) * i128::from(rate_ppm) / 1_000_000;
        let gained_us = ahead_us.saturating_add(i64::try_from(gained_us).unwrap_or(0));
        state.last_us = state.last_us.max(true_us.saturating_add_signed(gained_us));
        state.last_us
    })
}

/// The wall clock of this machine's own.
pub(crate) fn wall(true_us: u64, true_boot_us: u64) -> u64 {
    with(true_boot_us, |state| true_us.saturating_add_signed(state.clocks.wall_ahead_us))
}

fn with(true_boot_us: u64, read: impl FnOnce(&mut State) -> u64) -> u64 {
    static STATE: Mutex<Option<State>> = Mutex::new(None);
    let mut guard = STATE.lock().unwrap_or_else(PoisonError::into_inner);
    let state = guard.get_or_insert_default();
    if state.looked_us == 0 || true_boot_us > state.looked_us + LOOKS_US {
        state.looked_us = true_boot_us;
        state.look();
    }
    read(state)
}

impl State {
    fn look(&mut self) {
        static PATH: OnceLock<Option<PathBuf>> = OnceLock::new();
        let Some(path) = PATH.get_or_init(|| std::env::var_os(FILE).map(PathBuf::from)) else { return };
        let Ok(text) = std::fs::read_to_string(path) else { return };
        if text == self.text {
            return;
        }
        let numbers: Vec<i64> = text.split_whitespace().filter_map(|number| number.parse().ok()).collect();
        if let [from_us, ahead_us, rate_ppm, wall_ahead_us] = numbers[..] {
            self.clocks = Clocks { from_us: from_us.unsigned_abs(), ahead_us, rate_ppm, wall_ahead_us };
            // Who changes the file wants to know when it is in force; a failure only leaves it waiting.
            let _ = std::fs::write(path.with_extension("heard"), &text);
            self.text = text;
        }
    }
}
