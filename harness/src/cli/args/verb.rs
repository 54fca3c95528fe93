//! The command line, and its subcommands.

use clap::Parser;
use temblor_node::NodeArgs;

use super::{
    CampaignArgs, CheckArgs, CompletionsArgs, CtlArgs, DemoArgs, DiffArgs, DoctorArgs, ExplainArgs, ExploreArgs,
    ExportArgs, LecturesArgs, ListArgs, MachineArgs, ManArgs, MergeArgs, NewArgs, PlanArgs, PruneArgs, RegressionsArgs,
    ReplayArgs, ReportArgs, RunArgs, SchemaArgs, SearchArgs, ServeArgs, ShrinkArgs, TestArgs, UpArgs, examples,
};
use crate::testbed::hidden_verbs::HiddenVerb;

/// Test distributed systems by injecting faults and checking their guarantees
#[derive(Debug, Parser)]
#[command(name = "temblor", version, max_term_width = 80, after_help = examples::EXITS)]
pub(crate) struct Cli {
    #[command(subcommand)]
    pub verb: Verb,
}

/// The subcommands.
#[derive(Debug, clap::Subcommand)]
pub(crate) enum Verb {
    /// Run a system under faults and check its guarantees
    #[command(after_help = examples::RUN)]
    Run {
        #[command(flatten)]
        args: RunArgs,
        #[command(flatten)]
        search: SearchArgs,
    },
    /// Test a node written for Maelstrom, with Maelstrom's options
    #[command(after_help = examples::TEST)]
    Test {
        #[command(flatten)]
        args: TestArgs,
        #[command(flatten)]
        search: SearchArgs,
    },
    /// Create starter files for testing a system or writing a node
    #[command(after_help = examples::NEW)]
    New(NewArgs),
    /// Check a recorded history or a set of log files
    #[command(after_help = examples::CHECK)]
    Check(CheckArgs),
    /// Show why a run failed, as a diagram and step by step
    #[command(after_help = examples::EXPLAIN)]
    Explain(ExplainArgs),
    /// Write an interactive HTML report for a run
    #[command(after_help = examples::REPORT)]
    Report(ReportArgs),
    /// Browse runs and campaigns on a local web page
    #[command(after_help = examples::SERVE)]
    Serve(ServeArgs),
    /// Export a run as a bug report, an archive or another format
    #[command(after_help = examples::EXPORT)]
    Export(ExportArgs),
    /// Print the plan for a seed without running it
    #[command(after_help = examples::PLAN)]
    Plan(PlanArgs),
    /// Repeat a run and count how often it fails again
    #[command(after_help = examples::REPLAY)]
    Replay(ReplayArgs),
    /// Find the smallest plan that still fails in the same way
    #[command(after_help = examples::SHRINK)]
    Shrink(ShrinkArgs),
    /// Show where two runs diverge
    #[command(after_help = examples::DIFF)]
    Diff(DiffArgs),
    /// Run many plans from a campaign file or a preset
    #[command(after_help = examples::CAMPAIGN)]
    Campaign(CampaignArgs),
    /// Merge the results of a campaign's shards
    #[command(after_help = examples::MERGE)]
    Merge(MergeArgs),
    /// List, add or rerun regressions
    #[command(after_help = examples::REGRESSIONS)]
    Regressions(RegressionsArgs),
    /// Delete old runs from a results directory
    #[command(after_help = examples::PRUNE)]
    Prune(PruneArgs),
    /// Check what works on this host and how to enable the rest
    #[command(after_help = examples::DOCTOR)]
    Doctor(DoctorArgs),
    /// Run the bundled algorithms under each class of fault
    #[command(after_help = examples::DEMO)]
    Demo(DemoArgs),
    /// Run examples of what can go wrong in distributed systems
    #[command(after_help = examples::LECTURES)]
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
    /// Start a cluster and open a shell or run a command against it
    #[command(after_help = examples::UP)]
    Up(UpArgs),
    /// Inspect a running cluster or inject faults into it
    #[command(after_help = examples::CTL)]
    Ctl(CtlArgs),
    /// Test a store's recovery from a sample of its crash states
    #[command(after_help = examples::EXPLORE)]
    Explore(ExploreArgs),
    /// A helper process that temblor starts for itself.
    #[command(skip)]
    Hidden(HiddenVerb),
}
