//! Tests a storage library on a crash state, faster than an ordinary run can.
//!
//! An ordinary run creates a machine for each state. The shortcut reuses one, or runs nothing at all if the replies are
//! cached. The conductor first replays the run up to the crash. It then continues in virtual time, one request at a
//! time, and keeps its history in memory.
//!
//! At anything but an ordinary reply the shortcut gives up and returns `None`, so that an ordinary run decides.

mod cache;
mod machine;

use std::sync::{Arc, Mutex, MutexGuard};

use super::sandbox::boot_id_after;
use super::{Continuation, Setup, conductor};
use crate::run::commands::{Command, Incarnation, OutgoingRequest};
use crate::run::conductor::Conductor;
use crate::run::inputs::Input;
use crate::run::lateness::Lateness;
use crate::run::node_output::{Answer, NodeOutput, Reply};
use crate::run::requests::large_values::wire_body;
use cache::{Exchange, Transcript};
use machine::ReusedMachine;

pub(crate) use cache::ReplyCache;

/// The virtual time of a reply, in ns.
const REPLY_NS: u64 = 100_000;

/// Tests crash states on one reused machine. Each thread has its own.
#[derive(Default)]
pub(crate) struct Shortcut {
    machine: Option<ReusedMachine>,
}

/// The source of replies: the library itself, or a cached transcript.
trait Store {
    /// Opens the store with this incarnation. Returns the kinds of events that it offers to report.
    fn open(&mut self, incarnation: Incarnation) -> Option<Vec<String>>;
    /// Answers a request. `text` is its body with a fixed `msg_id`, which identifies it in a transcript.
    fn ask(&mut self, request: OutgoingRequest, text: String) -> Option<Reply>;
}

/// The running library, whose replies are recorded for the cache.
struct Live<'a> {
    setup: &'a Setup<'a>,
    machine: &'a mut ReusedMachine,
    transcript: Transcript,
}

/// Replays a transcript, as long as the requests are the recorded ones.
struct Cached {
    transcript: Arc<Transcript>,
    next: usize,
}

impl Shortcut {
    /// Continues a run after its crash. Returns the history, and whether the replies came from the cache.
    /// `continuation` has the past, the crashed disk, and the library's time limit (`short_ready_timeout_us`).
    pub(crate) fn history(
        &mut self,
        setup: &Setup<'_>,
        continuation: &Continuation<'_>,
        cache: &Mutex<ReplyCache>,
    ) -> Option<(Vec<u8>, bool)> {
        // An empty disk has to be initialized again, which only an ordinary run does.
        let disk = continuation.past.as_ref().map(|past| past.disk).filter(|disk| !disk.is_empty())?;
        let (mut conductor, boot_id) = replay_past(setup, continuation)?;

        // A transcript is reused if the metadata, the boot id and the pages that were read are all the same.
        let key = (disk.digest_of_metadata(), boot_id.clone());
        let cached = lock(cache).find(&key, disk);
        if let Some(transcript) = cached {
            if let Some(history) = run_to_end(setup, conductor, &mut Cached { transcript, next: 0 }) {
                return Some((history, true));
            }
            // The transcript did not fit, and the attempt has used up the conductor.
            (conductor, _) = replay_past(setup, continuation)?;
        }
        // The machine is only put back after a success, so any failure drops it.
        let mut machine =
            self.machine.take().or_else(|| ReusedMachine::start(setup, conductor.nodes().members(), disk).ok())?;
        machine.reopen(disk, boot_id, continuation.short_ready_timeout_us?)?;
        let mut live = Live { setup, machine: &mut machine, transcript: Transcript::default() };
        let history = run_to_end(setup, conductor, &mut live)?;
        let transcript = live.transcript;

        let footprint = machine.finish()?;
        lock(cache).add(key, disk, footprint, transcript);
        self.machine = Some(machine);
        Some((history, false))
    }
}

