//! Endpoints for model limits, quotas, sessions, schedules, replicas, batches and response caches.
