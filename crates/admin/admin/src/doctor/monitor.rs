//! Periodically checks this node for problems.

use crate::doctor::cloud_findings::of_clouds;
use crate::doctor::findings::{self, Found, named};
use crate::doctor::provider_findings::of_providers;
use crate::doctor::replica_findings::of_replicas;
use engine::App;
use jobs::{Job, Schedule};
use ledger::model::Scope;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use store::format::word;

const LOOK_EVERY: Duration = Duration::from_secs(2);

/// Starts the job that updates this node's findings.
pub(crate) fn start(app: &Arc<App>) {
    app.jobs().schedule(Job::new("diagnostics"), Schedule::every(LOOK_EVERY), app.clone(), |app| {
        look(app);
        Box::pin(async { Ok(()) })
    });
}

/// Checks for problems now and records the findings.
pub(crate) fn look(app: &App) {
    let mut all = findings::of_itself(app);
    all.extend(of_providers(app));
    all.extend(of_clouds(app));
    all.extend(of_replicas(app));
    all.extend(crate::doctor::job_findings::findings(app));
    app.findings.update(all, base::clock::wall_us());
}

/// Returns this node's current findings, with the names of the affected tenants filled in.
pub(crate) async fn found_here(app: &App) -> Vec<Found> {
    look(app);
    let mut found = app.findings.table();
    let scopes: BTreeSet<Scope> = found.iter().filter_map(|(_, finding)| finding.of).collect();
    let names = app.identity.names(&scopes.into_iter().collect::<Vec<_>>()).await;
    for (_, finding) in &mut found {
        let Some(scope) = finding.of else { continue };
        let name = named(scope, names.get(&scope));
        let subject = findings::described(scope, names.get(&scope));
        for text in [&mut finding.what, &mut finding.hits] {
            *text = crate::format::capitalized(&text.replace("{}", &subject));
        }
        finding.next = finding.next.replace("{}", &word(&name));
    }
    found
}
