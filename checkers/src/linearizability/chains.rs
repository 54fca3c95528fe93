//! Decides linearizability without a search, for registers in which every value is written at most once.
//!
//! An operation that saw a value took effect after its write and before the next change. So the operations on one value
//! stand together in every order, and those of two values do where a compare-and-set leads from one to the other. That
//! makes chains. Within a chain the order is given. Of two chains one has to come first if one of its operations had
//! returned before one of the other was called; there is an order unless that holds both ways for some two of them
//! (Gibbons and Korach 1997, "Testing shared memories").

use super::operation::{Action, NEVER, TimedOperation};
use super::states::UNOBSERVED;

/// Whether there is an order; `None` if some value may have been written twice, or a compare-and-set was refused.
pub fn has_order(operations: &[TimedOperation]) -> Option<bool> {
    let mut values = Values::of(operations)?;
    Some(values.are_written(operations) && values.are_replaced_once(operations) && values.chains_fit(operations))
}

/// The position at which the initial value was written. This module shifts all other positions by 1.
const BEGINNING: u32 = 0;
/// No operation.
const NO_OPERATION: u32 = u32::MAX;

/// What was done with a value.
#[derive(Clone)]
struct ValueUses {
    /// The operation that wrote the value.
    writer: u32,
    /// The compare-and-set that replaced the value.
    next: u32,
    /// Whether an operation has observed the value.
    is_seen: bool,
    reads: Span,
}

/// The first return and the last call among some operations.
#[derive(Clone, Copy)]
struct Span {
    first_end: u32,
    last_call: u32,
}

const EMPTY: Span = Span { first_end: NEVER, last_call: BEGINNING };

impl Span {
    fn of(operation: &TimedOperation) -> Span {
        Span { first_end: operation.end.saturating_add(1), last_call: operation.call + 1 }
    }

    fn widen(&mut self, other: Span) {
        self.first_end = self.first_end.min(other.first_end);
        self.last_call = self.last_call.max(other.last_call);
    }

    /// Adds operations that take effect later. Returns whether their times allow that.
    fn append(&mut self, later: Span) -> bool {
        let is_possible = later.first_end > self.last_call;
        self.widen(later);
        is_possible
    }
}

struct Values(Vec<ValueUses>);

impl Values {
    fn of(operations: &[TimedOperation]) -> Option<Values> {
        let unknown = ValueUses { writer: NO_OPERATION, next: NO_OPERATION, is_seen: false, reads: EMPTY };
        let operands = |operation: &TimedOperation| operation.action.makes().max(operation.action.needs());
        let last = operations.iter().filter_map(operands).filter(|value| *value != UNOBSERVED).max();
        let mut values = vec![unknown; last.unwrap_or(0) as usize + 1];

        for (at, operation) in operations.iter().enumerate() {
            let action = operation.action;
            if action.is_read() {
                if operation.returned() {
                    let value = values.get_mut(action.needs()? as usize)?;
                    value.is_seen = true;
                    value.reads.widen(Span::of(operation));
                }
                continue;
            }

            let made = action.makes().filter(|value| *value != 0 && *value != UNOBSERVED)?;
            let value = values.get_mut(made as usize).filter(|value| value.writer == NO_OPERATION)?;
            value.writer = at as u32;
            if let Action::Cas(from, _) = action {
                values.get_mut(from as usize)?.is_seen |= operation.returned();
            }
        }
        Some(Values(values))
    }

    /// Whether each value that was seen was written. A compare-and-set that never returned saw what it expected, if
    /// what it wrote was seen.
    fn are_written(&mut self, operations: &[TimedOperation]) -> bool {
        let mut seen: Vec<usize> = (1..self.0.len()).filter(|value| self.0[*value].is_seen).collect();
        while let Some(value) = seen.pop() {
            let Some(writer) = operations.get(self.0[value].writer as usize) else { return false };
            if let Action::Cas(from, _) = writer.action
                && !std::mem::replace(&mut self.0[from as usize].is_seen, true)
                && from != 0
            {
                seen.push(from as usize);
            }
        }
        true
    }

    /// Records which compare-and-set replaced each value. Returns whether no value was replaced twice.
    fn are_replaced_once(&mut self, operations: &[TimedOperation]) -> bool {
        (1..self.0.len()).all(|value| {
            let ValueUses { writer, is_seen, .. } = self.0[value];
            match operations.get(writer as usize) {
                Some(TimedOperation { action: Action::Cas(from, _), end, .. }) if is_seen || *end != NEVER => {
                    std::mem::replace(&mut self.0[*from as usize].next, writer) == NO_OPERATION
                }
                _ => true,
            }
        })
    }

    /// Whether each chain is consistent, and the chains can be put in an order.
    fn chains_fit(&self, operations: &[TimedOperation]) -> bool {
        let mut chains = Vec::with_capacity(operations.len());
        let mut replaced = 0;
        for (value, ValueUses { writer, is_seen, .. }) in self.0.iter().enumerate() {
            let first = match operations.get(*writer as usize) {
                None if value == 0 => Span { first_end: BEGINNING, last_call: BEGINNING },
                Some(write) if matches!(write.action, Action::Write(_)) && (*is_seen || write.returned()) => {
                    Span::of(write)
                }
                _ => continue,
            };
            let Some((chain, length)) = self.chain(value, first, operations) else { return false };
            replaced += length;
            chains.push(chain);
        }
        // Values that replace each other in a circle are in no chain.
        replaced == self.0.iter().filter(|value| value.next != NO_OPERATION).count() && can_be_ordered(&chains)
    }

    /// The chain that begins with this value, and how many others follow in it; `None` if it contradicts itself.
    fn chain(&self, mut value: usize, mut chain: Span, operations: &[TimedOperation]) -> Option<(Span, usize)> {
        for length in 0.. {
            let ValueUses { next, reads, .. } = self.0[value];
            if !chain.append(reads) {
                return None;
            }
            let Some(next) = operations.get(next as usize) else { return Some((chain, length)) };
            if !chain.append(Span::of(next)) {
                return None;
            }
            value = next.action.makes()? as usize;
        }
        None
    }
}

/// Whether no two chains have to come before each other.
fn can_be_ordered(chains: &[Span]) -> bool {
    let last = chains.iter().map(|chain| chain.last_call).max().unwrap_or(BEGINNING) as usize;
    // By position: the last call in any chain that had a return by then.
    let mut reach = vec![BEGINNING; last + 1];
    for chain in chains.iter().filter(|chain| chain.first_end as usize <= last) {
        reach[chain.first_end as usize] = chain.last_call;
    }
    for position in 1..reach.len() {
        reach[position] = reach[position].max(reach[position - 1]);
    }
    chains.iter().all(|chain| match chain.first_end.min(chain.last_call) {
        BEGINNING => true,
        position => reach[position as usize - 1] <= chain.first_end,
    })
}
