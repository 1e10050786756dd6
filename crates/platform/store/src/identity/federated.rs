//! Authenticates callers with tokens from an issuer, such as the company's identity provider or a Kubernetes cluster.
//!
//! The issuer's claims about a subject are stored as an internal key that no client can present. All key features
//! therefore also apply to callers with tokens: limits, reports, suspension, and the fallback to memory, Redis and the
//! snapshot while the database is unavailable.

use super::secret::KeyHash;
use super::{Identity, Lookup, LookupError, Owner, Secret};
use crate::audit::Actor;
use crate::error::StoreError;
use crate::role::Role;
use base::clock::cluster_wall_us;
use futures_util::future::BoxFuture;
use ledger::model::Priority;
use lru::LruCache;
use parking_lot::Mutex;
use serde::Serialize;
use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroUsize;
use std::sync::{Arc, OnceLock};

/// The maximum size of a JWT, in bytes. For comparison, request headers are limited to 64 KB by default.
const TOKEN_BYTES_MAX: usize = 16 << 10;
/// The maximum number of cached verified tokens. Each entry takes 72 bytes.
const TOKENS_MAX: NonZeroUsize = NonZeroUsize::new(100_000).expect("not zero");

/// The cache TTL in microseconds for a verified token whose claims could not be stored because the database was
/// unavailable. It is short so that storing the claims is retried soon.
const OUTAGE_TTL_US: u64 = 5_000_000;
/// The default of an issuer's `away_days`, unless the database stores another.
const DEFAULT_AWAY_DAYS: u64 = 30;

/// The claims of a token issuer about one subject (a user or a service), mapped to this gateway's users, teams and
/// roles.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[expect(clippy::struct_excessive_bools, reason = "each flag is an independent fact about the claims")]
pub struct FederatedIdentity {
    /// The issuer's name in the configuration.
    pub issuer: String,
    /// The subject's permanent ID, which consists of the issuer and the issuer's ID for the subject, separated by a
    /// space.
    pub id: String,
    /// The ID that the subject would have if it were identified by the `sub` claim, as `ISSUER SUB`. Set only if `id`
    /// comes from a different claim. It is used to find users who were linked by `sub` under an earlier release or
    /// configuration.
    pub former_id: Option<String>,
    /// The token's `iat` claim, in seconds since 1970.
    #[serde(skip)]
    pub issued_at_s: Option<u64>,
    /// Whether the claims come from an interactive sign-in. Such claims are always treated as up to date, whereas a
    /// token's claims can be older than the stored ones.
    #[serde(skip)]
    pub is_interactive: bool,
    /// The display name.
    pub name: String,
    /// The email address, unless the issuer marks it as unverified.
    pub email: Option<String>,
    /// Whether the email address counts as verified, because the issuer marked it so or the operator trusts the
    /// issuer's addresses.
    pub is_email_verified: bool,
    /// Whether the domain of the email address is listed in the `domains` setting of a different issuer.
    pub is_other_issuers_domain: bool,
    /// Whether the issuer has a `domains` setting.
    pub has_domains: bool,
    /// Whether the subject is a human user, which is assumed if the claims include an email address. A subject without
    /// one is treated as a service.
    pub is_person: bool,
    /// Whether the issuer's tokens specify team memberships. If so, `groups` lists them.
    pub names_teams: bool,
    /// Whether the token lists any group, even one that gives no team.
    pub has_groups: bool,
    /// The name of the limits profile for a newly created user. An empty string means no profile.
    pub user_profile: String,
    /// The name of the limits profile for a newly created team. An empty string means no profile.
    pub team_profile: String,
    /// The subject's groups, each with the name of its team on this gateway.
    pub groups: BTreeMap<String, String>,
    /// The teams that the subject's lead roles specify.
    pub lead_teams: BTreeSet<String>,
    /// Whether unknown teams are created automatically.
    pub new_teams: bool,
    /// The role, if the issuer assigns roles.
    pub role: Option<&'static str>,
    /// The priority, if the issuer assigns one.
    pub priority: Option<u8>,
    /// Whether a gateway user may be created automatically if the subject is not known yet.
    pub may_be_new: bool,
}

impl FederatedIdentity {
    /// Returns the hash of the internal API key under which the gateway stores this subject's settings and limits. A
    /// client cannot present that key directly, because it does not have the prefix of a real API key.
    pub(super) fn hash(&self) -> KeyHash {
        subject_hash(&self.id)
    }

    /// Returns the internal key hash that the subject had under [`FederatedIdentity::former_id`], if it has a former
    /// ID.
    pub(super) fn former_hash(&self) -> Option<KeyHash> {
        self.former_id.as_deref().map(subject_hash)
    }

    /// Returns whether these claims are newer (`Greater`) or older (`Less`) than the last stored change, made at
    /// `last_change_s` in seconds since the Unix epoch. Claims from an interactive sign-in are always newer, and claims
    /// without an issue time compare as equal.
    pub(super) fn compare_issue_time(&self, last_change_s: u64) -> Ordering {
        if self.is_interactive {
            return Ordering::Greater;
        }
        self.issued_at_s.map_or(Ordering::Equal, |issued_at_s| issued_at_s.cmp(&last_change_s))
    }

