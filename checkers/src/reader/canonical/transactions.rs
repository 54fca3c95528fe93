//! The fast path for transactions. As a JSON value, a line with a transaction would take dozens of allocations.

use serde_json::{Value, json};

use super::Cursor;
use crate::ledger::transactions::micro_ops::{Action, MicroOps, Scalar, TXN};
use crate::op::{ERROR_CODE, Event, Kind, Names, Node, Op, Other, Process};
use crate::reader::names::NameTable;

/// An op of a transaction. Each line overwrites the one before it.
pub(crate) struct TransactionLine {
    /// The op. Its value lacks the micro-operations, and that of an invocation is not kept up to date.
    pub(crate) op: Op,
    /// The node.
    pub(crate) node: Node,
    /// The micro-operations.
    pub(crate) micro_ops: MicroOps,
}

impl Default for TransactionLine {
    fn default() -> Self {
        let event = Event::Other(Box::new(Other { f: TXN.to_owned(), value: json!({"node": "", ERROR_CODE: null}) }));
        let op = Op { index: 0, time: 0, process: Process::Nemesis, kind: Kind::Info, event };
        TransactionLine { op, node: Node::UNNAMED, micro_ops: MicroOps::default() }
    }
}

impl TransactionLine {
    /// Reads the line at the beginning of these bytes, if it is a canonical one. Returns its length with the LF.
    pub(in crate::reader) fn read(&mut self, bytes: &[u8], node_table: &NameTable, names: &Names) -> Option<usize> {
        let mut cursor = Cursor { rest: bytes };
        let op = &mut self.op;
        (op.index, op.time) = cursor.index_and_time()?;
        op.process = Process::Client(u32::try_from(cursor.number()?).ok()?);
        cursor.literal(b",\"type\":\"")?;
        op.kind = cursor.kind()?;
        cursor.literal(b"\",\"f\":\"txn\",\"value\":{")?;
        self.node = Node::UNNAMED;
        if cursor.literal(b"\"node\":").is_some() {
            self.node = node_table.find_packed(cursor.name()?)?;
            cursor.literal(b",")?;
        }

        cursor.literal(b"\"txn\":[")?;
        self.micro_ops.ops.clear();
        self.micro_ops.elements.clear();
        if cursor.literal(b"]}").is_none() {
            micro_op(&mut cursor, &mut self.micro_ops)?;
            while cursor.literal(b",").is_some() {
                micro_op(&mut cursor, &mut self.micro_ops)?;
            }
            cursor.literal(b"]}")?;
        }

        let code = if cursor.literal(b",\"error\":[").is_some() { cursor.error()? } else { 0 };
        cursor.literal(b"}\n")?;

        // Update the two fields of the op's value in place, without allocating: the node's name, which is the only
        // string, and the error code.
        if let (Event::Other(other), false) = (&mut op.event, op.kind == Kind::Invoke) {
            for field in other.value.as_object_mut()?.values_mut() {
                match field {
                    Value::String(name) if self.node == Node::UNNAMED => name.clear(),
                    Value::String(name) => names.name(self.node).clone_into(name),
                    _ => *field = if op.kind == Kind::Fail && code > 0 { code.into() } else { Value::Null },
                }
            }
        }
        Some(bytes.len() - cursor.rest.len())
    }
}

/// Reads one micro-operation, such as `["append",5,3]`, and adds it to `ops`.
#[inline(always)]
fn micro_op(cursor: &mut Cursor<'_>, ops: &mut MicroOps) -> Option<()> {
    let (key, action) = if cursor.literal(b"[\"r\",").is_some() {
        let key = key(cursor)?;
        if cursor.literal(b"null").is_some() {
            (key, Action::Read(Scalar::NULL))
        } else if cursor.literal(b"[").is_some() {
            let first = ops.elements.len();
            cursor.rest = elements(cursor.rest, &mut ops.elements)?;
            (key, Action::ReadList(first as u32, ops.elements.len() as u32))
        } else {
            (key, Action::Read(scalar(cursor)?))
        }
    } else if cursor.literal(b"[\"append\",").is_some() {
        (key(cursor)?, Action::Append(scalar(cursor)?))
    } else {
        cursor.literal(b"[\"w\",")?;
        (key(cursor)?, Action::Write(scalar(cursor)?))
    };
    ops.ops.push((key, action));
    cursor.literal(b"]")
}

/// Reads a list after its opening bracket. Returns what follows it.
#[inline(never)]
fn elements<'a>(mut rest: &'a [u8], elements: &mut Vec<Scalar>) -> Option<&'a [u8]> {
    if let [b']', after @ ..] = rest {
        return Some(after);
    }
    loop {
        // Most elements are short. For these, a branch that the processor predicts is faster than arithmetic that it
        // must wait for.
        let (element, separator, after) = match rest {
            [ones @ b'0'..=b'9', separator @ (b',' | b']'), after @ ..] => {
                (Scalar(u32::from(ones - b'0')), separator, after)
            }
            [tens @ b'1'..=b'9', ones @ b'0'..=b'9', separator @ (b',' | b']'), after @ ..] => {
                (Scalar(u32::from((tens - b'0') * 10 + (ones - b'0'))), separator, after)
            }
            _ => {
                let mut cursor = Cursor { rest };
                let element = scalar(&mut cursor)?;
                let (separator, after) = cursor.rest.split_first()?;
                (element, separator, after)
            }
        };
        elements.push(element);
        if *separator != b',' {
            return (*separator == b']').then_some(after);
        }
        rest = after;
    }
}

/// Reads a key, and the comma after it.
#[inline(always)]
fn key(cursor: &mut Cursor<'_>) -> Option<Scalar> {
    let key = scalar(cursor)?;
    cursor.literal(b",").map(|()| key)
}

#[inline(always)]
fn scalar(cursor: &mut Cursor<'_>) -> Option<Scalar> {
    Scalar::of_number(cursor.number()?)
}
