//! The workloads that store something, with the promises by which they are judged.

/// A label, the workload, and its promises.
pub(crate) const SUBJECTS: [(&str, &str, &str); 15] = [
    ("lin-kv", "lin-kv", "linearizable"),
    ("batches", "batches", "batches-survive,batches-atomic,deletes-stay"),
    ("txn-list-append", "txn-list-append", "serializable,acknowledged-survives"),
    ("txn-rw-register", "txn-rw-register", "serializable,acknowledged-survives"),
    ("txn-list-append, only `serializable`", "txn-list-append", "serializable"),
    ("txn-rw-register, only `serializable`", "txn-rw-register", "serializable"),
    ("bank", "bank", "total-constant,no-overdraft,transfers-survive"),
    ("g-set", "g-set", "reads-complete,reads-invent-nothing,reads-repeat-nothing"),
    ("appends", "appends", "reads-complete,reads-invent-nothing,reads-repeat-nothing"),
    ("g-counter", "g-counter", "counter-sums"),
    ("pn-counter", "pn-counter", "counter-sums"),
    ("kafka", "kafka", "offsets-unique,polls-in-order,log-complete,commits-never-behind"),
    ("queue", "queue", "acknowledged-survives,nothing-invented,dequeued-once"),
    ("watch", "watch", "watch-order,watch-complete,watch-consistent"),
    ("lock", "lock", "mutual-exclusion,fencing"),
];
