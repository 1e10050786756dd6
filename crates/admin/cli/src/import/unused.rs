//! Explains the LiteLLM settings that the importer did not use, and recognizes the restrictions among them.
//!
//! The tables of notes are optional. A setting that they do not list is reported too.

use super::input::{Cause, Input, UnusedValue};
use super::report::ImportReport;

/// The subject under which LiteLLM's `environment_variables` are reported.
pub(super) const VARIABLES: &str = "environment_variables";

/// The parts of names that mark a setting as a restriction, so that LiteLLM's future restrictions are recognized too.
/// Source: litellm 1.116, `proxy/auth/auth_checks.py`, `proxy/hooks` and `proxy/_types.py`.
const RESTRICTIVE: &str = "limit budget quota max_ rpm tpm allowed_ block banned denied deny restrict enforce require \
    reject guardrail policies injection custom_auth role_permissions tag_filtering access_from_teams project_id agent_id";

/// The parts of names that mark a setting as no restriction of model requests, even if it has a [`RESTRICTIVE`] part.
const HARMLESS: &str = "soft_budget temp_budget budget_duration budget_reset rollover throttle _limit_type alert \
    fallback retries allowed_fails max_tokens put_tokens max_completion max_audio max_images max_video max_pdf \
    max_query max_document cache_control openai_params passthrough global_guardrails guardrail_config \
    internal_user_budget budget_to_team_keys _worker database_ connection password login ui_session mcp";

/// The settings that limit access or spend, or that change what a provider receives, with the step that replaces them.
const MANUAL: &[(&[&str], &str)] = &[
    (
        &["max_budget", "budget_duration"],
        "There is no gateway-wide budget. Set one for each team with `gateway budget set team:NAME --budget-usd USD`",
    ),
    (&["model_max_budget"], "Set it with `gateway budget set key:NAME --models MODEL --budget-usd USD`"),
    (&["soft_budget"], "Set a budget that only warns with `gateway budget set`"),
    (&["temp_budget_increase"], "Raise the budget temporarily with `gateway budget extra`"),
    (&["budget_reset_time"], "Budgets reset at midnight. Choose a time zone whose midnight suits you"),
    (
        &["model_rpm_limit", "model_tpm_limit"],
        "API keys and teams have no per-model rate limits. Limit the model with `gateway model limits update`",
    ),
    (
        &["global_max_parallel_requests", "max_parallel_requests", "default_max_parallel_requests"],
        "Limit each model with `gateway model limits update`",
    ),
    (
        &["project_id", "LiteLLM_ProjectTable"],
        "The budgets, limits and allowed models of projects are not imported. Set them on teams",
    ),
    (
        &["access_group_ids", "LiteLLM_AccessGroupTable", "allowed_models", "default_team_member_models"],
        "Set each key's allowed models with `gateway key update KEY --models MODELS`",
    ),
    (
        &["max_end_user_budget", "max_end_user_budget_id"],
        "Set end user budgets with `gateway key update KEY --end-user-profile PROFILE`",
    ),
    (&["allowed_ips"], "Restrict each key or team with `--allowed-ips`"),
    (
        &["guardrails", "policies", "LiteLLM_GuardrailsTable", "LiteLLM_PolicyTable"],
        "Set up guardrails with `gateway guardrail set`. See docs/guardrails/overview.md",
    ),
    (
        &["success_callback", "failure_callback", "callbacks"],
        "Use request logs, traces and metrics instead. See docs/observability/overview.md",
    ),
    (&["alerting"], "Run `gateway alert destination set`. See docs/observability/alerts.md"),
    (
        &["enable_jwt_auth", "litellm_jwtauth", "LiteLLM_JWTKeyMapping", "LiteLLM_SSOConfig"],
        "Add an `[issuers.NAME]` section to the gateway's configuration",
    ),
    (
        &["extra_headers", "headers", "organization", "extra_body"],
        "The gateway does not add this to upstream requests. Check the model with `gateway model test`",
    ),
];

