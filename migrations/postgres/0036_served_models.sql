-- Expands: what served each request, fallback prices, the difference between a model's price and an alias's,
-- catalog updates, and teams' former names.

-- The model after aliases were resolved. NULL: an earlier release wrote the record.
ALTER TABLE usage_entries ADD COLUMN served_model TEXT;
-- The provider's name for the model. NULL: the same as `served_model`.
ALTER TABLE usage_entries ADD COLUMN upstream_model TEXT;
-- 1: `model` was an alias for `served_model`.
ALTER TABLE usage_entries ADD COLUMN via_alias BIGINT;
-- 1: the model had no price, and a hard budget charged a fallback price that no correction has replaced yet.
ALTER TABLE usage_entries ADD COLUMN fallback_price BIGINT;
ALTER TABLE usage_entries ADD COLUMN reported_cost_nano_usd BIGINT;

-- 1: the price was set for a model, so it does not apply to an alias that takes the model's name.
ALTER TABLE prices ADD COLUMN is_for_model BIGINT;
UPDATE prices SET is_for_model = 1
FROM (SELECT target_name, max(at) AS at FROM audit_events WHERE action = 'model.remove' GROUP BY target_name) AS removed
WHERE provider = '' AND model = removed.target_name AND valid_from <= removed.at;

-- Fallback prices could exhaust the budgets of an existing installation, so its admin decides.
INSERT INTO prices (provider, model, valid_from, prompt_nano_usd_per_1k, completion_nano_usd_per_1k, terms)
SELECT 'fallback', '', 0, 0, 0, 'undecided' WHERE EXISTS (SELECT 1 FROM api_keys);

-- The groups of usage records that were charged a fallback price.
CREATE TABLE fallback_charges (
    model TEXT NOT NULL,
    via_alias BIGINT NOT NULL,
    served_model TEXT NOT NULL,
    pool TEXT NOT NULL,
    provider TEXT NOT NULL,
    upstream_model TEXT NOT NULL,
    -- The price correction that applies `price` to the group. 0: the model has no price yet.
    correction BIGINT NOT NULL,
    price TEXT,
    first_at BIGINT NOT NULL,
    last_at BIGINT NOT NULL,
    PRIMARY KEY (correction, model, via_alias, served_model, pool, provider, upstream_model)
);

-- The updates of the provider catalog. The highest version is in effect.
CREATE TABLE catalog_versions (
    version BIGINT NOT NULL PRIMARY KEY,
    created_at BIGINT NOT NULL,
    summary TEXT NOT NULL,
    -- The lines that differ from the built-in catalog.
    body TEXT NOT NULL
);

-- The names by which identity providers can still refer to renamed teams.
CREATE TABLE former_team_names (
    name TEXT NOT NULL PRIMARY KEY,
    team_id BYTEA NOT NULL REFERENCES teams (id)
);

-- Earlier releases rejected the keys of deleted users and teams without marking them as revoked.
UPDATE api_keys SET revoked_at = coalesce(
    (SELECT disabled_at FROM users WHERE id = api_keys.user_id), (SELECT disabled_at FROM teams WHERE id = api_keys.team_id))
WHERE revoked_at IS NULL AND coalesce(origin, '') NOT LIKE 'issuer:%' AND (
    user_id IN (SELECT id FROM users WHERE disabled_at IS NOT NULL)
    OR team_id IN (SELECT id FROM teams WHERE disabled_at IS NOT NULL));

-- Each user's latest invitation, until it is accepted.
CREATE TABLE invitations (
    user_id BYTEA NOT NULL PRIMARY KEY REFERENCES users (id),
    token_hash BYTEA NOT NULL UNIQUE,
    -- The user's role and team when the invitation was created.
    role TEXT NOT NULL,
    team_id BYTEA,
    -- NULL: the admin key created the invitation.
    inviter_id BYTEA,
    inviter_role TEXT NOT NULL,
    expires_at BIGINT NOT NULL
);

-- The key of the console session that approved the login. NULL: an earlier release stored the approval.
ALTER TABLE device_sign_ins ADD COLUMN session_key BYTEA;

