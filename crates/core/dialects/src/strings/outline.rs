//! Where the texts of a JSON body stand, and what stands around them. One pass, without a tree.

use super::is_data;
use std::ops::Range;

/// Units: digits.
const DIGITS_MIN: usize = 7;

/// The texts of a body in their order, with the objects and arrays that they stand in.
#[derive(Debug)]
pub(super) struct Outline {
    pub(super) tokens: Vec<Token>,
    pub(super) frames: Vec<Frame>,
}

/// A string or a number.
#[derive(Debug)]
pub(super) struct Token {
    /// With its quotes.
    pub(super) at: Range<usize>,
    pub(super) value: Value,
    pub(super) frame: usize,
    /// The name of the member that it is the value of; in an array, that of the array.
    pub(super) member: Option<Range<usize>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Value {
    Name,
    Text,
    Number,
}

/// An object or an array, with what its members say of each other. An array has what its object has.
#[derive(Clone, Debug, Default)]
pub(super) struct Frame {
    parent: usize,
    is_object: bool,
    /// The member that it is.
    member: Option<Range<usize>>,
    /// Somebody's data, not a vendor's.
    pub(super) is_data: bool,
    /// A picture or a file.
    pub(super) is_picture: bool,
    /// It, or what it stands in, is a thought.
    pub(super) is_thought: bool,
    pub(super) has_seal: bool,
    pub(super) of_type: Option<Range<usize>>,
    pub(super) media_type: Option<Range<usize>>,
    pub(super) name: Option<Range<usize>>,
    /// The name of the tool whose arguments it stands in.
    pub(super) tool: Option<Range<usize>>,
}

impl Outline {
    /// `is_data`: all of it is somebody's data.
    pub(super) fn of(body: &str, is_data: bool) -> Self {
        let bytes = body.as_bytes();
        let mut outline = Self { tokens: Vec::new(), frames: vec![Frame { is_data, ..Frame::default() }] };
        let (mut here, mut name, mut at) = (0, None::<Range<usize>>, 0);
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
                    outline.token(body, at..end, value, here, &name);
                    name = is_name.then_some(at..end);
                    at = end;
                    continue;
                }
                b'{' | b'[' => {
                    let is_object = byte == b'{';
                    let member =
                        if outline.frames[here].is_object { name.take() } else { outline.frames[here].member.clone() };
                    outline.frames.push(Frame { parent: here, is_object, member, ..Frame::default() });
                    here = outline.frames.len() - 1;
                }
                b'}' | b']' => {
                    here = outline.frames[here].parent;
                    name = None;
                }
                b',' => name = None,
                b'-' | b'0'..=b'9' => {
                    let is_of_number = |byte: &u8| byte.is_ascii_digit() || b"+-.eE".contains(byte);
                    let end = at + bytes[at..].iter().position(|byte| !is_of_number(byte)).unwrap_or(bytes.len() - at);
                    // Shorter ones say nothing of anybody, nor do fractions: embeddings have thousands.
                    let is_whole = bytes[at..end].iter().all(|byte| byte.is_ascii_digit() || *byte == b'-');
                    if is_whole && end - at >= DIGITS_MIN {
                        outline.token(body, at..end, Value::Number, here, &name);
                    }
                    at = end;
                    continue;
                }
                b't' if name.clone().is_some_and(|name| &body[name] == "\"thought\"") => {
                    outline.frames[here].is_thought = true
                }
                _ => {}
            }
            at += 1;
        }
        outline.inherit(body);
        outline
    }

    fn token(&mut self, body: &str, at: Range<usize>, value: Value, frame: usize, name: &Option<Range<usize>>) {
        let here = &mut self.frames[frame];
        if let (Value::Text, true, Some(name)) = (value, here.is_object, name) {
            match &body[name.clone()] {
                "\"type\"" => here.of_type = Some(at.clone()),
                "\"media_type\"" | "\"mimeType\"" | "\"mime_type\"" | "\"format\"" => {
                    here.media_type = Some(at.clone())
                }
                "\"name\"" => here.name = Some(at.clone()),
                "\"signature\"" | "\"encrypted_content\"" => here.has_seal = true,
                _ => {}
            }
        }
        let member = if here.is_object { name.clone() } else { here.member.clone() };
        self.tokens.push(Token { at, value, frame, member });
    }

    /// Gives each frame what holds for all that stands in its parent.
    fn inherit(&mut self, body: &str) {
        for at in 1..self.frames.len() {
            let parent = self.frames[self.frames[at].parent].clone();
            let frame = &mut self.frames[at];
            let member = frame.member.clone().map_or("", |at| body[at].trim_matches('"'));
            let is_reasoning = frame.of_type.clone().is_some_and(|at| &body[at] == "\"reasoning\"");
            let begins_data = is_data(member) && parent.of_type.is_some() | parent.name.is_some();
            frame.is_data |= parent.is_data || begins_data;
            frame.is_picture |= parent.is_picture || matches!(member, "image_url" | "source");
            frame.has_seal |= parent.is_thought && parent.has_seal;
            frame.is_thought |= parent.is_thought || is_reasoning;
            frame.tool = if begins_data { parent.name.or(parent.tool) } else { parent.tool };
            if !frame.is_object {
                (frame.of_type, frame.name) = (parent.of_type, None);
            }
        }
    }
}

/// Where a string ends, with its quote; nothing where it does not.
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
