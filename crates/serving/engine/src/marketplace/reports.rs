//! Delivers usage reports for bought and sold responses. Each report is stored in its own file until the marketplace
//! acknowledges it.

use super::client::MarketplaceClient;
use base::atomic_file::{AtomicFile, Durability};
use parking_lot::Mutex;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use std::collections::VecDeque;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use tokio::sync::oneshot::{self, Receiver, Sender};

/// The maximum number of usage reports in one request to the marketplace.
const ROWS_MAX: usize = 100;

/// The maximum number of usage reports that can wait in memory while the disk is slow or full.
const QUEUED_MAX: usize = 50_000;

/// The on-disk queue of usage reports. Clones share the same queue.
#[derive(Clone, Debug)]
pub(super) struct Reports(Arc<Inner>);

/// A usage report that has not been written to disk yet.
#[derive(Debug)]
struct PendingReport {
    file_name: String,
    contents: String,
    written: Sender<()>,
}

#[derive(Debug)]
struct Inner {
    folder: PathBuf,
    /// Whether there may be report files to send.
    has_pending_files: AtomicBool,
    /// The usage reports that are waiting to be written to disk, oldest first.
    queue: Mutex<VecDeque<PendingReport>>,
    /// The lock that ensures that only one thread at a time writes queued reports to disk.
    writer: Mutex<()>,
    /// Whether a thread has already been scheduled to write the queue to disk. The flag prevents blocked threads from
    /// piling up while the disk is stalled.
    is_write_due: AtomicBool,
}

impl Inner {
    /// Writes each queued usage report to its own file. A report that cannot be written stays in the queue.
    fn write_queue(&self) -> std::io::Result<()> {
        let _writer = self.writer.lock();
        self.is_write_due.store(false, Ordering::SeqCst);
        loop {
            let next = self.queue.lock().front().map(|row| (self.folder.join(&row.file_name), row.contents.clone()));
            let Some((path, row)) = next else { return Ok(()) };
            std::fs::create_dir_all(&self.folder)?;
            AtomicFile::new(&path, Durability::Unsynced).write(row)?;
            self.has_pending_files.store(true, Ordering::Release);
            if let Some(row) = self.queue.lock().pop_front() {
                let _ = row.written.send(());
            }
        }
    }
}

impl Reports {
    pub(super) fn open(folder: PathBuf) -> Self {
        Self(Arc::new(Inner {
            folder,
            has_pending_files: AtomicBool::new(true),
            queue: Mutex::default(),
            writer: Mutex::default(),
            is_write_due: AtomicBool::new(false),
        }))
    }

    /// Queues the usage report `row`, which a background thread writes to disk immediately. `side` is this gateway's
    /// role in the trade: `buyer` or `supplier`. A second report for the same response replaces the first.
    ///
    /// The returned receiver completes when the report is on disk.
    pub(super) fn enqueue(&self, side: &str, row: &Value) -> Receiver<()> {
        let request = &row["request_id"];
        let name = Sha256::new().chain_update(side).chain_update(row["pass_id"].to_string());
        let file_name = hex::encode(name.chain_update(request.to_string()).finalize());
        let (written, receiver) = oneshot::channel();
        let mut queue = self.0.queue.lock();
        if queue.len() >= QUEUED_MAX {
            tracing::error!(side, %request, "too many marketplace reports are waiting to be written to disk; this response will not be paid for");
            return receiver;
        }
        queue.push_back(PendingReport { file_name, contents: row.to_string(), written });
        drop(queue);
        if let Ok(runtime) = tokio::runtime::Handle::try_current()
            && !self.0.is_write_due.swap(true, Ordering::SeqCst)
        {
            let inner = self.0.clone();
            // The job that calls `flush` retries and reports a failure.
            runtime.spawn_blocking(move || inner.write_queue());
        }
        receiver
    }

    /// Waits until all queued usage reports have been written to disk.
    pub(super) async fn flush(&self) -> std::io::Result<()> {
        if self.0.queue.lock().is_empty() {
            return Ok(());
        }
        let inner = self.0.clone();
        jobs::blocking::run(move || inner.write_queue()).await
    }

