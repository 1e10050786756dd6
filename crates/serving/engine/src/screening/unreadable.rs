//! Decides what happens to the content of a request that guardrails cannot scan, and counts that content.

use super::findings::Findings;
use dialects::text_visitor::Unreadable;
use firewall::effective::UnreadableModes;
use firewall::rules::Mode;

/// The pseudo-rule name under which content that guardrails cannot scan is counted and reported.
pub(super) const UNREADABLE: &str = "unreadable";

/// The unscannable content of one request.
#[derive(Debug)]
pub(super) struct UnreadableContent {
    modes: UnreadableModes,
    pub(super) findings: Findings,
    pub(super) is_rejected: bool,
}

impl UnreadableContent {
    pub(super) fn new(modes: UnreadableModes) -> Self {
        Self { modes, findings: Findings::default(), is_rejected: false }
    }

    /// Counts one file, and returns whether to replace it with a notice. If the file must be replaced and cannot be,
    /// the request is rejected.
    pub(super) fn add(&mut self, content: Unreadable, can_replace: bool) -> bool {
        let mode = match content {
            Unreadable::Media => self.modes.media,
            Unreadable::Document => self.modes.documents,
        };
        let mode = if mode == Mode::Redact && !can_replace { Mode::Enforce } else { mode };
        self.findings.add(&UNREADABLE.into(), mode);
        self.is_rejected |= mode == Mode::Enforce;
        mode == Mode::Redact
    }
}

impl Findings {
    /// Returns how many files were forwarded unscanned or replaced with a notice, e.g. `passed=2, replaced=1`. Returns
    /// `None` if there are no such files.
    pub fn unscanned(&self) -> Option<String> {
        let counts = self.iter().filter(|(rule, ..)| ***rule == *UNREADABLE);
        let counts = counts.filter_map(|(_, mode, count)| match mode {
            Mode::Monitor => Some(format!("passed={count}")),
            Mode::Redact => Some(format!("replaced={count}")),
            Mode::Disabled | Mode::Enforce => None,
        });
        counts.reduce(|all, next| format!("{all}, {next}"))
    }
}
