//! The gateway's account at the marketplace: made by command, where the configuration has none. Its key is with the keys of targets, on the
//! disks of the nodes and nowhere else.

use super::service::{NoAnswer, Service};
use super::{Marketplace, TERMS_VERSION};
use http::Method;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

/// What the nodes keep of an account that was made by command.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Account {
    /// Its key.
    pub api_key: String,
    /// What the gateway's own key for signatures is made of; the same for as long as the account lasts.
    pub secret: String,
    /// A hash of the configured key that it takes the place of. Another one in the configuration counts again.
    pub instead_of: String,
}

impl std::fmt::Debug for Account {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Account").finish_non_exhaustive()
    }
}

/// What came of asking for an account.
#[derive(Debug)]
pub enum SignUp {
    /// It is there.
    Made(Account),
    /// A code was mailed, which proves the address: the id of the account that waits for it.
    WaitsForCode(String),
}

/// Tells a configured key again without holding it.
pub(super) fn mark(key: &str) -> String {
    if key.trim().is_empty() { String::new() } else { hex::encode(Sha256::digest(key.trim())) }
}

impl Marketplace {
    /// Asks the marketplace for an account. Whoever calls this has agreed to the terms of this version.
    ///
    /// # Errors
    /// Why there is none, and what to do.
    pub async fn sign_up(&self, terms: &str, email: Option<&str>, name: Option<&str>) -> Result<SignUp, String> {
        if terms != TERMS_VERSION {
            return Err(format!("the terms have version {TERMS_VERSION}: read them first"));
        }
        let service = self.service()?;
        let said = service.ask(Method::GET, "/health", None).await.map_err(|cause| cause.to_string())?;
        let by_admin =
            "on this marketplace its admin makes accounts: ask for a key, and set it as provider.marketplace.api_key";
        let email = match (said["accounts"].as_str(), email) {
            (Some("by_admin"), _) => return Err(by_admin.to_owned()),
            (_, Some(email)) => email.to_owned(),
            // Within a company a name is enough.
            (Some("open"), None) => format!("gateway-{}@localhost", &self.cluster_name()?[..8]),
            (_, None) => {
                return Err("needs a mail address, to which a code is sent: --email ann@example.org".to_owned());
            }
        };
        let mut wanted = json!({ "email": email });
        if let Some(name) = name {
            wanted["display_name"] = name.into();
        }
        let made = service.ask(Method::POST, "/users", Some(&wanted)).await.map_err(|cause| match cause {
            NoAnswer::Refused(why) if why.contains("there is an account") => {
                format!(
                    "{why}: another --email makes another one, and the marketplace's admin gives this one a new key"
                )
            }
            cause => cause.to_string(),
        })?;
        let id = made["id"].as_str().unwrap_or_default().to_owned();
        Ok(self.made(&made).map_or(SignUp::WaitsForCode(id), SignUp::Made))
    }

    /// Proves a mail address by the code that was sent there.
    ///
    /// # Errors
    /// Why it is not proven.
    pub async fn prove(&self, id: &str, code: &str) -> Result<Account, String> {
        // It becomes a part of an address.
        let is_id = !id.is_empty() && id.chars().all(|letter| letter.is_ascii_alphanumeric() || letter == '-');
        let path = is_id.then(|| format!("/users/{id}/proof")).ok_or("the id is not the one that was said")?;
        let said = self.service()?.ask(Method::POST, &path, Some(&json!({ "code": code }))).await;
        self.made(&said.map_err(|cause| cause.to_string())?).ok_or_else(|| "the marketplace gave no key".to_owned())
    }

    /// Gets another key for the account; the one before is refused from then on.
    ///
    /// # Errors
    /// Why it stays as it is.
    pub async fn renew_key(&self) -> Result<Account, String> {
        let member = self.member().ok_or("there is no account: `gateway marketplace enable` makes one")?;
        let said = member.service.ask(Method::POST, "/users/me/key", None).await.map_err(|cause| cause.to_string())?;
        let account = self.made(&said).ok_or("the marketplace gave no key")?;
        Ok(Account { secret: member.secret.clone(), ..account })
    }

    fn made(&self, said: &Value) -> Option<Account> {
        let api_key = said["api_key"].as_str()?.to_owned();
        let instead_of = mark(&self.configured_key());
        Some(Account { secret: api_key.clone(), api_key, instead_of })
    }

    /// The way to the marketplace for who has no account there.
    fn service(&self) -> Result<Service, String> {
        let config = self.config().ok_or("this gateway is without a marketplace")?;
        Service::new(&config.provider.marketplace.base_url, "")
    }
}
