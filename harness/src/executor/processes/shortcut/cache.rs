//! The replies of a store, by what it could see when it gave them: all names and sizes, its boot id, and the pages that it read.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;

use crate::run::node_output::Reply;
use crate::testbed::disk::served::{Digest, DiskState, Footprint};

/// The most bytes of one transcript, and of all.
const TRANSCRIPT_MAX: usize = 500_000;
const BYTES_MAX: usize = 64_000_000;
/// The memory for an entry beside its replies, and for a page of a footprint, in bytes.
const ENTRY_COST: usize = 8_000;
const PAGE_COST: usize = 32;
/// The most footprints for one key. Each costs a digest for every state.
const FOOTPRINTS_MAX: usize = 6;

/// The digest of the metadata, and the boot id.
pub(super) type Key = (Digest, String);
type ByPages = (Footprint, HashMap<Digest, Arc<Transcript>>);

/// Those replies.
#[derive(Debug, Default)]
pub(crate) struct ReplyCache {
    known: HashMap<Key, VecDeque<ByPages>>,
    bytes: usize,
}

/// What a store said in one life.
#[derive(Debug, Default)]
pub(super) struct Transcript {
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
    pub fn add(&mut self, bytes: usize, exchange: impl FnOnce() -> Exchange) {
        self.bytes += bytes;
        self.exchanges.extend((self.bytes <= TRANSCRIPT_MAX).then(exchange));
    }
}

impl ReplyCache {
    pub(super) fn find(&self, key: &Key, disk: &DiskState) -> Option<Arc<Transcript>> {
        self.known.get(key)?.iter().find_map(|(pages, all)| all.get(&disk.digest_of_pages(pages)).cloned())
    }

    pub(super) fn add(&mut self, key: Key, disk: &DiskState, footprint: Footprint, transcript: Transcript) {
        if transcript.bytes > TRANSCRIPT_MAX {
            return;
        }
        if self.bytes > BYTES_MAX {
            *self = Self::default();
        }
        self.bytes += transcript.bytes + ENTRY_COST + footprint.len() * PAGE_COST;
        let (all, entry) =
            (self.known.entry(key).or_default(), [(disk.digest_of_pages(&footprint), Arc::new(transcript))]);
        match all.iter_mut().find(|(pages, _)| *pages == footprint) {
            Some((_, known)) => known.extend(entry),
            None => all.push_front((footprint, entry.into())),
        }
        all.truncate(FOOTPRINTS_MAX);
    }
}
