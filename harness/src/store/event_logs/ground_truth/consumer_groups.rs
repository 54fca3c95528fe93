//! Tests the verdicts on a simulated consumer group. Three consumers share a partition that moves between them. They
//! fetch batches, commit now and then, and are killed.

use temblor_checkers::logs::Flushing;
use temblor_checkers::messaging::Messaging;
use temblor_checkers::verdict::Judgement;

use super::seeds;
use super::setup::Rng;
use super::watched_run::{NODES, WatchedRun, name};
use crate::store::event_logs::texts::PatternKey;

const MESSAGES: usize = 12;
const BATCH: usize = 3;

/// Runs a consumer group. Returns the messages in the order in which they were handled.
fn consume(run: &mut WatchedRun, commits_first: bool, rng: &mut Rng) -> Vec<usize> {
    let mut handled = Vec::new();
    let mut batches: [Vec<usize>; NODES] = Default::default();
    let mut owner = 1;
    let mut committed = 0;
    let mut fetched = 0;
    while fetched < MESSAGES || batches.iter().any(|batch| !batch.is_empty()) {
        run.now_ms += 200;
        let node = 1 + rng.below(NODES - 1);
        if rng.one_in(12) {
            // A consumer that loses the partition without a kill still handles the rest of its batch.
            if rng.one_in(2) {
                run.restart(owner);
                batches[owner].clear();
            }
            owner = node;
            fetched = committed;
        } else if let Some(message) = batches[node].pop() {
            run.log(node, format!("handled {message}"));
            handled.push(message);
        } else if node == owner {
            if rng.one_in(2) {
                committed = fetched;
            }
            batches[node] = Vec::from_iter((fetched..MESSAGES.min(fetched + BATCH)).rev());
            fetched += batches[node].len();
            if commits_first {
                committed = fetched;
            }
        }
    }
    handled
}

#[test]
fn a_consumer_group_is_red_if_and_only_if_it_skips_or_swaps() {
    let mut violations = 0;
    for mut rng in seeds() {
        let flushing = rng.pick(&[Flushing::Declared, Flushing::Undeclared, Flushing::Buffered]);
        let has_offsets = rng.one_in(2);
        let patterns: &[_] = match has_offsets {
            true => &[(PatternKey::Deliver, "handled <pos>")],
            false => &[(PatternKey::Broadcast, "sent <id>"), (PatternKey::Deliver, "handled <id>")],
        };
        let messaging = Messaging { consumer_groups: vec![(1..NODES).map(name).collect()], ..Messaging::default() };

        let mut run = WatchedRun::new("fifo-order", patterns, messaging, flushing);
        (0..MESSAGES).for_each(|message| run.log(0, format!("sent {message}")));
        let handled = consume(&mut run, rng.one_in(2), &mut rng);
        let (verdict, history) = run.finish();

        // Offsets alone don't show what is missing before the first one.
        let first = if has_offsets { handled.iter().copied().min().unwrap_or(0) } else { 0 };
        let follows_previous = |at: usize| handled[at] == first || handled[..at].contains(&(handled[at] - 1));
        let is_broken = !(0..handled.len()).all(follows_previous);

        let case = format!("{flushing:?} {handled:?} {verdict:?}\n{history}");
        match verdict.judgement {
            Judgement::Invalid => assert!(is_broken, "{case}"),
            Judgement::Valid if verdict.exercised > 0 || verdict.reason.is_none() => {
                assert!(!is_broken || flushing == Flushing::Buffered, "{case}")
            }
            _ => assert!(flushing != Flushing::Declared, "{case}"),
        }
        violations += usize::from(verdict.judgement == Judgement::Invalid);
    }
    assert!(violations > 10, "{violations}");
}
