//! Endpoints for model limits, quotas, sessions, schedules, replicas, batches and response caches.

pub mod batches;
pub mod budget_requests;
pub mod caches;
pub mod pools;
pub mod quotas;
pub mod replicas;
pub mod schedules;
pub mod sessions;
