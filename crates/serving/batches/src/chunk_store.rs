//! Where what files hold lies: in pieces of one size, each sealed by itself, on the disks of two nodes or in a bucket. A piece never changes.

mod disk;
mod peers;

use bytes::Bytes;
use disk::Disk;
use engine::error::Error;
use engine::upstream::Bucket;
use futures_util::future::join_all;
use peers::Question;
use raft::group::Participant;
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use store::batches::Id;
use store::seal;
use tokio::sync::Notify;

/// The length of each piece but a file's last.
pub(crate) const PIECE: usize = 1 << 20;

/// The form of a piece.
const VERSION: u8 = 1;

/// The pieces that a node has, by their files.
pub(crate) type Listing = BTreeMap<Id, BTreeSet<u64>>;

#[derive(Debug)]
pub(crate) struct Pieces {
    disk: Disk,
    group: Participant,
    bucket: Option<Bucket>,
    /// The node that gave a piece last.
    source: AtomicU64,
    /// There is a new batch, at this node or at another.
    pub(crate) news: Notify,
}

impl Pieces {
    pub(crate) fn new(folder: PathBuf, group: Participant, bucket: Option<Bucket>) -> Self {
        Self { disk: Disk(folder), group, bucket, source: AtomicU64::new(0), news: Notify::new() }
    }

    /// Keeps a piece. `partner` is the node that took the one before.
    pub(crate) async fn put(&self, file: Id, number: u64, data: &[u8], partner: &mut u64) -> Result<(), Error> {
        let packed = pack(file, number, data);
        if let Some(bucket) = &self.bucket {
            return bucket.put(&name(file, number), packed).await.map_err(|why| bucket_fails(&why));
        }
        let (own, is_copied) = tokio::join!(self.disk.write(file, number, packed.clone()), async {
            self.others(file, *partner).is_empty() || self.copy(file, number, &packed, partner).await
        });
        own.map_err(|cause| {
            tracing::error!(%cause, "a file of batches cannot be written");
            Error::UploadUnwritten
        })?;
        is_copied.then_some(()).ok_or(Error::BatchesUnavailable { why: "no second node takes a copy of the file" })
    }

    /// Reads a piece wherever it is. Those of before a bucket was named are still on the nodes.
    pub(crate) async fn get(&self, file: Id, number: u64) -> Result<Bytes, Error> {
        let opened = |packed: Vec<u8>| unpack(file, number, packed);
        if let Some(piece) = self.disk.read(file, number).await.ok().and_then(opened) {
            return Ok(piece);
        }
        if let Some(bucket) = &self.bucket {
            let found = bucket.get(&name(file, number)).await.map_err(|why| bucket_fails(&why))?;
            if let Some(piece) = found.and_then(|packed| opened(packed.into())) {
                return Ok(piece);
            }
        }
        for node in self.others(file, self.source.load(Ordering::Relaxed)) {
            if let Some(piece) = self.ask(node, Question::Get(file, number), Vec::new()).await.and_then(opened) {
                self.source.store(node, Ordering::Relaxed);
                return Ok(piece);
            }
        }
        Err(Error::BatchesUnavailable { why: "no node that answers has the file" })
    }

    /// Removes a file, whose length may be unknown. A node that does not answer finds that out by itself.
    pub(crate) async fn purge(&self, file: Id, bytes: Option<u64>) -> Result<(), Error> {
        if let Some(bucket) = &self.bucket {
            let mut count = bytes.map_or(0, |bytes| bytes.div_ceil(PIECE as u64));
            while bytes.is_none() && bucket.get(&name(file, count)).await.map_err(|why| bucket_fails(&why))?.is_some() {
                count += 1;
            }
            // From the end, so that a purge which broke off finds the rest.
            for number in (0..count).rev() {
                bucket.delete(&name(file, number)).await.map_err(|why| bucket_fails(&why))?;
            }
        }
        self.remove_here(file).await;
        self.ask_all(Question::Remove(file)).await;
        Ok(())
    }

