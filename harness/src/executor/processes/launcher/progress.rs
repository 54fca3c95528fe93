//! Decides when a launcher is done, or has failed. It does no I/O.
//!
//! A launcher may go on after its last server has started, for example to join them into a cluster. No fault may come before that.

use std::time::{Duration, Instant};

use temblor_checkers::status::ProcessStatus;

use crate::host::text::seconds;
use crate::systems::daemons::Wait;
use crate::testbed::launcher::{Activity, Report};

/// In how many looks in a row a launcher has to only wait, and its servers too, until it counts as done.
const QUIET_LOOKS: u32 = 7;
/// How long a launcher gets to start more servers at once, to free a node, or to replace a server that has failed.
const PATIENCE: Duration = Duration::from_secs(2);
/// The time between those looks.
const LOOK_INTERVAL: Duration = Duration::from_millis(50);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Servers {
    /// One waits for its node.
    Pending,
    Missing,
    /// One is missing because it has exited with an error.
    Failed,
    AllRunning,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Stage {
    Open,
    Done,
    /// What the launcher did, as the predicate of a sentence.
    Failed(String),
}

pub(super) struct Progress {
    wait: Wait,
    limit: Duration,
    begun: Instant,
    activity: Activity,
    status: Option<String>,
    /// The stand-ins that the tracer has reported, and those that have asked for a node.
    announced: usize,
    arrived: usize,
    /// When a server last started or ended.
    changed: Instant,
    quiet_looks: u32,
    last_look: Instant,
}

impl Progress {
    pub fn new(wait: Wait, limit: Duration, now: Instant) -> Self {
        Self {
            wait,
            limit,
            begun: now,
            activity: Activity::Running,
            status: None,
            announced: 0,
            arrived: 0,
            changed: now,
            quiet_looks: 0,
            last_look: now,
        }
    }

    pub fn take(&mut self, report: Report) {
        match report {
            Report::Activity { activity, stand_ins } => {
                self.activity = activity;
                self.announced = stand_ins;
                self.quiet_looks = 0;
            }
            Report::Ended(status) => self.status = Some(status),
            Report::Listeners(_) | Report::NewCommand | Report::Server { .. } => {}
        }
    }

    pub fn stand_ins(&self) -> usize {
        self.arrived
    }

    pub fn note_stand_in(&mut self, now: Instant) {
        self.arrived += 1;
        self.note_change(now);
    }

    pub fn note_change(&mut self, now: Instant) {
        self.changed = now;
        self.quiet_looks = 0;
    }

    /// Whether all servers that the launcher starts together have asked for their nodes.
    pub fn has_no_more_servers_now(&self, now: Instant) -> bool {
        self.activity != Activity::Running && self.arrived == self.announced || now >= self.changed + PATIENCE
    }

    pub fn may_still_free_a_node(&self, now: Instant) -> bool {
        now < self.changed + PATIENCE
    }

    pub fn stage(&mut self, servers: Servers, now: Instant, are_all_serving: impl FnOnce() -> bool) -> Stage {
        if let Some(status) = self.status.as_ref().filter(|status| !ProcessStatus::parse(status).is_success()) {
            return Stage::Failed(format!("exited ({status})"));
        }
        let is_waiting = self.activity >= Activity::Waiting && self.arrived >= self.announced;
        let is_gone = is_waiting && self.activity == Activity::Gone && self.status.is_some();
        let is_settled = now >= self.changed + PATIENCE;

        match servers {
            Servers::AllRunning if is_gone => return Stage::Done,
            Servers::AllRunning if self.is_done(is_waiting, now, are_all_serving) => return Stage::Done,
            Servers::Missing | Servers::Failed if is_gone => return Stage::Failed("has finished".to_owned()),
            Servers::Failed if is_waiting && is_settled => return Stage::Failed("only waits".to_owned()),
            _ => {}
        }
        if now >= self.begun + self.limit {
            return Stage::Failed(format!("was not done within {} s", seconds(self.limit.as_micros() as u64)));
        }
        Stage::Open
    }

    /// Whether a launcher that still has processes is done, now that all servers run.
    fn is_done(&mut self, is_waiting: bool, now: Instant, are_all_serving: impl FnOnce() -> bool) -> bool {
        let at_most = match self.wait {
            Wait::Exit if self.status.is_none() => return false,
            // It has left a helper behind.
            Wait::Exit => PATIENCE,
            Wait::AtMost(time) => time,
        };

        // A server that has no port yet, or still computes, may be a step of the set-up or about to go into the background.
        if is_waiting && now >= self.last_look + LOOK_INTERVAL {
            self.last_look = now;
            self.quiet_looks = if are_all_serving() { self.quiet_looks + 1 } else { 0 };
        }
        self.quiet_looks >= QUIET_LOOKS || now >= self.changed + at_most
    }
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, Instant};

    use super::{Activity, Progress, Report, Servers, Stage, Wait};

    const TEN_SECONDS: Wait = Wait::AtMost(Duration::from_secs(10));

    /// The first stage that is not open, and after how many tenths of a second it comes.
    fn outcome(wait: Wait, activity: Activity, status: Option<&str>, servers: Servers, listen: bool) -> (u32, Stage) {
        let begun = Instant::now();
        let mut progress = Progress::new(wait, Duration::from_secs(60), begun);
        progress.take(Report::Activity { activity, stand_ins: 0 });
        status.into_iter().for_each(|status| progress.take(Report::Ended(status.to_owned())));
        let stages = (1..).map(|at| (at, progress.stage(servers, begun + at * Duration::from_millis(100), || listen)));
        stages.into_iter().find(|(_, stage)| *stage != Stage::Open).unwrap()
    }

    #[test]
    fn a_launcher_is_done_once_it_has_nothing_left_to_do() {
        let done_after = |wait, activity, status, listen| {
            let (tenths, stage) = outcome(wait, activity, status, Servers::AllRunning, listen);
            (stage == Stage::Done).then_some(tenths)
        };
        assert_eq!(done_after(TEN_SECONDS, Activity::Gone, Some("code 0"), false), Some(1));
        assert_eq!(done_after(TEN_SECONDS, Activity::Waiting, None, true), Some(7));
        assert_eq!(done_after(TEN_SECONDS, Activity::Waiting, None, false), Some(100));
        assert_eq!(done_after(TEN_SECONDS, Activity::Busy, None, true), Some(100));
        assert_eq!(done_after(Wait::Exit, Activity::Waiting, None, true), None);
        assert_eq!(done_after(Wait::Exit, Activity::Waiting, Some("code 0"), true), Some(7));
    }

    #[test]
    fn a_launcher_fails_as_soon_as_no_server_can_come() {
        let failed = |what: &str| Stage::Failed(what.to_owned());
        let ending = |activity, status, servers| outcome(TEN_SECONDS, activity, status, servers, true);
        assert_eq!(ending(Activity::Gone, Some("code 2"), Servers::AllRunning), (1, failed("exited (code 2)")));
        assert_eq!(ending(Activity::Gone, Some("code 0"), Servers::Missing), (1, failed("has finished")));
        assert_eq!(ending(Activity::Waiting, None, Servers::Failed), (20, failed("only waits")));
        assert_eq!(ending(Activity::Waiting, None, Servers::Missing), (600, failed("was not done within 60 s")));
    }
}
