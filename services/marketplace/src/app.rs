//! What all routes share: the database, the key that signs passes, and who calls.

use crate::config::Config;
use crate::refusal::{Refusal, refused};
use crate::schema::SCHEMA;
use crate::signups::Signups;
use anyhow::Context;
use http::header::AUTHORIZATION;
use http::{HeaderMap, StatusCode};
use net::SupplierClient;
use sha2::{Digest, Sha256};
use std::sync::Arc;
use store::db::Database;
use store::db::sql::{Row, sql};
use subtle::ConstantTimeEq;
use trade::{PublicKey, SigningKey};

/// A running marketplace. Clones share it; beside its database it keeps nothing that another process would miss.
#[derive(Clone, Debug)]
pub struct Market {
    pub(crate) database: Database,
    pub(crate) config: Arc<Config>,
    pub(crate) signing: Arc<SigningKey>,
    pub(crate) signups: Arc<Signups>,
    /// What its own requests are signed with, and how they are sent.
    pub(crate) trials: Arc<SigningKey>,
    pub(crate) suppliers: Arc<SupplierClient>,
    admin: [u8; 32],
}

/// An account that calls.
#[derive(Clone, Debug)]
pub(crate) struct Account {
    pub(crate) id: String,
    pub(crate) domain: String,
    pub(crate) public_key: Option<PublicKey>,
    pub(crate) answers: u64,
    pub(crate) unsigned: u64,
    pub(crate) settled: u64,
}

/// Who calls.
#[derive(Clone, Debug)]
pub(crate) enum Caller {
    Admin,
    Account(Account),
}

impl Market {
    /// Opens the database, and reads the secrets.
    ///
    /// # Errors
    /// When one of them cannot be had.
    pub async fn open(config: Config) -> anyhow::Result<Self> {
        let admin = config.admin_key.reveal().context("admin_key")?;
        anyhow::ensure!(
            admin.len() >= 16,
            "admin_key: must be set, 16 letters at least: `tokligence-marketplace keys` makes one"
        );
        let seed = hex::decode(config.signing_key.reveal().context("signing_key")?.trim()).ok();
        let seed: Option<[u8; 32]> = seed.and_then(|seed| seed.try_into().ok());
        let seed =
            seed.context("signing_key: must be 64 hexadecimal digits: `tokligence-marketplace keys` makes one")?;
        let database = Database::open_with(&config.database_address().context("database_url")?, SCHEMA).await?;
        Ok(Self {
            database,
            signing: Arc::new(SigningKey::of(&seed)),
            trials: Arc::new(SigningKey::of(
                &Sha256::new().chain_update("trials").chain_update(seed).finalize().into(),
            )),
            suppliers: Arc::new(SupplierClient::new(config.private).map_err(anyhow::Error::msg)?),
            signups: Arc::default(),
            admin: hash(&admin),
            config: Arc::new(config),
        })
    }

    /// Who calls, by the key in the request's head.
    pub(crate) async fn caller(&self, headers: &HeaderMap) -> Result<Caller, Refusal> {
        let nobody =
            || refused(StatusCode::UNAUTHORIZED, "unauthorized", "this needs a key: `Authorization: Bearer KEY`");
        let given = headers.get(AUTHORIZATION).and_then(|value| value.to_str().ok());
        let key = given.and_then(|given| given.strip_prefix("Bearer ")).ok_or_else(nobody)?;
        let hash = hash(key.trim());
        if hash.ct_eq(&self.admin).into() {
            return Ok(Caller::Admin);
        }
        let text = "SELECT id, domain, public_key, answers, unsigned, settled FROM users WHERE key_hash = $1";
        let row = self.database.first(sql(text).bind(hash)).await?.ok_or_else(nobody)?;
        Ok(Caller::Account(account(&row)?))
    }

    /// The account that calls; the admin has none.
    pub(crate) async fn account(&self, headers: &HeaderMap) -> Result<Account, Refusal> {
        match self.caller(headers).await? {
            Caller::Account(account) => Ok(account),
            Caller::Admin => {
                Err(refused(StatusCode::FORBIDDEN, "forbidden", "this is for accounts, not for the admin"))
            }
        }
    }

    pub(crate) async fn admin(&self, headers: &HeaderMap) -> Result<(), Refusal> {
        match self.caller(headers).await? {
            Caller::Admin => Ok(()),
            Caller::Account(_) => Err(refused(StatusCode::FORBIDDEN, "forbidden", "this is for the admin")),
        }
    }
}

fn account(row: &Row) -> Result<Account, sqlx::Error> {
    Ok(Account {
        id: row.text("id")?,
        domain: row.text("domain")?,
        public_key: row.optional_text("public_key")?.and_then(|key| PublicKey::parse(&key).ok()),
        answers: row.whole("answers")?,
        unsigned: row.whole("unsigned")?,
        settled: row.whole("settled")?,
    })
}

/// How secrets are stored.
pub(crate) fn hash(secret: &str) -> [u8; 32] {
    Sha256::digest(secret).into()
}

/// Random words of an id or a secret.
pub(crate) fn random<const N: usize>() -> Result<[u8; N], Refusal> {
    let mut bytes = [0; N];
    getrandom::fill(&mut bytes).map_err(|cause| {
        tracing::error!(%cause, "the system gives no randomness");
        refused(StatusCode::INTERNAL_SERVER_ERROR, "internal", "the marketplace failed; its log holds the cause")
    })?;
    Ok(bytes)
}

/// A new id, in the form of a UUID of version 4.
pub(crate) fn new_id() -> Result<String, Refusal> {
    let mut bytes = random::<16>()?;
    bytes[6] = bytes[6] & 0x0f | 0x40;
    bytes[8] = bytes[8] & 0x3f | 0x80;
    let digits = hex::encode(bytes);
    Ok([&digits[..8], &digits[8..12], &digits[12..16], &digits[16..20], &digits[20..]].join("-"))
}
