//! Compares the replicas' own copies of the data, which can differ even if every client sees correct results.
//!
//! In each round, every node runs the user's command that prints its copy: a state, and perhaps a log position, for
//! each part of the data (such as a shard). A [`Comparison`] repeats rounds until the checker's rules decide it. There
//! are four [`Occasion`]s:
//!
//! - `Start`: before any load. A difference points to a mistake in the set-up.
//! - `Scene`: between two scenes.
//! - `Faults`: just before the heal, to see whether the command can show a difference at all.
//! - `End`: before and after the final writes. These pass the [`DrainResult`] along, which is `None` only at the start.
//!
//! The conductor calls `compare_at_start`, `compare_and_heal`, `compare_before_final_writes` and `compare_at_end`, in
//! that order. Answers arrive at `handle_copy_outcome`, and a timer in `Phase::Comparing` calls `poll_replicas`.
//!
//! At the end, control leaves through `enter_final_writes`, `conclude_run` (the user's final tests, then
//! `compare_at_end` again) or `end_checks` (which ends the run, unless the system has to settle once more).
//!
//! The state of the comparisons is `phases.replicas`, and the user's commands are in `layout.replicas`.

mod answers;
mod exact;
pub(super) mod scenes;

use std::collections::BTreeMap;
use std::sync::Arc;

use serde_json::json;
use temblor_checkers::copies::{self, Comparison, ComparisonEnd, Occasion, Parts, RoundEnd};

use super::closing::DrainResult;
use super::setup::SHOW_FAILURE_AFTER_NS;
use super::{POLL_NS, Phase};
use crate::host::text::seconds;
use crate::run::commands::{Admin, Command};
use crate::run::conductor::Conductor;
use crate::run::lateness::Lateness;
use crate::run::nodes::state::Stage;
use crate::run::outcome::Outcome;
use crate::run::recorder::Type;
use crate::store::event_logs::judges;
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
    comparison: Comparison,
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
    extra_time_until_ns: Option<u64>,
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
    /// Whether the latest round has to be confirmed. While the last writes arrive, even two reads of one node can
    /// differ.
    fn needs_second_round(&self) -> bool {
        self.occasion == Occasion::Faults && !self.is_second_round && self.comparison.has_difference()
    }
}

