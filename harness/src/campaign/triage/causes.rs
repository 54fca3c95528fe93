//! Groups the failures of a campaign by bug, together with the regressions that failed again.
//!
//! Failures are compared by their [`Identity`]: the system, the violated properties, and the kinds of fault needed. A
//! shrunk failure explains another that has its violation and at least its faults. Failures of real systems are
//! compared by their `Cause` instead, which includes the error of a crash or test. An exploration names the causes of
//! its failures itself.
//!
//! The input is the campaign's journal. `groups` does the grouping, and `group.rs` summarizes each group. A run that
//! repeated a frequent failure has had no triage, so it joins a group last.

mod group;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

use crate::campaign::records::details::{FailedItems, FailureTriage, Wording};
use crate::campaign::records::entries::{Entries, Runs};
use crate::campaign::records::failure_summary::FailureSummary;
use crate::campaign::records::identity::{Identity, Symptom, Trouble, split_error};
use crate::campaign::records::line_state::TriageState;
use crate::campaign::records::migration::UNRECORDED;
use crate::campaign::records::record::dropped;
use crate::campaign::records::record::{FailureLine, RegressionLine, RetryOutcome, RunLine, TriageLine};
use crate::runner::engine::cause::{Cause, Likeness};
use crate::store::ranking::is_outage;

/// A failure of a run.
#[derive(Clone)]
struct Case<'a> {
    run: &'a RunLine,
    /// How many runs the line stands for.
    count: u64,
    /// The run's first violation.
    failure: &'a FailureLine,
    /// The failure that this case is about. A run may have several.
    cause: Cause,
    triage: Option<&'a TriageLine>,
    /// Whether the run's folder was removed, or never kept.
    is_dropped: bool,
}

/// Where a failure was seen.
enum Occurrence<'a> {
    Run(Case<'a>),
    Regression(&'a RegressionLine),
}

/// Failures with one cause.
struct Group<'a> {
    /// The identity of the first member, which needs the fewest faults.
    identity: Identity,
    cases: Vec<Case<'a>>,
    regressions: Vec<&'a RegressionLine>,
}

/// The distinct failures of a campaign, and further facts that refer to them by their positions.
#[derive(Default)]
pub(crate) struct DistinctFailures {
    pub failures: Vec<FailureSummary>,
    /// The targeted faults of a search that triggered the failures.
    pub items: Vec<FailedItems>,
    /// Witnesses that are worded differently from a failure's example.
    pub wordings: Vec<Wording>,
    pub triages: Vec<FailureTriage>,
}

/// The run that shows a distinct failure best.
pub(crate) struct Example<'a> {
    pub run: &'a RunLine,
    pub cause: Cause,
    pub line: &'a TriageLine,
    /// Set only by `outliers`: the classes of faults that explain the known bug. If the run fails without them, it has
    /// another bug.
    pub explaining_classes: Vec<String>,
}

