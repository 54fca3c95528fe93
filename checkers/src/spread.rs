//! Tests whether more gossip messages missed a node than chance explains.
//!
//! Gossip does not promise that every node gets a message. It promises this: the sender, and every node on first
//! receipt, forwards the message to `fanout` other nodes, chosen uniformly at random. This fixes how many messages
//! should miss a node. So we judge the agreement of gossip statistically, with a one-sided test against the exact
//! distribution for this number of nodes and this fanout. It is violated if chance would produce such a run with a
//! probability below 10^-9. (Demers et al. 1987; the lectures, "Broadcast algorithms", third attempt.)
//!
//! Only messages that no crash and no link fault affected count ([`crate::ledger::fault_free`]). All arithmetic uses
//! integers and rounds probabilities up, so that rounding never blames a correct system.

use crate::ledger::messages::Id;
use crate::property::{HistoryEnd, RunEnd};

/// With fewer undisturbed messages, the result is unknown.
const MESSAGES_MIN: u64 = 100;
/// This many messages are enough. Any others are ignored, so that the numbers below fit into 128 bits.
const MESSAGES_MAX: u64 = 1 << 20;
/// A result is a violation if chance would produce it less than once in this many runs.
const ODDS: u128 = 1_000_000_000;
/// Probability 1 in fixed point.
const ONE: u128 = 1 << 60;

/// The result of the test.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Spread {
    /// Chance explains how many messages missed a node; the second number is that of all messages.
    Plausible(u64, u64),
    /// Too many messages missed a node: their number, and a sentence.
    Implausible(u64, String),
    /// Faults left too few messages undisturbed.
    Disturbed(String),
    /// Unknown, for this reason.
    Unknown(String),
}

/// Judges how the messages of a history spread.
pub(crate) fn spread(end: &HistoryEnd<'_>, fanout: u32) -> Spread {
    if *end.close != RunEnd::Drained {
        return Spread::Unknown("the run did not drain in time".to_owned());
    }
    if end.ledger.members.has_changed {
        return Spread::Disturbed("the members changed, and the chances hold only for a fixed group".to_owned());
    }

    let (messages, missed) = count_undisturbed(end);
    if messages < MESSAGES_MIN && !end.ledger.faults.fault_free.is_unbroken() {
        let needed = format!("it takes {MESSAGES_MIN} messages that met no fault to tell a mistake from bad luck");
        return Spread::Disturbed(format!("{needed}, and this run has {messages}"));
    }

    let nodes = end.group.len();
    let miss_chance = chance_to_miss(nodes, fanout as usize);
    if is_plausible(messages, missed, miss_chance) {
        return Spread::Plausible(missed, messages);
    }

    let tenths = miss_chance * 1_000 / ONE;
    let sentence = format!(
        "{missed} of {messages} messages missed a node, but with fanout {fanout} among {nodes} nodes chance explains \
         only {}.{} %",
        tenths / 10,
        tenths % 10
    );
    Spread::Implausible(missed, sentence)
}

/// How many messages no fault affected, and how many of them missed a node.
fn count_undisturbed(end: &HistoryEnd<'_>) -> (u64, u64) {
    let mut messages = 0;
    let mut missed = 0;
    for index in end.ledger.faults.fault_free.undisturbed_messages(end.ledger.messages.len()).into_iter().flatten() {
        let id = Id(index as u32);
        let has_delivered = |node| end.ledger.nodes.get(node).has_ever_delivered(id);
        if messages < MESSAGES_MAX && has_delivered(end.ledger.messages.get(id).sender) {
            messages += 1;
            missed += u64::from(!end.group.iter().all(|node| has_delivered(*node)));
        }
    }
    (messages, missed)
}

/// The probability that a message misses at least one of `nodes`, in fixed point, rounded up.
///
/// We let the nodes that have the message forward it one after the other, and draw their targets one by one. At each
/// draw, all other nodes that were not drawn yet are equally likely, so only the number of nodes that still lack the
/// message matters.
fn chance_to_miss(nodes: usize, fanout: usize) -> u128 {
    let others = nodes.saturating_sub(1);
    // `chances[k]` is the probability that k nodes still lack the message.
    let mut chances = vec![0; nodes.max(1)];
    chances[others] = ONE;
    for forwarders in 0..nodes {
        // If every node that has the message has forwarded it, the spreading is over.
        chances[nodes - forwarders..].fill(0);
        if chances[1.min(others)..].iter().all(|chance| *chance == 0) {
            break;
        }
        for drawn in 0..fanout.min(others) {
            draw_target(&mut chances, (others - drawn) as u128);
        }
    }
    ONE - chances[0]
}

