-- Expands: what was decided of each request, and what was given back of quotas.

-- Decisions of one node on requests that came within the same ten seconds, packed; slot counts tens of seconds since 1970.
CREATE TABLE decision_pages (
    slot INTEGER NOT NULL,
    node INTEGER NOT NULL,
    id BLOB NOT NULL,
    entries INTEGER NOT NULL,
    bytes INTEGER NOT NULL,
    page BLOB NOT NULL,
    PRIMARY KEY (slot, node, id)
);

-- How much there is, without reading any page.
CREATE INDEX decision_pages_sizes ON decision_pages (slot, entries, bytes);

CREATE TABLE quota_repairs (
    number INTEGER PRIMARY KEY NOT NULL,
    subject TEXT NOT NULL,
    key_id BLOB,
    from_at INTEGER NOT NULL,
    to_at INTEGER NOT NULL,
    ended_before INTEGER NOT NULL
);
