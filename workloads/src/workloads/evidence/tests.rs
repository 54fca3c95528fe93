use serde_json::{Value, json};

use super::{Evidence, OUTAGES_MAX, RequestEnd};
use crate::plan::{Ask, Plan};
use crate::workloads::clients::Turn;
use crate::workloads::storage::SUBSTITUTES_MAX;
use crate::workloads::{Asked, of_plan};

/// Sends operations as a run would, all to one node.
struct Run {
    plan: Plan,
    evidence: Evidence,
    requests: u64,
}

impl Run {
    /// A plan of this workload with one operation, whose number is 1.
    fn new(workload: &str, operation: &str, body: Option<Value>, keeps_evidence: bool) -> Self {
        let mut text = json!({
            "format": 1, "algorithm": "store", "workload": workload, "seed": 1, "nodes": ["n1", "n2"], "length_us": 9,
            "surroundings": { "keeps_evidence": keeps_evidence },
            "operations": [{ "when": { "at_us": 1 }, "node": "n1", operation: 1 }],
        });
        match body {
            Some(body) => text["bodies"] = json!({ "1": body }),
            None => text["operations"][0]["key"] = 0.into(),
        }
        let plan: Plan = serde_json::from_value(text).unwrap();
        Self { evidence: Evidence::new(&plan, of_plan(&plan)).unwrap(), plan, requests: 0 }
    }

    fn registers() -> Self {
        Self::new("lin-kv", "write", None, true)
    }

    fn send(&mut self, asked: Asked) -> u64 {
        self.requests += 1;
        self.evidence.sent(&self.plan, self.requests, 0, asked);
        self.requests
    }

    /// Sends an operation, and returns its request.
    fn begin(&mut self, ask: Ask, key: u64) -> Asked {
        let route = self.evidence.route(&self.plan, 0, (ask, 1, key));
        let mut clients = (of_plan(&self.plan).clients)(&self.plan);
        let asked = route.apply(clients.request(&self.plan, Turn::probe(1, 0, route.ask, 1, route.key)));
        self.send(asked);
        asked
    }

    /// Sends an operation that succeeds at once. Returns its fields.
    fn serve(&mut self, ask: Ask, key: u64) -> Value {
        let asked = self.begin(ask, key);
        self.evidence.ended(self.requests, RequestEnd::Served);
        asked.value_in(&self.plan)
    }

    fn write(&mut self, key: u64) -> u64 {
        self.serve(Ask::Write, key)["key"].as_u64().unwrap()
    }

    /// Sends the reads that are due, and ends them so.
    fn end_reads(&mut self, end: RequestEnd) -> Vec<Asked> {
        let reads = Vec::from_iter(self.evidence.take_reads().into_iter().map(|(_, asked)| asked));
        for asked in &reads {
            let request = self.send(*asked);
            self.evidence.ended(request, end);
        }
        reads
    }
}

#[test]
fn after_a_disruption_a_key_is_read_before_it_is_overwritten_and_the_last_one_is_retired() {
    let mut run = Run::registers();
    assert_eq!([run.write(0), run.write(1), run.write(0), run.write(1)], [0, 1, 0, 1]);
    assert_eq!(run.end_reads(RequestEnd::Served), []);
    run.evidence.disrupted();
    assert_eq!(run.serve(Ask::Read, 1)["key"], 1);
    assert_eq!([run.write(0), run.write(1)], [1_000, 1_001]);
    assert_eq!(run.serve(Ask::Read, 0)["key"], 1_000);
    assert!(!run.evidence.is_complete());
    assert_eq!(run.end_reads(RequestEnd::Served), [Asked::Read(0)]);
    assert_eq!([run.write(0), run.write(1)], [0, 1_001]);
    assert!(run.evidence.is_complete() && run.evidence.substitutes().eq([1_000, 1_001]));
}

#[test]
fn a_read_from_before_the_disruption_or_one_that_fails_does_not_count() {
    let mut run = Run::registers();
    assert_eq!([run.write(0), run.write(1)], [0, 1]);
    let early = run.send(Asked::Read(0));
    run.evidence.disrupted();
    run.evidence.ended(early, RequestEnd::Served);
    run.begin(Ask::Write, 0);
    assert_eq!(run.end_reads(RequestEnd::Unavailable), [Asked::Read(0)]);
    assert_eq!(run.begin(Ask::Write, 0).value()["key"], 1_000);
    assert_eq!(run.end_reads(RequestEnd::Served), [], "the node has served nothing since");
    assert_eq!([run.write(0), run.write(0)], [1_000; 2]);
    assert!(run.end_reads(RequestEnd::Served).contains(&Asked::Read(0)));
    assert_eq!(run.write(0), 0);
}

