//! Defines and parses temblor's command line, and hands it to the subcommand that it names.
//!
//! Tests check each `--help` against what the subcommand does.

mod args;
mod commands;
pub(crate) mod doctor;

use std::ffi::OsString;
use std::process::ExitCode;

use clap::error::ErrorKind;
use clap::parser::ValueSource;
use clap::{ArgMatches, Args as _, CommandFactory, FromArgMatches};
use temblor_node::NodeArgs;

use self::args::{Cli, MachineArgs, PlanArgs, Verb};
use crate::config::options::{SystemArgs, WishArgs};
use crate::systems::System;
use crate::testbed::hidden_verbs::HiddenVerb;

/// The main subcommands, in the order in which people need them.
const MAIN_SUBCOMMANDS: &[&str] =
    &["run", "explore", "explain", "report", "replay", "shrink", "new", "campaign", "up", "ctl"];

/// The clap command. Its help begins with the main subcommands.
pub fn command() -> clap::Command {
    // The subcommands with many flags list them under headings.
    with_grouped_help(Cli::command().mut_subcommands(|verb| match verb.get_name() {
        "run" | "test" | "plan" => args::headings::grouped(verb),
        _ => verb,
    }))
}

/// Splits the subcommands in the help into the [`MAIN_SUBCOMMANDS`] ones and the rest.
fn with_grouped_help(command: clap::Command) -> clap::Command {
    let main_lines: String =
        MAIN_SUBCOMMANDS.iter().filter_map(|name| command.find_subcommand(name)).map(help_line).collect();
    let others =
        command.get_subcommands().filter(|verb| !verb.is_hide_set() && !MAIN_SUBCOMMANDS.contains(&verb.get_name()));
    let others: String = others.map(help_line).collect();
    let template = format!(
        "{{about}}\n\n{{usage-heading}} {{usage}}\n\nCommands:\n{main_lines}\nMore commands:\n{others}\n\
         Options:\n{{options}}{{after-help}}"
    );
    command.help_template(template)
}

fn help_line(verb: &clap::Command) -> String {
    format!("  {:<12} {}\n", verb.get_name(), verb.get_about().map(ToString::to_string).unwrap_or_default())
}

/// Runs this process's command line. It must be called before there is any other thread.
pub fn main() -> ExitCode {
    ExitCode::from(run_command_line())
}

/// Like [`main`], and returns the exit code as a number.
pub(crate) fn run_command_line() -> u8 {
    // Declare that this binary understands temblor's command lines, so that runs can start it again for their helpers.
    crate::host::info::mark_as_temblor();
    match parse(std::env::args_os().collect()) {
        Ok(verb) => commands::execute(verb),
        Err(notice) => commands::print_notice(&notice),
    }
}

/// Parses a command line. If it asks for help or the version, that is the text of the error.
fn parse(words: Vec<OsString>) -> Result<Verb, clap::Error> {
    if let Some(verb) = parse_internal_verb(&words) {
        return Ok(verb);
    }

    let words = ["--bin", "--upgrade-to"].into_iter().fold(words, join_values);
    let mut command = command();
    let matches = command.try_get_matches_from_mut(&words).map_err(|error| match negative_value_error(&words) {
        Some(text) if error.kind() == ErrorKind::UnknownArgument => clap::Error::raw(ErrorKind::InvalidValue, text),
        _ => error,
    })?;
    parsed_verb(&command, &matches).map_err(|error| error.format(&mut command))
}

