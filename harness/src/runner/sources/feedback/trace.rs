//! The behaviours of a finished run: as the conductor saw them on a real system, and otherwise from its files.

use std::io::{BufRead as _, BufReader};

use serde::Deserialize;

use crate::host::files::open_within;
use crate::run::coverage::behaviours::{Observed, Sequences};
use crate::runner::execution::ExecutedRun;

/// The most lines of a trace that are looked at.
const LINES_MAX: usize = 300_000;

/// What matters of a line of the trace or of the history.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Line {
    #[serde(alias = "time")]
    out: Option<u64>,
    #[serde(alias = "process")]
    to: serde_json::Value,
    #[serde(alias = "f")]
    key: String,
    body: String,
}

/// What a run with these nodes has shown.
pub(crate) fn observed_in(run: &ExecutedRun, nodes: &[String]) -> Observed {
    if let Some(observed) = &run.observed {
        return observed.clone();
    }
    let lines = |name: &str| {
        let lines = open_within(run.record.path(), name).into_iter().flat_map(|file| BufReader::new(file).lines());
        Vec::from_iter(
            lines.map_while(Result::ok).take(LINES_MAX).filter_map(|line| serde_json::from_str::<Line>(&line).ok()),
        )
    };
    let lives = lines("history.jsonl").into_iter().filter(|op| ["start", "exit"].contains(&&*op.key));
    let mut met: Vec<Line> = lives.chain(lines("messages.jsonl")).collect();
    met.sort_by_key(|line| line.out);
    let mut sequences = Sequences::default();
    for Line { out, to, key, body } in met {
        if let Some((at_ns, node)) = out.zip(nodes.iter().position(|node| to == **node)) {
            sequences.received(at_ns, node, if key == "exit" { "crash" } else { &key }, body.as_bytes());
        }
    }
    sequences.observed(run.record.facts().main_phase_ns.unwrap_or(0))
}
