//! A log that another thread reads ahead, so that a node which logs a lot doesn't hold up the event loop.
//!
//! The loop takes the events that are ready. Where their order matters, as before a kill, it also reads the rest.

use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard};

use crate::systems::daemons::{Extent, LogEvent, LogReader};
use crate::testbed::disk::served::ServedDisk;

#[derive(Clone, Debug)]
pub(super) struct SharedLog {
    path: PathBuf,
    state: Arc<Mutex<ReadAhead>>,
}

#[derive(Debug)]
struct ReadAhead {
    reader: LogReader,
    /// The events that the loop has not taken yet.
    events: Vec<LogEvent>,
}

impl SharedLog {
    pub(super) fn new(reader: LogReader) -> Self {
        let path = reader.path().to_owned();
        Self { path, state: Arc::new(Mutex::new(ReadAhead { reader, events: Vec::new() })) }
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    /// Reads new lines, and keeps their events for [`Self::take_events`].
    pub(super) fn read(&self, extent: Extent, disk: Option<&ServedDisk>) {
        let ReadAhead { reader, events } = &mut *self.lock();
        events.extend(reader.read_events(extent, disk));
    }

    pub(super) fn take_events(&self) -> Vec<LogEvent> {
        std::mem::take(&mut self.lock().events)
    }

    /// Skips to the current end of the log.
    pub(super) fn skip(&self, disk: Option<&ServedDisk>) {
        self.lock().reader.skip(disk);
    }

    fn lock(&self) -> MutexGuard<'_, ReadAhead> {
        self.state.lock().expect("no reader has panicked")
    }
}
