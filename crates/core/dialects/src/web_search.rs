//! Reads a request whose only tool is its provider's web search, and writes search results as the response to it.

use crate::chat::{Block, Event, Format, ModelResponse, Part, Role, StopReason, Usage};
use crate::fields::{Members, type_error};
use crate::json::iter_elements;
use crate::json_edit::value_at;
use crate::provider_tools::{self, SEARCH_ID_PREFIX, ToolKind};
use crate::request_outline::RequestOutline;
use crate::{Error, ResponseMeta, Wire, Writer, read_request, sse, write_response};
use serde_json::{Value, json};
use simdutf8::basic::from_utf8;

/// The words that Claude Code puts before its query.
const QUERY_PREFIX: &str = "Perform a web search for the query: ";

/// The maximum number of domains in a filter, as at OpenAI. Each domain is compared with every result.
const DOMAINS_MAX: usize = 100;

/// What a client searches for.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Search {
    /// The text to search for.
    pub query: String,
    /// The only domains from which results may come, unless the list is empty. Each can have a path.
    pub allowed_domains: Vec<String>,
    /// The domains from which no result may come.
    pub blocked_domains: Vec<String>,
}

/// One search result.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Hit {
    /// The page's title.
    pub title: String,
    /// The page's address. It is empty for text that the search engine added itself.
    pub url: String,
    /// The complete text of the result, for the model to read.
    pub text: String,
}

fn tools<'a>(outline: &RequestOutline, body: &'a [u8]) -> impl Iterator<Item = &'a str> {
    outline.tool_lists(body).flat_map(|list| iter_elements(from_utf8(list).unwrap_or_default()))
}

/// Returns whether the only tool of a request is its provider's web search, and the model is allowed to call it.
pub fn is_only_tool(outline: &RequestOutline, body: &[u8]) -> bool {
    // In Gemini's format, one element can contain several tools. Chat Completions has a separate field for search.
    let size = |tool| Members::parse(tool).filter(|_| outline.wire == Wire::Gemini).map_or(1, |tool| tool.0.len());
    if tools(outline, body).take(2).map(size).sum::<usize>() != usize::from(outline.wire != Wire::Chat) {
        return false;
    }
    let choice = || value_at(from_utf8(body).ok()?, &["tool_choice"]);
    matches!(&provider_tools::find(outline, body)[..], [tool] if tool.kind == Some(ToolKind::WebSearch))
        && choice().is_none_or(|choice| value_at(choice, &["type"]).unwrap_or(choice) != "\"none\"")
}

impl Search {
    /// Reads a request for which [`is_only_tool`] is true.
    ///
    /// # Errors
    /// Returns an error if the request is more than a query, so that search results cannot answer it.
    pub fn read(outline: &RequestOutline, body: &[u8]) -> Result<Self, Error> {
        let request = read_request(outline.wire, from_utf8(body).unwrap_or_default())?;
        let mut texts = Vec::new();
        for turn in request.turns.iter().filter(|turn| turn.role != Role::System) {
            for part in &turn.parts {
                match part {
                    Part::Text(text) if turn.role == Role::User && request.format == Format::Text => {
                        texts.push(text.decode());
                    }
                    Part::CacheBreakpoint(_) => {}
                    _ => {
                        let message = "This model cannot search the web, and the gateway's search tool accepts only \
                            one text message without a response format. Use a model that can search.";
                        return Err(Error::invalid("tools", message));
                    }
                }
            }
        }
        let text = texts.join("\n");
        let tool = tools(outline, body).next().unwrap_or_default();
        Ok(Self {
            query: text.rsplit_once(QUERY_PREFIX).map_or(&*text, |(_, query)| query).to_owned(),
            allowed_domains: read_domains(tool, &["allowed_domains"])?,
            blocked_domains: read_domains(
                tool,
                &["blocked_domains", "excluded_domains", "excludeDomains", "exclude_domains"],
            )?,
        })
    }

