"""Prints the disk space per request in a node's data directory, which must use SQLite: disk.py DIRECTORY"""

import sqlite3
import sys
from pathlib import Path

data = Path(sys.argv[1])
database = sqlite3.connect(data / "identity.db")


def query(text: str) -> int:
    return int(database.execute(text).fetchone()[0])


def table_bytes(*patterns: str) -> int:
    """Returns the size of the matching tables and their indexes, including the unused space in their pages."""
    condition = " OR ".join(f"tbl_name LIKE '{pattern}'" for pattern in patterns)
    return query(f"SELECT sum(pgsize) FROM dbstat JOIN sqlite_schema USING (name) WHERE {condition}")


requests = query("SELECT count(*) FROM usage_entries")
key_minutes = query("SELECT count(*) FROM (SELECT DISTINCT key_id, started_at / 60000000 FROM usage_entries)")
journal = sum(file.stat().st_size for file in data.glob("usage/*.journal"))
minute_pages = query("SELECT sum(bytes) FROM stats_pages WHERE tier = 0")
print(
    f"{requests} requests; bytes per request: journal {journal // requests},",
    f"usage records {table_bytes('usage_%') // requests},",
    f"request log and decisions {table_bytes('decision_pages', 'request_log_%') // requests};",
    f"bytes of statistics per active key and minute: {minute_pages // key_minutes}",
)
