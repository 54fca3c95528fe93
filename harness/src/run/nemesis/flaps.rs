//! `flap`: links are cut and restored in turns.
//!
//! ```text
//! Cut --timer or healed--> Counting --counted--> Restored --timer--> Cut
//! Restored --healed--> ended
//! ```
//!
//! The timer does not wait for a count, so the next cut may come first. The exit of a node changes nothing.

use std::collections::BTreeMap;

use temblor_checkers::faults::evidence::LinkEvidence;
use temblor_workloads::plan::{Aim, Fault, Kind};

use super::context::Context;
use super::ops::{Effect, OpenOp};
use super::running::FaultStatus;
use super::{NotApplied, links};
use crate::run::commands::{Command, Places};
use crate::run::schedule::ScheduleEntry;
use crate::testbed::proxy::FaultImpact;

/// A running flap.
#[derive(Debug)]
pub(super) struct Flap {
    id: u32,
    op: OpenOp,
    kind: Kind,
    links: Places,
    aim: Option<Box<Aim>>,
    state: State,
    /// Whether the fault has been asked to end. It does once the last cut has been counted.
    is_healed: bool,
    /// When the links were cut, since the run began.
    cut_at_us: Vec<u64>,
    /// When the links were restored, since the run began.
    restored_at_us: Vec<u64>,
    /// The blocked frames on each link so far.
    blocked: BTreeMap<(usize, usize), u64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Cut,
    /// The links are restored, and the executor is counting what the last cut has blocked.
    Counting,
    Restored,
}

impl Flap {
    pub(super) fn begin(fault: &Fault, cx: &mut Context<'_>) -> Result<Self, NotApplied> {
        let (op, links) = links::invoke(fault, cx)?;
        let mut flap = Self {
            id: fault.id,
            op,
            kind: fault.fault.clone(),
            links,
            aim: fault.on.clone().map(Box::new),
            state: State::Restored,
            is_healed: false,
            cut_at_us: Vec::new(),
            restored_at_us: Vec::new(),
            blocked: BTreeMap::new(),
        };
        flap.toggle(cx);
        Ok(flap)
    }

    pub(crate) fn heal(&mut self, cx: &mut Context<'_>) -> FaultStatus {
        self.is_healed = true;
        match self.state {
            State::Cut => self.restore(cx),
            State::Counting => {}
            State::Restored => return self.conclude(cx),
        }
        FaultStatus::Running
    }

    pub(crate) fn on_timer(&mut self, cx: &mut Context<'_>) -> FaultStatus {
        if !self.is_healed {
            self.toggle(cx);
        }
        FaultStatus::Running
    }

    /// Handles the executor's count of what one cut has blocked.
    pub(crate) fn on_hits_counted(&mut self, impacts: &[FaultImpact], cx: &mut Context<'_>) -> FaultStatus {
        for impact in impacts.iter().filter(|impact| impact.frames > 0) {
            *self.blocked.entry((impact.from, impact.to)).or_default() += impact.frames;
        }

        if self.state == State::Counting {
            self.state = State::Restored;
        }
        if self.is_healed { self.conclude(cx) } else { FaultStatus::Running }
    }

    /// Cuts or restores the links, and sets the timer for the opposite.
    fn toggle(&mut self, cx: &mut Context<'_>) {
        let Kind::Flap { up_us, down_us, .. } = self.kind else { unreachable!("it is a flap") };
        let length_us = if self.state == State::Cut {
            self.restore(cx);
            up_us
        } else {
            self.cut(cx);
            down_us
        };
        cx.schedule_in(length_us.saturating_mul(1_000), ScheduleEntry::fault_timer(self.id));
    }

    fn cut(&mut self, cx: &mut Context<'_>) {
        self.state = State::Cut;
        self.cut_at_us.push(cx.now_ns / 1_000);
        cx.outbox.push(Command::DisturbLinks {
            fault: self.id,
            kind: self.kind.clone(),
            links: self.links.clone(),
            aim: self.aim.clone(),
        });
    }

    fn restore(&mut self, cx: &mut Context<'_>) {
        self.state = State::Counting;
        self.restored_at_us.push(cx.now_ns / 1_000);
        cx.outbox.push(Command::HealLinks { fault: self.id, links: self.links.clone() });
    }

    /// Completes the op, with the blocked frames and the times of all changes as its evidence.
    fn conclude(&mut self, cx: &mut Context<'_>) -> FaultStatus {
        assert_eq!(self.state, State::Restored, "a flap leaves its links restored");
        let blocked = self
            .blocked
            .iter()
            .map(|((from, to), frames)| (cx.name(*from).to_owned(), cx.name(*to).to_owned(), *frames));

        let evidence = LinkEvidence {
            blocked: Some(blocked.collect()),
            cut_at_us: Some(std::mem::take(&mut self.cut_at_us)),
            whole_at_us: Some(std::mem::take(&mut self.restored_at_us)),
            ..LinkEvidence::default()
        };
        self.op.conclude(Effect::observed_if(!self.blocked.is_empty()), evidence, cx)
    }
}
