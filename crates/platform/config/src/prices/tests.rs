//! Tests billing against costs computed by hand from the providers' published prices.

use super::*;
use ledger::model::Spend;
use model_types::usage::{BillingTier, HostedCalls};
use model_types::usage::{MediaTokens, ToolKind, Usage};

/// One USD per million tokens, in nano-USD per thousand tokens.
const USD: u64 = 1_000_000;
const VENDORS: [u64; 2] = [125, 200];

/// Creates a rate from prices in thousandths of a USD per million tokens: input, output, cache read, short cache write
/// and one-hour cache write.
fn rate(class: ServiceClass, above_tokens: u64, mills: [u64; 5]) -> Rate {
    Rate::new(class, above_tokens, mills.map(|mills| mills * USD / 1_000))
}

fn price(mills: [u64; 5], rates: &[Rate]) -> Price {
    Price::new(mills.map(|mills| mills * USD / 1_000), rates.into())
}

/// Returns the price of Claude Haiku 5.5, from <https://platform.claude.com/docs/en/models/haiku-5-5/overview>.
///
/// Batches cost half, tokens in US-only requests cost 1.1 times as much, and 1,000 searches cost $10. See
/// <https://platform.claude.com/docs/en/about-claude/pricing>.
fn haiku() -> Price {
    let price = price(
        [100, 500, 10, 125, 200],
        &[
            rate(ServiceClass::Standard, 100_000, [500, 2_500, 50, 625, 1_000]),
            Rate { cache_write_nano_usd_per_1k: 62_500, ..rate(ServiceClass::Batch, 0, [50, 250, 5, 0, 100]) },
            Rate {
                cache_write_nano_usd_per_1k: 312_500,
                ..rate(ServiceClass::Batch, 100_000, [250, 1_250, 25, 0, 500])
            },
        ],
    );
    Price { region_percent: Some(110), web_search_nano_usd: Some(10_000_000), ..price }
}

/// Returns the price of GPT-6 Astra, from <https://developers.openai.com/api/docs/pricing>.
fn astra() -> Price {
    let price = price(
        [10_000, 50_000, 1_000, 12_500, 25_000],
        &[
            rate(ServiceClass::Standard, 272_000, [20_000, 75_000, 2_000, 25_000, 50_000]),
            rate(ServiceClass::Priority, 0, [20_000, 100_000, 2_000, 25_000, 50_000]),
            rate(ServiceClass::Priority, 272_000, [40_000, 150_000, 4_000, 50_000, 100_000]),
            rate(ServiceClass::Flex, 0, [5_000, 25_000, 500, 6_250, 12_500]),
        ],
    );
    Price { region_percent: Some(110), ..price }
}

impl Price {
    fn unknown_part(&self, usage: &Usage) -> bool {
        self.bill(usage, BillingTerms::default()).is_unpriced
    }

    fn worst_of(&self, prompt: u64, completion: u64, percent: u64, is_ultrafast: bool) -> u64 {
        let billed_as = if is_ultrafast && self.rate(ServiceClass::Ultrafast, 0).1 {
            BillingTier::Ultrafast
        } else {
            BillingTier::Standard
        };
        let usage = Usage { prompt, completion, billed_as, ..Usage::default() };
        self.max_cost(&usage, BillingTerms { cache_write_percent: [percent; 2], ..BillingTerms::default() })
    }
}

#[expect(clippy::needless_pass_by_value, reason = "the tests build each usage in place")]
fn cost(price: &Price, usage: Usage) -> u64 {
    price.spend_for_usage(&usage, VENDORS).cost_nano_usd
}