-- The programs that users have authorized, each with its current refresh token.
CREATE TABLE oauth_grants (
    id BYTEA NOT NULL PRIMARY KEY,
    user_id BYTEA NOT NULL,
    -- The key that the access tokens authenticate as.
    key_id BYTEA NOT NULL,
    -- The console session that gave the authorization.
    session_key BYTEA NOT NULL,
    session_ends_at BIGINT NOT NULL,
    refresh_hash BYTEA NOT NULL,
    previous_hash BYTEA,
    created_at BIGINT NOT NULL,
    refreshed_at BIGINT NOT NULL,
    -- The hash of the MCP client's ID. NULL: a device login.
    client_hash BYTEA,
    -- NULL: a device login, or an MCP client whose tokens have all been revoked.
    client_name TEXT,
    -- The only MCP server that the client can use. NULL: all of the user's servers.
    mcp_server TEXT,
    -- 0: the grant was revoked.
    expires_at BIGINT NOT NULL
);
CREATE INDEX oauth_grants_by_user ON oauth_grants (user_id);

CREATE TABLE oauth_access_tokens (
    key_hash BYTEA NOT NULL PRIMARY KEY,
    grant_id BYTEA NOT NULL REFERENCES oauth_grants (id) ON DELETE CASCADE,
    ends_at BIGINT NOT NULL
);
CREATE INDEX oauth_access_tokens_by_grant ON oauth_access_tokens (grant_id);

CREATE TABLE budget_requests (
    id BYTEA NOT NULL PRIMARY KEY,
    scope_kind TEXT NOT NULL,
    scope_id BYTEA NOT NULL,
    quota TEXT NOT NULL,
    amount BIGINT NOT NULL,
    reason TEXT NOT NULL,
    -- A user, or a key without a user.
    requester_kind TEXT NOT NULL,
    requester_id BYTEA NOT NULL,
    team_id BYTEA,
    needs_admin BIGINT NOT NULL,
    status TEXT NOT NULL,
    created_at BIGINT NOT NULL,
    -- The end of the budget's period.
    expires_at BIGINT NOT NULL
);
CREATE UNIQUE INDEX budget_requests_pending ON budget_requests (requester_id, scope_id) WHERE status = 'pending';
CREATE INDEX budget_requests_by_time ON budget_requests (created_at);

-- The teams that are or were above each team. Reports need the past links.
CREATE TABLE team_ancestors (
    team_id BYTEA NOT NULL,
    -- 1: the parent. 2: the parent's parent.
    level BIGINT NOT NULL,
    ancestor_id BYTEA NOT NULL,
    -- 0: the team was created with this link.
    started_at BIGINT NOT NULL,
    ended_at BIGINT,
    PRIMARY KEY (team_id, level, started_at)
);
CREATE INDEX team_ancestors_by_ancestor ON team_ancestors (ancestor_id);

-- The ancestors whose quotas an attempt counted toward, in any order, each with one bit per quota.
ALTER TABLE usage_entries ADD COLUMN ancestor_1 BYTEA;
ALTER TABLE usage_entries ADD COLUMN counted_1 BIGINT;
ALTER TABLE usage_entries ADD COLUMN ancestor_2 BYTEA;
ALTER TABLE usage_entries ADD COLUMN counted_2 BIGINT;

-- The users and groups that each issuer's directory has provisioned with SCIM.
CREATE TABLE scim_resources (
    id BYTEA NOT NULL PRIMARY KEY,
    issuer TEXT NOT NULL,
    -- 'User' or 'Group'.
    kind TEXT NOT NULL,
    -- The next three columns repeat parts of `attributes`, for filters.
    lowercase_name TEXT NOT NULL,
    external_id TEXT,
    email TEXT,
    attributes TEXT NOT NULL,
    -- NULL: a group.
    user_id BYTEA UNIQUE REFERENCES users (id),
    created_at BIGINT NOT NULL,
    updated_at BIGINT NOT NULL
);
CREATE UNIQUE INDEX scim_resources_by_name ON scim_resources (issuer, kind, lowercase_name);
CREATE INDEX scim_resources_by_external_id ON scim_resources (issuer, kind, external_id);
CREATE INDEX scim_resources_by_email ON scim_resources (issuer, kind, email);
CREATE INDEX scim_resources_by_time ON scim_resources (issuer, kind, created_at, id);

