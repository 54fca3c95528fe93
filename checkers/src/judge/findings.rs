//! Assembles the verdict once the `Judge` has read a history to its end.
//!
//! Each checker returns a finding, which becomes unknown if the history lacks the evidence for it. A violation
//! comes with a [`Proof`], which refers to earlier ops that were not kept in memory. A second reading of the history
//! locates them, and so turns each proof into a witness. [`Findings`] is the state between the two readings.
//!
//! The judge ends by calling `collect`. Its caller then passes ops to `Findings::locate` for as long as `wants_more`
//! holds, and finishes with `into_verdict`.

use super::classification::classification;
use super::coverage::shortfall;
use super::custom_checker::CustomChecker;
use super::down_nodes::down_nodes;
use super::evidence::Evidence;
use super::outcome::{Conclusion, JudgedProperty, conclude, judge_property};
use super::{Judge, RunEnd, demands};
use crate::census::Census;
use crate::isolation;
use crate::latencies::statistics;
use crate::ledger::Ledger;
use crate::ledger::faults::RecordedFault;
use crate::ledger::members::Members;
use crate::messaging::{Gaps, Subscriptions};
use crate::op::{Event, Names, Node, Op, Process};
use crate::options::FifoGaps;
use crate::proof::{CitedOpSearch, Proof};
use crate::properties::recovers;
use crate::property::HistoryEnd;
use crate::reason::Reason;
use crate::table::{CHECKERS, PropertyKind};
use crate::verdict::{Counts, FORMAT, OrderForm, Standing, Verdict, with_disk};

/// The result of one reading of a history.
pub struct Findings {
    /// The verdict, without witnesses.
    verdict: Verdict,
    /// The proofs of all properties, in the order of the table.
    proofs: Vec<Proof>,
    /// For each proof, the index of its property in the verdict.
    property_indexes: Vec<usize>,
    /// All faults of the run, from which each witness picks its suspects.
    faults: Vec<RecordedFault>,
    /// The search for the ops that the proofs refer to.
    search: CitedOpSearch,
    /// The members in the end.
    members: Members,
    /// The members as far as the second reading has got.
    members_so_far: Members,
    /// The kind of violation that the user's custom checker found. Its proof is the first.
    custom_shape: Option<String>,
}

impl Findings {
    /// Whether a second reading of the file can still complete a witness.
    pub fn wants_more(&self) -> bool {
        self.search.is_running()
    }

    /// Matches the next op of the second reading against the ops that the proofs refer to.
    pub fn locate(&mut self, op: &Op, names: &Names) {
        // Replay the membership changes, so that a name means the same member as in the first reading.
        let renamed = self.members_so_far.renamed();
        let names = renamed.as_deref().unwrap_or(names);
        // `translated` assigns the op to the member that now has its node's name, and `without_index` turns a delivery
        // at a log index into a plain one. `offer` fills the op into the proofs that refer to it.
        self.search.offer(&self.members_so_far.translated(op).into_owned().without_index(), &mut self.proofs, names);
        if let (Process::Nemesis, Event::Other(other)) = (op.process, &op.event) {
            self.members_so_far.record_op(op.kind, other, names);
        }
    }

    /// The verdict. Witnesses leave out ops that no second reading has found.
    pub fn into_verdict(mut self, names: &Names) -> Verdict {
        let names = self.members.with_successors(names);
        for (proof, property_index) in self.proofs.into_iter().zip(self.property_indexes) {
            let mut witness = proof.into_witness(&self.faults, &self.members, &names);
            witness.shape = self.custom_shape.take().unwrap_or(witness.shape);
            self.verdict.properties[property_index].witnesses.push(witness);
        }
        self.verdict
    }
}

