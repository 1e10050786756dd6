//! Tests the binary in the way that a new user runs it.

#![cfg(test)]

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::process::{Child, Command, Stdio};

const PROGRAM: &str = env!("CARGO_BIN_EXE_tokligence-marketplace");

struct Running(Child);

impl Drop for Running {
    fn drop(&mut self) {
        // The process might already have exited.
        let _ = (self.0.kill(), self.0.wait());
    }
}

/// Starts the `dev` command, and returns the process and its address.
fn dev(dir: &std::path::Path) -> (Running, String) {
    let mut program = Command::new(PROGRAM);
    let program = program.args(["dev", "--listen", "127.0.0.1:0", "--data-dir"]).arg(dir);
    let mut child = program.stdout(Stdio::piped()).stderr(Stdio::null()).spawn().unwrap();
    let mut first = String::new();
    BufReader::new(child.stdout.take().unwrap()).read_line(&mut first).unwrap();
    let address = first.split("http://").nth(1).unwrap_or_else(|| panic!("{first}")).split(". ").next().unwrap();
    (Running(child), address.to_owned())
}

fn call(address: &str, method: &str, path: &str, key: &str, body: &str) -> String {
    let mut stream = TcpStream::connect(address).unwrap();
    let head = format!("{method} {path} HTTP/1.1\r\nhost: x\r\nconnection: close\r\nauthorization: Bearer {key}\r\n");
    write!(stream, "{head}content-length: {}\r\n\r\n{body}", body.len()).unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).unwrap();
    answer
}

#[test]
fn dev_creates_keys_keeps_data_and_shuts_down_cleanly() {
    let dir = tempfile::tempdir().unwrap();
    let (mut running, address) = dev(dir.path());
    let key = std::fs::read_to_string(dir.path().join("admin-key")).unwrap();
    assert!(call(&address, "PUT", "/models/llama", &key, "").starts_with("HTTP/1.1 200"));
    assert!(call(&address, "GET", "/models", "wrong", "").starts_with("HTTP/1.1 401"));
    let stop = Command::new("kill").args(["-TERM", &running.0.id().to_string()]).status().unwrap();
    assert!(stop.success() && running.0.wait().unwrap().success());
    let (_running, address) = dev(dir.path());
    assert!(call(&address, "GET", "/models", &key, "").ends_with(r#"{"models":["llama"]}"#));
}

#[test]
fn a_missing_setting_gives_one_message_with_the_fix() {
    let ran = Command::new(PROGRAM).arg("serve").env_clear().output().unwrap();
    let said = String::from_utf8(ran.stderr).unwrap();
    assert_eq!(ran.status.code(), Some(2));
    assert!(
        said.contains("admin_key: is required and must be at least 16 characters long; generate one with `tokligence-marketplace keys`"),
        "{said}"
    );
}
