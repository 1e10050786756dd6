//! Plain types that describe providers, models, endpoints and usage.
//!
//! The configuration and the stores need these types, but not the parsers in `dialects`, which change more often. The
//! crate never waits, opens a connection or, outside of tests, reads a file.

pub mod bedrock;
pub mod cloud;
pub mod endpoints;
mod failure;
mod fingerprint;
mod model_pattern;
pub mod models;
mod path_encoding;
pub mod profile_overrides;
mod route;
mod tokenizer;
pub mod usage;
pub mod vendor;
mod wire;

pub use failure::{FailureClass, FailureRule};
pub use fingerprint::Fingerprint;
pub use model_pattern::ModelPattern;
pub use models::rules;
use path_encoding::percent_encode;
pub use route::Route;
pub use tokenizer::Tokenizer;
pub use wire::{Family, Wire};