/// Creates a conductor that has replayed the run up to the crash. Also returns the node's boot id after the crash.
fn replay_past<'a>(setup: &Setup<'a>, continuation: &Continuation<'_>) -> Option<(Conductor<'a>, String)> {
    // No test commands, and no file for the history.
    let mut conductor = conductor(setup, &[], None).ok()?;
    // `prepare` replays the past and the crash.
    let (_, state) = continuation.prepare(&mut conductor, setup);
    // The final writes get the same values in plans of any length, so that transcripts can be shared.
    conductor.fix_probe_values();
    // The only node is at position 0, and `power_failures` counts its power failures.
    Some((conductor, boot_id_after(setup.plan.seed, 0, state.power_failures?)))
}

fn lock(cache: &Mutex<ReplyCache>) -> MutexGuard<'_, ReplyCache> {
    cache.lock().expect("a panic ends the process")
}

/// Drives the conductor to the end of the run, with replies from `store`. Returns the history.
fn run_to_end(setup: &Setup<'_>, mut conductor: Conductor<'_>, store: &mut dyn Store) -> Option<Vec<u8>> {
    let mut now_ns = conductor.run().now_ns;
    while !conductor.is_over() && setup.interrupts.count() == 0 {
        // `wake` fires one due timer. `look` moves on to the run's next phase if this one is over.
        while conductor.wake(now_ns) {}
        let commands = conductor.commands();
        // With no command and no change of phase, jump to the next timer or the end of the phase.
        if commands.is_empty() && !conductor.look(now_ns) {
            let next_ns = conductor.next_ns().unwrap_or(u64::MAX).min(conductor.look_ns());
            if next_ns == u64::MAX {
                return None;
            }
            now_ns = next_ns.max(now_ns + 1);
        }

        for command in commands {
            let input = match command {
                Command::Start { node, incarnation } => {
                    conductor.apply(now_ns, Input::Started(node));
                    let offers = store.open(incarnation)?;
                    let reports_syncs = offers.iter().any(|offer| offer == "synced");
                    conductor.apply(now_ns, Input::Offered { node, reports: offers });
                    Input::Ready { node, reports_syncs }
                }
                Command::SendRequest { node, request } => {
                    let OutgoingRequest { client, msg_id: in_reply_to, .. } = request;
                    // The transcript identifies a request by its body, with 0 as a fixed `msg_id`.
                    let text = wire_body(request.asked, setup.plan, 0);
                    let reply = store.ask(request, text)?;
                    Input::Output { node, output: NodeOutput::Answer(Answer { client, in_reply_to, reply }) }
                }
                // Virtual time has no lag.
                Command::MeasureLag => Input::LagMeasured(Lateness::default()),
                // `WriteBack` (flush the node's writes to its disk) is skipped, like `ResetLag`.
                Command::ResetLag | Command::WriteBack => continue,
                _ => return None,
            };
            now_ns += REPLY_NS;
            conductor.apply(now_ns, input);
        }
    }
    if !conductor.is_over() {
        return None;
    }
    let (recorder, _) = conductor.into_parts();
    recorder.finish().ok()
}

impl Store for Live<'_> {
    fn open(&mut self, incarnation: Incarnation) -> Option<Vec<String>> {
        self.transcript.offers = self.machine.initialize(self.setup, incarnation)?;
        Some(self.transcript.offers.clone())
    }

    fn ask(&mut self, request: OutgoingRequest, text: String) -> Option<Reply> {
        let (reply, bytes) = self.machine.ask(self.setup.plan, request)?;
        // `bytes` is the reply's size. A transcript that grows too large is not cached.
        self.transcript.add(bytes, || Exchange { request: text, reply: reply.clone() });
        Some(reply)
    }
}

impl Store for Cached {
    fn open(&mut self, _: Incarnation) -> Option<Vec<String>> {
        Some(self.transcript.offers.clone())
    }

    fn ask(&mut self, _: OutgoingRequest, text: String) -> Option<Reply> {
        let exchange = self.transcript.exchanges.get(self.next)?;
        self.next += 1;
        (exchange.request == text).then(|| exchange.reply.clone())
    }
}