    /// Returns the response in the format `wire`. Agents give their model only the text, so it contains all results.
    pub fn write_response(&self, hits: &[Hit], (wire, is_stream): (Wire, bool), meta: ResponseMeta) -> Vec<u8> {
        let text = match hits {
            [] => "The web search found no results.".to_owned(),
            _ => hits.iter().map(|hit| hit.text.as_str()).collect::<Vec<_>>().join("\n\n"),
        };
        if wire == Wire::Anthropic {
            let id = format!("{SEARCH_ID_PREFIX}{}", meta.id);
            let results = hits.iter().filter(|hit| !hit.url.is_empty()).map(
                |hit| json!({"type": "web_search_result", "title": hit.title, "url": hit.url, "encrypted_content": ""}),
            );
            let blocks = [
                json!({"type": "server_tool_use", "id": id, "name": "web_search", "input": {"query": self.query}}),
                json!({"type": "web_search_tool_result", "tool_use_id": id, "content": results.collect::<Value>()}),
                json!({"type": "text", "text": text}),
            ];
            return write_message(blocks, is_stream, &meta);
        }
        let events = [
            Event::Open(Block::Text),
            Event::Delta(text),
            Event::Stop(StopReason::End),
            Event::Usage(Usage::default()),
        ];
        if !is_stream {
            return write_response(wire, &ModelResponse::from_events(events), &meta);
        }
        let mut out = Vec::new();
        let mut writer = Writer::new(wire, meta);
        writer.write_event(Event::Start { id: None, model: None }, &mut out);
        events.into_iter().for_each(|event| writer.write_event(event, &mut out));
        writer.end(&mut out);
        out
    }
}

/// Returns the domains in the fields `names`. Anthropic has them in the tool, and the others in an object within it.
fn read_domains(tool: &str, names: &[&str]) -> Result<Vec<String>, Error> {
    let members = |raw| Members::parse(raw).map_or_else(Vec::new, |Members(members)| members);
    let fields = members(tool).into_iter().flat_map(|field| members(field.1).into_iter().chain([field]));
    let mut domains = Vec::new();
    for (name, raw) in fields.filter(|(name, raw)| names.contains(&&**name) && *raw != "null") {
        let list =
            serde_json::from_str::<Vec<String>>(raw).ok().filter(|list| domains.len() + list.len() <= DOMAINS_MAX);
        domains.extend(list.ok_or_else(|| type_error(&name, &format!("an array of at most {DOMAINS_MAX} domains")))?);
    }
    Ok(domains)
}

/// Writes a Messages response directly, because the intermediate representation has no blocks for a provider's tools.
fn write_message(blocks: [Value; 3], is_stream: bool, meta: &ResponseMeta) -> Vec<u8> {
    let usage = json!({"input_tokens": 0, "output_tokens": 0});
    let message = |content: &[Value], stop: Option<&str>| {
        json!({"id": format!("msg_{}", meta.id), "type": "message", "role": "assistant", "model": meta.model,
            "content": content, "stop_reason": stop, "stop_sequence": null, "usage": usage})
    };
    if !is_stream {
        return message(&blocks, Some("end_turn")).to_string().into_bytes();
    }
    let mut out = Vec::new();
    let mut send = |event: Value| sse::write(&mut out, event["type"].as_str(), &event.to_string());
    send(json!({"type": "message_start", "message": message(&[], None)}));
    for (index, mut block) in blocks.into_iter().enumerate() {
        let mut take = |name, empty| block.get_mut(name).map(|value| std::mem::replace(value, empty));
        let text = take("text", json!("")).map(|text| json!({"type": "text_delta", "text": text}));
        let input = take("input", json!({}))
            .map(|input| json!({"type": "input_json_delta", "partial_json": input.to_string()}));
        send(json!({"type": "content_block_start", "index": index, "content_block": block}));
        if let Some(delta) = text.or(input) {
            send(json!({"type": "content_block_delta", "index": index, "delta": delta}));
        }
        send(json!({"type": "content_block_stop", "index": index}));
    }
    send(json!({"type": "message_delta", "delta": {"stop_reason": "end_turn", "stop_sequence": null}, "usage": usage}));
    send(json!({"type": "message_stop"}));
    out
}
