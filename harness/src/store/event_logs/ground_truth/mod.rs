//! Compares verdicts on broadcasts and elections with what really happened.
//!
//! Each case is a correct [`execution`], with at most one [`defect`]. Its [`observation`] is what temblor would see of
//! it, and goes through the real log reader and the judge. The [`oracle`] knows only the definitions of the properties:
//! it tries everything that the lost lines could have held.
//!
//! [`consumer_groups`] and [`leases`] depend on time, so they simulate a server instead, with and without a flaw.

mod consumer_groups;
mod defect;
mod execution;
mod forgetful_peers;
mod leases;
mod observation;
mod oracle;
mod recording;
mod setup;
mod topics;
mod watched_run;

use std::collections::BTreeMap;

use proptest::prelude::{Strategy as _, any};
use proptest::strategy::ValueTree as _;
use proptest::test_runner::TestRunner;
use temblor_checkers::reason::Reason;
use temblor_checkers::verdict::{Judgement, PropertyVerdict, Verdict};

use self::defect::Defect;
use self::execution::Execution;
use self::observation::Observation;
use self::oracle::LostLines;
use self::setup::{EventSource, MessageNaming, Rng, Setup};
use crate::host::terminal::progress;

/// The most messages for which the oracle is fast enough.
const SMALL: usize = 5;
/// The number of cases, unless `PROPTEST_CASES` asks for more.
const CASES: u32 = 2_000;
/// The largest share of inconclusive cases. Without a bound, a judge that never decides would pass.
const INCONCLUSIVE_MAX: f64 = 0.1;

/// Draws a system with so many messages.
type Draw = fn(&mut Rng, usize, MessageNaming) -> Setup;

/// An observation with its verdict.
struct Case {
    setup: Setup,
    observation: Observation,
    verdict: Verdict,
}

/// The results of many cases.
#[derive(Default)]
struct Results {
    cases: usize,
    /// The descriptions of those with a wrong verdict.
    wrong: Vec<String>,
    /// The number of inconclusive ones, by view.
    inconclusive: BTreeMap<EventSource, usize>,
}

impl Case {
    fn new(execution: &Execution, setup: Setup, rng: &mut Rng) -> Self {
        let observation = Observation::new(execution, &setup, rng);
        let verdict = recording::verdict(&observation, &setup);
        Self { setup, observation, verdict }
    }

    fn promised(&self) -> impl Iterator<Item = &PropertyVerdict> {
        self.verdict.properties.iter().filter(|property| self.setup.promises(&property.property))
    }

    fn judgement(&self) -> Judgement {
        self.promised().map(|property| property.judgement).max().expect("each case promises something")
    }

    fn describe(&self) -> String {
        let mut text = format!("{:?}\n{}", self.setup, self.observation);
        for property in self.promised() {
            let detail = property.witnesses.first().map(|witness| &witness.sentence).or(property.reason.as_ref());
            text += &format!("{}: {:?}, {detail:?}\n", property.property, property.judgement);
        }
        text
    }
}

impl Results {
    fn count(&mut self, case: &Case) {
        self.cases += 1;
        // These logs declare nothing about their last lines, so each loss at a kill has to be a doubt.
        let has_doubt = case.verdict.reasons.iter().any(|reason| matches!(reason, Reason::InDoubt { .. }));
        if case.judgement() == Judgement::Unknown && !has_doubt {
            *self.inconclusive.entry(case.setup.source).or_default() += 1;
        }
    }

    /// Prints the counts. Fails with the shortest wrong cases, or if too many were inconclusive.
    fn assert_right(mut self, kind: &str) {
        let share = self.inconclusive.values().sum::<usize>() as f64 / self.cases as f64;
        progress(&format!("{} {kind} cases, {:.1} % inconclusive: {:?}", self.cases, 100.0 * share, self.inconclusive));

        self.wrong.sort_by_key(String::len);
        let shortest = &self.wrong[..self.wrong.len().min(5)];
        assert!(shortest.is_empty(), "{} wrong verdicts, such as:\n{}", self.wrong.len(), shortest.join("\n"));
        // The share of fewer cases varies more.
        let margin = if quick_tier::is_on() { 1.5 } else { 1.0 };
        assert!(share < INCONCLUSIVE_MAX * margin);
    }
}

/// The choices for each case, from the seed in `PROPTEST_RNG_SEED`.
fn seeds() -> impl Iterator<Item = Rng> {
    let mut runner = TestRunner::default();
    let cases = runner.config().cases.max(quick_tier::cases(CASES));
    (0..cases).map(move |_| Rng::new(any::<u64>().new_tree(&mut runner).unwrap().current()))
}

#[test]
fn no_correct_execution_is_a_violation() {
    check_correct(Setup::draw);
}

#[test]
fn no_correct_execution_of_a_broker_is_a_violation() {
    check_correct(Setup::draw_broker);
}

fn check_correct(draw: Draw) {
    let mut results = Results::default();
    for mut rng in seeds() {
        let messages = rng.pick(&[SMALL, 12, 40]);
        let naming = rng.pick(&[
            MessageNaming::Ids,
            MessageNaming::Ids,
            MessageNaming::Numbers,
            MessageNaming::NumbersPerIncarnation,
        ]);
        let setup = draw(&mut rng, messages, naming);
        let case = Case::new(&Execution::draw(&setup, &mut rng), setup, &mut rng);

        results.count(&case);
        if case.judgement() == Judgement::Invalid {
            results.wrong.push(case.describe());
        }
    }
    results.assert_right("correct");
}

#[test]
fn damage_passes_only_if_a_correct_execution_looks_the_same() {
    check_damaged(Setup::draw);
}

#[test]
fn damage_to_a_broker_passes_only_if_a_correct_execution_looks_the_same() {
    check_damaged(Setup::draw_broker);
}

fn check_damaged(draw: Draw) {
    let mut results = Results::default();
    for mut rng in seeds() {
        let setup = draw(&mut rng, SMALL, MessageNaming::Ids);
        let mut execution = Execution::draw(&setup, &mut rng);
        let defect = Defect::plant(&mut execution, &setup, &mut rng);
        let case = Case::new(&execution, setup, &mut rng);

        let is_right = match case.judgement() {
            Judgement::Valid => oracle::can_be_correct(&case.observation, &case.setup, LostLines::Any),
            // The oracle lets a buffer hold its lines for ever, even while later ones arrive.
            Judgement::Invalid if case.setup.source == EventSource::Buffered => true,
            Judgement::Invalid => !oracle::can_be_correct(&case.observation, &case.setup, LostLines::Plain),
            Judgement::Unknown => true,
        };
        results.count(&case);
        if !is_right {
            results.wrong.push(format!("{defect:?} in {}", case.describe()));
        }
    }
    results.assert_right("damaged");
}

#[test]
fn the_oracle_accepts_every_correct_execution() {
    for mut rng in seeds() {
        let draw = rng.pick::<Draw>(&[Setup::draw, Setup::draw_broker]);
        let setup = draw(&mut rng, SMALL, MessageNaming::Ids);
        let observation = Observation::new(&Execution::draw(&setup, &mut rng), &setup, &mut rng);

        assert!(oracle::can_be_correct(&observation, &setup, LostLines::Any), "{setup:?}\n{observation}");
    }
}
