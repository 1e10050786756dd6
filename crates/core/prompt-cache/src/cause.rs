//! The causes of a prompt cache miss.

/// The reason why a turn did not read the previous turn's prompt from the cache.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Cause {
    /// The pause between the turns exceeded the cache's lifetime.
    Expired,
    /// The tool definitions or their order differ.
    ToolsChanged,
    /// The system prompt differs.
    SystemChanged,
    /// An earlier message was edited or removed.
    HistoryChanged,
    /// Another model responded.
    ModelChanged,
    /// Another target or replica responded.
    TargetChanged,
    /// The provider needs cache marks, and one of the turns had none on its messages.
    NoMarks,
    /// No other cause applies.
    Unknown,
}

const NAMES: [(Cause, &str); 7] = [
    (Cause::Expired, "expired"),
    (Cause::ToolsChanged, "tools_changed"),
    (Cause::SystemChanged, "system_changed"),
    (Cause::HistoryChanged, "history_changed"),
    (Cause::ModelChanged, "model_changed"),
    (Cause::TargetChanged, "target_changed"),
    (Cause::NoMarks, "no_marks"),
];

impl Cause {
    /// Returns the name used in JSON and in the database.
    pub fn as_str(self) -> &'static str {
        NAMES.iter().find(|(cause, _)| *cause == self).map_or("unknown", |(_, name)| name)
    }

    /// Parses a stored name. A cause that a later release added is unknown.
    pub fn from_name(name: &str) -> Self {
        NAMES.iter().find(|(_, known)| *known == name).map_or(Self::Unknown, |(cause, _)| *cause)
    }
}
