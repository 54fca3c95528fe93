//! One leader per term: for every term, every life that claims it beyond one. Eventual leadership: none, if nobody leads.

use temblor_checkers::op::{Event, Kind, Op};

use super::Past;
use super::past::{f, field, node};

pub(super) fn follows(op: &Op, past: &Past) -> Option<(u64, u16)> {
    let Event::Other(other) = &op.event else { return None };
    node(op).filter(|_| other.f == "follows")?;
    let leader = other.value.get("leader")?.as_str()?;
    let leader = past.header.nodes.iter().position(|name| name == leader)?;
    Some((other.value.get("term")?.as_u64()?, leader as u16))
}

pub(super) fn one_leader_per_term(past: &Past) -> Vec<Option<u16>> {
    let mut claims = Vec::new();
    for (at, op) in past.ops.iter().enumerate() {
        if let (Some(p), Event::Leader { term }) = (node(op), &op.event) {
            if past.header.nodes.len() == 1 && never_got_ready(past, at) {
                continue;
            }
            let start = |op: &&_| node(op) == Some(p) && matches!(op.event, Event::Start { .. });
            claims.push((*term, p, past.ops[..at].iter().filter(start).count()));
        }
    }
    claims.sort();
    claims.dedup();
    let mut followed: Vec<(u64, u16)> = past.ops.iter().filter_map(|op| follows(op, past)).collect();
    followed.sort();
    followed.dedup();
    // The owner of a term, according to claims and followers, and any other supposed leader.
    followed.retain(|(term, leader)| !claims.iter().any(|claim| (claim.0, past.namesake(claim.1)) == (*term, *leader)));
    let leads: Vec<u64> = claims.iter().map(|claim| claim.0).chain(followed.iter().map(|(term, _)| *term)).collect();
    let mut terms = leads.clone();
    terms.sort();
    terms.dedup();
    let excess = |term: u64| leads.iter().filter(|other| **other == term).count() - 1;
    terms.into_iter().flat_map(|term| vec![None; excess(term)]).collect()
}

/// Whether the op at this position lies between two restarts, of which the first did not succeed.
fn never_got_ready(past: &Past, at: usize) -> bool {
    let kind = |op: &Op| {
        matches!(&op.event, Event::Other(other) if other.f == "restart" && op.kind != Kind::Info).then_some(op.kind)
    };
    [past.ops[..at].iter().rev().find_map(kind), past.ops[at..].iter().find_map(kind)] == [Some(Kind::Invoke); 2]
}

pub(super) fn eventual_leadership(past: &Past) -> Vec<Option<u16>> {
    let correct: Vec<u16> = past.nodes().into_iter().filter(|p| past.correct(*p)).collect();
    let leaderless = !correct.is_empty() && !correct.iter().any(|p| leads_in_the_end(past, *p));
    leaderless.then_some(None).into_iter().collect()
}

/// Whether nothing that the node said or did speaks against its last claim.
fn leads_in_the_end(past: &Past, p: u16) -> bool {
    let claim = past.ops.iter().enumerate().rev().find_map(|(at, op)| match op.event {
        Event::Leader { term } if node(op) == Some(p) => Some((at, term)),
        _ => None,
    });
    let Some((at, led)) = claim else { return false };
    let is_last = |exit: usize| !past.starts(p).iter().any(|start| *start > exit);
    if past.exits(p).last().is_some_and(|(exit, _)| is_last(*exit)) {
        return false;
    }
    let against = past.ops[at..].iter().filter(|op| node(op) == Some(p)).any(|op| {
        let term = field(op, "term").and_then(|term| term.as_u64());
        match f(op) {
            "term" => term > Some(led),
            "steps-down" => true,
            // A node that follows another, in any notation, follows it in a term.
            "follows" => follows(op, past).is_some_and(|(term, leader)| term >= led && leader != past.namesake(p)),
            _ => false,
        }
    });
    !against && !past.restarts(p).iter().any(|restart| *restart > at)
}

/// One leader in the end: the last claim of each correct node, against all that it said later.
pub(super) fn one_leader_in_the_end(past: &Past) -> Vec<Option<u16>> {
    let leads = |p: &u16| {
        let own = Vec::from_iter(past.ops.iter().filter(|op| node(op) == Some(*p)));
        let claim = own
            .iter()
            .enumerate()
            .rev()
            .find_map(|(at, op)| if let Event::Leader { term } = op.event { Some((at, term)) } else { None });
        let Some((at, led)) = claim else { return false };
        let is_start = |op: &Op| matches!(op.event, Event::Start { .. });
        let is_down = own.iter().rfind(|op| is_start(op) || f(op) == "exit").is_some_and(|op| f(op) == "exit");
        past.correct(*p)
            && !is_down
            && !own[at..].iter().any(|op| match f(op) {
                "term" | "vote" => field(op, "term").and_then(|term| term.as_u64()) > Some(led),
                "follows" => follows(op, past).is_some_and(|(term, leader)| term >= led && leader != past.namesake(*p)),
                "process-exit" => field(op, "steps_down").is_some_and(|it| it == true),
                f => f == "steps-down" || is_start(op),
            })
    };
    (past.nodes().into_iter().filter(leads).count() > 1).then_some(None).into_iter().collect()
}
