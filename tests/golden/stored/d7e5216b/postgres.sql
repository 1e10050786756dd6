--
-- PostgreSQL database dump
--

\restrict Ff5s1AkMCneM9eC8jagv9kW7pocTYHRSqlUhjCqOI77vTfUXutaR3dFNc7iD65V

-- Dumped from database version 15.18 (Debian 15.18-0+deb12u1)
-- Dumped by pg_dump version 15.18 (Debian 15.18-0+deb12u1)

SET statement_timeout = 0;
SET lock_timeout = 0;
SET idle_in_transaction_session_timeout = 0;
SET client_encoding = 'UTF8';
SET standard_conforming_strings = on;
SELECT pg_catalog.set_config('search_path', '', false);
SET check_function_bodies = false;
SET xmloption = content;
SET client_min_messages = warning;
SET row_security = off;

ALTER TABLE IF EXISTS ONLY public.users DROP CONSTRAINT IF EXISTS users_team_id_fkey;
ALTER TABLE IF EXISTS ONLY public.users DROP CONSTRAINT IF EXISTS users_role_fkey;
ALTER TABLE IF EXISTS ONLY public.token_metadata DROP CONSTRAINT IF EXISTS token_metadata_token_hash_fkey;
ALTER TABLE IF EXISTS ONLY public.scim_resources DROP CONSTRAINT IF EXISTS scim_resources_user_id_fkey;
ALTER TABLE IF EXISTS ONLY public.scim_members DROP CONSTRAINT IF EXISTS scim_members_member_id_fkey;
ALTER TABLE IF EXISTS ONLY public.scim_members DROP CONSTRAINT IF EXISTS scim_members_group_id_fkey;
ALTER TABLE IF EXISTS ONLY public.oauth_access_tokens DROP CONSTRAINT IF EXISTS oauth_access_tokens_grant_id_fkey;
ALTER TABLE IF EXISTS ONLY public.invitations DROP CONSTRAINT IF EXISTS invitations_user_id_fkey;
ALTER TABLE IF EXISTS ONLY public.former_team_names DROP CONSTRAINT IF EXISTS former_team_names_team_id_fkey;
ALTER TABLE IF EXISTS ONLY public.earlier_secrets DROP CONSTRAINT IF EXISTS earlier_secrets_key_id_fkey;
ALTER TABLE IF EXISTS ONLY public.api_keys DROP CONSTRAINT IF EXISTS api_keys_user_id_fkey;
ALTER TABLE IF EXISTS ONLY public.api_keys DROP CONSTRAINT IF EXISTS api_keys_team_id_fkey;
DROP TRIGGER IF EXISTS usage_to_feed_on_update ON public.usage_entries;
DROP TRIGGER IF EXISTS usage_to_feed_on_insert ON public.usage_entries;
DROP TRIGGER IF EXISTS usage_summed ON public.usage_entries;
DROP TRIGGER IF EXISTS usage_rejections_summed ON public.usage_rejections;
DROP TRIGGER IF EXISTS usage_month_removed ON public.usage_months;
DROP TRIGGER IF EXISTS usage_month_changed ON public.usage_months;
DROP TRIGGER IF EXISTS usage_month_added ON public.usage_months;
DROP TRIGGER IF EXISTS usage_day_removed ON public.usage_days;
DROP TRIGGER IF EXISTS usage_day_changed ON public.usage_days;
DROP TRIGGER IF EXISTS usage_day_added ON public.usage_days;
DROP TRIGGER IF EXISTS capture_reader_user_changed ON public.users;
DROP TRIGGER IF EXISTS capture_reader_key_changed ON public.api_keys;
DROP INDEX IF EXISTS public.users_sign_in;
DROP INDEX IF EXISTS public.users_profile;
DROP INDEX IF EXISTS public.users_from_earlier_releases;
DROP INDEX IF EXISTS public.users_email;
DROP INDEX IF EXISTS public.users_created;
DROP INDEX IF EXISTS public.usage_rejections_created;
DROP INDEX IF EXISTS public.usage_feed_queue_started;
DROP INDEX IF EXISTS public.usage_entries_started;
DROP INDEX IF EXISTS public.usage_entries_month;
DROP INDEX IF EXISTS public.usage_entries_findings;
DROP INDEX IF EXISTS public.usage_entries_day;
DROP INDEX IF EXISTS public.token_metadata_tier;
DROP INDEX IF EXISTS public.token_metadata_priority;
DROP INDEX IF EXISTS public.teams_profile;
DROP INDEX IF EXISTS public.teams_member_profile;
DROP INDEX IF EXISTS public.teams_created;
DROP INDEX IF EXISTS public.team_ancestors_by_ancestor;
DROP INDEX IF EXISTS public.stats_pages_sizes;
DROP INDEX IF EXISTS public.scim_resources_by_time;
DROP INDEX IF EXISTS public.scim_resources_by_name;
DROP INDEX IF EXISTS public.scim_resources_by_external_id;
DROP INDEX IF EXISTS public.scim_resources_by_email;
DROP INDEX IF EXISTS public.scim_members_by_member;
DROP INDEX IF EXISTS public.responses_created;
DROP INDEX IF EXISTS public.request_log_index_unsummarized;
DROP INDEX IF EXISTS public.request_log_index_shipped;
DROP INDEX IF EXISTS public.prompt_turns_due;
DROP INDEX IF EXISTS public.prompt_turns_by_prompt;
DROP INDEX IF EXISTS public.prompt_turns_by_anchor;
DROP INDEX IF EXISTS public.outbox_due;
DROP INDEX IF EXISTS public.oauth_grants_by_user;
DROP INDEX IF EXISTS public.oauth_access_tokens_by_grant;
DROP INDEX IF EXISTS public.mcp_tokens_user;
DROP INDEX IF EXISTS public.mcp_sessions_expiry;
DROP INDEX IF EXISTS public.mcp_grants_subject;
DROP INDEX IF EXISTS public.keys_from_earlier_releases;
DROP INDEX IF EXISTS public.idempotency_created;
DROP INDEX IF EXISTS public.extra_limits_end;
DROP INDEX IF EXISTS public.earlier_secrets_key;
DROP INDEX IF EXISTS public.decision_pages_sizes;
DROP INDEX IF EXISTS public.config_plan_steps_by_subject;
DROP INDEX IF EXISTS public.config_plan_steps_by_name;
DROP INDEX IF EXISTS public.capture_records_user;
DROP INDEX IF EXISTS public.capture_records_team;
DROP INDEX IF EXISTS public.capture_records_node;
DROP INDEX IF EXISTS public.capture_records_key;
DROP INDEX IF EXISTS public.capture_records_erased;
DROP INDEX IF EXISTS public.budget_requests_pending;
DROP INDEX IF EXISTS public.budget_requests_by_time;
DROP INDEX IF EXISTS public.batches_of_sessions;
DROP INDEX IF EXISTS public.batches_of_owners;
DROP INDEX IF EXISTS public.batches_ends;
DROP INDEX IF EXISTS public.batch_lines_waiting;
DROP INDEX IF EXISTS public.batch_lines_taken;
DROP INDEX IF EXISTS public.batch_files_of_owners;
DROP INDEX IF EXISTS public.batch_files_of_keys;
DROP INDEX IF EXISTS public.batch_files_ends;
DROP INDEX IF EXISTS public.api_keys_user;
DROP INDEX IF EXISTS public.api_keys_team;
DROP INDEX IF EXISTS public.api_keys_revoked_name;
DROP INDEX IF EXISTS public.api_keys_profile;
DROP INDEX IF EXISTS public.api_keys_previous;
DROP INDEX IF EXISTS public.api_keys_prefix;
DROP INDEX IF EXISTS public.api_keys_people_profile;
DROP INDEX IF EXISTS public.api_keys_origin;
DROP INDEX IF EXISTS public.api_keys_name;
DROP INDEX IF EXISTS public.api_keys_in_force;
DROP INDEX IF EXISTS public.api_keys_created;
ALTER TABLE IF EXISTS ONLY public.users DROP CONSTRAINT IF EXISTS users_pkey;
ALTER TABLE IF EXISTS ONLY public.users DROP CONSTRAINT IF EXISTS users_name_key;
ALTER TABLE IF EXISTS ONLY public.usage_years DROP CONSTRAINT IF EXISTS usage_years_pkey;
ALTER TABLE IF EXISTS ONLY public.usage_shipped DROP CONSTRAINT IF EXISTS usage_shipped_pkey;
ALTER TABLE IF EXISTS ONLY public.usage_sessions DROP CONSTRAINT IF EXISTS usage_sessions_pkey;
ALTER TABLE IF EXISTS ONLY public.usage_rejections DROP CONSTRAINT IF EXISTS usage_rejections_pkey;
ALTER TABLE IF EXISTS ONLY public.usage_quarters DROP CONSTRAINT IF EXISTS usage_quarters_pkey;
ALTER TABLE IF EXISTS ONLY public.usage_months DROP CONSTRAINT IF EXISTS usage_months_pkey;
ALTER TABLE IF EXISTS ONLY public.usage_groups DROP CONSTRAINT IF EXISTS usage_groups_pkey;
ALTER TABLE IF EXISTS ONLY public.usage_groups DROP CONSTRAINT IF EXISTS usage_groups_key_id_model_provider_tag_user_id_team_id_key;
ALTER TABLE IF EXISTS ONLY public.usage_gaps DROP CONSTRAINT IF EXISTS usage_gaps_pkey;
ALTER TABLE IF EXISTS ONLY public.usage_feed_queue DROP CONSTRAINT IF EXISTS usage_feed_queue_pkey;
ALTER TABLE IF EXISTS ONLY public.usage_feed DROP CONSTRAINT IF EXISTS usage_feed_pkey;
ALTER TABLE IF EXISTS ONLY public.usage_entries DROP CONSTRAINT IF EXISTS usage_entries_pkey;
ALTER TABLE IF EXISTS ONLY public.usage_days DROP CONSTRAINT IF EXISTS usage_days_pkey;
ALTER TABLE IF EXISTS ONLY public.token_metadata DROP CONSTRAINT IF EXISTS token_metadata_pkey;
ALTER TABLE IF EXISTS ONLY public.tenant_limits DROP CONSTRAINT IF EXISTS tenant_limits_pkey;
ALTER TABLE IF EXISTS ONLY public.teams DROP CONSTRAINT IF EXISTS teams_pkey;
ALTER TABLE IF EXISTS ONLY public.teams DROP CONSTRAINT IF EXISTS teams_name_key;
ALTER TABLE IF EXISTS ONLY public.team_ancestors DROP CONSTRAINT IF EXISTS team_ancestors_pkey;
ALTER TABLE IF EXISTS ONLY public.stats_start DROP CONSTRAINT IF EXISTS stats_start_pkey;
ALTER TABLE IF EXISTS ONLY public.stats_pages DROP CONSTRAINT IF EXISTS stats_pages_pkey;
ALTER TABLE IF EXISTS ONLY public.stats_levels DROP CONSTRAINT IF EXISTS stats_levels_pkey;
ALTER TABLE IF EXISTS ONLY public.stats_inbox DROP CONSTRAINT IF EXISTS stats_inbox_pkey;
ALTER TABLE IF EXISTS ONLY public.state_origins DROP CONSTRAINT IF EXISTS state_origins_pkey;
ALTER TABLE IF EXISTS ONLY public.spent_elsewhere DROP CONSTRAINT IF EXISTS spent_elsewhere_pkey;
ALTER TABLE IF EXISTS ONLY public.scim_resources DROP CONSTRAINT IF EXISTS scim_resources_user_id_key;
ALTER TABLE IF EXISTS ONLY public.scim_resources DROP CONSTRAINT IF EXISTS scim_resources_pkey;
ALTER TABLE IF EXISTS ONLY public.scim_members DROP CONSTRAINT IF EXISTS scim_members_pkey;
ALTER TABLE IF EXISTS ONLY public.scim_activity DROP CONSTRAINT IF EXISTS scim_activity_pkey;
ALTER TABLE IF EXISTS ONLY public.roles DROP CONSTRAINT IF EXISTS roles_pkey;
ALTER TABLE IF EXISTS ONLY public.responses DROP CONSTRAINT IF EXISTS responses_pkey;
ALTER TABLE IF EXISTS ONLY public.responses_held DROP CONSTRAINT IF EXISTS responses_held_pkey;
ALTER TABLE IF EXISTS ONLY public.request_log_summaries DROP CONSTRAINT IF EXISTS request_log_summaries_pkey;
ALTER TABLE IF EXISTS ONLY public.request_log_index DROP CONSTRAINT IF EXISTS request_log_index_pkey;
ALTER TABLE IF EXISTS ONLY public.quota_repairs DROP CONSTRAINT IF EXISTS quota_repairs_pkey;
ALTER TABLE IF EXISTS ONLY public.prompt_turns DROP CONSTRAINT IF EXISTS prompt_turns_pkey;
ALTER TABLE IF EXISTS ONLY public.prompt_cache_results DROP CONSTRAINT IF EXISTS prompt_cache_results_pkey;
ALTER TABLE IF EXISTS ONLY public.prices DROP CONSTRAINT IF EXISTS prices_pkey;
ALTER TABLE IF EXISTS ONLY public.price_corrections DROP CONSTRAINT IF EXISTS price_corrections_pkey;
ALTER TABLE IF EXISTS ONLY public.outbox DROP CONSTRAINT IF EXISTS outbox_pkey;
ALTER TABLE IF EXISTS ONLY public.open_alerts DROP CONSTRAINT IF EXISTS open_alerts_pkey;
ALTER TABLE IF EXISTS ONLY public.oauth_grants DROP CONSTRAINT IF EXISTS oauth_grants_pkey;
ALTER TABLE IF EXISTS ONLY public.oauth_access_tokens DROP CONSTRAINT IF EXISTS oauth_access_tokens_pkey;
ALTER TABLE IF EXISTS ONLY public.more_teams DROP CONSTRAINT IF EXISTS more_teams_pkey;
ALTER TABLE IF EXISTS ONLY public.monthly_reports DROP CONSTRAINT IF EXISTS monthly_reports_pkey;
ALTER TABLE IF EXISTS ONLY public.mcp_tokens DROP CONSTRAINT IF EXISTS mcp_tokens_pkey;
ALTER TABLE IF EXISTS ONLY public.mcp_sessions DROP CONSTRAINT IF EXISTS mcp_sessions_pkey;
ALTER TABLE IF EXISTS ONLY public.mcp_servers DROP CONSTRAINT IF EXISTS mcp_servers_pkey;
ALTER TABLE IF EXISTS ONLY public.mcp_servers DROP CONSTRAINT IF EXISTS mcp_servers_name_key;
ALTER TABLE IF EXISTS ONLY public.mcp_grants DROP CONSTRAINT IF EXISTS mcp_grants_pkey;
ALTER TABLE IF EXISTS ONLY public.marketplace_agreement DROP CONSTRAINT IF EXISTS marketplace_agreement_pkey;
ALTER TABLE IF EXISTS ONLY public.limit_profiles DROP CONSTRAINT IF EXISTS limit_profiles_pkey;
ALTER TABLE IF EXISTS ONLY public.invitations DROP CONSTRAINT IF EXISTS invitations_token_hash_key;
ALTER TABLE IF EXISTS ONLY public.invitations DROP CONSTRAINT IF EXISTS invitations_pkey;
ALTER TABLE IF EXISTS ONLY public.import_baselines DROP CONSTRAINT IF EXISTS import_baselines_pkey;
ALTER TABLE IF EXISTS ONLY public.idempotency DROP CONSTRAINT IF EXISTS idempotency_pkey;
ALTER TABLE IF EXISTS ONLY public.former_team_names DROP CONSTRAINT IF EXISTS former_team_names_pkey;
ALTER TABLE IF EXISTS ONLY public.firewall_writers DROP CONSTRAINT IF EXISTS firewall_writers_pkey;
ALTER TABLE IF EXISTS ONLY public.firewall_refusals DROP CONSTRAINT IF EXISTS firewall_refusals_pkey;
ALTER TABLE IF EXISTS ONLY public.firewall_counts DROP CONSTRAINT IF EXISTS firewall_counts_pkey;
ALTER TABLE IF EXISTS ONLY public.fallback_charges DROP CONSTRAINT IF EXISTS fallback_charges_pkey;
ALTER TABLE IF EXISTS ONLY public.extra_limits DROP CONSTRAINT IF EXISTS extra_limits_pkey;
ALTER TABLE IF EXISTS ONLY public.earlier_secrets DROP CONSTRAINT IF EXISTS earlier_secrets_pkey;
ALTER TABLE IF EXISTS ONLY public.device_sign_ins DROP CONSTRAINT IF EXISTS device_sign_ins_pkey;
ALTER TABLE IF EXISTS ONLY public.decision_pages DROP CONSTRAINT IF EXISTS decision_pages_pkey;
ALTER TABLE IF EXISTS ONLY public.database_moves DROP CONSTRAINT IF EXISTS database_moves_pkey;
ALTER TABLE IF EXISTS ONLY public.database_id DROP CONSTRAINT IF EXISTS database_id_pkey;
ALTER TABLE IF EXISTS ONLY public.corrected_months DROP CONSTRAINT IF EXISTS corrected_months_pkey;
ALTER TABLE IF EXISTS ONLY public.config_plans DROP CONSTRAINT IF EXISTS config_plans_running_key;
ALTER TABLE IF EXISTS ONLY public.config_plans DROP CONSTRAINT IF EXISTS config_plans_pkey;
ALTER TABLE IF EXISTS ONLY public.config_plan_steps DROP CONSTRAINT IF EXISTS config_plan_steps_pkey;
ALTER TABLE IF EXISTS ONLY public.clusters DROP CONSTRAINT IF EXISTS clusters_pkey;
ALTER TABLE IF EXISTS ONLY public.closed_months DROP CONSTRAINT IF EXISTS closed_months_pkey;
ALTER TABLE IF EXISTS ONLY public.catalog_versions DROP CONSTRAINT IF EXISTS catalog_versions_pkey;
ALTER TABLE IF EXISTS ONLY public.capture_records DROP CONSTRAINT IF EXISTS capture_records_pkey;
ALTER TABLE IF EXISTS ONLY public.capture_readers DROP CONSTRAINT IF EXISTS capture_readers_pkey;
ALTER TABLE IF EXISTS ONLY public.capture_policies DROP CONSTRAINT IF EXISTS capture_policies_pkey;
ALTER TABLE IF EXISTS ONLY public.budget_requests DROP CONSTRAINT IF EXISTS budget_requests_pkey;
ALTER TABLE IF EXISTS ONLY public.budget_corrections DROP CONSTRAINT IF EXISTS budget_corrections_pkey;
ALTER TABLE IF EXISTS ONLY public.batches DROP CONSTRAINT IF EXISTS batches_pkey;
ALTER TABLE IF EXISTS ONLY public.batch_lines DROP CONSTRAINT IF EXISTS batch_lines_pkey;
ALTER TABLE IF EXISTS ONLY public.batch_files DROP CONSTRAINT IF EXISTS batch_files_pkey;
ALTER TABLE IF EXISTS ONLY public.backup_catalogs DROP CONSTRAINT IF EXISTS backup_catalogs_pkey;
ALTER TABLE IF EXISTS ONLY public.audit_events DROP CONSTRAINT IF EXISTS audit_events_pkey;
ALTER TABLE IF EXISTS ONLY public.api_keys DROP CONSTRAINT IF EXISTS api_keys_pkey;
ALTER TABLE IF EXISTS ONLY public.api_keys DROP CONSTRAINT IF EXISTS api_keys_key_hash_key;
ALTER TABLE IF EXISTS ONLY public.answer_caches DROP CONSTRAINT IF EXISTS answer_caches_pkey;
ALTER TABLE IF EXISTS ONLY public.alert_rules DROP CONSTRAINT IF EXISTS alert_rules_pkey;
ALTER TABLE IF EXISTS ONLY public.alert_destinations DROP CONSTRAINT IF EXISTS alert_destinations_pkey;
ALTER TABLE IF EXISTS ONLY public._sqlx_migrations DROP CONSTRAINT IF EXISTS _sqlx_migrations_pkey;
DROP TABLE IF EXISTS public.usage_years;
DROP TABLE IF EXISTS public.usage_shipped;
DROP TABLE IF EXISTS public.usage_sessions;
DROP TABLE IF EXISTS public.usage_rejections;
DROP TABLE IF EXISTS public.usage_quarters;
DROP TABLE IF EXISTS public.usage_months;
DROP TABLE IF EXISTS public.usage_groups;
DROP TABLE IF EXISTS public.usage_gaps;
DROP TABLE IF EXISTS public.usage_feed_queue;
DROP TABLE IF EXISTS public.usage_feed;
DROP VIEW IF EXISTS public.usage_entries_classified;
DROP TABLE IF EXISTS public.usage_entries;
DROP TABLE IF EXISTS public.usage_days;
DROP TABLE IF EXISTS public.stats_start;
DROP TABLE IF EXISTS public.stats_pages;
DROP TABLE IF EXISTS public.stats_levels;
DROP TABLE IF EXISTS public.stats_inbox;
DROP TABLE IF EXISTS public.state_origins;
DROP TABLE IF EXISTS public.spent_elsewhere;
DROP TABLE IF EXISTS public.scim_resources;
DROP TABLE IF EXISTS public.scim_members;
DROP TABLE IF EXISTS public.scim_activity;
DROP TABLE IF EXISTS public.roles;
DROP TABLE IF EXISTS public.responses_held;
DROP TABLE IF EXISTS public.responses;
DROP TABLE IF EXISTS public.request_log_summaries;
DROP TABLE IF EXISTS public.request_log_index;
DROP TABLE IF EXISTS public.quota_repairs;
DROP TABLE IF EXISTS public.prompt_turns;
DROP TABLE IF EXISTS public.prompt_cache_results;
DROP TABLE IF EXISTS public.prices;
DROP TABLE IF EXISTS public.price_corrections;
DROP TABLE IF EXISTS public.outbox;
DROP TABLE IF EXISTS public.open_alerts;
DROP TABLE IF EXISTS public.oauth_grants;
DROP TABLE IF EXISTS public.oauth_access_tokens;
DROP TABLE IF EXISTS public.monthly_reports;
DROP TABLE IF EXISTS public.mcp_tokens;
DROP TABLE IF EXISTS public.mcp_sessions;
DROP TABLE IF EXISTS public.mcp_servers;
DROP TABLE IF EXISTS public.marketplace_agreement;
DROP TABLE IF EXISTS public.invitations;
DROP TABLE IF EXISTS public.import_baselines;
DROP TABLE IF EXISTS public.idempotency;
DROP TABLE IF EXISTS public.former_team_names;
DROP TABLE IF EXISTS public.firewall_writers;
DROP TABLE IF EXISTS public.firewall_refusals;
DROP TABLE IF EXISTS public.firewall_counts;
DROP TABLE IF EXISTS public.fallback_charges;
DROP TABLE IF EXISTS public.extra_limits;
DROP TABLE IF EXISTS public.earlier_secrets;
DROP TABLE IF EXISTS public.device_sign_ins;
DROP TABLE IF EXISTS public.decision_pages;
DROP TABLE IF EXISTS public.database_moves;
DROP TABLE IF EXISTS public.database_id;
DROP TABLE IF EXISTS public.corrected_months;
DROP TABLE IF EXISTS public.config_plans;
DROP TABLE IF EXISTS public.config_plan_steps;
DROP TABLE IF EXISTS public.clusters;
DROP TABLE IF EXISTS public.closed_months;
DROP TABLE IF EXISTS public.catalog_versions;
DROP TABLE IF EXISTS public.capture_records;
DROP TABLE IF EXISTS public.capture_readers;
DROP TABLE IF EXISTS public.capture_policies;
DROP VIEW IF EXISTS public.callers_with_zones;
DROP VIEW IF EXISTS public.callers_with_suspension;
DROP VIEW IF EXISTS public.callers_with_sessions;
DROP VIEW IF EXISTS public.callers_with_regions;
DROP VIEW IF EXISTS public.callers_with_quotas;
DROP VIEW IF EXISTS public.callers_with_people;
DROP VIEW IF EXISTS public.callers_with_parents;
DROP TABLE IF EXISTS public.team_ancestors;
DROP VIEW IF EXISTS public.callers_with_access;
DROP TABLE IF EXISTS public.more_teams;
DROP TABLE IF EXISTS public.mcp_grants;
DROP TABLE IF EXISTS public.limit_profiles;
DROP VIEW IF EXISTS public.callers;
DROP TABLE IF EXISTS public.users;
DROP TABLE IF EXISTS public.token_metadata;
DROP TABLE IF EXISTS public.tenant_limits;
DROP TABLE IF EXISTS public.teams;
DROP TABLE IF EXISTS public.budget_requests;
DROP TABLE IF EXISTS public.budget_corrections;
DROP TABLE IF EXISTS public.batches;
DROP TABLE IF EXISTS public.batch_lines;
DROP TABLE IF EXISTS public.batch_files;
DROP TABLE IF EXISTS public.backup_catalogs;
DROP TABLE IF EXISTS public.audit_events;
DROP TABLE IF EXISTS public.api_keys;
DROP TABLE IF EXISTS public.answer_caches;
DROP TABLE IF EXISTS public.alert_rules;
DROP TABLE IF EXISTS public.alert_destinations;
DROP TABLE IF EXISTS public._sqlx_migrations;
DROP FUNCTION IF EXISTS public.usage_quantity(billed text, unit text);
DROP FUNCTION IF EXISTS public.usage_month_removed();
DROP FUNCTION IF EXISTS public.usage_month_changed();
DROP FUNCTION IF EXISTS public.usage_month_added();
DROP FUNCTION IF EXISTS public.usage_day_removed();
DROP FUNCTION IF EXISTS public.usage_day_changed();
DROP FUNCTION IF EXISTS public.usage_day_added();
DROP FUNCTION IF EXISTS public.sum_usage();
DROP FUNCTION IF EXISTS public.sum_rejections();
DROP FUNCTION IF EXISTS public.revoke_capture_reader();
DROP FUNCTION IF EXISTS public.queue_for_feed();
--
-- Name: queue_for_feed(); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.queue_for_feed() RETURNS trigger
    LANGUAGE plpgsql
    AS $$
BEGIN
    IF EXISTS (SELECT FROM usage_feed) THEN
        INSERT INTO usage_feed_queue (request_id, started_at) SELECT request_id, started_at FROM written;
    END IF;
    RETURN NULL;
END $$;


--
-- Name: revoke_capture_reader(); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.revoke_capture_reader() RETURNS trigger
    LANGUAGE plpgsql
    AS $$
BEGIN
    DELETE FROM capture_readers WHERE scope_id = OLD.id;
    RETURN NULL;
END $$;


--
-- Name: sum_rejections(); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.sum_rejections() RETURNS trigger
    LANGUAGE plpgsql
    AS $$
DECLARE
    found_id BIGINT;
BEGIN
    PERFORM pg_advisory_xact_lock(8102640151);
    INSERT INTO usage_groups AS g (key_id, user_id, team_id, model, provider, tag, last_day)
        VALUES (NEW.key_id, NEW.user_id, NEW.team_id, NEW.model, NEW.provider, NEW.tag, NEW.quarter / 96)
        ON CONFLICT (key_id, model, provider, tag, user_id, team_id) DO UPDATE SET last_day = greatest(g.last_day, excluded.last_day)
        RETURNING id INTO found_id;
    INSERT INTO usage_quarters AS s VALUES (NEW.quarter, found_id, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, NEW.rejected, NEW.unreachable)
        ON CONFLICT (quarter, group_id, day) DO UPDATE SET
            rejected = s.rejected + excluded.rejected, unreachable = s.unreachable + excluded.unreachable;
    INSERT INTO usage_days AS s VALUES (NEW.quarter / 96, found_id, 0, 0, 0, 0, 0, 0, 0, 0, 0, NEW.rejected, NEW.unreachable)
        ON CONFLICT (utc_day, group_id) DO UPDATE SET
            rejected = s.rejected + excluded.rejected, unreachable = s.unreachable + excluded.unreachable;
    INSERT INTO usage_sessions AS s VALUES (NEW.quarter, NEW.session_id, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, NEW.rejected, NEW.unreachable)
        ON CONFLICT (quarter, day, session_id) DO UPDATE SET
            rejected = s.rejected + excluded.rejected, unreachable = s.unreachable + excluded.unreachable;
    RETURN NULL;
END $$;


--
-- Name: sum_usage(); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.sum_usage() RETURNS trigger
    LANGUAGE plpgsql
    AS $$
BEGIN
    IF NOT EXISTS (SELECT FROM added) THEN
        RETURN NULL;
    END IF;
    -- Nodes update the same totals, so they take turns to avoid deadlocks. A node that stalls is disconnected.
    PERFORM pg_advisory_xact_lock(8102640151), set_config('idle_in_transaction_session_timeout', '10000', true);
    INSERT INTO usage_groups AS g (key_id, user_id, team_id, model, provider, tag, last_day, last_quarter)
        SELECT * FROM (
            SELECT key_id, coalesce(user_id, '') AS user_id, coalesce(team_id, '') AS team_id, model, provider,
                   coalesce(tag, '') AS tag, max(started_at / 86400000000) AS last_day, max(started_at / 900000000) AS last_quarter
            FROM added GROUP BY 1, 2, 3, 4, 5, 6) AS a
        WHERE coalesce((
            SELECT k.last_quarter FROM usage_groups AS k
            WHERE k.key_id = a.key_id AND k.model = a.model AND k.provider = a.provider AND k.tag = a.tag
              AND k.user_id = a.user_id AND k.team_id = a.team_id), -1) < a.last_quarter
        ON CONFLICT (key_id, model, provider, tag, user_id, team_id) DO UPDATE
        SET last_day = greatest(g.last_day, excluded.last_day), last_quarter = greatest(g.last_quarter, excluded.last_quarter);
    -- Amounts are capped so that an implausible report from a provider cannot overflow a total.
    WITH summed AS MATERIALIZED (
        SELECT started_at / 900000000 AS quarter, (
                   SELECT g.id FROM usage_groups AS g
                   WHERE g.key_id = a.key_id AND g.model = a.model AND g.provider = a.provider
                     AND g.tag = coalesce(a.tag, '') AND g.user_id = coalesce(a.user_id, '')
                     AND g.team_id = coalesce(a.team_id, '')) AS group_id, day,
               count(*) AS calls, count(*) FILTER (WHERE status = 'cut') AS cut, count(*) FILTER (WHERE status = 'lost') AS lost,
               sum(least(prompt_tokens, 1000000000000)) AS prompt_tokens,
               sum(least(completion_tokens, 1000000000000)) AS completion_tokens,
               sum(least(charged_tokens, 1000000000000)) AS charged_tokens,
               sum(least(coalesce(cost_nano_usd, 0), 10000000000000)) AS cost_nano_usd, count(incomplete) AS incomplete,
               count(*) FILTER (WHERE status = 'ok' AND http_status >= 400) AS provider_errors, 0 AS rejected, 0 AS unreachable,
               count(*) FILTER (WHERE billed LIKE '%kind=%' AND billed ~ '(^| )(images|milliseconds|characters|pages|requests)=[1-9]') AS measured,
               sum(usage_quantity(billed, 'images')) AS images, sum(usage_quantity(billed, 'milliseconds')) AS milliseconds,
               sum(usage_quantity(billed, 'characters')) AS characters, sum(usage_quantity(billed, 'pages')) AS pages,
               sum(usage_quantity(billed, 'requests')) AS requests
        FROM added AS a GROUP BY 1, 2, 3
    ), quarters AS (
        INSERT INTO usage_quarters AS s SELECT * FROM summed
        ON CONFLICT (quarter, group_id, day) DO UPDATE SET
            calls = s.calls + excluded.calls, cut = s.cut + excluded.cut, lost = s.lost + excluded.lost,
            prompt_tokens = s.prompt_tokens + excluded.prompt_tokens,
            completion_tokens = s.completion_tokens + excluded.completion_tokens,
            charged_tokens = s.charged_tokens + excluded.charged_tokens, cost_nano_usd = s.cost_nano_usd + excluded.cost_nano_usd,
            incomplete = s.incomplete + excluded.incomplete, provider_errors = s.provider_errors + excluded.provider_errors,
            measured = s.measured + excluded.measured, images = s.images + excluded.images,
            milliseconds = s.milliseconds + excluded.milliseconds, characters = s.characters + excluded.characters,
            pages = s.pages + excluded.pages, requests = s.requests + excluded.requests
    )
    INSERT INTO usage_days AS s
        SELECT quarter / 96, group_id,
               sum(calls), sum(cut), sum(lost), sum(prompt_tokens), sum(completion_tokens), sum(charged_tokens),
               sum(cost_nano_usd), sum(incomplete), sum(provider_errors)
        FROM summed GROUP BY 1, 2
        ON CONFLICT (utc_day, group_id) DO UPDATE SET
            calls = s.calls + excluded.calls, cut = s.cut + excluded.cut, lost = s.lost + excluded.lost,
            prompt_tokens = s.prompt_tokens + excluded.prompt_tokens,
            completion_tokens = s.completion_tokens + excluded.completion_tokens,
            charged_tokens = s.charged_tokens + excluded.charged_tokens, cost_nano_usd = s.cost_nano_usd + excluded.cost_nano_usd,
            incomplete = s.incomplete + excluded.incomplete, provider_errors = s.provider_errors + excluded.provider_errors;
    INSERT INTO usage_sessions AS s
        SELECT started_at / 900000000, coalesce(session_id, ''), day,
               count(*) AS calls, count(*) FILTER (WHERE status = 'cut') AS cut, count(*) FILTER (WHERE status = 'lost') AS lost,
               sum(least(prompt_tokens, 1000000000000)) AS prompt_tokens,
               sum(least(completion_tokens, 1000000000000)) AS completion_tokens,
               sum(least(charged_tokens, 1000000000000)) AS charged_tokens,
               sum(least(coalesce(cost_nano_usd, 0), 10000000000000)) AS cost_nano_usd, count(incomplete) AS incomplete,
               count(*) FILTER (WHERE status = 'ok' AND http_status >= 400) AS provider_errors
        FROM added GROUP BY 1, 2, 3
        ON CONFLICT (quarter, day, session_id) DO UPDATE SET
            calls = s.calls + excluded.calls, cut = s.cut + excluded.cut, lost = s.lost + excluded.lost,
            prompt_tokens = s.prompt_tokens + excluded.prompt_tokens,
            completion_tokens = s.completion_tokens + excluded.completion_tokens,
            charged_tokens = s.charged_tokens + excluded.charged_tokens, cost_nano_usd = s.cost_nano_usd + excluded.cost_nano_usd,
            incomplete = s.incomplete + excluded.incomplete, provider_errors = s.provider_errors + excluded.provider_errors;
    RETURN NULL;
