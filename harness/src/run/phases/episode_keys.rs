//! Checks between two episodes that the registers of the first can still be read and written.
//!
//! The check cannot wait for the end of the run: a key may refuse writes only until the next restart. A write repairs a
//! wrong copy, so each node has to serve the old value first. A few keys are only read, because a later restart may
//! still lose their values.
//!
//! The wait before a scene calls `begin_check`, and then polls `advance_check` until it passes or fails.
//! `final_writes.rs` sends the writes. Only real systems are checked.
//!
//! Requests are numbered in the order of sending, so a number also marks a point in time.

use std::collections::BTreeSet;

use temblor_workloads::plan::{Ask, SceneCheck};
use temblor_workloads::workloads::Asked;

use super::final_writes::FinalWrites;
use super::recovery::Recovery;
use super::replicas::scenes::CheckState;
use crate::run::nodes::Nodes;
use crate::run::outputs::Outputs;
use crate::run::requests::clients::Pending;
use crate::run::requests::{Context, Requests};
use crate::run::state::Run;
use crate::store::event_logs::judges;

/// The longest wait for the reads, and then for the writes, in ns. Episodes share a cluster to save time, and starting
/// a new one costs less than waiting longer.
const WAIT_NS: u64 = 10_000_000_000;
/// The interval between two attempts to read, in ns.
const RETRY_NS: u64 = 250_000_000;
/// The fewest keys with which the check leaves some unwritten. With fewer, all are written again.
const KEYS_TO_SPARE_ONE: usize = 3;

/// The state of the check of an episode's keys. A disruption is a moment at which the system may lose data, such as a
/// restart.
#[derive(Debug, Default)]
pub(in crate::run) struct EpisodeKeys {
    /// The number of the last request before the episode.
    pub last_request_before_episode: u64,
    /// The number of the last request before the latest disruption.
    last_request_before_disruption: u64,
    /// Each node and key for which a read was served since that disruption.
    served_reads: BTreeSet<(usize, u64)>,
    /// The keys that are being checked.
    keys: BTreeSet<u64>,
    /// When the missing reads are retried.
    next_read_ns: u64,
    /// When the current half of the check, the reads or the writes, runs out of time.
    deadline_ns: u64,
}

impl EpisodeKeys {
    /// Forgets the reads up to the request with this number, because the system may have lost data since.
    pub(crate) fn forget_reads(&mut self, latest: u64) {
        self.last_request_before_disruption = latest;
        self.served_reads.clear();
    }

    /// Records a request that succeeded.
    pub(crate) fn note_served(&mut self, pending: Pending) {
        if let Asked::Read(key) = pending.asked
            && pending.msg_id > self.last_request_before_disruption
        {
            self.served_reads.insert((pending.node, key));
        }
    }

    /// Whether any node has served this key since the latest disruption.
    fn was_read(&self, key: u64) -> bool {
        self.served_reads.iter().any(|(_, served)| *served == key)
    }

    /// Begins the check, if an episode with registers ends before the next scene. Returns whether it did.
    pub(crate) fn begin_check(&mut self, run: &Run<'_>, requests: &Requests) -> bool {
        // The number of scenes that have begun is also the index of the next one.
        let begun = run.phases.scenes.begun;
        let ends_episode = begun > 0 && run.task.plan.scenes[begun].check == Some(SceneCheck::Recovered);
        // Overwrite registers only if linearizability is checked. Otherwise the final reads need the old values.
        let may_overwrite = run.workload.asks == Ask::Write && judges(run.task.header, "linearizable");
        if !ends_episode || !may_overwrite || !run.task.is_real {
            return false;
        }

        // Check this episode's keys, and the lowest of all the plan's keys as a sample of earlier
        // episodes. The others keep their old values, which a later fault may lose.
        let mut keys = requests.keys_written_since(self.last_request_before_episode);
        keys.extend(requests.probes.keys.first());
        self.keys = keys;
        self.set_key_deadline(run);
        true
    }

