#!/bin/sh
# Compiles the programs for `make dist`, and prints the directory that contains them. build.sh creates the virtual
# environment in target/packaging first.
set -eu
cd "$(dirname "$0")/../.."
profile=${PROFILE:-dist}
triple=$(rustc --print host-tuple)
programs=${CARGO_TARGET_DIR:-target}/$triple/$profile
[ "$profile" != dev ] || programs=${programs%dev}debug
# C compilers use this time instead of the current time, so that the build is reproducible.
SOURCE_DATE_EPOCH=${SOURCE_DATE_EPOCH:-$(git log -1 --format=%ct 2>/dev/null || date +%s)}
export SOURCE_DATE_EPOCH

# build PACKAGE [NAME=VALUE]...
build() {
    packages=$1
    shift
    echo "$(date +%T)  Compiling $packages with the $profile profile" >&2
    # shellcheck disable=SC2046,SC2086 # one option for each package
    env "$@" "${CARGO:-cargo}" build --locked --profile "$profile" --target "$triple" $(printf -- '-p %s ' $packages) >&2
}

case $triple in
*-apple-darwin)
    # macOS is for development, so it does not get profile-guided optimization or the marketplace.
    build "tokligence-node tokligence-cli" MACOSX_DEPLOYMENT_TARGET=11.0
    ;;
*-linux-gnu)
    target/packaging/bin/pip install --quiet --disable-pip-version-check ziglang==0.13.0 cargo-zigbuild==0.24.1 >&2
    if [ "$profile" = dist ]; then
        RUSTFLAGS=$(deploy/package/profile.sh)
        export RUSTFLAGS
    fi
    cc=$PWD/deploy/package/cc.sh
    set -- "CARGO_TARGET_$(echo "$triple" | tr a-z- A-Z_)_LINKER=$cc" "CC_$(echo "$triple" | tr - _)=$cc"
    build "tokligence-node tokligence-cli" "$@"
    case ${RUSTFLAGS:-} in *-Cprofile-use=*) deploy/package/profile.sh --used-by "$programs/gatewayd" >&2 ;; esac
    # The marketplace does not need the profile, but other flags would rebuild the dependencies that it shares.
    build tokligence-marketplace "$@"
    ;;
*)
    echo "make dist does not support $triple. Build on Linux with glibc or on macOS." >&2
    exit 2
    ;;
esac
echo "$programs"
