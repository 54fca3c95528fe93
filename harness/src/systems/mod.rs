//! The system under test: connects the table of algorithms with plans, histories and the command line.
//!
//! Each kind of system has one file; this one has what they share.

mod layers;
mod program;
mod real;

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;

use anyhow::{Context, Result};
use temblor_checkers::header::{self, Acknowledges, Header, Refusals};
use temblor_node::algorithms::{self, ALGORITHMS, Algorithm};
use temblor_node::layer::Layer;
use temblor_node::model;
use temblor_workloads::faults::{class_of, is_within};
use temblor_workloads::lectures;
use temblor_workloads::plan::{Ask, Kind, Plan};
use temblor_workloads::setting::{Crashes, Links, Setting};
use temblor_workloads::workloads;

use crate::cli::SystemArgs;
use crate::daemons::{Real, bundled};
use crate::exit::usage;
use crate::foreign::NodeCommand;
use crate::grounds::machine::Launch;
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
        match algorithms::system(&args.algorithm, args.over.as_deref()) {
            Ok(algorithm) => Self::of_algorithm(args, algorithm, bug),
            Err(unknown) => match Real::find(&args.algorithm, args.over.as_deref())? {
                Some(real) => Self::of_real(args, real, bug),
                None => Err(usage(stranger(&args.algorithm, &unknown.to_string()))),
            },
        }
    }

    /// The algorithm, or the path of a description: what `run` is called with.
    pub fn algorithm(&self) -> &'static str {
        self.algorithm.name
    }

    /// The workloads that it supports; the first one is the default.
    pub fn workloads(&self) -> Vec<&'static str> {
        match self.real {
            Some(_) => vec![self.algorithm.source],
            None => workloads::of(self.asks()).map(|workload| workload.name).collect(),
        }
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
        match (&self.real, foreign) {
            (Some(real), _) => real::launch(self.algorithm.name, real, foreign),
            (None, Some(command)) => program::launch(command),
            (None, None) => self.launch_bundled(),
        }
    }

    /// Whether its nodes are known not to send messages to each other.
    pub fn is_silent(&self) -> bool {
        matches!(self.asks(), Ask::Echo | Ask::Generate) && !self.foreign && self.own.is_none()
    }

    /// How long its nodes may take to agree after the heal, in ms: from the plan, or from the model.
    pub fn bound_ms(&self, plan: &Plan) -> u64 {
        plan.settle_us.map_or(self.algorithm.model.bound_ms, |settle_us| settle_us / 1_000)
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
