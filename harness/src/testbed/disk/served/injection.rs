//! One fault in force on a served disk: decides which file system calls it hits, and reports what it did.
//!
//! The disk's server shows each call, an [`Io`], to each fault, an [`Injection`]. A fault may delay the call or make it
//! fail. A [`Trap`] holds one call for a while, and perhaps crashes the node right there. A plan names that call with
//! an [`IoPoint`], such as "before the third sync of `wal*`".
//!
//! For each call, the server calls `try_trap`, then `added_delay`, then `injected_failure`. A trapped call is held
//! between `hold` and `stop_holding`. `evidence` ends the fault, and returns the JSON for the history. `Effect::Full`
//! is not enforced here: the volume refuses what does not fit, and the server reports that through `count_hit`.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::ops::Range;
use std::time::{Duration, Instant};

use nix::errno::Errno;
use serde_json::{Value, json};
use temblor_workloads::plan::{Call, IoPoint, Kind};
use temblor_workloads::reboot::Write;

use super::protected::Protected;
use super::retries::Retries;
use crate::host::wildcard::Wildcard;
use crate::testbed::disk::faults::NAMED_MAX;
use crate::testbed::disk::model::{Ino, PAGE, ROOT, Tear, Volume};

/// A file system call, as the faults see it.
pub(super) struct Io {
    /// The kind of call; `None` for a read.
    pub call: Option<Call>,
    pub subject: Subject,
    pub origin: Origin,
    /// The range of a read, a write or an allocation. For a truncation, it ends at the new size.
    pub bytes: Range<u64>,
}

/// Who makes a call, and so sees its error first.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Origin {
    Program,
    /// The kernel, for a mapped file.
    Mapping,
    /// The kernel, to fill its cache, or to empty it for `sync`.
    Cache,
}

/// What a call acts on.
pub(super) enum Subject {
    Inode(Ino),
    /// One name, or the two of a rename.
    Names(Vec<(Ino, OsString)>),
}

/// A fault in force, with the calls that it has hit.
pub(super) struct Injection {
    pub effect: Effect,
    /// The files to which the fault is limited, if any.
    pattern: Option<Wildcard>,
    /// The number of calls that the fault has hit.
    pub calls: u64,
    /// The number of hits for each of the first [`NAMED_MAX`] files.
    files: BTreeMap<String, u64>,
    /// The file that the fault's power failure has to leave partly written, once the fault has trapped its call.
    pub tear: Option<Tear>,
}

/// What a fault does.
pub(super) enum Effect {
    /// The disk is full, except for this many pages.
    Full { room: u64 },
    /// Syncs take longer, and with `writes` so do writes.
    Slow { delay: Duration, writes: bool },
    /// The next `errors_left` calls of this kind fail: syncs, or reads for `None`.
    Error { call: Option<Call>, errors_left: u64 },
    /// One call is held, and perhaps the node crashes there.
    Trap(Trap),
    /// One call gets this error. `trap` only finds that call, and `has_failed` is set once it has failed.
    SingleError { trap: Trap, error: Errno, has_failed: bool },
}

/// What an error does to a call.
pub(super) enum Failure {
    /// The call fails with this error, and has no effect.
    Error(Errno),
    /// The call runs as on a full disk, so a write may be short.
    NoRoom,
    /// The kernel was reading ahead. It will ask again if the program needs the data.
    ReadAhead,
}

/// When a trap holds its call.
pub(super) enum TrapTiming {
    BeforeEffect,
    AfterEffect,
}

/// What follows when a fault stops holding its call.
#[derive(PartialEq, Eq)]
pub(super) enum AfterStall {
    Crash,
    Resume,
}

