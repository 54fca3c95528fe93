//! Classification: the strongest broadcast models that a history is consistent with, whatever was promised.
//!
//! `none` < `best-effort` < `reliable` < `uniform-reliable`; `reliable` < `fifo` < `causal`; `reliable` < `total`; and
//! `fifo-total`, which is above `causal` and `total` and needs nothing more. This is the hierarchy of the lectures,
//! with the definitions of Hadzilacos and Toueg 1994. Total order is gap-free, so FIFO and total order imply causal
//! order.
//!
//! Best-effort is integrity, validity, and agreement on messages whose senders never crashed. Reliable adds agreement
//! on all other messages, uniform reliable adds uniform agreement, and FIFO adds FIFO order to reliable. If a property
//! is unknown, the result is "at least" the strongest model that was decided.

use super::outcome::JudgedProperty;
use crate::verdict::Judgement;

/// One model: its name, the models that it includes, and the properties that it adds.
struct Model {
    name: &'static str,
    includes: &'static [&'static str],
    adds: &'static [&'static str],
    /// The properties that it adds only for messages whose senders never crashed.
    of_uncrashed_senders: &'static [&'static str],
}

const MODELS: &[Model] = &[
    Model {
        name: "best-effort",
        includes: &[],
        adds: &["no-creation", "no-duplication", "validity"],
        of_uncrashed_senders: &["agreement"],
    },
    Model { name: "reliable", includes: &["best-effort"], adds: &["agreement"], of_uncrashed_senders: &[] },
    Model {
        name: "uniform-reliable",
        includes: &["reliable"],
        adds: &["uniform-agreement"],
        of_uncrashed_senders: &[],
    },
    Model { name: "fifo", includes: &["reliable"], adds: &["fifo-order"], of_uncrashed_senders: &[] },
    Model { name: "causal", includes: &["fifo"], adds: &["causal-order"], of_uncrashed_senders: &[] },
    Model { name: "total", includes: &["reliable"], adds: &["gap-free-order"], of_uncrashed_senders: &[] },
    Model { name: "fifo-total", includes: &["causal", "total"], adds: &[], of_uncrashed_senders: &[] },
];

/// The strongest models that the history is consistent with.
pub(super) fn classification(judged: &[JudgedProperty]) -> Vec<String> {
    let judgements: Vec<(&Model, Judgement)> = MODELS.iter().map(|model| (model, judge_model(model, judged))).collect();
    let holds =
        |name: &str| judgements.iter().any(|(model, judgement)| model.name == name && *judgement == Judgement::Valid);
    let has_stronger_model =
        |name: &str| judgements.iter().any(|(model, _)| model.includes.contains(&name) && holds(model.name));

    let mut strongest: Vec<String> = judgements
        .iter()
        .filter(|(model, _)| holds(model.name) && !has_stronger_model(model.name))
        .map(|(model, _)| model.name.to_owned())
        .collect();
    if strongest.is_empty() {
        strongest.push("none".to_owned());
    }
    if judgements.iter().any(|(_, judgement)| *judgement == Judgement::Unknown) {
        strongest.iter_mut().for_each(|name| *name = format!("at least {name}"));
    }
    strongest
}

/// The worst judgement among the properties that a model adds, and the models that it includes.
fn judge_model(model: &Model, judged: &[JudgedProperty]) -> Judgement {
    let find = |name: &str| {
        judged.iter().find(|judged| judged.verdict.property == name).expect("models ask for checked properties")
    };

    let added = model.adds.iter().map(|name| find(name).overall);
    let added = added.chain(model.of_uncrashed_senders.iter().map(|name| find(name).of_uncrashed_senders));
    let below =
        MODELS.iter().filter(|below| model.includes.contains(&below.name)).map(|below| judge_model(below, judged));
    let worst = added.chain(below).max().unwrap_or(Judgement::Valid);

    // An excused loss breaks no promise, but neither does it show that every message arrived.
    let has_excused_loss = model.adds.iter().chain(model.of_uncrashed_senders).any(|name| find(name).has_excused_loss);
    if has_excused_loss { worst.max(Judgement::Unknown) } else { worst }
}
