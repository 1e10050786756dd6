//! Routes a request to the provider account that has the state to which the request refers.
//!
//! The recorded origin of the state is tried first. If the origin is unknown and a target rejects the state, the
//! model's other accounts are tried. If no account accepts the request, it is resent without its earlier reasoning.

use super::{Attempts, ChosenTarget, FinalFailure};
use crate::routing::{Pool, Target};
use dialects::conversation::{Fingerprint, HistoryRemoval, RequestReferences};
use std::sync::Arc;
use store::state_origins::StateOrigin;

/// The maximum number of provider accounts that receive the same form of a request in the search for its state.
const ACCOUNTS_MAX: usize = 8;

/// The ways in which a request can recover after a target has rejected its provider-side state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StateRecovery {
    /// Only another account can serve the request.
    OtherAccount,
    /// Another account can serve the request, and any account can serve it without its earlier reasoning.
    OtherAccountOrRemoval,
    /// The request can be served only without its earlier reasoning.
    Removal,
}

/// The provider-side state of one request, and the progress of the search for an account that accepts it.
#[derive(Debug, Default)]
pub(super) struct ProviderState {
    references: RequestReferences,
    /// The recorded origins of the request's resources, latest first.
    resource_origins: Vec<StateOrigin>,
    /// The recorded origins of the request's reasoning and item IDs, latest first.
    history_origins: Vec<StateOrigin>,
    /// The targets that have rejected the current form of the request.
    rejected_by: Vec<Arc<Target>>,
    /// The latest rejection.
    pub(super) rejection: Option<FinalFailure>,
    /// Whether the request is resent without its earlier reasoning once no other account is left.
    may_remove_history: bool,
    is_history_removed: bool,
    /// Whether the next attempt follows a rejection. Such an attempt does not count toward the retry budget.
    pub(super) is_resend: bool,
}

impl Pool {
    /// Returns whether the origins of provider-side state are recorded and looked up for this model. This is the case
    /// if its targets can belong to different accounts, if it has routing rules, or if a target has rejected such state
    /// on this node.
    pub fn tracks_provider_state(&self) -> bool {
        self.targets.iter().any(|target| !target.shares_account(self.first_target()))
            || self.sticky_targets.has_rejected_state()
            || self.routing.is_some()
    }
}

impl Target {
    /// Returns whether both targets are known to use the same provider account.
    pub(super) fn shares_account(&self, other: &Self) -> bool {
        std::ptr::eq(self, other) || self.account.is_some() && self.account == other.account
    }

    /// Returns whether the target is `origin` or is known to use the same provider account.
    pub(crate) fn has_state_from(&self, origin: &StateOrigin) -> bool {
        match self.account.as_ref().zip(origin.account.as_deref()) {
            Some((account, recorded)) => account.is_recorded_as(recorded),
            None => *self.name == *origin.target,
        }
    }
}

impl ProviderState {
    /// Returns the most relevant origin whose account `pool` can reach.
    fn origin_in(&self, pool: &Pool) -> Option<&StateOrigin> {
        let mut origins = self.resource_origins.iter().chain(&self.history_origins);
        origins.find(|origin| pool.targets.iter().any(|target| target.has_state_from(origin)))
    }

    /// Returns the index of the target that created the request's state, or of another target in the same account.
    pub(super) fn home_index(&self, pool: &Pool) -> Option<usize> {
        let origin = self.origin_in(pool)?;
        let in_account = || (0..pool.targets.len()).filter(|index| pool.targets[*index].has_state_from(origin));
        in_account().find(|index| *pool.targets[*index].name == *origin.target).or_else(|| in_account().next())
    }

    /// Returns whether `target` must not receive the current form of the request, because its account has rejected it
    /// or too many accounts have been tried.
    pub(super) fn excludes(&self, target: &Target) -> bool {
        self.rejected_by.len() >= ACCOUNTS_MAX || self.rejected_by.iter().any(|other| other.shares_account(target))
    }

    /// Returns whether the request needs a resource that is recorded for another account than that of `target`.
    pub(super) fn needs_other_account(&self, target: &Target) -> bool {
        self.resource_origins.first().is_some_and(|origin| !target.has_state_from(origin))
    }

    /// Returns whether the request can still be resent without its earlier reasoning.
    pub(super) fn may_remove_history(&self) -> bool {
        self.may_remove_history
    }

    /// Returns whether targets rejected the request's state, and no record shows that another model has that state.
    pub(super) fn is_untraceable(&self) -> bool {
        self.rejection.is_some() && self.resource_origins.is_empty()
    }

