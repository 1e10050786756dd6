//! Endpoints for guardrails.

pub mod changes;
pub mod dry_run;
pub mod rules;
pub mod stats;

use crate::Tag;

const TAG: Tag = Tag {
    name: "Guardrails",
    description: "Detect, redact or block sensitive data and prompt injection in requests and responses.",
};
