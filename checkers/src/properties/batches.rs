//! Atomic batches: each puts and deletes several keys at once, and a scan reads all keys (Härder and Reuter 1983).
//!
//! A scan lacks a write if it shows neither that write nor one that may have come later. A batch is certain for a scan
//! if it was acknowledged, or seen by another scan, before that scan began.
//!
//! - Batches are atomic: a scan that shows a part of a batch lacks none of its writes.
//! - Deletes stay: a scan lacks no delete of a certain batch.
//! - Batches survive: a scan lacks no put of a certain batch, and has no value that nobody wrote to its key.
//!
//! Concurrent batches may take effect in any order. Once a scan has shown their order for a key, later scans have to
//! keep to it.
//!
//! A batch is identified by the line of its invocation. One that puts `a` and deletes `b` has
//! `"writes": [["a", 1], ["b", null]]`, and a scan returns `"entries": {"a": 1}`.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use crate::ledger::Ledger;
use crate::ledger::requests::RecordedRequest;
use crate::op::Kind;
use crate::proof::{CitedOp, OpRef, Proof};
use crate::property::{Finding, HistoryEnd, Property};
use crate::tally::{Tally, ViolationKind};
use crate::text::{excerpt, shortened};
use crate::unknown::Unknown;

/// The property to check.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum BatchProperty {
    Survive,
    Atomic,
    DeletesStay,
}

/// A checker of one of the three properties, with the requests so far.
struct Batches {
    property: BatchProperty,
    /// The batches that did not fail, by the line of their invocation.
    batches: BTreeMap<u64, Batch>,
    /// The batches that write each key.
    writers: BTreeMap<String, Vec<u64>>,
    scans: Vec<Scan>,
    /// The first malformed request, in words. With one, nothing is judged.
    unreadable: Option<String>,
}

/// A batch that took effect, or may have.
struct Batch {
    /// The new value of each key; null for a delete.
    writes: BTreeMap<String, Value>,
    /// The line by which the batch had taken effect: its acknowledgement, or the end of a scan that shows it.
    certain_at: Option<u64>,
    is_acknowledged: bool,
}

/// A successful scan, with the value of each key that it found.
struct Scan {
    request: RecordedRequest,
    entries: BTreeMap<String, Value>,
}

/// A key of a scan that is wrong.
struct WrongKey<'a> {
    key: &'a str,
    kind: WrongKeyKind<'a>,
}

/// What is wrong with a key of a scan.
#[derive(Clone, Copy)]
enum WrongKeyKind<'a> {
    /// No batch wrote the value to this key.
    Invented,
    /// The scan lacks the write of a batch, but shows that batch at another key.
    Partial { batch: u64, shown_key: &'a str },
    /// The scan lacks the write of a certain batch.
    Lost { batch: u64 },
    /// The scan lacks the write of a batch that is known to have come last only from the scan in line `seen_at`.
    Reverted { batch: u64, seen_at: u64 },
}

/// A checker of `batches-survive`.
pub(crate) fn batches_survive() -> Box<dyn Property> {
    Batches::checker(BatchProperty::Survive)
}

/// A checker of `batches-atomic`.
pub(crate) fn batches_atomic() -> Box<dyn Property> {
    Batches::checker(BatchProperty::Atomic)
}

/// A checker of `deletes-stay`.
pub(crate) fn deletes_stay() -> Box<dyn Property> {
    Batches::checker(BatchProperty::DeletesStay)
}

impl Property for Batches {
    fn wants(&self) -> &'static [&'static str] {
        &["batch", "scan"]
    }

    fn only_reads(&self, f: &str, _value: &Value) -> bool {
        f == "scan"
    }

    fn requested(&mut self, _ledger: &Ledger, request: &RecordedRequest, f: &str, value: &Value) {
        if self.record(request, f, value).is_none() {
            let line = request.at.index;
            self.unreadable.get_or_insert_with(|| format!("the `{f}` in op {line} is not one of this workload"));
        }
    }

    fn finish(mut self: Box<Self>, end: &HistoryEnd<'_>) -> Finding {
        if let Some(why) = self.unreadable.take() {
            return Finding::empty().unknown_if_held(Some(Unknown::checker_error(why)));
        }

        // Index the batches by key.
        for (line, batch) in &self.batches {
            for key in batch.writes.keys() {
                self.writers.entry(key.clone()).or_default().push(*line);
            }
        }

        let mut tally = Tally::new();
        let mut tested_batches = BTreeSet::new();
        let scans = std::mem::take(&mut self.scans);
        for (scan_index, scan) in scans.iter().enumerate() {
            let visible_batches = self.visible_batches(scan);
            let previous = scans[..scan_index].iter().rfind(|other| other.request.at.index < scan.request.asked.index);
            for wrong_key in self.wrong_keys(scan, previous, &visible_batches) {
                if self.violated_property(&wrong_key) == self.property {
                    tally.add(None, ViolationKind::Independent, scan.request.at.index, || {
                        self.proof(scan, &wrong_key, end)
                    });
                }
            }
            tested_batches.extend(self.tested_by(scan, &visible_batches));

            // The batches that this scan shows are certain for later scans.
            for line in visible_batches.into_values() {
                let certain_at = &mut self.batches.get_mut(&line).expect("it is shown").certain_at;
                *certain_at = Some(certain_at.unwrap_or(u64::MAX).min(scan.request.at.index));
            }
        }
        Finding::of_safety(tally, tested_batches.len() as u64)
    }
}

