//! Turns the checkers' findings into a verdict on each property, and these into the outcome of the run.
//!
//! A [`Finding`] counts a property's violations. Its [`Judgement`] is valid, invalid or unknown. Its [`Standing`] says
//! whether that counts: the system has to promise the property, and the promise has to be in force.
//!
//! The first of these rules that applies gives the outcome:
//! 1. A promise in force was violated: violation.
//! 2. Nothing happened: nothing to judge.
//! 3. A promise is unknown, the history is cut short, or a requested fault had no effect: inconclusive.
//! 4. No promise to clients was exercised: nothing to judge.
//! 5. A required promise is untested: inconclusive, or nothing to judge if all promises are.
//! 6. Otherwise the run is OK.
//!
//! At the end of a history, [`judge_property`] is called for each property, and then `conclude` once.

mod standing;

use super::evidence::Evidence;
use crate::copies;
use crate::header::{Condition, Header};
use crate::ledger::Ledger;
use crate::messaging::Gaps;
use crate::op::Node;
use crate::proof::Proof;
use crate::properties::test_commands;
use crate::property::{Finding, HistoryEnd, Note, listed};
use crate::reason::Reason;
use crate::spread::{Spread, spread};
use crate::table::{Feed, PropertyKind, find};
use crate::tally::KEPT;
use crate::tested::Tested;
use crate::unknown::{Unknown, UnknownKind};
use crate::verdict::{Counts, Judgement, Outcome, PropertyVerdict, Standing, Status};
pub(super) use standing::outside_the_model;
use standing::standing;

/// The verdict on one property, with the details that the outcome and the classification need.
pub(super) struct JudgedProperty {
    /// The verdict, without witnesses.
    pub verdict: PropertyVerdict,
    /// The proofs. Each later becomes a witness.
    pub proofs: Vec<Proof>,
    /// What the history shows, promised or not.
    pub overall: Judgement,
    /// What the history shows for the messages whose senders never crashed.
    pub of_uncrashed_senders: Judgement,
    /// Whether missing deliveries had to be excused.
    pub has_excused_loss: bool,
    /// The gaps that violate strict FIFO order.
    pub gaps: Gaps,
    /// Why the property is unknown, if it is.
    pub unknown: UnknownKind,
}

impl JudgedProperty {
    /// Why the property keeps the run from being OK, if it is promised and unknown.
    pub(super) fn reason(&self, counts: &Counts, ledger: &Ledger) -> Option<Reason> {
        let is_open = self.verdict.standing == Standing::Promised && self.verdict.judgement == Judgement::Unknown;
        is_open.then(|| reason_for_unknown(&self.verdict, self.unknown, counts, ledger))
    }

    /// What the run has shown about the property, if it is promised.
    pub(super) fn status(&self, counts: &Counts, ledger: &Ledger) -> Option<Status> {
        Some(match (&self.verdict.standing, self.verdict.judgement) {
            (Standing::NotPromised, _) => return None,
            (Standing::NotInForce(_), _) => Status::Untested,
            (Standing::Promised, Judgement::Invalid) => Status::Violated,
            (Standing::Promised, Judgement::Valid) if self.verdict.exercised > 0 => Status::Held,
            _ if self.reason(counts, ledger).is_some_and(|reason| !reason.is_gap()) => Status::InDoubt,
            _ => Status::Untested,
        })
    }

    /// The sentence about its checker's error, if that has left a promise unknown.
    pub(crate) fn checker_error(&self) -> Option<String> {
        if self.unknown != UnknownKind::CheckerError || self.verdict.standing != Standing::Promised {
            return None;
        }
        Some(Reason::Unknown { property: self.verdict.property.clone(), why: self.verdict.reason.clone()? }.to_string())
    }
}

/// The outcome of a run, with typed reasons.
pub(super) enum Conclusion {
    Clean,
    Violation,
    Inconclusive(Vec<Reason>),
    Nothing(Reason),
}

