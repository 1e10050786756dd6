//! `/api/v1/admin/damage`: reports the keys that were rejected or charged under one limit in a time range, and refunds
//! that usage to the open quota windows.
//!
//! Recorded usage does not change, because providers bill those requests anyway.

use super::fields::Fields;
use super::preview::key_names;
use super::principal::AdminPrincipal;
use super::{Admin, quotas, relative_time};
use crate::doctor::findings::scope_argument;
use crate::error::{AdminError, json};
use crate::format::{self, dimension_name, money, several};
use crate::limits::quota_history::window_at;
use crate::limits::tenant_cache::Tenants;
use crate::reports::decision_reader::DecisionReader;
use axum::extract::{Request, State};
use axum::response::Response;
use base::clock::wall_us;
use http::StatusCode;
use ledger::model::{CountedQuotas, QuotaKind, Scope, TenantLimits};
use serde_json::{Value, json as value};
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;
use store::format::{rfc3339, scope as format_scope};
use store::identity::{ExternalChange, KeyRef, StoreError};
use store::usage::decisions::{self, AttemptEnd, CallDetails, Entry, Head, ReachedLimitOwner, Repair, Slot};

/// An upper bound on the time until a finished attempt is in the database. The measured distance to the database is added.
const RECORD_DELAY_MAX: Duration = Duration::from_millis(1_500);
const MINUTE_US: u64 = 60_000_000;
/// The maximum number of quotas in one refund, which is a single log entry. `KEYS_MAX` is the maximum number of keys
/// that are listed.
const QUOTAS_MAX: usize = 1_000;
const KEYS_MAX: usize = 500;

/// The impact of a limit in a time range.
#[derive(Default)]
struct LimitImpact {
    keys: BTreeMap<[u8; 16], KeyImpact>,
    /// The amount that each open quota was charged for the attempts that a refund covers.
    counted: BTreeMap<(Scope, QuotaKind), (TenantLimits, u64)>,
    /// The number of attempts that an earlier refund covered.
    repaired: u64,
}

#[derive(Clone, Copy, Default)]
struct KeyImpact {
    refused: u64,
    waited: u64,
    wait_us: u64,
    calls: u64,
    tokens: u64,
    cost_nano_usd: u64,
}

pub(super) async fn show(State(admin): State<Admin>, request: Request) -> Result<Response, AdminError> {
    let (asked, earlier) = read(&admin, Fields::from_query(request.uri())?).await?;
    let damage = find(&admin, &asked, &earlier).await?;
    Ok(json(StatusCode::OK, &to_json(&admin, &asked, &damage, false).await))
}

pub(super) async fn refund(
    State(admin): State<Admin>,
    who: AdminPrincipal,
    request: Request,
) -> Result<Response, AdminError> {
    let (asked, earlier) = read(&admin, Fields::from_body(request.into_body()).await?).await?;
    // A later refund skips all attempts that have completed by now, so wait until this refund can see their records.
    tokio::time::sleep(admin.identity.allow_for_distance(RECORD_DELAY_MAX)).await;
    let damage = find(&admin, &asked, &earlier).await?;
    let back: Vec<_> =
        refund_amounts(&admin, &damage).map(|(limits, kind, amount)| (limits, kind, -amount.cast_signed())).collect();
    if back.len() > QUOTAS_MAX {
        return Err(AdminError::invalid(
            "limit",
            format!("This refund affects more than {QUOTAS_MAX} quotas. Refund one team at a time."),
        ));
    }
    let shown = to_json(&admin, &asked, &damage, true).await;
    if back.is_empty() {
        return Ok(json(StatusCode::OK, &shown));
    }
    // Spawn a task so that the refund continues if the client disconnects. It must not stop between the claim and the
    // ledger update.
    let done = tokio::spawn(apply_refund(admin, who, asked, back)).await;
    done.map_err(|_| AdminError::Internal)?.map(|()| json(StatusCode::OK, &shown))
}

async fn apply_refund(
    admin: Admin,
    who: AdminPrincipal,
    asked: Repair,
    back: Vec<(TenantLimits, QuotaKind, i64)>,
) -> Result<(), AdminError> {
    let identity = &admin.identity;
    let database = admin.identity.database();
    if !identity.while_up(decisions::claim_repair(database, &asked)).await.map_err(StoreError::from)? {
        return Err(AdminError::Stale(
            "Another refund was made at the same time. Run `gateway impact` again to review the current figures."
                .to_owned(),
        ));
    }
    if let Err(error) = admin.quotas.adjust_all(&back, &who.actor.to_string()).await {
        if !matches!(error, AdminError::Indeterminate(_))
            && let Err(cause) = identity.while_up(decisions::delete_repair(database, asked.number)).await
        {
            tracing::error!(%cause, "a failed refund is still recorded as complete; use `gateway quota adjust` to \
                refund the usage manually");
        }
        return Err(error);
    }
    let quotas = back.iter().map(|(limits, kind, delta)| value!({ "of": format_scope(limits.scope), "quota": dimension_name(kind.dimension()), "delta": delta }));
    let detail = value!({ "from": rfc3339(asked.from_us), "to": rfc3339(asked.to_us), "key": asked.key.map(hex::encode), "quotas": quotas.collect::<Vec<_>>() });
    let action = "damage.repair".to_owned();
    identity
        .record_audit(ExternalChange {
            actor: who.actor,
            action,
            target_kind: "damage",
            target_name: asked.subject,
            detail,
        })
        .await;
    Ok(())
}

