//! Screens a request with the guardrail rules that apply to its caller and model.

use crate::model_policy::ModelNames;
use ::firewall::rules::{Mode, RuleSubject};
use bytes::Bytes;
use dialects::embed::{self, DecodedInput};
use dialects::endpoints;
use dialects::request_outline::RequestOutline;
use dialects::text_visitor::Unreadable;
use dialects::tokens::Tokenizer;
use dialects::{Route, Wire};
use engine::app::App;
use engine::error::Error;
use engine::request::context::RequestContext;
use engine::resources::blocking_work::scan_off_reactor;
use engine::screening::{self, ExternalFilters, RequestScreen, ResponseRules};
use std::sync::Arc;
use store::identity::Caller;

/// Returns the guardrail rules for a request from `caller` to `model`, or `None` if no rule is active. Rules that are
/// enabled for any model in `others`, such as a model used by a tool, also apply.
///
/// # Errors
/// Returns [`Error::RulesUnavailable`] while this node lacks the cluster's latest rules.
pub(crate) fn rules_for_request<'a>(
    app: &App,
    caller: &Caller,
    model: &ModelNames,
    others: impl IntoIterator<Item = &'a ModelNames>,
) -> Result<Option<RequestScreen>, Error> {
    let others: Vec<_> = others.into_iter().filter(|other| *other != model).map(ModelNames::as_strs).collect();
    app.firewall.rules_for(RuleSubject {
        key: caller.key_id(),
        team: caller.team(),
        ancestors: caller.ancestors(),
        model: model.as_strs(),
        other_models: &others,
    })
}

/// Runs the guardrail rules in `screen` on a request. Returns the outline and body to forward, which may be redacted,
/// and the rules to apply to the response.
///
/// The matches replace any earlier matches in `context.content.findings`, so that screening a request again does not count them
/// twice.
///
/// # Errors
/// Returns [`Error::Rule`] if a rule blocks the request, and [`Error::RulesUnavailable`] if an external guardrail does
/// not respond.
pub(crate) async fn screen_request(
    app: &App,
    route: &Route,
    (caller, tokenizer, screen): (&Arc<Caller>, Tokenizer, Option<RequestScreen>),
    outline: Arc<RequestOutline>,
    body: Bytes,
    context: &mut RequestContext,
) -> Result<(Arc<RequestOutline>, Bytes, Option<Arc<ResponseRules>>), Error> {
    let earlier = std::mem::take(&mut context.content.findings);
    let Some(screen) = screen else { return Ok((outline, body, None)) };
    // Token IDs are decoded to text for screening, and are forwarded unchanged if nothing matches.
    let numbers = match outline.wire == Wire::Embeddings && outline.kind.is_none() {
        true => scan_off_reactor(&body, move |body| embed::decode_token_ids(body, tokenizer)).await?,
        false => None,
    };
    let (readable, unreadable) = match numbers {
        Some(DecodedInput::Readable(text)) => (app.body_limits.memory.track_body(caller.key_id(), text.into())?, None),
        Some(DecodedInput::TooMany) => {
            let message = "The request has more than 1,000,000 token IDs, which is more than guardrails can scan. Split \
                it into smaller requests.";
            return Err(Error::invalid("input", message));
        }
        Some(DecodedInput::Unreadable) => (body.clone(), Some(Unreadable::Document)),
        None => (body.clone(), endpoints::unreadable_input(&outline, &body)),
    };
    let screen = screen.with_unreadable(unreadable);
    let services = app.firewall_services.clone();
    let request = context.arrival.id;
    let external = || ExternalFilters { services, caller: caller.clone(), request };
    let findings = &mut context.content.findings;
    let outcome = Box::pin(screening::screen(screen, outline.wire, &readable, external, findings)).await;
    app.activity.firewall_counts.record(&findings.without(&earlier));
    if let (Err(Error::Rule { .. }), Some((rule, ..))) =
        (&outcome, findings.iter().find(|(_, mode, _)| *mode == Mode::Enforce))
    {
        tracing::debug!(request_id = %request, rule = %rule, found = %findings, "a guardrail blocked a request");
        app.activity.firewall_counts.record_block(rule, caller.team());
    }
    let (changed, response_rules) = outcome?;
    let Some(changed) = changed else { return Ok((outline, body, response_rules)) };
    let body = app.body_limits.memory.track_body(caller.key_id(), changed.into())?;
    let route = route.clone();
    let outline = scan_off_reactor(&body, move |body| dialects::parse_outline(&route, body)).await??;
    Ok((Arc::new(outline), body, response_rules))
}
