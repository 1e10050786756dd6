//! The input and output types of admin handlers. A handler can be routed to an endpoint only if their types match.

use super::fields::{self, body_fields, query_fields};
use super::validation::{RequestType, parse};
use crate::error::{AdminError, json};
use admin_api::{JsonObject, NoBody, NoQuery};
use axum::body::Body;
use axum::extract::{FromRequest, Request};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use futures_util::future::BoxFuture;
use http::StatusCode;
use http::request::Parts;
use serde::Serialize;
use std::convert::Infallible;
use std::marker::PhantomData;
use std::sync::Arc;

/// The last argument of every admin handler, which gives access to the request's query `Q` and body `B`.
///
/// Neither part is parsed until the handler asks for it, so that the handler can check permissions first.
pub(crate) struct Input<Q = NoQuery, B = NoBody> {
    pub(crate) head: Parts,
    body: Body,
    types: PhantomData<fn() -> (Q, B)>,
}

/// A request that has a body and no query parameters.
pub(crate) type BodyInput<B> = Input<NoQuery, B>;

impl<S: Send + Sync, Q, B> FromRequest<S> for Input<Q, B> {
    type Rejection = Infallible;

    async fn from_request(request: Request, _: &S) -> Result<Self, Infallible> {
        let (head, body) = request.into_parts();
        Ok(Self { head, body, types: PhantomData })
    }
}

impl<Q: RequestType, B: RequestType> Input<Q, B> {
    /// Parses the query parameters.
    pub(crate) fn query(&self) -> Result<Q, AdminError> {
        parse(query_fields(&self.head.uri)?)
    }

    /// Reads and parses the body.
    pub(crate) async fn body(&mut self) -> Result<B, AdminError> {
        Ok(self.body_with_bytes().await?.0)
    }

    /// Reads and parses the body. Also returns the raw bytes, which are used to recognize a retry of an idempotent
    /// request.
    pub(crate) async fn body_with_bytes(&mut self) -> Result<(B, Bytes), AdminError> {
        let bytes = fields::read_body(std::mem::take(&mut self.body)).await?;
        Ok((parse(body_fields(&bytes)?)?, bytes))
    }

    /// Reads the body and checks only its size and JSON syntax. The handler can then check the caller's permissions
    /// before it validates the fields.
    pub(crate) async fn unvalidated_body(&mut self) -> Result<UnvalidatedBody<B>, AdminError> {
        let bytes = fields::read_body(std::mem::take(&mut self.body)).await?;
        Ok(UnvalidatedBody { fields: body_fields(&bytes)?, body_type: PhantomData })
    }
}

/// A JSON body whose fields have yet to be parsed as `B`.
pub(crate) struct UnvalidatedBody<B> {
    fields: JsonObject,
    body_type: PhantomData<fn() -> B>,
}

impl<B: RequestType> UnvalidatedBody<B> {
    /// Runs the rest of the handler, on the database connections for revocations if the body sets a suspension.
    pub(crate) fn handle<'a, F>(self, rest: impl FnOnce(Self) -> F) -> BoxFuture<'a, F::Output>
    where
        F: Future + Send + 'a,
    {
        let suspends = self.fields.get("suspended").is_some_and(|value| *value == true);
        if suspends { store::db::for_revocation(rest(self)) } else { Box::pin(rest(self)) }
    }

    pub(crate) fn validate(self) -> Result<B, AdminError> {
        parse(self.fields)
    }
}

/// A successful response whose JSON body has the type `R`.
pub(crate) struct Reply<R> {
    pub(crate) response: Response,
    body_type: PhantomData<fn() -> R>,
}

/// The return type of an admin API handler: a successful response with a body of type `R`, or an error.
pub(crate) type Outcome<R> = Result<Reply<R>, AdminError>;

impl<R: Serialize> Reply<R> {
    /// Creates a JSON response with status 200 and the given `body`.
    pub(crate) fn ok(body: &R) -> Self {
        Self::with_status(StatusCode::OK, body)
    }

    /// Creates a JSON response with the given status code.
    pub(crate) fn with_status(status: StatusCode, body: &R) -> Self {
        Self::raw(json(status, body))
    }

    /// Wraps an already built response, such as a file download or a stream. Its content type must be one that the
    /// endpoint declares.
    pub(crate) fn raw(response: Response) -> Self {
        Self { response, body_type: PhantomData }
    }
}

impl<R> IntoResponse for Reply<R> {
    fn into_response(self) -> Response {
        self.response
    }
}

/// A handler that matches its endpoint's query type `Q`, body type `B` and response type `R`: an async function that
/// takes a tuple of axum `Extractors` followed by an `Input<Q, B>`, and returns an `Outcome<R>`.
///
/// Unlike axum's `Handler`, this trait does not require the future to be `Send`. The compiler would repeat that proof,
/// which visits every nested future, each time it selects the implementation.
#[diagnostic::on_unimplemented(
    message = "the handler does not match the endpoint's types",
    note = "its last argument must be `Input<{Q}, {B}>`, and it must return `Outcome<{R}>`"
)]
pub(crate) trait Signature<Extractors, Q, B, R> {
    type Future: Future<Output = Outcome<R>>;

    fn call(&self, extractors: Extractors, input: Input<Q, B>) -> Self::Future;
}

macro_rules! impl_signature {
    ($($extractor:ident: $index:tt),*) => {
        impl<F, T, $($extractor,)* Q, B, R> Signature<($($extractor,)*), Q, B, R> for F
        where
            F: Fn($($extractor,)* Input<Q, B>) -> T,
            T: Future<Output = Outcome<R>>,
        {
            type Future = T;

            fn call(&self, extractors: ($($extractor,)*), input: Input<Q, B>) -> T {
                self($(extractors.$index,)* input)
            }
        }
    };
}

impl_signature!(E1: 0);
impl_signature!(E1: 0, E2: 1);
impl_signature!(E1: 0, E2: 1, E3: 2);
impl_signature!(E1: 0, E2: 1, E3: 2, E4: 3);

/// A handler without its types, so that axum's code is compiled once for each set of extractors instead of for each route.
pub(crate) type BoxedHandler<Extractors> =
    Arc<dyn Fn(Extractors, Request) -> BoxFuture<'static, Result<Response, AdminError>> + Send + Sync>;

/// Erases the types of `handler`.
pub(crate) fn boxed<H, Extractors, Q, B, R>(handler: H) -> BoxedHandler<Extractors>
where
    H: Signature<Extractors, Q, B, R, Future: Send + 'static> + Send + Sync + 'static,
{
    Arc::new(move |extractors, request: Request| {
        let (head, body) = request.into_parts();
        let outcome = handler.call(extractors, Input { head, body, types: PhantomData });
        Box::pin(async move { Ok(outcome.await?.response) })
    })
}
