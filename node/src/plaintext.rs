//! Encrypts the files and rows that were stored in plaintext before encryption became mandatory. Each node does this
//! once, because each node can have written plaintext until it learned of the change.

use engine::App;
use gateway_config::encryption;
use jobs::{Job, Outcome, Reporter, blocking};
use std::error::Error;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use store::{encrypted_columns, keyring};

/// The pause before a pass, in which the plaintext writes that have already started can complete.
const PAUSE: Duration = Duration::from_secs(3);
const JOIN_POLL_INTERVAL: Duration = Duration::from_millis(100);

struct Conversion {
    app: Arc<App>,
    data_dir: PathBuf,
    /// Whether the node or its database may have stored plaintext, even if that plaintext has since been deleted.
    had_plaintext: bool,
}

/// Starts the job, which ends when no plaintext is left.
pub(crate) fn start_conversion(app: &Arc<App>, data_dir: PathBuf, is_first_start: bool) {
    let conversion = Conversion { app: app.clone(), data_dir, had_plaintext: !is_first_start };
    let job = Job::new("data-encryption").needs_database();
    app.jobs().supervise(job, conversion, |conversion, reporter| Box::pin(conversion.run(reporter)));
}

impl Conversion {
    async fn run(&mut self, reporter: &Reporter) {
        let data_dir = self.data_dir.clone();
        if blocking::run(move || keyring::is_converted(&data_dir)).await {
            return reporter.success();
        }
        while !self.app.admission.has_joined() {
            tokio::time::sleep(JOIN_POLL_INTERVAL).await;
        }
        self.had_plaintext |= !self.app.admission.is_finalized();
        encryption::wait_until(encryption::is_mandatory).await;
        loop {
            if reporter.may_run() && self.app.identity.database().is_prepared() {
                let converted = self.convert().await;
                reporter.report(&converted);
                if converted.is_ok() {
                    return;
                }
            }
            tokio::time::sleep(PAUSE).await;
        }
    }

    async fn convert(&mut self) -> Outcome {
        loop {
            if self.had_plaintext {
                tokio::time::sleep(PAUSE).await;
            }
            if self.encrypt_content().await? == 0 {
                break;
            }
            self.had_plaintext = true;
        }
        if self.had_plaintext {
            encrypted_columns::erase_old_values(self.app.identity.database()).await?;
        }
        let data_dir = self.data_dir.clone();
        Ok(blocking::run(move || keyring::mark_converted(&data_dir)).await?)
    }

    /// Makes one pass over all data, and returns the number of converted files and values.
    async fn encrypt_content(&self) -> Result<u64, Box<dyn Error + Send + Sync>> {
        let data_dir = self.data_dir.clone();
        let files = blocking::run(move || -> io::Result<u64> {
            keyring::reencrypt_files(&data_dir)?;
            let responses = engine::storage::response_store::encrypt_plaintext(&data_dir.join("answers"))?;
            Ok(responses + batches::encrypt_plaintext(&data_dir.join("files"))?)
        });
        let files = files.await?;
        let responses = self.app.conversations.encrypt_plaintext().await?;
        Ok(files + responses + encrypted_columns::encrypt_plaintext(&self.app.identity).await?)
    }
}
