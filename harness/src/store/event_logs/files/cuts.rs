//! Decides which log files lack lines: because the user says so with `--cut`, or because their content shows it.
//!
//! Once all files are read, `infer_cuts` adds to the conversion's `cuts`, and `apply_cuts` puts them into each test run
//! as gaps.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::str::FromStr;

use super::reading::TestRun;
use super::{Conversion, PatternKey};
use crate::host::text::listed;
use crate::store::event_logs::Arrival;
use crate::store::event_logs::gaps::LateBeginning;

/// Stands for every node.
const ALL: &str = "all";

/// A value of `--cut`: a node, and the place where its log lacks lines.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Cut {
    node: String,
    pub(super) place: Place,
}

/// Where a log lacks lines.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Place {
    Start,
    /// After the line with this number.
    After(u64),
    End,
    Anywhere,
}

/// Why a log is taken to lack lines.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Reason {
    /// The user says so with `--cut`.
    Declared(Place),
    /// The file has no lines.
    Empty,
    /// journald says that the log has been rotated.
    Rotated,
    /// The events show that the beginning is missing.
    Late(LateBeginning),
}

/// The nodes that each reason applies to.
pub(super) type NodesByReason = BTreeMap<Reason, BTreeSet<usize>>;

impl Cut {
    /// The node that lacks lines; `None` if all do.
    pub(super) fn node(&self) -> Option<&str> {
        (self.node != ALL).then_some(&self.node)
    }

    /// Whether the lines are missing between these two files of one log.
    pub(super) fn is_between(&self, older: &Path, newer: &Path) -> bool {
        self.place == Place::End && older.ends_with(&self.node)
            || self.place == Place::Start && newer.ends_with(&self.node)
    }
}

impl FromStr for Cut {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (node, place) = match text.trim().rsplit_once(':') {
            None => (text, Place::Anywhere),
            Some((node, "start")) => (node, Place::Start),
            Some((node, "end")) => (node, Place::End),
            Some((node, "anywhere")) => (node, Place::Anywhere),
            Some((node, line)) => match line.parse() {
                Ok(0) => (node, Place::Start),
                Ok(line) => (node, Place::After(line)),
                Err(_) => return Err("write NODE, NODE:start, NODE:end or NODE:LINE".to_owned()),
            },
        };

        // An unset variable would otherwise match the first log.
        if node.trim().is_empty() {
            return Err("the name of the node is missing".to_owned());
        }
        Ok(Self { node: node.trim().to_owned(), place })
    }
}

impl std::fmt::Display for Cut {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self.place {
            Place::Start => write!(out, "{}:start", self.node),
            Place::After(line) => write!(out, "{}:{line}", self.node),
            Place::End => write!(out, "{}:end", self.node),
            Place::Anywhere => write!(out, "{}:anywhere", self.node),
        }
    }
}

