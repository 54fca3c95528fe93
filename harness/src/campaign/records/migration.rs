//! Migration: reads the campaign folders of earlier releases, in memory only.
//!
//! Runs are dealt to the cells in turn, so a campaign has to keep the cells that it began with. The first release,
//! which is known by its commit `621c35f`, did not record them. They follow from its campaign file, read with the
//! defaults of that release.

mod sentences;

use std::collections::BTreeSet;
use std::path::Path;

use serde::{Deserialize, Serializer};
use serde_json::{Value, json};
use temblor_workloads::faults;
use toml::Spanned;

pub(super) use self::sentences::entry as with_state;
pub(crate) use self::sentences::{entries, error, read_note, signature, triage_state};
use super::entry::Entry;
use super::identity::{Identity, Symptom, Trouble};
use super::record::{Line, RegressionLine, RetryOutcome};
use super::shape::trouble;
use super::status::RunMark;
use crate::campaign::settings::cells::Cell;
use crate::campaign::settings::definition::{Definition, Purpose};
use crate::campaign::settings::file::{self, Mistake};

/// The shape of an earlier failure in a journal of 621c35f.
pub(crate) const UNRECORDED: &str = "shape not recorded";
/// The default size of a cluster in 621c35f.
const FIRST_RELEASE_NODES: u16 = 5;
/// The meaning of `all` in 621c35f.
const FIRST_RELEASE_ALL: &str = "best-effort, retransmit, eager, eager over durable-links, fifo over eager, \
    fifo over retransmit, fifo over best-effort, fifo over durable-eager, eager-uniform, gossip, \
    causal over eager, causal over retransmit, causal over best-effort, causal over durable-eager, total-sequencer, \
    total-lamport, fifo-total, election, paxos, multi-paxos, \
    raft, raft over pre-vote, viewstamped, zab, rpc over durable-keys, \
    rpc over memory-keys, rpc over retry, rpc over no-retry, broadcast over eager, broadcast over durable-eager, \
    echo, unique-ids";

/// A [`RegressionLine`] of 621c35f, which gave its result as a run's mark.
#[derive(Deserialize)]
struct MarkedRegression {
    name: String,
    system: String,
    property: String,
    mark: RunMark,
    why: String,
}

/// A campaign file with the cells that it had in 621c35f.
pub(crate) fn definition(name: &str, text: &str, base: &Path, purpose: Purpose) -> Result<Definition, Mistake> {
    let mut file = file::parse(text)?;
    for scenario in file.scenario.iter_mut().map(Spanned::get_mut) {
        if scenario.nodes.is_empty() {
            scenario.nodes.push(Spanned::new(0..0, FIRST_RELEASE_NODES));
        }
        let expand_all = |named: &Spanned<String>| match named.get_ref().as_str() {
            "all" => FIRST_RELEASE_ALL.split(", ").map(|name| Spanned::new(named.span(), name.to_owned())).collect(),
            _ => vec![named.clone()],
        };
        scenario.algorithms = scenario.algorithms.iter().flat_map(expand_all).collect();
    }
    Definition::of_file(file, name, text, base, purpose, as_in_first_release)
}

/// Adapts a cell to the rules of 621c35f; `None` if that release skipped it.
fn as_in_first_release(mut cell: Cell) -> Option<Cell> {
    // A single node could only be paused.
    if *cell.nodes.end() == 1 && cell.classes().iter().any(|class| *class != "pause") {
        return None;
    }
    // Network faults have no effect on nodes that send nothing. They are refused now, so the cell runs without them.
    if cell.system.is_silent() {
        let class = |name: &str| faults::find(name).map_or(name, |fault| fault.class).to_owned();
        cell.faults.retain(|name| !matches!(&*class(name), "partition" | "link" | "connection"));
        if cell.faults.is_empty() {
            cell.faults.push("none".to_owned());
        }
    }
    Some(cell)
}

/// Parses a line of any release's journal, with its state.
pub(crate) fn entry(bytes: &[u8]) -> serde_json::Result<Entry> {
    let line = line(bytes)?;
    let state = match line {
        Line::Triage(_) | Line::Regression(_) => serde_json::from_slice::<Value>(bytes)?.get("state").cloned(),
        _ => None,
    };
    Ok(match (line, state) {
        (Line::Triage(line), Some(state)) => Entry::triage(line, serde_json::from_value(state)?),
        (Line::Regression(line), Some(state)) => Entry::regression(line, serde_json::from_value(state)?),
        (line, _) => sentences::entry(line),
    })
}

/// Parses a line, and fills in what 621c35f did not store: the kinds of fault of a triage, and a regression's identity.
fn line(bytes: &[u8]) -> serde_json::Result<Line> {
    match serde_json::from_slice(bytes) {
        Ok(Line::Triage(mut triage)) if serde_json::from_slice::<Value>(bytes)?.get("needs").is_none() => {
            triage.needs = needs(&triage.shape);
            Ok(Line::Triage(triage))
        }
        Err(error) => serde_json::from_slice(bytes).map(regression).map_err(|_| error),
        line => line,
    }
}

/// The kinds of trouble that a shape names: `gap: kill, a lost frame`.
fn needs(shape: &str) -> BTreeSet<Trouble> {
    let names = shape.split_once(": ").into_iter().flat_map(|(_, names)| names.split(", "));
    names.map(|name| faults::find(name).map_or(Trouble::Messages, |fault| trouble(fault.class))).collect()
}

/// Converts a regression's line of 621c35f.
fn regression(MarkedRegression { name, system, property, mark, why }: MarkedRegression) -> Line {
    let result = match mark {
        RunMark::Violation => RetryOutcome::Fails,
        RunMark::Ok => RetryOutcome::Fixed,
        _ => RetryOutcome::Unclear,
    };
    let identity = Identity {
        system,
        symptom: Symptom { property, shape: UNRECORDED.to_owned() },
        shows: BTreeSet::new(),
        needs: [Trouble::Messages, Trouble::Crashes].into(),
        is_small: false,
    };
    let why = why.trim_start_matches("still there: ").to_owned();
    Line::Regression(RegressionLine { name, identity, outcome: result, is_changed: false, why })
}

/// Writes the regressions of a summary with the fields of 621c35f too, which scripts may read.
pub(crate) fn with_marks<S: Serializer>(lines: &[RegressionLine], serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_seq(lines.iter().map(|line| {
        let mut fields = json!(line);
        fields["system"] = json!(line.identity.system);
        fields["property"] = json!(line.identity.symptom.property);
        fields["mark"] = json!(match line.outcome {
            RetryOutcome::Fails | RetryOutcome::FailsOtherwise => RunMark::Violation,
            RetryOutcome::Fixed | RetryOutcome::NotSeen => RunMark::Ok,
            RetryOutcome::Unclear => RunMark::DidNotRun,
            RetryOutcome::NotRun | RetryOutcome::Untried => RunMark::NoVerdict,
        });
        fields
    }))
}
