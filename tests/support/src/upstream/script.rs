//! Scripts that define the behavior of the scripted upstream. They are plain data, shared by test code and the control
//! routes.

use super::rate_limits::ProviderLimits;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// An ordered list of response rules. The first matching rule applies, and `otherwise` handles all other requests.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Script {
    /// The rules, in the order in which they are tried.
    pub rules: Vec<Rule>,
    /// The response to send when no rule matches.
    pub otherwise: Reply,
    /// The models that `GET /v1/models` lists.
    pub models: Vec<String>,
    /// The provider's rate limits. Requests over a limit receive 429 instead of the scripted response.
    pub allowance: Option<ProviderLimits>,
}

impl Default for Script {
    fn default() -> Self {
        Self { rules: Vec::new(), otherwise: Reply::default(), models: vec!["gpt-4".to_owned()], allowance: None }
    }
}

impl From<Reply> for Script {
    fn from(otherwise: Reply) -> Self {
        Self { otherwise, ..Self::default() }
    }
}

impl Script {
    /// Adds a rule that responds to requests for `model` with `reply`.
    #[must_use]
    pub fn on_model(self, model: &str, reply: Reply) -> Self {
        self.rule(Rule { model: Some(model.to_owned()), ..Rule::match_all(reply) })
    }

    /// Adds a rule that responds with `reply` to requests whose body contains `text`.
    #[must_use]
    pub fn on_body(self, text: &str, reply: Reply) -> Self {
        self.rule(Rule { body_contains: Some(text.to_owned()), ..Rule::match_all(reply) })
    }

    /// Adds a rule that responds to the next `times` requests with `reply`. The rest of the script applies afterward.
    #[must_use]
    pub fn first(self, times: u64, reply: Reply) -> Self {
        self.rule(Rule { times: Some(times), ..Rule::match_all(reply) })
    }

    /// Sets the provider's rate limits.
    #[must_use]
    pub fn with_limits(self, limits: ProviderLimits) -> Self {
        Self { allowance: Some(limits), ..self }
    }

    /// Appends a rule after the existing rules.
    #[must_use]
    pub fn rule(mut self, rule: Rule) -> Self {
        self.rules.push(rule);
        self
    }
}

/// A rule in a [`Script`], with match conditions and a response. An unset condition matches every request.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Rule {
    /// The model that a request must specify.
    pub model: Option<String>,
    /// Text that the request body must contain.
    pub body_contains: Option<String>,
    /// The lowercase name and the value of a header that the request must have.
    pub header: Option<(String, String)>,
    /// The maximum number of requests to which the rule applies.
    pub times: Option<u64>,
    /// The response to send.
    pub reply: Reply,
}

impl Rule {
    /// Creates a rule that matches every request.
    pub fn match_all(reply: Reply) -> Self {
        Self { reply, ..Self::default() }
    }
}

/// The scripted response to one request.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Reply {
    /// The overall behavior, such as responding, hanging or disconnecting.
    pub act: ReplyAction,
    /// The name of a gate (a semaphore that the test controls). Nothing is written until the test releases the gate.
    pub hold: Option<String>,
    /// The delay before the response headers.
    pub head_delay_ms: u64,
    /// The delay before each content chunk of a stream.
    pub chunk_delay_ms: u64,
    /// The time over which a stream's content chunks are evenly spread. A non-streaming response waits this long before
    /// its headers.
    pub spread_ms: u64,
    /// The number of output tokens per choice, up to the request's limit. The default is the request's limit.
    pub output_tokens: Option<u64>,
    /// The number of output tokens in each content chunk of a stream.
    pub tokens_per_chunk: u64,
    /// The number of input tokens to report. The default is a quarter of the byte length of `messages`.
    pub prompt_tokens: Option<u64>,
    /// The accuracy of the reported usage.
    pub usage: Usage,
    /// The response text, which is sent in one chunk. The default is one word per output token.
    pub text: Option<String>,
    /// The tool calls that follow the text, each as ID, name and JSON arguments.
    pub tools: Vec<(String, String, String)>,
    /// Whether the lines of a stream end with CRLF.
    pub crlf: bool,
    /// Whether to omit `data: [DONE]`.
    pub no_done: bool,
    /// The size of the HTTP chunks into which a stream is split. Each chunk is written separately, and a size of 1
    /// splits every multibyte UTF-8 character.
    pub split_bytes: Option<usize>,
    /// Additional response headers.
    pub headers: Vec<(String, String)>,
}

impl Default for Reply {
    fn default() -> Self {
        Self {
            act: ReplyAction::Answer,
            hold: None,
            head_delay_ms: 0,
            chunk_delay_ms: 0,
            spread_ms: 0,
            output_tokens: None,
            tokens_per_chunk: 1,
            prompt_tokens: None,
            usage: Usage::Honest,
            text: None,
            tools: Vec::new(),
            crlf: false,
            no_done: false,
            split_bytes: None,
            headers: Vec::new(),
        }
    }
}

