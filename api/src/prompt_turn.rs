//! Describes a request as a turn of a conversation, for the analysis of prompt cache misses.

use bytes::Bytes;
use dialects::chat::{HostedCalls, Usage, UsageBasis};
use dialects::models::Profile;
use dialects::prompt_cache::{HashKey, PromptHashes, Route, Turn};
use dialects::{SegmentedBytes, Wire, cache_breakpoints};
use engine::app::App;
use gateway_config::prices::Price;
use std::sync::Arc;
use store::identity::Caller;
use store::usage::Intent;

/// The smallest request that is hashed. Providers cache prompts from about 1,000 tokens.
const BODY_BYTES_MIN: usize = 4 << 10;
const HOUR_S: u32 = 3_600;

/// A chat request as its client sent it, before guardrails and translation.
#[derive(Clone, Debug)]
pub(crate) struct ClientPrompt {
    key: HashKey,
    body: Bytes,
    requested_model: u64,
}

impl ClientPrompt {
    /// Returns `None` if the request is too small to be cached, or if the request log is off.
    pub(crate) fn new(app: &App, caller: &Caller, model: &str, body: &Bytes) -> Option<Box<Self>> {
        let key = app.prompt_key.get().filter(|_| body.len() >= BODY_BYTES_MIN)?;
        let key = key.for_caller([caller.team().map(|id| id.0), caller.user().map(|id| id.0), Some(caller.key_id().0)]);
        Some(Box::new(Self { key, body: body.clone(), requested_model: key.hash_name(model) }))
    }

    /// Hashes the prompt and the body that is `sent` upstream. `wires` are their API formats.
    pub(crate) fn hash(&self, sent: &SegmentedBytes, wires: [Wire; 2], profile: Profile) -> Option<Box<OpenTurn>> {
        let [client, sent] = PromptHashes::from_bodies(self.key, &self.body, &sent.to_bytes())?;
        let turn = Turn {
            client,
            sent,
            route: Route { requested_model: self.requested_model, ..Route::default() },
            marking: cache_breakpoints::marking(wires, profile),
            lifetime_s: if sent.lifetime_s > 0 { sent.lifetime_s } else { profile.cache_lifetime_s() },
            ..Turn::default()
        };
        Some(Box::new(OpenTurn { key: self.key, can_extend: profile.is_claude() && turn.lifetime_s < HOUR_S, turn }))
    }
}

/// A turn whose usage is not known yet.
#[derive(Clone, Debug)]
pub(crate) struct OpenTurn {
    key: HashKey,
    /// Whether the model setting `cache = "1h"` would lengthen the lifetime.
    can_extend: bool,
    turn: Turn,
}

impl OpenTurn {
    /// Sets the name of the target, or of its replica.
    pub(crate) fn with_target(mut self: Box<Self>, name: Option<&Arc<str>>) -> Box<Self> {
        self.turn.route.target = name.map_or(0, |name| self.key.hash_name(name));
        self
    }

    /// Returns the complete turn, or `None` if `usage` does not show how the provider treated this one prompt.
    pub(crate) fn close(self, intent: &Intent, usage: &Usage, price: &Price, write_percent: [u64; 2]) -> Option<Turn> {
        let Self { key, can_extend, mut turn } = self;
        // Provider-run tools make the model read the prompt several times, and the usage is the total.
        let is_one_pass = usage.hosted == HostedCalls::default() && usage.sub_calls.is_empty();
        if usage.basis != UsageBasis::Reported || usage.prompt == 0 || !is_one_pass || price.is_free() {
            return None;
        }
        let served = intent.served.as_ref()?;
        turn.started_us = intent.started_wall_us;
        turn.pool = intent.pool[..intent.pool.floor_char_boundary(store::usage::request_log::NAME_MAX)].to_owned();
        turn.route.upstream_model = key.hash_name(&served.upstream_model);
        turn.usage = price.turn_usage(usage, write_percent);
        turn.usage.long_write_nano_usd.take_if(|_| !can_extend);
        turn.usage.is_unpriced |= served.has_fallback_price;
        Some(turn)
    }
}
