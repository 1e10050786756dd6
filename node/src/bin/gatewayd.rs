//! The daemon's entry point. The implementation is in `node/src/daemon.rs`.

use gateway_config::catalog::BuiltInFiles;
use std::process::ExitCode;

/// jemalloc keeps little unused memory on a busy node. Builds for macOS are only for development, and use the system
/// allocator.
#[cfg(all(target_os = "linux", feature = "jemalloc"))]
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

const CATALOG: BuiltInFiles = BuiltInFiles {
    rules: include_str!("../../../config/catalog/rules.toml"),
    models: include_str!("../../../config/catalog/models.txt"),
    corrections: include_str!("../../../config/catalog/corrections.txt"),
};

fn main() -> ExitCode {
    CATALOG.install();
    node::daemon::main(build_commit::version!(), build_commit::commit!())
}
