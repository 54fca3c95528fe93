//! Tests of the parts that do the work of the phases, without a conductor.

use std::assert_matches;

use serde_json::{Value, json};
use temblor_checkers::copies::Occasion;
use temblor_workloads::plan::{Ask, Operation, Plan, When};
use temblor_workloads::workloads::Asked;

use super::drain::DrainResult;
use super::episode_keys::EpisodeKeys;
use super::extension::Extension;
use super::faulty_nodes::FaultyNodes;
use super::final_reads::FinalReads;
use super::final_writes::FinalWrites;
use super::lag::LagSamples;
use super::readiness::Readiness;
use super::recovery::{Heal, Recovery};
use super::replicas::Replicas;
use super::replicas::scenes::CheckState;
use super::scenes::{self, SceneWait, Scenes, WaitStep, next_scene};
use super::setup::Startup;
use crate::run::commands::{Command, OutgoingRequest};
use crate::run::connections::Connections;
use crate::run::fixture::{Fixture, MS, ran};
use crate::run::lateness::Lateness;
use crate::run::machine_commands::CommandTimers;
use crate::run::nemesis::Nemesis;
use crate::run::node_output::{Answer, Reply};
use crate::run::nodes::state::Stage;
use crate::run::recorder::Type;
use crate::run::requests::clients::Pending;
use crate::run::requests::{Notice, Requests};
use crate::run::schedule::ScheduleEntry;
use crate::run::scripts::Scripts;
use crate::run::triggers::Triggers;
use crate::run::user_tests::UserTests;
use crate::systems::daemons::ReplicaGroup;

/// A run with these scenes, whose plan writes the register 3.
fn register_run(scenes: Value) -> (Fixture, Requests) {
    let write = Operation { when: When::AtUs(0), node: "n1".to_owned(), ask: Ask::Write, number: 1, key: 3 };
    let scenes = serde_json::from_value(scenes).unwrap();
    let fixture =
        Fixture::with_plan(Plan { workload: "lin-kv".to_owned(), operations: vec![write], scenes, ..Plan::default() });
    let requests = Requests::new(&fixture.run);
    (fixture, requests)
}

/// The requests that have been sent since the last look, each with its client.
fn sent(fixture: &mut Fixture) -> Vec<(u32, Pending)> {
    let request_of = |command| match command {
        Command::SendRequest { node, request: OutgoingRequest { client, msg_id, asked } } => {
            (client, Pending { node, asked, msg_id })
        }
        other => panic!("{other:?} is no request"),
    };
    fixture.out.outbox.take().into_iter().map(request_of).collect()
}

#[test]
fn a_role_that_starts_in_turn_waits_for_each_node() {
    let Fixture { mut run, mut nodes, .. } = Fixture::new();
    run.layout.roles[0].in_turn = true;
    nodes[0].stage = Stage::Down;
    let mut startup = Startup::default();
    let mut timers = CommandTimers::default();
    assert_eq!(startup.take_due_nodes(&run, &nodes, &mut timers), [0]);
    assert!(startup.take_due_nodes(&run, &nodes, &mut timers).is_empty());

    nodes[0].stage = Stage::Ready;
    assert_eq!(startup.take_due_nodes(&run, &nodes, &mut timers), [1]);
}

#[test]
fn only_a_failed_ready_command_runs_again() {
    let Fixture { mut run, nodes, mut out, .. } = Fixture::new();
    run.layout.roles[0].has_ready = true;
    let mut readiness = Readiness::default();
    assert!(!readiness.are_all_ready(&run, &nodes, &mut out));
    assert_eq!(out.outbox.take().len(), 2);

    readiness.handle_outcome(1, &ran("code 0", ""), &run);
    readiness.handle_outcome(2, &ran("code 1", ""), &run);
    run.now_ns = 1_000 * MS;
    assert!(!readiness.are_all_ready(&run, &nodes, &mut out));
    assert_matches!(out.outbox.take()[..], [Command::OnMachine { node: 1, .. }]);

    readiness.handle_outcome(3, &ran("code 0", ""), &run);
    assert!(readiness.are_all_ready(&run, &nodes, &mut out));
}

