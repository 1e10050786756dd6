#!/bin/sh
# Runs a command, but first waits for midnight UTC if the command could still be running then. Daily quotas reset at
# midnight and reports start a new day, so a test that spans it would fail.
DAY=86400
# No test of `make test` takes this many seconds.
MARGIN=180

left=$((DAY - $(date +%s) % DAY))
if [ "$left" -le "$MARGIN" ]; then
    echo "Waiting $left s for midnight UTC." >&2
    sleep $((left + 1))
fi
exec "$@"
