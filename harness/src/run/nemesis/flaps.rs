//! `flap`: links are cut and restored in turns.
//!
//! ```text
//! Cut --timer or lifted--> Counting --counted--> Whole --timer--> Cut
//! Whole --lifted--> ended
//! ```
//!
//! The timer does not wait for a count, so the next cut may come first. The exit of a node changes nothing.

use std::collections::BTreeMap;

use temblor_checkers::faults::evidence::LinkEvidence;
use temblor_workloads::plan::{Fault, Kind};

use super::context::Context;
use super::ops::{Effect, OpenOp};
use super::running::Progress;
use super::{NotApplied, links};
use crate::run::order::{Order, Places};
use crate::run::schedule::ScheduleEntry;
use crate::testbed::proxy::FaultImpact;

#[derive(Debug)]
pub(super) struct Flap {
    id: u32,
    op: OpenOp,
    kind: Kind,
    links: Places,
    state: State,
    is_lifted: bool,
    /// When the links were cut, since the run began.
    cut_at_us: Vec<u64>,
    /// When the links were restored, since the run began.
    whole_at_us: Vec<u64>,
    /// The blocked frames on each link so far.
    blocked: BTreeMap<(usize, usize), u64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Cut,
    /// The links are restored, and the executor is counting what the last cut has blocked.
    Counting,
    Whole,
}

impl Flap {
    pub fn begin(fault: &Fault, cx: &mut Context<'_>) -> Result<Self, NotApplied> {
        let (op, links) = links::invoke(fault, cx)?;
        let mut flap = Self {
            id: fault.id,
            op,
            kind: fault.fault.clone(),
            links,
            state: State::Whole,
            is_lifted: false,
            cut_at_us: Vec::new(),
            whole_at_us: Vec::new(),
            blocked: BTreeMap::new(),
        };
        flap.toggle(cx);
        Ok(flap)
    }

    pub fn lift(&mut self, cx: &mut Context<'_>) -> Progress {
        self.is_lifted = true;
        match self.state {
            State::Cut => self.restore(cx),
            State::Counting => {}
            State::Whole => return self.conclude(cx),
        }
        Progress::Running
    }

    pub fn on_timer(&mut self, cx: &mut Context<'_>) -> Progress {
        if !self.is_lifted {
            self.toggle(cx);
        }
        Progress::Running
    }

    /// Handles the executor's count of what one cut has blocked.
    pub fn on_counted(&mut self, impacts: &[FaultImpact], cx: &mut Context<'_>) -> Progress {
        for impact in impacts.iter().filter(|impact| impact.frames > 0) {
            *self.blocked.entry((impact.from, impact.to)).or_default() += impact.frames;
        }

        if self.state == State::Counting {
            self.state = State::Whole;
        }
        if self.is_lifted { self.conclude(cx) } else { Progress::Running }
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
        cx.schedule_in(length_us.saturating_mul(1_000), ScheduleEntry::Turn(self.id));
    }

    fn cut(&mut self, cx: &mut Context<'_>) {
        self.state = State::Cut;
        self.cut_at_us.push(cx.now_ns / 1_000);
        cx.orders.push(Order::Disturb { fault: self.id, kind: self.kind.clone(), links: self.links.clone() });
    }

    fn restore(&mut self, cx: &mut Context<'_>) {
        self.state = State::Counting;
        self.whole_at_us.push(cx.now_ns / 1_000);
        cx.orders.push(Order::Calm { fault: self.id, links: self.links.clone() });
    }

    fn conclude(&mut self, cx: &mut Context<'_>) -> Progress {
        assert_eq!(self.state, State::Whole, "a flap leaves its links restored");
        let blocked = self
            .blocked
            .iter()
            .map(|((from, to), frames)| (cx.name(*from).to_owned(), cx.name(*to).to_owned(), *frames));

        let mut evidence = LinkEvidence::default();
        evidence.blocked = Some(blocked.collect());
        evidence.cut_at_us = Some(std::mem::take(&mut self.cut_at_us));
        evidence.whole_at_us = Some(std::mem::take(&mut self.whole_at_us));
        self.op.conclude(Effect::observed_if(!self.blocked.is_empty()), evidence, cx)
    }
}
