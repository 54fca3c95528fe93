//! A model of the nights after a find: random builds meet random commands, and a known bug has to stay red until it is
//! fixed.
//!
//! Only the runs are made up. The judge, the saved files, the scope, the retries and the summary are the real ones. The
//! search's own plans never find the bug again, so everything depends on the saved failure.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use proptest::prelude::*;
use proptest::sample::select;
use serde_json::{Value, json};
use temblor_workloads::plan::Plan;
use tempfile::TempDir;

use super::saved_failures::{deadlines, try_regressions, update_regressions};
use crate::campaign::records::context::CampaignContext;
use crate::campaign::records::folder::{CampaignFolder, FORMAT, Invocation};
use crate::campaign::records::identity::Tries;
use crate::campaign::records::journal::{self, Journal};
use crate::campaign::records::outline::Outline;
use crate::campaign::records::record::{Ended, Line, RunLine};
use crate::campaign::records::status::RunMark;
use crate::campaign::regression::regressions::{self, Regression};
use crate::campaign::regression::remembered;
use crate::campaign::regression::retry_runner::{Deadlines, RetryRunner};
use crate::campaign::regression::state::RegressionState;
use crate::campaign::regression::verifier::Verifier;
use crate::campaign::reports::summary::Summary;
use crate::campaign::settings::definition::Definition;
use crate::campaign::settings::shard::Shard;
use crate::config::options::{Executor, Keep};
use crate::executor::processes::{Interrupts, RunEnd, Stopper};
use crate::host::exit::Exit;
use crate::runner::engine::outcome::RunOutcome;
use crate::runner::engine::scheduler::Attempt;
use crate::runner::engine::settings::{Finished, Runner};
use crate::runner::execution::{ExecutedRun, header};
use crate::runner::trial::Failure;
use crate::store::folder::RunFolder;
use crate::store::history::History;

const SAVED: &str = "search-ids.regressions";

#[derive(Clone, Copy, Debug, PartialEq)]
enum Build {
    /// It repeats an id in every run, if its nodes have hosts, as they had when it was found.
    Buggy,
    /// It does so in every third run.
    Intermittent,
    Fixed,
    Refusing,
    Hanging,
    CrashingDifferently,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Time {
    Ample,
    OneTry,
    TooShort,
}

#[derive(Clone, Copy, Debug)]
enum Command {
    Search { time: Time, fails_fast: bool, shards: u64, expects_another: bool },
    Verify { closes: bool },
}

#[derive(Clone, Copy, Debug)]
struct Night {
    build: Build,
    command: Command,
    is_interrupted: bool,
}

/// A project with one saved failure.
struct Project {
    folder: TempDir,
    name: String,
    nights: u64,
    runs: AtomicU64,
    /// The runs that passed since the last one that showed the bug, and those that showed it.
    passes: AtomicU64,
    failures: AtomicU64,
}

impl Project {
    fn new() -> Self {
        let [runs, passes, failures] = [0; 3].map(AtomicU64::new);
        let mut project =
            Self { folder: tempfile::tempdir().unwrap(), name: String::new(), nights: 0, runs, passes, failures };
        project.rebuild();
        let definition = project.definition("machines = true");
        let cell = &definition.cells[0];
        let failure = Failure { property: "ids-unique".to_owned(), shape: "duplicate".to_owned() };
        let plan = cell.plan(0, 77).unwrap();
        let mut found =
            Regression::new(cell, Executor::Processes, &definition.base, &failure, "duplicate", "two ids", plan);
        found.under = [cell.fault_list()].into();
        found.found = Some(Tries { failed: 4, of: 4 });
        found.keep(&project.saved()).unwrap();
        project.name = found.name();
        project
    }

    fn saved(&self) -> PathBuf {
        self.folder.path().join("results").join(SAVED)
    }

    fn is_saved(&self) -> bool {
        self.saved().join(format!("{}.json", self.name)).exists()
    }

    fn saved_crash(&self) -> Option<String> {
        regressions::load(&self.saved())
            .unwrap()
            .iter()
            .find(|saved| saved.property == "survives")
            .map(Regression::name)
    }

    fn is_marked_fixed(&self) -> bool {
        RegressionState::read(&self.saved(), &self.name).fixed
    }

    fn rebuild(&mut self) {
        self.nights += 1;
        let program = self.folder.path().join("ids");
        fs::write(&program, format!("#!/bin/sh\n# build {}\n", self.nights)).unwrap();
        fs::set_permissions(program, fs::Permissions::from_mode(0o755)).unwrap();
    }

