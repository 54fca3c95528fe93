//! Causes: which failures of a campaign are the same bug, and which of them earlier campaigns have found.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use crate::campaign::records::entry::{Entries, Runs};
use crate::campaign::records::failure_summary::FailureSummary;
use crate::campaign::records::identity::{Identity, Symptom, Trouble, split_error};
use crate::campaign::records::line_state::TriageState;
use crate::campaign::records::migration::{self, UNRECORDED};
use crate::campaign::records::reached::{FailedItems, FailureTriage, Wording};
use crate::campaign::records::record::dropped;
use crate::campaign::records::record::{FailureLine, Line, RegressionLine, RunLine, Today, TriageLine};
use crate::host::sort::SortCold;
use crate::runner::engine::cause::{Cause, Likeness, wording};
use crate::store::crashes::FIRST_START;

/// So many runs of a failure are named.
const NAMED: usize = 10;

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

/// The distinct failures: new ones first, then those that are back, each in the order of their runs. Those that only their old plan shows come last.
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
        (!failure.is_new, failure.back.is_none(), failure.count == 0, failure.runs.iter().min().copied())
    });
    let mut distinct = DistinctFailures::default();
    for (at, (failure, group)) in all.into_iter().enumerate() {
        distinct.items.extend(group.items(at, !failure.is_new));
        distinct.wordings.extend(group.wordings(at, &failure.sentence));
        if !failure.unshrunk.is_empty()
            && let Some(Case { run, state: Some(state), .. }) = group.cases.first()
        {
            distinct.triages.push(FailureTriage { failure: at, run: run.k, state: (*state).clone() });
        }
        distinct.failures.push(failure);
    }
    distinct
}

/// The example of each distinct failure that has been examined.
pub(crate) fn examples(entries: &Entries) -> Vec<Example<'_>> {
    let first = groups(&entries.runs(), entries, &[]).into_iter().filter_map(|group| group.cases.into_iter().next());
    first
        .filter_map(|case| Some(Example { run: case.run, cause: case.cause, line: case.triage?, state: case.state? }))
        .collect()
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

impl Case<'_> {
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

