//! The amounts that a request consumes from quotas and rate limits.

use super::ByRate;
use crate::state::storage_format;
use serde::ser::SerializeStruct;
use serde::{Deserialize, Serialize, Serializer};

/// The tokens and cost that a request has reserved or used.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
pub struct Spend {
    /// The number of tokens.
    pub tokens: u64,
    /// The cost in nano-USD, at the prices of the node that served the request.
    pub cost_nano_usd: u64,
    /// Additional tokens that are reserved from quotas but not from rate limits. They cover the worst case of a request
    /// without an output token limit. Nonzero only from release 2 onward.
    #[serde(deserialize_with = "storage_format::read::<2, _, _>")]
    pub extra_tokens: u64,
    /// The part of `tokens` that is output tokens. Nonzero only from release 2 onward.
    #[serde(deserialize_with = "storage_format::read::<2, _, _>")]
    pub output_tokens: u64,
}

impl Spend {
    /// Creates an amount of tokens with no cost.
    pub fn tokens(tokens: u64) -> Self {
        Self { tokens, ..Self::default() }
    }

    /// Returns the amounts that count toward the rate limits, as `[tokens, requests, input tokens, output tokens]`.
    /// `requests` is the number of requests that this usage belongs to.
    pub fn rates(self, requests: u64) -> ByRate<u64> {
        let Self { tokens, output_tokens, .. } = self;
        [tokens, requests, tokens.saturating_sub(output_tokens), output_tokens]
    }

    /// Returns the number of tokens that count toward quotas, which is `tokens` plus `extra_tokens`.
    pub fn quota_tokens(self) -> u64 {
        self.tokens.saturating_add(self.extra_tokens)
    }

    /// Returns how many of the `reserved` tokens this usage leaves unused. Input and output are compared separately,
    /// because they can have separate rate limits.
    pub(crate) fn unused_tokens(self, reserved: Self) -> u64 {
        let [_, _, input, output] = self.rates(0);
        let [_, _, reserved_input, reserved_output] = reserved.rates(0);
        reserved_input.saturating_sub(input).saturating_add(reserved_output.saturating_sub(output))
    }

    /// Returns the usage that rate limits count for a request that reserved `reserved`. `forfeited` is zero, or the
    /// [`Self::unused_tokens`] of a canceled request.
    pub(crate) fn with_forfeited(self, forfeited: u64, reserved: Self) -> Self {
        if forfeited == 0 {
            return self;
        }
        let output_tokens = self.output_tokens.max(reserved.output_tokens);
        Self { tokens: self.tokens.saturating_add(forfeited), output_tokens, ..self }
    }

    pub(crate) fn saturating_add(self, other: Self) -> Self {
        self.zip_with(other, u64::saturating_add)
    }

    pub(crate) fn saturating_sub(self, other: Self) -> Self {
        self.zip_with(other, u64::saturating_sub)
    }

    /// Caps the amount at `max`. Rate limit tokens, quota tokens and cost are each capped separately.
    pub(crate) fn cap_at(self, max: Self) -> Self {
        let tokens = self.tokens.min(max.tokens);
        let quota_tokens = self.quota_tokens().min(max.quota_tokens());
        let cost_nano_usd = self.cost_nano_usd.min(max.cost_nano_usd);
        let output_tokens = self.output_tokens.min(max.output_tokens);
        Self { tokens, cost_nano_usd, extra_tokens: quota_tokens - tokens, output_tokens }
    }

    /// Scales every field by the fraction `numerator / denominator`.
    pub(super) fn scale(self, numerator: u64, denominator: u64) -> Self {
        let part = |units| super::caller_amounts::scale(units, numerator, denominator);
        Self {
            tokens: part(self.tokens),
            cost_nano_usd: part(self.cost_nano_usd),
            extra_tokens: part(self.extra_tokens),
            output_tokens: part(self.output_tokens),
        }
    }

    fn zip_with(self, other: Self, op: fn(u64, u64) -> u64) -> Self {
        Self {
            tokens: op(self.tokens, other.tokens),
            cost_nano_usd: op(self.cost_nano_usd, other.cost_nano_usd),
            extra_tokens: op(self.extra_tokens, other.extra_tokens),
            output_tokens: op(self.output_tokens, other.output_tokens),
        }
    }
}

/// Serializes all fields, except that human-readable formats omit `extra_tokens` and `output_tokens` when they are
/// zero.
impl Serialize for Spend {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let is_stored = !serializer.is_human_readable();
        let has_extra = is_stored || self.extra_tokens > 0;
        let has_output = is_stored || self.output_tokens > 0;
        let fields = 2 + usize::from(has_extra) + usize::from(has_output);
        let mut fields = serializer.serialize_struct("Spend", fields)?;
        fields.serialize_field("tokens", &self.tokens)?;
        fields.serialize_field("cost_nano_usd", &self.cost_nano_usd)?;
        if has_extra {
            fields.serialize_field("extra_tokens", &SinceFormat::<2>(self.extra_tokens))?;
        }
        if has_output {
            fields.serialize_field("output_tokens", &SinceFormat::<2>(self.output_tokens))?;
        }
        fields.end()
    }
}

/// A wrapper for a `u64` field that was added in storage format version `SINCE`. The value is omitted when an older
/// format is written.
#[derive(Serialize)]
pub(crate) struct SinceFormat<const SINCE: u8>(
    #[serde(serialize_with = "storage_format::write::<SINCE, _, _>")] pub(crate) u64,
);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn extra_tokens_are_stored_only_in_formats_that_support_them() {
        let spend = Spend { tokens: 100, cost_nano_usd: 7, extra_tokens: 900, ..Spend::default() };
        let write = |form| {
            storage_format::with_format(form, || {
                bincode::serde::encode_to_vec(spend, bincode::config::standard()).unwrap()
            })
        };
        let read = |form, bytes: &[u8]| -> Spend {
            storage_format::with_format(form, || {
                bincode::serde::decode_from_slice(bytes, bincode::config::standard()).unwrap().0
            })
        };
        assert_eq!(write(1), [100, 7]);
        assert_eq!(read(1, &write(1)), Spend { extra_tokens: 0, ..spend });
        assert_eq!(read(2, &write(2)), spend);
    }

    #[test]
    fn extra_tokens_are_displayed_when_present() {
        let shown = |extra_tokens| {
            let spend = Spend { tokens: 100, cost_nano_usd: 7, extra_tokens, ..Spend::default() };
            serde_json::to_string(&spend).unwrap()
        };
        assert_eq!(shown(0), r#"{"tokens":100,"cost_nano_usd":7}"#);
        assert_eq!(shown(900), r#"{"tokens":100,"cost_nano_usd":7,"extra_tokens":900}"#);
    }
}
