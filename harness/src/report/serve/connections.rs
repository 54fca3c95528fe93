//! The connections of `temblor serve`: HTTP/1.1 by hyper, with limits on their number and on how long a client may
//! stall.

use std::convert::Infallible;
use std::fs::File;
use std::io::{self, Cursor, Read};
use std::net::TcpListener;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use hyper::body::{Body, Bytes, Frame, Incoming, SizeHint};
use hyper::http::request::Parts;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Request, Response};
use hyper_util::rt::{TokioIo, TokioTimer};
use nix::sys::socket::{setsockopt, sockopt::TcpUserTimeout};
use tokio::sync::Semaphore;

/// The most replies to prepare at a time: a page with millions of events takes a while.
const THREADS_MAX: usize = 4;
/// The most open connections. With a file each, they fit the usual limit of 1024 open files.
const CONNECTIONS_MAX: usize = 400;
/// How long a client may read nothing, or take to send a request, before the server gives up.
const STALL_TIMEOUT_MS: u32 = 10_000;
/// The most bytes to read from a file at a time.
const CHUNK_BYTES: u64 = 64 * 1024;

pub(super) type Reply = Response<ReplyBody>;

/// The body of a reply. It is read only as fast as the client takes it.
pub(super) struct ReplyBody {
    source: Box<dyn Read + Send>,
    /// Bytes still to send. A file that grows meanwhile is sent at the length that was announced.
    remaining_bytes: u64,
}

/// Sets up a listener for [`serve`].
pub(super) fn prepare(listener: &TcpListener) -> io::Result<()> {
    // Each connection inherits this timeout. hyper has no time limit for writing.
    setsockopt(listener, TcpUserTimeout, &STALL_TIMEOUT_MS)?;
    listener.set_nonblocking(true)
}

/// Replies to every request with `answer`, which may block, until no connection can be accepted.
pub(super) fn serve(
    listener: &TcpListener,
    answer: impl Fn(&Parts) -> Reply + Clone + Send + 'static,
) -> io::Result<Infallible> {
    let service = service_fn(move |request: Request<Incoming>| {
        let answer = answer.clone();
        let (head, _) = request.into_parts();
        tokio::task::spawn_blocking(move || answer(&head))
    });

    let mut http = http1::Builder::new();
    http.timer(TokioTimer::new()).header_read_timeout(Duration::from_millis(STALL_TIMEOUT_MS.into()));
    http.half_close(true).title_case_headers(true);

    let permits = Arc::new(Semaphore::new(CONNECTIONS_MAX));
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_all().max_blocking_threads(THREADS_MAX).build()?;
    runtime.block_on(async {
        let listener = tokio::net::TcpListener::from_std(listener.try_clone()?)?;
        loop {
            let permit = Arc::clone(&permits).acquire_owned().await.expect("the semaphore is never closed");
            let (stream, _) = listener.accept().await?;
            let connection = http.serve_connection(TokioIo::new(stream), service.clone());
            tokio::spawn(async move {
                // An error ends only this connection, and its client sees that.
                let _ = connection.await;
                drop(permit);
            });
        }
    })
}

impl ReplyBody {
    pub(super) fn text(text: String) -> Self {
        Self { remaining_bytes: text.len() as u64, source: Box::new(Cursor::new(text)) }
    }

    /// The file must be a regular one, because it is read on the thread of all connections.
    pub(super) fn file(file: File) -> io::Result<Self> {
        Ok(Self { remaining_bytes: file.metadata()?.len(), source: Box::new(file) })
    }
}

impl Body for ReplyBody {
    type Data = Bytes;
    type Error = io::Error;

    fn poll_frame(mut self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<Option<io::Result<Frame<Bytes>>>> {
        if self.remaining_bytes == 0 {
            return Poll::Ready(None);
        }
        let mut chunk = vec![0; self.remaining_bytes.min(CHUNK_BYTES) as usize];
        self.remaining_bytes -= chunk.len() as u64;
        Poll::Ready(Some(self.source.read_exact(&mut chunk).map(|()| Frame::data(chunk.into()))))
    }

    fn size_hint(&self) -> SizeHint {
        SizeHint::with_exact(self.remaining_bytes)
    }
}
