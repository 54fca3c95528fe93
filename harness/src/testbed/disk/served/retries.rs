//! Makes an injected error reach the program.
//!
//! The kernel splits reads and writes. If a later piece fails, the program sees a short count and asks for the rest. If a read-ahead
//! fails, the kernel itself asks again. These retries have to fail too, even if the fault has ended meanwhile.

use std::collections::HashMap;
use std::ops::Range;
use std::time::{Duration, Instant};

use nix::errno::Errno;
use temblor_workloads::plan::Call;

use super::injection::{Failure, Io, Origin, Subject};
use crate::testbed::disk::model::{Ino, PAGE};

/// A later call is no retry, even on a busy machine.
const WINDOW: Duration = Duration::from_secs(2);
/// The kernel splits only at multiples of this.
const SECTOR: u64 = 512;

/// The state of one life.
#[derive(Default)]
pub(super) struct Retries {
    /// Where the last change of each file ended, if it was a write.
    ends: HashMap<Ino, u64>,
    /// The reads ahead that have failed.
    ahead: HashMap<Ino, Vec<Range<u64>>>,
    expected: HashMap<(Ino, Option<Call>), Retry>,
}

struct Retry {
    bytes: Range<u64>,
    error: Errno,
    left: u32,
    since: Instant,
}

impl Retries {
    /// Whether the kernel would hide the failure of this call.
    pub fn is_read_ahead(&self, io: &Io) -> bool {
        io.call.is_none()
            && io.origin == Origin::Cache
            && io.bytes.end - io.bytes.start > PAGE
            && !self.was_read_ahead(io)
    }

    fn was_read_ahead(&self, io: &Io) -> bool {
        let Subject::Inode(ino) = io.subject else { return false };
        self.ahead.get(&ino).is_some_and(|all| all.iter().any(|bytes| bytes.contains(&io.bytes.start)))
    }

    /// The error of a call that is such a retry.
    pub fn error_for(&mut self, io: &Io) -> Option<Errno> {
        let Subject::Inode(ino) = io.subject else { return None };
        let retry = self.expected.remove(&(ino, io.call))?;
        let is_it =
            retry.bytes.contains(&io.bytes.start) && retry.since.elapsed() < WINDOW && io.origin != Origin::Mapping;
        let error = is_it.then_some(retry.error)?;
        self.expected.extend((retry.left > 1).then(|| ((ino, io.call), Retry { left: retry.left - 1, ..retry })));
        Some(error)
    }

    /// Takes any other call, with what a fault does to it.
    pub fn observe(&mut self, io: &Io, failure: Option<&Failure>) {
        let (&Subject::Inode(ino), start) = (&io.subject, io.bytes.start) else { return };
        let continues = io.call.is_some() && self.ends.remove(&ino) == Some(start) && start.is_multiple_of(SECTOR);
        let (error, left) = match (io.call, failure) {
            (Some(Call::Write), None) => return self.ends.extend([(ino, io.bytes.end)]),
            (_, Some(Failure::Unseen)) => return self.ahead.entry(ino).or_default().push(io.bytes.clone()),
            (_, Some(Failure::NoRoom)) => (Errno::ENOSPC, 1),
            (Some(Call::Write), Some(Failure::Whole(error))) => (*error, u32::from(continues)),
            (None, Some(Failure::Whole(error))) if io.origin == Origin::Cache => {
                (*error, u32::from(!self.was_read_ahead(io)) + u32::from(start > 0))
            }
            _ => return,
        };
        let retry = Retry { bytes: io.bytes.clone(), error, left, since: Instant::now() };
        self.expected.extend((left > 0).then_some(((ino, io.call), retry)));
    }
}
