//! `GET /api/v1/admin/cache-misses`: the spend that prompt cache misses lost, with each cause and its fix.

use crate::auth::principal::AdminPrincipal;
use crate::auth::viewer::Viewer;
use crate::error::AdminError;
use crate::format::{money, number, several};
use crate::input::handler::{Input, Outcome, Reply};
use crate::input::relative_time;
use crate::routes::shared::callers::find_history;
use crate::state::Admin;
use admin_api::diagnostics::cache_misses::{
    CacheLifetimeAdvice, CacheMissCause, CacheMissGroup, CacheMissQuery, CacheMissReport,
};
use axum::extract::State;
use base::clock::{DAY_US, wall_us};
use dialects::prompt_cache::Cause;
use ledger::model::{Scope, ScopeKind};
use std::cmp::Reverse;
use std::ops::Range;
use store::format::{rfc3339, shell_quote};
use store::identity::ReportSize;
use store::team_history::CallerFilter;
use store::usage::request_log::{CacheLoss, CacheLossGroups, CacheReport, ModelTurns};

pub(crate) async fn show(
    State(admin): State<Admin>,
    principal: AdminPrincipal,
    input: Input<CacheMissQuery>,
) -> Outcome<CacheMissReport> {
    let CacheMissQuery { key, user, team, model, time } = input.query()?;
    let time = relative_time::read_range(&admin, &time, Some(super::preview::DEFAULT_DAYS))?;
    let names = [&key, &user, &team].map(Option::as_deref);
    let callers = find_history(&admin, Viewer::with_role(&principal)?, names).await?;
    Ok(Reply::ok(&load(&admin, time, callers, model).await?))
}

pub(super) async fn load(
    admin: &Admin,
    time: Range<u64>,
    callers: CallerFilter,
    model: Option<String>,
) -> Result<CacheMissReport, AdminError> {
    let is_complete = callers == CallerFilter::default() && model.is_none();
    let query = async move |database| Ok(CacheReport::load(&database, time, &callers, model.as_deref()).await?);
    let report = admin.identity.run_report(ReportSize::Aggregation, query).await?;
    let models = admin.app.pools.all();
    let can_extend = |name: &str| models.iter().any(|model| *model.label == *name && !model.has_long_cache());
    let with_expiries = report.turns.iter().filter(|turns| turns.avoided_nano_usd > 0 && can_extend(&turns.pool));
    let mut lifetimes: Vec<_> = with_expiries.map(|turns| lifetime_advice(admin, turns, is_complete)).collect();
    lifetimes.sort_by_key(|advice| Reverse(advice.saving_nano_usd));
    let unmatched_turns = report.turns.iter().map(|turns| turns.unmatched).sum();
    let text = |name: &String| Some(name.clone()).filter(|name| !name.is_empty());
    Ok(CacheMissReport {
        from: rfc3339(report.time.start),
        to: rfc3339(report.time.end.min(wall_us())),
        turns: report.turns.iter().map(|turns| turns.turns).sum(),
        unmatched_turns,
        misses: report.causes.iter().map(|loss| loss.misses).sum(),
        loss_nano_usd: report.causes.iter().map(|loss| loss.nano_usd).sum(),
        gateway_loss_nano_usd: report.causes.iter().filter(|loss| loss.by_gateway).map(|loss| loss.nano_usd).sum(),
        causes: report.causes.iter().map(describe).collect(),
        teams: named_groups(admin, ScopeKind::Team, &report.teams).await?,
        keys: named_groups(admin, ScopeKind::Key, &report.keys).await?,
        clients: groups(&report.clients, text),
        models: groups(&report.models, text),
        lifetimes,
        notes: notes(admin, &report, unmatched_turns),
    })
}

async fn named_groups(
    admin: &Admin,
    kind: ScopeKind,
    losses: &CacheLossGroups<[u8; 16]>,
) -> Result<Vec<CacheMissGroup>, AdminError> {
    let scopes: Vec<Scope> = losses.keys().map(|&id| Scope { kind, id }).collect();
    let names = admin.identity.try_names(&scopes).await?;
    let name = |id| names.get(&Scope { kind, id }).cloned().unwrap_or_else(|| hex::encode(id));
    Ok(groups(losses, |&id| (id != [0; 16]).then(|| name(id))))
}

fn groups<K>(losses: &CacheLossGroups<K>, name: impl Fn(&K) -> Option<String>) -> Vec<CacheMissGroup> {
    let group = |(key, losses): (&K, &Vec<CacheLoss>)| CacheMissGroup {
        name: name(key),
        loss_nano_usd: losses.iter().map(|loss| loss.nano_usd).sum(),
        causes: losses.iter().map(describe).collect(),
    };
    let mut groups: Vec<_> = losses.iter().map(group).collect();
    groups.sort_by_key(|group| Reverse(group.loss_nano_usd));
    groups
}

