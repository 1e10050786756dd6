//! Loads LiteLLM's configuration file and the files that it includes.
//!
//! LiteLLM uses `PyYAML`, which implements YAML 1.1. There, `1_000` is a number, `0600` is octal, `yes` is true, and a
//! repeated key replaces the earlier one. Source: litellm 1.108, `resolve_includes`, and <https://yaml.org/type/>.

use super::yaml_limits::ExpandedSize;
use crate::failure::Failure;
use serde_json::{Map, Value};
use std::collections::{HashMap, HashSet, VecDeque};
use std::path::{Path, PathBuf};
use yaml_rust2::parser::{Event, Parser, Tag};
use yaml_rust2::scanner::TScalarStyle;

/// A configuration file, combined with the files that it includes.
#[derive(Debug, Default)]
pub(super) struct ConfigFile {
    pub(super) settings: Map<String, Value>,
    /// The keys whose value was replaced by a later key with the same name, or by an included file.
    pub(super) replaced_keys: Vec<String>,
}

impl ConfigFile {
    pub(super) fn load(root: &Path) -> Result<Self, Failure> {
        let mut config = Self::default();
        let mut size = ExpandedSize::default();
        let mut pending = VecDeque::from([root.to_owned()]);
        let mut loaded = HashSet::new();
        while let Some(path) = pending.pop_front() {
            if !loaded.insert(path.canonicalize().unwrap_or_else(|_| path.clone())) {
                continue;
            }
            let failure = |cause: String| Failure::rejected(format!("Cannot read {}: {cause}.", path.display()));
            let mut settings = config.read_file(&path, &mut size).map_err(failure)?;
            if let Some(names) = settings.remove("include") {
                let names: Vec<String> = serde_json::from_value(names)
                    .map_err(|_| failure("`include` must be a list of file names".to_owned()))?;
                pending.extend(names.iter().map(|name| included_path(name, &path, root)));
            }
            config.extend(settings);
        }
        Ok(config)
    }

    fn read_file(&mut self, path: &Path, size: &mut ExpandedSize) -> Result<Map<String, Value>, String> {
        let text = base::text_file::read(path).map_err(|error| error.to_string())?;
        size.add_file(&text)?;
        match parse(&text, &mut self.replaced_keys)? {
            Value::Object(settings) => Ok(settings),
            _ => Err("the file is empty or is not a YAML mapping".to_owned()),
        }
    }

    /// Adds the settings of an included file. Lists are joined, and all other values are replaced.
    fn extend(&mut self, settings: Map<String, Value>) {
        for (key, value) in settings {
            match (self.settings.get_mut(&key), value) {
                (Some(Value::Array(items)), Value::Array(more)) => items.extend(more),
                (Some(earlier), value) => {
                    *earlier = value;
                    self.replaced_keys.push(key);
                }
                (None, value) => _ = self.settings.insert(key, value),
            }
        }
    }
}

/// Finds an included file next to the file that includes it, or else next to the root file.
fn included_path(name: &str, including: &Path, root: &Path) -> PathBuf {
    let [near, in_root] = [including, root].map(|file| file.parent().unwrap_or(Path::new("")).join(name));
    if !near.exists() && in_root.exists() { in_root } else { near }
}

/// A list or a mapping whose end has not been reached yet. The `items` of a mapping alternate between keys and values.
struct Collection {
    anchor: usize,
    items: Vec<Value>,
}

fn parse(text: &str, replaced_keys: &mut Vec<String>) -> Result<Value, String> {
    let mut parser = Parser::new_from_str(text);
    let mut anchors = HashMap::new();
    let mut open: Vec<Collection> = Vec::new();
    let mut document = Value::Null;
    loop {
        let (event, mark) = parser.next_token().map_err(|error| error.to_string())?;
        let at_line = |problem: &str| format!("{problem} (line {})", mark.line());
        let (anchor, value) = match event {
            Event::StreamEnd => return Ok(document),
            Event::SequenceStart(anchor, _) | Event::MappingStart(anchor, _) => {
                open.push(Collection { anchor, items: Vec::new() });
                continue;
            }
            Event::SequenceEnd | Event::MappingEnd => {
                let Some(Collection { anchor, items }) = open.pop() else { continue };
                let is_list = matches!(event, Event::SequenceEnd);
                (anchor, if is_list { items.into() } else { mapping(items, replaced_keys).map_err(at_line)? })
            }
            Event::Scalar(text, style, anchor, tag) => (anchor, scalar(text, style, tag).map_err(at_line)?),
            Event::Alias(anchor) => {
                (0, anchors.get(&anchor).cloned().ok_or_else(|| at_line("a YAML alias cannot be resolved"))?)
            }
            _ => continue,
        };
        if anchor > 0 {
            anchors.insert(anchor, value.clone());
        }
        match open.last_mut() {
            Some(parent) => parent.items.push(value),
            None if document.is_null() => document = value,
            None if value.is_null() => {}
            None => return Err(at_line("the file must contain only one YAML document")),
        }
    }
}

