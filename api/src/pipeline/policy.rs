//! Applies guardrails and model restrictions to a request, for the model that will receive it. When a request moves to
//! a fallback or larger-context model, its body is derived again from the client's original. That model therefore
//! cannot receive text that its own rules block.

mod routing_rules;

use super::{ParsedRequest, attachments};
use crate::cost::estimate::{ChargedModel, CostEstimate, Payer, estimate_cost};
use crate::model_policy::{self, ModelNames};
use crate::origin::Origin;
use crate::request_encoding::PreparedRequest;
use crate::request_rules;
use bytes::Bytes;
use dialects::Route;
use dialects::endpoints::Attachments;
use dialects::files::InlinedFiles;
use dialects::model_fields::{strip_model_overrides, tool_models};
use dialects::request_outline::RequestOutline;
use dialects::tokens::Tokenizer;
use engine::app::App;
use engine::error::Error;
use engine::request::context::RequestContext;
use engine::resources::blocking_work::scan_off_reactor;
use engine::routing::{Pool, ResolvedModel};
use engine::screening::{RequestScreen, ResponseRules};
use std::collections::BTreeSet;
use std::sync::Arc;
use store::identity::Caller;

/// The maximum number of models that the tools of one request may specify. The number is limited because each name is
/// compared with every configured model.
const TOOL_MODELS_MAX: usize = 8;

/// A request before any policy has changed it.
pub(super) struct OriginalRequest {
    pub(super) route: Route,
    pub(super) outline: Arc<RequestOutline>,
    pub(super) body: Bytes,
    /// The uploaded files that were inlined into `body`.
    pub(super) files: Option<Box<InlinedFiles>>,
    /// The model name that the client requested, before aliases are resolved.
    pub(super) name: Arc<str>,
    /// The model that `name` resolves to.
    pub(super) requested: ResolvedModel,
    /// The other models whose rules apply: the transcription model of a realtime session, or the model from which a
    /// web search was redirected.
    pub(super) other_models: Vec<ModelNames>,
    /// The tools whose calls a Chat Completions client expects as plain text.
    pub(super) custom_tools: Vec<String>,
}

/// The parts of a request that its estimate depends on, and that are the same at every model.
#[derive(Clone, Copy)]
pub(super) struct RequestParts<'a> {
    pub(super) original: &'a OriginalRequest,
    pub(super) attached: Attachments,
    pub(super) origin: &'a Origin,
}

/// The guardrail rules and model restrictions that were applied to a request for one model. Applying an equal policy to
/// the same request gives the same result.
#[derive(Clone)]
pub(super) struct AppliedPolicy {
    /// The model that the request was prepared for.
    pub(super) model: ModelNames,
    screen: Option<RequestScreen>,
    /// Whether the gateway removes the request body fields that would let the upstream choose a different model.
    pub(super) omits_routing: bool,
}

/// A request after guardrails and model restrictions were applied for the model that will receive it.
pub(super) struct ScreenedRequest {
    pub(super) outline: Arc<RequestOutline>,
    pub(super) body: Bytes,
    pub(super) screening: Option<Arc<ResponseRules>>,
    pub(super) policy: AppliedPolicy,
}

impl AppliedPolicy {
    /// Determines the policy that currently applies when `model` receives the request.
    ///
    /// # Errors
    /// Returns [`Error::ModelNotAllowed`] if a tool specifies a model that the caller may not use, and
    /// [`Error::RulesUnavailable`] if the guardrail rules are unavailable.
    pub(super) async fn current(
        app: &App,
        caller: &Caller,
        original: &OriginalRequest,
        model: ModelNames,
    ) -> Result<Self, Error> {
        let OriginalRequest { outline, body, .. } = original;
        let has_tools = outline.tool_lists(body).next().is_some();
        let is_restricted =
            (has_tools || outline.has_extra_model_fields) && model_policy::depends_on_model(app, caller);
        let of_tools = match has_tools && is_restricted {
            true => Box::pin(check_tool_models(app, caller, original)).await?,
            false => Vec::new(),
        };
        let requested = ModelNames::new(original.name.clone(), &original.requested);
        let others = of_tools.iter().chain(&original.other_models).chain([&requested]);
        let screen = request_rules::rules_for_request(app, caller, &model, others)?;
        Ok(Self { model, screen, omits_routing: is_restricted && outline.has_extra_model_fields })
    }

    /// Returns whether both policies produce the same request.
    pub(super) fn has_same_effect(&self, other: &Self) -> bool {
        self.screen == other.screen && self.omits_routing == other.omits_routing
    }

    /// Applies the policy to the client's original request.
    ///
    /// # Errors
    /// Returns [`Error::Rule`] if a guardrail rule blocks the request.
    pub(super) async fn apply(
        self,
        app: &App,
        caller: &Arc<Caller>,
        tokenizer: Tokenizer,
        original: &OriginalRequest,
        context: &mut RequestContext,
    ) -> Result<ScreenedRequest, Error> {
        let (outline, body) = match original.outline.has_extra_model_fields {
            true => Box::pin(remove_model_overrides(app, caller, original, self.omits_routing, context)).await?,
            false => (original.outline.clone(), original.body.clone()),
        };
        let rules = (caller, tokenizer, self.screen.clone());
        let (outline, body, screening) =
            request_rules::screen_request(app, &original.route, rules, outline, body, context).await?;
        Ok(ScreenedRequest { outline, body, screening, policy: self })
    }
}