#[test]
fn a_sample_with_enough_lag_is_recorded() {
    let mut fixture = Fixture::new();
    let Fixture { run, out, .. } = &mut fixture;
    run.guarantees.serves_within_us = Some(400_000);
    let mut samples = LagSamples::default();
    let lag = Lateness { node_ns: 50 * MS, ..Lateness::default() };
    samples.begin(run, out);
    assert!(!samples.record(lag, run, out));

    run.now_ns = 100 * MS;
    samples.sample(run, out);
    assert_matches!(out.outbox.take()[..], [Command::ResetLag, Command::MeasureLag, Command::ResetLag]);
    assert!(samples.record(lag, run, out));
    assert_eq!(fixture.into_ops(), "info late");
}

fn poll_wait(wait: &mut SceneWait, fixture: &mut Fixture, requests: &Requests, recovery: &Recovery) -> WaitStep {
    let mut cx = scenes::Context {
        run: &fixture.run,
        nodes: &fixture.nodes,
        nemesis: &Nemesis::default(),
        scripts: &Scripts::default(),
        user_tests: &UserTests::default(),
        triggers: &Triggers::default(),
        requests,
        recovery,
        connections: &Connections::default(),
        readiness: &mut Readiness::default(),
        out: &mut fixture.out,
    };
    Scenes::default().poll_wait(wait, &mut cx)
}

#[test]
fn a_scene_waits_until_a_write_has_succeeded() {
    let (mut fixture, requests) = register_run(json!([{ "at_us": 0, "wait_us": 1_000_000 }]));
    let mut wait = next_scene(&fixture.run, &requests).unwrap();
    let mut recovery = Recovery::default();
    assert_eq!(poll_wait(&mut wait, &mut fixture, &requests, &recovery), WaitStep::ProbeIdleNodes { since: 1 });
    assert_eq!(poll_wait(&mut wait, &mut fixture, &requests, &recovery), WaitStep::Wait);

    recovery.record_success(0, Pending { node: 0, asked: Asked::Write { key: 4, value: 2 }, msg_id: 2 });
    assert_eq!(poll_wait(&mut wait, &mut fixture, &requests, &recovery), WaitStep::Over);
}

#[test]
fn a_key_of_an_episode_that_no_node_serves_fails_the_check() {
    let scenes = json!([{ "at_us": 0, "wait_us": 0 }, { "at_us": 10, "wait_us": 0, "check": "recovered" }]);
    let (mut fixture, mut requests) = register_run(scenes);
    fixture.run.phases.scenes.begun = 1;
    let mut keys = EpisodeKeys::default();
    assert!(keys.begin_check(&fixture.run, &requests));

    let mut advance = |fixture: &mut Fixture| {
        keys.advance_check(
            &Recovery::default(),
            &mut FinalWrites::default(),
            &mut requests,
            &mut fixture.for_requests(),
        )
    };
    assert_eq!(advance(&mut fixture), CheckState::Pending);
    assert_eq!(sent(&mut fixture).len(), 2);

    fixture.run.now_ns = 1_000 * MS;
    assert_eq!(advance(&mut fixture), CheckState::Failed);
}

#[test]
fn each_repetition_of_a_fault_lasts_twice_as_long() {
    let mut extension = Extension::default();
    assert_eq!(
        ["kill", "kill", "pause", "kill"].map(|name| extension.count_repetition(name, 1_500)),
        [100, 200, 100, 400]
    );
}

