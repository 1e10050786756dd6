//! Tests that keep the manual and the examples in `--help` in step with the command tree.

use crate::help::{self, GROUPS, child_path};
use clap::{Arg, Command};
use std::path::{Path, PathBuf};

const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../..");

/// Returns the CLI's complete clap command definition, with the global options copied to every subcommand.
fn command_tree() -> Command {
    let mut root = help::command().disable_help_subcommand(true);
    root.build();
    root
}

fn visible_subcommands(command: &Command) -> impl Iterator<Item = &Command> {
    command.get_subcommands().filter(|child| !child.is_hide_set())
}

fn text(styled: Option<&clap::builder::StyledStr>) -> String {
    styled.map(ToString::to_string).unwrap_or_default()
}

/// Returns each line of a shell script that starts with `gateway`, split into shell words.
fn command_lines(script: &str) -> Vec<Vec<String>> {
    let script = script.replace("\\\n", " ");
    let lines = script.lines().map(str::trim).filter(|line| line.starts_with("gateway "));
    lines.map(|line| shlex::split(&first_command(line)).unwrap_or_else(|| panic!("unclosed quote: {line}"))).collect()
}

/// Returns the first command of a shell line, up to the first pipe, redirection, separator or comment. Each `$(...)`
/// substitution is reduced to a placeholder.
fn first_command(line: &str) -> String {
    let mut kept = String::new();
    let mut quote = None;
    let mut depth = 0;
    for letter in line.chars() {
        match (letter, quote) {
            ('(', _) if depth > 0 || (kept.ends_with('$') && quote != Some('\'')) => depth += 1,
            (')', _) if depth > 0 => depth -= 1,
            _ if depth > 0 => {}
            ('|' | '&' | ';' | '<' | '>', None) => return kept.strip_suffix(" 2").unwrap_or(&kept).to_owned(),
            ('#', None) if kept.ends_with(' ') => break,
            _ => {
                if quote == Some(letter) {
                    quote = None;
                } else if quote.is_none() && matches!(letter, '"' | '\'') {
                    quote = Some(letter);
                }
                kept.push(letter);
            }
        }
    }
    kept
}

/// Checks that the command line `words` uses only the commands and options that appear in the CLI's help.
fn check_names(root: &Command, words: &[String]) -> Result<(), String> {
    let mut command = root;
    let mut words = words.iter().skip_while(|word| *word == "gateway");
    while let Some(word) = words.next() {
        if word == "--" || word == "help" {
            break;
        } else if let Some(option) = word.strip_prefix("--") {
            let name = option.split('=').next();
            let arg = command.get_arguments().find(|arg| arg.get_long() == name && !arg.is_hide_set());
            let arg = arg.ok_or_else(|| format!("`{word}` is not a visible option of `{}`", command.get_name()))?;
            if arg.get_action().takes_values() && !option.contains('=') {
                words.next();
            }
        } else if let Some(child) = visible_subcommands(command).find(|child| child.get_name() == word.as_str()) {
            command = child;
        } else if command.get_name() == "preview" {
            check_names(root, &shlex::split(word).unwrap_or_default())?;
        } else if command.has_subcommands() && word.starts_with(char::is_lowercase) {
            return Err(format!("`{word}` is not a visible subcommand of `{}`", command.get_name()));
        }
    }
    Ok(())
}

fn markdown_files(dir: &Path) -> Vec<PathBuf> {
    let paths = std::fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
    let expand = |path: PathBuf| if path.is_dir() { markdown_files(&path) } else { vec![path] };
    let files = paths.filter(|path| !path.ends_with("decisions")).flat_map(expand);
    files.filter(|path| path.extension().is_some_and(|extension| extension == "md")).collect()
}

/// Returns the contents of all `sh` code blocks in the Markdown document `page`.
fn shell_blocks(page: &str) -> String {
    let mut is_inside = false;
    let mut lines = Vec::new();
    for line in page.lines() {
        match line.trim().strip_prefix("```") {
            Some(language) => is_inside = language == "sh",
            None if is_inside => lines.push(line),
            None => {}
        }
    }
    lines.join("\n")
}