impl Conclusion {
    /// The outcome with its sentences, and the reasons behind them.
    pub(super) fn into_parts(self) -> (Outcome, Vec<Reason>) {
        match self {
            Self::Clean => (Outcome::Clean, Vec::new()),
            Self::Violation => (Outcome::Violation, Vec::new()),
            Self::Inconclusive(reasons) => {
                (Outcome::Inconclusive(reasons.iter().map(Reason::to_string).collect()), reasons)
            }
            Self::Nothing(reason) => (Outcome::Nothing(reason.to_string()), vec![reason]),
        }
    }
}

/// Judges one property by the finding of its checker.
pub(crate) fn judge_property(
    name: &str,
    kind: PropertyKind,
    finding: Finding,
    header: Option<&Header>,
    end: &HistoryEnd<'_>,
) -> JudgedProperty {
    let promised = end.promises.get(name).copied();
    let never_crashed = |sender: Option<Node>| sender.is_none_or(|node| end.ledger.nodes.get(node).crashes == 0);
    let overall = judgement(&finding, |_| true);
    let of_uncrashed_senders = judgement(&finding, never_crashed);
    let mut standing = standing(name, kind, promised, header, end);

    // If the promise only covers senders that never crash, only their violations count. If all violations are of
    // crashed senders, they are shown after all, but the promise is not in force.
    let needs_uncrashed_sender = promised == Some(Condition::WhileSenderLives) && standing == Standing::Promised;
    let only_crashed_senders = of_uncrashed_senders == Judgement::Valid && overall == Judgement::Invalid;
    let is_counted = |sender| !needs_uncrashed_sender || only_crashed_senders || never_crashed(sender);
    let judgement = judgement(&finding, is_counted);
    let violations = if judgement == Judgement::Invalid { finding.tally.count(is_counted) } else { 0 };
    let Finding { tally, doubt, unknown, mut exercised, note, untested, has_excused_loss, gaps } = finding;
    // Keep a few proofs with different causes, each with the sender of its message.
    let kept_proofs = tally.into_causes(is_counted);
    if needs_uncrashed_sender && only_crashed_senders {
        standing = Standing::NotInForce(sender_crashed(&kept_proofs, end));
    }

    // A silent node or stuck stream violates liveness, so it is excused if the faults exceeded the system's model.
    // A proof's `shape` names its kind of violation; `PropertyKind::Both` has safety and liveness violations.
    let is_silence =
        !kept_proofs.is_empty() && kept_proofs.iter().all(|(_, proof)| matches!(proof.shape, "silent" | "stuck"));
    if kind == PropertyKind::Both && is_silence && standing == Standing::Promised {
        standing = header.and_then(|header| outside_the_model(header, end)).map_or(standing, Standing::NotInForce);
    }

    // Choose the explanation that the verdict shows: why the lack of a violation proves nothing (`unknown`), why the
    // violations prove nothing (`doubt`), or the checker's note.
    let unknown = (judgement == Judgement::Unknown).then(|| with_first_violation(unknown.or(doubt), &kept_proofs));
    let unknown_kind = unknown.as_ref().map_or(UnknownKind::Other, |unknown| unknown.kind);
    let mut reason = unknown.map(|unknown| unknown.why);
    // `Excused` names what the checker let pass, and `Undecided` what would stay open without the violations.
    match note {
        Some(Note::Excused(what)) if judgement == Judgement::Valid => reason = Some(what),
        Some(Note::Undecided(why)) if judgement == Judgement::Invalid => reason = Some(why),
        Some(Note::NotInForce(why)) if standing == Standing::Promised => standing = Standing::NotInForce(why),
        _ => {}
    }
    if let Some(why) = untested.filter(|_| judgement == Judgement::Valid) {
        reason = Some(why);
        exercised = 0;
    }

    let verdict = PropertyVerdict {
        property: name.to_owned(),
        promised,
        standing,
        judgement,
        status: None,
        reason,
        exercised,
        violations,
        witnesses: Vec::new(),
    };
    let proofs = if judgement == Judgement::Invalid { kept_proofs } else { Vec::new() };
    let proofs = proofs.into_iter().map(|(_, proof)| proof).collect();
    let judged = JudgedProperty {
        verdict,
        proofs,
        overall,
        of_uncrashed_senders,
        has_excused_loss,
        gaps,
        unknown: unknown_kind,
    };
    if promised == Some(Condition::AsStatistic) { as_statistic(judged, header, end) } else { judged }
}

