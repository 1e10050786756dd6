//! Obtains, refreshes and revokes a user's tokens for a server, with the authorization code grant and PKCE.
//!
//! Source: the chapter on authorization in revision 2026-07-28 of the MCP specification.

use crate::client::Client;
use crate::discovery::{self, AuthorizationServer, checked_url};
use crate::failure::{Cause, excerpt};
use crate::server::{Server, parse_url};
use crate::token_endpoint::{TokenEndpoint, TokenResponse, bearer_header};
use crate::transport::Transport;
use base::clock::cluster_wall_us;
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use futures_util::future::BoxFuture;
use http::HeaderValue;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use std::collections::BTreeSet;
use std::time::Duration;

/// The timeout of each operation in this module.
const TIMEOUT: Duration = Duration::from_secs(20);
const AUTH_METHODS: &str = "token_endpoint_auth_methods_supported";
const SECRET_IN_HEADER: &str = "client_secret_basic";
const SECRET_IN_BODY: &str = "client_secret_post";
const OFFLINE_ACCESS: &str = "offline_access";

/// The gateway's settings as a client of a server's authorization server.
pub struct ClientOptions {
    /// The URL to which the user returns. It must differ for each server, so that no server can receive the code that
    /// was issued for another (RFC 9700, section 4.4.2.2).
    pub redirect_uri: String,
    /// The URL at which the gateway serves [`client_metadata`].
    pub metadata_url: String,
    /// The ID of a preregistered client.
    pub client_id: Option<String>,
    /// The only issuer that is accepted, if there is one.
    pub issuer: Option<String>,
    /// The only scopes to request. If it is empty, the server's scopes and `more_scopes` are requested.
    pub scopes: Vec<String>,
    /// The scopes that the user's earlier connection had or lacked.
    pub more_scopes: Vec<String>,
}

/// An authorization that is waiting for its user. It contains secrets.
#[derive(Serialize, Deserialize)]
pub struct PendingAuthorization {
    /// The value that the response must repeat.
    pub state: String,
    verifier: String,
    redirect_uri: String,
    issuer: String,
    /// Whether the response must name its issuer (RFC 9207).
    requires_issuer: bool,
    /// The connection, which has no tokens yet.
    tokens: UserTokens,
}

/// A user's tokens, with the endpoints that issued them. The server cannot later direct them elsewhere.
#[derive(Clone, Serialize, Deserialize)]
pub struct UserTokens {
    /// The endpoint, without the secret of a preregistered client, so that an admin can rotate that secret.
    endpoint: TokenEndpoint,
    revocation_url: Option<String>,
    access_token: String,
    refresh_token: Option<String>,
    /// The scopes that were requested.
    pub scopes: Vec<String>,
    /// The number of token responses so far, which orders copies of one connection.
    pub version: u64,
    /// The time at which the access token should be refreshed, in microseconds since the Unix epoch.
    pub refresh_at: u64,
    /// The time at which the access token expires, in microseconds since the Unix epoch.
    pub expires_at: u64,
}

impl UserTokens {
    /// Returns the value of the `Authorization` header.
    ///
    /// # Errors
    /// Returns an error if the token cannot be sent in a header.
    pub fn header(&self) -> Result<HeaderValue, Cause> {
        bearer_header(&self.access_token)
    }

    fn endpoint(&self, secret: Option<&str>) -> TokenEndpoint {
        let client_secret = secret.or(self.endpoint.client_secret.as_deref()).map(str::to_owned);
        TokenEndpoint { client_secret, ..self.endpoint.clone() }
    }

    fn updated(self, endpoint: TokenEndpoint, issued: TokenResponse) -> Self {
        let now = cluster_wall_us();
        // A token without a lifetime is used until the server rejects it.
        let lifetime_us = issued.lifetime_s.filter(|it| *it > 0).map_or(u64::MAX, |it| it.saturating_mul(1_000_000));
        let refresh_token = issued.refresh_token.or(self.refresh_token);
        let margin_us = if refresh_token.is_some() { lifetime_us / 10 } else { 0 };
        Self {
            endpoint: TokenEndpoint { client_secret: self.endpoint.client_secret, ..endpoint },
            access_token: issued.access_token,
            refresh_token,
            version: self.version + 1,
            refresh_at: now.saturating_add(lifetime_us - margin_us),
            expires_at: now.saturating_add(lifetime_us),
            ..self
        }
    }
}

/// Returns the gateway's description as an OAuth client (RFC 7591).
pub fn client_metadata(redirect_uri: &str) -> Value {
    json!({
        "client_name": "Tokligence Gateway",
        "redirect_uris": [redirect_uri],
        "grant_types": ["authorization_code", "refresh_token"],
        "response_types": ["code"],
        "token_endpoint_auth_method": "none",
        "application_type": if redirect_uri.starts_with("https:") { "web" } else { "native" },
    })
}