/// Escapes text for a Markdown table cell or paragraph.
fn escape_markdown(text: &str) -> String {
    let text = text.split_whitespace().collect::<Vec<_>>().join(" ").replace('|', "\\|");
    let outside_code = |(index, part): (usize, &str)| match index % 2 {
        0 => part.replace('<', "&lt;").replace('*', "\\*"),
        _ => part.to_owned(),
    };
    text.split('`').enumerate().map(outside_code).collect::<Vec<_>>().join("`")
}

/// Escapes a help text for Markdown, and adds back the final period that clap strips from doc comments.
fn ensure_period(text: &str) -> String {
    if text.is_empty() { String::new() } else { crate::failure::ensure_period(&escape_markdown(text)) }
}

fn option_row(arg: &Arg) -> String {
    let takes_value = arg.get_action().takes_values();
    let names = arg.get_value_names().unwrap_or_default().iter().map(ToString::to_string);
    let value = if takes_value { names.collect::<Vec<_>>().join(" ") } else { String::new() };
    let name = arg.get_long().map_or_else(|| value.clone(), |long| format!("--{long} {value}"));
    let mut parts = vec![ensure_period(&text(arg.get_long_help().or(arg.get_help())))];
    if takes_value {
        let values = arg.get_possible_values().into_iter().filter(|value| !value.is_hide_set());
        let values: Vec<String> = values.map(|value| format!("`{}`", value.get_name())).collect();
        if !values.is_empty() {
            parts.push(format!("Values: {}.", values.join(", ")));
        }
        let defaults = arg.get_default_values().iter().filter(|value| !value.is_empty());
        parts.extend(defaults.map(|value| format!("Default: `{}`.", value.to_string_lossy())));
    }
    parts.extend(arg.get_env().map(|name| format!("Environment variable: `{}`.", name.to_string_lossy())));
    format!("| `{}` | {} |", name.trim_end().replace('|', "\\|"), parts.join(" "))
}

/// Formats a command's arguments and options as Markdown tables, one per help heading. The global options are listed
/// only if `is_root` is true.
fn option_tables(command: &Command, is_root: bool) -> Vec<String> {
    let mut tables: Vec<(&str, Vec<String>)> = Vec::new();
    for arg in command.get_positionals().chain(command.get_arguments().filter(|arg| !arg.is_positional())) {
        let heading = if arg.is_positional() { "Arguments" } else { arg.get_help_heading().unwrap_or("Options") };
        if arg.is_hide_set() || arg.get_long() == Some("help") || (heading == crate::GLOBAL_HEADING) != is_root {
            continue;
        }
        match tables.iter().position(|(known, _)| *known == heading) {
            Some(index) => tables[index].1.push(option_row(arg)),
            None => tables.push((heading, vec![option_row(arg)])),
        }
    }
    tables
        .iter()
        .map(|(heading, rows)| format!("| {heading} | Description |\n|---|---|\n{}", rows.join("\n")))
        .collect()
}

/// Converts the text that follows a command's options in its help (clap's `after_help`) to Markdown blocks. Examples
/// become `sh` code blocks, and other indented text becomes plain code blocks.
fn notes(command: &Command) -> Vec<String> {
    let paragraph = |paragraph: &str| match paragraph.split_once(":\n  ") {
        Some((title, body)) => {
            let language = if title.starts_with("Example") { "sh" } else { "text" };
            format!("{title}:\n\n```{language}\n{}\n```", body.replace("\n  ", "\n"))
        }
        None => escape_markdown(paragraph),
    };
    text(command.get_after_help()).split("\n\n").filter(|part| !part.is_empty()).map(paragraph).collect()
}

/// Appends the Markdown reference documentation for `command` and all its subcommands to `blocks`.
fn add_sections(blocks: &mut Vec<String>, command: &Command, path: &str) {
    let level = if path.contains(' ') { "###" } else { "##" };
    blocks.push(format!("{level} gateway {path}"));
    blocks.extend(text(command.get_long_about().or(command.get_about())).split("\n\n").map(ensure_period));
    blocks.extend(command.get_visible_aliases().map(|alias| format!("Alias: `{alias}`.")));
    if !command.has_subcommands() || !command.is_subcommand_required_set() {
        blocks.push(format!("```text\n{}\n```", command.clone().render_usage()));
    }
    blocks.extend(option_tables(command, false));
    blocks.extend(notes(command));
    for child in visible_subcommands(command) {
        add_sections(blocks, child, &child_path(path, child.get_name()));
    }
}