#[test]
fn costs_match_each_part_of_an_anthropic_bill() {
    let used = Usage {
        prompt: 100_000,
        cached: 90_000,
        cache_written: 9_000,
        cache_written_long: 2_000,
        completion: 500,
        ..Usage::default()
    };
    // In USD per million tokens: 1,000 uncached at 0.10, 90,000 cache reads at 0.01, 7,000 five-minute cache writes at
    // 0.125, 2,000 one-hour cache writes at 0.20, and 500 output at 0.50.
    // 0.0001 + 0.0009 + 0.000875 + 0.0004 + 0.00025 = 0.002525.
    assert_eq!(cost(&haiku(), used.clone()), 2_525_000);
    // In the US the tokens cost 1.1 times as much (0.0027775), plus 2 searches at 0.01.
    let hosted = HostedCalls { web_searches: 2, ..HostedCalls::default() };
    let kept = Usage { in_region: true, hosted, ..used.clone() };
    assert_eq!(cost(&haiku(), kept.clone()), 22_777_500);
    assert!(!haiku().unknown_part(&kept));
    // With one more token, all tokens cost the rate above 100,000: 1,001 at 0.50, 90,000 at 0.05, 7,000 at 0.625, 2,000
    // at 1.00, and 500 at 2.50.
    // 0.0005005 + 0.0045 + 0.004375 + 0.002 + 0.00125 = 0.0126255.
    let long = Usage { prompt: 100_001, ..used.clone() };
    assert_eq!(cost(&haiku(), long.clone()), 12_625_500);
    // A batch costs half. Fractions of a nano-USD are rounded up.
    assert_eq!(cost(&haiku(), Usage { billed_as: BillingTier::Batch, ..used }), 1_262_500);
    assert_eq!(cost(&haiku(), Usage { billed_as: BillingTier::Batch, ..long }), 6_312_750);
    assert_eq!(cost(&haiku(), Usage { prompt: 1, cached: 1, in_region: true, ..Usage::default() }), 11);
}

#[test]
fn costs_match_an_openai_bill_in_each_service_tier() {
    let used = Usage { prompt: 10_000, cached: 8_000, cache_written: 1_000, completion: 100, ..Usage::default() };
    // In USD per million tokens: 1,000 uncached at 10, 8,000 cached at 1, 1,000 cache writes at 12.50, and 100 output
    // at 50.
    // 0.01 + 0.008 + 0.0125 + 0.005 = 0.0355. The priority tier costs twice as much, and the flex tier half.
    assert_eq!(cost(&astra(), used.clone()), 35_500_000);
    assert_eq!(cost(&astra(), Usage { billed_as: BillingTier::Priority, ..used.clone() }), 71_000_000);
    assert_eq!(cost(&astra(), Usage { billed_as: BillingTier::Flex, ..used.clone() }), 17_750_000);
    assert_eq!(cost(&astra(), Usage { billed_as: BillingTier::Flex, in_region: true, ..used }), 19_525_000);
    // In the priority tier above 272,000 tokens, 300,000 at 40 and 100 at 150 cost 12 + 0.015.
    let long = Usage { prompt: 300_000, completion: 100, billed_as: BillingTier::Priority, ..Usage::default() };
    assert_eq!(cost(&astra(), long), 12_015_000_000);
}

#[test]
fn unpriced_items_are_reported_as_missing() {
    let used = Usage { prompt: 10, completion: 10, ..Usage::default() };
    let searched = HostedCalls { file_searches: 1, ..HostedCalls::default() };
    assert!(!astra().unknown_part(&used));
    assert!(astra().unknown_part(&Usage { hosted: searched, ..used.clone() }));
    assert!(haiku().unknown_part(&Usage { billed_as: BillingTier::Priority, ..used.clone() }));
    assert!(price([1; 5], &[]).unknown_part(&Usage { in_region: true, ..used.clone() }));
    // Flex has no rate above 272,000 tokens, so the standard rate for that length applies.
    let long = Usage { prompt: 272_001, billed_as: BillingTier::Flex, ..Usage::default() };
    assert!(astra().unknown_part(&long));
    assert_eq!(cost(&astra(), long), 272_001 * 20_000);
    assert!(Price::default().unknown_part(&used) && !Price::default().unknown_part(&Usage::default()));
    assert!(!Price::free().unknown_part(&Usage { hosted: searched, ..used }));
}

