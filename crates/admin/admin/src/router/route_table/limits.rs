//! The routes for model limits, quotas, sessions, schedules, replicas, batches and response caches.

use crate::router::route::{Route, serve, serve_change};
use crate::routes::limits::{
    batches, budget_requests, caches, pools, quota_increases, quotas, replicas, sessions, time_rules,
};
use admin_api::limits as api;

pub(super) fn routes() -> Vec<Route> {
    vec![
        serve(api::budget_requests::LIST, budget_requests::list),
        serve(api::budget_requests::APPROVE, budget_requests::approve).self_audited(),
        serve(api::budget_requests::DECLINE, budget_requests::decline).self_audited(),
        serve(api::pools::LIST, pools::list),
        serve(api::pools::GET, pools::show),
        serve(api::pools::UPDATE, pools::set).audit_as("pool.set"),
        serve(api::pools::DELETE, pools::remove).audit_as("pool.remove"),
        serve(api::quotas::LIST, quotas::list),
        serve(api::quotas::GET, quotas::show),
        serve(api::quotas::LIST_INCREASES, quota_increases::list),
        serve(api::quotas::INCREASE, quota_increases::grant).self_audited(),
        serve(api::quotas::SET, quotas::set).self_audited(),
        serve(api::quotas::ADJUST, quotas::adjust).self_audited(),
        serve(api::sessions::LIST, sessions::list),
        serve(api::sessions::GET, sessions::show),
        serve(api::sessions::EXTEND, sessions::extend).audit_as("session.extend"),
        serve(api::sessions::STOP, sessions::stop).audit_as("session.stop"),
        serve(api::replicas::LIST, replicas::list),
        serve(api::replicas::GET, replicas::show),
        serve_change!(api::replicas::RESERVE, replicas::reserve_capacity, body),
        serve(api::batches::LIST, batches::list),
        serve(api::batches::GET, batches::show),
        serve(api::batches::CANCEL, batches::cancel).audit_as("batch.cancel"),
        serve(api::caches::LIST, caches::list),
        serve_change!(api::caches::SET, caches::set, body),
        serve_change!(api::caches::DELETE, caches::remove),
        serve(api::caches::CLEAR, caches::clear).audit_as("cache.clear"),
        serve(api::schedules::LIST, time_rules::list),
        serve(api::schedules::GET, time_rules::show),
        serve_change!(api::schedules::SET, time_rules::set, body),
        serve_change!(api::schedules::DELETE, time_rules::remove),
    ]
}
