//! What a client does with a lock between its grant and its release: it waits, renews the lease, or updates the lock's resource.

use std::collections::BTreeMap;

use temblor_workloads::chance::mix;
use temblor_workloads::plan::Ask;

use super::client_op::{Asked, LEASE_MS};
use super::requests::Outcome;

/// The longest time for holding a lock, in us: every other one only for a twentieth of it, and one in [`FORGETFUL`] for longer
/// than its lease.
const HELD_US: u64 = 600_000;
const FORGETFUL: u64 = 16;
/// The pause before each renewal, in us, and the most renewals.
const RENEWAL_US: u64 = 1_000 * LEASE_MS / 3;
const RENEWALS_MAX: u64 = 12;
/// One in so many updates stalls between its load and its store, for so many us. Systems may grant longer leases than asked for.
const STALLING: u64 = 5;
const STALL_US: std::ops::Range<u64> = 2_000_000..4_000_000;

/// The clients that want a lock or hold one.
#[derive(Debug, Default)]
pub(super) struct Holders(BTreeMap<u32, Holder>);

#[derive(Clone, Copy, Debug)]
struct Holder {
    /// The request of the plan, and its number.
    ask: Ask,
    number: u64,
    renewals: u64,
    /// Its next request, with the node.
    next: Option<(usize, Asked)>,
}

impl Holders {
    /// `client` is about to request a lock, for the plan's request with this number.
    pub fn begin(&mut self, client: u32, ask: Ask, number: u64) {
        self.0.insert(client, Holder { ask, number, renewals: 0, next: None });
    }

    /// Takes the end of a client's request to `node`. Returns the pause before its next one in us, if it goes on.
    pub fn follow(&mut self, client: u32, node: usize, asked: Asked, outcome: Outcome<'_>) -> Option<u64> {
        let mut holder = self.0.remove(&client)?;
        let (pause_us, next) = holder.after(client, asked, outcome)?;
        self.0.insert(client, Holder { next: Some((node, next)), ..holder });
        Some(pause_us)
    }

    /// The next request of `client`, with its node.
    pub fn next(&self, client: u32) -> Option<(usize, Asked)> {
        self.0.get(&client)?.next
    }
}

impl Holder {
    fn after(&mut self, client: u32, asked: Asked, outcome: Outcome<'_>) -> Option<(u64, Asked)> {
        let chance = mix(self.number, &[]);
        Some(match (asked, outcome) {
            (Asked::Acquire(key), Outcome::Done(token)) => {
                let token = token.as_u64().unwrap_or_default();
                match self.ask {
                    Ask::Renew => (RENEWAL_US, Asked::Renew { key, token }),
                    Ask::Update => (0, Asked::Load { key, token }),
                    _ => (held_us(client, token), Asked::Release { key, token }),
                }
            }
            (Asked::Renew { key, token }, Outcome::Done(_)) => {
                self.renewals += 1;
                let is_last = self.renewals > chance % RENEWALS_MAX;
                (
                    if is_last { RENEWAL_US / 10 } else { RENEWAL_US },
                    if is_last { Asked::Release { key, token } } else { asked },
                )
            }
            (Asked::Load { key, token }, Outcome::Done(_)) => {
                let span = if chance.is_multiple_of(STALLING) { STALL_US } else { 0..HELD_US / 20 };
                (span.start + (chance >> 8) % (span.end - span.start), Asked::Store { key, token, value: self.number })
            }
            (
                Asked::Renew { key, token } | Asked::Load { key, token } | Asked::Store { key, token, .. },
                Outcome::Done(_) | Outcome::Refused,
            ) => (0, Asked::Release { key, token }),
            _ => return None,
        })
    }
}

/// How long `client` holds a lock without doing anything, in us.
fn held_us(client: u32, token: u64) -> u64 {
    let chance = mix(token, &[u64::from(client)]);
    let most = if chance.is_multiple_of(2) { HELD_US } else { HELD_US / 20 };
    if chance.is_multiple_of(FORGETFUL) { 1_500 * LEASE_MS } else { 1 + (chance >> 8) % most }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::{Ask, Asked, Holders, Outcome};

    /// The requests of a holder whose requests all succeed, and its pauses in all, in ms.
    fn course(ask: Ask, number: u64) -> (Vec<&'static str>, u64) {
        let (mut holders, mut asked, mut requests, mut held_us) = (Holders::default(), Asked::Acquire(4), vec![], 0);
        holders.begin(1, ask, number);
        while let Some(pause_us) = holders.follow(1, 0, asked, Outcome::Done(&json!(7))) {
            (asked, held_us) = (holders.next(1).unwrap().1, held_us + pause_us);
            requests.push(asked.f());
        }
        requests.dedup();
        (requests, held_us / 1_000)
    }

    #[test]
    fn some_holders_keep_their_lock_for_several_leases() {
        assert_eq!(course(Ask::Acquire, 1).0, ["release"]);
        for (ask, requests) in [(Ask::Renew, &["renew", "release"][..]), (Ask::Update, &["load", "store", "release"])] {
            let courses: Vec<_> = (0..100).map(|number| course(ask, number)).collect();
            assert!(courses.iter().all(|(made, held_ms)| made == requests && *held_ms < 4_100));
            assert!(courses.iter().any(|(_, held_ms)| *held_ms > 3_500) && courses.iter().any(|(_, ms)| *ms < 500));
        }
    }
}
