//! Reconstructs the history of a request: the decisions about it, and the other callers that affected them.
//! `auth/viewer.rs` determines how much of this a caller may see.

mod competing_callers;
mod messages;

pub(crate) use competing_callers::{Competitors, Share};
pub(crate) use messages::{DisplayContext, summarize};

use crate::error::AdminError;
use crate::reports::decision_reader::DecisionReader;
use base::clock::wall_us;
use std::time::Duration;
use store::identity::Identity;
use store::usage::request_log::{AttemptEnd, CallerIds, Entry, Head, SLOT_US, Slot, slot_for_request};

/// The maximum time to poll for the decision record of a request from the last hour, because the record may still be on
/// its way to the database. The measured network latency to the database is added.
const RECORD_TIMEOUT: Duration = Duration::from_millis(750);
const RETRY_DELAY: Duration = Duration::from_millis(100);
const RECENT_WINDOW_US: u64 = 3_600_000_000;

/// The two search radii around a given time for finding a request, in microseconds. The narrow radius is tried first,
/// and the wide radius is used if that finds no request.
const SEARCH_WINDOWS_US: [u64; 2] = [90_000_000, 900_000_000];
/// The maximum number of decision records to read when explaining one request, so that the explanation is ready within
/// a second.
const READ_MAX: u64 = 300_000;

/// The recorded admission decisions and outcomes of all attempts of one request.
#[derive(Clone, Debug)]
pub(crate) struct RequestHistory {
    /// The request's attempts in chronological order, of which there is always at least one. `Head` describes the
    /// caller, the model and any limit that was hit, and `Entry` contains the attempt's timing and outcome.
    pub(crate) attempts: Vec<(Head, Entry)>,
    /// The number of identical rejections in the same ten-second slot, including this request's rejection, or 0 if the
    /// request was not rejected.
    pub(crate) identical_rejections: u64,
    /// Whether the request's own ID was not recorded, because it was part of a flood of identical rejections for which
    /// only a count is stored. If true, the history describes the first request of the flood.
    pub(crate) is_in_flood: bool,
}

/// Statistics about a key's requests around a given time.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct NearbyStats {
    pub(crate) window_us: u64,
    pub(crate) requests: u64,
    pub(crate) rejected: u64,
    pub(crate) waited: u64,
}

impl RequestHistory {
    fn from_entries(slot: &Slot, entries: &[Entry]) -> Option<Self> {
        let last = entries.last()?;
        let attempts = entries.iter().map(|entry| (slot.heads[entry.head].clone(), *entry)).collect();
        Some(Self {
            attempts,
            identical_rejections: slot.heads[last.head].rejection.as_ref().map_or(0, |_| slot.count_similar(last)),
            is_in_flood: false,
        })
    }