END $$;


--
-- Name: usage_day_added(); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.usage_day_added() RETURNS trigger
    LANGUAGE plpgsql
    AS $$
BEGIN
    INSERT INTO usage_months AS s VALUES (
        NEW.utc_day + 1 - extract(day FROM DATE '1970-01-01' + NEW.utc_day::int)::bigint, NEW.group_id,
        NEW.calls, NEW.cut, NEW.lost, NEW.prompt_tokens, NEW.completion_tokens, NEW.charged_tokens, NEW.cost_nano_usd,
        NEW.incomplete, NEW.provider_errors, NEW.rejected, NEW.unreachable)
    ON CONFLICT (first_day, group_id) DO UPDATE SET
        calls = s.calls + excluded.calls, cut = s.cut + excluded.cut, lost = s.lost + excluded.lost,
        prompt_tokens = s.prompt_tokens + excluded.prompt_tokens,
        completion_tokens = s.completion_tokens + excluded.completion_tokens,
        charged_tokens = s.charged_tokens + excluded.charged_tokens, cost_nano_usd = s.cost_nano_usd + excluded.cost_nano_usd,
        incomplete = s.incomplete + excluded.incomplete, provider_errors = s.provider_errors + excluded.provider_errors,
        rejected = s.rejected + excluded.rejected, unreachable = s.unreachable + excluded.unreachable;
    RETURN NULL;
END $$;


--
-- Name: usage_day_changed(); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.usage_day_changed() RETURNS trigger
    LANGUAGE plpgsql
    AS $$
BEGIN
    UPDATE usage_months SET
        calls = calls + NEW.calls - OLD.calls, cut = cut + NEW.cut - OLD.cut, lost = lost + NEW.lost - OLD.lost,
        prompt_tokens = prompt_tokens + NEW.prompt_tokens - OLD.prompt_tokens,
        completion_tokens = completion_tokens + NEW.completion_tokens - OLD.completion_tokens,
        charged_tokens = charged_tokens + NEW.charged_tokens - OLD.charged_tokens,
        cost_nano_usd = cost_nano_usd + NEW.cost_nano_usd - OLD.cost_nano_usd,
        incomplete = incomplete + NEW.incomplete - OLD.incomplete,
        provider_errors = provider_errors + NEW.provider_errors - OLD.provider_errors,
        rejected = rejected + NEW.rejected - OLD.rejected, unreachable = unreachable + NEW.unreachable - OLD.unreachable
    WHERE first_day = OLD.utc_day + 1 - extract(day FROM DATE '1970-01-01' + OLD.utc_day::int)::bigint
      AND group_id = OLD.group_id;
    RETURN NULL;
END $$;


--
-- Name: usage_day_removed(); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.usage_day_removed() RETURNS trigger
    LANGUAGE plpgsql
    AS $$
BEGIN
    UPDATE usage_months SET
        calls = calls - OLD.calls, cut = cut - OLD.cut, lost = lost - OLD.lost, prompt_tokens = prompt_tokens - OLD.prompt_tokens,
        completion_tokens = completion_tokens - OLD.completion_tokens, charged_tokens = charged_tokens - OLD.charged_tokens,
        cost_nano_usd = cost_nano_usd - OLD.cost_nano_usd, incomplete = incomplete - OLD.incomplete,
        provider_errors = provider_errors - OLD.provider_errors, rejected = rejected - OLD.rejected,
        unreachable = unreachable - OLD.unreachable
    WHERE first_day = OLD.utc_day + 1 - extract(day FROM DATE '1970-01-01' + OLD.utc_day::int)::bigint
      AND group_id = OLD.group_id;
    DELETE FROM usage_months
    WHERE first_day = OLD.utc_day + 1 - extract(day FROM DATE '1970-01-01' + OLD.utc_day::int)::bigint
      AND group_id = OLD.group_id AND calls = 0 AND cost_nano_usd = 0 AND rejected = 0 AND unreachable = 0;
    RETURN NULL;
END $$;


--
-- Name: usage_month_added(); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.usage_month_added() RETURNS trigger
    LANGUAGE plpgsql
    AS $$
BEGIN
    INSERT INTO usage_years AS s VALUES (
        NEW.first_day + 1 - extract(doy FROM DATE '1970-01-01' + NEW.first_day::int)::bigint, NEW.group_id,
        NEW.calls, NEW.cut, NEW.lost, NEW.prompt_tokens, NEW.completion_tokens, NEW.charged_tokens, NEW.cost_nano_usd,
        NEW.incomplete, NEW.provider_errors, NEW.rejected, NEW.unreachable)
    ON CONFLICT (first_day, group_id) DO UPDATE SET
        calls = s.calls + excluded.calls, cut = s.cut + excluded.cut, lost = s.lost + excluded.lost,
        prompt_tokens = s.prompt_tokens + excluded.prompt_tokens,
        completion_tokens = s.completion_tokens + excluded.completion_tokens,
        charged_tokens = s.charged_tokens + excluded.charged_tokens, cost_nano_usd = s.cost_nano_usd + excluded.cost_nano_usd,
        incomplete = s.incomplete + excluded.incomplete, provider_errors = s.provider_errors + excluded.provider_errors,
        rejected = s.rejected + excluded.rejected, unreachable = s.unreachable + excluded.unreachable;
    RETURN NULL;
END $$;


--
-- Name: usage_month_changed(); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.usage_month_changed() RETURNS trigger
    LANGUAGE plpgsql
    AS $$
BEGIN
    UPDATE usage_years SET
        calls = calls + NEW.calls - OLD.calls, cut = cut + NEW.cut - OLD.cut, lost = lost + NEW.lost - OLD.lost,
        prompt_tokens = prompt_tokens + NEW.prompt_tokens - OLD.prompt_tokens,
        completion_tokens = completion_tokens + NEW.completion_tokens - OLD.completion_tokens,
        charged_tokens = charged_tokens + NEW.charged_tokens - OLD.charged_tokens,
        cost_nano_usd = cost_nano_usd + NEW.cost_nano_usd - OLD.cost_nano_usd,
        incomplete = incomplete + NEW.incomplete - OLD.incomplete,
        provider_errors = provider_errors + NEW.provider_errors - OLD.provider_errors,
        rejected = rejected + NEW.rejected - OLD.rejected, unreachable = unreachable + NEW.unreachable - OLD.unreachable
    WHERE first_day = OLD.first_day + 1 - extract(doy FROM DATE '1970-01-01' + OLD.first_day::int)::bigint
      AND group_id = OLD.group_id;
    RETURN NULL;
END $$;


--
-- Name: usage_month_removed(); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.usage_month_removed() RETURNS trigger
    LANGUAGE plpgsql
    AS $$
BEGIN
    UPDATE usage_years SET
        calls = calls - OLD.calls, cut = cut - OLD.cut, lost = lost - OLD.lost, prompt_tokens = prompt_tokens - OLD.prompt_tokens,
        completion_tokens = completion_tokens - OLD.completion_tokens, charged_tokens = charged_tokens - OLD.charged_tokens,
        cost_nano_usd = cost_nano_usd - OLD.cost_nano_usd, incomplete = incomplete - OLD.incomplete,
        provider_errors = provider_errors - OLD.provider_errors, rejected = rejected - OLD.rejected,
        unreachable = unreachable - OLD.unreachable
    WHERE first_day = OLD.first_day + 1 - extract(doy FROM DATE '1970-01-01' + OLD.first_day::int)::bigint
      AND group_id = OLD.group_id;
    DELETE FROM usage_years
    WHERE first_day = OLD.first_day + 1 - extract(doy FROM DATE '1970-01-01' + OLD.first_day::int)::bigint
      AND group_id = OLD.group_id AND calls = 0 AND cost_nano_usd = 0 AND rejected = 0 AND unreachable = 0;
    RETURN NULL;
END $$;


--
-- Name: usage_quantity(text, text); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.usage_quantity(billed text, unit text) RETURNS bigint
    LANGUAGE sql IMMUTABLE
    AS $$
    SELECT CASE WHEN billed LIKE '%kind=%' THEN coalesce(substring(billed, '(?:^| )' || unit || '=([0-9]{1,12})')::bigint, 0) ELSE 0 END
$$;


SET default_tablespace = '';

SET default_table_access_method = heap;

--
-- Name: _sqlx_migrations; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public._sqlx_migrations (
    version bigint NOT NULL,
    description text NOT NULL,
    installed_on timestamp with time zone DEFAULT now() NOT NULL,
    success boolean NOT NULL,
    checksum bytea NOT NULL,
    execution_time bigint NOT NULL
);


--
-- Name: alert_destinations; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.alert_destinations (
    name text NOT NULL,
    kind text NOT NULL,
    secrets text NOT NULL,
    version bigint NOT NULL,
    delivered_at bigint,
    last_error text
);


--
-- Name: alert_rules; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.alert_rules (
    name text NOT NULL,
    settings text NOT NULL
);


--
-- Name: answer_caches; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.answer_caches (
    scope_id bytea NOT NULL,
    scope_kind text NOT NULL,
    ttl_s bigint NOT NULL,
    price_percent bigint NOT NULL,
    models text NOT NULL,
    begun_at bigint NOT NULL
);


--
-- Name: api_keys; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.api_keys (
    id bytea NOT NULL,
    key_hash bytea NOT NULL,
    key_prefix text NOT NULL,
    name text NOT NULL,
    user_id bytea,
    team_id bytea,
    scopes text DEFAULT '[]'::text NOT NULL,
    models text DEFAULT '[]'::text NOT NULL,
    created_at bigint NOT NULL,
    expires_at bigint,
    revoked_at bigint,
    previous_hash bytea,
    previous_until bigint,
    tag text,
    suspended_at bigint,
    profile text,
    origin text,
    origin_said text,
    people_by text,
    people_profile text,
    model_quotas text,
    creator_role text,
    role_limit text,
    team_fixed bigint,
    models_bounded bigint,
    fallback_priority bigint,
    secret_private bigint,
    claims_after bigint,
    admin_settings text,
    allowed_ips text,
    CONSTRAINT api_keys_id_check CHECK ((length(id) = 16)),
    CONSTRAINT api_keys_key_hash_check CHECK ((length(key_hash) = 32))
);


--
-- Name: audit_events; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.audit_events (
    id bigint NOT NULL,
    at bigint NOT NULL,
    actor text NOT NULL,
    action text NOT NULL,
    target_kind text NOT NULL,
    target_id text NOT NULL,
    target_name text NOT NULL,
    detail text NOT NULL
);


--
-- Name: audit_events_id_seq; Type: SEQUENCE; Schema: public; Owner: -
--

ALTER TABLE public.audit_events ALTER COLUMN id ADD GENERATED BY DEFAULT AS IDENTITY (
    SEQUENCE NAME public.audit_events_id_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);


--
-- Name: backup_catalogs; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.backup_catalogs (
    cluster_id text NOT NULL,
    destination text NOT NULL,
    catalog text NOT NULL
);


--
-- Name: batch_files; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.batch_files (
    id bytea NOT NULL,
    owner bytea NOT NULL,
    key_id bytea NOT NULL,
    purpose text NOT NULL,
    filename text NOT NULL,
    bytes bigint,
    created_at bigint NOT NULL,
    expires_at bigint NOT NULL,
    purged_at bigint,
    media_type text DEFAULT ''::text NOT NULL,
    upload_token bytea,
    upload_size bigint,
    upload_received bigint
);


--
-- Name: batch_lines; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.batch_lines (
    batch_id bytea NOT NULL,
    line bigint NOT NULL,
    custom_id text NOT NULL,
    start bigint NOT NULL,
    bytes bigint NOT NULL,
    state bigint DEFAULT 0 NOT NULL,
    worker bigint DEFAULT 0 NOT NULL,
    was_lost bigint DEFAULT 0 NOT NULL,
    is_sent bigint DEFAULT 0 NOT NULL,
    remote text,
    result bytea
);


--
-- Name: batches; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.batches (
    id bytea NOT NULL,
    owner bytea NOT NULL,
    key_id bytea NOT NULL,
    dialect text NOT NULL,
    session_id bytea,
    model text NOT NULL,
    input_file bytea NOT NULL,
    created_at bigint NOT NULL,
    kept_until bigint,
    terms bytea NOT NULL,
    progress text NOT NULL
);


--
-- Name: budget_corrections; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.budget_corrections (
    scope_kind text NOT NULL,
    scope_id bytea NOT NULL,
    owner_id bytea NOT NULL,
    quota text NOT NULL,
    window_number bigint NOT NULL,
    delta bigint NOT NULL
);


--
-- Name: budget_requests; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.budget_requests (
    id bytea NOT NULL,
    scope_kind text NOT NULL,
    scope_id bytea NOT NULL,
    quota text NOT NULL,
    amount bigint NOT NULL,
    reason text NOT NULL,
    requester_kind text NOT NULL,
    requester_id bytea NOT NULL,
    team_id bytea,
    needs_admin bigint NOT NULL,
    status text NOT NULL,
    created_at bigint NOT NULL,
    expires_at bigint NOT NULL
);


--
-- Name: teams; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.teams (
    id bytea NOT NULL,
    name text NOT NULL,
    created_at bigint NOT NULL,
    disabled_at bigint,
    version bigint DEFAULT 1 NOT NULL,
    updated_at bigint DEFAULT 0 NOT NULL,
    suspended_at bigint,
    profile text,
    tag text,
    origin text,
    origin_said text,
    member_profile text,
    member_models text,
    member_priority bigint,
    member_keys bigint,
    model_quotas text,
    regions text,
    allowed_ips text,
    CONSTRAINT teams_id_check CHECK ((length(id) = 16))
);


--
-- Name: tenant_limits; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.tenant_limits (
    scope_kind text NOT NULL,
    scope_id bytea NOT NULL,
    quota_limit bigint DEFAULT 0 NOT NULL,
    rps bigint DEFAULT 0 NOT NULL,
    rpm bigint DEFAULT 0 NOT NULL,
    burst_requests bigint DEFAULT 0 NOT NULL,
    tpm bigint DEFAULT 0 NOT NULL,
    burst_tokens bigint DEFAULT 0 NOT NULL,
    max_concurrent bigint DEFAULT 0 NOT NULL,
    budget_nano_usd bigint DEFAULT 0 NOT NULL,
    tokens_per_month bigint DEFAULT 0 NOT NULL,
    budget_day_nano_usd bigint DEFAULT 0 NOT NULL,
    soft_quotas bigint DEFAULT 0 NOT NULL,
    session_budget_nano_usd bigint DEFAULT 0 NOT NULL,
    session_tokens bigint DEFAULT 0 NOT NULL,
    session_concurrency bigint DEFAULT 0 NOT NULL,
    sessions_per_day bigint DEFAULT 0 NOT NULL,
    session_reserve_nano_usd bigint DEFAULT 0 NOT NULL,
    input_tpm bigint DEFAULT 0 NOT NULL,
    output_tpm bigint DEFAULT 0 NOT NULL,
    tokens_per_hour bigint DEFAULT 0 NOT NULL,
    tokens_per_week bigint DEFAULT 0 NOT NULL,
    tokens_total bigint DEFAULT 0 NOT NULL,
    budget_hour_nano_usd bigint DEFAULT 0 NOT NULL,
    budget_week_nano_usd bigint DEFAULT 0 NOT NULL,
    budget_total_nano_usd bigint DEFAULT 0 NOT NULL,
    requests_per_hour bigint DEFAULT 0 NOT NULL,
    requests_per_day bigint DEFAULT 0 NOT NULL,
    requests_per_week bigint DEFAULT 0 NOT NULL,
    requests_per_month bigint DEFAULT 0 NOT NULL,
    requests_total bigint DEFAULT 0 NOT NULL,
    time_zone text,
    more_soft_quotas bigint DEFAULT 0 NOT NULL,
    session_tool_calls bigint DEFAULT 0 NOT NULL,
    CONSTRAINT tenant_limits_budget_day_nano_usd_check CHECK ((budget_day_nano_usd >= 0)),
    CONSTRAINT tenant_limits_budget_hour_nano_usd_check CHECK ((budget_hour_nano_usd >= 0)),
    CONSTRAINT tenant_limits_budget_nano_usd_check CHECK ((budget_nano_usd >= 0)),
    CONSTRAINT tenant_limits_budget_total_nano_usd_check CHECK ((budget_total_nano_usd >= 0)),
    CONSTRAINT tenant_limits_budget_week_nano_usd_check CHECK ((budget_week_nano_usd >= 0)),
    CONSTRAINT tenant_limits_burst_requests_check CHECK ((burst_requests >= 0)),
    CONSTRAINT tenant_limits_burst_tokens_check CHECK ((burst_tokens >= 0)),
    CONSTRAINT tenant_limits_check CHECK (((rpm >= 0) AND ((rps = 0) OR (rpm = 0)))),
    CONSTRAINT tenant_limits_input_tpm_check CHECK ((input_tpm >= 0)),
    CONSTRAINT tenant_limits_max_concurrent_check CHECK ((max_concurrent >= 0)),
    CONSTRAINT tenant_limits_output_tpm_check CHECK ((output_tpm >= 0)),
    CONSTRAINT tenant_limits_quota_limit_check CHECK ((quota_limit >= 0)),
    CONSTRAINT tenant_limits_requests_per_day_check CHECK ((requests_per_day >= 0)),
    CONSTRAINT tenant_limits_requests_per_hour_check CHECK ((requests_per_hour >= 0)),
    CONSTRAINT tenant_limits_requests_per_month_check CHECK ((requests_per_month >= 0)),
    CONSTRAINT tenant_limits_requests_per_week_check CHECK ((requests_per_week >= 0)),
    CONSTRAINT tenant_limits_requests_total_check CHECK ((requests_total >= 0)),
    CONSTRAINT tenant_limits_rps_check CHECK ((rps >= 0)),
    CONSTRAINT tenant_limits_scope_id_check CHECK ((length(scope_id) = 16)),
    CONSTRAINT tenant_limits_scope_kind_check CHECK ((scope_kind = ANY (ARRAY['user'::text, 'team'::text]))),
    CONSTRAINT tenant_limits_session_budget_nano_usd_check CHECK ((session_budget_nano_usd >= 0)),
    CONSTRAINT tenant_limits_session_concurrency_check CHECK ((session_concurrency >= 0)),
    CONSTRAINT tenant_limits_session_reserve_nano_usd_check CHECK ((session_reserve_nano_usd >= 0)),
    CONSTRAINT tenant_limits_session_tokens_check CHECK ((session_tokens >= 0)),
    CONSTRAINT tenant_limits_session_tool_calls_check CHECK ((session_tool_calls >= 0)),
    CONSTRAINT tenant_limits_sessions_per_day_check CHECK ((sessions_per_day >= 0)),
    CONSTRAINT tenant_limits_soft_quotas_check CHECK (((soft_quotas >= 0) AND (soft_quotas <= 15))),
    CONSTRAINT tenant_limits_tokens_per_hour_check CHECK ((tokens_per_hour >= 0)),
    CONSTRAINT tenant_limits_tokens_per_month_check CHECK ((tokens_per_month >= 0)),
    CONSTRAINT tenant_limits_tokens_per_week_check CHECK ((tokens_per_week >= 0)),
    CONSTRAINT tenant_limits_tokens_total_check CHECK ((tokens_total >= 0)),
    CONSTRAINT tenant_limits_tpm_check CHECK ((tpm >= 0))
);


--
-- Name: token_metadata; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.token_metadata (
    token_hash bytea NOT NULL,
    tier text NOT NULL,
    priority bigint NOT NULL,
    priority_ceiling bigint NOT NULL,
    quota_limit bigint DEFAULT 0 NOT NULL,
    current_usage bigint DEFAULT 0 NOT NULL,
    reset_at bigint,
    rps bigint DEFAULT 0 NOT NULL,
    rpm bigint DEFAULT 0 NOT NULL,
    burst_requests bigint DEFAULT 0 NOT NULL,
    tpm bigint DEFAULT 0 NOT NULL,
    burst_tokens bigint DEFAULT 0 NOT NULL,
    max_concurrent bigint DEFAULT 0 NOT NULL,
    budget_nano_usd bigint DEFAULT 0 NOT NULL,
    version bigint DEFAULT 1 NOT NULL,
    created_at bigint NOT NULL,
    updated_at bigint NOT NULL,
    tokens_per_month bigint DEFAULT 0 NOT NULL,
    budget_day_nano_usd bigint DEFAULT 0 NOT NULL,
    soft_quotas bigint DEFAULT 0 NOT NULL,
    session_budget_nano_usd bigint DEFAULT 0 NOT NULL,
    session_tokens bigint DEFAULT 0 NOT NULL,
    session_concurrency bigint DEFAULT 0 NOT NULL,
    sessions_per_day bigint DEFAULT 0 NOT NULL,
    session_reserve_nano_usd bigint DEFAULT 0 NOT NULL,
    input_tpm bigint DEFAULT 0 NOT NULL,
    output_tpm bigint DEFAULT 0 NOT NULL,
    tokens_per_hour bigint DEFAULT 0 NOT NULL,
    tokens_per_week bigint DEFAULT 0 NOT NULL,
    tokens_total bigint DEFAULT 0 NOT NULL,
    budget_hour_nano_usd bigint DEFAULT 0 NOT NULL,
    budget_week_nano_usd bigint DEFAULT 0 NOT NULL,
    budget_total_nano_usd bigint DEFAULT 0 NOT NULL,
    requests_per_hour bigint DEFAULT 0 NOT NULL,
    requests_per_day bigint DEFAULT 0 NOT NULL,
    requests_per_week bigint DEFAULT 0 NOT NULL,
    requests_per_month bigint DEFAULT 0 NOT NULL,
    requests_total bigint DEFAULT 0 NOT NULL,
    time_zone text,
    more_soft_quotas bigint DEFAULT 0 NOT NULL,
    session_tool_calls bigint DEFAULT 0 NOT NULL,
    CONSTRAINT token_metadata_budget_day_nano_usd_check CHECK ((budget_day_nano_usd >= 0)),
    CONSTRAINT token_metadata_budget_hour_nano_usd_check CHECK ((budget_hour_nano_usd >= 0)),
    CONSTRAINT token_metadata_budget_nano_usd_check CHECK ((budget_nano_usd >= 0)),
    CONSTRAINT token_metadata_budget_total_nano_usd_check CHECK ((budget_total_nano_usd >= 0)),
    CONSTRAINT token_metadata_budget_week_nano_usd_check CHECK ((budget_week_nano_usd >= 0)),
    CONSTRAINT token_metadata_burst_requests_check CHECK ((burst_requests >= 0)),
    CONSTRAINT token_metadata_burst_tokens_check CHECK ((burst_tokens >= 0)),
    CONSTRAINT token_metadata_check CHECK (((priority_ceiling >= 0) AND (priority_ceiling <= priority))),
    CONSTRAINT token_metadata_check1 CHECK (((rpm >= 0) AND ((rps = 0) OR (rpm = 0)))),
    CONSTRAINT token_metadata_input_tpm_check CHECK ((input_tpm >= 0)),
    CONSTRAINT token_metadata_max_concurrent_check CHECK ((max_concurrent >= 0)),
    CONSTRAINT token_metadata_output_tpm_check CHECK ((output_tpm >= 0)),
    CONSTRAINT token_metadata_priority_check CHECK (((priority >= 0) AND (priority <= 9))),
    CONSTRAINT token_metadata_quota_limit_check CHECK ((quota_limit >= 0)),
    CONSTRAINT token_metadata_requests_per_day_check CHECK ((requests_per_day >= 0)),
    CONSTRAINT token_metadata_requests_per_hour_check CHECK ((requests_per_hour >= 0)),
    CONSTRAINT token_metadata_requests_per_month_check CHECK ((requests_per_month >= 0)),
    CONSTRAINT token_metadata_requests_per_week_check CHECK ((requests_per_week >= 0)),
    CONSTRAINT token_metadata_requests_total_check CHECK ((requests_total >= 0)),
    CONSTRAINT token_metadata_rps_check CHECK ((rps >= 0)),
    CONSTRAINT token_metadata_session_budget_nano_usd_check CHECK ((session_budget_nano_usd >= 0)),
    CONSTRAINT token_metadata_session_concurrency_check CHECK ((session_concurrency >= 0)),
    CONSTRAINT token_metadata_session_reserve_nano_usd_check CHECK ((session_reserve_nano_usd >= 0)),
    CONSTRAINT token_metadata_session_tokens_check CHECK ((session_tokens >= 0)),
    CONSTRAINT token_metadata_session_tool_calls_check CHECK ((session_tool_calls >= 0)),
    CONSTRAINT token_metadata_sessions_per_day_check CHECK ((sessions_per_day >= 0)),
    CONSTRAINT token_metadata_soft_quotas_check CHECK (((soft_quotas >= 0) AND (soft_quotas <= 15))),
    CONSTRAINT token_metadata_tier_check CHECK ((tier = ANY (ARRAY['internal'::text, 'partner'::text, 'standard'::text, 'external'::text]))),
    CONSTRAINT token_metadata_tokens_per_hour_check CHECK ((tokens_per_hour >= 0)),
    CONSTRAINT token_metadata_tokens_per_month_check CHECK ((tokens_per_month >= 0)),
    CONSTRAINT token_metadata_tokens_per_week_check CHECK ((tokens_per_week >= 0)),
    CONSTRAINT token_metadata_tokens_total_check CHECK ((tokens_total >= 0)),
    CONSTRAINT token_metadata_tpm_check CHECK ((tpm >= 0))
);


--
-- Name: users; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.users (
    id bytea NOT NULL,
    name text NOT NULL,
    created_at bigint NOT NULL,
    disabled_at bigint,
    email text,
    role text,
    team_id bytea,
    version bigint DEFAULT 1 NOT NULL,
    updated_at bigint DEFAULT 0 NOT NULL,
    suspended_at bigint,
    profile text,
    tag text,
    origin text,
    origin_said text,
    sign_in text,
    signed_in_until bigint,
    model_quotas text,
    creator_role text,
    email_set_by text,
    claims_after bigint,
    admin_settings text,
    CONSTRAINT users_id_check CHECK ((length(id) = 16))
);


--
-- Name: callers; Type: VIEW; Schema: public; Owner: -
--

CREATE VIEW public.callers AS
 SELECT k.id,
    k.key_hash,
    k.previous_hash,
    k.previous_until,
    k.key_prefix,
    k.name,
    k.scopes,
    k.models,
    k.created_at,
    m.updated_at,
    k.expires_at,
    k.revoked_at,
    k.user_id,
    k.team_id AS own_team_id,
    COALESCE(k.team_id, u.team_id) AS team_id,
    m.tier,
    m.priority,
    m.priority_ceiling,
    m.version,
    m.quota_limit,
    m.rps,
    m.rpm,
    m.burst_requests,
    m.tpm,
    m.burst_tokens,
    m.max_concurrent,
    m.budget_nano_usd,
    u.name AS user_name,
    u.role AS user_role,
    u.version AS user_version,
    ul.quota_limit AS user_quota_limit,
    ul.rps AS user_rps,
    ul.rpm AS user_rpm,
    ul.burst_requests AS user_burst_requests,
    ul.tpm AS user_tpm,
    ul.burst_tokens AS user_burst_tokens,
    ul.max_concurrent AS user_max_concurrent,
    ul.budget_nano_usd AS user_budget_nano_usd,
    t.name AS team_name,
    t.version AS team_version,
    tl.quota_limit AS team_quota_limit,
    tl.rps AS team_rps,
    tl.rpm AS team_rpm,
    tl.burst_requests AS team_burst_requests,
    tl.tpm AS team_tpm,
    tl.burst_tokens AS team_burst_tokens,
    tl.max_concurrent AS team_max_concurrent,
    tl.budget_nano_usd AS team_budget_nano_usd,
    COALESCE(u.disabled_at, t.disabled_at) AS disabled_at
   FROM (((((public.api_keys k
     JOIN public.token_metadata m ON ((m.token_hash = k.key_hash)))
     LEFT JOIN public.users u ON ((u.id = k.user_id)))
     LEFT JOIN public.teams t ON ((t.id = COALESCE(k.team_id, u.team_id))))
     LEFT JOIN public.tenant_limits ul ON (((ul.scope_kind = 'user'::text) AND (ul.scope_id = u.id))))
     LEFT JOIN public.tenant_limits tl ON (((tl.scope_kind = 'team'::text) AND (tl.scope_id = t.id))));


--
-- Name: limit_profiles; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.limit_profiles (
    name text NOT NULL,
    version bigint NOT NULL,
    limits text NOT NULL,
    allowed_ips text
);


--
-- Name: mcp_grants; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.mcp_grants (
    server_id bytea NOT NULL,
    subject text NOT NULL,
    tool text NOT NULL
);


--
-- Name: more_teams; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.more_teams (
    user_id bytea NOT NULL,
    team_id bytea NOT NULL
);


--
-- Name: callers_with_access; Type: VIEW; Schema: public; Owner: -
--

