//! Determines a request's priority and maximum queue time from its API key, its headers and OpenAI's `service_tier`.
//! The priority never exceeds what the key allows.

use crate::error::{Error, truncate_input};
use dialects::chat::RequestedTier;
use gateway_config::{Scheduling, nearest};
use http::{HeaderMap, HeaderName};
use ledger::model::{Priority, TimedKind, TimedSubject, TimedValue};
use ledger::state::TimeRules;
use parking_lot::RwLock;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use store::identity::Caller;
use store::priority_names;

/// The header with which a request selects its priority.
pub(crate) const HEADER: &str = "x-tokligence-priority";
/// The header with which a request limits its queue time.
pub(crate) const TIMEOUT_HEADER: &str = "x-tokligence-timeout-ms";

/// The largest value that the priority header accepts, regardless of the number of configured levels.
const HEADER_VALUE_MAX: u8 = 31;

/// The configured priority levels.
#[derive(Clone, Copy, Debug)]
pub struct Priorities {
    levels: u8,
    /// The single priority that every request gets when priority scheduling is disabled, or `None` when it is enabled.
    fixed: Option<Priority>,
}

impl Priorities {
    /// Reads the priority levels from the scheduling configuration.
    pub(crate) fn from_config(scheduling: &Scheduling) -> Self {
        let only = (!scheduling.priority_enabled).then_some(Priority(scheduling.default_priority));
        Self { levels: scheduling.priority_levels, fixed: only }
    }

    /// Returns whether priority scheduling is enabled.
    pub fn are_enabled(self) -> bool {
        self.fixed.is_none()
    }
}

/// The priorities that time-based schedules currently assign to API keys and tiers.
#[derive(Debug, Default)]
pub struct ScheduledPriorities {
    /// Whether any scheduled priority is in effect. If not, requests skip the lookup.
    is_set: AtomicBool,
    by_subject: RwLock<Arc<BTreeMap<TimedSubject, Priority>>>,
}

impl ScheduledPriorities {
    /// Replaces the stored priorities with those that the active schedules in `rules` assign. Skips any API key whose
    /// priority has been overridden manually.
    pub fn set(&self, rules: &TimeRules) {
        let subjects = rules.rules().iter().flat_map(|rule| &rule.sets).map(|(subject, _)| subject);
        let active = subjects.filter_map(|subject| match rules.scheduled_value(subject, TimedKind::Priority) {
            Some((TimedValue::Priority(priority), _))
                if rules.manual_override(subject, TimedKind::Priority).is_none() =>
            {
                Some((subject.clone(), Priority(priority)))
            }
            _ => None,
        });
        let active: BTreeMap<_, _> = active.collect();
        self.is_set.store(!active.is_empty(), Ordering::Release);
        *self.by_subject.write() = Arc::new(active);
    }

    /// Returns the priority that a time-based schedule currently assigns to the caller's API key, or `None` if no
    /// schedule applies.
    ///
    /// A schedule for the key itself takes precedence. A schedule for the key's tier applies only if the key still has
    /// that tier's default priority.
    pub fn for_caller(&self, caller: &Caller) -> Option<Priority> {
        if !self.is_set.load(Ordering::Acquire) {
            return None;
        }
        let by_subject = self.by_subject.read().clone();
        let key = TimedSubject::Tenant(caller.key_id().scope());
        let tier_priority = || {
            let is_its = caller.priority == caller.tier.priority();
            is_its.then(|| by_subject.get(&TimedSubject::Tier(caller.tier.as_str().into()))).flatten()
        };
        by_subject.get(&key).or_else(tier_priority).copied()
    }
}

/// Chooses the priority of a request, clamped to the configured levels. `scheduled` is the key's scheduled priority, if
/// it has one.
///
/// # Errors
///
/// Returns an error if the priority header is invalid, even when priorities are disabled.
pub fn choose(
    caller: &Caller,
    scheduled: Option<Priority>,
    headers: &HeaderMap,
    service: RequestedTier,
    priorities: Priorities,
) -> Result<Priority, Error> {
    let last = priorities.levels.saturating_sub(1);
    let requested = requested_priority(headers, last)?;
    if let Some(only) = priorities.fixed {
        return Ok(only.min(Priority(last)));
    }
    let key_priority = scheduled.unwrap_or(caller.priority);
    let desired = match (requested, service) {
        (Some(requested), _) => requested,
        (None, RequestedTier::Priority) => caller.ceiling.0.min(key_priority.0),
        (None, RequestedTier::Flex) => key_priority.0.saturating_add(2),
        (None, RequestedTier::Standard) => key_priority.0,
    };
    let may = caller.ceiling.0.min(key_priority.0);
    Ok(Priority(desired.max(may).min(last)))
}

/// Returns the time that a request can wait for capacity: the timeout header capped at `maximum`, or `default_wait`
/// without the header.
///
/// # Errors
///
/// Returns an error if the header is not a whole number of milliseconds.
pub fn max_wait(headers: &HeaderMap, default_wait: Duration, maximum: Duration) -> Result<Duration, Error> {
    let Some(value) = headers.get(const { HeaderName::from_static(TIMEOUT_HEADER) }) else { return Ok(default_wait) };
    let millis = value.to_str().ok().and_then(|text| text.trim().parse::<u64>().ok());
    let problem = "The X-Tokligence-Timeout-Ms header must be a whole number of milliseconds.";
    millis
        .map(|millis| Duration::from_millis(millis).min(maximum))
        .ok_or_else(|| Error::invalid(TIMEOUT_HEADER, problem))
}

