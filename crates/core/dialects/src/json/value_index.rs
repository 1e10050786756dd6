//! An index of the values in a JSON text. The index is built in one pass, so that reading the text level by level does
//! not rescan the same bytes.

use super::cursor::WHITESPACE;
use super::{Cursor, RawString};

/// The maximum nesting depth of the JSON values that are indexed. No API format nests message text more deeply, and the
/// limit bounds the recursion for deeply nested input.
const DEPTH_MAX: usize = 10;

/// The initial capacity of the index is one entry for this many bytes of text, up to `INITIAL_ENTRIES_MAX` entries.
const BYTES_PER_ENTRY: usize = 32;
const INITIAL_ENTRIES_MAX: usize = 4_096;

/// An index of the field names and values in a JSON text, which lets a parser list the contents of an object or array
/// without scanning it.
#[derive(Debug, Default)]
pub(crate) struct ValueIndex {
    /// The memory address of the text.
    address: usize,
    /// The entries in input order. The entry of an object or array is followed by the entries of its contents.
    entries: Vec<Entry>,
}

#[derive(Clone, Copy, Debug)]
struct Entry {
    kind: Kind,
    /// The byte offsets of the name or value in the text.
    start: u32,
    end: u32,
    /// The position of the first entry that is not part of this value.
    next: u32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Object,
    Array,
    /// A scalar, or an object or array whose contents are not indexed.
    Opaque,
    PlainName,
    EscapedName,
}

impl ValueIndex {
    /// Builds the index for `text`, or an empty index if `text` is not JSON. The index is valid only while `text` stays
    /// at the same address.
    pub(crate) fn build(text: &str) -> Self {
        if u32::try_from(text.len()).is_err() {
            return Self::default();
        }
        let entries = Vec::with_capacity((text.len() / BYTES_PER_ENTRY).min(INITIAL_ENTRIES_MAX));
        let mut index = Self { address: text.as_ptr().addr(), entries };
        index.index_value(&mut Cursor::new(text), DEPTH_MAX).map_or_else(Self::default, |()| index)
    }

