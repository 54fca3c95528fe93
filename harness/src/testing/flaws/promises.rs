//! The table that the flawed stores share, in virtual time and on real machines.

/// The promises of a workload, and the kinds of requests that a system can refuse while it serves the others.
pub(crate) fn row(workload: &str) -> (&'static str, &'static [&'static str]) {
    match workload {
        "broadcast" | "burst" | "chat" => ("reads-complete,reads-invent-nothing", &["read"]),
        "payments" => ("acknowledged-is-charged,no-invented-charge", &["read"]),
        "echo" => ("echoes-exact", &[]),
        "unique-ids" => ("ids-unique", &[]),
        "lin-kv" => ("linearizable", &["read", "write", "cas"]),
        "g-set" => ("reads-complete,reads-invent-nothing", &["read", "add"]),
        "g-counter" | "pn-counter" => ("counter-sums", &["read"]),
        "kafka" => ("log-complete,polls-invent-nothing", &["poll", "send", "list_committed_offsets"]),
        "lock" => ("mutual-exclusion,fencing", &["release"]),
        "watch" => ("watch-order,watch-complete,watch-consistent", &["watch", "remove", "list"]),
        "txn-list-append" | "txn-rw-register" => ("strict-serializable", &[]),
        "bank" => ("total-constant,no-overdraft,transfers-survive", &["transfer", "balances"]),
        "queue" => ("acknowledged-survives,nothing-invented,dequeued-once,dequeued-in-order", &["enqueue", "dequeue"]),
        "batches" => ("batches-survive,batches-atomic,deletes-stay", &["batch", "scan"]),
        "appends" => ("reads-complete,reads-repeat-nothing,reads-invent-nothing,reads-omit-refused", &["read", "add"]),
        other => panic!("the workload {other} needs a row"),
    }
}
