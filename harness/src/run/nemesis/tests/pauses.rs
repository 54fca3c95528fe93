//! Pauses and stutters.

use super::*;
use crate::run::inputs::Signalled;

const SEEN: Signalled = Signalled { fault: 1, seen: true, after_ns: 0, restless: 0, relay: None };
const STOPPED: Step = |rig| rig.event(Input::Paused(SEEN));
const INSPECTED: Step = |rig| rig.event(Input::PauseInspected { fault: 1, restless: 0 });
const CONTINUED: Step = |rig| rig.event(Input::Resumed(SEEN));

fn pause() -> Value {
    json!({ "pause": { "node": "n1" } })
}

fn stutter() -> Value {
    json!({ "stutter": { "node": "n1", "stopped_us": 20, "running_us": 5 } })
}

#[test]
fn a_pause_is_ok_only_if_its_node_stopped_and_wrote_nothing() {
    let cases = [
        (SEEN, 0, "ok"),
        (SEEN, 1, "info"),
        (Signalled { seen: false, ..SEEN }, 0, "info"),
        (Signalled { relay: Some("docker"), ..SEEN }, 0, "info"),
    ];
    for (signal, restless, result) in cases {
        let mut rig = Rig::after(&pause(), &[Rig::heal]);
        rig.event(Input::Paused(signal));
        rig.event(Input::PauseInspected { fault: 1, restless });
        CONTINUED(&mut rig);
        assert_eq!(rig.ops(), format!("{result} pause, invoke resume, ok resume"));
        assert!(rig.nemesis.is_idle() && rig.nodes[0].paused_by.is_none());
    }
}

#[test]
fn an_exit_ends_a_pause_in_every_state_and_nothing_is_resumed() {
    let steps = [STOPPED, Rig::heal, INSPECTED];
    for (taken, ops) in ["", "ok pause", "ok pause", ""].into_iter().enumerate() {
        let mut rig = Rig::after(&pause(), &steps[..taken]);
        rig.exit();
        INSPECTED(&mut rig);
        assert_eq!(rig.ops(), ops, "{taken}");
        assert!(matches!(rig.orders()[..], [Command::InspectPause { .. }]), "{taken}");
        assert!(rig.nemesis.is_idle() && rig.nodes[0].paused_by.is_none(), "{taken}");
    }
}

#[test]
fn the_exit_of_another_node_leaves_a_node_stopped_and_a_second_pause_fails() {
    for fault in [pause(), stutter()] {
        let mut rig = Rig::after(&fault, &[STOPPED]);
        rig.exit_of(1);
        rig.inject(&pause());
        assert_eq!(rig.ops(), "invoke pause, fail pause");
        assert!(rig.orders().is_empty() && rig.nemesis.is_running(1));
    }
}

#[test]
fn a_stutter_measures_its_stops_and_leaves_its_node_running() {
    let mut rig = Rig::after(&stutter(), &[STOPPED, Rig::tick, CONTINUED, Rig::tick, Rig::heal]);
    STOPPED(&mut rig);
    std::assert_matches!(rig.orders()[..], [Command::Resume { .. }]);

    rig.now_ns += 3_000;
    CONTINUED(&mut rig);
    let evidence = &rig.lines()[0]["value"];
    assert_eq!([&evidence["stops"], &evidence["stopped_in_all_us"]], [2, 23]);
    assert!(rig.nemesis.is_idle());
}

#[test]
fn an_exit_ends_a_stutter_in_every_state() {
    let steps = [STOPPED, Rig::tick, CONTINUED];
    for (taken, result) in ["info", "ok", "ok", "ok"].into_iter().enumerate() {
        let mut rig = Rig::after(&stutter(), &steps[..taken]);
        rig.exit();
        assert_eq!(rig.ops(), format!("{result} stutter"));
        assert!(rig.orders().is_empty() && rig.nemesis.is_idle() && rig.nodes[0].paused_by.is_none());
    }
}
