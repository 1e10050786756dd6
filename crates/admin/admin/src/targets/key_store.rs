//! Keys of targets that operators set while they serve, on disk: one file that only its owner may read.
//!
//! Shape: JSON, `{"version":1,"keys":[{"pool","target","number","node","change","replaced","overruled"}]}`.

use engine::routing::credential::Credential;
use raft::Version;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use std::collections::BTreeMap;
use std::fmt;
use std::io;
use std::path::{Path, PathBuf};
use store::private_file;
use subtle::ConstantTimeEq;

const VERSION: u32 = 1;

/// A target: its pool and its name.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct TargetName {
    pub(super) pool: String,
    pub(super) target: String,
}

/// What an operator set; this is what nodes send each other. `Debug` shows no key.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Change {
    /// None: that of the configuration.
    pub(super) key: Option<String>,
    /// The key before it.
    pub(super) before: Option<PreviousKey>,
    pub(super) set_us: u64,
    pub(super) by: String,
}

/// A key that still serves when the provider refuses the new one.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct PreviousKey {
    pub(super) key: String,
    pub(super) until_us: u64,
}

impl fmt::Debug for Change {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Change").field("set_us", &self.set_us).field("by", &self.by).finish_non_exhaustive()
    }
}

/// A change as this node has it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Entry {
    pub(super) version: Version,
    pub(super) change: Change,
    /// The key of this node's configuration that it took the place of.
    pub(super) replaced: Option<KeyFingerprint>,
    /// The configuration has another key since, which counts.
    pub(super) is_overruled: bool,
}

/// Tells a key again without holding it: a salt and a hash.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub(super) struct KeyFingerprint(String);

impl KeyFingerprint {
    /// None where the system gives no randomness: then the change counts until another one is made.
    pub(super) fn of(key: Option<&Credential>) -> Option<Self> {
        let salt = getrandom::u64().ok()?;
        Some(Self(Self::text(salt, key)))
    }

    pub(super) fn is_of(&self, key: Option<&Credential>) -> bool {
        let salt = self.0.split_once(':').and_then(|(salt, _)| u64::from_str_radix(salt, 16).ok());
        salt.is_some_and(|salt| Self::text(salt, key).as_bytes().ct_eq(self.0.as_bytes()).into())
    }

    fn text(salt: u64, key: Option<&Credential>) -> String {
        let hash = Sha256::new().chain_update(salt.to_le_bytes()).chain_update(key.map_or(&[][..], Credential::key));
        format!("{salt:016x}:{}", hex::encode(hash.finalize()))
    }
}

#[derive(Serialize, Deserialize)]
struct KeyFile {
    version: u32,
    keys: Vec<Row>,
}

#[derive(Serialize, Deserialize)]
struct Row {
    #[serde(flatten)]
    of: TargetName,
    number: u64,
    node: u64,
    change: Change,
    replaced: Option<KeyFingerprint>,
    overruled: bool,
}

/// The file, and what is in it.
#[derive(Debug)]
pub(super) struct Store {
    path: PathBuf,
    entries: BTreeMap<TargetName, Entry>,
}

impl Store {
    /// Reads the file. One that cannot be read is logged and holds nothing: other nodes have the same.
    pub(super) fn open(path: PathBuf) -> Self {
        let entries = read(&path).unwrap_or_else(|cause| {
            tracing::error!(
                file = %path.display(), %cause,
                "the keys of targets that were set by command cannot be read; those of the configuration count until another node tells them"
            );
            BTreeMap::new()
        });
        Self { path, entries }
    }

    pub(super) fn entries(&self) -> &BTreeMap<TargetName, Entry> {
        &self.entries
    }

    /// Changes entries, on disk first.
    pub(super) fn put(&mut self, changed: impl IntoIterator<Item = (TargetName, Entry)>) -> io::Result<()> {
        let mut entries = self.entries.clone();
        entries.extend(changed);
        if entries != self.entries {
            write(&self.path, &entries)?;
            self.entries = entries;
        }
        Ok(())
    }
}

fn read(path: &Path) -> Result<BTreeMap<TargetName, Entry>, String> {
    let Some(stored) = private_file::read::<KeyFile>(path)? else { return Ok(BTreeMap::new()) };
    if stored.version != VERSION {
        return Err(format!("it has version {}, this build reads {VERSION}", stored.version));
    }
    let entry = |row: Row| {
        let Row { of, number, node, change, replaced, overruled } = row;
        (of, Entry { version: Version { number, node }, change, replaced, is_overruled: overruled })
    };
    Ok(stored.keys.into_iter().map(entry).collect())
}

fn write(path: &Path, entries: &BTreeMap<TargetName, Entry>) -> io::Result<()> {
    let row = |(of, entry): (&TargetName, &Entry)| Row {
        of: of.clone(),
        number: entry.version.number,
        node: entry.version.node,
        change: entry.change.clone(),
        replaced: entry.replaced.clone(),
        overruled: entry.is_overruled,
    };
    let bytes = serde_json::to_vec(&KeyFile { version: VERSION, keys: entries.iter().map(row).collect() })?;
    private_file::write(path, &bytes)
}

#[cfg(test)]
mod tests {
    use super::*;
    use engine::routing::credential::Form;
    use std::os::unix::fs::PermissionsExt;
    use store::config::Dialect;

    #[test]
    fn what_is_written_is_read_again_and_by_nobody_else() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("keys.json");
        let mut store = Store::open(path.clone());
        let of = TargetName { pool: "m".into(), target: "a".into() };
        let before = Some(PreviousKey { key: "sk-hunter1".into(), until_us: 9 });
        let change = Change { key: Some("sk-hunter2".into()), before, set_us: 7, by: "root".into() };
        let version = Version { number: 3, node: 2 };
        let entry = Entry { version, change, replaced: KeyFingerprint::of(None), is_overruled: false };
        store.put([(of.clone(), entry.clone())]).unwrap();
        assert_eq!(std::fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);
        assert_eq!(Store::open(path.clone()).entries(), &BTreeMap::from([(of, entry)]));
        assert!(!format!("{store:?}").contains("hunter"), "{store:?}");

        let text = std::fs::read_to_string(&path).unwrap();
        std::fs::write(&path, text.replace("\"version\":1", "\"version\":2")).unwrap();
        assert_eq!(read(&path), Err("it has version 2, this build reads 1".to_owned()));
        std::fs::write(&path, &text[..text.len() - 4]).unwrap();
        assert_eq!(read(&path), Err("line 1 is broken".to_owned()));
    }

    #[test]
    fn a_mark_tells_its_own_key_only() {
        let key = |text: &str| Form::of(Dialect::Openai, false).with(text).unwrap();
        let (one, other) = (key("sk-hunter1"), key("sk-hunter2"));
        let mark = KeyFingerprint::of(one.as_ref()).unwrap();
        assert!(mark.is_of(one.as_ref()) && !mark.is_of(other.as_ref()) && !mark.is_of(None));
        assert!(KeyFingerprint::of(None).unwrap().is_of(None));
        assert_ne!(KeyFingerprint::of(one.as_ref()), Some(mark), "each has a salt of its own");
    }
}
