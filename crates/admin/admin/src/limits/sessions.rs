//! Reads and changes sessions in the ledger for operators. A session is one run of an agent.

use crate::error::AdminError;
use admin_api::limits::sessions::ExtendSessionRequest;
use ledger::entry::{Op, Outcome};
use ledger::model::{KeyId, Scope};
use ledger::state::SessionView;
use raft::{Leader, ProposeError};

/// A handle for listing, stopping and extending agent sessions in the replicated cluster state (the ledger).
#[derive(Clone, Debug)]
pub struct SessionLedger(Leader);

impl SessionLedger {
    pub(crate) fn new(leader: Leader) -> Self {
        Self(leader)
    }

    async fn propose_change(&self, ops: Vec<Op>) -> Result<(), AdminError> {
        match self.0.propose_with_retry(ops).await {
            Ok(outcomes) if outcomes.iter().all(|outcome| *outcome == Outcome::Done) => Ok(()),
            Ok(_) => Err(AdminError::NotFound("session".to_owned())),
            Err(ProposeError::Indeterminate) => Err(AdminError::Indeterminate(
                "Check the session with `gateway session list` before you try again.".to_owned(),
            )),
            Err(_) => Err(AdminError::Unavailable("the ledger".to_owned())),
        }
    }

    /// Returns up to `count_max` sessions in order, starting after `after`. If `key` is given, only that key's
    /// sessions are returned.
    pub(crate) fn list(&self, key: Option<KeyId>, after: Option<Scope>, count_max: usize) -> Vec<SessionView> {
        self.0.with_state(|state| state.sessions_after(key, after, count_max))
    }

    pub(crate) fn get(&self, scope: Scope) -> Option<SessionView> {
        self.0.with_state(|state| state.session(scope))
    }

    /// Stops a session, so that all its further requests are rejected.
    pub(crate) async fn stop(&self, scope: Scope, by: &str) -> Result<(), AdminError> {
        self.propose_change(vec![Op::ChangeSession { scope, stop: true, tokens: 0, cost_nano_usd: 0, by: by.into() }])
            .await
    }

    /// Adds the amounts in `added` to the limits of the agent session `scope`. Also resumes the session if it was
    /// stopped.
    pub(crate) async fn extend(&self, scope: Scope, added: &ExtendSessionRequest, by: &str) -> Result<(), AdminError> {
        let raise = |scope, tokens, cost_nano_usd| Op::ChangeSession {
            scope,
            stop: false,
            tokens,
            cost_nano_usd,
            by: by.into(),
        };
        let mut ops = vec![raise(scope, added.tokens.unwrap_or(0), added.budget_nano_usd.unwrap_or(0))];
        ops.extend(added.tool_calls.map(|calls| raise(scope.tool_call_counter(), calls, 0)));
        self.propose_change(ops).await
    }
}
