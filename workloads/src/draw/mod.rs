//! Drawing a plan: a pure function of (setting, wishes, seed).
//!
//! A quarter of the plans consist of scenes (`scenes/`), and so does every plan of a real system that is long enough for them.
//! At least half of the others follow templates: stories that are known to bring out a class of bugs ([`TEMPLATES`]). The rest are
//! random, with some kinds of fault switched off and the others weighted at random (swarm testing, Groce et al. 2012).
//! Whatever was asked for by name is in the plan, and finds live nodes and frames on their way. All arithmetic is in integers.
//!
//! Everybody who needs a plan draws it here: a run says how large and how long it is, a search varies that too ([`vary`]), and where time
//! is virtual crashes move into the middle of steps ([`to_points`]). A search also draws storms ([`draw_storm`]).

mod clients;
mod ending;
mod faults;
mod guide;
pub mod items;
mod maelstrom;
mod mutation;
mod pace;
mod random;
mod requested;
mod scenes;
mod storms;
mod templates;
mod variety;
mod victims;

use std::fmt;
use std::ops::Range;

use crate::chance::{mix, of_bytes};
use crate::faults::{FaultEntry, VERSION};
use crate::generator::Generator;
use crate::plan::{self, Ask, FORMAT, Kind, Operation, Plan, TIME_MAX_US, When};
use crate::setting::{Action, Setting};
use crate::workloads::{Pattern, Workload};
use random::log_uniform;
use requested::selection;
use requested::targets::Target;
use scenes::{SCENE_MAX, Scenery, Spent};

pub use crate::plan::Latency;
pub use crate::spelling::nearest;
pub use faults::crash_points::to_points;
pub use guide::{DrawnScene, Guide, Rate, Revisit, Spot, Stage};
pub use mutation::mutate;
pub use requested::selection::needs_peers;
pub use storms::{StormLimits, draw_storm};
pub use templates::{TEMPLATES, Template};
pub use variety::vary;

/// The number of clients per node where they contend for something.
const CLIENTS: usize = 2;
/// A real system gets one client for so many requests a second, up to so many.
const RATE_OF_CLIENT: u32 = 25;
const CLIENTS_MAX: u32 = 60;
/// A new client steps in for one that has waited this long, us. Otherwise two lost requests would silence a node for seconds.
const OVERDUE_US: u64 = 250_000;
/// A run goes on for at most so many times the patience, until each requested fault has had its effect.
const OVERTIME: u64 = 30;
/// Fewer requests than this are few.
const REQUESTS_FEW: u64 = 20;
/// Sets the choice of scenes apart from all other draws.
const SCENES: u64 = 0x53_43_45_4E_45_53;
/// The most broadcasts that are drawn for one plan.
pub const OPERATIONS_MAX: u64 = 10_000_000;

/// Where the faults of a plan without scenes come from.
#[derive(Clone, Copy)]
enum Source {
    LeadersInTurn,
    RotatingQuorums,
    CompetingCandidates,
    Broadcasts,
    Random,
}

/// Their odds where leaders are elected, and elsewhere.
const ODDS_WITH_ELECTIONS: [(Source, u32); 5] = [
    (Source::LeadersInTurn, 2),
    (Source::RotatingQuorums, 5),
    (Source::CompetingCandidates, 2),
    (Source::Broadcasts, 1),
    (Source::Random, 2),
];
const ODDS: [(Source, u32); 3] = [(Source::RotatingQuorums, 2), (Source::Broadcasts, 4), (Source::Random, 6)];

