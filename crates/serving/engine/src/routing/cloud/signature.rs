//! Authenticates a request with a bearer token or an AWS signature. Source: AWS IAM User Guide, "Create a signed AWS
//! API request".

use super::token::{AuthSecret, AwsKeys, now_s};
use super::token_client::RESERVED;
use http::header::AUTHORIZATION;
use http::{HeaderMap, HeaderValue};
use percent_encoding::utf8_percent_encode;
use reqwest::Url;
use ring::{digest, hmac};

/// The signed headers, in signing order. The list excludes headers that a proxy might change.
const SIGNED_HEADERS: [&str; 5] =
    ["content-type", "host", "x-amz-content-sha256", "x-amz-date", "x-amz-security-token"];

/// The parts of a request that a signature covers. The request must have no query string.
pub(crate) struct SignableRequest<'a> {
    pub(crate) url: &'a Url,
    pub(crate) region: &'a str,
    pub(crate) service: &'a str,
    /// The hex-encoded SHA-256 hash of the request body, as returned by [`body_hash`].
    pub(crate) body_hash: &'a str,
}

/// Returns the hex-encoded SHA-256 hash of `body`.
pub(crate) fn body_hash(body: &[u8]) -> String {
    hex::encode(digest::digest(&digest::SHA256, body))
}

impl AuthSecret {
    /// Adds the authentication headers for a POST request. Returns `None` if the credentials are not valid in a header.
    pub(crate) fn authorize_post(&self, request: &SignableRequest<'_>, headers: &mut HeaderMap) -> Option<()> {
        self.authorize("POST", request, headers)
    }

    /// Adds the authentication headers (a bearer token or an AWS signature) for a request with the given HTTP method.
    /// Returns `None` if the credentials are not valid in a header.
    pub(crate) fn authorize(&self, method: &str, request: &SignableRequest<'_>, headers: &mut HeaderMap) -> Option<()> {
        let authorization = match self {
            Self::Bearer(token) => format!("Bearer {token}"),
            Self::Keys(keys) => sign(keys, method, request, headers, now_s())?,
        };
        headers.insert(AUTHORIZATION, sensitive_header(&authorization)?);
        Some(())
    }
}

fn sensitive_header(text: &str) -> Option<HeaderValue> {
    let mut value = HeaderValue::from_str(text).ok()?;
    value.set_sensitive(true);
    Some(value)
}

fn sign(
    keys: &AwsKeys,
    method: &str,
    request: &SignableRequest<'_>,
    headers: &mut HeaderMap,
    now_s: u64,
) -> Option<String> {
    let SignableRequest { url, region, service, body_hash: payload } = request;
    let time = jiff::Timestamp::from_second(i64::try_from(now_s).ok()?).ok()?.strftime("%Y%m%dT%H%M%SZ").to_string();
    headers.insert("x-amz-date", HeaderValue::from_str(&time).ok()?);
    if let Some(session) = &keys.session {
        headers.insert("x-amz-security-token", sensitive_header(session)?);
    }
    let host = url.host_str()?;
    let host = url.port().map_or_else(|| host.to_owned(), |port| format!("{host}:{port}"));
    let value = |name| if name == "host" { Some(&*host) } else { headers.get(name)?.to_str().ok() };
    let present: Vec<_> = SIGNED_HEADERS.into_iter().filter_map(|name| Some((name, value(name)?))).collect();
    let lines: String = present.iter().map(|(name, value)| format!("{name}:{value}\n")).collect();
    let names = present.iter().map(|(name, _)| *name).collect::<Vec<_>>().join(";");
    // The canonical path is percent-encoded once more than the path that is sent.
    let path: Vec<_> = url.path().split('/').map(|part| utf8_percent_encode(part, RESERVED).to_string()).collect();
    let canonical = format!("{method}\n{}\n\n{lines}\n{names}\n{payload}", path.join("/"));

    let scope = [&time[..8], region, service, "aws4_request"];
    let mac = |key: Vec<u8>, text: &str| {
        hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &key), text.as_bytes()).as_ref().to_vec()
    };
    let key = scope.into_iter().fold(format!("AWS4{}", keys.secret).into_bytes(), mac);
    let scope = scope.join("/");
    let signature =
        hex::encode(mac(key, &format!("AWS4-HMAC-SHA256\n{time}\n{scope}\n{}", body_hash(canonical.as_bytes()))));
    Some(format!("AWS4-HMAC-SHA256 Credential={}/{scope}, SignedHeaders={names}, Signature={signature}", keys.id))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn signature(keys: &AwsKeys, [url, service, body]: [&str; 3], headers: &mut HeaderMap, time: &str) -> String {
        let url = Url::parse(url).unwrap();
        let now = time.parse::<jiff::Timestamp>().unwrap().as_second();
        let request =
            SignableRequest { url: &url, region: "us-east-1", service, body_hash: &body_hash(body.as_bytes()) };
        sign(keys, "POST", &request, headers, now.try_into().unwrap()).unwrap()
    }

    /// Checks the `post-vanilla` case of the AWS signing test suite (Apache-2.0), as included in the aws-sigv4 crate.
    #[test]
    fn the_signature_matches_the_official_test_suite() {
        let secret = "wJalrXUtnFEMI/K7MDENG+bPxRfiCYEXAMPLEKEY".to_owned();
        let keys = AwsKeys { id: "AKIDEXAMPLE".into(), secret, session: None };
        assert_eq!(
            signature(
                &keys,
                ["https://example.amazonaws.com/", "service", ""],
                &mut HeaderMap::new(),
                "2015-08-30T12:36:00Z"
            ),
            "AWS4-HMAC-SHA256 Credential=AKIDEXAMPLE/20150830/us-east-1/service/aws4_request, SignedHeaders=host;x-amz-date, \
             Signature=5da7c1a2acd57cee7505fc6676e4e544621c30862966e37dddb68e92efbe5d6b"
        );
    }

    /// The expected signatures were generated by botocore 1.45.6 with fake credentials.
    #[test]
    fn a_session_and_a_path_with_a_colon_are_signed_as_botocore_does() {
        let keys = AwsKeys {
            id: "AKIDEXAMPLE".into(),
            secret: "made-up-secret".into(),
            session: Some("made-up-session".into()),
        };
        let body = r#"{"messages":[{"role":"user","content":[{"text":"hello"}]}]}"#;
        for (colon, expected) in [
            ("%3A", "ebf221a3703867b0e9b0389917d5c15cdf4ae771d961a306181c903c8bb201b5"),
            (":", "a74d4c9a630501d28389e0392c0511b16f33fabb258c119fe460ec793694de24"),
        ] {
            let model = format!("us.anthropic.claude-sonnet-4-5-20250929-v1{colon}0");
            let url = format!("https://bedrock-runtime.us-east-1.amazonaws.com/model/{model}/converse");
            let mut headers = HeaderMap::new();
            headers.insert("content-type", HeaderValue::from_static("application/json"));
            assert!(
                signature(&keys, [&url, "bedrock", body], &mut headers, "2026-12-22T09:00:00Z").ends_with(expected)
            );
            assert!(!format!("{headers:?}").contains("made-up-session"));
        }
    }
}
