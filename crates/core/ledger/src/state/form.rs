//! The forms in which a ledger is stored, and how its rows grow.
//!
//! There is one form for each release, by its number. A field that comes later is marked with the release that it comes with:
//!
//! ```text
//! #[serde(serialize_with = "form::write::<2, _, _>", deserialize_with = "form::read::<2, _, _>")]
//! ```
//!
//! Earlier forms have no byte of it, and reading them leaves it at its default. As long as it is at its default no digest counts it,
//! either. So nodes of two builds have the same digests and read each other's snapshots, until the group finalizes the level from
//! which on the field may be set ([`of_level`]). A field is never taken away, and its type stays what it is.

use crate::LEVELS;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::cell::Cell;

/// The byte that a ledger in each form begins with.
const MARKS: [u8; LEVELS.len()] = [10, 14, 15, 16];

/// The newest form.
const NEWEST: u8 = LEVELS.len() as u8;

/// The type name of a later field, by which a digest knows it from its neighbours.
pub(super) const LATER: &str = "later";

thread_local! {
    static FORM: Cell<u8> = const { Cell::new(NEWEST) };
}

/// The form that every build of a group reads which uses this level.
pub fn of_level(level: u32) -> u8 {
    LEVELS.into_iter().filter(|&released| released <= level).count().max(1) as u8
}

/// The byte that a ledger in this form begins with.
pub fn mark(form: u8) -> u8 {
    MARKS[usize::from(form) - 1]
}

/// The form that such a byte stands for; none that this build does not read.
pub fn of_mark(mark: u8) -> Option<u8> {
    (1..=NEWEST).find(|&form| self::mark(form) == mark)
}

/// Reads or writes a ledger in a form: for as long as the work lasts, on this thread.
pub fn within<T>(form: u8, work: impl FnOnce() -> T) -> T {
    struct Before(u8);
    impl Drop for Before {
        fn drop(&mut self) {
            FORM.set(self.0);
        }
    }
    let _before = Before(FORM.replace(form));
    work()
}

/// Whether the form that is read or written has what came with form `since`.
pub(crate) fn is_since(since: u8) -> bool {
    FORM.get() >= since
}

/// Writes a field that came with form `SINCE`.
///
/// # Errors
/// Those of the serializer.
pub fn write<const SINCE: u8, T, S>(value: &T, serializer: S) -> Result<S::Ok, S::Error>
where
    T: Serialize + Default + PartialEq,
    S: Serializer,
{
    // Digests are taken of what people could read, and know no form.
    let is_absent = if serializer.is_human_readable() { *value == T::default() } else { FORM.get() < SINCE };
    if is_absent { serializer.serialize_unit() } else { serializer.serialize_newtype_struct(LATER, value) }
}

/// Reads a field that came with form `SINCE`.
///
/// # Errors
/// Those of the deserializer.
pub fn read<'de, const SINCE: u8, T, D>(deserializer: D) -> Result<T, D::Error>
where
    T: Deserialize<'de> + Default,
    D: Deserializer<'de>,
{
    if FORM.get() < SINCE { Ok(T::default()) } else { T::deserialize(deserializer) }
}

#[cfg(test)]
mod tests {
    use super::super::{digest, form};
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
        #[serde(serialize_with = "form::write::<2, _, _>", deserialize_with = "form::read::<2, _, _>")]
        input: Option<u64>,
        #[serde(serialize_with = "form::write::<3, _, _>", deserialize_with = "form::read::<3, _, _>")]
        output: Option<u64>,
    }

    fn bytes(form: u8, value: &impl Serialize) -> Vec<u8> {
        within(form, || bincode::serde::encode_to_vec(value, bincode::config::standard()).unwrap())
    }

    fn value<T: DeserializeOwned>(form: u8, bytes: &[u8]) -> T {
        let (value, used) =
            within(form, || bincode::serde::decode_from_slice(bytes, bincode::config::standard()).unwrap());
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
    fn rows_that_have_grown_are_read_from_and_written_for_builds_that_do_not_know_it() {
        assert_eq!(bytes(1, &after()), bytes(1, &before()));
        assert_eq!(value::<After>(1, &bytes(1, &before())), after());
        assert_eq!(digest::hash(1, &0, &after()), digest::hash(1, &0, &before()));
    }

    #[test]
    fn each_form_has_what_came_with_it() {
        let mut grown = after();
        grown.rows[0] = RowAfter { used: 7, input: Some(1), output: Some(2) };
        assert_eq!(value::<After>(3, &bytes(3, &grown)), grown);
        grown.rows[0].output = None;
        assert_eq!(value::<After>(2, &bytes(2, &grown)), grown);
        assert_eq!(FORM.get(), NEWEST, "it is over with the work");
    }

    #[test]
    fn a_digest_tells_later_fields_apart() {
        let row = |input, output| digest::hash(1, &0, &RowAfter { used: 7, input, output });
        let all = [row(None, None), row(Some(5), None), row(None, Some(5)), row(Some(5), Some(5))];
        assert!((1..4).all(|at| !all[..at].contains(&all[at])), "{all:?}");
    }
}