/// The user's wishes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Wishes {
    /// The workload's name.
    pub workload: String,
    /// Faults: names, classes, `none`, or `all` of the model.
    pub nemesis: Vec<String>,
    /// Length of the main phase, us.
    pub length_us: u64,
    /// Broadcasts a second, over all nodes, answers included.
    pub rate: u32,
    /// How many answers each chain of a `chat` has.
    pub chain_depth: u32,
    /// How many broadcasts each burst has.
    pub burst_size: u32,
    /// Whether faults outside the model are allowed.
    pub beyond_model: bool,
    /// Instead of lanes: one fault at a time, this long after the last, us.
    pub interval_us: Option<u64>,
    /// The delay of every frame on every link, us.
    pub latency_us: u64,
    /// How that varies from frame to frame.
    pub latency: Latency,
    /// The total number of requests, instead of a rate. `temblor test` sets it, and gets plans like Maelstrom's.
    pub requests: Option<u64>,
}

/// The defaults.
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
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DrawError(pub String);

impl fmt::Display for DrawError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for DrawError {}

/// A plan in the making.
struct Draft<'a> {
    setting: &'a Setting,
    wishes: &'a Wishes,
    workload: &'static Workload,
    chance: Generator,
    plan: Plan,
    /// The faults to choose from.
    faults: Vec<&'static FaultEntry>,
    /// What each of them may hit.
    targets: Vec<Target>,
    /// The setting of each role, and what is spent of its budget.
    roles: &'a [Setting],
    spent: Vec<Spent>,
    /// The nodes at the other end of the current scene's links, if they are not just those of its role.
    linked: Option<Vec<String>>,
    /// The actions to choose from.
    actions: Vec<Action>,
    /// The unit of time in scenes, us.
    pace_us: u64,
    /// Nodes that the plan kills, and when at the earliest, us.
    victims: Vec<(String, u64)>,
    /// The nodes of a real system whose files the plan damages.
    damaged: Vec<String>,
    /// How many broadcasts belong to the steady rate: the messages 1 to this one.
    steady: u64,
    /// This many of these belong together, and go to the same node: 1, or the size of a burst.
    unit: u64,
    /// How many broadcasts there are.
    broadcasts: u64,
    /// How many links all faults together name.
    links: usize,
    /// The wishes of a search.
    guide: Option<&'a Guide>,
    scenery: Scenery,
}

/// Generates a plan for the system in `setting`, with the workload and faults in `wishes`. The same arguments give the same plan.
pub fn draw(setting: &Setting, wishes: &Wishes, seed: u64) -> Result<Plan, DrawError> {
    Ok(draw_with(setting, wishes, seed, None)?.0)
}

/// Draws a plan for a search, and says which scenes it has. It requests no fault: the search as a whole has to have each.
///
/// # Errors
/// As for [`draw`].
pub fn draw_guided(
    setting: &Setting,
    wishes: &Wishes,
    seed: u64,
    guide: &Guide,
) -> Result<(Plan, Vec<DrawnScene>), DrawError> {
    draw_with(setting, wishes, seed, Some(guide))
}

/// The shortest run in which a real system has a scene for each requested fault, us.
pub fn scenes_need_us(setting: &Setting, wishes: &Wishes) -> Option<u64> {
    let (targets, requested) = selection::choose(setting, wishes).ok()?;
    let scenes =
        requested.iter().filter(|name| targets.iter().any(|of| of.name == **name && of.fault.class != VERSION));
    let pace_us = setting.patience_us.filter(|_| targets.iter().any(|of| of.fault.class != VERSION))?;
    Some((pace_us / 100).max(10).saturating_mul(SCENE_MAX * scenes.count().max(1) as u64))
}

