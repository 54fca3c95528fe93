//! The `lock` workload. Between a grant and its release, a client waits, renews the lease, or updates the lock's
//! resource.

use std::collections::BTreeMap;

use super::clients::{Clients, Completion, Next, Outcome, Reaction, RunState, Step, Turn};
use super::request::{Effect, RequestType, request};
use super::{Asked, BASE, Pattern, Workload};
use crate::chance::mix;
use crate::plan::{Ask, Plan, Surroundings};

pub(super) const ACQUIRE: RequestType =
    RequestType { result: Some("token"), ..request!("acquire", "mutual-exclusion") };
pub(super) const RELEASE: RequestType =
    RequestType { effect: Effect::Other, ..request!("release", "mutual-exclusion") };
pub(super) const RENEW: RequestType = RequestType { effect: Effect::Other, ..request!("renew", "mutual-exclusion") };
pub(super) const LOAD: RequestType =
    RequestType { effect: Effect::Other, result: Some("value"), ..request!("load", "no-lost-update") };
pub(super) const STORE: RequestType = request!("store", "no-lost-update");

pub(super) const LOCK: Workload = Workload {
    name: "lock",
    what: "concurrent clients request the same lock, hold it briefly, and release it",
    asks: Ask::Acquire,
    algorithm: "lock",
    requests: &[&ACQUIRE, &RELEASE, &RENEW, &LOAD, &STORE],
    properties: &["mutual-exclusion"],
    clients: |_| Box::<Holders>::default(),
    pattern: Pattern::Contended,
    ..BASE
};

/// The usual lease of a lock, in ms. The times below are for it, and grow with the lease.
pub const LEASE_MS: u64 = Surroundings::USUAL_LEASE_MS;
/// The leases that a plan can have, in ms.
pub const LEASES_MS: std::ops::RangeInclusive<u64> = 100..=600_000;
/// The longest time for holding a lock, in us. Every other lock is held for at most a twentieth of that.
const HELD_US: u64 = 600_000;
/// One holder in this many keeps its lock for longer than its lease.
const HOLDERS_PER_OVERRUN: u64 = 16;
/// The pause before each renewal, in us.
const RENEWAL_US: u64 = 1_000 * LEASE_MS / 3;
/// The most renewals of a holder, unless the plan specifies their number.
const RENEWALS_MAX: u64 = 12;
/// One update in this many stalls between its load and its store.
const UPDATES_PER_STALL: u64 = 5;
/// The length of such a stall, in us. Systems may grant longer leases than asked for.
const STALL_US: std::ops::Range<u64> = 2_000_000..4_000_000;

/// The clients that want a lock or hold one.
#[derive(Debug, Default)]
struct Holders {
    /// The holder that each client acts for.
    by_client: BTreeMap<u32, Holder>,
    /// By task: the holders that wait for a new client, because theirs was retired after a request with an unknown
    /// outcome.
    awaiting_client: BTreeMap<u64, Holder>,
}

/// One use of a lock, from the request for it until its release.
#[derive(Clone, Copy, Debug)]
struct Holder {
    /// The plan's request, which says what to do with the lock: `Acquire` just holds it, `Renew` renews its lease, and
    /// `Update` loads and stores its resource.
    ask: Ask,
    /// The number of that request. It seeds the holder's random choices, and is the number of its task.
    number: u64,
    /// How many renewals have ended so far.
    renewals: u64,
    /// How often the holder renews, if the plan specifies that. Then it goes on after any error, as the keep-alive of a
    /// driver does.
    planned_renewals: Option<u64>,
    /// The holder's next request, with the node.
    next: Option<(usize, Asked)>,
}

impl Clients for Holders {
    fn request(&mut self, plan: &Plan, turn: Turn) -> Asked {
        let planned_renewals = plan.bodies.get(&turn.number).and_then(|body| body["renewals"].as_u64());
        self.by_client.insert(
            turn.client,
            Holder { ask: turn.ask, number: turn.number, renewals: 0, planned_renewals, next: None },
        );
        turn.to_request()
    }

