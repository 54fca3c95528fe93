//! Random histories, each kind aimed at a rule of the search: the rules hardly ever matter where everything is equally likely.
//!
//! A history is a run of a correct object in which some answers were then falsified.

use temblor_checkers::linearizability::operation::{Action, NEVER, Object, TimedOperation, renumber};

use crate::linearizability::dice::Dice;

/// What a kind of histories is like. Chances are in percent.
#[derive(Clone, Copy)]
pub(super) struct Aim {
    pub name: &'static str,
    pub operations: u32,
    pub clients: u32,
    /// How many different values are written; 0 for a new one each time.
    pub values: u32,
    pub lost: u32,
    pub false_answers: u32,
    /// How likely reads, writes, compare-and-set and appends are, in this order.
    pub mix: [u32; 4],
    /// Whether a compare-and-set that fails says so.
    pub refusals: bool,
    /// How often an operation is open while others begin and end.
    pub patience: u32,
    /// What is written to texts.
    pub words: [&'static str; 5],
}

const ANY: Aim = Aim {
    name: "anything",
    operations: 7,
    clients: 4,
    values: 3,
    lost: 15,
    false_answers: 10,
    mix: [4, 3, 3, 0],
    refusals: true,
    patience: 50,
    // Ambiguous when they are put together.
    words: ["", "a", "b", "ab", "ba"],
};
/// These need no search.
const UNIQUE: Aim = Aim { values: 0, refusals: false, mix: [4, 3, 3, 0], ..ANY };
/// Elements of a list: each begins with what none has elsewhere.
const ELEMENTS: [&str; 5] = ["", "xa", "xb", "xab", "x"];

pub(super) const AIMS: [Aim; 23] = [
    ANY,
    Aim { name: "equal writes", values: 1, mix: [3, 6, 1, 0], ..ANY },
    Aim { name: "two values, many writes", values: 2, mix: [3, 6, 0, 0], lost: 5, patience: 80, ..ANY },
    Aim { name: "unique values", values: 0, mix: [5, 5, 0, 0], refusals: false, ..ANY },
    Aim { name: "unique values, compared", values: 0, mix: [4, 3, 4, 0], ..ANY },
    Aim { name: "unique chains", mix: [3, 1, 6, 0], lost: 25, patience: 70, ..UNIQUE },
    Aim { name: "unique values, most are lost", lost: 50, operations: 8, mix: [5, 2, 4, 0], ..UNIQUE },
    Aim { name: "unique values, all at once", clients: 7, patience: 95, lost: 5, ..UNIQUE },
    Aim { name: "unique values, many false answers", false_answers: 30, ..UNIQUE },
    Aim { name: "a value or two written twice", values: 8, operations: 8, ..UNIQUE },
    Aim { name: "most are lost", lost: 60, values: 2, operations: 8, mix: [5, 2, 4, 0], ..ANY },
    Aim { name: "lost writes, seen late", lost: 40, values: 2, mix: [6, 4, 0, 0], patience: 20, ..ANY },
    Aim { name: "chains", mix: [2, 1, 7, 0], refusals: false, lost: 25, patience: 70, ..ANY },
    Aim { name: "refused chains", mix: [2, 1, 7, 0], lost: 25, patience: 70, ..ANY },
    Aim { name: "all at once", clients: 7, patience: 95, lost: 5, ..ANY },
    Aim { name: "hardly at once", clients: 2, patience: 20, false_answers: 20, ..ANY },
    Aim { name: "long", operations: 9, clients: 3, values: 2, patience: 40, ..ANY },
    Aim { name: "texts", mix: [4, 2, 0, 4], ..ANY },
    Aim { name: "equal appends", mix: [4, 1, 0, 6], values: 1, patience: 80, ..ANY },
    Aim { name: "lost appends", mix: [4, 1, 0, 5], lost: 40, values: 2, ..ANY },
    Aim { name: "lists", mix: [5, 0, 0, 4], values: 4, words: ELEMENTS, ..ANY },
    Aim { name: "lists that are written", mix: [5, 1, 0, 4], values: 3, words: ELEMENTS, lost: 30, ..ANY },
    Aim { name: "appends over writes", mix: [3, 5, 0, 4], values: 2, patience: 85, lost: 5, ..ANY },
];

/// A history of this kind.
pub(super) fn history(aim: &Aim, dice: &mut Dice) -> (Object, Vec<TimedOperation>) {
    let is_text = aim.mix[3] > 0;
    let mut run =
        Run { object: if is_text { Content::Text(String::new()) } else { Content::Value(0) }, texts: Vec::new() };
    if is_text {
        run.texts = aim.words.iter().map(|word| (*word).to_owned()).collect();
    }
    let count = 1 + dice.below(aim.operations);
    let mut operations: Vec<TimedOperation> = Vec::new();
    // By client: its operation, and whether that has taken effect.
    let mut open: Vec<Option<(usize, bool)>> = vec![None; aim.clients as usize];
    let mut place = 0;
    while operations.len() < count as usize || open.iter().any(Option::is_some) {
        place += 1;
        let client = dice.below(aim.clients) as usize;
        match open[client] {
            None if operations.len() < count as usize => {
                operations.push(TimedOperation { action: drawn(aim, dice, operations.len()), call: place, end: NEVER });
                open[client] = Some((operations.len() - 1, false));
            }
            Some((at, false)) if !dice.chance(aim.patience / 2) => {
                let lost = dice.chance(aim.lost);
                if !lost || dice.chance(50) {
                    operations[at].action = run.apply(operations[at].action, aim);
                }
                open[client] = (!lost).then_some((at, true));
            }
            Some((at, true)) if !dice.chance(aim.patience) => {
                operations[at].end = place;
                open[client] = None;
            }
            _ => {}
        }
    }
    operations
        .retain(|operation| operation.returned() || !matches!(operation.action, Action::Read(_) | Action::Differs(_)));
    falsify(&mut operations, aim, dice, run.texts.len() as u32);
    if !aim.refusals {
        operations.retain(|operation| !matches!(operation.action, Action::Differs(_)));
    }
    renumber(&mut operations);
    let texts = run.texts.into_iter().map(String::into_bytes).collect();
    (if is_text { Object::Text(texts) } else { Object::Register }, operations)
}

fn value(aim: &Aim, dice: &mut Dice, fresh: usize) -> u32 {
    match aim.values {
        0 => 1 + fresh as u32,
        values => 1 + dice.below(values),
    }
}

fn drawn(aim: &Aim, dice: &mut Dice, fresh: usize) -> Action {
    let [read, write, cas, append] = aim.mix;
    let at = dice.below(read + write + cas + append);
    let new = value(aim, dice, fresh);
    if at < read {
        Action::Read(0)
    } else if at < read + write {
        Action::Write(new)
    } else if at < read + write + cas {
        // Of something that was there once, mostly.
        Action::Cas(if aim.values == 0 { dice.below(1 + fresh as u32) } else { dice.below(1 + aim.values) }, new)
    } else {
        Action::Append(new)
    }
}

enum Content {
    Value(u32),
    Text(String),
}

struct Run {
    object: Content,
    texts: Vec<String>,
}

impl Run {
    /// The action with its answer.
    fn apply(&mut self, action: Action, aim: &Aim) -> Action {
        match (&mut self.object, action) {
            (Content::Value(held), Action::Read(_)) => Action::Read(*held),
            (Content::Value(held), Action::Write(new)) => {
                *held = new;
                action
            }
            (Content::Value(held), Action::Cas(from, to)) => {
                if *held != from {
                    return if aim.refusals { Action::Differs(from) } else { Action::Cas(*held, *held) };
                }
                *held = to;
                action
            }
            (Content::Text(held), Action::Read(_)) => {
                let known = self.texts.iter().position(|text| text == held);
                let known = known.unwrap_or_else(|| {
                    self.texts.push(held.clone());
                    self.texts.len() - 1
                });
                Action::Read(known as u32)
            }
            (Content::Text(held), Action::Write(new)) => {
                held.clone_from(&self.texts[new as usize]);
                action
            }
            (Content::Text(held), Action::Append(more)) => {
                held.push_str(&self.texts[more as usize]);
                action
            }
            _ => unreachable!("each object has its own actions"),
        }
    }
}

/// Some of what was seen was something else.
fn falsify(operations: &mut [TimedOperation], aim: &Aim, dice: &mut Dice, texts: u32) {
    let values = 1 + if texts > 0 {
        texts - 1
    } else if aim.values == 0 {
        operations.len() as u32
    } else {
        aim.values
    };
    for operation in operations.iter_mut().filter(|operation| operation.end != NEVER) {
        if !dice.chance(aim.false_answers) {
            continue;
        }
        operation.action = match operation.action {
            Action::Read(_) => Action::Read(dice.below(values)),
            Action::Cas(_, to) => Action::Cas(dice.below(values), to),
            Action::Differs(_) => Action::Differs(dice.below(values)),
            other => other,
        };
    }
}