/// The distinct failures: new ones first, then those that resemble a regression whose plan passed, and last those that
/// only their old plan shows. Each part ends with its crashes and outages, and is otherwise in the order of the runs.
pub(crate) fn distinct_failures(
    runs: &[Runs<'_>],
    entries: &Entries,
    regressions: &[RegressionLine],
) -> DistinctFailures {
    let groups = groups(runs, entries, regressions);
    let mut all = Vec::from_iter(groups.iter().map(|group| (group.summary(regressions), group)));
    // `back` names a regression that the failure resembles, and a count of zero means that only
    // a saved plan showed it.
    all.sort_by_key(|(failure, _)| {
        let first_run = failure.runs.iter().min().copied();
        (!failure.is_new, failure.back.is_none(), failure.count == 0, is_outage(&failure.property), first_run)
    });

    // Failures that a fault at the same step triggers are listed together.
    let steps = Vec::from_iter(all.iter().map(|(_, group)| group.steps()));
    let mut distinct = DistinctFailures::default();
    for (position, (old_position, shown_with)) in order_by_shared_step(&steps).into_iter().enumerate() {
        let (failure, group) = all[old_position].clone();
        // For a known failure, `items` also marks the situations in which it is new.
        let items = group.items(position, !failure.is_new).into_iter();
        distinct.items.extend(items.map(|items| FailedItems { shown_with, ..items }));
        distinct.wordings.extend(group.wordings(position, &failure.sentence));
        // `unshrunk` is a note on why the failure was not shrunk, and what is known instead.
        if !failure.unshrunk.is_empty()
            && let Some(Case { run, triage: Some(triage), .. }) = group.cases.first()
        {
            distinct.triages.push(FailureTriage { failure: position, run: run.number, state: triage.state.clone() });
        }
        distinct.failures.push(failure);
    }

    // Add the failures that only appeared while another was replayed.
    for line in entries.triages() {
        for other in &line.state.replay_failures {
            // A later run may have had it too.
            if distinct.failures.iter().all(|listed| listed.regression.as_ref() != Some(&other.regression)) {
                distinct.failures.push(group::of_replay(line.run_number, other));
            }
        }
    }
    distinct
}

/// Orders failures so that those at the same step follow the first. Returns the old position of each, with the new
/// position of the failure that it follows.
fn order_by_shared_step<T: Ord>(steps: &[BTreeSet<T>]) -> Vec<(usize, Option<usize>)> {
    let mut order = Vec::new();
    let mut unplaced = VecDeque::from_iter(0..steps.len());
    while let Some(first) = unplaced.pop_front() {
        let position = order.len();
        order.push((first, None));
        let (together, others): (VecDeque<_>, _) =
            unplaced.iter().partition(|other| !steps[**other].is_disjoint(&steps[first]));
        order.extend(together.into_iter().map(|other: usize| (other, Some(position))));
        unplaced = others;
    }
    order
}

/// The example of each distinct failure that has had its triage.
pub(crate) fn examples(entries: &Entries) -> Vec<Example<'_>> {
    // A run enters the journal before its triage does, so the best case may have none yet.
    let groups = groups(&entries.runs(), entries, &[]).into_iter();
    groups.filter_map(|group| group.cases.into_iter().find_map(Case::into_example)).collect()
}

/// The next outlier of each failure: a run that may fail without a fault that the failure was shown to need, and so may
/// have another bug.
pub(crate) fn outliers(entries: &Entries) -> Vec<Example<'_>> {
    if entries.triages().all(|triage| triage.state.needed_faults.is_empty()) {
        return Vec::new();
    }

    let mut all = Vec::new();
    for group in groups(&entries.runs(), entries, &[]) {
        if let Some(case) = group.next_outlier() {
            let explaining_classes = group.explaining_classes(case);
            all.extend(case.clone().into_example().map(|example| Example { explaining_classes, ..example }));
        }
    }
    all
}

/// Each failure of each run.
fn cases<'a>(runs: &[Runs<'a>], entries: &'a Entries) -> Vec<Case<'a>> {
    // A run's failures differ by the error at the end of their `shape`. A later line about the same failure replaces
    // the earlier one.
    let mut triages = BTreeMap::new();
    for triage in entries.triages() {
        let (_, error) = split_error(&triage.shape);
        triages.insert((triage.run_number, error.map(str::to_owned)), triage);
    }
    // The disk quota removes either a run's whole folder (`is_whole`), or only its nodes' data.
    let dropped: BTreeSet<u64> =
        dropped(entries.lines()).iter().filter(|line| line.is_whole).map(|line| line.run_number).collect();

    let mut cases = Vec::new();
    for &Runs { line: run, count } in runs {
        let Some(failure) = &run.failure else { continue };
        let is_dropped = dropped.contains(&run.number) || run.is_repeat();
        for cause in run.causes() {
            let triage = triages.get(&(run.number, cause.error.clone())).copied();
            cases.push(Case { run, count, failure, cause, triage, is_dropped });
        }
    }
    cases
}

/// Groups the failures of these runs, and the regressions that failed again. Each group has its best example first.
fn groups<'a>(runs: &[Runs<'a>], entries: &'a Entries, regressions: &'a [RegressionLine]) -> Vec<Group<'a>> {
    let (repeats, cases): (Vec<_>, Vec<_>) = cases(runs, entries).into_iter().partition(|case| case.run.is_repeat());

    let mut groups = Vec::new();
    for (identity, occurrence) in ordered_occurrences(cases, regressions) {
        add_occurrence(&mut groups, identity, occurrence);
    }
    for repeat in repeats {
        add_repeat(&mut groups, repeat);
    }

    for group in &mut groups {
        group.sort_cases();
    }
    groups
}

