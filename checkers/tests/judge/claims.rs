//! The explanations that claim something about the whole history, each with a naive check. Every script that is judged passes through here.

use serde_json::Value;
use temblor_checkers::header::Header;
use temblor_checkers::op::{Event, Kind, NULL, Op, Process};
use temblor_checkers::options::FifoGaps;
use temblor_checkers::verdict::{Verdict, Witness};

use crate::judge::twin::{Past, possible_values};

/// Brute force takes too long beyond so many ops.
const OPS_MAX: usize = 40;

struct Claim<'a> {
    /// What stands for each `{}`.
    words: Vec<&'a str>,
    witness: &'a Witness,
    header: Option<&'a Header>,
    ops: &'a [Op],
}

type IsTrue = fn(&Claim<'_>) -> bool;

const CLAIMS: [(&str, IsTrue); 22] = [
    ("client {} from key {}, but only {} was possible{}", |it| it.are_all_possible(it.words[1], it.words[2])),
    ("client {} in key {}, but only {} was possible{}", |it| it.are_all_possible(it.words[1], it.words[2])),
    ("client {} read {} from key {}, though no accepted request wrote it{}", |it| it.writes(1, 2).next().is_none()),
    ("client {} read {} from key {}, before any client wrote it{}", |it| {
        it.writes(1, 2).next().is_some_and(|(asked, _)| asked > it.wrong()[1])
    }),
    ("client {} read {} from key {}, though {} had been replaced by {} before the read began{}", |it| {
        let is_replaced =
            |end: u64| it.changes(it.words[2]).any(|(_, asked, done)| asked > end && done < it.wrong()[0]);
        it.writes(1, 2).filter(|(asked, _)| *asked < it.wrong()[1]).all(|(_, end)| is_replaced(end))
    }),
    ("{} from key {},{}; no later read returned {} either{}", |it| {
        let is_it = |key: u32, value: u64| key.to_string() == it.words[1] && value == number(it.words[3]);
        let mut later = it.ops.iter().filter(|op| op.index > it.wrong()[0] && op.kind == Kind::Ok);
        !later.any(|op| matches!(op.event, Event::Read { key, value, .. } if is_it(key, value)) && it.is_reply(op))
    }),
    ("{} delivered {} but never {}, {}", |it| match it.words[2].split_once(" (except") {
        Some((message, _)) => it.delivers(it.words[0], message),
        None => !it.delivers(it.words[0], it.words[2]),
    }),
    ("{} delivered {}, but {} never did", |it| {
        // The ops of "the new n3" have the same process as those of n3.
        let founders = it.words[2].split(", ").flat_map(|part| part.split(" and "));
        founders.filter(|node| !node.starts_with("the new")).all(|node| !it.delivers(node, it.words[1]))
    }),
    ("{} broadcast {} but never delivered it", |it| !it.delivers(it.words[0], it.words[1])),
    ("{} acknowledged {} but never delivered it", |it| !it.delivers(it.words[0], it.words[1])),
    ("{} acknowledged {} but never broadcast it", |it| {
        !it.of(it.words[0]).any(|op| op.event == Event::Broadcast(number(it.words[1])))
    }),
    ("{} delivered {}, which nobody broadcast", |it| !it.is_sent(it.words[1])),
    ("{} decided {}, which nobody proposed", |it| !it.is_sent(it.words[1])),
    ("{} never decided, {}", |it| {
        !it.of(it.words[0])
            .any(|op| matches!(op.event, Event::Deliver { message, .. } if it.is_sent(&message.to_string())))
    }),
    ("no node ever led, {}", |it| {
        !it.ops.iter().any(|op| matches!(op.event, Event::Leader { .. }))
            && it.bodies("leader", Kind::Info).next().is_none()
    }),
    ("{} holds {}, which no client added", |it| {
        !it.bodies("add", Kind::Invoke).any(|(_, body)| is(&body["element"], it.words[1]))
    }),
    ("{} returned {}, which no client had enqueued", |it| {
        !it.bodies("enqueue", Kind::Invoke).any(|(line, body)| line < it.last_line() && is(&body["value"], it.words[1]))
    }),
    ("{} acknowledged {}, but no client got it, {}", |it| {
        !it.bodies("dequeue", Kind::Ok).any(|(_, body)| is(&body["value"], it.words[1]))
    }),
    ("{} returned {} from log {}, which no client had sent there", |it| {
        let is_it = |body: &Value| is(&body["msg"], it.words[1]) && is(&body["key"], it.words[2]);
        !it.bodies("send", Kind::Invoke).any(|(line, body)| line < it.last_line() && is_it(body))
    }),
    ("{} acknowledged {} at offset {} of log {}, but no poll ever returned it{}", |it| {
        let is_it = |pair: &Value| is(&pair[0], it.words[2]) && is(&pair[1], it.words[1]);
        let mut logs =
            it.bodies("poll", Kind::Ok).filter_map(|(_, body)| body["msgs"][it.words[3].trim_matches('"')].as_array());
        !logs.any(|log| log.iter().any(is_it))
    }),
    ("{} lists {} as the committed offset of log {}, but no client has committed {}", |it| {
        let highest = it.words[3].strip_prefix("more than ").map(|highest| highest.parse().unwrap());
        let earlier = it.bodies("commit_offsets", Kind::Ok).filter(|(line, _)| *line < it.last_line());
        earlier.filter_map(|(_, body)| body["offsets"][it.words[2].trim_matches('"')].as_i64()).max() <= highest
    }),
    ("{} returned {} for resource {}, though no accepted request stored it", |it| {
        !it.bodies("store", Kind::Ok).any(|(_, body)| is(&body["value"], it.words[1]) && is(&body["key"], it.words[2]))
    }),
];

pub(super) fn assert_true(verdict: &Verdict, header: Option<&Header>, ops: &[Op]) {
    let is_end =
        |op: &Op| op.process == Process::Nemesis && matches!(&op.event, Event::Other(other) if other.f == "drained");
    let ops = &ops[..ops.iter().position(is_end).unwrap_or(ops.len())];
    for witness in verdict.properties.iter().flat_map(|property| &property.witnesses) {
        for (form, is_true) in CLAIMS {
            if let Some(words) = words_in(&witness.sentence, form) {
                assert!(is_true(&Claim { words, witness, header, ops }), "untrue: {}", witness.sentence);
            }
        }
    }
}

fn words_in<'a>(sentence: &'a str, form: &str) -> Option<Vec<&'a str>> {
    let mut parts = form.split("{}");
    let mut rest = sentence.strip_prefix(parts.next()?)?;
    let mut words = Vec::new();
    for part in parts {
        let (word, after) = if part.is_empty() { (rest, "") } else { rest.split_once(part)? };
        words.push(word);
        rest = after;
    }
    rest.is_empty().then_some(words)
}

