//! The arguments of `report`, `export` and `serve`.

use std::path::PathBuf;

use clap::{Args, ValueEnum};

use super::ForeignArgs;
use super::run_path::run_path;
use crate::config::options::JudgeArgs;

/// `temblor report`
#[derive(Debug, Clone, Args)]
pub(crate) struct ReportArgs {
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
    pub judge: JudgeArgs,
    #[command(flatten)]
    pub foreign: ForeignArgs,
    /// The other nodes' log files, if the first path is a log file
    #[arg(value_name = "LOG", num_args = 0.., help_heading = None)]
    pub more_logs: Vec<PathBuf>,
}

impl ReportArgs {
    /// The history, or all log files.
    pub(crate) fn paths(&self) -> Vec<PathBuf> {
        [std::slice::from_ref(&self.run), &self.more_logs].concat()
    }
}

/// `temblor export`
#[derive(Debug, Clone, Args)]
pub(crate) struct ExportArgs {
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

/// What a run can be exported as.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum ExportFormat {
    /// The first violation as a bug report
    Markdown,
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
pub(crate) struct ServeArgs {
    /// The results directory
    #[arg(value_name = "DIR", default_value = "results")]
    pub results: PathBuf,
    /// The port to listen on; 0 picks a free one
    #[arg(long, value_name = "N", default_value_t = 0)]
    pub port: u16,
}
