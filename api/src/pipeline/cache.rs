//! Looks up the response cache during pipeline step 2, for keys and teams that have caching enabled.
//!
//! A cache hit continues through the pipeline with the cache as its target, so it is admitted, charged and recorded
//! like any other request.

mod key;

use super::ReadRequest;
use crate::relay::{CacheStep, CacheWriter};
use ::firewall::rules::RuleScope;
use bytes::Bytes;
use dialects::cacheability::uncacheable_reason;
use dialects::chat::Usage;
use engine::app::App;
use engine::off_reactor::off_reactor;
use engine::request_context::RequestContext;
use engine::response_store::CacheLookup;
use http::HeaderMap;
use http::header::CACHE_CONTROL;
use sha2::{Digest, Sha256};
use store::cache_settings::TenantCacheSettings;

/// Looks up the request in the cache and records the outcome for the response. `said` is the request before the
/// firewall changed it, because the response contains the original values.
pub(super) async fn lookup(
    app: &App,
    read: &mut ReadRequest,
    said: (&HeaderMap, &Bytes),
    context: &mut RequestContext,
) {
    let terms = app.caches.for_caller(&read.caller).await;
    let names = [&*read.fit.model, &read.fit.found.model, &read.fit.found.pool.label];
    let Some(terms) = terms.filter(|terms| names.iter().any(|name| terms.models.allows(name))) else { return };
    let outcome = match find(app, read, &terms, said, context).await {
        Some(CacheLookup::Hit(stored, usage, cache_write_percent)) => {
            let usage = Usage { repeated_at_percent: Some(terms.price_percent), ..*usage };
            read.fit.apply_cache_hit(&usage, cache_write_percent);
            read.cache = Some(Box::new(CacheStep::Hit { stored, usage: Box::new(usage), cache_write_percent }));
            "hit"
        }
        Some(CacheLookup::Miss(right)) => {
            read.cache = Some(Box::new(CacheStep::Miss(CacheWriter::new(right, read.fit.found.pool.clone()))));
            "miss"
        }
        None => "bypass",
    };
    app.caches.count(outcome);
    context.cache = Some(outcome);
}

async fn find(
    app: &App,
    read: &ReadRequest,
    terms: &TenantCacheSettings,
    (headers, body): (&HeaderMap, &Bytes),
    context: &RequestContext,
) -> Option<CacheLookup> {
    let wishes = |word: &str| {
        headers.get_all(CACHE_CONTROL).iter().any(|said| said.to_str().is_ok_and(|said| said.contains(word)))
    };
    let is_of_state = read
        .conversation
        .as_ref()
        .is_some_and(|conversation| conversation.should_store() || conversation.previous.is_some());
    // An external guardrail may judge the same response differently later.
    let is_judged = read.screening.as_ref().is_some_and(|rules| rules.outside.is_some());
    if wishes("no-store") || is_of_state || is_judged {
        return None;
    }
    let asked = read.asked.clone();
    let around = hash_context(app, read, terms, context.firewall_version)?;
    let name = move |body: &[u8]| {
        uncacheable_reason(&asked, body).is_none().then(|| around.chain_update(body).finalize().into())
    };
    let name = off_reactor(body, name).await.ok()??;
    app.answers.store()?.lookup_cache(terms, name, context.arrival.id, wishes("no-cache")).await
}

/// Hashes everything except the body that the response depends on. Returns `None` if the firewall rules changed while
/// the request was being screened.
fn hash_context(app: &App, read: &ReadRequest, terms: &TenantCacheSettings, screened_by: u64) -> Option<Sha256> {
    let in_force = app.firewall.active_rules();
    if in_force.document.as_ref().map_or(0, |document| document.number) != screened_by {
        return None;
    }
    let own = RuleScope::Key(read.caller.key_id);
    let mut rules = in_force.document.iter().flat_map(|document| document.rules.rules.values());
    let has_own_rules = rules.any(|rule| rule.modes.contains_key(&own) || rule.allow_for.contains_key(&own));
    Some(key::hasher(read, terms, screened_by, has_own_rules))
}
