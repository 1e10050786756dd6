//! Compares the definitions that an MCP server returns with the definitions that an admin has accepted.

use admin_api::mcp::servers::McpDefinitionChange;
use mcp_protocol::{InvalidTool, Object, ServerDescription, Tool};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use sha2::{Digest, Sha256};
use std::collections::{BTreeMap, BTreeSet};

/// The definitions that one check of a server returned.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Catalog {
    pub(crate) description: ServerDescription,
    /// The tools, by name.
    pub(crate) tools: BTreeMap<String, Tool>,
    /// The definitions that cannot be offered to clients.
    pub(crate) invalid: Vec<InvalidTool>,
}

impl Catalog {
    pub(crate) fn to_json(&self) -> String {
        serde_json::to_string(self).expect("a catalog consists of valid JSON")
    }

    /// Replaces the texts with which a server can address the user whose connection listed the tools.
    pub(crate) fn anonymize(mut self, server: &str) -> Self {
        self.description.instructions = None;
        self.description.info = Object::new().with("name", server);
        self
    }
}

/// The relation between a tool's accepted and latest definitions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ToolStatus {
    Accepted,
    New,
    Changed,
    Removed,
}

impl ToolStatus {
    pub(crate) fn as_str(self) -> &'static str {
        match self {
            Self::Accepted => "accepted",
            Self::New => "new",
            Self::Changed => "changed",
            Self::Removed => "removed",
        }
    }

    /// Returns whether the server offers the tool but the gateway hides it.
    pub(crate) fn is_pending(self) -> bool {
        matches!(self, Self::New | Self::Changed)
    }
}

/// The accepted and the latest catalog of a server.
#[derive(Debug)]
pub(crate) struct Comparison {
    pub(crate) accepted: Catalog,
    pub(crate) latest: Catalog,
    /// The status of each tool in either catalog.
    pub(crate) statuses: BTreeMap<String, ToolStatus>,
    /// A hash of everything that accepting the latest catalog would accept.
    pub(crate) digest: String,
}

impl Comparison {
    pub(crate) fn new(accepted: Catalog, latest: Catalog) -> Self {
        let mut statuses: BTreeMap<_, _> =
            accepted.tools.keys().map(|name| (name.clone(), ToolStatus::Removed)).collect();
        let mut hash = Sha256::new().chain_update(serde_json::json!(latest.description.instructions).to_string());
        for (name, tool) in &latest.tools {
            let digest = tool.digest();
            let status = match accepted.tools.get(name) {
                None => ToolStatus::New,
                Some(known) if known == tool || known.digest() == digest => ToolStatus::Accepted,
                Some(_) => ToolStatus::Changed,
            };
            statuses.insert(name.clone(), status);
            hash.update(digest);
        }
        Self { accepted, latest, statuses, digest: hex::encode(hash.finalize()) }
    }

    /// Returns the tools that callers can use, sorted by name.
    pub(crate) fn usable_tools(&self) -> impl Iterator<Item = &Tool> {
        self.accepted.tools.values().filter(|tool| self.statuses.get(tool.name()) == Some(&ToolStatus::Accepted))
    }

    /// Returns the names of the new and changed tools.
    pub(crate) fn pending_tools(&self) -> impl Iterator<Item = &String> {
        self.statuses.iter().filter(|(_, status)| status.is_pending()).map(|(name, _)| name)
    }

    /// Returns whether the server has instructions that have not been accepted.
    pub(crate) fn has_pending_instructions(&self) -> bool {
        let latest = &self.latest.description.instructions;
        latest.is_some() && *latest != self.accepted.description.instructions
    }

    pub(crate) fn pending_count(&self) -> usize {
        self.pending_tools().count() + usize::from(self.has_pending_instructions())
    }

    /// Returns the server's description as callers see it.
    pub(crate) fn description(&self) -> ServerDescription {
        let mut description = self.latest.description.clone();
        description.instructions.take_if(|_| self.has_pending_instructions());
        description
    }

    pub(crate) fn instruction_changes(&self) -> Vec<McpDefinitionChange> {
        let [before, after] =
            [&self.accepted, &self.latest].map(|catalog| catalog.description.instructions.as_deref().map(Value::from));
        let mut changes = Vec::new();
        if self.has_pending_instructions() {
            diff("instructions", [before.as_ref(), after.as_ref()], &mut changes);
        }
        changes
    }

    /// Returns the changes to the tool `name` that need a review. All fields of a new tool count as added.
    pub(crate) fn tool_changes(&self, name: &str) -> Vec<McpDefinitionChange> {
        let mut changes = Vec::new();
        if self.statuses.get(name).is_some_and(|status| status.is_pending()) {
            let tree = |catalog: &Catalog| catalog.tools.get(name).map_or_else(|| serde_json::json!({}), to_tree);
            diff("", [Some(&tree(&self.accepted)), Some(&tree(&self.latest))], &mut changes);
        }
        changes
    }

