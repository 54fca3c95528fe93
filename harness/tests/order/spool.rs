//! A publisher and a subscriber that only log, each with one story: a flaw, or a habit that looks like one.

use serde_json::json;

use super::demands::{DURABLE, FLUSHED, LIVE, OUTCOMES, PLAIN_OK, kill};
use super::{HERE, assert_says, describe};
use crate::command::Temblor;
use crate::runner::{Need, Trial};

const ON_A_TIMER: &str = "flushed = '600ms'";
const PROBE: &str = "probe = ['sh', '-c', 'echo {id} >>{data}/../spool']";

/// A run of `spool.py`. Each client has a story, and more keys.
#[derive(Clone, Copy)]
struct Row {
    name: &'static str,
    promises: &'static str,
    publisher: (&'static str, &'static str),
    subscriber: (&'static str, &'static str),
    /// Whether the publisher's role is declared to be a client, so that the run may stop it.
    has_client: bool,
    /// The nodes to kill, each with the time in ms.
    kills: &'static [(&'static str, u64)],
    code: i32,
    text: &'static str,
}

const RIGHT: Row = Row {
    name: "a correct queue",
    promises: DURABLE,
    publisher: ("right", OUTCOMES),
    subscriber: ("right", FLUSHED),
    has_client: false,
    kills: &[("sub1", 1_000)],
    code: 0,
    text: PLAIN_OK,
};
const LOST: Row = Row { code: 1, text: "VIOLATION of validity", ..RIGHT };
const DOUBT: Row = Row { code: 3, ..RIGHT };
const DRAINED: Row = Row { has_client: true, subscriber: ("lags", FLUSHED), kills: &[], ..RIGHT };
const ROWS: &[Row] = &[
    RIGHT,
    // What a kill has cut off.
    Row { name: "a flushed log lacks a message", subscriber: ("sleeps", FLUSHED), ..LOST },
    Row { name: "a log without the key lacks one", subscriber: ("sleeps", ""), code: 3, text: FLUSHED, ..RIGHT },
    Row { name: "a buffered log lacks one", subscriber: ("sleeps", "flushed = false"), text: "is buffered", ..DOUBT },
    Row {
        name: "a busy client has one in hand",
        subscriber: ("computes", FLUSHED),
        text: "`acknowledges-first = true`",
        ..DOUBT
    },
    Row {
        name: "a busy client acknowledges first",
        subscriber: ("computes", "flushed = true\nacknowledges-first = true"),
        ..RIGHT
    },
    Row {
        name: "a busy client logs first",
        subscriber: ("computes", "flushed = true\nacknowledges-first = false"),
        ..LOST
    },
    Row { name: "a logger on a timer loses its last lines", subscriber: ("timer", ON_A_TIMER), ..RIGHT },
    Row {
        name: "a timer explains no loss that later lines have overtaken",
        publisher: ("drops", OUTCOMES),
        subscriber: ("timer", ON_A_TIMER),
        kills: &[("sub1", 1_800)],
        text: "unlikely to be among its lost lines",
        ..DOUBT
    },
    Row {
        name: "a timer excuses no loss that was overdue at the kill",
        publisher: ("drops", OUTCOMES),
        subscriber: ("timer", ON_A_TIMER),
        kills: &[("sub1", 4_500)],
        ..LOST
    },
    Row {
        name: "a timer excuses nothing without a kill",
        publisher: ("drops", OUTCOMES),
        subscriber: ("timer", ON_A_TIMER),
        kills: &[],
        ..LOST
    },
    Row {
        name: "a timer excuses the last lines of a backlog",
        subscriber: ("timer-behind", ON_A_TIMER),
        kills: &[("sub1", 3_000)],
        ..RIGHT
    },
    Row {
        name: "a timer excuses no more than the receiver can have worked off",
        subscriber: ("timer-prefetches", ON_A_TIMER),
        kills: &[("sub1", 3_000)],
        text: "unlikely to be among its lost lines",
        ..DOUBT
    },
    Row { name: "batches are no buffering", subscriber: ("batches", FLUSHED), ..LOST },
    Row {
        name: "a later kill excuses no earlier loss",
        publisher: ("drops", OUTCOMES),
        subscriber: ("waits", FLUSHED),
        ..LOST
    },
    // What became of a send.
    Row { name: "an acknowledged loss", publisher: ("drops", OUTCOMES), kills: &[("pub1", 1_000)], ..LOST },
    Row {
        name: "a loss before a crash",
        publisher: ("drops", ""),
        kills: &[("pub1", 1_000)],
        text: "untested: validity",
        ..RIGHT
    },
    Row { name: "sends that time out", publisher: ("times-out", OUTCOMES), ..RIGHT },
    Row { name: "sends that time out unseen", publisher: ("times-out", ""), ..LOST },
    // The demand.
    Row { name: "a loss after the heal", publisher: ("drops-late", ""), kills: &[], ..LOST },
    Row { name: "a slow subscriber", promises: LIVE, subscriber: ("slow", FLUSHED), ..RIGHT },
    Row { name: "a backlog", subscriber: ("crawls", FLUSHED), kills: &[], code: 3, text: "a backlog", ..RIGHT },
    Row { name: "a deaf subscriber", promises: LIVE, subscriber: ("deaf", FLUSHED), text: "sub1 got neither", ..LOST },
    Row { name: "a silent publisher", publisher: ("finishes", ""), text: "pub1 sent nothing", ..DOUBT },
    Row {
        name: "every send fails after a restart",
        publisher: ("refused", "flushed = true\nacknowledged = ['confirmed <id>']\nabandoned = ['gave up <id>']"),
        kills: &[("pub1", 1_000)],
        text: "VIOLATION of recovers",
        ..LOST
    },
    Row {
        name: "a publisher ends with an acknowledged send",
        publisher: ("finishes", OUTCOMES),
        text: "untested: no fresh message arrived",
        ..RIGHT
    },
    Row { name: "a probe arrives", publisher: ("finishes", PROBE), kills: &[], ..RIGHT },
    Row { name: "a probe finds a deaf node", publisher: ("finishes", PROBE), subscriber: ("deaf", FLUSHED), ..LOST },
    Row {
        name: "an earlier kill cannot find a probe in hand",
        publisher: ("finishes", PROBE),
        subscriber: ("busy-then-deaf", FLUSHED),
        ..LOST
    },
    Row {
        name: "a probe fails",
        publisher: ("finishes", "probe = ['false', '{id}']"),
        text: "the `probe` command failed",
        ..DOUBT
    },
    // The stop of the senders.
    Row { name: "a backlog is worked off", ..DRAINED },
    Row { name: "the newest jobs come first", subscriber: ("newest-first", FLUSHED), ..DRAINED },
    Row { name: "a loss behind a backlog", publisher: ("drops-late", OUTCOMES), code: 1, text: LOST.text, ..DRAINED },
    Row {
        name: "a publisher ignores SIGTERM",
        publisher: ("drops-and-stays", OUTCOMES),
        kills: &[],
        has_client: true,
        ..LOST
    },
    Row {
        name: "an outbox stops with its publisher",
        publisher: ("outbox", OUTCOMES),
        code: 3,
        text: "server = true",
        ..DRAINED
    },
    Row { name: "the stop cuts off a publisher's last lines", publisher: ("timer", ON_A_TIMER), ..DRAINED },
    Row { name: "a subscriber ends with its publisher", publisher: ("says-goodbye", OUTCOMES), ..DRAINED },
    Row {
        name: "SIGTERM frees a job",
        subscriber: ("hoards", FLUSHED),
        code: 3,
        text: "when it was stopped",
        ..DRAINED
    },
    // Stretches without faults.
    Row {
        name: "a restart cures a node that was deaf for long",
        subscriber: ("deaf-once", FLUSHED),
        kills: &[("sub1", 1_000), ("sub1", 7_000)],
        text: "without faults",
        ..LOST
    },
    Row {
        name: "a restart cures one before it is due",
        subscriber: ("deaf-once", FLUSHED),
        kills: &[("sub1", 1_000), ("sub1", 4_800)],
        text: "sub1 delivered nothing",
        ..DOUBT
    },
    Row {
        name: "a live subscriber goes deaf late in a stretch",
        promises: LIVE,
        subscriber: ("tires", FLUSHED),
        kills: &[("sub1", 7_000)],
        text: "sub1 got neither",
        ..LOST
    },
    Row {
        name: "a restart frees a publisher",
        publisher: ("blocked-once", FLUSHED),
        kills: &[("pub1", 1_000), ("pub1", 7_000)],
        text: "pub1 logged no successful send",
        ..DOUBT
    },
    Row {
        name: "a life is too short to subscribe",
        subscriber: ("deaf-once", FLUSHED),
        kills: &[("sub1", 1_000), ("sub1", 2_000)],
        ..RIGHT
    },
];

