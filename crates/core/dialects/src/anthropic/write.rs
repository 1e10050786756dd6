//! Writes an Anthropic Messages request from the intermediate representation.

use crate::chat::{
    Format, Media, MediaKind, Part, Reasoning, Request, RequestChanges, RequestParams, Role, Source, Thinking, Tool,
    ToolChoice,
};
use crate::error::Error;
use crate::fields::unsupported_error;
use crate::json_writer::{self, Array, Object};
use crate::models::{Profile, ThinkingStyle};
use crate::schema::{NO_ARGUMENTS, close_objects};

/// The smallest thinking budget that Anthropic accepts, in tokens.
const BUDGET_MIN: u64 = 1_024;

/// Serializes a request in the Messages format.
pub(crate) fn write_request(
    request: &Request,
    head: &RequestParams,
    changes: RequestChanges<'_>,
) -> Result<Vec<u8>, Error> {
    if let Some(logprobs) = &request.logprobs {
        return Err(unsupported_error(logprobs.field.clone()));
    }
    let sampling = &request.sampling;
    // Anthropic requires `max_tokens` in every request.
    let output_max = changes.output_max.unwrap_or(changes.profile.output_max());
    let thinking = thinking_config(request, changes.profile, output_max);
    let is_budgeted = matches!(thinking, Some(ThinkingConfig::Budget(_)));
    json_writer::build_request(request.bytes, |o| {
        o.text("model", changes.model).integer("max_tokens", output_max);
        write_system(o, &request.system_parts())?;
        o.try_array("messages", request.non_system_turns(), write_message)?;
        if head.stream {
            o.flag("stream", true);
        }
        write_tools(o, request);
        // With a thinking budget, Anthropic accepts only its default temperature.
        for (name, value) in [("temperature", sampling.temperature), ("top_p", sampling.top_p)] {
            if let Some(value) = value.filter(|_| !is_budgeted) {
                o.number(name, value);
            }
        }
        if let Some(top_k) = sampling.top_k.filter(|_| !is_budgeted) {
            o.raw("top_k", &top_k.to_string());
        }
        if !request.stop.is_empty() {
            o.texts("stop_sequences", &request.stop);
        }
        if let Some(thinking) = &thinking {
            thinking.write(o);
        }
        let effort = thinking.and_then(ThinkingConfig::effort);
        let schema =
            if let Format::Schema { schema, .. } = &request.format { Some(close_objects(schema)) } else { None };
        if effort.is_some() || schema.is_some() {
            o.object("output_config", |o| {
                if let Some(effort) = effort {
                    o.text("effort", effort);
                }
                if let Some(schema) = &schema {
                    o.object("format", |o| _ = o.text("type", "json_schema").raw("schema", schema));
                }
            });
        }
        if let Some(user) = &request.user {
            o.object("metadata", |o| _ = o.text("user_id", user));
        }
        Ok(())
    })
}

/// The thinking configuration to send to Claude. Converse requests for Claude contain it too.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ThinkingConfig {
    Budget(u64),
    Off(&'static str),
    /// Adaptive thinking, optionally guided by an effort level.
    Adaptive {
        effort: Option<&'static str>,
        is_shown: bool,
    },
}

impl ThinkingConfig {
    /// Writes the `thinking` field.
    pub(crate) fn write(self, o: &mut Object<'_>) {
        o.object("thinking", |o| match self {
            Self::Budget(tokens) => _ = o.text("type", "enabled").integer("budget_tokens", tokens),
            Self::Off(word) => _ = o.text("type", word),
            Self::Adaptive { is_shown, .. } => {
                o.text("type", "adaptive");
                if is_shown {
                    o.text("display", "summarized");
                }
            }
        });
    }

    pub(crate) fn effort(self) -> Option<&'static str> {
        if let Self::Adaptive { effort, .. } = self { effort } else { None }
    }
}

