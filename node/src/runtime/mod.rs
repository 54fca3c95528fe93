//! The runtime: a stack as a real process (PROTOCOL.md).
//!
//! There is one thread. Each source of input (stdin, a peer's connection, the timer) reads a batch, passes every line to the
//! core, and flushes the results once: first stable records, then stdout, then the peers.
#![allow(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "the runtime is the part of this crate that does the IO"
)]

mod core;
mod http;
mod lines;
mod peers;
mod stdio;
mod storage;
#[cfg(test)]
mod tests;
mod virtual_clock;
mod wire;

use std::cell::RefCell;
use std::fs::File;
use std::io::Write as _;
use std::os::fd::AsFd as _;
use std::process::ExitCode;
use std::rc::Rc;

use anyhow::{Context, Result, bail};
use tokio::sync::Notify;
use tokio::task::LocalSet;

use self::core::Core;
use crate::algorithms::{Algorithm, Settings, system};
use crate::bugs::{self, PlantedBugs};
use crate::layer::{Layer, NodeIdentity};
use crate::stack::Stack;
use wire::{Clock, Init};

/// The command line of a node; the rest comes with `init`.
#[derive(Clone, Debug, clap::Args)]
pub struct NodeArgs {
    /// The algorithm
    pub algorithm: String,
    /// The layer below, for algorithms that take one
    #[arg(long, value_name = "LAYER")]
    pub over: Option<String>,
    /// To how many others gossip passes a message on
    #[arg(long, value_name = "K", default_value_t = Settings::default().fanout,
          value_parser = clap::value_parser!(u32).range(1..=1_000))]
    pub fanout: u32,
    /// A planted bug
    #[arg(long, value_name = "NAME")]
    pub bug: Option<String>,
}

/// Runs a node until its stdin ends. Returns the exit code.
pub fn main(args: &NodeArgs) -> u8 {
    let (algorithm, bugs) = match resolve(args) {
        Ok(resolved) => resolved,
        Err(error) => {
            log(&format!("error: {error:#}"));
            return 2;
        }
    };
    let settings = Settings { fanout: args.fanout };
    run(&|| (algorithm.build)(settings), bugs)
}

/// Runs a node with custom layers, from top to bottom, until its stdin ends. This is for new algorithms outside the table.
pub fn serve(build: fn() -> Vec<Box<dyn Layer>>) -> ExitCode {
    ExitCode::from(run(&build, PlantedBugs::default()))
}

/// A panic would only end its task and leave a broken node, so it must end the process.
fn die_of_panics() {
    let report = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        report(panic);
        std::process::exit(101);
    }));
}

/// Writes a line to the node's log.
fn log(text: &str) {
    // Errors of the log can't be reported.
    let _ = writeln!(std::io::stderr(), "{text}");
}

fn resolve(args: &NodeArgs) -> Result<(&'static Algorithm, PlantedBugs)> {
    let algorithm = system(&args.algorithm, args.over.as_deref())?;
    let Some(names) = &args.bug else { return Ok((algorithm, PlantedBugs::default())) };
    for name in names.split(',') {
        let Some(entry) = bugs::find(name) else {
            let names: Vec<&str> =
                bugs::BUGS.iter().filter(|bug| bug.algorithm == algorithm.name).map(|bug| bug.name).collect();
            bail!("unknown bug {name}; {} has {}", algorithm.name, names.join(", "));
        };
        if entry.algorithm != algorithm.name {
            bail!("{name} is a bug of {}, not of {}", entry.algorithm, algorithm.name);
        }
    }
    let Some(planted) = PlantedBugs::named(names) else {
        bail!("at most {} bugs are planted at once", PlantedBugs::MOST)
    };
    Ok((algorithm, planted))
}

fn run(build: &dyn Fn() -> Vec<Box<dyn Layer>>, bugs: PlantedBugs) -> u8 {
    die_of_panics();
    match begin(build, bugs) {
        Ok(()) => 0,
        Err(error) => {
            log(&format!("error: {error:#}"));
            1
        }
    }
}

/// A whole incarnation: `init`, then all inputs until stdin ends.
fn begin(build: &dyn Fn() -> Vec<Box<dyn Layer>>, bugs: PlantedBugs) -> Result<()> {
    let mut stdin = File::from(std::io::stdin().as_fd().try_clone_to_owned().context("failed to open stdin")?);
    let Some((init, rest)) = first(&mut stdin)? else { return Ok(()) };
    let identity = NodeIdentity {
        me: init.node_id,
        nodes: init.node_ids.clone(),
        incarnation: init.incarnation.unwrap_or(1),
        seed: init.seed.unwrap_or(0),
        bugs,
    };
    let directory = std::env::var_os("TEMBLOR_DATA_DIR").map(Into::into);
    let stdout = std::io::stdout().as_fd().try_clone_to_owned().context("failed to open stdout")?;
    let core = Core::open(Stack::new(identity, build()), directory, &init, stdout.into())?;
    if init.clock == Clock::Virtual {
        return virtual_clock::live(core, &init, stdin, rest);
    }
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.context("failed to start the runtime")?;
    LocalSet::new().block_on(&runtime, live(core, &init, &rest))
}

/// An incarnation in real time.
async fn live(core: Core, init: &Init, rest: &[u8]) -> Result<()> {
    let mut stdin = stdio::Stdin::open(rest).context("failed to open stdin")?;
    let core = Rc::new(RefCell::new(core));
    let rearmed = Rc::new(Notify::new());
    let listen = peers::open(&core, &rearmed, init).await?;
    core.borrow_mut().introduce(init, listen);
    core.borrow_mut().begin();
    core.borrow_mut().flush()?;
    tokio::task::spawn_local(keep_time(Rc::clone(&core), Rc::clone(&rearmed)));
    while let Some(lines) = stdin.lines().await? {
        take(&core, &rearmed, &lines)?;
    }
    Ok(())
}

/// Reads the first line, which must be `init`, and the data after it. If stdin ends before that, the node exits. Without a
/// valid `init` there is no node, and the client gets an error.
fn first(stdin: &mut File) -> Result<Option<(Init, Vec<u8>)>> {
    let Some((line, rest)) = lines::first(stdin)? else { return Ok(None) };
    match wire::read_init(&line).context("the first line must be init") {
        Ok(init) => Ok(Some((init, rest))),
        Err(error) => {
            let refusal = wire::refusal_of_init(&line, &format!("{error:#}"));
            std::io::stdout().write_all(&refusal).context("failed to write to stdout")?;
            Err(error)
        }
    }
}

/// Handles complete lines, and sends the results.
fn take(core: &Rc<RefCell<Core>>, rearmed: &Notify, lines: &[u8]) -> Result<()> {
    let mut core = core.borrow_mut();
    lines::each(lines, |line| core.line(line));
    core.flush()?;
    rearmed.notify_one();
    Ok(())
}

/// Fires the stack's timers.
async fn keep_time(core: Rc<RefCell<Core>>, rearmed: Rc<Notify>) {
    loop {
        let next = core.borrow().next_wake();
        match next {
            Some(at) => tokio::select! {
                () = tokio::time::sleep_until(at) => {
                    let mut core = core.borrow_mut();
                    core.wake();
                    if let Err(error) = core.flush() {
                        log(&format!("error: {error:#}"));
                        std::process::exit(1);
                    }
                }
                () = rearmed.notified() => {}
            },
            None => rearmed.notified().await,
        }
    }
}
