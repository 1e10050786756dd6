//! Raises alerts about requests that a guardrail rule blocked.
//!
//! Each rule and team gets at most one alert per hour, with the number of requests since the previous alert. Nodes add
//! up the counts in the database. A node that finds counts to report marks them as reported and then sends the alerts.
//! Unsent alerts are lost when that node exits.

use crate::alerting::{Alert, Dispatcher};
use jobs::Outcome;
use ledger::model::TeamId;
use serde_json::json;
use sha2::{Digest, Sha256};
use std::time::Duration;
use store::db::Database;
use store::db::sql::{Row, sql};

pub(super) const POLL_INTERVAL: Duration = Duration::from_secs(10);
/// The minimum interval between two alerts about the same guardrail rule and team, in microseconds.
const COOLDOWN_US: u64 = 3_600_000_000;

/// The number of requests that one guardrail rule blocked for one team. All API keys without a team are counted
/// together.
#[derive(Clone, Debug, PartialEq, Eq)]
struct BlockedCount {
    rule: String,
    team: Option<TeamId>,
    requests: u64,
}

/// Publishes the alerts for the blocked requests that are due.
pub(super) async fn poll(dispatcher: &Dispatcher) -> Outcome {
    let now_us = base::clock::wall_us();
    for blocked in claim_unreported(dispatcher.identity().database(), now_us).await? {
        let alert = build_alert(&blocked, now_us);
        tracing::warn!(id = alert.id(), alert = %alert.body, "a guardrail blocked requests");
        dispatcher.publish(alert).await;
    }
    Ok(())
}

/// Returns the number of blocked requests for each guardrail and team that is due for an alert. Marks these requests as
/// reported in the database, so that no other node reports them.
async fn claim_unreported(database: &Database, now_us: u64) -> Result<Vec<BlockedCount>, sqlx::Error> {
    let query = sql("UPDATE firewall_refusals SET told_before = told, told = refused, told_at = $1 \
                     WHERE refused > told AND told_at <= $2 RETURNING rule, team, refused - told_before AS untold");
    let read = |row: &Row| {
        let mut id = [0; 16];
        let team = hex::decode_to_slice(row.text("team")?, &mut id).is_ok().then_some(id);
        Ok(BlockedCount { rule: row.text("rule")?, team: team.map(TeamId), requests: row.unsigned("untold")? })
    };
    database.fetch_all(query.bind(now_us).bind(now_us.saturating_sub(COOLDOWN_US))).await?.iter().map(read).collect()
}

fn build_alert(blocked: &BlockedCount, now_us: u64) -> Alert {
    let BlockedCount { rule, team, requests: refused } = blocked;
    let scope = team.map(|team| format!("team:{}", hex::encode(team)));
    let digest = Sha256::digest(format!("firewall_refused {rule} {} {now_us}", scope.as_deref().unwrap_or_default()));
    let id = hex::encode(&digest[..16]);
    let body = json!({
        "id": id, "type": "firewall_refused", "scope": scope, "name": null, "rule": rule, "refused": refused,
    });
    Alert { scope: team.map(|id| id.scope()), team: *team, body }
}

#[cfg(test)]
mod tests {
    use super::*;
    use engine::observability::webhook::Webhook;
    use gateway_config::{Quotas, Secret};

    async fn refuse(database: &Database, team: &str, count: u64) {
        let add = sql("INSERT INTO firewall_refusals (rule, team, refused) VALUES ('card', $1, $2) \
                       ON CONFLICT (rule, team) DO UPDATE SET refused = firewall_refusals.refused + excluded.refused");
        assert_eq!(database.run(add.bind(team).bind(count)).await.unwrap(), 1);
    }

    #[tokio::test]
    #[ignore = "long"]
    async fn each_rule_and_team_alerts_once_per_hour_on_both_databases() {
        let dir = tempfile::tempdir().unwrap();
        let server = support::PostgresServer::start().unwrap();
        let sqlite = format!("sqlite:{}", dir.path().join("i.db").display());
        for url in [sqlite, server.create_database("refusals").unwrap()] {
            let database = Database::open(&url).await.unwrap();
            let untold = async |at_us| {
                let mut untold = claim_unreported(&database, at_us).await.unwrap();
                untold.sort_by_key(|blocked| blocked.team);
                untold.into_iter().map(|blocked| (blocked.team, blocked.requests)).collect::<Vec<_>>()
            };
            let begin = 1_790_000_000_000_000;
            let team = hex::encode([2; 16]);
            assert_eq!(untold(begin).await, []);
            refuse(&database, &team, 2).await;
            assert_eq!(untold(begin).await, [(Some(TeamId([2; 16])), 2)]);
            refuse(&database, &team, 3).await;
            refuse(&database, "", 1).await;
            refuse(&database, &team, 4).await;
            assert_eq!(untold(begin + COOLDOWN_US - 1).await, [(None, 1)]);
            assert_eq!(untold(begin + COOLDOWN_US).await, [(Some(TeamId([2; 16])), 7)]);
            assert_eq!(untold(begin + 3 * COOLDOWN_US).await, []);
        }
    }

    #[tokio::test]
    async fn the_alert_contains_the_rule_team_and_count() {
        // In production, the program installs the crypto provider at startup.
        let _ = rustls::crypto::ring::default_provider().install_default();
        let hook = support::WebhookReceiver::start(&[]).await.unwrap();
        let webhook =
            Webhook::from_config(&Quotas { alert_url: Secret::new(hook.url()), ..Quotas::default() }).unwrap().unwrap();
        let blocked = BlockedCount { rule: "card".to_owned(), team: None, requests: 7 };
        webhook.send(&build_alert(&blocked, 1).body).await.unwrap();
        let mut payload: serde_json::Value = serde_json::from_slice(&hook.wait_calls(1).await[0].body).unwrap();
        assert_eq!(payload["id"].take().as_str().map(str::len), Some(32));
        let message = "Guardrail \"card\" blocked 7 requests from API keys without a team.";
        let expected = json!({ "id": null, "type": "firewall_refused", "what": message, "scope": null, "name": null,
            "rule": "card", "refused": 7 });
        assert_eq!(payload, expected);
    }
}
