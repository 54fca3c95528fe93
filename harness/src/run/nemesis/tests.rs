//! Tests of each family of faults, without a conductor or an executor. A [`Rig`] holds what a [`Context`] borrows.

mod crashes;
mod machines;
mod network;
mod operators;
mod pauses;

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::io::{self, Write};
use std::rc::Rc;

use serde_json::{Value, json};
use temblor_checkers::header::Header;
use temblor_checkers::status::ProcessStatus;
use temblor_workloads::plan::{Fault, Plan};

use super::context::{Context, Notice};
use super::{Nemesis, NodeExit};
use crate::run::commands::{Command, Outbox};
use crate::run::conductor::Task;
use crate::run::inputs::Input;
use crate::run::machine_commands::CommandTimers;
use crate::run::nodes::Nodes;
use crate::run::nodes::state::Stage;
use crate::run::outcome::{CommandStatus, Outcome};
use crate::run::recorder::Recorder;
use crate::run::requests::clients::Clients;
use crate::run::schedule::{Schedule, ScheduleEntry};
use crate::run::scripts::Scripts;
use crate::run::state::Run;
use crate::run::triggers::Triggers;
use crate::systems::daemons::Layout;

/// A nemesis with three ready nodes. Its faults get the ids 1, 2, and so on, and events go to the first one.
struct Rig {
    nemesis: Nemesis,
    now_ns: u64,
    plan: Plan,
    header: Header,
    layout: Layout,
    nodes: Nodes,
    recorder: Recorder,
    history: SharedBuffer,
    outbox: Outbox,
    schedule: Schedule,
    notices: Vec<Notice>,
}

#[derive(Clone, Default)]
struct SharedBuffer(Rc<RefCell<Vec<u8>>>);

impl Write for SharedBuffer {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.borrow_mut().write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Something that happens to a fault.
type Step = fn(&mut Rig);

impl Rig {
    fn new() -> Self {
        let nodes = ["n1", "n2", "n3"].map(str::to_owned).to_vec();
        let header = json!({
            "format": 1, "system": "rig", "nodes": nodes, "ok": "taken", "promises": {},
            "crashes": "recover", "faulty_max": 1, "disk": "ext4",
        });
        let header = serde_json::from_value(header).unwrap();
        let history = SharedBuffer::default();
        let recorder = Recorder::begin(Some(Box::new(history.clone())), 0, &header).unwrap();
        history.0.take();

        let mut layout = Layout::uniform(3);
        layout.roles[0].has_ready = true;
        layout.roles[0].adds = true;
        layout.roles[0].promotes = true;
        let mut states = Nodes::new(3, &layout);
        for node in states.iter_mut() {
            node.incarnation = 1;
            node.stage = Stage::Ready;
        }
        Self {
            nemesis: Nemesis::default(),
            now_ns: 0,
            plan: Plan { nodes, ..Plan::default() },
            header,
            layout,
            nodes: states,
            recorder,
            history,
            outbox: Outbox::default(),
            schedule: Schedule::default(),
            notices: Vec::new(),
        }
    }

    /// A rig with one fault, which has taken these steps. Its ops and orders so far are forgotten.
    fn after(fault: &Value, steps: &[Step]) -> Self {
        let mut rig = Self::new();
        rig.inject(fault);
        steps.iter().for_each(|step| step(&mut rig));
        rig.ops();
        rig.orders();
        rig
    }

