//! Locates the texts in a JSON body and records their context, in one pass and without building a tree.

use super::is_data_field;
use std::ops::Range;

/// The minimum number of digits that a JSON integer must have to be passed to the text visitor. Shorter numbers cannot
/// identify a person.
const DIGITS_MIN: usize = 7;

/// A flat index of a JSON body: its strings and long integers in order (`tokens`), and the objects and arrays that
/// contain them (`frames`).
#[derive(Debug)]
pub(super) struct Outline {
    pub(super) tokens: Vec<Token>,
    pub(super) frames: Vec<Frame>,
}

/// A field name, string value or long integer found in a JSON body.
#[derive(Debug)]
pub(super) struct Token {
    /// The byte range of the token, including any quotes.
    pub(super) range: Range<usize>,
    pub(super) value: Value,
    pub(super) frame: usize,
    /// The byte range of the name of the field whose value is this token. For an array element, it is the name of the
    /// field that holds the array.
    pub(super) member: Option<Range<usize>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Value {
    Name,
    Text,
    Number,
}

/// One JSON object or array in a scanned body. It stores the context that applies to the texts inside it, such as the
/// object's `type` field or the name of the tool being called. An array inherits its context from the enclosing object.
#[derive(Clone, Debug, Default)]
pub(super) struct Frame {
    pub(super) parent: usize,
    pub(super) is_object: bool,
    /// The byte range of this object or array, including its brackets.
    pub(super) range: Range<usize>,
    /// The byte range of the name of the field whose value is this object or array.
    pub(super) member: Option<Range<usize>>,
    /// Whether this object or array is arbitrary application data, such as tool call arguments or tool results, rather
    /// than structure defined by the provider's API.
    pub(super) is_data: bool,
    /// Whether this JSON object or array is nested in a `messages` field.
    pub(super) is_in_messages: bool,
    /// Whether this JSON object has a `uri` field, as an MCP resource does.
    pub(super) has_uri: bool,
    /// Whether this JSON object or array is, or is nested in, a block of model reasoning.
    pub(super) is_reasoning: bool,
    pub(super) has_signature: bool,
    pub(super) type_range: Option<Range<usize>>,
    pub(super) media_type: Option<Range<usize>>,
    pub(super) name: Option<Range<usize>>,
    /// The byte range of the tool name, if this object or array is part of a tool call's arguments.
    pub(super) tool: Option<Range<usize>>,
}

impl Outline {
    /// Scans the JSON text `body` and records where its strings, long integers, objects and arrays are. If `is_data` is
    /// set, the entire body is treated as application data, like tool call arguments.
    pub(super) fn build(body: &str, is_data: bool) -> Self {
        let bytes = body.as_bytes();
        let mut outline = Self { tokens: Vec::new(), frames: vec![Frame { is_data, ..Frame::default() }] };
        let mut here = 0;
        let mut name = None::<Range<usize>>;
        let mut at = 0;
        while let Some(&byte) = bytes.get(at) {
            match byte {
                b'"' => {
                    let Some(end) = end_of_string(bytes, at) else { break };
                    let after = bytes[end..]
                        .iter()
                        .position(|byte| !byte.is_ascii_whitespace())
                        .map(|skipped| bytes[end + skipped]);
                    let is_name = outline.frames[here].is_object && name.is_none() && after == Some(b':');
                    let value = if is_name { Value::Name } else { Value::Text };
                    outline.push_token(body, at..end, value, here, &name);
                    name = is_name.then_some(at..end);
                    at = end;
                    continue;
                }
                b'{' | b'[' => {
                    let is_object = byte == b'{';
                    let member =
                        if outline.frames[here].is_object { name.take() } else { outline.frames[here].member.clone() };
                    let range = at..bytes.len();
                    outline.frames.push(Frame { parent: here, is_object, range, member, ..Frame::default() });
                    here = outline.frames.len() - 1;
                }
                b'}' | b']' => {
                    outline.frames[here].range.end = at + 1;
                    here = outline.frames[here].parent;
                    name = None;
                }
                b',' => name = None,
                b'-' | b'0'..=b'9' => {
                    let is_of_number = |byte: &u8| byte.is_ascii_digit() || b"+-.eE".contains(byte);
                    let end = at + bytes[at..].iter().position(|byte| !is_of_number(byte)).unwrap_or(bytes.len() - at);
                    // Short integers and fractions cannot identify anyone, and embeddings contain thousands of them.
                    let is_whole = bytes[at..end].iter().all(|byte| byte.is_ascii_digit() || *byte == b'-');
                    if is_whole && end - at >= DIGITS_MIN {
                        outline.push_token(body, at..end, Value::Number, here, &name);
                    }
                    at = end;
                    continue;
                }
                b't' if name.clone().is_some_and(|name| &body[name] == "\"thought\"") => {
                    outline.frames[here].is_reasoning = true
                }
                _ => {}
            }
            at += 1;
        }
        outline.propagate_context(body);
        outline
    }

    fn push_token(&mut self, body: &str, at: Range<usize>, value: Value, frame: usize, name: &Option<Range<usize>>) {
        let here = &mut self.frames[frame];
        if let (Value::Text, true, Some(name)) = (value, here.is_object, name) {
            match &body[name.clone()] {
                "\"type\"" => here.type_range = Some(at.clone()),
                "\"media_type\"" | "\"mimeType\"" | "\"mime_type\"" | "\"format\"" => {
                    here.media_type = Some(at.clone())
                }
                "\"uri\"" => here.has_uri = true,
                "\"name\"" => here.name = Some(at.clone()),
                "\"signature\"" | "\"encrypted_content\"" => here.has_signature = true,
                _ => {}
            }
        }
        let member = if here.is_object { name.clone() } else { here.member.clone() };
        self.tokens.push(Token { range: at, value, frame, member });
    }

    /// Copies context, such as the tool name and the reasoning flag, from each JSON object or array to the ones nested
    /// in it.
    fn propagate_context(&mut self, body: &str) {
        for at in 1..self.frames.len() {
            let parent = self.frames[self.frames[at].parent].clone();
            let frame = &mut self.frames[at];
            let member = frame.member.clone().map_or("", |at| body[at].trim_matches('"'));
            let is_reasoning = frame.type_range.clone().is_some_and(|at| &body[at] == "\"reasoning\"");
            let begins_data = is_data_field(member) && parent.type_range.is_some() | parent.name.is_some();
            frame.is_data |= parent.is_data || begins_data;
            frame.is_in_messages = parent.is_in_messages || member == "messages";
            frame.has_signature |= parent.is_reasoning && parent.has_signature;
            frame.is_reasoning |= parent.is_reasoning || is_reasoning;
            frame.tool = if begins_data { parent.name.or(parent.tool) } else { parent.tool };
            if !frame.is_object {
                (frame.type_range, frame.name) = (parent.type_range, None);
            }
        }
    }
}

/// Returns the offset just after a string's closing quote, or `None` if the string is unterminated.
fn end_of_string(bytes: &[u8], start: usize) -> Option<usize> {
    let mut at = start + 1;
    loop {
        at += memchr::memchr2(b'"', b'\\', bytes.get(at..)?)?;
        if bytes[at] == b'"' {
            return Some(at + 1);
        }
        at += 2;
    }
}
