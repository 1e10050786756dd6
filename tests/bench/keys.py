"""Fills a gateway's SQLite database with API keys: keys.py DATABASE COUNT FILE TOKENS_PER_DAY [RPM BUDGET_NANO_USD]

FILE gets the keys in clear; 0 is no limit. Over the admin API each would be a change of its own, synced to the disk; here they are one.
"""

import hashlib
import os
import sqlite3
import sys

database, count, file, quota = sys.argv[1], int(sys.argv[2]), sys.argv[3], int(sys.argv[4])
rpm, budget = map(int, sys.argv[5:] or ("0", "0"))
keys = [f"tok_{number:043}" for number in range(count)]
hashes = [hashlib.sha256(key.encode()).digest() for key in keys]
with sqlite3.connect(database, timeout=30) as change:
    change.executemany(
        "INSERT INTO api_keys (id, key_hash, key_prefix, name, created_at) VALUES (?, ?, ?, ?, ?)",
        ((os.urandom(16), hash, key[:12], f"bench {number}", number) for number, (key, hash) in enumerate(zip(keys, hashes))),
    )
    change.executemany(
        "INSERT INTO token_metadata (token_hash, tier, priority, priority_ceiling, quota_limit, rpm, budget_nano_usd, created_at, updated_at)"
        " VALUES (?, 'standard', 5, 5, ?, ?, ?, 1, 1)",
        ((hash, quota, rpm, budget) for hash in hashes),
    )
with open(file, "w") as out:
    out.writelines(key + "\n" for key in keys)
