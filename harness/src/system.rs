//! The system under test: connects the table of algorithms with plans, histories and the command line.

use std::collections::{BTreeMap, BTreeSet};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf, absolute};
use std::sync::Arc;

use anyhow::{Context, Result};
use temblor_checkers::header::{self, Acknowledges, Header, Refusals};
use temblor_node::algorithms::{self, ALGORITHMS, Algorithm, Settings};
use temblor_node::bugs::{self, PlantedBugs};
use temblor_node::layer::Layer;
use temblor_node::model;
use temblor_workloads::faults::{class_of, is_within};
use temblor_workloads::lectures;
use temblor_workloads::plan::{Ask, Kind, Plan};
use temblor_workloads::setting::{Crashes, Links, Setting};
use temblor_workloads::workloads;

use crate::cli::{Executor, SystemArgs};
use crate::exit::usage;
use crate::foreign::NodeCommand;
use crate::grounds::machine::Launch;
use crate::grounds::virtual_time::Simulated;
use crate::systems::{Description, Model, Real, bundled};
use crate::words::suggested;

/// An algorithm over a layer, with or without a planted bug.
#[derive(Clone, Debug)]
pub struct System {
    algorithm: &'static Algorithm,
    over: Option<String>,
    fanout: Option<u32>,
    http: bool,
    bug: Option<String>,
    own: Option<Layers>,
    foreign: bool,
    real: Option<Arc<Real>>,
}

/// How long the user's own nodes have to agree, in us; Maelstrom gives them as long.
const SETTLE_US: u64 = 10_000_000;

/// What runs: a system, and how one of its nodes is started.
#[derive(Clone, Copy, Debug)]
pub struct Subject<'a> {
    /// With its bug, if one is planted.
    pub system: &'a System,
    /// The program of a node.
    pub launch: &'a Launch,
}

/// Layers that are not in the table, the top one first.
pub type Layers = fn() -> Vec<Box<dyn Layer>>;

impl System {
    /// Finds a system; an unknown one is a mistake in the command line.
    pub fn find(args: &SystemArgs, bug: Option<&str>) -> Result<Self> {
        let algorithm = match algorithms::system(&args.algorithm, args.over.as_deref()) {
            Ok(algorithm) => algorithm,
            Err(unknown) => match Real::find(&args.algorithm, args.over.as_deref())? {
                Some(real) => return Self::of_real(args, real, bug),
                None => return Err(usage(stranger(&args.algorithm, &unknown.to_string()))),
            },
        };
        if let Some(bug) = bug {
            check_bugs(algorithm, bug)?;
        }
        if args.fanout.is_some() && algorithm.name != "gossip" {
            return Err(usage(format!("--fanout is only for gossip, not for {}", algorithm.name)));
        }
        if args.http && algorithm.name != "rpc" {
            let why = "only rpc makes calls with replies, which HTTP needs";
            return Err(usage(format!("--http is only for rpc, not for {}: {why}", algorithm.name)));
        }
        // The default layer is left out, so that a plan does not depend on whether the command line has it.
        let default = algorithms::system(&args.algorithm, None).is_ok_and(|first| first.over == algorithm.over);
        let over = algorithm.over.filter(|_| !default).map(str::to_owned);
        let fanout = args.fanout.filter(|fanout| *fanout != Settings::default().fanout);
        let (http, bug) = (args.http, bug.map(str::to_owned));
        Ok(Self { algorithm, over, fanout, http, bug, own: None, foreign: false, real: None })
    }

    /// A real system, with the first workload of its adapter.
    fn of_real(args: &SystemArgs, real: Real, bug: Option<&str>) -> Result<Self> {
        if bug.is_some() || args.fanout.is_some() || args.http {
            return Err(usage(format!(
                "{} is a real system, and does not support --bug, --fanout or --http",
                args.algorithm
            )));
        }
        let workload = real.description.adapter.asks[0].get_ref().clone();
        let (over, real) = (args.over.clone(), Some(Arc::new(real)));
        let none = &ALGORITHMS[0];
        let system =
            Self { algorithm: none, over, fanout: None, http: false, bug: None, own: None, foreign: false, real };
        system.named(&args.algorithm).serving(&workload)
    }

