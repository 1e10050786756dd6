//! Hides the differences between Linux and macOS.
//!
//! The functions branch on a constant instead of `#[cfg]` wherever they can, so that a Linux build also compiles and
//! lints the macOS code. `tests/repository/src/portability.rs` lists the few other files that may depend on the
//! operating system.

mod linux_memory;
mod macos_kernel;

use macos_kernel::KernelValues;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use std::{env, fs, io};

const IS_MACOS: bool = cfg!(target_os = "macos");

/// Returns a warning for each value that the operating system does not report, with the effect on the node.
///
/// On macOS, the first call to a function of this module can block, so call this one before starting a runtime.
pub fn warnings() -> Vec<&'static str> {
    let no_boot_id = "the operating system reports no boot ID, so this node treats every restart as a reboot, and \
                      capacity that was in use before a restart is released later";
    let no_memory = "the operating system does not report the memory size, so the memory for request bodies has no \
                     default limit; set `http.max_bodies_mb`";
    let missing = [boot_id().is_empty().then_some(no_boot_id), memory_limit_bytes().is_none().then_some(no_memory)];
    missing.into_iter().flatten().collect()
}

/// Returns the ID of the machine's current boot, or an empty string if the system reports none. Source: `random(4)`.
pub(crate) fn boot_id() -> String {
    if IS_MACOS {
        return KernelValues::get().boot_id.clone();
    }
    fs::read_to_string("/proc/sys/kernel/random/boot_id").map(|id| id.trim().to_owned()).unwrap_or_default()
}

/// Returns the bytes of memory that this process can use: the machine's memory, or a lower container limit. Returns
/// `None` if the system reports neither.
pub fn memory_limit_bytes() -> Option<u64> {
    if IS_MACOS { KernelValues::get().memory_bytes } else { linux_memory::limit_bytes() }
}

/// Returns the number of files and sockets that this process has open, or 0 if the system does not report it. This
/// function can block.
pub fn open_file_count() -> usize {
    let count = |directory| fs::read_dir(directory).map_or(0, Iterator::count);
    if IS_MACOS {
        return count("/dev/fd");
    }
    // Since Linux 6.2, the directory's size is the number of open files. Listing 10,000 of them takes tens of
    // milliseconds.
    match fs::metadata("/proc/self/fd").map_or(0, |directory| directory.len()) {
        0 => count("/proc/self/fd"),
        open => open as usize,
    }
}

/// Raises the process's soft limit on open files as far as the system allows. Returns the resulting limit, or `None` if
/// there is no limit.
pub fn raise_open_file_limit() -> Option<u64> {
    let maximum = getrlimit(Resource::Nofile).maximum;
    let current = if IS_MACOS { Some(KernelValues::get().highest_open_file_limit(maximum)) } else { maximum };
    // On failure, the limit that the system administrator chose stays in effect.
    let _ = setrlimit(Resource::Nofile, Rlimit { current, maximum });
    getrlimit(Resource::Nofile).current
}

/// Prevents the system from writing this process's memory to disk after a crash.
pub fn disable_core_dumps() -> io::Result<()> {
    // Linux ignores the size limit if core dumps are piped to a program.
    #[cfg(target_os = "linux")]
    let disabled = rustix::process::set_dumpable_behavior(rustix::process::DumpableBehavior::NotDumpable);
    #[cfg(not(target_os = "linux"))]
    let disabled = setrlimit(Resource::Core, Rlimit { current: Some(0), maximum: Some(0) });
    Ok(disabled?)
}

/// Lowers the scheduling priority of the calling thread. This does nothing on macOS, where the same call would slow
/// down the whole process.
pub fn lower_thread_priority() {
    if !IS_MACOS {
        // On failure, the thread keeps its priority.
        let _ = rustix::process::nice(10);
    }
}

/// Returns whether the user who started this process is at a graphical desktop, and would see a browser window.
pub fn has_desktop() -> bool {
    let is_set = |name| env::var_os(name).is_some();
    if IS_MACOS { !is_set("SSH_CONNECTION") } else { is_set("DISPLAY") || is_set("WAYLAND_DISPLAY") }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn this_system_reports_its_boot_id_and_memory() {
        assert_eq!(warnings(), [""; 0]);
        assert_eq!(boot_id().len(), 36, "a boot ID is a UUID");
        assert!(memory_limit_bytes().unwrap() > 64 << 20);
    }

    #[test]
    fn the_raised_limit_allows_more_files_than_the_macos_default() {
        setrlimit(Resource::Nofile, Rlimit { current: Some(256), ..getrlimit(Resource::Nofile) }).unwrap();
        assert!(raise_open_file_limit().unwrap() >= 1_024);
        let files: Vec<_> = (0..300).map(|_| fs::File::open("/dev/null").unwrap()).collect();
        let count = open_file_count();
        assert!((300..400).contains(&count), "{count} files are reported while {} are open", files.len());
    }
}
