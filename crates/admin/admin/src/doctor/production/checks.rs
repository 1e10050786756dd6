//! Evaluates the production checklist from facts that have already been collected.

use super::node_facts::NodeFacts;
use crate::format::{ensure_period, join_list, number, several};
use admin_api::cluster::backups::{self, BackupStatus};
use admin_api::diagnostics::alert_destinations::AlertDestination;
use admin_api::diagnostics::production::{FAILED, NOT_CHECKED, PASSED, ProductionCheck};
use std::collections::{BTreeMap, BTreeSet};
use store::format::shell_quote;

/// The smallest cluster that survives the loss of a node.
const VOTERS_MIN: usize = 3;
/// The maximum number of nodes or models that a message lists.
const LISTED_MAX: usize = 10;

/// Everything that the checklist examines.
#[derive(Clone, Debug, Default)]
pub(crate) struct ClusterFacts {
    /// The facts of every member, or `None` for a member that did not report them.
    pub(crate) nodes: BTreeMap<u64, Option<NodeFacts>>,
    pub(crate) voters: usize,
    /// The destinations that receive alerts about the cluster's issues, or `None` if the database is unavailable.
    pub(crate) alert_destinations: Option<Vec<AlertDestination>>,
    /// The models without a price that clients have recently reached through a wildcard pattern, or `None` if the
    /// usage query failed.
    pub(crate) unpriced_pattern_matches: Option<Vec<String>>,
    pub(crate) backups: BackupStatus,
}

/// Returns the result of every check.
pub(crate) fn evaluate(facts: &ClusterFacts) -> Vec<ProductionCheck> {
    let checks = [
        ("dev_mode", "Dev mode", facts.dev_mode()),
        ("cluster_size", "Cluster size", facts.cluster_size()),
        ("database", "Database", facts.database()),
        ("open_files", "Open file limit", facts.open_files()),
        ("peer_tls", "TLS between nodes", facts.peer_tls()),
        ("encryption_key", "Encryption key", facts.encryption_key()),
        ("admin_allowlist", "Admin IP allowlist", facts.admin_allowlist()),
        ("prices", "Model prices", facts.prices()),
        ("usage_retention", "Usage retention", facts.usage_retention()),
        ("alerts", "Alert destination", facts.alerts()),
        ("heartbeat", "Heartbeat monitoring", facts.heartbeat()),
        ("backups", "Scheduled backups", facts.backups()),
    ];
    checks.map(|(id, title, result)| ProductionCheck { id: id.to_owned(), title: title.to_owned(), ..result }).into()
}

fn result(status: &str, detail: &str, fix: Option<&str>) -> ProductionCheck {
    let fix = fix.map(str::to_owned);
    ProductionCheck { status: status.to_owned(), detail: detail.to_owned(), fix, ..ProductionCheck::default() }
}

fn passed(detail: &str) -> ProductionCheck {
    result(PASSED, detail, None)
}

fn failed(detail: &str, fix: &str) -> ProductionCheck {
    result(FAILED, detail, Some(fix))
}

fn database_unavailable() -> ProductionCheck {
    let fix = "Restore the connection to the database, and run the check again.";
    result(NOT_CHECKED, "The database is unavailable.", Some(fix))
}

/// Formats node IDs as "node 1" or "nodes 1 and 2".
fn node_list(ids: &[u64]) -> String {
    let names: Vec<String> = ids.iter().map(u64::to_string).collect();
    format!("{} {}", if ids.len() == 1 { "node" } else { "nodes" }, join_list(&names, LISTED_MAX))
}

impl ClusterFacts {
    fn reported(&self) -> impl Iterator<Item = (u64, &NodeFacts)> {
        self.nodes.iter().filter_map(|(id, facts)| Some((*id, facts.as_ref()?)))
    }

    /// Returns a failure if any node has a problem. The names of those nodes complete the sentence `problem`.
    fn fail_nodes(&self, has_problem: fn(&NodeFacts) -> bool, problem: &str, fix: &str) -> Option<ProductionCheck> {
        let failed_nodes: Vec<u64> = self.reported().filter(|(_, node)| has_problem(node)).map(|(id, _)| id).collect();
        let detail = format!("{problem} on {}.", node_list(&failed_nodes));
        (!failed_nodes.is_empty()).then(|| ProductionCheck { failed_nodes, ..failed(&detail, fix) })
    }