/// The number in `m7` or `7`, or that of `null`.
fn number(word: &str) -> u64 {
    word.trim_start_matches('m').trim_end_matches(|c: char| !c.is_ascii_digit()).parse().unwrap_or(NULL)
}

fn is(value: &Value, word: &str) -> bool {
    serde_json::from_str::<Value>(word).is_ok_and(|parsed| parsed == *value)
}

impl<'a> Claim<'a> {
    fn of(&self, node: &'a str) -> impl Iterator<Item = &'a Op> + use<'a> {
        self.ops.iter().filter(move |op| matches!(op.process, Process::Node(its) if format!("n{}", its.0 + 1) == node))
    }

    fn delivers(&self, node: &'a str, name: &str) -> bool {
        self.of(node).any(|op| matches!(op.event, Event::Deliver { message, .. } if message == number(name)))
    }

    fn is_sent(&self, name: &str) -> bool {
        self.ops.iter().any(|op| match (op.process, op.kind, &op.event) {
            (Process::Node(_), Kind::Info, Event::Broadcast(message))
            | (Process::Client(_), Kind::Invoke, Event::Request { message, .. }) => *message == number(name),
            _ => false,
        })
    }

    fn bodies(&self, f: &'a str, kind: Kind) -> impl Iterator<Item = (u64, &'a Value)> + use<'a> {
        self.ops.iter().filter_map(move |op| match &op.event {
            Event::Other(other) if other.f == f && op.kind == kind => Some((op.index, &other.value)),
            _ => None,
        })
    }

    fn last_line(&self) -> u64 {
        self.witness.steps.iter().map(|step| step.index).max().unwrap()
    }

    /// The lines of the request and the reply of the operation that does not fit.
    fn wrong(&self) -> &[u64] {
        &self.witness.bars.iter().find(|bar| bar.is_wrong).unwrap().lines
    }

    /// Whether it answers a read.
    fn is_reply(&self, op: &Op) -> bool {
        let previous = self.ops[..op.index as usize].iter().rfind(|other| other.process == op.process);
        previous.is_some_and(|asked| asked.kind == Kind::Invoke && matches!(asked.event, Event::Read { .. }))
    }

    /// The changes of a key that were not refused: the value, and the lines of the request and of its `ok`, if any.
    fn changes(&self, key: &'a str) -> impl Iterator<Item = (u64, u64, u64)> + use<'a> {
        let ops = self.ops;
        ops.iter().filter(|op| op.kind == Kind::Invoke).filter_map(move |op| {
            let (its, value) = match op.event {
                Event::Other(ref other) if other.f == "delete" => {
                    (u32::try_from(other.value["key"].as_u64()?).ok()?, NULL)
                }
                Event::Write { key, value, .. } => (key, value),
                Event::Cas { key, from, to, .. } if from != to => (key, to),
                _ => return None,
            };
            let reply = ops[op.index as usize + 1..].iter().find(|other| other.process == op.process);
            let done = reply.filter(|reply| reply.kind == Kind::Ok).map_or(u64::MAX, |reply| reply.index);
            (its.to_string() == key && reply.is_none_or(|reply| reply.kind != Kind::Fail))
                .then_some((value, op.index, done))
        })
    }

    /// The lines of the writes of the value and the key at these positions among the words.
    fn writes(&self, value: usize, key: usize) -> impl Iterator<Item = (u64, u64)> + use<'a> {
        let wanted = number(self.words[value]);
        self.changes(self.words[key]).filter(move |(value, ..)| *value == wanted).map(|(_, asked, done)| (asked, done))
    }

    fn are_all_possible(&self, key: &'a str, named: &str) -> bool {
        let Some(header) = self.header.filter(|header| header.initially.is_none() && self.ops.len() <= OPS_MAX) else {
            return true;
        };
        let [asked, answered] = [0, 1].map(|nth| &self.ops[self.wrong()[nth] as usize]);
        let effect = match (&asked.event, answered.kind) {
            (Event::Cas { to, .. }, Kind::Ok) => Some(*to),
            _ => None,
        };
        let mut values = Vec::from_iter(self.changes(key).map(|(value, ..)| value).chain([NULL]));
        values.sort_unstable();
        values.dedup();
        let past = Past::new(header, self.ops, FifoGaps::default());
        let mut named = Vec::from_iter(named.replace(" or ", ", ").split(", ").map(number));
        named.sort_unstable();
        named == possible_values(&past, key.parse().unwrap(), answered.index as usize, effect, &values)
    }
}
