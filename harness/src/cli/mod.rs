//! The command line: one subcommand a verb. `--help` of each teaches; everything it says is checked against what it does.

pub mod commands;
pub mod doctor;
mod of_campaigns;
mod of_clusters;
mod of_explorations;
mod of_histories;
mod of_lectures;
mod of_maelstrom;
mod of_nodes;
mod of_reports;
mod of_searches;
mod runs;
mod verbs;

use std::ffi::OsString;
use std::process::ExitCode;

use clap::error::ErrorKind;
use clap::parser::ValueSource;
use clap::{Args as _, CommandFactory, FromArgMatches, Parser, Subcommand as _};
use temblor_node::NodeArgs;

use crate::systems::System;
use of_clusters::ClusterVerb;
use of_searches::SearchArgs;

pub use crate::config::durations::parse_us;
pub use crate::config::options::{Concurrency, Executor, Gaps, JudgeArgs, Keep, SystemArgs, WishArgs};
pub use of_campaigns::{CampaignArgs, MergeArgs, PruneArgs, RegressionsArgs, RegressionsVerb};
pub use of_histories::ForeignArgs;
pub use of_lectures::LecturesArgs;
pub use of_maelstrom::{Distribution, TestArgs};
pub use of_nodes::{AdapterLanguage, Deed, Language, MachineArgs, NewArgs, NewNodeArgs, NewSystemArgs, NewWhat};
pub use of_reports::{ExportArgs, ExportFormat, ReportArgs, ServeArgs};
pub use verbs::{
    CheckArgs, CompletionsArgs, DemoArgs, DiffArgs, DoctorArgs, ExplainArgs, HuntArgs, ListArgs, ListWhat, ManArgs,
    PlanArgs, ProgramArgs, ReplayArgs, RunArgs, SchemaArgs, SchemaWhat, ShrinkArgs,
};

/// Test distributed systems: start real processes, inject faults, and prove what held
#[derive(Debug, Parser)]
#[command(name = "temblor", version, about, max_term_width = 80, after_help = EXITS)]
pub struct Cli {
    /// What to do with them.
    #[command(subcommand)]
    pub verb: Verb,
}

/// The subcommands.
#[derive(Debug, clap::Subcommand)]
pub enum Verb {
    /// Run a system under faults and check its promises
    #[command(after_help = RUN_EXAMPLES)]
    Run(RunArgs),
    /// Test a node written for Maelstrom, with Maelstrom's options
    #[command(after_help = TEST_EXAMPLES)]
    Test(TestArgs),
    /// Create a node, or the files to test a real system, to start from
    #[command(after_help = NEW_EXAMPLES)]
    New(NewArgs),
    /// Judge an existing history
    #[command(after_help = CHECK_EXAMPLES)]
    Check(CheckArgs),
    /// Show why a run failed, as a diagram and step by step
    #[command(after_help = EXPLAIN_EXAMPLES)]
    Explain(ExplainArgs),
    /// Show the same as a web page, down to single messages
    #[command(after_help = REPORT_EXAMPLES)]
    Report(ReportArgs),
    /// Browse runs and campaigns on a local web page
    #[command(after_help = SERVE_EXAMPLES)]
    Serve(ServeArgs),
    /// Convert a run to another tool's format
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
    /// Show where two runs begin to differ
    #[command(after_help = DIFF_EXAMPLES)]
    Diff(DiffArgs),
    /// Measure how soon temblor finds the planted bugs
    #[command(hide = true, after_help = HUNT_EXAMPLES)]
    Hunt(HuntArgs),
    /// Run many plans from a campaign file or a preset
    #[command(after_help = CAMPAIGN_EXAMPLES)]
    Campaign(CampaignArgs),
    /// Merge the results of a campaign's shards
    #[command(after_help = MERGE_EXAMPLES)]
    Merge(MergeArgs),
    /// List, add or run the failures that campaigns kept
    #[command(after_help = REGRESSIONS_EXAMPLES)]
    Regressions(RegressionsArgs),
    /// Delete old runs from a results folder
    #[command(after_help = PRUNE_EXAMPLES)]
    Prune(PruneArgs),
    /// Check what works on this machine and how to enable the rest
    #[command(after_help = DOCTOR_EXAMPLES)]
    Doctor(DoctorArgs),
    /// Run every algorithm under every class of faults, in two minutes
    #[command(after_help = DEMO_EXAMPLES)]
    Demo(DemoArgs),
    /// Show what can go wrong in distributed systems, scene by scene
    #[command(after_help = LECTURES_EXAMPLES)]
    Lectures(LecturesArgs),
    /// List algorithms, bugs, workloads, faults, properties or plans
    List(ListArgs),
    /// Print the JSON schema of a file format
    Schema(SchemaArgs),
    /// Print a completion script for your shell
    Completions(CompletionsArgs),
    /// Write the manual pages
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
    /// Those of `new system`.
    test: Option<String>,
    is_library: bool,
}

