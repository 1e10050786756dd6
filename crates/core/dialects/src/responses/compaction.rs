//! Applies compaction to the input of a Responses request. A `compaction` item replaces the conversation before it, and
//! a `compaction_trigger` item requests such an item.
//!
//! Only OpenAI's API implements compaction. For other models, the trigger becomes a prompt that requests a summary, and
//! the resulting item is converted back to a message in later requests.
//!
//! Sources: OpenAI, "Compaction" (2026-12); `response_compact_params.py` and `response_input_item_param.py` in OpenAI's
//! SDK.

use super::items;
use crate::error::Error;
use crate::fields::{Fields, Members};
use crate::json;
use crate::json_writer::{object_text, quoted};
use std::borrow::Cow;

/// The path of the standalone compaction endpoint, relative to a base URL.
pub const COMPACT_PATH: &str = "/responses/compact";

/// The prefix of `encrypted_content` in the compaction items that the gateway creates.
pub(super) const SUMMARY_PREFIX: &str = "tokligence_summary_1_";

/// The message that replaces a `compaction_trigger` item.
const SUMMARY_PROMPT: &str = "The conversation above is about to be removed from your context. Write a summary from \
    which you can continue the work without it. Include the user's goals and instructions, the decisions made, the \
    facts learned, exact names, paths and values that are still needed, the work completed, and the next steps. \
    Include everything that still matters from any earlier summary. Respond with only the summary, in at most 1,500 \
    words. Do not call tools or continue the task.";

/// The text that precedes a summary in the message that replaces a `compaction` item.
const SUMMARY_INTRODUCTION: &str =
    "The earlier part of this conversation was replaced by the following summary. Continue from where it ends.";

/// The request fields that would make the model return something other than a plain text summary.
const NON_SUMMARY_FIELDS: [&str; 3] = ["tool_choice", "text", "context_management"];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ItemKind {
    /// A system or developer message.
    Instructions,
    UserMessage,
    /// An assistant message, reasoning, a tool call or a tool result.
    ModelActivity,
    Compaction,
    Trigger,
    /// Any other item, such as a tool declaration.
    Other,
}

impl ItemKind {
    fn classify(item: &str) -> Self {
        let Ok(mut fields) = Fields::parse("", item) else { return Self::Other };
        let mut word = |name| fields.text(name).ok().flatten();
        match word("type").as_deref().unwrap_or("message") {
            "message" => match word("role").as_deref() {
                Some("system" | "developer") => Self::Instructions,
                Some("user") => Self::UserMessage,
                Some("assistant") => Self::ModelActivity,
                _ => Self::Other,
            },
            "compaction" => Self::Compaction,
            "compaction_trigger" => Self::Trigger,
            "reasoning" => Self::ModelActivity,
            kind if kind.ends_with("_call") || kind.ends_with("_output") => Self::ModelActivity,
            _ => Self::Other,
        }
    }
}

/// Returns whether `json` can contain a `compaction` or `compaction_trigger` item. This is a quick check that can give
/// false positives.
pub fn may_be_present(json: &[u8]) -> bool {
    memchr::memmem::find(json, b"\"compaction").is_some()
}

/// Returns whether the JSON `item` is a `compaction` item.
pub fn is_compaction(item: &str) -> bool {
    may_be_present(item.as_bytes()) && ItemKind::classify(item) == ItemKind::Compaction
}

/// Returns whether the JSON `item` is a `compaction_trigger` item.
pub fn is_trigger(item: &str) -> bool {
    may_be_present(item.as_bytes()) && ItemKind::classify(item) == ItemKind::Trigger
}

/// Returns the number of items at the start of a conversation that set it up, such as its system prompt. These items
/// survive every compaction.
fn preamble_len(items: &[impl AsRef<str>]) -> usize {
    let is_setup = |item: &str| matches!(ItemKind::classify(item), ItemKind::Instructions | ItemKind::Other);
    items.iter().take_while(|item| is_setup(item.as_ref())).count()
}

/// Joins the `(input items, output items)` of stored turns into the history that the model receives. If a turn's output
/// contains a compaction item, only the preamble is kept from the items before it.
pub fn join_turns(turns: impl IntoIterator<Item = (Vec<String>, Vec<String>)>) -> Vec<String> {
    let mut history = Vec::new();
    let mut last_compaction = 0;
    for (input, output) in turns {
        history.extend(input);
        // The result of `/responses/compact` is stored as a first turn without input, and must be used whole.
        if let Some(at) = output.iter().rposition(|item| is_compaction(item)).filter(|_| !history.is_empty()) {
            last_compaction = history.len() + at;
        }
        history.extend(output);
    }
    history.drain(preamble_len(&history[..last_compaction])..last_compaction);
    history
}

