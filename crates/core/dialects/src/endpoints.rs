//! Kinds of calls beside chats and embeddings: pictures, speech, reranking and more. They pass to providers that have them, untranslated. All
//! that is particular to one stands in its row of [`KINDS`], so that a new kind is a row and its test.

mod encoded;
mod measure;
mod request;
mod table;
#[cfg(test)]
mod tests;
mod told;

pub use encoded::{with_encoded, without_encoded};
pub use measure::{Attached, Measure};
pub(crate) use request::head;
pub use request::{form_fields, is_unreadable, outgoing};
pub use table::{IMAGE_INPUT_TOKENS, KINDS, REALTIME, REALTIME_TRANSCRIPTION, image_output_tokens};
pub use told::{Told, read_event};

use crate::Wire;
use crate::chat::{MediaTokens, Usage};
use measure::{Asked, Worst};

/// One kind of call.
#[derive(Debug)]
pub struct Kind {
    /// What usage rows and traces call it.
    pub name: &'static str,
    /// Where clients ask for it, behind the base address, and where providers have it.
    pub path: &'static str,
    /// Whether providers have it beside their version, and not behind it.
    pub is_beside_version: bool,
    /// How a request comes.
    pub sent: Sent,
    /// The form whose events its streams have. That of embeddings stands for all that have no turns.
    pub wire: Wire,
    /// Which scope a key needs that has any.
    pub scope: Scope,
    /// The model of a request that names none; else it stands in `model`.
    pub default_model: Option<&'static str>,
    /// Members of which a request needs one.
    needs: &'static [&'static str],
    /// Members that the model reads.
    texts: &'static [&'static str],
    /// The member that caps what the model writes, where its answer has a length of its own choosing.
    pub cap: Option<&'static str>,
    /// What is counted beside tokens.
    pub unit: Unit,
    /// Where an answer tells how many of these it was, as JSON pointers; a list counts by its length.
    told: &'static [&'static str],
    /// What is held back.
    worst: fn(&Asked<'_>) -> Worst,
    /// What its answers are made of.
    pub gives: Gives,
    /// Whether an answer is as good for the next request that is the same.
    pub is_repeatable: bool,
}

impl PartialEq for Kind {
    fn eq(&self, other: &Self) -> bool {
        self.name == other.name
    }
}

impl Eq for Kind {}

/// How a request comes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Sent {
    /// As a JSON object.
    Json,
    /// As that, or as a form with files.
    Form,
    /// As an event on a WebSocket that is open to the provider.
    Socket,
}

/// The scope of keys that a kind belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scope {
    /// That of chats.
    Chat,
    /// That of embeddings.
    Embeddings,
    /// Pictures that are made or read.
    Images,
    /// Sound that is made or heard.
    Audio,
}

/// What a price is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unit {
    /// Tokens alone.
    Token,
    /// Pictures that are made.
    Image,
    /// Seconds of a recording; counted in milliseconds.
    Second,
    /// Characters that are spoken.
    Character,
    /// Pages that are read.
    Page,
    /// Requests, or the searches that a provider makes of one.
    Request,
}

/// What answers are made of.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Gives {
    /// Text and numbers.
    Text,
    /// Pictures, in JSON.
    Pictures,
    /// Sound, which goes on as it comes.
    Sound,
    /// What the server knows without running the model: it costs nothing, unless a request has a price.
    Lookup,
}

impl Kind {
    /// Its place in the table, from 1, as the journal has it.
    pub fn number(&self) -> u32 {
        (1..).zip(KINDS).find(|(_, kind)| *kind == self).map_or(0, |(number, _)| number)
    }

    /// The kind with that number.
    pub fn numbered(number: u32) -> Option<&'static Self> {
        KINDS.get(usize::try_from(number).ok()?.checked_sub(1)?).copied()
    }

    /// Returns the counts of this endpoint's own media: images for the image endpoints, and audio for all others.
    pub fn media_of<'a>(&self, usage: &'a mut Usage) -> &'a mut MediaTokens {
        if self.unit == Unit::Image { &mut usage.image } else { &mut usage.audio }
    }

    /// Whether its answer is relayed as that of a chat is.
    pub fn is_like_chat(&self) -> bool {
        self.wire == Wire::Chat && self.sent != Sent::Socket
    }
}