pub(crate) fn thinking_config(request: &Request, profile: Profile, output_max: u64) -> Option<ThinkingConfig> {
    let Reasoning { thinking, is_shown } = request.reasoning?;
    if profile.thinking != ThinkingStyle::Effort {
        return thinking_budget(request, thinking, output_max).map(ThinkingConfig::Budget);
    }
    // Tool use can be forced only if thinking is off.
    let is_forced = matches!(request.tool_choice, Some(ToolChoice::Any(_)));
    match thinking {
        _ if is_forced => profile.off.0.map(ThinkingConfig::Off),
        Thinking::Off if profile.off.0.is_some() => profile.off.0.map(ThinkingConfig::Off),
        // A model that always thinks gets its lowest effort level instead of `Thinking::Off`.
        thinking => Some(ThinkingConfig::Adaptive {
            effort: profile.nearest_effort(thinking),
            is_shown: is_shown == Some(true),
        }),
    }
}

/// Returns the thinking budget in tokens to send to Anthropic, capped to stay below the output token limit
/// `output_max`.
///
/// Returns `None` if `thinking` is off or adaptive, or if `output_max` leaves fewer than `BUDGET_MIN` tokens. Also
/// returns `None` where Anthropic rejects thinking: when tool use is forced, and in the middle of a turn that started
/// without thinking.
fn thinking_budget(request: &Request, thinking: Thinking, output_max: u64) -> Option<u64> {
    let wanted = match thinking {
        Thinking::Off | Thinking::Adaptive => return None,
        Thinking::Budget(tokens) => tokens,
        Thinking::Effort(effort) => effort.budget(),
    };
    let is_forced = matches!(request.tool_choice, Some(ToolChoice::Any(_)));
    let budget = wanted.max(BUDGET_MIN).min(output_max.saturating_sub(1));
    (budget >= BUDGET_MIN && !is_forced && !is_mid_turn(request)).then_some(budget)
}

fn is_mid_turn(request: &Request) -> bool {
    let Some(turn) = request.turns.iter().rfind(|turn| turn.role == Role::Assistant) else { return false };
    let answers =
        request.turns.last().is_some_and(|turn| turn.parts.iter().any(|part| matches!(part, Part::ToolResult { .. })));
    let has_thought =
        turn.parts.iter().any(|part| matches!(part, Part::Thinking { signature: Some(_), .. } | Part::Redacted(_)));
    answers && !has_thought
}

fn write_tools(o: &mut Object<'_>, request: &Request) {
    if request.tools.is_empty() {
        return;
    }
    o.array("tools", |tools| {
        for tool in request.allowed_tools() {
            tools.object(|o| self::write_tool(o, tool));
        }
    });
    let only_one = request.parallel_tool_calls == Some(false);
    if request.tool_choice.is_none() && !only_one {
        return;
    }
    o.object("tool_choice", |o| {
        match &request.tool_choice {
            None | Some(ToolChoice::Auto) => o.text("type", "auto"),
            Some(ToolChoice::None) => o.text("type", "none"),
            Some(ToolChoice::Any(names)) if names.len() == 1 => o.text("type", "tool").text("name", &names[0]),
            Some(ToolChoice::Any(_)) => o.text("type", "any"),
        };
        if only_one && request.tool_choice != Some(ToolChoice::None) {
            o.flag("disable_parallel_tool_use", true);
        }
    });
}

fn write_tool(o: &mut Object<'_>, tool: &Tool) {
    o.text("name", &tool.name);
    if let Some(description) = &tool.description {
        o.raw("description", description.as_json());
    }
    o.raw("input_schema", tool.schema.as_deref().unwrap_or(NO_ARGUMENTS));
    if let Some(strict) = tool.strict {
        o.flag("strict", strict);
    }
}

/// Writes the parts of all system messages to the top-level `system` field, where Anthropic expects them.
fn write_system(o: &mut Object<'_>, parts: &[&Part]) -> Result<(), Error> {
    if parts.iter().any(|part| !matches!(part, Part::Text(_) | Part::CacheBreakpoint(_))) {
        return Err(unsupported_error("messages.content"));
    }
    if parts.is_empty() { Ok(()) } else { write_blocks(o, "system", parts).map(drop) }
}

