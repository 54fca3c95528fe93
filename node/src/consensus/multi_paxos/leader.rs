//! The leader: once a majority has adopted its ballot, it proposes for any number of slots (van Renesse and Altinbuken 2015,
//! section 2).
//!
//! ```text
//! process Leader(acceptors, replicas)
//!   on ⟨propose, s, c⟩: if ∄c': ⟨s, c'⟩ ∈ proposals then proposals := proposals ∪ {⟨s, c⟩}
//!                       if active then spawn(Commander(self(), acceptors, replicas, ⟨ballot_num, s, c⟩))
//!   on ⟨adopted, ballot_num, pvals⟩: proposals := proposals ⊲ pmax(pvals)
//!                       ∀⟨s, c⟩ ∈ proposals: spawn(Commander(self(), acceptors, replicas, ⟨ballot_num, s, c⟩)); active := true
//!   on ⟨preempted, ⟨r', λ'⟩⟩: if ⟨r', λ'⟩ > ballot_num then active := false; ballot_num := ⟨r' + 1, self()⟩
//!                       // and a scout once λ' is suspected to have failed (section 3)
//! ```
//!
//! Only the active leader chooses slots (section 4, colocation: replicas, leaders and acceptors are in one process, and a
//! passive leader forwards proposals to the active one). So only the active leader has proposals, which are those of its
//! commanders.

use std::collections::BTreeMap;

use super::commander::Commander;
use super::message::{PValue, Proposal, Slot};
use super::scout::Scout;
use crate::bugs::Bug;
use crate::consensus::ballot::Ballot;
use crate::layer::Context;
use crate::replication::Command;

/// A leader.
#[derive(Debug, Default)]
pub(super) struct Leader {
    /// Its role.
    pub role: Role,
    /// The highest round that it knows.
    seen: u64,
}

/// The role of a leader.
#[derive(Debug, Default)]
pub(super) enum Role {
    /// It watches the active leader.
    #[default]
    Passive,
    /// It waits for a majority to adopt its ballot.
    Scouting(Scout),
    /// Proposing.
    Active(Reign),
}

/// The state of an active leader.
#[derive(Debug)]
pub(super) struct Reign {
    /// Its ballot, adopted by a majority.
    pub ballot: Ballot,
    /// The next slot without a proposal.
    pub slot_in: Slot,
    /// The commanders of all undecided slots.
    pub commanders: BTreeMap<Slot, Commander>,
}

impl Leader {
    /// A ballot above all that this leader may have used. Its own acceptor has adopted each of those durably before any other
    /// node got it, so no ballot is used twice, even after a crash.
    pub(crate) fn next_ballot(&mut self, adopted: Option<Ballot>, cx: &Context<'_>) -> Ballot {
        let adopted = adopted.filter(|_| !cx.bug(Bug::BallotReused)).map_or(0, |ballot| ballot.round);
        self.seen = 1 + self.seen.max(adopted);
        Ballot { round: self.seen, node: cx.me() }
    }

    /// Its current ballot.
    pub(super) fn ballot(&self) -> Option<Ballot> {
        match &self.role {
            Role::Passive => None,
            Role::Scouting(scout) => Some(scout.ballot),
            Role::Active(reign) => Some(reign.ballot),
        }
    }

    /// The scout for this ballot, if it is still active.
    pub(crate) fn scout(&mut self, ballot: Ballot) -> Option<&mut Scout> {
        match &mut self.role {
            Role::Scouting(scout) if scout.ballot == ballot => Some(scout),
            _ => None,
        }
    }

    /// The state of its reign, if it is active.
    pub(crate) fn reign(&mut self) -> Option<&mut Reign> {
        match &mut self.role {
            Role::Active(reign) => Some(reign),
            _ => None,
        }
    }

    /// Makes this leader passive because of a higher ballot. Returns whether it was active.
    pub(crate) fn preempted(&mut self, by: Ballot) -> bool {
        self.seen = self.seen.max(by.round);
        let preempted = self.ballot().is_some_and(|ballot| ballot < by);
        if preempted {
            self.role = Role::Passive;
        }
        preempted
    }
}

impl Reign {
    /// Starts a commander.
    pub(super) fn spawn(&mut self, slot: Slot, command: Proposal) -> PValue {
        let pvalue = PValue { ballot: self.ballot, slot, command };
        self.slot_in = self.slot_in.max(slot + 1);
        self.commanders.insert(slot, Commander::new(pvalue.clone()));
        pvalue
    }

    /// Whether there is a commander for this command.
    pub(crate) fn proposes(&self, command: &Command) -> bool {
        self.commanders.values().any(|commander| commander.pvalue.command.as_ref() == Some(command))
    }
}
