//! Keeps the requests of a team within its regions, whatever fails there.

use super::Attempts;
use crate::error::Error;
use crate::routing::{Place, Pools, ResolvedModel, Target};
use std::sync::Arc;

/// The regions that a request may not leave.
#[derive(Debug)]
pub(super) struct Bound {
    regions: Arc<[String]>,
    /// What it asks the pool at hand for: behind a pattern, the name may say how far a cloud sends it on.
    model: Arc<str>,
}

impl Attempts {
    /// Has only targets chosen for `found` that compute in one of `regions`. Fallbacks that have none are dropped: a target that is slow or
    /// busy is then the last resort, as it is without any.
    pub fn keep_within(&mut self, regions: &Arc<[String]>, found: &ResolvedModel, pools: &Pools) {
        let has_any =
            |found: ResolvedModel| found.pool.targets.iter().any(|target| target.is_within(regions, &found.model));
        let within = self.fallback.by_ref().filter(|model| pools.find(model).is_some_and(has_any));
        self.fallback = within.collect::<Vec<_>>().into_iter();
        self.bound = Some(Box::new(Bound { regions: regions.clone(), model: found.model.clone() }));
    }

    /// Why a target is not for this request, if it lies outside.
    pub(super) fn outside(&self, target: &Target) -> Option<Error> {
        let Bound { regions, model } = self.bound.as_deref()?;
        (!target.is_within(regions, model)).then(|| Error::OutsideRegions { regions: regions.join(", ") })
    }
}

impl Target {
    /// Whether a request for a model is computed in one of these regions. The gateway's own answer goes nowhere, and of the marketplace each
    /// supplier is asked by itself.
    pub fn is_within(&self, regions: &[String], asked: &Arc<str>) -> bool {
        let is_named = |region: &str| regions.iter().any(|named| named == region);
        !matches!(self.place, Place::Http { .. }) || self.location.computes_in(&self.model_named(asked)).any(is_named)
    }
}
