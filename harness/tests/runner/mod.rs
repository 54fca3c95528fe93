//! Runs each test in a process of its own, as many at a time as keep the cores busy, and reports their times and what was ignored.
//!
//! The command line and the output are those of `cargo test`. `harness/docs/testing.md` has the rules for writing a test.

#![allow(unsafe_code, reason = "linkme collects the tests in a link section")]

mod needs;
mod pool;
mod process;
mod repeats;
mod report;
mod tiers;

use std::env;
use std::process::ExitCode;
use std::sync::Arc;

use libtest_mimic::{Arguments, Completion, Failed};

pub(crate) use needs::Need;
use pool::Pool;
pub(crate) use repeats::fail_as_delayed;
use report::Report;
use tiers::Tiers;

/// The functions with `#[apply(trial!)]`.
#[linkme::distributed_slice]
pub static FUNCTIONS: [fn() -> Trial];

/// Makes a function a test, like `#[test]`. `#[needs(..)]` or `#[alone]` may follow.
macro_rules! trial {
    ($(#[doc = $doc:literal])* $(#[needs($($need:expr),*)])? fn $name:ident() $body:block) => {
        trial!(@register $name, $body, [$($($need),*)?], std::convert::identity);
    };
    ($(#[doc = $doc:literal])* #[alone] fn $name:ident() $body:block) => {
        trial!(@register $name, $body, [], crate::runner::Trial::alone);
    };
    (@register $name:ident, $body:block, $needs:expr, $finish:path) => {
        fn $name() $body
        #[allow(unsafe_code, reason = "linkme collects the tests in a link section")]
        const _: () = {
            #[linkme::distributed_slice(crate::runner::FUNCTIONS)]
            static TRIAL: fn() -> crate::runner::Trial = || {
                let module = module_path!().trim_start_matches("suite::");
                $finish(crate::runner::Trial::needing(&$needs, stringify!($name), $name).within(module))
            };
        };
    };
}

/// One test.
pub(crate) struct Trial {
    name: String,
    needs: Vec<Need>,
    is_alone: bool,
    case: Box<dyn FnOnce() -> Result<(), Failed> + Send>,
}

impl Trial {
    /// A test that can run anywhere.
    pub(crate) fn test(name: impl Into<String>, case: impl FnOnce() -> Result<(), Failed> + Send + 'static) -> Self {
        Self { name: name.into(), needs: Vec::new(), is_alone: false, case: Box::new(case) }
    }

    /// A test that is ignored where one of these is missing. With `TEMBLOR_REQUIRE_ALL=1` it fails instead.
    pub(crate) fn needing(needs: &[Need], name: impl Into<String>, case: impl FnOnce() + Send + 'static) -> Self {
        let case = || {
            case();
            Ok(())
        };
        Self::test(name, case).and(needs.iter().copied())
    }

    /// The same test with more needs.
    pub(crate) fn and(mut self, needs: impl IntoIterator<Item = Need>) -> Self {
        self.needs.extend(needs);
        self
    }

    /// The same test with no other beside it: it starves the machine, or has an upper bound on a time.
    pub(crate) fn alone(self) -> Self {
        Self { is_alone: true, ..self }
    }

    pub(crate) fn within(self, module: &str) -> Self {
        Self { name: format!("{module}::{}", self.name), ..self }
    }
}

/// Runs the tests that the command line selects. Those whose names begin with an entry of `first` start first, in that order.
pub(crate) fn run(mut trials: Vec<Trial>, first: &[&str]) -> ExitCode {
    trials.extend(FUNCTIONS.iter().map(|trial| trial()));
    if let Some(position) = process::assigned() {
        (trials.swap_remove(position).case)()
            .unwrap_or_else(|failed| panic!("{}", failed.message().unwrap_or_default()));
        return ExitCode::SUCCESS;
    }
    let rank = |trial: &Trial| first.iter().position(|start| trial.name.starts_with(start)).unwrap_or(first.len());
    let mut trials = Vec::from_iter(trials.into_iter().enumerate());
    trials.sort_by_cached_key(|(_, trial)| (trial.is_alone, rank(trial), trial.name.clone()));
    let mut arguments = Arguments::from_args();
    let wanted = arguments.test_threads.or_else(|| env::var("RUST_TEST_THREADS").ok()?.parse().ok());
    arguments.test_threads = Some(wanted.unwrap_or_else(Pool::width_max));
    // expect-test can only update a file from one process.
    let is_inline = arguments.nocapture || env::var_os("UPDATE_EXPECT").is_some();
    let tiers = Tiers::read(&Vec::from_iter(trials.iter().map(|(_, trial)| trial.name.as_str())));
    let shared = Arc::new((Pool::default(), Report::default()));
    // A test that is asked for by name runs, whatever its tier.
    let runs_slow = is_strict() || arguments.include_ignored || arguments.ignored || arguments.filter.is_some();
    if !runs_slow {
        // Slow tests are filtered out, so that "ignored" in the output always means that something is missing.
        let all = trials.len();
        trials.retain(|(_, trial)| !tiers.is_slow(&trial.name));
        shared.1.add_slow(all - trials.len());
    }
    let wrapped = trials.into_iter().map(|(position, trial)| {
        let shared = Arc::clone(&shared);
        let name = trial.name.clone();
        // `--ignored` selects the slow tests alone.
        let is_selected = arguments.ignored && tiers.is_slow(&name);
        libtest_mimic::Trial::ignorable_test(name, move || run_one(trial, (!is_inline).then_some(position), &shared))
            .with_ignored_flag(is_selected)
    });
    let conclusion = libtest_mimic::run(&arguments, wrapped.collect());
    if !arguments.list {
        shared.1.publish().expect("the report can be written");
    }
    conclusion.exit_code()
}

/// Runs a test when it is its turn: in a new process that finds it at this position, or else here.
fn run_one(trial: Trial, position: Option<usize>, (pool, report): &(Pool, Report)) -> Result<Completion, Failed> {
    let missing = Vec::from_iter(trial.needs.iter().copied().filter(|need| !need.is_met()));
    match missing.first() {
        Some(need) if is_strict() && !missing.contains(&Need::Root) => {
            return Err(format!("needs {need}: {}", need.remedy()).into());
        }
        Some(need) => {
            report.add_ignored(&missing);
            return Ok(Completion::ignored_with(format!("needs {need}")));
        }
        None => {}
    }
    let turn = if trial.is_alone { pool.enter_alone() } else { pool.enter() };
    let Some(position) = position else { return (trial.case)().map(|()| Completion::Completed) };
    let (mut result, times) = process::run(position)?;
    drop(turn);
    if let Some(delay) = result.as_ref().err().and_then(|failed| repeats::delay(failed.message()?)) {
        let _turn = pool.enter_last();
        result = process::run(position)?.0;
        report.add_repeat(&trial.name, &delay, &result);
    }
    report.add_times(trial.name, times);
    result.map(|()| Completion::Completed)
}

/// Whether every test has to run.
fn is_strict() -> bool {
    env::var_os("TEMBLOR_REQUIRE_ALL").is_some_and(|value| value == "1")
}
