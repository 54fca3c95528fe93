//! Runs a generated plan on a [`Cluster`] in virtual time, under the rules for real systems. The only faults are added kills.

use std::collections::BTreeMap;

use anyhow::Result;
use serde_json::{Value, json};
use temblor::internal::{
    Answer, Command, Conductor, Executor, Exit, Input, Lateness, NodeOutput, OutgoingRequest, Recorder, Reply, System,
    SystemArgs, Task, WishArgs, drawn,
};
use temblor_checkers::check::check;
use temblor_checkers::options::Options;
use temblor_checkers::status::ProcessStatus;
use temblor_workloads::chance::mix;
use temblor_workloads::plan::Plan;

use super::cluster::{Cluster, Placement};
use super::damage::{Damage, Entry};

/// The length of the main phase, and the time in which the damage comes, in us.
const LENGTH_US: u64 = 4_000_000;
const DAMAGE_US: std::ops::Range<u64> = 1_000_000..2_000_000;
/// The primary crashes so long after the damaged backup, and stays down for so long, in us.
const FAILOVER_AFTER_US: u64 = 1_000_000;
const PRIMARY_DOWN_US: u64 = 500_000;
/// The times of a node's start, and of a request or a reply on its way, in ns.
const START_NS: u64 = 150_000_000;
const LATENCY_NS: std::ops::Range<u64> = 100_000..1_500_000;

/// A described system with one workload.
pub(crate) struct Subject {
    workload: String,
    system: System,
}

/// The result of a run.
pub(crate) struct Trial {
    /// Whether the damage changed acknowledged data.
    pub is_damaged: bool,
    pub exit: Exit,
    pub history: String,
}

/// What happens at some time.
enum Due {
    Event(Input),
    Ready(usize),
    Request(usize, OutgoingRequest),
    Reply(usize, Answer),
}

impl Subject {
    pub(crate) fn new(workload: &str, promises: &str) -> Result<Self> {
        let file = tempfile::Builder::new().suffix(".toml").tempfile()?;
        let promises = Vec::from_iter(promises.split(','));
        let supports: &[&str] = if workload == "lin-kv" { &["delete"] } else { &[] };
        let description = format!(
            "format = 1\nabout = 'a store'\nmodel = {{ settle = '3s', patience = '100ms' }}\npromises.{workload} = {promises:?}\n\
             adapter = {{ asks = ['{workload}'], command = ['true'], supports = {supports:?} }}"
        );
        std::fs::write(&file, description)?;
        let args = SystemArgs { algorithm: file.path().display().to_string(), over: None, fanout: None, http: false };
        Ok(Self { workload: workload.to_owned(), system: System::find(&args, None)? })
    }

    /// A generated plan without faults, to which the kills of this placement were added.
    pub(crate) fn plan(&self, placement: Placement, seed: u64) -> Result<Plan> {
        let wishes = WishArgs {
            nemesis: vec!["none".to_owned()],
            time_limit: Some(LENGTH_US),
            nodes: Some(placement.nodes() as u16),
            rate: 50,
            ..WishArgs::default()
        };
        let mut plan = drawn(&self.system, &wishes, Executor::Processes, seed)?;
        let at_us = within(DAMAGE_US, mix(seed, &[]));
        let mut kills = Vec::from_iter(placement.victims().map(|node| (node, at_us, 20_000)));
        kills.extend((placement == Placement::Failover).then_some((0, at_us + FAILOVER_AFTER_US, PRIMARY_DOWN_US)));
        for ((node, at_us, for_us), id) in kills.into_iter().zip(1..) {
            let kill = json!({ "kill": { "node": plan.nodes[node] } });
            let fault = json!({ "id": id, "when": { "at_us": at_us }, "for_us": for_us, "fault": kill });
            plan.faults.push(serde_json::from_value(fault)?);
        }
        // The size of a value makes no difference here. The smallest is its number and a colon.
        plan.bodies.values_mut().flat_map(batch_values).for_each(|size| *size = 1.into());
        Ok(plan)
    }

