//! Decides when a launcher is done, or has failed. It does no I/O.
//!
//! A launcher may go on after its last server has started, for example to join them into a cluster. No fault may come
//! before that.

use std::time::{Duration, Instant};

use temblor_checkers::status::ProcessStatus;

use crate::host::text::seconds;
use crate::systems::daemons::Wait;
use crate::testbed::launcher::{Activity, Report};

/// The number of consecutive checks in which a launcher and its servers must be idle until it counts as done.
const IDLE_CHECKS: u32 = 7;
/// How long a launcher gets to start more servers at once, to free a node, or to replace a server that has failed.
const GRACE_PERIOD: Duration = Duration::from_secs(2);
/// The time between those checks.
const CHECK_INTERVAL: Duration = Duration::from_millis(50);

/// The state of the launcher's servers as a whole.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ServerStatus {
    /// A server waits for its node.
    Pending,
    /// Some node has no server.
    Missing,
    /// A server is missing because it has exited with an error.
    Failed,
    AllRunning,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum LaunchStatus {
    Open,
    Done,
    /// What the launcher did, as the predicate of a sentence.
    Failed(String),
}

/// What a launcher has done so far.
pub(super) struct Progress {
    /// How long to wait for a launcher that does not exit.
    wait: Wait,
    /// The time limit of the whole launch.
    limit: Duration,
    begun: Instant,
    /// What the launcher's processes are doing. The values are ordered from busy to gone.
    activity: Activity,
    /// The launcher's exit status, once it has exited.
    exit_status: Option<String>,
    /// The number of stand-ins that the tracer has seen start.
    reported_stand_ins: usize,
    /// The number of stand-ins that have asked for a node.
    connected_stand_ins: usize,
    /// When a server last started or ended.
    last_change: Instant,
    /// The number of consecutive checks in which the launcher was waiting and all servers were serving.
    idle_checks: u32,
    last_check: Instant,
}

impl Progress {
    pub(super) fn new(wait: Wait, limit: Duration, now: Instant) -> Self {
        Self {
            wait,
            limit,
            begun: now,
            activity: Activity::Running,
            exit_status: None,
            reported_stand_ins: 0,
            connected_stand_ins: 0,
            last_change: now,
            idle_checks: 0,
            last_check: now,
        }
    }

    pub(crate) fn handle_report(&mut self, report: Report) {
        match report {
            Report::Activity { activity, stand_ins } => {
                self.activity = activity;
                self.reported_stand_ins = stand_ins;
                self.idle_checks = 0;
            }
            Report::Ended(status) => self.exit_status = Some(status),
            Report::Listeners(_) | Report::NewCommand | Report::Server { .. } => {}
        }
    }

    pub(super) fn stand_ins(&self) -> usize {
        self.connected_stand_ins
    }

    pub(crate) fn note_stand_in(&mut self, now: Instant) {
        self.connected_stand_ins += 1;
        self.note_change(now);
    }

    /// Records that a server has started or ended.
    pub(crate) fn note_change(&mut self, now: Instant) {
        self.last_change = now;
        self.idle_checks = 0;
    }

    /// Whether all servers that the launcher starts together have asked for their nodes.
    pub(crate) fn have_all_servers_arrived(&self, now: Instant) -> bool {
        self.activity != Activity::Running && self.connected_stand_ins == self.reported_stand_ins
            || now >= self.last_change + GRACE_PERIOD
    }

    pub(crate) fn may_still_free_a_node(&self, now: Instant) -> bool {
        now < self.last_change + GRACE_PERIOD
    }