impl Batches {
    fn checker(property: BatchProperty) -> Box<dyn Property> {
        Box::new(Self {
            property,
            batches: BTreeMap::new(),
            writers: BTreeMap::new(),
            scans: Vec::new(),
            unreadable: None,
        })
    }

    /// Records an invocation or a completion. Returns `None` if it is malformed.
    fn record(&mut self, request: &RecordedRequest, f: &str, value: &Value) -> Option<()> {
        let invocation = request.asked.index;
        match (f, request.kind) {
            ("batch", Kind::Invoke) => {
                self.batches.insert(
                    invocation,
                    Batch { writes: parse_writes(value)?, certain_at: None, is_acknowledged: false },
                );
            }
            ("batch", Kind::Ok) => {
                let batch = self.batches.get_mut(&invocation)?;
                batch.certain_at = Some(request.at.index);
                batch.is_acknowledged = true;
            }
            ("batch", Kind::Fail) => {
                self.batches.remove(&invocation)?;
            }
            ("scan", Kind::Ok) => {
                let entries = value["entries"].as_object()?.clone().into_iter().collect();
                self.scans.push(Scan { request: *request, entries });
            }
            _ => {}
        }
        Some(())
    }

    /// Whether a batch that writes a key deletes it.
    fn deletes(&self, batch: u64, key: &str) -> bool {
        self.batches[&batch].writes[key].is_null()
    }

