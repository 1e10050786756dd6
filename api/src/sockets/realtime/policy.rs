//! Applies policy to an open realtime session. Audio reaches the provider outside any request, so the session is
//! checked every second, and before a client event names another model.

use super::Conversation;
use crate::model_policy::{self, ModelNames};
use crate::request_rules;
use dialects::model_fields::is_model_key;
use engine::error::Error;
use engine::screening::RequestScreen;
use serde_json::Value;
use std::collections::BTreeSet;
use std::sync::Arc;
use store::identity::{Caller, RouteGroup};

/// Event fields whose contents are defined by the client. They are skipped when searching an event for model names,
/// because a `model` key inside them does not select a model.
const FREE_FORM_FIELDS: [&str; 4] = ["tools", "metadata", "tracing", "variables"];

/// The maximum number of distinct model names that one client event may contain.
const EVENT_MODELS_MAX: usize = 4;

impl Conversation {
    /// Checks that the caller may still use the realtime session's model, target and transcription model, as well as
    /// the models in `named`. Returns the current caller and the guardrail rules that apply to these models.
    pub(super) async fn current_policy(
        &mut self,
        named: &BTreeSet<&str>,
    ) -> Result<(Arc<Caller>, Option<RequestScreen>), Error> {
        if named.len() > EVENT_MODELS_MAX {
            let message = format!(
                "This event specifies {} different models, but the limit is {EVENT_MODELS_MAX}. Use fewer models.",
                named.len()
            );
            return Err(Error::invalid("model", message));
        }
        let caller = self.context.authenticate(RouteGroup::Audio).await?;
        let Self { context: asker, route: line, settings, .. } = &*self;
        let app = &asker.app;
        let requested = model_policy::check_realtime_route(app, &caller, line)?;
        let mut others = vec![ModelNames::new(line.requested_name.clone(), &requested)];
        if model_policy::depends_on_model(app, &caller) {
            for name in named.iter().copied().chain(settings.transcription_model()) {
                others.extend(model_policy::check_secondary_model(app, &caller, name)?);
            }
        }
        let model = ModelNames::new(line.model.clone(), &line.resolved);
        let screen = request_rules::rules_for_request(app, &caller, &model, &others)?;
        Ok((caller, screen))
    }

    /// Checks that the realtime session's caller is still authorized, and reloads the guardrail rules for its
    /// transcripts. After a temporary error, the session continues with the previous rules.
    ///
    /// # Errors
    /// Returns an error if the session must end.
    pub(super) async fn refresh_policy(&mut self) -> Result<(), Error> {
        match self.current_policy(&BTreeSet::new()).await {
            Ok((caller, screen)) => {
                self.transcripts.team = caller.team();
                self.transcripts.rules = screen.map(RequestScreen::check_live_audio).transpose()?.flatten();
            }
            Err(error) if error.retry_after().is_some() || error == Error::RulesUnavailable => {}
            Err(error) => return Err(error),
        }
        Ok(())
    }

    /// Checks that the caller may use the models that a client event specifies, such as a transcription model.
    ///
    /// # Errors
    /// Returns an error if the caller may not use one of the models, or if guardrails do not let audio reach it.
    pub(super) async fn check_named_models(&mut self, named: &BTreeSet<&str>) -> Result<(), Error> {
        if named.is_empty() {
            return Ok(());
        }
        let (_, screen) = self.current_policy(named).await?;
        screen.map(RequestScreen::check_live_audio).transpose().map(drop)
    }
}

/// Returns the model names that appear in a client's realtime event, such as a transcription model.
pub(super) fn named_models(event: &Value) -> BTreeSet<&str> {
    let mut named = BTreeSet::new();
    collect_models(event, &mut named);
    named
}

fn collect_models<'a>(value: &'a Value, named: &mut BTreeSet<&'a str>) {
    for (key, value) in value.as_object().into_iter().flatten() {
        match value.as_str() {
            Some(name) if is_model_key(key) => _ = named.insert(name),
            _ if FREE_FORM_FIELDS.contains(&key.as_str()) => {}
            _ => collect_models(value, named),
        }
    }
}
