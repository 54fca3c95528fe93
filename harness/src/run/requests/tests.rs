//! Tests of the requests, without a conductor.

use std::assert_matches;

use temblor_workloads::workloads::Asked;

use super::{Completed, Notice, Requests};
use crate::run::commands::{Command, OutgoingRequest};
use crate::run::fixture::Fixture;
use crate::run::node_output::{Answer, Reply};
use crate::run::nodes::state::Stage;

/// Sends a broadcast to n1.
fn send(fixture: &mut Fixture) -> (Requests, OutgoingRequest) {
    let mut requests = Requests::new(&fixture.run);
    requests.send_request(0, Asked::Broadcast(7), &mut fixture.for_requests());
    let [Command::SendRequest { node: 0, request }] = fixture.out.outbox.take()[..] else { panic!("it was not sent") };
    (requests, request)
}

#[test]
fn a_reply_completes_its_request_once() {
    let mut fixture = Fixture::new();
    let (mut requests, OutgoingRequest { client, msg_id, .. }) = send(&mut fixture);
    assert!(!requests.are_all_answered());

    for _ in 0..2 {
        requests.handle_reply(
            0,
            Answer { client, in_reply_to: msg_id, reply: Reply::Done },
            &mut fixture.for_requests(),
        );
    }
    assert!(requests.are_all_answered());
    assert_matches!(
        fixture.notices[..],
        [Notice::Answered(_), Notice::Classified(..), Notice::Succeeded(_), Notice::Completed(_, Completed::Done)]
    );
    assert_eq!(fixture.into_ops(), "invoke broadcast, ok broadcast");
}

#[test]
fn a_timeout_leaves_the_outcome_unknown_and_counts_against_the_node() {
    let mut fixture = Fixture::new();
    let (mut requests, OutgoingRequest { client, msg_id, .. }) = send(&mut fixture);
    requests.handle_timeout(client, msg_id, &mut fixture.for_requests());

    assert_matches!(fixture.notices[..], [.., Notice::Completed(_, Completed::Unknown)]);
    assert!(requests.owes_replies(0, &fixture.nodes));
    assert_eq!(fixture.into_ops(), "invoke broadcast, info broadcast");
}

#[test]
fn a_request_to_a_node_that_is_down_fails_without_being_sent() {
    let mut fixture = Fixture::new();
    fixture.nodes[0].stage = Stage::Down;
    Requests::new(&fixture.run).send_request(0, Asked::Broadcast(7), &mut fixture.for_requests());

    assert!(fixture.out.outbox.take().is_empty());
    assert_matches!(fixture.notices[..], [.., Notice::Completed(_, Completed::WithoutEffect)]);
    assert_eq!(fixture.into_ops(), "invoke broadcast, fail broadcast");
}
