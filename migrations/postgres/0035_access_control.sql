-- Expands: the origin of each key's rights, restrictions that admins set, the order of token claims, and IP allow-lists.

-- The role of the key's creator. NULL: an earlier release created the key.
ALTER TABLE api_keys ADD COLUMN creator_role TEXT;
-- The strongest role that the key can act with. NULL: the key has its user's role.
ALTER TABLE api_keys ADD COLUMN role_limit TEXT;
-- 1: the key never takes its user's teams.
ALTER TABLE api_keys ADD COLUMN team_fixed BIGINT;
-- 1: the team's current `member_models` limit the key's models.
ALTER TABLE api_keys ADD COLUMN models_bounded BIGINT;
-- Not NULL: the team's current `member_priority`, or this value if the team has none, limits the key's priority.
ALTER TABLE api_keys ADD COLUMN fallback_priority BIGINT;

-- The role of the user's creator. NULL: an earlier release created the user.
ALTER TABLE users ADD COLUMN creator_role TEXT;
CREATE INDEX users_from_earlier_releases ON users (created_at) WHERE creator_role IS NULL;
-- The role of the actor that entered the email address.
ALTER TABLE users ADD COLUMN email_set_by TEXT;

-- Tokens issued before this time, in seconds since 1970, change nothing.
ALTER TABLE api_keys ADD COLUMN claims_after BIGINT;
ALTER TABLE users ADD COLUMN claims_after BIGINT;

-- Restrictions that an admin set and a team lead cannot loosen, as a JSON object.
ALTER TABLE api_keys ADD COLUMN admin_settings TEXT;
ALTER TABLE users ADD COLUMN admin_settings TEXT;

-- Networks that requests must come from, as a JSON list. NULL: any.
ALTER TABLE api_keys ADD COLUMN allowed_ips TEXT;
ALTER TABLE teams ADD COLUMN allowed_ips TEXT;
ALTER TABLE limit_profiles ADD COLUMN allowed_ips TEXT;

