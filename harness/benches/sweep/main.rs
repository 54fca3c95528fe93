//! Whether every verdict is right, also where nobody has looked: `cargo bench -p temblor --bench sweep [-- --help]`.
//!
//! Combinations of everything on the command line are drawn from a seed, and run by the program itself on sound systems. Whatever
//! ends in red, in an error, in a panic or not at all is a failure of ours; a run that stays undecided is counted with its
//! reason. Each distinct failure is told with the smallest command that still shows it.
#![allow(clippy::print_stdout, clippy::print_stderr, reason = "a benchmark prints its figures, and how far it is")]

mod chance;
mod combination;
#[path = "../figures/mod.rs"]
mod figures;
mod outcome;
mod reduction;
mod tally;

use std::cell::RefCell;
use std::path::PathBuf;
use std::rc::Rc;

use clap::Parser;
use temblor::internal::Executor;
use tokio::task::LocalSet;

use chance::Chance;
use combination::{Bounds, Combination};
use outcome::Runner;
use reduction::reduce;
use tally::Tally;

/// What can be chosen of a sweep.
#[derive(Debug, Clone, Parser)]
#[command(name = "sweep", max_term_width = 80)]
struct Args {
    /// All combinations come from it
    #[arg(long, value_name = "N", default_value_t = 1)]
    seed: u64,
    /// How many combinations
    #[arg(long, value_name = "N", default_value_t = 200)]
    runs: u64,
    /// The first of them: where an earlier sweep of this seed was broken off
    #[arg(long, value_name = "N", default_value_t = 0)]
    from: u64,
    /// What the nodes run on, by turns
    #[arg(long, short = 'x', value_name = "NAMES", value_enum, value_delimiter = ',', default_value = "sim")]
    executor: Vec<Executor>,
    /// Only these algorithms
    #[arg(long, value_name = "NAMES", value_delimiter = ',')]
    algorithms: Vec<String>,
    /// About how many frames a run may have
    #[arg(long, value_name = "N", default_value_t = 100_000)]
    frames: u64,
    /// The longest main phase, s
    #[arg(long, value_name = "S", default_value_t = 120)]
    seconds: u64,
    /// About how many frames a second real nodes exchange on this machine
    /// before they are late; what asks for more may stay undecided
    #[arg(long, value_name = "N", default_value_t = 20_000)]
    capacity: u64,
    /// How many runs go on at once
    #[arg(long, value_name = "N", default_value_t = 1)]
    jobs: usize,
    /// How many runs may be spent on making the command of a failure smaller
    #[arg(long, value_name = "N", default_value_t = 60)]
    tries: u32,
    /// The temblor to try: an older one, or a copy that no build replaces
    #[arg(long, value_name = "FILE", default_value = env!("CARGO_BIN_EXE_temblor"))]
    program: PathBuf,
    /// Where the files of runs that failed stay
    #[arg(long, value_name = "DIR", default_value = concat!(env!("CARGO_TARGET_TMPDIR"), "/sweep"))]
    out: PathBuf,
    /// What cargo bench says to every benchmark
    #[arg(long, hide = true)]
    bench: bool,
}

fn main() {
    let args = Args::parse();
    figures::heading(&format!("cargo bench -p temblor --bench sweep -- --seed {}", args.seed));
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("there is a runtime");
    let tally = LocalSet::new().block_on(&runtime, sweep(Rc::new(args)));
    print!("{tally}");
    std::process::exit(i32::from(tally.failed()));
}

/// Makes all runs, and then the commands of those that failed smaller.
async fn sweep(args: Rc<Args>) -> Tally {
    let next = Rc::new(RefCell::new(args.from..args.from + args.runs));
    let tally = Rc::new(RefCell::new(Tally::default()));
    let workers: Vec<_> = (0..args.jobs.max(1))
        .map(|_| tokio::task::spawn_local(work(Rc::clone(&args), Rc::clone(&next), Rc::clone(&tally))))
        .collect();
    for worker in workers {
        worker.await.expect("a worker does not panic");
    }
    let mut tally = tally.take();
    let runner = Runner::new(&args.program, &args.out, args.capacity);
    for (kind, found) in tally.failures() {
        found.smallest = reduce(&runner, args.tries, kind, found.smallest.clone()).await;
    }
    tally
}

/// Takes one combination after the other until there is none left.
async fn work(args: Rc<Args>, next: Rc<RefCell<std::ops::Range<u64>>>, tally: Rc<RefCell<Tally>>) {
    let runner = Runner::new(&args.program, &args.out, args.capacity);
    let Args { frames, seconds, capacity, .. } = *args;
    let bounds = Bounds { frames, seconds, capacity, algorithms: args.algorithms.clone() };
    loop {
        let Some(nth) = next.borrow_mut().next() else { return };
        let mut chance = Chance::new(args.seed, nth);
        let executor = args.executor[chance.below(args.executor.len() as u64) as usize];
        let combination = Combination::draw(&mut chance, executor, &bounds);
        let outcome = runner.run(&combination).await;
        tally.borrow_mut().add(nth, combination, outcome);
    }
}
