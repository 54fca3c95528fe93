//! Payments: the charges in the online shop of the lectures.

use serde::Serialize;

/// A charge, as in a request to a node: `{"charge":17,"card":"4000 0000 0000 0028","amount":117}`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct Charge {
    /// The charge's number in the plan.
    pub charge: u64,
    /// The card.
    pub card: &'static str,
    /// The amount, pence.
    pub amount: u64,
}

/// A card that is always declined.
pub(crate) const DECLINED: &str = "4000 0000 0000 0002";
/// All cards.
const CARDS: [&str; 7] = [
    "4000 0000 0000 0010",
    "4000 0000 0000 0028",
    "4000 0000 0000 0036",
    "4000 0000 0000 0044",
    "4000 0000 0000 0051",
    "4000 0000 0000 0069",
    DECLINED,
];
/// The lowest price, pence.
const CHEAPEST: u64 = 100;
/// One in this many charges repeats the purchase of the previous one.
const REPEATED: u64 = 16;

impl Charge {
    /// The charge with this number. Its card and amount identify it everywhere. Nearly all charges differ, but
    /// customers do buy the same thing twice, and a system that mistakes this for a retransmission must fail.
    pub fn of(number: u64) -> Self {
        let purchase = if number % REPEATED == REPEATED - 1 { number - 1 } else { number };
        let card = CARDS[(purchase % CARDS.len() as u64) as usize];
        Self { charge: number, card, amount: CHEAPEST.saturating_add(purchase) }
    }
}