    fn definition(&self, search: &str) -> Definition {
        let text = format!(
            "time = '1h'\ncanary = false\n[[scenario]]\nsystems = ['unique-ids']\nnode = {{ bin = './ids' }}\n\
             faults = ['none']\nnodes = [1]\ntime-limit = '1s'\nrate = 5\n[search]\n{search}"
        );
        Definition::new("search-ids", &text, self.folder.path()).unwrap_or_else(|mistake| panic!("{}", mistake.message))
    }

    fn play(&mut self, night: Night) -> Exit {
        self.rebuild();
        let (interrupts, stopper) = Interrupts::stoppable();
        let run = |runner: &Runner, plan: &Plan, scratch: &Path, _: &Interrupts| {
            self.run(night, &stopper, runner, plan, scratch)
        };
        let scratch = tempfile::tempdir_in(self.folder.path()).unwrap();
        let retries = RetryRunner { progress: |_| {}, ..RetryRunner::unlimited(&run, scratch.path(), &interrupts) };
        match night.command {
            Command::Verify { closes } => {
                let regression = regressions::load(&self.saved()).unwrap().remove(0);
                Verifier { folder: &self.saved(), retries: &retries, new_plans: None, closes }.verify(regression).exit
            }
            Command::Search { time, fails_fast, shards, expects_another } => {
                let expected = if expects_another { "[[expected]]\nshape = 'first-start'" } else { "" };
                let definition = self.definition(&format!("fail-fast = {fails_fast}\n{expected}"));
                let ample = deadlines(&definition, Some(Duration::from_secs(3_600)));
                let deadlines = match time {
                    Time::Ample => ample,
                    Time::OneTry => Deadlines { optional: Some(Instant::now()), ..ample },
                    Time::TooShort => deadlines(&definition, Some(Duration::from_millis(500))),
                };
                self.search(definition, shards, &RetryRunner { deadlines, fails_fast, ..retries })
            }
        }
    }

    /// Runs the shards, each with its own copy of the regressions, and merges them.
    fn search(&self, mut definition: Definition, of: u64, retries: &RetryRunner<'_>) -> Exit {
        let shards = Vec::from_iter((1..=of).map(|number| Shard { number, of }));
        let mut folders = Vec::new();
        for shard in &shards {
            definition.regressions = self.saved();
            if of > 1 {
                definition.regressions = retries.scratch.join(shard.number.to_string()).join(SAVED);
                remembered::copy(&self.saved(), &definition.regressions, |_| true).unwrap();
            }
            folders.push(self.session(&definition, *shard, retries));
        }
        let mut lines = Vec::new();
        for folder in folders {
            lines.extend(journal::read(&folder.journal()).unwrap());
            remembered::copy(&folder.below("regressions"), &self.saved(), |_| of > 1).unwrap();
        }
        Exit::of_code(Summary::new(&Outline::of(&definition), 1, &lines.iter().cloned().collect(), &shards).exit)
    }

    fn session(&self, definition: &Definition, shard: Shard, retries: &RetryRunner<'_>) -> CampaignFolder {
        let invocation = Invocation {
            format: FORMAT,
            temblor: String::new(),
            outline: Outline::of(definition),
            base: definition.base.clone(),
            seed: self.nights,
            time_us: None,
            shard,
            jobs: None,
            canary: false,
            keep: Keep::All,
            regressions: definition.regressions.clone(),
        };
        let folder = CampaignFolder::create(definition.regressions.parent().unwrap(), "", &invocation).unwrap();
        let context =
            CampaignContext { definition, seed: 1, folder: &folder, shard, interrupts: retries.interrupts.clone() };
        let mut journal = Journal::open(&folder.journal()).unwrap();
        try_regressions(&context, &mut journal, &[], retries).unwrap();
        let held =
            RunLine { mark: RunMark::Ok, ..RunLine::failed(shard.number, &definition.cells[0], &Plan::default(), "") };
        journal.append(&Line::Run(Box::new(held))).unwrap();
        let interrupted = context.is_interrupted().then(|| "SIGINT".to_owned());
        journal.append(&Line::Ended(Ended { interrupted, ..Ended::default() })).unwrap();
        update_regressions(&context, journal.entries(), 0).unwrap();
        folder
    }

