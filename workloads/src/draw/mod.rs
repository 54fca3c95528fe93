//! Draws plans: the requests and faults of one run. A plan is a pure function of the setting, the user's options
//! ([`Wishes`]) and a seed. All arithmetic is in integers.
//!
//! The faults come from one of three sources:
//! - Scenes, each with a few overlapping faults around one node. A quarter of the plans have them, and so does every
//!   long enough plan of a real system.
//! - [`TEMPLATES`], which are scripted sequences that expose a class of bugs. At least half of the other plans have
//!   them.
//! - Random draws, with some kinds of fault switched off and the others weighted at random (swarm testing, Groce et al.
//!   2012).
//!
//! A *requested* fault is one that the user named. It is always in the plan, at a time when it can have an effect.
//!
//! A search also varies the size and length of runs ([`vary`]), and draws storms ([`draw_storm`]). Where time is
//! virtual, crashes move into the middle of a node's handling of an input ([`to_points`]).
//!
//! Start at `draw_with`, which lists the phases. The submodules add their methods to `PlanBuilder`. Nearly all of them
//! read its `setting` and `options`, draw from its `rng`, and append to its `plan`.

mod assembly;
mod assumptions;
mod breaks;
mod clients;
mod ending;
mod faults;
mod guide;
pub mod items;
mod links;
mod maelstrom;
mod mutation;
mod needs;
mod prevented;
mod random;
mod requested;
mod scenes;
mod storms;
mod survivors;
mod templates;
mod timeline;
mod variety;
mod victims;

use std::ops::Range;

use crate::chance::{mix, of_bytes};
use crate::faults::{FaultEntry, VERSION};
use crate::generator::Generator;
use crate::plan::{self, Ask, FORMAT, Kind, Operation, Plan, TIME_MAX_US, When};
use crate::setting::{Action, Setting};
use crate::workloads::{Pattern, Workload};

use requested::selection;
use requested::targets::{self, AllowedFault};
use scenes::{DeferredChanges, SCENE_MAX};
use timeline::Timeline;
use victims::Victims;

pub use crate::plan::Latency;
pub use crate::spelling::nearest;
pub use faults::crash_points::to_points;
pub use guide::{DrawnScene, Guide, ObservedBehaviour, Rate, Revisit, Stage};
pub use mutation::mutate;
pub use needs::{Need, draw_for_needs, spelled_out};
pub use requested::selection::needs_peers;
pub use storms::{StormLimits, draw_storm};
pub use templates::{TEMPLATES, Template};
pub use variety::vary;

/// The number of clients per node where they contend for something.
const CLIENTS_PER_NODE: usize = 2;
/// A real system gets one client for this many requests a second.
const RATE_PER_CLIENT: u32 = 25;
/// The most clients that a high rate leads to.
const CLIENTS_MAX: u32 = 60;
/// A new client steps in for one that has waited this long, us. Otherwise two lost requests would silence a node for
/// seconds.
const OVERDUE_US: u64 = 250_000;

/// A plan counts as having few requests if it has fewer than this many requests or bursts.
const REQUESTS_FEW: u64 = 20;

/// The most requests that are drawn for one plan.
pub const OPERATIONS_MAX: u64 = 10_000_000;

/// The user's options for a plan.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Wishes {
    /// The workload's name.
    pub workload: String,
    /// Faults: names, classes, `none`, or `all` of the model.
    pub nemesis: Vec<String>,
    /// Length of the main phase, us.
    pub length_us: u64,
    /// Requests a second, over all nodes. The answers of the `chat` workload count too.
    pub rate: u32,
    /// The number of answers in each chain of the `chat` workload, where nodes answer messages with new broadcasts.
    pub chain_depth: u32,
    /// How many broadcasts each burst has.
    pub burst_size: u32,
    /// Whether faults outside the model are allowed.
    pub beyond_model: bool,
    /// If set, faults don't overlap: each comes this long after the previous one, us.
    pub interval_us: Option<u64>,
    /// The delay of every frame on every link, us.
    pub latency_us: u64,
    /// How the delay varies from frame to frame.
    pub latency: Latency,
    /// The total number of requests, instead of a rate. `temblor test` sets it, and gets plans like Maelstrom's.
    pub requests: Option<u64>,
}

