//! What the requests of a node share: limits, targets, filters, answers to resume, traces and figures.

#![expect(missing_docs, reason = "the crates above use much whose name says enough")]

pub mod admission;
pub mod answer_store;
pub mod app;
pub mod attempts;
pub mod batch_line;
pub mod board;
pub mod body;
pub mod caches;
pub mod circuits;
pub mod cloud;
pub mod cores;
pub mod decisions;
pub mod doubles;
pub mod download;
pub mod envelope;
pub mod error;
pub mod gate;
pub mod issuers;
pub mod known_findings;
pub mod marketplace;
pub mod metrics;
pub mod off_reactor;
pub mod overload;
pub mod price_lookup;
pub mod priority;
pub mod refusal;
pub mod refused_requests;
pub mod rejected_clients;
pub mod replica_watch;
pub mod replicas;
pub mod request_context;
pub mod routing;
pub mod running_calls;
pub mod screening;
pub mod sealed_conversations;
mod server_time;
pub mod session_names;
pub mod telemetry;
pub mod traces;
pub mod unsent;
pub mod upstream;
pub mod webhook;

pub use answer_store::Answers;
pub use app::{App, Parts, StartError};
pub use circuits::Circuits;
pub use cores::{CoreThreads, Cores};
pub use error::Error;
pub use rejected_clients::RejectedClients;
pub use request_context::Arrival;
pub use routing::BadPool;
