//! Where a request may go, and where next when a target failed before the first byte of its answer: to other targets of the
//! pool, then to the models that stand behind it. Chooses only; calling is the pipeline's.

mod choice;
mod home;
mod regions;
mod repeats;
mod replicas;

pub use repeats::{Repeat, Repeats};
pub use replicas::ReplicaAttempts;

use crate::admission::{Admission, AlternativeTargets};
use crate::circuits::{CircuitStatus, Circuits, Probe};
use crate::error::Error;
use crate::metrics::RequestEnd;
use crate::routing::{Pool, Seals, Target, Trial};
use bytes::Bytes;
use dialects::Wire;
use dialects::conversation::Conversation;
use http::{Response, StatusCode};
use std::sync::Arc;
use std::time::Duration;
use store::config::{self, WorkMode};
use tokio::time::Instant;

/// How retries are made, over all pools.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Retries {
    max: u32,
    same_target_max: u32,
    backoff: Duration,
    backoff_max: Duration,
}

impl Retries {
    pub(crate) fn new(config: &config::Upstream) -> Self {
        Self {
            max: config.retries_max,
            same_target_max: config.same_target_retries_max,
            backoff: Duration::from_millis(config.retry_backoff_ms),
            backoff_max: Duration::from_millis(config.retry_backoff_ms_max),
        }
    }

    /// The wait before a target is called again for the n-th time: a random part of a span that doubles.
    fn backoff(&self, again: u32) -> Duration {
        let span = self.backoff.saturating_mul(1 << again.min(16)).min(self.backoff_max);
        // Without randomness all would come back at once, which is no reason not to come back.
        let part = getrandom::u32().unwrap_or(u32::MAX);
        span.mul_f64(f64::from(part) / f64::from(u32::MAX))
    }
}

/// What decides where requests may go, over all pools.
#[derive(Clone, Debug)]
pub struct RoutingPolicy {
    pub(crate) retries: Retries,
    pub circuits: Circuits,
    pub mode: WorkMode,
}

/// What a request needs of a target.
#[derive(Clone, Copy, Debug)]
pub struct Needs {
    pub wire: Wire,
    pub tokens: u64,
    /// For how long it may wait here while a provider is at its limits; none where it waits there.
    pub waits_here: Option<Duration>,
    /// Why it may go to no supplier of the marketplace, if it may not.
    pub bars_suppliers: Option<&'static str>,
}

/// A target to be called.
#[derive(Clone, Debug)]
pub struct ChosenTarget {
    pub target: Arc<Target>,
    number: usize,
    /// What to wait for before capacity is asked for.
    pub wait: Duration,
    /// Its model has several.
    has_others: bool,
    /// The right to try it, where it has fallen silent.
    pub trial: Option<Arc<Trial>>,
}

/// The chosen target and those beside it, for a request that needs room at one of them.
pub struct Targets<'a> {
    pub admission: &'a Admission,
    pub attempts: &'a mut Attempts,
    pub pool: &'a Pool,
    pub routing_policy: &'a RoutingPolicy,
    pub needs: Needs,
    pub chosen: &'a mut ChosenTarget,
}

impl AlternativeTargets for Targets<'_> {
    fn own_pool(&self) -> Option<Arc<str>> {
        self.chosen.own_pool(self.admission)
    }

    fn try_next(&mut self) -> bool {
        let other = self.attempts.beside(self.pool, self.routing_policy, self.needs, self.chosen);
        other.map(|other| *self.chosen = other).is_some()
    }
}

impl ChosenTarget {
    /// The pool of the ledger that holds the target's own limits, or its provider's, beside those of the model.
    pub fn own_pool(&self, admission: &Admission) -> Option<Arc<str>> {
        let Target { own_pool, provider_pool, .. } = &*self.target;
        let of_provider = || self.has_others && admission.knows(provider_pool);
        own_pool.clone().or_else(|| of_provider().then(|| provider_pool.clone()))
    }
}