impl Default for Wishes {
    fn default() -> Self {
        Self {
            workload: "broadcast".to_owned(),
            nemesis: vec!["all".to_owned()],
            length_us: 5_000_000,
            rate: 50,
            chain_depth: 4,
            burst_size: 20,
            beyond_model: false,
            interval_us: None,
            latency_us: 0,
            latency: Latency::Constant,
            requests: None,
        }
    }
}

/// Why no plan can be drawn.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct DrawError(pub String);

/// A plan under construction, with everything that its draws depend on.
struct PlanBuilder<'a> {
    setting: &'a Setting,
    options: &'a Wishes,
    workload: &'static Workload,
    rng: Generator,
    plan: Plan,
    /// The kinds of fault to choose from.
    fault_kinds: Vec<&'static FaultEntry>,
    /// Those kinds again, each with a role that may get it and the user's aim.
    allowed_faults: Vec<AllowedFault>,
    /// The setting of each role, as if that role were the whole system.
    roles: &'a [Setting],
    /// The nodes of each role that the plan has crashed or damaged so far.
    role_victims: Vec<Victims>,
    /// In a system with roles, the nodes at the far end of the links that the current scene may disturb.
    link_peers: Option<Vec<String>>,
    /// The actions to choose from.
    actions: Vec<Action>,
    /// The unit of time in scenes, us. It starts as the system's patience, and may be scaled to fit the run.
    scaled_patience_us: u64,
    /// The victims of the role that is being drawn, or else of the whole plan.
    victims: Victims,
    /// The requests with the numbers 1 to this one make up the steady load.
    steady_count: u64,
    /// How many steady requests in a row go to the same node: 1, or the size of a burst.
    burst_size: u64,
    /// The number of requests so far, of any kind, and so the number of the latest one.
    request_count: u64,
    /// How many links all faults together name.
    link_count: usize,
    /// What a search wants this plan to try.
    guide: Option<&'a Guide>,
    /// The changes that the scenes have deferred until all are drawn.
    deferred: DeferredChanges,
    /// The scenes so far, which a search may revisit.
    drawn_scenes: Vec<DrawnScene>,
}

/// Generates a plan for the system in `setting`, with the workload and faults in `options`. The same arguments give the
/// same plan.
pub fn draw(setting: &Setting, options: &Wishes, seed: u64) -> Result<Plan, DrawError> {
    Ok(draw_with(setting, options, seed, None)?.0)
}

/// Draws a plan for a search, and returns its scenes too. Only upgrades are marked as requested: other faults need an
/// effect somewhere in the search, not in every plan.
///
/// # Errors
/// As for [`draw`].
pub fn draw_guided(
    setting: &Setting,
    options: &Wishes,
    seed: u64,
    guide: &Guide,
) -> Result<(Plan, Vec<DrawnScene>), DrawError> {
    let mut setting = setting.clone();
    setting.connections.extend(guide.connections.iter().cloned());
    draw_with(&setting, options, seed, Some(guide))
}

/// The shortest run in which a real system has a scene for each requested fault, us.
pub fn scenes_need_us(setting: &Setting, options: &Wishes) -> Option<u64> {
    let (mut allowed_faults, requested) = targets::choose(setting, options).ok()?;
    let scaled_patience_us = setting.patience_us?;

    // Upgrades need no scene.
    allowed_faults.retain(|allowed| allowed.fault.class != VERSION);
    if allowed_faults.is_empty() {
        return None;
    }
    let scenes = requested.iter().filter(|name| allowed_faults.iter().any(|allowed| allowed.name == **name));
    // `SCENE_MAX` is in percent of the patience. As in the scenes themselves, one percent is at least 10 us.
    Some((scaled_patience_us / 100).max(10).saturating_mul(SCENE_MAX * scenes.count().max(1) as u64))
}

