//! Assigns an increasing incarnation number to each start of a node's process.
//!
//! The increments are random. A process that starts from a copy of the data therefore gets a different number than the
//! original's next process, and is not mistaken for it.

use std::io;
use std::path::Path;

/// The maximum random step by which the incarnation number, which identifies one start of the node's process, grows at
/// each start. With this bound, a `u64` lasts for at least 2^44 starts.
const STEP_MAX: u64 = 1 << 20;

/// Returns a new incarnation number, which identifies this start of the node's process and is higher than all earlier
/// ones. Saves the number as decimal text in the `starts` file in `data_dir`.
pub fn next(data_dir: &Path) -> io::Result<u64> {
    let path = data_dir.join("starts");
    let before = match std::fs::read_to_string(&path) {
        Ok(text) => text
            .trim()
            .parse()
            .map_err(|_| io::Error::other(format!("{} does not contain a number", path.display())))?,
        Err(error) if error.kind() == io::ErrorKind::NotFound => 0,
        Err(error) => return Err(error),
    };
    let mut random = [0; 8];
    getrandom::fill(&mut random).map_err(|error| io::Error::other(error.to_string()))?;
    let start: u64 = before + 1 + u64::from_le_bytes(random) % STEP_MAX;
    set(data_dir, start)?;
    Ok(start)
}

/// Overwrites the saved incarnation number in `data_dir` with `starts`. The incarnation number identifies a process
/// start and must increase with every start. A restore from a backup calls this function, because the restored cluster
/// state can contain higher numbers than the directory has recorded.
pub(crate) fn set(data_dir: &Path, starts: u64) -> io::Result<()> {
    crate::disk::write_atomic(&data_dir.join("starts"), &[starts.to_string().as_bytes()])
}

#[cfg(test)]
mod tests {
    #[test]
    fn every_start_has_a_higher_number() {
        let dir = tempfile::tempdir().unwrap();
        let numbers: Vec<u64> = (0..50).map(|_| super::next(dir.path()).unwrap()).collect();
        assert!(numbers[0] > 0 && numbers.is_sorted_by(|a, b| a < b), "{numbers:?}");
        super::set(dir.path(), numbers[0]).unwrap();
        assert_ne!(super::next(dir.path()).unwrap(), numbers[1], "a copy continues independently");
        std::fs::write(dir.path().join("starts"), "x").unwrap();
        assert!(super::next(dir.path()).is_err());
    }
}
