//! `gateway doctor --production`: shows the results of the production checklist, with a fix for each failure.

use crate::Context;
use crate::failure::Failure;
use crate::output::{sanitize, table};
use admin_api::diagnostics::production::{self, FAILED, PASSED, ProductionCheck};
use std::time::Duration;

/// The time that a node can need for the checklist, which includes every node's passphrase command.
const CHECK_TIMEOUT: Duration = Duration::from_secs(20);

/// The status of a check that is listed in `--skip`.
const SKIPPED: &str = "skipped";

/// Prints every check, and fails with exit code 3 unless each one has passed or is listed in `skipped`.
pub(crate) async fn run(context: &Context, skipped: &[String]) -> Result<(), Failure> {
    let client = context.client.with_min_timeout(CHECK_TIMEOUT);
    let report = client.call(production::CHECK.request()).await?;
    let mut checks = report.into_inner().checks;
    if let Some(unknown) = skipped.iter().find(|id| checks.iter().all(|check| check.id != **id)) {
        let known = sanitize(&checks.iter().map(|check| check.id.as_str()).collect::<Vec<_>>().join(", "));
        return Err(Failure::Usage(format!(
            "`--skip` lists the unknown check \"{unknown}\". The checks are: {known}."
        )));
    }
    for check in checks.iter_mut().filter(|check| skipped.contains(&check.id)) {
        check.status = SKIPPED.to_owned();
    }
    context.output.show(&checks, |checks| render(checks))?;
    let failed = checks.iter().filter(|check| check.status == FAILED).count();
    let unchecked = checks.iter().filter(|check| needs_action(check)).count() - failed;
    let total = checks.len();
    Err(Failure::Unhealthy(match (failed, unchecked) {
        (0, 0) => return Ok(()),
        (_, 0) => format!("{failed} of {total} production checks failed."),
        (0, _) => format!("{unchecked} of {total} production checks could not be completed."),
        _ => format!("{failed} of {total} production checks failed, and {unchecked} could not be completed."),
    }))
}

/// Returns whether a check causes exit code 3. A status from a later release does too.
fn needs_action(check: &ProductionCheck) -> bool {
    ![PASSED, SKIPPED].contains(&check.status.as_str())
}

/// Lists the checks that need no action in a table. The other checks follow, so that their fixes stay on the screen.
fn render(checks: &[ProductionCheck]) -> String {
    let (open, done): (Vec<_>, Vec<_>) = checks.iter().partition(|check| needs_action(check));
    let rows = done.iter().map(|check| [&check.status, &check.id, &check.detail].map(|text| sanitize(text)));
    let summary = (!done.is_empty()).then(|| table(&[], rows));
    let details = open.iter().map(|check| {
        let status = sanitize(&check.status).replace('_', " ");
        let fix = sanitize(check.fix.as_deref().unwrap_or_default());
        format!("{status}  {}\n  {}\n  Fix: {fix}", sanitize(&check.id), sanitize(&check.detail))
    });
    summary.into_iter().chain(details).collect::<Vec<_>>().join("\n\n")
}