/// The action that the upstream takes for a request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ReplyAction {
    /// Sends a normal response.
    Answer,
    /// Sends the given status code with a custom body or an OpenAI error envelope.
    Status {
        /// The HTTP status code.
        status: u16,
        /// The body to send verbatim, or `None` for the error envelope.
        body: Option<String>,
    },
    /// Sends nothing and waits for the client to disconnect.
    Hang,
    /// Sends the headers and `chunks` content chunks (half the body if not streaming), and then hangs.
    HangAfter {
        /// The number of content chunks to send first.
        chunks: u64,
    },
    /// Sends the headers and `chunks` content chunks (half the body if not streaming), and then closes the connection.
    CutAfter {
        /// The number of content chunks to send first.
        chunks: u64,
        /// Whether to close the connection with a TCP reset.
        reset: bool,
    },
    /// Sends `chunks` content chunks and a `data: {"error":..}` event, and then ends the stream.
    ErrorAfter {
        /// The number of content chunks to send first.
        chunks: u64,
    },
    /// Closes the connection without sending anything.
    Close,
    /// Sends raw bytes instead of an HTTP response, and then closes the connection.
    Raw {
        /// The bytes to send.
        bytes: Vec<u8>,
    },
}

/// The token usage that a response reports.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Usage {
    /// Reports the tokens that were actually sent.
    Honest,
    /// Omits the usage.
    Missing,
    /// Reports the actual output tokens plus this offset, which may be negative.
    Off(i64),
    /// Sends this value in place of the usage object.
    Raw(serde_json::Value),
}

impl Reply {
    /// Creates a normal response with `output` output tokens.
    pub fn tokens(output: u64) -> Self {
        Self { output_tokens: Some(output), ..Self::default() }
    }

    /// Creates an error response with an OpenAI error envelope.
    pub fn status(status: u16) -> Self {
        Self { act: ReplyAction::Status { status, body: None }, ..Self::default() }
    }

    /// Creates a 429 response with a `Retry-After` header.
    pub fn rate_limited(retry_after_s: u64) -> Self {
        Self::status(429).header("retry-after", &retry_after_s.to_string())
    }

    /// Creates a reply that hangs without sending anything.
    pub fn hang() -> Self {
        Self { act: ReplyAction::Hang, ..Self::default() }
    }

    /// Creates a response that disconnects after `chunks` content chunks, or halfway through a non-streaming body.
    pub fn cut_after(chunks: u64) -> Self {
        Self { act: ReplyAction::CutAfter { chunks, reset: false }, ..Self::default() }
    }

    /// Creates a reply whose bytes are not valid HTTP.
    pub fn garbage() -> Self {
        Self {
            act: ReplyAction::Raw { bytes: b"\x16\x03\x01\xff\xfe garbage \x00\r\n\r\n".to_vec() },
            ..Self::default()
        }
    }

    /// Creates a 200 response whose body is not valid JSON.
    pub fn garbage_json() -> Self {
        Self::raw_body("application/json", "{\"id\": \"chatcmpl-1\", \"choices\": [{oops")
    }

    /// Creates a 200 response with exactly this body.
    pub fn raw_body(content_type: &str, body: &str) -> Self {
        let reply = Self { act: ReplyAction::Status { status: 200, body: Some(body.to_owned()) }, ..Self::default() };
        reply.header("content-type", content_type)
    }

    /// Creates a response whose content is a single line of `bytes` bytes.
    pub fn giant_line(bytes: usize) -> Self {
        Self::default().text("x".repeat(bytes))
    }

    /// Creates a response with 2-, 3- and 4-byte characters that sends each byte in a separate HTTP chunk.
    pub fn split_utf8() -> Self {
        Self { split_bytes: Some(1), ..Self::default().text("zażółć gęślą jaźń, 漢字, 🙂") }
    }

    /// Holds the response at the `main` gate until [`super::Upstream::release`] releases it.
    #[must_use]
    pub fn held(self) -> Self {
        self.held_at("main")
    }

    /// Holds the response at the named gate.
    #[must_use]
    pub fn held_at(mut self, gate: &str) -> Self {
        self.hold = Some(gate.to_owned());
        self
    }

    /// Adds a response header.
    #[must_use]
    pub fn header(mut self, name: &str, value: &str) -> Self {
        self.headers.push((name.to_owned(), value.to_owned()));
        self
    }

    /// Sets the response text.
    #[must_use]
    pub fn text(mut self, text: impl Into<String>) -> Self {
        self.text = Some(text.into());
        self
    }

    /// Adds a tool call. `arguments` must be JSON.
    #[must_use]
    pub fn tool(mut self, id: &str, name: &str, arguments: &str) -> Self {
        self.tools.push((id.to_owned(), name.to_owned(), arguments.to_owned()));
        self
    }

    /// Sets the accuracy of the reported usage.
    #[must_use]
    pub fn usage(mut self, usage: Usage) -> Self {
        self.usage = usage;
        self
    }

    /// Sets the number of input tokens to report.
    #[must_use]
    pub fn prompt_tokens(mut self, tokens: u64) -> Self {
        self.prompt_tokens = Some(tokens);
        self
    }

    /// Sets the delay before the response headers.
    #[must_use]
    pub fn head_delay(mut self, delay: Duration) -> Self {
        self.head_delay_ms = millis(delay);
        self
    }

    /// Sets the delay before each content chunk.
    #[must_use]
    pub fn chunk_delay(mut self, delay: Duration) -> Self {
        self.chunk_delay_ms = millis(delay);
        self
    }

    /// Spreads the content over the duration `over`, in chunks of `tokens_per_chunk` tokens.
    #[must_use]
    pub fn spread(mut self, over: Duration, tokens_per_chunk: u64) -> Self {
        self.spread_ms = millis(over);
        self.tokens_per_chunk = tokens_per_chunk;
        self
    }
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}
