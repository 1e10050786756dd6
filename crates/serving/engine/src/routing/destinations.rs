//! The one check of where a caller's data may go.
//!
//! The functions that send a caller's data take an [`AllowedDestination`] value, which only this module creates.
//! Code that chooses among destinations uses [`Restrictions`] to skip those that the check would deny.

use super::{Pools, ResolvedModel, Target};
use crate::error::Error;
use gateway_config::Location;
use std::ops::Deref;
use std::sync::Arc;
use store::identity::Caller;
use store::model_patterns::ModelPatterns;

/// A destination that may receive the data of the caller for whom it was checked.
#[derive(Clone, Copy, Debug)]
pub struct AllowedDestination<T>(T);

impl<'a, T> AllowedDestination<&'a T> {
    pub fn get(self) -> &'a T {
        self.0
    }
}

impl<T> Deref for AllowedDestination<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.0
    }
}

/// The batch API of a target.
#[derive(Clone, Copy, Debug)]
pub struct BatchService<'a> {
    pub target: &'a Target,
}

/// The reason why a destination may not receive a caller's data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Denial {
    /// A model list does not allow the model. `list` is its position in [`Caller::model_lists`].
    NotListed { list: usize },
    /// The destination's region is unknown, or is not one of the caller's regions.
    OutsideRegions,
}

impl Denial {
    /// Describes why `model` cannot be used, as a clause.
    pub fn describe(self, model: &str) -> String {
        match self {
            Self::NotListed { .. } => format!("the API key is not allowed to use model \"{model}\""),
            Self::OutsideRegions => format!("model \"{model}\" has no target in the team's regions"),
        }
    }

    /// Returns the error for a request of `caller` that needs `model`.
    pub fn to_error(self, caller: &Caller, model: &str) -> Error {
        match self {
            Self::NotListed { .. } => Error::ModelNotAllowed { model: model.to_owned() },
            Self::OutsideRegions => {
                Error::OutsideRegions { regions: caller.regions().map(|all| all.join(", ")).unwrap_or_default() }
            }
        }
    }
}

/// The model lists and regions that restrict where data goes.
#[derive(Clone, Debug, Default)]
pub struct Restrictions<'a> {
    lists: Vec<&'a ModelPatterns>,
    regions: Option<&'a [String]>,
}

impl<'a> Restrictions<'a> {
    pub fn new(lists: impl IntoIterator<Item = &'a ModelPatterns>, regions: Option<&'a [String]>) -> Self {
        Self { lists: lists.into_iter().collect(), regions }
    }

    pub fn for_caller(caller: &'a Caller) -> Self {
        Self::new(caller.model_lists(), caller.regions().map(|regions| &regions[..]))
    }

    /// Returns whether every destination is allowed.
    pub fn is_empty(&self) -> bool {
        self.lists.is_empty() && self.regions.is_none()
    }

    /// Checks that every list allows the model `found`, by its name or by any of its aliases.
    pub fn check_lists(&self, pools: &Pools, found: &ResolvedModel) -> Result<(), Denial> {
        self.check_name(pools, &found.model)
    }

    /// Checks the lists for a model that a provider runs alongside the requested model, such as a tool's model. Such a
    /// model need not be configured, and runs at the request's target, whose region is checked.
    pub fn check_name(&self, pools: &Pools, model: &str) -> Result<(), Denial> {
        let allows = |list: &ModelPatterns| list.allows(model) || pools.has_alias(model, |alias| list.allows(alias));
        self.lists.iter().position(|list| !allows(list)).map_or(Ok(()), |list| Err(Denial::NotListed { list }))
    }

    /// Checks that the lists allow the model `found`, and that it has a target in the regions.
    pub fn check_model(&self, pools: &Pools, found: &ResolvedModel) -> Result<(), Denial> {
        self.check_lists(pools, found)?;
        let has_target = found.pool.targets.iter().any(|target| self.check_region(target, &found.model).is_ok());
        if has_target { Ok(()) } else { Err(Denial::OutsideRegions) }
    }

    /// Checks that `target` processes requests for `model` in the regions. A target without an address receives no data:
    /// it is built in, or stands for the marketplace's suppliers, each of which is a target too.
    pub fn check_region(&self, target: &Target, model: &Arc<str>) -> Result<(), Denial> {
        if self.regions.is_none() || target.base().is_none() {
            return Ok(());
        }
        self.check_location(&target.location, &target.upstream_model(model))
    }

    fn check_location(&self, location: &Location, upstream_model: &str) -> Result<(), Denial> {
        let is_within = |regions: &[String]| {
            location.processing_regions(upstream_model).any(|region| regions.iter().any(|named| named == region))
        };
        if self.regions.is_none_or(is_within) { Ok(()) } else { Err(Denial::OutsideRegions) }
    }
}

/// Checks that `target` may receive a request of `caller` for the model `found`.
pub fn allow_target<'a>(
    pools: &Pools,
    caller: &Caller,
    found: &ResolvedModel,
    target: &'a Target,
) -> Result<AllowedDestination<&'a Target>, Denial> {
    let restrictions = Restrictions::for_caller(caller);
    restrictions.check_lists(pools, found)?;
    restrictions.check_region(target, &found.model)?;
    Ok(AllowedDestination(target))
}

/// Checks that the batch API of `target` may receive requests of `caller` for the model `found`. Providers do not state
/// the region in which a batch runs.
pub fn allow_batch_service<'a>(
    pools: &Pools,
    caller: &Caller,
    found: &ResolvedModel,
    target: &'a Target,
) -> Result<AllowedDestination<BatchService<'a>>, Denial> {
    let restrictions = Restrictions::for_caller(caller);
    restrictions.check_location(&Location::default(), "")?;
    restrictions.check_lists(pools, found)?;
    Ok(AllowedDestination(BatchService { target }))
}

/// Checks that `server`, which runs no model, may receive the data of `caller` at `location`.
pub(crate) fn allow_server<T>(
    caller: &Caller,
    location: &Location,
    server: T,
) -> Result<AllowedDestination<T>, Denial> {
    Restrictions::for_caller(caller).check_location(location, "").map(|()| AllowedDestination(server))
}

#[cfg(test)]
mod tests {
    use super::*;
    use gateway_config::{Config, Pool};

    #[test]
    fn every_list_must_allow_a_model_by_its_name_or_an_alias() {
        let mut config = Config::default();
        for label in ["cloud", "local", "gpt-*"] {
            let pool = Pool { base_url: "http://127.0.0.1:1/v1".into(), ..Pool::default() };
            config.provider.local.pools.insert(label.into(), pool);
        }
        let aliases = [("best", "cloud"), ("smart", "cloud"), ("mini", "gpt-4")];
        config.aliases.extend(aliases.map(|(alias, model)| (alias.to_owned(), model.to_owned())));
        let pools = Pools::new(&config).unwrap();
        for (lists, name, denying_list) in [
            (["cloud", "best"], "cloud", None),
            (["best", "sm*"], "best", None),
            (["best", "local"], "smart", Some(1)),
            (["best", "*"], "local", Some(0)),
            (["gpt-*", "mini"], "gpt-4", None),
            (["gpt-*", "mini"], "gpt-5", Some(1)),
        ] {
            let patterns = lists.map(|pattern| ModelPatterns::new([pattern]));
            let checked = Restrictions::new(&patterns, None).check_model(&pools, &pools.find(name).unwrap());
            assert_eq!(checked.err(), denying_list.map(|list| Denial::NotListed { list }), "{lists:?} {name}");
        }
    }
}
