//! The built-in upstream for development. It returns deterministic responses, streamed or not, with usage in OpenAI's
//! format and without using the network.

use super::UpstreamResponse;
use bytes::Bytes;
use dialects::json;
use dialects::tokens::TokenSource;
use futures_util::StreamExt;
use gateway_config::Tokenizer;
use http::Response;
use http::header::{CONTENT_TYPE, HeaderValue};
use http_body::Frame;
use http_body_util::StreamBody;
use serde::Deserialize;
use serde_json::value::RawValue;
use serde_json::{Value, json};
use std::convert::Infallible;
use std::time::Duration;

const TOKENIZER: Tokenizer = Tokenizer::O200kBase;

/// A function that imitates real models. If it returns `None`, the built-in upstream responds as usual.
pub type Simulator = fn(&SimulatedRequest<'_>) -> Option<Simulation>;

/// The parts of a request that a [`Simulator`] receives.
#[derive(Clone, Copy, Debug)]
pub struct SimulatedRequest<'a> {
    pub model: &'a str,
    /// The text of the last message.
    pub prompt: &'a str,
    pub prompt_tokens: u64,
    pub output_max: Option<u64>,
}

/// The text and the timing of a simulated response.
#[derive(Debug)]
pub struct Simulation {
    pub text: String,
    pub first_token: Duration,
    pub token_interval: Duration,
    /// The share of the input tokens that are reported as cached.
    pub cached_percent: u64,
}

#[derive(Deserialize)]
struct LoopbackRequest<'a> {
    model: String,
    #[serde(borrow)]
    messages: Vec<&'a RawValue>,
    #[serde(default)]
    stream: Option<bool>,
    max_tokens: Option<u64>,
    max_completion_tokens: Option<u64>,
    n: Option<u64>,
    stream_options: Option<Value>,
}

/// Generates the built-in loopback model's response to a chat request, which echoes the last message. The response is
/// streamed if the request asks for that.
pub(super) fn respond(body: &[u8]) -> UpstreamResponse {
    let request: LoopbackRequest<'_> = match serde_json::from_slice(body) {
        Ok(request) => request,
        Err(cause) => {
            let error = json!({"error": {"message": format!("The loopback model cannot parse the request: {cause}."),
                "type": "invalid_request_error", "param": null, "code": null}});
            return response(400, "application/json", error.to_string().into());
        }
    };
    let (prompt, prompt_tokens) = request.prompt();
    let reply = Reply::new(&request, prompt_tokens, &format!("You said: {prompt}"));
    if request.stream == Some(true) {
        let events = reply.events(&request.model, request.wants_usage()).into_iter();
        let frames = events.map(|event| Ok::<_, Infallible>(Frame::data(Bytes::from(event))));
        let body = StreamBody::new(futures_util::stream::iter(frames));
        return response(200, "text/event-stream", reqwest::Body::wrap(body));
    }
    response(200, "application/json", reply.to_json(&request.model).to_string().into())
}

/// Generates a response with the text and the timing that `simulator` chooses.
pub(super) async fn simulate(body: Bytes, simulator: Simulator) -> UpstreamResponse {
    let Ok(request) = serde_json::from_slice::<LoopbackRequest<'_>>(&body) else { return respond(&body) };
    let (prompt, prompt_tokens) = request.prompt();
    let output_max = request.output_max();
    let asked = SimulatedRequest { model: &request.model, prompt: &prompt, prompt_tokens, output_max };
    let Some(simulation) = simulator(&asked) else { return respond(&body) };
    let cached_tokens = prompt_tokens * simulation.cached_percent / 100;
    let reply = Reply { cached_tokens, ..Reply::new(&request, prompt_tokens, &simulation.text) };
    let duration = simulation.token_interval * u32::try_from(reply.completion_tokens / reply.choices).unwrap_or(0);
    tokio::time::sleep(simulation.first_token).await;
    if request.stream != Some(true) {
        tokio::time::sleep(duration).await;
        return response(200, "application/json", reply.to_json(&request.model).to_string().into());
    }
    let events = reply.events(&request.model, request.wants_usage());
    let interval = duration.div_f64(events.len() as f64);
    let frames = futures_util::stream::iter(events).then(move |event| async move {
        tokio::time::sleep(interval).await;
        Ok::<_, Infallible>(Frame::data(Bytes::from(event)))
    });
    response(200, "text/event-stream", reqwest::Body::wrap(StreamBody::new(frames)))
}

