//! Reads, echoes and ids: random histories compared with the naive twins.

use proptest::prelude::*;
use temblor_checkers::header::{Acknowledges, Crashes, Header};
use temblor_checkers::options::Options;

use crate::judge::random::agrees_with_twins;
use crate::judge::script::header;
use crate::judge::twin::TWINS;

/// A line of any kind: few messages, so that they meet.
fn line() -> impl Strategy<Value = String> {
    let found = prop::collection::vec(1..=3u8, 0..4);
    (0..18u8, 1..=3u8, 1..=3u8, found).prop_map(|(kind, n, m, found)| match kind {
        0..=2 => format!("c{m} asks n{n} m{m}"),
        3..=4 => format!("c{m} ok n{n} m{m}"),
        5 => format!("c1 says n{n} {m}"),
        6 => format!("c{m} hears n{n} {m}"),
        7 => format!("c{m} given n{n} {}", found.len()),
        8 => format!("nemesis invoke kill {{\"id\":{m},\"class\":\"kill\",\"node\":\"n{n}\"}}"),
        9 => format!("n{n} exits signal 9"),
        10 => format!("n{n} starts"),
        11 => format!("c{m} seeks n{n}"),
        12 => format!("c{m} misses n{n}"),
        _ => format!("c9 finds n{n} {}", found.iter().map(|m| format!("m{m} ")).collect::<String>()),
    })
}

proptest! {
    #![proptest_config(ProptestConfig { cases: quick_tier::cases(1000), failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn on_any_lines_about_answers_every_checker_agrees_with_its_twin(
        lines in prop::collection::vec(line(), 0..20), recovers in any::<bool>(), drained in any::<bool>(),
    ) {
        let names: Vec<&str> = TWINS.iter().map(|(name, _)| *name).collect();
        let (crashes, ok) = match recovers {
            true => (Crashes::Recover, Acknowledges::Delivered),
            false => (Crashes::Stop, Acknowledges::Taken),
        };
        let header = Header { crashes, ok, ..header(3, &names) };
        let options = Options::default();
        let starts = (1..=3).map(|n| format!("n{n} starts"));
        let end = if drained { "nemesis ok drained" } else { "nemesis info drained" };
        let lines: Vec<String> = starts.chain(lines).chain([end.to_owned()]).collect();
        agrees_with_twins(&lines, &header, &options)?;
    }
}
