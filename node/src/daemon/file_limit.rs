//! Open files: each client holds a socket, and each upstream call another one. At the limit of the process nothing can be opened, neither the
//! way to a healthy upstream nor a file of the log; so a quarter is
//! kept for them.

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// For databases, Redis, other nodes, the log and what else is open.
const OTHERS: u64 = 256;

/// Fewer clients make no gateway.
const LEAST: usize = 16;

/// Lifts the soft limit to the hard one; gives what then holds, if anything does.
pub(super) fn raise_limit() -> Option<u64> {
    let limit = getrlimit(Resource::Nofile);
    // Failing is fine: the limit then stays what the system's owner chose.
    let _ = setrlimit(Resource::Nofile, Rlimit { current: limit.maximum, maximum: limit.maximum });
    getrlimit(Resource::Nofile).current
}

/// How many clients may be connected at once: as many as are wanted, and fit.
pub(super) fn connections(wanted: usize, files_max: Option<u64>) -> usize {
    // Most clients that are connected wait, or are idle.
    let fit = files_max.map_or(u64::MAX, |files| (files / 4 * 3).saturating_sub(OTHERS));
    let fit = usize::try_from(fit).unwrap_or(usize::MAX);
    wanted.min(fit.max(LEAST))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn there_are_as_many_clients_as_leave_sockets_for_their_calls() {
        for (wanted, files, expected) in [
            (20_000, None, 20_000),
            (20_000, Some(1 << 20), 20_000),
            (20_000, Some(4_096), 2_816),
            (20_000, Some(1_024), 512),
            (100, Some(1_024), 100),
            (20_000, Some(64), LEAST),
        ] {
            assert_eq!(connections(wanted, files), expected, "{files:?}");
        }
    }
}