impl Client {
    /// Starts an authorization. Also returns the URL that the user must open.
    pub fn start_authorization<'a>(
        &'a self,
        server: &'a Server,
        options: ClientOptions,
    ) -> BoxFuture<'a, Result<(PendingAuthorization, String), Cause>> {
        with_timeout(start(&self.0, server, options))
    }

    /// Exchanges the code in the `query` of an authorization response. The caller must have checked its `state`.
    /// `secret` is the secret of a preregistered client.
    pub fn finish_authorization<'a>(
        &'a self,
        server: &'a Server,
        pending: PendingAuthorization,
        query: &'a str,
        secret: Option<&'a str>,
    ) -> BoxFuture<'a, Result<UserTokens, Cause>> {
        with_timeout(async move {
            let parameter = |name| base::query::get(query, name);
            if parameter("iss").map_or(pending.requires_issuer, |issuer| issuer != pending.issuer) {
                return Err(failed("the response does not come from the server's authorization server"));
            }
            let Some(code) = parameter("code") else {
                let reason = parameter("error_description").or_else(|| parameter("error")).unwrap_or_default();
                return Err(failed(&format!("access was not granted: {reason}")));
            };
            let fields = [
                ("grant_type", "authorization_code"),
                ("code", &code),
                ("code_verifier", &pending.verifier),
                ("redirect_uri", &pending.redirect_uri),
            ];
            let mut endpoint = pending.tokens.endpoint(secret);
            let issued = endpoint.request(&self.0, server, &fields).await.map_err(|error| error.cause)?;
            Ok(pending.tokens.updated(endpoint, issued))
        })
    }

    /// Refreshes `tokens` within 20 seconds. Returns `None` if the user must connect again.
    pub fn refresh_tokens<'a>(
        &'a self,
        server: &'a Server,
        tokens: &'a UserTokens,
        secret: Option<&'a str>,
    ) -> BoxFuture<'a, Result<Option<UserTokens>, Cause>> {
        with_timeout(async move {
            let Some(token) = &tokens.refresh_token else {
                // A rejection of a token that has not expired can be a temporary fault of the server.
                let has_expired = tokens.expires_at <= cluster_wall_us();
                return if has_expired { Ok(None) } else { Err(Cause::Unauthorized { status: 401 }) };
            };
            let mut endpoint = tokens.endpoint(secret);
            let fields = [("grant_type", "refresh_token"), ("refresh_token", token)];
            match endpoint.request(&self.0, server, &fields).await {
                Ok(issued) => Ok(Some(tokens.clone().updated(endpoint, issued))),
                Err(error) if error.is_grant_invalid => Ok(None),
                Err(error) => Err(error.cause),
            }
        })
    }

    /// Revokes `tokens` at their authorization server (RFC 7009).
    pub fn revoke_tokens<'a>(
        &'a self,
        server: &'a Server,
        tokens: &'a UserTokens,
        secret: Option<&'a str>,
    ) -> BoxFuture<'a, Result<(), Cause>> {
        with_timeout(async move {
            let url = tokens.revocation_url.as_ref().ok_or_else(|| failed("the server does not support revocation"))?;
            let token = tokens.refresh_token.as_ref().unwrap_or(&tokens.access_token);
            let (status, _) = tokens.endpoint(secret).post(&self.0, server, url, &[("token", token)]).await?;
            status.is_success().then_some(()).ok_or(Cause::Status { status: status.as_u16(), detail: String::new() })
        })
    }
}

async fn start(
    transport: &Transport,
    server: &Server,
    options: ClientOptions,
) -> Result<(PendingAuthorization, String), Cause> {
    let found = discovery::discover(transport, server).await?;
    if options.issuer.as_ref().is_some_and(|issuer| *issuer != found.issuer) {
        return Err(failed("its authorization server has changed, so an admin must set its OAuth client again"));
    }
    if !found.lists("code_challenge_methods_supported", "S256") {
        return Err(failed("its authorization server does not advertise PKCE with S256"));
    }
    let mut url = checked_url(server, &found.metadata.string("authorization_endpoint").unwrap_or_default())?;
    // The user's browser is on the internal network too.
    transport.guarded_client(server, &url).await?;
    let endpoint = identify(transport, server, &found, &options).await?;
    let scopes = select_scopes(&found, &options);
    let state = random_token();
    let verifier = random_token();
    url.query_pairs_mut()
        .append_pair("response_type", "code")
        .append_pair("client_id", &endpoint.client_id)
        .append_pair("redirect_uri", &options.redirect_uri)
        .append_pair("state", &state)
        .append_pair("code_challenge", &URL_SAFE_NO_PAD.encode(Sha256::digest(&verifier)))
        .append_pair("code_challenge_method", "S256")
        .append_pair("resource", &found.resource)
        .extend_pairs((!scopes.is_empty()).then(|| ("scope", scopes.join(" "))))
        // OpenID Connect ignores this scope unless the user is prompted.
        .extend_pairs(scopes.iter().any(|scope| scope == OFFLINE_ACCESS).then_some(("prompt", "consent")));
    let tokens = UserTokens {
        endpoint,
        revocation_url: found.metadata.string("revocation_endpoint"),
        access_token: String::new(),
        refresh_token: None,
        scopes,
        version: 0,
        refresh_at: 0,
        expires_at: 0,
    };
    let requires_issuer = found.metadata.decode("authorization_response_iss_parameter_supported") == Some(true);
    let redirect_uri = options.redirect_uri;
    let pending = PendingAuthorization { state, verifier, redirect_uri, issuer: found.issuer, requires_issuer, tokens };
    Ok((pending, url.into()))
}

