//! Sends requests to a provider's batch and file APIs with a target's API key. These requests do not call a model, and
//! the `batches` crate defines their content.

use super::{Client, UpstreamResponse, add_required_headers, join_url, secret_masking};
use crate::routing::destinations::{AllowedDestination, BatchService};
use crate::routing::{Target, TargetLocation};
use bytes::Bytes;
use gateway_config::Dialect;
use http::header::CONTENT_TYPE;
use http::{HeaderMap, HeaderValue, Method};

/// The reason that a request to a provider's batch or file API got no response.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BatchServiceError {
    /// The target has no base URL, because it is not reached over HTTP.
    #[error("the target has no base URL")]
    NoBaseUrl,
    /// The request failed.
    #[error("{0}")]
    Request(String),
}

impl Target {
    /// Returns whether the target might offer OpenAI's or Anthropic's batch API, judging by its configuration alone.
    /// Targets at cloud providers never do, because the clouds have different batch APIs.
    pub fn may_have_batch_service(&self) -> bool {
        matches!(self.dialect, Dialect::Openai | Dialect::Anthropic)
            && self.cloud.is_none()
            && matches!(&self.address, TargetLocation::Http { base, .. } if base.query().is_none())
    }
}

impl Client {
    /// Posts `body` to the batch or file API endpoint `path`, and waits for the response headers.
    pub async fn submit_to_batch_service(
        &self,
        service: AllowedDestination<BatchService<'_>>,
        path: &str,
        headers: HeaderMap,
        body: Bytes,
    ) -> Result<UpstreamResponse, BatchServiceError> {
        self.call_batch_service(service.target, (Method::POST, path), headers, Some(body)).await
    }

    /// Reads, cancels or deletes a batch or file that `target` already has, and waits for the response headers.
    pub async fn manage_at_batch_service(
        &self,
        target: &Target,
        (method, path): (Method, &str),
        mut headers: HeaderMap,
    ) -> Result<UpstreamResponse, BatchServiceError> {
        let body = (method == Method::POST).then(|| Bytes::from_static(b"{}"));
        headers.extend(body.is_some().then_some((CONTENT_TYPE, HeaderValue::from_static("application/json"))));
        self.call_batch_service(target, (method, path), headers, body).await
    }

    async fn call_batch_service(
        &self,
        target: &Target,
        (method, path): (Method, &str),
        mut headers: HeaderMap,
        body: Option<Bytes>,
    ) -> Result<UpstreamResponse, BatchServiceError> {
        let TargetLocation::Http { base, credentials } = &target.address else {
            return Err(BatchServiceError::NoBaseUrl);
        };
        let credential = credentials.active().credential;
        credential.iter().for_each(|credential| credential.add_header(&mut headers));
        add_required_headers(target.dialect, &mut headers);
        let mut request = reqwest::Request::new(method, join_url(base, path));
        (*request.headers_mut(), *request.body_mut()) = (headers, body.map(Into::into));
        let response =
            self.send_side_request(request).await.map_err(|cause| BatchServiceError::Request(cause.to_string()))?;
        Ok(secret_masking::mask_credential(response, credential.as_ref(), base))
    }
}
