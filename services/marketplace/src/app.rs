//! The state that all routes share, and the authentication of callers. The state includes the database and the
//! marketplace's signing key.

use crate::api_error::{ApiError, reject};
use crate::config::Config;
use crate::schema::SCHEMA;
use crate::signup_limiter::SignupLimiter;
use anyhow::Context;
use axum::extract::FromRequestParts;
use http::header::AUTHORIZATION;
use http::request::Parts;
use http::{HeaderMap, StatusCode};
use market_protocol::{PublicKey, SigningKey};
use net::SupplierClient;
use sha2::{Digest, Sha256};
use std::sync::Arc;
use store::db::Database;
use store::db::sql::{Row, sql};
use subtle::ConstantTimeEq;

/// The state of a running marketplace service. Clones share the same state. Everything that several service processes
/// must share is stored in the database instead.
#[derive(Clone, Debug)]
pub struct Market {
    pub(crate) database: Database,
    pub(crate) config: Arc<Config>,
    pub(crate) signing_key: Arc<SigningKey>,
    pub(crate) signups: Arc<SignupLimiter>,
    /// The key with which the marketplace signs its own trial requests, which test that suppliers respond correctly.
    pub(crate) trial_key: Arc<SigningKey>,
    pub(crate) suppliers: Arc<SupplierClient>,
    admin_key_hash: [u8; 32],
}

/// An authenticated account.
#[derive(Clone, Debug)]
pub(crate) struct Account {
    pub(crate) id: String,
    pub(crate) domain: String,
    pub(crate) public_key: Option<PublicKey>,
    pub(crate) responses: u64,
    pub(crate) unreported_responses: u64,
    pub(crate) paid_nano_usd: u64,
}

/// The authenticated caller of a route.
#[derive(Clone, Debug)]
pub(crate) enum Caller {
    Admin,
    Account(Account),
}

impl Market {
    /// Reads the secrets and opens the database.
    pub async fn open(config: Config) -> anyhow::Result<Self> {
        let admin = config.admin_key.reveal().context("admin_key")?;
        anyhow::ensure!(
            admin.len() >= 16,
            "admin_key: is required and must be at least 16 characters long; generate one with \
             `tokligence-marketplace keys`"
        );
        let seed = hex::decode(config.signing_key.reveal().context("signing_key")?.trim()).ok();
        let seed: Option<[u8; 32]> = seed.and_then(|seed| seed.try_into().ok());
        let seed = seed
            .context("signing_key: must be 64 hexadecimal digits; generate one with `tokligence-marketplace keys`")?;
        let database = Database::open_with(&config.database_address().context("database_url")?, SCHEMA).await?;
        Ok(Self {
            database,
            signing_key: Arc::new(SigningKey::from_seed(&seed)),
            trial_key: Arc::new(SigningKey::from_seed(
                &Sha256::new().chain_update("trials").chain_update(seed).finalize().into(),
            )),
            suppliers: Arc::new(SupplierClient::new(config.private).map_err(anyhow::Error::msg)?),
            signups: Arc::default(),
            admin_key_hash: hash(&admin),
            config: Arc::new(config),
        })
    }

    /// Authenticates the caller by the key in the `Authorization` header.
    pub(crate) async fn authenticate(&self, headers: &HeaderMap) -> Result<Caller, ApiError> {
        let unauthorized = || {
            reject(
                StatusCode::UNAUTHORIZED,
                "unauthorized",
                "The API key is missing or invalid. Send a marketplace key as `Authorization: Bearer KEY`.",
            )
        };
        let authorization = headers.get(AUTHORIZATION).and_then(|value| value.to_str().ok());
        let key =
            authorization.and_then(|authorization| authorization.strip_prefix("Bearer ")).ok_or_else(unauthorized)?;
        let hash = hash(key.trim());
        if hash.ct_eq(&self.admin_key_hash).into() {
            return Ok(Caller::Admin);
        }
        let text = "SELECT id, domain, public_key, answers, unsigned, settled FROM users WHERE key_hash = $1";
        let row = self.database.fetch_optional(sql(text).bind(hash)).await?.ok_or_else(unauthorized)?;
        Ok(Caller::Account(read_account(&row)?))
    }

    /// Authenticates the caller as an account. The admin key is rejected, because the admin has no account.
    pub(crate) async fn require_account(&self, headers: &HeaderMap) -> Result<Account, ApiError> {
        match self.authenticate(headers).await? {
            Caller::Account(account) => Ok(account),
            Caller::Admin => Err(reject(
                StatusCode::FORBIDDEN,
                "forbidden",
                "This endpoint requires an account key. The admin key cannot be used here.",
            )),
        }
    }

    pub(crate) async fn require_admin(&self, headers: &HeaderMap) -> Result<(), ApiError> {
        match self.authenticate(headers).await? {
            Caller::Admin => Ok(()),
            Caller::Account(_) => {
                Err(reject(StatusCode::FORBIDDEN, "forbidden", "This endpoint requires the marketplace admin key."))
            }
        }
    }
}

/// Authenticates an account before the request body is read.
impl FromRequestParts<Market> for Account {
    type Rejection = ApiError;

    async fn from_request_parts(head: &mut Parts, market: &Market) -> Result<Self, ApiError> {
        market.require_account(&head.headers).await
    }
}

/// An extractor that requires the admin key before the request body is read.
pub(crate) struct AdminKey;

impl FromRequestParts<Market> for AdminKey {
    type Rejection = ApiError;

    async fn from_request_parts(head: &mut Parts, market: &Market) -> Result<Self, ApiError> {
        market.require_admin(&head.headers).await.map(|()| Self)
    }
}

fn read_account(row: &Row) -> Result<Account, sqlx::Error> {
    Ok(Account {
        id: row.text("id")?,
        domain: row.text("domain")?,
        public_key: row.optional_text("public_key")?.and_then(|key| PublicKey::parse(&key).ok()),
        responses: row.unsigned("answers")?,
        unreported_responses: row.unsigned("unsigned")?,
        paid_nano_usd: row.unsigned("settled")?,
    })
}

/// Returns the SHA-256 hash of a secret, which is stored instead of the secret itself.
pub(crate) fn hash(secret: &str) -> [u8; 32] {
    Sha256::digest(secret).into()
}

/// Generates random bytes for an ID or a secret.
pub(crate) fn random<const N: usize>() -> Result<[u8; N], ApiError> {
    let mut bytes = [0; N];
    getrandom::fill(&mut bytes).map_err(|cause| {
        tracing::error!(%cause, "failed to generate random bytes");
        reject(
            StatusCode::INTERNAL_SERVER_ERROR,
            "internal",
            "An internal error occurred in the marketplace. See the marketplace log for details.",
        )
    })?;
    Ok(bytes)
}

/// Generates an ID in the format of a version 4 UUID.
pub(crate) fn new_id() -> Result<String, ApiError> {
    let mut bytes = random::<16>()?;
    bytes[6] = bytes[6] & 0x0f | 0x40;
    bytes[8] = bytes[8] & 0x3f | 0x80;
    let digits = hex::encode(bytes);
    Ok([&digits[..8], &digits[8..12], &digits[12..16], &digits[16..20], &digits[20..]].join("-"))
}