fn draw_with(
    setting: &Setting,
    options: &Wishes,
    seed: u64,
    guide: Option<&Guide>,
) -> Result<(Plan, Vec<DrawnScene>), DrawError> {
    let workload = selection::workload(&options.workload, setting)?;
    check_size(setting, options)?;
    let (allowed_faults, requested) = targets::choose(setting, options)?;

    // Upgrades are added to a plan that is complete without them.
    let (upgrades, allowed_faults): (Vec<AllowedFault>, _) =
        allowed_faults.into_iter().partition(|allowed| allowed.fault.class == VERSION);
    let (requested_upgrades, requested): (Vec<String>, _) =
        requested.into_iter().partition(|name| upgrades.iter().any(|allowed| allowed.name == *name));

    let roles = setting.by_role();
    let mut builder =
        PlanBuilder { guide, ..PlanBuilder::new((setting, &roles), options, workload, allowed_faults, seed) };
    if guide.is_none() {
        builder.plan.requested = requested;
    }

    // Requests are drawn for `plan.nodes`, so narrow that to the nodes that serve clients meanwhile. Single-value
    // consensus gets competing first proposals.
    builder.plan.nodes = setting.serving_nodes();
    builder.draw_operations(workload.pattern);
    builder.plan.nodes.clone_from(&setting.nodes);
    if builder.setting.decides_one_value() {
        builder.draw_competing_proposals();
    }

    builder.add_base_latency();
    builder.draw_faults();
    // Fit the requests and the run's settings to the faults, for example by redirecting requests from dead nodes.
    builder.finish();

    builder.draw_upgrades(&upgrades);
    builder.plan.requested.extend(requested_upgrades);
    if !upgrades.is_empty() {
        builder.sort();
    }
    Ok((builder.plan, builder.drawn_scenes))
}

/// A plan without requests and faults.
fn empty_plan(setting: &Setting, options: &Wishes, workload: &Workload, seed: u64) -> Plan {
    Plan {
        format: FORMAT,
        algorithm: setting.algorithm.clone(),
        over: setting.over.clone(),
        fanout: setting.fanout,
        http: setting.http,
        clients_max: clients_max(workload.pattern, setting, options),
        overdue_us: (workload.pattern == Pattern::Contended).then_some(OVERDUE_US),
        workload: options.workload.clone(),
        seed,
        nodes: setting.nodes.clone(),
        length_us: options.length_us,
        beyond_model: options.beyond_model,
        ..Plan::default()
    }
}

/// The random generator for a seed. Each algorithm has its own plans. Real systems share theirs, so that another path,
/// variant or version is a fair control.
fn generator(setting: &Setting, seed: u64) -> Generator {
    // `over` is the protocol layer below the algorithm, such as `best-effort`.
    let names = if setting.is_real() { [""; 2] } else { [&*setting.algorithm, setting.over.as_deref().unwrap_or("")] };
    Generator::new(mix(seed, &names.map(|name| of_bytes(name.as_bytes()))))
}

/// The number of requests at the steady rate: at least one, unless none are wanted.
fn steady_request_count(options: &Wishes) -> u64 {
    if let Some(requests) = options.requests {
        return requests;
    }
    if options.rate == 0 || options.length_us == 0 {
        return 0;
    }
    let count = u128::from(options.length_us) * u128::from(options.rate) / 1_000_000;
    u64::try_from(count).unwrap_or(u64::MAX).max(1)
}

/// The limit on open requests. Workloads whose clients contend for one object get only a few, unless a
/// real system needs more to reach its rate.
fn clients_max(pattern: Pattern, setting: &Setting, options: &Wishes) -> Option<u32> {
    let few = u32::try_from(CLIENTS_PER_NODE * setting.serving_nodes().len()).unwrap_or(u32::MAX);
    let for_rate = if setting.is_real() { (options.rate / RATE_PER_CLIENT).min(CLIENTS_MAX) } else { 0 };
    (pattern == Pattern::Contended).then_some(few.max(for_rate))
}

/// Whether no adapter gets requests, so that only the user's own tests and programs make the load.
fn has_no_requests(workload: &Workload, setting: &Setting) -> bool {
    // With `Ask::Own`, clients send the requests that the description defines, which are in `setting.requests`.
    workload.requests.is_empty() && setting.main_request == Ask::Own && setting.requests.is_empty()
}

fn check_size(setting: &Setting, options: &Wishes) -> Result<(), DrawError> {
    if setting.nodes.is_empty() {
        return Err(DrawError("a plan needs at least one node".to_owned()));
    }
    if options.length_us > TIME_MAX_US {
        return Err(DrawError("a run can last at most a year".to_owned()));
    }
    let count = steady_request_count(options);
    if count > OPERATIONS_MAX {
        let what = format!("{count} broadcasts exceed the limit of {OPERATIONS_MAX} per plan");
        return Err(DrawError(format!("{what}; use a lower rate or a shorter run")));
    }
    Ok(())
}