#[test]
fn the_last_put_and_the_last_delete_that_removed_a_value_are_retired() {
    let mut run = Run::registers();
    assert_eq!([0, 1, 2].map(|key| run.write(key)), [0, 1, 2]);
    run.serve(Ask::Delete, 2);
    run.serve(Ask::Delete, 3);
    run.evidence.disrupted();
    (0..4).for_each(|key| drop(run.serve(Ask::Read, key)));
    assert_eq!([0, 1, 2, 3].map(|key| run.write(key)), [0, 1_001, 1_002, 3]);
}

#[test]
fn a_single_node_keeps_an_old_value_in_use() {
    let mut run = Run::registers();
    run.evidence.has_replicas = false;
    assert_eq!([0, 1].map(|key| run.write(key)), [0, 1]);
    run.serve(Ask::Delete, 1);
    run.evidence.disrupted();
    (0..2).for_each(|key| drop(run.serve(Ask::Read, key)));
    assert_eq!([0, 1].map(|key| run.write(key)), [0, 1_001]);
}

#[test]
fn a_key_is_contended_until_a_write_from_before_the_disruption_is_acknowledged() {
    let mut run = Run::registers();
    run.begin(Ask::Write, 0);
    run.evidence.disrupted();
    assert_eq!(run.begin(Ask::Write, 0).value()["key"], 0);
    run.evidence.ended(1, RequestEnd::Served);
    assert_eq!(run.write(0), 1_000);
}

#[test]
fn a_key_is_read_after_concurrent_writes() {
    let mut run = Run::registers();
    let writes = [1, 2].map(|value| run.send(Asked::Write { key: 0, value }));
    run.evidence.ended(writes[0], RequestEnd::Served);
    assert_eq!(run.end_reads(RequestEnd::Served), []);
    run.evidence.ended(writes[1], RequestEnd::Served);
    assert_eq!(run.end_reads(RequestEnd::Served), [Asked::Read(0)]);
}

#[test]
fn without_the_field_nothing_changes_and_an_overwrite_makes_the_evidence_incomplete() {
    let mut run = Run::new("lin-kv", "write", None, false);
    run.write(0);
    run.evidence.disrupted();
    assert_eq!((run.write(0), run.end_reads(RequestEnd::Served)), (0, Vec::new()));
    run.serve(Ask::Read, 0);
    assert!(!run.evidence.is_complete());
}

#[test]
fn a_node_that_keeps_failing_is_a_disruption_only_a_few_times() {
    let mut run = Run::registers();
    for _ in 0..10 {
        run.write(0);
        run.evidence.outage(0);
        run.evidence.outage(0);
    }
    assert_eq!(run.evidence.substitutes().count(), usize::from(OUTAGES_MAX));
}

#[test]
fn the_number_of_substitutes_is_bounded_and_the_last_write_stays_protected() {
    let mut run = Run::registers();
    let mut last = [0, 1].map(|key| run.write(key));
    for _ in 0..2_000 {
        run.evidence.disrupted();
        // A write without a reply does not take the place of the acknowledged one.
        assert_ne!(run.begin(Ask::Write, 0).value()["key"], last[0]);
        run.evidence.ended(run.requests, RequestEnd::Unknown);
        run.evidence.disrupted();
        let next = [0, 1].map(|key| run.write(key));
        assert!(next[0] != last[0] && next[1] != last[1], "{last:?}");
        last = next;
    }
    assert!((SUBSTITUTES_MAX..=2 * SUBSTITUTES_MAX + 6).contains(&run.evidence.substitutes().count()));
}

#[test]
fn bodies_get_substitutes_for_each_key() {
    let body = json!({ "txn": [["r", 3, null], ["r", 4, null], ["w", 4, 1]] });
    let mut run = Run::new("txn-rw-register", "txn", Some(body.clone()), true);
    assert_eq!(run.serve(Ask::Txn, 0), body);
    run.evidence.disrupted();
    assert_eq!(run.serve(Ask::Txn, 0), json!({ "txn": [["r", 3, null], ["r", 1_004, null], ["w", 1_004, 1]] }));

    let body = json!({ "type": "batch", "writes": [["k01", 5], ["k02", null]] });
    let mut run = Run::new("batches", "request", Some(body), true);
    run.serve(Ask::Own, 0);
    run.evidence.disrupted();
    assert_eq!(run.serve(Ask::Own, 0), json!({ "writes": [["k01.1", 10], ["k02.1", null]] }));
    assert_eq!(Vec::from_iter(run.end_reads(RequestEnd::Served).iter().map(|asked| asked.f())), ["scan"]);
}

#[test]
fn a_committed_offset_is_listed_before_it_is_committed_again() {
    let mut run = Run::new("kafka", "send", None, true);
    let commit = run.send(Asked::Commit { key: 0, offset: 3 });
    run.evidence.ended(commit, RequestEnd::Served);
    run.evidence.disrupted();
    assert!(run.evidence.missing_reads().into_iter().eq([Asked::Committed(0)]));
    assert_eq!(run.serve(Ask::Commit, 0), Asked::Committed(0).value());
    assert_eq!(run.evidence.route(&run.plan, 0, (Ask::Commit, 1, 0)).ask, Ask::Commit);
}