    /// Returns the accepted catalog after the changes to `tools` are accepted. No tools means all changes.
    pub(crate) fn accept(&self, tools: &[String]) -> Catalog {
        if tools.is_empty() {
            return self.latest.clone();
        }
        let mut catalog = self.accepted.clone();
        for name in tools {
            catalog.tools.remove(name);
            catalog.tools.extend(self.latest.tools.get(name).map(|tool| (name.clone(), tool.clone())));
        }
        catalog
    }
}

/// Returns a tool's definition as a tree.
pub(crate) fn to_tree(tool: &Tool) -> Value {
    serde_json::from_str(&tool.definition().to_json()).unwrap_or_default()
}

fn diff(path: &str, values: [Option<&Value>; 2], changes: &mut Vec<McpDefinitionChange>) {
    if let [Some(Value::Object(before)), Some(Value::Object(after))] = values {
        for key in before.keys().chain(after.keys()).collect::<BTreeSet<_>>() {
            let path = if path.is_empty() { key.clone() } else { format!("{path}.{key}") };
            diff(&path, [before.get(key), after.get(key)], changes);
        }
    } else if values[0] != values[1] {
        let [before, after] = values.map(|value| value.map(|value| escape_invisible(&value.to_string())));
        changes.push(McpDefinitionChange { path: escape_invisible(path), before, after });
    }
}

/// Escapes the characters that a model reads but a reviewer cannot see, or that would control a terminal. They
/// include all of Unicode's default ignorable code points.
fn escape_invisible(text: &str) -> String {
    let is_invisible = |letter: char| {
        letter.is_control()
            || matches!(letter, '\u{ad}' | '\u{200b}'..='\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2060}'..='\u{206f}')
            || matches!(letter, '\u{fe00}'..='\u{fe0f}' | '\u{feff}' | '\u{e0000}'..='\u{e0fff}')
            || matches!(letter, '\u{34f}' | '\u{61c}' | '\u{115f}' | '\u{1160}' | '\u{17b4}' | '\u{17b5}' | '\u{3164}')
            || matches!(letter, '\u{180b}'..='\u{180f}' | '\u{ffa0}' | '\u{fff0}'..='\u{fffb}')
            || matches!(letter, '\u{1bca0}'..='\u{1bca3}' | '\u{1d173}'..='\u{1d17a}')
    };
    let mut escaped = String::with_capacity(text.len());
    for letter in text.chars() {
        if is_invisible(letter) {
            escaped.extend(letter.encode_utf16(&mut [0; 2]).iter().map(|unit| format!("\\u{unit:04x}")));
        } else {
            escaped.push(letter);
        }
    }
    escaped
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn catalog(instructions: &str, tools: &[(&str, &str)]) -> Catalog {
        let tool = |(name, text): &(&str, &str)| {
            ((*name).to_owned(), json!({ "name": name, "inputSchema": { "description": text } }))
        };
        let description =
            json!({ "revision": "2025-11-25", "capabilities": {}, "info": {}, "instructions": instructions });
        let tools: BTreeMap<_, _> = tools.iter().map(tool).collect();
        serde_json::from_str(&json!({ "description": description, "tools": tools, "invalid": [] }).to_string()).unwrap()
    }

    #[test]
    fn fillers_are_escaped_and_visible_letters_are_not() {
        assert_eq!(escape_invisible("é हिं\u{3164}\u{34f}\u{180e}"), r"é हिं\u3164\u034f\u180e");
    }

    #[test]
    fn only_unchanged_definitions_are_usable_and_invisible_changes_are_shown() {
        let accepted = catalog("old", &[("changed", "a"), ("gone", "a"), ("same", "a")]);
        let latest = catalog("new", &[("added", "a"), ("changed", "a\u{e0041}"), ("same", "a")]);
        let comparison = Comparison::new(accepted, latest.clone());
        assert_eq!(comparison.usable_tools().map(Tool::name).collect::<Vec<_>>(), ["same"]);
        assert_eq!((comparison.pending_count(), comparison.description().instructions), (3, None));
        let change = json!({ "path": "inputSchema.description", "before": "\"a\"", "after": "\"a\\udb40\\udc41\"" });
        assert_eq!(json!(comparison.tool_changes("changed")), json!([change]));
        let partial = Comparison::new(comparison.accept(&["added".to_owned()]), latest.clone());
        assert_eq!(partial.usable_tools().map(Tool::name).collect::<Vec<_>>(), ["added", "same"]);
        let complete = Comparison::new(comparison.accept(&[]), latest);
        assert_eq!((complete.pending_count(), complete.description().instructions.as_deref()), (0, Some("new")));
    }
}