/// Replaces the outcome by "nothing to judge" if the system never started or was set up wrongly. A violation stands.
fn override_if_set_up_failed(conclusion: Conclusion, ledger: &Ledger) -> Conclusion {
    if matches!(conclusion, Conclusion::Violation) {
        return conclusion;
    }

    // If the system never started, the results of the user's test commands mean nothing.
    let has_run_tests = !ledger.executions.spans.is_empty();
    if let Some(why) = &ledger.service.unstarted
        && (has_run_tests || matches!(conclusion, Conclusion::Nothing(_)))
    {
        return Conclusion::Nothing(Reason::NeverStarted { why: why.clone() });
    }
    // Both the comparison of the replicas' data (`copies`) and the test commands can reveal a wrong setup.
    match ledger.copies.mistake().or_else(|| ledger.executions.mistake.clone()) {
        Some(why) => Conclusion::Nothing(Reason::WrongSetUp { why }),
        None => conclusion,
    }
}

/// The outcome of the run, given the verdicts on all properties and the `reasons` that make it inconclusive anyway.
fn conclude_run(
    judge: &Judge,
    judged: &[JudgedProperty],
    mut reasons: Vec<Reason>,
    evidence: &Evidence<'_>,
) -> Conclusion {
    // Recovery can only be expected if the system was given time to settle.
    if evidence.end.settle_us.is_some() {
        reasons.extend(judged.iter().find_map(unrecovered));
    }
    match conclude(judged, &judge.counts, reasons.clone(), &judge.required, judge.is_temblor_run, evidence) {
        // The harness ended the run, on a busy host or at a limit of its own, so the lack of events proves nothing.
        Conclusion::Nothing(_) if judge.was_ended_by_harness => Conclusion::Inconclusive(reasons),
        conclusion => override_if_set_up_failed(conclusion, &judge.ledger),
    }
}

/// Moves all proofs into one list. The second list has the index in `judged` that each came from.
fn extract_proofs(judged: &mut [JudgedProperty]) -> (Vec<Proof>, Vec<usize>) {
    let mut proofs = Vec::new();
    let mut property_indexes = Vec::new();
    for (index, property) in judged.iter_mut().enumerate() {
        proofs.append(&mut property.proofs);
        property_indexes.resize(proofs.len(), index);
    }
    (proofs, property_indexes)
}

impl Judge {
    /// Which variant of the order properties was checked.
    fn order_form(&self) -> OrderForm {
        let subscriptions = self.ledger.guarantees.as_ref().map(|guarantees| guarantees.messaging.subscriptions);
        match (self.fifo_gaps, subscriptions) {
            (FifoGaps::Allowed, _) => OrderForm::GapsAllowed,
            (_, Some(Subscriptions::FromNow)) => OrderForm::Sessions,
            _ => OrderForm::Strict,
        }
    }

