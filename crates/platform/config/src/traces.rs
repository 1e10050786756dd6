//! The `[traces]` section: the trace collector, and the data that traces include.

use super::{Secret, quote_toml_key};
use base::Problem;
use http::header::{AUTHORIZATION, HeaderMap, HeaderName, HeaderValue};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The headers that describe the export request itself, which only the gateway can set correctly.
const RESERVED_HEADERS: [&str; 6] =
    ["connection", "content-encoding", "content-length", "content-type", "host", "transfer-encoding"];

/// The `[traces]` section, which configures the export of request traces over OTLP.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Traces {
    /// The collector's OTLP/HTTP endpoint. An empty value disables the export.
    pub endpoint: Secret,
    /// The encoding of export requests.
    pub protocol: TraceProtocol,
    /// The optional `Authorization` header value for the collector.
    pub authorization: Secret,
    /// The percentage of requests to trace, among the requests that arrive without a trace context.
    pub sample_percent: u8,
    /// Whether traces include the content of requests and responses.
    pub content: bool,
    /// The form in which traces identify the user of a request.
    pub user: TraceUser,
    /// Additional headers for the collector, keyed by name.
    pub headers: BTreeMap<String, Secret>,
}

/// The encoding of exported traces. The names are the values of `OTEL_EXPORTER_OTLP_PROTOCOL`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum TraceProtocol {
    /// OTLP over HTTP, encoded as JSON.
    #[default]
    #[serde(rename = "http/json")]
    Json,
    /// OTLP over HTTP, encoded as binary Protobuf.
    #[serde(rename = "http/protobuf")]
    Protobuf,
}

/// The value of the `user.id` attribute in traces.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum TraceUser {
    /// The attribute is omitted.
    #[default]
    None,
    /// The user's ID in the gateway.
    Id,
    /// The user's name.
    Name,
}

impl Default for Traces {
    fn default() -> Self {
        Self {
            endpoint: Secret::default(),
            protocol: TraceProtocol::default(),
            authorization: Secret::default(),
            sample_percent: 100,
            content: false,
            user: TraceUser::default(),
            headers: BTreeMap::new(),
        }
    }
}

impl Traces {
    /// Reads the secrets of `authorization` and `headers`, and returns the headers for the collector.
    ///
    /// # Errors
    /// Returns a problem for each header that is invalid or whose secret cannot be read.
    pub fn export_headers(&self) -> Result<HeaderMap, Vec<Problem>> {
        let authorization = Some(&self.authorization).filter(|value| !value.is_empty());
        let authorization = authorization.map(|value| ("authorization".to_owned(), AUTHORIZATION.as_str(), value));
        let others =
            self.headers.iter().map(|(name, value)| (format!("headers.{}", quote_toml_key(name)), &name[..], value));
        let mut headers = HeaderMap::new();
        let mut problems = Vec::new();
        for (key, name, value) in authorization.into_iter().chain(others) {
            if let Err(message) = add_header(&mut headers, name, value) {
                problems.push(Problem::new(format!("traces.{key}"), message));
            }
        }
        if problems.is_empty() { Ok(headers) } else { Err(problems) }
    }

    pub(super) fn check(&self, found: &mut Vec<Problem>) {
        if self.sample_percent > 100 {
            found.push(Problem::new("traces.sample_percent", "must be at most 100"));
        }
        match self.endpoint.reveal() {
            Ok(url) if url.is_empty() || ["http://", "https://"].iter().any(|scheme| url.starts_with(scheme)) => {}
            Ok(_) => found.push(Problem::new("traces.endpoint", "must be empty or an http:// or https:// URL")),
            Err(error) => found.push(Problem::new("traces.endpoint", error.to_string())),
        }
        found.extend(self.export_headers().err().into_iter().flatten());
    }
}

fn add_header(headers: &mut HeaderMap, name: &str, secret: &Secret) -> Result<(), String> {
    let name = HeaderName::try_from(name).map_err(|_| "is not a valid header name")?;
    if RESERVED_HEADERS.contains(&name.as_str()) {
        return Err("is a header that the gateway sets itself; remove it".to_owned());
    }
    if headers.contains_key(&name) {
        return Err(format!("sets the {name} header a second time; remove one of the two settings"));
    }
    let value = HeaderValue::try_from(secret.reveal_direct()?);
    let mut value = value.map_err(|_| "must not contain line breaks or other control characters")?;
    value.set_sensitive(true);
    headers.insert(name, value);
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn traces(headers: &[(&str, &str)]) -> Traces {
        let headers = headers.iter().map(|&(name, value)| (name.to_owned(), Secret::new(value))).collect();
        Traces { authorization: Secret::new("Basic abc"), headers, ..Traces::default() }
    }

    #[test]
    fn headers_are_combined_with_the_authorization() {
        let headers = traces(&[("X-Project", "search")]).export_headers().unwrap();
        assert_eq!(headers.len(), 2);
        assert_eq!([&headers["authorization"], &headers["x-project"]], ["Basic abc", "search"]);
    }

    #[test]
    fn an_unusable_header_is_reported_without_its_value() {
        for (name, value, expected) in [
            ("x y", "hunter2", "is not a valid header name"),
            ("Content-Type", "hunter2", "is a header that the gateway sets itself"),
            ("Authorization", "hunter2", "sets the authorization header a second time"),
            ("x-key", "hunter2\nx", "must not contain line breaks"),
            ("x-key", "env:NO_SUCH_TRACE_KEY", "environment variable `NO_SUCH_TRACE_KEY` is not set"),
            ("x-key", "secret:key", "cannot refer to `[secrets]`"),
        ] {
            let mut found = Vec::new();
            traces(&[(name, value)]).check(&mut found);
            assert_eq!(found.len(), 1, "{name}");
            assert_eq!(found[0].key, format!("traces.headers.{}", quote_toml_key(name)));
            assert!(found[0].message.starts_with(expected) && !found[0].message.contains("hunter2"), "{found:?}");
        }
    }
}
