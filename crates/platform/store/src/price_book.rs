//! The prices in effect on this node: prices from the database, falling back to prices from the configuration.
//!
//! Each node polls the database and caches the prices in a file, so that a node that starts without the database does
//! not undercharge.

use crate::catalog_versions::CatalogVersion;
use crate::error::StoreError;
use crate::identity::Identity;
use crate::prices::PriceSwitch;
use crate::served_models::ServedModel;
use crate::setting_copy::{CopyFile, SettingCopy};
use futures_util::future::BoxFuture;
use gateway_config::Config;
use gateway_config::catalog::Catalog;
use gateway_config::prices::{FamilyPrices, Price, Prices};
use jobs::{Job, Schedule, blocking};
use parking_lot::{Mutex, RwLock};
use prometheus::{IntGauge, Registry};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, HashMap, HashSet};
use std::fs;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// The interval at which the database is checked for price changes.
const REFRESH_INTERVAL: Duration = Duration::from_secs(5);
/// The time in microseconds after which prices are reloaded from the database even if it reports no change.
const CACHE_TTL_US: u64 = 300_000_000;
/// The maximum time that startup waits to load prices from the database. It is extended based on the measured
/// round-trip time.
const STARTUP_TIMEOUT: Duration = Duration::from_secs(2);
/// The maximum number of unpriced models that the log warning lists.
const LOGGED_MODELS_MAX: usize = 10;

type StoredPrices = HashMap<String, CurrentPrice>;

/// The stored price that is in effect for a name.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
struct CurrentPrice {
    #[serde(flatten)]
    price: Price,
    /// See [`crate::prices::StoredPrice::is_for_model`].
    #[serde(default)]
    is_for_model: bool,
}

/// This node's copy of a [`PriceSwitch`].
#[derive(Debug, Default)]
struct Switch {
    is_on: AtomicBool,
    /// The empty file that exists while the switch is on, for a node that starts without the database.
    marker: Option<PathBuf>,
}

impl Switch {
    fn open(marker: PathBuf) -> Self {
        Self { is_on: marker.exists().into(), marker: Some(marker) }
    }

    fn set(&self, is_on: bool) {
        if self.is_on.swap(is_on, Ordering::Relaxed) != is_on
            && let Some(marker) = &self.marker
            && let Err(error) =
                blocking::in_place(|| if is_on { fs::write(marker, "") } else { fs::remove_file(marker) })
        {
            tracing::warn!(path = %marker.display(), %error, "failed to save a price setting");
        }
    }
}

/// The model prices that are currently in effect on this node, combined from the database, the configuration file and
/// the built-in list prices.
#[derive(Debug, Default)]
pub struct PriceBook {
    configured: BTreeMap<String, Price>,
    /// The served models, replaced as a whole when the models change.
    served: RwLock<Arc<ServedModels>>,
    /// The gauge that counts the served models without a price.
    without_price: Option<IntGauge>,
    stored: SettingCopy<StoredPrices>,
    /// The latest update of the provider catalog.
    catalog: SettingCopy<CatalogVersion>,
    list_prices: Switch,
    fallback_prices: Switch,
    /// The highest price of each model family, or `None` until it is needed after a change.
    families: Mutex<Option<FamilyPrices>>,
    last_read: Mutex<LastRead>,
}

/// A snapshot of the served models.
#[derive(Debug, Default)]
struct ServedModels {
    models: Vec<ServedModel>,
    /// The models for which the gateway generates responses itself (loopback targets) instead of calling a provider.
    /// They are free unless a price is set.
    built_in: HashSet<String>,
}

/// The state saved after the last read of prices from the database. It lets the next refresh skip the reload if nothing
/// has changed.
#[derive(Clone, Copy, Debug, Default)]
struct LastRead {
    /// The database's latest change number at the start of each of the last two price reloads, older first. A change
    /// can commit late and be missed by one reload, so reloading is skipped only if both numbers equal the current
    /// change number.
    changes: [Option<u64>; 2],
    /// The time at which the prices must be reloaded even if the database has not changed, in microseconds. It is the
    /// end of the cache TTL or the start of the next scheduled price, whichever is earlier.
    until: u64,
}

impl PriceBook {
    /// Creates a price book that contains only the configured prices.
    pub fn from_configured(configured: BTreeMap<String, Price>) -> Self {
        Self { configured, ..Self::default() }
    }