/// The subcommand with its arguments. They also get what depends on how the user typed them, which fields don't show.
fn parsed_verb(command: &clap::Command, matches: &ArgMatches) -> Result<Verb, clap::Error> {
    let mut verb = Cli::from_arg_matches(matches)?.verb;
    let (name, matches) = matches.subcommand().expect("a subcommand is required");
    let subcommand = command.find_subcommand(name).expect("it was parsed");
    match &mut verb {
        Verb::Run { args, search } => {
            apply_described_rate(&args.system, &mut args.wishes, matches);
            search.typed = typed_flags(subcommand, matches).collect();
        }
        Verb::Test { args, search } => {
            args.read_as_typed(matches)?;
            search.typed = typed_flags(subcommand, matches).collect();
        }
        Verb::Plan(PlanArgs { system, wishes, .. }) => apply_described_rate(system, wishes, matches),
        _ => {}
    }
    Ok(verb)
}

/// The long names of the flags that the user typed, as opposed to defaults.
fn typed_flags(subcommand: &clap::Command, matches: &ArgMatches) -> impl Iterator<Item = String> {
    let is_typed = |flag: &&clap::Arg| matches.value_source(flag.get_id().as_str()) == Some(ValueSource::CommandLine);
    subcommand.get_arguments().filter(is_typed).filter_map(clap::Arg::get_long).map(str::to_owned)
}

/// Replaces the default of `--rate` with the rate in the system's description, if it has one.
fn apply_described_rate(system: &SystemArgs, wishes: &mut WishArgs, matches: &ArgMatches) {
    if matches.value_source("rate") == Some(ValueSource::DefaultValue)
        && let Some(rate) = described_rate(system, wishes.workload.as_deref())
    {
        wishes.rate = rate;
    }
}

/// The request rate in a system's description, if any. Errors are ignored here, because the subcommand reports them
/// later.
fn described_rate(system: &SystemArgs, workload: Option<&str>) -> Option<u32> {
    System::find(system, None).ok()?.serving(workload.unwrap_or_default()).ok()?.rate()
}

/// Joins the values of an option: `--bin A=X --bin B=Y` becomes `--bin A=X,B=Y`, as runs and campaigns record it.
fn join_values(words: Vec<OsString>, option: &str) -> Vec<OsString> {
    let mut joined: Vec<OsString> = Vec::new();
    let mut first_value_at: Option<usize> = None;
    for word in words {
        // After `--`, the words belong to the user's program.
        let follows_option = joined.last().is_some_and(|flag| flag == option) && joined.iter().all(|word| word != "--");
        if !follows_option || !word.to_string_lossy().contains('=') {
            joined.push(word);
        } else if let Some(at) = first_value_at {
            // Drop the repeated option, and append its value to the first.
            joined.pop();
            joined[at].extend([",".into(), word]);
        } else {
            first_value_at = Some(joined.len());
            joined.push(word);
        }
    }
    joined
}

/// Parses a valid verb that runs start for themselves. They do so very often, so this avoids the full parser.
fn parse_internal_verb(words: &[OsString]) -> Option<Verb> {
    match words {
        [_, verb, ..] if verb == "node" => {
            let command = NodeArgs::augment_args(clap::Command::new("node"));
            let matches = command.try_get_matches_from(&words[1..]).ok()?;
            NodeArgs::from_arg_matches(&matches).ok().map(Verb::Node)
        }
        [_, verb, file] if verb == "machine" && file.as_encoded_bytes().starts_with(b"/") => {
            Some(Verb::Machine(MachineArgs { blueprint: Some(file.into()) }))
        }
        _ => HiddenVerb::parse(words).map(Verb::Hidden),
    }
}

/// The error for a negative value, as in `--seed -1`. clap would take the number for an option, and advise `-- -1`.
fn negative_value_error(words: &[OsString]) -> Option<String> {
    let words: Vec<_> = words.iter().map(|word| word.to_string_lossy()).take_while(|word| word != "--").collect();
    let [flag, value] =
        words.array_windows().find(|[flag, value]| flag.starts_with("--") && is_negative_number(value))?;
    Some(format!("{flag} {value}: no option takes a negative number\n"))
}

fn is_negative_number(word: &str) -> bool {
    word.strip_prefix('-').is_some_and(|rest| rest.starts_with(|c: char| c.is_ascii_digit()))
}
