//! Tells the tests where the programs are. Cargo provides this only for programs of the same package.

use std::path::PathBuf;

fn main() {
    let out_dir = PathBuf::from(std::env::var_os("OUT_DIR").expect("cargo sets OUT_DIR"));
    // The output folder is PROGRAMS/build/PACKAGE/out.
    let programs = out_dir.ancestors().nth(3).expect("the output folder is inside the profile's folder");
    println!("cargo::rustc-env=PROGRAMS={}", programs.display());
    println!("cargo::rerun-if-changed=build.rs");
}
