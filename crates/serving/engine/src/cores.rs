//! A thread for each core, with a runtime of its own. A connection of HTTP/1.1 stays on one of them, and so do its calls to upstreams without
//! TLS: what belongs to a request does not go from core to core, which cost a tenth of its processor time. One of HTTP/2 may carry the
//! requests of many, and is served by all threads of the node's runtime, as is everything that asks no model.

use std::cell::Cell;
use std::io;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::{self, Receiver};
use std::sync::{Arc, LazyLock};
use std::thread::available_parallelism;
use std::time::Duration;
use tokio::runtime::{Builder, Handle};
use tokio_util::sync::CancellationToken;

/// The maximum time that shutdown waits for blocking work, such as a hung disk. No network is involved.
const END_WAIT: Duration = Duration::from_secs(1);

/// A busy core runs a task that another thread woke after this many of its own. With tokio's default of 31, new connections and
/// responses on shared upstream connections would wait behind all other work.
const REMOTE_TASK_EVERY: u32 = 2;

thread_local! {
    static HERE: Cell<usize> = const { Cell::new(0) };
}

/// How many there are, as long as the process lives: what the system grants may change.
pub(crate) fn number() -> usize {
    static NUMBER: LazyLock<usize> = LazyLock::new(|| available_parallelism().map_or(1, usize::from));
    *NUMBER
}

/// Which of them this is, counted from 1; 0 is any other thread.
pub fn here() -> usize {
    HERE.get()
}

/// The threads. They end when this is dropped, and break off what they serve. That has to come last: connections to databases may be theirs.
#[derive(Debug)]
pub struct CoreThreads {
    cores: Cores,
    stop: CancellationToken,
    /// Says nothing, and is closed when the last one has ended.
    ended: Receiver<()>,
}

impl CoreThreads {
    /// Starts them.
    ///
    /// # Errors
    /// When the system gives no threads.
    pub fn start() -> io::Result<Self> {
        let (stop, (running, ended)) = (CancellationToken::new(), mpsc::channel());
        let start = |number: usize| {
            let runtime =
                Builder::new_current_thread().enable_all().global_queue_interval(REMOTE_TASK_EVERY).build()?;
            let core = Core { runtime: runtime.handle().clone(), connections: AtomicUsize::new(0) };
            let (stopped, running) = (stop.clone(), running.clone());
            std::thread::Builder::new().name("gatewayd-core".to_owned()).spawn(move || {
                let _running = running;
                HERE.set(number);
                runtime.block_on(stopped.cancelled());
                runtime.shutdown_timeout(END_WAIT);
            })?;
            Ok(core)
        };
        let cores = (1..=number()).map(start).collect::<io::Result<_>>()?;
        Ok(Self { cores: Cores(cores), stop, ended })
    }

    /// Where connections may stay.
    pub fn cores(&self) -> Cores {
        self.cores.clone()
    }
}

impl Drop for CoreThreads {
    fn drop(&mut self) {
        self.stop.cancel();
        let _ = self.ended.recv_timeout(2 * END_WAIT);
    }
}

/// Where connections may stay; nowhere, by default. Clones are the same.
#[derive(Clone, Debug, Default)]
pub struct Cores(Arc<[Core]>);

#[derive(Debug)]
struct Core {
    runtime: Handle,
    connections: AtomicUsize,
}

impl Cores {
    /// A place on the core that has the fewest connections.
    pub fn place(&self) -> Option<Place> {
        let load = |at: &usize| self.0[*at].connections.load(Ordering::Relaxed);
        let at = (0..self.0.len()).min_by_key(load)?;
        self.0[at].connections.fetch_add(1, Ordering::Relaxed);
        Some(Place { cores: self.clone(), at })
    }
}

/// The place of a connection, until it is dropped.
#[derive(Debug)]
pub struct Place {
    cores: Cores,
    at: usize,
}

impl Place {
    pub fn runtime(&self) -> &Handle {
        &self.cores.0[self.at].runtime
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        self.cores.0[self.at].connections.fetch_sub(1, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn connections_are_shared_out_and_end_with_the_threads() {
        let threads = CoreThreads::start().unwrap();
        let cores = threads.cores();
        let mut places: Vec<Place> = (0..3 * number()).filter_map(|_| cores.place()).collect();
        let load = || cores.0.iter().map(|core| core.connections.load(Ordering::Relaxed)).collect::<Vec<_>>();
        assert_eq!(load(), vec![3; number()]);
        places.retain(|place| place.at != 0);
        assert_eq!(cores.place().map(|place| place.at), Some(0), "the one that has none");

        let (at, told) = mpsc::channel();
        for place in &places {
            let at = at.clone();
            place.runtime().spawn(async move {
                at.send(here()).unwrap();
                std::future::pending::<()>().await;
            });
        }
        drop(at);
        let heres: BTreeSet<usize> = told.iter().take(places.len()).collect();
        assert_eq!(heres, places.iter().map(|place| place.at + 1).collect());
        drop(threads);
        assert!(told.recv().is_err(), "what they ran is gone");
        assert!(Cores::default().place().is_none());
    }
}
