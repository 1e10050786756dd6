//! Completes the command tree for `--help`: command groups, confirmation options and required roles.

use super::{guesses, required_roles, short_help};
use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{Arg, ArgMatches, Command, CommandFactory};
use std::ffi::OsString;

/// The top-level commands by help heading, in the order shown.
pub(super) const GROUPS: &[(&str, &[&str])] = &[
    (
        "Models and access",
        &["model", "provider", "catalog", "mcp", "key", "team", "user", "guardrail", "cache", "batch"],
    ),
    ("Limits and spend", &["budget", "profile", "schedule", "session", "usage", "preview", "advise", "impact"]),
    ("Monitoring", &["status", "doctor", "top", "stats", "logs", "why", "capture", "audit", "alert"]),
    ("Administration", &["init", "config", "import", "cluster", "database", "events", "marketplace"]),
    ("Your account", &["login", "logout", "me"]),
    ("Other commands", &["bench", "telemetry", "completions"]),
];

/// The top-level commands that only `gateway help all` lists.
#[rustfmt::skip]
const UNCOMMON_COMMANDS: &[&str] = &[
    "catalog", "cache", "profile", "schedule", "advise", "impact", "top", "capture", "database", "events",
    "marketplace", "logout", "bench", "telemetry", "completions",
];

/// The commands that ask the user for confirmation through `Context::confirm`. The `--yes` and `--confirm` options are
/// shown only in the help of these commands.
const PROMPTING_COMMANDS: &[&str] = &[
    "cluster fence",
    "cluster recover",
    "cluster remove",
    "cluster upgrade finalize",
    "guardrail delete",
    "impact",
    "key delete",
    "mcp accept",
    "mcp delete",
    "mcp import",
    "me revoke-key",
    "model delete",
    "model limits delete",
    "model target delete",
    "team delete",
    "usage close",
    "user delete",
    "user forget",
    "user sync",
    "user unlink",
];

/// Builds the clap command definition with the complete help: grouped top-level commands, confirmation options and
/// required roles.
pub(super) fn command() -> Command {
    let root = crate::Command::command();
    let confirmation: Vec<Arg> = root
        .get_arguments()
        .filter(|arg| matches!(arg.get_long(), Some("yes" | "confirm")))
        .map(|arg| arg.clone().hide(false).help_heading("Confirmation"))
        .collect();
    let template = template(&root, UNCOMMON_COMMANDS);
    let complete = |leaf: Command, path: &str| {
        // clap does not propagate a global option to a command that already has an option with the same ID.
        let leaf = if PROMPTING_COMMANDS.contains(&path) { leaf.args(confirmation.clone()) } else { leaf };
        required_roles::with_required_role(leaf, path)
    };
    map_leaves(root, "", &complete).help_template(template)
}

/// Parses the process arguments.
pub(super) fn parse(arguments: &[OsString], version: &'static str) -> Result<ArgMatches, clap::Error> {
    let words: Vec<&str> = arguments.iter().skip(1).filter_map(|word| word.to_str()).collect();
    let mut root = command().version(version);
    if words == ["help", "all"] {
        return root.clone().help_template(template(&root, &[])).try_get_matches_from(["gateway", "--help"]);
    }
    if words.contains(&"-h") {
        root = short_help::shorten(root);
    }
    root.try_get_matches_from_mut(arguments).map_err(|mut error| {
        let command = || guesses::suggest(&root, &words).map(|command| format!("gateway {command}"));
        let unknown = error.get(ContextKind::InvalidArg).map(ToString::to_string).unwrap_or_default();
        let option = || guesses::suggest_option(&root, &words, &unknown).map(|option| format!("--{option}"));
        if matches!(error.kind(), ErrorKind::InvalidSubcommand | ErrorKind::UnknownArgument)
            && let Some(guess) = command().or_else(option)
        {
            // These parts contain clap's own suggestion, which would contradict the tip.
            for part in [ContextKind::SuggestedSubcommand, ContextKind::SuggestedArg, ContextKind::Usage] {
                error.remove(part);
            }
            let tip = format!("did you mean `{guess}`?");
            error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![tip.into()]));
        }
        error
    })
}

/// Applies `change` to every leaf command in the tree. `change` also receives the command's path, e.g.
/// `model limits update`.
fn map_leaves(command: Command, path: &str, change: &dyn Fn(Command, &str) -> Command) -> Command {
    if !command.has_subcommands() {
        return change(command, path);
    }
    command.mut_subcommands(|child| {
        let path = child_path(path, child.get_name());
        map_leaves(child, &path, change)
    })
}

