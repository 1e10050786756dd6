//! Decides whether a test may be skipped on a machine that lacks one of its prerequisites.

use std::io::Write as _;

const OPTIONAL: &str = include_str!("../../optional-prerequisites.txt");

/// Reports that the calling test is skipped because `prerequisite` is missing.
///
/// # Panics
/// Panics unless `tests/optional-prerequisites.txt` lists the prerequisite.
#[track_caller]
pub fn skip_without(prerequisite: &str) {
    let Some(reason) = OPTIONAL.lines().find_map(|line| line.strip_prefix(prerequisite)?.strip_prefix(": ")) else {
        panic!("This test needs {prerequisite}. Run `make services` to install it.");
    };
    // The test runner does not capture direct writes, so the notice appears although the test passes.
    let _ = writeln!(std::io::stderr(), "Skipped a test that needs {prerequisite}. {reason}");
}

#[cfg(test)]
mod tests {
    #[test]
    #[should_panic(expected = "This test needs llama.")]
    fn an_unlisted_prerequisite_fails_the_test() {
        super::skip_without("llama");
    }
}
