//! User sign-in: exchanges the authorization code that an issuer gives the browser for the user's claims.
//!
//! Source: OpenID Connect Core 1.0, 3.1 (code flow); RFC 7636 (PKCE); RFC 8252 (command-line clients).

use super::{CLOCK_SKEW_S, Issuer, Issuers, claims, discovery, token, vendors};
use admin_api::access::sign_in::IdentityProvider;
use base::clock::{HOUR_US, cluster_wall_us};
use futures_util::future::join_all;
use serde_json::Value;
use std::time::Duration;
use store::identity::FederatedIdentity;

/// The maximum time that the sign-in page waits for an issuer's discovery document and keys. A slower fetch continues
/// in the background.
///
/// The timeout allows for two new TLS connections, which need six round trips, or 2.4 s at 400 ms per round trip.
const DISCOVERY_TIMEOUT: Duration = Duration::from_secs(3);

/// A user who has signed in.
#[derive(Clone, Debug)]
pub struct SignedInUser {
    /// The user's identity.
    pub identity: FederatedIdentity,
    /// The time at which the sign-in expires, in Unix microseconds.
    pub expires_at: u64,
    /// The number of days that the user's API keys keep working without another sign-in, if the issuer sets one.
    pub away_days: Option<u64>,
}

/// The reason why a sign-in failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SignInError {
    /// The issuer does not exist or is not configured for sign-in.
    #[error("SSO is not configured for issuer \"{0}\"")]
    UnknownIssuer(String),
    /// The issuer did not respond or rejected the sign-in.
    #[error("{issuer}: {reason}")]
    Rejected {
        /// The issuer's name in the configuration.
        issuer: String,
        /// The error message.
        reason: String,
    },
}

impl Issuers {
    /// Returns whether users sign in through an identity provider.
    pub fn has_sso(&self) -> bool {
        self.0.iter().any(|issuer| !issuer.config.client_id.is_empty())
    }

    /// Returns the sign-in parameters of every issuer that supports sign-in.
    pub async fn login_providers(&self) -> Vec<IdentityProvider> {
        let issuers = self.0.iter().filter(|issuer| !issuer.config.client_id.is_empty());
        let fetches = issuers.map(async |issuer| {
            // An unavailable issuer must not block sign-in with another issuer.
            let discovery = tokio::time::timeout(DISCOVERY_TIMEOUT, issuer.documents.discovery_document()).await;
            let endpoint = discovery.ok().and_then(Result::ok);
            IdentityProvider {
                name: issuer.name.clone(),
                authorization_endpoint: endpoint
                    .and_then(|document| document["authorization_endpoint"].as_str().map(str::to_owned)),
                client_id: issuer.config.client_id.clone(),
                scope: issuer.config.scopes.join(" "),
                address: issuer.config.address.trim_end_matches('/').to_owned(),
            }
        });
        join_all(fetches).await
    }

    /// Completes a sign-in by exchanging the authorization code for the user's identity.
    pub async fn complete_sign_in(
        &self,
        name: &str,
        code: &str,
        verifier: &str,
        redirect_uri: &str,
        nonce: &str,
    ) -> Result<SignedInUser, SignInError> {
        let issuer = self.0.iter().find(|issuer| issuer.name == name && !issuer.config.client_id.is_empty());
        let issuer = issuer.ok_or_else(|| SignInError::UnknownIssuer(name.to_owned()))?;
        let claims = issuer.fetch_claims(code, verifier, redirect_uri, nonce).await;
        let reject = |reason: String| SignInError::Rejected { issuer: name.to_owned(), reason };
        let claims = claims.map_err(reject)?;
        let identity = claims::to_identity(&issuer.name, &issuer.config, &claims);
        let identity = identity.map_err(|reason| reject(reason.to_owned()))?;
        Ok(SignedInUser {
            identity: self.complete_identity(FederatedIdentity { is_interactive: true, ..identity }),
            expires_at: cluster_wall_us().saturating_add(issuer.config.sign_in_hours.saturating_mul(HOUR_US)),
            away_days: issuer.config.away_days,
        })
    }
}

