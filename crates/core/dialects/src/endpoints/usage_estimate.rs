//! Computes the worst-case and the final usage of requests to endpoints other than chat and embeddings.

use super::worst_case::{Attachments, RequestView, WorstCaseUsage, estimate};
use super::{EndpointKind, OutputKind, ReportedUsage, Unit};
use crate::chat::{ImageOptions, MediaTokens, Units, Usage, UsageBasis};
use crate::fields::Members;
use crate::tokens::Tokenizer;

/// The largest plausible quantity of any billing unit (images, characters, milliseconds and so on) in one request. For
/// audio, this is 277 hours.
const AMOUNT_MAX: u64 = 1_000_000_000;

/// The usage estimate for a request, computed before the request is sent upstream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UsageEstimate {
    /// The endpoint type.
    pub kind: &'static EndpointKind,
    /// The highest usage that the request can have. If the endpoint has an output token limit such as `max_tokens`,
    /// output tokens are not included, because that limit determines them.
    pub worst_case: Usage,
    known_amount: Option<u64>,
    text_tokens: u64,
}

impl UsageEstimate {
    /// Estimates the usage of a request to the endpoint `kind`. `body` must already have been validated by
    /// `parse_outline`.
    pub fn new(kind: &'static EndpointKind, body: &[u8], tokenizer: Tokenizer, attachments: Attachments) -> Self {
        let members = serde_json::from_slice(body).unwrap_or(Members(Vec::new()));
        let request = RequestView { kind, members, tokenizer, attachments };
        let WorstCaseUsage { amount, known_amount: sure, prompt, media_prompt, completion } = estimate(&request);
        let mut worst = Usage {
            prompt: prompt.saturating_add(media_prompt),
            completion,
            units: to_units(kind.unit, amount),
            image_options: if kind.unit == Unit::Image { request.image_options() } else { ImageOptions::default() },
            basis: UsageBasis::Counted,
            ..Usage::default()
        };
        *kind.media_tokens_mut(&mut worst) =
            MediaTokens::new(media_prompt, 0, if outputs_media(kind) { completion } else { 0 });
        Self { kind, worst_case: worst, known_amount: sure, text_tokens: prompt }
    }

    /// Raises the worst case to the output that a translated image request allows, which does not depend on the
    /// requested size and quality.
    pub fn allow_for_image_translation(&mut self) {
        let worst = &mut self.worst_case;
        worst.completion = worst.completion.max(super::image_generation::OUTPUT_TOKENS_MAX);
        worst.image.output = u32::try_from(worst.completion).unwrap_or(u32::MAX);
    }

    /// Returns the number of text input tokens in the request. Unlike the rest of the estimate, this number does not
    /// depend on the response.
    pub fn text_tokens(&self) -> u64 {
        self.text_tokens
    }

    /// Returns the usage to bill for the request, based on the usage that the provider `reported`.
    ///
    /// `by_tokens` and `by_unit` specify whether the price depends on tokens and on the endpoint's billing unit, such
    /// as images. If the price depends on a quantity that is neither reported nor known from the request, the
    /// worst-case value is used and the result is marked as an estimate.
    pub fn final_usage(&self, reported: &ReportedUsage, by_tokens: bool, by_unit: bool) -> Usage {
        if reported.amount.is_some_and(|amount| amount > AMOUNT_MAX) {
            return Usage { basis: UsageBasis::Implausible, ..self.worst_case.clone() };
        }
        let tokens = match reported.tokens.clone() {
            _ if self.kind.output == OutputKind::Lookup => Usage::default(),
            Some(mut reported) => {
                let completion = u32::try_from(reported.completion).unwrap_or(u32::MAX);
                let media = self.kind.media_tokens_mut(&mut reported);
                if outputs_media(self.kind) && media.output == 0 {
                    media.output = completion;
                }
                reported
            }
            None if by_tokens => self.worst_case.clone(),
            None => Usage { prompt: self.text_tokens(), ..Usage::default() },
        };
        let image_options = match self.kind.unit {
            Unit::Image => self.worst_case.image_options.with_reported(reported.image_options),
            _ => ImageOptions::default(),
        };
        let tokens =
            Usage { image_options, ..tokens.clamp_to_plausible(self.worst_case.prompt, self.worst_case.total()) };
        match reported.amount.or(self.known_amount) {
            Some(amount) => Usage { units: to_units(self.kind.unit, amount), ..tokens },
            None if by_unit || reported.tokens.is_none() => {
                Usage { units: self.worst_case.units, basis: UsageBasis::Counted, ..tokens }
            }
            None => tokens,
        }
    }
}

fn outputs_media(kind: &EndpointKind) -> bool {
    matches!(kind.output, OutputKind::Images | OutputKind::Audio)
}

fn to_units(unit: Unit, amount: u64) -> Units {
    let amount = u32::try_from(amount.min(AMOUNT_MAX)).unwrap_or(u32::MAX);
    let none = Units::default();
    match unit {
        Unit::Token => none,
        Unit::Image => Units { images: amount, ..none },
        Unit::Second => Units { milliseconds: amount, ..none },
        Unit::Character => Units { characters: amount, ..none },
        Unit::Page => Units { pages: amount, ..none },
        Unit::Request => Units { requests: amount, ..none },
    }
}