/// Judges gossip, which reaches all nodes only with a probability: do more messages miss a node than its fanout
/// explains?
fn as_statistic(mut judged: JudgedProperty, header: Option<&Header>, end: &HistoryEnd<'_>) -> JudgedProperty {
    let spread = match header.and_then(|header| header.fanout) {
        Some(fanout) => spread(end, fanout),
        None => Spread::Unknown("the history does not record the fanout".to_owned()),
    };

    judged.unknown = UnknownKind::Other;
    let verdict = &mut judged.verdict;
    verdict.violations = 0;
    verdict.reason = None;

    // Single missed deliveries are violations only if there are too many of them.
    if !matches!(spread, Spread::Implausible(..)) {
        judged.proofs.clear();
    }
    match spread {
        Spread::Plausible(missed, messages) => {
            verdict.judgement = Judgement::Valid;
            verdict.exercised = messages;
            if missed > 0 {
                verdict.reason = Some(format!("{missed} of {messages} messages missed a node, which chance explains"));
            }
        }
        Spread::Implausible(missed, sentence) => {
            verdict.judgement = Judgement::Invalid;
            verdict.violations = missed;
            let cited_ops = vec![end.cite_end("no more deliveries will come".to_owned())];
            let proof = Proof {
                sentence,
                cited_ops,
                nodes: Vec::new(),
                messages: Vec::new(),
                shape: "statistic",
                consequence_of: None,
            };
            judged.proofs.insert(0, proof);
            judged.proofs.truncate(KEPT);
        }
        // Faults left too few undisturbed messages for a statistic.
        Spread::Disturbed(reason) if verdict.standing == Standing::Promised => {
            verdict.judgement = Judgement::Unknown;
            verdict.reason = Some(reason.clone());
            verdict.standing = Standing::NotInForce(reason);
        }
        Spread::Disturbed(reason) | Spread::Unknown(reason) => {
            verdict.judgement = Judgement::Unknown;
            verdict.reason = Some(reason);
        }
    }
    judged
}

/// Decides the outcome of the run. Any of `reasons` makes it inconclusive. A run that temblor made, unlike an imported
/// history, has to exercise something, and any run has to test the `required` promises.
pub(super) fn conclude(
    judged: &[JudgedProperty],
    counts: &Counts,
    mut reasons: Vec<Reason>,
    required: &[String],
    is_temblor_run: bool,
    evidence: &Evidence<'_>,
) -> Conclusion {
    let ledger = evidence.end.ledger;
    if promises_in_force(judged).any(|verdict| verdict.judgement == Judgement::Invalid) {
        return Conclusion::Violation;
    }

    if ledger.executions.is_script_idle && counts.invoked == 0 {
        return Conclusion::Nothing(Reason::NothingHappened { why: "the command used no node".to_owned() });
    }
    if has_nothing_happened(judged, counts, evidence) {
        let why = if ledger.copies.are_all_answers_empty() {
            "the `replicas` command printed nothing on any node, so there were no copies to compare"
        } else {
            "no request was acknowledged and nothing was delivered"
        };
        return Conclusion::Nothing(Reason::NothingHappened { why: why.to_owned() });
    }

    reasons.extend(judged.iter().filter_map(|judged| judged.reason(counts, ledger)));
    if !reasons.is_empty() {
        return Conclusion::Inconclusive(reasons);
    }

    // For properties of messages, any delivery shows that something was tested.
    // A suite has at least shown that its servers don't crash.
    if is_temblor_run
        && counts.deliveries == 0
        && !ledger.executions.has_suite
        && let Some(names) = untested_promises(promises_in_force(judged))
    {
        return Conclusion::Nothing(Reason::NothingHappened {
            why: format!("nothing happened that could break {names}"),
        });
    }

    let tested = tested_among(judged, required);
    match tested.shortfall() {
        Some(reason) if tested.is_nothing_tested() => Conclusion::Nothing(reason),
        Some(reason) => Conclusion::Inconclusive(vec![reason]),
        None => Conclusion::Clean,
    }
}

