//! From findings to a verdict: which promises were in force, and the outcome of the run.
//!
//! A violation of a promise in force always wins. Without one, a run in which nothing happened has nothing to judge. A run
//! is inconclusive if a promise is undecided or lacks its events (`evidence.rs`),
//! the history is cut short, or a requested fault had no effect. If nothing could
//! have broken what clients were promised, there is nothing to judge either. Otherwise the run is clean.

use super::evidence::Evidence;
use crate::copies;
use crate::header::{Condition, Header};
use crate::ledger::Ledger;
use crate::op::Node;
use crate::proof::Proof;
use crate::properties::{majority, test_commands};
use crate::property::{Ending, Finding, Remark, listed};
use crate::reason::Reason;
use crate::spread::{Spread, spread};
use crate::table::{Feed, PropertyKind, find};
use crate::tally::KEPT;
use crate::unknown::{Unknown, UnknownKind};
use crate::verdict::{Counts, Judgement, Outcome, PropertyVerdict, Standing};

/// One property, judged.
pub struct Judged {
    /// The verdict, without witnesses.
    pub verdict: PropertyVerdict,
    /// The proofs, which become witnesses.
    pub proofs: Vec<Proof>,
    /// What the history shows, promised or not.
    pub overall: Judgement,
    /// The same, for messages whose senders never crashed.
    pub of_living_senders: Judgement,
    /// Whether missing deliveries had to be excused.
    pub has_excused_loss: bool,
    /// Why the property is unknown, if it is.
    pub unknown: UnknownKind,
}

