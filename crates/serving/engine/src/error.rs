//! Everything that can go wrong with a request, named by what the caller does next. Becomes HTTP in `envelope.rs` only.

use crate::refusal::{FREE_TIER, LimitOwner, Refusal, Shortfall};
use base::clock::wall_us;
use ledger::model::{Dimension, QuotaKind, QuotaUnit, QuotaWindow, Scope, ScopeKind};
use std::borrow::Cow;
use std::time::Duration;
use store::identity::{Amount, Dollars};
use store::written::moment;

/// Characters of a client's own text that a message repeats.
const SHOWN_CHARS_MAX: usize = 200;

/// Why a request gets no answer of an upstream.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The request is not understood; the client mends it.
    #[error("{message}")]
    Invalid {
        /// What is wrong.
        message: String,
        /// The field that is wrong.
        param: Option<Cow<'static, str>>,
    },
    /// Prompt and output together are longer than the model's context.
    #[error(
        "this model's maximum context length is {most} tokens, the request needs {needed} ({prompt} in the messages, {output} for the output)"
    )]
    ContextLength {
        /// What the model takes.
        most: u64,
        /// What the request needs in all.
        needed: u64,
        /// Of that, the prompt.
        prompt: u64,
        /// Of that, the output.
        output: u64,
    },
    /// No credential came with the request.
    #[error("no API key was given: send it as `Authorization: Bearer KEY`")]
    NoKey,
    /// The credential is unknown, revoked or expired; one message for all, so that a guesser learns nothing.
    #[error("incorrect API key provided")]
    BadKey,
    /// A token of the company's sign-in is not believed. What is wrong with it is no secret of this gateway.
    #[error("the token is refused: {why}")]
    BadToken {
        /// What is wrong with it.
        why: &'static str,
    },
    /// The request is not served for the person or the team that it names.
    #[error(transparent)]
    Payer(#[from] store::identity::PayerError),
    /// The key may not use this model.
    #[error("this API key may not use the model `{}`", short(model))]
    ModelNotAllowed {
        /// The model that was asked for.
        model: String,
    },
    /// No target of the model computes in the regions of the key's team.
    #[error("your team is bound to {regions}, and this model is not served there: ask for another one")]
    OutsideRegions {
        /// Those of the team.
        regions: String,
    },
    /// The key may not use these routes.
    #[error("this API key has no scope for `{group}`")]
    RouteNotAllowed {
        /// The group of routes.
        group: &'static str,
    },
    /// The client's address is not on the key's IP allow-lists.
    #[error(
        "This API key cannot be used from {address}. Connect from an allowed network, or ask an admin to change `allowed_ips`."
    )]
    AddressNotAllowed {
        /// The client's address, behind trusted proxies.
        address: String,
    },
    /// No pool serves this model.
    #[error("the model `{}` does not exist", short(model))]
    UnknownModel {
        /// The model that was asked for.
        model: String,
    },
    /// A budget holds, and nobody has said what this costs.
    #[error(
        "the model `{}` has no price for {kind}, so that a budget cannot count it: whoever runs the gateway sets one with `gateway price set {} {options}`, or with `--free` if it costs nothing",
        short(model),
        store::written::word(&short(model))
    )]
    NoPrice {
        /// The model that was asked for.
        model: String,
        /// The kind of call.
        kind: &'static str,
        /// What sets such a price.
        options: &'static str,
    },
    /// No target of the model has this kind of call.
    #[error(
        "the provider of the model `{}` has no {kind}: ask a model at a server that speaks as OpenAI does",
        short(model)
    )]
    NoSuchKind {
        /// The model that was asked for.
        model: String,
        /// The kind of call.
        kind: &'static str,
    },
    /// A filter outside is to look at answers, and cannot at those of a conversation by voice.
    #[error("firewall_blocked: a filter outside has to look at your answers, and cannot at a conversation by voice")]
    NotScreened,
    /// A WebSocket ends between two answers: its node stops, or it is an hour old.
    #[error("this connection ends: open a new one, and send the request there")]
    SocketEnds,
    /// The files of a form cannot be put on the disk.
    #[error("this node cannot take files at the moment: its disk is full or broken")]
    UploadUnwritten,
    /// The response that a request goes on from is not kept, or not whole.
    #[error("previous response with id '{}' not found", short(id))]
    UnknownPrevious {
        /// The id that was named.
        id: String,
    },
    /// The key has no such response.
    #[error("response with id '{}' not found", short(id))]
    UnknownResponse {
        /// The id that was named.
        id: String,
    },
    /// The caller has no such file or batch.
    #[error("no {what} with id '{}' was found", short(id))]
    UnknownObject {
        /// What was looked for.
        what: &'static str,
        /// The id that was named.
        id: String,
    },
    /// Files and batches cannot be reached.
    #[error("files and batches cannot be reached at the moment: {why}")]
    BatchesUnavailable {
        /// Which part fails.
        why: &'static str,
    },
    /// Another request had the same idempotency key.
    #[error("this Idempotency-Key was used for another request")]
    KeyReused,
    /// A request had this idempotency key, and its answer is not to be had.
    #[error(
        "what became of the request with this Idempotency-Key is unknown: its node cannot be reached, or did not keep the answer"
    )]
    OutcomeUnknown,
    /// Who answers under an idempotency key cannot be decided.
    #[error("an Idempotency-Key cannot be checked at the moment")]
    KeysUndecided,
    /// Responses that are kept cannot be reached.
    #[error("responses that are kept cannot be reached at the moment")]
    ResponsesUnavailable,
    /// The group has rules for its firewall that this node does not know yet, or a filter that they ask does not answer.
    #[error("the firewall cannot check this at the moment; try again")]
    RulesUnavailable,
    /// A rule on requests refuses it.
    #[error("{problem}")]
    Rule {
        /// The code by which programs know the rule.
        code: &'static str,
        /// What is wrong, for the caller.
        problem: String,
    },
    /// No such route.
    #[error("unknown request URL: {} {}", short(method), short(path))]
    UnknownRoute {
        /// The request's method.
        method: String,
        /// The request's path.
        path: String,
    },
    /// The route exists, for other methods.
    #[error("the method {} is not allowed here", short(method))]
    MethodNotAllowed {
        /// The request's method.
        method: String,
    },
    /// There is no WebSocket here.
    #[error("there is no WebSocket at this address: send the request with POST")]
    NoWebSocket,
    /// The headers are over a limit.
    #[error("the request's headers are too large: at most {bytes} bytes in all, and {count} of them")]
    HeadersTooLarge {
        /// The limit on all of them together, in bytes.
        bytes: usize,
        /// The limit on their number.
        count: usize,
    },
    /// The body is over the limit.
    #[error("the request body is larger than {limit} bytes")]
    BodyTooLarge {
        /// The limit, in bytes.
        limit: usize,
    },
    /// The request and its parsed form exceed the share of the memory budget that one key can use.
    #[error(
        "This request needs about {} MiB of memory to process, but one API key can use at most {} MiB. Split the request, or ask an admin to \
         raise `http.max_bodies_mb`.",
        needed.div_ceil(1 << 20),
        limit >> 20
    )]
    NeedsTooMuchMemory {
        /// The estimate, in bytes.
        needed: usize,
        /// The limit, in bytes.
        limit: usize,
    },
    /// Requests that wait or run have taken the memory that bodies may have.
    #[error("{} at the moment; try again in {:.3} s", no_memory(*is_of_key), retry_after.as_secs_f64())]
    NoMemory {
        /// Whether those of this key alone have.
        is_of_key: bool,
        /// When there may be room.
        retry_after: Duration,
    },
    /// The client did not send its body in time.
    #[error("the request body did not arrive in time")]
    BodyTimeout,
    /// The client's body broke off.
    #[error("the request body broke off")]
    BodyBroken,
    /// Admission said no.
    #[error("{}", refusal(.0))]
    Refused(Refusal),
    /// The key stores cannot be reached and no layer knows the key.
    #[error("the key cannot be checked at the moment: no store of keys answers")]
    KeysUnavailable,
    /// This node's own books cannot be written; nothing was sent upstream.
    #[error("this node cannot record usage at the moment: its disk is full or broken")]
    JournalUnavailable,
    /// The node is stopping.
    #[error("this node is shutting down")]
    Draining,
    /// The upstream says that its own limit is used up; it was not called.
    #[error("the upstream is at its own rate limit; try again in {:.3} s", retry_after.as_secs_f64())]
    UpstreamBusy {
        /// When it may take the request.
        retry_after: Duration,
    },
    /// The provider's account has nothing left to pay with; it was not called.
    #[error("the provider's account has nothing left to pay with; whoever runs the gateway has to top it up")]
    UpstreamWithoutCredit,
    /// The upstream has failed too often lately; it was not called.
    #[error("the upstream has failed and is not called; try again in {:.3} s", retry_after.as_secs_f64())]
    CircuitOpen {
        /// When it may be called again.
        retry_after: Duration,
    },
    /// The process may open no more files, and a connection is one.
    #[error("this node has no room for another connection at the moment")]
    NoRoom,
    /// The upstream does not take the gateway's own key. The client's was right.
    #[error("the provider of this model refuses the gateway's key; whoever runs the gateway has to change it")]
    UpstreamKey,
    /// The cloud of the upstream gives the gateway no token; it was not called.
    #[error("the gateway has no token for the cloud of this model; `gateway doctor` tells whoever runs it why")]
    UpstreamToken,
    /// Nothing says in which project of Google the upstream is; it was not called.
    #[error("the gateway knows no project at Google for this model; whoever runs it has to set `project`")]
    UpstreamProject,
    /// No connection to the upstream, or it broke before an answer.
    #[error("the upstream cannot be reached")]
    UpstreamUnreachable,
    /// The upstream did not answer in time; whether it worked on the request is unknown.
    #[error("the upstream did not answer in time")]
    UpstreamTimeout,
    /// The node was too slow to send the request within its admission, several times in a row.
    #[error("This gateway node is overloaded and could not send the request in time. Try again in 1 s.")]
    NodeOverloaded,
    /// The node was short of CPU, and rejected the request without reading its body.
    #[error("This gateway node is overloaded and did not process the request. Try again in 1 s.")]
    Shed,
    /// The upstream had just closed the connection that the call took.
    #[error("the upstream closed the connection")]
    UpstreamClosed,
    /// The upstream broke the call off.
    #[error("the upstream's answer broke off")]
    UpstreamCut,
    /// The upstream's answer cannot be used.
    #[error("the upstream's answer {0}")]
    UpstreamBroken(&'static str),
    /// Nobody on the marketplace can serve this, or this caller.
    #[error("no supplier on the marketplace serves this: {why}")]
    NoSupplier {
        /// Why not.
        why: String,
    },
    /// A buyer's pass, or its signature under the request, is not good here.
    #[error("{why}")]
    BadPass {
        /// Why not.
        why: String,
    },
    /// What a buyer's pass pays for is used up.
    #[error("this pass is spent: discover again")]
    PassSpent,
    /// A buyer's answer ended, since one of the gateway's own requests needs its place.
    #[error("the supplier needs this capacity itself; try another one")]
    TakenBack,
    /// A bug of the gateway.
    #[error("the gateway failed; the request id finds the cause in its log")]
    Internal,
}

