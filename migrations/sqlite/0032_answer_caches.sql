-- Expands: keys and teams whose requests get stored answers.

-- `models` is a JSON list; an empty one is all. Answers from before `begun_at` are not given any more.
CREATE TABLE answer_caches (
    scope_id BLOB PRIMARY KEY NOT NULL,
    scope_kind TEXT NOT NULL,
    ttl_s INTEGER NOT NULL,
    price_percent INTEGER NOT NULL,
    models TEXT NOT NULL,
    begun_at INTEGER NOT NULL
) STRICT;