impl Conversion<'_> {
    /// Adds the logs that show by themselves that they lack lines. `first_run` is the test run that may lack its
    /// beginning, because no separator precedes it.
    pub(super) fn infer_cuts(&mut self, first_run: Option<&TestRun>) {
        for node in self.members.iter().filter(|node| self.reading.is_rotated(**node)) {
            self.cuts.entry(Reason::Rotated).or_default().insert(*node);
        }
        if self.settings.are_whole {
            return;
        }

        // A role without patterns, such as a broker, has no lines that could be missing.
        let logging = self
            .members
            .iter()
            .filter(|node| self.patterns.iter().any(|(key, _)| self.is_expected_to_log(**node, *key)));
        let (empty, others): (Vec<usize>, Vec<usize>) = logging.partition(|node| self.reading.is_empty(**node));
        // A crashed node's log may lack all its lines anyway.
        for node in empty.into_iter().filter(|node| !self.crashed.contains(node)) {
            self.cuts.entry(Reason::Empty).or_default().insert(node);
        }

        let Some(TestRun { events, .. }) = first_run else { return };
        for (node, sign) in events.late_beginnings(&others, |node| self.is_expected_to_log(node, PatternKey::Start)) {
            if !self.is_cut(node, Place::Start) && !self.is_cut(node, Place::Anywhere) {
                self.cuts.entry(Reason::Late(sign)).or_default().insert(node);
            }
        }
    }

    /// Puts the gaps into a test run, which may be the first or the last of its files.
    pub(super) fn apply_cuts(&self, run: &mut TestRun, is_first: bool, is_last: bool) {
        let events = &mut run.events;
        let mut lacking = BTreeSet::from_iter(
            self.members.iter().copied().filter(|node| events.has_gap(*node) || self.reading.is_empty(*node)),
        );
        for (reason, nodes) in &self.cuts {
            for &node in nodes {
                match reason {
                    Reason::Declared(Place::Start) | Reason::Rotated | Reason::Late(_) if is_first => {
                        events.add_first_gap(node)
                    }
                    Reason::Declared(Place::End) if is_last => events.add_gap(node, Arrival::default()),
                    Reason::Declared(Place::Anywhere) | Reason::Empty => events.make_sparse(node),
                    _ => continue,
                }
                let may_be_whole =
                    *reason == Reason::Late(LateBeginning::NoStart) && events.may_begin_with_first_incarnation(node);
                if !may_be_whole {
                    lacking.insert(node);
                }
            }
        }
        run.sparse.iter().for_each(|node| events.make_sparse(*node));

        // Missing lines can only hide a restart if starts are logged, or the node is known to have crashed.
        lacking.retain(|node| self.logs_starts() || self.crashed.contains(node));
        run.may_have_restarted = lacking;

        if self.cuts.contains_key(&Reason::Declared(Place::Anywhere)) {
            run.note_missing_lines("a log may lack lines anywhere (--cut)".to_owned());
        }
        if self.cuts.contains_key(&Reason::Empty) && self.settings.is_settled && run.events.naming.has_deliveries {
            run.note_missing_lines("a log is empty, so its node may have delivered nothing".to_owned());
        }
    }

    fn logs_starts(&self) -> bool {
        self.patterns.iter().any(|(key, _)| *key == PatternKey::Start)
    }

    /// What is assumed about the completeness of the logs.
    pub(super) fn cut_sentences(&self) -> Vec<String> {
        let sentence = |(reason, nodes): (&Reason, &BTreeSet<usize>)| {
            let names = listed(nodes.iter().map(|node| self.reading.nodes[*node].name.as_str()));
            let what = match reason {
                Reason::Declared(Place::Start) => "the beginning is missing".to_owned(),
                Reason::Declared(Place::After(line)) => format!("lines are missing after line {line}"),
                Reason::Declared(Place::End) => "the end is missing".to_owned(),
                Reason::Declared(Place::Anywhere) => "lines may be missing anywhere".to_owned(),
                Reason::Rotated => "the beginning is missing, since the journal has been rotated".to_owned(),
                Reason::Empty => "the log is missing, since the file is empty (if not, add --whole)".to_owned(),
                Reason::Late(sign) => {
                    format!("the beginning is missing, since {} (if not, add --whole)", sign.in_words())
                }
            };
            format!("assumed for {names}: {what}")
        };
        let mut sentences = Vec::from_iter(self.cuts.iter().map(sentence));
        let otherwise = if sentences.is_empty() && !self.reading.has_missing_lines { "" } else { "otherwise " };
        sentences.push(format!("assumed: the logs are {otherwise}whole (declare missing lines with --cut)"));
        sentences
    }

    fn is_cut(&self, node: usize, place: Place) -> bool {
        self.cuts.get(&Reason::Declared(place)).is_some_and(|nodes| nodes.contains(&node))
    }
}

impl LateBeginning {
    fn in_words(self) -> String {
        match self {
            Self::FirstBroadcast(number) => format!("the first broadcast is number {number}"),
            Self::NoStart => "no `start` line comes first".to_owned(),
            Self::NoFirstMessage => "no log has message 1".to_owned(),
            Self::LikeOthers => "another log lacks its own".to_owned(),
        }
    }
}
