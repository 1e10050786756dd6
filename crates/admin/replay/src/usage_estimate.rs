//! What a request would have used that was never served: as those of its kind did that were, the latest ones most. The length of its answer is
//! what is usual in its model for prompts of its size, times how its stream differs from others. So a stream that is refused for hours still
//! follows what the others show of those hours.

use ledger::model::Spend;
use store::usage::decisions::{Amounts, Called, Size};

/// What is left of the weight of all earlier calls with each new one: of a stream, of a class of prompts, and of a whole model.
const KEPT: f64 = 0.999;
const KEPT_OF_CLASS: f64 = 0.99;
const KEPT_LATELY: f64 = 0.995;

/// By how much guessed answers may be off, all in one direction. On the Azure trace of 2023 their sum is 2 % off as a rule.
const LEEWAY: f64 = 0.05;

/// Calls take as long again within one part in so many. Where permits run out, that moves the waits of a key that just gets its share by a fifth.
const TIME_PARTS: u64 = 200;

/// Prompts fall into so many classes by their size, four for each doubling; a class says little until it has so many calls.
const CLASSES: usize = 96;
const CLASS_CALLS: f64 = 2.0;

/// A stream is taken to be as all others unless it differs by more than chance does: by so many times the variance of its mean.
const CHANCE: f64 = 2.0;

/// How long a call is taken to last where none of its model was seen.
const BLIND_US: u64 = 1_000_000;

/// A request, as far as a guess goes by it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Asked {
    pub(crate) size: Size,
    /// A thousand tokens that are read, and that are written.
    pub(crate) price: Option<[u64; 2]>,
    /// How much of what is reserved answers to such prompts use; see [`ByPrompt`].
    pub(crate) share: f64,
}

/// How much of what they reserve the answers of a model use, by the size of their prompts: these tell one kind of work from another.
#[derive(Clone, Debug)]
pub(crate) struct ByPrompt {
    /// Calls, tokens of answers as reserved, and as used; the last are those of all classes.
    sums: Vec<[f64; 3]>,
    /// Tokens of the latest answers as they were expected, and as used.
    lately: [f64; 2],
}

/// Weighted sums over served calls.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Usual {
    calls: f64,
    /// Prompt tokens, answer tokens and money: as they would be without anything known of these calls, and as they were charged.
    expected: [f64; 3],
    charged: [f64; 3],
    /// Squares of how far the length of each answer was from that of the stream.
    scatter: f64,
    /// For a line from the length of an answer to its time.
    took: f64,
    output_squared: f64,
    output_by_took: f64,
}

/// By how much the use of a request that was never served may be off.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Leeway {
    /// Tokens of its answer.
    pub output_tokens: u64,
    /// What these cost.
    pub cost_nano_usd: u64,
    /// How long they take.
    pub took_us: u64,
}

/// What a run makes of all that it does not know exactly: answers that are guessed, and how long permits are taken.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Guesses {
    /// It takes them as they are.
    #[default]
    Likely,
    /// Each answer is shorter by its leeway, each call a little quicker, and the leader twice as quick.
    Shorter,
    /// Each is longer, and slower.
    Longer,
}

impl Guesses {
    /// What a request uses, and for how long it runs.
    pub(crate) fn of(self, used: Spend, took_us: u64, leeway: Leeway) -> (Spend, u64) {
        let moved = match self {
            Self::Likely => return (used, took_us),
            Self::Shorter => u64::saturating_sub,
            Self::Longer => u64::saturating_add,
        };
        let used = Spend {
            tokens: moved(used.tokens, leeway.output_tokens),
            output_tokens: moved(used.output_tokens, leeway.output_tokens),
            cost_nano_usd: moved(used.cost_nano_usd, leeway.cost_nano_usd),
            ..used
        };
        (used, moved(took_us, leeway.took_us + took_us / TIME_PARTS))
    }

    /// How long a round of the leader takes. Under other limits it has other work than when it was seen.
    pub(crate) fn round_us(self, seen_us: u64) -> u64 {
        match self {
            Self::Likely => seen_us,
            Self::Shorter => seen_us / 2,
            Self::Longer => seen_us * 2,
        }
    }
}

impl Default for ByPrompt {
    fn default() -> Self {
        Self { sums: vec![[0.0; 3]; CLASSES + 1], lately: [0.0; 2] }
    }
}

