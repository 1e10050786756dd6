//! The configured models and their upstream models, described for price lookups.

use gateway_config::catalog::Seller;
use gateway_config::prices::Price;
use gateway_config::{Config, Dialect, OnDisconnect, Pool, TargetOrder};
use model_types::ModelPattern;
use reqwest::Url;
use serde::Serialize;
use std::collections::HashSet;

/// A model that the gateway serves.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct ServedModel {
    /// The model name, or the pattern that requested names must match.
    pub model: String,
    /// The upstream models that serve the requests.
    pub upstreams: Vec<UpstreamModel>,
    /// The name of each target that needs a price, in the form `MODEL@TARGET`.
    #[serde(skip)]
    pub targets: Vec<String>,
    /// Whether a provider is known to bill for the requests to every such target.
    #[serde(skip)]
    pub is_hosted: bool,
}

/// A model as one upstream provider serves it, with the details that are needed to look up its price.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct UpstreamModel {
    /// The model name at the upstream, or `None` if the requested name is passed through.
    pub model: Option<String>,
    /// The host that serves the model.
    pub host: String,
    /// The API format of the upstream.
    pub dialect: Dialect,
    /// The name, in the form `MODEL@TARGET`, under which a catalog price is imported for this target alone. It is
    /// `Some` only if the targets' catalog prices may differ, e.g. because they are in different regions.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub priced_as: Option<String>,
    /// The names under which a price catalog may list this model for its cloud provider and region, best match first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub in_catalogue: Vec<String>,
    /// The provider whose built-in list prices can be used for this model, if there is one.
    #[serde(skip)]
    pub seller: Option<Seller>,
}

/// Returns whether targets of this type need no configured price. That is true for loopback targets, whose responses
/// are free, and for marketplace suppliers, which set their own prices.
fn is_self_priced(dialect: Dialect) -> bool {
    matches!(dialect, Dialect::Loopback | Dialect::Marketplace)
}

impl ServedModel {
    /// Returns the configured models that need a price.
    pub(crate) fn all(config: &Config) -> Vec<Self> {
        let served = config.pools().map(|(label, pool)| {
            let mut targets = pool.targets(label);
            let mut upstreams = Vec::new();
            let has_locations = targets.iter().any(|target| target.location().is_known());
            let may_differ = targets.len() > 1 && (has_locations || pool.target_order == TargetOrder::LowestPrice);
            targets.retain(|target| !is_self_priced(target.dialect));
            for target in &targets {
                let url = Url::parse(&target.base_url).ok();
                let host = url.and_then(|url| url.host_str().map(str::to_owned)).unwrap_or_default();
                // The provider's own model names do not have the provider prefix.
                let vendor = target.dialect.vendor().filter(|vendor| vendor.host.0 == host);
                let upstream_name = vendor.and_then(|vendor| label.strip_prefix(vendor.name)?.strip_prefix('/'));
                let names =
                    [&*target.upstream_model, label].into_iter().filter(|name| !name.is_empty() && !name.contains('*'));
                let upstream = UpstreamModel {
                    priced_as: may_differ.then(|| format!("{label}@{}", target.name)),
                    in_catalogue: names.flat_map(|name| target.location().names_in_catalogue(name, &host)).collect(),
                    model: Some(&*target.upstream_model)
                        .filter(|model| !model.is_empty())
                        .or(upstream_name)
                        .map(str::to_owned),
                    host,
                    seller: Seller::for_target(target),
                    dialect: target.dialect,
                };
                if !upstreams.contains(&upstream) {
                    upstreams.push(upstream);
                }
            }
            let is_hosted = targets.iter().all(|target| OnDisconnect::resolve(target).is_hosted());
            let targets = targets.iter().map(|target| format!("{label}@{}", target.name)).collect();
            Self { model: label.to_owned(), upstreams, targets, is_hosted }
        });
        served.filter(|served| !served.upstreams.is_empty()).collect()
    }

    /// Returns the names and patterns of the models for which the gateway generates responses itself (loopback targets)
    /// instead of calling a provider.
    pub(crate) fn built_in(config: &Config) -> HashSet<String> {
        let is_built_in = |label: &str, pool: &Pool| {
            let targets = pool.targets(label);
            targets.iter().all(|target| target.dialect == Dialect::Loopback)
        };
        config.pools().filter(|(label, pool)| is_built_in(label, pool)).map(|(label, _)| label.to_owned()).collect()
    }

    /// Returns each upstream of the model with its built-in list price, or with `None` if it has no list price. A model
    /// whose name is a wildcard pattern has no list prices, because its price depends on the requested name.
    pub fn list_prices(&self) -> impl Iterator<Item = (&UpstreamModel, Option<Price>)> {
        self.upstreams.iter().map(|upstream| {
            let name = upstream.model.as_deref().unwrap_or(&self.model);
            (upstream, upstream.seller.as_ref().and_then(|seller| seller.price(name, &self.model)))
        })
    }

    /// Returns whether every upstream of the model has a built-in list price. For a wildcard model, it is enough that
    /// the upstream's provider has list prices.
    pub fn has_list_prices(&self) -> bool {
        self.list_prices().all(|(upstream, price)| {
            price.is_some() || upstream.seller.is_some() && upstream.model.as_ref().unwrap_or(&self.model).contains('*')
        })
    }

    /// Returns whether `name` equals the model's name or matches its pattern.
    pub fn serves(&self, name: &str) -> bool {
        ModelPattern::new(&self.model).matches(name)
    }

    /// Returns whether `name` matches the `MODEL@TARGET` name under which one of this model's targets is priced.
    pub fn has_target(&self, name: &str) -> bool {
        self.targets.iter().any(|target| ModelPattern::new(target).matches(name))
    }

    /// Returns whether `name` is the model's name at one of its upstreams.
    pub fn has_upstream_name(&self, name: &str) -> bool {
        self.upstreams
            .iter()
            .any(|upstream| upstream.model.as_ref().is_some_and(|model| ModelPattern::new(model).matches(name)))
    }
}
