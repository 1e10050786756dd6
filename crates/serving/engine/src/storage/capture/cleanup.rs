//! Deletes captured content that has expired, was erased, or exceeds the size cap.
//!
//! Each node deletes what it wrote. The leader deletes what a node has left in the bucket and the index for too long.

use super::storage::Storage;
use base::clock::wall_us;
use futures_util::future::join_all;
use jobs::Outcome;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use store::capture::{CaptureIndex, CaptureRecord, first_request_at};

/// The number of requests that are deleted concurrently.
const PAGE_SIZE: u64 = 64;

/// The time after which the leader deletes content that is due. It is much longer than a write can take, so that the
/// leader never deletes a row whose content is still being written.
const TAKEOVER_US: u64 = 600_000_000;

#[derive(Clone)]
pub(super) struct Cleanup {
    pub(super) node: u64,
    pub(super) index: CaptureIndex,
    pub(super) storage: Arc<Storage>,
    pub(super) retention_us: u64,
    /// The space that this node's rows in the index count as.
    pub(super) used_bytes: Arc<AtomicU64>,
}

impl Cleanup {
    pub(super) fn expired_before_us(&self) -> u64 {
        wall_us().saturating_sub(self.retention_us)
    }

    pub(super) fn used(&self) -> u64 {
        self.used_bytes.load(Ordering::Relaxed)
    }

    /// Reads the used space from the index.
    pub(super) async fn count_used(&self) -> Outcome {
        self.used_bytes.store(self.index.total_bytes(self.node).await?, Ordering::Relaxed);
        Ok(())
    }

    /// Deletes one page each of this node's erased and expired requests. Returns whether more may be due.
    pub(super) async fn delete_due(&self) -> Result<bool, Box<dyn std::error::Error + Send + Sync>> {
        let erased = self.index.erased(self.node, PAGE_SIZE).await?;
        // An unavailable bucket must not keep expired files on the disk.
        let outcome = self.delete_own(&erased).await;
        let expired = self.index.oldest(self.node, first_request_at(self.expired_before_us()), PAGE_SIZE).await?;
        self.delete_own(&expired).await.and(outcome)?;
        Ok(erased.len().max(expired.len()) as u64 == PAGE_SIZE)
    }

    /// Deletes this node's oldest requests until they use at most `bytes_max`.
    pub(super) async fn shrink_to(&self, bytes_max: u64) -> Outcome {
        while let Some(mut excess) = self.used().checked_sub(bytes_max).filter(|excess| *excess > 0) {
            let mut oldest = self.index.oldest(self.node, first_request_at(u64::MAX), PAGE_SIZE).await?;
            if oldest.is_empty() {
                self.used_bytes.store(0, Ordering::Relaxed);
            }
            oldest.retain(|record| {
                let is_needed = excess > 0;
                excess = excess.saturating_sub(record.bytes);
                is_needed
            });
            self.delete_own(&oldest).await?;
        }
        Ok(())
    }

    async fn delete_own(&self, records: &[CaptureRecord]) -> Outcome {
        let mut outcome: Outcome = Ok(());
        let mut deleted = Vec::new();
        let mut bytes = 0;
        let results = join_all(records.iter().map(|record| self.storage.delete(record))).await;
        for (record, result) in records.iter().zip(results) {
            match result {
                Ok(()) => {
                    deleted.push(record.request);
                    bytes += record.bytes;
                }
                Err(error) => outcome = Err(format!("failed to delete captured content: {error}").into()),
            }
        }
        self.index.delete(&deleted).await?;
        self.used_bytes.store(self.used().saturating_sub(bytes), Ordering::Relaxed);
        outcome
    }

    /// Deletes what stopped and removed nodes have not deleted. If such a node returns, it deletes the expired files on
    /// its disk without the index. The leader skips its own requests, because `used_bytes` would miss their deletion.
    pub(super) async fn delete_abandoned(&self) -> Outcome {
        loop {
            let before = first_request_at(self.expired_before_us().saturating_sub(TAKEOVER_US));
            let mut records = self.index.expired_elsewhere(self.node, before, PAGE_SIZE).await?;
            let before_us = wall_us().saturating_sub(TAKEOVER_US);
            records.extend(self.index.erased_elsewhere(self.node, before_us, PAGE_SIZE).await?);
            if records.is_empty() {
                return Ok(());
            }
            for result in join_all(records.iter().map(|record| self.storage.delete(record))).await {
                result.map_err(|error| format!("failed to delete captured content: {error}"))?;
            }
            self.index.delete(&records.iter().map(|record| record.request).collect::<Vec<_>>()).await?;
        }
    }
}