/// A fault's wait for the one call that `point` names.
pub(super) struct Trap {
    point: IoPoint,
    /// How long to hold the call.
    stall: Duration,
    /// Whether the node crashes after that.
    crashes: bool,
    /// Whether a sync does not count if it has nothing to do.
    skips_empty_syncs: bool,
    /// The files that have got a call of this kind, in the order of their first such call, and without the numbers in
    /// their names; see [`Self::is_awaited_file`].
    files_in_order: Vec<String>,
    /// The number of matching calls so far.
    matching_calls: u32,
    /// The paths of the call, once it has come.
    trapped_paths: Option<Vec<String>>,
    /// When the hold began, while it lasts.
    held_since: Option<Instant>,
    /// How long the hold lasted, once it is over.
    held_for: Option<Duration>,
}

impl Io {
    /// A call on an inode. `call` is `None` for a read, and `bytes` is `0..0` if the call has no range.
    pub(super) fn on(call: Option<Call>, ino: Ino, bytes: Range<u64>) -> Self {
        Self { call, subject: Subject::Inode(ino), origin: Origin::Program, bytes }
    }

    /// Whether a full disk would refuse the call.
    pub(crate) fn needs_room(&self, volume: &Volume) -> bool {
        match (self.call, &self.subject) {
            (Some(Call::Write | Call::Allocate), Subject::Inode(ino)) => volume.needs_room(*ino, &self.bytes),
            (call, _) => matches!(call, Some(Call::Create | Call::Mkdir)),
        }
    }

    /// Whether the program could see an error of the disk at this call. A sync with nothing to do can't fail.
    pub(crate) fn can_fail(&self, volume: &Volume) -> bool {
        self.origin == Origin::Program && (self.call != Some(Call::Sync) || !self.has_nothing_to_sync(volume))
    }

    /// Whether a sync would have nothing to do. For the root directory, all files have to be synced.
    pub(crate) fn has_nothing_to_sync(&self, volume: &Volume) -> bool {
        matches!(self.subject, Subject::Inode(ino) if volume.is_synced(ino) && (ino != ROOT || volume.is_clean()))
    }

    /// The file that a power failure just before the call could leave partly written.
    pub(crate) fn tearable(&self, volume: &Volume) -> Option<Ino> {
        volume.tearable(if let Subject::Inode(ino) = self.subject { Some(ino) } else { None })
    }

    pub(crate) fn paths(&self, volume: &Volume) -> Vec<String> {
        match &self.subject {
            Subject::Inode(ino) => vec![volume.path(*ino)],
            Subject::Names(names) => names.iter().map(|(directory, name)| volume.path_of((*directory, name))).collect(),
        }
    }
}

impl Injection {
    fn new(effect: Effect, pattern: Option<&str>) -> Self {
        Self { effect, pattern: pattern.map(Wildcard::new), calls: 0, files: BTreeMap::new(), tear: None }
    }

    /// The injection for a disk fault of a plan.
    pub(crate) fn for_fault(kind: &Kind) -> Self {
        let (effect, pattern) = match kind {
            Kind::DiskFull { free_bytes, .. } => (Effect::Full { room: free_bytes / PAGE }, &None),
            Kind::DiskSlow { delay_us, writes, .. } => {
                (Effect::Slow { delay: Duration::from_micros(*delay_us), writes: *writes }, &None)
            }
            Kind::FsyncError { count, file, .. } => (Effect::errors(Some(Call::Sync), *count), file),
            Kind::ReadError { count, file, .. } => (Effect::errors(None, *count), file),
            // A stall of 0 us, followed by a crash.
            Kind::CrashAtIo { at, .. } => (Effect::Trap(Trap::new(at.clone(), 0, true)), &at.file),
            Kind::StallAtIo { at, stall_us, crash, .. } => {
                (Effect::Trap(Trap::new(at.clone(), *stall_us, crash.is_some())), &at.file)
            }
            _ => unreachable!("this fault does not act on calls"),
        };
        Self::new(effect, pattern.as_deref())
    }

