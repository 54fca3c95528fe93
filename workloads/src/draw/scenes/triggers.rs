//! Chooses the triggers of a scene's faults: a time, an event, or a behaviour that a node showed in an earlier run.
//!
//! The scene's spec has already chosen the kind of trigger, such as [`AtWrite`], and the situation, such as
//! [`Recovering`]. Faults with the trait [`AT_CALL`] wait for a disk call themselves. Times without `_us` are
//! percentages of the patience.
//!
//! `choose_trigger` and `aim_at_file` are called for the main fault, and `aim_at_behaviour` once the scene is complete.
//! What they aim at is recorded in `drawn_scenes`, for the search.

use std::ops::Range;

use super::grammar::SceneChoice::{AtEvent, AtFixedTime, AtLogLine, AtWrite, FirstStart, NoLeader, Recovering};
use super::{BRIEF, PRELUDE, SHORT, SceneContext};
use crate::draw::PlanBuilder;
use crate::draw::guide::{ObservedBehaviour, Revisit, Stage};
use crate::faults::traits::{AT_CALL, AT_FILE, CRASHES, DAMAGES, ISOLATES, LOSES_UNSYNCED, ON_ALL};
use crate::plan::{Anchor, Behaviour, Call, Crash, IoPoint, Kind, LEADER, READY, STARTS, Seen, WRITE, When};

/// The assumed length of a first start if none was measured, us.
const START_US: u64 = 1_000_000;
/// The least time for a fault to meet its call during a start, us: the machine may be busy.
const CALL_WAIT_US: u64 = 1_000_000;

/// A fault with its trigger and its length.
pub(super) struct TimedFault {
    pub when: When,
    pub kind: Kind,
    pub lasts_us: u64,
}

