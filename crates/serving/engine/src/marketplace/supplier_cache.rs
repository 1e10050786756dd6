//! Discovers the suppliers of a model through the marketplace and caches them for five minutes. Entries are refreshed
//! before they expire, so that requests do not wait.

use super::client::{DISCOVERY_PATH, MarketplaceClient, MarketplaceError};
use crate::routing::{HeldPass, Supplier, Target};
use base::clock;
use gateway_config::MarketplaceMode;
use http::Method;
use market_protocol::money::Price;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::collections::{BTreeMap, HashMap};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use store::private_file;

/// The time for which a model's supplier list from the marketplace is cached, in microseconds.
const CACHE_TTL_US: u64 = 300_000_000;
/// The age, in microseconds, at which a cached supplier list is refreshed in the background. Requests keep using the
/// cached list during the refresh.
const REFRESH_AFTER_US: u64 = 240_000_000;
/// The maximum age, in microseconds, at which a cached supplier list is still used while the marketplace is
/// unavailable.
const STALE_US_MAX: u64 = 24 * 3_600_000_000;
/// The minimum delay, in microseconds, before a failed query for a model's suppliers is retried.
const RETRY_DELAY_US: u64 = 5_000_000;

/// Returns how long a supplier discovery result stays fresh, in microseconds. This is normally `fresh_us`, but an empty
/// result expires after `RETRY_DELAY_US`, because a seller may have appeared.
fn result_ttl_us(suppliers: &[Arc<Target>], fresh_us: u64) -> u64 {
    if suppliers.is_empty() { RETRY_DELAY_US } else { fresh_us }
}

/// The minimum interval between two renewals of the passes (access tokens) for a model's suppliers.
const RENEWAL_INTERVAL_US: u64 = 500_000;

/// The time that a request waits if its pass was spent just after a renewal. The marketplace tops up a pass only by the
/// usage that both gateways have reported, which they do every 500 ms.
const TOP_UP_WAIT: Duration = Duration::from_millis(700);

/// The maximum age of a renewal that the requests share after `TOP_UP_WAIT`, in microseconds.
const SHARED_RENEWAL_US: u64 = 100_000;

/// The marketplace's response to a discovery request, which lists the suppliers of one model.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct DiscoveryResponse {
    /// The wall-clock time at which the supplier list was fetched, in microseconds since the Unix epoch.
    at_us: u64,
    providers: Vec<DiscoveredSupplier>,
}

/// A supplier in a discovery response.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct DiscoveredSupplier {
    provider_id: String,
    endpoint: String,
    model: String,
    input_usd_per_million: f64,
    output_usd_per_million: f64,
    pass: String,
    #[serde(default)]
    left_nano_usd: u64,
    #[serde(default)]
    lasting_pass: Option<String>,
    /// The commission that the marketplace adds to the price.
    commission_percent: u64,
    #[serde(default)]
    region: String,
}

impl DiscoveredSupplier {
    /// Returns whether the buyer's configuration allows this supplier's region and prices.
    fn is_allowed_by(&self, config: &gateway_config::Marketplace) -> bool {
        let price = self.input_usd_per_million.max(self.output_usd_per_million);
        config.allows_region(&self.region)
            && to_nano_usd_per_1k(price) <= to_nano_usd_per_1k(config.max_price_usd_per_million)
    }
}

fn to_nano_usd_per_1k(usd_per_million: f64) -> u64 {
    (usd_per_million.clamp(0.0, 1e6) * 1e6).round() as u64
}

/// The cached suppliers of a model, best first, and the time of their discovery.
#[derive(Clone, Debug, Default)]
struct CachedSuppliers {
    at_us: u64,
    suppliers: Vec<Arc<Target>>,
    /// The wall-clock time, in microseconds, and the error of the most recent attempt to fetch the suppliers. It is
    /// `None` if that attempt succeeded.
    last_failure: Option<(u64, MarketplaceError)>,
}

/// The cache of discovered suppliers. Clones share the same cache.
#[derive(Clone, Debug)]
pub(super) struct SupplierCache(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    client: MarketplaceClient,
    config: gateway_config::Marketplace,
    mode: MarketplaceMode,
    is_offline: bool,
    /// The error from the last marketplace health check, if it failed.
    health_error: Mutex<Option<MarketplaceError>>,
    /// The file in which the supplier lists are saved across restarts. It is `None` unless the gateway is configured to
    /// use cached lists without the marketplace, either in offline mode or in `MarketplaceMode::Cached`.
    file: Option<PathBuf>,
    responses: Mutex<BTreeMap<String, DiscoveryResponse>>,
    cached: Mutex<HashMap<Arc<str>, CachedSuppliers>>,
    /// The lock that is held while suppliers are fetched from the marketplace, so that concurrent callers wait for the
    /// same result.
    discovery_lock: tokio::sync::Mutex<()>,
}

