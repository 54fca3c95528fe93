//! Describes the remote call that a `call` fault has hit, as arrows and in sentences.

use temblor_checkers::faults::{CallHit, CallerResult};
use temblor_checkers::verdict::Witness;

use super::drawn_frame::DrawnFrame;
use super::evidence::HistoryExcerpt;
use super::faults::FaultSpan;
use crate::host::text::{clipped, harmless};

/// The greatest width of a call's name, or of another text, in columns.
const TEXT_MAX: usize = 120;
/// The greatest width of the name on an arrow, in columns.
const LABEL_MAX: usize = 32;

/// One arrow of a call: a request, a reply or a retry.
struct CallArrow<'a> {
    sender_and_receiver: (&'a str, &'a str),
    time: u64,
    arrived: bool,
    label: String,
    note: String,
}

/// A text from a history that is safe to show on one line.
fn escaped_line(text: &str) -> String {
    clipped(&harmless(text).replace('\n', " "), TEXT_MAX)
}

/// A hit call and its retry in words: `POST /charges from client1 to web1: web1 replied 200, but client1 got 500`.
pub(crate) fn in_words(hit: &CallHit) -> String {
    let [from, to, name, got] = [&hit.from, &hit.to, hit.exact_name(), hit.result()].map(escaped_line);
    let server = match (hit.late_ns, hit.reply.as_deref().map(escaped_line)) {
        (Some(_), Some(reply)) => format!("{to} got it late and replied {reply}"),
        (Some(_), None) => format!("{to} got it late"),
        (None, Some(reply)) => format!("{to} replied {reply}"),
        (None, None) => format!("{to} did not reply"),
    };

    let conjunction = if hit.reply.is_some() && !got_true_reply(hit) { "but" } else { "and" };
    let retry = hit.retry.as_ref().map_or(String::new(), |retry| {
        let reply =
            retry.reply.as_ref().map_or(String::new(), |reply| format!(", which replied {}", escaped_line(reply)));
        format!(". The retry went to {}{reply}", escaped_line(&retry.to))
    });
    format!("{name} from {from} to {to}: {server}, {conjunction} {from} got {got}{}{retry}", held_suffix(hit))
}

/// Whether the caller got what the server had replied, whole or in slices.
fn got_true_reply(hit: &CallHit) -> bool {
    matches!(hit.got, Some(CallerResult::Reply | CallerResult::Slices))
}

fn held_suffix(hit: &CallHit) -> String {
    hit.held_for.as_ref().map_or(String::new(), |what| format!(", held for {}", escaped_line(what)))
}

/// The arrows of a hit. A history has no times of true replies, so each follows its call at once.
fn arrows<'a>(hit: &'a CallHit, fault: &FaultSpan) -> Vec<CallArrow<'a>> {
    let to_server = (hit.from.as_str(), hit.to.as_str());
    let to_caller = (hit.to.as_str(), hit.from.as_str());
    let name = escaped_line(hit.exact_name());
    let label = clipped(&name, LABEL_MAX);
    let mut arrows = Vec::new();
    let mut add = |sender_and_receiver: (&'a str, &'a str), time, arrived, label, note| {
        arrows.push(CallArrow { sender_and_receiver, time, arrived, label, note })
    };

    // The request, and its late arrival if the fault held it back.
    let fate = match (hit.late_ns, &*fault.mode) {
        (Some(_), _) | (_, "late") => ", held back",
        (_, "never") => ", dropped",
        _ => "",
    };
    add(to_server, hit.at_ns, fate.is_empty(), format!("{label}{fate}"), format!("calls {name}{fate}"));
    if let Some(late_ns) = hit.late_ns {
        add(to_server, late_ns, true, format!("{label}, late"), "the first call arrives late".to_owned());
    }

    // The server's true reply, and what the caller got instead.
    let mut got = escaped_line(hit.result());
    match hit.reply.as_deref().map(escaped_line) {
        Some(reply) if got_true_reply(hit) => got = format!("{got} ({reply})"),
        Some(reply) => {
            let words = format!("true reply: {reply}");
            add(to_caller, hit.late_ns.unwrap_or(hit.at_ns), false, words.clone(), words);
        }
        None => {}
    }
    let note = format!("the caller gets {got}{}", held_suffix(hit));
    let has_arrived = !matches!(hit.got, Some(CallerResult::NoReply | CallerResult::Killed));
    add(to_caller, hit.got_ns.unwrap_or(hit.at_ns), has_arrived, got, note);

    if let Some(retry) = &hit.retry {
        add((&hit.from, &retry.to), retry.at_ns, true, format!("{label}, again"), "retries the call".to_owned());
        if let Some(reply) = retry.reply.as_deref().map(escaped_line) {
            add((&retry.to, &hit.from), retry.at_ns, true, reply.clone(), format!("the retry gets {reply}"));
        }
    }
    arrows
}

/// The faults to draw call by call: the steps of the witness, and those at the `blamed` positions.
pub(in crate::report) fn shown<'e>(
    witness: &Witness,
    history: &'e HistoryExcerpt,
    blamed: &[usize],
) -> Vec<&'e FaultSpan> {
    let is_step = |fault: &FaultSpan| witness.steps.iter().any(|step| step.index == fault.begin_index());
    let all = history.faults.iter().enumerate().filter(|(_, fault)| fault.hit_call.is_some());
    all.filter(|(at, fault)| blamed.contains(at) || is_step(fault)).map(|(_, fault)| fault).collect()
}

/// What these faults did to calls, without the last full stops.
pub(in crate::report) fn sentences(faults: &[&FaultSpan]) -> Vec<String> {
    faults
        .iter()
        .filter_map(|fault| Some(format!("Call #{} hit {}", fault.id, in_words(fault.hit_call.as_ref()?))))
        .collect()
}

/// The arrows of a fault's call.
pub(super) fn drawn_frames(fault: &FaultSpan, nodes: &[String]) -> Vec<DrawnFrame> {
    let node = |name: &str| nodes.iter().position(|node| node == name);
    let to_frame = |CallArrow { sender_and_receiver: (sender, receiver), time, arrived, label, note }| {
        let (from, to) = node(sender).zip(node(receiver)).filter(|(from, to)| from != to)?;
        // An arrow must not be later than the end of its fault, whose op reports the call.
        let sent = time.min(fault.end_ns()?);
        let fault = Some(fault.id);
        let why = String::new();
        Some(DrawnFrame {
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
    fault.hit_call.iter().flat_map(|hit| arrows(hit, fault)).filter_map(to_frame).collect()
}
