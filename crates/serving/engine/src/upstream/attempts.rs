//! Chooses the target for each attempt of a request.
//!
//! If a target fails before the first byte of its response, the request goes to the pool's other targets and then to
//! the fallback models. This module only chooses targets. The pipeline sends the requests.

mod affinity;
mod choice;
mod field_repairs;
mod provider_state;
mod replicas;
mod resends;
mod restriction;

pub use provider_state::StateRecovery;
pub use replicas::ReplicaAttempts;
pub use resends::{ResendCounts, ResendReason};

use crate::admission::{Admission, AlternativeTargets};
use crate::error::Error;
use crate::observability::metrics::RequestOutcome;
use crate::routing::circuits::{CircuitStatus, Circuits, Probe};
use crate::routing::{Pool, Ranking, SignatureOrigin, Target, TargetSequence, TrialPermit};
use bytes::Bytes;
use dialects::conversation::Conversation;
use dialects::field_rejection::FieldRepair;
use dialects::{FailureClass, Wire};
use gateway_config::WorkMode;
use http::{Response, StatusCode};
use provider_state::ProviderState;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// The retry settings for all pools.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RetrySettings {
    max: u32,
    same_target_max: u32,
    backoff: Duration,
    backoff_max: Duration,
}

impl RetrySettings {
    pub(crate) fn new(config: &gateway_config::Upstream) -> Self {
        Self {
            max: config.retries_max,
            same_target_max: config.same_target_retries_max,
            backoff: Duration::from_millis(config.retry_backoff_ms),
            backoff_max: Duration::from_millis(config.retry_backoff_ms_max),
        }
    }

    /// Returns the delay before a retry on the same target, using exponential backoff with full jitter. `retries` is
    /// the number of earlier retries on that target.
    fn backoff(&self, retries: u32) -> Duration {
        let span = self.backoff.saturating_mul(1 << retries.min(16)).min(self.backoff_max);
        // Without random bytes, all requests retry at the same time, which is better than not retrying.
        let part = getrandom::u32().unwrap_or(u32::MAX);
        span.mul_f64(f64::from(part) / f64::from(u32::MAX))
    }
}

/// The routing settings and state for all pools.
#[derive(Clone, Debug)]
pub struct RoutingPolicy {
    pub(crate) retries: RetrySettings,
    pub circuits: Circuits,
    pub mode: WorkMode,
}

/// A request's requirements for a target.
#[derive(Clone, Copy, Debug)]
pub struct TargetRequirements {
    pub wire: Wire,
    pub tokens: u64,
    /// The maximum time that the request may queue in the gateway while a provider is at its rate limit. `None` if the
    /// gateway does not queue requests for provider rate limits.
    pub max_gateway_wait: Option<Duration>,
    /// The reason why the request must not go to a marketplace supplier, if there is one.
    pub supplier_denial: Option<&'static str>,
}

/// The target that was chosen for an attempt.
#[derive(Clone, Debug)]
pub struct ChosenTarget {
    pub target: Arc<Target>,
    index: usize,
    /// The backoff delay to wait before requesting admission for this attempt.
    pub wait: Duration,
    /// Whether the model has other targets.
    has_others: bool,
    /// A permit to use this request as a trial of whether an unresponsive target has recovered. `None` for a regular
    /// attempt.
    pub trial: Option<Arc<TrialPermit>>,
}

/// The chosen target and the other targets that the request can switch to if the chosen target has no capacity.
pub struct Targets<'a> {
    pub admission: &'a Admission,
    pub attempts: &'a mut Attempts,
    pub pool: &'a Pool,
    pub routing_policy: &'a RoutingPolicy,
    pub requirements: TargetRequirements,
    pub chosen: &'a mut ChosenTarget,
}

impl AlternativeTargets for Targets<'_> {
    fn own_pool(&self) -> Option<Arc<str>> {
        self.chosen.own_pool(self.admission)
    }

    fn fills_in_order(&self) -> bool {
        self.attempts.is_ranked()
    }

    fn try_next(&mut self) -> bool {
        let other = self.attempts.choose_alternative(self.pool, self.routing_policy, self.requirements, self.chosen);
        other.map(|other| *self.chosen = other).is_some()
    }
}