/// Draws one more node among `left` remaining ones. `chances` are by the number of nodes that lack the message, rounded
/// down.
fn draw_target(chances: &mut [u128], candidates: u128) {
    for lacking in 0..chances.len() {
        // This many lack it afterwards if the target already had the message, or if one more lacked it and was drawn.
        let chance_unchanged = chances[lacking];
        let chance_of_one_more = chances.get(lacking + 1).copied().unwrap_or(0);
        if chance_unchanged > 0 || chance_of_one_more > 0 {
            let lacking_before = lacking as u128 + 1;
            chances[lacking] = chance_unchanged * candidates.saturating_sub(lacking as u128) / candidates
                + chance_of_one_more * lacking_before / candidates;
        }
    }
}

/// Whether chance would miss `missed` or more of `messages` at least once in [`ODDS`] runs, if each is missed with
/// probability `miss`.
///
/// We compute each term of the binomial distribution from its neighbour, relative to the greatest term. Terms that
/// favour the system are rounded up, the others down.
fn is_plausible(messages: u64, missed: u64, miss_chance: u128) -> bool {
    assert!(missed <= messages && messages <= MESSAGES_MAX, "no more are counted");
    let n = u128::from(messages);
    let observed = u128::from(missed);
    if n * miss_chance >= observed * ONE {
        // No more than expected.
        return true;
    }
    if miss_chance == 0 {
        return false;
    }
    let mode = (n + 1) * miss_chance / ONE;
    let total = sum_up_to_mode(n, mode, miss_chance) + sum_above_mode(n, mode, miss_chance);
    tail_sum(n, observed, mode, miss_chance) * ODDS >= total
}

/// The value given to the term at the mode of the distribution. All other terms are relative to it.
const GREATEST_TERM: u128 = 1 << 62;

/// The fractional bits of a ratio of two terms.
const RATIO_BITS: u32 = 32;

/// P(index + 1 misses) / P(index misses) among `n` messages, in fixed point, rounded down.
fn ratio(n: u128, index: u128, miss_chance: u128) -> u128 {
    (((n - index) * miss_chance) << RATIO_BITS) / ((index + 1) * (ONE - miss_chance))
}

/// The sum of the terms up to and including the greatest one, rounded down.
fn sum_up_to_mode(n: u128, mode: u128, miss_chance: u128) -> u128 {
    let mut sum = GREATEST_TERM;
    let mut term = GREATEST_TERM;
    let mut index = mode;
    while index > 0 && term > 0 {
        index -= 1;
        let ratio = (((index + 1) * (ONE - miss_chance)) << RATIO_BITS) / ((n - index) * miss_chance);
        term = (term * ratio) >> RATIO_BITS;
        sum += term;
    }
    sum
}

/// The sum of the terms beyond the greatest one, rounded down.
fn sum_above_mode(n: u128, mode: u128, miss_chance: u128) -> u128 {
    let mut sum = 0;
    let mut term = GREATEST_TERM;
    let mut index = mode;
    while index < n && term > 0 {
        term = (term * ratio(n, index, miss_chance)) >> RATIO_BITS;
        index += 1;
        sum += term;
    }
    sum
}

/// The sum of the terms for `observed` or more misses, which is beyond the mode, rounded up.
fn tail_sum(n: u128, observed: u128, mode: u128, miss_chance: u128) -> u128 {
    let mut sum = 0;
    let mut term = GREATEST_TERM;
    let mut index = mode;
    while index < n && term > 1 {
        if index >= observed {
            sum += term;
        }
        term = (term * (ratio(n, index, miss_chance) + 1)).div_ceil(1 << RATIO_BITS);
        index += 1;
    }
    // None of the remaining terms is greater than the last one.
    sum + term * (n - index.max(observed) + 1)
}

