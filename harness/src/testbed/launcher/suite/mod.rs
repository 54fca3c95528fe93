//! Runs a suite: a user's tests that start and kill their own servers (`harness/docs/suites.md`).
//!
//! ```text
//! `tracer`       runs the suite under ptrace(2), and knows which of its threads belong to which server
//! `servers`      asks the controller for a node at each exec of a server, and reports how the server ends
//! `stand_in`     takes the server's place for a moment, and gives it a network namespace that the controller connects
//! `faults`       kills and pauses a server, without the suite's knowledge
//! `calls`        sees what a server prints, and where it listens
//! `disk_mounts`  mounts the node's served disk on the server's data folder
//! `killers`      holds the suite after its SIGKILL until that folder is back
//! ```
//!
//! **Why does a server stay on the suite's machine, unlike that of a launcher?** Suites signal their servers' children,
//! read pid files and logs, and connect to Unix sockets. All that works as usual if only the network and the data
//! folder are the node's.

mod calls;
mod channel;
mod disk_mounts;
mod faults;
mod killers;
mod output;
mod raw;
mod servers;
pub(in crate::testbed) mod stand_in;
mod status;
mod stops;
pub(in crate::testbed) mod tracer;

use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use super::{Match, ServerCommand, command_of};
use crate::store::case_lines::CaseLine;

/// The number of a server within one execution. It keeps that when temblor restarts it.
pub(crate) type ServerId = u32;

/// The settings of a suite's tracer.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct SuiteSpec {
    /// Each pattern of `started-as`, with the `data-folder` of its process.
    pub patterns: Vec<(String, Option<String>)>,
    /// The controller's abstract socket. Without one, this is a survey, in which all servers stay where they are.
    pub socket: Option<String>,
    /// `None` if the suite works on the host's own files.
    pub private_copy: Option<PrivateCopy>,
}

/// What a suite needs for a [`Workspace`](super::Workspace) of its own.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct PrivateCopy {
    pub logs: PathBuf,
    /// Paths of the host that have to stay visible, even in a temporary folder.
    pub kept: Vec<PathBuf>,
}

/// A line from the tracer, which then waits for the [`Reply`]. So the controller knows of an event before the suite
/// does.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Report {
    /// The suite has started a server, which needs a node.
    New {
        server: ServerId,
        found: Match,
        pid: i32,
        command: Box<ServerCommand>,
        folder: Option<PathBuf>,
    },
    /// Only a stand-in is left of the server. It waits for [`Order::Start`].
    Parked(ServerId),
    /// The server's data folder has to go to its node's disk. The folder's descriptor was sent.
    Lend(ServerId),
    /// The server is about to run. Its network namespace was sent, and with `has_loan`, which means that its disk is
    /// mounted, also the FUSE device and /proc.
    Starting {
        server: ServerId,
        has_loan: bool,
        is_abandoned: bool,
    },
    /// The server listens. One on a Unix socket has no port.
    Listens {
        server: ServerId,
        pid: i32,
        port: Option<u16>,
    },
    /// A process of the server has died of a fatal signal that the suite has not sent.
    Crashed {
        server: ServerId,
        status: String,
    },
    /// The suite is making a process of the server crash, perhaps its main one.
    Provoked {
        server: ServerId,
        is_main: bool,
    },
    /// No thread of a killed server will run again, so its disk may answer their calls.
    Dying(ServerId),
    Paused(ServerId),
    /// Another server uses the folder on which this server's disk is mounted.
    Shared(ServerId),
    /// The server's disk is unmounted, and its data folder needs its files back. `is_killed`: the suite has killed the
    /// server.
    Returned {
        server: ServerId,
        is_killed: bool,
    },
    /// All processes of the server have ended. `is_signalled`: the suite has asked for that.
    Ended {
        server: ServerId,
        status: String,
        is_signalled: bool,
    },
    /// Some process has called `sync` or `syncfs`.
    Synced,
    Case(CaseLine),
}

/// A line from the controller.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Message {
    Reply(Reply),
    Order(ServerId, Order),
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Reply {
    Done,
    Refused,
    Placed(ServerSetup),
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) enum Order {
    Start,
    Kill,
    Pause,
    Resume,
}

/// How a server runs on its node.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct ServerSetup {
    pub log: PathBuf,
    pub program: String,
    pub arguments: Vec<String>,
    pub restart_arguments: Vec<String>,
    /// The variables that the description adds.
    pub environment: BTreeMap<String, String>,
    pub has_disk: bool,
}

impl SuiteSpec {
    /// The command that runs a suite under the tracer.
    pub(crate) fn command(&self, suite: Vec<String>) -> io::Result<Vec<String>> {
        Ok([command_of(tracer::VERB, self)?, suite].concat())
    }
}