CREATE VIEW public.callers_with_access AS
 SELECT k.id,
    k.key_hash,
    k.previous_hash,
    k.previous_until,
    k.key_prefix,
    k.name,
    k.scopes,
    k.models,
    k.created_at,
    m.updated_at,
    k.expires_at,
    k.revoked_at,
    k.user_id,
    k.team_id AS own_team_id,
    COALESCE(k.team_id,
        CASE
            WHEN (k.team_fixed IS NULL) THEN u.team_id
            ELSE NULL::bytea
        END) AS team_id,
    m.tier,
    m.priority,
    m.priority_ceiling,
    m.version,
    m.quota_limit,
    m.rps,
    m.rpm,
    m.burst_requests,
    m.tpm,
    m.burst_tokens,
    m.max_concurrent,
    m.budget_nano_usd,
    m.tokens_per_month,
    m.budget_day_nano_usd,
    m.soft_quotas,
    u.name AS user_name,
    u.role AS user_role,
    u.version AS user_version,
    ul.quota_limit AS user_quota_limit,
    ul.rps AS user_rps,
    ul.rpm AS user_rpm,
    ul.burst_requests AS user_burst_requests,
    ul.tpm AS user_tpm,
    ul.burst_tokens AS user_burst_tokens,
    ul.max_concurrent AS user_max_concurrent,
    ul.budget_nano_usd AS user_budget_nano_usd,
    ul.tokens_per_month AS user_tokens_per_month,
    ul.budget_day_nano_usd AS user_budget_day_nano_usd,
    ul.soft_quotas AS user_soft_quotas,
    t.name AS team_name,
    t.version AS team_version,
    tl.quota_limit AS team_quota_limit,
    tl.rps AS team_rps,
    tl.rpm AS team_rpm,
    tl.burst_requests AS team_burst_requests,
    tl.tpm AS team_tpm,
    tl.burst_tokens AS team_burst_tokens,
    tl.max_concurrent AS team_max_concurrent,
    tl.budget_nano_usd AS team_budget_nano_usd,
    tl.tokens_per_month AS team_tokens_per_month,
    tl.budget_day_nano_usd AS team_budget_day_nano_usd,
    tl.soft_quotas AS team_soft_quotas,
    COALESCE(u.disabled_at, t.disabled_at) AS disabled_at,
    m.session_budget_nano_usd,
    m.session_tokens,
    m.session_concurrency,
    m.sessions_per_day,
    m.session_reserve_nano_usd,
    ul.session_budget_nano_usd AS user_session_budget_nano_usd,
    ul.session_tokens AS user_session_tokens,
    ul.session_concurrency AS user_session_concurrency,
    ul.sessions_per_day AS user_sessions_per_day,
    ul.session_reserve_nano_usd AS user_session_reserve_nano_usd,
    tl.session_budget_nano_usd AS team_session_budget_nano_usd,
    tl.session_tokens AS team_session_tokens,
    tl.session_concurrency AS team_session_concurrency,
    tl.sessions_per_day AS team_sessions_per_day,
    tl.session_reserve_nano_usd AS team_session_reserve_nano_usd,
    m.input_tpm,
    m.output_tpm,
    m.tokens_per_hour,
    m.tokens_per_week,
    m.tokens_total,
    m.budget_hour_nano_usd,
    m.budget_week_nano_usd,
    m.budget_total_nano_usd,
    m.requests_per_hour,
    m.requests_per_day,
    m.requests_per_week,
    m.requests_per_month,
    m.requests_total,
    m.time_zone,
    ul.input_tpm AS user_input_tpm,
    ul.output_tpm AS user_output_tpm,
    ul.tokens_per_hour AS user_tokens_per_hour,
    ul.tokens_per_week AS user_tokens_per_week,
    ul.tokens_total AS user_tokens_total,
    ul.budget_hour_nano_usd AS user_budget_hour_nano_usd,
    ul.budget_week_nano_usd AS user_budget_week_nano_usd,
    ul.budget_total_nano_usd AS user_budget_total_nano_usd,
    ul.requests_per_hour AS user_requests_per_hour,
    ul.requests_per_day AS user_requests_per_day,
    ul.requests_per_week AS user_requests_per_week,
    ul.requests_per_month AS user_requests_per_month,
    ul.requests_total AS user_requests_total,
    ul.time_zone AS user_time_zone,
    tl.input_tpm AS team_input_tpm,
    tl.output_tpm AS team_output_tpm,
    tl.tokens_per_hour AS team_tokens_per_hour,
    tl.tokens_per_week AS team_tokens_per_week,
    tl.tokens_total AS team_tokens_total,
    tl.budget_hour_nano_usd AS team_budget_hour_nano_usd,
    tl.budget_week_nano_usd AS team_budget_week_nano_usd,
    tl.budget_total_nano_usd AS team_budget_total_nano_usd,
    tl.requests_per_hour AS team_requests_per_hour,
    tl.requests_per_day AS team_requests_per_day,
    tl.requests_per_week AS team_requests_per_week,
    tl.requests_per_month AS team_requests_per_month,
    tl.requests_total AS team_requests_total,
    tl.time_zone AS team_time_zone,
    m.more_soft_quotas,
    ul.more_soft_quotas AS user_more_soft_quotas,
    tl.more_soft_quotas AS team_more_soft_quotas,
    k.tag,
    k.profile,
    k.origin,
    k.origin_said,
    k.suspended_at AS own_suspended_at,
    COALESCE(k.suspended_at, u.suspended_at, t.suspended_at) AS suspended_at,
    k.people_by,
    k.people_profile,
    u.signed_in_until AS user_signed_in_until,
    ( SELECT limit_profiles.limits
           FROM public.limit_profiles
          WHERE (limit_profiles.name = k.people_profile)) AS people_limits,
    t.member_models,
    k.model_quotas,
    u.model_quotas AS user_model_quotas,
    t.model_quotas AS team_model_quotas,
    t.regions AS team_regions,
    t.member_priority,
    u.team_id AS user_team_id,
    k.secret_private,
    k.creator_role,
    k.role_limit,
    k.team_fixed,
    k.models_bounded,
    k.fallback_priority,
    k.claims_after,
    k.admin_settings,
    ( SELECT count(*) AS count
           FROM public.more_teams o
          WHERE ((o.user_id = k.user_id) AND (o.team_id = k.team_id))) AS memberships,
    m.session_tool_calls,
    ul.session_tool_calls AS user_session_tool_calls,
    tl.session_tool_calls AS team_session_tool_calls,
    ( SELECT k.profile
           FROM public.mcp_grants
          WHERE (mcp_grants.subject = ('profile:'::text || k.profile))
         LIMIT 1) AS mcp_profile,
    ( SELECT u.profile
           FROM public.mcp_grants
          WHERE (mcp_grants.subject = ('profile:'::text || u.profile))
         LIMIT 1) AS user_mcp_profile,
    ( SELECT t.profile
           FROM public.mcp_grants
          WHERE (mcp_grants.subject = ('profile:'::text || t.profile))
         LIMIT 1) AS team_mcp_profile,
    k.allowed_ips,
    t.allowed_ips AS team_allowed_ips,
    ( SELECT limit_profiles.allowed_ips
           FROM public.limit_profiles
          WHERE (limit_profiles.name = k.profile)) AS profile_allowed_ips,
    ( SELECT limit_profiles.allowed_ips
           FROM public.limit_profiles
          WHERE (limit_profiles.name = u.profile)) AS user_profile_allowed_ips,
    ( SELECT limit_profiles.allowed_ips
           FROM public.limit_profiles
          WHERE (limit_profiles.name = t.profile)) AS team_profile_allowed_ips
   FROM (((((public.api_keys k
     JOIN public.token_metadata m ON ((m.token_hash = k.key_hash)))
     LEFT JOIN public.users u ON ((u.id = k.user_id)))
     LEFT JOIN public.teams t ON ((t.id = COALESCE(k.team_id,
        CASE
            WHEN (k.team_fixed IS NULL) THEN u.team_id
            ELSE NULL::bytea
        END))))
     LEFT JOIN public.tenant_limits ul ON (((ul.scope_kind = 'user'::text) AND (ul.scope_id = u.id))))
     LEFT JOIN public.tenant_limits tl ON (((tl.scope_kind = 'team'::text) AND (tl.scope_id = t.id))));


--
-- Name: team_ancestors; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.team_ancestors (
    team_id bytea NOT NULL,
    level bigint NOT NULL,
    ancestor_id bytea NOT NULL,
    started_at bigint NOT NULL,
    ended_at bigint
);


--
-- Name: callers_with_parents; Type: VIEW; Schema: public; Owner: -
--

CREATE VIEW public.callers_with_parents AS
 SELECT c.id,
    c.key_hash,
    c.previous_hash,
    c.previous_until,
    c.key_prefix,
    c.name,
    c.scopes,
    c.models,
    c.created_at,
    c.updated_at,
    c.expires_at,
    c.revoked_at,
    c.user_id,
    c.own_team_id,
    c.team_id,
    c.tier,
    c.priority,
    c.priority_ceiling,
    c.version,
    c.quota_limit,
    c.rps,
    c.rpm,
    c.burst_requests,
    c.tpm,
    c.burst_tokens,
    c.max_concurrent,
    c.budget_nano_usd,
    c.tokens_per_month,
    c.budget_day_nano_usd,
    c.soft_quotas,
    c.user_name,
    c.user_role,
    c.user_version,
    c.user_quota_limit,
    c.user_rps,
    c.user_rpm,
    c.user_burst_requests,
    c.user_tpm,
    c.user_burst_tokens,
    c.user_max_concurrent,
    c.user_budget_nano_usd,
    c.user_tokens_per_month,
    c.user_budget_day_nano_usd,
    c.user_soft_quotas,
    c.team_name,
    c.team_version,
    c.team_quota_limit,
    c.team_rps,
    c.team_rpm,
    c.team_burst_requests,
    c.team_tpm,
    c.team_burst_tokens,
    c.team_max_concurrent,
    c.team_budget_nano_usd,
    c.team_tokens_per_month,
    c.team_budget_day_nano_usd,
    c.team_soft_quotas,
    c.disabled_at,
    c.session_budget_nano_usd,
    c.session_tokens,
    c.session_concurrency,
    c.sessions_per_day,
    c.session_reserve_nano_usd,
    c.user_session_budget_nano_usd,
    c.user_session_tokens,
    c.user_session_concurrency,
    c.user_sessions_per_day,
    c.user_session_reserve_nano_usd,
    c.team_session_budget_nano_usd,
    c.team_session_tokens,
    c.team_session_concurrency,
    c.team_sessions_per_day,
    c.team_session_reserve_nano_usd,
    c.input_tpm,
    c.output_tpm,
    c.tokens_per_hour,
    c.tokens_per_week,
    c.tokens_total,
    c.budget_hour_nano_usd,
    c.budget_week_nano_usd,
    c.budget_total_nano_usd,
    c.requests_per_hour,
    c.requests_per_day,
    c.requests_per_week,
    c.requests_per_month,
    c.requests_total,
    c.time_zone,
    c.user_input_tpm,
    c.user_output_tpm,
    c.user_tokens_per_hour,
    c.user_tokens_per_week,
    c.user_tokens_total,
    c.user_budget_hour_nano_usd,
    c.user_budget_week_nano_usd,
    c.user_budget_total_nano_usd,
    c.user_requests_per_hour,
    c.user_requests_per_day,
    c.user_requests_per_week,
    c.user_requests_per_month,
    c.user_requests_total,
    c.user_time_zone,
    c.team_input_tpm,
    c.team_output_tpm,
    c.team_tokens_per_hour,
    c.team_tokens_per_week,
    c.team_tokens_total,
    c.team_budget_hour_nano_usd,
    c.team_budget_week_nano_usd,
    c.team_budget_total_nano_usd,
    c.team_requests_per_hour,
    c.team_requests_per_day,
    c.team_requests_per_week,
    c.team_requests_per_month,
    c.team_requests_total,
    c.team_time_zone,
    c.more_soft_quotas,
    c.user_more_soft_quotas,
    c.team_more_soft_quotas,
    c.tag,
    c.profile,
    c.origin,
    c.origin_said,
    c.own_suspended_at,
    c.suspended_at,
    c.people_by,
    c.people_profile,
    c.user_signed_in_until,
    c.people_limits,
    c.member_models,
    c.model_quotas,
    c.user_model_quotas,
    c.team_model_quotas,
    c.team_regions,
    c.member_priority,
    c.user_team_id,
    c.secret_private,
    c.creator_role,
    c.role_limit,
    c.team_fixed,
    c.models_bounded,
    c.fallback_priority,
    c.claims_after,
    c.admin_settings,
    c.memberships,
    c.session_tool_calls,
    c.user_session_tool_calls,
    c.team_session_tool_calls,
    c.mcp_profile,
    c.user_mcp_profile,
    c.team_mcp_profile,
    c.allowed_ips,
    c.team_allowed_ips,
    c.profile_allowed_ips,
    c.user_profile_allowed_ips,
    c.team_profile_allowed_ips,
    p.id AS parent_id,
    p.name AS parent_name,
    p.version AS parent_version,
    p.suspended_at AS parent_suspended_at,
    p.model_quotas AS parent_model_quotas,
    p.member_models AS parent_member_models,
    p.member_priority AS parent_member_priority,
    p.regions AS parent_regions,
    p.allowed_ips AS parent_allowed_ips,
    pl.budget_day_nano_usd AS parent_budget_day_nano_usd,
    pl.budget_hour_nano_usd AS parent_budget_hour_nano_usd,
    pl.budget_nano_usd AS parent_budget_nano_usd,
    pl.budget_total_nano_usd AS parent_budget_total_nano_usd,
    pl.budget_week_nano_usd AS parent_budget_week_nano_usd,
    pl.burst_requests AS parent_burst_requests,
    pl.burst_tokens AS parent_burst_tokens,
    pl.input_tpm AS parent_input_tpm,
    pl.max_concurrent AS parent_max_concurrent,
    pl.more_soft_quotas AS parent_more_soft_quotas,
    pl.output_tpm AS parent_output_tpm,
    pl.quota_limit AS parent_quota_limit,
    pl.requests_per_day AS parent_requests_per_day,
    pl.requests_per_hour AS parent_requests_per_hour,
    pl.requests_per_month AS parent_requests_per_month,
    pl.requests_per_week AS parent_requests_per_week,
    pl.requests_total AS parent_requests_total,
    pl.rpm AS parent_rpm,
    pl.rps AS parent_rps,
    pl.session_budget_nano_usd AS parent_session_budget_nano_usd,
    pl.session_concurrency AS parent_session_concurrency,
    pl.session_reserve_nano_usd AS parent_session_reserve_nano_usd,
    pl.session_tokens AS parent_session_tokens,
    pl.session_tool_calls AS parent_session_tool_calls,
    pl.sessions_per_day AS parent_sessions_per_day,
    pl.soft_quotas AS parent_soft_quotas,
    pl.time_zone AS parent_time_zone,
    pl.tokens_per_hour AS parent_tokens_per_hour,
    pl.tokens_per_month AS parent_tokens_per_month,
    pl.tokens_per_week AS parent_tokens_per_week,
    pl.tokens_total AS parent_tokens_total,
    pl.tpm AS parent_tpm,
    ( SELECT p.profile
           FROM public.mcp_grants
          WHERE (mcp_grants.subject = ('profile:'::text || p.profile))
         LIMIT 1) AS parent_mcp_profile,
    ( SELECT limit_profiles.allowed_ips
           FROM public.limit_profiles
          WHERE (limit_profiles.name = p.profile)) AS parent_profile_allowed_ips,
    g.id AS grandparent_id,
    g.name AS grandparent_name,
    g.version AS grandparent_version,
    g.suspended_at AS grandparent_suspended_at,
    g.model_quotas AS grandparent_model_quotas,
    g.member_models AS grandparent_member_models,
    g.member_priority AS grandparent_member_priority,
    g.regions AS grandparent_regions,
    g.allowed_ips AS grandparent_allowed_ips,
    gl.budget_day_nano_usd AS grandparent_budget_day_nano_usd,
    gl.budget_hour_nano_usd AS grandparent_budget_hour_nano_usd,
    gl.budget_nano_usd AS grandparent_budget_nano_usd,
    gl.budget_total_nano_usd AS grandparent_budget_total_nano_usd,
    gl.budget_week_nano_usd AS grandparent_budget_week_nano_usd,
    gl.burst_requests AS grandparent_burst_requests,
    gl.burst_tokens AS grandparent_burst_tokens,
    gl.input_tpm AS grandparent_input_tpm,
    gl.max_concurrent AS grandparent_max_concurrent,
    gl.more_soft_quotas AS grandparent_more_soft_quotas,
    gl.output_tpm AS grandparent_output_tpm,
    gl.quota_limit AS grandparent_quota_limit,
    gl.requests_per_day AS grandparent_requests_per_day,
    gl.requests_per_hour AS grandparent_requests_per_hour,
    gl.requests_per_month AS grandparent_requests_per_month,
    gl.requests_per_week AS grandparent_requests_per_week,
    gl.requests_total AS grandparent_requests_total,
    gl.rpm AS grandparent_rpm,
    gl.rps AS grandparent_rps,
    gl.session_budget_nano_usd AS grandparent_session_budget_nano_usd,
    gl.session_concurrency AS grandparent_session_concurrency,
    gl.session_reserve_nano_usd AS grandparent_session_reserve_nano_usd,
    gl.session_tokens AS grandparent_session_tokens,
    gl.session_tool_calls AS grandparent_session_tool_calls,
    gl.sessions_per_day AS grandparent_sessions_per_day,
    gl.soft_quotas AS grandparent_soft_quotas,
    gl.time_zone AS grandparent_time_zone,
    gl.tokens_per_hour AS grandparent_tokens_per_hour,
    gl.tokens_per_month AS grandparent_tokens_per_month,
    gl.tokens_per_week AS grandparent_tokens_per_week,
    gl.tokens_total AS grandparent_tokens_total,
    gl.tpm AS grandparent_tpm,
    ( SELECT g.profile
           FROM public.mcp_grants
          WHERE (mcp_grants.subject = ('profile:'::text || g.profile))
         LIMIT 1) AS grandparent_mcp_profile,
    ( SELECT limit_profiles.allowed_ips
           FROM public.limit_profiles
          WHERE (limit_profiles.name = g.profile)) AS grandparent_profile_allowed_ips
   FROM ((((((public.callers_with_access c
     LEFT JOIN public.team_ancestors a1 ON (((a1.team_id = c.team_id) AND (a1.level = 1) AND (a1.ended_at IS NULL))))
     LEFT JOIN public.teams p ON ((p.id = a1.ancestor_id)))
     LEFT JOIN public.tenant_limits pl ON (((pl.scope_kind = 'team'::text) AND (pl.scope_id = p.id))))
     LEFT JOIN public.team_ancestors a2 ON (((a2.team_id = c.team_id) AND (a2.level = 2) AND (a2.ended_at IS NULL))))
     LEFT JOIN public.teams g ON ((g.id = a2.ancestor_id)))
     LEFT JOIN public.tenant_limits gl ON (((gl.scope_kind = 'team'::text) AND (gl.scope_id = g.id))));


--
-- Name: callers_with_people; Type: VIEW; Schema: public; Owner: -
--

CREATE VIEW public.callers_with_people AS
 SELECT k.id,
    k.key_hash,
    k.previous_hash,
    k.previous_until,
    k.key_prefix,
    k.name,
    k.scopes,
    k.models,
    k.created_at,
    m.updated_at,
    k.expires_at,
    k.revoked_at,
    k.user_id,
    k.team_id AS own_team_id,
    COALESCE(k.team_id, u.team_id) AS team_id,
    m.tier,
    m.priority,
    m.priority_ceiling,
    m.version,
    m.quota_limit,
    m.rps,
    m.rpm,
    m.burst_requests,
    m.tpm,
    m.burst_tokens,
    m.max_concurrent,
    m.budget_nano_usd,
    m.tokens_per_month,
    m.budget_day_nano_usd,
    m.soft_quotas,
    u.name AS user_name,
    u.role AS user_role,
    u.version AS user_version,
    ul.quota_limit AS user_quota_limit,
    ul.rps AS user_rps,
    ul.rpm AS user_rpm,
    ul.burst_requests AS user_burst_requests,
    ul.tpm AS user_tpm,
    ul.burst_tokens AS user_burst_tokens,
    ul.max_concurrent AS user_max_concurrent,
    ul.budget_nano_usd AS user_budget_nano_usd,
    ul.tokens_per_month AS user_tokens_per_month,
    ul.budget_day_nano_usd AS user_budget_day_nano_usd,
    ul.soft_quotas AS user_soft_quotas,
    t.name AS team_name,
    t.version AS team_version,
    tl.quota_limit AS team_quota_limit,
    tl.rps AS team_rps,
    tl.rpm AS team_rpm,
    tl.burst_requests AS team_burst_requests,
    tl.tpm AS team_tpm,
    tl.burst_tokens AS team_burst_tokens,
    tl.max_concurrent AS team_max_concurrent,
    tl.budget_nano_usd AS team_budget_nano_usd,
    tl.tokens_per_month AS team_tokens_per_month,
    tl.budget_day_nano_usd AS team_budget_day_nano_usd,
    tl.soft_quotas AS team_soft_quotas,
    COALESCE(u.disabled_at, t.disabled_at) AS disabled_at,
    m.session_budget_nano_usd,
    m.session_tokens,
    m.session_concurrency,
    m.sessions_per_day,
    m.session_reserve_nano_usd,
    ul.session_budget_nano_usd AS user_session_budget_nano_usd,
    ul.session_tokens AS user_session_tokens,
    ul.session_concurrency AS user_session_concurrency,
    ul.sessions_per_day AS user_sessions_per_day,
    ul.session_reserve_nano_usd AS user_session_reserve_nano_usd,
    tl.session_budget_nano_usd AS team_session_budget_nano_usd,
    tl.session_tokens AS team_session_tokens,
    tl.session_concurrency AS team_session_concurrency,
    tl.sessions_per_day AS team_sessions_per_day,
    tl.session_reserve_nano_usd AS team_session_reserve_nano_usd,
    m.input_tpm,
    m.output_tpm,
    m.tokens_per_hour,
    m.tokens_per_week,
    m.tokens_total,
    m.budget_hour_nano_usd,
    m.budget_week_nano_usd,
    m.budget_total_nano_usd,
    m.requests_per_hour,
    m.requests_per_day,
    m.requests_per_week,
    m.requests_per_month,
    m.requests_total,
    m.time_zone,
    ul.input_tpm AS user_input_tpm,
    ul.output_tpm AS user_output_tpm,
    ul.tokens_per_hour AS user_tokens_per_hour,
    ul.tokens_per_week AS user_tokens_per_week,
    ul.tokens_total AS user_tokens_total,
    ul.budget_hour_nano_usd AS user_budget_hour_nano_usd,
    ul.budget_week_nano_usd AS user_budget_week_nano_usd,
    ul.budget_total_nano_usd AS user_budget_total_nano_usd,
    ul.requests_per_hour AS user_requests_per_hour,
    ul.requests_per_day AS user_requests_per_day,
    ul.requests_per_week AS user_requests_per_week,
    ul.requests_per_month AS user_requests_per_month,
    ul.requests_total AS user_requests_total,
    ul.time_zone AS user_time_zone,
    tl.input_tpm AS team_input_tpm,
    tl.output_tpm AS team_output_tpm,
    tl.tokens_per_hour AS team_tokens_per_hour,
    tl.tokens_per_week AS team_tokens_per_week,
    tl.tokens_total AS team_tokens_total,
    tl.budget_hour_nano_usd AS team_budget_hour_nano_usd,
    tl.budget_week_nano_usd AS team_budget_week_nano_usd,
    tl.budget_total_nano_usd AS team_budget_total_nano_usd,
    tl.requests_per_hour AS team_requests_per_hour,
    tl.requests_per_day AS team_requests_per_day,
    tl.requests_per_week AS team_requests_per_week,
    tl.requests_per_month AS team_requests_per_month,
    tl.requests_total AS team_requests_total,
    tl.time_zone AS team_time_zone,
    m.more_soft_quotas,
    ul.more_soft_quotas AS user_more_soft_quotas,
    tl.more_soft_quotas AS team_more_soft_quotas,
    k.tag,
    k.profile,
    k.origin,
    k.origin_said,
    k.suspended_at AS own_suspended_at,
    COALESCE(k.suspended_at, u.suspended_at, t.suspended_at) AS suspended_at,
    k.people_by,
    k.people_profile,
    u.signed_in_until AS user_signed_in_until,
    ( SELECT limit_profiles.limits
           FROM public.limit_profiles
          WHERE (limit_profiles.name = k.people_profile)) AS people_limits,
    t.member_models,
    k.model_quotas,
    u.model_quotas AS user_model_quotas,
    t.model_quotas AS team_model_quotas
   FROM (((((public.api_keys k
     JOIN public.token_metadata m ON ((m.token_hash = k.key_hash)))
     LEFT JOIN public.users u ON ((u.id = k.user_id)))
     LEFT JOIN public.teams t ON ((t.id = COALESCE(k.team_id, u.team_id))))
     LEFT JOIN public.tenant_limits ul ON (((ul.scope_kind = 'user'::text) AND (ul.scope_id = u.id))))
     LEFT JOIN public.tenant_limits tl ON (((tl.scope_kind = 'team'::text) AND (tl.scope_id = t.id))));


--
-- Name: callers_with_quotas; Type: VIEW; Schema: public; Owner: -
--

CREATE VIEW public.callers_with_quotas AS
 SELECT k.id,
    k.key_hash,
    k.previous_hash,
    k.previous_until,
    k.key_prefix,
    k.name,
    k.scopes,
    k.models,
    k.created_at,
    m.updated_at,
    k.expires_at,
    k.revoked_at,
    k.user_id,
    k.team_id AS own_team_id,
    COALESCE(k.team_id, u.team_id) AS team_id,
    m.tier,
    m.priority,
    m.priority_ceiling,
    m.version,
    m.quota_limit,
    m.rps,
    m.rpm,
    m.burst_requests,
    m.tpm,
    m.burst_tokens,
    m.max_concurrent,
    m.budget_nano_usd,
    m.tokens_per_month,
    m.budget_day_nano_usd,
    m.soft_quotas,
    u.name AS user_name,
    u.role AS user_role,
    u.version AS user_version,
    ul.quota_limit AS user_quota_limit,
    ul.rps AS user_rps,
    ul.rpm AS user_rpm,
    ul.burst_requests AS user_burst_requests,
    ul.tpm AS user_tpm,
    ul.burst_tokens AS user_burst_tokens,
    ul.max_concurrent AS user_max_concurrent,
    ul.budget_nano_usd AS user_budget_nano_usd,
    ul.tokens_per_month AS user_tokens_per_month,
    ul.budget_day_nano_usd AS user_budget_day_nano_usd,
    ul.soft_quotas AS user_soft_quotas,
    t.name AS team_name,
    t.version AS team_version,
    tl.quota_limit AS team_quota_limit,
    tl.rps AS team_rps,
    tl.rpm AS team_rpm,
    tl.burst_requests AS team_burst_requests,
    tl.tpm AS team_tpm,
    tl.burst_tokens AS team_burst_tokens,
    tl.max_concurrent AS team_max_concurrent,
    tl.budget_nano_usd AS team_budget_nano_usd,
    tl.tokens_per_month AS team_tokens_per_month,
    tl.budget_day_nano_usd AS team_budget_day_nano_usd,
    tl.soft_quotas AS team_soft_quotas,
    COALESCE(u.disabled_at, t.disabled_at) AS disabled_at
   FROM (((((public.api_keys k
     JOIN public.token_metadata m ON ((m.token_hash = k.key_hash)))
     LEFT JOIN public.users u ON ((u.id = k.user_id)))
     LEFT JOIN public.teams t ON ((t.id = COALESCE(k.team_id, u.team_id))))
     LEFT JOIN public.tenant_limits ul ON (((ul.scope_kind = 'user'::text) AND (ul.scope_id = u.id))))
     LEFT JOIN public.tenant_limits tl ON (((tl.scope_kind = 'team'::text) AND (tl.scope_id = t.id))));


--
-- Name: callers_with_regions; Type: VIEW; Schema: public; Owner: -
--

CREATE VIEW public.callers_with_regions AS
 SELECT c.id,
    c.key_hash,
    c.previous_hash,
    c.previous_until,
    c.key_prefix,
    c.name,
    c.scopes,
    c.models,
    c.created_at,
    c.updated_at,
    c.expires_at,
    c.revoked_at,
    c.user_id,
    c.own_team_id,
    c.team_id,
    c.tier,
    c.priority,
    c.priority_ceiling,
    c.version,
    c.quota_limit,
    c.rps,
    c.rpm,
    c.burst_requests,
    c.tpm,
    c.burst_tokens,
    c.max_concurrent,
    c.budget_nano_usd,
    c.tokens_per_month,
    c.budget_day_nano_usd,
    c.soft_quotas,
    c.user_name,
    c.user_role,
    c.user_version,
    c.user_quota_limit,
    c.user_rps,
    c.user_rpm,
    c.user_burst_requests,
    c.user_tpm,
    c.user_burst_tokens,
    c.user_max_concurrent,
    c.user_budget_nano_usd,
    c.user_tokens_per_month,
    c.user_budget_day_nano_usd,
    c.user_soft_quotas,
    c.team_name,
    c.team_version,
    c.team_quota_limit,
    c.team_rps,
    c.team_rpm,
    c.team_burst_requests,
    c.team_tpm,
    c.team_burst_tokens,
    c.team_max_concurrent,
    c.team_budget_nano_usd,
    c.team_tokens_per_month,
    c.team_budget_day_nano_usd,
    c.team_soft_quotas,
    c.disabled_at,
    c.session_budget_nano_usd,
    c.session_tokens,
    c.session_concurrency,
    c.sessions_per_day,
    c.session_reserve_nano_usd,
    c.user_session_budget_nano_usd,
    c.user_session_tokens,
    c.user_session_concurrency,
    c.user_sessions_per_day,
    c.user_session_reserve_nano_usd,
    c.team_session_budget_nano_usd,
    c.team_session_tokens,
    c.team_session_concurrency,
    c.team_sessions_per_day,
    c.team_session_reserve_nano_usd,
    c.input_tpm,
    c.output_tpm,
    c.tokens_per_hour,
    c.tokens_per_week,
    c.tokens_total,
    c.budget_hour_nano_usd,
    c.budget_week_nano_usd,
    c.budget_total_nano_usd,
    c.requests_per_hour,
    c.requests_per_day,
    c.requests_per_week,
    c.requests_per_month,
    c.requests_total,
    c.time_zone,
    c.user_input_tpm,
    c.user_output_tpm,
    c.user_tokens_per_hour,
    c.user_tokens_per_week,
    c.user_tokens_total,
    c.user_budget_hour_nano_usd,
    c.user_budget_week_nano_usd,
    c.user_budget_total_nano_usd,
    c.user_requests_per_hour,
    c.user_requests_per_day,
    c.user_requests_per_week,
    c.user_requests_per_month,
    c.user_requests_total,
    c.user_time_zone,
    c.team_input_tpm,
    c.team_output_tpm,
    c.team_tokens_per_hour,
    c.team_tokens_per_week,
    c.team_tokens_total,
    c.team_budget_hour_nano_usd,
    c.team_budget_week_nano_usd,
    c.team_budget_total_nano_usd,
    c.team_requests_per_hour,
    c.team_requests_per_day,
    c.team_requests_per_week,
    c.team_requests_per_month,
    c.team_requests_total,
    c.team_time_zone,
    c.more_soft_quotas,
    c.user_more_soft_quotas,
    c.team_more_soft_quotas,
    c.tag,
    c.profile,
    c.origin,
    c.origin_said,
    c.own_suspended_at,
    c.suspended_at,
    c.people_by,
    c.people_profile,
    c.user_signed_in_until,
    c.people_limits,
    c.member_models,
    c.model_quotas,
    c.user_model_quotas,
    c.team_model_quotas,
    ( SELECT t.regions
           FROM public.teams t
          WHERE (t.id = c.team_id)) AS team_regions
   FROM public.callers_with_people c;


--
-- Name: callers_with_sessions; Type: VIEW; Schema: public; Owner: -
--

CREATE VIEW public.callers_with_sessions AS
 SELECT k.id,
    k.key_hash,
    k.previous_hash,
    k.previous_until,
    k.key_prefix,
    k.name,
    k.scopes,
    k.models,
    k.created_at,
    m.updated_at,
    k.expires_at,
    k.revoked_at,
    k.user_id,
    k.team_id AS own_team_id,
    COALESCE(k.team_id, u.team_id) AS team_id,
    m.tier,
    m.priority,
    m.priority_ceiling,
    m.version,
    m.quota_limit,
    m.rps,
    m.rpm,
    m.burst_requests,
    m.tpm,
    m.burst_tokens,
    m.max_concurrent,
    m.budget_nano_usd,
    m.tokens_per_month,
    m.budget_day_nano_usd,
    m.soft_quotas,
    u.name AS user_name,
    u.role AS user_role,
    u.version AS user_version,
    ul.quota_limit AS user_quota_limit,
    ul.rps AS user_rps,
    ul.rpm AS user_rpm,
    ul.burst_requests AS user_burst_requests,
    ul.tpm AS user_tpm,
    ul.burst_tokens AS user_burst_tokens,
    ul.max_concurrent AS user_max_concurrent,
    ul.budget_nano_usd AS user_budget_nano_usd,
    ul.tokens_per_month AS user_tokens_per_month,
    ul.budget_day_nano_usd AS user_budget_day_nano_usd,
    ul.soft_quotas AS user_soft_quotas,
    t.name AS team_name,
    t.version AS team_version,
    tl.quota_limit AS team_quota_limit,
    tl.rps AS team_rps,
    tl.rpm AS team_rpm,
    tl.burst_requests AS team_burst_requests,
    tl.tpm AS team_tpm,
    tl.burst_tokens AS team_burst_tokens,
    tl.max_concurrent AS team_max_concurrent,
    tl.budget_nano_usd AS team_budget_nano_usd,
    tl.tokens_per_month AS team_tokens_per_month,
    tl.budget_day_nano_usd AS team_budget_day_nano_usd,
    tl.soft_quotas AS team_soft_quotas,
    COALESCE(u.disabled_at, t.disabled_at) AS disabled_at,
    m.session_budget_nano_usd,
    m.session_tokens,
    m.session_concurrency,
    m.sessions_per_day,
    m.session_reserve_nano_usd,
    ul.session_budget_nano_usd AS user_session_budget_nano_usd,
    ul.session_tokens AS user_session_tokens,
    ul.session_concurrency AS user_session_concurrency,
    ul.sessions_per_day AS user_sessions_per_day,
    ul.session_reserve_nano_usd AS user_session_reserve_nano_usd,
    tl.session_budget_nano_usd AS team_session_budget_nano_usd,
    tl.session_tokens AS team_session_tokens,
    tl.session_concurrency AS team_session_concurrency,
    tl.sessions_per_day AS team_sessions_per_day,
    tl.session_reserve_nano_usd AS team_session_reserve_nano_usd
   FROM (((((public.api_keys k
     JOIN public.token_metadata m ON ((m.token_hash = k.key_hash)))
     LEFT JOIN public.users u ON ((u.id = k.user_id)))
     LEFT JOIN public.teams t ON ((t.id = COALESCE(k.team_id, u.team_id))))
     LEFT JOIN public.tenant_limits ul ON (((ul.scope_kind = 'user'::text) AND (ul.scope_id = u.id))))
     LEFT JOIN public.tenant_limits tl ON (((tl.scope_kind = 'team'::text) AND (tl.scope_id = t.id))));


