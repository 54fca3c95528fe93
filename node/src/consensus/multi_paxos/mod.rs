//! Multi-Paxos: a sequence of slots, each decided by Paxos, under a leader that stays until it falls silent.
//!
//! Each node is a replica, a leader and an acceptor. A replica forwards its application's requests to the active leader, which
//! proposes them for the next slots. A command is decided once a majority of the acceptors has accepted it in one ballot, and
//! the replicas perform decisions slot by slot. (van Renesse and Altinbuken 2015, "Paxos Made Moderately Complex"; the file of
//! each role has its pseudocode: `replica`, `leader`, `scout`, `commander`, `acceptor`.)
//!
//! Beyond the pseudocode, as its sections 3 and 4 propose:
//! - **A stable leader.** The active leader says every 50 ms that it is alive; a passive one that has not heard that for 150 to
//!   300 ms sends out a scout (section 3).
//! - **No-ops.** A new leader proposes a no-op for a slot of which nobody in a majority has accepted anything, when a later slot
//!   is taken: else nothing after the hole would ever be performed.
//! - **One round trip for many slots.** Phase 1 is done once a ballot, and acceptors report only what is not decided (state reduction).
//! - **Garbage collection.** A node that has performed 32 more slots writes a snapshot in place of its file. A scout does
//!   not count an acceptor that has forgotten slots which its own replica has not performed: it catches up first.
//! - **Catch-up.** A replica that hears from the leader of decisions that it lacks asks for them, and gets them, or a snapshot.
//!
//! Links lose frames, so everybody who waits for a reply repeats the request: scouts, commanders, and replicas with open
//! requests.
//!
//! Each rule, the function that implements it, and its test in `node/tests/multi_paxos.rs`:
//!
//! | rule | function | test |
//! | --- | --- | --- |
//! | acceptor, p1a (A1) | `Acceptor::p1a` | `p1a_an_acceptor_adopts_the_highest_ballot_..` |
//! | acceptor, p2a (A2) | `Acceptor::p2a` | `p2a_an_acceptor_accepts_what_is_not_below_..` |
//! | acceptors do not forget | `Acceptor::restore_adopted`, `restore_accepted` | `an_acceptor_keeps_ballot_and_pvalues_..` |
//! | scout: adopted, pmax | `Scout::p1b`, `MultiPaxos::adopted` | `a_scout_is_adopted_by_a_majority_..` |
//! | commander (C1) | `Commander::p2b`, `MultiPaxos::p2b` | `a_commander_decides_what_a_majority_..` |
//! | leader: preempted | `Leader::preempted` | `a_leader_that_is_preempted_is_passive_..` |
//! | ballots are unique | `Leader::next_ballot` | `a_ballot_is_never_used_in_two_lives` |
//! | replica: propose | `MultiPaxos::pass_on`, `propose` | `a_request_is_passed_on_until_..` |
//! | replica: perform (R1 to R4) | `Replica::decide` | `a_replica_performs_decisions_slot_by_slot_..` |
//! | a stable leader | `MultiPaxos::watch`, `send_heartbeats`, `alive` | `a_leader_that_is_heard_stays`, `a_leader_that_is_silent_..` |
//! | no-ops | `Scout::proposals` | `a_scout_fills_a_hole_with_a_no_op` |
//! | garbage collection | `MultiPaxos::write_snapshot`, `p1b` | `a_scout_catches_up_before_..`, `after_all_have_crashed_..` |
//! | catch-up | `MultiPaxos::help`, `caught_up` | `a_replica_that_missed_decisions_..`, `.._too_much_..` |
//! | unlike any other here | | `a_later_slot_is_chosen_before_an_earlier_one_..` |

mod acceptor;
mod commander;
mod following;
mod leader;
mod message;
mod reigning;
mod replica;
mod scout;

use crate::consensus::ballot::Ballot;
use acceptor::Acceptor;
use leader::{Leader, Role};
use message::{Message, Record, Slot};
use replica::Replica;

use crate::id::NodeId;
use crate::layer::{Context, Layer, Nanos, To};
use crate::packet::Packet;
use crate::replication::CommandBody;

