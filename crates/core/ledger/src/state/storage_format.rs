//! The ledger's storage formats (forms), and the mechanism for adding fields to its rows.
//!
//! Each release has one form, which has the same number as the release. A new field is tagged with the release that
//! introduces it:
//!
//! ```text
//! #[serde(serialize_with = "storage_format::write::<2, _, _>", deserialize_with = "storage_format::read::<2, _, _>")]
//! ```
//!
//! Earlier forms omit the field, and reading them sets it to its default value. The field also does not affect the
//! digest while it has its default value. Nodes with different builds therefore have the same digests and can read each
//! other's snapshots, until the cluster finalizes the level that allows the field to be set ([`for_level`]). A field is
//! never removed, and its type never changes.

use crate::LEVELS;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::cell::Cell;

/// The first byte of a serialized ledger for each storage format version, starting with version 1. The byte identifies
/// the format when the ledger is read.
const MARKERS: [u8; LEVELS.len()] = [10, 14, 15, 16, 17, 18];

/// The newest storage format version that this build supports.
const NEWEST: u8 = LEVELS.len() as u8;

/// The serde newtype name that wraps a field added in a later storage format version. It tells the digest hasher to
/// include the field's name, so that the field cannot be confused with its neighbors.
pub(super) const LATER_FIELD_TAG: &str = "later";

thread_local! {
    static CURRENT_FORMAT: Cell<u8> = const { Cell::new(NEWEST) };
}

/// Returns the newest storage format version that every node can read when the cluster is at feature level `level`.
pub fn for_level(level: u32) -> u8 {
    LEVELS.into_iter().filter(|&released| released <= level).count().max(1) as u8
}

/// Returns the first byte of a ledger that is serialized in the storage format version `form`.
pub fn marker(form: u8) -> u8 {
    MARKERS[usize::from(form) - 1]
}

/// Returns the storage format version that the first byte of a serialized ledger identifies, or `None` if this build
/// cannot read that version.
pub fn from_marker(first_byte: u8) -> Option<u8> {
    (1..=NEWEST).find(|&form| self::marker(form) == first_byte)
}

/// Runs `work` with the current thread set to read and write ledgers in the storage format version `form`, and then
/// restores the previous version.
pub fn with_format<T>(form: u8, work: impl FnOnce() -> T) -> T {
    struct FormatGuard(u8);
    impl Drop for FormatGuard {
        fn drop(&mut self) {
            CURRENT_FORMAT.set(self.0);
        }
    }
    let _before = FormatGuard(CURRENT_FORMAT.replace(form));
    work()
}

/// Returns whether the storage format version that this thread is reading or writing is `since` or later.
pub(crate) fn is_at_least(since: u8) -> bool {
    CURRENT_FORMAT.get() >= since
}

/// Serializes a field that was added in storage format version `SINCE`. The field is omitted when an older version is
/// written, and from human-readable output if it has its default value.
pub fn write<const SINCE: u8, T, S>(value: &T, serializer: S) -> Result<S::Ok, S::Error>
where
    T: Serialize + Default + PartialEq,
    S: Serializer,
{
    // Digests use the human-readable representation, which does not depend on the form.
    let is_absent = if serializer.is_human_readable() { *value == T::default() } else { CURRENT_FORMAT.get() < SINCE };
    if is_absent { serializer.serialize_unit() } else { serializer.serialize_newtype_struct(LATER_FIELD_TAG, value) }
}

/// Deserializes a field that was added in storage format version `SINCE`. When an older version is read, returns the
/// default value without consuming any input.
pub fn read<'de, const SINCE: u8, T, D>(deserializer: D) -> Result<T, D::Error>
where
    T: Deserialize<'de> + Default,
    D: Deserializer<'de>,
{
    if CURRENT_FORMAT.get() < SINCE { Ok(T::default()) } else { T::deserialize(deserializer) }
}

#[cfg(test)]
mod tests {
    use super::super::{digest, storage_format};
    use super::*;
    use serde::de::DeserializeOwned;

    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Before {
        rows: Vec<RowBefore>,
        last: u64,
    }

    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct RowBefore {
        used: u64,
    }

    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct After {
        rows: Vec<RowAfter>,
        last: u64,
    }

    #[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
    struct RowAfter {
        used: u64,
        #[serde(
            serialize_with = "storage_format::write::<2, _, _>",
            deserialize_with = "storage_format::read::<2, _, _>"
        )]
        input: Option<u64>,
        #[serde(
            serialize_with = "storage_format::write::<3, _, _>",
            deserialize_with = "storage_format::read::<3, _, _>"
        )]
        output: Option<u64>,
    }

    fn bytes(form: u8, value: &impl Serialize) -> Vec<u8> {
        with_format(form, || bincode::serde::encode_to_vec(value, bincode::config::standard()).unwrap())
    }

    fn value<T: DeserializeOwned>(form: u8, bytes: &[u8]) -> T {
        let (value, used) =
            with_format(form, || bincode::serde::decode_from_slice(bytes, bincode::config::standard()).unwrap());
        assert_eq!(used, bytes.len());
        value
    }

    fn before() -> Before {
        Before { rows: vec![RowBefore { used: 7 }, RowBefore { used: 300 }], last: 9 }
    }

    fn after() -> After {
        let row = |used| RowAfter { used, ..RowAfter::default() };
        After { rows: vec![row(7), row(300)], last: 9 }
    }

    #[test]
    fn extended_rows_are_read_from_and_written_for_older_builds() {
        assert_eq!(bytes(1, &after()), bytes(1, &before()));
        assert_eq!(value::<After>(1, &bytes(1, &before())), after());
        assert_eq!(digest::hash(1, &0, &after()), digest::hash(1, &0, &before()));
    }

    #[test]
    fn each_format_includes_the_fields_it_introduced() {
        let mut grown = after();
        grown.rows[0] = RowAfter { used: 7, input: Some(1), output: Some(2) };
        assert_eq!(value::<After>(3, &bytes(3, &grown)), grown);
        grown.rows[0].output = None;
        assert_eq!(value::<After>(2, &bytes(2, &grown)), grown);
        assert_eq!(CURRENT_FORMAT.get(), NEWEST, "it is over with the work");
    }

    #[test]
    fn a_digest_distinguishes_newer_fields() {
        let row = |input, output| digest::hash(1, &0, &RowAfter { used: 7, input, output });
        let all = [row(None, None), row(Some(5), None), row(None, Some(5)), row(Some(5), Some(5))];
        assert!((1..4).all(|at| !all[..at].contains(&all[at])), "{all:?}");
    }
}
