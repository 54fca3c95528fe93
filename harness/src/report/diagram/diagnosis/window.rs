//! Finds the node that went wrong in a violation, and the window from its last good observation to its first bad one.

use std::collections::BTreeSet;

use temblor_checkers::steps::Action;
use temblor_checkers::verdict::{Bar, Witness};

use super::super::evidence::OpMeaning;
use super::super::{DiagramInputs, is_fault};
use super::copies::Copies;
use super::loss::brokers;
use super::observation::{Observation, odd_one_out};
use super::observations::{Element, Observations};
use crate::host::text::{clipped, harmless};

/// The greatest width of an element in a sentence, in columns.
const ELEMENT_MAX: usize = 40;

/// Where and when a violation arose.
#[derive(Clone, Debug, Default)]
pub(super) struct Window {
    /// The node that is wrong; `None` if several are, or if only their clients saw it.
    pub node: Option<usize>,
    /// The last op that shows things to be right, if there is one.
    pub last_good: Option<Observation>,
    /// The first op that shows them to be wrong.
    pub first_bad: Observation,
    pub harm_time: HarmTime,
    /// The reply, delivery or exit with which the node may have gone wrong on the spot. For a loss, that is the
    /// acknowledgement.
    pub wrong_output: Option<Observation>,
    /// No fault that began after this time can be the cause, in ns. It is later than `first_bad` if that might have
    /// been mere lag.
    pub certain_ns: u64,
}

/// Where in a window the harm is most likely to have been done.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum HarmTime {
    /// A write or a message is most vulnerable before it has spread.
    Start,
    /// A crash or a wrong reply usually follows its cause closely.
    #[default]
    End,
    /// Only a final check has seen it.
    Anywhere,
}

impl Observation {
    /// A copy that says what the node did with the element, as in `lacked 7`.
    fn with_fact(&self, verb: &str, element: &Element) -> Self {
        let value = clipped(&harmless(&element.value.to_string()), ELEMENT_MAX);
        Self { fact: Some(format!("{verb} {value}")), ..self.clone() }
    }
}

impl Window {
    /// Starts with the witness's first and last step, and narrows that window by rules for each property.
    pub(super) fn find(inputs: DiagramInputs<'_>, observations: &Observations) -> Self {
        let mut window = Self::between_steps(inputs, observations);
        match inputs.property {
            "acknowledged-survives" | "reads-complete" => {
                if let Some(element) = &observations.element {
                    window.narrow_by_element(element);
                }
            }
            "replicas-agree" => window.narrow_by_replicas(inputs.witness, &observations.copies),
            "total-order" | "uniform-total-order" | "gap-free-order" | "one-order" => {
                window.node = odd_one_out(&observations.deliveries);
                window.begin_at_broadcast(inputs);
                window.end_at_odd_delivery(inputs);
            }
            "fifo-order" | "causal-order" => {
                window.end_at_overtaking(inputs);
                window.node = swapping_broker(inputs, observations).or(window.node);
            }
            "agreement" | "uniform-agreement" | "validity" => {
                window.begin_at_broadcast(inputs);
                window.wrong_output = window.first_output(observations).or(window.last_good.clone());
            }
            // The witness of a key, lock or log that stays without service begins with its last success.
            "recovers" if ["unreadable", "unwritable"].contains(&inputs.witness.shape.as_str()) => {}
            // The steps of these show what went wrong, and none shows what was right.
            property if is_self_reported(property) => {
                window.last_good = None;
                window.harm_time = HarmTime::End;
                window.wrong_output = Some(window.first_bad.clone());
            }
            "tests-pass" => window.node = None,
            _ => {
                window.narrow_by_operations(inputs);
                if let Some(read) = window.last_good_read(observations) {
                    window.last_good = Some(read);
                }
            }
        }

        // A node that is alone with its claim about a log entry is likelier to be wrong than the witness's node.
        if let Some(odd) = observations.entries.odd_claim().filter(|odd| odd.node != window.node) {
            window.move_to_odd_claim(odd);
        }

        // A client only passes on what the servers behind it say.
        let DiagramInputs { roster, witness, .. } = inputs;
        let has_backends = (0..roster.nodes.len()).any(|node| roster.is_backend(node));
        if has_backends && super::super::lanes::is_about_requests(witness) {
            window.node = window.node.filter(|node| roster.is_backend(*node));
        }
        window
    }

