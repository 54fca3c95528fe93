//! Lists and plans the items that each disturb one remote call, for example by losing its reply, to test whether the
//! caller's retries are safe.
//!
//! First a recording sends requests one at a time, or runs the tests once. Each of its steps is a kind of
//! [`RemoteCall`], with an [`Occurrence`] for each time that it was made. Each further item repeats that run with one
//! fault, a [`Call`], at one occurrence. Items are tried in the order of [`Item::rank`], which is a sum of the
//! penalties below.
//!
//! The search calls `call_items` with the recordings so far, and `add_call_episode` to write an item's plan.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use super::script::Script;
use super::situations::{Situation, State};
use super::{Access, Item, ItemPlanner, Occurrence, Recordings, RemoteCall, Step, Task};
use crate::chance::mix;
use crate::faults::{Call, Delivery, Hold, Response};
use crate::plan::{Condition, Kind, Link, Plan};
use crate::setting::Crashes;

/// The situations of the two recordings.
const SITUATION: &str = "makes calls";
const FIRST_SITUATION: &str = "handles its first request";
/// The fewest requests of a recording.
const REQUESTS: u64 = 10;
/// The longest wait for the tests, us.
const TESTS_US: u64 = 600_000_000;
/// A fixed seed for the user's tests, so that they repeat the random choices of the recording.
const TEST_SEED: u64 = 1;
/// The round (the number of earlier tries) in which an item finds its call by position alone. That helps if the call's
/// path or the structure of its payload differs in each run.
pub(super) const BY_POSITION: u32 = 1;
/// The most calls of a kind that was recorded with a count alone.
const COUNTED_MAX: u32 = 100;

/// The penalty for a read, since repeating one does no harm.
const READING: u32 = 34;
/// The penalty for a write within a transaction, which is rolled back if it loses its connection.
const STAGED: u32 = 3;
/// The penalty for a write without a condition, since a conditional write is how stores commit.
const UNCONDITIONAL: u32 = 1;
/// The penalty for a call whose kind has come before, and for one whose context has too.
const REPEATED_KIND: u32 = 1;
const REPEATED_CONTEXT: u32 = 3;
/// After this many calls with the same context, further ones get a penalty of one for each doubling.
const SAME_CONTEXT_MAX: u32 = 64;
/// This many of the best faults are tried at every call that may write. The others are tried once for each kind.
const BEST_FAULTS: usize = 2;
/// The penalty for the second best fault at the first call of a kind.
const SECOND_BEST: u32 = 2;
/// The penalty for all other faults, which wait until the best one has been tried at every call.
const RARER: u32 = 8;
/// The penalty for each more promising fault of the same call.
const PER_BETTER_FAULT: u32 = 2;
/// The penalty for a fault that waits for another client, if the recording showed none.
const NO_OTHER_CLIENT: u32 = 60;
/// The rank of the recording of the first request, which the likeliest faults of the others precede.
const FIRST_RANK: u32 = 4;

/// The requests whose calls a plan records or hits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Requests {
    /// The very first request, which may create what the others only update.
    First,
    /// The requests after a write has shown that the system works.
    Later,
}

/// The fault of an item.
#[derive(Clone, Debug)]
pub(super) struct CallFault {
    fault: Call,
    /// The fault for round [`BY_POSITION`], which ignores the call's payload and the parts of its path.
    by_position: Call,
}

impl CallFault {
    fn new(fault: Call, links: Vec<Link>, call: &RemoteCall, occurrence: &Occurrence) -> Self {
        let fault = Call { links, ..fault };
        let mut by_position = Call { payload: None, nth: occurrence.position, ..fault.clone() };
        if let Some(name) = call.loose_name()
            && occurrence.loose_position > 0
        {
            by_position.name = Some(name);
            by_position.exact = false;
            by_position.nth = occurrence.loose_position;
        }
        Self { fault, by_position }
    }

    pub(super) fn kind(&self, by_position: bool) -> Kind {
        let fault = if by_position { &self.by_position } else { &self.fault };
        // `Kind` is a fault as a plan stores it, not a kind of call.
        Kind::Call(fault.clone())
    }
}

impl ItemPlanner {
    /// Whether `call` is the only fault that the user allows.
    pub fn has_only_calls(&self) -> bool {
        self.faults() == [Call::NAME]
    }

