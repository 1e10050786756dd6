//! The state and services that a node's requests share: limits, targets, guardrails, stored responses, traces and
//! metrics.

#![expect(missing_docs, reason = "the crates above use much whose name says enough")]

pub mod active_findings;
pub mod admission;
pub mod app;
pub mod attempts;
pub mod batch_line;
pub mod blocking_work;
pub mod body;
pub mod cache_settings;
pub mod capture;
pub mod circuits;
mod claims;
pub mod cloud;
pub mod core_runtimes;
pub mod decisions;
pub mod duplicate_instances;
pub mod encrypted_conversations;
pub mod envelope;
pub mod error;
pub mod limit_status;
pub mod marketplace;
pub mod mcp_servers;
pub mod memory;
pub mod metrics;
pub mod overload;
pub mod payer_header;
pub mod price_lookup;
pub mod priority;
pub mod prompt_files;
pub mod rejected_clients;
pub mod rejected_requests;
pub mod rejection;
pub mod replica_watch;
pub mod replicas;
pub mod request_context;
pub mod request_end;
pub mod request_log;
pub mod response_store;
pub mod routing;
pub mod running_calls;
pub mod screening;
pub mod send_gate;
mod server_time;
pub mod session_names;
pub mod tool_calls;
pub mod tool_cancellations;
pub mod tool_uses;
pub mod traces;
pub mod unsent_requests;
pub mod upstream;
pub mod webhook;

pub use app::{App, Parts, StartError};
pub use circuits::Circuits;
pub use core_runtimes::{CoreThreads, Cores};
pub use error::Error;
pub use rejected_clients::RejectedClients;
pub use request_context::Arrival;
pub use response_store::ResponseStoreHandle;
pub use routing::BadPool;
