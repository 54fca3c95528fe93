//! Tests the verdicts on a simulated lease, for which three candidates compete. They are cut off from its server,
//! paused and killed.

use temblor_checkers::logs::Flushing;
use temblor_checkers::messaging::Messaging;
use temblor_checkers::verdict::Judgement;

use super::seeds;
use super::setup::Rng;
use super::watched_run::{NODES, WatchedRun};
use crate::store::event_logs::texts::PatternKey;

const TICK_MS: u64 = 200;
const LEASE_MS: u64 = 1_000;
/// Two nodes have clearly led together if both have worked in so many ticks in a row.
const CLEAR_TICKS: u32 = 7;

#[derive(Clone, Copy, Default)]
struct Candidate {
    /// Until when the candidate believes that it leads.
    leads_until_ms: Option<u64>,
    is_cut_off: bool,
    is_paused: bool,
}

/// The server that grants the lease.
#[derive(Default)]
struct Server {
    holder: usize,
    expires_ms: u64,
}

impl Candidate {
    fn draw_fault(&mut self, node: usize, run: &mut WatchedRun, rng: &mut Rng) {
        match rng.below(40) {
            0..4 if self.is_paused => {
                run.resume(node);
                self.is_paused = false;
            }
            _ if self.is_paused => {}
            0 => {
                run.pause(node);
                self.is_paused = true;
            }
            1 => {
                run.restart(node);
                self.leads_until_ms = None;
            }
            2 | 3 => self.is_cut_off = !self.is_cut_off,
            _ => {}
        }
    }

    /// Works and renews the lease. A flawed leader goes on until the server tells it otherwise. Returns whether it
    /// worked.
    fn act(&mut self, node: usize, is_flawed: bool, server: &mut Server, run: &mut WatchedRun) -> bool {
        let now_ms = run.now_ms;
        // Even a correct leader may work once more when it wakes.
        let has_worked = self.leads_until_ms.is_some();
        if has_worked {
            run.log(node, "job".to_owned());
        }

        let leads_until_ms = if self.is_cut_off {
            self.leads_until_ms.filter(|until_ms| is_flawed || now_ms < *until_ms)
        } else if server.holder == node || server.expires_ms <= now_ms {
            *server = Server { holder: node, expires_ms: now_ms + LEASE_MS };
            Some(server.expires_ms)
        } else {
            None
        };
        match (self.leads_until_ms, leads_until_ms) {
            (None, Some(_)) => run.log(node, "won".to_owned()),
            (Some(_), None) => run.log(node, "resigned".to_owned()),
            _ => {}
        }
        self.leads_until_ms = leads_until_ms;
        has_worked
    }
}

/// Runs the candidates. Returns the most ticks in a row in which the same two have worked.
fn compete(run: &mut WatchedRun, is_flawed: bool, rng: &mut Rng) -> u32 {
    let mut candidates = [Candidate::default(); NODES];
    let mut server = Server::default();
    // By the third node: for how many ticks the two others have worked.
    let mut together = [0; NODES];
    let mut longest = 0;
    for tick in 0..80 {
        run.now_ms += TICK_MS;
        let mut workers = Vec::new();
        for (node, candidate) in candidates.iter_mut().enumerate().skip(1) {
            if tick > 2 {
                candidate.draw_fault(node, run, rng);
            }
            if !candidate.is_paused && candidate.act(node, is_flawed, &mut server, run) {
                workers.push(node);
            }
        }

        for (third, ticks) in together.iter_mut().enumerate().skip(1) {
            let both_worked = workers.iter().filter(|node| **node != third).count() == 2;
            *ticks = if both_worked { *ticks + 1 } else { 0 };
            longest = longest.max(*ticks);
        }
    }
    longest
}

#[test]
fn a_correct_lease_is_never_red_and_a_clear_overlap_never_a_plain_ok() {
    let mut violations = 0;
    for mut rng in seeds() {
        let flushing = rng.pick(&[Flushing::Declared, Flushing::Undeclared, Flushing::Buffered]);
        let patterns = [(PatternKey::Leader, "won"), (PatternKey::StepsDown, "resigned"), (PatternKey::Works, "job")];
        let patterns = &patterns[..2 + rng.below(2)];
        let is_flawed = rng.one_in(2);

        let mut run = WatchedRun::new("one-leader-at-a-time", patterns, Messaging::default(), flushing);
        let is_broken = compete(&mut run, is_flawed, &mut rng) >= CLEAR_TICKS;
        let (verdict, history) = run.finish();

        let case = format!("{flushing:?} {verdict:?}\n{history}");
        match verdict.judgement {
            Judgement::Invalid => assert!(is_flawed, "{case}"),
            Judgement::Valid if verdict.exercised > 0 || verdict.reason.is_none() => assert!(!is_broken, "{case}"),
            _ => assert!(flushing != Flushing::Declared, "{case}"),
        }
        violations += usize::from(verdict.judgement == Judgement::Invalid);
    }
    assert!(violations > 10, "{violations}");
}
