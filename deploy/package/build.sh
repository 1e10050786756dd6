#!/bin/sh
# `make dist`: compiles the programs for this machine's platform, then assembles the packages from them.
#
#   PROFILE=release  Compile without profile-guided optimization, which saves one build.
#   BIN=DIR          Package the gatewayd and gateway in DIR instead of compiling them.
#   GLIBC=VERSION    Declare a minimum glibc version other than 2.31, for programs in BIN that need it.
#   TARGET=DIR       Write the packages to DIR instead of target/packages.
set -eu
cd "$(dirname "$0")/../.."

# Check the assembly tools first, so that a missing tool does not waste a long build.
require() {
    command -v "$1" >/dev/null || { echo "make dist requires $1. Install $2, then try again." >&2; exit 2; }
}
require python3 "Python 3.10 or later"
if [ "$(uname -s)" = Linux ]; then
    require dpkg-deb "the dpkg package"
    require objdump "the binutils package"
fi
tools=target/packaging
[ -x $tools/bin/pip ] || python3 -m venv $tools
$tools/bin/pip install --quiet --disable-pip-version-check --requirement deploy/package/requirements.txt

programs=${BIN:-$(deploy/package/compile.sh)}
exec $tools/bin/python -B deploy/package/assemble.py "$programs" "${TARGET:-target/packages}" ${GLIBC:+--glibc "$GLIBC"}