    /// An error at a single call.
    pub(crate) fn single_error(kind: &Kind, at: &IoPoint) -> Self {
        let error = if matches!(kind, Kind::DiskFull { .. }) { Errno::ENOSPC } else { Errno::EIO };
        // This trap neither stalls nor crashes.
        let effect = Effect::SingleError { trap: Trap::new(at.clone(), 0, false), error, has_failed: false };
        Self::new(effect, at.file.as_deref())
    }

    /// A power failure, without a stall, that is timed by the node's writes. For `Write::Any`, it strikes just before
    /// the next sync that has work to do, so that it can lose writes that were acknowledged too early. Otherwise it
    /// strikes just after the next creation of a file.
    pub(crate) fn power_failure_at(write: Write) -> Self {
        let mut point = IoPoint::after(Call::Create);
        if write == Write::Any {
            point.call = Call::Sync;
            point.after = false;
        }
        let effect = Effect::Trap(Trap { skips_empty_syncs: write == Write::Any, ..Trap::new(point, 0, true) });
        Self::new(effect, None)
    }

    /// Counts a new call. If it is the awaited one, returns when to hold it.
    pub(crate) fn try_trap(&mut self, io: &Io, volume: &Volume) -> Option<TrapTiming> {
        let Effect::Trap(trap) = &mut self.effect else { return None };
        if trap.trapped_paths.is_some() || trap.skips_empty_syncs && io.has_nothing_to_sync(volume) {
            return None;
        }

        let paths = trap.count_call(self.pattern.as_ref(), io, volume)?;
        if let Some(number) = trap.point.tear {
            // If no file can be torn yet, wait for a later call.
            self.tear = Some(Tear { ino: io.tearable(volume)?, number });
        }
        trap.trapped_paths = Some(paths);
        Some(if trap.point.after { TrapTiming::AfterEffect } else { TrapTiming::BeforeEffect })
    }

    /// Begins to hold the trapped call. Returns for how long.
    pub(crate) fn hold(&mut self) -> Option<Duration> {
        let Effect::Trap(trap) = &mut self.effect else { return None };
        trap.held_since = Some(Instant::now());
        Some(trap.stall)
    }

    /// Ends the hold and returns what follows; `None` if the fault holds no call.
    pub(crate) fn stop_holding(&mut self) -> Option<AfterStall> {
        let Effect::Trap(trap) = &mut self.effect else { return None };
        trap.held_for = Some(trap.held_since.take()?.elapsed());
        Some(if trap.crashes { AfterStall::Crash } else { AfterStall::Resume })
    }

    /// Handles a kill of the node by another fault. Unless this one has had its effect, it waits for the next such
    /// call.
    pub(crate) fn handle_kill(&mut self) {
        let would_crash = self.stop_holding() == Some(AfterStall::Crash);
        if let Effect::Trap(trap) = &mut self.effect
            && (would_crash || trap.held_for.is_none())
        {
            trap.trapped_paths = None;
            trap.held_for = None;
        }
    }

    /// Returns the time that the fault adds to a call, and counts that as a hit.
    pub(crate) fn added_delay(&mut self, io: &Io, volume: &Volume) -> Duration {
        match (&self.effect, io.call) {
            (&Effect::Slow { delay, .. }, Some(Call::Sync))
            | (&Effect::Slow { delay, writes: true }, Some(Call::Write)) => {
                for path in io.paths(volume) {
                    self.count_hit(path);
                }
                delay
            }
            _ => Duration::ZERO,
        }
    }

    /// Decides whether the fault makes a call fail, and counts the hit. `protected` has the files that temblor wrote
    /// itself, which an [`Effect::Error`] spares. `retries` recognizes the kernel's read-ahead.
    pub(crate) fn injected_failure(
        &mut self,
        io: &Io,
        volume: &mut Volume,
        protected: &Protected,
        retries: &Retries,
    ) -> Option<Failure> {
        match self.effect {
            Effect::SingleError { has_failed: false, .. } => self.fail_single_call(io, volume),
            _ => self.fail_read_or_sync(io, volume, protected, retries),
        }
    }

