-- Expands: keys and teams whose requests get stored answers.

-- `models` is a JSON list; an empty one is all. Answers from before `begun_at` are not given any more.
CREATE TABLE answer_caches (
    scope_id BYTEA PRIMARY KEY NOT NULL,
    scope_kind TEXT NOT NULL,
    ttl_s BIGINT NOT NULL,
    price_percent BIGINT NOT NULL,
    models TEXT NOT NULL,
    begun_at BIGINT NOT NULL
);