impl From<dialects::Error> for Error {
    fn from(error: dialects::Error) -> Self {
        match error {
            dialects::Error::Invalid { message, param } => Self::Invalid { message, param },
        }
    }
}

impl Error {
    /// A request that is not understood because of one field.
    pub fn invalid(param: impl Into<Cow<'static, str>>, message: impl Into<String>) -> Self {
        Self::Invalid { message: message.into(), param: Some(param.into()) }
    }

    /// When a new try may succeed, as far as anyone knows.
    pub fn retry_after(&self) -> Option<Duration> {
        match self {
            Self::Refused(
                Refusal::QueueFull { retry_after, .. }
                | Refusal::QueueTimeout { retry_after, .. }
                | Refusal::Tenant { retry_after, .. }
                | Refusal::Held { retry_after, .. }
                | Refusal::Unavailable { retry_after },
            )
            | Self::UpstreamBusy { retry_after }
            | Self::NoMemory { retry_after, .. }
            | Self::CircuitOpen { retry_after } => Some(*retry_after),
            Self::Refused(Refusal::UpgradePending)
            | Self::KeysUnavailable
            | Self::KeysUndecided
            | Self::ResponsesUnavailable
            | Self::BatchesUnavailable { .. }
            | Self::JournalUnavailable
            | Self::UploadUnwritten
            | Self::NoRoom
            | Self::NodeOverloaded
            | Self::Shed
            | Self::TakenBack
            | Self::Draining => Some(Duration::from_secs(1)),
            _ => None,
        }
    }
}