    /// Returns a failure if the nodes report different values. It lists the nodes of each value.
    fn fail_differences(
        &self,
        value: fn(&NodeFacts) -> Option<&String>,
        noun: &str,
        fix: &str,
    ) -> Option<ProductionCheck> {
        let mut groups = BTreeMap::<&String, Vec<u64>>::new();
        for (id, value) in self.reported().filter_map(|(id, node)| Some((id, value(node)?))) {
            groups.entry(value).or_default().push(id);
        }
        let groups: BTreeSet<Vec<u64>> = groups.into_values().collect();
        let groups: Vec<String> = groups.iter().map(|ids| format!("one on {}", node_list(ids))).collect();
        let detail = format!("The nodes use {} different {noun}: {}.", groups.len(), groups.join(", "));
        (groups.len() > 1).then(|| failed(&detail, fix))
    }

    /// Completes a check that depends on every node. Without a `failure`, it passes only if all nodes have reported.
    fn require_all_nodes(&self, failure: Option<ProductionCheck>, success: &str) -> ProductionCheck {
        let missing = self.nodes.iter().filter(|(_, facts)| facts.is_none());
        let unchecked_nodes: Vec<u64> = missing.map(|(id, _)| *id).collect();
        if unchecked_nodes.is_empty() {
            return failure.unwrap_or_else(|| passed(success));
        }
        let nodes = node_list(&unchecked_nodes);
        let note = format!("Could not check {nodes} (unreachable).");
        let check = match failure {
            Some(check) => ProductionCheck { detail: format!("{} {note}", check.detail), ..check },
            None => result(NOT_CHECKED, &note, Some(&format!("Start {nodes}, and run the check again."))),
        };
        ProductionCheck { unchecked_nodes, ..check }
    }

    fn dev_mode(&self) -> ProductionCheck {
        let fix = "Create a configuration with `gateway init`, and start the node with `gatewayd serve`.";
        let failure = self.fail_nodes(|node| node.settings.is_dev_mode, "Dev mode is active", fix);
        self.require_all_nodes(failure, "No node runs in dev mode.")
    }

    fn cluster_size(&self) -> ProductionCheck {
        let size = format!("The cluster has {}", several(self.voters as u64, "voting node"));
        if self.voters >= VOTERS_MIN {
            return passed(&format!("{size}."));
        }
        let fix = "Run three or five nodes on separate machines. Add each node with `gateway cluster add`.";
        failed(&format!("{size}, so the loss of one node causes an outage."), fix)
    }

    fn database(&self) -> ProductionCheck {
        let move_fix = "Move the data to PostgreSQL with `gateway database move`.";
        let url_fix = "Set `identity.database_url` to the same database on every node.";
        let failure = self
            .fail_nodes(|node| !node.uses_postgres, "SQLite is in use", move_fix)
            .or_else(|| self.fail_differences(|node| node.database_id.as_ref(), "databases", url_fix))
            .or_else(|| self.reported().any(|(_, node)| node.database_id.is_none()).then(database_unavailable));
        self.require_all_nodes(failure, "Every node uses the same PostgreSQL database.")
    }

    fn open_files(&self) -> ProductionCheck {
        let shortages = || self.reported().filter_map(|(_, node)| node.settings.open_file_shortage);
        let lowest = number(shortages().map(|shortage| shortage.limit).min().unwrap_or_default());
        let required = shortages().map(|shortage| shortage.required).max().unwrap_or_default();
        let failure = self.fail_nodes(
            |node| node.settings.open_file_shortage.is_some(),
            &format!("The limit of {lowest} open files is too low for `http.max_connections`"),
            &format!(
                "Raise the limit with `LimitNOFILE={required}` (systemd), `--ulimit nofile={required}` (Docker) or \
                 `ulimit -n {required}`, or lower `http.max_connections`. Then restart the node."
            ),
        );
        self.require_all_nodes(failure, "Every node can open enough files for `http.max_connections`.")
    }

    fn peer_tls(&self) -> ProductionCheck {
        if self.nodes.len() == 1 {
            return self.require_all_nodes(None, "A single node has no connections to other nodes.");
        }
        let fix = "Set `peer.tls = \"mutual\"`, `peer.cert`, `peer.key` and `peer.ca` on every node, and restart the \
                   nodes.";
        let failure = self.fail_nodes(|node| !node.settings.has_peer_tls, "TLS between nodes is off", fix);
        self.require_all_nodes(failure, "Every node uses mutual TLS.")
    }

    fn encryption_key(&self) -> ProductionCheck {
        let set_fix = "Generate a key with `openssl rand -hex 32`, set it as `seal.key` on every node, and restart the \
                       nodes.";
        let match_fix = "Set the same `seal.key` on every node, and list the other keys in `seal.earlier_keys`.";
        let failure = self
            .fail_nodes(
                |node| node.key_fingerprint.is_none(),
                "The encryption key is stored in the data directory",
                set_fix,
            )
            .or_else(|| self.fail_differences(|node| node.key_fingerprint.as_ref(), "encryption keys", match_fix));
        self.require_all_nodes(failure, "Every node encrypts stored secrets with the same key.")
    }

