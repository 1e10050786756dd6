//! Which target a request goes to next: each that may be called has a rank, and the lowest wins. Of several with the same rank it is the
//! first in the order of this request.

use super::{Attempts, ChosenTarget, Needs, RoutingPolicy, bar, home};
use crate::circuits::CircuitStatus;
use crate::error::Error;
use crate::routing::pace::Rest;
use crate::routing::{Pool, Target};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// So many times a request that its provider has refused for its limits may go back into the queue.
const REFUSED_MAX: u8 = 5;

/// How willingly a target is called.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Rank {
    /// It was not called for this request, and nothing speaks against it.
    Fresh,
    /// It has refused this request for its provider's limits. The request waits in the queue until the provider takes it.
    BackInQueue,
    /// It has failed this request, and may do better after a while.
    SameAgain,
    /// Its provider wants a rest.
    Resting,
    /// It answers nobody.
    Silent,
}

/// What is known of a target that may be called.
#[derive(Clone, Copy, Debug)]
struct Standing {
    was_called: bool,
    /// Whether its refusal for limits was the last failure, and the request may wait for it here.
    may_go_back: bool,
    is_silent: bool,
    rest: Option<Rest>,
}

impl Standing {
    /// Its rank; none where it is not to be called.
    fn rank(self, needs: Needs) -> Option<Rank> {
        let may_wait = self.rest.is_none_or(|rest| needs.waits_here.is_some_and(|most| rest.lasts <= most));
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
    pub fn choose(&mut self, pool: &Pool, routing_policy: &RoutingPolicy, needs: Needs) -> Option<ChosenTarget> {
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
        let (now, retries) = (Instant::now(), &routing_policy.retries);
        let is_retry = self.has_called();
        let too_late = self.deadline.is_some_and(|deadline| now >= deadline);
        let waits_again = self.refused_by.filter(|_| needs.waits_here.is_some() && self.refused <= REFUSED_MAX);
        if too_late || is_retry && waits_again.is_none() && self.retries >= retries.max {
            return None;
        }
        let is_last_resort = !is_retry && self.fallback.as_slice().is_empty();
        let (mut best, mut silent) = (None::<(Rank, usize, Duration)>, None);
        for number in self.order(pool, now) {
            let Some(standing) = self.standing(pool, number, routing_policy, needs, now) else { continue };
            let standing = Standing { may_go_back: waits_again == Some(number), ..standing };
            let Some(rank) = standing.rank(needs) else { continue };
            let rest = standing.rest.map_or(Duration::ZERO, |rest| rest.lasts);
            let (may_go, wait) = match rank {
                Rank::Fresh | Rank::BackInQueue => (true, Duration::ZERO),
                Rank::SameAgain => {
                    let may_go = self.again < retries.same_target_max && rest <= retries.backoff_max;
                    (may_go, rest.max(retries.backoff(self.again)))
                }
                Rank::Resting | Rank::Silent => (is_last_resort, Duration::ZERO),
            };
            silent = silent.or((rank == Rank::Silent).then_some(number));
            if may_go && best.is_none_or(|(known, ..)| rank < known) {
                best = Some((rank, number, wait));
            }
            if rank == Rank::Fresh {
                break;
            }
        }
        let rank = best.map(|(rank, ..)| rank);
        // One request at a time tries a silent target, if another one can serve it afterwards; who has no other goes there as ever.
        let tries = silent.filter(|_| !is_retry && (rank == Some(Rank::Fresh) || !is_last_resort));
        let tried = tries.and_then(|number| {
            let trial = pool.targets[number].responsiveness.try_alone(self.streamed, now)?;
            Some((number, Arc::new(trial)))
        });
        let (number, wait, trial) = match tried {
            Some((number, trial)) => (number, Duration::ZERO, Some(trial)),
            None => best.map(|(_, number, wait)| (number, wait, None))?,
        };
        if is_retry && rank != Some(Rank::BackInQueue) && !pool.budget.take() {
            return None;
        }
        if !is_retry {
            pool.budget.request();
        }
        Some(ChosenTarget {
            target: pool.targets[number].clone(),
            number,
            wait,
            has_others: pool.targets.len() > 1,
            trial,
        })
    }

    /// What is known of a target; none where it cannot take this request, or may not be called.
    fn standing(
        &mut self,
        pool: &Pool,
        number: usize,
        routing_policy: &RoutingPolicy,
        needs: Needs,
        now: Instant,
    ) -> Option<Standing> {
        let target = &pool.targets[number];
        if self.unfit.contains(&number) || !self.is_open_to(target, routing_policy, needs) {
            return None;
        }
        let was_called = self.called.contains(&number) && !self.replicas.has_another;
        let is_silent = !was_called && self.has_choice(pool) && target.responsiveness.silence(now).is_some();
        let rest = target.pace.rest(needs.tokens, now);
        if let (false, false, Some(rest)) = (was_called, is_silent, rest) {
            bar(&mut self.barred, Error::UpstreamBusy { retry_after: rest.lasts });
        }
        Some(Standing { was_called, may_go_back: false, is_silent, rest })
    }

    /// The targets in the order in which it tries them: where its conversation is at home, those of the same account, then by turns.
    fn order<'a>(&mut self, pool: &'a Pool, now: Instant) -> impl Iterator<Item = usize> + use<'a> {
        let turn = *self.turn.get_or_insert_with(|| pool.next_turn());
        let at = (turn, self.streamed, now);
        let homes = self.conversation.map_or([None; 2], |conversation| home::first(pool, conversation, at));
        self.seals = self.conversation.and_then(|conversation| pool.accounts.as_ref()?.of(conversation));
        let account = self.seals.as_ref().map(|seals| seals.of.clone());
        let is_of_account = move |number: &usize| account.is_some() && pool.targets[*number].account == account;
        homes.into_iter().flatten().chain(pool.rotation(turn).filter(is_of_account)).chain(pool.rotation(turn))
    }

    /// Another target of the pool that may be called and has not been, for when the chosen one has no room.
    pub(super) fn beside(
        &mut self,
        pool: &Pool,
        routing_policy: &RoutingPolicy,
        needs: Needs,
        chosen: &ChosenTarget,
    ) -> Option<ChosenTarget> {
        let now = Instant::now();
        let turn = self.turn?;
        self.unfit.push(chosen.number);
        let number = pool.rotation(turn).find(|number| {
            let target = &pool.targets[*number];
            let is_new = !self.unfit.contains(number) && !self.called.contains(number) && !target.is_of_marketplace();
            is_new
                && self.is_open_to(target, routing_policy, needs)
                && target.responsiveness.silence(now).is_none()
                && target.pace.rest(needs.tokens, now).is_none()
        });
        if number.is_none() {
            self.unfit.pop();
        }
        number.map(|number| ChosenTarget {
            target: pool.targets[number].clone(),
            number,
            wait: Duration::ZERO,
            has_others: true,
            trial: None,
        })
    }

    /// Whether the target's region, its circuit and the work mode let the request through.
    fn is_open_to(&mut self, target: &Target, routing_policy: &RoutingPolicy, needs: Needs) -> bool {
        if let Some(outside) = self.outside(target) {
            bar(&mut self.barred, outside);
            return false;
        }
        if let Some(why) = needs.bars_suppliers.filter(|_| target.is_of_marketplace()) {
            bar(&mut self.barred, Error::NoSupplier { why: why.to_owned() });
            return false;
        }
        let is_same = target.wire(needs.wire).is_none_or(|wire| wire == needs.wire);
        if !routing_policy.mode.allows(is_same) {
            let message = format!("no upstream may serve this here: {}", routing_policy.mode.meaning());
            bar(&mut self.barred, Error::invalid("model", message));
            return false;
        }
        if target.pace.is_without_credit(Instant::now()) {
            bar(&mut self.barred, Error::UpstreamWithoutCredit);
            return false;
        }
        match routing_policy.circuits.status(&target.name) {
            CircuitStatus::Open(retry_after) if !self.probes(&target.name) => {
                bar(&mut self.barred, Error::CircuitOpen { retry_after });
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
        let needs = |waits_here| Needs { wire: Wire::Chat, tokens: 1, waits_here, bars_suppliers: None };
        let rest = |seconds, has_no_room| Some(Rest { lasts: Duration::from_secs(seconds), has_no_room });
        let fresh = Standing { was_called: false, may_go_back: false, is_silent: false, rest: None };
        let called = Standing { was_called: true, ..fresh };
        let refused = Standing { may_go_back: true, ..called };
        for (what, standing, there, here) in [
            ("nothing speaks against it", fresh, Some(Rank::Fresh), Some(Rank::Fresh)),
            ("it answers nobody", Standing { is_silent: true, ..fresh }, Some(Rank::Silent), Some(Rank::Silent)),
            (
                "it has refused others",
                Standing { rest: rest(3, false), ..fresh },
                Some(Rank::Resting),
                Some(Rank::Resting),
            ),
            ("it has no room for a while", Standing { rest: rest(3, true), ..fresh }, None, Some(Rank::Resting)),
            ("it has no room for long", Standing { rest: rest(30, true), ..fresh }, None, None),
            ("it has failed", called, Some(Rank::SameAgain), Some(Rank::SameAgain)),
            ("it has refused this one", refused, Some(Rank::BackInQueue), Some(Rank::BackInQueue)),
            (
                "it rests a while",
                Standing { rest: rest(3, true), ..refused },
                Some(Rank::SameAgain),
                Some(Rank::BackInQueue),
            ),
            (
                "it rests for long",
                Standing { rest: rest(30, true), ..refused },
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
