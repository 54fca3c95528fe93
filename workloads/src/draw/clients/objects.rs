//! Client requests to objects: registers, sets, counters, logs and locks.
//!
//! An object is right or wrong where requests meet: several clients ask for the same key at once, at different nodes, and a reader could
//! still get a value that is just out of date. A key lives for a while only, so that whoever has to understand a failure has
//! few operations to look at.

use crate::draw::{Draft, steady};
use crate::plan::{Ask, Operation, When};
use crate::setting::Features;

/// This many requests use the same keys; then new keys follow.
const LIFE: u64 = 200;
/// A real system gets new keys at most so often in a run, because each key costs reads at the end.
const LIVES_MAX: u64 = 100;
/// Locks that are held for seconds live for so many seconds.
const LOCK_LIFE_S: u64 = 15;
/// The number of live keys, where clients share them.
pub(in crate::draw) const KEYS: u64 = 2;
/// At most this many clients ask at once.
const TOGETHER: u64 = 5;
/// In a run with bursts, one in so many groups of requests is one. It has up to so many requests, from so many clients per node.
const BURSTING: u32 = 50;
const BURST_MAX: u64 = 60;
const BURST_CLIENTS: u32 = 5;
/// The window for "at once", us.
const AT_ONCE_US: u64 = 2_000;

impl Draft<'_> {
    /// Half of the requests come alone, the others with a few more at once, or in some runs of a real system with many.
    pub(in crate::draw) fn draw_contended(&mut self, count: u64) {
        let has_bursts = self.has_load() && self.setting.asks != Ask::Acquire && self.one_in(3);
        if has_bursts {
            self.plan.clients_max = self.plan.clients_max.max(Some(BURST_CLIENTS * self.plan.nodes.len() as u32));
        }
        let mut drawn = 0;
        while drawn < count {
            let at_us = self.moment(drawn, count);
            let most = if has_bursts && self.one_in(BURSTING / 2) { BURST_MAX } else { TOGETHER };
            let together = if self.one_in(2) { 1 } else { self.chance.random_range(2..=most) };
            for _ in 0..together.min(count - drawn) {
                let at_us = (at_us + self.chance.random_range(0..AT_ONCE_US)).min(self.last_moment());
                let node = self.any_node();
                self.broadcast(&node, When::AtUs(at_us));
                drawn += 1;
            }
        }
        self.steady = count;
        if self.setting.asks == Ask::Put {
            self.draw_watches();
        }
    }

    /// Adds a request with the next number.
    pub(in crate::draw) fn add_request(&mut self, when: When, node: String, ask: Ask, key: u64) {
        self.request_count += 1;
        let key = if ask.is_keyed() { key } else { 0 };
        self.plan.operations.push(Operation { when, node, ask, number: self.request_count, key });
    }

    /// Whether it is a real system with enough requests to vary them.
    pub(in crate::draw) fn has_load(&self) -> bool {
        self.setting.is_real() && steady(self.options) >= LIFE
    }

    /// How many requests use the same keys.
    fn life(&self) -> u64 {
        let Features { renewals, updates, .. } = self.setting.features;
        match self.setting.asks {
            _ if !self.setting.is_real() => LIFE,
            Ask::Acquire if renewals || updates => LIFE.max(u64::from(self.options.rate) * LOCK_LIFE_S),
            Ask::Acquire => LIFE,
            Ask::Put => u64::MAX,
            _ => LIFE.max(steady(self.options) / LIVES_MAX),
        }
    }

    /// Holders of long leases keep their locks for longer, so there are so many times more locks, which live so much longer.
    fn stretch(&self) -> u64 {
        let lease_ms = self.setting.features.lease_ms.filter(|_| self.setting.asks == Ask::Acquire);
        lease_ms.map_or(1, |ms| (ms / crate::workloads::LEASE_MS).max(1))
    }

    /// The kind and key of the request with this number.
    pub(in crate::draw) fn draw_ask(&mut self, number: u64) -> (Ask, u64) {
        let principal = self.setting.asks;
        // An answer waits for a broadcast, and a burst consists of broadcasts.
        let is_mixed = principal != Ask::Broadcast || self.setting.reads && self.options.workload == "broadcast";
        // `temblor test` compares the cost of a request with that in Maelstrom, where half of them are reads.
        let halves = self.is_like_maelstrom() && Ask::Look.belongs_to(principal);
        let parts = |ask: Ask| if halves { 1 } else { ask.parts() };
        let features = &self.setting.features;
        let is_offered = |ask: &Ask| is_mixed && ask.belongs_to(principal) && ask.unsupported_by(features).is_none();
        let asks = || Ask::ALL.iter().copied().filter(is_offered);
        let all: u32 = asks().map(parts).sum();
        let mut drawn = if asks().count() > 1 { self.chance.random_range(0..all) } else { 0 };
        let asked = asks().find(|ask| {
            let is_it = drawn < parts(*ask);
            drawn = drawn.saturating_sub(parts(*ask));
            is_it
        });
        // Where there are few requests, one of them changes something.
        let ask = asked.filter(|_| number > 1).unwrap_or(principal);
        let (life, keys) = (self.life().saturating_mul(self.stretch()), KEYS * self.stretch());
        let key = if ask.is_keyed() { number / life * keys + self.chance.random_range(0..keys) } else { 0 };
        (ask, key)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use crate::draw::tests::setting;
    use crate::draw::{Wishes, draw, due_us};
    use crate::plan::{Ask, Plan};
    use crate::setting::{Features, Setting};
    use crate::validity::{check, check_against};

    fn of(asks: Ask, workload: &str) -> Plan {
        let wishes = Wishes {
            workload: workload.to_owned(),
            length_us: 20_000_000,
            nemesis: vec!["none".to_owned()],
            ..Wishes::default()
        };
        draw(&Setting { asks, ..setting(3) }, &wishes, 7).expect("it can be drawn")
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
        let features =
            Features { deletes: true, large_values: true, renewals: true, updates: true, ..Features::default() };
        let system = Setting { asks, features, patience_us: Some(1_000_000), ..setting(3) };
        let (workload, nemesis) = (workload.to_owned(), vec!["pause".to_owned()]);
        let wishes = Wishes { workload, nemesis, length_us: 20_000_000, rate: 300, ..Wishes::default() };
        let plans: Vec<Plan> = (0..20).map(|seed| draw(&system, &wishes, seed).expect("it can be drawn")).collect();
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