--
-- Name: callers_with_suspension; Type: VIEW; Schema: public; Owner: -
--

CREATE VIEW public.callers_with_suspension AS
 SELECT k.id,
    k.key_hash,
    k.previous_hash,
    k.previous_until,
    k.key_prefix,
    k.name,
    k.scopes,
    k.models,
    k.created_at,
    m.updated_at,
    k.expires_at,
    k.revoked_at,
    k.user_id,
    k.team_id AS own_team_id,
    COALESCE(k.team_id, u.team_id) AS team_id,
    m.tier,
    m.priority,
    m.priority_ceiling,
    m.version,
    m.quota_limit,
    m.rps,
    m.rpm,
    m.burst_requests,
    m.tpm,
    m.burst_tokens,
    m.max_concurrent,
    m.budget_nano_usd,
    m.tokens_per_month,
    m.budget_day_nano_usd,
    m.soft_quotas,
    u.name AS user_name,
    u.role AS user_role,
    u.version AS user_version,
    ul.quota_limit AS user_quota_limit,
    ul.rps AS user_rps,
    ul.rpm AS user_rpm,
    ul.burst_requests AS user_burst_requests,
    ul.tpm AS user_tpm,
    ul.burst_tokens AS user_burst_tokens,
    ul.max_concurrent AS user_max_concurrent,
    ul.budget_nano_usd AS user_budget_nano_usd,
    ul.tokens_per_month AS user_tokens_per_month,
    ul.budget_day_nano_usd AS user_budget_day_nano_usd,
    ul.soft_quotas AS user_soft_quotas,
    t.name AS team_name,
    t.version AS team_version,
    tl.quota_limit AS team_quota_limit,
    tl.rps AS team_rps,
    tl.rpm AS team_rpm,
    tl.burst_requests AS team_burst_requests,
    tl.tpm AS team_tpm,
    tl.burst_tokens AS team_burst_tokens,
    tl.max_concurrent AS team_max_concurrent,
    tl.budget_nano_usd AS team_budget_nano_usd,
    tl.tokens_per_month AS team_tokens_per_month,
    tl.budget_day_nano_usd AS team_budget_day_nano_usd,
    tl.soft_quotas AS team_soft_quotas,
    COALESCE(u.disabled_at, t.disabled_at) AS disabled_at,
    m.session_budget_nano_usd,
    m.session_tokens,
    m.session_concurrency,
    m.sessions_per_day,
    m.session_reserve_nano_usd,
    ul.session_budget_nano_usd AS user_session_budget_nano_usd,
    ul.session_tokens AS user_session_tokens,
    ul.session_concurrency AS user_session_concurrency,
    ul.sessions_per_day AS user_sessions_per_day,
    ul.session_reserve_nano_usd AS user_session_reserve_nano_usd,
    tl.session_budget_nano_usd AS team_session_budget_nano_usd,
    tl.session_tokens AS team_session_tokens,
    tl.session_concurrency AS team_session_concurrency,
    tl.sessions_per_day AS team_sessions_per_day,
    tl.session_reserve_nano_usd AS team_session_reserve_nano_usd,
    m.input_tpm,
    m.output_tpm,
    m.tokens_per_hour,
    m.tokens_per_week,
    m.tokens_total,
    m.budget_hour_nano_usd,
    m.budget_week_nano_usd,
    m.budget_total_nano_usd,
    m.requests_per_hour,
    m.requests_per_day,
    m.requests_per_week,
    m.requests_per_month,
    m.requests_total,
    m.time_zone,
    ul.input_tpm AS user_input_tpm,
    ul.output_tpm AS user_output_tpm,
    ul.tokens_per_hour AS user_tokens_per_hour,
    ul.tokens_per_week AS user_tokens_per_week,
    ul.tokens_total AS user_tokens_total,
    ul.budget_hour_nano_usd AS user_budget_hour_nano_usd,
    ul.budget_week_nano_usd AS user_budget_week_nano_usd,
    ul.budget_total_nano_usd AS user_budget_total_nano_usd,
    ul.requests_per_hour AS user_requests_per_hour,
    ul.requests_per_day AS user_requests_per_day,
    ul.requests_per_week AS user_requests_per_week,
    ul.requests_per_month AS user_requests_per_month,
    ul.requests_total AS user_requests_total,
    ul.time_zone AS user_time_zone,
    tl.input_tpm AS team_input_tpm,
    tl.output_tpm AS team_output_tpm,
    tl.tokens_per_hour AS team_tokens_per_hour,
    tl.tokens_per_week AS team_tokens_per_week,
    tl.tokens_total AS team_tokens_total,
    tl.budget_hour_nano_usd AS team_budget_hour_nano_usd,
    tl.budget_week_nano_usd AS team_budget_week_nano_usd,
    tl.budget_total_nano_usd AS team_budget_total_nano_usd,
    tl.requests_per_hour AS team_requests_per_hour,
    tl.requests_per_day AS team_requests_per_day,
    tl.requests_per_week AS team_requests_per_week,
    tl.requests_per_month AS team_requests_per_month,
    tl.requests_total AS team_requests_total,
    tl.time_zone AS team_time_zone,
    m.more_soft_quotas,
    ul.more_soft_quotas AS user_more_soft_quotas,
    tl.more_soft_quotas AS team_more_soft_quotas,
    k.tag,
    k.profile,
    k.origin,
    k.origin_said,
    k.suspended_at AS own_suspended_at,
    COALESCE(k.suspended_at, u.suspended_at, t.suspended_at) AS suspended_at
   FROM (((((public.api_keys k
     JOIN public.token_metadata m ON ((m.token_hash = k.key_hash)))
     LEFT JOIN public.users u ON ((u.id = k.user_id)))
     LEFT JOIN public.teams t ON ((t.id = COALESCE(k.team_id, u.team_id))))
     LEFT JOIN public.tenant_limits ul ON (((ul.scope_kind = 'user'::text) AND (ul.scope_id = u.id))))
     LEFT JOIN public.tenant_limits tl ON (((tl.scope_kind = 'team'::text) AND (tl.scope_id = t.id))));


--
-- Name: callers_with_zones; Type: VIEW; Schema: public; Owner: -
--

CREATE VIEW public.callers_with_zones AS
 SELECT k.id,
    k.key_hash,
    k.previous_hash,
    k.previous_until,
    k.key_prefix,
    k.name,
    k.scopes,
    k.models,
    k.created_at,
    m.updated_at,
    k.expires_at,
    k.revoked_at,
    k.user_id,
    k.team_id AS own_team_id,
    COALESCE(k.team_id, u.team_id) AS team_id,
    m.tier,
    m.priority,
    m.priority_ceiling,
    m.version,
    m.quota_limit,
    m.rps,
    m.rpm,
    m.burst_requests,
    m.tpm,
    m.burst_tokens,
    m.max_concurrent,
    m.budget_nano_usd,
    m.tokens_per_month,
    m.budget_day_nano_usd,
    m.soft_quotas,
    u.name AS user_name,
    u.role AS user_role,
    u.version AS user_version,
    ul.quota_limit AS user_quota_limit,
    ul.rps AS user_rps,
    ul.rpm AS user_rpm,
    ul.burst_requests AS user_burst_requests,
    ul.tpm AS user_tpm,
    ul.burst_tokens AS user_burst_tokens,
    ul.max_concurrent AS user_max_concurrent,
    ul.budget_nano_usd AS user_budget_nano_usd,
    ul.tokens_per_month AS user_tokens_per_month,
    ul.budget_day_nano_usd AS user_budget_day_nano_usd,
    ul.soft_quotas AS user_soft_quotas,
    t.name AS team_name,
    t.version AS team_version,
    tl.quota_limit AS team_quota_limit,
    tl.rps AS team_rps,
    tl.rpm AS team_rpm,
    tl.burst_requests AS team_burst_requests,
    tl.tpm AS team_tpm,
    tl.burst_tokens AS team_burst_tokens,
    tl.max_concurrent AS team_max_concurrent,
    tl.budget_nano_usd AS team_budget_nano_usd,
    tl.tokens_per_month AS team_tokens_per_month,
    tl.budget_day_nano_usd AS team_budget_day_nano_usd,
    tl.soft_quotas AS team_soft_quotas,
    COALESCE(u.disabled_at, t.disabled_at) AS disabled_at,
    m.session_budget_nano_usd,
    m.session_tokens,
    m.session_concurrency,
    m.sessions_per_day,
    m.session_reserve_nano_usd,
    ul.session_budget_nano_usd AS user_session_budget_nano_usd,
    ul.session_tokens AS user_session_tokens,
    ul.session_concurrency AS user_session_concurrency,
    ul.sessions_per_day AS user_sessions_per_day,
    ul.session_reserve_nano_usd AS user_session_reserve_nano_usd,
    tl.session_budget_nano_usd AS team_session_budget_nano_usd,
    tl.session_tokens AS team_session_tokens,
    tl.session_concurrency AS team_session_concurrency,
    tl.sessions_per_day AS team_sessions_per_day,
    tl.session_reserve_nano_usd AS team_session_reserve_nano_usd,
    m.input_tpm,
    m.output_tpm,
    m.tokens_per_hour,
    m.tokens_per_week,
    m.tokens_total,
    m.budget_hour_nano_usd,
    m.budget_week_nano_usd,
    m.budget_total_nano_usd,
    m.requests_per_hour,
    m.requests_per_day,
    m.requests_per_week,
    m.requests_per_month,
    m.requests_total,
    m.time_zone,
    ul.input_tpm AS user_input_tpm,
    ul.output_tpm AS user_output_tpm,
    ul.tokens_per_hour AS user_tokens_per_hour,
    ul.tokens_per_week AS user_tokens_per_week,
    ul.tokens_total AS user_tokens_total,
    ul.budget_hour_nano_usd AS user_budget_hour_nano_usd,
    ul.budget_week_nano_usd AS user_budget_week_nano_usd,
    ul.budget_total_nano_usd AS user_budget_total_nano_usd,
    ul.requests_per_hour AS user_requests_per_hour,
    ul.requests_per_day AS user_requests_per_day,
    ul.requests_per_week AS user_requests_per_week,
    ul.requests_per_month AS user_requests_per_month,
    ul.requests_total AS user_requests_total,
    ul.time_zone AS user_time_zone,
    tl.input_tpm AS team_input_tpm,
    tl.output_tpm AS team_output_tpm,
    tl.tokens_per_hour AS team_tokens_per_hour,
    tl.tokens_per_week AS team_tokens_per_week,
    tl.tokens_total AS team_tokens_total,
    tl.budget_hour_nano_usd AS team_budget_hour_nano_usd,
    tl.budget_week_nano_usd AS team_budget_week_nano_usd,
    tl.budget_total_nano_usd AS team_budget_total_nano_usd,
    tl.requests_per_hour AS team_requests_per_hour,
    tl.requests_per_day AS team_requests_per_day,
    tl.requests_per_week AS team_requests_per_week,
    tl.requests_per_month AS team_requests_per_month,
    tl.requests_total AS team_requests_total,
    tl.time_zone AS team_time_zone
   FROM (((((public.api_keys k
     JOIN public.token_metadata m ON ((m.token_hash = k.key_hash)))
     LEFT JOIN public.users u ON ((u.id = k.user_id)))
     LEFT JOIN public.teams t ON ((t.id = COALESCE(k.team_id, u.team_id))))
     LEFT JOIN public.tenant_limits ul ON (((ul.scope_kind = 'user'::text) AND (ul.scope_id = u.id))))
     LEFT JOIN public.tenant_limits tl ON (((tl.scope_kind = 'team'::text) AND (tl.scope_id = t.id))));


--
-- Name: capture_policies; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.capture_policies (
    scope_id bytea NOT NULL,
    scope_kind text NOT NULL,
    sample_percent bigint NOT NULL,
    ends_at bigint
);


--
-- Name: capture_readers; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.capture_readers (
    scope_id bytea NOT NULL,
    scope_kind text NOT NULL
);


--
-- Name: capture_records; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.capture_records (
    request_id bytea NOT NULL,
    node bigint NOT NULL,
    in_bucket bigint NOT NULL,
    key_id bytea NOT NULL,
    user_id bytea,
    team_id bytea,
    model text NOT NULL,
    http_status bigint,
    bytes bigint NOT NULL,
    created_at bigint NOT NULL,
    is_stored bigint DEFAULT 0 NOT NULL,
    erased_at bigint
);


--
-- Name: catalog_versions; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.catalog_versions (
    version bigint NOT NULL,
    created_at bigint NOT NULL,
    summary text NOT NULL,
    body text NOT NULL
);


--
-- Name: closed_months; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.closed_months (
    month text NOT NULL,
    ends_at bigint NOT NULL,
    end_day bigint NOT NULL
);


--
-- Name: clusters; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.clusters (
    id text NOT NULL,
    beats bigint NOT NULL,
    over_by text
);


--
-- Name: config_plan_steps; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.config_plan_steps (
    plan_id bigint NOT NULL,
    step bigint NOT NULL,
    section text NOT NULL,
    name text NOT NULL,
    subject bytea,
    body text NOT NULL
);


--
-- Name: config_plans; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.config_plans (
    id bigint NOT NULL,
    kind text NOT NULL,
    status text NOT NULL,
    actor_key bytea,
    previous_version bigint NOT NULL,
    summary text NOT NULL,
    epoch bigint NOT NULL,
    lease_until bigint NOT NULL,
    running bigint
);


--
-- Name: corrected_months; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.corrected_months (
    correction bigint NOT NULL,
    month text NOT NULL,
    booked_in text NOT NULL,
    calls bigint NOT NULL,
    estimated bigint NOT NULL,
    before_nano_usd bigint NOT NULL,
    after_nano_usd bigint NOT NULL
);


--
-- Name: database_id; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.database_id (
    id text NOT NULL
);


--
-- Name: database_moves; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.database_moves (
    source text NOT NULL,
    began_at bigint NOT NULL,
    done_at bigint
);


--
-- Name: decision_pages; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.decision_pages (
    slot bigint NOT NULL,
    node bigint NOT NULL,
    id bytea NOT NULL,
    entries bigint NOT NULL,
    bytes bigint NOT NULL,
    page bytea NOT NULL
);


--
-- Name: device_sign_ins; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.device_sign_ins (
    code text NOT NULL,
    user_id bytea NOT NULL,
    ends_at bigint NOT NULL,
    session_key bytea
);


--
-- Name: earlier_secrets; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.earlier_secrets (
    key_hash bytea NOT NULL,
    key_id bytea NOT NULL,
    ends_at bigint NOT NULL
);


--
-- Name: extra_limits; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.extra_limits (
    scope_kind text NOT NULL,
    scope_id bytea NOT NULL,
    quota text NOT NULL,
    amount bigint NOT NULL,
    ends_at bigint NOT NULL,
    raised_to bigint NOT NULL
);


--
-- Name: fallback_charges; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.fallback_charges (
    model text NOT NULL,
    via_alias bigint NOT NULL,
    served_model text NOT NULL,
    pool text NOT NULL,
    provider text NOT NULL,
    upstream_model text NOT NULL,
    correction bigint NOT NULL,
    price text,
    first_at bigint NOT NULL,
    last_at bigint NOT NULL
);


--
-- Name: firewall_counts; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.firewall_counts (
    hour bigint NOT NULL,
    rule text NOT NULL,
    mode text NOT NULL,
    requests bigint NOT NULL,
    found bigint NOT NULL
);


--
-- Name: firewall_refusals; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.firewall_refusals (
    rule text NOT NULL,
    team text NOT NULL,
    refused bigint NOT NULL,
    told bigint DEFAULT 0 NOT NULL,
    told_before bigint DEFAULT 0 NOT NULL,
    told_at bigint DEFAULT 0 NOT NULL
);


--
-- Name: firewall_writers; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.firewall_writers (
    writer bytea NOT NULL,
    batch bigint NOT NULL,
    at bigint NOT NULL
);


--
-- Name: former_team_names; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.former_team_names (
    name text NOT NULL,
    team_id bytea NOT NULL
);


--
-- Name: idempotency; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.idempotency (
    key_hash bytea NOT NULL,
    request_hash bytea NOT NULL,
    status bigint NOT NULL,
    answer text NOT NULL,
    created_at bigint NOT NULL
);


--
-- Name: import_baselines; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.import_baselines (
    source text NOT NULL,
    settings text NOT NULL
);


--
-- Name: invitations; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.invitations (
    user_id bytea NOT NULL,
    token_hash bytea NOT NULL,
    role text NOT NULL,
    team_id bytea,
    inviter_id bytea,
    inviter_role text NOT NULL,
    expires_at bigint NOT NULL
);


--
-- Name: marketplace_agreement; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.marketplace_agreement (
    id integer NOT NULL,
    version bigint NOT NULL,
    document text NOT NULL
);


--
-- Name: mcp_servers; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.mcp_servers (
    id bytea NOT NULL,
    name text NOT NULL,
    version bigint NOT NULL,
    settings_version bigint NOT NULL,
    settings text NOT NULL,
    secrets text NOT NULL,
    accepted text,
    latest text,
    checked_at bigint,
    last_error text
);


--
-- Name: mcp_sessions; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.mcp_sessions (
    id text NOT NULL,
    session text NOT NULL,
    expires_at bigint NOT NULL
);


--
-- Name: mcp_tokens; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.mcp_tokens (
    server_id bytea NOT NULL,
    user_id bytea NOT NULL,
    token text NOT NULL,
    stored_at bigint NOT NULL
);


--
-- Name: monthly_reports; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.monthly_reports (
    month text NOT NULL,
    place text NOT NULL
);


--
-- Name: oauth_access_tokens; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.oauth_access_tokens (
    key_hash bytea NOT NULL,
    grant_id bytea NOT NULL,
    ends_at bigint NOT NULL
);


--
-- Name: oauth_grants; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.oauth_grants (
    id bytea NOT NULL,
    user_id bytea NOT NULL,
    key_id bytea NOT NULL,
    session_key bytea NOT NULL,
    session_ends_at bigint NOT NULL,
    refresh_hash bytea NOT NULL,
    previous_hash bytea,
    created_at bigint NOT NULL,
    refreshed_at bigint NOT NULL,
    client_hash bytea,
    client_name text,
    mcp_server text,
    expires_at bigint NOT NULL
);


--
-- Name: open_alerts; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.open_alerts (
    source text NOT NULL,
    alerts text NOT NULL
);


--
-- Name: outbox; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.outbox (
    id bigint NOT NULL,
    kind text NOT NULL,
    scope_kind text NOT NULL,
    scope_id bytea NOT NULL,
    version bigint NOT NULL,
    created_at bigint NOT NULL,
    key_hash bytea,
    due_at bigint DEFAULT 0 NOT NULL,
    CONSTRAINT outbox_scope_id_check CHECK ((length(scope_id) = 16)),
    CONSTRAINT outbox_scope_kind_check CHECK ((scope_kind = ANY (ARRAY['key'::text, 'user'::text, 'team'::text])))
);


--
-- Name: outbox_id_seq; Type: SEQUENCE; Schema: public; Owner: -
--

ALTER TABLE public.outbox ALTER COLUMN id ADD GENERATED BY DEFAULT AS IDENTITY (
    SEQUENCE NAME public.outbox_id_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);


--
-- Name: price_corrections; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.price_corrections (
    id bigint NOT NULL,
    actor text NOT NULL,
    model text NOT NULL,
    valid_from bigint NOT NULL,
    prices_before text NOT NULL,
    passes bigint NOT NULL,
    due_at bigint,
    place_at bigint NOT NULL,
    place_id text NOT NULL
);


--
-- Name: prices; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.prices (
    provider text NOT NULL,
    model text NOT NULL,
    valid_from bigint NOT NULL,
    prompt_nano_usd_per_1k bigint NOT NULL,
    completion_nano_usd_per_1k bigint NOT NULL,
    cached_nano_usd_per_1k bigint DEFAULT 0 NOT NULL,
    terms text,
    is_imported bigint DEFAULT 0 NOT NULL,
    is_for_model bigint,
    CONSTRAINT prices_cached_nano_usd_per_1k_check CHECK ((cached_nano_usd_per_1k >= 0)),
    CONSTRAINT prices_completion_nano_usd_per_1k_check CHECK ((completion_nano_usd_per_1k >= 0)),
    CONSTRAINT prices_is_imported_check CHECK ((is_imported = ANY (ARRAY[(0)::bigint, (1)::bigint]))),
    CONSTRAINT prices_prompt_nano_usd_per_1k_check CHECK ((prompt_nano_usd_per_1k >= 0))
);


--
-- Name: prompt_cache_results; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.prompt_cache_results (
    id bytea NOT NULL,
    team_id bytea NOT NULL,
    user_id bytea NOT NULL,
    key_id bytea NOT NULL,
    client text NOT NULL,
    model text NOT NULL,
    pool text NOT NULL,
    cause text,
    by_gateway bigint NOT NULL,
    turns bigint NOT NULL,
    unmatched bigint NOT NULL,
    unpriced bigint NOT NULL,
    tokens bigint NOT NULL,
    loss_nano_usd bigint NOT NULL,
    avoided_nano_usd bigint NOT NULL,
    added_nano_usd bigint NOT NULL
);


--
-- Name: prompt_turns; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.prompt_turns (
    request bytea NOT NULL,
    started_at bigint NOT NULL,
    stored_at bigint NOT NULL,
    due_at bigint,
    prompt bigint NOT NULL,
    anchor bigint NOT NULL,
    previous_prompt bigint,
    previous_anchor bigint,
    turn bytea NOT NULL
);


--
-- Name: quota_repairs; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.quota_repairs (
    number bigint NOT NULL,
    subject text NOT NULL,
    key_id bytea,
    from_at bigint NOT NULL,
    to_at bigint NOT NULL,
    ended_before bigint NOT NULL
);


--
-- Name: request_log_index; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.request_log_index (
    slot bigint NOT NULL,
    node bigint NOT NULL,
    id bytea NOT NULL,
    entries bigint NOT NULL,
    first_shipped bigint NOT NULL,
    last_shipped bigint NOT NULL,
    is_summarized bigint DEFAULT 0 NOT NULL,
    terms bytea NOT NULL,
    status_terms bytea NOT NULL,
    shipped_before bytea
);
ALTER TABLE ONLY public.request_log_index ALTER COLUMN terms SET STORAGE EXTERNAL;
ALTER TABLE ONLY public.request_log_index ALTER COLUMN status_terms SET STORAGE EXTERNAL;


--
-- Name: request_log_summaries; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.request_log_summaries (
    first_slot bigint NOT NULL,
    bucket bigint NOT NULL,
    id bytea NOT NULL,
    terms bytea NOT NULL,
    status_terms bytea NOT NULL
);
ALTER TABLE ONLY public.request_log_summaries ALTER COLUMN terms SET STORAGE EXTERNAL;
ALTER TABLE ONLY public.request_log_summaries ALTER COLUMN status_terms SET STORAGE EXTERNAL;


--
-- Name: responses; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.responses (
    id text NOT NULL,
    key_id bytea NOT NULL,
    previous_id text,
    created_at bigint NOT NULL,
    input text NOT NULL,
    response text NOT NULL,
    CONSTRAINT responses_key_id_check CHECK ((octet_length(key_id) = 16))
);


--
-- Name: responses_held; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.responses_held (
    key_id bytea NOT NULL,
    hour bigint NOT NULL,
    bytes bigint NOT NULL
);


--
-- Name: roles; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.roles (
    name text NOT NULL,
    description text NOT NULL
);


--
-- Name: scim_activity; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.scim_activity (
    issuer text NOT NULL,
    last_request_at bigint NOT NULL,
    rejections text NOT NULL
);


--
-- Name: scim_members; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.scim_members (
    group_id bytea NOT NULL,
    member_id bytea NOT NULL
);


--
-- Name: scim_resources; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.scim_resources (
    id bytea NOT NULL,
    issuer text NOT NULL,
    kind text NOT NULL,
    lowercase_name text NOT NULL,
    external_id text,
    email text,
    attributes text NOT NULL,
    user_id bytea,
    created_at bigint NOT NULL,
    updated_at bigint NOT NULL
);


--
-- Name: spent_elsewhere; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.spent_elsewhere (
    scope text NOT NULL,
    period text NOT NULL,
    nano_usd bigint NOT NULL
);


--
-- Name: state_origins; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.state_origins (
    slot bigint NOT NULL,
    fingerprint bigint NOT NULL,
    target text NOT NULL,
    account text,
    removed_through bigint
);


--
-- Name: stats_inbox; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.stats_inbox (
    id bytea NOT NULL,
    bytes bigint NOT NULL,
    page bytea NOT NULL
);
ALTER TABLE ONLY public.stats_inbox ALTER COLUMN page SET STORAGE EXTERNAL;


--
-- Name: stats_levels; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.stats_levels (
    level bigint NOT NULL,
    first_minute bigint NOT NULL
);


--
-- Name: stats_pages; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.stats_pages (
    tier bigint NOT NULL,
    layout bigint NOT NULL,
    minute bigint NOT NULL,
    shard bigint NOT NULL,
    bytes bigint NOT NULL,
    page bytea NOT NULL
);
ALTER TABLE ONLY public.stats_pages ALTER COLUMN page SET STORAGE EXTERNAL;


--
-- Name: stats_start; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.stats_start (
    started_at bigint NOT NULL
);


--
-- Name: usage_days; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.usage_days (
    utc_day bigint NOT NULL,
    group_id bigint NOT NULL,
    calls bigint NOT NULL,
    cut bigint NOT NULL,
    lost bigint NOT NULL,
    prompt_tokens bigint NOT NULL,
    completion_tokens bigint NOT NULL,
    charged_tokens bigint NOT NULL,
    cost_nano_usd bigint NOT NULL,
    incomplete bigint NOT NULL,
    provider_errors bigint DEFAULT 0 NOT NULL,
    rejected bigint DEFAULT 0 NOT NULL,
    unreachable bigint DEFAULT 0 NOT NULL
)
WITH (fillfactor='70');


--
-- Name: usage_entries; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.usage_entries (
    request_id text NOT NULL,
    status text NOT NULL,
    incarnation bigint NOT NULL,
    key_id bytea NOT NULL,
    user_id bytea,
    team_id bytea,
    pool text NOT NULL,
    model text NOT NULL,
    provider text NOT NULL,
    priority bigint NOT NULL,
    reserved_tokens bigint NOT NULL,
    prompt_tokens bigint NOT NULL,
    completion_tokens bigint NOT NULL,
    charged_tokens bigint NOT NULL,
    cost_nano_usd bigint,
    http_status bigint NOT NULL,
    streamed bigint NOT NULL,
    latency_us bigint NOT NULL,
    queue_wait_us bigint NOT NULL,
    started_at bigint NOT NULL,
    day bigint DEFAULT 0 NOT NULL,
    month bigint DEFAULT 0 NOT NULL,
    counted bigint DEFAULT 0 NOT NULL,
    session_id bytea,
    incomplete text,
    findings text,
    tag text,
    quarter bigint DEFAULT 0 NOT NULL,
    provider_request_id text,
    billed text,
    corrected_by bigint,
    carried_nano_usd bigint,
    served_model text,
    upstream_model text,
    via_alias bigint,
    fallback_price bigint,
    reported_cost_nano_usd bigint,
    ancestor_1 bytea,
    counted_1 bigint,
    ancestor_2 bytea,
    counted_2 bigint,
    CONSTRAINT usage_entries_key_id_check CHECK ((length(key_id) = 16)),
    CONSTRAINT usage_entries_status_check CHECK ((status = ANY (ARRAY['ok'::text, 'cut'::text, 'lost'::text])))
);


--
-- Name: usage_entries_classified; Type: VIEW; Schema: public; Owner: -
--

CREATE VIEW public.usage_entries_classified AS
 SELECT usage_entries.request_id,
    usage_entries.status,
    usage_entries.started_at,
    usage_entries.day,
    usage_entries.session_id,
    usage_entries.key_id,
    usage_entries.user_id,
    usage_entries.team_id,
    usage_entries.model,
    usage_entries.provider,
    usage_entries.tag,
    usage_entries.prompt_tokens,
    usage_entries.completion_tokens,
    usage_entries.charged_tokens,
    usage_entries.cost_nano_usd,
    usage_entries.incomplete,
        CASE
            WHEN ((usage_entries.status = 'ok'::text) AND (usage_entries.http_status >= 400)) THEN 1
            ELSE 0
        END AS provider_errors,
        CASE
            WHEN ((usage_entries.billed ~~ '%kind=%'::text) AND (usage_entries.billed ~ '(^| )(images|milliseconds|characters|pages|requests)=[1-9]'::text)) THEN 1
            ELSE 0
        END AS measured,
    public.usage_quantity(usage_entries.billed, 'images'::text) AS images,
    public.usage_quantity(usage_entries.billed, 'milliseconds'::text) AS milliseconds,
    public.usage_quantity(usage_entries.billed, 'characters'::text) AS characters,
    public.usage_quantity(usage_entries.billed, 'pages'::text) AS pages,
    public.usage_quantity(usage_entries.billed, 'requests'::text) AS requests
   FROM public.usage_entries;


--
-- Name: usage_feed; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.usage_feed (
    id bigint NOT NULL,
    destination text NOT NULL,
    revision bigint NOT NULL,
    attempted_at bigint NOT NULL,
    caught_up_at bigint NOT NULL,
    history_at bigint,
    history_id text NOT NULL,
    history_until bigint NOT NULL,
    CONSTRAINT usage_feed_id_check CHECK ((id = 1))
);


--
-- Name: usage_feed_queue; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.usage_feed_queue (
    id bigint NOT NULL,
    request_id text NOT NULL,
    started_at bigint NOT NULL
);


--
-- Name: usage_feed_queue_id_seq; Type: SEQUENCE; Schema: public; Owner: -
--

ALTER TABLE public.usage_feed_queue ALTER COLUMN id ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME public.usage_feed_queue_id_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);


--
-- Name: usage_gaps; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.usage_gaps (
    journal bytea NOT NULL,
    node bigint NOT NULL,
    from_at bigint NOT NULL,
    to_at bigint NOT NULL,
    noted_at bigint NOT NULL,
    CONSTRAINT usage_gaps_journal_check CHECK ((length(journal) = 16))
);


--
-- Name: usage_groups; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.usage_groups (
    id bigint NOT NULL,
    key_id bytea NOT NULL,
    user_id bytea NOT NULL,
    team_id bytea NOT NULL,
    model text NOT NULL,
    provider text NOT NULL,
    tag text NOT NULL,
    last_day bigint NOT NULL,
    last_quarter bigint DEFAULT 0 NOT NULL
);


--
-- Name: usage_groups_id_seq; Type: SEQUENCE; Schema: public; Owner: -
--

ALTER TABLE public.usage_groups ALTER COLUMN id ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME public.usage_groups_id_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);


--
-- Name: usage_months; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.usage_months (
    first_day bigint NOT NULL,
    group_id bigint NOT NULL,
    calls bigint NOT NULL,
    cut bigint NOT NULL,
    lost bigint NOT NULL,
    prompt_tokens bigint NOT NULL,
    completion_tokens bigint NOT NULL,
    charged_tokens bigint NOT NULL,
    cost_nano_usd bigint NOT NULL,
    incomplete bigint NOT NULL,
    provider_errors bigint DEFAULT 0 NOT NULL,
    rejected bigint DEFAULT 0 NOT NULL,
    unreachable bigint DEFAULT 0 NOT NULL
)
WITH (fillfactor='70');


