//! What Linux keeps for each open file description, and FUSE leaves to the server.
//!
//! A failed writeback is reported once to each description that was open on the file. A synchronous write makes only
//! its own bytes durable, but reaches the server as writes and then a sync without a range. The thread that makes both
//! links them.

use std::collections::BTreeMap;
use std::ops::Range;

use crate::testbed::disk::model::Ino;

/// The open files of one mount, by their FUSE handles.
#[derive(Default)]
pub(super) struct Descriptors {
    open: BTreeMap<u64, Descriptor>,
}

struct Descriptor {
    ino: Ino,
    /// Whether a writeback of its file has failed since its last sync.
    has_error: bool,
    /// By thread: the bytes of the synchronous write whose sync comes next.
    unsynced: BTreeMap<u32, Range<u64>>,
}

impl Descriptors {
    pub(super) fn open(&mut self, handle: u64, ino: Ino) {
        self.open.insert(handle, Descriptor { ino, has_error: false, unsynced: BTreeMap::new() });
    }

    /// Forgets a handle. Returns the bytes of the synchronous writes whose threads were killed before their syncs.
    pub(super) fn close(&mut self, handle: u64) -> Vec<Range<u64>> {
        self.open.remove(&handle).into_iter().flat_map(|descriptor| descriptor.unsynced.into_values()).collect()
    }

    /// Records a piece of a synchronous write. The kernel splits large ones.
    pub(crate) fn wrote_synchronously(&mut self, handle: u64, thread: u32, bytes: Range<u64>) {
        // All threads outside the machine have the id 0, so their syncs can't be paired, and cover the whole file.
        let Some(descriptor) = self.open.get_mut(&handle).filter(|_| thread != 0) else { return };
        let range = descriptor.unsynced.entry(thread).or_insert(bytes.clone());
        *range = range.start.min(bytes.start)..range.end.max(bytes.end);
    }

    /// The bytes that a sync of this thread covers; `None` for the whole file.
    pub(crate) fn take_range(&mut self, handle: u64, thread: u32) -> Option<Range<u64>> {
        self.open.get_mut(&handle)?.unsynced.remove(&thread)
    }

    /// Records that a sync through this handle has returned an error. The other descriptions of its file get it later.
    pub(crate) fn sync_failed(&mut self, handle: u64, ino: Ino) {
        for (other, descriptor) in self.open.iter_mut().filter(|(_, descriptor)| descriptor.ino == ino) {
            descriptor.has_error = *other != handle;
        }
    }

    /// Whether a sync through this handle has to report an earlier error.
    pub(crate) fn take_error(&mut self, handle: u64) -> bool {
        self.open.get_mut(&handle).is_some_and(|descriptor| std::mem::take(&mut descriptor.has_error))
    }
}

#[cfg(test)]
mod tests {
    use super::Descriptors;

    #[test]
    fn an_error_is_reported_once_to_each_descriptor_that_was_open_on_the_file() {
        let mut descriptors = Descriptors::default();
        for (handle, ino) in [(1, 7), (2, 7), (3, 8)] {
            descriptors.open(handle, ino);
        }
        descriptors.sync_failed(1, 7);
        descriptors.open(4, 7);
        assert_eq!([1, 2, 2, 3, 4].map(|handle| descriptors.take_error(handle)), [false, true, false, false, false]);
    }

    #[test]
    fn only_the_next_sync_of_the_writing_thread_has_a_range() {
        let mut descriptors = Descriptors::default();
        descriptors.open(1, 7);
        descriptors.wrote_synchronously(1, 50, 100..4096);
        descriptors.wrote_synchronously(1, 50, 4096..5000);
        descriptors.wrote_synchronously(1, 0, 0..10);
        assert_eq!(
            [51, 0, 50, 50].map(|thread| descriptors.take_range(1, thread)),
            [None, None, Some(100..5000), None]
        );
    }
}
