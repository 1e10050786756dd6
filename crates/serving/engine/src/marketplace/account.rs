//! Signs the gateway up for a marketplace account when an operator runs `gateway marketplace enable` and the
//! configuration has no account. The account's API key is stored only on the nodes' disks, together with the provider
//! API keys.

use super::client::{MarketplaceClient, MarketplaceError};
use super::{Marketplace, TERMS_VERSION};
use http::Method;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

/// The stored credentials of a marketplace account that was created with a gateway command instead of being set in the
/// configuration.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Account {
    /// The account's API key.
    pub api_key: String,
    /// The secret from which the gateway's signing key is derived. It never changes, even when the account's API key is
    /// rotated.
    pub secret: String,
    /// A hash of the marketplace API key that was in the configuration file when this account was created. The account
    /// replaces that configured key. If a different key is configured later, the hash no longer matches, and the new
    /// key takes precedence.
    pub instead_of: String,
}

impl std::fmt::Debug for Account {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Account").finish_non_exhaustive()
    }
}

/// The result of a sign-up request.
#[derive(Debug)]
pub enum SignUpOutcome {
    /// The account was created.
    Created(Account),
    /// A verification code was sent to the email address. The value is the ID of the pending account.
    AwaitingVerification(String),
}

/// The reason that an operation on the gateway's marketplace account failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AccountError {
    /// The configuration has no marketplace settings.
    #[error("The marketplace is not configured on this gateway.")]
    NotConfigured,
    /// The gateway has no account.
    #[error("This gateway has no marketplace account. Create one with `gateway marketplace enable`.")]
    NoAccount,
    /// The sign-up request accepted a version of the marketplace terms other than the current one.
    #[error(
        "You must accept the marketplace terms (version {TERMS_VERSION}) before you create an \
                 account. Run `gateway marketplace enable` to read and accept them."
    )]
    TermsOutdated,
    /// The gateway neither buys nor sells, usually because no operator has accepted the marketplace terms for buying or
    /// selling.
    #[error(
        "This gateway has not accepted the marketplace terms. Run `gateway marketplace enable` to review \
         and accept them."
    )]
    TermsNotAccepted,
    /// Buying marketplace capacity is disabled on this gateway.
    #[error("Buying marketplace capacity is disabled. Enable it with `gateway marketplace enable --buy`.")]
    BuyingDisabled,
    /// The marketplace does not allow self-service sign-up. Only its administrator can create accounts.
    #[error(
        "Accounts on this marketplace are created by its administrator. Ask for an API key and set it as \
         `provider.marketplace.api_key`."
    )]
    SignUpClosed,
    /// The marketplace verifies email addresses, and none was given.
    #[error("An email address is required to receive the verification code. Set `email` (CLI: --email).")]
    EmailRequired,
    /// Another marketplace account already uses the email address.
    #[error(
        "A marketplace account with this email address already exists. Use a different `email` (CLI: --email), \
         or ask the marketplace administrator for a new API key."
    )]
    EmailInUse,
    /// The ID of the pending account is malformed.
    #[error("The account ID is invalid. Use the ID that was returned at sign-up.")]
    InvalidId,
    /// The marketplace's response has no API key.
    #[error("The marketplace did not return an API key.")]
    NoApiKey,
    /// This node could not prepare the request.
    #[error("{0}")]
    Local(String),
    /// The marketplace is unreachable or rejected the request.
    #[error("{0}")]
    Request(String),
}

impl AccountError {
    pub(super) fn from_request(cause: MarketplaceError) -> Self {
        Self::Request(cause.to_string())
    }
}

/// Returns a hash that identifies a configured API key without storing the key. An empty key yields an empty string.
pub(super) fn key_fingerprint(key: &str) -> String {
    if key.trim().is_empty() { String::new() } else { hex::encode(Sha256::digest(key.trim())) }
}

impl Marketplace {
    /// Signs this gateway up for a marketplace account. `terms` is the version of the marketplace terms that the
    /// operator accepts by signing up.
    ///
    /// # Errors
    ///
    /// Returns an error if no account is created. The message gives the cause and the fix.
    pub async fn sign_up(
        &self,
        terms: &str,
        email: Option<&str>,
        name: Option<&str>,
    ) -> Result<SignUpOutcome, AccountError> {
        if terms != TERMS_VERSION {
            return Err(AccountError::TermsOutdated);
        }
        let service = self.anonymous_client()?;
        let response = service.request(Method::GET, "/health", None).await.map_err(AccountError::from_request)?;
        let email = match (response["accounts"].as_str(), email) {
            (Some("by_admin"), _) => return Err(AccountError::SignUpClosed),
            (_, Some(email)) => email.to_owned(),
            // A company-internal marketplace does not verify the address, so a generated name is enough.
            (Some("open"), None) => {
                format!("gateway-{}@localhost", &self.cluster_name().map_err(AccountError::Local)?[..8])
            }
            (_, None) => return Err(AccountError::EmailRequired),
        };
        let mut request_body = json!({ "email": email });
        if let Some(name) = name {
            request_body["display_name"] = name.into();
        }
        let created =
            service.request(Method::POST, "/users", Some(&request_body)).await.map_err(|cause| match cause {
                MarketplaceError::Rejected(reason)
                    if reason.contains("there is an account") || reason.contains("already exists") =>
                {
                    AccountError::EmailInUse
                }
                cause => AccountError::from_request(cause),
            })?;
        let id = created["id"].as_str().unwrap_or_default().to_owned();
        Ok(self.parse_account(&created).map_or(SignUpOutcome::AwaitingVerification(id), SignUpOutcome::Created))
    }

    /// Verifies an email address with the code that was sent to it.
    pub async fn verify_email(&self, id: &str, code: &str) -> Result<Account, AccountError> {
        // The ID becomes part of a URL path, so it must be validated.
        let is_id = !id.is_empty() && id.chars().all(|letter| letter.is_ascii_alphanumeric() || letter == '-');
        let path = is_id.then(|| format!("/users/{id}/proof")).ok_or(AccountError::InvalidId)?;
        let response = self.anonymous_client()?.request(Method::POST, &path, Some(&json!({ "code": code }))).await;
        self.parse_account(&response.map_err(AccountError::from_request)?).ok_or(AccountError::NoApiKey)
    }

    /// Rotates the account's API key. The marketplace rejects the previous key from then on.
    pub async fn rotate_key(&self) -> Result<Account, AccountError> {
        let member = self.member().ok_or(AccountError::NoAccount)?;
        let response =
            member.client.request(Method::POST, "/users/me/key", None).await.map_err(AccountError::from_request)?;
        let account = self.parse_account(&response).ok_or(AccountError::NoApiKey)?;
        Ok(Account { secret: member.secret.clone(), ..account })
    }

    fn parse_account(&self, response: &Value) -> Option<Account> {
        let api_key = response["api_key"].as_str()?.to_owned();
        let instead_of = key_fingerprint(&self.configured_key());
        Some(Account { secret: api_key.clone(), api_key, instead_of })
    }

    /// Returns an unauthenticated marketplace client, for use before an account exists.
    fn anonymous_client(&self) -> Result<MarketplaceClient, AccountError> {
        let config = self.config().ok_or(AccountError::NotConfigured)?;
        MarketplaceClient::new(&config.provider.marketplace.base_url, "").map_err(AccountError::Local)
    }
}
