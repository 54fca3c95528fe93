//! The Rust API that the user docs show or name, used from another crate. This file has to compile unchanged.
//!
//! Structs that may gain fields are only read, or built with `..`.

use std::process::ExitCode;
use std::time::Duration;

use temblor::Check;
use temblor::node::id::NodeId;
use temblor::testing::{self, Executor, Explored, Passed};
use temblor_checkers::check::{CheckError, check};
use temblor_checkers::options::Options;
use temblor_checkers::verdict::{Outcome, PropertyVerdict, Verdict, Witness};
use temblor_node::layer::{Context, Layer, To};
use temblor_node::layers::eager::Eager;
use temblor_node::layers::reliable_links::ReliableLinks;
use temblor_node::packet::{Key, Packet, Payload};
use temblor_workloads::plan::Plan;

/// Of these items only the path is promised.
#[expect(unused_imports, reason = "an import proves that its path exists")]
mod named {
    use temblor_checkers::foreign::{ImportError, Imported, Reading, Settings, Skipped, import};
    use temblor_checkers::table::CHECKERS;
    use temblor_node::algorithms::ALGORITHMS;
    use temblor_node::layers::best_effort::BestEffort;
    use temblor_node::layers::causal::Causal;
    use temblor_node::layers::eager_uniform::EagerUniform;
    use temblor_node::layers::fifo::Fifo;
    use temblor_node::layers::fifo_links::FifoLinks;
    use temblor_node::layers::gossip::Gossip;
    use temblor_node::layers::lamport_order::LamportOrder;
    use temblor_node::layers::sequencer::Sequencer;
    use temblor_workloads::draw::{Wishes, draw};
    use temblor_workloads::faults::FAULTS;
    use temblor_workloads::setting::Setting;
    use temblor_workloads::workloads::WORKLOADS;
}

// What needs a program or a description is only compiled.
type Layers = Vec<Box<dyn Layer>>;
const _: fn(fn() -> Layers) -> ExitCode = temblor_node::serve;
const _: fn(&testing::Check) -> u64 = |check| {
    let Explored { states, with_lost_data, .. } = check.explore(500);
    states + with_lost_data
};
const _: [Executor; 3] = [Executor::Processes, Executor::Lockstep, Executor::Sim];
const _: fn(&mut Context<'_>, Packet) = |cx, packet| {
    let others: Vec<NodeId> = cx.others().collect();
    let _: Option<usize> = cx.place(cx.me().max(others[0]));
    cx.send(To::Others, packet.clone());
    cx.send(To::One(others[0]), packet.clone());
    cx.timer(0, cx.now);
    cx.store(Vec::new());
    cx.store_lazily(Vec::new());
    cx.rewrite(Vec::new());
    cx.taken(1);
    cx.deliver_at(0, 1);
    cx.done(1);
    cx.refuse(1, "why");
    cx.give_up(1, "why");
    cx.answer(1, "value", packet.payload);
    cx.complain(String::new());
    let _ = (Context::new, Context::indicate, Context::reply, Context::bug, Context::into_outbox);
};

/// A layer with all ten methods, which wraps each message in a list.
#[derive(Debug)]
struct Wrap;

impl Layer for Wrap {
    fn request(&mut self, to: To, packet: Packet, cx: &mut Context<'_>) {
        cx.send(to, packet.carrying(&[packet.payload.raw()]));
    }

    fn receive(&mut self, sender: NodeId, packet: Packet, cx: &mut Context<'_>) {
        let Some([inner]): Option<[_; 1]> = cx.read(sender, &packet) else { return };
        let key: Key = packet.key.clone();
        cx.deliver(sender, Packet { key, payload: Payload::from_wire(inner) });
    }

    fn start(&mut self, _: &mut Context<'_>) {}

    fn timeout(&mut self, _: u32, _: &mut Context<'_>) {}

    fn recover(&mut self, _: &[Vec<u8>], _: &mut Context<'_>) {}

    fn is_logged(&self) -> bool {
        false
    }

    fn read(&self) -> Option<(&'static str, Payload)> {
        None
    }

    fn takes(&self, _: &str) -> bool {
        false
    }

    fn broadcasts(&self) -> bool {
        true
    }

    fn answers_later(&self) -> bool {
        false
    }
}

#[apply(trial!)]
fn a_layer_is_tested() {
    let layers = || -> Vec<Box<dyn Layer>> {
        vec![Box::new(Wrap), Box::new(Eager::default()), Box::new(ReliableLinks::default())]
    };
    let results = tempfile::tempdir().unwrap();
    let check =
        Check::by("eager").layers(layers).executor(Executor::Sim).nodes(3).nemesis("loss").workload("broadcast");
    let Passed { runs, acknowledged, deliveries, .. } =
        check.time_limit(Duration::from_secs(1)).rate(20).seeds(1..=2).results(results.path()).run();
    assert!(runs == 2 && acknowledged > 0 && deliveries > 0);
}

#[apply(trial!)]
fn an_unknown_system_is_an_error() {
    let absent = Check::by("absent").over("a").variant("b").on_machines().plan("c");
    let absent = absent.node("d").upgrade_to("e").args(["f"]).env("G", "h");
    assert!(absent.try_run().is_err());
    assert!(absent.try_explore(1).is_err());
}

#[apply(trial!)]
fn a_history_is_checked() {
    let bytes: &[u8] = include_bytes!("8419b5c/runs/bug-sim/history.jsonl");
    let options = Options { require: Some(vec!["fifo-order".to_owned()]), ..Options::default() };
    let checked: Result<Verdict, CheckError> = check(|| Ok(bytes), &options);

    let verdict = checked.unwrap();
    assert_eq!(verdict.outcome, Outcome::Violation);
    let witness: &Witness =
        verdict.properties.iter().find_map(|property: &PropertyVerdict| property.witnesses.first()).unwrap();
    assert!(witness.sentence.contains("deliver"), "{}", witness.sentence);
}

#[apply(trial!)]
fn a_plan_is_edited() {
    let plan = Plan::parse(include_str!("8419b5c/plan.json")).unwrap();
    assert!(!plan.faults.is_empty());
    let json = Plan { faults: Vec::new(), ..plan }.to_json();
    assert!(Plan::parse(&json).unwrap().faults.is_empty());
}