--
-- Name: usage_quarters; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.usage_quarters (
    quarter bigint NOT NULL,
    group_id bigint NOT NULL,
    day bigint NOT NULL,
    calls bigint NOT NULL,
    cut bigint NOT NULL,
    lost bigint NOT NULL,
    prompt_tokens bigint NOT NULL,
    completion_tokens bigint NOT NULL,
    charged_tokens bigint NOT NULL,
    cost_nano_usd bigint NOT NULL,
    incomplete bigint NOT NULL,
    provider_errors bigint DEFAULT 0 NOT NULL,
    rejected bigint DEFAULT 0 NOT NULL,
    unreachable bigint DEFAULT 0 NOT NULL,
    measured bigint DEFAULT 0 NOT NULL,
    images bigint DEFAULT 0 NOT NULL,
    milliseconds bigint DEFAULT 0 NOT NULL,
    characters bigint DEFAULT 0 NOT NULL,
    pages bigint DEFAULT 0 NOT NULL,
    requests bigint DEFAULT 0 NOT NULL
);


--
-- Name: usage_rejections; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.usage_rejections (
    batch_id bytea NOT NULL,
    place bigint NOT NULL,
    created_at bigint NOT NULL,
    quarter bigint NOT NULL,
    session_id bytea NOT NULL,
    key_id bytea NOT NULL,
    user_id bytea NOT NULL,
    team_id bytea NOT NULL,
    model text NOT NULL,
    provider text NOT NULL,
    tag text NOT NULL,
    rejected bigint NOT NULL,
    unreachable bigint NOT NULL
);


--
-- Name: usage_sessions; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.usage_sessions (
    quarter bigint NOT NULL,
    session_id bytea NOT NULL,
    day bigint NOT NULL,
    calls bigint NOT NULL,
    cut bigint NOT NULL,
    lost bigint NOT NULL,
    prompt_tokens bigint NOT NULL,
    completion_tokens bigint NOT NULL,
    charged_tokens bigint NOT NULL,
    cost_nano_usd bigint NOT NULL,
    incomplete bigint NOT NULL,
    provider_errors bigint DEFAULT 0 NOT NULL,
    rejected bigint DEFAULT 0 NOT NULL,
    unreachable bigint DEFAULT 0 NOT NULL
);


--
-- Name: usage_shipped; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.usage_shipped (
    journal bytea NOT NULL,
    node bigint NOT NULL,
    segment bigint NOT NULL,
    "position" bigint NOT NULL,
    at bigint NOT NULL,
    CONSTRAINT usage_shipped_journal_check CHECK ((length(journal) = 16))
);


--
-- Name: usage_years; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.usage_years (
    first_day bigint NOT NULL,
    group_id bigint NOT NULL,
    calls bigint NOT NULL,
    cut bigint NOT NULL,
    lost bigint NOT NULL,
    prompt_tokens bigint NOT NULL,
    completion_tokens bigint NOT NULL,
    charged_tokens bigint NOT NULL,
    cost_nano_usd bigint NOT NULL,
    incomplete bigint NOT NULL,
    provider_errors bigint DEFAULT 0 NOT NULL,
    rejected bigint DEFAULT 0 NOT NULL,
    unreachable bigint DEFAULT 0 NOT NULL
)
WITH (fillfactor='70');


--
-- Data for Name: _sqlx_migrations; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public._sqlx_migrations (version, description, installed_on, success, checksum, execution_time) FROM stdin;
1	identity and usage	2027-01-05 04:37:41.051638+00	t	\\xc295e582a56786cd28b5e55497c20ba7e01c9cb53cebdab9f811fb7ada1444aaf46951e436232f7dd8926ced870bc2f6	208738822
2	quotas and prices	2027-01-05 04:37:41.264822+00	t	\\x8db4c68c7f150bc0b403d0f78263091ee53f25876045f21929f59d0450cddbb532120b8e3ec12bdaf97c60b7fd994373	11136839
3	usage windows and shipping	2027-01-05 04:37:41.27727+00	t	\\x172844d81c0e3a95d2a266f133c14706977c616a2e1e557bf5a6aac50bfac874086881fa51f55567a7eec0c6796d77cb	31106008
10	responses	2027-01-05 04:37:41.312881+00	t	\\x86942cc70118e18e8326f0230be9ce3bc1fb13e7444dca099dfec2882212132f396f546dcff3a43684766ba96cc90206	15450176
11	usage without index by key	2027-01-05 04:37:41.332849+00	t	\\x8a568949a99dac29ea43993df15e95b57a46efaac18e67c72fcbe3e7172341a0269d4916c54821439c56335bd8979666	3799440
12	clusters	2027-01-05 04:37:41.340694+00	t	\\xf6781259de5b1f5827352d4fcce7989bd72f537a3f959022563e9c0c3a5eadf1ac4a9f06774421a72f662e480b91dfc4	11738798
13	earlier secrets	2027-01-05 04:37:41.357191+00	t	\\xd4c37e3724f7db66ec9d7a9cd6b12b380c31df873f7e5094a2c1b6b51a2b41b1f5f6211f8d89a0bc5939d437e82339fe	15256787
14	indexes of keys	2027-01-05 04:37:41.377098+00	t	\\xb8e55b557b4485249a518ff41feb40f374cc95dcb85e88853a85af9788cc52ab0ee96b771472a93f9698300e2236bff3	11295155
15	responses held	2027-01-05 04:37:41.392898+00	t	\\x127a3b6325b358f05c7263f4264d5bb81c60e647dd9f055e0e794553cd4ed3a82a1f5fb35d9002d2b271e8ff68396d1b	11466120
16	price terms	2027-01-05 04:37:41.408897+00	t	\\x914429728689807c64053254b8139ac6303f86779319c2375dc7a24fb03c5a2736e77ee3035dcdc4de6dac414725a787	3382978
17	usage of sessions	2027-01-05 04:37:41.416968+00	t	\\x74547b39c9eed6962d5952cd89354a9f560749af8815afa6d8bd89d27255030343f340ec920e6599b1213f886ac3996e	3343690
18	sessions	2027-01-05 04:37:41.424879+00	t	\\x2dd17c2ede1c7fca3d6b0274b9ba21ff4514142e6f093d8477e6e3ca116404e47ec8cd29f11fed869b94f42bb91dd8f1	6325670
19	firewall findings	2027-01-05 04:37:41.432895+00	t	\\x2aad9b859eb6acbd000a86c4bb156760c7fb08933af39c5a2a606f077f489a9ad1efe29e2b2f5a1c3b6125476fb55c67	35501517
20	usage tags	2027-01-05 04:37:41.472902+00	t	\\xd8c0b161e65a791e811d1e774cdf9ca6242eaca7f0ec30ee7ad93b7173eef2810abd7243e3fc89ff2dc860865b57d082	3044734
21	usage sums	2027-01-05 04:37:41.477253+00	t	\\xd4d4bab0b34e08633293c90808a61648b092fdf49d0305db42d81fc04756e144b5e7d495e48c36cc177d188f5154c232	43218403
22	quota windows	2027-01-05 04:37:41.525044+00	t	\\x8629778a645073793837f335d081ec65c279257e492f7b5c3fa6959afa50591f5cf0726db1d976dd192362e04e639aca	19850492
23	marketplace	2027-01-05 04:37:41.546808+00	t	\\xf5084e4832f23724f7b4cd4b38ff59ff95077d1e9e152c30e271fc16fdc5b4eba18921fbb9b424de705b83ae9a496c44	13511493
25	ids at providers	2027-01-05 04:37:41.569155+00	t	\\xa48c0084cdeab4a6d96378864f0c2f5034a8f677e485309d7704d98f62ab8ff4e02ef1a78c256202e7d5db07f15adc40	1633708
26	suspension and profiles	2027-01-05 04:37:41.576995+00	t	\\xfcfff192c43316a5940b60a9372907a4390a806864130fd808cfbcd5a5cb93dc87c6eccd65aebb5d8e3705e2532631a4	71494889
28	sign in and roles	2027-01-05 04:37:41.6533+00	t	\\x901fd54bd5635367eac18a6c88f4f4feecfae6b243b0ed173ff05ab9a03e1e8f6e594a21568b4124197a054e2f048b51	35104325
29	corrections	2027-01-05 04:37:41.691851+00	t	\\x536d4db06a82443c4b60bcca733bfcc4d087e22236f5753b72f88aab8b6f30d220d6bb252263f0c16fa5afb4c37411e3	56612891
30	usage sums of months	2027-01-05 04:37:41.752493+00	t	\\x8428c0984323fbf05e7bd3216bd4aa0c2725602d9037dd52286e670683c81c12dd5b37569c7e1f249eeac1548765faf8	11883614
31	regions of teams	2027-01-05 04:37:41.769066+00	t	\\x467283615122940d6997ced8b093ca05b966b25ae00fffd1297d1fdd3b4c0eecc876c9edd848e11f42e0fbe95bf82b40	7310860
32	answer caches	2027-01-05 04:37:41.781211+00	t	\\xeec5e1a350c27ab060b086081933b3eaf9bd547b6a449528a54ca447f86335b988b237a714b7b9f7c384a4fb719389fe	11265491
33	decisions	2027-01-05 04:37:41.797323+00	t	\\x8ebe472aae9387aabcb741390e04cd81ebc07fb6eaa71481ef004815681271ff05108d9097e8d723f5dc4d5541d85649	51068978
34	batches	2027-01-05 04:37:41.853315+00	t	\\xd96fae6055e2d01a2e8e00244606b0b678facd4f6fd8b4188826389505f0548ec0e9d9dece0fc95aa614c0d5d3ea256c	67107722
35	access control	2027-01-05 04:37:41.9252+00	t	\\x67204fef55de712dad5d7cbe5b6f075088cb341ed1b51fe2bc6161ba409d7f7e0c5ae3f1dd1d3d2856f75ff2431f584e	255250240
36	served models	2027-01-05 04:37:42.185467+00	t	\\x7b0cdd389a8149476763e3f9d87f257118320ba99b90cf10b035cf681aa9f696dfa28a87b472cd606c1257b10354f184	198951511
37	callers with parents	2027-01-05 04:37:42.389015+00	t	\\x814b5a27c2f7a9a90d7e2f1903c1989c0df174c45bad16458a283fbbf5e72316172b0884f8f40d3f997e407c8a2d39ed	15314193
\.


--
-- Data for Name: alert_destinations; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.alert_destinations (name, kind, secrets, version, delivered_at, last_error) FROM stdin;
ops	webhook	admin-key:6c518059464eac2f080600da398e13a372994ef3baa8b95b2d3e65150b6c009d3e3b3029213e69caf37e2260a2c28cdb4c78c54a47cc5d9b6a2f69c9d39f56b1c9d7cefcf89ff67682291d191083c94c16bdd4a9eac1f906bb5cc499b32f0ec090d5304ac0d056cded3e7b415f1ff42fed	1799123865487436	\N	\N
\.


--
-- Data for Name: alert_rules; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.alert_rules (name, settings) FROM stdin;
lab	{"destinations":["ops"],"events":["quota_reached"],"team":"9399affe438496e104b5d5e01236a29a"}
\.


--
-- Data for Name: answer_caches; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.answer_caches (scope_id, scope_kind, ttl_s, price_percent, models, begun_at) FROM stdin;
\\x9399affe438496e104b5d5e01236a29a	team	43200	10	[]	1799123864625017
\.


--
-- Data for Name: api_keys; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.api_keys (id, key_hash, key_prefix, name, user_id, team_id, scopes, models, created_at, expires_at, revoked_at, previous_hash, previous_until, tag, suspended_at, profile, origin, origin_said, people_by, people_profile, model_quotas, creator_role, role_limit, team_fixed, models_bounded, fallback_priority, secret_private, claims_after, admin_settings, allowed_ips) FROM stdin;
\\x07f6fcd8f728c9cf5b4640db77769890	\\x0edd5276ec3d32253f519fd890f545eb56db0a7ec54c79ab3f3b994566c4d9b2	tok_s8_7i-K0	bare	\N	\N	[]	[]	1799123863444465	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	root_admin	\N	\N	\N	\N	1	\N	{"tokens_per_day":1000000}	\N
\\x13f6e56e11d2bc8bde97b5b704d5e1f3	\\x8b8fd00ea1cbd9281246c302b7157b839026650d79e8b5e21564177d1d3aaa48	tok_9h9kW1dn	app	\\x04b2fe7d8ecb51889db7fd84e537cb9b	\N	[]	["quick","sh*","slow"]	1799123865889077	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	root_admin	\N	\N	\N	\N	1	\N	{"budget_nano_usd":25000000000,"concurrency":50,"rpm":60000,"tokens_per_day":5000000,"tpm":60000000}	\N
\\x4286064f66cd92685ea579bb6489d819	\\x8db2811f3684b38b8b7eb5fcae9db372c67f6b060c450cfaa64f4c38180ad0d0	tok_3u0zNrak	lent	\N	\N	[]	[]	1799123866000340	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	root_admin	\N	\N	\N	\N	1	\N	{"tokens_per_day":7000000}	\N
\\x886996ad85287b434fe31fff1a68c3fd	\\x055f20054c313329c821b2741f351c0f5d505f3237aaa4355ba684f77ab71cd0	tok_LfvPzOjC	agent	\N	\N	[]	[]	1799123866177287	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	root_admin	\N	\N	\N	\N	1	\N	{"session_budget_nano_usd":5000000000,"session_tokens":900000}	\N
\\x829edf0adb328d3b2a0bbfd0f937a7a2	\\x5a4844b6df68b5de6538c568a9778e6e51a405657ff3c3cd7716105fe75af44e	tok_hY2jot0I	hourly	\N	\N	[]	[]	1799123866244274	\N	\N	\N	\N	research	\N	\N	\N	\N	\N	\N	\N	root_admin	\N	\N	\N	\N	1	\N	{"input_tpm":9000000,"requests_per_week":90000,"tokens_per_hour":9000000}	\N
\\x38a159858e21f57046a5f7309eecc724	\\xb0dc119d5c2de91d6ba07169b909d6e3ac7f6b5de71d2f94a9c213ee74d364d0	tok_FG1idK-O	capped	\N	\N	[]	[]	1799123866319973	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	root_admin	\N	\N	\N	\N	1	\N	{"tokens_total":9000000}	\N
\\xca2546c528f25194563fb3a05f15fbf7	\\x9ef3cb2da60bf7d4e54d9d19d6c8a26c3a5cb91c14497c89c4d9271b2fd7d29e	tok_wbsx1OUc	office	\N	\N	[]	[]	1799123866478404	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	root_admin	\N	\N	\N	\N	1	\N	{"allowed_ips":1}	["127.0.0.0/8"]
\\xe2c73c4c6b2ebd56ebf3217483107c96	\\x91dae0402615fcbc37701d9d95858e5b11e99f78ea1413f5a27ee7ea393d0011	tok_WDGXlosb	old	\N	\N	[]	[]	1799123866080587	\N	1799123866721105	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	root_admin	\N	\N	\N	\N	1	\N	{}	\N
\\x1529e7ba56eb68d252b9610c2bb773c8	\\xf67e430562b6f3778de2194c5e20b7e62e84ded8df32b672f0e143e0d3a6e87e	tok_ECIc640F	grouped	\N	\N	[]	[]	1799123866397513	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	[{"models":["quick"],"quotas":{"budget_nano_usd":{"most":9000000000,"soft":false,"since":1799123866829123}}}]	root_admin	\N	\N	\N	\N	1	\N	{"quick\\nbudget_nano_usd":9000000000}	\N
\\x2e4865b021a9303ce1043e6f657caab8	\\xa8154c032a3eaf084fefe3cc4c85375aa379c842984fd3f1a385c450be2cda31	tok_1fU2ZmHn	subteam	\N	\\x4864a46e30c8e75a2fc4d24387fb9a14	[]	[]	1799123866568581	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	root_admin	\N	\N	\N	\N	1	\N	{"budget_nano_usd":5000000000}	\N
\\x81e439b4464deb0afe9c311c8aa1af16	\\xbd4b18421747c94e754bceace5fc00263c5e48450a66fcbd0dfea6532a23cc14	tok_f00MvU2d	bo@example.com (signed in)	\\x3269c03b7bd9a828a8049d3587c30f01	\N	["chat","embeddings","models","own","images","audio"]	[]	1799123868918008	1801719468916442	\N	\N	\N	\N	\N	\N	sign-in:link	\N	\N	\N	\N	root_admin	gateway_user	\N	\N	5	1	\N	{}	\N
\\x01e809ac42a2c548cd88a1d5ee535970	\\xe3bbd779070eb093ff4fa554e71bf64ec82cea004af7a10858e39a295f11a3dc	tok_RuU7HEgA	bo@example.com (programs)	\\x3269c03b7bd9a828a8049d3587c30f01	\N	["chat","embeddings","models","images","audio"]	[]	1799123868996943	1799167068975173	\N	\N	\N	\N	\N	\N	sign-in:link:program	\N	\N	\N	\N	root_admin	gateway_user	\N	\N	5	1	\N	{}	\N
\.