    fn admin_allowlist(&self) -> ProductionCheck {
        let failure = self.fail_nodes(
            |node| !node.settings.has_admin_allowlist,
            "The admin API accepts requests from any IP address",
            "List only your administrators' networks in `http.admin_allowed_ips`, without a `/0` entry, and restart \
             the nodes.",
        );
        self.require_all_nodes(failure, "Every node restricts the admin API by IP address.")
    }

    fn prices(&self) -> ProductionCheck {
        let of_nodes = self.reported().flat_map(|(_, node)| &node.unpriced_models);
        let models: BTreeSet<&String> = of_nodes.chain(self.unpriced_pattern_matches.iter().flatten()).collect();
        let models: Vec<String> = models.into_iter().cloned().collect();
        let failure = models.first().map(|first| {
            failed(
                &format!("These models have no price, so their requests cost $0: {}.", join_list(&models, LISTED_MAX)),
                &format!(
                    "Set each price with `gateway model price set {} --input-price USD --output-price USD`, or mark \
                     the model as free with `--free`.",
                    shell_quote(first)
                ),
            )
        });
        // Prices and recorded usage are in the database.
        let is_unknown =
            self.unpriced_pattern_matches.is_none() || self.reported().any(|(_, node)| node.database_id.is_none());
        self.require_all_nodes(failure.or_else(|| is_unknown.then(database_unavailable)), "Every model has a price.")
    }

    fn usage_retention(&self) -> ProductionCheck {
        let failure = self.fail_nodes(
            |node| !node.settings.has_usage_retention,
            "No retention period for usage records is set",
            "Set `usage.retention_days` on every node, and restart the nodes. Otherwise, the database keeps growing.",
        );
        self.require_all_nodes(failure, "Old usage records are deleted.")
    }

    /// Any node can become the leader and send alerts, so a webhook in the configuration file must be set on all nodes.
    fn alerts(&self) -> ProductionCheck {
        let stored = self.alert_destinations.as_deref();
        if let Some(AlertDestination { name, .. }) = stored.into_iter().flatten().find(|found| found.error.is_none()) {
            return passed(&format!("Destination \"{name}\" receives alerts about the cluster's issues."));
        }
        let failure = self.fail_nodes(
            |node| !node.has_alert_url,
            "No rule sends all of the cluster's issues to a destination, and `quotas.alert_url` is not set",
            "Run `gateway alert destination set ops --type slack`, and then `gateway alert rule set issues --to ops \
             --events finding`. Do not use `--critical-only`, because warnings include missed backups.",
        );
        let failure = failure.map(|failure| match stored {
            None => database_unavailable(),
            Some([]) => failure,
            Some([AlertDestination { name, error, .. }, ..]) => failed(
                &ensure_period(&format!(
                    "Alerts cannot be delivered to destination \"{name}\": {}",
                    error.as_deref().unwrap_or_default()
                )),
                &format!("Correct the destination, and then run `gateway alert test {name}`."),
            ),
        });
        self.require_all_nodes(failure, "Every node sends alerts to `quotas.alert_url`.")
    }

    fn heartbeat(&self) -> ProductionCheck {
        let failure = self.fail_nodes(
            |node| !node.has_heartbeat_url,
            "No heartbeat URL is set",
            "Set `quotas.heartbeat_url` on every node, so that you are notified if the whole cluster is down. Then \
             restart the nodes.",
        );
        self.require_all_nodes(failure, "Every node has a heartbeat URL.")
    }

    fn backups(&self) -> ProductionCheck {
        let failure = self.fail_nodes(
            |node| !node.settings.has_backup_schedule,
            "Backups are not scheduled",
            "Set `backups.folder` or `backups.s3_url`, and `backups.passphrase`, on every node. Then restart the \
             nodes.",
        );
        let failure = failure.or_else(|| self.backup_mismatch()).or_else(|| self.backup_failure());
        self.require_all_nodes(failure, "The last scheduled backup succeeded.")
    }

    /// Any node can become the leader, and its backups then replace the previous leader's backups.
    fn backup_mismatch(&self) -> Option<ProductionCheck> {
        let read_fix = "Restore the file or command in `backups.passphrase`.";
        let destination_fix = "Set the same `backups.folder` or `backups.s3_url` on every node, and restart the nodes.";
        let passphrase_fix = "Set the same `backups.passphrase` on every node, and restart the nodes. Keep the other \
                              passphrases until their backups have been deleted.";
        self.fail_nodes(|node| node.passphrase_fingerprint.is_none(), "The backup passphrase cannot be read", read_fix)
            .or_else(|| {
                self.fail_differences(|node| node.backup_destination.as_ref(), "backup destinations", destination_fix)
            })
            .or_else(|| {
                self.fail_differences(|node| node.passphrase_fingerprint.as_ref(), "backup passphrases", passphrase_fix)
            })
    }

