//! The responses of the sample models, which have the speed of real models but need no provider.

use crate::company::{MODELS, cached_percent};
use crate::conversations::response_to;
use crate::random::Random;
use engine::upstream::{SimulatedRequest, Simulation};
use std::time::Duration;

/// The start of a prompt whose response is filler text up to the output limit.
pub(crate) const FILLER_PROMPT: &str = "Write sample text.";
/// Five tokens of text.
pub(crate) const FILLER: &str = "This is sample text. ";

/// Returns the response of a sample model, or `None` if the request is for another model.
pub fn simulate(request: &SimulatedRequest<'_>) -> Option<Simulation> {
    let SimulatedRequest { model: name, prompt, prompt_tokens, output_max } = *request;
    let model = MODELS.iter().find(|model| model.name == name)?;
    let text = match (response_to(prompt), output_max) {
        (Some(response), _) => response.to_owned(),
        (None, Some(tokens)) if prompt.starts_with(FILLER_PROMPT) => FILLER.repeat(tokens.min(4_000) as usize / 6 + 1),
        (None, _) => format!(
            "This is a sample response. In demo mode, {name} is simulated on your machine, so it cannot answer your \
             question.\n\nEverything else is real: the gateway checked your limits and guardrails, chose a target, \
             counted the tokens and recorded the cost. Open the request's log entry to see each step. To chat with a \
             real model, add one on the Models page."
        ),
    };
    let mut random = Random::new((prompt, prompt_tokens));
    Some(Simulation {
        text,
        first_token: Duration::from_millis(random.around(model.first_token_ms, 0.3)),
        token_interval: Duration::from_micros(random.around(1_000_000 / model.tokens_per_s, 0.15)),
        cached_percent: cached_percent(prompt_tokens),
    })
}
