//! Reports when each SCIM directory last sent a request, and which of its requests were rejected.

use crate::error::AdminError;
use crate::input::handler::{Input, Outcome, Reply};
use crate::state::Admin;
use admin_api::access::scim::{DirectoryRejection, DirectoryStatus, ScimStatus};
use axum::extract::State;
use base::clock::wall_us;
use engine::observability::active_findings::Finding;
use store::format::rfc3339;

/// The time for which a rejection is reported.
const REPORTED_US: u64 = 24 * 3_600_000_000;

pub(crate) async fn show(State(admin): State<Admin>, _: Input) -> Outcome<ScimStatus> {
    let mut directories = Vec::new();
    for client in admin.issuers.scim_clients() {
        directories.push(status(&admin, &client.directory.issuer).await?);
    }
    Ok(Reply::ok(&ScimStatus { directories }))
}

async fn status(admin: &Admin, issuer: &str) -> Result<DirectoryStatus, AdminError> {
    let activity = admin.identity.scim_activity(issuer).await?;
    let recent = activity.rejections.into_iter().filter(|rejection| rejection.at + REPORTED_US > wall_us());
    let rejections = recent.map(|rejection| DirectoryRejection {
        at: rfc3339(rejection.at),
        request: rejection.request,
        message: rejection.message,
    });
    Ok(DirectoryStatus {
        issuer: issuer.to_owned(),
        last_request_at: activity.last_request_at.map(rfc3339),
        rejections: rejections.collect(),
    })
}

/// Returns the `gateway doctor` warnings about unusable SCIM tokens and rejected SCIM requests.
pub(crate) async fn findings(admin: &Admin) -> Result<Vec<Finding>, AdminError> {
    let mut found = Vec::new();
    for client in admin.issuers.scim_clients() {
        let issuer = &client.directory.issuer;
        let warning = |kind: &str, since: String, what: String, next: String| Finding {
            kind: kind.to_owned(),
            severity: "warning".to_owned(),
            since,
            what,
            hits: "Users who have left may still have access, and new users may have none".to_owned(),
            next,
            about: issuer.clone(),
            ..Finding::default()
        };
        if let Err(problem) = client.token_hash().await {
            let what = format!("The SCIM token of \"{issuer}\" cannot be used: {problem}");
            let next = format!("Fix `scim_token` in `[issuers.{issuer}]` on every node");
            found.push(warning("scim_token_invalid", rfc3339(wall_us()), what, next));
        }
        if let Some(DirectoryRejection { at, request, message }) = status(admin, issuer).await?.rejections.first() {
            let what = format!("A SCIM request from \"{issuer}\" was rejected ({request}). {message}");
            let next = "Fix the cause, and retry in the directory. The console's Users page lists more rejections";
            found.push(warning("scim_rejected", at.clone(), what, next.to_owned()));
        }
    }
    Ok(found)
}
