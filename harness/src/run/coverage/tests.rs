//! Tests of the coverage, without a conductor.

use super::behaviours::Coverage;
use crate::host::pattern::template;
use crate::run::fixture::{Fixture, MS};

#[test]
fn lines_that_differ_in_numbers_are_one_behaviour() {
    let Fixture { run, nodes, out, .. } = Fixture::new();
    let mut coverage = Coverage::default();
    for line in ["elected in term 4", "elected in term 17", "42"] {
        coverage.record_line(1, line, &template(line), &run, &nodes);
    }

    let sightings = coverage.collected(&run, &out).sightings;
    assert_eq!(Vec::from_iter(sightings.iter().map(|first| (first.spot.node.as_str(), first.spot.times))), [("n2", 2)]);
}

#[test]
fn packets_begin_a_burst_only_after_a_silence() {
    let Fixture { run, nodes, .. } = Fixture::new();
    let mut coverage = Coverage::default();
    assert_eq!([20, 25, 50].map(|ms| coverage.record_packets(0, ms * MS, ms * MS, &run, &nodes)), [true, false, true]);
}
