//! The filter for a search of the audit log.

/// Selects audit events. An event must match all fields that are set.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AuditFilter {
    /// Text in the actor's name. The comparison ignores case.
    pub actor: Option<String>,
    /// The exact action, e.g. `key.create`.
    pub action: Option<String>,
    /// The exact type of the changed object, e.g. `key`.
    pub target_kind: Option<String>,
    /// Text in the name of the changed object. The comparison ignores case.
    pub target: Option<String>,
    /// The IDs of the key, user and team that are currently named `target`. Their events also match `target`, even if
    /// they were recorded under an earlier name or under an ID.
    pub target_ids: [Option<[u8; 16]>; 3],
    /// The earliest time, in Unix microseconds.
    pub from_us: Option<u64>,
    /// The exclusive end of the time range, in Unix microseconds.
    pub to_us: Option<u64>,
}
