//! Looks for batches that have not ended, and has a worker of this node for each that is next.

use crate::shared::{Shared, now};
use crate::worker;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use store::batches::{Batch, Id};
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

/// How often it looks where nobody tells it of a new batch, and while there are some.
const IDLE: Duration = Duration::from_secs(5);
const BUSY: Duration = Duration::from_secs(1);

/// Batches of one key that run at once, and those of all keys.
const OF_KEY_MAX: usize = 8;
const OF_ALL_MAX: usize = 64;

pub(crate) async fn run(shared: &Arc<Shared>, stop: &CancellationToken) {
    let mut workers: HashMap<Id, JoinHandle<()>> = HashMap::new();
    let looking = async {
        loop {
            workers.retain(|_, worker| !worker.is_finished());
            let open = shared.store.open_batches().await.unwrap_or_default();
            let pause = if open.is_empty() { IDLE } else { BUSY };
            for batch in next(open, now()) {
                let start = || tokio::spawn(worker::run(shared.clone(), batch.clone(), stop.child_token()));
                workers.entry(batch.id).or_insert_with(start);
            }
            let _ = tokio::time::timeout(pause, shared.pieces.news.notified()).await;
        }
    };
    stop.run_until_cancelled(looking).await;
    for worker in workers.into_values() {
        // One that has panicked has said so.
        let _ = worker.await;
    }
}

/// Those that run now: the oldest of each key, so that keys take turns; and all that only have to be ended.
fn next(open: Vec<Batch>, now: u64) -> Vec<Batch> {
    let is_over = |batch: &Batch| batch.progress.ending.is_some() || now >= batch.terms.expires_at;
    let (over, going): (Vec<_>, Vec<_>) = open.into_iter().partition(is_over);
    let mut counts: HashMap<Id, usize> = HashMap::new();
    let mut ranked: Vec<_> = going
        .into_iter()
        .map(|batch| (*counts.entry(batch.key_id).and_modify(|count| *count += 1).or_default(), batch))
        .filter(|(rank, _)| *rank < OF_KEY_MAX)
        .collect();
    ranked.sort_by_key(|(rank, _)| *rank);
    ranked.into_iter().map(|(_, batch)| batch).take(OF_ALL_MAX).chain(over).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use store::batches::Terms;

    #[test]
    fn a_key_with_many_batches_keeps_no_other_waiting_and_none_from_its_end() {
        let batch = |id: u8, key: u8, expires_at| {
            let terms = Terms { expires_at, ..Terms::default() };
            Batch { id: [id; 16], key_id: [key; 16], terms, ..Batch::default() }
        };
        let open = (0..20).map(|id| batch(id, 1, 9)).chain([batch(20, 2, 9), batch(21, 1, 5)]).collect();
        let ids: Vec<u8> = next(open, 5).iter().map(|batch| batch.id[0]).collect();
        assert_eq!(ids, [0, 20, 1, 2, 3, 4, 5, 6, 7, 21]);
    }
}
