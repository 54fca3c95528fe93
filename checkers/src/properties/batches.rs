//! Atomic batches: each puts and deletes several keys at once, and a scan reads all keys (Härder and Reuter 1983).
//!
//! A scan *lacks* a write if it shows neither that write nor one that may have come later. A batch is *certain* if it was acknowledged, or
//! seen by another scan, before the scan began.
//!
//! - Batches are atomic: a scan that shows a part of a batch lacks none of its writes.
//! - Deletes stay: a scan lacks no delete of a certain batch.
//! - Batches survive: it lacks no put of a certain batch, and has no value that nobody wrote to its key.
//!
//! Concurrent batches may take effect in any order. Once a scan has shown their order for a key, later scans have to keep to it.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use crate::ledger::Ledger;
use crate::ledger::requests::RecordedRequest;
use crate::op::Kind;
use crate::proof::{OpRef, Point, Proof};
use crate::property::{Ending, Finding, Property};
use crate::tally::{Rank, Tally};
use crate::text::{excerpt, shortened};
use crate::unknown::Unknown;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Promise {
    Survive,
    Atomic,
    DeletesStay,
}

/// One of the three, with what clients did so far.
struct Batches {
    promise: Promise,
    /// By the line of their invocation.
    batches: BTreeMap<u64, Batch>,
    /// The batches that write each key.
    writers: BTreeMap<String, Vec<u64>>,
    scans: Vec<Scan>,
    unreadable: Option<String>,
}

struct Batch {
    /// A delete is null.
    writes: BTreeMap<String, Value>,
    /// The line by which it had taken effect: its acknowledgement, or the end of a scan that shows it.
    certain_at: Option<u64>,
    is_acknowledged: bool,
}

struct Scan {
    request: RecordedRequest,
    entries: BTreeMap<String, Value>,
}

/// A key of a scan that is wrong.
struct Misread<'a> {
    promise: Promise,
    key: &'a str,
    /// The batch whose write it lacks, and another key at which the scan shows that batch. None: nobody wrote its value.
    lacks: Option<(u64, Option<&'a str>)>,
    /// The line of an earlier scan, if only that shows that this batch came last.
    seen_at: Option<u64>,
}

/// A checker of `batches-survive`.
pub fn batches_survive() -> Box<dyn Property> {
    Batches::of(Promise::Survive)
}

/// A checker of `batches-atomic`.
pub fn batches_atomic() -> Box<dyn Property> {
    Batches::of(Promise::Atomic)
}

/// A checker of `deletes-stay`.
pub fn deletes_stay() -> Box<dyn Property> {
    Batches::of(Promise::DeletesStay)
}

impl Property for Batches {
    fn wants(&self) -> &'static [&'static str] {
        &["batch", "scan"]
    }

    fn only_reads(&self, f: &str, _value: &Value) -> bool {
        f == "scan"
    }

    fn requested(&mut self, _ledger: &Ledger, request: &RecordedRequest, f: &str, value: &Value) {
        let (asked, line) = (request.asked.index, request.at.index);
        let is_read = match (f, request.kind) {
            ("batch", Kind::Invoke) => writes(value)
                .map(|writes| self.batches.insert(asked, Batch { writes, certain_at: None, is_acknowledged: false }))
                .is_some(),
            ("batch", Kind::Ok) => self
                .batches
                .get_mut(&asked)
                .map(|batch| {
                    batch.certain_at = Some(line);
                    batch.is_acknowledged = true;
                })
                .is_some(),
            ("batch", Kind::Fail) => self.batches.remove(&asked).is_some(),
            ("scan", Kind::Ok) => {
                let entries = value["entries"].as_object().map(|all| all.clone().into_iter().collect());
                entries.map(|entries| self.scans.push(Scan { request: *request, entries })).is_some()
            }
            _ => true,
        };
        if !is_read {
            self.unreadable.get_or_insert_with(|| format!("the `{f}` in op {line} is not one of this workload"));
        }
    }

    fn finish(mut self: Box<Self>, end: &Ending<'_>) -> Finding {
        for (line, batch) in &self.batches {
            batch.writes.keys().for_each(|key| self.writers.entry(key.clone()).or_default().push(*line));
        }
        let (mut tally, mut tested) = (Tally::new(), BTreeSet::new());
        let scans = std::mem::take(&mut self.scans);
        for (at, scan) in scans.iter().enumerate().filter(|_| self.unreadable.is_none()) {
            let shown = self.shown(scan);
            let previous = scans[..at].iter().rfind(|other| other.request.at.index < scan.request.asked.index);
            for misread in self.misreads(scan, previous, &shown).iter().filter(|of| of.promise == self.promise) {
                tally.add(None, Rank::First, scan.request.at.index, || self.proof(scan, misread, end));
            }
            tested.extend(self.tested_by(scan, &shown));
            for line in Vec::from_iter(shown.into_values()) {
                let certain_at = &mut self.batches.get_mut(&line).expect("it is shown").certain_at;
                *certain_at = Some(certain_at.unwrap_or(u64::MAX).min(scan.request.at.index));
            }
        }
        Finding::of_safety(tally, tested.len() as u64).or_unknown(self.unreadable.map(Unknown::checker_error))
    }
}

