//! A fault that is in force on a disk: which calls it meets, and its evidence.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::ops::Range;
use std::time::{Duration, Instant};

use nix::errno::Errno;
use serde_json::{Value, json};
use temblor_workloads::plan::{Call, IoPoint, Kind};
use temblor_workloads::reboot::Write;

use super::retries::Retries;
use crate::host::wildcard::Wildcard;
use crate::testbed::disk::faults::NAMED_MAX;
use crate::testbed::disk::model::{Ino, PAGE, ROOT, Tear, Volume};

/// A call that a fault can meet.
pub(super) struct Io {
    /// `None` for a read.
    pub call: Option<Call>,
    pub subject: Subject,
    pub origin: Origin,
    /// Those of a read, a write or an allocation; of a truncation, the new size as their end.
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

pub(super) enum Subject {
    Inode(Ino),
    /// One name, or the two of a rename.
    Names(Vec<(Ino, OsString)>),
}

pub(super) struct Injection {
    pub effect: Effect,
    pattern: Option<Wildcard>,
    /// The calls that it has met, in all and by file.
    pub calls: u64,
    files: BTreeMap<String, u64>,
    /// What its power failure has to tear, once it has caught its call.
    pub tear: Option<Tear>,
}

pub(super) enum Effect {
    /// So many pages are left.
    Full {
        room: u64,
    },
    Slow {
        delay: Duration,
        writes: bool,
    },
    /// So many more calls of this kind fail.
    Error {
        call: Option<Call>,
        left: u64,
    },
    Trap(Trap),
    /// One call gets this error.
    Refusal {
        trap: Trap,
        error: Errno,
        is_over: bool,
    },
}

/// What an error does to a call.
pub(super) enum Failure {
    /// It has no effect.
    Whole(Errno),
    /// It finds the disk full, so a write may be short.
    NoRoom,
    /// The kernel was reading ahead. It will ask again if the program needs the data.
    Unseen,
}

/// The wait for one call.
pub(super) struct Trap {
    point: IoPoint,
    stall: Duration,
    crashes: bool,
    /// Whether a sync does not count if it has nothing to do.
    skips_idle: bool,
    /// The files that have got such a call, in their order, up to the one that counts.
    seen: Vec<String>,
    counted: u32,
    /// The paths of the call, once it has come.
    paths: Option<Vec<String>>,
    held_since: Option<Instant>,
    held: Option<Duration>,
}

impl Io {
    /// A call on an inode.
    pub fn on(call: Option<Call>, ino: Ino, bytes: Range<u64>) -> Self {
        Self { call, subject: Subject::Inode(ino), origin: Origin::Program, bytes }
    }

    /// Whether a full disk would refuse it.
    pub fn needs_room(&self, volume: &Volume) -> bool {
        match (self.call, &self.subject) {
            (Some(Call::Write | Call::Allocate), Subject::Inode(ino)) => volume.needs_room(*ino, &self.bytes),
            (call, _) => matches!(call, Some(Call::Create | Call::Mkdir)),
        }
    }

    /// Whether its caller could get an error of the disk.
    pub fn can_fail(&self, volume: &Volume) -> bool {
        self.origin == Origin::Program && (self.call != Some(Call::Sync) || !self.is_idle(volume))
    }

    /// Whether a sync would have nothing to do.
    pub fn is_idle(&self, volume: &Volume) -> bool {
        matches!(self.subject, Subject::Inode(ino) if volume.is_synced(ino) && (ino != ROOT || volume.is_clean()))
    }

    /// The file that a power failure just before it could tear.
    pub fn tearable(&self, volume: &Volume) -> Option<Ino> {
        volume.tearable(if let Subject::Inode(ino) = self.subject { Some(ino) } else { None })
    }

