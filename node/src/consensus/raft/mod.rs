//! Raft: a leader appends its clients' commands to its log and copies the log to all nodes; committed entries are delivered.
//! (Ongaro and Ousterhout 2014, figures 2, 8, 12 and 13; pre-vote: Ongaro's thesis, section 9.6.) The names are the paper's.
//!
//! ```text
//! all:        if commit_index > last_applied then last_applied := last_applied + 1; apply log[last_applied]
//!             on a message of term t > term: term := t; vote := none; be a follower
//! followers:  answer candidates and leaders
//!             an election time-out without a word from the leader, and without granting a vote: be a candidate
//! candidates: term := term + 1; vote := me; request-vote(term, last index and term of my log) to the others
//!             votes of a majority: be the leader; AppendEntries from a leader of this term: be a follower
//!             an election time-out: once more
//! leaders:    append a no-op; append-entries(term, prev, entries, commit_index) to each follower, empty ones periodically
//!             a command from a client: append it to the log; answer once it is applied
//!             last index ≥ next[i]: send the entries from next[i] on
//!             success: match[i] := the last entry sent; next[i] := match[i] + 1; no success: next[i] goes back
//!             if ∃N > commit_index, a majority of match[i] ≥ N, log[N].term = term: commit_index := N
//! request-vote(t, index, term') from j
//!             granted if t = term and vote ∈ {none, j} and (term', index) ≥ (last term, last index of my log)
//! append-entries(t, prev, entries, commit) from j
//!             no success if t < term, or if log[prev] is not of prev's term
//!             an entry of the log that contradicts one of these goes, with all that follow; those that are missing are appended
//!             commit_index := max(commit_index, min(commit, the last entry sent))
//! ```
//!
//! The lectures' three round trips are in the keys of the frames: `request-vote/3` and `vote/3` (elected in term 3);
//! `append/3/17` and `appended/3/17` (a quorum has entry 17, and knows of no later leader); `commit/3/17` (to be delivered).
//!
//! The clients are the nodes themselves: each sends its own open requests to the known leader again and again, until they are
//! delivered (`crate::replication`). A leader without a quorum does not step down (thesis, 6.2): its clients wait no longer
//! than those of a node without a leader, and nothing is acknowledged before it is committed.
//!
//! Each rule, the function that implements it, and its test in `node/tests/raft.rs`:
//!
//! | rule | function | test |
//! | --- | --- | --- |
//! | 5.1 a later term makes a follower | `election.rs`: `enter` | `a_later_term_makes_a_follower_of_a_leader` |
//! | 5.1 an earlier term is refused | `request_vote`, `append_entries` | `a_message_of_an_earlier_term_is_answered_with_the_later_one` |
//! | 5.2 election time-out, candidate | `suspect`, `stand` | `who_hears_no_leader_for_an_election_time_out_stands_...` |
//! | 5.2 requests are repeated | `ask`, `replication.rs`: `repeat` | `a_candidate_that_nobody_answers_asks_again_...` |
//! | 5.2 one vote a term; a majority elects | `request_vote`, `voted` | `a_node_votes_for_one_candidate_a_term_even_across_a_crash` |
//! | 5.2 heartbeats | `replication.rs`: `beat`, `follow` | `a_leader_that_is_heard_is_not_suspected` |
//! | 5.4.1 only an up-to-date log is elected | `is_up_to_date` | `nobody_leads_whose_log_is_behind_...` |
//! | 5.3 append, send from `next_index` | `extend`, `push`, `appended` | `a_broadcast_takes_the_lectures_three_round_trips` |
//! | 5.3 consistency check, `next_index` goes back | `has_prev`, `reject`, `rejected` | `a_follower_that_is_far_behind_is_brought_up_in_few_steps` |
//! | 5.3 a contradicting suffix goes, a matching one stays | `merge` | `a_leader_that_is_cut_off_commits_nothing_...`, `an_old_append_takes_nothing_away` |
//! | figure 2 `commit_index` at followers | `append_entries`, `commitment.rs`: `commit_to` | `a_follower_takes_nothing_as_committed_that_was_not_sent_to_it` |
//! | 5.3 apply in order | `apply` | `what_is_sent_at_once_is_delivered_in_its_senders_order` |
//! | 5.4.2, figure 8 only entries of one's own term are counted | `advance_commit` | the demonstration of the bug `counts-earlier-terms` |
//! | 8 a new leader's no-op | `election.rs`: `lead` | `a_new_leader_commits_what_earlier_terms_left_...` |
//! | 8 clients ask again, commands count once | `clients.rs`: `propose` | `a_command_that_its_client_sends_again_is_appended_once` |
//! | figure 2 persistent state | `stable.rs`: `persist_vote`, `append`, `restore` | `all_crash_and_lose_what_was_not_synced_...` |
//! | 7, figure 12 snapshots | `snapshot.rs`: `compact` | `the_log_on_disk_is_compacted_...` |
//! | 7, figure 13 InstallSnapshot | `install_snapshot`, `replace_log` | `a_follower_that_the_log_no_longer_reaches_...`, `a_snapshot_of_what_the_log_has_changes_nothing` |
//! | thesis 9.6 pre-vote | `canvass`, `request_pre_vote`, `pre_voted` | `who_was_cut_off_raises_the_term_...`, `a_pre_vote_is_refused_by_who_hears_a_leader_...` |
//!
//! No other algorithm has the run of `nobody_leads_whose_log_is_behind_and_no_entry_ever_flows_to_a_leader`.

