//! What the completion of a request shows about the service that its client got.

/// The classification of one completion.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Reply {
    /// Whether the request succeeded, or was refused because of the data: a failed comparison, a conflict, a held lock.
    pub is_answer: bool,
    /// Whether the request succeeded. A read that finds no such key counts as a success.
    pub is_success: bool,
    /// Whether the request may change something.
    pub is_write: bool,
    /// The index of the request's kind in the table of `ledger::service`.
    pub kind: usize,
}