fn draw_with(
    setting: &Setting,
    wishes: &Wishes,
    seed: u64,
    guide: Option<&Guide>,
) -> Result<(Plan, Vec<DrawnScene>), DrawError> {
    let workload = selection::workload(&wishes.workload, setting)?;
    check_size(setting, wishes)?;
    let (targets, requested) = selection::choose(setting, wishes)?;
    // Upgrades are added to a plan that is complete without them.
    let (upgrades, targets): (Vec<Target>, _) = targets.into_iter().partition(|target| target.fault.class == VERSION);
    let (of_upgrades, requested): (Vec<String>, _) =
        requested.into_iter().partition(|name| upgrades.iter().any(|target| target.name == *name));
    let (roles, requested) = (setting.by_role(), if guide.is_some() { Vec::new() } else { requested });
    let mut draft = Draft { guide, ..Draft::new((setting, &roles), wishes, workload, targets, seed) };
    draft.plan.requested = requested;
    draft.plan.nodes = setting.serving();
    draft.draw_operations(workload.pattern);
    draft.plan.nodes.clone_from(&setting.nodes);
    if draft.decides_once() {
        draft.draw_duel();
    }
    draft.slow_links();
    draft.draw_faults();
    draft.finish();
    draft.draw_upgrades(&upgrades);
    draft.plan.requested.extend(of_upgrades);
    if !upgrades.is_empty() {
        draft.sort();
    }
    Ok((draft.plan, draft.scenery.drawn))
}

/// A plan without requests and faults.
fn empty_plan(setting: &Setting, wishes: &Wishes, workload: &Workload, seed: u64) -> Plan {
    Plan {
        format: FORMAT,
        algorithm: setting.algorithm.clone(),
        over: setting.over.clone(),
        fanout: setting.fanout,
        http: setting.http,
        clients_max: clients_max(workload.pattern, setting, wishes),
        overdue_us: (workload.pattern == Pattern::Contended).then_some(OVERDUE_US),
        workload: wishes.workload.clone(),
        seed,
        nodes: setting.nodes.clone(),
        length_us: wishes.length_us,
        beyond_model: wishes.beyond_model,
        ..Plan::default()
    }
}

/// Each algorithm has its own plans. Real systems share theirs, so that another path, variant or version is a fair control.
fn generator(setting: &Setting, seed: u64) -> Generator {
    let names = if setting.is_real() { [""; 2] } else { [&*setting.algorithm, setting.over.as_deref().unwrap_or("")] };
    Generator::new(mix(seed, &names.map(|name| of_bytes(name.as_bytes()))))
}

fn chooses_scenes(seed: u64) -> bool {
    mix(seed, &[SCENES]).is_multiple_of(4)
}

/// How many broadcasts the steady rate makes: at least one, unless none are wanted.
fn steady(wishes: &Wishes) -> u64 {
    if let Some(requests) = wishes.requests {
        return requests;
    }
    let (length, rate) = (u128::from(wishes.length_us), u128::from(wishes.rate));
    let count = u64::try_from(length * rate / 1_000_000).unwrap_or(u64::MAX);
    count.max(u64::from(wishes.rate > 0 && wishes.length_us > 0))
}

/// If an object is judged by concurrent requests, there are only as many clients as a person could follow, unless a real
/// system needs more to reach its rate.
fn clients_max(pattern: Pattern, setting: &Setting, wishes: &Wishes) -> Option<u32> {
    let few = u32::try_from(CLIENTS * setting.serving().len()).unwrap_or(u32::MAX);
    let for_rate = if setting.is_real() { (wishes.rate / RATE_OF_CLIENT).min(CLIENTS_MAX) } else { 0 };
    (pattern == Pattern::Contended).then_some(few.max(for_rate))
}

fn check_size(setting: &Setting, wishes: &Wishes) -> Result<(), DrawError> {
    if setting.nodes.is_empty() {
        return Err(DrawError("a plan needs at least one node".to_owned()));
    }
    if wishes.length_us > TIME_MAX_US {
        return Err(DrawError("a run can last at most a year".to_owned()));
    }
    let count = steady(wishes);
    if count > OPERATIONS_MAX {
        let what = format!("{count} broadcasts exceed the limit of {OPERATIONS_MAX} per plan");
        return Err(DrawError(format!("{what}; use a lower rate or a shorter run")));
    }
    Ok(())
}