    /// Returns the history of the request `id`, or `None` if it has no decision record. For a recent request, waits
    /// briefly for the record to reach the database.
    pub(crate) async fn find_by_id(identity: &Identity, id: [u8; 16]) -> Result<Option<Self>, AdminError> {
        let start_us = slot_for_request(&id).saturating_mul(SLOT_US);
        let is_fresh = wall_us().abs_diff(start_us) < RECENT_WINDOW_US;
        let wait = if is_fresh { identity.add_latency_allowance(RECORD_TIMEOUT) } else { Duration::ZERO };
        let deadline = base::clock::boot() + wait;
        loop {
            let is_last_try = base::clock::boot() >= deadline;
            // A flood may have started in the previous slot.
            let mut records =
                DecisionReader::open(identity, start_us.saturating_sub(SLOT_US)..start_us.saturating_add(1)).await?;
            let mut flood = None;
            while let Some(slots) = records.next_batch().await? {
                for slot in &slots {
                    if let Some(entries) = slot.requests().find(|entries| entries[0].request == id) {
                        return Ok(Self::from_entries(slot, entries));
                    }
                    flood = flood.or_else(|| Self::from_flood(slot, id));
                }
            }
            if is_last_try {
                return Ok(flood);
            }
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }

    /// Returns the history of a request whose ID was not recorded because it was one of very many identical rejections
    /// (a flood). Only the first request of a flood and a count are stored.
    ///
    /// The flood must come from the gateway process that issued `id` and cover the request's arrival time. Returns
    /// `None` unless exactly one kind of rejection matches.
    fn from_flood(slot: &Slot, id: [u8; 16]) -> Option<Self> {
        let mut floods = slot.entries.iter().filter(|entry| {
            let AttemptEnd::Rejected(rejection) = entry.details.end else { return false };
            let arrived_us = Entry { request: id, ..**entry }.arrival_us();
            let is_within =
                (entry.arrival_us()..=entry.arrival_us() + rejection.repeats_within_us + 1_000).contains(&arrived_us);
            rejection.repeats > 0 && entry.request[6..12] == id[6..12] && is_within
        });
        let only = floods.next().filter(|first| floods.all(|other| other.head == first.head))?;
        Self::from_entries(slot, &[*only]).map(|history| Self { is_in_flood: true, ..history })
    }

    /// Finds the caller's request around the time `at_us` that most needs an explanation: the nearest rejected request,
    /// or else the request that waited longest, or else the nearest request. Returns it with statistics about the
    /// caller's nearby requests, or `None` if there are none. `is_caller` receives each request's caller and arrival time.
    pub(crate) async fn find_near(
        identity: &Identity,
        at_us: u64,
        is_caller: impl Fn(CallerIds, u64) -> bool,
    ) -> Result<Option<(Self, NearbyStats)>, AdminError> {
        for within_us in SEARCH_WINDOWS_US {
            let time = at_us.saturating_sub(within_us)..at_us.saturating_add(within_us);
            let mut records = DecisionReader::open(identity, time.clone()).await?;
            let mut nearby = NearbyStats { window_us: within_us, ..NearbyStats::default() };
            records.retain_nearest(at_us, READ_MAX);
            let mut best: Option<(_, Self)> = None;
            while let Some(slots) = records.next_batch().await? {
                for slot in &slots {
                    let caller_requests = slot.requests().filter(|attempts| {
                        let arrival_us = attempts[0].arrival_us();
                        is_caller(slot.heads[attempts[0].head].caller, arrival_us) && time.contains(&arrival_us)
                    });
                    let ranked = caller_requests
                        .filter_map(|attempts| Some((nearby.record_and_rank(attempts, at_us)?, attempts)))
                        .max_by_key(|(rank, _)| *rank);
                    if let Some((rank, attempts)) =
                        ranked.filter(|(rank, _)| best.as_ref().is_none_or(|(known, _)| rank > known))
                    {
                        best = Self::from_entries(slot, attempts).map(|history| (rank, history));
                    }
                }
            }
            if let Some((_, history)) = best {
                return Ok(Some((history, nearby)));
            }
        }
        Ok(None)
    }

    /// Returns the request's last attempt.
    pub(crate) fn last_attempt(&self) -> &(Head, Entry) {
        &self.attempts[self.attempts.len() - 1]
    }

    /// Returns the attempt that was most affected by a limit: the rejected attempt, or else the attempt that waited
    /// longest. Returns `None` if no attempt hit a limit.
    pub(crate) fn limited_attempt(&self) -> Option<&(Head, Entry)> {
        let limited = self.attempts.iter().filter(|(head, _)| head.limit.is_some());
        limited.max_by_key(|(head, entry)| (head.rejection.is_some(), entry.details.wait.us))
    }

    /// Returns the total time that the request's attempts waited for capacity, in microseconds.
    pub(crate) fn wait_us(&self) -> u64 {
        self.attempts.iter().map(|(_, entry)| entry.details.queued_us()).sum()
    }
}

impl NearbyStats {
    /// Adds the request with these `attempts` to the statistics, and returns its rank as `(is rejected, queue time,
    /// closeness to at_us)`. The request with the highest rank is the one to explain. Returns `None` if `attempts` is
    /// empty.
    fn record_and_rank(&mut self, attempts: &[Entry], at_us: u64) -> Option<(bool, u64, u64)> {
        let last = attempts.last()?;
        let wait_us = attempts.iter().map(|entry| entry.details.queued_us()).sum::<u64>();
        let is_rejected = matches!(last.details.end, AttemptEnd::Rejected(_));
        self.requests += last.details.request_count();
        self.rejected += if is_rejected { last.details.request_count() } else { 0 };
        self.waited += u64::from(wait_us > 0);
        Some((is_rejected, if is_rejected { 0 } else { wait_us }, u64::MAX - last.arrival_us().abs_diff(at_us)))
    }
}
