//! What temblor sees of an execution: which lines survive, and when they arrive.

use std::fmt;

use super::execution::{Action, Execution, Message, Step};
use super::setup::{EventSource, Rng, Setup};

/// The steps that temblor learns of, in the order in which it does.
pub(super) struct Observation {
    pub steps: Vec<ObservedStep>,
    /// The messages, only for their names.
    pub messages: Vec<Message>,
    /// The time at which the programs get SIGTERM, and empty their buffers.
    pub end: usize,
}

/// A step of the execution that temblor learns of.
#[derive(Clone, Copy, Debug)]
pub(super) struct ObservedStep {
    /// The time of the arrival. Each step of the execution takes one second.
    pub second: usize,
    pub node: usize,
    pub action: Action,
}

impl Observation {
    pub(super) fn new(execution: &Execution, setup: &Setup, rng: &mut Rng) -> Self {
        let capacities = Vec::from_iter(setup.nodes().map(|_| match setup.source {
            EventSource::Adapter | EventSource::Flushed => 1,
            EventSource::Buffered | EventSource::Files => rng.pick(&[1, 2, 3, 5, 100]),
        }));
        let mut buffers = vec![Vec::new(); capacities.len()];
        let mut steps = Vec::new();

        for (second, &Step { node, action }) in execution.steps.iter().enumerate() {
            let buffer = &mut buffers[node];
            if action == Action::Kill {
                buffer.clear();
            }
            if matches!(action, Action::Start | Action::Kill | Action::Request(_) | Action::Acknowledge(_)) {
                steps.push(ObservedStep { second, node, action });
                continue;
            }

            // Even a program that flushes each line can die between an event and its line.
            let next = execution.steps[second + 1..].iter().find(|later| later.node == node);
            let is_last = next.is_some_and(|next| next.action == Action::Kill);
            if is_last && setup.source != EventSource::Adapter && rng.one_in(2) {
                continue;
            }

            buffer.push(action);
            if buffer.len() == capacities[node] {
                steps.extend(buffer.drain(..).map(|action| ObservedStep { second, node, action }));
            }
        }

        let end = execution.steps.len();
        for (node, buffer) in buffers.into_iter().enumerate() {
            steps.extend(buffer.into_iter().map(|action| ObservedStep { second: end, node, action }));
        }
        Self { steps, messages: execution.messages.clone(), end }
    }

    pub(crate) fn at_node(&self, node: usize) -> impl Iterator<Item = ObservedStep> {
        self.steps.iter().copied().filter(move |observed| observed.node == node)
    }

    /// Whether a node is up in the end.
    pub(crate) fn is_correct(&self, node: usize) -> bool {
        self.at_node(node).last().is_some_and(|last| last.action != Action::Kill)
    }
}

impl fmt::Display for Observation {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let last_node = self.steps.iter().map(|observed| observed.node).max().unwrap_or(0);
        for node in 0..=last_node {
            write!(out, "n{}:", node + 1)?;
            for ObservedStep { second, action, .. } in self.at_node(node) {
                write!(out, " {action:?}@{second}")?;
            }
            writeln!(out)?;
        }
        Ok(())
    }
}
