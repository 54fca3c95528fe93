//! Keeps track of the nodes in the user's log files, and of the names by which lines and flags refer to them.
//!
//! A node either has a log of its own, or is discovered in a shared one. There, a line's writer is named by the `node`
//! pattern, or by `<self>` in the pattern of an event.

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::Result;

use super::{Cursor, Reading};
use crate::host::exit::usage;
use crate::host::text::clipped;
use crate::store::event_logs::Arrival;
use crate::store::event_logs::files::NODES_MAX;
use crate::store::event_logs::files::inputs::{is_valid_name, number_in};
use crate::store::event_logs::reader::LineReader;
use crate::store::event_logs::texts::{LineMatch, PatternKey};

/// A writer of log lines.
pub(crate) struct LogNode {
    pub name: String,
    /// The number by which lines may refer to the node.
    pub number: Option<u64>,
    /// The position of the node's log among the inputs.
    pub log: usize,
    /// Whether that log ends in the middle of a line.
    pub is_unfinished: bool,
    pub(super) reader: LineReader,
    /// What `<self>` was in its latest line of each pattern.
    own_names: BTreeMap<usize, String>,
}

impl Reading<'_> {
    /// The node that a line of a shared log names as its writer. A new name adds a node.
    pub(super) fn node_named(&mut self, name: &str, cursor: &Cursor) -> Result<usize> {
        // One pattern may take `[n1]` or `n1:`, where another takes `n1`.
        let name = name.trim_matches(|c: char| c.is_ascii_punctuation());
        let refuse = |why: String| Err(usage(format!("{}: {why}", cursor.place())));
        match self.by_name.get(name) {
            Some(&node) if self.nodes[node].log == cursor.log => Ok(node),
            Some(_) => refuse(format!(
                "an earlier file has lines of {name} too; if the files are parts of one log, join them with all=OLDER all=NEWER"
            )),
            None if !is_valid_name(name) => {
                refuse(format!("{:?} can't be the name of a node; check the pattern with <node>", clipped(name, 40)))
            }
            None if self.nodes.len() == NODES_MAX => {
                refuse(format!("with {name} there are more than {NODES_MAX} nodes; check the pattern with <node>"))
            }
            None => {
                let node = self.add_node(name, number_in(name), cursor.log);
                // Lines may be known to be missing before this one, for all nodes or for those named by `--cut`. The
                // new node may have written some, so it gets a `gap` op, which tells the checker that.
                let is_cut = |name: &String| self.nodes[node].is_called(name, Path::new(&cursor.file));
                if cursor.has_common_gap || cursor.cut_names.iter().any(is_cut) {
                    self.current_run(cursor).events.add_gap(node, Arrival::default());
                }
                Ok(node)
            }
        }
    }

    /// Adds a node whose lines are in the log at position `log`, with the patterns that apply to it.
    pub(super) fn add_node(&mut self, name: &str, number: Option<u64>, log: usize) -> usize {
        let reader =
            reader_for(self.patterns, name, number).only_at(|at| self.settings.applies(name, self.patterns[at]));
        self.by_name.insert(name.to_owned(), self.nodes.len());
        self.nodes.push(LogNode {
            name: name.to_owned(),
            number,
            log,
            is_unfinished: false,
            reader,
            own_names: BTreeMap::new(),
        });
        self.nodes.len() - 1
    }
}

impl LogNode {
    /// Marks a match as unusable (a `flaw`) if its `<self>` differs from that of this node's previous
    /// line with the same pattern. The `node` pattern then covers several nodes.
    pub(super) fn check_writer(&mut self, matched: &mut LineMatch) {
        if let Some(name) = &matched.writer_name
            && let Some(other) = self.own_names.insert(matched.pattern, name.clone())
            && other != *name
        {
            matched.flaw = Some(format!(
                "{} has lines of both {other} and {name}; remove either the `node` pattern or <self>",
                self.name
            ));
        }
    }

    /// The node's name without the number that Docker Compose adds for a first replica: `n2` for `n2-1`.
    pub(crate) fn service(&self) -> Option<&str> {
        let (service, replica) = self.name.rsplit_once(['-', '_'])?;
        (replica == "1").then_some(service)
    }

    /// Whether the user means this node, whose log has this file.
    pub(crate) fn is_called(&self, name: &str, file: &Path) -> bool {
        self.name == name
            || self.service() == Some(name)
            || name.parse().is_ok_and(|number| self.number == Some(number))
            || file.ends_with(name)
    }
}

/// The reader of a node's events, with `{name}` and `{number}` in the patterns filled in. `<*>` matches any text.
pub(super) fn reader_for(patterns: &[(PatternKey, &str)], name: &str, number: Option<u64>) -> LineReader {
    let number = number.map_or("<*>".to_owned(), |number| number.to_string());
    LineReader::new(patterns, |text| text.replace("{name}", name).replace("{number}", &number))
        // `ALL` has the keys of events, without `node` and `run`.
        .only(|key| PatternKey::ALL.contains(&key))
}
