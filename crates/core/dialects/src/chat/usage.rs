//! The usage of a response in one form for every provider and endpoint. [`Usage::items`] turns it into billable items.

use super::{ImageOptions, ToolKind};

/// The most that one call can use: ten calls of a model with a million tokens of context.
const TOKENS_MAX: u64 = 10_000_000;

/// The most calls that one answer can make of a tool of its vendor.
const HOSTED_MAX: u32 = 10_000;

/// The most calls of other models that one response is charged for separately.
const SUB_CALLS_MAX: usize = 8;

/// The longest model name that is accepted from a provider's response, in bytes.
const MODEL_NAME_MAX: usize = 100;

/// The usage of one response.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Usage {
    /// All input tokens.
    pub prompt: u64,
    /// All output tokens, including reasoning.
    pub completion: u64,
    /// Input tokens that were read from the provider's cache.
    pub cached: u64,
    /// Input tokens that were written to the provider's cache.
    pub cache_written: u64,
    /// The part of `cache_written` that stays cached for an hour or longer.
    pub cache_written_long: u64,
    /// The part of `completion` that is reasoning.
    pub reasoning: u64,
    /// The audio tokens among the counts above.
    pub audio: MediaTokens,
    /// The image tokens among the counts above.
    pub image: MediaTokens,
    /// The video tokens among the counts above.
    pub video: MediaTokens,
    /// Quantities other than tokens.
    pub units: Units,
    /// The size and quality of generated images.
    pub image_options: ImageOptions,
    /// For a hit in the gateway's response cache, the percentage of the price that is charged.
    pub repeated_at_percent: Option<u8>,
    /// Calls of provider-run tools.
    pub hosted: HostedCalls,
    /// Calls of other models that the provider made for this response. Their tokens are not in the counts above.
    pub sub_calls: Vec<SubCall>,
    /// The model that produced the response, if the provider fell back to another one.
    pub served_by: Option<Box<str>>,
    /// The service tier that the provider reported.
    pub billed_as: BilledAs,
    /// Whether the provider kept the request in one region, which can cost more.
    pub in_region: bool,
    /// Whether the provider bills something that the response does not quantify.
    pub is_incomplete: bool,
    /// The source of these counts.
    pub basis: Basis,
}

/// The tokens of one modality other than text.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MediaTokens {
    /// Input tokens that were not read from a cache.
    pub input: u32,
    /// Input tokens that were read from a cache.
    pub cached: u32,
    /// Output tokens.
    pub output: u32,
}

impl MediaTokens {
    /// Builds the counts from a provider's figures, in which `input` includes `cached`.
    pub fn new(input: u64, cached: u64, output: u64) -> Self {
        let [input, cached, output] =
            [input.saturating_sub(cached), cached, output].map(|tokens| u32::try_from(tokens).unwrap_or(u32::MAX));
        Self { input, cached, output }
    }

    fn plus(self, other: Self) -> Self {
        Self {
            input: self.input.saturating_add(other.input),
            cached: self.cached.saturating_add(other.cached),
            output: self.output.saturating_add(other.output),
        }
    }
}

/// A call of another model that a provider made while it produced a response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SubCall {
    /// The tool that called the model. `None` for an attempt that the provider replaced with a fallback.
    pub tool: Option<ToolKind>,
    /// The model's name at the provider, if the response states it.
    pub model: Option<Box<str>>,
    /// The usage of that model.
    pub usage: Usage,
}

/// Returns a model name from a response, or `None` if it cannot be stored as one word of a usage record.
pub(crate) fn model_name(name: Option<&str>) -> Option<Box<str>> {
    let is_plain = |byte: u8| byte.is_ascii_graphic() && byte != b',';
    name.filter(|name| (1..=MODEL_NAME_MAX).contains(&name.len()) && name.bytes().all(is_plain)).map(Box::from)
}

/// What kinds of calls are billed by beside tokens.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Units {
    /// Pictures that were made.
    pub images: u32,
    /// The length of what was heard.
    pub milliseconds: u32,
    /// Characters that were spoken.
    pub characters: u32,
    /// Pages that were read.
    pub pages: u32,
    /// Requests, or searches.
    pub requests: u32,
}

