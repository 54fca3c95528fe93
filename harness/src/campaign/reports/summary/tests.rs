//! A summary is the same whether runs have their lines or are only counted. The naive implementation keeps every line
//! in memory.

use std::path::Path;

use serde_json::json;
use temblor_workloads::chance::mix;
use temblor_workloads::plan::Plan;

use super::Summary;
use crate::campaign::records::counts::{self, Counts};
use crate::campaign::records::journal::{self, Journal};
use crate::campaign::records::line_state::MarkReason;
use crate::campaign::records::outline::Outline;
use crate::campaign::records::record::{Began, Line, RunLine};
use crate::campaign::records::status::RunMark;
use crate::campaign::settings::definition::Definition;
use crate::campaign::settings::shard::Shard;

const RUNS: u64 = 240;

fn definition() -> Definition {
    let text = format!(
        "runs = {RUNS}\n[[scenario]]\nsystems = ['fifo', 'raft']\nfaults = ['none', 'pause']\nexecutors = ['sim']\nnodes = [3, 5]"
    );
    Definition::new("test", &text, Path::new(".")).unwrap_or_else(|mistake| panic!("{}", mistake.message))
}

/// A random result for run `k`. The seed decides how often starts fail.
fn run(definition: &Definition, seed: u64, k: u64) -> RunLine {
    let chance = |purpose: u64, of: u64| mix(seed, &[k, purpose]) % of;
    let mut run = RunLine::failed(k, definition.cell_of_run(k, ""), &Plan { seed: k, ..Plan::default() }, "");
    run.mark = RunMark::Ok;
    run.took_ms = chance(1, 50);
    run.hits = [("pause".to_owned(), chance(2, 3))].into();
    run.recovery_us = [("pause".to_owned(), chance(3, 900))].into();
    match chance(4, 100) {
        drawn if drawn < seed % 8 * 6 => give_mark(&mut run, RunMark::NoVerdict, MarkReason::NeverStarted, "no port"),
        50..60 => give_mark(&mut run, RunMark::Untested, MarkReason::Other, format!("little happened in run {k}")),
        60..70 if seed.is_multiple_of(2) => {
            let failure = json!({ "property": "validity", "shape": "missing", "sentence": format!("m{k} is lost") });
            run.mark = RunMark::Violation;
            run.failure = serde_json::from_value(failure).unwrap();
            run.details_mut().caveats.unexamined_repeats = u64::from(k > 60);
        }
        _ => {}
    }
    run
}

/// The lines of a shard. Its runs end out of order.
fn lines(definition: &Definition, seed: u64, shard: Shard) -> Vec<Line> {
    let mut numbers = Vec::from_iter((0..RUNS).filter(|k| shard.has(*k)));
    numbers.sort_by_key(|k| k + mix(seed, &[*k]) % 20);
    let runs = numbers.into_iter().map(|k| Line::Run(Box::new(run(definition, seed, k))));
    [Line::Began(Began { shard: shard.to_string(), ..Began::default() })].into_iter().chain(runs).collect()
}

/// The parts of a summary that don't need each run's line.
fn comparable(mut summary: Summary) -> Summary {
    summary.plans.clear();
    summary.failures.iter_mut().for_each(|failure| failure.runs.truncate(1));
    summary
}

fn give_mark(run: &mut RunLine, mark: RunMark, reason: MarkReason, why: impl Into<String>) {
    run.mark = mark;
    run.why = why.into();
    run.details_mut().reason = Some(reason);
}

