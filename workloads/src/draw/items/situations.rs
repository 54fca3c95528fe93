//! The *situations* in which a search tests a node, the *victim*, and how a plan brings each about.
//!
//! A situation is a state, such as being elected, after a *prelude*, such as many writes. A *recording* plays it
//! without a fault, to show the victim's *steps* (disk calls, log lines and events). An *injection* plays it again with
//! one fault at one step. A plan may chain several of these as *episodes*.
//!
//! Within the victim's *role* (kind of node), the first node stands for the leader. A plan's *scenes* are the points at
//! which it waits: until nodes have `Served` a write, have `Answered` all requests, or a `Fault` has struck. The
//! *patience* is how long a node must be silent before the others react. An *action* is an operator's command.
//!
//! The entry point is `play`. It calls `prepare`, arms the fault, calls `enter`, and lets `end` write the rest. Nothing
//! runs here; these methods of `Script` only add entries to the plan:
//!
//! - `send(nodes, count, within_us, are_writes)` adds requests, at the workload's rate if `within_us` is `None`.
//! - `wait(condition, fault)` waits for the condition, or until that fault strikes.
//! - `wait_for(conditions, us)` waits for at most that long, and for the whole time if there are no conditions.
//! - `wait_until_it_works(true)` waits for the system, and then lets the first node's name stand for the leader.
//! - `isolate_only(nodes)` takes just these nodes away. The rest are `present`, or `others` without the victim.
//! - `add(when, aim, kind)` adds a fault until `lift`. An *aim* narrows it, for example to one process.

use std::ops::Range;

use super::ItemPlanner;
use super::injection::Injection;
use super::script::{ABSENCE, Script};
use crate::draw::scenes::moments::next;
use crate::plan::{Ask, Condition, Kind, LEADER, PartitionMode, STARTS, SceneCheck, When};
use crate::setting::{Action, Role};

/// So many writes are a few.
pub(super) const FEW: u64 = 4;
/// So many requests come before everything else.
const OPENING: u64 = 12;
/// How long a node's work may go on after it has served again, and the same for a long prelude, in percent of the
/// patience.
const LINGER: u64 = 100;
const LONG: u64 = 1_000;
/// How long a node may take to write its latest changes in the background, in percent of the patience.
const FLUSH: u64 = 30;
/// The wait for an event ends when its fault is lifted, so this bound is never reached, us.
const FOR_EVER_US: u64 = 3_600_000_000;

/// What the victim goes through.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum State {
    Follows,
    Leads,
    /// The victim follows while a minority lags, so the leader relies on its copy.
    BacksUp,
    IsElected,
    Votes,
    Recovers,
    /// The victim lags, and there is no quorum without it.
    IsNeeded,
    IsFarBehind,
    /// The victim has led, and has writes that nobody else got.
    IsDeposed,
    Joins,
    Leaves,
    Acts(Action),
    FirstStart,
}

/// What happens before, or while the victim is away.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Prelude {
    /// The writes beyond a few.
    pub writes: u64,
    /// Whether the others restart, and forget what they kept in memory.
    pub restarts: bool,
    /// Whether all actions run.
    pub actions: bool,
    /// Whether values are large, and timers get the time to expire.
    pub is_long: bool,
    /// Whether the writes go on during the situation.
    pub is_busy: bool,
    /// Whether a minority misses the writes, so that the checks after the fault depend on the victim's copy.
    pub peer_lags: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Situation {
    /// The position of the victim's role.
    pub role: usize,
    pub state: State,
    pub prelude: Prelude,
}

impl Situation {
    pub fn plain(role: usize, state: State) -> Self {
        Self { role, state, prelude: Prelude::default() }
    }

    /// Whether the victim leads at the beginning.
    pub fn is_of_leader(&self) -> bool {
        matches!(
            &self.state,
            State::Leads | State::IsDeposed | State::FirstStart | State::Acts(Action { on: Role::Leader, .. })
        )
    }

    /// The victim among the nodes of its role, whose first one stands for the leader.
    pub fn victim(&self, nodes: &[String]) -> String {
        nodes[if self.is_of_leader() { 0 } else { nodes.len() - 1 }].clone()
    }

