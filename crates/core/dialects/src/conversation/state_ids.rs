//! Finds the IDs of provider-side state that can have an owner: those that a request uses, and those that its response
//! creates.
//!
//! No response creates a vector store, a prompt template, or one of Gemini's files and caches. They have no owner, so
//! their IDs are ignored.

use crate::Wire;
use crate::json::{Cursor, DEPTH_MAX};
use aho_corasick::packed::Searcher;
use memchr::memmem;
use model_types::Fingerprint;
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;

/// A request that uses or can create state contains one of these words. The last three start the escapes that could
/// hide a lowercase letter or an underscore.
const WORDS: [&str; 13] = [
    "\"file_id\"",
    "\"file_ids\"",
    "ontainer\"",
    "ontainer_id\"",
    "\"thread\"",
    "\"audio\"",
    "\"code_execution_",
    "\"web_search_2",
    "\"web_fetch_2",
    "\"approval_request_id\"",
    "\\u005",
    "\\u006",
    "\\u007",
];
/// The further words of a Responses API request.
const RESPONSES_WORDS: [&str; 2] = ["\"id\"", "\"conversation\""];
/// The prefixes of the types of Anthropic's tools that can start a container.
const CONTAINER_TOOLS: [&str; 3] = ["code_execution_", "web_search_2", "web_fetch_2"];

/// The length from which an item ID is unique. Self-hosted servers such as Ollama use a few random digits.
const UNIQUE_ID_BYTES_MIN: usize = 24;

/// The type of state that an ID refers to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum StateKind {
    /// An item or an audio response. The provider can look it up even if the request also has its content.
    Item,
    /// An item whose content only the provider has.
    ItemReference,
    /// A conversation, or a message of one of Anthropic's threads.
    Conversation,
    /// A container in which the provider runs code.
    Container,
    /// A file in a container.
    ContainerFile,
    /// A file in the provider's file store.
    File,
}

impl StateKind {
    /// Returns the name of the type in error messages.
    pub fn name(self) -> &'static str {
        match self {
            Self::Item | Self::ItemReference => "item",
            Self::Conversation => "conversation",
            Self::Container => "container",
            Self::ContainerFile | Self::File => "file",
        }
    }
}

/// The state that a request uses.
#[derive(Debug, Default)]
pub struct UsedState {
    /// Every ID in the request, with its type.
    pub ids: BTreeMap<Fingerprint, (StateKind, Box<str>)>,
    /// Whether the request enables a tool or an option that creates state. A Responses API request needs none.
    pub creates_state: bool,
    /// Whether the provider stores the response as a message of a thread.
    has_thread: bool,
}

impl UsedState {
    /// Returns false if `body` certainly has no IDs and no option that creates state. It costs much less than parsing.
    pub fn may_be_in(wire: Wire, body: &[u8]) -> bool {
        static SEARCHERS: LazyLock<[Option<Searcher>; 2]> =
            LazyLock::new(|| [Searcher::new(WORDS), Searcher::new(WORDS.into_iter().chain(RESPONSES_WORDS))]);
        SEARCHERS[usize::from(wire == Wire::Responses)].as_ref().is_none_or(|searcher| searcher.find(body).is_some())
    }

    /// Reads a request body in the API format `wire`. Returns `None` if it is not JSON.
    pub fn find(wire: Wire, body: &[u8]) -> Option<Self> {
        let mut used = Self::default();
        if Self::may_be_in(wire, body) {
            used.visit_value(wire, &mut Cursor::new(simdutf8::basic::from_utf8(body).ok()?), "", 0)?;
        }
        Some(used)
    }

    /// Visits the value of the field `name`, or one element of it.
    fn visit_value(&mut self, wire: Wire, cursor: &mut Cursor<'_>, name: &str, depth: usize) -> Option<()> {
        match (cursor.peek()?, name) {
            (b'"', "file_id" | "file_ids") => self.add(StateKind::File, &read_text(cursor)?),
            (b'"', "container" | "container_id") => self.add(StateKind::Container, &read_text(cursor)?),
            (b'"', "approval_request_id") => self.add(StateKind::Item, &read_text(cursor)?),
            (b'"', "conversation") if wire == Wire::Responses => self.add(StateKind::Conversation, &read_text(cursor)?),
            (b'[', _) if depth < DEPTH_MAX => cursor.array(|cursor| self.visit_value(wire, cursor, name, depth + 1))?,
            (b'{', _) if depth < DEPTH_MAX => self.visit_object(wire, cursor, name, depth)?,
            _ => _ = cursor.value()?,
        }
        Some(())
    }