impl<'a> PlanBuilder<'a> {
    fn new(
        (setting, roles): (&'a Setting, &'a [Setting]),
        options: &'a Wishes,
        workload: &'static Workload,
        allowed_faults: Vec<AllowedFault>,
        seed: u64,
    ) -> Self {
        Self {
            setting,
            options,
            workload,
            rng: generator(setting, seed),
            plan: empty_plan(setting, options, workload, seed),
            fault_kinds: targets::distinct_kinds(allowed_faults.iter()),
            allowed_faults,
            roles,
            role_victims: vec![Victims::default(); roles.len()],
            link_peers: None,
            actions: selection::actions(setting, options),
            scaled_patience_us: setting.patience_us.unwrap_or_default(),
            victims: Victims::default(),
            steady_count: 0,
            burst_size: 1,
            request_count: 0,
            link_count: 0,
            guide: None,
            deferred: DeferredChanges::default(),
            drawn_scenes: Vec::new(),
        }
    }

    fn has_no_requests(&self) -> bool {
        has_no_requests(self.workload, self.setting)
    }

    fn any_node(&mut self) -> String {
        let at = self.rng.random_range(0..self.plan.nodes.len());
        self.plan.nodes[at].clone()
    }

    /// The node that stands for the leader: the first one. Either it always leads, or the run renames the nodes at the
    /// beginning of a scene so that it does.
    fn presumed_leader(&self) -> &str {
        &self.plan.nodes[0]
    }

    fn timeline(&self) -> Timeline<'_> {
        Timeline { setting: self.setting, plan: &self.plan, victims: &self.victims }
    }

    fn sort(&mut self) {
        self.plan.faults.sort_by_key(|fault| (due_us(&fault.when), fault.id));
        self.plan.operations.sort_by_key(|operation| (due_us(&operation.when), operation.number));
    }

    /// Whether the user and the model allow the fault with this name.
    fn allows_fault(&self, name: &str) -> bool {
        self.fault_kinds.iter().any(|fault| fault.name == name)
    }

    /// Adds a request of the workload, whatever its kind, and returns its number. In the payment workload the first
    /// node is the server, so one of its clients gets the request instead.
    fn add_workload_request(&mut self, node: &str, when: When) -> u64 {
        self.request_count += 1;
        let is_payment_server = self.setting.main_request == Ask::Charge && node == self.plan.nodes[0];
        let node = if is_payment_server { self.any_client() } else { node.to_owned() };
        let (ask, key) = self.draw_request(self.request_count);
        let operation = Operation { when, node, ask, number: self.request_count, key };
        self.plan.operations.push(operation);
        self.request_count
    }

    /// Adds a fault that lasts this long, unless it ends by itself or never.
    fn add_timed_fault(&mut self, when: When, lasts_us: u64, fault: Kind) -> u32 {
        // A crash counts as instant, but its length is the time until the restart.
        let for_us =
            if fault.is_instant() && !fault.is_crash() { None } else { self.fault_length_us(&fault, lasts_us) };
        self.add_fault(when, for_us, fault)
    }

    fn next_id(&self) -> u32 {
        1 + self.plan.faults.iter().map(|fault| fault.id).max().unwrap_or(0)
    }

    /// Adds a fault that is not limited to a part of the cluster (`on`), and returns its id.
    fn add_fault(&mut self, when: When, for_us: Option<u64>, fault: Kind) -> u32 {
        let id = self.next_id();
        self.link_count += fault.links().len();
        self.plan.faults.push(plan::Fault { id, when, for_us, on: None, fault });
        id
    }
}

/// When an entry is due, as a key for sorting. Entries that wait without a bound come last.
fn due_us(when: &When) -> u64 {
    when.earliest_us().unwrap_or(u64::MAX)
}

/// Whether a timed fault is in force at some moment of this time, us.
fn overlaps(fault: &plan::Fault, time: &Range<u64>) -> bool {
    let begin = due_us(&fault.when);
    // Without a length, an action takes an instant, and any other fault lasts until the end.
    let default_length_us = if matches!(fault.fault, Kind::Action { .. }) { 1 } else { u64::MAX };
    begin < time.end && time.start < begin.saturating_add(fault.for_us.unwrap_or(default_length_us))
}

#[cfg(test)]
pub(crate) mod tests;
