//! Renews the token of one cloud identity.
//!
//! A single task fetches tokens, and requests only read the result. There is therefore one renewal regardless of the
//! number of requests, and no request waits for it while the old token is valid.

use super::{Token, TokenClient, TokenParams, fetch_token};
use gateway_config::{Auth, CloudVariables};
use jobs::{Job, Jobs, Reporter};
use parking_lot::Mutex;
use std::sync::{Arc, Once, Weak};
use std::time::Duration;
use tokio::sync::watch;

/// The safety margin before a token's expiration. A token that has no more than this time left is no longer used.
const EXPIRY_MARGIN: Duration = Duration::from_secs(1);
/// The initial and maximum delay after a failed renewal. The delay doubles after each failure.
const BACKOFF_RANGE: [Duration; 2] = [Duration::from_secs(1), Duration::from_secs(30)];
/// The interval at which keys without an expiration time are reloaded, because their file can change.
const RELOAD_INTERVAL: Duration = Duration::from_secs(300);
/// The maximum time that a request waits for an access token when no valid token is available.
const TOKEN_WAIT_TIMEOUT: Duration = Duration::from_secs(15);
/// The minimum interval between renewals that are triggered by a provider rejecting the token.
const FORCED_RENEWAL_INTERVAL: Duration = Duration::from_secs(10);

/// The machine's identity, or a role that it assumes, at one cloud provider.
#[derive(Debug)]
pub struct CloudIdentity {
    params: TokenParams,
    variables: CloudVariables,
    state: watch::Sender<State>,
    /// The sequence number of the latest token renewal that a request has asked for. Setting it higher than the number
    /// of completed renewals makes the renewal task run immediately.
    requested_round: watch::Sender<u64>,
    /// The boot clock time and the sequence number of the last renewal that was forced because a provider rejected the
    /// token. It is used to rate limit such renewals.
    last_forced_renewal: Mutex<Option<(Duration, u64)>>,
    started: Once,
}

#[derive(Debug, Default)]
struct State {
    /// The most recently issued token.
    token: Option<Arc<Token>>,
    /// The error of the most recent renewal attempt, or `None` if it succeeded.
    failure: Option<String>,
    rounds: u64,
}

/// The details of a failure of the most recent renewal.
#[derive(Clone, Debug)]
pub struct RenewalFailure {
    /// The cloud provider's error message.
    pub message: String,
    /// The remaining lifetime of the previous token, if it is still valid.
    pub remaining_lifetime: Option<Duration>,
}

impl CloudIdentity {
    pub(super) fn new(params: TokenParams, variables: CloudVariables) -> Self {
        let state = watch::Sender::default();
        let requested_round = watch::Sender::default();
        Self { params, variables, state, requested_round, last_forced_renewal: Mutex::default(), started: Once::new() }
    }

    /// Returns the cloud provider that this identity belongs to.
    pub fn auth(&self) -> Auth {
        self.params.auth
    }

    /// Returns the identity's display name.
    pub fn name(&self) -> String {
        let TokenParams { auth, role, scope_or_region: within, .. } = &self.params;
        let region = if *auth == Auth::Aws { format!(" in {within}") } else { String::new() };
        let role = if role.is_empty() { String::new() } else { format!(" as {role}") };
        format!("{}{region}{role}", auth.name())
    }

    /// Returns the failure of the most recent renewal, if it failed.
    pub fn failure(&self) -> Option<RenewalFailure> {
        let message = self.state.borrow().failure.clone()?;
        Some(RenewalFailure {
            message,
            remaining_lifetime: self.current_token().map(|token| token.remaining_lifetime()),
        })
    }

    /// Starts renewing the token, for as long as the identity exists.
    pub(crate) fn start_renewal(self: &Arc<Self>, jobs: &Jobs, client: impl FnOnce() -> TokenClient) {
        self.started.call_once(|| {
            let state = (Arc::downgrade(self), self.requested_round.subscribe(), client());
            jobs.supervise(
                Job::new("cloud-tokens").reported_elsewhere(),
                state,
                |(identity, requested_round, client), reporter| {
                    Box::pin(run_renewal_loop(identity, requested_round, client, reporter))
                },
            );
        });
    }

    /// Returns the current token without waiting. Returns `None` if there is no token or it expires within
    /// `EXPIRY_MARGIN`.
    pub(crate) fn current_token(&self) -> Option<Arc<Token>> {
        self.state.borrow().token.clone().filter(|token| token.remaining_lifetime() > EXPIRY_MARGIN)
    }

