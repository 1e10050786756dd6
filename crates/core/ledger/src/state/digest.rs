//! The ledger's digest, which is the wrapping sum of a 128-bit hash of each row and its key (L9).
//!
//! A sum does not depend on the order of the rows, so each table updates its sum incrementally (`table.rs`). The cost
//! of a digest therefore depends on the rows modified since the last digest, and not on the size of the ledger. The
//! hash processes a row's serde values as 64-bit words, so it is the same in every build.

use super::storage_format::LATER_FIELD_TAG;
use super::{State, TimeRules};
use crate::model::{FirewallRules, ModelList};
use serde::Serialize;
use serde::ser::{self, Impossible};
use std::fmt;

/// An odd multiplier with evenly distributed bits. Source: the 128-bit PCG multiplier, M. O'Neill, 2014.
const MULTIPLIER: u128 = 0x2360_ed05_1fc6_5da4_4385_df64_9fcc_f645;

/// A 128-bit checksum of the entire ledger state, which is equal on all nodes that have applied the same log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Digest(pub u128);

impl fmt::Display for Digest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}", self.0)
    }
}

impl State {
    /// Returns the digest of the current state. The cost is proportional to the rows modified since
    /// [`Self::cache_digest`].
    pub fn digest(&self) -> Digest {
        let versions =
            (self.next_pool, self.pools_version, self.reserved, self.revoked.version, self.limits_version, self.level);
        let head = hash(0, &self.circuits.version, &(self.at, self.stamp, self.windows, versions));
        let tables = [
            self.pools.sum(),
            self.names.sum(),
            self.nodes.sum(),
            self.tenants.sum(),
            self.charged.sum(),
            self.revoked.rows.sum(),
            self.circuits.rows.sum(),
            self.claims.rows.sum(),
            self.ended_sessions.sum(),
            self.replicas.sets.sum(),
            self.replicas.placed.sum(),
            self.database.suspensions.sum(),
        ];
        // The digest matches builds without guardrail support as long as no guardrail rules are set.
        let has_rules = self.firewall != FirewallRules::default();
        let firewall = if has_rules { hash(10, &self.firewall.number, &self.firewall) } else { 0 };
        let has_changed = self.time_rules != TimeRules::default();
        let by_time = if has_changed { hash(11, &self.time_rules.version(), &self.time_rules) } else { 0 };
        let has_models = self.models != ModelList::default();
        let models = if has_models { hash(12, &self.models.number, &self.models) } else { 0 };
        let database = if self.is_finalized() { hash(16, &self.database.version_max, &self.database.mark) } else { 0 };
        let others = firewall.wrapping_add(by_time).wrapping_add(models).wrapping_add(database);
        Digest(tables.into_iter().fold(head.wrapping_add(others), u128::wrapping_add))
    }

    /// Returns the digest and caches the row hashes, so that the next digest hashes only the rows modified after this
    /// call.
    pub fn cache_digest(&mut self) -> Digest {
        self.pools.cache_hashes();
        self.names.cache_hashes();
        self.nodes.cache_hashes();
        self.tenants.cache_hashes();
        self.charged.cache_hashes();
        self.revoked.rows.cache_hashes();
        self.circuits.rows.cache_hashes();
        self.claims.rows.cache_hashes();
        self.ended_sessions.cache_hashes();
        self.replicas.sets.cache_hashes();
        self.replicas.placed.cache_hashes();
        self.database.suspensions.cache_hashes();
        self.digest()
    }

    /// Checks the in-memory state for corruption. Returns whether every record that no log entry has modified since
    /// [`Self::cache_digest`] still matches its cached hash.
    pub fn matches_cached_hashes(&self) -> bool {
        self.pools.is_intact()
            && self.names.is_intact()
            && self.nodes.is_intact()
            && self.tenants.is_intact()
            && self.charged.is_intact()
            && self.revoked.rows.is_intact()
            && self.circuits.rows.is_intact()
            && self.claims.rows.is_intact()
            && self.ended_sessions.is_intact()
            && self.replicas.sets.is_intact()
            && self.replicas.placed.is_intact()
            && self.database.suspensions.is_intact()
    }
}

pub(super) fn hash<K: Serialize + ?Sized, V: Serialize>(table: u8, key: &K, row: &V) -> u128 {
    let mut hasher = Hasher { sum: MULTIPLIER, field: "" };
    hasher.write_word(u64::from(table));
    // The hasher never fails on supported types, and the ledger's rows contain only supported types.
    let result = key.serialize(&mut hasher).and_then(|()| row.serialize(&mut hasher));
    debug_assert!(result.is_ok(), "a row holds a value without a canonical form");
    // Two extra rounds diffuse the last word as thoroughly as the first.
    hasher.write_word(0);
    hasher.write_word(0);
    hasher.sum
}

