//! Disk errors, and the write check after them.

use super::*;

const FAILED: Step = |rig| rig.event(Input::DiskCallFailed { fault: 1, node: 0 });
const RESTORED: Step = |rig| rig.event(Input::MachineRestored { fault: 1, evidence: Value::Null, has_hit: true });

fn disk_full() -> Value {
    json!({ "disk-full": { "node": "n1" } })
}

#[test]
fn an_error_outlasts_its_node_and_restarts_it_only_if_a_call_had_failed() {
    for (taken, ops) in ["ok disk-full", "ok disk-full, invoke restart"].into_iter().enumerate() {
        let mut rig = Rig::after(&disk_full(), &[FAILED][..taken]);
        rig.exit();
        assert_eq!(rig.ops(), "");

        RESTORED(&mut rig);
        assert_eq!(rig.ops(), ops);
    }
}

#[test]
fn a_node_that_exits_again_after_its_restart_gets_no_further_start() {
    let mut rig = Rig::after(&disk_full(), &[FAILED, Rig::exit, RESTORED, Rig::ready]);
    rig.exit();
    std::assert_matches!(rig.notices.last(), Some(Notice::Explain { node: 0, .. }));
    assert!(rig.orders().is_empty() && rig.nemesis.is_idle());
}

#[test]
fn a_write_check_restarts_a_node_only_if_it_takes_no_writes_and_the_model_allows_it() {
    let cases: [(Step, &str); 3] =
        [(|_| {}, "invoke kill"), (|rig| rig.nodes[0].last_served_write = 2, ""), (|rig| rig.exit_of(1), "")];
    for (meanwhile, ops) in cases {
        let mut rig = Rig::after(&disk_full(), &[FAILED, RESTORED, meanwhile]);
        rig.tick();
        assert_eq!(rig.ops(), ops);
        assert_eq!(rig.nemesis.is_idle(), ops.is_empty());
    }
}

#[test]
fn a_node_that_exits_during_its_write_check_is_restarted_once() {
    let mut rig = Rig::after(&disk_full(), &[FAILED, |rig| rig.now_ns = 1, RESTORED]);
    rig.exit();
    rig.ready();
    rig.tick();
    assert_eq!(rig.ops(), "invoke restart, ok restart");
    assert!(rig.nemesis.is_idle());
}