impl ChosenTarget {
    /// Returns the name of the ledger pool that tracks this target's own limits, which apply in addition to the model's
    /// limits.
    ///
    /// The target's configured limits take precedence. Without them, the rate limits that its provider reported are
    /// used, but only if the model has other targets. Returns `None` if neither applies.
    pub fn own_pool(&self, admission: &Admission) -> Option<Arc<str>> {
        let Target { own_pool, provider_pool, .. } = &*self.target;
        let of_provider = || self.has_others && admission.has_pool(provider_pool);
        own_pool.clone().or_else(|| of_provider().then(|| provider_pool.clone()))
    }
}

/// The failure that the client receives when no attempts remain.
#[derive(Debug)]
pub struct FinalFailure {
    pub response: Result<Response<Bytes>, Error>,
    /// The outcome to count in the metrics, or `None` if the request was not sent upstream.
    pub outcome: Option<RequestOutcome>,
}

/// The attempts that one request has made so far.
#[derive(Debug, Default)]
pub struct Attempts {
    /// The number of upstream requests made so far for this client request, including those to fallback models.
    pub calls: u8,
    pub resends: ResendCounts,
    pub replicas: ReplicaAttempts,
    /// The remaining fallback models.
    fallback: std::vec::IntoIter<Arc<str>>,
    /// The conversation that the request belongs to.
    pub conversation: Option<Conversation>,
    /// Whether the response is streamed.
    pub streamed: bool,
    /// The provider account that signed the conversation's reasoning blocks, if known.
    signature_origin: Option<SignatureOrigin>,
    /// The provider-side state that the request refers to, or `None` if the request's state is not tracked.
    provider_state: Option<Box<ProviderState>>,
    /// The targets that have rejected a field, each with the change that avoids it.
    field_repairs: Vec<(Arc<Target>, FieldRepair)>,
    /// The index of the target that has just rejected a field, and that the next attempt prefers.
    repaired_target: Option<usize>,
    restriction: Option<Box<restriction::Restriction>>,
    /// The only target that may serve the request, or `None` if the target is chosen from the pool's targets.
    pinned_target: Option<Arc<Target>>,
    /// The order in which the request tries the current pool's targets. Unless routing rules have set it, it is taken
    /// from the load-balancing rotation when the first target is chosen.
    sequence: Option<TargetSequence>,
    /// The indexes of the current pool's targets that this request has already been sent to.
    called_targets: Vec<usize>,
    ineligible: Vec<usize>,
    /// The marketplace suppliers that were already called.
    called_suppliers: Vec<Arc<str>>,
    retries: u32,
    same_target_retries: u32,
    /// The number of times that a provider has rate limited this request.
    rate_limited_count: u8,
    rate_limited_by: Option<usize>,
    deadline: Option<Instant>,
    last_failure: Option<Box<FinalFailure>>,
    /// The reason why a target was skipped. The client receives this error if no target could be called.
    skip_reason: Option<Error>,
    /// A target's name and an unused permit to send one probe request to that target while its circuit breaker is open.
    /// The permit is kept so that the request's next attempt can use it.
    probe: Option<(Arc<str>, Probe)>,
}

impl Attempts {
    /// Creates the attempt state for a new request to the model `pool`.
    pub fn new(pool: &Pool) -> Self {
        Self { fallback: pool.fallback.clone().into_iter(), ..Self::default() }
    }

    /// Creates the attempt state for a request that can only go to `target`.
    pub fn for_target(target: Arc<Target>) -> Self {
        Self { pinned_target: Some(target), ..Self::default() }
    }

    /// Resets the attempt state so that the request is routed to the model `pool` instead. The attempt count, the
    /// deadline and the last failure carry over.
    pub fn restart(&mut self, pool: &Pool) {
        let Self { calls, resends: repeats, conversation, streamed, deadline, last_failure: failed, .. } =
            std::mem::take(self);
        *self =
            Self { calls, resends: repeats, conversation, streamed, deadline, last_failure: failed, ..Self::new(pool) };
    }

    /// Makes the request try the current pool's targets in the order of `sequence`.
    pub fn set_sequence(&mut self, sequence: TargetSequence) {
        self.sequence = Some(sequence);
    }

    /// Returns whether some of the current pool's targets are better for this request than others.
    fn is_ranked(&self) -> bool {
        self.sequence.as_ref().is_some_and(|sequence| sequence.ranking != Ranking::Equal)
    }

