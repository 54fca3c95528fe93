//! Between nodes, and to clients: a line of JSON with the request, and one with the reply, on a connection of their own.

use std::io;

use openraft::alias::{SnapshotMetaOf, SnapshotOf, VoteOf};
use openraft::errors::{RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::{RPCOption, RaftNetworkFactory, RaftNetworkV2};
use openraft::raft::{
    AppendEntriesRequest, AppendResult, SnapshotResponse, StreamAppendError, VoteRequest, VoteResponse,
};
use openraft::{BasicNode, OptionalSend};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufStream};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;

use crate::Types;
use crate::state::{Change, State};

const PORT: u16 = 7000;

/// What a node can be asked for: the first three by its peers, the others by clients.
#[derive(Serialize, Deserialize)]
pub enum Request {
    Append(AppendEntriesRequest<Types>),
    Vote(VoteRequest<Types>),
    Install(VoteOf<Types>, SnapshotMetaOf<Types>, State),
    Read(u64),
    Change(Change),
}

/// Answers requests until the process ends.
pub async fn serve<F: Future<Output = Option<Value>> + Send>(
    address: &str,
    answer: impl Fn(Request) -> F + Clone + Send + 'static,
) {
    let listener = TcpListener::bind((address, PORT)).await.expect("the port is free");
    loop {
        let Ok((stream, _)) = listener.accept().await else { continue };
        let answer = answer.clone();
        tokio::spawn(async move {
            let mut stream = BufStream::new(stream);
            let request = receive(&mut stream).await?;
            match answer(request).await {
                Some(reply) => send(&mut stream, &reply).await,
                None => Ok(()),
            }
        });
    }
}

async fn send(stream: &mut BufStream<TcpStream>, message: &impl Serialize) -> io::Result<()> {
    stream.write_all(&serde_json::to_vec(message)?).await?;
    stream.write_all(b"\n").await?;
    stream.flush().await
}

async fn receive<T: DeserializeOwned>(stream: &mut BufStream<TcpStream>) -> io::Result<T> {
    let mut line = String::new();
    stream.read_line(&mut line).await?;
    Ok(serde_json::from_str(&line)?)
}

/// The other nodes, as `openraft` reaches them.
pub struct Peers;

pub struct Peer(String);

impl RaftNetworkFactory<Types> for Peers {
    type Network = Peer;

    async fn new_client(&mut self, _: u64, node: &BasicNode) -> Peer {
        Peer(node.addr.clone())
    }
}

impl Peer {
    async fn ask<T: DeserializeOwned>(&self, request: Request, option: RPCOption) -> Result<T, Unreachable<Types>> {
        let exchange = async {
            let mut stream = BufStream::new(TcpStream::connect((self.0.as_str(), PORT)).await?);
            send(&mut stream, &request).await?;
            receive(&mut stream).await
        };
        let reply = timeout(option.hard_ttl(), exchange).await.unwrap_or_else(|late| Err(late.into()));
        reply.map_err(|error: io::Error| Unreachable::new(&error))
    }
}

impl RaftNetworkV2<Types> for Peer {
    type SnapshotData = State;

    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<Types>,
        option: RPCOption,
    ) -> Result<AppendResult<Types>, RPCError<Types>> {
        // Only this kind of error can be serialized.
        let reply: Result<_, StreamAppendError<Types>> = self.ask(Request::Append(rpc), option).await?;
        Ok(reply.map_err(Into::into))
    }

    async fn vote(
        &mut self,
        rpc: VoteRequest<Types>,
        option: RPCOption,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        Ok(self.ask(Request::Vote(rpc), option).await?)
    }

    async fn full_snapshot(
        &mut self,
        vote: VoteOf<Types>,
        snapshot: SnapshotOf<Types, State>,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        option: RPCOption,
    ) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        tokio::select! {
            closed = cancel => Err(closed.into()),
            reply = self.ask(Request::Install(vote, snapshot.meta, snapshot.snapshot), option) => Ok(reply?),
        }
    }
}
