//! Tests of the conductor without a real run.

use serde_json::json;
use temblor_checkers::header::Header;
use temblor_workloads::plan::Plan;
use temblor_workloads::workloads::Asked;

use super::{Conductor, Task};
use crate::run::commands::{Command, OutgoingRequest};
use crate::run::inputs::Input;
use crate::run::lateness::Lateness;
use crate::run::node_output::{Answer, Indication, NodeOutput, Reply};
use crate::run::phases::EXTRA_TIMES_MAX;
use crate::run::recorder::Recorder;
use crate::run::requests::silence::is_missed;

const MS: u64 = 1_000_000;

/// The history of a run of two nodes with these faults, up to the end of `play`.
fn history(faults: &str, play: impl FnOnce(&mut Conductor<'_>)) -> String {
    history_of(false, faults, play)
}

fn history_of(is_real: bool, faults: &str, play: impl FnOnce(&mut Conductor<'_>)) -> String {
    history_with(is_real, &format!(r#""faults":[{faults}]"#), play)
}

/// Like `history`, for a plan with these fields.
fn history_with(is_real: bool, fields: &str, play: impl FnOnce(&mut Conductor<'_>)) -> String {
    let plan =
        format!(r#"{{"format":1,"algorithm":"eager","seed":7,"nodes":["n1","n2"],"length_us":500000,{fields}}}"#);
    let plan = Plan::parse(&plan).unwrap();
    let header = json!({ "format": 1, "system": "eager", "nodes": ["n1", "n2"], "crashes": "stop", "faulty_max": 1,
                         "ok": "taken", "promises": { "validity": "always", "reads-complete": "always" }, "settle_us": plan.settle_us.filter(|_| is_real) });
    let header: Header = serde_json::from_value(header).unwrap();
    let recorder = Recorder::begin(None, 0, &header).unwrap();
    let task = Task { plan: &plan, header: &header, bound_ms: 1_000, init_timeout_us: 1_000_000, is_real };
    let mut conductor = Conductor::new(task, recorder);
    conductor.apply(0, Input::Begin);
    play(&mut conductor);
    String::from_utf8(conductor.into_parts().0.finish().unwrap()).unwrap()
}

/// Lets n1 reply.
fn reply_to(conductor: &mut Conductor<'_>, answer: Answer) {
    conductor.apply(0, Input::Output { node: 0, output: NodeOutput::Answer(answer) });
}

/// Makes all nodes ready, and begins the main phase.
fn introduce(conductor: &mut Conductor<'_>) {
    conductor.commands();
    for node in [0, 1] {
        conductor.apply(0, Input::Started(node));
        conductor.apply(0, Input::Ready { node, reports_syncs: false });
    }
    assert!(conductor.look(0));
}

#[test]
fn a_flap_whose_turn_comes_with_its_end_leaves_its_links_whole() {
    let flap = r#"{"id":1,"when":{"at_us":0},"for_us":20000,
                   "fault":{"flap":{"up_us":20000,"down_us":30000,"links":[["n1","n2"]]}}}"#;
    let history = history(flap, |conductor| {
        introduce(conductor);
        while conductor.wake(0) {}
        std::assert_matches!(conductor.commands()[..], [Command::DisturbLinks { .. }]);
        // The harness is so late that the fault's end and its next turn are due at the same time.
        while conductor.wake(60 * MS) {}
        let orders = conductor.commands();
        assert!(matches!(orders.last(), Some(Command::HealLinks { fault: 1, .. })), "{orders:?}");
        for order in orders {
            if let Command::HealLinks { fault, .. } = order {
                conductor.apply(60 * MS, Input::LinkHits { fault, impacts: Vec::new() });
            }
        }
        while conductor.wake(400 * MS) {}
        assert!(conductor.commands().is_empty());
    });
    assert_eq!(history.matches(r#""f":"flap""#).count(), 2, "{history}");
}

#[test]
fn a_node_is_blamed_for_its_silence_only_where_it_had_a_processor() {
    let silent = |lateness: Lateness, is_real: bool| {
        history_of(is_real, "", |conductor| {
            conductor.commands();
            conductor.apply(0, Input::Started(0));
            conductor.apply(0, Input::Ready { node: 0, reports_syncs: false });
            conductor.apply(0, Input::Started(1));
            assert!(!conductor.look(999 * MS) && conductor.look(1_000 * MS));
            let mut now_ns = 1_000 * MS;
            while matches!(conductor.commands()[..], [.., Command::MeasureLag]) {
                conductor.apply(now_ns, Input::LagMeasured(lateness));
                now_ns += 1_000 * MS;
                conductor.look(now_ns);
            }
        })
    };
    let (blamed, excused) =
        (silent(Lateness::default(), false), silent(Lateness { node_ns: 400 * MS, ..Lateness::default() }, false));
    assert!(blamed.contains(r#""f":"silent""#) && !blamed.contains(r#""f":"interrupted""#), "{blamed}");
    assert!(!excused.contains(r#""f":"silent""#) && excused.contains(r#""late_us":400000"#), "{excused}");
    // A crowd may have held up the scripts that start a node, but not for ever.
    let crowded = silent(Lateness { crowd_ns: 400 * MS, ..Lateness::default() }, false);
    let waited = format!("\"time\":{}", u64::from(EXTRA_TIMES_MAX + 1) * 1_000 * MS);
    assert!(crowded.contains(r#""f":"silent""#) && crowded.contains(&waited), "{crowded}");
    // A real system that never starts has broken no promise: most often its description is wrong.
    let real = silent(Lateness::default(), true);
    assert!(!real.contains(r#""f":"silent""#) && real.contains(r#""unstarted":true"#), "{real}");
}

#[test]
fn what_is_owed_is_waited_for_again_where_the_machine_was_busy() {
    let history = history("", |conductor| {
        introduce(conductor);
        conductor.apply(0, Input::Output { node: 0, output: NodeOutput::Indication(Indication::Deliver(1, None)) });
        let mut windows = 0;
        for now_ns in (0..1_000).map(|tenth| tenth * 10 * MS) {
            while conductor.wake(now_ns) || conductor.look(now_ns) {}
            if conductor.commands().iter().any(|order| matches!(order, Command::MeasureLag)) {
                windows += 1;
                let node_ns = if windows <= 2 { 400 * MS } else { 0 };
                conductor.apply(now_ns, Input::LagMeasured(Lateness { node_ns, ..Lateness::default() }));
            }
        }
        // The last one is that of the last reads.
        assert!(conductor.is_over() && windows == 4, "{windows}");
    });
    assert!(history.contains("unmet") && !history.contains("late_us"), "{history}");
}

#[test]
fn a_replica_that_catches_up_only_in_extra_time_is_recorded() {
    for (delivered_ms, is_behind) in [(1_000, false), (8_000, true)] {
        let history = history_with(true, r#""settle_us":1000000"#, |conductor| {
            introduce(conductor);
            let deliver = |node| Input::Output { node, output: NodeOutput::Indication(Indication::Deliver(1, None)) };
            conductor.apply(0, deliver(0));
            for now_ns in (0..2_000).map(|tenth| tenth * 10 * MS) {
                while conductor.wake(now_ns) || conductor.look(now_ns) {}
                if conductor.commands().iter().any(|order| matches!(order, Command::MeasureLag)) {
                    conductor.apply(now_ns, Input::LagMeasured(Lateness { node_ns: 400 * MS, ..Lateness::default() }));
                }
                if now_ns == delivered_ms * MS {
                    conductor.apply(now_ns, deliver(1));
                }
            }
            assert!(conductor.is_over());
        });
        assert_eq!(history.contains("behind_us"), is_behind, "{history}");
    }
}

#[test]
fn a_broadcast_of_the_last_moment_is_waited_for() {
    let history = history("", |conductor| {
        introduce(conductor);
        let mut said = false;
        for now_ns in (0..1_000).map(|tenth| tenth * 10 * MS) {
            while conductor.wake(now_ns) || conductor.look(now_ns) {}
            if conductor.commands().iter().any(|order| matches!(order, Command::MeasureLag)) {
                // The run is nearly over, and a node takes up a request that its client has given up.
                if !said {
                    said = true;
                    conductor.apply(
                        now_ns,
                        Input::Output { node: 0, output: NodeOutput::Indication(Indication::Broadcast(1)) },
                    );
                }
                conductor.apply(now_ns, Input::LagMeasured(Lateness::default()));
            }
            if said && now_ns == 3_000 * MS {
                for node in [0, 1] {
                    conductor.apply(
                        now_ns,
                        Input::Output { node, output: NodeOutput::Indication(Indication::Deliver(1, None)) },
                    );
                }
            }
        }
        assert!(conductor.is_over());
    });
    assert!(history.matches(r#""f":"deliver""#).count() == 2 && !history.contains("unmet"), "{history}");
}

#[test]
fn a_crowd_excuses_nodes_only_while_their_processes_come_and_go() {
    let history = history("", |conductor| {
        introduce(conductor);
        conductor.apply(0, Input::Output { node: 0, output: NodeOutput::Indication(Indication::Deliver(1, None)) });
        let mut windows = 0;
        for now_ns in (0..1_000).map(|tenth| tenth * 10 * MS) {
            while conductor.wake(now_ns) || conductor.look(now_ns) {}
            if conductor.commands().iter().any(|order| matches!(order, Command::MeasureLag)) {
                windows += 1;
                conductor.apply(now_ns, Input::LagMeasured(Lateness { crowd_ns: 2_000 * MS, ..Lateness::default() }));
            }
        }
        // The drain, one more, and the last reads.
        assert!(conductor.is_over() && windows == 3, "{windows}");
    });
    assert!(history.contains("unmet") && !history.contains("late_us"), "{history}");
}

#[test]
fn who_had_no_processor_for_its_introduction_is_not_blamed_for_the_last_reads() {
    let history = history("", |conductor| {
        conductor.commands();
        for node in [0, 1] {
            conductor.apply(0, Input::Started(node));
        }
        // Busy for as long as there is patience, and then no more.
        let mut lateness =
            std::iter::repeat_n(Lateness { node_ns: 400 * MS, ..Lateness::default() }, EXTRA_TIMES_MAX as usize + 1);
        for now_ns in (100..2_000).map(|tenth| tenth * 10 * MS) {
            while conductor.wake(now_ns) || conductor.look(now_ns) {}
            if conductor.commands().iter().any(|order| matches!(order, Command::MeasureLag)) {
                conductor.apply(now_ns, Input::LagMeasured(lateness.next().unwrap_or_default()));
            }
        }
        assert!(conductor.is_over());
    });
    assert!(history.contains(r#""f":"read""#) && !history.contains(r#""f":"silent""#), "{history}");
}

#[test]
fn who_had_no_processor_for_the_last_reads_is_not_blamed() {
    let reads = |of_reads: Lateness| {
        history("", |conductor| {
            introduce(conductor);
            let mut lateness = vec![of_reads, Lateness::default()];
            for now_ns in (0..1_000).map(|tenth| tenth * 10 * MS) {
                while conductor.wake(now_ns) || conductor.look(now_ns) {}
                if conductor.commands().iter().any(|order| matches!(order, Command::MeasureLag)) {
                    conductor.apply(now_ns, Input::LagMeasured(lateness.pop().unwrap()));
                }
            }
            assert!(conductor.is_over() && lateness.is_empty());
        })
    };
    let late = Lateness { node_ns: 2_000 * MS, ..Lateness::default() };
    assert!(reads(Lateness::default()).contains(r#""f":"silent""#) && !reads(late).contains(r#""f":"silent""#));
}

#[test]
fn a_request_that_nodes_never_support_is_named_with_their_error() {
    history("", |conductor| {
        introduce(conductor);
        let refusals = [(Asked::Generate(1), 10), (Asked::Echo(1), 10), (Asked::Echo(2), 11)];
        for (asked, code) in refusals {
            conductor.with_requests(|requests, cx| requests.send_request(0, asked, cx));
            let sent = conductor.commands().into_iter().find_map(|command| match command {
                Command::SendRequest { request, .. } => Some(request),
                _ => None,
            });
            let OutgoingRequest { client, msg_id, .. } = sent.unwrap();
            let reply = Reply::Refused(code, "not here".to_owned());
            reply_to(conductor, Answer { client, in_reply_to: msg_id, reply });
        }
        conductor.requests.note_errors(&conductor.run, &mut conductor.out);
        assert_eq!(conductor.out.notes, ["the nodes refused every generate (1 in all): not here"]);
    });
}

#[test]
fn lost_requests_do_not_silence_the_clients_of_a_node() {
    let operations: Vec<_> = (1..=9).map(|m| json!({ "when": { "at_us": 0 }, "node": "n1", "broadcast": m })).collect();
    let sent = |more: &str| {
        let history =
            history_with(false, &format!(r#""clients_max":2,{more}"operations":{}"#, json!(operations)), |conductor| {
                introduce(conductor);
                (0..=400).for_each(|ms| while conductor.wake(ms * MS) {});
            });
        assert!(!history.contains("timeout"), "an overdue request stays open");
        history.matches(r#""type":"invoke""#).count()
    };
    assert_eq!((sent(""), sent(r#""overdue_us":100000,"#)), (1, 5));
}

#[test]
fn a_users_node_may_lose_a_request_under_faults_however_short_the_drain() {
    let fields = r#""settle_us":1000,"faults":[{"id":1,"when":{"at_us":9},"fault":{"kill":{"node":"n2"}}}]"#;
    history_with(false, fields, |conductor| {
        introduce(conductor);
        for message in 1..=2 {
            conductor.with_requests(|requests, cx| requests.send_request(0, Asked::Broadcast(message), cx));
        }
        let [(_, lost), (client, later)] = conductor.requests.clients.unanswered(None)[..] else {
            panic!("two are open")
        };
        assert!(is_missed(&lost, conductor.end_progress(), &conductor.run, &conductor.nodes));
        reply_to(conductor, Answer { client, in_reply_to: later.msg_id, reply: Reply::Done });
        assert!(!is_missed(&lost, conductor.end_progress(), &conductor.run, &conductor.nodes));
    });
}

#[test]
fn lateness_excuses_from_a_tenth_for_the_harness_and_from_a_third_for_a_node() {
    for (harness_ns, node_ns, excuses) in [(29, 99, false), (30, 0, true), (0, 100, true)] {
        assert_eq!(Lateness { harness_ns, node_ns, crowd_ns: 0 }.excuses(300), excuses);
    }
}
