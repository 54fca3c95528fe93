//! The quick way to reopen a crash state of a library: on a machine that is reused, or not at all if the replies are known.
//!
//! The conductor runs in virtual time, with one request at a time, and its history stays in memory. At anything but an ordinary reply
//! the shortcut gives up, so that an ordinary run decides.

mod cache;
mod machine;

use std::sync::{Arc, Mutex};

use super::sandbox::boot_id_after;
use super::{Continuation, Setup, conductor};
use crate::run::commands::Command;
use crate::run::conductor::Conductor;
use crate::run::inputs::Input;
use crate::run::node_output::{Answer, NodeOutput, Reply};
use crate::run::order::{Event, Lateness, Life, Order, OutgoingRequest};
use crate::run::requests::large_values::wire_body;
pub(crate) use cache::ReplyCache;
use cache::{Exchange, Transcript};
use machine::ReusedMachine;

/// The virtual time of a reply, in ns.
const REPLY_NS: u64 = 100_000;

/// The machine of one thread.
#[derive(Default)]
pub(crate) struct Shortcut {
    machine: Option<ReusedMachine>,
}

/// What answers the conductor.
trait Store {
    /// Returns the reports that it offers.
    fn open(&mut self, life: Life) -> Option<Vec<String>>;
    fn ask(&mut self, request: OutgoingRequest, text: String) -> Option<Reply>;
}

struct Live<'a> {
    setup: &'a Setup<'a>,
    machine: &'a mut ReusedMachine,
    transcript: Transcript,
}

struct Cached {
    transcript: Arc<Transcript>,
    next: usize,
}

impl Shortcut {
    /// The history of a hasty run that continues a past, and whether its replies were known; `None` if it needs an ordinary run.
    pub fn history(
        &mut self,
        setup: &Setup<'_>,
        continuation: &Continuation<'_>,
        cache: &Mutex<ReplyCache>,
    ) -> Option<(Vec<u8>, bool)> {
        // An empty disk gets its files and preparations again.
        let disk = continuation.past.as_ref().map(|past| past.disk).filter(|disk| !disk.is_empty())?;
        let begin = || {
            let mut conductor = conductor(setup, &[], None).ok()?;
            let (_, recording) = continuation.prepare(&mut conductor, (setup.bound_ms, setup.init_timeout_us));
            conductor.number_probes_alike();
            Some((conductor, boot_id_after(setup.plan.seed, 0, recording.boots?)))
        };
        let ((mut conductor, boot_id), cache) = (begin()?, || cache.lock().expect("a panic ends the process"));
        let key = (disk.digest_of_metadata(), boot_id.clone());
        let known = cache().find(&key, disk);
        if let Some(transcript) = known {
            if let Some(history) = conduct(setup, conductor, &mut Cached { transcript, next: 0 }) {
                return Some((history, true));
            }
            conductor = begin()?.0;
        }
        let mut machine = self.machine.take().or_else(|| ReusedMachine::start(setup, conductor.view(), disk).ok())?;
        machine.reopen(disk, boot_id, continuation.hasty_ready_us?)?;
        let mut live = Live { setup, machine: &mut machine, transcript: Transcript::default() };
        let (history, transcript) = (conduct(setup, conductor, &mut live)?, live.transcript);
        let footprint = machine.finish()?;
        cache().add(key, disk, footprint, transcript);
        self.machine = Some(machine);
        Some((history, false))
    }
}

/// Takes a run to its end. Returns its history.
fn conduct(setup: &Setup<'_>, mut conductor: Conductor<'_>, store: &mut dyn Store) -> Option<Vec<u8>> {
    let mut now_ns = conductor.now_ns();
    while !conductor.is_over() && setup.interrupts.count() == 0 {
        while conductor.wake(now_ns) {}
        let commands = conductor.commands();
        if commands.is_empty() && !conductor.look(now_ns) {
            let next_ns = conductor.next_ns().unwrap_or(u64::MAX).min(conductor.look_ns());
            now_ns = (next_ns < u64::MAX).then_some(next_ns.max(now_ns + 1))?;
        }
        for order in commands.into_iter().map(Command::into_order) {
            let event = match order? {
                Order::Start { node, life } => {
                    conductor.react(now_ns, Event::Started(node));
                    let offers = store.open(life)?;
                    let reports_syncs = offers.iter().any(|offer| offer == "synced");
                    conductor.apply(now_ns, Input::Offered { node, reports: offers });
                    Event::Ready { node, reports_syncs }
                }
                Order::Ask { node, request } => {
                    let (client, in_reply_to, text) =
                        (request.client, request.msg_id, wire_body(request.asked, setup.plan, 0));
                    Event::Said {
                        node,
                        said: NodeOutput::Answer(Answer { client, in_reply_to, reply: store.ask(request, text)? }),
                    }
                }
                Order::Weigh => Event::Weighed(Lateness::default()),
                Order::Watch | Order::WriteBack => continue,
                _ => return None,
            };
            now_ns += REPLY_NS;
            conductor.react(now_ns, event);
        }
    }
    conductor.is_over().then(|| conductor.into_parts().0.finish().ok())?
}

impl Store for Live<'_> {
    fn open(&mut self, life: Life) -> Option<Vec<String>> {
        self.transcript.offers = self.machine.introduce(self.setup, life)?;
        Some(self.transcript.offers.clone())
    }

    fn ask(&mut self, request: OutgoingRequest, text: String) -> Option<Reply> {
        let (reply, bytes) = self.machine.ask(self.setup.plan, request)?;
        self.transcript.add(bytes, || Exchange { request: text, reply: reply.clone() });
        Some(reply)
    }
}

impl Store for Cached {
    fn open(&mut self, _: Life) -> Option<Vec<String>> {
        Some(self.transcript.offers.clone())
    }

    fn ask(&mut self, _: OutgoingRequest, text: String) -> Option<Reply> {
        self.next += 1;
        self.transcript.exchanges.get(self.next - 1).filter(|of| of.request == text).map(|of| of.reply.clone())
    }
}
