//! Computes the rank of an item, which estimates how likely its fault is to show something new. Lower ranks run first.
//!
//! A rank is a sum. It begins with a base for the kind of fault and step, which is one of the first constants below.
//! Each has the reason for its place in the order. Penalties are added for steps that are common, late or slow to
//! reach. Don't add a rule for one particular bug: it pushes others back.

use std::collections::BTreeSet;

use super::Step;
use super::injection::{FaultMode, Injection};
use super::situations::{Situation, State};
use crate::chance::{mix, of_bytes};
use crate::plan::Call;

/// Stores commit by a rename. Right after it, one file is new while all others are still old.
const AFTER_COMMIT: u32 = 1;
/// A new file begins the next part of a store's work, and an action that is held at a sync is half done.
const BETWEEN_PARTS: u32 = 6;
/// Data is gone, and whatever replaces it may not be there yet.
const AFTER_REMOVAL: u32 = 8;
/// The handling of a failed sync is rarely tested.
const FAILED_SYNC: u32 = 10;
/// A file is left empty, unsynced or under its temporary name. Most recoveries expect that.
const UNFINISHED_FILE: u32 = 12;
/// A sync, a declared event or the end of a situation marks progress that others may rely on.
const AT_MILESTONE: u32 = 14;
/// A partial write is the case that every log is designed for.
const PARTIAL_WRITE: u32 = 18;
/// A stall or a cut loses no data by itself.
const DELAY_AT_MILESTONE: u32 = 22;
/// The moment is imprecise, or differs little from that of a better item.
const NEAR_BETTER_ITEM: u32 = 26;
/// The rest mostly repeats a state: a kill just after a sync leaves what the write before it left.
const AT_OTHER_CALL: u32 = 34;
/// Logs are read at intervals, so a fault hits a line less precisely than a call.
const AT_OTHER_EVENT: u32 = 40;

/// A search runs the items below this rank before it gives random plans their share of the time.
pub(super) const PROMISING: u32 = FAILED_SYNC;
/// Replaces [`PROMISING`] for recordings.
pub(super) const PROMISING_RECORDING: u32 = AT_MILESTONE;

/// The penalty for a step that a node also takes in ordinary service, where random plans hit it.
pub(super) const ORDINARY: u32 = 16;
/// The penalty for a step that other situations have too.
pub(super) const SHARED: u32 = 2;
/// The second occurrence of a step mostly leaves the same kind of state as the first.
const SECOND_OCCURRENCE: u32 = 8;
/// Further occurrences differ less from each other than the first two.
const PER_LATER_OCCURRENCE: u32 = 3;

/// The most basic test of durability: the power fails just after a write that no other follower has.
pub(super) const OF_DECIDING_COPY: u32 = BETWEEN_PARTS;
/// Work in several parts is all but done, so a recovery has to resume it with the most data already changed.
pub(super) const BEFORE_COMPLETION: u32 = BETWEEN_PARTS;
/// A leader that is slow or half cut off may go on acting as one, while any other node only falls behind.
pub(super) const STALE_LEADER_BONUS: u32 = 8;

/// The rank of a fault at a step. `better_occurrences` counts the more promising occurrences of that step.
pub(super) fn of(injection: &Injection, better_occurrences: u32) -> u32 {
    match better_occurrences {
        0 => base(injection),
        _ => base(injection) + SECOND_OCCURRENCE + (better_occurrences - 1) * PER_LATER_OCCURRENCE,
    }
}

/// The rank of a fault at the best occurrence of its step. `None` for the call means a log line, an event or the end of
/// the situation.
fn base(injection: &Injection) -> u32 {
    let is_log_line = injection.step.as_ref().is_some_and(Step::is_log_line);
    match (&injection.mode, injection.call()) {
        (FaultMode::Exact(_), Some(Call::Sync) | None) => AT_MILESTONE,
        (FaultMode::Exact(_), _) => PARTIAL_WRITE,
        (FaultMode::CrashAfter, Some(Call::Rename)) => AFTER_COMMIT,
        (FaultMode::CrashBefore, Some(Call::Create)) | (FaultMode::Action(_), Some(Call::Sync)) => BETWEEN_PARTS,
        (FaultMode::CrashAfter, Some(Call::Unlink | Call::Truncate)) => AFTER_REMOVAL,
        (FaultMode::Error, Some(Call::Sync)) => FAILED_SYNC,
        (FaultMode::CrashBefore, Some(Call::Rename))
        | (FaultMode::CrashAfter, Some(Call::Create))
        | (FaultMode::PowerLoss, Some(Call::Sync)) => UNFINISHED_FILE,
        (FaultMode::CrashBefore | FaultMode::Stall, Some(Call::Sync)) | (FaultMode::PowerLoss, Some(Call::Rename)) => {
            AT_MILESTONE
        }
        (FaultMode::CrashAfter | FaultMode::PowerLoss | FaultMode::Blackout, None) if !is_log_line => AT_MILESTONE,
        (FaultMode::CrashAfter, Some(Call::Write)) | (FaultMode::PartialLoss, Some(Call::Rename | Call::Sync)) => {
            PARTIAL_WRITE
        }
        (FaultMode::Cut(_) | FaultMode::Stall, None) if !is_log_line => DELAY_AT_MILESTONE,
        (FaultMode::CrashAfter | FaultMode::Action(_), None)
        | (FaultMode::Error | FaultMode::PowerLoss, Some(Call::Write))
        | (FaultMode::Cut(_), Some(Call::Sync)) => NEAR_BETTER_ITEM,
        (_, Some(_)) => AT_OTHER_CALL,
        (_, None) => AT_OTHER_EVENT,
    }
}

/// The ids of an item's four coverage classes, from wide to narrow (see [`super::Item::classes`]). `events` are those
/// that set the situation apart from ordinary service. They count as part of the state, because a lagging node may
/// catch up from a peer's log, or from its snapshot.
pub(super) fn classes(situation: &Situation, events: &BTreeSet<&str>, injection: &Injection) -> Vec<u32> {
    // Only the first and the last occurrence of a step have classes.
    if injection.nth > 1 && injection.step.as_ref().is_some_and(|step| injection.nth < step.times) {
        return Vec::new();
    }

    let mut canonical = Injection { nth: 1, ..injection.clone() };
    // A kill leaves the same files on both sides of a sync.
    if canonical.mode == FaultMode::CrashAfter && canonical.call() == Some(Call::Sync) {
        canonical.mode = FaultMode::CrashBefore;
    }

    let Situation { role, state, .. } = situation;
    let leads = matches!(state, State::Leads | State::IsElected);
    let by_step = mix(of_bytes(canonical.in_words().as_bytes()), &[*role as u64]);
    let by_role = mix(by_step, &[leads, situation.is_start(), situation.allows_damage()].map(u64::from));
    let by_state = mix(by_role, &[of_bytes(format!("{state:?} {events:?}").as_bytes())]);
    let by_occurrence = mix(by_state, &[u64::from(injection.nth > 1)]);
    [by_step, by_role, by_state, by_occurrence].map(|id| id as u32).into()
}