--
-- Data for Name: audit_events; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.audit_events (id, at, actor, action, target_kind, target_id, target_name, detail) FROM stdin;
1	1799123862867431	admin key	team.create	team	85badfae0c0fcaff69be5e45ffffd947	core	{"allowed_ips":[],"limits":{"budget_day_nano_usd":0,"budget_hour_nano_usd":0,"budget_nano_usd":500000000000,"budget_total_nano_usd":0,"budget_week_nano_usd":0,"burst_requests":0,"burst_tokens":0,"concurrency":0,"input_tpm":0,"output_tpm":0,"requests_per_day":0,"requests_per_hour":0,"requests_per_month":0,"requests_per_week":0,"requests_total":0,"rpm":100000,"rps":0,"session_budget_nano_usd":0,"session_concurrency":0,"session_reserve_nano_usd":0,"session_tokens":0,"session_tool_calls":0,"sessions_per_day":0,"soft_quotas":[],"tokens_per_day":0,"tokens_per_hour":0,"tokens_per_month":900000000,"tokens_per_week":0,"tokens_total":0,"tpm":0},"profile":null,"suspended_at":null,"tag":null}
2	1799123862945407	admin key	user.create	user	04b2fe7d8ecb51889db7fd84e537cb9b	ann	{"email":"ann@example.com","limits":{"budget_day_nano_usd":20000000000,"budget_hour_nano_usd":0,"budget_nano_usd":0,"budget_total_nano_usd":0,"budget_week_nano_usd":0,"burst_requests":0,"burst_tokens":0,"concurrency":0,"input_tpm":0,"output_tpm":0,"requests_per_day":0,"requests_per_hour":0,"requests_per_month":0,"requests_per_week":0,"requests_total":0,"rpm":0,"rps":0,"session_budget_nano_usd":0,"session_concurrency":0,"session_reserve_nano_usd":0,"session_tokens":0,"session_tool_calls":0,"sessions_per_day":0,"soft_quotas":[],"tokens_per_day":0,"tokens_per_hour":0,"tokens_per_month":0,"tokens_per_week":0,"tokens_total":0,"tpm":0},"profile":null,"role":"gateway_admin","suspended_at":null,"tag":null,"team":"85badfae0c0fcaff69be5e45ffffd947"}
3	1799123863083943	admin key	price.set	price	quick	quick	{"price":{"cached_input_nano_usd_per_1k":0,"input_nano_usd_per_1k":3000000,"output_nano_usd_per_1k":15000000},"valid_from":1799123863073060}
4	1799123863228499	admin key	pool.set	pool	quick	quick	{"before":{"burst_requests":10000,"burst_tokens":4000000,"concurrent":500,"degraded_mode":"fail_closed","rps":10000,"tokens_per_sec":1000000},"burst_tokens":900000,"concurrent":77,"tokens_per_sec":777777}
5	1799123863347301	admin key	pool.set	pool	shared	shared	{"before":{"burst_requests":10000,"burst_tokens":4000000,"degraded_mode":"fair_share","input_tokens_per_min":0,"rps":10000,"tokens_per_sec":1000000},"input_tokens_per_min":9000000}
6	1799123863449013	admin key	key.create	key	07f6fcd8f728c9cf5b4640db77769890	bare	{"allowed_ips":[],"expires_at":null,"limits":{"budget_day_nano_usd":0,"budget_hour_nano_usd":0,"budget_nano_usd":0,"budget_total_nano_usd":0,"budget_week_nano_usd":0,"burst_requests":0,"burst_tokens":0,"concurrency":0,"input_tpm":0,"output_tpm":0,"requests_per_day":0,"requests_per_hour":0,"requests_per_month":0,"requests_per_week":0,"requests_total":0,"rpm":0,"rps":0,"session_budget_nano_usd":0,"session_concurrency":0,"session_reserve_nano_usd":0,"session_tokens":0,"session_tool_calls":0,"sessions_per_day":0,"soft_quotas":[],"tokens_per_day":0,"tokens_per_hour":0,"tokens_per_month":0,"tokens_per_week":0,"tokens_total":0,"tpm":0},"models":[],"people_by":null,"people_profile":null,"priority":5,"priority_ceiling":5,"profile":null,"scopes":[],"suspended_at":null,"tag":null,"team":null,"tier":"standard","user":null}
7	1799123863599041	admin key	key.update	key	07f6fcd8f728c9cf5b4640db77769890	bare	{"allowed_ips":[],"before":{"soft_quotas":[],"tokens_per_day":0},"expires_at":null,"limits":{"budget_day_nano_usd":0,"budget_hour_nano_usd":0,"budget_nano_usd":0,"budget_total_nano_usd":0,"budget_week_nano_usd":0,"burst_requests":0,"burst_tokens":0,"concurrency":0,"input_tpm":0,"output_tpm":0,"requests_per_day":0,"requests_per_hour":0,"requests_per_month":0,"requests_per_week":0,"requests_total":0,"rpm":0,"rps":0,"session_budget_nano_usd":0,"session_concurrency":0,"session_reserve_nano_usd":0,"session_tokens":0,"session_tool_calls":0,"sessions_per_day":0,"soft_quotas":["tokens_per_day"],"tokens_per_day":1000000,"tokens_per_hour":0,"tokens_per_month":0,"tokens_per_week":0,"tokens_total":0,"tpm":0},"models":[],"people_by":null,"people_profile":null,"priority":5,"priority_ceiling":5,"profile":null,"scopes":[],"suspended_at":null,"tag":null,"team":null,"tier":"standard","user":null}
8	1799123863756704	admin key	quota.adjust	quota	key:07f6fcd8f728c9cf5b4640db77769890	key:07f6fcd8f728c9cf5b4640db77769890	{"delta":1234,"quota":"tokens_per_day"}
9	1799123863967393	admin key	firewall.set	firewall	email	email	{"for":"cluster","mode":"monitor","version":1}
10	1799123864098164	admin key	time_rule.set	time-rule	night	night	{"before":null,"from":"22:00","set":[{"max_rpm":600,"of":"quick"}],"to":"06:00"}
11	1799123864205413	admin key	profile.set	profile	basic	basic	{"allowed_ips":[],"limits":{"budget_day_nano_usd":0,"budget_hour_nano_usd":0,"budget_nano_usd":0,"budget_total_nano_usd":40000000000,"budget_week_nano_usd":0,"burst_requests":0,"burst_tokens":0,"concurrency":0,"input_tpm":0,"output_tpm":0,"requests_per_day":0,"requests_per_hour":0,"requests_per_month":0,"requests_per_week":0,"requests_total":0,"rpm":6000,"rps":0,"session_budget_nano_usd":0,"session_concurrency":0,"session_reserve_nano_usd":0,"session_tokens":0,"session_tool_calls":0,"sessions_per_day":0,"soft_quotas":[],"tokens_per_day":0,"tokens_per_hour":0,"tokens_per_month":0,"tokens_per_week":0,"tokens_total":0,"tpm":0}}
12	1799123864320370	admin key	team.create	team	9399affe438496e104b5d5e01236a29a	lab	{"allowed_ips":[],"limits":{"budget_day_nano_usd":0,"budget_hour_nano_usd":0,"budget_nano_usd":0,"budget_total_nano_usd":0,"budget_week_nano_usd":0,"burst_requests":0,"burst_tokens":0,"concurrency":0,"input_tpm":0,"output_tpm":0,"requests_per_day":0,"requests_per_hour":0,"requests_per_month":0,"requests_per_week":0,"requests_total":0,"rpm":0,"rps":0,"session_budget_nano_usd":0,"session_concurrency":0,"session_reserve_nano_usd":0,"session_tokens":0,"session_tool_calls":0,"sessions_per_day":0,"soft_quotas":[],"tokens_per_day":0,"tokens_per_hour":0,"tokens_per_month":0,"tokens_per_week":0,"tokens_total":0,"tpm":0},"member_keys":0,"member_models":[],"member_priority":null,"member_profile":"basic","profile":null,"suspended_at":null,"tag":"cc-7"}
13	1799123864523977	admin key	firewall.set	firewall	projects	projects	{"for":"team:9399affe438496e104b5d5e01236a29a","mode":"monitor","version":2,"words":1}
14	1799123864644721	admin key	cache.set	cache	team:lab	team:lab	{"price_percent":10,"ttl_s":43200}
15	1799123864736802	admin key	team.create	team	fe8a2626308fd8054ac27803383cec1c	science	{"allowed_ips":[],"limits":{"budget_day_nano_usd":0,"budget_hour_nano_usd":0,"budget_nano_usd":0,"budget_total_nano_usd":0,"budget_week_nano_usd":0,"burst_requests":0,"burst_tokens":0,"concurrency":0,"input_tpm":0,"output_tpm":0,"requests_per_day":0,"requests_per_hour":0,"requests_per_month":0,"requests_per_week":0,"requests_total":2,"rpm":0,"rps":0,"session_budget_nano_usd":0,"session_concurrency":0,"session_reserve_nano_usd":0,"session_tokens":0,"session_tool_calls":0,"sessions_per_day":0,"soft_quotas":[],"tokens_per_day":0,"tokens_per_hour":0,"tokens_per_month":0,"tokens_per_week":0,"tokens_total":0,"tpm":0},"profile":null,"suspended_at":null,"tag":null}
18	1799123865183258	admin key	model.set	model	keyed	keyed	{"new":true,"over_file":false,"set":{"api_key":"(hidden)","dialect":"loopback"},"target":null,"without_target":null}
49	1799123869112467	SCIM (company)	scim.group.create	group	82957a38c8baf5f4f57bcb6570e9f6f2	lab	{}
16	1799123864849458	admin key	team.update	team	fe8a2626308fd8054ac27803383cec1c	research	{"allowed_ips":[],"limits":{"budget_day_nano_usd":0,"budget_hour_nano_usd":0,"budget_nano_usd":0,"budget_total_nano_usd":0,"budget_week_nano_usd":0,"burst_requests":0,"burst_tokens":0,"concurrency":0,"input_tpm":0,"output_tpm":0,"requests_per_day":0,"requests_per_hour":0,"requests_per_month":0,"requests_per_week":0,"requests_total":2,"rpm":0,"rps":0,"session_budget_nano_usd":0,"session_concurrency":0,"session_reserve_nano_usd":0,"session_tokens":0,"session_tool_calls":0,"sessions_per_day":0,"soft_quotas":[],"tokens_per_day":0,"tokens_per_hour":0,"tokens_per_month":0,"tokens_per_week":0,"tokens_total":0,"tpm":0},"profile":null,"suspended_at":null,"tag":null}
19	1799123865341862	admin key	target_key.set	target-key	slow	slow	{}
21	1799123865668461	admin key	alert_rule.set	alert-rule	lab	lab	{"destinations":["ops"],"events":["quota_reached"],"team":"lab"}
22	1799123865758350	admin key	catalog.update	catalog			{"summary":"Update from LiteLLM","version":1}
26	1799123866179161	admin key	key.create	key	886996ad85287b434fe31fff1a68c3fd	agent	{"allowed_ips":[],"expires_at":null,"limits":{"budget_day_nano_usd":0,"budget_hour_nano_usd":0,"budget_nano_usd":0,"budget_total_nano_usd":0,"budget_week_nano_usd":0,"burst_requests":0,"burst_tokens":0,"concurrency":0,"input_tpm":0,"output_tpm":0,"requests_per_day":0,"requests_per_hour":0,"requests_per_month":0,"requests_per_week":0,"requests_total":0,"rpm":0,"rps":0,"session_budget_nano_usd":5000000000,"session_concurrency":0,"session_reserve_nano_usd":0,"session_tokens":900000,"session_tool_calls":0,"sessions_per_day":0,"soft_quotas":[],"tokens_per_day":0,"tokens_per_hour":0,"tokens_per_month":0,"tokens_per_week":0,"tokens_total":0,"tpm":0},"models":[],"people_by":null,"people_profile":null,"priority":5,"priority_ceiling":5,"profile":null,"scopes":[],"suspended_at":null,"tag":null,"team":null,"tier":"standard","user":null}
28	1799123866321205	admin key	key.create	key	38a159858e21f57046a5f7309eecc724	capped	{"allowed_ips":[],"expires_at":null,"limits":{"budget_day_nano_usd":0,"budget_hour_nano_usd":0,"budget_nano_usd":0,"budget_total_nano_usd":0,"budget_week_nano_usd":0,"burst_requests":0,"burst_tokens":0,"concurrency":0,"input_tpm":0,"output_tpm":0,"requests_per_day":0,"requests_per_hour":0,"requests_per_month":0,"requests_per_week":0,"requests_total":0,"rpm":0,"rps":0,"session_budget_nano_usd":0,"session_concurrency":0,"session_reserve_nano_usd":0,"session_tokens":0,"session_tool_calls":0,"sessions_per_day":0,"soft_quotas":[],"tokens_per_day":0,"tokens_per_hour":0,"tokens_per_month":0,"tokens_per_week":0,"tokens_total":9000000,"tpm":0},"models":[],"people_by":null,"people_profile":null,"priority":5,"priority_ceiling":5,"profile":null,"scopes":[],"suspended_at":null,"tag":null,"team":null,"tier":"standard","user":null}
30	1799123866479872	admin key	key.create	key	ca2546c528f25194563fb3a05f15fbf7	office	{"allowed_ips":["127.0.0.0/8"],"expires_at":null,"limits":{"budget_day_nano_usd":0,"budget_hour_nano_usd":0,"budget_nano_usd":0,"budget_total_nano_usd":0,"budget_week_nano_usd":0,"burst_requests":0,"burst_tokens":0,"concurrency":0,"input_tpm":0,"output_tpm":0,"requests_per_day":0,"requests_per_hour":0,"requests_per_month":0,"requests_per_week":0,"requests_total":0,"rpm":0,"rps":0,"session_budget_nano_usd":0,"session_concurrency":0,"session_reserve_nano_usd":0,"session_tokens":0,"session_tool_calls":0,"sessions_per_day":0,"soft_quotas":[],"tokens_per_day":0,"tokens_per_hour":0,"tokens_per_month":0,"tokens_per_week":0,"tokens_total":0,"tpm":0},"models":[],"people_by":null,"people_profile":null,"priority":5,"priority_ceiling":5,"profile":null,"scopes":[],"suspended_at":null,"tag":null,"team":null,"tier":"standard","user":null}
38	1799123868619694	subteam (tok_1fU2ZmHn)	budget-request.create	quota	key:2e4865b021a9303ce1043e6f657caab8	key:2e4865b021a9303ce1043e6f657caab8	{"budget_nano_usd":2000000000,"request":"5539a3215cfadf4ff84a0659efc04a81"}
39	1799123868784394	admin key	user.create	user	77e1f175746f51b5fd760ab1d5f84be5	cy@example.com	{"email":"cy@example.com","limits":{"budget_day_nano_usd":0,"budget_hour_nano_usd":0,"budget_nano_usd":0,"budget_total_nano_usd":0,"budget_week_nano_usd":0,"burst_requests":0,"burst_tokens":0,"concurrency":0,"input_tpm":0,"output_tpm":0,"requests_per_day":0,"requests_per_hour":0,"requests_per_month":0,"requests_per_week":0,"requests_total":0,"rpm":0,"rps":0,"session_budget_nano_usd":0,"session_concurrency":0,"session_reserve_nano_usd":0,"session_tokens":0,"session_tool_calls":0,"sessions_per_day":0,"soft_quotas":[],"tokens_per_day":0,"tokens_per_hour":0,"tokens_per_month":0,"tokens_per_week":0,"tokens_total":0,"tpm":0},"profile":null,"role":"gateway_user","suspended_at":null,"tag":null,"team":"4864a46e30c8e75a2fc4d24387fb9a14"}
40	1799123868786804	admin key	user.invite	user	77e1f175746f51b5fd760ab1d5f84be5	cy@example.com	{"role":"gateway_user"}
17	1799123865012507	admin key	team.create	team	4864a46e30c8e75a2fc4d24387fb9a14	vision	{"allowed_ips":[],"limits":{"budget_day_nano_usd":0,"budget_hour_nano_usd":0,"budget_nano_usd":0,"budget_total_nano_usd":0,"budget_week_nano_usd":0,"burst_requests":0,"burst_tokens":0,"concurrency":0,"input_tpm":0,"output_tpm":0,"requests_per_day":0,"requests_per_hour":0,"requests_per_month":0,"requests_per_week":0,"requests_total":0,"rpm":0,"rps":0,"session_budget_nano_usd":0,"session_concurrency":0,"session_reserve_nano_usd":0,"session_tokens":0,"session_tool_calls":0,"sessions_per_day":0,"soft_quotas":[],"tokens_per_day":0,"tokens_per_hour":0,"tokens_per_month":0,"tokens_per_week":0,"tokens_total":0,"tpm":0},"member_keys":3,"member_models":[],"member_priority":null,"member_profile":null,"parent":"fe8a2626308fd8054ac27803383cec1c","profile":null,"suspended_at":null,"tag":null}
20	1799123865540418	admin key	alert_destination.set	alert-destination	ops	ops	{}
23	1799123865892558	admin key	key.create	key	13f6e56e11d2bc8bde97b5b704d5e1f3	app	{"allowed_ips":[],"expires_at":null,"limits":{"budget_day_nano_usd":0,"budget_hour_nano_usd":0,"budget_nano_usd":25000000000,"budget_total_nano_usd":0,"budget_week_nano_usd":0,"burst_requests":0,"burst_tokens":0,"concurrency":50,"input_tpm":0,"output_tpm":0,"requests_per_day":0,"requests_per_hour":0,"requests_per_month":0,"requests_per_week":0,"requests_total":0,"rpm":60000,"rps":0,"session_budget_nano_usd":0,"session_concurrency":0,"session_reserve_nano_usd":0,"session_tokens":0,"session_tool_calls":0,"sessions_per_day":0,"soft_quotas":[],"tokens_per_day":5000000,"tokens_per_hour":0,"tokens_per_month":0,"tokens_per_week":0,"tokens_total":0,"tpm":60000000},"models":["quick","sh*","slow"],"people_by":null,"people_profile":null,"priority":3,"priority_ceiling":1,"profile":null,"scopes":[],"suspended_at":null,"tag":null,"team":null,"tier":"partner","user":"04b2fe7d8ecb51889db7fd84e537cb9b"}
25	1799123866085877	admin key	key.create	key	e2c73c4c6b2ebd56ebf3217483107c96	old	{"allowed_ips":[],"expires_at":null,"limits":{"budget_day_nano_usd":0,"budget_hour_nano_usd":0,"budget_nano_usd":0,"budget_total_nano_usd":0,"budget_week_nano_usd":0,"burst_requests":0,"burst_tokens":0,"concurrency":0,"input_tpm":0,"output_tpm":0,"requests_per_day":0,"requests_per_hour":0,"requests_per_month":0,"requests_per_week":0,"requests_total":0,"rpm":0,"rps":0,"session_budget_nano_usd":0,"session_concurrency":0,"session_reserve_nano_usd":0,"session_tokens":0,"session_tool_calls":0,"sessions_per_day":0,"soft_quotas":[],"tokens_per_day":0,"tokens_per_hour":0,"tokens_per_month":0,"tokens_per_week":0,"tokens_total":0,"tpm":0},"models":[],"people_by":null,"people_profile":null,"priority":5,"priority_ceiling":5,"profile":null,"scopes":[],"suspended_at":null,"tag":null,"team":null,"tier":"standard","user":null}
27	1799123866246331	admin key	key.create	key	829edf0adb328d3b2a0bbfd0f937a7a2	hourly	{"allowed_ips":[],"expires_at":null,"limits":{"budget_day_nano_usd":0,"budget_hour_nano_usd":0,"budget_nano_usd":0,"budget_total_nano_usd":0,"budget_week_nano_usd":0,"burst_requests":0,"burst_tokens":0,"concurrency":0,"input_tpm":9000000,"output_tpm":0,"requests_per_day":0,"requests_per_hour":0,"requests_per_month":0,"requests_per_week":90000,"requests_total":0,"rpm":0,"rps":0,"session_budget_nano_usd":0,"session_concurrency":0,"session_reserve_nano_usd":0,"session_tokens":0,"session_tool_calls":0,"sessions_per_day":0,"soft_quotas":[],"time_zone":"Asia/Tokyo","tokens_per_day":0,"tokens_per_hour":9000000,"tokens_per_month":0,"tokens_per_week":0,"tokens_total":0,"tpm":0},"models":[],"people_by":null,"people_profile":null,"priority":5,"priority_ceiling":5,"profile":null,"scopes":[],"suspended_at":null,"tag":"research","team":null,"tier":"standard","user":null}
29	1799123866398968	admin key	key.create	key	1529e7ba56eb68d252b9610c2bb773c8	grouped	{"allowed_ips":[],"expires_at":null,"limits":{"budget_day_nano_usd":0,"budget_hour_nano_usd":0,"budget_nano_usd":0,"budget_total_nano_usd":0,"budget_week_nano_usd":0,"burst_requests":0,"burst_tokens":0,"concurrency":0,"input_tpm":0,"output_tpm":0,"requests_per_day":0,"requests_per_hour":0,"requests_per_month":0,"requests_per_week":0,"requests_total":0,"rpm":0,"rps":0,"session_budget_nano_usd":0,"session_concurrency":0,"session_reserve_nano_usd":0,"session_tokens":0,"session_tool_calls":0,"sessions_per_day":0,"soft_quotas":[],"tokens_per_day":0,"tokens_per_hour":0,"tokens_per_month":0,"tokens_per_week":0,"tokens_total":0,"tpm":0},"models":[],"people_by":null,"people_profile":null,"priority":5,"priority_ceiling":5,"profile":null,"scopes":[],"suspended_at":null,"tag":null,"team":null,"tier":"standard","user":null}
31	1799123866574544	admin key	key.create	key	2e4865b021a9303ce1043e6f657caab8	subteam	{"allowed_ips":[],"expires_at":null,"limits":{"budget_day_nano_usd":0,"budget_hour_nano_usd":0,"budget_nano_usd":5000000000,"budget_total_nano_usd":0,"budget_week_nano_usd":0,"burst_requests":0,"burst_tokens":0,"concurrency":0,"input_tpm":0,"output_tpm":0,"requests_per_day":0,"requests_per_hour":0,"requests_per_month":0,"requests_per_week":0,"requests_total":0,"rpm":0,"rps":0,"session_budget_nano_usd":0,"session_concurrency":0,"session_reserve_nano_usd":0,"session_tokens":0,"session_tool_calls":0,"sessions_per_day":0,"soft_quotas":[],"tokens_per_day":0,"tokens_per_hour":0,"tokens_per_month":0,"tokens_per_week":0,"tokens_total":0,"tpm":0},"models":[],"people_by":null,"people_profile":null,"priority":5,"priority_ceiling":5,"profile":null,"scopes":[],"suspended_at":null,"tag":null,"team":"4864a46e30c8e75a2fc4d24387fb9a14","tier":"standard","user":null}
32	1799123866728555	admin key	key.revoke	key	e2c73c4c6b2ebd56ebf3217483107c96	old	{}
34	1799123867015925	admin key	circuit.set	circuit	slow	slow	{"state":"open"}
35	1799123868493435	subteam (tok_1fU2ZmHn)	budget-request.create	quota	key:2e4865b021a9303ce1043e6f657caab8	key:2e4865b021a9303ce1043e6f657caab8	{"budget_nano_usd":2000000000,"request":"e84c39ac1c5bff0212097579f06f4858"}
36	1799123868569953	admin key	extra.give	quota	key:2e4865b021a9303ce1043e6f657caab8	key:2e4865b021a9303ce1043e6f657caab8	{"budget_nano_usd":2000000000,"until":1801440000000000}
37	1799123868570190	admin key	budget-request.approve	quota	key:2e4865b021a9303ce1043e6f657caab8	key:2e4865b021a9303ce1043e6f657caab8	{"budget_nano_usd":2000000000,"request":"e84c39ac1c5bff0212097579f06f4858"}
45	1799123869008727	node	key.create	key	01e809ac42a2c548cd88a1d5ee535970	bo@example.com (programs)	{"allowed_ips":[],"expires_at":1799167068975173,"limits":{"budget_day_nano_usd":0,"budget_hour_nano_usd":0,"budget_nano_usd":0,"budget_total_nano_usd":0,"budget_week_nano_usd":0,"burst_requests":0,"burst_tokens":0,"concurrency":0,"input_tpm":0,"output_tpm":0,"requests_per_day":0,"requests_per_hour":0,"requests_per_month":0,"requests_per_week":0,"requests_total":0,"rpm":0,"rps":0,"session_budget_nano_usd":0,"session_concurrency":0,"session_reserve_nano_usd":0,"session_tokens":0,"session_tool_calls":0,"sessions_per_day":0,"soft_quotas":[],"tokens_per_day":0,"tokens_per_hour":0,"tokens_per_month":0,"tokens_per_week":0,"tokens_total":0,"tpm":0},"models":[],"people_by":null,"people_profile":null,"priority":5,"priority_ceiling":5,"profile":null,"scopes":["chat","embeddings","models","images","audio"],"suspended_at":null,"tag":null,"team":null,"tier":"standard","user":"3269c03b7bd9a828a8049d3587c30f01"}
48	1799123869110986	SCIM (company)	user.update	user	99f3ae4275b59bd5dedf6472225c35f1	dee@example.com	{"before":{"team":null},"email":"dee@example.com","role":"gateway_user","suspended_at":null,"team":"9399affe438496e104b5d5e01236a29a"}
24	1799123866001691	admin key	key.create	key	4286064f66cd92685ea579bb6489d819	lent	{"allowed_ips":[],"expires_at":null,"limits":{"budget_day_nano_usd":0,"budget_hour_nano_usd":0,"budget_nano_usd":0,"budget_total_nano_usd":0,"budget_week_nano_usd":0,"burst_requests":0,"burst_tokens":0,"concurrency":0,"input_tpm":0,"output_tpm":0,"requests_per_day":0,"requests_per_hour":0,"requests_per_month":0,"requests_per_week":0,"requests_total":0,"rpm":0,"rps":0,"session_budget_nano_usd":0,"session_concurrency":0,"session_reserve_nano_usd":0,"session_tokens":0,"session_tool_calls":0,"sessions_per_day":0,"soft_quotas":[],"tokens_per_day":7000000,"tokens_per_hour":0,"tokens_per_month":0,"tokens_per_week":0,"tokens_total":0,"tpm":0},"models":[],"people_by":null,"people_profile":null,"priority":5,"priority_ceiling":5,"profile":null,"scopes":[],"suspended_at":null,"tag":null,"team":null,"tier":"standard","user":null}
33	1799123866831662	admin key	quota.set	quota	key:1529e7ba56eb68d252b9610c2bb773c8	grouped	{"before":{"budget_nano_usd":0,"models":["quick"]},"limits":{"budget_day_nano_usd":0,"budget_hour_nano_usd":0,"budget_nano_usd":9000000000,"budget_total_nano_usd":0,"budget_week_nano_usd":0,"burst_requests":0,"burst_tokens":0,"concurrency":0,"input_tpm":0,"output_tpm":0,"requests_per_day":0,"requests_per_hour":0,"requests_per_month":0,"requests_per_week":0,"requests_total":0,"rpm":0,"rps":0,"session_budget_nano_usd":0,"session_concurrency":0,"session_reserve_nano_usd":0,"session_tokens":0,"session_tool_calls":0,"sessions_per_day":0,"soft_quotas":[],"tokens_per_day":0,"tokens_per_hour":0,"tokens_per_month":0,"tokens_per_week":0,"tokens_total":0,"tpm":0},"models":["quick"]}
43	1799123868923271	sign-in (invitation)	key.create	key	81e439b4464deb0afe9c311c8aa1af16	bo@example.com (signed in)	{"allowed_ips":[],"expires_at":1801719468916442,"limits":{"budget_day_nano_usd":0,"budget_hour_nano_usd":0,"budget_nano_usd":0,"budget_total_nano_usd":0,"budget_week_nano_usd":0,"burst_requests":0,"burst_tokens":0,"concurrency":0,"input_tpm":0,"output_tpm":0,"requests_per_day":0,"requests_per_hour":0,"requests_per_month":0,"requests_per_week":0,"requests_total":0,"rpm":0,"rps":0,"session_budget_nano_usd":0,"session_concurrency":0,"session_reserve_nano_usd":0,"session_tokens":0,"session_tool_calls":0,"sessions_per_day":0,"soft_quotas":[],"tokens_per_day":0,"tokens_per_hour":0,"tokens_per_month":0,"tokens_per_week":0,"tokens_total":0,"tpm":0},"models":[],"people_by":null,"people_profile":null,"priority":5,"priority_ceiling":5,"profile":null,"scopes":["chat","embeddings","models","own","images","audio"],"suspended_at":null,"tag":null,"team":null,"tier":"standard","user":"3269c03b7bd9a828a8049d3587c30f01"}
44	1799123868925567	sign-in (invitation)	user.join	user	3269c03b7bd9a828a8049d3587c30f01	bo@example.com	{}
46	1799123869046361	SCIM (company)	user.create	user	99f3ae4275b59bd5dedf6472225c35f1	dee@example.com	{"email":"dee@example.com","limits":{"budget_day_nano_usd":0,"budget_hour_nano_usd":0,"budget_nano_usd":0,"budget_total_nano_usd":0,"budget_week_nano_usd":0,"burst_requests":0,"burst_tokens":0,"concurrency":0,"input_tpm":0,"output_tpm":0,"requests_per_day":0,"requests_per_hour":0,"requests_per_month":0,"requests_per_week":0,"requests_total":0,"rpm":0,"rps":0,"session_budget_nano_usd":0,"session_concurrency":0,"session_reserve_nano_usd":0,"session_tokens":0,"session_tool_calls":0,"sessions_per_day":0,"soft_quotas":[],"tokens_per_day":0,"tokens_per_hour":0,"tokens_per_month":0,"tokens_per_week":0,"tokens_total":0,"tpm":0},"profile":null,"role":"gateway_user","suspended_at":null,"tag":null,"team":null}
47	1799123869068901	SCIM (company)	scim.user.create	user	99f3ae4275b59bd5dedf6472225c35f1	dee@example.com	{}
41	1799123868868558	admin key	user.create	user	3269c03b7bd9a828a8049d3587c30f01	bo@example.com	{"email":"bo@example.com","limits":{"budget_day_nano_usd":0,"budget_hour_nano_usd":0,"budget_nano_usd":0,"budget_total_nano_usd":0,"budget_week_nano_usd":0,"burst_requests":0,"burst_tokens":0,"concurrency":0,"input_tpm":0,"output_tpm":0,"requests_per_day":0,"requests_per_hour":0,"requests_per_month":0,"requests_per_week":0,"requests_total":0,"rpm":0,"rps":0,"session_budget_nano_usd":0,"session_concurrency":0,"session_reserve_nano_usd":0,"session_tokens":0,"session_tool_calls":0,"sessions_per_day":0,"soft_quotas":[],"tokens_per_day":0,"tokens_per_hour":0,"tokens_per_month":0,"tokens_per_week":0,"tokens_total":0,"tpm":0},"profile":null,"role":"gateway_user","suspended_at":null,"tag":null,"team":"4864a46e30c8e75a2fc4d24387fb9a14"}
42	1799123868880469	admin key	user.invite	user	3269c03b7bd9a828a8049d3587c30f01	bo@example.com	{"role":"gateway_user"}
\.


--
-- Data for Name: backup_catalogs; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.backup_catalogs (cluster_id, destination, catalog) FROM stdin;
\.


--
-- Data for Name: batch_files; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.batch_files (id, owner, key_id, purpose, filename, bytes, created_at, expires_at, purged_at, media_type, upload_token, upload_size, upload_received) FROM stdin;
\\x01a2e4239bdf12e9c731a75d00000048	\\x4286064f66cd92685ea579bb6489d819	\\x4286064f66cd92685ea579bb6489d819	user_data	a.txt	19	1799123868639826	2114483868639826	\N	text/plain	\N	\N	\N
\.


--
-- Data for Name: batch_lines; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.batch_lines (batch_id, line, custom_id, start, bytes, state, worker, was_lost, is_sent, remote, result) FROM stdin;
\.


--
-- Data for Name: batches; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.batches (id, owner, key_id, dialect, session_id, model, input_file, created_at, kept_until, terms, progress) FROM stdin;
\.


--
-- Data for Name: budget_corrections; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.budget_corrections (scope_kind, scope_id, owner_id, quota, window_number, delta) FROM stdin;
\.


--
-- Data for Name: budget_requests; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.budget_requests (id, scope_kind, scope_id, quota, amount, reason, requester_kind, requester_id, team_id, needs_admin, status, created_at, expires_at) FROM stdin;
\\xe84c39ac1c5bff0212097579f06f4858	key	\\x2e4865b021a9303ce1043e6f657caab8	budget_nano_usd	2000000000	A deadline	key	\\x2e4865b021a9303ce1043e6f657caab8	\\x4864a46e30c8e75a2fc4d24387fb9a14	1	approved	1799123868463567	1801440000000000
\\x5539a3215cfadf4ff84a0659efc04a81	key	\\x2e4865b021a9303ce1043e6f657caab8	budget_nano_usd	2000000000	A deadline	key	\\x2e4865b021a9303ce1043e6f657caab8	\\x4864a46e30c8e75a2fc4d24387fb9a14	1	pending	1799123868609296	1801440000000000
\.


--
-- Data for Name: capture_policies; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.capture_policies (scope_id, scope_kind, sample_percent, ends_at) FROM stdin;
\.


--
-- Data for Name: capture_readers; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.capture_readers (scope_id, scope_kind) FROM stdin;
\.


--
-- Data for Name: capture_records; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.capture_records (request_id, node, in_bucket, key_id, user_id, team_id, model, http_status, bytes, created_at, is_stored, erased_at) FROM stdin;
\.


--
-- Data for Name: catalog_versions; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.catalog_versions (version, created_at, summary, body) FROM stdin;
1	1799123865754178	Update from LiteLLM	# Date: 2027-01-05\n# Source: LiteLLM\ngroq/canopylabs/orpheus-arabic-saudi\tcharacters=40\t\t\t-\ngroq/canopylabs/orpheus-v1-english\tcharacters=22\t\t\t-\ngroq/deepseek-r1-distill-llama-70b\tinput=0.75 output=0.99\t\t\t-\ngroq/gemma-7b-it\tinput=0.07 output=0.07\t\t\t-\ngroq/gemma2-9b groq/gemma2-9b-it groq/llama-guard-3-8b groq/meta-llama/llama-guard-4-12b\tinput=0.2 output=0.2\t\t\t-\ngroq/llama-3.1-405b-reasoning groq/llama-3.1-70b-versatile groq/llama-3.3-70b-versatile groq/llama3-70b-8192\tinput=0.59 output=0.79\t\t\t-\ngroq/llama-3.1-8b-instant groq/llama3-8b-8192\tinput=0.05 output=0.08\t\t\t-\ngroq/llama-3.2-11b-text-preview groq/llama-3.2-11b-vision-preview\tinput=0.18 output=0.18\t\t\t-\ngroq/llama-3.2-1b-preview groq/meta-llama/llama-prompt-guard-2-86m\tinput=0.04 output=0.04\t\t\t-\ngroq/llama-3.2-3b-preview\tinput=0.06 output=0.06\t\t\t-\ngroq/llama-3.2-90b-text-preview groq/llama-3.2-90b-vision-preview\tinput=0.9 output=0.9\t\t\t-\ngroq/llama-3.3-70b-specdec\tinput=0.59 output=0.99\t\t\t-\ngroq/llama2-70b-4096\tinput=0.7 output=0.8\t\t\t-\ngroq/llama3-groq-70b-8192-tool-use-preview\tinput=0.89 output=0.89\t\t\t-\ngroq/llama3-groq-8b-8192-tool-use-preview\tinput=0.19 output=0.19\t\t\t-\ngroq/meta-llama/llama-4-maverick-17b-128e-instruct\tinput=0.2 output=0.6\t\t\t-\ngroq/meta-llama/llama-4-scout-17b-16e-instruct\tinput=0.11 output=0.34\t\t\t-\ngroq/meta-llama/llama-prompt-guard-2-22m\tinput=0.03 output=0.03\t\t\t-\ngroq/mistral-saba-24b\tinput=0.79 output=0.79\t\t\t-\ngroq/mixtral-8x7b-32768\tinput=0.24 output=0.24\t\t\t-\ngroq/moonshotai/kimi-k2-instruct groq/moonshotai/kimi-k2-instruct-0905\tinput=1 output=3 cached=0.5\t\t\t-\ngroq/openai/gpt-oss-120b\tinput=0.33 output=0.71 cached=0.17 web_search=0.005\tcontext=131072 max_output=65536 efforts=low,medium,high\t\t-\ngroq/openai/gpt-oss-20b groq/openai/gpt-oss-safeguard-20b\tinput=0.17 output=0.36 cached=0.09 web_search=0.005\tcontext=131072 max_output=65536 efforts=low,medium,high\t\t-\ngroq/qwen/qwen3-32b\tinput=0.29 output=0.59\t\t\t-\ngroq/qwen/qwen3.6-27b\tinput=0.6 output=3\t\t\t-\ngroq/qwen/qwen3.8-27b\tinput=0.8 output=4\tcontext=131072 max_output=16384 efforts=none,low,medium,high\t\t-\ngroq/stored-model\tinput=2 output=4\ngroq/whisper-large-v3\tminute=0.0018498\t\t\t-\ngroq/whisper-large-v3-turbo\tminute=0.0006666\t\t\t-\n
\.


--
-- Data for Name: closed_months; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.closed_months (month, ends_at, end_day) FROM stdin;
\.


--
-- Data for Name: clusters; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.clusters (id, beats, over_by) FROM stdin;
71732b3a77223087743753a5169fb100	8	\N
\.


--
-- Data for Name: config_plan_steps; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.config_plan_steps (plan_id, step, section, name, subject, body) FROM stdin;
\.


--
-- Data for Name: config_plans; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.config_plans (id, kind, status, actor_key, previous_version, summary, epoch, lease_until, running) FROM stdin;
\.


--
-- Data for Name: corrected_months; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.corrected_months (correction, month, booked_in, calls, estimated, before_nano_usd, after_nano_usd) FROM stdin;
\.


--
-- Data for Name: database_id; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.database_id (id) FROM stdin;
f1337b41c5ab0e615a9e01da3219af2e
\.


--
-- Data for Name: database_moves; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.database_moves (source, began_at, done_at) FROM stdin;
\.


--
-- Data for Name: decision_pages; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.decision_pages (slot, node, id, entries, bytes, page) FROM stdin;
179912386	1	\\x2a252be193ef3a3c	5	732	\\x02010113f6e56e11d2bc8bde97b5b704d5e1f30104b2fe7d8ecb51889db7fd84e537cb9b0185badfae0c0fcaff69be5e45ffffd947fb28010112e9c731a75d01000200c80000046368617412507974686f6e2d75726c6c69622f332e313101067368617265640106736861726564000000000100067368617265640673686172656400c80001000000c80000046368617412507974686f6e2d75726c6c69622f332e31310105717569636b0105717569636b00000000010005717569636b05717569636b00c80001000005fb7f1b002b000000fc08020100000000000000fb01fffb070304080000fbcd1b002c000001fb9622000000000000fb9d1ffbf902040800fca0030200fbd91b002d000001fbf854000000000000fbf251fb0603040800fca0030200fbf51b002e000000fbee07000000000000fbdc05fb120204080000fb021c002f000001fbb609000000000000fb8b07fb2b02040800fca00302000112e9c731a75d020106736861726564010673686172656401067368617265640300fb30750100000105717569636b0105717569636b0105717569636b0300fb307501fcc0c62d00fcc0e1e400020000000002fb7f1b002b00fc74c2010001142814000000280001fb041c0002c80004080c080000fb0703fb490afbf51b002e00fbb00d01141814100000280000000002c80004080c080000fb1202fb490a0001000003fbcd1b002c00fb92110114281400fc407e0500fc407e050028fc407e050001fb62180002c80004080c0800fca0030200fbf902fb490afbd91b002d00fb640c0114181410fc407e0500fc407e050028fc407e050001fb714b0002c80004080c0800fca0030200fb0603fb490afb021c002f00fbbc0e0114181410fc407e0500fc407e050028fc407e050000000002c80004080c0800fca0030200fb2b02fb490a
179912386	1	\\x734bb7da78621b63	10	1346	\\x020501886996ad85287b434fe31fff1a68c3fd000001829edf0adb328d3b2a0bbfd0f937a7a200000138a159858e21f57046a5f7309eecc7240000011529e7ba56eb68d252b9610c2bb773c8000001ca2546c528f25194563fb3a05f15fbf70000fb0c020112e9c731a75d0200010872657365617263680200c80000046368617412507974686f6e2d75726c6c69622f332e31310105717569636b0105717569636b00000000010005717569636b05717569636b00c80001000000c800010005717569636b01fb5802fc0087930300046368617412507974686f6e2d75726c6c69622f332e31310105717569636b0105717569636b00000000010005717569636b05717569636b00c8000100000afb101c0030000000fbd2dc000001886996ad85287b43ce65d3fbe8ad6535000000fbf5b8fbdd23040900fc383e0200fb501c0031000000fb1b45000001886996ad85287b43ce65d3fbe8ad6535000000fb3d41fbde03060c00fc70050300fb671c0032010100fb8288000000000000fbad84fbd503040900fc383e0200fb8e1c0033010101fbcc7000fbae4c00000000fb626dfb6a03060c00fc70050300fbb51c0034020000fbdcbf000000000000fbe6bcfbf602040900fc383e0200fbf11c0035020001fbd99000fbd67400000000fb628dfb7703060c00fc70050300fb201d0036030001fce744010000fb5ff700000000fc1c420100fbcb02040900fc383e0200fb7d1d0037030001fb988500fbf56500000000fb6b70fb2d15060c00fc70050300fbdb1d0038040000fbb489000000000000fb4e82fb6607040900fc383e0200fb081e0039040000fb360a000000000000fb9907fb9d02060c00fc700503000112e9c731a75d010105717569636b0105717569636b0105717569636b0500fb307501fcc0c62d00fcc0e1e400070000000002fb101c003000fbb2ff0116181412fcb0950500fcb09505002afcb095050001fb8d310002c80004090d0900fc383e0200fbdd23fc00000030fb501c003100fb422101241b141dfcc0390600fcc039060038fcc039060001fbca1d0002c800060c120c00fc70050300fbde03fc000000300100000001fb671c003200fbbc8a0116181412fcb0950500fcb09505002afcb095050001fb133e0002c80004090d0900fc383e0200fbd503fd00000400000001000100010005717569636b01fb5802fc00879303000001fb8e1c003300fb800a01241b141dfcc0390600fcc039060038fcc039060002fbdb630102c800060c120c00fc70050300fb6a03fd00000400000001000200000001fbb51c003400fbd8c80116181412fcb0950500fcb09505002afcb095050001fbb6580002c80004090d0900fc383e0200fbf602fc000001000200010005717569636b01fb5802fc00879303000001fbf11c003500fbd61b01241a141efcc0390600fcc039060038fcc039060002fbba7c0102c800060c120c00fc70050300fb7703fc000001000300010005717569636b01fb5802fc00879303000002fb201d003600fb94900116181412fcb0950500fcb09505002afcb095050002fb18f80102c80004090d0900fc383e0200fbcb0200fb7d1d003700fb621201241a141efcc0390600fcc039060038fcc039060002fb80660102c800060c120c00fc70050300fb2d15000400000002fbdb1d003800fbaef00116181412fcb0950500fcb09505002afcb095050000000002c80004090d0900fc383e0200fb660700fb081e003900fbcc1001241a141efcc0390600fcc039060038fcc039060000000002c800060c120c00fc70050300fb9d0200
179912386	1	\\x3c29c55127fa953b	4	776	\\x0202012e4865b021a9303ce1043e6f657caab800014864a46e30c8e75a2fc4d24387fb9a140113f6e56e11d2bc8bde97b5b704d5e1f30104b2fe7d8ecb51889db7fd84e537cb9b0185badfae0c0fcaff69be5e45ffffd947fb20010112e9c731a75d01000200c80000046368617412507974686f6e2d75726c6c69622f332e31310105717569636b0105717569636b00000000010005717569636b05717569636b00c80001000000c800010005717569636b01fb5802fc0087930300046368617412507974686f6e2d75726c6c69622f332e31310105717569636b0105717569636b00000000010005717569636b05717569636b00c80001000004fb191e003a000000fbf5ca000000000000fbb8c7fb3d03040900fc383e0200fb5b1e003b000001fb577400fbff6400000000fb0771fb5003060c00fc70050300fb371f003c010000fb7356000000000000fb9153fbe202020600fc00770100fb521f003d010001fbfa8900fbbb5800000000fbaa82fb5007030800fce8f701000112e9c731a75d020105717569636b0105717569636b0105717569636b0500fb307501fcc0c62d00fcc0e1e4000105717569636b0105717569636b0105717569636b0300fb307501fcc0c62d00fcc0e1e400040000000001fb191e003a00fbcaea0116181412fcb0950500fcb09505002afcb095050001fb97530002c80004090d0900fc383e0200fb3d03080000010005717569636b01fb5802fc00879303000001fb5b1e003b00fb821201241a141efcc0390600fcc039060038fcc039060002fbac650102c800060c120c00fc70050300fb5003080101000001fb371f003c00fb3e9f011017140dfc604f0500fc604f050024fc604f050000000002c8000206080600fc00770100fbe202fb490a0101010005717569636b01fb5802fc00879303000001fb521f003d00fb14430113fb0304fb0004fb107cfca8de4c1dfca83eeb00fb1304fca83eeb0002fb53590102c80003080b0800fce8f70100fb5007fb490a
\.


--
-- Data for Name: device_sign_ins; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.device_sign_ins (code, user_id, ends_at, session_key) FROM stdin;
\.


--
-- Data for Name: earlier_secrets; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.earlier_secrets (key_hash, key_id, ends_at) FROM stdin;
\.


--
-- Data for Name: extra_limits; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.extra_limits (scope_kind, scope_id, quota, amount, ends_at, raised_to) FROM stdin;
key	\\x2e4865b021a9303ce1043e6f657caab8	budget_nano_usd	2000000000	1801440000000000	7000000000
\.


--
-- Data for Name: fallback_charges; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.fallback_charges (model, via_alias, served_model, pool, provider, upstream_model, correction, price, first_at, last_at) FROM stdin;
\.


--
-- Data for Name: firewall_counts; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.firewall_counts (hour, rule, mode, requests, found) FROM stdin;
499756	email	monitor	6	12
\.


--
-- Data for Name: firewall_refusals; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.firewall_refusals (rule, team, refused, told, told_before, told_at) FROM stdin;
\.


--
-- Data for Name: firewall_writers; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.firewall_writers (writer, batch, at) FROM stdin;
\\x01a2e423846212e9c731a75d00000001	1	1799123868650076
\.


--
-- Data for Name: former_team_names; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.former_team_names (name, team_id) FROM stdin;
science	\\xfe8a2626308fd8054ac27803383cec1c
\.


--
-- Data for Name: idempotency; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.idempotency (key_hash, request_hash, status, answer, created_at) FROM stdin;
\.


--
-- Data for Name: import_baselines; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.import_baselines (source, settings) FROM stdin;
\.


--
-- Data for Name: invitations; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.invitations (user_id, token_hash, role, team_id, inviter_id, inviter_role, expires_at) FROM stdin;
\\x77e1f175746f51b5fd760ab1d5f84be5	\\x6cf9d0ecb4d8d60165db64b3b6cae2a9f053c64669b6b696362f2fa8b8534893	gateway_user	\\x4864a46e30c8e75a2fc4d24387fb9a14	\N	root_admin	1799728668786251
\.


