//! Draws a dependency cycle of transactions, for the terminal and for the HTML report. Below each transaction is the
//! reason why it comes before the next one. The edge for a read that missed a write is dashed.

mod html;
mod text;

use temblor_checkers::isolation;
use temblor_checkers::steps::Actor;
use temblor_checkers::verdict::{Bar, Step, Witness};

/// The most transactions of a cycle that are drawn. The witness's steps list them all.
const DRAWN_MAX: usize = 12;

/// The dependency cycle in a witness.
pub(crate) struct Cycle<'a> {
    /// The drawn transactions in the cycle's order, each as its step of the witness and as its client's operation.
    members: Vec<(&'a Step, &'a Bar)>,
    /// The number of further transactions in the cycle, which are not drawn.
    omitted_count: usize,
    /// The transactions outside the cycle that its edges rely on.
    supporting_steps: Vec<&'a Step>,
}

impl<'a> Cycle<'a> {
    /// The cycle of a witness, if it is one.
    pub(crate) fn of(witness: &'a Witness) -> Option<Self> {
        let mut members = isolation::cycle(witness);
        let transactions = witness.steps.iter().filter(|step| matches!(step.actor(), Actor::Client(_)));
        let supporting_steps = transactions.skip(members.len()).take(DRAWN_MAX).collect();
        let omitted_count = members.len().saturating_sub(DRAWN_MAX);
        members.truncate(DRAWN_MAX);
        (!members.is_empty()).then_some(Cycle { members, omitted_count, supporting_steps })
    }

    /// Whether the cycle is too long to be drawn whole.
    pub(crate) fn is_long(&self) -> bool {
        self.omitted_count > 0
    }

    /// The line that replaces the transactions that are not drawn, if there are any.
    fn omitted_line(&self) -> Option<String> {
        self.is_long().then(|| format!("... and {} more, which `temblor explain` lists", self.omitted_count))
    }

    /// Whether the drawing already gives the explanation of this step.
    pub(crate) fn explains(&self, step: &Step) -> bool {
        self.members.iter().any(|(member, _)| std::ptr::eq(*member, step))
    }
}

/// The client and the node of an operation: `client 5 at n1`.
fn client_label(operation: &Bar) -> String {
    format!("client {} at {}", operation.client, operation.node)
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
            VIOLATION of strong-snapshot-isolation, strict-serializable.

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
        "#]]
        .assert_eq(&summary::in_full(&stale_read(), "", None));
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
