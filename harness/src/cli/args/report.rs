//! The arguments of `report`, `export` and `serve`.

use std::path::PathBuf;

use clap::builder::PossibleValue;
use clap::{Args, ValueEnum};

use super::added_values;
use super::run_path::run_path;
use crate::cli::{ForeignArgs, JudgeArgs};

/// `temblor report`
#[derive(Debug, Clone, Args)]
pub struct ReportArgs {
    /// A run directory, a history file, a Jepsen store directory, or - for stdin
    #[arg(value_name = "RUN", default_value = "results/latest", value_parser = run_path())]
    pub run: PathBuf,
    /// Where to write the report [default: report.html next to the history, or here for
    /// several log files]
    #[arg(long, value_name = "FILE")]
    pub out: Option<PathBuf>,
    /// Open the report in your browser
    #[arg(long)]
    pub open: bool,
    /// Allow the history's custom checker to run, even if you haven't run it before
    #[arg(long)]
    pub trust: bool,
    #[command(flatten)]
    #[allow(missing_docs, reason = "the flattened struct is documented")]
    pub judge: JudgeArgs,
    #[command(flatten)]
    #[allow(missing_docs, reason = "the flattened struct is documented")]
    pub foreign: ForeignArgs,
}

/// `temblor export`
#[derive(Debug, Clone, Args)]
pub struct ExportArgs {
    /// A run directory, a history file (.jsonl, .jsonl.zst), or - for stdin
    #[arg(value_name = "RUN", default_value = "results/latest", value_parser = run_path())]
    pub run: PathBuf,
    /// The output format
    #[arg(long, value_name = "NAME", value_enum)]
    pub format: ExportFormat,
    /// The output file [default: stdout, or a file named after the run for zip and parquet]
    #[arg(long, value_name = "FILE")]
    pub out: Option<PathBuf>,
}

/// The formats of other tools.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum ExportFormat {
    /// An archive of the run that check, explain and replay can read
    Zip,
    /// The first violation as a Mermaid sequence diagram
    Mermaid,
    /// All operations as EDN, which check can read
    JepsenEdn,
    /// A table of all operations and messages
    Csv,
    /// Like csv, with typed columns (requires a build with --features parquet)
    Parquet,
    /// Events with vector clocks, for ShiViz
    Shiviz,
    /// A timeline of nodes, messages and faults, for Perfetto
    Perfetto,
    /// A Jepsen history.edn that Knossos and Elle can read
    Jepsen,
}

/// `temblor serve`
#[derive(Debug, Clone, Args)]
pub struct ServeArgs {
    /// The results directory
    #[arg(value_name = "DIR", default_value = "results")]
    pub results: PathBuf,
    /// The port to listen on; 0 picks a free one
    #[arg(long, value_name = "N", default_value_t = 0)]
    pub port: u16,
}

/// The format that [`ExportFormat`] lacks.
const MARKDOWN: &str = "markdown";

/// `export` with that format. In [`ExportArgs`], the other one for a single violation stands in for it.
pub(in crate::cli) fn with_markdown(export: clap::Command) -> clap::Command {
    let markdown = PossibleValue::new(MARKDOWN).help("The first violation as a bug report");
    let names = [markdown].into_iter().chain(added_values::released::<ExportFormat>());
    added_values::accept(export, "format", names, ExportFormat::Mermaid)
}

/// Whether these flags of `export` ask for it.
pub(in crate::cli) fn is_markdown(flags: &clap::ArgMatches) -> bool {
    added_values::typed(flags, "format") == Some(MARKDOWN)
}
