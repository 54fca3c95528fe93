//! Explains the isolation anomalies that show without a search for cycles, such as a read of an aborted write.
//!
//! Each kind has a method that adds its transactions to the [`ExplanationBuilder`] and returns the summary sentence.
//! The sentences rely on the order in which the transactions are added, which gives them their names T1, T2 and so on.

use super::{Explanation, ExplanationBuilder, Role};
use crate::isolation::anomalies::Anomaly;
use crate::isolation::graph::{Dependency, Edge};
use crate::isolation::versions::Versions;
use crate::ledger::transactions::Access;
use crate::ledger::transactions::micro_ops::Scalar;

/// Explains an anomaly.
pub fn of_anomaly(versions: &Versions<'_>, anomaly: Anomaly) -> Explanation {
    let mut builder = ExplanationBuilder::new(versions);
    let (description, sentence) = match anomaly {
        Anomaly::Duplicate { read, element } => ("", builder.duplicate(read, element)),
        Anomaly::Aborted { read, write } => (" (aborted read)", builder.aborted(read, write)),
        Anomaly::Garbage { read, value } => ("", builder.garbage(read, value)),
        Anomaly::NoList { read } => ("", builder.no_list(read)),
        Anomaly::Incompatible { read, other, position } => ("", builder.incompatible(other, read, position as usize)),
        Anomaly::Intermediate { read, write } => (" (intermediate read)", builder.intermediate(read, write)),
        Anomaly::Future { read, write } => ("", builder.future(read, write)),
        Anomaly::Reordered { first, second } => ("", builder.reordered(first, second)),
        Anomaly::LostUpdate { read, other } => (" (G-single)", builder.lost_update(read, other)),
        Anomaly::Internal { read } => (" (a transaction contradicts itself)", builder.internal(read)),
    };
    builder.finish(anomaly.name(), format!("{}{description}: {sentence}", anomaly.name()))
}

impl<'a> ExplanationBuilder<'a> {
    /// Adds the transaction of a micro-operation to the witness, with a note on its part in the anomaly.
    fn involve(&mut self, op: u32, role: Role, fact: impl Into<String>) {
        self.mentioned.push(op);
        self.add(self.versions.history.op(op).transaction, role, fact.into());
    }

    fn in_same_transaction(&self, op: u32, other: u32) -> bool {
        let history = self.versions.history;
        history.op(op).transaction == history.op(other).transaction
    }

    /// Describes a read, as in `T1 read key 5 as [1 4]`. A long list is cut around the last occurrence of `element`.
    fn describe_read_around(&self, read: u32, element: Scalar) -> String {
        let position = self.versions.history.list(read).and_then(|list| list.iter().rposition(|at| *at == element));
        format!(
            "{} read {} as {}",
            self.transaction_name(read),
            self.key(read),
            self.value_around(read, position.unwrap_or(0))
        )
    }