/// The interval of the active leader's heartbeats, in ns.
const ALIVE_NS: Nanos = 50_000_000;
/// A leader is suspected after this time of silence plus a random part of the same length, in ns.
const SUSPECT_NS: Nanos = 150_000_000;
/// Unanswered messages are resent after this time plus a random part of the same length, in ns.
const RETRY_NS: Nanos = 50_000_000;
/// The most slots to catch up or resend at a time.
const BATCH: usize = 64;
/// The most open requests to forward at a time.
const PASSED_ON: usize = 256;
/// The most slots with proposals after the first unperformed one.
const WINDOW: Slot = 1024;
/// The number of slots between two snapshots.
const SNAPSHOT_EVERY: Slot = 32;
/// A sender's numbers continue after a crash.
const INCARNATION: u32 = 1;

/// The timers.
const ALIVE: u32 = 1;
const SUSPECT: u32 = 2;
const RETRY: u32 = 3;

/// Purposes of random choices.
const SUSPECT_PURPOSE: u64 = 0x4D50_5831;
const RETRY_PURPOSE: u64 = 0x4D50_5832;

/// Multi-Paxos.
#[derive(Debug, Default)]
pub struct MultiPaxos {
    replica: Replica,
    leader: Leader,
    acceptor: Acceptor,
    /// The ballot of the active leader, if known.
    followed: Option<Ballot>,
    /// Proposals from this slot on are newer than the last retry.
    fresh: Slot,
    retries: u64,
    silences: u64,
}

impl Layer for MultiPaxos {
    fn request(&mut self, _: To, packet: Packet, cx: &mut Context<'_>) {
        if let Some(asked) = CommandBody::prepared(&packet, self.replica.deliveries.machines(), cx) {
            self.take(asked, cx);
        }
    }

    fn receive(&mut self, from: NodeId, packet: Packet, cx: &mut Context<'_>) {
        if let Some(message) = cx.read(from, &packet) {
            self.handle(from, message, cx);
        }
    }

    fn start(&mut self, cx: &mut Context<'_>) {
        self.replica.resume(cx);
        self.watch(cx);
        self.retry_later(cx);
    }

    fn timeout(&mut self, timer: u32, cx: &mut Context<'_>) {
        match (timer, &self.leader.role) {
            (ALIVE, Role::Active(_)) => self.send_heartbeats(cx),
            (SUSPECT, Role::Passive) => self.scout(cx),
            (RETRY, _) => self.retry(cx),
            _ => {}
        }
    }

    fn recover(&mut self, records: &[Vec<u8>], cx: &mut Context<'_>) {
        for record in records {
            match serde_json::from_slice(record) {
                Ok(Record::Asked { request }) => self.replica.requests.restore(request),
                Ok(Record::Adopted { ballot }) => self.acceptor.restore_adopted(ballot),
                Ok(Record::Accepted { pvalue }) => self.acceptor.restore_accepted(pvalue),
                Ok(Record::Snapshot { slot, deliveries }) => {
                    self.replica.restore(slot, deliveries);
                    self.acceptor.collect(slot);
                }
                Err(error) => cx.complain(format!("a record that can't be read: {error}")),
            }
        }
        cx.indicate_restored_term(self.acceptor.ballot_num().map_or(0, |ballot| ballot.term()));
    }

    fn answers_later(&self) -> bool {
        true
    }
}

impl MultiPaxos {
    /// Handles a message from another node or from this one.
    fn handle(&mut self, from: NodeId, message: Message, cx: &mut Context<'_>) {
        match message {
            Message::Request { commands } => self.propose(&commands, cx),
            Message::P1a { ballot, slot } => self.p1a(from, ballot, slot, cx),
            Message::P1b { ballot, ballot_num, .. } if ballot_num > ballot => self.preempted(ballot_num, cx),
            Message::P1b { ballot, collected, accepted, .. } => self.p1b(from, ballot, collected, accepted, cx),
            Message::P2a { pvalue } => {
                let answer = self.acceptor.p2a(pvalue, cx);
                self.send(from, answer, cx);
            }
            Message::P2b { ballot, ballot_num, .. } if ballot_num > ballot => self.preempted(ballot_num, cx),
            Message::P2b { ballot, slot, .. } => self.p2b(from, ballot, slot, cx),
            Message::Decision { slot, command } => self.decide(slot, vec![command], cx),
            Message::Alive { ballot, slot } => self.alive(from, ballot, slot, cx),
            Message::CatchUp { slot } => self.help(from, slot, cx),
            Message::Decisions { slot, commands } => self.caught_up(from, slot, commands, cx),
            Message::Snapshot { slot, deliveries } => {
                if self.replica.install(slot, deliveries, cx) {
                    self.write_snapshot(cx);
                }
            }
        }
    }
}
