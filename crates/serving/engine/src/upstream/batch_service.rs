//! Sends requests to a provider's batch and file APIs with a target's API key. These requests do not call a model, and
//! the `batches` crate defines their content.

use super::{Answer, Client, add_needed, address, secret_masking};
use crate::routing::{Place, Target};
use bytes::Bytes;
use gateway_config::Dialect;
use http::{HeaderMap, Method};

impl Target {
    /// Returns whether the target could have a batch API like OpenAI's or Anthropic's. Cloud providers use different
    /// batch APIs.
    pub fn may_have_batch_service(&self) -> bool {
        matches!(self.dialect, Dialect::Openai | Dialect::Anthropic)
            && self.cloud.is_none()
            && matches!(&self.place, Place::Http { base, .. } if base.query().is_none())
    }
}

impl Client {
    /// Sends a request to a path of a target and waits for the response head.
    ///
    /// # Errors
    ///
    /// Returns an error that describes why no response arrived.
    pub async fn ask_batch_service(
        &self,
        target: &Target,
        (method, path): (Method, &str),
        mut headers: HeaderMap,
        body: Option<Bytes>,
    ) -> Result<Answer, String> {
        let Place::Http { base, credentials } = &target.place else {
            return Err("the target has no base URL".to_owned());
        };
        let credential = credentials.in_force().credential;
        credential.iter().for_each(|credential| credential.put(&mut headers));
        add_needed(target.dialect, &mut headers);
        let mut request = reqwest::Request::new(method, address(base, path));
        (*request.headers_mut(), *request.body_mut()) = (headers, body.map(Into::into));
        let answer = self.ask(request).await.map_err(|cause| cause.to_string())?;
        Ok(secret_masking::masked(answer, credential.as_ref(), base))
    }
}