impl Conductor<'_> {
    pub(in crate::run) fn compares_replicas(&self) -> bool {
        !self.layout.replicas.groups.is_empty() && judges(self.task.header, copies::PROPERTY)
    }

    /// Begins the comparison before any load, or else the tests.
    pub(super) fn compare_at_start(&mut self) {
        if !self.compares_replicas() {
            return self.begin_tests();
        }
        self.begin_comparison(Occasion::Start);
        self.poll_replicas(None);
    }

    /// Whether a comparison at the end is still of use. A test that failed before any fault points to a broken set-up.
    fn compares_at_end(&self) -> bool {
        self.compares_replicas()
            && !self.phases.replicas.is_finished
            && !self.phases.is_interrupted
            && !self.user_tests.has_failed_before_faults()
    }

    /// Begins the final writes. If they replace the keys' values, they would repair a wrong copy, so a comparison comes
    /// first.
    pub(super) fn compare_before_final_writes(&mut self, drain_result: DrainResult) {
        // The heal may have left some faulty nodes down or cut off. A comparison also precedes their return.
        let may_be_repaired = self.final_writes_may_overwrite() || self.will_faulty_nodes_return();
        if !self.compares_at_end() || !may_be_repaired {
            return self.enter_final_writes(drain_result);
        }
        self.phases.replicas.is_before_final_writes = true;
        self.compare_at_end(drain_result);
    }

    /// Whether the comparison before the final writes leaves the verdict to the last one.
    fn may_postpone_verdict(&self) -> bool {
        let Replicas { comparison, is_before_final_writes, .. } = &self.phases.replicas;

        // A final test may repair a stuck node, so with such tests only divergence counts now: different states at the
        // same log position. Otherwise, every violation counts but that of a node that is only behind in the log.
        let is_violated =
            if self.has_final_tests() { comparison.has_diverged() } else { comparison.has_violation_without_lag() };
        *is_before_final_writes && !is_violated
    }

    /// Goes on with the final writes, or without them if they would hide a difference from the last comparison.
    fn postpone_verdict(&mut self, drain_result: DrainResult) {
        self.phases.replicas.is_before_final_writes = false;
        if self.phases.replicas.comparison.has_violation_without_lag() {
            self.report.notes.push("the keys were not written again, because the replicas still differed".to_owned());
            self.conclude_run(drain_result)
        } else {
            self.enter_final_writes(drain_result)
        }
    }

    /// Goes on with the final writes if they have waited for this comparison, or else ends the run.
    fn leave_final_comparison(&mut self, drain_result: DrainResult) {
        if std::mem::take(&mut self.phases.replicas.is_before_final_writes) {
            self.enter_final_writes(drain_result)
        } else {
            self.end_checks(drain_result)
        }
    }

    /// Begins the comparison at the end of the run, or else ends the run.
    pub(super) fn compare_at_end(&mut self, drain_result: DrainResult) {
        if !self.compares_at_end() {
            return self.end_checks(drain_result);
        }
        self.begin_comparison(Occasion::End);
        self.poll_replicas(Some(drain_result));
    }

    /// Compares the copies while a fault is still in force, and then heals. If the user's command shows no difference
    /// even then, it may be reading from the leader instead of the node's own copy.
    pub(super) fn compare_and_heal(&mut self) {
        // Background requests that have only just begun get time to run. `Phase::Main` lasts until the given time.
        if let Some(until_ns) = self.user_tests.background.awaited_until_ns(self.now_ns)
            && !self.phases.is_plan_abandoned()
        {
            self.phases.current = Phase::Main(until_ns);
            return;
        }

        // The first call begins the round. The main phase then polls this function until the round is over.
        if !self.is_comparing_before_heal() {
            // Skip the round if no fault is running, the plan was given up, or the cluster has not yet come up.
            if !self.compares_replicas()
                || self.nemesis.is_idle()
                || self.phases.is_plan_abandoned()
                || self.phases.is_in_first_start()
            {
                return self.begin_heal();
            }
            self.stop_background();
            self.begin_comparison(Occasion::Faults);
            self.begin_round();
        }

        if self.end_round() {
            if !self.phases.replicas.needs_second_round() || self.phases.is_plan_abandoned() {
                return self.begin_heal();
            }
            self.phases.replicas.is_second_round = true;
            self.begin_round();
        }
        self.phases.current = Phase::Main(self.now_ns + POLL_NS);
    }

    pub(super) fn is_comparing_before_heal(&self) -> bool {
        self.phases.replicas.occasion == Occasion::Faults && self.phases.replicas.round.is_some()
    }

    /// Resets the state for a new comparison. Its first round is due at once.
    fn begin_comparison(&mut self, occasion: Occasion) {
        let replicas = &mut self.phases.replicas;
        replicas.comparison = Comparison::default();
        replicas.occasion = occasion;
        replicas.begun_ns = self.now_ns;
        replicas.next_round_ns = self.now_ns;
        replicas.extra_time_until_ns = None;
        replicas.diverged_since_ns = None;
        replicas.round = None;
        replicas.running_commands.clear();
        if matches!(occasion, Occasion::Start | Occasion::End) {
            // This lag is the host's, not a replica's: how long processes wait for a CPU.
            self.start_measuring_lag();
        }
    }

    /// Begins or ends a round when that is due, and acts on the comparison once more rounds can't change its result.
    pub(super) fn poll_replicas(&mut self, drain_result: Option<DrainResult>) {
        if self.phases.replicas.round.is_none() && self.now_ns >= self.phases.replicas.next_round_ns {
            self.begin_round();
        }
        if self.end_round() {
            let Replicas { comparison, extra_time_until_ns, .. } = &self.phases.replicas;
            if comparison.is_decided() {
                // `obstacle` is the reason why the replicas don't agree, if there is one.
                let has_agreed = comparison.obstacle().is_none();
                let has_extra_time = extra_time_until_ns.is_some_and(|until_ns| self.now_ns < until_ns);

                match drain_result {
                    Some(drain_result) if self.may_postpone_verdict() => return self.postpone_verdict(drain_result),
                    // `end_checks` brings the faulty nodes back. `is_finished` stays unset, so they are compared too.
                    Some(drain_result) if has_agreed && self.will_faulty_nodes_return() => {
                        return self.end_checks(drain_result);
                    }
                    _ if has_agreed => return self.end_comparison(drain_result, None),
                    // A busy host may explain the difference. Its lag is reported to `extend_or_end_comparison`.
                    _ if !has_extra_time => return self.await_lag_report(Phase::LagAfterComparison(drain_result)),
                    _ => {}
                }
            }
            self.show_slow_start();
        }
        self.phases.current = Phase::Comparing(self.now_ns + POLL_NS, drain_result);
    }

    /// Ends a comparison without agreement, unless a busy host earns the replicas their time once more.
    pub(super) fn extend_or_end_comparison(&mut self, drain_result: Option<DrainResult>, lag: Lateness) {
        // `within_us` is the time that replicas have to agree, and `lag` is how long processes waited for a CPU.
        let within_ns = self.layout.replicas.within_us * 1_000;
        // Count only the waits of temblor and the nodes, not those of the host's other processes.
        let lag = lag.without_host_wait();
        let is_excused_by_lag = lag.excuses(within_ns);
        if is_excused_by_lag && self.phases.replicas.extra_time_until_ns.is_none() && self.grant_extra_time() {
            self.phases.replicas.extra_time_until_ns = Some(self.now_ns + within_ns);
            return self.poll_replicas(drain_result);
        }
        self.end_comparison(drain_result, is_excused_by_lag.then(|| lag.worst_us()));
    }

    /// Records the end of the first or the final comparison, and moves on. `late_us` is the host's lag, if that excuses
    /// a difference.
    fn end_comparison(&mut self, drain_result: Option<DrainResult>, late_us: Option<u64>) {
        let mut end = ComparisonEnd::default();
        end.when = self.phases.replicas.occasion;
        end.late_us = late_us;
        if late_us.is_some() {
            self.recorder.blame.get_or_insert(Blame::Host);
        }
        self.recorder.nemesis(Type::Info, copies::END, &end);
        let has_agreed = self.phases.replicas.comparison.obstacle().is_none();
        if !has_agreed {
            self.report.notes.push("log: nodes/NODE.replicas.log has all that the command printed".to_owned());
        }

        match (drain_result, late_us) {
            (Some(drain_result), _) => {
                self.phases.replicas.is_finished = true;
                return self.leave_final_comparison(drain_result);
            }
            (None, _) if has_agreed => return self.begin_tests(),
            (None, Some(late_us)) => {
                let reason = "the replicas did not agree before any load, but the host was so busy that this may not be their fault";
                self.recorder.nemesis(Type::Info, "interrupted", &json!({ "reason": reason, "late_us": late_us }));
            }
            (None, None) => self.phases.replicas.has_never_agreed = true,
        }

        // Replicas that differ before any load end the run. `drained` marks that end in the history.
        self.recorder.nemesis(Type::Ok, "drained", &json!({}));
        self.phases.current = Phase::Over;
    }

    /// Shows the user once why the start takes long.
    fn show_slow_start(&mut self) {
        let replicas = &mut self.phases.replicas;
        if replicas.occasion != Occasion::Start
            || replicas.is_slow_start_shown
            || self.now_ns - replicas.begun_ns < SHOW_FAILURE_AFTER_NS
        {
            return;
        }
        replicas.is_slow_start_shown = true;
        if let Some(why) = replicas.comparison.obstacle() {
            self.outbox.push(Command::ShowProgress(format!("the replicas don't agree yet: {why}")));
        }
    }

    /// Whether a node can be asked for its copy now: it is a reachable member, ready, and not paused.
    fn can_print_copy(&self, node: usize) -> bool {
        self.cluster().is_reachable_member(node)
            && self.nodes[node].stage == Stage::Ready
            && self.nodes[node].paused_by.is_none()
    }

    /// Starts the command on each node that can be asked for its copy.
    fn begin_round(&mut self) {
        let mut round = RoundEnd::default();
        round.when = self.phases.replicas.occasion;
        round.within_us = self.layout.replicas.within_us;

        let longest_ns = if round.when == Occasion::Faults { BEFORE_HEAL_NS } else { u64::MAX };
        // A group is the nodes that run the same command, which may take `limit_us`.
        let groups = self.layout.replicas.groups.iter();
        let nodes = groups.flat_map(|group| group.nodes.iter().map(|node| (*node, group.limit_us * 1_000)));
        for (node, limit_ns) in Vec::from_iter(nodes.filter(|(node, _)| self.can_print_copy(*node))) {
            let replicas = &mut self.phases.replicas;
            replicas.command_count += 1;
            replicas.running_commands.insert(replicas.command_count, (node, self.now_ns + limit_ns.min(longest_ns)));
            let job = CommandId::Copy(replicas.command_count);
            self.order_machine_command(job, node, Admin::PrintCopy);
        }
        self.phases.replicas.round = Some(round);
    }

    /// Handles the outcome of a command, unless its time is over.
    pub(in crate::run) fn handle_copy_outcome(&mut self, id: u32, outcome: &Outcome) {
        let Some((node, _)) = self.phases.replicas.running_commands.remove(&id) else { return };
        let answer = match (outcome.failure(), outcome) {
            (None, Outcome::Ran { output, .. }) => self.parse_answer(node, output),
            (why, _) => Err(why.unwrap_or_default()),
        };
        self.record_copy(node, answer);
    }

    /// Parses what the command has printed on a node.
    fn parse_answer(&self, node: usize, output: &str) -> Result<Parts, String> {
        let layout = &self.layout.replicas;
        let group = layout.groups.iter().find(|group| group.nodes.contains(&node)).expect("the node was asked");
        let members = group.nodes.iter().filter(|member| self.cluster().is_member(**member));
        // `prefix` keeps the parts of different groups apart, and `aliases` maps addresses and host names to nodes.
        let defaults = answers::Defaults {
            members: members.map(|member| self.name(*member).to_owned()).collect(),
            prefix: &group.prefix,
            aliases: &layout.aliases,
        };
        answers::parse(output, &defaults)
    }

    /// Records the lines of an answer that have changed.
    fn record_copy(&mut self, node: usize, answer: Result<Parts, String>) {
        let name = self.name(node);
        let has_disk_fault = self.excusing_disk_fault(node).is_some();
        let is_available = self.can_print_copy(node);
        let Replicas { latest, round: Some(round), .. } = &mut self.phases.replicas else { return };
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
            self.recorder.node(name, copies::COPY, &json!({ "part": part }));
        }
        for copy in parts.values().filter(|copy| before.get(&copy.part) != Some(copy)) {
            self.recorder.node(name, copies::COPY, copy);
        }
        round.answered.push(name.to_owned());
    }

    /// Ends the round that is under way, if each command has answered or had its time. Returns whether it did.
    fn end_round(&mut self) -> bool {
        self.cancel_overdue_commands();
        let replicas = &mut self.phases.replicas;
        if !replicas.running_commands.is_empty() {
            return false;
        }
        let Some(mut round) = replicas.round.take() else { return false };

        round.answered.sort();
        self.recorder.nemesis(Type::Info, copies::ROUND, &round);
        replicas.comparison.add(self.now_ns, &round, &replicas.latest);

        // The run's statistics leave out unconfirmed rounds, and those between scenes.
        if !replicas.needs_second_round() && round.when != Occasion::Scene {
            if round.when == Occasion::Faults && round.answered.len() > 1 {
                replicas.facts.rounds_under_faults += 1;
            }
            if replicas.comparison.has_difference() {
                replicas.facts.differing_rounds += 1;
            }
        }

        // The pause until the next round grows with the length of the comparison.
        let longest_ns = round.within_us * 1_000 / LIMIT_PER_PAUSE;
        let pause_ns = (self.now_ns - replicas.begun_ns) / ELAPSED_PER_PAUSE;
        replicas.next_round_ns = self.now_ns + pause_ns.max(PAUSE_MIN_NS).min(longest_ns);
        true
    }

    /// Cancels the commands whose time is up or whose node is down, and records them as failed.
    fn cancel_overdue_commands(&mut self) {
        let commands = self.phases.replicas.running_commands.iter();
        let overdue = commands.filter(|(_, (node, until_ns))| *until_ns <= self.now_ns || !self.nodes[*node].is_up());

        for (id, node) in Vec::from_iter(overdue.map(|(id, (node, _))| (*id, *node))) {
            self.phases.replicas.running_commands.remove(&id);
            self.order_machine_command(CommandId::Copy(id), node, Admin::Cancel);

            let group = self.layout.replicas.groups.iter().find(|group| group.nodes.contains(&node));
            let mut limit_us = group.map_or(0, |group| group.limit_us);
            if self.is_comparing_before_heal() {
                limit_us = limit_us.min(BEFORE_HEAL_NS / 1_000);
            }
            self.record_copy(node, Err(format!("it did not end within {} s", seconds(limit_us))));
        }
    }
}
