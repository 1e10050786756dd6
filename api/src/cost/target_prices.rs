//! The prices of a model at its individual targets. They can differ because a `MODEL@TARGET` price overrides the
//! model's price, and list prices depend on the provider.

use dialects::chat::{Units, Usage};
use engine::routing::price_lookup::{explicit_price, list_price, target_price, uses_target_prices};
use engine::routing::{ResolvedModel, Target};
use gateway_config::Dialect;
use gateway_config::prices::{Price, Prices};
use std::sync::Arc;

/// The price at each of a model's targets, by target name, as of the time when a request arrived. The list is empty if
/// all targets use the model's price.
#[derive(Debug, Default)]
pub(crate) struct TargetPrices(Vec<(Arc<str>, Price)>);

impl TargetPrices {
    /// Returns the price used to reserve budget for a request to `model`, together with the price at each of its
    /// targets. The reservation uses the highest target price.
    pub(crate) fn for_request(prices: &dyn Prices, model: &str, found: &ResolvedModel) -> (Price, Self) {
        let targets = &found.pool.targets;
        let explicit = explicit_price(prices, model, found);
        let may_differ = uses_target_prices(found);
        let is_listed =
            explicit.is_none() && prices.uses_list_prices() && targets.iter().any(|target| target.seller.is_some());
        if !may_differ && !is_listed {
            return (explicit.unwrap_or_default(), Self::default());
        }
        let price = |target: &Target| {
            let of_target = may_differ.then(|| target_price(prices, found, target)).flatten();
            of_target.or_else(|| explicit.clone()).or_else(|| list_price(prices, found, target)).unwrap_or_default()
        };
        // Suppliers state their own prices.
        let priced = targets.iter().filter(|target| target.dialect != Dialect::Marketplace);
        let all = Self(priced.map(|target| (target.name.clone(), price(target))).collect());
        (all.highest().or(explicit).unwrap_or_default(), all)
    }

    fn highest(&self) -> Option<Price> {
        if let [(_, only)] = &self.0[..] {
            return Some(only.clone());
        }
        let units = Units { images: 1, milliseconds: 1_000, characters: 1_000, pages: 1, requests: 1 };
        let sample = Usage { prompt: 1_000, completion: 1_000, units, in_region: true, ..Usage::default() };
        let prices = self.0.iter().map(|(_, price)| price);
        prices.max_by_key(|price| (price.spend_for_usage(&sample, [100; 2]).cost_nano_usd, price.is_known())).cloned()
    }

    /// If any target has no configured price, returns its placeholder `Price`, for which `is_known` is false. Returns
    /// `None` if every target has a price.
    pub(crate) fn unset_price(&self) -> Option<&Price> {
        self.0.iter().map(|(_, price)| price).find(|price| !price.is_known())
    }

    /// Returns the price of a call to `target`. Returns `None` if all targets use the model's price, or if `target` is
    /// a marketplace supplier, which sets its own price.
    pub(crate) fn for_target(&self, target: &Target) -> Option<&Price> {
        self.0.iter().find(|(name, _)| *name == target.name).map(|(_, price)| price)
    }
}