    pub fn paths(&self, volume: &Volume) -> Vec<String> {
        match &self.subject {
            Subject::Inode(ino) => vec![volume.path(*ino)],
            Subject::Names(names) => names.iter().map(|(directory, name)| volume.path_of((*directory, name))).collect(),
        }
    }
}

impl Injection {
    pub fn of(kind: &Kind) -> Self {
        let error = |call, count: &Option<u32>| Effect::Error { call, left: count.map_or(u64::MAX, u64::from) };
        let (effect, pattern) = match kind {
            Kind::DiskFull { free_bytes, .. } => (Effect::Full { room: free_bytes / PAGE }, &None),
            Kind::DiskSlow { delay_us, writes, .. } => {
                (Effect::Slow { delay: Duration::from_micros(*delay_us), writes: *writes }, &None)
            }
            Kind::FsyncError { count, file, .. } => (error(Some(Call::Sync), count), file),
            Kind::ReadError { count, file, .. } => (error(None, count), file),
            Kind::CrashAtIo { at, .. } => (Effect::Trap(Trap::new(at.clone(), 0, true)), &at.file),
            Kind::StallAtIo { at, stall_us, crash, .. } => {
                (Effect::Trap(Trap::new(at.clone(), *stall_us, crash.is_some())), &at.file)
            }
            _ => unreachable!("this fault does not act on calls"),
        };
        Self { effect, pattern: pattern.as_deref().map(Wildcard::new), calls: 0, files: BTreeMap::new(), tear: None }
    }

    /// An error at a single call.
    pub fn once(kind: &Kind, at: &IoPoint) -> Self {
        let error = if matches!(kind, Kind::DiskFull { .. }) { Errno::ENOSPC } else { Errno::EIO };
        let effect = Effect::Refusal { trap: Trap::new(at.clone(), 0, false), error, is_over: false };
        Self { effect, pattern: at.file.as_deref().map(Wildcard::new), calls: 0, files: BTreeMap::new(), tear: None }
    }

    /// The wait of a power failure for a write. It strikes just before that write is synced: then most is at stake, and whatever the
    /// node acknowledges too early is on its way.
    pub fn at(write: Write) -> Self {
        let mut point = IoPoint::after(Call::Create);
        if write == Write::Any {
            (point.call, point.after) = (Call::Sync, false);
        }
        let effect = Effect::Trap(Trap { skips_idle: write == Write::Any, ..Trap::new(point, 0, true) });
        Self { effect, pattern: None, calls: 0, files: BTreeMap::new(), tear: None }
    }

    /// Counts a new call. If it is the awaited one, returns whether it has its effect first.
    pub fn catches(&mut self, io: &Io, volume: &Volume) -> Option<bool> {
        let Effect::Trap(trap) = &mut self.effect else { return None };
        if trap.paths.is_some() || trap.skips_idle && io.is_idle(volume) {
            return None;
        }
        let paths = trap.count(self.pattern.as_ref(), io, volume)?;
        if let Some(number) = trap.point.tear {
            self.tear = Some(Tear { ino: io.tearable(volume)?, number });
        }
        trap.paths = Some(paths);
        Some(trap.point.after)
    }

    /// Begins to hold that call. Returns for how long.
    pub fn hold(&mut self) -> Option<Duration> {
        let Effect::Trap(trap) = &mut self.effect else { return None };
        trap.held_since = Some(Instant::now());
        Some(trap.stall)
    }

    /// Ends that, if it holds one. Returns whether its node crashes now.
    pub fn stop_holding(&mut self) -> Option<bool> {
        let Effect::Trap(trap) = &mut self.effect else { return None };
        trap.held = Some(trap.held_since.take()?.elapsed());
        Some(trap.crashes)
    }

    /// Another fault has killed the node meanwhile. Unless this one has had its effect, it waits for the next such call.
    pub fn let_go(&mut self) {
        let would_crash = self.stop_holding() == Some(true);
        if let Effect::Trap(trap) = &mut self.effect
            && (would_crash || trap.held.is_none())
        {
            (trap.paths, trap.held) = (None, None);
        }
    }

    /// The time that it adds to a call.
    pub fn delays(&mut self, io: &Io, volume: &Volume) -> Duration {
        match (&self.effect, io.call) {
            (&Effect::Slow { delay, .. }, Some(Call::Sync))
            | (&Effect::Slow { delay, writes: true }, Some(Call::Write)) => {
                io.paths(volume).into_iter().for_each(|path| self.count(path));
                delay
            }
            _ => Duration::ZERO,
        }
    }

