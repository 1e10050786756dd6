//! Who pays for a request where its key does not say it alone: the person whom a chat server names, or another team of the key's user.
//!
//! Both take the place of the key's own user or team, so that all behind this step knows nothing of them (decision 0038). They have a memory of
//! their own: a hundred thousand people push no key out.

use super::delegation::common_models;
use super::layers::jittered;
use super::record::{OwnerLimits, Record};
use super::secret::KeyHash;
use super::{Caller, Identity, Owner, StoreError};
use base::clock::boot_us;
use ledger::model::{Priority, Scope, ScopeKind};
use lru::LruCache;
use std::num::NonZeroUsize;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// The header by which somebody who is in several teams says which one pays.
pub const TEAM_HEADER: &str = "x-tokligence-team";

const REMEMBERED_MAX: NonZeroUsize = NonZeroUsize::new(100_000).expect("not zero");
/// The longest name that a request may give: that of an e-mail address.
const NAME_BYTES_MAX: usize = 254;
/// The maximum time that a request waits for the database. The measured distance to the database is added.
const ANSWER_WITHIN: Duration = Duration::from_secs(2);
/// The time for which a missing or failed result is cached.
const DOUBTED_US: u64 = 1_000_000;

/// Why a request is not served for whom it names.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PayerError {
    /// The person is suspended, or was removed.
    #[error("your access to the models is switched off: ask whoever runs this service")]
    PersonRefused,
    /// The name is too long.
    #[error("the name of a person or a team has {NAME_BYTES_MAX} bytes at most")]
    TooLong,
    /// The key's user is not in that team, or it is suspended.
    #[error("X-Tokligence-Team names no team that may pay for this key: `gateway me` shows yours")]
    NotMember,
    /// The key is for models that the team does not have.
    #[error("the team that X-Tokligence-Team names has none of this key's models")]
    NoModels,
    /// Nobody can say.
    #[error("the key store does not answer")]
    StoresDown,
}

/// A user or a team that may pay.
#[derive(Clone, Debug)]
struct Payer {
    limits: OwnerLimits,
    is_refused: bool,
    priority: Option<Priority>,
}

impl From<Owner> for Payer {
    fn from(owner: Owner) -> Self {
        let Owner { scope, version, limits, model_quotas, members, regions, allowed_ips, profile_allowed_ips, .. } =
            owner;
        let allowed_ips = [allowed_ips, profile_allowed_ips].into_iter().filter(|list| !list.is_empty()).collect();
        Self {
            limits: OwnerLimits {
                id: scope.id,
                version,
                limits,
                model_quotas,
                member_models: members.models,
                regions,
                allowed_ips,
            },
            is_refused: owner.removed_at.is_some() || owner.suspended_at.is_some(),
            priority: members.priority,
        }
    }
}

#[derive(Clone)]
struct Remembered {
    payer: Option<Arc<Payer>>,
    fresh_until_boot_us: u64,
    /// The database has not answered: it is left alone for a moment, whatever the ledger says.
    is_guess: bool,
}

/// What memory knows of them: people by their ids, teams by a digest of who named them how.
pub(super) struct Payers(Mutex<LruCache<[u8; 16], Remembered>>);

impl Default for Payers {
    fn default() -> Self {
        let mut known = LruCache::unbounded();
        known.resize(REMEMBERED_MAX);
        Self(Mutex::new(known))
    }
}

impl Payers {
    fn lock(&self) -> MutexGuard<'_, LruCache<[u8; 16], Remembered>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Has the database asked again about a person.
    pub(super) fn doubt(&self, scope: Scope) {
        if let Some(known) = self.lock().peek_mut(&scope.id) {
            known.fresh_until_boot_us = 0;
        }
    }
}

