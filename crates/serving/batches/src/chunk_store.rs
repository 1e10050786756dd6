//! Stores file contents as fixed-size chunks, either on the disks of two nodes or in a bucket. Chunks are immutable and
//! are encrypted individually.

mod disk;
mod peers;

pub use disk::encrypt_plaintext;

use bytes::Bytes;
use disk::Disk;
use engine::error::Error;
use engine::upstream::{Bucket, BucketError};
use futures_util::future::join_all;
use gateway_config::encryption;
use peers::{FileCall, GetCall, ListCall, PingCall, PollBatchesCall, PutCall, RemoveCall};
use raft::group::Participant;
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use store::batches::Id;
use tokio::sync::Notify;

/// The size in bytes of the chunks into which batch files are split for storage. Only a file's last chunk can be
/// smaller.
pub(crate) const CHUNK_BYTES: usize = 1 << 20;

/// The format version of a chunk.
const VERSION: u8 = 1;

/// The chunks that a node stores, as a map from file ID to chunk numbers.
pub(crate) type Listing = BTreeMap<Id, BTreeSet<u64>>;

#[derive(Debug)]
pub(crate) struct ChunkStore {
    disk: Disk,
    group: Participant,
    bucket: Option<Bucket>,
    /// The node from which a chunk was last fetched.
    last_source_node: AtomicU64,
    /// Wakes up this node's batch scheduler when a batch has been created on any node, or canceled through this node.
    pub(crate) batch_created: Notify,
}

impl ChunkStore {
    pub(crate) fn new(folder: PathBuf, group: Participant, bucket: Option<Bucket>) -> Self {
        Self { disk: Disk(folder), group, bucket, last_source_node: AtomicU64::new(0), batch_created: Notify::new() }
    }

    /// Stores chunk `number` of `file`. If an S3 bucket is configured, the chunk goes to the bucket. Otherwise it is
    /// written to the local disk and copied to one other node. `partner` is the ID of the node to try first for the
    /// copy, and is updated to the node that stored it.
    pub(crate) async fn put(&self, file: Id, number: u64, data: &[u8], partner: &mut u64) -> Result<(), Error> {
        let packed = encode_chunk(file, number, data);
        if let Some(bucket) = &self.bucket {
            return bucket.put(&chunk_name(file, number), packed).await.map_err(|reason| bucket_error(&reason));
        }
        let (written, is_copied) = tokio::join!(self.disk.write(file, number, packed.clone()), async {
            self.peer_order(file, *partner).is_empty() || self.copy_to_peer(file, number, &packed, partner).await
        });
        written.map_err(|cause| {
            tracing::error!(%cause, "failed to write a batch file");
            Error::UploadWriteFailed
        })?;
        is_copied
            .then_some(())
            .ok_or(Error::BatchesUnavailable { reason: "the file could not be copied to a second node" })
    }

    /// Reads a chunk from the local disk, the bucket or another node. Chunks that were written before a bucket was
    /// configured are still on the nodes.
    pub(crate) async fn get(&self, file: Id, number: u64) -> Result<Bytes, Error> {
        let opened = |packed: Vec<u8>| decode_chunk(file, number, packed);
        if let Some(chunk) = self.disk.read(file, number).await.ok().and_then(opened) {
            return Ok(chunk);
        }
        if let Some(bucket) = &self.bucket {
            let found = bucket.get(&chunk_name(file, number)).await.map_err(|reason| bucket_error(&reason))?;
            if let Some(chunk) = found.and_then(|packed| opened(packed.into())) {
                return Ok(chunk);
            }
        }
        for node in self.peer_order(file, self.last_source_node.load(Ordering::Relaxed)) {
            if let Some(chunk) = self.query_peer(node, GetCall(file, number), Vec::new()).await.and_then(opened) {
                self.last_source_node.store(node, Ordering::Relaxed);
                return Ok(chunk);
            }
        }
        Err(Error::BatchesUnavailable { reason: "no reachable node has the file" })
    }

    /// Deletes the chunks of a file from the bucket and from all nodes. `bytes` is the file's size, if it is known. A
    /// node that does not respond deletes its chunks later, during its own cleanup.
    pub(crate) async fn purge(&self, file: Id, bytes: Option<u64>) -> Result<(), Error> {
        if let Some(bucket) = &self.bucket {
            let mut count = bytes.map_or(0, |bytes| bytes.div_ceil(CHUNK_BYTES as u64));
            while bytes.is_none()
                && bucket.get(&chunk_name(file, count)).await.map_err(|reason| bucket_error(&reason))?.is_some()
            {
                count += 1;
            }
            // Delete in reverse order, so that an interrupted purge can find the remaining chunks.
            for number in (0..count).rev() {
                bucket.delete(&chunk_name(file, number)).await.map_err(|reason| bucket_error(&reason))?;
            }
        }
        self.remove_local(file).await;
        self.query_peers(RemoveCall(file)).await;
        Ok(())
    }

