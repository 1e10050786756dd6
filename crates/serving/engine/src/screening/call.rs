//! Collects the guardrail matches of one upstream request until its usage record is written.

use super::counts::{Counts, ResponseCounts};
use super::findings::Findings;
use super::requests::BlockReason;
use std::sync::Arc;

/// The guardrail matches in the request and the response of one attempt.
#[derive(Debug)]
pub struct CallFindings {
    request: Findings,
    pub response: Findings,
    /// The matches that external guardrails found in a stream. They have already been counted.
    pub external: Findings,
    counts: Arc<ResponseCounts>,
    team: Option<[u8; 16]>,
}

impl CallFindings {
    /// Creates the collection. The matches in `request` were already counted when the request arrived.
    pub fn new(request: Findings, counts: Arc<Counts>, team: Option<[u8; 16]>) -> Self {
        let counts = Arc::new(ResponseCounts::new(counts, &request));
        Self { request, response: Findings::default(), external: Findings::default(), counts, team }
    }

    /// Returns the counters for matches in the response.
    pub fn counts(&self) -> Arc<ResponseCounts> {
        self.counts.clone()
    }

    /// Records that a rule blocked the response.
    pub fn record_block(&self, by: &BlockReason) {
        self.counts.record_block(&by.rule, self.team);
    }

    /// Counts the matches in the response, and returns all matches as text for the usage record.
    pub fn settle(&self) -> Option<Arc<str>> {
        self.counts.record(&self.response);
        let mut all = self.request.clone();
        all.extend(self.response.clone());
        all.extend(self.external.clone());
        all.text()
    }
}