/// The settings that need no action, with what the gateway does instead.
const SKIPPED: &[(&[&str], &str)] = &[
    (&["master_key"], "This gateway has its own admin key"),
    (&["routing_strategy"], "Requests are balanced by weight, and each conversation stays on the same target"),
    (
        &["num_retries", "max_retries", "retry_policy", "retry_after", "order"],
        "Not needed. The gateway uses its own retry and failover settings",
    ),
    (&["allowed_fails"], "Circuit breakers open after three consecutive failures"),
    (&["cooldown_time"], "An open circuit breaker retries the target after 30 s"),
    (&["drop_params"], "Parameters that the provider does not support are dropped from translated requests"),
    (
        &["request_timeout", "timeout", "stream_timeout"],
        "The default timeout is 600 s. Change it with `gateway model update MODEL --set max_request_ms=N`",
    ),
    (
        &["cache", "cache_params", "LiteLLM_CacheConfig"],
        "Enable response caching for a team or API key with `gateway cache on`",
    ),
    (
        &["max_input_tokens"],
        "Limit input and output tokens together with `gateway model update MODEL --set max_context_length=N`",
    ),
    (&["content_policy_fallbacks"], "Not supported. A provider's content policy error is returned to the client"),
    (&["admins", "members_with_roles"], "Team roles are not imported. Assign roles with `gateway user update`"),
    (&["organization_id"], "Users are not added to organizations. Their teams and API keys are"),
    (&["password", "sso_user_id"], "Sign-in details are not imported. Users sign in with SSO or an API key"),
    (
        &["temperature", "top_p", "seed", "stop", "reasoning_effort", "thinking"],
        "No equivalent setting. Clients can send this parameter with each request",
    ),
];

/// Returns whether the value is or resembles a limit or restriction that LiteLLM applies.
fn is_restriction(value: &UnusedValue) -> bool {
    let has_part = |parts: &str| parts.split(' ').any(|part| value.name().contains(part));
    let is_unreadable = matches!(value.cause, Cause::Invalid(_)) && value.name() == "models";
    !value.is_off && value.cause != Cause::Overridden && (is_unreadable || has_part(RESTRICTIVE) && !has_part(HARMLESS))
}

/// Reports the unused restrictions in `row` as restrictions of `subject`. Returns whether there are any.
pub(super) fn report_restrictions(row: Input<'_>, subject: &str, outcomes: &mut ImportReport) -> bool {
    let mut all = Vec::new();
    row.visit_unused(true, &mut |value| all.extend(is_restriction(&value).then_some(value)));
    all.iter().for_each(|value| report(&UnusedValue { subject: subject.to_owned(), ..value.clone() }, outcomes));
    !all.is_empty()
}

pub(super) fn report(value: &UnusedValue, report: &mut ImportReport) {
    let UnusedValue { subject, field, cause, .. } = value;
    let name = value.name();
    let note =
        |table: &[(&[&str], &'static str)]| table.iter().find(|(names, _)| names.contains(&name)).map(|row| row.1);
    match (cause, note(MANUAL)) {
        (Cause::Invalid(problem), _) if is_restriction(value) => report.add_unenforced(subject, field, problem),
        (Cause::Invalid(problem), _) => report.add_manual(subject, field, format!("Not imported. {problem}")),
        (Cause::Overridden, _) => report.add_skipped(subject, field, "Another value takes precedence, as in LiteLLM"),
        _ if subject == VARIABLES => report.add_skipped(subject, field, "No imported setting uses this variable"),
        _ if subject.starts_with("budget ") && (is_restriction(value) || name == "budget_duration") => {
            report.add_manual(
                subject,
                field,
                "Not imported. To keep this budget, create it with `gateway profile set`",
            );
        }
        (_, step) if is_restriction(value) => {
            report.add_unenforced(subject, field, step.unwrap_or("Decide whether you can do without it"));
        }
        (_, Some(step)) => report.add_manual(subject, field, step),
        _ if subject.starts_with("model ") && name.contains("cost_") => {
            report.add_manual(subject, field, "This price is not imported. Set it with `gateway model price set`");
        }
        _ => report.add_skipped(subject, field, note(SKIPPED).unwrap_or("The importer does not support this setting")),
    }
}
