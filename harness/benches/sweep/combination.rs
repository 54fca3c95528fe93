//! One command line: a system, what it runs on, and options with values that somebody might choose.

use std::fmt;

use temblor::internal::{Executor, System, SystemArgs};
use temblor_node::algorithms::{ALGORITHMS, Algorithm};
use temblor_workloads::faults::{BITES, FAULTS, FaultEntry};
use temblor_workloads::plan::Ask;
use temblor_workloads::setting::{Crashes, Setting};
use temblor_workloads::topology::Topology;
use temblor_workloads::workloads;

use crate::chance::Chance;

/// These damage what a node has synced, or double what it receives: a system that doesn't claim to withstand that may do anything.
const HARMFUL: &[&str] = &["torn-write", "truncate-tail", "bitflip", "wipe", "duplicate"];
/// Some runs ask for this multiple of the machine's capacity.
const OVERLOAD: u64 = 8;

/// What a run may cost, and of which systems.
#[derive(Debug)]
pub(crate) struct Bounds {
    /// About how many frames.
    pub frames: u64,
    /// How long the main phase is at most, s.
    pub seconds: u64,
    /// How many frames a second this machine carries.
    pub capacity: u64,
    /// Of these algorithms only; of all if there are none.
    pub algorithms: Vec<String>,
}

/// The command line of one run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Combination {
    /// The algorithm, and the layer below it if that is to be said.
    pub system: Vec<String>,
    /// What the nodes run on.
    pub executor: Executor,
    /// The seed of the plan.
    pub seed: u64,
    /// The other command-line arguments.
    pub options: Vec<Choice>,
}

/// An option with its value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Choice {
    /// Its name, with the dashes.
    pub name: &'static str,
    /// What is chosen.
    pub value: Value,
}

/// The value of an option.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Value {
    /// None: the option stands for itself.
    Set,
    /// A size, and its unit.
    Size(u64, &'static str),
    /// Names, of which some may be left out.
    Names(Vec<String>),
}

impl Combination {
    /// Draws one that makes sense.
    pub(crate) fn draw(chance: &mut Chance, executor: Executor, bounds: &Bounds) -> Self {
        let meant =
            |entry: &&Algorithm| bounds.algorithms.is_empty() || bounds.algorithms.iter().any(|a| a == entry.name);
        let known: Vec<&Algorithm> = ALGORITHMS.iter().filter(meant).collect();
        assert!(!known.is_empty(), "there is no algorithm of these names: {:?}", bounds.algorithms);
        let entry = chance.of(&known);
        let mut system = vec![entry.name.to_owned()];
        system.extend(entry.over.iter().flat_map(|over| ["--over".to_owned(), (*over).to_owned()]));
        let (algorithm, over) = (entry.name.to_owned(), entry.over.map(str::to_owned));
        let found = System::find(&SystemArgs { algorithm, over, fanout: None, http: false }, None);
        let found = found.expect("it stands in the table");
        let size = match executor {
            Executor::Processes if chance.one_in(8) => Size::overload(chance, bounds),
            _ => Size::draw(chance, bounds),
        };
        let setting = found.setting((1..=size.nodes).map(|n| format!("n{n}")).collect());
        let mut drawn = Self { system, executor, seed: chance.below(1_000_000), options: size.options() };
        drawn.choose_workload(chance, &setting);
        drawn.choose_faults(chance, &setting);
        drawn.choose_network(chance, &setting);
        drawn.choose_judgement(chance);
        drawn
    }

    fn choose(&mut self, name: &'static str, value: Value) {
        self.options.push(Choice { name, value });
    }

    fn choose_workload(&mut self, chance: &mut Chance, setting: &Setting) {
        let fit: Vec<_> = workloads::of(setting.main_request).collect();
        let workload = chance.of(&fit).name;
        if workload != fit[0].name {
            self.choose("--workload", Value::Names(vec![workload.to_owned()]));
        }
        match workload {
            "burst" if chance.one_in(2) => self.choose("--burst-size", Value::Size(chance.size(1, 5_000), "")),
            "chat" if chance.one_in(2) => self.choose("--chain-depth", Value::Size(chance.size(1, 100), "")),
            _ => {}
        }
        if chance.one_in(8) {
            let unit = *chance.of(&["", "n"]);
            self.choose("--concurrency", Value::Size(chance.size(1, 100), unit));
        }
    }

    /// Names and classes of faults that the system's model allows, and now and then of others that cost it liveness only.
    fn choose_faults(&mut self, chance: &mut Chance, setting: &Setting) {
        let beyond = chance.one_in(8);
        let matters = |fault: &&FaultEntry| {
            let apart = matches!(setting.main_request, Ask::Echo | Ask::Generate);
            let felt = !apart || matches!(fault.class, "kill" | "pause");
            fault.name != BITES
                && !fault.needs_machines()
                && !["admin", "membership", "version"].contains(&fault.class)
                && felt
                && (setting.nodes.len() > 1 || fault.class == "pause")
                && if beyond { costs_liveness_only(fault, setting) } else { (fault.within)(setting) }
        };
        let possible: Vec<&FaultEntry> = FAULTS.iter().filter(matters).collect();
        let mut names: Vec<String> = match chance.below(8) {
            _ if beyond => (0..chance.size(1, 4)).map(|_| chance.of(&possible).name.to_owned()).collect(),
            0 => vec!["none".to_owned()],
            1..=3 => return,
            _ => (0..chance.size(1, 4)).map(|_| named(chance, &possible)).collect(),
        };
        if beyond {
            self.choose("--beyond-model", Value::Set);
        }
        names.sort_unstable();
        names.dedup();
        self.choose("--nemesis", Value::Names(names));
        if chance.one_in(6) {
            self.choose("--nemesis-interval", Value::Size(chance.size(100, 30_000), "ms"));
        }
    }

