//! The measured round-trip time to each member, and the timeouts that are derived from it.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::types::NodeId;

/// The number of samples per member. The estimate is their minimum, because load on either machine can only add time.
const SAMPLES: usize = 4;

/// The time after a member's last response to a probe for which its measurement stays current. Probes are sent twice
/// per second.
const SAMPLE_TTL: Duration = Duration::from_secs(5);

/// A request on a new connection takes three round trips: TCP, TLS and the request. The fourth is a margin for jitter.
const ROUND_TRIPS_PER_REQUEST: u32 = 4;

/// Round-trip times by member. Clones share them.
#[derive(Clone, Debug, Default)]
pub(crate) struct RoundTrips(Arc<Mutex<BTreeMap<NodeId, Samples>>>);

/// The latest samples and the time of each, oldest first.
type Samples = VecDeque<(Instant, Duration)>;

impl RoundTrips {
    /// Records the duration of one request on an open connection.
    pub(crate) fn record(&self, node: NodeId, sample: Duration) {
        let mut members = self.0.lock();
        let samples = members.entry(node).or_default();
        if samples.len() == SAMPLES {
            samples.pop_front();
        }
        samples.push_back((Instant::now(), sample));
    }

    /// Returns the latest estimate, however old it is.
    pub(crate) fn latest(&self, node: NodeId) -> Option<Duration> {
        self.0.lock().get(&node)?.iter().map(|&(_, sample)| sample).min()
    }

    /// Returns the estimate if the member has responded recently.
    pub(crate) fn current(&self, node: NodeId) -> Option<Duration> {
        let &(measured_at, _) = self.0.lock().get(&node)?.back()?;
        self.latest(node).filter(|_| measured_at.elapsed() < SAMPLE_TTL)
    }

    /// Returns the timeout for a request to a member: `processing` plus the network time, including the time to open a
    /// new connection.
    pub(crate) fn timeout(&self, node: NodeId, processing: Duration) -> Duration {
        processing + self.latest(node).unwrap_or_default() * ROUND_TRIPS_PER_REQUEST
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_estimate_ignores_slow_samples_and_follows_a_lasting_change() {
        let round_trips = RoundTrips::default();
        let ms = Duration::from_millis;
        assert_eq!(round_trips.timeout(2, ms(300)), ms(300));
        for sample in [2, 900, 150, 150] {
            round_trips.record(2, ms(sample));
        }
        assert_eq!(round_trips.current(2), Some(ms(2)));
        round_trips.record(2, ms(160));
        assert_eq!(round_trips.current(2), Some(ms(150)));
        assert_eq!(round_trips.timeout(2, ms(300)), ms(900));
    }
}
