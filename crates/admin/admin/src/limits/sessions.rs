//! Sessions as operators see and change them: one run of an agent each, in the ledger.

use crate::error::AdminError;
use ledger::entry::{Op, Outcome};
use ledger::model::Scope;
use ledger::state::SessionView;
use raft::{Leader, Unproposed};

/// The way to the ledger for what concerns sessions.
#[derive(Clone, Debug)]
pub struct SessionLedger(Leader);

impl SessionLedger {
    pub(super) fn new(leader: Leader) -> Self {
        Self(leader)
    }

    async fn changed(&self, op: Op) -> Result<(), AdminError> {
        match self.0.propose(vec![op]).await {
            Ok(outcomes) if outcomes == [Outcome::Done] => Ok(()),
            Ok(_) => Err(AdminError::NotFound("session".to_owned())),
            Err(Unproposed::Indeterminate) => {
                Err(AdminError::Indeterminate("look at the session before you try again".to_owned()))
            }
            Err(_) => Err(AdminError::Unavailable("the ledger".to_owned())),
        }
    }

    /// At most so many in their order, those behind `after` only, of one key or of all.
    pub(crate) fn list(&self, key: Option<[u8; 16]>, after: Option<Scope>, most: usize) -> Vec<SessionView> {
        self.0.with_state(|state| state.sessions_behind(key, after, most))
    }

    pub(crate) fn of(&self, scope: Scope) -> Option<SessionView> {
        self.0.with_state(|state| state.session(scope))
    }

    /// Refuses all its requests from now on.
    pub(crate) async fn stop(&self, scope: Scope, by: &str) -> Result<(), AdminError> {
        self.changed(Op::ChangeSession { scope, stop: true, tokens: 0, cost_nano_usd: 0, by: by.into() }).await
    }

    /// Lets it go on, with so much more.
    pub(crate) async fn extend(
        &self,
        scope: Scope,
        tokens: u64,
        cost_nano_usd: u64,
        by: &str,
    ) -> Result<(), AdminError> {
        self.changed(Op::ChangeSession { scope, stop: false, tokens, cost_nano_usd, by: by.into() }).await
    }
}
