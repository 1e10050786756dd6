//! Detects sensitive content in text: personal data, secrets and an organization's custom terms.
//!
//! The crate performs no I/O. It takes text and returns matches. The gateway calls any external guardrail services and
//! decides what happens to a request.

pub mod builtin;
mod clean_cache;
pub mod concealer;
pub mod effective;
pub mod example;
pub mod json_filter;
mod pattern;
pub mod placeholder;
mod placeholder_variants;
mod request_numbers;
pub mod response_filter;
pub mod rules;
pub mod scan;
mod table_header;
pub mod text_stream;
mod unicode_variants;
mod url_tracker;
