//! Runs one thread per CPU core, each with its own runtime.
//!
//! An HTTP/1.1 connection stays on one of these threads, together with its upstream requests that do not use TLS. This
//! avoids moving a request's data between cores, which costs a tenth of the request's CPU time. An HTTP/2 connection
//! can carry the requests of many clients, so it is served by all threads of the node's main runtime. The main runtime
//! also serves everything that does not call a model.

use jobs::blocking::build_runtime;
use std::cell::Cell;
use std::io;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::{self, Receiver};
use std::sync::{Arc, LazyLock};
use std::thread::available_parallelism;
use std::time::Duration;
use tokio::runtime::{Builder, Handle};
use tokio_util::sync::CancellationToken;

/// The maximum time that shutdown waits for a core thread's blocking work, such as I/O on a hung disk. This work does
/// not involve the network.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(1);

/// Tokio's `global_queue_interval` for the per-core runtimes: the number of local tasks that a busy core runs before it
/// checks for tasks that other threads woke.
///
/// With tokio's default of 31, new connections and responses on shared upstream connections would wait behind all other
/// work.
const GLOBAL_QUEUE_INTERVAL: u32 = 2;

thread_local! {
    static CURRENT_CORE: Cell<usize> = const { Cell::new(0) };
}

/// Returns the number of per-core runtime threads. The number is fixed for the life of the process, even if the number
/// of available CPUs changes.
pub(crate) fn core_count() -> usize {
    static CORE_COUNT: LazyLock<usize> = LazyLock::new(|| available_parallelism().map_or(1, usize::from));
    *CORE_COUNT
}

/// Returns the 1-based index of the per-core runtime thread that the caller is running on, or 0 on any other thread.
pub fn current_core() -> usize {
    CURRENT_CORE.get()
}

/// The threads that each run one per-core async runtime. Dropping this value stops the threads and aborts their work.
///
/// Drop it last during shutdown, because the threads might own database connections.
#[derive(Debug)]
pub struct CoreThreads {
    cores: Cores,
    stop: CancellationToken,
    /// A channel that carries no messages and closes when the last thread has exited.
    exited: Receiver<()>,
}

impl CoreThreads {
    /// Starts the threads.
    pub fn start() -> io::Result<Self> {
        let stop = CancellationToken::new();
        let (running, ended) = mpsc::channel();
        let start = |number: usize| {
            let runtime = build_runtime(Builder::new_current_thread().global_queue_interval(GLOBAL_QUEUE_INTERVAL))?;
            let core = Core { runtime: runtime.handle().clone(), connections: AtomicUsize::new(0) };
            let stopped = stop.clone();
            let running = running.clone();
            std::thread::Builder::new().name("gatewayd-core".to_owned()).spawn(move || {
                let _running = running;
                CURRENT_CORE.set(number);
                runtime.block_on(stopped.cancelled());
                runtime.shutdown_timeout(SHUTDOWN_TIMEOUT);
            })?;
            Ok(core)
        };
        let cores = (1..=core_count()).map(start).collect::<io::Result<_>>()?;
        Ok(Self { cores: Cores(cores), stop, exited: ended })
    }

    /// Returns the cores to which connections can be assigned.
    pub fn cores(&self) -> Cores {
        self.cores.clone()
    }
}

impl Drop for CoreThreads {
    fn drop(&mut self) {
        self.stop.cancel();
        let _ = self.exited.recv_timeout(2 * SHUTDOWN_TIMEOUT);
    }
}

/// A handle to the per-core runtimes, used to assign connections to them. The default value has no cores, and clones
/// share the same cores.
#[derive(Clone, Debug, Default)]
pub struct Cores(Arc<[Core]>);

#[derive(Debug)]
struct Core {
    runtime: Handle,
    connections: AtomicUsize,
}

impl Cores {
    /// Assigns a connection to the core that has the fewest connections. Returns `None` if there are no per-core
    /// runtimes.
    pub fn assign(&self) -> Option<CoreAssignment> {
        let load = |at: &usize| self.0[*at].connections.load(Ordering::Relaxed);
        let at = (0..self.0.len()).min_by_key(load)?;
        self.0[at].connections.fetch_add(1, Ordering::Relaxed);
        Some(CoreAssignment { cores: self.clone(), index: at })
    }
}

/// A connection's assignment to a core, which is released on drop.
#[derive(Debug)]
pub struct CoreAssignment {
    cores: Cores,
    index: usize,
}

impl CoreAssignment {
    pub fn runtime(&self) -> &Handle {
        &self.cores.0[self.index].runtime
    }
}

impl Drop for CoreAssignment {
    fn drop(&mut self) {
        self.cores.0[self.index].connections.fetch_sub(1, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn connections_are_distributed_and_end_with_the_threads() {
        let threads = CoreThreads::start().unwrap();
        let cores = threads.cores();
        let mut places: Vec<CoreAssignment> = (0..3 * core_count()).filter_map(|_| cores.assign()).collect();
        let load = || cores.0.iter().map(|core| core.connections.load(Ordering::Relaxed)).collect::<Vec<_>>();
        assert_eq!(load(), vec![3; core_count()]);
        places.retain(|place| place.index != 0);
        assert_eq!(cores.assign().map(|place| place.index), Some(0), "the one that has none");

        let (at, told) = mpsc::channel();
        for place in &places {
            let at = at.clone();
            place.runtime().spawn(async move {
                at.send(current_core()).unwrap();
                std::future::pending::<()>().await;
            });
        }
        drop(at);
        let heres: BTreeSet<usize> = told.iter().take(places.len()).collect();
        assert_eq!(heres, places.iter().map(|place| place.index + 1).collect());
        drop(threads);
        assert!(told.recv().is_err(), "what they ran is gone");
        assert!(Cores::default().assign().is_none());
    }
}
