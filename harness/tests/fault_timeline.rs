//! Overlapping faults in `sim`: each ends on the timeline when it ended in the nemesis, and exports and reports agree.

use std::collections::BTreeMap;
use std::io::Read as _;

use base64::Engine as _;
use serde_json::{Value, json};
use temblor_checkers::faults::{EndedBy, FaultChange, FaultInterval, FaultKind, FaultTimeline};
use temblor_checkers::reader::Reader;
use temblor_workloads::chance::mix;

use crate::command::Temblor;

const FAULTS: u64 = 14;
/// The fault with this id plus n begins when the nemesis is done with fault n, which shows that moment in the history.
const MARKER: u64 = 100;

fn plan(seed: u64) -> Value {
    let mut faults = Vec::new();
    for id in 1..=FAULTS {
        let [kind, node, at, length] = [0, 1, 2, 3].map(|part| mix(seed, &[id, part]));
        let node = format!("n{}", 1 + node % 2);
        let links = json!([[node, "n3"]]);
        let fault = match kind % 9 {
            0..3 => json!({ "pause": { "node": node } }),
            3..5 => json!({ "kill": { "node": node } }),
            5 => json!({ "stutter": { "node": node, "stopped_us": 30_000, "running_us": 9_000 } }),
            6 => json!({ "partition": { "cut": links } }),
            7 => json!({ "flap": { "up_us": 30_000, "down_us": 20_000, "links": links } }),
            _ => json!({ "loss": { "chance_ppm": 300_000, "links": links } }),
        };
        let when = json!({ "at_us": 500_000 + at % 1_000 * 1_000 });
        faults.push(json!({ "id": id, "when": when, "for_us": 1_000 + length % 600 * 1_000, "fault": fault }));

        let when = json!({ "after": { "seen": { "fault": { "id": id } } } });
        faults.push(json!({ "id": MARKER + id, "when": when, "fault": { "reset-connections": { "links": links } } }));
    }

    let operations =
        Vec::from_iter((1..=78).map(|n| json!({ "when": { "at_us": n * 60_000 }, "node": "n3", "broadcast": n })));
    json!({
        "format": 1, "algorithm": "raft", "seed": seed, "nodes": ["n1", "n2", "n3"], "length_us": 5_000_000,
        "operations": operations, "faults": faults,
    })
}

/// The faults that were applied, by their ids, each with the time and the cause of its end.
fn timeline(history: &str) -> BTreeMap<u64, (FaultInterval, u64, EndedBy)> {
    let mut reader = Reader::new(history.as_bytes());
    let mut timeline = FaultTimeline::default();
    let mut faults = BTreeMap::new();
    while let Some(op) = reader.next().unwrap() {
        for change in timeline.observe(&op, reader.names()) {
            if let FaultChange::Ended(fault, by) = change {
                faults.insert(fault.id, (fault, op.time, by));
            }
        }
    }
    assert_eq!(timeline.in_force().count(), 0);
    faults
}

/// The ends of the faults that a page gives its script.
fn ends_on_page(page: &str) -> Value {
    let packed = page.split_once(r#"id="trace""#).unwrap().1.split(['>', '<']).nth(1).unwrap();
    let bytes = base64::engine::general_purpose::STANDARD.decode(packed).unwrap();
    let mut text = String::new();
    flate2::read::GzDecoder::new(&bytes[..]).read_to_string(&mut text).unwrap();
    text.lines().last().unwrap().parse::<Value>().unwrap()["faults"].take()
}

#[apply(trial!)]
fn every_reader_ends_a_fault_when_the_nemesis_did() {
    let mut killed_pauses = 0;
    for seed in 1..=12 {
        let temblor = Temblor::new();
        temblor.write("plan.json", plan(seed).to_string());
        temblor.run("run raft -x sim --plan plan.json").expect(0);
        temblor.run("report --out page.html").expect(0);

        let faults = timeline(&temblor.read("results/latest/history.jsonl"));
        let perfetto: Value = temblor.run("export --format perfetto").expect(0).out.parse().unwrap();
        let jepsen = temblor.run("export --format jepsen").expect(0).out;
        let page = temblor.read("page.html");
        let explorer = ends_on_page(&page);
        assert_eq!(jepsen.matches(":f :start-").count(), jepsen.matches(":f :stop-").count());

        for (id, (fault, ended_ns, by)) in faults.range(..=FAULTS) {
            let label = fault.label();
            // The nemesis keeps a kill until its node is back.
            if fault.kind != FaultKind::Kill {
                assert_eq!(*ended_ns, faults[&(MARKER + id)].0.began.time, "seed {seed}: {label}");
            }
            if *by == EndedBy::Exit {
                killed_pauses += 1;
            }

            let slice = perfetto["traceEvents"].as_array().unwrap().iter().find(|event| event["name"] == label);
            assert_eq!(slice.unwrap()["dur"], (ended_ns - fault.began.time) as f64 / 1e3, "seed {seed}: {label}");

            let stop =
                format!(":time {ended_ns}, :type :info, :process :nemesis, :f :stop-{}, :value {{:id {id},", fault.f);
            assert_eq!(jepsen.matches(&stop).count(), 2, "seed {seed}: {stop}");

            let shade = format!("{label}, {} to {} ms", fault.began.time / 1_000_000, ended_ns / 1_000_000);
            assert!(page.contains(&shade), "seed {seed}: {shade}");
            assert_eq!(explorer[(fault.began.index + 1).to_string()], *ended_ns, "seed {seed}: {label}");
        }
    }
    assert!(killed_pauses >= 5, "{killed_pauses}");
}