mod clients;
mod commitment;
mod election;
mod log;
mod message;
mod reads;
mod replication;
mod snapshot;
mod stable;

use std::collections::{BTreeMap, BTreeSet};

use log::Log;
use message::Message;
use reads::Reads;
use replication::Progress;

use crate::bugs::Bug;
use crate::id::NodeId;
use crate::layer::{Context, Layer, Nanos, To};
use crate::packet::Packet;
use crate::replication::{CommandBody, Deliveries, OpenRequests};

/// The shortest silence before a follower suspects its leader, in ns.
pub const ELECTION_MIN_NS: Nanos = 150_000_000;
/// The random part of this time, in ns.
pub const ELECTION_SPREAD_NS: Nanos = 150_000_000;
/// The pause between two heartbeats, in ns.
pub const HEARTBEAT_NS: Nanos = 50_000_000;
/// The pause before an unanswered message is resent, in ns.
pub const RETRY_NS: Nanos = 75_000_000;
/// The log is compacted when the number of applied entries after the snapshot reaches that of its entries: at first this
/// number,
pub(crate) const COMPACT_MIN: u64 = 4;
/// and never more than this. Half of them stay, and up to the latter all that a follower of this leader lacks.
pub const COMPACT_MAX: u64 = 64;

/// The timer after which a node suspects its leader or ends its candidacy.
const ELECTION: u32 = 0;
/// The timer of heartbeats.
const HEARTBEAT: u32 = 1;
/// The timer for resending.
const RETRY: u32 = 2;

/// Variants of Raft.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RaftVariant {
    /// Figure 2: a node that suspects the leader begins a term.
    AtOnce,
    /// A node that suspects the leader first asks whether it would win (thesis, 9.6).
    WithPreVote,
}

/// Raft at one node.
#[derive(Debug)]
pub struct Raft {
    elections: RaftVariant,
    // Persistent state (figure 2), and the node's own requests.
    term: u64,
    vote: Option<NodeId>,
    log: Log,
    requests: OpenRequests,
    // Volatile state.
    role: Role,
    commit_index: u64,
    last_applied: u64,
    /// The state machine after `last_applied`.
    state: Deliveries,
    reads: Reads,
    /// Volatile state on leaders: the progress of each follower.
    followers: BTreeMap<NodeId, Progress>,
    /// When the last message from a leader arrived.
    heard: Option<Nanos>,
    /// The number of suspicions, so that each time-out is different.
    suspicions: u64,
}

/// The role of a node in its term.
#[derive(Debug)]
enum Role {
    /// A follower, with its leader if known.
    Follower(Option<NodeId>),
    /// A node before its candidacy, with these pre-votes.
    PreCandidate(BTreeSet<NodeId>),
    /// A candidate with these votes.
    Candidate(BTreeSet<NodeId>),
    /// The leader.
    Leader,
}

