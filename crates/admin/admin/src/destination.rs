//! Writes and deletes files in a folder or a bucket. A file has its name only once it is complete.

use base::atomic_file::{AtomicFile, Durability};
use engine::upstream::{Bucket, BucketError, Client, ObjectBody};
use gateway_config::{BucketSettings, CloudVariables};
use jobs::blocking;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// The timeout for one attempt at a bucket request. It allows for uploading several hundred megabytes.
const BUCKET_TIMEOUT: Duration = Duration::from_secs(180);

/// The place where backups or the files of the usage feed are stored.
#[derive(Debug)]
pub(crate) struct Destination {
    /// The name of the configuration section, for error messages.
    section: &'static str,
    storage: Storage,
}

#[derive(Debug)]
enum Storage {
    /// The folder, the permission bits of its files, and the single permit to write to it.
    Folder { path: PathBuf, mode: u32, permits: Arc<Semaphore> },
    /// The bucket, or the reason that its settings cannot be used.
    Bucket(Result<Box<Bucket>, BucketError>),
}

/// The permission to write one file. A bucket needs no permit, because an upload can be canceled.
#[derive(Debug)]
pub(crate) struct WritePermit {
    _folder: Option<OwnedSemaphorePermit>,
}

/// A failed operation at the destination. The message specifies the fix, and contains no secret.
#[derive(Debug, thiserror::Error)]
pub(crate) enum DestinationError {
    #[error(
        "{cause}. Check that the directory in `{section}.folder` exists on every node, has free space, and is \
         writable by the gateway"
    )]
    Folder { section: &'static str, cause: io::Error },
    #[error("the write of an earlier file has not finished. Check that the volume in `{section}.folder` responds")]
    Busy { section: &'static str },
    #[error("{cause}. Check `{section}.s3_url` and `{section}.s3_region`, and that the credentials allow {action}")]
    Bucket { section: &'static str, action: &'static str, cause: BucketError },
}

impl Destination {
    /// Returns the bucket if it has a URL, and otherwise the folder, whose files get the permission bits `mode`.
    pub(crate) fn new(
        folder: &str,
        mode: u32,
        bucket: BucketSettings<'_>,
        variables: &CloudVariables,
        client: &Client,
    ) -> Self {
        let storage = match Bucket::from_config(bucket, variables, client) {
            Ok(None) => Storage::Folder { path: folder.into(), mode, permits: Arc::new(Semaphore::new(1)) },
            Ok(Some(bucket)) => Storage::Bucket(Ok(Box::new(bucket.with_timeout(BUCKET_TIMEOUT)))),
            Err(error) => Storage::Bucket(Err(BucketError::Request(error.to_string()))),
        };
        Self { section: bucket.section, storage }
    }

    /// Returns the label of the destination in metrics.
    pub(crate) fn label(&self) -> &'static str {
        match self.storage {
            Storage::Folder { .. } => "folder",
            Storage::Bucket(_) => "s3",
        }
    }

    /// Returns the permission to write a file. A write to a hung volume cannot be canceled, and keeps its thread and
    /// its content in memory, so this fails until that write has returned.
    pub(crate) fn reserve(&self) -> Result<WritePermit, DestinationError> {
        let Storage::Folder { permits, .. } = &self.storage else { return Ok(WritePermit { _folder: None }) };
        let permit =
            permits.clone().try_acquire_owned().ok().ok_or(DestinationError::Busy { section: self.section })?;
        Ok(WritePermit { _folder: Some(permit) })
    }

    /// Writes a file. A missing folder is not created, because it can be a volume that is not mounted.
    pub(crate) async fn write(
        &self,
        name: &str,
        payload: ObjectBody,
        permit: WritePermit,
    ) -> Result<(), DestinationError> {
        let section = self.section;
        let (folder, mode) = match &self.storage {
            Storage::Bucket(bucket) => {
                let failed = |cause| DestinationError::Bucket { section, action: "s3:PutObject", cause };
                let bucket = bucket.as_ref().map_err(|cause| failed(cause.clone()))?;
                return bucket.upload(name, payload).await.map_err(failed);
            }
            Storage::Folder { path, mode, .. } => (path, *mode),
        };
        let path = folder.join(name);
        let partial = partial_path(folder, name);
        let written = blocking::run(move || {
            let _permit = permit;
            let file = AtomicFile::new(&path, Durability::SyncFileAndDirectory).temporary_path(partial.clone());
            // Retries must not fill the disk with partial files.
            let written = file.mode(mode).write_with(|file| match &payload {
                ObjectBody::Bytes(bytes) => file.write_all(bytes),
                ObjectBody::File(source) => io::copy(&mut &**source, file).map(drop),
            });
            written.inspect_err(|_| _ = std::fs::remove_file(partial))
        });
        written.await.map_err(|cause| DestinationError::Folder { section, cause })
    }

    /// Deletes a file or its partial file. Returns `false` if this node's folder contains neither.
    pub(crate) async fn delete(&self, name: &str) -> Result<bool, DestinationError> {
        let section = self.section;
        let folder = match &self.storage {
            Storage::Bucket(bucket) => {
                let failed = |cause| DestinationError::Bucket { section, action: "s3:DeleteObject", cause };
                let bucket = bucket.as_ref().map_err(|cause| failed(cause.clone()))?;
                return bucket.delete(name).await.map(|()| true).map_err(failed);
            }
            Storage::Folder { path, .. } => path,
        };
        let mut is_found = false;
        for path in [folder.join(name), partial_path(folder, name)] {
            match blocking::run(move || std::fs::remove_file(path)).await {
                Ok(()) => is_found = true,
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                Err(cause) => return Err(DestinationError::Folder { section, cause }),
            }
        }
        Ok(is_found)
    }
}

fn partial_path(folder: &Path, name: &str) -> PathBuf {
    folder.join(format!(".{name}.partial"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_abandoned_write_blocks_the_next_backup_until_it_returns() {
        let dir = tempfile::tempdir().unwrap();
        let storage =
            Storage::Folder { path: dir.path().to_owned(), mode: 0o600, permits: Arc::new(Semaphore::new(1)) };
        let destination = Destination { section: "backups", storage };
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().max_blocking_threads(1).build();
        let runtime = runtime.unwrap();
        // The write hangs while the only blocking thread is occupied.
        let (resume, hang) = std::sync::mpsc::channel::<()>();
        runtime.spawn_blocking(move || hang.recv());
        runtime.block_on(async {
            let write = destination.write("first", ObjectBody::Bytes(vec![1].into()), destination.reserve().unwrap());
            tokio::time::timeout(Duration::from_millis(1), write).await.unwrap_err();
            assert!(matches!(destination.reserve(), Err(DestinationError::Busy { .. })));
            drop(resume);
            blocking::run(|| ()).await;
            destination
                .write("second", ObjectBody::Bytes(vec![2].into()), destination.reserve().unwrap())
                .await
                .unwrap();
        });
        assert_eq!(["first", "second"].map(|name| std::fs::read(dir.path().join(name)).unwrap()), [[1], [2]]);
    }
}