    /// The items that record calls, and those for the calls that have been recorded so far.
    pub(super) fn call_items(&self, recordings: &Recordings) -> Vec<Item> {
        if !self.faults().contains(&Call::NAME) {
            return Vec::new();
        }

        let mut items = vec![recording_item(SITUATION, 0, Requests::Later)];
        let calls = recorded(recordings);
        let some_call_serves_request = calls.iter().any(|(_, call, _)| call.during.is_some());
        if some_call_serves_request {
            items.push(recording_item(FIRST_SITUATION, FIRST_RANK, Requests::First));
        }

        // Of the reads with one name, only the first gets items.
        let mut reads_seen = BTreeSet::new();
        for (step, call, requests) in calls {
            let mut occurrences = occurrences(step, &call);
            occurrences.retain(|occurrence| occurrence.access != Access::Reads || reads_seen.insert(call.in_words()));
            items.extend(self.items_of(&call, &occurrences, requests));
        }
        items
    }

    /// The items for these calls of one kind.
    fn items_of(&self, call: &RemoteCall, occurrences: &[Occurrence], requests: Requests) -> Vec<Item> {
        let Some(links) = self.links_of(call) else { return Vec::new() };
        let mut accesses_seen = BTreeSet::new();
        let mut context_counts = BTreeMap::new();
        let mut items = Vec::new();
        for occurrence in occurrences {
            // The first call of a kind gets every fault, and later ones get only the best. Calls with the same
            // `context` probably run the same code.
            let is_first_of_kind = accesses_seen.insert(occurrence.access);
            let same_context = *context_counts.entry(occurrence.context).and_modify(|count| *count += 1).or_insert(0);
            let mut faults = self.faults_for(call, occurrence.access == Access::Reads);
            if !is_first_of_kind {
                faults.truncate(BEST_FAULTS);
            }
            // The proxy can make up a status only for HTTP/1.
            faults.retain(|(_, fault)| call.is_http1() || !matches!(fault.caller, Response::Status(_)));

            for (better_faults, (name, fault)) in (0..).zip(faults) {
                let mut rank = rank_of(call, occurrence, (!is_first_of_kind).then_some(same_context));
                rank += match better_faults {
                    0 => 0,
                    // For HTTP/1, this is "done, but 500". Other protocols lack that fault.
                    1 if is_first_of_kind && call.is_http1() => SECOND_BEST,
                    _ => RARER + better_faults * PER_BETTER_FAULT,
                };
                // The hold needs another client's write. The recording had neither such a client nor requests.
                if fault.hold == Some(Hold::Write) && occurrence.is_alone && call.during.is_none() {
                    rank += NO_OTHER_CLIENT;
                }

                let fault = call.aim(&fault, occurrence.nth);
                let text = text_of(name, &fault, occurrence.position);
                let call_fault = CallFault::new(fault, links.clone(), call, occurrence);
                items.push(item(call.in_words(), name, text, rank, Task::Call(Some(call_fault), requests)));
            }
        }
        items
    }

    /// The links of a call; `None` if the user has aimed the fault elsewhere.
    fn links_of(&self, RemoteCall { roles: (caller, server), .. }: &RemoteCall) -> Option<Vec<Link>> {
        // The user's aim may limit the fault to some roles.
        let mut allowed_faults = self.allowed_faults.iter().filter(|allowed| allowed.fault.name == Call::NAME);
        if !allowed_faults.any(|allowed| allowed.aim.as_ref().is_none_or(|aim| aim.covers(caller, server))) {
            return None;
        }

        let callers = &self.setting.role(caller).ok()?.nodes;
        let servers = &self.setting.role(server).ok()?.nodes;
        let all = callers.iter().flat_map(|from| servers.iter().map(move |to| (from.clone(), to.clone())));
        Some(all.filter(|(from, to)| from != to).collect())
    }

    /// The faults for a call, with their names, the most promising first.
    fn faults_for(&self, call: &RemoteCall, reads: bool) -> Vec<(&'static str, Call)> {
        // A variant's name gives the fate of the request, then the response: "done, but 500", "late, and closed".
        // A read changes nothing, so it does not matter whether the server gets it now, late or never.
        let plain = Call::VARIANTS
            .iter()
            .filter(|(name, ..)| !reads || !name.starts_with("late") && !name.starts_with("lost, and 500"));
        let mut all =
            Vec::from_iter(plain.map(|&(name, server, caller)| (name, Call { server, caller, ..Call::default() })));
        // The default, a closed connection, comes first: it suits every protocol, and is what most clients retry.
        all.sort_by_key(|(_, fault)| *fault != Call::default());

        all.splice(BEST_FAULTS..BEST_FAULTS, self.special_faults(call, reads));
        all
    }

