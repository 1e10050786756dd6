//! Runs work outside of requests: supervised background jobs, and blocking calls that must stay off the async threads.
//!
//! Every long-running task of a node is started through its [`Jobs`], in one of three ways:
//!
//! | Method | Use it for | After a panic |
//! |---|---|---|
//! | [`Jobs::schedule`] | work that repeats at an interval | the next run starts after a backoff |
//! | [`Jobs::supervise`] | a loop that waits for events and reports its own runs | the loop restarts after a backoff |
//! | [`Jobs::critical`] | consensus and leases, whose state cannot be trusted after a panic | the node exits |

pub mod blocking;
mod job;
mod runner;
mod status;
#[cfg(test)]
mod tests;

pub use job::{Job, Outcome, Schedule};
pub use runner::Jobs;
pub use status::{FailureStreak, JobStatus, Reporter};
