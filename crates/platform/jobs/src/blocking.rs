//! Runs calls that wait for a disk or a child process without stalling the other tasks of an async thread.

use std::any::Any;
use std::io;
use std::time::Duration;
use tokio::runtime::{Builder, Handle, Runtime, RuntimeFlavor};
use tokio::task::{JoinError, JoinHandle};

/// The time after which an idle thread of the blocking pool exits.
///
/// Tokio wakes idle threads in turn, and each task resets its thread's timeout. With the default of 10 s, a few
/// tasks per second would keep all the threads of an earlier burst alive. Each thread has a stack and an
/// allocator cache.
const IDLE_THREAD_TIMEOUT: Duration = Duration::from_millis(20);

/// Builds a runtime for a long-running process. It has I/O and timers, and its blocking pool shrinks after a burst.
pub fn build_runtime(builder: &mut Builder) -> io::Result<Runtime> {
    builder.enable_all().thread_keep_alive(IDLE_THREAD_TIMEOUT).build()
}

/// Runs `work` on Tokio's blocking thread pool and returns its result. The work completes even if the future is
/// dropped. If `work` panics, the panic is propagated to the caller.
pub async fn run<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    match try_run(work).await {
        Ok(output) => output,
        Err(error) => match error.try_into_panic() {
            Ok(panic) => std::panic::resume_unwind(panic),
            // The runtime is shutting down, and will drop this task.
            Err(_) => std::future::pending().await,
        },
    }
}

/// Like [`run`], but returns a panic as an error. The work starts when this function is called.
pub fn try_run<T: Send + 'static, F: FnOnce() -> T + Send + 'static>(
    work: F,
) -> impl Future<Output = Result<T, JoinError>> + use<T, F> {
    let task = spawn(Box::new(move || Box::new(work())));
    async move { Ok(*task.await?.downcast().expect("the task returns the output of its work")) }
}

/// Takes boxed work and returns boxed output, so that Tokio's task code is compiled once instead of for each caller.
fn spawn(work: Box<dyn FnOnce() -> Box<dyn Any + Send> + Send>) -> JoinHandle<Box<dyn Any + Send>> {
    tokio::task::spawn_blocking(work)
}

/// Runs blocking `work` on the current thread, for callers that cannot await. On a multi-threaded Tokio runtime, the
/// thread's other tasks are first moved to another thread so that they do not stall.
///
/// Only the shared runtime for jobs and admin routes can move tasks in this way. Code that serves model requests must
/// use [`run`] instead.
pub fn in_place<T>(work: impl FnOnce() -> T) -> T {
    let is_shared = Handle::try_current().is_ok_and(|runtime| runtime.runtime_flavor() == RuntimeFlavor::MultiThread);
    if is_shared { tokio::task::block_in_place(work) } else { work() }
}