impl Identity {
    /// The caller as the person whom its request names, who is made at the first one; as it is, where its key names no people.
    ///
    /// # Errors
    /// See [`PayerError`].
    pub async fn as_person(&self, caller: &Arc<Caller>, name: &str) -> Result<Arc<Caller>, PayerError> {
        let (record, name) = (caller.details.record.as_deref(), name.trim());
        let Some((record, people)) = record.and_then(|record| Some((record, record.people.as_ref()?))) else {
            return Ok(caller.clone());
        };
        if name.is_empty() {
            return Ok(caller.clone());
        }
        if name.len() > NAME_BYTES_MAX {
            return Err(PayerError::TooLong);
        }
        // Addresses are the same in any letter case; ids are not.
        let name = if name.contains('@') { name.to_lowercase() } else { name.to_owned() };
        let hash = KeyHash::of(&format!("person {} {name}", hex::encode(record.id)));
        let scope = Scope::named_person(std::array::from_fn(|at| hash.0[at]));
        let found = self.payer(scope.id, ScopeKind::User, self.store().named_person(scope, record.id, &name)).await;
        let user = match found.payer {
            Some(payer) if payer.is_refused => return Err(PayerError::PersonRefused),
            Some(payer) => payer.limits.clone(),
            // Without the database the same id counts, by what new people get. Any version that the ledger knows beats this one.
            None => OwnerLimits { id: scope.id, limits: people.limits, ..OwnerLimits::default() },
        };
        let record = Record { user: Some(user), ..record.clone() };
        self.inner.layers.judged(&hash, &record, caller.degraded).map_err(|_| PayerError::PersonRefused)
    }

    /// The caller as a member of one of its user's teams.
    ///
    /// # Errors
    /// See [`PayerError`].
    pub async fn in_team(&self, caller: &Arc<Caller>, team: &str) -> Result<Arc<Caller>, PayerError> {
        let (Some(record), Some(user)) = (caller.details.record.as_deref(), caller.user) else {
            return Err(PayerError::NotMember);
        };
        if team.len() > NAME_BYTES_MAX {
            return Err(PayerError::TooLong);
        }
        // With the versions: who has left a team is asked about anew.
        let hash = KeyHash::of(&format!("team {} {:?} {team}", hex::encode(record.id), &caller.versions[..2]));
        let asked = self.store().paying_team(record.id, user, team.trim());
        let found = self.payer(std::array::from_fn(|at| hash.0[at]), ScopeKind::Team, asked).await;
        let payer = match found.payer {
            Some(payer) if Some(payer.limits.id) == caller.team => return Ok(caller.clone()),
            Some(payer) if !payer.is_refused => payer,
            None if found.is_guess => return Err(PayerError::StoresDown),
            _ => return Err(PayerError::NotMember),
        };
        let most_urgent = payer.priority.map_or(0, |priority| priority.0);
        let record = Record {
            models: common_models(&record.models, &payer.limits.member_models).ok_or(PayerError::NoModels)?,
            priority: record.priority.max(most_urgent),
            ceiling: record.ceiling.max(most_urgent),
            team: Some(payer.limits.clone()),
            ..record.clone()
        };
        self.inner.layers.judged(&hash, &record, caller.degraded).map_err(|_| PayerError::NotMember)
    }

    /// From memory, unless that is old or the ledger knows of a change; else from the database, if it answers.
    async fn payer(
        &self,
        place: [u8; 16],
        kind: ScopeKind,
        ask: impl Future<Output = Result<Option<Owner>, StoreError>> + Send,
    ) -> Remembered {
        let (layers, payers) = (&self.inner.layers, &self.inner.payers);
        let is_changed = |payer: &Arc<Payer>| {
            let (scope, version) = (Scope { kind, id: payer.limits.id }, payer.limits.version);
            let newer = layers.verdicts.get().and_then(|verdicts| verdicts.newer_limits(scope, version));
            newer.is_some_and(|limits| limits.store_version() > version)
        };
        let known = payers.lock().get(&place).cloned();
        if let Some(known) = &known
            && boot_us() < known.fresh_until_boot_us
            && (known.is_guess || !known.payer.as_ref().is_some_and(is_changed))
        {
            return known.clone();
        }
        let within = self.allow_for_distance(ANSWER_WITHIN);
        let (payer, is_guess) = match tokio::time::timeout(within, Box::pin(self.read(ask))).await {
            Ok(Ok(owner)) => (owner.map(|owner| Arc::new(Payer::from(owner))), false),
            Ok(Err(error)) => {
                tracing::debug!(%error, "who pays for a request is taken from memory");
                (known.and_then(|known| known.payer), true)
            }
            Err(_) => (known.and_then(|known| known.payer), true),
        };
        let believed_us = u64::try_from(jittered(layers.believed).as_micros()).unwrap_or(u64::MAX);
        let fresh_us = if is_guess || payer.is_none() { DOUBTED_US } else { believed_us };
        let found = Remembered { payer, fresh_until_boot_us: boot_us().saturating_add(fresh_us), is_guess };
        payers.lock().put(place, found.clone());
        found
    }
}
