//! The calls of a conversation, for clients of Gemini that give them no ids: which one an answer belongs to is told by its name and its
//! place. Read and answered once each, so that a long conversation costs by its length.

use crate::chat::Part;
use std::collections::{HashMap, HashSet};

/// Calls and answers as far as a request was read.
#[derive(Debug, Default)]
pub(super) struct Calls {
    /// By the names of their tools.
    named: HashMap<String, CallsOfTool>,
    /// Ids that have an answer.
    answered: HashSet<String>,
}

/// The calls of one tool.
#[derive(Debug, Default)]
struct CallsOfTool {
    ids: Vec<String>,
    /// All before this one are answered.
    first_open: usize,
}

impl Calls {
    /// Takes note of what stands in the conversation from now on.
    pub(super) fn note(&mut self, part: &Part) {
        match part {
            Part::ToolUse(call) => self.named.entry(call.name.clone()).or_default().ids.push(call.id.clone()),
            Part::ToolResult { id, .. } => _ = self.answered.insert(id.clone()),
            _ => {}
        }
    }

    /// The id of the next call of a tool, where the client gives none.
    pub(super) fn next_id(&self, name: &str) -> String {
        nth_id(name, self.named.get(name).map_or(0, |named| named.ids.len()))
    }

    /// The call that an answer without an id belongs to: the first one of its name that has none yet.
    pub(super) fn open_id(&mut self, name: &str) -> String {
        let Some(named) = self.named.get_mut(name) else { return nth_id(name, 0) };
        let is_answered = |id: &String| self.answered.contains(id);
        named.first_open += named.ids[named.first_open..].iter().take_while(|id| is_answered(id)).count();
        named.ids.get(named.first_open).cloned().unwrap_or_else(|| nth_id(name, 0))
    }
}

/// A call without an id is known by its name and its place among the calls of that name; so is its answer.
fn nth_id(name: &str, nth: usize) -> String {
    format!("call_{name}_{nth}")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::chat::ToolUse;

    fn called(id: &str) -> Part {
        Part::ToolUse(ToolUse { id: id.into(), name: "f".into(), input: "{}".into(), signature: None })
    }

    #[test]
    fn an_answer_without_an_id_is_that_of_the_first_call_without_an_answer() {
        let mut calls = Calls::default();
        assert_eq!((calls.next_id("f"), calls.open_id("f")), ("call_f_0".to_owned(), "call_f_0".to_owned()));
        ["a", "b", "c"].iter().for_each(|id| calls.note(&called(id)));
        calls.note(&Part::ToolResult { id: "b".into(), parts: Vec::new(), is_error: false });
        assert_eq!((calls.next_id("f"), calls.open_id("f")), ("call_f_3".to_owned(), "a".to_owned()));
        calls.note(&Part::ToolResult { id: "a".into(), parts: Vec::new(), is_error: false });
        assert_eq!(calls.open_id("f"), "c");
        assert_eq!(calls.open_id("g"), "call_g_0");
    }
}
