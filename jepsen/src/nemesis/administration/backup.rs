//! A nemesis that takes a backup under load with the CLI, which also reads the backup back. Every node must have had
//! the same ledger at the backup's index.

use super::super::{Injection, Nemesis, Requirement, never_skip};
use crate::db::Node;
use anyhow::{Context, ensure};
use reqwest::Method;
use serde_json::Value;
use std::path::PathBuf;
use std::time::Duration;

/// The number of times to query a node that has not reached an index yet.
const ATTEMPTS_MAX: u32 = 50;
const RETRY_DELAY: Duration = Duration::from_millis(200);

/// The nemesis that backs up the ledger to a file.
pub(in crate::nemesis) const BACKUP: Nemesis = Nemesis {
    name: "backup",
    about: "a backup is taken and read back; its digest is that of every node at its index, as `verify` prints it",
    cannot: never_skip,
    needs: Requirement::Nothing,
    strike: |case, _| {
        Box::pin(async move {
            let (file, taken) = take(case).await?;
            std::fs::remove_file(file)?;
            let verified = case.scene.db.command(None, &["cluster", "verify"]).await?;
            // Older releases say "did not make" instead of "is corrupt".
            if ["differ", "is corrupt", "did not make"].iter().any(|words| verified.error.contains(words)) {
                case.record_violation(format!("verify says: {}", verified.error.trim()));
            }
            let own = &verified.json()?["nodes"][0];
            // Under load, the backup and the verification rarely have the same index. The log provides the digest at
            // each index.
            for (what, index, digest) in
                [("the backup", &taken["index"], &taken["digest"]), ("verify", &own["digest_index"], &own["digest"])]
            {
                for node in &case.scene.db.nodes {
                    let then = digest_at(case, node, index).await?;
                    if then != *digest {
                        let id = node.id;
                        case.record_violation(format!("{what} has {digest} at index {index}, node {id} had {then}"));
                    }
                }
            }
            case.record_effect(&[], format!("a backup up to index {}", taken["index"]));
            Ok(())
        })
    },
};

/// Takes a backup and returns its file and the command's output.
pub(super) async fn take(case: &Injection<'_>) -> anyhow::Result<(PathBuf, Value)> {
    let file = case.scene.db.dir()?.join(format!("{}.backup", case.fault));
    let name = file.to_str().context("the run's folder has no plain name")?;
    let taken = case.scene.db.command(None, &["cluster", "backup", name]).await?.json()?;
    ensure!(taken["index"].as_u64().is_some_and(|index| index > 0), "an empty backup: {taken}");
    Ok((file, taken))
}

/// Returns the digest of a node's ledger at an index, computed from the node's own log.
async fn digest_at(case: &Injection<'_>, node: &Node, index: &Value) -> anyhow::Result<Value> {
    let mut last = String::new();
    for _ in 0..ATTEMPTS_MAX {
        match case.scene.db.admin().request(node, Method::GET, &format!("/events/{index}"), None).await {
            Ok((200, then)) => return Ok(then["digest"].clone()),
            Ok((status, reply)) => last = format!("{status} {reply}"),
            Err(error) => last = error.to_string(),
        }
        tokio::time::sleep(RETRY_DELAY).await;
    }
    anyhow::bail!("node {} does not say how its ledger was at {index}: {last}", node.id)
}