    /// The batches that write a key, and began before the end of a scan; the latest first.
    fn writers_before<'a>(&'a self, key: &str, scan: &Scan) -> impl Iterator<Item = (u64, &'a Batch)> + use<'a> {
        let all = self.writers.get(key).map_or(&[][..], Vec::as_slice);
        all[..all.partition_point(|line| *line < scan.request.at.index)]
            .iter()
            .rev()
            .map(|line| (*line, &self.batches[line]))
    }

    /// The batches that leave a key as the scan has it. With `after`, only that batch and those that may have come
    /// after it.
    fn explanations<'a>(&'a self, key: &'a str, scan: &'a Scan, after: Option<u64>) -> impl Iterator<Item = u64> {
        let observed = scan.entries.get(key).unwrap_or(&Value::Null);
        self.writers_before(key, scan)
            .filter(move |(_, batch)| {
                batch.writes[key] == *observed && !after.is_some_and(|line| batch.is_certain_by(line))
            })
            .map(|(line, _)| line)
    }

    /// The one batch among the [explanations](Self::explanations) of a key, if there is exactly one.
    fn sole_explanation(&self, key: &str, scan: &Scan, after: Option<u64>) -> Option<u64> {
        let mut batches = self.explanations(key, scan, after);
        let first = batches.next()?;
        if batches.next().is_none() { Some(first) } else { None }
    }

    /// Whether a scan shows neither a batch's write of a key, nor one that may have come later.
    fn lacks(&self, key: &str, scan: &Scan, batch: u64) -> bool {
        self.explanations(key, scan, Some(batch)).next().is_none()
    }

    /// The latest batch of a key that was certain before a scan began.
    fn latest_certain(&self, key: &str, scan: &Scan) -> Option<u64> {
        self.writers_before(key, scan).find(|(_, batch)| batch.is_certain_for(scan)).map(|(line, _)| line)
    }

    /// For each key, the batch that the scan shows there, if only one can have left it so.
    fn visible_batches(&self, scan: &Scan) -> BTreeMap<String, u64> {
        let mut visible_batches = BTreeMap::from_iter(
            scan.entries
                .keys()
                .filter_map(|key| self.sole_explanation(key, scan, None).map(|batch| (key.clone(), batch))),
        );

        // A missing key shows a delete only if the scan shows a batch that put it. Otherwise that batch may just be
        // lost.
        let puts = BTreeSet::from_iter(visible_batches.values().copied());
        for key in self.writers.keys().filter(|key| !scan.entries.contains_key(*key)) {
            let put = self
                .writers_before(key, scan)
                .find(|(line, batch)| puts.contains(line) && !batch.writes[key].is_null());
            if let Some((put, _)) = put
                && let Some(delete) = self.sole_explanation(key, scan, Some(put))
            {
                visible_batches.insert(key.clone(), delete);
            }
        }
        visible_batches
    }

    /// The batch that the previous scan showed at a key, if this scan has gone back to a batch that it had replaced.
    fn reverted(&self, key: &str, scan: &Scan, previous: &Scan) -> Option<u64> {
        if scan.entries.get(key) == previous.entries.get(key) {
            return None;
        }

        // The new value is an old one only if all batches that wrote it had taken effect before the previous scan.
        if !self.explanations(key, scan, None).all(|line| self.batches[&line].is_certain_for(previous)) {
            return None;
        }

        // If no batch explains the previous scan, then that scan is the wrong one.
        self.explanations(key, previous, Some(self.latest_certain(key, previous)?)).next()
    }

    /// The wrong keys of a scan, for all three properties. `previous` is the last scan that ended before it began.
    fn wrong_keys<'a>(
        &'a self,
        scan: &'a Scan,
        previous: Option<&Scan>,
        visible_batches: &'a BTreeMap<String, u64>,
    ) -> Vec<WrongKey<'a>> {
        // A key with an invented value is not reported again under another rule.
        let invented = BTreeSet::from_iter(
            scan.entries
                .keys()
                .filter(|key| scan.entries[*key].is_null() || self.explanations(key, scan, None).next().is_none()),
        );
        let mut wrong_keys = Vec::from_iter(invented.iter().map(|key| WrongKey { key, kind: WrongKeyKind::Invented }));

        // Each batch that the scan shows must be there in full.
        let mut checked = BTreeSet::new();
        for (shown_key, &batch) in visible_batches {
            if !checked.insert(batch) {
                continue;
            }
            for key in self.batches[&batch].writes.keys().filter(|key| !invented.contains(key)) {
                if self.lacks(key, scan, batch) || self.shows_earlier_batch(key, batch, visible_batches) {
                    wrong_keys.push(WrongKey { key, kind: WrongKeyKind::Partial { batch, shown_key } });
                }
            }
        }

        // Each key must be as new as its latest certain batch, and as the previous scan.
        for key in self.writers.keys().filter(|key| !invented.contains(key)) {
            if let Some(batch) = self.latest_certain(key, scan)
                && self.lacks(key, scan, batch)
            {
                wrong_keys.push(WrongKey { key, kind: WrongKeyKind::Lost { batch } });
            } else if let Some(previous) = previous
                && let Some(batch) = self.reverted(key, scan, previous)
            {
                wrong_keys
                    .push(WrongKey { key, kind: WrongKeyKind::Reverted { batch, seen_at: previous.request.at.index } });
            }
        }
        wrong_keys
    }

    /// Whether `key` shows a batch that `batch` has overwritten at another key. Two batches can't each have come after
    /// the other.
    fn shows_earlier_batch(&self, key: &str, batch: u64, visible_batches: &BTreeMap<String, u64>) -> bool {
        let Some(other) = visible_batches.get(key) else { return false };
        *other != batch && self.batches[other].writes.keys().any(|key| visible_batches.get(key) == Some(&batch))
    }

    /// The property that a wrong key violates.
    fn violated_property(&self, wrong_key: &WrongKey<'_>) -> BatchProperty {
        match wrong_key.kind {
            WrongKeyKind::Invented => BatchProperty::Survive,
            WrongKeyKind::Partial { .. } => BatchProperty::Atomic,
            WrongKeyKind::Lost { batch } | WrongKeyKind::Reverted { batch, .. } => {
                if self.deletes(batch, wrong_key.key) { BatchProperty::DeletesStay } else { BatchProperty::Survive }
            }
        }
    }

    /// The batches with which a scan could have violated this checker's property.
    fn tested_by(&self, scan: &Scan, visible_batches: &BTreeMap<String, u64>) -> Vec<u64> {
        let certain = self.writers.keys().filter_map(|key| Some((key, self.latest_certain(key, scan)?)));
        // A delete tests nothing unless an earlier batch put the key.
        let was_put = |key: &String, line: u64| {
            self.writers[key].iter().any(|earlier| *earlier < line && !self.deletes(*earlier, key))
        };

        match self.property {
            BatchProperty::Survive => {
                certain.filter(|(key, line)| !self.deletes(*line, key)).map(|(_, line)| line).collect()
            }
            BatchProperty::DeletesStay => certain
                .filter(|(key, line)| self.deletes(*line, key) && was_put(key, *line))
                .map(|(_, line)| line)
                .collect(),
            BatchProperty::Atomic => {
                visible_batches.values().copied().filter(|line| self.batches[line].writes.len() > 1).collect()
            }
        }
    }

    /// Builds the witness of a wrong key.
    fn proof(&self, scan: &Scan, wrong_key: &WrongKey<'_>, end: &HistoryEnd<'_>) -> Proof {
        let key = wrong_key.key;
        let mut cited_ops = Vec::new();
        let (shape, explanation) = match wrong_key.kind {
            WrongKeyKind::Invented => ("invented", "which no batch wrote there".to_owned()),
            WrongKeyKind::Partial { batch, shown_key } => {
                cited_ops = self.cite_lacked_write(scan, wrong_key, batch);
                let write = self.batches[&batch].describe(key);
                ("partial", format!("but {}, and the same batch {write}", scan.describe(shown_key)))
            }
            WrongKeyKind::Lost { batch } | WrongKeyKind::Reverted { batch, .. } => {
                cited_ops = self.cite_lacked_write(scan, wrong_key, batch);
                let shape = if self.property == BatchProperty::DeletesStay { "resurrected" } else { "lost" };
                let though = if scan.entries.contains_key(key) { "though a later" } else { "though a" };
                (shape, format!("{though} batch {}", self.batches[&batch].describe(key)))
            }
        };

        let observed = scan.describe(key);
        cited_ops.push(CitedOp::find(OpRef::Line(scan.request.at.index), format!("it {observed}")));
        let sentence = format!("a scan of {} {observed}, {explanation}", end.name(scan.request.node));
        Proof { sentence, cited_ops, nodes: vec![scan.request.node], messages: Vec::new(), shape, consequence_of: None }
    }

    /// Shows the older write that a scan returned, the write of the batch in `line` that it lacks, and the evidence
    /// that this batch took effect.
    fn cite_lacked_write(&self, scan: &Scan, wrong_key: &WrongKey<'_>, line: u64) -> Vec<CitedOp> {
        let batch = &self.batches[&line];
        let name = shortened(wrong_key.key);

        let mut cited_ops = Vec::new();
        if let Some(older) = self.explanations(wrong_key.key, scan, None).next()
            && older < line
        {
            cited_ops.push(CitedOp::find(OpRef::Line(older), format!("the older write of {name}")));
        }
        cited_ops.push(CitedOp::find(OpRef::Line(line), format!("this batch {}", batch.describe(wrong_key.key))));

        if let WrongKeyKind::Reverted { seen_at, .. } = wrong_key.kind {
            cited_ops.push(CitedOp::find(OpRef::Line(seen_at), format!("so that batch was the last to write {name}")));
        } else if let Some(certain_at) = batch.certain_at
            && certain_at < scan.request.at.index
        {
            let effect = if batch.is_acknowledged {
                "so the batch has taken effect"
            } else {
                "the batch was never acknowledged, but this scan has read it"
            };
            cited_ops.push(CitedOp::find(OpRef::Line(certain_at), effect));
        }
        cited_ops
    }
}

