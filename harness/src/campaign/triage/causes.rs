//! Causes: which failures of a campaign are the same bug, and which of them earlier campaigns have found.

mod group;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

use crate::campaign::records::entry::{Entries, Runs};
use crate::campaign::records::failure_summary::FailureSummary;
use crate::campaign::records::identity::{Identity, Symptom, Trouble, split_error};
use crate::campaign::records::line_state::TriageState;
use crate::campaign::records::migration::{self, UNRECORDED};
use crate::campaign::records::reached::{FailedItems, FailureTriage, Wording};
use crate::campaign::records::record::dropped;
use crate::campaign::records::record::{FailureLine, Line, RegressionLine, RunLine, Today, TriageLine};
use crate::host::sort::SortCold;
use crate::runner::engine::cause::{Cause, Likeness};
use crate::store::ranking::is_outage;

/// A failure of a run.
#[derive(Clone)]
struct Case<'a> {
    run: &'a RunLine,
    /// How many runs that line stands for.
    count: u64,
    failure: &'a FailureLine,
    /// The one of its failures that is meant.
    cause: Cause,
    triage: Option<&'a TriageLine>,
    /// The state of that triage.
    state: Option<&'a TriageState>,
    /// Whether its folder was removed, or never kept.
    is_dropped: bool,
}

/// Where a failure was seen.
enum Sight<'a> {
    Run(Case<'a>),
    Regression(&'a RegressionLine),
}

/// Failures with one cause.
struct Group<'a> {
    /// That of the first, which needs the least.
    identity: Identity,
    cases: Vec<Case<'a>>,
    regressions: Vec<&'a RegressionLine>,
}

/// The distinct failures: new ones first, then those that are back, and last those that only their old plan shows.
/// Each part ends with its crashes and outages, and is otherwise in the order of the runs.
pub fn failures(runs: &[&RunLine], lines: &[Line], regressions: &[RegressionLine]) -> Vec<FailureSummary> {
    let runs = Vec::from_iter(runs.iter().map(|line| Runs { line, count: 1 }));
    distinct_failures(&runs, &migration::entries(lines), regressions).failures
}

/// The distinct failures of a campaign, and further facts that refer to them by their positions.
#[derive(Default)]
pub(crate) struct DistinctFailures {
    pub failures: Vec<FailureSummary>,
    pub items: Vec<FailedItems>,
    pub wordings: Vec<Wording>,
    pub triages: Vec<FailureTriage>,
}

/// The run that shows a distinct failure best.
pub(crate) struct Example<'a> {
    pub run: &'a RunLine,
    pub cause: Cause,
    pub line: &'a TriageLine,
    pub state: &'a TriageState,
    /// For an outlier: the classes of the faults that it has to fail without, to be another bug.
    pub known_causes: Vec<String>,
}

/// Like [`failures`], with the items that showed them, their further wordings, and how far their examination has got.
pub(crate) fn distinct_failures(
    runs: &[Runs<'_>],
    entries: &Entries,
    regressions: &[RegressionLine],
) -> DistinctFailures {
    let groups = groups(runs, entries, regressions);
    let mut all = Vec::from_iter(groups.iter().map(|group| (group.summary(regressions), group)));
    all.sort_cold_by_key(|(failure, _)| {
        let first_run = failure.runs.iter().min().copied();
        (!failure.is_new, failure.back.is_none(), failure.count == 0, is_outage(&failure.property), first_run)
    });
    let steps = Vec::from_iter(all.iter().map(|(_, group)| group.steps()));
    let mut distinct = DistinctFailures::default();
    for (at, (position, shown_with)) in by_step(&steps).into_iter().enumerate() {
        let (failure, group) = all[position].clone();
        let items = group.items(at, !failure.is_new).into_iter();
        distinct.items.extend(items.map(|items| FailedItems { shown_with, ..items }));
        distinct.wordings.extend(group.wordings(at, &failure.sentence));
        if !failure.unshrunk.is_empty()
            && let Some(Case { run, state: Some(state), .. }) = group.cases.first()
        {
            distinct.triages.push(FailureTriage { failure: at, run: run.k, state: (*state).clone() });
        }
        distinct.failures.push(failure);
    }

    for (line, state) in entries.triages() {
        for other in &state.replay_failures {
            // A later run may have had it too.
            if distinct.failures.iter().all(|listed| listed.regression.as_ref() != Some(&other.regression)) {
                distinct.failures.push(group::of_replay(line.k, other));
            }
        }
    }
    distinct
}

/// The order in which to show failures with these steps. One that shares a step with an earlier one follows it, and gets its new position.
fn by_step<T: Ord>(steps: &[BTreeSet<T>]) -> Vec<(usize, Option<usize>)> {
    let (mut order, mut open) = (Vec::new(), VecDeque::from_iter(0..steps.len()));
    while let Some(first) = open.pop_front() {
        let at = order.len();
        order.push((first, None));
        let (together, others): (VecDeque<_>, _) =
            open.iter().partition(|other| !steps[**other].is_disjoint(&steps[first]));
        order.extend(together.into_iter().map(|other: usize| (other, Some(at))));
        open = others;
    }
    order
}

/// The example of each distinct failure that has been examined.
pub(crate) fn examples(entries: &Entries) -> Vec<Example<'_>> {
    let first = groups(&entries.runs(), entries, &[]).into_iter().filter_map(|group| group.cases.into_iter().next());
    first.filter_map(Case::into_example).collect()
}

