//! The code generator behind `make proto`. It writes `proto/src/messages/*.rs` from `proto/proto/*.proto`.
//!
//! The generator is pure Rust and does not need `protoc`. With `--check`, it writes nothing and fails if a generated
//! file is out of date.

use std::error::Error;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};

/// The protocol files, each with an attribute for the one lint that its generated code violates.
const FILES: [(&str, &str); 2] = [
    (
        "ledger",
        "#![expect(unreachable_pub, reason = \"generated: prost makes everything pub\")]",
    ),
    ("peer", "#![expect(missing_docs, reason = \"generated from proto/peer.proto, where the comments stand\")]"),
];

fn main() -> Result<ExitCode, Box<dyn Error>> {
    let check = std::env::args().nth(1).is_some_and(|flag| flag == "--check");
    let proto = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let mut stale = false;
    for (name, lints) in FILES {
        let made = generate(&proto, name, lints)?;
        let path = proto.join(format!("src/messages/{name}.rs"));
        if !check {
            std::fs::write(path, made)?;
        } else if std::fs::read_to_string(&path).ok().as_deref() != Some(made.as_str()) {
            eprintln!("proto/src/messages/{name}.rs is not what proto/proto/{name}.proto gives: run `make proto`");
            stale = true;
        }
    }
    Ok(if stale { ExitCode::FAILURE } else { ExitCode::SUCCESS })
}

/// Generates the Rust module for one protocol file and formats it with the project's rustfmt settings.
fn generate(proto: &Path, name: &str, lints: &str) -> Result<String, Box<dyn Error>> {
    let out = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("target/out").join(name);
    std::fs::create_dir_all(&out)?;
    let source = proto.join("proto");
    let files = protox::compile([format!("{name}.proto")], [&source])?;
    let mut builder = tonic_prost_build::configure().out_dir(&out);
    if name != "ledger" {
        builder = builder.extern_path(".tokligence.ledger.v1", "crate::pb");
        // The body of a setting may be a secret, so `proto/src/redacted_debug.rs` implements `Debug` by hand.
        builder = builder.skip_debug([".tokligence.peer.v1.Setting"]);
    }
    builder.compile_fds(files)?;
    let path = out.join(format!("tokligence.{name}.v1.rs"));
    let body = std::fs::read_to_string(&path)?;
    let head = format!("//! Made by `make proto` from `proto/{name}.proto`; changes go there.\n\n{lints}\n\n");
    std::fs::write(&path, head + &body)?;
    let formatted = Command::new("rustfmt")
        .args(["--edition", "2024", "--config-path"])
        .arg(proto.join("../rustfmt.toml"))
        .arg(&path)
        .status()?;
    if !formatted.success() {
        return Err("rustfmt failed".into());
    }
    Ok(std::fs::read_to_string(&path)?)
}