fn write_message(messages: &mut Array<'_>, (role, mut parts): (Role, Vec<&Part>)) -> Result<(), Error> {
    if role == Role::User {
        move_results_first(&mut parts);
    }
    messages.object_if(|o| {
        write_blocks(o.text("role", if role == Role::User { "user" } else { "assistant" }), "content", &parts)
    })
}

/// Moves the tool results in a user message before its other parts, as Anthropic requires. A cache breakpoint that
/// follows a tool result moves with it.
fn move_results_first(parts: &mut Vec<&Part>) {
    let mut is_result = false;
    let (results, others): (Vec<&Part>, Vec<&Part>) = parts.drain(..).partition(|part| {
        is_result = matches!(part, Part::ToolResult { .. }) || is_result && matches!(part, Part::CacheBreakpoint(_));
        is_result
    });
    parts.extend(results.into_iter().chain(others));
}

/// Writes `parts` to the field `name` of `o`, as an array of Anthropic content blocks. Returns whether the array has
/// any blocks.
fn write_blocks(o: &mut Object<'_>, name: &str, parts: &[&Part]) -> Result<bool, Error> {
    o.try_array(name, parts.iter().enumerate(), |array, (at, part)| {
        write_block(
            array,
            part,
            if let Some(Part::CacheBreakpoint(mark)) = parts.get(at + 1) { Some(mark) } else { None },
        )
    })
}

fn write_block(array: &mut Array<'_>, part: &Part, mark: Option<&str>) -> Result<(), Error> {
    match part {
        // Anthropic rejects empty text blocks, and dropping them loses nothing.
        Part::Text(text) | Part::Refusal(text) if text.is_empty() => {}
        Part::Text(text) | Part::Refusal(text) => array.object(|o| {
            o.text("type", "text").raw("text", text.as_json());
            self::write_cache_control(o, mark);
        }),
        Part::Media(media) => self::write_media(array, media, mark)?,
        Part::ToolUse(call) => {
            let input = crate::chat::arguments(&call.input);
            array.object(|o| {
                o.text("type", "tool_use").text("id", &call.id).text("name", &call.name).raw("input", input);
                self::write_cache_control(o, mark);
            });
        }
        Part::ToolResult { id, parts, is_error } => {
            array.try_object(|o| {
                o.text("type", "tool_result").text("tool_use_id", id);
                write_blocks(o, "content", &parts.iter().collect::<Vec<_>>())?;
                if *is_error {
                    o.flag("is_error", true);
                }
                self::write_cache_control(o, mark);
                Ok(())
            })?;
        }
        Part::Thinking { text, signature: Some(signature) } => array.object(|o| {
            o.text("type", "thinking").text("thinking", text).text("signature", signature);
        }),
        // Thinking blocks from earlier turns are optional, and unsigned blocks must be omitted.
        Part::Thinking { signature: None, .. } | Part::CacheBreakpoint(_) => {}
        Part::Redacted(data) => array.object(|o| _ = o.text("type", "redacted_thinking").text("data", data)),
    }
    Ok(())
}

fn write_cache_control(o: &mut Object<'_>, mark: Option<&str>) {
    if let Some(mark) = mark {
        o.raw("cache_control", mark);
    }
}

fn write_media(array: &mut Array<'_>, media: &Media, mark: Option<&str>) -> Result<(), Error> {
    let kind = match media.kind {
        MediaKind::Image => "image",
        MediaKind::Document => "document",
        MediaKind::Audio => return Err(unsupported_error("messages.content.input_audio")),
    };
    array.object(|o| {
        o.text("type", kind).object("source", |o| match &media.source {
            Source::Url { url, .. } => _ = o.text("type", "url").text("url", url),
            Source::Inline { mime, data } => _ = o.text("type", "base64").text("media_type", mime).text("data", data),
        });
        if let (MediaKind::Document, Some(name)) = (media.kind, &media.name) {
            o.text("title", name);
        }
        self::write_cache_control(o, mark);
    });
    Ok(())
}
