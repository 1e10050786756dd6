//! Tells the webhook what `gateway doctor` finds: once when it has lasted, and once when it is over. The leader tells it for all nodes; a node
//! without a majority for itself. Once a minute the leader says that all is well enough to say so.

use crate::cluster_findings;
use crate::findings::{FINDINGS, Found, merged};
use crate::peers;
use crate::watch::found_here;
use base::clock;
use engine::App;
use engine::known_findings::Finding;
use engine::webhook::Webhook;
use jobs::{Job, Reporter};
use raft::Leader;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

const LOOK_EVERY: Duration = Duration::from_secs(5);
const BEAT_EVERY: Duration = Duration::from_secs(60);
/// What has not lasted so long comes and goes by itself.
const LASTS: Duration = Duration::from_secs(60);
/// What is critical hits people now.
const CRITICAL_LASTS: Duration = Duration::from_secs(15);
/// Something is over that nobody has found for so long.
const OVER_AFTER: Duration = Duration::from_secs(30);
/// So many alerts wait for a webhook that takes none.
const WAITING_MAX: usize = 100;
/// The maximum time that another node can take to report its findings. The exchange adds the measured round trip.
const ASKED_WITHIN: Duration = Duration::from_secs(2);

/// Something that was found.
struct Watched {
    finding: Finding,
    first: Duration,
    last: Duration,
    is_told: bool,
    is_told_as_critical: bool,
}

/// What is found, by kind and what it is about.
#[derive(Default)]
struct Watch(BTreeMap<(String, String), Watched>);

impl Watch {
    /// Takes in what is found now; gives what is to be told, and whether it is over.
    fn look(&mut self, found: Vec<Finding>, now: Duration) -> Vec<(bool, Finding)> {
        for finding in found {
            // The sentence has numbers that change; whom it is about does not.
            let place = (finding.kind.clone(), finding.about.clone());
            let known = self.0.entry(place).or_insert_with(|| Watched {
                finding: finding.clone(),
                first: now,
                last: now,
                is_told: false,
                is_told_as_critical: false,
            });
            // The alert's ID includes the start time, which differs between nodes and between surveys.
            known.finding = Finding { since: std::mem::take(&mut known.finding.since), ..finding };
            known.last = now;
        }
        let mut told = Vec::new();
        for watched in self.0.values_mut().filter(|watched| watched.last == now) {
            let is_critical = watched.finding.severity == "critical";
            // A warning that becomes critical is sent again, as when a model's fallback fails too.
            let is_new = if is_critical { !watched.is_told_as_critical } else { !watched.is_told };
            let lasts = if is_critical { CRITICAL_LASTS } else { LASTS };
            if is_new && now - watched.first >= lasts {
                watched.is_told = true;
                watched.is_told_as_critical = is_critical;
                told.push((false, watched.finding.clone()));
            }
        }
        self.0.retain(|_, watched| {
            let is_over = now - watched.last >= OVER_AFTER;
            if is_over && watched.is_told {
                told.push((true, watched.finding.clone()));
            }
            !is_over
        });
        told
    }
}

/// What the webhook gets of a finding.
fn alert(cluster: &str, is_over: bool, finding: &Finding) -> Value {
    let Finding { kind, severity, since, what, hits, next, about, .. } = finding;
    let id = Sha256::digest(format!("{cluster} {kind} {about} {since}"));
    json!({
        "id": hex::encode(&id[..16]), "type": "finding", "state": if is_over { "over" } else { "began" }, "kind": kind,
        "severity": severity, "since": since, "what": what, "hits": hits, "next": next,
    })
}

/// Starts the job that sends alerts and heartbeats, if a webhook is configured.
pub(crate) fn start(app: &Arc<App>, leader: Leader) {
    let Some(webhook) = app.webhook.clone() else { return };
    app.jobs().supervise(
        Job::new("finding-alerts"),
        (app.clone(), leader, webhook),
        |(app, leader, webhook), reporter| Box::pin(run(app, leader, webhook, reporter)),
    );
}