impl Batch {
    /// Whether the batch had provably taken effect by this line.
    fn is_certain_by(&self, line: u64) -> bool {
        self.certain_at.is_some_and(|at| at <= line)
    }

    /// Whether the batch had provably taken effect before a scan began.
    fn is_certain_for(&self, scan: &Scan) -> bool {
        self.certain_at.is_some_and(|at| at < scan.request.asked.index)
    }

    /// What the batch did to a key, in words.
    fn describe(&self, key: &str) -> String {
        match &self.writes[key] {
            Value::Null => format!("deleted {}", shortened(key)),
            value => format!("set {} to {}", shortened(key), excerpt(value)),
        }
    }
}

impl Scan {
    /// What the scan found at a key, in words.
    fn describe(&self, key: &str) -> String {
        match self.entries.get(key) {
            Some(value) => format!("has {} = {}", shortened(key), excerpt(value)),
            None => format!("lacks {}", shortened(key)),
        }
    }
}

/// The writes in the value of a `batch`. A later one of the same key counts.
fn parse_writes(value: &Value) -> Option<BTreeMap<String, Value>> {
    let mut writes = BTreeMap::new();
    for write in value["writes"].as_array()? {
        let [Value::String(key), value] = write.as_array()?.as_slice() else { return None };
        writes.insert(key.clone(), value.clone());
    }
    Some(writes)
}
