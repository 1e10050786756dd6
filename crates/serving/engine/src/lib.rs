//! The state and services that a node's requests share: limits, targets, guardrails, stored responses, traces and
//! metrics.

#![expect(missing_docs, reason = "the crates above use much whose name says enough")]

pub mod admission;
pub mod app;
pub mod error;
pub mod marketplace;
pub mod mcp;
pub mod observability;
pub mod request;
pub mod resources;
pub mod routing;
pub mod screening;
pub mod storage;
pub mod tool_calls;
pub mod upstream;

pub use crate::observability::rejected_clients::RejectedClients;
pub use crate::request::context::Arrival;
pub use crate::resources::core_runtimes::{CoreThreads, Cores};
pub use crate::routing::circuits::Circuits;
pub use crate::storage::response_store::ResponseStoreHandle;
pub use app::{App, Parts, StartError};
pub use error::Error;
pub use routing::BadPool;
