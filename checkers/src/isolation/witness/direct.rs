//! Puts into words the isolation anomalies that show without a search for cycles, such as a read of an aborted write.
//!
//! Each kind has a method that adds its transactions to the [`Narrator`] and returns the summary sentence. The narrator
//! names them T1, T2 and so on in the order in which they are added, which the sentences rely on. Reads and writes are
//! *micro-operations*, identified by number. Of a long transaction, only those in `mentioned` are shown.
//!
//! `Role::Misreading` marks the transaction with the wrong read, and `Role::Involved` the others.

use super::{Account, Narrator, Role};
use crate::isolation::anomalies::Anomaly;
use crate::isolation::graph::{Dependency, Edge};
use crate::isolation::versions::Versions;
use crate::ledger::transactions::Access;
use crate::ledger::transactions::micro_ops::Scalar;

/// The account of an anomaly. `versions` has the history's transactions, and the order of each key's writes.
pub fn of_anomaly(versions: &Versions<'_>, anomaly: Anomaly) -> Account {
    let mut narrator = Narrator::new(versions);
    let (gloss, sentence) = match anomaly {
        Anomaly::Duplicate { read, element } => ("", narrator.duplicate(read, element)),
        Anomaly::Aborted { read, write } => (" (aborted read)", narrator.aborted(read, write)),
        Anomaly::Garbage { read, value } => ("", narrator.garbage(read, value)),
        Anomaly::NoList { read } => ("", narrator.no_list(read)),
        Anomaly::Incompatible { read, other, position } => ("", narrator.incompatible(other, read, position as usize)),
        Anomaly::Intermediate { read, write } => (" (intermediate read)", narrator.intermediate(read, write)),
        Anomaly::Future { read, write } => ("", narrator.future(read, write)),
        Anomaly::Reordered { first, second } => ("", narrator.reordered(first, second)),
        Anomaly::LostUpdate { read, other } => (" (G-single)", narrator.lost_update(read, other)),
        Anomaly::Internal { read } => (" (a transaction contradicts itself)", narrator.internal(read)),
    };
    narrator.finish(anomaly.name(), format!("{}{gloss}: {sentence}", anomaly.name()))
}

// The parent module puts a micro-operation into words: `who` gives "T1", `key` "key 5", `value` what it read or wrote,
// `verb` "appended" or "wrote", and `reading` "T1 read key 5 as [1 4]". `scalar` formats a single value.
impl<'a> Narrator<'a> {
    /// Adds the transaction of a micro-operation to the witness, with a remark on its part in the anomaly.
    fn involve(&mut self, op: u32, role: Role, fact: impl Into<String>) {
        self.mentioned.push(op);
        self.add(self.versions.history.op(op).transaction, role, fact.into());
    }

    fn in_same_transaction(&self, op: u32, other: u32) -> bool {
        let history = self.versions.history;
        history.op(op).transaction == history.op(other).transaction
    }

    /// Describes a read, as in `T1 read key 5 as [1 4]`. A long list is cut around the last occurrence of `element`.
    fn reading_of(&self, read: u32, element: Scalar) -> String {
        let position = self.versions.history.list(read).and_then(|list| list.iter().rposition(|at| *at == element));
        format!("{} read {} as {}", self.who(read), self.key(read), self.value_around(read, position.unwrap_or(0)))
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
        self.involve(read, Role::Misreading, format!("its read repeats {shown}"));
        format!("{}, which has {shown} more often than it was appended", self.reading_of(read, element))
    }

    /// Explains a read of a failed transaction's write (G1a).
    fn aborted(&mut self, read: u32, write: u32) -> String {
        let value = self.value(write);
        self.involve(write, Role::Involved, "it failed, so none of its writes may take effect");
        self.involve(read, Role::Misreading, format!("it reads T1's {value}"));
        format!("{}, though T1, which {} {value}, failed", self.reading_of(read, self.written(write)), self.verb(write))
    }

    /// Explains a read of a value that nobody wrote.
    fn garbage(&mut self, read: u32, value: Scalar) -> String {
        let verb = if self.versions.history.list(read).is_some() { "appended" } else { "wrote" };
        self.involve(read, Role::Misreading, format!("nobody {verb} {}", self.scalar(value)));
        format!("{}, but no transaction {verb} {} to it", self.reading_of(read, value), self.scalar(value))
    }

    /// Explains a read of a list that returned something else.
    fn no_list(&mut self, read: u32) -> String {
        self.involve(read, Role::Misreading, "a read must return a list or null");
        format!("{}, which is not a list", self.reading(read))
    }

    /// Explains two reads of a list that differ at `position`.
    fn incompatible(&mut self, first: u32, second: u32, position: usize) -> String {
        if self.in_same_transaction(first, second) {
            self.mentioned.push(first);
            self.involve(second, Role::Misreading, format!("its reads differ in element {}", position + 1));
        } else {
            for (read, role) in [(first, Role::Involved), (second, Role::Misreading)] {
                let element = self.scalar(self.versions.history.list(read).unwrap_or_default()[position]);
                self.involve(read, role, format!("element {} of its list is {element}", position + 1));
            }
        }

        let [one, other] = [first, second].map(|read| self.value_around(read, position));
        let key = self.key(first);
        let who = self.who(second);
        format!("T1 read {key} as {one} and {who} read it as {other}; neither list is a prefix of the other")
    }

    /// Explains a read of a write that was not its transaction's last one to the key (G1b).
    fn intermediate(&mut self, read: u32, write: u32) -> String {
        let last = self.last_write_to_same_key(write);
        let verb = self.verb(write);
        let first_value = self.value(write);
        let last_value = self.value(last);

        self.mentioned.push(last);
        self.involve(write, Role::Involved, format!("its last write to {} is {last_value}", self.key(write)));
        self.involve(read, Role::Misreading, format!("it sees {first_value}, so it read in the middle of T1"));
        format!("{}, though T1 {verb} {first_value} and then {last_value}", self.reading(read))
    }

    /// Explains a read that returned a later write of its own transaction.
    fn future(&mut self, read: u32, write: u32) -> String {
        let value = self.value(write);
        self.mentioned.push(write);
        self.involve(read, Role::Misreading, format!("it reads {value} before it writes it"));
        format!("{} before it {} {value} itself", self.reading_of(read, self.written(write)), self.verb(write))
    }

    /// Explains a list that has a transaction's `second` append without its `first` one before it.
    fn reordered(&mut self, first: u32, second: u32) -> String {
        let one = self.value(first);
        let other = self.value(second);
        // Find the first read that shows `second`. Its `rank` is its position in the list.
        let read = self.first_reader(second, self.versions.rank(second));

        self.mentioned.extend([second, read]);
        self.involve(first, Role::Involved, format!("it appends {one} and then {other}"));
        if !self.in_same_transaction(read, first) {
            self.involve(read, Role::Misreading, format!("it reads {other} without {one} before it"));
        }
        format!("T1 appended {one} and then {other}, but {}", self.reading_of(read, self.written(second)))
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
        // An inferred edge would depend on an order of writes that no read shows.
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
            Role::Misreading,
            format!("its reads and writes of {} contradict each other", self.key(read)),
        );
        format!("{} after it {}", self.reading(read), before.join(" and "))
    }
}
