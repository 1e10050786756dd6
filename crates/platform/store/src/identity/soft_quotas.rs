//! Which quotas of a key, a user or a team only warn, and what quotas are called.

use super::limit_table::row_of;
use super::store::StoreError;
use ledger::model::QuotaKind;
use serde::{Serialize, Serializer};

/// A quota's name, as in JSON: that of the limit which sets it.
pub fn quota_name(kind: QuotaKind) -> &'static str {
    row_of(kind).name
}

/// The quota of that name.
///
/// # Errors
/// [`StoreError::Invalid`], naming `field`, for a name that is none.
pub fn parse_quota(field: &'static str, name: &str) -> Result<QuotaKind, StoreError> {
    let known = QuotaKind::ALL.map(quota_name).join(", ");
    let kind = QuotaKind::ALL.into_iter().find(|&kind| quota_name(kind) == name);
    kind.ok_or_else(|| StoreError::invalid(field, format!("must be one of {known}")))
}

/// The quotas that only warn: requests beyond them pass.
///
/// Shape: in SQL a number with a bit for each, in the order of [`QuotaKind::ALL`]; in JSON the list of their names.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SoftQuotas(u16);

impl SoftQuotas {
    /// These quotas.
    pub fn of(kinds: impl IntoIterator<Item = QuotaKind>) -> Self {
        Self(kinds.into_iter().fold(0, |bits, kind| bits | 1 << kind.number()))
    }

    /// Reads names of quotas.
    ///
    /// # Errors
    /// [`StoreError::Invalid`] for a name that is none.
    pub fn parse<S: AsRef<str>>(names: impl IntoIterator<Item = S>) -> Result<Self, StoreError> {
        let kinds = names.into_iter().map(|name| parse_quota("soft_quotas", name.as_ref()));
        Ok(Self::of(kinds.collect::<Result<Vec<_>, _>>()?))
    }

    /// Whether this quota only warns.
    pub fn has(self, kind: QuotaKind) -> bool {
        self.0 & 1 << kind.number() != 0
    }

    /// The quotas that only warn.
    pub fn iter(self) -> impl Iterator<Item = QuotaKind> {
        QuotaKind::ALL.into_iter().filter(move |&kind| self.has(kind))
    }

    /// Their names.
    pub fn names(self) -> impl Iterator<Item = &'static str> {
        self.iter().map(quota_name)
    }

    pub(super) fn bits(self) -> u64 {
        self.0.into()
    }

    pub(super) fn of_bits(bits: u64) -> Self {
        Self::of(QuotaKind::ALL.into_iter().filter(|&kind| bits & 1 << kind.number() != 0))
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
    fn quotas_go_by_the_names_of_their_limits() {
        let soft = SoftQuotas::parse(["budget_nano_usd", "tokens_per_day"]).unwrap();
        assert_eq!((soft.bits(), SoftQuotas::of_bits(soft.bits())), (9, soft));
        assert_eq!(serde_json::to_string(&soft).unwrap(), r#"["tokens_per_day","budget_nano_usd"]"#);
        assert!(matches!(SoftQuotas::parse(["rps"]), Err(StoreError::Invalid { field: "soft_quotas", .. })));
    }
}
