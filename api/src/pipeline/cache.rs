//! Looks up the response cache during pipeline step 2, for keys and teams that have caching enabled.
//!
//! A cache hit continues through the pipeline with the cache as its target, so it is admitted, charged and recorded
//! like any other request.

mod key;

use super::ParsedRequest;
use crate::relay::{CacheStep, CacheWriter};
use ::firewall::rules::RuleScope;
use bytes::Bytes;
use dialects::cacheability::uncacheable_reason;
use dialects::chat::Usage;
use engine::app::App;
use engine::request::context::RequestContext;
use engine::resources::blocking_work::off_reactor;
use engine::storage::response_store::CacheLookup;
use http::HeaderMap;
use http::header::CACHE_CONTROL;
use sha2::{Digest, Sha256};
use store::cache_settings::TenantCacheSettings;

/// Looks up the request in the response cache, and records whether it was a hit, a miss or a bypass. The cache key uses
/// the `headers` and `body` from before guardrails changed them, because responses contain the original values.
pub(super) async fn lookup(
    app: &App,
    request: &mut ParsedRequest,
    headers: &HeaderMap,
    body: &Bytes,
    context: &mut RequestContext,
) {
    let terms = app.cache_settings.for_caller(&request.caller).await;
    let names = [&*request.estimate.model, &request.estimate.resolved.model, &request.estimate.resolved.pool.label];
    let Some(terms) = terms.filter(|terms| names.iter().any(|name| terms.models.allows(name))) else { return };
    let outcome = match find_cached_response(app, request, &terms, headers, body, context).await {
        Some(CacheLookup::Hit(stored, usage, cache_write_percent)) => {
            let usage = Usage { cache_hit_price_percent: Some(terms.price_percent), ..*usage };
            request.estimate.apply_cache_hit(&usage, cache_write_percent);
            request.cache = Some(Box::new(CacheStep::Hit { stored, usage: Box::new(usage), cache_write_percent }));
            "hit"
        }
        Some(CacheLookup::Miss(claim)) => {
            request.cache =
                Some(Box::new(CacheStep::Miss(CacheWriter::new(claim, request.estimate.resolved.pool.clone()))));
            "miss"
        }
        None => "bypass",
    };
    app.cache_settings.count(outcome);
    context.content.cache = Some(outcome);
}

async fn find_cached_response(
    app: &App,
    request: &ParsedRequest,
    terms: &TenantCacheSettings,
    headers: &HeaderMap,
    body: &Bytes,
    context: &RequestContext,
) -> Option<CacheLookup> {
    let has_directive = |word: &str| {
        let mut directives = base::header::elements(headers.get_all(CACHE_CONTROL), b',');
        directives.any(|directive| directive.to_ascii_lowercase().contains(word))
    };
    let is_stateful = request.conversation.as_ref().is_some_and(|conversation| conversation.is_stateful());
    // An external guardrail may judge the same response differently later.
    let has_external_guardrail = request.screening.as_ref().is_some_and(|rules| rules.external.is_some());
    if has_directive("no-store") || is_stateful || has_external_guardrail {
        return None;
    }
    let outline = request.outline.clone();
    let hasher = hash_context(app, request, terms, context.content.firewall_version)?;
    let name = move |body: &[u8]| {
        uncacheable_reason(&outline, body).is_none().then(|| hasher.chain_update(body).finalize().into())
    };
    let name = off_reactor(body, name).await.ok()??;
    app.response_store.store()?.lookup_cache(terms, name, context.arrival.id, has_directive("no-cache")).await
}

/// Returns a hasher for the response cache key that already contains everything except the request body. Returns `None`
/// if the guardrail rules have changed since version `screened_by` was applied to the request.
fn hash_context(app: &App, request: &ParsedRequest, terms: &TenantCacheSettings, screened_by: u64) -> Option<Sha256> {
    let active = app.firewall.active_rules();
    if active.document.as_ref().map_or(0, |document| document.number) != screened_by {
        return None;
    }
    let key_scope = RuleScope::Tenant(request.caller.key_id().scope());
    let mut rules = active.document.iter().flat_map(|document| document.rules.rules.values());
    let is_coding_agent = active.document.iter().any(|document| document.rules.coding_agents.contains(&key_scope));
    let has_own_rules = is_coding_agent
        || rules.any(|rule| rule.modes.contains_key(&key_scope) || rule.allow_for.contains_key(&key_scope));
    Some(key::hasher(request, terms, screened_by, has_own_rules))
}