    fn backup_failure(&self) -> Option<ProductionCheck> {
        let fix = "Find the cause with `gateway cluster backup-status`, and correct it.";
        Some(match (self.backups.state.as_str(), &self.backups.last_error) {
            (backups::CURRENT, _) => return None,
            (backups::UNKNOWN, _) => database_unavailable(),
            (_, Some(error)) => failed(&ensure_period(&format!("The last backup failed: {error}")), fix),
            (backups::PENDING, None) => {
                failed("The first backup has not completed.", "Wait until `gateway cluster backup-status` lists it.")
            }
            (_, None) => failed("A scheduled backup is overdue.", fix),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::super::node_facts::StartupSettings;
    use super::*;

    fn ready_cluster() -> ClusterFacts {
        let settings = StartupSettings {
            has_peer_tls: true,
            has_admin_allowlist: true,
            has_usage_retention: true,
            has_backup_schedule: true,
            ..StartupSettings::default()
        };
        let node = NodeFacts {
            settings,
            key_fingerprint: Some("key".into()),
            uses_postgres: true,
            database_id: Some("database".into()),
            has_alert_url: true,
            has_heartbeat_url: true,
            unpriced_models: Vec::new(),
            backup_destination: Some("/backups/".into()),
            passphrase_fingerprint: Some("passphrase".into()),
        };
        ClusterFacts {
            nodes: (1..=3).map(|id| (id, Some(node.clone()))).collect(),
            voters: 3,
            alert_destinations: Some(Vec::new()),
            unpriced_pattern_matches: Some(Vec::new()),
            backups: BackupStatus { state: backups::CURRENT.into(), ..BackupStatus::default() },
        }
    }

    fn node(facts: &mut ClusterFacts, id: u64) -> &mut NodeFacts {
        facts.nodes.get_mut(&id).unwrap().as_mut().unwrap()
    }

    /// Returns the checks that do not pass after `change`.
    fn problems(change: impl FnOnce(&mut ClusterFacts)) -> Vec<String> {
        let mut facts = ready_cluster();
        change(&mut facts);
        let checks = evaluate(&facts).into_iter().filter(|check| check.status != PASSED);
        checks.map(|check| format!("{} {}: {}", check.id, check.status, check.detail)).collect()
    }

    #[test]
    fn a_problem_fails_only_its_own_check() {
        assert_eq!(problems(|_| ()), [""; 0]);
        assert_eq!(
            problems(|facts| facts.voters = 2),
            ["cluster_size failed: The cluster has 2 voting nodes, so the loss of one node causes an outage."]
        );
        assert_eq!(
            problems(|facts| node(facts, 2).settings.has_peer_tls = false),
            ["peer_tls failed: TLS between nodes is off on node 2."]
        );
        assert_eq!(
            problems(|facts| node(facts, 2).database_id = Some("other".into())),
            ["database failed: The nodes use 2 different databases: one on nodes 1 and 3, one on node 2."]
        );
        assert_eq!(
            problems(|facts| facts.unpriced_pattern_matches = Some(vec!["new".into()])),
            ["prices failed: These models have no price, so their requests cost $0: new."]
        );
        assert_eq!(
            problems(|facts| facts.unpriced_pattern_matches = None),
            ["prices not_checked: The database is unavailable."]
        );
        assert_eq!(
            problems(|facts| node(facts, 2).backup_destination = Some("/other/".into())),
            ["backups failed: The nodes use 2 different backup destinations: one on nodes 1 and 3, one on node 2."]
        );
        assert_eq!(
            problems(|facts| node(facts, 2).passphrase_fingerprint = None),
            ["backups failed: The backup passphrase cannot be read on node 2."]
        );
    }

    #[test]
    fn backups_pass_only_while_they_are_current() {
        for (state, error, expected) in [
            (backups::PENDING, None, "failed: The first backup has not completed."),
            (backups::FAILING, Some("the disk is full"), "failed: The last backup failed: the disk is full."),
            (backups::MISSED, None, "failed: A scheduled backup is overdue."),
            (backups::UNKNOWN, None, "not_checked: The database is unavailable."),
        ] {
            let status =
                BackupStatus { state: state.into(), last_error: error.map(Into::into), ..BackupStatus::default() };
            assert_eq!(problems(|facts| facts.backups = status), [format!("backups {expected}")]);
        }
    }

    #[test]
    fn checks_that_need_the_database_do_not_pass_without_it() {
        let found = problems(|facts| {
            node(facts, 1).database_id = None;
            node(facts, 1).has_alert_url = false;
            facts.alert_destinations = None;
        });
        let expected =
            ["database", "prices", "alerts"].map(|id| format!("{id} not_checked: The database is unavailable."));
        assert_eq!(found, expected);
    }
}
