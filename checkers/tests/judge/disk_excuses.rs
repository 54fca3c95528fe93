//! When an I/O error stops excusing the crashes of its node: every short sequence of events, against a search through that sequence.

use temblor_checkers::header::{Crashes, Header};
use temblor_checkers::options::Options;
use temblor_checkers::verdict::Outcome;

use crate::judge::script::{header, judge, ops};

#[derive(Clone, Copy, Debug, PartialEq)]
enum Event {
    FaultEnds,
    Restart,
    RestartOfOnlyDaemon,
    RestartOfOneDaemon,
    Serves,
    OtherNodeServes,
    FilesIntact,
}

use Event::*;

const EVENTS: [Event; 7] =
    [FaultEnds, Restart, RestartOfOnlyDaemon, RestartOfOneDaemon, Serves, OtherNodeServes, FilesIntact];

/// Whether the last line is a violation, after this fault and these events.
fn violates(fault: &str, events: &[Event], last: &str) -> bool {
    let fault = format!(r#"{fault} {{"id":1,"class":"disk","node":"n1"}}"#);
    let mut script =
        format!("n1 n2 n3 start\nnemesis invoke {fault}\nnemesis info impaired {{\"of\":1,\"node\":\"n1\"}}\n");
    for (id, event) in (2..).zip(events) {
        script += &match event {
            FaultEnds => format!("nemesis ok {fault}\n"),
            Restart => format!("nemesis kills n1 #{id}\nn1 starts\n"),
            RestartOfOnlyDaemon => "n1 quits\nn1 info process-start {\"only\":true}\n".to_owned(),
            RestartOfOneDaemon => "n1 quits\nn1 info process-start {}\n".to_owned(),
            Serves => "c1 says n1 a\nc1 hears n1 a\n".to_owned(),
            OtherNodeServes => "c1 says n2 a\nc1 hears n2 a\n".to_owned(),
            FilesIntact => "nemesis info files-intact {\"node\":\"n1\"}\n".to_owned(),
        };
    }

    let header = Header { crashes: Crashes::Recover, settle_us: Some(1_000_000), ..header(3, &["survives"]) };
    judge(Some(&header), &ops(&(script + last)), &Options::default()).outcome == Outcome::Violation
}

/// The twin: at some point, the files were intact, and the latest life had begun after the fault and had served.
fn has_recovered(fault: &str, events: &[Event]) -> bool {
    (0..=events.len()).map(|length| &events[..length]).any(|past| {
        let are_intact = fault == "read-error" || fault == "disk-full" && past.contains(&FilesIntact);
        let start = past.iter().rposition(|event| [Restart, RestartOfOnlyDaemon].contains(event));
        are_intact && start.is_some_and(|start| past[..start].contains(&FaultEnds) && past[start..].contains(&Serves))
    })
}

#[test]
fn the_excuse_ends_exactly_when_the_node_has_recovered() {
    for fault in ["read-error", "disk-full", "bitflip"] {
        for number in 0..EVENTS.len().pow(4) {
            let events = [0, 1, 2, 3].map(|digit| EVENTS[number / EVENTS.len().pow(digit) % EVENTS.len()]);
            let last = ["n1 exits signal 6", "n1 logs panic: no leader", "n1 panics", "n1 silent"][number % 4];
            assert_eq!(violates(fault, &events, last), has_recovered(fault, &events), "{fault}, {events:?}, {last}");
        }
    }
}

#[test]
fn to_be_ready_is_enough_only_for_a_node_without_clients() {
    let last = "nemesis ok restart {\"of\":1,\"node\":\"n1\"}\nn1 exits signal 6";
    assert!(violates("read-error", &[FaultEnds, Restart], last));
    assert!(!violates("read-error", &[Serves, FaultEnds, Restart], last));
}
