//! What a row of a diagram stands for.

/// The meaning of a row, with the words that sentences and labels use for it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) enum RowKind {
    /// A fault kills a node. The note says how.
    Kill {
        /// Whether a disk fault did it, and the note lacks the damage, which has a sentence of its own.
        has_separate_sentence: bool,
    },
    /// A fault begins.
    Fault {
        /// The fault's name: `partition #3`.
        name: String,
        /// The links that the fault affects; may be empty.
        place: String,
    },
    /// An action of the description runs.
    Action {
        /// The action's name: `compact`.
        name: String,
        /// The action and its node: `action compact #4 ran on n1`.
        summary: String,
        /// The action's result; may be empty.
        result: String,
    },
    /// A node logs a named event.
    Event { name: String },
    /// A client sends a request, or gets a reply.
    Client {
        /// What the client did, without its name: `reads key 1 at n2`.
        what: String,
        /// The node that served the request, if another one took it.
        server: Option<String>,
    },
    #[default]
    Other,
}
