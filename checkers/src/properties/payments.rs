//! Remote procedure calls: compares the charges of the payment service with the replies to its clients.
//!
//! A client reads the service's ledger after heal and drain. Birrell and Nelson 1984 and Spector 1982 define call
//! semantics by how often a call takes effect; the lectures ask whether it is safe to retry.
//!
//! - At most once: the ledger has a charge no more often than clients requested it.
//! - Acknowledged: the ledger has every acknowledged charge. Together with the first, this means exactly once.
//! - Failed: the ledger has no charge that definitely failed.
//! - Nothing invented: a client requested every charge in the ledger.

use crate::ledger::payments::{Account, Author, LineKind, Purchase, PurchaseLine, Reading};
use crate::op::Node;
use crate::proof::{CitedOp, Proof};
use crate::property::{Finding, HistoryEnd, Property};
use crate::steps::Subject;
use crate::tally::{Tally, ViolationKind};

/// A checker of one of the four properties. An [`Account`] counts the requests, replies and charges of one purchase;
/// `allowed` is the number of its requests that did not fail.
struct Payments {
    shape: &'static str,
    /// Whether a purchase violates the property.
    is_wrong: fn(&Account) -> bool,
    /// Whether a purchase could have violated the property.
    exercises: fn(&Account) -> bool,
}

/// A checker of at-most-once.
pub(crate) fn at_most_once() -> Box<dyn Property> {
    Box::new(Payments {
        shape: "charged-again",
        is_wrong: |account| account.allowed() > 0 && account.charged > account.allowed(),
        exercises: |account| account.allowed() > 0 && account.disturbed,
    })
}

/// A checker of acknowledged charges.
pub(crate) fn acknowledged() -> Box<dyn Property> {
    Box::new(Payments {
        shape: "not-charged",
        // A `late` charge was acknowledged only after the read of the ledger began, so that read need not show it.
        is_wrong: |account| account.charged + account.late < account.acknowledged,
        exercises: |account| account.acknowledged > 0 && account.disturbed,
    })
}

/// A checker of failed charges.
pub(crate) fn failed() -> Box<dyn Property> {
    Box::new(Payments {
        shape: "charged-though-failed",
        is_wrong: |account| account.asked > 0 && account.allowed() == 0 && account.charged > 0,
        exercises: |account| account.failed > 0,
    })
}

/// A checker of charges that no client requested.
pub(crate) fn invented() -> Box<dyn Property> {
    Box::new(Payments {
        shape: "invented",
        is_wrong: |account| account.asked == 0 && account.charged > 0,
        exercises: |account| account.charged > 0,
    })
}

impl Property for Payments {
    fn finish(self: Box<Self>, end: &HistoryEnd<'_>) -> Finding {
        let payments = &end.ledger.payments;
        let mut tally = Tally::new();
        let Some(reading) = payments.reading else {
            let asked = payments.accounts.values().any(|account| account.asked > 0);
            let unknown = asked.then(|| "no client has read the ledger".to_owned());
            return Finding::of_safety(tally, 0).unknown_if_held(unknown);
        };
        for (purchase, account) in payments.accounts.iter().filter(|(_, account)| (self.is_wrong)(account)) {
            let order = account.lines.first().map_or(u64::MAX, |line| line.at.index);
            tally.add(None, ViolationKind::Independent, order, || proof(self.shape, purchase, account, reading, end));
        }
        let exercised = payments.accounts.values().filter(|account| (self.exercises)(account)).count();
        Finding::of_safety(tally, exercised as u64)
    }
}

