//! Rejects the deletion of a model, target or alias that other settings still refer to.

use super::{Dependent, Subject, catch_up, cluster_references};
use crate::error::AdminError;
use crate::format::join_list;
use crate::settings::model_documents::Edit;
use crate::settings::model_validation::broken_references;
use crate::state::Admin;
use gateway_config::Config;
use ledger::model::Scope;
use std::collections::{BTreeMap, BTreeSet};
use store::model_patterns::ModelPatterns;

/// The maximum number of references that an error lists.
const LISTED_MAX: usize = 20;

/// The names that a configuration serves.
struct ServedNames {
    /// The labels of models and targets.
    pools: BTreeSet<String>,
    /// The aliases and the labels of models.
    exact: BTreeSet<String>,
    /// The labels of models that contain a wildcard.
    wildcards: ModelPatterns,
}

impl ServedNames {
    fn new(config: &Config) -> Self {
        let labels = || config.pools().map(|(label, _)| label);
        let targets = config
            .pools()
            .flat_map(|(label, pool)| pool.targets.iter().map(move |target| format!("{label}@{}", target.name)));
        Self {
            pools: labels().map(str::to_owned).chain(targets).collect(),
            exact: labels().map(str::to_owned).chain(config.aliases.keys().cloned()).collect(),
            wildcards: ModelPatterns::new(labels().filter(|label| label.contains('*'))),
        }
    }

    fn contains(&self, subject: &Subject) -> bool {
        match subject {
            Subject::Tenant(_) => false,
            Subject::Pool(label) => self.pools.contains(&**label),
            Subject::ModelName(name) => {
                self.exact.contains(name) || !self.wildcards.is_empty() && self.wildcards.allows(name)
            }
        }
    }
}

/// Fails if `edit` removes a model, target or alias that another setting refers to. The error lists all of these
/// settings. `action` describes the edit in the error, e.g. `delete model "chat"`.
pub(crate) async fn check_model_edit(admin: &Admin, edit: &Edit, action: &str) -> Result<(), AdminError> {
    let (keys, referrers) = find_referrers(admin, edit).await?;
    let advice = match referrers.len() {
        0 => return Ok(()),
        1 => "refers to it. Remove that reference first",
        _ => "refer to it. Remove these references first",
    };
    let problem = format!("Cannot {action}, because {} {advice}.", join_list(&referrers, LISTED_MAX));
    Err(AdminError::invalid(keys.first().map_or("name", String::as_str), problem))
}

/// Returns a warning if `edit` removes a model, target or alias that another setting refers to.
pub(crate) async fn model_edit_warnings(admin: &Admin, edit: &Edit) -> Result<Vec<String>, AdminError> {
    let (_, referrers) = find_referrers(admin, edit).await?;
    if referrers.is_empty() {
        return Ok(Vec::new());
    }
    Ok(vec![format!("These settings still refer to a deleted model: {}.", join_list(&referrers, LISTED_MAX))])
}

/// Finds the settings that refer to a model, target or alias that `edit` removes. Returns the configuration keys of
/// those that are part of a model or alias, and the descriptions of all of them.
async fn find_referrers(admin: &Admin, edit: &Edit) -> Result<(Vec<String>, Vec<String>), AdminError> {
    if admin.file_only_models {
        // The edit is rejected for that reason when it is committed.
        return Ok(Default::default());
    }
    catch_up(admin).await;
    let configured = admin.app.pools.served_config();
    let mut added = configured.added.clone();
    edit(&mut added, &configured)?;
    let before = ServedNames::new(&configured.served);
    let after = ServedNames::new(&configured.file.with_added_models(&added).0);
    // A model without replicas has no reservations in effect, and its old reservations cannot be canceled.
    let has_replicas = |model: &str| admin.app.pools.find(model).is_some_and(|found| found.pool.replicas.is_some());
    let dependents: BTreeSet<Dependent> = cluster_references(admin)
        .into_iter()
        .filter(|(subject, _)| before.contains(subject) && !after.contains(subject))
        .map(|(_, dependent)| dependent)
        .filter(|dependent| !matches!(dependent, Dependent::Reservation { model, .. } if !has_replicas(model)))
        .collect();
    let (keys, mut referrers): (Vec<String>, Vec<String>) =
        broken_references(&configured.file, &configured.added, &added).into_iter().unzip();
    let teams: Vec<Scope> = dependents.iter().filter_map(reserving_team).take(LISTED_MAX).collect();
    let names = if teams.is_empty() { BTreeMap::new() } else { admin.identity.names(&teams).await };
    referrers.extend(dependents.iter().map(
        |dependent| match reserving_team(dependent).and_then(|team| names.get(&team)) {
            Some(team) => format!("{dependent} for team \"{team}\""),
            None => dependent.to_string(),
        },
    ));
    Ok((keys, referrers))
}

fn reserving_team(dependent: &Dependent) -> Option<Scope> {
    if let Dependent::Reservation { team, .. } = dependent { Some(*team) } else { None }
}
