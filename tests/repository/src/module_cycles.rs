//! Checks that the modules of a crate have no dependency cycles. Each module is layered above the modules that it uses,
//! so that it can be read and changed independently.

use crate::{files, is_test};
use std::collections::{BTreeMap, BTreeSet};

pub(crate) type Dependencies = BTreeMap<String, BTreeSet<String>>;

/// Folders whose cycles predate this check. Do not add to this list.
const FOLDERS_WITH_CYCLES: &[&str] = &[
    "crates/admin/cli/src/cluster",
    "crates/admin/cli/src/firewall",
    "crates/core/ledger/src/state",
    "crates/platform/store/src/db",
    "crates/platform/store/src/usage",
    "crates/serving/engine/src/screening",
    "crates/serving/engine/src/upstream",
    "crates/serving/engine/src/upstream/pool",
    "jepsen/src/fabric",
    "raft/src/group",
    "raft/src/network",
];

#[test]
fn the_modules_of_a_crate_have_no_dependency_cycles() {
    for (folder, module, used) in [
        ("crates/serving/engine/src/", "app", "admission"),
        ("crates/core/dialects/src/", "outgoing", "adapt"),
        ("crates/core/model-types/src/", "models", "wire"),
        ("api/src/", "pipeline", "settlement"),
        ("crates/platform/store/src/", "identity", "db"),
        ("crates/admin/admin/src/", "routes", "limits"),
        ("crates/admin/console/src/", "form_submit", "confirmation"),
        ("crates/serving/batches/src/", "worker", "line"),
        ("crates/serving/mcp/src/", "call", "relay"),
    ] {
        let uses = uses_of(folder);
        assert!(uses[module].contains(used), "the module dependencies were not read");
        let found = find_cycle(&uses);
        assert!(found.is_none(), "these modules form a cycle: {}", found.unwrap_or_default().join(" -> "));
    }
}

#[test]
fn only_listed_folders_have_cycles_between_their_modules() {
    let graphs = dependencies_within_folders();
    assert!(graphs["crates/serving/engine/src/resources/overload"]["throttle"].contains("fair_queue"));
    let mut problems = Vec::new();
    for (folder, dependencies) in &graphs {
        match (find_cycle(dependencies), FOLDERS_WITH_CYCLES.contains(&folder.as_str())) {
            (Some(cycle), false) => problems.push(format!("{folder} has the cycle {}", cycle.join(" -> "))),
            (None, true) => problems.push(format!("remove {folder} from FOLDERS_WITH_CYCLES")),
            _ => {}
        }
    }
    assert!(problems.is_empty(), "\n{}\n", problems.join("\n"));
}

/// Returns the dependencies between sibling modules, for each folder below a crate's `src`.
fn dependencies_within_folders() -> BTreeMap<String, Dependencies> {
    let mut graphs = BTreeMap::<String, Dependencies>::new();
    for (path, text) in files(&[".rs"]).iter().filter(|(path, _)| !is_test(path)) {
        let Some((package, file)) = path.split_once("/src/") else { continue };
        let segments: Vec<_> = file.trim_end_matches(".rs").split('/').filter(|&name| name != "mod").collect();
        for (level, &module) in segments.iter().enumerate().skip(1) {
            let parent = &segments[..level];
            let used = names_below(text, &format!("crate::{}::", parent.join("::")), segments.len() - level);
            let graph = graphs.entry(format!("{package}/src/{}", parent.join("/"))).or_default();
            graph.entry(module.to_owned()).or_default().extend(used.into_iter().filter(|name| name != module));
        }
    }
    graphs
}

#[test]
fn a_dependency_cycle_is_detected() {
    let uses = |pairs: &[(&str, &str)]| -> Dependencies {
        let mut uses = Dependencies::new();
        for (one, other) in pairs {
            uses.entry((*one).to_owned()).or_default().insert((*other).to_owned());
        }
        uses
    };
    assert_eq!(find_cycle(&uses(&[("a", "b"), ("b", "c"), ("a", "c")])), None);
    let found = find_cycle(&uses(&[("a", "b"), ("b", "c"), ("c", "b")])).unwrap();
    assert_eq!(found, ["b", "c", "b"]);
}

#[test]
fn module_names_are_parsed_from_paths_and_lists() {
    let text = "use crate::{one, two::{Three, four}};\nuse super::five::Six;\n// crate::seven\nlet it = crate::eight::nine();\n";
    let names: Vec<_> = names(text, 1).into_iter().collect();
    assert_eq!(names, ["eight", "five", "one", "two"]);
    assert!(names_of(text, 2).iter().all(|name| name != "five"), "one level up is no top module there");
}