/// What the client gets when nothing is left to try.
#[derive(Debug)]
pub struct FinalFailure {
    pub response: Result<Response<Bytes>, Error>,
    /// How the request ended, if an upstream was called.
    pub ended: Option<RequestEnd>,
}

/// What one request has tried so far.
#[derive(Debug, Default)]
pub struct Attempts {
    /// Numbers the upstream calls, over all pools.
    pub calls: u8,
    pub repeats: Repeats,
    pub replicas: ReplicaAttempts,
    /// Models that are left to fall back on.
    fallback: std::vec::IntoIter<Arc<str>>,
    /// The conversation that it belongs to.
    pub conversation: Option<Conversation>,
    /// Whether its answer is streamed.
    pub streamed: bool,
    /// Whose seals that one bears, if it is known.
    seals: Option<Seals>,
    /// The regions that it may not leave.
    bound: Option<Box<regions::Bound>>,
    /// The one target that may serve it, whatever its pool has.
    only: Option<Arc<Target>>,
    /// Its turn among the targets of the pool at hand.
    turn: Option<usize>,
    /// Targets of the pool at hand that were called, and those that cannot take this request.
    called: Vec<usize>,
    unfit: Vec<usize>,
    /// Suppliers that were called.
    suppliers: Vec<Arc<str>>,
    retries: u32,
    again: u32,
    /// How often a provider refused it for its limits, and which target did so last, if that was the last failure.
    refused: u8,
    refused_by: Option<usize>,
    deadline: Option<Instant>,
    failed: Option<Box<FinalFailure>>,
    /// Why a target that was not called could not be.
    barred: Option<Error>,
    /// The probe of a target whose circuit is open, once it was granted.
    probe: Option<(Arc<str>, Probe)>,
}

impl Attempts {
    /// Begins with a pool.
    pub fn new(pool: &Pool) -> Self {
        Self { fallback: pool.fallback.clone().into_iter(), ..Self::default() }
    }

    /// Of a request that goes to this target or nowhere.
    pub fn only(target: Arc<Target>) -> Self {
        Self { only: Some(target), ..Self::default() }
    }

    /// Restarts routing at `pool`. The attempt count, the deadline and the last failure carry over.
    pub fn restart(&mut self, pool: &Pool) {
        let Self { calls, repeats, conversation, streamed, deadline, failed, .. } = std::mem::take(self);
        *self = Self { calls, repeats, conversation, streamed, deadline, failed, ..Self::new(pool) };
    }

    /// When the request has to be over, counted from its first call.
    pub fn deadline(&mut self, request_max: Duration) -> Instant {
        *self.deadline.get_or_insert_with(|| Instant::now() + request_max)
    }

    fn probes(&self, target: &str) -> bool {
        self.probe.as_ref().is_some_and(|(probed, probe)| **probed == *target && probe.may_go())
    }

    /// Lets the request through to its target, now that it has capacity: as the one probe, where the circuit is open.
    ///
    /// # Errors
    /// [`Error::CircuitOpen`] when it opened meanwhile, or another request probes.
    pub async fn pass(
        &mut self,
        chosen: &ChosenTarget,
        circuits: &Circuits,
        request_max: Duration,
    ) -> Result<Option<Probe>, Error> {
        let name = &chosen.target.name;
        if self.probes(name) {
            return Ok(self.probe.take().map(|(_, probe)| probe));
        }
        // An expired probe must be released, or no other probe is granted until this request ends.
        self.probe = None;
        match circuits.status(name) {
            CircuitStatus::Closed => Ok(None),
            CircuitStatus::Open(retry_after) => Err(Error::CircuitOpen { retry_after }),
            CircuitStatus::ProbeDue => match circuits.ask(name, request_max).await {
                Some(probe) => Ok(Some(probe)),
                None => Err(Error::CircuitOpen { retry_after: Duration::from_secs(1) }),
            },
        }
    }