/// Returns the path of the subcommand `name` of the command at `path`, e.g. `key create`. The root command's path is
/// empty.
pub(super) fn child_path(path: &str, name: &str) -> String {
    if path.is_empty() { name.to_owned() } else { format!("{path} {name}") }
}

/// Returns whether `path` is the command `parent` or one of its subcommands.
pub(super) fn is_within(path: &str, parent: &str) -> bool {
    path.strip_prefix(parent).is_some_and(|rest| rest.is_empty() || rest.starts_with(' '))
}

/// Returns the path of the command that the arguments in `words` invoke, e.g. `model limits update`.
pub(super) fn resolve(words: &[&str]) -> String {
    let root = crate::Command::command();
    let mut command = &root;
    let mut path = String::new();
    for word in words {
        let Some(child) = command.find_subcommand(*word) else { break };
        path = child_path(&path, child.get_name());
        command = child;
    }
    path
}

/// Returns the template of the top-level help. clap cannot group subcommands, so the template lists them.
fn template(root: &Command, omitted: &[&str]) -> String {
    let heading = root.get_styles().get_header();
    let literal = root.get_styles().get_literal();
    let width = root.get_subcommands().map(|command| command.get_name().len()).max().unwrap_or(0);
    let mut lines = vec!["{about-with-newline}\n{usage-heading} {usage}".to_owned()];
    for (title, names) in GROUPS.iter().filter(|(_, names)| names.iter().any(|name| !omitted.contains(name))) {
        lines.push(format!("\n{heading}{title}:{heading:#}"));
        for command in
            names.iter().filter(|name| !omitted.contains(name)).filter_map(|name| root.find_subcommand(*name))
        {
            let name = command.get_name();
            let about =
                command.get_about().map(|about| short_help::first_sentence(&about.to_string())).unwrap_or_default();
            lines.push(format!("  {literal}{name:width$}{literal:#}  {about}"));
        }
    }
    if !omitted.is_empty() {
        lines.push(format!("\nRun `gateway help all` to see {} more commands.", omitted.len()));
    }
    lines.push(format!("\n{heading}{}:{heading:#}\n{{options}}{{after-help}}", crate::GLOBAL_HEADING));
    lines.join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::FromArgMatches;

    fn help_of(path: &str) -> String {
        let words = ["gateway"].into_iter().chain(path.split_whitespace()).chain(["--help"]);
        command().try_get_matches_from(words).unwrap_err().to_string()
    }

    #[test]
    fn every_visible_command_is_in_exactly_one_group() {
        let root = command();
        let visible = root.get_subcommands().filter(|command| !command.is_hide_set());
        let mut visible: Vec<&str> = visible.map(Command::get_name).collect();
        let mut grouped: Vec<&str> = GROUPS.iter().flat_map(|(_, names)| names.iter().copied()).collect();
        visible.sort_unstable();
        grouped.sort_unstable();
        assert_eq!(visible, grouped);
    }

    #[test]
    fn the_top_level_help_shows_groups_and_only_common_commands() {
        let help = help_of("");
        assert!(help.contains("Models and access:\n  model ") && help.contains("--endpoint"), "{help}");
        assert!(!help.contains("\n  bench ") && !help.contains("--confirm"), "{help}");
        let all = parse(&["gateway", "help", "all"].map(Into::into), "1").unwrap_err().to_string();
        let names = || GROUPS.iter().flat_map(|(_, names)| *names).map(|name| format!("\n  {name} "));
        assert!(names().filter(|name| help.contains(name)).count() <= 25 && names().all(|name| all.contains(&name)));
    }

    #[test]
    fn confirmation_options_are_shown_only_on_commands_that_prompt() {
        for path in PROMPTING_COMMANDS {
            assert!(help_of(path).contains("--confirm <VALUE>"), "{path}");
        }
        assert!(!help_of("key list").contains("--confirm"));
    }

    #[test]
    fn confirmation_options_are_accepted_everywhere() {
        let global = |line: &str| {
            let matches = command().try_get_matches_from(line.split(' ')).unwrap();
            crate::Command::from_arg_matches(&matches).unwrap().global
        };
        for line in ["gateway --yes model delete m", "gateway model delete m --yes", "gateway key list --yes"] {
            assert!(global(line).yes, "{line}");
        }
        for line in
            ["gateway --confirm m model delete m", "gateway model delete m --confirm m", "gateway status --confirm m"]
        {
            assert_eq!(global(line).confirm.as_deref(), Some("m"), "{line}");
        }
        assert!(!global("gateway model delete m").yes);
    }
}
