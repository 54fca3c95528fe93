//! The tests that find out when they run whether they can, and those whose nodes misbehave: this program starts itself again as these
//! nodes. A test that lacks something is ignored, with the reason; with `TEMBLOR_REQUIRE_ALL=1` it fails.
//!
//! `cargo test -p temblor --test trials matrix` runs those of one module. They are one program since linking it takes longer than
//! most of them, and since clusters mostly wait, and can do so side by side.

mod adapters;
mod browser;
mod clocks;
mod command;
mod containment;
mod contract;
mod demonstrations;
mod described;
mod disks;
mod images;
mod in_machines;
mod machines;
mod maelstrom_nodes;
mod matrix;
mod misbehaving;
mod own_node;
mod python_node;
mod real_systems;
mod syncs;
mod tutorial;

use std::process::{Command, ExitCode};
use std::{env, thread};

use libtest_mimic::{Arguments, Completion, Trial};

fn main() -> ExitCode {
    if let Some(code) = containment::play()
        .or_else(contract::play)
        .or_else(misbehaving::play)
        .or_else(in_machines::play)
        .or_else(described::own_tests::play)
    {
        return code;
    }
    command::heed_interrupts();
    let mut arguments = Arguments::from_args();
    let cores = thread::available_parallelism().map_or(2, usize::from);
    let wanted = env::var("RUST_TEST_THREADS").ok().and_then(|threads| threads.parse().ok());
    arguments.test_threads = arguments.test_threads.or(wanted).or(Some(2 * cores));
    // Those that take longest come first, so that nobody waits for them alone in the end.
    let modules = [
        ("tutorial", tutorial::trials()),
        ("real_systems", real_systems::trials()),
        ("adapters", adapters::trials()),
        ("described", described::trials()),
        ("images", images::trials()),
        ("clocks", clocks::trials()),
        ("disks", disks::trials()),
        ("own_node", own_node::trials()),
        ("in_machines", in_machines::trials()),
        ("machines", machines::trials()),
        ("python_node", python_node::trials()),
        ("maelstrom_nodes", maelstrom_nodes::trials()),
        ("demonstrations", demonstrations::trials()),
        ("matrix", matrix::trials()),
        ("browser", browser::trials()),
        ("syncs", syncs::trials()),
        ("misbehaving", misbehaving::trials()),
        ("contract", contract::trials()),
        ("containment", containment::trials()),
    ];
    let trials = modules.into_iter().flat_map(|(module, trials)| trials.into_iter().map(move |t| t.with_kind(module)));
    libtest_mimic::run(&arguments, trials.collect()).exit_code()
}

/// A test that is ignored where there is an obstacle, unless everything is required.
fn unless(
    obstacle: impl FnOnce() -> Option<String> + Send + 'static,
    name: impl Into<String>,
    case: impl FnOnce() + Send + 'static,
) -> Trial {
    Trial::ignorable_test(name, move || match obstacle() {
        Some(reason) if env::var_os("TEMBLOR_REQUIRE_ALL").is_some_and(|value| value == "1") => Err(reason.into()),
        Some(reason) => Ok(Completion::ignored_with(reason)),
        None => {
            case();
            Ok(Completion::Completed)
        }
    })
}

/// Why a program can't be used here: it is absent, or it fails with these arguments.
fn obstacle(program: &str, arguments: &[&str]) -> Option<String> {
    match Command::new(program).args(arguments).output() {
        Ok(output) if output.status.success() => None,
        Ok(output) => Some(format!("{program} does not work: {}", String::from_utf8_lossy(&output.stderr))),
        Err(error) => Some(format!("there is no {program}: {error}")),
    }
}

/// Whether a program is in one of the folders of `PATH`, or where the system has its daemons.
fn is_there(program: &str) -> bool {
    let folders = env::var_os("PATH").unwrap_or_default();
    env::split_paths(&folders).chain(["/usr/sbin".into()]).any(|folder| folder.join(program).is_file())
}