impl<'a> Draft<'a> {
    fn new(
        (setting, roles): (&'a Setting, &'a [Setting]),
        wishes: &'a Wishes,
        workload: &'static Workload,
        targets: Vec<Target>,
        seed: u64,
    ) -> Self {
        Self {
            setting,
            wishes,
            workload,
            chance: generator(setting, seed),
            plan: empty_plan(setting, wishes, workload, seed),
            faults: selection::faults_of(targets.iter()),
            targets,
            roles,
            spent: vec![Spent::default(); roles.len()],
            linked: None,
            actions: selection::actions(setting, wishes),
            pace_us: setting.patience_us.unwrap_or_default(),
            victims: Vec::new(),
            damaged: Vec::new(),
            steady: 0,
            unit: 1,
            broadcasts: 0,
            links: 0,
            guide: None,
            scenery: Scenery::default(),
        }
    }

    /// Fits the requests and the surroundings to the faults.
    fn finish(&mut self) {
        if !self.damaged.is_empty() || self.plan.faults.iter().any(|fault| fault.fault.changes_members()) {
            // A damaged node may stay down, and the others have to be a majority without it, or without one that leaves.
            self.plan.faulty.clear();
        }
        // Of two nodes, some stories leave no link to cut.
        let cuts = |kind: &Kind| !matches!(kind, Kind::Partition { cut, around_leader: None, .. } if cut.is_empty());
        self.plan.faults.retain(|fault| cuts(&fault.fault));
        self.maybe_add_long_holders();
        self.empty_quiet_times();
        self.spare_the_dead();
        self.sort();
        // Scenes have requests of their own.
        if self.plan.scenes.is_empty() && !self.plan.surroundings.from_first_start {
            self.aim();
        }
        self.shape_data();
        self.finish_scenes();
        self.add_details();
    }

    /// Adds the surroundings, and the bodies of the requests.
    fn add_details(&mut self) {
        let setting = self.setting;
        self.surround();
        self.plan.surroundings.lease_ms = setting.features.lease_ms.filter(|_| setting.asks == Ask::Acquire);
        let goes_on = setting.is_real() && !self.plan.requested.is_empty() && !self.is_like_maelstrom();
        self.plan.surroundings.overtime_us = goes_on.then(|| OVERTIME.saturating_mul(self.patience_us()));
        let may_hide_losses =
            setting.asks == Ask::Enqueue || self.workload.storage.is_some_and(|storage| storage.has_overwrites());
        self.plan.surroundings.keeps_evidence = may_hide_losses && !self.is_like_maelstrom();
        self.maybe_postpone_dequeues();
        self.plan.surroundings.repeats_elements = setting.features.repeats_elements && setting.asks == Ask::Add;
        self.plan.surroundings.faulty_return = setting.is_real();
        self.add_tears();
        self.draw_disk();
        if self.has_no_requests() {
            // Tests make the load. The requests have only given the scenes their shape.
            self.plan.operations.clear();
            self.plan.sizes.clear();
        }
        if let Some(bodies) = self.workload.bodies {
            (bodies.draw)(&mut self.plan, setting, &mut self.chance);
        }
        self.send_to_adapters();
    }

    fn has_no_requests(&self) -> bool {
        self.workload.requests.is_empty() && self.setting.asks == Ask::Own && self.setting.features.requests.is_empty()
    }

    fn draw_faults(&mut self) {
        if self.has_targets() {
            return self.draw_scenes();
        }
        if let Some(interval_us) = self.wishes.interval_us {
            match self.is_like_maelstrom() {
                true => self.fill_varied_intervals(interval_us),
                false => self.fill_intervals(interval_us),
            }
            return self.add_what_was_requested();
        }
        if self.has_room_for_scenes() {
            return self.draw_scenes();
        }
        if self.decides_once() {
            self.disturb_duel();
        }
        if !(self.maybe_add_scenes() || self.maybe_add_stories() || self.decides_once() && self.one_in(2)) {
            self.fill_lanes();
        }
        self.draw_weather();
        self.add_what_was_requested();
        self.draw_ending();
    }

