-- Expands: what was decided of each request, and what was given back of quotas.

-- Decisions of one node on requests that came within the same ten seconds, packed; slot counts tens of seconds since 1970.
CREATE TABLE decision_pages (
    slot BIGINT NOT NULL,
    node BIGINT NOT NULL,
    id BYTEA NOT NULL,
    entries BIGINT NOT NULL,
    bytes BIGINT NOT NULL,
    page BYTEA NOT NULL,
    PRIMARY KEY (slot, node, id)
);

-- How much there is, without reading any page.
CREATE INDEX decision_pages_sizes ON decision_pages (slot, entries, bytes);

CREATE TABLE quota_repairs (
    number BIGINT PRIMARY KEY NOT NULL,
    subject TEXT NOT NULL,
    key_id BYTEA,
    from_at BIGINT NOT NULL,
    to_at BIGINT NOT NULL,
    ended_before BIGINT NOT NULL
);
