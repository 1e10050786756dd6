//! Finds the price of a model. An explicit or imported price wins; otherwise the built-in list price of the target's
//! provider applies.

use crate::routing::{Pools, ResolvedModel, Target};
use dialects::chat::{Units, Usage};
use gateway_config::TargetOrder;
use gateway_config::prices::{Price, Prices};
use std::sync::Arc;

/// Returns the upstream name of a model at its first target, for price lookups. If the model matched a pattern such as
/// `openai/*`, the `openai/` prefix is removed, even if the target receives the name with the prefix.
pub fn upstream_name(found: &ResolvedModel) -> Arc<str> {
    let name = found.pool.first_target().upstream_model(&found.model);
    let prefix = found.pool.label.split_once('/').filter(|(prefix, rest)| !prefix.contains('*') && rest.contains('*'));
    let bare = prefix.and_then(|(prefix, _)| name.strip_prefix(prefix)?.strip_prefix('/'));
    bare.map(Arc::from).unwrap_or(name)
}

/// Returns the manually set or imported price for a request to the model `name`. Looks for a price under these names,
/// in order: the requested name, the model that an alias points to, the configured name or pattern, and the upstream
/// name.
pub fn explicit_price(prices: &dyn Prices, name: &str, found: &ResolvedModel) -> Option<Price> {
    let by_name = [name, &found.model, &found.pool.label].into_iter().find_map(|name| prices.get(name));
    by_name.or_else(|| prices.get(&upstream_name(found))).filter(Price::is_known)
}

/// Returns whether `MODEL@TARGET` prices apply to a model, because its targets have locations or are ordered by price.
pub fn uses_target_prices(found: &ResolvedModel) -> bool {
    let order = found.pool.routing.as_ref().map(|routing| routing.order);
    order == Some(TargetOrder::LowestPrice) || found.pool.targets.iter().any(|target| target.location.is_known())
}

/// Returns the price that is set for a model at one specific target, under the name `MODEL@TARGET`.
pub fn target_price(prices: &dyn Prices, found: &ResolvedModel, target: &Target) -> Option<Price> {
    [&found.model, &found.pool.label].into_iter().find_map(|name| prices.get(&format!("{name}@{}", target.name)))
}

/// Returns the built-in list price of a model at a target, if list prices are enabled.
pub fn list_price(prices: &dyn Prices, found: &ResolvedModel, target: &Target) -> Option<Price> {
    let seller = target.seller.as_ref().filter(|_| prices.uses_list_prices())?;
    seller.price(&target.upstream_model(&found.model), &found.model).cloned()
}

/// Returns the price of a request for the model `name`. This is the manually set or imported price if there is one, and
/// otherwise the list price at the model's first target.
pub fn first_target_price(prices: &dyn Prices, name: &str, found: &ResolvedModel) -> Option<Price> {
    explicit_price(prices, name, found).or_else(|| list_price(prices, found, found.pool.first_target()))
}

/// Returns the cost by which `target` is compared with the model's other targets, in nano-USD, for a request with
/// `input_tokens` and a typical response. Returns `None` if the target has no price.
pub fn comparison_cost(
    prices: &dyn Prices,
    (name, found): (&str, &ResolvedModel),
    target: &Target,
    input_tokens: u64,
) -> Option<u64> {
    let price = target_price(prices, found, target).or_else(|| explicit_price(prices, name, found));
    let price = price.or_else(|| list_price(prices, found, target)).filter(Price::is_known);
    let units = Units { images: 1, milliseconds: 1_000, characters: 1_000, pages: 1, requests: 1 };
    let completion = found.pool.typical_output.tokens();
    let in_region = target.is_regional(&found.model);
    let usage = Usage { prompt: input_tokens, completion, units, in_region, ..Usage::default() };
    // A supplier's price is not known before the supplier is chosen.
    price.filter(|_| !target.is_marketplace()).map(|price| price.spend_for_usage(&usage, [100; 2]).cost_nano_usd)
}

/// Returns the manually set or imported price of a secondary model, which the provider runs in addition to the
/// requested model while it serves a request.
///
/// `name` is the provider's name for the model, so the price of any configured model with that upstream name applies.
pub fn explicit_secondary_price(prices: &dyn Prices, pools: &Pools, name: &str) -> Option<Price> {
    let of_configured = || {
        let mut pools = pools.all().into_iter();
        pools.find_map(|pool| {
            let has_name = pool.targets.iter().any(|target| *target.upstream_model(&pool.label) == *name);
            has_name.then(|| prices.get(&pool.label)).flatten()
        })
    };
    let behind_pattern =
        || explicit_price(prices, name, &pools.find(name).filter(|found| *upstream_name(found) == *name)?);
    prices.get(name).or_else(of_configured).or_else(behind_pattern).filter(Price::is_known)
}

/// Returns the built-in list price of a secondary model, which the provider runs in addition to the requested model
/// while it serves a request. Returns `None` if list prices are disabled.
pub fn secondary_list_price(prices: &dyn Prices, target: &Target, name: &str) -> Option<Price> {
    target.seller.as_ref().filter(|_| prices.uses_list_prices())?.price(name, name).cloned()
}
