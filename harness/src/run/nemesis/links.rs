//! Faults of links and connections. The executor affects the frames, and counts the effects.
//!
//! A lasting fault is recorded with its evidence when it ends: the frames that it blocked, delayed or duplicated on each link,
//! and the delays. A flap is a cut that comes and goes, with the time of each transition.
//!
//! **Why is a link fault `ok` only when it ends?** Its evidence is the number of affected frames, which is only known at its
//! end. It is in force from its `invoke` to its completion.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};
use temblor_workloads::faults::{View, class_of, name_of};
use temblor_workloads::plan::{Kind, LEADER};
use temblor_workloads::shapes::around;

use super::{Active, What};
use crate::run::conductor::Conductor;
use crate::run::order::{Order, Places};
use crate::run::recorder::Type;
use crate::run::schedule::{ScheduleEntry, position};
use crate::testbed::proxy::{FaultImpact, ResidenceSummary};

/// A cut that comes and goes.
#[derive(Clone, Debug)]
pub(super) struct Flap {
    kind: Kind,
    links: Places,
    up_us: u64,
    down_us: u64,
    /// Whether the links are cut now.
    is_down: bool,
    /// Whether the effects of the last cut are still being counted.
    is_counting: bool,
    /// Whether the fault has ended and only waits for this count.
    is_lifted: bool,
    /// The times of the cuts, in us since the run began.
    cut_at_us: Vec<u64>,
    /// The times at which they were restored.
    whole_at_us: Vec<u64>,
    /// The blocked frames on each link so far.
    blocked: BTreeMap<(usize, usize), u64>,
}

impl Conductor<'_> {
    /// Begins a fault of links.
    pub(in crate::run) fn disturb(&mut self, id: u32, kind: &Kind) -> Result<(), String> {
        let links = self.links_of(kind)?;
        let named: Vec<(&str, &str)> = links.iter().map(|(from, to)| (self.name(*from), self.name(*to))).collect();
        let mut value = described(id, kind, &json!(named));
        if let Some(aim) = self.nemesis.aim.as_ref().filter(|aim| !aim.ports.is_empty()) {
            value["ports"] = json!(aim.ports);
        }
        self.recorder.nemesis(Type::Invoke, name_of(kind), &value);
        if let Some(call) = kind.remote_call() {
            self.await_remote_call(id, call, links, value);
            return Ok(());
        }
        let what = match kind {
            Kind::Flap { up_us, down_us, .. } => What::Flap(Flap::new(kind, &links, *up_us, *down_us)),
            _ => What::Links(links.clone()),
        };
        self.faults.insert(id, Active { f: name_of(kind), value, what });
        match kind {
            Kind::Flap { .. } => self.turn_flap(id),
            Kind::ResetConnections { .. } => self.orders.push(Order::Reset { fault: id, links }),
            _ => self.orders.push(Order::Disturb { fault: id, kind: kind.clone(), links }),
        }
        Ok(())
    }

    /// Ends a link fault.
    pub(super) fn undisturb(&mut self, id: u32) {
        if let Some(Active { what: What::Links(links), .. }) = self.faults.get(&id) {
            self.orders.push(Order::Calm { fault: id, links: links.clone() });
        }
    }

    /// Cuts or restores the links of a flap, in turns.
    pub(super) fn turn_flap(&mut self, id: u32) {
        let Some(Active { what: What::Flap(flap), .. }) = self.faults.get_mut(&id) else { return };
        if flap.is_lifted {
            return;
        }
        let lasts_us = if flap.is_down { flap.up_us } else { flap.down_us };
        self.orders.push(flap.turn(id, self.now_ns));
        self.schedule.push(self.now_ns.saturating_add(lasts_us.saturating_mul(1_000)), ScheduleEntry::Turn(id));
    }

    /// Ends a flap; its links are restored.
    pub(super) fn lift_flap(&mut self, id: u32) {
        let Some(Active { what: What::Flap(flap), .. }) = self.faults.get_mut(&id) else { return };
        flap.is_lifted = true;
        if flap.is_down {
            self.orders.push(flap.turn(id, self.now_ns));
        } else if !flap.is_counting {
            self.conclude_flap(id);
        }
    }

    /// Handles the effects of a fault.
    pub(in crate::run) fn bitten(&mut self, id: u32, bites: &[FaultImpact]) {
        match self.faults.get_mut(&id).map(|active| &mut active.what) {
            Some(What::Flap(flap)) => {
                for bite in bites.iter().filter(|bite| bite.frames > 0) {
                    *flap.blocked.entry((bite.from, bite.to)).or_default() += bite.frames;
                }
                flap.is_counting = false;
                if flap.is_lifted {
                    self.conclude_flap(id);
                }
            }
            Some(What::Links(_)) => self.conclude_links(id, bites),
            _ => {}
        }
    }

    fn conclude_flap(&mut self, id: u32) {
        let Some(Active { what: What::Flap(flap), .. }) = self.faults.get(&id) else { return };
        let shown: Vec<Value> = flap.blocked.iter().map(|(link, frames)| self.on(*link, json!(frames))).collect();
        let (has_bitten, evidence) = (
            !shown.is_empty(),
            [("blocked", json!(shown)), ("cut_at_us", json!(flap.cut_at_us)), ("whole_at_us", json!(flap.whole_at_us))],
        );
        self.add_evidence(id, evidence);
        self.conclude(id, has_bitten);
    }

    fn conclude_links(&mut self, id: u32, bites: &[FaultImpact]) {
        let Some(f) = self.faults.get(&id).map(|active| active.f) else { return };
        let count = |bite: &FaultImpact| match f {
            "reset-connections" => bite.connections,
            // An idle connection loses no packet.
            "silent-drop" => bite.connections + bite.frames,
            _ => bite.frames,
        };
        let effects: u64 = bites.iter().map(count).sum();
        let evidence = self.evidence(f, bites);
        self.add_evidence(id, evidence);
        self.conclude(id, effects > 0);
    }

    fn add_evidence(&mut self, id: u32, evidence: impl IntoIterator<Item = (&'static str, Value)>) {
        if let Some(active) = self.faults.get_mut(&id) {
            evidence.into_iter().for_each(|(key, shown)| active.value[key] = shown);
        }
    }

    /// The evidence for a fault of this name, by the keys of its op.
    fn evidence(&self, f: &str, bites: &[FaultImpact]) -> Vec<(&'static str, Value)> {
        let shown = |wanted: fn(&FaultImpact) -> u64| -> Value {
            let bitten = bites.iter().filter(|bite| wanted(bite) > 0);
            bitten.map(|bite| self.on((bite.from, bite.to), json!(wanted(bite)))).collect()
        };
        let (frames, connections) = (shown(|bite| bite.frames), shown(|bite| bite.connections));
        match f {
            "reset-connections" => vec![("closed", connections)],
            "half-open" | "silent-drop" => vec![("closed", connections), ("blocked", frames)],
            "partition" => vec![("blocked", frames)],
            "delay" | "jitter" | "rate" | "reorder" => vec![("bites", frames), ("residence", self.residence(bites))],
            _ => vec![("bites", frames)],
        }
    }

    /// The delays of frames: the median and the 99th percentile.
    fn residence(&self, bites: &[FaultImpact]) -> Value {
        let quantiles =
            |stay: &ResidenceSummary| json!({ "p50_us": stay.p50_ns / 1_000, "p99_us": stay.p99_ns / 1_000 });
        let kept = bites.iter().filter(|bite| bite.residence.frames > 0);
        kept.map(|bite| self.on((bite.from, bite.to), quantiles(&bite.residence))).collect()
    }

    /// `["n1","n2",what]`.
    fn on(&self, (from, to): (usize, usize), what: Value) -> Value {
        json!([self.name(from), self.name(to), what])
    }

    /// The affected links, now that the leader is known; each only once.
    pub(in crate::run) fn links_of(&self, kind: &Kind) -> Result<Places, String> {
        let plan = self.task.plan;
        let links = match kind {
            Kind::Partition { around_leader: Some(group), .. } => {
                let planned = (0..plan.nodes.len()).filter(|node| !self.cluster().is_spared(*node));
                around(
                    &Vec::from_iter(planned.map(|node| plan.nodes[node].clone())),
                    self.name(self.named(LEADER)?),
                    group,
                )
            }
            kind @ Kind::Bites { .. } => kind.links_of_frames(&plan.nodes),
            kind => kind.links().to_vec(),
        };
        let has_true_names = matches!(kind, Kind::Partition { around_leader: Some(_), .. } | Kind::Bites { .. });
        let at = |name: &String| if has_true_names { position(plan, name) } else { self.cluster().meant(name) };
        let mut unique: BTreeSet<(usize, usize)> = links.iter().map(|(from, to)| (at(from), at(to))).collect();
        if let Some((aim, peer)) = self.nemesis.aim.as_ref().and_then(|aim| Some((aim, aim.peer.as_ref()?))) {
            let ends = [self.cluster().role_named(&aim.role), self.cluster().role_named(peer)];
            let roles = |(from, to): &(usize, usize)| [self.layout.role_of(*from), self.layout.role_of(*to)];
            unique.retain(|link| roles(link) == ends || roles(link) == [ends[1], ends[0]]);
        }
        Ok(unique.into_iter().collect())
    }
}

