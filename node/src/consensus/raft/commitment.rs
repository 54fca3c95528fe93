//! Commitment in Raft (sections 5.3 and 5.4.2), and its consequences.

use super::clients::INCARNATION;
use super::{Raft, Role, quorum};
use crate::bugs::Bug;
use crate::indication::Indication;
use crate::layer::Context;

impl Raft {
    /// Figure 2, leaders: an entry of the leader's own term is committed once a majority has it. An entry of an earlier term
    /// may still be replaced even if a majority has it (figure 8), so it is committed together with a later one.
    pub(super) fn advance_commit(&mut self, cx: &mut Context<'_>) {
        let mut matched: Vec<u64> = self.followers.values().map(|progress| progress.match_index).collect();
        matched.push(self.log.last_index());
        matched.sort_unstable_by(|a, b| b.cmp(a));
        let index = matched[quorum(cx) - 1];
        let own = self.log.term_at(index) == Some(self.term) || cx.bug(Bug::CountsEarlierTerms);
        if matches!(self.role, Role::Leader) && own {
            self.commit_to(index, cx);
        }
    }

    /// Commits and applies the entries up to here.
    pub(super) fn commit_to(&mut self, index: u64, cx: &mut Context<'_>) {
        if index <= self.commit_index {
            return;
        }
        self.commit_index = index;
        self.persist_commit(cx);
        cx.indicate(Indication::Commit { index });
        while self.last_applied < self.commit_index {
            self.last_applied += 1;
            self.apply(self.last_applied, cx);
        }
        self.answer_reads(cx);
        self.forward_next(cx);
        self.compact(cx);
    }

    /// Figure 2, all servers: applies the next entry to the state machine, which delivers. (5.3)
    fn apply(&mut self, index: u64, cx: &mut Context<'_>) {
        let entry = self.log.entry(index).expect("what is committed is in the log");
        let Some(command) = entry.command else { return };
        let delivered = self.state.apply(&command, cx);
        delivered.into_iter().for_each(|delivery| self.requests.delivered(delivery, INCARNATION, cx));
    }
}