    fn written(&self, write: u32) -> Scalar {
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
    fn duplicate(&mut self, read: u32, element: Scalar) -> String {
        let history = self.versions.history;
        let shown = self.scalar(element);
        let mut ops = self.versions.by_key.get(history.op(read).key).iter();
        let append = ops.find(|op| history.op(**op).access == Access::Write(element));

        if let Some(append) = append.filter(|append| !self.in_same_transaction(**append, read)) {
            self.involve(*append, Role::Involved, format!("it appends {shown}"));
        }
        self.involve(read, Role::WrongRead, format!("its read repeats {shown}"));
        format!("{}, which has {shown} more often than it was appended", self.describe_read_around(read, element))
    }

    /// Explains a read of a failed transaction's write (G1a).
    fn aborted(&mut self, read: u32, write: u32) -> String {
        let value = self.value(write);
        self.involve(write, Role::Involved, "it failed, so none of its writes may take effect");
        self.involve(read, Role::WrongRead, format!("it reads T1's {value}"));
        format!(
            "{}, though T1, which {} {value}, failed",
            self.describe_read_around(read, self.written(write)),
            self.verb(write)
        )
    }

    /// Explains a read of a value that nobody wrote.
    fn garbage(&mut self, read: u32, value: Scalar) -> String {
        let verb = if self.versions.history.list(read).is_some() { "appended" } else { "wrote" };
        self.involve(read, Role::WrongRead, format!("nobody {verb} {}", self.scalar(value)));
        format!("{}, but no transaction {verb} {} to it", self.describe_read_around(read, value), self.scalar(value))
    }

    /// Explains a read of a list that returned something else.
    fn no_list(&mut self, read: u32) -> String {
        self.involve(read, Role::WrongRead, "a read must return a list or null");
        format!("{}, which is not a list", self.describe_read(read))
    }

    /// Explains two reads of a list that differ at `position`.
    fn incompatible(&mut self, first: u32, second: u32, position: usize) -> String {
        if self.in_same_transaction(first, second) {
            self.mentioned.push(first);
            self.involve(second, Role::WrongRead, format!("its reads differ in element {}", position + 1));
        } else {
            for (read, role) in [(first, Role::Involved), (second, Role::WrongRead)] {
                let element = self.scalar(self.versions.history.list(read).unwrap_or_default()[position]);
                self.involve(read, role, format!("element {} of its list is {element}", position + 1));
            }
        }

        let [one, other] = [first, second].map(|read| self.value_around(read, position));
        let key = self.key(first);
        let transaction_name = self.transaction_name(second);
        format!(
            "T1 read {key} as {one} and {transaction_name} read it as {other}; neither list is a prefix of the other"
        )
    }

    /// Explains a read of a write that was not its transaction's last one to the key (G1b).
    fn intermediate(&mut self, read: u32, write: u32) -> String {
        let last = self.last_write_to_same_key(write);
        let verb = self.verb(write);
        let first_value = self.value(write);
        let last_value = self.value(last);

        self.mentioned.push(last);
        self.involve(write, Role::Involved, format!("its last write to {} is {last_value}", self.key(write)));
        self.involve(read, Role::WrongRead, format!("it sees {first_value}, so it read in the middle of T1"));
        format!("{}, though T1 {verb} {first_value} and then {last_value}", self.describe_read(read))
    }

    /// Explains a read that returned a later write of its own transaction.
    fn future(&mut self, read: u32, write: u32) -> String {
        let value = self.value(write);
        self.mentioned.push(write);
        self.involve(read, Role::WrongRead, format!("it reads {value} before it writes it"));
        format!(
            "{} before it {} {value} itself",
            self.describe_read_around(read, self.written(write)),
            self.verb(write)
        )
    }

    /// Explains a list that has a transaction's `second` append without its `first` one before it.
    fn reordered(&mut self, first: u32, second: u32) -> String {
        let one = self.value(first);
        let other = self.value(second);
        // Find the first read that shows `second`.
        let read = self.first_reader(second, self.versions.list_position(second));

        self.mentioned.extend([second, read]);
        self.involve(first, Role::Involved, format!("it appends {one} and then {other}"));
        if !self.in_same_transaction(read, first) {
            self.involve(read, Role::WrongRead, format!("it reads {other} without {one} before it"));
        }
        format!("T1 appended {one} and then {other}, but {}", self.describe_read_around(read, self.written(second)))
    }

    /// Explains two reads of one version whose transactions both wrote the key, as a cycle: each missed the other's
    /// write.
    fn lost_update(&mut self, read: u32, other: u32) -> String {
        self.add_cycle(&[self.rw_edge(read, other), self.rw_edge(other, read)]);

        let key = self.key(read);
        let value = self.value(read);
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
    fn internal(&mut self, read: u32) -> String {
        let history = self.versions.history;
        let earlier = self.ops_on_same_key(read).filter(|op| *op < read);
        let last_write = earlier.clone().next_back().filter(|op| history.op(*op).is_write());
        // The previous read is irrelevant if a write to a register has replaced what it saw.
        let is_overwritten = last_write.is_some() && !self.is_list(read);
        let last_read = if is_overwritten { None } else { earlier.clone().rfind(|op| !history.op(*op).is_write()) };

        let had_read = last_read.map(|op| format!("read it as {}", self.value(op)));
        let had_written = last_write.map(|op| format!("{} {}", self.verb(op), self.value(op)));
        let before: Vec<String> = had_read.into_iter().chain(had_written).collect();

        self.mentioned.extend(last_read.into_iter().chain(last_write));
        self.involve(
            read,
            Role::WrongRead,
            format!("its reads and writes of {} contradict each other", self.key(read)),
        );
        format!("{} after it {}", self.describe_read(read), before.join(" and "))
    }
}
