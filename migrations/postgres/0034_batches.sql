-- Expands: files, batches and their lines. What files hold is on the disks of nodes, or in a bucket.

-- `owner` is the key, or the key with the person behind it. `bytes` is null while a file is written. One that was deleted has expired; its row
-- stays for a while, so that a node which was down learns of it.
CREATE TABLE batch_files (
    id         BYTEA PRIMARY KEY NOT NULL,
    owner      BYTEA NOT NULL,
    key_id     BYTEA NOT NULL,
    purpose    TEXT NOT NULL,
    filename   TEXT NOT NULL,
    bytes      BIGINT,
    created_at BIGINT NOT NULL,
    expires_at BIGINT NOT NULL,
    purged_at  BIGINT
);
CREATE INDEX batch_files_of_owners ON batch_files (owner, id);
CREATE INDEX batch_files_of_keys ON batch_files (key_id, expires_at);
CREATE INDEX batch_files_ends ON batch_files (purged_at, expires_at);

-- `terms` is what was asked for, sealed; `progress` is JSON, and changes under the lock of this row, as all lines of the batch do.
CREATE TABLE batches (
    id         BYTEA PRIMARY KEY NOT NULL,
    owner      BYTEA NOT NULL,
    key_id     BYTEA NOT NULL,
    dialect    TEXT NOT NULL,
    session_id BYTEA,
    model      TEXT NOT NULL,
    input_file BYTEA NOT NULL,
    created_at BIGINT NOT NULL,
    kept_until BIGINT,
    terms      BYTEA NOT NULL,
    progress   TEXT NOT NULL
);
CREATE INDEX batches_of_owners ON batches (owner, dialect, id);
CREATE INDEX batches_of_sessions ON batches (session_id);
-- It is null until the batch has ended.
CREATE INDEX batches_ends ON batches (kept_until);

-- Lines of batches that have not ended. `state`: 0 waits, 1 is with `worker`, 2 has its answer, 3 has an error, 4 was lost twice. `remote` is
-- the batch at a provider that has the line, and empty for one that came back from there without an answer.
CREATE TABLE batch_lines (
    batch_id  BYTEA NOT NULL,
    line      BIGINT NOT NULL,
    custom_id TEXT NOT NULL,
    start     BIGINT NOT NULL,
    bytes     BIGINT NOT NULL,
    state     BIGINT NOT NULL DEFAULT 0,
    worker    BIGINT NOT NULL DEFAULT 0,
    was_lost  BIGINT NOT NULL DEFAULT 0,
    is_sent   BIGINT NOT NULL DEFAULT 0,
    remote    TEXT,
    result    BYTEA,
    PRIMARY KEY (batch_id, line)
);
CREATE INDEX batch_lines_waiting ON batch_lines (batch_id, state, line) WHERE state = 0;
CREATE INDEX batch_lines_taken ON batch_lines (batch_id, state, worker) WHERE state = 1;
