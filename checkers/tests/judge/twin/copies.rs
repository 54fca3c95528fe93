//! `replicas-agree`, from the table in harness/docs/replicas.md. A state is one number, and all rounds together cover the time to agree.

pub(crate) const NAME: &str = "replicas-agree";

/// One line of a node's answer.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Line {
    pub position: Option<u64>,
    pub members: Vec<usize>,
    pub state: u64,
}

/// The line of each node about each part, in each round: `rounds[round][node][part]`.
pub(crate) type Rounds = Vec<Vec<Vec<Option<Line>>>>;

/// What one node has said about one part in each round.
type Said = Vec<Option<Line>>;

fn said(rounds: &Rounds, node: usize, part: usize) -> Said {
    rounds.iter().map(|round| round[node][part].clone()).collect()
}

fn content(line: &Option<Line>) -> Option<(Vec<usize>, u64)> {
    line.clone().map(|line| (line.members, line.state))
}

fn position(line: &Option<Line>) -> Option<u64> {
    line.as_ref()?.position
}

/// Whether all members of a part, and nobody else, have one copy in this round.
pub(crate) fn agrees(round: &[Vec<Option<Line>>], part: usize) -> bool {
    round.iter().filter_map(|parts| parts[part].as_ref()).all(|line| {
        let expected = |node| line.members.contains(&node).then(|| (line.members.clone(), line.state));
        (0..round.len()).all(|node| content(&round[node][part]) == expected(node))
    })
}

/// Whether a copy keeps its members, and its state too unless that always equals the other's.
fn is_still(own: &Said, its: &Said) -> bool {
    let states_differ = own.iter().zip(its).any(|pair| matches!(pair, (Some(a), Some(b)) if a.state != b.state));
    let seen = |line| content(line).map(|(members, state)| (members, states_differ.then_some(state)));
    own.iter().all(|line| seen(line) == seen(&own[0]))
}

fn has_moved(own: &Said) -> bool {
    own.iter().any(|line| position(line) != position(&own[0]))
}

fn equal_positions(own: &Said, its: &Said) -> Vec<u64> {
    own.iter().zip(its).filter(|(a, b)| position(a) == position(b)).filter_map(|(a, _)| position(a)).collect()
}

fn has_reached(own: &Said, its: &Said) -> bool {
    match (position(&own[own.len() / 2]), position(&its[0])) {
        (Some(middle), Some(first)) => middle >= first,
        _ => equal_positions(own, its).len() >= 2,
    }
}

fn ends_ahead(own: &Said, its: &Said) -> bool {
    matches!((position(&own[own.len() - 1]), position(&its[its.len() - 1])), (Some(a), Some(b)) if a > b)
}

/// Both change only with their positions, meet at two positions, and never show what the other one has shown.
fn differ_in_motion(own: &Said, its: &Said) -> bool {
    let follows = |said: &Said| {
        said.array_windows()
            .all(|[first, second]| content(first) == content(second) || position(first) != position(second))
    };
    let met = equal_positions(own, its);
    !is_still(own, its)
        && !is_still(its, own)
        && follows(own)
        && follows(its)
        && met.iter().any(|at| *at != met[0])
        && own.iter().all(|a| its.iter().all(|b| content(a) != content(b)))
}

fn approaches(own: &Said, its: &Said) -> bool {
    if content(&own[0]) == content(&its[0]) {
        return false;
    }
    if is_still(own, its) {
        return has_moved(own) && its[0].is_some() && !has_reached(own, its);
    }
    let has_grown = matches!((position(&own[0]), position(&own[own.len() - 1])), (Some(a), Some(b)) if b > a);
    !(has_grown && ends_ahead(own, its) || differ_in_motion(own, its))
}

fn is_catching_up(rounds: &Rounds, node: usize) -> bool {
    (0..rounds[0].len()).any(|other| {
        (0..rounds[0][0].len()).any(|part| approaches(&said(rounds, node, part), &said(rounds, other, part)))
    })
}

/// The shape of each part that has a violation.
pub(crate) fn violations(rounds: &Rounds) -> Vec<&'static str> {
    let idle = Vec::from_iter((0..rounds[0].len()).filter(|node| !is_catching_up(rounds, *node)));
    let mut shapes = Vec::new();
    for part in 0..rounds[0][0].len() {
        let mut found = Vec::new();
        for (one, other) in idle.iter().flat_map(|one| idle.iter().map(move |other| (*one, *other))) {
            let (own, its) = (said(rounds, one, part), said(rounds, other, part));
            let lists =
                |said: &Said, node| said.iter().all(|line| line.as_ref().is_some_and(|l| l.members.contains(&node)));
            if one == other || !lists(&own, one) {
                continue;
            }
            if lists(&own, other) && its.iter().all(Option::is_none) {
                found.push("members");
            }
            if !lists(&its, other) {
                continue;
            }
            let pairs = || own.iter().flatten().zip(its.iter().flatten());
            let are_still = is_still(&own, &its) && is_still(&its, &own);
            if pairs().all(|(a, b)| a.members != b.members) {
                found.push("members");
            } else if pairs().any(|(a, b)| a.state == b.state) {
                continue;
            } else if are_still && has_reached(&own, &its) && has_reached(&its, &own) || differ_in_motion(&own, &its) {
                found.push("diverged");
            } else if is_still(&its, &own) && !has_moved(&its) && !ends_ahead(&its, &own) {
                found.push("stuck");
            }
        }
        shapes.extend(found.into_iter().min());
    }
    shapes
}
