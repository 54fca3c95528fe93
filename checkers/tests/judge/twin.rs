//! The naive twins: each property once more, straight from its definition, over the whole list of ops at once.
//!
//! They share no code with the checkers, and are quadratic or worse by design.

mod agreement;
mod answers;
mod appends;
pub(super) mod applied;
mod bank;
mod batches;
mod causal_order;
pub(super) mod copies;
mod counters;
mod durability;
mod evidence;
mod fifo_order;
mod integrity;
pub(super) mod leaders_in_time;
mod leadership;
mod linearizable;
mod locks;
mod log;
pub(super) mod majority;
mod members;
pub(super) mod own_tests;
pub(super) mod parts;
mod past;
mod payments;
mod queue;
mod reads;
pub(super) mod recovers;
mod requests;
mod single_value;
mod stable_log;
pub(super) mod survives;
mod terms;
mod topics;
mod total_order;
mod validity;
mod watches;

use temblor_checkers::op::Kind;

pub(super) use causal_order::circular;
pub(super) use evidence::is_unfed;
pub(super) use linearizable::{could_be_stale, possible_values};
pub(super) use members::separated;
pub(super) use past::Past;

pub(super) use payments::{asked, ledger};

/// A property's violations in a past, each as the node that sent the message concerned, if any.
type Violations = fn(&Past) -> Vec<Option<u16>>;

/// What only consensus on a single value promises: no broadcast of many messages has it.
pub(super) const OF_A_SINGLE_VALUE: [&str; 4] =
    ["consensus-agreement", "consensus-integrity", "consensus-validity", "termination"];

/// The properties of payments only.
pub(super) const OF_PAYMENTS: [&str; 4] =
    ["charged-at-most-once", "acknowledged-is-charged", "failed-is-not-charged", "no-invented-charge"];

/// The properties of reads only.
pub(super) const OF_READS: [&str; 6] = [
    "reads-complete",
    "reads-invent-nothing",
    "reads-repeat-nothing",
    "reads-lose-nothing",
    "counter-bounds",
    "counter-sums",
];

/// Whether a past leaves a property of objects undecided in which nothing is wrong.
pub(super) fn is_undecided(name: &str, past: &Past) -> bool {
    match name {
        "reads-complete" | "reads-invent-nothing" | "reads-repeat-nothing" => reads::unread(past),
        "counter-bounds" => counters::reads(past).is_empty(),
        "counter-sums" => counters::undecided(past),
        "log-complete" => topics::unpolled(past),
        "no-lost-message" => topics::unseen(past).iter().any(|(_, is_lost)| !is_lost),
        "watch-complete" => watches::undecided(past),
        _ => false,
    }
}

/// A property's violations in a past that ends with this kind of `drained`.
type Proven = fn(&Past, Kind) -> usize;

/// The twins of the properties that depend on the time to settle.
pub(super) const OF_STORES: [(&str, Proven); 3] = [
    ("watch-complete", watches::complete),
    ("acknowledged-survives", durability::lost),
    ("recovers", recovers::recovers),
];

/// Whether a past violates a property.
pub(super) type Violated = fn(&Past) -> bool;

/// The twin of the property that appends have beyond sets.
pub(super) const OF_APPENDS: [(&str, Violated); 1] = [("reads-omit-refused", appends::refused)];

/// The twins of a bank's properties.
pub(super) const OF_BANKS: [(&str, Violated); 3] =
    [("total-constant", bank::wrong_total), ("no-overdraft", bank::overdrawn), ("transfers-survive", bank::misfit)];

/// The twins of the properties of atomic batches.
pub(super) const OF_BATCHES: [(&str, Violated); 3] =
    [("batches-survive", batches::lost), ("batches-atomic", batches::partial), ("deletes-stay", batches::resurrected)];

/// The twins of a queue's properties.
pub(super) const OF_QUEUES: [(&str, Violated); 4] = [
    ("nothing-invented", queue::invented),
    ("dequeued-once", queue::repeated),
    ("dequeued-in-order", queue::overtaken),
    ("acknowledged-survives", queue::lost),
];

/// Every other property with its twin, by name.
pub(super) const TWINS: &[(&str, Violations)] = &[
    ("validity", validity::validity),
    ("no-duplication", integrity::no_duplication),
    ("no-creation", integrity::no_creation),
    ("agreement", agreement::agreement),
    ("uniform-agreement", agreement::uniform_agreement),
    ("fifo-order", fifo_order::fifo_order),
    ("causal-order", causal_order::causal_order),
    ("total-order", total_order::total_order),
    ("uniform-total-order", total_order::uniform_total_order),
    ("one-order", total_order::one_order),
    ("gap-free-order", total_order::gap_free_order),
    ("stable-log", stable_log::stable_log),
    ("one-leader-per-term", leadership::one_leader_per_term),
    ("eventual-leadership", leadership::eventual_leadership),
    ("one-leader-in-the-end", leadership::one_leader_in_the_end),
    ("rising-terms", terms::rising_terms),
    ("one-vote-per-term", terms::one_vote_per_term),
    ("log-matching", log::log_matching),
    ("leader-append-only", log::leader_append_only),
    ("leader-completeness", log::leader_completeness),
    ("commit-order", log::commit_order),
    ("state-machine-safety", log::state_machine_safety),
    ("commit-on-quorum", log::commit_on_quorum),
    ("consensus-agreement", single_value::agreement),
    ("consensus-integrity", single_value::integrity),
    ("consensus-validity", integrity::no_creation),
    ("termination", single_value::termination),
    ("charged-at-most-once", payments::at_most_once),
    ("acknowledged-is-charged", payments::acknowledged),
    ("failed-is-not-charged", payments::failed),
    ("no-invented-charge", payments::invented),
    ("reads-complete", reads::complete),
    ("reads-invent-nothing", reads::invented),
    ("reads-repeat-nothing", reads::repeated),
    ("reads-lose-nothing", reads::kept),
    ("counter-bounds", counters::counter_bounds),
    ("counter-sums", counters::counter_sums),
    ("offsets-unique", topics::offsets_unique),
    ("sends-in-order", topics::sends_in_order),
    ("polls-invent-nothing", topics::polls_invent_nothing),
    ("polls-in-order", topics::polls_in_order),
    ("log-complete", topics::log_complete),
    ("no-lost-message", topics::no_lost_message),
    ("commits-never-ahead", topics::commits_never_ahead),
    ("commits-never-behind", topics::commits_never_behind),
    ("mutual-exclusion", locks::mutual_exclusion),
    ("lease-kept", locks::lease_kept),
    ("fencing", locks::fencing),
    ("no-lost-update", locks::no_lost_update),
    ("watch-order", watches::order),
    ("watch-complete", watches::gaps),
    ("watch-consistent", watches::consistent),
    ("echoes-exact", answers::echoes),
    ("ids-unique", answers::ids),
    ("linearizable", linearizable::linearizable),
    ("availability", answers::availability),
    ("survives", survives::survives),
];
