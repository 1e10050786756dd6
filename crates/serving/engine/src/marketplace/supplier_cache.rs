//! Who serves a model: asked of the marketplace, and remembered for five minutes. Asked again ahead of need, so that requests do not wait.

use super::service::{NoAnswer, Service};
use crate::routing::{HeldPass, Supplier, Target};
use base::clock;
use http::Method;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::collections::{BTreeMap, HashMap};
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use store::config::{self, MarketplaceMode};
use store::private_file;
use trade::money::{COMMISSION_PERCENT, Price};

/// How long what was found serves without another question.
const FRESH_US: u64 = 300_000_000;
/// How old it may be before it is asked again beside the requests that it serves.
const AHEAD_US: u64 = 240_000_000;
/// How long it serves at the most while the marketplace is away.
const KEPT_US: u64 = 24 * 3_600_000_000;
/// How soon a question is asked again that had no answer.
const AGAIN_US: u64 = 5_000_000;

/// That nobody serves a model is old sooner: a seller may have come.
fn fresh_for(suppliers: &[Arc<Target>], fresh_us: u64) -> u64 {
    if suppliers.is_empty() { AGAIN_US } else { fresh_us }
}

/// Passes are not renewed more often than that.
const RENEWED_US: u64 = 500_000;

/// What the marketplace said of a model.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct Said {
    /// When, in microseconds of the wall clock.
    at_us: u64,
    providers: Vec<Provider>,
}

/// One who serves a model.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct Provider {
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
    /// What the marketplace takes on top. Those of before do not say, and take five.
    #[serde(default = "usual_percent")]
    commission_percent: u64,
    #[serde(default)]
    region: String,
}

fn usual_percent() -> u64 {
    COMMISSION_PERCENT
}

/// Suppliers of a model, the best first, and when they were found.
#[derive(Clone, Debug, Default)]
struct Known {
    at_us: u64,
    suppliers: Vec<Arc<Target>>,
    /// The last question had no answer.
    failed: Option<(u64, NoAnswer)>,
}

/// Everybody who was found. Clones share it.
#[derive(Clone, Debug)]
pub(super) struct Supply(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    service: Service,
    config: config::Marketplace,
    mode: MarketplaceMode,
    is_offline: bool,
    /// Why the marketplace is away, as far as it is known to be.
    away: Mutex<Option<NoAnswer>>,
    /// Where what was found outlives the process, where it may have to.
    file: Option<PathBuf>,
    said: Mutex<BTreeMap<String, Said>>,
    known: Mutex<HashMap<Arc<str>, Known>>,
    /// Held by whoever asks, so that others wait for the same answer.
    asking: tokio::sync::Mutex<()>,
}

fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    // Whatever stands there is whole: each change is one insertion.
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Supply {
    pub(super) fn open(service: Service, config: &config::Marketplace, file: PathBuf) -> Self {
        let is_kept = config.offline_mode || config.degradation_mode == MarketplaceMode::Cached;
        let said: BTreeMap<String, Said> = match private_file::read(&file) {
            Ok(said) => said.filter(|_| is_kept).unwrap_or_default(),
            Err(error) => {
                tracing::warn!(path = %file.display(), %error, "suppliers that were found before cannot be read");
                BTreeMap::new()
            }
        };
        let known = said.iter().map(|(model, said)| {
            let suppliers = suppliers(&said.providers, &[]);
            (Arc::from(model.as_str()), Known { at_us: said.at_us, suppliers, failed: None })
        });
        Self(Arc::new(Inner {
            service,
            config: config.clone(),
            away: Mutex::default(),
            mode: config.degradation_mode,
            is_offline: config.offline_mode,
            file: is_kept.then_some(file),
            known: Mutex::new(known.collect()),
            said: Mutex::new(said),
            asking: tokio::sync::Mutex::default(),
        }))
    }

    /// The suppliers of a model, the best first, and whether the marketplace is away.
    ///
    /// # Errors
    /// Why there is none, where the marketplace did not say so.
    pub(super) async fn of(&self, model: &Arc<str>) -> Result<(Vec<Arc<Target>>, bool), NoAnswer> {
        let now = clock::wall_us();
        let known = self.known(model);
        let age = now.saturating_sub(known.at_us);
        if self.0.is_offline {
            return Ok((if age < KEPT_US { known.suppliers } else { Vec::new() }, true));
        }
        if self.0.mode == MarketplaceMode::FailClosed
            && let Some(cause) = locked(&self.0.away).clone()
        {
            return Err(cause);
        }
        if known.at_us > 0 && age < fresh_for(&known.suppliers, FRESH_US) {
            if age > AHEAD_US {
                let (supply, model) = (self.clone(), model.clone());
                tokio::spawn(async move { supply.ask(&model, AHEAD_US).await });
            }
            return Ok((known.suppliers, known.failed.is_some()));
        }
        match self.ask(model, FRESH_US).await {
            Ok(suppliers) => Ok((suppliers, false)),
            Err(NoAnswer::Away(_)) if self.0.mode == MarketplaceMode::Cached && age < KEPT_US => {
                Ok((known.suppliers, true))
            }
            Err(cause) => Err(cause),
        }
    }

    /// Sees whether the marketplace is there, where nobody is to be served without it.
    pub(super) async fn look(&self) {
        if self.0.mode == MarketplaceMode::FailClosed && !self.0.is_offline {
            let answer = self.0.service.ask(Method::GET, "/health", None).await;
            *locked(&self.0.away) = answer.err();
        }
    }

    /// Gets new passes for a model: those at hand are spent, or will be soon.
    pub(super) async fn renew(&self, model: &Arc<str>) {
        if !self.0.is_offline {
            // Why not is in the log, and what is there goes on for as long as it is good.
            let _ = self.ask(model, RENEWED_US).await;
        }
    }

    /// How calls to suppliers went since this was last asked, as the marketplace wants to know it.
    pub(super) fn take_health(&self) -> Vec<Value> {
        let known: Vec<Arc<Target>> =
            locked(&self.0.known).values().flat_map(|known| known.suppliers.iter().cloned()).collect();
        let health = known.iter().filter_map(|target| {
            let supplier = target.supplier.as_ref()?;
            let calls = supplier.take_calls();
            let success_rate = calls.success_rate()?;
            Some(json!({
                "provider_id": &*supplier.id, "endpoint": &*supplier.endpoint, "model": &*supplier.model,
                "latency_ms": calls.within_ms(50), "latency_p99_ms": calls.within_ms(99), "success_rate": success_rate,
            }))
        });
        health.collect()
    }

    fn known(&self, model: &str) -> Known {
        locked(&self.0.known).get(model).cloned().unwrap_or_default()
    }

    /// Asks, unless somebody has meanwhile.
    async fn ask(&self, model: &Arc<str>, fresh_us: u64) -> Result<Vec<Arc<Target>>, NoAnswer> {
        let _one = self.0.asking.lock().await;
        let (known, now) = (self.known(model), clock::wall_us());
        if known.at_us > 0 && now.saturating_sub(known.at_us) < fresh_for(&known.suppliers, fresh_us) {
            return Ok(known.suppliers);
        }
        if let Some((at_us, cause)) = known.failed.clone().filter(|(at_us, _)| now.saturating_sub(*at_us) < AGAIN_US) {
            tracing::debug!(at_us, model = &**model, "the marketplace is not asked again yet");
            return Err(cause);
        }
        // Nothing else leaves: this is what the operator agreed to.
        let wanted = json!({ "model": &**model, "region": self.0.config.region, "max_price": self.0.config.max_price_usd_per_million });
        let answer = self.0.service.ask(Method::POST, "/v1/marketplace/discover", Some(&wanted)).await;
        let read = answer.and_then(|mut said| {
            let providers = serde_json::from_value::<Vec<Provider>>(said["providers"].take());
            providers.map_err(|error| NoAnswer::Away(format!("its answer cannot be read: {error}")))
        });
        match read {
            Ok(mut providers) => {
                providers.retain(|provider| self.0.config.takes_region(&provider.region));
                let suppliers = suppliers(&providers, &known.suppliers);
                self.keep(model, Said { at_us: now, providers }).await;
                let found = Known { at_us: now, suppliers: suppliers.clone(), failed: None };
                locked(&self.0.known).insert(model.clone(), found);
                Ok(suppliers)
            }
            Err(cause) => {
                tracing::warn!(model = &**model, %cause, "no suppliers are found");
                locked(&self.0.known).entry(model.clone()).or_default().failed = Some((now, cause.clone()));
                Err(cause)
            }
        }
    }

    async fn keep(&self, model: &str, said: Said) {
        let Some(file) = self.0.file.clone() else { return };
        let inner = self.0.clone();
        let model = model.to_owned();
        jobs::blocking::run(move || {
            let mut all = locked(&inner.said);
            all.insert(model, said);
            let written = serde_json::to_vec(&*all).map_err(std::io::Error::other);
            if let Err(error) = written.and_then(|bytes| private_file::write(&file, &bytes)) {
                tracing::warn!(path = %file.display(), %error, "suppliers are not remembered over a restart");
            }
        })
        .await;
    }
}

/// The targets that they are. Those that were there before keep what is known of them, and get their new pass.
fn suppliers(providers: &[Provider], before: &[Arc<Target>]) -> Vec<Arc<Target>> {
    providers.iter().filter_map(|provider| target(provider, before)).collect()
}

fn target(provider: &Provider, before: &[Arc<Target>]) -> Option<Arc<Target>> {
    let per_1k = |usd: f64| (usd.clamp(0.0, 1e6) * 1e6).round() as u64;
    let price = Price {
        input_nano_usd_per_1k: per_1k(provider.input_usd_per_million),
        output_nano_usd_per_1k: per_1k(provider.output_usd_per_million),
        commission_percent: provider.commission_percent,
    };
    let (id, until_s) = trade::pass::content(&provider.pass)?;
    let pass = HeldPass {
        id,
        until_s,
        left: provider.left_nano_usd,
        sealed: provider.pass.clone(),
        lasting: provider.lasting_pass.clone(),
    };
    let is_same = |supplier: &Supplier| *supplier.endpoint == *provider.endpoint && supplier.price == price;
    let region = provider.region.trim().to_ascii_lowercase();
    let known = before
        .iter()
        .find(|target| target.supplier.as_ref().is_some_and(is_same) && target.location.region() == region);
    if let Some((known, supplier)) = known.and_then(|known| Some((known, known.supplier.as_ref()?))) {
        supplier.renew(pass);
        return Some(known.clone());
    }
    let place = provider.endpoint.split_once("://").map_or(&*provider.endpoint, |(_, place)| place);
    let name = format!("marketplace/{}", place.trim_end_matches('/'));
    let supplier =
        Supplier::new([&provider.provider_id, &provider.endpoint], provider.model.as_str().into(), price, pass);
    match Target::of_supplier(&name, supplier, region) {
        Ok(target) => Some(Arc::new(target)),
        Err(error) => {
            tracing::warn!(endpoint = provider.endpoint, error, "a supplier cannot be called");
            None
        }
    }
}

/// What people see of suppliers.
pub(super) fn shown(suppliers: &[Arc<Target>]) -> Vec<Value> {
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
