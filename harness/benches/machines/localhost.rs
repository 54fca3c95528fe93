//! What a shared localhost and a launcher cost. This program is also the servers, their client and their launcher.

use std::io::{self, BufRead as _, BufReader, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{SystemTime, UNIX_EPOCH};
use std::{env, fs};

use crate::figures::median;

const PORT: u16 = 7_000;
/// How often each figure is measured, and how many servers a launcher starts.
const ROUNDS: usize = 5;
const SERVERS: u16 = 5;
/// What precedes a figure in the output of these programs.
const MARK: &str = "figure ";

/// Plays the part that the arguments name, if any.
pub(crate) fn play(arguments: &[String]) -> Option<io::Result<()>> {
    match arguments {
        [part] if part == "echo" => Some(echo()),
        [part, host] if part == "trips" => Some(trips(host)),
        [part] if part == "launch" => Some(launch()),
        [part, _, begun] if part == "started" => Some(started(begun)),
        _ => None,
    }
}

pub(crate) fn measure() -> io::Result<()> {
    let folder = tempfile::tempdir()?;
    let program = env::current_exe()?.display().to_string();
    let name = program.rsplit('/').next().unwrap_or_default();
    let common = "format = 1\nabout = ''\nmodel.settle = '100ms'\ntest = [{ name = 'none', command = ['true'] }]";
    let echo =
        format!("nodes = 1\nready.port = {PORT}\nprocess = [{{ name = 'echo', command = [{program:?}, 'echo'] }}]");
    fs::write(folder.path().join("own.toml"), format!("{common}\n{echo}"))?;
    fs::write(folder.path().join("shared.toml"), format!("{common}\nlocalhost = 'shared'\n{echo}"))?;
    let launched = format!(
        "localhost = 'shared'\nnodes = {SERVERS}\nlauncher = {{ command = [{program:?}, 'launch'], wait = 'exit' }}\n\
         process = [{{ name = 'server', started-as = '{name} started <number>' }}]"
    );
    fs::write(folder.path().join("launched.toml"), format!("{common}\n{launched}"))?;

    let mut all: [Vec<f64>; 5] = Default::default();
    for _ in 0..ROUNDS {
        all[0].extend(figures(&up(folder.path(), &["own.toml", "--plain", "--", &program, "trips", "n1"])?));
        all[1].extend(figures(&up(folder.path(), &["shared.toml", "--plain", "--", &program, "trips", "127.0.0.1"])?));
        all[2].extend(figures(&String::from_utf8_lossy(
            &Command::new(&program).args(["launch"]).env("ALONE", "1").output()?.stdout,
        )));
        for (at, flags) in [(3, &["--plain"][..]), (4, &[])] {
            up(folder.path(), &[&["launched.toml"], flags, &["--", "true"]].concat())?;
            all[at].extend(figures(&fs::read_to_string(folder.path().join("results/latest/nodes/launcher.stderr"))?));
        }
    }

    let [own, shared, direct, plain, full] = all.map(|mut figures| median(&mut figures));
    println!(
        "round trip of 64 bytes: own addresses {own:.1} us, shared localhost {shared:.1} us, ratio {:.2}",
        shared / own
    );
    println!(
        "start of a server: directly {direct:.1} ms, on a machine {plain:.1} ms, with a disk and a clock {full:.1} ms"
    );
    Ok(())
}

fn up(folder: &Path, arguments: &[&str]) -> io::Result<String> {
    let output = Command::new(env!("CARGO_BIN_EXE_temblor")).arg("up").args(arguments).current_dir(folder).output()?;
    let said = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    if output.status.success() { Ok(said) } else { Err(io::Error::other(said)) }
}

fn figures(output: &str) -> Vec<f64> {
    output.lines().filter_map(|line| line.strip_prefix(MARK)?.trim().parse().ok()).collect()
}

fn echo() -> io::Result<()> {
    for stream in TcpListener::bind(("0.0.0.0", PORT))?.incoming() {
        let mut stream = stream?;
        stream.set_nodelay(true)?;
        let mut bytes = [0; 64];
        while stream.read_exact(&mut bytes).and_then(|()| stream.write_all(&bytes)).is_ok() {}
    }
    Ok(())
}

fn trips(host: &str) -> io::Result<()> {
    println!("{MARK}{}", crate::median_round_trip(&mut TcpStream::connect((host, PORT))?)?);
    Ok(())
}

/// Starts the servers one after the other, and prints how long each took to reach its first line.
fn launch() -> io::Result<()> {
    for number in 1..=SERVERS {
        let mut command = Command::new(env::current_exe()?);
        command.args(["started", &number.to_string(), &now_ms().to_string()]);
        let mut server = command.stdout(Stdio::piped()).stderr(Stdio::null()).spawn()?;
        let mut line = String::new();
        BufReader::new(server.stdout.take().expect("it is a pipe")).read_line(&mut line)?;
        print!("{line}");
        // Without temblor, nobody else would end the server.
        if env::var_os("ALONE").is_some() {
            server.kill()?;
            server.wait()?;
        }
    }
    Ok(())
}

fn started(begun_ms: &str) -> io::Result<()> {
    println!("{MARK}{}", now_ms() - begun_ms.parse::<f64>().map_err(io::Error::other)?);
    TcpListener::bind(("127.0.0.1", 0))?.accept().map(drop)
}

fn now_ms() -> f64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs_f64() * 1e3
}
