//! Compares the replicas' own copies of the data, which can differ even if every client sees correct results.
//!
//! In each round, every node runs the user's command that prints its copy: a state, and perhaps a log position, for
//! each part of the data (such as a shard). A [`Comparison`] repeats rounds until the checker's rules decide it. There
//! are four [`Occasion`]s:
//!
//! - `Start`: before any load. A difference points to a mistake in the set-up.
//! - `Scene`: between two scenes.
//! - `Faults`: just before the heal, to see whether the command can show a difference at all.
//! - `End`: before and after the final writes.
//!
//! The conductor calls `begin_comparison`, and then polls the rounds. Answers arrive at `handle_outcome`.

mod answers;
mod exact;
pub(in crate::run) mod scenes;

use std::collections::BTreeMap;
use std::sync::Arc;

use serde_json::json;
use temblor_checkers::copies::{self, Comparison, ComparisonEnd, Occasion, Parts, RoundEnd};

use super::setup::SHOW_FAILURE_AFTER_NS;
use crate::host::text::seconds;
use crate::run::commands::{Admin, Command};
use crate::run::nodes::Nodes;
use crate::run::nodes::state::Stage;
use crate::run::outcome::Outcome;
use crate::run::outputs::Outputs;
use crate::run::recorder::Type;
use crate::run::state::Run;
use crate::run::user_tests::UserTests;
use crate::store::record::facts::{Blame, CopyFacts};
use crate::testbed::machines::control::CommandId;

/// The shortest pause between two rounds, in ns.
const PAUSE_MIN_NS: u64 = 50_000_000;
/// The pause between two rounds grows with the comparison: it is the time so far, divided by this.
const ELAPSED_PER_PAUSE: u64 = 4;
/// A pause is at most the time that the replicas have to agree, divided by this.
const LIMIT_PER_PAUSE: u64 = 8;
/// The round before the heal delays it by at most this time, in ns.
const BEFORE_HEAL_NS: u64 = 1_000_000_000;

/// The comparisons of a run.
#[derive(Debug, Default)]
pub(in crate::run) struct Replicas {
    /// The latest answer of each node, by its name.
    latest: BTreeMap<String, Arc<Parts>>,
    /// The rounds of the current occasion.
    pub comparison: Comparison,
    /// The occasion of the current comparison.
    occasion: Occasion,
    /// When the current comparison began.
    begun_ns: u64,
    /// The commands that have not answered yet, by their ids: the node, and the end of its time in ns.
    running_commands: BTreeMap<u32, (usize, u64)>,
    /// The number of commands so far, which is also the id of the latest.
    command_count: u32,
    /// The round that is under way.
    round: Option<RoundEnd>,
    /// When the next round is due.
    next_round_ns: u64,
    /// The end of the extra time that a busy host has got, in ns.
    pub extra_time_until_ns: Option<u64>,
    /// Since when two nodes have had different states at the same position before a scene, in ns.
    diverged_since_ns: Option<u64>,
    /// Whether the user has been shown why the start takes long.
    is_slow_start_shown: bool,
    /// Whether the round before the heal is the second one.
    is_second_round: bool,
    /// Whether the final writes wait for the current comparison.
    pub is_before_final_writes: bool,
    /// Whether the comparisons at the end are over. A violation closes them even before the final writes.
    pub is_finished: bool,
    /// Whether the copies never agreed before any load.
    pub has_never_agreed: bool,
    /// The statistics for `run.json`.
    pub facts: CopyFacts,
}

impl Replicas {
    pub(crate) fn has_agreed(&self) -> bool {
        self.comparison.obstacle().is_none()
    }

    /// Whether the latest round has to be confirmed. While the last writes arrive, even two reads of one node can
    /// differ.
    fn needs_second_round(&self) -> bool {
        self.occasion == Occasion::Faults && !self.is_second_round && self.comparison.has_difference()
    }

    /// Whether the comparison before the final writes leaves the verdict to the last one.
    pub(crate) fn may_postpone_verdict(&self, run: &Run<'_>) -> bool {
        let Replicas { comparison, is_before_final_writes, .. } = self;

        // A final test may repair a stuck node, so with such tests only divergence counts now: different states at the
        // same log position. Otherwise, every violation counts but that of a node that is only behind in the log.
        let is_violated =
            if run.has_final_tests() { comparison.has_diverged() } else { comparison.has_violation_without_lag() };
        *is_before_final_writes && !is_violated
    }

    pub(crate) fn is_comparing_before_heal(&self) -> bool {
        self.occasion == Occasion::Faults && self.round.is_some()
    }

