//! A short string that is stored inline, so that recording it for every request allocates nothing.

use bincode::de::Decoder;
use bincode::de::read::Reader;
use bincode::enc::Encoder;
use bincode::enc::write::Writer;
use bincode::error::{DecodeError, EncodeError};
use bincode::{Decode, Encode};
use std::fmt;
use std::ops::Deref;

const CAPACITY: usize = 47;

/// Up to 47 printable ASCII characters. The default value is empty.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub struct ShortText {
    length: u8,
    bytes: [u8; CAPACITY],
}

impl ShortText {
    /// Copies `text` up to its first byte that is not printable ASCII, or until the capacity is reached.
    pub fn new(text: impl AsRef<[u8]>) -> Self {
        let text = text.as_ref();
        let length = text.iter().take(CAPACITY).take_while(|byte| matches!(byte, b' '..=b'~')).count();
        let mut bytes = [0; CAPACITY];
        bytes[..length].copy_from_slice(&text[..length]);
        Self { length: length as u8, bytes }
    }

    /// Returns the text.
    pub fn as_str(&self) -> &str {
        std::str::from_utf8(self.bytes()).unwrap_or_default()
    }

    /// Returns the text, or `None` if it is empty.
    pub fn non_empty(&self) -> Option<&str> {
        (self.length > 0).then(|| self.as_str())
    }

    fn bytes(&self) -> &[u8] {
        &self.bytes[..usize::from(self.length)]
    }
}

impl Default for ShortText {
    fn default() -> Self {
        Self { length: 0, bytes: [0; CAPACITY] }
    }
}

impl Deref for ShortText {
    type Target = str;

    fn deref(&self) -> &str {
        self.as_str()
    }
}

impl fmt::Debug for ShortText {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self.as_str(), f)
    }
}

impl fmt::Display for ShortText {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl Encode for ShortText {
    fn encode<E: Encoder>(&self, encoder: &mut E) -> Result<(), EncodeError> {
        self.length.encode(encoder)?;
        encoder.writer().write(self.bytes())
    }
}

impl<Context> Decode<Context> for ShortText {
    fn decode<D: Decoder<Context = Context>>(decoder: &mut D) -> Result<Self, DecodeError> {
        let mut text = Self { length: u8::decode(decoder)?, ..Self::default() };
        let bytes = text.bytes.get_mut(..usize::from(text.length)).ok_or(DecodeError::LimitExceeded)?;
        decoder.reader().read(bytes)?;
        Ok(text)
    }
}

bincode::impl_borrow_decode!(ShortText);