struct Hasher {
    sum: u128,
    /// The name of the field that is being hashed.
    field: &'static str,
}

impl Hasher {
    /// Mixes a 64-bit word into the hash state. The step is invertible, so two inputs that differ in only one word
    /// never have the same hash.
    fn write_word(&mut self, word: u64) {
        let mixed = (self.sum ^ u128::from(word)).wrapping_mul(MULTIPLIER);
        self.sum = mixed ^ (mixed >> 64);
    }

    fn write_u128(&mut self, word: u128) {
        self.write_word(word as u64);
        self.write_word((word >> 64) as u64);
    }

    fn write_length(&mut self, length: Option<usize>) -> Result<(), UnsupportedValue> {
        let length = length.ok_or_else(|| UnsupportedValue("a sequence of unknown length".to_owned()))?;
        self.write_word(length as u64);
        Ok(())
    }

    /// Hashes bytes as zero-padded words. The caller hashes the length first, so the padding is unambiguous.
    fn write_bytes(&mut self, bytes: &[u8]) {
        for chunk in bytes.chunks(8) {
            let mut word = [0; 8];
            word[..chunk.len()].copy_from_slice(chunk);
            self.write_word(u64::from_le_bytes(word));
        }
    }
}

/// The error returned when the ledger digest is computed over a value that cannot be hashed deterministically, such as
/// a float or a sequence of unknown length.
#[derive(Debug, thiserror::Error)]
#[error("no canonical form: {0}")]
struct UnsupportedValue(String);

impl ser::Error for UnsupportedValue {
    fn custom<T: fmt::Display>(message: T) -> Self {
        Self(message.to_string())
    }
}

type HashResult = Result<(), UnsupportedValue>;

impl<'h> ser::Serializer for &'h mut Hasher {
    type Ok = ();
    type Error = UnsupportedValue;
    type SerializeSeq = &'h mut Hasher;
    type SerializeTuple = &'h mut Hasher;
    type SerializeTupleStruct = &'h mut Hasher;
    type SerializeTupleVariant = &'h mut Hasher;
    type SerializeMap = &'h mut Hasher;
    type SerializeStruct = &'h mut Hasher;
    type SerializeStructVariant = Impossible<(), UnsupportedValue>;