    /// Returns the names and raw values of the fields in `raw`, or `None` if `raw` is not an indexed object.
    pub(crate) fn members<'a>(&self, raw: &'a str) -> Option<impl Iterator<Item = (RawString<'a>, &'a str)>> {
        let mut contents = self.contents(raw, Kind::Object)?;
        Some(std::iter::from_fn(move || {
            let name = match contents.next()? {
                (Kind::EscapedName, name) => RawString::Escaped(name),
                (_, name) => RawString::Plain(name),
            };
            Some((name, contents.next()?.1))
        }))
    }

    /// Returns the raw elements of `raw`, or `None` if `raw` is not an indexed array.
    pub(crate) fn elements<'a>(&self, raw: &'a str) -> Option<impl Iterator<Item = &'a str>> {
        Some(self.contents(raw, Kind::Array)?.map(|(_, element)| element))
    }

    /// Returns the direct contents of `raw`. Values are looked up by memory address, so only a slice of the indexed
    /// text is found.
    fn contents<'a>(&self, raw: &'a str, kind: Kind) -> Option<impl Iterator<Item = (Kind, &'a str)>> {
        let raw = raw.trim_matches(|c: char| u8::try_from(c).is_ok_and(|byte| WHITESPACE.contains(&byte)));
        let start = u32::try_from(raw.as_ptr().addr().checked_sub(self.address)?).ok()?;
        let position = self.entries.binary_search_by_key(&start, |entry| entry.start).ok()?;
        let parent = self.entries[position];
        if parent.kind != kind || (parent.end - start) as usize != raw.len() {
            return None;
        }
        let mut next = position + 1;
        Some(std::iter::from_fn(move || {
            let entry = self.entries[..parent.next as usize].get(next)?;
            next = entry.next as usize;
            Some((entry.kind, &raw[(entry.start - start) as usize..(entry.end - start) as usize]))
        }))
    }

    /// Returns the offset of `part` in the text. `build` has checked that all offsets fit.
    fn offset(&self, part: &[u8]) -> u32 {
        (part.as_ptr().addr() - self.address) as u32
    }

    fn push(&mut self, kind: Kind, part: &[u8]) {
        let start = self.offset(part);
        self.entries.push(Entry { kind, start, end: start + part.len() as u32, next: self.entries.len() as u32 + 1 });
    }

    fn index_value(&mut self, cursor: &mut Cursor<'_>, depth: usize) -> Option<()> {
        let first = cursor.peek()?;
        let position = self.entries.len();
        self.push(Kind::Opaque, cursor.rest());
        let kind = match first {
            b'"' => cursor.string().map(|_| Kind::Opaque)?,
            b'{' if depth > 0 => self.index_members(cursor, depth - 1)?,
            b'[' if depth > 0 => self.index_elements(cursor, depth - 1)?,
            _ => cursor.value().map(|_| Kind::Opaque)?,
        };
        if kind == Kind::Opaque {
            self.entries.truncate(position + 1);
        }
        let end = self.offset(cursor.rest());
        self.entries[position] = Entry { kind, end, next: self.entries.len() as u32, ..self.entries[position] };
        Some(())
    }

    fn index_members(&mut self, cursor: &mut Cursor<'_>, depth: usize) -> Option<Kind> {
        cursor.object(|cursor, name| {
            match name {
                RawString::Plain(name) => self.push(Kind::PlainName, name.as_bytes()),
                RawString::Escaped(name) => self.push(Kind::EscapedName, name.as_bytes()),
            }
            self.index_value(cursor, depth)
        })?;
        Some(Kind::Object)
    }

    /// An array that contains a number is not indexed, because a request can have millions of token IDs.
    fn index_elements(&mut self, cursor: &mut Cursor<'_>, depth: usize) -> Option<Kind> {
        let mut kind = Kind::Array;
        cursor.array(|cursor| {
            if matches!(cursor.peek()?, b'-' | b'0'..=b'9') {
                kind = Kind::Opaque;
            }
            if kind == Kind::Array { self.index_value(cursor, depth) } else { cursor.value().map(drop) }
        })?;
        Some(kind)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fields::Members;
    use crate::json::elements;
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    fn values() -> impl Strategy<Value = String> {
        let text = (0..80usize).prop_map(|length| format!("\"\\\"]{}\"", "é".repeat(length)));
        let scalar = prop_oneof![1 => Just("-1.5".to_owned()), 1 => Just("null".to_owned()), 8 => text];
        scalar.prop_recursive(DEPTH_MAX as u32 + 4, 64, 3, |inner| {
            let list = prop::collection::vec(inner.clone(), 0..4).prop_map(|all| format!("[ {}]", all.join(" ,\n")));
            let name = prop::sample::select(vec!["", "a", "é", "\\u0061", "\\\"", "\\ud800"]);
            let member = (name, inner).prop_map(|(name, value)| format!("\"{name}\" : {value} "));
            prop_oneof![list, prop::collection::vec(member, 0..4).prop_map(|all| format!("{{{}}}", all.join(",")))]
        })
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(60), ..ProptestConfig::default() })]

        #[test]
        fn values_have_the_same_contents_with_and_without_the_index(value in values(), tail in "( |\n|x)?") {
            let text = format!(" {value}{tail}");
            let index = ValueIndex::build(&text);
            let mut open = vec![text.as_str()];
            while let Some(raw) = open.pop() {
                let found = elements(raw, &index);
                prop_assert_eq!(&found, &elements(raw, &ValueIndex::default()));
                let members = Members::parse_indexed(raw, &index).map(|members| members.0);
                prop_assert_eq!(&members, &Members::parse(raw).map(|members| members.0));
                open.extend(found.into_iter().flatten());
                open.extend(members.into_iter().flatten().map(|(_, value)| value));
            }
        }
    }

    #[test]
    fn objects_and_arrays_are_indexed_but_token_ids_are_not() {
        let text = r#" {"a":["x",{}],"b":["y",1,2,3]}"#;
        let index = ValueIndex::build(text);
        let members: Vec<_> = index.members(text).unwrap().collect();
        assert_eq!(members, [(RawString::Plain("a"), r#"["x",{}]"#), (RawString::Plain("b"), r#"["y",1,2,3]"#)]);
        assert_eq!(index.elements(members[0].1).unwrap().collect::<Vec<_>>(), ["\"x\"", "{}"]);
        assert!(index.elements(members[1].1).is_none());
        assert_eq!(index.entries.len(), 7);
    }
}
