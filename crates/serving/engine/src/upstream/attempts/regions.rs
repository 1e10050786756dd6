//! Keeps a team's requests within its allowed regions, even if the targets in those regions fail.

use super::Attempts;
use crate::error::Error;
use crate::routing::{Pools, ResolvedModel, Target, TargetLocation};
use std::sync::Arc;

/// The regions that a request is restricted to.
#[derive(Debug)]
pub(super) struct RegionRestriction {
    regions: Arc<[String]>,
    /// The name of the model that the request is currently routed to. If the model is configured with a wildcard
    /// pattern, the regions in which a cloud provider processes the request can depend on this name.
    model: Arc<str>,
}

impl Attempts {
    /// Restricts this request to targets that process it in one of `regions`. `found` is the model that the request is
    /// currently routed to.
    ///
    /// Fallback models without such a target are removed. If none remain, the request is routed as for a model without
    /// fallbacks, so it can still go to a slow or busy target.
    pub fn restrict_to_regions(&mut self, regions: &Arc<[String]>, found: &ResolvedModel, pools: &Pools) {
        let has_any =
            |found: ResolvedModel| found.pool.targets.iter().any(|target| target.is_in_regions(regions, &found.model));
        let within = self.fallback.by_ref().filter(|model| pools.find(model).is_some_and(has_any));
        self.fallback = within.collect::<Vec<_>>().into_iter();
        self.region_restriction =
            Some(Box::new(RegionRestriction { regions: regions.clone(), model: found.model.clone() }));
    }

    /// Returns the error for a target that is outside the allowed regions, or `None` if the target is allowed.
    pub(super) fn region_error(&self, target: &Target) -> Option<Error> {
        let RegionRestriction { regions, model } = self.region_restriction.as_deref()?;
        (!target.is_in_regions(regions, model)).then(|| Error::OutsideRegions { regions: regions.join(", ") })
    }
}

impl Target {
    /// Returns whether this target processes requests for `model` in one of `regions`.
    ///
    /// Always returns `true` for the built-in loopback target and for the marketplace placeholder, whose suppliers are
    /// checked individually elsewhere.
    pub fn is_in_regions(&self, regions: &[String], model: &Arc<str>) -> bool {
        let is_named = |region: &str| regions.iter().any(|named| named == region);
        !matches!(self.address, TargetLocation::Http { .. })
            || self.location.processing_regions(&self.upstream_model(model)).any(is_named)
    }
}