impl From<Refusal> for Error {
    fn from(refusal: Refusal) -> Self {
        Self::Refused(refusal)
    }
}

/// What a client sent, as far as a message repeats it: the beginning, and of a key in the wrong place only what names it.
pub fn short(text: &str) -> String {
    let long = text.char_indices().nth(SHOWN_CHARS_MAX).map(|(end, _)| end);
    let key = text.find("tok_").map(|at| at + 12).filter(|&end| end < text.len() && text.is_char_boundary(end));
    match long.into_iter().chain(key).min() {
        Some(end) => format!("{}...", &text[..end]),
        None => text.to_owned(),
    }
}

fn no_memory(is_of_key: bool) -> &'static str {
    match is_of_key {
        true => "this API key has as many large requests waiting or running as this node takes of one",
        false => "this node has as many large requests waiting or running as it takes",
    }
}

fn refusal(refusal: &Refusal) -> String {
    let seconds = |after: &Duration| after.as_secs_f64();
    match refusal {
        Refusal::QueueFull { retry_after, .. } => {
            format!("the model is at capacity and its queue is full; try again in {:.3} s", seconds(retry_after))
        }
        Refusal::QueueTimeout { retry_after, .. } => {
            format!("the model stayed at capacity; try again in {:.3} s", seconds(retry_after))
        }
        Refusal::Held { scope, .. } if scope.is_named_person() => {
            "Answers that are still being written hold the rest of your allowance. Try again when they have ended."
                .to_owned()
        }
        Refusal::Held { scope, dimension, retry_after } => {
            let of = match dimension {
                Dimension::Quota(kind) if kind.is_money() => "budget".into(),
                other => dimension_name(*other),
            };
            let (whose, after) = (whose(*scope), seconds(retry_after));
            format!("what is left of the {of} of {whose} is held by requests that run; try again in {after:.3} s")
        }
        Refusal::SessionEnded { name, why } => format!("the session {} has ended: {why}", short(name)),
        Refusal::Tenant { dimension: Dimension::Quota(kind), scope, retry_after, most, shortfall } => {
            spent_quota(*scope, *kind, *retry_after, *most, *shortfall)
        }
        Refusal::Tenant { retry_after, scope, .. } if scope.is_named_person() => {
            format!("You are asking faster than your allowance lets you. Try again in {} s.", retry_after.as_secs() + 1)
        }
        Refusal::Tenant { dimension, retry_after, scope, .. } => {
            let (name, whose) = (dimension_name(*dimension), whose(*scope));
            format!("rate limit reached on {name} of {whose}; try again in {:.3} s", seconds(retry_after))
        }
        Refusal::NeverFits { dimension, most, .. } if is_quota(*dimension) => {
            let is_money = matches!(dimension, Dimension::Quota(kind) if kind.is_money());
            let most = if is_money { Dollars(*most).to_string() } else { most.to_string() };
            format!("the request needs more than your quota of {most} {}", dimension_name(*dimension))
        }
        Refusal::NeverFits { most, of: LimitOwner::UncheckedKeys, .. } => {
            format!("the request is too large: while the gateway cannot look keys up, one takes {most} tokens at most")
        }
        Refusal::NeverFits { dimension, most, of } => {
            let (of, is_of_caller) = match of {
                LimitOwner::Caller(scope) => (whose(*scope), true),
                _ => ("this model", false),
            };
            let larger = larger_limit(*dimension, is_of_caller);
            let (unit, fix) = match dimension {
                Dimension::Tokens => ("tokens", "Shorten the prompt or lower `max_tokens`"),
                Dimension::InputTokens => ("input tokens", "Shorten the prompt"),
                Dimension::OutputTokens => ("output tokens", "Lower `max_tokens`"),
                _ => return format!("The limit of {of} allows no requests. Ask an administrator to raise {larger}."),
            };
            format!(
                "The request is too large for the rate limit of {of}, which allows at most {most} {unit} in one request. \
                 {fix}, or ask an administrator to raise {larger}."
            )
        }
        Refusal::UpgradePending => {
            "This API key has a limit that the cluster cannot enforce until its upgrade is finalized. Ask an administrator to run `gateway cluster upgrade finalize`.".to_owned()
        }
        Refusal::Unavailable { .. } => {
            "This gateway node cannot check limits right now because it is starting or has no contact with the cluster leader. Try again in 1 s.".to_owned()
        }
    }
}

