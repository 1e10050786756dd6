//! The external source from which a key, user or team was imported.

/// The source from which a key, user or team was imported.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Source {
    /// The source gateway and the ID in that gateway, e.g. `litellm:ID`.
    pub origin: String,
    /// The data that was last imported from the source, as JSON.
    pub imported_json: String,
}
