//! Tests of the program `gateway` that need no server.
//!
//! Cargo builds a package's programs only for that package's tests. This target has the same name as the integration
//! tests in `tests/it`, so that `cargo test --workspace --test it` builds the program for them.

use std::process::Command;

#[test]
fn the_help_of_a_command_lists_the_roles_that_can_run_it() {
    let output = Command::new(env!("CARGO_BIN_EXE_gateway")).args(["team", "delete", "--help"]).output().unwrap();
    let help = String::from_utf8(output.stdout).unwrap();
    assert!(output.status.success() && help.contains("Allowed roles: root_admin."), "{help}");
}
