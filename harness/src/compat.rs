//! The paths of earlier releases, as hidden and deprecated aliases (`harness/docs/stability.md`). Nothing in this package uses them.

use std::io;
use std::path::{Path, PathBuf};

use crate::campaign::recurrence::NewPlans;
use crate::executor::processes::Interrupts;
use crate::systems::daemons::Membership;
use crate::systems::launch::Launch;
use crate::testbed::machines::MachineSpec;

/// A module that now only lends its name to these items.
macro_rules! moved {
    ($old:ident: $($items:tt)*) => {
        moved!($old { pub use {$($items)*}; });
    };
    ($old:ident { $($item:item)* }) => {
        #[doc(hidden)]
        #[deprecated(note = "it has moved; the stability page has the new path")]
        pub mod $old {
            $($item)*
        }
    };
}

moved!(terminal: crate::host::terminal::*);
moved!(exit: crate::host::exit::*);
moved!(files: crate::host::files::*);
moved!(paths: crate::host::paths::*);
moved!(clock: crate::host::clock::{*, RunClock as Clock});
moved!(containment: crate::host::containment::{*, ContainmentMode as Mode});
moved!(words: crate::host::text::*);
moved!(machine: crate::host::info::*);
moved!(foreign: crate::config::node_command::*);
moved!(mistake: crate::config::diagnostic::*);
moved!(logs: crate::store::logs::*);
moved!(export: crate::store::export::*, crate::report::mermaid::mermaid, std::io::Error as Failure);
moved!(results: crate::store::folder::*, crate::host::files::replace);
moved!(judging: crate::store::history::*);
moved!(difference: crate::store::diff::*);
moved!(breaches: crate::store::ranking::*);
moved!(proxy: crate::testbed::proxy::{
    *, FaultImpact as Bite, FrameFormat as Framing, LinkCounters as Counters, LinkTotals as Tally,
    NetworkTotals as Facts, ProxySettings as Settings, ResidenceSummary as Summary,
});
moved!(machines: crate::testbed::machines::*);
moved!(damage: crate::testbed::disk::faults::*);
moved!(stored: crate::testbed::disk::directory::*);
moved!(daemons: crate::systems::daemons::*);
moved!(trust: crate::systems::trust::*);
moved!(asked: crate::run::client_op::*);
moved!(grounds: crate::executor::processes as machine, crate::executor::virtual_time);
moved!(diagram {
    pub use crate::report::diagram::{*, NodeOrder as Order};
    moved!(evidence: crate::report::diagram::evidence::{*, OpMeaning as What, RelevantOp as Seen});
    moved!(frames: crate::report::diagram::frames::{*, TracedFrame as Frame});
});
moved!(explanation: crate::report::explanation::*);
moved!(violations: crate::report::violations::*);
moved!(serve: crate::report::serve::*);
moved!(render: crate::report::summary::*, crate::host::text::{seconds, time_ms, wrap});
moved!(logged: crate::report::log_excerpt::*);
moved!(execution: crate::runner::execution::*);
moved!(trial: crate::runner::trial::*);
moved!(hunt: crate::runner::hunt::{*, Hunt as Search, HuntResult as Found});
moved!(drawing: crate::runner::generator::*);
moved!(past: crate::runner::replay::*);
moved!(concrete: crate::runner::trace_plan::*);
moved!(mark: crate::campaign::status::{*, RunMark as Mark});
moved!(commands {
    pub use crate::cli::commands::*;
    moved!(judging: crate::store::history::*);
    moved!(explain:
        crate::cli::commands::explain::*,
        crate::report::violations::{Violation, diagram, first, first_as_mermaid, violations},
    );
});
moved!(doctor: crate::cli::doctor::{*, Diagnosis as Check, Health as State});
moved!(system: crate::systems::{Layers, System});
moved!(recorder: crate::run::recorder::{ClientOp as Request, Recorder, Type});
moved!(processes:
    crate::executor::processes::{*, RunEnd as Ended},
    crate::run::envelope::{Body, CONTROLLER, Envelope, OBSERVE, is_definite, read as read_envelope},
    crate::run::schedule::{FrameAnchor, Schedule, ScheduleEntry as Due, position},
    crate::store::logs::last_lines,
);
moved!(virtual_time:
    crate::executor::virtual_time::{
        *, NodeExit as End, PeerFrame as Frame, Reaction as Answer, RunIo as Files, VirtualReport as Facts,
    },
    crate::run::{order::Life, node_output::NodeOutput as Said},
);

