//! A node of the service: `kv-server ADDRESS DATA ADDRESSES [stale]`. Its number is its place among the addresses.

mod log;
mod state;
mod wire;

use std::collections::BTreeMap;
use std::env::args;
use std::path::Path;
use std::sync::Arc;

use openraft::async_runtime::WatchReceiver as _;
use openraft::impls::leader_id_std::LeaderId;
use openraft::raft::StreamAppendError;
use openraft::storage::Snapshot;
use openraft::{BasicNode, Config, Raft, RaftMetrics, ReadPolicy, ServerState, SnapshotPolicy};
use serde_json::{Value, json};

use crate::log::Log;
use crate::state::{Change, Outcome, Store};
use crate::wire::{Peers, Request, serve};

// With this kind of id, a term has at most one leader.
openraft::declare_raft_types!(pub Types: D = Change, R = Outcome, LeaderId = LeaderId<u64, u64>);

struct Server {
    raft: Raft<Types, Store>,
    store: Store,
    number: u64,
    members: BTreeMap<u64, BasicNode>,
    /// Whether reads are answered from this node's copy, however old that is. A mistake, for the tests.
    stale: bool,
}

#[tokio::main]
async fn main() {
    let arguments: Vec<String> = args().collect();
    let [_, address, data, addresses, rest @ ..] = &arguments[..] else { panic!("ADDRESS DATA ADDRESSES [stale]") };
    let members: BTreeMap<u64, BasicNode> = (1..).zip(addresses.split(',').map(BasicNode::new)).collect();
    let number = *members.iter().find(|(_, member)| member.addr == *address).expect("this node is a member").0;
    let config = Config {
        heartbeat_interval: 100,
        election_timeout_min: 500,
        election_timeout_max: 1_000,
        snapshot_policy: SnapshotPolicy::LogsSinceLast(200),
        max_in_snapshot_log_to_keep: 50,
        ..Config::default()
    };
    let store = Store::open(Path::new(data)).expect("the snapshot can be read");
    let log = Log::open(Path::new(data)).expect("the log can be read");
    let raft = Raft::new(number, Arc::new(config), Peers, log, store.clone()).await.expect("the node can start");
    // All nodes say the same, and only the first start counts.
    let _ = raft.initialize(members.clone()).await;
    tokio::spawn(log_terms(raft.clone()));
    let server = Arc::new(Server { raft, store, number, members, stale: rest == ["stale"] });
    serve(address, move |request| {
        let server = server.clone();
        async move { server.answer(request).await }
    })
    .await;
}

/// Logs each term in which this node leads.
async fn log_terms(raft: Raft<Types, Store>) {
    let (mut metrics, mut logged) = (raft.metrics(), 0);
    while metrics.changed().await.is_ok() {
        // Two borrows at once would deadlock with an update between them.
        let RaftMetrics { state, current_term: term, .. } = *metrics.borrow_watched();
        if state == ServerState::Leader && term > logged {
            eprintln!("leads in term {term}");
            logged = term;
        }
    }
}

impl Server {
    /// The reply, or `None` where nobody knows what came of the request.
    async fn answer(&self, request: Request) -> Option<Value> {
        match request {
            Request::Append(rpc) => {
                Some(json!(self.raft.append_entries(rpc).await.ok()?.map_err(StreamAppendError::from)))
            }
            Request::Vote(rpc) => Some(json!(self.raft.vote(rpc).await.ok()?)),
            Request::Install(vote, meta, state) => {
                let snapshot = Snapshot { meta, snapshot: state };
                Some(json!(self.raft.install_full_snapshot(vote, snapshot).await.ok()?))
            }
            Request::Read(key) if self.stale => Some(json!({ "value": self.store.get(key) })),
            Request::Read(_) | Request::Change(_) if self.raft.current_leader().await != Some(self.number) => {
                let leader = self.raft.current_leader().await.and_then(|leader| self.members.get(&leader));
                Some(json!({ "ask": leader.map(|leader| &leader.addr) }))
            }
            Request::Read(key) => {
                self.raft.ensure_linearizable(ReadPolicy::ReadIndex).await.ok()?;
                Some(json!({ "value": self.store.get(key) }))
            }
            // Even if this node turns out to lead no more, the change may have reached somebody who will.
            Request::Change(change) => Some(json!({ "outcome": self.raft.client_write(change).await.ok()?.data })),
        }
    }
}