#[cfg(test)]
mod tests {
    use super::{MESSAGES_MAX, ONE, chance_to_miss, is_plausible};

    /// In tenths of a per cent.
    fn permille(nodes: usize, fanout: usize) -> u128 {
        (chance_to_miss(nodes, fanout) * 1_000 + ONE / 2) / ONE
    }

    #[test]
    fn the_chances_are_those_of_simulations() {
        assert_eq!([permille(5, 3), permille(10, 3), permille(50, 3)], [16, 224, 916]);
        assert_eq!([permille(4, 3), permille(2, 1), permille(1, 3), permille(5, 9)], [0, 0, 0, 0]);
        assert_eq!([permille(5, 0), permille(1, 0), permille(0, 3)], [1_000, 0, 0]);
        assert_eq!(chance_to_miss(5, 4), 0);
    }

    #[test]
    fn a_small_case_is_exact_by_hand() {
        // n1 forwards to n2 or n3. That node forwards back to n1 with probability 1/2, which ends the spreading.
        let half = chance_to_miss(3, 1);
        assert!(half.abs_diff(ONE / 2) < 16, "{half}");
    }

    #[test]
    fn the_largest_group_takes_no_longer_than_a_moment() {
        assert_eq!(permille(1_024, 1_023), 0);
        assert_eq!(permille(1_024, 500), 0);
        assert_eq!(permille(1_024, 1), 1_000);
    }

    /// The same probability by trying all choices, with fanout 2: how many choices miss a node, and how many there are.
    fn by_all_choices(nodes: usize) -> (u64, u64) {
        let pairs: Vec<Vec<(usize, usize)>> = (0..nodes)
            .map(|me| {
                let others: Vec<usize> = (0..nodes).filter(|node| *node != me).collect();
                let total = others.iter().flat_map(|a| others.iter().map(move |b| (*a, *b)));
                total.filter(|(a, b)| a < b).collect()
            })
            .collect();
        let each = pairs[0].len();
        let total = each.pow(nodes as u32);
        let misses = (0..total).filter(|choice| {
            let mut reached = vec![false; nodes];
            let mut waiting = vec![0];
            reached[0] = true;
            while let Some(node) = waiting.pop() {
                let (a, b) = pairs[node][choice / each.pow(node as u32) % each];
                for to in [a, b] {
                    if !std::mem::replace(&mut reached[to], true) {
                        waiting.push(to);
                    }
                }
            }
            !reached.iter().all(|reached| *reached)
        });
        (misses.count() as u64, total as u64)
    }

    #[test]
    fn the_chance_is_that_of_all_choices_tried_and_rounded_up() {
        for nodes in [3, 4, 5] {
            let (misses, total) = by_all_choices(nodes);
            let expected = u128::from(misses) * ONE / u128::from(total);
            let chance = chance_to_miss(nodes, 2);
            assert!((expected..expected + 256).contains(&chance), "{nodes}: {misses} of {total}");
        }
    }

    /// The first count that chance no longer explains.
    fn first_implausible(messages: u64, miss_chance: u128) -> u64 {
        (0..=messages).find(|missed| !is_plausible(messages, *missed, miss_chance)).unwrap_or(messages + 1)
    }

    #[test]
    fn the_bounds_are_those_of_the_binomial_distribution() {
        // The first x with P(X >= x) < 10^-9, from exact fractions.
        let of = |per_mille: u128| ONE * per_mille / 1_000;
        let bounds = [(100, 16), (1_000, 16), (10_000, 16), (200, 224), (1_000, 500), (150, 916)];
        let found = bounds.map(|(messages, per_mille)| first_implausible(messages, of(per_mille)));
        assert_eq!(found, [14, 46, 242, 84, 596, 151]);
    }

    #[test]
    fn what_can_never_be_missed_is_never_missed_and_what_always_is_may_be() {
        assert!(is_plausible(100, 0, 0) && !is_plausible(100, 1, 0));
        assert!(is_plausible(100, 100, ONE) && is_plausible(MESSAGES_MAX, MESSAGES_MAX, ONE));
        assert!(!is_plausible(MESSAGES_MAX, MESSAGES_MAX, ONE / 2));
    }
}
