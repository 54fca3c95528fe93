//! Makes an injected error reach the program.
//!
//! The kernel splits reads and writes. If a later piece fails, the program sees a short count and asks for the rest. If
//! a read-ahead fails, the kernel itself asks again. These retries have to fail too, even if the fault has ended
//! meanwhile.

use std::collections::HashMap;
use std::ops::Range;
use std::time::{Duration, Instant};

use nix::errno::Errno;
use temblor_workloads::plan::Call;

use super::injection::{Failure, Io, Origin, Subject};
use crate::testbed::disk::model::{Ino, PAGE};

/// A later call is no retry, even on a busy host.
const RETRY_WINDOW: Duration = Duration::from_secs(2);
/// The kernel splits only at multiples of this.
const SECTOR: u64 = 512;

/// The retries that are expected in one incarnation.
#[derive(Default)]
pub(super) struct Retries {
    /// Where the last change of each file ended, if it was a write.
    write_ends: HashMap<Ino, u64>,
    /// The reads ahead that have failed.
    failed_read_aheads: HashMap<Ino, Vec<Range<u64>>>,
    /// The retries that must fail, by file and kind of call. The kind is `None` for a read.
    expected: HashMap<(Ino, Option<Call>), Retry>,
}

struct Retry {
    bytes: Range<u64>,
    error: Errno,
    /// How many more retries must fail.
    failures_left: u32,
    since: Instant,
}

impl Retries {
    /// Whether the kernel would hide the failure of this call.
    pub(crate) fn is_read_ahead(&self, io: &Io) -> bool {
        io.call.is_none()
            && io.origin == Origin::Cache
            && io.bytes.end - io.bytes.start > PAGE
            && !self.was_read_ahead(io)
    }

    fn was_read_ahead(&self, io: &Io) -> bool {
        let Subject::Inode(ino) = io.subject else { return false };
        self.failed_read_aheads.get(&ino).is_some_and(|all| all.iter().any(|bytes| bytes.contains(&io.bytes.start)))
    }

    /// The error for a call, if it retries a failed one.
    pub(crate) fn error_for(&mut self, io: &Io) -> Option<Errno> {
        let Subject::Inode(ino) = io.subject else { return None };
        let retry = self.expected.remove(&(ino, io.call))?;
        let is_retry = retry.bytes.contains(&io.bytes.start)
            && retry.since.elapsed() < RETRY_WINDOW
            && io.origin != Origin::Mapping;
        if !is_retry {
            return None;
        }

        let error = retry.error;
        if retry.failures_left > 1 {
            self.expected.insert((ino, io.call), Retry { failures_left: retry.failures_left - 1, ..retry });
        }
        Some(error)
    }

    /// Records a call that is no retry, with what a fault does to it.
    pub(super) fn observe(&mut self, io: &Io, failure: Option<&Failure>) {
        let (&Subject::Inode(ino), start) = (&io.subject, io.bytes.start) else { return };
        let is_later_piece =
            io.call.is_some() && self.write_ends.remove(&ino) == Some(start) && start.is_multiple_of(SECTOR);

        // Count the retries that would hide the error.
        let (error, failures_left) = match (io.call, failure) {
            (Some(Call::Write), None) => {
                self.write_ends.insert(ino, io.bytes.end);
                return;
            }
            (_, Some(Failure::ReadAhead)) => {
                return self.failed_read_aheads.entry(ino).or_default().push(io.bytes.clone());
            }
            (_, Some(Failure::NoRoom)) => (Errno::ENOSPC, 1),
            // After a later piece, the program sees a short count and writes the rest again.
            (Some(Call::Write), Some(Failure::Error(error))) => (*error, u32::from(is_later_piece)),
            // The kernel retries a cached read once, unless this already is its retry of a read-ahead. The program
            // retries too if earlier pages gave it a short count.
            (None, Some(Failure::Error(error))) if io.origin == Origin::Cache => {
                (*error, u32::from(!self.was_read_ahead(io)) + u32::from(start > 0))
            }
            _ => return,
        };
        if failures_left > 0 {
            let retry = Retry { bytes: io.bytes.clone(), error, failures_left, since: Instant::now() };
            self.expected.insert((ino, io.call), retry);
        }
    }
}