impl SupplierCache {
    pub(super) fn open(service: MarketplaceClient, config: &gateway_config::Marketplace, file: PathBuf) -> Self {
        let is_persistent = config.offline_mode || config.degradation_mode == MarketplaceMode::Cached;
        let mut discovery: BTreeMap<String, DiscoveryResponse> = match private_file::read(&file) {
            Ok(discovery) => discovery.filter(|_| is_persistent).unwrap_or_default(),
            Err(error) => {
                tracing::warn!(path = %file.display(), %error, "failed to read the saved list of suppliers");
                BTreeMap::new()
            }
        };
        // The allowed regions or the price limit can have changed since the file was saved.
        for saved in discovery.values_mut() {
            saved.providers.retain(|provider| provider.is_allowed_by(config));
        }
        let known = discovery.iter().map(|(model, discovery)| {
            let suppliers = to_targets(&discovery.providers, &[]);
            (Arc::from(model.as_str()), CachedSuppliers { at_us: discovery.at_us, suppliers, last_failure: None })
        });
        Self(Arc::new(Inner {
            client: service,
            config: config.clone(),
            health_error: Mutex::default(),
            mode: config.degradation_mode,
            is_offline: config.offline_mode,
            file: is_persistent.then_some(file),
            cached: Mutex::new(known.collect()),
            responses: Mutex::new(discovery),
            discovery_lock: tokio::sync::Mutex::default(),
        }))
    }

    /// Returns `(suppliers, is_fallback)` for a model, with the best supplier first. `is_fallback` is `true` if the
    /// list comes from the cache and either the last attempt to refresh it failed or the gateway is in offline mode.
    ///
    /// # Errors
    /// Returns an error if the marketplace gives no result and no cached result can be used.
    pub(super) async fn get(&self, model: &Arc<str>) -> Result<(Vec<Arc<Target>>, bool), MarketplaceError> {
        let now = clock::wall_us();
        let known = self.cached_entry(model);
        let age = now.saturating_sub(known.at_us);
        if self.0.is_offline {
            return Ok((if age < STALE_US_MAX { known.suppliers } else { Vec::new() }, true));
        }
        if self.0.mode == MarketplaceMode::FailClosed
            && let Some(cause) = self.0.health_error.lock().clone()
        {
            return Err(cause);
        }
        if known.at_us > 0 && age < result_ttl_us(&known.suppliers, CACHE_TTL_US) {
            if age > REFRESH_AFTER_US {
                let supply = self.clone();
                let model = model.clone();
                tokio::spawn(async move { supply.discover(&model, REFRESH_AFTER_US).await });
            }
            return Ok((known.suppliers, known.last_failure.is_some()));
        }
        match self.discover(model, CACHE_TTL_US).await {
            Ok(suppliers) => Ok((suppliers, false)),
            Err(MarketplaceError::Unavailable(_)) if self.0.mode == MarketplaceMode::Cached && age < STALE_US_MAX => {
                Ok((known.suppliers, true))
            }
            Err(cause) => Err(cause),
        }
    }

    /// Checks the marketplace's health and stores the result. It does this only in fail-closed mode, in which no
    /// supplier is used while the marketplace is unavailable.
    pub(super) async fn check_health(&self) {
        if self.0.mode == MarketplaceMode::FailClosed && !self.0.is_offline {
            let response = self.0.client.request(Method::GET, "/health", None).await;
            *self.0.health_error.lock() = response.err();
        }
    }

    /// Fetches new passes (access tokens with a spending limit) for a model's suppliers. Called when the current passes
    /// are exhausted or nearly exhausted.
    pub(super) async fn renew_passes(&self, model: &Arc<str>) {
        if !self.0.is_offline {
            // `discover` logs any failure. The current passes stay in use for as long as they are valid.
            let _ = self.discover(model, RENEWAL_INTERVAL_US).await;
        }
    }

    /// Fetches new passes after a supplier rejected one as spent. Waits first if they were just renewed, because the
    /// request would otherwise be resent with the same pass.
    pub(super) async fn replace_spent_passes(&self, model: &Arc<str>) {
        let age_us = clock::wall_us().saturating_sub(self.cached_entry(model).at_us);
        if self.0.is_offline || age_us >= RENEWAL_INTERVAL_US {
            return self.renew_passes(model).await;
        }
        tokio::time::sleep(TOP_UP_WAIT).await;
        // `discover` logs any failure.
        let _ = self.discover(model, SHARED_RENEWAL_US).await;
    }