impl Group<'_> {
    /// Puts the best example first: the run that was replayed, or else the plan that fails most often, if its files are still there.
    fn sort_cases(&mut self) {
        let size = |case: &Case<'_>| case.run.cause().map(|_| (case.cause.shape == FIRST_START, case.run.ops));
        self.cases.sort_cold_by_key(|case| {
            // A crash in the first start proves less, `explain` shows the first failure of a run, and a short run is the quickest to shrink.
            let is_long = case.has_cause() && case.triage.is_none_or(|triage| triage.reproduced.is_none());
            let effort = is_long.then(|| {
                (
                    case.cause.shape == FIRST_START,
                    case.run.recorded_causes()[0] != case.cause,
                    case.run.item().is_none(),
                    case.run.took_ms,
                )
            });
            let is_replayed = case.state.is_some_and(|state| state.is_replayed);
            (case.is_dropped, !is_replayed, size(case), Reverse(case.triage.map_or(0, |triage| triage.percent)), effort)
        });
    }

    /// Its items by situation; `failure` is its position in the summary.
    fn items(&self, failure: usize, is_known: bool) -> Vec<FailedItems> {
        let mut all: BTreeMap<&str, FailedItems> = BTreeMap::new();
        for (case, item) in self.cases.iter().filter_map(|case| Some((case, case.run.item()?))) {
            let (situation, run) = (item.situation.clone(), case.run.k);
            let entry = all.entry(&item.situation).or_insert(FailedItems {
                failure,
                situation,
                is_new: false,
                run,
                items: BTreeSet::new(),
            });
            entry.is_new |= is_known && case.state.is_some_and(|state| state.is_first_in_situation);
            entry.items.insert(item.text.clone());
        }
        all.into_values().collect()
    }

    /// A witness for each wording but that of its example; `failure` is its position in the summary.
    fn wordings(&self, failure: usize, example: &str) -> Vec<Wording> {
        // Crashes and tests are told apart by their errors already.
        let mut cases = Vec::from_iter(self.cases.iter().filter(|case| case.cause.error.is_none()));
        cases.sort_cold_by_key(|case| (case.is_dropped, case.run.k));
        let mut all: BTreeMap<String, Wording> = BTreeMap::new();
        for case in cases {
            let others = case.run.reached.iter().flat_map(|reached| &reached.other_witnesses);
            for sentence in [&case.cause.sentence].into_iter().chain(others) {
                let first = Wording { failure, sentence: sentence.clone(), run: case.run.k, count: 0 };
                all.entry(wording(sentence)).or_insert(first).count += case.count;
            }
        }
        all.remove(&wording(example));
        all.into_values().collect()
    }

    fn summary(&self, regressions: &[RegressionLine]) -> FailureSummary {
        let known = self.known(regressions);
        let Some(Case { run, cause: failure, triage, state, is_dropped, .. }) = self.cases.first() else {
            return of_regression(self.regressions[0], known.is_none());
        };
        let mut others: Vec<u64> = self.cases[1..].iter().map(|case| case.run.k).collect();
        others.sort_unstable();
        let scenarios = self.cases.iter().map(|case| &case.run.scenario).filter(|name| !name.is_empty());
        let symptoms = self.cases.iter().flat_map(|case| &case.failure.symptoms).map(|symptom| &symptom.property);
        let also = self.cases.iter().map(|case| &case.failure.property).chain(symptoms);
        let also = also.filter(|name| **name != failure.property);
        let own = triage.and_then(|triage| triage.regression.as_ref());
        let back = known.filter(|line| line.today == Today::NotSeen && line.identity.error().is_none());
        FailureSummary {
            system: run.system.clone(),
            scenarios: distinct(scenarios),
            property: failure.property.clone(),
            also: distinct(also),
            under: distinct(self.cases.iter().map(|case| &case.run.under)),
            was_hidden: known.is_none() && triage.is_some_and(|triage| triage.was_hidden),
            shape: split_error(triage.map_or(&failure.shape, |triage| &triage.shape)).0.to_owned(),
            sentence: triage.map_or(&failure.sentence, |triage| &triage.sentence).clone(),
            is_new: known.is_none(),
            back: back.map(|line| line.name.clone()),
            was: back.map_or_else(String::new, |line| line.identity.symptom.to_string()),
            is_changed: known.is_some_and(|line| line.is_changed),
            count: self.cases.iter().map(|case| case.count).sum(),
            runs: std::iter::once(run.k).chain(others).take(NAMED).collect(),
            seed: run.seed,
            reproduced: triage.and_then(|triage| triage.reproduced.clone()),
            // The reports list the situations separately.
            unshrunk: triage.zip(*state).map_or_else(String::new, |(triage, state)| {
                triage.unshrunk.strip_suffix(state.situation_note()).unwrap_or(&triage.unshrunk).to_owned()
            }),
            size: triage.map(|triage| triage.size),
            folder: triage
                .and_then(|triage| triage.folder.clone())
                .or_else(|| run.folder.clone())
                .filter(|_| !is_dropped),
            regression: known.map(|line| &line.name).or(own).cloned(),
        }
    }

    /// The failure of an earlier campaign that this one is: its plan still fails, or nobody knows whether it does.
    fn known<'a>(&'a self, regressions: &'a [RegressionLine]) -> Option<&'a RegressionLine> {
        let fails = self.regressions.iter().copied().find(|line| line.today == Today::Fails);
        let of_regressions = self.regressions.iter().map(|line| line.identity.clone());
        let seen: Vec<Identity> = self.cases.iter().map(Case::identity).chain(of_regressions).collect();
        let is_open = |line: &&RegressionLine| {
            let is_open = matches!(line.today, Today::NotSeen | Today::NotRun | Today::Untried | Today::Unclear);
            let resembles = || seen.iter().any(|identity| line.identity.resembles(identity));
            match (line.identity.error(), self.cases.iter().any(Case::has_cause)) {
                (Some(_), _) => line.today != Today::Fixed && line.identity.is_cause_of(&self.identity),
                (None, true) if !line.identity.is_small => is_open && line.identity.is_cause_of(&self.identity),
                (None, by_cause) => is_open && is_same(&line.identity, &self.identity, by_cause) && resembles(),
            }
        };
        // Several causes of an exploration can share a regression, whose retry has joined only one of their groups.
        let is_shared = |line: &&RegressionLine| {
            let is_kept_as_it =
                |case: &Case<'_>| case.triage.is_some_and(|triage| triage.regression.as_ref() == Some(&line.name));
            line.today == Today::Fails
                && self.cases.iter().all(|case| case.new_explored_cause().is_none())
                && self.cases.iter().any(|case| case.explored_cause().is_some() && is_kept_as_it(case))
        };
        fails.or_else(|| regressions.iter().find(is_shared)).or_else(|| regressions.iter().find(is_open))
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

fn distinct<'a>(names: impl Iterator<Item = &'a String>) -> Vec<String> {
    names.collect::<BTreeSet<&String>>().into_iter().cloned().collect()
}

/// A failure that no run of this campaign showed, but the plan that is kept of it.
fn of_regression(regression: &RegressionLine, is_new: bool) -> FailureSummary {
    let Identity { system, symptom, .. } = regression.shown();
    FailureSummary {
        system,
        scenarios: Vec::new(),
        property: symptom.property,
        also: Vec::new(),
        under: Vec::new(),
        was_hidden: false,
        shape: split_error(&symptom.shape).0.to_owned(),
        sentence: regression.why.clone(),
        is_new,
        back: None,
        was: String::new(),
        is_changed: !is_new && regression.is_changed,
        count: 0,
        runs: Vec::new(),
        seed: 0,
        reproduced: None,
        unshrunk: String::new(),
        size: None,
        folder: None,
        regression: Some(regression.name.clone()),
    }
}

#[cfg(test)]
mod tests;
