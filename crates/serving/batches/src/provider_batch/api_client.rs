//! A client for the batch APIs of OpenAI and Anthropic. A line's number is its `custom_id` at the provider.
//!
//! The gateway's own batch routes use the same formats. See `openai.rs` and `anthropic.rs` for their sources.

use crate::results::strip_newlines;
use crate::worker_state::BatchWork;
use bytes::Bytes;
use dialects::json_limits;
use engine::error::{ResponseError, truncate_input};
use engine::request::body::BodyLimits;
use engine::resources::memory::read_document;
use engine::routing::Target;
use engine::routing::destinations::{AllowedDestination, BatchService};
use engine::upstream::{BatchServiceError, Client, UpstreamResponse};
use gateway_config::Dialect;
use http::header::CONTENT_TYPE;
use http::{HeaderMap, HeaderValue, Method, StatusCode};
use http_body_util::BodyExt;
use ledger::model::KeyId;
use serde::Deserialize;
use serde_json::value::RawValue;
use serde_json::{Value, json};
use std::collections::HashMap;
use std::time::Duration;
use tokio::time::timeout;

/// The timeout for an upload, and the idle timeout for a download.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(300);

/// The maximum size in bytes of a response from a provider's batch API, other than a file download.
const RESPONSE_BYTES_MAX: usize = 1 << 20;

const JSON: &str = "application/json";

/// The provider's `(HTTP status, body)` for each request, keyed by its line number in the input file. Requests that the
/// provider failed to process or skipped are absent. A body that did not fit in the memory budget is `None`.
pub(super) type LineResponses = HashMap<u64, (StatusCode, Option<Bytes>)>;

/// The status of a batch at the provider.
pub(super) enum ProviderBatchStatus {
    Running,
    Ended(LineResponses),
    /// The provider failed the whole batch without running any request. The string gives the reason.
    Failed(String),
}

/// A client for the batch API of one target.
pub(super) struct BatchApiClient<'a> {
    client: &'a Client,
    target: &'a Target,
    limits: &'a BodyLimits,
    /// The ID of the batch's API key.
    key_id: KeyId,
    /// The client's `anthropic-beta` header, which Anthropic's beta features require.
    beta: Option<&'a HeaderValue>,
}

impl<'a> BatchApiClient<'a> {
    pub(super) fn new(work: &'a BatchWork, target: &'a Target) -> Self {
        let app = &work.shared.app;
        let beta = work.headers.get("anthropic-beta");
        Self { client: &app.client, target, limits: &app.body_limits, key_id: work.batch.key_id, beta }
    }

    fn is_anthropic(&self) -> bool {
        self.target.dialect == Dialect::Anthropic
    }

    fn path(&self, rest: &str) -> String {
        format!("{}/batches{rest}", if self.is_anthropic() { "/messages" } else { "" })
    }

