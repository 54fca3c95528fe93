//! Tests of the scripts' requests, without a conductor.

use std::assert_matches;

use serde_json::{Value, json};

use super::{Context, Response, Scripts};
use crate::run::fixture::Fixture;
use crate::run::nemesis::Nemesis;
use crate::run::requests::clients::Clients;
use crate::run::user_tests::suite::Suite;

fn ask(scripts: &mut Scripts, fixture: &mut Fixture, request: &Value) -> Result<Response, String> {
    let mut cx = Context {
        run: &fixture.run,
        nodes: &fixture.nodes,
        nemesis: &Nemesis::default(),
        running_commands: 0,
        suite: &mut Suite::default(),
        clients: &mut Clients::default(),
        schedule: &mut fixture.schedule,
        out: &mut fixture.out,
    };
    scripts.handle_line(1, request.to_string().as_bytes(), &mut cx)
}

#[test]
fn a_command_is_left_to_the_conductor_unless_its_node_is_paused() {
    let mut fixture = Fixture::new();
    let mut scripts = Scripts::default();
    let request = json!({ "op": "exec", "node": "n2", "command": ["true"] });
    assert_matches!(ask(&mut scripts, &mut fixture, &request), Ok(Response::Execute { node: 1, .. }));

    fixture.nodes[1].paused_by = Some(1);
    assert_eq!(ask(&mut scripts, &mut fixture, &request).unwrap_err(), "n2 is paused");
}

#[test]
fn a_fault_after_the_heal_is_refused() {
    let mut fixture = Fixture::new();
    fixture.run.phases.has_heal_begun = true;
    let request = json!({ "op": "inject", "fault": "kill", "nodes": ["n1"] });
    assert_matches!(ask(&mut Scripts::default(), &mut fixture, &request), Ok(Response::OutOfPhase(_)));
}

#[test]
fn an_operation_is_unknown_once_its_connection_has_ended() {
    let mut fixture = Fixture::new();
    let mut scripts = Scripts::default();
    let request = json!({ "op": "invoke", "f": "read", "value": { "key": 1 } });
    assert_matches!(ask(&mut scripts, &mut fixture, &request), Ok(Response::Reply(_)));

    scripts.handle_disconnect(1, &mut fixture.out);
    assert_eq!(fixture.into_ops(), "invoke read, info read");
}
