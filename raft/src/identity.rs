//! The node's identity: its cluster ID, node ID and store UUID, saved in a small file next to the store.
//!
//! The file is first written after the store has been opened successfully for the first time. A store without the file,
//! or a file without its store, means that a disk was lost or swapped. The node then fails to start.

use std::fmt::Write as _;
use std::fs;
use std::path::Path;

use crate::disk;
use crate::types::NodeId;

/// The name of the identity file in the data directory.
pub(crate) const FILE: &str = "identity";

const VERSION: &str = "1";

/// The ID of the node's cluster, which is unset until the node joins a cluster. Clones share the value.
#[derive(Clone, Debug, Default)]
pub(crate) struct ClusterId(std::sync::Arc<std::sync::OnceLock<[u8; 16]>>);

/// The placeholder cluster ID that is written to the identity file of a node that has not joined a cluster yet.
pub(crate) const NO_CLUSTER: [u8; 16] = [0; 16];

impl ClusterId {
    pub(crate) fn from_identity(identity: &Identity) -> Self {
        let cluster = Self::default();
        if identity.cluster_id != NO_CLUSTER {
            cluster.set(identity.cluster_id);
        }
        cluster
    }

    pub(crate) fn get(&self) -> Option<[u8; 16]> {
        self.0.get().copied()
    }

    /// Sets the cluster ID unless it is already set. The caller must first save the ID in the identity file.
    pub(crate) fn set(&self, cluster: [u8; 16]) {
        let _ = self.0.set(cluster);
    }
}

/// The contents of a node's identity file: the IDs of the node, its cluster and its Raft log store.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Identity {
    /// The cluster ID: 16 random bytes that are generated when the cluster first starts and on every restore from a
    /// backup.
    pub cluster_id: [u8; 16],
    /// The node's ID in the cluster.
    pub node_id: NodeId,
    /// The store UUID: 16 random bytes that are generated when the node's store is created.
    pub store_uuid: [u8; 16],
}

impl Identity {
    /// Reads the identity file. Returns `None` if the file does not exist.
    pub(crate) fn read(path: &Path) -> Result<Option<Self>, String> {
        let text = match fs::read_to_string(path) {
            Ok(text) => text,
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(error.to_string()),
        };
        parse(&text).map(Some)
    }

    /// Writes the identity file atomically.
    pub(crate) fn write(&self, path: &Path) -> std::io::Result<()> {
        let mut text = String::new();
        let cluster = hex::encode(self.cluster_id);
        let store = hex::encode(self.store_uuid);
        let node = self.node_id;
        let body = format!("version = {VERSION}\ncluster = {cluster}\nnode = {node}\nstore = {store}\n");
        text.push_str(&body);
        let _ = writeln!(text, "crc = {:08x}", crc32fast::hash(body.as_bytes()));
        disk::write_atomic(path, &[text.as_bytes()])
    }
}

fn parse(text: &str) -> Result<Identity, String> {
    let (body, crc) = text.rsplit_once("crc = ").ok_or("the checksum is missing")?;
    let crc = u32::from_str_radix(crc.trim(), 16).map_err(|_| "the checksum is malformed")?;
    if crc != crc32fast::hash(body.as_bytes()) {
        return Err("the checksum does not match".to_owned());
    }
    let field = |name: &str| {
        body.lines()
            .find_map(|line| line.strip_prefix(name)?.strip_prefix(" = "))
            .ok_or_else(|| format!("the field `{name}` is missing"))
    };
    if field("version")? != VERSION {
        return Err(format!(
            "the file has format version {}, but this release supports version {VERSION}",
            field("version")?
        ));
    }
    Ok(Identity {
        cluster_id: parse_hex_id(field("cluster")?)?,
        node_id: field("node")?.parse().map_err(|_| "the field `node` is not a number")?,
        store_uuid: parse_hex_id(field("store")?)?,
    })
}

fn parse_hex_id(text: &str) -> Result<[u8; 16], String> {
    let bytes = hex::decode(text).map_err(|error| format!("{text} is not hexadecimal: {error}"))?;
    bytes.try_into().map_err(|_| format!("{text} is not 16 bytes long"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_identity_round_trips() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join(FILE);
        let identity = Identity { cluster_id: [1; 16], node_id: 7, store_uuid: [0xfe; 16] };
        assert_eq!(Identity::read(&path), Ok(None));
        identity.write(&path).unwrap();
        assert_eq!(Identity::read(&path), Ok(Some(identity)));
    }

    #[test]
    fn an_edited_identity_is_rejected() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join(FILE);
        Identity { cluster_id: [1; 16], node_id: 7, store_uuid: [2; 16] }.write(&path).unwrap();
        let text = fs::read_to_string(&path).unwrap().replace("node = 7", "node = 8");
        fs::write(&path, text).unwrap();
        assert_eq!(Identity::read(&path), Err("the checksum does not match".to_owned()));
    }
}
