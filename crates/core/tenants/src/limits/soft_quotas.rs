//! Quota names, and the set of soft quotas of a key, user or team.

use super::limit_table::quota_row;
use crate::error::SettingsError;
use ledger::model::QuotaKind;
use serde::{Serialize, Serializer};

/// Returns a quota's name in JSON, which is the name of the limit that sets the quota.
pub fn quota_name(kind: QuotaKind) -> &'static str {
    quota_row(kind).name
}

/// Parses a quota name.
pub fn parse_quota(field: &'static str, name: &str) -> Result<QuotaKind, SettingsError> {
    let known = QuotaKind::ALL.map(quota_name).join(", ");
    let kind = QuotaKind::ALL.into_iter().find(|&kind| quota_name(kind) == name);
    kind.ok_or_else(|| SettingsError::invalid(field, format!("Unknown quota \"{name}\". Valid quotas are: {known}.")))
}

/// A set of soft quotas, which only cause a warning. Requests that exceed them are still admitted.
///
/// In SQL, the set is an integer with one bit per quota, in the order of [`QuotaKind::ALL`]. In JSON, it is a list of
/// quota names.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SoftQuotas(u16);

impl SoftQuotas {
    /// Creates a set of these quotas.
    pub fn from_kinds(kinds: impl IntoIterator<Item = QuotaKind>) -> Self {
        Self(kinds.into_iter().fold(0, |bits, kind| bits | 1 << kind.number()))
    }

    /// Parses a list of quota names.
    pub fn parse<S: AsRef<str>>(names: impl IntoIterator<Item = S>) -> Result<Self, SettingsError> {
        let kinds = names.into_iter().map(|name| parse_quota("soft_quotas", name.as_ref()));
        Ok(Self::from_kinds(kinds.collect::<Result<Vec<_>, _>>()?))
    }

    /// Returns whether the quota `kind` is in the set, and therefore only warns instead of rejecting requests.
    pub fn has(self, kind: QuotaKind) -> bool {
        self.0 & 1 << kind.number() != 0
    }

    /// Returns an iterator over the soft quotas.
    pub fn iter(self) -> impl Iterator<Item = QuotaKind> {
        QuotaKind::ALL.into_iter().filter(move |&kind| self.has(kind))
    }

    /// Returns the names of the soft quotas.
    pub fn names(self) -> impl Iterator<Item = &'static str> {
        self.iter().map(quota_name)
    }

    /// Returns the set in its stored form.
    pub fn bits(self) -> u64 {
        self.0.into()
    }

    /// Reads the stored form of a set.
    pub fn from_bits(bits: u64) -> Self {
        Self::from_kinds(QuotaKind::ALL.into_iter().filter(|&kind| bits & 1 << kind.number() != 0))
    }
}

impl Serialize for SoftQuotas {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(self.names())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quotas_are_named_after_their_limits() {
        let soft = SoftQuotas::parse(["budget_nano_usd", "tokens_per_day"]).unwrap();
        assert_eq!((soft.bits(), SoftQuotas::from_bits(soft.bits())), (9, soft));
        assert_eq!(serde_json::to_string(&soft).unwrap(), r#"["tokens_per_day","budget_nano_usd"]"#);
        assert!(matches!(SoftQuotas::parse(["rps"]), Err(SettingsError::Invalid { field: "soft_quotas", .. })));
    }
}
