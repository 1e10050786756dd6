//! Sends authenticated HTTP requests to an external guardrail service.

use super::{Failure, Filter, prompt_shields};
use crate::resources::memory::read_document;
use crate::routing::cloud::{CloudIdentity, Signer, Token, body_hash};
use crate::upstream::Client;
use bytes::Bytes;
use firewall::rules::Service;
use http::HeaderMap;
use reqwest::header::{CONTENT_TYPE, HeaderName, HeaderValue};
use reqwest::{Method, Url};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::sync::Arc;

/// The maximum size of a service's response, in bytes.
pub(super) const RESPONSE_BYTES_MAX: usize = 8 << 20;

#[derive(Clone, Copy)]
pub(super) struct ServiceClient<'a> {
    client: &'a Client,
    pub(super) service: &'a Service,
    /// The `(header name, value prefix)` with which the service's API key is sent.
    key: (&'static str, &'static str),
    /// This machine's identity at the cloud provider that hosts the service. It authenticates the call if the rule
    /// specifies no API key.
    identity: Option<&'a CloudIdentity>,
}

impl<'a> ServiceClient<'a> {
    pub(super) fn new(client: &'a Client, filter: Filter<'a>, identity: Option<&'a CloudIdentity>) -> Self {
        let key = match filter {
            // Source: <https://docs.litellm.ai/docs/adding_provider/generic_guardrail_api>. Presidio has no
            // authentication, so a proxy in front of it gets the same header.
            Filter::Guardrail(_) | Filter::Presidio(_) | Filter::Names(_) => ("x-api-key", ""),
            Filter::PromptShields(_) => (prompt_shields::KEY_HEADER, ""),
            Filter::Bedrock(_) | Filter::Moderation(_) => ("authorization", "Bearer "),
        };
        Self { client, service: filter.service(), key, identity }
    }

    /// Posts a JSON request and parses the response. `path` is appended to the service's URL unless the URL already
    /// ends with it.
    pub(super) async fn post<T: DeserializeOwned>(self, path: &str, request: &impl Serialize) -> Result<T, Failure> {
        let body = serde_json::to_vec(request).map_err(|cause| Failure::Service(cause.to_string()))?;
        self.send(Method::POST, path, body.into()).await
    }

    pub(super) async fn send<T: DeserializeOwned>(self, method: Method, path: &str, body: Bytes) -> Result<T, Failure> {
        let failed = |cause: String| Failure::Service(cause);
        let mut url =
            Url::parse(&self.service.url).map_err(|cause| failed(format!("the service's URL is invalid: {cause}")))?;
        let (path, query) = path.split_once('?').map_or((path, None), |(path, query)| (path, Some(query)));
        let base = url.path().trim_end_matches('/').to_owned();
        if !base.ends_with(path) {
            url.set_path(&[&base, path].concat());
        }
        if url.query().is_none() {
            url.set_query(query);
        }
        let token = self.token().await?;
        let region = self.service.region();
        let signer = token.as_ref().map(|token| Signer {
            secret: &token.secret,
            region,
            service: "bedrock",
            body_hash: body_hash(&body),
        });
        let headers = self.headers().await?;
        let request = || {
            let mut request = reqwest::Request::new(method.clone(), url.clone());
            (*request.headers_mut(), *request.body_mut()) = (headers.clone(), Some(body.clone().into()));
            request
        };
        let response = match self.client.send_signed_request(request(), signer.as_ref()).await {
            // A pooled connection may have just been closed. The request has no side effects, so a retry is safe.
            Err(cause) if !cause.is_connect() => self.client.send_signed_request(request(), signer.as_ref()).await,
            response => response,
        };
        let response = response.map_err(|cause| failed(cause.to_string()))?;
        if !response.status().is_success() {
            return Err(Failure::Status(response.status().as_u16()));
        }
        let body = read_document(response.into_body(), RESPONSE_BYTES_MAX).await;
        let body = body.map_err(|cause| failed(format!("the service's response {cause}")))?;
        // The serde error is discarded, because it can quote part of the response.
        serde_json::from_slice(&body).map_err(|_| failed("the service's response has an unexpected format".to_owned()))
    }

    /// Returns the access token of this machine's identity, if the service uses one.
    async fn token(self) -> Result<Option<Arc<Token>>, Failure> {
        let Some(identity) = self.identity else { return Ok(None) };
        identity.token().await.map(Some).ok_or_else(|| {
            Failure::Service(format!(
                "the guardrail has no API key, and the cloud identity ({}) provided no access token",
                identity.name()
            ))
        })
    }

    async fn headers(self) -> Result<HeaderMap, Failure> {
        let invalid_key = || {
            Failure::Service(
                "the service's API key contains characters that are not allowed in an HTTP header".to_owned(),
            )
        };
        let mut headers = HeaderMap::from_iter([(CONTENT_TYPE, HeaderValue::from_static("application/json"))]);
        if self.identity.is_some() {
            return Ok(headers);
        }
        if let Some(name) = gateway_config::foreign_variable(&self.service.key) {
            let cause = format!("the service's API key uses an unsupported syntax; write `env:{name}` instead");
            return Err(Failure::Service(cause));
        }
        let key = gateway_config::Secret::new(&*self.service.key).fetch().await;
        let key = key.map_err(|cause| Failure::Service(format!("cannot read the service's API key: {cause}")))?;
        if !key.is_empty() {
            let (name, before) = self.key;
            let mut key = HeaderValue::from_str(&format!("{before}{key}")).map_err(|_| invalid_key())?;
            key.set_sensitive(true);
            headers.insert(HeaderName::from_static(name), key);
        }
        Ok(headers)
    }
}
