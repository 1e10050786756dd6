//! Requests to a provider about its batches and files, with the key of a target. They ask no model; what is said in them is the crate `batches`'.

use super::{Answer, Client, add_needed, address, masked};
use crate::routing::{Place, Target};
use bytes::Bytes;
use http::{HeaderMap, Method};
use store::config::Dialect;

impl Target {
    /// Whether a batch service there would be asked as OpenAI's or Anthropic's is. Those of the clouds have other forms.
    pub fn may_have_batch_service(&self) -> bool {
        matches!(self.dialect, Dialect::Openai | Dialect::Anthropic)
            && self.cloud.is_none()
            && matches!(&self.place, Place::Http { base, .. } if base.query().is_none())
    }
}

impl Client {
    /// Sends a request to a path of a target, and waits for the head of the answer.
    ///
    /// # Errors
    /// Says why none came.
    pub async fn ask_batch_service(
        &self,
        target: &Target,
        (method, path): (Method, &str),
        mut headers: HeaderMap,
        body: Option<Bytes>,
    ) -> Result<Answer, String> {
        let Place::Http { base, credentials } = &target.place else { return Err("it has no address".to_owned()) };
        let credential = credentials.in_force().credential;
        credential.iter().for_each(|credential| credential.put(&mut headers));
        add_needed(target.dialect, &mut headers);
        let mut request = reqwest::Request::new(method, address(base, path));
        (*request.headers_mut(), *request.body_mut()) = (headers, body.map(Into::into));
        let answer = self.ask(request).await.map_err(|cause| cause.to_string())?;
        Ok(masked::masked(answer, credential.as_ref(), base))
    }
}