pub(super) fn trials() -> impl Iterator<Item = Trial> {
    let needs = &[Need::PYTHON, Need::Machines];
    ROWS.iter().map(move |row| Trial::needing(needs, format!("spool: {}", row.name), move || row.run()))
}

impl Row {
    fn run(&self) {
        let temblor = Temblor::new();
        let role = |part: &str, (story, keys): (&str, &str), pattern: &str| {
            let is_server = part == "sub" || !self.has_client;
            format!(
                "[role.{part}]\nserver = {is_server}\nready = ['test', '-e', '/run/up']\n[[role.{part}.process]]\nname = '{part}'\n\
                 command = ['{HERE}/spool.py', '{part}', '{{data}}/../spool', '{story}']\n{pattern}\n{keys}\n"
            )
        };
        let subscriber = role("sub", self.subscriber, "deliver = ['got <id>']");
        let publisher = role("pub", self.publisher, "broadcast = ['sent <id>']");
        describe(&temblor, &format!("{}\n{subscriber}{publisher}", self.promises));

        let kills = (1..).zip(self.kills).map(|(id, (node, at_ms))| kill(id, node, *at_ms));
        let length_ms = self.kills.last().map_or(1_000, |(_, at_ms)| *at_ms) + 300;
        let words = format!("my.toml --time-limit {length_ms}ms --settle 2");
        temblor.write_plan(&words, &json!({ "faults": Vec::from_iter(kills) }));
        assert_says(&temblor.run_in_time("run my.toml --plan plan.json", self.code), self.text);
    }
}
