//! Judges the properties of messages group by group, as for the topics of a broker.
//!
//! The [`Recording`] keeps the ops about messages. In the end, each group's ops are replayed to a separate judge
//! ([`projection`]), so the checkers know nothing about groups. A property's result is the worst of all groups.
//! [`sessions`] and [`redeliveries`] add their rules there, so a history with those is recorded too, even if it has
//! only one group.

mod beginnings;
mod filters;
mod projection;
mod recording;
mod redeliveries;
mod routes;
mod sessions;
mod shared_ops;
mod silences;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use self::filters::{SessionFilters, UnusedFilter};
use self::projection::Projection;
pub(super) use self::recording::Recording;
use self::silences::Silences;
use super::evidence::Evidence;
use super::finish::{finish_checker, judge_finding};
use super::outcome::JudgedProperty;
use super::{Judge, demands};
use crate::messaging::{Group, GroupCount, Messaging, Subscriptions};
use crate::op::{Names, Node, Op};
use crate::proof::Proof;
use crate::property::{Finding, Note, Property, Severity};
use crate::table::Checker;
use crate::text::quoted;

/// The findings that don't come from the checkers of the whole history.
#[derive(Default)]
pub(super) struct GroupFindings {
    /// The findings of all groups together. Empty for a history without groups.
    merged: BTreeMap<&'static str, Merged>,
    /// The findings about fault-free periods, damaged payloads and misrouted messages.
    extra: BTreeMap<&'static str, Finding>,
    /// How many messages each group had.
    pub counts: Vec<GroupCount>,
}

/// The findings of one property, over the groups so far.
struct Merged {
    finding: Finding,
    /// How many groups have a note. The finding keeps only one of them.
    groups_with_notes: u64,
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

    /// Records the group that the next op names.
    pub(crate) fn set_group(&mut self, op: &Op, group: &str) {
        if let Some(recording) = &mut self.recording {
            recording.assign(op, group);
        }
        if let Some(earlier) = self.before_return.judge() {
            earlier.set_group(op, group);
        }
    }

