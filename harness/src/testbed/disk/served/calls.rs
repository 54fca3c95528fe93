//! Records the calls on a disk so that a plan can name each, as in "the third write to `*.log`". Calls are counted by
//! the pattern of their file, since names may be random.

use std::collections::HashMap;
use std::ops::Range;
use std::sync::Arc;

use temblor_workloads::plan::{Call, IoPoint};

use super::injection::Io;
use super::points::Progress;
use crate::host::pattern::template_of_path;
use crate::host::wildcard::Wildcard;
use crate::testbed::disk::model::{Ino, Tear, Volume};

/// The most file patterns for one kind of call. Any further file counts only under `*`.
const PATTERNS_MAX: usize = 100;

/// A call on a disk.
#[derive(Clone, Debug)]
pub(crate) struct RecordedCall {
    pub call: Call,
    /// The call's file; for a rename, the new name.
    pub path: Arc<str>,
    pub old_path: Option<String>,
    pub pattern: Arc<str>,
    /// The bytes of a write or an allocation; of a truncation, the new size as their end.
    pub bytes: Range<u64>,
    /// Whether a full disk would refuse the call, and whether it could get an error at all.
    pub needs_room: bool,
    pub can_fail: bool,
    pub has_failed: bool,
    /// The file that a power failure just before the call could tear.
    pub tearable: Option<Ino>,
    /// The call's position among those of its kind, from 1: on files with its pattern, and on any file.
    nth: u32,
    pub nth_of_all: u32,
    pub progress: Progress,
}

/// Counts calls in the same way as a fault that waits for the nth call.
#[derive(Debug, Default)]
pub(super) struct Counter {
    pattern_by_path: HashMap<Arc<str>, Arc<str>>,
    /// For each kind of call, its counts by file pattern. The first is for `*`.
    counts: HashMap<Call, Vec<PatternCount>>,
}

#[derive(Debug)]
struct PatternCount {
    pattern: Arc<str>,
    wildcard: Wildcard,
    calls: u32,
}

impl RecordedCall {
    /// A label that similar calls share, such as `append *.log`.
    pub(crate) fn label(&self) -> String {
        let name = if self.call == Call::Write && self.needs_room { "append" } else { self.call.name() };
        format!("{name} {}", self.pattern)
    }

    /// The point that names this call in a plan.
    pub(crate) fn point(&self) -> IoPoint {
        let mut point = IoPoint::after(self.call);
        point.file = Some(self.pattern.to_string());
        point.nth = self.nth;
        point.after = false;
        point
    }

    /// The tear with this number just before this call, if anything can be torn then.
    pub(crate) fn tear(&self, number: u32) -> Option<Tear> {
        self.tearable.map(|ino| Tear { ino, number })
    }

    /// How many of `calls` are of this kind, on a file with this pattern.
    pub(crate) fn count(calls: &[Self], call: Call, pattern: &str) -> u32 {
        let wildcard = Wildcard::new(pattern);
        calls
            .iter()
            .filter(|other| other.call == call && matches(&wildcard, &other.path, other.old_path.as_deref()))
            .count() as u32
    }
}

impl Counter {
    /// Counts a call that follows the `earlier` ones and is about to have its effect on `volume`. Returns its record.
    pub(super) fn next(
        &mut self,
        earlier: &[RecordedCall],
        (call, io): (Call, &Io),
        volume: &Volume,
        progress: Progress,
    ) -> RecordedCall {
        let mut paths = io.paths(volume);
        let (path, old_path): (Arc<str>, _) = (paths.pop().expect("a call has a file").into(), paths.pop());
        let pattern = self
            .pattern_by_path
            .entry(Arc::clone(&path))
            .or_insert_with(|| pattern_of(&path, self.counts.values().flatten()));

        // A new pattern starts with the earlier calls that it matches.
        let new_count = |pattern: &str| PatternCount {
            pattern: pattern.into(),
            wildcard: Wildcard::new(pattern),
            calls: RecordedCall::count(earlier, call, pattern),
        };
        let counts = self.counts.entry(call).or_insert_with(|| vec![new_count("*")]);
        if counts.len() < PATTERNS_MAX && counts.iter().all(|count| count.pattern != *pattern) {
            counts.push(new_count(pattern));
        }
        for count in counts.iter_mut() {
            if matches(&count.wildcard, &path, old_path.as_deref()) {
                count.calls += 1;
            }
        }

        let own_count = counts.iter().find(|count| count.pattern == *pattern).unwrap_or(&counts[0]);
        RecordedCall {
            call,
            path,
            old_path,
            pattern: Arc::clone(&own_count.pattern),
            bytes: io.bytes.clone(),
            needs_room: io.needs_room(volume),
            can_fail: io.can_fail(volume),
            has_failed: false,
            tearable: io.tearable(volume),
            nth: own_count.calls,
            nth_of_all: counts[0].calls,
            progress,
        }
    }
}

fn matches(wildcard: &Wildcard, path: &str, old_path: Option<&str>) -> bool {
    wildcard.matches_file(path) || old_path.is_some_and(|old| wildcard.matches_file(old))
}

pub(crate) fn pattern_of_file(path: &str) -> String {
    pattern_of(path, std::iter::empty()).to_string()
}

/// The pattern of a path, with wildcards for its variable parts. A random temporary name sometimes looks like a word,
/// so a `known` pattern of temporary files is preferred.
fn pattern_of<'c>(path: &str, mut known: impl Iterator<Item = &'c PatternCount>) -> Arc<str> {
    // Stores such as git name folders by two digits of a hash. Replace those with a number, which gets a wildcard.
    let is_hash = |part: &str| part.len() == 2 && part != "db" && part.bytes().all(|byte| byte.is_ascii_hexdigit());
    let parts = path.split('/').map(|part| if is_hash(part) { "0" } else { part });
    let template = template_of_path(&Vec::from_iter(parts).join("/"));
    let sibling = known
        .find(|count| count.pattern.contains("tmp_") && count.pattern.ends_with("_*") && count.wildcard.matches(path));
    match sibling {
        Some(sibling) => Arc::clone(&sibling.pattern),
        None if Wildcard::new(&template).matches_file(path) => template.into(),
        None => "*".into(),
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_random_directory_does_not_take_its_parents_with_it() {
        for id in ["aB3dEfGh", "0x9KqLmZ", "Tz4Pq8Rw"] {
            let path = format!("data/$SYS/_js_/S-R3F-{id}/msgs/1.blk");
            assert_eq!(super::pattern_of_file(&path), "data/$SYS/_js_/S-*/msgs/*.blk");
        }
    }
}