    /// Whether the situation begins with a start of the victim.
    pub fn is_start(&self) -> bool {
        matches!(self.state, State::Recovers | State::Joins | State::FirstStart)
    }

    /// Whether the victim starts or runs an action, which random plans seldom interrupt.
    pub fn is_rare_work(&self) -> bool {
        self.is_start() || matches!(self.state, State::Acts(_))
    }

    /// Whether the victim's files may be damaged afterwards. A majority without it has to have every write.
    pub fn allows_damage(&self) -> bool {
        let is_needed = matches!(self.state, State::BacksUp | State::IsElected | State::Votes | State::IsNeeded);
        !is_needed && !self.prelude.peer_lags && !matches!(self.state, State::Leaves | State::FirstStart)
    }

    /// An event of the victim without which the situation has not come about.
    pub fn proof(&self) -> Option<&'static str> {
        (self.state == State::IsElected).then_some(LEADER)
    }

    /// The name of the situation, such as `db: is far behind (250 writes, restarts)`.
    pub fn name(&self, planner: &ItemPlanner) -> String {
        let role = &planner.roles[self.role];
        let state = match &self.state {
            State::Follows if role.leader && role.nodes.len() > 1 => "follows",
            State::Follows if planner.has_client_at(self.role) => "runs",
            State::Follows => "serves",
            State::Leads => "leads",
            State::BacksUp => "has writes that a peer lacks",
            State::IsElected => "is elected",
            State::Votes => "votes",
            State::Recovers => "recovers",
            State::IsNeeded => "is needed for a quorum",
            State::IsFarBehind => "is far behind",
            State::IsDeposed => "was deposed",
            State::Joins => "joins",
            State::Leaves => "leaves",
            State::Acts(action) => &format!("runs {}", action.name),
            State::FirstStart => "starts for the first time",
        };

        let prefix = match role.features.roles.first() {
            Some(role) if planner.setting.has_roles() => format!("{}: ", role.name),
            _ => String::new(),
        };
        let prelude = self.prelude.name_suffix(planner);
        format!("{prefix}{state}{prelude}")
    }
}

impl Prelude {
    /// The end of a situation's name, such as ` (250 writes, restarts)`. Empty for the default prelude.
    fn name_suffix(self, planner: &ItemPlanner) -> String {
        // Without requests, the programs' own load goes on for as long as the writes would take.
        let writes = match planner.has_only_logs() {
            true => format!("{} s of load", self.writes.div_ceil(planner.wishes.rate.into())),
            false => format!("{} writes", self.writes),
        };
        let parts = [
            (self.writes > 0, writes.as_str()),
            (self.is_long, "long"),
            (self.actions, "actions"),
            (self.restarts, "restarts"),
            (self.is_busy, "busy"),
            (self.peer_lags, "a peer lags"),
        ];
        let text = Vec::from_iter(parts.into_iter().filter(|(applies, _)| *applies).map(|(_, part)| part)).join(", ");
        if text.is_empty() { text } else { format!(" ({text})") }
    }
}

