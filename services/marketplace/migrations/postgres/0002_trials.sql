-- Answers that were broken off, and requests of the marketplace's own.

ALTER TABLE usage_reports ADD COLUMN is_cut BIGINT NOT NULL DEFAULT 0;

-- Where another account offers the same model, which this one's answers are compared with.
ALTER TABLE services ADD COLUMN reference TEXT NOT NULL DEFAULT '';
-- When the next trial is due.
ALTER TABLE services ADD COLUMN trial_us BIGINT NOT NULL DEFAULT 0;

CREATE TABLE trials (
    provider_id TEXT NOT NULL,
    endpoint TEXT NOT NULL,
    model TEXT NOT NULL,
    at_us BIGINT NOT NULL,
    is_answered BIGINT NOT NULL,
    latency_ms BIGINT NOT NULL,
    -- Whether the reference answered, too, and called the same tools; and how many tokens both counted.
    is_compared BIGINT NOT NULL,
    is_same BIGINT NOT NULL,
    prompt_tokens BIGINT NOT NULL,
    completion_tokens BIGINT NOT NULL,
    reference_prompt_tokens BIGINT NOT NULL,
    reference_completion_tokens BIGINT NOT NULL,
    PRIMARY KEY (provider_id, endpoint, model, at_us)
);

-- Who pays for them. Nobody has its key.
INSERT INTO users (id, email, display_name, domain, made_us, proven_us) VALUES ('trials', 'trials', 'Trials of the marketplace', '', 0, 0);