    /// The same with this name; a real system has the name of its file.
    fn named(self, name: &str) -> Self {
        // A process has few systems, and they live as long as it does.
        let name: &'static str = Box::leak(name.to_owned().into_boxed_str());
        Self { algorithm: Box::leak(Box::new(Algorithm { name, ..*self.algorithm })), ..self }
    }

    /// The same for this workload, which decides the promises of a real system.
    ///
    /// # Errors
    /// It has no adapter for that.
    pub fn serving(self, workload: &str) -> Result<Self> {
        let Some(real) = &self.real else { return Ok(self) };
        let (Description { about, adapter, model, process, .. }, name) = (&real.description, self.algorithm.name);
        if !adapter.asks.iter().any(|asked| asked.get_ref() == workload) {
            let known: Vec<&str> = adapter.asks.iter().map(|asked| asked.get_ref().as_str()).collect();
            return Err(usage(format!("{name} does not support the workload {workload}, only {}", known.join(", "))));
        }
        let leak = |text: &str| -> &'static str { Box::leak(text.to_owned().into_boxed_str()) };
        let promised = real.description.promised(workload).map(|property| (leak(property), "always"));
        let promises: Vec<(&str, &str)> = promised.chain([("survives", "always")]).collect();
        let (links, timing) = (model::Links::FairLoss, model::Timing::PartiallySynchronous);
        let Model { crashes, faulty, settle, .. } = *model;
        let algorithm = Algorithm {
            name,
            over: self.over.as_deref().map(leak),
            what: leak(about),
            source: workloads::find(workload).map_or("", |workload| workload.name),
            model: model::Model { links, crashes, faulty, timing, bound_ms: settle / 1_000 },
            promises: Box::leak(promises.into_boxed_slice()),
            leader: process.iter().any(|process| !process.leader.is_empty()),
            build: |_| Vec::new(),
        };
        Ok(Self { algorithm: Box::leak(Box::new(algorithm)), ..self })
    }