impl Judged {
    /// The sentence about its checker's error, if that has left a promise unknown.
    pub fn checker_error(&self) -> Option<String> {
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
    pub fn into_parts(self) -> (Outcome, Vec<Reason>) {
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
pub fn judged(name: &str, kind: PropertyKind, finding: Finding, header: Option<&Header>, end: &Ending<'_>) -> Judged {
    let promised = end.promises.get(name).copied();
    let lived = |sender: Option<Node>| sender.is_none_or(|node| end.ledger.nodes.get(node).crashes == 0);
    let overall = judgement(&finding, |_| true);
    let of_living_senders = judgement(&finding, lived);
    let mut standing = standing(name, kind, promised, header, end);
    let by_sender = promised == Some(Condition::WhileSenderLives) && standing == Standing::Promised;
    let lost_by_crashes = (of_living_senders, overall) == (Judgement::Valid, Judgement::Invalid);
    let counts = |sender| !by_sender || lost_by_crashes || lived(sender);
    let judgement = judgement(&finding, counts);
    let violations = if judgement == Judgement::Invalid { finding.tally.count(counts) } else { 0 };
    let Finding { tally, doubt, unknown, exercised, remark } = finding;
    let kept = tally.into_causes(counts);
    if by_sender && lost_by_crashes {
        standing = Standing::NotInForce(sender_crashed(&kept, end));
    }
    // A silent node or stream is lost liveness, whatever property reports it.
    let is_silence = !kept.is_empty() && kept.iter().all(|(_, proof)| matches!(proof.shape, "silent" | "stuck"));
    if kind == PropertyKind::Both && is_silence && standing == Standing::Promised {
        standing = header.and_then(|header| outside_the_model(header, end)).map_or(standing, Standing::NotInForce);
    }
    let unknown = (judgement == Judgement::Unknown).then(|| with_unmet(unknown.or(doubt), &kept));
    let unknown_kind = unknown.as_ref().map_or(UnknownKind::Other, |unknown| unknown.kind);
    let mut reason = unknown.map(|unknown| unknown.why);
    let has_excused_loss = matches!(remark, Some(Remark::ExcusedLoss(_)));
    match remark {
        Some(Remark::Excused(what) | Remark::ExcusedLoss(what)) if judgement == Judgement::Valid => reason = Some(what),
        Some(Remark::Undecided(why)) if judgement == Judgement::Invalid => reason = Some(why),
        Some(Remark::NotInForce(why)) if standing == Standing::Promised => standing = Standing::NotInForce(why),
        _ => {}
    }
    let verdict = PropertyVerdict {
        property: name.to_owned(),
        promised,
        standing,
        judgement,
        reason,
        exercised,
        violations,
        witnesses: Vec::new(),
    };
    let proofs = if judgement == Judgement::Invalid { kept } else { Vec::new() };
    let proofs = proofs.into_iter().map(|(_, proof)| proof).collect();
    let judged = Judged { verdict, proofs, overall, of_living_senders, has_excused_loss, unknown: unknown_kind };
    if promised == Some(Condition::AsStatistic) { as_statistic(judged, header, end) } else { judged }
}

/// Judges a promise that holds only with a certain probability.
fn as_statistic(mut judged: Judged, header: Option<&Header>, end: &Ending<'_>) -> Judged {
    let spread = match header.and_then(|header| header.fanout) {
        Some(fanout) => spread(end, fanout),
        None => Spread::Unknown("the history does not record the fanout".to_owned()),
    };
    judged.unknown = UnknownKind::Other;
    let verdict = &mut judged.verdict;
    (verdict.judgement, verdict.violations, verdict.reason) = match &spread {
        Spread::Plausible(0, _) => (Judgement::Valid, 0, None),
        Spread::Plausible(missed, messages) => {
            let reason = format!("{missed} of {messages} messages missed a node, which chance explains");
            (Judgement::Valid, 0, Some(reason))
        }
        Spread::Implausible(missed, _) => (Judgement::Invalid, *missed, None),
        Spread::Unknown(reason) | Spread::Disturbed(reason) => (Judgement::Unknown, 0, Some(reason.clone())),
    };
    let in_force = verdict.standing == Standing::Promised;
    match spread {
        Spread::Plausible(_, messages) => {
            verdict.exercised = messages;
            judged.proofs.clear();
        }
        Spread::Implausible(_, sentence) => {
            let fact = "no more deliveries will come".to_owned();
            let (nodes, messages) = (Vec::new(), Vec::new());
            let points = vec![end.last_point(fact)];
            let proof = Proof { sentence, points, nodes, messages, shape: "statistic", consequence_of: None };
            judged.proofs.insert(0, proof);
            judged.proofs.truncate(KEPT);
        }
        Spread::Disturbed(reason) if in_force => {
            verdict.standing = Standing::NotInForce(reason);
            judged.proofs.clear();
        }
        _ => judged.proofs.clear(),
    }
    judged
}

/// The outcome of the run. One that temblor has conducted has to test something.
pub(super) fn conclude(
    judged: &[Judged],
    counts: &Counts,
    mut reasons: Vec<Reason>,
    conducted: bool,
    evidence: &Evidence<'_>,
) -> Conclusion {
    let properties = || judged.iter().map(|judged| &judged.verdict);
    let counted = || properties().filter(|p| p.standing == Standing::Promised);
    if counted().any(|p| p.judgement == Judgement::Invalid) {
        return Conclusion::Violation;
    }
    // A system that promises nothing about messages, such as a leader election, may have none.
    let speaks_of_messages = counted().any(|p| p.property == "no-creation");
    let feeds = || counted().filter_map(|p| feed(&p.property));
    let elected = feeds().any(|feed| feed.is_of_elections() && evidence.has(feed))
        || properties().any(|p| p.exercised > 0 && feed(&p.property) == Some(Feed::Leaders));
    // Without clients, the missing text says more than the missing requests.
    let ledger = evidence.end.ledger;
    let lacks_lines = counts.invoked == 0
        && ledger.logs.are_declared()
        && ledger.service.unstarted.is_none()
        && feeds().all(|feed| !feed.is_of_objects())
        && feeds().any(|feed| feed.report().is_some() && !evidence.has(feed));
    let has_started = ledger.service.unstarted.is_none();
    // These two judge load that the history has no requests of.
    let has_tests = counted().any(|p| {
        [test_commands::NAME, copies::PROPERTY].contains(&&*p.property)
            && (p.exercised > 0 || has_started && p.judgement == Judgement::Unknown)
    });
    if counts.acknowledged == 0
        && counts.deliveries == 0
        && (speaks_of_messages || !elected || !has_started)
        && !has_tests
        && !lacks_lines
    {
        let why = match ledger.copies.are_all_answers_empty() {
            true => "the `replicas` command printed nothing on any node, so there were no copies to compare",
            false => "no request was acknowledged and nothing was delivered",
        };
        return Conclusion::Nothing(Reason::NothingHappened { why: why.to_owned() });
    }
    for Judged { verdict, unknown, .. } in judged {
        if verdict.standing == Standing::Promised && verdict.judgement == Judgement::Unknown {
            reasons.push(reason(verdict, *unknown, counts, ledger));
        }
    }
    // Of messages, what was delivered shows that something happened.
    match untested(counted()).filter(|_| conducted && counts.deliveries == 0) {
        _ if !reasons.is_empty() => Conclusion::Inconclusive(reasons),
        Some(names) => {
            Conclusion::Nothing(Reason::NothingHappened { why: format!("nothing happened that could break {names}") })
        }
        None => Conclusion::Clean,
    }
}

/// What an unknown property means for the run. Lost replies and deliveries are only harmless if a fault can explain them.
fn reason(verdict: &PropertyVerdict, kind: UnknownKind, counts: &Counts, ledger: &Ledger) -> Reason {
    let property = verdict.property.clone();
    let why = verdict.reason.clone().unwrap_or_default();
    let has_faults = !counts.bites.is_empty();
    // A crash may fall between storing a snapshot and reporting the deliveries in it.
    let may_lack_reports = ledger.comparison.is_none() && ledger.nodes.iter().any(|(_, node)| node.crashes > 0);
    match kind {
        UnknownKind::FaultsMissedTests => Reason::FaultsMissedTests { why },
        UnknownKind::UnreportedSnapshot if may_lack_reports => Reason::HiddenByFaults { property, why },
        UnknownKind::LostReplies if has_faults => Reason::HiddenByFaults { property, why },
        UnknownKind::NoRequests => Reason::NoEvents { property, why },
        UnknownKind::NoDeliveries if has_faults => Reason::NoEvents { property, why },
        _ => Reason::Unknown { property, why },
    }
}

/// The promises to clients, if nothing could have broken any of them. That nodes survive and agree on a leader is not enough.
fn untested<'a>(counted: impl Iterator<Item = &'a PropertyVerdict>) -> Option<String> {
    let to_clients = |p: &&PropertyVerdict| is_of_clients(&p.property);
    let (tested, idle): (Vec<_>, Vec<_>) = counted.filter(to_clients).partition(|p| p.exercised > 0);
    (tested.is_empty() && !idle.is_empty()).then(|| listed(idle.iter().map(|p| p.property.clone()).collect()))
}

/// Whether a property is about what clients get.
fn is_of_clients(name: &str) -> bool {
    feed(name).is_none_or(|feed| !matches!(feed, Feed::Start | Feed::AnyRequest) && !feed.is_of_elections())
}

fn feed(name: &str) -> Option<Feed> {
    find(name).map(|checker| checker.feed)
}

fn judgement(finding: &Finding, counts: impl Fn(Option<Node>) -> bool) -> Judgement {
    match (finding.tally.count(counts), &finding.doubt, &finding.unknown) {
        (0, _, None) => Judgement::Valid,
        (0, _, Some(_)) | (_, Some(_), _) => Judgement::Unknown,
        (_, None, _) => Judgement::Invalid,
    }
}

/// Adds the first unmet obligation to the cause of an unknown judgement.
fn with_unmet(unknown: Option<Unknown>, unmet: &[(Option<Node>, Proof)]) -> Unknown {
    let unknown = unknown.expect("a judgement is unknown for a reason");
    let Some((_, proof)) = unmet.first() else { return unknown };
    // The obligation may be a violation, unless it is what the unreported snapshot contained.
    let kind = if unknown.kind == UnknownKind::UnreportedSnapshot { unknown.kind } else { UnknownKind::Other };
    kind.because(format!("{}, and so far {}", unknown.why, proof.sentence))
}

fn sender_crashed(kept: &[(Option<Node>, Proof)], end: &Ending<'_>) -> String {
    let (sender, proof) = kept.first().expect("a violation that was counted was kept");
    let sender = end.name(sender.expect("a message of nobody is in force"));
    let messages: Vec<_> = proof.messages.iter().map(|number| format!("m{number}")).collect();
    format!("{sender}, the sender of {}, crashed", listed(messages))
}

/// Whether a promise was in force for the whole run.
fn standing(
    name: &str,
    kind: PropertyKind,
    promised: Option<Condition>,
    header: Option<&Header>,
    end: &Ending<'_>,
) -> Standing {
    let Some(condition) = promised else { return Standing::NotPromised };
    let broken = condition_broken(condition, end);
    let outside = || {
        let header = header.filter(|_| kind == PropertyKind::Liveness)?;
        let why = outside_the_model(header, end)?;
        (!majority::was_violated_by(name, within_model_until(header, end), end)).then_some(why)
    };
    match broken.or_else(outside) {
        Some(why) => Standing::NotInForce(why),
        None => Standing::Promised,
    }
}

fn condition_broken(condition: Condition, end: &Ending<'_>) -> Option<String> {
    let crashed = |node: &&Node| end.ledger.nodes.get(**node).crashes > 0;
    match condition {
        Condition::Always | Condition::WhileSenderLives | Condition::AsStatistic => None,
        Condition::WhileLeaderLives => {
            let (leaders, what) = leaders(end);
            let leader = leaders.iter().find(|node| end.ledger.faulty(**node))?;
            let fate = if end.ledger.members.has_left(*leader) { "left" } else { "crashed" };
            Some(format!("{}, {what}, {fate}", end.name(*leader)))
        }
        Condition::WhileNobodyCrashes => {
            let crashed: Vec<_> = end.processes.iter().filter(crashed).map(|n| end.name(*n).to_owned()).collect();
            (!crashed.is_empty()).then(|| format!("{} crashed", listed(crashed)))
        }
        Condition::WhileMajorityLives => {
            let role = end.censuses.iter().find(|role| !role.has_majority())?;
            Some(format!("only {} of {} {} are correct", role.size - role.faulty.len(), role.size, role.nodes()))
        }
    }
}

/// The leaders at the end, and how to call them. If no node ever claimed to lead, the first node is the leader.
fn leaders(end: &Ending<'_>) -> (Vec<Node>, String) {
    match &end.ledger.led {
        Some((term, leaders)) => (leaders.clone(), format!("the leader of term {term}")),
        None => (end.founders().take(1).collect(), "the leader".to_owned()),
    }
}

/// A line up to which the run was certainly within the model: no fault beyond it had begun, and none had hit a faulty node.
fn within_model_until(header: &Header, end: &Ending<'_>) -> u64 {
    let faults = &end.ledger.faults;
    let beyond = header.beyond.iter().filter(|name| faults.effects.has(name));
    let beyond = beyond.map(|name| faults.first_lines.get(name).copied().unwrap_or(0));

    let has_faulty = end.processes.iter().any(|node| end.ledger.faulty(*node));
    let of_faulty =
        faults.all().filter(|fault| fault.node.map_or(has_faulty && fault.has_killed, |node| end.ledger.faulty(node)));
    beyond.chain(of_faulty.map(|fault| fault.began.index)).min().unwrap_or(0)
}

fn outside_the_model(header: &Header, end: &Ending<'_>) -> Option<String> {
    let names = |nodes: &[Node]| listed(nodes.iter().map(|node| end.name(*node).to_owned()).collect());
    if let Some(role) = end.censuses.iter().find(|role| role.is_exceeded()) {
        let fate = if role.faulty.iter().all(|node| end.ledger.members.has(*node)) { "crashed" } else { "dropped out" };
        let (who, allowed) = (names(&role.faulty), role.allowed.unwrap_or_default());
        return Some(format!("outside the model: {who} {fate}, but at most {allowed} {} may", role.nodes()));
    }
    let has_stopped = |node: &Node| end.ledger.nodes.get(*node).impairment.is_some();
    if let Some(role) = end.censuses.iter().find(|role| role.faulty.iter().any(has_stopped) && !role.has_majority()) {
        let who = names(&role.faulty);
        return Some(format!("outside the model: without {who}, no majority is left after the faults of disks"));
    }
    let bitten = header.beyond.iter().find(|class| end.ledger.faults.effects.has(class))?;
    Some(format!("outside the model: {bitten}"))
}
