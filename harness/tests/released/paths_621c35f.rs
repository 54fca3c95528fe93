//! The public paths of the release 621c35f that 8419b5c lacks, except those that the changelog lists as gone. Never remove one.

#![allow(unused_imports, deprecated, reason = "that they resolve is the test")]

use temblor::campaign::crew::Outcome as _;
use temblor::campaign::file::Keep as _;
use temblor::clock::Clock as _;
use temblor::commands::explain::{Violation as _, diagram as _, first as _, first_as_mermaid as _, violations as _};
use temblor::commands::judging as _;
use temblor::commands::judging::{
    FromStart as _, History as _, is_packed as _, judge_path as _, options as _, present as _, unpacked as _,
    unzipped as _,
};
use temblor::containment::Mode as _;
use temblor::diagram::Order as _;
use temblor::diagram::evidence::{Seen as _, What as _};
use temblor::diagram::frames::Frame as _;
use temblor::doctor::{Check as _, State as _};
use temblor::export::moments::{Frame as _, Moment as _, Op as _, walk as _};
use temblor::export::{Failure as _, csv as _, moments as _, perfetto as _, shiviz as _};
use temblor::hunt::{Found as _, Search as _};
use temblor::mark::Mark as _;
use temblor::processes::{
    Body as _, CONTROLLER as _, Due as _, Ended as _, Envelope as _, FrameAnchor as _, Interrupts as _, Launch as _,
    OBSERVE as _, Rehearsal as _, Schedule as _, Setup as _, is_definite as _, last_lines as _,
    needed_descriptors as _, position as _, provide_descriptors as _, read_envelope as _, rehearse as _, run as _,
    status_text as _,
};
use temblor::proxy::{Bite as _, Counters as _, Facts as _, Framing as _, Settings as _, Summary as _, Tally as _};
use temblor::recorder::{Recorder as _, Request as _, Type as _};
use temblor::report::campaign::page as _;
use temblor::report::pulse::Pulse as _;
use temblor::report::trace::{About as _, Shown as _};
use temblor::report::{Violation as _, campaign as _, told as _};
use temblor::results::replace as _;
use temblor::system::{Layers as _, System as _};
use temblor::virtual_time::{
    Answer as _, Build as _, Cluster as _, End as _, Facts as _, Files as _, Frame as _, Input as _,
    LATENCY_MAX_NS as _, Life as _, Lockstep as _, Said as _, Simulated as _, carry_out as _, run as _,
};
use temblor::{processes as _, recorder as _, system as _, virtual_time as _};
use temblor_checkers::judge::{FifoGaps as _, Options as _};
use temblor_checkers::reader::What as _;
use temblor_checkers::table::Kind as _;
use temblor_node::consensus::raft::Elections as _;
use temblor_node::journal::{Action as _, Journal as _};
use temblor_node::layer::Identity as _;
use temblor_node::replication::{Delivery as _, Requests as _};
use temblor_node::rpc::Mode as _;
use temblor_workloads::faults::Fault as _;
use temblor_workloads::lectures::{LECTURES as _, Lecture as _};
use temblor_workloads::link::Effect as _;
use temblor_workloads::plan::{Fate as _, Mode as _};
use temblor_workloads::reboot::Step as _;
use temblor_workloads::validity::TIME_MAX_US as _;
