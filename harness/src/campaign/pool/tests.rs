//! The pool with simulated runs: which runs it makes, which it repeats, and which files it keeps.

use tempfile::TempDir;

use super::{CampaignContext, WorkerPool};
use crate::campaign::records::folder::{CampaignFolder, FORMAT, Invocation};
use crate::campaign::records::journal::{self, Journal};
use crate::campaign::records::outline::Outline;
use crate::campaign::records::record::{Line, RunLine};
use crate::campaign::records::status::RunMark;
use crate::campaign::settings::definition::{Budget, Definition};
use crate::campaign::settings::shard::Shard;
use crate::config::options::Keep;
use crate::executor::processes::Interrupts;

const CORRECT: &str = "systems = ['fifo']\nfaults = ['none']\ntime-limit = '200ms'";

struct Campaign {
    definition: Definition,
    folder: CampaignFolder,
    _results: TempDir,
}

impl Campaign {
    fn new(scenario: &str) -> Self {
        let results = tempfile::tempdir().unwrap();
        let text = format!("runs = 1\nshrink = 5\n[[scenario]]\nexecutors = ['sim']\nnodes = [3]\n{scenario}");
        let definition =
            Definition::new("test", &text, results.path()).unwrap_or_else(|mistake| panic!("{}", mistake.message));
        let invocation = Invocation {
            format: FORMAT,
            temblor: String::new(),
            outline: Outline::of(&definition),
            base: definition.base.clone(),
            seed: 1,
            time_us: None,
            shard: Shard::default(),
            jobs: None,
            canary: false,
            keep: Keep::All,
            regressions: definition.regressions.clone(),
        };
        let folder = CampaignFolder::create(results.path(), &text, &invocation).unwrap();
        Self { definition, folder, _results: results }
    }

    /// Makes a shard's part of the first `runs` runs, and returns all runs in the journal by their numbers.
    fn work(&mut self, runs: u64, shard: Shard, interrupts: Interrupts) -> Vec<RunLine> {
        self.definition.budget = Budget::Runs(runs);
        let context =
            CampaignContext { definition: &self.definition, seed: 1, folder: &self.folder, shard, interrupts };
        let journal = Journal::open(&self.folder.journal()).unwrap();
        let entries = journal.entries().clone();
        WorkerPool::new(&context, journal, &entries, 2, None).work(2).unwrap();
        let lines = journal::read(&self.folder.journal()).unwrap().into_iter();
        let mut runs =
            Vec::from_iter(lines.filter_map(|line| if let Line::Run(run) = line { Some(*run) } else { None }));
        runs.sort_by_key(|run| run.number);
        runs
    }

    fn work_alone(&mut self, runs: u64) -> Vec<RunLine> {
        self.work(runs, Shard::default(), Interrupts::none())
    }
}

fn numbers(runs: &[RunLine]) -> Vec<u64> {
    runs.iter().map(|run| run.number).collect()
}

#[test]
fn a_resumed_pool_makes_only_the_missing_runs() {
    let mut campaign = Campaign::new(CORRECT);
    let first = campaign.work(6, Shard { number: 2, of: 2 }, Interrupts::none());
    assert_eq!(first.len(), 3);
    let all = campaign.work_alone(6);
    assert_eq!(numbers(&all), [0, 1, 2, 3, 4, 5]);
    assert!(first.iter().all(|run| all.contains(run)));
    assert!(all.iter().all(|run| run.mark == RunMark::Ok && run.folder.is_none()));
}

#[test]
fn an_interrupted_pool_begins_no_run() {
    let (interrupts, stopper) = Interrupts::stoppable();
    stopper.stop();
    assert_eq!(numbers(&Campaign::new(CORRECT).work(4, Shard::default(), interrupts)), [0; 0]);
}

/// In plans this short, a kill of the sequencer often comes before any delivery.
#[test]
fn a_run_without_the_events_of_a_property_is_not_undecided() {
    let short = "systems = ['fifo-total']\nfaults = ['kill']\ntime-limit = '300ms'\nrate = 5";
    let runs = Campaign::new(short).work_alone(60);
    assert!(runs.iter().all(|run| matches!(run.mark, RunMark::Ok | RunMark::Untested) && run.folder.is_none()));
    assert!(runs.iter().filter(|run| run.mark == RunMark::Ok).count() > 50);
}

#[test]
fn a_violation_keeps_its_files_and_is_examined() {
    let mut campaign = Campaign::new("systems = ['total-sequencer']\nbug = 'orders-twice'\nfaults = ['none']");
    let run = campaign.work_alone(1).remove(0);
    assert_eq!(run.mark, RunMark::Violation);
    assert!(campaign.folder.below(&run.folder.unwrap()).join("history.jsonl").is_file());
    let lines = journal::read(&campaign.folder.journal()).unwrap();
    assert!(matches!(lines.last(), Some(Line::Triage(triage)) if triage.run_number == 0 && triage.is_new), "{lines:?}");
}