    /// Returns the request's deadline. The first call, which is made for the first attempt, sets the deadline to
    /// `request_max` from now.
    pub fn deadline(&mut self, request_max: Duration) -> Instant {
        *self.deadline.get_or_insert_with(|| Instant::now() + request_max)
    }

    fn is_probing(&self, target: &str) -> bool {
        self.probe.as_ref().is_some_and(|(probed, probe)| **probed == *target && probe.may_send())
    }

    /// Checks the chosen target's circuit breaker after the request has been admitted. Returns `None` if the circuit is
    /// closed. If the target is due to be tested, returns a `Probe`, which permits this one request.
    ///
    /// # Errors
    /// Returns [`Error::CircuitOpen`] if the circuit has opened in the meantime or another request holds the probe.
    pub async fn check_circuit(
        &mut self,
        chosen: &ChosenTarget,
        circuits: &Circuits,
        request_max: Duration,
    ) -> Result<Option<Probe>, Error> {
        let name = &chosen.target.name;
        if self.is_probing(name) {
            return Ok(self.probe.take().map(|(_, probe)| probe));
        }
        // An expired probe must be released, or no other probe is granted until this request ends.
        self.probe = None;
        match circuits.status(name) {
            CircuitStatus::Closed => Ok(None),
            CircuitStatus::Open(retry_after) => Err(Error::CircuitOpen { retry_after }),
            CircuitStatus::ProbeDue => match circuits.acquire_probe(name, request_max).await {
                Some(probe) => Ok(Some(probe)),
                None => Err(Error::CircuitOpen { retry_after: Duration::from_secs(1) }),
            },
        }
    }

    /// Records that the `chosen` target responded, so that later requests in the same conversation prefer that target.
    pub fn record_response(&self, pool: &Pool, chosen: &ChosenTarget) {
        if let Some(conversation) = self.conversation {
            pool.sticky_targets
                .record(conversation.first_exchange_hash.unwrap_or(conversation.first_turn_hash), chosen.index);
            if let Some((accounts, account)) = pool.accounts.as_ref().zip(chosen.target.account.as_ref()) {
                accounts.record(conversation, account);
            }
        }
    }

    /// Returns whether `target` would reject the signatures of the conversation's reasoning blocks because they come
    /// from another provider account.
    fn has_foreign_signatures(&self, target: &Target) -> bool {
        let account = target.account.as_ref();
        self.signature_origin.as_ref().zip(account).is_some_and(|(origin, account)| origin.is_foreign_to(account))
    }

    /// Stores an unused circuit breaker `probe` for the `chosen` target, so that the request's next attempt can use it.
    pub fn keep_probe(&mut self, chosen: &ChosenTarget, probe: Option<Probe>) {
        self.probe = probe.map(|probe| (chosen.target.name.clone(), probe));
    }

    /// Keeps the request at its current model.
    pub fn drop_fallbacks(&mut self) {
        self.fallback = Vec::new().into_iter();
        self.restriction.iter_mut().for_each(|restriction| restriction.skipped.clear());
    }

    /// Records an attempt that failed with `class` and can be retried.
    pub fn record_failure(&mut self, chosen: &ChosenTarget, class: FailureClass, failed: FinalFailure) {
        self.replicas.failed.extend(self.replicas.current.take().map(|replica| replica.id));
        if self.has_called() {
            self.retries += 1;
            self.same_target_retries += u32::from(self.called_targets.contains(&chosen.index));
        }
        match chosen.target.supplier {
            // Exclude only this supplier, because the marketplace has others.
            Some(_) => self.called_suppliers.push(chosen.target.name.clone()),
            None => self.called_targets.push(chosen.index),
        }
        let forbids_retry =
            |response: &Response<Bytes>| response.headers().get("x-should-retry").is_some_and(|value| value == "false");
        let is_final = failed.response.as_ref().is_ok_and(forbids_retry);
        // The header excludes only this target. Other classes ignore it, because most 4xx errors have it.
        if is_final
            && chosen.target.supplier.is_none()
            && matches!(class, FailureClass::Target | FailureClass::RateLimit)
        {
            self.ineligible.push(chosen.index);
        }
        let is_rate_limit =
            |response: &Response<Bytes>| response.status() == StatusCode::TOO_MANY_REQUESTS && !is_final;
        self.rate_limited_by = failed.response.as_ref().is_ok_and(is_rate_limit).then_some(chosen.index);
        self.rate_limited_count += u8::from(self.rate_limited_by.is_some());
        // This failure tells the client not to retry, although an earlier target might serve a retry.
        if !(class.needs_operator() && self.has_failed()) {
            self.last_failure = Some(Box::new(failed));
        }
    }

