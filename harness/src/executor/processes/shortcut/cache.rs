//! Caches the replies of a storage library that was reopened after a crash.
//!
//! Many crash states differ only in bytes that the library never reads, and then it need not run again. So replies are
//! cached by all that it could see: the names and sizes of its files, its boot id, and the content of the pages that it
//! read ([`Footprint`]).

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;

use crate::run::node_output::Reply;
use crate::testbed::disk::served::{Digest, DiskState, Footprint};

/// The size of the largest transcript that is cached, in bytes.
const TRANSCRIPT_MAX: usize = 500_000;
/// The size at which the cache is emptied, in bytes.
const BYTES_MAX: usize = 64_000_000;
/// The memory for an entry beside its replies, in bytes.
const ENTRY_COST: usize = 8_000;
/// The memory for one page of a footprint, in bytes.
const PAGE_COST: usize = 32;
/// The most footprints for one key. Each costs a digest for every state.
const FOOTPRINTS_MAX: usize = 6;

/// The digest of the metadata, and the boot id.
pub(super) type Key = (Digest, String);
/// The transcripts whose runs read the same pages.
#[derive(Debug)]
struct ByPages {
    footprint: Footprint,
    /// The transcripts by the digest of those pages' content.
    transcripts: HashMap<Digest, Arc<Transcript>>,
}

/// The transcripts of earlier runs.
#[derive(Debug, Default)]
pub(crate) struct ReplyCache {
    /// The footprints seen for each key, newest first.
    by_key: HashMap<Key, VecDeque<ByPages>>,
    /// The approximate memory of all entries.
    bytes: usize,
}

/// The replies of the library from one start to its end.
#[derive(Debug, Default)]
pub(super) struct Transcript {
    /// The kinds of events that its reply to `init` offered to report.
    pub offers: Vec<String>,
    pub exchanges: Vec<Exchange>,
    bytes: usize,
}

#[derive(Debug)]
pub(super) struct Exchange {
    pub request: String,
    pub reply: Reply,
}

impl Transcript {
    /// Adds a reply of this size, if there is room.
    pub(super) fn add(&mut self, bytes: usize, exchange: impl FnOnce() -> Exchange) {
        self.bytes += bytes;
        if self.bytes <= TRANSCRIPT_MAX {
            self.exchanges.push(exchange());
        }
    }
}

impl ReplyCache {
    /// The transcript of an earlier run that would have read the same bytes from `disk`.
    pub(super) fn find(&self, key: &Key, disk: &DiskState) -> Option<Arc<Transcript>> {
        let mut groups = self.by_key.get(key)?.iter();
        groups.find_map(|group| group.transcripts.get(&disk.digest_of_pages(&group.footprint)).cloned())
    }

    /// Caches the transcript of a run that started on `disk` and read the pages in `footprint`.
    pub(super) fn add(&mut self, key: Key, disk: &DiskState, footprint: Footprint, transcript: Transcript) {
        if transcript.bytes > TRANSCRIPT_MAX {
            return;
        }
        if self.bytes > BYTES_MAX {
            *self = Self::default();
        }
        self.bytes += transcript.bytes + ENTRY_COST + footprint.len() * PAGE_COST;
        let groups = self.by_key.entry(key).or_default();
        let entry = [(disk.digest_of_pages(&footprint), Arc::new(transcript))];
        match groups.iter_mut().find(|group| group.footprint == footprint) {
            Some(group) => group.transcripts.extend(entry),
            None => groups.push_front(ByPages { footprint, transcripts: entry.into() }),
        }
        groups.truncate(FOOTPRINTS_MAX);
    }
}
