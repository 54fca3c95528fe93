//! The types of request in a plan: their names, and how often they are drawn.
//!
//! Every request has a unique number, and writes, adds or sends this number. So every value in a later read shows which
//! request it came from. Some requests also have a key, which selects one of many objects.

use serde::{Deserialize, Serialize};

use super::{Operation, When};

/// One prime per node. With more nodes, some share a prime: nodes that count in 32 bits must have room for 30,000
/// requests.
const PRIMES: [i64; 5] = [2, 3, 5, 7, 11];
/// How many different amounts one node adds.
const FACTORS: u64 = 61;

/// Builds the enum and an operation's text from one list. Each type of request has one line: its name in a plan, the
/// main request of its workload, whether it has a key, and its weight among that workload's requests.
macro_rules! requests {
    ($($(#[doc = $doc:literal])* $ask:ident: $name:ident, $main:ident, $keyed:literal, $weight:literal;)*) => {
        /// A type of request in a plan. `Asked` is a concrete request, as a client sends it.
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Ask {
            #[default]
            $($(#[doc = $doc])* $ask,)*
        }

        impl Ask {
            /// Every request.
            pub const ALL: &[Ask] = &[$(Ask::$ask),*];

            /// The request's name in a plan.
            pub fn name(self) -> &'static str {
                match self { $(Ask::$ask => stringify!($name)),* }
            }

            /// The main request of this request's workload, which is usually its write. It stands for the whole
            /// workload.
            pub(crate) fn principal(self) -> Ask {
                match self { $(Ask::$ask => Ask::$main),* }
            }

            /// Whether the request has a key, which selects one of many objects.
            pub fn is_keyed(self) -> bool {
                match self { $(Ask::$ask => $keyed),* }
            }

            /// The request's weight in the workload's mix. 0 if it is the only request, or not drawn at the steady
            /// rate.
            pub fn weight(self) -> u32 {
                match self { $(Ask::$ask => $weight),* }
            }
        }

        /// An operation as in a plan file: the key that names the request has its number.
        #[derive(Serialize, Deserialize)]
        #[serde(deny_unknown_fields)]
        pub(crate) struct OperationText {
            when: When,
            node: String,
            $(#[serde(default, skip_serializing_if = "Option::is_none")] $name: Option<u64>,)*
            #[serde(default, skip_serializing_if = "Option::is_none")]
            key: Option<u64>,
        }

        impl OperationText {
            fn asks(&self) -> impl Iterator<Item = (Ask, u64)> {
                [$((Ask::$ask, self.$name)),*].into_iter().filter_map(|(ask, number)| Some((ask, number?)))
            }

            fn bare(when: When, node: String, key: Option<u64>) -> Self {
                Self { when, node, $($name: None,)* key }
            }

            fn set(&mut self, ask: Ask, number: u64) {
                match ask { $(Ask::$ask => self.$name = Some(number)),* }
            }
        }
    };
}

requests! {
    /// Broadcast a message.
    Broadcast: broadcast, Broadcast, false, 4;
    /// Charge a card ([`crate::payments`]).
    Charge: charge, Charge, false, 0;
    /// Echo a text.
    Echo: echo, Echo, false, 0;
    /// Generate a unique id.
    Generate: generate, Generate, false, 0;
    /// Set a register to its number.
    Write: write, Write, true, 4;
    /// Read a register.
    Read: read, Write, true, 5;
    /// Set a register to its number if it still has the value that was read last.
    Cas: cas, Write, true, 2;
    /// Add its number to a set.
    Add: add, Add, false, 4;
    /// Increase a counter (`Ask::delta`).
    Increment: increment, Increment, false, 4;
    /// Increase or decrease a counter.
    Change: change, Change, false, 4;
    /// Append its number to a log.
    Send: send, Send, true, 5;
    /// Read a log from the client's position on.
    Poll: poll, Send, true, 4;
    /// Save the client's position in a log.
    Commit: commit, Send, true, 1;
    /// Read the saved position in a log.
    Committed: committed, Send, true, 1;
    /// Hold a lock for a while.
    Acquire: acquire, Acquire, true, 3;
    /// Read a whole node: its messages, the elements of a set, or the value of a counter.
    Look: look, Look, false, 1;
    /// Delete a register.
    Delete: delete, Write, true, 1;
    /// Hold a lock for longer, and renew its lease.
    Renew: renew, Acquire, true, 1;
    /// Hold a lock, load its resource, and store its number there.
    Update: update, Acquire, true, 4;
    /// Set a key to its number, in a store that clients watch.
    Put: put, Put, true, 12;
    /// Remove a key from the watched store.
    Remove: remove, Put, true, 7;
    /// Read all keys of the watched store, with its revision.
    List: list, Put, false, 1;
    /// Begin a watcher that keeps one stream on its node.
    Watch: watch, Put, false, 0;
    /// Begin a watcher that moves from node to node.
    Roam: roam, Put, false, 0;
    /// Begin a watcher that reads its stream rarely.
    Lag: lag, Put, false, 0;
    /// Begin a watcher that reads only the oldest changes that its node has.
    Replay: replay, Put, false, 0;
    /// Run the transaction in its body.
    Txn: txn, Txn, false, 15;
    /// Run the read-only transaction in its body.
    Query: query, Txn, false, 1;
    /// Move money between the accounts in its body.
    Transfer: transfer, Transfer, false, 1;
    /// Read the balances of all accounts.
    Balances: balances, Transfer, false, 1;
    /// Put its number in a queue.
    Enqueue: enqueue, Enqueue, false, 11;
    /// Take an element from the queue.
    Dequeue: dequeue, Enqueue, false, 9;
    /// Send its body, a request that a description defines.
    Own: request, Own, false, 1;
}

impl Ask {
    /// Whether clients send this request in a workload with the main request `principal`.
    pub fn belongs_to(self, principal: Ask) -> bool {
        match self {
            Ask::Look => matches!(principal, Ask::Broadcast | Ask::Add | Ask::Increment | Ask::Change),
            ask => ask.principal() == principal,
        }
    }

    /// Whether the request causes many others, until the end of the run.
    pub(crate) fn begins_task(self) -> bool {
        matches!(self, Ask::Watch | Ask::Roam | Ask::Lag | Ask::Replay)
    }

    /// Whether the request's number is a value that the system stores, and that may be large.
    pub(crate) fn has_value(self) -> bool {
        matches!(self, Ask::Write | Ask::Cas | Ask::Add | Ask::Send | Ask::Put | Ask::Broadcast)
    }

    /// How much the request with this number adds to a counter, if this node receives it.
    ///
    /// The amounts that a node adds are multiples of the primes of all other nodes, but not of its own. So a wrong sum
    /// shows which adds are missing, even if the outcome of requests to a crashed node is unknown.
    pub(crate) fn delta(self, number: u64, node: usize, nodes: usize) -> i64 {
        let primes = &PRIMES[..nodes.clamp(1, PRIMES.len())];
        let own_index = node % primes.len();
        let others = primes.iter().enumerate().filter(|(index, _)| *index != own_index).map(|(_, prime)| prime);

        // The second factor is 1 modulo the node's own prime, so the amount is never a multiple of that.
        let size = others.product::<i64>() * (1 + primes[own_index] * i64::try_from(number % FACTORS).unwrap_or(0));
        if self == Ask::Change && number.is_multiple_of(3) { -size } else { size }
    }
}

impl TryFrom<OperationText> for Operation {
    type Error = String;

    fn try_from(text: OperationText) -> Result<Self, String> {
        let first = text.asks().next();
        let Some((ask, number)) = first else {
            let names: Vec<String> = Ask::ALL.iter().map(|ask| format!("`{}`", ask.name())).collect();
            return Err(format!("missing the request: expected one of {}", names.join(", ")));
        };
        if let Some((other, _)) = text.asks().nth(1) {
            let one = ask.name();
            let other = other.name();
            return Err(format!("an operation can have only one request, but this one has `{one}` and `{other}`"));
        }
        match (ask.is_keyed(), text.key) {
            (true, None) => return Err(format!("missing field `key`, which `{}` requires", ask.name())),
            (false, Some(_)) => return Err(format!("`{}` does not take a `key`", ask.name())),
            _ => {}
        }
        Ok(Self { when: text.when, node: text.node, ask, number, key: text.key.unwrap_or_default() })
    }
}

impl From<Operation> for OperationText {
    fn from(operation: Operation) -> Self {
        let Operation { when, node, ask, number, key } = operation;
        let mut text = Self::bare(when, node, ask.is_keyed().then_some(key));
        text.set(ask, number);
        text
    }
}

#[cfg(test)]
mod tests {
    use super::Ask;
    use crate::plan::{Operation, When};

    #[test]
    fn every_request_is_read_as_it_was_written() {
        for (at, ask) in Ask::ALL.iter().enumerate() {
            let (number, key) = (at as u64 + 1, if ask.is_keyed() { 7 } else { 0 });
            let operation = Operation { when: When::AtUs(5), node: "n1".to_owned(), ask: *ask, number, key };
            let text = serde_json::to_string(&operation).expect("it is plain data");
            assert!(text.contains(&format!("\"{}\":{number}", ask.name())), "{text}");
            assert_eq!(serde_json::from_str::<Operation>(&text).expect("it was just written"), operation);
            assert!(*ask == Ask::Look || ask.belongs_to(ask.principal()));
        }
    }

    #[test]
    fn a_sum_shows_who_is_missing_whatever_a_crashed_node_has_added() {
        let of = |node: usize| (1..200).map(move |number| Ask::Change.delta(number, node, 5));
        let prime_of_first = 2;
        assert!(of(0).all(|delta| delta % prime_of_first != 0));
        assert!((1..5).flat_map(of).all(|delta| delta != 0 && delta % prime_of_first == 0));
    }

    #[test]
    fn an_operation_asks_for_one_thing_with_its_key() {
        let why = |text: &str| serde_json::from_str::<Operation>(text).expect_err(text).to_string();
        let of = |rest: &str| why(&format!(r#"{{"when":{{"at_us":1}},"node":"n1"{rest}}}"#));
        assert!(of("").starts_with("missing the request"));
        assert!(of(r#","write":1"#).starts_with("missing field `key`"));
        assert!(of(r#","add":1,"key":2"#).starts_with("`add` does not take a `key`"));
        assert!(of(r#","add":1,"echo":2"#).contains("`echo` and `add`"));
    }
}
