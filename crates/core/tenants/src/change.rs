//! A change of a key, user, team or profile, and the form in which the audit log stores it.

use serde::Serialize;
use serde_json::{Map, Value};

/// The settings of one key, user, team or profile before and after an update.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change<S> {
    /// The settings before the update.
    pub old: S,
    /// The settings after the update.
    pub new: S,
}

impl<S: Serialize> Change<S> {
    /// Returns the details of the change's audit event.
    pub fn audit_detail(&self) -> Value {
        with_before(serde_json::json!(self.new), &serde_json::json!(self.old))
    }
}

/// Returns the audit event details `new` with an added `before` object, which holds the `old` values of the fields that
/// changed. Submitting `before` to the same admin route undoes the change.
pub fn with_before(mut new: Value, old: &Value) -> Value {
    let other = |old: &Value, new: &Value| -> Map<String, Value> {
        let fields = old.as_object().into_iter().flatten().filter(|(name, previous)| new[*name] != **previous);
        fields.map(|(name, previous)| (name.clone(), previous.clone())).collect()
    };
    let mut before = other(old, &new);
    // Expiration is entered as a duration or a date, so the previous value cannot be submitted again with the same
    // meaning.
    before.remove("expires_at");
    if let Some(previous) = before.remove("suspended_at") {
        before.insert("suspended".to_owned(), (!previous.is_null()).into());
    }
    if before.remove("limits").is_some() {
        before.extend(other(&old["limits"], &new["limits"]));
    }
    if !before.is_empty() {
        new["before"] = before.into();
    }
    new
}