impl ByPrompt {
    fn class(size: &Size) -> usize {
        (((size.prompt_tokens.max(1) as f64).log2() * 4.0) as usize).min(CLASSES - 1)
    }

    /// Learns from a call of a stream whose answers are `own` times as long as those of others.
    pub(crate) fn note(&mut self, size: &Size, own: f64, called: &Called) {
        let (reserved, used) = (size.reserved.output_tokens as f64 * own, called.charged.output_tokens as f64);
        let expected = reserved * self.of_class(size);
        for place in [Self::class(size), CLASSES] {
            let sums = self.sums[place].iter_mut().zip([1.0, reserved, used]);
            sums.for_each(|(sum, more)| *sum = *sum * KEPT_OF_CLASS + more);
        }
        let lately = self.lately.iter_mut().zip([expected, used]);
        lately.for_each(|(sum, more)| *sum = *sum * KEPT_LATELY + more);
    }

    /// How much of what is reserved for them the answers to prompts of this size use.
    pub(crate) fn share(&self, size: &Size) -> f64 {
        self.of_class(size) * self.drift()
    }

    fn of_class(&self, size: &Size) -> f64 {
        let ([calls, reserved, used], [_, all_reserved, all_used]) = (self.sums[Self::class(size)], self.sums[CLASSES]);
        if all_reserved == 0.0 || all_used == 0.0 {
            return 1.0;
        }
        let of_all = all_used / all_reserved;
        if reserved == 0.0 { of_all } else { (calls * used / reserved + CLASS_CALLS * of_all) / (calls + CLASS_CALLS) }
    }

    /// Above 1 where the latest answers were longer than their classes and streams would have them: each of these learns seldom.
    fn drift(&self) -> f64 {
        let [expected, used] = self.lately;
        if expected > 0.0 { used / expected } else { 1.0 }
    }
}

impl Asked {
    fn tokens(&self) -> [f64; 2] {
        let [prompt, output] = halves(self.size.reserved);
        [prompt, output * self.share]
    }

    /// What so many tokens cost by its price; where that is not one of tokens, what was expected.
    fn cost(&self, [prompt, output]: [f64; 2]) -> f64 {
        let listed =
            self.price.map_or(0.0, |[read, written]| (prompt * read as f64 + output * written as f64) / 1_000.0);
        if listed > 0.0 { listed } else { self.size.expected_nano_usd as f64 }
    }
}

impl Usual {
    pub(crate) fn note(&mut self, asked: &Asked, called: &Called) {
        let ([prompt, output], took) = (halves(called.charged), called.took_us as f64);
        let [asked_prompt, asked_output] = asked.tokens();
        let expected = [asked_prompt, asked_output, asked.cost([prompt, output])];
        let charged = [prompt, output, called.charged.cost_nano_usd as f64];
        let add = |sum: &mut f64, more: f64| *sum = *sum * KEPT + more;
        self.expected.iter_mut().zip(expected).for_each(|(sum, more)| add(sum, more));
        self.charged.iter_mut().zip(charged).for_each(|(sum, more)| add(sum, more));
        self.scatter = self.scatter * KEPT * KEPT + (output - asked_output * self.length()).powi(2);
        add(&mut self.calls, 1.0);
        add(&mut self.took, took);
        add(&mut self.output_squared, output * output);
        add(&mut self.output_by_took, output * took);
    }

    /// How many times as long its answers are as those of others to such prompts.
    pub(crate) fn length(&self) -> f64 {
        if self.expected[1] > 0.0 { self.charged[1] / self.expected[1] } else { 1.0 }
    }

    /// What is to be made of its length, as a factor, for the part of its difference from `all` that is chance. Source: James and Stein,
    /// "Estimation with quadratic loss", 1961.
    pub(crate) fn without_chance(&self, all: &Self) -> f64 {
        let (own, difference) = (self.length(), self.length() - all.length());
        if own == 0.0 || difference == 0.0 || self.expected[1] == 0.0 {
            return 1.0;
        }
        let by_chance = (CHANCE * self.scatter / (self.expected[1] * difference).powi(2)).min(1.0);
        1.0 - by_chance * difference / own
    }

    /// Whether it has seen so many calls that they say something.
    pub(crate) fn knows(&self, calls: f64) -> bool {
        self.calls >= calls
    }

