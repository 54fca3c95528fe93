//! The arguments of `lectures`.

use std::path::PathBuf;

use clap::Args;

use crate::config::options::Executor;

/// `temblor lectures`
#[derive(Debug, Clone, Args)]
pub(crate) struct LecturesArgs {
    /// A scene to run, or a topic such as `gossip` to list its scenes [default: list all scenes].
    /// To try a scene with another algorithm, use `temblor run ALGORITHM --plan SCENE`
    #[arg(value_name = "SCENE|TOPIC")]
    pub scene: Vec<String>,
    /// How to run the nodes. Scenes are deterministic in virtual time
    #[arg(long, short = 'x', value_name = "NAME", value_enum, default_value_t = Executor::Sim)]
    pub executor: Executor,
    /// Directory for results and the `latest` symlink
    #[arg(long, value_name = "DIR", default_value = "results")]
    pub out: PathBuf,
    /// Use only ASCII in diagrams (the default if your locale is not UTF-8)
    #[arg(long)]
    pub ascii: bool,
    /// Print the list as JSON
    #[arg(long, conflicts_with = "scene")]
    pub json: bool,
}
