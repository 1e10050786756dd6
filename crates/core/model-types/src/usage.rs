//! The usage of a response in a representation that all providers and endpoints share. [`Usage::for_each_item`] splits
//! it into billable items.

mod items;

pub use items::{CacheState, ImageOption, ImageOptions, Item, ItemUnit, Modality};

/// The most tokens that one request can plausibly use: ten model calls with a context of one million tokens each.
const TOKENS_MAX: u64 = 10_000_000;

/// The largest plausible number of calls to one provider-run tool, such as web search, in one response. A usage report
/// with more calls is treated as implausible.
const HOSTED_CALLS_MAX: u32 = 10_000;

/// The maximum number of separate entries in `Usage::sub_calls`, the list of additional model calls that a provider
/// made for one response. The tokens of further calls are added to an existing entry.
const SUB_CALLS_MAX: usize = 8;

/// The billable usage of one model response: token counts, other units such as images, and the details that affect the
/// price.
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
    /// The number of tokens in `cache_written` that stay cached for an hour or longer.
    pub cache_written_long: u64,
    /// The number of reasoning tokens, which are included in `completion`.
    pub reasoning: u64,
    /// The audio tokens, which are also included in `prompt` and `completion`.
    pub audio: MediaTokens,
    /// The image tokens, which are also included in `prompt` and `completion`.
    pub image: MediaTokens,
    /// The video tokens, which are also included in `prompt` and `completion`.
    pub video: MediaTokens,
    /// The billable quantities other than tokens, such as generated images or document pages.
    pub units: Units,
    /// The size and quality of generated images.
    pub image_options: ImageOptions,
    /// The percentage of the normal price to charge if the response was served from the gateway's response cache.
    /// `None` for other responses.
    pub cache_hit_price_percent: Option<u8>,
    /// The number of calls to each provider-run tool, such as web search.
    pub hosted: HostedCalls,
    /// The calls to other models that the provider made for this response, e.g. for an advisor tool. Their tokens are
    /// not included in `prompt` or `completion`.
    pub sub_calls: Vec<SubCall>,
    /// The name of the model that produced the response, if the provider fell back from the requested model.
    pub served_by: Option<Box<str>>,
    /// The service tier that the provider reported.
    pub billed_as: BillingTier,
    /// Whether the provider ran the model in a specific geographic region instead of routing globally (Anthropic's
    /// `inference_geo`). Regional inference can cost more.
    pub in_region: bool,
    /// Whether the provider also charges for something that this usage does not quantify, such as code execution time.
    /// If so, the computed cost can differ from the provider's bill.
    pub is_incomplete: bool,
    /// Whether the provider reported this usage or the gateway had to estimate it.
    pub basis: UsageBasis,
    /// The cost that the provider reported, in nano-USD.
    pub reported_nano_usd: Option<u64>,
}

/// The token counts of a response for one non-text modality: audio, image or video.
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
    /// Creates the counts from the token numbers that a provider reported. The `input` argument includes the `cached`
    /// tokens, which are subtracted to get the uncached count in the `input` field.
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

/// An additional model call that a provider made internally to produce a response, e.g. for an advisor tool.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SubCall {
    /// The provider-run tool that called the model. `None` for any other call, e.g. an attempt that the provider
    /// replaced with a fallback model.
    pub tool: Option<ToolKind>,
    /// The model's name at the provider, if the response states it.
    pub model: Option<Box<str>>,
    /// The tokens that this additional model call used.
    pub usage: Usage,
}

/// The billable quantities other than tokens, used by endpoints other than chat and embeddings.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Units {
    /// The number of generated images.
    pub images: u32,
    /// The duration of the input audio, in milliseconds.
    pub milliseconds: u32,
    /// The number of characters converted to speech.
    pub characters: u32,
    /// The number of document pages processed.
    pub pages: u32,
    /// The number of requests to an endpoint that is priced per request. For reranking, this is the number of search
    /// units, which Cohere defines as one query over up to 100 documents.
    pub requests: u32,
}

/// The source of a usage figure.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum UsageBasis {
    /// The upstream reported the usage.
    #[default]
    Reported,
    /// The gateway counted the usage, because the upstream's report was missing.
    Counted,
    /// The upstream reported the final output, but no input, which the gateway counted.
    InputCounted,
    /// The upstream reported the input, but not the final output, which the gateway counted.
    OutputCounted,
    /// The upstream reported an implausibly large usage, which the gateway replaced with the most that the request
    /// could have used.
    Implausible,
}

/// A type of tool that the provider runs itself, such as web search. The provider charges for using the tool, in
/// addition to the tokens of the tool's results.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ToolKind {
    /// Searches the web.
    WebSearch,
    /// Searches files that are stored at the provider.
    FileSearch,
    /// Runs code in a container.
    CodeExecution,
    /// Searches Google Maps.
    MapsSearch,
    /// Generates images with another model.
    ImageGeneration,
    /// Anthropic's advisor tool, with which the model consults another model.
    Advisor,
}

impl ToolKind {
    /// All tool kinds.
    pub const ALL: [Self; 6] = [
        Self::WebSearch,
        Self::FileSearch,
        Self::CodeExecution,
        Self::MapsSearch,
        Self::ImageGeneration,
        Self::Advisor,
    ];
}

/// The calls to provider-run tools in one response, which are billed per call.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct HostedCalls {
    /// The number of web searches.
    pub web_searches: u32,
    /// The number of searches of stored files.
    pub file_searches: u32,
    /// The number of sessions or containers in which the provider ran code.
    pub code_runs: u32,
    /// The number of Google Maps searches.
    pub maps_searches: u32,
    /// The number of calls to the provider's image generation tool. The tokens that these calls use are billed
    /// separately, as entries in `Usage::sub_calls`.
    pub images: u32,
    /// The number of calls to the provider's advisor tool, with which the model consults another model. The tokens that
    /// these calls use are billed separately, as entries in `Usage::sub_calls`.
    pub advisor_calls: u32,
}

