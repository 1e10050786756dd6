//! Keeps the token of one identity fresh. One task asks for it, and requests only read what that has got: so there is one renewal, however many
//! they are, and none of them waits for it while the old token holds.

use super::{Token, TokenClient, Wanted, fetch};
use jobs::{Job, Jobs, Reporter};
use std::sync::{Arc, Mutex, Once, PoisonError, Weak};
use std::time::Duration;
use store::config::{Auth, CloudVariables};
use tokio::sync::watch;

/// A token is not sent in its last moment.
const MARGIN: Duration = Duration::from_secs(1);
/// The wait after a failure begins with the first, and doubles up to the second.
const WAITS: [Duration; 2] = [Duration::from_secs(1), Duration::from_secs(30)];
/// Keys without an end are read again so often, since their file may change.
const READ_AGAIN: Duration = Duration::from_secs(300);
/// How long a request waits for a token where there is none yet.
const PATIENCE: Duration = Duration::from_secs(15);
/// Refusals of a model lead to a renewal so often at the most.
const FORCED_EVERY: Duration = Duration::from_secs(10);

/// The machine, or whom it acts as, at one cloud.
#[derive(Debug)]
pub struct CloudIdentity {
    wanted: Wanted,
    variables: CloudVariables,
    state: watch::Sender<State>,
    /// The round that somebody waits for.
    asked: watch::Sender<u64>,
    /// When a refusal last led to a renewal, by the boot clock, and the round of that.
    forced: Mutex<Option<(Duration, u64)>>,
    started: Once,
}

#[derive(Debug, Default)]
struct State {
    /// The last one that was given.
    token: Option<Arc<Token>>,
    /// Why the last round gave none.
    failure: Option<String>,
    rounds: u64,
}

/// The last renewal has failed.
#[derive(Clone, Debug)]
pub struct RenewalFailure {
    /// In the words of the cloud.
    pub why: String,
    /// For how long the token of before still holds, if it does.
    pub left: Option<Duration>,
}

impl CloudIdentity {
    pub(super) fn new(wanted: Wanted, variables: CloudVariables) -> Self {
        let (state, asked) = (watch::Sender::default(), watch::Sender::default());
        Self { wanted, variables, state, asked, forced: Mutex::default(), started: Once::new() }
    }

    /// Whose it is.
    pub fn auth(&self) -> Auth {
        self.wanted.auth
    }

    /// What people know it by.
    pub fn name(&self) -> String {
        let Wanted { auth, role, within, .. } = &self.wanted;
        let region = if *auth == Auth::Aws { format!(" in {within}") } else { String::new() };
        let role = if role.is_empty() { String::new() } else { format!(" as {role}") };
        format!("{}{region}{role}", auth.name())
    }

    /// What is wrong, if anything is.
    pub fn failure(&self) -> Option<RenewalFailure> {
        let why = self.state.borrow().failure.clone()?;
        Some(RenewalFailure { why, left: self.current().map(|token| token.left()) })
    }

    /// Starts renewing the token, for as long as the identity exists.
    pub(crate) fn keep_fresh(self: &Arc<Self>, jobs: &Jobs, client: impl FnOnce() -> TokenClient) {
        self.started.call_once(|| {
            let state = (Arc::downgrade(self), self.asked.subscribe(), client());
            jobs.supervise(
                Job::new("cloud-tokens").reported_elsewhere(),
                state,
                |(identity, asked, client), reporter| Box::pin(renew(identity, asked, client, reporter)),
            );
        });
    }

    /// The token that holds now.
    pub(crate) fn current(&self) -> Option<Arc<Token>> {
        self.state.borrow().token.clone().filter(|token| token.left() > MARGIN)
    }

    /// The same, waited for where nobody knows yet that there is none. After a failure a request goes elsewhere at once.
    pub(crate) async fn token(&self) -> Option<Arc<Token>> {
        let (rounds, has_failed) = {
            let state = self.state.borrow();
            (state.rounds, state.failure.is_some())
        };
        match self.current() {
            None if !has_failed => self.after(rounds + 1).await,
            known => known,
        }
    }

    /// Another token in the place of one that a model has refused, if the cloud gives one.
    pub(crate) async fn instead_of(&self, refused: &Token) -> Option<Arc<Token>> {
        let is_other = |token: &Arc<Token>| token.proof != refused.proof;
        if let Some(newer) = self.current().filter(is_other) {
            return Some(newer);
        }
        let round = {
            let (mut forced, now) = (self.forced.lock().unwrap_or_else(PoisonError::into_inner), base::clock::boot());
            let recent = forced.filter(|(at, _)| now < *at + FORCED_EVERY);
            forced.insert(recent.unwrap_or_else(|| (now, self.state.borrow().rounds + 1))).1
        };
        self.after(round).await.filter(is_other)
    }

    async fn after(&self, round: u64) -> Option<Arc<Token>> {
        self.asked.send_modify(|asked| *asked = round.max(*asked));
        let mut state = self.state.subscribe();
        // What holds then is all that counts, whether the round has ended or not.
        let _ = tokio::time::timeout(PATIENCE, state.wait_for(|state| state.rounds >= round)).await.is_ok();
        self.current()
    }

    /// Asks once; says for how long the new token holds.
    async fn round(&self, client: &TokenClient) -> Option<Duration> {
        let fetched =
            fetch(client, &self.variables, &self.wanted).await.and_then(|token| match token.left() > MARGIN {
                true => Ok(Arc::new(token)),
                false => Err("the token that was given has ended already: is this machine's clock right?".to_owned()),
            });
        let (identity, has_failed) = (self.name(), self.state.borrow().failure.is_some());
        match &fetched {
            Ok(_) if has_failed => tracing::info!(identity, "the cloud gives tokens again"),
            Err(why) if !has_failed => tracing::warn!(identity, why, "the cloud gives no token; it is asked again"),
            _ => {}
        }
        self.state.send_modify(|state| {
            state.rounds += 1;
            state.failure = fetched.as_ref().err().cloned();
            state.token = fetched.as_ref().ok().cloned().or(state.token.take());
        });
        fetched.ok().map(|token| token.ends.map_or(2 * READ_AGAIN, |_| token.left()))
    }
}

/// Renews at half of a token's life, so that the other half is left to mend a failure. A metadata service that gives the same token again gives
/// it with less life, and is asked again at half of that.
async fn renew(
    identity: &Weak<CloudIdentity>,
    asked: &mut watch::Receiver<u64>,
    client: &TokenClient,
    reporter: &Reporter,
) {
    let mut after_failure = WAITS[0];
    loop {
        let Some(alive) = identity.upgrade() else { return };
        let life = alive.round(client).await;
        reporter.report(&life.ok_or("the cloud issued no token"));
        let round = alive.state.borrow().rounds;
        let wait = match life {
            Some(life) => {
                after_failure = WAITS[0];
                (life / 2).max(WAITS[0])
            }
            None => {
                let longer = (after_failure * 2).min(WAITS[1]);
                std::mem::replace(&mut after_failure, longer)
            }
        };
        drop(alive);
        // It ends early when somebody waits, and when no target has the identity any more.
        let _ = tokio::time::timeout(wait, asked.wait_for(|asked| *asked > round)).await.is_ok();
    }
}
