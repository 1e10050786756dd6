//! Findings about providers that fail, do not respond, or are slower than usual.

use crate::circuits;
use crate::findings::{Found, found};
use crate::impact::{Availability, Impact};
use engine::App;
use engine::known_findings::Finding;
use engine::routing::{Pool, Target};
use std::collections::BTreeMap;
use std::time::Duration;
use store::written::word;

/// All targets of one name, which share a circuit breaker, and the model of each.
#[derive(Default)]
struct Provider<'a> {
    name: &'a str,
    targets: Vec<&'a Target>,
    pools: Vec<&'a Pool>,
}

/// Returns at most one finding for each target name.
pub(super) fn of_providers(app: &App) -> Vec<Found> {
    let pools = app.pools.all();
    let mut providers: BTreeMap<&str, Provider<'_>> = BTreeMap::new();
    for pool in &pools {
        for target in &pool.targets {
            let name = &*target.name;
            let provider = providers.entry(name).or_insert_with(|| Provider { name, ..Provider::default() });
            provider.targets.push(target);
            provider.pools.push(pool);
        }
    }
    let availability = Availability::new(app);
    providers.values().filter_map(|provider| provider.finding(app, &availability)).collect()
}

impl Provider<'_> {
    fn finding(&self, app: &App, availability: &Availability<'_>) -> Option<Found> {
        let impact = |pools: &[&Pool]| availability.impact(pools, Some(self.name));
        if availability.is_open(self.name) {
            return Some(self.circuit_open(app, &impact(&self.pools)));
        }
        // While the circuit breaker is closed, only the models whose own requests show the fault are affected.
        if let Some((cause, pools)) =
            self.affected(|target| target.faults.last().filter(|_| target.faults.only_fails()))
        {
            return Some(self.failing(&cause, pools[0], &impact(&pools)));
        }
        if let Some(((lasts, waiting), pools)) =
            self.affected(|target| target.responsiveness.silence_met(availability.now))
        {
            return Some(self.silent(lasts, waiting, &impact(&pools)));
        }
        let (times, pools) = self.affected(|target| target.responsiveness.slowness())?;
        // Opening the circuit breaker would affect every model of the provider.
        Some(self.slow(times, pools[0], &impact(&self.pools)))
    }

    /// Returns the first symptom and the models of all targets that show one. The list is never empty.
    fn affected<T>(&self, symptom: impl Fn(&Target) -> Option<T>) -> Option<(T, Vec<&Pool>)> {
        let mut all = self.targets.iter().zip(&self.pools).filter_map(|(target, pool)| Some((symptom(target)?, *pool)));
        let (first, pool) = all.next()?;
        Some((first, std::iter::once(pool).chain(all.map(|(_, pool)| pool)).collect()))
    }

    fn circuit_open(&self, app: &App, impact: &Impact) -> Found {
        let name = self.name;
        let circuit = circuits::of(&app.routing_policy.circuits, name);
        if circuit.by_hand {
            let what = format!("the provider {name} is unavailable: an operator opened its circuit breaker");
            let next = format!("`gateway circuit close {}`; `gateway audit` shows who opened it, and when", word(name));
            return found("provider_down", name, impact.is_outage(), [what, impact.to_string(), next]);
        }
        let is_probe_due = circuit.probe_in_ms == Some(0);
        let state = if is_probe_due {
            format!("the provider {name} failed, and the next request will test it")
        } else {
            format!("the provider {name} is unavailable after repeated failures (circuit breaker open)")
        };
        let recorded = self.affected(|target| target.faults.last());
        let is_hearsay = recorded.is_none();
        let [what, next] = if let Some((cause, pools)) = recorded {
            [format!("{state}: {cause}"), self.failure_advice(&cause, pools[0])]
        } else {
            // The circuit breaker is replicated and survives a restart, but the cause is in the memory of the node that saw it.
            let node = app.node.to_str().unwrap_or_default();
            let model = word(&self.pools[0].label);
            [
                format!("{state}. Node {node} has not recorded the cause since it started"),
                format!("`gateway model test {model}` calls the provider and shows its response"),
            ]
        };
        let is_critical = impact.is_outage() && !is_probe_due;
        let (about, finding) = found("provider_down", name, is_critical, [what, impact.to_string(), next]);
        (about, Finding { is_hearsay, ..finding })
    }

    fn failing(&self, cause: &str, pool: &Pool, impact: &Impact) -> Found {
        let what = format!("the latest requests to the provider {} all failed: {cause}", self.name);
        let hits = if impact.is_outage() {
            impact.to_string()
        } else {
            format!("requests that are sent to it first; when they are retried, {impact}")
        };
        found("provider_down", self.name, false, [what, hits, self.failure_advice(cause, pool)])
    }

    fn failure_advice(&self, cause: &str, pool: &Pool) -> String {
        let model = word(&pool.label);
        if !cause.ends_with("status 401") {
            format!("`gateway route explain {model}`; the gateway retries the provider automatically")
        } else if self.targets.iter().any(|target| target.identity().is_some()) {
            format!("the cloud rejects the gateway's identity: `gateway model test {model}` shows its response")
        } else {
            format!("its API key is rejected: `gateway target key set {}` replaces the key", word(self.name))
        }
    }

    fn silent(&self, lasts: Duration, waiting: u32, impact: &Impact) -> Found {
        let name = self.name;
        let what = format!(
            "the provider {name} accepts requests but has not responded for {} s; requests waiting: {waiting}",
            lasts.as_secs()
        );
        let [hits, next] = if impact.is_outage() {
            [impact.to_string(), self.outage_advice()]
        } else {
            [
                format!("the waiting requests; new {impact}"),
                format!(
                    "check the status of {name}. One request at a time tests it, and it is used again once it responds"
                ),
            ]
        };
        found("provider_silent", name, impact.is_outage(), [what, hits, next])
    }

    fn slow(&self, [lately, usual]: [Duration; 2], pool: &Pool, impact: &Impact) -> Found {
        let name = self.name;
        let what = format!(
            "the provider {name} takes {:.1} s to start a response, and usually {:.1} s",
            lately.as_secs_f64(),
            usual.as_secs_f64()
        );
        let next = if impact.is_outage() {
            self.outage_advice()
        } else {
            format!("`gateway circuit open {}` sends requests elsewhere until `circuit close`", word(name))
        };
        found("provider_slow", name, false, [what, format!("requests for {}", pool.label), next])
    }

    fn outage_advice(&self) -> String {
        format!(
            "check the status of {}; a second target or a `fallback` that works would keep its models available",
            self.name
        )
    }
}
