//! How many requests a second a cluster of three etcd takes from direct clients.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use serde_json::{Value, json};
use temblor::internal::{MachineNetwork, address};

/// How long clients send requests.
const LENGTH: Duration = Duration::from_secs(5);
/// Within this time a cluster has a leader.
const PATIENCE: Duration = Duration::from_secs(20);

/// What the clients do.
pub(crate) struct Load {
    /// They send these in turn, again and again.
    pub requests: Vec<Request>,
    /// How many there are, each with one request at a time.
    pub clients: usize,
    /// They use this many of the nodes.
    pub nodes: usize,
    /// Further flags for etcd.
    pub flags: &'static [&'static str],
}

impl Load {
    /// Small writes to the first node.
    pub(crate) fn writes() -> Self {
        Self { requests: vec![Request::write()], clients: 32, nodes: 1, flags: &[] }
    }
}

/// A request to the gateway that every version has, as it is sent.
pub(crate) struct Request(String);

impl Request {
    /// `call` is the end of a path below `/v3/kv/`.
    pub(crate) fn new(call: &str, body: &Value) -> Self {
        let body = body.to_string();
        Self(format!("POST /v3/kv/{call} HTTP/1.1\r\nHost: etcd\r\nContent-Length: {}\r\n\r\n{body}", body.len()))
    }

    fn write() -> Self {
        Self::new("put", &json!({ "key": "YQ==", "value": "Yg==" }))
    }
}

/// Daemons that end with the measurement.
struct Cluster(Vec<Child>);

impl Drop for Cluster {
    fn drop(&mut self) {
        for daemon in &mut self.0 {
            // One that has ended by itself is just as well.
            let _ = daemon.kill().and_then(|()| daemon.wait());
        }
    }
}

/// All three on one address, each with ports of its own.
pub(crate) fn on_loopback(load: &Load) -> io::Result<f64> {
    let place = |at: usize| (Ipv4Addr::LOCALHOST, 23_790 + 10 * at as u16);
    measure(load, place, |command, _| command.spawn(), |at| TcpStream::connect(place(at)))
}

/// Each in a network of its own, with the usual ports.
pub(crate) fn between_machines(network: &MachineNetwork, load: &Load) -> io::Result<f64> {
    let place = |at: usize| (address(at), 2_379);
    let start = |command: &mut Command, at: usize| {
        network.begin_incarnation(at)?.enclose(command);
        command.spawn()
    };
    measure(load, place, start, |at| network.within(at, || TcpStream::connect(place(at))))
}

/// A single one that runs already, or is about to; so many clients write to it.
pub(crate) fn on_this_machine(clients: &str) -> io::Result<f64> {
    let load = Load { clients: clients.parse().map_err(io::Error::other)?, ..Load::writes() };
    drive(&load, 1, |_| TcpStream::connect((Ipv4Addr::LOCALHOST, 2_379)))
}

fn measure(
    load: &Load,
    place: impl Fn(usize) -> (Ipv4Addr, u16),
    start: impl Fn(&mut Command, usize) -> io::Result<Child>,
    connect: impl Fn(usize) -> io::Result<TcpStream>,
) -> io::Result<f64> {
    // In memory, so that no disk is measured.
    let folder = tempfile::tempdir_in("/dev/shm")?;
    let url = |at: usize, beside: u16| {
        let (address, port) = place(at);
        format!("http://{}", SocketAddr::from((address, port + beside)))
    };
    let all = [0, 1, 2].map(|at| format!("n{at}={}", url(at, 1))).join(",");
    let mut cluster = Cluster(Vec::new());
    for at in 0..3 {
        let mut command = Command::new("etcd");
        command.current_dir(folder.path()).stdout(Stdio::null()).stderr(Stdio::null());
        command.args(["--name", &format!("n{at}"), "--initial-cluster", &all]).args(load.flags);
        for (name, beside) in [("listen-client", 0), ("advertise-client", 0), ("listen-peer", 1)] {
            command.args([format!("--{name}-urls"), url(at, beside)]);
        }
        command.args(["--initial-advertise-peer-urls", &url(at, 1)]);
        cluster.0.push(start(&mut command, at)?);
    }
    drive(load, 3, connect)
}

/// Waits until so many nodes take a write, and then measures.
fn drive(load: &Load, nodes: usize, connect: impl Fn(usize) -> io::Result<TcpStream>) -> io::Result<f64> {
    let open = |at: usize| connect(at).and_then(|stream| stream.set_nodelay(true).map(|()| BufReader::new(stream)));
    let begun = Instant::now();
    while let Err(error) = (0..nodes).try_for_each(|at| send(&mut open(at)?, &Request::write())) {
        if begun.elapsed() > PATIENCE {
            return Err(error);
        }
        thread::sleep(Duration::from_millis(50));
    }
    let clients: io::Result<Vec<_>> = (0..load.clients).map(|client| open(client % load.nodes)).collect();
    rate(clients?, &load.requests)
}

/// How many requests a second these clients get done. An error ends the measurement: it would flatter the comparison.
fn rate(clients: Vec<BufReader<TcpStream>>, requests: &[Request]) -> io::Result<f64> {
    let (begun, sent) = (Instant::now(), AtomicUsize::new(0));
    let work = |mut client| {
        while begun.elapsed() < LENGTH {
            send(&mut client, &requests[sent.fetch_add(1, Ordering::Relaxed) % requests.len()])?;
        }
        io::Result::Ok(())
    };
    thread::scope(|scope| {
        let clients: Vec<_> = clients.into_iter().map(|client| scope.spawn(move || work(client))).collect();
        clients.into_iter().try_for_each(|client| client.join().expect("it does not panic"))
    })?;
    Ok(sent.into_inner() as f64 / begun.elapsed().as_secs_f64())
}

/// Makes one request, and discards the body of the response.
fn send(connection: &mut BufReader<TcpStream>, request: &Request) -> io::Result<()> {
    connection.get_mut().write_all(request.0.as_bytes())?;
    let status = line(connection)?;
    let mut length = None;
    loop {
        match line(connection)?.to_ascii_lowercase().split_once(':') {
            Some(("content-length", value)) => length = value.trim().parse().ok(),
            Some(_) => {}
            None => break,
        }
    }
    match length {
        Some(length) => connection.read_exact(&mut vec![0; length])?,
        None => skip_chunks(connection)?,
    }
    if status.starts_with("HTTP/1.1 200") { Ok(()) } else { Err(io::Error::other(format!("etcd replied {status}"))) }
}

fn skip_chunks(connection: &mut BufReader<TcpStream>) -> io::Result<()> {
    while let size @ 1.. = usize::from_str_radix(&line(connection)?, 16).map_err(io::Error::other)? {
        connection.read_exact(&mut vec![0; size + 2])?;
    }
    // Trailers end with an empty line.
    while !line(connection)?.is_empty() {}
    Ok(())
}

/// A line without its end.
fn line(connection: &mut BufReader<TcpStream>) -> io::Result<String> {
    connection.lines().next().unwrap_or(Err(io::ErrorKind::UnexpectedEof.into()))
}