    /// The window from the first step of the witness to its last.
    fn between_steps(
        DiagramInputs { property, witness, history, .. }: DiagramInputs<'_>,
        observations: &Observations,
    ) -> Self {
        let steps = witness.steps.iter().filter(|step| !is_fault(step));
        // The proof that a watcher has skipped a change may come after the skip.
        let last = if is_about_watches(property) {
            steps.clone().next_back()
        } else {
            steps.clone().max_by_key(|step| step.index)
        };
        let first_bad = last.or(witness.steps.last()).map(Observation::of_step).unwrap_or_default();

        // A violation that only shows after the heal was found by a final check, long after the harm was done.
        let heal_ns = observations.heal_ns.unwrap_or(u64::MAX);
        let first = steps.min_by_key(|step| step.index);
        let last_good =
            first.filter(|step| step.index < first_bad.index && step.time < heal_ns).map(Observation::of_step);
        let harm_time = match last_good {
            _ if first_bad.time < heal_ns => HarmTime::End,
            Some(_) => HarmTime::Start,
            None => HarmTime::Anywhere,
        };

        let node = history.violating_node(witness);
        let is_output = observations.outputs_of(None).any(|output| output.index == first_bad.index);
        let wrong_output = (is_output || harm_time == HarmTime::End).then(|| first_bad.clone());
        Self { node, certain_ns: first_bad.time, last_good, first_bad, harm_time, wrong_output }
    }

    /// The wrong node's first output in the window, which is where it should have delivered a message.
    fn first_output(&self, observations: &Observations) -> Option<Observation> {
        let begin = self.last_good.as_ref()?.index;
        let output = observations.outputs_of(self.node).find(|output| output.index > begin)?;
        Some(Observation { index: output.index, time: output.time, node: Some(output.node), fact: None })
    }

    /// The window of a divergence begins at the last comparison that the odd copy passed.
    fn narrow_by_replicas(&mut self, witness: &Witness, copies: &Copies) {
        if witness.shape == "diverged" {
            self.node = copies.odd_node();
            self.first_bad.node = self.node;
            self.first_bad.fact = Some("had a different copy from its peers".to_owned());
        }
        // Copies with different members can have the same state to the end.
        self.last_good = copies.last_agreement(self.node).filter(|_| witness.shape != "members");
        self.harm_time = HarmTime::Anywhere;
        self.wrong_output = None;
    }

    /// The checker has believed the one node that disagrees with all others, so the witness is about an innocent one.
    fn move_to_odd_claim(&mut self, odd: Observation) {
        self.node = odd.node;
        self.last_good = None;
        self.certain_ns = odd.time;
        self.harm_time = HarmTime::End;
        self.wrong_output = Some(odd.clone());
        self.first_bad = odd;
    }

    /// Narrows the window to the request that does not fit, and the last one that had ended before it.
    fn narrow_by_operations(&mut self, DiagramInputs { witness, history, .. }: DiagramInputs<'_>) {
        let operations = &witness.bars;
        let wrong = operations.iter().filter(|operation| operation.is_wrong).max_by_key(|operation| operation.end_ns);
        let Some(wrong) = wrong else { return };
        let Some(end_ns) = wrong.end_ns else { return };
        let observation = |operation: &Bar, time| {
            let step = witness.steps.iter().rfind(|step| operation.lines.contains(&step.index));
            let index = step.map(|step| step.index).or(operation.lines.last().copied()).unwrap_or(0);
            Observation { index, time, node: None, fact: None }
        };

        let earlier = operations.iter().filter(|operation| operation.end_ns.is_some_and(|ns| ns < wrong.begin_ns));
        self.last_good = earlier
            .max_by_key(|operation| operation.begin_ns)
            .map(|operation| observation(operation, operation.begin_ns));
        self.first_bad = observation(wrong, end_ns);
        self.certain_ns = end_ns;
        self.wrong_output = Some(self.first_bad.clone());
        self.node = history.nodes.iter().position(|name| *name == wrong.node);
        self.harm_time = if self.last_good.is_some() { HarmTime::Start } else { HarmTime::End };
    }

    /// The wrong node's previous read of the register that it has misread, if that is in the window and gave another
    /// value.
    fn last_good_read(&self, observations: &Observations) -> Option<Observation> {
        let mut outputs = observations.outputs_of(self.node).rev();
        let (key, wrong_value) = outputs.find(|output| output.index == self.first_bad.index)?.read?;
        let previous = outputs.find(|output| output.read.is_some_and(|(read_key, _)| read_key == key))?;

        let is_informative =
            previous.index > self.last_good.as_ref()?.index && previous.read != Some((key, wrong_value));
        let fact = Some(format!("served a read of key {key}"));
        is_informative.then_some(Observation {
            index: previous.index,
            time: previous.time,
            node: Some(previous.node),
            fact,
        })
    }

