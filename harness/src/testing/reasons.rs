//! Sends a judged run with each reason through the accounting of all five commands, once as it is and once with noise
//! for its sentences.

use std::fmt::Write as _;
use std::path::Path;

use expect_test::expect;
use serde_json::json;
use temblor_checkers::verdict::{Outcome, Standing};
use temblor_workloads::generator::Generator;
use temblor_workloads::plan::Plan;

use super::Check;
use super::seeds::Attempt;
use crate::campaign::records::draft::Draft;
use crate::campaign::records::journal::{self, Journal};
use crate::campaign::records::outline::Outline;
use crate::campaign::records::record::Line;
use crate::campaign::reports::report::closing;
use crate::campaign::reports::summary::Summary;
use crate::campaign::settings::definition::Definition;
use crate::campaign::settings::shard::Shard;
use crate::host::exit::Exit;
use crate::runner::engine::cause::causes_in;
use crate::runner::engine::evidence::Evidence;
use crate::runner::engine::outcome::RunOutcome;
use crate::runner::engine::scheduler::Policy;
use crate::runner::engine::scope::Scope;
use crate::runner::engine::tally::Tally;
use crate::runner::sources::explore::outcome_of_state;
use crate::runner::sources::further::Further;
use crate::store::record::examples::Example;

const REASONS: [&str; 14] = [
    "never-started",
    "wrong-set-up",
    "nothing-happened",
    "too-few-answers",
    "no-fault-had-effect",
    "no-effect",
    "faults-missed-tests",
    "hidden-by-faults",
    "no-events",
    "untested",
    "in-doubt",
    "cut-short",
    "unresolved",
    "unknown",
];

/// Replaces every sentence of a run's verdict by a text that no other run has.
fn add_noise(example: &mut Example, salt: usize) {
    let verdict = &mut example.record.verdict;
    let mut texts: Vec<&mut String> = Vec::new();
    match &mut verdict.outcome {
        Outcome::Nothing(reason) => texts.push(reason),
        Outcome::Inconclusive(reasons) => texts.extend(reasons),
        Outcome::Clean | Outcome::Violation => {}
    }
    for property in &mut verdict.properties {
        texts.extend(&mut property.reason);
        if let Standing::NotInForce(why) = &mut property.standing {
            texts.push(why);
        }
        for witness in &mut property.witnesses {
            texts.push(&mut witness.sentence);
            texts.extend(&mut witness.consequence_of);
            texts.extend(witness.steps.iter_mut().flat_map(|step| [&mut step.what, &mut step.fact]));
        }
    }

    for (at, text) in texts.into_iter().enumerate() {
        *text = format!("{} {}", "q".repeat(salt + 1), "z".repeat(at + 1));
    }
}

fn exit_of_series(runs: &[&Example]) -> u8 {
    let mut tally = Tally::default();
    for Example { record, .. } in runs {
        let outcome = RunOutcome::with_exit(&record.verdict, Exit::from(record.verdict()));
        tally.add(&outcome, &Evidence::of(&record.verdict, &outcome, &Scope::default()));
    }
    tally.exit().code()
}

/// The summary of a campaign with these runs, after they were written to a journal and read again.
fn summary(runs: &[&Example], is_search: bool) -> Summary {
    let search = if is_search { "[search]" } else { "" };
    let text =
        format!("time = '1m'\n[[scenario]]\nsystems = ['fifo']\nfaults = ['none']\nexecutors = ['sim']\n{search}");
    let definition =
        Definition::new("test", &text, Path::new(".")).unwrap_or_else(|mistake| panic!("{}", mistake.message));
    let cell = &definition.cells[0];

    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("runs.jsonl");
    let mut journal = Journal::open(&path).unwrap();
    for (k, Example { record, .. }) in (0..).zip(runs) {
        let mut line =
            Draft::in_memory(k, cell, &Plan::default(), &record.verdict, record.facts(), record.path()).into_line();
        line.details_mut().causes = causes_in(record, &cell.system);
        journal.append(&Line::Run(Box::new(line))).unwrap();
    }

    let entries = journal::read_entries(&path).unwrap();
    Summary::new(&Outline::of(&definition), 1, &entries, &[Shard::default()])
}

fn result_of_check(runs: &[&Example]) -> &'static str {
    let results = tempfile::tempdir().unwrap();
    let attempt = |seed: u64, _: Option<&Further<'_>>| {
        let record = &runs[seed as usize].record;
        let folder = tempfile::tempdir_in(results.path())?.keep();
        Ok(Attempt { outcome: RunOutcome::of(&record.verdict), verdict: record.verdict().clone(), folder })
    };
    let check = Check::by("fifo").seeds(0..=runs.len() as u64 - 1).results(results.path());
    if check.run_seeds(Policy::ONCE, None, &attempt).is_ok() { "ok" } else { "fails" }
}

fn state_of_exploration(run: &Example) -> &'static str {
    match outcome_of_state(&run.record.verdict) {
        RunOutcome::Ok => "held",
        RunOutcome::Untested(_) => "untested",
        RunOutcome::NoVerdict(_) => "undecided",
        RunOutcome::Failed | RunOutcome::Expected => "failed",
    }
}

