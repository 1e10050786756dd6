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

-- The results of the last minute's refreshes. `tokens` is encrypted with the refresh token that was presented.
CREATE TABLE IF NOT EXISTS oauth_refreshes (
    token_hash TEXT NOT NULL PRIMARY KEY,
    tokens     TEXT NOT NULL,
    expires_at BIGINT NOT NULL
);

CREATE INDEX IF NOT EXISTS invitations_by_inviter ON invitations (inviter_id);

-- The groups of SCIM and of tokens, with the team that each is linked to.
CREATE TABLE IF NOT EXISTS directory_groups (
    id         BYTEA NOT NULL PRIMARY KEY,
    issuer     TEXT NOT NULL,
    -- The name under which the group matched its team or role. A rename does not change it.
    name       TEXT NOT NULL,
    -- The team name that the issuer's settings give the group. NULL: they give it none.
    team_name  TEXT,
    team_id    BYTEA,
    -- 1: the group has no effect without a team.
    needs_team BIGINT NOT NULL
);
CREATE INDEX IF NOT EXISTS directory_groups_by_team_name ON directory_groups (team_name);

CREATE TABLE IF NOT EXISTS directory_members (
    user_id  BYTEA NOT NULL,
    group_id BYTEA NOT NULL,
    PRIMARY KEY (user_id, group_id)
);
CREATE INDEX IF NOT EXISTS directory_members_by_group ON directory_members (group_id);

-- The origin of the team and role of each user whom SSO or SCIM manages.
CREATE TABLE IF NOT EXISTS directory_users (
    user_id       BYTEA NOT NULL PRIMARY KEY,
    -- The role that the directory last reported, and the teams that its lead roles specify, one per line.
    role          TEXT,
    lead_teams    TEXT NOT NULL,
    -- 1: the directory makes the user a lead, and no admin has overridden that. `led_team` is the last team led.
    is_lead       BIGINT NOT NULL,
    led_team      BYTEA,
    -- A team from an admin or a lead, which the directory does not remove.
    assigned_team BYTEA,
    -- The primary team, unless somebody chose it.
    default_team  BYTEA
);

-- The accounts whose email address 0.3.0 moved to a new account of the same person.
CREATE TABLE IF NOT EXISTS split_accounts (
    successor_id BYTEA NOT NULL PRIMARY KEY,
    user_id      BYTEA NOT NULL
);

DROP VIEW IF EXISTS callers_with_regions;
DROP VIEW IF EXISTS callers_with_people;
DROP VIEW IF EXISTS callers_with_suspension;
DROP VIEW IF EXISTS callers_with_zones;
DROP VIEW IF EXISTS callers_with_sessions;
DROP VIEW IF EXISTS callers_with_quotas;
DROP VIEW IF EXISTS callers;
DROP VIEW IF EXISTS keys_with_limits;
