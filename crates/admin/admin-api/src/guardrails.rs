//! Endpoints for guardrails.