    /// Applies an [`Effect::SingleError`] to the awaited call, or else to the first later one that can get its error.
    fn fail_single_call(&mut self, io: &Io, volume: &mut Volume) -> Option<Failure> {
        let Effect::SingleError { trap, error, has_failed } = &mut self.effect else { return None };
        let paths = trap.count_call(self.pattern.as_ref(), io, volume)?;
        if !io.can_fail(volume) || *error == Errno::ENOSPC && !io.needs_room(volume) {
            return None;
        }

        let failure = match (io.call, &io.subject, *error) {
            // If the first byte needs no new page, the write is short instead of failing.
            (Some(Call::Write), &Subject::Inode(ino), Errno::ENOSPC)
                if !volume.needs_room(ino, &(io.bytes.start..io.bytes.start + 1)) =>
            {
                Failure::NoRoom
            }
            (Some(Call::Sync), &Subject::Inode(ino), error) => {
                volume.fail_sync(ino);
                Failure::Error(error)
            }
            (_, _, error) => Failure::Error(error),
        };

        *has_failed = true;
        trap.trapped_paths = Some(paths.clone());
        self.count_hit(paths.last()?.clone());
        Some(failure)
    }

    /// Applies an [`Effect::Error`] to a read or a sync.
    fn fail_read_or_sync(
        &mut self,
        io: &Io,
        volume: &mut Volume,
        protected: &Protected,
        retries: &Retries,
    ) -> Option<Failure> {
        let (Effect::Error { call, errors_left: errors_left @ 1.. }, &Subject::Inode(ino)) =
            (&mut self.effect, &io.subject)
        else {
            return None;
        };

        // A sync that has nothing to write can't fail.
        let is_sync = call.is_some();
        if *call != io.call || is_sync && !volume.get(ino).is_ok_and(|inode| inode.file.is_dirty()) {
            return None;
        }
        let path = volume.path(ino);
        if protected.covers(volume, &path, ino) || !matches_any(self.pattern.as_ref(), std::slice::from_ref(&path)) {
            return None;
        }

        // The program does not see a failed read-ahead, so that uses up none of the errors.
        if retries.is_read_ahead(io) {
            return Some(Failure::ReadAhead);
        }

        *errors_left -= 1;
        if is_sync {
            volume.fail_sync(ino);
        }
        self.count_hit(path);
        Some(Failure::Error(Errno::EIO))
    }

    pub(crate) fn has_caused_error(&self) -> bool {
        self.calls > 0 && matches!(self.effect, Effect::Full { .. } | Effect::Error { .. } | Effect::SingleError { .. })
    }

    /// Counts a hit on this file.
    pub(crate) fn count_hit(&mut self, path: String) {
        self.calls += 1;
        if self.files.len() < NAMED_MAX || self.files.contains_key(&path) {
            *self.files.entry(path).or_default() += 1;
        }
    }

    /// What the fault has done; `None` if it had no effect.
    pub(super) fn evidence(self) -> Option<Value> {
        if let Effect::Trap(trap) = self.effect {
            return trap.evidence();
        }
        if self.calls == 0 {
            return None;
        }

        let files: Vec<Value> =
            self.files.iter().map(|(file, calls)| json!({ "file": file, "calls": calls })).collect();
        let mut evidence = json!({ "calls": self.calls, "files": files });
        if let Effect::SingleError { trap: Trap { point, trapped_paths: Some(paths), .. }, .. } = &self.effect {
            evidence["at"] = evidence_of(point, paths);
        }
        Some(evidence)
    }
}

impl Effect {
    /// Errors for `count` calls of this kind, or for all of them.
    fn errors(call: Option<Call>, count: Option<u32>) -> Self {
        Self::Error { call, errors_left: count.map_or(u64::MAX, u64::from) }
    }
}

/// The evidence of a call with these paths.
pub(crate) fn evidence_of(point: &IoPoint, paths: &[String]) -> Value {
    let mut at = json!({ "call": point.call, "file": paths[0], "after": point.after });
    if let Some(to) = paths.get(1) {
        at["to"] = json!(to);
    }
    at
}

