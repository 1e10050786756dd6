//! The endpoints of the admin API, with their request and response types. The server, the CLI and the console all use
//! these definitions, and the OpenAPI document is derived from them.
//!
//! Doc comments on these types and their fields become the descriptions in the OpenAPI document and the manual.
//!
//! - A **request** type omits unset fields when it is serialized, because a node of an earlier release rejects fields
//!   that it does not know. The server validates requests against the type's schema, so `#[schemars(range(..))]` is
//!   enforced.
//! - A **response** type has `#[serde(default)]` and ignores unknown fields, so that a client can read the responses of
//!   earlier and later releases during an upgrade.

pub mod access;
pub mod capture;
pub mod cluster;
pub mod diagnostics;
pub mod guardrails;
pub mod limits;
pub mod mcp;
pub mod models;
pub mod spend;

mod endpoint;
mod error;
mod field;
mod request;
mod response;
mod tenant_limits;
mod time_range;

pub use endpoint::{ADMIN_PREFIX, API_PREFIX, Access, Endpoint, NoBody, NoQuery, Operation, Tag};
pub use error::{ErrorDetail, ErrorResponse};
pub use field::{Dollars, JsonObject, Patch, Row, is_false};
pub use request::{Request, query_pairs};
pub use response::{Page, Response};
pub use tenant_limits::{Limits, LimitsUpdate};
pub use time_range::{Period, TimeRange};
