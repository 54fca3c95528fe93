//! Draws client requests to objects: registers, sets, counters, logs and locks. They are appended to `plan.operations`,
//! and numbered by `request_count`.
//!
//! An object's bugs show where requests meet: several clients use the same key at once, at different nodes, and a
//! reader could still get a value that has just been replaced. Each key is used only for a while, so that a failure
//! involves few operations.

use crate::draw::{PlanBuilder, steady_request_count};
use crate::plan::{Ask, Operation, When};
use crate::setting::Setting;

/// The number of consecutive requests that use the same keys.
const REQUESTS_PER_KEY_SET: u64 = 200;
/// The most times that a real system gets new keys in a run, because each key costs reads at the end.
const KEY_SETS_MAX: u64 = 100;
/// How long a lock's key stays in use if its holders renew or update, in seconds.
const LOCK_IN_USE_S: u64 = 15;
/// The number of keys in use at a time, where clients share them.
pub(in crate::draw) const KEYS: u64 = 2;
/// At most this many clients ask at once.
const GROUP_MAX: u64 = 5;
/// In a run with bursts, one group of requests in this many is a burst.
const GROUPS_PER_BURST: u32 = 50;
/// The most requests in a burst.
const BURST_MAX: u64 = 60;
/// The number of clients per node in a run with bursts.
const BURST_CLIENTS: u32 = 5;
/// The window for "at once", us.
const AT_ONCE_US: u64 = 2_000;

