//! Judges the properties of messages group by group, as for the topics of a broker.
//!
//! The [`Recording`] keeps the ops about messages. In the end, a judge of its own gets the history restricted to each group
//! ([`projection`]), so the checkers know nothing about groups. A property's result is the worst of them. [`sessions`] and
//! [`redeliveries`] add their rules there, so a history with those is recorded too, even if it has only one group.

mod projection;
mod recording;
mod redeliveries;
mod sessions;
mod silences;

use std::collections::BTreeMap;
use std::sync::Arc;

use self::projection::Projection;
pub(super) use self::recording::Recording;
use self::silences::Silences;
use super::evidence::Evidence;
use super::findings::{finding_of, weigh_finding};
use super::outcome::Judged;
use super::{Judge, demands};
use crate::messaging::{Group, Messaging};
use crate::op::{Names, Node, Op};
use crate::proof::Proof;
use crate::property::{Finding, Property, Remark};
use crate::steps::Details;
use crate::table::Checker;
use crate::tally::Tally;
use crate::text::{quoted, shortened};

/// What is known about each property beside the finding of the checker that has seen the whole history.
#[derive(Default)]
pub(super) struct GroupFindings {
    /// The findings of all groups together. Empty for a history without groups.
    merged: BTreeMap<&'static str, Merged>,
    /// What the periods without faults show.
    demanded: BTreeMap<&'static str, Finding>,
}

/// The findings of one property so far.
struct Merged {
    finding: Finding,
    /// How many groups have a remark. The finding has only one of them.
    remarks: u64,
}

impl Judge {
    /// Makes the judge keep the ops about messages. Call this before any of them.
    pub(crate) fn expect_groups(&mut self) {
        self.recording.get_or_insert_default();
    }

    #[inline]
    pub(crate) fn expects_groups(&self) -> bool {
        self.recording.is_some()
    }

    /// Takes the group that the next op names.
    pub(crate) fn take_group(&mut self, op: &Op, group: &str) {
        if let Some(recording) = &mut self.recording {
            recording.assign(op, group);
        }
        if let Some(earlier) = self.first_ending.judge() {
            earlier.take_group(op, group);
        }
    }

    /// Judges each group, once the history has ended.
    pub(super) fn judge_groups(&mut self, processes: &[Node], names: &Names) -> GroupFindings {
        let demanded =
            self.with_evidence(processes, names, |evidence| demands::judge(evidence, self.recording.as_deref()));
        let mut findings = GroupFindings { demanded, ..GroupFindings::default() };
        let Some(recording) = self.recording.take().filter(|_| !self.limits.has_overflowed) else { return findings };
        let messaging = self.ledger.guarantees.as_ref().map(|of| of.messaging.clone()).unwrap_or_default();

        for (name, patterns) in &messaging.subscribes {
            if !patterns.iter().any(|pattern| recording.has_group(pattern)) {
                self.ledger.idle_subscribers.extend(names.find(name));
            }
        }

        let mut possible_repeats = 0;
        let mut silences = Silences::default();
        let mut ungrouped = Silences::default();
        for (name, ops) in recording.groups() {
            let projection =
                Projection { whole: self, recording: &recording, messaging: &messaging, name, ops, processes, names };
            let result = projection.judge();
            possible_repeats += result.possible_repeats;
            match name {
                Some(_) => silences.merge(result.silences),
                // A `session` op for some groups doesn't end the session of the messages without one.
                None if recording.has_group_sessions() => {}
                None => ungrouped = result.silences,
            }

            let group = Arc::new(result.group);
            for (property, mut finding) in result.findings {
                if let Some(name) = name {
                    finding = in_group(finding, name, &group);
                }
                findings.add(property, finding);
            }
        }

        // The messages without a group are only for the nodes that subscribe to all. Hearing them excuses no silence.
        let in_groups = silences.deafness(names);
        ungrouped.by_receiver.retain(|node, _| !messaging.subscribes.contains_key(names.name(*node)));
        silences.merge(ungrouped);
        if let Some(deafness) = in_groups.or_else(|| silences.deafness(names)) {
            findings.add("fifo-order", Finding::of_safety(Tally::new(), 0).or_unknown(Some(deafness)));
        }
        self.ledger.logs.lost.possible_repeats = possible_repeats;
        findings.with_mistakes(&recording, &messaging)
    }
}

