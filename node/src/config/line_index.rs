//! Says in which line of a file a key stands.

use super::key_of;
use std::collections::BTreeMap;
use toml::Spanned;
use toml::de::{DeTable, DeValue};

/// A file of which the lines of keys may be asked.
#[derive(Clone, Debug, Default)]
pub struct Lines(String);

impl Lines {
    pub(super) fn of(text: &str) -> Self {
        Self(text.to_owned())
    }

    /// The line of each key, counted from 1. Tables of an array are counted, too: `targets[2].base_url`.
    pub(super) fn find(&self) -> BTreeMap<String, usize> {
        let ends: Vec<usize> = self.0.match_indices('\n').map(|(at, _)| at).collect();
        let mut found = BTreeMap::new();
        if let Ok(table) = DeTable::parse(&self.0) {
            collect(table.get_ref(), "", &|at| ends.partition_point(|end| *end < at) + 1, &mut found);
        }
        found
    }
}

fn collect(table: &DeTable<'_>, above: &str, line: &dyn Fn(usize) -> usize, found: &mut BTreeMap<String, usize>) {
    for (name, value) in table {
        let name_there = key_of(&[name.get_ref().to_string()]);
        let key = if above.is_empty() { name_there } else { format!("{above}.{name_there}") };
        found.insert(key.clone(), line(name.span().start));
        match value.get_ref() {
            DeValue::Table(table) => collect(table, &key, line, found),
            DeValue::Array(items) => {
                for (at, item) in (1..).zip(items.iter()) {
                    let key = format!("{key}[{at}]");
                    found.insert(key.clone(), line(Spanned::span(item).start));
                    if let DeValue::Table(table) = item.get_ref() {
                        collect(table, &key, line, found);
                    }
                }
            }
            _ => {}
        }
    }
}

/// The line of a key, or of the table that it is missing in.
pub(super) fn line_of(lines: &BTreeMap<String, usize>, key: &str) -> Option<usize> {
    let above = || key.rsplit_once('.').and_then(|(table, _)| lines.get(table));
    lines.get(key).or_else(above).copied()
}