fn reference_page() -> String {
    let root = command_tree();
    let group = |names: &'static [&'static str]| names.iter().map(|name| root.find_subcommand(*name).unwrap());
    let mut blocks = vec![
        "# CLI reference".to_owned(),
        "<!-- Generated from the command definitions. Run `make docs-reference` to update it. -->".to_owned(),
        "This page lists every `gateway` command and option. For an introduction, see \
         [Using the CLI](../operations/using-the-cli.md)."
            .to_owned(),
    ];
    for &(title, names) in GROUPS {
        let rows = group(names).map(|command| {
            let name = command.get_name();
            format!("| [`{name}`](#gateway-{name}) | {} |", ensure_period(&text(command.get_about())))
        });
        blocks.push(format!("| {title} | Description |\n|---|---|\n{}", rows.collect::<Vec<_>>().join("\n")));
    }
    blocks.push("## Global options and exit codes".to_owned());
    blocks.extend(option_tables(&root, true));
    blocks.extend(notes(&root));
    for command in GROUPS.iter().flat_map(|&(_, names)| group(names)) {
        add_sections(&mut blocks, command, command.get_name());
    }
    blocks.join("\n\n") + "\n"
}

#[test]
fn the_cli_reference_matches_the_command_tree() {
    let path = Path::new(ROOT).join("docs/reference/cli.md");
    if std::env::var_os("UPDATE_DOCS").is_some() {
        return std::fs::write(path, reference_page()).unwrap();
    }
    let page = std::fs::read_to_string(path).unwrap_or_default();
    assert!(page == reference_page(), "docs/reference/cli.md is out of date: run this test with UPDATE_DOCS=1");
}

#[test]
fn every_example_in_the_help_parses_and_uses_current_names() {
    let root = command_tree();
    let mut parser = help::command();
    let mut examples = Vec::new();
    let mut open = vec![&root];
    while let Some(command) = open.pop() {
        open.extend(visible_subcommands(command));
        examples.extend(command_lines(&text(command.get_after_long_help().or(command.get_after_help()))));
    }
    assert!(examples.len() > 30, "found only {} examples", examples.len());
    let problems = examples.iter().filter_map(|words| {
        let parsed = parser.try_get_matches_from_mut(words).map_err(|error| error.to_string());
        let problem = parsed.and_then(|_| check_names(&root, words)).err()?;
        Some(format!("{}: {problem}", words.join(" ")))
    });
    assert_eq!(problems.collect::<Vec<_>>(), Vec::<String>::new());
}

#[test]
fn the_manual_uses_only_current_commands_and_options() {
    let root = command_tree();
    let mut problems = Vec::new();
    for path in markdown_files(&Path::new(ROOT).join("docs")).into_iter().chain([Path::new(ROOT).join("README.md")]) {
        for words in command_lines(&shell_blocks(&std::fs::read_to_string(&path).unwrap())) {
            if let Err(problem) = check_names(&root, &words) {
                problems.push(format!("{}: {problem}, in: {}", path.display(), words.join(" ")));
            }
        }
    }
    assert!(problems.is_empty(), "{}", problems.join("\n"));
}

#[test]
fn the_check_reads_shell_syntax_and_rejects_unknown_names() {
    let root = command_tree();
    let check = |script: &str| check_names(&root, &command_lines(script)[0]);
    for script in [
        "gateway model create \"$NAME\" \\\n  --tpm=2M --base-url $(cat url | head --lines 1) # it's --old",
        "gateway --output json model list | jq --raw-output .",
        "gateway preview 'model limits update m --tpm 5' > out && echo --done",
    ] {
        assert_eq!(check(script), Ok(()), "{script}");
    }
    for script in [
        "gateway pool list",
        "gateway model add m",
        "gateway model create m \\\n  --url x",
        "gateway preview 'pool rm m'",
    ] {
        assert!(check(script).is_err(), "{script}");
    }
}
