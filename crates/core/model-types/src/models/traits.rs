//! The capabilities that a model can have. The catalog and the `takes` setting use the same names for them.

use super::Origin;
use super::efforts::{Efforts, OffWord};
use serde::Deserialize;

/// Defines [`Profile`] and [`Traits`] from one list, so that every source can set every capability.
macro_rules! capabilities {
    ($($(#[$doc:meta])* $name:ident: $type:ty = $default:expr,)*) => {
        /// The capabilities of a specific model and of the API that serves it.
        #[derive(Clone, Copy, Debug, PartialEq)]
        pub struct Profile {
            pub(crate) origin: Origin,
            $($(#[$doc])* pub $name: $type,)*
        }

        /// The capabilities that one source states.
        #[derive(Clone, Copy, Debug, Default, PartialEq, Deserialize)]
        #[serde(deny_unknown_fields)]
        pub(crate) struct Traits {
            $(pub(crate) $name: Option<$type>,)*
        }

        impl Profile {
            pub(super) fn new(origin: Origin) -> Self {
                Self { origin, $($name: $default,)* }
            }

            /// Replaces the capabilities that `traits` states.
            pub(crate) fn set(&mut self, traits: &Traits) {
                $(self.$name = traits.$name.unwrap_or(self.$name);)*
            }
        }
    };
}

capabilities! {
    /// Whether the API accepts `top_k`.
    top_k: bool = false,
    /// Whether the API accepts `seed`.
    seed: bool = false,
    /// Whether the API accepts the frequency and presence penalties.
    penalties: bool = false,
    /// The highest temperature that the API accepts.
    temperature_max: f64 = 0.0,
    /// Whether the API has a mode that forces JSON output without a schema.
    json_mode: bool = false,
    /// Whether system messages may follow other messages.
    later_system: bool = false,
    /// Whether the API supports the `developer` role.
    developer: bool = false,
    /// The maximum length of a tool name.
    tool_name_max: usize = 0,
    /// The maximum length of a tool call ID, or 0 if the API accepts any ID. APIs with a length limit also accept only
    /// ASCII letters, digits, `_` and `-` in IDs.
    call_id_max: usize = 0,
    /// Whether the API accepts images in tool results.
    pictures_in_results: bool = false,
    /// Whether the API can disable parallel tool calls, so that the model makes at most one tool call per turn.
    one_call: bool = false,
    /// Whether the API accepts whitespace-only text and stop sequences.
    blanks: bool = false,
    /// The smallest output token limit that the API accepts.
    output_min: u64 = 0,
    /// The way that the amount of reasoning is configured.
    thinking: ThinkingStyle = ThinkingStyle::None,
    /// The supported reasoning effort levels.
    efforts: Efforts = Efforts::NONE,
    /// The value of the reasoning setting that turns reasoning off for this model, e.g. `none` or `disabled`. Empty if
    /// the model has no such value, in which case a request to disable reasoning gets the lowest effort level.
    off: OffWord = OffWord(None),
    /// The smallest reasoning budget that the model accepts, in tokens. It is 0 if a budget can turn reasoning off.
    budget_min: u64 = 0,
    /// Whether the model generates images. If this is not set, the model's name decides.
    images: Option<bool> = None,
    /// The sampling parameters that the model accepts.
    sampling: SamplingSupport = SamplingSupport::Both,
    /// Whether a request can force the model to call a tool, e.g. with `tool_choice: "required"`.
    forced_tools: bool = true,
    /// Whether the model supports prefill: if a request ends with an assistant message, the model continues that
    /// message.
    prefill: bool = true,
    /// Whether the model supports structured outputs, which follow a JSON Schema.
    json_schema: bool = true,
    /// Whether the model supports stop sequences. If it does not, the gateway enforces them.
    stop_sequences: bool = true,
    /// Whether the model accepts a system prompt. Applies only to Converse.
    system: bool = true,
    /// Whether a message can contain both tool blocks and other content. In Chat Completions, this is whether a user
    /// message can directly follow a tool message.
    mixed_turns: bool = true,
    /// Whether the model accepts cache breakpoints in Chat Completions and Converse. Claude on Converse always does.
    cache_points: bool = false,
    /// Whether the model supports the verbosity setting.
    verbosity: bool = false,
    /// Whether the model expects its reasoning from earlier turns to be included in later requests.
    thoughts_go_back: bool = false,
    /// The context window in input and output tokens combined, if known.
    context: Option<u64> = None,
    /// The maximum number of output tokens, if known.
    output: Option<u64> = None,
    /// The price of writing to the prompt cache, as a percentage of the input token price. The first value is for cache
    /// entries that last minutes, and the second for entries that last hours.
    cache_write_percent: [u64; 2] = [100, 100],
    /// The time for which the provider keeps an unused prompt in its cache, in seconds, if the operator has stated it.
    cache_lifetime_s: Option<u32> = None,
    /// Whether OpenAI's Responses API should be preferred over Chat Completions for this model, because the model works
    /// better with it.
    wants_responses: bool = false,
    /// Whether a Chat Completions server accepts `stream_options`.
    stream_options: bool = true,
}

/// The way that a model's amount of reasoning is configured.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ThinkingStyle {
    /// The model does not support reasoning.
    None,
    /// Reasoning is configured with a token budget.
    Budget,
    /// Reasoning is configured with an effort level.
    Effort,
}

/// A model's support for `temperature` and `top_p`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SamplingSupport {
    /// The model accepts both parameters.
    Both,
    /// The model accepts either `temperature` or `top_p`, but not both in the same request.
    One,
    /// The model accepts none of `temperature`, `top_p` and `top_k`.
    None,
}
