//! What a request would have used that was never served: as those of its kind did that were, the latest ones most.

use ledger::model::Spend;
use store::usage::decisions::{Called, Size};

/// What is left of the weight of all earlier calls with each new one.
const KEPT: f64 = 0.995;

/// How long a call is taken to last where none of its model was seen.
const BLIND_US: u64 = 1_000_000;

/// Weighted sums over served calls.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Usual {
    calls: f64,
    /// Prompt tokens, answer tokens and money: as they were asked for, and as they were charged.
    asked: [f64; 3],
    charged: [f64; 3],
    /// For a line from the length of an answer to its time.
    took: f64,
    output_squared: f64,
    output_by_took: f64,
}

impl Usual {
    pub(crate) fn note(&mut self, size: &Size, called: &Called) {
        let (output, took) = (called.charged.output_tokens as f64, called.took_us as f64);
        let prompt = called.charged.tokens.saturating_sub(called.charged.output_tokens) as f64;
        let charged = [prompt, output, called.charged.cost_nano_usd as f64];
        let add = |sum: &mut f64, more: f64| *sum = *sum * KEPT + more;
        self.asked.iter_mut().zip(asked(size)).for_each(|(sum, more)| add(sum, more));
        self.charged.iter_mut().zip(charged).for_each(|(sum, more)| add(sum, more));
        add(&mut self.calls, 1.0);
        add(&mut self.took, took);
        add(&mut self.output_squared, output * output);
        add(&mut self.output_by_took, output * took);
    }

    /// Whether it has seen so many calls that they say something.
    pub(crate) fn knows(&self, calls: f64) -> bool {
        self.calls >= calls
    }

    /// What a request would have been charged, and for how long it would have run. Without any call seen: all that it asked for.
    pub(crate) fn guess(&self, size: &Size) -> (Spend, u64) {
        let own = asked(size);
        let part = |at: usize| if self.asked[at] > 0.0 { own[at] * self.charged[at] / self.asked[at] } else { own[at] };
        let [prompt, output, cost] = [0, 1, 2].map(|at| part(at).round() as u64);
        let tokens = prompt.saturating_add(output);
        // Quotas count a prompt whole, of which rates may count less.
        let extra_tokens = size.prompt_tokens.saturating_sub(own[0] as u64);
        (Spend { tokens, output_tokens: output, extra_tokens, cost_nano_usd: cost }, self.took_us(output as f64))
    }

    fn took_us(&self, output: f64) -> u64 {
        if self.calls == 0.0 {
            return BLIND_US;
        }
        let (mean_output, mean_took) = (self.charged[1] / self.calls, self.took / self.calls);
        let spread = self.output_squared / self.calls - mean_output * mean_output;
        let together = self.output_by_took / self.calls - mean_output * mean_took;
        // No answer is quicker for being longer, and none takes less than no time.
        let each = if spread > 1.0 { (together / spread).clamp(0.0, mean_took / mean_output) } else { 0.0 };
        (mean_took + each * (output - mean_output)).round() as u64
    }
}

fn asked(size: &Size) -> [f64; 3] {
    let output = size.reserved.output_tokens;
    [size.reserved.tokens.saturating_sub(output), output, size.expected_nano_usd].map(|amount| amount as f64)
}

#[cfg(test)]
mod tests {
    use super::*;
    use store::usage::decisions::Amounts;

    fn amounts(prompt: u64, output_tokens: u64, cost_nano_usd: u64) -> Amounts {
        Amounts { tokens: prompt + output_tokens, output_tokens, extra_tokens: 0, cost_nano_usd }
    }

    fn size(prompt_tokens: u64, cap: u64) -> Size {
        Size { prompt_tokens, reserved: amounts(prompt_tokens, cap, 0), expected_nano_usd: cap, ..Size::default() }
    }

    #[test]
    fn an_answer_is_as_much_shorter_than_its_cap_as_others_were_and_takes_their_time_for_each_token() {
        let mut usual = Usual::default();
        assert_eq!(usual.guess(&size(10, 20)), (amounts(10, 20, 20).into(), BLIND_US));
        for cap in [100, 400, 1_000, 200] {
            let charged = amounts(110, cap / 2, cap / 4);
            usual.note(&size(100, cap), &Called { charged, took_us: 300_000 + cap * 5_000, ..Called::default() });
        }
        let (used, took_us) = usual.guess(&size(1_000, 2_000));
        assert_eq!(used, amounts(1_100, 1_000, 500).into());
        assert!(took_us.abs_diff(10_300_000) < 10, "{took_us}");
    }
}