    pub(crate) fn run(&self, plan: &Plan, placement: Placement, damage: Damage) -> Result<Trial> {
        let header = self.system.header(plan)?;
        let bound_ms = self.system.bound_ms(plan);
        let task = Task { plan, header: &header, bound_ms, init_timeout_us: 10_000_000, is_real: true };
        let mut conductor = Conductor::new(task, Recorder::begin(None, 0, &header)?);
        let cluster = Cluster::new(&self.workload, placement, damage, mix(plan.seed, &[1]));
        let ready_ns = vec![0; plan.nodes.len()];
        let mut world = World { plan, cluster, now_ns: 0, due: BTreeMap::new(), count: 0, ready_ns };
        conductor.apply(0, Input::Begin);
        while !conductor.is_over() {
            while conductor.wake(world.now_ns) {}
            conductor.commands().into_iter().for_each(|command| world.obey(command));
            let next_ns = conductor.next_ns().unwrap_or(u64::MAX).min(conductor.look_ns()).max(world.now_ns);
            if let Some(first) = world.due.first_entry().filter(|first| first.key().0 <= next_ns) {
                let ((at_ns, _), due) = first.remove_entry();
                world.now_ns = at_ns;
                if let Some(input) = world.happen(due) {
                    conductor.apply(at_ns, input);
                }
            } else {
                world.now_ns = next_ns;
                conductor.look(next_ns);
            }
        }
        let history = conductor.into_parts().0.finish()?;
        let exit = Exit::from(&check(|| Ok(history.as_slice()), &Options::default())?);
        Ok(Trial { is_damaged: world.cluster.is_damaged, exit, history: String::from_utf8(history)? })
    }
}

/// The cluster with its clock and its network.
struct World<'a> {
    plan: &'a Plan,
    cluster: Cluster<'a>,
    now_ns: u64,
    /// By time, and then in the order of `count`.
    due: BTreeMap<(u64, u64), Due>,
    count: u64,
    /// When each node gets ready. Requests pile up until then.
    ready_ns: Vec<u64>,
}

impl World<'_> {
    /// Schedules something for one latency after this time.
    fn schedule(&mut self, from_ns: u64, due: Due) {
        self.count += 1;
        self.due.insert((from_ns + within(LATENCY_NS, mix(self.plan.seed, &[self.count])), self.count), due);
    }

    fn obey(&mut self, command: Command) {
        let now_ns = self.now_ns;
        match command {
            Command::Start { node, .. } => {
                self.ready_ns[node] = now_ns + START_NS;
                self.schedule(now_ns, Due::Event(Input::Started(node)));
                self.schedule(now_ns + START_NS - LATENCY_NS.end, Due::Ready(node));
            }
            Command::Kill(node) => {
                self.due.retain(
                    |_, due| !matches!(due, Due::Ready(at) | Due::Request(at, _) | Due::Reply(at, _) if *at == node),
                );
                self.cluster.crash(node, now_ns);
                self.schedule(now_ns, Due::Event(Input::Exited { node, status: ProcessStatus::KILLED, why: None }));
            }
            Command::SendRequest { node, request } => {
                self.schedule(now_ns.max(self.ready_ns[node]), Due::Request(node, request))
            }
            Command::MeasureLag => self.schedule(now_ns, Due::Event(Input::LagMeasured(Lateness::default()))),
            Command::ResetLag | Command::ExplainMisbehaviour { .. } => {}
            other => panic!("these plans never lead to {other:?}"),
        }
    }

    /// The event for the conductor, if there is one.
    fn happen(&mut self, due: Due) -> Option<Input> {
        match due {
            Due::Event(event) => Some(event),
            Due::Ready(node) => {
                self.cluster.recover(node, self.now_ns);
                Some(Input::Ready { node, reports_syncs: false })
            }
            Due::Request(node, OutgoingRequest { client, msg_id, asked }) => {
                let mut body = Value::Object(asked.message_in(self.plan, msg_id));
                batch_values(&mut body).for_each(|value| *value = format!("{value}:").into());
                let entry = Entry { body, at_ns: self.now_ns, request: msg_id };
                let reply = match self.cluster.serve(node, entry, asked.is_read()) {
                    Ok(fields) => Reply::Told(asked.reply().to_owned(), fields),
                    Err(code) => Reply::Refused(code, String::new()),
                };
                self.schedule(self.now_ns, Due::Reply(node, Answer { client, in_reply_to: msg_id, reply }));
                None
            }
            Due::Reply(node, answer) => {
                self.cluster.acknowledge(answer.in_reply_to);
                Some(Input::Output { node, output: NodeOutput::Answer(answer) })
            }
        }
    }
}

/// The values that a batch puts.
fn batch_values(body: &mut Value) -> impl Iterator<Item = &mut Value> {
    let writes = body.get_mut("writes").and_then(Value::as_array_mut).into_iter().flatten();
    writes.map(|write| &mut write[1]).filter(|value| !value.is_null())
}

fn within(range: std::ops::Range<u64>, chance: u64) -> u64 {
    range.start + chance % (range.end - range.start)
}