    /// Sends a batch of pending usage reports to the marketplace. Returns the number of reports that the marketplace
    /// acknowledged.
    pub(super) async fn send_pending(&self, service: &MarketplaceClient) -> Result<usize, String> {
        if !self.0.has_pending_files.swap(false, Ordering::AcqRel) {
            return Ok(0);
        }
        let folder = self.0.folder.clone();
        let read = jobs::blocking::try_run(move || read_report_files(&folder)).await;
        let rows = read.map_err(|error| error.to_string())?.map_err(|error| error.to_string());
        let sent = match rows {
            Ok(rows) if rows.is_empty() => Ok(0),
            Ok(rows) => self.send(service, rows).await,
            Err(cause) => Err(cause),
        };
        // More reports may be pending, or this batch may need a retry.
        if sent != Ok(0) {
            self.0.has_pending_files.store(true, Ordering::Release);
        }
        sent
    }

    async fn send(&self, service: &MarketplaceClient, rows: Vec<(PathBuf, Value)>) -> Result<usize, String> {
        let (files, rows): (Vec<PathBuf>, Vec<Value>) = rows.into_iter().unzip();
        let response = service.send_reports(&json!({ "rows": rows })).await;
        let response = response.map_err(|cause| cause.to_string())?;
        let row_results = response["rows"].as_array().cloned().unwrap_or_default();
        if row_results.len() != files.len() {
            return Err("the marketplace did not acknowledge every usage report".to_owned());
        }
        for row in row_results.iter().filter(|row| row["state"] == "refused") {
            tracing::warn!(request = %row["request_id"], problem = %row["problem"], "the marketplace rejected a usage report");
        }
        // A file that cannot be deleted is sent again, but the marketplace counts it only once.
        jobs::blocking::run(move || files.iter().for_each(|file| _ = std::fs::remove_file(file))).await;
        Ok(row_results.len())
    }
}

fn read_report_files(folder: &Path) -> std::io::Result<Vec<(PathBuf, Value)>> {
    let entries = match std::fs::read_dir(folder) {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(Vec::new()),
        entries => entries?,
    };
    let mut rows = Vec::new();
    for entry in entries {
        let path = entry?.path();
        if path.extension().is_some() {
            continue;
        }
        match serde_json::from_slice(&std::fs::read(&path)?) {
            Ok(row) => rows.push((path, row)),
            Err(error) => {
                tracing::error!(path = %path.display(), %error, "renaming a corrupt usage report to *.broken");
                std::fs::rename(&path, path.with_extension("broken"))?;
            }
        }
        if rows.len() == ROWS_MAX {
            break;
        }
    }
    Ok(rows)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_row_that_cannot_be_written_is_reported_and_written_later() {
        let dir = tempfile::tempdir().unwrap();
        let folder = dir.path().join("reports");
        std::fs::write(&folder, "a file in place of the folder").unwrap();
        let reports = Reports::open(folder.clone());
        let mut written = reports.enqueue("buyer", &json!({ "pass_id": "p", "request_id": "a" }));
        assert!(reports.flush().await.is_err());
        assert_eq!(written.try_recv(), Err(oneshot::error::TryRecvError::Empty));
        std::fs::remove_file(&folder).unwrap();
        reports.flush().await.unwrap();
        assert_eq!(written.await, Ok(()));
        assert_eq!(read_report_files(&folder).unwrap().len(), 1);
    }

    #[tokio::test]
    async fn a_row_is_stored_once_until_reported_and_a_corrupt_row_does_not_block_others() {
        let dir = tempfile::tempdir().unwrap();
        let reports = Reports::open(dir.path().join("reports"));
        let row =
            |request: &str, tokens: u64| json!({ "pass_id": "p", "request_id": request, "prompt_tokens": tokens });
        for (request, tokens) in [("a", 1), ("b", 2), ("a", 3)] {
            reports.enqueue("buyer", &row(request, tokens)).await.unwrap();
        }
        std::fs::write(dir.path().join("reports/broken"), "{").unwrap();
        let mut rows: Vec<Value> =
            read_report_files(&dir.path().join("reports")).unwrap().into_iter().map(|(_, row)| row).collect();
        rows.sort_by_key(|row| row["prompt_tokens"].as_u64());
        assert_eq!(rows, [row("b", 2), row("a", 3)]);
        assert!(dir.path().join("reports/broken.broken").exists());
    }
}
