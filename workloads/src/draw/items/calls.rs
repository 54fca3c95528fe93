//! The items of remote calls. One recording sends requests one at a time, or runs the tests once; each item repeats that with one fault.

use std::ops::Range;

use serde::{Deserialize, Serialize};

use super::script::Script;
use super::situations::{Situation, State};
use super::{Item, ItemPlanner, Recordings, Step, Task};
use crate::chance::mix;
use crate::faults::{Call, Effect, Hold, Response};
use crate::plan::{Condition, Kind, Link, Plan};
use crate::setting::Crashes;

/// The situations of the two recordings, and what their steps begin with.
const SITUATION: &str = "makes calls";
const FIRST_SITUATION: &str = "handles its first request";
const PREFIX: &str = "call:";
/// The fewest requests, and the longest wait for the tests, in us.
const REQUESTS: u64 = 10;
const TESTS_US: u64 = 600_000_000;
/// A repeated read does no harm.
const READING: u32 = 24;
/// A call of an unknown protocol may be a mere handshake.
const UNKNOWN: u32 = 4;
/// HTTP libraries retry by themselves more often than the drivers of databases do.
const NOT_HTTP: u32 = 1;
/// A conditional write is how stores commit, so other writes come after it.
const UNCONDITIONAL: u32 = 1;
/// For each more promising fault of the same call, so that all calls get their best fault early.
const PER_BETTER_FAULT: u32 = 2;
/// For each earlier occurrence of the call, which probably ran the same code.
const PER_OCCURRENCE: u32 = 20;
/// Later occurrences meet other data, which matters most for this many of the best faults.
const BEST_FAULTS: usize = 3;
/// The rank of the recording of the first request, which the likeliest faults of the others precede.
const FIRST_RANK: u32 = 4;

/// The requests whose calls a plan records or hits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Requests {
    /// The very first one, which may create what the others only update.
    First,
    /// Those after a write has shown that the system works.
    Later,
}

/// A kind of remote call, as a step of a recording.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[non_exhaustive]
pub struct RemoteCall {
    /// The roles of the caller and of the server.
    pub roles: (String, String),
    /// The server's port.
    pub port: u16,
    /// The type of the latest request to an adapter.
    pub during: Option<String>,
    /// Its name.
    pub name: String,
}

impl RemoteCall {
    /// What stands between the roles in the situation of its items.
    pub const ARROW: &str = " -> ";

    /// Its name as a step.
    pub fn event(&self) -> String {
        format!("{PREFIX}{}", serde_json::json!(self))
    }

    pub(super) fn of(step: &Step) -> Option<Self> {
        serde_json::from_str(step.event.strip_prefix(PREFIX)?).ok()
    }

    fn is_http(&self) -> bool {
        self.name.contains(" /")
    }

    /// The rank of its best fault.
    fn rank(&self) -> u32 {
        if Call::only_reads(&self.name) {
            return READING;
        }
        let mut rank = 0;
        if self.name.contains("turn ") {
            rank += UNKNOWN;
        }
        if !self.is_http() {
            rank += NOT_HTTP;
        }
        if !self.name.contains(" if-") {
            rank += UNCONDITIONAL;
        }
        rank
    }

    fn in_words(&self) -> String {
        let during = self.during.as_ref().map_or(String::new(), |request| format!(", during {request}"));
        format!("{}{}{}:{} {}{during}", self.roles.0, Self::ARROW, self.roles.1, self.port, self.name)
    }
}

impl ItemPlanner {
    /// Whether `call` is the only fault that the user allows.
    pub fn has_only_calls(&self) -> bool {
        self.faults() == [Call::NAME]
    }