fn response(status: u16, content_type: &'static str, body: reqwest::Body) -> UpstreamResponse {
    let mut response = Response::new(body);
    *response.status_mut() = http::StatusCode::from_u16(status).expect("a status of ours is valid");
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    response
}

struct Reply {
    words: Vec<String>,
    finish: &'static str,
    choices: u64,
    prompt_tokens: u64,
    cached_tokens: u64,
    completion_tokens: u64,
}

impl LoopbackRequest<'_> {
    /// Returns the text of the last message, and the number of tokens in all messages.
    fn prompt(&self) -> (String, u64) {
        let mut last_text = String::new();
        let mut prompt_tokens = 0;
        for message in &self.messages {
            last_text.clear();
            json::visit_texts(message.get(), &mut |piece| match piece {
                TokenSource::Text(text) => {
                    prompt_tokens += dialects::tokens::count(TOKENIZER, text);
                    last_text.push_str(text);
                }
                _ => prompt_tokens += 1,
            });
        }
        (last_text, prompt_tokens)
    }

    fn output_max(&self) -> Option<u64> {
        self.max_completion_tokens.or(self.max_tokens)
    }

    fn wants_usage(&self) -> bool {
        self.stream_options.as_ref().is_some_and(|options| options["include_usage"] == true)
    }
}

impl Reply {
    fn new(request: &LoopbackRequest<'_>, prompt_tokens: u64, text: &str) -> Self {
        let output_max = request.output_max().unwrap_or(u64::MAX);
        let mut words = Vec::new();
        let mut tokens = 0;
        let mut finish = "stop";
        for word in text.split_inclusive(' ') {
            let more = dialects::tokens::count(TOKENIZER, word);
            if tokens + more > output_max {
                finish = "length";
                break;
            }
            tokens += more;
            words.push(word.to_owned());
        }
        let choices = request.n.unwrap_or(1).clamp(1, 128);
        Self { words, finish, choices, prompt_tokens, cached_tokens: 0, completion_tokens: tokens * choices }
    }

    fn usage(&self) -> Value {
        let mut usage = json!({
            "prompt_tokens": self.prompt_tokens,
            "completion_tokens": self.completion_tokens,
            "total_tokens": self.prompt_tokens + self.completion_tokens,
        });
        if self.cached_tokens > 0 {
            usage["prompt_tokens_details"] = json!({ "cached_tokens": self.cached_tokens });
        }
        usage
    }

    fn to_json(&self, model: &str) -> Value {
        let content = self.words.concat();
        let choice = |index| {
            json!({"index": index, "finish_reason": self.finish, "logprobs": null,
                "message": {"role": "assistant", "content": content, "refusal": null}})
        };
        let choices: Vec<Value> = (0..self.choices).map(choice).collect();
        json!({"id": "chatcmpl-loopback", "object": "chat.completion", "created": 0, "model": model,
            "choices": choices, "usage": self.usage()})
    }

    fn events(&self, model: &str, wants_usage: bool) -> Vec<String> {
        let mut events = Vec::new();
        let mut push = |choices: Value, usage: Option<Value>| {
            let mut chunk = json!({"id": "chatcmpl-loopback", "object": "chat.completion.chunk", "created": 0,
                "model": model, "choices": choices});
            if wants_usage {
                chunk["usage"] = usage.unwrap_or_default();
            }
            events.push(format!("data: {chunk}\n\n"));
        };
        for index in 0..self.choices {
            let delta = json!({"role": "assistant", "content": ""});
            push(json!([{"index": index, "delta": delta, "finish_reason": null}]), None);
            for word in &self.words {
                push(json!([{"index": index, "delta": {"content": word}, "finish_reason": null}]), None);
            }
            push(json!([{"index": index, "delta": {}, "finish_reason": self.finish}]), None);
        }
        if wants_usage {
            push(json!([]), Some(self.usage()));
        }
        events.push("data: [DONE]\n\n".to_owned());
        events
    }
}