    /// Writes and judges the history that a build would give.
    fn run(&self, night: Night, stopper: &Stopper, runner: &Runner, plan: &Plan, scratch: &Path) -> Finished {
        let number = self.runs.fetch_add(1, Ordering::Relaxed);
        let build = match night.build {
            _ if night.is_interrupted => {
                stopper.stop();
                Build::Hanging
            }
            Build::Buggy | Build::Intermittent if !runner.settings.launch.in_machines => Build::Fixed,
            Build::Intermittent if number.is_multiple_of(3) => Build::Buggy,
            Build::Intermittent => Build::Fixed,
            build => build,
        };
        if build == Build::Buggy {
            self.passes.store(0, Ordering::Relaxed);
            self.failures.fetch_add(1, Ordering::Relaxed);
        }
        self.passes.fetch_add((build == Build::Fixed).into(), Ordering::Relaxed);
        let folder = RunFolder::at(scratch.join(format!("run-{number}"))).unwrap();
        let header = json!(header(&runner.spec(plan, scratch)).unwrap().with_checksum());
        fs::write(folder.file("history.jsonl"), history(build, header)).unwrap();
        fs::write(folder.file("plan.json"), json!(plan).to_string()).unwrap();
        let verdict = History::open(folder.path()).unwrap().judge(&runner.settings.options).unwrap();
        let is_stopped = build == Build::Hanging;
        let execution = Ok(ExecutedRun::new(folder, verdict, RunEnd { is_aborted: is_stopped, ..RunEnd::default() }));
        Finished { execution, took: Duration::ZERO, is_stopped, attempt: Attempt::new(RunOutcome::Ok) }
    }
}

fn history(build: Build, header: Value) -> String {
    let nodes = header["nodes"].as_array().unwrap().clone();
    let mut ops = vec![(json!("nemesis"), "info", "run", header)];
    ops.extend(nodes.into_iter().map(|node| (node, "info", "start", json!({ "incarnation": 1 }))));
    for number in 1..=4 {
        if number == 4 {
            ops.push((json!("nemesis"), "ok", "heal", json!({})));
        }
        let request = json!({ "node": "n1", "number": number });
        let reply = json!({ "node": "n1", "number": number, "id": if build == Build::Buggy { 0 } else { number } });
        ops.push((json!(1), "invoke", "generate", request.clone()));
        ops.push(match build {
            Build::Refusing => (json!(1), "fail", "generate", request),
            _ => (json!(1), "ok", "generate", reply),
        });
    }
    if build == Build::CrashingDifferently {
        ops.push((json!("n1"), "info", "exit", json!({ "status": "signal 11" })));
    }
    if build != Build::Hanging {
        ops.push((json!("nemesis"), "ok", "drained", json!({})));
    }
    let lines = ops.into_iter().zip(0_u64..).map(|((process, kind, f, value), index)| {
        json!({ "index": index, "time": index * 1_000_000, "process": process, "type": kind, "f": f, "value": value })
    });
    lines.map(|line| format!("{line}\n")).collect()
}

fn searches(times: &'static [Time]) -> impl Strategy<Value = Command> {
    (select(times), any::<bool>(), 1..=2_u64, any::<bool>()).prop_map(|(time, fails_fast, shards, expects_another)| {
        Command::Search { time, fails_fast, shards, expects_another }
    })
}

fn nights() -> impl Strategy<Value = Night> {
    use Build::{Buggy, CrashingDifferently, Fixed, Hanging, Intermittent, Refusing};
    let builds = select(&[Buggy, Intermittent, Fixed, Refusing, Hanging, CrashingDifferently]);
    let commands = prop_oneof![
        3 => searches(&[Time::Ample, Time::OneTry, Time::TooShort]),
        1 => any::<bool>().prop_map(|closes| Command::Verify { closes }),
    ];
    (builds, commands, prop::bool::weighted(0.1)).prop_map(|(build, command, is_interrupted)| Night {
        build,
        command,
        is_interrupted,
    })
}

/// The exit code of a night, if the model knows it. A fixed failure is only tried within the time for retries.
fn expected_exit(night: Night, was_fixed: bool, has_failed: bool) -> Option<Exit> {
    let time = match night.command {
        Command::Search { time, .. } => time,
        Command::Verify { .. } => Time::Ample,
    };
    let is_open = !was_fixed || matches!(night.command, Command::Verify { .. });
    Some(match night.build {
        _ if !is_open && time != Time::Ample => Exit::Clean,
        _ if time == Time::TooShort || night.is_interrupted => Exit::Inconclusive,
        Build::Buggy | Build::CrashingDifferently => Exit::Violation,
        Build::Intermittent if has_failed => Exit::Violation,
        Build::Intermittent | Build::Fixed => Exit::Clean,
        Build::Refusing | Build::Hanging if is_open => Exit::Inconclusive,
        // That is up to the search's own runs.
        Build::Refusing | Build::Hanging => return None,
    })
}

fn search_of(build: Build) -> Night {
    let command = Command::Search { time: Time::Ample, fails_fast: false, shards: 1, expects_another: false };
    Night { build, command, is_interrupted: false }
}

#[test]
fn a_failure_that_only_a_retry_showed_outlives_that_regression() {
    let mut project = Project::new();
    project.play(search_of(Build::CrashingDifferently));
    regressions::forget(&project.saved(), &project.name).unwrap();
    assert_eq!(project.play(search_of(Build::CrashingDifferently)), Exit::Violation);
    assert_eq!(regressions::load(&project.saved()).unwrap().len(), 1);
    assert_eq!(project.play(search_of(Build::Fixed)), Exit::Clean);
}

#[test]
fn regressions_that_need_many_tries_take_turns() {
    let project = Project::new();
    let mut other = regressions::load(&project.saved()).unwrap().remove(0);
    (other.before, other.plan.seed) = (1, 78);
    other.keep(&project.saved()).unwrap();
    let (interrupts, stopper) = Interrupts::stoppable();
    let seeds = Mutex::new(Vec::new());
    let run = |runner: &Runner, plan: &Plan, scratch: &Path, _: &Interrupts| {
        seeds.lock().unwrap().push(plan.seed);
        project.run(search_of(Build::Refusing), &stopper, runner, plan, scratch)
    };
    let scratch = tempfile::tempdir_in(project.folder.path()).unwrap();
    project.search(
        project.definition(""),
        1,
        &RetryRunner { progress: |_| {}, ..RetryRunner::unlimited(&run, scratch.path(), &interrupts) },
    );
    let mut seeds = seeds.into_inner().unwrap();
    seeds[..2].sort_unstable();
    assert!(seeds.len() > 2 && seeds[..2] == [77, 78], "{seeds:?}");
}

proptest! {
    #![proptest_config(ProptestConfig { cases: quick_tier::cases(100), failure_persistence: None, max_shrink_iters: 200, ..ProptestConfig::default() })]

    #[test]
    fn a_known_bug_stays_red_until_it_is_fixed(
        nights in prop::collection::vec(nights(), 1..8),
        after_the_fix in prop::collection::vec(searches(&[Time::Ample, Time::OneTry]), 8),
    ) {
        let mut project = Project::new();
        for night in nights {
            let was_fixed = project.is_marked_fixed();
            let exit = project.play(night);
            // The crash gets a regression of its own, which the model does not follow.
            let crash = project.saved_crash();
            let has_searched = matches!(night.command, Command::Search { .. }) && exit == Exit::Violation;
            prop_assert_eq!(crash.is_some(), has_searched && night.build == Build::CrashingDifferently, "{:?}", night);
            crash.iter().for_each(|name| regressions::forget(&project.saved(), name).unwrap());
            let has_failed = project.failures.swap(0, Ordering::Relaxed) > 0;
            if let Some(expected) = expected_exit(night, was_fixed, has_failed) {
                prop_assert_eq!(exit, expected, "{:?}", night);
            }
            let closes = matches!(night.command, Command::Verify { closes: true }) && exit == Exit::Clean;
            prop_assert_eq!(project.is_saved(), !closes, "{:?}", night);
            if closes {
                prop_assert_eq!(night.build, Build::Fixed);
                return Ok(());
            }
            prop_assert!(!project.is_marked_fixed() || project.passes.load(Ordering::Relaxed) >= 8, "{:?}", night);
        }
        // One clean try a night adds up, with a new build each time.
        let fixed = |command| Night { build: Build::Fixed, command, is_interrupted: false };
        for command in after_the_fix {
            prop_assert_eq!(project.play(fixed(command)), Exit::Clean);
        }
        prop_assert!(project.is_saved() && project.is_marked_fixed());
        prop_assert_eq!(project.play(fixed(Command::Verify { closes: true })), Exit::Clean);
        prop_assert_eq!(fs::read_dir(project.saved()).unwrap().count(), 0);
    }
}