    pub(super) fn call_items(&self, recordings: &Recordings) -> Vec<Item> {
        if !self.faults().contains(&Call::NAME) {
            return Vec::new();
        }
        let recording = |situation: &str, rank, requests| {
            item(situation.to_owned(), "no fault", "record its calls".to_owned(), rank, Task::Call(None, requests))
        };
        let mut items = vec![recording(SITUATION, 0, Requests::Later)];
        let calls = recorded(recordings);
        if calls.iter().any(|(_, call, _)| call.during.is_some()) {
            items.push(recording(FIRST_SITUATION, FIRST_RANK, Requests::First));
        }
        for (step, call, requests) in calls {
            items.extend(self.items_of(&call, step.times, requests));
        }
        items
    }

    /// The items of a call that was recorded so many times.
    fn items_of(&self, call: &RemoteCall, times: u32, requests: Requests) -> Vec<Item> {
        let Some(links) = self.links_of(call) else { return Vec::new() };
        let reads = Call::only_reads(&call.name);
        let mut faults = self.faults_for(call, reads);
        if !call.is_http() {
            faults.retain(|(_, fault)| !matches!(fault.caller, Response::Status(_)));
        }
        let mut items = Vec::new();
        for (better_faults, (name, fault)) in faults.into_iter().enumerate() {
            let text = match &fault.hold {
                Some(Hold::Action(action)) => name.replace("an action", action),
                _ => name.to_owned(),
            };
            let mut occurrences = vec![1];
            if better_faults < BEST_FAULTS && !reads {
                occurrences.extend([times.div_ceil(2).max(1), times.max(1)]);
                occurrences.dedup();
            }
            for (depth, nth) in (0..).zip(occurrences) {
                let fault = Call {
                    name: Some(call.name.clone()),
                    port: Some(call.port),
                    during: call.during.clone(),
                    nth,
                    ..fault.clone()
                };
                let task = Task::Call(Some(Kind::added(&Effect::Call(fault), links.clone())), requests);
                let text = if nth > 1 { format!("{text} at #{nth}") } else { text.clone() };
                let rank = call.rank() + better_faults as u32 * PER_BETTER_FAULT + depth * PER_OCCURRENCE;
                items.push(item(call.in_words(), name, text, rank, task));
            }
        }
        items
    }

    /// The links of a call; `None` if the user has aimed the fault elsewhere.
    fn links_of(&self, RemoteCall { roles: (caller, server), .. }: &RemoteCall) -> Option<Vec<Link>> {
        let mut aims =
            self.targets.iter().filter(|target| target.fault.name == Call::NAME).map(|target| target.aim.as_ref());
        let ends = [(caller, server), (server, caller)];
        aims.find(|aim| {
            aim.is_none_or(|aim| {
                ends.iter().any(|(one, other)| aim.role == **one && aim.peer.as_ref().is_none_or(|peer| peer == *other))
            })
        })?;
        let (callers, servers) = (&self.setting.role(caller).ok()?.nodes, &self.setting.role(server).ok()?.nodes);
        let all = callers.iter().flat_map(|from| servers.iter().map(move |to| (from.clone(), to.clone())));
        Some(all.filter(|(from, to)| from != to).collect())
    }

    /// The faults for a call, with their names, the most promising first.
    fn faults_for(&self, call: &RemoteCall, reads: bool) -> Vec<(&'static str, Call)> {
        let plain = Call::VARIANTS
            .iter()
            .filter(|(name, ..)| !reads || !name.starts_with("late") && !name.starts_with("lost, and 500"));
        let mut all =
            Vec::from_iter(plain.map(|&(name, server, caller)| (name, Call { server, caller, ..Call::default() })));
        let held = |name, caller, hold: &Hold| (name, Call { caller, hold: Some(hold.clone()), ..Call::default() });
        let mut more = vec![
            held("500 after a write", Response::Status(500), &Hold::Write),
            held("closed after a write", Response::Close, &Hold::Write),
            held("reply after a write", Response::Reply, &Hold::Write),
        ];
        for hold in self.setting.features.actions.iter().map(|action| Hold::Action(action.name.clone())) {
            more.extend([
                held("500 after an action", Response::Status(500), &hold),
                held("closed after an action", Response::Close, &hold),
                held("reply after an action", Response::Reply, &hold),
            ]);
        }
        let may_crash = self.setting.crashes == Crashes::Recover
            && self.setting.role(&call.roles.0).is_ok_and(|role| role.faulty_max > 0);
        more.extend(may_crash.then(|| ("done, but killed", Call { caller: Response::Kill, ..Call::default() })));
        more.retain(|(_, fault)| !reads || fault.caller == Response::Reply);
        all.splice(BEST_FAULTS..BEST_FAULTS, more);
        all
    }
}

