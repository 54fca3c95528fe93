//! The cost of nodes as machines: `cargo bench -p temblor --bench machines`.
//!
//! Measured are how long it takes until 3, 5 and 50 machines answer; and, through the router and over loopback in the
//! same run, the round trip of 64 bytes and one TCP stream; how many packets the router carries in a second of
//! processor time; where etcd is installed, how many writes a second a cluster of three takes, on loopback and
//! between machines, and how a run of it compares with direct clients; and what is left of 50 runs whose controller
//! was killed. With `-- load`, only the run of etcd is compared.
//!
//! With `-- disks`, etcd and PostgreSQL commit on a served disk and on the plain one. With `-- power`, each has a hundred power failures.
//! With `-- localhost`, a shared localhost is compared with the machines' own addresses, and a launcher's starts with direct ones.
#![allow(clippy::print_stdout, reason = "a benchmark prints its figures")]

mod disks;
mod etcd;
#[path = "../figures/mod.rs"]
mod figures;
mod killed;
mod load;
mod localhost;

use std::fs;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{Ipv4Addr, TcpListener, TcpStream, UdpSocket};
use std::path::Path;
use std::process::{Child, Command, ExitCode, Stdio};
use std::time::{Duration, Instant};
use std::{env, io, thread};

use figures::median;
use temblor::internal::{
    ContainmentMode, MachineNetwork, MachineSpec, Program, RunClock, SwitchSettings, address, contain, run_machine,
};

/// How many machines are set up.
const SIZES: [usize; 3] = [3, 5, 50];
/// Round trips of 64 bytes.
const TRIPS: usize = 20_000;
/// How long streams and packets are sent.
const LENGTH: Duration = Duration::from_secs(2);

fn main() -> ExitCode {
    let arguments: Vec<String> = env::args().collect();
    if arguments.get(1).is_some_and(|role| role == "machine") {
        return run_machine(arguments.get(2).map(Path::new)).into();
    }
    let other_part = match arguments.get(1).map(String::as_str) {
        Some(disks::CLIENT) => Some(etcd::on_this_machine(&arguments[2]).map(|rate| println!("{rate}"))),
        Some(part @ ("disks" | "power")) => {
            figures::heading(&format!("cargo bench -p temblor --bench machines -- {part}"));
            Some(if part == "disks" { disks::measure_commits() } else { disks::measure_power_failures() })
        }
        Some("localhost") => {
            figures::heading("cargo bench -p temblor --bench machines -- localhost");
            Some(localhost::measure())
        }
        _ => localhost::play(&arguments[1..]),
    };
    if let Some(done) = other_part {
        return done.map_or_else(|error| panic!("{error}"), |()| ExitCode::SUCCESS);
    }
    let is_load_only = arguments.iter().any(|word| word == "load");
    let measured = contain(ContainmentMode::Auto, || match if is_load_only { measure_load() } else { measure() } {
        Ok(()) => 0,
        Err(error) => panic!("{error}"),
    });
    measured.into()
}

fn measure() -> io::Result<()> {
    figures::heading("cargo bench -p temblor --bench machines");
    for machines in SIZES {
        println!("{machines:3} machines answer after {:7.1} ms", ms(set_up(machines)?));
    }
    let network = open(2, tempfile::tempdir()?.path())?;
    let through = || -> io::Result<(TcpStream, TcpStream)> {
        let listener = network.within(1, || TcpListener::bind((address(1), 0)))?;
        let opened = network.within(0, || TcpStream::connect(listener.local_addr()?))?;
        Ok((opened, listener.accept()?.0))
    };
    let (direct_us, routed_us) = (round_trip(local()?)?, round_trip(through()?)?);
    println!("round trip of 64 bytes: loopback {direct_us:.1} us, router {routed_us:.1} us");
    let (direct, routed) = (stream(local()?)?, stream(through()?)?);
    println!("one TCP stream: loopback {direct:.1} Gbit/s, router {routed:.1} Gbit/s");
    println!("packets of 64 bytes: {:.0} in a second of processor time", packets(&network)?);
    println!("lost since the router was too slow: {}", network.losses().overrun);
    let writes = etcd::Load::writes();
    match (etcd::on_loopback(&writes), etcd::between_machines(&open(3, tempfile::tempdir()?.path())?, &writes)) {
        (Ok(direct), Ok(routed)) => println!("writes to etcd: loopback {direct:.0} a second, router {routed:.0}"),
        (Err(error), _) | (_, Err(error)) => println!("writes to etcd: not measured: {error}"),
    }
    match load::measure(&open(3, tempfile::tempdir()?.path())?) {
        Ok(rates) => println!("requests to etcd: {rates}"),
        Err(error) => println!("requests to etcd: not measured: {error}"),
    }
    println!("left of {} runs that were killed: {:?}", killed::TIMES, killed::left_behind()?);
    Ok(())
}

fn measure_load() -> io::Result<()> {
    figures::heading("cargo bench -p temblor --bench machines -- load");
    println!("requests to etcd: {}", load::measure(&open(3, tempfile::tempdir()?.path())?)?);
    Ok(())
}

fn ms(time: Duration) -> f64 {
    time.as_secs_f64() * 1e3
}

