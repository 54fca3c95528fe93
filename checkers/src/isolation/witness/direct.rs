//! Explains the isolation anomalies that show without a search for cycles, such as a read of an aborted write.
//!
//! Each kind has a method that adds its transactions to the [`ExplanationBuilder`] and returns the summary sentence.
//! The sentences rely on the order in which the transactions are added, which gives them their names T1, T2 and so on.
//! The summary of a long transaction shows only its `mentioned_ops`. All `u32` arguments number micro-operations.

use super::{Explanation, ExplanationBuilder, Role};
use crate::isolation::anomalies::Anomaly;
use crate::isolation::graph::{Dependency, Edge};
use crate::isolation::versions::Versions;
use crate::ledger::transactions::Access;
use crate::ledger::transactions::micro_ops::Scalar;

/// Explains an anomaly.
pub(crate) fn of_anomaly(versions: &Versions<'_>, anomaly: Anomaly) -> Explanation {
    let mut builder = ExplanationBuilder::new(versions);
    let (description, sentence) = match anomaly {
        Anomaly::Duplicate { read, element } => ("", builder.explain_duplicate(read, element)),
        Anomaly::Aborted { read, write } => (" (aborted read)", builder.explain_aborted(read, write)),
        Anomaly::Garbage { read, value } => ("", builder.explain_garbage(read, value)),
        Anomaly::NoList { read } => ("", builder.explain_no_list(read)),
        Anomaly::Incompatible { read, other, position } => {
            ("", builder.explain_incompatible(other, read, position as usize))
        }
        Anomaly::Intermediate { read, write } => (" (intermediate read)", builder.explain_intermediate(read, write)),
        Anomaly::Future { read, write } => ("", builder.explain_future(read, write)),
        Anomaly::Reordered { first, second } => ("", builder.explain_reordered(first, second)),
        Anomaly::LostUpdate { read, other } => (" (G-single)", builder.explain_lost_update(read, other)),
        Anomaly::Internal { read } => (" (a transaction contradicts itself)", builder.explain_internal(read)),
    };
    builder.finish(anomaly.name(), format!("{}{description}: {sentence}", anomaly.name()))
}

impl<'a> ExplanationBuilder<'a> {
    /// Adds the transaction of a micro-operation to the witness, with a note on its part in the anomaly.
    fn add_transaction_of(&mut self, op: u32, role: Role, fact: impl Into<String>) {
        self.mentioned_ops.push(op);
        self.add(self.versions.history.op(op).transaction, role, fact.into());
    }

    fn in_same_transaction(&self, op: u32, other: u32) -> bool {
        let history = self.versions.history;
        history.op(op).transaction == history.op(other).transaction
    }

    /// Describes a read, as in `T1 read key 5 as [1 4]`. A long list is cut around the last occurrence of `element`.
    fn describe_read_around(&self, read: u32, element: Scalar) -> String {
        let position =
            self.versions.history.list(read).and_then(|list| list.iter().rposition(|index| *index == element));
        format!(
            "{} read {} as {}",
            self.transaction_name(read),
            self.key_text(read),
            self.value_text_around(read, position.unwrap_or(0))
        )
    }

    fn written_value(&self, write: u32) -> Scalar {
        match self.versions.history.op(write).access {
            Access::Write(value) => value,
            _ => unreachable!("only a write has written something"),
        }
    }

