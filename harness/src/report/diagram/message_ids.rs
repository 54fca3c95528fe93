//! Replaces the judge's numbers for messages (`m14`) with the ids that the program itself uses. Only the display
//! changes: stored verdicts keep the numbers.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;

use regex_lite::{Captures, Regex};
use temblor_checkers::op::Names;
use temblor_checkers::verdict::Witness;

use super::Diagram;
use super::row_kind::RowKind;
use crate::host::text::harmless;

/// Matches a message's number, or a quoted text, in which such a number would mean something else.
static NUMBER: LazyLock<Regex> = LazyLock::new(|| Regex::new(r#""[^"]*"|\bm(\d+)\b"#).expect("it is valid"));

/// The ids of a history's messages. Empty if they are numbers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct MessageIds {
    /// The id of each message of the witness, by its number.
    witness_ids: BTreeMap<u64, String>,
    /// The history's names, with the ids of other messages too, if the history was read.
    names: Names,
}

impl MessageIds {
    /// The ids of only those messages that are in a witness.
    pub(crate) fn of(witness: &Witness) -> Self {
        Self::new(witness, Names::default())
    }

    /// The ids of the messages in a witness, and the names in its history. Empty if the ids would make the witness
    /// ambiguous.
    pub(crate) fn new(witness: &Witness, names: Names) -> Self {
        let witness_ids = BTreeMap::from_iter(witness.ids().map(|(message, id)| (message, id.to_owned())));
        let ids: BTreeSet<&str> = witness_ids.values().map(String::as_str).collect();
        let is_confusing = |node: &str| NUMBER.is_match(node) || ids.contains(node);
        let nodes: Vec<&str> =
            names.iter().map(|(_, name)| name).chain(witness.steps.iter().map(|step| &*step.process)).collect();
        if ids.is_empty() || ids.len() < witness_ids.len() || nodes.into_iter().any(is_confusing) {
            return Self::default();
        }
        Self { witness_ids, names }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.witness_ids.is_empty()
    }

    /// The name to show for a message: its id, quoted if necessary, or else `m14`.
    pub(crate) fn name(&self, message: u64) -> String {
        match self.names.message(message).or(self.witness_ids.get(&message).map(String::as_str)) {
            Some(id) if id.is_empty() || id.contains(' ') => format!("\"{}\"", harmless(id)),
            Some(id) => harmless(id).to_string(),
            None => format!("m{message}"),
        }
    }

    /// A copy of the witness for display, with ids in place of numbers.
    pub(crate) fn witness(&self, witness: &Witness) -> Witness {
        let mut shown = witness.clone();
        if let Some(first) = witness.messages.first()
            && !self.is_empty()
        {
            // The sentence may end with a legend such as `(m1 is "a")`, which the ids make redundant.
            let legend = shown.sentence.rfind(&format!(" (m{first} is \""));
            shown.sentence.truncate(legend.unwrap_or(usize::MAX));
            let steps = shown.steps.iter_mut().flat_map(|step| [&mut step.what, &mut step.fact]);
            steps.chain([&mut shown.sentence]).chain(&mut shown.consequence_of).for_each(|text| self.replace_in(text));
        }
        shown
    }

    fn replace_in(&self, text: &mut String) {
        let name = |captures: &Captures<'_>| match captures.get(1).and_then(|digits| digits.as_str().parse().ok()) {
            Some(message) => self.name(message),
            None => captures[0].to_owned(),
        };
        *text = NUMBER.replace_all(text, name).into_owned();
    }
}

impl Diagram {
    /// Replaces the numbers of messages in all texts of the diagram.
    pub(crate) fn use_ids(&mut self, ids: MessageIds) {
        if ids.is_empty() {
            return;
        }
        for row in &mut self.rows {
            ids.replace_in(&mut row.note);
            row.marks.iter_mut().for_each(|mark| ids.replace_in(&mut mark.label));
            if let RowKind::Client { what, .. } = &mut row.kind {
                ids.replace_in(what);
            }
        }
        let of_arrows = self.arrows.iter_mut().flat_map(|arrow| [&mut arrow.carries, &mut arrow.why]);
        of_arrows.chain(&mut self.obstacles).for_each(|text| ids.replace_in(text));
        self.diagnosis_text
            .iter_mut()
            .flat_map(|diagnosis_text| &mut diagnosis_text.window)
            .for_each(|text| ids.replace_in(text));
        self.ids = ids;
    }
}
