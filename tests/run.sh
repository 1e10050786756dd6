#!/bin/sh
# Runs every test. A failure is final, with one exception: a test that is listed in timing-tests.txt, and that failed only on an
# assertion whose message starts with "timing bound missed", is rerun once, alone. Every rerun is reported.
set -u
CARGO=${CARGO:-cargo}
LIST=${TIMING_TESTS:-$(dirname "$0")/timing-tests.txt}
CONFIG=$(dirname "$0")/nextest.toml
MARKER='timing bound missed'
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

fail() {
	echo "FAILED: $*" >&2
	exit 1
}

# Runs the tests with these arguments, copies the output to $dir/log, and returns cargo's exit code.
run_tests() {
	{ $CARGO nextest run --workspace --config-file "$CONFIG" --color never "$@" 2>&1; echo $? >"$dir/status"; } | tee "$dir/log"
	return "$(cat "$dir/status")"
}

# Prints the failed tests in which every panic was a missed timing bound.
timing_failures() {
	awk -v marker="$MARKER" '
		function finish() { if (name != "" && panics > 0 && panics == marked) print name; name = ""; panics = marked = 0 }
		/^ *Summary \[/ { exit }
		/^ *[A-Z][A-Z0-9 +-]* \[[ >]*[0-9.]+s\] / { finish(); if ($1 == "FAIL") name = $NF; next }
		{ sub(/^ +/, "") }
		after_panic && index($0, marker) == 1 { marked++ }
		{ after_panic = 0 }
		/^thread .* panicked at / { panics++; after_panic = 1 }
		END { finish() }' "$dir/log"
}

# Prints how many tests ran and how many passed. Prints nothing if the run was incomplete.
summary() {
	sed -n 's/^ *Summary \[.*\] \([0-9]*\) tests\{0,1\} run: \([0-9]*\) passed.*/\1 \2/p' "$dir/log"
}

grep -v -e '^#' -e '^$' "$LIST" >"$dir/entries"
[ $? -le 1 ] || fail "cannot read $LIST"
$CARGO test --workspace --tests -- --list >"$dir/tests" || fail "cannot build and list the tests"
while read -r name reason; do
	[ -n "$reason" ] || fail "$LIST gives no reason for $name"
	grep -qxF "$name: test" "$dir/tests" || fail "$LIST lists $name, but there is no such test"
	echo "$name"
done <"$dir/entries" >"$dir/listed"

run_tests
status=$?
# The optional argument is a file that receives the ten slowest tests.
[ $# -eq 0 ] || sed -n 's/^ *PASS \[ *\([0-9]*\)\.[0-9]*s\] .* \([^ ]*\)$/  \1 s  \2/p' "$dir/log" | sort -rn | head -n 10 >"$1"
[ "$status" -ne 0 ] || exit 0

failed=$(summary | awk '{ total += $1 - $2 } END { print total + 0 }')
[ "$failed" -gt 0 ] || fail "the test run did not finish; nothing was rerun"
names=$(timing_failures | grep -xF -f "$dir/listed")
eligible=$(printf '%s' "$names" | grep -c .)
[ "$eligible" -eq "$failed" ] ||
	fail "$((failed - eligible)) of $failed failures are not missed timing bounds of tests in $LIST; nothing was rerun"

# shellcheck disable=SC2086 # one word for each name
printf '\n######## RERUN: %s missed a timing bound and will run once more, alone ########\n' $names >&2
# shellcheck disable=SC2086
run_tests --test-threads 1 -- --exact $names || fail "the rerun failed too:" $names
passed=$(summary | awk '{ total += $2 } END { print total + 0 }')
[ "$passed" -ge "$failed" ] || fail "the rerun ran only $passed of $failed tests"
# shellcheck disable=SC2086
printf '######## RERUN: %s passed only on its second attempt ########\n' $names | tee -a "${RERUN_LOG:-/dev/null}" >&2