    pub(crate) async fn remove_local(&self, file: Id) {
        if let Err(cause) = self.disk.remove(file).await {
            tracing::warn!(%cause, "failed to delete an expired batch file");
        }
    }

    /// Returns the files of which this node has any chunks.
    pub(crate) async fn local_files(&self) -> Vec<Id> {
        self.disk.files().await.unwrap_or_default()
    }

    /// Notifies all nodes that a batch has been created or must stop, so that they poll the database immediately.
    pub(crate) async fn notify_batch_change(&self) {
        self.batch_created.notify_one();
        self.query_peers(PollBatchesCall).await;
    }

    /// Returns the IDs of the other nodes that currently respond.
    pub(crate) async fn reachable_peers(&self) -> BTreeSet<u64> {
        self.query_peers(PingCall).await.into_keys().collect()
    }

    /// Restores redundancy by finding the local chunks that no other reachable node has, and copying each to another
    /// node. Returns whether all local chunks now have a second copy.
    pub(crate) async fn repair_copies(&self) -> bool {
        let Ok(local) = self.disk.listing().await else { return false };
        let remote: Vec<Listing> = self.query_peers(ListCall).await.into_values().collect();
        let mut partner = 0;
        let mut is_complete = true;
        for (file, numbers) in local {
            let is_there =
                |number: &u64| remote.iter().any(|has| has.get(&file).is_some_and(|has| has.contains(number)));
            for number in numbers.into_iter().filter(|number| !is_there(number)) {
                let Ok(packed) = self.disk.read(file, number).await else { continue };
                is_complete &= self.copy_to_peer(file, number, &packed, &mut partner).await;
            }
        }
        is_complete
    }

    async fn copy_to_peer(&self, file: Id, number: u64, packed: &[u8], partner: &mut u64) -> bool {
        for node in self.peer_order(file, *partner) {
            if self.query_peer(node, PutCall(file, number), packed.to_vec()).await.is_some() {
                *partner = node;
                return true;
            }
        }
        false
    }

    /// Returns the IDs of the other cluster nodes in the order in which to try them for a chunk. The node `first` comes
    /// first. The order of the others depends on the `file` ID, which spreads files across nodes.
    fn peer_order(&self, file: Id, first: u64) -> Vec<u64> {
        let own_id = self.group.identity().node_id;
        let mut others: Vec<u64> =
            self.group.members().iter().map(|member| member.id).filter(|&id| id != own_id).collect();
        let offset = usize::from(file[5] ^ file[15]).checked_rem(others.len()).unwrap_or(0);
        others.rotate_left(offset);
        others.sort_by_key(|&node| node != first);
        others
    }

    async fn query_peers<C: FileCall>(&self, request: C) -> BTreeMap<u64, C::Response> {
        let others = self.peer_order(Id::default(), 0).into_iter();
        let responses =
            others.map(|node| async move { Some((node, self.query_peer(node, request, Vec::new()).await?)) });
        join_all(responses).await.into_iter().flatten().collect()
    }
}

fn bucket_error(why: &BucketError) -> Error {
    tracing::error!(why = why.to_string(), "a request to the S3 bucket (batches.s3_url) failed");
    Error::BatchesUnavailable { reason: "the storage bucket returned an error (see the gateway's log)" }
}

fn chunk_name(file: Id, number: u64) -> String {
    format!("{}/{number}", hex::encode(file))
}

/// Encodes a chunk as the version, a 4-byte little-endian CRC-32 of the data, and the data. The whole chunk is
/// encrypted.
fn encode_chunk(file: Id, number: u64, data: &[u8]) -> Bytes {
    let checked = [&[VERSION][..], &crc32fast::hash(data).to_le_bytes(), data].concat();
    encryption::encrypt(&chunk_name(file, number), &checked).into()
}

fn decode_chunk(file: Id, number: u64, packed: Vec<u8>) -> Option<Bytes> {
    let decrypted = encryption::decrypt(&chunk_name(file, number), packed);
    let checked = Bytes::from(decrypted.inspect_err(|error| tracing::error!(%error, "failed to read a file")).ok()?);
    let (&[version, ref crc @ ..], data) = checked.split_first_chunk::<5>()?;
    (version == VERSION && crc32fast::hash(data) == u32::from_le_bytes(*crc)).then(|| checked.slice(5..))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_chunk_format_is_stable_and_a_corrupt_chunk_is_rejected() {
        let packed = encode_chunk([1; 16], 0, b"abc").to_vec();
        assert_eq!(packed, b"\x01\xc2\x41\x24\x35abc");
        assert_eq!(decode_chunk([1; 16], 0, packed.clone()).unwrap(), "abc");
        assert_eq!(decode_chunk([1; 16], 0, packed[..7].to_vec()), None);
    }
}
