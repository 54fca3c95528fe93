//! Fits the faults of `temblor test` to the run. Maelstrom accepts any fault for every run, so one that doesn't fit
//! gets a note instead of an error.

use anyhow::Result;
use temblor_workloads::draw::needs_peers;

use super::WAIT_US;
use crate::cli::args::{RunArgs, TestArgs};
use crate::config::options::WishArgs;
use crate::host::exit::Exit;
use crate::host::terminal::{answer, note};
use crate::host::text::seconds;
use crate::runner::sources::generator;
use crate::systems::System;

/// The most intervals in a run.
const INTERVALS_MAX: u64 = 2_000;

/// Fits faults and their interval to the run. Returns a note for each option that can't be met.
pub(super) fn fit(args: &TestArgs, system: &System, wishes: &mut WishArgs, is_search: bool) -> Vec<String> {
    let mut notes = Vec::new();
    wishes.nemesis.retain(|name| !name.trim().is_empty());
    if let nodes @ [_] = &system.node_names(wishes.nodes.unwrap_or(system.nodes()))[..] {
        let alone = system.setting(nodes.to_vec());
        let impossible = wishes.nemesis.extract_if(.., |name| needs_peers(name.trim(), &alone));
        notes
            .extend(impossible.map(|name| format!("--nemesis {name} has no effect: here it needs at least two nodes")));
    }
    if args.run.upgrade_to.is_some() {
        wishes.nemesis.retain(|name| name.trim() != "none");
        if !wishes.nemesis.iter().any(|name| name.trim().starts_with("upgrade")) {
            wishes.nemesis.push("upgrade".to_owned());
        }
    }
    if wishes.nemesis.is_empty() {
        wishes.nemesis.push("none".to_owned());
    }
    // An algorithm's faults may overlap, as in `run`, unless the user sets an interval.
    if wishes.may_miss || wishes.nemesis_interval.is_some() {
        let (interval_us, why) = interval(args, wishes);
        // The storms of a search ignore the default interval.
        let why = why.filter(|_| !is_search || wishes.nemesis_interval.is_some());
        wishes.nemesis_interval = Some(interval_us);
        notes.extend(why.filter(|_| wishes.nemesis != ["none"] && wishes.nemesis != ["upgrade"]));
    }
    notes
}

/// The interval in us, and a note if faults can't keep to the requested one.
fn interval(args: &TestArgs, wishes: &WishArgs) -> (u64, Option<String>) {
    let asked = wishes.nemesis_interval.unwrap_or(WAIT_US);
    let length = args.time_limit_us();
    let periods = 2 * wishes.nemesis.len() as u64;

    // The default leaves time after each fault.
    let longest = if wishes.nemesis_interval.is_some() { asked } else { length / periods };
    let fitted = asked.min(longest).max(length.div_ceil(INTERVALS_MAX));
    let effect = match fitted {
        _ if fitted != asked => format!("faults last about {} s", seconds(fitted)),
        // The first tenth of such a run is quiet.
        _ if asked.saturating_mul(periods - 1) > length - length / 10 => "faults are cut short".to_owned(),
        _ => return (asked, None),
    };
    (
        fitted,
        Some(format!("--nemesis-interval {} does not fit --time-limit {}: {effect}", seconds(asked), seconds(length))),
    )
}

/// Ends the output with a line that says that there were no faults, if so. `temblor run` has some by default.
pub(super) fn report_none(run: &RunArgs, system: &System, exit: Exit) -> Result<()> {
    let is_fault_free = match &run.plan {
        Some(path) => generator::read(system, &run.wishes, path).is_ok_and(|plan| plan.faults.is_empty()),
        None => run.wishes.nemesis == ["none"],
    };
    let line = match exit {
        _ if !is_fault_free => return Ok(()),
        // `temblor run` has said so.
        Exit::Clean if run.plan.is_none() => return Ok(()),
        Exit::Clean => "no faults were tested (see --nemesis)",
        Exit::Violation => "VIOLATION, though no fault was injected.",
        _ => "No fault was injected.",
    };
    if run.judge.json {
        note(line);
        return Ok(());
    }
    answer(&format!("{line}\n"))
}