    /// What a request would have been charged, and for how long it would have run. Without any call seen: all that it asked for.
    pub(crate) fn guess(&self, asked: &Asked) -> (Spend, u64) {
        let like = |at: usize, own: f64| {
            if self.expected[at] > 0.0 { own * self.charged[at] / self.expected[at] } else { own }
        };
        let own = asked.tokens();
        let [prompt, output] = [0, 1].map(|at| like(at, own[at]).round());
        let used = Spend {
            tokens: (prompt + output) as u64,
            output_tokens: output as u64,
            // Quotas count a prompt whole, of which rates may count less.
            extra_tokens: asked.size.prompt_tokens.saturating_sub(own[0] as u64),
            cost_nano_usd: like(2, asked.cost([prompt, output])).round() as u64,
        };
        (used, self.took_us(output))
    }

    /// By how much that guess may be off.
    pub(crate) fn leeway(&self, asked: &Asked) -> Leeway {
        let [(likely, likely_us), (longer, longer_us)] =
            [1.0, 1.0 + LEEWAY].map(|times| self.guess(&Asked { share: asked.share * times, ..*asked }));
        Leeway {
            output_tokens: longer.output_tokens.saturating_sub(likely.output_tokens),
            cost_nano_usd: longer.cost_nano_usd.saturating_sub(likely.cost_nano_usd),
            took_us: longer_us.saturating_sub(likely_us),
        }
    }

    fn took_us(&self, output: f64) -> u64 {
        if self.calls == 0.0 {
            return BLIND_US;
        }
        let (mean_output, mean_took) = (self.charged[1] / self.calls, self.took / self.calls);
        let spread = self.output_squared / self.calls - mean_output * mean_output;
        let together = self.output_by_took / self.calls - mean_output * mean_took;
        // No answer is quicker for being longer, and none takes less than no time.
        let each = if spread > 1.0 { (together / spread).max(0.0).min(mean_took / mean_output) } else { 0.0 };
        (mean_took + each * (output - mean_output)).round() as u64
    }
}

/// Tokens of the prompt, and of the answer.
fn halves(amounts: Amounts) -> [f64; 2] {
    [amounts.tokens.saturating_sub(amounts.output_tokens), amounts.output_tokens].map(|tokens| tokens as f64)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn amounts(prompt: u64, output_tokens: u64, cost_nano_usd: u64) -> Amounts {
        Amounts { tokens: prompt + output_tokens, output_tokens, extra_tokens: 0, cost_nano_usd }
    }

    fn asked(prompt_tokens: u64, cap: u64) -> Asked {
        let size = Size { prompt_tokens, reserved: amounts(prompt_tokens, cap, 0), ..Size::default() };
        Asked { size, price: Some([2_000, 10_000]), share: 1.0 }
    }

    #[test]
    fn an_answer_is_as_much_shorter_than_its_cap_as_others_were_and_takes_their_time_for_each_token() {
        let mut usual = Usual::default();
        assert_eq!(usual.guess(&asked(10, 20)), (amounts(10, 20, 220).into(), BLIND_US));
        for cap in [100, 400, 1_000, 200] {
            // Half the price, as from a cache.
            let charged = amounts(110, cap / 2, 110 + 5 * cap / 2);
            usual.note(&asked(100, cap), &Called { charged, took_us: 300_000 + cap * 5_000, ..Called::default() });
        }
        let (used, took_us) = usual.guess(&asked(1_000, 2_000));
        assert_eq!(used, amounts(1_100, 1_000, 6_100).into());
        assert!(took_us.abs_diff(10_300_000) < 10, "{took_us}");
        let leeway = usual.leeway(&asked(1_000, 2_000));
        assert_eq!((leeway.output_tokens, leeway.cost_nano_usd, leeway.took_us.div_ceil(1_000)), (50, 250, 500));
        assert_eq!(Guesses::Shorter.of(used, took_us, leeway).0, amounts(1_100, 950, 5_850).into());
    }

    #[test]
    fn long_prompts_with_short_answers_are_told_from_short_ones_with_long_answers() {
        let mut by_prompt = ByPrompt::default();
        for (prompt, output) in [(100, 300), (4_000, 100)].repeat(1_000) {
            let called = Called { charged: amounts(prompt, output, 0), ..Called::default() };
            by_prompt.note(&asked(prompt, 1_000).size, 1.0, &called);
        }
        let lengths = [100, 4_000, 700].map(|prompt| (by_prompt.share(&asked(prompt, 1_000).size) * 100.0).round());
        assert_eq!(lengths, [30.0, 10.0, 20.0]);
    }
}
