//! The crash texts against what real runtimes have logged, and against harmless lines that resemble them.

use super::{Forbidden, Hit, MemoryReport};
use crate::store::crash_texts::Meaning;

fn classify(log: &str) -> &'static str {
    let forbidden = Forbidden { forbids_crashes: true, ..Forbidden::default() };
    let lines = Vec::from_iter(log.lines());
    let hits = Vec::from_iter((0..lines.len()).filter_map(|at| forbidden.hit(&lines[at..])));
    let has = |test: fn(&Hit) -> bool| hits.iter().any(test);

    let is_crash = has(|hit| hit.is_forbidden && !hit.is_of_connection);
    match () {
        () if is_crash && has(|hit| hit.memory == Some(MemoryReport::Error)) => "memory error",
        () if is_crash => "crash",
        () if has(|hit| hit.meaning == Some(Meaning::Exception)) => "crash if fatal",
        () if has(|hit| hit.meaning == Some(Meaning::Remark)) => "note",
        () => "harmless",
    }
}

#[test]
fn each_log_means_what_its_heading_says() {
    for case in include_str!("logs.txt").split("### ").skip(1) {
        let (heading, log) = case.split_once('\n').unwrap();
        assert_eq!(classify(log), heading.split(':').next().unwrap(), "{heading}");
    }
}
