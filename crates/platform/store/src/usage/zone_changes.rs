//! Finds when the time zones of keys, users and teams were last changed. Only the audit log records that time.

use crate::db::Database;
use crate::db::sql::sql;
use crate::format::parse_id;
use serde_json::Value;
use std::collections::BTreeMap;

/// Returns the time of the last time zone change in wall-clock microseconds, by the ID of the key, user or team.
pub(super) async fn last_changes(database: &Database) -> Result<BTreeMap<[u8; 16], u64>, sqlx::Error> {
    let events = sql("SELECT at, action, target_id, detail FROM audit_events \
         WHERE action IN ('key.create', 'key.update', 'user.create', 'user.update', 'team.create', 'team.update') \
         AND target_id IN (SELECT target_id FROM audit_events WHERE detail LIKE '%time_zone%') ORDER BY id");
    let mut zones = BTreeMap::new();
    let mut changes = BTreeMap::new();
    for row in database.fetch_all(events).await? {
        let Some(id) = parse_id(&row.text("target_id")?) else { continue };
        let detail: Value = serde_json::from_str(&row.text("detail")?).unwrap_or_default();
        let Some(limits) = detail.get("limits") else { continue };
        // An event's `before` omits a time zone that was unset, so consecutive events are compared instead.
        let zone = &limits["time_zone"];
        let previous = zones.insert(id, zone.clone()).unwrap_or_default();
        if previous != *zone && row.text("action")?.ends_with("update") {
            changes.insert(id, row.unsigned("at")?);
        }
    }
    Ok(changes)
}
