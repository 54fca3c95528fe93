//! What the tests of a run's parts lend them in place of a conductor.

use serde_json::{Value, json};
use temblor_checkers::header::Header;
use temblor_workloads::plan::Plan;

use super::conductor::Task;
use super::nodes::Nodes;
use super::nodes::state::Stage;
use super::outcome::{CommandStatus, Outcome};
use super::outputs::Outputs;
use super::phases::Phase;
use super::phases::obligations::Obligations;
use super::recorder::Recorder;
use super::requests::{self, EndProgress};
use super::schedule::Schedule;
use super::state::Run;

pub(super) const MS: u64 = 1_000_000;

/// A real system in its main phase, with the ready nodes n1 and n2 and a second to settle.
pub(super) struct Fixture {
    pub run: Run<'static>,
    pub nodes: Nodes,
    pub out: Outputs,
    pub obligations: Obligations,
    pub schedule: Schedule,
    pub notices: Vec<requests::Notice>,
}

impl Fixture {
    pub(super) fn new() -> Self {
        Self::with_plan(Plan::default())
    }

    /// A fixture for this plan, whose nodes are replaced.
    pub(crate) fn with_plan(plan: Plan) -> Self {
        let plan =
            Box::leak(Box::new(Plan { nodes: vec!["n1".to_owned(), "n2".to_owned()], length_us: 1_000_000, ..plan }));
        let header = json!({ "format": 1, "system": "own", "nodes": plan.nodes, "crashes": "recover", "faulty_max": 1,
                             "ok": "taken", "promises": { "linearizable": "always" }, "settle_us": 1_000_000 });
        let header: &Header = Box::leak(Box::new(serde_json::from_value(header).unwrap()));

        let mut run = Run::new(Task { plan, header, bound_ms: 1_000, init_timeout_us: 1_000_000, is_real: true });
        run.phases.current = Phase::Main(1_000 * MS);
        let mut nodes = Nodes::new(2, &run.layout);
        for node in nodes.iter_mut() {
            node.begin(0);
            node.stage = Stage::Ready;
        }

        let out = Outputs::new(Recorder::begin(None, 0, header).unwrap());
        Self { run, nodes, out, obligations: Obligations::new(2), schedule: Schedule::default(), notices: Vec::new() }
    }

    pub(crate) fn for_requests(&mut self) -> requests::Context<'_> {
        requests::Context {
            run: &self.run,
            end_progress: EndProgress::default(),
            nodes: &mut self.nodes,
            obligations: &mut self.obligations,
            schedule: &mut self.schedule,
            out: &mut self.out,
            notices: &mut self.notices,
        }
    }

    /// The types and names of the ops after the header: `invoke read, ok read`.
    pub(crate) fn into_ops(self) -> String {
        let history = String::from_utf8(self.out.recorder.finish().unwrap()).unwrap();
        let ops = history.lines().skip(1).map(|line| line.parse::<Value>().unwrap());
        Vec::from_iter(ops.map(|op| format!("{} {}", op["type"], op["f"]).replace('"', ""))).join(", ")
    }
}

/// The outcome of a command that has ended with this status and this output.
pub(super) fn ran(status: &str, output: &str) -> Outcome {
    Outcome::Ran { status: CommandStatus::parse(status), output: output.to_owned() }
}
