//! `temblor plan`: prints the plan for a seed.

use anyhow::Result;

use super::{answer, note, note_servers};
use crate::cli::args::PlanArgs;
use crate::config::node_command::NodeCommand;
use crate::config::options::WishArgs;
use crate::host::exit::{Exit, usage};
use crate::runner::sources::generator;
use crate::systems::{System, upgrade};

/// Creates a plan and prints it. If the user gave no seed, it is on stderr.
pub(super) fn plan(args: &PlanArgs) -> Result<Exit> {
    if !args.wishes.transactions.consistency_models.is_empty() {
        return Err(usage("--consistency-models is not part of a plan; pass it to `temblor run`".to_owned()));
    }
    let system = System::find(&args.system.or_of(args.wishes.workload.as_deref())?, None)?;
    let system = system.serving(args.wishes.workload.as_deref().unwrap_or_default())?;
    let node = NodeCommand::of(args.programs.bin.clone(), args.programs.upgrade_to.clone());
    upgrade::check_executor(node.as_ref(), args.executor)?;
    let system = system.played_by(node.as_ref());
    if node.is_some() {
        system.launch(node.as_ref())?;
    }
    let wishes = WishArgs { nemesis: system.with_upgrade(&args.wishes.nemesis, node.as_ref())?, ..args.wishes.clone() };
    let seed = args.wishes.seed.unwrap_or_else(|| {
        let seed = generator::fresh_seed();
        note(&format!("seed {seed}"));
        seed
    });
    let plan = generator::drawn(&system, &wishes, args.executor, seed)?;
    note_servers(&system, &plan);
    answer(&plan.to_json())?;
    Ok(Exit::Clean)
}
