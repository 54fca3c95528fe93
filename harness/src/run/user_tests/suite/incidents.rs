//! Decides which crashes, exits and forbidden lines of a suite's servers are violations.
//!
//! Suites crash servers on purpose, and start some that have to fail. So an [`Incident`] is expected if the control had
//! the same one in the same case. Runners name a case when it ends, and the decision may have to wait for that.

use serde::Serialize;
use serde_json::json;
use temblor_checkers::status::{ProcessStatus, crash_signal};

use super::RecoveryCause;
use crate::run::conductor::Conductor;
use crate::systems::daemons::ForbiddenMatch;

/// The most incidents that wait, and that a control remembers.
const INCIDENTS_MAX: usize = 1_000;

#[derive(Debug)]
pub(super) enum IncidentKind {
    /// A process has died with this status.
    Crash(String),
    /// A server has exited with this plain code.
    Exit(String),
    Line(Box<ForbiddenMatch>),
}

/// A crash, an exit or a forbidden line of a suite's server.
#[derive(Debug)]
pub(super) struct Incident {
    node: usize,
    kind: IncidentKind,
    signature: Signature,
    /// The case in which the server was started, if the runner names it.
    case_of_server: Option<String>,
    /// What the server had not recovered from yet.
    recovery: Option<RecoveryCause>,
}

/// Identifies an incident, so that it can be compared with those of the control.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(super) struct Signature {
    process: String,
    /// The status, or the forbidden text.
    what: String,
    #[serde(rename = "crash")]
    pub is_crash: bool,
    /// Whether the incident is the exit of a server whose data folder another one had before.
    #[serde(rename = "restart")]
    is_of_restart: bool,
    /// The case that ended before the incident, and its own. An execution that is cut off has no name for its last
    /// case.
    after: Option<String>,
    case: Option<String>,
}

impl Signature {
    /// Whether this incident of the control could explain another, whichever cases they happened in.
    fn is_like(&self, incident: &Incident) -> bool {
        // A server that is made to crash may log anything on its way.
        let is_line_of_crash = self.is_crash && matches!(incident.kind, IncidentKind::Line(_));
        let is_same = self.what == incident.signature.what && self.is_of_restart == incident.signature.is_of_restart;
        self.process == incident.signature.process && (is_same || is_line_of_crash)
    }

    fn is_in_case_of(&self, other: &Self) -> bool {
        self.after == other.after || self.case.is_some() && self.case == other.case
    }
}

