//! Faults that kill nodes or single daemons.

use super::*;

const DONE: Step = |rig| rig.outcome(Outcome::Done("signal 9".to_owned()));

fn at_n1(name: &str) -> Value {
    json!({ name: { "node": "n1" } })
}

fn at_daemon(name: &str) -> Value {
    json!({ "on": "n.d", "fault": at_n1(name) })
}

#[test]
fn a_killed_node_restarts_only_after_its_exit_and_its_damage() {
    let mut rig = Rig::after(&at_n1("wipe"), &[Rig::heal]);
    rig.exit();
    std::assert_matches!(rig.orders()[..], [Command::DamageFiles { node: 0, .. }]);

    rig.damage();
    rig.ready();
    assert_eq!(rig.ops(), "ok kill, info impaired, ok wipe, invoke restart, ok restart");
    assert!(rig.nemesis.is_idle());
}

#[test]
fn a_node_that_exits_by_itself_during_a_crash_loop_stays_down() {
    let crash_loop = json!({ "crash-loop": { "node": "n1", "kills": 2, "down_us": 9, "up_us": 9 } });
    let steps: [Step; 3] = [Rig::exit, Rig::tick, Rig::ready];
    for (taken, before_ready) in [(2, 1), (3, 0)] {
        let mut rig = Rig::after(&crash_loop, &steps[..taken]);
        rig.exit();
        rig.tick();
        rig.tick();

        let evidence = &rig.lines().pop().unwrap()["value"];
        assert_eq!([&evidence["kills"], &evidence["starts"], &evidence["before_ready"]], [1, 1, before_ready]);
        assert!(rig.orders().is_empty() && rig.nemesis.is_idle());
    }
}

#[test]
fn a_crash_at_a_call_stays_armed_when_its_node_exits_and_then_misses() {
    let crash = json!({ "crash-at-io": { "node": "n1", "at": { "call": "sync" } } });
    let mut rig = Rig::after(&crash, &[Rig::exit]);
    rig.heal();
    rig.event(Input::WaitCancelled(1));
    assert_eq!(rig.ops(), "info crash-at-io");
    assert!(matches!(rig.orders()[..], [Command::CancelWait(1)]) && rig.nemesis.is_idle());
}

#[test]
fn a_shutdown_whose_node_exits_early_keeps_the_statuses_so_far() {
    let mut rig = Rig::after(&at_n1("shutdown"), &[]);
    rig.nemesis.on_daemon_terminated(0, "d", ProcessStatus::Signal(6));
    rig.exit();

    let completion = &rig.lines()[0];
    assert_eq!([&completion["type"], &completion["value"]["statuses"]["d"]], ["info", "signal 6"]);
    assert!(!rig.nemesis.is_shutting_down(0));
}

#[test]
fn a_node_that_loses_power_while_it_dies_gets_its_damage_before_its_restart() {
    let mut rig = Rig::after(&at_n1("restart"), &[]);
    rig.inject(&json!({ "power-failure": { "nodes": ["n1"] } }));
    rig.exit();
    assert!(matches!(
        rig.orders()[..],
        [Command::CutPower(0), Command::DamageFiles { fault: 2, .. }, Command::Start { .. }]
    ));
}

#[test]
fn the_kill_of_a_daemon_lasts_until_its_node_is_ready() {
    let mut rig = Rig::after(&at_daemon("kill"), &[DONE, Rig::heal, DONE]);
    rig.outcome(Outcome::Refused("not yet".to_owned()));
    rig.tick();
    assert_eq!(rig.ops(), "");

    rig.succeed();
    assert_eq!(rig.ops(), "ok kill-process");
}

#[test]
fn an_exit_ends_the_fault_of_a_daemon_and_is_excused_only_while_that_is_killed() {
    let excused = "info impaired, ok kill-process, invoke restart";
    let cases: [(&str, &[&str]); 2] = [
        ("kill", &[excused, excused, excused, "ok kill-process"]),
        ("pause", &["info pause-process", "ok pause-process", "ok pause-process"]),
    ];
    for (name, results) in cases {
        for (taken, ops) in results.iter().enumerate() {
            let mut rig = Rig::after(&at_daemon(name), &[DONE, Rig::heal, DONE][..taken]);
            rig.exit();
            assert_eq!(rig.ops(), *ops, "{name} {taken}");
        }
    }
}
