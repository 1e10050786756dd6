//! The CLI's entry point.

use std::process::ExitCode;

fn main() -> ExitCode {
    // `gateway bench` needs a socket for each request in flight, and the default limit on macOS is only 256.
    base::os::raise_open_file_limit();
    cli::main(build_commit::version!())
}
