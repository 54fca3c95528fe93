//! The control socket of a run, over which the user's scripts and tests request faults.
//!
//! A script sends a line of JSON and gets one back. This file only carries the lines to and from the run's event loop.
//! Only the user who runs temblor can open the socket.

use std::collections::BTreeMap;
use std::fs::{self, DirBuilder, Permissions};
use std::io;
use std::os::unix::fs::{DirBuilderExt as _, PermissionsExt as _, symlink};
use std::path::{Path, PathBuf};

use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;

use super::events::ControllerEvent;
use crate::host::files::by_short_path;
use crate::testbed::machines::control::{CONTROL_FOLDER, CONTROL_INSIDE, SOCKET, STOP_FAULTS, line};

/// The longest request, in bytes.
const LINE_MAX: u64 = 256 << 10;
/// The most connections at a time.
const CONNECTIONS_MAX: usize = 256;

/// The socket and the helper programs in its folder. Dropping this removes the folder.
#[derive(Debug)]
pub(super) struct Socket {
    folder: PathBuf,
    /// The connections that wait for a reply.
    pub waiting: BTreeMap<u64, oneshot::Sender<Value>>,
    _tasks: JoinSet<()>,
}

/// Creates the folder of the socket beside these logs, unless it exists.
pub(crate) fn control_folder(logs: &Path) -> io::Result<PathBuf> {
    let folder = logs.join(CONTROL_FOLDER);
    DirBuilder::new().recursive(true).mode(0o700).create(&folder).map(|()| folder)
}

impl Socket {
    /// Creates the socket in a subfolder of `logs`, and starts to accept connections. Call this within a `LocalSet`.
    pub(super) fn open(logs: &Path, events: mpsc::Sender<ControllerEvent>) -> io::Result<Self> {
        let mut socket = Self { folder: control_folder(logs)?, waiting: BTreeMap::new(), _tasks: JoinSet::new() };
        let path = socket.folder.join(SOCKET);
        let listener = by_short_path(&path, |path| UnixListener::bind(path))?;
        fs::set_permissions(&path, Permissions::from_mode(0o600))?;
        // Nodes see this folder as `CONTROL_INSIDE`. Give them temblor itself, and a script that pauses the faults.
        let pause = socket.folder.join(STOP_FAULTS);
        fs::create_dir(socket.folder.join("bin"))?;
        symlink(std::env::current_exe()?, socket.folder.join("bin/temblor"))?;
        let command = format!("{CONTROL_INSIDE}/bin/temblor ctl --socket {CONTROL_INSIDE}/{SOCKET} quiet");
        fs::write(&pause, format!("#!/bin/sh\nexec {command} \"$1\" >/dev/null\n"))?;
        fs::set_permissions(&pause, Permissions::from_mode(0o700))?;

        socket._tasks.spawn_local(accept(listener, events));
        Ok(socket)
    }
}

impl Drop for Socket {
    fn drop(&mut self) {
        // A socket without a listener does no harm.
        let _ = fs::remove_dir_all(&self.folder);
    }
}

/// Numbers the connections, and serves each in a task of its own.
async fn accept(listener: UnixListener, events: mpsc::Sender<ControllerEvent>) {
    let mut connections = JoinSet::new();
    for number in 0..u64::MAX {
        let Ok((mut stream, _)) = listener.accept().await else {
            // Out of descriptors, for now.
            tokio::time::sleep(super::logs::POLL_INTERVAL).await;
            continue;
        };
        // Closed connections don't count towards the limit.
        while connections.try_join_next().is_some() {}
        if connections.len() >= CONNECTIONS_MAX {
            let why = format!("the socket accepts at most {CONNECTIONS_MAX} connections at a time");
            let _ = stream.write_all(&refusal(&why)).await;
            continue;
        }

        let events = events.clone();
        connections.spawn_local(async move {
            serve(number, stream, &events).await;
            let _ = events.send(ControllerEvent::Disconnected(number)).await;
        });
    }
}

/// Passes on one request after the other, until the connection or the run ends.
async fn serve(connection: u64, stream: UnixStream, events: &mpsc::Sender<ControllerEvent>) -> Option<()> {
    let mut stream = BufReader::new(stream);
    loop {
        let mut request = Vec::new();
        let length = (&mut stream).take(LINE_MAX + 1).read_until(b'\n', &mut request).await.ok()?;
        if length == 0 {
            return None;
        }
        if length as u64 > LINE_MAX {
            return stream.write_all(&refusal(&format!("a request can be at most {} KB", LINE_MAX >> 10))).await.ok();
        }

        let (reply, replied) = oneshot::channel();
        events.send(ControllerEvent::Requested { connection, request, reply }).await.ok()?;
        stream.write_all(&line(&replied.await.ok()?)).await.ok()?;
    }
}

fn refusal(why: &str) -> Vec<u8> {
    line(&json!({ "ok": false, "error": why }))
}
