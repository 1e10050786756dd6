//! Counts the values of a JSON text in a single pass. The scanner accepts any bytes, and never counts fewer values than
//! a parser would build from them.

use super::{Input, Item, Shape};

/// The deepest nesting level at which the scanner looks for arrays with a limit on their element count, such as
/// `messages[].content` and `tools[].functionDeclarations`.
const LISTS_DEPTH: usize = 4;

/// The maximum number of digits in a number that is counted as a token ID. A longer number counts toward the limit on
/// ordinary JSON values, because guardrails scan long numbers, which makes them as expensive to process as other
/// values.
const TOKEN_ID_DIGITS: usize = 6;

/// An upper bound on the length in bytes of any field name that the scanner recognizes, even if every letter is written
/// as a JSON escape.
const NAME_BYTES_MAX: usize = 128;

/// An exceeded limit: the category of JSON elements that has too many, and the name of the request field that contains
/// them, if known.
pub(super) type ExceededLimit = (Item, Option<&'static str>);

/// The array fields whose element count is limited. Each entry has the field name, the category that its elements count
/// as, and whether the field is recognized only at the top level of the request.
const LISTS: [(&str, Item, bool); 20] = [
    ("messages", Item::Messages, true),
    ("contents", Item::Messages, true),
    ("input", Item::Inputs, true),
    ("prompt", Item::Inputs, true),
    ("tokens", Item::Inputs, true),
    ("requests", Item::Inputs, true),
    ("documents", Item::Inputs, true),
    ("queries", Item::Inputs, true),
    ("items", Item::Inputs, true),
    ("text_1", Item::Inputs, true),
    ("text_2", Item::Inputs, true),
    ("data_1", Item::Inputs, true),
    ("data_2", Item::Inputs, true),
    ("system", Item::Parts, true),
    ("content", Item::Parts, false),
    ("parts", Item::Parts, false),
    ("tools", Item::Tools, false),
    ("functions", Item::Tools, false),
    ("functionDeclarations", Item::Tools, false),
    ("function_declarations", Item::Tools, false),
];

/// The scanner's state for one JSON object or array whose closing bracket has not been reached yet.
#[derive(Clone, Copy, Default)]
struct OpenContainer {
    /// For an array with a limit on its element count, the category that its elements count as and the array's field
    /// name. `None` for other containers.
    list: Option<(Item, &'static str)>,
    /// Whether this container is an array in a position where the API accepts token IDs, such as the `input` of an
    /// embeddings request.
    takes_token_ids: bool,
    /// Whether the array starts with a token ID. `None` before its first element.
    has_token_ids: Option<bool>,
}

struct ValueCounter {
    input: Input,
    shape: Shape,
    depth: usize,
    /// Whether the last member name has no value yet.
    has_open_name: bool,
    /// The state of each open object or array, indexed by nesting depth. Index 0 stands for the top level, outside any
    /// brackets.
    levels: [OpenContainer; LISTS_DEPTH + 1],
}

pub(super) fn scan(input: Input, text: &[u8]) -> Result<Shape, ExceededLimit> {
    let mut scan =
        ValueCounter { input, shape: Shape::default(), depth: 0, has_open_name: false, levels: Default::default() };
    let mut name: &[u8] = &[];
    let mut is_member = false;
    let mut at = 0;
    while let Some(&byte) = text.get(at) {
        at += 1;
        match byte {
            b'"' => {
                let end = string_end(text, at);
                let rest = text.get(end + 1..).unwrap_or_default().trim_ascii_start();
                if rest.first() == Some(&b':') {
                    name = &text[at..end];
                    scan.count_name()?;
                } else {
                    scan.count_value(false)?;
                }
                at = text.len() - rest.len();
            }
            b'{' | b'[' => {
                scan.open(byte == b'[', std::mem::take(&mut name))?;
                is_member = false;
            }
            b'}' | b']' => scan.depth = scan.depth.saturating_sub(1),
            b',' => {
                name = &[];
                is_member = false;
            }
            b':' => is_member = true,
            ..=b' ' => {}
            _ => {
                let start = at - 1;
                while text
                    .get(at)
                    .is_some_and(|byte| !matches!(byte, b',' | b']' | b'}' | b'[' | b'{' | b'"' | ..=b' '))
                {
                    at += 1;
                }
                let is_short = at - start <= TOKEN_ID_DIGITS;
                scan.count_value(byte.is_ascii_digit() && is_short)?;
                if input == Input::Response && !is_member && (is_short || is_fraction(&text[start..at])) {
                    scan.add(Item::ArrayNumbers, None)?;
                }
            }
        }
    }
    Ok(scan.shape)
}

fn is_fraction(number: &[u8]) -> bool {
    matches!(number.iter().find(|byte| !matches!(byte, b'-' | b'0'..=b'9')), Some(b'.' | b'e' | b'E'))
}

/// Returns the offset of the closing quote of the JSON string whose content starts at `at`, or `text.len()` if the
/// string is unterminated.
fn string_end(text: &[u8], mut at: usize) -> usize {
    let mut is_valid = true;
    while let Some(length) = text.get(at..).and_then(|rest| memchr::memchr2(b'"', b'\\', rest)) {
        at += length;
        if text[at] == b'"' {
            return at;
        }
        if is_valid && let Some(length) = json_string::find_end(&text[at..]) {
            return at + length;
        }
        // A parser that reads the text lossily may accept this string, so the values after it still count.
        is_valid = false;
        at += 2;
    }
    text.len()
}

impl ValueCounter {
    fn add(&mut self, item: Item, field: Option<&'static str>) -> Result<(), ExceededLimit> {
        let count = &mut self.shape.0[item as usize];
        *count += 1;
        if *count > self.input.limit(item) { Err((item, field)) } else { Ok(()) }
    }

    /// Counts a member name only if the previous one had no value, which happens only in invalid JSON.
    fn count_name(&mut self) -> Result<(), ExceededLimit> {
        if std::mem::replace(&mut self.has_open_name, true) { self.add(Item::Values, None) } else { Ok(()) }
    }

    /// Counts one value of the innermost open object or array, either as a token ID or as an ordinary value. Returns an
    /// error if a limit is exceeded.
    fn count_value(&mut self, may_be_token_id: bool) -> Result<(), ExceededLimit> {
        self.has_open_name = false;
        if let Some(level) = self.levels.get_mut(self.depth) {
            let list = level.list;
            if level.takes_token_ids && *level.has_token_ids.get_or_insert(may_be_token_id) && may_be_token_id {
                return self.add(Item::TokenIds, None);
            }
            if let Some((item, field)) = list {
                self.add(item, Some(field))?;
            }
        }
        self.add(Item::Values, None)
    }

    fn open(&mut self, is_array: bool, name: &[u8]) -> Result<(), ExceededLimit> {
        self.count_value(false)?;
        self.add(Item::Containers, None)?;
        self.depth += 1;
        if self.depth > LISTS_DEPTH {
            return Ok(());
        }
        let list = is_array.then(|| self.classify_list(name)).flatten();
        let takes_token_ids = match self.depth {
            2 => self.input == Input::Texts && matches!(list, Some((_, "input" | "prompt" | "tokens"))),
            3 => is_array && self.levels[2].takes_token_ids,
            _ => false,
        };
        self.levels[self.depth] = OpenContainer { list, takes_token_ids, has_token_ids: None };
        Ok(())
    }

    /// Looks up the array field `name` in `LISTS`. Returns the category that its elements count as and the field name,
    /// or `None` if the array has no limit of its own.
    fn classify_list(&self, name: &[u8]) -> Option<(Item, &'static str)> {
        if !(1..=NAME_BYTES_MAX).contains(&name.len()) {
            return None;
        }
        let unescaped = name.contains(&b'\\').then(|| json_string::decode(str::from_utf8(name).ok()?)).flatten();
        let name = unescaped.as_ref().map_or(name, String::as_bytes);
        let (field, item, is_top_only) = LISTS.into_iter().find(|(field, ..)| field.as_bytes() == name)?;
        let item = if field == "input" && self.input == Input::Conversation { Item::Messages } else { item };
        (self.depth == 2 || !is_top_only).then_some((item, field))
    }
}