async fn run(app: &App, leader: &Leader, webhook: &Webhook, reporter: &Reporter) {
    let (mut watch, mut waiting, mut beats_at) = (Watch::default(), VecDeque::new(), Duration::ZERO);
    loop {
        tokio::time::sleep(LOOK_EVERY).await;
        let leads = leader.group().leadership().borrow().is_leader && app.board.is_confirmed();
        if leads && webhook.takes_heartbeats() && clock::boot() >= beats_at {
            beats_at = clock::boot() + BEAT_EVERY;
            if let Err(cause) = webhook.beat().await {
                tracing::warn!(cause, "nobody hears that the cluster works");
            }
        }
        // Who follows a leader leaves it to that one.
        let tells = webhook.takes_alerts() && (leads || !app.board.is_confirmed());
        if !tells {
            waiting.clear();
            watch = Watch::default();
            reporter.skip();
            continue;
        }
        tell(app, leader, webhook, &mut watch, &mut waiting).await;
        reporter.report(&if waiting.is_empty() { Ok(()) } else { Err("the webhook did not accept an alert") });
    }
}

async fn tell(app: &App, leader: &Leader, webhook: &Webhook, watch: &mut Watch, waiting: &mut VecDeque<Value>) {
    let (own, others, nodes) = tokio::join!(
        found_here(app),
        peers::ask::<Vec<Found>>(leader, FINDINGS, ASKED_WITHIN),
        cluster_findings::collect(leader)
    );
    let mut found = merged(own, others.into_iter().filter_map(|(_, found)| found).flatten().collect());
    found.extend(nodes);
    let cluster = leader.group().cluster_id().map(hex::encode).unwrap_or_default();
    let told = watch.look(found, clock::boot());
    waiting.extend(told.iter().map(|(is_over, finding)| alert(&cluster, *is_over, finding)));
    while let Some(alert) = waiting.front() {
        if let Err(cause) = webhook.send(alert).await {
            tracing::warn!(cause, %alert, "the webhook did not take an alert; it is tried again");
            break;
        }
        waiting.pop_front();
    }
    // The oldest of many is the least worth knowing.
    waiting.drain(..waiting.len().saturating_sub(WAITING_MAX));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_lasts_is_told_once_and_once_when_it_is_over() {
        let finding = |severity: &str| Finding { kind: "x".into(), severity: severity.into(), ..Finding::default() };
        let mut watch = Watch::default();
        let at = Duration::from_secs;
        let kinds = |told: Vec<(bool, Finding)>| told.into_iter().map(|(is_over, _)| is_over).collect::<Vec<_>>();
        assert_eq!(kinds(watch.look(vec![finding("warning")], at(0))), [] as [bool; 0]);
        assert_eq!(kinds(watch.look(vec![finding("warning")], at(59))), [] as [bool; 0]);
        assert_eq!(kinds(watch.look(vec![finding("warning")], at(60))), [false]);
        assert_eq!(kinds(watch.look(vec![finding("warning")], at(65))), [] as [bool; 0]);
        assert_eq!(kinds(watch.look(Vec::new(), at(94))), [] as [bool; 0]);
        assert_eq!(kinds(watch.look(Vec::new(), at(95))), [true]);
        // A short one is never told, a critical one soon.
        assert_eq!(kinds(watch.look(vec![finding("critical")], at(100))), [] as [bool; 0]);
        assert_eq!(kinds(watch.look(Vec::new(), at(131))), [] as [bool; 0]);
        watch.look(vec![finding("critical")], at(200));
        assert_eq!(kinds(watch.look(vec![finding("critical")], at(215))), [false]);
    }

    #[test]
    fn a_warning_that_becomes_critical_is_sent_again_and_every_message_has_the_same_id() {
        let mut watch = Watch::default();
        let mut sent = Vec::new();
        let severities = ["warning", "warning", "critical", "warning", "critical", ""];
        for (minute, severity) in (0..).zip(severities) {
            let finding =
                Finding { severity: severity.into(), since: format!("minute {minute}"), ..Finding::default() };
            let found = if severity.is_empty() { Vec::new() } else { vec![finding] };
            let told = watch.look(found, Duration::from_secs(60 * minute));
            sent.extend(told.iter().map(|(is_over, finding)| alert("cluster", *is_over, finding)));
        }
        let states: Vec<_> = sent.iter().map(|alert| json!([alert["state"], alert["severity"]])).collect();
        assert_eq!(json!(states), json!([["began", "warning"], ["began", "critical"], ["over", "critical"]]));
        assert!(sent.iter().all(|alert| alert["id"] == sent[0]["id"] && alert["since"] == "minute 0"), "{sent:?}");
    }
}
