//! Faults of links, flaps and single calls.

use temblor_checkers::faults::CallHit;

use super::*;
use crate::testbed::proxy::{FaultImpact, QueueingDelays};

const COUNTED: Step = |rig| count(rig, 2, 0);
const HELD: Step = |rig| rig.call(|nemesis, cx| nemesis.on_call_held(1, 0, cx));
const WRITTEN: Step = |rig| rig.call(|nemesis, cx| nemesis.on_concurrent_write(1, cx));

fn count(rig: &mut Rig, frames: u64, connections: u64) {
    let impact =
        FaultImpact { from: 0, to: 1, frames, connections, queueing_delay: QueueingDelays::default().summary() };
    rig.event(Input::LinkHits { fault: 1, impacts: vec![impact] });
}

fn hit(rig: &mut Rig) {
    let hit = CallHit::<usize>::default().named(&rig.plan.nodes);
    rig.call(|nemesis, cx| nemesis.on_call_ended(1, Ok(hit), cx));
}

fn on_link(name: &str, mut settings: Value) -> Value {
    settings["links"] = json!([["n1", "n2"]]);
    json!({ name: settings })
}

#[test]
fn a_fault_of_connections_needs_its_own_kind_of_evidence() {
    let cases = [("reset-connections", "info", "ok"), ("half-open", "ok", "info"), ("silent-drop", "ok", "ok")];
    for (name, with_frames, with_connections) in cases {
        for (frames, connections, result) in [(0, 0, "info"), (1, 0, with_frames), (0, 1, with_connections)] {
            let mut rig = Rig::after(&on_link(name, Value::Null), &[Rig::heal]);
            count(&mut rig, frames, connections);
            assert_eq!(rig.ops(), format!("{result} {name}"));
        }
    }
}

#[test]
fn a_fault_of_the_network_outlasts_an_exit_in_every_state() {
    let cases: [(&str, Value, &[Step]); 3] = [
        ("loss", json!({ "chance_ppm": 9 }), &[Rig::heal, COUNTED]),
        ("flap", json!({ "up_us": 9, "down_us": 9 }), &[Rig::tick, COUNTED, Rig::heal]),
        ("call", json!({ "hold": "write" }), &[HELD, WRITTEN, Rig::heal, hit]),
    ];
    for (name, settings, steps) in cases {
        for taken in 0..steps.len() {
            let mut rig = Rig::after(&on_link(name, settings.clone()), &steps[..taken]);
            rig.exit();
            assert!(rig.nemesis.is_running(1) && rig.ops().is_empty(), "{name} {taken}");

            steps[taken..].iter().for_each(|step| step(&mut rig));
            assert_eq!(rig.ops(), format!("ok {name}"));
            assert!(rig.nemesis.is_idle());
        }
    }
}

#[test]
fn a_flap_that_is_healed_during_a_cut_counts_that_cut_too() {
    let flap = on_link("flap", json!({ "up_us": 30, "down_us": 20 }));
    let mut rig = Rig::after(&flap, &[Rig::tick, COUNTED, Rig::tick, Rig::heal]);
    COUNTED(&mut rig);

    let evidence = &rig.lines()[0]["value"];
    let fields = ["blocked", "cut_at_us", "whole_at_us"].map(|key| evidence[key].to_string());
    assert_eq!(fields, [r#"[["n1","n2",4]]"#, "[0,50]", "[20,50]"]);
}

#[test]
fn a_held_call_is_incomplete_unless_its_write_came() {
    let call = on_link("call", json!({ "hold": "write" }));
    assert!(Rig::after(&call, &[HELD, hit]).notices.contains(&Notice::Incomplete(1)));
    assert!(!Rig::after(&call, &[HELD, WRITTEN, hit]).notices.contains(&Notice::Incomplete(1)));
}

#[test]
fn the_kill_of_a_caller_follows_the_call_unless_the_caller_has_exited() {
    let call = on_link("call", json!({ "caller": "kill" }));
    let mut rig = Rig::after(&call, &[]);
    hit(&mut rig);
    rig.exit();
    rig.ready();
    assert_eq!(rig.ops(), "ok call, invoke kill, ok kill, invoke restart, ok restart");
    assert!(rig.nemesis.is_idle());

    let mut rig = Rig::after(&call, &[Rig::exit]);
    hit(&mut rig);
    assert_eq!(rig.ops(), "ok call");
    assert!(rig.nemesis.is_idle());
}
