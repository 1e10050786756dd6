//! Validates a change to the models, and describes its problems to the admin who made it.

use crate::error::AdminError;
use crate::format::{capitalize, ensure_period};
use gateway_config::{AddedModels, Config, Problem};

/// The verbs that mark a validation message as lacking a subject, e.g. "must be a number". Such a message is turned
/// into a sentence by prefixing the setting's name.
const VERBS: [&str; 8] = ["must ", "is ", "can ", "cannot ", "requires ", "contains ", "uses ", "refers "];

const NAME_CHARS_MAX: usize = 200;

/// Validates a change from `before` to `after` in the models added at runtime, with the same rules that apply to a
/// configuration file. Problems that already existed before the change are ignored.
pub(crate) fn check(file: &Config, before: &AddedModels, after: &AddedModels) -> Result<(), AdminError> {
    let new_models = after.models.keys().filter(|name| !before.models.contains_key(*name));
    let new_aliases = after.aliases.keys().filter(|name| !before.aliases.contains_key(*name));
    if new_models.chain(new_aliases).any(|name| name.chars().count() > NAME_CHARS_MAX) {
        let problem = format!("The name of a model or an alias can have at most {NAME_CHARS_MAX} characters.");
        return Err(AdminError::invalid("name", problem));
    }
    let Some(problem) = new_problems(file, before, after).next() else { return Ok(()) };
    let mut deleted = before.models.keys().filter(|name| !after.models.contains_key(*name));
    let in_use = deleted.find(|name| problem.message.starts_with(&format!("refers to model \"{name}\"")));
    Err(AdminError::invalid(&problem.key, describe(&problem, in_use.map(String::as_str))))
}

/// Returns the aliases and models whose references a change from `before` to `after` would break. Each item is the
/// configuration key of the reference and a description, e.g. `alias "best"`.
pub(crate) fn broken_references(file: &Config, before: &AddedModels, after: &AddedModels) -> Vec<(String, String)> {
    let references = new_problems(file, before, after).filter(|problem| problem.message.starts_with("refers to model"));
    let describe_referrer = |Problem { key, .. }| {
        let (kind, name, setting) = split_key(&key)?;
        let location = if setting.is_empty() { String::new() } else { format!(" (in `{setting}`)") };
        let referrer = format!("{kind} \"{name}\"{location}");
        Some((key, referrer))
    };
    references.filter_map(describe_referrer).collect()
}

/// Returns the validation problems that a change from `before` to `after` introduces.
fn new_problems(file: &Config, before: &AddedModels, after: &AddedModels) -> impl Iterator<Item = Problem> + use<> {
    let problems = |added: &AddedModels| {
        let (served, mut problems) = file.with_added_models(added);
        problems.extend(served.validate());
        // A file may be halfway through an edit, so an alias without a model is only a warning there.
        problems.extend(served.warnings().into_iter().filter(|advice| advice.key.starts_with("aliases.")));
        problems
    };
    let found = problems(after);
    let known = if found.is_empty() { Vec::new() } else { problems(before) };
    found.into_iter().filter(move |problem| !known.contains(problem))
}

/// Splits a configuration key into the kind of object (`model` or `alias`), its name, and the path of the setting.
/// Returns `None` if the key belongs to neither a model nor an alias.
fn split_key(key: &str) -> Option<(&'static str, &str, &str)> {
    let tables = [("provider.local.", "model"), ("aliases.", "alias")];
    let (kind, path) = tables.into_iter().find_map(|(table, kind)| Some((kind, key.strip_prefix(table)?)))?;
    let (name, setting) = match path.strip_prefix('"') {
        Some(quoted) => quoted.rsplit_once('"').map(|(name, rest)| (name, rest.trim_start_matches('.'))),
        None => path.split_once('.').filter(|_| kind == "model"),
    }
    .unwrap_or((path, ""));
    Some((kind, name, setting))
}

/// Formats a validation problem as an error message for the admin. The message names the model or alias that has the
/// problem, which may not be the one that the admin edited.
///
/// If the problem is a remaining reference to a model that the change deletes, `in_use` is the name of that model.
fn describe(Problem { key, message }: &Problem, in_use: Option<&str>) -> String {
    let Some((kind, name, setting)) = split_key(key) else { return message.clone() };
    if let Some(deleted) = in_use {
        let location = if setting.is_empty() { String::new() } else { format!(" in `{setting}`") };
        return format!(
            "Cannot delete model \"{deleted}\", because {kind} \"{name}\" refers to it{location}. Update or delete that \
             {kind} first."
        );
    }
    let cause = match (setting, VERBS.iter().any(|verb| message.starts_with(verb))) {
        ("", true) => format!("It {message}"),
        ("", false) => capitalize(message),
        (_, true) => format!("`{setting}` {message}"),
        (_, false) => format!("Check `{setting}`: {message}"),
    };
    ensure_period(&format!("This change would make {kind} \"{name}\" invalid, so it was not saved. {cause}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_problem_names_its_model_or_alias() {
        for (key, message, expected) in [
            (
                "provider.local.big.fallback",
                "refers to x",
                "model \"big\" invalid, so it was not saved. `fallback` refers to x.",
            ),
            (
                "provider.local.\"gpt-4.1\".targets[2].weight",
                "must be 1",
                "model \"gpt-4.1\" invalid, so it was not saved. `targets[2].weight` must be 1.",
            ),
            (
                "provider.local.a.api_key",
                "the file is empty",
                "model \"a\" invalid, so it was not saved. Check `api_key`: the file is empty.",
            ),
            ("aliases.best", "refers to x", "alias \"best\" invalid, so it was not saved. It refers to x."),
        ] {
            let described = describe(&Problem::new(key, message), None);
            assert_eq!(described, format!("This change would make {expected}"));
        }
        assert_eq!(describe(&Problem::new("http.listen", "is required"), None), "is required");
    }
}
