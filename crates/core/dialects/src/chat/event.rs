//! An answer of any dialect, as the events of its stream. One block is open at a time: opening one ends the one before
//! it. An answer in one piece is read into the same events, and put together from them again.

use super::{ToolKind, Usage};

/// A step of an answer.
#[derive(Clone, Debug, PartialEq)]
pub enum Event {
    /// The answer begins.
    Start {
        /// The answer's id.
        id: Option<String>,
        /// The model that answers.
        model: Option<String>,
    },
    /// A block begins.
    Open(Block),
    /// More of the open block: of its text, or of a tool's arguments as JSON.
    Delta(String),
    /// What the open block of thinking, or call, has to be shown again with.
    Signature(String),
    /// Why the answer ended.
    Stop(Stop),
    /// The provider started one of its own tools.
    ProviderTool(ToolKind),
    /// What was used so far.
    Usage(Usage),
    /// Nothing comes after this.
    Done,
    /// The upstream broke off with an error of its own.
    Failed(Failure),
}

/// What a block is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Block {
    /// What the model says.
    Text,
    /// What it thinks before.
    Thinking,
    /// Thinking that only its vendor can read.
    Redacted(String),
    /// Why it does not answer.
    Refusal,
    /// A call of a tool.
    Tool {
        /// The id by which the answer to it is known.
        id: String,
        /// The tool's name.
        name: String,
    },
}

/// Why an answer ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Stop {
    /// The model had said all.
    End,
    /// The cap of the output was reached.
    Length,
    /// It waits for tools.
    Tool,
    /// At one of the client's stop sequences; which, where the upstream says so.
    Sequence(Option<String>),
    /// A filter took the rest.
    Filter,
    /// The model would not.
    Refusal,
    /// The model wants to be called again with what it said.
    Pause,
    /// The context is full.
    Context,
    /// The model wrote a call that nobody can read.
    Malformed,
}

/// An error of an upstream.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Failure {
    /// The HTTP status.
    pub status: u16,
    /// What is said.
    pub message: String,
    /// The field that is to blame.
    pub param: Option<String>,
    /// The vendor's own word for it.
    pub code: Option<String>,
    /// When to try again, if it says so in the body.
    pub retry_after_s: Option<u64>,
}

/// An answer in one piece.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Answer {
    /// The upstream's id of it.
    pub id: Option<String>,
    /// The model that answered.
    pub model: Option<String>,
    /// What it consists of, in order.
    pub blocks: Vec<BlockContent>,
    /// Why it ended.
    pub stop: Option<Stop>,
    /// What it cost.
    pub usage: Option<Usage>,
}

/// A block and what is in it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BlockContent {
    /// What kind it is.
    pub block: Block,
    /// Its text, or the arguments of a call.
    pub text: String,
    /// The vendor's seal on it.
    pub signature: Option<String>,
}

impl Answer {
    /// Puts an answer together.
    pub fn of(events: impl IntoIterator<Item = Event>) -> Self {
        let mut answer = Self::default();
        events.into_iter().for_each(|event| answer.take(event));
        answer
    }

    /// Adds an event.
    pub fn take(&mut self, event: Event) {
        match event {
            Event::Start { id, model } => {
                self.id = id.or(self.id.take());
                self.model = model.or(self.model.take());
            }
            Event::Open(block) => self.blocks.push(BlockContent { block, text: String::new(), signature: None }),
            Event::Delta(text) => {
                if let Some(said) = self.blocks.last_mut() {
                    said.text.push_str(&text);
                }
            }
            Event::Signature(signature) => {
                if let Some(said) = self.blocks.last_mut() {
                    said.signature = Some(signature);
                }
            }
            Event::Stop(stop) => self.stop = Some(stop),
            Event::Usage(usage) => self.usage = Some(usage),
            Event::ProviderTool(_) | Event::Done | Event::Failed(_) => {}
        }
    }

    /// The texts of all blocks of a kind, together.
    pub fn texts(&self, is_it: impl Fn(&Block) -> bool) -> String {
        self.blocks.iter().filter(|said| is_it(&said.block)).map(|said| said.text.as_str()).collect()
    }

    /// Whether a tool is called.
    pub fn has_tools(&self) -> bool {
        self.blocks.iter().any(|said| matches!(said.block, Block::Tool { .. }))
    }
}

impl BlockContent {
    /// A tool's arguments: what was written, or an empty object where that is nothing.
    pub fn arguments(&self) -> &str {
        arguments(&self.text)
    }
}

/// A tool's arguments: what was written, or an empty object where that is nothing.
pub fn arguments(text: &str) -> &str {
    if text.trim().is_empty() { "{}" } else { text }
}