/// Parses the request as the refund that it would cause. Also returns the earlier refunds that overlap its time range.
async fn read(admin: &Admin, mut fields: Fields) -> Result<(Repair, Vec<Repair>), AdminError> {
    let limit = fields.text("limit")?;
    let key = fields.text("key")?;
    let time = relative_time::read_range(admin, &fields.time_range()?, None)?;
    fields.finish()?;
    let limit = limit.ok_or_else(|| {
        AdminError::invalid(
            "limit",
            "Specify whose limit to examine: a model name, `key:NAME`, `user:NAME` or `team:NAME`.",
        )
    })?;
    let subject = if ["key:", "user:", "team:"].iter().any(|kind| limit.starts_with(kind)) {
        format_scope(quotas::find(admin, &limit, None).await?.scope)
    } else {
        let found = admin.app.pools.get(&limit).or_else(|| admin.app.pools.find(&limit).map(|found| found.pool));
        let unknown = || admin.unknown_model(&limit).unwrap_or_else(|| format!("Model \"{limit}\" was not found."));
        format!(
            "pool:{}",
            found
                .ok_or_else(|| AdminError::Unknown(format!(
                    "{} Specify a model name, `key:NAME`, `user:NAME` or `team:NAME`.",
                    unknown()
                )))?
                .label
        )
    };
    let key = match key {
        Some(key) => {
            Some(admin.identity.key(&KeyRef::parse(&key)?).await.map_err(AdminError::with_name(&key))?.caller.key_id)
        }
        None => None,
    };
    let earlier =
        admin.identity.while_up(decisions::repairs(admin.identity.database())).await.map_err(StoreError::from)?;
    let number = earlier.last().map_or(1, |last| last.number + 1);
    let Range { start: from_us, end: to_us } = time;
    let asked = Repair { number, subject, key, from_us, to_us, ended_before_us: wall_us() };
    Ok((asked, earlier.into_iter().filter(|one| one.from_us < to_us && one.to_us > from_us).collect()))
}

/// Returns whether the requests of a record head are subject to the limits of `subject`.
fn is_subject_to(subject: &str, head: &Head) -> bool {
    match subject.strip_prefix("pool:") {
        Some(label) => head.terms.pool.as_deref() == Some(label),
        None => head.who.scopes().any(|scope| format_scope(scope) == subject),
    }
}

/// Returns whether the requests of a record head hit a limit that belongs to `subject`.
fn has_hit_limit(subject: &str, head: &Head) -> bool {
    head.limit.as_ref().is_some_and(|limit| match (&limit.of, limit.scope()) {
        (ReachedLimitOwner::Pool(_), _) => subject.starts_with("pool:"),
        (_, scope) => {
            scope.and_then(|scope| head.who.limit_owner(scope)).is_some_and(|own| format_scope(own) == subject)
        }
    })
}

fn is_covered_by(repair: &Repair, head: &Head, entry: &Entry, call: &CallDetails) -> bool {
    (repair.from_us..repair.to_us).contains(&entry.arrival_us())
        && entry.decided_us().saturating_add(call.took_us) < repair.ended_before_us
        && repair.key.is_none_or(|key| head.who.key == Some(key))
}

async fn find(admin: &Admin, asked: &Repair, earlier: &[Repair]) -> Result<LimitImpact, AdminError> {
    let mut records = DecisionReader::open(&admin.identity, asked.from_us..asked.to_us).await?;
    let mut damage = LimitImpact::default();
    let mut tenants = Tenants::new(&admin.identity);
    while let Some(slots) = records.next().await? {
        for slot in &slots {
            damage.add(admin, slot, (asked, earlier), &mut tenants).await?;
            tokio::task::yield_now().await;
        }
    }
    Ok(damage)
}

