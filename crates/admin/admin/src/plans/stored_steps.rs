//! Converts steps to and from their stored form, which has IDs instead of names and digests instead of secrets.

use super::entries::{Section, Step};
use super::guardrails::digest_secrets;
use super::references::Directory;
use crate::error::AdminError;
use crate::state::Admin;
use admin_api::JsonObject;
use serde::{Deserialize, Serialize};
use serde_json::json;
use store::db::config_plans::{StoredPlan, StoredStep};
use store::error::StoreError;
use store::identity::Source;

#[derive(Serialize, Deserialize)]
struct Body {
    before: Option<JsonObject>,
    after: Option<JsonObject>,
    /// The origin and the row of the source that an import replaced.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    source: Option<(String, String)>,
}

/// Returns the stored form of an entry.
pub(super) fn encode_fields(section: Section, fields: &JsonObject, directory: &Directory) -> JsonObject {
    let mut fields = fields.clone();
    directory.use_ids(section, &mut fields);
    if section == Section::Guardrails {
        digest_secrets(&mut fields);
    }
    fields
}

pub(super) fn encode(position: usize, step: &Step, directory: &Directory) -> StoredStep {
    let [before, after] =
        [&step.before, &step.after].map(|fields| Some(encode_fields(step.section, fields.as_ref()?, directory)));
    let source = step.replaced_source.clone().map(|source| (source.origin, source.imported_json));
    StoredStep {
        position: position as u64,
        section: step.section.name().to_owned(),
        name: step.name.clone(),
        subject: step.id,
        body: json!(Body { before, after, source }).to_string(),
    }
}

fn decode(stored: &StoredStep) -> Result<Step, AdminError> {
    let section = Section::ALL.into_iter().find(|section| section.name() == stored.section);
    let Some((section, Body { before, after, source })) = section.zip(serde_json::from_str(&stored.body).ok()) else {
        let problem = "A later release stored this plan. Send the request to an upgraded node.".to_owned();
        return Err(AdminError::Conflict { field: "plan".to_owned(), problem });
    };
    let replaced_source = source.map(|(origin, imported_json)| Source { origin, imported_json });
    Ok(Step { section, name: stored.name.clone(), id: stored.subject, before, after, replaced_source })
}

/// Returns the steps of a plan, in order.
pub(super) async fn load(admin: &Admin, plan: &StoredPlan) -> Result<Vec<Step>, AdminError> {
    query(admin, admin.identity.database().plan_steps(plan.id)).await?.iter().map(decode).collect()
}

/// Runs a database operation, and fails early if the database is unavailable.
pub(super) async fn query<T: Send>(
    admin: &Admin,
    operation: impl Future<Output = sqlx::Result<T>> + Send,
) -> Result<T, AdminError> {
    Ok(admin.identity.run_while_up(operation).await.map_err(StoreError::from)?)
}
