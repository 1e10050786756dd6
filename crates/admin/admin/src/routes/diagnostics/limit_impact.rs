//! `/api/v1/admin/damage`: reports the keys that were rejected or charged under one limit in a time range, and refunds
//! that usage to the open quota windows.
//!
//! Recorded usage does not change, because providers bill those requests anyway.

use super::preview::key_names;
use crate::auth::principal::AdminPrincipal;
use crate::doctor::findings::scope_argument;
use crate::error::AdminError;
use crate::format::{self, dimension_name, money, several};
use crate::input::handler::{BodyInput, Input, Outcome, Reply};
use crate::input::relative_time;
use crate::limits::quota_history::window_at;
use crate::limits::tenant_cache::TenantCache;
use crate::reports::decision_reader::DecisionReader;
use crate::state::Admin;
use crate::tenants;
use admin_api::diagnostics::impact::{ImpactReport, ImpactSelection, KeyImpact, QuotaRefund};
use axum::extract::State;
use base::clock::{MINUTE_US, wall_us};
use ledger::model::{CountedQuotas, KeyId, QuotaKind, Scope, TenantLimits};
use serde_json::json;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;
use store::audit::ExternalChange;
use store::error::StoreError;
use store::format::{rfc3339, scope as format_scope};
use store::identity::KeyRef;
use store::usage::request_log::{self, AttemptEnd, CallDetails, Entry, Head, ReachedLimitOwner, RefundRecord, Slot};

/// The maximum delay between the end of an upstream request and its record appearing in the database. An allowance for
/// the measured database latency is added to this value.
const RECORD_DELAY_MAX: Duration = Duration::from_millis(1_500);
/// The maximum number of quotas that one refund can adjust. It is capped because a refund is applied as a single Raft
/// log entry.
const QUOTAS_MAX: usize = 1_000;
const KEYS_MAX: usize = 500;

/// The rejections, waits and charges of the requests that were subject to one limit in a time range.
#[derive(Default)]
struct LimitImpact {
    keys: BTreeMap<KeyId, KeyTotals>,
    /// The usage that can be refunded, by quota owner and quota type. Each value is `(owner's limits, amount)`, where
    /// the amount is what the selected requests were charged in the quota's current period.
    charged: BTreeMap<(Scope, QuotaKind), (TenantLimits, u64)>,
    /// The number of upstream requests that are excluded because an earlier refund already covered them.
    already_refunded: u64,
}

#[derive(Clone, Copy, Default)]
struct KeyTotals {
    rejected: u64,
    waited: u64,
    wait_us: u64,
    calls: u64,
    tokens: u64,
    cost_nano_usd: u64,
}

pub(crate) async fn show(State(admin): State<Admin>, input: Input<ImpactSelection>) -> Outcome<ImpactReport> {
    let (refund, earlier) = parse_selection(&admin, input.query()?).await?;
    let impact = compute_impact(&admin, &refund, &earlier).await?;
    Ok(Reply::ok(&build_report(&admin, &refund, &impact, false).await))
}

pub(crate) async fn refund(
    State(admin): State<Admin>,
    principal: AdminPrincipal,
    mut input: BodyInput<ImpactSelection>,
) -> Outcome<ImpactReport> {
    let (refund, earlier) = parse_selection(&admin, input.body().await?).await?;
    // A later refund skips all attempts that have completed by now, so wait until this refund can see their records.
    tokio::time::sleep(admin.identity.add_latency_allowance(RECORD_DELAY_MAX)).await;
    let impact = compute_impact(&admin, &refund, &earlier).await?;
    let amounts: Vec<_> =
        refund_amounts(&admin, &impact).map(|(limits, kind, amount)| (limits, kind, -amount.cast_signed())).collect();
    if amounts.len() > QUOTAS_MAX {
        return Err(AdminError::invalid(
            "limit",
            format!("This refund affects more than {QUOTAS_MAX} quotas. Refund one team at a time."),
        ));
    }
    let report = build_report(&admin, &refund, &impact, true).await;
    if amounts.is_empty() {
        return Ok(Reply::ok(&report));
    }
    // Spawn a task so that the refund continues if the client disconnects. It must not stop between the claim and the
    // ledger update.
    let done = tokio::spawn(apply_refund(admin, principal, refund, amounts)).await;
    done.map_err(|_| AdminError::Internal)?.map(|()| Reply::ok(&report))
}

