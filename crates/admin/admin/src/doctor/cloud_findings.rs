//! Tokens of clouds that cannot be renewed: told while the old one still serves.

use crate::findings::{Found, found};
use crate::impact::{Availability, token_failure};
use engine::App;
use engine::cloud::RenewalFailure;
use engine::routing::Pool;
use std::collections::{BTreeMap, BTreeSet};
use store::config::Auth;

/// One finding for each identity of this node whose last renewal has failed.
pub(super) fn of_clouds(app: &App) -> Vec<Found> {
    let pools = app.pools.all();
    let mut failing: BTreeMap<String, (Auth, RenewalFailure, Vec<&Pool>)> = BTreeMap::new();
    for pool in &pools {
        for target in &pool.targets {
            let Some(identity) = target.identity() else { continue };
            if let Some(failure) = token_failure(target) {
                failing.entry(identity.name()).or_insert((identity.auth(), failure, Vec::new())).2.push(pool);
            }
        }
    }
    let node = app.node.to_str().unwrap_or_default();
    let availability = Availability::new(app);
    let finding = |(name, (auth, RenewalFailure { why, left }, pools)): (String, (Auth, _, Vec<&Pool>))| {
        let models: BTreeSet<&str> = pools.iter().map(|pool| &*pool.label).collect();
        let models = models.into_iter().collect::<Vec<_>>().join(", ");
        let impact = availability.impact(&pools, None);
        let (what, hits) = match left {
            Some(left) if left.as_secs() < 100 * 3_600 => (
                format!("node {node} cannot renew its token of {name}: {why}"),
                format!("nobody yet; in {} min, when the token ends, calls of {models} there", left.as_secs() / 60),
            ),
            Some(_) => (
                format!("node {node} cannot read its keys of {name} again: {why}"),
                "nobody: it keeps those of before".to_owned(),
            ),
            None => (format!("node {node} has no token of {name}: {why}"), format!("at node {node}, {impact}")),
        };
        let page = match auth {
            Auth::Google => "vertex",
            Auth::Azure => "azure",
            Auth::Aws | Auth::Key => "bedrock",
        };
        let next = format!("mend what the cloud says, by docs/clouds/{page}.md; it is asked again within 30 s");
        let is_critical = left.is_none() && impact.is_outage();
        found("cloud_token", &format!("{name} at node {node}"), is_critical, [what, hits, next])
    };
    failing.into_iter().map(finding).collect()
}
