//! Defines and parses temblor's command line, and hands it to the subcommand that it names.
//!
//! [`Cli`] is a public type that can't get new fields or variants. Newer subcommands and flags are therefore added to
//! the clap command at run time, and parsed separately. Tests check each `--help` against what the subcommand does.

mod args;
pub mod commands;
pub mod doctor;

use std::ffi::OsString;
use std::process::ExitCode;

use clap::error::ErrorKind;
use clap::parser::ValueSource;
use clap::{Args as _, CommandFactory, FromArgMatches, Parser, Subcommand as _};
use temblor_node::NodeArgs;

use self::args::examples::{
    CAMPAIGN_EXAMPLES, CHECK_EXAMPLES, DEMO_EXAMPLES, DIFF_EXAMPLES, DOCTOR_EXAMPLES, EXITS, EXPLAIN_EXAMPLES,
    EXPORT_EXAMPLES, LECTURES_EXAMPLES, MERGE_EXAMPLES, NEW_EXAMPLES, PLAN_EXAMPLES, PRUNE_EXAMPLES,
    REGRESSIONS_EXAMPLES, REPLAY_EXAMPLES, REPORT_EXAMPLES, RUN_EXAMPLES, SERVE_EXAMPLES, SHRINK_EXAMPLES,
    TEST_EXAMPLES,
};
use self::args::new::is_set;
use self::args::search::SearchArgs;
use self::args::up::AddedVerb;
use crate::systems::System;
use commands::schema::Output;

pub use self::args::campaign::{CampaignArgs, MergeArgs, PruneArgs, RegressionsArgs, RegressionsVerb};
pub use self::args::check::{CheckArgs, DiffArgs, ExplainArgs};
pub use self::args::demo::DemoArgs;
pub use self::args::foreign_histories::ForeignArgs;
pub use self::args::lectures::LecturesArgs;
pub use self::args::list::{CompletionsArgs, DoctorArgs, ListArgs, ListWhat, ManArgs, SchemaArgs, SchemaWhat};
pub use self::args::new::{AdapterLanguage, Deed, Language, MachineArgs, NewArgs, NewNodeArgs, NewSystemArgs, NewWhat};
pub use self::args::replay::{ReplayArgs, ShrinkArgs};
pub use self::args::report::{ExportArgs, ExportFormat, ReportArgs, ServeArgs};
pub use self::args::run::{PlanArgs, ProgramArgs, RunArgs};
pub use self::args::test::{Distribution, TestArgs};
pub use crate::config::durations::parse_us;
pub use crate::config::options::{Concurrency, Executor, Gaps, JudgeArgs, Keep, SystemArgs, WishArgs};

/// Test distributed systems by injecting faults and checking their guarantees
#[derive(Debug, Parser)]
#[command(name = "temblor", version, max_term_width = 80, after_help = EXITS)]
pub struct Cli {
    /// What to do with them.
    #[command(subcommand)]
    pub verb: Verb,
}

