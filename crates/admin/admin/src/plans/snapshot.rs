//! Reads the current entries of all sections.

use super::entries::{Section, Settings};
use super::references::Directory;
use super::{capacity, guardrails, prices, tenants};
use crate::error::AdminError;
use crate::state::Admin;
use admin_api::JsonObject;

/// Returns the cluster's settings, as far as this node knows them.
pub(super) async fn read(admin: &Admin) -> Result<Settings, AdminError> {
    let mut settings = Settings::default();
    tenants::read(admin, &mut settings).await?;
    prices::read(admin, &mut settings).await?;
    capacity::read(admin, &mut settings).await?;
    super::alerts::read(admin, &mut settings).await?;
    super::mcp::read(admin, &mut settings).await?;
    guardrails::read(admin, &mut settings).await;
    let directory = Directory::new(&settings);
    for section in Section::ALL {
        settings.entries_mut(section).retain(|_, entry| {
            // A reference to a deleted object has no effect.
            let is_unchanged = directory.use_names(section, &mut entry.fields).is_empty();
            is_unchanged || entry.id.is_some() || has_effect(section, &entry.fields)
        });
    }
    Ok(settings)
}

/// Waits until this node has the cluster's latest settings.
pub(super) async fn catch_up(admin: &Admin) -> Result<(), AdminError> {
    if !admin.capacity.leader().catch_up().await {
        return Err(AdminError::Unavailable("a majority of the group".to_owned()));
    }
    admin.settings.rules.documents().catch_up().await;
    admin.settings.models.documents().catch_up().await;
    Ok(())
}

/// Returns the cluster's latest settings.
pub(super) async fn read_latest(admin: &Admin) -> Result<Settings, AdminError> {
    catch_up(admin).await?;
    read(admin).await
}

/// Returns whether an entry still does something after references were removed from it.
pub(super) fn has_effect(section: Section, fields: &JsonObject) -> bool {
    if section == Section::Schedules { fields.contains_key("set") } else { !fields.is_empty() }
}

/// Returns an entry without its secrets.
pub(super) fn redacted(section: Section, fields: &JsonObject) -> JsonObject {
    let mut fields = fields.clone();
    if section == Section::Guardrails {
        guardrails::redact_entry(&mut fields);
    }
    fields
}
