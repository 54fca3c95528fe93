//! The published bugs that need a fault at one step of a rare situation.

use serde_json::Value;

use crate::bugs::Source::{CondaForge, Described, Suite};
use crate::bugs::{Bug, Control, ETCD, OF_LOGS, Package, Violation};

/// Debian unstable moves on, so any release from 3.5.30 on may come.
const NEW_ETCD: Package = Package { version: "3", source: Suite("sid", "etcd-server"), ..ETCD };
const ZOOKEEPER: Package = Package { program: "java", version: "3.8.0", source: Described("zookeeper") };
const NO_CRASH: Control = Control::Without("no crash", |fault| {
    ["partition", "pause", "action", "replace", "leave", "join"].iter().any(|name| fault.get(name).is_some())
});

pub(crate) const BUGS: &[Bug] = &[
    Bug {
        name: "etcd-commit-out-of-range",
        address: "https://github.com/etcd-io/etcd/pull/11888",
        run: "etcd -w lin-kv",
        affected: Package { version: "3.4.7", source: CondaForge("etcd"), ..ETCD },
        fits: |found| is_down(found) && found.logs(&["state.commit", "is out of range"]),
        control: Control::Version(ETCD),
    },
    Bug {
        name: "etcd-defragment-loses-writes",
        address: "https://github.com/etcd-io/etcd/pull/20653",
        run: "etcd -w lin-kv",
        affected: Package { version: "3.5.16", source: Suite("trixie", "etcd-server"), ..ETCD },
        fits: |found| found.property == "linearizable" && gets_snapshot_in_defragmentation(found),
        control: Control::Version(NEW_ETCD),
    },
    Bug {
        name: "etcd-snapshot-rename",
        address: "#etcd-loses-committed-writes-after-a-snapshot",
        run: "etcd",
        affected: NEW_ETCD,
        fits: |found| found.property == "replicas-agree" && loses_renamed_database(found),
        control: Control::NothingLost,
    },
    Bug {
        name: "zookeeper-truncated-writes",
        address: "https://github.com/apache/zookeeper/pull/2028",
        run: "zookeeper -w lin-kv",
        affected: ZOOKEEPER,
        fits: |found| {
            found.property == "linearizable" && found.has("exit") && found.logs(&["Truncating log to get in sync"])
        },
        control: NO_CRASH,
    },
    Bug {
        name: "zookeeper-older-epoch",
        address: "https://issues.apache.org/jira/browse/ZOOKEEPER-2354",
        run: "zookeeper -w lin-kv",
        affected: ZOOKEEPER,
        fits: |found| is_down(found) && found.logs(&["is older than the last zxid"]),
        control: NO_CRASH,
    },
    Bug {
        name: "etcd-revoked-leases",
        address: "https://github.com/etcd-io/etcd/issues/15247",
        run: "etcd -w lock",
        affected: ETCD,
        fits: |found| {
            ["mutual-exclusion", "lease-kept"].contains(&found.property)
                && found.logs(&["slow fdatasync"])
                && (found.has("stall-at-io") || found.has("disk-slow"))
        },
        control: Control::Version(NEW_ETCD),
    },
    Bug {
        name: "etcd-revision-used-twice",
        address: "https://github.com/etcd-io/etcd/issues/17780",
        run: "etcd --variant small-batches",
        affected: ETCD,
        fits: |found| found.property == "watch-consistent" && found.logs(&["resume scheduled compaction"]),
        control: Control::Version(NEW_ETCD),
    },
    Bug {
        name: "nats-one-power-failure",
        address: "https://github.com/nats-io/nats-server/issues/7567",
        run: "nats --variant minority-may-fail -w kafka",
        affected: Package { program: "nats-server", version: "2.10.27", source: Suite("trixie", "nats-server") },
        fits: |found| {
            OF_LOGS.contains(&found.property)
                && found.history.iter().any(|op| op["value"]["files"].to_string().contains(".blk"))
        },
        control: Control::Variant("sync-always"),
    },
    Bug {
        name: "etcd-torn-join",
        address: "https://github.com/etcd-io/etcd/issues/16596",
        run: "etcd -w lin-kv --nemesis all,membership",
        affected: ETCD,
        fits: |found| is_down(found) && found.has("join") && found.logs(&["signal SIGBUS"]),
        control: NO_CRASH,
    },
];

fn is_down(found: &Violation<'_>) -> bool {
    ["survives", "recovers"].contains(&found.property)
}

/// Whether a loss of power brought back the database that a snapshot had replaced.
fn loses_renamed_database(found: &Violation<'_>) -> bool {
    let mut files = found.history.iter().filter_map(|op| op["value"]["files"].as_array()).flatten();
    found.has("snapshot-received") && files.any(|file| file["file"] == "etcd/member/snap/db" && file["name"] == "older")
}

/// Whether a node received a snapshot within 10 s after a defragmentation began on it. A stall may outlast the action.
fn gets_snapshot_in_defragmentation(found: &Violation<'_>) -> bool {
    let named = |name: &'static str| found.history.iter().filter(move |op| op["value"]["name"] == name);
    let time = |op: &Value| op["time"].as_u64().unwrap_or(0);
    named("defragment").any(|action| {
        named("snapshot-received").any(|event| {
            event["process"] == action["value"]["node"]
                && (time(action)..time(action) + 10_000_000_000).contains(&time(event))
        })
    })
}
