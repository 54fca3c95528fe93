//! Tracks the files that failed calls have left incomplete. A program may fail on one long after the error.
//!
//! A file is complete again once the program has deleted it, truncated it to where the failed write began, or written
//! there again. To append is not enough if the file may end in half a record.

use std::collections::{BTreeMap, BTreeSet};

use temblor_workloads::plan::Call;

use super::injection::{Io, Subject};
use crate::testbed::disk::model::{Ino, Volume};

#[derive(Default)]
pub(super) struct IncompleteFiles {
    files: BTreeMap<Ino, FailedWrite>,
    /// Whether a call that changes files has failed since they were last reported intact.
    has_failure: bool,
    /// Whether data may be gone for good, as after a failed sync.
    has_lost_data: bool,
}

#[derive(Default)]
struct FailedWrite {
    /// The offsets at which failed calls began, until they are written again.
    offsets: BTreeSet<u64>,
    /// The size of the file, if it had unsynced data after such a call. That data may be the first half of a record.
    torn_size: Option<u64>,
}

impl IncompleteFiles {
    /// Records a call that has failed, or has been cut short.
    pub(crate) fn record_failure(&mut self, io: &Io, volume: &Volume) {
        let Some(call) = io.call else { return };
        self.has_failure = true;

        match (call, &io.subject) {
            (Call::Sync, _) => self.assume_loss(),
            (Call::Write | Call::Allocate | Call::Truncate, Subject::Inode(ino)) => {
                let failed = self.files.entry(*ino).or_default();
                failed.offsets.insert(io.bytes.start);

                if let Ok(inode) = volume.get(*ino)
                    && inode.file.is_dirty()
                {
                    failed.torn_size.get_or_insert(inode.file.live.size);
                }
            }
            _ => {}
        }
    }

    /// Records a call that no fault has affected.
    pub(crate) fn record_success(&mut self, io: &Io) {
        let Subject::Inode(ino) = io.subject else { return };
        let Some(failed) = self.files.get_mut(&ino) else { return };

        match io.call {
            Some(Call::Truncate) if failed.offsets.first() >= Some(&io.bytes.end) => failed.offsets.clear(),
            // The kernel may split a write at the failed offset, so the part that ends there counts too.
            Some(call @ (Call::Write | Call::Allocate))
                if failed.offsets.range(io.bytes.start..=io.bytes.end).next().is_some() =>
            {
                // A write that begins before the old end replaces the half record.
                if call == Call::Write && failed.torn_size.is_some_and(|size| io.bytes.start < size) {
                    failed.torn_size = None;
                }
                if failed.torn_size.is_none() {
                    failed.offsets.retain(|offset| !io.bytes.contains(offset));
                }
            }
            _ => {}
        }
        if failed.offsets.is_empty() {
            self.files.remove(&ino);
        }
    }

    /// Makes sure that the files are never reported intact.
    pub(crate) fn assume_loss(&mut self) {
        self.has_lost_data = true;
    }

    /// Whether all files are intact again after a failure. Returns `true` once, until the next failure.
    pub(crate) fn take_repair(&mut self, volume: &Volume) -> bool {
        if !self.has_failure || self.has_lost_data {
            return false;
        }

        // This runs after every call, so it stops at the first file that still exists.
        while let Some(first) = self.files.first_entry() {
            if volume.get(*first.key()).is_ok_and(|inode| inode.links > 0) {
                return false;
            }
            first.remove();
        }
        self.has_failure = false;
        true
    }
}
