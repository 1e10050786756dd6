-- Expands: each key with the limits and rules of the teams above its team.
CREATE VIEW callers_with_parents AS
SELECT c.*,
       p.id AS parent_id, p.name AS parent_name, p.version AS parent_version, p.suspended_at AS parent_suspended_at,
       p.model_quotas AS parent_model_quotas, p.member_models AS parent_member_models, p.member_priority AS
       parent_member_priority, p.regions AS parent_regions, p.allowed_ips AS parent_allowed_ips, pl.budget_day_nano_usd
       AS parent_budget_day_nano_usd, pl.budget_hour_nano_usd AS parent_budget_hour_nano_usd, pl.budget_nano_usd AS
       parent_budget_nano_usd, pl.budget_total_nano_usd AS parent_budget_total_nano_usd, pl.budget_week_nano_usd AS
       parent_budget_week_nano_usd, pl.burst_requests AS parent_burst_requests, pl.burst_tokens AS parent_burst_tokens,
       pl.input_tpm AS parent_input_tpm, pl.max_concurrent AS parent_max_concurrent, pl.more_soft_quotas AS
       parent_more_soft_quotas, pl.output_tpm AS parent_output_tpm, pl.quota_limit AS parent_quota_limit,
       pl.requests_per_day AS parent_requests_per_day, pl.requests_per_hour AS parent_requests_per_hour,
       pl.requests_per_month AS parent_requests_per_month, pl.requests_per_week AS parent_requests_per_week,
       pl.requests_total AS parent_requests_total, pl.rpm AS parent_rpm, pl.rps AS parent_rps,
       pl.session_budget_nano_usd AS parent_session_budget_nano_usd, pl.session_concurrency AS
       parent_session_concurrency, pl.session_reserve_nano_usd AS parent_session_reserve_nano_usd, pl.session_tokens AS
       parent_session_tokens, pl.session_tool_calls AS parent_session_tool_calls, pl.sessions_per_day AS
       parent_sessions_per_day, pl.soft_quotas AS parent_soft_quotas, pl.time_zone AS parent_time_zone,
       pl.tokens_per_hour AS parent_tokens_per_hour, pl.tokens_per_month AS parent_tokens_per_month, pl.tokens_per_week
       AS parent_tokens_per_week, pl.tokens_total AS parent_tokens_total, pl.tpm AS parent_tpm,
       (SELECT p.profile FROM mcp_grants WHERE subject = 'profile:' || p.profile LIMIT 1) AS parent_mcp_profile,
       (SELECT allowed_ips FROM limit_profiles WHERE name = p.profile) AS parent_profile_allowed_ips,
       g.id AS grandparent_id, g.name AS grandparent_name, g.version AS grandparent_version, g.suspended_at AS
       grandparent_suspended_at, g.model_quotas AS grandparent_model_quotas, g.member_models AS
       grandparent_member_models, g.member_priority AS grandparent_member_priority, g.regions AS grandparent_regions,
       g.allowed_ips AS grandparent_allowed_ips, gl.budget_day_nano_usd AS grandparent_budget_day_nano_usd,
       gl.budget_hour_nano_usd AS grandparent_budget_hour_nano_usd, gl.budget_nano_usd AS grandparent_budget_nano_usd,
       gl.budget_total_nano_usd AS grandparent_budget_total_nano_usd, gl.budget_week_nano_usd AS
       grandparent_budget_week_nano_usd, gl.burst_requests AS grandparent_burst_requests, gl.burst_tokens AS
       grandparent_burst_tokens, gl.input_tpm AS grandparent_input_tpm, gl.max_concurrent AS grandparent_max_concurrent,
       gl.more_soft_quotas AS grandparent_more_soft_quotas, gl.output_tpm AS grandparent_output_tpm, gl.quota_limit AS
       grandparent_quota_limit, gl.requests_per_day AS grandparent_requests_per_day, gl.requests_per_hour AS
       grandparent_requests_per_hour, gl.requests_per_month AS grandparent_requests_per_month, gl.requests_per_week AS
       grandparent_requests_per_week, gl.requests_total AS grandparent_requests_total, gl.rpm AS grandparent_rpm, gl.rps
       AS grandparent_rps, gl.session_budget_nano_usd AS grandparent_session_budget_nano_usd, gl.session_concurrency AS
       grandparent_session_concurrency, gl.session_reserve_nano_usd AS grandparent_session_reserve_nano_usd,
       gl.session_tokens AS grandparent_session_tokens, gl.session_tool_calls AS grandparent_session_tool_calls,
       gl.sessions_per_day AS grandparent_sessions_per_day, gl.soft_quotas AS grandparent_soft_quotas, gl.time_zone AS
       grandparent_time_zone, gl.tokens_per_hour AS grandparent_tokens_per_hour, gl.tokens_per_month AS
       grandparent_tokens_per_month, gl.tokens_per_week AS grandparent_tokens_per_week, gl.tokens_total AS
       grandparent_tokens_total, gl.tpm AS grandparent_tpm,
       (SELECT g.profile FROM mcp_grants WHERE subject = 'profile:' || g.profile LIMIT 1) AS grandparent_mcp_profile,
       (SELECT allowed_ips FROM limit_profiles WHERE name = g.profile) AS grandparent_profile_allowed_ips
FROM callers_with_access AS c
LEFT JOIN team_ancestors AS a1 ON a1.team_id = c.team_id AND a1.level = 1 AND a1.ended_at IS NULL
LEFT JOIN teams AS p ON p.id = a1.ancestor_id
LEFT JOIN tenant_limits AS pl ON pl.scope_kind = 'team' AND pl.scope_id = p.id
LEFT JOIN team_ancestors AS a2 ON a2.team_id = c.team_id AND a2.level = 2 AND a2.ended_at IS NULL
LEFT JOIN teams AS g ON g.id = a2.ancestor_id
LEFT JOIN tenant_limits AS gl ON gl.scope_kind = 'team' AND gl.scope_id = g.id;