    /// Calls `decide` with all that is known at the end of the file. It takes a closure because the evidence borrows
    /// temporaries.
    pub(super) fn with_evidence<T>(
        &self,
        processes: &[Node],
        names: &Names,
        decide: impl FnOnce(&Evidence<'_>) -> T,
    ) -> T {
        let end = HistoryEnd {
            ledger: &self.ledger,
            orders: &self.orders,
            // An empty cache for the analysis of transactions, which the checkers of the isolation levels share.
            isolation: &Default::default(),
            names,
            processes,
            group: &replicas(&self.ledger.members, processes),
            censuses: &Census::of_roles(&self.ledger, processes),
            last: self.last,
            close: self.close.as_ref().unwrap_or(&RunEnd::CutShort),
            deliveries: self.counts.deliveries,
            open_requests: self.counts.invoked.saturating_sub(self.completed_requests),
            requests: self.requests,
            availability_ppm: self.availability_ppm,
            promises: &self.promises,
            fifo_gaps: self.fifo_gaps,
            settle_us: self.header.as_ref().and_then(|header| header.settle_us),
        };
        decide(&Evidence { end: &end, header: self.header.as_ref(), limits: &self.limits })
    }
}

/// Collects the finding of every checker, and derives the verdict from them.
pub(super) fn collect(mut judge: Judge, processes: &[Node], names: &Names) -> Findings {
    let reasons = reasons_for_inconclusive(&judge, processes);
    let checkers = judge.checkers.take_all();
    let custom_checker = judge.custom_checker.take();
    let custom_shape = custom_checker.as_ref().and_then(CustomChecker::shape);

    // Two parts of the history are also judged by themselves: each group of messages, and the time before faulty nodes
    // returned, whose data could repair a lost write.
    let mut group_findings = judge.judge_groups(processes, names);
    let findings_before_return = judge.judge_before_return(processes, names);
    let violated_before_return = findings_before_return.violated();

    // Judge the user's custom property first, then the built-in ones, and derive the run's outcome from all of them.
    let (mut judged, conclusion, reasons_beside_violations, owed) = judge.with_evidence(processes, names, |evidence| {
        let mut all = Vec::from_iter(custom_checker.map(|custom| judge_custom(custom, evidence)));
        for (checker, state) in CHECKERS.iter().zip(checkers) {
            all.push(group_findings.finish_and_judge(checker, state, evidence));
        }
        findings_before_return.merge_into(&mut all);
        all.iter_mut().for_each(|judged| judged.verdict.status = judged.status(&judge.counts, &judge.ledger));

        let conclusion = conclude_run(&judge, &all, reasons.clone(), evidence);
        let mut beside_violations = Vec::new();
        if matches!(conclusion, Conclusion::Violation) {
            beside_violations = reasons;
            beside_violations.extend(all.iter().filter_map(|judged| judged.reason(&judge.counts, &judge.ledger)));
        }
        let owed = demands::owed(&all, evidence.end);
        (all, conclusion, beside_violations, owed)
    });
    let (outcome, reasons) = conclusion.into_parts();

    let gaps = judged.iter().find(|judged| judged.gaps.count > 0).map(|judged| judged.gaps).unwrap_or_default();
    // If the sends are only inferred from delivered sequence numbers, one assumed message stands for a whole gap, so
    // the sizes of the gaps are unknown.
    let gaps = if judge.ledger.logs.summary.assumes_numbers { Gaps::default() } else { gaps };
    let checker_error = judged.iter().find_map(JudgedProperty::checker_error);

    // Classify the system by the isolation levels that held, or else by the kinds of broadcast, if it delivered any.
    let classification = if judge.counts.deliveries == 0 { Vec::new() } else { classification(&judged) };
    let (proofs, property_indexes) = extract_proofs(&mut judged);
    let properties: Vec<_> = judged.into_iter().map(|property| property.verdict).collect();
    let levels = isolation::classification(&properties);
    let classification = if levels.is_empty() { classification } else { levels };
    let statistics = statistics(&judge.ledger, names);

    // Find the violations that nodes which stayed down explain. This changes which nodes are faulty, so it comes after
    // all that depends on them.
    let mut down = down_nodes(&mut judge, &properties, processes, names);
    // The violations from before nodes returned stand, whatever happened later.
    down.properties.retain(|property| !violated_before_return.contains(property));

    let order_form = judge.order_form();
    let Judge { header, ledger, counts, hold_back, .. } = judge;
    let members_so_far = header.as_ref().map(Members::new).unwrap_or_default();
    let requested_faults = header.as_ref().map(|header| header.requested.clone()).unwrap_or_default();
    // The system's name in the verdict, such as `etcd (ext4 disks)`.
    let system = header.map(|header| with_disk(header.system, header.disk)).unwrap_or_default();
    let counts = Counts { recoveries: ledger.recovery.into_recoveries(), ..counts };
    let effects = ledger.faults.effects.ops.clone();
    // The search has to go as far as the longest wait of a delivery for its broadcast.
    let search = CitedOpSearch::of(&proofs, hold_back.longest_wait);
    let faults = ledger.faults.into_all();
    let members = ledger.members;
    let outages = ledger.guarantees.map(|_| ledger.outages.attributed(&faults, names));
    let verdict = Verdict {
        format: FORMAT,
        system,
        outcome,
        classification,
        properties,
        counts,
        statistics,
        reasons,
        reasons_beside_violations,
        requested_faults,
        outages,
        effects,
        // Only the history's reader knows this.
        has_fixed_nodes: false,
        down,
        checker_error,
        order_form,
        owed,
        groups: group_findings.counts,
        gaps,
        dissent: None,
    };
    Findings { verdict, proofs, property_indexes, faults, search, members, members_so_far, custom_shape }
}

fn judge_custom(custom: CustomChecker, evidence: &Evidence<'_>) -> JudgedProperty {
    let name = custom.checker.property.clone();
    judge_property(&name, PropertyKind::Safety, custom.finish(evidence.end), evidence.header, evidence.end)
}

/// The members that get client requests.
fn replicas(members: &Members, processes: &[Node]) -> Vec<Node> {
    processes.iter().copied().filter(|node| members.has(*node) && members.serves(*node)).collect()
}

/// Makes a run inconclusive if the system did not recover, even if it never promised to: it has not shown what the
/// faults did to it.
fn unrecovered(JudgedProperty { verdict, proofs, .. }: &JudgedProperty) -> Option<Reason> {
    if verdict.property != recovers::NAME || verdict.standing == Standing::Promised {
        return None;
    }
    let why = proofs.first().map(|proof| proof.sentence.clone()).or_else(|| verdict.reason.clone())?;
    Some(Reason::Unresolved { why })
}

/// A hint to add the closing `drained` line, for a history that temblor did not record itself.
fn drained_line_hint(judge: &Judge) -> Option<String> {
    // temblor writes a checksum into the headers of its own histories.
    let is_own = judge.header.as_ref().is_some_and(|header| header.checksum.is_some());
    let line = format!(
        r#"{{"index":{},"time":{},"process":"nemesis","type":"ok","f":"drained"}}"#,
        judge.counts.ops, judge.last.time
    );
    (!is_own && judge.close.is_none()).then(|| format!(" (if it is complete, add the line {line})"))
}

/// The reasons why the run is inconclusive, whatever the checkers found.
fn reasons_for_inconclusive(judge: &Judge, processes: &[Node]) -> Vec<Reason> {
    let mut reasons = Vec::from_iter(judge.before_return.reason());
    if judge.counts.cut_short {
        let why = format!("the history is cut short{}", drained_line_hint(judge).unwrap_or_default());
        reasons.push(Reason::CutShort { why });
    }
    if let Some(cause) = &judge.interrupted {
        reasons.push(Reason::CutShort { why: format!("the run was interrupted: {cause}") });
    }
    for why in judge.import_assumption.clone().into_iter().chain(judge.ledger.members.unfinished()) {
        reasons.push(Reason::Unresolved { why });
    }
    if !processes.is_empty() && replicas(&judge.ledger.members, processes).is_empty() {
        reasons.push(Reason::Unresolved { why: "no member that serves is left".to_owned() });
    }

    // Each requested kind of fault must have had an effect, and so must at least one of the planned faults.
    let requested = judge.header.iter().flat_map(|header| &header.requested);
    let faults = &judge.ledger.faults.effects;
    let missed = Vec::from_iter(requested.filter(|name| !faults.has(name)));
    for name in &missed {
        reasons.push(Reason::NoEffect { fault: (*name).clone(), why: faults.reasons(Some(name)).join("; ") });
    }
    if judge.ledger.service.planned_faults > 0 && missed.is_empty() && !faults.has_any() {
        let why = faults.reasons(None).join("; ");
        let why = if why.is_empty() { "none began in time".to_owned() } else { why };
        reasons.push(Reason::NoFaultHadEffect { why });
    }

    // Enough requests must have been answered, with two exceptions: an election serves no clients, and consensus on a
    // single value refuses all proposals but one.
    let promises = |name: &str| judge.header.as_ref().is_some_and(|header| header.promises.contains_key(name));
    let may_refuse_all = promises("termination") || promises("eventual-leadership") && judge.counts.acknowledged == 0;
    if judge.is_temblor_run && !may_refuse_all {
        reasons.extend(shortfall(&judge.ledger, judge.header.as_ref()));
    }
    reasons
}
