//! Nodes as machines of their own, tried on namespaces that these tests make themselves. Where those are refused, all
//! of them are ignored.
//!
//! This test program is everything: it starts itself again for each case, contained as a run is, and once more for each
//! machine.

mod backoff;
mod faults;
mod incarnations;
mod multicast;
mod runs;
mod stage;

use std::env;
use std::path::Path;
use std::process::{Command, ExitCode};

use temblor::internal::{ContainmentMode, contain, run_machine};

use crate::runner::{Need, Trial};

/// A case: its name, and what is to be so.
type Case = (&'static str, fn());

/// Plays the role that the command line names, if any.
pub(crate) fn play() -> Option<ExitCode> {
    let arguments: Vec<String> = env::args().collect();
    let role = arguments.get(1)?;
    if role == "machine" {
        return Some(run_machine(arguments.get(2).map(Path::new)).into());
    }
    let name = role.strip_prefix("in-machines:")?;
    let mode = ContainmentMode::from_environment().expect("the environment is ours");
    let (_, case) = cases().find(|(its, _)| *its == name).expect("there is such a case");
    Some(
        contain(mode, || {
            case();
            0
        })
        .into(),
    )
}

/// All cases, and whole runs.
pub(crate) fn trials() -> Vec<Trial> {
    let contained = cases().map(|(name, _)| {
        let trial = Trial::needing(&[Need::Machines], name, move || pass(name))
            .and(name.contains("IPv6").then_some(Need::Ipv6));
        if name.contains("at once") { trial.alone() } else { trial }
    });
    contained
        .chain(runs::CASES.into_iter().map(|(name, case)| Trial::needing(&[Need::Machines, Need::PYTHON], name, case)))
        .collect()
}

fn cases() -> impl Iterator<Item = Case> {
    faults::CASES.into_iter().chain(backoff::CASES).chain(incarnations::CASES).chain(multicast::CASES)
}

fn pass(case: &str) {
    run_role(case).unwrap_or_else(|said| panic!("{said}"));
}

/// Starts this program again in a role; gives what it said if it failed.
fn run_role(role: &str) -> Result<(), String> {
    let program = env::current_exe().expect("this program has a path");
    let output = Command::new(program).arg(format!("in-machines:{role}")).output().expect("it can be started");
    if output.status.success() { Ok(()) } else { Err(String::from_utf8_lossy(&output.stderr).into_owned()) }
}