    /// Decides whether the launcher is done, has failed, or needs more time. `are_all_serving` is costly, and is called
    /// only when a check is due.
    pub(crate) fn status_at(
        &mut self,
        servers: ServerStatus,
        now: Instant,
        are_all_serving: impl FnOnce() -> bool,
    ) -> LaunchStatus {
        if let Some(status) = self.exit_status.as_ref().filter(|status| !ProcessStatus::parse(status).is_success()) {
            return LaunchStatus::Failed(format!("exited ({status})"));
        }
        let is_waiting = self.activity >= Activity::Waiting && self.connected_stand_ins >= self.reported_stand_ins;
        let has_exited = is_waiting && self.activity == Activity::Gone && self.exit_status.is_some();
        let is_grace_over = now >= self.last_change + GRACE_PERIOD;

        match servers {
            ServerStatus::AllRunning if has_exited => return LaunchStatus::Done,
            ServerStatus::AllRunning if self.is_done(is_waiting, now, are_all_serving) => return LaunchStatus::Done,
            ServerStatus::Missing | ServerStatus::Failed if has_exited => {
                return LaunchStatus::Failed("has finished".to_owned());
            }
            ServerStatus::Failed if is_waiting && is_grace_over => {
                return LaunchStatus::Failed("only waits".to_owned());
            }
            _ => {}
        }
        if now >= self.begun + self.limit {
            return LaunchStatus::Failed(format!("was not done within {} s", seconds(self.limit.as_micros() as u64)));
        }
        LaunchStatus::Open
    }

    /// Whether a launcher that still has processes is done, now that all servers run.
    fn is_done(&mut self, is_waiting: bool, now: Instant, are_all_serving: impl FnOnce() -> bool) -> bool {
        let time_limit = match self.wait {
            Wait::Exit if self.exit_status.is_none() => return false,
            // The launcher has exited, and left a helper process behind.
            Wait::Exit => GRACE_PERIOD,
            Wait::AtMost(time) => time,
        };

        // A server that has no port yet, or still computes, may be a step of the set-up or about to go into the
        // background.
        if is_waiting && now >= self.last_check + CHECK_INTERVAL {
            self.last_check = now;
            self.idle_checks = if are_all_serving() { self.idle_checks + 1 } else { 0 };
        }
        self.idle_checks >= IDLE_CHECKS || now >= self.last_change + time_limit
    }
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, Instant};

    use super::{Activity, LaunchStatus, Progress, Report, ServerStatus, Wait};

    const TEN_SECONDS: Wait = Wait::AtMost(Duration::from_secs(10));

    /// The first stage that is not open, and after how many tenths of a second it comes.
    fn outcome(
        wait: Wait,
        activity: Activity,
        status: Option<&str>,
        servers: ServerStatus,
        listen: bool,
    ) -> (u32, LaunchStatus) {
        let begun = Instant::now();
        let mut progress = Progress::new(wait, Duration::from_secs(60), begun);
        progress.handle_report(Report::Activity { activity, stand_ins: 0 });
        status.into_iter().for_each(|status| progress.handle_report(Report::Ended(status.to_owned())));
        let stages =
            (1..).map(|at| (at, progress.status_at(servers, begun + at * Duration::from_millis(100), || listen)));
        stages.into_iter().find(|(_, status_at)| *status_at != LaunchStatus::Open).unwrap()
    }

    #[test]
    fn a_launcher_is_done_once_it_has_nothing_left_to_do() {
        let done_after = |wait, activity, status, listen| {
            let (tenths, status_at) = outcome(wait, activity, status, ServerStatus::AllRunning, listen);
            (status_at == LaunchStatus::Done).then_some(tenths)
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
        let failed = |what: &str| LaunchStatus::Failed(what.to_owned());
        let ending = |activity, status, servers| outcome(TEN_SECONDS, activity, status, servers, true);
        assert_eq!(ending(Activity::Gone, Some("code 2"), ServerStatus::AllRunning), (1, failed("exited (code 2)")));
        assert_eq!(ending(Activity::Gone, Some("code 0"), ServerStatus::Missing), (1, failed("has finished")));
        assert_eq!(ending(Activity::Waiting, None, ServerStatus::Failed), (20, failed("only waits")));
        assert_eq!(ending(Activity::Waiting, None, ServerStatus::Missing), (600, failed("was not done within 60 s")));
    }
}
