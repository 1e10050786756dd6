//! The part of the provider catalog that public sources supply: each model's prices, limits, accepted parameters and
//! retirement date. Its format can express nothing else, so a public source cannot change a prompt or a host.

mod entry;
mod merge;
mod price_text;
mod review;
mod seller;
mod sources;
#[cfg(test)]
mod tests;

pub use entry::{Entry, PriceSchedule};
pub use merge::generate;
pub use model_types::rules::BuiltInFiles;
pub use seller::{Listing, Seller};
pub use sources::{SOURCE_BYTES_MAX, Sources, public_urls};

use jiff::civil::Date;
use parking_lot::RwLock;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, LazyLock, OnceLock};

/// The catalog that an update has put into effect in this process.
static UPDATED: RwLock<Option<Arc<Catalog>>> = RwLock::new(None);
static GENERATION: AtomicU64 = AtomicU64::new(0);

/// The `[catalog]` section.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct CatalogSettings {
    /// Whether the leader updates the catalog once a day.
    pub update_daily: bool,
    /// The URLs to download instead of the public ones.
    pub sources: Vec<String>,
}

/// The reason that a source or an update was rejected.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct CatalogError(String);

/// The entries of all known models, by `PROVIDER/MODEL`.
///
/// As text, each line has the names that share an entry, a tab, and the [`Entry`]. Comments start with `#`.
#[derive(Clone, Debug, Default)]
pub struct Catalog {
    /// The day on which the sources were read, e.g. `2027-01-03`.
    pub date: String,
    /// The names of the sources.
    pub source: String,
    lines: BTreeMap<Arc<str>, Arc<Line>>,
}

/// An entry that is parsed when it is first needed, because a node uses only a few of thousands.
#[derive(Debug)]
struct Line {
    text: String,
    entry: OnceLock<Option<Entry>>,
}

impl Line {
    fn entry(&self) -> Option<&Entry> {
        self.entry.get_or_init(|| Entry::parse(&self.text)).as_ref()
    }
}

impl Catalog {
    /// Returns the catalog that ships with this release.
    pub fn built_in() -> Arc<Self> {
        static BUILT_IN: LazyLock<Arc<Catalog>> =
            LazyLock::new(|| Arc::new(Catalog::default().with_text(BuiltInFiles::get().models)));
        BUILT_IN.clone()
    }

    /// Returns the catalog that is in effect.
    pub fn current() -> Arc<Self> {
        UPDATED.read().clone().unwrap_or_else(Self::built_in)
    }

    /// Puts a catalog into effect.
    pub fn set_current(catalog: Arc<Self>) {
        *UPDATED.write() = Some(catalog);
        GENERATION.fetch_add(1, Ordering::Release);
    }

    /// Returns a number that changes with [`Self::current`], for caches. Read it before the catalog.
    pub fn generation() -> u64 {
        GENERATION.load(Ordering::Acquire)
    }

    /// Returns a copy in which the lines of `text` replace the entries with the same names.
    #[must_use]
    pub fn with_text(&self, text: &str) -> Self {
        let mut catalog = self.clone();
        for line in text.lines() {
            if let Some(date) = line.strip_prefix("# Date: ") {
                catalog.date = date.to_owned();
            } else if let Some(source) = line.strip_prefix("# Source: ") {
                catalog.source = source.to_owned();
            } else if let Some((names, entry)) = line.split_once('\t').filter(|_| !line.starts_with('#')) {
                let line = Arc::new(Line { text: entry.to_owned(), entry: OnceLock::new() });
                catalog.lines.extend(names.split(' ').map(|name| (name.into(), line.clone())));
            }
        }
        catalog
    }

    /// Returns the text that turns `base` into this catalog.
    pub fn to_text(&self, base: &Self) -> String {
        let mut groups: BTreeMap<(&str, &str), Vec<&str>> = BTreeMap::new();
        for name in self.changed_names(base) {
            groups.entry((provider_of(name), &self.lines[name].text)).or_default().push(name);
        }
        let mut lines: Vec<_> =
            groups.iter().map(|((_, text), names)| format!("{}\t{text}\n", names.join(" "))).collect();
        lines.sort();
        format!("# Date: {}\n# Source: {}\n{}", self.date, self.source, lines.concat())
    }

    /// Returns the names whose entries `base` lacks or has in another form.
    pub fn changed_names<'a>(&'a self, base: &'a Self) -> impl Iterator<Item = &'a str> {
        let changed =
            self.lines.iter().filter(|(name, line)| base.lines.get(*name).is_none_or(|old| old.text != line.text));
        changed.map(|(name, _)| &**name)
    }

    /// Returns the entry of the model `name`, which has the form `PROVIDER/MODEL`.
    pub fn get(&self, name: &str) -> Option<&Entry> {
        self.lines.get(name)?.entry()
    }

    /// Returns all entries with their names.
    pub fn entries(&self) -> impl Iterator<Item = (&str, &Entry)> {
        self.lines.iter().filter_map(|(name, line)| Some((&**name, line.entry()?)))
    }

    /// Returns all of today's prices with their models' names.
    pub fn prices(&self) -> impl Iterator<Item = (&str, &crate::prices::Price)> {
        let today = today();
        self.entries().filter_map(move |(name, entry)| Some((name, entry.prices.on(today)?)))
    }

    fn insert(&mut self, name: &str, entry: &Entry) {
        self.lines.insert(name.into(), Arc::new(Line { text: entry.to_text(), entry: OnceLock::new() }));
    }
}

fn provider_of(name: &str) -> &str {
    name.split('/').next().unwrap_or_default()
}

/// Returns the day in UTC of a time in microseconds since the Unix epoch.
pub fn day_of(wall_us: u64) -> Date {
    let time = jiff::Timestamp::from_microsecond(wall_us.cast_signed()).unwrap_or_default();
    jiff::tz::Offset::UTC.to_datetime(time).date()
}

/// Returns the current day in UTC.
pub fn today() -> Date {
    day_of(base::clock::wall_us())
}