impl Issuer {
    async fn fetch_claims(&self, code: &str, verifier: &str, redirect_uri: &str, nonce: &str) -> Result<Value, String> {
        let discovery = self.documents.discovery_document().await?;
        let endpoint = discovery["token_endpoint"].as_str().ok_or("the discovery document has no `token_endpoint`")?;
        let client_id = &self.config.client_id;
        let secret = self.config.client_secret.fetch().await.map_err(|error| format!("client_secret: {error}"))?;
        let mut form = vec![
            ("grant_type", "authorization_code"),
            ("code", code),
            ("redirect_uri", redirect_uri),
            ("code_verifier", verifier),
        ];
        // Send the client credentials in the `Authorization` header if the issuer supports that, and otherwise in the
        // form (RFC 6749, 2.3.1).
        let methods = &discovery["token_endpoint_auth_methods_supported"];
        let supports_basic_auth = methods.is_null()
            || methods.as_array().is_some_and(|all| all.iter().any(|one| one == "client_secret_basic"));
        let mut request = self.documents.http_client().post(endpoint);
        if secret.is_empty() || !supports_basic_auth {
            form.push(("client_id", client_id));
            form.extend((!secret.is_empty()).then_some(("client_secret", secret.as_str())));
        } else {
            request = request.basic_auth(percent_encode(client_id), Some(percent_encode(&secret)));
        }
        let body: Vec<String> =
            form.into_iter().map(|(name, value)| format!("{name}={}", percent_encode(value))).collect();
        let request = request.header("content-type", "application/x-www-form-urlencoded").body(body.join("&"));
        let response = discovery::read_json_body(request.send().await).await?;
        let id_token = response["id_token"]
            .as_str()
            .ok_or("the identity provider returned no ID token; check that `scopes` includes `openid`")?;
        let head = token::read_metadata(id_token).ok_or("the ID token is malformed")?;
        let keys =
            self.documents.signing_keys(&head).await.map_err(|_| "the ID token was issued by a different issuer")?;
        let mut claims = token::verify(id_token, &head, &keys)?;
        token::check_expiry(&claims, cluster_wall_us() / 1_000_000, CLOCK_SKEW_S)?;
        // OpenID Connect Core 1.0, 3.1.3.7: `azp` names the client that the token was issued to.
        let is_for_other_party = claims.get("azp").is_some_and(|party| party != client_id);
        if !token::has_audience(&claims, std::slice::from_ref(client_id)) || is_for_other_party {
            return Err("the ID token was issued for a different client".to_owned());
        }
        if claims["nonce"] != *nonce {
            return Err("the ID token belongs to a different sign-in attempt".to_owned());
        }
        let userinfo_endpoint = discovery["userinfo_endpoint"].as_str();
        if let Some((endpoint, access_token)) = userinfo_endpoint.zip(response["access_token"].as_str()) {
            let userinfo = discovery::read_json_body(
                self.documents.http_client().get(endpoint).bearer_auth(access_token).send().await,
            )
            .await;
            merge_userinfo(&mut claims, userinfo.unwrap_or_default());
            if vendors::has_groups_overage(&self.config, &claims) {
                let groups = vendors::fetch_entra_groups(&self.documents, endpoint, access_token).await;
                claims["groups"] =
                    groups.map_err(|cause| format!("{}. Microsoft Graph: {cause}", vendors::GROUPS_OVERAGE))?;
            }
        }
        Ok(claims)
    }
}

/// Adds the claims from the `userinfo` endpoint's response to the ID token's `claims`, without overwriting existing
/// claims. Does nothing if the response is for a different subject (`sub`).
fn merge_userinfo(claims: &mut Value, userinfo: Value) {
    let (Value::Object(claims), Value::Object(mut userinfo)) = (claims, userinfo) else { return };
    if userinfo.get("sub") != claims.get("sub") {
        return;
    }
    if claims.get("email").is_some_and(|email| userinfo.get("email") != Some(email)) {
        // This flag is about a different address.
        userinfo.remove("email_verified");
    }
    for (name, value) in userinfo {
        claims.entry(name).or_insert(value);
    }
}

/// Percent-encodes `text`, leaving the RFC 3986 unreserved characters unchanged. In particular, `-` and `.` must not be
/// encoded, because Google's client IDs contain them and Google does not decode the ID in the `Authorization` header.
fn percent_encode(text: &str) -> String {
    const RESERVED: &percent_encoding::AsciiSet =
        &percent_encoding::NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');
    percent_encoding::utf8_percent_encode(text, RESERVED).to_string()
}
