//! The part of a plan that changes models and aliases. It can contain provider API keys, so it is never stored.

use super::author::Author;
use super::later_edits;
use super::planner::Document;
use crate::error::AdminError;
use crate::limits::model_limits::{EditPlan, SpecifiedKeys, with_current_limits};
use crate::settings::model_documents::{Edit, ModelEdit};
use crate::state::Admin;
use admin_api::models::config::ConfigOutcome;
use engine::routing::ServedConfig;
use gateway_config::AddedModels;
use std::sync::Arc;

/// A change to the models and aliases.
pub(super) struct ModelRequest {
    edit: Edit,
    specified_keys: SpecifiedKeys,
    /// The action and the object in the audit log.
    audit: (&'static str, String),
}

impl ModelRequest {
    /// Returns the request that sets and deletes the models and aliases of `document`, and keeps all others.
    pub(super) async fn for_document(admin: &Admin, document: &Document) -> Result<Self, AdminError> {
        let mut kept = admin.app.pools.served_config().added.clone();
        kept.models.retain(|name, _| !document.deleted_models.contains(name));
        kept.aliases.retain(|name, _| !document.deleted_aliases.contains(name));
        let ModelEdit { edit, specified_keys } =
            super::replacement(admin, kept, document.models.clone(), document.aliases.clone()).await?;
        Ok(Self { edit, specified_keys, audit: ("config.apply", "all".to_owned()) })
    }

    /// Returns the request that restores the models and aliases of `version`.
    pub(super) async fn restore(admin: &Admin, version: u64) -> Self {
        Self::rollback(super::restoration(admin, version).await, version)
    }

    /// Returns the request that undoes only the change that came after `version`, and notes on the later edits that it
    /// keeps.
    pub(super) async fn undo(admin: &Admin, version: u64) -> Result<(Self, Vec<String>), AdminError> {
        let models = &admin.settings.models;
        let change = models.history().await.into_iter().find(|change| change.number == version + 1);
        let change = change.ok_or_else(|| super::unknown_version_error(version))?;
        let limits = models.limit_writer().clone();
        let undo = move |added: &mut AddedModels, configured: &ServedConfig| {
            let in_effect = with_current_limits(&limits, &configured.file, added);
            later_edits::undo_models(&change, &in_effect, added)
        };
        let configured = admin.app.pools.served_config();
        let notes = undo(&mut configured.added.clone(), &configured);
        let edit: Edit = Arc::new(move |added, configured| {
            undo(added, configured);
            Ok(())
        });
        Ok((Self::rollback(edit, version), notes))
    }

    fn rollback(edit: Edit, version: u64) -> Self {
        Self { edit, specified_keys: SpecifiedKeys::new(), audit: ("config.rollback", version.to_string()) }
    }

    /// Returns the configuration that this node would serve after the change.
    pub(super) fn result(&self, admin: &Admin) -> Result<ServedConfig, AdminError> {
        let before = admin.app.pools.served_config();
        let mut added = before.added.clone();
        (self.edit)(&mut added, &before)?;
        let (served, problems) = before.file.with_added_models(&added);
        Ok(ServedConfig { file: before.file.clone(), added, served, problems })
    }

    /// Returns the models of `result` with the limits that will be in effect.
    pub(super) fn in_effect(&self, admin: &Admin, result: &ServedConfig) -> AddedModels {
        let limits = admin.settings.models.limit_writer();
        let before = &admin.app.pools.served_config().added;
        let plan = EditPlan::new(limits, &result.file, before, &result.added, &self.specified_keys);
        plan.models_after(limits, &result.file, &result.added)
    }

    /// Validates the change and returns its differences, without making it.
    pub(super) async fn preview(&self, author: &Author) -> Result<ConfigOutcome, AdminError> {
        self.run(author, None).await
    }

    /// Makes the change and returns the new version. Fails if `version` is no longer the current version.
    pub(super) async fn commit(&self, author: &Author, version: u64) -> Result<u64, AdminError> {
        Ok(self.run(author, Some(version)).await?.version)
    }

    async fn run(&self, author: &Author, version: Option<u64>) -> Result<ConfigOutcome, AdminError> {
        let edit = ModelEdit { edit: self.edit.clone(), specified_keys: self.specified_keys.clone() };
        let audit = (self.audit.0, self.audit.1.as_str());
        let Author { admin, principal } = author;
        Box::pin(super::apply_edit(admin, principal.clone(), edit, version, version.is_none(), audit)).await
    }
}