impl Flap {
    /// A new flap, with the lengths of both states, in us.
    fn new(kind: &Kind, links: &Places, up_us: u64, down_us: u64) -> Self {
        let (cut_at_us, whole_at_us, blocked) = (Vec::new(), Vec::new(), BTreeMap::new());
        let (kind, links) = (kind.clone(), links.clone());
        let (is_down, is_counting, is_lifted) = (false, false, false);
        Self { kind, links, up_us, down_us, is_down, is_counting, is_lifted, cut_at_us, whole_at_us, blocked }
    }

    /// Switches between cut and restored.
    fn turn(&mut self, id: u32, now_ns: u64) -> Order {
        self.is_down = !self.is_down;
        let links = self.links.clone();
        if self.is_down {
            self.cut_at_us.push(now_ns / 1_000);
            return Order::Disturb { fault: id, kind: self.kind.clone(), links };
        }
        self.is_counting = true;
        self.whole_at_us.push(now_ns / 1_000);
        Order::Calm { fault: id, links }
    }
}

/// The value of a link fault's op: its part of the plan, and its current links.
fn described(id: u32, kind: &Kind, links: &Value) -> Value {
    let mut value = json!({ "id": id, "class": class_of(kind) });
    let written = serde_json::to_value(kind).expect("a fault is plain data");
    for (key, said) in written[name_of(kind)].as_object().into_iter().flatten() {
        if !["cut", "links", "around_leader", "frames"].contains(&key.as_str()) {
            value[key] = said.clone();
        }
    }
    let is_partition = matches!(kind.view(), View::Released(Kind::Partition { .. }));
    value[if is_partition { "cut" } else { "links" }] = links.clone();
    value
}