fn item(situation: String, fault: &'static str, text: String, rank: u32, task: Task) -> Item {
    Item { situation, fault, text, rank, place: Situation::plain(0, State::Follows), task }
}

/// Each recorded call, with the requests that make it. One that every write makes occurs at least twice among the later ones.
fn recorded(recordings: &Recordings) -> Vec<(&Step, RemoteCall, Requests)> {
    let steps = |situation: &str| recordings.get(situation).into_iter().flatten();
    let recurs = |step: &Step| steps(SITUATION).any(|later| later.event == step.event && later.times > 1);
    let first = Vec::from_iter(steps(FIRST_SITUATION).filter(|step| !recurs(step)));
    let later = steps(SITUATION).filter(|step| first.iter().all(|own| own.event != step.event));
    let all = later.map(|step| (step, Requests::Later)).chain(first.iter().map(|step| (*step, Requests::First)));
    all.filter_map(|(step, requests)| Some((step, RemoteCall::of(step)?, requests))).collect()
}

impl Script<'_> {
    /// Writes the plan of the recording, or of this fault. Returns its id, and the scenes whose calls count.
    pub fn play_calls(&mut self, fault: Option<&Kind>, requests: Requests) -> (Vec<Vec<u32>>, Range<usize>) {
        let (nodes, has_requests) = (self.planner.setting.serving(), !self.draft.has_no_requests());
        let answered =
            |script: &mut Self| script.wait_for(vec![Condition::Answered(nodes.clone())], 4 * script.settle_us());
        if has_requests && requests == Requests::Later {
            self.wait_until_it_works(false);
            answered(self);
        }
        let (first, id) =
            (self.draft.plan.scenes.len(), fault.map(|kind| self.draft.add(self.now(), None, kind.clone())));
        self.draft.plan.surroundings.proxy_calls = fault.is_none();
        self.now_us += 1;
        let count = match requests {
            _ if !has_requests => 0,
            Requests::First => 1,
            Requests::Later => REQUESTS.max(2 * self.planner.setting.features.requests.len() as u64),
        };
        for (nth, node) in (0..count).zip(nodes.iter().cycle()) {
            let ask = if nth < 2 { self.draft.setting.asks } else { self.draft.draw_ask(nth + 1).0 };
            self.draft.add_request(self.now(), node.clone(), ask, nth % 2);
            answered(self);
        }
        if !has_requests {
            self.wait_for(vec![Condition::Tested], TESTS_US);
        }
        let scenes = first..self.draft.plan.scenes.len();
        id.into_iter().for_each(|id| self.lift(id));
        if let (Requests::First, Some(node)) = (requests, nodes.last()) {
            // The last request of a plan may become a read.
            self.draft.add_request(self.now(), node.clone(), self.draft.setting.asks, 0);
            answered(self);
        }
        self.send_each_kind();
        (vec![Vec::from_iter(id)], scenes)
    }
}

/// Makes sure that a plan has each request of `appends` or of a description's own workload, however rare it is.
pub(super) fn add_each_request(plan: &mut Plan) {
    if let Some(last) = plan.operations.last().filter(|_| plan.workload == "appends" && plan.requests.is_empty()) {
        plan.bodies.insert(last.number, serde_json::json!({ "type": "read" }));
    }
    for (template, operation) in
        plan.requests.iter().filter(|template| template.weight() > 0).zip(plan.operations.iter().skip(1).step_by(2))
    {
        plan.bodies.insert(operation.number, template.instance(operation.number, mix(0, &[operation.number])));
    }
}
