"""Records a node that was killed with open reservations, and with usage records that are only in its journal.

tests/it/storage_compat/killed.rs calculates the right totals from the numbers in this file.
"""

import json
import signal
import sqlite3
from contextlib import closing
from datetime import UTC, datetime
from pathlib import Path

from recorded_node import RecordedNode

SHIPPED = 5
UNSHIPPED = 7
OPEN = 3


def wait_for_snapshot(node: RecordedNode) -> None:
    """Appends log entries until the node has written a new snapshot."""
    earlier = node.snapshots()
    while node.snapshots() <= earlier:
        node.cli("model circuit open quick")
        node.cli("model circuit close quick")


def record(node: RecordedNode, to: Path) -> None:
    with node.running(signal.SIGKILL):
        node.cli("team create core --tokens-per-month 900000 --budget-usd 500")
        node.cli("user create ann --email ann@example.com --team core --budget-usd-per-day 20")
        node.cli("model price set slow --input-price 3 --output-price 15")
        node.create_key("app", "--user ann --tokens-per-day 50000 --budget-usd 25")
        for _ in range(SHIPPED):
            node.chat("app", "slow").expect(200)
        node.wait_for_usage(SHIPPED)
        # One reservation is older than the latest snapshot, and the others are newer.
        node.open_reservation("app")
        wait_for_snapshot(node)
        # While this connection has the write lock, the node cannot ship its journal.
        database = sqlite3.connect(node.data / "identity.db", timeout=60)
        database.execute("BEGIN IMMEDIATE")
        for _ in range(OPEN - 1):
            node.open_reservation("app")
        for _ in range(UNSHIPPED):
            node.chat("app", "slow").expect(200)
    with closing(database):
        # Closing the connection first would empty the write-ahead log that the node left.
        node.pack(to / "killed.tgz")
        assert database.execute("SELECT count(*) FROM usage_entries").fetchall() == [(SHIPPED,)]
    (to / "boot_id").write_text(Path("/proc/sys/kernel/random/boot_id").read_text())
    killed = {"at": f"{datetime.now(UTC):%Y-%m-%dT%H:%M:%SZ}", "keys": node.keys}
    (to / "killed.json").write_text(json.dumps(killed, indent=2) + "\n")