/// Says of which quota too little is left, and what helps.
fn spent_quota(
    scope: Scope,
    kind: QuotaKind,
    anew_in: Duration,
    most: Option<u64>,
    shortfall: Option<Shortfall>,
) -> String {
    let name = dimension_name(Dimension::Quota(kind));
    let amount = |amount: u64| match kind.is_money() {
        true => Amount(i64::try_from(amount).unwrap_or(i64::MAX)).to_string().trim_end_matches(".00").to_owned(),
        false => amount.to_string(),
    };
    let which = match most {
        // As `$20 per month`, or `200000 tokens per day`.
        Some(most) if kind.is_money() => format!("{}{}", amount(most), name.trim_start_matches("US dollars")),
        Some(most) => format!("{most} {name}"),
        None => name.into_owned(),
    };
    let anew = match kind.window() {
        QuotaWindow::Total => String::new(),
        _ => format!(". It begins anew at {} UTC", minute(anew_in)),
    };
    // No waiting helps a request that needs more than all of it.
    let too_large = shortfall.filter(|of| most.is_some_and(|most| of.needed > most)).map(|of| amount(of.needed));
    let rest = shortfall.filter(|of| of.left > 0).map(|of| (amount(of.left), amount(of.needed)));
    // A chat server shows it as it is, to somebody who knows of no gateway.
    if scope.is_named_person() {
        const MORE: &str = "For more, ask whoever runs this service.";
        return match (too_large, rest) {
            (Some(needed), _) => {
                format!(
                    "This conversation needs {needed}, more than your whole allowance of {which}. Begin a shorter one, or choose another model. {MORE}"
                )
            }
            (_, Some((left, needed))) => {
                format!(
                    "You have {left} left of your allowance of {which}, and this conversation needs {needed}{anew}. {MORE}"
                )
            }
            _ => format!("You have reached your allowance of {which}{anew}. {MORE}"),
        };
    }
    // Clients know a spent quota by OpenAI's first words.
    let begin = format!("you exceeded your current quota of {which}: it is that of {}", whose(scope));
    match (too_large, rest) {
        (Some(needed), _) => {
            format!("{begin}. This request alone needs {needed}: make it shorter, or have the quota raised")
        }
        (_, Some((left, needed))) => format!("{begin}. This request needs {needed}, and only {left} is left{anew}"),
        _ => format!("{begin}{anew}"),
    }
}

