//! Encodes a request for its target.
//!
//! An admission permit expires quickly, so a large request is encoded before admission, once for each form that its
//! targets need. A small request is encoded after admission, so that only one form is in memory while it waits. If its
//! permit expires during encoding, the small request is then encoded before admission too.

use crate::cost::estimate::CostEstimate;
use crate::prompt_turn::{ClientPrompt, OpenTurn};
use crate::responses::StoredConversation;
use bytes::Bytes;
use dialects::chat::RequestChanges;
use dialects::cloud::{ClaudeHeaders, Cloud};
use dialects::conversation::HistoryRemoval;
use dialects::endpoints;
use dialects::files::InlinedFiles;
use dialects::models::Profile;
use dialects::provider_tools::ToolCap;
use dialects::request_outline::RequestOutline;
use dialects::{UpstreamBody, Wire, cache_breakpoints, embed, responses::reply};
use engine::error::Error;
use engine::request::body::ParsingCost;
use engine::resources::blocking_work::scan_off_reactor;
use engine::routing::Target;
use engine::upstream::attempts::Attempts;
use http::HeaderMap;
use std::sync::Arc;

/// A request encoded for an upstream.
#[derive(Clone, Debug)]
pub(crate) struct EncodedRequest {
    pub(crate) wire: Wire,
    pub(crate) path: String,
    pub(crate) body: UpstreamBody,
    /// The cost of writing a token to the provider's prompt cache, as a percentage of the input price: `[short-lived
    /// cache, cache of an hour or longer]`.
    pub(crate) cache_write_percent: [u64; 2],
    pub(crate) turn: Option<Box<OpenTurn>>,
}

/// The values from a request that the gateway needs when it builds a translated response: tool names, fields to echo
/// back, and the embedding encoding.
#[derive(Clone, Debug, Default)]
pub(crate) struct EchoedParts {
    /// The names of the request's tools that are not plain functions, as `(namespaces, custom tools)`. Custom tools
    /// take free text as input.
    pub(crate) tools: (Vec<String>, Vec<String>),
    pub(crate) echo: Vec<(&'static str, String)>,
    pub(crate) is_base64: bool,
}

/// The inputs for encoding a request for its targets.
#[derive(Clone, Copy)]
pub(crate) struct EncodingInput<'a> {
    pub(crate) outline: &'a Arc<RequestOutline>,
    pub(crate) body: &'a Bytes,
    pub(crate) conversation: Option<&'a Arc<StoredConversation>>,
    pub(crate) estimate: &'a CostEstimate,
    pub(crate) attempts: &'a Attempts,
    /// The client's headers that may be forwarded to a provider.
    pub(crate) headers: &'a HeaderMap,
    pub(crate) parsing: &'a ParsingCost,
    /// The uploaded files that were inlined into `body`.
    pub(crate) files: Option<&'a InlinedFiles>,
    pub(crate) prompt: Option<&'a ClientPrompt>,
}

/// The encoded forms of a large request, ready to be sent once it is admitted.
#[derive(Debug, Default)]
pub(crate) struct PreparedRequest {
    forms: Vec<(EncodingParams, EncodedRequest)>,
    echoed: Option<EchoedParts>,
}

/// The target-dependent parameters that determine how a request is encoded. Targets with equal parameters share one
/// encoded request.
#[derive(Clone, Debug, PartialEq)]
struct EncodingParams {
    wire: Wire,
    /// The upstream path for the request's endpoint type.
    endpoint_path: Option<String>,
    profile: Profile,
    model: Arc<str>,
    output_max: Option<u64>,
    tool_cap: Option<ToolCap>,
    output_field: &'static str,
    /// The field that this target has rejected, for which `profile` was changed.
    repaired_field: Option<&'static str>,
    history_removal: Option<HistoryRemoval>,
    has_long_cache: bool,
    cloud: Option<Box<(Cloud, ClaudeHeaders)>>,
}

