//! Rivals: two candidates that never hear each other, and whose voters answer late.
//!
//! A vote, a promise or an acknowledgement that is held for about as long as a candidate is patient comes when the next term has begun, and
//! its sender may have voted for the other by then. So elections are broken off half-way, again and again, and whoever counts an old
//! answer for a new question believes that it was elected.

use rand::seq::SliceRandom;

use crate::draw::Draft;
use crate::draw::templates::Template;
use crate::plan::{Link, When};

/// The answers to one of them are held at most this often.
const HOLDS_MAX: usize = 8;

impl Draft<'_> {
    /// Lets two nodes compete from `begin` on. `pace_us` is about how long one waits for an answer.
    pub(in crate::draw) fn compete(&mut self, template: &Template, begin: u64, pace_us: u64) {
        let mut nodes = self.plan.nodes.clone();
        nodes.shuffle(&mut self.chance);
        if nodes.len() < 3 {
            return;
        }
        let (first, second) = (nodes.remove(0), nodes.remove(0));
        let whole = self.chance.random_range(4 * pace_us..=12 * pace_us).min(self.plan.length_us - begin).max(1);
        let apart = vec![(first.clone(), second.clone()), (second.clone(), first.clone())];
        let mode = self.mode();
        self.cut_off(template, mode, apart, begin, whole);
        for rival in [first, second] {
            let mut at = begin + self.log_uniform(1, pace_us) - 1;
            for _ in 0..HOLDS_MAX {
                let lasts = self.log_uniform(pace_us / 8, pace_us * 3);
                if at + lasts > begin + whole {
                    break;
                }
                nodes.shuffle(&mut self.chance);
                let count = self.chance.random_range(1..=nodes.len());
                // Mostly what its voters answer is late, now and then what it asks them for.
                let asks = self.one_in(4);
                let late = |voter: &String| -> Link {
                    if asks { (rival.clone(), voter.clone()) } else { (voter.clone(), rival.clone()) }
                };
                let late: Vec<Link> = nodes[..count].iter().map(late).collect();
                self.hold_over(template, late, at, at + lasts / 2, at + lasts);
                at += lasts + self.log_uniform(pace_us / 16, pace_us);
            }
            if self.options.rate > 0 {
                let at_us = begin + self.chance.random_range(0..whole);
                self.broadcast(&rival, When::AtUs(at_us));
            }
        }
    }
}