/// Parses the priority header, or returns `None` if it is absent. `last` is the number of the lowest configured
/// priority, and is used only to show the valid range in the error message.
fn requested_priority(headers: &HeaderMap, last: u8) -> Result<Option<u8>, Error> {
    let Some(value) = headers.get(const { HeaderName::from_static(HEADER) }) else { return Ok(None) };
    // A header value that is not text is treated as an invalid priority.
    let text = value.to_str().unwrap_or_default();
    priority_names::parse(text, HEADER_VALUE_MAX).map(|priority| Some(priority.0)).map_err(|_| {
        let names = match nearest(&text.to_ascii_lowercase(), priority_names::NAMES.into_iter()) {
            Some(name) => format!("a name such as `{name}`"),
            None => format!("one of these names: {}", priority_names::NAMES.join(", ")),
        };
        let message = format!(
            "The X-Tokligence-Priority header has the invalid value \"{}\". Use a number from 0 (highest) to {last} \
             (lowest), or {names}.",
            truncate_input(text)
        );
        Error::invalid(HEADER, message)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use http::HeaderValue;
    use store::identity::Tier;

    pub(crate) fn caller(priority: u8, ceiling: u8) -> Caller {
        Caller {
            owners: store::identity::OwnerList::for_key(ledger::model::KeyId([1; 16]), 1),
            key_name: "k".into(),
            key_prefix: "tok_".into(),
            tier: Tier::Standard,
            priority: Priority(priority),
            ceiling: Priority(ceiling),
            tenants: [].into(),
            session: None,
            scopes: Default::default(),
            role: None,
            expires_at: None,
            details: Default::default(),
            request_tokens_max: None,
            degraded: None,
            pass: None,
        }
    }

    fn levels(levels: u8) -> Priorities {
        Priorities { levels, fixed: None }
    }

    #[test]
    fn a_request_can_lower_its_priority_and_raise_it_only_to_its_ceiling() {
        for (header, service, count, expected) in [
            (None, RequestedTier::Standard, 10, 5),
            (Some("9"), RequestedTier::Standard, 10, 9),
            (Some("31"), RequestedTier::Standard, 10, 9),
            (Some("0"), RequestedTier::Standard, 10, 3),
            (Some("4"), RequestedTier::Priority, 10, 4),
            (Some("Low"), RequestedTier::Standard, 10, 7),
            (Some("critical"), RequestedTier::Standard, 10, 3),
            // A name maps to a fixed number, which is clamped to the last level.
            (Some("background"), RequestedTier::Standard, 32, 9),
            (Some("background"), RequestedTier::Standard, 6, 5),
            (None, RequestedTier::Priority, 10, 3),
            (None, RequestedTier::Flex, 10, 7),
            (None, RequestedTier::Flex, 6, 5),
            (None, RequestedTier::Standard, 3, 2),
        ] {
            let mut headers = HeaderMap::new();
            if let Some(header) = header {
                headers.insert(HEADER, HeaderValue::from_static(header));
            }
            let got = choose(&caller(5, 3), None, &headers, service, levels(count)).unwrap();
            assert_eq!(got, Priority(expected), "{header:?} {service:?} {count}");
        }
    }

    #[test]
    fn all_requests_have_the_same_priority_when_priorities_are_disabled() {
        let off = |levels, default| {
            let scheduling = Scheduling { priority_levels: levels, default_priority: default, ..Scheduling::default() };
            Priorities::from_config(&Scheduling { priority_enabled: false, ..scheduling })
        };
        let mut headers = HeaderMap::new();
        headers.insert(HEADER, HeaderValue::from_static("0"));
        let choose = |priorities| choose(&caller(1, 0), None, &headers, RequestedTier::Priority, priorities).unwrap();
        assert_eq!(
            (choose(off(10, 5)), choose(off(10, 7)), choose(off(3, 5))),
            (Priority(5), Priority(7), Priority(2))
        );
    }

    #[test]
    fn a_schedule_can_change_the_priority_of_a_key_and_its_requests() {
        let headers = HeaderMap::new();
        let at =
            |by_time, service| choose(&caller(5, 3), Some(Priority(by_time)), &headers, service, levels(10)).unwrap().0;
        assert_eq!(
            [at(1, RequestedTier::Standard), at(1, RequestedTier::Priority), at(8, RequestedTier::Standard)],
            [1, 1, 8]
        );
        assert_eq!(at(8, RequestedTier::Priority), 3, "what it may ask for stays");
    }

    #[test]
    fn an_invalid_priority_header_is_rejected() {
        for bad in ["", "-1", "hihg", "1.5", "256", "32"] {
            let mut headers = HeaderMap::new();
            headers.insert(HEADER, HeaderValue::from_static(bad));
            for (count, range) in [(10, "0 (highest) to 9 (lowest)"), (32, "0 (highest) to 31 (lowest)")] {
                let error = choose(&caller(5, 5), None, &headers, RequestedTier::Standard, levels(count)).unwrap_err();
                assert!(error.to_string().contains(range), "{bad}: {error}");
            }
        }
    }
}
