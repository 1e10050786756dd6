//! A request to an endpoint, independent of the client that sends it.

use crate::endpoint::{Endpoint, NoBody, NoQuery, Operation};
use crate::field::{JsonObject, to_object};
use serde::Serialize;
use serde_json::Value;
use std::marker::PhantomData;

/// A request to an admin API endpoint that a client can send. `R` is the type of the response.
#[derive(Debug)]
pub struct Request<R> {
    /// The endpoint to call.
    pub operation: Operation,
    /// The value of the endpoint's path parameter, such as a key's name, or `None` if it has not been set with `at`.
    parameter: Option<String>,
    /// The query parameters as `(name, value)` pairs, without percent-encoding.
    pub query: Vec<(String, String)>,
    /// The JSON body, or `None` for a `GET` or `DELETE` request.
    pub body: Option<JsonObject>,
    response: PhantomData<fn() -> R>,
}

/// Returns the parameters of `query` as `(name, value)` pairs, without percent-encoding.
pub fn query_pairs(query: &impl Serialize) -> Vec<(String, String)> {
    let pairs = to_object(query).into_iter().filter_map(|(name, value)| match value {
        Value::Null => None,
        Value::String(text) => Some((name, text)),
        other => Some((name, other.to_string())),
    });
    pairs.collect()
}

impl<Q: Serialize, B: Serialize, R> Endpoint<Q, B, R> {
    /// Builds a request with a query and a body.
    pub fn with_query_and_body(&self, query: &Q, body: &B) -> Request<R> {
        let has_body = !matches!(self.operation.method, "get" | "delete");
        Request {
            operation: self.operation,
            parameter: None,
            query: query_pairs(query),
            body: has_body.then(|| to_object(body)),
            response: PhantomData,
        }
    }
}

impl<Q: Serialize, R> Endpoint<Q, NoBody, R> {
    /// Builds a request with a query.
    pub fn with_query(&self, query: &Q) -> Request<R> {
        self.with_query_and_body(query, &NoBody {})
    }
}

impl<B: Serialize, R> Endpoint<NoQuery, B, R> {
    /// Builds a request with a body.
    pub fn with_body(&self, body: &B) -> Request<R> {
        self.with_query_and_body(&NoQuery {}, body)
    }
}

impl<Q: Serialize + Default, R> Endpoint<Q, NoBody, R> {
    /// Builds a request without query parameters or body fields.
    pub fn request(&self) -> Request<R> {
        self.with_query(&Q::default())
    }
}

impl<R> Request<R> {
    /// Sets the path parameter, which is the name or ID of the object that the request is about.
    #[must_use]
    pub fn at(self, parameter: impl ToString) -> Self {
        Self { parameter: Some(parameter.to_string()), ..self }
    }

    /// Returns the segments of the operation's path, with the path parameter filled in. The segments are not
    /// percent-encoded.
    ///
    /// # Panics
    /// Panics if the path has a parameter and [`Self::at`] was not called, or if it was called for a path without a
    /// parameter.
    pub fn segments(&self) -> Vec<&str> {
        let path = self.operation.path;
        assert_eq!(path.contains('{'), self.parameter.is_some(), "wrong number of parameters for {path}");
        let parameter = self.parameter.as_deref().unwrap_or_default();
        path.split('/').skip(1).map(|segment| if segment.starts_with('{') { parameter } else { segment }).collect()
    }
}