    fn has_called(&self) -> bool {
        !self.called_targets.is_empty() || !self.called_suppliers.is_empty()
    }

    /// Returns whether this request has already been sent to the marketplace supplier `supplier`.
    pub fn has_tried(&self, supplier: &str) -> bool {
        self.called_suppliers.iter().any(|tried| **tried == *supplier)
    }

    /// Records that the chosen target cannot serve this request, and the reason.
    pub fn mark_ineligible(&mut self, chosen: &ChosenTarget, error: Error) {
        self.ineligible.push(chosen.index);
        keep_soonest_retry(&mut self.skip_reason, error);
    }

    /// Advances to the next fallback model and returns its name, or `None` if no fallback models remain.
    pub fn next_fallback_model(&mut self) -> Option<Arc<str>> {
        // A request that refers to a missing file or cache is invalid for every model.
        let is_untraceable = self.provider_state.as_ref().is_some_and(|state| state.is_untraceable());
        if is_untraceable && !self.has_failed() && self.skip_reason.is_none() {
            return None;
        }
        let model = self.fallback.next()?;
        self.leave_model();
        Some(model)
    }

    /// Forgets the attempts at the current model, because the request moves to another model. The remaining fallback
    /// models are kept.
    pub fn leave_model(&mut self) {
        self.called_targets.clear();
        self.ineligible.clear();
        self.called_suppliers.clear();
        self.repaired_target = None;
        self.replicas = ReplicaAttempts::default();
        (self.sequence, self.retries, self.same_target_retries) = (None, 0, 0);
    }

    /// Returns whether the request has more than one target or has a fallback model.
    fn has_alternatives(&self, pool: &Pool) -> bool {
        pool.targets.len() > 1 || !self.fallback.as_slice().is_empty()
    }

    /// Returns whether the request has somewhere else to go if the `chosen` target does not respond: a fallback model,
    /// or a healthy target that has not been called yet.
    pub fn has_spare_target(&self, pool: &Pool, circuits: &Circuits, chosen: &ChosenTarget) -> bool {
        let now = Instant::now();
        let is_healthy = |target: &Target| {
            circuits.status(&target.name) == CircuitStatus::Closed
                && target.responsiveness.stall_duration(now).is_none()
                && self.region_error(target).is_none()
        };
        let mut others = pool.targets.iter().enumerate().filter(|(number, _)| *number != chosen.index);
        !self.fallback.as_slice().is_empty()
            || others.any(|(number, target)| !self.called_targets.contains(&number) && is_healthy(target))
    }

    /// Returns whether a failed attempt could be retried, either on another target, replica or fallback model, or on
    /// the same target.
    pub fn can_retry(&self, pool: &Pool, routing_policy: &RoutingPolicy) -> bool {
        self.has_alternatives(pool) || pool.replicas.is_some() || routing_policy.retries.same_target_max > 0
    }

    /// Returns whether any attempt has failed.
    pub fn has_failed(&self) -> bool {
        self.last_failure.is_some()
    }

    /// Returns the failure to report when admission rejects the request with `error`. If an earlier attempt failed
    /// upstream, that failure is returned instead, because it is more informative.
    pub fn admission_failure(&mut self, error: Error) -> FinalFailure {
        self.last_failure.take().map_or(FinalFailure { response: Err(error), outcome: None }, |failed| *failed)
    }

    /// Returns the failure to report for a request that has no attempts left. In order of precedence, this is the last
    /// upstream failure, a rejection of the request's provider-side state, the reason why targets were skipped, or the
    /// default error `otherwise`.
    pub fn final_failure(&mut self, otherwise: Error) -> FinalFailure {
        // A target that is temporarily unavailable might have the state, so the client must be able to retry.
        let is_temporary = self.skip_reason.as_ref().is_some_and(|reason| reason.retry_after().is_some());
        let rejection = self.provider_state.as_mut().and_then(|state| state.rejection.take()).filter(|_| !is_temporary);
        let skipped_failure =
            || FinalFailure { response: Err(self.skip_reason.take().unwrap_or(otherwise)), outcome: None };
        self.last_failure.take().map(|failed| *failed).or(rejection).unwrap_or_else(skipped_failure)
    }
}

