//! Handles shutdown signals.
//!
//! The first SIGTERM or SIGINT starts a graceful shutdown, and the second stops the node immediately. In dev mode
//! SIGHUP has the same effect, because it means that the terminal was closed. Otherwise SIGHUP is ignored: service
//! managers and logrotate use it to request a reload, and the node reloads automatically.

use anyhow::Context;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::watch;

/// A listener that counts the shutdown signals that the process has received. The first signal requests a graceful
/// shutdown, and the second an immediate exit.
#[derive(Debug)]
pub(super) struct ShutdownSignals {
    signals: watch::Receiver<u32>,
}

impl ShutdownSignals {
    /// Starts listening for SIGTERM and SIGINT. SIGHUP also counts as a shutdown signal if `dev` is `true`, and is
    /// ignored otherwise. Call this before any slow work, so that no early signal is lost.
    pub(super) fn listen(dev: bool, jobs: &jobs::Jobs) -> anyhow::Result<Self> {
        let mut terminate = signal(SignalKind::terminate()).context("failed to install the SIGTERM handler")?;
        let mut interrupt = signal(SignalKind::interrupt()).context("failed to install the SIGINT handler")?;
        let mut hangup = signal(SignalKind::hangup()).context("failed to install the SIGHUP handler")?;
        let (sender, signals) = watch::channel(0);
        jobs.critical("signals", async move {
            loop {
                tokio::select! {
                    _ = terminate.recv() => {}
                    _ = interrupt.recv() => {}
                    _ = hangup.recv() => if !dev {
                        tracing::info!("ignoring SIGHUP; models and aliases are reloaded automatically when the configuration \
                             file changes");
                        continue;
                    }
                }
                sender.send_modify(|count| *count += 1);
            }
        });
        Ok(Self { signals })
    }

    /// Waits for the first shutdown signal, which requests a graceful shutdown.
    pub(super) async fn wait_first(&self) {
        self.wait_for_count(1).await;
    }

    /// Waits for a second shutdown signal, which requests an immediate exit.
    pub(super) async fn wait_second(&self) {
        self.wait_for_count(2).await;
    }

    async fn wait_for_count(&self, count: u32) {
        // The sender lives as long as the runtime. Once it is gone, no more signals can arrive.
        if self.signals.clone().wait_for(|seen| *seen >= count).await.is_err() {
            std::future::pending::<()>().await;
        }
    }
}
