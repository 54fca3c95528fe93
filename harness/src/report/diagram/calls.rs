//! The remote call that a `call` fault has hit, as arrows and in words.

use serde_json::Value;
use temblor_checkers::verdict::Witness;

use super::evidence::Evidence;
use super::faults::FaultSpan;
use super::passage::Passage;
use crate::host::text::{clipped, harmless};

/// The greatest width of a call's name, or of another text, in columns.
const TEXT_MAX: usize = 120;
/// The same for the name on an arrow.
const LABEL_MAX: usize = 32;

/// The `hit` of such a fault (`checkers/HISTORY.md`), with texts that are safe to show.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Hit {
    from: String,
    name: String,
    first: Attempt,
    got: String,
    got_ns: Option<u64>,
    late_ns: Option<u64>,
    held_for: Option<String>,
    retry: Option<Attempt>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Attempt {
    to: String,
    at_ns: u64,
    reply: Option<String>,
}

/// One arrow.
struct Leg<'a> {
    ends: (&'a str, &'a str),
    time: u64,
    arrived: bool,
    label: String,
    note: String,
}

fn text(value: &Value) -> Option<String> {
    Some(clipped(&harmless(value.as_str()?).replace('\n', " "), TEXT_MAX))
}

impl Attempt {
    fn of(value: &Value) -> Option<Self> {
        Some(Self { to: text(&value["to"])?, at_ns: value["at_ns"].as_u64()?, reply: text(&value["reply"]) })
    }
}

impl Hit {
    pub(crate) fn of(hit: &Value) -> Option<Self> {
        Some(Self {
            from: text(&hit["from"])?,
            name: text(&hit["full_name"]).or(text(&hit["name"]))?,
            first: Attempt::of(hit)?,
            got: text(&hit["got"])?,
            got_ns: hit["got_ns"].as_u64(),
            late_ns: hit["late_ns"].as_u64(),
            held_for: text(&hit["held_for"]),
            retry: Attempt::of(&hit["retry"]),
        })
    }

    /// `POST /charges from client1 to web1: web1 replied 200, but client1 got 500`, and the retry.
    pub(crate) fn in_words(&self) -> String {
        let Self { from, name, got, first: Attempt { to, reply, .. }, .. } = self;
        let server = match (self.late_ns, reply) {
            (Some(_), Some(reply)) => format!("{to} got it late and replied {reply}"),
            (Some(_), None) => format!("{to} got it late"),
            (None, Some(reply)) => format!("{to} replied {reply}"),
            (None, None) => format!("{to} did not reply"),
        };
        let but = if reply.is_some() && !self.got_true_reply() { "but" } else { "and" };
        let retry = self.retry.as_ref().map_or(String::new(), |Attempt { to, reply, .. }| {
            let reply = reply.as_ref().map_or(String::new(), |reply| format!(", which replied {reply}"));
            format!(". The retry went to {to}{reply}")
        });
        format!("{name} from {from} to {to}: {server}, {but} {from} got {got}{}{retry}", self.hold())
    }

    /// When the call was made.
    pub(super) fn at_ns(&self) -> u64 {
        self.first.at_ns
    }

    fn got_true_reply(&self) -> bool {
        matches!(&*self.got, "the reply" | "the reply in slices")
    }

    fn hold(&self) -> String {
        self.held_for.as_ref().map_or(String::new(), |what| format!(", held for {what}"))
    }

    /// A history has no times of true replies, so each follows its call at once.
    fn legs<'a>(&'a self, fault: &FaultSpan) -> Vec<Leg<'a>> {
        let Self { from, name, got, first: Attempt { to, at_ns, reply }, .. } = self;
        let (there, back, label) = ((&**from, &**to), (&**to, &**from), clipped(name, LABEL_MAX));
        let mut legs = Vec::new();
        let mut add =
            |ends: (&'a str, &'a str), time, arrived, label, note| legs.push(Leg { ends, time, arrived, label, note });
        let fate = match (self.late_ns, &*fault.mode) {
            (Some(_), _) | (_, "late") => ", held back",
            (_, "never") => ", dropped",
            _ => "",
        };
        add(there, *at_ns, fate.is_empty(), format!("{label}{fate}"), format!("calls {name}{fate}"));
        if let Some(late_ns) = self.late_ns {
            add(there, late_ns, true, format!("{label}, late"), "the first call arrives late".to_owned());
        }
        let mut got = got.clone();
        match reply {
            Some(reply) if self.got_true_reply() => got = format!("{got} ({reply})"),
            Some(reply) => {
                let words = format!("true reply: {reply}");
                add(back, self.late_ns.unwrap_or(*at_ns), false, words.clone(), words);
            }
            None => {}
        }
        let note = format!("the caller gets {got}{}", self.hold());
        add(back, self.got_ns.unwrap_or(*at_ns), !matches!(&*got, "no reply" | "SIGKILL"), got, note);
        if let Some(Attempt { to, at_ns, reply }) = &self.retry {
            add((from, to), *at_ns, true, format!("{label}, again"), "retries the call".to_owned());
            if let Some(reply) = reply {
                add((to, from), *at_ns, true, reply.clone(), format!("the retry gets {reply}"));
            }
        }
        legs
    }
}

/// The faults to draw call by call: the steps of the witness, and those at the `blamed` positions.
pub(in crate::report) fn shown<'e>(witness: &Witness, evidence: &'e Evidence, blamed: &[usize]) -> Vec<&'e FaultSpan> {
    let is_step = |fault: &FaultSpan| witness.steps.iter().any(|step| step.index == fault.began.0);
    let all = evidence.faults.iter().enumerate().filter(|(_, fault)| fault.hit.is_some());
    all.filter(|(at, fault)| blamed.contains(at) || is_step(fault)).map(|(_, fault)| fault).collect()
}

/// What these faults did to calls, without the last full stops.
pub(in crate::report) fn sentences(faults: &[&FaultSpan]) -> Vec<String> {
    faults
        .iter()
        .filter_map(|fault| Some(format!("Call #{} hit {}", fault.id, fault.hit.as_ref()?.in_words())))
        .collect()
}

/// The arrows of a fault's call.
pub(super) fn passages(fault: &FaultSpan, nodes: &[String]) -> Vec<Passage> {
    let node = |name: &str| nodes.iter().position(|node| node == name);
    let passage = |Leg { ends, time, arrived, label, note }| {
        let (from, to) = node(ends.0).zip(node(ends.1)).filter(|(from, to)| from != to)?;
        // Evidence can't be later than the line that reports it.
        let sent = time.min(fault.ended?.1);
        let (fault, why) = (Some(fault.id), String::new());
        Some(Passage {
            message: None,
            from,
            to,
            sent,
            ended: sent,
            arrived,
            delivery: None,
            fault,
            note,
            carries: label,
            why,
        })
    };
    fault.hit.iter().flat_map(|hit| hit.legs(fault)).filter_map(passage).collect()
}