/// Updates `skip_reason`, the error to report if no target can be called, so that it holds the error with the shortest
/// retry delay.
///
/// An error without a retry delay counts as having the longest delay. A stored `OutsideRegions` error is always
/// replaced by `error`.
fn keep_soonest_retry(skip_reason: &mut Option<Error>, error: Error) {
    let after = |error: &Error| error.retry_after().unwrap_or(Duration::MAX);
    if skip_reason
        .as_ref()
        .is_none_or(|known| after(&error) < after(known) || matches!(known, Error::OutsideRegions { .. }))
    {
        *skip_reason = Some(error);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::routing::Pools;

    fn pool(targets: usize) -> Arc<Pool> {
        let target = |name: usize| gateway_config::Target {
            name: name.to_string(),
            base_url: "http://127.0.0.1:1/v1".into(),
            ..gateway_config::Target::default()
        };
        let pool =
            gateway_config::Pool { targets: (0..targets).map(target).collect(), ..gateway_config::Pool::default() };
        let mut config = gateway_config::Config::default();
        config.provider.local.pools.insert("m".into(), pool);
        Pools::new(&config).unwrap().find("m").unwrap().pool
    }

    const NEEDS: TargetRequirements =
        TargetRequirements { wire: Wire::Chat, tokens: 1, max_gateway_wait: None, supplier_denial: None };

    fn routing_policy(same_target_max: u32) -> RoutingPolicy {
        let upstream = gateway_config::Upstream {
            same_target_retries_max: same_target_max,
            ..gateway_config::Upstream::default()
        };
        RoutingPolicy { retries: RetrySettings::new(&upstream), circuits: Circuits::disabled(), mode: WorkMode::Auto }
    }

    fn failed() -> FinalFailure {
        FinalFailure { response: Err(Error::UpstreamInterrupted), outcome: Some(RequestOutcome::Interrupted) }
    }

    /// Returns the targets that are tried for a request that always fails.
    fn targets(pool: &Pool, routing_policy: &RoutingPolicy) -> Vec<usize> {
        let mut attempts = Attempts::new(pool);
        let mut called = Vec::new();
        while let Some(chosen) = attempts.choose(pool, routing_policy, NEEDS) {
            called.push(chosen.index);
            attempts.record_failure(&chosen, FailureClass::Target, failed());
        }
        called
    }

    #[test]
    fn other_targets_are_tried_first_and_the_same_target_only_if_configured() {
        assert_eq!(targets(&pool(1), &routing_policy(0)), [0]);
        assert_eq!(targets(&pool(1), &routing_policy(2)), [0, 0, 0]);
        assert_eq!(targets(&pool(4), &routing_policy(2)), [0, 1, 2], "two retries and no more");
        assert_eq!(targets(&pool(2), &routing_policy(2)), [0, 1, 0]);
    }

    #[test]
    fn a_conversation_stays_on_its_target_while_that_is_available() {
        let pool = pool(3);
        let routing_policy = routing_policy(0);
        let serve = |begun: u64, answered: Option<u64>| {
            let mut attempts = Attempts::new(&pool);
            attempts.conversation = Some(Conversation { first_turn_hash: begun, first_exchange_hash: answered });
            let chosen = attempts.choose(&pool, &routing_policy, NEEDS).unwrap();
            attempts.record_response(&pool, &chosen);
            (attempts, chosen)
        };
        let served = |begun: u64, answered: Option<u64>| serve(begun, answered).1.index;
        // Two conversations with the same prefix go to different targets, and then stay there.
        let first = served(7, None);
        assert_eq!(served(7, Some(71)), first);
        let second = served(7, None);
        assert_ne!(second, first);
        assert_eq!(served(7, Some(72)), second);
        for _ in 0..5 {
            assert_eq!((served(7, Some(71)), served(7, Some(72))), (first, second));
        }
        let (mut attempts, chosen) = serve(7, Some(71));
        attempts.record_failure(&chosen, FailureClass::Target, failed());
        let other = attempts.choose(&pool, &routing_policy, NEEDS).unwrap().index;
        assert_ne!(other, first, "where it fails, another one serves");
    }

    #[test]
    fn a_conversation_stays_on_its_account_and_sends_no_signatures_to_another() {
        let target = |(name, account): (&str, &str)| gateway_config::Target {
            name: name.into(),
            account: account.into(),
            base_url: "http://127.0.0.1:1/v1".into(),
            ..gateway_config::Target::default()
        };
        let targets = [("a", "one"), ("b", "other"), ("c", ""), ("d", "one")].map(target);
        let own = targets.to_vec();
        let behind = targets[1..2].to_vec();
        let mut config = gateway_config::Config::default();
        let pool = |targets| gateway_config::Pool { targets, ..gateway_config::Pool::default() };
        config.provider.local.pools.extend([("m".into(), pool(own)), ("behind".into(), pool(behind))]);
        let pools = Pools::new(&config).unwrap();
        let pool = pools.find("m").unwrap().pool;
        let behind = pools.find("behind").unwrap().pool;
        let routing_policy = routing_policy(0);
        let mut first = Attempts::new(&pool);
        first.conversation = Some(Conversation { first_turn_hash: 5, first_exchange_hash: None });
        let chosen = first.choose(&pool, &routing_policy, NEEDS).unwrap();
        assert_eq!(&*chosen.target.name, "a");
        first.record_response(&pool, &chosen);

        let mut later = Attempts::new(&pool);
        later.conversation = Some(Conversation { first_turn_hash: 5, first_exchange_hash: Some(71) });
        let mut tried = Vec::new();
        while let Some(chosen) = later.choose(&pool, &routing_policy, NEEDS) {
            tried.push((chosen.target.name.to_string(), later.has_foreign_signatures(&chosen.target)));
            later.record_failure(&chosen, FailureClass::Target, failed());
        }
        let expected = [("a", false), ("d", false), ("b", true)];
        assert_eq!(tried, expected.map(|(name, is_foreign)| (name.to_owned(), is_foreign)));
        let mut later = Attempts { conversation: later.conversation, ..Attempts::new(&behind) };
        let chosen = later.choose(&behind, &routing_policy, NEEDS).unwrap();
        assert!(later.has_foreign_signatures(&chosen.target), "a fallback's are no other");
    }

    #[test]
    fn retries_are_limited_to_a_share_of_requests() {
        let pool = pool(2);
        let routing_policy = routing_policy(0);
        let calls: usize = (0..200).map(|_| targets(&pool, &routing_policy).len()).sum();
        assert_eq!(calls, 200 + 10 + 39, "ten saved up, and a fifth of all but the first, which came while full");
    }

    #[test]
    fn backoff_is_jittered_and_doubles_up_to_a_limit() {
        let retries = routing_policy(1).retries;
        for (again, most) in [(0, 100), (1, 200), (4, 1_600), (5, 2_000), (90, 2_000)] {
            let waits: Vec<Duration> = (0..50).map(|_| retries.backoff(again)).collect();
            assert!(waits.iter().all(|wait| *wait <= Duration::from_millis(most)), "{waits:?}");
            assert!(waits.iter().any(|wait| *wait != waits[0]), "{waits:?}");
        }
    }

    #[test]
    fn the_last_failure_is_reported_or_else_the_reason_that_ends_soonest() {
        let pool = pool(1);
        let mut attempts = Attempts::new(&pool);
        let chosen = attempts.choose(&pool, &routing_policy(0), NEEDS).unwrap();
        for seconds in [7, 3, 5] {
            keep_soonest_retry(
                &mut attempts.skip_reason,
                Error::UpstreamBusy { retry_after: Duration::from_secs(seconds) },
            );
        }
        let response = attempts.final_failure(Error::Internal).response.unwrap_err();
        assert_eq!(response, Error::UpstreamBusy { retry_after: Duration::from_secs(3) });
        attempts.record_failure(&chosen, FailureClass::Target, failed());
        attempts.mark_ineligible(&chosen, Error::Internal);
        assert_eq!(attempts.final_failure(Error::Internal).response.unwrap_err(), Error::UpstreamInterrupted);
    }
}
