//! Searches the audit log, and adds the events of changes that were made outside the database.

use crate::audit::{AuditEvent, ExternalChange, Target, insert};
use crate::db::sql::sql;
use crate::error::StoreError;
use crate::identity::store::{Store, commit};
use crate::identity::{Identity, ReportSize};
use jobs::{Job, Schedule};
use std::time::Duration;

/// The retry interval for an audit event that could not be written to the database.
const RETRY_INTERVAL: Duration = Duration::from_millis(500);
/// The maximum time that an admin change waits for its audit event to be written. An allowance for the measured latency
/// to the database is added.
const AUDIT_TIMEOUT: Duration = Duration::from_millis(250);
/// The number of events that one search examines at most, because the filters have no index.
const SEARCHED_EVENTS_MAX: u64 = 100_000;

/// Selects audit events. An event must match all fields that are set.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AuditFilter {
    /// Text in the actor's name. The comparison ignores case.
    pub actor: Option<String>,
    /// The exact action, e.g. `key.create`.
    pub action: Option<String>,
    /// The exact type of the changed object, e.g. `key`.
    pub target_kind: Option<String>,
    /// Text in the name of the changed object. The comparison ignores case.
    pub target: Option<String>,
    /// The IDs of the key, user and team that are currently named `target`. Their events also match `target`, even if
    /// they were recorded under an earlier name or under an ID.
    pub target_ids: [Option<[u8; 16]>; 3],
    /// The earliest time, in Unix microseconds.
    pub from_us: Option<u64>,
    /// The exclusive end of the time range, in Unix microseconds.
    pub to_us: Option<u64>,
}

impl Identity {
    /// Returns the sequence number of the latest audit event, which changes whenever a price, key, user or any other
    /// audited object changes.
    pub async fn last_change_id(&self) -> Result<u64, StoreError> {
        self.read(self.store().last_change_id()).await
    }

    /// Writes an audit event and waits until it is committed, for an action that must not happen without its event.
    pub async fn commit_audit(&self, event: &ExternalChange) -> Result<(), StoreError> {
        self.write(self.store().record_audit(event)).await
    }

    /// Records an audit event for a change made outside the database.
    ///
    /// The event is logged immediately and written to the database as soon as the database responds. This function
    /// waits only briefly for the write.
    pub async fn record_audit(&self, event: ExternalChange) {
        tracing::info!(actor = %event.actor, action = event.action, target_name = event.target_name, "changed");
        let job = Job::new("pending-audit-events").needs_database();
        let writing = self.jobs().schedule(
            job,
            Schedule::until_success(RETRY_INTERVAL),
            (self.clone(), event),
            |(identity, event)| {
                Box::pin(async move {
                    match identity.store().record_audit(event).await {
                        // Do not retry a write with an unknown outcome. A duplicate row is worse than a missing row,
                        // because the event is also in the log.
                        Ok(()) | Err(StoreError::Indeterminate(_)) => Ok(()),
                        Err(error) => Err(error.into()),
                    }
                })
            },
        );
        // The job continues in the background after the timeout.
        let _ = tokio::time::timeout(self.add_latency_allowance(AUDIT_TIMEOUT), writing).await;
    }

    /// Returns up to `limit` matching audit events with an ID below `before`, newest first, and the `before` value for
    /// the next page. A search of a long log can return a short page that is not the last.
    pub async fn audit_events(
        &self,
        filter: AuditFilter,
        before: Option<u64>,
        limit: u64,
    ) -> Result<(Vec<AuditEvent>, Option<u64>), StoreError> {
        let search = move |database| async move { Store::new(database).audit_events(&filter, before, limit).await };
        self.run_report(ReportSize::Page, search).await
    }
}

impl Store {
    /// Returns the sequence number of the last audit event, whether it concerns a key, a user, a team or anything else.
    pub(crate) async fn last_change_id(&self) -> Result<u64, StoreError> {
        let last = self.database.fetch_optional(sql("SELECT coalesce(max(id), 0) AS last FROM audit_events")).await?;
        last.map_or(Ok(0), |row| Ok(row.unsigned("last")?))
    }

    /// Writes an audit event for a change that was made outside the database.
    async fn record_audit(&self, event: &ExternalChange) -> Result<(), StoreError> {
        let mut tx = self.begin().await?;
        let target = Target { kind: event.target_kind, id: &event.target_name, name: &event.target_name };
        insert(&mut tx, &event.actor, &event.action, target, &event.detail).await?;
        commit(tx).await
    }

    /// Returns up to `limit` matching events with an ID below `before`, newest first, and the next `before` value.
    pub(crate) async fn audit_events(
        &self,
        filter: &AuditFilter,
        before: Option<u64>,
        limit: u64,
    ) -> Result<(Vec<AuditEvent>, Option<u64>), StoreError> {
        let mut end = before.unwrap_or(u64::MAX);
        let mut start = 0;
        if *filter != AuditFilter::default() {
            end = end.min(self.last_change_id().await? + 1);
            start = end.saturating_sub(SEARCHED_EVENTS_MAX);
        }
        // `replace` tests whether a text contains another, in both databases and without special characters.
        let query = sql("SELECT * FROM audit_events WHERE id >= $1 AND id < $2 AND at >= $3 AND at < $4 \
             AND action = coalesce($5, action) AND target_kind = coalesce($6, target_kind) \
             AND ($7 = '' OR replace(lower(actor), lower($7), '') <> lower(actor)) \
             AND ($8 = '' OR replace(lower(target_name), lower($8), '') <> lower(target_name) \
                  OR substr(target_id, length(target_id) - 31) IN ($9, $10, $11)) \
             ORDER BY id DESC LIMIT $12")
        .bind_all([start, end, filter.from_us.unwrap_or(0), filter.to_us.unwrap_or(u64::MAX)].map(Into::into))
        .bind_all([&filter.action, &filter.target_kind].map(|text| text.as_deref().into()))
        .bind_all([&filter.actor, &filter.target].map(|text| text.as_deref().unwrap_or_default().into()))
        .bind_all(filter.target_ids.map(|id| id.map(hex::encode).as_deref().into()))
        .bind(limit);
        let read = |row: &crate::db::sql::Row| -> Result<AuditEvent, StoreError> {
            Ok(AuditEvent {
                id: row.unsigned("id")?,
                at: row.unsigned("at")?,
                actor: row.text("actor")?,
                action: row.text("action")?,
                target_kind: row.text("target_kind")?,
                target_id: row.text("target_id")?,
                target_name: row.text("target_name")?,
                // Earlier releases stored URLs with their secrets.
                detail: gateway_config::redact::json(serde_json::from_str(&row.text("detail")?).unwrap_or_default()),
            })
        };
        let events = self.fetch_all(query).await?.iter().map(read).collect::<Result<Vec<_>, _>>()?;
        let last_of_full_page = events.last().filter(|_| events.len() as u64 == limit).map(|event| event.id);
        Ok((events, last_of_full_page.or((start > 1).then_some(start))))
    }
}