async fn apply_refund(
    admin: Admin,
    principal: AdminPrincipal,
    refund: RefundRecord,
    amounts: Vec<(TenantLimits, QuotaKind, i64)>,
) -> Result<(), AdminError> {
    let identity = &admin.identity;
    let database = admin.identity.database();
    if !identity.run_while_up(request_log::claim_refund(database, &refund)).await.map_err(StoreError::from)? {
        return Err(AdminError::Stale(
            "Another refund was made at the same time. Run `gateway impact` again to review the current figures."
                .to_owned(),
        ));
    }
    if let Err(error) = admin.quotas.adjust_all(&amounts, &principal.actor.to_string()).await {
        if !matches!(error, AdminError::Indeterminate(_))
            && let Err(cause) = identity.run_while_up(request_log::delete_refund(database, refund.number)).await
        {
            tracing::error!(%cause, "a failed refund is still recorded as complete; use `gateway budget adjust` to \
                refund the usage manually");
        }
        return Err(error);
    }
    let quotas = amounts.iter().map(|(limits, kind, delta)| json!({ "of": format_scope(limits.scope), "quota": dimension_name(kind.dimension()), "delta": delta }));
    let detail = json!({ "from": rfc3339(refund.from_us), "to": rfc3339(refund.to_us), "key": refund.key.map(hex::encode), "quotas": quotas.collect::<Vec<_>>() });
    let action = "damage.repair".to_owned();
    identity
        .record_audit(ExternalChange {
            actor: principal.actor,
            action,
            target_kind: "damage",
            target_name: refund.subject,
            detail,
        })
        .await;
    Ok(())
}

/// Validates the limit, API key and time range in `selection`. Returns `(record, earlier records)`: a description of
/// the refund for this selection, which is not applied yet, and the earlier refunds whose time ranges overlap with it.
async fn parse_selection(
    admin: &Admin,
    selection: ImpactSelection,
) -> Result<(RefundRecord, Vec<RefundRecord>), AdminError> {
    let ImpactSelection { limit, key, time } = selection;
    let time = relative_time::read_range(admin, &time, None)?;
    let limit = limit.ok_or_else(|| {
        AdminError::invalid(
            "limit",
            "`limit` is required. Set it to the model, API key, user or team whose limits you want to analyze, e.g. \
             `gpt-6-sol`, `key:NAME`, `user:NAME` or `team:NAME`.",
        )
    })?;
    let subject = if ["key:", "user:", "team:"].iter().any(|kind| limit.starts_with(kind)) {
        format_scope(tenants::find_tenant(admin, &limit, None).await?.scope)
    } else {
        let found = admin.app.pools.get(&limit).or_else(|| admin.app.pools.find(&limit).map(|found| found.pool));
        let unknown =
            || admin.unknown_model_warning(&limit).unwrap_or_else(|| format!("Model \"{limit}\" was not found."));
        format!(
            "pool:{}",
            found
                .ok_or_else(|| AdminError::NotFoundWithMessage(format!(
                    "{} To analyze the limits of an API key, user or team, use `key:NAME`, `user:NAME` or `team:NAME`.",
                    unknown()
                )))?
                .label
        )
    };
    let key = match key {
        Some(key) => Some(
            admin.identity.key(&KeyRef::parse(&key)?).await.map_err(AdminError::from_lookup(&key))?.caller.key_id(),
        ),
        None => None,
    };
    let earlier = admin
        .identity
        .run_while_up(request_log::list_refunds(admin.identity.database()))
        .await
        .map_err(StoreError::from)?;
    let number = earlier.last().map_or(1, |last| last.number + 1);
    let Range { start: from_us, end: to_us } = time;
    let refund = RefundRecord { number, subject, key, from_us, to_us, ended_before_us: wall_us() };
    Ok((refund, earlier.into_iter().filter(|one| one.from_us < to_us && one.to_us > from_us).collect()))
}

/// Returns whether the limits of `subject` (a model, key, user or team) apply to a recorded request. `head` contains
/// the request's caller and model.
fn is_subject_to(subject: &str, head: &Head) -> bool {
    match subject.strip_prefix("pool:") {
        Some(label) => head.params.pool.as_deref() == Some(label),
        None => head.caller.scopes().any(|scope| format_scope(scope) == subject),
    }
}

