//! Reproduces a failure in virtual time and shrinks its plan there, or says why that is not possible.

use std::fmt;
use std::path::Path;

use anyhow::Result;
use temblor_workloads::plan::Plan;

use crate::campaign::settings::cells::Cell;
use crate::config::options::Executor;
use crate::executor::virtual_time::is_clockless;
use crate::runner::engine::cause::Cause;
use crate::runner::engine::shrink::{Limit, in_virtual_time, reproduce};
use crate::runner::replay::PastRun;
use crate::systems::Subject;

/// The result of the search for a plan that fails in virtual time.
pub(crate) enum VirtualPlan {
    /// The smallest plan that fails in the same way, and its executor.
    Found(Executor, Box<Plan>),
    None(Obstacle),
}

/// Why a failure can only be shrunk on real processes.
pub(crate) enum Obstacle {
    RealSystem,
    Upgrade,
    NoVirtualClock { program: String },
    NotReproduced,
}

impl fmt::Display for Obstacle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::RealSystem => write!(f, "that takes minutes on a real system"),
            Self::Upgrade => write!(f, "upgrades only run in real time"),
            Self::NoVirtualClock { program } => write!(f, "{program} has no virtual clock"),
            Self::NotReproduced => write!(f, "it does not recur in virtual time"),
        }
    }
}

/// The smallest plan with this cause, in the fastest virtual executor that reproduces it.
pub(crate) fn smallest(
    past: &PastRun,
    cell: &Cell,
    cause: &Cause,
    limit: &Limit,
    scratch: &Path,
) -> Result<VirtualPlan> {
    let system = &cell.system;
    let executors: &[Executor] = match (cell.executor, &cell.foreign) {
        // Daemons know nothing of a virtual clock.
        _ if system.real().is_some() => return Ok(VirtualPlan::None(Obstacle::RealSystem)),
        _ if cell.has_upgrade() => return Ok(VirtualPlan::None(Obstacle::Upgrade)),
        (Executor::Sim, _) => &[Executor::Sim],
        (_, None) => &[Executor::Sim, Executor::Lockstep],
        (_, Some(_)) => &[Executor::Lockstep],
    };
    for executor in executors {
        let settings = past.settings(Subject { system, launch: &cell.launch })?.on(*executor);
        let trials = settings.trials(scratch)?;
        match reproduce(&trials, past, cause) {
            Ok(Some(plan)) => {
                let smallest = in_virtual_time(&trials, plan, cause, limit, &mut |_| {});
                return Ok(VirtualPlan::Found(*executor, Box::new(smallest.plan)));
            }
            Err(error) if is_clockless(&error) => {
                let program = cell.program.clone().unwrap_or_else(|| system.name());
                return Ok(VirtualPlan::None(Obstacle::NoVirtualClock { program }));
            }
            // If the trace is incomplete, there are still other ways to reproduce the failure.
            Ok(None) | Err(_) => {}
        }
    }
    Ok(VirtualPlan::None(Obstacle::NotReproduced))
}
