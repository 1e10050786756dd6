//! Lists of model names with wildcards.

use model_types::ModelPattern;
use std::sync::Arc;

/// The models that a key can use, as names or as patterns with one `*`. An empty list allows all models.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ModelPatterns(Arc<[Arc<str>]>);

impl ModelPatterns {
    /// Creates a list that allows any model matching one of `patterns`. An empty list allows all models.
    pub fn new(patterns: impl IntoIterator<Item = impl AsRef<str>>) -> Self {
        Self(patterns.into_iter().map(|pattern| Arc::from(pattern.as_ref())).collect())
    }

    /// Returns whether `model` is allowed.
    pub fn allows(&self, model: &str) -> bool {
        self.0.is_empty() || self.0.iter().any(|pattern| ModelPattern::new(pattern).matches(model))
    }

    /// Returns whether this list allows every model that the list `other` allows.
    pub fn covers(&self, other: &[impl AsRef<str>]) -> bool {
        self.is_empty() || !other.is_empty() && other.iter().all(|pattern| self.allows(pattern.as_ref()))
    }

    /// Returns whether the list is empty, which allows all models.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the patterns in their original form.
    pub fn iter(&self) -> impl Iterator<Item = &str> {
        self.0.iter().map(AsRef::as_ref)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_pattern_allows_every_model_and_a_star_matches_any_substring() {
        assert!(ModelPatterns::default().allows("anything"));
        let some = ModelPatterns::new(["gpt-4", "claude-*", "*-mini", "a*a"]);
        for model in ["gpt-4", "claude-", "claude-opus", "gpt-4o-mini", "aa", "aba"] {
            assert!(some.allows(model), "{model}");
        }
        for model in ["gpt-4o", "xclaude-1", "mini", "a", ""] {
            assert!(!some.allows(model), "{model}");
        }
    }
}
