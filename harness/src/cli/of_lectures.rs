//! The arguments of `lectures`.

use std::path::PathBuf;

use clap::Args;

use super::Executor;

/// `temblor lectures`
#[derive(Debug, Clone, Args)]
pub struct LecturesArgs {
    /// The scene to run, or a topic, such as `gossip`, to list its scenes. Without either, temblor lists all scenes. For another
    /// algorithm: `temblor run ALGORITHM --plan SCENE`
    #[arg(value_name = "SCENE|TOPIC")]
    pub scene: Vec<String>,
    /// How to run the nodes; in virtual time, a scene is always the same
    #[arg(long, short = 'x', value_name = "NAME", value_enum, default_value_t = Executor::Sim)]
    pub executor: Executor,
    /// The folder for runs and the `latest` link
    #[arg(long, value_name = "DIR", default_value = "results")]
    pub out: PathBuf,
    /// Draw with ASCII only; the default if your locale is not UTF-8
    #[arg(long)]
    pub ascii: bool,
    /// Print the list as one JSON array of objects
    #[arg(long, conflicts_with = "scene")]
    pub json: bool,
}
