//! The command line: one subcommand a verb. `--help` of each teaches; everything it says is checked against what it does.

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
    EXPORT_EXAMPLES, HUNT_EXAMPLES, LECTURES_EXAMPLES, MERGE_EXAMPLES, NEW_EXAMPLES, PLAN_EXAMPLES, PRUNE_EXAMPLES,
    REGRESSIONS_EXAMPLES, REPLAY_EXAMPLES, REPORT_EXAMPLES, RUN_EXAMPLES, SERVE_EXAMPLES, SHRINK_EXAMPLES,
    TEST_EXAMPLES,
};
use self::args::search::SearchArgs;
use self::args::up::ClusterVerb;
use crate::systems::System;
use commands::schema::Output;

pub use self::args::campaign::{CampaignArgs, MergeArgs, PruneArgs, RegressionsArgs, RegressionsVerb};
pub use self::args::check::{CheckArgs, DiffArgs, ExplainArgs};
pub use self::args::demo::{DemoArgs, HuntArgs};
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
    /// Measure how quickly temblor finds the planted bugs
    #[command(hide = true, after_help = HUNT_EXAMPLES)]
    Hunt(HuntArgs),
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
    /// Check what works on this machine and how to enable the rest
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

/// The flags that [`Cli`] lacks.
#[derive(Debug, Default)]
struct Flags {
    search: SearchArgs,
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

impl Flags {
    /// The flags of a subcommand that can't search.
    fn of(matches: &clap::ArgMatches) -> Self {
        let system = matches.subcommand_matches("new").and_then(|new| new.subcommand()).map(|(_, flags)| flags);
        let system = system.map(args::new::SystemFlags::of).unwrap_or_default();
        let prunes_images = matches.subcommand_matches("prune").is_some_and(|flags| args::new::is_set(flags, "images"));
        let exports_markdown = matches.subcommand_matches("export").is_some_and(args::report::is_markdown);
        let creates_election = matches.subcommand_matches("new").is_some_and(args::new::is_election);
        let schema =
            matches.subcommand_matches("schema").and_then(|of| Output::find(args::added_values::typed(of, "what")?));
        let is_verbose = matches.subcommand().is_some_and(|(_, flags)| args::new::is_set(flags, "verbose"));
        let verify = matches.subcommand_matches("regressions").and_then(|verb| verb.subcommand_matches("verify"));
        let closes_unverified = verify.is_some_and(|flags| args::new::is_set(flags, "force"));
        Flags {
            system,
            closes_unverified,
            is_verbose,
            fails_untested: matches
                .subcommand_matches("check")
                .is_some_and(|flags| args::new::is_set(flags, "fail_untested")),
            fails_unexercised: matches
                .subcommand_matches("check")
                .is_some_and(|flags| args::new::is_set(flags, "fail_unexercised")),
            prunes_images,
            exports_markdown,
            creates_election,
            schema,
            ..Flags::default()
        }
    }
}

/// What a command line asks for.
#[expect(clippy::large_enum_variant, reason = "a process has only one")]
enum Asked {
    Verb(Box<Cli>, Flags),
    OnCluster(Box<ClusterVerb>),
}

/// The verbs that people need, in the order in which they need them.
const FIRST: &[&str] = &["run", "explore", "explain", "report", "replay", "shrink", "new", "campaign", "up", "ctl"];

/// The command line, whose help begins with the verbs that people need.
pub fn command() -> clap::Command {
    let has_many = |verb: &clap::Command| ["run", "test", "plan"].contains(&verb.get_name());
    ordered(extended().mut_subcommands(|verb| if has_many(&verb) { args::headings::grouped(verb) } else { verb }))
}

/// The command line with the verbs and flags that [`Cli`] lacks.
fn extended() -> clap::Command {
    let extend = |verb: clap::Command| {
        let about = verb.get_about().cloned().unwrap_or_default();
        SearchArgs::augment_args(verb).about(about)
    };
    let command = Cli::command();
    let about = command.get_about().cloned().unwrap_or_default();
    ClusterVerb::augment_subcommands(command).about(about).mut_subcommands(|verb| match verb.get_name() {
        name if args::search::VERBS.contains(&name) => extend(verb),
        "explain" | "report" => args::log_files::with_more_paths(verb),
        "new" => verb.mut_subcommands(args::new::extended),
        "export" => args::report::with_markdown(verb),
        "schema" => {
            let names = args::added_values::released::<SchemaWhat>().chain(Output::names());
            args::added_values::accept(verb, "what", names, SchemaWhat::History)
        }
        "regressions" => verb.mut_subcommand("verify", args::campaign::with_force),
        "campaign" | "merge" => args::search::with_verbose(verb),
        "check" => args::search::with_fail_untested(verb),
        "prune" => args::campaign::with_images(verb),
        _ => verb,
    })
}

fn ordered(command: clap::Command) -> clap::Command {
    let line = |verb: &clap::Command| {
        format!("  {:<12} {}\n", verb.get_name(), verb.get_about().map(ToString::to_string).unwrap_or_default())
    };
    let first: String = FIRST.iter().filter_map(|name| command.find_subcommand(name)).map(line).collect();
    let is_other = |verb: &&clap::Command| !verb.is_hide_set() && !FIRST.contains(&verb.get_name());
    let others: String = command.get_subcommands().filter(is_other).map(line).collect();
    let template = format!(
        "{{about}}\n\n{{usage-heading}} {{usage}}\n\nCommands:\n{first}\nMore commands:\n{others}\n\
         Options:\n{{options}}{{after-help}}"
    );
    command.help_template(template)
}

/// Does what this process's command line asks for. To be called before there is any other thread.
pub fn main() -> ExitCode {
    match read_by(command) {
        Ok(Asked::Verb(cli, flags)) => match *cli {
            Cli { verb: Verb::Node(node) } => temblor_node::main(&node),
            cli => ExitCode::from(commands::begin_with(cli, &flags)),
        },
        other => ExitCode::from(begin(other)),
    }
}

/// The same for a test's program that plays temblor, before its `main`. Returns the exit code.
pub(crate) fn play() -> u8 {
    begin(read_by(command))
}

fn begin(asked: Result<Asked, clap::Error>) -> u8 {
    match asked {
        Ok(Asked::Verb(cli, flags)) => commands::begin_with(*cli, &flags),
        Ok(Asked::OnCluster(verb)) => commands::begin_on_cluster(&verb),
        Err(answer) => commands::print_notice(&answer),
    }
}

/// Reads this process's command line, without the verbs and flags that [`Cli`] lacks.
///
/// # Errors
/// Something is wrong with it; or it asks for help or the version, which is then the text of the error.
pub fn read() -> Result<Cli, clap::Error> {
    match read_by(|| ordered(Cli::command()))? {
        Asked::Verb(cli, _) => Ok(*cli),
        Asked::OnCluster(_) => unreachable!("this command line has no such verb"),
    }
}

fn read_by(command: fn() -> clap::Command) -> Result<Asked, clap::Error> {
    crate::host::info::play_temblor();
    crate::testbed::images::run_if_asked();
    let words: Vec<OsString> = std::env::args_os().collect();
    if let Some(node) = node(&words) {
        return Ok(Asked::Verb(Box::new(Cli { verb: Verb::Node(node) }), Flags::default()));
    }
    // Runs start that very often too.
    if let [_, verb, file] = &words[..]
        && verb == "machine"
        && file.as_encoded_bytes().starts_with(b"/")
    {
        let verb = Verb::Machine(MachineArgs { blueprint: Some(file.into()) });
        return Ok(Asked::Verb(Box::new(Cli { verb }), Flags::default()));
    }
    let words = ["--bin", "--upgrade-to"].into_iter().fold(words, joined);
    let mut command = command();
    let matches = command.try_get_matches_from_mut(&words).map_err(|error| match negative(&words) {
        Some(text) if error.kind() == ErrorKind::UnknownArgument => clap::Error::raw(ErrorKind::InvalidValue, text),
        _ => error,
    })?;
    if matches.subcommand_name().is_some_and(ClusterVerb::has_subcommand) {
        return Ok(Asked::OnCluster(Box::new(ClusterVerb::from_arg_matches(&matches)?)));
    }
    let mut cli = Cli::from_arg_matches(&matches).map_err(|error| error.format(&mut command))?;
    if let (Verb::Run(RunArgs { system, wishes, .. }) | Verb::Plan(PlanArgs { system, wishes, .. }), Some((_, flags))) =
        (&mut cli.verb, matches.subcommand())
        && flags.value_source("rate") == Some(ValueSource::DefaultValue)
    {
        wishes.rate = described_rate(system, wishes.workload.as_deref()).unwrap_or(wishes.rate);
    }
    if let Verb::Explain(ExplainArgs { foreign, .. }) | Verb::Report(ReportArgs { foreign, .. }) = &mut cli.verb
        && let Some((_, flags)) = matches.subcommand()
    {
        foreign.logs.more = args::log_files::more_paths(flags);
    }
    let is_searchable = |name: &str| {
        command.find_subcommand(name).is_some_and(|verb| verb.get_arguments().any(|of| of.get_id() == "no_feedback"))
    };
    let Some((verb, flags)) = matches.subcommand().filter(|(name, _)| is_searchable(name)) else {
        return Ok(Asked::Verb(Box::new(cli), Flags::of(&matches)));
    };
    let known = command.find_subcommand(verb).into_iter().flat_map(clap::Command::get_arguments);
    let typed = known.filter(|flag| flags.value_source(flag.get_id().as_str()) == Some(ValueSource::CommandLine));
    let typed = typed.filter_map(clap::Arg::get_long).map(str::to_owned).collect();
    let search = SearchArgs { typed, ..SearchArgs::from_arg_matches(flags)? };
    Ok(Asked::Verb(Box::new(cli), Flags { search, ..Flags::default() }))
}

/// The rate that a real system's description asks for. The command itself reports what is wrong with the system.
fn described_rate(system: &SystemArgs, workload: Option<&str>) -> Option<u32> {
    System::find(system, None).ok()?.serving(workload.unwrap_or_default()).ok()?.rate()
}

/// Joins the values of an option: `--bin A=X --bin B=Y` into `--bin A=X,B=Y`, the form in which runs and campaigns record it.
fn joined(words: Vec<OsString>, option: &str) -> Vec<OsString> {
    let (mut joined, mut first): (Vec<OsString>, Option<usize>) = (Vec::new(), None);
    for word in words {
        let is_bin = joined.last().is_some_and(|flag| flag == option) && joined.iter().all(|word| word != "--");
        match (is_bin && word.to_string_lossy().contains('='), first) {
            (true, Some(at)) => {
                joined.pop();
                joined[at].extend([",".into(), word]);
            }
            (is_named, _) => {
                first = first.or(is_named.then_some(joined.len()));
                joined.push(word);
            }
        }
    }
    joined
}

/// The arguments of a valid `temblor node`. Runs start it very often, and it needs none of the other verbs.
fn node(words: &[OsString]) -> Option<NodeArgs> {
    let words = words.get(1..).filter(|words| words.first().is_some_and(|verb| verb == "node"))?;
    let command = <NodeArgs as clap::Args>::augment_args(clap::Command::new("node"));
    NodeArgs::from_arg_matches(&command.try_get_matches_from(words).ok()?).ok()
}

/// What is wrong with `--seed -1`, if that is it: clap would take the number for an option, and advise `-- -1`.
fn negative(words: &[OsString]) -> Option<String> {
    let words: Vec<_> = words.iter().map(|word| word.to_string_lossy()).take_while(|word| word != "--").collect();
    let is_negative =
        |word: &str| word.strip_prefix('-').is_some_and(|rest| rest.starts_with(|c: char| c.is_ascii_digit()));
    let pair = words.windows(2).find(|pair| pair[0].starts_with("--") && is_negative(&pair[1]))?;
    Some(format!("{} {}: no option takes a negative number\n", pair[0], pair[1]))
}
