//! Asks the services that give tokens, and repeats their refusals without what was sent to them.

use http::header::CONTENT_TYPE;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use reqwest::{Method, RequestBuilder};
use serde_json::Value;
use std::time::Duration;

/// How long a service may take.
const WITHIN: Duration = Duration::from_secs(10);

/// No answer with a token is longer.
const BYTES_MAX: usize = 256 << 10;

/// So many characters of a refusal are repeated.
const WORDS_MAX: usize = 400;

/// All but what RFC 3986 calls unreserved.
pub(super) const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'~');

pub(super) const FORM: &str = "application/x-www-form-urlencoded";

/// The client of token services. Neither of its two follows a redirect.
#[derive(Clone, Debug)]
pub(crate) struct TokenClient {
    /// Goes past every proxy: metadata services answer the machine itself alone.
    pub(crate) plain: reqwest::Client,
    /// Goes the way of providers.
    pub(crate) tls: reqwest::Client,
}

impl TokenClient {
    pub(super) fn request(&self, method: Method, url: &str) -> RequestBuilder {
        let client = if url.starts_with("https:") { &self.tls } else { &self.plain };
        client.request(method, url).timeout(WITHIN)
    }

    pub(super) fn get(&self, url: &str) -> RequestBuilder {
        self.request(Method::GET, url)
    }

    pub(super) fn form(&self, url: &str, fields: &[(&str, &str)]) -> RequestBuilder {
        self.request(Method::POST, url).header(CONTENT_TYPE, FORM).body(encoded(fields))
    }
}

/// Fields as a form and a query have them.
pub(super) fn encoded(fields: &[(&str, &str)]) -> String {
    let pairs = fields.iter().map(|(name, value)| format!("{name}={}", utf8_percent_encode(value, RESERVED)));
    pairs.collect::<Vec<_>>().join("&")
}

/// Sends a request that holds `secrets` to the service called `who`, and reads its answer.
pub(super) async fn text(who: &str, request: RequestBuilder, secrets: &[&str]) -> Result<String, String> {
    let unanswered = |cause: reqwest::Error| match cause.is_timeout() {
        true => format!("{who} does not answer in time"),
        false => format!("{who} cannot be asked: {}", net::root_cause(&cause)),
    };
    let (mut answer, mut body) = (request.send().await.map_err(unanswered)?, Vec::new());
    while let Some(piece) = answer.chunk().await.map_err(unanswered)? {
        body.extend_from_slice(&piece);
        if body.len() > BYTES_MAX {
            return Err(format!("the answer of {who} does not end"));
        }
    }
    let body = String::from_utf8_lossy(&body);
    match answer.status().is_success() {
        true => Ok(body.trim().to_owned()),
        false => Err(format!("{who} answers {}: {}", answer.status().as_u16(), words(&body, secrets))),
    }
}

/// The same of an answer in JSON. One that is none is not repeated: it may hold a token.
pub(super) async fn json(who: &str, request: RequestBuilder, secrets: &[&str]) -> Result<Value, String> {
    serde_json::from_str(&text(who, request, secrets).await?).map_err(|_| format!("the answer of {who} is no JSON"))
}

/// The text of the first element of a name, in the XML of AWS, which has no attributes on them.
pub(super) fn element<'a>(xml: &'a str, name: &str) -> Option<&'a str> {
    Some(xml.split_once(&format!("<{name}>"))?.1.split_once(&format!("</{name}>"))?.0.trim())
}

/// Code and sentence of a refusal: of OAuth (RFC 6749, 5.2), of Google's APIs, or of AWS.
pub(super) fn words(body: &str, secrets: &[&str]) -> String {
    let value: Value = serde_json::from_str(body).unwrap_or_default();
    let of = |paths: &[&str], name| {
        paths.iter().find_map(|path| value.pointer(path)?.as_str()).or_else(|| element(body, name))
    };
    let code = of(&["/error", "/error/status", "/Code", "/code"], "Code");
    let sentence = of(&["/error_description", "/error/message", "/Message", "/message"], "Message");
    let said = match (code, sentence) {
        (Some(code), Some(sentence)) => format!("{code}: {sentence}"),
        _ => code.or(sentence).unwrap_or(body).to_owned(),
    };
    let forms =
        secrets.iter().flat_map(|secret| [(*secret).to_owned(), utf8_percent_encode(secret, RESERVED).to_string()]);
    let said = forms.filter(|secret| !secret.is_empty()).fold(said, |said, secret| said.replace(&secret, "***"));
    said.split_whitespace().collect::<Vec<_>>().join(" ").chars().filter(|c| !c.is_control()).take(WORDS_MAX).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refusal_is_repeated_without_what_was_sent() {
        for (body, expected) in [
            (
                r#"{"error":"invalid_client","error_description":"AADSTS7:\r\nno a/b"}"#,
                "invalid_client: AADSTS7: no ***",
            ),
            (r#"{"error":{"code":403,"message":"no right","status":"DENIED"}}"#, "DENIED: no right"),
            ("<ErrorResponse><Error><Code>Denied</Code><Message>no a%2Fb</Message></Error>", "Denied: no ***"),
            ("no \u{1b}service account\n", "no service account"),
        ] {
            assert_eq!(words(body, &["a/b", ""]), expected);
        }
    }
}