impl Raft {
    /// A new node.
    pub fn new(elections: RaftVariant) -> Self {
        Self {
            elections,
            term: 0,
            vote: None,
            log: Log::default(),
            requests: OpenRequests::default(),
            role: Role::Follower(None),
            commit_index: 0,
            last_applied: 0,
            state: Deliveries::default(),
            reads: Reads::default(),
            followers: BTreeMap::new(),
            heard: None,
            suspicions: 0,
        }
    }

    /// The same, but reads skip the log: the leader answers them once a majority has confirmed it.
    pub(crate) fn with_reads_by_leader() -> Self {
        let mut raft = Self::new(RaftVariant::AtOnce);
        raft.reads.by_leader = true;
        raft
    }
}

impl Layer for Raft {
    fn answers_later(&self) -> bool {
        true
    }

    fn recover(&mut self, records: &[Vec<u8>], cx: &mut Context<'_>) {
        self.restore(records, cx);
    }

    fn start(&mut self, cx: &mut Context<'_>) {
        self.await_leader(cx);
        cx.timer(RETRY, RETRY_NS);
    }

    fn request(&mut self, _: To, packet: Packet, cx: &mut Context<'_>) {
        if let Some(asked) = CommandBody::prepared(&packet, self.state.machines(), cx) {
            self.take(asked, cx);
        }
    }

    fn receive(&mut self, from: NodeId, packet: Packet, cx: &mut Context<'_>) {
        let Some(message) = cx.read::<Message>(from, &packet) else { return };
        if let Some(term) = message.term() {
            self.enter(term, cx);
        }
        match message {
            Message::RequestVote(candidacy) => self.request_vote(from, candidacy, cx),
            Message::Vote { term, granted } if term == self.term && granted => self.voted(from, cx),
            Message::RequestPreVote(candidacy) => self.request_pre_vote(from, candidacy, cx),
            Message::PreVote { asked, granted, .. } if asked == self.term + 1 && granted => self.pre_voted(from, cx),
            Message::AppendEntries(append) => self.append_entries(from, append, cx),
            Message::Appended { term, matched } if term == self.term => self.appended(from, matched, cx),
            Message::Rejected { term, prev_index, next } if term == self.term => {
                self.rejected(from, prev_index, next, cx);
            }
            Message::InstallSnapshot { term, snapshot } => self.install_snapshot(from, term, snapshot, cx),
            Message::Propose { command } => self.propose(vec![command], cx),
            Message::AskIndex { read } => self.note_index(from, read, cx),
            Message::Index { read, index } => self.learn_index(read, index, cx),
            Message::Confirm { term, round } => {
                if term == self.term {
                    cx.send(To::One(from), Message::Confirmed { term, round }.packet());
                }
            }
            Message::Confirmed { term, round } if term == self.term => self.confirmed(from, round, cx),
            // It has an earlier term or was refused, so it does not matter.
            Message::Vote { .. }
            | Message::PreVote { .. }
            | Message::Appended { .. }
            | Message::Rejected { .. }
            | Message::Confirmed { .. } => {}
        }
    }

    fn timeout(&mut self, timer: u32, cx: &mut Context<'_>) {
        match timer {
            ELECTION => self.suspect(cx),
            HEARTBEAT => self.beat(cx),
            RETRY => self.retry(cx),
            other => unreachable!("nobody set timer {other}"),
        }
    }
}

impl Raft {
    /// Resends unanswered messages, because links lose frames.
    fn retry(&mut self, cx: &mut Context<'_>) {
        match &self.role {
            Role::Follower(_) => self.forward_open(cx),
            Role::PreCandidate(_) | Role::Candidate(_) => self.ask(cx),
            Role::Leader => self.repeat(cx),
        }
        self.repeat_reads(cx);
        let own = self.requests.due(&self.state, cx);
        own.into_iter().for_each(|asked| self.take(asked, cx));
        cx.timer(RETRY, RETRY_NS);
    }
}

/// The size of a majority.
fn quorum(cx: &Context<'_>) -> usize {
    let nodes = cx.identity.nodes.len();
    if cx.bug(Bug::QuorumOfHalf) { (nodes / 2).max(1) } else { nodes / 2 + 1 }
}