fn open(machines: usize, folder: &Path) -> io::Result<MachineNetwork> {
    let trace = fs::File::create(folder.join("messages.jsonl"))?;
    let names = (1..=machines).map(|number| format!("n{number}")).collect();
    MachineNetwork::open(SwitchSettings { names, seed: 7, clock: RunClock::start(), trace }).map_err(io::Error::other)
}

/// The time until this many machines have answered a line each.
fn set_up(machines: usize) -> io::Result<Duration> {
    let folder = tempfile::tempdir()?;
    let begun = Instant::now();
    let network = open(machines, folder.path())?;
    let started: io::Result<Vec<Child>> = (0..machines).map(|at| start(&network, at, folder.path())).collect();
    let mut started = started?;
    for machine in &mut started {
        machine.stdin.take().expect("it is a pipe").write_all(b"?\n")?;
        BufReader::new(machine.stdout.take().expect("it is a pipe")).read_line(&mut String::new())?;
    }
    let taken = begun.elapsed();
    started.iter_mut().try_for_each(|machine| machine.wait().map(drop))?;
    Ok(taken)
}

fn start(network: &MachineNetwork, at: usize, folder: &Path) -> io::Result<Child> {
    let adapter = Program { name: "cat".to_owned(), command: vec!["cat".to_owned()], environment: [].into() };
    let (data, logs) = (folder.to_owned(), folder.to_owned());
    let name = format!("n{}", at + 1);
    let (preparations, daemons) = (vec![], vec![]);
    let machine_spec = MachineSpec { name, hosts: [].into(), data, logs, preparations, daemons, adapter };
    let file = folder.join(format!("{at}.json"));
    fs::write(&file, serde_json::to_vec(&machine_spec)?)?;
    let mut command = Command::new(env::current_exe()?);
    command.arg("machine").arg(file).stdin(Stdio::piped()).stdout(Stdio::piped());
    network.begin_incarnation(at)?.enclose(&mut command);
    command.spawn()
}

/// A connection over loopback.
fn local() -> io::Result<(TcpStream, TcpStream)> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
    Ok((TcpStream::connect(listener.local_addr()?)?, listener.accept()?.0))
}

/// The median time of a round trip, us.
fn round_trip((mut here, mut there): (TcpStream, TcpStream)) -> io::Result<f64> {
    there.set_nodelay(true)?;
    let echo = thread::spawn(move || {
        let mut bytes = [0; 64];
        while there.read_exact(&mut bytes).and_then(|()| there.write_all(&bytes)).is_ok() {}
    });
    let time = median_round_trip(&mut here);
    drop(here);
    echo.join().expect("it does not panic");
    time
}

/// The same for a connection whose other end echoes.
fn median_round_trip(here: &mut TcpStream) -> io::Result<f64> {
    here.set_nodelay(true)?;
    let mut times = Vec::with_capacity(TRIPS);
    for _ in 0..TRIPS {
        let begun = Instant::now();
        here.write_all(&[0; 64])?;
        here.read_exact(&mut [0; 64])?;
        times.push(begun.elapsed().as_secs_f64() * 1e6);
    }
    Ok(median(&mut times))
}

/// How much one connection carries, Gbit/s.
fn stream((mut here, mut there): (TcpStream, TcpStream)) -> io::Result<f64> {
    let sink = thread::spawn(move || {
        let (mut buffer, mut sum) = (vec![0; 256 << 10], 0);
        while let Ok(count @ 1..) = there.read(&mut buffer) {
            sum += count;
        }
        sum
    });
    let (begun, bytes) = (Instant::now(), vec![0; 256 << 10]);
    while begun.elapsed() < LENGTH {
        here.write_all(&bytes)?;
    }
    drop(here);
    let sum = sink.join().expect("it does not panic");
    Ok(sum as f64 * 8.0 / 1e9 / begun.elapsed().as_secs_f64())
}

/// How many packets the router carries in a second of its own processor time.
fn packets(network: &MachineNetwork) -> io::Result<f64> {
    let [from, to] = [0, 1].map(|at| network.within(at, || UdpSocket::bind((address(at), 0))));
    let (from, to) = (from?, to?);
    from.connect(to.local_addr()?)?;
    let carried = || network.counters().iter().map(|(.., counters)| counters.tally.frames_out).sum::<u64>();
    let (before, busy, begun) = (carried(), busy_ns()?, Instant::now());
    while begun.elapsed() < LENGTH {
        from.send(&[0; 64])?;
    }
    Ok((carried() - before) as f64 * 1e9 / (busy_ns()? - busy) as f64)
}

/// How much processor time the router's thread has had, ns.
fn busy_ns() -> io::Result<u64> {
    for thread in fs::read_dir("/proc/self/task")? {
        let folder = thread?.path();
        if fs::read_to_string(folder.join("comm"))?.trim() == "router" {
            let times = fs::read_to_string(folder.join("schedstat"))?;
            return times.split(' ').next().and_then(|time| time.parse().ok()).ok_or(io::ErrorKind::InvalidData.into());
        }
    }
    Err(io::ErrorKind::NotFound.into())
}
