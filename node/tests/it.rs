//! Tests of the program file `gatewayd`.
//!
//! Cargo builds a package's programs only for that package's tests. This target has the same name as the integration
//! tests in `tests/it`, so that `cargo test --workspace --test it` builds the program for them.

#[test]
fn release_builds_contain_no_fault_injection() {
    let mark = concat!("GATEWAYD_", "SABOTAGE");
    let program = std::fs::read(env!("CARGO_BIN_EXE_gatewayd")).unwrap();
    let contains = |text| regex::bytes::Regex::new(text).unwrap().is_match(&program);
    assert!(contains("gatewayd:"), "the program does not hold what it prints");
    assert!(!contains(mark), "this is a test build");
}
