//! Writes, reads and deletes encrypted content, either on this node's disk or in the bucket. Each request is one file
//! or object, named `HOUR/REQUEST_ID`, where `HOUR` counts from the Unix epoch.

use crate::upstream::Bucket;
use base::clock::HOUR_US;
use bytes::Bytes;
use jobs::blocking;
use std::fs::{self, DirBuilder, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::PathBuf;
use store::capture::{CaptureRecord, request_time_us};
use store::usage::RequestId;

/// The places in which a node stores captured content.
#[derive(Debug)]
pub struct Storage {
    folder: PathBuf,
    bucket: Option<Bucket>,
}

impl Storage {
    pub(super) fn new(folder: PathBuf, bucket: Option<Bucket>) -> Self {
        Self { folder, bucket }
    }

    /// Returns whether new content is stored in a bucket.
    pub fn has_bucket(&self) -> bool {
        self.bucket.is_some()
    }

    /// Writes the content of a request. A file is not synced, so a power loss can damage it.
    pub(super) async fn write(&self, request: RequestId, content: Bytes) -> io::Result<()> {
        if let Some(bucket) = &self.bucket {
            return bucket.put(&object_name(request), content).await.map_err(io::Error::other);
        }
        let path = self.folder.join(file_name(request));
        blocking::run(move || {
            DirBuilder::new().recursive(true).mode(0o700).create(path.parent().unwrap_or(&path))?;
            OpenOptions::new().write(true).create_new(true).mode(0o600).open(&path)?.write_all(&content)
        })
        .await
    }

    /// Reads content from this node's disk. Returns `None` if it does not exist.
    pub async fn read_disk(&self, request: RequestId) -> io::Result<Option<Vec<u8>>> {
        let path = self.folder.join(file_name(request));
        none_if_missing(blocking::run(move || fs::read(path)).await)
    }

    /// Reads content from the bucket. Returns `None` if it does not exist.
    pub async fn read_bucket(&self, request: RequestId) -> io::Result<Option<Vec<u8>>> {
        let bucket =
            self.bucket.as_ref().ok_or_else(|| io::Error::other("`capture.s3_url` is not set on this node"))?;
        Ok(bucket.get(&object_name(request)).await.map_err(io::Error::other)?.map(Vec::from))
    }

    /// Deletes the content of a request from the bucket or from this node's disk, if it exists.
    pub(super) async fn delete(&self, record: &CaptureRecord) -> io::Result<()> {
        if record.in_bucket {
            let object = object_name(record.request);
            let Some(bucket) = &self.bucket else {
                // Failing would block all later deletions, and eventually all writes.
                tracing::warn!(
                    object,
                    "`capture.s3_url` is no longer set; delete this object from the bucket manually"
                );
                return Ok(());
            };
            return bucket.delete(&object).await.map_err(io::Error::other);
        }
        let path = self.folder.join(file_name(record.request));
        none_if_missing(blocking::run(move || fs::remove_file(path)).await).map(drop)
    }

    /// Deletes the directories of all hours that ended before `before_us`. This needs no database, so it also removes
    /// the files that the index lacks, e.g. after the database was restored.
    pub(super) async fn delete_hours(&self, before_us: u64) -> io::Result<()> {
        let folder = self.folder.clone();
        blocking::run(move || {
            for entry in none_if_missing(fs::read_dir(folder))?.into_iter().flatten() {
                let entry = entry?;
                let hour = entry.file_name().to_str().and_then(|name| name.parse::<u64>().ok());
                if hour.is_some_and(|hour| hour < before_us / HOUR_US) {
                    fs::remove_dir_all(entry.path())?;
                }
            }
            Ok(())
        })
        .await
    }
}

fn file_name(request: RequestId) -> String {
    format!("{}/{}", request_time_us(request) / HOUR_US, hex::encode(request.0))
}

/// Returns the name in the bucket. Its prefix allows batch files to share the bucket.
fn object_name(request: RequestId) -> String {
    format!("captures/{}", file_name(request))
}

fn none_if_missing<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory) => Ok(None),
        other => other.map(Some),
    }
}