    /// The algorithm, or the path of a description: what `run` is called with.
    pub fn algorithm(&self) -> &'static str {
        self.algorithm.name
    }

    /// The real system, if it is one.
    pub fn real(&self) -> Option<&Real> {
        self.real.as_deref()
    }

    /// The workloads that it supports; the first one is the default.
    pub fn workloads(&self) -> Vec<&'static str> {
        match self.real {
            Some(_) => vec![self.algorithm.source],
            None => workloads::of(self.asks()).map(|workload| workload.name).collect(),
        }
    }

    /// The workload that a real system serves here, if it has others as well.
    pub fn served(&self) -> Option<&'static str> {
        let several = self.real()?.description.adapter.asks.len() > 1;
        several.then_some(self.algorithm.source)
    }

    /// The default number of nodes.
    pub fn nodes(&self) -> u16 {
        self.real().map_or(5, |real| real.description.nodes.unwrap_or(3))
    }

    /// The default length of a run, in us: some faults of a real system must end within it.
    pub fn length_us(&self) -> u64 {
        self.real().map_or(5_000_000, |real| (20 * real.description.model.patience).clamp(10_000_000, 60_000_000))
    }

    /// The default faults.
    pub fn nemesis(&self) -> Vec<String> {
        self.real().map_or_else(|| vec!["all".to_owned()], |real| real.description.nemesis.clone())
    }

    /// How long its nodes may take until they are ready, in us, if known.
    pub fn ready_us(&self) -> u64 {
        self.real().map_or(0, |real| real.description.adapter.ready)
    }

    /// The same promises and model for custom layers.
    #[must_use]
    pub fn of_layers(self, own: Layers) -> Self {
        Self { own: Some(own), ..self }
    }

    /// The same with the user's own nodes, if there are any; their messages to each other are unknown.
    #[must_use]
    pub fn played_by(self, node: Option<&NodeCommand>) -> Self {
        Self { foreign: node.is_some(), ..self }
    }

    /// Whether one of its promises is a statistic, which needs many messages.
    pub fn is_judged_as_statistic(&self) -> bool {
        self.algorithm.promises.iter().any(|(_, condition)| *condition == "as-statistic")
    }

    /// The requests of its clients.
    pub fn asks(&self) -> Ask {
        if self.real.is_some() {
            return workloads::find(self.algorithm.source).map_or(Ask::Broadcast, |workload| workload.asks);
        }
        match self.algorithm.name {
            "rpc" => Ask::Charge,
            "echo" => Ask::Echo,
            "unique-ids" => Ask::Generate,
            "kv" => Ask::Write,
            "kafka" => Ask::Send,
            "lock" => Ask::Acquire,
            "g-set" => Ask::Add,
            "g-counter" => Ask::Increment,
            "pn-counter" => Ask::Change,
            _ => Ask::Broadcast,
        }
    }

    /// Whether it promises a property, perhaps under a condition.
    pub fn promises(&self, property: &str) -> bool {
        self.algorithm.promises.iter().any(|(name, _)| *name == property)
    }

    /// The information that the planner needs.
    pub fn setting(&self, nodes: Vec<String>) -> Setting {
        let model = &self.algorithm.model;
        Setting {
            algorithm: self.algorithm.name.to_owned(),
            over: self.over.clone(),
            fanout: self.fanout,
            http: self.http,
            links: match model.links {
                model::Links::FairLoss => Links::FairLoss,
                model::Links::Reliable => Links::Reliable,
            },
            crashes: match model.crashes {
                model::Crashes::None => Crashes::None,
                model::Crashes::Stop => Crashes::Stop,
                model::Crashes::Recover | model::Crashes::RecoverAfresh => Crashes::Recover,
            },
            // A real system does not report its syncs, so the data that a disk could lose is unknown.
            durable: model.crashes == model::Crashes::Recover && self.real.is_none(),
            leader: self.algorithm.leader,
            consensus: model.timing == model::Timing::PartiallySynchronous,
            reads: self.promises("reads-complete"),
            silent: self.is_silent(),
            foreign: self.foreign && self.real.is_none(),
            asks: self.asks(),
            faulty_max: u32::try_from(model.faulty.max(nodes.len())).expect("there are at most 1000 nodes"),
            bound_ms: model.bound_ms,
            patience_us: self.real().map(|real| real.description.model.patience),
            nodes,
        }
    }

    /// The first line of a history for `plan`: how to judge it. The bug is not in it.
    pub fn header(&self, plan: &Plan) -> Result<Header> {
        let setting = self.setting(plan.nodes.clone());
        let promises: Result<BTreeMap<_, _>> = self
            .algorithm
            .promises
            .iter()
            .map(|(property, condition)| {
                let condition =
                    serde_json::from_value((*condition).into()).context("a condition of the table is unknown")?;
                Ok(((*property).to_owned(), condition))
            })
            .collect();
        let mut beyond: Vec<String> = plan
            .faults
            .iter()
            .filter(|fault| !is_within(&fault.fault, &setting))
            .map(|fault| class_of(&fault.fault).to_owned())
            .collect();
        if self.loses_all(plan) {
            beyond.push("kill".to_owned());
        }
        beyond.sort_unstable();
        beyond.dedup();
        Ok(Header {
            format: header::FORMAT,
            system: self.name(),
            nodes: plan.nodes.clone(),
            crashes: match setting.crashes {
                Crashes::Recover => header::Crashes::Recover,
                Crashes::None | Crashes::Stop => header::Crashes::Stop,
            },
            faulty_max: setting.faulty_max,
            ok: if setting.crashes == Crashes::Recover { Acknowledges::Delivered } else { Acknowledges::Taken },
            promises: promises?,
            requested: plan.requested.clone(),
            beyond,
            fanout: (self.algorithm.name == "gossip").then_some(self.settings().fanout),
            refusals: Refusals::Ignore,
            initially: None,
            require: None,
            fifo_gaps: None,
            availability_ppm: None,
            checksum: None,
        })
    }

    /// Whether a plan crashes too many nodes that lose their state.
    fn loses_all(&self, plan: &Plan) -> bool {
        let (model, nodes) = (&self.algorithm.model, plan.nodes.len());
        let victims: BTreeSet<&str> = plan.faults.iter().filter_map(|fault| fault.fault.victim()).collect();
        let has_all =
            plan.faults.iter().any(|fault| matches!(fault.fault, Kind::KillAll {} | Kind::RollingRestart { .. }));
        let crashed = if has_all { nodes } else { victims.len() };
        model.crashes == model::Crashes::RecoverAfresh && crashed > model.faulty.max(nodes)
    }

    /// The command that starts one of its nodes: this program as `temblor node`, or the user's own.
    pub fn launch(&self, foreign: Option<&NodeCommand>) -> Result<Launch> {
        if let Some(real) = &self.real {
            return launch_real(self.algorithm.name, real, foreign);
        }
        if let Some(NodeCommand { bin, args, env }) = foreign {
            let program = located(bin)?;
            return Ok(Launch { program, arguments: args.clone(), environment: env.clone(), ..Launch::default() });
        }
        let program: PathBuf = std::env::current_exe().context("failed to find this program's own file")?;
        let mut arguments = vec!["node".to_owned(), self.algorithm.name.to_owned()];
        let fanout = self.fanout.map(|fanout| fanout.to_string());
        let options =
            [("--over", self.algorithm.over), ("--fanout", fanout.as_deref()), ("--bug", self.bug.as_deref())];
        for (flag, value) in options {
            if let Some(value) = value {
                arguments.extend([flag.to_owned(), value.to_owned()]);
            }
        }
        Ok(Launch { program, arguments, ..Launch::default() })
    }

    /// Whether this executor can run it: daemons know nothing of a virtual clock.
    ///
    /// # Errors
    /// It can't.
    pub fn runs_on(&self, executor: Executor) -> Result<()> {
        match (&self.real, executor) {
            (None, _) | (_, Executor::Processes) => Ok(()),
            (Some(_), _) => {
                let what = format!("{} is a real system, which needs real time", self.name());
                Err(usage(format!("{what}: it runs with --executor processes only")))
            }
        }
    }

    /// Its nodes as stacks of layers in this process.
    pub fn simulated(&self, nodes: &[String]) -> Result<Simulated> {
        self.runs_on(Executor::Sim)?;
        let bugs = self.bug.as_deref().and_then(PlantedBugs::named).unwrap_or_default();
        let (build, settings, own) = (self.algorithm.build, self.settings(), self.own);
        let layers = move || own.map_or_else(|| build(settings), |own| own());
        Simulated::new(nodes, Box::new(layers), bugs).map_err(|error| usage(error.to_string()))
    }

    /// Whether its nodes are known not to send messages to each other.
    pub fn is_silent(&self) -> bool {
        matches!(self.asks(), Ask::Echo | Ask::Generate) && !self.foreign && self.own.is_none()
    }

    /// The settings of the algorithm.
    pub fn settings(&self) -> Settings {
        let default = Settings::default();
        Settings { fanout: self.fanout.unwrap_or(default.fanout) }
    }

    /// How long its nodes may take to agree after the heal, in ms: from the plan, or from the model.
    pub fn bound_ms(&self, plan: &Plan) -> u64 {
        plan.settle_us.map_or(self.algorithm.model.bound_ms, |settle_us| settle_us / 1_000)
    }

    /// How long the nodes have to agree after the heal, in us, if they are the user's own: nobody knows how often those gossip.
    pub fn settle_us(&self) -> Option<u64> {
        (self.foreign && self.real.is_none()).then_some(SETTLE_US)
    }

    /// Whether its real nodes use HTTP between each other.
    pub fn speaks_http(&self) -> bool {
        self.http
    }

    /// Its planted bug.
    pub fn bug(&self) -> Option<&str> {
        self.bug.as_deref()
    }

    /// The same without its bug; `None` if its nodes are not ours.
    pub fn sound(&self) -> Option<Self> {
        let is_ours = self.real.is_none() && self.own.is_none() && !self.foreign;
        is_ours.then(|| Self { bug: None, ..self.clone() })
    }

    /// Its name for people: `fifo over best-effort`.
    pub fn name(&self) -> String {
        match &self.over {
            Some(variant) if self.real.is_some() => format!("{} {variant}", self.algorithm.name),
            Some(over) => format!("{} over {over}", self.algorithm.name),
            None => self.algorithm.name.to_owned(),
        }
    }
}