--
-- Data for Name: limit_profiles; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.limit_profiles (name, version, limits, allowed_ips) FROM stdin;
basic	1	{"rps":0,"rpm":6000,"burst_requests":0,"tpm":0,"burst_tokens":0,"concurrency":0,"tokens_per_day":0,"budget_nano_usd":0,"tokens_per_month":0,"budget_day_nano_usd":0,"session_budget_nano_usd":0,"session_tokens":0,"session_concurrency":0,"sessions_per_day":0,"session_reserve_nano_usd":0,"input_tpm":0,"output_tpm":0,"tokens_per_hour":0,"tokens_per_week":0,"tokens_total":0,"budget_hour_nano_usd":0,"budget_week_nano_usd":0,"budget_total_nano_usd":40000000000,"requests_per_hour":0,"requests_per_day":0,"requests_per_week":0,"requests_per_month":0,"requests_total":0,"session_tool_calls":0,"soft_quotas":[]}	\N
\.


--
-- Data for Name: marketplace_agreement; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.marketplace_agreement (id, version, document) FROM stdin;
\.


--
-- Data for Name: mcp_grants; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.mcp_grants (server_id, subject, tool) FROM stdin;
\.


--
-- Data for Name: mcp_servers; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.mcp_servers (id, name, version, settings_version, settings, secrets, accepted, latest, checked_at, last_error) FROM stdin;
\.


--
-- Data for Name: mcp_sessions; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.mcp_sessions (id, session, expires_at) FROM stdin;
\.


--
-- Data for Name: mcp_tokens; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.mcp_tokens (server_id, user_id, token, stored_at) FROM stdin;
\.


--
-- Data for Name: monthly_reports; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.monthly_reports (month, place) FROM stdin;
\.


--
-- Data for Name: more_teams; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.more_teams (user_id, team_id) FROM stdin;
\\x99f3ae4275b59bd5dedf6472225c35f1	\\x9399affe438496e104b5d5e01236a29a
\.


--
-- Data for Name: oauth_access_tokens; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.oauth_access_tokens (key_hash, grant_id, ends_at) FROM stdin;
\\xe3bbd779070eb093ff4fa554e71bf64ec82cea004af7a10858e39a295f11a3dc	\\x60cdade5ca1faffb8fcaf95ef33d1835	1799167068975173
\.


--
-- Data for Name: oauth_grants; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.oauth_grants (id, user_id, key_id, session_key, session_ends_at, refresh_hash, previous_hash, created_at, refreshed_at, client_hash, client_name, mcp_server, expires_at) FROM stdin;
\\x60cdade5ca1faffb8fcaf95ef33d1835	\\x3269c03b7bd9a828a8049d3587c30f01	\\x01e809ac42a2c548cd88a1d5ee535970	\\x81e439b4464deb0afe9c311c8aa1af16	1801719468916442	\\x842e110b9c2e3b90faab3215aaedd9e5ba86baa1c7277e2d8d935bebd3ce762c	\N	1799123868975173	1799123868975173	\N	\N	\N	1801715868975173
\.


--
-- Data for Name: open_alerts; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.open_alerts (source, alerts) FROM stdin;
\.


--
-- Data for Name: outbox; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.outbox (id, kind, scope_kind, scope_id, version, created_at, key_hash, due_at) FROM stdin;
\.


--
-- Data for Name: price_corrections; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.price_corrections (id, actor, model, valid_from, prices_before, passes, due_at, place_at, place_id) FROM stdin;
\.


--
-- Data for Name: prices; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.prices (provider, model, valid_from, prompt_nano_usd_per_1k, completion_nano_usd_per_1k, cached_nano_usd_per_1k, terms, is_imported, is_for_model) FROM stdin;
	quick	1799123863073060	3000000	15000000	0	{"input_nano_usd_per_1k":3000000,"output_nano_usd_per_1k":15000000,"cached_input_nano_usd_per_1k":0}	0	1
\.


--
-- Data for Name: prompt_cache_results; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.prompt_cache_results (id, team_id, user_id, key_id, client, model, pool, cause, by_gateway, turns, unmatched, unpriced, tokens, loss_nano_usd, avoided_nano_usd, added_nano_usd) FROM stdin;
\.


--
-- Data for Name: prompt_turns; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.prompt_turns (request, started_at, stored_at, due_at, prompt, anchor, previous_prompt, previous_anchor, turn) FROM stdin;
\.


--
-- Data for Name: quota_repairs; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.quota_repairs (number, subject, key_id, from_at, to_at, ended_before) FROM stdin;
\.


--
-- Data for Name: request_log_index; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.request_log_index (slot, node, id, entries, first_shipped, last_shipped, is_summarized, terms, status_terms, shipped_before) FROM stdin;
179912386	1	\\x2a252be193ef3a3c	5	1799123867222	1799123867222	0	\\x1ed726611c16011ed79e3779b9011ed7d005c502011ed7f63fedce01f4bb26611c1601f4bb9e3779b901f4bbd005c50201f4bbf63fedce01	\\x	\N
179912386	1	\\x734bb7da78621b63	10	1799123867809	1799123867809	0	\\x1ed709425df5011ed751ff13fe011ed765d7da9f011ed79e3779b9011ed7ac35bb96011ed7db4a137901	\\x	\N
179912386	1	\\x3c29c55127fa953b	4	1799123868376	1799123868376	0	\\x1ed726611c16011ed74f7b9d42011ed7656d8d36011ed79e3779b9011ed7d005c502011ed7f63fedce01	\\x	\N
\.


--
-- Data for Name: request_log_summaries; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.request_log_summaries (first_slot, bucket, id, terms, status_terms) FROM stdin;
\.


--
-- Data for Name: responses; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.responses (id, key_id, previous_id, created_at, input, response) FROM stdin;
resp_01a2e423997212e9c731a75d0000003d	\\x13f6e56e11d2bc8bde97b5b704d5e1f3	\N	1799123868054281	[{"id":"msg_01a2e423997212e9c731a75d0000003d_in0","type":"message","status":"completed","role":"user","content":[{"type":"input_text","text":"remember me"}]}]	{"id":"resp_01a2e423997212e9c731a75d0000003d","object":"response","created_at":1799123868,"status":"completed","background":false,"error":null,"incomplete_details":null,"completed_at":1799123868,"model":"quick","output":[{"id":"msg_01a2e423997212e9c731a75d0000003d_0","type":"message","status":"completed","role":"assistant","content":[{"type":"output_text","text":"You said: remember me","annotations":[],"logprobs":[]}]}],"frequency_penalty":0.0,"instructions":null,"max_output_tokens":null,"max_tool_calls":null,"metadata":{},"parallel_tool_calls":true,"presence_penalty":0.0,"prompt_cache_key":null,"reasoning":{"effort":null,"summary":null},"safety_identifier":null,"service_tier":"default","temperature":1.0,"text":{"format":{"type":"text"}},"tool_choice":"auto","tools":[],"top_logprobs":0,"top_p":1.0,"truncation":"disabled","user":null,"previous_response_id":null,"store":true,"usage":{"input_tokens":3,"input_tokens_details":{"cached_tokens":0,"cache_write_tokens":0},"output_tokens":8,"output_tokens_details":{"reasoning_tokens":0},"total_tokens":11}}
\.


--
-- Data for Name: responses_held; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.responses_held (key_id, hour, bytes) FROM stdin;
\.


--
-- Data for Name: roles; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.roles (name, description) FROM stdin;
root_admin	everything, roles of other admins included
gateway_admin	users, teams, keys, limits, prices and usage; nobody's role
gateway_user	no admin route
team_lead	people, keys and budgets of its own team
auditor	sees what admins see, and changes nothing
finance	sees usage, prices and budgets
\.


--
-- Data for Name: scim_activity; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.scim_activity (issuer, last_request_at, rejections) FROM stdin;
company	1799123869093250	[]
\.


--
-- Data for Name: scim_members; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.scim_members (group_id, member_id) FROM stdin;
\\x82957a38c8baf5f4f57bcb6570e9f6f2	\\xa664a4e4ff5951a938e0e5bbdaa85b24
\.


--
-- Data for Name: scim_resources; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.scim_resources (id, issuer, kind, lowercase_name, external_id, email, attributes, user_id, created_at, updated_at) FROM stdin;
\\xa664a4e4ff5951a938e0e5bbdaa85b24	company	User	dee@example.com	sub-dee	\N	{"active":true,"externalId":"sub-dee","userName":"dee@example.com"}	\\x99f3ae4275b59bd5dedf6472225c35f1	1799123869038642	1799123869064264
\\x82957a38c8baf5f4f57bcb6570e9f6f2	company	Group	lab	\N	\N	{"displayName":"lab"}	\N	1799123869094154	1799123869095044
\.


--
-- Data for Name: spent_elsewhere; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.spent_elsewhere (scope, period, nano_usd) FROM stdin;
\.


--
-- Data for Name: state_origins; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.state_origins (slot, fingerprint, target, account, removed_through) FROM stdin;
\.


--
-- Data for Name: stats_inbox; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.stats_inbox (id, bytes, page) FROM stdin;
\\x7b2fd8780fc1089cac5ce3d862c357c5	162	\\x01010113f6e56e11d2bc8bde97b5b704d5e1f30104b2fe7d8ecb51889db7fd84e537cb9b0185badfae0c0fcaff69be5e45ffffd947000206736861726564067368617265640673686172656405717569636b05717569636b05717569636bf594a60e000019ff03020202081018990a10990a000052af0102035000000200f594a60e00011dff030303030c1824aa1018aa10e095180033b40102031c031400000300
\\xe46f03784e81da24c3c0f5d154ee88a0	310	\\x010501886996ad85287b434fe31fff1a68c3fd00000001829edf0adb328d3b2a0bbfd0f937a7a20000fd66f62d1807d3821a0138a159858e21f57046a5f7309eecc724000000011529e7ba56eb68d252b9610c2bb773c800000001ca2546c528f25194563fb3a05f15fbf70000000105717569636b05717569636b05717569636bf594a60e00001bff030202020a151fbb4f15bb4fa88715001ce10102031a00000200f594a60e01001eff030202020a151fbf0e15bf0ea887150005ed0102030300000101e40102f594a60e02001eff030202020a151fed0c15ed0ca887150008f20102030600000101ed0102f594a60e030020ff030202020a151ff82f15f82fa887150015f10102031300000016ea01020314f594a60e04001bff030202020a151f8314158314a88715003db50102033b00000200
\\xc010af8b534a3bb9b9b8311dc6389cda	183	\\x0102012e4865b021a9303ce1043e6f657caab800014864a46e30c8e75a2fc4d24387fb9a14000113f6e56e11d2bc8bde97b5b704d5e1f30104b2fe7d8ecb51889db7fd84e537cb9b0185badfae0c0fcaff69be5e45ffffd947000105717569636b05717569636b05717569636bf594a60e00001eff030202020a151f8d0d158d0da88715000eed0102030c00000101ea0102f594a60e01001eff03020202050e13b2140eb214e8dd0d000ce60102030a00000101e70102
\.


--
-- Data for Name: stats_levels; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.stats_levels (level, first_minute) FROM stdin;
0	0
1	0
2	0
3	0
4	0
\.


--
-- Data for Name: stats_pages; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.stats_pages (tier, layout, minute, shard, bytes, page) FROM stdin;
\.


--
-- Data for Name: stats_start; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.stats_start (started_at) FROM stdin;
0
\.


--
-- Data for Name: team_ancestors; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.team_ancestors (team_id, level, ancestor_id, started_at, ended_at) FROM stdin;
\\x4864a46e30c8e75a2fc4d24387fb9a14	1	\\xfe8a2626308fd8054ac27803383cec1c	0	\N
\.


--
-- Data for Name: teams; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.teams (id, name, created_at, disabled_at, version, updated_at, suspended_at, profile, tag, origin, origin_said, member_profile, member_models, member_priority, member_keys, model_quotas, regions, allowed_ips) FROM stdin;
\\x85badfae0c0fcaff69be5e45ffffd947	core	1799123862859355	\N	1	1799123862859355	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N
\\x9399affe438496e104b5d5e01236a29a	lab	1799123864317786	\N	1	1799123864317786	\N	\N	cc-7	\N	\N	basic	\N	\N	\N	\N	\N	\N
\\xfe8a2626308fd8054ac27803383cec1c	research	1799123864733001	\N	2	1799123864840691	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N
\\x4864a46e30c8e75a2fc4d24387fb9a14	vision	1799123865004818	\N	1	1799123865004818	\N	\N	\N	\N	\N	\N	\N	\N	3	\N	\N	\N
\.


--
-- Data for Name: tenant_limits; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.tenant_limits (scope_kind, scope_id, quota_limit, rps, rpm, burst_requests, tpm, burst_tokens, max_concurrent, budget_nano_usd, tokens_per_month, budget_day_nano_usd, soft_quotas, session_budget_nano_usd, session_tokens, session_concurrency, sessions_per_day, session_reserve_nano_usd, input_tpm, output_tpm, tokens_per_hour, tokens_per_week, tokens_total, budget_hour_nano_usd, budget_week_nano_usd, budget_total_nano_usd, requests_per_hour, requests_per_day, requests_per_week, requests_per_month, requests_total, time_zone, more_soft_quotas, session_tool_calls) FROM stdin;
team	\\x85badfae0c0fcaff69be5e45ffffd947	0	0	100000	0	0	0	0	500000000000	900000000	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	\N	0	0
user	\\x04b2fe7d8ecb51889db7fd84e537cb9b	0	0	0	0	0	0	0	0	0	20000000000	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	\N	0	0
team	\\x9399affe438496e104b5d5e01236a29a	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	\N	0	0
team	\\xfe8a2626308fd8054ac27803383cec1c	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	2	\N	0	0
team	\\x4864a46e30c8e75a2fc4d24387fb9a14	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	\N	0	0
user	\\x77e1f175746f51b5fd760ab1d5f84be5	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	\N	0	0
user	\\x3269c03b7bd9a828a8049d3587c30f01	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	\N	0	0
user	\\x99f3ae4275b59bd5dedf6472225c35f1	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	\N	0	0
\.


--
-- Data for Name: token_metadata; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.token_metadata (token_hash, tier, priority, priority_ceiling, quota_limit, current_usage, reset_at, rps, rpm, burst_requests, tpm, burst_tokens, max_concurrent, budget_nano_usd, version, created_at, updated_at, tokens_per_month, budget_day_nano_usd, soft_quotas, session_budget_nano_usd, session_tokens, session_concurrency, sessions_per_day, session_reserve_nano_usd, input_tpm, output_tpm, tokens_per_hour, tokens_per_week, tokens_total, budget_hour_nano_usd, budget_week_nano_usd, budget_total_nano_usd, requests_per_hour, requests_per_day, requests_per_week, requests_per_month, requests_total, time_zone, more_soft_quotas, session_tool_calls) FROM stdin;
\\x8db2811f3684b38b8b7eb5fcae9db372c67f6b060c450cfaa64f4c38180ad0d0	standard	5	5	7000000	0	\N	0	0	0	0	0	0	0	1	1799123866000340	1799123866000340	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	\N	0	0
\\x91dae0402615fcbc37701d9d95858e5b11e99f78ea1413f5a27ee7ea393d0011	standard	5	5	0	0	\N	0	0	0	0	0	0	0	1	1799123866080587	1799123866080587	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	\N	0	0
\\x055f20054c313329c821b2741f351c0f5d505f3237aaa4355ba684f77ab71cd0	standard	5	5	0	0	\N	0	0	0	0	0	0	0	1	1799123866177287	1799123866177287	0	0	0	5000000000	900000	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	\N	0	0
\\x5a4844b6df68b5de6538c568a9778e6e51a405657ff3c3cd7716105fe75af44e	standard	5	5	0	0	\N	0	0	0	0	0	0	0	1	1799123866244274	1799123866244274	0	0	0	0	0	0	0	0	9000000	0	9000000	0	0	0	0	0	0	0	90000	0	0	Asia/Tokyo	0	0
\\xb0dc119d5c2de91d6ba07169b909d6e3ac7f6b5de71d2f94a9c213ee74d364d0	standard	5	5	0	0	\N	0	0	0	0	0	0	0	1	1799123866319973	1799123866319973	0	0	0	0	0	0	0	0	0	0	0	0	9000000	0	0	0	0	0	0	0	0	\N	0	0
\\x9ef3cb2da60bf7d4e54d9d19d6c8a26c3a5cb91c14497c89c4d9271b2fd7d29e	standard	5	5	0	0	\N	0	0	0	0	0	0	0	1	1799123866478404	1799123866478404	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	\N	0	0
\\xf67e430562b6f3778de2194c5e20b7e62e84ded8df32b672f0e143e0d3a6e87e	standard	5	5	0	0	\N	0	0	0	0	0	0	0	2	1799123866397513	1799123866397513	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	\N	0	0
\\x0edd5276ec3d32253f519fd890f545eb56db0a7ec54c79ab3f3b994566c4d9b2	standard	5	5	1000000	1234	1799193600000000	0	0	0	0	0	0	0	2	1799123863444465	1799123863577231	0	0	1	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	\N	0	0
\\x8b8fd00ea1cbd9281246c302b7157b839026650d79e8b5e21564177d1d3aaa48	partner	3	1	5000000	36	1799193600000000	0	60000	0	60000000	0	50	25000000000	1	1799123865889077	1799123865889077	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	\N	0	0
\\xa8154c032a3eaf084fefe3cc4c85375aa379c842984fd3f1a385c450be2cda31	standard	5	5	0	0	\N	0	0	0	0	0	0	7000000000	3	1799123866568581	1799123868567423	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	\N	0	0
\\xbd4b18421747c94e754bceace5fc00263c5e48450a66fcbd0dfea6532a23cc14	standard	5	5	0	0	\N	0	0	0	0	0	0	0	1	1799123868918008	1799123868918008	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	\N	0	0
\\xe3bbd779070eb093ff4fa554e71bf64ec82cea004af7a10858e39a295f11a3dc	standard	5	5	0	0	\N	0	0	0	0	0	0	0	1	1799123868996943	1799123868996943	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	0	\N	0	0
\.


--
-- Data for Name: usage_days; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.usage_days (utc_day, group_id, calls, cut, lost, prompt_tokens, completion_tokens, charged_tokens, cost_nano_usd, incomplete, provider_errors, rejected, unreachable) FROM stdin;
20823	2	2	0	0	8	16	24	0	0	0	0	0
20823	3	2	0	0	10	21	31	345000	0	0	0	0
20823	5	2	0	0	10	21	31	345000	0	0	0	0
20823	6	2	0	0	10	21	31	345000	0	0	0	0
20823	4	2	0	0	10	21	31	345000	0	0	0	0
20823	7	2	0	0	10	21	31	345000	0	0	0	0
20823	8	2	0	0	10	21	31	345000	0	0	0	0
20823	1	5	0	0	17	38	55	621000	0	0	0	0
\.


--
-- Data for Name: usage_entries; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.usage_entries (request_id, status, incarnation, key_id, user_id, team_id, pool, model, provider, priority, reserved_tokens, prompt_tokens, completion_tokens, charged_tokens, cost_nano_usd, http_status, streamed, latency_us, queue_wait_us, started_at, day, month, counted, session_id, incomplete, findings, tag, quarter, provider_request_id, billed, corrected_by, carried_nano_usd, served_model, upstream_model, via_alias, fallback_price, reported_cost_nano_usd, ancestor_1, counted_1, ancestor_2, counted_2) FROM stdin;
req_01a2e423959f12e9c731a75d0000002b	ok	2	\\x13f6e56e11d2bc8bde97b5b704d5e1f3	\\x04b2fe7d8ecb51889db7fd84e537cb9b	\\x85badfae0c0fcaff69be5e45ffffd947	shared	shared	shared	3	40	4	8	12	0	200	0	775	6886	1799123867104210	20823	684	2633	\N	\N	\N	\N	0	\N		\N	\N	shared	\N	\N	\N	\N	\N	\N	\N	\N
req_01a2e42395ed12e9c731a75d0000002c	ok	2	\\x13f6e56e11d2bc8bde97b5b704d5e1f3	\\x04b2fe7d8ecb51889db7fd84e537cb9b	\\x85badfae0c0fcaff69be5e45ffffd947	quick	quick	quick	3	40	4	8	12	132000	200	0	761	6118	1799123867125887	20823	684	2633	\N	\N	\N	\N	0	\N		\N	\N	quick	\N	\N	\N	\N	\N	\N	\N	\N
req_01a2e42395f912e9c731a75d0000002d	ok	2	\\x13f6e56e11d2bc8bde97b5b704d5e1f3	\\x04b2fe7d8ecb51889db7fd84e537cb9b	\\x85badfae0c0fcaff69be5e45ffffd947	quick	quick	quick	3	40	4	8	12	132000	200	0	774	19222	1799123867150320	20823	684	2633	\N	\N	\N	\N	0	\N		\N	\N	quick	\N	\N	\N	\N	\N	\N	\N	\N
req_01a2e423961512e9c731a75d0000002e	ok	2	\\x13f6e56e11d2bc8bde97b5b704d5e1f3	\\x04b2fe7d8ecb51889db7fd84e537cb9b	\\x85badfae0c0fcaff69be5e45ffffd947	shared	shared	shared	3	40	4	8	12	0	200	0	530	0	1799123867158923	20823	684	2633	\N	\N	\N	\N	0	\N		\N	\N	shared	\N	\N	\N	\N	\N	\N	\N	\N
req_01a2e423962212e9c731a75d0000002f	ok	2	\\x13f6e56e11d2bc8bde97b5b704d5e1f3	\\x04b2fe7d8ecb51889db7fd84e537cb9b	\\x85badfae0c0fcaff69be5e45ffffd947	quick	quick	quick	3	40	4	8	12	132000	200	0	555	0	1799123867172072	20823	684	2633	\N	\N	\N	\N	0	\N		\N	\N	quick	\N	\N	\N	\N	\N	\N	\N	\N
req_01a2e423963012e9c731a75d00000030	ok	2	\\x886996ad85287b434fe31fff1a68c3fd	\N	\N	quick	quick	quick	5	42	4	9	13	147000	200	0	9181	12516	1799123867231653	20823	684	805306368	\\x886996ad85287b43ce65d3fbe8ad6535	\N	\N	\N	0	\N		\N	\N	quick	\N	\N	\N	\N	\N	\N	\N	\N
req_01a2e423967012e9c731a75d00000031	ok	2	\\x886996ad85287b434fe31fff1a68c3fd	\N	\N	quick	quick	quick	5	56	6	12	18	198000	200	0	990	6508	1799123867264919	20823	684	805306368	\\x886996ad85287b43ce65d3fbe8ad6535	\N	email=monitor:2	\N	0	\N		\N	\N	quick	\N	\N	\N	\N	\N	\N	\N	\N
req_01a2e423968712e9c731a75d00000032	ok	2	\\x829edf0adb328d3b2a0bbfd0f937a7a2	\N	\N	quick	quick	quick	5	42	4	9	13	147000	200	0	981	14350	1799123867305015	0	0	281474976972800	\N	\N	\N	research	1999026	\N		\N	\N	quick	\N	\N	\N	\N	\N	\N	\N	\N
req_01a2e42396ae12e9c731a75d00000033	ok	2	\\x829edf0adb328d3b2a0bbfd0f937a7a2	\N	\N	quick	quick	quick	5	56	6	12	18	198000	200	0	874	19630	1799123867337604	0	0	281474976972800	\N	\N	email=monitor:2	research	1999026	\N		\N	\N	quick	\N	\N	\N	\N	\N	\N	\N	\N
req_01a2e42396d512e9c731a75d00000034	ok	2	\\x38a159858e21f57046a5f7309eecc724	\N	\N	quick	quick	quick	5	42	4	9	13	147000	200	0	758	22549	1799123867397798	20823	684	65536	\N	\N	\N	\N	0	\N		\N	\N	quick	\N	\N	\N	\N	\N	\N	\N	\N
req_01a2e423971112e9c731a75d00000035	ok	2	\\x38a159858e21f57046a5f7309eecc724	\N	\N	quick	quick	quick	5	56	6	12	18	198000	200	0	887	29910	1799123867445375	20823	684	65536	\N	\N	email=monitor:2	\N	0	\N		\N	\N	quick	\N	\N	\N	\N	\N	\N	\N	\N
req_01a2e423974012e9c731a75d00000036	ok	2	\\x1529e7ba56eb68d252b9610c2bb773c8	\N	\N	quick	quick	quick	5	42	4	9	13	147000	200	0	715	63327	1799123867538719	20823	684	0	\N	\N	\N	\N	0	\N		\N	\N	quick	\N	\N	\N	\N	\N	\N	\N	\N
req_01a2e423979d12e9c731a75d00000037	ok	2	\\x1529e7ba56eb68d252b9610c2bb773c8	\N	\N	quick	quick	quick	5	56	6	12	18	198000	200	0	5421	26101	1799123867578427	20823	684	0	\N	\N	email=monitor:2	\N	0	\N		\N	\N	quick	\N	\N	\N	\N	\N	\N	\N	\N
req_01a2e42397fb12e9c731a75d00000038	ok	2	\\xca2546c528f25194563fb3a05f15fbf7	\N	\N	quick	quick	quick	5	42	4	9	13	147000	200	0	1894	0	1799123867674054	0	0	0	\N	\N	\N	\N	0	\N		\N	\N	quick	\N	\N	\N	\N	\N	\N	\N	\N
req_01a2e423982812e9c731a75d00000039	ok	2	\\xca2546c528f25194563fb3a05f15fbf7	\N	\N	quick	quick	quick	5	56	6	12	18	198000	200	0	669	0	1799123867690361	0	0	0	\N	\N	email=monitor:2	\N	0	\N		\N	\N	quick	\N	\N	\N	\N	\N	\N	\N	\N
req_01a2e423983912e9c731a75d0000003a	ok	2	\\x2e4865b021a9303ce1043e6f657caab8	\N	\\x4864a46e30c8e75a2fc4d24387fb9a14	quick	quick	quick	5	42	4	9	13	147000	200	0	829	9074	1799123867756905	20823	684	8	\N	\N	\N	\N	0	\N		\N	\N	quick	\N	\N	\N	\N	\\xfe8a2626308fd8054ac27803383cec1c	16384	\N	\N
req_01a2e423987b12e9c731a75d0000003b	ok	2	\\x2e4865b021a9303ce1043e6f657caab8	\N	\\x4864a46e30c8e75a2fc4d24387fb9a14	quick	quick	quick	5	56	6	12	18	198000	200	0	848	25855	1799123867800322	20823	684	8	\N	\N	email=monitor:2	\N	0	\N		\N	\N	quick	\N	\N	\N	\N	\\xfe8a2626308fd8054ac27803383cec1c	16384	\N	\N
req_01a2e423995712e9c731a75d0000003c	ok	2	\\x13f6e56e11d2bc8bde97b5b704d5e1f3	\\x04b2fe7d8ecb51889db7fd84e537cb9b	\\x85badfae0c0fcaff69be5e45ffffd947	quick	quick	quick	3	36	2	6	8	96000	200	0	738	0	1799123868011568	20823	684	2633	\N	\N	\N	\N	0	\N		\N	\N	quick	\N	\N	\N	\N	\N	\N	\N	\N
req_01a2e423997212e9c731a75d0000003d	ok	2	\\x13f6e56e11d2bc8bde97b5b704d5e1f3	\\x04b2fe7d8ecb51889db7fd84e537cb9b	\\x85badfae0c0fcaff69be5e45ffffd947	quick	quick	quick	3	1043	3	8	11	129000	200	0	1872	22715	1799123868050540	20823	684	2633	\N	\N	\N	\N	0	\N		\N	\N	quick	\N	\N	\N	\N	\N	\N	\N	\N
\.


--
-- Data for Name: usage_feed; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.usage_feed (id, destination, revision, attempted_at, caught_up_at, history_at, history_id, history_until) FROM stdin;
1	/tmp/tmpw_u2e8re/	1799123869325237	1799123869325237	1799123869325237	\N		0
\.


--
-- Data for Name: usage_feed_queue; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.usage_feed_queue (id, request_id, started_at) FROM stdin;
\.


--
-- Data for Name: usage_gaps; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.usage_gaps (journal, node, from_at, to_at, noted_at) FROM stdin;
\.


--
-- Data for Name: usage_groups; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.usage_groups (id, key_id, user_id, team_id, model, provider, tag, last_day, last_quarter) FROM stdin;
1	\\x13f6e56e11d2bc8bde97b5b704d5e1f3	\\x04b2fe7d8ecb51889db7fd84e537cb9b	\\x85badfae0c0fcaff69be5e45ffffd947	quick	quick		20823	1999026
2	\\x13f6e56e11d2bc8bde97b5b704d5e1f3	\\x04b2fe7d8ecb51889db7fd84e537cb9b	\\x85badfae0c0fcaff69be5e45ffffd947	shared	shared		20823	1999026
3	\\x1529e7ba56eb68d252b9610c2bb773c8	\\x	\\x	quick	quick		20823	1999026
4	\\x38a159858e21f57046a5f7309eecc724	\\x	\\x	quick	quick		20823	1999026
5	\\x829edf0adb328d3b2a0bbfd0f937a7a2	\\x	\\x	quick	quick	research	20823	1999026
6	\\x886996ad85287b434fe31fff1a68c3fd	\\x	\\x	quick	quick		20823	1999026
7	\\xca2546c528f25194563fb3a05f15fbf7	\\x	\\x	quick	quick		20823	1999026
8	\\x2e4865b021a9303ce1043e6f657caab8	\\x	\\x4864a46e30c8e75a2fc4d24387fb9a14	quick	quick		20823	1999026
\.


--
-- Data for Name: usage_months; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.usage_months (first_day, group_id, calls, cut, lost, prompt_tokens, completion_tokens, charged_tokens, cost_nano_usd, incomplete, provider_errors, rejected, unreachable) FROM stdin;
20819	2	2	0	0	8	16	24	0	0	0	0	0
20819	3	2	0	0	10	21	31	345000	0	0	0	0
20819	5	2	0	0	10	21	31	345000	0	0	0	0
20819	6	2	0	0	10	21	31	345000	0	0	0	0
20819	4	2	0	0	10	21	31	345000	0	0	0	0
20819	7	2	0	0	10	21	31	345000	0	0	0	0
20819	8	2	0	0	10	21	31	345000	0	0	0	0
20819	1	5	0	0	17	38	55	621000	0	0	0	0
\.


--
-- Data for Name: usage_quarters; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.usage_quarters (quarter, group_id, day, calls, cut, lost, prompt_tokens, completion_tokens, charged_tokens, cost_nano_usd, incomplete, provider_errors, rejected, unreachable, measured, images, milliseconds, characters, pages, requests) FROM stdin;
1999026	2	20823	2	0	0	8	16	24	0	0	0	0	0	0	0	0	0	0	0
1999026	3	20823	2	0	0	10	21	31	345000	0	0	0	0	0	0	0	0	0	0
1999026	4	20823	2	0	0	10	21	31	345000	0	0	0	0	0	0	0	0	0	0
1999026	5	0	2	0	0	10	21	31	345000	0	0	0	0	0	0	0	0	0	0
1999026	6	20823	2	0	0	10	21	31	345000	0	0	0	0	0	0	0	0	0	0
1999026	7	0	2	0	0	10	21	31	345000	0	0	0	0	0	0	0	0	0	0
1999026	1	20823	5	0	0	17	38	55	621000	0	0	0	0	0	0	0	0	0	0
1999026	8	20823	2	0	0	10	21	31	345000	0	0	0	0	0	0	0	0	0	0
\.


--
-- Data for Name: usage_rejections; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.usage_rejections (batch_id, place, created_at, quarter, session_id, key_id, user_id, team_id, model, provider, tag, rejected, unreachable) FROM stdin;
\.


--
-- Data for Name: usage_sessions; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.usage_sessions (quarter, session_id, day, calls, cut, lost, prompt_tokens, completion_tokens, charged_tokens, cost_nano_usd, incomplete, provider_errors, rejected, unreachable) FROM stdin;
1999026	\\x886996ad85287b43ce65d3fbe8ad6535	20823	2	0	0	10	21	31	345000	0	0	0	0
1999026	\\x	0	4	0	0	20	42	62	690000	0	0	0	0
1999026	\\x	20823	13	0	0	55	117	172	1656000	0	0	0	0
\.


--
-- Data for Name: usage_shipped; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.usage_shipped (journal, node, segment, "position", at) FROM stdin;
\\x9673b9b87d9d5cbb0d8ade9d0cceef91	1	1	15365	1799123868378441
\.