/// The subcommands.
#[derive(Debug, clap::Subcommand)]
pub enum Verb {
    /// Run a system under faults and check its guarantees
    #[command(after_help = RUN_EXAMPLES)]
    Run(RunArgs),
    /// Test a node written for Maelstrom, with Maelstrom's options
    #[command(after_help = TEST_EXAMPLES)]
    Test(TestArgs),
    /// Create starter files for testing a system or writing a node
    #[command(after_help = NEW_EXAMPLES)]
    New(NewArgs),
    /// Check a recorded history or a set of log files
    #[command(after_help = CHECK_EXAMPLES)]
    Check(CheckArgs),
    /// Show why a run failed, as a diagram and step by step
    #[command(after_help = EXPLAIN_EXAMPLES)]
    Explain(ExplainArgs),
    /// Write an interactive HTML report for a run
    #[command(after_help = REPORT_EXAMPLES)]
    Report(ReportArgs),
    /// Browse runs and campaigns on a local web page
    #[command(after_help = SERVE_EXAMPLES)]
    Serve(ServeArgs),
    /// Export a run as a bug report, an archive or another format
    #[command(after_help = EXPORT_EXAMPLES)]
    Export(ExportArgs),
    /// Print the plan for a seed without running it
    #[command(after_help = PLAN_EXAMPLES)]
    Plan(PlanArgs),
    /// Repeat a run and count how often it fails again
    #[command(after_help = REPLAY_EXAMPLES)]
    Replay(ReplayArgs),
    /// Find the smallest plan that still fails in the same way
    #[command(after_help = SHRINK_EXAMPLES)]
    Shrink(ShrinkArgs),
    /// Show where two runs diverge
    #[command(after_help = DIFF_EXAMPLES)]
    Diff(DiffArgs),
    /// Run many plans from a campaign file or a preset
    #[command(after_help = CAMPAIGN_EXAMPLES)]
    Campaign(CampaignArgs),
    /// Merge the results of a campaign's shards
    #[command(after_help = MERGE_EXAMPLES)]
    Merge(MergeArgs),
    /// List, add or rerun regressions
    #[command(after_help = REGRESSIONS_EXAMPLES)]
    Regressions(RegressionsArgs),
    /// Delete old runs from a results directory
    #[command(after_help = PRUNE_EXAMPLES)]
    Prune(PruneArgs),
    /// Check what works on this host and how to enable the rest
    #[command(after_help = DOCTOR_EXAMPLES)]
    Doctor(DoctorArgs),
    /// Run the bundled algorithms under each class of fault
    #[command(after_help = DEMO_EXAMPLES)]
    Demo(DemoArgs),
    /// Run examples of what can go wrong in distributed systems
    #[command(after_help = LECTURES_EXAMPLES)]
    Lectures(LecturesArgs),
    /// List systems, workloads, faults, properties, algorithms or bugs
    List(ListArgs),
    /// Print the JSON schema of a file format
    Schema(SchemaArgs),
    /// Print a completion script for your shell
    Completions(CompletionsArgs),
    /// Generate man pages
    Man(ManArgs),
    /// Run a single node; `temblor run` starts these for you
    Node(NodeArgs),
    /// Run the machine that a file describes; `run --machines` starts these for you
    #[command(hide = true)]
    Machine(MachineArgs),
}

/// The flags that were added after [`Cli`] was released, and so are not in it.
#[derive(Debug, Default)]
struct AddedFlags {
    /// The flags for many runs and for searches, such as `run --for`.
    search: SearchArgs,
    /// The further flags of `new system`.
    system: args::new::SystemFlags,
    /// `regressions verify --close --force`
    closes_unverified: bool,
    /// `campaign --verbose` and `merge --verbose`
    is_verbose: bool,
    /// `check --fail-untested`
    fails_untested: bool,
    /// `check --fail-unexercised`
    fails_unexercised: bool,
    /// `prune --images`
    prunes_images: bool,
    /// `export --format markdown`
    exports_markdown: bool,
    /// `new node -w election`
    creates_election: bool,
    /// `schema verdict` and the like
    schema: Option<&'static Output>,
}

impl AddedFlags {
    /// The added flags of a subcommand without the search flags (`--for` and the like).
    fn parse(matches: &clap::ArgMatches) -> Self {
        let Some((verb, verb_matches)) = matches.subcommand() else { return Self::default() };
        let mut flags = Self { is_verbose: is_set(verb_matches, "verbose"), ..Self::default() };
        match verb {
            "new" => {
                if let Some((_, nested)) = verb_matches.subcommand() {
                    flags.system = args::new::SystemFlags::of(nested);
                }
                flags.creates_election = args::new::is_election(verb_matches);
            }
            "check" => {
                flags.fails_untested = is_set(verb_matches, "fail_untested");
                flags.fails_unexercised = is_set(verb_matches, "fail_unexercised");
            }
            "regressions" => {
                flags.closes_unverified =
                    verb_matches.subcommand_matches("verify").is_some_and(|verify| is_set(verify, "force"));
            }
            "prune" => flags.prunes_images = is_set(verb_matches, "images"),
            "export" => flags.exports_markdown = args::report::is_markdown(verb_matches),
            "schema" => flags.schema = args::added_values::typed(verb_matches, "what").and_then(Output::find),
            _ => {}
        }
        flags
    }
}

