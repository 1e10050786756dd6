#!/bin/sh
# Installs the programs that the tests and the linters need, so that a missing one is found before anything compiles.
# Root installs system packages directly. Another user is asked first, or gets the command if there is no terminal.
set -eu
cd "$(dirname "$0")/.."

# Debian keeps nginx and PostgreSQL's server out of an ordinary user's path.
have() {
    for path in "/usr/sbin/$1" /usr/lib/postgresql/*/bin/"$1"; do
        [ ! -x "$path" ] || return 0
    done
    command -v "$1" >/dev/null
}

if ! have "${CARGO:-cargo}"; then
    echo "The tests need Rust. Install it from https://rustup.rs, and try again." >&2
    exit 2
fi

missing=""
# Usage: need PROGRAM PACKAGE
need() {
    have "$1" || missing="$missing $2"
}

need cc build-essential
need npm npm
need postgres postgresql
need redis-server redis-server
need nginx nginx-light
need chromedriver chromium-driver
need shellcheck shellcheck
need valgrind valgrind
python3 -c 'import ensurepip' 2>/dev/null || missing="$missing python3-venv"
# Only root can create the network namespaces that these tools work in.
if [ "$(id -u)" = 0 ]; then
    need nft nftables
    need ip iproute2
    need vde_switch vde-switch
    need wirefilter vde-wirefilter
fi

is_confirmed() {
    [ -t 0 ] && have sudo || return 1
    printf 'Install them with sudo and apt-get? [y/N] ' >&2
    read -r reply || return 1
    case $reply in
        [yY] | [yY][eE][sS]) return 0 ;;
        *) return 1 ;;
    esac
}

if [ -n "$missing" ]; then
    echo "The tests need these Debian packages:$missing" >&2
    install="apt-get update -q && DEBIAN_FRONTEND=noninteractive apt-get install -q -y --no-install-recommends$missing"
    if ! have apt-get; then
        echo "Install their equivalents with your package manager, and try again." >&2
        exit 2
    elif [ "$(id -u)" = 0 ]; then
        sh -c "$install"
    elif is_confirmed; then
        sudo sh -c "$install"
    else
        printf "To install everything, run:\n\n  sudo sh -c '%s' && make services\n\n" "$install" >&2
        exit 2
    fi
fi

"${CARGO:-cargo}" nextest --version >/dev/null 2>&1 || "${CARGO:-cargo}" install --locked cargo-nextest
# The sign-in tests use this certified OpenID provider.
if [ ! -d target/npm/node_modules/oidc-provider ]; then
    mkdir -p target/npm
    npm install --prefix target/npm --no-audit --no-fund --loglevel error oidc-provider@9
fi