/// Returns whether a recorded request was delayed or rejected by a limit of `subject` (a model, key, user or team).
/// `head` contains the request's caller and the limit that it hit, if any.
fn has_hit_limit(subject: &str, head: &Head) -> bool {
    head.limit.as_ref().is_some_and(|limit| match (&limit.owner, limit.scope()) {
        (ReachedLimitOwner::Pool(_), _) => subject.starts_with("pool:"),
        (_, scope) => {
            scope.and_then(|scope| head.caller.limit_owner(scope)).is_some_and(|owner| format_scope(owner) == subject)
        }
    })
}

fn is_covered_by(repair: &RefundRecord, head: &Head, entry: &Entry, call: &CallDetails) -> bool {
    (repair.from_us..repair.to_us).contains(&entry.arrival_us())
        && entry.decided_us().saturating_add(call.duration_us) < repair.ended_before_us
        && repair.key.is_none_or(|key| head.caller.key == Some(key))
}

async fn compute_impact(
    admin: &Admin,
    refund: &RefundRecord,
    earlier: &[RefundRecord],
) -> Result<LimitImpact, AdminError> {
    let mut records = DecisionReader::open(&admin.identity, refund.from_us..refund.to_us).await?;
    let mut impact = LimitImpact::default();
    let mut tenants = TenantCache::new(&admin.identity);
    while let Some(slots) = records.next_batch().await? {
        for slot in &slots {
            impact.add_slot(admin, slot, (refund, earlier), &mut tenants).await?;
            tokio::task::yield_now().await;
        }
    }
    Ok(impact)
}

impl LimitImpact {
    async fn add_slot(
        &mut self,
        admin: &Admin,
        slot: &Slot,
        (refund, earlier): (&RefundRecord, &[RefundRecord]),
        tenants: &mut TenantCache,
    ) -> Result<(), AdminError> {
        let classify_head =
            |head: &Head| is_subject_to(&refund.subject, head).then(|| has_hit_limit(&refund.subject, head));
        let heads: Vec<Option<bool>> = slot.heads.iter().map(classify_head).collect();
        // Group the attempts by minute, because quota windows start on a whole minute.
        let mut calls: BTreeMap<(usize, u64), Vec<(u64, CallDetails)>> = BTreeMap::new();
        for (head, entry) in
            slot.decisions().filter(|(_, entry)| (refund.from_us..refund.to_us).contains(&entry.arrival_us()))
        {
            let (Some(hit_limit), Some(key)) = (heads[entry.head], head.caller.key) else { continue };
            match entry.details.end {
                AttemptEnd::Rejected(_) | AttemptEnd::ClientDisconnected if hit_limit => {
                    self.keys.entry(key).or_default().rejected += entry.details.request_count()
                }
                AttemptEnd::Sent(call) => {
                    let totals = self.keys.entry(key).or_default();
                    let charged = call.charged;
                    (totals.waited, totals.wait_us) = (
                        totals.waited + u64::from(hit_limit),
                        totals.wait_us + u64::from(hit_limit) * entry.details.wait.us,
                    );
                    totals.calls += 1;
                    totals.tokens = totals.tokens.saturating_add(charged.tokens).saturating_add(charged.extra_tokens);
                    totals.cost_nano_usd = totals.cost_nano_usd.saturating_add(charged.cost_nano_usd);
                    if earlier
                        .iter()
                        .any(|one| is_covered_by(one, head, entry, &call) && is_subject_to(&one.subject, head))
                    {
                        self.already_refunded += 1;
                    } else if call.quotas != 0 && is_covered_by(refund, head, entry, &call) {
                        calls
                            .entry((entry.head, entry.decided_us() / MINUTE_US))
                            .or_default()
                            .push((entry.decided_us(), call));
                    }
                }
                _ => {}
            }
        }
        for ((head, minute), calls) in calls {
            self.add_charges(admin, &slot.heads[head], minute * MINUTE_US, &calls, tenants).await?;
        }
        Ok(())
    }