    fn choose_network(&mut self, chance: &mut Chance, setting: &Setting) {
        if chance.one_in(4) {
            self.choose("--latency", Value::Size(chance.size(1, 200), "ms"));
        }
        if chance.one_in(8) {
            let topology = chance.of(Topology::ALL).name();
            self.choose("--topology", Value::Names(vec![topology.to_owned()]));
        }
        if setting.algorithm == "rpc" && chance.one_in(3) {
            self.choose("--http", Value::Set);
        }
        if setting.algorithm == "gossip" && chance.one_in(2) {
            self.choose("--fanout", Value::Size(chance.size(1, 15), ""));
        }
    }

    fn choose_judgement(&mut self, chance: &mut Chance) {
        if chance.one_in(16) {
            self.choose("--fifo-gaps", Value::Names(vec!["allowed".to_owned()]));
        }
        if self.executor != Executor::Processes && chance.one_in(16) {
            self.choose("--verify", Value::Set);
        }
    }

    /// The words behind `temblor`.
    pub(crate) fn words(&self) -> Vec<String> {
        let mut words = vec!["run".to_owned()];
        words.extend(self.system.iter().cloned());
        words.extend(["-x".to_owned(), self.executor.name().to_owned(), "--seed".to_owned(), self.seed.to_string()]);
        for Choice { name, value } in &self.options {
            words.push((*name).to_owned());
            match value {
                Value::Set => {}
                Value::Size(size, unit) => words.push(format!("{size}{unit}")),
                Value::Names(names) => words.push(names.join(",")),
            }
        }
        words
    }

    /// The size that was chosen for an option.
    pub(crate) fn size_of(&self, name: &str) -> Option<u64> {
        let choice = self.options.iter().find(|choice| choice.name == name)?;
        if let Value::Size(size, _) = choice.value { Some(size) } else { None }
    }

    /// Whether it asks real nodes for more frames a second than this.
    pub(crate) fn is_overload(&self, capacity: u64) -> bool {
        let of = |name| self.size_of(name).unwrap_or(1);
        let size = Size { nodes: of("--nodes"), milliseconds: 1_000, rate: of("--rate") };
        self.executor == Executor::Processes && size.frames() > capacity
    }

    /// The algorithm.
    pub(crate) fn algorithm(&self) -> &str {
        &self.system[0]
    }
}

impl fmt::Display for Combination {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "temblor {}", self.words().join(" "))
    }
}

/// One of these faults by its own name, or by that of its class.
fn named(chance: &mut Chance, possible: &[&FaultEntry]) -> String {
    let fault = *chance.of(possible);
    if chance.one_in(2) { fault.name.to_owned() } else { fault.class.to_owned() }
}

/// Whether a fault outside of the model can't make a node do anything wrong. Where nodes come back with nothing, too many crashes can.
fn costs_liveness_only(fault: &FaultEntry, setting: &Setting) -> bool {
    let may_crash = match setting.crashes {
        Crashes::Recover => setting.durable,
        Crashes::Stop | Crashes::None => fault.name == "kill",
    };
    !HARMFUL.contains(&fault.name) && (may_crash || !matches!(fault.class, "kill" | "disk"))
}

/// How much there is of everything.
struct Size {
    nodes: u64,
    milliseconds: u64,
    rate: u64,
}

impl Size {
    /// Draws it, and halves what is too much by chance until the frames are few enough.
    fn draw(chance: &mut Chance, bounds: &Bounds) -> Self {
        let milliseconds = chance.size(1_000, bounds.seconds * 1_000);
        let mut size = Self { nodes: chance.size(1, 15), milliseconds, rate: chance.size(1, 5_000) };
        while size.frames() > bounds.frames {
            match chance.below(5) {
                0 if size.nodes > 3 => size.nodes -= 1,
                1 | 2 if size.milliseconds > 1_000 => size.milliseconds = (size.milliseconds / 2).max(1_000),
                _ => size.rate = (size.rate / 2).max(1),
            }
        }
        size
    }

    /// More than the machine carries, for a moment: the harness and the nodes will be late.
    fn overload(chance: &mut Chance, bounds: &Bounds) -> Self {
        let (nodes, milliseconds) = (chance.size(3, 15), chance.size(1_000, 4_000));
        let mut size = Self { nodes, milliseconds, rate: chance.size(500, 20_000) };
        while size.frames() > OVERLOAD * bounds.capacity * milliseconds / 1_000 && size.rate > 1 {
            size.rate /= 2;
        }
        size
    }

    /// About how many frames there will be: everybody passes everything on to everybody, and is answered; and heartbeats.
    fn frames(&self) -> u64 {
        let links = self.nodes * self.nodes;
        (self.rate * 2 + 20) * links * self.milliseconds / 1_000
    }

    fn options(&self) -> Vec<Choice> {
        let options =
            [("--nodes", self.nodes, ""), ("--time-limit", self.milliseconds, "ms"), ("--rate", self.rate, "")];
        options.into_iter().map(|(name, size, unit)| Choice { name, value: Value::Size(size, unit) }).collect()
    }
}