impl HostedCalls {
    /// Returns a mutable reference to the call count of `tool`.
    pub fn count_mut(&mut self, tool: ToolKind) -> &mut u32 {
        match tool {
            ToolKind::WebSearch => &mut self.web_searches,
            ToolKind::FileSearch => &mut self.file_searches,
            ToolKind::CodeExecution => &mut self.code_runs,
            ToolKind::MapsSearch => &mut self.maps_searches,
            ToolKind::ImageGeneration => &mut self.images,
            ToolKind::Advisor => &mut self.advisor_calls,
        }
    }

    /// Increments the call count of `tool`.
    pub fn add(&mut self, tool: ToolKind) {
        let calls = self.count_mut(tool);
        *calls = calls.saturating_add(1);
    }

    /// Returns the per-tool maximum of the call counts in `self` and `other`.
    #[must_use]
    pub fn max(mut self, mut other: Self) -> Self {
        for tool in ToolKind::ALL {
            let calls = self.count_mut(tool);
            *calls = (*calls).max(*other.count_mut(tool));
        }
        self
    }
}

/// A provider service tier. Each tier has its own prices.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum BillingTier {
    /// The default tier.
    #[default]
    Standard,
    /// A more expensive tier whose requests are served first.
    Priority,
    /// A cheaper tier whose requests are served when capacity is available.
    Flex,
    /// A cheaper tier whose requests are served within a day.
    Batch,
    /// A much more expensive tier that is several times faster.
    Ultrafast,
    /// A service tier that the gateway does not recognize, and that could therefore be the most expensive one.
    Unknown,
}

impl BillingTier {
    /// Parses a provider's lowercase name for a service tier, e.g. `flex`. Returns `Unknown` for an unrecognized name,
    /// and `None` for prepaid capacity such as `provisioned`, which is priced separately.
    pub fn parse(word: &str) -> Option<Self> {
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
    /// Returns the sum of input and output tokens.
    pub fn total(&self) -> u64 {
        self.prompt.saturating_add(self.completion)
    }

    /// Adds each token count of `other` to the corresponding count of `self`. All other fields keep their values from
    /// `self`.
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

    /// Adds `call`, an additional model call that the provider made, to `sub_calls`. The first `SUB_CALLS_MAX` calls
    /// get separate entries, because the price of a call can depend on its prompt length. The tokens of later calls are
    /// added to an existing entry.
    pub fn add_sub_call(&mut self, call: SubCall) {
        if self.sub_calls.len() < SUB_CALLS_MAX {
            return self.sub_calls.push(call);
        }
        let same = self.sub_calls.iter().position(|known| known.tool == call.tool && known.model == call.model);
        self.is_incomplete |= same.is_none();
        let known = &mut self.sub_calls[same.unwrap_or(SUB_CALLS_MAX - 1)].usage;
        *known = std::mem::take(known).plus_tokens(&call.usage);
    }

    /// Returns the highest usage that a request could have. The input is `prompt_counted`, the gateway's count of the
    /// input tokens. The output is the rest of `used_max`, the maximum of input plus output tokens.
    pub fn worst_case(prompt_counted: u64, used_max: u64) -> Self {
        let prompt = prompt_counted.min(used_max);
        Self { prompt, completion: used_max - prompt, ..Self::default() }
    }

    /// Returns this reported usage if it is plausible. If it exceeds `TOKENS_MAX` tokens or `HOSTED_CALLS_MAX` calls to
    /// one tool, returns [`Self::worst_case`] for `prompt_counted` and `used_max` instead.
    ///
    /// The check prevents a nonsensical report from exhausting the model's rate limit indefinitely. The thresholds are
    /// high because provider-run tools can call the model several times in one request.
    pub fn clamp_to_plausible(self, prompt_counted: u64, used_max: u64) -> Self {
        let mut hosted = self.hosted;
        let tokens = self.sub_calls.iter().fold(self.total(), |sum, call| sum.saturating_add(call.usage.total()));
        if tokens > TOKENS_MAX || ToolKind::ALL.into_iter().any(|tool| *hosted.count_mut(tool) > HOSTED_CALLS_MAX) {
            let Self { billed_as, in_region, .. } = self;
            return Self {
                billed_as,
                in_region,
                basis: UsageBasis::Implausible,
                ..Self::worst_case(prompt_counted, used_max)
            };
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn plausible_usage_is_accepted_and_the_rest_becomes_the_worst_case() {
        let told = Usage { prompt: 9_000_000, completion: 1_000_000, cached: 10_000_000, ..Usage::default() };
        assert_eq!(told.clone().clamp_to_plausible(10, 100), Usage { cached: 9_000_000, ..told.clone() });
        let worst = Usage { prompt: 10, completion: 90, basis: UsageBasis::Implausible, ..Usage::default() };
        assert_eq!(Usage { completion: 1_000_001, ..told.clone() }.clamp_to_plausible(10, 100), worst);
        let hosted = HostedCalls { web_searches: u32::MAX, ..HostedCalls::default() };
        assert_eq!(Usage { hosted, ..Usage::default() }.clamp_to_plausible(10, 100), worst);
        let expensive =
            Usage { completion: u64::MAX, billed_as: BillingTier::Priority, ..told }.clamp_to_plausible(200, 100);
        assert_eq!((expensive.prompt, expensive.completion, expensive.billed_as), (100, 0, BillingTier::Priority));
    }
}
