//! Numbers the starts of a node, so that each life of its process has a number that only grows. Steps are drawn at random: a process that was
//! started from a copy of the data has another number than the next one of the original, and never passes for it.

use std::io;
use std::path::Path;

/// A step is at most so long: 2^44 starts have room.
const STEP_MAX: u64 = 1 << 20;

/// Notes one more start in the node's data directory, and gives its number.
///
/// Shape: the number in decimal digits, in the file `starts`.
///
/// # Errors
/// When the file cannot be read or written, or holds no number.
pub fn next(data_dir: &Path) -> io::Result<u64> {
    let path = data_dir.join("starts");
    let before = match std::fs::read_to_string(&path) {
        Ok(text) => text.trim().parse().map_err(|_| io::Error::other(format!("{} holds no number", path.display())))?,
        Err(error) if error.kind() == io::ErrorKind::NotFound => 0,
        Err(error) => return Err(error),
    };
    let mut random = [0; 8];
    getrandom::fill(&mut random).map_err(|error| io::Error::other(error.to_string()))?;
    let start: u64 = before + 1 + u64::from_le_bytes(random) % STEP_MAX;
    set(data_dir, start)?;
    Ok(start)
}

/// Says how many starts there were: a restored ledger knows of starts that this directory does not.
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
        assert_ne!(super::next(dir.path()).unwrap(), numbers[1], "a copy goes on by itself");
        std::fs::write(dir.path().join("starts"), "x").unwrap();
        assert!(super::next(dir.path()).is_err());
    }
}