    /// Resets the state for a new comparison. Its first round is due at once.
    pub(crate) fn begin_comparison(&mut self, occasion: Occasion, run: &Run<'_>, out: &mut Outputs) {
        self.comparison = Comparison::default();
        self.occasion = occasion;
        self.begun_ns = run.now_ns;
        self.next_round_ns = run.now_ns;
        self.extra_time_until_ns = None;
        self.diverged_since_ns = None;
        self.round = None;
        self.running_commands.clear();
        if matches!(occasion, Occasion::Start | Occasion::End) {
            // This lag is the host's, not a replica's: how long processes wait for a CPU.
            out.start_measuring_lag();
        }
    }

    /// Begins a round if one is due, and ends it if it is over. Returns whether it has ended.
    pub(crate) fn poll_round(&mut self, run: &Run<'_>, nodes: &Nodes, out: &mut Outputs) -> bool {
        if self.round.is_none() && run.now_ns >= self.next_round_ns {
            self.begin_round(run, nodes, out);
        }
        self.end_round(run, nodes, out)
    }

    /// Ends the round before the heal if it is over, and begins a second one if needed. Returns whether the heal may
    /// begin.
    pub(crate) fn poll_before_heal(&mut self, run: &Run<'_>, nodes: &Nodes, out: &mut Outputs) -> bool {
        if !self.end_round(run, nodes, out) {
            return false;
        }
        if !self.needs_second_round() || run.phases.is_plan_abandoned() {
            return true;
        }
        self.is_second_round = true;
        self.begin_round(run, nodes, out);
        false
    }

    /// Records the end of the first or the final comparison. `late_us` is the host's lag, if that excuses a difference.
    pub(crate) fn record_comparison_end(&self, late_us: Option<u64>, out: &mut Outputs) {
        let end = ComparisonEnd { when: self.occasion, late_us };
        if late_us.is_some() {
            out.recorder.blame.get_or_insert(Blame::Host);
        }
        out.recorder.nemesis(Type::Info, copies::END, &end);

        if !self.has_agreed() {
            out.notes.push("log: nodes/NODE.replicas.log has all that the command printed".to_owned());
        }
    }

    /// Shows the user once why the start takes long.
    pub(crate) fn show_slow_start(&mut self, run: &Run<'_>, out: &mut Outputs) {
        if self.occasion != Occasion::Start
            || self.is_slow_start_shown
            || run.now_ns - self.begun_ns < SHOW_FAILURE_AFTER_NS
        {
            return;
        }
        self.is_slow_start_shown = true;
        if let Some(why) = self.comparison.obstacle() {
            out.outbox.push(Command::ShowProgress(format!("the replicas don't agree yet: {why}")));
        }
    }

    /// Starts the command on each node that can be asked for its copy.
    pub(crate) fn begin_round(&mut self, run: &Run<'_>, nodes: &Nodes, out: &mut Outputs) {
        let round = RoundEnd { when: self.occasion, within_us: run.layout.replicas.within_us, ..RoundEnd::default() };

        let longest_ns = if round.when == Occasion::Faults { BEFORE_HEAL_NS } else { u64::MAX };
        // A group is the nodes that run the same command, which may take `limit_us`.
        let groups = run.layout.replicas.groups.iter();
        let limits = groups.flat_map(|group| group.nodes.iter().map(|node| (*node, group.limit_us * 1_000)));
        for (node, limit_ns) in Vec::from_iter(limits.filter(|(node, _)| can_print_copy(*node, nodes))) {
            self.command_count += 1;
            self.running_commands.insert(self.command_count, (node, run.now_ns + limit_ns.min(longest_ns)));
            let job = CommandId::Copy(self.command_count);
            out.order_machine_command(job, node, Admin::PrintCopy);
        }
        self.round = Some(round);
    }

    /// Handles the outcome of a command, unless its time is over.
    pub(crate) fn handle_outcome(
        &mut self,
        id: u32,
        outcome: &Outcome,
        run: &Run<'_>,
        nodes: &Nodes,
        out: &mut Outputs,
    ) {
        let Some((node, _)) = self.running_commands.remove(&id) else { return };
        let answer = match (outcome.failure(), outcome) {
            (None, Outcome::Ran { output, .. }) => parse_answer(node, output, run, nodes),
            (why, _) => Err(why.unwrap_or_default()),
        };
        self.record_copy(node, answer, run, nodes, out);
    }

