//! The HTTP client for token services. Secrets that were sent to a service are redacted from its error messages.

use super::signature::Signer;
use crate::resources::memory::read_document;
use bytes::Bytes;
use http::header::CONTENT_TYPE;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use quick_xml::escape::unescape;
use quick_xml::events::Event;
use reqwest::{Method, RequestBuilder};
use serde_json::Value;
use std::time::Duration;

/// The timeout for a request to a token service.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// The maximum size of a token response.
const BYTES_MAX: usize = 256 << 10;

/// The maximum number of characters that are kept from an error response.
const ERROR_CHARS_MAX: usize = 400;

/// The set of characters to percent-encode: everything except the characters that RFC 3986 defines as unreserved.
pub(super) const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'~');

pub(super) const FORM: &str = "application/x-www-form-urlencoded";

/// The client for the cloud providers' token services. It wraps two HTTP clients, neither of which follows redirects.
#[derive(Clone, Debug)]
pub(crate) struct TokenClient {
    /// The HTTP client for non-HTTPS URLs. It bypasses all proxies, because cloud metadata services respond only to the
    /// machine itself.
    pub(crate) plain: reqwest::Client,
    /// The HTTP client for HTTPS URLs. It uses the same network path as requests to providers.
    pub(crate) tls: reqwest::Client,
}

impl TokenClient {
    pub(super) fn request(&self, method: Method, url: &str) -> RequestBuilder {
        let client = if url.starts_with("https:") { &self.tls } else { &self.plain };
        client.request(method, url).timeout(REQUEST_TIMEOUT)
    }

    pub(super) fn get(&self, url: &str) -> RequestBuilder {
        self.request(Method::GET, url)
    }

    pub(super) fn post_form(&self, url: &str, fields: &[(&str, &str)]) -> RequestBuilder {
        self.request(Method::POST, url).header(CONTENT_TYPE, FORM).body(url_encode(fields))
    }
}

/// Encodes fields for a form body or a query string.
pub(super) fn url_encode(fields: &[(&str, &str)]) -> String {
    let pairs = fields.iter().map(|(name, value)| format!("{name}={}", utf8_percent_encode(value, RESERVED)));
    pairs.collect::<Vec<_>>().join("&")
}

/// Sends a request to the service named `service_name` and returns the response body. `secrets` are redacted from error
/// responses.
async fn fetch(service_name: &str, request: RequestBuilder, secrets: &[&str]) -> Result<Bytes, String> {
    let network_error = |cause: reqwest::Error| match cause.is_timeout() {
        true => format!("{service_name} timed out"),
        false => format!("{service_name} is unreachable: {}", net::root_cause(&cause)),
    };
    let response = request.send().await.map_err(network_error)?;
    let status = response.status();
    let body = read_document(response, BYTES_MAX).await;
    let body = body.map_err(|cause| format!("{service_name} returned a response that {cause}"))?;
    if status.is_success() {
        return Ok(body);
    }
    let message = error_message(&String::from_utf8_lossy(&body), secrets);
    Err(format!("{service_name} returned HTTP status {}: {message}", status.as_u16()))
}

/// Sends a request with [`fetch`] and returns the response as text.
pub(super) async fn fetch_text(
    service_name: &str,
    request: RequestBuilder,
    secrets: &[&str],
) -> Result<String, String> {
    Ok(String::from_utf8_lossy(&fetch(service_name, request, secrets).await?).trim().to_owned())
}

/// Signs a request and sends it with [`fetch_text`].
pub(super) async fn fetch_signed(
    service_name: &str,
    request: RequestBuilder,
    signer: &Signer<'_>,
) -> Result<String, String> {
    let (client, request) = request.build_split();
    let mut request =
        request.map_err(|cause| format!("the {service_name} URL is invalid: {}", net::root_cause(&cause)))?;
    signer.sign_request(&mut request).map_err(|cause| cause.to_string())?;
    fetch_text(service_name, RequestBuilder::from_parts(client, request), &[signer.secret.sent_secret()]).await
}

/// Sends a request with [`fetch`] and parses the response as JSON. If the response is not valid JSON, the error
/// omits the body because it might contain a token.
pub(super) async fn fetch_json(service_name: &str, request: RequestBuilder, secrets: &[&str]) -> Result<Value, String> {
    serde_json::from_slice(&fetch(service_name, request, secrets).await?)
        .map_err(|_| format!("{service_name} returned invalid JSON"))
}

/// Returns the text of the first element named `name` in an AWS XML response, or `None` if there is no such element.
pub(super) fn xml_element(xml: &str, name: &str) -> Option<String> {
    let mut reader = quick_xml::Reader::from_str(xml);
    loop {
        match reader.read_event().ok()? {
            Event::Start(tag) if tag.local_name().as_ref() == name => {
                return Some(unescape(&reader.read_text(tag.name()).ok()?).ok()?.trim().to_owned());
            }
            Event::Eof => return None,
            _ => {}
        }
    }
}

/// Extracts the code and message from an OAuth (RFC 6749, 5.2), Google API or AWS error response, and redacts
/// `secrets`.
pub(super) fn error_message(body: &str, secrets: &[&str]) -> String {
    let value: Value = serde_json::from_str(body).unwrap_or_default();
    let extract = |paths: &[&str], name| {
        paths
            .iter()
            .find_map(|path| value.pointer(path)?.as_str())
            .map(str::to_owned)
            .or_else(|| xml_element(body, name))
    };
    let code = extract(&["/error", "/error/status", "/Code", "/code"], "Code");
    let message = extract(&["/error_description", "/error/message", "/Message", "/message"], "Message");
    let redacted = match (code, message) {
        (Some(code), Some(message)) => format!("{code}: {message}"),
        (code, message) => code.or(message).unwrap_or_else(|| body.to_owned()),
    };
    let forms =
        secrets.iter().flat_map(|secret| [(*secret).to_owned(), utf8_percent_encode(secret, RESERVED).to_string()]);
    let redacted =
        forms.filter(|secret| !secret.is_empty()).fold(redacted, |redacted, secret| redacted.replace(&secret, "***"));
    redacted
        .split_whitespace()
        .collect::<Vec<_>>()
        .join(" ")
        .chars()
        .filter(|c| !c.is_control())
        .take(ERROR_CHARS_MAX)
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rejection_is_reported_without_the_secrets_that_were_sent() {
        for (body, expected) in [
            (
                r#"{"error":"invalid_client","error_description":"AADSTS7:\r\nno a/b"}"#,
                "invalid_client: AADSTS7: no ***",
            ),
            (r#"{"error":{"code":403,"message":"no right","status":"DENIED"}}"#, "DENIED: no right"),
            ("<ErrorResponse><Error><Code>Denied</Code><Message>no a%2Fb</Message></Error>", "Denied: no ***"),
            ("<Error><Message>&lt;role&gt; has no a&#47;b</Message></Error>", "<role> has no ***"),
            ("no \u{1b}service account\n", "no service account"),
        ] {
            assert_eq!(error_message(body, &["a/b", ""]), expected);
        }
    }
}