fn names_of(text: &str, depth: usize) -> Vec<String> {
    names(text, depth).into_iter().collect()
}

/// Returns the top-level modules that each top-level module of a crate uses, excluding tests.
pub(crate) fn uses_of(folder: &str) -> Dependencies {
    let files = files(&[".rs"]);
    let sources: Vec<_> = files.iter().filter(|(path, _)| path.starts_with(folder) && !is_test(path)).collect();
    let (_, lib) = sources.iter().find(|(path, _)| path.ends_with("/lib.rs")).expect("a crate has a lib.rs");
    let modules: BTreeSet<&str> =
        lib.lines().filter_map(|line| line.split("mod ").nth(1)?.strip_suffix(';')).map(str::trim).collect();
    assert!(modules.len() > 10, "the modules were not found");
    // Attribute each name that the crate root re-exports to the module that defines it.
    let mut shown = BTreeMap::new();
    for line in lib.lines().filter_map(|line| line.strip_prefix("pub use ")?.strip_suffix(';')) {
        // A whole crate that is re-exported belongs to no module.
        let Some((module, names)) = line.split_once("::") else { continue };
        names.split(|c: char| !c.is_alphanumeric() && c != '_').for_each(|name| _ = shown.insert(name, module));
    }
    let mut uses = Dependencies::new();
    for (path, text) in sources.iter().filter(|(path, _)| !path.ends_with("/lib.rs")) {
        let path: Vec<_> =
            path[folder.len()..].trim_end_matches(".rs").split('/').filter(|&name| name != "mod").collect();
        let used =
            names(text, path.len()).into_iter().map(|name| shown.get(&*name).map_or(name, |&module| module.to_owned()));
        let others = used.filter(|name| modules.contains(&**name) && name != path[0]);
        uses.entry(path[0].to_owned()).or_default().extend(others);
    }
    uses
}

/// Returns the names that a file uses from its crate root, which is `depth` levels up.
fn names(text: &str, depth: usize) -> BTreeSet<String> {
    names_below(text, "crate::", depth)
}

/// Returns the names that a file uses from the module that has the path `prefix` and is `depth` levels up.
fn names_below(text: &str, prefix: &str, depth: usize) -> BTreeSet<String> {
    let non_test_code = text.split("\n#[cfg(test)]\nmod ").next().unwrap_or_default();
    let code: String =
        non_test_code.lines().map(|line| line.split("//").next().unwrap_or_default().to_owned() + "\n").collect();
    let up = "super::".repeat(depth);
    let mut names = BTreeSet::new();
    for start in [prefix, &up] {
        for (at, _) in code.match_indices(start) {
            let before = code[..at].chars().next_back();
            let rest = &code[at + start.len()..];
            if before.is_some_and(|c| c.is_alphanumeric() || "_:".contains(c)) || rest.starts_with("super::") {
                continue;
            }
            names.extend(first_names(rest));
        }
    }
    names
}

/// Returns the first segment of a path, or of each path in a braced list.
fn first_names(rest: &str) -> Vec<String> {
    let name =
        |text: &str| text.trim_start().chars().take_while(|&c| c.is_alphanumeric() || c == '_').collect::<String>();
    let Some(list) = rest.strip_prefix('{') else { return vec![name(rest)] };
    let mut names = vec![name(list)];
    let mut depth = 1;
    for (at, c) in list.char_indices() {
        match c {
            '{' => depth += 1,
            '}' => depth -= 1,
            ',' if depth == 1 => names.push(name(&list[at + 1..])),
            _ => {}
        }
        if depth == 0 {
            break;
        }
    }
    names.retain(|name| !name.is_empty());
    names
}

/// Returns a dependency path from a module back to itself, if there is such a path.
fn find_cycle(uses: &Dependencies) -> Option<Vec<String>> {
    fn walk<'a>(uses: &'a Dependencies, from: &'a str, way: &mut Vec<&'a str>, done: &mut BTreeSet<&'a str>) -> bool {
        if let Some(at) = way.iter().position(|&name| name == from) {
            way.drain(..at);
            way.push(from);
            return true;
        }
        if !done.insert(from) {
            return false;
        }
        way.push(from);
        let found = uses.get(from).into_iter().flatten().any(|name| walk(uses, name, way, done));
        if !found {
            way.pop();
        }
        found
    }
    let mut way = Vec::new();
    let mut done = BTreeSet::new();
    let found = uses.keys().any(|name| walk(uses, name, &mut way, &mut done));
    found.then(|| way.into_iter().map(str::to_owned).collect())
}
