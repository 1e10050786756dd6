//! Stores chunks on this node's disk. Each file has a directory that only its owner can read.

use super::{Listing, VERSION};
use base::atomic_file::{self, AtomicFile, Durability};
use bytes::Bytes;
use gateway_config::encryption;
use std::fs::{self, DirBuilder, File};
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::{PoisonError, RwLock};
use store::batches::Id;
use store::format::parse_id;

/// Writes share this lock. [`encrypt_plaintext`] takes it exclusively, because a resumed upload can write a chunk again.
static CHUNK_FILES: RwLock<()> = RwLock::new(());

#[derive(Debug)]
pub(super) struct Disk(pub(super) PathBuf);

impl Disk {
    /// Writes a chunk durably. After this function returns, the chunk survives a power loss.
    pub(super) async fn write(&self, file: Id, number: u64, packed: Bytes) -> io::Result<()> {
        let root = self.0.clone();
        let folder = self.folder(file);
        run_blocking_io(move || {
            let _shared = CHUNK_FILES.read().unwrap_or_else(PoisonError::into_inner);
            let is_new = !folder.exists();
            DirBuilder::new().recursive(true).mode(0o700).create(&folder)?;
            AtomicFile::new(&folder.join(number.to_string()), Durability::SyncFile).mode(0o600).write(&packed)?;
            // A new directory survives a power loss only if its parents are synced too.
            let changed =
                if is_new { folder.ancestors().take_while(|above| above.starts_with(&root)).count() + 1 } else { 1 };
            let mut folders = folder.ancestors().take(changed).filter(|folder| !folder.as_os_str().is_empty());
            folders.try_for_each(|folder| File::open(folder)?.sync_all())
        })
        .await
    }

    pub(super) async fn read(&self, file: Id, number: u64) -> io::Result<Vec<u8>> {
        tokio::fs::read(self.folder(file).join(number.to_string())).await
    }

    pub(super) async fn remove(&self, file: Id) -> io::Result<()> {
        match tokio::fs::remove_dir_all(self.folder(file)).await {
            Err(cause) if cause.kind() != io::ErrorKind::NotFound => Err(cause),
            _ => Ok(()),
        }
    }

    pub(super) async fn files(&self) -> io::Result<Vec<Id>> {
        let root = self.0.clone();
        run_blocking_io(move || parse_entry_names(&root, parse_id)).await
    }

    pub(super) async fn listing(&self) -> io::Result<Listing> {
        let root = self.0.clone();
        run_blocking_io(move || {
            let chunks =
                |file: Id| Ok((file, parse_entry_names(&root.join(hex::encode(file)), |name| name.parse().ok())?));
            parse_entry_names::<_, Vec<_>>(&root, parse_id)?.into_iter().map(chunks).collect()
        })
        .await
    }

    fn folder(&self, file: Id) -> PathBuf {
        self.0.join(hex::encode(file))
    }
}

/// Encrypts the plaintext chunks in `root`, and returns their number. This function does blocking I/O.
pub fn encrypt_plaintext(root: &Path) -> io::Result<u64> {
    atomic_file::convert_files(root, |path, packed| {
        let _exclusive = CHUNK_FILES.write().unwrap_or_else(PoisonError::into_inner);
        if packed[0] != VERSION || fs::read(path)? != packed {
            return Ok(false);
        }
        if path.extension().is_some() {
            // A crash left this temporary file.
            return fs::remove_file(path).map(|()| true);
        }
        let chunk_name = path.strip_prefix(root).map_err(io::Error::other)?.to_string_lossy();
        let file = AtomicFile::new(path, Durability::SyncFileAndDirectory).mode(0o600);
        file.write(encryption::encrypt(&chunk_name, &packed)).map(|()| true)
    })
}

/// Parses the name of each entry in `folder` with `read`, skipping the names for which it returns `None`. A missing
/// directory is treated as empty.
fn parse_entry_names<T, C: FromIterator<T> + Default>(
    folder: &Path,
    read: impl Fn(&str) -> Option<T>,
) -> io::Result<C> {
    match fs::read_dir(folder) {
        Ok(entries) => Ok(entries.flatten().filter_map(|entry| read(entry.file_name().to_str()?)).collect()),
        Err(cause) if cause.kind() == io::ErrorKind::NotFound => Ok(C::default()),
        Err(cause) => Err(cause),
    }
}

async fn run_blocking_io<T: Send + 'static>(work: impl FnOnce() -> io::Result<T> + Send + 'static) -> io::Result<T> {
    jobs::blocking::try_run(work).await.map_err(io::Error::other)?
}