/// How a usage is known.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Basis {
    /// The upstream reported it.
    #[default]
    Reported,
    /// The upstream did not say, or not to the end: it was counted here.
    Counted,
    /// The upstream reported more than can be: this is the most that can have been used.
    Implausible,
}

/// Calls of a vendor's own tools in one answer, which are billed by call.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct HostedCalls {
    /// Searches of the web.
    pub web_searches: u32,
    /// Searches of stored files.
    pub file_searches: u32,
    /// Sessions or containers in which the vendor ran code.
    pub code_runs: u32,
    /// Searches of Google Maps.
    pub maps_searches: u32,
    /// Calls of the image generation tool. They are billed as a [`SubCall`].
    pub images: u32,
    /// Calls of the advisor tool. They are billed as a [`SubCall`].
    pub advisor_calls: u32,
}

impl HostedCalls {
    /// Returns the counter of a tool.
    pub fn of_tool(&mut self, tool: ToolKind) -> &mut u32 {
        match tool {
            ToolKind::WebSearch => &mut self.web_searches,
            ToolKind::FileSearch => &mut self.file_searches,
            ToolKind::CodeExecution => &mut self.code_runs,
            ToolKind::MapsSearch => &mut self.maps_searches,
            ToolKind::ImageGeneration => &mut self.images,
            ToolKind::Advisor => &mut self.advisor_calls,
        }
    }

    /// Counts one call.
    pub fn add(&mut self, tool: ToolKind) {
        let calls = self.of_tool(tool);
        *calls = calls.saturating_add(1);
    }

    /// Returns the higher count of each tool.
    #[must_use]
    pub fn max(mut self, mut other: Self) -> Self {
        for tool in ToolKind::ALL {
            let calls = self.of_tool(tool);
            *calls = (*calls).max(*other.of_tool(tool));
        }
        self
    }
}

/// A class of service, each with prices of its own.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum BilledAs {
    /// The usual one.
    #[default]
    Standard,
    /// Served before others, and dearer.
    Priority,
    /// Served when there is room, and cheaper.
    Flex,
    /// Served within a day, and cheaper.
    Batch,
    /// Served at several times the speed, and much dearer.
    Ultrafast,
    /// One that is not known here: it may be the dearest.
    Unknown,
}

impl BilledAs {
    /// The class by any vendor's word for it, in lower case; none for capacity that was bought ahead, whose price is another matter.
    fn of(word: &str) -> Option<Self> {
        match word {
            "standard" | "default" | "auto" | "on_demand" | "unspecified" | "traffic_type_unspecified" => {
                Some(Self::Standard)
            }
            "priority" | "fast" | "on_demand_priority" => Some(Self::Priority),
            "flex" | "on_demand_flex" => Some(Self::Flex),
            "batch" => Some(Self::Batch),
            "ultrafast" => Some(Self::Ultrafast),
            "scale" | "provisioned" | "provisioned_throughput" | "reserved" | "dedicated" => None,
            _ => Some(Self::Unknown),
        }
    }
}

impl Usage {
    /// Both together.
    pub fn total(&self) -> u64 {
        self.prompt.saturating_add(self.completion)
    }

    /// Returns the sum of both token counts. All other fields are taken from `self`.
    #[must_use]
    pub fn plus_tokens(self, other: &Self) -> Self {
        Self {
            prompt: self.prompt.saturating_add(other.prompt),
            completion: self.completion.saturating_add(other.completion),
            cached: self.cached.saturating_add(other.cached),
            cache_written: self.cache_written.saturating_add(other.cache_written),
            cache_written_long: self.cache_written_long.saturating_add(other.cache_written_long),
            reasoning: self.reasoning.saturating_add(other.reasoning),
            audio: self.audio.plus(other.audio),
            image: self.image.plus(other.image),
            video: self.video.plus(other.video),
            ..self
        }
    }