#[test]
fn a_missing_price_does_not_mean_free() {
    assert_eq!((Price::default().is_known(), Price::default().is_free()), (false, false));
    assert_eq!((Price::free().is_known(), Price::free().is_free()), (true, true));
    assert_eq!((haiku().is_known(), haiku().is_free()), (true, false));
    assert_eq!((Price::default().mark_free_if_zero(), haiku().mark_free_if_zero()), (Price::free(), haiku()));
    // This price covers searches but not tokens.
    let searches = Price { web_search_nano_usd: Some(5), ..Price::default() }.mark_free_if_zero();
    assert_eq!((searches.is_known(), searches.is_free(), searches.problem()), (true, false, None));
    assert_eq!(Price::free().spend_for_tokens(5, 5), Spend { tokens: 10, ..Spend::default() });
}

#[test]
fn the_ultrafast_tier_has_its_own_price_and_an_unknown_tier_costs_the_most() {
    let fast = Rate::new(ServiceClass::Ultrafast, 0, [60_000_000, 300_000_000, 0, 0, 0]);
    let price = Price::new([10_000_000, 50_000_000, 0, 0, 0], Arc::new([fast]));
    let used = |billed_as| Usage { prompt: 1_000, completion: 1_000, billed_as, ..Usage::default() };
    let cost = |billed_as| price.spend_for_usage(&used(billed_as), [100; 2]).cost_nano_usd;
    let costs = [BillingTier::Standard, BillingTier::Ultrafast, BillingTier::Unknown].map(cost);
    assert_eq!(costs, [60_000_000, 360_000_000, 360_000_000]);
    assert!(!price.unknown_part(&used(BillingTier::Ultrafast)) && price.unknown_part(&used(BillingTier::Unknown)));
    assert_eq!([false, true].map(|asked| price.worst_of(1_000, 1_000, 100, asked)), [60_000_000, 360_000_000]);
}

#[test]
fn no_response_costs_more_than_the_worst_case() {
    let classes = [
        BillingTier::Standard,
        BillingTier::Priority,
        BillingTier::Flex,
        BillingTier::Batch,
        BillingTier::Ultrafast,
        BillingTier::Unknown,
    ];
    for price in [haiku(), astra(), price([3, 15, 4, 0, 0], &[]), price([3, 15, 0, 2, 9], &[]), Price::free()] {
        for prompt in [0, 1, 999, 100_000, 100_001, 272_000, 272_001] {
            let worst = price.worst_of(prompt, 77, 200, true);
            let mut most_expensive = 0;
            for billed_as in classes {
                for parts in [[0, 0, 0], [100, 0, 0], [0, 100, 0], [0, 100, 100], [30, 50, 20]] {
                    let [cached, cache_written, cache_written_long] = parts.map(|part| prompt * part / 100);
                    let usage =
                        Usage { prompt, completion: 77, cached, cache_written, cache_written_long, ..Usage::default() };
                    for in_region in [false, true] {
                        most_expensive =
                            most_expensive.max(cost(&price, Usage { billed_as, in_region, ..usage.clone() }));
                    }
                }
            }
            assert_eq!(worst, most_expensive, "{price:?} with a prompt of {prompt}");
        }
    }
    assert_eq!(haiku().worst_of(u64::MAX, u64::MAX, 200, false), u64::MAX);
}

#[test]
fn a_request_is_charged_for_its_input_and_output() {
    let price = Price {
        input_nano_usd_per_1k: 3_000,
        output_nano_usd_per_1k: 10_000,
        cached_input_nano_usd_per_1k: 1_500,
        ..Price::default()
    };
    assert_eq!(price.spend_for_tokens(7, 5), Spend { tokens: 12, cost_nano_usd: 71, ..Spend::default() });
    assert_eq!(
        price.spend_for_tokens(u64::MAX, 5),
        Spend { tokens: u64::MAX, cost_nano_usd: u64::MAX, ..Spend::default() }
    );
    // One of the seven input tokens is cached, and half a nano-USD is rounded up.
    let cached = Usage { prompt: 7, completion: 5, cached: 1, ..Usage::default() };
    assert_eq!(price.spend_for_usage(&cached, [100; 2]).cost_nano_usd, 70);
    let alike = Price { cached_input_nano_usd_per_1k: 0, ..price.clone() };
    assert_eq!(alike.spend_for_usage(&cached, [100; 2]).cost_nano_usd, 71);
    // The parts are uncached input, short cache writes, long cache writes, cache reads and output.
    let kept = Usage {
        prompt: 1_000 + 4_000 + 2_000 + 3_000,
        completion: 100,
        cached: 3_000,
        cache_written: 6_000,
        cache_written_long: 2_000,
        ..Usage::default()
    };
    assert_eq!(price.spend_for_usage(&kept, [125, 200]).cost_nano_usd, 3_000 + 15_000 + 12_000 + 4_500 + 1_000);
}