    fn call<T>(&mut self, call: impl FnOnce(&mut Nemesis, &mut Context<'_>) -> T) -> T {
        let task = Task { plan: &self.plan, header: &self.header, bound_ms: 1_000, init_timeout_us: 0, is_real: true };
        let mut run = Run { now_ns: self.now_ns, layout: self.layout.clone(), ..Run::new(task) };
        run.guarantees.recovers_from = vec!["disk-full".to_owned()];
        let mut cx = Context {
            now_ns: self.now_ns,
            are_faults_paused: false,
            last_write: 0,
            run: &run,
            clients: &Clients::default(),
            scripts: &Scripts::default(),
            nodes: &mut self.nodes,
            recorder: &mut self.recorder,
            outbox: &mut self.outbox,
            schedule: &mut self.schedule,
            triggers: &mut Triggers::default(),
            command_timers: &mut CommandTimers::default(),
            notices: Vec::new(),
        };
        let result = call(&mut self.nemesis, &mut cx);
        self.notices.extend(cx.notices);
        result
    }

    /// Adds a fault to the plan, from its `fault` or from all its fields except `id` and `when`.
    fn plan(&mut self, fields: &Value) -> Fault {
        let mut fault = if fields.get("fault").is_some() { fields.clone() } else { json!({ "fault": fields }) };
        fault["id"] = (self.plan.faults.len() + 1).into();
        fault["when"]["at_us"] = 0.into();
        let fault: Fault = serde_json::from_value(fault).unwrap();
        self.plan.faults.push(fault.clone());
        fault
    }

    fn inject(&mut self, fields: &Value) {
        let fault = self.plan(fields);
        self.call(|nemesis, cx| nemesis.inject(&fault, cx));
    }

    fn heal(&mut self) {
        self.call(|nemesis, cx| nemesis.heal(1, cx));
    }

    fn event(&mut self, event: Input) {
        self.call(|nemesis, cx| nemesis.on_event(1, &event, cx));
    }

    fn outcome(&mut self, outcome: Outcome) {
        self.call(|nemesis, cx| nemesis.on_outcome(1, &outcome, cx));
    }

    /// The running command exits with 0.
    fn succeed(&mut self) {
        self.outcome(Outcome::Ran { status: CommandStatus::SUCCESS, output: String::new() });
    }

    /// The files of n1 are damaged or erased.
    fn damage(&mut self) {
        self.event(Input::FilesDamaged {
            fault: 1,
            node: 0,
            files: vec![json!({ "file": "log" })],
            synced: BTreeMap::new(),
        });
    }

    /// Lets time pass until the next timer.
    fn tick(&mut self) {
        self.now_ns = self.schedule.next_ns().expect("a timer is set");
        match self.schedule.pop(self.now_ns) {
            Some(ScheduleEntry::HealFault(id)) => self.call(|nemesis, cx| nemesis.heal(id, cx)),
            Some(ScheduleEntry::Turn(id)) => self.call(|nemesis, cx| nemesis.on_timer(id, cx)),
            other => panic!("faults set no {other:?}"),
        }
    }

    /// n1 gets ready.
    fn ready(&mut self) {
        self.nodes[0].stage = Stage::Ready;
        self.call(|nemesis, cx| nemesis.on_node_ready(0, cx));
    }

    /// n1 exits.
    fn exit(&mut self) {
        self.exit_of(0);
    }

    /// A node exits: of a kill if one was ordered, and otherwise by itself.
    fn exit_of(&mut self, node: usize) {
        self.nodes[node].stage = Stage::Down;
        let killed_by = self.nodes[node].killed_by.take();
        self.call(|nemesis, cx| {
            let (status, daemon_killed_by) = match killed_by {
                Some(_) => (ProcessStatus::KILLED, None),
                None => (ProcessStatus::Code(1), nemesis.blame_killed_daemon(node, cx)),
            };
            let exit = NodeExit { node, status, how: &status.to_string(), killed_by, daemon_killed_by };
            nemesis.on_node_exit(&exit, cx);
            nemesis.after_node_exit(&exit, cx);
        });
    }

    /// The lines of the history since the last look at it.
    fn lines(&mut self) -> Vec<Value> {
        self.recorder.flush();
        String::from_utf8(self.history.0.take()).unwrap().lines().map(|line| line.parse().unwrap()).collect()
    }

    /// The types and names of those lines: `invoke kill, ok kill`.
    fn ops(&mut self) -> String {
        let ops = self.lines().into_iter().map(|op| format!("{} {}", op["type"], op["f"]).replace('"', ""));
        Vec::from_iter(ops).join(", ")
    }

    /// The orders since the last look at them.
    fn orders(&mut self) -> Vec<Command> {
        self.outbox.take()
    }
}
