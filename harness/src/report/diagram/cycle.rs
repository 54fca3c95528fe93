//! A cycle of transactions, for the terminal and for the page: each transaction, and below it the reason why it comes before the
//! next one. A missed write is dashed.

mod html;
mod text;

use temblor_checkers::isolation;
use temblor_checkers::steps::Actor;
use temblor_checkers::verdict::{Bar, Step, Witness};

/// How many transactions of a cycle are drawn. The steps of the witness have all.
const DRAWN_MAX: usize = 12;

/// The cycle of a witness.
pub(crate) struct Cycle<'a> {
    /// Its transactions, in its order.
    members: Vec<(&'a Step, &'a Bar)>,
    /// How many more it has.
    left_out: usize,
    /// The other transactions that its edges rely on.
    evidence: Vec<&'a Step>,
}

impl<'a> Cycle<'a> {
    /// The cycle of a witness, if it is one.
    pub(crate) fn of(witness: &'a Witness) -> Option<Self> {
        let mut members = isolation::cycle(witness);
        let transactions = witness.steps.iter().filter(|step| matches!(step.actor(), Actor::Client(_)));
        let evidence = transactions.skip(members.len()).take(DRAWN_MAX).collect();
        let left_out = members.len().saturating_sub(DRAWN_MAX);
        members.truncate(DRAWN_MAX);
        (!members.is_empty()).then_some(Cycle { members, left_out, evidence })
    }

    /// Whether it is too long to be drawn whole.
    pub(crate) fn is_long(&self) -> bool {
        self.left_out > 0
    }

    /// What stands in for the transactions that are not drawn.
    fn rest(&self) -> Option<String> {
        self.is_long().then(|| format!("... and {} more, which `temblor explain` lists", self.left_out))
    }

    /// Whether the drawing has the fact of this step.
    pub(crate) fn explains(&self, step: &Step) -> bool {
        self.members.iter().any(|(member, _)| std::ptr::eq(*member, step))
    }
}

/// `client 5 at n1`.
fn who(bar: &Bar) -> String {
    format!("client {} at {}", bar.client, bar.node)
}

#[cfg(test)]
mod tests {
    use expect_test::expect;
    use serde_json::json;
    use temblor_checkers::check::check;
    use temblor_checkers::options::Options;
    use temblor_checkers::verdict::Verdict;

    use super::Cycle;
    use crate::report::diagram::text::{Charset, Colours, Style};
    use crate::report::summary;

    /// Client 3 reads a value that has been overwritten.
    fn stale_read() -> Verdict {
        let txns = [json!([["w", "<x>", 1]]), json!([["w", "<x>", 2]]), json!([["r", "<x>", 1]])];
        let ops = txns.iter().zip(1..).flat_map(|(txn, client)| ["invoke", "ok"].map(|kind| (client, kind, txn)));
        let header = json!({"format": 1, "system": "store", "nodes": ["n1"], "crashes": "stop", "faulty_max": 0,
            "ok": "taken", "promises": {"strict-serializable": "always", "strong-snapshot-isolation": "always"}});
        let first = json!({"index": 0, "time": 0, "process": "nemesis", "type": "info", "f": "run", "value": header});
        let line = |((client, kind, txn), index): ((u32, &str, _), u64)| {
            let value = json!({"node": "n1", "txn": txn});
            json!({"index": index, "time": index, "process": client, "type": kind, "f": "txn", "value": value})
        };
        let lines = std::iter::once(first).chain(ops.zip(1..).map(line));
        let text: String = lines.map(|line| line.to_string() + "\n").collect();
        check(|| Ok(text.as_bytes()), &Options::default()).expect("a history")
    }

    #[test]
    fn the_summary_names_one_level_that_held_and_draws_each_cycle_once() {
        expect![[r#"
            3 requests (3 acknowledged, 0 refused, 0 unknown); the history is cut short
            faults that took effect: none recorded
            strongest isolation: strong-session-serializable; not strong-snapshot-isolation,
            because of G-single-realtime

            FAIL  strong-snapshot-isolation violated once
            FAIL  strict-serializable       violated once

            strong-snapshot-isolation: G-single-realtime (stale read): T1 (client 3) must
            come before T2 (client 2), and T2 before T1
              +-> T1: r "<x>" 1 (client 3 at n1)
              |   :  T1 read key "<x>" as 1, which T2 overwrote with 2 (rw); 2 can't have
              |   :  come first, because T3 returned before T2 was sent
              |   v
              |   T2: w "<x>" 2 (client 2 at n1)
              |   |  T2 returned before T1 was sent (realtime)
              +---+
                  T3: w "<x>" 1 (client 1); it wrote 1 to key "<x>"

            VIOLATION of strong-snapshot-isolation, strict-serializable.
        "#]]
        .assert_eq(&summary::verdict(&stale_read()));
    }

    #[test]
    fn each_edge_has_its_sentence_and_keys_stay_text() {
        let verdict = stale_read();
        let witness = verdict.properties.iter().flat_map(|property| &property.witnesses).next().expect("a witness");
        let cycle = Cycle::of(witness).expect("a cycle");
        let text = cycle.text(Style { charset: Charset::Unicode, colours: Colours::Without });
        expect![[r#"
            cycle
              ╭─▶ T1: r "<x>" 1 (client 3 at n1)
              │   ┆  T1 read key "<x>" as 1, which T2 overwrote with 2 (rw); 2 can't have
              │   ┆  come first, because T3 returned before T2 was sent
              │   ▼
              │   T2: w "<x>" 2 (client 2 at n1)
              │   │  T2 returned before T1 was sent (realtime)
              ╰───╯
                  T3: w "<x>" 1 (client 1); it wrote 1 to key "<x>"
        "#]]
        .assert_eq(&format!("cycle\n{text}"));
        let html = cycle.html().into_string();
        assert!(html.contains("T2 returned before T1 was sent") && html.contains("&lt;x&gt;") && !html.contains("<x>"));
    }
}
