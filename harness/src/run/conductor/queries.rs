//! What an executor may ask about a run, while it goes on and once it is over.

use std::ops::Range;
use std::sync::Arc;

use serde_json::Value;

use super::Conductor;
use crate::run::coverage::behaviours::Observed;
use crate::run::nodes::Nodes;
use crate::run::nodes::outputs::with_group;
use crate::run::phases::Phase;
use crate::run::state::Run;
use crate::run::user_tests::suite::Control;
use crate::store::record::facts::{ReachedFacts, RunFacts, ScriptedFaults};
use crate::systems::daemons::Description;
use crate::systems::daemons::test_commands::TestLayout;
use crate::testbed::disk::served::Progress;

impl<'a> Conductor<'a> {
    /// The time, the settings and the phase.
    pub(crate) fn run(&self) -> &Run<'a> {
        &self.run
    }

    pub(crate) fn nodes(&self) -> &Nodes {
        &self.nodes
    }

    /// Adds a `group` to a node's claim to lead, for the history. Each role other than the first holds its own
    /// elections, and the checker compares terms only within a group.
    pub(crate) fn claim_of(&self, node: usize, claim: Value) -> Value {
        with_group(node, claim, &self.run, &self.suite)
    }

    /// The members that should be ready, and are not.
    pub(crate) fn unready_nodes(&self) -> Vec<usize> {
        self.nodes.unready_nodes(&self.run)
    }

    /// Whether the executor has to report packets, for the steps or for an entry of the plan.
    pub(crate) fn tracks_bursts(&self) -> bool {
        self.run.records_steps() || self.triggers.awaits_packets()
    }

    /// The test whose execution has this id.
    pub(crate) fn test_of(&self, id: u32) -> Option<&TestLayout> {
        self.user_tests.test_of(id)
    }

    pub(crate) fn control(&self) -> Option<Arc<Control>> {
        self.suite.control.clone()
    }

    /// How much unsynced data survives if the suite kills a server now, in ppm; `None` if that is a plain kill.
    pub(crate) fn keep_ppm_after_kill(&self) -> Option<u32> {
        self.suite.keep_ppm_after_kill(&self.run)
    }

    /// The node that a name in the plan now means, if the number of begun scenes is in `scenes` and the final heal has
    /// not begun.
    pub(crate) fn node_in_scenes(&self, name: &str, scenes: &Range<usize>) -> Option<usize> {
        (scenes.contains(&self.run.phases.scenes.begun) && !self.run.phases.has_heal_begun)
            .then(|| self.nodes.resolve_name(name, &self.run))
    }

    /// The progress of a closed loop, with which this node's disk labels its crash points.
    pub(crate) fn progress(&self, node: usize) -> Progress {
        self.requests.loop_progress(node, self.input_count(), &self.run, &self.nodes, &self.nemesis)
    }

    /// The number of ops so far.
    pub(crate) fn ops(&self) -> u64 {
        self.out.recorder.ops()
    }

    /// Whether the run is over.
    pub fn is_over(&self) -> bool {
        matches!(self.run.phases.current, Phase::Over)
    }

    pub(crate) fn is_aborted(&self) -> bool {
        self.report.aborted
    }

    /// A note if the SDK wrote nothing, or evaluated no `always` assertion.
    pub(crate) fn notes_on_sdk(&self) -> Option<String> {
        self.user_tests.notes_on_sdk(&self.run)
    }

    /// The scripted faults and the length of the main phase, for `run.json`.
    pub(crate) fn scripted_facts(&self) -> ScriptedFaults {
        // `run_time_ns(0)` is the run's time at which the plan's clock reads 0.
        let length_us = self.user_tests.heal_begun_ns().saturating_sub(self.run.run_time_ns(0)) / 1_000;
        ScriptedFaults { faults: self.scripts.accepted_faults().to_vec(), length_us }
    }

    /// The facts of `run.json` that the conductor knows. What the system declares is listed even if it never happened.
    pub(crate) fn facts(&self, description: Option<&Description>) -> RunFacts {
        let mut reached = ReachedFacts {
            exits: Some(self.nodes.exit_count()).filter(|exits| *exits > 0),
            elections: (!self.nodes.leaders.is_empty()).then_some(self.reached.elections),
            background: self.background.success_counts(&self.run.layout),
            copies: self.run.compares_replicas().then_some(self.replicas.facts),
            logged_errors: self.nodes.all_logged_errors(),
            roles: self.out.recorder.hits.by_role(self.run.task.header),
            ..self.reached.facts(description)
        };
        self.user_tests.add_reached(&mut reached);

        RunFacts {
            reached: Some(reached),
            off_target_faults: [&self.triggers.untriggered[..], &self.coverage.incomplete[..]].concat(),
            leaders_at_faults: self.coverage.leaders.clone(),
            unsent_requests: self.requests.waiting().dropped_count as u64,
            skipped_faults: self.nemesis.skipped_faults(),
            stops: self.nodes.listed_excused_exits(),
            ..RunFacts::default()
        }
    }

    /// What a real system has shown to a search.
    pub(crate) fn observed(&self) -> Observed {
        Observed {
            has_mistake: self.user_tests.has_failed_before_faults() || self.replicas.has_never_agreed,
            has_unread_writes: self.requests.has_unread_writes(&self.run),
            tests: self.user_tests.passed_cases().clone(),
            assertions: self.user_tests.checked_assertions().clone(),
            connections: self.connections.kinds(&self.run.layout),
            met_data: self.connections.faults_that_hit_data.clone(),
            ..self.coverage.collected(&self.run, &self.out)
        }
    }
}