    /// The micro-operations of the same transaction on the same key.
    fn ops_on_same_key(&self, op: u32) -> impl DoubleEndedIterator<Item = u32> + Clone + use<'a> {
        let history = self.versions.history;
        history.ops_of(history.op(op).transaction).filter(move |other| history.op(*other).key == history.op(op).key)
    }

    /// The last write that the transaction of `op` made to its key.
    fn last_write_to_same_key(&self, op: u32) -> u32 {
        self.ops_on_same_key(op).rfind(|other| self.versions.history.op(*other).is_write()).expect("it wrote the key")
    }

    /// Explains a read that has an element more often than it was appended.
    fn explain_duplicate(&mut self, read: u32, element: Scalar) -> String {
        let history = self.versions.history;
        let element_text = self.scalar_text(element);
        let mut ops = self.versions.by_key.get(history.op(read).key).iter();
        let append = ops.find(|op| history.op(**op).access == Access::Write(element));

        if let Some(append) = append.filter(|append| !self.in_same_transaction(**append, read)) {
            self.add_transaction_of(*append, Role::Involved, format!("it appends {element_text}"));
        }
        self.add_transaction_of(read, Role::WrongRead, format!("its read repeats {element_text}"));
        format!(
            "{}, which has {element_text} more often than it was appended",
            self.describe_read_around(read, element)
        )
    }

    /// Explains a read of a failed transaction's write (G1a).
    fn explain_aborted(&mut self, read: u32, write: u32) -> String {
        let value = self.value_text(write);
        self.add_transaction_of(write, Role::Involved, "it failed, so none of its writes may take effect");
        self.add_transaction_of(read, Role::WrongRead, format!("it reads T1's {value}"));
        format!(
            "{}, though T1, which {} {value}, failed",
            self.describe_read_around(read, self.written_value(write)),
            self.verb(write)
        )
    }

    /// Explains a read of a value that nobody wrote.
    fn explain_garbage(&mut self, read: u32, value: Scalar) -> String {
        let verb = if self.versions.history.list(read).is_some() { "appended" } else { "wrote" };
        self.add_transaction_of(read, Role::WrongRead, format!("nobody {verb} {}", self.scalar_text(value)));
        format!(
            "{}, but no transaction {verb} {} to it",
            self.describe_read_around(read, value),
            self.scalar_text(value)
        )
    }

    /// Explains a read of a list that returned something else.
    fn explain_no_list(&mut self, read: u32) -> String {
        self.add_transaction_of(read, Role::WrongRead, "a read must return a list or null");
        format!("{}, which is not a list", self.describe_read(read))
    }

    /// Explains two reads of a list that differ at `position`.
    fn explain_incompatible(&mut self, first: u32, second: u32, position: usize) -> String {
        if self.in_same_transaction(first, second) {
            self.mentioned_ops.push(first);
            self.add_transaction_of(second, Role::WrongRead, format!("its reads differ in element {}", position + 1));
        } else {
            for (read, role) in [(first, Role::Involved), (second, Role::WrongRead)] {
                let element = self.scalar_text(self.versions.history.list(read).unwrap_or_default()[position]);
                self.add_transaction_of(read, role, format!("element {} of its list is {element}", position + 1));
            }
        }

        let [one, other] = [first, second].map(|read| self.value_text_around(read, position));
        let key = self.key_text(first);
        let transaction_name = self.transaction_name(second);
        format!(
            "T1 read {key} as {one} and {transaction_name} read it as {other}; neither list is a prefix of the other"
        )
    }

    /// Explains a read of a write that was not its transaction's last one to the key (G1b).
    fn explain_intermediate(&mut self, read: u32, write: u32) -> String {
        let last = self.last_write_to_same_key(write);
        let verb = self.verb(write);
        let first_value = self.value_text(write);
        let last_value = self.value_text(last);

        self.mentioned_ops.push(last);
        self.add_transaction_of(
            write,
            Role::Involved,
            format!("its last write to {} is {last_value}", self.key_text(write)),
        );
        self.add_transaction_of(
            read,
            Role::WrongRead,
            format!("it sees {first_value}, so it read in the middle of T1"),
        );
        format!("{}, though T1 {verb} {first_value} and then {last_value}", self.describe_read(read))
    }

    /// Explains a read that returned a later write of its own transaction.
    fn explain_future(&mut self, read: u32, write: u32) -> String {
        let value = self.value_text(write);
        self.mentioned_ops.push(write);
        self.add_transaction_of(read, Role::WrongRead, format!("it reads {value} before it writes it"));
        format!(
            "{} before it {} {value} itself",
            self.describe_read_around(read, self.written_value(write)),
            self.verb(write)
        )
    }

    /// Explains a list that has a transaction's `second` append without its `first` one before it.
    fn explain_reordered(&mut self, first: u32, second: u32) -> String {
        let one = self.value_text(first);
        let other = self.value_text(second);
        // Find the first read that shows `second`.
        let read = self.first_reader(second, self.versions.list_position(second));

        self.mentioned_ops.extend([second, read]);
        self.add_transaction_of(first, Role::Involved, format!("it appends {one} and then {other}"));
        if !self.in_same_transaction(read, first) {
            self.add_transaction_of(read, Role::WrongRead, format!("it reads {other} without {one} before it"));
        }
        format!(
            "T1 appended {one} and then {other}, but {}",
            self.describe_read_around(read, self.written_value(second))
        )
    }

    /// Explains two reads of one version whose transactions both wrote the key, as a cycle: each missed the other's
    /// write.
    fn explain_lost_update(&mut self, read: u32, other: u32) -> String {
        self.add_cycle(&[self.rw_edge(read, other), self.rw_edge(other, read)]);

        let key = self.key_text(read);
        let value = self.value_text(read);
        let verb = self.verb(read);
        let object = if self.is_list(read) { "to it" } else { "it" };
        format!("T1 and T2 both read {key} as {value}, and both {verb} {object}")
    }

    /// The rw edge from a read to the last write that the transaction of `other` made to the key.
    fn rw_edge(&self, read: u32, other: u32) -> Edge {
        let [from, to] = [read, other].map(|op| self.versions.history.op(op).transaction);
        let ops = Some((read, self.last_write_to_same_key(other)));
        Edge { from, to, dependency: Dependency::Rw, ops, is_inferred: false }
    }

    /// Explains a read that contradicts its own transaction's earlier reads and writes.
    fn explain_internal(&mut self, read: u32) -> String {
        let history = self.versions.history;
        let earlier = self.ops_on_same_key(read).filter(|op| *op < read);
        let last_write = earlier.clone().next_back().filter(|op| history.op(*op).is_write());
        // The previous read is irrelevant if a write to a register has replaced what it saw.
        let is_overwritten = last_write.is_some() && !self.is_list(read);
        let last_read = if is_overwritten { None } else { earlier.clone().rfind(|op| !history.op(*op).is_write()) };

        let had_read = last_read.map(|op| format!("read it as {}", self.value_text(op)));
        let had_written = last_write.map(|op| format!("{} {}", self.verb(op), self.value_text(op)));
        let before: Vec<String> = had_read.into_iter().chain(had_written).collect();

        self.mentioned_ops.extend(last_read.into_iter().chain(last_write));
        self.add_transaction_of(
            read,
            Role::WrongRead,
            format!("its reads and writes of {} contradict each other", self.key_text(read)),
        );
        format!("{} after it {}", self.describe_read(read), before.join(" and "))
    }
}
