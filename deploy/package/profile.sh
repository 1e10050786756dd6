#!/usr/bin/env bash
# Records a profile of a busy gateway for profile-guided optimization, which saves a quarter of the CPU time per
# request, and prints the flags for rustc. If the LLVM tools are missing, it prints a warning and only RUSTFLAGS. The
# data is valid for one Cargo profile and one target:
#
#   RUSTFLAGS=$(deploy/package/profile.sh) cargo build --profile dist --target "$(rustc --print host-tuple)"
#
# rustc silently ignores data that does not match. `--used-by PROGRAM` fails if PROGRAM was built without the data.
#
# https://doc.rust-lang.org/rustc/profile-guided-optimization.html
set -euo pipefail
cd "$(dirname "$0")/../.."
TRIPLE=$(rustc --print host-tuple)
TARGET=$(realpath -m "${CARGO_TARGET_DIR:-target}")
OUT=$TARGET/profile
LLVM=$(rustc --version --verbose | sed -n 's/^LLVM version: \([0-9]*\).*/\1/p')

say() { echo "$(date +%T)  $*" >&2; }

# llvm-profdata must have the same LLVM version as rustc.
merge=""
rustup_tool=$(rustc --print sysroot)/lib/rustlib/$TRIPLE/bin/llvm-profdata
for tool in "${LLVM_PROFDATA:-}" "$rustup_tool" "llvm-profdata-$LLVM"; do
    if [ -z "$merge" ] && command -v "$tool" >/dev/null; then merge=$tool; fi
done
if [ -z "$merge" ]; then
    say "Warning: llvm-profdata for LLVM $LLVM is missing, so the build skips profile-guided optimization."
    say "Requests will use about a third more CPU time. To install the tool, run: rustup component add llvm-tools"
    echo "${RUSTFLAGS:-}"
    exit
fi

if [ "${1:-}" = --used-by ]; then
    names() { grep -o '_ZN[^:]*E' | sort -u; }
    counted=$("$merge" show --all-functions "$OUT/gatewayd.profdata" | names)
    used=$(comm -12 <(echo "$counted") <(nm "$2" | names) | wc -l)
    # Normally more than half of the profiled functions are in the program. The others are inlined.
    if [ "$used" -lt $(($(echo "$counted" | wc -l) / 4)) ]; then
        say "$2 was built without profile-guided optimization: only $used of its functions match the profile."
        say "Use the same Cargo profile and target for both builds, and run Cargo without a wrapper."
        exit 1
    fi
    exit
fi

newer=$(find . \( -name target -o -name data -o -name .git \) -prune -o \
    \( -name '*.rs' -o -name Cargo.toml -o -name Cargo.lock \) \
    -newer "$OUT/gatewayd.profdata" -print -quit 2>/dev/null || true)
if [ ! -s "$OUT/gatewayd.profdata" ] || [ -n "$newer" ]; then
    say "Compiling an instrumented gateway. The first build takes about 15 minutes on two cores"
    rm -rf "${OUT:?}/counts" "${OUT:?}/bin"
    mkdir -p "$OUT/counts" "$OUT/bin"
    # Symbol names depend on the Cargo profile, so both builds use `dist`. Turning off LTO halves the build time.
    RUSTFLAGS="${RUSTFLAGS:-} -Cprofile-generate=$OUT/counts -Clto=off -Clinker-plugin-lto=no" \
        "${CARGO:-cargo}" build --quiet --locked \
        --profile dist --target "$TRIPLE" -p tokligence-node -p tokligence-cli -p tokligence-test-support --bins >&2
    cp "$TARGET/$TRIPLE"/dist/{gateway,scripted-upstream} "$OUT/bin"
    cp "$TARGET/$TRIPLE/dist/gatewayd" "$OUT/bin/counting"
    # Record a profile only for the gateway, not for the CLI or the mock provider.
    printf '#!/bin/sh\nLLVM_PROFILE_FILE="%s/%%p.profraw" exec "%s/counting" "$@"\n' "$OUT/counts" "$OUT/bin" \
        >"$OUT/bin/gatewayd"
    chmod +x "$OUT/bin/gatewayd"
    say "Recording a profile of typical traffic"
    LLVM_PROFILE_FILE=/dev/null BENCH_BIN=$OUT/bin bash tests/bench/typical.sh
    "$merge" merge --sparse --output "$OUT/gatewayd.profdata" "$OUT"/counts/*.profraw
    rm -rf "${OUT:?}/counts" "${OUT:?}/bin"
fi
echo "${RUSTFLAGS:-} -Cprofile-use=$OUT/gatewayd.profdata"
