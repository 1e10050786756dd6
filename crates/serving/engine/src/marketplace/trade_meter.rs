//! Counts the tokens of a trade from the bytes that pass between the two gateways. The buyer signs only what it can
//! verify, and the supplier reports the same, because both apply this rule to the same bytes.

use bytes::Bytes;
use dialects::chat::{EventAction, ResponseSummary};
use dialects::openai::summary;
use dialects::sse::{EventInspector, Scanner};
use dialects::tokens::{Meter, Tokenizer};
use dialects::{Route, Wire};
use market_protocol::money::Tokens;

/// The tokenizer of both sides, whatever their models are configured with.
const TOKENIZER: Tokenizer = Tokenizer::O200kBase;
/// The factor by which a model's own tokenizer may exceed the count.
const TOLERANCE_FACTOR: u64 = 2;
/// The tokens that a model's chat template may add to the input and to the output.
const TEMPLATE_TOKENS: Tokens = Tokens { prompt: 256, completion: 64 };
/// The reasoning tokens that may stay unseen if the buyer asked for reasoning.
const HIDDEN_TOKENS_MAX: u64 = 32_768;
const EVENT_BYTES_MAX: usize = 1 << 20;

/// The token counts of one trade.
#[derive(Debug)]
pub struct TradeMeter {
    prompt: u64,
    output_limit: u64,
    hidden_allowance: u64,
    scanner: Scanner,
    response: Response,
}

#[derive(Debug)]
struct Response(ResponseSummary);

impl EventInspector for Response {
    fn inspect(&mut self, data: &[u8]) -> EventAction {
        summary::read_event(data, false, &mut self.0)
    }

    fn is_done(&self) -> bool {
        self.0.done
    }
}

impl TradeMeter {
    /// Counts the request `body` that the buyer signed, which can take long.
    pub fn new(wire: Wire, body: &[u8]) -> Result<Self, dialects::Error> {
        let outline = dialects::parse_outline(&Route::from_wire(wire), body)?;
        let effort = outline.member(body, "reasoning_effort");
        let asks_for_reasoning = effort.is_some_and(|raw| !["null", "\"none\""].contains(&raw));
        Ok(Self {
            prompt: outline.count_prompt(body, Meter::new(TOKENIZER)),
            output_limit: outline.params.output_max.map_or(u64::MAX, |cap| cap.saturating_mul(outline.params.choices)),
            hidden_allowance: if asks_for_reasoning { HIDDEN_TOKENS_MAX } else { 0 },
            scanner: Scanner::new(EVENT_BYTES_MAX),
            response: Response(ResponseSummary::new(Meter::new(TOKENIZER))),
        })
    }

    /// Counts the next chunk of a stream, or the whole body of another response.
    pub(super) fn observe(&mut self, bytes: &Bytes, is_stream: bool) {
        if is_stream {
            // The output of an oversized event is not counted, and therefore not paid.
            let _ = self.scanner.push(bytes.clone(), &mut self.response);
        } else {
            summary::read_and_count(bytes, &mut self.response.0);
        }
    }

    /// Returns whether the response's last byte has been observed.
    pub(super) fn is_done(&self) -> bool {
        self.response.0.done
    }

    /// Returns the tokens to pay for, and whether the response was interrupted.
    pub(super) fn result(&mut self) -> (Tokens, bool) {
        let seen = &mut self.response.0;
        let counted = seen.output_meter.tokens();
        let reported = seen.usage.as_ref().map_or([0; 2], |usage| [usage.prompt, usage.completion]);
        let verified = |reported: u64, counted: u64, allowance: u64| match reported {
            0 => counted,
            _ => reported.min(counted.saturating_mul(TOLERANCE_FACTOR).saturating_add(allowance)),
        };
        let completion = verified(reported[1], counted, TEMPLATE_TOKENS.completion + self.hidden_allowance);
        let prompt = verified(reported[0], self.prompt, TEMPLATE_TOKENS.prompt);
        (Tokens { prompt, completion: completion.min(self.output_limit) }, !seen.done && !seen.finished)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn paid(fields: &str, usage: &str) -> (u64, u64) {
        let request = format!(r#"{{"model":"m",{fields}"messages":[{{"role":"user","content":"hello"}}]}}"#);
        let stream = format!(
            "data: {{\"choices\":[{{\"delta\":{{\"content\":\"one two\"}},\"finish_reason\":\"stop\"}}]{usage}}}\n\ndata: [DONE]\n\n"
        );
        let results = [stream.len(), 1].map(|chunk_bytes| {
            let mut meter = TradeMeter::new(Wire::Chat, request.as_bytes()).unwrap();
            stream.as_bytes().chunks(chunk_bytes).for_each(|chunk| meter.observe(&Bytes::copy_from_slice(chunk), true));
            meter.result()
        });
        assert!(results[0] == results[1] && !results[0].1, "{results:?}");
        (results[0].0.prompt, results[0].0.completion)
    }

    #[test]
    fn reported_tokens_are_paid_up_to_the_limit_and_the_count_with_its_tolerance() {
        let (counted_prompt, counted_output) = paid("", "");
        assert_eq!(counted_output, 2);
        assert_eq!(paid("", r#","usage":{"prompt_tokens":30,"completion_tokens":5}"#), (30, 5));
        let inflated = r#","usage":{"prompt_tokens":900000,"completion_tokens":900000}"#;
        assert_eq!(paid("", inflated), (2 * counted_prompt + 256, 68));
        assert_eq!(paid(r#""max_tokens":20,"#, inflated).1, 20);
        assert_eq!(paid(r#""max_tokens":900,"reasoning_effort":"high","#, inflated).1, 900);
        assert_eq!(paid(r#""max_tokens":900,"reasoning_effort":"none","#, inflated).1, 68);
    }
}
