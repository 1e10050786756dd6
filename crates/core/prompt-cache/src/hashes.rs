//! Reduces a chat request in any API format to a fixed number of keyed hashes.

use crate::scanner::{Digest, Scanner, is_mark};
use bincode::{Decode, Encode};
use highway::{HighwayHash, HighwayHasher, Key};
use std::fmt;

/// The size from which a response identifies its conversation. Many conversations contain a response such as "OK".
const DISTINCTIVE_BYTES_MIN: usize = 64;
/// The maximum number of top-level fields that make up a prompt. Only a request with duplicate fields has more.
const FIELDS_MAX: usize = 8;

/// The secret key of a set of hashes. Hashes with different keys cannot be compared.
#[derive(Clone, Copy)]
pub struct HashKey([u64; 4]);

impl HashKey {
    /// Creates a key from uniformly distributed secret bytes.
    pub fn new(secret: [u8; 32]) -> Self {
        let words = secret.as_chunks().0;
        Self(std::array::from_fn(|at| u64::from_le_bytes(words[at])))
    }

    /// Derives a separate key for the caller with these team, user and key IDs.
    pub fn for_caller(self, ids: [Option<[u8; 16]>; 3]) -> Self {
        Self(self.hasher().hash256(ids.map(Option::unwrap_or_default).as_flattened()))
    }

    /// Hashes the name of a model or a target.
    pub fn hash_name(self, name: &str) -> u64 {
        self.hasher().hash64(name.as_bytes())
    }

    fn hasher(self) -> HighwayHasher {
        HighwayHasher::new(Key(self.0))
    }
}

impl fmt::Debug for HashKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("HashKey")
    }
}

/// The point in a conversation at which a request was sent.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Encode, Decode)]
pub struct Position {
    /// The hash of all messages up to this point, without the system prompt.
    pub history: u64,
    /// The hash of the last response before this point, which still matches after other messages have changed. It
    /// equals `history` if there is no distinctive response.
    pub anchor: u64,
}

/// The hashes of a prompt's parts, and the caching that its request specifies.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Encode, Decode)]
pub struct PromptHashes {
    /// The hash of the tool definitions.
    pub tools: u64,
    /// The hash of the system prompt.
    pub system: u64,
    /// The end of the prompt.
    pub end: Position,
    /// The start of the last response, where the previous turn's prompt ended. `None` in a first turn.
    pub previous: Option<Position>,
    /// The share of the request's bytes that follow `previous`, in thousandths.
    pub new_permille: u16,
    /// Whether a cache mark covers the history up to `previous`, or a message of a first turn.
    pub is_marked: bool,
    /// The requested cache lifetime in seconds, or 0 for the provider's default.
    pub lifetime_s: u32,
}

impl PromptHashes {
    /// Hashes a request as the client sent it and as the provider receives it. Returns `None` if a body is malformed.
    pub fn from_bodies(key: HashKey, client: &[u8], sent: &[u8]) -> Option<[Self; 2]> {
        let mut reader = Reader::new(key, client);
        let hashes = reader.read()?;
        let is_same = has_same_fields(sent, &reader.fields) == Some(true);
        Some([hashes, if is_same { hashes } else { Reader::new(key, sent).read()? }])
    }

    /// Returns one hash for the tools, the system prompt and the history up to `position`.
    pub fn prompt_at(&self, position: Position) -> u64 {
        self.tools ^ self.system.rotate_left(1) ^ position.history.rotate_left(2)
    }
}

/// The meaning of a request's top-level field.
enum Field {
    Tools,
    System,
    Messages,
    Mark,
    Lifetime,
}

impl Field {
    fn from_name(name: &[u8]) -> Option<Self> {
        match name.get(1..name.len() - 1)? {
            b"tools" | b"functions" | b"toolConfig" => Some(Self::Tools),
            b"system" | b"instructions" | b"systemInstruction" | b"system_instruction" => Some(Self::System),
            b"messages" | b"input" | b"contents" => Some(Self::Messages),
            b"cache_control" => Some(Self::Mark),
            b"prompt_cache_retention" | b"prompt_cache_options" => Some(Self::Lifetime),
            _ => None,
        }
    }
}

/// Returns whether the prompt in `body` consists of exactly the raw `fields`. This is much faster than hashing it.
fn has_same_fields(body: &[u8], fields: &[&[u8]]) -> Option<bool> {
    let mut fields = fields.iter();
    let mut scanner = Scanner::new(body);
    scanner.accept(b'{').then_some(())?;
    while !scanner.accept(b'}') {
        let start = scanner.rest;
        match Field::from_name(scanner.token()?) {
            Some(_) => scanner.rest = start.strip_prefix(*fields.next()?)?,
            None => scanner.skip_value()?,
        }
    }
    Some(fields.next().is_none())
}

#[derive(Clone, Copy, PartialEq)]
enum MessageKind {
    Tools,
    System,
    Input,
    Response,
}