/// A parsed command line.
#[expect(clippy::large_enum_variant, reason = "a process has only one")]
enum Parsed {
    Verb(Box<Cli>, AddedFlags),
    /// A subcommand that [`Cli`] lacks, such as `up` or `ctl`.
    Added(Box<AddedVerb>),
}

/// The main subcommands, in the order in which people need them.
const MAIN_SUBCOMMANDS: &[&str] =
    &["run", "explore", "explain", "report", "replay", "shrink", "new", "campaign", "up", "ctl"];

/// The clap command. Its help begins with the main subcommands.
pub fn command() -> clap::Command {
    // The subcommands with many flags list them under headings.
    with_grouped_help(command_with_additions().mut_subcommands(|verb| match verb.get_name() {
        "run" | "test" | "plan" => args::headings::grouped(verb),
        _ => verb,
    }))
}

/// The command line with the subcommands and flags that [`Cli`] lacks.
fn command_with_additions() -> clap::Command {
    let command = augmented(Cli::command(), AddedVerb::augment_subcommands);
    command.mut_subcommands(|verb| match verb.get_name() {
        name if args::search::VERBS.contains(&name) => augmented(verb, SearchArgs::augment_args),
        "explain" | "report" => args::log_files::with_more_paths(verb),
        "new" => verb.mut_subcommands(args::new::extended),
        "export" => args::report::with_markdown(verb),
        "schema" => {
            let names = args::added_values::released::<SchemaWhat>().chain(Output::names());
            // Names that `SchemaWhat` lacks are parsed as `History`, and `AddedFlags::schema` gets the real choice.
            args::added_values::accept(verb, "what", names, SchemaWhat::History)
        }
        "regressions" => verb.mut_subcommand("verify", args::campaign::with_force),
        "campaign" | "merge" => args::search::with_verbose(verb),
        "check" => args::search::with_fail_untested(verb),
        "prune" => args::campaign::with_images(verb),
        _ => verb,
    })
}

/// Adds derived arguments or subcommands to a command. The command keeps its description, which clap would replace.
fn augmented(command: clap::Command, augment: fn(clap::Command) -> clap::Command) -> clap::Command {
    let about = command.get_about().cloned().unwrap_or_default();
    augment(command).about(about)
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
    match parse_with(command) {
        Ok(Parsed::Verb(cli, flags)) => match *cli {
            Cli { verb: Verb::Node(node) } => temblor_node::main(&node),
            cli => ExitCode::from(commands::begin_with(cli, &flags)),
        },
        other => ExitCode::from(execute(other)),
    }
}

/// Like [`main`], for a test binary that acts as temblor before its own `main`. Returns the exit code.
pub(crate) fn main_in_test_binary() -> u8 {
    execute(parse_with(command))
}

/// Runs a parsed command, or prints clap's help or error. Returns the exit code.
fn execute(parsed: Result<Parsed, clap::Error>) -> u8 {
    match parsed {
        Ok(Parsed::Verb(cli, flags)) => commands::begin_with(*cli, &flags),
        Ok(Parsed::Added(verb)) => commands::begin_added_verb(&verb),
        Err(notice) => commands::print_notice(&notice),
    }
}

/// Reads this process's command line, without the subcommands and flags that [`Cli`] lacks.
///
/// # Errors
/// The command line is invalid, or it asks for help or the version, which is then the text of the error.
pub fn read() -> Result<Cli, clap::Error> {
    match parse_with(|| with_grouped_help(Cli::command()))? {
        Parsed::Verb(cli, _) => Ok(*cli),
        Parsed::Added(_) => unreachable!("this command line has no such verb"),
    }
}

