//! One leader at a time, tick by tick, and all follow the leader, from each node's last words.

pub(crate) const NAMES: [&str; 2] = ["one-leader-at-a-time", "all-follow-the-leader"];

/// What happens to a node in one tick.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Act {
    Claims,
    StepsDown,
    Works,
    Follows(usize),
    Restarts,
    Pauses,
    Resumes,
    Idles,
}

/// One act for each tick.
pub(crate) type Story = [(usize, Act)];

fn acts_until(story: &Story, node: usize, tick: usize) -> impl DoubleEndedIterator<Item = Act> + '_ {
    story[..=tick].iter().filter(move |(actor, _)| *actor == node).map(|(_, act)| *act)
}

pub(crate) fn is_paused(story: &Story, node: usize, tick: usize) -> bool {
    acts_until(story, node, tick).rfind(|act| [Act::Pauses, Act::Resumes].contains(act)) == Some(Act::Pauses)
}

fn last_role(story: &Story, node: usize, tick: usize) -> Option<Act> {
    acts_until(story, node, tick)
        .rfind(|act| matches!(act, Act::Claims | Act::StepsDown | Act::Follows(_) | Act::Restarts))
}

pub(crate) fn has_claim(story: &Story, node: usize, tick: usize) -> bool {
    last_role(story, node, tick) == Some(Act::Claims)
}

/// Whether a node has worked by this tick, and works again before its next election, restart or pause.
fn is_working(story: &Story, node: usize, tick: usize) -> bool {
    let before = acts_until(story, node, tick).rfind(|act| [Act::Works, Act::Claims, Act::Restarts].contains(act));
    let mut later = story[tick + 1..].iter().filter(|(actor, _)| *actor == node).map(|(_, act)| *act);
    before == Some(Act::Works)
        && later.find(|act| [Act::Works, Act::Claims, Act::Restarts, Act::Pauses].contains(act)) == Some(Act::Works)
}

/// The most ticks in a row after which the same two nodes lead and run.
pub(crate) fn longest_overlap(story: &Story, nodes: usize) -> usize {
    let has_works = story.iter().any(|(_, act)| *act == Act::Works);
    let leads = |node: usize, tick: usize| {
        !is_paused(story, node, tick)
            && if has_works { is_working(story, node, tick) } else { has_claim(story, node, tick) }
    };

    let mut longest = 0;
    for (one, other) in (0..nodes).flat_map(|one| (0..one).map(move |other| (one, other))) {
        let mut length = 0;
        for tick in 0..story.len() {
            length = if leads(one, tick) && leads(other, tick) { length + 1 } else { 0 };
            longest = longest.max(length);
        }
    }
    longest
}

/// Whether all nodes follow the last leader; `None` if nobody leads in the end.
pub(crate) fn all_follow(story: &Story, nodes: usize) -> Option<bool> {
    let end = story.len() - 1;
    let (leader, _) = *story.iter().rfind(|(node, act)| *act == Act::Claims && has_claim(story, *node, end))?;
    let follows = |node: usize| {
        let mut acts = acts_until(story, node, end);
        acts.rfind(|act| matches!(act, Act::Claims | Act::Follows(_) | Act::Restarts)) == Some(Act::Follows(leader))
    };
    Some((0..nodes).all(|node| node == leader || follows(node)))
}
