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
pub(super) fn has_order(operations: &[TimedOperation]) -> Option<bool> {
    let mut values = Values::of(operations)?;
    Some(
        values.are_seen_values_written(operations)
            && values.are_replaced_once(operations)
            && values.chains_fit(operations),
    )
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
    replaced_by: u32,
    /// Whether an operation has observed the value.
    is_seen: bool,
    /// The times of the reads that returned the value.
    reads: Span,
}

/// The first return and the last call among some operations.
#[derive(Clone, Copy)]
struct Span {
    first_end: u32,
    last_call: u32,
}

/// The span of no operations.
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

/// By value: what was done with it. Value 0 is the initial one.
struct Values(Vec<ValueUses>);

impl Values {
    /// Collects the uses of each value; `None` if the history is not of the kind that this module decides.
    fn of(operations: &[TimedOperation]) -> Option<Values> {
        let unused = ValueUses { writer: NO_OPERATION, replaced_by: NO_OPERATION, is_seen: false, reads: EMPTY };
        let highest_operand = |operation: &TimedOperation| operation.action.makes().max(operation.action.needs());
        let highest_value = operations.iter().filter_map(highest_operand).filter(|value| *value != UNOBSERVED).max();
        let mut values = vec![unused; highest_value.unwrap_or(0) as usize + 1];

        for (index, operation) in operations.iter().enumerate() {
            let action = operation.action;
            if action.is_read() {
                if operation.returned() {
                    let value = values.get_mut(action.needs()? as usize)?;
                    value.is_seen = true;
                    value.reads.widen(Span::of(operation));
                }
                continue;
            }

            let written = action.makes().filter(|value| *value != 0 && *value != UNOBSERVED)?;
            let value = values.get_mut(written as usize).filter(|value| value.writer == NO_OPERATION)?;
            value.writer = index as u32;
            if let Action::Cas(from, _) = action {
                values.get_mut(from as usize)?.is_seen |= operation.returned();
            }
        }
        Some(Values(values))
    }

    /// Whether each value that was seen was written. A compare-and-set that never returned saw what it expected, if
    /// what it wrote was seen.
    fn are_seen_values_written(&mut self, operations: &[TimedOperation]) -> bool {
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
                    std::mem::replace(&mut self.0[*from as usize].replaced_by, writer) == NO_OPERATION
                }
                _ => true,
            }
        })
    }

    /// Whether each chain is consistent, and the chains can be put in an order.
    fn chains_fit(&self, operations: &[TimedOperation]) -> bool {
        let mut chains = Vec::with_capacity(operations.len());
        let mut chained_replacements = 0;
        for (value, ValueUses { writer, is_seen, .. }) in self.0.iter().enumerate() {
            // A chain begins with the initial value, or with a plain write that must have taken effect.
            let first_span = match operations.get(*writer as usize) {
                None if value == 0 => Span { first_end: BEGINNING, last_call: BEGINNING },
                Some(write) if matches!(write.action, Action::Write(_)) && (*is_seen || write.returned()) => {
                    Span::of(write)
                }
                _ => continue,
            };
            let Some((chain, length)) = self.chain(value, first_span, operations) else { return false };
            chained_replacements += length;
            chains.push(chain);
        }
        // Values that replace each other in a circle are in no chain.
        chained_replacements == self.0.iter().filter(|value| value.replaced_by != NO_OPERATION).count()
            && can_be_ordered(&chains)
    }

    /// The chain that begins with this value, and how many others follow in it; `None` if it contradicts itself.
    fn chain(&self, mut value: usize, mut chain: Span, operations: &[TimedOperation]) -> Option<(Span, usize)> {
        for length in 0.. {
            let ValueUses { replaced_by, reads, .. } = self.0[value];
            if !chain.append(reads) {
                return None;
            }
            let Some(cas) = operations.get(replaced_by as usize) else { return Some((chain, length)) };
            if !chain.append(Span::of(cas)) {
                return None;
            }
            value = cas.action.makes()? as usize;
        }
        None
    }
}

/// Whether no two chains have to come before each other.
fn can_be_ordered(chains: &[Span]) -> bool {
    let last = chains.iter().map(|chain| chain.last_call).max().unwrap_or(BEGINNING) as usize;
    // By position: the last call in any chain that had a return by then.
    let mut latest_call_by = vec![BEGINNING; last + 1];
    for chain in chains.iter().filter(|chain| chain.first_end as usize <= last) {
        latest_call_by[chain.first_end as usize] = chain.last_call;
    }
    for position in 1..latest_call_by.len() {
        latest_call_by[position] = latest_call_by[position].max(latest_call_by[position - 1]);
    }

    // A chain is in conflict if another one had a return before both its first return and its last call, and still had
    // a call after that first return.
    chains.iter().all(|chain| match chain.first_end.min(chain.last_call) {
        BEGINNING => true,
        position => latest_call_by[position as usize - 1] <= chain.first_end,
    })
}
