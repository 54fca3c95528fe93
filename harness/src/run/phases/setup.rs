//! The order of the start: a role starts when those before it are ready, and its set-up steps run when it has started.

use std::collections::{BTreeMap, BTreeSet};

use temblor_checkers::status::ProcessStatus;

use super::Phase;
use crate::host::text::seconds;
use crate::run::commands::Command;
use crate::run::conductor::Conductor;
use crate::run::nodes::state::Stage;
use crate::run::order::{Admin, Outcome};
use crate::testbed::machines::control::JobId;

/// The pause between two attempts, in ns.
pub(in crate::run) const RETRY_NS: u64 = 200_000_000;

/// After failing for so long, a step or a check shows why, in ns.
pub(super) const TOLD_NS: u64 = 3_000_000_000;

/// The most that a role in `after-start` is ahead, in ns. An engine takes a moment for each container, and some programs rely on that.
const HEAD_START_NS: u64 = 1_000_000_000;

/// The progress of the start.
#[derive(Debug, Default)]
pub(in crate::run) struct Startup {
    /// The roles that have been started.
    started: BTreeSet<usize>,
    /// Their nodes that wait for their turn.
    waiting: BTreeSet<usize>,
    /// The set-up steps that have succeeded, by their positions in the layout.
    done: BTreeSet<usize>,
    /// Those that are being tried; a role has one at a time.
    tried: BTreeMap<usize, Trial>,
    /// When a role last started or a step last succeeded, in ns. The nodes' time to get ready begins then.
    pub progress_ns: u64,
}

#[derive(Debug)]
struct Trial {
    begun_ns: u64,
    /// When the next attempt is due, in ns; `None` while one is running.
    retry_ns: Option<u64>,
    /// How the last one ended.
    failure: Option<String>,
    is_told: bool,
}

