//! Measures how fast the judge is, and how much memory it needs.
//!
//! ```text
//! cargo bench -p temblor-checkers --bench judge               ten million lines
//! cargo bench -p temblor-checkers --bench judge -- 100000     as many as you like
//! cargo bench -p temblor-checkers --bench judge transactions  isolation, up to a million transactions
//! cargo bench -p temblor-checkers --bench judge -- command [OLDER [NEWER]]
//!                                                             `temblor check`, also on EDN, and against an older program
//! ```
//!
//! The histories are: broadcast without order, in FIFO order with faults, in causal order and in total order, among 5 nodes and
//! (except FIFO order) among 50 nodes; one that violates integrity at every line; and one in which every second delivery comes
//! too early. Every checker judges each history, in its own process, so that one peak of memory does not hide another. For the
//! first history we also measure the scan for newlines, which no reader of lines can beat, and the reader alone.

#![allow(clippy::disallowed_methods, clippy::disallowed_types, reason = "a benchmark has a clock, files and processes")]
#![allow(clippy::print_stdout, reason = "its figures are what it is for")]

mod command;
mod figures;
mod generate;
mod machine;
mod measure;
mod transactions;

use std::io;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use figures::Figures;
use generate::Shape;
use measure::Case;

/// The default numbers of lines and of transactions.
const LINES: u64 = 10_000_000;
const TRANSACTIONS: u64 = 1_000_000;
const COMMAND_LINES: u64 = 3_000_000;
/// The number of lines for `cargo test --benches`: enough to see that everything works.
const SMOKE_LINES: u64 = 10_000;

fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let done = match arguments.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        [measure::VERB, case, shape, path] => measure::child(case, shape, Path::new(path)),
        [transactions::VERB, level, path] => transactions::child(level, Path::new(path)),
        [command::VERB, program, path] => command::child(program, Path::new(path)),
        ["command", ref words @ ..] => {
            println!("{}", machine::describe());
            let programs = words.iter().filter(|word| word.contains('/')).map(PathBuf::from);
            command::benchmark(size(&arguments, COMMAND_LINES), &Vec::from_iter(programs))
        }
        _ if arguments.iter().any(|argument| argument == "transactions") => {
            println!("{}", machine::describe());
            transactions::benchmark(size(&arguments, TRANSACTIONS))
        }
        _ => benchmark(size(&arguments, LINES)),
    };
    match done {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            println!("failed to measure: {error}");
            ExitCode::FAILURE
        }
    }
}

/// The number of lines or transactions: from the arguments, or else the usual one. Cargo passes `--bench` only for a real benchmark.
fn size(arguments: &[String], usual: u64) -> u64 {
    let default = if arguments.iter().any(|argument| argument == "--bench") { usual } else { SMOKE_LINES };
    arguments.iter().find_map(|argument| argument.replace('_', "").parse().ok()).unwrap_or(default)
}

fn benchmark(lines: u64) -> io::Result<()> {
    println!("{}", machine::describe());
    println!("{lines} lines per history; lines/s and ns refer to the time on a core\n");
    println!("{}", Figures::HEADING);
    for shape in Shape::ALL {
        let file = Temporary::named(shape.name());
        let written = generate::generate(shape, lines, &file.0)?;
        if shape == Shape::ALL[0] {
            for case in [Case::Scan, Case::Reader] {
                println!("{}", measure::in_child(case, shape, &file.0)?.row(case.name(), &written));
            }
        }
        println!("{}", measure::in_child(Case::Check, shape, &file.0)?.row(shape.name(), &written));
    }
    println!();
    Shape::ALL.iter().for_each(|shape| println!("{:<14}{}", shape.name(), shape.what()));
    Ok(())
}

/// A file that is deleted when dropped.
struct Temporary(PathBuf);

impl Temporary {
    fn named(name: &str) -> Temporary {
        let name = format!("judge-{}-{}.jsonl", name.replace(' ', "-"), std::process::id());
        Temporary(Path::new(env!("CARGO_TARGET_TMPDIR")).join(name))
    }
}

impl Drop for Temporary {
    fn drop(&mut self) {
        if let Err(error) = std::fs::remove_file(&self.0) {
            println!("{} is left: {error}", self.0.display());
        }
    }
}