/// The cases and the failing regressions with their identities, in the order in which they start or join groups.
fn ordered_occurrences<'a>(cases: Vec<Case<'a>>, regressions: &'a [RegressionLine]) -> Vec<(Identity, Occurrence<'a>)> {
    let failing =
        regressions.iter().filter(|line| matches!(line.outcome, RetryOutcome::Fails | RetryOutcome::FailsOtherwise));
    let mut occurrences =
        Vec::from_iter(failing.map(|line| (regression_identity(line, &cases), Occurrence::Regression(line))));

    // A regression joins the first group that fits. It has no saved plan for a cause that an exploration named for the
    // first time in this campaign, so those causes go last.
    let mut new_causes = BTreeSet::new();
    if !occurrences.is_empty() {
        new_causes.extend(cases.iter().filter_map(Case::new_explored_cause).map(str::to_owned));
    }

    occurrences.extend(cases.into_iter().map(|case| (case.identity(), Occurrence::Run(case))));
    occurrences.sort_by_key(|(identity, occurrence)| {
        let is_new_cause = occurrence.explored_cause().is_some_and(|cause| new_causes.contains(cause));
        (is_new_cause, occurrence.grouping_order(identity))
    });
    occurrences
}

/// The identity of a failing regression. If the journal lacks its shape, a run that was saved to the same file has it.
fn regression_identity(line: &RegressionLine, cases: &[Case<'_>]) -> Identity {
    if line.identity.symptom.shape == UNRECORDED
        && let Some(case) = cases.iter().find(|case| case.is_saved_as(&line.name))
    {
        return case.identity();
    }
    line.current_failure()
}

/// Adds a failure to the first group that is the same bug, or else to a new group.
fn add_occurrence<'a>(groups: &mut Vec<Group<'a>>, identity: Identity, occurrence: Occurrence<'a>) {
    let explored_cause = occurrence.explored_cause();
    let by_cause =
        identity.error().is_some() || matches!(&occurrence, Occurrence::Run(case) if case.has_recorded_causes());
    let existing = groups.iter().position(|group| {
        explored_cause.is_none_or(|cause| !group.has_other_explored_cause(cause))
            && is_same(&group.identity, &identity, by_cause)
    });
    let group_index = existing.unwrap_or(groups.len());
    if existing.is_none() {
        groups.push(Group { identity: identity.clone(), cases: Vec::new(), regressions: Vec::new() });
    }

    // A failure that was saved without its error matches any error. It adopts the first, and stands only for that.
    let group = &mut groups[group_index];
    if group.identity.error().is_none() && identity.error().is_some() {
        group.identity.symptom = identity.symptom;
    }
    match occurrence {
        Occurrence::Run(case) => group.cases.push(case),
        Occurrence::Regression(line) => group.regressions.push(line),
    }
}

/// Adds a repeat to the first group with the most runs like it. It was not shrunk, so its identity is only a fallback.
fn add_repeat<'a>(groups: &mut Vec<Group<'a>>, repeat: Case<'a>) {
    let counts = groups.iter().map(|group| group.count_alike(&repeat)).enumerate();
    let group_index = match counts.min_by_key(|(_, count)| Reverse(*count)) {
        Some((group_index, count)) if count > 0 => Some(group_index),
        _ => groups.iter().position(|group| group.identity.is_cause_of(&repeat.identity())),
    };
    match group_index {
        Some(group_index) => groups[group_index].cases.push(repeat),
        None => groups.push(Group { identity: repeat.identity(), cases: vec![repeat], regressions: Vec::new() }),
    }
}

/// Whether `other` is the `known` failure. If either has a cause, `is_cause_of` compares their systems and causes.
fn is_same(known: &Identity, other: &Identity, by_cause: bool) -> bool {
    if by_cause || known.error().is_some() { known.is_cause_of(other) } else { known.explains(other) }
}

impl Group<'_> {
    /// Whether an exploration has attributed a member to another cause than this one.
    fn has_other_explored_cause(&self, cause: &str) -> bool {
        self.cases.iter().filter_map(Case::explored_cause).any(|other| other != cause)
    }

    /// How many members have the system and the cause of a repeat, without being repeats themselves.
    fn count_alike(&self, repeat: &Case<'_>) -> usize {
        let examined = self.cases.iter().filter(|case| !case.run.is_repeat());
        examined
            .filter(|case| case.run.system == repeat.run.system && case.cause.is_same_failure(&repeat.cause))
            .count()
    }
}