CREATE TABLE scim_members (
    group_id BYTEA NOT NULL REFERENCES scim_resources (id) ON DELETE CASCADE,
    member_id BYTEA NOT NULL REFERENCES scim_resources (id) ON DELETE CASCADE,
    PRIMARY KEY (group_id, member_id)
);
CREATE INDEX scim_members_by_member ON scim_members (member_id);

CREATE TABLE scim_activity (
    issuer TEXT NOT NULL PRIMARY KEY,
    last_request_at BIGINT NOT NULL,
    -- The latest rejections, as a JSON list.
    rejections TEXT NOT NULL
);

-- The state of the usage feed. The table is empty while the feed is disabled.
CREATE TABLE usage_feed (
    id BIGINT NOT NULL PRIMARY KEY CHECK (id = 1),
    destination TEXT NOT NULL,
    -- The revision of the latest batch, and when that batch was started.
    revision BIGINT NOT NULL,
    attempted_at BIGINT NOT NULL,
    -- The last time at which nothing was left to deliver, or else the start of the feed.
    caught_up_at BIGINT NOT NULL,
    -- The position in the records that are older than the feed. NULL: all of them were delivered.
    history_at BIGINT,
    history_id TEXT NOT NULL,
    history_until BIGINT NOT NULL
);

-- The usage records that the feed has yet to deliver. Triggers fill it, so it includes the writes of earlier releases.
CREATE TABLE usage_feed_queue (
    id BIGINT GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
    request_id TEXT NOT NULL,
    started_at BIGINT NOT NULL
);
CREATE INDEX usage_feed_queue_started ON usage_feed_queue (started_at);

CREATE FUNCTION queue_for_feed() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
    IF EXISTS (SELECT FROM usage_feed) THEN
        INSERT INTO usage_feed_queue (request_id, started_at) SELECT request_id, started_at FROM written;
    END IF;
    RETURN NULL;
END $$;
CREATE TRIGGER usage_to_feed_on_insert AFTER INSERT ON usage_entries
    REFERENCING NEW TABLE AS written FOR EACH STATEMENT EXECUTE FUNCTION queue_for_feed();
CREATE TRIGGER usage_to_feed_on_update AFTER UPDATE ON usage_entries
    REFERENCING NEW TABLE AS written FOR EACH STATEMENT EXECUTE FUNCTION queue_for_feed();

-- The keyed hashes of the last day's prompts, by which a conversation's turns are matched and compared.
CREATE TABLE prompt_turns (
    request BYTEA NOT NULL PRIMARY KEY,
    started_at BIGINT NOT NULL,
    stored_at BIGINT NOT NULL,
    -- The time of the next search for the previous turn. NULL: the turn has been analyzed.
    due_at BIGINT,
    prompt BIGINT NOT NULL,
    anchor BIGINT NOT NULL,
    -- NULL: the first turn of a conversation.
    previous_prompt BIGINT,
    previous_anchor BIGINT,
    turn BYTEA NOT NULL
);
CREATE INDEX prompt_turns_by_prompt ON prompt_turns (prompt, started_at);
CREATE INDEX prompt_turns_by_anchor ON prompt_turns (anchor, started_at);
CREATE INDEX prompt_turns_due ON prompt_turns (due_at) WHERE due_at IS NOT NULL;

-- One row for each prompt cache miss, and one for a caller's other turns in each quarter hour.
CREATE TABLE prompt_cache_results (
    -- The request ID of a miss. Every ID starts with a time.
    id BYTEA NOT NULL PRIMARY KEY,
    -- All zeros: the caller has no team, or no user.
    team_id BYTEA NOT NULL,
    user_id BYTEA NOT NULL,
    key_id BYTEA NOT NULL,
    client TEXT NOT NULL,
    model TEXT NOT NULL,
    pool TEXT NOT NULL,
    -- NULL: no miss.
    cause TEXT,
    by_gateway BIGINT NOT NULL,
    turns BIGINT NOT NULL,
    unmatched BIGINT NOT NULL,
    unpriced BIGINT NOT NULL,
    tokens BIGINT NOT NULL,
    loss_nano_usd BIGINT NOT NULL,
    -- What a one-hour cache would have avoided, and what it would have added to the cost of writes.
    avoided_nano_usd BIGINT NOT NULL,
    added_nano_usd BIGINT NOT NULL
);
