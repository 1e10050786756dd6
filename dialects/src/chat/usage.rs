//! What an answer used, as its vendor bills it, and how far that is known.

/// The most that one call can use: ten calls of a model with a million tokens of context.
const TOKENS_MAX: u64 = 10_000_000;

/// The most calls that one answer can make of a tool of its vendor.
const HOSTED_MAX: u32 = 10_000;

/// Tokens of one answer, as the upstream reports them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Usage {
    /// Tokens read, all of them.
    pub prompt: u64,
    /// Tokens written, thinking included.
    pub completion: u64,
    /// Of those read, tokens that came out of a cache.
    pub cached: u64,
    /// Of those read, tokens that were put into a cache.
    pub cache_written: u64,
    /// Of these, tokens that stay there for an hour and longer.
    pub cache_written_long: u64,
    /// Of those written, tokens of thinking.
    pub reasoning: u64,
    /// Of those read and not out of a cache, tokens of sound or pictures, where a kind of call prices them apart.
    pub media_prompt: u64,
    /// Of those written, the same.
    pub media_completion: u64,
    /// What is billed beside tokens.
    pub units: Units,
    /// It is what an answer used that the gateway's cache gave again, at so many percent of its price.
    pub repeated_at_percent: Option<u8>,
    /// Calls of the vendor's own tools.
    pub hosted: HostedCalls,
    /// The class of service that the vendor says it was served with.
    pub billed_as: BilledAs,
    /// The vendor kept the request in one region, at its price for that.
    pub in_region: bool,
    /// Something in it is billed, and unknown here.
    pub is_incomplete: bool,
    /// How all this is known.
    pub basis: Basis,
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
    pub fn total(self) -> u64 {
        self.prompt.saturating_add(self.completion)
    }

    /// The most that a call can have used: all of `most`, and written whatever was not read.
    pub fn at_most(prompt_counted: u64, most: u64) -> Self {
        let prompt = prompt_counted.min(most);
        Self { prompt, completion: most - prompt, ..Self::default() }
    }

    /// Believes what an upstream reports, up to what a call can use: a vendor's own tools call the model several times in one
    /// request. Above that it counts as [`Self::at_most`], so that a nonsense value cannot put a pool in debt for ever.
    pub fn bounded(self, prompt_counted: u64, most: u64) -> Self {
        let HostedCalls { web_searches, file_searches, code_runs } = self.hosted;
        if self.total() > TOKENS_MAX || web_searches.max(file_searches).max(code_runs) > HOSTED_MAX {
            let Self { billed_as, in_region, .. } = self;
            return Self { billed_as, in_region, basis: Basis::Implausible, ..Self::at_most(prompt_counted, most) };
        }
        Self {
            cached: self.cached.min(self.prompt),
            cache_written: self.cache_written.min(self.prompt),
            cache_written_long: self.cache_written_long.min(self.prompt),
            reasoning: self.reasoning.min(self.completion),
            media_prompt: self.media_prompt.min(self.prompt),
            media_completion: self.media_completion.min(self.completion),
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
        let HostedCalls { web_searches, file_searches, code_runs } = tokens.hosted;
        let hosted = HostedCalls {
            web_searches: self.hosted.web_searches.max(web_searches),
            file_searches: self.hosted.file_searches.max(file_searches),
            code_runs: self.hosted.code_runs.max(code_runs),
        };
        Usage {
            hosted,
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
        assert_eq!(told.bounded(10, 100), Usage { cached: 9_000_000, ..told });
        let worst = Usage { prompt: 10, completion: 90, basis: Basis::Implausible, ..Usage::default() };
        assert_eq!(Usage { completion: 1_000_001, ..told }.bounded(10, 100), worst);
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