    /// Adds the charges of the upstream requests in `calls` to the refundable amount of each quota that they counted
    /// against. All of the requests started in the minute that begins at `at_us`. Quotas that have reset since then are
    /// skipped.
    async fn add_charges(
        &mut self,
        admin: &Admin,
        head: &Head,
        at_us: u64,
        calls: &[(u64, CallDetails)],
        tenants: &mut TenantCache,
    ) -> Result<(), AdminError> {
        let names: Vec<&str> =
            [&head.params.model, &head.params.pool].into_iter().flatten().map(|name| &**name).collect();
        let calendar = &admin.quotas.calendar;
        let now_us = wall_us();
        for scope in head.caller.scopes() {
            let Some(tenant) = tenants.get(scope).await? else { continue };
            for (limits, group) in tenant.limits_for(&names) {
                let is_open = |kind| {
                    window_at(calendar, limits.clock, kind, at_us) == window_at(calendar, limits.clock, kind, now_us)
                };
                for (kind, _) in limits.quotas.iter().filter(|(kind, _)| is_open(*kind)) {
                    let counted = calls.iter().filter(|(at_us, call)| match group {
                        Some(group) => group.counted_since(kind).is_some_and(|since| since <= *at_us),
                        None => call.quotas & CountedQuotas::bit(scope.kind, kind) != 0,
                    });
                    let (_, sum) = self.charged.entry((limits.scope, kind)).or_insert((limits, 0));
                    *sum = counted
                        .map(|(_, call)| kind.units_for_request(call.charged.into()))
                        .fold(*sum, u64::saturating_add);
                }
            }
        }
        Ok(())
    }
}

/// Returns the quota owner's limits, the quota type and the amount to refund for each affected quota. An amount never
/// exceeds the quota's current usage.
fn refund_amounts<'a>(
    admin: &'a Admin,
    impact: &'a LimitImpact,
) -> impl Iterator<Item = (TenantLimits, QuotaKind, u64)> + 'a {
    impact.charged.iter().filter_map(|(&(scope, kind), &(limits, counted))| {
        let used = admin.quotas.usage(scope).into_iter().find(|quota| quota.kind == kind)?.used;
        Some((limits, kind, counted.min(used).min(i64::MAX as u64))).filter(|(.., amount)| *amount > 0)
    })
}

async fn build_report(admin: &Admin, refund: &RefundRecord, impact: &LimitImpact, is_repaired: bool) -> ImpactReport {
    let mut keys: Vec<_> = impact.keys.iter().collect();
    keys.sort_by_key(|(_, key)| Reverse((key.cost_nano_usd, key.tokens, key.rejected)));
    let sum = |field: fn(&KeyTotals) -> u64| keys.iter().map(|(_, key)| field(key)).fold(0, u64::saturating_add);
    let rejected_keys = keys.iter().filter(|(_, key)| key.rejected > 0).count() as u64;
    let mut summary = format!(
        "This limit rejected {} from {}. Charges under this limit: {}, {} and {}.",
        several(sum(|key| key.rejected), "request"),
        several(rejected_keys, "key"),
        several(sum(|key| key.calls), "request"),
        several(sum(|key| key.tokens), "token"),
        money(sum(|key| key.cost_nano_usd))
    );
    if impact.already_refunded > 0 {
        summary.push_str(&format!(" Already refunded: {}.", several(impact.already_refunded, "request")));
    }
    let names = key_names(admin, keys.iter().take(KEYS_MAX).map(|(id, _)| **id)).await;
    let rows = keys.iter().zip(names).map(|((id, totals), name)| KeyImpact {
        key_id: hex::encode(id),
        key: name,
        refused: totals.rejected,
        waited: totals.waited,
        wait_total_ms: totals.wait_us / 1_000,
        calls: totals.calls,
        tokens: totals.tokens,
        cost_nano_usd: totals.cost_nano_usd,
    });
    let amounts: Vec<_> = refund_amounts(admin, impact).collect();
    let names = admin.identity.names(&amounts.iter().map(|(limits, ..)| limits.scope).collect::<Vec<_>>()).await;
    let quotas = amounts.iter().map(|(limits, kind, amount)| {
        let owner = scope_argument(limits.scope, names.get(&limits.scope));
        let dimension = kind.dimension();
        let limit = request_log::ReachedLimit::for_tenant(limits, dimension);
        QuotaRefund {
            limit: format::describe_limit(&limit, &owner),
            amount: *amount,
            in_words: format::amount(dimension, *amount),
        }
    });
    ImpactReport {
        from: rfc3339(refund.from_us),
        to: rfc3339(refund.to_us),
        summary,
        keys: rows.collect(),
        more_keys: keys.len().saturating_sub(KEYS_MAX) as u64,
        calls_given_back_before: impact.already_refunded,
        gives_back: quotas.collect(),
        is_repaired,
    }
}