    /// Narrows the window of a lost element by the reads or dequeues during the run.
    fn narrow_by_element(&mut self, element: &Element) {
        self.harm_time = HarmTime::Start;
        self.last_good = Some(element.acknowledged.with_fact("acknowledged", element));
        self.wrong_output = self.last_good.clone();
        self.node = element.acknowledged.node;
        if let Some(dequeue) = &element.overtaken {
            self.first_bad = dequeue.with_fact("returned a later element than", element);
        }

        // Among the nodes that end without the element, find the last read that had it, and the next one that didn't.
        let lacking = Vec::from_iter(element.reads.iter().filter(|(_, reads)| reads.first_absent.is_some()));
        let reads_without = lacking.iter().filter_map(|(_, reads)| reads.first_absent.as_ref());
        let reads_with = Vec::from_iter(lacking.iter().filter_map(|(_, reads)| reads.last_present.as_ref()));
        let last_present = reads_with.iter().max_by_key(|read| read.time);
        let since_ns = last_present.map_or(0, |read| read.time);
        let Some(first_absent) = reads_without.filter(|read| read.time >= since_ns).min_by_key(|read| read.time) else {
            return;
        };
        self.first_bad = first_absent.with_fact("lacked", element);

        // An element that never reached all nodes was at risk from the start, however long some of them still showed
        // it.
        let was_only_at_origin = reads_with.iter().all(|read| read.node == element.acknowledged.node);
        let has_missed_a_node = lacking.iter().any(|(_, reads)| {
            reads.last_present.is_none() && reads.first_absent.as_ref().is_some_and(|read| read.time < since_ns)
        });
        if lacking.len() > 1 && (was_only_at_origin || has_missed_a_node) {
            return;
        }

        // The element had spread, so it was lost between those two reads.
        self.node = if let [(node, _)] = lacking[..] { Some(*node) } else { None };
        self.wrong_output = Some(first_absent.clone());
        if let Some(read) = last_present {
            self.last_good = Some(read.with_fact("had", element));
            self.certain_ns = first_absent.time;
        }
    }

    /// A delivery in the wrong order is no good observation, so the window begins where the first message was sent.
    fn begin_at_broadcast(&mut self, DiagramInputs { history, .. }: DiagramInputs<'_>) {
        let broadcast = history.ops().iter().find_map(|op| match op.what {
            OpMeaning::Broadcast(message) => Some((op, message)),
            _ => None,
        });
        if let Some((op, message)) = broadcast {
            let fact = Some(format!("broadcast m{message}"));
            self.last_good = Some(Observation { index: op.index, time: op.time, node: op.node, fact });
            self.harm_time = HarmTime::Start;
        }
    }

    /// The witness of a total order may end with a correct node, but the harm shows in the first delivery of the odd
    /// one.
    fn end_at_odd_delivery(&mut self, DiagramInputs { witness, history, .. }: DiagramInputs<'_>) {
        let name = self.node.and_then(|node| history.nodes.get(node));
        let own_steps = witness.steps.iter().filter(|step| Some(&step.process) == name);
        let deliveries = own_steps.filter(|step| matches!(step.action, Action::Delivers(_)));
        if let Some(step) = deliveries.min_by_key(|step| step.index) {
            self.first_bad = Observation::of_step(step);
            self.wrong_output = Some(self.first_bad.clone());
            if self.last_good.take_if(|good| good.index >= step.index).is_some() {
                self.harm_time = HarmTime::End;
            }
        }
    }

    /// The witness of an order goes on until the overtaken message arrives, but the harm shows when it is overtaken.
    fn end_at_overtaking(&mut self, DiagramInputs { witness, .. }: DiagramInputs<'_>) {
        let last_broadcast = witness.steps.iter().rposition(|step| matches!(step.action, Action::Broadcasts(_)));
        let later = &witness.steps[last_broadcast.unwrap_or(0)..];
        let mut own_steps = later.iter().filter(|step| Some(&step.process) == witness.node.as_ref());
        if let Some(step) = own_steps.find(|step| matches!(step.action, Action::Delivers(_)))
            && self.last_good.as_ref().is_some_and(|good| good.index < step.index)
        {
            self.first_bad = Observation::of_step(step);
            self.wrong_output = Some(self.first_bad.clone());
            self.harm_time = HarmTime::Start;
            self.certain_ns = step.time;
        }
    }
}

/// The only broker, if it has probably swapped two messages: no receiver got them in the right order.
fn swapping_broker(
    DiagramInputs { witness, roster, .. }: DiagramInputs<'_>,
    observations: &Observations,
) -> Option<usize> {
    let brokers = brokers(roster, &observations.messages);
    let orders =
        BTreeSet::from_iter(observations.deliveries.values().filter(|order| order.len() == witness.messages.len()));
    let is_shared = witness.shape == "swap" && orders.len() <= 1 && observations.deliveries.len() > 1;
    brokers.first().copied().filter(|_| is_shared && brokers.len() == 1)
}

pub(super) fn is_about_watches(property: &str) -> bool {
    property.starts_with("watch-")
}

/// Whether a node reports a violation of this property by itself, without being asked.
pub(super) fn is_self_reported(property: &str) -> bool {
    ["survives", "recovers", "assertions-hold"].contains(&property)
}