/// Builds a mapping and applies its merge keys (`<<`). The mapping's own keys take precedence, followed by the merged
/// mappings in order.
fn mapping(items: Vec<Value>, replaced_keys: &mut Vec<String>) -> Result<Value, &'static str> {
    let mut table = Map::new();
    let mut merges = Vec::new();
    let mut items = items.into_iter();
    while let (Some(key), Some(value)) = (items.next(), items.next()) {
        let name = match key {
            Value::String(text) => text,
            // Nested keys would be escaped again at each level, which doubles their size.
            Value::Array(_) | Value::Object(_) => return Err("a key must not be a list or a mapping"),
            other => other.to_string(),
        };
        match (name.as_str(), value) {
            ("<<", Value::Array(sources)) => merges.push(sources),
            ("<<", source) => merges.push(vec![source]),
            (_, value) => replaced_keys.extend(table.insert(name.clone(), value).map(|_| name)),
        }
    }
    for source in merges.into_iter().rev().flatten() {
        let Value::Object(source) = source else {
            return Err("the merge key `<<` must be a mapping or a list of mappings");
        };
        for (key, value) in source {
            table.entry(key).or_insert(value);
        }
    }
    Ok(table.into())
}

fn scalar(text: String, style: TScalarStyle, tag: Option<Tag>) -> Result<Value, &'static str> {
    let is_string = match tag.as_ref().map(|tag| tag.suffix.as_str()) {
        None => style != TScalarStyle::Plain,
        Some("str") => true,
        Some("int" | "float" | "bool" | "null") => false,
        Some(_) => return Err("a YAML tag cannot be resolved"),
    };
    Ok(match text.as_str() {
        _ if is_string => text.into(),
        "" | "~" | "null" | "Null" | "NULL" => Value::Null,
        "true" | "True" | "TRUE" | "yes" | "Yes" | "YES" | "on" | "On" | "ON" => true.into(),
        "false" | "False" | "FALSE" | "no" | "No" | "NO" | "off" | "Off" | "OFF" => false.into(),
        _ => integer(&text).map(Value::from).or_else(|| float(&text).map(Value::from)).unwrap_or_else(|| text.into()),
    })
}

fn integer(text: &str) -> Option<i64> {
    let digits = text.strip_prefix(['-', '+']).unwrap_or(text);
    if !digits.starts_with(|first: char| first.is_ascii_digit()) || digits.contains(['-', '+']) {
        return None;
    }
    let digits = digits.replace('_', "");
    let number = match digits.split_at_checked(2) {
        Some(("0x", digits)) => i64::from_str_radix(digits, 16).ok(),
        Some(("0b", digits)) => i64::from_str_radix(digits, 2).ok(),
        _ if digits.starts_with('0') => i64::from_str_radix(&digits, 8).ok(),
        // Colons separate the digits of a base 60 number, e.g. `1:30`.
        _ => digits.split(':').try_fold(0_i64, |sum, part| sum.checked_mul(60)?.checked_add(part.parse().ok()?)),
    };
    number.map(|number| if text.starts_with('-') { -number } else { number })
}

/// Parses a float, which must have a decimal point. `1e-6` is a string, which LiteLLM converts where it needs a number.
fn float(text: &str) -> Option<f64> {
    super::input::parse_number(text).filter(|_| text.contains('.') && !text.starts_with('_'))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    /// The expected values are the output of `yaml.safe_load`.
    #[test]
    fn scalars_and_repeated_keys_are_read_as_pyyaml_reads_them() {
        let mut replaced = Vec::new();
        let text = "a: 1\na: [1_000_000, 0600, 0x10, 1:30, -2, 1_0.5, 1e-6, '5', !!str 5, yes, Off, ~, 089, 4o, 0]";
        let expected = json!([1_000_000, 384, 16, 90, -2, 10.5, "1e-6", "5", "5", true, false, null, "089", "4o", 0]);
        assert_eq!(parse(text, &mut replaced).unwrap()["a"], expected);
        assert_eq!(replaced, ["a"]);
        assert!(parse("a: 1\n---\nb: 2", &mut replaced).unwrap_err().contains("only one YAML document"));
    }

    #[test]
    fn nested_includes_are_loaded_once_and_replace_whole_sections() {
        let folder = tempfile::tempdir().unwrap();
        for (name, text) in [
            ("root", "include: [one]\nlist: [1]\nsection: { a: 1 }"),
            ("one", "include: [two, root]\nlist: [2]"),
            ("two", "list: [3]\nsection: { b: 2 }"),
        ] {
            std::fs::write(folder.path().join(name), text).unwrap();
        }
        let config = ConfigFile::load(&folder.path().join("root")).unwrap();
        assert_eq!(Value::from(config.settings), json!({ "list": [1, 2, 3], "section": { "b": 2 } }));
        assert_eq!(config.replaced_keys, ["section"]);
    }
}
