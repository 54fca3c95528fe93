//! Remote procedure calls: random histories compared with the naive twins.

use proptest::prelude::*;
use temblor_checkers::header::{Crashes, Header};
use temblor_checkers::options::Options;

use crate::judge::random::agrees_with_twins;
use crate::judge::script::header;
use crate::judge::twin::TWINS;

/// A line of any kind about payments: few charges, so that they meet.
fn line() -> impl Strategy<Value = String> {
    let ledger = prop::collection::vec(17..=19u8, 0..4);
    (0..13u8, 1..=3u8, 17..=19u8, 1..=3u8, ledger).prop_map(|(kind, c, number, pos, ledger)| match kind {
        0..=3 => format!("c{c} charges n2 {number}"),
        4..=5 => format!("c{c} charged n2 {number}"),
        6 => format!("c{c} declined n2 {number}"),
        7 => format!("c{c} lost n2 {number}"),
        12 => format!("c{c} audits n1"),
        8..=9 => format!("n1 charged {number} @{pos} n2/1/{c}"),
        _ => format!("c{c} reads n1 {}", ledger.iter().map(u8::to_string).collect::<Vec<_>>().join(" ")),
    })
}

proptest! {
    #![proptest_config(ProptestConfig { cases: quick_tier::cases(1000), failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn on_any_lines_about_payments_every_checker_agrees_with_its_twin(lines in prop::collection::vec(line(), 0..14)) {
        let names: Vec<&str> = TWINS.iter().map(|(name, _)| *name).collect();
        let header = Header { crashes: Crashes::Recover, ..header(3, &names) };
        let options = Options::default();
        let starts = (1..=3).map(|n| format!("n{n} starts"));
        let lines: Vec<String> = starts.chain(lines).chain(["nemesis ok drained".to_owned()]).collect();
        agrees_with_twins(&lines, &header, &options)?;
    }
}
