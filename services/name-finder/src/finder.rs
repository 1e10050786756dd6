//! Finds all kinds in the texts of one question. The model reads only passages that it has not seen, and questions take turns at it.

use crate::forms;
use crate::found::{Found, Kind, joined};
use crate::passages::passages;
use crate::tagger::Tagger;
use anyhow::Result;
use lru::LruCache;
use serde::Deserialize;
use sha2::{Digest, Sha256};
use std::collections::{HashMap, HashSet};
use std::num::NonZeroUsize;
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// Passages of which the hash and the findings are kept: some 50 MB, for some 30 MB of text.
const SEEN_MAX: NonZeroUsize = NonZeroUsize::new(400_000).expect("it is not zero");
/// What one question has read for each core before the next one has its turn.
///
/// Units: bytes.
const TURN: usize = 1_600;

type Hash = [u8; 32];
type Seen = LruCache<Hash, Arc<[Found]>>;

pub(crate) struct Finder {
    tagger: Arc<Tagger>,
    /// Those who wait get it in their order.
    turn: Arc<tokio::sync::Mutex<()>>,
    seen: Arc<Mutex<Seen>>,
}

/// What is asked for.
pub(crate) struct Wanted {
    pub(crate) kinds: Vec<Kind>,
    pub(crate) score_min: f32,
    pub(crate) new_characters_max: usize,
    pub(crate) beyond: Beyond,
}

/// What becomes of a question with more that is new than may be read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Beyond {
    /// The shortest texts are read as far as that goes, and the others are said to be read in part.
    Pass,
    #[default]
    Refuse,
}

/// What is in a text.
pub(crate) struct Read {
    pub(crate) found: Vec<Found>,
    /// The first passage that the model did not read.
    pub(crate) not_read: Option<Range<usize>>,
}

/// Why there is no answer.
#[derive(Debug)]
pub(crate) enum NotRead {
    /// So many characters are new.
    TooLong(usize),
    Failed(anyhow::Error),
}

impl Finder {
    pub(crate) fn new(tagger: Tagger) -> Self {
        Self { tagger: Arc::new(tagger), turn: Arc::default(), seen: Arc::new(Mutex::new(LruCache::new(SEEN_MAX))) }
    }

    /// How many characters of a letter it reads in a second on this machine: the better of two tries.
    pub(crate) async fn measure(&self) -> Result<u64> {
        const LINE: &str =
            "Dear Mrs Okafor, thank you for your letter of 12 May, which our office in Leeds has passed on to me.";
        let lines = vec![LINE.to_owned(); 16 * rayon::current_num_threads()];
        let mut best = 0.0_f64;
        for _ in 0..2 {
            let began = tokio::time::Instant::now();
            self.tagger.tag(&lines)?;
            best = best.max((LINE.len() * lines.len()) as f64 / began.elapsed().as_secs_f64());
        }
        Ok(best as u64)
    }

    /// Finds what is wanted in texts, each with the name of the member whose value it is. What was read stays known when nobody waits any more.
    pub(crate) async fn find(&self, texts: &[(&str, &str)], wanted: &Wanted) -> Result<Vec<Read>, NotRead> {
        let parts = |text: &str| -> Vec<(Range<usize>, Hash)> {
            let read = passages(text).into_iter().filter(|at| self.tagger.reads(&text[at.clone()]));
            read.map(|at| (at.clone(), Sha256::digest(&text[at]).into())).collect()
        };
        let parts: Vec<_> = texts.iter().map(|(text, _)| parts(text)).collect();
        // What people type is short, and files are long.
        let mut order: Vec<usize> = (0..texts.len()).collect();
        order.sort_by_key(|&number| texts[number].0.len());
        let (mut known, mut new, mut counted, mut characters) = (HashMap::new(), Vec::new(), HashSet::new(), 0);
        for (number, (at, hash)) in
            order.into_iter().flat_map(|number| parts[number].iter().map(move |part| (number, part)))
        {
            if let Some(found) = lock(&self.seen).get(hash) {
                known.insert(*hash, found.clone());
            } else if counted.insert(hash) {
                let passage = &texts[number].0[at.clone()];
                characters += passage.chars().count();
                new.extend((characters <= wanted.new_characters_max).then_some((*hash, passage)));
            }
        }
        if characters > wanted.new_characters_max && wanted.beyond == Beyond::Refuse {
            return Err(NotRead::TooLong(characters));
        }
        self.read(&new, &mut known).await.map_err(NotRead::Failed)?;
        let read = texts.iter().zip(parts).map(|((text, member), parts)| {
            let (mut found, mut not_read) = (forms::find(text, member), None);
            for (at, hash) in parts {
                let moved = |one: &Found| Found { at: at.start + one.at.start..at.start + one.at.end, ..*one };
                match known.get(&hash) {
                    Some(own) => found.extend(own.iter().map(moved)),
                    None => _ = not_read.get_or_insert(at),
                }
            }
            found.retain(|one| one.score >= wanted.score_min && wanted.kinds.contains(&one.kind));
            Read { found: joined(text, found), not_read }
        });
        Ok(read.collect())
    }

    async fn read(&self, new: &[(Hash, &str)], known: &mut HashMap<Hash, Arc<[Found]>>) -> Result<()> {
        let mut rest = new.iter().peekable();
        while rest.peek().is_some() {
            let turn = self.turn.clone().lock_owned().await;
            let (mut hashes, mut passages, mut bytes) = (Vec::new(), Vec::new(), 0);
            while let Some((hash, passage)) = rest.next_if(|_| bytes < TURN * rayon::current_num_threads()) {
                // Another question may have brought it meanwhile: agents begin with the same prompt.
                if let Some(found) = lock(&self.seen).get(hash) {
                    known.insert(*hash, found.clone());
                    continue;
                }
                bytes += passage.len();
                hashes.push(*hash);
                passages.push((*passage).to_owned());
            }
            let (tagger, seen) = (self.tagger.clone(), self.seen.clone());
            let read = tokio::task::spawn_blocking(move || -> Result<Vec<_>> {
                let read: Vec<(Hash, Arc<[Found]>)> =
                    hashes.into_iter().zip(tagger.tag(&passages)?.into_iter().map(Arc::from)).collect();
                read.iter().for_each(|(hash, found)| _ = lock(&seen).put(*hash, found.clone()));
                drop(turn);
                Ok(read)
            });
            known.extend(read.await??);
        }
        Ok(())
    }
}

fn lock(seen: &Mutex<Seen>) -> MutexGuard<'_, Seen> {
    seen.lock().unwrap_or_else(PoisonError::into_inner)
}