/// Returns the request's `model`, or `None` if the request is malformed.
pub fn requested_model(body: &[u8]) -> Option<String> {
    let Members(members) = Members::from_body(body)?;
    json::decode_string(members.iter().rfind(|(name, _)| name == "model")?.1)
}

/// The settings for [`prepare`].
#[derive(Clone, Debug)]
pub struct Options {
    /// Whether the request was sent to `/responses/compact`, which needs no trigger item.
    pub is_standalone: bool,
    /// Whether the model's provider implements compaction.
    pub is_native: bool,
    /// The maximum total size of the user messages that `/responses/compact` returns unchanged.
    pub retained_bytes_max: usize,
    /// The value from which item IDs are generated.
    pub seed: String,
}

/// A request to which compaction has been applied.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PreparedInput {
    /// The new request body, or `None` if the body is unchanged.
    pub body: Option<String>,
    /// Whether the request now asks the model for a summary, which must be converted to a compaction item.
    pub requests_summary: bool,
    /// The messages that `/responses/compact` returns before the compaction item.
    pub retained: Vec<String>,
}

/// Removes the items that a compaction has replaced, converts the gateway's compaction items to messages, and converts
/// a compaction request to a summary request if necessary. `decrypt` returns the summary for a ciphertext.
pub fn prepare(
    body: &[u8],
    options: &Options,
    decrypt: impl Fn(&str) -> Option<String>,
) -> Result<PreparedInput, Error> {
    // The request parser reports a malformed body.
    let Some(Members(members)) = Members::from_body(body) else { return Ok(PreparedInput::default()) };
    let field = |wanted: &str| {
        members.iter().rfind(|(name, _)| name == wanted).map(|(_, raw)| *raw).filter(|raw| *raw != "null")
    };
    let mut input: Vec<Cow<'_, str>> = match field("input") {
        Some(raw) if raw.starts_with('"') => vec![user_message(raw).into()],
        Some(raw) if raw.starts_with('[') => json::iter_elements(raw).map(Cow::Borrowed).collect(),
        Some(_) => return Err(crate::fields::type_error("input", "a string or an array")),
        None => Vec::new(),
    };
    let sent_len = input.len();
    let trigger = input.pop_if(|item| is_trigger(item));
    let is_requested = options.is_standalone || trigger.is_some();
    remove_replaced(&mut input, field("context_management").is_some());
    check_request(&input, is_requested, options.is_standalone && field("stream") == Some("true"))?;
    let requests_summary = is_requested && !options.is_native;
    let retained = match requests_summary && options.is_standalone {
        true => retained_messages(&input, options)?,
        false => Vec::new(),
    };
    let has_summaries = expand_summaries(&mut input, decrypt)?;
    match requests_summary {
        true => input.push(user_message(&quoted(SUMMARY_PROMPT)).into()),
        false => input.extend(trigger.filter(|_| !options.is_standalone)),
    }
    if !(requests_summary || options.is_standalone || has_summaries || input.len() != sent_len) {
        return Ok(PreparedInput::default());
    }
    let is_removed = |name: &str| {
        name == "input"
            || requests_summary && NON_SUMMARY_FIELDS.contains(&name)
            // The provider's compaction endpoint rejects these fields.
            || options.is_standalone && options.is_native && matches!(name, "store" | "stream")
    };
    let body = object_text(|o| {
        members.iter().filter(|(name, _)| !is_removed(name)).for_each(|(name, raw)| _ = o.raw(name, raw));
        // The tools stay in the request, because providers need them to interpret earlier tool calls.
        let mut lists = field("tools").into_iter().chain(field("input").into_iter().flat_map(crate::item_tools::lists));
        if requests_summary && lists.any(|tools| json::iter_elements(tools).next().is_some()) {
            o.text("tool_choice", "none");
        }
        o.array("input", |array| input.iter().for_each(|item| array.raw(item)));
    });
    Ok(PreparedInput { body: Some(body), requests_summary, retained })
}