    fn visit_object(&mut self, wire: Wire, cursor: &mut Cursor<'_>, parent: &str, depth: usize) -> Option<()> {
        // Parsers disagree on which duplicate of a field takes effect, so every duplicate counts.
        let mut ids = Vec::new();
        let mut is_reference = false;
        let mut has_content = false;
        cursor.object(|cursor, name| {
            match (&*name.decode().unwrap_or_default(), cursor.peek()? == b'"') {
                // The client chooses the names of a prompt template's variables.
                _ if parent == "variables" => self.visit_value(wire, cursor, "", depth + 1)?,
                ("id", true) => ids.push(read_text(cursor)?),
                ("previous_message_id", true) if parent == "thread" => {
                    self.add(StateKind::Conversation, &read_text(cursor)?);
                }
                ("type" | "role", true) => {
                    let value = read_text(cursor)?;
                    has_content = true;
                    is_reference |= value == "item_reference";
                    self.creates_state |= CONTAINER_TOOLS.iter().any(|prefix| value.starts_with(prefix));
                }
                (name, _) if is_application_data(wire, name) => _ = cursor.value()?,
                (name, _) => self.visit_value(wire, cursor, name, depth + 1)?,
            }
            Some(())
        })?;
        self.has_thread |= parent == "thread";
        self.creates_state |= matches!(parent, "thread" | "container" | "audio");
        let kind = match parent {
            "container" => StateKind::Container,
            "audio" => StateKind::Item,
            _ if wire != Wire::Responses || parent == "prompt" => return Some(()),
            "conversation" => StateKind::Conversation,
            "input" if is_reference || !has_content => StateKind::ItemReference,
            _ => StateKind::Item,
        };
        ids.iter().filter(|id| kind != StateKind::Item || !is_gateway_item(id)).for_each(|id| self.add(kind, id));
        Some(())
    }

    fn add(&mut self, kind: StateKind, id: &str) {
        if !id.is_empty() {
            let (known, _) = self.ids.entry(Fingerprint::from_bytes(id.bytes())).or_insert_with(|| (kind, id.into()));
            *known = kind.max(*known);
        }
    }
}

/// Returns whether the provider treats the field `name` of a request as data, in which an ID refers to nothing.
fn is_application_data(wire: Wire, name: &str) -> bool {
    match name {
        "args" | "parameters" | "input_schema" | "schema" | "metadata" => true,
        "input" => wire == Wire::Anthropic,
        "response" => wire == Wire::Gemini,
        _ => false,
    }
}

/// Returns whether `id` has the form of the item IDs that the gateway writes when it translates a response.
fn is_gateway_item(id: &str) -> bool {
    let is_request_id = |part: &str| part.len() == 32 && part.bytes().all(|byte| byte.is_ascii_hexdigit());
    let mut parts = id.split('_').skip(1);
    parts.next().is_some_and(is_request_id) && parts.next().is_some()
}

fn read_text<'a>(cursor: &mut Cursor<'a>) -> Option<Cow<'a, str>> {
    Some(cursor.string()?.decode().unwrap_or_default())
}

/// The evidence in a response about the owner of an ID.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Claim {
    /// The request created the state.
    Created,
    /// The request created the state, but the provider can issue the same ID for other state.
    CreatedWithShortId,
    /// The request created an item that the provider does not store.
    Unstored,
    /// The state may have existed before the request, so no later response proves who created it.
    Existing,
}

/// Reads the state that one response creates. An ID counts only where the provider reports new state, and only if the
/// request did not lead the provider to it.
#[derive(Debug)]
pub struct CreatedState {
    /// The IDs that the request has, or that have been returned by [`Self::read`].
    known: BTreeSet<Fingerprint>,
    /// The request's containers that have no owner.
    outside_containers: BTreeSet<Fingerprint>,
    /// Whether the provider adds history without an owner to the request. That history can have a container.
    has_outside_history: bool,
    has_thread: bool,
    /// Whether the provider has reported that it does not store the response's items.
    is_unstored: bool,
    /// The IDs in the JSON that is being read.
    found: Vec<(StateKind, Fingerprint, usize)>,
}

impl CreatedState {
    /// Starts reading the response to a request that uses `used`. The caller owns the IDs in `owned`.
    pub fn new(used: &UsedState, owned: &BTreeSet<Fingerprint>) -> Self {
        let outside = || used.ids.iter().filter(|(id, _)| !owned.contains(id)).map(|(id, (kind, _))| (*id, *kind));
        let outside_containers: BTreeSet<_> =
            outside().filter(|(_, kind)| *kind == StateKind::Container).map(|(id, _)| id).collect();
        Self {
            known: used.ids.keys().filter(|id| !outside_containers.contains(id)).copied().collect(),
            outside_containers,
            has_outside_history: outside()
                .any(|(_, kind)| matches!(kind, StateKind::ItemReference | StateKind::Conversation)),
            has_thread: used.has_thread,
            is_unstored: false,
            found: Vec::new(),
        }
    }

