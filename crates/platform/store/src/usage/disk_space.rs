//! Whether the disk has room for the usage journal: found out before a request needs it, since it would be refused.

use base::clock::boot_us;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};

/// How long an answer holds.
const HOLDS_US: u64 = 1_000_000;

/// What has to fit.
const BYTES: usize = 64 << 10;

/// The room beside the journal.
#[derive(Debug)]
pub(super) struct Room {
    file: PathBuf,
    last: Mutex<Option<(u64, bool)>>,
}

impl Room {
    pub(super) fn new(dir: &Path) -> Self {
        Self { file: dir.join("room"), last: Mutex::new(None) }
    }

    /// Whether something could be written a moment ago.
    pub(super) fn is_there(&self) -> bool {
        let mut last = self.last.lock().unwrap_or_else(PoisonError::into_inner);
        let now = boot_us();
        if let Some((at, is_there)) = *last
            && now < at + HOLDS_US
        {
            return is_there;
        }
        let written = jobs::blocking::in_place(|| {
            let written = std::fs::write(&self.file, vec![0; BYTES]);
            let _ = std::fs::remove_file(&self.file);
            written
        });
        if let Err(error) = &written
            && last.is_none_or(|(_, was_there)| was_there)
        {
            tracing::error!(file = %self.file.display(), %error, "the usage journal has no room, so that no request is served");
        }
        *last = Some((now, written.is_ok()));
        written.is_ok()
    }
}