    /// A target answers: the conversation goes on there.
    pub fn answered(&self, pool: &Pool, chosen: &ChosenTarget) {
        if let Some(conversation) = self.conversation {
            pool.sticky_targets.note(conversation.answered.unwrap_or(conversation.begun), chosen.number);
            if let Some((accounts, account)) = pool.accounts.as_ref().zip(chosen.target.account.as_ref()) {
                accounts.note(conversation, account);
            }
        }
    }

    /// Whether a target refuses the seals on the thoughts of the conversation: they are of another account there.
    pub fn has_seals_foreign_to(&self, target: &Target) -> bool {
        let account = target.account.as_ref();
        self.seals.as_ref().zip(account).is_some_and(|(seals, account)| seals.are_foreign_to(account))
    }

    /// The request did not get to the wire: its probe is kept for the next try.
    pub fn keep(&mut self, chosen: &ChosenTarget, probe: Option<Probe>) {
        self.probe = probe.map(|probe| (chosen.target.name.clone(), probe));
    }

    /// A call of the target failed in a way that another call may mend.
    pub fn failed(&mut self, chosen: &ChosenTarget, failed: FinalFailure) {
        self.replicas.failed.extend(self.replicas.at.take().map(|replica| replica.id));
        if self.has_called() {
            self.retries += 1;
            self.again += u32::from(self.called.contains(&chosen.number));
        }
        match chosen.target.supplier {
            // The marketplace has others.
            Some(_) => self.suppliers.push(chosen.target.name.clone()),
            None => self.called.push(chosen.number),
        }
        let is_refusal = |response: &Response<Bytes>| {
            let is_final = response.headers().get("x-should-retry").is_some_and(|value| value == "false");
            response.status() == StatusCode::TOO_MANY_REQUESTS && !is_final
        };
        self.refused_by = failed.response.as_ref().is_ok_and(is_refusal).then_some(chosen.number);
        self.refused += u8::from(self.refused_by.is_some());
        self.failed = Some(Box::new(failed));
    }

    fn has_called(&self) -> bool {
        !self.called.is_empty() || !self.suppliers.is_empty()
    }

    /// Whether a supplier was called.
    pub fn has_tried(&self, supplier: &str) -> bool {
        self.suppliers.iter().any(|tried| **tried == *supplier)
    }

    /// The target cannot take this request, for this reason.
    pub fn unfit(&mut self, chosen: &ChosenTarget, error: Error) {
        self.unfit.push(chosen.number);
        bar(&mut self.barred, error);
    }

    /// The next model to fall back on.
    pub fn fall_back(&mut self) -> Option<Arc<str>> {
        let model = self.fallback.next()?;
        self.called.clear();
        self.unfit.clear();
        self.suppliers.clear();
        self.replicas = ReplicaAttempts::default();
        (self.turn, self.retries, self.again) = (None, 0, 0);
        Some(model)
    }

    /// Whether the request may go elsewhere than to one target.
    fn has_choice(&self, pool: &Pool) -> bool {
        pool.targets.len() > 1 || !self.fallback.as_slice().is_empty()
    }

    /// Whether another target can serve the request now, should this one not answer.
    pub fn has_spare(&self, pool: &Pool, circuits: &Circuits, chosen: &ChosenTarget) -> bool {
        let now = Instant::now();
        let is_well = |target: &Target| {
            circuits.status(&target.name) == CircuitStatus::Closed
                && target.responsiveness.silence(now).is_none()
                && self.outside(target).is_none()
        };
        let mut others = pool.targets.iter().enumerate().filter(|(number, _)| *number != chosen.number);
        !self.fallback.as_slice().is_empty()
            || others.any(|(number, target)| !self.called.contains(&number) && is_well(target))
    }

    /// Whether another call may mend a failure of this one.
    pub fn has_others(&self, pool: &Pool, routing_policy: &RoutingPolicy) -> bool {
        self.has_choice(pool) || pool.replicas.is_some() || routing_policy.retries.same_target_max > 0
    }

    /// Whether anything failed yet.
    pub fn has_failed(&self) -> bool {
        self.failed.is_some()
    }