    /// Reads a non-streaming response, or one event of a stream, in the API format `wire`. Returns its new IDs.
    pub fn read(&mut self, wire: Wire, json: &[u8]) -> Vec<(Fingerprint, Claim)> {
        let has_ids = ["\"id\"", "\"file_id\""].iter().any(|word| memmem::find(json, word.as_bytes()).is_some());
        if has_ids && let Ok(text) = simdutf8::basic::from_utf8(json) {
            self.visit_value(wire, &mut Cursor::new(text), "", 0);
        }
        let found = std::mem::take(&mut self.found);
        found.into_iter().filter_map(|(kind, id, length)| Some((id, self.claim(kind, id, length)?))).collect()
    }

    fn claim(&mut self, kind: StateKind, id: Fingerprint, length: usize) -> Option<Claim> {
        let claim = match kind {
            _ if self.outside_containers.contains(&id) => Claim::Existing,
            StateKind::Container | StateKind::ContainerFile if self.has_outside_history => Claim::Existing,
            StateKind::ContainerFile if !self.outside_containers.is_empty() => Claim::Existing,
            StateKind::Item if self.is_unstored => Claim::Unstored,
            StateKind::Item if length < UNIQUE_ID_BYTES_MIN => Claim::CreatedWithShortId,
            _ => Claim::Created,
        };
        self.known.insert(id).then_some(claim)
    }

    fn visit_value(&mut self, wire: Wire, cursor: &mut Cursor<'_>, name: &str, depth: usize) -> Option<()> {
        match cursor.peek()? {
            b'[' if depth < DEPTH_MAX => cursor.array(|cursor| self.visit_value(wire, cursor, name, depth + 1)),
            b'{' if depth < DEPTH_MAX => self.visit_object(wire, cursor, name, depth),
            _ => cursor.value().map(drop),
        }
    }

    fn visit_object(&mut self, wire: Wire, cursor: &mut Cursor<'_>, parent: &str, depth: usize) -> Option<()> {
        let id_kind = match (wire, parent) {
            (Wire::Responses, "output" | "item") | (Wire::Chat, "audio") => Some(StateKind::Item),
            (Wire::Responses, "conversation") => Some(StateKind::Conversation),
            (Wire::Anthropic, "" | "message") if self.has_thread => Some(StateKind::Conversation),
            (Wire::Anthropic, "container") => Some(StateKind::Container),
            _ => None,
        };
        let mut object_type = Cow::default();
        let mut file = None;
        cursor.object(|cursor, name| {
            match (&*name.decode().unwrap_or_default(), cursor.peek()? == b'"') {
                ("type", true) => object_type = read_text(cursor)?,
                ("id", true) => self.add(id_kind, &read_text(cursor)?),
                ("container_id", true) => self.add(Some(StateKind::Container), &read_text(cursor)?),
                ("file_id", true) => file = Some(read_text(cursor)?),
                ("store", _) => self.is_unstored |= cursor.value()? == "false" && wire == Wire::Responses,
                // The tools can come from a prompt template, so their containers need not be in the request.
                ("tools", _) if matches!(parent, "" | "response") => {
                    let mut tools = UsedState::default();
                    tools.visit_value(wire, cursor, "tools", depth + 1)?;
                    let containers = tools.ids.into_iter().filter(|(_, (kind, _))| *kind == StateKind::Container);
                    self.outside_containers.extend(containers.map(|(id, _)| id).filter(|id| !self.known.contains(id)));
                }
                (name, _) if leads_to_output(name) => self.visit_value(wire, cursor, name, depth + 1)?,
                _ => _ = cursor.value()?,
            }
            Some(())
        })?;
        // Other objects, such as citations and search results, refer to files that existed before.
        let file_kind = match &*object_type {
            "container_file_citation" => Some(StateKind::ContainerFile),
            "code_execution_output" | "bash_code_execution_output" | "file_path" => Some(StateKind::File),
            _ => (parent == "files").then_some(StateKind::ContainerFile),
        };
        self.add(file_kind, &file.unwrap_or_default());
        Some(())
    }

    fn add(&mut self, kind: Option<StateKind>, id: &str) {
        if let Some(kind) = kind.filter(|_| !id.is_empty()) {
            self.found.push((kind, Fingerprint::from_bytes(id.bytes()), id.len()));
        }
    }
}

/// Returns whether the field `name` of a response can contain new state. The other fields repeat the request, or have
/// data that a model or a tool wrote.
fn leads_to_output(name: &str) -> bool {
    let responses = ["response", "conversation", "output", "item", "part", "environment", "outputs", "files"];
    let messages = ["choices", "message", "delta", "audio", "container", "content_block"];
    responses.contains(&name) || messages.contains(&name) || matches!(name, "content" | "annotations" | "annotation")
}

#[cfg(test)]
mod tests;
