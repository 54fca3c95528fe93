//! Linearizability of registers. Each key is judged on its own, because a system is linearizable if each of its objects
//! is (Herlihy and Wing 1990).
//!
//! The keys are searched in rounds with a growing budget, so that a hard key does not block the others: one violation
//! is enough, even if other keys stay undecided.

mod problem;
mod witness;

use crate::ledger::registers::{Access, RegisterHistory, RegisterLedger};
use crate::linearizability::operation::NEVER;
use crate::linearizability::{SearchResult, search};
use crate::op::NULL;
use crate::property::{Finding, HistoryEnd, Property};
use crate::tally::{Tally, ViolationKind};
use problem::Problem;
use witness::explain_violation;

/// The search budget for each key in the first round, plus a little per operation.
const FIRST_ROUND_BUDGET: u64 = 1_000_000;
/// The search budget for all rounds together: about ten seconds.
const TOTAL_BUDGET: u64 = 1_000_000_000;

/// Checks that registers are linearizable.
struct Linearizable;

/// A checker of registers.
pub(crate) fn linearizable() -> Box<dyn Property> {
    Box::new(Linearizable)
}

impl Property for Linearizable {
    fn finish(self: Box<Self>, end: &HistoryEnd<'_>) -> Finding {
        let registers = &end.ledger.registers;
        let initially = registers.initially.unwrap_or(NULL);
        let exercised = registers.all.iter().map(|register| count_possibly_stale(register, initially)).sum();
        let (violated, undecided) = search_all(registers);

        let mut tally = Tally::new();
        let mut unknown = None;
        for (register, position) in violated {
            let problem = Problem::of(register, registers);
            let line = register.line(position).index;
            match explain_violation(&problem, end) {
                Ok(proof) => tally.add(None, ViolationKind::Independent, line, || proof),
                Err(why) => unknown = Some(why),
            }
        }

        if let Some(register) = undecided.first() {
            let key = registers.value(register.key);
            unknown = Some(format!("it takes too long to find out whether key {key} is linearizable"));
        }
        Finding::of_safety(tally, exercised).unknown_if_held(unknown)
    }
}

/// The registers without a valid order, each with the position where that became certain, and the undecided registers.
fn search_all(registers: &RegisterLedger) -> (Vec<(&RegisterHistory, u32)>, Vec<&RegisterHistory>) {
    let mut violated = Vec::new();
    let mut undecided: Vec<_> = registers.all.iter().collect();
    let mut total_remaining = TOTAL_BUDGET;
    let mut budget = FIRST_ROUND_BUDGET;

    while !undecided.is_empty() && total_remaining > 0 {
        undecided.retain(|register| {
            let problem = Problem::of(register, registers);
            let budget = (budget + 100 * problem.operations.len() as u64).min(total_remaining);
            let (result, unused_budget) = search(&problem.object, &problem.operations, budget);
            total_remaining -= budget - unused_budget;
            if let SearchResult::Nothing(position) = result {
                violated.push((*register, position));
            }
            result == SearchResult::Unknown
        });
        budget *= 8;
    }
    (violated, undecided)
}

/// How many replies could have been stale: those to requests that began after some change had certainly taken effect,
/// because it was acknowledged or seen.
fn count_possibly_stale(register: &RegisterHistory, initially: u64) -> u64 {
    let returned = || register.requests.iter().filter(|request| request.end != NEVER);
    let shows_change = |access: Access| match access {
        Access::Write(_) | Access::Cas(..) | Access::Append(_) => true,
        Access::Read(value) => value != initially,
        Access::Differs(value) => value == initially,
        Access::Refused(_) | Access::Nothing => false,
    };
    let first_change = returned().filter(|request| shows_change(request.access)).map(|request| request.end).min();

    let observes_value = |access: Access| matches!(access, Access::Read(_) | Access::Cas(..));
    let observations = returned().filter(|request| observes_value(request.access));
    observations.filter(|request| first_change.is_some_and(|first_change| request.call > first_change)).count() as u64
}