    /// Serializes the claims to a string, which is compared with the previous claims to skip redundant updates.
    pub(super) fn serialize_claims(&self) -> String {
        serde_json::to_string(self).expect("it is plain data")
    }

    /// Returns the ID under which a group of this issuer's tokens is stored.
    pub(super) fn group_id(&self, group: &str) -> [u8; 16] {
        let hash = KeyHash::from_secret(&format!("group {:?} {group}", self.issuer));
        std::array::from_fn(|at| hash.0[at])
    }

    pub(super) fn role(&self) -> Option<Role> {
        self.role.and_then(Role::parse)
    }

    pub(super) fn priority(&self) -> Option<Priority> {
        self.priority.map(Priority)
    }

    pub(super) fn actor(&self) -> Actor {
        Actor::user("sign-in", &self.issuer)
    }
}

/// Returns the team or role name that `mapping` has for a token's group. The group is also looked up without a leading
/// slash, because Keycloak sends the group `core` as the path `/core`.
pub fn map_group<'a>(mapping: &'a BTreeMap<String, String>, group: &str) -> Option<&'a str> {
    mapping.get(group).or_else(|| mapping.get(group.strip_prefix('/')?)).map(String::as_str)
}

/// Returns the team name for a token's group. An issuer that has a `mapping` is confined to it.
pub fn team_for_group<'a>(mapping: &'a BTreeMap<String, String>, group: &'a str) -> Option<&'a str> {
    if mapping.is_empty() { Some(group) } else { map_group(mapping, group) }
}

/// Returns the hash that identifies a subject, given its ID as `ISSUER SUBJECT`.
pub(super) fn subject_hash(id: &str) -> KeyHash {
    KeyHash::from_secret(&format!("vouched {id}"))
}

/// A verifier of tokens from the configured issuers.
pub trait TokenVerifier: Send + Sync {
    /// Verifies a token. Returns its claims and its expiration time in wall-clock microseconds.
    ///
    /// # Errors
    /// Returns [`LookupError::Token`] with the reason if the token is invalid, or [`LookupError::StoresDown`] if it
    /// cannot be verified yet.
    fn verify<'a>(&'a self, token: &'a str) -> BoxFuture<'a, Result<(FederatedIdentity, u64), LookupError>>;
}

/// The cache of verified JWTs. For each token, it stores the expiration time and the internal API key that represents
/// the token's subject.
pub(super) struct TokenCache {
    verifier: OnceLock<Arc<dyn TokenVerifier>>,
    verified: Mutex<LruCache<KeyHash, (KeyHash, u64)>>,
}

impl Default for TokenCache {
    fn default() -> Self {
        let mut known = LruCache::unbounded();
        known.resize(TOKENS_MAX);
        Self { verifier: OnceLock::new(), verified: Mutex::new(known) }
    }
}

/// Returns whether the string has the format of a JWT: three parts, of which the first is a JSON object (RFC 7519,
/// 3.1).
pub(super) fn is_jwt(presented: &str) -> bool {
    presented.starts_with("eyJ") && presented.len() <= TOKEN_BYTES_MAX && presented.matches('.').count() == 2
}

impl TokenCache {
    /// Looks up `token` in the cache of verified tokens, and returns the hash of the internal API key that represents
    /// its subject. Returns `None` if the token must be verified first, and an error if token authentication is not
    /// configured.
    pub(super) fn key_hash(&self, token: &str) -> Option<Result<KeyHash, LookupError>> {
        if self.verifier.get().is_none() {
            return Some(Err(LookupError::Unknown));
        }
        let (key, until) = *self.verified.lock().get(&KeyHash::from_secret(token))?;
        (cluster_wall_us() < until).then_some(Ok(key))
    }
}

impl Identity {
    /// Sets the verifier for tokens. Only the first call has an effect.
    pub fn set_token_verifier(&self, verifier: Arc<dyn TokenVerifier>) {
        let _ = self.inner.tokens.verifier.set(verifier);
    }

    /// Returns the number of days for which a user's API keys keep working after the user's last sign-in, for issuers
    /// that do not set `away_days`. It is 0, which means no limit, if the installation has users that predate the limit.
    pub async fn default_away_days(&self) -> Result<u64, StoreError> {
        let stored = self.read(self.store().stored_setting("away_days")).await?;
        Ok(stored.and_then(|days| days.parse().ok()).unwrap_or(DEFAULT_AWAY_DAYS))
    }

    /// Resolves an uncached token to its caller. Concurrent lookups of the same token share one verification.
    pub(super) fn lookup_token<'a>(&'a self, token: &'a str) -> BoxFuture<'a, Lookup> {
        Box::pin(async move {
            let flight = self.inner.cache.join_lookup(KeyHash::from_secret(token));
            flight.run_or_wait(self.verify_token(token)).await
        })
    }