impl EncodingParams {
    fn for_target(source: EncodingInput<'_>, target: &Target) -> Result<Self, Error> {
        let outline = source.outline;
        let model = target.upstream_model(&source.estimate.resolved.model);
        let lacks = |kind: &endpoints::EndpointKind| Error::UnsupportedEndpoint {
            model: outline.params.model.clone(),
            kind: kind.name,
        };
        let endpoint_path =
            outline.kind.map(|kind| target.endpoint_path(kind, &model).ok_or_else(|| lacks(kind))).transpose()?;
        let endpoint_wire = outline.kind.map(|kind| target.endpoint_wire(kind));
        let wire = endpoint_wire.or_else(|| target.upstream_wire(outline.wire)).ok_or_else(|| {
            Error::invalid(
                "model",
                format!(
                    "The provider of model \"{}\" does not support embeddings. Use an embedding model.",
                    outline.params.model
                ),
            )
        })?;
        target.capabilities.want_report(&model);
        let (wire, mut profile) = target.profile(outline.wire, wire, &model);
        let repair = source.attempts.field_repair(target).inspect(|repair| repair.overrides.apply(&mut profile));
        let compaction_path = source.conversation.map_or(Ok(None), |stored| stored.compaction_path(wire))?;
        // The provider's compaction endpoint has no output token limit.
        let output_max = source.estimate.cap.filter(|_| compaction_path.is_none());
        Ok(Self {
            wire,
            endpoint_path: endpoint_path.or(compaction_path),
            profile,
            model,
            output_max,
            // Provider-run tools are not translated to other APIs.
            tool_cap: source.estimate.tool_cap.filter(|_| wire == outline.wire),
            output_field: target.output_field,
            repaired_field: repair.map(|repair| repair.field),
            history_removal: source.attempts.history_removal(target),
            has_long_cache: source.estimate.resolved.pool.has_long_cache() && profile.is_claude(),
            cloud: target.cloud.as_ref().map(|cloud| Box::new((cloud.api, cloud.claude_headers(source.headers)))),
        })
    }

    /// Encodes the request. The client's bytes are reused if both sides use the same API format, and are translated
    /// otherwise.
    async fn encode(&self, source: EncodingInput<'_>) -> Result<EncodedRequest, Error> {
        let form = self.clone();
        let outline = source.outline.clone();
        let body = source.body.clone();
        let pool = source.estimate.resolved.pool.clone();
        let parsing = source.parsing.clone();
        let written = scan_off_reactor(source.body, move |_| {
            let EncodingParams { wire, profile, ref model, output_max, output_field, ref cloud, .. } = form;
            let changes = RequestChanges { model, output_max, output_field, profile, caching: pool.caching_policy() };
            if let Some(kind) = outline.kind {
                if wire != kind.wire {
                    return endpoints::translate_image_request(&body, changes);
                }
                return Ok(endpoints::build_upstream_body(kind, &outline, &body, changes));
            }
            let write = || dialects::build_upstream_body(&outline, &body, wire, changes);
            let mut written = if wire == outline.wire { write() } else { parsing.during_translation(&body, write) }?;
            if let Some((capped, field)) = form.tool_cap.and_then(|cap| cap.apply(wire, &written.body.to_bytes())) {
                written.body = dialects::share_long_strings(&body, capped.into());
                written.changed.push(field);
            }
            if let Some(without) = form.history_removal.and_then(|part| part.apply(wire, &written.body.to_bytes())) {
                written.omitted.push("earlier_reasoning".into());
                written.body = dialects::share_long_strings(&body, without.into());
            }
            if form.has_long_cache
                && let Some(extended) = cache_breakpoints::extend_to_one_hour(&written.body.to_bytes())
            {
                written.body = dialects::share_long_strings(&body, extended.into());
            }
            let is_reported =
                |field: &&str| written.changed.contains(field) || written.omitted.iter().any(|name| name == field);
            written.changed.extend(form.repaired_field.filter(|field| !is_reported(field)));
            if let Some((cloud, claude_headers)) = cloud.as_deref()
                && let Some(fitted) =
                    dialects::cloud::adapt_request(*cloud, wire, model, &written.body.to_bytes(), claude_headers)?
            {
                written.body = dialects::share_long_strings(&body, fitted.into());
            }
            Ok::<_, dialects::Error>(written)
        });
        let mut written = written.await??;
        if let Some(files) = source.files {
            files.check(self.wire, self.cloud.as_deref().map(|(cloud, _)| *cloud), written.body.len())?;
        }
        source.parsing.track_translated_body(source.body, &mut written.body);
        let Self { wire, ref model, profile, .. } = *self;
        let is_stream = source.outline.params.stream;
        Ok(EncodedRequest {
            turn: self.hash_prompt(source, &written).await?,
            wire,
            path: match (&self.endpoint_path, self.cloud.as_deref()) {
                (Some(path), _) => path.clone(),
                (None, Some((cloud, _))) => cloud.path(wire, model, is_stream),
                (None, None) => wire.path(model, is_stream),
            },
            body: written,
            cache_write_percent: profile.cache_write_percent(),
        })
    }

