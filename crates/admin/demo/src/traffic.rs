//! Plans the sample company's requests: when they arrive, who sends them and how large they are. This module performs
//! no I/O.

use crate::company::{Application, GUARDRAILS, Guardrail, Model, WORKLOADS, Workload};
use crate::conversations::CONVERSATIONS;
use crate::random::Random;
use base::clock::{DAY_US, MINUTE_US};
use std::ops::Range;

const DAY_MINUTES: u64 = 1_440;

/// The traffic in each hour of a day in UTC, as a percentage of the average. The company works in Europe and America.
const HOURLY_PERCENT: [f64; 24] = [
    44.0, 38.0, 35.0, 35.0, 38.0, 46.0, 62.0, 88.0, 118.0, 140.0, 148.0, 144.0, 134.0, 150.0, 174.0, 182.0, 172.0,
    150.0, 126.0, 104.0, 86.0, 72.0, 62.0, 52.0,
];
/// The minutes of the day in which the nightly job runs, and the rate at which it sends requests.
const NIGHTLY_MINUTES: Range<u64> = 120..128;
const NIGHTLY_RPM: u64 = 8;
const SESSION_US: u64 = 50 * MINUTE_US;
/// The time for which a conversation grows. An agent resumes it in several sessions.
const THREAD_US: u64 = 6 * SESSION_US;
/// The number of turns that an agent or a developer sends within one minute, before the next pause.
const BURST_TURNS: u64 = 3;

/// The amount of sample data.
#[derive(Clone, Copy, Debug)]
pub struct Volume {
    /// The number of days of past traffic.
    pub days: u64,
    /// The approximate number of requests on a weekday.
    pub requests_per_day: u64,
    /// The number of API keys to create in addition to the company's own. They send a third of the past requests.
    pub extra_keys: u64,
}

impl Volume {
    /// Enough to compare the last week with the week before, and little enough for an unoptimized build.
    pub const DEFAULT: Self = Self { days: 15, requests_per_day: 1_600, extra_keys: 0 };
}

/// A request as its client sends it.
pub(crate) struct SampleRequest {
    pub(crate) at_us: u64,
    /// The index in [`WORKLOADS`].
    pub(crate) workload: usize,
    pub(crate) model: &'static Model,
    pub(crate) input_tokens: u64,
    pub(crate) output_tokens: u64,
    pub(crate) tag: Option<&'static str>,
    /// The number of the agent session.
    pub(crate) session: Option<u64>,
    /// The ID of the growing conversation that the request continues. It determines the model and the target.
    pub(crate) thread: Option<u64>,
    pub(crate) conversation: Option<&'static [&'static str]>,
    /// The guardrail that the request's text matches.
    pub(crate) guardrail: Option<&'static Guardrail>,
    /// Whether the request repeats an earlier request, so that the response cache can serve it.
    pub(crate) is_repeat: bool,
    /// The seed for everything else about the request.
    pub(crate) seed: u64,
}

impl SampleRequest {
    fn new(at_us: u64, index: usize, random: &mut Random) -> Self {
        let Workload { application, models, tokens, tags, .. } = &WORKLOADS[index];
        let is_chat = *application == Application::Chat;
        let spread = if is_chat { 0.2 } else { 0.5 };
        Self {
            at_us,
            workload: index,
            model: models[random.weighted(models, |(_, weight)| *weight)].0,
            input_tokens: random.around(tokens[0], spread),
            output_tokens: random.around(tokens[1], spread),
            tag: (!tags.is_empty()).then(|| tags[random.index(tags.len())]),
            session: (*application == Application::Agent).then(|| at_us / SESSION_US * 2 + random.number() % 2),
            thread: None,
            conversation: is_chat.then(|| CONVERSATIONS[random.index(CONVERSATIONS.len())]),
            guardrail: GUARDRAILS.iter().find(|guardrail| is_chat && random.chance(guardrail.percent)),
            is_repeat: *application == Application::Search && random.chance(24.0),
            seed: random.number(),
        }
    }

    /// Returns several turns of one conversation, in the minute that starts at `minute_us`.
    fn burst(minute_us: u64, index: usize, random: &mut Random) -> Vec<Self> {
        let Workload { models, tokens, .. } = &WORKLOADS[index];
        let Self { session, seed, .. } = Self::new(minute_us, index, random);
        let mut shared = Random::new((index, session.map(|number| number % 2), minute_us / THREAD_US));
        let thread = Some(shared.number());
        let model = models[shared.weighted(models, |(_, weight)| *weight)].0;
        let gap_us = MINUTE_US / BURST_TURNS;
        let turn = |number| {
            let at_us = minute_us + number * gap_us + seed % gap_us;
            let input_tokens = tokens[0] * 3 / 4 + tokens[0] * (at_us % THREAD_US) / THREAD_US / 2;
            Self { session, thread, model, input_tokens, ..Self::new(at_us, index, random) }
        };
        (0..BURST_TURNS).map(turn).collect()
    }

    pub(crate) fn workload(&self) -> &'static Workload {
        &WORKLOADS[self.workload]
    }
}

#[derive(Clone, Copy)]
pub(crate) struct Traffic {
    pub(crate) volume: Volume,
    /// The time of the demo's first start. The traffic grows until then.
    pub(crate) created_us: u64,
}