#[test]
fn a_price_reports_its_contradictions() {
    let twice = [rate(ServiceClass::Flex, 0, [1; 5]); 2];
    assert_eq!(price([1; 5], &twice).problem().map(|(field, _)| field), Some("rates"));
    let again = [rate(ServiceClass::Standard, 0, [1; 5])];
    assert_eq!(price([1; 5], &again).problem().map(|(field, _)| field), Some("rates"));
    assert_eq!(Price { free: true, ..haiku() }.problem().map(|(field, _)| field), Some("free"));
    assert_eq!((haiku().problem(), astra().problem(), Price::free().problem()), (None, None, None));
}

#[test]
fn media_prices_follow_the_tier_and_each_token_is_charged_once() {
    let text = price([300, 2_500, 30, 0, 0], &[rate(ServiceClass::Batch, 0, [150, 1_250, 30, 0, 0])]);
    let flash = Price {
        audio_input_nano_usd_per_1k: Some(1_000_000),
        cached_audio_input_nano_usd_per_1k: Some(100_000),
        image_output_nano_usd_per_1k: Some(30_000_000),
        ..text
    };
    let used = Usage {
        prompt: 4_000,
        cached: 2_100,
        completion: 1_400,
        audio: MediaTokens::new(2_000, 1_500, 0),
        image: MediaTokens::new(1_000, 0, 1_290),
        ..Usage::default()
    };
    // Input: 1,400 text and image at $0.30, 500 audio at $1, 600 cached text at $0.03 and 1,500 cached audio at $0.10.
    // Output: 110 text at $2.50 and 1,290 image at $30.
    let [input, cached, output] = [420_000 + 500_000, 18_000 + 150_000, 275_000 + 38_700_000];
    assert_eq!(
        flash.bill(&used, BillingTerms::default()),
        Charge { nano_usd: input + cached + output, is_unpriced: false }
    );
    // This batch rate halves everything except cached input.
    assert_eq!(cost(&flash, Usage { billed_as: BillingTier::Batch, ..used }), input / 2 + cached + output / 2);
}

#[test]
fn conservative_rates_are_at_least_every_list_price() {
    let tokens =
        |audio, image, video| Usage { prompt: 1_000, completion: 1_000, audio, image, video, ..Usage::default() };
    let [none, input, output] =
        [(0, 0), (1_000, 0), (0, 1_000)].map(|(input, output)| MediaTokens::new(input, 0, output));
    let mut usages = vec![
        Usage { completion: 0, ..tokens(input, none, none) },
        Usage { prompt: 0, ..tokens(output, none, none) },
        Usage { prompt: 0, ..tokens(none, output, none) },
        Usage { prompt: 0, ..tokens(none, none, output) },
    ];
    for tool in ToolKind::ALL {
        let mut usage = Usage::default();
        usage.hosted.add(tool);
        usages.push(usage);
    }
    let text_only = price([1, 1, 0, 0, 0], &[]);
    let conservative = BillingTerms { is_conservative: true, ..BillingTerms::default() };
    for (name, listed) in crate::catalog::Catalog::built_in().prices() {
        for usage in &usages {
            let charge = listed.bill(usage, BillingTerms::default());
            assert!(
                charge.is_unpriced || charge.nano_usd <= text_only.bill(usage, conservative).nano_usd,
                "{name}: {usage:?}"
            );
        }
        for billed_as in [BillingTier::Priority, BillingTier::Ultrafast] {
            let usage = Usage { billed_as, ..tokens(none, none, none) };
            let without_tiers = Price { rates: [].into(), ..listed.clone() };
            assert!(
                cost(listed, usage.clone()) <= without_tiers.bill(&usage, conservative).nano_usd,
                "{name}: {billed_as:?}"
            );
        }
    }
}
