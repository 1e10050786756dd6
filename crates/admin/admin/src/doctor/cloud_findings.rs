//! Findings about cloud access tokens that cannot be renewed. A failure is reported while the old token is still valid.

use crate::doctor::findings::{KeyedFinding, new_finding};
use crate::doctor::impact::{Availability, token_failure};
use crate::format::elapsed;
use engine::App;
use engine::routing::Pool;
use engine::routing::cloud::RenewalFailure;
use gateway_config::Auth;
use std::collections::{BTreeMap, BTreeSet};

/// Returns one `doctor` finding for each cloud provider identity whose access token this node failed to renew on the
/// last attempt.
pub(crate) fn check_cloud_tokens(app: &App) -> Vec<KeyedFinding> {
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
    let finding = |(name, (auth, RenewalFailure { message: why, remaining_lifetime: left }, pools)): (
        String,
        (Auth, _, Vec<&Pool>),
    )| {
        let models: BTreeSet<&str> = pools.iter().map(|pool| &*pool.label).collect();
        let models = models.into_iter().collect::<Vec<_>>().join(", ");
        let impact = availability.impact(&pools, None);
        let (summary, impact_text) = match left {
            Some(left) if left.as_secs() < 100 * 3_600 => (
                format!("Node {node} cannot renew its access token for {name}: {why}"),
                format!(
                    "None yet. When the token expires in {}, this node will be unable to use it for these models: \
                     {models}",
                    elapsed(left)
                ),
            ),
            Some(_) => (
                format!("Node {node} cannot reload its credentials for {name}: {why}"),
                "None. The node continues to use the previous credentials".to_owned(),
            ),
            None => (format!("Node {node} has no access token for {name}: {why}"), format!("On node {node}, {impact}")),
        };
        let page = match auth {
            Auth::Google => "vertex-ai",
            Auth::Azure => "azure",
            Auth::Aws | Auth::Key => "bedrock",
        };
        let next = format!(
            "Fix the error that the cloud provider returned (see docs/providers/{page}.md). The node retries within \
             30 s"
        );
        let is_critical = left.is_none() && impact.is_outage();
        new_finding("cloud_token", &format!("{name} at node {node}"), is_critical, [summary, impact_text, next])
    };
    failing.into_iter().map(finding).collect()
}
