//! Builds the response cache key from everything, other than the request body, that a response depends on.
//!
//! The request types are destructured without `..`, so a new field does not compile until it is either hashed or
//! ignored here.

use crate::pipeline::ParsedRequest;
use dialects::Wire;
use dialects::chat::RequestParams;
use http::HeaderMap;
use ledger::model::{KeyId, TeamId};
use serde::Serialize;
use sha2::{Digest, Sha256};
use store::cache_settings::TenantCacheSettings;

/// Prefixes of headers that reach the provider but never change its response.
const IGNORED_HEADER_PREFIXES: [&str; 7] = [
    "traceparent",
    "tracestate",
    "user-agent",
    "content-type",
    "x-stainless-",
    "x-client-request-id",
    "x-goog-api-client",
];

/// The values that are hashed into the response cache key. They are serialized as JSON first, so that the boundaries
/// between values are unambiguous.
#[derive(Serialize)]
struct KeyFields<'a> {
    gateway_version: &'static str,
    cache_owner: [u8; 16],
    cache_cleared_at: u64,
    team: Option<TeamId>,
    /// The API key's ID, if guardrail rules exist for that specific key. Including it keeps the key from sharing cached
    /// responses with keys that have other rules.
    key_with_rules: Option<KeyId>,
    allowed_models: Vec<Vec<&'a str>>,
    scopes: Vec<&'static str>,
    regions: Option<&'a [String]>,
    firewall_version: u64,
    format: &'static str,
    endpoint: Option<&'static str>,
    is_stream: bool,
    is_array: bool,
    omits_routing_fields: bool,
    requested_model: &'a str,
    resolved_model: &'a str,
    model_settings: [u8; 32],
    headers: Vec<(&'a str, &'a [u8])>,
    files: Option<[u8; 32]>,
}

/// Returns a hasher that has been fed every part of the response cache key except the request body. The calling code
/// adds the body.
pub(super) fn hasher(
    request: &ParsedRequest,
    terms: &TenantCacheSettings,
    firewall_version: u64,
    has_key_rules: bool,
) -> Sha256 {
    let ParsedRequest {
        caller,
        headers,
        outline,
        is_array,
        estimate,
        upload,
        policy,
        // The body is hashed as the client sent it, before guardrails changed it.
        body: _,
        original: _,
        // Requests that read or write a stored conversation bypass the cache.
        conversation: _,
        // The guardrail version and `key_with_rules` identify these rules.
        screening: _,
        // These fields decide when and where the request runs, and who pays for it.
        credentials: _,
        session: _,
        priority: _,
        max_wait: _,
        wait_until: _,
        attempts: _,
        prepared: _,
        prompt: _,
        parsing: _,
        renewal: _,
        checkout: _,
        origin: _,
        cache: _,
        created_state: _,
    } = request;
    // Gemini has the model and the stream flag in the path. The other fields always come from the body.
    let RequestParams { model, stream, wants_usage: _, output_max: _, choices: _, thinking_tokens: _, service_tier: _ } =
        &outline.params;
    let TenantCacheSettings { scope, reset_at, ttl_s: _, price_percent: _, models: _ } = terms;
    let fields = KeyFields {
        gateway_version: env!("CARGO_PKG_VERSION"),
        cache_owner: scope.id,
        cache_cleared_at: *reset_at,
        team: caller.team(),
        key_with_rules: has_key_rules.then_some(caller.key_id()),
        allowed_models: caller.model_lists().map(|list| list.iter().collect()).collect(),
        scopes: caller.scopes.names().collect(),
        regions: caller.regions().map(|regions| &regions[..]),
        firewall_version,
        format: format_name(outline.wire),
        endpoint: outline.kind.map(|kind| kind.name),
        is_stream: *stream,
        is_array: *is_array,
        omits_routing_fields: policy.omits_routing,
        requested_model: model,
        resolved_model: &estimate.resolved.model,
        model_settings: estimate.resolved.pool.fingerprint,
        headers: effective_headers(headers),
        files: upload.as_ref().map(|upload| upload.digest),
    };
    Sha256::new().chain_update(serde_json::to_vec(&fields).expect("strings, numbers and lists always serialize"))
}

/// Returns the headers that can change a response, sorted by name. Values of one header keep their order.
fn effective_headers(headers: &HeaderMap) -> Vec<(&str, &[u8])> {
    let mut effective: Vec<_> = headers.iter().map(|(name, value)| (name.as_str(), value.as_bytes())).collect();
    effective.retain(|(name, _)| !IGNORED_HEADER_PREFIXES.iter().any(|prefix| name.starts_with(prefix)));
    effective.sort_by_key(|(name, _)| *name);
    effective
}

fn format_name(wire: Wire) -> &'static str {
    match wire {
        Wire::Chat => "chat",
        Wire::Responses => "responses",
        Wire::Anthropic => "anthropic",
        Wire::Gemini => "gemini",
        Wire::Embeddings => "embeddings",
        Wire::GeminiEmbed => "gemini_embed",
        Wire::GeminiEmbedBatch => "gemini_embed_batch",
        Wire::Converse => "converse",
        Wire::BedrockEmbed => "bedrock_embed",
    }
}
