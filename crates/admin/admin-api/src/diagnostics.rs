//! Endpoints that report active issues, explain requests and preview changes to limits.

pub mod activity;
pub mod advice;
pub mod alert_destinations;
pub mod alert_rules;
pub mod alerts;
pub mod cache_misses;
pub mod doctor;
pub mod explanations;
pub mod impact;
pub mod limit_description;
pub mod preview;
pub mod production;
pub mod rejections;
pub mod request_logs;
pub mod stats;

use crate::Tag;

const TROUBLESHOOTING_TAG: Tag = Tag {
    name: "Troubleshooting",
    description: "Find active issues, see which keys are busy, and learn why a request was delayed or rejected.",
};

const ANALYSIS_TAG: Tag = Tag {
    name: "Limit analysis",
    description: "Evaluate limits against recorded requests: preview a change, get recommendations, and refund usage.",
};