fn lifetime_advice(admin: &Admin, turns: &ModelTurns, is_complete: bool) -> CacheLifetimeAdvice {
    let model = &turns.pool;
    let saving_nano_usd = turns.avoided_nano_usd.cast_signed() - turns.added_nano_usd.cast_signed();
    let amount = money(saving_nano_usd.unsigned_abs());
    let pays = saving_nano_usd > 0;
    let effect = if pays { format!("saved {amount}") } else { format!("cost {amount} more") };
    let is_in_file = admin.app.pools.served_config().file.provider.local.pools.contains_key(model);
    let option = if is_in_file { " --over-file" } else { "" };
    CacheLifetimeAdvice {
        model: model.clone(),
        saving_nano_usd,
        sentence: format!(
            "A one-hour cache for model \"{model}\" would have {effect}, including its higher write price."
        ),
        command: (pays && is_complete)
            .then(|| format!("gateway model update {} --set cache=1h{option}", shell_quote(model))),
    }
}

fn notes(admin: &Admin, report: &CacheReport, unmatched: u64) -> Vec<String> {
    let mut notes = Vec::new();
    let days = admin.app.pools.served_config().served.usage.decisions_days;
    if report.time.start < wall_us().saturating_sub(days.saturating_mul(DAY_US)) {
        notes.push(format!("Prompt cache misses are kept for {} (`usage.decisions_days`).", several(days, "day")));
    }
    if unmatched > 0 {
        notes.push(format!("The loss excludes {} whose previous turn was not found.", several(unmatched, "turn")));
    }
    let unpriced: u64 = report.causes.iter().map(|loss| loss.unpriced).sum();
    if unpriced > 0 {
        notes.push(format!(
            "The price is not known for {} of the misses, so the real loss can differ. To find models without a price, \
             run `gateway model price list`.",
            number(unpriced)
        ));
    }
    notes
}

pub(super) fn describe(loss: &CacheLoss) -> CacheMissCause {
    let [label, fix] = label_and_fix(loss.cause, loss.by_gateway);
    CacheMissCause {
        cause: loss.cause.as_str().to_owned(),
        by_gateway: loss.by_gateway,
        label: label.to_owned(),
        fix: fix.to_owned(),
        misses: loss.misses,
        unpriced_misses: loss.unpriced,
        tokens: loss.tokens,
        loss_nano_usd: loss.nano_usd,
    }
}

fn label_and_fix(cause: Cause, by_gateway: bool) -> [&'static str; 2] {
    const REWRITTEN: &str = "A guardrail or the translation rewrote an unchanged prompt differently. If no guardrail \
                             or model setting was changed at that time, report a bug.";
    match (cause, by_gateway) {
        (Cause::Expired, _) => ["Cache expired", "Shorten the pauses between turns, or use a longer cache lifetime."],
        (Cause::ToolsChanged, false) => [
            "Tools changed",
            "Send the same tools in the same order on every turn. Connect MCP servers before a session starts.",
        ],
        (Cause::SystemChanged, false) => {
            ["System prompt changed", "Move timestamps and other changing text to the newest message."]
        }
        (Cause::HistoryChanged, false) => {
            ["History changed", "Only append messages. Trim old messages in a few large steps, not on every turn."]
        }
        (Cause::ModelChanged, false) => ["Model changed", "Use one model for a whole conversation."],
        (Cause::NoMarks, false) => ["No cache marks", "Add `cache_control` to the last message of each request."],
        (Cause::ToolsChanged, true) => ["Gateway changed the tools", REWRITTEN],
        (Cause::SystemChanged, true) => ["Gateway changed the system prompt", REWRITTEN],
        (Cause::HistoryChanged, true) => ["Gateway changed the history", REWRITTEN],
        (Cause::ModelChanged, true) => [
            "Gateway changed the model",
            "Check the requested model for errors that cause fallbacks. Avoid routing rules and alias changes that \
             take effect during a conversation.",
        ],
        (Cause::TargetChanged, _) => [
            "Gateway changed the target",
            "Conversations leave a target that is failing, full or slow. Fix its errors or raise its limits.",
        ],
        (Cause::NoMarks, true) => [
            "Gateway sent no cache marks",
            "Set the model's `cache` to `always`. A client that sets its own marks must also mark its last message.",
        ],
        (Cause::Unknown, _) => [
            "Unknown",
            "The prompt and the target did not change. Keep `tool_choice` and the reasoning settings constant, and \
             check how long the provider caches prompts.",
        ],
    }
}
