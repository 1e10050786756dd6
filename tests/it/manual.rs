//! Checks of the README and the manual: links, wording, generated reference pages, and the commands in the guides.

mod first_use;
mod guides;
mod links;
mod reference;
mod wording;

use crate::tidy::files;
use pulldown_cmark::{Options, Parser};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap().to_owned()
}

/// Returns every Markdown file of the repository by its path.
fn pages() -> BTreeMap<String, String> {
    files(&[".md"]).into_iter().collect()
}

fn parse(page: &str) -> Parser<'_> {
    Parser::new_ext(page, Options::ENABLE_TABLES)
}

#[track_caller]
fn assert_none(problems: &[String]) {
    assert!(problems.is_empty(), "\n{}\n", problems.join("\n"));
}