    /// May add scenes. They need a system that keeps working, not one that decides once.
    fn maybe_add_scenes(&mut self) -> bool {
        chooses_scenes(self.plan.seed)
            && !self.setting.is_real()
            && !self.decides_once()
            && !self.is_like_maelstrom()
            && self.add_scenes()
    }

    /// May add stories: where leaders are elected, mostly how they follow each other.
    fn maybe_add_stories(&mut self) -> bool {
        match self.by_odds(if self.elects() { &ODDS_WITH_ELECTIONS } else { &ODDS }) {
            Some(Source::LeadersInTurn) => self.add_in_turn() || self.add_regimes(),
            Some(Source::RotatingQuorums) if self.elects() || self.recovers() => self.add_regimes(),
            Some(Source::CompetingCandidates) => self.add_rivals(),
            // The stories of broadcasts are over before a real system notices them.
            Some(Source::RotatingQuorums | Source::Broadcasts) if self.elects() || !self.setting.is_real() => {
                self.add_stories()
            }
            _ => false,
        }
    }

    fn sort(&mut self) {
        self.plan.faults.sort_by_key(|fault| (due_us(&fault.when), fault.id));
        self.plan.operations.sort_by_key(|operation| (due_us(&operation.when), operation.number));
    }

    fn has(&self, name: &str) -> bool {
        self.faults.iter().any(|fault| fault.name == name)
    }

    /// Whether a pause of this node falls into this time, us.
    fn is_paused(&self, node: &str, time: Range<u64>) -> bool {
        let hits = |kind: &Kind| match kind {
            Kind::Pause { node: paused } | Kind::Stutter { node: paused, .. } => paused == node,
            _ => false,
        };
        self.plan.faults.iter().any(|fault| hits(&fault.fault) && overlaps(fault, &time))
    }

    /// One more request; its number is the next one. A server is asked by one of its clients.
    fn broadcast(&mut self, node: &str, when: When) -> u64 {
        self.broadcasts += 1;
        let serves = self.setting.asks == Ask::Charge && node == self.plan.nodes[0];
        let node = if serves { self.any_client() } else { node.to_owned() };
        let (ask, key) = self.draw_ask(self.broadcasts);
        let operation = Operation { when, node, ask, number: self.broadcasts, key };
        self.plan.operations.push(operation);
        self.broadcasts
    }

    /// Adds a fault that lasts this long, unless it ends by itself or never.
    fn add_for(&mut self, when: When, lasts_us: u64, fault: Kind) -> u32 {
        let for_us = if fault.is_instant() && !fault.ends_lives() { None } else { self.down_us(&fault, lasts_us) };
        self.add(when, for_us, fault)
    }

    fn next_id(&self) -> u32 {
        1 + self.plan.faults.iter().map(|fault| fault.id).max().unwrap_or(0)
    }

    fn add(&mut self, when: When, for_us: Option<u64>, fault: Kind) -> u32 {
        let id = self.next_id();
        self.links += fault.links().len();
        self.plan.faults.push(plan::Fault { id, when, for_us, on: None, fault });
        id
    }
}

/// A place in time for sorting: entries that wait without a bound come last.
fn due_us(when: &When) -> u64 {
    when.earliest_us().unwrap_or(u64::MAX)
}

/// Whether a timed fault is in force at some moment of this time, us.
fn overlaps(fault: &plan::Fault, time: &Range<u64>) -> bool {
    let (begin, open_us) = (due_us(&fault.when), if matches!(fault.fault, Kind::Action { .. }) { 1 } else { u64::MAX });
    begin < time.end && time.start < begin.saturating_add(fault.for_us.unwrap_or(open_us))
}

#[cfg(test)]
pub(crate) mod tests;
