#!/bin/sh
# Runs the Rust tests with nextest, which receives the arguments. No test is rerun.
set -u
HERE=$(cd "$(dirname "$0")" && pwd)
dir=$(mktemp -d)
memory=
trap 'rm -rf "$dir" "$memory"' EXIT

# Most tests wait for timers, so three of them can share two CPUs. More would make cluster tests miss their timeouts.
export NEXTEST_TEST_THREADS="${NEXTEST_TEST_THREADS:-$(($(getconf _NPROCESSORS_ONLN) * 3 / 2))}"

# A sync to a busy disk can take longer than an election timeout, so the tests keep their files in memory if possible.
if [ -z "${TMPDIR:-}" ] && [ "$(df -Pk /dev/shm 2>/dev/null | awk 'NR == 2 { free = $4 } END { print free + 0 }')" -ge 4194304 ] &&
	! grep -q ' /dev/shm .*noexec' /proc/mounts; then
	memory=$(mktemp -d /dev/shm/tests.XXXXXX)
	# PostgreSQL runs as another user.
	chmod 1777 "$memory"
	export TMPDIR="$memory"
fi

{
	${CARGO:-cargo} nextest run --workspace --config-file "$HERE/nextest.toml" --color never \
		--config "target.'cfg(unix)'.runner = ['$HERE/avoid-midnight.sh']" "$@" 2>&1
	echo $? >"$dir/status"
} | tee "$dir/log"

# .ci/run prints this file.
mkdir -p "$HERE/../data"
sed -n 's/^ *PASS \[ *\([0-9]*\)\.[0-9]*s\] .* \([^ ]*\)$/  \1 s  \2/p' "$dir/log" | sort -rn | head -n 10 \
	>"$HERE/../data/slowest-tests.txt"
exit "$(cat "$dir/status")"