    /// Makes all further attempts omit the request's earlier reasoning, and allows every account to be tried again.
    pub(super) fn remove_history(&mut self) {
        self.may_remove_history = false;
        self.is_history_removed = true;
        self.is_resend = true;
        self.rejected_by.clear();
    }
}

impl Attempts {
    /// Returns whether the request's provider-side state still has to be looked up before it is routed to `pool`.
    /// A fallback always tracks state, because the next request starts at the `requested` model again.
    pub fn needs_state_lookup(&self, pool: &Pool, requested: &Pool) -> bool {
        self.provider_state.is_none()
            && self.pinned_target.is_none()
            && (pool.tracks_provider_state() || !std::ptr::eq(pool, requested) && pool.label != requested.label)
    }

    /// Sets the provider-side state that the request refers to, and the recorded `origins` of that state.
    pub fn set_provider_state(&mut self, references: RequestReferences, origins: Vec<(Fingerprint, StateOrigin)>) {
        let mut state = Box::new(ProviderState { references, ..ProviderState::default() });
        for (fingerprint, origin) in origins {
            if state.references.resources.contains(&fingerprint) {
                state.resource_origins.push(origin);
            } else {
                state.history_origins.push(origin);
            }
        }
        self.provider_state = Some(state);
    }

    /// Returns the provider-side state that the request refers to, or `None` if the request's state is not tracked.
    pub fn state_references(&self) -> Option<&RequestReferences> {
        self.provider_state.as_ref().map(|state| &state.references)
    }

    /// Returns the part of the request's earlier reasoning that `target` must not receive, if any.
    pub fn history_removal(&self, target: &Target) -> Option<HistoryRemoval> {
        let state = self.provider_state.as_deref();
        if state.is_some_and(|state| state.is_history_removed) {
            return Some(HistoryRemoval::All);
        }
        let Some(origin) = state.and_then(|state| state.history_origins.first()) else {
            return self.has_foreign_signatures(target).then_some(HistoryRemoval::All);
        };
        let mut accounts = target.account.iter().zip(&origin.account);
        if accounts.any(|(account, recorded)| account.is_sibling_of(recorded)) {
            return Some(HistoryRemoval::All);
        }
        origin.removed_through.map(HistoryRemoval::Through)
    }

    /// Records that the `chosen` target of `pool` rejected the request's provider-side state with `failure`.
    pub fn record_state_rejection(
        &mut self,
        (pool, chosen): (&Pool, &ChosenTarget),
        recovery: StateRecovery,
        failure: FinalFailure,
    ) {
        pool.sticky_targets.record_state_rejection();
        // A fallback that has the request's resources can also use its reasoning.
        let belongs_to_fallback = !self.fallback.as_slice().is_empty()
            && self
                .provider_state
                .as_ref()
                .is_some_and(|state| pool.targets.iter().all(|target| state.needs_other_account(target)));
        let is_removable = recovery != StateRecovery::OtherAccount
            && (!belongs_to_fallback || recovery == StateRecovery::Removal)
            && self.history_removal(&chosen.target) != Some(HistoryRemoval::All);
        let state = self.provider_state.get_or_insert_default();
        // A marketplace supplier is excluded through the pool's marketplace target.
        state.rejected_by.push(pool.targets.get(chosen.index).unwrap_or(&chosen.target).clone());
        state.rejection = Some(failure);
        state.is_resend = true;
        state.may_remove_history |= is_removable;
        // If the origin is one of the model's accounts, it has already had its turn, so a search would find nothing.
        if is_removable && (recovery == StateRecovery::Removal || state.origin_in(pool).is_some()) {
            state.remove_history();
        }
    }

    /// Returns the origin to record for the state that `target` creates in its response, and the request's own
    /// references to record with it. The latter spare the next request the rejections that this request received.
    /// Returns `None` if the request's state is not tracked.
    pub fn response_origin(&self, target: &Target) -> Option<(StateOrigin, Vec<Fingerprint>)> {
        let state = self.provider_state.as_deref()?;
        let latest = state.references.history.first().copied();
        let origin = StateOrigin {
            target: target.name.to_string(),
            account: target.account.as_ref().map(|account| account.recorded_name()),
            removed_through: match self.history_removal(target) {
                Some(HistoryRemoval::All) => latest,
                Some(HistoryRemoval::Through(fingerprint)) => Some(fingerprint),
                None => None,
            },
        };
        let accepted = match state.rejection {
            Some(_) => state.references.resources.iter().copied().chain(latest).collect(),
            None => Vec::new(),
        };
        Some((origin, accepted))
    }
}
