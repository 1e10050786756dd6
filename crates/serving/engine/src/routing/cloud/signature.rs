//! Authenticates a request with a bearer token or an AWS signature.
//!
//! AWS rejects a request with a header that was added after signing. Code that builds a request therefore never signs
//! it, but passes a [`Signer`] to the function that sends it.

use super::token::{AuthSecret, AwsKeys, now_s};
use aws_credential_types::Credentials;
use aws_sigv4::http_request::{
    PayloadChecksumKind, PercentEncodingMode, SignableBody, SignableRequest, SigningSettings, UriPathNormalizationMode,
};
use aws_sigv4::sign::v4::SigningParams;
use http::header::AUTHORIZATION;
use http::{HeaderMap, HeaderValue, Method};
use reqwest::Url;
use ring::digest;
use std::time::{Duration, UNIX_EPOCH};

/// The headers that a proxy might change, in addition to those that the library leaves unsigned.
const UNSIGNED_HEADERS: [&str; 2] = ["accept-encoding", "traceparent"];

/// The credentials for one request, with the values that an AWS signature covers besides the request's head.
pub(crate) struct Signer<'a> {
    pub(crate) secret: &'a AuthSecret,
    pub(crate) region: &'a str,
    pub(crate) service: &'a str,
    /// The hex-encoded SHA-256 hash of the request body, as returned by [`body_hash`].
    pub(crate) body_hash: String,
}

/// The error for credentials that cannot be sent.
#[derive(Debug, thiserror::Error)]
#[error("the credentials contain characters that are not allowed in an HTTP header")]
pub(crate) struct InvalidCredentials;

/// Returns the hex-encoded SHA-256 hash of `body`.
pub(crate) fn body_hash(body: &[u8]) -> String {
    hex::encode(digest::digest(&digest::SHA256, body))
}

impl Signer<'_> {
    /// Adds the authentication headers. Only a function that sends the request calls this, as its last step.
    pub(crate) fn sign(&self, method: &Method, url: &Url, headers: &mut HeaderMap) -> Result<(), InvalidCredentials> {
        match self.secret {
            AuthSecret::Bearer(token) => {
                headers.insert(AUTHORIZATION, sensitive_header(&format!("Bearer {token}"))?);
                Ok(())
            }
            AuthSecret::Keys(keys) => self.sign_with_keys(keys, method, url, headers, now_s()),
        }
    }

    /// Calls [`Self::sign`] on a whole request.
    pub(crate) fn sign_request(&self, request: &mut reqwest::Request) -> Result<(), InvalidCredentials> {
        let mut headers = std::mem::take(request.headers_mut());
        self.sign(request.method(), request.url(), &mut headers)?;
        *request.headers_mut() = headers;
        Ok(())
    }

    fn sign_with_keys(
        &self,
        keys: &AwsKeys,
        method: &Method,
        url: &Url,
        headers: &mut HeaderMap,
        now_s: u64,
    ) -> Result<(), InvalidCredentials> {
        let identity = Credentials::new(&keys.id, &keys.secret, keys.session.clone(), None, "gateway").into();
        let params = SigningParams::builder()
            .identity(&identity)
            .region(self.region)
            .name(self.service)
            .time(UNIX_EPOCH + Duration::from_secs(now_s))
            .settings(self.settings())
            .build()
            .expect("every signing parameter is set");
        // The library would take a user name in the URL as part of the host.
        let query = url.query().map(|query| format!("?{query}")).unwrap_or_default();
        let uri = format!("{}{}{query}", url.origin().ascii_serialization(), url.path());
        let present = headers.iter().filter_map(|(name, value)| Some((name.as_str(), value.to_str().ok()?)));
        let signature =
            SignableRequest::new(method.as_str(), uri, present, SignableBody::Precomputed(self.body_hash.clone()))
                .and_then(|request| aws_sigv4::http_request::sign(request, &params.into()))
                .map_err(|_| InvalidCredentials)?;
        for header in signature.into_parts().0.into_parts().0 {
            headers.insert(header.name(), sensitive_header(header.value())?);
        }
        Ok(())
    }

    fn settings(&self) -> SigningSettings {
        let mut settings = SigningSettings::default();
        settings.excluded_headers.get_or_insert_default().extend(UNSIGNED_HEADERS.map(Into::into));
        // These are the settings of AWS's own S3 client.
        if self.service == "s3" {
            settings.payload_checksum_kind = PayloadChecksumKind::XAmzSha256;
            settings.percent_encoding_mode = PercentEncodingMode::Single;
            settings.uri_path_normalization_mode = UriPathNormalizationMode::Disabled;
        }
        settings
    }
}

fn sensitive_header(text: &str) -> Result<HeaderValue, InvalidCredentials> {
    let mut value = HeaderValue::from_str(text).map_err(|_| InvalidCredentials)?;
    value.set_sensitive(true);
    Ok(value)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn signature(keys: &AwsKeys, [url, service, body]: [&str; 3], headers: &mut HeaderMap, time: &str) -> String {
        let url = Url::parse(url).unwrap();
        let now = time.parse::<jiff::Timestamp>().unwrap().as_second();
        let secret = AuthSecret::Bearer(String::new());
        let signer = Signer { secret: &secret, region: "us-east-1", service, body_hash: body_hash(body.as_bytes()) };
        signer.sign_with_keys(keys, &Method::POST, &url, headers, now.try_into().unwrap()).unwrap();
        headers[AUTHORIZATION].to_str().unwrap().to_owned()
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
