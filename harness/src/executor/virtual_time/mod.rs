//! The executors `sim` and `lockstep`, in which nodes answer one input at a time, in virtual time.
//!
//! Nothing here reads a clock or a random number during the run, so the same plan gives the same history, byte for
//! byte.

mod answer;
mod cluster;
mod inputs;
mod links;
mod lockstep;
mod network;
mod one_core;
mod process;
mod queue;
mod simulated;
mod world;

use std::fs::File;
use std::io::Write;
use std::path::Path;

use anyhow::{Context, Result, anyhow};
use temblor_checkers::header::Header;
use temblor_workloads::plan::Plan;

use super::create;
use super::processes::{Interrupts, RunEnd, Setup};
use crate::host::exit::{UsageError, usage};
use crate::run::conductor::{Conductor, Report, Task};
use crate::run::coverage::behaviours::Sequences;
use crate::run::inputs::Input;
use crate::run::recorder::Recorder;
use crate::store::record::facts::RunFacts;
use crate::testbed::proxy::trace::Trace;
use world::World;

pub use cluster::Cluster;
pub use lockstep::Lockstep;
pub(crate) use network::LATENCY_MAX_NS;
pub use simulated::Simulated;

/// How many bytes of the history may wait in memory before they are written.
const PIECE: usize = 16 << 10;
/// The number of steps between two checks for an interrupt.
const STEPS_PER_INTERRUPT_CHECK: usize = 256;
/// The message for a program that can't run in lockstep.
const CLOCKLESS: &str = "the node did not accept the virtual clock that init offers, but lockstep needs it. The node \
    must reply to init with \"clock\":\"virtual\", and send idle after handling each input (node/PROTOCOL.md, \
    The virtual clock). To run it in real time instead, use --executor processes";

/// Whether a run could not begin because its nodes have no virtual clock.
pub(crate) fn is_clockless(error: &anyhow::Error) -> bool {
    error.downcast_ref::<UsageError>().is_some_and(|UsageError(why)| why == CLOCKLESS)
}

/// The facts about a run, except for its history.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct VirtualReport {
    /// Notes for the user.
    pub notes: Vec<String>,
    /// The number of inputs of all nodes.
    pub inputs: u64,
    /// The number of frames from all nodes.
    pub frames: u64,
    /// The total size of those frames, in bytes.
    pub bytes: u64,
    /// The time at the end, in ns.
    pub length_ns: u64,
    /// The history, if it was kept in memory.
    pub history: Vec<u8>,
    /// Why writing the trace failed, if it did.
    pub untraced: Option<String>,
    /// How many requests of nodes the services answered.
    pub served: u64,
    /// Whether the run ended before the drain was over.
    pub aborted: bool,
}

/// The output of a run, and its interrupts.
#[derive(Debug, Default)]
pub struct RunIo<'a> {
    /// The history; `None` keeps it in memory.
    pub history: Option<&'a Path>,
    /// The file for the trace; `None` if nobody needs it.
    pub messages: Option<File>,
    /// The signals with which the user stops the run.
    pub interrupts: Interrupts,
}

/// Runs the plan of `setup` on a cluster. The run folder has the history afterwards.
///
/// # Errors
/// The files can't be created, or the nodes decline the virtual clock.
pub(crate) fn run_in<C: Cluster>(setup: &Setup<'_>, cluster: C) -> Result<RunEnd> {
    let history = setup.folder.file("history.jsonl");
    let messages = setup.folder.file("messages.jsonl");
    let trace = create(&messages).with_context(|| format!("failed to write {}", messages.display()))?;
    let io = RunIo { history: Some(&history), messages: Some(trace), interrupts: setup.interrupts.clone() };
    let (report, facts) = run_with_facts(setup.plan, setup.header, setup.bound_ms, cluster, io, &mut None)?;

    let VirtualReport { notes, inputs, frames, bytes, length_ns, untraced, served, aborted, history: _ } = report;
    let failure = untraced.map(|error| anyhow!("failed to write {}: {error}", messages.display()));
    let facts = RunFacts {
        inputs: Some(inputs),
        frames: Some(frames),
        bytes: Some(bytes),
        length_ns: Some(length_ns),
        served,
        ..facts
    };
    Ok(RunEnd { is_aborted: aborted, notes, facts, failure, ..RunEnd::default() })
}

/// Runs a plan on a cluster. `bound_ms` is the system's time to settle.
///
/// # Errors
/// The history can't be written. Or the nodes decline the virtual clock, which is a usage error.
pub fn run<C: Cluster>(
    plan: &Plan,
    header: &Header,
    bound_ms: u64,
    cluster: C,
    io: RunIo<'_>,
) -> Result<VirtualReport> {
    Ok(run_with_facts(plan, header, bound_ms, cluster, io, &mut None)?.0)
}

/// Like [`run`], but also returns the facts for `run.json`. If there are `sequences`, they record the nodes' events.
pub(crate) fn run_with_facts<C: Cluster>(
    plan: &Plan,
    header: &Header,
    bound_ms: u64,
    cluster: C,
    io: RunIo<'_>,
    sequences: &mut Option<Sequences>,
) -> Result<(VirtualReport, RunFacts)> {
    let write_error = || io.history.map_or(String::new(), |path| format!("failed to write {}", path.display()));
    let file = io.history.map(create).transpose().with_context(write_error)?;
    let recorder = Recorder::begin(file.map(|file| Box::new(file) as Box<dyn Write>), PIECE, header);
    // In virtual time, all nodes answer `init` immediately.
    let task = Task { plan, header, bound_ms, init_timeout_us: 0, is_real: false };
    let conductor = Conductor::new(task, recorder.with_context(write_error)?);
    let mut world = World::new(conductor, plan, io.messages.map(Trace::new), cluster);
    world.sequences = sequences.take();

    // Nodes accept or decline the virtual clock as they start.
    world.begin();
    if world.is_clockless {
        return Err(usage(CLOCKLESS));
    }
    run_to_end(&mut world, &io.interrupts);
    *sequences = world.sequences.take();

    let frames = world.network.frames_sent;
    let bytes = world.network.bytes_sent;
    let untraced = world.network.close_trace();
    let facts = world.conductor.facts(None);
    let (recorder, Report { notes, aborted, failure, .. }) = world.conductor.into_parts();
    if let Some(failure) = failure {
        return Err(anyhow!(failure));
    }
    let report = VirtualReport {
        notes: [notes, world.notes].concat(),
        inputs: world.inputs,
        frames,
        bytes,
        length_ns: world.now_ns,
        history: recorder.finish().with_context(write_error)?,
        untraced,
        served: world.services.served(),
        aborted,
    };
    Ok((report, facts))
}

/// Continues until the run is over.
fn run_to_end<C: Cluster>(world: &mut World<'_, C>, interrupts: &Interrupts) {
    let mut handled_interrupts = 0;
    while !world.conductor.is_over() {
        if interrupts.count() > handled_interrupts {
            handled_interrupts = interrupts.count();
            world.interrupt(&interrupts.name());
            if interrupts.is_urgent {
                world.conductor.apply(world.now_ns, Input::Abort);
            }
        }
        for _ in 0..STEPS_PER_INTERRUPT_CHECK {
            if world.conductor.is_over() {
                break;
            }
            world.step();
        }
    }
}