impl Traffic {
    /// Returns the requests that arrive in `period`, oldest first.
    pub(crate) fn requests(self, period: Range<u64>) -> impl Iterator<Item = SampleRequest> {
        let minutes = period.start / MINUTE_US..period.end.div_ceil(MINUTE_US);
        minutes.flat_map(move |minute| self.minute(minute)).filter(move |request| period.contains(&request.at_us))
    }

    /// Returns a few requests to send at startup, so that sessions and recent activity appear immediately.
    pub(crate) fn opening_requests(self, now_us: u64) -> Vec<SampleRequest> {
        let mut random = Random::new(("opening", now_us));
        let services = WORKLOADS.iter().enumerate().filter(|(_, workload)| workload.user.is_none());
        let repeated = services.flat_map(|(index, workload)| {
            std::iter::repeat_n(index, if workload.application == Application::Agent { 3 } else { 1 })
        });
        let requests = (0..).zip(repeated).map(|(number, index)| {
            let request = SampleRequest::new(now_us, index, &mut random);
            let session = request.session.map(|session| session / 2 * 2 + number % 2);
            SampleRequest { output_tokens: request.output_tokens.min(120), session, ..request }
        });
        requests.collect()
    }

    fn minute(self, minute: u64) -> Vec<SampleRequest> {
        let mut random = Random::new(("minute", minute));
        let mean_gap_us = MINUTE_US as f64 / self.rate(minute);
        let mut requests = Vec::new();
        let mut at_us = minute * MINUTE_US;
        loop {
            at_us += (-random.fraction().ln() * mean_gap_us) as u64;
            if at_us / MINUTE_US > minute {
                break;
            }
            let workload = random.weighted(&WORKLOADS, |workload| workload.weight);
            let Workload { application, user, .. } = &WORKLOADS[workload];
            if *application != Application::Agent && user.is_none() {
                requests.push(SampleRequest::new(at_us, workload, &mut random));
            } else if random.number().is_multiple_of(BURST_TURNS) {
                requests.extend(SampleRequest::burst(minute * MINUTE_US, workload, &mut random));
            }
        }
        let job = WORKLOADS.iter().position(|workload| workload.application == Application::NightlyJob);
        if let Some(job) = job.filter(|_| NIGHTLY_MINUTES.contains(&(minute % DAY_MINUTES))) {
            let times = (0..NIGHTLY_RPM).map(|number| minute * MINUTE_US + number * MINUTE_US / NIGHTLY_RPM);
            requests.extend(times.map(|at_us| SampleRequest::new(at_us, job, &mut random)));
        }
        requests.sort_by_key(|request| request.at_us);
        requests
    }

    /// Returns the expected number of requests in `minute`.
    fn rate(self, minute: u64) -> f64 {
        let day = minute / DAY_MINUTES;
        let hour = (minute % DAY_MINUTES / 60) as usize;
        let elapsed = (minute % 60) as f64 / 60.0;
        let hourly = HOURLY_PERCENT[hour] * (1.0 - elapsed) + HOURLY_PERCENT[(hour + 1) % 24] * elapsed;
        // Day 0 was a Thursday.
        let weekly = if (day + 3) % 7 >= 5 { 0.55 } else { 1.0 };
        let daily = 0.94 + 0.12 * Random::new(("day", day)).fraction();
        let age_days = self.created_us.saturating_sub(minute * MINUTE_US) as f64 / DAY_US as f64;
        let average = self.volume.requests_per_day as f64 / DAY_MINUTES as f64;
        average * hourly / 100.0 * weekly * daily * 0.983_f64.powf(age_days)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use base::clock::HOUR_US;

    /// Monday, 2026-12-21, at 00:00 UTC.
    const MONDAY_US: u64 = 20_808 * DAY_US;
    const TRAFFIC: Traffic = Traffic { volume: Volume::DEFAULT, created_us: 0 };

    #[test]
    fn a_period_has_the_same_requests_however_it_is_split() {
        let seeds = |period| TRAFFIC.requests(period).map(|request| request.seed).collect::<Vec<_>>();
        let middle = MONDAY_US + 2 * HOUR_US + 3 * MINUTE_US + 20_000_000;
        let end = MONDAY_US + 4 * HOUR_US;
        let whole = seeds(MONDAY_US..end);
        assert!(whole.len() > 100);
        assert_eq!(whole, [seeds(MONDAY_US..middle), seeds(middle..end)].concat());
    }

    #[test]
    fn traffic_is_lower_at_night_and_on_weekends_but_no_hour_is_empty() {
        let hours: Vec<usize> = (0..7 * 24)
            .map(|hour| TRAFFIC.requests(MONDAY_US + hour * HOUR_US..MONDAY_US + (hour + 1) * HOUR_US).count())
            .collect();
        let days: Vec<usize> = hours.chunks(24).map(|day| day.iter().sum()).collect();
        assert!(hours.iter().all(|count| *count > 0), "{hours:?}");
        assert!(hours[15] > 3 * hours[3], "{hours:?}");
        assert!(days[..5].iter().all(|count| (1_400..1_900).contains(count)), "{days:?}");
        assert!(days[5..].iter().all(|count| *count < 1_150), "{days:?}");
    }
}
