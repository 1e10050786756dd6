//! The CLI's entry point. The implementation is in `crates/admin/cli`.

use std::process::ExitCode;

fn main() -> ExitCode {
    cli::main()
}
