//! Decides when the faults of a *scene* (a group of overlapping faults around one node, the *focus*) begin: by the
//! clock, at an event, or at a *spot*, which is a log line or a disk call that a node showed in an earlier run.
//!
//! The scene's *point* has already chosen the kind of moment, such as `AtWrite`, and the situation, such as
//! `Recovering`. A search passes what earlier runs showed in the *guide*, and reads from `scenery.drawn` what was aimed
//! at. Faults with the trait `AT_CALL` wait for a disk call themselves. Times without `_us` are percentages of the
//! *pace*, which is about the system's failure time-out. `BRIEF` times are negligible, a `SHORT` fault ends before the
//! other nodes react, and a `LONG` one outlasts their reaction.
//!
//! `at_moment` and `aim_at_file` are called for the main fault, and `aim_at_spot` once the scene is complete. A spot's
//! `stage` says whether its node was starting, recovering or in service. Its `after_us` counts from the beginning of
//! the scene. `any_fault_for` draws a fault with one of the first traits and none of the second: `FORGETS` loses
//! unsynced data, `DAMAGES` corrupts synced data, and `ON_ALL` hits every node.

use std::ops::Range;

use super::grammar::Value::{AtEvent, AtLogLine, AtWrite, ByClock, FirstStart, NoLeader, Recovering};
use super::{BRIEF, PRELUDE, SHORT, Sketch};
use crate::draw::Draft;
use crate::draw::guide::{Spot, Stage};
use crate::faults::traits::{AT_CALL, AT_FILE, CRASHES, DAMAGES, FORGETS, ISOLATES, ON_ALL};
use crate::plan::{Anchor, Behaviour, Call, Crash, IoPoint, Kind, LEADER, READY, STARTS, Seen, WRITE, When};

/// How long a first start takes if nobody knows, us.
const START_US: u64 = 1_000_000;
/// The least time for a fault to meet its call during a start, us: the machine may be busy.
const CALL_WAIT_US: u64 = 1_000_000;

/// A fault with its trigger and its length.
pub(super) struct TimedFault {
    pub when: When,
    pub kind: Kind,
    pub lasts_us: u64,
}

