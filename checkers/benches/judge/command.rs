//! `temblor check` as users call it: on our own lines, on the same ops in EDN, and beside an older program.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Write};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Instant;

use nix::sys::resource::{UsageWho, getrusage};
use nix::sys::time::TimeValLike;
use serde_json::Value;

use crate::figures::Figures;
use crate::generate::{self, Shape};
use crate::{Temporary, measure, transactions};

/// With this argument the program runs `check` once and exits.
pub(crate) const VERB: &str = "--measure-command";
/// How often each command runs; the median counts.
const ROUNDS: usize = 5;

/// Measures the second of these programs, or else the release build, and compares it with the first one.
pub(crate) fn benchmark(lines: u64, programs: &[PathBuf]) -> io::Result<()> {
    let built = Path::new(env!("CARGO_TARGET_TMPDIR")).with_file_name("release/temblor");
    let (older, program) = (programs.first(), programs.get(1).unwrap_or(&built));
    if !program.is_file() {
        return Err(io::Error::other(format!("there is no {}; try `cargo build --release`", program.display())));
    }
    println!("the median of {ROUNDS} runs of `temblor check`; ratios are to the second command, which runs in turn\n");
    println!("{:<44}{:>10}{:>9}{:>9}{:>9}{:>9}", "", "lines", "on core", "ratio", "peak MB", "ratio");
    let (own, other) = (Temporary::named("own"), Temporary::named("other"));
    generate::generate(Shape::Fifo, lines, &own.0)?;
    remove_checksum(&own.0, &other.0)?;
    let of_locks = Temporary::named("locks");
    locks(lines / 5, &of_locks.0)?;
    for (name, file, lines) in
        [("broadcast", &own, lines), ("broadcast without a checksum", &other, lines), ("locks", &of_locks, lines / 5)]
    {
        let name = format!("{name}{}", if older.is_some() { " / older" } else { "" });
        row(&name, lines, (program, &file.0), older.map(|older| (&**older, &*file.0)))?;
    }
    topics(1, lines, &other.0)?;
    topics(10_000, lines, &own.0)?;
    row("10,000 groups / one group", lines, (program, &own.0), Some((program, &other.0)))?;
    topics(0, lines, &own.0)?;
    row("one group / none named", lines, (program, &other.0), Some((program, &own.0)))?;

    type Writer = fn(u64, &Path) -> io::Result<()>;
    let writers: [(&str, Writer); 2] = [("registers", registers), ("transactions", transactions::write_lists)];
    for (name, write) in writers {
        write(lines / 5, &own.0)?;
        let mut export = Command::new(program);
        export.args(["export", "--format", "jepsen", "--out"]).args([&other.0, &own.0]).stderr(Stdio::null());
        if !export.status()?.success() {
            return Err(io::Error::other(format!("{export:?} failed")));
        }
        row(&format!("{name} in EDN / in our lines"), lines / 5, (program, &other.0), Some((program, &own.0)))?;
    }
    Ok(())
}

/// Prints the figures of one program on one file, and their ratios to those of another pair.
fn row(name: &str, lines: u64, measured: (&Path, &Path), base: Option<(&Path, &Path)>) -> io::Result<()> {
    let run = |(program, file): (&Path, &Path)| measure::of_child(&[VERB, &program.to_string_lossy()], file);
    let rounds = (0..ROUNDS).map(|_| Ok((run(measured)?, base.map(run).transpose()?)));
    let rounds: Vec<(Figures, Option<Figures>)> = rounds.collect::<io::Result<_>>()?;
    let columns = |of: fn(&Figures) -> f64| {
        let own = median(rounds.iter().map(|(own, _)| of(own)).collect());
        let ratio = median(rounds.iter().filter_map(|(own, base)| Some(of(own) / of(base.as_ref()?))).collect());
        format!("{own:>9}{ratio:>9}")
    };
    let (time, memory) = (columns(|of| of.on_core_ns as f64 / 1e9), columns(|of| of.peak_kb as f64 / 1024.0));
    println!("{name:<44}{lines:>10}{time}{memory}");
    Ok(())
}

fn median(mut values: Vec<f64>) -> String {
    values.sort_by(f64::total_cmp);
    values.get(values.len() / 2).map_or(String::new(), |value| format!("{value:.2}"))
}