    /// Creates a batch at the provider from `lines`, each given as `(line number, request body)` for the endpoint
    /// `path`. Returns the provider's batch ID, or an error message.
    pub(super) async fn create(
        &self,
        service: AllowedDestination<BatchService<'_>>,
        path: &str,
        lines: &[(u64, Bytes)],
    ) -> Result<String, String> {
        let written = |member: &str, between: &[u8]| {
            let line = |(number, body): &(u64, Bytes)| {
                [format!(r#"{{"custom_id":"{number}",{member}:"#).as_bytes(), &strip_newlines(body), b"}"].concat()
            };
            lines.iter().map(line).collect::<Vec<_>>().join(between)
        };
        let body = if self.is_anthropic() {
            [br#"{"requests":["#, &written(r#""params""#, b",")[..], b"]}"].concat()
        } else {
            let endpoint = format!("/v1{path}");
            let file =
                self.upload(service, &written(&format!(r#""method":"POST","url":"{endpoint}","body""#), b"\n")).await?;
            json!({ "input_file_id": file, "endpoint": endpoint, "completion_window": "24h" }).to_string().into_bytes()
        };
        extract_id(&read_json(self.submit(service, &self.path(""), JSON, body).await?).await?["id"])
    }

    async fn upload(&self, service: AllowedDestination<BatchService<'_>>, lines: &[u8]) -> Result<String, String> {
        // The boundary cannot occur in the data, because no line of JSON starts with it.
        const FORM_PREFIX: &str = "--lines\r\nContent-Disposition: form-data; name=\"purpose\"\r\n\r\nbatch\r\n--lines\r\n\
            Content-Disposition: form-data; name=\"file\"; filename=\"lines.jsonl\"\r\nContent-Type: application/octet-stream\r\n\r\n";
        let form = [FORM_PREFIX.as_bytes(), lines, b"\n\r\n--lines--\r\n"].concat();
        extract_id(
            &read_json(self.submit(service, "/files", "multipart/form-data; boundary=lines", form).await?).await?["id"],
        )
    }

    /// Asks the provider to cancel its batch `id`. Returns `true` if the provider processed the call, so that it need
    /// not be repeated. A 4xx response other than 429 also counts as processed, because providers reject the
    /// cancellation of a finished batch.
    pub(super) async fn cancel(&self, id: &str) -> bool {
        let response = self.send(Method::POST, &self.path(&format!("/{id}/cancel"))).await;
        response.is_ok_and(|response| {
            !response.status().is_server_error() && response.status() != StatusCode::TOO_MANY_REQUESTS
        })
    }

    pub(super) async fn fetch_status(&self, id: &str) -> Result<ProviderBatchStatus, String> {
        let response = self.send(Method::GET, &self.path(&format!("/{id}"))).await?;
        if response.status() == StatusCode::NOT_FOUND {
            return Ok(ProviderBatchStatus::Failed("the provider no longer has the batch".to_owned()));
        }
        let batch = read_json(response).await?;
        let files = match batch[if self.is_anthropic() { "processing_status" } else { "status" }].as_str() {
            Some("failed") => {
                return Ok(ProviderBatchStatus::Failed(truncate_input(
                    batch["errors"]["data"][0]["message"].as_str().unwrap_or("failed"),
                )));
            }
            Some("ended") => vec![self.path(&format!("/{id}/results"))],
            Some("completed" | "expired" | "cancelled") => {
                let ids =
                    ["output_file_id", "error_file_id"].into_iter().filter_map(|file| extract_id(&batch[file]).ok());
                ids.map(|file| format!("/files/{file}/content")).collect()
            }
            _ => return Ok(ProviderBatchStatus::Running),
        };
        let mut responses = LineResponses::new();
        for file in files {
            self.download(&file, &mut responses).await?;
        }
        Ok(ProviderBatchStatus::Ended(responses))
    }

    async fn download(&self, path: &str, responses: &mut LineResponses) -> Result<(), String> {
        let response = self.send(Method::GET, path).await?;
        if !response.status().is_success() {
            return read_json(response).await.map(drop);
        }
        let mut body = response.into_body();
        let mut line = Vec::new();
        let line_bytes_max = self.client.response_bytes_max.min(self.limits.bytes_max);
        let mut memory = self.limits.memory.for_response(self.key_id);
        let mut add = |line: &[u8]| {
            let Some((number, (status, body))) = parse_result_line(line) else { return };
            responses.insert(number, (status, self.limits.memory.track_body(self.key_id, body).ok()));
        };
        while let Some(frame) =
            timeout(TRANSFER_TIMEOUT, body.frame()).await.map_err(|_| "the download of the results timed out")?
        {
            let data =
                frame.map_err(|_| "the download of the results was interrupted")?.into_data().unwrap_or_default();
            for part in data.split_inclusive(|byte| *byte == b'\n') {
                if line.len() <= line_bytes_max {
                    let reserved = memory.resize(line_bytes_max.min(line.len() + part.len()), None).await;
                    reserved.map_err(|cause| format!("the result file {cause}"))?;
                    line.extend_from_slice(part);
                }
                if part.ends_with(b"\n") {
                    add(&std::mem::take(&mut line));
                }
            }
        }
        add(&line);
        Ok(())
    }

    async fn submit(
        &self,
        service: AllowedDestination<BatchService<'_>>,
        path: &str,
        media_type: &'static str,
        body: Vec<u8>,
    ) -> Result<UpstreamResponse, String> {
        let mut headers = self.headers();
        headers.insert(CONTENT_TYPE, HeaderValue::from_static(media_type));
        with_timeout(self.client.submit_to_batch_service(service, path, headers, body.into())).await
    }

    async fn send(&self, method: Method, path: &str) -> Result<UpstreamResponse, String> {
        with_timeout(self.client.manage_at_batch_service(self.target, (method, path), self.headers())).await
    }

    fn headers(&self) -> HeaderMap {
        let mut headers = HeaderMap::new();
        if let Some(beta) = self.beta.filter(|_| self.is_anthropic()) {
            headers.insert("anthropic-beta", beta.clone());
        }
        headers
    }
}

async fn with_timeout(
    call: impl Future<Output = Result<UpstreamResponse, BatchServiceError>>,
) -> Result<UpstreamResponse, String> {
    let response = timeout(TRANSFER_TIMEOUT, call).await.map_err(|_| "the request timed out".to_owned())?;
    response.map_err(|error| error.to_string())
}

async fn read_json(response: UpstreamResponse) -> Result<Value, String> {
    let status = response.status();
    let body = timeout(TRANSFER_TIMEOUT, read_document(response.into_body(), RESPONSE_BYTES_MAX)).await;
    let body = body.unwrap_or(Err(ResponseError::Interrupted)).map_err(|cause| format!("the response {cause}"))?;
    let value: Value = serde_json::from_slice(&body).unwrap_or_default();
    if status.is_success() {
        return Ok(value);
    }
    let message = value["error"]["message"].as_str().map(|message| format!(": {}", truncate_input(message)));
    Err(format!("HTTP status {}{}", status.as_u16(), message.unwrap_or_default()))
}

/// Extracts an ID from a JSON value, and checks that the ID is safe to use in a URL path.
fn extract_id(value: &Value) -> Result<String, String> {
    let is_plain =
        |id: &&str| !id.is_empty() && id.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte));
    value.as_str().filter(is_plain).map(str::to_owned).ok_or_else(|| "the response contains no ID".to_owned())
}

/// Parses one line of a provider's batch result file into `(request's line number, (HTTP status, body))`. Returns
/// `None` unless the request succeeded or was rejected as invalid.
fn parse_result_line(line: &[u8]) -> Option<(u64, (StatusCode, Vec<u8>))> {
    #[derive(Deserialize)]
    struct Line<'a> {
        custom_id: String,
        #[serde(borrow, alias = "result")]
        response: Reply<'a>,
    }
    #[derive(Deserialize)]
    struct Reply<'a> {
        status_code: Option<u16>,
        #[serde(borrow, alias = "message")]
        body: Option<&'a RawValue>,
        #[serde(borrow)]
        error: Option<&'a RawValue>,
    }
    let Line { custom_id, response } = serde_json::from_slice(line).ok()?;
    let is_invalid_request = |error: &RawValue| {
        json_limits::parse_tree(error.get()).is_some_and(|value| value["error"]["type"] == "invalid_request_error")
    };
    let (status, body) = match response {
        Reply { status_code: Some(status @ (200 | 400 | 413 | 422)), body: Some(body), .. } => (status, body),
        Reply { status_code: None, body: Some(body), .. } => (200, body),
        Reply { status_code: None, error: Some(error), .. } if is_invalid_request(error) => (400, error),
        _ => return None,
    };
    Some((custom_id.parse().ok()?, (StatusCode::from_u16(status).ok()?, body.get().into())))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn responses_and_invalid_request_errors_are_final_and_the_rest_run_locally() {
        let wrong = r#"{"type":"error","error":{"type":"invalid_request_error","message":"no"}}"#;
        let errored = format!(r#""result":{{"type":"errored","error":{wrong}}}"#);
        for (rest, expected) in [
            (
                r#""response":{"status_code":200,"request_id":"r","body":{"a":1}},"error":null"#,
                Some((200, r#"{"a":1}"#)),
            ),
            (r#""response":{"status_code":400,"body":{"error":{}}},"error":null"#, Some((400, r#"{"error":{}}"#))),
            (r#""response":{"status_code":500,"body":{"error":{}}},"error":null"#, None),
            (r#""response":null,"error":{"code":"batch_expired","message":"late"}"#, None),
            (r#""result":{"type":"succeeded","message":{"a":1}}"#, Some((200, r#"{"a":1}"#))),
            (&errored, Some((400, wrong))),
            (r#""result":{"type":"errored","error":{"type":"error","error":{"type":"overloaded_error"}}}"#, None),
            (r#""result":{"type":"canceled"}"#, None),
        ] {
            let found = parse_result_line(format!(r#"{{"id":"x","custom_id":"7",{rest}}}"#).as_bytes());
            let found = found.as_ref().map(|(number, (status, body))| (*number, status.as_u16(), &body[..]));
            assert_eq!(found, expected.map(|(status, body)| (7, status, body.as_bytes())), "{rest}");
        }
    }
}
