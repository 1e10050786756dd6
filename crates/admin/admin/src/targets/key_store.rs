//! On-disk storage for provider API keys that operators set at runtime, in one file that only its owner can read.
//!
//! The file is JSON: `{"version":1,"keys":[{"pool","target","number","node","change","replaced","overruled"}]}`.
//! A key can also have an `origin`.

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

/// The identifier of a target, which consists of the name of its model (`pool`) and the target's own name.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct TargetName {
    pub(crate) pool: String,
    pub(crate) target: String,
}

/// An operator's change to a target's provider API key, in the form that nodes exchange. The `Debug` output omits the
/// secrets.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Change {
    /// The new API key, or `None` to use the key in the configuration.
    pub(crate) key: Option<String>,
    /// The provider API key that this change replaced, while it is still available as a fallback.
    pub(crate) before: Option<PreviousKey>,
    pub(crate) set_us: u64,
    pub(crate) by: String,
}

/// A previous API key, which is used as a fallback if the provider rejects the new key.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct PreviousKey {
    pub(crate) key: String,
    pub(crate) until_us: u64,
}

impl fmt::Debug for Change {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Change").field("set_us", &self.set_us).field("by", &self.by).finish_non_exhaustive()
    }
}

/// A provider API key change as stored on this node. In addition to the change and its version, it tracks whether a
/// later edit of the configuration file has superseded the change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Entry {
    pub(crate) version: Version,
    pub(crate) change: Change,
    /// The fingerprint of the key that was in this node's configuration when the change was stored. Used to detect that
    /// the configured key has been edited since then.
    pub(crate) replaced: Option<KeyFingerprint>,
    /// Whether the configured key was edited after this change was stored. If so, the configured key is used and the
    /// change is ignored.
    pub(crate) is_overruled: bool,
    /// The origin of the URL at which the key was last in use. An overruled key returns only to this origin, and never
    /// if it is `None`.
    pub(crate) origin: Option<String>,
}

/// A salted hash of a provider API key, used to recognize the key later without storing it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub(crate) struct KeyFingerprint(String);

impl KeyFingerprint {
    /// Computes a salted hash of the configured `key`, which is used to detect later edits of the configuration.
    ///
    /// Returns `None` if the OS provides no randomness for the salt. In that case edits go undetected, so a key that
    /// was set at runtime stays in effect until it is replaced.
    pub(crate) fn from_key(key: Option<&Credential>) -> Option<Self> {
        let salt = getrandom::u64().ok()?;
        Some(Self(Self::salted_hash(salt, key)))
    }

    pub(crate) fn matches(&self, key: Option<&Credential>) -> bool {
        let salt = self.0.split_once(':').and_then(|(salt, _)| u64::from_str_radix(salt, 16).ok());
        salt.is_some_and(|salt| Self::salted_hash(salt, key).as_bytes().ct_eq(self.0.as_bytes()).into())
    }

    fn salted_hash(salt: u64, key: Option<&Credential>) -> String {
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
    #[serde(default, skip_serializing_if = "Option::is_none")]
    origin: Option<String>,
}

/// The file that stores the provider API keys that were set at runtime, and an in-memory copy of its contents.
#[derive(Debug)]
pub(crate) struct Store {
    path: PathBuf,
    entries: BTreeMap<TargetName, Entry>,
}

impl Store {
    /// Loads the provider API key store from `path`. If the file is unreadable, logs the error and starts empty,
    /// because the keys can be fetched from other nodes.
    pub(crate) fn open(path: PathBuf) -> Self {
        let entries = read(&path).unwrap_or_else(|cause| {
            tracing::error!(
                file = %path.display(), %cause,
                "failed to read the provider API key overrides; using the keys in the configuration file until \
                 another node sends them"
            );
            BTreeMap::new()
        });
        Self { path, entries }
    }

    pub(crate) fn entries(&self) -> &BTreeMap<TargetName, Entry> {
        &self.entries
    }

    /// Inserts or replaces entries. The in-memory copy is updated only after the file has been written.
    pub(crate) fn put(&mut self, changed: impl IntoIterator<Item = (TargetName, Entry)>) -> io::Result<()> {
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
    let stored = private_file::read::<KeyFile>(path).map_err(|error| error.to_string())?;
    let Some(stored) = stored else { return Ok(BTreeMap::new()) };
    if stored.version != VERSION {
        return Err(format!(
            "the file has format version {}, but this release only supports version {VERSION}",
            stored.version
        ));
    }
    let entry = |row: Row| {
        let Row { of, number, node, change, replaced, overruled, origin } = row;
        (of, Entry { version: Version { number, node }, change, replaced, is_overruled: overruled, origin })
    };
    Ok(stored.keys.into_iter().map(entry).collect())
}

fn write(path: &Path, entries: &BTreeMap<TargetName, Entry>) -> io::Result<()> {
    let row = |(name, entry): (&TargetName, &Entry)| Row {
        of: name.clone(),
        number: entry.version.number,
        node: entry.version.node,
        change: entry.change.clone(),
        replaced: entry.replaced.clone(),
        overruled: entry.is_overruled,
        origin: entry.origin.clone(),
    };
    let bytes = serde_json::to_vec(&KeyFile { version: VERSION, keys: entries.iter().map(row).collect() })?;
    private_file::write(path, &bytes)
}

#[cfg(test)]
mod tests {
    use super::*;
    use engine::routing::credential::KeyHeaderFormat;
    use gateway_config::Dialect;
    use std::os::unix::fs::PermissionsExt;

    #[test]
    fn stored_keys_round_trip_and_only_the_owner_can_read_them() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("keys.json");
        let mut store = Store::open(path.clone());
        let name = TargetName { pool: "m".into(), target: "a".into() };
        let before = Some(PreviousKey { key: "sk-hunter1".into(), until_us: 9 });
        let change = Change { key: Some("sk-hunter2".into()), before, set_us: 7, by: "root".into() };
        let version = Version { number: 3, node: 2 };
        let entry = Entry {
            version,
            change,
            replaced: KeyFingerprint::from_key(None),
            is_overruled: false,
            origin: Some("http://a".into()),
        };
        store.put([(name.clone(), entry.clone())]).unwrap();
        assert_eq!(std::fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);
        assert_eq!(Store::open(path.clone()).entries(), &BTreeMap::from([(name, entry)]));
        assert!(!format!("{store:?}").contains("hunter"), "{store:?}");

        let text = std::fs::read_to_string(&path).unwrap();
        std::fs::write(&path, text.replace("\"version\":1", "\"version\":2")).unwrap();
        assert_eq!(
            read(&path),
            Err("the file has format version 2, but this release only supports version 1".to_owned())
        );
        std::fs::write(&path, &text[..text.len() - 4]).unwrap();
        assert_eq!(read(&path), Err("line 1 is malformed".to_owned()));
    }

    #[test]
    fn a_fingerprint_matches_only_its_own_key() {
        let key = |text: &str| KeyHeaderFormat::for_dialect(Dialect::Openai, false).credential(text).unwrap();
        let one = key("sk-hunter1");
        let other = key("sk-hunter2");
        let mark = KeyFingerprint::from_key(one.as_ref()).unwrap();
        assert!(mark.matches(one.as_ref()) && !mark.matches(other.as_ref()) && !mark.matches(None));
        assert!(KeyFingerprint::from_key(None).unwrap().matches(None));
        assert_ne!(KeyFingerprint::from_key(one.as_ref()), Some(mark), "each has a salt of its own");
    }
}
