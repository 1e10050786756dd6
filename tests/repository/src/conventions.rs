//! Checks the conventions in `CONTRIBUTING.md` that keep the code readable: layout, function length, bindings and names.

use crate::{files, is_test};
use regex::Regex;
use std::collections::BTreeSet;
use std::sync::LazyLock;

const TOP_LEVEL_FOLDERS_MAX: usize = 12;

/// The maximum number of lines in a function body, excluding blank lines and comments.
const FUNCTION_LINES_MAX: usize = 70;

/// Functions that may exceed [`FUNCTION_LINES_MAX`], grouped by reason.
const LONG_FUNCTIONS: &[(&str, &[&str])] = &[(
    "A flat table or `match` with one entry for each case.",
    &[
        "crates/serving/engine/src/error/envelope.rs: classify",
        "crates/serving/engine/src/observability/metrics.rs: new",
        "crates/admin/admin/src/doctor/findings.rs: check_notices",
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

/// Returns the names of the `pub` functions, `pub` type aliases and methods of `pub` traits whose result has `String`
/// as its error type. It relies on rustfmt to align a trait's closing brace.
fn items_with_string_errors(code: &str) -> Vec<&str> {
    static PATTERNS: LazyLock<[Regex; 3]> = LazyLock::new(|| {
        // An array type contains a semicolon, which does not end the signature.
        let item = r"(?:(?:const )?(?:async )?fn|type) ([A-Za-z0-9_]+)((?:[^{;]|; )*)";
        [format!("(?m)^ *pub {item}"), r"(?ms)^pub trait [^{]*\{$.*?^\}".to_owned(), format!("(?m)^    {item}")]
            .map(|pattern| Regex::new(&pattern).unwrap())
    });
    let [public_item, public_trait, method] = &*PATTERNS;
    let methods = public_trait.find_iter(code).flat_map(|body| method.captures_iter(body.as_str()));
    let items = public_item.captures_iter(code).chain(methods);
    items.filter(|item| has_string_error(&item[2])).map(|item| item.get(1).unwrap().as_str()).collect()
}

/// Returns whether a signature contains a `Result` whose second type argument is `String`.
fn has_string_error(signature: &str) -> bool {
    let signature: String = signature.replace("->", "").split_whitespace().collect();
    signature.match_indices("Result<").any(|(start, name)| {
        let arguments = &signature[start + name.len()..];
        let mut depth = 0;
        let end = arguments.find(|sign| {
            depth += i32::from(matches!(sign, '<' | '(')) - i32::from(matches!(sign, '>' | ')'));
            depth < 0
        });
        end.is_some_and(|end| arguments[..end].trim_end_matches(',').ends_with(",String"))
    })
}

#[test]
fn string_errors_are_found_only_in_public_signatures() {
    for (code, is_found) in [
        ("pub fn f(id: [u8; 16]) -> Result<(), String> {", true),
        ("    pub async fn f(\n        a: u8,\n    ) -> BoxFuture<'_, Result<(u8, Vec<u8>), String>> {", true),
        ("pub type Outcome<T> = Result<T, String>;", true),
        ("pub trait Store {\n    fn f(&self) -> Result<u8, String>;\n}", true),
        ("pub(crate) fn f() -> Result<(), String> {", false),
        ("pub fn f() -> Result<BTreeMap<u8, String>, Error> {", false),
        ("pub fn f() -> io::Result<(u8, String)> {", false),
    ] {
        assert_eq!(!items_with_string_errors(code).is_empty(), is_found, "{code}");
    }
}

#[test]
fn public_functions_return_typed_errors() {
    let mut problems = Vec::new();
    for (path, text) in sources().iter().filter(|(path, _)| !is_test(path)) {
        let code = text.split("\n#[cfg(test)]\nmod tests {").next().unwrap();
        problems.extend(items_with_string_errors(code).into_iter().map(|name| format!("{path}: {name}")));
    }
    assert!(problems.is_empty(), "return an error type instead of `String`, or use `pub(crate)`: {problems:#?}");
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