/// The order of grouping, by these fields in turn. The simplest failures go first, because they explain the others.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct GroupingOrder {
    is_unshrunk: bool,
    /// A long run may show several bugs, so among unshrunk failures the known regressions go first.
    is_unshrunk_run: bool,
    kinds_of_fault: usize,
    is_regression: bool,
    /// The number of symptoms, if the failure is unshrunk.
    symptoms: usize,
    run_number: u64,
}

impl Occurrence<'_> {
    fn explored_cause(&self) -> Option<&str> {
        match self {
            Occurrence::Run(case) => case.explored_cause(),
            Occurrence::Regression(_) => None,
        }
    }

    fn grouping_order(&self, identity: &Identity) -> GroupingOrder {
        let is_unshrunk = !identity.is_shrunk();
        let is_regression = matches!(self, Occurrence::Regression(_));
        GroupingOrder {
            is_unshrunk,
            is_unshrunk_run: is_unshrunk && !is_regression,
            kinds_of_fault: identity.needs.len(),
            is_regression,
            symptoms: if is_unshrunk { identity.shows.len() } else { 0 },
            run_number: if let Occurrence::Run(case) = self { case.run.number } else { 0 },
        }
    }
}

impl<'a> Case<'a> {
    /// How far the case's triage has got.
    fn state(&self) -> Option<&'a TriageState> {
        Some(&self.triage?.state)
    }

    fn into_example(self) -> Option<Example<'a>> {
        Some(Example { run: self.run, cause: self.cause, line: self.triage?, explaining_classes: Vec::new() })
    }

    /// Whether a fault of each of these classes had an effect.
    fn has_all(&self, classes: &[String]) -> bool {
        classes.iter().all(|class| self.run.hits.contains_key(class))
    }

    fn is_saved_as(&self, regression: &str) -> bool {
        self.triage.is_some_and(|triage| triage.regression.as_deref() == Some(regression))
    }

    /// Whether the most suspicious faults of the run have been tried alone.
    fn is_isolated(&self) -> bool {
        self.state().is_some_and(|state| state.is_isolated)
    }

    /// The name that an exploration gave this failure. `None` for a crash, since crashes differ only by their errors.
    fn explored_cause(&self) -> Option<&str> {
        let cause = self.run.explored_cause()?;
        if self.cause.crash_error().is_some() { None } else { Some(cause) }
    }

    /// The explored cause, if the regression had no saved plan for it before this run (`is_first_in_situation`).
    fn new_explored_cause(&self) -> Option<&str> {
        if self.state()?.is_first_in_situation { self.explored_cause() } else { None }
    }

    /// Whether the run's causes were recorded, as they are for real systems and the user's programs.
    fn has_recorded_causes(&self) -> bool {
        !self.run.recorded_causes().is_empty()
    }

    fn identity(&self) -> Identity {
        let Case { run, failure, triage, .. } = self;
        let shows = triage.map(|triage| &triage.symptoms).filter(|symptoms| !symptoms.is_empty());
        Identity {
            system: run.system.clone(),
            symptom: Symptom::of_cause(&self.cause),
            shows: shows.unwrap_or(&failure.symptoms).clone(),
            // Without a triage, assume that the failure needs every kind of fault.
            needs: triage.map_or([Trouble::Messages, Trouble::Crashes].into(), |triage| triage.needs.clone()),
            // `reproduced` names the virtual-time executor in which the failure recurred and was shrunk.
            is_small: triage.is_some_and(|triage| triage.reproduced.is_some()),
        }
    }
}

impl RegressionLine {
    /// The different failure that the regression's plan shows now, which is then the only symptom in `shows`.
    pub(crate) fn other_symptom(&self) -> Option<&Symptom> {
        let Identity { symptom, shows, .. } = &self.identity;
        if self.outcome != RetryOutcome::FailsOtherwise || shows.len() != 1 {
            return None;
        }
        shows.first().filter(|other| symptom.cause().compare(&other.cause()) == Likeness::Different)
    }

    /// The failure that the regression's plan shows now.
    fn current_failure(&self) -> Identity {
        let symptom = self.other_symptom().unwrap_or(&self.identity.symptom).clone();
        Identity { symptom, ..self.identity.clone() }
    }
}

#[cfg(test)]
mod tests;
