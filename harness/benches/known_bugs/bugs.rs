//! The published bugs: how each is searched for, what its witness looks like, and its control.

use std::fs;
use std::path::Path;

use serde_json::Value;

use Source::{CondaForge, Debian, Described};

/// A known bug.
pub(crate) struct Bug {
    pub name: &'static str,
    /// Where it is described: its report, or a section of `docs/findings.md`.
    pub address: &'static str,
    /// The arguments of `temblor run`, from the system on.
    pub run: &'static str,
    pub affected: Package,
    /// Whether a violation fits the published cause. Others are counted, but don't end the search.
    pub fits: fn(&Violation<'_>) -> bool,
    pub control: Control,
}

/// A version of a program.
#[derive(Clone, Copy)]
pub(crate) struct Package {
    pub program: &'static str,
    pub version: &'static str,
    pub source: Source,
}

/// Who has a package, and its name there.
#[derive(Clone, Copy)]
pub(crate) enum Source {
    /// Debian 12. Several names are separated by spaces.
    Debian(&'static str),
    /// Another suite of Debian, and one package of it. It is only unpacked.
    Suite(&'static str, &'static str),
    CondaForge(&'static str),
    /// What the description of this bundled system installs.
    Described(&'static str),
}

/// How the plan that failed runs again, so that it should pass.
pub(crate) enum Control {
    /// On a version without the bug.
    Version(Package),
    /// On a variant that avoids it.
    Variant(&'static str),
    /// Without its trigger, because no fixed version can be installed: the words for it, and the faults that stay.
    Without(&'static str, fn(&Value) -> bool),
    /// With power failures that take nothing, so only their crashes are left.
    NothingLost,
}

/// A witness, with the history of its run.
pub(crate) struct Violation<'a> {
    pub property: &'a str,
    pub witness: &'a Value,
    pub history: &'a [Value],
    /// The folder of the run.
    pub run: &'a Path,
}

pub(crate) const ETCD: Package = Package { program: "etcd", version: "3.4.23", source: Debian("etcd-server") };
const NATS: Package = Package { program: "nats-server", version: "2.9.10", source: Debian("nats-server") };
const REDIS: Package = Package { program: "redis-server", version: "7.0.15", source: Debian("redis-server") };
const POSTGRESQL: Package = Package { program: "postgres", version: "12.3", source: CondaForge("postgresql") };
const MARIADB: Package =
    Package { program: "mariadbd", version: "10.11", source: Debian("mariadb-server python3-pymysql") };
/// The properties of logs that a lost message breaks.
pub(crate) const OF_LOGS: [&str; 4] = ["offsets-unique", "polls-in-order", "log-complete", "acknowledged-survives"];

pub(crate) const BUGS: &[Bug] = &[
    Bug {
        name: "etcd-stale-read",
        address: "https://github.com/etcd-io/etcd/issues/20418",
        run: "etcd",
        affected: ETCD,
        fits: |found| {
            found.property == "linearizable"
                && found.follows(|op| op["f"] == "pause" && op["value"]["node"] == *found.node())
        },
        control: Control::Version(Package { version: "3.4.16", source: CondaForge("etcd"), ..ETCD }),
    },
    Bug {
        name: "etcd-watch-goes-back",
        address: "https://github.com/etcd-io/etcd/issues/15271",
        run: "etcd -w watch",
        affected: ETCD,
        fits: |found| {
            let is_snapshot = |op: &Value| op["value"]["name"] == "snapshot-received" && op["process"] == *found.node();
            found.property == "watch-order" && found.follows(is_snapshot)
        },
        control: Control::Without("only actions, so no member lags", |fault| fault.get("action").is_some()),
    },
    Bug {
        name: "etcd-delete-lost",
        address: "https://github.com/etcd-io/etcd/issues/18089",
        run: "etcd -w watch",
        affected: ETCD,
        fits: |found| found.property == "watch-complete" && found.skips_oldest_delete(),
        control: Control::Without("no compaction", |fault| fault["action"]["name"] != "compact"),
    },
    Bug {
        name: "etcd-expired-lock",
        address: "https://github.com/etcd-io/etcd/issues/11456",
        run: "etcd --variant lock-call",
        affected: Package { version: "3.4.3", source: CondaForge("etcd"), ..ETCD },
        fits: |found| found.property == "fencing" && found.witness["shape"] == "token-shared",
        control: Control::Variant("checked-lock-call"),
    },
    Bug {
        name: "nats-replicas-differ",
        address: "#nats-one-offset-two-messages",
        run: "nats",
        affected: NATS,
        fits: |found| ["offsets-unique", "polls-in-order", "log-complete"].contains(&found.property),
        control: Control::Without("only actions, so no replica lags", |fault| fault.get("action").is_some()),
    },
    Bug {
        name: "redis-lost-write",
        address: "#documented-weak-settings",
        run: "redis -w g-set --nemesis partition",
        affected: REDIS,
        fits: |found| ["reads-complete", "acknowledged-survives"].contains(&found.property),
        control: Control::Without("no faults", |_| false),
    },
    Bug {
        name: "nats-power-failure",
        address: "https://github.com/nats-io/nats-server/issues/7564",
        run: "nats --variant all-may-fail",
        affected: NATS,
        fits: |found| OF_LOGS.contains(&found.property) && found.comes_after("power-failure", ".blk"),
        control: Control::NothingLost,
    },
    Bug {
        name: "nats-damaged-file",
        address: "https://github.com/nats-io/nats-server/issues/7549",
        run: "nats --variant damaged-files",
        affected: NATS,
        fits: |found| OF_LOGS.contains(&found.property) && found.comes_after("bitflip", "/streams/S/msgs/"),
        control: Control::Without("no damage", |fault| fault.get("action").is_some()),
    },
    Bug {
        name: "redis-everysec",
        address: "#documented-weak-settings",
        run: "redis --variant everysec -w g-set",
        affected: REDIS,
        fits: |found| found.property == "acknowledged-survives" && found.comes_after("power-failure", ".aof"),
        control: Control::Variant("always"),
    },
    Bug {
        name: "redis-lock-clock-jump",
        address: "#documented-weak-settings",
        run: "redis --variant lock --nodes 1 --nemesis clock-jump",
        affected: REDIS,
        fits: |found| found.property == "mutual-exclusion" && found.follows(|op| op["f"] == "clock-jump"),
        control: Control::Without("no jump", |_| false),
    },
    Bug {
        name: "etcd-single-node",
        address: "https://github.com/etcd-io/etcd/issues/14370",
        run: "etcd --nodes 1 --nemesis io",
        affected: Package { version: "3.4.16", source: CondaForge("etcd"), ..ETCD },
        fits: |found| {
            found.property == "linearizable"
                && ["stall-at-io", "crash-at-io"].iter().any(|f| found.comes_after(f, ".wal"))
        },
        control: Control::Version(ETCD),
    },
    Bug {
        name: "postgresql-not-serializable",
        address: "https://jepsen.io/analyses/postgresql-12.3",
        run: "postgresql -w txn-list-append --nodes 1 --nemesis none --concurrency 10 --time-limit 10s",
        affected: POSTGRESQL,
        fits: |found| {
            found.property == "serializable" && found.witness["shape"] == "G2-item" && found.misses_a_new_row()
        },
        control: Control::Version(Package { version: "13.2", ..POSTGRESQL }),
    },
    Bug {
        name: "mariadb-lost-update",
        address: "https://jepsen.io/analyses/mysql-8.0.34",
        run: "mariadb --variant repeatable-read --time-limit 10s",
        affected: MARIADB,
        fits: |found| found.property == "snapshot-isolation" && found.witness["shape"] == "lost-update",
        control: Control::Variant("default"),
    },
    Bug {
        name: "mongodb-rollback",
        address: "#documented-weak-settings",
        run: "mongodb --variant w1 -w g-set",
        affected: Package { program: "mongod", version: "8.3", source: Described("mongodb") },
        fits: |found| found.is_loss_with("rollback"),
        control: Control::Variant("default"),
    },
    Bug {
        name: "rabbitmq-mirrored-queue",
        address: "#documented-weak-settings",
        run: "rabbitmq --variant mirrored",
        affected: Package { program: "rabbitmq-server", version: "3.10.8", source: Described("rabbitmq") },
        fits: |found| found.is_loss_with("mirror-promoted"),
        control: Control::Variant("default"),
    },
    Bug {
        name: "patroni-asynchronous",
        address: "#documented-weak-settings",
        run: "patroni --variant asynchronous -w g-set",
        affected: Package { program: "patroni", version: "3.0.2", source: Described("patroni") },
        fits: |found| found.is_loss_with("promotion"),
        control: Control::Variant("default"),
    },
];

impl Violation<'_> {
    /// The node that broke the property.
    fn node(&self) -> &Value {
        &self.witness["node"]
    }

    /// The ops of the witness.
    fn steps(&self) -> impl Iterator<Item = &Value> {
        let indices = self.witness["steps"].as_array().into_iter().flatten().filter_map(|step| step["index"].as_u64());
        indices.filter_map(|index| self.history.get(index as usize))
    }

    /// Whether such an op comes within two seconds of the last step.
    fn follows(&self, is_cause: impl Fn(&Value) -> bool) -> bool {
        let time = |op: &Value| op["time"].as_u64().unwrap_or(0);
        let last = self.steps().map(time).max().unwrap_or(0);
        self.history.iter().any(|op| is_cause(op) && time(op).abs_diff(last) < 2_000_000_000)
    }

    /// Whether this fault had an effect on a file with this text in its path, before the last step.
    fn comes_after(&self, f: &str, file: &str) -> bool {
        let last = self.steps().filter_map(|op| op["index"].as_u64()).max().unwrap_or(0) as usize;
        let is_there = |op: &Value| ["files", "at"].iter().any(|key| op["value"][key].to_string().contains(file));
        self.history[..last].iter().any(|op| op["f"] == f && op["type"] == "ok" && is_there(op))
    }

    /// Whether the history has an op with this `f`, or an action or a named event with this name.
    pub(crate) fn has(&self, name: &str) -> bool {
        self.history.iter().any(|op| (op["f"] == name || op["value"]["name"] == name) && op["type"] != "fail")
    }

    /// Whether some line in the logs of the nodes has all these texts.
    pub(crate) fn logs(&self, texts: &[&str]) -> bool {
        let files = fs::read_dir(self.run.join("nodes")).into_iter().flatten().flatten();
        let fits = |line: &str| texts.iter().all(|text| line.contains(text));
        files.filter_map(|file| fs::read(file.path()).ok()).any(|log| String::from_utf8_lossy(&log).lines().any(fits))
    }

    /// Whether an acknowledged element is gone, in a run with this named event.
    fn is_loss_with(&self, event: &str) -> bool {
        ["reads-complete", "acknowledged-survives"].contains(&self.property)
            && self.history.iter().any(|op| op["value"]["name"] == event)
    }

    /// Whether a transaction of the witness found no row for a key that another one of them appended to.
    fn misses_a_new_row(&self) -> bool {
        let ops = || self.steps().flat_map(|step| step["value"]["txn"].as_array()).flatten();
        let mut misses = ops().filter(|op| op[0] == "r" && op[2].is_null());
        misses.any(|read| ops().any(|op| op[0] == "append" && op[1] == read[1]))
    }

    /// Whether the missing change is a delete, at the very revision of a compaction.
    fn skips_oldest_delete(&self) -> bool {
        let Some(last) = self.steps().filter(|op| op["f"] == "watch").last() else { return false };
        let (from, sentence) = (&last["value"]["from"], self.witness["sentence"].as_str().unwrap_or_default());
        let is_compacted = self.history.iter().any(|op| op["value"]["changes"]["compacted"] == *from);
        let is_delete = self.history.iter().any(|op| op["f"] == "remove" && op["value"]["revision"] == *from);
        is_compacted && is_delete && sentence.contains(&format!("revision {from} "))
    }
}
