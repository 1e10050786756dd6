//! Checks that all nodes' configuration files declare the same models. After a mistake in one file, a model is served
//! by some nodes and returns 404 on others.

use crate::peers::{self, ConfigChecksumCall, ConfigModelsCall};
use engine::App;
use gateway_config::Config;
use jobs::{Job, Schedule};
use raft::Leader;
use sha2::{Digest, Sha256};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// The `kind` of the issue that is reported when the nodes' configuration files declare different models.
pub(crate) const FINDING: &str = "models_differ";

const POLL_INTERVAL: Duration = Duration::from_secs(3);
/// The maximum time that another node can take to respond. The measured network round-trip time to that node is added.
const PEER_TIMEOUT: Duration = Duration::from_secs(2);

/// The maximum number of model names to list in one message about differing configuration files.
const LISTED_MAX: usize = 5;

/// Maps the name of each model and alias in a configuration file to a hash of its settings. For a provider API key, the
/// hash covers only the configured source and not the key itself, because each node may read the key from its own
/// location.
type ModelHashes = BTreeMap<String, String>;

/// The routing settings of a model that uses none. They are not hashed, so that the hash equals the one that
/// 0.3.0 computes.
const UNUSED_ROUTING: &str = r#","target_order":"weighted","rules":[]"#;

/// The `provider` setting of a model or a target without a preset. It is not hashed, for the same reason.
const UNUSED_PROVIDER: &str = r#""provider":"","#;

fn hash_models(file: &Config) -> ModelHashes {
    let hash = |text: String| hex::encode(&Sha256::digest(text)[..8]);
    let models = file.provider.local.pools.iter();
    let text =
        |pool| serde_json::to_string(pool).unwrap_or_default().replace(UNUSED_ROUTING, "").replace(UNUSED_PROVIDER, "");
    let models = models.map(|(name, pool)| (name.clone(), hash(text(pool))));
    let aliases = file.aliases.iter().map(|(alias, model)| (format!("alias {alias}"), hash(model.clone())));
    models.chain(aliases).collect()
}

/// Returns one checksum over all model and alias hashes of a configuration file, so that nodes can compare their files
/// cheaply.
pub(crate) fn checksum(entries: &ModelHashes) -> String {
    hex::encode(Sha256::digest(serde_json::to_vec(entries).unwrap_or_default()))
}

/// Returns the hash of each model and alias in this node's configuration file.
pub(crate) fn local_model_hashes(app: &App) -> ModelHashes {
    hash_models(&app.pools.served_config().file)
}

/// Starts the job that compares this node's configuration file with the files of the other nodes.
pub(crate) fn start(app: &Arc<App>, leader: Leader) {
    app.jobs().schedule(
        Job::new("config-comparison"),
        Schedule::every(POLL_INTERVAL),
        (app.clone(), leader),
        |(app, leader)| {
            Box::pin(async move {
                let differs = check_drift(app, leader).await;
                app.set_notices(FINDING, differs);
                Ok(())
            })
        },
    );
}

async fn check_drift(app: &App, leader: &Leader) -> Vec<String> {
    let local = local_model_hashes(app);
    let own_sum = checksum(&local);
    let sums = peers::query_all(leader, ConfigChecksumCall, PEER_TIMEOUT).await;
    if sums.iter().all(|(_, sum)| sum.as_ref().is_none_or(|sum| *sum == own_sum)) {
        return Vec::new();
    }
    let others = peers::query_all(leader, ConfigModelsCall, PEER_TIMEOUT).await;
    let id = leader.group().identity().node_id;
    let all = others.into_iter().filter_map(|(node, entries)| Some((node, entries?)));
    describe_differences(&std::iter::once((id, local)).chain(all).collect())
}

/// Describes how the nodes' configuration files differ, with one message for each kind of difference. `all` contains
/// each node's model and alias hashes, by node ID.
fn describe_differences(all: &BTreeMap<u64, ModelHashes>) -> Vec<String> {
    let names: BTreeSet<&String> = all.values().flat_map(BTreeMap::keys).collect();
    let mut found: BTreeMap<String, Vec<&str>> = BTreeMap::new();
    for name in names {
        let listed = |nodes: Vec<u64>| nodes.iter().map(u64::to_string).collect::<Vec<_>>().join(" and ");
        let without: Vec<u64> =
            all.iter().filter(|(_, entries)| !entries.contains_key(name)).map(|(id, _)| *id).collect();
        let hashes: BTreeSet<&String> = all.values().filter_map(|entries| entries.get(name)).collect();
        if !without.is_empty() {
            found
                .entry(format!("the configuration file of node {} is missing", listed(without)))
                .or_default()
                .push(name);
        } else if hashes.len() > 1 {
            found
                .entry("the nodes' configuration files have different settings for".to_owned())
                .or_default()
                .push(name);
        }
    }
    let to_message = |(difference, names): (String, Vec<&str>)| {
        let first = names.iter().take(LISTED_MAX).map(|name| format!("\"{name}\"")).collect::<Vec<_>>().join(", ");
        let more = names.len().saturating_sub(LISTED_MAX);
        if more > 0 { format!("{difference} {first} and {more} more") } else { format!("{difference} {first}") }
    };
    found.into_iter().map(to_message).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_and_differing_models_are_reported_by_node() {
        let entries = |all: &[(&str, &str)]| -> ModelHashes {
            all.iter().map(|(name, hash)| ((*name).to_owned(), (*hash).to_owned())).collect()
        };
        let same = entries(&[("a", "1"), ("b", "1")]);
        assert_eq!(describe_differences(&[(1, same.clone()), (2, same.clone())].into()), Vec::<String>::new());
        let other = entries(&[("b", "2")]);
        let found = describe_differences(&[(1, same.clone()), (2, other), (3, same)].into());
        assert_eq!(
            found,
            [
                "the configuration file of node 2 is missing \"a\"",
                "the nodes' configuration files have different settings for \"b\""
            ]
        );
    }
}