    fn completed(
        &mut self,
        &Completion { client, node, asked, outcome }: &Completion<'_>,
        run: &RunState<'_>,
    ) -> Reaction {
        let Some(mut holder) = self.by_client.remove(&client) else { return Reaction::default() };
        let Some((pause_us, next)) = holder.follow_up(client, asked, outcome) else { return Reaction::default() };
        holder.next = Some((node, next));
        let pause_ns = pause_us * run.plan.surroundings.lease_ms() / LEASE_MS * 1_000;

        // A client whose request has an unknown outcome is retired, so the holder goes on as a task.
        if !outcome.is_known() {
            self.awaiting_client.insert(holder.number, holder);
            return Reaction { wake: Some((holder.number, pause_ns)), ..Reaction::default() };
        }
        self.by_client.insert(client, holder);
        Reaction { next: Next::Pause(pause_ns), ..Reaction::default() }
    }

    fn resume(&mut self, client: u32, run: &RunState<'_>) -> Option<(usize, Asked)> {
        self.by_client.get(&client)?.next_request(run)
    }

    fn wake(&mut self, task: u64, run: &RunState<'_>) -> Step {
        let next = self.awaiting_client.get(&task).and_then(|holder| holder.next_request(run));
        next.map_or(Step::End, |(node, asked)| Step::Send(node, asked))
    }

    fn assign(&mut self, task: u64, client: u32) {
        if let Some(holder) = self.awaiting_client.remove(&task) {
            self.by_client.insert(client, holder);
        }
    }
}

impl Holder {
    /// The holder's next request. After the heal it releases instead of renewing, so that the run can end.
    fn next_request(&self, run: &RunState<'_>) -> Option<(usize, Asked)> {
        match self.next? {
            (node, Asked::Renew { key, token }) if run.is_healed => Some((node, Asked::Release { key, token })),
            next => Some(next),
        }
    }

    /// The pause in us and the request that follow when `asked` ends with `outcome`. `None` if the holder is done.
    fn follow_up(&mut self, client: u32, asked: Asked, outcome: Outcome<'_>) -> Option<(u64, Asked)> {
        let hash = mix(self.number, &[]);
        Some(match (asked, outcome) {
            (Asked::Acquire(key), Outcome::Done(token)) => {
                let token = token.as_u64().unwrap_or_default();
                match self.ask {
                    Ask::Renew => (RENEWAL_US, Asked::Renew { key, token }),
                    Ask::Update => (0, Asked::Load { key, token }),
                    _ => (held_us(client, token), Asked::Release { key, token }),
                }
            }
            (Asked::Renew { key, token }, _)
                if self.planned_renewals.is_some() || matches!(outcome, Outcome::Done(_)) =>
            {
                self.renewals += 1;
                let is_last = self.renewals >= self.planned_renewals.unwrap_or(1 + hash % RENEWALS_MAX);
                if is_last { (RENEWAL_US / 10, Asked::Release { key, token }) } else { (RENEWAL_US, asked) }
            }
            (Asked::Load { key, token }, Outcome::Done(_)) => {
                // Some updates stall beyond their lease, which tests whether the store checks the token.
                let pause_range_us = if hash.is_multiple_of(UPDATES_PER_STALL) { STALL_US } else { 0..HELD_US / 20 };
                (
                    pause_range_us.start + (hash >> 8) % (pause_range_us.end - pause_range_us.start),
                    Asked::Store { key, token, value: self.number },
                )
            }
            (
                Asked::Renew { key, token } | Asked::Load { key, token } | Asked::Store { key, token, .. },
                Outcome::Done(_) | Outcome::Refused | Outcome::Unsent,
            ) => (0, Asked::Release { key, token }),
            _ => return None,
        })
    }
}

/// How long `client` holds a lock without doing anything, in us.
fn held_us(client: u32, token: u64) -> u64 {
    let hash = mix(token, &[u64::from(client)]);
    let max_us = if hash.is_multiple_of(2) { HELD_US } else { HELD_US / 20 };
    if hash.is_multiple_of(HOLDERS_PER_OVERRUN) { 1_500 * LEASE_MS } else { 1 + (hash >> 8) % max_us }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::{Ask, Clients, Holders, Next, Outcome, Plan, Turn};
    use crate::workloads::tests::complete;

    /// The requests of a holder whose requests all succeed, and its pauses in all, in ms.
    fn course(ask: Ask, number: u64) -> (Vec<&'static str>, u64) {
        let (mut holders, mut requests, mut held_us) = (Holders::default(), vec![], 0);
        let mut asked = holders.request(&Plan::default(), Turn::probe(1, 0, ask, number, 4));
        while let Next::Pause(pause_ns) = complete(&mut holders, 1, asked, Outcome::Done(&json!(7))).next {
            (asked, held_us) = (holders.by_client[&1].next.unwrap().1, held_us + pause_ns / 1_000);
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