    /// What it does to a call, if anything.
    pub fn fails(
        &mut self,
        io: &Io,
        volume: &mut Volume,
        protected: &BTreeSet<String>,
        retries: &Retries,
    ) -> Option<Failure> {
        let Effect::Refusal { trap, error, is_over: is_over @ false } = &mut self.effect else {
            return self.fails_as_one_of_many(io, volume, protected, retries);
        };
        let paths = trap.count(self.pattern.as_ref(), io, volume)?;
        if !io.can_fail(volume) || *error == Errno::ENOSPC && !io.needs_room(volume) {
            return None;
        }

        let is_short = |ino| !volume.needs_room(ino, &(io.bytes.start..io.bytes.start + 1));
        let failure = match (io.call, &io.subject, *error) {
            (Some(Call::Write), &Subject::Inode(ino), Errno::ENOSPC) if is_short(ino) => Failure::NoRoom,
            (Some(Call::Sync), &Subject::Inode(ino), error) => (volume.fail_sync(ino), Failure::Whole(error)).1,
            (_, _, error) => Failure::Whole(error),
        };
        (*is_over, trap.paths) = (true, Some(paths.clone()));
        self.count(paths.last()?.clone());
        Some(failure)
    }

    /// A sync that has nothing to write can't fail.
    fn fails_as_one_of_many(
        &mut self,
        io: &Io,
        volume: &mut Volume,
        protected: &BTreeSet<String>,
        retries: &Retries,
    ) -> Option<Failure> {
        let (Effect::Error { call, left: left @ 1.. }, &Subject::Inode(ino)) = (&mut self.effect, &io.subject) else {
            return None;
        };
        if *call != io.call || call.is_some() && !volume.get(ino).is_ok_and(|inode| inode.file.is_dirty()) {
            return None;
        }
        let path = volume.path(ino);
        if protected.contains(&path) || !matches(self.pattern.as_ref(), std::slice::from_ref(&path)) {
            return None;
        }
        if retries.is_read_ahead(io) {
            return Some(Failure::Unseen);
        }
        *left -= 1;
        if call.is_some() {
            volume.fail_sync(ino);
        }
        self.count(path);
        Some(Failure::Whole(Errno::EIO))
    }

    pub fn has_caused_error(&self) -> bool {
        self.calls > 0 && matches!(self.effect, Effect::Full { .. } | Effect::Error { .. } | Effect::Refusal { .. })
    }

    pub fn count(&mut self, path: String) {
        self.calls += 1;
        if self.files.len() < NAMED_MAX || self.files.contains_key(&path) {
            *self.files.entry(path).or_default() += 1;
        }
    }

    /// What it has done, if anything.
    pub fn evidence(self) -> Option<Value> {
        let Effect::Trap(Trap { point, stall, paths, held, .. }) = self.effect else {
            let files: Vec<Value> =
                self.files.iter().map(|(file, calls)| json!({ "file": file, "calls": calls })).collect();
            let mut evidence = json!({ "calls": self.calls, "files": files });
            if let Effect::Refusal { trap: Trap { point, paths: Some(paths), .. }, .. } = &self.effect {
                evidence["at"] = evidence_of(point, paths);
            }
            return (self.calls > 0).then_some(evidence);
        };
        let (paths, held) = paths.zip(held)?;
        let at = evidence_of(&point, &paths);
        Some(if stall.is_zero() {
            json!({ "at": at })
        } else {
            json!({ "at": at, "stalled_us": held.as_micros() as u64 })
        })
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
    fn count(&mut self, pattern: Option<&Wildcard>, io: &Io, volume: &Volume) -> Option<Vec<String>> {
        let paths = (io.call == Some(self.point.call)).then(|| io.paths(volume))?;
        if !matches(pattern, &paths) || !self.is_its_file(paths.last()?) {
            return None;
        }
        self.counted += 1;
        (self.counted >= self.point.nth).then_some(paths)
    }

    fn new(point: IoPoint, stall_us: u64, crashes: bool) -> Self {
        let (stall, seen) = (Duration::from_micros(stall_us), Vec::new());
        Self { point, stall, crashes, skips_idle: false, seen, counted: 0, paths: None, held_since: None, held: None }
    }

    fn is_its_file(&mut self, path: &str) -> bool {
        let Some(nth) = self.point.nth_file.map(|nth| nth as usize) else { return true };
        let family = without_numbers(path);
        if self.seen.len() < nth && !self.seen.contains(&family) {
            self.seen.push(family.clone());
        }
        self.seen.get(nth - 1) == Some(&family)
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

/// Whether a pattern stands for a path.
pub(crate) fn is_meant(pattern: &str, path: &str) -> bool {
    Wildcard::new(pattern).matches_file(path)
}

fn matches(pattern: Option<&Wildcard>, paths: &[String]) -> bool {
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