/// Which promises have held, in a run in which none is violated or unknown.
fn tested_among(judged: &[JudgedProperty], required: &[String]) -> Tested {
    let mut tested = Tested::default();
    for JudgedProperty { verdict, .. } in judged {
        let cause = match &verdict.standing {
            Standing::NotPromised => continue,
            Standing::NotInForce(why) => Some(why),
            Standing::Promised => {
                tested.add_checks(&verdict.property, verdict.exercised);
                verdict.reason.as_ref()
            }
        };
        cause.into_iter().for_each(|cause| tested.add_cause(&verdict.property, cause));
    }
    required.iter().for_each(|name| tested.demand(name));
    tested
}

/// The verdicts on the promises in force.
fn promises_in_force(judged: &[JudgedProperty]) -> impl Iterator<Item = &PropertyVerdict> {
    judged.iter().map(|judged| &judged.verdict).filter(|verdict| verdict.standing == Standing::Promised)
}

/// Whether the run shows no activity at all that its promises are about.
fn has_nothing_happened(judged: &[JudgedProperty], counts: &Counts, evidence: &Evidence<'_>) -> bool {
    if counts.acknowledged > 0 || counts.deliveries > 0 {
        return false;
    }
    let ledger = evidence.end.ledger;
    let has_started = ledger.service.unstarted.is_none();
    let feeds = Vec::from_iter(promises_in_force(judged).filter_map(|verdict| feed(&verdict.property)));

    // An election is enough for a system that promises nothing about messages, as the lack of `no-creation` shows.
    // Either a promise about elections got its events, or a property of leaders was exercised, promised or not.
    let promises_messages = promises_in_force(judged).any(|verdict| verdict.property == "no-creation");
    let has_election = feeds.iter().any(|feed| feed.is_of_elections() && evidence.has(*feed))
        || judged.iter().any(|JudgedProperty { verdict, .. }| {
            verdict.exercised > 0 && feed(&verdict.property) == Some(Feed::Leaders)
        });
    if has_started && has_election && !promises_messages {
        return false;
    }

    // The system's own tests and the comparison of replicas judge load whose requests are not in the history. If they
    // are unknown although the system started, the run is inconclusive rather than empty.
    let judges_load = |verdict: &PropertyVerdict| [test_commands::NAME, copies::PROPERTY].contains(&&*verdict.property);
    let has_tests = judged.iter().any(|judged| judges_load(&judged.verdict) && judged.verdict.exercised > 0)
        || has_started
            && promises_in_force(judged).any(|verdict| {
                judges_load(verdict) && (verdict.judgement == Judgement::Unknown || ledger.executions.has_suite)
            });

    // Without clients, a log pattern that never matched is the better explanation, and makes the run inconclusive. That
    // applies if no promise needs requests to registers, sets and the like, and one needs an op of the nodes (such as
    // `deliver` or `leader`) that the history lacks.
    let lacks_log_lines = counts.invoked == 0
        && ledger.logs.are_declared()
        && has_started
        && feeds.iter().all(|feed| !feed.is_of_objects())
        && feeds.iter().any(|feed| feed.report().is_some() && !evidence.has(*feed));
    !has_tests && !lacks_log_lines
}