    /// The faults that hold a call until another write or an action (an operator's command) has happened, that kill the
    /// caller, or that report a conflict.
    fn special_faults(&self, call: &RemoteCall, reads: bool) -> Vec<(&'static str, Call)> {
        let mut faults = vec![
            held("500 after a write", Response::Status(500), &Hold::Write),
            held("closed after a write", Response::Close, &Hold::Write),
            held("reply after a write", Response::Reply, &Hold::Write),
        ];
        for hold in self.setting.actions.iter().map(|action| Hold::Action(action.name.clone())) {
            faults.extend([
                held("500 after an action", Response::Status(500), &hold),
                held("closed after an action", Response::Close, &hold),
                held("reply after an action", Response::Reply, &hold),
            ]);
        }

        // A kill needs nodes that restart, and a role of the caller (`roles.0`) that may have faulty nodes.
        let may_crash = self.setting.crashes == Crashes::Recover
            && self.setting.role(&call.roles.0).is_ok_and(|role| role.faulty_max > 0);
        if may_crash {
            faults.push(("done, but killed", Call { caller: Response::Kill, ..Call::default() }));
        }

        // A read only gets the held replies, which may be stale when they arrive.
        faults.retain(|(_, fault)| !reads || fault.caller == Response::Reply);
        // S3 answers 409 if a conditional write conflicts with another request.
        if call.is_to_s3 && call.is_conditional() && !reads {
            let conflict = Call { server: Delivery::Never, caller: Response::Status(409), ..Call::default() };
            faults.push(("lost, and 409", conflict));
        }
        faults
    }
}

/// A named fault that gives the `caller` this response only after `hold`.
fn held(name: &'static str, caller: Response, hold: &Hold) -> (&'static str, Call) {
    (name, Call { caller, hold: Some(hold.clone()), ..Call::default() })
}

/// The rank of the best fault at a call. `same_context` counts the earlier calls with its context, and is `None` for
/// the first call of its kind.
fn rank_of(call: &RemoteCall, occurrence: &Occurrence, same_context: Option<u32>) -> u32 {
    let base = match occurrence.access {
        Access::Reads => READING,
        Access::Stages => UNCONDITIONAL + STAGED,
        Access::Writes if call.is_conditional() => 0,
        Access::Writes => UNCONDITIONAL,
    };
    match same_context {
        None => base,
        Some(0) => base + REPEATED_KIND,
        Some(count) => base + REPEATED_CONTEXT + (1 + count / SAME_CONTEXT_MAX).ilog2(),
    }
}

/// The text that identifies an item: `done, but closed at #3 (payload 5c1e07aa)`. It has the payload so that a result
/// does not pass to another call that takes the same position.
fn text_of(name: &str, fault: &Call, position: u32) -> String {
    let mut text = match &fault.hold {
        Some(Hold::Action(action)) => name.replace("an action", action),
        _ => name.to_owned(),
    };
    if fault.payload.is_some() || position > 1 {
        text += &format!(" at #{position}");
    }
    // The hash is zero if the payload has no known structure.
    if let Some(payload) = fault.payload.as_ref().filter(|hash| hash.bytes().any(|digit| digit != b'0')) {
        text += &format!(" (payload {payload})");
    }
    text
}

/// The calls of a step. A recording from an earlier release has only their count, so they are made up from that.
fn occurrences(step: &Step, call: &RemoteCall) -> Vec<Occurrence> {
    if !step.calls.is_empty() {
        return step.calls.clone();
    }
    let access = if Call::only_reads(&call.name) { Access::Reads } else { Access::Writes };
    let counted = |nth| Occurrence { nth, position: nth, access, ..Occurrence::default() };
    (1..=step.times.clamp(1, COUNTED_MAX)).map(counted).collect()
}

/// Builds an item. Its `Situation` is the ordinary one: a node of the main role (0) that just serves.
fn item(situation: String, fault: &'static str, text: String, rank: u32, task: Task) -> Item {
    Item::new(situation, fault, text, rank, Situation::plain(0, State::Follows), task)
}

fn recording_item(situation: &str, rank: u32, requests: Requests) -> Item {
    item(situation.to_owned(), "no fault", "record its calls".to_owned(), rank, Task::Call(None, requests))
}

