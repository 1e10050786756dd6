//! Writes and deletes backup files in a folder or a bucket. A file has its name only once it is complete.

use base::atomic_file::{AtomicFile, Durability};
use engine::upstream::{Bucket, BucketError, Client};
use gateway_config::Config;
use jobs::blocking;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// The timeout for one attempt at a bucket request. It allows for uploading several hundred megabytes.
const BUCKET_TIMEOUT: Duration = Duration::from_secs(180);

/// The place where backups are stored.
#[derive(Debug)]
pub(super) enum Destination {
    /// The folder, and the single permit to write to it.
    Folder(PathBuf, Arc<Semaphore>),
    /// The bucket, or the reason that its settings cannot be used.
    Bucket(Result<Box<Bucket>, BucketError>),
}

/// The permission to write one backup. A bucket needs no permit, because an upload can be canceled.
#[derive(Debug)]
pub(super) struct WritePermit {
    _folder: Option<OwnedSemaphorePermit>,
}

/// A failed operation at the destination. The message specifies the fix, and contains no secret.
#[derive(Debug, thiserror::Error)]
pub(super) enum DestinationError {
    #[error(
        "{0}. Check that the directory in `backups.folder` exists on every node, has free space, and is writable by \
         the gateway"
    )]
    Folder(#[from] io::Error),
    #[error("the write of an earlier backup has not finished. Check that the volume in `backups.folder` responds")]
    Busy,
    #[error(
        "{0}. Check `backups.s3_url` and `backups.s3_region`, and that the credentials allow s3:PutObject and \
         s3:DeleteObject"
    )]
    Bucket(#[from] BucketError),
}

impl Destination {
    pub(super) fn from_config(config: &Config, client: &Client) -> Self {
        match Bucket::from_config(config.backups.bucket(), &config.cloud_variables, client) {
            Ok(None) => Self::Folder(PathBuf::from(&config.backups.folder), Arc::new(Semaphore::new(1))),
            Ok(Some(bucket)) => Self::Bucket(Ok(Box::new(bucket.with_timeout(BUCKET_TIMEOUT)))),
            Err(error) => Self::Bucket(Err(BucketError::Request(error.to_string()))),
        }
    }

    /// Returns the label of the destination in metrics.
    pub(super) fn label(&self) -> &'static str {
        match self {
            Self::Folder(..) => "folder",
            Self::Bucket(_) => "s3",
        }
    }

    /// Returns the permission to write a backup. A write to a hung volume cannot be canceled, and keeps its thread and
    /// its backup in memory, so this fails until that write has returned.
    pub(super) fn reserve(&self) -> Result<WritePermit, DestinationError> {
        let Self::Folder(_, permits) = self else { return Ok(WritePermit { _folder: None }) };
        let permit = permits.clone().try_acquire_owned().ok().ok_or(DestinationError::Busy)?;
        Ok(WritePermit { _folder: Some(permit) })
    }

    /// Writes a backup. A missing folder is not created, because it can be a volume that is not mounted.
    pub(super) async fn write(&self, name: &str, bytes: Vec<u8>, permit: WritePermit) -> Result<(), DestinationError> {
        let folder = match self {
            Self::Bucket(bucket) => return Ok(bucket.as_ref().map_err(Clone::clone)?.put(name, bytes.into()).await?),
            Self::Folder(folder, _) => folder,
        };
        let path = folder.join(name);
        let partial = partial_path(folder, name);
        Ok(blocking::run(move || {
            let _permit = permit;
            let file = AtomicFile::new(&path, Durability::SyncFileAndDirectory).temporary_path(partial.clone());
            // Retries must not fill the disk with partial files.
            file.mode(0o600).write(bytes).inspect_err(|_| _ = std::fs::remove_file(partial))
        })
        .await?)
    }

    /// Deletes a backup or its partial file. Returns `false` if this node's folder contains neither.
    pub(super) async fn delete(&self, name: &str) -> Result<bool, DestinationError> {
        let folder = match self {
            Self::Bucket(bucket) => {
                bucket.as_ref().map_err(Clone::clone)?.delete(name).await?;
                return Ok(true);
            }
            Self::Folder(folder, _) => folder,
        };
        let mut is_found = false;
        for path in [folder.join(name), partial_path(folder, name)] {
            match blocking::run(move || std::fs::remove_file(path)).await {
                Ok(()) => is_found = true,
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                Err(error) => return Err(error.into()),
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
        let destination = Destination::Folder(dir.path().to_owned(), Arc::new(Semaphore::new(1)));
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().max_blocking_threads(1).build();
        let runtime = runtime.unwrap();
        // The write hangs while the only blocking thread is occupied.
        let (resume, hang) = std::sync::mpsc::channel::<()>();
        runtime.spawn_blocking(move || hang.recv());
        runtime.block_on(async {
            let write = destination.write("first", vec![1], destination.reserve().unwrap());
            tokio::time::timeout(Duration::from_millis(1), write).await.unwrap_err();
            assert!(matches!(destination.reserve(), Err(DestinationError::Busy)));
            drop(resume);
            blocking::run(|| ()).await;
            destination.write("second", vec![2], destination.reserve().unwrap()).await.unwrap();
        });
        assert_eq!(["first", "second"].map(|name| std::fs::read(dir.path().join(name)).unwrap()), [[1], [2]]);
    }
}