    async fn verify_token(&self, token: &str) -> Lookup {
        let tokens = &self.inner.tokens;
        let verifier = tokens.verifier.get().ok_or(LookupError::Unknown)?;
        let (claims, mut until) = verifier.verify(token).await?;
        let key = claims.hash();
        if self.inner.layers.ledger.get().is_some_and(|ledger| !ledger.has_state()) {
            return Err(LookupError::NodeStarting);
        }
        let mut is_stored = true;
        match self.write(self.store().sync_claims(&claims)).await {
            Ok(changed) => {
                if changed {
                    self.evict_from_caches(&[key]).await;
                }
            }
            // Subjects that this or another node already knows can continue. The claims are stored when the token is
            // next verified.
            Err(StoreError::Down(_) | StoreError::Indeterminate(_) | StoreError::Stale { .. }) => {
                is_stored = false;
                until = until.min(cluster_wall_us() + OUTAGE_TTL_US);
            }
            Err(error) => {
                tracing::info!(issuer = claims.issuer, %error, "rejected a token");
                return Err(LookupError::Token(match error {
                    StoreError::Invalid { field: "team", .. } => "the token's team does not exist on this gateway",
                    StoreError::SignIn(rejection) => rejection.message(),
                    _ => "the token's user could not be created; see the gateway log for details",
                }));
            }
        }
        let result = match self.lookup_in_memory(&key) {
            Some(result) => result,
            None => self.lookup_uncached(key).await,
        };
        if result.is_err() && !is_stored {
            // The claims might have created or enabled the key, so the rejection is not final and must not be cached.
            self.evict(&key);
            return Err(LookupError::StoresDown);
        }
        tokens.verified.lock().put(KeyHash::from_secret(token), (key, until));
        result
    }

    /// Completes a sign-in by creating or updating the user from `claims`. Returns the user and a new secret that
    /// expires at `ends_at`. If `counts_until` is set, the user's API keys stop working at that time unless the user
    /// signs in again. Times are in microseconds since the Unix epoch.
    pub async fn sign_in(
        &self,
        claims: &FederatedIdentity,
        ends_at: u64,
        counts_until: Option<u64>,
    ) -> Result<(Owner, Secret), StoreError> {
        let (user, secret) = self.write(self.store().sign_in(claims, ends_at, counts_until)).await?;
        self.mark_stale(user.scope);
        Ok((user, secret))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::error::SignInRejection;
    use ledger::model::UserId;

    fn ann(issuer: &str, may_be_new: bool) -> FederatedIdentity {
        FederatedIdentity {
            issuer: issuer.to_owned(),
            id: format!("{issuer} 17"),
            former_id: None,
            issued_at_s: None,
            is_interactive: true,
            is_email_verified: true,
            is_other_issuers_domain: false,
            has_domains: true,
            name: "Ann".to_owned(),
            email: Some("ann@example.com".to_owned()),
            is_person: true,
            names_teams: false,
            user_profile: String::new(),
            team_profile: String::new(),
            has_groups: false,
            groups: BTreeMap::new(),
            lead_teams: BTreeSet::new(),
            new_teams: false,
            role: None,
            priority: None,
            may_be_new,
        }
    }

    #[tokio::test]
    async fn keys_stop_while_their_user_is_inactive_and_each_sign_in_expires_separately() {
        use base::clock::HOUR_US;
        let dir = tempfile::tempdir().unwrap();
        let server = support::PostgresServer::start().unwrap();
        for url in [format!("sqlite:{}/keys.db", dir.path().display()), server.create_database("keys").unwrap()] {
            let identity = Identity::open(&url).await.unwrap();
            let now = cluster_wall_us();
            let company = ann("company", true);
            let (person, first) = identity.sign_in(&company, now + HOUR_US, Some(now - 1)).await.unwrap();
            let new = crate::identity::KeySettings {
                user: Some(UserId(person.scope.id)),
                ..crate::identity::KeySettings::named("laptop")
            };
            let (_, own) = identity.create_key(&new, None, &Actor::root()).await.unwrap();
            assert_eq!(identity.lookup(own.expose()).await.unwrap_err(), LookupError::Expired);
            let mut secrets = vec![(first, 1), (own, 100)];
            for hours in [3, 4, 2] {
                let signed_in = identity.sign_in(&company, now + hours * HOUR_US, Some(now + 100 * HOUR_US)).await;
                secrets.push((signed_in.unwrap().1, hours));
            }
            for (secret, hours) in secrets {
                assert_eq!(identity.lookup(secret.expose()).await.unwrap().expires_at, Some(now + hours * HOUR_US));
            }
            let other = identity.sign_in(&ann("partner", false), now + HOUR_US, None).await.unwrap_err();
            assert!(matches!(other, StoreError::SignIn(SignInRejection::AlreadyLinked)), "{other}");
        }
    }

    #[test]
    fn only_token_shaped_strings_are_treated_as_tokens() {
        assert!(is_jwt("eyJhbGciOiJub25lIn0.e30.") && is_jwt("eyJ.a.b"));
        let long = format!("eyJ.{}.b", "a".repeat(TOKEN_BYTES_MAX));
        for other in ["", "eyJ", "eyJ.a", "tok_a.b.c", "eyJ.a.b.c", &long] {
            assert!(!is_jwt(other), "{}", other.len());
        }
    }
}