/// For each reason: the result of each command with one such run after ten clean ones, and then with only such runs.
fn table(has_noise: bool) -> String {
    let clean = Example::of_reason("clean");
    let mut table = format!("{:20} runs campaign search Check       explore\n", "");
    for (at, kind) in REASONS.into_iter().enumerate() {
        let mut run = Example::of_reason(kind);
        if has_noise {
            add_noise(&mut run, at);
        }
        let one_among_clean = [vec![&clean; 10], vec![&run]].concat();
        let only_such = vec![&run; 11];
        let both =
            |result: &dyn Fn(&[&Example]) -> String| format!("{}/{}", result(&one_among_clean), result(&only_such));
        let _ = writeln!(
            table,
            "{kind:20} {:4} {:8} {:6} {:11} {}",
            both(&|runs| exit_of_series(runs).to_string()),
            both(&|runs| summary(runs, false).exit.to_string()),
            both(&|runs| summary(runs, true).exit.to_string()),
            both(&|runs| result_of_check(runs).to_owned()),
            state_of_exploration(&run),
        );
    }
    table
}

#[test]
fn each_example_has_its_reason() {
    for kind in REASONS {
        let verdict = Example::of_reason(kind).record.verdict;
        assert_eq!(Vec::from_iter(verdict.reasons.iter().map(|reason| json!(reason)["kind"].clone())), [kind]);
    }
}

#[test]
fn all_commands_agree_on_what_each_reason_means() {
    expect![[r#"
                             runs campaign search Check       explore
        never-started        3/4  3/4      3/4    fails/fails undecided
        wrong-set-up         0/4  0/4      0/4    ok/fails    undecided
        nothing-happened     0/4  0/4      0/4    ok/fails    undecided
        too-few-answers      0/3  0/3      0/3    ok/fails    held
        no-fault-had-effect  0/3  0/3      0/3    ok/fails    held
        no-effect            0/3  0/3      0/3    ok/fails    held
        faults-missed-tests  0/3  0/3      0/3    ok/fails    held
        hidden-by-faults     0/3  0/3      0/3    ok/fails    held
        no-events            0/3  0/3      0/3    ok/fails    untested
        untested             3/3  3/3      3/3    fails/fails held
        in-doubt             3/3  3/3      3/3    fails/fails undecided
        cut-short            3/3  3/3      3/3    fails/fails undecided
        unresolved           3/3  3/3      3/3    fails/fails undecided
        unknown              3/3  3/3      3/3    fails/fails undecided
    "#]]
    .assert_eq(&table(false));
}

#[test]
fn every_command_gives_the_same_runs_the_same_result() {
    let kinds = Vec::from_iter(REASONS.into_iter().chain(["clean", "violation"]));
    let example =
        |kind: &&str| if *kind == "violation" { Example::of_exit("code 1") } else { Example::of_reason(kind) };
    let examples = Vec::from_iter(kinds.iter().map(example));

    // Each example by itself, and then random lists of them.
    let mut rng = Generator::new(1);
    let alone = (0..kinds.len()).map(|index| vec![index]);
    let mixed = (0..150).map(|_| Vec::from_iter((0..rng.random_range(2..5)).map(|_| rng.random_range(0..kinds.len()))));
    // This example requires other promises than the rest, so no command would have it beside them.
    let mixed = mixed.filter(|indexes| indexes.iter().all(|index| kinds[*index] != "untested"));
    for indexes in alone.chain(mixed) {
        let runs = Vec::from_iter(indexes.iter().map(|index| &examples[*index]));
        let names = Vec::from_iter(indexes.iter().map(|index| kinds[*index]));
        let exit = exit_of_series(&runs);
        if let [run] = runs[..] {
            assert_eq!(Exit::from(run.record.verdict()).code(), exit, "{names:?}");
        }
        for is_search in [false, true] {
            let summary = summary(&runs, is_search);
            assert_eq!(summary.exit, exit, "{names:?}: {:?}", summary.reasons);
            assert!(closing(&summary).starts_with(Exit::of_code(exit).word()), "{names:?}");
        }
        assert_eq!(result_of_check(&runs) == "ok", exit == 0, "{names:?}");
    }
}

#[test]
fn noise_for_the_sentences_changes_no_class_or_exit_code() {
    assert_eq!(table(true), table(false));
    for kind in REASONS {
        let verdict = Example::of_reason(kind).record.verdict;
        let mut reasons = json!(verdict.reasons);
        reasons[0]["why"] = "zzz".into();
        let mut noisy = verdict.clone();
        noisy.reasons = serde_json::from_value(reasons).unwrap();
        assert_eq!(RunOutcome::of(&noisy), RunOutcome::of(&verdict), "{kind}");
    }
}

#[test]
fn noise_for_the_witnesses_changes_no_grouping() {
    let mut runs = [
        Example::of_failed_test("code 1", "3 rows are lost: [a, b]"),
        Example::of_failed_test("code 1", "3 rows are doubled: [a, b]"),
        Example::of_failed_test("code 2", "14 rows are lost: [c]"),
        Example::of_failed_test("signal 6", "3 rows are lost: [a, b]"),
        Example::of_assertion("always", "it is sorted"),
        Example::of_assertion("unreachable", "a torn page"),
        Example::of_assertion("always", "it is sorted"),
        Example::of_exit("code 1"),
        Example::of_exit("signal 11"),
        Example::of_exit("code 1"),
    ];
    let groups = |runs: &[Example]| {
        let summary = summary(&Vec::from_iter(runs), false);
        (summary.exit, Vec::from_iter(summary.failures.into_iter().map(|failure| failure.runs)))
    };
    let expected = (1, vec![vec![0, 2], vec![1], vec![3], vec![4, 6], vec![5], vec![7, 9], vec![8]]);
    assert_eq!(groups(&runs), expected);
    for (at, run) in runs.iter_mut().enumerate() {
        add_noise(run, at);
    }
    assert_eq!(groups(&runs), expected);
}
