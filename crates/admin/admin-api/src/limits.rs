//! Endpoints for model limits, quotas, sessions, schedules, replicas, batches and response caches.

pub mod pools;
pub mod quotas;
