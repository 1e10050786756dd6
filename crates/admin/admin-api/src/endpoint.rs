//! The description of an endpoint, which links its method and path to its request and response types.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::marker::PhantomData;

/// The path prefix of all endpoints.
pub const API_PREFIX: &str = "/api/v1";

/// The path prefix of the admin endpoints.
pub const ADMIN_PREFIX: &str = "/api/v1/admin";

/// The query type of an endpoint that has no query parameters.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct NoQuery {}

/// The body type of a request or response that has no JSON fields.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct NoBody {}

/// A group of related endpoints in the OpenAPI document and the manual.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Tag {
    /// The group's title, e.g. `API keys`.
    pub name: &'static str,
    /// One or two sentences that describe the group.
    pub description: &'static str,
}

/// The callers that can use an endpoint. Auditors can also use every `GET` endpoint that admins can use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    /// Root admins.
    RootAdmin,
    /// Root admins and gateway admins.
    Admin,
    /// Admins and auditors, for an endpoint that changes nothing although its method is not `GET`.
    AdminOrAuditor,
    /// Admins, and team leads within their own team.
    AdminOrLead,
    /// Admins and the finance role.
    AdminOrFinance,
    /// Admins, the finance role, and team leads within their own team.
    AdminLeadOrFinance,
    /// Any valid API key or token. The handler must return only the data that the caller is allowed to see.
    AnyKey,
    /// An SSO session, or a user's API key with the `own` scope, which lets users manage their own keys.
    OwnScope,
    /// An interactive SSO session. API keys are not accepted.
    SignIn,
    /// Anyone, without a credential.
    Public,
}

/// The method, path and documentation of an [`Endpoint`], without its query, body and response types.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Operation {
    /// The HTTP method, in lowercase.
    pub method: &'static str,
    /// The path, with parameters in braces. A parameter that starts with `*` can contain slashes.
    pub path: &'static str,
    /// The callers that can use the endpoint.
    pub access: Access,
    /// The group that the endpoint belongs to.
    pub tag: Tag,
    /// The OpenAPI operation ID. Generated clients use it as a function name, so it must not change after a release.
    pub id: &'static str,
    /// A short imperative phrase that describes the endpoint.
    pub summary: &'static str,
    /// Additional documentation of the endpoint's behavior that follows `summary`, or an empty string if there is none.
    pub description: &'static str,
    /// The media types of a successful response.
    pub media_types: &'static [&'static str],
}

impl Operation {
    /// Returns whether the endpoint requires a role. The path of such an endpoint is relative to [`ADMIN_PREFIX`].
    pub fn is_admin(&self) -> bool {
        !matches!(self.access, Access::AnyKey | Access::OwnScope | Access::SignIn | Access::Public)
    }

    /// Returns the endpoint's absolute path, which includes `ADMIN_PREFIX` for an admin endpoint.
    pub fn full_path(&self) -> String {
        format!("{}{}", if self.is_admin() { ADMIN_PREFIX } else { "" }, self.path)
    }
}

/// An endpoint that accepts the query `Q` and the body `B`, and responds with `R`.
#[derive(Debug)]
pub struct Endpoint<Q, B, R> {
    /// The endpoint's method, path and documentation.
    pub operation: Operation,
    types: PhantomData<fn(Q, B) -> R>,
}

impl<Q, B, R> Endpoint<Q, B, R> {
    /// Defines an endpoint that responds with JSON and that only admins can use.
    pub const fn new(
        method: &'static str,
        path: &'static str,
        tag: Tag,
        id: &'static str,
        summary: &'static str,
    ) -> Self {
        let media_types = &["application/json"];
        let operation =
            Operation { method, path, access: Access::Admin, tag, id, summary, description: "", media_types };
        Self { operation, types: PhantomData }
    }

    /// Sets the callers that can use the endpoint.
    #[must_use]
    pub const fn access(mut self, access: Access) -> Self {
        self.operation.access = access;
        self
    }

    /// Sets the additional documentation of the endpoint's behavior, which follows its summary.
    #[must_use]
    pub const fn description(mut self, description: &'static str) -> Self {
        self.operation.description = description;
        self
    }

    /// Sets the media types of a successful response. The response type `R` describes only the `application/json` form.
    #[must_use]
    pub const fn media_types(mut self, media_types: &'static [&'static str]) -> Self {
        self.operation.media_types = media_types;
        self
    }
}
