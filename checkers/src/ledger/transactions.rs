//! Stores the transactions of a history for the Elle-style isolation checker, in a few bytes for each micro-operation.
//!
//! All reads of a list should be prefixes of the longest one, so a read is kept as its length. Only a read that is no
//! such prefix is kept whole. Transactions are numbered in the order in which they end, and their micro-operations in
//! one sequence.
//!
//! The judge calls [`History::record`] for each op of a transaction, and [`History::close`] at the end.

pub(crate) mod micro_ops;

use std::ops::Range;

use crate::ledger::faults::Moment;
use crate::ledger::requests::RecordedRequest;
use crate::linearizability::hashing::NumberMap;
use crate::op::{Kind, Node};
use micro_ops::{Action, MicroOps, Scalar, Scalars};

/// No transaction, micro-operation, version or position.
pub(crate) const NONE: u32 = u32::MAX;

/// The transactions of a history.
#[derive(Debug, Default)]
pub(crate) struct History {
    /// The transactions that have ended.
    pub transactions: Vec<Transaction>,
    /// The writes of all transactions, and the reads of the acknowledged ones.
    pub ops: Vec<MicroOp>,
    /// The keys.
    pub keys: Vec<Key>,
    /// The values that are not small numbers.
    pub scalars: Scalars,
    /// What a register holds at first, if it is not `null`.
    pub initially: Option<Scalar>,
    /// Whether a transaction that may have committed has no invocation.
    pub is_untimed: bool,
    /// What is wrong with the first transaction that could not be understood, and the index of its line.
    pub malformed: Option<(String, u64)>,
    /// The reads of lists that are no prefix of the longest one.
    divergent: Vec<Vec<Scalar>>,
    /// By name: the position of a key in `keys`.
    key_numbers: NumberMap<u32>,
    /// By client: its open request.
    open: NumberMap<PendingTransaction>,
    /// The buffers of completed requests, reused to save allocations.
    spare_buffers: Vec<Vec<(Scalar, Action)>>,
}

/// A transaction.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Transaction {
    /// The line of the invocation; that of the completion if the history has none.
    pub called: Moment,
    /// The line of the completion; that of the invocation if the history has none.
    pub ended: Moment,
    /// The client.
    pub client: u32,
    /// The node.
    pub node: Node,
    /// `Ok`, `Fail` or `Info`.
    pub outcome: Kind,
    /// How many transactions had ended when it was sent; [`NONE`] without an invocation.
    pub sent_after: u32,
    first_op: u32,
}

/// A read or write.
#[derive(Clone, Copy, Debug)]
pub(crate) struct MicroOp {
    /// The number of the transaction.
    pub transaction: u32,
    /// The key's position in [`History::keys`].
    pub key: u32,
    /// What was read or written.
    pub access: Access,
}

/// What a micro-operation did.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Access {
    /// An append of this element, or a write of this value.
    Write(Scalar),
    /// A read of anything but a list.
    Read(Scalar),
    /// A read of this many elements from the front of [`Key::longest`].
    Prefix(u32),
    /// A read of any other list, which [`History::list`] returns.
    Divergent(u32),
}

/// A list or a register.
#[derive(Debug)]
pub(crate) struct Key {
    /// The key as the history names it.
    pub name: Scalar,
    /// The longest list that was read.
    pub longest: Vec<Scalar>,
    /// Whether a transaction appends to it.
    pub is_appended: bool,
    /// Whether a transaction writes it as a register.
    pub is_written: bool,
}

/// A transaction that awaits its completion.
#[derive(Debug)]
struct PendingTransaction {
    request: RecordedRequest,
    sent_after: u32,
    /// The requested micro-operations, if the invocation lists them.
    ops: Option<Vec<(Scalar, Action)>>,
}

impl History {
    /// Sets what registers hold at first.
    pub(crate) fn start_from(&mut self, initially: Option<&serde_json::Value>) {
        self.initially = initially.map(|value| self.scalars.of(value));
    }

    /// Records an invocation or a completion, with its micro-operations if the line has any.
    pub(crate) fn record(&mut self, request: &RecordedRequest, reported_ops: Option<&MicroOps>) {
        if request.kind == Kind::Invoke {
            self.invoke(request, reported_ops);
            return;
        }

        let open = self.open.remove(&request.client);
        self.complete(request, open.as_ref(), reported_ops);
        if let Some(buffer) = open.and_then(|open| open.ops) {
            self.spare_buffers.push(buffer);
        }
    }

    fn invoke(&mut self, request: &RecordedRequest, reported_ops: Option<&MicroOps>) {
        let ops = reported_ops.map(|reported_ops| {
            let mut ops = self.spare_buffers.pop().unwrap_or_default();
            ops.clone_from(&reported_ops.ops);
            ops
        });
        let sent_after = self.transactions.len() as u32;

        // If the client goes on without a reply, the outcome of its previous transaction is unknown.
        if let Some(abandoned) =
            self.open.insert(request.client, PendingTransaction { request: *request, sent_after, ops })
        {
            self.abandon(&abandoned);
        }
    }