/// The main function of the process that runs the command.
pub(crate) fn child(program: &str, path: &Path) -> io::Result<()> {
    let began = Instant::now();
    let output = Command::new(program).arg("check").arg(path).output()?;
    if !output.status.success() {
        return Err(io::Error::other(String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned()));
    }
    let used = getrusage(UsageWho::RUSAGE_CHILDREN)?;
    let on_core_ns = (used.user_time() + used.system_time()).num_nanoseconds().unsigned_abs();
    let took_ns = began.elapsed().as_nanos() as u64;
    println!("{}", Figures { took_ns, on_core_ns, peak_kb: used.max_rss().unsigned_abs() }.to_line());
    Ok(())
}

/// Copies a history without the checksum of its first line, as people record their own.
fn remove_checksum(from: &Path, to: &Path) -> io::Result<()> {
    let (mut from, mut to, mut first) = (BufReader::new(File::open(from)?), File::create(to)?, String::new());
    from.read_line(&mut first)?;
    let mut first: Value = serde_json::from_str(&first)?;
    first["value"].as_object_mut().and_then(|header| header.shift_remove("checksum"));
    writeln!(to, "{first}")?;
    io::copy(&mut from, &mut to).map(drop)
}

/// Five clients that overlap, on one register after the other. Each request takes effect at its reply.
fn registers(lines: u64, path: &Path) -> io::Result<()> {
    let mut file = generate::File::create(path)?;
    file.nemesis("info", "run", &generate::header("registers", 1, &["linearizable"], &[]))?;
    for round in 0..lines / 10 {
        let (key, new) = (round / 20, round % 20);
        for (kind, client) in ["invoke", "ok"].into_iter().flat_map(|kind| (0..5).map(move |client| (kind, client))) {
            let (f, fields) = match (client, kind) {
                (0, _) => ("write", format!(",\"value\":{new}")),
                (2, _) => ("cas", format!(",\"from\":{new},\"to\":{}", new + 1)),
                (_, "invoke") => ("read", String::new()),
                _ => ("read", format!(",\"value\":{}", new + u64::from(client > 2))),
            };
            file.op(&client.to_string(), [kind, f], &format!("{{\"node\":\"n1\",\"key\":{key}{fields}}}"))?;
        }
    }
    file.nemesis("ok", "drained", "null")?;
    file.finish().map(drop)
}

/// Five nodes that take turns to broadcast to so many groups. Every node delivers every message.
fn topics(groups: u64, lines: u64, path: &Path) -> io::Result<()> {
    let mut file = generate::File::create(path)?;
    file.nemesis("info", "run", &generate::header("topics", 5, &["fifo-order", "total-order", "agreement"], &[]))?;
    let nodes = Vec::from_iter((1..=5).map(|node| format!("\"n{node}\"")));

    for (message, sender) in (0..lines / 6).zip(nodes.iter().cycle()) {
        let value = match (message / 5).checked_rem(groups) {
            Some(group) => format!(r#"{{"message":{message},"group":"topic-{group}"}}"#),
            None => message.to_string(),
        };
        file.op(sender, ["info", "broadcast"], &value)?;
        for node in &nodes {
            file.op(node, ["info", "deliver"], &message.to_string())?;
        }
    }
    file.nemesis("ok", "drained", "null")?;
    file.finish().map(drop)
}

/// Five clients that take turns with a lock, and renew it three times each.
fn locks(lines: u64, path: &Path) -> io::Result<()> {
    let mut file = generate::File::create(path)?;
    file.nemesis("info", "run", &generate::header("locks", 1, &["mutual-exclusion", "fencing", "lease-kept"], &[]))?;
    let request = r#"{"node":"n1","key":0,"lease_ms":1000}"#;
    for token in 0..lines / 10 {
        let client = (token % 5).to_string();
        let grant = format!(r#"{{"node":"n1","key":0,"lease_ms":1000,"token":{token}}}"#);
        for f in ["acquire", "renew", "renew", "renew", "release"] {
            file.op(&client, ["invoke", f], if f == "acquire" { request } else { &grant })?;
            file.op(&client, ["ok", f], &grant)?;
        }
    }
    file.nemesis("ok", "drained", "null")?;
    file.finish().map(drop)
}
