//! Collects the parts of a response that affect its cost, apart from token counts.

use super::{BillingTier, HostedCalls, Usage};

/// The longest model name that is accepted from a provider's response, in bytes.
const MODEL_NAME_MAX: usize = 100;

/// Validates a model name from a provider's response so that it can be stored in a usage record. Returns `None` if the
/// name is missing, empty or too long, or contains a comma or anything other than visible ASCII characters.
pub(crate) fn valid_model_name(name: Option<&str>) -> Option<Box<str>> {
    let is_plain = |byte: u8| byte.is_ascii_graphic() && byte != b',';
    name.filter(|name| (1..=MODEL_NAME_MAX).contains(&name.len()) && name.bytes().all(is_plain)).map(Box::from)
}

/// The details that affect a response's cost apart from token counts: the service tier, the region and provider-run
/// tool calls. They are collected while the response is parsed, and then merged into its [`Usage`].
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct BillingExtras {
    pub(crate) hosted: HostedCalls,
    pub(crate) in_region: bool,
    /// Whether the provider also charges for something that the gateway cannot quantify, such as code execution time.
    pub(crate) is_incomplete: bool,
    billed_as: BillingTier,
    is_unknown_tier: bool,
}

impl BillingExtras {
    /// Sets the service tier from the provider's lowercase name for it, replacing any tier that was set earlier.
    pub(crate) fn set_tier(&mut self, word: &str) {
        let class = BillingTier::parse(word);
        let is_known = class.is_some_and(|class| class != BillingTier::Unknown);
        (self.billed_as, self.is_unknown_tier) = (class.unwrap_or_default(), !is_known);
    }

    /// Returns the token usage `tokens` combined with the service tier, region and provider-run tool calls recorded in
    /// `self`.
    pub(crate) fn with_tokens(self, tokens: Usage) -> Usage {
        Usage {
            hosted: self.hosted.max(tokens.hosted),
            billed_as: self.billed_as,
            in_region: self.in_region,
            is_incomplete: tokens.is_incomplete || self.is_incomplete || self.is_unknown_tier,
            ..tokens
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unknown_tier_makes_the_bill_incomplete_until_a_known_one_is_reported() {
        let mut extras = BillingExtras::default();
        extras.set_tier("scale");
        assert!(extras.with_tokens(Usage::default()).is_incomplete);
        extras.set_tier("on_demand_flex");
        assert_eq!(extras.with_tokens(Usage::default()), Usage { billed_as: BillingTier::Flex, ..Usage::default() });
    }
}
