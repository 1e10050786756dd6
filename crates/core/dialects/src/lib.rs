//! Parsing and translation of model API formats.
//!
//! Each format converts to and from the intermediate representation in `chat.rs`, and no format depends on another.
//! `reader.rs` and `writer.rs` select the code for a format. The crate never waits, opens a connection or, outside
//! of tests, reads a file.

mod adapt;
pub mod agent_forms;
pub mod anthropic;
mod billing_header;
mod block_sequencer;
pub mod cache_breakpoints;
pub mod cacheability;
pub mod chat;
pub mod cloud;
mod context_overflow;
pub mod conversation;
pub mod converse;
mod delta_template;
pub mod embed;
pub mod end_user;
pub mod endpoints;
pub mod error;
pub mod error_body;
mod error_field_names;
mod failure_rules;
mod failures;
mod field_fit;
pub mod field_rejection;
mod fields;
pub mod files;
#[cfg(any(test, fuzzing))]
pub mod fuzzing;
pub mod gemini;
mod hashed_chunks;
mod history_repair;
mod image_output;
mod image_type;
mod item_tools;
pub mod json;
mod json_edit;
pub mod json_limits;
mod json_writer;
pub mod litellm_fields;
pub mod model_fields;
pub mod openai;
pub mod otel_messages;
mod outgoing;
mod outline_parsing;
mod part_repair;
pub mod prefixes;
pub mod provider_tools;
mod reader;
mod reasoning_details;
mod reported_cost;
pub mod request_outline;
pub mod responses;
mod schema;
mod segmented_bytes;
mod signature_removal;
mod signatures;
mod splice;
pub mod sse;
mod stop_sequences;
mod surrogates;
#[cfg(test)]
mod tests;
pub mod text_visitor;
mod thinking_form;
pub mod tokens;
mod untranslatable;
mod upstream_body;
mod valid_name;
pub mod web_search;
mod writer;

pub use adapt::Rewrites;
pub use chat::ResponseMeta;
pub use context_overflow::ContextOverflow;
pub use error::Error;
use error::invalid_json_error;
pub use failure_rules::FailureRules;
pub use failures::{FailedResponse, detect_failed_response, parse_error};
pub use model_types::{FailureClass, FailureRule, Family, Route, Wire, models, profile_overrides, rules, vendor};
use outgoing::read_request;
pub use outgoing::{SMALL_BYTES_MAX, build_upstream_body, share_long_strings};
pub use outline_parsing::{parse_count_outline, parse_outline, token_count_body};
pub use prompt_cache;
pub use reader::Reader;
pub use segmented_bytes::SegmentedBytes;
pub use signature_removal::strip_signatures;
pub use upstream_body::UpstreamBody;
pub use writer::{Writer, write_response};
