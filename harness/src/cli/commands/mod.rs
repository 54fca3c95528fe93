//! The subcommands.

mod campaign;
mod check;
mod ctl;
mod demo;
mod diff;
mod doctor;
pub mod explain;
mod export;
mod lectures;
mod list;
mod merge;
mod new;
mod next;
mod plan;
mod prune;
pub(crate) mod regressions;
pub(crate) mod replay;
pub(crate) mod report;
mod run;
mod scene;
pub(super) mod schema;
mod serve;
mod shell;
mod shrink;
mod test;

use self::campaign::Detail;
use crate::cli::args::report::ExportFormat;
use crate::cli::args::run_path::choose_failure;
use crate::cli::args::up::AddedVerb;
use crate::cli::{AddedFlags, Cli, Verb};
use crate::host::containment::{ContainmentMode, contain};
use crate::host::exit::{Exit, UsageError};
use crate::host::terminal::show_panics;
pub use crate::host::terminal::{answer, answer_json, complain, note};
use crate::host::text::wrap;
use crate::testbed::machines;

/// Runs a parsed command line, under a supervisor if it starts processes. Returns the exit code. It must be called
/// before there is any other thread.
pub fn begin(cli: Cli) -> u8 {
    begin_with(cli, &AddedFlags::default())
}

/// Like [`begin`], with the flags that [`Cli`] lacks.
pub(super) fn begin_with(cli: Cli, flags: &AddedFlags) -> u8 {
    match cli.verb {
        Verb::Machine(machine) => machines::run(machine.blueprint.as_deref()),
        // Subcommands that start processes are contained.
        Verb::Run(_)
        | Verb::Test(_)
        | Verb::Campaign(_)
        | Verb::Regressions(_)
        | Verb::Demo(_)
        | Verb::Lectures(_)
        | Verb::Replay(_)
        | Verb::Shrink(_) => contained(|| execute_with(cli, flags)),
        Verb::New(_) if flags.system.launch.is_some() || !flags.system.servers.is_empty() => {
            contained(|| execute_with(cli, flags))
        }
        _ => execute_with(cli, flags).code(),
    }
}

/// Like [`begin`], for the subcommands that [`Cli`] lacks.
pub(super) fn begin_added_verb(verb: &AddedVerb) -> u8 {
    show_panics();
    match verb {
        AddedVerb::Up(args) => contained(|| exit_of(run::up::up(args))),
        AddedVerb::Explore(args) => contained(|| exit_of(run::explore::explore(args))),
        AddedVerb::Ctl(args) => ctl::ctl(args),
    }
}

/// Does the work so that no process that it starts outlives temblor. Returns the exit code.
fn contained(work: impl FnOnce() -> Exit) -> u8 {
    match ContainmentMode::from_environment() {
        Ok(mode) => {
            crate::testbed::images::start_helper();
            contain(mode, || work().code())
        }
        Err(text) => {
            note(&format!("error: {text}"));
            Exit::Usage.code()
        }
    }
}

/// Runs the command and returns the exit code. It has already printed all errors.
pub fn execute(cli: Cli) -> Exit {
    execute_with(cli, &AddedFlags::default())
}

fn execute_with(mut cli: Cli, flags: &AddedFlags) -> Exit {
    show_panics();

    // These commands take a run. Given a campaign's folder, they use one of its failures.
    match &mut cli.verb {
        Verb::Explain(args) => choose_failure(&mut args.path),
        Verb::Report(args) => choose_failure(&mut args.run),
        Verb::Replay(args) => choose_failure(&mut args.run),
        Verb::Shrink(args) => choose_failure(&mut args.run),
        Verb::Export(args) if flags.exports_markdown || args.format == ExportFormat::Zip => {
            choose_failure(&mut args.run)
        }
        _ => {}
    }

    let result = match cli.verb {
        Verb::Run(args) => run::run(&args, &flags.search),
        Verb::Test(args) => test::test(&args, &flags.search),
        Verb::New(args) => new::new(&args, flags),
        Verb::Check(args) => check::check(&args, flags),
        Verb::Explain(args) => explain::explain(&args),
        Verb::Report(args) => report::report(&args),
        Verb::Export(args) if flags.exports_markdown => export::markdown(&args),
        Verb::Export(args) => export::export(&args),
        Verb::Serve(args) => serve::serve(&args),
        Verb::Plan(args) => plan::plan(&args),
        Verb::Replay(args) => replay::replay(&args),
        Verb::Shrink(args) => shrink::by_any_clock(&args),
        Verb::Doctor(args) => doctor::doctor(&args),
        Verb::Demo(args) => demo::demo(&args),
        Verb::Lectures(args) => lectures::lectures(&args),
        Verb::Campaign(args) => campaign::campaign(&args, Detail::of(flags.is_verbose)),
        Verb::Merge(args) => merge::merge(&args, Detail::of(flags.is_verbose)),
        Verb::Regressions(args) => regressions::regressions(&args, flags),
        Verb::Prune(args) if flags.prunes_images => prune::images(&args),
        Verb::Prune(args) => prune::prune(&args),
        Verb::Diff(args) => diff::diff(&args),
        Verb::Completions(args) => shell::completions(&args),
        Verb::Man(args) => shell::man(&args),
        Verb::List(args) => list::list(&args),
        Verb::Schema(args) => flags.schema.map_or_else(|| schema::schema(&args), schema::Output::print),
        Verb::Node(_) | Verb::Machine(_) => unreachable!("a node is started before the harness begins"),
    };
    exit_of(result)
}

fn exit_of(result: anyhow::Result<Exit>) -> Exit {
    result.unwrap_or_else(|error| {
        complain(&error);
        if error.is::<UsageError>() { Exit::Usage } else { Exit::Failed }
    })
}

/// Prints help, the version, or an error in the command line. Returns the exit code.
pub fn print_notice(notice: &clap::Error) -> u8 {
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
