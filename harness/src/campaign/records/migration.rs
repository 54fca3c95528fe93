//! Migration: reads the campaign folders of earlier releases, in memory only.
//!
//! Runs are dealt to the cells in turn, so a campaign has to keep the cells that it began with. The first release,
//! which is known by its commit `621c35f`, did not record them. They follow from its campaign file, read with the
//! defaults of that release.

mod sentences;

use std::collections::BTreeSet;
use std::path::Path;

use serde::Deserialize;
use serde_json::Value;
use temblor_workloads::faults;
use toml::Spanned;

pub(crate) use self::sentences::Recovered;
pub(super) use self::sentences::read_note;
use self::sentences::{mark_reason, retry_state, triage_state};
use super::identity::{Identity, Symptom, Trouble};
use super::line_state::RetryState;
use super::record::{Line, RegressionLine, RetryOutcome};
use super::shape::trouble;
use super::status::RunMark;
use crate::campaign::settings::cells::Cell;
use crate::campaign::settings::definition::{Definition, Purpose};
use crate::campaign::settings::file;
use crate::config::diagnostic::Mistake;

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

/// Parses a line of any release's journal, and fills in what that release did not store.
pub(crate) fn line(bytes: &[u8]) -> serde_json::Result<Line> {
    let mut line = serde_json::from_slice(bytes)
        .or_else(|error| serde_json::from_slice(bytes).map(regression).map_err(|_| error))?;
    let lacks = |key: &str| serde_json::from_slice::<Value>(bytes).map(|fields| fields.get(key).is_none());
    match &mut line {
        Line::Triage(triage) => {
            if lacks("needs")? {
                triage.needs = needs(&triage.shape);
            }
            if lacks("state")? {
                triage.state = triage_state(&triage.unshrunk, triage.reproduced.is_some());
            }
        }
        Line::Regression(regression) if lacks("state")? => regression.state = retry_state(&regression.why),
        // Since 0.6, each run that proves nothing has a reason.
        Line::Run(run) if run.reason().is_none() && run.proves_nothing() => {
            if let Some(reason) = mark_reason(&run.why) {
                run.details_mut().reason = Some(reason);
            }
        }
        _ => {}
    }
    Ok(line)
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
    Line::Regression(RegressionLine {
        name,
        identity,
        outcome: result,
        is_changed: false,
        why,
        state: RetryState::Other,
    })
}