impl Trap {
    /// Counts a call if it is of the awaited kind. Returns its paths if it is the awaited one, or a later one.
    fn count_call(&mut self, pattern: Option<&Wildcard>, io: &Io, volume: &Volume) -> Option<Vec<String>> {
        if io.call != Some(self.point.call) {
            return None;
        }
        let paths = io.paths(volume);
        if !matches_any(pattern, &paths) || !self.is_awaited_file(paths.last()?) {
            return None;
        }
        self.matching_calls += 1;
        (self.matching_calls >= self.point.nth).then_some(paths)
    }

    fn new(point: IoPoint, stall_us: u64, crashes: bool) -> Self {
        Self {
            point,
            stall: Duration::from_micros(stall_us),
            crashes,
            skips_empty_syncs: false,
            files_in_order: Vec::new(),
            matching_calls: 0,
            trapped_paths: None,
            held_since: None,
            held_for: None,
        }
    }

    /// The call that was trapped, and for how long it was stalled; `None` unless a hold has ended.
    fn evidence(self) -> Option<Value> {
        let Self { point, stall, trapped_paths, held_for, .. } = self;
        let (paths, held_for) = trapped_paths.zip(held_for)?;
        let at = evidence_of(&point, &paths);
        Some(if stall.is_zero() {
            json!({ "at": at })
        } else {
            json!({ "at": at, "stalled_us": held_for.as_micros() as u64 })
        })
    }

    /// Whether a path belongs to the `nth_file` to get such a call, if the point has that condition. Paths that differ
    /// only in numbers, such as `1.log` and `2.log`, count as one file.
    fn is_awaited_file(&mut self, path: &str) -> bool {
        let Some(nth) = self.point.nth_file.map(|nth| nth as usize) else { return true };
        let numberless = without_numbers(path);
        if self.files_in_order.len() < nth && !self.files_in_order.contains(&numberless) {
            self.files_in_order.push(numberless.clone());
        }
        self.files_in_order.get(nth - 1) == Some(&numberless)
    }
}

/// A path without its numbers, which may be hexadecimal.
fn without_numbers(path: &str) -> String {
    let words = path.split_inclusive(|c: char| !c.is_ascii_hexdigit());
    let is_number = |word: &str| word.contains(|c: char| c.is_ascii_digit());
    words
        .map(|word| if is_number(word) { word.trim_start_matches(|c: char| c.is_ascii_hexdigit()) } else { word })
        .collect()
}

/// Whether a wildcard matches a file: its name, or its whole path if the pattern has a slash.
pub(crate) fn is_meant(pattern: &str, path: &str) -> bool {
    Wildcard::new(pattern).matches_file(path)
}

/// Whether any of the paths matches the pattern. Without a pattern, all do.
fn matches_any(pattern: Option<&Wildcard>, paths: &[String]) -> bool {
    pattern.is_none_or(|pattern| paths.iter().any(|path| pattern.matches_file(path)))
}

#[cfg(test)]
mod tests {
    use super::{Wildcard, without_numbers};

    #[test]
    fn a_pattern_is_for_the_name_unless_it_has_a_slash() {
        let paths = ["a.wal", "db/wal/1.wal", "db/wal.tmp", "db/awal"];
        for (pattern, matching) in [
            ("*.wal", [true, true, false, false]),
            ("db/*", [false, true, true, true]),
            ("wal*", [false, false, true, false]),
        ] {
            assert_eq!(paths.map(|path| Wildcard::new(pattern).matches_file(path)), matching, "{pattern}");
        }
    }

    #[test]
    fn files_that_differ_only_in_numbers_are_one() {
        assert_eq!(without_numbers("snap/0002-00a3f.snap"), without_numbers("snap/0003-00001.snap"));
        assert_ne!(without_numbers("snap/db"), without_numbers("snap/1"));
    }
}
