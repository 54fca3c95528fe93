//! The arguments of `explore`, which [`super::Verb`] lacks.

use std::path::PathBuf;

use clap::Args;
use temblor_workloads::plan::Profile;

use crate::config::durations::parse_some_us;
use crate::config::options::parse_profile;

#[derive(Debug, Clone, Args)]
pub(crate) struct ExploreArgs {
    /// A bundled system (see `temblor list systems`), or a description
    #[arg(value_name = "SYSTEM")]
    pub system: String,
    /// The variant of the system
    #[arg(long, value_name = "NAME")]
    pub variant: Option<String>,
    /// What clients do [default: the first workload of the adapter]
    #[arg(short, long, value_name = "NAME")]
    pub workload: Option<String>,
    /// The faults: kill, power-failure, disk-full, fsync-error; `all` means kills
    /// and what the description claims to survive
    #[arg(long, value_name = "LIST", value_delimiter = ',', default_value = "all")]
    pub nemesis: Vec<String>,
    /// The guarantees of the disk: ext4 or posix [default: as the description says]
    #[arg(long, value_name = "PROFILE", value_parser = parse_profile)]
    pub disk: Option<Profile>,
    /// Explore for this long
    #[arg(long = "for", value_name = "TIME", default_value = "1m", value_parser = parse_some_us)]
    pub time: u64,
    /// End earlier, after this many distinct states
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    pub states: Option<u32>,
    /// End at the first failure that is not expected
    #[arg(long)]
    pub fail_fast: bool,
    /// Start a library on a new machine for every state, which is slower
    #[arg(long)]
    pub no_shortcuts: bool,
    /// How many states are tried side by side [default: as many as the machine
    /// serves]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..=256))]
    pub jobs: Option<u64>,
    /// Do one part of the work: I/N, or `auto` in a CI job; join the parts with
    /// `temblor merge`
    #[arg(long, value_name = "I/N")]
    pub shard: Option<String>,
    /// Another file for a program of the system: PATH, or NAME=PATH
    #[arg(long, value_name = "FILE")]
    pub bin: Option<PathBuf>,
    /// How long the store may take to open, if longer than its description says
    #[arg(long, value_name = "TIME", default_value = "10s", value_parser = parse_some_us)]
    pub init_timeout: u64,
    /// The seed of the requests and of the torn states [default: random]
    #[arg(long, value_name = "N")]
    pub seed: Option<u64>,
    /// The folder for results and the `latest` link
    #[arg(long, value_name = "DIR", default_value = "results")]
    pub out: PathBuf,
    /// Print the summary as JSON
    #[arg(long)]
    pub json: bool,
}

pub(super) const EXAMPLES: &str = "\
Examples:
  temblor explore sqlite
  temblor explore sqlite --variant normal          # loses commits
  temblor explore my-store.toml --for 10m --nemesis power-failure,disk-full
  temblor explore etcd --disk posix --fail-fast

It records short runs of one node, and reopens the states that a crash at each
call on its disk could have left. Each failure has its data directory.
`temblor new system my-store --library` writes the files for a library.";
