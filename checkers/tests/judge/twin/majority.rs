//! Majority serves: every group of nodes at every line.

use serde_json::{Value, json};
use temblor_checkers::op::{Event, Kind, Op};

use super::Past;
use super::past::{f, node};
use super::requests::{Request, requests};

pub(crate) const NAME: &str = "majority-serves";

fn value(op: &Op) -> &Value {
    if let Event::Other(other) = &op.event { &other.value } else { &Value::Null }
}

/// Whether a pause has begun since the node's last exit, and has no `resume`.
fn is_paused(ops: &[Op], p: u16) -> bool {
    let incarnation = &ops[ops.iter().rposition(|op| node(op) == Some(p) && f(op) == "exit").unwrap_or(0)..];
    let mut pauses = incarnation.iter().filter(|op| f(op) == "pause" && value(op)["node"] == format!("n{}", p + 1));
    pauses.any(|pause| !incarnation.iter().any(|op| f(op) == "resume" && value(op) == value(pause)))
}

/// The healthy majority after a line, as bits. These histories have kills, pauses, partitions, losses and slow disks.
fn majority(past: &Past, at: usize) -> Option<u32> {
    let (ops, count) = (&past.ops[..=at], past.nodes().len() as u16);
    let has_ended = |id: &Value| ops.iter().any(|op| op.kind != Kind::Invoke && value(op)["id"] == *id);
    let faults = ops
        .iter()
        .filter(|op| op.kind == Kind::Invoke && value(op)["id"].is_u64() && !has_ended(&value(op)["id"]))
        .filter(|op| f(op) != "pause");
    let name = |p: u16| format!("n{}", p + 1);
    let has_link = |kind: &str, key: &str, p: u16, q: u16| {
        let link = json!([name(p), name(q)]);
        faults.clone().any(|op| f(op) == kind && value(op)[key].as_array().is_some_and(|all| all.contains(&link)))
    };
    let is_down =
        |p: u16| ops.iter().rfind(|op| node(op) == Some(p)).is_some_and(|op| f(op) == "exit") || is_paused(ops, p);
    let is_healthy = |group: &u32| {
        let (inside, outside): (Vec<u16>, Vec<u16>) = (0..count).partition(|p| group >> p & 1 == 1);
        let is_cut = |p, q| has_link("partition", "cut", p, q);
        let is_fit = |p: &u16| {
            let is_hit = faults.clone().any(|op| value(op)["node"] == name(*p));
            !is_down(*p) && !is_hit && inside.iter().all(|q| !is_cut(*p, *q) && !has_link("loss", "links", *p, *q))
        };
        let is_away = |p: &u16| is_down(*p) || inside.iter().all(|q| is_cut(*p, *q) && is_cut(*q, *p));
        inside.len() > outside.len() && inside.iter().all(is_fit) && outside.iter().all(is_away)
    };
    (0..1 << count).find(is_healthy).filter(|_| ops.iter().all(|op| f(op) != "heal"))
}

/// How often one majority left each of its nodes' clients without an answer for longer than the bound.
pub(crate) fn stalls(past: &Past, bound_ns: u64) -> usize {
    let (all, time) = (requests(past), |at: usize| past.ops[at].time);
    let groups = Vec::from_iter((0..past.ops.len()).map(|at| majority(past, at)));
    let begins_stall = |first: &&Request| {
        let Some(group) = groups[first.asked].filter(|group| group >> first.node & 1 == 1) else { return false };
        let inside = Vec::from_iter(all.iter().filter(|of| group >> of.node & 1 == 1));
        let is_break =
            |at: &usize| groups[*at] != Some(group) || inside.iter().any(|of| of.ok().is_some_and(|ok| ok.0 == *at));
        let before = (0..first.asked).rfind(is_break).unwrap_or(0);
        let until = (first.asked..past.ops.len()).find(is_break).expect("the heal ends every majority");
        let is_left = |of: &&&Request| {
            let ended_ns = of
                .end
                .filter(|(kind, at, _)| *kind != Kind::Ok && *at <= until)
                .map_or(u64::MAX, |(_, at, _)| time(at));
            let given_up_ns = ended_ns.min(time(of.asked) + bound_ns / 2);
            of.asked >= first.asked && (time(first.asked) + bound_ns..=time(until)).contains(&given_up_ns)
        };
        let is_first = inside.iter().all(|of| !(before + 1..first.asked).contains(&of.asked));
        let mut nodes = past.nodes().into_iter().filter(|p| group >> p & 1 == 1);
        is_first
            && time(until) - time(first.asked) > bound_ns
            && nodes.all(|p| inside.iter().filter(is_left).any(|of| of.node == p))
    };
    all.iter().filter(begins_stall).count()
}
