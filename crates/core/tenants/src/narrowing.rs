//! Compares the effective rules of a key before and after a change.

use crate::allowed_ips::AllowedIps;
use crate::caller::Caller;
use crate::model_patterns::ModelPatterns;
use crate::regions::are_within;

/// Returns the name of a rule under which `after` can do something that `before` cannot, or `None` if the change only
/// narrows. `lists_allow` returns whether a caller's model lists allow a model name, with aliases resolved.
///
/// The comparison covers models that do not exist yet, so it does not depend on today's models.
pub fn widened_rule(
    before: &Caller,
    after: &Caller,
    lists_allow: impl Fn(&Caller, &str) -> bool,
) -> Option<&'static str> {
    let was_allowed = |entry: &str| match entry.contains('*') {
        true => before.model_lists().all(|list| list.allows(entry)),
        false => lists_allow(before, entry) || !lists_allow(after, entry),
    };
    // Every list must allow a model, so one list that stays within the earlier rules is enough.
    let is_bounded = |list: &ModelPatterns| list.iter().all(was_allowed);
    let keeps_models = before.model_lists().next().is_none() || after.model_lists().any(is_bounded);
    let keeps_regions = before.regions().is_none_or(|old| after.regions().is_some_and(|new| are_within(new, old)));
    let is_kept = |old: &AllowedIps| after.address_lists().iter().any(|new| old.covers(new));
    let rules = [
        ("allowed models", keeps_models),
        ("regions", keeps_regions),
        ("allowed IPs", before.address_lists().iter().all(is_kept)),
        ("priority", after.ceiling >= before.ceiling),
    ];
    rules.into_iter().find(|(_, is_kept)| !is_kept).map(|(name, _)| name)
}