impl PlanBuilder<'_> {
    /// Chooses the trigger of the scene's main fault, and adapts the fault to it.
    pub(super) fn choose_trigger(&mut self, scene: &SceneContext<'_>, mut kind: Kind, lasts_us: u64) -> TimedFault {
        let SceneContext { participants, spec, time, window, .. } = scene;
        let focus = Some(participants.focus.as_str());
        let start_us = self.guide.and_then(|guide| guide.start_us).unwrap_or(START_US);
        let wait_us = if spec.is(FirstStart) { 2 * start_us } else { self.percent_of_patience(*SHORT.end()) };
        let wait = time.start..time.start + wait_us;
        // A search may ask to revisit a behaviour. During the first start, the main fault itself aims at it. Later
        // scenes get a second fault for it, from `aim_at_behaviour`.
        if let Some(observed) = window.revisit.and_then(Revisit::behaviour)
            && window.is_first_start
        {
            return self.at_behaviour(observed, kind, lasts_us, wait);
        }

        let when = match spec.trigger() {
            AtFixedTime if spec.is(FirstStart) => {
                let delay_us = if self.rng.one_in(3) {
                    self.rng.log_uniform(1_000, start_us)
                } else {
                    self.rng.random_range(0..=start_us)
                };
                delayed(next_event(STARTS, focus, wait), delay_us)
            }
            AtFixedTime => When::AtUs(time.start),
            AtWrite => self.at_next_write(scene),
            AtEvent => self.at_next_event(scene, wait),
            AtLogLine => next_event(&Behaviour::Logs("*").to_string(), focus, wait),
            // The remaining trigger is a disk call. To hit one during a start, the fault is armed as the node starts.
            _ if spec.fault.has(AT_CALL) && spec.is_any(&[FirstStart, Recovering]) => {
                // Sometimes aim at a file that the starting node creates.
                if let Kind::CrashAtIo { at, .. } | Kind::StallAtIo { at, .. } = &mut kind
                    && self.rng.one_in(3)
                {
                    at.call = Call::Create;
                }
                let lasts_us = lasts_us.max(CALL_WAIT_US.min(start_us * 2));
                return TimedFault { when: next_event(STARTS, focus, wait), kind, lasts_us };
            }
            _ if spec.fault.has(AT_CALL) => When::AtUs(time.start),
            _ => {
                let call = self.rng.any_of(&[Call::Write, Call::Sync, Call::Sync, Call::Rename, Call::Create]);
                next_event(&Behaviour::Calls(call, "*").to_string(), focus, wait)
            }
        };
        TimedFault { when, kind, lasts_us }
    }

    /// Adds a few writes, and returns a trigger for the next acknowledged one.
    fn at_next_write(&mut self, scene: &SceneContext<'_>) -> When {
        let SceneContext { participants, time, .. } = scene;
        // Often a write at any node counts, because a follower takes part in the writes of all.
        let only_at_focus = self.rng.one_in(2) && self.setting.serving_nodes().contains(&participants.focus);
        let node = if only_at_focus { Some(participants.focus.as_str()) } else { None };

        let writing = time.start..time.start + self.percent_of_patience(*BRIEF.start());
        self.add_writes(scene, std::slice::from_ref(&participants.focus), writing);
        next_event(WRITE, node, time.start..time.start + self.percent_of_patience(*BRIEF.end()))
    }

    /// A trigger for the end of a recovery, for an election, or for an event that the system's logs show.
    fn at_next_event(&mut self, scene: &SceneContext<'_>, wait: Range<u64>) -> When {
        let SceneContext { participants, spec, time, window, .. } = scene;
        if spec.is(Recovering) && self.rng.one_in(2) {
            return next_event(READY, Some(&participants.focus), wait);
        }
        if self.setting.events.is_empty() || spec.is(NoLeader) {
            return next_event(LEADER, None, wait);
        }

        // An action often leads to an event.
        if !self.actions.is_empty() && !window.is_first_start && self.rng.one_in(2) {
            self.add_action_at(&participants.focus, time.start + 1);
        }
        next_event(&self.rng.any_of(&self.setting.events), Some(&participants.focus), wait)
    }

    /// Limits the fault with this id to a kind of file that earlier runs had.
    pub(super) fn aim_at_file(&mut self, id: u32) {
        let files = self.guide.map_or(&[][..], |guide| &guide.files);
        // The draw favours the first files, which were tried least. It is at least 1, even if there are no files.
        let Some(file) = files.get(self.rng.log_uniform(1, files.len() as u64) as usize - 1) else { return };

        let fault = self.plan.faults.iter_mut().find(|fault| fault.id == id).expect("it was just added");
        match &mut fault.fault {
            Kind::FsyncError { file: aimed, .. } | Kind::ReadError { file: aimed, .. } => *aimed = Some(file.clone()),
            Kind::CrashAtIo { at, .. } | Kind::StallAtIo { at, .. } => {
                at.file = Some(file.clone());
                at.nth_file = None;
            }
            // The other faults get their file when the plan is finished.
            _ => drop(self.deferred.files.insert(id, file.clone())),
        }
        if let Some(scene) = self.drawn_scenes.last_mut() {
            scene.files.push((id, file.clone()));
        }
    }

    /// Adds a fault at a behaviour that this scene led to earlier, if a search asks for that. Returns the fault's end,
    /// or 0. `end_us` is the end of the scene without that fault.
    pub(super) fn aim_at_behaviour(&mut self, scene: &SceneContext<'_>, end_us: u64) -> u64 {
        let observed = scene.window.revisit.and_then(Revisit::behaviour);
        let Some(observed) =
            observed.filter(|observed| !scene.window.is_first_start && self.plan.nodes.contains(&observed.node))
        else {
            return 0;
        };

        // Watch for the behaviour around its earlier time. For a recovery, begin earlier: by `PRELUDE`, the usual time
        // for a situation to come about.
        let due_us =
            (scene.window.time.start + observed.after_us).min(end_us + self.percent_of_patience(*SHORT.start()));
        let early_us =
            self.percent_of_patience(if observed.stage == Stage::Recovery { PRELUDE } else { *SHORT.start() });
        let wait = due_us.saturating_sub(early_us).max(scene.window.time.start)
            ..due_us + self.percent_of_patience(*SHORT.end());

        let lasts_us = if self.rng.one_in(3) {
            self.uniform_us(super::LONG)
        } else {
            self.log_uniform_us(*BRIEF.start()..=*SHORT.end())
        };

        let Some(kind) = self.fault_for_behaviour(scene, observed, lasts_us) else { return 0 };
        let TimedFault { when, kind, lasts_us } = self.at_behaviour(observed, kind, lasts_us, wait.clone());

        // Sometimes the fault comes later, because a log line may mark a state that lasts for a while.
        let delay_us = if is_disk_call(observed) || !self.rng.one_in(3) {
            0
        } else {
            self.log_uniform_us(*BRIEF.start()..=*SHORT.end())
        };
        self.add_timed_fault(delayed(when, delay_us), lasts_us, kind);
        // A long fault extends the scene by no more than the time of the watch, and never beyond its window.
        (due_us + delay_us + lasts_us.min(wait.end - wait.start)).min(scene.window.time.end)
    }

    /// Draws a fault that suits a behaviour, usually a crash. If there is none, the behaviour's node is isolated
    /// instead.
    fn fault_for_behaviour(
        &mut self,
        scene: &SceneContext<'_>,
        observed: &ObservedBehaviour,
        lasts_us: u64,
    ) -> Option<Kind> {
        let filter = if is_disk_call(observed) {
            CRASHES.or(AT_FILE).but_not(ON_ALL.or(DAMAGES))
        } else {
            let wanted = if self.rng.one_in(2) { CRASHES } else { CRASHES.or(ISOLATES) };
            wanted.but_not(ON_ALL.or(DAMAGES).or(AT_CALL))
        };
        self.draw_with_traits(scene, filter, &observed.node, lasts_us)
            .or_else(|| self.draw_with_traits(scene, ISOLATES.but_not(CRASHES), &observed.node, lasts_us))
    }

    /// Makes a fault wait for a behaviour. A crash at a call becomes `CrashAtIo`, which is exact since the disk holds
    /// the call.
    fn at_behaviour(
        &mut self,
        observed: &ObservedBehaviour,
        mut kind: Kind,
        lasts_us: u64,
        wait: Range<u64>,
    ) -> TimedFault {
        // A fault's `target` is the single node that it affects. That is also its `victim` if the fault kills it.
        let node = kind.target().map_or_else(|| observed.node.clone(), str::to_owned);
        let id = self.next_id();
        if let Some(scene) = self.drawn_scenes.last_mut() {
            scene.aimed = Some((id, observed.clone()));
        }

        // The default trigger is the behaviour's event. Only at a disk call can a fault be more exact.
        let on_event = next_event(&observed.behaviour, Some(&node), wait.clone());
        let Some(Behaviour::Calls(call, file)) = Behaviour::parse(&observed.behaviour) else {
            return TimedFault { when: on_event, kind, lasts_us };
        };

        // Aim at one of the first of the calls that the earlier run made. Successive tries alternate between just
        // before the call and just after it.
        let nth = self.rng.log_uniform(1, observed.times.min(8)) as u32;
        let at = IoPoint { file: Some(file.to_owned()), nth, after: observed.tries % 2 == 1, ..IoPoint::after(call) };
        match &mut kind {
            Kind::CrashAtIo { at: aimed, .. } | Kind::StallAtIo { at: aimed, .. } => *aimed = at,
            Kind::FsyncError { file: aimed, .. } | Kind::ReadError { file: aimed, .. } => *aimed = at.file,
            other if other.has(LOSES_UNSYNCED) && other.victim().is_some() => {
                kind = Kind::CrashAtIo {
                    node: node.clone(),
                    at,
                    crash: Crash::PowerFailure { keep_ppm: other.keep_ppm().unwrap_or(0) },
                };
            }
            other if other.has(CRASHES) && other.victim().is_some() && !other.damages() => {
                kind = Kind::CrashAtIo { node: node.clone(), at, crash: Crash::Kill };
            }
            _ => return TimedFault { when: on_event, kind, lasts_us },
        }

        // Arm the fault for all of `wait` or, for a call during a start, from that start on.
        if observed.stage == Stage::Service {
            TimedFault { when: When::AtUs(wait.start), kind, lasts_us: lasts_us.max(wait.end - wait.start) }
        } else {
            // In the earlier run, the call came `after_start_us` after its node's start.
            let lasts_us = lasts_us.max(CALL_WAIT_US).max(2 * observed.after_start_us);
            TimedFault { when: next_event(STARTS, Some(&node), wait), kind, lasts_us }
        }
    }
}

/// A trigger for the next `event` within `time`, at `node` or else at any. Without one, it fires at the end of `time`.
pub(in crate::draw) fn next_event(event: &str, node: Option<&str>, time: Range<u64>) -> When {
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

fn is_disk_call(observed: &ObservedBehaviour) -> bool {
    matches!(Behaviour::parse(&observed.behaviour), Some(Behaviour::Calls(..)))
}
