//! Keeps a request away from the targets and fallback models that its caller may not use, even if all others fail.

use super::Attempts;
use crate::error::Error;
use crate::routing::destinations::Restrictions;
use crate::routing::{Pools, ResolvedModel, Target};
use std::sync::Arc;
use store::identity::Caller;

/// The state of a request whose caller has model lists or regions.
#[derive(Debug)]
pub(super) struct Restriction {
    caller: Arc<Caller>,
    /// The name of the model that the request is currently routed to. If the model is configured with a wildcard
    /// pattern, the regions in which a cloud provider processes the request can depend on this name.
    model: Arc<str>,
    /// A sentence for each fallback that was removed.
    pub(super) skipped: Vec<String>,
}

impl Attempts {
    /// Restricts this request to the destinations that `caller` may use. `found` is the model that the request is
    /// currently routed to.
    ///
    /// The other fallback models are removed. If none remain, the request is routed as for a model without fallbacks,
    /// so it can still go to a slow or busy target.
    pub fn restrict(&mut self, caller: &Arc<Caller>, found: &ResolvedModel, pools: &Pools) {
        let mut skipped = self.restriction.take().map(|earlier| earlier.skipped).unwrap_or_default();
        let restrictions = Restrictions::for_caller(caller);
        if restrictions.is_empty() {
            return;
        }
        let allowed = self.fallback.by_ref().filter(|name| {
            let Some(fallback) = pools.find(name) else { return false };
            let Err(denial) = restrictions.check_model(pools, &fallback) else { return true };
            skipped.push(format!("A fallback was skipped, because {}.", denial.describe(name)));
            false
        });
        self.fallback = allowed.collect::<Vec<_>>().into_iter();
        self.restriction = Some(Box::new(Restriction { caller: caller.clone(), model: found.model.clone(), skipped }));
    }

    /// Returns the sentences that name the fallbacks that the caller may not use, or `None` if there are none.
    pub fn skipped_fallbacks(&self) -> Option<Box<str>> {
        let skipped = &self.restriction.as_ref()?.skipped;
        (!skipped.is_empty()).then(|| skipped.join(" ").into())
    }

    /// Returns the error for a target that is outside the allowed regions, or `None` if the target is allowed.
    pub(super) fn region_error(&self, target: &Target) -> Option<Error> {
        let Restriction { caller, model, .. } = self.restriction.as_deref()?;
        Restrictions::for_caller(caller).check_region(target, model).err().map(|denial| denial.to_error(caller, model))
    }
}
