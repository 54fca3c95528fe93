//! What this package's tests and benchmarks use. It changes without notice.

pub use crate::campaign::regression::regressions::Regression;
pub use crate::campaign::search::simulation::{SimulatedWork, simulate_search};
pub use crate::campaign::settings::cells::Cell;
pub use crate::campaign::settings::definition::Definition;
pub use crate::campaign::settings::presets::{PRESETS, Preset, find};
pub use crate::cli::command;
pub use crate::config::options::{Executor, SystemArgs, WishArgs};
pub use crate::executor::processes::{Interrupts, RunEnd, Setup, run as run_processes};
pub use crate::executor::virtual_time::{Cluster, Lockstep, RunIo, Simulated, VirtualReport, run};
pub use crate::host::clock::RunClock;
pub use crate::host::containment::{ContainmentMode, Family, Halt, contain, end_with_parent, outer_pid, probe};
pub use crate::host::exit::Exit;
pub use crate::host::info::describe;
pub use crate::host::text::{columns, wrap};
pub use crate::report::diagram::text::{Charset, Colours, Style};
pub use crate::report::diagram::{Diagram, Fate};
pub use crate::report::explanation::in_full;
pub use crate::report::html::DrawnViolation;
pub use crate::report::mermaid::mermaid;
pub use crate::report::summary::closing;
pub use crate::report::violations::{diagram, violations};
pub use crate::run::commands::{Command, OutgoingRequest};
pub use crate::run::conductor::{Conductor, Task};
pub use crate::run::inputs::Input;
pub use crate::run::lateness::Lateness;
pub use crate::run::node_output::{Answer, NodeOutput, Reply};
pub use crate::run::recorder::Recorder;
pub use crate::runner::engine::outcome::RunOutcome;
pub use crate::runner::generator::{drawn, fresh_seed, storm, varied};
pub use crate::runner::planted_bugs::{GuidedTrials, violates};
pub use crate::runner::trial::{Trials, first_failure};
pub use crate::store::folder::RunFolder;
pub use crate::store::history::History;
pub use crate::systems::daemons::{Description, Membership, RealSystem, bundled};
pub use crate::systems::launch::Launch;
pub use crate::systems::{Subject, System};
pub use crate::testbed::machines::{
    MachineNetwork, MachineSpec, Program, SwitchSettings, address, address6, run as run_machine,
};
pub use crate::testbed::proxy::{FaultImpacts, FrameFormat, Proxy, ProxySettings};
