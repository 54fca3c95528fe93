//! Histories of transactions, in three sizes, to see whether the time grows linearly.

#[path = "../../tests/linearizability/dice.rs"]
mod dice;
#[path = "../../tests/isolation/history.rs"]
#[allow(dead_code, reason = "the tests need more of it")]
mod history;
#[path = "../../tests/isolation/store.rs"]
#[allow(dead_code, reason = "the tests need more of it")]
mod store;

use std::fs::File;
use std::io::{self, BufWriter, Write};
use std::path::Path;
use std::time::Instant;

use temblor_checkers::check::check;
use temblor_checkers::options::Options;
use temblor_checkers::verdict::Outcome;

use crate::{Temporary, measure};
use dice::Dice;
use history::Data;
use store::{Isolation, Run};

/// With this argument the program judges one file and exits.
pub(crate) const VERB: &str = "--measure-transactions";

/// The name of each history, its store, and the level that it keeps.
const HISTORIES: [(&str, Data, Isolation, &str); 4] = [
    ("lists", Data::Lists, Isolation::Strict, "strict-serializable"),
    ("lists, stale reads", Data::Lists, Isolation::StaleReads, "serializable"),
    ("lists, snapshots", Data::Lists, Isolation::Snapshot, "snapshot-isolation"),
    ("blind writes", Data::Registers, Isolation::Strict, "strict-serializable"),
];

/// Measures each history, the longest with so many transactions.
pub(crate) fn benchmark(most: u64) -> io::Result<()> {
    println!("20 clients, 10 keys at a time, 32 writes per key, 1 to 4 micro-operations; reading included\n");
    println!(
        "{:<19}{:>13}{:>9}{:>9}{:>9}{:>9}{:>9}",
        "", "transactions", "file MB", "on core", "ns each", "growth", "peak MB"
    );
    for (name, data, isolation, level) in HISTORIES {
        let mut smallest_ns = None;
        for transactions in [most / 10, most / 2, most] {
            let file = Temporary::named(name);
            write(Run { data, isolation, clients: 20, transactions, seed: 1 }, &file.0)?;
            let figures = measure::of_child(&[VERB, level], &file.0)?;
            let each_ns = figures.on_core_ns as f64 / transactions as f64;
            println!(
                "{name:<19}{transactions:>13}{:>9.0}{:>9.2}{each_ns:>9.0}{:>9.2}{:>9.0}",
                std::fs::metadata(&file.0)?.len() as f64 / 1e6,
                figures.on_core_ns as f64 / 1e9,
                each_ns / *smallest_ns.get_or_insert(each_ns),
                figures.peak_kb as f64 / 1024.0,
            );
        }
    }
    println!("\ngrowth: the time for each transaction, relative to the shortest history");
    Ok(())
}

/// The main function of the process that is measured.
pub(crate) fn child(level: &str, path: &Path) -> io::Result<()> {
    let (began, options) = (Instant::now(), Options { require: Some(vec![level.to_owned()]), ..Options::default() });
    let verdict = check(|| File::open(path), &options).map_err(io::Error::other)?;
    if verdict.outcome != Outcome::Clean {
        return Err(io::Error::other(format!("{:?} is wrong", verdict.outcome)));
    }
    measure::report(began)
}

/// Writes a strictly serializable history of lists with so many lines.
pub(crate) fn write_lists(lines: u64, path: &Path) -> io::Result<()> {
    write(Run { data: Data::Lists, isolation: Isolation::Strict, clients: 20, transactions: lines / 2, seed: 1 }, path)
}

fn write(run: Run, path: &Path) -> io::Result<()> {
    let (mut file, mut written) = (BufWriter::new(File::create(path)?), Ok(()));
    run.history(|line| {
        if written.is_ok() {
            written = file.write_all(line.as_bytes());
        }
    });
    written.and_then(|()| file.flush())
}