    /// Returns and resets each supplier's request statistics, in the format of the marketplace's health reports.
    pub(super) fn take_health_reports(&self) -> Vec<Value> {
        let known: Vec<Arc<Target>> =
            self.0.cached.lock().values().flat_map(|known| known.suppliers.iter().cloned()).collect();
        let health = known.iter().filter_map(|target| {
            let supplier = target.supplier.as_ref()?;
            let calls = supplier.take_call_stats();
            let success_rate = calls.success_rate()?;
            Some(json!({
                "provider_id": &*supplier.id, "endpoint": &*supplier.endpoint, "model": &*supplier.model,
                "latency_ms": calls.percentile_ms(50), "latency_p99_ms": calls.percentile_ms(99), "success_rate": success_rate,
            }))
        });
        health.collect()
    }

    fn cached_entry(&self, model: &str) -> CachedSuppliers {
        self.0.cached.lock().get(model).cloned().unwrap_or_default()
    }

    /// Queries the marketplace for a model's suppliers and caches them. Returns the cached suppliers instead if they
    /// are younger than `fresh_us`, e.g. because another task has just refreshed them.
    async fn discover(&self, model: &Arc<str>, fresh_us: u64) -> Result<Vec<Arc<Target>>, MarketplaceError> {
        let _one = self.0.discovery_lock.lock().await;
        let known = self.cached_entry(model);
        let now = clock::wall_us();
        if known.at_us > 0 && now.saturating_sub(known.at_us) < result_ttl_us(&known.suppliers, fresh_us) {
            return Ok(known.suppliers);
        }
        if let Some((at_us, cause)) =
            known.last_failure.clone().filter(|(at_us, _)| now.saturating_sub(*at_us) < RETRY_DELAY_US)
        {
            tracing::debug!(
                at_us,
                model = &**model,
                "skipping supplier discovery because the last attempt was too recent"
            );
            return Err(cause);
        }
        // The terms that the operator accepted allow sending only these fields.
        let query = json!({ "model": &**model, "region": self.0.config.region, "max_price": self.0.config.max_price_usd_per_million });
        let response = self.0.client.request(Method::POST, DISCOVERY_PATH, Some(&query)).await;
        let read = response.and_then(|mut discovery| {
            if let Some(block) = discovery["blocked"].as_str() {
                return Err(MarketplaceError::Rejected(block.to_owned()));
            }
            let providers = serde_json::from_value::<Vec<DiscoveredSupplier>>(discovery["providers"].take());
            providers.map_err(|error| MarketplaceError::Unavailable(format!("the response cannot be parsed: {error}")))
        });
        match read {
            Ok(mut providers) => {
                providers.retain(|provider| provider.is_allowed_by(&self.0.config));
                let suppliers = to_targets(&providers, &known.suppliers);
                self.store(model, DiscoveryResponse { at_us: now, providers }).await;
                let found = CachedSuppliers { at_us: now, suppliers: suppliers.clone(), last_failure: None };
                self.0.cached.lock().insert(model.clone(), found);
                Ok(suppliers)
            }
            Err(cause) => {
                tracing::warn!(model = &**model, %cause, "supplier discovery failed");
                self.0.cached.lock().entry(model.clone()).or_default().last_failure = Some((now, cause.clone()));
                Err(cause)
            }
        }
    }

    async fn store(&self, model: &str, discovery: DiscoveryResponse) {
        let Some(file) = self.0.file.clone() else { return };
        let inner = self.0.clone();
        let model = model.to_owned();
        jobs::blocking::run(move || {
            let mut all = inner.responses.lock();
            all.insert(model, discovery);
            let written = serde_json::to_vec(&*all).map_err(std::io::Error::other);
            if let Err(error) = written.and_then(|bytes| private_file::write(&file, &bytes)) {
                tracing::warn!(path = %file.display(), %error, "failed to save the list of suppliers; it will be lost on restart");
            }
        })
        .await;
    }
}

/// Converts discovered suppliers to routing targets. A supplier that already has a target in `before` keeps that target
/// and its state, and only its pass (access token) is replaced.
fn to_targets(providers: &[DiscoveredSupplier], before: &[Arc<Target>]) -> Vec<Arc<Target>> {
    providers.iter().filter_map(|provider| to_target(provider, before)).collect()
}