/// Why an unknown property makes the run inconclusive. `Reason::Unknown` may hide a violation, while the others mean
/// that the run tested too little. Lost replies and deliveries get those only if a fault can explain them.
fn reason_for_unknown(verdict: &PropertyVerdict, kind: UnknownKind, counts: &Counts, ledger: &Ledger) -> Reason {
    let property = verdict.property.clone();
    let why = verdict.reason.clone().unwrap_or_default();
    let has_effective_faults = !counts.hits.is_empty();
    // A crash may fall between storing a snapshot and reporting the deliveries in it. This excuse is not for replicated
    // logs, whose applied entries have a `comparison` across nodes.
    let may_lack_reports = ledger.comparison.is_none() && ledger.nodes.iter().any(|(_, node)| node.crashes > 0);
    match kind {
        UnknownKind::Doubt => Reason::InDoubt { property, why },
        UnknownKind::FaultsMissedTests => Reason::FaultsMissedTests { why },
        UnknownKind::UnreportedSnapshot if may_lack_reports => Reason::HiddenByFaults { property, why },
        UnknownKind::LostReplies if has_effective_faults => Reason::HiddenByFaults { property, why },
        UnknownKind::NoRequests => Reason::NoEvents { property, why },
        UnknownKind::NoDeliveries if has_effective_faults => Reason::NoEvents { property, why },
        _ => Reason::Unknown { property, why },
    }
}

/// The promises to clients, if nothing could have broken any of them. That nodes survive and agree on a leader is not
/// enough.
fn untested_promises<'a>(counted: impl Iterator<Item = &'a PropertyVerdict>) -> Option<String> {
    let to_clients = |verdict: &&PropertyVerdict| is_of_clients(&verdict.property);
    let (tested, unexercised): (Vec<_>, Vec<_>) = counted.filter(to_clients).partition(|verdict| verdict.exercised > 0);
    (tested.is_empty() && !unexercised.is_empty())
        .then(|| listed(unexercised.iter().map(|verdict| verdict.property.clone()).collect()))
}

/// Whether a property is about what clients get, rather than about elections or about nodes staying up and answering.
fn is_of_clients(name: &str) -> bool {
    feed(name).is_none_or(|feed| !matches!(feed, Feed::Start | Feed::AnyRequest) && !feed.is_of_elections())
}

fn feed(name: &str) -> Option<Feed> {
    find(name).map(|checker| checker.feed)
}

/// Judges a finding by the violations whose sender `is_counted`.
fn judgement(finding: &Finding, is_counted: impl Fn(Option<Node>) -> bool) -> Judgement {
    if finding.tally.count(is_counted) == 0 {
        if finding.unknown.is_some() { Judgement::Unknown } else { Judgement::Valid }
    } else if finding.doubt.is_some() {
        Judgement::Unknown
    } else {
        Judgement::Invalid
    }
}

/// Adds the first violation that is in doubt to the cause of an unknown judgement.
fn with_first_violation(unknown: Option<Unknown>, violations: &[(Option<Node>, Proof)]) -> Unknown {
    let unknown = unknown.expect("a judgement is unknown for a reason");
    let Some((_, proof)) = violations.first() else { return unknown };
    // The violation may be real, unless it is about a message that the unreported snapshot contained.
    let kind = if unknown.kind == UnknownKind::UnreportedSnapshot { unknown.kind } else { UnknownKind::Other };
    kind.because(format!("{}, and so far {}", unknown.why, proof.sentence))
}

/// Names the crashed sender of the first violation. It has a sender, or the promise would have stayed in force.
fn sender_crashed(kept_proofs: &[(Option<Node>, Proof)], end: &HistoryEnd<'_>) -> String {
    let (sender, proof) = kept_proofs.first().expect("a violation that was counted was kept");
    let sender = end.name(sender.expect("a message of nobody is in force"));
    let messages: Vec<_> = proof.messages.iter().map(|number| format!("m{number}")).collect();
    format!("{sender}, the sender of {}, crashed", listed(messages))
}
