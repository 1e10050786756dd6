//! Validates the parents of teams, and orders the steps so that the teams form a valid tree after each step.

use super::entries::{Rejections, Section, Settings, Step};
use crate::error::AdminError;
use admin_api::JsonObject;
use ledger::model::ANCESTORS_MAX;
use serde_json::Value;
use std::cmp::Reverse;
use std::collections::HashMap;

/// The name of each team's parent, by the team's name.
struct Tree(HashMap<String, Option<String>>);

impl Tree {
    fn new(settings: &Settings) -> Self {
        let teams = settings.entries(Section::Teams);
        Self(teams.map(|(name, team)| (name.clone(), parent_of(&team.fields).map(str::to_owned))).collect())
    }

    /// Returns the teams above `team`, starting with its parent. A cycle yields one more than [`ANCESTORS_MAX`].
    fn ancestors<'a>(&'a self, team: &'a str) -> impl Iterator<Item = &'a str> {
        std::iter::successors(Some(team), move |team| self.0.get(*team)?.as_deref()).skip(1).take(ANCESTORS_MAX + 1)
    }

    /// Applies a step that creates or updates a team. Returns `false`, without a change, if it would be rejected.
    fn try_apply(&mut self, step: &Step) -> bool {
        let parent = step.after.as_ref().and_then(parent_of);
        if let Some(parent) = parent.filter(|_| step.changes("parent")) {
            let distance = |team: &String| Some(self.ancestors(team).position(|above| above == step.name)? + 1);
            let levels_below = step.before.as_ref().and_then(|_| self.0.keys().filter_map(distance).max()).unwrap_or(0);
            if !self.0.contains_key(parent)
                || self.ancestors(parent).any(|above| above == step.name)
                || self.ancestors(parent).count() + levels_below >= ANCESTORS_MAX
            {
                return false;
            }
        }
        self.0.insert(step.name.clone(), parent.map(str::to_owned));
        true
    }
}

fn parent_of(fields: &JsonObject) -> Option<&str> {
    fields.get("parent").and_then(Value::as_str)
}

/// Rejects each team that is in a cycle or has too many levels above it.
pub(super) fn check(settings: &Settings, rejections: &mut Rejections) {
    let tree = Tree::new(settings);
    let problem = format!(
        "Teams can have at most {} levels, and a team cannot be its own ancestor. Change `parent`.",
        ANCESTORS_MAX + 1
    );
    for (name, _) in settings.entries(Section::Teams).filter(|(name, _)| tree.ancestors(name).count() > ANCESTORS_MAX) {
        rejections.insert((Section::Teams, name.clone()), AdminError::invalid("parent", problem.clone()));
    }
}

/// Returns the `steps` of the teams section in an order in which each is valid. Deletions come last, subteams first.
pub(super) fn order(current: &Settings, steps: Vec<Step>) -> Vec<Step> {
    let mut tree = Tree::new(current);
    let (mut deletions, mut waiting): (Vec<Step>, Vec<Step>) = steps.into_iter().partition(|step| step.after.is_none());
    let mut ordered = Vec::new();
    while !waiting.is_empty() {
        let (ready, blocked): (Vec<Step>, Vec<Step>) = waiting.into_iter().partition(|step| tree.try_apply(step));
        waiting = blocked;
        if !ready.is_empty() {
            ordered.extend(ready);
            continue;
        }
        // A deletion cannot be undone, so it must wait. Its team leaves the parent early to make room for the move.
        let is_blocking =
            |step: &&Step| tree.ancestors(&step.name).any(|above| waiting.iter().any(|moved| moved.name == above));
        let Some(deletion) = deletions.iter().find(is_blocking) else { break };
        let mut fields = deletion.before.clone().unwrap_or_default();
        fields.remove("parent");
        tree.0.insert(deletion.name.clone(), None);
        ordered.push(Step { after: Some(fields), ..deletion.clone() });
    }
    deletions.sort_by_key(|step| Reverse(tree.ancestors(&step.name).count()));
    // Steps are still waiting only if the final tree is invalid.
    ordered.into_iter().chain(waiting).chain(deletions).collect()
}
