//! Decides which crashes, exits and forbidden lines of a suite's servers are violations.
//!
//! Suites crash servers on purpose, and start some that have to fail. So an [`Incident`] is expected if the control had
//! the same one in the same case. Runners name a case when it ends, and the decision may have to wait for that.
//!
//! `add_incident` reports an incident at once, or queues it. `decide_incidents` handles the queue when a case or the
//! execution ends.

use serde::Serialize;
use serde_json::json;
use temblor_checkers::status::ProcessStatus;

use super::cases::note_loss;
use super::{RecoveryCause, Suite};
use crate::run::nemesis::Nemesis;
use crate::run::nodes::Nodes;
use crate::run::outputs::Outputs;
use crate::run::state::Run;
use crate::systems::daemons::ForbiddenMatch;

/// The most incidents that wait, and that a control remembers.
const INCIDENTS_MAX: usize = 1_000;

#[derive(Debug)]
pub(super) enum IncidentKind {
    /// A process has died with this status.
    Crash(ProcessStatus),
    /// A server has exited with this plain code.
    Exit(ProcessStatus),
    /// A server has logged a forbidden line.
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
    /// The case that ended before the incident.
    after: Option<String>,
    /// The incident's own case. An execution that is cut off has no name for its last one.
    case: Option<String>,
}

impl Signature {
    /// Whether this incident of the control could explain another, whichever cases they happened in.
    fn could_explain(&self, incident: &Incident) -> bool {
        // A server that is made to crash may log anything on its way.
        let is_line_of_crash = self.is_crash && matches!(incident.kind, IncidentKind::Line(_));
        let is_same = self.what == incident.signature.what && self.is_of_restart == incident.signature.is_of_restart;
        self.process == incident.signature.process && (is_same || is_line_of_crash)
    }

    /// Whether two incidents happened in the same case.
    fn is_in_case_of(&self, other: &Self) -> bool {
        self.after == other.after || self.case.is_some() && self.case == other.case
    }
}

impl Suite {
    /// Handles a forbidden line in the log of a suite's server.
    pub(crate) fn handle_server_log_line(
        &mut self,
        node: usize,
        found: ForbiddenMatch,
        run: &Run<'_>,
        nodes: &mut Nodes,
        nemesis: &Nemesis,
        out: &mut Outputs,
    ) {
        let server = &self.servers[&node];
        let is_provoked = server.is_crashed_by_suite || server.has_child_crashed_by_suite && found.is_crash();
        if !is_provoked {
            self.add_incident(node, IncidentKind::Line(Box::new(found)), run, nodes, nemesis, out);
        }
    }

    /// Handles the exit of a server that the suite has not signalled.
    pub(super) fn note_exit_of_server(
        &mut self,
        node: usize,
        status: ProcessStatus,
        run: &Run<'_>,
        nodes: &mut Nodes,
        nemesis: &Nemesis,
        out: &mut Outputs,
    ) {
        // A crash has already been reported, as `SuiteEvent::Crashed`.
        if !status.is_success() && status.crash_signal().is_none() {
            self.add_incident(node, IncidentKind::Exit(status), run, nodes, nemesis, out);
        }
    }

    /// Reports an incident, or queues it until its case ends if the control may have had the same one.
    pub(super) fn add_incident(
        &mut self,
        node: usize,
        kind: IncidentKind,
        run: &Run<'_>,
        nodes: &mut Nodes,
        nemesis: &Nemesis,
        out: &mut Outputs,
    ) {
        let Some(server) = self.servers.get(&node) else { return };
        let (what, is_crash) = match &kind {
            IncidentKind::Crash(status) => (status.to_string(), true),
            IncidentKind::Exit(status) => (status.to_string(), false),
            IncidentKind::Line(found) => (found.text.clone(), found.is_crash()),
        };
        let after = self.current.ended_cases.last().map(|case| case.name.clone());
        let is_of_restart = server.reuses_folder && matches!(kind, IncidentKind::Exit(_));
        let signature = Signature { process: server.process.clone(), what, is_crash, is_of_restart, after, case: None };

        // A server may give up because of another fault, or long after its start for reasons of its own.
        let is_recent = |since_ns: u64| run.now_ns - since_ns <= run.task.settle_ns();
        let has_no_other_cause = !matches!(kind, IncidentKind::Exit(_)) || nemesis.is_undisturbed();
        let recovery = server.recovery.clone().filter(|(_, since_ns)| is_recent(*since_ns) && has_no_other_cause);
        let incident = Incident {
            node,
            kind,
            signature,
            case_of_server: server.case.clone(),
            recovery: recovery.map(|(cause, _)| cause),
        };

        let may_be_expected = self.is_control_pending(run)
            || self.control.as_ref().is_some_and(|control| control.is_cut_short())
            || self.control.iter().flat_map(|control| &control.incidents).any(|known| known.could_explain(&incident));
        // A disk fault excuses the incident now, and may not later.
        if !may_be_expected || nodes[node].impaired_by.is_some() {
            report_incident(incident, run, nodes, nemesis, out);
        } else if self.current.queued_incidents.len() < INCIDENTS_MAX {
            self.current.queued_incidents.push(incident);
        }
    }