struct Reader<'a> {
    scanner: Scanner<'a>,
    body_bytes: usize,
    digest: Digest,
    tools: HighwayHasher,
    system: HighwayHasher,
    history: HighwayHasher,
    hashes: PromptHashes,
    /// The raw name and value of each field that belongs to the prompt.
    fields: Vec<&'a [u8]>,
}

impl<'a> Reader<'a> {
    fn new(key: HashKey, body: &'a [u8]) -> Self {
        Self {
            scanner: Scanner::new(body),
            body_bytes: body.len(),
            digest: Digest::new(key.hasher()),
            tools: key.hasher(),
            system: key.hasher(),
            history: key.hasher(),
            hashes: PromptHashes::default(),
            fields: Vec::new(),
        }
    }

    fn read(&mut self) -> Option<PromptHashes> {
        self.scanner.accept(b'{').then_some(())?;
        while !self.scanner.accept(b'}') {
            let start = self.scanner.rest;
            match Field::from_name(self.scanner.token()?) {
                Some(_) if self.fields.len() == FIELDS_MAX => return None,
                Some(field) => {
                    self.read_field(field)?;
                    self.fields.push(&start[..start.len() - self.scanner.rest.len()]);
                }
                None => self.scanner.skip_value()?,
            }
        }
        Some(PromptHashes {
            tools: self.tools.clone().finalize64(),
            system: self.system.clone().finalize64(),
            lifetime_s: self.scanner.lifetime_s.unwrap_or(0),
            ..self.hashes
        })
    }

    fn read_field(&mut self, field: Field) -> Option<()> {
        let hasher = match field {
            Field::Tools => &mut self.tools,
            Field::System => &mut self.system,
            Field::Messages => return self.read_messages(),
            Field::Lifetime => return self.scanner.read_lifetime(),
            Field::Mark => {
                // A mark on the request applies to its last message.
                self.hashes.is_marked |= self.scanner.peek()? == b'{';
                return self.scanner.read_mark();
            }
        };
        self.scanner.hash_value(&mut self.digest)?;
        hasher.append(&self.digest.take().to_le_bytes());
        Some(())
    }

    fn read_messages(&mut self) -> Option<()> {
        let is_list = self.scanner.accept(b'[');
        let mut last_kind = None;
        let mut last_response = None;
        let mut previous = None;
        let mut unread_at_previous = self.scanner.rest.len();
        let mut is_marked = false;
        let mut is_last_marked = false;
        while !self.scanner.accept(b']') {
            let unread = self.scanner.rest.len();
            let marks = self.scanner.marks;
            let kind = self.read_message()?;
            let is_distinctive = self.digest.bytes >= DISTINCTIVE_BYTES_MIN;
            let hash = self.digest.take();
            if kind == MessageKind::Response {
                // A response can consist of several items.
                if last_kind != Some(kind) {
                    previous = Some((self.history.clone(), last_response));
                    unread_at_previous = unread;
                    is_marked = is_last_marked;
                }
                last_response = is_distinctive.then_some(hash);
            }
            match (kind, last_kind) {
                (MessageKind::Tools, None) => self.tools.append(&hash.to_le_bytes()),
                (MessageKind::System, None) => self.system.append(&hash.to_le_bytes()),
                _ => {
                    self.history.append(&hash.to_le_bytes());
                    last_kind = Some(kind);
                    is_last_marked = self.scanner.marks > marks;
                    is_marked |= is_last_marked;
                }
            }
            if !is_list {
                break;
            }
        }
        let position = |(history, response): (HighwayHasher, Option<u64>)| {
            let history = history.finalize64();
            Position { history, anchor: response.unwrap_or(history) }
        };
        self.hashes.previous = previous.map(position);
        self.hashes.end = position((self.history.clone(), last_response));
        self.hashes.new_permille = ((unread_at_previous - self.scanner.rest.len()) * 1_000 / self.body_bytes) as u16;
        self.hashes.is_marked |= is_marked;
        Some(())
    }

    /// Adds one message, or one item of the Responses API, to the digest.
    fn read_message(&mut self) -> Option<MessageKind> {
        let Self { scanner, digest, .. } = self;
        if !scanner.accept(b'{') {
            return scanner.hash_value(digest).map(|()| MessageKind::Input);
        }
        let mut role = None;
        let mut item_type = None;
        while !scanner.accept(b'}') {
            match (scanner.token()?, scanner.peek()?) {
                (b"\"role\"", b'"') => digest.add_string(role.insert(scanner.token()?)),
                (b"\"type\"", b'"') => item_type = scanner.token(),
                (name, _) if is_mark(name) => scanner.read_mark()?,
                _ => scanner.hash_value(digest)?,
            }
        }
        Some(match (role, item_type) {
            (_, Some(b"\"additional_tools\"")) => MessageKind::Tools,
            (Some(b"\"system\"" | b"\"developer\""), _) => MessageKind::System,
            (Some(b"\"assistant\"" | b"\"model\""), _) | (None, Some(b"\"reasoning\"")) => MessageKind::Response,
            (None, Some(name)) if name.ends_with(b"_call\"") => MessageKind::Response,
            _ => MessageKind::Input,
        })
    }
}
