//! The regressions of a campaign: those of earlier ones run first, and its own are tidied in the end.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use anyhow::Result;

use crate::campaign::cells::Cell;
use crate::campaign::crew::Ground;
use crate::campaign::journal::{self, Journal};
use crate::campaign::outline::Outline;
use crate::campaign::record::{Line, RegressionLine, Today};
use crate::campaign::regressions::{self, Regression};
use crate::campaign::retrial::TimeLeft;
use crate::campaign::summary::Summary;
use crate::campaign::{earlier, folder, remembered};
use crate::host::sort::SortCold;
use crate::host::terminal::progress;

/// Why an earlier failure was not tried again.
const INTERRUPTED: &str = "the campaign was interrupted";

/// Failures of earlier campaigns come first, if this campaign has their systems, within their share of the time; among them those for which
/// the last campaigns had none.
pub(super) fn try_regressions(
    ground: &Ground<'_>,
    journal: &mut Journal,
    lines: &[Line],
    share: Option<Duration>,
    end: Option<Instant>,
) -> Result<()> {
    let begun = Instant::now();
    let mut all = regressions::load_for(&ground.definition.cells, &ground.definition.regressions)?;
    all.sort_cold_by_key(|regression| (regression.is_real(), regression.plan.length_us));
    let (cells, base) = (&ground.definition.cells, &ground.definition.base);
    // All shards count in the same order.
    let mut turn = 0;
    let mut due = Vec::new();
    for regression in &all {
        let cell = cells.iter().find(|cell| regression.is_of(cell, base));
        due.push((regression, cell, ground.shard.has(turn)));
        turn += u64::from(cell.is_some());
    }
    let before = folder::before(ground.folder.path(), &ground.definition.name);
    due.sort_cold_by_key(|(regression, ..)| Reverse(earlier::waited(&regression.name(), &before)));
    for (regression, cell, is_own) in due {
        // Failures that this campaign found before it was resumed are not from an earlier one.
        let known = |line: &Line| match line {
            Line::Regression(known) => {
                known.name == regression.name() && !matches!(known.today, Today::NotRun | Today::Untried)
            }
            Line::Triage(triage) => triage.regression.as_ref() == Some(&regression.name()),
            _ => false,
        };
        if lines.iter().any(known) {
            continue;
        }
        let mut line = match cell {
            None if remembered::is_used(ground) => continue,
            None => match regression.system() {
                Ok(_) => without(regression, Today::NotRun, "not part of this campaign"),
                Err(error) => without(regression, Today::Unclear, &format!("{error:#}")),
            },
            Some(_) if !is_own => without(regression, Today::NotRun, "another shard runs it"),
            Some(_) if ground.is_interrupted() => without(regression, Today::Untried, INTERRUPTED),
            Some(cell) => try_one(ground, regression, cell, share.map(|share| begun + share), end)?,
        };
        if let Some(cell) = cell {
            line.identity.system = cell.what();
        }
        journal.append(&Line::Regression(line))?;
    }
    Ok(())
}

/// Runs the plan of one. No try begins after the end of their `share`, and a search stops it at its `end`.
fn try_one(
    ground: &Ground<'_>,
    regression: &Regression,
    cell: &Cell,
    share: Option<Instant>,
    end: Option<Instant>,
) -> Result<RegressionLine> {
    let (is_remembered, left) =
        (remembered::is_used(ground), share.map(|end| end.saturating_duration_since(Instant::now())));
    if let Some(why) = remembered::excuse(regression, cell, left).filter(|_| is_remembered) {
        return Ok(without(regression, Today::NotRun, why));
    }
    let (bound, late) = match is_remembered {
        true => (share, without(regression, Today::NotRun, remembered::NO_TIME)),
        false => (end.filter(|_| cell.system.search.is_some()), without(regression, Today::Untried, "time ran out")),
    };
    let time = TimeLeft::new(share, Duration::ZERO).bounded(bound, 1);
    if !time.is_enough() {
        return Ok(late);
    }
    let launch = regression.launch(&ground.definition.base);
    let folder = &ground.definition.regressions;
    let line = regression.retry_all(folder, launch, ground.scratch()?.path(), regression.attempts(), &time);
    Ok(match line.today {
        Today::Unclear if ground.is_interrupted() => without(regression, Today::Untried, INTERRUPTED),
        Today::Unclear if time.is_over() => late,
        // The description may have changed since. That must not keep each later search from being OK.
        Today::Unclear if is_remembered => without(regression, Today::NotRun, &line.why),
        _ => {
            progress(&format!("earlier failure {}: {}", line.name, earlier::in_words(&line)));
            line
        }
    })
}

/// The line of one whose plan has not run.
fn without(regression: &Regression, today: Today, why: &str) -> RegressionLine {
    let (name, identity) = (regression.name(), regression.identity());
    RegressionLine { name, identity, today, is_changed: false, why: why.to_owned() }
}

/// One failure has one regression: the others that this session wrote for it go. Its lines in the journal begin after this many others.
pub(super) fn tidy(ground: &Ground<'_>, others: usize) -> Result<()> {
    let lines = journal::read(&ground.folder.journal())?;
    let summary = Summary::new(&Outline::of(ground.definition), ground.seed, &lines, &[ground.shard]);
    let kept: BTreeSet<&String> = summary.failures.iter().filter_map(|failure| failure.regression.as_ref()).collect();
    let written = lines[others..].iter().filter_map(|line| match line {
        Line::Triage(triage) if triage.is_new => triage.regression.as_ref(),
        _ => None,
    });
    let folder = &ground.definition.regressions;
    // A fix has to hold under the faults of the other runs too.
    for mut regression in regressions::load(folder)? {
        let (name, known) = (regression.name(), regression.under.len());
        // A file in the form of 621c35f stays as it is.
        let is_bare =
            known == 0 && regression.symptoms.is_empty() && regression.found.is_none() && regression.program.is_none();
        if is_bare && !written.clone().any(|new| *new == name) {
            continue;
        }
        let failures = summary.failures.iter().filter(|failure| failure.regression.as_ref() == Some(&name));
        regression.under.extend(failures.flat_map(|failure| failure.under.clone()));
        // The user may have renamed its file.
        if regression.under.len() > known && folder.join(format!("{name}.json")).exists() {
            regression.keep(folder)?;
        }
    }
    written.filter(|name| !kept.contains(name)).try_for_each(|name| regressions::forget(folder, name))?;
    if remembered::is_used(ground) {
        remembered::close(ground, &summary.regressions, &summary.failures)
    } else {
        Ok(())
    }
}
