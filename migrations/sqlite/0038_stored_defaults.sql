-- Stores the defaults that 0.3.0 derives from the age of an installation's rows, and drops the views that it does not
-- read. Restoring a backup runs this file again, so each statement is repeatable and valid in both databases.

-- List prices would change the bills of an installation that predates them, so its admin decides.
INSERT INTO prices (provider, model, valid_from, prompt_nano_usd_per_1k, completion_nano_usd_per_1k, terms)
SELECT 'builtin', '', 0, 0, 0, 'undecided'
WHERE EXISTS (SELECT 1 FROM api_keys WHERE creator_role IS NULL) OR EXISTS (SELECT 1 FROM users WHERE creator_role IS NULL)
ON CONFLICT DO NOTHING;

-- The default of `away_days` is 0 if users predate it. The value is in `prices`, which 0.3.0 backs up and moves.
INSERT INTO prices (provider, model, valid_from, prompt_nano_usd_per_1k, completion_nano_usd_per_1k, terms)
SELECT 'away_days', '', 0, 0, 0, '0' WHERE EXISTS (SELECT 1 FROM users WHERE creator_role IS NULL)
ON CONFLICT DO NOTHING;

-- Earlier releases did not record who received a secret. Only a sign-in certainly went to its user.
UPDATE api_keys SET secret_private = 1
WHERE secret_private IS NULL AND substr(origin, 1, 7) IN ('sign-in', 'issuer:') AND coalesce(creator_role, '') <> 'team_lead';

-- Who created each piece of provider-side state. `fingerprint` is a hash of its ID. An empty owner means everyone.
CREATE TABLE IF NOT EXISTS state_owners (
    fingerprint BIGINT NOT NULL,
    owner       TEXT NOT NULL,
    PRIMARY KEY (fingerprint, owner)
);

DROP VIEW IF EXISTS callers_with_regions;
DROP VIEW IF EXISTS callers_with_people;
DROP VIEW IF EXISTS callers_with_suspension;
DROP VIEW IF EXISTS callers_with_zones;
DROP VIEW IF EXISTS callers_with_sessions;
DROP VIEW IF EXISTS callers_with_quotas;
DROP VIEW IF EXISTS callers;
DROP VIEW IF EXISTS keys_with_limits;
