//! The files that temblor itself has put on a disk. They are the system's configuration, so no fault damages them.

use std::collections::BTreeMap;

use crate::testbed::disk::model::{Ino, Volume};

/// How long an imported file is protected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Protection {
    Always,
    /// The files of a launcher may be a server's first data.
    UntilWritten,
}

/// By path: when the file was last written, if another write ends its protection.
#[derive(Clone, Debug, Default)]
pub(super) struct Protected(BTreeMap<String, Option<u64>>);

impl Protected {
    pub(super) fn add(&mut self, volume: &Volume, ino: Ino, protection: Protection) {
        let written = volume.get(ino).ok().map(|inode| inode.written);
        self.0.insert(volume.path(ino), written.filter(|_| protection == Protection::UntilWritten));
    }

    pub(crate) fn covers(&self, volume: &Volume, path: &str, ino: Ino) -> bool {
        match self.0.get(path) {
            Some(Some(written)) => volume.get(ino).is_ok_and(|inode| inode.written == *written),
            protected => protected.is_some(),
        }
    }
}