/// Parses this process's command line. `command` builds the full parser, if that is needed.
fn parse_with(command: fn() -> clap::Command) -> Result<Parsed, clap::Error> {
    // Declare that this binary understands temblor's command lines, so that runs can start it again for their helpers.
    crate::host::info::mark_as_temblor();
    // The hidden subcommands for container images are carried out here, and end the process.
    crate::testbed::images::run_if_asked();

    let words: Vec<OsString> = std::env::args_os().collect();
    if let Some(verb) = parse_frequent_verb(&words) {
        return Ok(Parsed::Verb(Box::new(Cli { verb }), AddedFlags::default()));
    }

    let words = ["--bin", "--upgrade-to"].into_iter().fold(words, join_values);
    let mut command = command();
    let matches = command.try_get_matches_from_mut(&words).map_err(|error| match negative_value_error(&words) {
        Some(text) if error.kind() == ErrorKind::UnknownArgument => clap::Error::raw(ErrorKind::InvalidValue, text),
        _ => error,
    })?;
    if matches.subcommand_name().is_some_and(AddedVerb::has_subcommand) {
        return Ok(Parsed::Added(Box::new(AddedVerb::from_arg_matches(&matches)?)));
    }

    let mut cli = Cli::from_arg_matches(&matches).map_err(|error| error.format(&mut command))?;
    if let Some((_, verb_matches)) = matches.subcommand() {
        complete_verb(&mut cli.verb, verb_matches);
    }
    let flags = match search_args(&command, &matches)? {
        Some(search) => AddedFlags { search, ..AddedFlags::default() },
        None => AddedFlags::parse(&matches),
    };
    Ok(Parsed::Verb(Box::new(cli), flags))
}

/// Fills in what the derived parser can't: a system's default rate, and further paths of log files.
fn complete_verb(verb: &mut Verb, verb_matches: &clap::ArgMatches) {
    match verb {
        Verb::Run(RunArgs { system, wishes: options, .. }) | Verb::Plan(PlanArgs { system, wishes: options, .. })
            if verb_matches.value_source("rate") == Some(ValueSource::DefaultValue) =>
        {
            options.rate = described_rate(system, options.workload.as_deref()).unwrap_or(options.rate);
        }
        Verb::Explain(ExplainArgs { foreign, .. }) | Verb::Report(ReportArgs { foreign, .. }) => {
            foreign.logs.more = args::log_files::more_paths(verb_matches);
        }
        _ => {}
    }
}

/// The search flags, with the names of all flags that the user typed; `None` if the subcommand can't search.
fn search_args(command: &clap::Command, matches: &clap::ArgMatches) -> Result<Option<SearchArgs>, clap::Error> {
    let Some((name, verb_matches)) = matches.subcommand() else { return Ok(None) };
    let Some(verb) = command.find_subcommand(name) else { return Ok(None) };
    // A subcommand has either all search flags or none, so one stands for the rest.
    if !verb.get_arguments().any(|flag| flag.get_id() == "no_feedback") {
        return Ok(None);
    }

    let typed = verb
        .get_arguments()
        .filter(|flag| verb_matches.value_source(flag.get_id().as_str()) == Some(ValueSource::CommandLine));
    let typed = typed.filter_map(clap::Arg::get_long).map(str::to_owned).collect();
    Ok(Some(SearchArgs { typed, ..SearchArgs::from_arg_matches(verb_matches)? }))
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

/// Parses a valid `temblor node` or `temblor machine` without the full parser, because runs start them very often.
fn parse_frequent_verb(words: &[OsString]) -> Option<Verb> {
    match words {
        [_, verb, ..] if verb == "node" => {
            let command = NodeArgs::augment_args(clap::Command::new("node"));
            let matches = command.try_get_matches_from(&words[1..]).ok()?;
            NodeArgs::from_arg_matches(&matches).ok().map(Verb::Node)
        }
        [_, verb, file] if verb == "machine" && file.as_encoded_bytes().starts_with(b"/") => {
            Some(Verb::Machine(MachineArgs { blueprint: Some(file.into()) }))
        }
        _ => None,
    }
}

/// The error for a negative value, as in `--seed -1`. clap would take the number for an option, and advise `-- -1`.
fn negative_value_error(words: &[OsString]) -> Option<String> {
    let words: Vec<_> = words.iter().map(|word| word.to_string_lossy()).take_while(|word| word != "--").collect();
    let pair = words.windows(2).find(|pair| pair[0].starts_with("--") && is_negative_number(&pair[1]))?;
    Some(format!("{} {}: no option takes a negative number\n", pair[0], pair[1]))
}

fn is_negative_number(word: &str) -> bool {
    word.strip_prefix('-').is_some_and(|rest| rest.starts_with(|c: char| c.is_ascii_digit()))
}
