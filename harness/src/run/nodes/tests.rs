//! Tests of the nodes, without a conductor.

use std::assert_matches;

use temblor_checkers::status::ProcessStatus;
use temblor_workloads::plan::Plan;

use super::restarts::{DaemonExit, DaemonWatch};
use crate::run::commands::Command;
use crate::run::fixture::{Fixture, MS};
use crate::run::nemesis::NodeExit;

/// Lets n1 exit by itself. Returns whether that may decide the verdict.
fn exit(Fixture { run, nodes, out, .. }: &mut Fixture) -> bool {
    let killed_by = nodes.mark_down(0, run);
    let exit = NodeExit { node: 0, status: ProcessStatus::Code(1), how: "code 1", killed_by, daemon_killed_by: None };
    nodes.record_exit(&exit, None, run, out)
}

#[test]
fn an_exit_without_a_fault_is_misbehaviour() {
    let mut fixture = Fixture::new();
    assert!(exit(&mut fixture));
    assert_matches!(fixture.out.outbox.take()[..], [Command::ExplainMisbehaviour { node: 0, .. }]);
    assert_eq!(fixture.into_ops(), "info exit");
}

#[test]
fn an_exit_after_a_disk_fault_is_only_listed() {
    let mut fixture = Fixture::new();
    fixture.nodes[0].impaired_by = Some(1);
    fixture.nodes[0].impairment = "disk-full";

    assert!(!exit(&mut fixture));
    assert!(fixture.out.outbox.take().is_empty());
    assert_eq!(fixture.nodes.listed_excused_exits()[0].fault, "disk-full");
}

#[test]
fn the_heal_ends_a_swap_of_names_and_leaves_the_faulty_nodes_out() {
    let Fixture { run, mut nodes, .. } = Fixture::with_plan(Plan { faulty: vec!["n2".to_owned()], ..Plan::default() });
    nodes.record_claim(1, Some(4), &run);
    nodes.swap_with_leader(0, &run);
    assert_eq!(["n1", "n2"].map(|name| nodes.resolve_name(name, &run)), [1, 0]);
    assert!(nodes.takes_requests(1));

    nodes.enter_heal(&run);
    assert_eq!(nodes.resolve_name("n1", &run), 0);
    assert!(!nodes.takes_requests(1));

    nodes.take_back_absent();
    assert!(nodes.takes_requests(1));
}

#[test]
fn a_restarted_daemon_is_watched_for_the_time_to_settle() {
    let Fixture { mut run, mut nodes, mut out, .. } = Fixture::new();
    assert_eq!(nodes.watch_daemons(&run), DaemonWatch::Over);

    let exit = DaemonExit {
        daemon: "db".to_owned(),
        status: ProcessStatus::Code(1),
        error: None,
        final_exceptions: Vec::new(),
        steps_down: false,
    };
    nodes.handle_daemon_exit(0, exit, &run, &mut out);
    nodes.handle_daemon_restart(0, "db".to_owned(), &run, &mut out);
    assert_eq!(nodes.watch_daemons(&run), DaemonWatch::TooEarly);

    run.now_ns = 1_000 * MS;
    assert_matches!(nodes.watch_daemons(&run), DaemonWatch::StayedUp { has_time: true, .. });
}