/// The setting that lets larger requests pass, of a model or of a key, a user or a team.
fn larger_limit(dimension: Dimension, is_of_caller: bool) -> &'static str {
    match (dimension, is_of_caller) {
        (Dimension::Tokens, false) => "`max_tokens_per_min` or `burst_tokens`",
        (Dimension::Tokens, true) => "`tpm` or `burst_tokens`",
        (Dimension::InputTokens, false) => "`max_input_tokens_per_min`",
        (Dimension::InputTokens, true) => "`input_tpm`",
        (Dimension::OutputTokens, false) => "`max_output_tokens_per_min`",
        (Dimension::OutputTokens, true) => "`output_tpm`",
        (Dimension::Requests, _) => "`burst_requests`",
        (Dimension::Concurrent, false) => "`max_concurrent`",
        (Dimension::Concurrent, true) => "`concurrency`",
        (Dimension::Quota(_), _) => "quota",
    }
}

/// The minute in which a time is over: windows of quotas begin with one.
fn minute(after: Duration) -> String {
    const MINUTE_US: u64 = 60_000_000;
    let at = wall_us().saturating_add(u64::try_from(after.as_micros()).unwrap_or(u64::MAX));
    let at = at.saturating_add(MINUTE_US / 2) / MINUTE_US * MINUTE_US;
    moment(at).get(..16).unwrap_or_default().replace('T', " ")
}

/// Whose limit it is, as its client knows them.
fn whose(scope: Scope) -> &'static str {
    match scope.kind {
        _ if scope == FREE_TIER => "all requests to the marketplace (provider.marketplace.free_tier_limit)",
        ScopeKind::Key if scope.is_of_models() => "this API key for this model",
        ScopeKind::User if scope.is_of_models() => "your user for this model",
        ScopeKind::Team if scope.is_of_models() => "your team for this model",
        ScopeKind::Key => "this API key",
        ScopeKind::User => "your user",
        ScopeKind::Team => "your team",
        ScopeKind::Session => "this session",
    }
}

/// Whether a limit is a quota: once it is used up, no retry helps before its window ends.
pub(crate) fn is_quota(dimension: Dimension) -> bool {
    matches!(dimension, Dimension::Quota(_))
}

fn dimension_name(dimension: Dimension) -> Cow<'static, str> {
    let quota = match dimension {
        Dimension::Requests => return "requests".into(),
        Dimension::Tokens => return "tokens".into(),
        Dimension::Concurrent => return "concurrent requests".into(),
        Dimension::InputTokens => return "tokens of prompts".into(),
        Dimension::OutputTokens => return "tokens of answers".into(),
        Dimension::Quota(kind) => kind,
    };
    let unit = match quota.unit() {
        QuotaUnit::Tokens => "tokens",
        QuotaUnit::Money => "US dollars",
        QuotaUnit::Requests => "requests",
    };
    let window = match quota.window() {
        QuotaWindow::Hour => "per hour",
        QuotaWindow::Day => "per day",
        QuotaWindow::Week => "per week",
        QuotaWindow::Month => "per month",
        QuotaWindow::Total => "in all",
    };
    format!("{unit} {window}").into()
}