impl ScreenedRequest {
    /// Prepares the request for the model `found`, which was looked up by `name`. Guardrails run again on the original
    /// request only if that model's policy differs from the policy already applied.
    async fn switch_model(
        self,
        app: &App,
        caller: &Arc<Caller>,
        original: &OriginalRequest,
        name: Arc<str>,
        found: &ResolvedModel,
        context: &mut RequestContext,
    ) -> Result<Self, Error> {
        let policy = AppliedPolicy::current(app, caller, original, ModelNames::new(name, found)).await?;
        if policy.has_same_effect(&self.policy) {
            return Ok(Self { policy, ..self });
        }
        policy.apply(app, caller, found.pool.tokenizer, original, context).await
    }

    /// Estimates the request's cost at `model`, and returns the request together with the estimate. If the
    /// prompt needs a fallback model with a larger context, or a routing rule selects another model, the returned request
    /// has that model's guardrails and restrictions applied.
    pub(super) async fn estimate(
        mut self,
        app: &App,
        payer: Payer<'_>,
        parts: RequestParts<'_>,
        mut model: ChargedModel,
        context: &mut RequestContext,
    ) -> Result<(Self, CostEstimate), Error> {
        loop {
            if model.resolved.pool.routing.is_some() {
                return Box::pin(routing_rules::estimate(self, app, payer, parts, model, context)).await;
            }
            let Payer { caller, session } = payer;
            let pool = model.resolved.pool.clone();
            let body = (&self.body, parts.attached);
            let estimate =
                estimate_cost(app, (caller, session), &self.outline, body, model.resolved, model.name.clone()).await?;
            if Arc::ptr_eq(&estimate.resolved.pool, &pool) {
                return Ok((self, estimate));
            }
            let before = self.outline.clone();
            let larger = &estimate.resolved;
            self =
                Box::pin(self.switch_model(app, caller, parts.original, larger.model.clone(), larger, context)).await?;
            if Arc::ptr_eq(&before, &self.outline) && estimate.resolved.pool.routing.is_none() {
                return Ok((self, estimate));
            }
            // Redaction changed the number of tokens, or the larger model has routing rules.
            model.resolved = estimate.resolved;
        }
    }
}

impl ParsedRequest {
    /// Returns the model that serves the request unless it fails or is too small: the requested model, or the model
    /// that its routing rules selected.
    pub(super) fn first_choice(&self) -> &Arc<Pool> {
        let requested = &self.original.requested.pool;
        let rules = self.estimate.rules.as_ref().filter(|rules| Arc::ptr_eq(&rules.entry.resolved.pool, requested));
        rules.and_then(|rules| rules.destination.as_ref()).unwrap_or(requested)
    }

    /// Switches the request to `model`, applying that model's policy and estimating the cost again. `name` is the name
    /// that the model was looked up by. After an error, the request is unchanged.
    ///
    /// # Errors
    /// Returns an error if the model's policy or context length does not allow the request.
    pub(super) async fn switch_model(
        &mut self,
        app: &App,
        name: Arc<str>,
        model: ChargedModel,
        context: &mut RequestContext,
    ) -> Result<(), Error> {
        let current = ScreenedRequest {
            outline: self.outline.clone(),
            body: self.body.clone(),
            screening: self.screening.clone(),
            policy: self.policy.clone(),
        };
        let screened = current.switch_model(app, &self.caller, &self.original, name, &model.resolved, context).await?;
        let payer = Payer { caller: &self.caller, session: self.session.as_deref() };
        let attached = attachments(self.upload.as_deref(), &self.origin);
        let parts = RequestParts { original: &self.original, attached, origin: &self.origin };
        let (screened, estimate) = screened.estimate(app, payer, parts, model, context).await?;
        if !Arc::ptr_eq(&screened.outline, &self.outline) {
            self.prepared = PreparedRequest::default();
        }
        context.log.requested_pool.get_or_insert_with(|| self.original.requested.pool.label.clone());
        context.pool = Some(estimate.resolved.pool.label.clone());
        ScreenedRequest { outline: self.outline, body: self.body, screening: self.screening, policy: self.policy } =
            screened;
        self.estimate = estimate;
        Ok(())
    }
}

/// Checks that the caller may use each model that the request's tools specify, and returns those models.
async fn check_tool_models(app: &App, caller: &Caller, original: &OriginalRequest) -> Result<Vec<ModelNames>, Error> {
    let outline = original.outline.clone();
    let named = move |body: &[u8]| outline.tool_lists(body).flat_map(tool_models).collect::<BTreeSet<_>>();
    let names = scan_off_reactor(&original.body, named).await?;
    if names.len() > TOOL_MODELS_MAX {
        let message = format!(
            "The tools in this request use {} different models, but the limit is {TOOL_MODELS_MAX}. Use fewer models.",
            names.len()
        );
        return Err(Error::invalid("tools", message));
    }
    let mut models = Vec::new();
    for name in &names {
        models.extend(model_policy::check_secondary_model(app, caller, name)?);
    }
    Ok(models)
}

/// Removes the body fields that could make the upstream use a model other than the requested one. Returns the new
/// outline and body, and records the removed fields so that they are reported to the client.
async fn remove_model_overrides(
    app: &App,
    caller: &Caller,
    original: &OriginalRequest,
    omit_routing: bool,
    context: &mut RequestContext,
) -> Result<(Arc<RequestOutline>, Bytes), Error> {
    let stripped = scan_off_reactor(&original.body, move |body| strip_model_overrides(body, omit_routing)).await?;
    let Some((body, omitted)) = stripped else { return Ok((original.outline.clone(), original.body.clone())) };
    for name in omitted {
        if !context.content.unsupported_options.iter().any(|known| known == name) {
            context.content.unsupported_options.push(name.to_owned());
        }
    }
    let body = app.body_limits.memory.track_body(caller.key_id(), body.into())?;
    let route = original.route.clone();
    let outline = scan_off_reactor(&body, move |body| dialects::parse_outline(&route, body)).await??;
    Ok((Arc::new(outline), body))
}
