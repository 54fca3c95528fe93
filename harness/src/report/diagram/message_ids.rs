//! Calls messages what the program calls them. The judge numbers them (`m14`), and stored verdicts keep those sentences.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;

use regex_lite::{Captures, Regex};
use temblor_checkers::op::Names;
use temblor_checkers::verdict::Witness;

use super::row_kind::RowKind;
use super::{Diagram, compat};
use crate::host::text::harmless;

/// A message's number, or a quoted text, in which it would mean something else.
static NUMBER: LazyLock<Regex> = LazyLock::new(|| Regex::new(r#""[^"]*"|\bm(\d+)\b"#).expect("it is valid"));

/// The ids of a history's messages. Empty if they are numbers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct MessageIds {
    of_witness: BTreeMap<u64, String>,
    /// Has the ids of other messages too, if the history was read.
    names: Names,
}

impl MessageIds {
    /// The ids of a witness that came without its typed steps.
    pub fn of_sentence(witness: &Witness) -> Self {
        Self::new(compat::message_ids(witness), Names::default(), witness)
    }

    /// The ids of the messages in a witness, and the names in its history. Empty if the ids would make the witness ambiguous.
    pub fn new(of_witness: BTreeMap<u64, String>, names: Names, witness: &Witness) -> Self {
        let ids: BTreeSet<&str> = of_witness.values().map(String::as_str).collect();
        let is_confusing = |node: &str| NUMBER.is_match(node) || ids.contains(node);
        let nodes: Vec<&str> =
            names.iter().map(|(_, name)| name).chain(witness.steps.iter().map(|step| &*step.process)).collect();
        if ids.is_empty() || ids.len() < of_witness.len() || nodes.into_iter().any(is_confusing) {
            return Self::default();
        }
        Self { of_witness, names }
    }

    pub fn is_empty(&self) -> bool {
        self.of_witness.is_empty()
    }

    pub fn name(&self, message: u64) -> String {
        match self.names.message(message).or(self.of_witness.get(&message).map(String::as_str)) {
            Some(id) if id.is_empty() || id.contains(' ') => format!("\"{}\"", harmless(id)),
            Some(id) => harmless(id).to_string(),
            None => format!("m{message}"),
        }
    }

    /// The witness for display.
    pub fn witness(&self, witness: &Witness) -> Witness {
        let mut shown = witness.clone();
        if let Some(first) = witness.messages.first()
            && !self.is_empty()
        {
            let legend = shown.sentence.rfind(&format!(" (m{first} is \""));
            shown.sentence.truncate(legend.unwrap_or(usize::MAX));
            let steps = shown.steps.iter_mut().flat_map(|step| [&mut step.what, &mut step.fact]);
            steps.chain([&mut shown.sentence]).chain(&mut shown.consequence_of).for_each(|text| self.replace_in(text));
        }
        shown
    }

    fn replace_in(&self, text: &mut String) {
        let name = |found: &Captures<'_>| match found.get(1).and_then(|digits| digits.as_str().parse().ok()) {
            Some(message) => self.name(message),
            None => found[0].to_owned(),
        };
        *text = NUMBER.replace_all(text, name).into_owned();
    }
}

impl Diagram {
    /// Replaces the numbers of messages in all its texts.
    pub(crate) fn use_ids(&mut self, ids: MessageIds) {
        if ids.is_empty() {
            return;
        }
        for row in &mut self.rows {
            ids.replace_in(&mut row.note);
            row.marks.iter_mut().for_each(|mark| ids.replace_in(&mut mark.label));
        }
        for kind in &mut self.cluster.row_kinds {
            if let RowKind::Client { what, .. } = kind {
                ids.replace_in(what);
            }
        }
        let of_arrows = self.arrows.iter_mut().flat_map(|arrow| [&mut arrow.carries, &mut arrow.why]);
        of_arrows.chain(&mut self.obstacles).for_each(|text| ids.replace_in(text));
        self.cluster.opening.iter_mut().flat_map(|opening| &mut opening.window).for_each(|text| ids.replace_in(text));
        self.cluster.ids = ids;
    }
}