    /// Capacity was refused. A failure that came before says more.
    pub fn refused(&mut self, error: Error) -> FinalFailure {
        self.failed.take().map_or(FinalFailure { response: Err(error), ended: None }, |failed| *failed)
    }

    /// Nothing is left to try. What the last upstream said comes first, then why none could be called.
    pub fn give_up(&mut self, otherwise: Error) -> FinalFailure {
        let barred = || FinalFailure { response: Err(self.barred.take().unwrap_or(otherwise)), ended: None };
        self.failed.take().map_or_else(barred, |failed| *failed)
    }
}

/// Keeps the reason that ends soonest; one that does not end by itself gives way, and so does a target that never was for this request.
fn bar(barred: &mut Option<Error>, error: Error) {
    let after = |error: &Error| error.retry_after().unwrap_or(Duration::MAX);
    if barred.as_ref().is_none_or(|known| after(&error) < after(known) || matches!(known, Error::OutsideRegions { .. }))
    {
        *barred = Some(error);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::routing::Pools;

    fn pool(targets: usize) -> Arc<Pool> {
        let target = |name: usize| config::Target {
            name: name.to_string(),
            base_url: "http://127.0.0.1:1/v1".into(),
            ..config::Target::default()
        };
        let pool = config::Pool { targets: (0..targets).map(target).collect(), ..config::Pool::default() };
        let mut config = config::Config::default();
        config.provider.local.pools.insert("m".into(), pool);
        Pools::new(&config).unwrap().find("m").unwrap().pool
    }

    const NEEDS: Needs = Needs { wire: Wire::Chat, tokens: 1, waits_here: None, bars_suppliers: None };

    fn routing_policy(same_target_max: u32) -> RoutingPolicy {
        let upstream = config::Upstream { same_target_retries_max: same_target_max, ..config::Upstream::default() };
        RoutingPolicy { retries: Retries::new(&upstream), circuits: Circuits::off(), mode: WorkMode::Auto }
    }

    fn failed() -> FinalFailure {
        FinalFailure { response: Err(Error::UpstreamCut), ended: Some(RequestEnd::Cut) }
    }

    /// The targets that a request which always fails is sent to.
    fn targets(pool: &Pool, routing_policy: &RoutingPolicy) -> Vec<usize> {
        let mut attempts = Attempts::new(pool);
        let mut called = Vec::new();
        while let Some(chosen) = attempts.choose(pool, routing_policy, NEEDS) {
            called.push(chosen.number);
            attempts.failed(&chosen, failed());
        }
        called
    }

    #[test]
    fn other_targets_come_first_and_the_same_again_only_where_that_is_wanted() {
        assert_eq!(targets(&pool(1), &routing_policy(0)), [0]);
        assert_eq!(targets(&pool(1), &routing_policy(2)), [0, 0, 0]);
        assert_eq!(targets(&pool(4), &routing_policy(2)), [0, 1, 2], "two retries and no more");
        assert_eq!(targets(&pool(2), &routing_policy(2)), [0, 1, 0]);
    }

    #[test]
    fn a_conversation_goes_on_where_it_was_while_that_may_be_called() {
        let (pool, routing_policy) = (pool(3), routing_policy(0));
        let serve = |begun: u64, answered: Option<u64>| {
            let mut attempts = Attempts::new(&pool);
            attempts.conversation = Some(Conversation { begun, answered });
            let chosen = attempts.choose(&pool, &routing_policy, NEEDS).unwrap();
            attempts.answered(&pool, &chosen);
            (attempts, chosen)
        };
        let served = |begun: u64, answered: Option<u64>| serve(begun, answered).1.number;
        // Two that begin alike are shared out, and stay where they are from then on.
        let first = served(7, None);
        assert_eq!(served(7, Some(71)), first);
        let second = served(7, None);
        assert_ne!(second, first);
        assert_eq!(served(7, Some(72)), second);
        for _ in 0..5 {
            assert_eq!((served(7, Some(71)), served(7, Some(72))), (first, second));
        }
        let (mut attempts, chosen) = serve(7, Some(71));
        attempts.failed(&chosen, failed());
        let other = attempts.choose(&pool, &routing_policy, NEEDS).unwrap().number;
        assert_ne!(other, first, "where it fails, another one serves");
    }

    #[test]
    fn a_conversation_stays_at_its_account_and_takes_no_seals_to_another() {
        let target = |(name, account): (&str, &str)| config::Target {
            name: name.into(),
            account: account.into(),
            base_url: "http://127.0.0.1:1/v1".into(),
            ..config::Target::default()
        };
        let targets = [("a", "one"), ("b", "other"), ("c", ""), ("d", "one")].map(target);
        let (own, behind) = (targets.to_vec(), targets[1..2].to_vec());
        let mut config = config::Config::default();
        let pool = |targets| config::Pool { targets, ..config::Pool::default() };
        config.provider.local.pools.extend([("m".into(), pool(own)), ("behind".into(), pool(behind))]);
        let pools = Pools::new(&config).unwrap();
        let (pool, behind) = (pools.find("m").unwrap().pool, pools.find("behind").unwrap().pool);
        let routing_policy = routing_policy(0);
        let mut first = Attempts::new(&pool);
        first.conversation = Some(Conversation { begun: 5, answered: None });
        let chosen = first.choose(&pool, &routing_policy, NEEDS).unwrap();
        assert_eq!(&*chosen.target.name, "a");
        first.answered(&pool, &chosen);

        let mut later = Attempts::new(&pool);
        later.conversation = Some(Conversation { begun: 5, answered: Some(71) });
        let mut tried = Vec::new();
        while let Some(chosen) = later.choose(&pool, &routing_policy, NEEDS) {
            tried.push((chosen.target.name.to_string(), later.has_seals_foreign_to(&chosen.target)));
            later.failed(&chosen, failed());
        }
        let expected = [("a", false), ("d", false), ("b", true)];
        assert_eq!(tried, expected.map(|(name, is_foreign)| (name.to_owned(), is_foreign)));
        let mut later = Attempts { conversation: later.conversation, ..Attempts::new(&behind) };
        let chosen = later.choose(&behind, &routing_policy, NEEDS).unwrap();
        assert!(later.has_seals_foreign_to(&chosen.target), "a fallback's are no other");
    }

    #[test]
    fn retries_are_a_part_of_the_requests() {
        let (pool, routing_policy) = (pool(2), routing_policy(0));
        let calls: usize = (0..200).map(|_| targets(&pool, &routing_policy).len()).sum();
        assert_eq!(calls, 200 + 10 + 39, "ten saved up, and a fifth of all but the first, which came while full");
    }

    #[test]
    fn a_wait_is_a_random_part_of_a_span_that_doubles_up_to_a_bound() {
        let retries = routing_policy(1).retries;
        for (again, most) in [(0, 100), (1, 200), (4, 1_600), (5, 2_000), (90, 2_000)] {
            let waits: Vec<Duration> = (0..50).map(|_| retries.backoff(again)).collect();
            assert!(waits.iter().all(|wait| *wait <= Duration::from_millis(most)), "{waits:?}");
            assert!(waits.iter().any(|wait| *wait != waits[0]), "{waits:?}");
        }
    }

    #[test]
    fn what_is_told_is_the_last_failure_else_the_reason_that_ends_soonest() {
        let pool = pool(1);
        let mut attempts = Attempts::new(&pool);
        let chosen = attempts.choose(&pool, &routing_policy(0), NEEDS).unwrap();
        for seconds in [7, 3, 5] {
            bar(&mut attempts.barred, Error::UpstreamBusy { retry_after: Duration::from_secs(seconds) });
        }
        let response = attempts.give_up(Error::Internal).response.unwrap_err();
        assert_eq!(response, Error::UpstreamBusy { retry_after: Duration::from_secs(3) });
        attempts.failed(&chosen, failed());
        attempts.unfit(&chosen, Error::Internal);
        assert_eq!(attempts.give_up(Error::Internal).response.unwrap_err(), Error::UpstreamCut);
    }
}
