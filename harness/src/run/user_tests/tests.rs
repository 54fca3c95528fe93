//! Tests of the user's tests, suites and background commands, without a conductor.

use std::assert_matches;

use super::background::Background;
use super::suite::{Suite, SuiteEvent};
use super::{Context, Notice, UserTests};
use crate::run::commands::{Admin, Command};
use crate::run::fixture::{Fixture, MS, ran};
use crate::run::nemesis::Nemesis;
use crate::run::phases::lag::LagSamples;
use crate::run::requests::clients::Clients;
use crate::run::scripts::Scripts;
use crate::systems::daemons::NodeSubset;
use crate::systems::daemons::test_commands::{Overlap, TestLayout, When};

/// A test on n1 that runs during the faults, and has a second to pass.
fn load() -> TestLayout {
    TestLayout {
        name: "load".to_owned(),
        when: When::During,
        overlap: Overlap::Free,
        role: 0,
        which: NodeSubset::First,
        copies: 1,
        judges: true,
        limit_us: 1_000_000,
        invocation: String::new(),
        fail_on: Vec::new(),
        may_fail: Vec::new(),
        until_end: false,
        is_unseen: false,
        kinds: Vec::new(),
    }
}

/// Calls the tests, and returns their notices.
fn lend(fixture: &mut Fixture, call: impl FnOnce(&mut Context<'_>)) -> Vec<Notice> {
    let mut cx = Context {
        run: &fixture.run,
        nemesis: &Nemesis::default(),
        scripts: &Scripts::default(),
        nodes: &mut fixture.nodes,
        suite: &mut Suite::default(),
        clients: &mut Clients::default(),
        lag_samples: &mut LagSamples::default(),
        out: &mut fixture.out,
        notices: Vec::new(),
    };
    call(&mut cx);
    cx.notices
}

/// Starts the first execution of `load`.
fn start_load() -> (Fixture, UserTests) {
    let mut fixture = Fixture::new();
    fixture.run.layout.tests.push(load());
    let mut tests = UserTests::default();
    lend(&mut fixture, |cx| tests.advance(cx));
    assert_matches!(fixture.out.outbox.take()[..], [Command::OnMachine { node: 0, admin: Admin::Test { .. }, .. }]);
    (fixture, tests)
}

#[test]
fn a_failure_before_any_fault_cuts_the_plan_short() {
    let (mut fixture, mut tests) = start_load();
    lend(&mut fixture, |cx| tests.handle_outcome(1, &ran("code 1", "no such table"), cx));

    assert_matches!(lend(&mut fixture, |cx| tests.advance(cx))[..], [Notice::CutShort(_)]);
    assert_eq!(fixture.into_ops(), "invoke test, info contact, fail test");
}

#[test]
fn an_execution_is_cancelled_at_its_limit() {
    let (mut fixture, mut tests) = start_load();
    fixture.run.now_ns = 1_000 * MS;
    lend(&mut fixture, |cx| tests.advance(cx));
    assert_matches!(fixture.out.outbox.take()[..], [Command::OnMachine { admin: Admin::Cancel, .. }]);

    lend(&mut fixture, |cx| tests.handle_outcome(1, &ran("signal 9", ""), cx));
    assert_eq!(tests.missed_limit_us(), Some(1_000_000));
}

#[test]
fn a_background_command_runs_again_after_a_pause() {
    let Fixture { mut run, nodes, mut out, .. } = Fixture::new();
    run.layout.background.push(load());
    let nemesis = Nemesis::default();
    let mut background = Background::default();
    background.advance(&run, &nodes, &nemesis, &mut out);
    assert_eq!(out.outbox.take().len(), 1);

    background.handle_outcome(1, &ran("code 0", ""), &run, &mut out);
    background.advance(&run, &nodes, &nemesis, &mut out);
    assert!(out.outbox.take().is_empty());

    run.now_ns = background.next_ns(run.now_ns).unwrap();
    background.advance(&run, &nodes, &nemesis, &mut out);
    assert_eq!(out.outbox.take().len(), 1);
}

#[test]
fn a_server_of_a_suite_can_be_named_and_hit_once_it_listens() {
    let Fixture { mut run, mut nodes, mut out, .. } = Fixture::new();
    run.layout.has_suite = true;
    nodes.mark_suite_nodes_serverless(&run);

    let mut suite = Suite::default();
    for event in [
        SuiteEvent::Started { node: 1, process: "db".to_owned(), pid: 40, folder: None, case: None },
        SuiteEvent::Listens { node: 1, pid: 40, port: Some(5432) },
    ] {
        assert!(nodes[1].lacks_server);
        suite.handle_event(event, &run, &mut nodes, &Nemesis::default(), &mut out);
    }
    assert!(!nodes[1].lacks_server);
    assert_eq!(suite.node_of_server("port:5432", &run), Some(Ok(1)));
}
