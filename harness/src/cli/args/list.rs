//! The arguments of `list`, `schema`, `doctor`, `completions` and `man`.

use std::path::PathBuf;

use clap::builder::{PossibleValuesParser, TypedValueParser};
use clap::{Args, ValueEnum};

/// `temblor list`
#[derive(Debug, Clone, Args)]
pub(crate) struct ListArgs {
    /// What to list
    #[arg(value_name = "TABLE", default_value = "systems", value_parser = tables())]
    pub what: ListWhat,
    /// Print the list as JSON
    #[arg(long)]
    pub json: bool,
}

/// Reads the name of a table. Its help has real systems first.
fn tables() -> impl TypedValueParser<Value = ListWhat> {
    use ListWhat::{Algorithms, Bugs, Checkers, Faults, Plans, Systems, Workloads};
    let names = [Systems, Workloads, Faults, Checkers, Algorithms, Bugs, Plans].map(|table| table.to_possible_value());
    PossibleValuesParser::new(names.into_iter().flatten()).try_map(|name| ListWhat::from_str(&name, false))
}

/// The tables.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum ListWhat {
    /// Bundled algorithms and their guarantees
    Algorithms,
    /// Bundled real systems and their known violations
    Systems,
    /// Planted bugs, and the property that each violates
    Bugs,
    /// Workloads that clients can run
    Workloads,
    /// Faults that temblor can inject
    Faults,
    /// The properties that temblor checks
    #[value(alias = "properties")]
    Checkers,
    /// Bundled plans for --plan. Each planted bug also has a plan of the same name
    Plans,
}

/// `temblor schema`
#[derive(Debug, Clone, Args)]
pub(crate) struct SchemaArgs {
    /// The file format
    #[arg(value_enum, value_name = "FORMAT")]
    pub what: SchemaWhat,
}

/// The formats that have a schema.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum SchemaWhat {
    /// One line of history.jsonl
    History,
    /// plan.json
    Plan,
    /// A campaign file
    Campaign,
    /// A system description. Editors can use the schema to complete and validate the TOML
    #[value(alias = "system")]
    Description,
    /// verdict.json, and the verdicts that --json prints
    Verdict,
    /// run.json
    Run,
    /// One line of messages.jsonl
    Messages,
    /// shrink-result.json
    ShrinkResult,
    /// replays.json
    Replays,
    /// manifest.json in an archive
    Manifest,
    /// campaign.json
    Summary,
    /// One line of runs.jsonl
    Journal,
    /// invocation.json
    Invocation,
    /// A file in regressions/
    Regression,
    /// search.json
    Search,
    /// NAME.learned.json
    Learned,
}

/// `temblor doctor`
#[derive(Debug, Clone, Args)]
pub(crate) struct DoctorArgs {
    /// The results directory to check
    #[arg(long, value_name = "DIR", default_value = "results")]
    pub out: PathBuf,
    /// Print the results as JSON
    #[arg(long)]
    pub json: bool,
}

/// `temblor completions`
#[derive(Debug, Clone, Args)]
pub(crate) struct CompletionsArgs {
    /// Your shell
    #[arg(value_enum, value_name = "SHELL")]
    pub shell: clap_complete::Shell,
}

/// `temblor man`
#[derive(Debug, Clone, Args)]
pub(crate) struct ManArgs {
    /// Directory to write the man pages to
    #[arg(value_name = "DIR")]
    pub folder: PathBuf,
}