impl Conductor<'_> {
    /// Starts the roles and the steps whose time has come, and sets the deadline for what is awaited then.
    pub(in crate::run) fn advance_start(&mut self) {
        self.follow_first_start();
        let is_starting = matches!(self.phases.current, Phase::Starting(_));
        if !is_starting && (!self.phases.is_in_first_start() || self.is_over()) {
            return;
        }
        for role in 0..self.layout.roles.len() {
            let is_due = self.layout.roles[role].after.iter().all(|before| self.is_set_up(*before))
                && self.layout.roles[role].after_start.iter().all(|before| self.is_ahead(*before));
            if is_due && self.phases.startup.started.insert(role) {
                let members = Vec::from_iter(
                    self.layout.roles[role].nodes.iter().filter(|node| self.cluster().is_member(**node)),
                );
                self.phases.startup.waiting.extend(members);
            }
        }
        for node in Vec::from_iter(self.phases.startup.waiting.iter().copied().filter(|node| self.has_turn(*node))) {
            self.phases.startup.waiting.remove(&node);
            self.phases.startup.progress_ns = self.now_ns;
            self.begin_life(node);
            let role = self.layout.role_of(node);
            if self.layout.roles.iter().any(|later| later.after_start.contains(&role)) {
                self.job_timers.set(JobId::Readiness(role as u32), self.now_ns + HEAD_START_NS);
            }
        }
        self.phases.startup.started.clone().into_iter().for_each(|role| self.try_next_step(role));
        if !is_starting {
            return;
        }
        let ready_ns = self.task.init_timeout_us.saturating_mul(1_000);
        let steps = self
            .phases
            .startup
            .tried
            .iter()
            .map(|(step, trial)| trial.begun_ns.saturating_add(self.limit_us(*step) * 1_000));
        self.phases.current =
            Phase::Starting(steps.min().unwrap_or(self.phases.startup.progress_ns.saturating_add(ready_ns)));
    }

    /// Gives everything that is awaited its time again.
    pub(super) fn prolong_start(&mut self) {
        self.phases.startup.progress_ns = self.now_ns;
        self.phases.startup.tried.values_mut().for_each(|trial| trial.begun_ns = self.now_ns);
        self.phases.current = Phase::Starting(self.now_ns);
        self.advance_start();
    }

    /// Whether every member is ready, and every step has succeeded.
    pub(super) fn has_started(&self) -> bool {
        (0..self.layout.roles.len()).all(|role| self.is_set_up(role))
    }

    /// Whether a step is being tried.
    pub(super) fn is_setting_up(&self) -> bool {
        !self.phases.startup.tried.is_empty()
    }

    /// Handles the outcome of an attempt.
    pub(in crate::run) fn attempted(&mut self, step: usize, outcome: &Outcome) {
        let Some(trial) = self.phases.startup.tried.get_mut(&step) else { return };
        trial.failure = failure(outcome);
        if let Some(why) = &trial.failure {
            if self.now_ns - trial.begun_ns > TOLD_NS && !std::mem::replace(&mut trial.is_told, true) {
                let (number, node) = (self.layout.setup[step].step + 1, self.layout.setup[step].node);
                self.orders.push(Command::News(format!(
                    "setup step {number} on {} is still failing with {why}",
                    self.task.plan.nodes[node]
                )));
            }
            trial.retry_ns = Some(self.now_ns + RETRY_NS);
            self.job_timers.set(JobId::SetUp(step), self.now_ns + RETRY_NS);
        } else {
            self.phases.startup.tried.remove(&step);
            self.phases.startup.done.insert(step);
            self.phases.startup.progress_ns = self.now_ns;
        }
    }

    /// Tries the steps again whose machine has ended while they ran.
    pub(in crate::run) fn retry_steps_of(&mut self, node: usize) {
        let steps = Vec::from_iter(
            self.phases.startup.tried.keys().copied().filter(|step| self.layout.setup[*step].node == node),
        );
        for step in steps {
            self.attempted(step, &Outcome::Refused("its machine has ended".to_owned()));
        }
    }

    /// The node of the step whose time ended first, and what became of that step.
    pub(super) fn failed_step(&mut self, spans: u64) -> Option<(usize, String)> {
        let end_ns = |(step, trial): &(&usize, &Trial)| trial.begun_ns.saturating_add(self.limit_us(**step) * 1_000);
        let (step, trial) = self.phases.startup.tried.iter().min_by_key(end_ns)?;
        let (within, step) = (seconds(spans * self.limit_us(*step)), &self.layout.setup[*step]);
        let (node, number) = (step.node, step.step + 1);
        let last =
            trial.failure.as_ref().map_or("it was still running".to_owned(), |why| format!("it ended with {why}"));
        self.report
            .notes
            .extend(trial.failure.is_some().then(|| format!("log: nodes/{}.setup-{number}.log", self.name(node))));
        Some((node, format!("did not complete set-up step {number} within {within} s; {last}")))
    }

    fn has_turn(&self, node: usize) -> bool {
        let role = &self.layout.roles[self.layout.role_of(node)];
        let mut before = role.nodes.iter().filter(|other| **other < node && self.cluster().is_member(**other));
        !role.in_turn || before.all(|other| self.nodes[*other].stage == Stage::Ready)
    }

    /// Whether the nodes of a role have had their head start, or don't need it.
    fn is_ahead(&self, role: usize) -> bool {
        let members = self.layout.roles[role].nodes.iter().filter(|node| self.cluster().is_member(**node));
        members.map(|node| &self.nodes[*node]).all(|node| match node.incarnation {
            0 => false,
            1 => node.stage == Stage::Ready || node.started_ns + HEAD_START_NS <= self.now_ns,
            _ => true,
        })
    }

    fn is_set_up(&self, role: usize) -> bool {
        let mut members = self.layout.roles[role].nodes.iter().filter(|node| self.cluster().is_member(**node));
        members.all(|node| self.nodes[*node].stage == Stage::Ready) && self.next_step(role).is_none()
    }

    fn next_step(&self, role: usize) -> Option<usize> {
        (0..self.layout.setup.len())
            .find(|at| self.layout.setup[*at].role == role && !self.phases.startup.done.contains(at))
    }

    /// A machine takes the command once its daemons have started.
    fn try_next_step(&mut self, role: usize) {
        let is_waiting = self.layout.roles[role].nodes.iter().any(|node| self.phases.startup.waiting.contains(node));
        let Some(at) = self.next_step(role).filter(|_| !is_waiting) else { return };
        let (now_ns, step) = (self.now_ns, &self.layout.setup[at]);
        if !self.phases.startup.tried.contains_key(&at)
            && step.awaits.iter().any(|node| self.nodes[*node].stage != Stage::Ready)
        {
            return;
        }
        let trial = self.phases.startup.tried.entry(at).or_insert(Trial {
            begun_ns: now_ns,
            retry_ns: Some(0),
            failure: None,
            is_told: false,
        });
        if trial.retry_ns.take_if(|retry_ns| *retry_ns <= now_ns).is_some() {
            self.order_job(JobId::SetUp(at), step.node, Admin::SetUp(step.step));
        }
    }

    fn limit_us(&self, step: usize) -> u64 {
        self.layout.setup[step].limit_us.unwrap_or(self.task.init_timeout_us)
    }
}

/// How a command has failed, if it has.
pub(in crate::run) fn failure(outcome: &Outcome) -> Option<String> {
    match outcome {
        Outcome::Ran { status, .. } if ProcessStatus::parse(status).is_success() => None,
        Outcome::Ran { status, output } => match output.lines().next_back() {
            Some(line) => Some(format!("{status}: {line}")),
            None => Some(status.clone()),
        },
        Outcome::Refused(why) => Some(format!("an error: {why}")),
        Outcome::Done(_) | Outcome::Terminated { .. } => unreachable!("a command has no such outcome"),
    }
}
