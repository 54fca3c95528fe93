//! Counts the writes to a log. The count distinguishes a program that handles a batch of messages from one that buffers
//! its lines.

use std::io;
use std::path::Path;

use nix::sys::inotify::{AddWatchFlags, Inotify};

use crate::host::inotify;

#[derive(Debug)]
pub(super) struct WriteCounter {
    inotify: Inotify,
    writes: usize,
}

impl WriteCounter {
    pub(super) fn new(log: &Path) -> io::Result<Self> {
        let inotify = inotify::watch(log, AddWatchFlags::IN_MODIFY)?;
        // The kernel merges equal events that follow each other. Watching the folder too puts its events between them.
        inotify.add_watch(log.parent().unwrap_or(log), AddWatchFlags::IN_MODIFY)?;
        Ok(Self { inotify, writes: 0 })
    }

    /// Empties the kernel's queue, which the other files of the folder fill too.
    pub(crate) fn poll(&mut self) {
        /// Bounds the work, in case programs write as fast as their events are read.
        const READS_MAX: usize = 256;

        for events in (0..READS_MAX).map_while(|_| self.inotify.read_events().ok()) {
            let of_log = events.iter().filter(|event| event.name.is_none() && event.mask == AddWatchFlags::IN_MODIFY);
            self.writes += of_log.count();
        }
    }

    /// The number of writes since the previous call.
    pub(super) fn take(&mut self) -> usize {
        self.poll();
        std::mem::take(&mut self.writes)
    }
}

#[cfg(test)]
mod tests {
    use std::fs::File;
    use std::io::Write as _;

    use super::WriteCounter;

    #[test]
    fn each_write_to_the_log_counts_once() {
        let folder = tempfile::tempdir().unwrap();
        let [mut log, mut other] = ["log", "other"].map(|name| File::create(folder.path().join(name)).unwrap());
        let mut counter = WriteCounter::new(&folder.path().join("log")).unwrap();

        (0..500).for_each(|_| log.write_all(b"a line\n").unwrap());
        other.write_all(b"a line\n").unwrap();
        assert_eq!(counter.take(), 500);

        log.write_all(&b"a line\n".repeat(500)).unwrap();
        assert_eq!([counter.take(), counter.take()], [1, 0]);
    }
}