/// What to say of a system that is not known: the name that was probably meant, or else all names.
fn stranger(name: &str, unknown: &str) -> String {
    if lectures::find(name).is_some() {
        return format!("{name} is a scene of the lectures: `temblor lectures {name}`");
    }
    let own = format!("{name}-test/{name}.toml");
    if Path::new(&own).exists() {
        return format!("{name} is not an algorithm; did you mean {own}?");
    }
    let is_known = ALGORITHMS.iter().any(|algorithm| algorithm.name == name);
    let known = ALGORITHMS.iter().map(|algorithm| algorithm.name).chain(bundled().map(|(name, _)| name));
    let meant = if is_known { String::new() } else { suggested(name, known) };
    match meant.as_str() {
        "" => format!("{unknown}; the real systems are {}", names_of_real()),
        meant => format!("unknown algorithm {name}{meant} (see `temblor list algorithms`)"),
    }
}

/// The names of the bundled real systems, in words.
fn names_of_real() -> String {
    let names: Vec<&str> = bundled().map(|(name, _)| name).collect();
    format!("{}, or the path of your own system's .toml file", names.join(", "))
}

/// The command for a real system: each node is a machine, built from the description. The record names its first program.
fn launch_real(name: &str, real: &Arc<Real>, foreign: Option<&NodeCommand>) -> Result<Launch> {
    let real = match foreign {
        Some(NodeCommand { args, env, .. }) if !args.is_empty() || !env.is_empty() => {
            let why = "its description has the arguments and the environment";
            return Err(usage(format!("{name} is a real system: {why}, so --bin only chooses the program")));
        }
        Some(NodeCommand { bin, .. }) => {
            located(bin)?;
            &Arc::new(real.of_version(&absolute(bin)?)?)
        }
        None => real,
    };
    let missing = real.missing();
    if !missing.is_empty() {
        let install = &real.description.install;
        let why = match missing.iter().any(|program| program.contains('/')) {
            _ if !install.is_empty() => format!("is not installed; try: {install}"),
            true => "does not exist; build it first".to_owned(),
            false => "is not installed".to_owned(),
        };
        return Err(usage(format!("{name} needs {}, which {why}", missing.join(", "))));
    }
    let program = real.first_program().unwrap_or_else(|| PathBuf::from(name));
    Ok(Launch { program, in_machines: true, real: Some(Arc::clone(real)), ..Launch::default() })
}