    /// Judges each group, once the history has ended.
    pub(super) fn judge_groups(&mut self, processes: &[Node], names: &Names) -> GroupFindings {
        // Start with the findings that don't depend on groups.
        let extra =
            self.with_evidence(processes, names, |evidence| demands::judge(evidence, self.recording.as_deref()));
        let mut findings = GroupFindings { extra, ..GroupFindings::default() };
        findings
            .extra
            .extend(std::mem::take(&mut self.damaged_deliveries).finish(names).map(|finding| ("no-creation", finding)));

        let Some(recording) = self.recording.take().filter(|_| !self.limits.has_dropped_deliveries) else {
            return findings;
        };
        let messaging =
            self.ledger.guarantees.as_ref().map(|guarantees| guarantees.messaging.clone()).unwrap_or_default();

        // A node whose filters match no group has nothing to deliver, so its silence is no sign of a problem.
        for (name, filters) in &messaging.subscribes {
            if filters.iter().all(|filter| recording.matching(filter, messaging.wildcards).next().is_none()) {
                self.ledger.idle_subscribers.extend(names.find(name));
            }
        }

        // Check the deliveries that name another group than their broadcast did.
        let rerouted = recording.rerouted();
        findings.counts = recording.counts();
        if !rerouted.is_empty() {
            findings.extra.entry("no-creation").or_insert_with(|| routes::judge(&rerouted, &messaging, names));
        }
        let filters = SessionFilters::new(&recording, &rerouted, messaging.wildcards);
        let rerouted_to = BTreeSet::from_iter(rerouted.iter().map(|delivery| (delivery.from, delivery.node)));

        // Replay each group to a judge of its own. The messages without a group form one more, which has no name.
        let mut possible_repeats = 0;
        let mut silences = Silences::default();
        let mut ungrouped = Silences::default();
        for (name, ops) in recording.groups(&rerouted) {
            let projection = Projection {
                main_judge: self,
                recording: &recording,
                messaging: &messaging,
                filters: &filters,
                rerouted_to: &rerouted_to,
                name,
                ops: recording.shared.merge_into(ops, &filters.of_group(name)),
                processes,
                names,
            };
            let result = projection.judge();
            possible_repeats += result.possible_repeats;
            match name {
                Some(_) => silences.merge(result.silences),
                // A `session` op for some groups doesn't end the session of the messages without one.
                None if !recording.shared.sessions.is_empty() => {}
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

        // Messages without a group are only for the nodes that subscribe to all. Receiving them excuses no silence in
        // the groups.
        let deafness_in_groups = silences.deafness(names);
        ungrouped.by_receiver.retain(|node, _| !messaging.subscribes.contains_key(names.name(*node)));
        silences.merge(ungrouped);
        if let Some(deafness) = deafness_in_groups.or_else(|| silences.deafness(names)) {
            findings.add("fifo-order", Finding::empty().unknown_if_held(Some(deafness)));
        }
        self.ledger.logs.lost.possible_repeats = possible_repeats;
        findings.with_naming_mistakes(&recording, &messaging, &filters)
    }
}

impl GroupFindings {
    /// Judges a property by its groups, or else by `state`, which has seen the whole history.
    pub(crate) fn finish_and_judge(
        &mut self,
        checker: &Checker,
        state: Box<dyn Property>,
        evidence: &Evidence<'_>,
    ) -> JudgedProperty {
        let mut finding = match self.merged.remove(checker.name) {
            Some(Merged { finding, groups_with_notes }) => finding
                .with_notes([(groups_with_notes > 1)
                    .then(|| format!("other groups with such remarks: {}", groups_with_notes - 1))]),
            None => finish_checker(checker, state, evidence.end),
        };

        // A message that never arrived was overdue too, and must not count twice.
        if let Some(extra) = self.extra.remove(checker.name)
            && finding.severity() != Severity::Proven
        {
            finding = finding.worst(extra);
        }
        judge_finding(checker, finding, evidence)
    }

    /// Adds the signs that the user has named the groups wrongly.
    fn with_naming_mistakes(self, recording: &Recording, messaging: &Messaging, filters: &SessionFilters<'_>) -> Self {
        let conflicting_broadcast = recording.conflicting_broadcast.map(|index| {
            format!("line {} broadcasts a message to a second group (give each message a unique id)", index + 1)
        });
        let unused = UnusedFilter::find(recording, messaging);
        let has_sessions = messaging.subscriptions == Subscriptions::FromNow;

        // A message in two groups makes every result unknown. A filter that matches nothing only weakens the properties
        // that require deliveries.
        let each = self.merged.into_iter().map(|(property, Merged { finding, groups_with_notes })| {
            let mut finding = finding
                .unknown_if_violated(conflicting_broadcast.clone())
                .unknown_if_held(conflicting_broadcast.clone());
            let is_session_order = has_sessions && property == "fifo-order";
            if let Some(unused) =
                unused.as_ref().filter(|_| is_session_order || demands::DELIVERY_PROPERTIES.contains(&property))
            {
                finding = unused.qualify(finding);
            }
            if is_session_order {
                finding = finding.untested_if_held(filters.describe_mistake());
            }
            (property, Merged { finding, groups_with_notes })
        });
        Self { merged: each.collect(), ..self }
    }

    /// Merges one group's finding into those of the earlier groups.
    fn add(&mut self, property: &'static str, finding: Finding) {
        let groups_with_notes = u64::from(finding.note.is_some() || finding.untested.is_some());
        let merged = match self.merged.remove(property) {
            Some(earlier) => Merged {
                finding: earlier.finding.worst(finding),
                groups_with_notes: earlier.groups_with_notes + groups_with_notes,
            },
            None => Merged { finding, groups_with_notes },
        };
        self.merged.insert(property, merged);
    }
}

/// Adds the group's name to all sentences of a finding.
fn in_group(mut finding: Finding, name: &str, group: &Arc<Group>) -> Finding {
    let name_in = |text: &mut String| *text = format!("in group {}, {text}", quoted(name));
    if let Some(unknown) = &mut finding.unknown {
        name_in(&mut unknown.why);
    }
    if let Some(Note::Excused(text)) = &mut finding.note {
        name_in(text);
    }
    if let Some(why) = &mut finding.untested {
        name_in(why);
    }

    finding.tally = finding.tally.map(|mut proof: Proof| {
        name_in(&mut proof.sentence);
        if let Some(last) = proof.cited_ops.last_mut() {
            last.details_mut().group = Some(Arc::clone(group));
        }
        proof
    });
    finding
}
