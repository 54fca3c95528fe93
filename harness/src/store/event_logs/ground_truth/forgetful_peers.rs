//! Tests the verdicts on simulated peers that keep messages only in memory, and pass them on to each other. They are
//! killed now and then.

use std::collections::BTreeSet;

use temblor_checkers::logs::Flushing;
use temblor_checkers::messaging::Messaging;
use temblor_checkers::verdict::Judgement;

use super::seeds;
use super::watched_run::{NODES, WatchedRun};
use crate::store::event_logs::texts::PatternKey;

const MESSAGES: usize = 8;

#[derive(Default)]
struct Peer {
    memory: BTreeSet<usize>,
    /// The messages that the peer has delivered in any of its incarnations.
    delivered: BTreeSet<usize>,
}

impl Peer {
    fn receive(&mut self, node: usize, message: usize, run: &mut WatchedRun) {
        if self.memory.insert(message) {
            self.delivered.insert(message);
            run.log(node, format!("got {message}"));
        }
    }
}

#[test]
fn only_what_a_peer_still_has_binds_the_others() {
    let mut violations = 0;
    for mut rng in seeds() {
        let messaging = Messaging { restart_forgets: true, ..Messaging::default() };
        let patterns = [(PatternKey::Broadcast, "sent <id>"), (PatternKey::Deliver, "got <id>")];
        let mut run = WatchedRun::new("agreement", &patterns, messaging, Flushing::Declared);

        let mut peers: [Peer; NODES] = Default::default();
        for message in 0..MESSAGES {
            run.now_ms += 10;
            run.log(0, format!("sent {message}"));
            let node = 1 + rng.below(NODES - 1);
            peers[node].receive(node, message, &mut run);
            if rng.one_in(3) {
                run.restart(node);
                peers[node].memory.clear();
            }
        }

        // A flawed peer keeps one message to itself.
        let withheld = rng.below(2 * MESSAGES);
        let known = BTreeSet::from_iter(peers.iter().flat_map(|peer| peer.memory.iter().copied()));
        for (node, peer) in peers.iter_mut().enumerate().skip(1) {
            for &message in known.iter().filter(|message| **message != withheld) {
                peer.receive(node, message, &mut run);
            }
        }

        let is_broken = peers[1..].iter().any(|peer| !known.is_subset(&peer.delivered));
        let (verdict, history) = run.finish();
        let expected = if is_broken { Judgement::Invalid } else { Judgement::Valid };
        assert_eq!(verdict.judgement, expected, "{verdict:?}\n{history}");
        violations += usize::from(is_broken);
    }
    assert!(violations > 10, "{violations}");
}
