#!/bin/sh
# Type-checks and lints gatewayd and gateway for macOS on a Linux machine. Zig compiles the dependencies' C code.
# This does not link the programs, because linking needs the frameworks in Apple's SDK.
set -eu
cd "$(dirname "$0")/../.."
target=${TARGET:-aarch64-apple-darwin}

if [ ! -d "$(rustc --print target-libdir --target "$target")" ]; then
    echo "Rust's standard library for $target is not installed. Install it with: rustup target add $target" >&2
    exit 2
fi
if ! command -v cargo-zigbuild >/dev/null; then
    tools=$PWD/target/macos-tools
    [ -x "$tools/bin/pip" ] || python3 -m venv "$tools"
    "$tools/bin/pip" install --quiet --disable-pip-version-check ziglang==0.17.1 cargo-zigbuild==0.24.1
    PATH=$tools/bin:$PATH
fi
cargo-zigbuild clippy --locked --profile try --target "$target" -p tokligence-node -p tokligence-cli -- -D warnings