    fn complete(
        &mut self,
        request: &RecordedRequest,
        open: Option<&PendingTransaction>,
        reported_ops: Option<&MicroOps>,
    ) {
        let sent_after = open.map_or(NONE, |open| open.sent_after);
        let asked = open.and_then(|open| open.ops.as_deref());

        // Reads are trusted only in an `ok` whose micro-operations match those of the request.
        let outcome = match (request.kind, reported_ops) {
            (Kind::Ok, Some(reply)) if asked.is_none_or(|asked| reply.answer(asked)) => {
                self.push_transaction(request, Kind::Ok, sent_after);
                for (key, action) in &reply.ops {
                    self.push_op(*key, action, &reply.elements);
                }
                return;
            }
            (Kind::Ok, _) => {
                self.reject(request.at, "the reply does not have the micro-operations of the request");
                Kind::Info
            }
            (outcome, _) => outcome,
        };
        self.push_writes_only(
            request,
            outcome,
            sent_after,
            asked.or(reported_ops.map(|reported_ops| &reported_ops.ops[..])),
        );
    }

    /// Notes a line whose transaction can't be understood.
    pub(crate) fn reject(&mut self, at: Moment, why: &str) {
        if self.malformed.as_ref().is_none_or(|(_, line)| *line > at.index) {
            self.malformed = Some((why.to_owned(), at.index));
        }
    }

    /// Ends the history. The outcome of open requests is unknown.
    pub(crate) fn close(&mut self) {
        let mut open: Vec<PendingTransaction> = std::mem::take(&mut self.open).into_values().collect();
        open.sort_by_key(|open| open.request.asked.index);
        for request in &open {
            self.abandon(request);
        }

        if self.keys.iter().any(|key| key.is_written) {
            self.read_lists_as_values();
        }
    }

    /// The micro-operations of a transaction.
    pub(crate) fn ops_of(&self, transaction: u32) -> Range<u32> {
        let next = self.transactions.get(transaction as usize + 1);
        self.transaction(transaction).first_op..next.map_or(self.ops.len() as u32, |next| next.first_op)
    }

    /// A transaction by its number.
    pub(crate) fn transaction(&self, number: u32) -> &Transaction {
        &self.transactions[number as usize]
    }

    /// A micro-operation by its number.
    pub(crate) fn op(&self, number: u32) -> MicroOp {
        self.ops[number as usize]
    }

    /// The list that a micro-operation read, if it read one. `null` is the empty list.
    pub(crate) fn list(&self, op: u32) -> Option<&[Scalar]> {
        let MicroOp { key, access, .. } = self.op(op);
        match access {
            Access::Read(Scalar::NULL) => Some(&[]),
            Access::Prefix(length) => Some(&self.keys[key as usize].longest[..length as usize]),
            Access::Divergent(at) => Some(&self.divergent[at as usize]),
            Access::Read(_) | Access::Write(_) => None,
        }
    }

    fn abandon(&mut self, open: &PendingTransaction) {
        self.push_writes_only(&open.request, Kind::Info, open.sent_after, open.ops.as_deref());
    }

    /// Adds a transaction that failed or has an unknown outcome, so that its reads have no results.
    fn push_writes_only(
        &mut self,
        request: &RecordedRequest,
        outcome: Kind,
        sent_after: u32,
        ops: Option<&[(Scalar, Action)]>,
    ) {
        if ops.is_none() && outcome == Kind::Info {
            self.reject(request.at, "the transaction has no micro-operations");
        }
        self.push_transaction(request, outcome, sent_after);
        let writes = ops.into_iter().flatten().filter(|(_, action)| !action.is_read());
        for (key, action) in writes {
            self.push_op(*key, action, &[]);
        }
    }

    fn push_transaction(&mut self, request: &RecordedRequest, outcome: Kind, sent_after: u32) {
        let RecordedRequest { asked: called, at: ended, client, node, .. } = *request;
        self.is_untimed |= sent_after == NONE && outcome != Kind::Fail;
        let first_op = self.ops.len() as u32;
        self.transactions.push(Transaction { called, ended, client, node, outcome, sent_after, first_op });
    }

    /// Adds a micro-operation to the last transaction. A read of a list refers to a range of `elements`.
    fn push_op(&mut self, name: Scalar, action: &Action, elements: &[Scalar]) {
        let number = *self.key_numbers.entry(name.0).or_insert_with(|| {
            self.keys.push(Key { name, longest: Vec::new(), is_appended: false, is_written: false });
            self.keys.len() as u32 - 1
        });
        let key = &mut self.keys[number as usize];
        key.is_appended |= matches!(action, Action::Append(_));
        key.is_written |= matches!(action, Action::Write(_));

        let access = match action {
            Action::Append(value) | Action::Write(value) => Access::Write(*value),
            Action::Read(value) => Access::Read(*value),
            Action::ReadList(first, end) => {
                let list = &elements[*first as usize..*end as usize];
                let common_length = list.len().min(key.longest.len());
                if list[..common_length] == key.longest[..common_length] {
                    key.longest.extend(&list[common_length..]);
                    Access::Prefix(list.len() as u32)
                } else {
                    self.divergent.push(list.to_vec());
                    Access::Divergent(self.divergent.len() as u32 - 1)
                }
            }
        };
        self.ops.push(MicroOp { transaction: self.transactions.len() as u32 - 1, key: number, access });
    }

    /// Turns the lists that were read from registers into plain values. Only at the end is it certain which keys are
    /// registers.
    fn read_lists_as_values(&mut self) {
        for op in 0..self.ops.len() as u32 {
            let MicroOp { key, access, .. } = self.op(op);
            if matches!(access, Access::Prefix(_) | Access::Divergent(_)) && self.keys[key as usize].is_written {
                let list = self.list(op).unwrap_or_default().to_vec();
                self.ops[op as usize].access = Access::Read(self.scalars.of_list(&list));
            }
        }
    }
}

impl MicroOp {
    /// Whether the micro-operation writes or appends.
    pub(crate) fn is_write(self) -> bool {
        matches!(self.access, Access::Write(_))
    }
}
