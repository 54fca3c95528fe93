//! Plants one defect, such as a lost or repeated delivery, in a correct execution. The oracle decides whether it breaks
//! a promise.

use super::execution::{Action, Execution, Message, Step};
use super::setup::{Rng, Setup};

/// The ways in which a buggy system could differ from a correct one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Defect {
    /// One node never delivers a message.
    Lost,
    /// No node delivers a message.
    LostEverywhere,
    /// A delivery comes after the node's next one.
    Swapped,
    /// A delivery comes after all others of its node, so its effects overtake it.
    Overtaken,
    /// A node delivers a message twice.
    Repeated,
    /// A node delivers a message that nobody sent.
    Invented,
    /// A node delivers nothing from some step on.
    StopsDelivering,
    /// A node claims a term that is taken.
    SecondLeader,
}

impl Defect {
    /// Plants a defect at a random step, so before, at or after a restart. Returns `None` if no step is suitable.
    pub(crate) fn plant(execution: &mut Execution, setup: &Setup, rng: &mut Rng) -> Option<Self> {
        if setup.is_election() {
            return plant_second_leader(&mut execution.steps, rng);
        }

        let steps = &mut execution.steps;
        let node = draw_victim(steps, setup, rng)?;
        let deliveries = Vec::from_iter((0..steps.len()).filter(|at| is_delivery_at(node, steps[*at])));
        let nth = rng.try_pick(0..deliveries.len())?;
        let at = deliveries[nth];
        let target = steps[at];

        let defect = rng.pick(&[
            Self::Lost,
            Self::LostEverywhere,
            Self::Swapped,
            Self::Overtaken,
            Self::Repeated,
            Self::Invented,
            Self::StopsDelivering,
        ]);
        match defect {
            Self::Lost => steps.retain(|step| *step != target),
            Self::LostEverywhere => steps.retain(|step| step.action != target.action),
            Self::Swapped => steps[at..=*deliveries.get(nth + 1)?].rotate_left(1),
            Self::Overtaken => steps[at..=*deliveries.last()?].rotate_left(1),
            Self::Repeated => steps.insert(rng.pick(&deliveries[nth..]) + 1, target),
            Self::Invented => {
                steps.insert(at, Step { node, action: Action::Deliver(execution.messages.len()) });
                execution.messages.push(Message::default());
            }
            Self::StopsDelivering => {
                let rest = steps.split_off(at);
                steps.extend(rest.into_iter().filter(|step| !is_delivery_at(node, *step)));
            }
            Self::SecondLeader => unreachable!("only elections have leaders"),
        }
        Some(defect)
    }
}

/// A receiver, mostly one that gets killed.
fn draw_victim(steps: &[Step], setup: &Setup, rng: &mut Rng) -> Option<usize> {
    let killed = steps.iter().filter(|step| step.action == Action::Kill).flat_map(|step| [step.node; 4]);
    rng.try_pick(setup.nodes().chain(killed).filter(|node| setup.receives(*node)))
}

fn is_delivery_at(node: usize, step: Step) -> bool {
    step.node == node && matches!(step.action, Action::Deliver(_))
}

/// Lets a running node claim a term that is taken, perhaps by one of its own earlier incarnations.
fn plant_second_leader(steps: &mut Vec<Step>, rng: &mut Rng) -> Option<Defect> {
    let claim = rng.try_pick((0..steps.len()).filter(|at| matches!(steps[*at].action, Action::Lead { .. })))?;
    let at = rng.try_pick((claim + 1..steps.len()).filter(|at| steps[*at].action != Action::Kill))?;

    steps.insert(at + 1, Step { node: steps[at].node, action: steps[claim].action });
    Some(Defect::SecondLeader)
}
