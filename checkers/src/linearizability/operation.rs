//! The input of the linearizability search: the operations on one object, each with the interval in which it took
//! effect.
//!
//! Values and times are reduced to small integers. Only the order of calls and returns matters to the search.

/// The end of an operation that never returned: it may take effect at any time after its call, or never.
pub const NEVER: u32 = u32::MAX;

/// The effect of an operation, as its client saw it. Operands are numbers: register values, numbered without gaps, or
/// positions in the list of texts of an [`Object`]. Number 0 is the initial content.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Action {
    /// A read that returned this value.
    Read(u32),
    /// A compare-and-set that was refused, because the register did not hold this value.
    Differs(u32),
    /// A write of this value.
    Write(u32),
    /// A compare-and-set that found the first value and wrote the second.
    Cas(u32, u32),
    /// An append of this text.
    Append(u32),
}

/// An operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TimedOperation {
    /// The operation's effect.
    pub action: Action,
    /// The operation's call, as a position in the order of all calls and returns of the object.
    pub call: u32,
    /// The operation's return, in the same order; [`NEVER`] if there was none.
    pub end: u32,
}

/// The object that the operations are applied to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Object {
    /// A register: reads, writes and compare-and-set.
    Register,
    /// A text: reads, writes and appends. The list has the text for each operand.
    Text(Vec<Vec<u8>>),
}

impl Action {
    /// Whether the action never changes the state.
    pub fn is_read(self) -> bool {
        match self {
            Action::Read(_) | Action::Differs(_) => true,
            Action::Cas(from, to) => from == to,
            Action::Write(_) | Action::Append(_) => false,
        }
    }

    /// The value that the action must find, if any.
    pub fn needs(self) -> Option<u32> {
        match self {
            Action::Read(value) | Action::Cas(value, _) => Some(value),
            _ => None,
        }
    }

    /// The value after the action, unless that depends on the value before.
    pub fn makes(self) -> Option<u32> {
        match self {
            Action::Write(value) | Action::Cas(_, value) => Some(value),
            _ => None,
        }
    }
}

impl TimedOperation {
    /// Whether the operation returned.
    pub fn returned(&self) -> bool {
        self.end != NEVER
    }
}

/// Renumbers calls and returns without gaps, in the same order.
pub fn renumber(operations: &mut [TimedOperation]) {
    let mut times: Vec<u32> =
        operations.iter().flat_map(|operation| [operation.call, operation.end]).filter(|time| *time != NEVER).collect();
    times.sort_unstable();

    let rank = |time: u32| times.partition_point(|other| *other < time) as u32;
    for operation in operations {
        operation.call = rank(operation.call);
        operation.end = if operation.returned() { rank(operation.end) } else { NEVER };
    }
}