/// What a command line asks for.
enum Asked {
    Verb(Box<Cli>, Flags),
    OnCluster(Box<ClusterVerb>),
}

/// The verbs that people need, in the order in which they need them.
const FIRST: &[&str] = &["run", "explore", "explain", "report", "replay", "shrink", "new", "campaign", "up", "ctl"];

/// The command line, whose help begins with the verbs that people need.
pub fn command() -> clap::Command {
    ordered(extended())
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
        name if of_searches::VERBS.contains(&name) => extend(verb),
        "new" => verb.mut_subcommands(|what| if what.get_name() == "system" { of_nodes::extended(what) } else { what }),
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
    let is_searchable = |name: &str| {
        command.find_subcommand(name).is_some_and(|verb| verb.get_arguments().any(|of| of.get_id() == "no_feedback"))
    };
    let Some((_, flags)) = matches.subcommand().filter(|(name, _)| is_searchable(name)) else {
        let system = matches.subcommand_matches("new").and_then(|new| new.subcommand()).map(|(_, flags)| flags);
        let test = system.and_then(|flags| flags.try_get_one::<String>("test").ok()?).cloned();
        let is_library = system.is_some_and(|flags| flags.try_get_one("library").is_ok_and(|of| of == Some(&true)));
        return Ok(Asked::Verb(Box::new(cli), Flags { test, is_library, ..Flags::default() }));
    };
    let has_rate = flags.value_source("rate") == Some(ValueSource::CommandLine);
    let search = SearchArgs { has_rate, ..SearchArgs::from_arg_matches(flags)? };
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

const NEW_EXAMPLES: &str = "\
Examples:
  temblor new node --lang python
  temblor new node --lang go my-broadcast
  temblor new node --lang rust -w lin-kv my-store
  temblor new system my-store -- ./my-store --listen={address}:8080
  temblor new system my-store --test 'pytest tests' -- ./my-store {address}:80
  temblor new system my-store --library --lang rust
  temblor new system my-store --lang go -- python3 store.py --peers={peers}

Each node of a system has its own {address} and its own folder, {data}. {peers}
are the addresses of all nodes.";

const CAMPAIGN_EXAMPLES: &str = "\
Examples:
  temblor campaign smoke                     # takes a minute
  temblor campaign nightly --seed-from date  # the same plans all day
  temblor campaign my.toml --jobs 8
  temblor campaign my.toml --shard 2/7       # part 2 of 7
  temblor campaign --resume results/20261124T020000Z-campaign-nightly-7

`temblor schema campaign` describes the file. A campaign shrinks each failure
and stores it in regressions/; the next campaign tries these plans first.
`temblor --help` lists the exit codes. If the campaign misses the bug that it
planted as a canary, the exit code is 3. If nothing ran, it is 4.";

const MERGE_EXAMPLES: &str = "\
Examples:
  temblor merge shard-*/results/*-campaign-nightly-* --out results

If shards are missing, temblor lists them and exits with code 3 or worse.";

const REGRESSIONS_EXAMPLES: &str = "\
Examples:
  temblor regressions list
  temblor regressions add results/latest  # keep this run's failure
  temblor regressions verify              # run them all
  temblor regressions verify --close      # after a fix: delete what is fixed";

const PRUNE_EXAMPLES: &str = "\
Examples:
  temblor prune --keep 20     # keeps the 20 newest runs, and all violations
  temblor prune --older-than 720h --violations";

const EXITS: &str = "\
Exit codes:
  0  everything ran, and every promise held
  1  a violation: a promise was broken
  2  wrong command line or plan file, or a missing path
  3  inconclusive: a promise could not be judged, the history is incomplete,
     a requested fault had no effect, or you interrupted the run
  4  nothing ran, or there was nothing to judge
  5  the harness failed, or the input is not a history
If several apply, the first of 1, 5, 4, 3 wins.

Results go to stdout; progress, notes and errors go to stderr.";

const RUN_EXAMPLES: &str = "\
Examples:
  temblor run fifo --nemesis partition,kill,pause --seed 7
  temblor run eager --runs 20 --time-limit 2s
  temblor run retransmit --bug no-deduplication
  temblor run fifo --plan my-plan.json
  temblor run kv --nemesis partition,kill -x sim --runs 100
  temblor run etcd --for 30m
  temblor run etcd --bin old/etcd --upgrade-to new/etcd

The run's files are in results/latest/.";

const TEST_EXAMPLES: &str = "\
Examples:
  temblor test -w echo --bin ./echo --node-count 1 --time-limit 10
  temblor test -w broadcast --bin ./broadcast --node-count 25 --rate 100 \\
    --latency 100
  temblor test -w lin-kv --bin ./kv --nemesis partition --time-limit 60
  temblor test -w lin-kv --bin ./kv-1.0 --upgrade-to ./kv
  temblor test fifo -x sim --runs 2

It takes the options of Maelstrom and of `temblor run`. The defaults are
Maelstrom's, so there are no faults without --nemesis.";

const CHECK_EXAMPLES: &str = "\
Examples:
  temblor check results/latest
  temblor check history.jsonl.zst --require fifo-order,no-creation
  zstdcat history.jsonl.zst | temblor check -
  temblor check store/latest                      # from Jepsen or Maelstrom
  temblor check history.edn --consistency-models snapshot-isolation";

const REPORT_EXAMPLES: &str = "\
Examples:
  temblor report                                  # results/latest/report.html
  temblor report results/latest --open
  temblor report history.jsonl.zst --out why.html

The page is a single file and needs no server and no network. Every run with a
violation already has one.";

const SERVE_EXAMPLES: &str = "\
Examples:
  temblor serve                                   # results, on any free port
  temblor serve nightly --port 8080

The page lists all runs. You can filter them by algorithm, fault, verdict and
seed, compare two of them, or download one as a zip. The server only answers
requests from this machine, and never changes a file.";

const EXPORT_EXAMPLES: &str = "\
Examples:
  temblor export --format zip                     # to send the run to others
  temblor explain 20261123T081500Z-fifo-7.zip
  temblor export --format mermaid                 # for an issue on GitHub
  temblor export --format perfetto --out run.json
  temblor export --format jepsen-edn | temblor check -

DuckDB and pandas can read a history directly, since it is JSON Lines:
  DuckDB:  select * from 'results/latest/history.jsonl'
  pandas:  pandas.read_json('results/latest/history.jsonl', lines=True)";

const EXPLAIN_EXAMPLES: &str = "\
Examples:
  temblor explain results/latest
  temblor explain history.jsonl.zst --all
  temblor explain results/latest --ascii | mail -s 'why' you@example.org

The diagram shows the messages between nodes if messages.jsonl is in the same
folder as the history. Set NO_COLOR to turn colours off.";

const PLAN_EXAMPLES: &str = "\
Examples:
  temblor plan fifo --seed 7 --nemesis kill > my-plan.json
  temblor run fifo --plan my-plan.json";

const REPLAY_EXAMPLES: &str = "\
In virtual time (lockstep, sim) the new history must be identical, byte for
byte. On real processes, temblor counts how often the violation returns. It
then repeats the run in lockstep, message by message, from messages.jsonl.
After an upgrade of temblor the history may differ; then the verdict decides.

Examples:
  temblor replay results/latest
  temblor replay results/latest --times 20
  temblor replay results/latest --executor lockstep";

const SHRINK_EXAMPLES: &str = "\
temblor removes operations, faults, nodes and messages as long as the run still
breaks the same promise in the same way. RUN/shrunk.json always has the
smallest plan so far. At the end, temblor runs that plan and explains it.

Examples:
  temblor shrink results/latest
  temblor run fifo --bug ignores-numbers --plan results/latest/shrunk.json";

const DIFF_EXAMPLES: &str = "\
temblor ignores times. On real processes the order between nodes varies from
run to run, so temblor also compares each process by itself. The exit code is 0
if the runs are the same, and 3 if not.

Examples:
  temblor diff results/monday results/tuesday
  temblor diff old/history.jsonl new/history.jsonl";

const DOCTOR_EXAMPLES: &str = "\
temblor tries each feature. The exit code is 0 if runs on real processes work,
and 5 if not. Features marked as limited do not prevent any run.

Examples:
  temblor doctor
  temblor doctor --out /data/results --json";

const LECTURES_EXAMPLES: &str = "\
The scenes are those of Martin Kleppmann's lectures on distributed systems. Each
is a run of a few steps, and ends with its picture.

Examples:
  temblor lectures
  temblor lectures consensus
  temblor lectures overtaken
  temblor lectures split-brain -x processes";

const DEMO_EXAMPLES: &str = "\
This is `temblor campaign demo` with a few options. Each cell of the matrix is
one run of about a second. The exit code is 3 if a cell was not tested, or if
temblor missed a planted bug. It is 1 if a correct algorithm broke a promise.

Examples:
  temblor demo
  temblor demo --algorithms fifo,causal --executor sim
  temblor demo --full --seed 7";

const HUNT_EXAMPLES: &str = "\
For each bug and each starting seed, temblor runs random plans until the bug
breaks the expected promise, then shrinks the plan. The planner never knows the
bug. The exit code is 1 after a false alarm, and 3 if temblor missed a bug.

Examples:
  temblor hunt
  temblor hunt --bug ignores-numbers,skips-gap --starts 20
  temblor hunt --executor lockstep --starts 5 --quiet-runs 500";
