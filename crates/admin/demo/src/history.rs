//! Writes the requests of a past period, after applying guardrails and request rate limits to them.

use crate::budgets::Charges;
use crate::captures;
use crate::company::WORKLOADS;
use crate::error::DemoError;
use crate::incidents::{self, Ending};
use crate::prompt_caches::PromptCaches;
use crate::random::Random;
use crate::records::PastRequest;
use crate::state::Secrets;
use crate::traffic::{SampleRequest, Traffic};
use base::clock::HOUR_US;
use engine::error::rejection::Rejection;
use engine::{App, Error};
use firewall::rules::Mode;
use gateway_config::calendar::Calendar;
use jobs::blocking;
use ledger::model::{Dimension, Scope};
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;
use store::identity::Caller;
use store::usage::request_log::ReachedLimit;
use store::usage::stats::compact_backlog;

/// The number of requests that are written at a time.
const PART_SIZE_MIN: usize = 1_200;
const WAIT_MAX: Duration = Duration::from_secs(30);
/// The age up to which conversations are captured. It is less than the age of the capture policy.
const CAPTURED_US: u64 = 6 * HOUR_US;

pub(crate) struct History {
    app: Arc<App>,
    traffic: Traffic,
    /// The callers of each workload, starting with its own key. The list is empty if that key no longer works.
    callers: Vec<Vec<Arc<Caller>>>,
    /// The time at which each request rate limit has its full burst capacity again.
    refilled_us: BTreeMap<Scope, u64>,
    charges: Charges,
    caches: PromptCaches,
    captures: Vec<captures::PendingCapture>,
}

impl History {
    pub(crate) async fn new(
        app: &Arc<App>,
        calendar: &Calendar,
        secrets: &Secrets,
        extra_callers: Vec<Vec<Arc<Caller>>>,
        traffic: Traffic,
    ) -> Self {
        let mut extra_callers = extra_callers.into_iter();
        let mut callers = Vec::new();
        for workload in &WORKLOADS {
            let own = app.identity.lookup(secrets.get(workload.key).map_or("", String::as_str)).await;
            callers.push(own.into_iter().chain(extra_callers.next().unwrap_or_default()).collect());
        }
        let charges = Charges::new(calendar.clone());
        Self {
            app: app.clone(),
            traffic,
            callers,
            refilled_us: BTreeMap::new(),
            charges,
            caches: PromptCaches::default(),
            captures: Vec::new(),
        }
    }

    /// Writes the requests of `period`, and returns their usage of quotas. Each part is written only after the database
    /// has received the previous part, so that no transaction blocks other writers for long.
    pub(crate) async fn write(mut self, period: Range<u64>, progress: fn(u64)) -> Result<Charges, DemoError> {
        let app = self.app.clone();
        let Range { start: start_us, end: end_us } = period;
        let part_size = PART_SIZE_MIN.max(self.traffic.volume.requests_per_day as usize / 8);
        let mut requests = self.traffic.requests(period).peekable();
        while let Some(first_us) = requests.peek().map(|request| request.at_us) {
            progress(first_us.saturating_sub(start_us) * 100 / (end_us - start_us));
            let part: Vec<SampleRequest> = blocking::in_place(|| requests.by_ref().take(part_size).collect());
            let write_part = || part.iter().try_for_each(|request| self.write_request(request, end_us - CAPTURED_US));
            blocking::in_place(write_part).map_err(DemoError::in_step("write to the usage journal"))?;
            // If this fails, the background job compacts the statistics later, and reports any lasting problem.
            let _ = compact_backlog(app.identity.database(), first_us).await;
            wait_for_database(&app).await;
        }
        let _ = compact_backlog(app.identity.database(), end_us).await;
        for capture in self.captures {
            capture.finish().await;
        }
        Ok(self.charges)
    }

    fn write_request(&mut self, request: &SampleRequest, captured_from_us: u64) -> std::io::Result<()> {
        let Some(caller) = self.caller(request) else { return Ok(()) };
        if let Some(guardrail) = request.guardrail {
            self.app.activity.firewall_counts.record_past(request.at_us, guardrail.rule, guardrail.mode);
            if guardrail.mode == Mode::Enforce {
                let error = Error::Rule { code: "firewall_blocked", problem: String::new() };
                return PastRequest::new(&self.app, request, &caller, false).reject(400, &error, None);
            }
        }
        if let Some((error, limit)) = self.apply_rate_limits(&caller, request.at_us) {
            return PastRequest::new(&self.app, request, &caller, false).reject(429, &error, Some(limit));
        }
        let attempts = incidents::attempts(request, self.traffic.created_us);
        let served = attempts.last().filter(|last| matches!(last.ending, Ending::Success));
        let served = served.filter(|_| request.at_us >= captured_from_us && request.guardrail.is_none());
        let capture = served.and_then(|attempt| captures::start(&self.app, request, &caller, attempt));
        PastRequest::new(&self.app, request, &caller, capture.is_some()).serve(
            &attempts,
            &mut self.charges,
            &mut self.caches,
        )?;
        self.captures.extend(capture);
        Ok(())
    }

    /// Returns `None` if the request's key or model has been removed.
    fn caller(&self, request: &SampleRequest) -> Option<Arc<Caller>> {
        self.app.pools.find(request.model.name)?;
        let (own, extra) = self.callers[request.workload].split_first()?;
        let mut random = Random::new(("caller", request.seed));
        Some(if !extra.is_empty() && random.chance(33.0) { &extra[random.index(extra.len())] } else { own }.clone())
    }

    /// Counts a request toward its caller's request rate limits. Returns the rejection if it exceeds a limit.
    fn apply_rate_limits(&mut self, caller: &Caller, at_us: u64) -> Option<(Error, ReachedLimit)> {
        for tenant in caller.tenants.iter() {
            let Some(limit) = tenant.requests else { continue };
            let interval_us = limit.rate.per_us / limit.rate.units.max(1);
            let refilled_us = self.refilled_us.entry(tenant.scope).or_default();
            let next_us = at_us.max(*refilled_us) + interval_us;
            let wait_us = (next_us - at_us).saturating_sub(limit.burst * interval_us);
            if wait_us > 0 {
                let dimension = Dimension::Requests;
                let retry_after = Duration::from_micros(wait_us);
                let scope = tenant.scope;
                let rejection = Rejection::Tenant { scope, dimension, retry_after, limit: None, shortfall: None };
                return Some((Error::Rejected(rejection), ReachedLimit::for_tenant(tenant, dimension)));
            }
            *refilled_us = next_us;
        }
        None
    }
}

/// Waits until the database has received the journal's records. After `WAIT_MAX`, it continues without them, because
/// other requests can keep adding records.
async fn wait_for_database(app: &App) {
    let waiting = async {
        while blocking::in_place(|| app.journal.unshipped_bytes()) > 0 {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    let _ = tokio::time::timeout(WAIT_MAX, waiting).await;
}
