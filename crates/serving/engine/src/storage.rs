//! The content that a node keeps after a request ends: responses, conversations, captured requests and files.

pub mod cache_settings;
pub mod capture;
pub mod encrypted_conversations;
pub mod prompt_files;
pub mod response_store;