impl Conductor<'_> {
    /// Handles a forbidden line, or a crash, in the log of a suite's server.
    pub(in crate::run) fn handle_server_log_line(&mut self, now_ns: u64, node: usize, hit: ForbiddenMatch) {
        self.set_time(now_ns);
        if !hit.is_forbidden {
            return self.handle_forbidden_line(now_ns, node, hit);
        }
        match self.user_tests.suite.servers.get(&node) {
            Some(server) if server.is_provoked || server.has_provoked_child && hit.is_crash() => {}
            Some(_) => self.add_incident(node, IncidentKind::Line(Box::new(hit))),
            None => self.handle_forbidden_line(now_ns, node, hit),
        }
    }

    /// Handles the exit of a server that the suite has not signalled.
    pub(super) fn note_exit_of_server(&mut self, node: usize, status: String) {
        // A crash has already been reported, as `SuiteEvent::Crashed`.
        if !ProcessStatus::parse(&status).is_success() && crash_signal(&status).is_none() {
            self.add_incident(node, IncidentKind::Exit(status));
        }
    }

    pub(super) fn add_incident(&mut self, node: usize, kind: IncidentKind) {
        let suite = &self.user_tests.suite;
        let Some(server) = suite.servers.get(&node) else { return };
        let (what, is_crash) = match &kind {
            IncidentKind::Crash(status) => (status.clone(), true),
            IncidentKind::Exit(status) => (status.clone(), false),
            IncidentKind::Line(hit) => (hit.text.clone(), hit.is_crash()),
        };
        let after = suite.progress.lines.last().map(|case| case.name.clone());
        let is_of_restart = server.is_successor && matches!(kind, IncidentKind::Exit(_));
        let signature = Signature { process: server.process.clone(), what, is_crash, is_of_restart, after, case: None };

        // A server may give up because of another fault, or long after its start for reasons of its own.
        let is_recent = |since_ns: u64| self.now_ns - since_ns <= self.task.bound_ms * 1_000_000;
        let is_alone = !matches!(kind, IncidentKind::Exit(_)) || self.nemesis.is_undisturbed();
        let recovery = server.recovery.clone().filter(|(_, since_ns)| is_recent(*since_ns) && is_alone);
        let incident = Incident {
            node,
            kind,
            signature,
            case_of_server: server.case.clone(),
            recovery: recovery.map(|(cause, _)| cause),
        };

        let may_be_expected = self.is_in_control()
            || suite.control.as_ref().is_some_and(|control| control.is_cut_short())
            || suite.control.iter().flat_map(|control| &control.incidents).any(|earlier| earlier.is_like(&incident));
        // A disk fault excuses the incident now, and may not later.
        if !may_be_expected || self.nodes[node].impaired_by.is_some() {
            self.report_incident(incident);
        } else if suite.progress.incidents.len() < INCIDENTS_MAX {
            self.user_tests.suite.progress.incidents.push(incident);
        }
    }

    /// Decides on the incidents that have waited for the end of their case, or of the execution.
    pub(super) fn settle_incidents(&mut self, case: Option<&str>) {
        let is_control = self.is_in_control();
        let suite = &mut self.user_tests.suite;
        let has_lines = case.is_some()
            || !suite.progress.lines.is_empty()
            || suite.control.as_ref().is_some_and(|control| control.has_lines);
        let mut incidents = std::mem::take(&mut suite.progress.incidents);
        for Incident { signature, case_of_server, .. } in &mut incidents {
            signature.case = case.map(str::to_owned);
            if !has_lines {
                signature.after = case_of_server.clone();
                signature.case = case_of_server.clone();
            }
        }

        if is_control {
            // The user's own forbidden texts are violations in a control too, unless they come with a crash.
            let remembered = incidents
                .iter()
                .filter(|incident| incident.signature.is_crash || !matches!(incident.kind, IncidentKind::Line(_)));
            let room = INCIDENTS_MAX.saturating_sub(suite.progress.expected.len());
            suite.progress.expected.extend(remembered.take(room).map(|incident| incident.signature.clone()));
        }
        let is_missed = suite.control.as_ref().zip(case).is_some_and(|(control, case)| control.has_missed(case));
        let is_uncontrolled = is_missed && !suite.progress.is_asking;
        for incident in incidents {
            let expected = &mut self.user_tests.suite.progress.expected;
            let position = expected
                .iter()
                .position(|earlier| earlier.is_like(&incident) && earlier.is_in_case_of(&incident.signature));
            match position {
                None if is_uncontrolled && incident.signature.is_crash => {
                    let what = format!("a crash of {} in {}", incident.signature.process, case.unwrap_or_default());
                    self.user_tests.suite.progress.uncontrolled.get_or_insert(what);
                }
                None => self.report_incident(incident),
                // Without names of cases, all that is left to compare is the number of incidents.
                Some(at)
                    if !is_control
                        && !has_lines
                        && incident.signature.case.is_none()
                        && !matches!(incident.kind, IncidentKind::Line(_)) =>
                {
                    expected.remove(at);
                }
                Some(_) => {}
            }
        }
    }

    fn report_incident(&mut self, Incident { node, kind, signature, recovery, .. }: Incident) {
        let mut value = json!({ "process": signature.process, "status": signature.what });
        match (kind, &recovery) {
            (IncidentKind::Line(hit), _) => {
                self.handle_forbidden_line(self.now_ns, node, *hit);
                if let Some(RecoveryCause::PowerFailure(files)) = recovery {
                    self.note_loss(&format!("{} logged a forbidden line", signature.process), &files);
                }
                return;
            }
            (IncidentKind::Exit(status), None) => {
                let note = format!(
                    "{} exited by itself ({status}); that is no violation, since suites start servers that must fail",
                    signature.process
                );
                return self.note_once(note);
            }
            _ => {}
        }

        if let Some(fault) = self.disk_excuse(node) {
            self.note_once(format!(
                "{} stopped ({}) after {fault}; a server may do so",
                signature.process, signature.what
            ));
        }
        match recovery {
            Some(RecoveryCause::PowerFailure(files)) => {
                value["after"] = "power-failure".into();
                value["lost"] = files.into();
            }
            Some(RecoveryCause::Fault) => value["after"] = "fault".into(),
            None => {}
        }
        if let Some(case) = signature.case {
            value["case"] = case.into();
        }
        self.recorder.node(self.name(node), "server-failure", &value);
    }
}