    fn serialize_bool(self, v: bool) -> HashResult {
        self.serialize_u64(u64::from(v))
    }
    fn serialize_i8(self, v: i8) -> HashResult {
        self.serialize_i64(i64::from(v))
    }
    fn serialize_i16(self, v: i16) -> HashResult {
        self.serialize_i64(i64::from(v))
    }
    fn serialize_i32(self, v: i32) -> HashResult {
        self.serialize_i64(i64::from(v))
    }
    fn serialize_i64(self, v: i64) -> HashResult {
        self.write_word(v.cast_unsigned());
        Ok(())
    }
    fn serialize_u8(self, v: u8) -> HashResult {
        self.serialize_u64(u64::from(v))
    }
    fn serialize_u16(self, v: u16) -> HashResult {
        self.serialize_u64(u64::from(v))
    }
    fn serialize_u32(self, v: u32) -> HashResult {
        self.serialize_u64(u64::from(v))
    }
    fn serialize_u64(self, v: u64) -> HashResult {
        self.write_word(v);
        Ok(())
    }
    fn serialize_u128(self, v: u128) -> HashResult {
        self.write_u128(v);
        Ok(())
    }
    // serde requires these two methods. They return an error because the ledger contains no floats.
    fn serialize_f32(self, _: f32) -> HashResult {
        Err(UnsupportedValue("a float".to_owned()))
    }
    fn serialize_f64(self, _: f64) -> HashResult {
        Err(UnsupportedValue("a float".to_owned()))
    }
    fn serialize_char(self, v: char) -> HashResult {
        self.serialize_u32(u32::from(v))
    }
    fn serialize_str(self, v: &str) -> HashResult {
        self.serialize_bytes(v.as_bytes())
    }
    fn serialize_bytes(self, v: &[u8]) -> HashResult {
        self.write_length(Some(v.len()))?;
        self.write_bytes(v);
        Ok(())
    }
    fn serialize_none(self) -> HashResult {
        self.serialize_u64(0)
    }
    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> HashResult {
        self.write_word(1);
        value.serialize(self)
    }
    fn serialize_unit(self) -> HashResult {
        Ok(())
    }
    fn serialize_unit_struct(self, _: &'static str) -> HashResult {
        Ok(())
    }
    fn serialize_unit_variant(self, _: &'static str, index: u32, _: &'static str) -> HashResult {
        self.serialize_u32(index)
    }
    /// Hashes the value inside a newtype. If the newtype marks a field that was added in a later storage format, the
    /// field's name is hashed first. Such fields are omitted while they have their default value, so without the name,
    /// two of them with the same value would hash alike.
    fn serialize_newtype_struct<T: Serialize + ?Sized>(self, name: &'static str, value: &T) -> HashResult {
        if name == LATER_FIELD_TAG {
            let field = self.field;
            field.serialize(&mut *self)?;
        }
        value.serialize(self)
    }
    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        _: &'static str,
        index: u32,
        _: &'static str,
        value: &T,
    ) -> HashResult {
        self.write_word(u64::from(index));
        value.serialize(self)
    }
    fn serialize_seq(self, length: Option<usize>) -> Result<Self, UnsupportedValue> {
        self.write_length(length)?;
        Ok(self)
    }
    fn serialize_tuple(self, _: usize) -> Result<Self, UnsupportedValue> {
        Ok(self)
    }
    fn serialize_tuple_struct(self, _: &'static str, _: usize) -> Result<Self, UnsupportedValue> {
        Ok(self)
    }
    fn serialize_tuple_variant(
        self,
        _: &'static str,
        index: u32,
        _: &'static str,
        _: usize,
    ) -> Result<Self, UnsupportedValue> {
        self.write_word(u64::from(index));
        Ok(self)
    }
    fn serialize_map(self, length: Option<usize>) -> Result<Self, UnsupportedValue> {
        self.write_length(length)?;
        Ok(self)
    }
    fn serialize_struct(self, _: &'static str, _: usize) -> Result<Self, UnsupportedValue> {
        Ok(self)
    }
    fn serialize_struct_variant(
        self,
        _: &'static str,
        _: u32,
        _: &'static str,
        _: usize,
    ) -> Result<Self::SerializeStructVariant, UnsupportedValue> {
        Err(UnsupportedValue("a struct variant".to_owned()))
    }
}

impl ser::SerializeSeq for &mut Hasher {
    type Ok = ();
    type Error = UnsupportedValue;
    fn serialize_element<T: Serialize + ?Sized>(&mut self, value: &T) -> HashResult {
        value.serialize(&mut **self)
    }
    fn end(self) -> HashResult {
        Ok(())
    }
}

impl ser::SerializeTuple for &mut Hasher {
    type Ok = ();
    type Error = UnsupportedValue;
    fn serialize_element<T: Serialize + ?Sized>(&mut self, value: &T) -> HashResult {
        value.serialize(&mut **self)
    }
    fn end(self) -> HashResult {
        Ok(())
    }
}

impl ser::SerializeTupleStruct for &mut Hasher {
    type Ok = ();
    type Error = UnsupportedValue;
    fn serialize_field<T: Serialize + ?Sized>(&mut self, value: &T) -> HashResult {
        value.serialize(&mut **self)
    }
    fn end(self) -> HashResult {
        Ok(())
    }
}

impl ser::SerializeTupleVariant for &mut Hasher {
    type Ok = ();
    type Error = UnsupportedValue;
    fn serialize_field<T: Serialize + ?Sized>(&mut self, value: &T) -> HashResult {
        value.serialize(&mut **self)
    }
    fn end(self) -> HashResult {
        Ok(())
    }
}

impl ser::SerializeMap for &mut Hasher {
    type Ok = ();
    type Error = UnsupportedValue;
    fn serialize_key<T: Serialize + ?Sized>(&mut self, key: &T) -> HashResult {
        key.serialize(&mut **self)
    }
    fn serialize_value<T: Serialize + ?Sized>(&mut self, value: &T) -> HashResult {
        value.serialize(&mut **self)
    }
    fn end(self) -> HashResult {
        Ok(())
    }
}

impl ser::SerializeStruct for &mut Hasher {
    type Ok = ();
    type Error = UnsupportedValue;
    fn serialize_field<T: Serialize + ?Sized>(&mut self, name: &'static str, value: &T) -> HashResult {
        self.field = name;
        value.serialize(&mut **self)
    }
    fn end(self) -> HashResult {
        Ok(())
    }
}
