//! Reads one settings document from a file, a folder of files or standard input.

use super::{file, omissions};
use crate::failure::Failure;
use admin_api::JsonObject;
use admin_api::models::settings_document::SettingsDocument;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

/// The extensions that mark a file in a folder as configuration.
const CONFIG_EXTENSIONS: [&str; 9] = ["toml", "yaml", "yml", "json", "jsonc", "ini", "conf", "cfg", "csv"];

/// A settings document, and the files that it came from.
#[derive(Default)]
pub(super) struct Source {
    pub(super) settings: SettingsDocument,
    /// The file of each entry, by section and name. `format` and `owner` have an empty name.
    pub(super) origins: BTreeMap<(String, String), PathBuf>,
    /// The models and targets whose provider API key an export omitted.
    pub(super) omitted_keys: Vec<String>,
}

impl Source {
    /// Reads the file or folder at `path`, or standard input if `path` is `-`.
    pub(super) fn read(path: &Path) -> Result<Self, Failure> {
        let is_stdin = path.as_os_str() == "-";
        let mut source = Self::default();
        let mut all = JsonObject::new();
        for file in if !is_stdin && path.is_dir() { list_files(path)? } else { vec![path.to_owned()] } {
            let text = if is_stdin { crate::read_stdin() } else { base::text_file::read(&file) };
            let text = text.map_err(unreadable(&file))?;
            source.omitted_keys.extend(omissions::omitted_keys(&text));
            let merged = file::parse(&text).and_then(|sections| source.merge(&mut all, sections, &file));
            merged.map_err(|cause| unusable(&file, &cause))?;
        }
        source.settings = serde_json::from_value(all.into()).map_err(|error| unusable(path, &error.to_string()))?;
        if source.settings.owner.is_none() && !is_stdin {
            // A link keeps its own name, so that it can point to a new folder for each release.
            let named = path.file_name().map_or_else(|| path.canonicalize(), |_| Ok(path.to_owned()));
            source.settings.owner = named.map_err(unreadable(path))?.file_name().map(|name| name.display().to_string());
        }
        Ok(source)
    }

    fn merge(&mut self, all: &mut JsonObject, sections: JsonObject, file: &Path) -> Result<(), String> {
        for (section, value) in sections {
            let mut record = |name: &str| self.origins.insert((section.clone(), name.to_owned()), file.to_owned());
            let Value::Object(entries) = value else {
                let is_changed = all.insert(section.clone(), value.clone()).is_some_and(|old| old != value);
                if let Some(other) = record("").filter(|_| is_changed) {
                    return Err(format!("`{section}` has another value in {}. Use the same value", other.display()));
                }
                continue;
            };
            let merged = all.entry(&section).or_insert_with(|| json!({}));
            for (name, entry) in entries {
                if let Some(other) = record(&name) {
                    let table = file::table_name(&section, &name);
                    return Err(format!("{table} is also defined in {}. Remove one of them", other.display()));
                }
                merged[name] = entry;
            }
        }
        Ok(())
    }

    /// Adds the name of the file to the gateway's rejection of an entry.
    pub(super) fn name_file(&self, failure: Failure) -> Failure {
        let message = failure.to_string();
        let origin = self.origins.iter().find(|((section, name), _)| match section.as_str() {
            "models" => message.contains(&format!("model \"{name}\" invalid")),
            "aliases" => message.contains(&format!("alias \"{name}\" invalid")),
            _ => message.contains(&format!("\"{name}\" in section `{section}`")),
        });
        match origin {
            Some((_, file)) => failure.with_suffix(&format!("The entry is in {}.", file.display())),
            None => failure,
        }
    }
}

/// Returns the visible `*.toml` files below `folder`, in the order of their paths. Fails for any other file that looks
/// like configuration, because `--prune` would delete the entries of a file that is skipped.
fn list_files(folder: &Path) -> Result<Vec<PathBuf>, Failure> {
    let mut files = Vec::new();
    for entry in folder.read_dir().map_err(unreadable(folder))? {
        let path = entry.map_err(unreadable(folder))?.path();
        let name = path.file_name().unwrap_or_default().to_string_lossy().to_lowercase();
        let has_settings = |text: String| text.parse::<toml::Table>().is_ok_and(|table| !table.is_empty());
        if name.starts_with('.') {
            continue;
        }
        if path.metadata().map_err(unreadable(&path))?.is_dir() {
            files.extend(list_files(&path)?);
        } else if path.extension().is_some_and(|extension| extension == "toml") {
            files.push(path);
        } else if name.split('.').skip(1).any(|part| CONFIG_EXTENSIONS.contains(&part))
            || base::text_file::read(&path).is_ok_and(has_settings)
        {
            return Err(unusable(&path, "only `*.toml` files are applied. Convert it, or move it out of the folder"));
        }
    }
    files.sort();
    Ok(files)
}

fn unreadable(path: &Path) -> impl Fn(std::io::Error) -> Failure {
    move |error| Failure::rejected(format!("Cannot read {}: {error}.", path.display()))
}

fn unusable(path: &Path, cause: &str) -> Failure {
    Failure::rejected(format!("Cannot use {}: {}.", path.display(), cause.trim_end().trim_end_matches('.')))
}
