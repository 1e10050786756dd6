//! Runs steps, each through the code of its section.

use super::author::Author;
use super::entries::{Section, Settings, Step, entry_error, is_transient};
use super::references::{Directory, TENANT_SECTIONS};
use super::target::Target;
use super::{capacity, guardrails, prices, tenants};
use crate::error::AdminError;
use crate::input::validation::parse;
use crate::limits::model_limits::FileDeclarations;
use crate::routes::spend::builtin_prices;
use ledger::model::{KeyId, Scope};
use store::identity::{ImportEntry, PAGE_SIZE};

/// Changes the cluster's settings to a target.
pub(super) struct Writer<'a> {
    author: &'a Author,
    current: &'a Settings,
    target: &'a Target,
    declarations: FileDeclarations,
    directory: Directory,
}

/// Returns whether two consecutive steps can belong to the same call of [`Writer::write`].
pub(super) fn run_together(one: &Step, other: &Step) -> bool {
    [Step::is_guardrail, Step::writes_tenant].iter().any(|is_kind| is_kind(one) && is_kind(other))
}

impl<'a> Writer<'a> {
    /// Creates a writer. The models must already have their final settings.
    pub(super) fn new(author: &'a Author, current: &'a Settings, target: &'a Target) -> Self {
        let directory = Directory::new(current).with_ids(&target.settings);
        Self { author, current, target, declarations: capacity::file_declarations(&author.admin), directory }
    }

    /// Runs one step, or several steps that [`run_together`].
    pub(super) async fn write(&self, steps: &[Step]) -> Result<(), AdminError> {
        let author = self.author;
        let Some(step) = steps.first() else { return Ok(()) };
        if step.writes_tenant() {
            return Box::pin(tenants::Writer::new(author, self.target, &self.directory).write(steps)).await;
        }
        let result = match step.section {
            Section::Guardrails | Section::GuardrailSettings => {
                return guardrails::write(author, steps, &self.directory).await;
            }
            Section::Profiles => tenants::write_profile(author, step).await,
            Section::Teams | Section::Users | Section::Keys => Box::pin(self.delete_tenant(step)).await,
            Section::ModelLimits => capacity::write_model_limits(author, &self.declarations, step).await,
            Section::Prices => prices::write(author, step, self.target.options.get(&step.place())).await,
            Section::BuiltinPrices => {
                // Sending an unchanged setting would record a decision that nobody has made.
                let mut changed = step.after.clone().unwrap_or_default();
                changed.retain(|field, _| step.changes(field));
                builtin_prices::apply(&author.admin, &author.principal, parse(changed)?).await.map(drop)
            }
            Section::Reservations => capacity::write_reservations(author, step).await,
            Section::Schedules => capacity::write_schedule(author, step).await,
            Section::AlertDestinations | Section::AlertRules => super::alerts::write(author, step).await,
            Section::McpServers => super::mcp::write(author, step).await,
        };
        result.map_err(|error| entry_error(step.section, &step.name, error))
    }

    async fn delete_tenant(&self, step: &Step) -> Result<(), AdminError> {
        if let Some(scope) = step.scope().filter(|scope| self.target.undone_imports.contains(&scope.id)) {
            let secrets = (step.section == Section::Keys).then_some(ImportEntry::ReleaseSecrets(KeyId(scope.id)));
            self.import(&Vec::from_iter(secrets.into_iter().chain([ImportEntry::Source(scope, None)]))).await?;
        }
        tenants::delete_tenant(self.author, step).await
    }

    /// Stores the new sources of the objects that existed before the plan, including those without a step.
    pub(super) async fn write_sources(&self) -> Result<(), AdminError> {
        let mut changes = Vec::new();
        for section in TENANT_SECTIONS {
            for (name, entry) in self.target.settings.entries(section) {
                let old = self.current.get(section, name).filter(|old| old.source != entry.source);
                let scope = section.scope_kind().zip(old.and_then(|old| old.id)).map(|(kind, id)| Scope { kind, id });
                changes.extend(scope.map(|scope| ImportEntry::Source(scope, entry.source.clone())));
            }
        }
        self.import(&changes).await
    }

    async fn import(&self, changes: &[ImportEntry]) -> Result<(), AdminError> {
        let Author { admin, principal } = self.author;
        for chunk in changes.chunks(PAGE_SIZE as usize) {
            admin.identity.import(chunk, &principal.actor).await.map_err(|(_, error)| error)?;
        }
        Ok(())
    }

    /// Runs all `steps`, and returns the errors of those that are rejected. Stops only at an error that can go away.
    pub(super) async fn write_all(&self, steps: &[Step]) -> Result<Vec<String>, AdminError> {
        let mut rejections = Vec::new();
        // In a shared transaction, one rejected team, user or key would keep the others from changing.
        for group in steps.chunk_by(|one, other| one.is_guardrail() && other.is_guardrail()) {
            match self.write(group).await {
                Ok(()) => {}
                Err(error) if is_transient(&error) => return Err(error),
                Err(error) => rejections.push(error.to_string()),
            }
        }
        Ok(rejections)
    }
}