    async fn hash_prompt(
        &self,
        source: EncodingInput<'_>,
        sent: &UpstreamBody,
    ) -> Result<Option<Box<OpenTurn>>, Error> {
        let Some(prompt) = source.prompt.cloned() else { return Ok(None) };
        let sent = sent.body.clone();
        let wires = [source.outline.wire, self.wire];
        let profile = self.profile;
        scan_off_reactor(source.body, move |_| prompt.hash(&sent, wires, profile)).await
    }
}

impl PreparedRequest {
    /// Encodes a large request for a target, and for the other targets that it may switch to while it waits.
    pub(crate) async fn encode(&mut self, source: EncodingInput<'_>, target: &Target) -> Result<(), Error> {
        self.add_encoding(source, target).await?;
        if target.own_pool.is_some() {
            for other in &source.estimate.resolved.pool.targets {
                // An error for another target is reported if that target is chosen.
                let _ = self.add_encoding(source, other).await;
            }
        }
        let wire = source.outline.wire;
        let conversation = source.conversation.cloned();
        if self.echoed.is_none() && (conversation.is_some() || wire == Wire::Embeddings) {
            self.echoed = Some(
                scan_off_reactor(source.body, move |body| echoed_parts(wire, conversation.as_deref(), body)).await?,
            );
        }
        Ok(())
    }

    async fn add_encoding(&mut self, source: EncodingInput<'_>, target: &Target) -> Result<(), Error> {
        let form = EncodingParams::for_target(source, target)?;
        if !self.forms.iter().any(|(known, _)| *known == form) {
            // Forms with a different cap will never be sent.
            self.forms.retain(|(known, _)| known.output_max == form.output_max && known.tool_cap == form.tool_cap);
            let outgoing = form.encode(source).await?;
            self.forms.push((form, outgoing));
        }
        Ok(())
    }

    /// Returns the admitted request, encoded for its target.
    pub(crate) async fn encode_for(&self, source: EncodingInput<'_>, target: &Target) -> Result<EncodedRequest, Error> {
        let form = EncodingParams::for_target(source, target)?;
        match self.forms.iter().find(|(known, _)| *known == form) {
            Some((_, outgoing)) => Ok(outgoing.clone()),
            None => form.encode(source).await,
        }
    }

    pub(crate) fn echoed_parts(&self, source: EncodingInput<'_>) -> EchoedParts {
        let now =
            || echoed_parts(source.outline.wire, source.conversation.map(|conversation| &**conversation), source.body);
        self.echoed.clone().unwrap_or_else(now)
    }
}

fn echoed_parts(wire: Wire, conversation: Option<&StoredConversation>, body: &[u8]) -> EchoedParts {
    EchoedParts {
        tools: conversation.map_or_else(Default::default, |_| reply::tool_names(body)),
        echo: conversation.map_or_else(Vec::new, |conversation| conversation.echoed_fields(body)),
        is_base64: wire == Wire::Embeddings && embed::wants_base64(body),
    }
}