#[test]
fn counted_runs_give_the_same_summary_as_their_lines() {
    let definition = definition();
    let outline = Outline::of(&definition);
    for seed in 0..quick_tier::cases(24).max(3) {
        let shards = Vec::from_iter((1..=1 + seed % 3).map(|number| Shard { number, of: 1 + seed % 3 }));
        let whole = tempfile::tempdir().unwrap();
        let path = whole.path().join("runs.jsonl");
        let (mut merged, mut all) = (Journal::open(&path).unwrap(), Vec::new());
        merged.limit_lines(50);
        for shard in &shards {
            let (folder, lines) = (tempfile::tempdir().unwrap(), lines(&definition, seed, *shard));
            let path = folder.path().join("runs.jsonl");
            // The second session opens the counts of the first.
            for (part, lines_left) in lines.chunks(lines.len() / 2 + 1).zip([30, 0]) {
                let mut journal = Journal::open(&path).unwrap();
                journal.limit_lines(lines_left);
                part.iter().for_each(|line| journal.append(line).unwrap());
            }
            let entries = journal::read_entries(&path).unwrap();
            let counted = Summary::new(&outline, 1, &entries, &[*shard]);
            assert_eq!(
                comparable(counted),
                comparable(Summary::new(&outline, 1, &lines.iter().cloned().collect(), &[*shard])),
                "seed {seed}"
            );
            merged.append_journal(&path, &Counts::read(&path).unwrap(), |_| true).unwrap();
            all.extend(lines);
        }
        let expected = comparable(Summary::new(&outline, 1, &all.iter().cloned().collect(), &shards));
        assert_eq!(expected.finished, RUNS);
        for entries in [merged.entries(), &journal::read_entries(&path).unwrap()] {
            assert_eq!(comparable(Summary::new(&outline, 1, entries, &shards)), expected, "seed {seed}");
        }
        let without_line = all.len() - journal::read(&path).unwrap().len();
        assert!(counts::in_words(whole.path()).unwrap().starts_with(&format!("{without_line} runs have no line")));
    }
}

#[test]
fn while_each_run_has_a_line_the_hash_of_the_plans_is_that_of_the_lines() {
    let (definition, folder) = (definition(), tempfile::tempdir().unwrap());
    let (outline, shards) = (Outline::of(&definition), [Shard::default()]);
    let lines = lines(&definition, 1, shards[0]);
    let mut journal = Journal::open(&folder.path().join("runs.jsonl")).unwrap();
    lines.iter().for_each(|line| journal.append(line).unwrap());
    assert!(journal.entries().lines().len() < lines.len() / 4);
    assert_eq!(
        Summary::new(&outline, 1, journal.entries(), &shards),
        Summary::new(&outline, 1, &lines.iter().cloned().collect(), &shards)
    );
    assert_eq!(counts::in_words(folder.path()), None);
}

#[test]
fn other_shards_do_not_hide_one_whose_system_stopped_starting() {
    let definition = definition();
    let shards = [1, 2, 3].map(|number| Shard { number, of: 3 });
    let exit = |failed_starts| {
        let own = (0..RUNS).filter(|k| shards[0].has(*k) && definition.cell_of_run(*k, "").system.name() == "fifo");
        let failed = Vec::from_iter(own.skip(10).take(failed_starts));
        let mut all = Vec::new();
        for shard in shards {
            all.push(Line::Began(Began { shard: shard.to_string(), ..Began::default() }));
            for k in (0..RUNS).filter(|k| shard.has(*k)) {
                let mut run = RunLine::failed(k, definition.cell_of_run(k, ""), &Plan::default(), "");
                run.mark = RunMark::Ok;
                if failed.contains(&k) {
                    give_mark(&mut run, RunMark::NoVerdict, MarkReason::NeverStarted, "no port");
                }
                all.push(Line::Run(Box::new(run)));
            }
        }
        Summary::new(&Outline::of(&definition), 1, &all.iter().cloned().collect(), &shards).exit
    };
    assert_eq!([exit(0), exit(4), exit(5)], [0, 3, 4]);
}

#[test]
fn repetitions_make_up_for_late_attempts_in_one_run_of_ten() {
    let definition = definition();
    let exit = |late_attempts| {
        let lines = (0..RUNS).map(|k| {
            let mut late = RunLine::failed(k, definition.cell_of_run(k, ""), &Plan::default(), "");
            let mut run = RunLine { mark: RunMark::Ok, ..late.clone() };
            give_mark(&mut late, RunMark::NoVerdict, MarkReason::LateHost, "n1 waited for a processor");
            if k < late_attempts {
                run.replace_attempt(&late);
            }
            Line::Run(Box::new(run))
        });
        Summary::new(&Outline::of(&definition), 1, &lines.collect(), &[Shard::default()]).exit
    };
    assert_eq!([exit(24), exit(25)], [0, 3]);
}