/// For each failure, the next run that may have another bug, because it may do without a fault that the failure was shown to need.
pub(crate) fn outliers(entries: &Entries) -> Vec<Example<'_>> {
    if entries.triages().all(|(_, state)| state.needed_faults.is_empty()) {
        return Vec::new();
    }

    let mut all = Vec::new();
    for group in groups(&entries.runs(), entries, &[]) {
        if let Some(case) = group.next_outlier() {
            let known_causes = group.explaining_classes(case);
            all.extend(case.clone().into_example().map(|example| Example { known_causes, ..example }));
        }
    }
    all
}

/// Each failure of each run.
fn cases<'a>(runs: &[Runs<'a>], entries: &'a Entries) -> Vec<Case<'a>> {
    // A later line about the same failure of a run replaces the earlier one.
    let key = |triage: &TriageLine| (triage.k, split_error(&triage.shape).1.map(str::to_owned));
    let triages: BTreeMap<_, _> = entries.triages().map(|(triage, state)| (key(triage), (triage, state))).collect();
    let dropped: BTreeSet<u64> =
        dropped(entries.lines()).iter().filter(|line| line.is_whole).map(|line| line.k).collect();
    let causes = runs.iter().flat_map(|runs| runs.line.causes().into_iter().map(move |cause| (*runs, cause)));
    let cases = causes.filter_map(|(Runs { line: run, count }, cause)| {
        let failure = run.failure.as_ref()?;
        let (triage, state) = triages.get(&(run.k, cause.error.clone())).copied().unzip();
        let is_dropped = dropped.contains(&run.k) || run.is_repeat();
        Some(Case { run, count, failure, cause, triage, state, is_dropped })
    });
    cases.collect()
}

fn groups<'a>(runs: &[Runs<'a>], entries: &'a Entries, regressions: &'a [RegressionLine]) -> Vec<Group<'a>> {
    let (repeats, cases): (Vec<_>, Vec<_>) = cases(runs, entries).into_iter().partition(|case| case.run.is_repeat());
    let cases = cases.into_iter().map(Sight::Run);
    let fails = |line: &&RegressionLine| matches!(line.today, Today::Fails | Today::FailsOtherwise);
    // If the journal lacks the shape of an earlier failure, a run that led to the same file has it.
    let identity = |sight: &Sight<'_>| match sight {
        Sight::Regression(line) if line.identity.symptom.shape == UNRECORDED => {
            cases.clone().find(|case| case.is_kept_as(&line.name)).as_ref().unwrap_or(sight).identity()
        }
        _ => sight.identity(),
    };
    let mut sights: Vec<(Identity, Sight<'_>)> = regressions
        .iter()
        .filter(fails)
        .map(Sight::Regression)
        .chain(cases.clone())
        .map(|sight| (identity(&sight), sight))
        .collect();
    // A saved failure joins the first cause that fits, and that should be one which an earlier exploration has seen.
    let has_retries = regressions.iter().any(|line| fails(&line));
    let new_causes = if has_retries { new_explored_causes(&sights) } else { BTreeSet::new() };
    let is_new_cause = |sight: &Sight<'_>| match sight {
        Sight::Run(case) => case.explored_cause().is_some_and(|cause| new_causes.contains(cause)),
        Sight::Regression(_) => false,
    };
    sights.sort_cold_by_key(|(identity, sight)| (is_new_cause(sight), sight.rank(identity)));
    let mut groups: Vec<Group<'_>> = Vec::new();
    for (identity, sight) in sights {
        let cause = if let Sight::Run(case) = &sight { case.explored_cause() } else { None };
        let has_cause = |group: &Group<'_>| {
            group.cases.iter().all(|case| case.explored_cause().zip(cause).is_none_or(|(its, cause)| its == cause))
        };
        let by_cause = identity.error().is_some() || matches!(&sight, Sight::Run(case) if case.has_cause());
        let is_it = |group: &Group<'_>| has_cause(group) && is_same(&group.identity, &identity, by_cause);
        let at = groups.iter().position(is_it).unwrap_or_else(|| {
            groups.push(Group { identity: identity.clone(), cases: Vec::new(), regressions: Vec::new() });
            groups.len() - 1
        });
        // A failure that was kept without its error stands for only one.
        if groups[at].identity.error().is_none() && identity.error().is_some() {
            groups[at].identity.symptom = identity.symptom;
        }
        match sight {
            Sight::Run(case) => groups[at].cases.push(case),
            Sight::Regression(line) => groups[at].regressions.push(line),
        }
    }
    for repeat in repeats {
        add_repeat(&mut groups, repeat);
    }
    groups.iter_mut().for_each(Group::sort_cases);
    groups
}

