//! Checks that every field that the official SDKs can send, at any depth, has a row in the docs that describes how the
//! gateway handles it.

use std::collections::BTreeSet;

const HANDLINGS: [&str; 5] = ["carried", "mapped", "dropped", "omitted", "rejected"];

fn read_file(path: &str) -> String {
    let root = &repository::root();
    std::fs::read_to_string(root.join(path)).unwrap()
}

/// Returns the rows of the page in the form `api field`. `Type.*` matches every field of a type.
fn rows(page: &str) -> BTreeSet<String> {
    let mut rows = BTreeSet::new();
    let mut api = "";
    for line in page.lines() {
        if let Some(title) = line.strip_prefix("## ") {
            api = title;
        }
        let cells: Vec<&str> = line.split('|').map(str::trim).collect();
        let names = cells.get(1).filter(|cell| cell.starts_with('`')).map(|cell| cell.split(", "));
        for name in names.into_iter().flatten() {
            let field = name.trim_matches('`');
            assert!(HANDLINGS.contains(&cells[2]), "{api} {field}: {}", cells[2]);
            assert!(cells[2] != "dropped" || !cells[3].is_empty(), "{api} {field} is dropped without a reason");
            assert!(rows.insert(format!("{api} {field}")), "{api} {field} has two rows");
        }
    }
    rows
}

#[test]
fn every_field_of_the_sdks_has_a_row_and_every_row_a_field() {
    let list = read_file("tests/sdk/fields.txt");
    let page = read_file("docs/reference/translated-fields.md");
    let versions = list.lines().next().unwrap().trim_start_matches("# ");
    assert!(page.replace('\n', " ").contains(versions), "the page does not name {versions}");
    let rows = rows(&page);
    let mut used = BTreeSet::new();
    let mut bare = Vec::new();
    for field in list.lines().skip(1) {
        let whole = field.rsplit_once('.').map(|(kind, _)| format!("{kind}.*"));
        match [Some(field.to_owned()), whole].into_iter().flatten().find(|row| rows.contains(row)) {
            Some(row) => _ = used.insert(row),
            None => bare.push(field),
        }
    }
    assert!(list.lines().count() > 1_500, "only {} fields", list.lines().count());
    assert_eq!(bare, Vec::<&str>::new(), "these fields have no row");
    assert_eq!(rows.difference(&used).collect::<Vec<_>>(), Vec::<&String>::new(), "these rows have no field");
}