    /// Registers the price metrics, and returns a future that initializes the price book. The future loads the prices
    /// cached in `file`, reads the database, warns about unpriced models, and starts the refresh job.
    pub fn start(
        config: &Config,
        identity: Identity,
        file: PathBuf,
        metrics: &Registry,
    ) -> prometheus::Result<BoxFuture<'static, Arc<Self>>> {
        let help = "Number of configured models that have no price.";
        let without_price = IntGauge::new("tokligence_models_without_price", help)?;
        metrics.register(Box::new(without_price.clone()))?;
        let mut book =
            Self { configured: config.prices.clone(), without_price: Some(without_price), ..Self::default() };
        book.set_served_models(config);
        Ok(Box::pin(async move {
            book.list_prices = Switch::open(file.with_file_name("list-prices-enabled"));
            book.fallback_prices = Switch::open(file.with_file_name("fallback-prices-enabled"));
            let (copy, cached) = SettingCopy::open(CopyFile::Plain(file.with_file_name("catalog.json"))).await;
            book.catalog = copy;
            book.catalog.restore(book.apply_catalog(cached).await);
            book.stored = load(file).await;
            let book = Arc::new(book);
            // If the database is down, the cached file applies until the database responds.
            let read =
                tokio::time::timeout(identity.add_latency_allowance(STARTUP_TIMEOUT), book.refresh(&identity)).await;
            book.update_metrics();
            // Without data from the database or the file, it is unknown which models lack a price.
            if matches!(read, Ok(Ok(()))) || !book.stored.get().is_empty() {
                book.warn_unpriced();
            }
            let job = Job::new("price-refresh").needs_database();
            let state = (book.clone(), identity.clone());
            identity.jobs().schedule(job, Schedule::every(REFRESH_INTERVAL), state, |(book, identity)| {
                Box::pin(async move { Ok(book.refresh(identity).await?) })
            });
            book
        }))
    }

    /// Reloads the prices from the database, unless nothing has changed.
    ///
    /// # Errors
    /// See [`StoreError`]. The current prices stay in effect.
    pub async fn refresh(&self, identity: &Identity) -> Result<(), StoreError> {
        let mut reload = self.stored.start_reload().await;
        let now = base::clock::wall_us();
        let last_change = Some(identity.last_change_id().await?);
        let last_read = *self.last_read.lock();
        if last_read.changes == [last_change; 2] && now < last_read.until {
            return Ok(());
        }
        let mut stored = StoredPrices::new();
        let mut until = now + CACHE_TTL_US;
        // Rows arrive oldest first, so the newest price that has taken effect wins.
        for row in identity.prices().await? {
            if row.valid_from <= now {
                stored.insert(row.model, CurrentPrice { price: row.price, is_for_model: row.is_for_model });
            } else {
                until = until.min(row.valid_from);
            }
        }
        self.list_prices.set(identity.price_setting(PriceSwitch::List).await?.is_enabled);
        self.fallback_prices.set(identity.price_setting(PriceSwitch::Fallback).await?.is_enabled);
        self.refresh_catalog(identity).await?;
        *self.last_read.lock() = LastRead { changes: [last_read.changes[1], last_change], until };
        if stored != *self.stored.get() {
            reload.publish(stored);
            *self.families.lock() = None;
        }
        self.update_metrics();
        if let Err(error) = reload.save(serde_json::to_vec).await {
            tracing::warn!(%error, "failed to cache the prices");
        }
        Ok(())
    }

    async fn refresh_catalog(&self, identity: &Identity) -> Result<(), StoreError> {
        let mut reload = self.catalog.start_reload().await;
        let latest = identity.catalog_history().await?.into_iter().next().unwrap_or_default();
        let current = self.catalog.get();
        // After a restore, a version number can be used a second time.
        if (latest.number, latest.created_at) != (current.number, current.created_at) {
            reload.publish(self.apply_catalog(identity.catalog_version(latest.number).await?).await);
        }
        if let Err(error) = reload.save(serde_json::to_vec).await {
            tracing::warn!(%error, "failed to cache the catalog");
        }
        Ok(())
    }

    /// Puts `version` into effect, and returns it.
    async fn apply_catalog(&self, version: CatalogVersion) -> CatalogVersion {
        let (catalog, version) = blocking::run(move || (version.catalog(), version)).await;
        Catalog::set_current(catalog);
        *self.families.lock() = None;
        version
    }

    /// Returns the prices from the configuration file, keyed by model name or pattern.
    pub fn configured_prices(&self) -> &BTreeMap<String, Price> {
        &self.configured
    }

    /// Returns the models that the gateway serves.
    pub fn served_models(&self) -> Vec<ServedModel> {
        self.models().models.clone()
    }

    fn models(&self) -> Arc<ServedModels> {
        self.served.read().clone()
    }

    /// Replaces the served models with the models in `config`.
    pub fn set_served_models(&self, config: &Config) {
        let served = ServedModels { models: ServedModel::all(config), built_in: ServedModel::built_in(config) };
        *self.served.write() = Arc::new(served);
        self.update_metrics();
    }

    /// Returns the names of the served models that have no price. A wildcard model counts as priced if any name that
    /// matches it has a price.
    pub fn unpriced_models(&self) -> Vec<String> {
        let uses_list_prices = self.uses_list_prices();
        let unpriced = self
            .models_without_own_price()
            .into_iter()
            .filter(|served| !(uses_list_prices && served.has_list_prices()));
        unpriced.map(|served| served.model).collect()
    }

    /// Returns the served models that have no configured, manually set or imported price. Built-in list prices are not
    /// considered.
    pub fn models_without_own_price(&self) -> Vec<ServedModel> {
        let stored = self.stored.get();
        let of_configuration = self.configured.iter().filter(|(model, _)| !stored.contains_key(*model));
        let priced = stored.iter().map(|(model, stored)| (model, &stored.price));
        let priced = priced.chain(of_configuration).filter(|(_, price)| price.is_known());
        let priced: HashSet<&str> = priced.map(|(model, _)| model.as_str()).collect();
        let served = self.models();
        let served_names: HashSet<&str> = served.models.iter().map(|served| served.model.as_str()).collect();
        let is_priced = |served: &ServedModel| {
            priced.contains(served.model.as_str())
                || priced.iter().any(|name| served.has_upstream_name(name))
                || served.targets.iter().all(|target| priced.contains(target.as_str()))
                || served.model.contains('*') && priced.iter().any(|name| served.serves(name))
                || served.model.ends_with("/*")
                    && priced.iter().any(|name| !name.contains('/') && !served_names.contains(name))
        };
        served.models.iter().filter(|served| !is_priced(served)).cloned().collect()
    }

    fn update_metrics(&self) {
        if let Some(gauge) = &self.without_price {
            gauge.set(i64::try_from(self.unpriced_models().len()).unwrap_or(i64::MAX));
        }
    }

    fn warn_unpriced(&self) {
        let without_price = self.unpriced_models();
        if !without_price.is_empty() {
            let first = without_price[..without_price.len().min(LOGGED_MODELS_MAX)].join(", ");
            tracing::warn!(
                models = first,
                count = without_price.len(),
                "some models have no price, so budgets count them at $0 or at a fallback price; use `gateway model price \
                 set` or `gateway model price import`, or mark a model as free with `gateway model price set MODEL \
                 --free`"
            );
        }
    }
}

