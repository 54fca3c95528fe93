//! Linearizability of registers. Each key is judged on its own, because a system is linearizable if each of its objects is
//! (Herlihy and Wing 1990).
//!
//! The keys take turns with growing effort, so that a hard key does not block the others: one violation is enough, even if other
//! keys stay undecided.

mod account;
mod problem;

use crate::ledger::registers::{Access, RegisterHistory, RegisterLedger};
use crate::linearizability::operation::NEVER;
use crate::linearizability::{SearchResult, search};
use crate::op::NULL;
use crate::property::{Ending, Finding, Property};
use crate::tally::{Rank, Tally};
use account::account;
use problem::Problem;

/// The effort for each key in the first round (plus a little per operation), and for all rounds together: about ten seconds.
const FIRST: u64 = 1_000_000;
const ALL: u64 = 1_000_000_000;

/// Registers are linearizable.
struct Linearizable;

/// A checker of registers.
pub fn linearizable() -> Box<dyn Property> {
    Box::new(Linearizable)
}

impl Property for Linearizable {
    fn finish(self: Box<Self>, end: &Ending<'_>) -> Finding {
        let registers = &end.ledger.registers;
        let initially = registers.initially.unwrap_or(NULL);
        let exercised = registers.all.iter().map(|register| exercised(register, initially)).sum();
        let (violated, undecided) = judged(registers);
        let (mut tally, mut unknown) = (Tally::new(), None);
        for (register, place) in violated {
            let problem = Problem::of(register, registers);
            let line = register.line(place).index;
            match account(&problem, end) {
                Ok(proof) => tally.add(None, Rank::First, line, || proof),
                Err(why) => unknown = Some(why),
            }
        }
        if let Some(register) = undecided.first() {
            let key = registers.value(register.key);
            unknown = Some(format!("it takes too long to find out whether key {key} is linearizable"));
        }
        Finding::of_safety(tally, exercised).or_unknown(unknown)
    }
}

/// The registers without a valid order, each with the position where that became certain, and the undecided registers.
fn judged(registers: &RegisterLedger) -> (Vec<(&RegisterHistory, u32)>, Vec<&RegisterHistory>) {
    let (mut violated, mut undecided) = (Vec::new(), registers.all.iter().collect::<Vec<_>>());
    let (mut left, mut effort) = (ALL, FIRST);
    while !undecided.is_empty() && left > 0 {
        undecided.retain(|register| {
            let problem = Problem::of(register, registers);
            let effort = (effort + 100 * problem.operations.len() as u64).min(left);
            let (found, unused) = search(&problem.object, &problem.operations, effort);
            left -= effort - unused;
            if let SearchResult::Nothing(place) = found {
                violated.push((*register, place));
            }
            found == SearchResult::Unknown
        });
        effort *= 8;
    }
    (violated, undecided)
}

/// How many replies could have been stale: those to requests that began after some change had certainly taken effect, because it was
/// acknowledged or seen.
fn exercised(register: &RegisterHistory, initially: u64) -> u64 {
    let returned = || register.requests.iter().filter(|request| request.end != NEVER);
    let shows_change = |access: Access| match access {
        Access::Write(_) | Access::Cas(..) | Access::Append(_) => true,
        Access::Read(value) => value != initially,
        Access::Differs(value) => value == initially,
        Access::Refused(_) | Access::Nothing => false,
    };
    let first = returned().filter(|request| shows_change(request.access)).map(|request| request.end).min();
    let is_answer = |access: Access| matches!(access, Access::Read(_) | Access::Cas(..));
    let answers = returned().filter(|request| is_answer(request.access));
    answers.filter(|request| first.is_some_and(|first| request.call > first)).count() as u64
}
