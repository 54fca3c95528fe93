//! Reports other than broadcasts and deliveries: exits, terms, logs and misbehaviour.

use serde_json::Value;

use super::Judge;
use crate::ledger::members::Members;
use crate::ledger::replicated_log::Entry;
use crate::op::{Names, Node, Other};
use crate::property::{Misbehaviour, ReportContent};

impl Judge {
    /// Takes a report that is kept as JSON.
    pub(super) fn other(&mut self, node: Node, other: &Other, names: &Names) {
        let text = |key: &str| other.value.get(key).and_then(Value::as_str);
        let misbehaved = |misdeed: Misbehaviour, what: String| Some(ReportContent::Misbehaved(misdeed, what));
        let what = match other.f.as_str() {
            "exit" => return self.exit(node, &other.value, names),
            "forbidden-line" => self.forbidden_line(node, &other.value),
            "assertion" => Some(ReportContent::Asserted(other.value.clone())),
            "installed" if self.ledger.members.serves(node) => {
                let hash = text("hash").and_then(|digits| u64::from_str_radix(digits, 16).ok());
                if let Some(through) = other.value.get("through").and_then(Value::as_u64) {
                    self.installed(node, through, hash);
                }
                None
            }
            "charged" => {
                self.ledger.payments.charged(self.last, node, &other.value);
                None
            }
            "nonsense" => {
                let line = text("line").unwrap_or_default();
                misbehaved(Misbehaviour::Nonsense, format!("printed a line that is not a message: {line:?}"))
            }
            "silent" if self.ledger.may_stop(node) => None,
            "silent" => {
                let reason = text("reason").unwrap_or("unknown reason");
                misbehaved(Misbehaviour::Silent, format!("did not reply: {reason}"))
            }
            "breach" => misbehaved(
                Misbehaviour::Breach,
                text("reason").unwrap_or("broke the contract of a virtual clock").to_owned(),
            ),
            "flood" => misbehaved(Misbehaviour::Flood, "wrote more output than temblor accepts".to_owned()),
            f => replicated(f, &other.value, names, &self.ledger.members),
        };
        if let Some(what) = what {
            self.report(node, what);
        }
    }
}

/// A report about a replica's term or log; `None` if it is something else.
fn replicated(f: &str, value: &Value, names: &Names, members: &Members) -> Option<ReportContent> {
    let number = |key: &str| value.get(key).and_then(Value::as_u64);
    let node = |key: &str| Some(members.first(names.find(value.get(key)?.as_str()?)?));
    let entry = || {
        let hash = u64::from_str_radix(value.get("hash")?.as_str()?, 16).ok()?;
        Some(Entry { index: number("index").filter(|index| *index > 0)?, term: number("term")?, hash })
    };
    Some(match f {
        "leader" => {
            let group = value.get("group").map(|group| group.as_str().map_or_else(|| group.to_string(), str::to_owned));
            ReportContent::Claims { group, term: number("term") }
        }
        "follows" => ReportContent::Follows(number("term")?, node("leader")?),
        "term" => ReportContent::Term(number("term")?),
        "vote" => ReportContent::Voted(number("term")?, node("for")?),
        "append" => ReportContent::Appended(entry()?),
        "truncate" => ReportContent::Truncated(number("from")?),
        "snapshot" => ReportContent::Snapshot(entry()?),
        "commit" => ReportContent::Committed(number("index")?),
        _ => return None,
    })
}
