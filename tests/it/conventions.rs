//! Checks the conventions in `CONTRIBUTING.md` that keep the code readable: layout, function length, bindings and names.

use crate::tidy::{files, is_test};
use regex::Regex;
use std::collections::BTreeSet;

const TOP_LEVEL_FOLDERS_MAX: usize = 12;

/// The maximum number of lines in a function body, excluding blank lines and comments.
const FUNCTION_LINES_MAX: usize = 70;

/// Functions that may exceed [`FUNCTION_LINES_MAX`], grouped by reason.
const LONG_FUNCTIONS: &[(&str, &[&str])] = &[(
    "A flat table or `match` with one entry for each case.",
    &[
        "crates/serving/engine/src/envelope.rs: classify",
        "crates/serving/engine/src/metrics.rs: new",
        "crates/admin/cli/src/lib.rs: run",
        "proto/src/op.rs: from",
        "proto/src/op.rs: try_from",
    ],
)];

/// Past forms of verbs that do not end in "ed".
const IRREGULAR_PARTICIPLES: &str =
    "Begun Broken Came Chosen Found Given Heard Held Kept Known Made Said Seen Sent Shown Taken Told Written";

/// Returns the path and text of each handwritten Rust file.
fn sources() -> Vec<(String, String)> {
    files(&[".rs"]).into_iter().filter(|(path, _)| !path.starts_with("proto/src/messages/")).collect()
}

/// Fails with `advice` for each line of the sources that `is_violation` accepts.
#[track_caller]
fn assert_no_line(is_violation: impl Fn(&str) -> bool, advice: &str) {
    let mut problems = Vec::new();
    for (path, text) in sources() {
        let violations = text.lines().enumerate().filter(|(_, line)| is_violation(line));
        problems.extend(violations.map(|(index, _)| format!("{path}:{}: {advice}", index + 1)));
    }
    assert!(problems.is_empty(), "\n{}\n", problems.join("\n"));
}

/// Returns the name and body length of each function. It relies on rustfmt to align the closing brace.
fn function_lengths<'a>(code: &'a str, signature: &Regex) -> Vec<(&'a str, usize)> {
    let lines: Vec<_> = code.lines().collect();
    let mut lengths = Vec::new();
    for (index, line) in lines.iter().enumerate() {
        let Some(found) = signature.captures(line) else { continue };
        let mut rest = lines[index..].iter().skip_while(|line| !line.ends_with(['{', '}', ';']));
        if rest.next().is_some_and(|line| line.ends_with('{')) {
            let end = format!("{}}}", &found[1]);
            let body = rest.take_while(|line| **line != end).map(|line| line.trim());
            let length = body.filter(|line| !line.is_empty() && !line.starts_with("//")).count();
            lengths.push((found.get(2).unwrap().as_str(), length));
        }
    }
    lengths
}

fn function_signature() -> Regex {
    Regex::new(r"(?-u)^( *)(?:pub(?:\([\w: ]*\))? )?(?:const )?(?:async )?fn (\w+)").unwrap()
}

#[test]
fn the_top_level_has_few_folders() {
    let paths = files(&[".rs", ".toml", ".md", ".sh", ".py", ".sql", ".yaml"]);
    let folders = paths.iter().filter_map(|(path, _)| Some(path.split_once('/')?.0));
    let folders: BTreeSet<_> = folders.filter(|folder| !folder.starts_with('.')).collect();
    assert!(folders.len() <= TOP_LEVEL_FOLDERS_MAX, "add crates under crates/ or services/: {folders:?}");
}

#[test]
fn function_length_excludes_signatures_comments_and_blank_lines() {
    let code = "    pub(crate) fn two(\n        a: u8,\n    ) {\n        // Why.\n        if a {\n\n        }\n    }\nfn declared();";
    assert_eq!(function_lengths(code, &function_signature()), [("two", 2)]);
}

#[test]
fn only_listed_functions_are_long() {
    let signature = function_signature();
    let mut long = BTreeSet::new();
    for (path, text) in sources().iter().filter(|(path, _)| !is_test(path)) {
        let code = text.split("\n#[cfg(test)]\nmod tests {").next().unwrap();
        let lengths = function_lengths(code, &signature).into_iter();
        let too_long = lengths.filter(|(_, length)| *length > FUNCTION_LINES_MAX);
        long.extend(too_long.map(|(name, _)| format!("{path}: {name}")));
    }
    let listed: BTreeSet<_> =
        LONG_FUNCTIONS.iter().flat_map(|(_, places)| *places).map(|&place| place.to_owned()).collect();
    let unlisted: Vec<_> = long.difference(&listed).collect();
    assert!(unlisted.is_empty(), "split these functions: {unlisted:#?}");
    let unused: Vec<_> = listed.difference(&long).collect();
    assert!(unused.is_empty(), "remove these entries from LONG_FUNCTIONS: {unused:#?}");
}

#[test]
fn each_let_binds_one_value() {
    let packed = Regex::new(r"^ *let \([\w ]+(, [\w ]+)+\) = \([\w .()&*:]+, .*\);$").unwrap();
    assert!(
        packed.is_match("    let (a, mut b) = (x.clone(), 2);") && !packed.is_match("    let (a, b) = pair(x, y);")
    );
    assert_no_line(|line| packed.is_match(line), "write one `let` for each value");
}

#[test]
fn no_function_is_named_of() {
    let signature = function_signature();
    let is_violation = |line: &str| signature.captures(line).is_some_and(|found| &found[2] == "of");
    assert!(is_violation("    pub fn of(key: &Key) -> Self {") && !is_violation("fn offset() {"));
    assert_no_line(is_violation, "name this function `new`, `from_x` or `for_x`, or use a verb");
}

#[test]
fn no_type_is_named_by_a_bare_participle() {
    let definition = Regex::new(r"(?-u)^ *(?:pub(?:\([\w: ]*\))? )?(?:struct|enum|type) ([A-Z][a-z]+)\b").unwrap();
    let is_participle = |name: &str| {
        (name.ends_with("ed") && !name.ends_with("eed")) || IRREGULAR_PARTICIPLES.split(' ').any(|word| word == name)
    };
    let is_violation = |line: &str| definition.captures(line).is_some_and(|found| is_participle(&found[1]));
    assert!(is_violation("pub struct Told {") && is_violation("enum Wanted<T> {"));
    assert!(!is_violation("struct ReportedUsage;") && !is_violation("struct Seed(u64);"));
    assert_no_line(is_violation, "name this type with a noun, e.g. `ReportedUsage` instead of `Reported`");
}
