//! Verifies tokens from the configured issuers, such as a company's identity provider or a Kubernetes cluster.
//!
//! [`claims`] maps a token to an identity, and `crates/platform/store/src/identity/federated.rs` stores the result.

mod claims;
mod discovery;
mod scim_client;
mod sign_in;
mod token;
mod vendors;

pub(crate) use scim_client::ScimClient;
pub use sign_in::{SignInError, SignedInUser};

use base::clock::cluster_wall_us;
use discovery::DiscoveryCache;
use futures_util::future::BoxFuture;
use jobs::{Job, Jobs, Schedule};
use serde_json::Value;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;
use store::identity::{FederatedIdentity, Identity, KeyHash, LookupError};

/// The allowed difference between the clocks of a token issuer and this node, in seconds.
const CLOCK_SKEW_S: u64 = 90;

/// The error for a token issuer whose configuration cannot be loaded.
#[derive(Debug, thiserror::Error)]
#[error("issuers.{issuer}: {reason}")]
pub struct IssuerConfigError {
    issuer: String,
    reason: String,
}

/// All configured token issuers. Clones share the cached discovery documents and keys.
#[derive(Clone, Default)]
pub struct Issuers(Arc<Vec<Issuer>>);

struct Issuer {
    name: String,
    config: gateway_config::Issuer,
    documents: DiscoveryCache,
    scim: Option<ScimClient>,
}

impl fmt::Debug for Issuers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.0.iter().map(|issuer| &issuer.name)).finish()
    }
}

impl Issuers {
    /// Creates the configured issuers. Their signing keys are fetched on first use.
    pub fn from_config(issuers: &BTreeMap<String, gateway_config::Issuer>) -> Result<Self, IssuerConfigError> {
        let issuers = issuers.iter().map(|(name, config)| {
            let documents = DiscoveryCache::from_config(config)
                .map_err(|reason| IssuerConfigError { issuer: name.clone(), reason })?;
            Ok(Issuer {
                name: name.clone(),
                config: config.clone(),
                documents,
                scim: ScimClient::from_config(name, issuers),
            })
        });
        issuers.collect::<Result<_, IssuerConfigError>>().map(|issuers| Self(Arc::new(issuers)))
    }

    /// Starts the job that applies the issuers' mappings to all users once, because they can change with a restart.
    pub fn start_sync(&self, jobs: &Jobs, identity: Identity) {
        let job = Job::new("directory-sync").needs_database();
        jobs.schedule(
            job,
            Schedule::until_success(Duration::from_secs(5)),
            (self.clone(), identity),
            |(issuers, identity)| {
                Box::pin(async move {
                    let directories: Vec<_> =
                        issuers.scim_clients().into_iter().map(|client| &*client.directory).collect();
                    let with_claim = issuers.0.iter().filter(|issuer| !issuer.config.team.is_empty());
                    let mappings: Vec<_> =
                        with_claim.map(|issuer| (issuer.name.as_str(), &issuer.config.teams)).collect();
                    Ok(identity.sync_directories(&directories, &mappings).await?)
                })
            },
        );
    }

    /// Returns whether no issuers are configured.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the directories that can call the SCIM endpoints.
    pub(crate) fn scim_clients(&self) -> Vec<&ScimClient> {
        self.0.iter().filter_map(|issuer| issuer.scim.as_ref()).collect()
    }

    /// Returns the directory that has this SCIM token. The comparison runs in constant time.
    pub(crate) async fn authenticate_scim(&self, token: &str) -> Option<ScimClient> {
        for client in self.scim_clients() {
            if client.token_hash().await.is_ok_and(|hash| hash == KeyHash::from_secret(token)) {
                return Some(client.clone());
            }
        }
        None
    }

    async fn verify_token(&self, token: &str) -> Result<(FederatedIdentity, u64), LookupError> {
        let read = token::read_metadata(token).ok_or(LookupError::Token("the token is malformed"))?;
        let mut last = LookupError::Token("the token was not signed by a configured issuer");
        for issuer in self.0.iter().filter(|issuer| !issuer.config.audiences.is_empty()) {
            match issuer.documents.signing_keys(&read).await {
                // Several configuration tables can share an issuer, with different audiences or required claims.
                Ok(keys) => match issuer.authenticate(token, &read, &keys) {
                    Ok((identity, until)) => return Ok((self.complete_identity(identity), until)),
                    Err(error) => last = error,
                },
                Err(Some(error)) => last = error,
                Err(None) => {}
            }
        }
        Err(last)
    }

    /// Returns `identity` with two adjustments that its issuer's claims cannot supply. It sets whether the email domain
    /// belongs to another configured issuer, and it caps the token's issue time at the current time plus
    /// `CLOCK_SKEW_S`.
    fn complete_identity(&self, identity: FederatedIdentity) -> FederatedIdentity {
        let email = identity.email.as_deref().unwrap_or_default();
        let mut others = self.0.iter().filter(|issuer| issuer.name != identity.issuer);
        let now_s = cluster_wall_us() / 1_000_000;
        // A time far in the future would make every later token look outdated.
        let issued_at_s = identity.issued_at_s.or(identity.is_interactive.then_some(now_s));
        FederatedIdentity {
            is_other_issuers_domain: others.any(|issuer| claims::has_domain(&issuer.config, email)),
            issued_at_s: issued_at_s.map(|at| at.min(now_s + CLOCK_SKEW_S)),
            ..identity
        }
    }

    /// Returns the names of the issuers whose tokens specify teams. Tokens refer to teams by name.
    pub fn with_team_claims(&self) -> impl Iterator<Item = &str> {
        let has_claim =
            |issuer: &&Issuer| !issuer.config.team.is_empty() || issuer.config.issuer == gateway_config::KUBERNETES;
        self.0.iter().filter(has_claim).map(|issuer| issuer.name.as_str())
    }

    /// Returns the name of each issuer that supports sign-in, and how long its users' API keys keep working after their
    /// last sign-in.
    pub fn away_days(&self) -> impl Iterator<Item = (&str, Option<u64>)> {
        let issuers = self.0.iter().filter(|issuer| !issuer.config.client_id.is_empty());
        issuers.map(|issuer| (issuer.name.as_str(), issuer.config.away_days))
    }
}

impl store::identity::TokenVerifier for Issuers {
    fn verify<'a>(&'a self, token: &'a str) -> BoxFuture<'a, Result<(FederatedIdentity, u64), LookupError>> {
        Box::pin(self.verify_token(token))
    }
}

impl Issuer {
    /// Verifies a token that was sent instead of an API key. Returns the identity in the token, and the token's
    /// expiration time in Unix microseconds.
    fn authenticate(
        &self,
        token: &str,
        read: &token::TokenMetadata,
        keys: &[Value],
    ) -> Result<(FederatedIdentity, u64), LookupError> {
        let claims = token::verify(token, read, keys).map_err(LookupError::Token)?;
        let until =
            token::check_expiry(&claims, cluster_wall_us() / 1_000_000, CLOCK_SKEW_S).map_err(LookupError::Token)?;
        if !token::has_audience(&claims, &self.config.audiences) {
            return Err(LookupError::Token("the token's `aud` claim does not match any configured audience"));
        }
        let identity = claims::to_identity(&self.name, &self.config, &claims);
        Ok((identity.map_err(LookupError::Token)?, until.saturating_mul(1_000_000)))
    }
}
