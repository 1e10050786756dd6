//! The admin endpoint that a form submits to.
//!
//! A page builds a [`FormAction`] from an [`Endpoint`], and renders it as the form's `_call` field. When the form comes
//! back, [`FormCall`] matches that field against endpoints.

use crate::admin::{Admin, ConsoleError, parse, query_string, url_segment};
use crate::form::Fields;
use admin_api::access::me;
use admin_api::{ADMIN_PREFIX, API_PREFIX, Endpoint, JsonObject, Operation};
use axum::body::Body;
use http::Method;
use percent_encoding::percent_decode_str;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use std::fmt;

/// An endpoint with the path parameter and the query that a form sends.
#[derive(Clone, Debug)]
pub(crate) struct FormAction {
    pub(crate) operation: Operation,
    /// The percent-encoded path parameter. A `*` stands for the value of the form's `_of` field.
    parameter: String,
    /// The percent-encoded query, including its `?`.
    query: String,
}

impl FormAction {
    /// Returns the action for `endpoint`. If the path has a parameter, the form's `_of` field supplies it.
    pub(crate) fn new<Q, B, R>(endpoint: &Endpoint<Q, B, R>) -> Self {
        Self { operation: endpoint.operation, parameter: "*".to_owned(), query: String::new() }
    }

    /// Returns the action for the object `name`.
    pub(crate) fn at<Q, B, R>(endpoint: &Endpoint<Q, B, R>, name: &str) -> Self {
        Self { parameter: url_segment(name), ..Self::new(endpoint) }
    }

    /// Returns the action for the key, user or team of the type `kind` that the form's `_of` field names.
    pub(crate) fn for_kind<Q, B, R>(endpoint: &Endpoint<Q, B, R>, kind: &str) -> Self {
        Self { parameter: format!("{}:*", url_segment(kind)), ..Self::new(endpoint) }
    }

    /// Returns the action for the object `name`, with a query.
    pub(crate) fn with_query<Q: Serialize, B, R>(endpoint: &Endpoint<Q, B, R>, name: &str, query: &Q) -> Self {
        Self { query: query_string(&admin_api::query_pairs(query)), ..Self::at(endpoint, name) }
    }

    pub(crate) fn is_deletion(&self) -> bool {
        self.operation.method == "delete"
    }
}

impl fmt::Display for FormAction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ", self.operation.method)?;
        for segment in segments(&self.operation) {
            write!(f, "/{}", if segment.starts_with('{') { &self.parameter } else { segment })?;
        }
        f.write_str(&self.query)
    }
}

/// Returns the segments of an endpoint's path that follow the API's prefix.
fn segments(operation: &Operation) -> impl Iterator<Item = &'static str> {
    operation.path.strip_prefix(API_PREFIX).unwrap_or(operation.path).split('/').skip(1)
}

/// The request that a submitted form asks for.
#[derive(Debug)]
pub(crate) struct FormCall {
    /// The HTTP method, in lowercase.
    pub(crate) method: String,
    /// The percent-encoded path and query, without the API's prefix.
    pub(crate) path: String,
}

impl FormCall {
    pub(crate) fn from_fields(fields: &Fields) -> Self {
        let (method, path) = crate::form::value(fields, "_call").split_once(' ').unwrap_or_default();
        let path = path.replacen('*', &url_segment(crate::form::value(fields, "_of")), 1);
        Self { method: method.to_lowercase(), path }
    }

    /// Sends the request with the JSON `body`, and parses the response.
    pub(crate) async fn send<R: DeserializeOwned>(&self, admin: &Admin, body: &JsonObject) -> Result<R, ConsoleError> {
        let method: Method = self.method.to_uppercase().parse().unwrap_or_default();
        let body = if method == Method::DELETE { Body::empty() } else { Value::from(body.clone()).to_string().into() };
        parse(&admin.fetch_bytes(method, &self.uri(), body).await?)
    }

    /// Returns the absolute path and the query.
    fn uri(&self) -> String {
        let is_own = self.path.split('/').nth(1) == segments(&me::GET.operation).next();
        format!("{}{}", if is_own { API_PREFIX } else { ADMIN_PREFIX }, self.path)
    }

    /// Returns the decoded path parameter if this is a call to `endpoint`. It is empty if the path has no parameter.
    pub(crate) fn parameter<Q, B, R>(&self, endpoint: &Endpoint<Q, B, R>) -> Option<String> {
        self.match_operation(&endpoint.operation)
    }

    pub(crate) fn is<Q, B, R>(&self, endpoint: &Endpoint<Q, B, R>) -> bool {
        self.parameter(endpoint).is_some()
    }

    fn match_operation(&self, operation: &Operation) -> Option<String> {
        let mut rest = self.path.split('?').next().filter(|_| self.method == operation.method)?;
        let mut parameter = "";
        for template in segments(operation) {
            rest = rest.strip_prefix('/')?;
            let end = rest.find('/').filter(|_| !template.starts_with("{*")).unwrap_or(rest.len());
            let (segment, after) = rest.split_at(end);
            if template.starts_with('{') {
                parameter = segment;
            } else if segment != template {
                return None;
            }
            rest = after;
        }
        rest.is_empty().then(|| percent_decode_str(parameter).decode_utf8_lossy().into_owned())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use admin_api::access::keys;
    use admin_api::capture;
    use admin_api::limits::{pools, quotas};

    fn submit(action: &FormAction, of: &str) -> FormCall {
        FormCall::from_fields(&vec![("_call".to_owned(), action.to_string()), ("_of".to_owned(), of.to_owned())])
    }

    #[test]
    fn a_submitted_form_matches_only_its_own_endpoint() {
        let call = submit(&FormAction::at(&quotas::INCREASE, "team:a/b?*"), "ignored");
        assert_eq!(call.parameter(&quotas::INCREASE).as_deref(), Some("team:a/b?*"));
        assert!(!call.is(&quotas::SET) && !call.is(&quotas::ADJUST) && !call.is(&pools::UPDATE));

        let call = submit(&FormAction::for_kind(&capture::SET_POLICY, "key"), "R&D bot");
        assert_eq!(call.parameter(&capture::SET_POLICY).as_deref(), Some("key:R&D bot"));
        assert!(!call.is(&capture::DELETE_POLICY));
    }

    #[test]
    fn only_the_forms_for_a_users_own_account_leave_the_admin_prefix() {
        assert_eq!(submit(&FormAction::new(&me::CREATE_KEY), "").uri(), "/api/v1/me/keys");
        assert_eq!(submit(&FormAction::new(&keys::ROTATE), "me").uri(), "/api/v1/admin/keys/me/rotate");
    }
}
