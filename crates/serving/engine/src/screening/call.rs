//! What the firewall found in one call, until its row is written.

use super::counts::{AnswerCounts, Counts};
use super::findings::Findings;
use super::requests::Blocked;
use std::sync::Arc;

/// What was found in the request and the answer of a call.
#[derive(Debug)]
pub struct CallFindings {
    request: Findings,
    pub answer: Findings,
    /// What filters outside found in a stream; counted already.
    pub outside: Findings,
    counts: Arc<AnswerCounts>,
    team: Option<[u8; 16]>,
}

impl CallFindings {
    /// What was found in the request was counted when it came.
    pub fn new(request: Findings, counts: Arc<Counts>, team: Option<[u8; 16]>) -> Self {
        let counts = Arc::new(AnswerCounts::new(counts, &request));
        Self { request, answer: Findings::default(), outside: Findings::default(), counts, team }
    }

    /// Where findings are counted.
    pub fn counts(&self) -> Arc<AnswerCounts> {
        self.counts.clone()
    }

    /// A rule ends the answer.
    pub fn blocked(&self, by: &Blocked) {
        self.counts.refused(&by.rule, self.team);
    }

    /// Counts what was found in the answer, and gives all of it for the call's row.
    pub fn settle(&self) -> Option<Arc<str>> {
        self.counts.note(&self.answer);
        let mut all = self.request.clone();
        all.extend(self.answer.clone());
        all.extend(self.outside.clone());
        all.text()
    }
}
