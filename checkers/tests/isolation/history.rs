//! Transactions as plain data, and as the lines of a history. The benchmark uses this too.

use std::fmt::Write as _;

/// What the keys are.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Data {
    Lists,
    Registers,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Outcome {
    Ok,
    Fail,
    Info,
}

/// A key, and what was read or written. A register reads as a list of at most one value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Op {
    Read(u32, Vec<u32>),
    Write(u32, u32),
}

/// A transaction. Its moments are the indices of its lines, and no line has two.
#[derive(Clone, Debug)]
pub(crate) struct Txn {
    pub client: u32,
    pub called: u64,
    pub ended: u64,
    pub outcome: Outcome,
    pub ops: Vec<Op>,
}

/// The line with an index.
pub(crate) fn line(text: &mut String, data: Data, txn: &Txn, index: u64) {
    let kind = match txn.outcome {
        _ if index == txn.called => "invoke",
        Outcome::Ok => "ok",
        Outcome::Fail => "fail",
        Outcome::Info => "info",
    };
    let (time, client, node) = (index * 1_000_000, txn.client, txn.client % 3 + 1);
    let _ = write!(text, r#"{{"index":{index},"time":{time},"process":{client},"type":"{kind}","f":"txn","#);
    let _ = write!(text, r#""value":{{"node":"n{node}","txn":["#);
    for (at, op) in txn.ops.iter().enumerate() {
        text.push_str(if at == 0 { "" } else { "," });
        let _ = match (op, data) {
            (Op::Write(key, value), Data::Lists) => write!(text, r#"["append",{key},{value}]"#),
            (Op::Write(key, value), Data::Registers) => write!(text, r#"["w",{key},{value}]"#),
            (Op::Read(key, read), _) if kind != "ok" || read.is_empty() => write!(text, r#"["r",{key},null]"#),
            (Op::Read(key, read), Data::Registers) => write!(text, r#"["r",{key},{}]"#, read[0]),
            (Op::Read(key, read), Data::Lists) => {
                write!(text, r#"["r",{key},{}]"#, format!("{read:?}").replace(' ', ""))
            }
        };
    }
    text.push_str(if kind == "fail" { "]},\"error\":[\"code 30\",\"conflict\"]}\n" } else { "]}}\n" });
}

/// The first line, with index 0.
pub(crate) fn header() -> &'static str {
    concat!(
        r#"{"index":0,"time":0,"process":"nemesis","type":"info","f":"run","value":{"format":1,"system":"store","#,
        r#""nodes":["n1","n2","n3"],"crashes":"stop","faulty_max":0,"ok":"taken","promises":{}}}"#,
        "\n"
    )
}

/// The last line.
pub(crate) fn drained(index: u64) -> String {
    let time = index * 1_000_000;
    format!(r#"{{"index":{index},"time":{time},"process":"nemesis","type":"ok","f":"drained","value":null}}"#) + "\n"
}

/// The whole history. The moments must be 1, 2, 3, ...
pub(crate) fn lines(data: Data, txns: &[Txn]) -> String {
    let mut moments: Vec<(u64, &Txn)> = txns.iter().flat_map(|txn| [(txn.called, txn), (txn.ended, txn)]).collect();
    moments.sort_by_key(|(index, _)| *index);
    let mut text = header().to_owned();
    moments.iter().for_each(|(index, txn)| line(&mut text, data, txn, *index));
    text + &drained(moments.len() as u64 + 1)
}