impl PlanBuilder<'_> {
    /// Draws `count` requests in groups. Half of the groups are a single request, and the others a few at once. Some
    /// runs of a real system also have large bursts.
    pub(in crate::draw) fn draw_contended(&mut self, count: u64) {
        let has_bursts = self.has_many_requests() && self.setting.main_request != Ask::Acquire && self.rng.one_in(3);
        if has_bursts {
            self.plan.clients_max = self.plan.clients_max.max(Some(BURST_CLIENTS * self.plan.nodes.len() as u32));
        }

        let mut drawn = 0;
        while drawn < count {
            let at_us = self.time_in_interval(drawn, count);
            let group_max = if has_bursts && self.rng.one_in(GROUPS_PER_BURST / 2) { BURST_MAX } else { GROUP_MAX };
            let group_size = if self.rng.one_in(2) { 1 } else { self.rng.random_range(2..=group_max) };
            for _ in 0..group_size.min(count - drawn) {
                let at_us = (at_us + self.rng.random_range(0..AT_ONCE_US)).min(self.last_moment_us());
                let node = self.any_node();
                self.add_workload_request(&node, When::AtUs(at_us));
                drawn += 1;
            }
        }

        self.steady_count = count;
        if self.setting.main_request == Ask::Put {
            self.draw_watches();
        }
    }

    /// Adds a request with the next number.
    pub(in crate::draw) fn add_request(&mut self, when: When, node: String, ask: Ask, key: u64) {
        self.request_count += 1;
        let key = if ask.is_keyed() { key } else { 0 };
        self.plan.operations.push(Operation { when, node, ask, number: self.request_count, key });
    }

    /// Whether the plan is for a real system, and has enough requests to vary them.
    pub(in crate::draw) fn has_many_requests(&self) -> bool {
        self.setting.is_real() && steady_request_count(self.options) >= REQUESTS_PER_KEY_SET
    }

    /// How many requests use the same keys.
    fn requests_per_key_set(&self) -> u64 {
        let Setting { renewals, updates, .. } = *self.setting;
        match self.setting.main_request {
            _ if !self.setting.is_real() => REQUESTS_PER_KEY_SET,
            Ask::Acquire if renewals || updates => {
                REQUESTS_PER_KEY_SET.max(u64::from(self.options.rate) * LOCK_IN_USE_S)
            }
            Ask::Acquire => REQUESTS_PER_KEY_SET,
            // The watch workload keeps its keys for the whole run.
            Ask::Put => u64::MAX,
            _ => REQUESTS_PER_KEY_SET.max(steady_request_count(self.options) / KEY_SETS_MAX),
        }
    }

    /// The factor by which the lease exceeds the default one. Holders of long leases keep their locks for longer, so
    /// both the number of locks and the time that each is in use grow by this factor.
    fn lease_factor(&self) -> u64 {
        let lease_ms = self.setting.lease_ms.filter(|_| self.setting.main_request == Ask::Acquire);
        lease_ms.map_or(1, |ms| (ms / crate::workloads::LEASE_MS).max(1))
    }

    /// Draws the type and key of the request with this number.
    pub(in crate::draw) fn draw_request(&mut self, number: u64) -> (Ask, u64) {
        let main_request = self.setting.main_request;
        // The `chat` and burst workloads consist of broadcasts alone. The others mix several types of request.
        let is_mixed = main_request != Ask::Broadcast || self.setting.reads && self.options.workload == "broadcast";
        // `temblor test` compares the cost of a request with that in Maelstrom, where half of them are reads.
        let has_equal_weights = self.imitates_maelstrom() && Ask::Look.belongs_to(main_request);
        let weight = |ask: Ask| if has_equal_weights { 1 } else { ask.weight() };
        let is_offered =
            |ask: &Ask| is_mixed && ask.belongs_to(main_request) && ask.unsupported_by(self.setting).is_none();
        let offered = || Ask::ALL.iter().copied().filter(is_offered);

        // Draw the type by weight.
        let total_weight: u32 = offered().map(weight).sum();
        let mut roll = if offered().count() > 1 { self.rng.random_range(0..total_weight) } else { 0 };
        let mut drawn_ask = main_request;
        for ask in offered() {
            if roll < weight(ask) {
                drawn_ask = ask;
                break;
            }
            roll -= weight(ask);
        }

        // The first request is always of the main type, so that even a short plan changes something.
        let ask = if number > 1 { drawn_ask } else { main_request };

        // Each block of consecutive requests shares a few keys.
        let requests_per_key_set = self.requests_per_key_set().saturating_mul(self.lease_factor());
        let keys = KEYS * self.lease_factor();
        let key =
            if ask.is_keyed() { number / requests_per_key_set * keys + self.rng.random_range(0..keys) } else { 0 };
        (ask, key)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use crate::draw::tests::setting;
    use crate::draw::{Wishes, draw, due_us};
    use crate::plan::{Ask, Plan};
    use crate::setting::Setting;
    use crate::validity::{check, check_against};

    fn of(asks: Ask, workload: &str) -> Plan {
        let options = Wishes {
            workload: workload.to_owned(),
            length_us: 20_000_000,
            nemesis: vec!["none".to_owned()],
            ..Wishes::default()
        };
        draw(&Setting { main_request: asks, ..setting(3) }, &options, 7).expect("it can be drawn")
    }

    #[test]
    fn clients_of_registers_meet_at_few_keys_and_read_as_much_as_they_write() {
        let plan = of(Ask::Write, "lin-kv");
        let mut by_key: BTreeMap<u64, u64> = BTreeMap::new();
        plan.operations.iter().for_each(|operation| *by_key.entry(operation.key).or_default() += 1);
        assert!((8..=12).contains(&by_key.len()) && by_key.values().all(|count| *count < 200), "{by_key:?}");
        let of = |ask: Ask| plan.operations.iter().filter(|operation| operation.ask == ask).count();
        assert!(of(Ask::Read) > 350 && of(Ask::Write) > 250 && of(Ask::Cas) > 100);
        let close = plan.operations.windows(2).filter(|two| due_us(&two[1].when) - due_us(&two[0].when) < 2_000);
        assert!(close.count() > 400);
    }

    /// Valid plans of 6,000 requests for a real system that supports everything.
    fn of_real(asks: Ask, workload: &str) -> Vec<Plan> {
        let system = Setting {
            main_request: asks,
            deletes: true,
            large_values: true,
            renewals: true,
            updates: true,
            patience_us: Some(1_000_000),
            ..setting(3)
        };
        let (workload, nemesis) = (workload.to_owned(), vec!["pause".to_owned()]);
        let options = Wishes { workload, nemesis, length_us: 20_000_000, rate: 300, ..Wishes::default() };
        let plans: Vec<Plan> = (0..20).map(|seed| draw(&system, &options, seed).expect("it can be drawn")).collect();
        plans.iter().for_each(|plan| check(plan).and(check_against(plan, &system)).unwrap());
        plans
    }

    fn count(plan: &Plan, ask: Ask) -> usize {
        plan.operations.iter().filter(|operation| operation.ask == ask).count()
    }

    #[test]
    fn only_some_runs_of_a_real_system_have_large_values_bursts_or_cold_keys() {
        let plans = of_real(Ask::Write, "lin-kv");
        let is_in_some = |has: &dyn Fn(&Plan) -> bool| plans.iter().any(has) && !plans.iter().all(has);
        let keys = |plan: &Plan| plan.operations.iter().map(|of| of.key).collect::<BTreeSet<_>>().len();
        assert!(is_in_some(&|plan| plan.sizes.values().any(|size| *size > 65_536)));
        assert!(is_in_some(&|plan| keys(plan) > 200));
        assert!(is_in_some(&|plan| {
            plan.operations.windows(40).any(|many| due_us(&many[39].when) - due_us(&many[0].when) < 2_000)
        }));
        for plan in &plans {
            assert!(plan.sizes.values().sum::<u32>() <= 16 << 20 && keys(plan) < 420 && count(plan, Ask::Delete) > 300);
        }
    }

    #[test]
    fn every_node_is_watched_and_a_third_of_the_changes_are_removals() {
        for plan in of_real(Ask::Put, "watch") {
            let watched = plan.operations.iter().filter(|of| of.ask == Ask::Watch).map(|of| &of.node);
            assert!(watched.eq(&plan.nodes));
            assert!(count(&plan, Ask::Roam) > 0 && count(&plan, Ask::Lag) > 0 && count(&plan, Ask::Replay) > 30);
            assert!((1_000..2_400).contains(&count(&plan, Ask::Remove)), "{}", count(&plan, Ask::Remove));
        }
    }

    #[test]
    fn holders_renew_and_update_only_if_the_system_supports_it() {
        assert!(of(Ask::Acquire, "lock").operations.iter().all(|operation| operation.ask == Ask::Acquire));
        for plan in of_real(Ask::Acquire, "lock") {
            assert!(count(&plan, Ask::Renew) > 300 && count(&plan, Ask::Update) > 1_200);
            // The others are those of holders that outlast a scene.
            assert!(plan.operations.iter().all(|operation| !(4..1_000_000).contains(&operation.key)));
        }
    }

    #[test]
    fn each_workload_asks_for_what_belongs_to_it() {
        for workload in crate::workloads::WORKLOADS {
            let plan = of(workload.asks, workload.name);
            let asks: BTreeSet<Ask> = plan.operations.iter().map(|operation| operation.ask).collect();
            assert!(asks.iter().all(|ask| ask.belongs_to(workload.asks)), "{}: {asks:?}", workload.name);
            assert!(asks.contains(&workload.asks));
        }
    }
}