    pub(crate) async fn remove_here(&self, file: Id) {
        if let Err(cause) = self.disk.remove(file).await {
            tracing::warn!(%cause, "a file of batches that has ended is not removed");
        }
    }

    /// The files of which this node has anything.
    pub(crate) async fn files_here(&self) -> Vec<Id> {
        self.disk.files().await.unwrap_or_default()
    }

    /// Tells all nodes that there is a new batch, or one that is to end.
    pub(crate) async fn announce(&self) {
        self.news.notify_one();
        self.ask_all(Question::Look).await;
    }

    /// The other nodes that answer.
    pub(crate) async fn present(&self) -> BTreeSet<u64> {
        self.ask_all(Question::Present).await.into_keys().collect()
    }

    /// Gives another node each piece that none which answers has; says whether all have their second place then.
    pub(crate) async fn mend(&self) -> bool {
        let Ok(own) = self.disk.listing().await else { return false };
        let theirs: Vec<Listing> =
            self.ask_all(Question::List).await.values().map(|said| peers::listing(said)).collect();
        let (mut partner, mut is_whole) = (0, true);
        for (file, numbers) in own {
            let is_there =
                |number: &u64| theirs.iter().any(|has| has.get(&file).is_some_and(|has| has.contains(number)));
            for number in numbers.into_iter().filter(|number| !is_there(number)) {
                let Ok(packed) = self.disk.read(file, number).await else { continue };
                is_whole &= self.copy(file, number, &packed, &mut partner).await;
            }
        }
        is_whole
    }

    async fn copy(&self, file: Id, number: u64, packed: &[u8], partner: &mut u64) -> bool {
        for node in self.others(file, *partner) {
            if self.ask(node, Question::Put(file, number), packed.to_vec()).await.is_some() {
                *partner = node;
                return true;
            }
        }
        false
    }

    /// The other members: this one first, and else in an order that differs by the file.
    fn others(&self, file: Id, first: u64) -> Vec<u64> {
        let own = self.group.identity().node_id;
        let mut others: Vec<u64> =
            self.group.members().iter().map(|member| member.id).filter(|&id| id != own).collect();
        let turn = usize::from(file[5] ^ file[15]).checked_rem(others.len()).unwrap_or(0);
        others.rotate_left(turn);
        others.sort_by_key(|&node| node != first);
        others
    }

    async fn ask_all(&self, question: Question) -> BTreeMap<u64, Vec<u8>> {
        let others = self.others(Id::default(), 0).into_iter();
        let answers = others.map(|node| async move { Some((node, self.ask(node, question, Vec::new()).await?)) });
        join_all(answers).await.into_iter().flatten().collect()
    }
}

fn bucket_fails(why: &str) -> Error {
    tracing::error!(why, "the bucket of batches.s3_url fails");
    Error::BatchesUnavailable { why: "the bucket fails; the gateway's log says how" }
}

fn name(file: Id, number: u64) -> String {
    format!("{}/{number}", hex::encode(file))
}

/// Shape: the version, 4 bytes of CRC-32 (little-endian) over the data, the data; all of it sealed where the node has a key for that.
fn pack(file: Id, number: u64, data: &[u8]) -> Bytes {
    let checked = [&[VERSION][..], &crc32fast::hash(data).to_le_bytes(), data].concat();
    seal::sealed(&name(file, number), &checked).into()
}

fn unpack(file: Id, number: u64, packed: Vec<u8>) -> Option<Bytes> {
    let checked = Bytes::from(seal::opened(&name(file, number), packed).ok()?);
    let (&[version, ref crc @ ..], data) = checked.split_first_chunk::<5>()?;
    (version == VERSION && crc32fast::hash(data) == u32::from_le_bytes(*crc)).then(|| checked.slice(5..))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_piece_keeps_its_form_and_a_broken_one_is_none() {
        let packed = pack([1; 16], 0, b"abc").to_vec();
        assert_eq!(packed, b"\x01\xc2\x41\x24\x35abc");
        assert_eq!(unpack([1; 16], 0, packed.clone()).unwrap(), "abc");
        assert_eq!(unpack([1; 16], 0, packed[..7].to_vec()), None);
    }
}
