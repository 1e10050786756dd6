//! Collects the guardrail matches of one upstream request until its usage record is written.

use super::counts::{Counts, ResponseCounts};
use super::findings::Findings;
use super::requests::BlockReason;
use crate::error::Error;
use ledger::model::TeamId;
use std::sync::Arc;

/// The guardrail matches in the request and the response of one attempt.
#[derive(Debug)]
pub struct CallFindings {
    request: Findings,
    pub response: Findings,
    /// The matches that external guardrails found in a streamed response. They are stored separately from the
    /// `response` field because, unlike that field's matches, they have already been added to the match counters.
    pub external: Findings,
    counts: Arc<ResponseCounts>,
    team: Option<TeamId>,
}

impl CallFindings {
    /// Starts collecting guardrail matches for one upstream attempt. `request` contains the matches in the request,
    /// which were already added to `counts` when the request arrived.
    pub fn new(request: Findings, counts: Arc<Counts>, team: Option<TeamId>) -> Self {
        let counts = Arc::new(ResponseCounts::new(counts, &request));
        Self { request, response: Findings::default(), external: Findings::default(), counts, team }
    }

    /// Returns the guardrail match counters for this attempt's response.
    pub fn counts(&self) -> Arc<ResponseCounts> {
        self.counts.clone()
    }

    /// Records that a rule blocked the response.
    pub fn record_block(&self, by: &BlockReason) {
        self.counts.record_block(&by.rule, self.team);
    }

    /// Takes the reason why guardrails stopped the response. Returns `None` if they did not stop it.
    pub fn stop_reason(&self) -> Option<Error> {
        self.counts.stop_reason.lock().take()
    }

    /// Adds the response's guardrail matches to the counters. Returns the matches in both the request and the response
    /// as text for the usage record, or `None` if there are none.
    pub fn settle(&self) -> Option<Arc<str>> {
        self.counts.record(&self.response);
        let mut all = self.request.clone();
        all.extend(self.response.clone());
        all.extend(self.external.clone());
        all.text()
    }
}
