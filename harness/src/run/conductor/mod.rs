//! The conductor: routes each input to the parts of a run, and takes the run from phase to phase.
//!
//! A run starts the nodes, plays the main phase, heals all faults, drains, and makes its final reads. The executor
//! gives the conductor inputs and the time, and carries out its commands.
//!
//! Each input is handled completely: it is recorded, and its consequences (a request, a signal) become commands, which
//! the executor gets once the record is written. So an `invoke` is always in the history before its request leaves.
//!
//! Only this folder sees all parts, and only it changes the phase. A part owns its state, and its methods name what
//! else they borrow. It reports back by its result, or by notices (`lending.rs`).

mod closing;
mod comparisons;
mod continuation;
mod demand;
mod drain;
mod faults;
mod lending;
mod main_phase;
mod nodes;
mod phases;
mod queries;
mod routing;
mod scripts;
mod start;
#[cfg(test)]
mod tests;
mod timers;

use std::collections::BTreeSet;

use temblor_checkers::guarantees::Guarantees;
use temblor_checkers::header::Header;
use temblor_workloads::plan::Plan;
use temblor_workloads::setting::Setting;

use super::connections::Connections;
use super::coverage::behaviours::Coverage;
use super::coverage::reached::Reached;
use super::inputs::TimedInput;
use super::lateness::Lateness;
use super::machine_commands::CommandTimers;
use super::nemesis::Nemesis;
use super::nodes::Nodes;
use super::outputs::Outputs;
use super::phases::Checks;
use super::phases::extension::Extension;
use super::phases::faulty_nodes::FaultyNodes;
use super::phases::lag::LagSamples;
use super::phases::obligations::Obligations;
use super::phases::readiness::Readiness;
use super::phases::replicas::Replicas;
use super::phases::scenes::Scenes;
use super::phases::setup::Startup;
use super::phases::warm_up::WarmUp;
use super::recorder::Recorder;
use super::requests::{self, Requests};
use super::schedule::Schedule;
use super::scripts::Scripts;
use super::state::Run;
use super::triggers::Triggers;
use super::user_tests::UserTests;
use super::user_tests::background::Background;
use super::user_tests::suite::Suite;
use crate::systems::daemons::Layout;

/// The settings of a run.
#[derive(Clone, Copy, Debug)]
pub struct Task<'a> {
    /// The operations and faults to run.
    pub plan: &'a Plan,
    /// The first line of the history.
    pub header: &'a Header,
    /// The time that the system may take to settle after the heal, and so the longest drain, in ms.
    pub bound_ms: u64,
    /// How long a node may take to answer `init`, its first request, in us.
    pub init_timeout_us: u64,
    /// Whether the nodes are a real system, whose servers don't report what their replicas hold.
    pub is_real: bool,
}

/// The state of one run.
pub struct Conductor<'a> {
    /// The time, the settings and the phase.
    run: Run<'a>,
    /// The history, the commands and the notes so far.
    out: Outputs,
    nodes: Nodes,
    nemesis: Nemesis,
    requests: Requests,
    user_tests: UserTests,
    background: Background,
    suite: Suite,
    scripts: Scripts,

    schedule: Schedule,
    triggers: Triggers,
    command_timers: CommandTimers,

    startup: Startup,
    readiness: Readiness,
    /// What the logs have shown before the faults.
    warm_up: WarmUp,
    lag_samples: LagSamples,
    scenes: Scenes,
    extension: Extension,
    faulty: FaultyNodes,
    obligations: Obligations,
    checks: Checks,
    replicas: Replicas,

    connections: Connections,
    reached: Reached,
    coverage: Coverage,

    /// Empty between two calls of the requests. It is kept to spare each request an allocation.
    request_notices: Vec<requests::Notice>,
    /// The executor's inputs so far, if the run records them.
    input_log: Option<Vec<TimedInput>>,
    /// What `into_parts` returns besides the history, as far as no part has it.
    report: Report,
}

/// The facts about a run, except for its history.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Report {
    /// Notes for the user.
    pub notes: Vec<String>,
    /// The one among them which says that most requests failed, if there is one.
    pub error_note: Option<String>,
    /// Whether the run ended before the drain was over.
    pub aborted: bool,
    /// When the main phase began, in ns.
    pub main_phase_ns: u64,
    /// How far the harness or the nodes lagged during the drain.
    pub lateness: Lateness,
    /// Why the run failed to start, if it did.
    pub failure: Option<String>,
}

impl<'a> Conductor<'a> {
    /// Creates the conductor of a run that has not started yet.
    pub fn new(task: Task<'a>, mut recorder: Recorder) -> Self {
        // Only runs of real systems track which faults have had an effect.
        recorder.effective_faults = task.is_real.then(BTreeSet::new);
        let run = Run::new(task);
        let count = task.plan.nodes.len();

        Self {
            nodes: Nodes::new(count, &run.layout),
            requests: Requests::new(&run),
            run,
            out: Outputs::new(recorder),
            obligations: Obligations::new(count).promised_by(task.header),
            nemesis: Nemesis::default(),
            user_tests: UserTests::default(),
            background: Background::default(),
            suite: Suite::default(),
            scripts: Scripts::default(),
            schedule: Schedule::default(),
            triggers: Triggers::default(),
            command_timers: CommandTimers::default(),
            startup: Startup::default(),
            readiness: Readiness::default(),
            warm_up: WarmUp::default(),
            lag_samples: LagSamples::default(),
            scenes: Scenes::default(),
            extension: Extension::default(),
            faulty: FaultyNodes::default(),
            checks: Checks::default(),
            replicas: Replicas::default(),
            connections: Connections::default(),
            reached: Reached::default(),
            coverage: Coverage::default(),
            report: Report::default(),
            request_notices: Vec::new(),
            input_log: None,
        }
    }

    /// Sets the roles, set-up steps and tests of the cluster, and what the system guarantees.
    pub(crate) fn with_system(self, layout: Layout, guarantees: Guarantees) -> Self {
        Self { nodes: Nodes::new(self.nodes.len(), &layout), run: Run { layout, guarantees, ..self.run }, ..self }
    }

    /// Lets scripts ask for the faults that this system allows.
    pub(crate) fn accepting_scripts(mut self, setting: Setting, has_clocks: bool) -> Self {
        self.scripts = Scripts::new(self.run.task.plan, setting, has_clocks);
        self
    }

    /// Writes the whole history so far. Returns whether that succeeded.
    pub fn flush(&mut self) -> bool {
        self.out.recorder.flush();
        self.out.recorder.failure().is_none()
    }

    /// Ends the run. Returns the history and the other facts.
    pub fn into_parts(mut self) -> (Recorder, Report) {
        self.nodes.note_restarts(&self.run, &mut self.out);
        let report = Report {
            notes: self.out.notes,
            error_note: self.requests.error_note,
            main_phase_ns: self.run.phases.main_phase_ns,
            ..self.report
        };
        (self.out.recorder, report)
    }

    fn set_time(&mut self, now_ns: u64) {
        self.run.now_ns = now_ns;
        self.out.recorder.set_time(now_ns);
    }
}