    /// Returns a valid token, waiting for a renewal if there is none. If the last renewal failed, returns `None`
    /// immediately instead of waiting, so that the request can try another target.
    pub(crate) async fn token(&self) -> Option<Arc<Token>> {
        let (rounds, has_failed) = {
            let state = self.state.borrow();
            (state.rounds, state.failure.is_some())
        };
        match self.current_token() {
            None if !has_failed => self.await_renewal(rounds + 1).await,
            known => known,
        }
    }

    /// Returns a replacement for a token that a provider has rejected, forcing a renewal if necessary. Returns `None`
    /// if the renewal fails or yields the same token.
    pub(crate) async fn replace_rejected(&self, rejected: &Token) -> Option<Arc<Token>> {
        let is_other = |token: &Arc<Token>| token.secret != rejected.secret;
        if let Some(newer) = self.current_token().filter(is_other) {
            return Some(newer);
        }
        let round = {
            let mut forced = self.last_forced_renewal.lock();
            let now = base::clock::boot();
            let recent = forced.filter(|(at, _)| now < *at + FORCED_RENEWAL_INTERVAL);
            forced.insert(recent.unwrap_or_else(|| (now, self.state.borrow().rounds + 1))).1
        };
        self.await_renewal(round).await.filter(is_other)
    }

    async fn await_renewal(&self, round: u64) -> Option<Arc<Token>> {
        self.requested_round.send_modify(|requested_round| *requested_round = round.max(*requested_round));
        let mut state = self.state.subscribe();
        // Only the token that is valid afterward matters, whether or not the round has finished.
        let _ = tokio::time::timeout(TOKEN_WAIT_TIMEOUT, state.wait_for(|state| state.rounds >= round)).await.is_ok();
        self.current_token()
    }

    /// Fetches a new token once and publishes the result. Returns the new token's lifetime, or `None` if the fetch
    /// failed.
    async fn renew_once(&self, client: &TokenClient) -> Option<Duration> {
        let fetched = fetch_token(client, &self.variables, &self.params).await.and_then(|token| {
            match token.remaining_lifetime() > EXPIRY_MARGIN {
                true => Ok(Arc::new(token)),
                false => Err("the issued token has already expired; check this machine's clock".to_owned()),
            }
        });
        let identity = self.name();
        let has_failed = self.state.borrow().failure.is_some();
        match &fetched {
            Ok(_) if has_failed => tracing::info!(identity, "the cloud provider is issuing access tokens again"),
            Err(why) if !has_failed => {
                tracing::warn!(identity, why, "failed to get an access token from the cloud provider; retrying")
            }
            _ => {}
        }
        self.state.send_modify(|state| {
            state.rounds += 1;
            state.failure = fetched.as_ref().err().cloned();
            state.token = fetched.as_ref().ok().cloned().or(state.token.take());
        });
        fetched.ok().map(|token| token.expires_at.map_or(2 * RELOAD_INTERVAL, |_| token.remaining_lifetime()))
    }
}

/// Renews the token halfway through its lifetime, which leaves the other half for recovering from failures.
///
/// A metadata service can return the same token with a shorter remaining lifetime. The next renewal then happens after
/// half of that time.
async fn run_renewal_loop(
    identity: &Weak<CloudIdentity>,
    requested_round: &mut watch::Receiver<u64>,
    client: &TokenClient,
    reporter: &Reporter,
) {
    let mut after_failure = BACKOFF_RANGE[0];
    loop {
        let Some(alive) = identity.upgrade() else { return };
        let lifetime = alive.renew_once(client).await;
        reporter.report(&lifetime.ok_or("the cloud provider issued no access token"));
        let round = alive.state.borrow().rounds;
        let wait = match lifetime {
            Some(lifetime) => {
                after_failure = BACKOFF_RANGE[0];
                (lifetime / 2).max(BACKOFF_RANGE[0])
            }
            None => {
                let longer = (after_failure * 2).min(BACKOFF_RANGE[1]);
                std::mem::replace(&mut after_failure, longer)
            }
        };
        drop(alive);
        // The wait ends early if a request needs a token or if no target uses the identity anymore.
        let _ = tokio::time::timeout(wait, requested_round.wait_for(|requested_round| *requested_round > round))
            .await
            .is_ok();
    }
}