--
-- Data for Name: usage_years; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.usage_years (first_day, group_id, calls, cut, lost, prompt_tokens, completion_tokens, charged_tokens, cost_nano_usd, incomplete, provider_errors, rejected, unreachable) FROM stdin;
20819	2	2	0	0	8	16	24	0	0	0	0	0
20819	3	2	0	0	10	21	31	345000	0	0	0	0
20819	5	2	0	0	10	21	31	345000	0	0	0	0
20819	6	2	0	0	10	21	31	345000	0	0	0	0
20819	4	2	0	0	10	21	31	345000	0	0	0	0
20819	7	2	0	0	10	21	31	345000	0	0	0	0
20819	8	2	0	0	10	21	31	345000	0	0	0	0
20819	1	5	0	0	17	38	55	621000	0	0	0	0
\.


--
-- Data for Name: users; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.users (id, name, created_at, disabled_at, email, role, team_id, version, updated_at, suspended_at, profile, tag, origin, origin_said, sign_in, signed_in_until, model_quotas, creator_role, email_set_by, claims_after, admin_settings) FROM stdin;
\\x04b2fe7d8ecb51889db7fd84e537cb9b	ann	1799123862940677	\N	ann@example.com	gateway_admin	\\x85badfae0c0fcaff69be5e45ffffd947	1	1799123862940677	\N	\N	\N	\N	\N	\N	\N	\N	root_admin	root_admin	\N	{"budget_day_nano_usd":20000000000}
\\x77e1f175746f51b5fd760ab1d5f84be5	cy@example.com	1799123868774769	\N	cy@example.com	gateway_user	\\x4864a46e30c8e75a2fc4d24387fb9a14	1	1799123868774769	\N	\N	\N	\N	\N	\N	\N	\N	root_admin	root_admin	\N	{}
\\x3269c03b7bd9a828a8049d3587c30f01	bo@example.com	1799123868856676	\N	bo@example.com	gateway_user	\\x4864a46e30c8e75a2fc4d24387fb9a14	1	1799123868856676	\N	\N	\N	\N	\N	\N	\N	\N	root_admin	root_admin	\N	{}
\\x99f3ae4275b59bd5dedf6472225c35f1	dee@example.com	1799123869043258	\N	dee@example.com	gateway_user	\\x9399affe438496e104b5d5e01236a29a	4	1799123869103939	\N	\N	\N	\N	\N	dd6bab97332ee37c8700b4e272a296240053403abc6d9b3cfb8f163adb25c240	\N	\N	gateway_user	gateway_user	1799123870	{}
\.


--
-- Name: audit_events_id_seq; Type: SEQUENCE SET; Schema: public; Owner: -
--

SELECT pg_catalog.setval('public.audit_events_id_seq', 49, true);


--
-- Name: outbox_id_seq; Type: SEQUENCE SET; Schema: public; Owner: -
--

SELECT pg_catalog.setval('public.outbox_id_seq', 8, true);


--
-- Name: usage_feed_queue_id_seq; Type: SEQUENCE SET; Schema: public; Owner: -
--

SELECT pg_catalog.setval('public.usage_feed_queue_id_seq', 19, true);


--
-- Name: usage_groups_id_seq; Type: SEQUENCE SET; Schema: public; Owner: -
--

SELECT pg_catalog.setval('public.usage_groups_id_seq', 8, true);


--
-- Name: _sqlx_migrations _sqlx_migrations_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public._sqlx_migrations
    ADD CONSTRAINT _sqlx_migrations_pkey PRIMARY KEY (version);


--
-- Name: alert_destinations alert_destinations_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.alert_destinations
    ADD CONSTRAINT alert_destinations_pkey PRIMARY KEY (name);


--
-- Name: alert_rules alert_rules_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.alert_rules
    ADD CONSTRAINT alert_rules_pkey PRIMARY KEY (name);


--
-- Name: answer_caches answer_caches_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.answer_caches
    ADD CONSTRAINT answer_caches_pkey PRIMARY KEY (scope_id);


--
-- Name: api_keys api_keys_key_hash_key; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.api_keys
    ADD CONSTRAINT api_keys_key_hash_key UNIQUE (key_hash);


--
-- Name: api_keys api_keys_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.api_keys
    ADD CONSTRAINT api_keys_pkey PRIMARY KEY (id);


--
-- Name: audit_events audit_events_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.audit_events
    ADD CONSTRAINT audit_events_pkey PRIMARY KEY (id);


--
-- Name: backup_catalogs backup_catalogs_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.backup_catalogs
    ADD CONSTRAINT backup_catalogs_pkey PRIMARY KEY (cluster_id, destination);


--
-- Name: batch_files batch_files_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.batch_files
    ADD CONSTRAINT batch_files_pkey PRIMARY KEY (id);


--
-- Name: batch_lines batch_lines_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.batch_lines
    ADD CONSTRAINT batch_lines_pkey PRIMARY KEY (batch_id, line);


--
-- Name: batches batches_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.batches
    ADD CONSTRAINT batches_pkey PRIMARY KEY (id);


--
-- Name: budget_corrections budget_corrections_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.budget_corrections
    ADD CONSTRAINT budget_corrections_pkey PRIMARY KEY (scope_id, quota, window_number);


--
-- Name: budget_requests budget_requests_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.budget_requests
    ADD CONSTRAINT budget_requests_pkey PRIMARY KEY (id);


--
-- Name: capture_policies capture_policies_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.capture_policies
    ADD CONSTRAINT capture_policies_pkey PRIMARY KEY (scope_id);


--
-- Name: capture_readers capture_readers_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.capture_readers
    ADD CONSTRAINT capture_readers_pkey PRIMARY KEY (scope_id);


--
-- Name: capture_records capture_records_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.capture_records
    ADD CONSTRAINT capture_records_pkey PRIMARY KEY (request_id);


--
-- Name: catalog_versions catalog_versions_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.catalog_versions
    ADD CONSTRAINT catalog_versions_pkey PRIMARY KEY (version);


--
-- Name: closed_months closed_months_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.closed_months
    ADD CONSTRAINT closed_months_pkey PRIMARY KEY (month);


--
-- Name: clusters clusters_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.clusters
    ADD CONSTRAINT clusters_pkey PRIMARY KEY (id);


--
-- Name: config_plan_steps config_plan_steps_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.config_plan_steps
    ADD CONSTRAINT config_plan_steps_pkey PRIMARY KEY (plan_id, step);


--
-- Name: config_plans config_plans_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.config_plans
    ADD CONSTRAINT config_plans_pkey PRIMARY KEY (id);


--
-- Name: config_plans config_plans_running_key; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.config_plans
    ADD CONSTRAINT config_plans_running_key UNIQUE (running);


--
-- Name: corrected_months corrected_months_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.corrected_months
    ADD CONSTRAINT corrected_months_pkey PRIMARY KEY (correction, month, booked_in);


--
-- Name: database_id database_id_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.database_id
    ADD CONSTRAINT database_id_pkey PRIMARY KEY (id);


--
-- Name: database_moves database_moves_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.database_moves
    ADD CONSTRAINT database_moves_pkey PRIMARY KEY (source);


--
-- Name: decision_pages decision_pages_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.decision_pages
    ADD CONSTRAINT decision_pages_pkey PRIMARY KEY (slot, node, id);


--
-- Name: device_sign_ins device_sign_ins_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.device_sign_ins
    ADD CONSTRAINT device_sign_ins_pkey PRIMARY KEY (code);


--
-- Name: earlier_secrets earlier_secrets_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.earlier_secrets
    ADD CONSTRAINT earlier_secrets_pkey PRIMARY KEY (key_hash);


--
-- Name: extra_limits extra_limits_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.extra_limits
    ADD CONSTRAINT extra_limits_pkey PRIMARY KEY (scope_kind, scope_id, quota);


--
-- Name: fallback_charges fallback_charges_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.fallback_charges
    ADD CONSTRAINT fallback_charges_pkey PRIMARY KEY (correction, model, via_alias, served_model, pool, provider, upstream_model);


--
-- Name: firewall_counts firewall_counts_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.firewall_counts
    ADD CONSTRAINT firewall_counts_pkey PRIMARY KEY (hour, rule, mode);


--
-- Name: firewall_refusals firewall_refusals_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.firewall_refusals
    ADD CONSTRAINT firewall_refusals_pkey PRIMARY KEY (rule, team);


--
-- Name: firewall_writers firewall_writers_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.firewall_writers
    ADD CONSTRAINT firewall_writers_pkey PRIMARY KEY (writer);


--
-- Name: former_team_names former_team_names_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.former_team_names
    ADD CONSTRAINT former_team_names_pkey PRIMARY KEY (name);


--
-- Name: idempotency idempotency_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.idempotency
    ADD CONSTRAINT idempotency_pkey PRIMARY KEY (key_hash);


--
-- Name: import_baselines import_baselines_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.import_baselines
    ADD CONSTRAINT import_baselines_pkey PRIMARY KEY (source);


--
-- Name: invitations invitations_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.invitations
    ADD CONSTRAINT invitations_pkey PRIMARY KEY (user_id);


--
-- Name: invitations invitations_token_hash_key; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.invitations
    ADD CONSTRAINT invitations_token_hash_key UNIQUE (token_hash);


--
-- Name: limit_profiles limit_profiles_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.limit_profiles
    ADD CONSTRAINT limit_profiles_pkey PRIMARY KEY (name);


--
-- Name: marketplace_agreement marketplace_agreement_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.marketplace_agreement
    ADD CONSTRAINT marketplace_agreement_pkey PRIMARY KEY (id);


--
-- Name: mcp_grants mcp_grants_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.mcp_grants
    ADD CONSTRAINT mcp_grants_pkey PRIMARY KEY (server_id, subject, tool);


--
-- Name: mcp_servers mcp_servers_name_key; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.mcp_servers
    ADD CONSTRAINT mcp_servers_name_key UNIQUE (name);


--
-- Name: mcp_servers mcp_servers_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.mcp_servers
    ADD CONSTRAINT mcp_servers_pkey PRIMARY KEY (id);


--
-- Name: mcp_sessions mcp_sessions_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.mcp_sessions
    ADD CONSTRAINT mcp_sessions_pkey PRIMARY KEY (id);


--
-- Name: mcp_tokens mcp_tokens_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.mcp_tokens
    ADD CONSTRAINT mcp_tokens_pkey PRIMARY KEY (server_id, user_id);


--
-- Name: monthly_reports monthly_reports_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.monthly_reports
    ADD CONSTRAINT monthly_reports_pkey PRIMARY KEY (month, place);


--
-- Name: more_teams more_teams_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.more_teams
    ADD CONSTRAINT more_teams_pkey PRIMARY KEY (user_id, team_id);


--
-- Name: oauth_access_tokens oauth_access_tokens_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.oauth_access_tokens
    ADD CONSTRAINT oauth_access_tokens_pkey PRIMARY KEY (key_hash);


--
-- Name: oauth_grants oauth_grants_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.oauth_grants
    ADD CONSTRAINT oauth_grants_pkey PRIMARY KEY (id);


--
-- Name: open_alerts open_alerts_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.open_alerts
    ADD CONSTRAINT open_alerts_pkey PRIMARY KEY (source);


--
-- Name: outbox outbox_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.outbox
    ADD CONSTRAINT outbox_pkey PRIMARY KEY (id);


--
-- Name: price_corrections price_corrections_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.price_corrections
    ADD CONSTRAINT price_corrections_pkey PRIMARY KEY (id);


--
-- Name: prices prices_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.prices
    ADD CONSTRAINT prices_pkey PRIMARY KEY (provider, model, valid_from);


--
-- Name: prompt_cache_results prompt_cache_results_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.prompt_cache_results
    ADD CONSTRAINT prompt_cache_results_pkey PRIMARY KEY (id);


--
-- Name: prompt_turns prompt_turns_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.prompt_turns
    ADD CONSTRAINT prompt_turns_pkey PRIMARY KEY (request);


--
-- Name: quota_repairs quota_repairs_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.quota_repairs
    ADD CONSTRAINT quota_repairs_pkey PRIMARY KEY (number);


--
-- Name: request_log_index request_log_index_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.request_log_index
    ADD CONSTRAINT request_log_index_pkey PRIMARY KEY (slot, node, id);


--
-- Name: request_log_summaries request_log_summaries_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.request_log_summaries
    ADD CONSTRAINT request_log_summaries_pkey PRIMARY KEY (first_slot, bucket, id);


--
-- Name: responses_held responses_held_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.responses_held
    ADD CONSTRAINT responses_held_pkey PRIMARY KEY (key_id, hour);


--
-- Name: responses responses_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.responses
    ADD CONSTRAINT responses_pkey PRIMARY KEY (id);


--
-- Name: roles roles_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.roles
    ADD CONSTRAINT roles_pkey PRIMARY KEY (name);


--
-- Name: scim_activity scim_activity_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.scim_activity
    ADD CONSTRAINT scim_activity_pkey PRIMARY KEY (issuer);


--
-- Name: scim_members scim_members_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.scim_members
    ADD CONSTRAINT scim_members_pkey PRIMARY KEY (group_id, member_id);


--
-- Name: scim_resources scim_resources_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.scim_resources
    ADD CONSTRAINT scim_resources_pkey PRIMARY KEY (id);


--
-- Name: scim_resources scim_resources_user_id_key; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.scim_resources
    ADD CONSTRAINT scim_resources_user_id_key UNIQUE (user_id);


--
-- Name: spent_elsewhere spent_elsewhere_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.spent_elsewhere
    ADD CONSTRAINT spent_elsewhere_pkey PRIMARY KEY (scope);


--
-- Name: state_origins state_origins_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.state_origins
    ADD CONSTRAINT state_origins_pkey PRIMARY KEY (slot);


--
-- Name: stats_inbox stats_inbox_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.stats_inbox
    ADD CONSTRAINT stats_inbox_pkey PRIMARY KEY (id);


--
-- Name: stats_levels stats_levels_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.stats_levels
    ADD CONSTRAINT stats_levels_pkey PRIMARY KEY (level);


--
-- Name: stats_pages stats_pages_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.stats_pages
    ADD CONSTRAINT stats_pages_pkey PRIMARY KEY (tier, layout, minute, shard);


--
-- Name: stats_start stats_start_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.stats_start
    ADD CONSTRAINT stats_start_pkey PRIMARY KEY (started_at);


--
-- Name: team_ancestors team_ancestors_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.team_ancestors
    ADD CONSTRAINT team_ancestors_pkey PRIMARY KEY (team_id, level, started_at);


--
-- Name: teams teams_name_key; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.teams
    ADD CONSTRAINT teams_name_key UNIQUE (name);


--
-- Name: teams teams_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.teams
    ADD CONSTRAINT teams_pkey PRIMARY KEY (id);


--
-- Name: tenant_limits tenant_limits_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.tenant_limits
    ADD CONSTRAINT tenant_limits_pkey PRIMARY KEY (scope_kind, scope_id);


--
-- Name: token_metadata token_metadata_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.token_metadata
    ADD CONSTRAINT token_metadata_pkey PRIMARY KEY (token_hash);


--
-- Name: usage_days usage_days_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.usage_days
    ADD CONSTRAINT usage_days_pkey PRIMARY KEY (utc_day, group_id);


--
-- Name: usage_entries usage_entries_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.usage_entries
    ADD CONSTRAINT usage_entries_pkey PRIMARY KEY (request_id);


--
-- Name: usage_feed usage_feed_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.usage_feed
    ADD CONSTRAINT usage_feed_pkey PRIMARY KEY (id);


--
-- Name: usage_feed_queue usage_feed_queue_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.usage_feed_queue
    ADD CONSTRAINT usage_feed_queue_pkey PRIMARY KEY (id);


--
-- Name: usage_gaps usage_gaps_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.usage_gaps
    ADD CONSTRAINT usage_gaps_pkey PRIMARY KEY (journal, from_at, to_at);


--
-- Name: usage_groups usage_groups_key_id_model_provider_tag_user_id_team_id_key; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.usage_groups
    ADD CONSTRAINT usage_groups_key_id_model_provider_tag_user_id_team_id_key UNIQUE (key_id, model, provider, tag, user_id, team_id);


--
-- Name: usage_groups usage_groups_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.usage_groups
    ADD CONSTRAINT usage_groups_pkey PRIMARY KEY (id);


--
-- Name: usage_months usage_months_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.usage_months
    ADD CONSTRAINT usage_months_pkey PRIMARY KEY (first_day, group_id);


--
-- Name: usage_quarters usage_quarters_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.usage_quarters
    ADD CONSTRAINT usage_quarters_pkey PRIMARY KEY (quarter, group_id, day);


--
-- Name: usage_rejections usage_rejections_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.usage_rejections
    ADD CONSTRAINT usage_rejections_pkey PRIMARY KEY (batch_id, place);


--
-- Name: usage_sessions usage_sessions_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.usage_sessions
    ADD CONSTRAINT usage_sessions_pkey PRIMARY KEY (quarter, day, session_id);


--
-- Name: usage_shipped usage_shipped_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.usage_shipped
    ADD CONSTRAINT usage_shipped_pkey PRIMARY KEY (journal);


--
-- Name: usage_years usage_years_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.usage_years
    ADD CONSTRAINT usage_years_pkey PRIMARY KEY (first_day, group_id);


--
-- Name: users users_name_key; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.users
    ADD CONSTRAINT users_name_key UNIQUE (name);


--
-- Name: users users_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.users
    ADD CONSTRAINT users_pkey PRIMARY KEY (id);


--
-- Name: api_keys_created; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX api_keys_created ON public.api_keys USING btree (created_at, id);


--
-- Name: api_keys_in_force; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX api_keys_in_force ON public.api_keys USING btree (created_at, id) WHERE (revoked_at IS NULL);


--
-- Name: api_keys_name; Type: INDEX; Schema: public; Owner: -
--

CREATE UNIQUE INDEX api_keys_name ON public.api_keys USING btree (name) WHERE (revoked_at IS NULL);


--
-- Name: api_keys_origin; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX api_keys_origin ON public.api_keys USING btree (origin) WHERE (origin IS NOT NULL);


--
-- Name: api_keys_people_profile; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX api_keys_people_profile ON public.api_keys USING btree (people_profile) WHERE (people_profile IS NOT NULL);


--
-- Name: api_keys_prefix; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX api_keys_prefix ON public.api_keys USING btree (key_prefix);


--
-- Name: api_keys_previous; Type: INDEX; Schema: public; Owner: -
--

CREATE UNIQUE INDEX api_keys_previous ON public.api_keys USING btree (previous_hash);


--
-- Name: api_keys_profile; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX api_keys_profile ON public.api_keys USING btree (profile) WHERE (profile IS NOT NULL);


--
-- Name: api_keys_revoked_name; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX api_keys_revoked_name ON public.api_keys USING btree (name, created_at) WHERE (revoked_at IS NOT NULL);


--
-- Name: api_keys_team; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX api_keys_team ON public.api_keys USING btree (team_id);


--
-- Name: api_keys_user; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX api_keys_user ON public.api_keys USING btree (user_id);


--
-- Name: batch_files_ends; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX batch_files_ends ON public.batch_files USING btree (purged_at, expires_at);


--
-- Name: batch_files_of_keys; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX batch_files_of_keys ON public.batch_files USING btree (key_id, expires_at);


--
-- Name: batch_files_of_owners; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX batch_files_of_owners ON public.batch_files USING btree (owner, id);


--
-- Name: batch_lines_taken; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX batch_lines_taken ON public.batch_lines USING btree (batch_id, state, worker) WHERE (state = 1);


--
-- Name: batch_lines_waiting; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX batch_lines_waiting ON public.batch_lines USING btree (batch_id, state, line) WHERE (state = 0);


--
-- Name: batches_ends; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX batches_ends ON public.batches USING btree (kept_until);


--
-- Name: batches_of_owners; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX batches_of_owners ON public.batches USING btree (owner, dialect, id);


--
-- Name: batches_of_sessions; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX batches_of_sessions ON public.batches USING btree (session_id);


--
-- Name: budget_requests_by_time; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX budget_requests_by_time ON public.budget_requests USING btree (created_at);


--
-- Name: budget_requests_pending; Type: INDEX; Schema: public; Owner: -
--

CREATE UNIQUE INDEX budget_requests_pending ON public.budget_requests USING btree (requester_id, scope_id) WHERE (status = 'pending'::text);


--
-- Name: capture_records_erased; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX capture_records_erased ON public.capture_records USING btree (node, in_bucket) WHERE (erased_at IS NOT NULL);


--
-- Name: capture_records_key; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX capture_records_key ON public.capture_records USING btree (key_id, request_id);


--
-- Name: capture_records_node; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX capture_records_node ON public.capture_records USING btree (node, request_id, bytes);


--
-- Name: capture_records_team; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX capture_records_team ON public.capture_records USING btree (team_id, request_id) WHERE (team_id IS NOT NULL);


--
-- Name: capture_records_user; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX capture_records_user ON public.capture_records USING btree (user_id, request_id) WHERE (user_id IS NOT NULL);


--
-- Name: config_plan_steps_by_name; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX config_plan_steps_by_name ON public.config_plan_steps USING btree (name);


--
-- Name: config_plan_steps_by_subject; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX config_plan_steps_by_subject ON public.config_plan_steps USING btree (subject);


--
-- Name: decision_pages_sizes; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX decision_pages_sizes ON public.decision_pages USING btree (slot, entries, bytes);


--
-- Name: earlier_secrets_key; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX earlier_secrets_key ON public.earlier_secrets USING btree (key_id);


--
-- Name: extra_limits_end; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX extra_limits_end ON public.extra_limits USING btree (ends_at);


--
-- Name: idempotency_created; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX idempotency_created ON public.idempotency USING btree (created_at);


--
-- Name: keys_from_earlier_releases; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX keys_from_earlier_releases ON public.api_keys USING btree (created_at) WHERE (creator_role IS NULL);


--
-- Name: mcp_grants_subject; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX mcp_grants_subject ON public.mcp_grants USING btree (subject);


--
-- Name: mcp_sessions_expiry; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX mcp_sessions_expiry ON public.mcp_sessions USING btree (expires_at);


--
-- Name: mcp_tokens_user; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX mcp_tokens_user ON public.mcp_tokens USING btree (user_id);


--
-- Name: oauth_access_tokens_by_grant; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX oauth_access_tokens_by_grant ON public.oauth_access_tokens USING btree (grant_id);


--
-- Name: oauth_grants_by_user; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX oauth_grants_by_user ON public.oauth_grants USING btree (user_id);


--
-- Name: outbox_due; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX outbox_due ON public.outbox USING btree (due_at, id);


--
-- Name: prompt_turns_by_anchor; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX prompt_turns_by_anchor ON public.prompt_turns USING btree (anchor, started_at);


--
-- Name: prompt_turns_by_prompt; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX prompt_turns_by_prompt ON public.prompt_turns USING btree (prompt, started_at);


--
-- Name: prompt_turns_due; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX prompt_turns_due ON public.prompt_turns USING btree (due_at) WHERE (due_at IS NOT NULL);


--
-- Name: request_log_index_shipped; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX request_log_index_shipped ON public.request_log_index USING btree (node, last_shipped);


--
-- Name: request_log_index_unsummarized; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX request_log_index_unsummarized ON public.request_log_index USING btree (slot) WHERE (is_summarized = 0);


--
-- Name: responses_created; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX responses_created ON public.responses USING btree (created_at);


--
-- Name: scim_members_by_member; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX scim_members_by_member ON public.scim_members USING btree (member_id);


--
-- Name: scim_resources_by_email; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX scim_resources_by_email ON public.scim_resources USING btree (issuer, kind, email);


--
-- Name: scim_resources_by_external_id; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX scim_resources_by_external_id ON public.scim_resources USING btree (issuer, kind, external_id);


--
-- Name: scim_resources_by_name; Type: INDEX; Schema: public; Owner: -
--

CREATE UNIQUE INDEX scim_resources_by_name ON public.scim_resources USING btree (issuer, kind, lowercase_name);


--
-- Name: scim_resources_by_time; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX scim_resources_by_time ON public.scim_resources USING btree (issuer, kind, created_at, id);


--
-- Name: stats_pages_sizes; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX stats_pages_sizes ON public.stats_pages USING btree (tier, minute, bytes);


--
-- Name: team_ancestors_by_ancestor; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX team_ancestors_by_ancestor ON public.team_ancestors USING btree (ancestor_id);


--
-- Name: teams_created; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX teams_created ON public.teams USING btree (created_at, id);


--
-- Name: teams_member_profile; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX teams_member_profile ON public.teams USING btree (member_profile) WHERE (member_profile IS NOT NULL);


--
-- Name: teams_profile; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX teams_profile ON public.teams USING btree (profile) WHERE (profile IS NOT NULL);


--
-- Name: token_metadata_priority; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX token_metadata_priority ON public.token_metadata USING btree (priority);


--
-- Name: token_metadata_tier; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX token_metadata_tier ON public.token_metadata USING btree (tier);


--
-- Name: usage_entries_day; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX usage_entries_day ON public.usage_entries USING btree (day) WHERE (counted > 0);


--
-- Name: usage_entries_findings; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX usage_entries_findings ON public.usage_entries USING btree (started_at) WHERE (findings IS NOT NULL);


--
-- Name: usage_entries_month; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX usage_entries_month ON public.usage_entries USING btree (month) WHERE (counted > 0);


--
-- Name: usage_entries_started; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX usage_entries_started ON public.usage_entries USING btree (started_at, request_id);


--
-- Name: usage_feed_queue_started; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX usage_feed_queue_started ON public.usage_feed_queue USING btree (started_at);


--
-- Name: usage_rejections_created; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX usage_rejections_created ON public.usage_rejections USING btree (created_at);


--
-- Name: users_created; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX users_created ON public.users USING btree (created_at, id);


--
-- Name: users_email; Type: INDEX; Schema: public; Owner: -
--

CREATE UNIQUE INDEX users_email ON public.users USING btree (email);


--
-- Name: users_from_earlier_releases; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX users_from_earlier_releases ON public.users USING btree (created_at) WHERE (creator_role IS NULL);


--
-- Name: users_profile; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX users_profile ON public.users USING btree (profile) WHERE (profile IS NOT NULL);


--
-- Name: users_sign_in; Type: INDEX; Schema: public; Owner: -
--

CREATE UNIQUE INDEX users_sign_in ON public.users USING btree (sign_in) WHERE (sign_in IS NOT NULL);


--
-- Name: api_keys capture_reader_key_changed; Type: TRIGGER; Schema: public; Owner: -
--

CREATE TRIGGER capture_reader_key_changed AFTER UPDATE OF key_hash, user_id ON public.api_keys FOR EACH ROW WHEN (((new.key_hash IS DISTINCT FROM old.key_hash) OR (new.user_id IS DISTINCT FROM old.user_id))) EXECUTE FUNCTION public.revoke_capture_reader();


--
-- Name: users capture_reader_user_changed; Type: TRIGGER; Schema: public; Owner: -
--

CREATE TRIGGER capture_reader_user_changed AFTER UPDATE OF email ON public.users FOR EACH ROW WHEN ((new.email IS DISTINCT FROM old.email)) EXECUTE FUNCTION public.revoke_capture_reader();


--
-- Name: usage_days usage_day_added; Type: TRIGGER; Schema: public; Owner: -
--

CREATE TRIGGER usage_day_added AFTER INSERT ON public.usage_days FOR EACH ROW EXECUTE FUNCTION public.usage_day_added();


--
-- Name: usage_days usage_day_changed; Type: TRIGGER; Schema: public; Owner: -
--

CREATE TRIGGER usage_day_changed AFTER UPDATE ON public.usage_days FOR EACH ROW EXECUTE FUNCTION public.usage_day_changed();


--
-- Name: usage_days usage_day_removed; Type: TRIGGER; Schema: public; Owner: -
--

CREATE TRIGGER usage_day_removed AFTER DELETE ON public.usage_days FOR EACH ROW EXECUTE FUNCTION public.usage_day_removed();


--
-- Name: usage_months usage_month_added; Type: TRIGGER; Schema: public; Owner: -
--

CREATE TRIGGER usage_month_added AFTER INSERT ON public.usage_months FOR EACH ROW EXECUTE FUNCTION public.usage_month_added();


--
-- Name: usage_months usage_month_changed; Type: TRIGGER; Schema: public; Owner: -
--

CREATE TRIGGER usage_month_changed AFTER UPDATE ON public.usage_months FOR EACH ROW EXECUTE FUNCTION public.usage_month_changed();


--
-- Name: usage_months usage_month_removed; Type: TRIGGER; Schema: public; Owner: -
--

CREATE TRIGGER usage_month_removed AFTER DELETE ON public.usage_months FOR EACH ROW EXECUTE FUNCTION public.usage_month_removed();


--
-- Name: usage_rejections usage_rejections_summed; Type: TRIGGER; Schema: public; Owner: -
--

CREATE TRIGGER usage_rejections_summed AFTER INSERT ON public.usage_rejections FOR EACH ROW EXECUTE FUNCTION public.sum_rejections();


--
-- Name: usage_entries usage_summed; Type: TRIGGER; Schema: public; Owner: -
--

CREATE TRIGGER usage_summed AFTER INSERT ON public.usage_entries REFERENCING NEW TABLE AS added FOR EACH STATEMENT EXECUTE FUNCTION public.sum_usage();


--
-- Name: usage_entries usage_to_feed_on_insert; Type: TRIGGER; Schema: public; Owner: -
--

CREATE TRIGGER usage_to_feed_on_insert AFTER INSERT ON public.usage_entries REFERENCING NEW TABLE AS written FOR EACH STATEMENT EXECUTE FUNCTION public.queue_for_feed();


--
-- Name: usage_entries usage_to_feed_on_update; Type: TRIGGER; Schema: public; Owner: -
--

CREATE TRIGGER usage_to_feed_on_update AFTER UPDATE ON public.usage_entries REFERENCING NEW TABLE AS written FOR EACH STATEMENT EXECUTE FUNCTION public.queue_for_feed();


--
-- Name: api_keys api_keys_team_id_fkey; Type: FK CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.api_keys
    ADD CONSTRAINT api_keys_team_id_fkey FOREIGN KEY (team_id) REFERENCES public.teams(id);


--
-- Name: api_keys api_keys_user_id_fkey; Type: FK CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.api_keys
    ADD CONSTRAINT api_keys_user_id_fkey FOREIGN KEY (user_id) REFERENCES public.users(id);


--
-- Name: earlier_secrets earlier_secrets_key_id_fkey; Type: FK CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.earlier_secrets
    ADD CONSTRAINT earlier_secrets_key_id_fkey FOREIGN KEY (key_id) REFERENCES public.api_keys(id);


--
-- Name: former_team_names former_team_names_team_id_fkey; Type: FK CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.former_team_names
    ADD CONSTRAINT former_team_names_team_id_fkey FOREIGN KEY (team_id) REFERENCES public.teams(id);


--
-- Name: invitations invitations_user_id_fkey; Type: FK CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.invitations
    ADD CONSTRAINT invitations_user_id_fkey FOREIGN KEY (user_id) REFERENCES public.users(id);


--
-- Name: oauth_access_tokens oauth_access_tokens_grant_id_fkey; Type: FK CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.oauth_access_tokens
    ADD CONSTRAINT oauth_access_tokens_grant_id_fkey FOREIGN KEY (grant_id) REFERENCES public.oauth_grants(id) ON DELETE CASCADE;


--
-- Name: scim_members scim_members_group_id_fkey; Type: FK CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.scim_members
    ADD CONSTRAINT scim_members_group_id_fkey FOREIGN KEY (group_id) REFERENCES public.scim_resources(id) ON DELETE CASCADE;


--
-- Name: scim_members scim_members_member_id_fkey; Type: FK CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.scim_members
    ADD CONSTRAINT scim_members_member_id_fkey FOREIGN KEY (member_id) REFERENCES public.scim_resources(id) ON DELETE CASCADE;


--
-- Name: scim_resources scim_resources_user_id_fkey; Type: FK CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.scim_resources
    ADD CONSTRAINT scim_resources_user_id_fkey FOREIGN KEY (user_id) REFERENCES public.users(id);


--
-- Name: token_metadata token_metadata_token_hash_fkey; Type: FK CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.token_metadata
    ADD CONSTRAINT token_metadata_token_hash_fkey FOREIGN KEY (token_hash) REFERENCES public.api_keys(key_hash);


--
-- Name: users users_role_fkey; Type: FK CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.users
    ADD CONSTRAINT users_role_fkey FOREIGN KEY (role) REFERENCES public.roles(name);


--
-- Name: users users_team_id_fkey; Type: FK CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.users
    ADD CONSTRAINT users_team_id_fkey FOREIGN KEY (team_id) REFERENCES public.teams(id);


--
-- PostgreSQL database dump complete
--

\unrestrict Ff5s1AkMCneM9eC8jagv9kW7pocTYHRSqlUhjCqOI77vTfUXutaR3dFNc7iD65V