/// Validates `input`, from which a final trigger item has been removed.
fn check_request(input: &[Cow<'_, str>], is_requested: bool, is_standalone_stream: bool) -> Result<(), Error> {
    if input.iter().any(|item| is_trigger(item)) {
        return Err(Error::invalid("input", "A `compaction_trigger` item must be the last item of `input`."));
    }
    if is_requested && input.is_empty() {
        let message = "There is nothing to compact. Send the conversation as `input`, or set `previous_response_id`.";
        return Err(Error::invalid("input", message));
    }
    if is_standalone_stream {
        let message = "`/responses/compact` does not support streaming. Remove the `stream` parameter.";
        return Err(Error::invalid("stream", message));
    }
    Ok(())
}

/// Removes the turns before the last compaction item if the client has resent them.
///
/// Clients also put messages before the item on purpose, so the items are removed only if they include model activity.
/// A provider's `/responses/compact` can retain model activity too. A provider's item therefore replaces earlier turns
/// only if the request uses automatic compaction (`is_automatic`) or the item follows its trigger.
fn remove_replaced(input: &mut Vec<Cow<'_, str>>, is_automatic: bool) {
    let Some(at) = input.iter().rposition(|item| is_compaction(item)) else { return };
    let is_activity = |item: &str| matches!(ItemKind::classify(item), ItemKind::ModelActivity | ItemKind::Compaction);
    let earlier = &input[..at];
    let replaces_activity = is_automatic || summary_ciphertext(&input[at]).is_some();
    let follows_trigger = earlier.iter().any(|item| is_trigger(item));
    if follows_trigger || replaces_activity && earlier.iter().any(|item| is_activity(item)) {
        let preamble_len = preamble_len(earlier);
        input.drain(preamble_len..at);
    }
}

/// Returns the encrypted summary in `item`, or `None` if the item is not a compaction item that the gateway created.
fn summary_ciphertext(item: &str) -> Option<String> {
    let mut fields = Fields::parse("", Some(item).filter(|item| is_compaction(item))?).ok()?;
    Some(fields.text("encrypted_content").ok()??.strip_prefix(SUMMARY_PREFIX)?.to_owned())
}

/// Replaces each of the gateway's compaction items with a message that contains its summary. Returns whether there was
/// such an item.
fn expand_summaries(input: &mut [Cow<'_, str>], decrypt: impl Fn(&str) -> Option<String>) -> Result<bool, Error> {
    let mut has_summaries = false;
    for item in input {
        let Some(ciphertext) = summary_ciphertext(item) else { continue };
        let summary = decrypt(&ciphertext).ok_or_else(|| {
            let message = "A `compaction` item in `input` was created for another user or API key, or has been \
                           modified. Send the item unchanged with the original API key, or start a new conversation.";
            Error::invalid("input", message)
        })?;
        *item = user_message(&quoted(&format!("{SUMMARY_INTRODUCTION}\n\n{summary}"))).into();
        has_summaries = true;
    }
    Ok(has_summaries)
}

/// Returns the system prompt and the most recent user messages that fit the size limit, in their original order.
fn retained_messages(input: &[Cow<'_, str>], options: &Options) -> Result<Vec<String>, Error> {
    let preamble_len = preamble_len(input);
    let mut remaining_bytes = options.retained_bytes_max;
    let mut retained = Vec::new();
    for (at, item) in input.iter().enumerate().rev() {
        match ItemKind::classify(item) {
            ItemKind::Instructions if at < preamble_len => {}
            ItemKind::UserMessage if item.len() <= remaining_bytes && !has_file(item) => remaining_bytes -= item.len(),
            _ => continue,
        }
        retained.push(items::normalize_item(&format!("input[{at}]"), item, &format!("{}_in{at}", options.seed))?);
    }
    retained.reverse();
    Ok(retained)
}

/// Returns whether a message attaches a file. A short reference to a file can fill the whole context window.
fn has_file(message: &str) -> bool {
    message.contains("\"input_file\"") || crate::files::may_have_references(message.as_bytes())
}

/// Returns a user message. `text` is a JSON string literal, including its quotes.
fn user_message(text: &str) -> String {
    object_text(|o| _ = o.text("type", "message").text("role", "user").raw("content", text))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    fn message(role: &str, text: &str) -> Value {
        json!({"role": role, "content": text})
    }

    fn compaction(content: &str) -> Value {
        json!({"type": "compaction", "encrypted_content": content})
    }

    fn run(body: &Value, is_standalone: bool, is_native: bool) -> Result<PreparedInput, Error> {
        let options = Options { is_standalone, is_native, retained_bytes_max: 80, seed: "s".to_owned() };
        prepare(body.to_string().as_bytes(), &options, |text| (text == "valid").then(|| "the gist".to_owned()))
    }

    /// Returns the body that is sent for an ordinary request.
    fn sent(body: &Value, is_native: bool) -> Value {
        run(body, false, is_native).unwrap().body.map_or(body.clone(), |body| serde_json::from_str(&body).unwrap())
    }

    #[test]
    fn resent_turns_before_a_compaction_are_removed_but_retained_messages_are_kept() {
        let [system, user, reply, next] =
            [("system", "s"), ("user", "u"), ("assistant", "a"), ("user", "n")].map(|(role, text)| message(role, text));
        let own = compaction(&format!("{SUMMARY_PREFIX}valid"));
        let summary =
            json!({"type": "message", "role": "user", "content": format!("{SUMMARY_INTRODUCTION}\n\nthe gist")});
        let input = |body: Value| sent(&body, true)["input"].clone();
        assert_eq!(input(json!({"input": [system, user, own, next]})), json!([system, user, summary, next]));
        assert_eq!(input(json!({"input": [system, user, reply, own, next]})), json!([system, summary, next]));
        let theirs = compaction("gAAAA");
        let window = json!([user, reply, theirs, next]);
        assert_eq!(input(json!({"input": window})), window);
        assert_eq!(input(json!({"input": window, "context_management": []})), json!([theirs, next]));
        let trigger = json!({"type": "compaction_trigger"});
        assert_eq!(input(json!({"input": [user, trigger, theirs, next]})), json!([theirs, next]));
    }

    #[test]
    fn stored_history_starts_at_the_last_compaction_and_keeps_its_system_prompt() {
        let [system, user, reply, first, second] =
            [message("system", "s"), message("user", "u"), message("assistant", "a"), compaction("1"), compaction("2")]
                .map(|item| item.to_string());
        let items = |items: &[&String]| items.iter().map(|item| (*item).clone()).collect::<Vec<_>>();
        let turns =
            [(items(&[&system, &user]), items(&[&first, &reply])), (items(&[&user]), items(&[&second, &reply]))];
        assert_eq!(join_turns(turns), items(&[&system, &second, &reply]));
        let window = items(&[&user, &reply, &first]);
        assert_eq!(join_turns([(Vec::new(), window.clone())]), window);
    }

    #[test]
    fn a_trigger_becomes_a_summary_request_unless_the_provider_compacts() {
        let body = json!({"tools": [{"type": "function"}], "tool_choice": "required", "text": {"format": {}},
            "input": [message("user", "u"), {"type": "compaction_trigger"}]});
        assert_eq!(run(&body, false, true), Ok(PreparedInput::default()));
        let prompt = json!({"type": "message", "role": "user", "content": SUMMARY_PROMPT});
        let expected = json!({"tools": body["tools"], "tool_choice": "none", "input": [message("user", "u"), prompt]});
        assert_eq!(sent(&body, false), expected);
    }

    #[test]
    fn standalone_compaction_retains_the_system_prompt_and_the_newest_user_messages_that_fit() {
        let long = "x".repeat(80);
        let input =
            [("developer", "d"), ("user", "1"), ("assistant", "a"), ("user", "2"), ("user", &long), ("user", "3")];
        let body = json!({"input": input.map(|(role, text)| message(role, text))});
        let retained = run(&body, true, false).unwrap().retained;
        let texts =
            retained.iter().map(|item| serde_json::from_str::<Value>(item).unwrap()["content"][0]["text"].clone());
        assert_eq!(texts.collect::<Vec<_>>(), ["d", "2", "3"]);
    }

    #[test]
    fn standalone_compaction_does_not_retain_a_message_with_a_file() {
        let body = json!({"input": [{"role": "user", "content": [{"type": "input_file", "file_id": "f"}]}]});
        assert_eq!(run(&body, true, false).unwrap().retained, Vec::<String>::new());
    }

    #[test]
    fn invalid_compaction_requests_are_rejected() {
        let trigger = json!({"type": "compaction_trigger"});
        for (body, is_standalone, expected) in [
            (json!({"input": [trigger, message("user", "u")]}), false, "must be the last item"),
            (json!({"input": [trigger]}), false, "nothing to compact"),
            (json!({}), true, "nothing to compact"),
            (json!({"input": "u", "stream": true}), true, "does not support streaming"),
            (json!({"input": [compaction(&format!("{SUMMARY_PREFIX}other"))]}), false, "another user or API key"),
        ] {
            let error = run(&body, is_standalone, false).unwrap_err().to_string();
            assert!(error.contains(expected), "{body}: {error}");
        }
    }
}