-- Replaces `callers_with_regions`, which nodes of the previous release still read.
CREATE VIEW callers_with_access AS
SELECT k.id, k.key_hash, k.previous_hash, k.previous_until, k.key_prefix, k.name, k.scopes, k.models, k.created_at,
       m.updated_at, k.expires_at, k.revoked_at, k.user_id, k.team_id AS own_team_id, coalesce(k.team_id, CASE WHEN k.team_fixed IS NULL THEN u.team_id END)
       AS team_id, m.tier, m.priority, m.priority_ceiling, m.version, m.quota_limit, m.rps, m.rpm, m.burst_requests,
       m.tpm, m.burst_tokens, m.max_concurrent, m.budget_nano_usd, m.tokens_per_month, m.budget_day_nano_usd,
       m.soft_quotas, u.name AS user_name, u.role AS user_role, u.version AS user_version, ul.quota_limit AS
       user_quota_limit, ul.rps AS user_rps, ul.rpm AS user_rpm, ul.burst_requests AS user_burst_requests, ul.tpm AS
       user_tpm, ul.burst_tokens AS user_burst_tokens, ul.max_concurrent AS user_max_concurrent, ul.budget_nano_usd AS
       user_budget_nano_usd, ul.tokens_per_month AS user_tokens_per_month, ul.budget_day_nano_usd AS
       user_budget_day_nano_usd, ul.soft_quotas AS user_soft_quotas, t.name AS team_name, t.version AS team_version,
       tl.quota_limit AS team_quota_limit, tl.rps AS team_rps, tl.rpm AS team_rpm, tl.burst_requests AS
       team_burst_requests, tl.tpm AS team_tpm, tl.burst_tokens AS team_burst_tokens, tl.max_concurrent AS
       team_max_concurrent, tl.budget_nano_usd AS team_budget_nano_usd, tl.tokens_per_month AS team_tokens_per_month,
       tl.budget_day_nano_usd AS team_budget_day_nano_usd, tl.soft_quotas AS team_soft_quotas, coalesce(u.disabled_at,
       t.disabled_at) AS disabled_at,
       m.session_budget_nano_usd, m.session_tokens, m.session_concurrency, m.sessions_per_day,
       m.session_reserve_nano_usd, ul.session_budget_nano_usd AS user_session_budget_nano_usd, ul.session_tokens
       AS user_session_tokens, ul.session_concurrency AS user_session_concurrency, ul.sessions_per_day AS
       user_sessions_per_day, ul.session_reserve_nano_usd AS user_session_reserve_nano_usd,
       tl.session_budget_nano_usd AS team_session_budget_nano_usd, tl.session_tokens AS team_session_tokens,
       tl.session_concurrency AS team_session_concurrency, tl.sessions_per_day AS team_sessions_per_day,
       tl.session_reserve_nano_usd AS team_session_reserve_nano_usd,
       m.input_tpm, m.output_tpm, m.tokens_per_hour, m.tokens_per_week, m.tokens_total, m.budget_hour_nano_usd,
       m.budget_week_nano_usd, m.budget_total_nano_usd, m.requests_per_hour, m.requests_per_day, m.requests_per_week,
       m.requests_per_month, m.requests_total, m.time_zone, ul.input_tpm AS user_input_tpm,
       ul.output_tpm AS user_output_tpm, ul.tokens_per_hour AS user_tokens_per_hour,
       ul.tokens_per_week AS user_tokens_per_week, ul.tokens_total AS user_tokens_total,
       ul.budget_hour_nano_usd AS user_budget_hour_nano_usd, ul.budget_week_nano_usd AS user_budget_week_nano_usd,
       ul.budget_total_nano_usd AS user_budget_total_nano_usd, ul.requests_per_hour AS user_requests_per_hour,
       ul.requests_per_day AS user_requests_per_day, ul.requests_per_week AS user_requests_per_week,
       ul.requests_per_month AS user_requests_per_month, ul.requests_total AS user_requests_total,
       ul.time_zone AS user_time_zone, tl.input_tpm AS team_input_tpm, tl.output_tpm AS team_output_tpm,
       tl.tokens_per_hour AS team_tokens_per_hour, tl.tokens_per_week AS team_tokens_per_week,
       tl.tokens_total AS team_tokens_total, tl.budget_hour_nano_usd AS team_budget_hour_nano_usd,
       tl.budget_week_nano_usd AS team_budget_week_nano_usd, tl.budget_total_nano_usd AS team_budget_total_nano_usd,
       tl.requests_per_hour AS team_requests_per_hour, tl.requests_per_day AS team_requests_per_day,
       tl.requests_per_week AS team_requests_per_week, tl.requests_per_month AS team_requests_per_month,
       tl.requests_total AS team_requests_total, tl.time_zone AS team_time_zone,
       m.more_soft_quotas, ul.more_soft_quotas AS user_more_soft_quotas, tl.more_soft_quotas AS team_more_soft_quotas,
       k.tag, k.profile, k.origin, k.origin_said, k.suspended_at AS own_suspended_at,
       coalesce(k.suspended_at, u.suspended_at, t.suspended_at) AS suspended_at,
       k.people_by, k.people_profile, u.signed_in_until AS user_signed_in_until,
       (SELECT limits FROM limit_profiles WHERE name = k.people_profile) AS people_limits, t.member_models,
       k.model_quotas, u.model_quotas AS user_model_quotas, t.model_quotas AS team_model_quotas,
       t.regions AS team_regions, t.member_priority, u.team_id AS user_team_id,
       k.creator_role, k.role_limit, k.team_fixed, k.models_bounded, k.fallback_priority, k.claims_after, k.admin_settings,
       (SELECT count(*) FROM more_teams AS o WHERE o.user_id = k.user_id AND o.team_id = k.team_id) AS memberships,
       k.allowed_ips, t.allowed_ips AS team_allowed_ips,
       (SELECT allowed_ips FROM limit_profiles WHERE name = k.profile) AS profile_allowed_ips,
       (SELECT allowed_ips FROM limit_profiles WHERE name = u.profile) AS user_profile_allowed_ips,
       (SELECT allowed_ips FROM limit_profiles WHERE name = t.profile) AS team_profile_allowed_ips
FROM api_keys AS k
JOIN token_metadata AS m ON m.token_hash = k.key_hash
LEFT JOIN users AS u ON u.id = k.user_id
LEFT JOIN teams AS t ON t.id = coalesce(k.team_id, CASE WHEN k.team_fixed IS NULL THEN u.team_id END)
LEFT JOIN tenant_limits AS ul ON ul.scope_kind = 'user' AND ul.scope_id = u.id
LEFT JOIN tenant_limits AS tl ON tl.scope_kind = 'team' AND tl.scope_id = t.id;