fn proof(shape: &'static str, purchase: &Purchase, account: &Account, reading: Reading, end: &HistoryEnd<'_>) -> Proof {
    let server = end.name(reading.server);
    let amount_and_card = describe_purchase(purchase);
    let requests = describe_requests(account, end);
    let times = times_in_words(account.charged);
    let charged = format!("{server} charged {amount_and_card}");
    let sentence = match shape {
        "charged-again" => format!("{charged} {times}, but only {requests} asked for it"),
        "not-charged" if account.charged == 0 => {
            format!("{requests} was acknowledged, but {server} never charged {amount_and_card}")
        }
        "not-charged" => format!("{requests} were acknowledged, but {server} charged {amount_and_card} only {times}"),
        "charged-though-failed" => format!("{requests} failed, but {charged}"),
        _ => format!("{charged}, but no client asked for it"),
    };

    let mut cited_ops: Vec<CitedOp> = account.lines.iter().map(|line| cited_op(line, purchase, end)).collect();
    let what = format!("reads the ledger of {server}");
    cited_ops.push(CitedOp::known(
        reading.at,
        &format!("client {}", reading.client),
        what,
        format!("{amount_and_card}: {times}"),
    ));

    let mut nodes = vec![reading.server];
    nodes.extend(account.lines.iter().filter_map(client_node));
    nodes.dedup();
    let numbers = account.lines.iter().filter_map(|line| match line.what {
        LineKind::Asked(number) => Some(number),
        _ => None,
    });
    Proof { sentence, cited_ops, nodes, messages: numbers.collect(), shape, consequence_of: None }
}

/// The requests for a purchase, by number: `charge 17 of n2`.
fn describe_requests(account: &Account, end: &HistoryEnd<'_>) -> String {
    let asked = account.lines.iter().filter_map(|line| match (&line.what, line.who) {
        (LineKind::Asked(number), Author::Client(_, node)) => Some(format!("charge {number} of {}", end.name(node))),
        _ => None,
    });
    let asked: Vec<String> = asked.collect();
    if asked.is_empty() { "a charge".to_owned() } else { asked.join(" and ") }
}

/// The node that a client's line is addressed to; `None` for a line of the server.
fn client_node(line: &PurchaseLine) -> Option<Node> {
    match line.who {
        Author::Client(_, node) => Some(node),
        Author::Server(_) => None,
    }
}

fn cited_op(line: &PurchaseLine, purchase: &Purchase, end: &HistoryEnd<'_>) -> CitedOp {
    let process = match line.who {
        Author::Client(number, _) => format!("client {number}"),
        Author::Server(node) => end.name(node).to_owned(),
    };
    let node = client_node(line).map_or("", |node| end.name(node));
    let amount_and_card = describe_purchase(purchase);
    let (what, fact) = match &line.what {
        LineKind::Asked(number) => (format!("asks {node} for charge {number}"), amount_and_card),
        LineKind::Acknowledged(number) => {
            (format!("gets ok from {node} for charge {number}"), "it must be in the ledger".to_owned())
        }
        LineKind::Failed(number) => {
            (format!("learns from {node} that charge {number} failed"), "it must not be in the ledger".to_owned())
        }
        LineKind::Unsure(number) => {
            (format!("gets no reply about charge {number}"), "it may be in the ledger".to_owned())
        }
        LineKind::Charged(position, key) => {
            let key = key.as_ref().map_or("without a key".to_owned(), |key| format!("with key {key}"));
            (format!("charges {amount_and_card}"), format!("record {position}, {key}"))
        }
    };
    let charge = match line.what {
        LineKind::Asked(n) | LineKind::Acknowledged(n) | LineKind::Failed(n) | LineKind::Unsure(n) => Some(n),
        LineKind::Charged(..) => None,
    };
    CitedOp::known(line.at, &process, what, fact).about(charge.map(Subject::Charge))
}

/// `117p on card 4000 0000 0000 0028`.
fn describe_purchase(Purchase { card, amount }: &Purchase) -> String {
    format!("{amount}p on card {card}")
}

fn times_in_words(times: u64) -> String {
    match times {
        0 => "not at all".to_owned(),
        1 => "once".to_owned(),
        2 => "twice".to_owned(),
        times => format!("{times} times"),
    }
}
