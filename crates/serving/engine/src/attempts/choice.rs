//! Chooses a request's next target. Each eligible target gets a rank, and the lowest rank wins. Ties go to the first
//! target in the request's order.

use super::{Attempts, ChosenTarget, RoutingPolicy, TargetRequirements, affinity, keep_soonest_retry};
use crate::circuits::CircuitStatus;
use crate::error::Error;
use crate::routing::pacing::PacingDelay;
use crate::routing::{Pool, Target};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// The maximum number of times that a request is requeued after its provider has rate limited it.
const REQUEUES_MAX: u8 = 5;

/// The preference for a target. Earlier variants are preferred.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Rank {
    /// The target has not been called for this request and has no known problems.
    Fresh,
    /// The target's provider has rate limited this request. The request waits in the queue until the provider accepts
    /// requests again.
    BackInQueue,
    /// The target has failed this request but might succeed after a delay.
    SameAgain,
    /// The target's provider requires a backoff.
    Resting,
    /// The target is unresponsive.
    Silent,
}

/// The state of an eligible target.
#[derive(Clone, Copy, Debug)]
struct CandidateState {
    was_called: bool,
    /// Whether the most recent failure was a rate limit from this target, and the request may queue for the target in
    /// the gateway.
    may_go_back: bool,
    is_silent: bool,
    rest: Option<PacingDelay>,
}

impl CandidateState {
    /// Returns the target's rank, or `None` if the target must not be called.
    fn rank(self, requirements: TargetRequirements) -> Option<Rank> {
        let may_wait =
            self.rest.is_none_or(|rest| requirements.waits_here.is_some_and(|max_wait| rest.lasts <= max_wait));
        match (self.was_called, self.rest) {
            (false, _) if self.is_silent => Some(Rank::Silent),
            (false, None) => Some(Rank::Fresh),
            (false, Some(rest)) => (may_wait || !rest.has_no_room).then_some(Rank::Resting),
            (true, _) if self.may_go_back && may_wait => Some(Rank::BackInQueue),
            (true, _) => Some(Rank::SameAgain),
        }
    }
}

impl Attempts {
    /// Chooses the next target of a pool.
    pub fn choose(
        &mut self,
        pool: &Pool,
        routing_policy: &RoutingPolicy,
        requirements: TargetRequirements,
    ) -> Option<ChosenTarget> {
        if let Some(target) = self.only.clone() {
            let is_open = self.unfit.is_empty() && !self.has_called();
            return is_open.then_some(ChosenTarget {
                target,
                number: 0,
                wait: Duration::ZERO,
                has_others: false,
                trial: None,
            });
        }
        let now = Instant::now();
        let retries = &routing_policy.retries;
        let is_retry = self.has_called();
        let too_late = self.deadline.is_some_and(|deadline| now >= deadline);
        let requeue_target =
            self.refused_by.filter(|_| requirements.waits_here.is_some() && self.refused <= REQUEUES_MAX);
        if too_late || is_retry && requeue_target.is_none() && self.retries >= retries.max {
            return None;
        }
        let is_last_resort = !is_retry && self.fallback.as_slice().is_empty();
        let mut best = None::<(Rank, usize, Duration)>;
        let mut unresponsive = None;
        for index in self.order(pool, now) {
            let Some(candidate) = self.candidate_state(pool, index, routing_policy, requirements, now) else {
                continue;
            };
            let candidate = CandidateState { may_go_back: requeue_target == Some(index), ..candidate };
            let Some(rank) = candidate.rank(requirements) else { continue };
            let rest = candidate.rest.map_or(Duration::ZERO, |rest| rest.lasts);
            let (may_call, wait) = match rank {
                Rank::Fresh | Rank::BackInQueue => (true, Duration::ZERO),
                Rank::SameAgain => {
                    let may_call = self.again < retries.same_target_max && rest <= retries.backoff_max;
                    (may_call, rest.max(retries.backoff(self.again)))
                }
                Rank::Resting | Rank::Silent => (is_last_resort, Duration::ZERO),
            };
            unresponsive = unresponsive.or((rank == Rank::Silent).then_some(index));
            if may_call && best.is_none_or(|(known, ..)| rank < known) {
                best = Some((rank, index, wait));
            }
            if rank == Rank::Fresh {
                break;
            }
        }
        let rank = best.map(|(rank, ..)| rank);
        // One request at a time tests an unresponsive target, provided that another target can serve the request
        // afterward. A request with no alternative goes to the unresponsive target as usual.
        let trial_candidate = unresponsive.filter(|_| !is_retry && (rank == Some(Rank::Fresh) || !is_last_resort));
        let started_trial = trial_candidate.and_then(|index| {
            let trial = pool.targets[index].responsiveness.try_start_trial(self.streamed, now)?;
            Some((index, Arc::new(trial)))
        });
        let (index, wait, trial) = match started_trial {
            Some((index, trial)) => (index, Duration::ZERO, Some(trial)),
            None => best.map(|(_, index, wait)| (index, wait, None))?,
        };
        if is_retry && rank != Some(Rank::BackInQueue) && !pool.budget.try_withdraw() {
            return None;
        }
        if !is_retry {
            pool.budget.deposit();
        }
        Some(ChosenTarget {
            target: pool.targets[index].clone(),
            number: index,
            wait,
            has_others: pool.targets.len() > 1,
            trial,
        })
    }