impl Prices for PriceBook {
    fn get(&self, model: &str) -> Option<Price> {
        let explicit =
            self.stored.get().get(model).map(|stored| &stored.price).or_else(|| self.configured.get(model)).cloned();
        explicit.or_else(|| self.models().built_in.contains(model).then(Price::free))
    }

    fn uses_list_prices(&self) -> bool {
        self.list_prices.is_on.load(Ordering::Relaxed)
    }

    fn get_for_alias(&self, alias: &str) -> Option<Price> {
        let stored = self.stored.get();
        let stored = stored.get(alias).filter(|stored| !stored.is_for_model).map(|stored| &stored.price);
        stored.or_else(|| self.configured.get(alias)).cloned()
    }

    fn uses_fallback_prices(&self) -> bool {
        self.fallback_prices.is_on.load(Ordering::Relaxed)
    }

    fn fallback_price(&self, model: &str) -> Price {
        let all_families = || {
            let stored = self.stored.get();
            let own = stored.iter().map(|(name, stored)| (name, &stored.price)).chain(&self.configured);
            FamilyPrices::new(own.map(|(name, price)| (name.as_str(), price)).chain(Catalog::current().prices()))
        };
        self.families.lock().get_or_insert_with(all_families).price_for(model)
    }
}

async fn load(file: PathBuf) -> SettingCopy<StoredPrices> {
    let (copy, mut stored) = SettingCopy::open::<StoredPrices>(CopyFile::Plain(file)).await;
    stored.values_mut().for_each(|stored| stored.price = stored.price.clone().mark_free_if_zero());
    copy.restore(stored);
    copy
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::audit::Actor;
    use crate::db::sql::sql;
    use gateway_config::{Dialect, Pool};

    fn price(input_nano_usd_per_1k: u64) -> Price {
        Price { input_nano_usd_per_1k, ..Price::default() }
    }

    #[tokio::test]
    async fn prices_written_by_earlier_builds_are_read() {
        for (release, stored) in support::StorageFixture::all().unwrap().into_iter().enumerate() {
            // The fifth release added this field.
            let is_for_model = release >= 4;
            let dir = tempfile::tempdir().unwrap();
            stored.unpack(dir.path()).unwrap();
            let prices = load(dir.path().join("prices.json")).await.get();
            let of_quick = Price { input_nano_usd_per_1k: 3_000_000, output_nano_usd_per_1k: 15_000_000, ..price(0) };
            assert_eq!(
                *prices,
                StoredPrices::from([("quick".to_owned(), CurrentPrice { price: of_quick, is_for_model })])
            );
        }
    }

    #[tokio::test]
    async fn stored_prices_override_configured_ones_and_survive_database_loss() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("prices.json");
        let identity = Identity::open(&format!("sqlite:{}/i.db", dir.path().display())).await.unwrap();
        let config = Config {
            prices: BTreeMap::from([("a".to_owned(), price(1)), ("b".to_owned(), price(2))]),
            ..Config::default()
        };
        let book = PriceBook::start(&config, identity.clone(), file.clone(), &Registry::new()).unwrap().await;
        assert_eq!((book.get("a"), book.get("c")), (Some(price(1)), None));
        let later = base::clock::wall_us() + 60_000_000;
        identity.set_price("a", price(3), 1, &Actor::node()).await.unwrap();
        identity.set_price("a", price(4), 2, &Actor::node()).await.unwrap();
        identity.set_price("a", price(5), later, &Actor::node()).await.unwrap();
        book.refresh(&identity).await.unwrap();
        assert_eq!((book.get("a"), book.get("b")), (Some(price(4)), Some(price(2))));
        identity.database().close().await;
        assert!(book.refresh(&identity).await.is_err());
        let again = PriceBook::start(&config, identity, file, &Registry::new()).unwrap().await;
        assert_eq!(again.get("a"), Some(price(4)));
    }
    #[tokio::test]
    async fn prices_set_by_an_earlier_build_keep_their_meaning() {
        let dir = tempfile::tempdir().unwrap();
        let identity = Identity::open(&format!("sqlite:{}/i.db", dir.path().display())).await.unwrap();
        let written = Price { cache_write_nano_usd_per_1k: 9, ..price(7) };
        identity.import_prices(&[("m".to_owned(), written.clone())].into(), 1, &Actor::node()).await.unwrap();
        assert_eq!(identity.prices().await.unwrap()[0].price, written);
        // An earlier release writes only these three price columns.
        let replace = sql("INSERT INTO prices (provider, model, valid_from, prompt_nano_usd_per_1k, \
                           completion_nano_usd_per_1k, cached_nano_usd_per_1k) VALUES ('', 'm', 1, 8, 0, 0) \
                           ON CONFLICT (provider, model, valid_from) DO UPDATE SET \
                           prompt_nano_usd_per_1k = excluded.prompt_nano_usd_per_1k");
        identity.database().run(replace).await.unwrap();
        let stored = identity.prices().await.unwrap();
        assert_eq!((&stored[0].price, stored[0].is_imported, stored.len()), (&price(8), false, 1));
    }

    #[tokio::test]
    async fn unpriced_models_are_tracked_until_priced_or_marked_free() {
        let dir = tempfile::tempdir().unwrap();
        let identity = Identity::open(&format!("sqlite:{}/i.db", dir.path().display())).await.unwrap();
        let mut config = Config::default();
        for label in ["paid", "own", "unsaid", "gpt-*", "claude-*"] {
            let pool = Pool { base_url: "http://127.0.0.1:1/v1".to_owned(), ..Pool::default() };
            config.provider.local.pools.insert(label.to_owned(), pool);
        }
        let built_in = Pool { dialect: Dialect::Loopback, ..Pool::default() };
        config.provider.local.pools.insert("loopback".to_owned(), built_in);
        config.prices = [("gpt-4", price(1)), ("own", Price::free()), ("unsaid", price(0))]
            .map(|(model, price)| (model.to_owned(), price))
            .into();
        let metrics = Registry::new();
        let book = PriceBook::start(&config, identity.clone(), dir.path().join("p"), &metrics).unwrap().await;
        assert_eq!(book.unpriced_models(), ["claude-*", "paid", "unsaid"]);
        assert_eq!((book.get("loopback"), book.get("paid")), (Some(Price::free()), None));
        let shown = || metrics.gather()[0].get_metric()[0].get_gauge().get_value();
        assert_eq!(shown(), 3.0);
        identity.set_price("paid", price(3), 1, &Actor::node()).await.unwrap();
        // Explicitly setting a price of zero marks the model as free.
        identity.set_price("unsaid", price(0), 1, &Actor::node()).await.unwrap();
        book.refresh(&identity).await.unwrap();
        assert_eq!((book.unpriced_models(), shown()), (vec!["claude-*".to_owned()], 1.0));
        assert!(book.get("unsaid").unwrap().is_free());
    }
}