    /// Records the lines of an answer that have changed.
    fn record_copy(
        &mut self,
        node: usize,
        answer: Result<Parts, String>,
        run: &Run<'_>,
        nodes: &Nodes,
        out: &mut Outputs,
    ) {
        let name = run.name(node);
        let has_disk_fault = nodes.excusing_disk_fault(node).is_some();
        let is_available = can_print_copy(node, nodes);
        let Replicas { latest, round: Some(round), .. } = self else { return };
        if has_disk_fault {
            // The checker allows such a node to stop working.
            round.excused.insert(name.to_owned());
        }

        let parts = match answer {
            Ok(parts) => parts,
            Err(why) => {
                // A node that has gone down or been paused meanwhile is not blamed.
                if is_available {
                    round.failed.insert(name.to_owned(), answers::clipped(&why));
                }
                return;
            }
        };

        // A line with only the name of a part means that the part is gone.
        let before = latest.insert(name.to_owned(), Arc::new(parts)).unwrap_or_default();
        let parts = &latest[name];
        for part in before.keys().filter(|part| !parts.contains_key(*part)) {
            out.recorder.node(name, copies::COPY, &json!({ "part": part }));
        }
        for copy in parts.values().filter(|copy| before.get(&copy.part) != Some(copy)) {
            out.recorder.node(name, copies::COPY, copy);
        }
        round.answered.push(name.to_owned());
    }

    /// Ends the round that is under way, if each command has answered or had its time. Returns whether it did.
    fn end_round(&mut self, run: &Run<'_>, nodes: &Nodes, out: &mut Outputs) -> bool {
        self.cancel_overdue_commands(run, nodes, out);
        if !self.running_commands.is_empty() {
            return false;
        }
        let Some(mut round) = self.round.take() else { return false };

        round.answered.sort();
        out.recorder.nemesis(Type::Info, copies::ROUND, &round);
        self.comparison.add(run.now_ns, &round, &self.latest);

        // The run's statistics leave out unconfirmed rounds, and those between scenes.
        if !self.needs_second_round() && round.when != Occasion::Scene {
            if round.when == Occasion::Faults && round.answered.len() > 1 {
                self.facts.rounds_under_faults += 1;
            }
            if self.comparison.has_difference() {
                self.facts.differing_rounds += 1;
            }
        }

        // The pause until the next round grows with the length of the comparison.
        let longest_ns = round.within_us * 1_000 / LIMIT_PER_PAUSE;
        let pause_ns = (run.now_ns - self.begun_ns) / ELAPSED_PER_PAUSE;
        self.next_round_ns = run.now_ns + pause_ns.max(PAUSE_MIN_NS).min(longest_ns);
        true
    }

    /// Cancels the commands whose time is up or whose node is down, and records them as failed.
    fn cancel_overdue_commands(&mut self, run: &Run<'_>, nodes: &Nodes, out: &mut Outputs) {
        let commands = self.running_commands.iter();
        let overdue = commands.filter(|(_, (node, until_ns))| *until_ns <= run.now_ns || !nodes[*node].is_up());

        for (id, node) in Vec::from_iter(overdue.map(|(id, (node, _))| (*id, *node))) {
            self.running_commands.remove(&id);
            out.order_machine_command(CommandId::Copy(id), node, Admin::Cancel);

            let group = run.layout.replicas.groups.iter().find(|group| group.nodes.contains(&node));
            let mut limit_us = group.map_or(0, |group| group.limit_us);
            if self.is_comparing_before_heal() {
                limit_us = limit_us.min(BEFORE_HEAL_NS / 1_000);
            }
            self.record_copy(node, Err(format!("it did not end within {} s", seconds(limit_us))), run, nodes, out);
        }
    }

    /// Whether a comparison at the end is still of use. A test that failed before any fault points to a broken set-up.
    pub(crate) fn compares_at_end(&self, run: &Run<'_>, user_tests: &UserTests) -> bool {
        run.compares_replicas()
            && !self.is_finished
            && !run.phases.is_interrupted
            && !user_tests.has_failed_before_faults()
    }
}

/// Whether a node can be asked for its copy now: it is a reachable member, ready, and not paused.
fn can_print_copy(node: usize, nodes: &Nodes) -> bool {
    nodes.is_reachable_member(node) && nodes[node].stage == Stage::Ready && nodes[node].paused_by.is_none()
}

/// Parses what the command has printed on a node.
fn parse_answer(node: usize, output: &str, run: &Run<'_>, nodes: &Nodes) -> Result<Parts, String> {
    let layout = &run.layout.replicas;
    let group = layout.groups.iter().find(|group| group.nodes.contains(&node)).expect("the node was asked");
    let members = group.nodes.iter().filter(|member| nodes.is_member(**member));
    // `prefix` keeps the parts of different groups apart, and `aliases` maps addresses and host names to nodes.
    let defaults = answers::Defaults {
        members: members.map(|member| run.name(*member).to_owned()).collect(),
        prefix: &group.prefix,
        aliases: &layout.aliases,
    };
    answers::parse(output, &defaults)
}