impl LimitImpact {
    async fn add(
        &mut self,
        admin: &Admin,
        slot: &Slot,
        (asked, earlier): (&Repair, &[Repair]),
        tenants: &mut Tenants,
    ) -> Result<(), AdminError> {
        let under = |head: &Head| is_subject_to(&asked.subject, head).then(|| has_hit_limit(&asked.subject, head));
        let heads: Vec<Option<bool>> = slot.heads.iter().map(under).collect();
        // Group the attempts by minute, because quota windows start on a whole minute.
        let mut calls: BTreeMap<(usize, u64), Vec<(u64, CallDetails)>> = BTreeMap::new();
        for (head, entry) in
            slot.decisions().filter(|(_, entry)| (asked.from_us..asked.to_us).contains(&entry.arrival_us()))
        {
            let (Some(has_met), Some(key)) = (heads[entry.head], head.who.key) else { continue };
            match entry.facts.end {
                AttemptEnd::Refused(_) | AttemptEnd::Left if has_met => {
                    self.keys.entry(key).or_default().refused += entry.facts.count()
                }
                AttemptEnd::Called(call) => {
                    let of_key = self.keys.entry(key).or_default();
                    let charged = call.charged;
                    (of_key.waited, of_key.wait_us) =
                        (of_key.waited + u64::from(has_met), of_key.wait_us + u64::from(has_met) * entry.facts.wait.us);
                    of_key.calls += 1;
                    of_key.tokens = of_key.tokens.saturating_add(charged.tokens).saturating_add(charged.extra_tokens);
                    of_key.cost_nano_usd = of_key.cost_nano_usd.saturating_add(charged.cost_nano_usd);
                    if earlier
                        .iter()
                        .any(|one| is_covered_by(one, head, entry, &call) && is_subject_to(&one.subject, head))
                    {
                        self.repaired += 1;
                    } else if call.quotas != 0 && is_covered_by(asked, head, entry, &call) {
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
            self.count(admin, &slot.heads[head], minute * MINUTE_US, &calls, tenants).await?;
        }
        Ok(())
    }

    /// Adds one minute's attempts to the open quotas that were charged for them.
    async fn count(
        &mut self,
        admin: &Admin,
        head: &Head,
        at_us: u64,
        calls: &[(u64, CallDetails)],
        tenants: &mut Tenants,
    ) -> Result<(), AdminError> {
        let names: Vec<&str> =
            [&head.terms.model, &head.terms.pool].into_iter().flatten().map(|name| &**name).collect();
        let calendar = &admin.quotas.calendar;
        let now_us = wall_us();
        for scope in head.who.scopes() {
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
                    let (_, sum) = self.counted.entry((limits.scope, kind)).or_insert((limits, 0));
                    *sum = counted.map(|(_, call)| kind.units(call.charged.into())).fold(*sum, u64::saturating_add);
                }
            }
        }
        Ok(())
    }
}

/// Returns the amount to refund to each quota, which never exceeds the quota's usage.
fn refund_amounts<'a>(
    admin: &'a Admin,
    damage: &'a LimitImpact,
) -> impl Iterator<Item = (TenantLimits, QuotaKind, u64)> + 'a {
    damage.counted.iter().filter_map(|(&(scope, kind), &(limits, counted))| {
        let used = admin.quotas.usage(scope).into_iter().find(|quota| quota.kind == kind)?.used;
        Some((limits, kind, counted.min(used).min(i64::MAX as u64))).filter(|(.., amount)| *amount > 0)
    })
}

async fn to_json(admin: &Admin, asked: &Repair, damage: &LimitImpact, is_repaired: bool) -> Value {
    let mut keys: Vec<_> = damage.keys.iter().collect();
    keys.sort_by_key(|(_, key)| Reverse((key.cost_nano_usd, key.tokens, key.refused)));
    let sum = |of: fn(&KeyImpact) -> u64| keys.iter().map(|(_, key)| of(key)).fold(0, u64::saturating_add);
    let refused_keys = keys.iter().filter(|(_, key)| key.refused > 0).count() as u64;
    let mut summary = format!(
        "This limit rejected {} from {}. Charges under this limit: {}, {} and {}.",
        several(sum(|key| key.refused), "request"),
        several(refused_keys, "key"),
        several(sum(|key| key.calls), "request"),
        several(sum(|key| key.tokens), "token"),
        money(sum(|key| key.cost_nano_usd))
    );
    if damage.repaired > 0 {
        summary.push_str(&format!(" Already refunded: {}.", several(damage.repaired, "request")));
    }
    let names = key_names(admin, keys.iter().take(KEYS_MAX).map(|(id, _)| **id)).await;
    let lines = keys.iter().zip(names).map(|((id, key), name)| {
        value!({
            "key_id": hex::encode(id), "key": name, "refused": key.refused, "waited": key.waited, "wait_total_ms": key.wait_us / 1_000,
            "calls": key.calls, "tokens": key.tokens, "cost_nano_usd": key.cost_nano_usd,
        })
    });
    let back: Vec<_> = refund_amounts(admin, damage).collect();
    let names = admin.identity.names(&back.iter().map(|(limits, ..)| limits.scope).collect::<Vec<_>>()).await;
    let quotas = back.iter().map(|(limits, kind, amount)| {
        let of = scope_argument(limits.scope, names.get(&limits.scope));
        let dimension = kind.dimension();
        let limit = decisions::ReachedLimit::for_tenant(limits, dimension);
        value!({ "limit": format::limit_json(&limit, &of), "amount": amount, "in_words": format::amount(dimension, *amount) })
    });
    value!({
        "from": rfc3339(asked.from_us), "to": rfc3339(asked.to_us), "summary": summary, "keys": lines.collect::<Vec<_>>(),
        "more_keys": keys.len().saturating_sub(KEYS_MAX), "calls_given_back_before": damage.repaired,
        "gives_back": quotas.collect::<Vec<_>>(), "is_repaired": is_repaired,
    })
}