impl Batches {
    fn of(promise: Promise) -> Box<dyn Property> {
        let (batches, writers, scans) = Default::default();
        Box::new(Self { promise, batches, writers, scans, unreadable: None })
    }

    /// The batches that write a key, and began before the end of a scan; the latest first.
    fn writers<'a>(&'a self, key: &str, scan: &Scan) -> impl Iterator<Item = (u64, &'a Batch)> + use<'a> {
        let all = self.writers.get(key).map_or(&[][..], Vec::as_slice);
        all[..all.partition_point(|line| *line < scan.request.at.index)]
            .iter()
            .rev()
            .map(|line| (*line, &self.batches[line]))
    }

    /// Those that leave the key as the scan has it, and that may have come after the batch in this line, or are that batch.
    fn explanations<'a>(&'a self, key: &'a str, scan: &'a Scan, after: Option<u64>) -> impl Iterator<Item = u64> {
        let found = scan.entries.get(key).unwrap_or(&Value::Null);
        let may_follow =
            move |batch: &Batch| batch.certain_at.zip(after).is_none_or(|(certain, after)| certain > after);
        self.writers(key, scan).filter(move |(_, of)| of.writes[key] == *found && may_follow(of)).map(|(line, _)| line)
    }

    /// The latest batch of a key that was certain before a scan began.
    fn latest_certain(&self, key: &str, scan: &Scan) -> Option<u64> {
        let is_certain = |batch: &Batch| batch.certain_at.is_some_and(|line| line < scan.request.asked.index);
        self.writers(key, scan).find(|(_, batch)| is_certain(batch)).map(|(line, _)| line)
    }

    /// For each key, the batch that the scan shows there, if only one can have left it so.
    fn shown(&self, scan: &Scan) -> BTreeMap<String, u64> {
        let only = |key: &String, after: Option<u64>| {
            let mut all = self.explanations(key, scan, after);
            all.next().filter(|_| all.next().is_none()).map(|line| (key.clone(), line))
        };
        let mut shown = BTreeMap::from_iter(scan.entries.keys().filter_map(|key| only(key, None)));
        // A missing key shows a delete only if the scan shows a batch that put it. Otherwise that batch may just be lost.
        let puts = BTreeSet::from_iter(shown.values().copied());
        for key in self.writers.keys().filter(|key| !scan.entries.contains_key(*key)) {
            let put = self.writers(key, scan).find(|(line, of)| puts.contains(line) && !of.writes[key].is_null());
            shown.extend(put.and_then(|(line, _)| only(key, Some(line))));
        }
        shown
    }

    /// The batch that the previous scan showed at a key, if this scan has gone back to a batch that it had replaced.
    fn reverted(&self, key: &str, scan: &Scan, previous: &Scan) -> Option<u64> {
        let was_certain =
            |line: u64| self.batches[&line].certain_at.is_some_and(|at| at < previous.request.asked.index);
        if scan.entries.get(key) == previous.entries.get(key) || !self.explanations(key, scan, None).all(was_certain) {
            return None;
        }
        // Otherwise the previous scan is the wrong one.
        self.explanations(key, previous, Some(self.latest_certain(key, previous)?)).next()
    }

    fn misreads<'a>(
        &'a self,
        scan: &'a Scan,
        previous: Option<&Scan>,
        shown: &'a BTreeMap<String, u64>,
    ) -> Vec<Misread<'a>> {
        let is_invented =
            |key: &&String| scan.entries[*key].is_null() || self.explanations(key, scan, None).next().is_none();
        let invented = BTreeSet::from_iter(scan.entries.keys().filter(is_invented));
        let mut misreads = Vec::from_iter(invented.iter().map(|key| Misread {
            promise: Promise::Survive,
            key,
            lacks: None,
            seen_at: None,
        }));
        let mut known = BTreeSet::new();
        for (at, line) in shown.iter().filter(|(_, line)| known.insert(**line)) {
            // Two batches can't each have come after the other.
            let precedes = |other: &u64| {
                other != line && self.batches[other].writes.keys().any(|key| shown.get(key) == Some(line))
            };
            let is_older = |key: &&String| {
                self.explanations(key, scan, Some(*line)).next().is_none() || shown.get(*key).is_some_and(precedes)
            };
            let older = self.batches[line].writes.keys().filter(|key| !invented.contains(key)).filter(is_older);
            misreads.extend(older.map(|key| Misread {
                promise: Promise::Atomic,
                key,
                lacks: Some((*line, Some(at))),
                seen_at: None,
            }));
        }
        for key in self.writers.keys().filter(|key| !invented.contains(key)) {
            let latest = self.latest_certain(key, scan);
            let lacked = latest.filter(|line| self.explanations(key, scan, Some(*line)).next().is_none());
            if let Some(line) = lacked.or_else(|| self.reverted(key, scan, previous?)) {
                let is_delete = self.batches[&line].writes[key].is_null();
                let seen_at = previous.filter(|_| lacked.is_none()).map(|previous| previous.request.at.index);
                let promise = if is_delete { Promise::DeletesStay } else { Promise::Survive };
                misreads.push(Misread { promise, key, lacks: Some((line, None)), seen_at });
            }
        }
        misreads
    }

    /// The batches with which a scan could have broken this promise.
    fn tested_by(&self, scan: &Scan, shown: &BTreeMap<String, u64>) -> Vec<u64> {
        let certain = self.writers.keys().filter_map(|key| Some((key, self.latest_certain(key, scan)?)));
        let deletes = |key: &String, line: u64| self.batches[&line].writes[key].is_null();
        let was_put = |key: &String, line: u64| self.writers[key].iter().any(|of| *of < line && !deletes(key, *of));
        match self.promise {
            Promise::Survive => certain.filter(|(key, line)| !deletes(key, *line)).map(|(_, line)| line).collect(),
            Promise::DeletesStay => {
                certain.filter(|(key, line)| deletes(key, *line) && was_put(key, *line)).map(|(_, line)| line).collect()
            }
            Promise::Atomic => shown.values().copied().filter(|line| self.batches[line].writes.len() > 1).collect(),
        }
    }

    fn proof(&self, scan: &Scan, Misread { key, lacks, seen_at, .. }: &Misread<'_>, end: &Ending<'_>) -> Proof {
        let (node, name) = (end.name(scan.request.node), shortened(key));
        let has = |key: &str| match scan.entries.get(key) {
            Some(value) => format!("has {} = {}", shortened(key), excerpt(value)),
            None => format!("lacks {}", shortened(key)),
        };
        let mut points = Vec::new();
        let (shape, wrong) = match *lacks {
            None => ("invented", "which no batch wrote there".to_owned()),
            Some((line, shown_at)) => {
                let batch = &self.batches[&line];
                let did = match &batch.writes[*key] {
                    Value::Null => format!("deleted {name}"),
                    value => format!("set {name} to {}", excerpt(value)),
                };
                let earlier = self.explanations(key, scan, None).next().filter(|older| *older < line);
                points
                    .extend(earlier.map(|older| Point::find(OpRef::Line(older), format!("the older write of {name}"))));
                points.push(Point::find(OpRef::Line(line), format!("this batch {did}")));
                let certain_at = batch.certain_at.filter(|at| *at < scan.request.at.index);
                let effect = if batch.is_acknowledged {
                    "so the batch has taken effect"
                } else {
                    "the batch was never acknowledged, but this scan has read it"
                };
                points.extend(match seen_at {
                    Some(at) => {
                        Some(Point::find(OpRef::Line(*at), format!("so that batch was the last to write {name}")))
                    }
                    None => certain_at.map(|at| Point::find(OpRef::Line(at), effect)),
                });
                let though = if scan.entries.contains_key(*key) { "though a later" } else { "though a" };
                match shown_at {
                    Some(other) => ("partial", format!("but {}, and the same batch {did}", has(other))),
                    None if self.promise == Promise::DeletesStay => ("resurrected", format!("{though} batch {did}")),
                    None => ("lost", format!("{though} batch {did}")),
                }
            }
        };
        points.push(Point::find(OpRef::Line(scan.request.at.index), format!("it {}", has(key))));
        let sentence = format!("a scan of {node} {}, {wrong}", has(key));
        Proof { sentence, points, nodes: vec![scan.request.node], messages: Vec::new(), shape, consequence_of: None }
    }
}

/// The writes in the value of a `batch`. A later one of the same key counts.
fn writes(value: &Value) -> Option<BTreeMap<String, Value>> {
    let write = |write: &Value| match write.as_array()?.as_slice() {
        [Value::String(key), value] => Some((key.clone(), value.clone())),
        _ => None,
    };
    value["writes"].as_array()?.iter().map(write).collect()
}