fn select_scopes(found: &AuthorizationServer, options: &ClientOptions) -> Vec<String> {
    let mut scopes: BTreeSet<String> = match options.scopes.is_empty() {
        true => found.scopes.iter().chain(&options.more_scopes).cloned().collect(),
        false => options.scopes.iter().cloned().collect(),
    };
    // On its own, this scope would replace the server's default scopes.
    if !scopes.is_empty() && found.lists("scopes_supported", OFFLINE_ACCESS) {
        scopes.insert(OFFLINE_ACCESS.to_owned());
    }
    scopes.into_iter().collect()
}

/// Selects the preregistered client, the metadata document or a new registration, in that order.
async fn identify(
    transport: &Transport,
    server: &Server,
    found: &AuthorizationServer,
    options: &ClientOptions,
) -> Result<TokenEndpoint, Cause> {
    let endpoint = |client_id: &str| TokenEndpoint {
        url: found.token_url.clone(),
        client_id: client_id.to_owned(),
        client_secret: None,
        has_secret_in_body: found.lists(AUTH_METHODS, SECRET_IN_BODY) && !found.lists(AUTH_METHODS, SECRET_IN_HEADER),
        resource: Some(found.resource.clone()),
    };
    if let Some(client_id) = &options.client_id {
        return Ok(endpoint(client_id));
    }
    let registration_url = found.metadata.string("registration_endpoint");
    if found.metadata.decode("client_id_metadata_document_supported") == Some(true)
        && let Some(own) = parse_url(&options.metadata_url).filter(|url| url.scheme() == "https")
        // A hosted server cannot fetch the document from a gateway on an internal network.
        && (registration_url.is_none() || transport.public_client(&own, &[]).await.is_ok())
    {
        return Ok(endpoint(&options.metadata_url));
    }
    let advice = "an admin must register the gateway there and set --client-id";
    let url = registration_url.ok_or_else(|| failed(&format!("it has no dynamic registration, so {advice}")))?;
    let url = checked_url(server, &url)?;
    let method = [SECRET_IN_HEADER, SECRET_IN_BODY].into_iter().find(|method| found.lists(AUTH_METHODS, method));
    let method = method.filter(|_| !found.lists(AUTH_METHODS, "none")).unwrap_or("none");
    let mut metadata = client_metadata(&options.redirect_uri);
    metadata["token_endpoint_auth_method"] = method.into();
    let scopes = select_scopes(found, options);
    // Some servers restrict a client to its registered scopes. Others reject a scope that only a resource defines.
    let is_known =
        |scope: &String| found.lists("scopes_supported", scope) || !found.metadata.contains("scopes_supported");
    if !scopes.is_empty() && scopes.iter().all(is_known) {
        metadata["scope"] = scopes.join(" ").into();
    }
    let request = transport.guarded_client(server, &url).await?.post(url).json(&metadata);
    let (status, client) = transport.request_json(request).await?;
    let Some(client_id) = client.string("client_id").filter(|_| status.is_success()) else {
        let error = client.string("error").unwrap_or_default();
        return Err(failed(&format!("the registration failed with HTTP {} {error}, so {advice}", status.as_u16())));
    };
    let method = client.string("token_endpoint_auth_method").unwrap_or_else(|| method.to_owned());
    let client_secret = client.string("client_secret").filter(|_| method != "none");
    Ok(TokenEndpoint { client_secret, has_secret_in_body: method == SECRET_IN_BODY, ..endpoint(&client_id) })
}

fn with_timeout<'a, T>(work: impl Future<Output = Result<T, Cause>> + Send + 'a) -> BoxFuture<'a, Result<T, Cause>> {
    Box::pin(async { tokio::time::timeout(TIMEOUT, work).await.unwrap_or(Err(Cause::Timeout(TIMEOUT))) })
}

fn failed(reason: &str) -> Cause {
    Cause::Authorization(excerpt(reason))
}

fn random_token() -> String {
    let mut bytes = [0; 32];
    getrandom::fill(&mut bytes).expect("the system provides random numbers");
    URL_SAFE_NO_PAD.encode(bytes)
}