// A script's `draft` has the plan so far, the allowed faults and actions, and the `setting` (the properties) of the
// victim's role. `planner.setting` describes the whole system. `now_us` is the time of the next entry.
impl Script<'_> {
    /// Whether the system, with the faults that the user allows, can have the situation.
    pub fn is_possible(&self) -> bool {
        let Situation { state, prelude, .. } = self.situation;
        let nodes = self.nodes().len();
        let has_leader = self.draft.setting.leader;
        // `isolation`, `crash` and `allowed` each return a suitable fault, if the user allows one.
        let can_isolate = self.isolation().is_some();

        let has_peers = self.has_peers();

        let has_state = match state {
            State::BacksUp | State::Votes | State::IsNeeded if !has_peers => false,
            State::Follows => true,
            // The first node leads either by election or as a fixed primary.
            State::Leads => (has_leader || !self.has_failover()) && nodes > 1,
            State::BacksUp => nodes > 2 && can_isolate,
            State::IsElected | State::Votes => has_leader && nodes > 2 && can_isolate && self.has_failover(),
            State::IsDeposed => has_leader && nodes > 1 && can_isolate && self.has_failover(),
            State::IsFarBehind | State::IsNeeded => nodes > 1 && can_isolate,
            // The crash must hit the whole node, not just one of its processes.
            State::Recovers => self.crash().is_some_and(|target| target.aim.is_none_or(|aim| aim.process.is_none())),
            State::Joins => self.allowed(&["join", "replace"]).is_some(),
            State::Leaves => self.allowed(&["leave"]).is_some(),
            State::Acts(action) => self.draft.actions.contains(action),
            State::FirstStart => {
                // Faults must be allowed during the first start, and one of them must kill nodes.
                self.planner.has_first_start && self.draft.faults.iter().any(|fault| fault.ends_lives())
            }
        };

        // Long preludes are for the thresholds of a store, which only requests or tests can reach.
        let is_client = self.planner.has_client_at(self.situation.role);
        let is_reachable = prelude.is_short() || !is_client && !self.planner.has_only_logs();

        // Restarting all other nodes needs a fault model that does not limit how many may crash.
        has_state
            && is_reachable
            && (has_peers || !prelude.peer_lags && !prelude.restarts)
            && (!prelude.is_busy || !self.planner.has_only_logs())
            && (!prelude.peer_lags || nodes > 2 && can_isolate)
            && (!prelude.restarts || self.crash().is_some() && !self.draft.limits_crashes())
            && (!prelude.actions || self.draft.actions.iter().any(|action| action.on == Role::Any))
    }

    /// Whether the nodes of the victim's role may depend on each other, unlike the clients of a server.
    pub fn has_peers(&self) -> bool {
        let setting = &self.planner.setting;
        let role = &setting.features.roles[self.situation.role];
        !self.planner.has_client_at(self.situation.role) || setting.talk(role, role)
    }

    /// Whether the other nodes have to serve while the first one is away. Only the main role (0) can have a fixed
    /// primary, without which nothing is served.
    pub fn has_failover(&self) -> bool {
        self.situation.role > 0 || !self.planner.setting.features.fixed_primary
    }

    /// The largest minority that has neither the first node nor the last one.
    pub fn minority(&self) -> Vec<String> {
        self.nodes().iter().skip(1).take((self.nodes().len() - 1) / 2).cloned().collect()
    }

    /// A minority with the first node. It is as large as [`Self::minority`], and disjoint from it.
    pub fn first_minority(&self) -> Vec<String> {
        let minority = self.minority();
        self.nodes().iter().filter(|node| !minority.contains(node)).take(minority.len()).cloned().collect()
    }

    /// The next such event of the victim.
    pub fn at(&self, event: &str) -> When {
        next(event, Some(&self.victim), self.now_us..self.now_us + FOR_EVER_US)
    }

    /// The moment from which the victim's calls count.
    pub fn at_first_call(&self) -> When {
        if self.counts_from_start { self.at(STARTS) } else { self.now() }
    }

    /// Writes the plan of a recording, or of this fault. Returns the ids of the faults that must take effect for the
    /// run to count, and the positions of the situation's scenes.
    pub fn play(&mut self, injection: Option<&Injection>) -> (Vec<u32>, Range<usize>) {
        let down = self.prepare();

        // A victim that a kill keeps away enters its situation with a start, too.
        let is_killed =
            self.isolation().is_some_and(|target| target.fault.ends_lives()) && !self.present().contains(&self.victim);
        self.counts_from_start = self.situation.is_start() || is_killed;

        // Arm the fault before the situation begins. Most faults cut the following waits short when they strike.
        let first = self.draft.plan.scenes.len();
        let mut fault = injection.and_then(|injection| self.arm(injection));
        let awaited = if injection.is_some_and(Injection::ends_the_wait) { fault } else { None };
        let cause = self.enter(down, awaited);

        // Give the victim's background work some time, unless the fault is due right at the end of the situation.
        let is_long = self.situation.prelude.is_long && matches!(self.situation.state, State::Follows | State::Leads);
        let is_at_end = injection.is_some_and(Injection::is_at_end);
        let linger_us = self.draft.percent(if is_long { LONG } else { LINGER });
        self.wait_for(Vec::from_iter(awaited.map(Condition::Fault)), if is_at_end { 0 } else { linger_us });
        let scenes = first..self.draft.plan.scenes.len();

        if is_at_end && let Some(injection) = injection {
            let id = self.inject(injection);
            self.wait(Condition::Fault(id), None);
            fault = Some(id);
        }
        self.end(injection.zip(fault));

        // A fault that hits a step proves the situation. Without a fault, the situation's cause needs an effect
        // instead. So does an action or a change of members before a fault at its end, since no step shows that it took
        // place.
        let is_command = matches!(self.situation.state, State::Acts(_) | State::Joins | State::Leaves);
        let needs_cause = fault.is_none() || is_at_end && is_command;
        let mut required = Vec::from_iter(fault);
        if needs_cause {
            required.extend(cause);
        }
        (required, scenes)
    }

    /// Waits for the system, and gives it some data.
    pub fn open(&mut self) {
        self.wait_until_it_works(self.situation.state != State::FirstStart);
        if self.episode == 0 {
            // In a workload with leases, clients of the other nodes take locks, and renew them until all faults end.
            self.hold_locks();
        } else {
            // The run goes on only if the replicas have recovered from the previous episode.
            self.draft.plan.scenes.last_mut().expect("one has begun").check = Some(SceneCheck::Recovered);
            // Restart all nodes if the victim is to miss many writes: a leader that has just repaired a peer often
            // keeps its log for a while.
            if self.situation.needs_fresh_nodes() {
                for node in self.nodes() {
                    self.restart(node);
                }
                self.wait_until_it_works(true);
            }
        }

        let count = OPENING.min(u64::from(self.draft.options.rate) / 2).max(FEW);
        self.send(self.nodes(), count, None, false);
        self.send_each_kind();
        self.wait(Condition::Answered(self.nodes().to_vec()), None);
    }

    /// Everything before the situation. Returns the fault that keeps the victim down, if there is one.
    fn prepare(&mut self) -> Option<u32> {
        let state = &self.situation.state;
        let victim = [self.victim.clone()];
        let leader = &self.nodes()[..1];
        if *state == State::FirstStart {
            self.draft.plan.surroundings.from_first_start = true;
            return None;
        }
        self.open();

        // Take away the nodes that have to miss the prelude's writes.
        match state {
            State::Follows | State::Leads => return None,
            State::BacksUp | State::IsElected => self.isolate_only(&self.minority()),
            State::Votes | State::IsNeeded | State::IsFarBehind => self.isolate_only(&victim),
            State::IsDeposed => {
                // The cut is silent, because the victim must not notice it before it has accepted the writes.
                self.isolate(&victim, PartitionMode::Drop);
                // Send the writes just after the cut has begun.
                self.now_us += 2_000;
                self.send(&victim, 2 * FEW, None, true);
                self.wait(Condition::Served(self.others()), None);
            }
            _ if self.situation.prelude.peer_lags => {
                // `copies` returns two disjoint minorities without the victim.
                let (_up_to_date, lagging) = self.copies();
                self.isolate_only(&lagging);
            }
            _ => {}
        }
        self.play_prelude(&if *state == State::IsDeposed { self.others() } else { leader.to_vec() });

        // Some states need one more step: the loss of the quorum, a delete for the action to meet, or the crash.
        match state {
            State::IsNeeded => {
                self.isolate(&self.minority(), PartitionMode::Reset);
                // Wait until the other nodes have given the minority up.
                self.wait_for(Vec::new(), self.draft.percent(ABSENCE));
            }
            State::Acts(_) => {
                self.delete();
                // Background writes of the prelude would shift the count of the action's calls.
                self.wait_for(Vec::new(), self.draft.percent(FLUSH));
            }
            State::Recovers => {
                let target = self.allowed(&["kill"])?;
                let id = self.add(self.now(), target.aim, Kind::Kill { node: self.victim.clone() });
                self.wait(Condition::Fault(id), None);
                return Some(id);
            }
            _ => {}
        }
        None
    }

    fn send_prelude(&mut self, nodes: &[String]) {
        let Prelude { writes, is_long, .. } = self.situation.prelude;
        let begin_us = self.now_us;
        self.send(nodes, writes.max(FEW), None, true);
        if is_long && self.draft.setting.features.large_values {
            // The writes in this time get large values when the plan is finished.
            self.draft.scenery.large.push(begin_us..self.now_us);
        }
    }

    fn play_prelude(&mut self, writers: &[String]) {
        let Prelude { writes, restarts, actions, is_long, .. } = self.situation.prelude;
        // Transactions and locks would only conflict with each other in a burst.
        if writes > 0 && !is_long && [Ask::Write, Ask::Add, Ask::Put].contains(&self.draft.setting.asks) {
            self.write_in_burst(writers, writes);
        } else {
            self.send_prelude(writers);
            self.wait(Condition::Answered(writers.to_vec()), None);
        }

        if is_long {
            self.wait_for(Vec::new(), self.draft.percent(LONG));
        }
        if actions {
            self.run_all_actions();
        }
        if restarts {
            for node in self.others() {
                self.restart(&node);
            }
            self.wait(Condition::Ready, None);
        }
        if restarts || actions {
            self.wait(Condition::Served(self.present()), None);
        }
    }

    /// Runs each action that suits any node on all present nodes at once, one action after another.
    fn run_all_actions(&mut self) {
        for action in self.draft.actions.clone().iter().filter(|action| action.on == Role::Any) {
            let ids = Vec::from_iter(self.present().iter().map(|node| self.act(&action.name, node)));
            for id in ids {
                self.wait(Condition::Fault(id), None);
            }
        }
    }

    /// Brings the situation about, and waits until it is over or the fault `awaited` has struck. `down` is the fault
    /// that keeps the victim down. Returns the fault that causes the situation.
    fn enter(&mut self, down: Option<u32>, awaited: Option<u32>) -> Option<u32> {
        let node = self.victim.clone();
        let leader = &self.nodes()[..1];
        let served = Condition::Served(vec![node.clone()]);
        // The first of the faults that now keep nodes away.
        let absence = self.absences.first().map(|absence| absence.fault_id);

        let (end, cause) = match &self.situation.state {
            State::Follows | State::Leads | State::BacksUp => {
                // Without a leader, a node may hear nothing of the writes of others.
                let writers = if self.draft.setting.leader { leader.to_vec() } else { self.present() };
                self.send_prelude(&writers);
                (Condition::Answered(writers), absence)
            }
            State::IsElected | State::Votes => {
                // The leader goes and the lagging nodes return. The victim wins if it has the writes, or else votes.
                self.isolate_only(&self.first_minority());
                (Condition::Served(self.present()), absence)
            }
            State::IsNeeded => {
                self.isolate_only(&self.minority());
                (Condition::Served(self.present()), absence)
            }
            State::IsFarBehind | State::IsDeposed => {
                self.isolate_only(&[]);
                (served, absence)
            }
            State::Recovers => {
                match down {
                    Some(id) => self.lift(id),
                    None => self.restart(&node),
                }
                self.wait(Condition::Ready, awaited);
                (served, down)
            }
            State::FirstStart => (Condition::Ready, None),
            state @ (State::Joins | State::Leaves | State::Acts(_)) => {
                let id = match state {
                    State::Acts(action) => self.act(&action.name, &node),
                    State::Leaves => self.add(self.now(), None, Kind::Leave { node }),
                    _ if self.allowed(&["join"]).is_some() => self.add(self.now(), None, Kind::Join { node }),
                    _ => self.add(self.now(), None, Kind::Replace { node }),
                };
                (Condition::Fault(id), Some(id))
            }
        };

        if self.situation.prelude.is_busy {
            self.overwrite(leader, self.situation.prelude.writes);
        }
        self.wait(end, awaited);

        // A node may pass writes on before it has caught up, but can't answer a read.
        if matches!(self.situation.state, State::IsFarBehind | State::IsDeposed) {
            // Read key 0 at the victim.
            self.draft.add_request(self.now(), self.victim.clone(), self.draft.read(), 0);
            self.wait(Condition::Answered(vec![self.victim.clone()]), awaited);
        }
        cause
    }
}
