//! Random clients. Each has one open request at a time. The reply is ok, a refusal, or missing; after a missing reply the client
//! stops.

use proptest::prelude::*;
use serde_json::Value;
use temblor_checkers::header::{Acknowledges, Crashes, Header};
use temblor_checkers::options::{FifoGaps, Options};

use crate::judge::members::with_changes;
use crate::judge::random::agrees_with_twins;
use crate::judge::script::{header, judge, ops};
use crate::judge::twin::{OF_STORES, Past, TWINS, separated};

/// A client's turn: it sends a request, or gets the reply to its open one.
#[derive(Clone, Debug)]
pub(super) struct Turn {
    client: usize,
    /// 1 to 3.
    pub node: u8,
    /// Which request it makes, or how it is answered.
    pub pick: u8,
    /// Small numbers to choose from.
    pub numbers: [i64; 4],
}

/// A random run of clients.
#[derive(Clone, Debug)]
pub(super) struct ClientRun {
    turns: Vec<Turn>,
    /// Whether crashed nodes come back.
    recovers: bool,
    /// Whether the drain completes.
    drained: bool,
}

impl ClientRun {
    /// The same run, after turns of one client with these picks.
    pub(super) fn after(mut self, picks: &[u8], numbers: [i64; 4]) -> Self {
        self.turns.splice(..0, picks.iter().map(|&pick| Turn { client: 0, node: 1, pick, numbers }));
        self
    }
}

/// A request of this turn: its `f` and its value.
pub(super) type Ask = fn(&Turn) -> (&'static str, Value);
/// The answer to a request: what is added to its value.
pub(super) type Answer = fn(&Turn, &'static str, &mut Value);

fn turn() -> impl Strategy<Value = Turn> {
    (0..3usize, 1..=3u8, any::<u8>(), prop::array::uniform4(0..5i64)).prop_map(|(client, node, pick, numbers)| Turn {
        client,
        node,
        pick,
        numbers,
    })
}

/// Events other than requests: kills, restarts, failing disks, changes of members, and the heal.
fn fault(turn: &Turn) -> String {
    let n = turn.node;
    match turn.pick % 4 {
        _ if turn.numbers[3] == 0 => format!("change n{n} {}", turn.numbers[2].max(1)),
        0 => format!("nemesis invoke kill {{\"id\":1,\"class\":\"kill\",\"node\":\"n{n}\"}}\nn{n} exits signal 9"),
        1 => {
            let kind = if turn.numbers[0] < 2 { "invoke" } else { "ok" };
            format!("n{n} starts\nnemesis {kind} restart {{\"of\":1,\"node\":\"n{n}\"}}")
        }
        2 if turn.numbers[0] < 3 => {
            let exit = if turn.numbers[1] < 2 { format!("\nn{n} exits code 1") } else { String::new() };
            format!("nemesis info impaired {{\"of\":1,\"node\":\"n{n}\"}}{exit}")
        }
        _ => "nemesis ok heal {}".to_owned(),
    }
}

/// The lines of these turns.
pub(super) fn lines(turns: &[Turn], ask: Ask, answer: Answer) -> Vec<String> {
    let mut open: [Option<(&'static str, Value)>; 3] = [None, None, None];
    let mut numbers = [0, 1, 2];
    let mut lines = Vec::new();
    for turn in turns {
        let client = numbers[turn.client];
        if turn.pick > 240 {
            lines.push(fault(turn));
            continue;
        }
        match open[turn.client].take() {
            None => {
                let (f, mut value) = ask(turn);
                lines.push(format!("c{client} invoke {f} n{} {value}", turn.node));
                value["node"] = turn.node.into();
                open[turn.client] = Some((f, value));
            }
            Some((f, mut value)) => {
                let node = value["node"].as_u64().expect("it was put in");
                let kind = ["ok", "ok", "ok", "ok", "ok", "fail", "info"][usize::from(turn.pick) % 7];
                if kind == "ok" {
                    answer(turn, f, &mut value);
                }
                if kind == "info" {
                    numbers[turn.client] += 3;
                }
                lines.push(format!("c{client} {kind} {f} n{node} {value}"));
            }
        }
    }
    lines
}

/// Random turns, and whether nodes come back, and how the history ends.
pub(super) fn runs() -> impl Strategy<Value = ClientRun> {
    (prop::collection::vec(turn(), 0..40), any::<bool>(), prop::bool::weighted(0.9))
        .prop_map(|(turns, recovers, drained)| ClientRun { turns, recovers, drained })
}

/// Judges a run by every checker and by every twin.
pub(super) fn agree(run: &ClientRun, ask: Ask, answer: Answer) -> Result<(), TestCaseError> {
    let ClientRun { turns, recovers, drained } = run;
    let mut names: Vec<&str> = TWINS.iter().map(|(name, _)| *name).collect();
    if turns.len() % 2 == 0 {
        // This promise brings Maelstrom's rule that a refused send may take effect.
        names.retain(|name| *name != "no-lost-message");
    }
    let (crashes, ok) = match recovers {
        true => (Crashes::Recover, Acknowledges::Delivered),
        false => (Crashes::Stop, Acknowledges::Taken),
    };
    let header = Header { crashes, ok, ..header(3, &names) };
    let end = if *drained { "nemesis ok drained" } else { "nemesis info drained" };
    let lines = (1..=3).map(|n| format!("n{n} starts")).chain(lines(turns, ask, answer)).chain([end.to_owned()]);
    let lines: Vec<String> = lines.flat_map(|line| line.lines().map(str::to_owned).collect::<Vec<_>>()).collect();
    let lines = with_changes(lines, &[]);
    agree_as_store(&lines, crashes)?;
    agrees_with_twins(&lines, &header, &Options::default())
}

/// The same for a system with a time to settle, which is that of one line.
fn agree_as_store(lines: &[String], crashes: Crashes) -> Result<(), TestCaseError> {
    let header = Header { crashes, settle_us: Some(1_000), ..header(3, &OF_STORES.map(|(name, _)| name)) };
    let ops = ops(&lines.join("\n"));
    let verdict = judge(Some(&header), &ops, &Options::default());
    // With so much time no single key is proven to be gone; `service.rs` has those.
    let patient = judge(Some(&Header { settle_us: Some(1_000_000), ..header.clone() }), &ops, &Options::default());
    let (header, ops) = separated(&header, &ops);
    let past = Past::new(&header, &ops, FifoGaps::default());
    for (name, twin) in OF_STORES {
        let verdict = if name == "recovers" { &patient } else { &verdict };
        let found = verdict.properties.iter().find(|property| property.property == name).expect("it is in the table");
        prop_assert_eq!(found.violations, twin(&past, ops[past.ops.len()].kind) as u64, "{}", name);
    }
    Ok(())
}
