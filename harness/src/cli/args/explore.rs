//! The arguments of `explore`.

use std::path::PathBuf;

use clap::Args;
use temblor_workloads::plan::Profile;

use crate::config::durations::parse_some_us;
use crate::config::options::parse_profile;

#[derive(Debug, Clone, Args)]
pub(crate) struct ExploreArgs {
    /// A bundled system (see `temblor list systems`) or your own description, NAME.toml
    #[arg(value_name = "SYSTEM")]
    pub system: String,
    /// The variant of the system to run
    #[arg(long, value_name = "NAME")]
    pub variant: Option<String>,
    /// The workload to run [default: the adapter's first workload]
    #[arg(short, long, value_name = "NAME")]
    pub workload: Option<String>,
    /// Faults to explore: kill, power-failure, disk-full, fsync-error. `all` means kill plus the
    /// faults that the description lists under `survives`
    #[arg(long, value_name = "LIST", value_delimiter = ',', default_value = "all")]
    pub nemesis: Vec<String>,
    /// File system guarantees to assume: ext4, ext4-dioread-lock or posix [default: from the description].
    /// A plan calls the first two ext4-dioread-nolock and ext4
    #[arg(long, value_name = "PROFILE", value_parser = parse_profile)]
    pub disk: Option<Profile>,
    /// Explore for this long
    #[arg(long = "for", value_name = "TIME", default_value = "1m", value_parser = parse_some_us)]
    pub time: u64,
    /// Stop early after this many distinct crash states
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    pub states: Option<u32>,
    /// Stop at the first unexpected failure
    #[arg(long)]
    pub fail_fast: bool,
    /// Start a library on a fresh machine for each crash state (slower)
    #[arg(long)]
    pub no_shortcuts: bool,
    /// Number of crash states to check in parallel [default: based on free CPU and memory]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..=256))]
    pub jobs: Option<u64>,
    /// Run only shard I of N, or use `auto` in a CI job. Combine the results with `temblor merge`
    #[arg(long, value_name = "I/N")]
    pub shard: Option<String>,
    /// Test a different build of the system's program: PATH or NAME=PATH
    #[arg(long, value_name = "FILE")]
    pub bin: Option<PathBuf>,
    /// How long to wait for the store to open. A longer timeout in the description takes precedence
    #[arg(long, value_name = "TIME", default_value = "10s", value_parser = parse_some_us)]
    pub init_timeout: u64,
    /// Seed for generating requests and sampling crash states [default: random]
    #[arg(long, value_name = "N")]
    pub seed: Option<u64>,
    /// Directory for results and the `latest` symlink
    #[arg(long, value_name = "DIR", default_value = "results")]
    pub out: PathBuf,
    /// Print the summary as JSON
    #[arg(long)]
    pub json: bool,
}