/// Old names in modules that still exist. Each module exports its own.
#[allow(deprecated, reason = "an old module keeps its older names")]
pub(crate) mod nested {
    moved!(campaign: crate::campaign::page::page);
    moved!(crew: crate::campaign::pool::{*, CampaignContext as Ground, PoolResult as CrewResult, WorkerPool as Crew}, super::Outcome);
    moved!(relapse: crate::campaign::recurrence::{*, Recurrence as Relapse});
    moved!(retrial: crate::campaign::rerun::{*, RerunResult as RetrialResult});
    moved!(said: crate::run::node_output::{*, NodeOutput as Said});
    moved!(pulse: crate::report::html::latency::*, super::Pulse);

    #[deprecated(note = "use `MachineSpec`")]
    pub use crate::testbed::machines::MachineSpec as Blueprint;

    #[deprecated(note = "use `SwitchSettings`")]
    pub use crate::testbed::machines::SwitchSettings as SwitchboardSettings;

    #[deprecated(note = "use `PROVISIONING_FAILED`")]
    pub use crate::testbed::machines::PROVISIONING_FAILED as UNFURNISHED;

    #[deprecated(note = "use `StartCheck`")]
    pub use crate::executor::processes::StartCheck as Rehearsal;

    #[deprecated(note = "use `check_start`")]
    pub use crate::executor::processes::check_start as rehearse;

    #[deprecated(note = "use `of_start_check`")]
    pub use crate::cli::doctor::of_start_check as of_rehearsal;

    #[doc(hidden)]
    #[deprecated(note = "use `PoolResult`")]
    pub type Outcome = crate::campaign::pool::PoolResult;

    #[doc(hidden)]
    #[deprecated(note = "use `config::options::Keep`")]
    pub use crate::config::options::Keep;

    #[doc(hidden)]
    #[deprecated(note = "use `LatencySeries`")]
    pub type Pulse = crate::report::html::latency::LatencySeries;

    #[doc(hidden)]
    #[deprecated(note = "use `TraceInfo`")]
    pub type About = crate::report::html::trace::TraceInfo;

    #[doc(hidden)]
    #[deprecated(note = "use `ViewerViolation`")]
    pub type Shown = crate::report::html::trace::ViewerViolation;

    #[doc(hidden)]
    #[deprecated(note = "use `DrawnViolation`")]
    pub type Violation<'a> = crate::report::DrawnViolation<'a>;

    #[doc(hidden)]
    #[deprecated(note = "use `report::safe_text`")]
    pub use crate::report::safe_text as told;
}

impl crate::runner::trial::Trials<'_> {
    #[doc(hidden)]
    #[deprecated(note = "use `executor`")]
    pub fn is_virtual(&self) -> bool {
        self.executor() != crate::config::options::Executor::Processes
    }
}

impl crate::systems::daemons::Real {
    #[doc(hidden)]
    #[deprecated(note = "use `machine_spec`")]
    pub fn blueprint(&self, cluster: Membership<'_>, data: PathBuf, logs: PathBuf) -> io::Result<MachineSpec> {
        self.machine_spec(cluster, data, logs)
    }
}

impl crate::campaign::regressions::Regression {
    #[doc(hidden)]
    #[deprecated(note = "use `recurrence`")]
    pub fn relapse(
        &self,
        launch: &Launch,
        scratch: &Path,
        plans: u64,
        interrupts: &Interrupts,
    ) -> anyhow::Result<NewPlans> {
        self.recurrence(launch, scratch, plans, interrupts)
    }
}