/// Finds a program by its path, or by its name as in a shell.
fn located(program: &Path) -> Result<PathBuf> {
    let folders = std::env::var_os("PATH").unwrap_or_default();
    let is_name = program.components().count() == 1 && !program.exists();
    let found =
        is_name.then(|| std::env::split_paths(&folders).map(|folder| folder.join(program))).into_iter().flatten();
    let path = found.into_iter().find(|path| path.is_file()).unwrap_or_else(|| program.to_owned());
    let absent = |error| usage(format!("the program {} does not exist: {error}", program.display()));
    let found = path.canonicalize().map_err(absent)?;
    let runs = |facts: &std::fs::Metadata| facts.is_file() && facts.permissions().mode() & 0o111 != 0;
    match found.metadata() {
        Ok(facts) if runs(&facts) => Ok(found),
        Ok(facts) if facts.is_file() => {
            let shown = program.display();
            Err(usage(format!("{shown} is not executable; try chmod +x {shown}")))
        }
        _ => Err(usage(format!("{} is not a file", program.display()))),
    }
}

fn check_bugs(algorithm: &Algorithm, names: &str) -> Result<()> {
    names.split(',').try_for_each(|name| check_bug(algorithm, name))?;
    match PlantedBugs::named(names) {
        Some(_) => Ok(()),
        None => Err(usage(format!("{names}: at most {} bugs are planted at once", PlantedBugs::MOST))),
    }
}

fn check_bug(algorithm: &Algorithm, bug: &str) -> Result<()> {
    let of = |name: &str| -> Vec<&str> {
        bugs::BUGS.iter().filter(|entry| entry.algorithm == name).map(|entry| entry.name).collect()
    };
    match bugs::find(bug) {
        Some(entry) if entry.algorithm == algorithm.name => Ok(()),
        Some(entry) => Err(usage(format!(
            "{bug} is a bug of {}, not of {}; {} has {}",
            entry.algorithm,
            algorithm.name,
            algorithm.name,
            of(algorithm.name).join(", ")
        ))),
        None => {
            let (meant, own) = (suggested(bug, bugs::BUGS.iter().map(|entry| entry.name)), of(algorithm.name));
            Err(usage(format!("unknown bug {bug}{meant} ({} has {})", algorithm.name, own.join(", "))))
        }
    }
}