    /// Decides on the incidents that have waited for the end of their case, or of the execution.
    pub(crate) fn decide_incidents(
        &mut self,
        case: Option<&str>,
        run: &Run<'_>,
        nodes: &mut Nodes,
        nemesis: &Nemesis,
        out: &mut Outputs,
    ) {
        let is_control = self.is_control_pending(run);
        let reports_case_ends = case.is_some()
            || !self.current.ended_cases.is_empty()
            || self.control.as_ref().is_some_and(|control| control.reports_case_ends);

        // Give each incident the name of its case: from the suite's output, or else the case that started the server.
        let mut incidents = std::mem::take(&mut self.current.queued_incidents);
        for Incident { signature, case_of_server, .. } in &mut incidents {
            signature.case = case.map(str::to_owned);
            if !reports_case_ends {
                signature.after = case_of_server.clone();
                signature.case = case_of_server.clone();
            }
        }

        if is_control {
            // The user's own forbidden texts are violations in a control too, unless they come with a crash.
            let remembered = incidents
                .iter()
                .filter(|incident| incident.signature.is_crash || !matches!(incident.kind, IncidentKind::Line(_)));
            let room = INCIDENTS_MAX.saturating_sub(self.current.expected_incidents.len());
            self.current.expected_incidents.extend(remembered.take(room).map(|incident| incident.signature.clone()));
        }

        // Report the incidents for which the control has no match. A crash in a case that the control never reached
        // only casts doubt.
        let is_beyond_control =
            self.control.as_ref().zip(case).is_some_and(|(control, case)| control.ended_before(case));
        let is_unverifiable = is_beyond_control && !self.current.is_case_requesting;
        for incident in incidents {
            let expected = &mut self.current.expected_incidents;
            let position = expected
                .iter()
                .position(|known| known.could_explain(&incident) && known.is_in_case_of(&incident.signature));
            match position {
                None if is_unverifiable && incident.signature.is_crash => {
                    let what = format!("a crash of {} in {}", incident.signature.process, case.unwrap_or_default());
                    self.current.unverified_incident.get_or_insert(what);
                }
                None => report_incident(incident, run, nodes, nemesis, out),
                // Without names of cases, all that is left to compare is the number of incidents.
                Some(at)
                    if !is_control
                        && !reports_case_ends
                        && incident.signature.case.is_none()
                        && !matches!(incident.kind, IncidentKind::Line(_)) =>
                {
                    expected.remove(at);
                }
                Some(_) => {}
            }
        }
    }
}

/// Records an incident that the control does not explain. A plain exit only earns a note, unless the server was
/// recovering.
fn report_incident(
    Incident { node, kind, signature, recovery, .. }: Incident,
    run: &Run<'_>,
    nodes: &mut Nodes,
    nemesis: &Nemesis,
    out: &mut Outputs,
) {
    let mut value = json!({ "process": signature.process, "status": signature.what });
    match (kind, &recovery) {
        (IncidentKind::Line(found), _) => {
            nodes.handle_forbidden_line(node, *found, run, nemesis, out);
            if let Some(RecoveryCause::PowerFailure(files)) = recovery {
                note_loss(&format!("{} logged a forbidden line", signature.process), &files, out);
            }
            return;
        }
        (IncidentKind::Exit(status), None) => {
            let note = format!(
                "{} exited by itself ({status}); that is no violation, since suites start servers that must fail",
                signature.process
            );
            return out.note_once(note);
        }
        _ => {}
    }

    if let Some(fault) = nodes.excusing_disk_fault(node) {
        out.note_once(format!("{} stopped ({}) after {fault}; a server may do so", signature.process, signature.what));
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
    out.recorder.node(run.name(node), "server-failure", &value);
}
