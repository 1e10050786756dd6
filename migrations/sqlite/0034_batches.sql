-- Expands: files, batches and their lines. What files hold is on the disks of nodes, or in a bucket.

-- `owner` is the key, or the key with the person behind it. `bytes` is null while a file is written. One that was deleted has expired; its row
-- stays for a while, so that a node which was down learns of it.
CREATE TABLE batch_files (
    id         BLOB PRIMARY KEY NOT NULL,
    owner      BLOB NOT NULL,
    key_id     BLOB NOT NULL,
    purpose    TEXT NOT NULL,
    filename   TEXT NOT NULL,
    bytes      INTEGER,
    created_at INTEGER NOT NULL,
    expires_at INTEGER NOT NULL,
    purged_at  INTEGER
) STRICT;
CREATE INDEX batch_files_of_owners ON batch_files (owner, id);
CREATE INDEX batch_files_of_keys ON batch_files (key_id, expires_at);
CREATE INDEX batch_files_ends ON batch_files (purged_at, expires_at);

-- `terms` is what was asked for, sealed; `progress` is JSON, and changes under the lock of this row, as all lines of the batch do.
CREATE TABLE batches (
    id         BLOB PRIMARY KEY NOT NULL,
    owner      BLOB NOT NULL,
    key_id     BLOB NOT NULL,
    dialect    TEXT NOT NULL,
    session_id BLOB,
    model      TEXT NOT NULL,
    input_file BLOB NOT NULL,
    created_at INTEGER NOT NULL,
    kept_until INTEGER,
    terms      BLOB NOT NULL,
    progress   TEXT NOT NULL
) STRICT;
CREATE INDEX batches_of_owners ON batches (owner, dialect, id);
CREATE INDEX batches_of_sessions ON batches (session_id);
-- It is null until the batch has ended.
CREATE INDEX batches_ends ON batches (kept_until);

-- Lines of batches that have not ended. `state`: 0 waits, 1 is with `worker`, 2 has its answer, 3 has an error, 4 was lost twice. `remote` is
-- the batch at a provider that has the line, and empty for one that came back from there without an answer.
CREATE TABLE batch_lines (
    batch_id  BLOB NOT NULL,
    line      INTEGER NOT NULL,
    custom_id TEXT NOT NULL,
    start     INTEGER NOT NULL,
    bytes     INTEGER NOT NULL,
    state     INTEGER NOT NULL DEFAULT 0,
    worker    INTEGER NOT NULL DEFAULT 0,
    was_lost  INTEGER NOT NULL DEFAULT 0,
    is_sent   INTEGER NOT NULL DEFAULT 0,
    remote    TEXT,
    result    BLOB,
    PRIMARY KEY (batch_id, line)
) STRICT;
CREATE INDEX batch_lines_waiting ON batch_lines (batch_id, state, line) WHERE state = 0;
CREATE INDEX batch_lines_taken ON batch_lines (batch_id, state, worker) WHERE state = 1;
