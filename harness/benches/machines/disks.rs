//! The cost and the honesty of served disks: how fast etcd and PostgreSQL commit on them and on the plain disk, and that neither loses
//! anything in a hundred power failures.

use std::fs;
use std::io;
use std::path::Path;
use std::process::Command;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::thread;

use serde_json::Value;
use temblor::internal::fresh_seed;

use crate::figures::median;

/// The role in which this program is a client of etcd within a machine.
pub(crate) const CLIENT: &str = "etcd-client";
const ROUNDS: usize = 3;
const AIM: f64 = 0.7;
const FAILURES: u64 = 100;
/// Runs mostly wait, so several go side by side.
const JOBS: usize = 3;

/// Each script starts a server in its directory, and prints the commits a second of `$1` clients as its last line. `$0` is this program.
const LOADS: [(&str, &str); 2] = [
    ("etcd", r#"etcd 2>/dev/null & "$0" etcd-client "$1"; kill $!; wait"#),
    (
        "PostgreSQL",
        r#"PATH=$(ls -d /usr/lib/postgresql/*/bin | tail -n 1):$PATH
        initdb -D db && pg_ctl start -D db -w -o '-k /tmp' && pgbench -h /tmp -i postgres || exit
        rate=$(pgbench -h /tmp -N -c "$1" -T 5 postgres | awk '/^tps/ { print $3 }')
        pg_ctl stop -D db -m immediate && echo "$rate""#,
    ),
];

pub(crate) fn measure_commits() -> io::Result<()> {
    println!(
        "| system | clients | commits a second, plain | served | ratio | aim {AIM} | memory of the disk |\n|{}",
        " --- |".repeat(7)
    );
    for (name, script) in LOADS {
        for clients in [1, 8] {
            let (mut plain, mut served, mut memory) = (Vec::new(), Vec::new(), 0);
            for _ in 0..ROUNDS {
                plain.push(commits(script, clients, &[])?.0);
                let (rate, bytes) = commits(script, clients, &["--disk", "ext4"])?;
                served.push(rate);
                memory = memory.max(bytes);
            }
            let (plain, served) = (median(&mut plain), median(&mut served));
            let (ratio, aim) = (served / plain, if served / plain >= AIM { "met" } else { "MISSED" });
            println!(
                "| {name} | {clients} | {plain:.0} | {served:.0} | {ratio:.2} | {aim} | {:.1} MB |",
                memory as f64 / 1e6
            );
        }
    }
    Ok(())
}

pub(crate) fn measure_power_failures() -> io::Result<()> {
    println!(
        "| system | power failures | runs | with a violation | inconclusive | memory of a node's disk |\n|{}",
        " --- |".repeat(6)
    );
    for system in ["etcd", "postgresql"] {
        let [failures, runs, violations, undecided, memory] = [(); 5].map(|()| AtomicU64::new(0));
        let work = || {
            while failures.load(Relaxed) < FAILURES {
                let seed = fresh_seed().to_string();
                let out = scratch().join(format!("{system}-{seed}"));
                let code = run(&[system, "--nemesis", "power-failure", "--seed", &seed], &out)?;
                runs.fetch_add(1, Relaxed);
                violations.fetch_add(u64::from(code == 1), Relaxed);
                undecided.fetch_add(u64::from(code > 1), Relaxed);
                memory.fetch_max(peak_bytes(&out)?, Relaxed);
                // Only a run that was judged to its end shows that nothing was lost.
                let history = fs::read_to_string(out.join("latest/history.jsonl"))?;
                let bitten = history.matches(r#""type":"ok","f":"power-failure""#).count() as u64;
                failures.fetch_add(if code <= 1 { bitten } else { 0 }, Relaxed);
                if runs.load(Relaxed) > FAILURES {
                    return Err(io::Error::other("most runs had no power failure, or no verdict"));
                }
            }
            Ok(())
        };
        thread::scope(|scope| {
            let jobs: Vec<_> = (0..JOBS).map(|_| scope.spawn(work)).collect();
            jobs.into_iter().try_for_each(|job| job.join().expect("it does not panic"))
        })?;
        let [failures, runs, violations, undecided, memory] =
            [failures, runs, violations, undecided, memory].map(AtomicU64::into_inner);
        println!("| {system} | {failures} | {runs} | {violations} | {undecided} | {} MB |", memory / 1_000_000);
    }
    println!("The runs are in {}.", scratch().display());
    Ok(())
}

/// Runs a script as the set-up of a machine. Returns its rate, and the memory of its disk.
fn commits(script: &str, clients: usize, flags: &[&str]) -> io::Result<(f64, u64)> {
    fs::create_dir_all(scratch())?;
    let folder = tempfile::tempdir_in(scratch())?;
    let (program, temblor) = (std::env::current_exe()?, env!("CARGO_BIN_EXE_temblor"));
    let description = folder.path().join("load.toml");
    fs::write(
        &description,
        format!(
            "format = 1\nabout = 'a load'\nnodes = 1\nunset = ['PG*', 'LANG*', 'LC_*']\npromises.echo = ['echoes-exact']\n\
             prepare = [{{ first = ['sh', '-c', {script:?}, {program:?}, '{clients}'] }}]\n\
             adapter = {{ command = [{temblor:?}, 'node', 'echo'], asks = ['echo'], ready = '120s' }}\n"
        ),
    )?;
    let words = [&*description.to_string_lossy(), "--nemesis", "none", "--time-limit", "100ms", "--settle", "100ms"]
        .map(str::to_owned);
    run(&Vec::from_iter(words.iter().map(String::as_str).chain(flags.iter().copied())), folder.path())?;
    let log = fs::read_to_string(folder.path().join("latest/nodes/n1.prepare-1.log"))?;
    let rate = log.lines().last().and_then(|line| line.parse().ok()).ok_or_else(|| io::Error::other(log.clone()))?;
    Ok((rate, peak_bytes(folder.path())?))
}

fn run(words: &[&str], out: &Path) -> io::Result<i32> {
    let output = Command::new(env!("CARGO_BIN_EXE_temblor")).arg("run").args(words).arg("--out").arg(out).output()?;
    let code = output.status.code().filter(|code| [0, 1, 3, 4].contains(code));
    code.ok_or_else(|| io::Error::other(String::from_utf8_lossy(&output.stderr)))
}

fn peak_bytes(out: &Path) -> io::Result<u64> {
    let record: Value = serde_json::from_slice(&fs::read(out.join("latest/run.json"))?)?;
    let disks = record["run"]["disks"].as_object().into_iter().flat_map(|disks| disks.values());
    Ok(disks.filter_map(|disk| disk["peak_bytes"].as_u64()).max().unwrap_or(0))
}

/// It lies on the plain disk, unlike /tmp on many hosts.
fn scratch() -> std::path::PathBuf {
    Path::new(env!("CARGO_TARGET_TMPDIR")).join("disks")
}