    /// Sends the reads or writes that are due. The check fails if some key can't be read or written.
    pub(crate) fn advance_check(
        &mut self,
        recovery: &Recovery,
        final_writes: &mut FinalWrites,
        requests: &mut Requests,
        cx: &mut Context<'_>,
    ) -> CheckState {
        // The check reads until `advance_reads` has begun the writes.
        if !final_writes.is_writing {
            return self.advance_reads(recovery, final_writes, requests, cx);
        }

        if final_writes.poll_episode_writes(recovery, requests, cx) {
            CheckState::Passed
        } else if cx.run.now_ns >= self.deadline_ns {
            CheckState::Failed
        } else {
            CheckState::Pending
        }
    }

    /// Retries the missing reads until the deadline, and begins the writes once none is missing.
    fn advance_reads(
        &mut self,
        recovery: &Recovery,
        final_writes: &mut FinalWrites,
        requests: &mut Requests,
        cx: &mut Context<'_>,
    ) -> CheckState {
        let mut missing = self.missing_episode_reads(cx.nodes, recovery, requests);
        if missing.is_empty() {
            final_writes.begin_episode_writes(self.keys_to_write(requests), cx.nodes, recovery, requests);
            self.set_key_deadline(cx.run);
            return CheckState::Pending;
        }

        if cx.run.now_ns >= self.deadline_ns {
            return self.give_up_episode_reads(&missing, cx.run, cx.out);
        }

        if cx.run.now_ns >= self.next_read_ns {
            self.next_read_ns = cx.run.now_ns + RETRY_NS;
            // Skip nodes that still have an open request from this scene, so that retries don't pile up.
            missing.retain(|(node, _)| !requests.is_busy_since(*node, cx.run.phases.scenes.last_request_before_scene));
            for (node, key) in missing {
                requests.send_read(node, Asked::Read(key), cx);
            }
        }
        CheckState::Pending
    }

    /// Ends the check with these `(node, key)` reads missing. It fails only if no node at all has served some key.
    fn give_up_episode_reads(&self, missing: &[(usize, u64)], run: &Run<'_>, out: &mut Outputs) -> CheckState {
        if missing.iter().any(|(_, key)| !self.was_read(*key)) {
            return CheckState::Failed;
        }

        // One node that serves no reads breaks no promise. The plan goes on, but this episode has proved nothing.
        let node = run.name(missing[0].0);
        out.note_once(format!("{node} did not serve the keys of an episode, so they were not written again"));
        CheckState::Unproven
    }

    /// The keys of the check, except for an old one and a deleted one. Those stay as they are, to expose a later fault
    /// that loses an old write or a delete.
    fn keys_to_write(&self, requests: &Requests) -> BTreeSet<u64> {
        let mut keys = self.keys.clone();
        if keys.len() < KEYS_TO_SPARE_ONE {
            return keys;
        }

        // The first key stands for the earlier episodes, so the second is the oldest of this one.
        let oldest = keys.iter().nth(1).copied();
        let deleted = requests.deleted_keys().into_iter().rfind(|key| keys.contains(key));
        keys.retain(|key| ![oldest, deleted].contains(&Some(*key)));
        keys
    }

    /// The nodes and keys that still need a read. Unless all nodes serve reads, any one of them is enough for a key.
    fn missing_episode_reads(&self, nodes: &Nodes, recovery: &Recovery, requests: &Requests) -> Vec<(usize, u64)> {
        let needs_every_node = recovery.is_every_node_read(nodes);

        // The workload may itself require reads of a key before it is overwritten, to expose a lost write.
        let required_reads = requests.missing_evidence_reads();

        let mut missing = Vec::new();
        for node in (0..nodes.len()).filter(|node| nodes.takes_requests(*node)) {
            for &key in &self.keys {
                let is_served =
                    if needs_every_node { self.served_reads.contains(&(node, key)) } else { self.was_read(key) };
                if !is_served || required_reads.contains(&Asked::Read(key)) {
                    missing.push((node, key));
                }
            }
        }
        missing
    }

    fn set_key_deadline(&mut self, run: &Run<'_>) {
        self.deadline_ns = run.now_ns + WAIT_NS.min(run.task.settle_ns());
    }
}
