//! The subcommands.

mod campaign;
mod check;
mod ctl;
mod demo;
mod diff;
mod doctor;
mod explain;
mod export;
mod lectures;
mod list;
mod merge;
mod new;
mod next;
mod plan;
mod prune;
mod regressions;
mod replay;
mod report;
mod run;
mod scene;
mod schema;
mod serve;
mod shell;
mod shrink;
mod test;

use anyhow::Result;
use temblor_workloads::plan::Plan;

use crate::cli::args::run_path::chosen_run;
use crate::cli::args::{ExplainArgs, ReplayArgs, ReportArgs, ShrinkArgs, Verb};
use crate::host::containment::{ContainmentMode, contain};
use crate::host::exit::{Exit, UsageError};
use crate::host::terminal::{answer, answer_json, complain, note, show_panics};
use crate::host::text::wrap;
use crate::systems::System;
use crate::testbed::machines;

/// Runs a subcommand, and returns the exit code. It has already printed all errors. It must be called before there is
/// any other thread.
pub(super) fn execute(verb: Verb) -> u8 {
    match verb {
        // These start processes.
        Verb::Run { args, search } => contained(|| run::run(&args, &search)),
        Verb::Test { args, search } => contained(|| test::test(&args, &search)),
        Verb::Up(args) => contained(|| run::up::up(&args)),
        Verb::Explore(args) => contained(|| run::explore::explore(&args)),
        Verb::Replay(args) => contained(|| replay::replay(&ReplayArgs { run: chosen_run(&args.run), ..args })),
        Verb::Shrink(args) => contained(|| shrink::by_any_clock(&ShrinkArgs { run: chosen_run(&args.run), ..args })),
        Verb::Campaign(args) => contained(|| campaign::campaign(&args)),
        Verb::Regressions(args) => contained(|| regressions::regressions(&args)),
        Verb::Demo(args) => contained(|| demo::demo(&args)),
        Verb::Lectures(args) => contained(|| lectures::lectures(&args)),
        Verb::New(args) if args.starts_processes() => contained(|| new::new(&args)),

        Verb::New(args) => directly(|| new::new(&args)),
        Verb::Check(args) => directly(|| check::check(&args)),
        Verb::Explain(args) => directly(|| explain::explain(&ExplainArgs { path: chosen_run(&args.path), ..args })),
        Verb::Report(args) => directly(|| report::report(&ReportArgs { run: chosen_run(&args.run), ..args })),
        Verb::Serve(args) => directly(|| serve::serve(&args)),
        Verb::Export(args) => directly(|| export::export(args)),
        Verb::Plan(args) => directly(|| plan::plan(&args)),
        Verb::Diff(args) => directly(|| diff::diff(&args)),
        Verb::Merge(args) => directly(|| merge::merge(&args)),
        Verb::Prune(args) if args.images => directly(|| prune::images(&args)),
        Verb::Prune(args) => directly(|| prune::prune(&args)),
        Verb::Doctor(args) => directly(|| doctor::doctor(&args)),
        Verb::List(args) => directly(|| list::list(&args)),
        Verb::Schema(args) => directly(|| schema::schema(&args)),
        Verb::Completions(args) => directly(|| shell::completions(&args)),
        Verb::Man(args) => directly(|| shell::man(&args)),

        // These have exit codes of their own.
        Verb::Ctl(args) => ctl::ctl(&args),
        Verb::Node(args) => temblor_node::main(&args),
        Verb::Machine(args) => machines::run(args.blueprint.as_deref()),
        Verb::Hidden(verb) => verb.run(),
    }
}

/// Does the work so that no process that it starts outlives temblor. Returns the exit code.
fn contained(work: impl FnOnce() -> Result<Exit>) -> u8 {
    match ContainmentMode::from_environment() {
        Ok(mode) => {
            crate::testbed::images::start_helper();
            contain(mode, || directly(work))
        }
        Err(text) => {
            note(&format!("error: {text}"));
            Exit::Usage.code()
        }
    }
}

/// Does the work in this process, and prints its error. Returns the exit code.
fn directly(work: impl FnOnce() -> Result<Exit>) -> u8 {
    show_panics();
    let exit = work().unwrap_or_else(|error| {
        complain(&error);
        if error.is::<UsageError>() { Exit::Usage } else { Exit::Failed }
    });
    exit.code()
}

/// Prints help, the version, or an error in the command line. Returns the exit code.
pub(super) fn print_notice(notice: &clap::Error) -> u8 {
    // Reword the errors about numbers that come from the standard library and clap.
    let text = notice
        .to_string()
        .replace("invalid digit found in string", "not a whole number")
        .replace("number too large to fit in target type", "too large")
        .replace(" is not in 1..18446744073709551615", " is too small");
    if notice.use_stderr() {
        // A list of possible values may be long.
        let wrap_line = |line: &str| {
            let indent = line.len() - line.trim_start().len();
            if line.chars().count() <= 80 { line.to_owned() } else { " ".repeat(indent) + &wrap(line, indent) }
        };
        note(text.trim_end().lines().map(wrap_line).collect::<Vec<_>>().join("\n").as_str());
    } else if let Err(error) = answer(&text) {
        complain(&error);
        return Exit::Failed.code();
    }
    u8::try_from(notice.exit_code()).unwrap_or(Exit::Usage.code())
}

/// Says which roles count as servers, since faults are divided by that, and it is usually a guess.
fn note_servers(system: &System, plan: &Plan) {
    let mut roles = system.setting(plan.nodes.clone()).roles;
    roles.retain(|role| !role.processes.is_empty());
    if roles.len() < 2 {
        return;
    }

    let names = |is_client: bool| {
        let roles = roles.iter().filter(|role| role.is_client == is_client);
        let names = Vec::from_iter(roles.map(|role| role.name.as_str()));
        if names.is_empty() { "none".to_owned() } else { names.join(", ") }
    };
    note(&wrap(&format!("servers: {}; clients: {} (see the key `server`)", names(false), names(true)), 2));
}