#[test]
fn a_system_has_recovered_once_its_keys_have_been_read() {
    let (mut fixture, mut requests) = register_run(json!([]));
    let mut recovery = Recovery::default();
    recovery.begin(Heal::First, &fixture.run, &fixture.nodes, &requests, &mut fixture.obligations);
    assert!(!recovery.has_recovered(&fixture.run, &fixture.nodes, &requests));

    fixture.run.now_ns = 100 * MS;
    recovery.retry_owed_requests(100 * MS, &mut requests, &mut fixture.for_requests());
    let [(_, read), _] = sent(&mut fixture)[..] else { panic!("each node gets a read") };
    assert_eq!(read.asked, Asked::Read(3));

    recovery.record_success(fixture.run.now_ns, read);
    assert!(recovery.has_recovered(&fixture.run, &fixture.nodes, &requests));
}

#[test]
fn the_final_reads_ask_each_node_for_each_key() {
    let (mut fixture, mut requests) = register_run(json!([]));
    FinalReads::default().begin(&Recovery::default(), &mut requests, &mut fixture.for_requests());

    let reads = Vec::from_iter(std::iter::from_fn(|| fixture.schedule.pop(0)));
    assert_eq!(reads, [0, 1].map(|node| ScheduleEntry::Read(node, Asked::Read(3))));
}

#[test]
fn a_final_write_goes_from_node_to_node_until_one_serves_it() {
    let (mut fixture, mut requests) = register_run(json!([]));
    let mut recovery = Recovery::default();
    recovery.has_served = true;
    let mut writes = FinalWrites::default();
    assert!(writes.begin(&fixture.run, &fixture.nodes, &recovery, &FinalReads::default(), &requests));

    for (node, reply) in [(0, Reply::Refused(11, String::new())), (1, Reply::Done)] {
        assert!(!writes.poll(&recovery, &mut requests, &mut fixture.for_requests()));
        let [(client, write)] = sent(&mut fixture)[..] else { panic!("a key has one request at a time") };
        assert_eq!(write.node, node);

        requests.handle_reply(node, Answer { client, in_reply_to: write.msg_id, reply }, &mut fixture.for_requests());
        let Some(Notice::Completed(pending, completed)) = fixture.notices.pop() else { panic!("it is still open") };
        writes.record_outcome(pending, completed, &fixture.run);
    }
    assert!(writes.poll(&recovery, &mut requests, &mut fixture.for_requests()));
}

#[test]
fn faulty_nodes_return_only_if_the_others_have_recovered() {
    let mut plan = Plan { faulty: vec!["n2".to_owned()], ..Plan::default() };
    plan.surroundings.faulty_return = true;
    let Fixture { run, mut nodes, .. } = Fixture::with_plan(plan);
    nodes.enter_heal(&run);
    let result = DrainResult { nothing_owed: true, kind: Type::Ok, value: json!({}) };

    for owes_write in [false, true] {
        let mut recovery = Recovery::default();
        recovery.owes_write = owes_write;
        let mut faulty = FaultyNodes::default();
        faulty.decide_return(&result, &run, &nodes, &Nemesis::default(), &recovery);
        assert_eq!(faulty.is_return_due(), !owes_write);
    }
}

#[test]
fn a_round_ends_when_each_replica_has_printed_its_copy() {
    for (second_copy, agrees) in [(r#"{"state":1}"#, true), (r#"{"state":2}"#, false)] {
        let mut fixture = Fixture::new();
        let Fixture { run, nodes, out, .. } = &mut fixture;
        run.layout.replicas.within_us = 1_000_000;
        run.layout.replicas.groups.push(ReplicaGroup { nodes: vec![0, 1], prefix: String::new(), limit_us: 1_000_000 });
        let mut replicas = Replicas::default();
        replicas.begin_comparison(Occasion::End, run, out);

        for (id, copy) in [(1, r#"{"state":1}"#), (2, second_copy)] {
            assert!(!replicas.poll_round(run, nodes, out));
            replicas.handle_outcome(id, &ran("code 0", copy), run, nodes, out);
        }
        assert!(replicas.poll_round(run, nodes, out));
        assert_eq!(replicas.has_agreed(), agrees);
    }
}
