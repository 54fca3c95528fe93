//! The last stage of a file system call on a served disk: the call fails because of a fault, or has its effect.
//!
//! `State::advance` calls `execute` once a call's delays are over. The call's [`Operation`] gets either the volume or
//! the error to reply with. The executor gets a [`Notice`] at a fault's first error, when the files that errors left
//! incomplete are whole again, and when the disk takes too much memory.

use nix::errno::Errno;

use super::{Mode, Notice, Operation, SendReply, State};
use crate::host::info::available_memory;
use crate::host::size::shown;
use crate::testbed::disk::model::PAGE;
use crate::testbed::disk::served::injection::{Effect, Failure, Injection, Io, Subject};
use crate::testbed::disk::served::points::CrashPoints;

/// The memory that the host has to keep free, in bytes.
const HOST_RESERVE: u64 = 256_000_000;
/// The host's memory is checked whenever a disk has grown by this many bytes.
const MEMORY_CHECK_STEP: u64 = 16_000_000;

impl State {
    /// Performs a call or makes it fail. Returns its reply, which has not been sent yet.
    pub(super) fn execute(&mut self, io: Option<&Io>, operation: Operation) -> SendReply {
        // Let the simulated background writeback catch up to now.
        self.volume.advance(self.clock_zero.elapsed());
        if let Some(io) = io {
            self.record_for_exploration(io);
        }

        let answer = match io.and_then(|io| self.injected_failure(io)) {
            Some(Failure::Error(error)) => {
                self.record_failure(io);
                return operation(Err(error));
            }
            // Only the kernel's read-ahead fails, which the program does not notice.
            Some(Failure::ReadAhead) => return operation(Err(Errno::EIO)),
            // The disk is full for this call alone.
            Some(Failure::NoRoom) => {
                let room = self.volume.room.replace(0);
                let answer = operation(Ok(&mut self.volume));
                self.volume.room = room;
                answer
            }
            None => operation(Ok(&mut self.volume)),
        };

        // The volume itself refuses what does not fit, and records the file.
        if let Some(ino) = self.volume.refused.take() {
            self.count_disk_full_hit(&self.volume.path(ino));
            self.record_failure(io);
        } else if let Some(io) = io {
            self.incomplete.record_success(io);
            self.report_repair();
        }
        self.check_memory();
        answer
    }

    /// Offers a crash point before this call, and records the pages of a read, if those are being recorded.
    fn record_for_exploration(&mut self, io: &Io) {
        // The recorder is moved out so that the closure can borrow `self`.
        if let Some(mut points) = self.points.take() {
            points.record_call(io, &self.volume, || self.copy());
            self.points = Some(points);
        }
        // The footprint is the set of pages that the node has read since it started.
        if let Some(footprint) = &mut self.footprint
            && let Io { call: None, subject: Subject::Inode(ino), bytes, .. } = io
        {
            footprint.extend((bytes.start / PAGE..bytes.end.div_ceil(PAGE)).map(|page| (*ino, page)));
        }
    }

    /// Decides whether a call fails: because it repeats a failed one, or through the first fault that hits it.
    fn injected_failure(&mut self, io: &Io) -> Option<Failure> {
        // The kernel or the program may retry the failed part of a call. That must fail too, or the error goes unseen.
        if let Some(error) = self.retries.error_for(io) {
            return Some(Failure::Error(error));
        }

        // Faults hit only while the node is up, and not the calls that complete while it is being killed. `protected`
        // has the files that temblor itself wrote, which some faults spare.
        let mut hit = None;
        if self.mode == Mode::Serving {
            hit = self.faults.iter_mut().find_map(|(id, fault)| {
                Some((*id, fault.injected_failure(io, &mut self.volume, &self.protected, &self.retries)?))
            });
        }
        if !self.faults.is_empty() {
            // Remember the result, to recognize a retry of this call.
            self.retries.observe(io, hit.as_ref().map(|(_, failure)| failure));
        }

        let (fault, failure) = hit?;
        if !matches!(failure, Failure::ReadAhead) {
            self.report_error(fault);
        }
        Some(failure)
    }

    /// Counts a call that found no room as a hit of every disk-full fault.
    fn count_disk_full_hit(&mut self, path: &str) {
        let mut ids = Vec::new();
        for (id, fault) in &mut self.faults {
            if matches!(fault.effect, Effect::Full { .. }) {
                fault.count_hit(path.to_owned());
                ids.push(*id);
            }
        }
        for id in ids {
            self.report_error(id);
        }
    }

    /// Records that a failed call may have left its file incomplete.
    fn record_failure(&mut self, io: Option<&Io>) {
        match io {
            Some(io) => self.incomplete.record_failure(io, &self.volume),
            // The file is unknown, so the disk can never be reported intact again.
            None => self.incomplete.assume_loss(),
        }
    }

    /// Reports that the files are intact again, but only once all faults that have caused errors have ended. A fault
    /// announces only its first error, so the executor would not learn of later damage.
    pub(super) fn report_repair(&mut self) {
        if !self.faults.values().any(Injection::has_caused_error) && self.incomplete.take_repair(&self.volume) {
            self.notify(Notice::Intact);
        }
    }

    /// Records an error of this fault, and announces its first one. This precedes the reply, since the executor has to
    /// know of an error before the node can exit because of it.
    fn report_error(&mut self, fault: u32) {
        // Mark the latest call as failed in the record of crash points.
        if let Some(points) = &mut self.points {
            points.fail();
        }
        // `calls` counts the fault's hits, including this one.
        if self.faults.get(&fault).is_some_and(|fault| fault.calls == 1) {
            self.notify(Notice::Failed(fault));
        }
    }

    /// Freezes the disk if it takes too much memory. Failing calls instead would be a fault that is not in the plan.
    fn check_memory(&mut self) {
        // Crash points may only fill half of the limit. `thin` drops some, and returns `false` once none is left.
        while self.memory() > self.settings.limit / 2 && self.points.as_mut().is_some_and(CrashPoints::thin) {}

        let memory = self.memory();
        let limit = self.settings.limit;
        let has_grown = memory / MEMORY_CHECK_STEP > self.peak_memory / MEMORY_CHECK_STEP;
        self.peak_memory = self.peak_memory.max(memory);
        let why = if memory > limit {
            format!(
                "outgrew its limit of {}; `limit` under [disk] in a description, or `limit_bytes` in a plan, raises it",
                shown(limit)
            )
        } else if has_grown && available_memory().is_some_and(|left| left < HOST_RESERVE) {
            format!("took {}, and this host has hardly any memory left", shown(memory))
        } else {
            return;
        };

        // From now on, calls are held, and none has an effect even when the node is killed.
        self.freeze();
        self.has_power = false;
        self.notify(Notice::Overflowed(why));
    }
}
