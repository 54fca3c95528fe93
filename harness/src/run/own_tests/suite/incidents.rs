//! Decides which crashes, exits and forbidden lines of a suite's servers are violations.
//!
//! Suites crash servers on purpose, and start some that have to fail. So an *incident* is expected if the control had the same
//! one in the same case. Runners name a case when it ends, and the decision may have to wait for that.

use serde::Serialize;
use serde_json::json;
use temblor_checkers::status::{ProcessStatus, crash_signal};

use super::Recovery;
use crate::run::conductor::Conductor;
use crate::systems::daemons::Hit;

/// The most incidents that wait, and that a control remembers.
const INCIDENTS_MAX: usize = 1_000;

#[derive(Debug)]
pub(super) enum Kind {
    /// A process has died with this status.
    Crash(String),
    /// A server has exited with this plain code.
    Exit(String),
    Line(Box<Hit>),
}

#[derive(Debug)]
pub(super) struct Incident {
    node: usize,
    kind: Kind,
    trace: Trace,
    /// The case in which its server was started, if the runner says so.
    case_of_server: Option<String>,
    /// What the server had not recovered from yet.
    recovery: Option<Recovery>,
}

/// An incident as a control remembers it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(super) struct Trace {
    process: String,
    /// The status, or the forbidden text.
    what: String,
    #[serde(rename = "crash")]
    pub is_crash: bool,
    /// Whether it is the exit of a server whose data folder another one had before.
    #[serde(rename = "restart")]
    is_of_restart: bool,
    /// The case that ended before it, and its own. An execution that is cut off has no name for its last case.
    after: Option<String>,
    case: Option<String>,
}

impl Trace {
    /// Whether this one of the control could explain an incident, wherever they happened.
    fn is_like(&self, incident: &Incident) -> bool {
        // A server that is made to crash may log anything on its way.
        let is_line_of_crash = self.is_crash && matches!(incident.kind, Kind::Line(_));
        let is_same = self.what == incident.trace.what && self.is_of_restart == incident.trace.is_of_restart;
        self.process == incident.trace.process && (is_same || is_line_of_crash)
    }

    fn is_in_case_of(&self, other: &Self) -> bool {
        self.after == other.after || self.case.is_some() && self.case == other.case
    }
}