impl GroupFindings {
    /// Judges a property by its groups, or else by `state`, which has seen the whole history.
    pub fn weighed(&mut self, checker: &Checker, state: Box<dyn Property>, evidence: &Evidence<'_>) -> Judged {
        let mut finding = match self.merged.remove(checker.name) {
            Some(Merged { finding, remarks }) => {
                finding.noting([(remarks > 1).then(|| format!("other groups with such remarks: {}", remarks - 1))])
            }
            None => finding_of(checker, state, evidence.end),
        };

        // A message that never arrived was overdue too, and must not count twice.
        if let Some(demanded) = self.demanded.remove(checker.name)
            && severity(&finding) != Severity::Proven
        {
            finding = worst(finding, demanded);
        }
        weigh_finding(checker, finding, evidence)
    }

    /// Adds the signs that the user has named the groups wrongly.
    fn with_mistakes(self, recording: &Recording, messaging: &Messaging) -> Self {
        let conflict = recording.conflict.map(|index| {
            format!("line {} broadcasts a message to a second group (give each message a unique id)", index + 1)
        });
        let unused = messaging.subscribes.iter().find_map(|(node, patterns)| {
            let pattern = patterns.iter().find(|pattern| !recording.has_group(pattern))?;
            Some(format!("{} subscribes to {}, but no message has that group", shortened(node), quoted(pattern)))
        });

        let each = self.merged.into_iter().map(|(property, Merged { finding, remarks })| {
            let finding = finding.or_doubt(conflict.clone()).or_unknown(conflict.clone()).noting([unused.clone()]);
            (property, Merged { finding, remarks })
        });
        Self { merged: each.collect(), demanded: self.demanded }
    }

    fn add(&mut self, property: &'static str, finding: Finding) {
        let remarks = u64::from(finding.remark.is_some() || finding.unproven.is_some());
        let merged = match self.merged.remove(property) {
            Some(known) => Merged { finding: worst(known.finding, finding), remarks: known.remarks + remarks },
            None => Merged { finding, remarks },
        };
        self.merged.insert(property, merged);
    }
}

/// Combines two findings. A doubt about the violations in one does not extend to those in the other.
fn worst(mut first: Finding, mut second: Finding) -> Finding {
    if severity(&second) > severity(&first) {
        std::mem::swap(&mut first, &mut second);
    }
    if second.doubt.is_none() {
        first.tally.merge(second.tally);
    }

    first.remark = second.remark.or(first.remark);
    first.has_excused_loss |= second.has_excused_loss;
    first.exercised += second.exercised;
    first.or_unknown(second.unknown).or_unproven(second.unproven)
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Severity {
    NoViolation,
    Doubtful,
    Proven,
}

fn severity(finding: &Finding) -> Severity {
    match (finding.tally.count(|_| true), &finding.doubt) {
        (0, _) => Severity::NoViolation,
        (_, Some(_)) => Severity::Doubtful,
        (_, None) => Severity::Proven,
    }
}

/// Names the group in all that a finding says.
fn in_group(mut finding: Finding, name: &str, group: &Arc<Group>) -> Finding {
    let name_in = |text: &mut String| *text = format!("in group {}, {text}", quoted(name));
    if let Some(unknown) = &mut finding.unknown {
        name_in(&mut unknown.why);
    }
    if let Some(Remark::Excused(text)) = &mut finding.remark {
        name_in(text);
    }
    if let Some(why) = &mut finding.unproven {
        name_in(why);
    }

    finding.tally = finding.tally.map(|mut proof: Proof| {
        name_in(&mut proof.sentence);
        if let Some(last) = proof.points.pop() {
            proof.points.push(last.with_details(Details { group: Some(Arc::clone(group)), ..Details::default() }));
        }
        proof
    });
    finding
}