    /// Adds a call of another model. Calls stay separate up to a limit, because a price can depend on the length of each prompt.
    pub fn add_sub_call(&mut self, call: SubCall) {
        if self.sub_calls.len() < SUB_CALLS_MAX {
            return self.sub_calls.push(call);
        }
        let same = self.sub_calls.iter().position(|known| known.tool == call.tool && known.model == call.model);
        self.is_incomplete |= same.is_none();
        let known = &mut self.sub_calls[same.unwrap_or(SUB_CALLS_MAX - 1)].usage;
        *known = std::mem::take(known).plus_tokens(&call.usage);
    }

    /// The most that a call can have used: all of `most`, and written whatever was not read.
    pub fn at_most(prompt_counted: u64, most: u64) -> Self {
        let prompt = prompt_counted.min(most);
        Self { prompt, completion: most - prompt, ..Self::default() }
    }

    /// Believes what an upstream reports, up to what a call can use: a vendor's own tools call the model several times in one
    /// request. Above that it counts as [`Self::at_most`], so that a nonsense value cannot put a pool in debt for ever.
    pub fn bounded(self, prompt_counted: u64, most: u64) -> Self {
        let mut hosted = self.hosted;
        let tokens = self.sub_calls.iter().fold(self.total(), |sum, call| sum.saturating_add(call.usage.total()));
        if tokens > TOKENS_MAX || ToolKind::ALL.into_iter().any(|tool| *hosted.of_tool(tool) > HOSTED_MAX) {
            let Self { billed_as, in_region, .. } = self;
            return Self { billed_as, in_region, basis: Basis::Implausible, ..Self::at_most(prompt_counted, most) };
        }
        Self {
            cached: self.cached.min(self.prompt),
            cache_written: self.cache_written.min(self.prompt),
            cache_written_long: self.cache_written_long.min(self.prompt),
            reasoning: self.reasoning.min(self.completion),
            ..self
        }
    }
}

/// What an answer says of its bill beside the tokens, gathered until it has these.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Extras {
    pub(crate) hosted: HostedCalls,
    pub(crate) in_region: bool,
    /// Something else is billed, and unknown here.
    pub(crate) is_incomplete: bool,
    billed_as: BilledAs,
    is_unknown_class: bool,
}

impl Extras {
    /// Takes the class of service, in lower case; what comes last counts.
    pub(crate) fn served_as(&mut self, word: &str) {
        let class = BilledAs::of(word);
        let is_known = class.is_some_and(|class| class != BilledAs::Unknown);
        (self.billed_as, self.is_unknown_class) = (class.unwrap_or_default(), !is_known);
    }

    /// The tokens with all the rest.
    pub(crate) fn with(self, tokens: Usage) -> Usage {
        Usage {
            hosted: self.hosted.max(tokens.hosted),
            billed_as: self.billed_as,
            in_region: self.in_region,
            is_incomplete: tokens.is_incomplete || self.is_incomplete || self.is_unknown_class,
            ..tokens
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_can_be_is_believed_and_the_rest_is_the_most_that_can_have_been_used() {
        let told = Usage { prompt: 9_000_000, completion: 1_000_000, cached: 10_000_000, ..Usage::default() };
        assert_eq!(told.clone().bounded(10, 100), Usage { cached: 9_000_000, ..told.clone() });
        let worst = Usage { prompt: 10, completion: 90, basis: Basis::Implausible, ..Usage::default() };
        assert_eq!(Usage { completion: 1_000_001, ..told.clone() }.bounded(10, 100), worst);
        let hosted = HostedCalls { web_searches: u32::MAX, ..HostedCalls::default() };
        assert_eq!(Usage { hosted, ..Usage::default() }.bounded(10, 100), worst);
        let dear = Usage { completion: u64::MAX, billed_as: BilledAs::Priority, ..told }.bounded(200, 100);
        assert_eq!((dear.prompt, dear.completion, dear.billed_as), (100, 0, BilledAs::Priority));
    }

    #[test]
    fn a_class_that_is_not_known_makes_the_bill_incomplete_until_a_known_one_is_told() {
        let mut extras = Extras::default();
        extras.served_as("scale");
        assert!(extras.with(Usage::default()).is_incomplete);
        extras.served_as("on_demand_flex");
        assert_eq!(extras.with(Usage::default()), Usage { billed_as: BilledAs::Flex, ..Usage::default() });
    }
}