    /// Returns the state of a target, or `None` if the target cannot serve this request or must not be called.
    fn candidate_state(
        &mut self,
        pool: &Pool,
        index: usize,
        routing_policy: &RoutingPolicy,
        requirements: TargetRequirements,
        now: Instant,
    ) -> Option<CandidateState> {
        let target = &pool.targets[index];
        if self.unfit.contains(&index) || !self.is_eligible(target, routing_policy, requirements) {
            return None;
        }
        let was_called = self.called.contains(&index) && !self.replicas.has_another;
        let is_unresponsive =
            !was_called && self.has_choice(pool) && target.responsiveness.stall_duration(now).is_some();
        let rest = target.pace.delay(requirements.tokens, now);
        if let (false, false, Some(rest)) = (was_called, is_unresponsive, rest) {
            keep_soonest_retry(&mut self.barred, Error::UpstreamBusy { retry_after: rest.lasts });
        }
        Some(CandidateState { was_called, may_go_back: false, is_silent: is_unresponsive, rest })
    }

    /// Returns the targets in the order in which the request tries them: the conversation's home target, the targets of
    /// the same account, and then the rotation.
    fn order<'a>(&mut self, pool: &'a Pool, now: Instant) -> impl Iterator<Item = usize> + use<'a> {
        let position = *self.turn.get_or_insert_with(|| pool.next_position());
        let at = (position, self.streamed, now);
        let homes =
            self.conversation.map_or([None; 2], |conversation| affinity::preferred_targets(pool, conversation, at));
        self.seals = self.conversation.and_then(|conversation| pool.accounts.as_ref()?.get(conversation));
        let account = self.seals.as_ref().map(|origin| origin.of.clone());
        let is_same_account = move |index: &usize| account.is_some() && pool.targets[*index].account == account;
        homes
            .into_iter()
            .flatten()
            .chain(pool.rotation(position).filter(is_same_account))
            .chain(pool.rotation(position))
    }

    /// Returns another eligible target of the pool that has not been called yet, for use when the chosen target has no
    /// capacity.
    pub(super) fn choose_alternative(
        &mut self,
        pool: &Pool,
        routing_policy: &RoutingPolicy,
        requirements: TargetRequirements,
        chosen: &ChosenTarget,
    ) -> Option<ChosenTarget> {
        let now = Instant::now();
        let position = self.turn?;
        self.unfit.push(chosen.number);
        let index = pool.rotation(position).find(|index| {
            let target = &pool.targets[*index];
            let is_new = !self.unfit.contains(index) && !self.called.contains(index) && !target.is_marketplace();
            is_new
                && self.is_eligible(target, routing_policy, requirements)
                && target.responsiveness.stall_duration(now).is_none()
                && target.pace.delay(requirements.tokens, now).is_none()
        });
        if index.is_none() {
            self.unfit.pop();
        }
        index.map(|index| ChosenTarget {
            target: pool.targets[index].clone(),
            number: index,
            wait: Duration::ZERO,
            has_others: true,
            trial: None,
        })
    }

    /// Returns whether the target's region, its circuit breaker and the routing mode allow the request.
    fn is_eligible(
        &mut self,
        target: &Target,
        routing_policy: &RoutingPolicy,
        requirements: TargetRequirements,
    ) -> bool {
        if let Some(region_error) = self.region_error(target) {
            keep_soonest_retry(&mut self.barred, region_error);
            return false;
        }
        if let Some(reason) = requirements.bars_suppliers.filter(|_| target.is_marketplace()) {
            keep_soonest_retry(&mut self.barred, Error::NoSupplier { why: reason.to_owned() });
            return false;
        }
        let is_same = target.wire(requirements.wire).is_none_or(|wire| wire == requirements.wire);
        if !routing_policy.mode.allows(is_same) {
            let message = format!(
                "This model cannot serve requests in this API format. In the gateway's current routing mode, {}. Use \
                 another API format or another model.",
                routing_policy.mode.description()
            );
            keep_soonest_retry(&mut self.barred, Error::invalid("model", message));
            return false;
        }
        if target.pace.is_out_of_credit(Instant::now()) {
            keep_soonest_retry(&mut self.barred, Error::UpstreamWithoutCredit);
            return false;
        }
        match routing_policy.circuits.status(&target.name) {
            CircuitStatus::Open(retry_after) if !self.is_probing(&target.name) => {
                keep_soonest_retry(&mut self.barred, Error::CircuitOpen { retry_after });
                false
            }
            _ => true,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use dialects::Wire;

    #[test]
    fn the_lowest_rank_is_called_first() {
        let needs = |waits_here| TargetRequirements { wire: Wire::Chat, tokens: 1, waits_here, bars_suppliers: None };
        let rest = |seconds, has_no_room| Some(PacingDelay { lasts: Duration::from_secs(seconds), has_no_room });
        let fresh = CandidateState { was_called: false, may_go_back: false, is_silent: false, rest: None };
        let called = CandidateState { was_called: true, ..fresh };
        let refused = CandidateState { may_go_back: true, ..called };
        for (what, standing, there, here) in [
            ("nothing speaks against it", fresh, Some(Rank::Fresh), Some(Rank::Fresh)),
            ("it answers nobody", CandidateState { is_silent: true, ..fresh }, Some(Rank::Silent), Some(Rank::Silent)),
            (
                "it has refused others",
                CandidateState { rest: rest(3, false), ..fresh },
                Some(Rank::Resting),
                Some(Rank::Resting),
            ),
            ("it has no room for a while", CandidateState { rest: rest(3, true), ..fresh }, None, Some(Rank::Resting)),
            ("it has no room for long", CandidateState { rest: rest(30, true), ..fresh }, None, None),
            ("it has failed", called, Some(Rank::SameAgain), Some(Rank::SameAgain)),
            ("it has refused this one", refused, Some(Rank::BackInQueue), Some(Rank::BackInQueue)),
            (
                "it rests a while",
                CandidateState { rest: rest(3, true), ..refused },
                Some(Rank::SameAgain),
                Some(Rank::BackInQueue),
            ),
            (
                "it rests for long",
                CandidateState { rest: rest(30, true), ..refused },
                Some(Rank::SameAgain),
                Some(Rank::SameAgain),
            ),
        ] {
            assert_eq!(standing.rank(needs(None)), there, "{what}, where requests wait at the provider");
            assert_eq!(standing.rank(needs(Some(Duration::from_secs(10)))), here, "{what}, where they wait here");
        }
        let order = [Rank::Fresh, Rank::BackInQueue, Rank::SameAgain, Rank::Resting, Rank::Silent];
        assert!(order.is_sorted());
    }
}