impl Conductor<'_> {
    /// Takes a hit in the log of a suite's server.
    pub(in crate::run) fn server_logged(&mut self, now_ns: u64, node: usize, hit: Hit) {
        self.set_time(now_ns);
        match self.own_tests.suite.servers.get(&node).filter(|_| hit.is_forbidden) {
            Some(server) if server.is_provoked || server.has_provoked_child && hit.is_crash() => {}
            Some(_) => self.add_incident(node, Kind::Line(Box::new(hit))),
            None => self.logged(now_ns, node, hit),
        }
    }

    /// Takes the end of a server that the suite has not asked for by a signal.
    pub(super) fn note_exit_of_server(&mut self, node: usize, status: String) {
        // A crash has been reported as such.
        if !ProcessStatus::parse(&status).is_success() && crash_signal(&status).is_none() {
            self.add_incident(node, Kind::Exit(status));
        }
    }

    pub(super) fn add_incident(&mut self, node: usize, kind: Kind) {
        let suite = &self.own_tests.suite;
        let Some(server) = suite.servers.get(&node) else { return };
        let (what, is_crash) = match &kind {
            Kind::Crash(status) => (status.clone(), true),
            Kind::Exit(status) => (status.clone(), false),
            Kind::Line(hit) => (hit.text.clone(), hit.is_crash()),
        };
        let after = suite.progress.lines.last().map(|case| case.name.clone());
        let is_of_restart = server.is_successor && matches!(kind, Kind::Exit(_));
        let trace = Trace { process: server.process.clone(), what, is_crash, is_of_restart, after, case: None };

        // A server may give up because of another fault, or long after its start for reasons of its own.
        let is_recent = |since_ns: u64| self.now_ns - since_ns <= self.task.bound_ms * 1_000_000;
        let is_alone = !matches!(kind, Kind::Exit(_)) || self.nemesis.is_undisturbed();
        let recovery = server.recovery.clone().filter(|(_, since_ns)| is_recent(*since_ns) && is_alone);
        let incident =
            Incident { node, kind, trace, case_of_server: server.case.clone(), recovery: recovery.map(|(of, _)| of) };

        let may_be_expected = self.is_in_control()
            || suite.control.as_ref().is_some_and(|control| control.is_cut_short())
            || suite.control.iter().flat_map(|control| &control.incidents).any(|known| known.is_like(&incident));
        // A fault of the disk excuses it now, and may not later.
        if !may_be_expected || self.nodes[node].impaired_by.is_some() {
            self.report_incident(incident);
        } else if suite.progress.incidents.len() < INCIDENTS_MAX {
            self.own_tests.suite.progress.incidents.push(incident);
        }
    }

    /// Decides on the incidents that have waited for the end of their case, or of the execution.
    pub(super) fn settle_incidents(&mut self, case: Option<&str>) {
        let is_control = self.is_in_control();
        let suite = &mut self.own_tests.suite;
        let has_lines =
            case.is_some() || !suite.progress.lines.is_empty() || suite.control.as_ref().is_some_and(|it| it.has_lines);
        let mut incidents = std::mem::take(&mut suite.progress.incidents);
        for Incident { trace, case_of_server, .. } in &mut incidents {
            trace.case = case.map(str::to_owned);
            if !has_lines {
                (trace.after, trace.case) = (case_of_server.clone(), case_of_server.clone());
            }
        }

        if is_control {
            // The user's own forbidden texts are violations in a control too, unless they come with a crash.
            let own = incidents.iter().filter(|it| it.trace.is_crash || !matches!(it.kind, Kind::Line(_)));
            let room = INCIDENTS_MAX.saturating_sub(suite.progress.expected.len());
            suite.progress.expected.extend(own.take(room).map(|incident| incident.trace.clone()));
        }
        let is_missed = suite.control.as_ref().zip(case).is_some_and(|(control, case)| control.has_missed(case));
        let is_uncontrolled = is_missed && !suite.progress.is_asking;
        for incident in incidents {
            let expected = &mut self.own_tests.suite.progress.expected;
            let found =
                expected.iter().position(|known| known.is_like(&incident) && known.is_in_case_of(&incident.trace));
            match found {
                None if is_uncontrolled && incident.trace.is_crash => {
                    let what = format!("a crash of {} in {}", incident.trace.process, case.unwrap_or_default());
                    self.own_tests.suite.progress.uncontrolled.get_or_insert(what);
                }
                None => self.report_incident(incident),
                // Without names of cases, all that is left to compare is the number of incidents.
                Some(at)
                    if !is_control
                        && !has_lines
                        && incident.trace.case.is_none()
                        && !matches!(incident.kind, Kind::Line(_)) =>
                {
                    expected.remove(at);
                }
                Some(_) => {}
            }
        }
    }

    fn report_incident(&mut self, Incident { node, kind, trace, recovery, .. }: Incident) {
        let mut value = json!({ "process": trace.process, "status": trace.what });
        match (kind, &recovery) {
            (Kind::Line(hit), _) => {
                self.logged(self.now_ns, node, *hit);
                if let Some(Recovery::PowerFailure(files)) = recovery {
                    self.note_loss(&format!("{} logged a forbidden line", trace.process), &files);
                }
                return;
            }
            (Kind::Exit(status), None) => {
                let note = format!(
                    "{} exited by itself ({status}); that is no violation, since suites start servers that must fail",
                    trace.process
                );
                return self.note_once(note);
            }
            _ => {}
        }

        if let Some(fault) = self.disk_excuse(node) {
            self.note_once(format!("{} stopped ({}) after {fault}; a server may do so", trace.process, trace.what));
        }
        match recovery {
            Some(Recovery::PowerFailure(files)) => {
                (value["after"], value["lost"]) = ("power-failure".into(), files.into())
            }
            Some(Recovery::Fault) => value["after"] = "fault".into(),
            None => {}
        }
        if let Some(case) = trace.case {
            value["case"] = case.into();
        }
        self.recorder.node(self.name(node), "server-failure", &value);
    }
}
