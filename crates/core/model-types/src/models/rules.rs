//! The rules of the provider catalog, in `config/catalog/rules.toml`. No public source can change them, because they
//! affect what is sent to a provider.

use super::{Efforts, ThinkingStyle, Traits};
use crate::{FailureRule, ModelPattern};
use serde::Deserialize;
use std::collections::BTreeMap;
use std::sync::{LazyLock, OnceLock};

static FILES: OnceLock<BuiltInFiles> = OnceLock::new();

/// The text of the files in `config/catalog`. The program embeds them, so that an edit recompiles no library.
#[derive(Clone, Copy, Debug)]
pub struct BuiltInFiles {
    /// `rules.toml`.
    pub rules: &'static str,
    /// `models.txt`.
    pub models: &'static str,
    /// `corrections.txt`.
    pub corrections: &'static str,
}

impl BuiltInFiles {
    /// Makes these files the built-in catalog. A program calls this before it looks up any model.
    pub fn install(self) {
        FILES.get_or_init(|| self);
    }

    /// Returns the installed files. Tests and benchmarks install none, and read the files in the repository.
    pub fn get() -> &'static Self {
        let read = |name: &str| -> &'static str {
            let folder = std::env::var("TEST_CATALOG_DIR").expect("the program installs a catalog, or Cargo names one");
            std::fs::read_to_string(format!("{folder}/{name}")).expect("the repository has the catalog").leak()
        };
        FILES.get_or_init(|| Self {
            rules: read("rules.toml"),
            models: read("models.txt"),
            corrections: read("corrections.txt"),
        })
    }
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Rules {
    pub(crate) formats: BTreeMap<String, Traits>,
    pub(crate) families: Vec<ModelFamily>,
    pub(crate) providers: BTreeMap<String, ProviderRules>,
    pub(crate) failures: Vec<FailureRule>,
}

/// The capabilities that a group of similar models share.
#[derive(Debug, PartialEq, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct ModelFamily {
    /// The API format that the capabilities are stated for.
    pub(crate) of: String,
    pub(crate) names: Vec<String>,
    /// The capabilities that are assumed only for translated requests.
    #[serde(default)]
    pub(crate) translated: Traits,
    #[serde(flatten)]
    pub(crate) traits: Traits,
}

/// The behavior that all models of one preset share.
#[derive(Debug, Default, PartialEq, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct ProviderRules {
    /// Whether the provider stops generating and billing when a stream is closed.
    pub stops_on_disconnect: bool,
    pub(crate) takes: Traits,
    /// The reasoning efforts that the provider's API defines, if it lacks some.
    pub efforts: Efforts,
    /// The paths of the optional Chat Completions fields that the provider rejects.
    pub omitted: Vec<String>,
    /// The provider's names for Chat Completions fields, by OpenAI's name.
    pub renamed: BTreeMap<String, String>,
    /// Whether the provider rejects an earlier tool call that has no `reasoning_content`.
    pub needs_reasoning: bool,
    /// The provider's own field in `usage` for the tokens that were read from the prompt cache.
    pub cache_read_field: Option<String>,
    /// The provider's own field in `usage` for the tokens that were written to the prompt cache.
    pub cache_write_field: Option<String>,
    /// The rules that classify this provider's failures.
    pub failures: Vec<FailureRule>,
}

pub(crate) fn rules() -> &'static Rules {
    static RULES: LazyLock<Rules> =
        LazyLock::new(|| toml::from_str(BuiltInFiles::get().rules).expect("a test parses rules.toml"));
    &RULES
}

/// Returns the rules of each preset that has any, by ID.
pub fn providers() -> &'static BTreeMap<String, ProviderRules> {
    &rules().providers
}

/// Returns the rules that classify the failures of every provider.
pub fn failures() -> &'static [FailureRule] {
    &rules().failures
}

impl ModelFamily {
    pub(crate) fn matches(&self, name: &str) -> bool {
        self.names.iter().any(|pattern| ModelPattern::new(pattern).matches(name))
    }

    /// Returns whether this family stands for the names that no other family matches.
    pub(crate) fn is_default(&self) -> bool {
        self.names == ["*"]
    }

    pub(crate) fn may_reason(&self) -> bool {
        self.traits.thinking != Some(ThinkingStyle::None) || self.is_default()
    }
}
