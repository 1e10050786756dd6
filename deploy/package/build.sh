#!/bin/sh
# Part of `make dist`: a tarball and a Debian package with both programs of the gateway, and a tarball with the marketplace, for this machine's
# processor and glibc 2.31 or later.
#
# PROFILE=release is quicker to build and makes slower programs. TARGET is where they are put (target/packages).
set -eu
cd "$(dirname "$0")/../.."
PROFILE=${PROFILE:-dist}
OUT=${TARGET:-target/packages}
CARGO=${CARGO:-cargo}
VERSION=$(sed -n 's/^version = "\(.*\)"/\1/p' Cargo.toml | head -n 1)
MACHINE=$(uname -m)
TRIPLE=$MACHINE-unknown-linux-gnu
NAME=tokligence-gateway-$VERSION-$MACHINE-linux
# The same sources and the same profile of what they do give the same files.
SOURCE_DATE_EPOCH=$(git log -1 --format=%ct 2>/dev/null || date +%s)
export SOURCE_DATE_EPOCH

say() { echo "$(date +%T)  $*"; }
need() { command -v "$1" >/dev/null || { echo "make dist needs $1: $2"; exit 1; }; }
need dpkg-deb "apt-get install dpkg"
need python3 "apt-get install python3 python3-venv"

if [ ! -x target/packaging/bin/cargo-zigbuild ]; then
    say "gets zig and cargo-zigbuild, which link against an older glibc than this machine's"
    python3 -m venv target/packaging
    target/packaging/bin/pip install --quiet --disable-pip-version-check 'ziglang==0.13.0' 'cargo-zigbuild==0.24.1'
fi
if [ "$PROFILE" = dist ]; then
    RUSTFLAGS=$(deploy/package/profile.sh)
    export RUSTFLAGS
fi
say "builds both programs (profile $PROFILE); from nothing that takes 20 minutes on two cores"
OLD_GLIBC=$PWD/deploy/package/cc.sh
env "CARGO_TARGET_$(echo "$TRIPLE" | tr a-z- A-Z_)_LINKER=$OLD_GLIBC" "CC_$(echo "$TRIPLE" | tr - _)=$OLD_GLIBC" \
    "$CARGO" build --quiet --locked --profile "$PROFILE" --target "$TRIPLE" --package tokligence-node
BUILT=${CARGO_TARGET_DIR:-target}/$TRIPLE/$PROFILE
case "${RUSTFLAGS:-}" in *-Cprofile-use=*) deploy/package/profile.sh --used-by "$BUILT/gatewayd" ;; esac
# It is not on the way of requests. With other flags all that both use would be built once more.
env "CARGO_TARGET_$(echo "$TRIPLE" | tr a-z- A-Z_)_LINKER=$OLD_GLIBC" "CC_$(echo "$TRIPLE" | tr - _)=$OLD_GLIBC" \
    "$CARGO" build --quiet --locked --profile "$PROFILE" --target "$TRIPLE" --package tokligence-marketplace

say "puts the files together"
TREE=$(mktemp -d)
trap 'rm -rf "$TREE"' EXIT
USR=$TREE/deb/usr
mkdir -p "$OUT" "$USR/bin" "$USR/share/man/man1" "$USR/share/doc/tokligence-gateway" "$USR/share/bash-completion/completions" \
    "$USR/share/zsh/vendor-completions" "$USR/share/fish/vendor_completions.d" "$USR/lib/systemd/system" "$TREE/deb/DEBIAN"
rm -f "$OUT"/*
for program in gatewayd gateway; do
    strip --strip-all -o "$USR/bin/$program" "$BUILT/$program"
    "$USR/bin/$program" man "$USR/share/man/man1"
done
gzip --no-name --best "$USR"/share/man/man1/*
"$USR/bin/gateway" completions bash >"$USR/share/bash-completion/completions/gateway"
"$USR/bin/gateway" completions zsh >"$USR/share/zsh/vendor-completions/_gateway"
"$USR/bin/gateway" completions fish >"$USR/share/fish/vendor_completions.d/gateway.fish"
sed 's#/usr/local/bin/#/usr/bin/#g' deploy/systemd/tokligence-gateway.service >"$USR/lib/systemd/system/tokligence-gateway.service"
python3 deploy/package/materials.py "$CARGO" "$TRIPLE" "$OUT/$NAME.cdx.json" "$USR/share/doc/tokligence-gateway/copyright"

# The tarball has the same files as the package, below one folder.
mkdir "$TREE/$NAME"
cp -R "$USR/bin" "$USR/share" "$TREE/$NAME"
mkdir "$TREE/$NAME/systemd"
cp deploy/systemd/tokligence-gateway.service "$TREE/$NAME/systemd"
cp config/default.toml README.md "$TREE/$NAME"
tar --create --gzip --file "$OUT/$NAME.tar.gz" --directory "$TREE" --sort=name --owner=0 --group=0 --numeric-owner \
    --mtime="@$SOURCE_DATE_EPOCH" "$NAME"

MARKET=tokligence-marketplace-$VERSION-$MACHINE-linux
mkdir -p "$TREE/$MARKET/bin"
strip --strip-all -o "$TREE/$MARKET/bin/tokligence-marketplace" "$BUILT/tokligence-marketplace"
cp docs/routing/marketplace.md LICENSE "$TREE/$MARKET"
tar --create --gzip --file "$OUT/$MARKET.tar.gz" --directory "$TREE" --sort=name --owner=0 --group=0 --numeric-owner \
    --mtime="@$SOURCE_DATE_EPOCH" "$MARKET"

ARCHITECTURE=$(dpkg --print-architecture)
cat >"$TREE/deb/DEBIAN/control" <<CONTROL
Package: tokligence-gateway
Version: $VERSION
Architecture: $ARCHITECTURE
Maintainer: Tokligence Gateway
Installed-Size: $(du --summarize --block-size=1024 "$USR" | cut -f 1)
Depends: libc6 (>= 2.31), passwd
Recommends: ca-certificates
Section: net
Priority: optional
Description: one endpoint in front of every LLM, with limits that hold
 Speaks the protocols of OpenAI, Anthropic and Gemini. Several nodes keep limits, quotas
 and priorities exactly, while one of them fails.
CONTROL
for script in postinst prerm; do
    install -m 755 "deploy/package/$script" "$TREE/deb/DEBIAN/$script"
done
dpkg-deb --root-owner-group -Zxz --build "$TREE/deb" "$OUT/tokligence-gateway_${VERSION}_$ARCHITECTURE.deb" >/dev/null
(cd "$OUT" && sha256sum -- * >SHA256SUMS)
say "done"
ls -lh "$OUT"
