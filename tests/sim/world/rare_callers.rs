//! Simulates callers that send requests so rarely that their buckets are new or full. Request sizes range from tiny to
//! twice the largest size that the limit allows.

use super::*;

/// The token rate limit of every rare caller, which is also its largest allowed request size.
const TOKENS_PER_MIN: u64 = 300;
const BURST: u64 = 20;

impl World {
    /// Replaces the caller and the size of some requests.
    pub(super) fn maybe_of_rare_caller(&mut self, job: Job) -> Job {
        if !self.setup.rare_callers || !self.chance.per_mille(400) {
            return job;
        }
        // Most callers are new to the ledger. The others return, often at another node or after a fault.
        let number = self.chance.between(0, 199) as u8;
        let kind = [ScopeKind::Key, ScopeKind::User, ScopeKind::Team][usize::from(number % 3)];
        let mut limits = TenantLimits::unlimited(Scope { kind, id: [number; 16] }, 1);
        let limit = Some(BucketLimit { rate: Rate::per_min(TOKENS_PER_MIN), burst: BURST });
        match number / 3 % 3 {
            0 => limits.tokens = limit,
            1 => limits.input_tokens = limit,
            _ => limits.output_tokens = limit,
        }
        let tokens = match self.chance.per_mille(300) {
            true => TOKENS_PER_MIN + self.chance.between(0, 1),
            false => self.chance.between(1, 2 * TOKENS_PER_MIN),
        };
        let output_tokens = if limits.output_tokens.is_some() { tokens } else { 0 };
        let spend = Spend { output_tokens, ..Spend::tokens(tokens) };
        let request = Request { spend, weight: tokens, tenants: Arc::from([limits]), ..job.request };
        Job { request, used: tokens, ..job }
    }

    /// Checks a rare caller's request as it reaches the upstream. The bound comes from the limit, not from the requests that were seen.
    pub(super) fn check_rare_caller(&mut self, job: &Job) {
        if !self.setup.rare_callers || job.request.tenants.is_empty() {
            return;
        }
        let tokens = job.request.spend.tokens;
        if tokens > TOKENS_PER_MIN {
            self.report.broken.get_or_insert(format!("{tokens} tokens passed a limit of {TOKENS_PER_MIN} per minute"));
        }
        self.report.largest_of_rare_callers = self.report.largest_of_rare_callers.max(tokens);
    }
}

impl Report {
    /// Returns whether a rare caller was served a request of exactly the largest allowed size.
    pub(in super::super) fn served_largest_allowed(&self) -> bool {
        self.largest_of_rare_callers == TOKENS_PER_MIN
    }
}