/// Nobody has shrunk a repeat, so it joins the failure that has most runs like it.
fn add_repeat<'a>(groups: &mut Vec<Group<'a>>, repeat: Case<'a>) {
    let is_alike = |case: &&Case<'_>| {
        !case.run.is_repeat() && case.run.system == repeat.run.system && case.cause.is(&repeat.cause)
    };
    let alike = groups.iter().enumerate().map(|(at, group)| (group.cases.iter().filter(is_alike).count(), Reverse(at)));
    let at = match alike.max() {
        Some((1.., Reverse(at))) => Some(at),
        _ => groups.iter().position(|group| group.identity.is_cause_of(&repeat.identity())),
    };
    match at {
        Some(at) => groups[at].cases.push(repeat),
        None => groups.push(Group { identity: repeat.identity(), cases: vec![repeat], regressions: Vec::new() }),
    }
}

/// The causes that explorations have found for the first time.
fn new_explored_causes(sights: &[(Identity, Sight<'_>)]) -> BTreeSet<String> {
    let new_cause = |sight: &Sight<'_>| match sight {
        Sight::Run(case) => case.new_explored_cause().map(str::to_owned),
        Sight::Regression(_) => None,
    };
    sights.iter().filter_map(|(_, sight)| new_cause(sight)).collect()
}

fn is_same(known: &Identity, other: &Identity, by_cause: bool) -> bool {
    if by_cause || known.error().is_some() { known.is_cause_of(other) } else { known.explains(other) }
}

impl Sight<'_> {
    fn identity(&self) -> Identity {
        match self {
            Sight::Run(case) => case.identity(),
            Sight::Regression(line) => line.shown(),
        }
    }

    fn is_kept_as(&self, name: &str) -> bool {
        matches!(self, Sight::Run(Case { triage: Some(triage), .. }) if triage.regression.as_deref() == Some(name))
    }

    /// The first ones explain the others. Long runs may show several bugs, so known ones come before them.
    fn rank(&self, identity: &Identity) -> (bool, bool, usize, bool, usize, u64) {
        let (is_run, k) = match self {
            Sight::Run(case) => (true, case.run.k),
            Sight::Regression(_) => (false, 0),
        };
        let is_long = !identity.is_small;
        let shows = if is_long { identity.shows.len() } else { 0 };
        (is_long, is_long && is_run, identity.needs.len(), !is_run, shows, k)
    }
}

impl<'a> Case<'a> {
    fn into_example(self) -> Option<Example<'a>> {
        Some(Example {
            run: self.run,
            cause: self.cause,
            line: self.triage?,
            state: self.state?,
            known_causes: Vec::new(),
        })
    }

    /// Whether a fault of each of these classes had an effect.
    fn has_all(&self, classes: &[String]) -> bool {
        classes.iter().all(|class| self.run.bites.contains_key(class))
    }

    fn is_isolated(&self) -> bool {
        self.state.is_some_and(|state| state.is_isolated)
    }

    /// The cause that an exploration has found. Crashes differ only by their errors, as their regressions do.
    fn explored_cause(&self) -> Option<&str> {
        self.run.cause().filter(|_| self.cause.crash().is_none())
    }

    /// That cause, if its regression had no plan for it before this run.
    fn new_explored_cause(&self) -> Option<&str> {
        self.explored_cause().filter(|_| self.state.is_some_and(|state| state.is_first_in_situation))
    }

    fn has_cause(&self) -> bool {
        !self.run.recorded_causes().is_empty()
    }

    fn identity(&self) -> Identity {
        let Case { run, failure, triage, .. } = self;
        let shows = triage.map(|triage| &triage.symptoms).filter(|symptoms| !symptoms.is_empty());
        Identity {
            system: run.system.clone(),
            symptom: Symptom::of_cause(&self.cause),
            shows: shows.unwrap_or(&failure.symptoms).clone(),
            // Nobody knows how little is enough.
            needs: triage.map_or([Trouble::Messages, Trouble::Crashes].into(), |triage| triage.needs.clone()),
            is_small: triage.is_some_and(|triage| triage.reproduced.is_some()),
        }
    }
}

impl RegressionLine {
    /// The different failure that its plan shows today, which is then the only one in `shows`.
    pub(crate) fn other_symptom(&self) -> Option<&Symptom> {
        let Identity { symptom, shows, .. } = &self.identity;
        if self.today != Today::FailsOtherwise || shows.len() != 1 {
            return None;
        }
        shows.first().filter(|other| symptom.cause().compare(&other.cause()) == Likeness::Different)
    }

    /// The failure that its plan shows today.
    fn shown(&self) -> Identity {
        let symptom = self.other_symptom().unwrap_or(&self.identity.symptom).clone();
        Identity { symptom, ..self.identity.clone() }
    }
}

#[cfg(test)]
mod tests;