/// Each recorded kind of call, with the requests that make it.
fn recorded(recordings: &Recordings) -> Vec<(&Step, RemoteCall, Requests)> {
    let later = recordings.get(SITUATION).map_or(&[][..], Vec::as_slice);

    // A call that every write makes occurs at least twice among the later requests. The other calls of the first
    // request count as peculiar to it.
    let mut first = Vec::from_iter(recordings.get(FIRST_SITUATION).into_iter().flatten());
    first.retain(|step| !later.iter().any(|other| other.event == step.event && other.times > 1));
    let later = later.iter().filter(|step| first.iter().all(|other| other.event != step.event));

    let all = later.map(|step| (step, Requests::Later)).chain(first.iter().map(|step| (*step, Requests::First)));
    all.filter_map(|(step, requests)| Some((step, RemoteCall::of(step)?, requests))).collect()
}

impl Script<'_> {
    /// Writes the plan of a recording, or of an item with this fault. Returns the fault's id, and the indices of the
    /// plan's `scenes` (its waits for the system) during which calls count.
    pub(crate) fn add_call_episode(&mut self, fault: Option<Kind>, requests: Requests) -> (Vec<u32>, Range<usize>) {
        let nodes = self.planner.setting.serving_nodes();
        let has_requests = !self.builder.has_no_requests();
        if has_requests && requests == Requests::Later {
            self.wait_until_it_works();
            self.await_replies(&nodes);
        }

        // Arm the fault. A recording has none, and has to ask for calls to pass through the proxy.
        let first_scene = self.builder.plan.scenes.len();
        let id = fault.map(|kind| self.builder.add_fault(self.now(), None, kind));
        self.builder.plan.surroundings.proxy_calls = id.is_none();
        self.builder.plan.surroundings.test_seed = Some(TEST_SEED);
        self.now_us += 1;

        if has_requests {
            self.send_one_at_a_time(&nodes, requests);
        } else {
            self.wait_for(vec![Condition::Tested], TESTS_US);
        }
        let scenes = first_scene..self.builder.plan.scenes.len();

        // End the fault, and give the checker some requests of every kind.
        if let Some(id) = id {
            self.heal(id);
        }
        if let (Requests::First, Some(node)) = (requests, nodes.last()) {
            // Send one more write, to key 0. Otherwise the first write could be the plan's last request, which
            // `add_each_request` may turn into a read.
            self.builder.add_request(self.now(), node.clone(), self.builder.setting.main_request, 0);
            self.await_replies(&nodes);
        }
        self.send_each_kind();
        (Vec::from_iter(id), scenes)
    }

    /// Sends the requests whose calls count. They alternate between two keys, each of which is written first.
    fn send_one_at_a_time(&mut self, nodes: &[String], requests: Requests) {
        let count = match requests {
            Requests::First => 1,
            Requests::Later => REQUESTS.max(2 * self.planner.setting.requests.len() as u64),
        };
        for (nth, node) in (0..count).zip(nodes.iter().cycle()) {
            // The first two requests are writes. The others get a random type.
            let ask = if nth < 2 { self.builder.setting.main_request } else { self.builder.draw_request(nth + 1).0 };
            self.builder.add_request(self.now(), node.clone(), ask, nth % 2);
            self.await_replies(nodes);
        }
    }

    fn await_replies(&mut self, nodes: &[String]) {
        self.wait_for(vec![Condition::Answered(nodes.to_vec())], 4 * self.settle_us());
    }
}

/// Makes sure that a plan has each type of request, however rare, of `appends` or of a user-defined workload.
pub(super) fn add_each_request(plan: &mut Plan) {
    // `operations` are the requests to send, and `bodies` their content. `requests` has the user-defined types. The
    // built-in workload `appends` adds numbers and seldom reads them, so end it with a read.
    if plan.workload == "appends"
        && plan.requests.is_empty()
        && let Some(last) = plan.operations.last()
    {
        plan.bodies.insert(last.number, serde_json::json!({ "type": "read" }));
    }

    // Every second operation becomes the next type of request.
    for (template, operation) in
        plan.requests.iter().filter(|template| template.weight() > 0).zip(plan.operations.iter().skip(1).step_by(2))
    {
        plan.bodies.insert(operation.number, template.instance(operation.number, mix(0, &[operation.number])));
    }
}