impl Draft<'_> {
    /// Chooses the trigger of the scene's main fault, and adapts the fault to it.
    pub(super) fn at_moment(&mut self, scene: &Sketch<'_>, mut kind: Kind, lasts_us: u64) -> TimedFault {
        // `slot` is the scene's place in the plan, and `time` is when the main fault is in force if it need not wait.
        let Sketch { cast, point, time, slot, .. } = scene;
        let focus = Some(cast.focus.as_str());
        let start_us = self.guide.and_then(|guide| guide.start_us).unwrap_or(START_US);
        let wait_us = if point.is(FirstStart) { 2 * start_us } else { self.percent(*SHORT.end()) };
        let wait = time.start..time.start + wait_us;
        // A search may ask to `revisit` a spot. During the first start, the main fault itself aims at that spot. Later
        // scenes get a second fault for it, from `aim_at_spot`.
        if let Some(spot) = slot.revisit.and_then(|revisit| revisit.spot.as_ref())
            && slot.is_first_start
        {
            return self.at_spot(spot, kind, lasts_us, wait);
        }

        // Match on the point's kind of moment; `ByClock` as the argument only names that axis.
        let when = match point.value_on_axis_of(ByClock) {
            ByClock if point.is(FirstStart) => {
                let delay_us = if self.one_in(3) {
                    self.log_uniform(1_000, start_us)
                } else {
                    self.chance.random_range(0..=start_us)
                };
                delayed(next(STARTS, focus, wait), delay_us)
            }
            ByClock => When::AtUs(time.start),
            AtWrite => self.at_next_write(scene),
            AtEvent => self.at_next_event(scene, wait),
            AtLogLine => next(&Behaviour::Logs("*").to_string(), focus, wait),
            // The remaining moment is a disk call. To hit one during a start, the fault is armed as the node starts.
            _ if point.fault.has(AT_CALL) && point.is_any(&[FirstStart, Recovering]) => {
                // Sometimes aim at a file that the starting node creates.
                if let Kind::CrashAtIo { at, .. } | Kind::StallAtIo { at, .. } = &mut kind
                    && self.one_in(3)
                {
                    at.call = Call::Create;
                }
                let lasts_us = lasts_us.max(CALL_WAIT_US.min(start_us * 2));
                return TimedFault { when: next(STARTS, focus, wait), kind, lasts_us };
            }
            _ if point.fault.has(AT_CALL) => When::AtUs(time.start),
            _ => {
                let call = self.any_of(&[Call::Write, Call::Sync, Call::Sync, Call::Rename, Call::Create]);
                next(&Behaviour::Calls(call, "*").to_string(), focus, wait)
            }
        };
        TimedFault { when, kind, lasts_us }
    }

    /// Adds a few writes, and returns a trigger for the next acknowledged one.
    fn at_next_write(&mut self, scene: &Sketch<'_>) -> When {
        let Sketch { cast, time, .. } = scene;
        // Often a write at any node counts, because a follower takes part in the writes of all.
        let only_at_focus = self.one_in(2) && self.setting.serving().contains(&cast.focus);
        let node = if only_at_focus { Some(cast.focus.as_str()) } else { None };

        let writing = time.start..time.start + self.percent(*BRIEF.start());
        self.add_writes(scene, std::slice::from_ref(&cast.focus), writing);
        next(WRITE, node, time.start..time.start + self.percent(*BRIEF.end()))
    }

    /// A trigger for the end of a recovery, for an election, or for an event that the system's logs show.
    fn at_next_event(&mut self, scene: &Sketch<'_>, wait: Range<u64>) -> When {
        let Sketch { cast, point, time, slot, .. } = scene;
        if point.is(Recovering) && self.one_in(2) {
            return next(READY, Some(&cast.focus), wait);
        }
        if self.setting.features.events.is_empty() || point.is(NoLeader) {
            return next(LEADER, None, wait);
        }

        // An operator's command often leads to an event.
        if !self.actions.is_empty() && !slot.is_first_start && self.one_in(2) {
            self.add_action_at(&cast.focus, time.start + 1);
        }
        next(&self.any_of(&self.setting.features.events), Some(&cast.focus), wait)
    }

    /// Limits the fault with this id to a kind of file that earlier runs had.
    pub(super) fn aim_at_file(&mut self, id: u32) {
        let files = self.guide.map_or(&[][..], |guide| &guide.files);
        // The draw favours the first files, which were tried least. It is at least 1, even if there are no files.
        let Some(file) = files.get(self.log_uniform(1, files.len() as u64) as usize - 1) else { return };

        let fault = self.plan.faults.iter_mut().find(|fault| fault.id == id).expect("it was just added");
        match &mut fault.fault {
            Kind::FsyncError { file: aimed, .. } | Kind::ReadError { file: aimed, .. } => *aimed = Some(file.clone()),
            Kind::CrashAtIo { at, .. } | Kind::StallAtIo { at, .. } => {
                at.file = Some(file.clone());
                at.nth_file = None;
            }
            // The other faults get their file when the plan is finished.
            _ => drop(self.scenery.files.insert(id, file.clone())),
        }
        if let Some(scene) = self.scenery.drawn.last_mut() {
            scene.files.push((id, file.clone()));
        }
    }

    /// Adds a fault at a spot that this scene led to earlier, if a search asks for that. Returns the fault's end, or 0.
    /// `end_us` is the end of the scene without that fault.
    pub(super) fn aim_at_spot(&mut self, scene: &Sketch<'_>, end_us: u64) -> u64 {
        let spot = scene.slot.revisit.and_then(|revisit| revisit.spot.as_ref());
        let Some(spot) = spot.filter(|spot| !scene.slot.is_first_start && self.plan.nodes.contains(&spot.node)) else {
            return 0;
        };

        // Watch for the spot in a window around its earlier time. For a recovery, the window opens earlier: by
        // `PRELUDE`, the usual time for a situation to come about.
        let due_us = (scene.slot.time.start + spot.after_us).min(end_us + self.percent(*SHORT.start()));
        let early_us = self.percent(if spot.stage == Stage::Recovery { PRELUDE } else { *SHORT.start() });
        let wait = due_us.saturating_sub(early_us).max(scene.slot.time.start)..due_us + self.percent(*SHORT.end());

        let lasts_us = if self.one_in(3) {
            self.uniform_us(super::LONG)
        } else {
            self.log_uniform_us(*BRIEF.start()..=*SHORT.end())
        };

        let Some(kind) = self.fault_for_spot(scene, spot, lasts_us) else { return 0 };
        let TimedFault { when, kind, lasts_us } = self.at_spot(spot, kind, lasts_us, wait.clone());

        // Sometimes the fault comes later, because a log line may mark a state that lasts for a while.
        let delay_us =
            if is_disk_call(spot) || !self.one_in(3) { 0 } else { self.log_uniform_us(*BRIEF.start()..=*SHORT.end()) };
        self.add_for(delayed(when, delay_us), lasts_us, kind);
        // A long fault extends the scene by no more than the window's length, and never beyond its slot.
        (due_us + delay_us + lasts_us.min(wait.end - wait.start)).min(scene.slot.time.end)
    }

    /// Draws a fault that suits a spot, usually a crash. If there is none, the spot's node is isolated instead.
    fn fault_for_spot(&mut self, scene: &Sketch<'_>, spot: &Spot, lasts_us: u64) -> Option<Kind> {
        let wanted_and_unwanted = if is_disk_call(spot) {
            [CRASHES.or(AT_FILE), ON_ALL.or(DAMAGES)]
        } else {
            let wanted = if self.one_in(2) { CRASHES } else { CRASHES.or(ISOLATES) };
            [wanted, ON_ALL.or(DAMAGES).or(AT_CALL)]
        };
        self.any_fault_for(scene, wanted_and_unwanted, &spot.node, lasts_us)
            .or_else(|| self.any_fault_for(scene, [ISOLATES, CRASHES], &spot.node, lasts_us))
    }

    /// Makes a fault wait for a spot. A crash at a call becomes `CrashAtIo`, which is exact since the disk holds the
    /// call.
    fn at_spot(&mut self, spot: &Spot, mut kind: Kind, lasts_us: u64, wait: Range<u64>) -> TimedFault {
        // A fault's `target` is the single node that it affects. That is also its `victim` if the fault kills it.
        let node = kind.target().map_or_else(|| spot.node.clone(), str::to_owned);
        let id = self.next_id();
        if let Some(scene) = self.scenery.drawn.last_mut() {
            scene.aimed = Some((id, spot.clone()));
        }

        let watched = next(&spot.behaviour, Some(&node), wait.clone());
        let Some(Behaviour::Calls(call, file)) = Behaviour::parse(&spot.behaviour) else {
            return TimedFault { when: watched, kind, lasts_us };
        };

        // The earlier run made the call `spot.times` times; aim at one of the first. Successive tries of a spot
        // alternate between just before the call and just after it.
        let nth = self.log_uniform(1, spot.times.min(8)) as u32;
        let at = IoPoint { file: Some(file.to_owned()), nth, after: spot.tries % 2 == 1, ..IoPoint::after(call) };
        match &mut kind {
            Kind::CrashAtIo { at: aimed, .. } | Kind::StallAtIo { at: aimed, .. } => *aimed = at,
            Kind::FsyncError { file: aimed, .. } | Kind::ReadError { file: aimed, .. } => *aimed = at.file,
            other if other.has(FORGETS) && other.victim().is_some() => {
                kind = Kind::CrashAtIo {
                    node: node.clone(),
                    at,
                    crash: Crash::PowerFailure { keep_ppm: other.keep_ppm().unwrap_or(0) },
                };
            }
            other if other.has(CRASHES) && other.victim().is_some() && !other.damages() => {
                kind = Kind::CrashAtIo { node: node.clone(), at, crash: Crash::Kill };
            }
            _ => return TimedFault { when: watched, kind, lasts_us },
        }

        // Arm the fault for the whole window or, for a call during a start, from that start on.
        if spot.stage == Stage::Service {
            TimedFault { when: When::AtUs(wait.start), kind, lasts_us: lasts_us.max(wait.end - wait.start) }
        } else {
            // In the earlier run, the call came `after_start_us` after its node's start.
            let lasts_us = lasts_us.max(CALL_WAIT_US).max(2 * spot.after_start_us);
            TimedFault { when: next(STARTS, Some(&node), wait), kind, lasts_us }
        }
    }
}

/// A trigger for the next `event` within `time`, at `node` or else at any. Without one, it fires at the end of `time`.
pub(in crate::draw) fn next(event: &str, node: Option<&str>, time: Range<u64>) -> When {
    let event = event.to_owned();
    let node = node.map(str::to_owned);
    let seen = Seen::Next { event, node, from_us: time.start, within_us: time.end - time.start };
    When::After(Anchor { seen, delay_us: 0 })
}

pub(super) fn delayed(when: When, delay_us: u64) -> When {
    match when {
        When::AtUs(at_us) => When::AtUs(at_us + delay_us),
        When::After(anchor) => When::After(Anchor { delay_us, ..anchor }),
    }
}

fn is_disk_call(spot: &Spot) -> bool {
    matches!(Behaviour::parse(&spot.behaviour), Some(Behaviour::Calls(..)))
}
