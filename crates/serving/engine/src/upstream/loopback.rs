//! The built-in upstream for development. It returns deterministic responses, streamed or not, with usage in OpenAI's
//! format and without using the network.

use super::UpstreamResponse;
use bytes::Bytes;
use dialects::json;
use dialects::tokens::TokenSource;
use gateway_config::Tokenizer;
use http::Response;
use http::header::{CONTENT_TYPE, HeaderValue};
use http_body::Frame;
use http_body_util::StreamBody;
use serde::Deserialize;
use serde_json::value::RawValue;
use serde_json::{Value, json};
use std::convert::Infallible;

const TOKENIZER: Tokenizer = Tokenizer::O200kBase;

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
    let reply = Reply::for_request(&request);
    if request.stream == Some(true) {
        let wants_usage = request.stream_options.as_ref().is_some_and(|options| options["include_usage"] == true);
        let events = reply.events(&request.model, wants_usage).into_iter();
        let frames = events.map(|event| Ok::<_, Infallible>(Frame::data(Bytes::from(event))));
        let body = StreamBody::new(futures_util::stream::iter(frames));
        return response(200, "text/event-stream", reqwest::Body::wrap(body));
    }
    response(200, "application/json", reply.to_json(&request.model).to_string().into())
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
    completion_tokens: u64,
}

impl Reply {
    fn for_request(request: &LoopbackRequest<'_>) -> Self {
        let mut last_text = String::new();
        let mut prompt_tokens = 0;
        for message in &request.messages {
            last_text.clear();
            json::visit_texts(message.get(), &mut |piece| match piece {
                TokenSource::Text(text) => {
                    prompt_tokens += TOKENIZER.count(text);
                    last_text.push_str(text);
                }
                _ => prompt_tokens += 1,
            });
        }
        let text = format!("You said: {last_text}");
        let output_max = request.max_completion_tokens.or(request.max_tokens).unwrap_or(u64::MAX);
        let mut words = Vec::new();
        let mut tokens = 0;
        let mut finish = "stop";
        for word in text.split_inclusive(' ') {
            let more = TOKENIZER.count(word);
            if tokens + more > output_max {
                finish = "length";
                break;
            }
            tokens += more;
            words.push(word.to_owned());
        }
        let choices = request.n.unwrap_or(1).clamp(1, 128);
        Self { words, finish, choices, prompt_tokens, completion_tokens: tokens * choices }
    }

    fn usage(&self) -> Value {
        json!({
            "prompt_tokens": self.prompt_tokens,
            "completion_tokens": self.completion_tokens,
            "total_tokens": self.prompt_tokens + self.completion_tokens,
        })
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
