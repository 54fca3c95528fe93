//! Code that a user wrote against the documented API of 8419b5c. It has to compile unchanged.

use std::time::Duration;

use temblor::node::id::NodeId;
use temblor::node::layer::{Context, Layer, To};
use temblor::node::layers::eager::Eager;
use temblor::node::layers::reliable_links::ReliableLinks;
use temblor::node::packet::Packet;
use temblor::testing::{Check, Executor, Passed};
use temblor_checkers::check::check;
use temblor_checkers::options::{FifoGaps, Options};
use temblor_checkers::verdict::{Outcome, Verdict};

#[derive(Debug)]
struct PassOn;

impl Layer for PassOn {
    fn request(&mut self, to: To, packet: Packet, cx: &mut Context<'_>) {
        cx.send(to, packet);
    }

    fn receive(&mut self, sender: NodeId, packet: Packet, cx: &mut Context<'_>) {
        cx.deliver(sender, packet);
    }
}

#[apply(trial!)]
fn a_layer_is_tested() {
    let layers = || -> Vec<Box<dyn Layer>> {
        vec![Box::new(PassOn), Box::new(Eager::default()), Box::new(ReliableLinks::default())]
    };
    let results = tempfile::tempdir().unwrap();
    let check =
        Check::by("eager").layers(layers).executor(Executor::Sim).nodes(3).nemesis("loss").workload("broadcast");
    let Passed { runs, acknowledged, deliveries } =
        check.time_limit(Duration::from_secs(1)).rate(20).seeds(1..=2).results(results.path()).run();
    assert!(runs == 2 && acknowledged > 0 && deliveries > 0);
    let absent = Check::by("absent").over("a").variant("b").on_machines().node("c").args(["d"]).env("E", "f").plan("g");
    assert!(absent.try_run().is_err());
}

#[apply(trial!)]
fn a_history_is_checked() {
    let bytes: &[u8] = include_bytes!("8419b5c/runs/bug-sim/history.jsonl");
    let options = Options { require: None, fifo_gaps: Some(FifoGaps::Forbidden), availability_ppm: None };
    let Verdict { format, system, outcome, classification: _, properties, counts, statistics: _ } =
        check(|| Ok(bytes), &options).unwrap();
    assert!(format == 1 && system.starts_with("fifo") && !properties.is_empty() && counts.deliveries > 0);
    match outcome {
        Outcome::Violation => {}
        Outcome::Clean | Outcome::Inconclusive(_) | Outcome::Nothing(_) => panic!("{outcome:?}"),
    }
}