fn to_target(provider: &DiscoveredSupplier, before: &[Arc<Target>]) -> Option<Arc<Target>> {
    let price = Price {
        input_nano_usd_per_1k: to_nano_usd_per_1k(provider.input_usd_per_million),
        output_nano_usd_per_1k: to_nano_usd_per_1k(provider.output_usd_per_million),
        commission_percent: provider.commission_percent,
    };
    let (id, until_s) = market_protocol::pass::decode_unverified(&provider.pass)?;
    let pass = HeldPass {
        id,
        until_s,
        remaining_nano_usd: provider.left_nano_usd,
        signed: provider.pass.clone(),
        long_lived: provider.lasting_pass.clone(),
    };
    let is_same = |supplier: &Supplier| *supplier.endpoint == *provider.endpoint && supplier.price == price;
    let region = provider.region.trim().to_ascii_lowercase();
    let known = before
        .iter()
        .find(|target| target.supplier.as_ref().is_some_and(is_same) && target.location.region() == region);
    if let Some((known, supplier)) = known.and_then(|known| Some((known, known.supplier.as_ref()?))) {
        supplier.replace_pass(pass);
        return Some(known.clone());
    }
    let place = provider.endpoint.split_once("://").map_or(&*provider.endpoint, |(_, place)| place);
    let name = format!("marketplace/{}", place.trim_end_matches('/'));
    let supplier =
        Supplier::new([&provider.provider_id, &provider.endpoint], provider.model.as_str().into(), price, pass);
    match Target::for_supplier(&name, supplier, region) {
        Ok(target) => Some(Arc::new(target)),
        Err(error) => {
            tracing::warn!(endpoint = provider.endpoint, error, "skipping a supplier whose endpoint cannot be used");
            None
        }
    }
}

/// Formats suppliers for display.
pub(super) fn to_json(suppliers: &[Arc<Target>]) -> Vec<Value> {
    let suppliers = suppliers.iter().filter_map(|target| Some((target, target.supplier.as_ref()?)));
    let usd = |nano_usd: u64| nano_usd as f64 / 1e6;
    let shown = suppliers.map(|(target, supplier)| {
        json!({
            "name": &*target.name, "provider_id": &*supplier.id, "endpoint": &*supplier.endpoint, "model": &*supplier.model,
            "input_usd_per_million": usd(supplier.price.input_nano_usd_per_1k),
            "output_usd_per_million": usd(supplier.price.output_nano_usd_per_1k),
        })
    });
    shown.collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use market_protocol::SigningKey;
    use market_protocol::pass::Pass;

    fn supplier(id: &str, region: &str, usd_per_million: [f64; 2]) -> Value {
        let key = SigningKey::from_seed(&[1; 32]);
        let endpoint = format!("https://{id}.invalid");
        let pass = Pass {
            id: id.to_owned(),
            endpoint: endpoint.clone(),
            model: "llama".to_owned(),
            price: Price::default(),
            max_nano_usd: 5,
            buyer: key.public_key(),
            until_s: 1,
        };
        json!({
            "provider_id": id, "endpoint": endpoint, "model": "llama", "region": region, "pass": pass.sign(&key),
            "input_usd_per_million": usd_per_million[0], "output_usd_per_million": usd_per_million[1],
            "commission_percent": 5,
        })
    }

    #[tokio::test]
    async fn a_pass_that_is_spent_just_after_a_renewal_is_renewed_again() {
        let dir = tempfile::tempdir().unwrap();
        let service = support::WebhookReceiver::start(&[]).await.unwrap();
        let client = MarketplaceClient::new(service.url(), "key").unwrap();
        let cache = SupplierCache::open(client, &gateway_config::Marketplace::default(), dir.path().join("found.json"));
        let model: Arc<str> = "llama".into();
        let provider = serde_json::from_value(supplier("near", "eu", [1.0, 2.0])).unwrap();
        let suppliers = to_targets(&[provider], &[]);
        let renewed = CachedSuppliers { at_us: clock::wall_us(), suppliers, last_failure: None };
        cache.0.cached.lock().insert(model.clone(), renewed);
        cache.replace_spent_passes(&model).await;
        assert_eq!(tokio::time::timeout(Duration::from_secs(30), service.wait_calls(1)).await.unwrap().len(), 1);
    }

    #[tokio::test]
    async fn saved_suppliers_must_meet_the_current_region_and_price_settings() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("found.json");
        let providers = [
            supplier("near", "eu", [1.0, 2.0]),
            supplier("far", "us", [1.0, 2.0]),
            supplier("input", "eu", [3.0, 2.0]),
            supplier("output", "eu", [1.0, 3.0]),
        ];
        let saved = json!({ "llama": { "at_us": clock::wall_us(), "providers": providers } });
        private_file::write(&file, saved.to_string().as_bytes()).unwrap();
        for (region, max_price_usd_per_million, expected) in
            [("*", 3.0, "near far input output"), ("eu", 3.0, "near input output"), ("*", 2.0, "near far")]
        {
            let config = gateway_config::Marketplace {
                offline_mode: true,
                supplier_regions: vec![region.to_owned()],
                max_price_usd_per_million,
                ..gateway_config::Marketplace::default()
            };
            let client = MarketplaceClient::new("https://marketplace.invalid", "key").unwrap();
            let cache = SupplierCache::open(client, &config, file.clone());
            let (found, _) = cache.get(&"llama".into()).await.unwrap();
            let ids: Vec<&str> = found.iter().map(|target| &*target.supplier.as_ref().unwrap().id).collect();
            assert_eq!(ids.join(" "), expected);
        }
    }
}
